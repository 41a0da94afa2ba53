//! The remedies that take changes back. Nothing here runs them.

mod access;
mod checklist;
mod interim;
mod last_acl;
mod net;
mod not_undone;
mod order;
mod risk;
mod step;

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};

use kraftd_core::controller::RECORDS_PER_OPERATION_MAX;
use kraftd_core::controller::configs::own;
use kraftd_core::controller::configs::releases::is_settable;
use kraftd_core::image::{Acl, Broker, ConfigResource, Image, QuotaEntity, TopicRef, configs};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::features::ELR_VERSION;
use kraftd_core::types::{NodeId, Uuid, quote};
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;
use kraftd_diagnosis::remedies::{Action, Bootstrap, Remedy, is_plain_config_value};

pub use self::checklist::{Checklist, ListedStep, Progress};
use self::not_undone::NotUndone;
pub use self::step::{Command, Step};
use crate::inspection::history::change::{Change, ConfigChange, ConfigKind, Definition, Pair};
use crate::inspection::history::feed::Event;

/// What a user must know before running the commands.
pub const PREFACE: &str = "Run this with sh. Set BOOTSTRAP to HOST:PORT of a broker and, for TLS \
                           or SASL, COMMAND_CONFIG to a client config file.";

/// The action that undoes a change, or the reason why there is none.
type UndoAction = Result<Action, &'static str>;

/// Whether the undo script has a command or a note for this change.
pub fn is_relevant(change: &Change) -> bool {
    match change {
        Change::Config(config) => config.kind != ConfigKind::WithTopic,
        Change::Partition(partition) => partition.values.before.is_none(),
        Change::Topic(..) | Change::Quota(..) | Change::Acl(..) => true,
        Change::Scram(..) | Change::Token(..) | Change::Feature(..) => true,
        other => other.is_unknown(),
    }
}

/// The steps from `now`, the current metadata, to the state before the events. The events and the
/// steps are in the order from the newest to the oldest, but the steps that can erase messages come
/// last. `topic` is the only one that the user has asked for.
pub fn steps<'e>(
    now: &Image,
    defaults: &ReportedDefaults,
    topic: Option<&str>,
    events: impl IntoIterator<Item = &'e Event>,
) -> Vec<Step<'e>> {
    let mut state = UndoPlanner {
        now,
        topics: BTreeMap::new(),
        configs: BTreeMap::new(),
        quotas: BTreeMap::new(),
        acls: HashMap::new(),
        has_any_elr: OnceCell::new(),
    };

    let events = events.into_iter();
    let mut events = Vec::from_iter(events.filter(|event| is_relevant(&event.change)));
    // The partitions that are added to one topic in a row need only one step.
    let grown = |event: &'e Event| Some(&event.change.partition()?.topic);
    events.dedup_by(|a, b| grown(a).is_some() && grown(a) == grown(b));

    // A topic that was both created and deleted within the events gets only a note, so that the
    // script can recreate an earlier topic with the same name.
    let passing = net::TransientTopics::of(if topic.is_some() { &[] } else { &events });
    let is_deletion =
        |change: &Change| matches!(change, Change::Topic(_, states) if states.before.is_some());
    events.retain(|event| !passing.has(&event.change) || is_deletion(&event.change));

    let at = Bootstrap::for_script(now);
    let step_of = |event: &'e Event| {
        let mut step = Step {
            event,
            remedies: Vec::new(),
            notes: Vec::new(),
            is_interim: false,
            needs_consent: false,
            at,
        };
        if passing.has(&event.change) {
            let note = "Not undone: the topic was also created within the listed changes; use \
                --topic to get the command that recreates it.";
            step.notes.push(note.to_owned());
            return step;
        }

        for action in state.undo(&event.change, &mut step.notes) {
            let remedy = action.map(Remedy::from);
            match remedy.and_then(|remedy| remedy.commands(at).map(|_| remedy)) {
                Ok(remedy) => step.remedies.push(remedy),
                Err(why) => step.notes.push(format!("Cannot be restored: {why}.")),
            }
        }
        step
    };

    let mut steps = net::of(events.into_iter().map(step_of).collect());
    for step in &mut steps {
        risk::mark_risks(now, defaults, step);
    }
    steps = interim::insert_steps(now, defaults, steps);
    if let Some(topic) = topic {
        confine_to_topic(&mut steps, topic);
    }
    last_acl::mark_first_and_last_acls(now.acls(), &mut steps);
    for step in &mut steps {
        access::mark_wider_access(now, step);
    }
    order::sort(now, &mut steps);
    steps
}

/// Removes the commands for ACLs that also match other topics than `topic`.
fn confine_to_topic(steps: &mut [Step<'_>], topic: &str) {
    const LITERAL: i8 = 3;
    let is_wider = |acl: &Acl| acl.pattern_type != LITERAL || acl.resource_name != topic;
    for step in steps {
        if let Change::Acl(_, acls) = &step.event.change
            && acls.iter().any(is_wider)
        {
            step.remedies.clear();
            let note =
                "Not undone: the ACL matches other topics too; use --type acl without --topic.";
            step.notes = vec![note.to_owned()];
        }
    }
}

/// The newest deletion of a topic among events (the newest first), and its last definition.
pub fn deletion<'e>(
    name: &str,
    events: impl IntoIterator<Item = &'e Event>,
) -> Option<(&'e Event, &'e Definition)> {
    events.into_iter().find_map(|event| match &event.change {
        Change::Topic(topic, states) if topic == name => Some((event, states.before.as_ref()?)),
        _ => None,
    })
}

