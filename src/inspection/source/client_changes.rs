//! The recent changes that can break clients, which `status` shows below its verdict.
//!
//! A running node takes them from its [`Recent`] events. A command finds them during its replay,
//! with a `ChangeScanner`.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use kraftd_core::image::{Acl, Acls, ConfigResource, Image, configs};
use kraftd_core::keys::{MIN_ISR, TOPIC_KEYS};
use kraftd_core::types::features::{ELR_VERSION, METADATA_VERSION};
use kraftd_core::types::format::{clock, count, number};
use kraftd_core::types::{Offset, Timestamp, quote};
use kraftd_diagnosis::Scope;
use serde_json::{Value, json};

use super::observation::Observation;
use super::recent::Recent;
use crate::inspection::history::change::{
    Change, ConfigChange, ConfigKind, Definition, Pair, Style,
};
use crate::inspection::history::client_events::{
    ACL_DENY, ChangeLog, LARGE_TOPIC_PARTITIONS, WINDOW_MS,
};
use crate::inspection::history::feed::Event;
use crate::inspection::history::filter::is_bookkeeping;
use crate::inspection::tree::{iso_time, names};

/// The maximum number of changes that are shown. More lines would bury the verdict, and `kraftd
/// history` has the rest.
const SHOWN_CHANGES_MAX: usize = 3;

impl ChangeLog {
    /// The events that a node keeps. `started` is the start of its process.
    pub fn of_node(recent: &Recent, started: Timestamp) -> Self {
        let events = recent.without_partitions();

        let before_start = match recent.start() {
            Some(start) if start.offset == Offset::ZERO => None,
            Some(start) => Some(start.time),
            // The node has not read the log from before its start.
            None => Some(started),
        };
        let last_gap = events
            .iter()
            .rfind(|event| matches!(event.change, Change::Gap(..)));
        let missing_until = before_start.max(last_gap.map(|gap| gap.time));

        Self {
            events,
            missing_until,
        }
    }

    /// The changes to show beside a verdict about `seen`. `None` without the metadata log.
    pub fn recent(&self, seen: &Observation, scope: Scope<'_>) -> Option<RecentChanges> {
        let position = seen.position()?;
        // A node that has never reached a leader has applied no record.
        if position.offset < Offset::ZERO {
            return None;
        }

        // A node's events can be ahead of the image that the verdict is about.
        let applied = self
            .events
            .partition_point(|event| event.offset <= position.offset);
        Some(RecentChanges::select(
            &self.events[..applied],
            self.missing_until,
            seen.image(),
            scope,
            seen.subject().as_of,
        ))
    }
}

/// The changes within `WINDOW_MS` that can break clients.
#[derive(Clone, Debug)]
pub struct RecentChanges {
    /// The changes to show, the newest first.
    pub shown: Vec<RecentChange>,
    /// The number of further changes that are known, but not shown.
    more: usize,
    /// All changes after this time are known.
    since: Timestamp,
    /// Whether `since` is the start of the window.
    is_complete: bool,
}

/// One line of the list.
#[derive(Clone, Debug)]
pub struct RecentChange {
    pub event: Arc<Event>,
    /// For a created or deleted topic: the partitions of the topic that has its name now.
    present_partitions: Option<usize>,
}

impl RecentChange {
    fn new(event: &Arc<Event>, image: &Image) -> Self {
        let present_topic = match &event.change {
            Change::Topic(name, _) => image.topic_by_name(name),
            _ => None,
        };
        Self {
            event: Arc::clone(event),
            present_partitions: present_topic.map(|topic| topic.partition_count()),
        }
    }

    /// The change in few words. Names from the cluster are escaped, and cut if they are very long.
    pub fn summary(&self) -> String {
        match &self.event.change {
            Change::Topic(name, topic) => self.topic_summary(name, topic),
            Change::Acl(_, acl) => match &acl.after {
                Some(added) if self.event.adds_first_acl => format!(
                    "ACL added: {}; as the first ACL of its resource, it locks out all others if \
                     allow.everyone.if.no.acl.found=true",
                    short_acl_text(added)
                ),
                _ => summary(&self.event.change),
            },
            other => summary(other),
        }
    }

