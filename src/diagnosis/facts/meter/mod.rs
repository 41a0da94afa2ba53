//! Measures what the metadata does not show: disks, slow brokers, the progress of followers, and
//! fenced brokers that run. The controller, the observer and the commands use the same meter.
//!
//! [`Meter::start_due_jobs`] returns jobs, the shell runs them, and [`Meter::handle_outcome`] takes
//! their results. Each kind of fact has one file, and a row in `gauges!`.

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
use kraftd_core::image::BrokerPhase;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::{BrokerEpoch, Instant, NodeId, Uuid};

pub(crate) use self::catch_up::STUCK_MS;
pub(crate) use self::coordinators::{GROUP_PREFIX, OFFSETS_TOPIC};
pub use self::disks::Urgency;
use self::gauge::{Gauge, GaugeContext, HighestConfigs, ReportedFact};
pub use self::gauge::{MeterInput, Wait};
use self::job::{Job, Outcome, Pace, Plan};
use self::replication::ReplicationGauge;
pub(crate) use self::replication::WARM_UP_MS;
pub use self::responses::add_slow_responses;
use super::broker::{BrokerFacts, Brokers};
use super::entry::{EntryReader, EntryWriter};
use super::settings::TRANSACTION_MAX_TIMEOUT;

/// The most jobs that run at once, which limits the number of sockets.
const RUNNING_JOBS_MAX: usize = 48;
/// After this many results with a denied topic, queries of offsets are suspended for a while,
/// because a broker logs each denial.
const DENIALS_MAX: usize = 3;

macro_rules! gauges {
    ($($name:ident: $gauge:ty,)*) => {
        /// The gauges of one broker.
        #[derive(Default)]
        struct Gauges { $($name: $gauge,)* }

        const GAUGE_COUNT: usize = [$(stringify!($name)),*].len();

        impl Gauges {
            fn all(&self) -> [&dyn Gauge; GAUGE_COUNT] {
                [$(&self.$name),*]
            }

            fn all_mut(&mut self) -> [&mut dyn Gauge; GAUGE_COUNT] {
                [$(&mut self.$name),*]
            }
        }

        pub(super) fn encode(facts: &BrokerFacts, entry: &mut EntryWriter<'_>) {
            ReplicationGauge::encode(facts, entry);
            $(<$gauge>::encode(facts, entry);)*
        }

        pub(super) fn decode(entry: &EntryReader<'_>, facts: &mut BrokerFacts) {
            ReplicationGauge::decode(entry, facts);
            $(<$gauge>::decode(entry, facts);)*
        }

        /// Adds the leader's report to the facts of this process.
        pub(super) fn merge(local: &mut BrokerFacts, reported: &mut BrokerFacts) {
            ReplicationGauge::merge(local, reported);
            $(<$gauge>::merge(local, reported);)*
            local.watched_ms = local.watched_ms.max(reported.watched_ms);
        }
    };
}

// `ReplicationGauge` has no row: it compares the brokers with each other, so one instance serves
// them all.
gauges! {
    configs: file::BrokerConfigs,
    entrance: entrance::NewConnections,
    disks: disks::Disks,
    coordinators: coordinators::Coordinators,
    transactions: transactions::Transactions,
    in_force: in_force::EffectiveConfigs,
    responses: responses::Responses,
}

/// The gauges of one broker, with the registration and the phase that they measure.
struct MeteredBroker {
    epoch: BrokerEpoch,
    phase: BrokerPhase,
    gauges: Gauges,
}

/// The state that the gauges of all brokers share.
#[derive(Default)]
struct SharedState {
    plan: Plan,
    replication: ReplicationGauge,
    /// The topics on which the principal lacks DESCRIBE.
    hidden: BTreeSet<Uuid>,
    /// The number of results with a denied topic since the denials were last forgotten.
    denials: usize,
    denial_backoff: Pause,
    /// When the denials are forgotten, so that the hidden topics are tried again.
    denials_expire_at: Instant,
    highest_configs: HighestConfigs,
}

impl SharedState {
    fn context<'a>(
        &'a self,
        present: MeterInput<'a>,
        broker: i32,
        phase: BrokerPhase,
    ) -> GaugeContext<'a> {
        let MeterInput {
            image,
            offset,
            warn_percent,
            now,
        } = present;

        GaugeContext {
            image,
            offset,
            warn_percent,
            now,
            plan: &self.plan,
            broker,
            phase,
            period_ms: self.plan.pace.period_ms(image.brokers().len()),
            hidden: &self.hidden,
            are_offsets_suspended: self.denials >= DENIALS_MAX,
            highest_configs: self.highest_configs,
            is_copying: self.replication.is_copying(broker),
        }
    }

    fn forget_denials(&mut self) {
        self.denials = 0;
        self.hidden.clear();
    }

    fn note_denials(&mut self, topics: &BTreeSet<Uuid>, now: Instant) {
        if !topics.is_empty() {
            self.denials += 1;
            self.denials_expire_at = now.plus_ms(self.denial_backoff.next_ms(true));
            self.hidden.extend(topics);
        }
    }
}

