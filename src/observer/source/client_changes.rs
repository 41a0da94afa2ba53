//! The recent changes that can break clients, which `status` shows below its verdict.
//!
//! A running node takes them from its [`Recent`] events. A command finds them during its replay,
//! with a `ChangeScanner`.

use std::collections::{BTreeSet, HashSet};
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
use crate::observer::history::change::{Change, ConfigChange, ConfigKind, Definition, Pair, Style};
use crate::observer::history::client_events::{
    ACL_DENY, ChangeLog, LARGE_TOPIC_PARTITIONS, WINDOW_MS,
};
use crate::observer::history::feed::Event;
use crate::observer::history::filter::is_bookkeeping;
use crate::observer::tree::{iso_time, names};

/// The maximum number of changes that are shown. More lines would bury the verdict, and `kraftd
/// history` has the rest.
const SHOWN_MAX: usize = 3;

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
                    acl_words(added)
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

        // The controller adjusts `min.insync.replicas` in the batch that enables ELR.
        let elr_times: BTreeSet<Timestamp> = events
            .iter()
            .filter(|event| is_of_elr_feature(&event.change))
            .map(|event| event.time)
            .collect();
        let is_for_elr =
            |event: &Event| is_of_broker_min_isr(&event.change) && elr_times.contains(&event.time);

        // A new cluster gets its first feature levels together with its first `metadata.version`.
        let bootstrap = events
            .iter()
            .find(|event| is_first_metadata_version(&event.change));
        let is_initial_level = |event: &Event| {
            matches!(event.change, Change::Feature(..))
                && bootstrap.is_some_and(|first| first.time == event.time)
        };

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
                && !is_for_elr(event)
                && !is_initial_level(event)
                && !is_of_restored_acl(&event.change, image.acls())
                && concerns(&event.change, scope)
        });
        let newest = selected.by_ref().take(SHOWN_MAX);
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
fn is_of_restored_acl(change: &Change, acls: &Acls) -> bool {
    let Change::Acl(_, acl) = change else {
        return false;
    };
    let exists = |deleted| acls.contains(deleted);
    acl.after.is_none() && acl.before.as_ref().is_some_and(exists)
}

fn is_of_elr_feature(change: &Change) -> bool {
    matches!(change, Change::Feature(name, _) if name == ELR_VERSION)
}

fn is_first_metadata_version(change: &Change) -> bool {
    matches!(change, Change::Feature(name, levels)
        if name == METADATA_VERSION && levels.before.is_none())
}

fn is_of_broker_min_isr(change: &Change) -> bool {
    matches!(change, Change::Config(config)
        if config.resource.kind == configs::BROKER && config.key == MIN_ISR)
}

/// Whether the change concerns the scope: by the filters of `kraftd history`, or as a feature level
/// or a cluster-wide default that applies to it.
fn concerns(change: &Change, scope: Scope<'_>) -> bool {
    let default_key = match change {
        Change::Config(config) if config.resource == ConfigResource::all_brokers() => {
            Some(config.key.as_str())
        }
        _ => None,
    };

    match scope {
        Scope::Cluster => true,
        _ if matches!(change, Change::Feature(..)) => true,
        Scope::Topic(name) => {
            change.is_about_topic(name) || default_key.is_some_and(is_topic_default)
        }
        Scope::Broker(id) => change.is_about_broker(id) || default_key.is_some(),
    }
}

/// Whether topics inherit this broker config.
fn is_topic_default(key: &str) -> bool {
    TOPIC_KEYS
        .iter()
        .any(|known| known.fallbacks.contains(&key))
}

/// The words for a change that needs no facts besides itself.
fn summary(change: &Change) -> String {
    // These words have escaped values, and no secret.
    let values = || change.text(Style::Line);

    match change {
        Change::Acl(_, acl) => match (&acl.before, &acl.after) {
            (_, Some(added)) => format!("ACL added: {}", acl_words(added)),
            (Some(deleted), None) => format!("ACL deleted: {}", acl_words(deleted)),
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
            format!("{}: {} {}", owner(config), quote(&config.key), values())
        }
        Change::Feature(name, _) => format!("feature {} {}", quote(name), values()),
        _ => values(),
    }
}

/// An ACL without the usual pattern type and host.
fn acl_words(acl: &Acl) -> String {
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

fn owner(config: &ConfigChange) -> String {
    if config.resource == ConfigResource::all_brokers() {
        return "all brokers".to_owned();
    }

    let kind = names::config_kind(config.resource.kind);
    let noun = kind.to_lowercase().replace('_', " ");
    format!("{noun} {}", quote(&config.resource.name))
}
