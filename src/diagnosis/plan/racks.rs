//! The guards of a plan that `--disable-rack-aware` waives. With the flag, each is a warning.

use std::collections::BTreeSet;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Image;
use kraftd_core::types::NodeId;

use super::placement::Node;
use crate::facts::subject::brokers_have;

/// Refuses if a broker that can get replicas has no rack: its real rack may be that of another
/// replica.
pub(super) fn check_known(image: &Image, nodes: &[Node]) -> Result<(), Failure> {
    let without = brokers_without_rack(image, nodes);
    if without.is_empty() {
        return Ok(());
    }

    Err(FailureKind::Invalid.with(format!(
        "{} no rack, unlike the others. Set broker.rack, or pass --disable-rack-aware. That flag \
         ignores the racks of all brokers, so any partition can end up in fewer racks than now, \
         and go offline when one rack fails.",
        brokers_have(&without)
    )))
}

/// The warning in place of the refusal of [`check_known`].
pub(super) fn warn_of_unknown(image: &Image, nodes: &[Node]) -> Option<String> {
    let without = brokers_without_rack(image, nodes);
    (!without.is_empty()).then(|| {
        format!(
            "{} no rack, unlike the others, so replicas of one partition may share a rack \
             unnoticed.",
            brokers_have(&without)
        )
    })
}

/// Whether the replicas `new` use fewer racks than `old`, and fewer than their number allows.
pub(super) fn is_narrower(image: &Image, old: &[i32], new: &[i32]) -> bool {
    let racks = |ids: &[i32]| {
        let brokers = ids.iter().filter_map(|id| image.broker(NodeId(*id)));
        BTreeSet::from_iter(brokers.map(|broker| &broker.rack)).len()
    };
    racks(new) < racks(old).min(new.len())
}

/// The brokers that can get replicas and have no rack, in a cluster that uses racks.
fn brokers_without_rack(image: &Image, nodes: &[Node]) -> Vec<i32> {
    if image.brokers().values().all(|broker| broker.rack.is_none()) {
        return Vec::new();
    }

    let usable = nodes.iter().filter(|node| node.is_usable);
    let brokers = usable.filter_map(|node| image.broker(NodeId(node.id)));
    let without = brokers.filter(|broker| broker.rack.is_none());
    without.map(|broker| broker.id.0).collect()
}
