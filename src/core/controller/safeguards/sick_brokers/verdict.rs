//! Who is sick. One stalled follower never shows that; the pattern of all stalls does.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use super::applied_offset::AppliedOffset;
use super::times::Times;
use super::track::{Replica, Stall, Track};
use super::watch::{BrokerMonitor, limit};
use crate::image::{Image, PartitionKey};
use crate::types::{Diagnosis, Illness, Instant, NodeId};

/// What the other followers of the partition do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Others {
    None,
    Advance,
    Stall,
    Unclear,
}

/// A stalled follower with its leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair<'a> {
    pub key: PartitionKey,
    pub leader: NodeId,
    pub follower: &'a Replica,
    pub stall: &'a Stall,
    pub others: Others,
}

impl BrokerMonitor {
    /// The active brokers that seem sick after the last round, by id.
    #[must_use]
    pub fn diagnoses(&self, image: &Image, now: Instant) -> Vec<Diagnosis> {
        Pattern::new(self, image, now).diagnoses()
    }
}

/// The metadata offsets of the active brokers.
struct Offsets {
    active: usize,
    /// Of those that apply the metadata well; ascending.
    of_well: Vec<i64>,
}

/// All stalls at one time.
pub(super) struct Pattern<'a> {
    watch: &'a BrokerMonitor,
    image: &'a Image,
    times: Times,
    now: Instant,
    pairs: Vec<Pair<'a>>,
    /// The indexes of the pairs of each follower, and of each leader.
    by_follower: BTreeMap<NodeId, Vec<usize>>,
    by_leader: BTreeMap<NodeId, Vec<usize>>,
    /// Computed for the first broker whose metadata stands still.
    offsets: OnceCell<Offsets>,
    /// For each follower, the leaders behind which a stall has at least begun.
    slow_behind: BTreeMap<NodeId, BTreeSet<NodeId>>,
}

impl<'a> Pattern<'a> {
    pub(super) fn new(watch: &'a BrokerMonitor, image: &'a Image, now: Instant) -> Self {
        let mut all = Self {
            watch,
            image,
            times: watch.times,
            now,
            pairs: Vec::new(),
            by_follower: BTreeMap::new(),
            by_leader: BTreeMap::new(),
            offsets: OnceCell::new(),
            slow_behind: BTreeMap::new(),
        };
        for (&key, track) in &watch.sample.tracks {
            for (follower, stall) in track.stalls() {
                let leader = track.leader;
                // A replica that has failed for good says nothing about its broker.
                if all.has_begun(stall) && (follower.is_in_sync || !follower.is_unaware) {
                    all.slow_behind
                        .entry(follower.id)
                        .or_default()
                        .insert(leader);
                }
                if stall.counts(all.times, now) {
                    let others = all.others(track, follower, stall);
                    let at = all.pairs.len();
                    all.by_follower.entry(follower.id).or_default().push(at);
                    all.by_leader.entry(leader).or_default().push(at);
                    all.pairs.push(Pair {
                        key,
                        leader,
                        follower,
                        stall,
                        others,
                    });
                }
            }
        }
        all
    }

    fn has_begun(&self, stall: &Stall) -> bool {
        stall.dropped_at.is_some() || stall.is_sampled(self.times, self.times.short, self.now)
    }

    /// A follower at its leader's end advances: one stalled replica blocks the producers.
    fn others(&self, track: &Track, follower: &Replica, stall: &Stall) -> Others {
        let is_slow = |replica: &Replica| replica.stall.is_some_and(|it| self.has_begun(&it));
        let is_ahead = |it: &Replica| it.end.zip(follower.end).is_some_and(|(a, b)| a.0 > b.0);
        let advances = |it| !is_slow(it) && (is_ahead(it) || stall.dropped_at.is_some());
        let stalls = |replica: &Replica| {
            replica
                .stall
                .is_some_and(|it| it.counts(self.times, self.now))
        };
        let others = track.followers().filter(|it| it.id != follower.id);
        let mut others = others.filter(|it| it.is_in_sync || is_slow(it));
        if others.clone().next().is_none() {
            Others::None
        } else if others.clone().all(advances) {
            Others::Advance
        } else if others.all(stalls) {
            Others::Stall
        } else {
            Others::Unclear
        }
    }

