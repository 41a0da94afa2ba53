//! Finds the brokers that crash detection does not fence early, because that could cost messages.
//!
//! After an early fencing, the other replicas acknowledge writes that the crashed broker lacks. If
//! they fail too, an unclean election of that broker erases those writes. Under the Java
//! controller, the crashed broker stays in the ISR until its session expires, so no such write is
//! acknowledged. Setting `kraftd.broker.crash.detection=true` removes this exemption.

use crate::controller::Settings;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::safeguards::SafeguardPolicy;
use crate::image::{FoundPartition, Image, TopicRef};

/// The partitions whose brokers are not fenced before their sessions expire, even after a crash:
/// those with several replicas in topics that allow unclean elections. This reads the configs of
/// all topics.
pub fn exempting_partitions<'a>(
    image: &'a Image,
    settings: &'a Settings,
) -> impl Iterator<Item = FoundPartition<'a>> {
    let policy = SafeguardPolicy::resolve(image, settings);
    let has_exemptions = policy.detects_crashes() && !policy.detects_all_crashes();
    let configs = ElectionConfigs::of(image, settings);

    let topics = has_exemptions.then(|| image.topics_unordered());
    topics
        .into_iter()
        .flatten()
        .filter(move |topic| configs.allows_unclean(*topic))
        .flat_map(TopicRef::found_partitions)
        .filter(|found| found.state.replicas().len() > 1)
}
