//! What raft must know of the metadata when a cluster has two histories or two quorums.

use std::collections::BTreeSet;

use super::leader::leading::Leading;
use crate::image::Image;
use crate::raft::{Input, Raft};
use crate::types::conflict::{Member, Registration};
use crate::types::{NodeId, Uuid};

/// The input that raft waits for, if any. `image` is the newest one of the log.
pub(super) fn input(raft: &Raft, image: &Image) -> Option<Input> {
    if raft.needs_brokers_with_replicas() {
        let replicas = image.partitions().flat_map(|found| found.state.replicas());
        let ids: BTreeSet<NodeId> = replicas.copied().map(NodeId).collect();
        let holders = ids.into_iter().map(|broker| Registration {
            broker,
            incarnation: image
                .broker(broker)
                .map_or(Uuid::nil(), |known| known.incarnation),
        });
        return Some(Input::BrokersWithReplicas(holders.collect()));
    }
    (raft.is_unused_sole_voter() && image.topic_count() > 0).then_some(Input::HasTopics)
}

/// `None` unless this node is the active controller.
pub(super) fn members(leading: &Leading, committed: &Image) -> Option<Vec<Member>> {
    let Leading::Active { soft, .. } = leading else {
        return None;
    };
    Some(Vec::from_iter(committed.brokers().values().map(|broker| {
        Member {
            registration: Registration {
                broker: broker.id,
                incarnation: broker.incarnation,
            },
            is_heard: soft.brokers.is_heard(broker.id),
        }
    })))
}

pub(super) fn other_quorum(member: NodeId) -> String {
    format!(
        "This node is the only voter of a quorum without topics, but node {member} belongs to \
         another quorum of the same cluster. One of the two nodes was formatted with --standalone \
         by mistake; `kraftd diff DIR DIR` compares their metadata. If the mistake was on this \
         node, move its directory away, format it with --no-initial-controllers and the cluster's \
         id, start it, and do what `kraftd quorum` advises. Otherwise stop node {member}, and \
         start this node again"
    )
}

pub(super) fn other_run(voters: &[NodeId]) -> String {
    format!(
        "The directory of this node comes from a different run of `kraftd move` or `kraftd \
         recover` than the logs of these voters: {}. Two runs can erase each other's changes. If \
         those voters serve your cluster, give this node its folder from their run (the directory \
         that the run wrote for this node) with `kraftd apply`. If that folder is lost, see \
         docs/guide/voters.md#replace-a-voter. If those voters are still running on the \
         directories that you want to replace, stop them and apply their output directories first",
        crate::types::format::list(voters)
    )
}