    fn topic_summary(&self, name: &str, topic: &Pair<Definition>) -> String {
        let name = quote(name);
        let Some(deleted) = &topic.before else {
            let partitions = topic.after.as_ref().map_or(0, |created| created.partitions);
            let partitions = count(partitions, "partition");
            return format!("topic {name} created with {partitions}");
        };
        let Some(present) = self.present_partitions else {
            return format!("topic {name} deleted");
        };

        // With another number of partitions, producers send a key to another partition.
        let comparison = if present == deleted.partitions {
            "as before".to_owned()
        } else {
            format!("instead of {}", number(deleted.partitions))
        };
        let partitions = count(present, "partition");
        format!("topic {name} deleted; it exists again, with {partitions} {comparison}")
    }
}

impl RecentChanges {
    /// Selects from `events`, of which the oldest is first. The window ends at `end`, when the
    /// cluster has `image`.
    pub(super) fn select(
        events: &[Arc<Event>],
        missing_until: Option<Timestamp>,
        image: &Image,
        scope: Scope<'_>,
        end: Timestamp,
    ) -> Self {
        let window_start = Timestamp(end.0.saturating_sub(WINDOW_MS));
        let since = missing_until.map_or(window_start, |time| time.max(window_start));

        let automatic = AutomaticChanges::of(events);
        let concern = ScopeFilter::new(events, image, scope);

        // An ACL that returns after its deletion restores the former access.
        let in_window = events.iter().filter(|event| event.time >= window_start);
        let deleted_acls: HashSet<&Acl> = in_window
            .filter_map(|event| match &event.change {
                Change::Acl(_, acl) => acl.before.as_ref(),
                _ => None,
            })
            .collect();
        let locks_others_out = |event: &Event| match &event.change {
            Change::Acl(_, acl) if event.adds_first_acl => {
                let is_restored =
                    |added| deleted_acls.contains(added) && image.acls().contains(added);
                !acl.after.as_ref().is_some_and(is_restored)
            }
            _ => false,
        };

        let mut selected = events.iter().rev().filter(|event| {
            event.time >= window_start
                && (can_break_clients(&event.change) || locks_others_out(event))
                && !automatic.has(event)
                && !deletes_restored_acl(&event.change, image.acls())
                && (concern.is_own(&event.change) || concern.is_inherited(event))
        });
        let newest = selected.by_ref().take(SHOWN_CHANGES_MAX);
        let shown = newest
            .map(|event| RecentChange::new(event, image))
            .collect();

        Self {
            shown,
            more: selected.count(),
            since,
            is_complete: since == window_start,
        }
    }

    /// The words for the changes that are not shown, such as "2 more". `None` if all are shown.
    pub fn more(&self) -> Option<String> {
        if self.more == 0 {
            return None;
        }

        let bound = if self.is_complete { "" } else { "at least " };
        Some(format!("{bound}{} more", number(self.more)))
    }

    /// A sentence that says since when the changes are known. `None` if they are known for the
    /// whole window.
    pub fn limit(&self, now: Timestamp) -> Option<String> {
        if self.is_complete {
            return None;
        }

        let since = clock(self.since, now);
        if self.shown.is_empty() {
            Some(format!(
                "Recent changes affecting clients: none since {since}; older ones unknown."
            ))
        } else {
            Some(format!("Changes before {since} may be missing."))
        }
    }

    /// The value of `recentChanges` in the status document.
    pub fn json(&self) -> Value {
        let changes = self.shown.iter().map(|shown| {
            let event = &shown.event;
            json!({
                "offset": event.offset.0,
                "time": iso_time(event.time),
                "type": event.change.kind(),
                "path": event.change.path(),
                "text": shown.summary(),
            })
        });

        json!({
            "changes": Value::from_iter(changes),
            "more": self.more,
            "since": iso_time(self.since),
            "complete": self.is_complete,
        })
    }
}

