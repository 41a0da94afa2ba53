//! The partitions that need attention, by cause.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use smallvec::{SmallVec, smallvec};

use super::condition::Condition;
use crate::controller::configs::min_isr::Defaults;
use crate::controller::partitions::replica::ReplicaPhase;
use crate::image::{FoundPartition, Image, Partition, TopicRef};
use crate::types::format::{EXAMPLES_MAX, examples};
use crate::types::{Json, PartitionId};

/// The length of lists, unless all entries are requested.
pub(crate) const LISTED_MAX: usize = 100;

/// The part of the cluster that is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope<'a> {
    #[default]
    Cluster,
    Topic(&'a str),
    /// A broker, and the partitions of which it has a replica.
    Broker(i32),
}

/// Written `orders-3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionName {
    pub topic: Arc<str>,
    pub index: i32,
}

impl PartitionName {
    pub(crate) fn of(topic: TopicRef<'_>, PartitionId(index): PartitionId) -> Self {
        let topic = topic.shared_name();
        Self { topic, index }
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// A number of partitions, and the first of them by topic and index. A million take a few MB, and
/// clones share those.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    pub count: usize,
    /// Each topic with the position of its first index.
    topics: Arc<Vec<(Arc<str>, usize)>>,
    indexes: Arc<Vec<i32>>,
}

impl Listed {
    pub(crate) fn add(
        &mut self,
        limit: usize,
        FoundPartition { topic, index, .. }: FoundPartition<'_>,
    ) {
        self.count += 1;
        if self.count <= limit {
            if self.topics.last().is_none_or(|it| *it.0 != *topic.name()) {
                Arc::make_mut(&mut self.topics).push((topic.shared_name(), self.indexes.len()));
            }
            Arc::make_mut(&mut self.indexes).push(index.0);
        }
    }

    pub fn names(&self) -> impl Iterator<Item = PartitionName> {
        let ends = self.topics.iter().skip(1).map(|it| it.1);
        let topics = self.topics.iter().zip(ends.chain([self.indexes.len()]));
        topics.flat_map(|((topic, start), end)| {
            self.indexes[*start..end]
                .iter()
                .map(|&index| PartitionName {
                    topic: Arc::clone(topic),
                    index,
                })
        })
    }

    pub(crate) fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.topics.iter().map(|it| &it.0)
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.count > self.indexes.len()
    }

    pub(crate) fn examples(&self) -> String {
        examples(&Vec::from_iter(self.names().take(EXAMPLES_MAX)), self.count)
    }
}

pub(crate) fn names(listed: &Listed) -> Json<'_> {
    Json::array(listed.names().map(|it| it.to_string()))
}

/// Why a partition lacks a leader or a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The broker is fenced, shutting down or not registered.
    Down(i32),
    /// The broker runs, but the directory of the replica is offline.
    Directory(i32),
    /// All replicas run, but none may lead.
    NoCandidate,
    /// The replica runs, but is not in sync.
    Lagging(i32),
    /// Several followers run, but none is in sync with this leader.
    Unfollowed(i32),
    /// Only replicas that a reassignment adds are missing.
    Reassignment,
}

/// The partitions in each [`Condition`].
pub(crate) type Lists = [Listed; Condition::ALL.len()];

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Survey {
    pub(crate) affected: Lists,
    /// A partition is listed under each of its causes, but only with its worst condition.
    pub(crate) causes: BTreeMap<Cause, Lists>,
    /// Reassignments without a leader, or with a target that does not run.
    pub(crate) stuck: Listed,
}

impl Survey {
    /// Lists have at most `limit` entries.
    pub(crate) fn of<'a>(
        image: &'a Image,
        topics: impl Iterator<Item = TopicRef<'a>>,
        defaults: &Defaults,
        scope: Scope<'_>,
        limit: usize,
    ) -> Self {
        let mut survey = Self::default();
        for topic in topics {
            let min_isr = defaults.with_config(topic.config());
            for (index, partition) in topic.partitions().filter(|it| !it.1.is_whole()) {
                if matches!(scope, Scope::Broker(id) if !partition.has_replica(id)) {
                    continue;
                }
                let add = |it: &mut Listed| {
                    it.add(
                        limit,
                        FoundPartition {
                            topic,
                            index,
                            state: partition,
                        },
                    )
                };
                let mut worst = None;
                for condition in Condition::ALL {
                    if condition.applies(partition, min_isr) {
                        add(&mut survey.affected[condition as usize]);
                        worst.get_or_insert(condition);
                    }
                }
                if let Some(worst) = worst.filter(|it| *it != Condition::Reassigning) {
                    for cause in causes(image, partition) {
                        add(&mut survey.causes.entry(cause).or_default()[worst as usize]);
                    }
                }
                let is_down = |id: &i32| !image.may_lead(partition, *id);
                // A list that shrinks needs all its remaining replicas in sync.
                let (adding, removing) = (partition.adding(), partition.removing());
                let is_needed = |id: &&i32| {
                    adding.contains(id) || (adding.len() < removing.len() && !removing.contains(id))
                };
                let mut needed = partition.replicas().iter().filter(is_needed);
                if partition.reassigning() && (partition.leader() < 0 || needed.any(is_down)) {
                    add(&mut survey.stuck);
                }
            }
        }
        survey
    }
}

fn causes(image: &Image, partition: Partition<'_>) -> SmallVec<[Cause; 4]> {
    let is_offline = partition.leader() < 0;
    let missing = partition.replicas().iter().copied().filter(|id| {
        is_offline || !(partition.isr().contains(id) || partition.adding().contains(id))
    });
    let (up, mut down): (SmallVec<[i32; 4]>, SmallVec<[i32; 4]>) =
        missing.partition(|id| image.may_lead(partition, *id));
    // Only the return of a candidate helps an offline partition.
    let candidates = [partition.isr(), partition.elr(), partition.last_known_elr()];
    let is_candidate = |id: &i32| candidates.iter().any(|it| it.contains(id));
    if is_offline && down.iter().any(is_candidate) {
        down.retain(|id| is_candidate(id));
    }
    if !is_offline && partition.isr().len() == 1 && down.is_empty() && up.len() > 1 {
        return smallvec![Cause::Unfollowed(partition.leader())];
    }
    let lagging = up.into_iter().filter(|_| !is_offline);
    let cause = |id| match ReplicaPhase::of(image, partition, id) {
        ReplicaPhase::Down(_) => Cause::Down(id),
        ReplicaPhase::DirectoryOffline => Cause::Directory(id),
        _ => Cause::Lagging(id),
    };
    let mut causes = SmallVec::from_iter(down.into_iter().chain(lagging).map(cause));
    if causes.is_empty() {
        causes.push(match is_offline {
            true => Cause::NoCandidate,
            false => Cause::Reassignment,
        });
    }
    causes
}
