//! Plays one scenario under steady writes, with Kafka's default times. A tick is two seconds.

use kraftd_core::controller::Settings;
use kraftd_core::controller::configs::own::stored_default;
use kraftd_core::image::{FoundPartition, Partition};
use kraftd_core::keys::SICK_BROKERS;
use kraftd_core::records::{NoOpRecord, Record};
use kraftd_core::types::log_end::{
    Details, LogEnd, LogEnds, LogQuery, NoLogEnd, QueryFailure, Wanted,
};

use super::scenario::{Event, Step};
use crate::broker::{Broker, Process};
use crate::controller::Controller;
use crate::play::Stage;
use crate::scenario::Action;

/// `replica.lag.time.max.ms`, and the time between a leader's checks.
const LAG_TICKS: usize = 15;
const CHECK_TICKS: usize = 8;
/// After the last step, and at most until a well broker has left the list.
const END_TICKS: usize = 60;
const RETURN_TICKS: usize = 13 * LAG_TICKS;

/// The leader epoch and the tick of each message.
type Log = Vec<(i32, usize)>;

#[derive(Default)]
struct Replica {
    log: Log,
    /// As far as its broker knows them.
    leader_epoch: i32,
    partition_epoch: i32,
    applied_at: usize,
    is_surprised: bool,
    /// What the leader knows.
    fetched_at: usize,
    end: Option<usize>,
}

#[derive(Default)]
struct Data {
    replicas: [Replica; 3],
    acknowledged: Log,
    leader_epoch: i32,
}

#[derive(Clone, Copy, Default)]
struct Health {
    ailment: Option<Event>,
    has_hung_fetcher: bool,
    is_half_cured: bool,
}

impl Health {
    /// As a follower.
    const fn can_append(self) -> bool {
        self.can_lead() && !matches!(self.ailment, Some(Event::HungOtherDisk))
    }

    const fn can_lead(self) -> bool {
        !matches!(self.ailment, Some(Event::HungDisk | Event::HungFiles))
    }
}

/// One partition in one tick.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub leader: i32,
    pub takes_writes: bool,
    pub is_leader_listed: bool,
    /// A former leader still acknowledges `acks=1` writes, because it applies no metadata.
    pub drops_appends: bool,
    /// A member of the ISR has stopped applying metadata within the two heartbeats before a change,
    /// or only the data files of a hung broker have recovered.
    pub is_unknown: bool,
}

struct Play<'a> {
    controller: Controller<'a>,
    brokers: [Broker; 3],
    health: [Health; 3],
    data: [Data; 3],
    min_isr: usize,
    ticks: usize,
    moments: [Vec<Moment>; 3],
}

/// The course of each partition. No scenario may lose a message, or leave a well broker on the
/// list.
pub(super) fn play(stage: &Stage, settings: &Settings, steps: &[Step]) -> [Vec<Moment>; 3] {
    let (controller, brokers) = stage.cluster(settings);
    let mut play = Play {
        controller,
        brokers,
        health: Default::default(),
        data: Default::default(),
        min_isr: stage.variant.min_isr,
        ticks: 0,
        moments: Default::default(),
    };
    for &(seconds, event, id) in steps {
        (0..seconds / 2).for_each(|_| play.tick());
        play.apply(event, id as usize - 1);
    }
    (0..END_TICKS).for_each(|_| play.tick());
    let (moments, deadline) = (play.moments.clone(), play.ticks + RETURN_TICKS);
    for at in 0..3 {
        play.apply(Event::Cure, at);
        play.brokers[at].planned.push_back(Action::Start);
    }
    while stored_default(&play.controller.image, SICK_BROKERS).is_some() {
        assert!(play.ticks < deadline, "{steps:?} {:?}", stage.variant);
        play.tick();
    }
    moments
}