/// Schedules the queries of all brokers, and turns their results into facts. It does no I/O.
#[derive(Default)]
pub struct Meter {
    shared: SharedState,
    brokers: BTreeMap<i32, MeteredBroker>,
    /// The jobs that are running, each as its broker, broker epoch and [`Job::slot`].
    running: BTreeSet<(i32, BrokerEpoch, usize)>,
    /// For each gauge, the earliest time of its next query at any broker; see
    /// [`Gauge::spacing_ms`].
    next_query_at: [Instant; GAUGE_COUNT],
}

impl Meter {
    /// A meter whose clock starts at 0. The principal lacks DESCRIBE on the `hidden` topics.
    pub fn new(plan: Plan, hidden: BTreeSet<Uuid>) -> Self {
        Self {
            shared: SharedState {
                plan,
                hidden,
                ..SharedState::default()
            },
            ..Self::default()
        }
    }

    /// Retries denied queries soon, because the principal may have been granted a permission.
    pub fn forget_denials(&mut self, now: Instant) {
        self.shared.forget_denials();

        let soon = now.plus_ms(self.shared.plan.pace.period_ms(self.brokers.len()));
        let brokers = self.brokers.values_mut();
        for gauge in brokers.flat_map(|metered| metered.gauges.all_mut()) {
            gauge.retry_by(soon);
        }
    }

    /// Adds and removes brokers as the image does, and restarts the gauges of those that have a new
    /// registration or phase.
    fn follow_brokers(&mut self, present: MeterInput<'_>) {
        let image = present.image;
        let is_first_image = self.brokers.is_empty();
        if self.brokers.len() > image.brokers().len() {
            self.brokers
                .retain(|id, _| image.broker(NodeId(*id)).is_some());
        }

        for broker in image.brokers().values() {
            let id = broker.id.0;
            let epoch = broker.epoch;
            let phase = BrokerPhase::of(Some(broker));

            // The brokers of the first image have not just started, so they get no time to warm up.
            let is_new = !is_first_image && !self.brokers.contains_key(&id);
            let metered = self.brokers.entry(id).or_insert_with(|| MeteredBroker {
                epoch,
                phase,
                gauges: Gauges::default(),
            });

            let is_same_process = metered.epoch == epoch;
            if is_new || !is_same_process || metered.phase != phase {
                self.shared.replication.restart(id, present.now);
                let context = self.shared.context(present, id, phase);
                for gauge in metered.gauges.all_mut() {
                    gauge.restart(is_same_process, &context);
                }
                metered.epoch = epoch;
                metered.phase = phase;
            }
        }
    }

    /// Starts the jobs that are due, and returns them for the caller to run. Call this every
    /// [`job::TICK_MS`].
    pub fn start_due_jobs(&mut self, present: MeterInput<'_>) -> Vec<Job> {
        self.follow_brokers(present);
        if self.shared.denials > 0 && present.now > self.shared.denials_expire_at {
            self.shared.forget_denials();
        }

        let mut jobs = self.start_replication_jobs(present);

        let mut overdue = Vec::new();
        for (&broker, metered) in &mut self.brokers {
            let context = self.shared.context(present, broker, metered.phase);
            for (slot, gauge) in metered.gauges.all_mut().into_iter().enumerate() {
                let due_at = gauge.poll_due_time(&context);
                if let Some(due_at) = due_at
                    && due_at <= context.now
                    && !self.running.contains(&(broker, metered.epoch, slot))
                {
                    overdue.push((due_at, slot, broker));
                }
            }
        }

        // The limits may not let all overdue queries start, so the oldest goes first.
        overdue.sort_unstable();
        for (_, slot, broker) in overdue {
            jobs.extend(self.start_gauge_job(broker, slot, present));
        }
        jobs
    }

    /// Starts the next query of one gauge, unless a limit forbids that or the gauge has none.
    fn start_gauge_job(
        &mut self,
        broker: i32,
        slot: usize,
        present: MeterInput<'_>,
    ) -> Option<Job> {
        if self.running.len() >= RUNNING_JOBS_MAX || present.now < self.next_query_at[slot] {
            return None;
        }

        let metered = self.brokers.get_mut(&broker)?;
        let context = self.shared.context(present, broker, metered.phase);
        let gauge = &mut *metered.gauges.all_mut()[slot];
        let task = gauge.start_task(&context)?;

        if context.plan.pace == Pace::Steady {
            self.next_query_at[slot] = context.now.plus_ms(gauge.spacing_ms());
        }
        self.running.insert((broker, metered.epoch, slot));
        Some(Job {
            broker,
            epoch: metered.epoch,
            slot,
            task,
        })
    }

