//! What the active controller does with the diagnoses. A wrong action is worse than none, so an
//! action needs more evidence than a report.
//!
//! The list of sick brokers is a configuration in the metadata, so the next active controller
//! keeps them from leading too.

use std::collections::{BTreeMap, BTreeSet};

use super::moves::{LinkTest, Moves};
use super::trial::{Trial, lag_ms, pause_ms};
use super::verdict::Pattern;
use super::watch::BrokerMonitor;
use super::watch::limit;
use crate::controller::configs::own;
use crate::controller::safeguards::broker_access::BrokerAccess;
use crate::controller::safeguards::{SafeguardPolicy, SickBrokerAction};
use crate::controller::{Settings, View};
use crate::image::{Broker, FoundPartition, Image, PartitionKey, ScanPosition};
use crate::keys::{BROKER_CLIENT_LISTENER, SICK_BROKERS};
use crate::records::{Record, VersionedRecord};
use crate::types::format::list;
use crate::types::log_end::{LogAnswer, LogQuery};
use crate::types::{Diagnosis, Illness, Instant, NodeId, PartitionId};

#[derive(Debug)]
pub(crate) struct Sickness {
    watch: BrokerMonitor,
    queries: Vec<LogQuery>,
    diagnoses: Vec<Diagnosis>,
    next_round: Instant,
    /// Without anything to watch, no round is needed.
    is_awake: bool,
    trials: BTreeMap<NodeId, Trial>,
    /// The failures of brokers that have left the list, until these are forgotten.
    relapses: BTreeMap<NodeId, (u32, Instant)>,
    /// For each leader that seems unreachable: whether a follower reaches another leader.
    link_tests: BTreeMap<NodeId, LinkTest>,
    /// The followers that have lately stalled behind several leaders, with the last time.
    cut_off: BTreeMap<NodeId, Instant>,
    /// Since when each leader's requests to drop all followers are refused.
    refusals: BTreeMap<NodeId, Instant>,
}

impl Sickness {
    pub(in crate::controller) fn new(settings: &Settings, image: &Image) -> Self {
        let mut watch = BrokerMonitor::new(settings.session_timeout_ms, BrokerMonitor::PARTITIONS);
        watch.takes_any_listener = !settings.static_configs.contains_key(BROKER_CLIENT_LISTENER);
        Self {
            watch,
            queries: Vec::new(),
            diagnoses: Vec::new(),
            next_round: Instant(0),
            is_awake: SafeguardPolicy::sick_brokers(image).0.is_some(),
            trials: BTreeMap::new(),
            relapses: BTreeMap::new(),
            link_tests: BTreeMap::new(),
            cut_off: BTreeMap::new(),
            refusals: BTreeMap::new(),
        }
    }

    /// For the shell, which passes each answer to [`Self::answered`].
    pub(crate) fn take_queries(&mut self) -> Vec<LogQuery> {
        std::mem::take(&mut self.queries)
    }

    pub(crate) fn answered(&mut self, view: &View<'_>, answer: &LogAnswer) {
        self.watch.answered(view.image, answer, view.now.instant);
    }

    /// Those of the last round, with the hung brokers that this rule keeps fenced.
    #[must_use]
    pub(crate) fn diagnoses(&self) -> &[Diagnosis] {
        &self.diagnoses
    }

    /// The same, but `off` counts before the next round.
    pub(in crate::controller) fn in_effect(&self, view: &View<'_>) -> &[Diagnosis] {
        match self.diagnoses.is_empty()
            || SafeguardPolicy::of(view).sick_action() == SickBrokerAction::Off
        {
            true => &[],
            false => &self.diagnoses,
        }
    }

    pub(in crate::controller) fn due(&self) -> Instant {
        match self.is_awake {
            true if self.trials.values().any(Trial::is_moving) => Instant(0),
            true => self.next_round,
            false => Instant::NEVER,
        }
    }

    /// A heartbeat with the broker's applied offset. Returns false if a fenced broker must stay so.
    pub(in crate::controller) fn on_heartbeat(
        &mut self,
        view: &View<'_>,
        access: &BrokerAccess,
        broker: &Broker,
        offset: i64,
    ) -> bool {
        let (id, now) = (broker.id, view.now.instant);
        let has_moved = self
            .watch
            .applied_offset(id)
            .is_some_and(|it| it.offset != offset);
        self.watch.applied(broker, offset, view.last_of(&[]).0, now);
        let is_still = self
            .watch
            .applied_offset(id)
            .is_some_and(|it| it.still_ms() > 0);
        self.watch.remember(
            view.image,
            broker,
            is_still && SafeguardPolicy::of(view).sick_action() == SickBrokerAction::Failover,
            now,
        );
        let all = SafeguardPolicy::sick_brokers(view.image);
        let has_facts = || is_still || access.verified_listener(view, broker).is_some();
        self.is_awake = self.is_awake
            || all.0.is_some()
            || (has_facts() && SafeguardPolicy::of(view).sick_action() != SickBrokerAction::Off);
        if !all.contains(id.0)
            || SafeguardPolicy::of(view).sick_action() != SickBrokerAction::Failover
        {
            return true;
        }
        let trial = self.trials.entry(id).or_insert_with(|| Trial::new(view, 0));
        if has_moved {
            trial.moved();
        }
        offset >= trial.needed
    }

