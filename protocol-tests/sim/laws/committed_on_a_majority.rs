//! When a leader first reports a high watermark, a majority of its voters has all earlier records
//! on disk, in the log or in a snapshot.

use kraftd::raft::VoterNode;
use kraftd::types::{Offset, ReplicaKey};

use crate::disk::Disk;

pub(crate) fn holds<'a>(
    voters: &[VoterNode],
    hosts: impl Iterator<Item = (ReplicaKey, &'a Disk)>,
    to: Offset,
    chain: Option<u64>,
) {
    let has = |disk: &Disk| {
        let durable_log = disk.durable();
        durable_log.base() >= to || (chain.is_some() && durable_log.chain_at(to) == chain)
    };
    let keys: Vec<ReplicaKey> = hosts.filter(|(_, disk)| has(disk)).map(|it| it.0).collect();
    let is = |voter: &ReplicaKey, key: &ReplicaKey| {
        voter.id == key.id && (voter.directory.is_nil() || voter.directory == key.directory)
    };
    let durable = voters
        .iter()
        .filter(|voter| keys.iter().any(|key| is(&voter.key, key)))
        .count();
    law!(
        durable * 2 > voters.len(),
        "{to} is reported, but only {durable} of {} voters have it on disk",
        voters.len()
    );
}
