//! The rack checks of a plan. With `--disable-rack-aware`, each of them only warns.

use std::collections::BTreeSet;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Image;
use kraftd_core::types::NodeId;

use super::placement::PlannedBroker;
use crate::facts::subject::brokers_have;

/// Refuses the plan if a broker that can get replicas has no rack, although others have one. Its
/// real rack may be that of another replica.
pub(super) fn check_all_have_rack(image: &Image, planned: &[PlannedBroker]) -> Result<(), Failure> {
    let rackless = brokers_without_rack(image, planned);
    if rackless.is_empty() {
        return Ok(());
    }

    Err(FailureKind::Invalid.with(format!(
        "{} no rack, unlike the others. Set broker.rack, or pass --disable-rack-aware. That flag \
         ignores the racks of all brokers, so any partition can end up in fewer racks than now, \
         and go offline when one rack fails.",
        brokers_have(&rackless)
    )))
}

/// The warning that replaces the refusal of [`check_all_have_rack`] with `--disable-rack-aware`.
pub(super) fn missing_rack_warning(image: &Image, planned: &[PlannedBroker]) -> Option<String> {
    let rackless = brokers_without_rack(image, planned);
    (!rackless.is_empty()).then(|| {
        format!(
            "{} no rack, unlike the others, so replicas of one partition may share a rack \
             unnoticed.",
            brokers_have(&rackless)
        )
    })
}

/// Whether the replicas `new` use fewer racks than `old`, and fewer than their number allows.
pub(super) fn uses_fewer_racks(image: &Image, old: &[i32], new: &[i32]) -> bool {
    let rack_count = |ids: &[i32]| {
        let brokers = ids.iter().filter_map(|id| image.broker(NodeId(*id)));
        BTreeSet::from_iter(brokers.map(|broker| &broker.rack)).len()
    };
    rack_count(new) < rack_count(old).min(new.len())
}

/// The brokers that can get replicas and have no rack, in a cluster that uses racks.
fn brokers_without_rack(image: &Image, planned: &[PlannedBroker]) -> Vec<i32> {
    if image.brokers().values().all(|broker| broker.rack.is_none()) {
        return Vec::new();
    }

    let usable = planned.iter().filter(|broker| broker.is_usable);
    let brokers = usable.filter_map(|broker| image.broker(NodeId(broker.id)));
    let rackless = brokers.filter(|broker| broker.rack.is_none());
    rackless.map(|broker| broker.id.0).collect()
}
