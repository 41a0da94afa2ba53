//! Measures what the metadata does not show: disks, slow brokers, the progress of followers, and
//! fenced brokers that run. The controller, the observer and the commands use the same meter.
//!
//! [`Meter::due`] returns jobs, the shell runs them, and [`Meter::learn`] takes their results. Each
//! kind of fact has one file, and a row in `gauges!`.

mod catch_up;
pub(super) mod coordinators;
pub(crate) mod defaults;
pub(crate) mod disks;
pub(super) mod entrance;
pub(super) mod file;
mod gauge;
pub mod in_force;
pub mod job;
mod lateness;
pub(super) mod replication;
pub(super) mod responses;
pub(super) mod transactions;
mod trend;
mod visits;

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::pause::Pause;
use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
use kraftd_core::image::BrokerPhase;
use kraftd_core::types::{BrokerEpoch, Instant, NodeId, Uuid};

pub(crate) use self::catch_up::STUCK_MS;
pub(crate) use self::coordinators::{GROUP_PREFIX, OFFSETS_TOPIC};
pub use self::disks::Urgency;
use self::gauge::{Gauge, Limits, Moment, Reported};
pub use self::gauge::{Present, Wait};
use self::job::{Job, Outcome, Pace, Plan};
use self::replication::Replicas;
pub(crate) use self::replication::WARM_UP_MS;
pub use self::responses::add_slow_responses;
use super::broker::{BrokerFacts, Brokers};
use super::entry::{Incoming, Outgoing};
use super::settings::TRANSACTION_LIMIT;

/// Limits the sockets.
const RUNNING_MAX: usize = 48;
/// A broker logs each denial. After so many, a watch reads no offsets for a while.
const DENIALS_MAX: usize = 3;

macro_rules! gauges {
    ($($name:ident: $gauge:ty,)*) => {
        /// The gauges of one broker.
        #[derive(Default)]
        struct Gauges { $($name: $gauge,)* }

        const GAUGES: usize = [$(stringify!($name)),*].len();

        impl Gauges {
            fn all(&self) -> [&dyn Gauge; GAUGES] {
                [$(&self.$name),*]
            }

            fn all_mut(&mut self) -> [&mut dyn Gauge; GAUGES] {
                [$(&mut self.$name),*]
            }
        }

        pub(super) fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
            Replicas::encode(facts, entry);
            $(<$gauge>::encode(facts, entry);)*
        }

        pub(super) fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
            Replicas::decode(entry, facts);
            $(<$gauge>::decode(entry, facts);)*
        }

        /// Adds the leader's report to the facts of this process.
        pub(super) fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
            Replicas::merge(own, reported);
            $(<$gauge>::merge(own, reported);)*
            own.watched_ms = own.watched_ms.max(reported.watched_ms);
        }
    };
}

// `Replicas` compares the brokers, so one value serves all of them.
gauges! {
    file: file::File,
    entrance: entrance::Entrance,
    disks: disks::Disks,
    coordinators: coordinators::Coordinators,
    transactions: transactions::Transactions,
    in_force: in_force::InForce,
    responses: responses::Responses,
}

/// The facts about one registration of a broker.
struct Known {
    epoch: BrokerEpoch,
    phase: BrokerPhase,
    gauges: Gauges,
}

/// What all gauges share.
#[derive(Default)]
struct Common {
    plan: Plan,
    replicas: Replicas,
    /// The topics on which the login lacks DESCRIBE.
    hidden: BTreeSet<Uuid>,
    denials: usize,
    pause: Pause,
    denials_end: Instant,
    limits: Limits,
}

impl Common {
    fn at<'a>(&'a self, present: Present<'a>, broker: i32, phase: BrokerPhase) -> Moment<'a> {
        let Present {
            image,
            offset,
            warn_percent,
            now,
        } = present;
        Moment {
            image,
            offset,
            warn_percent,
            now,
            plan: &self.plan,
            broker,
            phase,
            period_ms: self.plan.pace.period_ms(image.brokers().len()),
            hidden: &self.hidden,
            is_denied: self.denials >= DENIALS_MAX,
            limits: self.limits,
            is_copying: self.replicas.is_copying(broker),
        }
    }

