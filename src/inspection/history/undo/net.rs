//! Reduces the undo script to its net effect, without intermediate values: a retention of one
//! second deletes messages, however soon the next command raises it again.

use std::collections::{BTreeMap, HashMap, HashSet};

use kraftd_core::image::{Acl, ConfigResource, QuotaEntity};
use kraftd_core::types::Uuid;
use kraftd_diagnosis::remedies::{Action, is_plain_config_value};

use super::step::Step;
use crate::inspection::history::change::Change;
use crate::inspection::history::feed::Event;

/// An entry of the metadata that has one value at a time.
#[derive(PartialEq, Eq, Hash)]
enum MetadataEntry<'e> {
    Config(i8, &'e str, &'e str, Option<Uuid>),
    Quota(&'e QuotaEntity, &'e str),
    Acl(&'e Acl),
}

/// The entry of a change, with its values before and after.
fn changed_entry(change: &Change) -> Option<(MetadataEntry<'_>, [Option<String>; 2])> {
    Some(match change {
        Change::Config(config) => {
            let ConfigResource { kind, name } = &config.resource;
            let entry = MetadataEntry::Config(*kind, name, &config.key, config.topic_id);
            (entry, config.values.map(String::clone))
        }
        Change::Quota(entity, key, values) => (
            MetadataEntry::Quota(entity, key),
            values.map(f64::to_string),
        ),
        Change::Acl(_, acls) if acls.both().is_none() => (
            MetadataEntry::Acl(acls.iter().next()?),
            acls.map(|_| String::new()),
        ),
        _ => return None,
    })
}

fn topic_id(change: &Change) -> Option<Uuid> {
    match change {
        Change::Topic(_, states) => states.iter().next().map(|topic| topic.id),
        Change::Config(config) => config.topic_id,
        other => other.partition().map(|partition| partition.topic_id),
    }
}

/// The ids of the topics that were both created and deleted within the events.
pub(super) struct TransientTopics(HashSet<Uuid>);

impl TransientTopics {
    pub(super) fn of(events: &[&Event]) -> Self {
        let mut seen = HashSet::new();
        let mut passing = HashSet::new();
        for event in events {
            if let Change::Topic(_, states) = &event.change {
                let ids = states.iter().map(|topic| topic.id);
                passing.extend(ids.filter(|id| !seen.insert(*id)));
            }
        }
        Self(passing)
    }

    pub(super) fn has(&self, change: &Change) -> bool {
        topic_id(change).is_some_and(|id| self.0.contains(&id))
    }
}

/// Keeps only the oldest of the steps for one entry, and drops that too if it sets the present
/// value.
pub(super) fn of(steps: Vec<Step<'_>>) -> Vec<Step<'_>> {
    let mut ends = HashMap::new();
    let mut is_kept = vec![true; steps.len()];
    for (at, step) in steps.iter().enumerate() {
        if !step.remedies.is_empty()
            && let Some((entry, [before, after])) = changed_entry(&step.event.change)
        {
            let (present, last) = ends.entry(entry).or_insert((after, at));
            is_kept[std::mem::replace(last, at)] = false;
            is_kept[at] = before != *present;
        }
    }

    let marked = steps.into_iter().zip(is_kept);
    let mut steps = Vec::from_iter(marked.filter_map(|(step, is_kept)| is_kept.then_some(step)));
    create_with_old_values(&mut steps);
    steps
}

/// Folds the config steps of a recreated topic into its `--create` command, so that the topic
/// starts with its oldest values.
fn create_with_old_values(steps: &mut Vec<Step<'_>>) {
    let mut creations = BTreeMap::new();
    let mut is_kept = vec![true; steps.len()];
    for at in 0..steps.len() {
        let (topic, key, value) = match steps[at].remedies.first().map(|remedy| &remedy.action) {
            Some(Action::CreateTopic { name, .. }) => {
                creations.insert(ConfigResource::topic(name), at);
                continue;
            }
            Some(Action::SetConfig(topic, key, value)) => (topic, key.clone(), Some(value.clone())),
            Some(Action::DeleteConfigs(topic, keys)) => (topic, keys.concat(), None),
            _ => continue,
        };
        let Some(&creation) = creations.get(topic) else {
            continue;
        };

        // A value that `kafka-topics.sh --config` cannot express keeps its own step.
        let plain_value = value.as_ref().filter(|value| is_plain_config_value(value));
        is_kept[at] = value.is_some() && plain_value.is_none();

        let remedies = &mut steps[creation].remedies;
        remedies.retain_mut(|remedy| match &mut remedy.action {
            Action::CreateTopic { configs, .. } => {
                configs.retain(|(known, _)| *known != key);
                configs.extend(plain_value.map(|value| (key.clone(), value.clone())));
                true
            }
            other => !matches!(other, Action::SetConfig(_, known, _) if *known == key),
        });
    }

    let mut is_kept = is_kept.into_iter();
    steps.retain(|_| is_kept.next() == Some(true));
}
