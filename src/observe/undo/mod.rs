//! The commands of Kafka's tools that take changes back. Nothing here runs them.

mod commands;

use std::collections::{BTreeMap, HashMap};

use self::commands::Command;
use super::described::Described;
use super::feed::Event;
use super::values::{Definition, Values};
use crate::image::{Acl, ConfigResource, Image, QuotaEntity, configs};
use crate::types::features::ELR_VERSION;
use crate::types::{Uuid, quote};

/// What a user must know before running the commands.
pub const PREFACE: &str = "Run this with sh, and BOOTSTRAP set to HOST:PORT of a broker; add \
                           --command-config if that needs a login.";
const CHANGED: &str = "Not undone: it has changed again since";

/// How to take one change back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step<'e> {
    pub event: &'e Event,
    /// For a POSIX shell; none if the change cannot or need not be undone.
    pub commands: Vec<String>,
    /// What the commands do not restore, in sentences of one line.
    pub notes: Vec<String>,
}

/// Whether [`steps`] has something to say about a change.
pub fn is_relevant(what: &Described) -> bool {
    match what.values.as_deref() {
        Some(values) => *values != Values::ConfigOfTopic,
        None => matches!(what.kind, "scram" | "token" | "feature" | "unknown" | "gap"),
    }
}

/// A step for each relevant event. The events and the steps are in the order from the newest to
/// the oldest; `now` is the current metadata.
pub fn steps<'e>(now: &Image, events: impl IntoIterator<Item = &'e Event>) -> Vec<Step<'e>> {
    let mut state = State {
        now,
        topics: BTreeMap::new(),
        configs: BTreeMap::new(),
        quotas: BTreeMap::new(),
        acls: HashMap::new(),
    };
    let mut events = Vec::from_iter(events.into_iter().filter(|it| is_relevant(&it.what)));
    let is_added = |it: &Event| it.what.values.as_deref() == Some(&Values::AddedPartition);
    events.dedup_by(|a, b| is_added(a) && is_added(b) && a.what.topic == b.what.topic);
    let step = |event: &'e Event| {
        let mut notes = Vec::new();
        let commands = state.undo(&event.what, &mut notes);
        let failed = commands.iter().filter_map(|it| it.as_ref().err());
        notes.extend(failed.map(|why| format!("Cannot be restored: {why}.")));
        Step {
            event,
            commands: commands.iter().flatten().map(ToString::to_string).collect(),
            notes,
        }
    };
    events.into_iter().map(step).collect()
}

/// Removes the commands for ACLs that also match other topics than `topic`.
pub fn confine(steps: &mut [Step<'_>], topic: &str) {
    const LITERAL: i8 = 3;
    let is_wider = |acl: &Acl| acl.pattern_type != LITERAL || acl.resource_name != topic;
    for step in steps {
        if let Some(Values::Acl(acls)) = step.event.what.values.as_deref()
            && acls.iter().flatten().any(is_wider)
        {
            step.commands.clear();
            step.notes = vec![
                "Not undone: the ACL matches other topics too; use --type acl without --topic."
                    .to_owned(),
            ];
        }
    }
}

/// The newest deletion of a topic among events (the newest first), and its last definition.
pub fn deletion<'e>(
    name: &str,
    events: impl IntoIterator<Item = &'e Event>,
) -> Option<(&'e Event, &'e Definition)> {
    let mut own = events.into_iter().filter(|it| it.what.is_about_topic(name));
    own.find_map(|event| match event.what.values.as_deref()? {
        Values::Topic([Some(definition), _]) => Some((event, definition)),
        _ => None,
    })
}

/// What the steps so far have learned about a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    /// With its former id.
    Restored(Uuid),
    /// Older changes belong to an earlier topic of this name.
    Other,
}

/// The metadata after the commands so far.
struct State<'a, 'e> {
    now: &'a Image,
    topics: BTreeMap<&'e str, Topic>,
    configs: BTreeMap<(ConfigResource, &'e str), Option<String>>,
    quotas: BTreeMap<(&'e QuotaEntity, &'e str), Option<String>>,
    acls: HashMap<&'e Acl, bool>,
}

impl<'e> State<'_, 'e> {
    fn undo(&mut self, what: &'e Described, notes: &mut Vec<String>) -> Vec<Command> {
        let topic = what.topic.as_deref().unwrap_or_default();
        let outcome = match what.values.as_deref() {
            Some(Values::Topic([before, _])) => self.topic(topic, before.as_ref(), notes),
            Some(Values::Config(resource, key, values, id)) => {
                self.config(resource, key, values, *id)
            }
            Some(Values::Quota(entity, key, values)) => {
                let now = self.now.quotas().get(entity).and_then(|it| it.get(key));
                let value = self.quotas.entry((entity, key));
                let value = value.or_insert_with(|| now.map(f64::to_string));
                restore(value, values, |old| commands::quota(entity, key, old))
            }
            Some(Values::Acl(acls)) => self.acl(acls),
            Some(Values::AddedPartition) => Ok(vec![Err("Kafka cannot remove partitions")]),
            _ => Ok(vec![Err(match what.kind {
                "feature" => "see whether kafka-features.sh allows a downgrade",
                "unknown" | "gap" => "the change is unknown",
                _ => "it is a secret",
            })]),
        };
        outcome.unwrap_or_else(|note| {
            notes.push(note);
            Vec::new()
        })
    }

