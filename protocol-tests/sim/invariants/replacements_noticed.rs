//! A node whose files were replaced while it ran reports no append that its directory lacks. Its
//! next start has its vote and its records, or reports a loss.
//!
//! Two replacements can look like a restart, and need `--restored`: all files overwritten in place,
//! and a segment that lacks only records after the stored commit offset.

use kraftd_core::disk::Recovered;
use kraftd_core::raft::Loss;
use kraftd_core::types::ReplicaKey;

use crate::disk::{Change, Disk, Replaced};
use crate::journal::Journal;

/// `segment` is the last one in the directory.
pub(crate) fn appended(node: usize, batch: &[u8], segment: &[u8]) {
    invariant!(
        segment.ends_with(batch),
        "{node} reports an append to a file that its directory does not have"
    );
}

/// `disk` is as the process left it. The next start finds `found`, with this `log`.
pub(crate) fn needs_option(
    node: usize,
    replaced: &Replaced,
    disk: &Disk,
    (found, log): (&Recovered, &Journal),
) -> bool {
    let (old, new) = (
        disk.state.clone().unwrap_or_default(),
        found.quorum_state.clone().unwrap_or_default(),
    );
    // A winner stores its leadership in place of its vote, perhaps in the write that was open.
    let is_kept = |vote: ReplicaKey| new.voted.is_some() || new.leader == Some(vote.id);
    let has_vote =
        new.epoch > old.epoch || (new.epoch == old.epoch && old.voted.is_none_or(is_kept));
    let mut open = disk.open.iter().map(|(_, change)| change);
    let is_cutting = open.any(|it| matches!(it, Change::Truncate(_) | Change::Restart(_)));
    let has_log = log.has(disk.durable.last()) || log.base() > disk.durable.end();
    let (is_vote_covered, is_log_covered) = match new.loss {
        None | Some(Loss::Empty) => (has_vote, has_log),
        Some(Loss::Vote) => (true, has_log),
        Some(Loss::Records(..)) => (has_vote, true),
        Some(Loss::VoteAndRecords | Loss::Copied) => (true, true),
    };
    let is_at_limit = match replaced {
        Replaced::InPlace => true,
        Replaced::File(path) if path.extension().is_some_and(|it| it == "log") => is_vote_covered,
        Replaced::File(_) | Replaced::Directory => is_vote_covered && is_cutting,
    };
    let is_noticed = is_vote_covered && is_log_covered;
    invariant!(
        is_noticed || is_at_limit,
        "{node} had {old:?} and a log up to {}, but finds {new:?} and {} after {replaced:?}",
        disk.durable.last(),
        log.last()
    );
    !is_noticed
}
