//! Advice on settings of brokers that have no effect, or that block Kafka's tool.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
use kraftd_core::controller::configs::own;
use kraftd_core::controller::configs::releases::{has_kafka_3, why_unreadable};
use kraftd_core::controller::partitions::election::UNCLEAN;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::{self, BROKER, Mode};
use kraftd_core::records::readings::Settings;
use kraftd_core::types::format::{examples, list};
use kraftd_core::types::quote;

use super::table::Check;
use crate::facts::condition::Condition;
use crate::facts::needs::Need;
use crate::facts::settings::{ControllerSettings, DEFAULT_REPLICAS, OF_CONTROLLER, OF_NEW_TOPICS};
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::Finding;
use crate::remedies::Action;

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let found = [invalid, not_dynamic, tool_blocked].map(|it| it(subject.image()));
    found.into_iter().flatten().chain(in_vain(subject))
}

/// A key and its value.
type Line = (String, String);

/// A line in the file of a broker, and the line that counts instead. Both may say the same.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Replaced {
    winner: Winner,
    written: Line,
    effective: Line,
}

/// `leader` has the settings of the active controller.
fn replaced(settings: &Settings, leader: Option<&ControllerSettings>) -> Vec<Replaced> {
    let dynamic = settings.overridden.iter().cloned().map(|line| Replaced {
        winner: if line.is_of_cluster {
            Winner::Cluster
        } else {
            Winner::Broker
        },
        written: (line.key, line.value),
        effective: (line.winning_key, line.winning_value),
    });
    let misplaced = settings
        .values
        .iter()
        .filter(|line| line.is_in_file && OF_CONTROLLER.contains(&&*line.key));
    let misplaced = misplaced.filter_map(|line| {
        Some(Replaced {
            winner: Winner::Controller,
            written: (line.key.clone(), line.value.clone()),
            effective: (
                line.key.clone(),
                leader?.get(&line.key).cloned().unwrap_or_default(),
            ),
        })
    });
    dynamic.chain(misplaced).collect()
}

/// What counts instead of the file of a broker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Winner {
    /// A dynamic value of that broker.
    Broker,
    /// A dynamic value of all brokers.
    Cluster,
    /// The file of the active controller, or its default.
    Controller,
}

/// Equal for lines with the same effect, such as 1 hour and 3600000 ms.
fn meaning((key, value): &Line) -> String {
    let unit = match key.rsplit('.').next() {
        Some("hours") => 3_600_000.0,
        Some("minutes") => 60_000.0,
        _ => 1.0,
    };
    match value.parse::<f64>() {
        Ok(number) => (number * unit).max(-1.0).to_string(),
        Err(_) => value.to_lowercase().replace(' ', ""),
    }
}

/// What the brokers' files say in vain.
fn in_vain(subject: &Subject<'_>) -> Vec<Finding> {
    let (facts, mut groups) = (subject.facts, BTreeMap::<_, BTreeSet<i32>>::new());
    let leader = facts
        .quorum
        .leader
        .and_then(|id| facts.controller_settings.get(&id.0));
    for (id, settings) in facts.broker_settings(subject.image()) {
        for line in replaced(settings, leader) {
            if meaning(&line.written) != meaning(&line.effective) {
                groups.entry(line).or_default().insert(id);
            }
        }
    }
    // Only the log shows all topics.
    let is_calm = !subject.lacks(Need::Log)
        && Condition::ALL
            .into_iter()
            .all(|it| subject.counts.of(it) == 0);
    let found = groups.into_iter().map(|(replaced, ids)| {
        let (winner, written, effective) =
            (replaced.winner, &replaced.written, &replaced.effective);
        let brokers = Vec::from_iter(ids);
        let line = |it: &Line| format!("{}={}", quote(&it.0), quote(&it.1));
        let (check, owner) = match winner {
            Winner::Broker => (Check::SettingOverridden, "a dynamic config of the broker"),
            Winner::Cluster => (Check::SettingOverridden, "a cluster-wide dynamic default"),
            Winner::Controller => (Check::SettingMisplaced, "the active controller's value"),
        };
        let text = format!(
            "{} {} in server.properties, but {owner} overrides it: {}.",
            brokers_have(&brokers),
            line(written),
            if effective.1.is_empty() {
                "none".to_owned()
            } else {
                line(effective)
            }
        );
        let (advice, action) = cure(winner, written, effective, is_calm);
        Finding {
            brokers,
            remedies: Vec::from_iter(action.map(Into::into)),
            ..Finding::advice(check, text, advice)
        }
    });
    found.collect()
}

