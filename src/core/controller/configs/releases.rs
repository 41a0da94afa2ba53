//! Which configs the registered brokers can read. Kafka 3.9 has some configs that later releases
//! have removed, and lacks newer configs.

use crate::image::{Broker, Image};
use crate::keys::{self, BROKER, GROUP, Kind, Mode, Rule, TOPIC, former};
use crate::types::features::{METADATA_VERSION, MetadataVersion};

/// Whether the broker runs a release before 4.0, judged by the newest `metadata.version` that it
/// supports.
fn runs_kafka_3(broker: &Broker) -> bool {
    let supported_levels = broker.features.get(METADATA_VERSION);
    let newest_version = supported_levels.and_then(|(_, max)| MetadataVersion::from_level(*max));
    newest_version.is_some_and(|version| version.release().starts_with("3."))
}

/// Whether a registered broker runs a release before 4.0.
pub fn has_kafka_3(image: &Image) -> bool {
    image.brokers().values().any(|broker| runs_kafka_3(broker))
}

/// Whether the cluster has brokers, and all run a release before 4.0.
pub(super) fn has_only_kafka_3(image: &Image) -> bool {
    has_kafka_3(image) && image.brokers().values().all(|broker| runs_kafka_3(broker))
}

/// Whether a config needs Kafka 4, but all brokers run Kafka 3. Such a config must not be stored:
/// after a rollback, the Java controller of 3.9 would refuse every config change of that topic.
pub(super) fn is_too_new(image: &Image, kind: i8, name: &str) -> bool {
    let needs_kafka_4 = match kind {
        GROUP => true,
        TOPIC => former::TOPIC_KEYS_OF_KAFKA_4.contains(&name),
        _ => false,
    };
    needs_kafka_4 && has_only_kafka_3(image)
}

/// Kafka's error message if brokers cannot parse this dynamic value of a broker config, and
/// otherwise `None`. Brokers would ignore such a value, and use their `server.properties` or the
/// default.
pub fn why_unreadable(image: &Image, name: &str, value: &str) -> Option<String> {
    let former_key = match keys::find_former(BROKER, name) {
        Some(key) if has_kafka_3(image) => Some(key),
        _ => None,
    };
    let key = former_key.or_else(|| keys::find_prefixed(name))?;

    // Only recent Kafka releases validate the entries of a list (KIP-1161), so a list
    // with no other rule is not checked.
    let is_unchecked_list =
        key.kind == Kind::List && matches!(key.rule, Rule::Any | Rule::NotEmpty);
    // A value with `${...}` variables is not checked: a broker first resolves them with its config
    // providers, which the controller cannot do.
    let is_checked = key.mode != Mode::ReadOnly && !is_unchecked_list && !value.contains("${");
    if !is_checked {
        return None;
    }
    key.read(value).err().map(|error| error.to_string())
}

/// Whether the controller would accept a request that restores this earlier value of a config.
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