impl Play<'_> {
    fn apply(&mut self, event: Event, at: usize) {
        let (broker, health) = (&mut self.brokers[at], &mut self.health[at]);
        match event {
            Event::Failover => self.controller.fail_over(&[]),
            Event::Stop => broker.planned.push_back(Action::Stop),
            Event::Crash | Event::Restart => {
                broker.process = Process::Down;
                broker
                    .planned
                    .extend((event == Event::Restart).then_some(Action::Start));
                if !matches!(health.ailment, Some(Event::Unreachable | Event::LostLink)) {
                    self.apply(Event::Cure, at);
                }
            }
            _ => {
                health.is_half_cured =
                    event == Event::HungMetadata && (health.is_half_cured || !health.can_append());
                (health.ailment, health.has_hung_fetcher) = (Some(event), false);
                let is_frozen = matches!(
                    event,
                    Event::HungDisk | Event::HungMetadata | Event::HungOtherDisk
                );
                let offset = broker.frozen_at.unwrap_or(self.controller.end - 1);
                broker.frozen_at = is_frozen.then_some(offset);
            }
        }
    }

    fn tick(&mut self) {
        self.ticks += 1;
        for act in [Broker::follow_plan, Broker::tick] {
            self.controller.append(&Record::NoOp(NoOpRecord::default()));
            let applied = self.controller.end - 1;
            self.brokers
                .iter_mut()
                .for_each(|it| act(it, &mut self.controller));
            let ends = |query: &LogQuery| {
                let at = query.broker.0 as usize - 1;
                match self.brokers[at].serves() && self.health[at].ailment != Some(Event::HungDisk)
                {
                    true => answer(&self.data, query),
                    false => Err(QueryFailure::Failed(String::new())),
                }
            };
            let port = |id| self.brokers[id as usize - 1].port();
            self.controller.wait(1_000, port, |it| Some(ends(it)));
            self.controller.answer_samples(ends);
            self.apply_metadata(applied);
        }
        let (image, applied) = (self.controller.image.clone(), self.controller.end - 1);
        for FoundPartition {
            index,
            state: partition,
            ..
        } in image.partitions()
        {
            let (at, leader) = (index.0 as usize, partition.leader());
            let count = self.data[at].acknowledged.len();
            if leader > 0 && self.knows_role(at, leader as usize - 1) {
                self.replicate(at, partition);
                self.change_isr(at, partition);
            }
            let former = self.moments[at].last().map_or(-1, |last| last.leader);
            let is_unaware = |at: usize| {
                let broker = &self.brokers[at];
                broker.frozen_at.is_some()
                    && broker.process == Process::Running
                    && self.health[at].can_lead()
            };
            let drops_appends = former > 0 && former != leader && is_unaware(former as usize - 1);
            self.moments[at].push(Moment {
                leader,
                drops_appends,
                is_unknown: self.health.iter().any(|it| it.is_half_cured)
                    || partition
                        .isr()
                        .iter()
                        .any(|id| self.data[at].replicas[*id as usize - 1].is_surprised),
                takes_writes: self.data[at].acknowledged.len() > count,
                is_leader_listed: stored_default(&image, SICK_BROKERS)
                    .is_some_and(|it| it.parse() == Ok(leader)),
            });
        }
        self.apply_metadata(applied);
    }

    /// A broker with a hung fetcher stops at `applied` if one of its partitions has changed.
    fn apply_metadata(&mut self, applied: i64) {
        for FoundPartition {
            index, state: it, ..
        } in self.controller.image.partitions()
        {
            let data = &mut self.data[index.0 as usize];
            let is_new =
                std::mem::replace(&mut data.leader_epoch, it.leader_epoch()) != it.leader_epoch();
            for at in it.replicas().iter().map(|id| *id as usize - 1) {
                let (replica, broker) = (&mut data.replicas[at], &mut self.brokers[at]);
                if is_new {
                    (replica.fetched_at, replica.end) = (self.ticks, None);
                }
                if self.health[at].has_hung_fetcher
                    && replica.partition_epoch != it.partition_epoch()
                {
                    broker.frozen_at.get_or_insert(applied);
                }
                replica.is_surprised |= replica.partition_epoch != it.partition_epoch()
                    && self.health[at].can_append()
                    && self.ticks <= replica.applied_at + 2;
                if broker.frozen_at.is_none() {
                    (replica.applied_at, replica.is_surprised) = (self.ticks, false);
                    (replica.leader_epoch, replica.partition_epoch) =
                        (it.leader_epoch(), it.partition_epoch());
                }
            }
        }
    }

    fn knows_role(&self, index: usize, at: usize) -> bool {
        let data = &self.data[index];
        self.brokers[at].serves() && data.replicas[at].leader_epoch == data.leader_epoch
    }

    /// The producer waits for each acknowledgement.
    fn replicate(&mut self, index: usize, it: Partition<'_>) {
        let (leader, data) = (it.leader() as usize - 1, &mut self.data[index]);
        let (log, is_open) = (
            &mut data.replicas[leader].log,
            it.isr().len() >= self.min_isr,
        );
        assert!(log.starts_with(&data.acknowledged), "{it:?} loses messages");
        if is_open && self.health[leader].can_lead() && log.len() == data.acknowledged.len() {
            log.push((it.leader_epoch(), self.ticks));
        }
        let log = log.clone();
        for at in it.replicas().iter().map(|id| *id as usize - 1) {
            let is_cut = self.health[leader].ailment == Some(Event::Unreachable)
                || (self.health[at].ailment == Some(Event::LostLink) && leader == (at + 1) % 3);
            let fetches = self.knows_role(index, at) && !is_cut && !it.recovering();
            let (replica, health) = (&mut self.data[index].replicas[at], &mut self.health[at]);
            health.has_hung_fetcher |=
                fetches && at != leader && !health.can_append() && replica.log != log;
            if at == leader || (fetches && !health.has_hung_fetcher) {
                replica.log.clone_from(&log);
                (replica.fetched_at, replica.end) = (self.ticks, Some(log.len()));
            }
        }
        let data = &mut self.data[index];
        let has_all = |id: &i32| data.replicas[*id as usize - 1].end == Some(log.len());
        if is_open && it.isr().iter().all(has_all) {
            data.acknowledged = log;
        }
    }

    fn change_isr(&mut self, index: usize, it: Partition<'_>) {
        let (leader, replicas) = (it.leader() as usize - 1, &mut self.data[index].replicas);
        let checks = (self.ticks + 3 * leader).is_multiple_of(CHECK_TICKS);
        let stays = |id: &i32| {
            let own = &replicas[*id as usize - 1];
            !checks || own.end == replicas[leader].end || own.fetched_at + LAG_TICKS > self.ticks
        };
        let joins = |id: &i32| {
            let own = &replicas[*id as usize - 1];
            let broker = self
                .controller
                .image
                .broker(kraftd_core::types::NodeId(*id));
            !it.isr().contains(id)
                && own.end.is_some()
                && own.fetched_at == self.ticks
                && broker.is_some_and(|it| it.is_active())
        };
        let new = it.replicas().iter().copied().filter(joins);
        let isr = Vec::from_iter(it.isr().iter().copied().filter(stays).chain(new));
        let known = &mut replicas[leader].partition_epoch;
        if (isr != it.isr() || it.recovering()) && *known == it.partition_epoch() {
            let end = self.controller.end;
            self.brokers[leader].request_isr(&mut self.controller, (index as i32, it), isr);
            *known += i32::from(self.controller.end > end);
        }
    }
}

fn answer(data: &[Data; 3], query: &LogQuery) -> LogEnds {
    let ends = query.partitions.iter().map(|it| {
        let data = &data[it.index.0 as usize];
        let replica = &data.replicas[query.broker.0 as usize - 1];
        let log = match query.wanted {
            _ if replica.leader_epoch != it.leader_epoch => return Err(NoLogEnd::Unavailable),
            Wanted::Watermarks(_) => &data.acknowledged,
            _ => &replica.log,
        };
        Ok(LogEnd {
            start: 0,
            end: log.len() as i64,
            details: it.questions.as_ref().map(|_| {
                Box::new(Details {
                    last_epoch: log.last().map(|(epoch, _)| *epoch),
                    ..Details::default()
                })
            }),
        })
    });
    Ok(ends.collect())
}
