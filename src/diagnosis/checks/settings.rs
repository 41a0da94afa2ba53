//! Advice on broker configs that have no effect, or that block `kafka-configs.sh`.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::configs::own;
use kraftd_core::controller::configs::releases::{has_kafka_3, why_unreadable};
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::{self, BROKER, MIN_ISR, Mode};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{examples, list};
use kraftd_core::types::quote;

use super::table::Check;
use crate::facts::condition::Condition;
use crate::facts::needs::Need;
use crate::facts::readings::Settings;
use crate::facts::settings::{
    CONTROLLER_CONFIGS, ControllerSettings, DEFAULT_REPLICATION_FACTOR_KEY, NEW_TOPIC_CONFIGS,
};
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::Finding;
use crate::remedies::Action;

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let findings = [
        invalid_value_finding,
        read_only_config_finding,
        configs_tool_blocked_finding,
    ]
    .map(|build_finding| build_finding(subject.image()));
    findings
        .into_iter()
        .flatten()
        .chain(overridden_config_findings(subject))
}

/// A config key with its value.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Property {
    key: String,
    value: String,
}

impl Property {
    /// The value in a form that is equal for properties with the same effect, such as 1 hour and
    /// 3600000 ms.
    fn normalized_value(&self) -> String {
        let unit_ms = match self.key.rsplit('.').next() {
            Some("hours") => 3_600_000.0,
            Some("minutes") => 60_000.0,
            _ => 1.0,
        };
        match self.value.parse::<f64>() {
            Ok(number) => (number * unit_ms).max(-1.0).to_string(),
            Err(_) => self.value.to_lowercase().replace(' ', ""),
        }
    }

    /// Formats the property as `key=value` for the text of a finding.
    fn to_quoted_text(&self) -> String {
        format!("{}={}", quote(&self.key), quote(&self.value))
    }
}

/// A property in a broker's `server.properties`, and the property that overrides it. The two values
/// may be equivalent.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Override {
    source: OverrideSource,
    static_property: Property,
    effective_property: Property,
}

/// The origin of the value that overrides a broker's static config.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum OverrideSource {
    /// A dynamic config of that broker.
    Broker,
    /// A cluster-wide dynamic default.
    Cluster,
    /// The active controller's static config, or its default.
    Controller,
}

/// Lists the static configs of a broker that are overridden, either by a dynamic config or by the
/// active controller's config.
fn overrides(settings: &Settings, active_controller: Option<&ControllerSettings>) -> Vec<Override> {
    let dynamic_overrides = settings.overridden.iter().cloned().map(|config| Override {
        source: if config.is_of_cluster {
            OverrideSource::Cluster
        } else {
            OverrideSource::Broker
        },
        static_property: Property {
            key: config.key,
            value: config.value,
        },
        effective_property: Property {
            key: config.winning_key,
            value: config.winning_value,
        },
    });

    let controller_only_configs = settings
        .values
        .iter()
        .filter(|config| config.is_in_file && CONTROLLER_CONFIGS.contains(&&*config.key));
    let controller_overrides = controller_only_configs.filter_map(|config| {
        let controller_value = active_controller?
            .get(&config.key)
            .cloned()
            .unwrap_or_default();
        Some(Override {
            source: OverrideSource::Controller,
            static_property: Property {
                key: config.key.clone(),
                value: config.value.clone(),
            },
            effective_property: Property {
                key: config.key.clone(),
                value: controller_value,
            },
        })
    });
    dynamic_overrides.chain(controller_overrides).collect()
}

/// Reports the properties in the brokers' `server.properties` that have no effect, because a
/// different value applies. Brokers with the same override share a finding.
fn overridden_config_findings(subject: &Subject<'_>) -> Vec<Finding> {
    let active_controller = subject.active_controller_configs();
    let mut brokers_by_override = BTreeMap::<_, BTreeSet<NodeId>>::new();
    for (id, settings) in subject.facts.broker_settings(subject.image()) {
        for config_override in overrides(settings, active_controller) {
            if config_override.static_property.normalized_value()
                != config_override.effective_property.normalized_value()
            {
                brokers_by_override
                    .entry(config_override)
                    .or_default()
                    .insert(id);
            }
        }
    }

    // Without the metadata log, ACLs may hide topics, so it is unknown whether all partitions are
    // in sync.
    let all_in_sync = !subject.lacks(Need::Log)
        && Condition::ALL
            .into_iter()
            .all(|condition| subject.counts.partition_count_in(condition) == 0);

    brokers_by_override
        .into_iter()
        .map(|(config_override, ids)| {
            override_finding(&config_override, Vec::from_iter(ids), all_in_sync)
        })
        .collect()
}

