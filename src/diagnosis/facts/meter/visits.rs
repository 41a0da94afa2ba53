//! Which leaders and partitions the search for slow brokers samples. Leaders take turns, and one
//! with a late follower gets more visits. Partitions with writes stay in the sample of a leader,
//! and the others take turns.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{FoundPartition, Image, PartitionKey, ScanPosition};
use kraftd_core::types::{NodeId, Uuid};

use super::job::{Ends, Pace, Probe, Task};
use super::lateness::{Delay, Fare};

/// A comparison needs two followers of one leader.
pub(crate) const BROKERS_MIN: usize = 3;
/// The further leaders of one tick, among those with a late follower.
const SUSPECTS_MAX: usize = 3;
/// So many partitions with writes stay in a sample, for so many visits without a write.
const BUSY_MAX: usize = 12;
const IDLE_VISITS: u8 = 20;

#[derive(Default)]
struct Leader {
    last_turn: u64,
    position: ScanPosition,
    /// The ends of the last visit.
    ends: BTreeMap<PartitionKey, i64>,
    /// With the number of visits since a write.
    busy: Vec<(PartitionKey, u8)>,
}

#[derive(Default)]
pub(super) struct Visits {
    leaders: BTreeMap<i32, Leader>,
    turn: u64,
    previous: i32,
    /// Until then a sample has one partition: a login without rights causes few denials.
    has_access: bool,
}

impl Visits {
    pub(super) fn due(
        &mut self,
        image: &Image,
        pace: Pace,
        suspects: &BTreeSet<i32>,
        hidden: &BTreeSet<Uuid>,
    ) -> Vec<(i32, Task)> {
        if image.brokers().len() < BROKERS_MIN {
            return Vec::new();
        }
        let (count, size) = match pace {
            Pace::Quick => (8, 400),
            Pace::Steady if self.has_access => (1, 32),
            Pace::Steady => (1, 1),
        };
        let next = NodeId(self.previous.saturating_add(1));
        let around = image
            .brokers()
            .range(next..)
            .chain(image.brokers().range(..next));
        let active = around.filter(|(_, broker)| broker.is_active());
        let mut ids = Vec::from_iter(active.take(count).map(|(id, _)| id.0));
        self.previous = ids.last().copied().unwrap_or(0);
        let mut others = Vec::from_iter(suspects.iter().filter(|id| !ids.contains(id)));
        others.sort_by_key(|id| self.leaders.get(id).map(|leader| leader.last_turn));
        ids.extend(others.into_iter().take(SUSPECTS_MAX));
        self.turn += 1;
        let tasks = ids.into_iter().filter_map(|id| {
            let leader = self.leaders.entry(id).or_default();
            leader.last_turn = self.turn;
            let mut led = image.partitions_with_leader_from(NodeId(id), leader.position);
            let mut sample = Vec::from_iter(led.by_ref().take(size).map(|(_, found)| found));
            leader.position = led.next().map(|(position, _)| position).unwrap_or_default();
            sample.extend(leader.busy.iter().filter_map(|(key, _)| image.find(*key)));
            sample.retain(|found| {
                found.state.leader() == id
                    && found.state.isr().len() > 1
                    && !hidden.contains(&found.topic.id())
            });
            sample.sort_by_key(|found| found.key());
            sample.dedup_by_key(|found| found.key());
            (!sample.is_empty()).then(|| (id, Task::Visit(sample.into_iter().map(probe).collect())))
        });
        tasks.collect()
    }

    /// Whether each follower of a partition with writes was late.
    pub(super) fn learn(&mut self, id: i32, probes: &[Probe], ends: &Ends) -> BTreeMap<i32, Fare> {
        self.has_access = ends.denied.is_empty() && (self.has_access || !ends.offsets.is_empty());
        let leader = self.leaders.entry(id).or_default();
        let (before, mut late) = (std::mem::take(&mut leader.ends), BTreeMap::new());
        leader.busy.retain_mut(|(_, idle)| {
            *idle += 1;
            *idle < IDLE_VISITS
        });
        for probe in probes {
            let Some(end) = ends.of(probe, id) else {
                continue;
            };
            leader.ends.insert(probe.key(), end);
            let followers = probe
                .peers
                .iter()
                .filter_map(|peer| Some((*peer, ends.of(probe, *peer)? < end)));
            let has_delay = followers.clone().any(|(_, is_late)| is_late);
            let has_grown = before.get(&probe.key()).is_some_and(|old| *old < end);
            let known = leader.busy.iter().position(|(key, _)| *key == probe.key());
            match known {
                Some(at) if has_grown => leader.busy[at] = (probe.key(), 0),
                None if has_delay && (has_grown || !before.contains_key(&probe.key())) => {
                    leader.busy.insert(0, (probe.key(), 0))
                }
                None if has_grown => leader.busy.push((probe.key(), 0)),
                // A follower that has stopped is sick or dead, but not slow.
                None => continue,
                Some(_) => {}
            }
            let is_shared = probe.peers.len() > 1 && followers.clone().all(|(_, is_late)| is_late);
            for (follower, is_late) in followers.filter(|_| has_delay || has_grown) {
                let delay = match is_late {
                    true if is_shared => Delay::Shared,
                    true => Delay::Own,
                    false => Delay::None,
                };
                let fare: &mut Fare = late.entry(follower).or_default();
                fare.delay = delay.max(fare.delay);
                fare.mates
                    .extend(probe.peers.iter().filter(|peer| **peer != follower));
            }
        }
        leader.busy.truncate(BUSY_MAX);
        late
    }
}

fn probe(found: FoundPartition<'_>) -> Probe {
    let members = found.state.isr().iter().copied();
    Probe::new(
        found,
        members.filter(|id| *id != found.state.leader()).collect(),
    )
}
