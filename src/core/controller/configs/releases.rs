//! Which configs the registered brokers can read. Kafka 3.9 reads some that later releases have
//! removed, and lacks newer ones.

use crate::image::{Broker, Image};
use crate::keys::{self, BROKER, GROUP, Kind, Mode, Rule, TOPIC, former};
use crate::types::features::{METADATA_VERSION, MetadataVersion};

fn runs_kafka_3(broker: &Broker) -> bool {
    let range = broker.features.get(METADATA_VERSION);
    let newest = range.and_then(|(_, max)| MetadataVersion::from_level(*max));
    newest.is_some_and(|it| it.release().starts_with("3."))
}

/// Whether a registered broker runs a release before 4.0.
pub fn has_kafka_3(image: &Image) -> bool {
    image.brokers().values().any(|it| runs_kafka_3(it))
}

/// Whether the cluster has brokers, and all run a release before 4.0.
pub(super) fn has_only_kafka_3(image: &Image) -> bool {
    has_kafka_3(image) && image.brokers().values().all(|it| runs_kafka_3(it))
}

/// Whether a config needs Kafka 4, and no broker runs that. After a rollback, the Java controller
/// of 3.9 would refuse every change of a topic with such a config.
pub(super) fn is_too_new(image: &Image, kind: i8, name: &str) -> bool {
    let needs_kafka_4 = match kind {
        GROUP => true,
        TOPIC => former::TOPIC_KEYS_OF_KAFKA_4.contains(&name),
        _ => false,
    };
    needs_kafka_4 && has_only_kafka_3(image)
}

/// Kafka's message if no broker can read this dynamic value of a broker's key. Brokers ignore such
/// a value, and use that of their file or the default.
pub fn why_unreadable(image: &Image, name: &str, value: &str) -> Option<String> {
    let key = keys::find_former(BROKER, name).filter(|_| has_kafka_3(image));
    let key = key.or_else(|| keys::find_prefixed(name))?;
    // Only recent releases check the entries of such a list (KIP-1161).
    let is_free = key.kind == Kind::List && matches!(key.rule, Rule::Any | Rule::NotEmpty);
    // A broker resolves the variables of its providers first.
    let is_checked = key.mode != Mode::ReadOnly && !is_free && !value.contains("${");
    if !is_checked {
        return None;
    }
    key.read(value).err().map(|error| error.to_string())
}

/// Whether a request can set a value again that the metadata has had.
pub fn is_settable(image: &Image, kind: i8, name: &str, value: &str) -> bool {
    match kind {
        _ if is_too_new(image, kind, name) => false,
        BROKER => why_unreadable(image, name, value).is_none(),
        TOPIC if keys::find_former(TOPIC, name).is_some() && !has_only_kafka_3(image) => {
            keys::find_in(TOPIC, name).is_some_and(|key| key.read(value).is_ok())
        }
        _ => true,
    }
}
