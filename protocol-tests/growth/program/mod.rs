//! The CPU time and the memory of each command and route of the real program, for each shape of
//! cluster at its usual size and at ten times that size.

mod shapes;
mod site;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kraftd_harness::growth::rows;

use self::shapes::{Place, SHAPES};
use self::site::{Cost, Site};
use crate::PROPORTIONAL;

/// The first argument of the process that writes a shape.
pub(crate) const WRITE: &str = "--write";
/// The least CPU time that a ratio counts. Less is mostly the noise of the scheduler.
const CPU_MS_MIN: f64 = 2.0;
/// How many of the worst rows are listed at the end.
const WORST_COUNT: usize = 5;

type Costs = BTreeMap<&'static str, Cost>;

/// The costs of one row for one shape.
struct Growth {
    row: &'static str,
    shape: String,
    usual: Cost,
    large: Cost,
}

impl Growth {
    fn cpu_ratio(&self) -> f64 {
        self.large.cpu_ms / self.usual.cpu_ms.max(CPU_MS_MIN)
    }

    fn ratio(&self) -> f64 {
        self.cpu_ratio()
            .max(self.large.megabytes / self.usual.megabytes)
    }

    fn line(&self) -> String {
        let Self { usual, large, .. } = self;
        format!(
            "{:>5.1} {:>7.1} {:>8.1} {:>5.0} {:>5.0}  {} ({})",
            self.ratio(),
            usual.cpu_ms,
            large.cpu_ms,
            usual.megabytes,
            large.megabytes,
            self.row,
            self.shape
        )
    }
}

/// Runs in a process of its own, because a child's peak memory includes that of its parent.
pub(crate) fn write(dir: &str, shape: &str, size: &str, place: &str) -> Result<()> {
    let shape = &SHAPES[shape.parse::<usize>()?];
    let place = Place::ALL[place.parse::<usize>()?];
    shapes::write(Path::new(dir), shape, size.parse()?, place)
}

/// Measures the rows or the shapes that have `word` in their name. Returns the rows that grow too
/// much, or `None` if nothing has that name.
pub(crate) fn judge(word: &str) -> Result<Option<Vec<String>>> {
    let own = std::env::current_exe()?;
    let beside = own.ancestors().nth(2).context("no build")?;
    let build = std::env::var_os("BUILD").map_or_else(|| beside.to_path_buf(), PathBuf::from);

    let mut all = Vec::new();
    for (number, shape) in SHAPES.iter().enumerate() {
        let row_word = if shape.name.contains(word) { "" } else { word };
        if !rows::ALL.concat().iter().any(|row| row.contains(row_word)) {
            continue;
        }

        for place in Place::ALL {
            let compare = |word, is_first| compare(&build, number, place, word, is_first);
            let mut own = compare(row_word, all.is_empty())?;

            // Other work on the machine can only add CPU time, so the lower of two times is closer.
            for growth in own.iter_mut().filter(|own| own.ratio() > PROPORTIONAL) {
                let second = compare(growth.row, false)?;
                for other in second.iter().filter(|other| other.row == growth.row) {
                    growth.usual.cpu_ms = growth.usual.cpu_ms.min(other.usual.cpu_ms);
                    growth.large.cpu_ms = growth.large.cpu_ms.min(other.large.cpu_ms);
                }
            }

            // A whole run takes minutes, so each shape reports its worst at once.
            own.sort_by(|a, b| b.ratio().total_cmp(&a.ratio()));
            eprintln!("{}", own[0].line());
            all.extend(own);
        }
    }
    if all.is_empty() {
        return Ok(None);
    }

    all.sort_by(|a, b| b.ratio().total_cmp(&a.ratio()));
    print(&all);
    let faults = all.iter().filter(|growth| growth.ratio() > PROPORTIONAL);
    Ok(Some(faults.map(Growth::line).collect()))
}

/// Measures the rows with `word` on the shape with this number, at both sizes.
fn compare(
    build: &Path,
    number: usize,
    place: Place,
    word: &str,
    is_first: bool,
) -> Result<Vec<Growth>> {
    let shape = &SHAPES[number];
    let name = format!(
        "{} in the {}",
        shape.name,
        format!("{place:?}").to_lowercase()
    );

    let costs_at = |size: i32| {
        let site = Site::new(build, |dir| {
            let numbers = [number, size as usize, place as usize].map(|at| at.to_string());
            let mut writer = Command::new(std::env::current_exe()?);
            let status = writer.arg(WRITE).arg(dir).args(numbers).status()?;
            ensure!(status.success(), "the shape was not written");
            Ok(())
        })?;
        measure(&site, word, is_first).with_context(|| format!("{size} {name}"))
    };
    let usual = costs_at(shape.size)?;
    let large = costs_at(10 * shape.size)?;

    let rows = usual.into_iter().map(|(row, usual)| Growth {
        row,
        shape: name.clone(),
        usual,
        large: large[row],
    });
    Ok(rows.collect())
}

fn measure(site: &Site, word: &str, is_first: bool) -> Result<Costs> {
    let selected =
        |rows: &'static [&'static str]| rows.iter().copied().filter(|row| row.contains(word));
    let mut costs = Costs::new();

    let fixed = if is_first { rows::FIXED } else { &[] };
    for row in selected(fixed).chain(selected(rows::STOPPED)) {
        costs.insert(row, site.run(row)?);
    }
    for row in selected(rows::SERVERS) {
        costs.insert(row, site.start(row)?.kill()?);
    }

    let controller = site.start("start CONFIG --http HTTP")?;
    for row in selected(rows::RUNNING) {
        costs.insert(row, site.run(row)?);
    }
    for row in selected(rows::OBSERVERS) {
        costs.insert(row, site.start(row)?.kill()?);
    }
    // A periodic job of the controller can fall into a request, but hardly into both.
    for row in selected(rows::ROUTES).chain(selected(rows::ROUTES)) {
        let cost = site.request(&controller, row)?;
        let best = costs.entry(row).or_insert(cost);
        best.cpu_ms = best.cpu_ms.min(cost.cpu_ms);
    }
    controller.kill()?;

    // The second needs the first.
    if selected(rows::REPAIRS).count() > 0 {
        for row in rows::REPAIRS {
            costs.insert(row, site.run(row)?);
        }
    }
    Ok(costs)
}

/// Prints the worst shape of each row, and the worst rows. `all` begins with the worst.
fn print(all: &[Growth]) {
    const HEADING: &str = "times  CPU ms  ten-fold   MB  ten-fold";

    let mut worst_by_row = BTreeMap::new();
    for growth in all {
        worst_by_row.entry(growth.row).or_insert(growth);
    }
    println!("\n{HEADING}  each command and route, with its worst shape");
    for growth in worst_by_row.values() {
        println!("{}", growth.line());
    }

    println!("\n{HEADING}  the worst of all");
    for growth in all.iter().take(WORST_COUNT) {
        println!("{}", growth.line());
    }
}