/// The changes of features and cluster-wide configs that affect the topic or broker in `scope`, and
/// can break its clients. Unlike [`RecentChanges`], this has no age limit. `events` has the oldest
/// first, and `image` is the state after the last one.
pub fn inherited_changes<'e>(
    events: &'e [Arc<Event>],
    image: &Image,
    scope: Scope<'_>,
) -> Vec<&'e Event> {
    let automatic = AutomaticChanges::of(events);
    let concern = ScopeFilter::new(events, image, scope);
    let is_listed = |event: &&Event| {
        concern.is_inherited(event) && can_break_clients(&event.change) && !automatic.has(event)
    };
    events.iter().map(Arc::as_ref).filter(is_listed).collect()
}

/// Recognizes the changes that the controller makes without a request for them.
struct AutomaticChanges {
    /// The controller adjusts `min.insync.replicas` in the batch that enables ELR.
    elr_times: BTreeSet<Timestamp>,
    /// A new cluster gets its first feature levels together with its first `metadata.version`.
    bootstrap_time: Option<Timestamp>,
}

impl AutomaticChanges {
    fn of(events: &[Arc<Event>]) -> Self {
        let times_of = |is_wanted: fn(&Change) -> bool| {
            let wanted = events.iter().filter(move |event| is_wanted(&event.change));
            wanted.map(|event| event.time)
        };
        Self {
            elr_times: times_of(changes_elr_feature).collect(),
            bootstrap_time: times_of(is_first_metadata_version).next(),
        }
    }

    fn has(&self, event: &Event) -> bool {
        match &event.change {
            Change::Feature(..) => self.bootstrap_time == Some(event.time),
            change => changes_broker_min_isr(change) && self.elr_times.contains(&event.time),
        }
    }
}

fn can_break_clients(change: &Change) -> bool {
    match change {
        Change::Acl(_, acl) => {
            let is_denial = |added: &Acl| added.permission_type == ACL_DENY;
            acl.after.as_ref().is_none_or(is_denial)
        }
        // After the removal of a quota, a lower default can apply.
        Change::Quota(..) => true,
        // A feature level selects the protocols for groups, transactions and replication.
        Change::Feature(..) => true,
        Change::Scram(_, credential) => credential.before.is_some(),
        Change::Topic(_, topic) => {
            let is_large = |created: &Definition| created.partitions >= LARGE_TOPIC_PARTITIONS;
            topic.after.as_ref().is_none_or(is_large)
        }
        Change::Config(config) => {
            // kraftd removes the configs of a deleted topic with separate records.
            let lacks_topic = config.resource.kind == configs::TOPIC && config.topic_id.is_none();
            config.kind != ConfigKind::WithTopic && !lacks_topic && !is_bookkeeping(&config.key)
        }
        _ => false,
    }
}

/// Whether the change deletes an ACL that exists again. The list does not show its return, so the
/// deletion would be a false lead.
fn deletes_restored_acl(change: &Change, acls: &Acls) -> bool {
    let Change::Acl(_, acl) = change else {
        return false;
    };
    let exists = |deleted| acls.contains(deleted);
    acl.after.is_none() && acl.before.as_ref().is_some_and(exists)
}

fn changes_elr_feature(change: &Change) -> bool {
    matches!(change, Change::Feature(name, _) if name == ELR_VERSION)
}

fn is_first_metadata_version(change: &Change) -> bool {
    matches!(change, Change::Feature(name, levels)
        if name == METADATA_VERSION && levels.before.is_none())
}

fn changes_broker_min_isr(change: &Change) -> bool {
    matches!(change, Change::Config(config)
        if config.resource.kind == configs::BROKER && config.key == MIN_ISR)
}

/// Selects the changes that affect a scope: the cluster, one topic or one broker.
struct ScopeFilter<'a> {
    scope: Scope<'a>,
    /// The configs that the topic or broker sets itself, each with the offset since which it does.
    /// That is zero if it has had the config since its creation, or since before the events.
    overrides: HashMap<&'a str, Offset>,
}