    /// Starts the queries of log end offsets that find slow and lagging followers.
    fn start_replication_jobs(&mut self, present: MeterInput<'_>) -> Vec<Job> {
        let shared = &mut self.shared;
        if !shared.plan.reads_log_ends || shared.denials >= DENIALS_MAX {
            return Vec::new();
        }

        let tasks = shared
            .replication
            .next_tasks(present, shared.plan.pace, &shared.hidden);
        let mut jobs = Vec::new();
        for (broker, task) in tasks {
            let Some(metered) = self.brokers.get(&broker) else {
                continue;
            };
            if self.running.len() >= RUNNING_JOBS_MAX {
                continue;
            }

            // Visits and catch-up queries use the two slots after those of the gauges.
            let slot = GAUGE_COUNT + usize::from(matches!(task, job::Task::CatchUp(_)));
            let epoch = metered.epoch;
            let was_idle = self.running.insert((broker, epoch, slot));
            if was_idle {
                jobs.push(Job {
                    broker,
                    epoch,
                    slot,
                    task,
                });
            }
        }
        jobs
    }

    /// Takes the outcome of a job that [`Self::start_due_jobs`] has returned.
    pub fn handle_outcome(&mut self, job: Job, outcome: Outcome, present: MeterInput<'_>) {
        self.running.remove(&(job.broker, job.epoch, job.slot));

        // An outcome from an earlier registration says nothing about the broker's present process.
        let Some(metered) = self.brokers.get_mut(&job.broker) else {
            return;
        };
        if metered.epoch != job.epoch {
            return;
        }

        if let Some(topics) = outcome.denied_topics() {
            self.shared.note_denials(topics, present.now);
        }

        let has_configs = matches!(outcome, Outcome::Described(_));
        match metered.gauges.all_mut().into_iter().nth(job.slot) {
            Some(gauge) => {
                let context = self.shared.context(present, job.broker, metered.phase);
                gauge.handle_outcome(job.task, outcome, &context);
            }
            None => self
                .shared
                .replication
                .handle_outcome(job, outcome, present.now),
        }
        if has_configs {
            self.shared.highest_configs = self.highest_configs();
        }
    }

    fn highest_configs(&self) -> HighestConfigs {
        let brokers = self.brokers.values();
        let all_settings = brokers.filter_map(|metered| metered.gauges.configs.settings.value());
        let highest = |key| {
            let values = all_settings
                .clone()
                .filter_map(|settings| settings.get(key)?.parse().ok());
            values.max()
        };

        HighestConfigs {
            transaction_timeout_ms: highest(TRANSACTION_MAX_TIMEOUT),
            min_isr: highest(MIN_ISR).and_then(|value: u64| value.try_into().ok()),
        }
    }

    /// How much longer a command must measure. `is_measured` says that the quorum's leader has
    /// already compared the replicas.
    pub fn wait(&self, present: MeterInput<'_>, is_measured: bool) -> Wait {
        let gauge_waits = self.brokers.iter().flat_map(|(&broker, metered)| {
            let context = self.shared.context(present, broker, metered.phase);
            metered.gauges.all().map(|gauge| gauge.wait(&context))
        });
        let replication_wait = self.shared.replication.wait(present.now, is_measured);
        let job_wait = (!self.running.is_empty()).then_some(Wait::Briefly);
        gauge_waits
            .chain(job_wait)
            .fold(replication_wait, Wait::max)
    }

    /// The facts about each broker, from all outcomes so far.
    pub fn facts(&self, present: MeterInput<'_>) -> Brokers {
        let mut replication_results = self.shared.replication.results(present.image, present.now);
        let mut brokers = Brokers::new();
        let mut slowest_ms = BTreeMap::new();

        for (&broker, metered) in &self.brokers {
            let context = self.shared.context(present, broker, metered.phase);
            let mut facts = BrokerFacts {
                watched_ms: context.now.0.max(1),
                ..BrokerFacts::default()
            };
            for gauge in metered.gauges.all() {
                gauge.add_to(&mut facts, &context);
            }
            self.shared
                .replication
                .add_to(&mut facts, &mut replication_results, &context);
            brokers.insert(broker, facts);

            if let Some(response_ms) = metered.gauges.responses.slowest_ms(&context) {
                slowest_ms.insert(broker, response_ms);
            }
        }

        add_slow_responses(&mut brokers, &slowest_ms);
        brokers
    }
}
