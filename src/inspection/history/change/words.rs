//! A change in words.

use std::collections::HashSet;

use kraftd_core::image::diff::{BrokerField, PartitionField};
use kraftd_core::image::{Acl, Broker, Controller, Endpoint};
use kraftd_core::types::format::{as_duration, count, list};
use kraftd_core::types::ids::base64url;
use kraftd_core::types::{OneLine, Uuid, counted, quote};
use serde_json::Value;

use super::{Change, ConfigKind, Definition, Pair, PartitionChange, broker_fields};
use crate::inspection::tree::secrets::REDACTED;
use crate::inspection::tree::{names, text};

/// How much a line shows of a long value before its first difference.
const CONTEXT_CHARS: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// A complete text, for `diff` and JSON.
    Full,
    /// A short text that follows the name of the entry, without random ids and leader epochs.
    Line,
}

impl Change {
    pub fn json(&self) -> Value {
        let mut fields = self.fields();
        fields["text"] = self.text(Style::Full).into();
        fields
    }

    pub fn text(&self, style: Style) -> String {
        let is_full = style == Style::Full;
        let join = |clauses: Vec<String>| clauses.join(if is_full { "; " } else { ", " });

        // The predicate follows the entry's kind, as in "broker registered".
        let predicate = match self {
            Self::Broker(_, states) => match states.both() {
                Some((a, b)) => return join(changed_broker(a, b, is_full)),
                None => added_or_removed_broker(states),
            },
            Self::Controller(_, states) => match states.both() {
                Some((a, b)) => return join(changed_controller(a, b, is_full)),
                None => change_verb(states, ["registered", "unregistered", ""]),
            },
            Self::Partition(partition) if partition.values.both().is_some() => {
                return join(changed_partition(partition, is_full));
            }
            Self::Partition(partition) => added_or_removed_partition(partition),
            Self::Topic(_, states) if is_full => full_topic_text(states),
            Self::Topic(_, states) => short_topic_text(states),
            Self::Token(_, states) => {
                change_verb(states, ["created", "removed", "renewed or changed"])
            }
            _ => return self.text_without_subject(style),
        };

        if is_full {
            format!("{} {predicate}", self.kind())
        } else {
            predicate
        }
    }

    /// The text of a change whose words need no subject.
    fn text_without_subject(&self, style: Style) -> String {
        match self {
            Self::Config(config) if config.kind == ConfigKind::Plain && style == Style::Line => {
                let short =
                    || value_change(config.values.map(|text| short_value(&config.key, text)));
                let both = config.values.both();
                let long = both.and_then(|(old, new)| long_value_diff(old, new));
                long.unwrap_or_else(short)
            }
            Self::Acl(_, acls) => match acls.map(acl_text) {
                [None, Some(new)] => format!("added: {new}"),
                [Some(old), None] => format!("removed: {old}"),
                both => value_change(both),
            },
            Self::Scram(_, states) => {
                let verb = change_verb(states, ["set", "removed", "changed"]);
                format!("credential {verb}")
            }
            Self::Leader(id, epoch) => format!("controller {id} leads epoch {epoch}"),
            Self::KraftVersion(level) => format!("kraft.version is {level}"),
            Self::Voters(all) => {
                let ids = list(all.iter().map(|voter| voter.key.id));
                format!("the voters are {ids}")
            }
            Self::Unknown(reason) => format!("record skipped: {reason}"),
            Self::Gap(first, last, _) => {
                format!("the records from offset {first} to {last} are not available")
            }
            _ => match self.values() {
                [Some(old), Some(new)] if old == new && old == REDACTED => "secret changed".into(),
                values => value_change(values.map(|value| value.map(unquoted))),
            },
        }
    }
}

fn unquoted(value: Value) -> String {
    match value {
        Value::String(text) if text.is_empty() => "\"\"".to_owned(),
        Value::String(text) => text,
        Value::Null => "none".to_owned(),
        other => other.to_string(),
    }
}

fn short_value(key: &str, value: &str) -> String {
    if let Some(duration) = as_duration(key, value) {
        return duration;
    }

    // Without its unit, a retention of 168 reads as the hours that someone has meant.
    let is_positive = value.parse::<u64>().is_ok_and(|number| number > 0);
    match value {
        "" => "\"\"".to_owned(),
        _ if is_positive && key.ends_with("retention.ms") => format!("{value} ms"),
        _ => quote(value),
    }
}

