//! The differences between two images: topics created, configuration values changed, leaders moved.
//!
//! Each difference has the path of its node in the tree ([`crate::observer::tree`]) and a text. In
//! JSON it also has the values before and after; for an entry in both images only the fields that
//! differ. A created or deleted topic is one difference, including its partitions.

use std::convert::identity;
use std::io::{self, Write};

use kraftd_core::image::diff::{
    self, ConfigKey, Diff, PartitionField, TopicChange, TopicChangeKind,
};
use kraftd_core::image::{Acl, Broker, ConfigResource, Controller, Image, configs};
use kraftd_core::types::counted;
use serde_json::Value;

use super::change::{Change, ConfigChange, ConfigKind, Definition, Pair, PartitionChange, Style};
use crate::observer::tree::Provenance;
use crate::observer::tree::leaf::{Leaf, differing, provenance_json};
use crate::observer::tree::names::one_line;
use crate::observer::tree::secrets::{REDACTED, is_secret_config};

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

type Sink<'s> = &'s mut dyn FnMut(Change) -> io::Result<()>;

impl Changes<'_> {
    /// Writes one JSON document: `from` and `to` (the positions of the images) and the `changes`.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_json(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_json_of(None, out)
    }

    /// Writes the JSON document of [`Self::write_json`]. With a `topic`, it has only the changes of
    /// that topic.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_json_of(&self, topic: Option<&str>, out: &mut dyn Write) -> io::Result<()> {
        let from = provenance_json(self.before.1);
        let to = provenance_json(self.after.1);
        write!(out, r#"{{"from":{from},"to":{to},"changes":["#)?;

        let mut first = true;
        self.each_of(topic, &mut |difference| {
            let comma = if std::mem::take(&mut first) { "" } else { "," };
            write!(out, "{comma}{}", difference.json())
        })?;
        writeln!(out, "]}}")
    }

    /// Writes one line per difference, with `+` for added, `-` for removed and `~` for changed, and
    /// a summary. With a `topic`, only its changes count.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_text_of(&self, topic: Option<&str>, out: &mut dyn Write) -> io::Result<()> {
        let mut count = 0_usize;
        self.each_of(topic, &mut |difference| {
            count += 1;
            let sign = match difference.verb() {
                "added" => '+',
                "removed" => '-',
                _ => '~',
            };
            let path = one_line(&difference.path());
            let text = one_line(&difference.text(Style::Full));
            writeln!(out, "{sign} {path}  {text}")
        })?;

        let count = match count {
            0 => "no difference".to_owned(),
            _ => counted(count, "change"),
        };
        let from = self.before.1.offset;
        let to = self.after.1.offset;
        writeln!(
            out,
            "{count} between the state after offset {from} and after offset {to}"
        )
    }

    fn each_of(&self, topic: Option<&str>, sink: Sink<'_>) -> io::Result<()> {
        self.each(&mut |change| match topic {
            Some(name) if !change.is_about_topic(name) => Ok(()),
            _ => sink(change),
        })
    }

    pub(crate) fn any(&self, is_wanted: impl Fn(&Change) -> bool) -> bool {
        // An error ends the search.
        let mut sink = |change| {
            if is_wanted(&change) {
                return Err(io::ErrorKind::Other.into());
            }
            Ok(())
        };
        self.each(&mut sink).is_err()
    }

    /// Passes every difference to `sink`, sorted by type and then by name.
    pub(crate) fn each(&self, sink: Sink<'_>) -> io::Result<()> {
        let before = self.before.0.without_open_transaction();
        let after = self.after.0.without_open_transaction();
        let diff = before.diff(after);

        for feature in &diff.features {
            let levels = Pair::of(feature, identity);
            sink(Change::Feature(feature.key.to_owned(), levels))?;
        }
        if let Some(migration) = &diff.zk_migration {
            sink(Change::Migration(Pair::of(migration, identity)))?;
        }
        for broker in &diff.brokers {
            let registrations = Pair::of(broker, Broker::clone);
            sink(Change::Broker(broker.key, registrations.into()))?;
        }
        for controller in &diff.controllers {
            let registrations = Pair::of(controller, Controller::clone);
            sink(Change::Controller(controller.key, registrations.into()))?;
        }
        for change in diff.topics.iter().flat_map(topic) {
            sink(change)?;
        }
        for config in &diff.configs {
            sink(self.config(config, &diff))?;
        }
        for quota in &diff.quotas {
            let entity = quota.key.entity.clone();
            let key = quota.key.key.to_owned();
            sink(Change::Quota(entity, key, Pair::of(quota, identity)))?;
        }
        if let Some(next_id) = &diff.next_producer_id {
            sink(Change::ProducerIds(Pair::of(next_id, identity)))?;
        }
        for acl in &diff.acls {
            sink(Change::Acl(acl.key, Pair::of(acl, Acl::clone).into()))?;
        }
        for credential in &diff.scram {
            let values = self.masked(credential, Leaf::Scram);
            sink(Change::Scram(credential.key.clone(), values))?;
        }
        for change in &diff.tokens {
            let values = self.masked(change, |token| Leaf::Token(change.key, token));
            sink(Change::Token(change.key.to_owned(), values))?;
        }
        Ok(())
    }

    /// The values of a credential or a token before and after, as JSON. Secrets are compared before
    /// they are masked.
    fn masked<'v, K, V: Copy>(
        &self,
        change: &diff::Change<K, V>,
        leaf: impl Fn(V) -> Leaf<'v>,
    ) -> Pair<Value> {
        let json = |is_shown| Pair::of(change, &leaf).map(|leaf| leaf.json(is_shown));
        let [before, after] = differing(json(self.show_secrets), &json(true));
        Pair { before, after }
    }

    fn config(&self, change: &diff::Change<ConfigKey<'_>, &str>, diff: &Diff<'_>) -> Change {
        let ConfigKey { kind, name, key } = change.key;
        let topic = diff.topics.binary_search_by_key(&name, |topic| topic.name);
        let is_whole = topic.is_ok_and(|at| diff.topics[at].kind() != TopicChangeKind::Changed);
        let is_secret = is_secret_config(kind, key);
        let is_hidden = is_secret && !self.show_secrets;
        let config_kind = if kind == configs::TOPIC && is_whole {
            ConfigKind::WithTopic
        } else if is_secret {
            ConfigKind::Secret
        } else {
            ConfigKind::Plain
        };

        let name = name.to_owned();
        let shown = |value: &str| if is_hidden { REDACTED } else { value }.to_owned();
        Change::Config(ConfigChange {
            resource: ConfigResource { kind, name },
            key: key.to_owned(),
            values: Pair::of(change, shown),
            kind: config_kind,
            topic_id: None,
        })
    }
}

/// The creation or deletion of a topic, or else the changes of its partitions.
fn topic(change: &TopicChange<'_>) -> impl Iterator<Item = Change> {
    let (whole, kept_id) = match (change.kind(), change.after) {
        (TopicChangeKind::Changed, Some(kept)) => (None, Some(kept.id())),
        _ => {
            let before = change.before.map(Definition::of);
            let after = change.after.map(Definition::of);
            let definitions = Box::new(Pair { before, after });
            (
                Some(Change::Topic(change.name.to_owned(), definitions)),
                None,
            )
        }
    };

    let partitions = change.partitions.iter().map_while(move |partition| {
        let both = partition.before.zip(partition.after);
        Some(Change::Partition(Box::new(PartitionChange {
            topic_id: kept_id?,
            topic: change.name.to_owned(),
            index: partition.key,
            values: Pair::of(partition, Into::into),
            fields: both.map_or_else(Vec::new, |(old, new)| PartitionField::between(old, new)),
            is_unclean: both
                .is_some_and(|(old, new)| old.is_unclean_election(new.leader(), new.recovering())),
            rescue: None,
            comparison: None,
        })))
    });
    whole.into_iter().chain(partitions)
}
