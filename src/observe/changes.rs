//! The differences between two images: topics created, configuration values changed, leaders moved.
//!
//! Each difference has the path of its node in the tree ([`super::tree`]) and a text. In JSON it
//! also has the values before and after; for an entry in both images only the fields that differ. A
//! created or deleted topic is one difference, including its partitions.

use std::io::{self, Write};

use serde_json::{Value, json};

use super::leaf::{Leaf, provenance_json};
use super::secrets::REDACTED;
use super::{Provenance, names, words};
use crate::image::diff::{Change, Diff, TopicChange, TopicChangeKind};
use crate::image::{Image, TopicRef};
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
    /// The type of the entry: `topic`, `partition`, `broker`, `config` ...
    pub(crate) kind: &'static str,
    /// The path of its node.
    pub(crate) path: String,
    /// The value or the differing fields in the first image; null if missing there.
    pub(crate) before: Value,
    /// The same in the second image.
    pub(crate) after: Value,
    /// What happened, for people.
    pub(crate) text: String,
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
            "type": self.kind,
            "path": self.path,
            "before": self.before,
            "after": self.after,
            "text": self.text,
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
        let (from, to) = (
            provenance_json(self.before.1),
            provenance_json(self.after.1),
        );
        write!(out, r#"{{"from":{from},"to":{to},"changes":["#)?;
        let mut first = true;
        self.each(&mut |difference| {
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
        let mut count = 0_usize;
        self.each(&mut |difference| {
            count += 1;
            let sign = match difference.change() {
                "added" => '+',
                "removed" => '-',
                _ => '~',
            };
            let path = words::one_line(&difference.path);
            let text = words::one_line(&difference.text);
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

    /// Passes every difference to `sink`, sorted by type and then by name.
    pub(crate) fn each(&self, sink: Sink<'_>) -> io::Result<()> {
        let (before, after) = (self.before.0.settled(), self.after.0.settled());
        let diff = before.diff(after);
        for change in &diff.features {
            sink(feature(change))?;
        }
        if let Some(change) = &diff.zk_migration {
            let value = |state: Option<_>| Value::from(state.and_then(super::tree::migration));
            sink(simple(
                "features",
                "features/zkMigrationState".to_owned(),
                Some(value(change.before)),
                Some(value(change.after)),
            ))?;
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
            let path = format!("configs/{resource}/{}", key.key);
            let value = |value: &str| {
                Leaf::Config {
                    kind,
                    key: key.key,
                    value,
                }
                .json(self.show_secrets)
            };
            let (before, after) = (change.before.map(value), change.after.map(value));
            sink(simple("config", path, before, after))?;
        }
        for change in &diff.quotas {
            let entity = names::quota_entity(change.key.entity);
            let path = format!("clientQuotas/{entity}/{}", change.key.key);
            let value = |value: f64| Leaf::Quota(value).json(true);
            let (before, after) = (change.before.map(value), change.after.map(value));
            sink(simple("quota", path, before, after))?;
        }
        if let Some(Change { before, after, .. }) = diff.next_producer_id {
            let path = "producerIds/nextProducerId".to_owned();
            let (before, after) = (before.map(Value::from), after.map(Value::from));
            sink(simple("producerIds", path, before, after))?;
        }
        Ok(())
    }

    fn nodes(&self, diff: &Diff<'_>, sink: Sink<'_>) -> io::Result<()> {
        for change in &diff.brokers {
            let path = format!("cluster/brokers/{}", change.key);
            sink(self.entry("broker", path, change, Leaf::Broker, words::broker(change)))?;
        }
        for change in &diff.controllers {
            let path = format!("cluster/controllers/{}", change.key);
            let text = words::controller(change);
            sink(self.entry("controller", path, change, Leaf::Controller, text))?;
        }
        Ok(())
    }

    fn security(&self, diff: &Diff<'_>, sink: Sink<'_>) -> io::Result<()> {
        for change in &diff.acls {
            let path = format!("acls/byId/{}", ids::base64url(change.key));
            sink(self.entry("acl", path, change, Leaf::Acl, words::acl(change)))?;
        }
        for change in &diff.scram {
            let (user, mechanism) = change.key;
            let path = format!("scram/{}/{user}", names::scram_mechanism(*mechanism));
            let text = words::presence(change, "credential set", "credential removed");
            let text = text.unwrap_or("credential changed").to_owned();
            sink(self.entry("scram", path, change, Leaf::Scram, text))?;
        }
        for change in &diff.tokens {
            let path = format!("delegationToken/{}", change.key);
            let text = words::presence(change, "token created", "token removed");
            let text = text.unwrap_or("token renewed or changed").to_owned();
            sink(self.entry(
                "token",
                path,
                change,
                |token| Leaf::Token(change.key, token),
                text,
            ))?;
        }
        Ok(())
    }

    fn topic(&self, change: &TopicChange<'_>, sink: Sink<'_>) -> io::Result<()> {
        let path = format!("topics/byName/{}", change.name);
        let value = |topic: Option<TopicRef<'_>>| {
            topic.map_or(Value::Null, |topic| {
                json!({"id": ids::base64url(topic.id()), "partitions": topic.partition_count()})
            })
        };
        if change.kind() != TopicChangeKind::Changed {
            return sink(Difference {
                kind: "topic",
                path,
                before: value(change.before),
                after: value(change.after),
                text: words::topic(change),
            });
        }
        for partition in &change.partitions {
            let path = format!("{path}/{}", partition.key);
            let text = words::partition(partition);
            sink(self.entry("partition", path, partition, Leaf::Partition, text))?;
        }
        Ok(())
    }

    /// The difference of an entry with fields. Secrets are compared before they are masked.
    fn entry<'v, K, V: Copy>(
        &self,
        kind: &'static str,
        path: String,
        change: &Change<K, V>,
        leaf: impl Fn(V) -> Leaf<'v>,
        text: String,
    ) -> Difference {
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
            kind,
            path,
            before,
            after,
            text,
        }
    }
}

/// The difference of an entry with a single value.
fn simple(
    kind: &'static str,
    path: String,
    before: Option<Value>,
    after: Option<Value>,
) -> Difference {
    let shown = |value: &Value| match value {
        Value::String(text) if text.is_empty() => "\"\"".to_owned(),
        Value::String(text) => text.clone(),
        Value::Null => "none".to_owned(),
        other => other.to_string(),
    };
    let text = match (&before, &after) {
        (Some(old), Some(new)) if old == new && old == REDACTED => "another secret".to_owned(),
        (Some(old), Some(new)) => format!("{} -> {}", shown(old), shown(new)),
        (None, Some(new)) => format!("set to {}", shown(new)),
        (Some(old), None) => format!("removed, was {}", shown(old)),
        (None, None) => String::new(),
    };
    Difference {
        kind,
        path,
        before: before.unwrap_or_default(),
        after: after.unwrap_or_default(),
        text,
    }
}

fn feature(change: &Change<&str, i16>) -> Difference {
    if change.key == METADATA_VERSION {
        let value = |level: i16| Value::from(MetadataVersion(level).name());
        return simple(
            "feature",
            "features/metadataVersion".to_owned(),
            change.before.map(value),
            change.after.map(value),
        );
    }
    let path = format!("features/{}", names::finalized(change.key));
    simple(
        "feature",
        path,
        change.before.map(Value::from),
        change.after.map(Value::from),
    )
}
