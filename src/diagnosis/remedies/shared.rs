//! One command in place of the same remedy for each partition of a topic.

use kraftd_core::types::format::{count, examples};

use super::{Action, Bootstrap, MayLose, Remedy};
use crate::facts::listed::PartitionName;

/// The partitions of one run of a tool, well below the records that one request may write.
const BATCH: usize = 1_000;

/// Remedies of one kind and one risk, for several partitions.
pub struct Shared<'a> {
    pub first: &'a Remedy,
    /// Each with its new replicas, if it gets any.
    pub partitions: Vec<(&'a PartitionName, Vec<i32>)>,
}

impl<'a> Shared<'a> {
    /// `remedies` are of one topic, which has so many `offline` partitions.
    pub fn find(remedies: impl Iterator<Item = &'a Remedy>, offline: usize) -> Vec<Self> {
        let mut found = Vec::<Self>::new();
        for remedy in remedies {
            let entry = match &remedy.action {
                Action::Abandon(name, ids) => (name, ids.clone()),
                Action::ElectUnclean(name, _) if remedy.may_lose != MayLose::All => {
                    (name, Vec::new())
                }
                _ => continue,
            };
            match found.iter_mut().find(|it| it.covers(remedy)) {
                Some(shared) => shared.partitions.push(entry),
                None => found.push(Self {
                    first: remedy,
                    partitions: vec![entry],
                }),
            }
        }
        // `kraftd elect` takes one partition or all.
        found.retain(|it| {
            it.partitions.len() > 1 && (!it.elects() || it.partitions.len() == offline)
        });
        found
    }

    const fn elects(&self) -> bool {
        matches!(self.first.action, Action::ElectUnclean(..))
    }

    pub fn covers(&self, remedy: &Remedy) -> bool {
        (self.first.action.name(), self.first.may_lose) == (remedy.action.name(), remedy.may_lose)
    }

    pub fn sentence(&self) -> String {
        let names = Vec::from_iter(self.partitions.iter().map(|it| it.0));
        let (total, names) = (
            count(names.len(), "partition"),
            examples(&names, names.len()),
        );
        match self.elects() {
            true => format!(
                "As a last resort, elect the most complete replicas of {total} at once: {names}. \
                 Messages that these replicas lack are lost."
            ),
            false => format!(
                "If none of their replicas returns, recreate {total} empty, all at once: {names}. \
                 All their messages are lost."
            ),
        }
    }

    pub fn command(&self, at: Bootstrap<'_>) -> Option<String> {
        if self.elects() {
            let topic = &self.partitions.first()?.0.topic;
            return Some(at.elect_topic(topic).ok()?.to_string());
        }
        let mut lines = Vec::new();
        for batch in self.partitions.chunks(BATCH) {
            lines.extend(at.abandon_all(batch).ok()?.map(|it| it.to_string()));
        }
        Some(lines.join(" && "))
    }
}