/// What the undo steps planned so far imply for a topic name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    /// The script recreates the topic, which had this id.
    Restored(Uuid),
    /// Older changes belong to an earlier topic of this name.
    Other,
}

/// Plans the undo steps, and tracks the metadata as it will be after the commands planned so far.
struct UndoPlanner<'a, 'e> {
    now: &'a Image,
    topics: BTreeMap<&'e str, Topic>,
    configs: BTreeMap<(ConfigResource, &'e str), Option<String>>,
    quotas: BTreeMap<(&'e QuotaEntity, &'e str), Option<String>>,
    acls: HashMap<&'e Acl, bool>,
    /// Whether any partition has eligible leader replicas now.
    has_any_elr: OnceCell<bool>,
}

impl<'e> UndoPlanner<'_, 'e> {
    fn undo(&mut self, change: &'e Change, notes: &mut Vec<String>) -> Vec<UndoAction> {
        let outcome = match change {
            Change::Topic(name, states) => self.topic(name, states.before.as_ref(), notes),
            Change::Config(config) if config.kind == ConfigKind::Plain => self.config(config),
            Change::Quota(entity, key, values) => {
                let now = self.now.quotas().get(entity).and_then(|all| all.get(key));
                let value = self.quotas.entry((entity, key));
                let value = value.or_insert_with(|| now.map(f64::to_string));
                restore_value(value, values.map(f64::to_string), |old| {
                    Action::SetQuota(entity.clone(), key.clone(), old)
                })
            }
            Change::Acl(_, acls) => self.acl(acls),
            _ => Ok(vec![Err(match change {
                Change::Partition(_) => "Kafka cannot remove partitions",
                Change::Feature(..) => "see whether kafka-features.sh allows a downgrade",
                _ if change.is_unknown() => "kraftd does not know this kind of change",
                _ => "the value is a secret",
            })]),
        };

        outcome.unwrap_or_else(|reason| {
            notes.push(reason.note());
            Vec::new()
        })
    }

    fn topic(
        &mut self,
        name: &'e str,
        before: Option<&'e Definition>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<UndoAction>, NotUndone> {
        let known = self.topics.insert(name, Topic::Other);
        let Some(definition) = before else {
            return Err(NotUndone::WouldDeleteTopic);
        };
        if known.is_some() || self.now.topic_by_name(name).is_some() {
            return Err(NotUndone::NameReused);
        }

        let obstacle = self.why_not_assigned(definition);
        let needed = definition.replicas;
        let brokers = self.now.brokers().values();
        let mut uncordoned = brokers.filter(|broker| broker.has_uncordoned_dir());
        let usable = uncordoned.clone().count();
        if usable < needed {
            return Err(NotUndone::TooFewBrokers { needed, usable });
        }
        if !uncordoned.any(|broker| broker.is_active()) {
            return Err(NotUndone::NoActiveBroker);
        }
        if 1 + definition.configs.len() + definition.partitions > RECORDS_PER_OPERATION_MAX {
            return Err(NotUndone::TooManyRecords);
        }

        self.topics.insert(name, Topic::Restored(definition.id));
        for (key, value) in &definition.configs {
            let key = (ConfigResource::topic(name), &**key);
            self.configs.insert(key, Some(value.clone()));
        }

        notes.push("The topic will be empty: its messages do not come back.".to_owned());
        if definition.was_moving {
            let note = "The topic was being reassigned: it gets its original replicas, perhaps in \
                another order.";
            notes.push(note.to_owned());
        }
        notes.extend(obstacle.map(|why| format!("The assignment is not restored: {why}.")));

        let configs = self.settable_configs(definition, notes).into_iter();
        // Further commands set the values that `--config` cannot.
        let (configs, others): (Vec<_>, Vec<_>) =
            configs.partition(|(_, value)| is_plain_config_value(value));
        let mut actions = vec![Ok(Action::CreateTopic {
            name: name.to_owned(),
            partitions: definition.partitions,
            replicas: definition.replicas,
            assignment: if obstacle.is_none() {
                definition.assignment.clone()
            } else {
                None
            },
            configs,
        })];
        let set = |(key, value)| Ok(Action::SetConfig(ConfigResource::topic(name), key, value));
        actions.extend(others.into_iter().map(set));
        Ok(actions)
    }

