//! The changes of partitions for a sick broker. Each election is clean, and a partition without
//! another candidate keeps its leader.

use super::watch::BrokerMonitor;
use crate::controller::View;
use crate::controller::configs::min_isr::Defaults;
use crate::controller::partitions::leaders::{CHECKS_MAX, ElectionConfigs, registration_change};
use crate::controller::partitions::partition_change::Change;
use crate::controller::partitions::rules::Rules;
use crate::controller::safeguards::SafeguardPolicy;
use crate::image::{Broker, FoundPartition, Image, PartitionKey, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::{Illness, Instant, NodeId};

pub(super) struct Moves<'a> {
    pub view: &'a View<'a>,
    pub watch: &'a BrokerMonitor,
    pub rules: Rules<'a>,
    configs: ElectionConfigs<'a>,
    minimums: Defaults,
}

impl<'a> Moves<'a> {
    pub(super) fn new(view: &'a View<'a>, watch: &'a BrokerMonitor) -> Self {
        Self {
            view,
            watch,
            rules: Rules::new(SafeguardPolicy::of(view)),
            configs: ElectionConfigs::new(view),
            minimums: Defaults::new(view.image, view.settings.min_isr()),
        }
    }

    /// Whether the broker sends heartbeats and applies metadata.
    pub(super) fn applies(&self, id: i32) -> bool {
        let applied_offset = self.watch.applied_offset(NodeId(id));
        applied_offset.is_some_and(|it| it.is_well(self.watch.times, self.view.now.instant))
    }

    pub(super) fn is_well(&self, id: i32) -> bool {
        self.applies(id) && !self.rules.sick.contains(id)
    }

    /// Whether the ISR can lose a follower, and then still takes writes and has another candidate.
    pub(super) fn has_spare(&self, found: FoundPartition<'_>) -> bool {
        let (topic, it) = (found.topic, found.state);
        let minimum = self.minimums.with_config(topic.config());
        let suffices =
            |id: &i32| it.isr().len() > minimum.needed_with(*id, it.replicas().len()).max(2);
        it.leader() >= 0 && !it.reassigning() && it.isr().iter().all(suffices)
    }

    /// Whether the ISR has just enough members for writes. Taking a hung one out restores no
    /// writes, and ends them if only the metadata of that broker hangs.
    fn needs_all(&self, found: FoundPartition<'_>) -> bool {
        let (topic, it) = (found.topic, found.state);
        it.isr().len() == self.minimums.with_config(topic.config()).needed(it)
    }

    /// Whether a leader that applies no metadata may still commit messages of this partition.
    fn may_commit(&self, found: FoundPartition<'_>) -> bool {
        let (topic, index, partition) = (found.topic, found.index, found.state);
        let signs = self.watch.signs(NodeId(partition.leader()));
        let output = signs.and_then(|signs| signs.output.as_ref());
        let (key, now) = (PartitionKey::new(topic.id(), index), self.view.now.instant);
        !output.is_some_and(|output| output.stands_still(key, self.watch.times, now))
    }

    /// The change to this leader and ISR. `None` if the partition would get another leader or none,
    /// as at the end of a reassignment.
    pub(super) fn change(
        &self,
        found: FoundPartition<'a>,
        leader: i32,
        isr: Vec<i32>,
    ) -> Option<VersionedRecord> {
        let is_leader = |id| id == leader && self.rules.image.may_lead(found.state, id);
        let change = Change::new(
            self.rules,
            found,
            self.configs.of_topic(found.topic).min_isr,
        );
        change.may_lead(&is_leader).isr(isr).clean_record()
    }

    /// Takes a follower out of the ISR.
    pub(super) fn remove(&self, found: FoundPartition<'a>, id: NodeId) -> Option<VersionedRecord> {
        let leader = found.state.leader();
        let is_possible =
            found.state.isr().contains(&id.0) && leader != id.0 && self.is_well(leader);
        self.change(found, is_possible.then_some(leader)?, without(found, id.0))
    }

    /// Changes nothing but the order of the ISR. A leader that misses a change can no longer shrink
    /// its ISR.
    pub(super) fn touch(&self, found: FoundPartition<'a>) -> Option<VersionedRecord> {
        let isr = found.state.isr().iter().rev().copied().collect();
        let leader = Some(found.state.leader()).filter(|id| self.applies(*id))?;
        self.change(found, leader, isr)
    }

    /// Whether the next [`Pass`] would take a leadership from this broker.
    pub(super) fn can_relieve(&self, id: NodeId) -> bool {
        let led = self
            .view
            .image
            .partitions_with_leader_from(id, ScanPosition::default());
        led.take(CHECKS_MAX)
            .any(|it| self.hand_over(it.1, None).is_some())
    }

