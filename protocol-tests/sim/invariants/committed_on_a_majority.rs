//! When a leader first reports a high watermark, a majority of its voters has all earlier records
//! on disk, in the log or in a snapshot. This is not checked in an epoch in which a disk lost data.

use kraftd_core::raft::VoterNode;
use kraftd_core::types::{OffsetAndEpoch, ReplicaKey};

use crate::journal::Journal;

pub(crate) fn holds<'a>(
    voters: &[VoterNode],
    hosts: impl Iterator<Item = (ReplicaKey, &'a Journal)>,
    to: OffsetAndEpoch,
) {
    let has = |log: &Journal| log.base() >= to.offset || log.has(to);
    let keys: Vec<ReplicaKey> = hosts.filter(|(_, log)| has(log)).map(|it| it.0).collect();
    let is = |voter: &ReplicaKey, key: &ReplicaKey| {
        voter.id == key.id && (voter.directory.is_nil() || voter.directory == key.directory)
    };
    let durable = voters
        .iter()
        .filter(|voter| keys.iter().any(|key| is(&voter.key, key)))
        .count();
    invariant!(
        durable * 2 > voters.len(),
        "{to} is reported, but only {durable} of {} voters have it on disk",
        voters.len()
    );
}