    /// A leader wants this ISR. Returns false if the request must be refused for now: without its
    /// followers, the leader could take no writes, and no replica could replace it.
    pub(in crate::controller) fn allows_isr(
        &mut self,
        view: &View<'_>,
        found: FoundPartition<'_>,
        isr: &[i32],
        min_isr: usize,
    ) -> bool {
        let (old, leader, now) = (
            found.state.isr(),
            NodeId(found.state.leader()),
            view.now.instant,
        );
        let action = SafeguardPolicy::of(view).sick_action();
        if action != SickBrokerAction::Off {
            self.watch.isr_requested(view.image, found, isr, now);
            self.is_awake |= isr.len() < old.len();
        }
        if isr.len() > 1 || old.len() == 1 || action != SickBrokerAction::Failover {
            return true;
        }
        let times = self.watch.times;
        let is_well = |id: &i32| {
            self.watch
                .applied_offset(NodeId(*id))
                .is_some_and(|it| it.is_well(times, now))
        };
        let trial = self.trials.get_mut(&leader);
        let is_listed = trial.map(|it| it.fail_trial(view)).is_some();
        if !old.iter().all(is_well) || (min_isr < 2 && !is_listed) {
            return true;
        }
        now.since(*self.refusals.entry(leader).or_insert(now)) > times.session
    }

    /// Each change of a partition tests the disks of its stalled followers.
    pub(in crate::controller) fn written(&mut self, view: &View<'_>, records: &[VersionedRecord]) {
        for (written, offset) in records.iter().zip(view.next_offset.0..) {
            if let Record::PartitionChange(it) = &written.record {
                self.watch.changed(
                    PartitionKey::new(it.topic_id, PartitionId(it.partition_id)),
                    offset,
                );
            }
        }
    }