impl<'a> ScopeFilter<'a> {
    fn new(events: &[Arc<Event>], image: &'a Image, scope: Scope<'a>) -> Self {
        let resource = match scope {
            Scope::Cluster => None,
            Scope::Topic(name) => Some(ConfigResource::topic(name)),
            Scope::Broker(id) => Some(ConfigResource::broker(id)),
        };
        let configs = resource.as_ref().and_then(|own| image.config(own));
        let configs = configs.into_iter().flat_map(|configs| configs.iter());
        let mut overrides = HashMap::from_iter(configs.map(|(key, _)| (key, Offset::ZERO)));

        for event in events {
            if let Change::Config(config) = &event.change
                && Some(&config.resource) == resource.as_ref()
                && config.values.before.is_none()
                && config.kind != ConfigKind::WithTopic
                && let Some(since) = overrides.get_mut(config.key.as_str())
            {
                *since = event.offset;
            }
        }
        Self { scope, overrides }
    }

    /// Whether the filters of `kraftd history` select the change for the scope.
    fn is_own(&self, change: &Change) -> bool {
        match self.scope {
            Scope::Cluster => true,
            Scope::Topic(name) => change.is_about_topic(name),
            Scope::Broker(id) => change.is_about_broker(id.0),
        }
    }

    /// Whether the event changes a feature level, or a cluster-wide default that has applied to the
    /// topic or broker at some time since.
    fn is_inherited(&self, event: &Event) -> bool {
        let default_key = match &event.change {
            Change::Feature(..) => return true,
            Change::Config(config) if config.resource == ConfigResource::all_brokers() => {
                config.key.as_str()
            }
            _ => return false,
        };

        // A later override does not take back what the default has done, such as deleting messages.
        let has_applied = |key| (self.overrides.get(key)).is_none_or(|since| *since > event.offset);
        match self.scope {
            Scope::Topic(_) => TOPIC_KEYS
                .iter()
                .any(|known| known.fallbacks.contains(&default_key) && has_applied(known.name)),
            Scope::Cluster | Scope::Broker(_) => has_applied(default_key),
        }
    }
}

/// The words for a change that needs no facts besides itself.
fn summary(change: &Change) -> String {
    // These words have escaped values, and no secret.
    let values = || change.text(Style::Line);

    match change {
        Change::Acl(_, acl) => match (&acl.before, &acl.after) {
            (_, Some(added)) => format!("ACL added: {}", short_acl_text(added)),
            (Some(deleted), None) => format!("ACL deleted: {}", short_acl_text(deleted)),
            (None, None) => values(),
        },
        Change::Quota(entity, key, quota) => {
            let entity = quote(&names::quota_entity(entity));
            let values = match (quota.before, quota.after) {
                (Some(old), Some(new)) => format!("{old} -> {new}"),
                (None, Some(new)) => format!("set to {new}"),
                (_, None) => "removed".to_owned(),
            };
            format!("quota of {entity}: {} {values}", quote(key))
        }
        Change::Scram((user, mechanism), credential) => {
            let verb = if credential.after.is_some() {
                "changed"
            } else {
                "deleted"
            };
            let mechanism = names::scram_mechanism(*mechanism);
            format!("{mechanism} credentials of {} {verb}", quote(user))
        }
        Change::Config(config) => {
            format!(
                "{}: {} {}",
                resource_label(config),
                quote(&config.key),
                values()
            )
        }
        Change::Feature(name, _) => format!("feature {} {}", quote(name), values()),
        _ => values(),
    }
}

/// An ACL without the usual pattern type and host.
fn short_acl_text(acl: &Acl) -> String {
    let mut words = format!(
        "{} {} {} on {} {}",
        quote(&acl.principal),
        names::acl_permission(acl.permission_type),
        names::acl_operation(acl.operation),
        names::acl_resource_type(acl.resource_type),
        quote(&acl.resource_name),
    );

    if acl.is_prefixed() {
        words += " (PREFIXED)";
    }
    if acl.host != "*" {
        words += &format!(" from {}", quote(&acl.host));
    }
    words
}

fn resource_label(config: &ConfigChange) -> String {
    if config.resource == ConfigResource::all_brokers() {
        return "all brokers".to_owned();
    }

    let kind = names::config_kind(config.resource.kind);
    let noun = kind.to_lowercase().replace('_', " ");
    format!("{noun} {}", quote(&config.resource.name))
}
