//! Settings of the brokers with which clients cannot work, now or after an upgrade of Kafka.
//! `topics.rs` reports the same for the settings of single topics.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::ConfigResource;
use kraftd_core::keys::BROKER;
use kraftd_core::types::format::count;
use kraftd_core::types::quote;

use super::conflicts::numbers;
use super::table::Check;
use crate::facts::layout::{TRANSACTIONS, is_refused, is_too_small};
use crate::facts::meter::OFFSETS_TOPIC;
use crate::facts::settings::{
    OFFSETS_REPLICAS, SHARES_REPLICAS, SIZE_LIMITS, TRANSACTIONS_REPLICAS,
};
use crate::facts::subject::{Subject, brokers_have};
use crate::facts::survey::Scope;
use crate::finding::{Finding, Severity};
use crate::remedies::{Action, FEWER_REPLICAS_COST};

const SHARES_TOPIC: &str = "__share_group_state";
const SHARE_VERSION: &str = "share.version";

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let impossible = |check, what, topic, key| impossible_topic(subject, check, what, topic, key);
    let other = Check::InternalTopicImpossible;
    let has_shares = subject.image().features().level(SHARE_VERSION) > 0;
    let topics = [
        impossible(
            Check::GroupsImpossible,
            "consumer group",
            OFFSETS_TOPIC,
            OFFSETS_REPLICAS,
        ),
        impossible(other, "transaction", TRANSACTIONS, TRANSACTIONS_REPLICAS),
        impossible(other, "share group", SHARES_TOPIC, SHARES_REPLICAS).filter(|_| has_shares),
    ];
    let found = topics.into_iter().flatten();
    found
        .chain(small_limit(subject))
        .chain(refused_value(subject))
}

/// Brokers create such a topic for the first client that needs it. Nearly every cluster has
/// consumer groups, but many have no transactions.
fn impossible_topic(
    subject: &Subject<'_>,
    check: Check,
    what: &str,
    topic: &str,
    key: &str,
) -> Option<Finding> {
    let (image, total) = (subject.image(), subject.image().brokers().len());
    let least = numbers(subject, key).map(|(_, replicas)| replicas).min();
    let replicas = least.filter(|least| *least > total && image.topic_by_name(topic).is_none())?;
    let text = format!(
        "No {what} can work: the brokers have {key}={replicas}, but the cluster has {}.",
        count(total, "broker")
    );
    let advice = format!(
        "The brokers cannot create {topic}. Add brokers, or lower that replication factor in \
         server.properties and restart the brokers. {FEWER_REPLICAS_COST} The topic keeps its \
         replication factor when you add brokers later."
    );
    let is_wanted = !check.is_advice() || subject.scope == Scope::Cluster;
    is_wanted.then(|| Finding::of(check, text, &advice))
}

/// A setting in force, or one that the metadata has for brokers.
struct Line {
    /// Who has it, as the start of a sentence.
    owner: String,
    key: String,
    value: String,
    brokers: Vec<i32>,
    stored_at: Option<ConfigResource>,
}

/// The first setting for which `is_wrong` holds. Without the brokers, only dynamic ones are known.
fn first_line(subject: &Subject<'_>, is_wrong: fn(&str, &str) -> bool) -> Option<Line> {
    let image = subject.image();
    let mut stored = image.configs_of(BROKER).flat_map(|(name, all)| {
        let wrong = all.iter().filter(|(key, value)| is_wrong(key, value));
        wrong.map(move |(key, value)| (name, key, value))
    });
    let dynamic = stored.find_map(|(name, key, value)| {
        let brokers = Vec::from_iter(name.parse::<i32>().ok());
        let is_registered = |id: &i32| image.brokers().keys().any(|known| known.0 == *id);
        brokers.iter().all(is_registered).then(|| Line {
            owner: match brokers.is_empty() {
                true => "The cluster has".to_owned(),
                false => brokers_have(&brokers),
            },
            key: key.to_owned(),
            value: quote(value),
            brokers,
            stored_at: Some(ConfigResource {
                kind: BROKER,
                name: name.to_owned(),
            }),
        })
    });
    let mut groups = BTreeMap::<_, BTreeSet<i32>>::new();
    for (id, settings) in subject.facts.broker_settings(image) {
        let wrong = settings
            .values
            .iter()
            .filter(|own| is_wrong(&own.key, &own.value));
        for own in wrong.filter(|own| own.is_in_file) {
            groups.entry((&own.key, &own.value)).or_default().insert(id);
        }
    }
    let of_files = groups.pop_first().map(|((key, value), ids)| {
        let brokers = Vec::from_iter(ids);
        Line {
            owner: brokers_have(&brokers),
            key: key.clone(),
            value: quote(value),
            brokers,
            stored_at: None,
        }
    });
    let concerns = |line: &Line| line.brokers.is_empty() || subject.concerns(&line.brokers);
    dynamic.or(of_files).filter(concerns)
}

fn small_limit(subject: &Subject<'_>) -> Option<Finding> {
    let line = first_line(subject, |key, value| {
        SIZE_LIMITS.contains(&key) && is_too_small(value)
    })?;
    let Line {
        owner, key, value, ..
    } = &line;
    let text = format!("{owner} {key}={value}, which rejects almost every write.");
    let cure = match line.stored_at {
        Some(_) => "Set a larger value, or remove this one:",
        None => "Correct server.properties, and restart the broker.",
    };
    let advice = format!(
        "The unit is bytes, and the limit applies to each topic without an override, including \
         __consumer_offsets. {cure}"
    );
    let removal = line
        .stored_at
        .map(|at| Action::DeleteConfigs(at, vec![line.key]));
    Some(Finding {
        brokers: line.brokers,
        remedies: Vec::from_iter(removal.map(Into::into)),
        ..Finding::new(Check::SizeLimit, Severity::Degraded, text, advice)
    })
}

fn refused_value(subject: &Subject<'_>) -> Option<Finding> {
    let line = first_line(subject, |key, value| is_refused(BROKER, key, value))?;
    let Line {
        owner, key, value, ..
    } = &line;
    let text = format!("{owner} {key}={value}, which Kafka 4.4 refuses.");
    let advice = match line.stored_at {
        Some(_) => "An upgraded broker ignores the value. Set at least 1048576 before the upgrade.",
        None => "An upgraded broker does not start. Set at least 1048576 in server.properties.",
    };
    (subject.scope == Scope::Cluster).then(|| Finding {
        brokers: line.brokers,
        ..Finding::advice(Check::UpgradeRefused, text, advice)
    })
}