    /// Also returns whether a broker has left the list.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        access: &BrokerAccess,
    ) -> (Vec<VersionedRecord>, bool) {
        let action = SafeguardPolicy::of(view).sick_action();
        let ids = SafeguardPolicy::sick_brokers(view.image).ids().map(NodeId);
        let before = BTreeSet::from_iter(ids);
        let stays =
            |id: &NodeId| action == SickBrokerAction::Failover && view.image.broker(*id).is_some();
        let count = self.trials.len();
        self.trials.retain(|id, _| before.contains(id) && stays(id));
        let was_removed = self.trials.len() < count;
        for id in before.iter().filter(|id| stays(id)) {
            self.trials
                .entry(*id)
                .or_insert_with(|| Trial::new(view, 0));
        }
        let moving = self.trials.iter_mut().find(|it| it.1.is_moving());
        if let Some((broker, trial)) = moving.and_then(|it| Some((view.image.broker(*it.0)?, it.1)))
        {
            return (
                trial.step(&Moves::new(view, &self.watch), broker),
                was_removed,
            );
        }
        self.observe(view, access, action);
        let mut records = Vec::new();
        if action == SickBrokerAction::Failover {
            records = self.act(view);
            self.written(view, &records);
        }
        if !self.trials.keys().eq(&before) {
            let ids = Vec::from_iter(self.trials.keys().map(NodeId::to_string));
            let value = (!ids.is_empty()).then(|| ids.join(","));
            records.extend(own::store(view.image, SICK_BROKERS, value));
        }
        let has_tracks = action != SickBrokerAction::Off && !self.watch.sample.tracks.is_empty();
        self.is_awake = has_tracks || !self.trials.is_empty() || !self.diagnoses.is_empty();
        (
            records,
            was_removed || before.iter().any(|id| !self.trials.contains_key(id)),
        )
    }

    fn observe(&mut self, view: &View<'_>, access: &BrokerAccess, action: SickBrokerAction) {
        let (image, now, times) = (view.image, view.now.instant, self.watch.times);
        self.next_round = now.plus_ms(times.period);
        self.refusals
            .retain(|_, since| now.since(*since) < times.session + lag_ms(view));
        self.relapses.retain(|_, it| it.1 > now);
        let listener = |it| {
            access
                .verified_listener(view, it)
                .filter(|_| action != SickBrokerAction::Off)
        };
        self.queries.extend(self.watch.round(image, now, listener));
        let pattern = Pattern::new(&self.watch, image, now);
        let (mut all, mut cut_off) = (pattern.diagnoses(), pattern.cut_off());
        all.retain(|_| action != SickBrokerAction::Off);
        for (&broker, trial) in &self.trials {
            let applied_offset = self
                .watch
                .applied_offset(broker)
                .filter(|it| it.is_present(times, now));
            let applied_offset =
                applied_offset.filter(|it| it.still_ms() >= times.long && it.offset < trial.needed);
            let is_registered =
                |offset| image.registered_at(broker).is_some_and(|it| it.0 <= offset);
            if applied_offset.is_some_and(|it| is_registered(it.offset))
                && image.broker(broker).is_some_and(|it| it.fenced)
            {
                let (illness, peers) = (Illness::Hung, Vec::new());
                all.push(Diagnosis {
                    broker,
                    illness,
                    peers,
                });
            }
        }
        for it in &all {
            let is_known = |old: &Diagnosis| (old.broker, old.illness) == (it.broker, it.illness);
            if !self.diagnoses.iter().any(is_known) {
                let (id, illness, peers) = (it.broker, it.illness.name(), list(&it.peers));
                tracing::warn!("Verdict on broker {id}: {illness}; stalls with brokers [{peers}]");
            }
        }
        let is_explained = |own: &&Diagnosis| own.illness != Illness::Unknown;
        cut_off.retain(|id| !all.iter().filter(is_explained).any(|own| own.broker == *id));
        self.cut_off.retain(|_, last| now.since(*last) < times.long);
        self.cut_off.extend(cut_off.into_iter().map(|id| (id, now)));
        self.diagnoses = all;
    }

    /// One kind of change in a round, so that no partition gets two.
    fn act(&mut self, view: &View<'_>) -> Vec<VersionedRecord> {
        let is_open = |id| {
            self.diagnoses
                .iter()
                .any(|it| it.broker == id && it.illness == Illness::Unreachable)
        };
        self.link_tests.retain(|id, _| is_open(*id));
        let mut records = Vec::new();
        for diagnosis in self.diagnoses.clone() {
            let broker = view
                .image
                .broker(diagnosis.broker)
                .filter(|it| it.is_active());
            let Some(broker) = broker.filter(|it| records.is_empty() && self.may_act(view, it.id))
            else {
                continue;
            };
            match diagnosis.illness {
                Illness::Hung => self.convict(view, broker, diagnosis.illness),
                Illness::Unreachable if self.is_proven(view, &diagnosis, &mut records) => {
                    self.convict(view, broker, diagnosis.illness);
                }
                Illness::Lagging => records = self.remove_laggard(view, broker.id),
                _ => {}
            }
        }
        let moves = Moves::new(view, &self.watch);
        if records.is_empty() {
            records = test_disks(&moves);
        }
        self.trials.retain(|id, it| {
            let broker = view.image.broker(*id);
            let is_well = broker.is_some_and(|broker| it.review(&moves, broker, &mut records));
            if is_well {
                tracing::info!("Broker {id} no longer counts as sick");
                let until = view.now.instant.plus_ms(2 * pause_ms(view, u32::MAX));
                self.relapses
                    .insert(*id, (it.failures.saturating_add(1), until));
            }
            !is_well
        });
        records
    }

    /// Running brokers that are listed, or have faltered lately, count against the limit.
    fn may_act(&self, view: &View<'_>, id: NodeId) -> bool {
        let (now, times) = (view.now.instant, self.watch.times);
        let is_steady = |id| {
            self.watch
                .applied_offset(id)
                .is_some_and(|it| it.is_steady(times, now, now))
        };
        let others = view.image.brokers().values().filter(|it| it.id != id);
        let others = others.filter(|other| {
            let runs = self
                .watch
                .applied_offset(other.id)
                .is_some_and(|it| it.is_present(times, now));
            (runs && self.trials.contains_key(&other.id))
                || (other.is_active() && !is_steady(other.id))
        });
        others.count() < limit(view.image)
    }

    fn convict(&mut self, view: &View<'_>, broker: &Broker, illness: Illness) {
        let id = broker.id;
        let trial = self.trials.entry(id).or_insert_with(|| {
            tracing::warn!("Broker {id} is {}; moving its leaders", illness.name());
            Trial::new(view, self.relapses.remove(&id).map_or(0, |it| it.0))
        });
        trial.convict(view, broker, illness);
    }

    /// Whether the followers were in sync, have passed the test of their disks, and reach another
    /// leader. If all links between the brokers have failed, an election would only drop messages.
    fn is_proven(
        &mut self,
        view: &View<'_>,
        diagnosis: &Diagnosis,
        records: &mut Vec<VersionedRecord>,
    ) -> bool {
        let (image, now, times) = (view.image, view.now.instant, self.watch.times);
        let pattern = Pattern::new(&self.watch, image, now);
        let pairs = pattern
            .behind(diagnosis.broker)
            .filter(|it| it.stall.began_in_sync);
        let passed = pairs.clone().filter(|it| pattern.has_passed_test(it));
        let passed = BTreeSet::from_iter(passed.map(|it| it.follower.id));
        if passed.len() < 2 || !pairs.clone().all(|it| passed.contains(&it.follower.id)) {
            return false;
        }
        let copied = |id: &NodeId| self.watch.signs(*id)?.copied;
        // The fetcher of one leader can be the first to resume when all links return.
        if passed.iter().any(|id| self.cut_off.contains_key(id)) {
            return false;
        }
        if let Some(test) = self.link_tests.get(&diagnosis.broker) {
            return test.result(image, now) == Some(true);
        } else if passed
            .iter()
            .filter_map(copied)
            .any(|it| now.since(it.after) < times.long)
        {
            return true;
        }
        let moves = Moves::new(view, &self.watch);
        let test = passed.iter().find_map(|&id| {
            let all = image.partitions_with_isr_member_around(id, ScanPosition::default());
            let mut all = all.map(|it| it.1).filter(|found| {
                found.state.leader() != diagnosis.broker.0 && moves.has_spare(*found)
            });
            all.find_map(|found| Some((id, found, moves.remove(found, id)?)))
        });
        let Some((
            follower,
            FoundPartition {
                topic,
                index,
                state: partition,
            },
            record,
        )) = test
        else {
            return true;
        };
        records.push(record);
        let test = LinkTest {
            key: PartitionKey::new(topic.id(), index),
            leader: partition.leader(),
            follower: Some(follower.0),
            deadline: now.plus_ms(times.long),
        };
        self.link_tests.insert(diagnosis.broker, test);
        false
    }

    fn remove_laggard(&mut self, view: &View<'_>, id: NodeId) -> Vec<VersionedRecord> {
        let (image, now, times) = (view.image, view.now.instant, self.watch.times);
        let (pattern, moves) = (
            Pattern::new(&self.watch, image, now),
            Moves::new(view, &self.watch),
        );
        let changes = pattern
            .of(id)
            .filter(|it| pattern.is_lagging(it))
            .filter_map(|pair| {
                let found = image.find(pair.key).filter(|it| moves.has_spare(*it))?;
                Some((pair.key, moves.remove(found, id)?))
            });
        let (keys, records): (Vec<_>, Vec<_>) = changes.take(view.settings.slice).unzip();
        if !keys.is_empty() {
            tracing::warn!(
                "Broker {id} is lagging; taking it out of {} ISRs",
                keys.len()
            );
        }
        for key in keys {
            let track = self.watch.sample.tracks.entry(key);
            track.and_modify(|it| it.drop_follower(times, id, now));
        }
        records
    }
}

