//! The differences between two images: topics created, configuration values changed, leaders moved.
//!
//! Each difference has the path of its node in the tree ([`super::tree`]) and a text. In JSON it
//! also has the values before and after; for an entry in both images only the fields that differ. A
//! created or deleted topic is one difference, including its partitions.

use std::io::{self, Write};

use serde_json::{Value, json};

use super::described::{Clause, Described};
use super::leaf::{Leaf, provenance_json};
use super::names::{self, one_line};
use super::secrets::{REDACTED, is_secret_config};
use super::values::{Definition, Values};
use super::{Provenance, words};
use crate::image::diff::{Change, ConfigKey, Diff, TopicChange, TopicChangeKind};
use crate::image::{ConfigResource, Image, TopicRef, configs};
use crate::types::features::{METADATA_VERSION, MetadataVersion};
use crate::types::{counted, ids};

/// Two images to compare.
#[derive(Clone, Copy, Debug)]
pub struct Changes<'a> {
    /// The first image and its position in the log.
    pub before: (&'a Image, Provenance),
    /// The second image and its position in the log.
    pub after: (&'a Image, Provenance),
    /// Whether secrets are shown.
    pub show_secrets: bool,
}

/// One difference.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Difference {
    pub(crate) what: Described,
    /// The value or the differing fields in the first image; null if missing there.
    pub(crate) before: Value,
    /// The same in the second image.
    pub(crate) after: Value,
}

impl Difference {
    /// `added`, `removed` or `changed`.
    pub(crate) fn change(&self) -> &'static str {
        match (&self.before, &self.after) {
            (Value::Null, _) => "added",
            (_, Value::Null) => "removed",
            _ => "changed",
        }
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "change": self.change(),
            "type": self.what.kind,
            "path": self.what.path,
            "before": self.before,
            "after": self.after,
            "text": self.what.to_string(),
        })
    }
}

type Sink<'s> = &'s mut dyn FnMut(Difference) -> io::Result<()>;