/// Describes the difference between two config values that are too long for a line. Showing only
/// their beginnings would often show the same text twice.
fn long_value_diff(old: &str, new: &str) -> Option<String> {
    if !is_shortened(old) && !is_shortened(new) {
        return None;
    }

    if !old.contains(',') && !new.contains(',') {
        let mut pairs = old.char_indices().zip(new.chars());
        let first_difference = pairs.find(|((_, a), b)| a != b).map(|((at, _), _)| at);
        let shorter_length = old.len().min(new.len());
        let common = &old[..first_difference.unwrap_or(shorter_length)];
        let (start, _) = common.char_indices().nth_back(CONTEXT_CHARS)?;
        let [old, new] = [old, new].map(|text| quote(&text[start..]));
        return Some(format!("...{old} -> ...{new}"));
    }

    let only_in = |own: &str, other: &str, verb: &str| {
        let others = HashSet::<_>::from_iter(other.split(','));
        let items = own.split(',').filter(|item| !item.is_empty());
        let items = Vec::from_iter(items.filter(|item| !others.contains(item)));
        let total = count(items.len(), "item");
        (!items.is_empty()).then(|| format!("{verb} {total} ({})", quote(&items.join(","))))
    };
    let clauses = [only_in(new, old, "gained"), only_in(old, new, "lost")];
    Some(match clauses {
        [None, None] => "has the same items in another order or number".to_owned(),
        _ => list(clauses.into_iter().flatten()),
    })
}

/// Whether a line shows only the beginning of this value.
pub fn is_shortened(value: &str) -> bool {
    quote(value) != OneLine(value).to_string()
}

fn value_change(values: [Option<String>; 2]) -> String {
    match values {
        [Some(old), Some(new)] => format!("{old} -> {new}"),
        [None, Some(new)] => format!("set to {new}"),
        [old, None] => format!("removed, was {}", old.unwrap_or_default()),
    }
}

fn field_change(name: &str, old: impl ToString, new: impl ToString) -> String {
    format!("{name} {} -> {}", old.to_string(), new.to_string())
}

/// Selects the verb for an entry that was added, removed or changed.
fn change_verb<T>(pair: &Pair<T>, [added, removed, changed]: [&str; 3]) -> String {
    match (&pair.before, &pair.after) {
        (None, _) => added.to_owned(),
        (_, None) => removed.to_owned(),
        _ => changed.to_owned(),
    }
}

fn id_list(ids: &[i32]) -> String {
    match ids {
        [] => "none".to_owned(),
        _ => text::numbers(ids),
    }
}

fn uuid_list(ids: &[Uuid]) -> String {
    match ids {
        [] => "none".to_owned(),
        _ => Vec::from_iter(ids.iter().copied().map(base64url)).join(","),
    }
}

fn full_topic_text(pair: &Pair<Definition>) -> String {
    let size = |topic: &Definition| {
        let partitions = counted(topic.partitions, "partition");
        format!("{partitions}, id {}", base64url(topic.id))
    };
    match pair.map(size) {
        [Some(old), Some(new)] => format!("deleted and created again: {old} -> {new}"),
        [Some(old), None] => format!("deleted, had {old}"),
        [None, new] => format!("created, {}", new.unwrap_or_default()),
    }
}

fn short_topic_text(pair: &Pair<Definition>) -> String {
    let details = pair.iter().last().map(|topic| {
        let sizes = [
            count(topic.partitions, "partition"),
            count(topic.replicas, "replica"),
        ];
        let configs = topic.configs.iter();
        let configs = configs.map(|(key, value)| format!("{key}={}", short_value(key, value)));
        list(sizes.into_iter().chain(configs))
    });
    let verb = change_verb(pair, ["created", "deleted", "deleted and created again"]);
    format!("{verb} ({})", details.unwrap_or_default())
}