    fn forget_denials(&mut self) {
        (self.denials, self.hidden) = Default::default();
    }

    fn note_denials(&mut self, topics: &BTreeSet<Uuid>, now: Instant) {
        if !topics.is_empty() {
            self.denials += 1;
            self.denials_end = now.plus_ms(self.pause.next_ms(true));
            self.hidden.extend(topics);
        }
    }
}

#[derive(Default)]
pub struct Meter {
    common: Common,
    brokers: BTreeMap<i32, Known>,
    running: BTreeSet<(i32, BrokerEpoch, usize)>,
    /// For each gauge, when the next query of a sweep may start.
    turns: [Instant; GAUGES],
}

impl Meter {
    /// Its clock starts at 0. The login lacks DESCRIBE on the `hidden` topics.
    pub fn new(plan: Plan, hidden: BTreeSet<Uuid>) -> Self {
        Self {
            common: Common {
                plan,
                hidden,
                ..Common::default()
            },
            ..Self::default()
        }
    }

    /// The login may have got a right.
    pub fn forget_denials(&mut self, now: Instant) {
        self.common.forget_denials();
        let soon = now.plus_ms(self.common.plan.pace.period_ms(self.brokers.len()));
        let all = self.brokers.values_mut();
        for gauge in all.flat_map(|known| known.gauges.all_mut()) {
            gauge.retry_by(soon);
        }
    }

    fn follow_brokers(&mut self, present: Present<'_>) {
        let (image, is_first) = (present.image, self.brokers.is_empty());
        if self.brokers.len() > image.brokers().len() {
            self.brokers
                .retain(|id, _| image.broker(NodeId(*id)).is_some());
        }
        for broker in image.brokers().values() {
            let (id, epoch, phase) = (broker.id.0, broker.epoch, BrokerPhase::of(Some(broker)));
            let is_new = !is_first && !self.brokers.contains_key(&id);
            let known = self.brokers.entry(id).or_insert_with(|| Known {
                epoch,
                phase,
                gauges: Gauges::default(),
            });
            if is_new || (known.epoch, known.phase) != (epoch, phase) {
                self.common.replicas.restart(id, present.now);
                let at = self.common.at(present, id, phase);
                for gauge in known.gauges.all_mut() {
                    gauge.restart(known.epoch == epoch, &at);
                }
                (known.epoch, known.phase) = (epoch, phase);
            }
        }
    }

    /// Call this every [`job::TICK_MS`].
    pub fn due(&mut self, present: Present<'_>) -> Vec<Job> {
        self.follow_brokers(present);
        if self.common.denials > 0 && present.now > self.common.denials_end {
            self.common.forget_denials();
        }
        let mut jobs = self.jobs_of_replicas(present);
        let mut overdue = Vec::new();
        for (&broker, known) in &mut self.brokers {
            let at = self.common.at(present, broker, known.phase);
            for (slot, gauge) in known.gauges.all_mut().into_iter().enumerate() {
                let since = gauge.due(&at).filter(|since| *since <= at.now);
                let is_idle = |_: &Instant| !self.running.contains(&(broker, known.epoch, slot));
                overdue.extend(since.filter(is_idle).map(|since| (since, slot, broker)));
            }
        }
        overdue.sort_unstable();
        jobs.extend(
            overdue
                .into_iter()
                .filter_map(|(_, slot, broker)| self.start(broker, slot, present)),
        );
        jobs
    }