/// Changes one partition for each pair of leader and follower with an untested stall. The test
/// begins before the stall counts, so that its result is there in time.
fn test_disks(moves: &Moves<'_>) -> Vec<VersionedRecord> {
    let (view, times, tracks) = (moves.view, moves.watch.times, &moves.watch.sample.tracks);
    let (mut tested, mut records) = (BTreeSet::new(), Vec::new());
    for track in tracks.values() {
        let stalls = track
            .stalls()
            .filter(|it| it.0.is_in_sync && it.1.test.is_some());
        tested.extend(stalls.map(|it| (track.leader, it.0.id)));
    }
    for (key, track) in tracks {
        let due = track.stalls().filter(|(replica, it)| {
            replica.is_in_sync
                && (it.dropped_at.is_some() || it.is_sampled(times, times.long, view.now.instant))
        });
        let count = tested.len();
        tested.extend(due.map(|it| (track.leader, it.0.id)));
        if tested.len() > count && records.len() < view.settings.slice {
            // Without samples, only a return to the ISR would show that the stall has ended.
            let unsampled = track
                .stalls()
                .find(|it| it.0.is_in_sync && it.1.dropped_at.is_some());
            records.extend(view.image.find(*key).and_then(|found| {
                let spare = unsampled.filter(|_| moves.has_spare(found));
                let removal = spare.and_then(|it| moves.remove(found, it.0.id));
                removal.or_else(|| moves.touch(found))
            }));
        }
    }
    records
}
