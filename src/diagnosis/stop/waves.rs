//! Groups of nodes that can restart together.

use std::collections::BTreeSet;

use kraftd_core::image::Image;
use kraftd_core::types::NodeId;

use crate::facts::quorum::QuorumView;

/// A wave has at most `max` nodes, one replica of each partition and one voter. The wave of the
/// quorum's leader is the last. Fenced brokers are left out unless they are voters.
pub fn waves(image: &Image, quorum: &QuorumView, max: usize) -> Vec<Vec<i32>> {
    let brokers = image.brokers().values().filter(|it| !it.fenced);
    let voters = Vec::from_iter(quorum.voter_ids().map(|it| it.0));
    let ids = BTreeSet::from_iter(brokers.map(|it| it.id.0).chain(voters.iter().copied()));
    let ids = Vec::from_iter(ids);
    // For each node, those with which it shares a partition or the quorum.
    let mut conflicts = vec![vec![false; ids.len()]; ids.len()];
    let mut members = Vec::new();
    let groups = image.partitions().map(|it| it.state.replicas());
    for group in groups.chain([&voters[..]]) {
        members.clear();
        members.extend(group.iter().filter_map(|id| ids.binary_search(id).ok()));
        for &one in &members {
            members
                .iter()
                .for_each(|other| conflicts[one][*other] = true);
        }
    }
    // The brokers of a rack rarely conflict, so this order finds few waves.
    let mut order = Vec::from_iter(0..ids.len());
    order.sort_by_key(|at| image.broker(NodeId(ids[*at])).map(|it| it.rack.as_deref()));
    let mut waves: Vec<Vec<usize>> = Vec::new();
    for node in order {
        let fits = |wave: &[usize]| wave.len() < max && wave.iter().all(|it| !conflicts[node][*it]);
        match waves.iter_mut().find(|it| fits(it)) {
            Some(wave) => wave.push(node),
            None => waves.push(vec![node]),
        }
    }
    waves.sort_by_key(|wave| {
        wave.iter()
            .any(|at| Some(NodeId(ids[*at])) == quorum.leader)
    });
    let named = |wave: Vec<usize>| wave.into_iter().map(|at| ids[at]).collect();
    waves.into_iter().map(named).collect()
}