    /// An eligible replica can lack many `acks=1` messages, so it leads only after a verdict.
    fn hand_over(
        &self,
        found: FoundPartition<'a>,
        illness: Option<Illness>,
    ) -> Option<VersionedRecord> {
        let (old, is_alone) = (found.state, found.state.isr().len() == 1);
        if !self.applies(old.leader()) && (self.needs_all(found) || self.may_commit(found)) {
            return None;
        }
        let successors = if is_alone && illness.is_some() {
            old.elr()
        } else {
            old.isr()
        };
        let successor = self.rules.first_of(old.replicas(), |id| {
            successors.contains(&id)
                && self.is_well(id)
                && self.rules.image.may_lead(old, id)
                && !(is_alone && self.view.image.is_blank(found, id))
        })?;
        match is_alone || illness == Some(Illness::Hung) {
            true => self.change(found, successor, without(found, old.leader())),
            false => self.change(found, successor, old.isr().to_vec()),
        }
    }
}

pub(super) fn without(found: FoundPartition<'_>, id: i32) -> Vec<i32> {
    found
        .state
        .isr()
        .iter()
        .copied()
        .filter(|it| *it != id)
        .collect()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Leaders,
    Followers,
    Fence,
}

/// One pass over the partitions of a listed broker, a slice in each step.
#[derive(Debug, Default)]
pub(super) struct Pass {
    stage: Stage,
    position: ScanPosition,
}

impl Pass {
    /// Returns false after the last step. A hung broker also leaves its other ISRs, and is fenced
    /// if it has left all of them.
    pub(super) fn step(
        &mut self,
        moves: &Moves<'_>,
        (broker, illness): (&Broker, Option<Illness>),
        spared: Option<PartitionKey>,
        records: &mut Vec<VersionedRecord>,
    ) -> bool {
        let (image, id, from) = (moves.view.image, broker.id, self.position);
        let max = moves.view.settings.slice;
        let (next, stage) = match self.stage {
            Stage::Leaders => {
                let led = image.partitions_with_leader_from(id, from);
                let led = led.filter(|(_, it)| spared != Some(it.key()));
                (
                    slice(led, max, records, |it| moves.hand_over(it, illness)),
                    Stage::Followers,
                )
            }
            _ if illness != Some(Illness::Hung) => return false,
            Stage::Followers => {
                let all = image.partitions_with_member_from(id, from);
                (
                    slice(all, max, records, |it| {
                        moves.remove(it, id).filter(|_| !moves.needs_all(it))
                    }),
                    Stage::Fence,
                )
            }
            Stage::Fence => {
                if image
                    .partitions_with_isr_member_around(id, from)
                    .next()
                    .is_none()
                {
                    tracing::warn!("Fencing broker {id}: it is hung");
                    records.push(registration_change(0, id, broker.epoch, |it| it.fenced = 1));
                }
                return false;
            }
        };
        (self.stage, self.position) = match next {
            Some(position) => (self.stage, position),
            None => (stage, ScanPosition::default()),
        };
        next.is_some() || illness == Some(Illness::Hung)
    }
}

/// Returns the position to continue from.
fn slice<'a>(
    partitions: impl Iterator<Item = (ScanPosition, FoundPartition<'a>)>,
    max: usize,
    records: &mut Vec<VersionedRecord>,
    change: impl Fn(FoundPartition<'a>) -> Option<VersionedRecord>,
) -> Option<ScanPosition> {
    for (count, (position, found)) in partitions.enumerate() {
        if records.len() >= max || count >= CHECKS_MAX {
            return Some(position);
        }
        records.extend(change(found));
    }
    None
}

/// Tests the link from a follower to its leader, without a login and without writes: the
/// controller has taken the follower out of one ISR, and only a fetch brings it back.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkTest {
    pub key: PartitionKey,
    pub leader: i32,
    /// Without a follower to spare, the test passes if the leader drops none until the deadline.
    pub follower: Option<i32>,
    pub deadline: Instant,
}

impl LinkTest {
    /// `None` while the test runs.
    pub(super) fn result(&self, image: &Image, now: Instant) -> Option<bool> {
        let found = image.find(self.key);
        let Some(FoundPartition { state: it, .. }) =
            found.filter(|it| it.state.leader() == self.leader)
        else {
            return Some(false);
        };
        match self.follower {
            Some(_) if now > self.deadline => Some(false),
            Some(id) => it.isr().contains(&id).then_some(true),
            None if it.isr().len() == 1 => Some(false),
            None => (now > self.deadline).then_some(true),
        }
    }
}
