//! Brokers whose effective configs differ from those in the metadata log.
//!
//! No suggested command deletes messages, even if the operator runs only the first command of
//! several. If correcting a config could delete messages, the finding has a warning instead of a
//! command.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::layers::Place;
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::types::format::{EXAMPLES_MAX, form};
use kraftd_core::types::{NodeId, quote};

use super::table::Check;
use crate::facts::broker::ConfigDifference;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::Finding;
use crate::remedies::{Action, Remedy, retention};
use crate::wording::noun_with_names;

/// The thread-count configs. A broker rejects a dynamic change that more than doubles or halves one
/// of them.
const THREAD_COUNT_CONFIGS: [&str; 10] = [
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// How one config of a topic differs at each broker, by broker id.
type DifferenceByBroker<'a> = BTreeMap<NodeId, &'a ConfigDifference>;

/// Returns one finding for each broker whose broker configs differ, and one for each topic whose
/// configs differ at some broker.
pub(super) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut differences_by_topic = BTreeMap::<_, Vec<_>>::new();
    for (&id, facts) in &subject.facts.brokers {
        if !subject.image().is_active(id.0) {
            continue;
        }

        // The metadata may have changed since the broker reported its configs.
        let reported_differences = facts.config_differences.value().into_iter().flatten();
        let current_differences =
            reported_differences.filter(|difference| difference.still_applies(subject, id.0));
        let (broker_differences, topic_differences): (Vec<_>, Vec<_>) =
            current_differences.partition(|difference| difference.topic.is_empty());

        if !broker_differences.is_empty() && subject.scope_involves_any(&[id]) {
            findings.push(broker_finding(subject, id, broker_differences));
        }
        for difference in topic_differences {
            differences_by_topic
                .entry(&*difference.topic)
                .or_default()
                .push((id, difference));
        }
    }

    differences_by_topic.retain(|name, differences| match subject.scope {
        Scope::Cluster => true,
        Scope::Topic(requested_topic) => *name == requested_topic,
        Scope::Broker(requested_id) => differences.iter().any(|(id, _)| *id == requested_id),
    });
    for (name, differences) in differences_by_topic {
        findings.push(topic_finding(subject.image(), name, &differences));
    }
    findings
}

impl ConfigDifference {
    /// Returns the value that the broker applies now, and the value that it will apply once it
    /// agrees with the metadata. An unset value is replaced by the default, if that is known.
    fn values_before_and_after_fix(&self) -> [Option<&str>; 2] {
        [&self.effective_value, &self.metadata_value].map(|value| match value.as_str() {
            "" => self.fallback_value.as_deref(),
            value => Some(value),
        })
    }

    /// Whether applying the value in the metadata could delete messages, so that only the operator
    /// can decide on it.
    fn fix_may_delete_messages(&self) -> bool {
        let [value_before, value_after] = self.values_before_and_after_fix();
        retention::is_cleanup_policy(&self.key)
            || retention::may_erase(&self.key, value_before, value_after)
    }
}

/// Returns a warning that correcting these configs could delete messages, to append to the advice.
/// Empty if there are no such configs.
fn deletion_warning(risky_differences: &[&ConfigDifference]) -> String {
    if risky_differences.is_empty() {
        return String::new();
    }

    let changes = risky_differences
        .iter()
        .take(EXAMPLES_MAX)
        .map(|difference| {
            let key = quote(&difference.key);
            match difference.values_before_and_after_fix() {
                [_, Some(after)] => format!("{key} would become {}", quote(after)),
                [_, None] => format!("the default of {key} is unknown"),
            }
        });
    format!(
        " Correcting these configs could delete messages, so you must decide: {}.",
        Vec::from_iter(changes).join("; ")
    )
}

/// Describes the first few differences for the user, as in `retention.ms is 1000 instead of none`.
fn describe_differences(differences: &[&ConfigDifference]) -> String {
    let display_value = |value: &str| match value {
        "" => "none".to_owned(),
        _ => quote(value),
    };
    let descriptions = differences.iter().take(EXAMPLES_MAX).map(|difference| {
        let key = quote(&difference.key);
        let effective_value = display_value(&difference.effective_value);
        let metadata_value = display_value(&difference.metadata_value);
        format!("{key} is {effective_value} instead of {metadata_value}")
    });
    let overflow_suffix = if differences.len() > EXAMPLES_MAX {
        "; and more"
    } else {
        ""
    };
    Vec::from_iter(descriptions).join("; ") + overflow_suffix
}

