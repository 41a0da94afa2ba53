//! The differences between two images: topics created, configuration values changed, leaders moved.
//!
//! Each difference has the path of its node in the tree ([`crate::inspection::tree`]) and a text.
//! In JSON it also has the values before and after; for an entry in both images only the fields
//! that differ. A created or deleted topic is one difference, including its partitions.

use std::convert::identity;
use std::io::{self, Write};

use kraftd_core::image::diff::{self, ConfigKey, Diff, TopicChange, TopicChangeKind};
use kraftd_core::image::{Acl, Broker, ConfigResource, Controller, Image, configs};
use kraftd_core::types::counted;
use serde_json::Value;

use super::change::{Change, ConfigChange, ConfigKind, Definition, Pair, PartitionChange, Style};
use crate::inspection::tree::Provenance;
use crate::inspection::tree::leaf::{Leaf, differing, provenance_json};
use crate::inspection::tree::names::one_line;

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

type ChangeSink<'s> = &'s mut dyn FnMut(Change) -> io::Result<()>;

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
        self.each_of_topic(topic, &mut |difference| {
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
        self.each_of_topic(topic, &mut |difference| {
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

    fn each_of_topic(&self, topic: Option<&str>, sink: ChangeSink<'_>) -> io::Result<()> {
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
    pub(crate) fn each(&self, sink: ChangeSink<'_>) -> io::Result<()> {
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
        for change in diff.topics.iter().flat_map(topic_changes) {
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
            let values = masked_json(
                &Pair::of(credential, identity),
                Leaf::Scram,
                self.show_secrets,
            );
            sink(Change::Scram(credential.key.clone(), values))?;
        }
        for change in &diff.tokens {
            let leaf = |token| Leaf::Token(change.key, token);
            let values = masked_json(&Pair::of(change, identity), leaf, self.show_secrets);
            sink(Change::Token(change.key.to_owned(), values))?;
        }
        Ok(())
    }

    fn config(&self, change: &diff::Change<ConfigKey<'_>, &str>, diff: &Diff<'_>) -> Change {
        let ConfigKey { kind, name, key } = change.key;
        let topic = diff.topics.binary_search_by_key(&name, |topic| topic.name);
        let is_whole = topic.is_ok_and(|at| diff.topics[at].kind() != TopicChangeKind::Changed);

        let resource = ConfigResource {
            kind,
            name: name.to_owned(),
        };
        let values = Pair::of(change, identity);
        let mut config = ConfigChange::new(resource, key, &values, self.show_secrets);
        if kind == configs::TOPIC && is_whole {
            config.kind = ConfigKind::WithTopic;
        }
        Change::Config(config)
    }
}

/// Passes the differences between two images of one log to `sink`.
pub(super) fn compare_images(
    before: &Image,
    after: &Image,
    show_secrets: bool,
    mut sink: impl FnMut(Change),
) {
    let changes = Changes {
        before: (before, Provenance::NONE),
        after: (after, Provenance::NONE),
        show_secrets,
    };

    let compared = changes.each(&mut |mut difference| {
        if let Change::Config(config) = &mut difference
            && config.resource.kind == configs::TOPIC
        {
            let topic = after.topic_by_name(&config.resource.name);
            config.topic_id = topic.map(|topic| topic.id());
        }
        sink(difference);
        Ok(())
    });
    compared.expect("the sink does not fail");
}

/// The values of a credential or a token before and after, as JSON. Secrets are compared before
/// they are masked.
pub(super) fn masked_json<'v, V: Copy>(
    values: &Pair<V>,
    leaf: impl Fn(V) -> Leaf<'v>,
    show_secrets: bool,
) -> Pair<Value> {
    let json = |is_shown| values.map(|value| leaf(*value).json(is_shown));
    let [before, after] = differing(json(show_secrets), &json(true));
    Pair { before, after }
}

/// The creation or deletion of a topic, or else the changes of its partitions.
fn topic_changes(change: &TopicChange<'_>) -> impl Iterator<Item = Change> {
    let (whole, kept) = match (change.kind(), change.after) {
        (TopicChangeKind::Changed, Some(kept)) => (None, Some(kept)),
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
        let is_unclean =
            both.is_some_and(|(old, new)| old.is_unclean_election(new.leader(), new.recovering()));
        let values = Pair::of(partition, Into::into);
        let change = PartitionChange::new(kept?, partition.key, values, is_unclean);
        Some(Change::Partition(change))
    });
    whole.into_iter().chain(partitions)
}
