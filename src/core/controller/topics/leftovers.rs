//! Removes the settings of a topic that no longer exists, key by key.
//!
//! A broker applies all batches of one fetch, or of its start, as one delta. There, a
//! RemoveTopicRecord clears the topic's settings only if the topic had some before that delta
//! (`ConfigurationsDelta` of Kafka 3.9 to 4.4). Otherwise the next topic of that name gets them.
//!
//! No ClearElrRecord follows the removal of `min.insync.replicas`: Java's brokers and controllers
//! fail on that record if its topic is missing.

use crate::image::{ConfigMap, Image, configs};
use crate::records::{ConfigRecord, Record, VersionedRecord};

/// One record without a value for each setting under this name.
pub(super) fn removals(image: &Image, topic: &str) -> impl Iterator<Item = VersionedRecord> {
    let settings = image.topic_config(topic).into_iter();
    settings.flat_map(ConfigMap::iter).map(move |(key, _)| {
        let record = ConfigRecord {
            resource_type: configs::TOPIC,
            resource_name: topic.to_owned(),
            name: key.to_owned(),
            value: None,
            ..ConfigRecord::default()
        };
        Record::Config(record).at(0)
    })
}

/// Whether the record removes a setting of a topic that `image` lacks.
pub(crate) fn is_removal(image: &Image, record: &Record) -> bool {
    matches!(record, Record::Config(setting)
        if setting.resource_type == configs::TOPIC
            && setting.value.is_none()
            && image.topic_by_name(&setting.resource_name).is_none())
}