impl Changes<'_> {
    /// Writes one JSON document: `from` and `to` (the positions of the images) and the `changes`.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_json(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_json_of(None, out)
    }

    /// [`Self::write_json`] with only the changes of a topic, if one is named.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_json_of(&self, topic: Option<&str>, out: &mut dyn Write) -> io::Result<()> {
        let (from, to) = (
            provenance_json(self.before.1),
            provenance_json(self.after.1),
        );
        write!(out, r#"{{"from":{from},"to":{to},"changes":["#)?;
        let mut first = true;
        self.each_of(topic, &mut |difference| {
            let comma = if std::mem::take(&mut first) { "" } else { "," };
            write!(out, "{comma}{}", difference.json())
        })?;
        writeln!(out, "]}}")
    }

    /// Writes one line per difference, with `+` for added, `-` for removed and `~` for changed, and
    /// a summary.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_text(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_text_of(None, out)
    }

    /// [`Self::write_text`] with only the changes of a topic, if one is named.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_text_of(&self, topic: Option<&str>, out: &mut dyn Write) -> io::Result<()> {
        let mut count = 0_usize;
        self.each_of(topic, &mut |difference| {
            count += 1;
            let sign = match difference.change() {
                "added" => '+',
                "removed" => '-',
                _ => '~',
            };
            let path = one_line(&difference.what.path);
            let text = one_line(&difference.what.to_string());
            writeln!(out, "{sign} {path}  {text}")
        })?;
        let count = match count {
            0 => "no difference".to_owned(),
            _ => counted(count, "change"),
        };
        let (from, to) = (self.before.1.offset, self.after.1.offset);
        writeln!(
            out,
            "{count} between the state after offset {from} and after offset {to}"
        )
    }

    fn each_of(&self, topic: Option<&str>, sink: Sink<'_>) -> io::Result<()> {
        self.each(&mut |it| match topic {
            Some(name) if !it.what.is_about_topic(name) => Ok(()),
            _ => sink(it),
        })
    }

    /// Passes every difference to `sink`, sorted by type and then by name.
    pub(crate) fn each(&self, sink: Sink<'_>) -> io::Result<()> {
        let (before, after) = (self.before.0.settled(), self.after.0.settled());
        let diff = before.diff(after);
        for change in &diff.features {
            sink(feature(change))?;
        }
        if let Some(change) = &diff.zk_migration {
            let value = |state: Option<_>| Value::from(state.and_then(super::tree::migration));
            let (before, after) = (value(change.before), value(change.after));
            let what = named("features", "features/", "zkMigrationState");
            sink(simple(what, Some(before), Some(after)))?;
        }
        self.nodes(&diff, sink)?;
        for change in &diff.topics {
            self.topic(change, sink)?;
        }
        self.values(&diff, sink)?;
        self.security(&diff, sink)
    }

    /// Configurations, quotas and producer ids.
    fn values(&self, diff: &Diff<'_>, sink: Sink<'_>) -> io::Result<()> {
        for change in &diff.configs {
            let (key, kind) = (change.key, change.key.kind);
            let resource = names::config_resource(kind, key.name);
            let mut what = match kind {
                configs::TOPIC => Described {
                    topic: Some(key.name.to_owned()),
                    ..named("config", &format!("configs/{resource}/"), key.key)
                },
                _ => named("config", "configs/", format!("{resource}/{}", key.key)),
            };
            if kind == configs::BROKER {
                what.brokers.extend(key.name.parse::<i32>());
            }
            what.values = Some(Box::new(config_values(change, diff)));
            let value = |value: &str| {
                Leaf::Config {
                    kind,
                    key: key.key,
                    value,
                }
                .json(self.show_secrets)
            };
            let (before, after) = (change.before.map(value), change.after.map(value));
            sink(simple(what, before, after))?;
        }
        for change in &diff.quotas {
            let entity = names::quota_entity(change.key.entity);
            let name = format!("{entity}/{}", change.key.key);
            let value = |value: f64| Leaf::Quota(value).json(true);
            let (before, after) = (change.before.map(value), change.after.map(value));
            let mut what = named("quota", "clientQuotas/", name);
            let texts = [change.before, change.after].map(|it| Some(it?.to_string()));
            let (entity, key) = (change.key.entity.clone(), change.key.key.to_owned());
            what.values = Some(Box::new(Values::Quota(entity, key, texts)));
            sink(simple(what, before, after))?;
        }
        if let Some(Change { before, after, .. }) = diff.next_producer_id {
            let what = named("producerIds", "producerIds/", "nextProducerId");
            let (before, after) = (before.map(Value::from), after.map(Value::from));
            sink(simple(what, before, after))?;
        }
        Ok(())
    }

    fn nodes(&self, diff: &Diff<'_>, sink: Sink<'_>) -> io::Result<()> {
        for change in &diff.brokers {
            let mut what = named("broker", "cluster/brokers/", change.key);
            what.brokers.insert(change.key.0);
            sink(self.entry(what, change, Leaf::Broker, words::broker(change)))?;
        }
        for change in &diff.controllers {
            let what = named("controller", "cluster/controllers/", change.key);
            sink(self.entry(what, change, Leaf::Controller, words::controller(change)))?;
        }
        Ok(())
    }

    fn security(&self, diff: &Diff<'_>, sink: Sink<'_>) -> io::Result<()> {
        for change in &diff.acls {
            let mut what = named("acl", "acls/byId/", ids::base64url(change.key));
            let acls = [change.before.cloned(), change.after.cloned()];
            what.values = Some(Box::new(Values::Acl(acls)));
            sink(self.entry(what, change, Leaf::Acl, vec![words::acl(change)]))?;
        }
        for change in &diff.scram {
            let (user, mechanism) = change.key;
            let name = format!("{}/{user}", names::scram_mechanism(*mechanism));
            let verb = words::presence(change, ["set", "removed", "changed"]);
            let clauses = vec![Clause::Words(format!("credential {verb}"))];
            sink(self.entry(named("scram", "scram/", name), change, Leaf::Scram, clauses))?;
        }
        for change in &diff.tokens {
            let what = named("token", "delegationToken/", change.key);
            let verb = words::presence(change, ["created", "removed", "renewed or changed"]);
            let leaf = |token| Leaf::Token(change.key, token);
            sink(self.entry(what, change, leaf, vec![Clause::Predicate(verb)]))?;
        }
        Ok(())
    }

    fn topic(&self, change: &TopicChange<'_>, sink: Sink<'_>) -> io::Result<()> {
        let of_topic = |what| Described {
            topic: Some(change.name.to_owned()),
            ..what
        };
        if change.kind() != TopicChangeKind::Changed {
            let size = |topic: TopicRef<'_>| (topic.partition_count(), topic.id());
            let value = |(count, id)| json!({"id": ids::base64url(id), "partitions": count});
            let (before, after) = (change.before.map(size), change.after.map(size));
            let mut what = of_topic(named("topic", "topics/byName/", change.name));
            what.clauses.push(Clause::Topic(before, after));
            let definitions = [change.before, change.after].map(|it| it.map(Definition::of));
            what.values = Some(Box::new(Values::Topic(definitions)));
            let topics = change.before.into_iter().chain(change.after);
            let partitions = topics.flat_map(TopicRef::partitions);
            what.brokers
                .extend(partitions.flat_map(|it| it.1.replicas()));
            let [before, after] = [before, after].map(|it| it.map_or(Value::Null, value));
            return sink(Difference {
                what,
                before,
                after,
            });
        }
        let folder = format!("topics/byName/{}/", change.name);
        for partition in &change.partitions {
            let mut what = of_topic(named("partition", &folder, partition.key));
            let states = partition.before.iter().chain(&partition.after);
            what.brokers.extend(states.flat_map(|it| it.replicas()));
            if partition.before.is_none() {
                what.values = Some(Box::new(Values::AddedPartition));
            }
            sink(self.entry(
                what,
                partition,
                Leaf::Partition,
                words::partition(partition),
            ))?;
        }
        Ok(())
    }

    /// The difference of an entry with fields. Secrets are compared before they are masked.
    fn entry<'v, K, V: Copy>(
        &self,
        mut what: Described,
        change: &Change<K, V>,
        leaf: impl Fn(V) -> Leaf<'v>,
        clauses: Vec<Clause>,
    ) -> Difference {
        what.clauses = clauses;
        let (before, after) = (change.before.map(&leaf), change.after.map(&leaf));
        let shown =
            |leaf: Option<Leaf<'_>>| leaf.map_or(Value::Null, |it| it.json(self.show_secrets));
        let mut values = [shown(before), shown(after)];
        if let (Some(before), Some(after)) = (before, after) {
            let (before, after) = (before.json(true), after.json(true));
            for fields in values.iter_mut().filter_map(Value::as_object_mut) {
                fields.retain(|name, _| before.get(name) != after.get(name));
            }
        }
        let [before, after] = values;
        Difference {
            what,
            before,
            after,
        }
    }
}

