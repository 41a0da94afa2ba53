//! The steps of an undo as they were planned once, and which of their commands are done.
//!
//! Each command changes the metadata, so a new plan would lack the commands that are still to run.

use std::collections::HashMap;

use kraftd_core::image::{Acl, ConfigResource, Image, QuotaEntity, TopicRef, configs};
use kraftd_core::types::Uuid;
use kraftd_diagnosis::remedies::Action;

use super::step::{Command, Step};
use crate::inspection::history::change::Change;
use crate::inspection::history::feed::Event;

/// A [`Step`] that owns its event.
pub struct ListedStep {
    pub event: Event,
    pub notes: Vec<String>,
    pub commands: Vec<Command>,
}

/// How far a command has been carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Open,
    /// The metadata has the value of the command, or of a later command for the same entry.
    Done,
    /// The metadata has a value that the plan does not expect, so the command may do harm.
    Outdated,
}

/// An entry of the metadata that a command sets.
#[derive(PartialEq, Eq, Hash)]
enum MetadataEntry {
    PartitionCount(String),
    Config(ConfigResource, String),
    Quota(QuotaEntity, String),
    Acl(Acl),
}

/// The value of an [`MetadataEntry`] as text; `None` if the entry does not exist.
type EntryValue = Option<String>;

/// The values that an entry has while the commands run.
struct PlannedValues {
    /// The id of the entry's topic, if that existed when the undo was planned.
    topic_id: Option<Uuid>,
    initial: EntryValue,
    /// The number of each command that sets the entry, with its value.
    by_command: Vec<(usize, EntryValue)>,
}

/// The steps of an undo, with the values that their commands set.
pub struct Checklist {
    pub steps: Vec<ListedStep>,
    entries: HashMap<MetadataEntry, PlannedValues>,
}

impl Checklist {
    /// Lists `steps`, which start from `image`.
    pub fn new(image: &Image, steps: &[Step<'_>]) -> Self {
        let mut entries = HashMap::new();
        let mut listed_steps = Vec::new();
        let mut command_count = 0;

        for step in steps {
            let commands = Vec::from_iter(step.listed_commands());
            for (number, command) in (command_count..).zip(&commands) {
                for (entry, value) in entries_set_by(&command.action, &step.event.change) {
                    let planned = entries
                        .entry(entry)
                        .or_insert_with_key(|entry| PlannedValues {
                            topic_id: entry.topic_id(image),
                            initial: entry.value(image),
                            by_command: Vec::new(),
                        });
                    planned.by_command.push((number, value));
                }
            }

            command_count += commands.len();
            listed_steps.push(ListedStep {
                event: step.event.clone(),
                notes: step.notes.clone(),
                commands,
            });
        }
        Self {
            steps: listed_steps,
            entries,
        }
    }

    /// The progress of each command in the metadata `now`, in the order of the steps.
    pub fn progress(&self, now: &Image) -> Vec<Progress> {
        let command_count = self.steps.iter().map(|step| step.commands.len()).sum();
        let mut by_command = vec![None; command_count];

        for (entry, planned) in &self.entries {
            let present = entry.value(now);
            let mut values = planned.by_command.iter();
            let last_done = values.rfind(|(_, value)| *value == present);
            // The deletion of a topic also removes its configs, but is no undo of them.
            let is_other_topic =
                planned.topic_id.is_some() && planned.topic_id != entry.topic_id(now);

            for (number, _) in &planned.by_command {
                let progress = match last_done {
                    _ if is_other_topic => Progress::Outdated,
                    Some((last, _)) if number <= last => Progress::Done,
                    None if present != planned.initial => Progress::Outdated,
                    _ => Progress::Open,
                };

                // A command has all its effects or none. With only some, someone else has created
                // the topic in another way.
                let of_command = by_command[*number].get_or_insert(progress);
                if *of_command != progress {
                    *of_command = Progress::Outdated;
                }
            }
        }

        let known_or_open = |progress: Option<Progress>| progress.unwrap_or(Progress::Open);
        by_command.into_iter().map(known_or_open).collect()
    }
}

/// The entries that `action` sets to undo `change`, with their values.
fn entries_set_by(action: &Action, change: &Change) -> Vec<(MetadataEntry, EntryValue)> {
    let config = |target: &ConfigResource, key: &str, value: Option<&String>| {
        // A command can address a cluster default through the placeholder broker.
        let resource = match change {
            Change::Config(changed) => &changed.resource,
            _ => target,
        };
        let entry = MetadataEntry::Config(resource.clone(), key.to_owned());
        (entry, value.cloned())
    };

    match action {
        Action::CreateTopic {
            name,
            partitions,
            configs,
            ..
        } => {
            let topic = ConfigResource::topic(name);
            let count = MetadataEntry::PartitionCount(name.clone());
            let mut all = vec![(count, Some(partitions.to_string()))];
            for (key, value) in configs {
                all.push(config(&topic, key, Some(value)));
            }
            all
        }
        Action::SetConfig(target, key, value) => vec![config(target, key, Some(value))],
        Action::DeleteConfigs(target, keys) => {
            Vec::from_iter(keys.iter().map(|key| config(target, key, None)))
        }
        Action::SetQuota(entity, key, value) => {
            vec![(
                MetadataEntry::Quota(entity.clone(), key.clone()),
                value.clone(),
            )]
        }
        Action::AddAcl(acl) => vec![(MetadataEntry::Acl(acl.clone()), Some(String::new()))],
        Action::RemoveAcl(acl) => vec![(MetadataEntry::Acl(acl.clone()), None)],
        _ => Vec::new(),
    }
}

impl MetadataEntry {
    fn value(&self, image: &Image) -> EntryValue {
        match self {
            Self::PartitionCount(name) => {
                Some(image.topic_by_name(name)?.partition_count().to_string())
            }
            Self::Config(resource, key) => image.config(resource)?.get(key).map(str::to_owned),
            Self::Quota(entity, key) => image.quotas().get(entity)?.get(key).map(f64::to_string),
            Self::Acl(acl) => image.acls().contains(acl).then(String::new),
        }
    }

    fn topic_id(&self, image: &Image) -> Option<Uuid> {
        match self {
            Self::Config(resource, _) if resource.kind == configs::TOPIC => {
                image.topic_by_name(&resource.name).map(TopicRef::id)
            }
            _ => None,
        }
    }
}
