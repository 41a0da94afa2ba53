//! Settings that a broker applies although the metadata log has others.
//!
//! No command here erases messages, even if the operator stops after the first one. A config whose
//! correction could do that gets a warning instead, and the operator decides.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::layers::Place;
use kraftd_core::controller::partitions::election::UNCLEAN;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::types::format::{EXAMPLES_MAX, examples, form};
use kraftd_core::types::{NodeId, quote};

use super::table::Check;
use crate::facts::broker::Difference;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::Finding;
use crate::remedies::{Action, Remedy, retention};

/// A broker lets one change at most double or halve these numbers.
const THREADS: [&str; 10] = [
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

/// The differences in one config of a topic.
type ByBroker<'a> = BTreeMap<i32, &'a Difference>;

/// One finding for each topic, and for each broker with settings of its own that differ.
pub(super) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let (mut found, mut topics) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for (&id, facts) in &subject.facts.brokers {
        let is_active = subject
            .image()
            .broker(NodeId(id))
            .is_some_and(|own| own.is_active());
        let all = facts.in_force.value().into_iter().flatten();
        let current = all.filter(|own| is_active && own.holds(subject, id));
        let (of_broker, of_topics): (Vec<_>, Vec<_>) =
            current.partition(|own| own.topic.is_empty());
        if !of_broker.is_empty() && subject.concerns(&[id]) {
            found.push(broker_finding(subject, id, of_broker));
        }
        for own in of_topics {
            topics.entry(&*own.topic).or_default().push((id, own));
        }
    }
    topics.retain(|name, all| match subject.scope {
        Scope::Cluster => true,
        Scope::Topic(only) => *name == only,
        Scope::Broker(only) => all.iter().any(|(id, _)| *id == only),
    });
    for (name, all) in topics {
        found.push(topic_finding(subject.image(), name, &all));
    }
    found
}

impl Difference {
    /// What the broker applies now, and what it will apply once it agrees with the metadata.
    fn change(&self) -> [Option<&str>; 2] {
        [&self.in_force, &self.logged].map(|value| match value.as_str() {
            "" => self.default.as_deref(),
            value => Some(value),
        })
    }

    /// Whether only the operator can tell if the topic's messages may follow the metadata.
    fn needs_decision(&self) -> bool {
        let [before, after] = self.change();
        retention::is_cleanup_policy(&self.key) || retention::may_erase(&self.key, before, after)
    }
}

/// Why no command corrects these configs. Empty without any.
fn warning(undecided: &[&Difference]) -> String {
    if undecided.is_empty() {
        return String::new();
    }
    let changes = undecided.iter().take(EXAMPLES_MAX).map(|own| {
        let key = quote(&own.key);
        match own.change() {
            [_, Some(after)] => format!("{key} would become {}", quote(after)),
            [_, None] => format!("the default of {key} is unknown"),
        }
    });
    format!(
        " Correcting these configs could delete messages, so you must decide: {}.",
        Vec::from_iter(changes).join("; ")
    )
}

fn clauses(all: &[&Difference]) -> String {
    let shown = |value: &str| match value {
        "" => "none".to_owned(),
        _ => quote(value),
    };
    let texts = all.iter().take(EXAMPLES_MAX).map(|own| {
        let (key, in_force, logged) = (quote(&own.key), shown(&own.in_force), shown(&own.logged));
        format!("{key} is {in_force} instead of {logged}")
    });
    let more = if all.len() > EXAMPLES_MAX {
        "; and more"
    } else {
        ""
    };
    Vec::from_iter(texts).join("; ") + more
}

