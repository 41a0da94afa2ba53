//! The way back of a listed broker. An unreachable broker looks healthy as a follower, so it first
//! leads one partition, after pauses that grow.

use super::moves::{LinkTest, Moves, Pass, without};
use crate::controller::View;
use crate::controller::partitions::leaders::CHECKS_MAX;
use crate::image::{Broker, FoundPartition, PartitionKey, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::{BrokerEpoch, Illness, Instant};

/// The longest pause, in multiples of the first one.
const PAUSES_MAX: u64 = 10;

/// After this time, a leader drops a follower that lags. The controller's file stands for those of
/// the brokers. This is also the first pause.
pub(super) fn lag_ms(view: &View<'_>) -> u64 {
    let value = view.settings.static_configs.get(crate::keys::REPLICA_LAG);
    let value = value.and_then(|it| it.trim().parse::<u32>().ok());
    value.map_or(30_000, u64::from)
}

pub(super) fn pause_ms(view: &View<'_>, failures: u32) -> u64 {
    lag_ms(view) * 2_u64.saturating_pow(failures).min(PAUSES_MAX)
}

/// Whether the broker has kept partitions, and no follower has returned to any of them. A trial
/// would then only stop the writes of another partition.
fn lacks_followers(moves: &Moves<'_>, broker: &Broker) -> bool {
    let image = moves.view.image;
    let led = image.partitions_with_leader_from(broker.id, ScanPosition::default());
    let led = led.take(CHECKS_MAX).map(|it| it.1.state).filter(|it| {
        let could_follow = |id: &i32| moves.is_well(*id) && moves.rules.image.may_lead(*it, *id);
        !it.reassigning() && it.replicas().iter().any(could_follow)
    });
    led.map(|it| it.isr().len()).max() == Some(1)
}

#[derive(Debug)]
pub(super) struct Trial {
    /// The verdict on this registration, while its consequences are due.
    verdict: Option<(BrokerEpoch, Illness)>,
    /// A fenced broker stays fenced until it has applied this offset.
    pub needed: i64,
    pub failures: u32,
    next_trial: Instant,
    test: Option<LinkTest>,
    pass: Option<Pass>,
}

impl Trial {
    pub(super) fn new(view: &View<'_>, failures: u32) -> Self {
        Self {
            verdict: None,
            needed: view.last_of(&[]).0,
            failures,
            next_trial: view.now.instant.plus_ms(pause_ms(view, failures)),
            test: None,
            pass: None,
        }
    }

    pub(super) fn convict(&mut self, view: &View<'_>, broker: &Broker, illness: Illness) {
        self.fail_trial(view);
        *self = Self {
            verdict: Some((broker.epoch, illness)),
            pass: Some(Pass::default()),
            ..Self::new(view, self.failures)
        };
    }

    /// The broker has applied more metadata, so it no longer hangs.
    pub(super) fn moved(&mut self) {
        self.verdict.take_if(|it| it.1 == Illness::Hung);
    }

    pub(super) fn fail_trial(&mut self, view: &View<'_>) {
        if let Some(test) = self.test.take() {
            self.failures = self.failures.saturating_add(1);
            let (id, ms) = (test.leader, pause_ms(view, self.failures));
            tracing::warn!(
                "Broker {id} has failed its trial as a leader; the next one is in {ms} ms"
            );
            self.next_trial = view.now.instant.plus_ms(ms);
        }
    }

    pub(super) const fn is_moving(&self) -> bool {
        self.pass.is_some()
    }

    /// Takes a slice of the partitions away.
    pub(super) fn step(&mut self, moves: &Moves<'_>, broker: &Broker) -> Vec<VersionedRecord> {
        let illness = self
            .verdict
            .filter(|it| it.0 == broker.epoch)
            .map(|it| it.1);
        let (spared, mut records) = (self.test.map(|it| it.key), Vec::new());
        let pass = self.pass.as_mut().filter(|_| broker.is_active());
        if !pass.is_some_and(|it| it.step(moves, (broker, illness), spared, &mut records)) {
            self.pass = None;
            self.verdict.take_if(|it| it.1 != Illness::Hung);
        }
        records
    }

    /// Runs once in each round. Returns true if the broker can leave the list.
    pub(super) fn review(
        &mut self,
        moves: &Moves<'_>,
        broker: &Broker,
        records: &mut Vec<VersionedRecord>,
    ) -> bool {
        let (view, now, times) = (moves.view, moves.view.now.instant, moves.watch.times);
        // New partitions, and those whose other replicas have returned.
        self.pass = broker.is_active().then(Pass::default);
        let applied_offset = moves
            .watch
            .applied_offset(broker.id)
            .filter(|_| broker.is_active());
        let is_well =
            applied_offset.is_some_and(|it| it.is_well(times, now) && it.offset >= self.needed);
        if let Some(test) = self.test {
            let track = moves.watch.sample.tracks.get(&test.key);
            let mut stalls = track.into_iter().flat_map(|it| it.stalls());
            let has_stall = stalls.any(|it| it.1.is_sampled(times, times.long, now));
            match test.result(view.image, now) {
                Some(true) if is_well && !has_stall => return true,
                None if !has_stall => {}
                _ => self.fail_trial(view),
            }
        } else if is_well && self.next_trial <= now && records.is_empty() {
            // The operator's demotion has no automatic end.
            if moves.rules.demoted.contains(broker.id.0) {
                return true;
            }
            if moves.can_relieve(broker.id) {
                return false;
            }
            self.next_trial = now.plus_ms(times.session);
            if lacks_followers(moves, broker) {
                return false;
            }
            records.extend(self.begin_trial(moves, broker));
            let is_shared = |it: &[i32]| it.len() > 1 && it.contains(&broker.id.0);
            return self.test.is_none()
                && !view
                    .image
                    .partitions()
                    .any(|it| is_shared(it.state.replicas()));
        }
        false
    }

    fn begin_trial(&mut self, moves: &Moves<'_>, broker: &Broker) -> Option<VersionedRecord> {
        let (view, id) = (moves.view, broker.id.0);
        let all = view
            .image
            .partitions_with_isr_member_around(broker.id, ScanPosition::default());
        let fits = |FoundPartition {
                        state: partition, ..
                    }: &FoundPartition<'_>| {
            moves.is_well(partition.leader())
                && !partition.reassigning()
                && moves.rules.image.may_lead(*partition, id)
                && partition.isr().iter().all(|it| moves.applies(*it))
        };
        // After a passed trial, a partition with this first replica need not move again.
        let rank = |it: &FoundPartition<'_>| {
            (
                !moves.has_spare(*it),
                it.state.replicas().first() != Some(&id),
                it.topic.name().starts_with("__"),
            )
        };
        let found = all
            .map(|it| it.1)
            .filter(fits)
            .take(CHECKS_MAX)
            .min_by_key(rank)?;
        let (topic, index, old) = (found.topic, found.index, found.state);
        let mut followers = old
            .isr()
            .iter()
            .copied()
            .filter(|it| ![id, old.leader()].contains(it));
        let follower = followers.next().filter(|_| moves.has_spare(found));
        let (isr, ms) = match follower {
            Some(follower) => (without(found, follower), moves.watch.times.long),
            // A new leader drops a follower that has never fetched, even without writes.
            None => (old.isr().to_vec(), 2 * lag_ms(view)),
        };
        let record = moves.change(found, id, isr)?;
        tracing::info!(
            "Trying broker {id} as the leader of {}-{index}",
            topic.name()
        );
        self.test = Some(LinkTest {
            key: PartitionKey::new(topic.id(), index),
            leader: id,
            follower,
            deadline: view.now.instant.plus_ms(ms),
        });
        Some(record)
    }
}
