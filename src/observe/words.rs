//! Descriptions of changes of brokers, partitions and other entries with fields.

use super::names;
pub(super) use super::text::one_line;
use crate::image::diff::{BrokerField, Change, PartitionField, TopicChange, TopicChangeKind};
use crate::image::{Acl, Broker, Controller, Endpoint, Partition};
use crate::types::{NodeId, PartitionId, Uuid, counted, ids};

/// Marks the change of a leader that may lose acknowledged messages.
pub(super) const UNCLEAN: &str = " in an unclean election";

/// Broker ids separated by commas.
fn numbers(list: &[i32]) -> String {
    if list.is_empty() {
        return "none".to_owned();
    }
    super::text::numbers(list)
}

/// The text for an entry that exists in only one of the images.
pub(super) fn presence<'w, K, V>(
    change: &Change<K, V>,
    added: &'w str,
    removed: &'w str,
) -> Option<&'w str> {
    match (&change.before, &change.after) {
        (None, _) => Some(added),
        (_, None) => Some(removed),
        _ => None,
    }
}

/// The text for a created, deleted or recreated topic.
pub(super) fn topic(change: &TopicChange<'_>) -> String {
    let of = |topic: crate::image::TopicRef<'_>| {
        let partitions = counted(topic.partition_count(), "partition");
        format!("{partitions}, id {}", ids::base64url(topic.id()))
    };
    let (before, after) = (change.before.map(of), change.after.map(of));
    match (change.kind(), before, after) {
        (TopicChangeKind::Created, _, Some(after)) => format!("topic created, {after}"),
        (TopicChangeKind::Deleted, Some(before), _) => format!("topic deleted, had {before}"),
        (_, Some(before), Some(after)) => {
            format!("topic deleted and created again: {before} -> {after}")
        }
        _ => String::new(),
    }
}

/// The text for a changed partition.
pub(super) fn partition(change: &Change<PartitionId, Partition<'_>>) -> String {
    match (change.before, change.after) {
        (Some(before), Some(after)) => changed_partition(before, after),
        (None, Some(after)) => format!(
            "partition added: {}, replicas {}",
            leader_of(after),
            numbers(after.replicas())
        ),
        (Some(before), None) => {
            format!("partition removed: replicas {}", numbers(before.replicas()))
        }
        (None, None) => String::new(),
    }
}

fn leader_of(partition: Partition<'_>) -> String {
    match partition.leader() {
        -1 => "no leader".to_owned(),
        id => format!("leader {id}"),
    }
}

fn changed_partition(a: Partition<'_>, b: Partition<'_>) -> String {
    let fields = PartitionField::between(a, b);
    let list = |what: &str, old: &[i32], new: &[i32]| {
        format!("{what} {} -> {}", numbers(old), numbers(new))
    };
    let mut texts = Vec::new();
    for field in &fields {
        let words = match field {
            PartitionField::Leader => leader_words(a, b),
            PartitionField::LeaderEpoch if fields.contains(&PartitionField::Leader) => continue,
            PartitionField::LeaderEpoch => {
                format!("leader epoch {} -> {}", a.leader_epoch(), b.leader_epoch())
            }
            PartitionField::Isr => {
                let verb = set_change(a.isr(), b.isr());
                list(&format!("ISR {verb}"), a.isr(), b.isr())
            }
            PartitionField::Replicas => list("replicas", a.replicas(), b.replicas()),
            PartitionField::Adding => list("adding", a.adding(), b.adding()),
            PartitionField::Removing => list("removing", a.removing(), b.removing()),
            PartitionField::Elr => list("ELR", a.elr(), b.elr()),
            PartitionField::LastKnownElr => {
                list("last known ELR", a.last_known_elr(), b.last_known_elr())
            }
            PartitionField::Directories => {
                format!(
                    "directories {} -> {}",
                    uuids(a.directories()),
                    uuids(b.directories())
                )
            }
            PartitionField::Recovering if b.recovering() => {
                "recovering from unclean election".to_owned()
            }
            PartitionField::Recovering => "recovered".to_owned(),
            // Every change increments the partition epoch, so it is shown only if it is the only
            // one.
            PartitionField::PartitionEpoch if fields.len() > 1 => continue,
            PartitionField::PartitionEpoch => {
                format!(
                    "partition epoch {} -> {}",
                    a.partition_epoch(),
                    b.partition_epoch()
                )
            }
        };
        texts.push(words);
    }
    texts.sort_by_key(|text| !text.starts_with("leader"));
    texts.join("; ")
}

fn leader_words(a: Partition<'_>, b: Partition<'_>) -> String {
    let how = match a.is_unclean_election(b.leader(), b.recovering()) {
        true => UNCLEAN,
        false => "",
    };
    let what = match (a.leader(), b.leader()) {
        (-1, new) => format!("leader {new} elected{how}, had none"),
        (old, -1) => format!("leader {old} lost, has none"),
        (old, new) => format!("leader moved from {old} to {new}{how}"),
    };
    match (a.leader_epoch(), b.leader_epoch()) {
        (old, new) if old == new => what,
        (old, new) => format!("{what}, leader epoch {old} -> {new}"),
    }
}