fn added_or_removed_partition(change: &PartitionChange) -> String {
    let states = &change.values;
    match states.map(|state| (state.leader, id_list(&state.replicas))) {
        [_, Some((-1, replicas))] => format!("added: no leader, replicas {replicas}"),
        [_, Some((id, replicas))] => format!("added: leader {id}, replicas {replicas}"),
        [old, None] => format!("removed: replicas {}", old.unwrap_or_default().1),
    }
}

/// The words that follow "elected": whether the election was unclean, and the result of comparing
/// the replicas' logs.
fn election_suffix(change: &PartitionChange) -> String {
    let kind = match &change.rescue {
        Some(rescue) if rescue.is_unclean => {
            let ends = rescue.ends();
            format!(" in an unclean election, as the more complete replica ({ends})")
        }
        Some(rescue) => format!(" as the more complete replica ({})", rescue.ends()),
        None if change.is_unclean => " in an unclean election".to_owned(),
        None => String::new(),
    };
    match &change.comparison {
        Some(ended) if ended.doubt().is_some() => {
            format!("{kind} with a possible loss ({}: {ended})", ended.outcome())
        }
        Some(ended) if change.rescue.is_none() => format!("{kind} ({})", ended.outcome()),
        _ => kind,
    }
}

fn changed_partition(change: &PartitionChange, is_full: bool) -> Vec<String> {
    use PartitionField as F;
    let (Some((a, b)), mut fields) = (change.values.both(), change.fields.clone()) else {
        return Vec::new();
    };
    fields.sort_by_key(|field| !matches!(field, F::Leader | F::LeaderEpoch));

    let list =
        |name: &str, old: &[i32], new: &[i32]| field_change(name, id_list(old), id_list(new));
    let how = election_suffix(change);
    let isr = match change.isr_change() {
        (true, false) => "ISR shrank",
        (false, true) => "ISR grew",
        (true, true) => "ISR changed",
        (false, false) => "ISR reordered",
    };
    let epoch = || field_change("leader epoch", a.leader_epoch, b.leader_epoch);

    let clauses = fields.iter().filter_map(|changed| {
        Some(match changed {
            F::Leader => {
                let what = match (a.leader, b.leader) {
                    (-1, new) => format!("leader {new} elected{how}, had none"),
                    (old, -1) => format!("leader {old} lost, has none"),
                    (old, new) => format!("leader moved from {old} to {new}{how}"),
                };
                if is_full && fields.contains(&F::LeaderEpoch) {
                    format!("{what}, {}", epoch())
                } else {
                    what
                }
            }
            F::LeaderEpoch if fields.contains(&F::Leader) => return None,
            F::LeaderEpoch => epoch(),
            F::Isr => list(isr, &a.isr, &b.isr),
            F::Replicas => list("replicas", &a.replicas, &b.replicas),
            F::Adding
                if b.adding.is_empty() && a.adding.iter().any(|id| !b.replicas.contains(id)) =>
            {
                list("reassignment cancelled: adding", &a.adding, &b.adding)
            }
            F::Adding => list("adding", &a.adding, &b.adding),
            F::Removing => list("removing", &a.removing, &b.removing),
            F::Elr => list("ELR", &a.elr, &b.elr),
            F::LastKnownElr => list("last known ELR", &a.last_known_elr, &b.last_known_elr),
            F::Directories if change.is_emptied() => {
                "only replica started in another log directory, empty unless its data was copied"
                    .to_owned()
            }
            F::Directories if !is_full && fields.contains(&F::Replicas) => return None,
            F::Directories => directory_change(&a.directories, &b.directories),
            F::Recovering if change.rescue.is_some() => return None,
            F::Recovering if b.recovering => "recovering from unclean election".to_owned(),
            F::Recovering => "recovered".to_owned(),
            // Every change bumps the partition epoch, so it is shown only if it alone differs.
            F::PartitionEpoch if fields.len() > 1 => return None,
            F::PartitionEpoch => {
                field_change("partition epoch", a.partition_epoch, b.partition_epoch)
            }
        })
    });
    clauses.collect()
}

fn directory_change(old: &[Uuid], new: &[Uuid]) -> String {
    field_change("directories", uuid_list(old), uuid_list(new))
}