/// Whether the key of a broker decides which messages stay.
fn decides_deletion(key: &str) -> bool {
    let parts = ["retention", "cleanup.policy", "compaction.lag"];
    parts.iter().any(|part| key.contains(part))
}

/// A change of the minimum can stop writes, and clears the eligible leaders, unless `is_calm`.
fn cure(
    winner: Winner,
    (key, value): &Line,
    effective: &Line,
    is_calm: bool,
) -> (&'static str, Option<Action>) {
    let is_lower = value.parse::<u32>().ok() < effective.1.parse().ok();
    let advice = match winner {
        _ if key == MIN_ISR && is_lower => {
            "Correct server.properties. With the lower minimum, acks=all writes would need fewer \
             replicas."
        }
        Winner::Cluster if key == MIN_ISR && is_calm => {
            let all = ConfigResource::all_brokers();
            let advice = "If server.properties is right, change the dynamic default. The change \
                          applies at once to all topics without an override. Such a topic needs \
                          more replicas than the new minimum, or it rejects acks=all during each \
                          broker restart:";
            return (
                advice,
                Some(Action::SetConfig(all, key.clone(), value.clone())),
            );
        }
        Winner::Cluster if key == MIN_ISR => {
            "If server.properties is right, change the dynamic default with kafka-configs.sh, but \
             only while the replicas of all topics are in sync."
        }
        Winner::Broker | Winner::Cluster if decides_deletion(key) => {
            "Correct server.properties. If you remove the dynamic config instead, brokers can \
             delete messages that they now retain."
        }
        Winner::Broker | Winner::Cluster if key == UNCLEAN => {
            "Correct server.properties. If you remove the dynamic config instead, the controllers' \
             server.properties decides whether unclean elections are enabled; the brokers' value \
             has no effect."
        }
        Winner::Broker => {
            "Correct server.properties or, if it is right, remove the dynamic config with \
             kafka-configs.sh --delete-config. Check first that the cluster has no dynamic default \
             for this config, which would apply next."
        }
        Winner::Cluster => {
            "Correct server.properties or, if it is right, remove the dynamic config with \
             kafka-configs.sh --delete-config."
        }
        Winner::Controller if key == DEFAULT_REPLICAS && is_lower => {
            "A broker uses this config only for topics that it creates automatically. Raise it in \
             the brokers' server.properties: with fewer replicas, fewer broker failures take a \
             partition offline or lose its messages."
        }
        Winner::Controller if OF_NEW_TOPICS.contains(&&**key) => {
            "A broker uses this config only for topics that it creates automatically. For other \
             new topics, set it in the controllers' server.properties, and restart them one at a \
             time."
        }
        Winner::Controller if key.ends_with(".class.name") => {
            "Only a Java controller loads this class, and only if the class is set in the \
             controller's server.properties."
        }
        Winner::Controller if key == UNCLEAN && value.eq_ignore_ascii_case("true") => {
            "Remove the property from the brokers' server.properties. Do not copy it to the \
             controllers: there it would let all topics lose acknowledged messages."
        }
        Winner::Controller => {
            "If you want the brokers' value for the whole cluster, set it in the controllers' \
             server.properties, and restart them one at a time. Otherwise remove the property."
        }
    };
    (advice, None)
}

/// A resource, a key and its value.
type Setting<'a> = (ConfigResource, &'a str, &'a str);

/// The defaults, and the settings of each registered broker.
fn settings(image: &Image) -> impl Iterator<Item = Setting<'_>> {
    let brokers = image.brokers().keys().map(|id| ConfigResource::broker(*id));
    let resources = [ConfigResource::all_brokers()].into_iter().chain(brokers);
    resources.flat_map(|resource| {
        let pairs = image.config(&resource).into_iter().flat_map(|it| it.iter());
        pairs.map(move |(key, value)| (resource.clone(), key, value))
    })
}

