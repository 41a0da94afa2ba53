//! A start finds what the disk reported as durable, and perhaps some of the writes after it, in
//! their order. It reports no loss that the node did not have, and what it finds is durable.

use kraftd_core::disk::Recovered;
use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::{Epoch, OffsetAndEpoch};

use crate::disk::{self, Change, Disk};
use crate::journal::Journal;
use crate::log::Counts;

pub(crate) const EXCUSED: &str = "excused a loss beside a doubted snapshot";

/// A fetched snapshot that seems older than the log looks renamed, so the start admits a loss.
/// Epoch and vote must survive even then.
pub(crate) fn is_doubted(disk: &Disk, found: &Recovered, has_clock_stepped: bool) -> bool {
    let loss = found.quorum_state.as_ref().and_then(|it| it.loss);
    let is_ahead = |id: &OffsetAndEpoch| id.offset > disk.durable.end();
    has_clock_stepped
        && matches!(loss, Some(Loss::Records(..)))
        && disk.snapshots.iter().any(is_ahead)
}

/// `disk` is as the last process left it.
pub(crate) fn holds(
    node: usize,
    disk: &Disk,
    found: &Recovered,
    has_clock_stepped: bool,
    counts: &mut Counts,
) {
    if disk.is_damaged {
        return;
    }
    let is_doubted = is_doubted(disk, found, has_clock_stepped);
    if is_doubted {
        *counts.entry(EXCUSED).or_default() += 1;
    }
    invariant!(
        is_doubted || has_log(disk, found),
        "{node} finds a log up to {}, but {} was durable before {:?}",
        disk::last(found),
        disk.durable.last(),
        disk.open
    );
    let Some(durable) = &disk.state else { return };
    let later = disk.open.iter().filter_map(|(_, change)| match change {
        Change::QuorumState(state) => Some(state),
        _ => None,
    });
    let state = found.quorum_state.clone().unwrap_or_default();
    let states = std::iter::once(durable).chain(later);
    // The two copies of one epoch add up.
    let mut of_epoch = states.clone().filter(|it| it.epoch == state.epoch);
    let vote = |state: &QuorumState| state.voted.map(|it| it.id);
    let is_voted = state.voted.is_none() || of_epoch.any(|it| vote(it) == vote(&state));
    invariant!(
        is_voted
            && states
                .clone()
                .any(|written| is_kept(written, &state, is_doubted)),
        "{node} finds {state:?}, but {durable:?} was durable before {:?}",
        disk.open
    );
}

/// `again` is what a start finds after a power cut that follows the start which found `first`.
pub(crate) fn is_durable(node: usize, first: &Recovered, again: Result<Recovered, String>) {
    let summary = |it: &Recovered| (disk::last(it), it.quorum_state.as_ref().map(|it| it.epoch));
    let (first, again) = (summary(first), again.as_ref().map(summary));
    invariant!(
        again == Ok(first),
        "{node} starts with {first:?}, but its disk has {again:?}"
    );
}

/// Whether the log ends where it may. A fetched snapshot replaces the log.
fn has_log(disk: &Disk, found: &Recovered) -> bool {
    let (end, mut log) = (disk::last(found), disk.durable.clone());
    let mut is_valid = end == log.last() || (disk.snapshots.contains(&end) && !log.has(end));
    for (_, change) in &disk.open {
        match change {
            Change::Append(ends) => {
                is_valid |= ends.contains(&end);
                ends.iter().for_each(|end| log.push(*end));
            }
            Change::Truncate(to) => {
                is_valid |= end.offset >= *to && log.has(end);
                log.truncate(*to);
            }
            Change::Restart(at) => {
                is_valid |= end == *at;
                log = Journal::new(*at);
            }
            Change::QuorumState(_) => {}
        }
    }
    is_valid
}

/// A directory without any state looks new.
fn is_kept(written: &QuorumState, found: &QuorumState, is_doubted: bool) -> bool {
    let is_new = found.epoch == Epoch(0) && found.loss == Some(Loss::Empty);
    (written.epoch, written.leader) == (found.epoch, found.leader)
        && (written.voted.is_none() || found.voted.is_some())
        && (written.loss == found.loss || is_new || is_doubted)
}