/// Describes how a set changed.
fn set_change(old: &[i32], new: &[i32]) -> &'static str {
    let lost = old.iter().any(|id| !new.contains(id));
    let won = new.iter().any(|id| !old.contains(id));
    match (lost, won) {
        (true, false) => "shrank",
        (false, true) => "grew",
        (true, true) => "changed",
        (false, false) => "reordered",
    }
}

fn uuids(list: &[Uuid]) -> String {
    let texts: Vec<String> = list.iter().map(|id| ids::base64url(*id)).collect();
    if texts.is_empty() {
        "none".to_owned()
    } else {
        texts.join(",")
    }
}

/// The text for a changed broker.
pub(super) fn broker(change: &Change<NodeId, &Broker>) -> String {
    match (change.before, change.after) {
        (Some(before), Some(after)) => changed_broker(before, after),
        (None, Some(after)) => {
            let state = if after.fenced { "fenced" } else { "unfenced" };
            format!("broker registered, epoch {}, {state}", after.epoch)
        }
        (Some(before), None) => format!("broker unregistered, had epoch {}", before.epoch),
        (None, None) => String::new(),
    }
}

fn changed_broker(a: &Broker, b: &Broker) -> String {
    let either = |is: bool, yes: &str, no: &str| (if is { yes } else { no }).to_owned();
    let rack = |broker: &Broker| broker.rack.clone().unwrap_or_else(|| "none".to_owned());
    let cordoned = |it: &Broker| {
        it.cordoned
            .as_deref()
            .map_or_else(|| "unknown".to_owned(), uuids)
    };
    let each = BrokerField::between(a, b)
        .into_iter()
        .map(|field| match field {
            BrokerField::Epoch => format!("registered again, epoch {} -> {}", a.epoch, b.epoch),
            BrokerField::Incarnation => format!(
                "incarnation {} -> {}",
                ids::base64url(a.incarnation),
                ids::base64url(b.incarnation)
            ),
            BrokerField::Endpoints => listeners(&a.endpoints, &b.endpoints),
            BrokerField::Features => "supported features changed".to_owned(),
            BrokerField::Rack => format!("rack {} -> {}", rack(a), rack(b)),
            BrokerField::Fenced => either(b.fenced, "fenced", "unfenced"),
            BrokerField::InControlledShutdown => either(
                b.in_controlled_shutdown,
                "controlled shutdown started",
                "controlled shutdown ended",
            ),
            BrokerField::IsMigrating => either(b.is_migrating, "migrating", "no longer migrating"),
            BrokerField::Directories => {
                format!(
                    "directories {} -> {}",
                    uuids(&a.directories),
                    uuids(&b.directories)
                )
            }
            BrokerField::Cordoned => {
                format!("cordoned directories {} -> {}", cordoned(a), cordoned(b))
            }
        });
    each.collect::<Vec<_>>().join("; ")
}

fn listeners(a: &[Endpoint], b: &[Endpoint]) -> String {
    let shown = super::text::listeners;
    format!("listeners {} -> {}", shown(a), shown(b))
}

/// The text for a changed controller.
pub(super) fn controller(change: &Change<NodeId, &Controller>) -> String {
    let (Some(a), Some(b)) = (change.before, change.after) else {
        let word = presence(change, "controller registered", "controller unregistered");
        return word.unwrap_or_default().to_owned();
    };
    let mut texts = Vec::new();
    if a.incarnation != b.incarnation {
        let (old, new) = (ids::base64url(a.incarnation), ids::base64url(b.incarnation));
        texts.push(format!("registered again, incarnation {old} -> {new}"));
    }
    if a.endpoints != b.endpoints {
        texts.push(listeners(&a.endpoints, &b.endpoints));
    }
    if a.features != b.features {
        texts.push("supported features changed".to_owned());
    }
    if a.zk_migration_ready != b.zk_migration_ready {
        texts.push("readiness for a migration from ZooKeeper changed".to_owned());
    }
    texts.join("; ")
}

/// The text for a changed access control entry.
pub(super) fn acl(change: &Change<Uuid, &Acl>) -> String {
    let of = |acl: &Acl| {
        format!(
            "{} {} {} on {} {} ({}) from {}",
            acl.principal,
            names::acl_permission(acl.permission_type),
            names::acl_operation(acl.operation),
            names::acl_resource_type(acl.resource_type),
            acl.resource_name,
            names::acl_pattern_type(acl.pattern_type),
            acl.host
        )
    };
    match (change.before.map(of), change.after.map(of)) {
        (None, Some(after)) => format!("added: {after}"),
        (Some(before), None) => format!("removed: {before}"),
        (before, after) => {
            format!(
                "{} -> {}",
                before.unwrap_or_default(),
                after.unwrap_or_default()
            )
        }
    }
}