fn listed(settings: &[Setting<'_>]) -> String {
    let texts = settings.iter().map(|(resource, key, value)| {
        let owner = match &*resource.name {
            "" => "all brokers".to_owned(),
            id => format!("broker {id}"),
        };
        match keys::is_secret(BROKER, key) {
            true => format!("{key} of {owner}"),
            false => format!("{key}={} of {owner}", quote(value)),
        }
    });
    examples(&Vec::from_iter(texts), settings.len())
}

fn invalid(image: &Image) -> Option<Finding> {
    let found =
        settings(image).filter(|(_, key, value)| why_unreadable(image, key, value).is_some());
    let found = Vec::from_iter(found);
    let text = format!(
        "A dynamic config has an invalid value, so brokers ignore it: {}.",
        listed(&found)
    );
    let advice = "The static config or Kafka's default applies instead, such as a retention of 7 \
                  days. Set a valid value with kafka-configs.sh.";
    (!found.is_empty()).then(|| Finding::advice(Check::SettingInvalid, text, advice))
}

fn not_dynamic(image: &Image) -> Option<Finding> {
    let is_read_only = |key| keys::find(key).is_some_and(|it| it.mode == Mode::ReadOnly);
    let found = Vec::from_iter(settings(image).filter(|it| is_read_only(it.1)));
    let text = format!(
        "A read-only config is set dynamically, so brokers ignore it: {}.",
        listed(&found)
    );
    let advice = "Remove the dynamic config with kafka-configs.sh --delete-config; with \
                  kafka-configs.sh of Kafka 3.9, change any other config instead, which also \
                  removes this one. The config works only in server.properties, where a shorter \
                  retention would delete messages.";
    (!found.is_empty()).then(|| Finding::advice(Check::SettingNotDynamic, text, advice))
}

fn tool_blocked(image: &Image) -> Option<Finding> {
    let defaults = image.config(&ConfigResource::all_brokers())?.iter();
    let masked = Vec::from_iter(defaults.filter(|it| it.0.starts_with(own::PREFIX)));
    if masked.is_empty() || !has_kafka_3(image) {
        return None;
    }
    let text = format!(
        "Brokers hide the value of {}, so kafka-configs.sh of Kafka 3.9 cannot change any other \
         cluster-wide default through them.",
        list(masked.iter().map(|it| it.0))
    );
    let movable = masked.iter().filter(|(key, value)| {
        own::is_apart(image, key) && why_unreadable(image, key, value).is_none()
    });
    let remedies = Vec::from_iter(movable.map(|&(key, value)| {
        Action::SetConfig(own::APART.clone(), key.to_owned(), value.to_owned()).into()
    }));
    let mut advice = "Put these configs into the controllers' server.properties, restart the \
                      controllers, and remove all of the dynamic values with one --delete-config."
        .to_owned();
    if !remedies.is_empty() {
        advice += " Or set each config again while the active controller is kraftd, which stores \
            it where brokers do not see it:";
    }
    Some(Finding {
        remedies,
        ..Finding::advice(Check::ConfigsToolBlocked, text, &advice)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_does_not_lead_to_a_weaker_setting() {
        for (winner, key, values, part, has_command) in [
            (
                Winner::Cluster,
                MIN_ISR,
                ["2", "1"],
                "each broker restart",
                true,
            ),
            (
                Winner::Cluster,
                MIN_ISR,
                ["1", "2"],
                "Correct server.properties",
                false,
            ),
            (
                Winner::Controller,
                UNCLEAN,
                ["TRUE", "false"],
                "lose",
                false,
            ),
            (
                Winner::Controller,
                UNCLEAN,
                ["false", "true"],
                "set it in the controllers",
                false,
            ),
            (
                Winner::Broker,
                "num.io.threads",
                ["1", "2"],
                "apply next",
                false,
            ),
            (
                Winner::Broker,
                "log.retention.hours",
                ["1", "2"],
                "now retain",
                false,
            ),
            (
                Winner::Cluster,
                "log.cleanup.policy",
                ["delete", "compact"],
                "now retain",
                false,
            ),
        ] {
            let [written, effective] = values.map(|it| (key.to_owned(), it.to_owned()));
            let (advice, action) = cure(winner, &written, &effective, true);
            assert!(advice.contains(part), "{advice}");
            assert_eq!(action.is_some(), has_command, "{advice}");
        }
    }
}