    fn start(&mut self, broker: i32, slot: usize, present: Present<'_>) -> Option<Job> {
        if self.running.len() >= RUNNING_MAX || present.now < self.turns[slot] {
            return None;
        }
        let known = self.brokers.get_mut(&broker)?;
        let at = self.common.at(present, broker, known.phase);
        let gauge = &mut *known.gauges.all_mut()[slot];
        let task = gauge.task(&at)?;
        if at.plan.pace == Pace::Steady {
            self.turns[slot] = at.now.plus_ms(gauge.spacing_ms());
        }
        self.running.insert((broker, known.epoch, slot));
        Some(Job {
            broker,
            epoch: known.epoch,
            slot,
            task,
        })
    }

    fn jobs_of_replicas(&mut self, present: Present<'_>) -> Vec<Job> {
        let common = &mut self.common;
        if !common.plan.reads_log_ends || common.denials >= DENIALS_MAX {
            return Vec::new();
        }
        let tasks = common
            .replicas
            .due(present, common.plan.pace, &common.hidden);
        let jobs = tasks.into_iter().filter_map(|(broker, task)| {
            let epoch = self.brokers.get(&broker)?.epoch;
            let slot = GAUGES + usize::from(matches!(task, job::Task::CatchUp(_)));
            let starts =
                self.running.len() < RUNNING_MAX && self.running.insert((broker, epoch, slot));
            starts.then_some(Job {
                broker,
                epoch,
                slot,
                task,
            })
        });
        jobs.collect()
    }

    pub fn learn(&mut self, job: Job, outcome: Outcome, present: Present<'_>) {
        self.running.remove(&(job.broker, job.epoch, job.slot));
        let known = self.brokers.get_mut(&job.broker);
        let Some(known) = known.filter(|known| known.epoch == job.epoch) else {
            return;
        };
        if let Some(topics) = outcome.denied_topics() {
            self.common.note_denials(topics, present.now);
        }
        let is_description = matches!(outcome, Outcome::Described(_));
        match known.gauges.all_mut().into_iter().nth(job.slot) {
            Some(gauge) => {
                let at = self.common.at(present, job.broker, known.phase);
                gauge.learn(job.task, outcome, &at);
            }
            None => self.common.replicas.learn(job, outcome, present.now),
        }
        if is_description {
            let all = self.brokers.values();
            let settings = all.filter_map(|known| known.gauges.file.settings.value());
            let highest = |key| {
                let values = settings
                    .clone()
                    .filter_map(|known| known.get(key)?.parse().ok());
                values.max()
            };
            self.common.limits = Limits {
                transaction_ms: highest(TRANSACTION_LIMIT),
                min_isr: highest(MIN_ISR).and_then(|value: u64| value.try_into().ok()),
            };
        }
    }

    /// How long a command must watch. The leader has compared the replicas if `is_measured`.
    pub fn wait(&self, present: Present<'_>, is_measured: bool) -> Wait {
        let of_gauges = self.brokers.iter().flat_map(|(&broker, known)| {
            let at = self.common.at(present, broker, known.phase);
            known.gauges.all().map(|gauge| gauge.wait(&at))
        });
        let of_replicas = self.common.replicas.wait(present.now, is_measured);
        let of_jobs = (!self.running.is_empty()).then_some(Wait::Briefly);
        of_gauges.chain(of_jobs).fold(of_replicas, Wait::max)
    }

    pub fn facts(&self, present: Present<'_>) -> Brokers {
        let mut compared = self.common.replicas.results(present.image, present.now);
        let mut brokers = Brokers::new();
        let mut slowest_ms = BTreeMap::new();
        for (&broker, known) in &self.brokers {
            let at = self.common.at(present, broker, known.phase);
            let mut facts = BrokerFacts {
                watched_ms: at.now.0.max(1),
                ..BrokerFacts::default()
            };
            for gauge in known.gauges.all() {
                gauge.add_to(&mut facts, &at);
            }
            self.common.replicas.add_to(&mut facts, &mut compared, &at);
            brokers.insert(broker, facts);

            if let Some(response_ms) = known.gauges.responses.slowest_ms(&at) {
                slowest_ms.insert(broker, response_ms);
            }
        }

        add_slow_responses(&mut brokers, &slowest_ms);
        brokers
    }
}