    /// The followers whose stalls have at least begun behind several leaders.
    pub(super) fn cut_off(&self) -> Vec<NodeId> {
        let slow = self.slow_behind.iter();
        ids(slow.filter_map(|(id, leaders)| (leaders.len() > 1).then_some(*id)))
    }

    /// The stalls of this follower.
    pub(super) fn of(&self, id: NodeId) -> impl Iterator<Item = &Pair<'a>> + Clone {
        let own = self.by_follower.get(&id).into_iter().flatten();
        own.map(|at| &self.pairs[*at])
    }

    /// The stalls behind this leader.
    pub(super) fn behind(&self, id: NodeId) -> impl Iterator<Item = &Pair<'a>> + Clone {
        let own = self.by_leader.get(&id).into_iter().flatten();
        own.map(|at| &self.pairs[*at])
    }

    fn active(&self) -> impl Iterator<Item = NodeId> + Clone {
        let brokers = self.image.brokers().values();
        brokers.filter(|it| it.is_active()).map(|it| it.id)
    }

    fn is_recent(&self, time: Option<Instant>) -> bool {
        time.is_some_and(|it| self.now.since(it) < self.times.long)
    }

    fn serves(&self, leader: NodeId) -> bool {
        self.is_recent(self.watch.signs(leader).and_then(|it| it.served_at))
    }

    pub(super) fn has_passed_test(&self, pair: &Pair<'_>) -> bool {
        let both = self
            .watch
            .applied_offset(pair.follower.id)
            .zip(pair.stall.test);
        both.is_some_and(|(applied_offset, test)| applied_offset.offset >= test)
    }

    /// Whether a large change of the metadata explains the stall.
    fn is_excused(&self, pair: &Pair<'_>) -> bool {
        let is_busy = |it: &AppliedOffset| {
            it.is_busy(self.times) && it.current_as_of < Some(pair.stall.since)
        };
        self.watch
            .applied_offset(pair.follower.id)
            .is_some_and(is_busy)
    }

    /// Whether the broker's metadata has stood still for so long, while most others' has moved.
    fn is_outdated(&self, id: NodeId, ms: u64) -> bool {
        let own = self.watch.applied_offset(id);
        let own = own.filter(|it| it.is_present(self.times, self.now) && it.still_ms() >= ms);
        own.is_some_and(|own| {
            let Offsets { active, of_well } = self.offsets.get_or_init(|| self.offsets());
            let ahead = of_well.len() - of_well.partition_point(|offset| *offset <= own.offset);
            2 * ahead >= (*active).max(2) - 1
        })
    }

    fn offsets(&self) -> Offsets {
        let pulses = self.active().filter_map(|id| self.watch.applied_offset(id));
        let well = pulses.filter(|pulse| pulse.is_well(self.times, self.now));
        let mut of_well = Vec::from_iter(well.map(|pulse| pulse.offset));
        of_well.sort_unstable();
        Offsets {
            active: self.active().count(),
            of_well,
        }
    }

    fn is_hung(&self, id: NodeId) -> bool {
        let points_to_disk = |it: &Pair<'_>| {
            let is_sampled = it
                .stall
                .is_sampled(self.times, self.times.session, self.now);
            matches!(it.others, Others::None | Others::Advance)
                && !it.follower.is_unaware
                && !self.is_excused(it)
                && (is_sampled || !self.has_passed_test(it))
        };
        // With one hung disk of several, a broker still writes as a leader, but its fetchers hang.
        let copied = self.watch.signs(id).and_then(|it| it.copied);
        self.is_outdated(id, self.times.long)
            && !self.is_recent(copied.map(|it| it.by))
            && self.of(id).any(points_to_disk)
    }

    /// Hung followers are at the end of each other's logs too, so each follower must show that its
    /// disk works.
    fn is_unreachable(&self, id: NodeId) -> bool {
        let served_at = self.watch.signs(id).and_then(|it| it.served_at);
        let pairs = self
            .behind(id)
            .filter(|it| served_at <= Some(it.stall.last_seen()));
        let is_sound = |pair: &Pair<'_>| {
            let is_steady = |applied_offset: &AppliedOffset| {
                applied_offset.is_steady(self.times, pair.stall.last_seen(), self.now)
            };
            let wrote = self.watch.signs(pair.follower.id).and_then(|it| it.wrote);
            let writes = wrote
                .is_some_and(|time| time.after > pair.stall.since && self.is_recent(Some(time.by)));
            [id, pair.follower.id]
                .into_iter()
                .all(|id| self.watch.applied_offset(id).is_none_or(is_steady))
                && self
                    .slow_behind
                    .get(&pair.follower.id)
                    .is_some_and(|all| all.len() == 1)
                && (writes || self.has_passed_test(pair))
        };
        let followers = ids(pairs.clone().map(|it| it.follower.id));
        followers.len() > 1
            && !self.serves(id)
            && pairs
                .clone()
                .any(|it| matches!(it.others, Others::None | Others::Stall))
            && followers == ids(pairs.filter(|it| is_sound(it)).map(|it| it.follower.id))
    }

    /// Whether the stall is worth a report without a further sign. A broker that catches up copies
    /// some partitions before others, and a past request of a leader says nothing about now.
    fn is_notable(&self, pair: &Pair<'_>) -> bool {
        let copied = self.watch.signs(pair.follower.id).and_then(|it| it.copied);
        pair.stall
            .is_sampled(self.times, self.times.session, self.now)
            && (pair.stall.began_in_sync || !self.is_recent(copied.map(|it| it.by)))
            && !self.is_excused(pair)
    }

    pub(super) fn is_lagging(&self, pair: &Pair<'_>) -> bool {
        let is_alone = pair.others == Others::None && self.serves(pair.leader);
        (pair.others == Others::Advance || is_alone) && self.is_notable(pair)
    }

    fn illness(&self, id: NodeId) -> Option<Illness> {
        let is_busy = self
            .watch
            .applied_offset(id)
            .is_some_and(|it| it.is_busy(self.times));
        if self.is_hung(id) {
            Some(Illness::Hung)
        } else if self.is_unreachable(id) {
            Some(Illness::Unreachable)
        } else if self.of(id).any(|it| self.is_lagging(it)) {
            Some(Illness::Lagging)
        } else if !is_busy && self.is_outdated(id, self.times.session) {
            Some(Illness::Outdated)
        } else {
            None
        }
    }

    pub(super) fn diagnoses(&self) -> Vec<Diagnosis> {
        let mut all =
            BTreeMap::from_iter(self.active().filter_map(|id| Some((id, self.illness(id)?))));
        let is_grave = |it: &Illness| matches!(it, Illness::Hung | Illness::Unreachable);
        let grave = ids(all.iter().filter(|it| is_grave(it.1)).map(|it| *it.0));
        let is_explained = |it: &Pair<'_>| grave.binary_search(&it.leader).is_ok();
        all.retain(|id, it| *it != Illness::Lagging || !self.of(*id).all(is_explained));
        let sick = Vec::from_iter(all.values_mut().filter(|it| **it != Illness::Outdated));
        if sick.len() > limit(self.image) {
            sick.into_iter().for_each(|it| *it = Illness::Unknown);
        }
        let unexplained = self.pairs.iter().filter(|it| !is_explained(it));
        for pair in unexplained.filter(|it| self.is_notable(it)) {
            all.entry(pair.follower.id).or_insert(Illness::Unknown);
        }
        // "Outdated" would claim that writes work.
        for (id, it) in all.iter_mut().filter(|it| *it.1 == Illness::Outdated) {
            if self.slow_behind.contains_key(id) {
                *it = Illness::Unknown;
            }
        }
        let diagnosis = |(broker, illness)| Diagnosis {
            broker,
            illness,
            peers: match illness {
                Illness::Unreachable => ids(self.behind(broker).map(|it| it.follower.id)),
                Illness::Unknown => {
                    ids(self.slow_behind.get(&broker).into_iter().flatten().copied())
                }
                _ => ids(self.of(broker).map(|it| it.leader)),
            },
        };
        all.into_iter().map(diagnosis).collect()
    }
}

fn ids(all: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
    Vec::from_iter(BTreeSet::from_iter(all))
}
