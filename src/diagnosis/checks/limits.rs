//! Broker configs with which clients cannot work, at present or after an upgrade of Kafka.
//! `topics.rs` reports the same for topic configs.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::BROKER;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::count;
use kraftd_core::types::quote;

use super::conflicts::numeric_config_by_broker;
use super::table::Check;
use crate::facts::layout::{
    CONSUMER_OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, is_obsolete_config_value,
    is_too_small,
};
use crate::facts::settings::{
    BROKER_SIZE_LIMIT_KEYS, OFFSETS_REPLICATION_FACTOR_KEY, SHARE_STATE_REPLICATION_FACTOR_KEY,
    TRANSACTIONS_REPLICATION_FACTOR_KEY,
};
use crate::facts::subject::{Subject, brokers_have};
use crate::facts::survey::Scope;
use crate::finding::Finding;
use crate::remedies::{Action, FEWER_REPLICAS_WARNING};

const SHARE_VERSION: &str = "share.version";

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let consumer_group_finding = uncreatable_topic_finding(
        subject,
        Check::GroupsImpossible,
        "consumer group",
        CONSUMER_OFFSETS_TOPIC,
        OFFSETS_REPLICATION_FACTOR_KEY,
    );

    // Nearly every cluster has consumer groups, but many have no transactions or share groups. So
    // the findings for those two internal topics are only advice.
    let check = Check::InternalTopicImpossible;
    let transaction_finding = uncreatable_topic_finding(
        subject,
        check,
        "transaction",
        TRANSACTIONS_TOPIC,
        TRANSACTIONS_REPLICATION_FACTOR_KEY,
    );
    let share_group_finding = if subject.image().features().level(SHARE_VERSION) > 0 {
        uncreatable_topic_finding(
            subject,
            check,
            "share group",
            SHARE_STATE_TOPIC,
            SHARE_STATE_REPLICATION_FACTOR_KEY,
        )
    } else {
        None
    };

    [
        consumer_group_finding,
        transaction_finding,
        share_group_finding,
    ]
    .into_iter()
    .flatten()
    .chain(size_limit_finding(subject))
    .chain(refused_segment_size_finding(subject))
}

/// Reports an internal `topic` that the brokers cannot create, because its replication factor in
/// the config `key` exceeds the number of brokers. Brokers create it for the first client that
/// needs it.
fn uncreatable_topic_finding(
    subject: &Subject<'_>,
    check: Check,
    feature: &str,
    topic: &str,
    key: &str,
) -> Option<Finding> {
    let image = subject.image();
    let broker_count = image.brokers().len();
    let replication_factor = numeric_config_by_broker(subject, key)
        .map(|(_, replication_factor)| replication_factor)
        .min()?;
    if replication_factor <= broker_count || image.topic_by_name(topic).is_some() {
        return None;
    }

    // These configs come from brokers that the quorum does not know, so no other value would help.
    if broker_count == 0 {
        return None;
    }

    let text = format!(
        "No {feature} can work: the brokers have {key}={replication_factor}, but the cluster has \
         {}.",
        count(broker_count, "broker")
    );
    let advice = format!(
        "The brokers cannot create {topic}. Add brokers, or lower that replication factor in \
         server.properties and restart the brokers. {FEWER_REPLICAS_WARNING} The topic keeps its \
         replication factor when you add brokers later."
    );

    // If the user asked about one topic or broker, omit a finding that is only advice.
    let is_in_scope = !check.is_advice() || subject.scope == Scope::Cluster;
    is_in_scope.then(|| Finding::new(check, text, advice))
}

/// A broker config with a harmful value, from `server.properties` or from the metadata.
struct HarmfulConfig {
    /// Who has the config, as the start of a sentence, such as `Broker 1 has log.segment.bytes=1`.
    text_start: String,
    key: String,
    /// The brokers that have the config. Empty for a cluster-wide default.
    brokers: Vec<NodeId>,
    /// The resource of a dynamic config. `None` for a static one.
    dynamic_resource: Option<ConfigResource>,
}