fn added_or_removed_broker(pair: &Pair<Broker>) -> String {
    match pair.map(|broker| (broker.epoch.0, broker.fenced)) {
        [_, Some((epoch, true))] => format!("registered, epoch {epoch}, fenced"),
        [_, Some((epoch, false))] => format!("registered, epoch {epoch}, unfenced"),
        [old, None] => format!("unregistered, had epoch {}", old.unwrap_or_default().0),
    }
}

const FEATURES_CHANGED: &str = "supported features changed";

fn changed_broker(a: &Broker, b: &Broker, is_full: bool) -> Vec<String> {
    use BrokerField as F;
    let rack = |broker: &Broker| broker.rack.clone().unwrap_or_else(|| "none".to_owned());
    let cordoned = |broker: &Broker| match &broker.cordoned_directories {
        Some(directories) => uuid_list(directories),
        None => "unknown".to_owned(),
    };
    let mut fields = broker_fields(a, b);
    fields.retain(|field| is_full || *field != F::Incarnation);

    let clauses = fields.into_iter().map(|changed| match changed {
        F::Epoch => field_change("registered again, epoch", a.epoch, b.epoch),
        F::Incarnation => incarnation_change(a.incarnation, b.incarnation),
        F::Endpoints => listener_change(&a.endpoints, &b.endpoints),
        F::Features => FEATURES_CHANGED.into(),
        F::Rack => field_change("rack", rack(a), rack(b)),
        F::Fenced if b.fenced => "fenced".into(),
        F::Fenced => "unfenced".into(),
        F::InControlledShutdown if b.in_controlled_shutdown => "controlled shutdown started".into(),
        F::InControlledShutdown => "controlled shutdown ended".into(),
        F::IsMigrating if b.is_migrating => "migrating".into(),
        F::IsMigrating => "no longer migrating".into(),
        F::Directories if a.epoch == b.epoch && b.directories.len() < a.directories.len() => {
            let both = directory_change(&a.directories, &b.directories);
            format!("lost a log directory: {both}")
        }
        F::Directories => directory_change(&a.directories, &b.directories),
        F::Cordoned => field_change("cordoned directories", cordoned(a), cordoned(b)),
    });
    clauses.collect()
}

fn incarnation_change(old: Uuid, new: Uuid) -> String {
    field_change("incarnation", base64url(old), base64url(new))
}

fn listener_change(a: &[Endpoint], b: &[Endpoint]) -> String {
    field_change("listeners", text::listeners(a), text::listeners(b))
}

fn changed_controller(a: &Controller, b: &Controller, is_full: bool) -> Vec<String> {
    let ids = is_full.then(|| incarnation_change(a.incarnation, b.incarnation));
    let again = list(["registered again".to_owned()].into_iter().chain(ids));
    let migration = "readiness for a migration from ZooKeeper changed";
    let clauses = [
        (a.incarnation != b.incarnation).then_some(again),
        (a.endpoints != b.endpoints).then(|| listener_change(&a.endpoints, &b.endpoints)),
        (a.features != b.features).then(|| FEATURES_CHANGED.to_owned()),
        (a.zk_migration_ready != b.zk_migration_ready).then(|| migration.to_owned()),
    ];
    clauses.into_iter().flatten().collect()
}

fn acl_text(acl: &Acl) -> String {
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
}

#[cfg(test)]
mod tests {
    use super::long_value_diff;

    #[test]
    fn long_value_shows_its_difference() {
        let list = Vec::from_iter((0..50).map(|number| format!("m{number}"))).join(",");
        let text = "é".repeat(120);
        let context = "é".repeat(21);
        for (old, new, expected) in [
            (list.clone(), format!("{list},x"), "gained 1 item (x)"),
            (
                format!("a,b,{list}"),
                format!("{list},x"),
                "gained 1 item (x), lost 2 items (a,b)",
            ),
            (
                format!("a,{list}"),
                format!("{list},a"),
                "has the same items in another order or number",
            ),
            (
                format!("{text}a"),
                format!("{text}b"),
                &format!("...{context}a -> ...{context}b"),
            ),
        ] {
            assert_eq!(long_value_diff(&old, &new).unwrap(), expected);
        }

        assert_eq!(long_value_diff("compact", "compact,delete"), None);
        assert_eq!(long_value_diff(&format!("a{text}"), &text), None);
    }
}
