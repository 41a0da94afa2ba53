//! Groups of nodes that can restart together.

use std::collections::BTreeSet;

use kraftd_core::image::Image;
use kraftd_core::types::NodeId;

use crate::facts::quorum::QuorumView;

/// Divides the nodes into waves for a rolling restart. A wave has at most `max_size` nodes, at most
/// one replica of each partition, and at most one voter. The wave with the quorum's leader comes
/// last. Fenced brokers are left out unless they are voters.
pub fn restart_waves(image: &Image, quorum: &QuorumView, max_size: usize) -> Vec<Vec<NodeId>> {
    let brokers = image.brokers().values().filter(|broker| !broker.fenced);
    let voters = Vec::from_iter(quorum.voter_ids().map(|id| id.0));
    let ids = BTreeSet::from_iter(
        brokers
            .map(|broker| broker.id.0)
            .chain(voters.iter().copied()),
    );
    let ids = Vec::from_iter(ids);

    // Two nodes conflict if they share a partition or are both voters. From here on, a node is an
    // index into `ids`.
    let mut conflicts = vec![vec![false; ids.len()]; ids.len()];
    let mut member_indexes = Vec::new();
    let replica_lists = image
        .partitions()
        .map(|partition| partition.state.replicas());
    for conflicting_ids in replica_lists.chain([&voters[..]]) {
        member_indexes.clear();
        member_indexes.extend(
            conflicting_ids
                .iter()
                .filter_map(|id| ids.binary_search(id).ok()),
        );
        for &node in &member_indexes {
            for &other in &member_indexes {
                conflicts[node][other] = true;
            }
        }
    }

    // Each node joins the first wave that has room and no conflict with it. The brokers of one rack
    // rarely share a partition, so taking the nodes rack by rack gives few waves.
    let mut nodes_by_rack = Vec::from_iter(0..ids.len());
    nodes_by_rack.sort_by_key(|node| {
        image
            .broker(NodeId(ids[*node]))
            .map(|broker| broker.rack.as_deref())
    });
    let mut waves: Vec<Vec<usize>> = Vec::new();
    for node in nodes_by_rack {
        let fits = |wave: &[usize]| {
            wave.len() < max_size && wave.iter().all(|other| !conflicts[node][*other])
        };
        match waves.iter_mut().find(|wave| fits(wave)) {
            Some(wave) => wave.push(node),
            None => waves.push(vec![node]),
        }
    }

    let is_leader = |node: &usize| Some(NodeId(ids[*node])) == quorum.leader;
    waves.sort_by_key(|wave| wave.iter().any(is_leader));
    let to_ids = |wave: Vec<usize>| wave.into_iter().map(|node| NodeId(ids[node])).collect();
    waves.into_iter().map(to_ids).collect()
}