    fn topic(
        &mut self,
        name: &'e str,
        before: Option<&'e Definition>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Command>, String> {
        let known = self.topics.insert(name, Topic::Other);
        let Some(definition) = before else {
            return Err("Not undone: that would delete the topic and its messages.".to_owned());
        };
        if known.is_some() || self.now.topic_by_name(name).is_some() {
            return Err(format!("{CHANGED}; a later topic has this name."));
        }
        self.topics.insert(name, Topic::Restored(definition.id));
        for (key, value) in &definition.configs {
            let key = (ConfigResource::topic(name), &**key);
            self.configs.insert(key, Some(value.clone()));
        }
        notes.push("The topic will be empty: its messages do not come back.".to_owned());
        if definition.was_moving {
            notes.push(
                "It was being reassigned: it gets its old replicas, perhaps in another order."
                    .to_owned(),
            );
        }
        if definition.assignment.is_none() {
            let why = "it is too long for a command, or the partitions differ in their replicas";
            notes.push(format!("The assignment is not restored: {why}."));
        }
        Ok(commands::create_topic(name, definition))
    }

    fn config(
        &mut self,
        resource: &ConfigResource,
        key: &'e str,
        values: &[Option<String>; 2],
        topic_id: Option<Uuid>,
    ) -> Result<Vec<Command>, String> {
        let present = match self.topics.get(&*resource.name) {
            Some(Topic::Restored(id)) => Some(*id),
            Some(Topic::Other) => None,
            None => self.now.topic_by_name(&resource.name).map(|it| it.id()),
        };
        if resource.kind == configs::TOPIC && (present.is_none() || present != topic_id) {
            return Err(format!("{CHANGED}; the topic was deleted."));
        }
        if key == "min.insync.replicas" {
            self.check_min_isr(resource, values[0].is_none())?;
        }
        let now = self.now.config(resource).and_then(|it| it.get(key));
        let value = self.configs.entry((resource.clone(), key));
        let value = value.or_insert_with(|| now.map(str::to_owned));
        restore(value, values, |old| commands::config(resource, key, old))
    }

    /// A change of this key clears the eligible leader replicas (ELR), which may be the only ones
    /// with all messages.
    fn check_min_isr(&self, resource: &ConfigResource, removes: bool) -> Result<(), String> {
        if self.now.features().level(ELR_VERSION) == 0 {
            return Ok(());
        }
        if removes && *resource == ConfigResource::all_brokers() {
            return Err(
                "Not undone: with eligible leader replicas, the cluster needs it.".to_owned(),
            );
        }
        let topics = self.now.topics_unordered();
        let topics =
            topics.filter(|it| resource.kind != configs::TOPIC || it.name() == resource.name);
        match topics
            .flat_map(|it| it.partitions())
            .any(|(_, it)| !it.elr().is_empty())
        {
            true => Err(
                "Not undone: that would clear eligible leader replicas. Repair the partitions \
                         first; see `kraftd status`."
                    .to_owned(),
            ),
            false => Ok(()),
        }
    }

    fn acl(&mut self, [before, after]: &'e [Option<Acl>; 2]) -> Result<Vec<Command>, String> {
        let mut commands = Vec::new();
        for (acl, adds) in [(after, false), (before, true)] {
            let Some(acl) = acl else { continue };
            let existed = self.acls.insert(acl, adds);
            if existed.unwrap_or_else(|| self.now.acls().contains(acl)) == adds {
                let verb = if adds { "added" } else { "removed" };
                return Err(format!("{CHANGED}; the ACL was {verb}."));
            }
            commands.push(commands::acl(acl, adds));
        }
        Ok(commands)
    }
}

/// Sets `value` back, unless a later change has replaced it.
fn restore(
    value: &mut Option<String>,
    [before, after]: &[Option<String>; 2],
    command: impl FnOnce(Option<&str>) -> Command,
) -> Result<Vec<Command>, String> {
    if value != after {
        let now = value.as_deref().map_or_else(|| "not set".to_owned(), quote);
        return Err(format!("{CHANGED}; it is now {now}."));
    }
    value.clone_from(before);
    Ok(vec![command(before.as_deref())])
}
