//! Removes the configs of a topic that no longer exists, with one record for each config.
//!
//! The RemoveTopicRecord alone is not enough. A broker applies all batches of one fetch, or all
//! batches that it reads at startup, as one metadata delta. A RemoveTopicRecord clears the topic's
//! configs only if the topic had configs before that delta (`ConfigurationsDelta` of Kafka 3.9 to
//! 4.4). Otherwise the next topic with the same name inherits them.
//!
//! No ClearElrRecord follows the removal of `min.insync.replicas`: Kafka's brokers and controllers
//! fail on that record if its topic is missing.

use crate::controller::configs::config_record;
use crate::image::{ConfigMap, Image, configs};
use crate::records::{Record, VersionedRecord};

/// The records that delete each config stored under this topic name.
pub(super) fn config_removals(image: &Image, topic: &str) -> impl Iterator<Item = VersionedRecord> {
    let topic_configs = image.topic_config(topic).into_iter();
    topic_configs
        .flat_map(ConfigMap::iter)
        .map(move |(key, _)| config_record(configs::TOPIC, topic, key, None))
}

/// Whether the record deletes a config of a topic that does not exist in `image`.
pub(crate) fn is_config_removal(image: &Image, record: &Record) -> bool {
    matches!(record, Record::Config(config)
        if config.resource_type == configs::TOPIC
            && config.value.is_none()
            && image.topic_by_name(&config.resource_name).is_none())
}
