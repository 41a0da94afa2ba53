//! The judge of growth: the cost of an event must follow its change or its answer, and not the size
//! of the cluster.
//!
//! ```text
//! growth [WORD]
//! ```
//!
//! Callgrind counts the instructions of each row in a small cluster, and then with ten times the
//! objects of each [`Part`], and with ten times all of them. A row that grows must name the part
//! and the reason. Then `program` times the commands and the routes. WORD selects the rows, or the
//! shapes of `program`, whose names contain it.

#![allow(clippy::unwrap_used, reason = "a test's helpers unwrap as tests do")]

mod counter;
mod jobs;
mod listener;
mod program;
mod requests;
mod row;
mod voters;

use anyhow::{Context as _, Result, bail, ensure};
use kraftd_harness::growth::cluster::{self, Sizes};
use kraftd_harness::growth::quorum::Quorum;
use kraftd_network::wire::served_api;

use self::row::{Part, Row, Scenario};

/// The most that ten times the size may multiply a cost by. Searches take one or two more steps,
/// and a change of the image copies longer lists of pointers.
const FLAT: f64 = 1.6;
/// The same for a row that grows. It allows sorting, but not the product of two sizes.
const PROPORTIONAL: f64 = 15.0;
/// The first argument of the process that callgrind runs.
const PLAY: &str = "--play";

// That of the product. The C library sometimes tidies its whole heap within one call.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TABLES: [&[Row]; 4] = [requests::ROWS, voters::ROWS, listener::ROWS, jobs::ROWS];

// A new request does not compile without its row.
const _: () = {
    let mut at = 0;
    while let Some(api) = served_api(at) {
        assert!(has_row(api), "{}", api);
        at += 1;
    }
};

/// Whether the name of a row is that of the API, alone or before a comma.
const fn has_row(api: &str) -> bool {
    let (api, mut tables) = (api.as_bytes(), TABLES.as_slice());
    while let [table, later @ ..] = tables {
        let mut rows = *table;
        while let [row, others @ ..] = rows {
            if let Some((start, [] | [b',', ..])) = row.name.as_bytes().split_at_checked(api.len())
                && start.eq_ignore_ascii_case(api)
            {
                return true;
            }
            rows = others;
        }
        tables = later;
    }
    false
}

fn rows(word: &str) -> impl Iterator<Item = &'static Row> {
    let all = TABLES.into_iter().flatten();
    all.filter(move |row| row.name.contains(word))
}

/// The parts that are ten times as large in each run: none, each alone, and all.
fn runs() -> Vec<Vec<Part>> {
    let single = Part::ALL.map(|part| vec![part]);
    [&[Vec::new()][..], &single, &[Part::ALL.to_vec()]].concat()
}

fn sizes(raised: &[Part]) -> Sizes {
    let size = |part, small| {
        if raised.contains(&part) {
            10 * small
        } else {
            small
        }
    };
    Sizes {
        topics: size(Part::Topics, 2_000),
        acls: size(Part::Acls, 2_000),
        users: size(Part::Users, 2_000),
        quotas: size(Part::Quotas, 2_000),
        brokers: size(Part::Brokers, 30),
        partitions: size(Part::Partitions, 2_000),
        configs: size(Part::Configs, 2_000),
        reassignments: size(Part::Moves, 200),
    }
}

fn main() -> Result<()> {
    let args = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(args.iter().map(String::as_str))[..] {
        [] => judge(""),
        [word] => judge(word),
        [PLAY, run, word] => play(
            runs().get(run.parse::<usize>()?).context("no such run")?,
            word,
        ),
        [program::WRITE, dir, shape, size, place] => program::write(dir, shape, size, place),
        _ => bail!("usage: growth [WORD]"),
    }
}

fn play(raised: &[Part], word: &str) -> Result<()> {
    let image = &*Box::leak(Box::new(cluster::image(sizes(raised))));
    let prepared = rows(word).map(|row| {
        let warm_up = || {
            let (quorum, round) = (Quorum::start(image, &[]), 0);
            let mut scenario = Scenario {
                image,
                quorum,
                round,
            };
            (row.play)(&mut scenario);
            scenario.round += 1;
            scenario
        };
        counter::prepare(warm_up, row.play).context(row.name)
    });
    counter::count_all(prepared.collect::<Result<_>>()?)
}

fn judge(word: &str) -> Result<()> {
    let results = [judge_instructions(word)?, program::judge(word)?];
    ensure!(results != [None, None], "no row has '{word}' in its name");

    let faults = Vec::from_iter(results.into_iter().flatten().flatten());
    ensure!(
        faults.is_empty(),
        "these costs grow:\n{}",
        faults.join("\n")
    );
    Ok(())
}

/// Returns the rows that grow too much, or `None` if no row has `word` in its name.
fn judge_instructions(word: &str) -> Result<Option<Vec<String>>> {
    if rows(word).count() == 0 {
        return Ok(None);
    }

    let runs = runs();
    let counts: Vec<Vec<u64>> = std::thread::scope(|scope| {
        let threads = (0..runs.len()).map(|run| {
            scope.spawn(move || {
                counter::measure(&[PLAY, &run.to_string(), word], rows(word).count())
            })
        });
        let threads = Vec::from_iter(threads).into_iter();
        threads
            .map(|thread| thread.join().unwrap())
            .collect::<Result<_>>()
    })?;
    let parts = String::from_iter(Part::ALL.map(|part| format!("{:>7.7} ", format!("{part:?}"))));
    println!("{:<52}instructions{parts}    all", "event");
    let mut faults = Vec::new();
    for (at, row) in rows(word).enumerate() {
        let small = counts[0][at];
        print!("{:<52}{small:>12}", row.name);
        for (raised, large) in runs.iter().zip(&counts).skip(1) {
            let ratio = large[at] as f64 / small as f64;
            let may_grow = raised.iter().any(|part| row.grows.contains(part));
            let limit = match (may_grow, raised.len()) {
                (true, _) => PROPORTIONAL,
                (false, 1) => FLAT,
                // Each part adds its searches.
                (false, _) => 1.25 * FLAT,
            };
            print!("{ratio:>7.1}{}", if ratio > limit { '!' } else { ' ' });
            if ratio > limit {
                faults.push(format!("{}: {ratio:.1} times with {raised:?}", row.name));
            }
        }
        println!(" {}", row.why);
    }
    Ok(Some(faults))
}