fn override_finding(
    config_override: &Override,
    brokers: Vec<NodeId>,
    all_in_sync: bool,
) -> Finding {
    let (check, source) = match config_override.source {
        OverrideSource::Broker => (Check::SettingOverridden, "a dynamic config of the broker"),
        OverrideSource::Cluster => (Check::SettingOverridden, "a cluster-wide dynamic default"),
        OverrideSource::Controller => (Check::SettingMisplaced, "the active controller's value"),
    };
    let effective_text = if config_override.effective_property.value.is_empty() {
        "none".to_owned()
    } else {
        config_override.effective_property.to_quoted_text()
    };
    let text = format!(
        "{} {} in server.properties, but {source} overrides it: {effective_text}.",
        brokers_have(&brokers),
        config_override.static_property.to_quoted_text()
    );

    let (advice, action) = advice_for_override(config_override, all_in_sync);
    Finding::new(check, text, advice)
        .about_brokers(brokers)
        .suggesting(action)
}

/// Whether this broker config decides which messages are deleted.
fn affects_message_deletion(key: &str) -> bool {
    let key_fragments = ["retention", "cleanup.policy", "compaction.lag"];
    key_fragments.iter().any(|fragment| key.contains(fragment))
}

/// Returns the advice for an overridden property, and a command if there is a safe one. A change of
/// `min.insync.replicas` can stop writes and clears the eligible leader replicas, so that command
/// is suggested only if all partitions are in sync.
fn advice_for_override(
    config_override: &Override,
    all_in_sync: bool,
) -> (&'static str, Option<Action>) {
    let Property { key, value } = &config_override.static_property;
    let is_written_value_lower =
        value.parse::<u32>().ok() < config_override.effective_property.value.parse().ok();

    let advice = match config_override.source {
        _ if key == MIN_ISR && is_written_value_lower => {
            "Correct server.properties. With the lower minimum, acks=all writes would need fewer \
             replicas."
        }
        OverrideSource::Cluster if key == MIN_ISR && all_in_sync => {
            let all_brokers = ConfigResource::all_brokers();
            let advice = "If server.properties is right, change the dynamic default. The change \
                          applies at once to all topics without an override. Such a topic needs \
                          more replicas than the new minimum, or it rejects acks=all during each \
                          broker restart:";
            return (
                advice,
                Some(Action::SetConfig(all_brokers, key.clone(), value.clone())),
            );
        }
        OverrideSource::Cluster if key == MIN_ISR => {
            "If server.properties is right, change the dynamic default with kafka-configs.sh, but \
             only while the replicas of all topics are in sync."
        }
        OverrideSource::Broker | OverrideSource::Cluster if affects_message_deletion(key) => {
            "Correct server.properties. If you remove the dynamic config instead, brokers can \
             delete messages that they now retain."
        }
        OverrideSource::Broker | OverrideSource::Cluster if key == UNCLEAN_ELECTION_CONFIG => {
            "Correct server.properties. If you remove the dynamic config instead, the controllers' \
             server.properties decides whether unclean elections are enabled; the brokers' value \
             has no effect."
        }
        OverrideSource::Broker => {
            "Correct server.properties or, if it is right, remove the dynamic config with \
             kafka-configs.sh --delete-config. Check first that the cluster has no dynamic default \
             for this config, which would apply next."
        }
        OverrideSource::Cluster => {
            "Correct server.properties or, if it is right, remove the dynamic config with \
             kafka-configs.sh --delete-config."
        }
        OverrideSource::Controller
            if key == DEFAULT_REPLICATION_FACTOR_KEY && is_written_value_lower =>
        {
            "A broker uses this config only for topics that it creates automatically. Raise it in \
             the brokers' server.properties: with fewer replicas, fewer broker failures take a \
             partition offline or lose its messages."
        }
        OverrideSource::Controller if NEW_TOPIC_CONFIGS.contains(&&**key) => {
            "A broker uses this config only for topics that it creates automatically. For other \
             new topics, set it in the controllers' server.properties, and restart them one at a \
             time."
        }
        OverrideSource::Controller if key.ends_with(".class.name") => {
            "Only a Java controller loads this class, and only if the class is set in the \
             controller's server.properties."
        }
        OverrideSource::Controller
            if key == UNCLEAN_ELECTION_CONFIG && value.eq_ignore_ascii_case("true") =>
        {
            "Remove the property from the brokers' server.properties. Do not copy it to the \
             controllers: there it would let all topics lose acknowledged messages."
        }
        OverrideSource::Controller => {
            "If you want the brokers' value for the whole cluster, set it in the controllers' \
             server.properties, and restart them one at a time. Otherwise remove the property."
        }
    };
    (advice, None)
}

/// A dynamic config: its resource, its key and its value.
type DynamicConfig<'a> = (ConfigResource, &'a str, &'a str);

/// The cluster-wide dynamic defaults, and the dynamic configs of each registered broker.
fn dynamic_configs(image: &Image) -> impl Iterator<Item = DynamicConfig<'_>> {
    let brokers = image.brokers().keys().map(|id| ConfigResource::broker(*id));
    let resources = [ConfigResource::all_brokers()].into_iter().chain(brokers);
    resources.flat_map(|resource| {
        let pairs = image
            .config(&resource)
            .into_iter()
            .flat_map(|configs| configs.iter());
        pairs.map(move |(key, value)| (resource.clone(), key, value))
    })
}

