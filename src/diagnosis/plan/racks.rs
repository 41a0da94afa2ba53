//! Checks that a reassignment plan respects the brokers' racks. With `--disable-rack-aware`, a
//! violation causes only a warning.

use std::collections::BTreeSet;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Image;
use kraftd_core::types::NodeId;

use super::placement::PlannedBroker;
use crate::facts::subject::brokers_have;

/// Refuses the plan if a broker that can get replicas has no `broker.rack`, although other brokers
/// do. That broker may physically share a rack with another replica of the same partition.
pub(super) fn check_all_have_rack(
    image: &Image,
    planned_brokers: &[PlannedBroker],
) -> Result<(), Failure> {
    let rackless_ids = brokers_without_rack(image, planned_brokers);
    if rackless_ids.is_empty() {
        return Ok(());
    }

    Err(FailureKind::Invalid.with(format!(
        "{} no rack, unlike the others. Set broker.rack, or pass --disable-rack-aware. That flag \
         ignores the racks of all brokers, so any partition can end up in fewer racks than now, \
         and go offline when one rack fails.",
        brokers_have(&rackless_ids)
    )))
}

/// Warns of brokers without a rack. With `--disable-rack-aware`, this warning replaces the error
/// from [`check_all_have_rack`].
pub(super) fn missing_rack_warning(
    image: &Image,
    planned_brokers: &[PlannedBroker],
) -> Option<String> {
    let rackless_ids = brokers_without_rack(image, planned_brokers);
    (!rackless_ids.is_empty()).then(|| {
        format!(
            "{} no rack, unlike the others, so replicas of one partition may share a rack \
             unnoticed.",
            brokers_have(&rackless_ids)
        )
    })
}

/// Whether `new_replicas` span fewer racks than `old_replicas`. Losing a rack does not count if
/// each new replica still has a rack of its own.
pub(super) fn uses_fewer_racks(image: &Image, old_replicas: &[i32], new_replicas: &[i32]) -> bool {
    let rack_count = |ids: &[i32]| {
        let brokers = ids.iter().filter_map(|id| image.broker(NodeId(*id)));
        BTreeSet::from_iter(brokers.map(|broker| &broker.rack)).len()
    };
    rack_count(new_replicas) < rack_count(old_replicas).min(new_replicas.len())
}

/// The ids of the brokers that can get replicas and have no rack. Empty if no broker in the cluster
/// has a rack.
fn brokers_without_rack(image: &Image, planned_brokers: &[PlannedBroker]) -> Vec<i32> {
    if image.brokers().values().all(|broker| broker.rack.is_none()) {
        return Vec::new();
    }

    let usable_brokers = planned_brokers.iter().filter(|broker| broker.is_usable);
    let brokers = usable_brokers.filter_map(|broker| image.broker(NodeId(broker.id)));
    let rackless_brokers = brokers.filter(|broker| broker.rack.is_none());
    rackless_brokers.map(|broker| broker.id.0).collect()
}
