//! Supplies the facts about brokers and topics that raft needs when a cluster has conflicting
//! metadata logs or two quorums, and the messages with which a node then halts.

use std::collections::BTreeSet;

use super::leader::leading::LeaderStage;
use crate::image::Image;
use crate::raft::{Input, Raft};
use crate::types::conflict::{Member, Registration};
use crate::types::{NodeId, Uuid};

/// The input that raft is waiting for, if any: either the brokers that host replicas, or the fact
/// that topics exist. `image` is the newest image of the local log.
pub(super) fn awaited_metadata_input(raft: &Raft, image: &Image) -> Option<Input> {
    if raft.needs_brokers_with_replicas() {
        let replicas = image
            .partitions()
            .flat_map(|partition| partition.state.replicas());
        let broker_ids: BTreeSet<NodeId> = replicas.copied().map(NodeId).collect();
        let registrations = broker_ids.into_iter().map(|broker| Registration {
            broker,
            incarnation: image
                .broker(broker)
                .map_or(Uuid::nil(), |broker_state| broker_state.incarnation),
        });
        return Some(Input::BrokersWithReplicas(registrations.collect()));
    }

    (raft.is_unused_sole_voter() && image.topic_count() > 0).then_some(Input::HasTopics)
}

/// The registered brokers, each with whether the active controller has heard from it. `None` unless
/// this node is the active controller.
pub(super) fn registered_brokers(
    leader_stage: &LeaderStage,
    committed_image: &Image,
) -> Option<Vec<Member>> {
    let LeaderStage::Active { soft, .. } = leader_stage else {
        return None;
    };
    Some(Vec::from_iter(committed_image.brokers().values().map(
        |broker| Member {
            registration: Registration {
                broker: broker.id,
                incarnation: broker.incarnation,
            },
            is_heard: soft.brokers.has_reported_offset(broker.id),
        },
    )))
}

/// The message with which a sole voter halts when it finds that `member` belongs to another quorum.
pub(super) fn other_quorum_message(member: NodeId) -> String {
    format!(
        "This node is the only voter of a quorum without topics, but node {member} belongs to \
         another quorum of the same cluster. One of the two nodes was formatted with --standalone \
         by mistake; `kraftd diff DIR DIR` compares their metadata. If the mistake was on this \
         node, move its directory away, format it with --no-initial-controllers and the cluster's \
         id, start it, and do what `kraftd quorum` advises. Otherwise stop node {member}, and \
         start this node again"
    )
}

/// The message with which a node halts when its directory and the logs of `voters` come from
/// different runs of `kraftd move` or `kraftd recover`.
pub(super) fn other_restore_message(voters: &[NodeId]) -> String {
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