/// Lists the first few configs for the text of a finding, without the values of secrets.
fn describe_configs(configs: &[DynamicConfig<'_>]) -> String {
    let texts = configs.iter().map(|(resource, key, value)| {
        let owner = match &*resource.name {
            "" => "all brokers".to_owned(),
            id => format!("broker {id}"),
        };
        if keys::is_secret(BROKER, key) {
            format!("{key} of {owner}")
        } else {
            format!("{key}={} of {owner}", quote(value))
        }
    });
    examples(&Vec::from_iter(texts), configs.len())
}

/// Reports the dynamic configs whose value the brokers cannot parse.
fn invalid_value_finding(image: &Image) -> Option<Finding> {
    let invalid_configs = dynamic_configs(image)
        .filter(|(_, key, value)| why_unreadable(image, key, value).is_some());
    let invalid_configs = Vec::from_iter(invalid_configs);

    let text = format!(
        "A dynamic config has an invalid value, so brokers ignore it: {}.",
        describe_configs(&invalid_configs)
    );
    let advice = "The static config or Kafka's default applies instead, such as a retention of 7 \
                  days. Set a valid value with kafka-configs.sh.";
    (!invalid_configs.is_empty()).then(|| Finding::new(Check::SettingInvalid, text, advice))
}

/// Reports the read-only configs that are set dynamically.
fn read_only_config_finding(image: &Image) -> Option<Finding> {
    let is_read_only =
        |key| keys::find(key).is_some_and(|definition| definition.mode == Mode::ReadOnly);
    let read_only_configs =
        Vec::from_iter(dynamic_configs(image).filter(|(_, key, _)| is_read_only(*key)));

    let text = format!(
        "A read-only config is set dynamically, so brokers ignore it: {}.",
        describe_configs(&read_only_configs)
    );
    let advice = "Remove the dynamic config with kafka-configs.sh --delete-config; with \
                  kafka-configs.sh of Kafka 3.9, change any other config instead, which also \
                  removes this one. The config works only in server.properties, where a shorter \
                  retention would delete messages.";
    (!read_only_configs.is_empty()).then(|| Finding::new(Check::SettingNotDynamic, text, advice))
}

/// Reports the cluster-wide `kraftd.*` configs that keep `kafka-configs.sh` of Kafka 3.9 from
/// changing other defaults.
fn configs_tool_blocked_finding(image: &Image) -> Option<Finding> {
    let defaults = image.config(&ConfigResource::all_brokers())?.iter();
    let hidden_configs =
        Vec::from_iter(defaults.filter(|(key, _)| key.starts_with(own::KRAFTD_CONFIG_PREFIX)));
    if hidden_configs.is_empty() || !has_kafka_3(image) {
        return None;
    }

    let text = format!(
        "Brokers hide the value of {}, so kafka-configs.sh of Kafka 3.9 cannot change any other \
         cluster-wide default through them.",
        list(hidden_configs.iter().map(|(key, _)| *key))
    );

    let movable_configs = hidden_configs.iter().filter(|(key, value)| {
        own::uses_placeholder_broker(image, key) && why_unreadable(image, key, value).is_none()
    });
    let actions = Vec::from_iter(movable_configs.map(|&(key, value)| {
        Action::SetConfig(own::PLACEHOLDER_BROKER.clone(), key.into(), value.into())
    }));
    let mut advice = "Put these configs into the controllers' server.properties, restart the \
                      controllers, and remove all of the dynamic values with one --delete-config."
        .to_owned();
    if !actions.is_empty() {
        advice += " Or set each config again while the active controller is kraftd, which stores \
            it where brokers do not see it:";
    }
    Some(Finding::new(Check::ConfigsToolBlocked, text, advice).suggesting(actions))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_does_not_lead_to_a_weaker_setting() {
        for (source, key, values, part, has_command) in [
            (
                OverrideSource::Cluster,
                MIN_ISR,
                ["2", "1"],
                "each broker restart",
                true,
            ),
            (
                OverrideSource::Cluster,
                MIN_ISR,
                ["1", "2"],
                "Correct server.properties",
                false,
            ),
            (
                OverrideSource::Controller,
                UNCLEAN_ELECTION_CONFIG,
                ["TRUE", "false"],
                "lose",
                false,
            ),
            (
                OverrideSource::Controller,
                UNCLEAN_ELECTION_CONFIG,
                ["false", "true"],
                "set it in the controllers",
                false,
            ),
            (
                OverrideSource::Broker,
                "num.io.threads",
                ["1", "2"],
                "apply next",
                false,
            ),
            (
                OverrideSource::Broker,
                "log.retention.hours",
                ["1", "2"],
                "now retain",
                false,
            ),
            (
                OverrideSource::Cluster,
                "log.cleanup.policy",
                ["delete", "compact"],
                "now retain",
                false,
            ),
        ] {
            let [written, effective] = values.map(|value| Property {
                key: key.to_owned(),
                value: value.to_owned(),
            });
            let overridden = Override {
                source,
                static_property: written,
                effective_property: effective,
            };
            let (advice, action) = advice_for_override(&overridden, true);
            assert!(advice.contains(part), "{advice}");
            assert_eq!(action.is_some(), has_command, "{advice}");
        }
    }
}