    /// The configs that can be set on the recreated topic. Adds a note for each config that cannot.
    fn settable_configs(
        &self,
        definition: &Definition,
        notes: &mut Vec<String>,
    ) -> Vec<(String, String)> {
        let configs = definition.configs.iter().cloned();
        let (settable, refused): (Vec<_>, Vec<_>) =
            configs.partition(|(key, value)| is_settable(self.now, configs::TOPIC, key, value));
        notes.extend(refused.iter().map(|(key, value)| {
            format!("Not restored: only Kafka 3 allows {key}={}.", quote(value))
        }));
        let unknown = definition.unknown_keys.iter();
        notes.extend(
            unknown.map(|key| format!("Not restored: the config {} is unknown.", quote(key))),
        );
        settable
    }

    /// Why the old replica assignment cannot be used. Kafka refuses a list of replicas with an
    /// unregistered broker, or without an active one.
    fn why_not_assigned(&self, definition: &Definition) -> Option<&'static str> {
        let Some(assignment) = &definition.assignment else {
            return Some(
                "the list of replicas is too long for a command, or the partitions have different \
                 replication factors",
            );
        };

        let broker = |id: &str| self.now.broker(NodeId(id.parse().ok()?));
        let is_valid = |list: &str| {
            let brokers = list.split(':').map(broker);
            let is_usable =
                |broker: Option<&Broker>| broker.is_some_and(Broker::has_uncordoned_dir);
            brokers.clone().all(is_usable) && brokers.flatten().any(Broker::is_active)
        };
        let why = "some of its brokers are unregistered, cordoned or down";
        (!assignment.split(',').all(is_valid)).then_some(why)
    }

    fn config(&mut self, change: &'e ConfigChange) -> Result<Vec<UndoAction>, NotUndone> {
        let resource = &change.resource;
        let key = &*change.key;
        let values = &change.values;

        let present = match self.topics.get(&*resource.name) {
            Some(Topic::Restored(id)) => Some(*id),
            Some(Topic::Other) => None,
            None => self.now.topic_by_name(&resource.name).map(TopicRef::id),
        };
        if resource.kind == configs::TOPIC && (present.is_none() || present != change.topic_id) {
            return Err(NotUndone::TopicDeleted);
        }
        if key == kraftd_core::keys::SICK_BROKERS {
            return Err(NotUndone::KeptByController);
        }
        if key == MIN_ISR {
            self.check_min_isr(resource, values.before.is_none())?;
        }
        let old = values.before.as_deref();
        if old.is_some_and(|old| !is_settable(self.now, resource.kind, key, old)) {
            return Err(NotUndone::OldValueRejected);
        }

        let target = if *resource == ConfigResource::all_brokers() {
            own::resource_for_default(self.now, key)
        } else {
            resource.clone()
        };
        let now = self.now.config(resource).and_then(|all| all.get(key));
        let value = self.configs.entry((resource.clone(), key));
        let value = value.or_insert_with(|| now.map(str::to_owned));
        restore_value(value, values.map(String::clone), |old| match old {
            Some(old) => Action::SetConfig(target, key.to_owned(), old),
            None => Action::DeleteConfigs(target, vec![key.to_owned()]),
        })
    }

    /// Checks that `min.insync.replicas` can be restored. A change of it clears the eligible leader
    /// replicas (ELR), which may be the only ones with all messages.
    fn check_min_isr(&self, resource: &ConfigResource, removes: bool) -> Result<(), NotUndone> {
        if self.now.features().level(ELR_VERSION) == 0 {
            return Ok(());
        }
        if removes && *resource == ConfigResource::all_brokers() {
            return Err(NotUndone::RequiredByElr);
        }

        let has_elr = |topic: TopicRef<'_>| {
            let mut partitions = topic.partitions();
            partitions.any(|(_, partition)| !partition.elr().is_empty())
        };
        let would_clear = if resource.kind == configs::TOPIC {
            self.now.topic_by_name(&resource.name).is_some_and(has_elr)
        } else {
            let search = || self.now.topics_unordered().any(has_elr);
            *self.has_any_elr.get_or_init(search)
        };
        if would_clear {
            return Err(NotUndone::WouldClearElr);
        }
        Ok(())
    }

    fn acl(&mut self, Pair { before, after }: &'e Pair<Acl>) -> Result<Vec<UndoAction>, NotUndone> {
        let mut actions = Vec::new();
        for (acl, adds) in [(after, false), (before, true)] {
            let Some(acl) = acl else { continue };
            let existed = self.acls.insert(acl, adds);
            if existed.unwrap_or_else(|| self.now.acls().contains(acl)) == adds {
                return Err(NotUndone::AclIsBack { exists: adds });
            }

            let action = if adds {
                Action::AddAcl
            } else {
                Action::RemoveAcl
            };
            actions.push(Ok(action(acl.clone())));
        }
        Ok(actions)
    }
}

/// Resets `value` to `before`, and returns the action that does so in the cluster. Fails if a later
/// change has replaced the value.
fn restore_value(
    value: &mut Option<String>,
    [before, after]: [Option<String>; 2],
    action: impl FnOnce(Option<String>) -> Action,
) -> Result<Vec<UndoAction>, NotUndone> {
    if *value == before {
        return Err(NotUndone::OldValueIsBack);
    }
    if *value != after {
        return Err(NotUndone::ValueChanged { now: value.clone() });
    }
    value.clone_from(&before);
    Ok(vec![Ok(action(before))])
}
