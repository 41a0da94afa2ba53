//! What happened to one entry of the metadata, as fields. The text of `diff`, JSON and the page are
//! views of them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use super::values::Values;
use crate::records::audit::Audit;
use crate::types::{Uuid, counted, ids};

/// The type of an ACL's resource that is a topic.
const ACL_TOPIC: i8 = 2;

/// A change of one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    /// The type of the entry: `topic`, `partition`, `broker`, `config` ...
    pub kind: &'static str,
    /// The path of its node in the tree; empty if the image did not change.
    pub path: String,
    /// The topic that the entry belongs to.
    pub topic: Option<String>,
    /// The name of the entry within its topic or its kind, such as an id or a key.
    pub name: String,
    pub clauses: Vec<Clause>,
    /// The broker that the entry is about, or those with its replicas before or after.
    pub brokers: BTreeSet<i32>,
    pub values: Option<Box<Values>>,
    /// The request that caused it, if the log has an audit record.
    pub by: Option<Arc<Audit>>,
}

/// One statement about an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Clause {
    Words(String),
    /// Words that continue the entry's kind, such as "added".
    Predicate(String),
    /// The name of a field, its old value and its new value.
    Field(String, String, String),
    /// The value of an entry without fields: the old one, if there was one, and the new one.
    Value(Option<String>, String),
    /// The number of partitions and the id, before and after.
    Topic(Option<(usize, Uuid)>, Option<(usize, Uuid)>),
    Leader(LeaderChange),
    Fenced,
    /// The old and the new id of a broker's process.
    Incarnation(Uuid, Uuid),
    /// The old and the new id of a controller's process.
    RegisteredAgain(Uuid, Uuid),
}

/// A partition has another leader. -1 is no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    pub ids: (i32, i32),
    pub epochs: (i32, i32),
    /// Whether acknowledged messages may be lost.
    pub is_unclean: bool,
}

/// How clauses become text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Complete, for `diff` and JSON.
    Full,
    /// After the name of the entry, without random ids and leader epochs.
    Line,
}

impl Clause {
    /// `None` if the style omits the clause.
    pub fn text(&self, kind: &str, style: Style) -> Option<String> {
        let is_full = style == Style::Full;
        let predicate = |words: &str| match is_full {
            true => format!("{kind} {words}"),
            false => words.to_owned(),
        };
        let incarnation = |old: &Uuid, new: &Uuid| {
            let [old, new] = [*old, *new].map(ids::base64url);
            format!("incarnation {old} -> {new}")
        };
        let topic = |(partitions, id): (usize, Uuid)| match counted(partitions, "partition") {
            partitions if is_full => format!("{partitions}, id {}", ids::base64url(id)),
            partitions => partitions,
        };
        Some(match self {
            Self::Words(words) => words.clone(),
            Self::Predicate(words) => predicate(words),
            Self::Field(name, old, new) => format!("{name} {old} -> {new}"),
            Self::Value(Some(old), new) => format!("{old} -> {new}"),
            Self::Value(None, new) => format!("set to {new}"),
            Self::Topic(old, new) => predicate(&match (old.map(topic), new.map(topic)) {
                (None, new) => format!("created, {}", new?),
                (Some(old), None) => format!("deleted, had {old}"),
                (Some(old), Some(new)) => format!("deleted and created again: {old} -> {new}"),
            }),
            Self::Leader(change) => leader(change, style),
            Self::Fenced => "fenced".to_owned(),
            Self::Incarnation(old, new) => is_full.then(|| incarnation(old, new))?,
            Self::RegisteredAgain(old, new) if is_full => {
                format!("registered again, {}", incarnation(old, new))
            }
            Self::RegisteredAgain(..) => "registered again".to_owned(),
        })
    }
}

fn leader(change: &LeaderChange, style: Style) -> String {
    let how = if change.is_unclean {
        " in an unclean election"
    } else {
        ""
    };
    let what = match change.ids {
        (-1, new) => format!("leader {new} elected{how}, had none"),
        (old, -1) => format!("leader {old} lost, has none"),
        (old, new) => format!("leader moved from {old} to {new}{how}"),
    };
    match change.epochs {
        (old, new) if old == new || style == Style::Line => what,
        (old, new) => format!("{what}, leader epoch {old} -> {new}"),
    }
}

impl Described {
    pub fn text(&self, style: Style, separator: &str) -> String {
        let texts = self
            .clauses
            .iter()
            .filter_map(|it| it.text(self.kind, style));
        Vec::from_iter(texts).join(separator)
    }

    /// Whether the entry belongs to the topic, or is an ACL that matches it.
    pub fn is_about_topic(&self, name: &str) -> bool {
        let Some(Values::Acl(acls)) = self.values.as_deref() else {
            return self.topic.as_deref() == Some(name);
        };
        let mut acls = acls.iter().flatten();
        acls.any(|it| it.resource_type == ACL_TOPIC && it.is_about(name))
    }

    pub fn leader_change(&self) -> Option<LeaderChange> {
        self.clauses.iter().find_map(|clause| match clause {
            Clause::Leader(change) => Some(*change),
            _ => None,
        })
    }

    pub fn is_unclean_election(&self) -> bool {
        self.leader_change().is_some_and(|it| it.is_unclean)
    }
}

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(Style::Full, "; "))
    }
}