/// Finds the first broker config for which `is_wrong` holds, searching dynamic configs before
/// static ones. Returns `None` if that config belongs to brokers that the user did not ask about.
fn first_harmful_config(
    subject: &Subject<'_>,
    is_wrong: fn(&str, &str) -> bool,
) -> Option<HarmfulConfig> {
    let config = first_dynamic_config(subject.image(), is_wrong)
        .or_else(|| first_static_config(subject, is_wrong))?;
    let is_in_scope = config.brokers.is_empty() || subject.scope_involves_any(&config.brokers);
    is_in_scope.then_some(config)
}

/// Searches the cluster-wide defaults, and the dynamic configs of the registered brokers.
fn first_dynamic_config(image: &Image, is_wrong: fn(&str, &str) -> bool) -> Option<HarmfulConfig> {
    let mut wrong_configs = image.configs_of(BROKER).flat_map(|(name, configs)| {
        let wrong_entries = configs.iter().filter(|(key, value)| is_wrong(key, value));
        wrong_entries.map(move |(key, value)| (name, key, value))
    });

    wrong_configs.find_map(|(name, key, value)| {
        let brokers = Vec::from_iter(name.parse().ok().map(NodeId));
        let is_registered = |id: &NodeId| image.broker(*id).is_some();
        if !brokers.iter().all(is_registered) {
            return None;
        }

        let owner = if brokers.is_empty() {
            "The cluster has".to_owned()
        } else {
            brokers_have(&brokers)
        };
        Some(HarmfulConfig {
            text_start: format!("{owner} {key}={}", quote(value)),
            key: key.to_owned(),
            brokers,
            dynamic_resource: Some(ConfigResource {
                kind: BROKER,
                name: name.to_owned(),
            }),
        })
    })
}

/// Searches the brokers' static configs, which are known only with access to the brokers.
fn first_static_config(
    subject: &Subject<'_>,
    is_wrong: fn(&str, &str) -> bool,
) -> Option<HarmfulConfig> {
    let mut brokers_by_property = BTreeMap::<_, BTreeSet<NodeId>>::new();
    for (id, settings) in subject.facts.broker_settings(subject.image()) {
        for config in &settings.values {
            if config.is_in_file && is_wrong(&config.key, &config.value) {
                brokers_by_property
                    .entry((&config.key, &config.value))
                    .or_default()
                    .insert(id);
            }
        }
    }

    let ((key, value), ids) = brokers_by_property.pop_first()?;
    let brokers = Vec::from_iter(ids);
    Some(HarmfulConfig {
        text_start: format!("{} {key}={}", brokers_have(&brokers), quote(value)),
        key: key.clone(),
        brokers,
        dynamic_resource: None,
    })
}

/// Reports a limit on the size of messages or segments that rejects almost every write.
fn size_limit_finding(subject: &Subject<'_>) -> Option<Finding> {
    let config = first_harmful_config(subject, |key, value| {
        BROKER_SIZE_LIMIT_KEYS.contains(&key) && is_too_small(value)
    })?;

    let text = format!("{}, which rejects almost every write.", config.text_start);
    let fix = match config.dynamic_resource {
        Some(_) => "Set a larger value, or remove this one:",
        None => "Correct server.properties, and restart the broker.",
    };
    let advice = format!(
        "The unit is bytes, and the limit applies to each topic without an override, including \
         __consumer_offsets. {fix}"
    );

    let removal = config
        .dynamic_resource
        .map(|resource| Action::DeleteConfigs(resource, vec![config.key]));
    let finding = Finding::new(Check::SizeLimit, text, advice).about_brokers(config.brokers);
    Some(finding.suggesting(removal))
}

/// Reports a segment size that Kafka 3.9 accepts, but Kafka 4.4 refuses.
fn refused_segment_size_finding(subject: &Subject<'_>) -> Option<Finding> {
    let config = first_harmful_config(subject, |key, value| {
        is_obsolete_config_value(BROKER, key, value)
    })?;

    let text = format!("{}, which Kafka 4.4 refuses.", config.text_start);
    let advice = match config.dynamic_resource {
        Some(_) => "An upgraded broker ignores the value. Set at least 1048576 before the upgrade.",
        None => "An upgraded broker does not start. Set at least 1048576 in server.properties.",
    };
    (subject.scope == Scope::Cluster)
        .then(|| Finding::new(Check::UpgradeRefused, text, advice).about_brokers(config.brokers))
}
