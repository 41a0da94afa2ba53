//! The list of what a recovery loses.
//!
//! The guide stops all brokers before the preview, which changes every partition. Listed one by
//! one, those changes would bury the lost topics, so they are only counted.

use std::collections::BTreeMap;
use std::io::{self, Write};

use kraftd_core::types::OneLine;
use kraftd_core::types::format::{count, form};

use super::content::counts_as_loss;
use crate::inspection::history::causes::{Sentence, Subject};
use crate::inspection::history::change::{Change, ConfigKind};
use crate::inspection::history::diff::Changes;

/// The changes that a new log lacks, sorted by how much they matter to an operator.
#[derive(Default)]
pub(super) struct Losses {
    /// The changes that get a line each, by [`display_order`].
    listed: BTreeMap<u8, Vec<String>>,
    /// For each topic, how many partitions were added to it.
    added_partitions: BTreeMap<String, usize>,
    /// For each topic, how many of its partitions have other replicas.
    reassigned_partitions: BTreeMap<String, usize>,
    /// How many other partitions have changed, such as in their leader or ISR.
    changed_partition_count: usize,
    /// How many brokers were restarted, fenced or unfenced.
    changed_broker_count: usize,
    total: usize,
}

/// The position of a kind of change in the list.
const fn display_order(change: &Change) -> u8 {
    match change {
        Change::Topic(..) => 0,
        Change::Config(_) => 1,
        Change::Acl(..) => 2,
        Change::Scram(..) => 3,
        _ => 4,
    }
}

impl Losses {
    pub(super) fn of(changes: Changes<'_>) -> io::Result<Self> {
        let mut losses = Self::default();
        changes.each(&mut |change| {
            losses.add(&change);
            Ok(())
        })?;
        Ok(losses)
    }

    fn add(&mut self, change: &Change) {
        self.total += 1;

        match change {
            _ if !counts_as_loss(change) => {}
            // The configs of a created or deleted topic are not listed, because the topic has a
            // line of its own.
            Change::Config(config) if config.kind == ConfigKind::WithTopic => {}
            Change::Broker(_, broker) if broker.both().is_some() => self.changed_broker_count += 1,

            Change::Partition(partition) => {
                let topic = partition.topic.clone();
                let counter = match partition.values.both() {
                    None => self.added_partitions.entry(topic).or_default(),
                    Some((before, after)) if before.replicas != after.replicas => {
                        self.reassigned_partitions.entry(topic).or_default()
                    }
                    Some(_) => &mut self.changed_partition_count,
                };
                *counter += 1;
            }

            _ => {
                let sentence = Sentence::of(change);
                let line = match sentence.subject {
                    Subject::Topic(_) => format!("topic {sentence}"),
                    Subject::Broker(_) | Subject::None => sentence.to_string(),
                };
                self.listed
                    .entry(display_order(change))
                    .or_default()
                    .push(line);
            }
        }
    }

    pub(super) fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut lines = Vec::from_iter(self.listed.values().flatten().cloned());
        for (topics, verb) in [
            (&self.added_partitions, "added"),
            (&self.reassigned_partitions, "reassigned"),
        ] {
            for (topic, number) in topics {
                let partitions = count(*number, "partition");
                lines.push(format!("topic {topic}: {partitions} {verb}"));
            }
        }
        if lines.is_empty() {
            lines.push("no change of topics, configs, ACLs or users".to_owned());
        }

        let partitions = self.changed_partition_count;
        if partitions > 0 {
            lines.push(format!(
                "{} {} another leader, ISR or directory (stopping the brokers causes that too)",
                count(partitions, "partition"),
                form(partitions, "has", "have")
            ));
        }
        if self.changed_broker_count > 0 {
            let brokers = count(self.changed_broker_count, "broker");
            lines.push(format!("{brokers} stopped or started"));
        }

        for line in &lines {
            writeln!(out, "  {}", OneLine(line))?;
        }
        let total = count(self.total, "change");
        writeln!(out, "{total} in all; --json lists each one.")
    }
}
