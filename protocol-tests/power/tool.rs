//! Cuts the run of a command before every call, by a kill or by the loss of power.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use kraftd_core::types::SplitMix;
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::fs::SyncCallSite;

pub(super) type Verdict = Result<(), String>;

pub(super) fn invariant(holds: bool, violation: &str) -> Verdict {
    holds.then_some(()).ok_or_else(|| violation.to_owned())
}

/// The content of each file, by its name.
pub(super) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Without those in further directories.
pub(super) fn files(disk: &Memory, dir: &Path) -> Files {
    let file = |path: PathBuf| Some((path.file_name()?.into(), disk.content(&path)?));
    disk.names(dir).into_iter().filter_map(file).collect()
}

/// The part of a command that writes.
pub(super) trait Tool {
    /// Whether the operator may repeat an interrupted run as it is.
    const IS_REPEATABLE: bool;
    /// The random power cuts before each call, beside the one that loses all that is not synced.
    const RANDOM_CUTS: usize;

    /// The disk before the run.
    fn disk(&self) -> Memory;
    /// The disk is mounted.
    fn run(&self, disk: &Memory) -> Verdict;
    /// What must hold whenever the run ends.
    fn is_safe(&self, disk: &Memory) -> Verdict;
    /// What must hold after a run that has succeeded.
    fn is_done(&self, disk: &Memory) -> Verdict;
}

/// Returns the syncs of the run. If it `repeats`, a second run follows each cut.
fn examine_run<T: Tool>(
    tool: &T,
    disk: &Memory,
    repeats: bool,
) -> Result<BTreeSet<SyncCallSite>, String> {
    let (result, cuts) = disk.record(|| run(tool, disk));
    result?;
    let mut sites = BTreeSet::from_iter(cuts.iter().filter_map(|(_, site)| *site));
    let mut rng = SplitMix::new(cuts.len() as u64);
    for (call, (cut, _)) in cuts.iter().enumerate() {
        let blame = |violation| format!("before call {call}: {violation}");
        tool.is_safe(cut).map_err(blame)?;
        for number in 0..=T::RANDOM_CUTS {
            let dark = cut.fork();
            match number {
                0 => dark.lose_unsynced(),
                _ => dark.cut_power(&mut rng),
            }
            tool.is_safe(&dark).map_err(blame)?;
            if repeats {
                run(tool, &dark).map_err(blame)?;
            }
        }
        // After a kill, the next run sees what is not synced.
        if repeats {
            sites.extend(examine_run(tool, cut, false).map_err(blame)?);
        }
    }
    Ok(sites)
}

/// A run, and a power cut just after its success.
fn run(tool: &impl Tool, disk: &Memory) -> Verdict {
    let mounted = disk.mount();
    tool.run(disk)?;
    drop(mounted);
    disk.lose_unsynced();
    tool.is_safe(disk)?;
    tool.is_done(disk)
}

/// Returns the syncs of the tool, or the invariant that it violates if those of `ignored` do
/// nothing.
pub(super) fn examine<T: Tool>(
    tool: &T,
    ignored: Option<SyncCallSite>,
) -> Result<BTreeSet<SyncCallSite>, String> {
    let disk = tool.disk();
    disk.ignore_syncs(ignored);
    examine_run(tool, &disk, T::IS_REPEATABLE)
}

/// The syncs without which the tool violates an invariant.
pub(super) fn needed_syncs(tool: &impl Tool) -> Vec<SyncCallSite> {
    let sites = examine(tool, None).unwrap().into_iter();
    Vec::from_iter(sites.filter(|site| examine(tool, Some(site)).is_err()))
}