fn topic_finding(image: &Image, topic: &str, all: &[(i32, &Difference)]) -> Finding {
    let mut brokers = Vec::from_iter(all.iter().map(|(id, _)| *id));
    brokers.dedup();
    let examples_by_key = BTreeMap::from_iter(all.iter().map(|(_, own)| (&own.key, *own)));
    let differences = Vec::from_iter(examples_by_key.into_values());
    let text = format!(
        "{} {} {} configs to topic {} that differ from the metadata: {}.",
        form(brokers.len(), "Broker", "Brokers"),
        examples(&brokers, brokers.len()),
        form(brokers.len(), "applies", "apply"),
        quote(topic),
        clauses(&differences)
    );

    let mut by_key = BTreeMap::<&str, ByBroker<'_>>::new();
    for (id, own) in all.iter().filter(|(_, own)| own.logged.is_empty()) {
        by_key.entry(&own.key).or_default().insert(*id, own);
    }
    let replicas = brokers_of(image, topic);
    let mut interim = Vec::new();
    let mut undecided = Vec::new();
    for (key, inherited) in &by_key {
        let is_open = |own: &&&Difference| own.default.is_none() || own.needs_decision();
        match inherited.values().find(is_open) {
            Some(own) => undecided.push(*own),
            None => interim.extend(
                interim_value(key, inherited, &replicas).map(|value| ((*key).to_owned(), value)),
            ),
        }
    }

    let mut advice = if by_key.is_empty() {
        "With kafka-configs.sh, set the config to a temporary value that retains at least as many \
         messages, and then to the intended value."
    } else {
        "A broker can inherit the configs of a deleted topic with the same name; an inherited \
         short retention then deletes messages."
    }
    .to_owned();
    advice += &warning(&undecided);
    if !undecided.is_empty() {
        advice += " See docs/guide/inherited-configs.md#remove-an-inherited-config.";
    }

    // The controller ignores the removal of a config that it lacks, so the config is set first.
    let mut remedies = Vec::new();
    if !interim.is_empty() {
        advice += " These commands set the configs for a moment, and then remove them:";
        let resource = ConfigResource::topic(topic);
        let keys = Vec::from_iter(interim.iter().map(|(key, _)| key.clone()));
        remedies.push(Action::SetConfigs(resource.clone(), interim).into());
        remedies.push(Action::DeleteConfigs(resource, keys).into());
    }

    Finding {
        brokers,
        topics: vec![topic.into()],
        remedies,
        ..Finding::of(Check::SettingDiverged, text, &advice)
    }
}

/// The brokers with a replica of the topic.
fn brokers_of(image: &Image, topic: &str) -> BTreeSet<i32> {
    let topic = image.topic_by_name(topic);
    let partitions = topic.iter().flat_map(|topic| topic.partitions());
    let replicas = partitions.flat_map(|(_, state)| state.replicas().to_vec());
    replicas.collect()
}

/// The value that a topic has between the two commands. All of its `replicas` apply it, and
/// `inherited` has the defaults of only those that differ.
fn interim_value(key: &str, inherited: &ByBroker<'_>, replicas: &BTreeSet<i32>) -> Option<String> {
    // The line in a broker's file has no effect, but the controller would follow the topic's value.
    if key == UNCLEAN {
        return Some("false".to_owned());
    }

    let mut defaults = inherited.values().filter_map(|own| own.default.clone());
    let has_all_defaults = replicas.iter().all(|id| inherited.contains_key(id));
    match retention::unlimited_value(key) {
        None => defaults.next(),
        Some(_) if has_all_defaults => defaults.max_by_key(|value| retention::limit(value)),
        // Another broker may keep its messages longer than any of these.
        Some(unlimited) => Some(unlimited.to_string()),
    }
}

/// The largest step towards a number of threads that the broker has refused.
fn step(own: &Difference) -> Option<u32> {
    let now: u32 = own.in_force.parse().ok()?;
    let wanted: u32 = own.logged.parse().ok()?;
    let step = wanted.clamp(now / 2, now.saturating_mul(2));
    (THREADS.contains(&&*own.key) && step != wanted).then_some(step)
}

/// The resource from which the metadata has removed a config that the broker still has there.
fn removed_from(image: &Image, id: i32, own: &Difference) -> Option<ConfigResource> {
    let resource = match own.source? {
        Place::Broker => ConfigResource::broker(NodeId(id)),
        Place::Cluster => ConfigResource::all_brokers(),
        Place::Topic | Place::File | Place::Default => return None,
    };
    let logged = image.config(&resource).and_then(|all| all.get(&own.key));
    logged.is_none().then_some(resource)
}