/// Builds the finding for one topic. `differences` has each difference with the id of its broker.
fn topic_finding(
    image: &Image,
    topic: &str,
    differences: &[(NodeId, &ConfigDifference)],
) -> Finding {
    let mut brokers = Vec::from_iter(differences.iter().map(|(id, _)| *id));
    brokers.dedup();
    let examples_by_key = BTreeMap::from_iter(
        differences
            .iter()
            .map(|(_, difference)| (&difference.key, *difference)),
    );
    let example_differences = Vec::from_iter(examples_by_key.into_values());
    let text = format!(
        "{} {} configs to topic {} that differ from the metadata: {}.",
        noun_with_names("Broker", &brokers),
        form(brokers.len(), "applies", "apply"),
        quote(topic),
        describe_differences(&example_differences)
    );

    // If a broker applies a topic config that the metadata lacks, the broker may have inherited the
    // config from a deleted topic with the same name.
    let mut inherited_by_key = BTreeMap::<&str, DifferenceByBroker<'_>>::new();
    for (id, difference) in differences
        .iter()
        .filter(|(_, difference)| difference.metadata_value.is_empty())
    {
        inherited_by_key
            .entry(&difference.key)
            .or_default()
            .insert(*id, difference);
    }

    // Suggest commands for an inherited config only if its removal is known to delete no messages.
    let replica_brokers = brokers_with_replicas(image, topic);
    let mut interim_values = Vec::new();
    let mut risky_differences = Vec::new();
    for (key, difference_by_broker) in &inherited_by_key {
        let mut broker_differences = difference_by_broker.values().copied();
        let risky_difference = broker_differences.find(|difference| {
            difference.fallback_value.is_none() || difference.fix_may_delete_messages()
        });
        if let Some(difference) = risky_difference {
            risky_differences.push(difference);
        } else if let Some(value) = interim_value(key, difference_by_broker, &replica_brokers) {
            interim_values.push(((*key).to_owned(), value));
        }
    }

    let mut advice = if inherited_by_key.is_empty() {
        "With kafka-configs.sh, set the config to a temporary value that retains at least as many \
         messages, and then to the intended value."
    } else {
        "A broker can inherit the configs of a deleted topic with the same name; an inherited \
         short retention then deletes messages."
    }
    .to_owned();
    advice += &deletion_warning(&risky_differences);
    if !risky_differences.is_empty() {
        advice += " See docs/guide/inherited-configs.md#remove-an-inherited-config.";
    }

    // The controller ignores the deletion of a config that is not in the metadata, so the first
    // command sets the config and the second deletes it.
    let mut remedies = Vec::new();
    if !interim_values.is_empty() {
        advice += " These commands set the configs for a moment, and then remove them:";
        let resource = ConfigResource::topic(topic);
        let keys = Vec::from_iter(interim_values.iter().map(|(key, _)| key.clone()));
        remedies.push(Action::SetConfigs(resource.clone(), interim_values).into());
        remedies.push(Action::DeleteConfigs(resource, keys).into());
    }

    Finding {
        brokers,
        topics: vec![topic.into()],
        remedies,
        ..Finding::new(Check::SettingDiverged, text, advice)
    }
}

/// The brokers with a replica of the topic.
fn brokers_with_replicas(image: &Image, topic: &str) -> BTreeSet<NodeId> {
    let topic = image.topic_by_name(topic);
    let partitions = topic.iter().flat_map(|topic| topic.partitions());
    let replicas = partitions.flat_map(|(_, state)| state.replicas().to_vec());
    replicas.map(NodeId).collect()
}

/// Chooses a safe temporary value for an inherited topic config, which must be set before it can be
/// deleted. All brokers in `replicas` will apply the value, but `inherited` has the defaults of
/// only those brokers that inherited the config.
fn interim_value(
    key: &str,
    inherited: &DifferenceByBroker<'_>,
    replicas: &BTreeSet<NodeId>,
) -> Option<String> {
    // Only the controller acts on this config, so the temporary value must not enable unclean
    // elections, whatever the brokers' default is.
    if key == UNCLEAN_ELECTION_CONFIG {
        return Some("false".to_owned());
    }

    let mut defaults = inherited
        .values()
        .filter_map(|difference| difference.fallback_value.clone());
    let has_all_defaults = replicas.iter().all(|id| inherited.contains_key(id));
    match retention::unlimited_value(key) {
        None => defaults.next(),
        Some(_) if has_all_defaults => defaults.max_by_key(|value| retention::parse_limit(value)),
        // A broker whose default is unknown may retain messages longer than the known defaults do.
        Some(unlimited_value) => Some(unlimited_value.to_string()),
    }
}

/// Returns the next thread count to set on the way to the value in the metadata, given that one
/// change can at most double or halve the count. `None` for other configs, and if one change is
/// enough.
fn next_thread_count(difference: &ConfigDifference) -> Option<u32> {
    let current_count: u32 = difference.effective_value.parse().ok()?;
    let target_count: u32 = difference.metadata_value.parse().ok()?;
    let next_count = target_count.clamp(current_count / 2, current_count.saturating_mul(2));
    (THREAD_COUNT_CONFIGS.contains(&&*difference.key) && next_count != target_count)
        .then_some(next_count)
}

/// If the broker still applies a dynamic config that the metadata has removed, returns the resource
/// from which it was removed.
fn resource_of_missed_deletion(
    image: &Image,
    id: NodeId,
    difference: &ConfigDifference,
) -> Option<ConfigResource> {
    let resource = match difference.source? {
        Place::Broker => ConfigResource::broker(id),
        Place::Cluster => ConfigResource::all_brokers(),
        Place::Topic | Place::File | Place::Default => return None,
    };
    let metadata_value = image
        .config(&resource)
        .and_then(|configs| configs.get(&difference.key));
    metadata_value.is_none().then_some(resource)
}

