//! The brokers that keep their session after a crash, unless the operator has chosen otherwise.
//!
//! After an early fencing, the other replicas acknowledge writes that the crashed broker lacks. If
//! they fail too, an unclean election of that broker erases those writes. Under Java's controller,
//! the crashed broker is still in sync during its session, so no such write is acknowledged.

use crate::controller::Settings;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::safeguards::SafeguardPolicy;
use crate::image::{FoundPartition, Image, TopicRef};

/// The partitions whose brokers are exempt: those with several replicas and unclean elections.
/// Reads the settings of all topics.
pub fn exempting_partitions<'a>(
    image: &'a Image,
    settings: &'a Settings,
) -> impl Iterator<Item = FoundPartition<'a>> {
    let policy = SafeguardPolicy::resolve(image, settings);
    let applies = policy.detects_crashes() && !policy.detects_all_crashes();
    let configs = ElectionConfigs::of(image, settings);
    let topics = applies.then(|| image.topics_unordered());
    topics
        .into_iter()
        .flatten()
        .filter(move |topic| configs.allows_unclean(*topic))
        .flat_map(TopicRef::found_partitions)
        .filter(|found| found.state.replicas().len() > 1)
}