fn config_values(change: &Change<ConfigKey<'_>, &str>, diff: &Diff<'_>) -> Values {
    let ConfigKey { kind, name, key } = change.key;
    let topic = diff.topics.binary_search_by_key(&name, |it| it.name);
    let is_whole = topic.is_ok_and(|at| diff.topics[at].kind() != TopicChangeKind::Changed);
    if kind == configs::TOPIC && is_whole {
        return Values::ConfigOfTopic;
    }
    if is_secret_config(kind, key) {
        return Values::SecretConfig;
    }
    let (name, values) = (name.to_owned(), [change.before, change.after]);
    let values = values.map(|it| it.map(str::to_owned));
    Values::Config(ConfigResource { kind, name }, key.to_owned(), values, None)
}

/// An entry whose path is `folder` and `name`, still without clauses.
fn named(kind: &'static str, folder: &str, name: impl std::fmt::Display) -> Described {
    Described {
        kind,
        path: format!("{folder}{name}"),
        name: name.to_string(),
        ..Described::default()
    }
}

/// The difference of an entry with a single value.
fn simple(mut what: Described, before: Option<Value>, after: Option<Value>) -> Difference {
    let shown = |value: &Value| match value {
        Value::String(text) if text.is_empty() => "\"\"".to_owned(),
        Value::String(text) => text.clone(),
        Value::Null => "none".to_owned(),
        other => other.to_string(),
    };
    what.clauses.extend(match (&before, &after) {
        (Some(old), Some(new)) if old == new && old == REDACTED => {
            Some(words::words("another secret"))
        }
        (old, Some(new)) => Some(Clause::Value(old.as_ref().map(shown), shown(new))),
        (Some(old), None) => Some(Clause::Words(format!("removed, was {}", shown(old)))),
        (None, None) => None,
    });
    Difference {
        what,
        before: before.unwrap_or_default(),
        after: after.unwrap_or_default(),
    }
}

fn feature(change: &Change<&str, i16>) -> Difference {
    let (what, value): (_, fn(i16) -> Value) = match change.key {
        METADATA_VERSION => {
            let what = named("feature", "features/", "metadataVersion");
            (what, |level| MetadataVersion(level).name().into())
        }
        name => {
            let mut what = named("feature", "features/", names::finalized(name));
            name.clone_into(&mut what.name);
            (what, Value::from)
        }
    };
    simple(what, change.before.map(value), change.after.map(value))
}
