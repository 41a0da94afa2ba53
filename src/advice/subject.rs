//! The input of the checks, and the wording that they share.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::counts::Counts;
use super::survey::{LISTED_MAX, PartitionName, Scope, Survey};
use super::timeline::Timeline;
use crate::image::{FoundPartition, Image};
use crate::types::format::{EXAMPLES_MAX, examples};
use crate::types::{NodeId, PartitionId, Timestamp};

/// What the leader of the quorum knows. Empty if it is unknown.
#[derive(Clone, Debug, Default)]
pub struct QuorumFacts {
    /// Set if it has reported on the replicas.
    pub leader: Option<NodeId>,
    pub voters: Vec<NodeId>,
    /// The voters that run, have caught up and would vote.
    pub ready_voters: Vec<NodeId>,
    /// Milliseconds since each observer fetched the metadata log.
    pub fetch_ages_ms: BTreeMap<NodeId, u64>,
    /// Whether the leader has just listed all observers that have fetched from it.
    pub is_whole: bool,
}

impl QuorumFacts {
    /// The leader lists an observer once for each of its directories; the last fetch counts.
    pub fn new(voters: Vec<NodeId>, fetches: impl Iterator<Item = (NodeId, u64)>) -> Self {
        let mut fetch_ages_ms = BTreeMap::new();
        for (id, ms) in fetches {
            let age = fetch_ages_ms.entry(id).or_insert(ms);
            *age = ms.min(*age);
        }
        Self {
            voters,
            fetch_ages_ms,
            ..Self::default()
        }
    }
}

/// A cluster at one offset.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    /// Has the image.
    pub counts: &'a Counts,
    /// Ends at the offset of the image, or is empty.
    pub timeline: &'a Timeline,
    pub quorum: &'a QuorumFacts,
    /// The time of day, for the wording of times.
    pub now: Timestamp,
    /// The time until which the state is known to hold: `now`, or the end of files.
    pub as_of: Timestamp,
    pub scope: Scope<'a>,
    /// Lists and commands are not cut.
    pub lists_all: bool,
}

impl<'a> Subject<'a> {
    pub const fn image(&self) -> &'a Image {
        self.counts.image()
    }

    /// Why the scope names nothing, as a sentence.
    pub fn why_invalid(&self) -> Option<String> {
        let is_known =
            |id| self.image().broker(NodeId(id)).is_some() || self.counts.brokers.contains_key(&id);
        match self.scope {
            Scope::Topic(name) if self.image().topic_by_name(name).is_none() => Some(format!(
                "There is no topic '{}'; `kraftd history` shows whether it was deleted.",
                crate::types::quote(name)
            )),
            Scope::Broker(id) if !is_known(id) => Some(format!(
                "Broker {id} is not registered and has no replicas."
            )),
            _ => None,
        }
    }

    pub(super) const fn listed_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            LISTED_MAX
        }
    }

    /// How many examples people get.
    pub const fn examples_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            EXAMPLES_MAX
        }
    }

    pub(super) fn survey(&self) -> Cow<'a, Survey> {
        match (self.scope, self.lists_all) {
            (Scope::Cluster, false) => Cow::Borrowed(self.counts.cached_survey()),
            _ => Cow::Owned(self.counts.survey(self.scope, self.listed_max())),
        }
    }

    pub fn find(&self, name: &PartitionName) -> Option<FoundPartition<'a>> {
        let (topic, index) = (
            self.image().topic_by_name(&name.topic)?,
            PartitionId(name.index),
        );
        Some((topic, index, topic.partition(index)?))
    }
}

/// `Broker 1 has` or `Brokers 1, 2 have`.
pub(super) fn brokers_have(ids: &[i32]) -> String {
    let names = examples(ids, ids.len());
    match ids {
        [_] => format!("Broker {names} has"),
        _ => format!("Brokers {names} have"),
    }
}
