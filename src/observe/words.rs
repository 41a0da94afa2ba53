//! The clauses for changes of brokers, partitions and other entries with fields.

use super::described::{Clause, LeaderChange};
use super::names;
use crate::image::diff::{BrokerField, Change, PartitionField};
use crate::image::{Acl, Broker, Controller, Endpoint, Partition};
use crate::types::{NodeId, PartitionId, Uuid, ids};

pub(super) fn words(text: &str) -> Clause {
    Clause::Words(text.to_owned())
}

fn field(name: &str, old: impl ToString, new: impl ToString) -> Clause {
    Clause::Field(name.to_owned(), old.to_string(), new.to_string())
}

/// Broker ids separated by commas.
fn numbers(list: &[i32]) -> String {
    if list.is_empty() {
        return "none".to_owned();
    }
    super::text::numbers(list)
}

/// The first word for an added entry, the second for a removed one, else the third.
pub(super) fn presence<K, V>(
    change: &Change<K, V>,
    [added, removed, changed]: [&str; 3],
) -> String {
    let word = match (&change.before, &change.after) {
        (None, _) => added,
        (_, None) => removed,
        _ => changed,
    };
    word.to_owned()
}

pub(super) fn partition(change: &Change<PartitionId, Partition<'_>>) -> Vec<Clause> {
    let text = match (change.before, change.after) {
        (Some(before), Some(after)) => return changed_partition(before, after),
        (None, Some(after)) => {
            let replicas = numbers(after.replicas());
            match after.leader() {
                -1 => format!("added: no leader, replicas {replicas}"),
                id => format!("added: leader {id}, replicas {replicas}"),
            }
        }
        (Some(before), None) => format!("removed: replicas {}", numbers(before.replicas())),
        (None, None) => return Vec::new(),
    };
    vec![Clause::Predicate(text)]
}

fn changed_partition(a: Partition<'_>, b: Partition<'_>) -> Vec<Clause> {
    use PartitionField as F;
    let mut fields = F::between(a, b);
    fields.sort_by_key(|it| !matches!(it, F::Leader | F::LeaderEpoch));
    let list = |name: &str, old: &[i32], new: &[i32]| field(name, numbers(old), numbers(new));
    let clauses = fields.iter().filter_map(|it| {
        Some(match it {
            F::Leader => Clause::Leader(LeaderChange {
                ids: (a.leader(), b.leader()),
                epochs: (a.leader_epoch(), b.leader_epoch()),
                is_unclean: b.leader() != -1 && a.is_unclean_election(b.leader(), b.recovering()),
            }),
            F::LeaderEpoch if fields.contains(&F::Leader) => return None,
            F::LeaderEpoch => field("leader epoch", a.leader_epoch(), b.leader_epoch()),
            F::Isr => list(isr_change(a.isr(), b.isr()), a.isr(), b.isr()),
            F::Replicas => list("replicas", a.replicas(), b.replicas()),
            F::Adding => list("adding", a.adding(), b.adding()),
            F::Removing => list("removing", a.removing(), b.removing()),
            F::Elr => list("ELR", a.elr(), b.elr()),
            F::LastKnownElr => list("last known ELR", a.last_known_elr(), b.last_known_elr()),
            F::Directories => directories(&a.directories(), &b.directories()),
            F::Recovering if b.recovering() => words("recovering from unclean election"),
            F::Recovering => words("recovered"),
            // Every change increments the partition epoch, so it is shown only if it is the only
            // one.
            F::PartitionEpoch if fields.len() > 1 => return None,
            F::PartitionEpoch => field("partition epoch", a.partition_epoch(), b.partition_epoch()),
        })
    });
    clauses.collect()
}

fn isr_change(old: &[i32], new: &[i32]) -> &'static str {
    let lost = old.iter().any(|id| !new.contains(id));
    let won = new.iter().any(|id| !old.contains(id));
    match (lost, won) {
        (true, false) => "ISR shrank",
        (false, true) => "ISR grew",
        (true, true) => "ISR changed",
        (false, false) => "ISR reordered",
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

fn directories(old: &[Uuid], new: &[Uuid]) -> Clause {
    field("directories", uuids(old), uuids(new))
}

pub(super) fn broker(change: &Change<NodeId, &Broker>) -> Vec<Clause> {
    let text = match (change.before, change.after) {
        (Some(before), Some(after)) => return changed_broker(before, after),
        (None, Some(after)) => {
            let state = if after.fenced { "fenced" } else { "unfenced" };
            format!("registered, epoch {}, {state}", after.epoch)
        }
        (Some(before), None) => format!("unregistered, had epoch {}", before.epoch),
        (None, None) => return Vec::new(),
    };
    vec![Clause::Predicate(text)]
}

fn changed_broker(a: &Broker, b: &Broker) -> Vec<Clause> {
    use BrokerField as F;
    let rack = |broker: &Broker| broker.rack.clone().unwrap_or_else(|| "none".to_owned());
    let cordoned = |it: &Broker| {
        it.cordoned
            .as_deref()
            .map_or_else(|| "unknown".to_owned(), uuids)
    };
    // Every new registration resets these.
    let is_reset = |field: &F| match field {
        F::InControlledShutdown => !b.in_controlled_shutdown,
        F::Cordoned => b.cordoned.is_none(),
        _ => false,
    };
    let mut fields = F::between(a, b);
    fields.retain(|it| a.epoch == b.epoch || !is_reset(it));
    let clauses = fields.into_iter().map(|it| match it {
        F::Epoch => field("registered again, epoch", a.epoch, b.epoch),
        F::Incarnation => Clause::Incarnation(a.incarnation, b.incarnation),
        F::Endpoints => listeners(&a.endpoints, &b.endpoints),
        F::Features => words("supported features changed"),
        F::Rack => field("rack", rack(a), rack(b)),
        F::Fenced if b.fenced => Clause::Fenced,
        F::Fenced => words("unfenced"),
        F::InControlledShutdown if b.in_controlled_shutdown => words("controlled shutdown started"),
        F::InControlledShutdown => words("controlled shutdown ended"),
        F::IsMigrating if b.is_migrating => words("migrating"),
        F::IsMigrating => words("no longer migrating"),
        F::Directories => directories(&a.directories, &b.directories),
        F::Cordoned => field("cordoned directories", cordoned(a), cordoned(b)),
    });
    clauses.collect()
}

fn listeners(a: &[Endpoint], b: &[Endpoint]) -> Clause {
    let shown = super::text::listeners;
    field("listeners", shown(a), shown(b))
}

pub(super) fn controller(change: &Change<NodeId, &Controller>) -> Vec<Clause> {
    let (Some(a), Some(b)) = (change.before, change.after) else {
        let word = presence(change, ["registered", "unregistered", ""]);
        return vec![Clause::Predicate(word)];
    };
    let mut clauses = Vec::new();
    if a.incarnation != b.incarnation {
        clauses.push(Clause::RegisteredAgain(a.incarnation, b.incarnation));
    }
    if a.endpoints != b.endpoints {
        clauses.push(listeners(&a.endpoints, &b.endpoints));
    }
    if a.features != b.features {
        clauses.push(words("supported features changed"));
    }
    if a.zk_migration_ready != b.zk_migration_ready {
        clauses.push(words("readiness for a migration from ZooKeeper changed"));
    }
    clauses
}

pub(super) fn acl(change: &Change<Uuid, &Acl>) -> Clause {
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
        (None, Some(after)) => Clause::Words(format!("added: {after}")),
        (Some(before), None) => Clause::Words(format!("removed: {before}")),
        (before, after) => Clause::Value(before, after.unwrap_or_default()),
    }
}