fn broker_finding(subject: &Subject<'_>, id: i32, mut all: Vec<&Difference>) -> Finding {
    let image = subject.image();
    all.sort_by_key(|own| step(own).is_none());
    let text = format!(
        "Broker {id} applies configs that differ from the metadata: {}.",
        clauses(&all)
    );

    // A broker that refuses its configs refuses a removal too, so the refusal comes first.
    let has_refused = all.iter().any(|own| removed_from(image, id, own).is_none());
    let (advice, remedies) = if has_refused {
        fix_refusal(id, &all)
    } else {
        remove_again(subject, id, &all)
    };
    Finding {
        brokers: vec![id],
        remedies,
        ..Finding::of(Check::SettingDiverged, text, &advice)
    }
}

fn fix_refusal(id: i32, all: &[&Difference]) -> (String, Vec<Remedy>) {
    let mut advice = "A broker that rejects one dynamic config applies none of them, so the \
                      retention in its server.properties can delete messages."
        .to_owned();

    // The end of the refusal applies all of these configs.
    let undecided = Vec::from_iter(all.iter().copied().filter(|own| own.needs_decision()));
    advice += &warning(&undecided);

    let steps = all
        .iter()
        .filter_map(|own| Some((own.key.clone(), step(own)?.to_string())));
    let steps = Vec::from_iter(steps);
    if steps.is_empty() {
        advice += " The broker's log names the rejected config: search for \"Error updating\" or \
                   \"could not be applied\", and correct that config with kafka-configs.sh.";
        return (advice, Vec::new());
    }

    let entries = Vec::from_iter(steps.iter().map(|(key, value)| format!("{key}={value}")));
    advice += &format!(
        " One change can at most double or halve a thread count, so this broker accepts {}. \
         Continue in such steps until you reach the values in the metadata. Also put the final \
         values into its server.properties, or the broker rejects them again at its next restart",
        entries.join(",")
    );
    if !undecided.is_empty() {
        return (advice + ".", Vec::new());
    }

    // The broker validates all of its configs for each request, so it refuses one step alone.
    let action = Action::SetConfigs(ConfigResource::broker(NodeId(id)), steps);
    (advice + ":", vec![action.into()])
}

/// Since Kafka 4.1, a broker starts with the dynamic configs of its newest snapshot. It misses a
/// later removal if that has left the broker or the cluster without any dynamic config.
fn remove_again(subject: &Subject<'_>, id: i32, all: &[&Difference]) -> (String, Vec<Remedy>) {
    let image = subject.image();
    let (undecided, harmless): (Vec<_>, Vec<_>) = all.iter().partition(|own| own.needs_decision());
    let mut advice = "When a broker restarts, it can reload a deleted dynamic config from its \
                      metadata snapshot. Delete the configs named above again with \
                      kafka-configs.sh --delete-config."
        .to_owned();
    advice += &warning(&undecided);

    let mut keys = BTreeMap::<ConfigResource, Vec<String>>::new();
    for own in harmless {
        if let Some(resource) = removed_from(image, id, own) {
            keys.entry(resource).or_default().push(own.key.clone());
        }
    }

    // Any change of a resource makes the brokers read all of its configs again. So one removal
    // would also remove the configs that need a decision, and a cluster-wide one at every broker.
    for (&broker, facts) in &subject.facts.brokers {
        let differences = facts.in_force.value().into_iter().flatten();
        for own in differences.filter(|own| own.topic.is_empty() && own.needs_decision()) {
            if let Some(resource) = removed_from(image, broker, own) {
                keys.remove(&resource);
            }
        }
    }

    let removals = keys
        .into_iter()
        .map(|(resource, keys)| Action::DeleteConfigs(resource, keys));
    (advice, removals.map(Remedy::from).collect())
}
