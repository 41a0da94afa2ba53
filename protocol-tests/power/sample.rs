//! The steps that the default form examines.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

use kraftd_storage::fs::SyncCallSite;

use super::life::{Life, STEPS};

/// The lives that are searched. They check each of their own starts.
const SEEDS: u64 = 24;

/// A step of a life.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) seed: u64,
    pub(super) number: u64,
    pub(super) name: String,
    pub(super) calls: u64,
    /// Its syncs that have work to do.
    pub(super) sites: BTreeSet<SyncCallSite>,
}

/// The seeds of the long form.
pub(super) fn long_seeds() -> Option<Range<u64>> {
    let text = std::env::var("POWER").ok()?;
    let (first, end) = text.split_once("..").expect("POWER=FIRST..END");
    Some(first.parse().unwrap()..end.parse().unwrap())
}

/// The steps of a life.
pub(super) fn steps(seed: u64) -> Vec<Step> {
    let mut life = Life::new(seed);
    let step = |number| {
        let cuts = life.next_without_faults();
        let cuts = cuts.unwrap_or_else(|violation| panic!("{}", life.blame(&violation)));
        Step {
            seed,
            number,
            name: life.name.clone(),
            calls: cuts.len().saturating_sub(1) as u64,
            sites: cuts.iter().filter_map(|cut| cut.sync).collect(),
        }
    };
    (0..STEPS).map(step).collect()
}

pub(super) static ALL: LazyLock<Vec<Step>> = LazyLock::new(|| (0..SEEDS).flat_map(steps).collect());

/// Few steps that have each sync of each command. Those with many syncs and calls come first.
pub(super) static SAMPLE: LazyLock<Vec<&Step>> = LazyLock::new(|| {
    let mut steps = Vec::from_iter(ALL.iter());
    steps.sort_by_key(|step| Reverse((step.sites.len(), step.calls)));
    let mut seen = BTreeSet::new();
    steps.retain(|step| {
        let before = seen.len();
        seen.extend(step.sites.iter().map(|site| (&step.name, site)));
        seen.len() > before
    });
    steps
});
