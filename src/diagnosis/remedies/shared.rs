//! Merges the same remedy for several partitions of a topic into one command.

use kraftd_core::types::format::{count, examples};

use super::{Action, Bootstrap, MayLose, Remedy};
use crate::facts::listed::PartitionName;

/// The maximum number of partitions in one command. It is well below the number of records that the
/// controller may write for one request.
const PARTITIONS_PER_COMMAND: usize = 1_000;

/// The remedies of several partitions that have the same action and the same risk.
pub struct SharedRemedy<'a> {
    /// The first remedy of the group. The others have the same kind of action and the same risk.
    pub first_remedy: &'a Remedy,
    /// The partitions, each with its new replicas. The list of replicas is empty for an election.
    pub partitions: Vec<(&'a PartitionName, Vec<i32>)>,
}

impl<'a> SharedRemedy<'a> {
    /// Finds the groups of `remedies` that a single command can carry out together. All the
    /// `remedies` belong to one topic, which has `offline_count` offline partitions.
    pub fn find(remedies: impl Iterator<Item = &'a Remedy>, offline_count: usize) -> Vec<Self> {
        let mut groups = Vec::<Self>::new();
        for remedy in remedies {
            let entry = match &remedy.action {
                Action::Abandon(name, ids) => (name, ids.clone()),
                Action::ElectUnclean(name, _) if remedy.may_lose != MayLose::All => {
                    (name, Vec::new())
                }
                _ => continue,
            };
            match groups.iter_mut().find(|group| group.covers(remedy)) {
                Some(group) => group.partitions.push(entry),
                None => groups.push(Self {
                    first_remedy: remedy,
                    partitions: vec![entry],
                }),
            }
        }

        // Keep only groups of several partitions. A group of elections must also cover all offline
        // partitions of the topic, because `kraftd elect` takes either one partition or the whole
        // topic.
        groups.retain(|group| {
            group.partitions.len() > 1
                && (!group.is_election() || group.partitions.len() == offline_count)
        });
        groups
    }

    const fn is_election(&self) -> bool {
        matches!(self.first_remedy.action, Action::ElectUnclean(..))
    }

    /// Whether `remedy` has the same action and risk as this group.
    pub fn covers(&self, remedy: &Remedy) -> bool {
        self.first_remedy.action.name() == remedy.action.name()
            && self.first_remedy.may_lose == remedy.may_lose
    }

    pub fn sentence(&self) -> String {
        let names = Vec::from_iter(self.partitions.iter().map(|(name, _)| *name));
        let count_text = count(names.len(), "partition");
        let names = examples(&names, names.len());

        if self.is_election() {
            format!(
                "As a last resort, elect the most complete replicas of {count_text} at once: \
                 {names}. Messages that these replicas lack are lost."
            )
        } else {
            format!(
                "If none of their replicas returns, recreate {count_text} empty, all at once: \
                 {names}. All their messages are lost."
            )
        }
    }

    pub fn command(&self, bootstrap: Bootstrap<'_>) -> Option<String> {
        if self.is_election() {
            let (first_partition, _) = self.partitions.first()?;
            let election = bootstrap.elect_topic(&first_partition.topic).ok()?;
            return Some(election.to_string());
        }

        let mut lines = Vec::new();
        for batch in self.partitions.chunks(PARTITIONS_PER_COMMAND) {
            let commands = bootstrap.abandon_all(batch).ok()?;
            lines.extend(commands.iter().map(ToString::to_string));
        }
        Some(lines.join(" && "))
    }
}
