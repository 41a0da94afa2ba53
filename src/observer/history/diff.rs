//! The differences between two images: topics created, configuration values changed, leaders moved.
//!
//! Each difference has the path of its node in the tree ([`crate::observer::tree`]) and a text. In
//! JSON it also has the values before and after; for an entry in both images only the fields that
//! differ. A created or deleted topic is one difference, including its partitions.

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

    /// [`Self::write_json`] with only the changes of a topic, if one is named.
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
        self.each(&mut |it| match topic {
            Some(name) if !it.is_about_topic(name) => Ok(()),
            _ => sink(it),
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

        let features = diff.features.iter();
        let features = features.map(|it| Change::Feature(it.key.to_owned(), Pair::of(it, |it| it)));
        let migration = diff.zk_migration.iter();
        let brokers = diff.brokers.iter();
        let controllers = diff.controllers.iter();
        let quotas = diff.quotas.iter().map(|it| {
            let entity = it.key.entity.clone();
            let key = it.key.key.to_owned();
            Change::Quota(entity, key, Pair::of(it, |it| it))
        });
        let ids = diff.next_producer_id.iter();
        let acls = diff.acls.iter();
        let scram = diff.scram.iter();
        let tokens = diff.tokens.iter().map(|it| {
            let values = self.masked(it, |token| Leaf::Token(it.key, token));
            Change::Token(it.key.to_owned(), values)
        });

        features
            .chain(migration.map(|it| Change::Migration(Pair::of(it, |it| it))))
            .chain(brokers.map(|it| Change::Broker(it.key, Pair::of(it, Broker::clone).into())))
            .chain(
                controllers
                    .map(|it| Change::Controller(it.key, Pair::of(it, Controller::clone).into())),
            )
            .chain(diff.topics.iter().flat_map(topic))
            .chain(diff.configs.iter().map(|it| self.config(it, &diff)))
            .chain(quotas)
            .chain(ids.map(|it| Change::ProducerIds(Pair::of(it, |it| it))))
            .chain(acls.map(|it| Change::Acl(it.key, Pair::of(it, Acl::clone).into())))
            .chain(scram.map(|it| Change::Scram(it.key.clone(), self.masked(it, Leaf::Scram))))
            .chain(tokens)
            .try_for_each(sink)
    }

    /// The values of a credential or a token before and after, as JSON. Secrets are compared before
    /// they are masked.
    fn masked<'v, K, V: Copy>(
        &self,
        change: &diff::Change<K, V>,
        leaf: impl Fn(V) -> Leaf<'v>,
    ) -> Pair<Value> {
        let json = |is_shown| Pair::of(change, &leaf).map(|it| it.json(is_shown));
        let [before, after] = differing(json(self.show_secrets), &json(true));
        Pair { before, after }
    }

    fn config(&self, change: &diff::Change<ConfigKey<'_>, &str>, diff: &Diff<'_>) -> Change {
        let ConfigKey { kind, name, key } = change.key;
        let topic = diff.topics.binary_search_by_key(&name, |it| it.name);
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

        Change::Config(ConfigChange {
            resource: ConfigResource {
                kind,
                name: name.to_owned(),
            },
            key: key.to_owned(),
            values: Pair::of(change, |it| {
                if is_hidden { REDACTED } else { it }.to_owned()
            }),
            kind: config_kind,
            topic_id: None,
        })
    }
}

/// The creation or deletion of a topic, or else the changes of its partitions.
fn topic(change: &TopicChange<'_>) -> impl Iterator<Item = Change> {
    let kept = if change.kind() == TopicChangeKind::Changed {
        change.after
    } else {
        None
    };
    let whole = kept.is_none().then(|| {
        let [before, after] = [change.before, change.after].map(|it| it.map(Definition::of));
        Change::Topic(change.name.to_owned(), Pair { before, after }.into())
    });

    let id = kept.map(|it| it.id());
    let partitions = change.partitions.iter().map_while(move |it| {
        let both = it.before.zip(it.after);
        Some(Change::Partition(Box::new(PartitionChange {
            topic_id: id?,
            topic: change.name.to_owned(),
            index: it.key,
            values: Pair::of(it, Into::into),
            fields: both.map_or_else(Vec::new, |(a, b)| PartitionField::between(a, b)),
            is_unclean: both
                .is_some_and(|(a, b)| a.is_unclean_election(b.leader(), b.recovering())),
            rescue: None,
            comparison: None,
        })))
    });
    whole.into_iter().chain(partitions)
}
