//! Every sync in the source of `storage` is needed: without it, the crash test fails.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::slice;

use kraftd_storage::fs::SyncCallSite;
use regex::Regex;

use super::examiner::Examiner;
use super::life::Life;
use super::process::Cut;
use super::sample::{ALL, Step};
use super::{apply, backup, download, scripts};

/// Lives whose last step leaves work to the next start, which random lives rarely cut.
const RARE_LIVES: [&str; 2] = [
    "snapshot, move the start, vote, fetch a snapshot",
    "snapshot, append, append, damage, start",
];

/// The search gives up after so many seeds for each of them.
const RARE_SEEDS: u64 = 30;

/// The calls of sync functions below `dir`, as file and line. A function with `#[track_caller]`
/// counts for each of its callers.
fn find_syncs(dir: &Path, call: &Regex, found: &mut BTreeSet<(String, u32)>) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for entry in fs::read_dir(root.join(dir)).unwrap() {
        let path = dir.join(entry.unwrap().file_name());
        if path.ends_with("tests") {
            continue;
        }
        let Ok(text) = fs::read_to_string(root.join(&path)) else {
            find_syncs(&path, call, found);
            continue;
        };
        let mut end_of_tracked = None;
        let product = text.lines().take_while(|line| *line != "mod tests {");
        for (number, line) in (1..).zip(product) {
            if let Some(indent) = line.strip_suffix("#[track_caller]") {
                end_of_tracked = Some(format!("{indent}}}"));
            }
            end_of_tracked.take_if(|end| end == line);
            if end_of_tracked.is_none() && call.is_match(line) && !line.contains("fn ") {
                found.insert((path.display().to_string(), number));
            }
        }
    }
}

/// The invariant that the step violates if the syncs of `site` do nothing.
fn violation_without(step: &Step, site: SyncCallSite) -> Option<String> {
    let cuts = |ignored| {
        let mut life = Life::before(step.seed, step.number);
        life.process.memory.ignore_syncs(ignored);
        life.next()
    };
    let examine =
        |cut: &Cut| Examiner::new(step.seed, 4, u64::MAX).examine_all(slice::from_ref(cut));
    let without = match cuts(Some(site)) {
        Ok(cuts) => cuts,
        Err(violation) => return Some(violation),
    };
    let first = without.iter().position(|cut| cut.sync == Some(site))?;
    // It matters at the end of the step, before one of the next syncs, or in a repeated start.
    let last = without.len() - 1;
    let later = (first + 1..last).filter(|at| without[*at].sync.is_some());
    let mut places = [last].into_iter().chain(later.take(3)).chain([0]);
    let (at, violation) = places.find_map(|at| Some((at, examine(&without[at]).err()?)))?;
    let with = cuts(None).unwrap();
    assert_eq!(examine(&with[at]), Ok(()), "it also fails with {site}");
    Some(violation)
}

/// The invariant that a kill in the last step of a rare life violates, or a cut of the next start,
/// if the syncs of `site` do nothing in that start.
fn violation_in_rare_life(site: SyncCallSite) -> Option<String> {
    let lives = (0..RARE_SEEDS).flat_map(|seed| RARE_LIVES.map(|steps| (seed, steps)));
    lives.into_iter().find_map(|(seed, steps)| {
        // The commands do not fit each seed.
        let mut cuts = scripts::last_cuts(seed, steps).ok()?.into_iter();
        cuts.find_map(|cut| {
            cut.sync?;
            let examine = |ignored| {
                cut.memory.ignore_syncs(ignored);
                Examiner::new(seed, 0, 1).examine(&cut)
            };
            let violation = examine(Some(site)).err()?;
            assert_eq!(examine(None), Ok(()), "it also fails with {site}");
            Some(violation)
        })
    })
}

#[allow(
    dead_code,
    reason = "too slow for the program `protocol`; `long.rs` calls it"
)]
pub(crate) fn expect_each_sync_needed() {
    let call = Regex::new(r"\b(sync|sync_(all|data|dir|parent|path)|fsync|fdatasync)\(");
    let mut open = BTreeSet::new();
    find_syncs(Path::new("src/storage"), &call.unwrap(), &mut open);
    let all = open.clone();
    let mut seen = BTreeSet::<SyncCallSite>::new();
    for step in ALL.iter() {
        seen.extend(&step.sites);
        for site in &step.sites {
            let place = (site.file().to_owned(), site.line());
            assert!(all.contains(&place), "{site} was not found in the source");
            if open.contains(&place)
                && let Some(violation) = violation_without(step, site)
            {
                let invariant = violation.lines().next().unwrap_or_default();
                println!(
                    "{site}: seed {}, step {}: {invariant}",
                    step.seed, step.number
                );
                open.remove(&place);
            }
        }
    }
    for site in [
        download::needed_syncs(),
        backup::needed_syncs(),
        apply::needed_syncs(),
    ]
    .concat()
    {
        open.remove(&(site.file().to_owned(), site.line()));
    }
    open.retain(|(file, line)| {
        let is_here = |it: &&SyncCallSite| (it.file(), it.line()) == (file, *line);
        let site = seen.iter().find(is_here).copied();
        let violation = site.and_then(violation_in_rare_life);
        violation
            .inspect(|it| println!("{file}:{line}: {it}"))
            .is_none()
    });
    assert!(
        open.is_empty(),
        "no test fails without these syncs; remove them, or add the invariant they serve: {open:?}"
    );
    println!("{} syncs are needed", all.len());
}