/// Builds the finding for the broker configs that differ at broker `id`.
fn broker_finding(
    subject: &Subject<'_>,
    id: NodeId,
    mut differences: Vec<&ConfigDifference>,
) -> Finding {
    let image = subject.image();
    // The text shows only the first few differences, so sort the rejected thread counts first.
    differences.sort_by_key(|difference| next_thread_count(difference).is_none());
    let text = format!(
        "Broker {id} applies configs that differ from the metadata: {}.",
        describe_differences(&differences)
    );

    // A broker that has rejected its dynamic configs would also reject a deletion. So if any
    // difference is not a missed deletion, give the advice for rejected configs.
    let has_rejected_configs = differences
        .iter()
        .any(|difference| resource_of_missed_deletion(image, id, difference).is_none());
    let (advice, remedies) = if has_rejected_configs {
        advice_for_rejected_configs(id, &differences)
    } else {
        advice_for_removed_configs(subject, id, &differences)
    };
    Finding {
        brokers: vec![id],
        remedies,
        ..Finding::new(Check::SettingDiverged, text, advice)
    }
}

/// The advice and the remedies for a broker that has rejected its dynamic configs.
fn advice_for_rejected_configs(
    id: NodeId,
    differences: &[&ConfigDifference],
) -> (String, Vec<Remedy>) {
    let mut advice = "A broker that rejects one dynamic config applies none of them, so the \
                      retention in its server.properties can delete messages."
        .to_owned();

    // Once the broker accepts its configs, it applies all of them at once.
    let risky_differences = Vec::from_iter(
        differences
            .iter()
            .copied()
            .filter(|difference| difference.fix_may_delete_messages()),
    );
    advice += &deletion_warning(&risky_differences);

    let next_thread_counts = differences.iter().filter_map(|difference| {
        Some((
            difference.key.clone(),
            next_thread_count(difference)?.to_string(),
        ))
    });
    let next_thread_counts = Vec::from_iter(next_thread_counts);
    if next_thread_counts.is_empty() {
        advice += " The broker's log names the rejected config: search for \"Error updating\" or \
                   \"could not be applied\", and correct that config with kafka-configs.sh.";
        return (advice, Vec::new());
    }

    let entries = Vec::from_iter(
        next_thread_counts
            .iter()
            .map(|(key, value)| format!("{key}={value}")),
    );
    advice += &format!(
        " One change can at most double or halve a thread count, so this broker accepts {}. \
         Continue in such steps until you reach the values in the metadata. Also put the final \
         values into its server.properties, or the broker rejects them again at its next restart",
        entries.join(",")
    );
    if !risky_differences.is_empty() {
        return (advice + ".", Vec::new());
    }

    // The broker validates all of its configs on each change, so one command must set all thread
    // counts together.
    let action = Action::SetConfigs(ConfigResource::broker(id), next_thread_counts);
    (advice + ":", vec![action.into()])
}

/// Returns the advice and the remedies for a broker that still applies deleted dynamic configs.
/// Since Kafka 4.1, a broker starts with the dynamic configs of its newest snapshot. It misses a
/// later deletion if that deletion removed the last dynamic config of the broker or of the cluster.
fn advice_for_removed_configs(
    subject: &Subject<'_>,
    id: NodeId,
    differences: &[&ConfigDifference],
) -> (String, Vec<Remedy>) {
    let image = subject.image();
    let (risky_differences, harmless_differences): (Vec<_>, Vec<_>) = differences
        .iter()
        .partition(|difference| difference.fix_may_delete_messages());
    let mut advice = "When a broker restarts, it can reload a deleted dynamic config from its \
                      metadata snapshot. Delete the configs named above again with \
                      kafka-configs.sh --delete-config."
        .to_owned();
    advice += &deletion_warning(&risky_differences);

    let mut keys_by_resource = BTreeMap::<ConfigResource, Vec<String>>::new();
    for difference in harmless_differences {
        if let Some(resource) = resource_of_missed_deletion(image, id, difference) {
            keys_by_resource
                .entry(resource)
                .or_default()
                .push(difference.key.clone());
        }
    }

    // Any change to a config resource makes the brokers reload all configs of that resource. So
    // suggest no deletion on a resource for which any broker still applies a deleted config whose
    // removal could delete messages.
    for (&broker, facts) in &subject.facts.brokers {
        let differences = facts.config_differences.value().into_iter().flatten();
        for difference in differences.filter(|difference| {
            difference.topic.is_empty() && difference.fix_may_delete_messages()
        }) {
            if let Some(resource) = resource_of_missed_deletion(image, broker, difference) {
                keys_by_resource.remove(&resource);
            }
        }
    }

    let removals = keys_by_resource
        .into_iter()
        .map(|(resource, keys)| Action::DeleteConfigs(resource, keys));
    (advice, removals.map(Remedy::from).collect())
}
