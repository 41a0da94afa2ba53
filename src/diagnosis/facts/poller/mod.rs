//! Queries the brokers for what the metadata does not show: disk usage, slow brokers, the progress
//! of followers, and fenced brokers that are still running. The controller, the observer and the
//! commands all use the same [`BrokerPoller`].
//!
//! The poller does no I/O. [`BrokerPoller::start_due_jobs`] returns queries as jobs, the caller
//! runs them, and [`BrokerPoller::handle_outcome`] takes their results. A *poll* measures one kind
//! of fact at one broker. Each type of poll has its own file, and is listed in the `polls!` call
//! below.
//!
//! The search for sick brokers is off until [`BrokerPoller::set_sampling`] turns it on. Its rounds
//! have their own times, and no limit on the other jobs delays them; see `sick_brokers.rs`.
//!
//! A measurement belongs to one run of a broker, and a failure of its port to one outage. A new
//! epoch or phase restarts the polls, and the facts name their [`BrokerRun`], so that no copy of
//! them outlives it. `outage.rs` ends the failures.

mod broker_configs;
mod catch_up;
mod coordinators;
pub(crate) mod defaults;
pub(crate) mod disks;
pub mod effective_configs;
pub mod job;
mod lateness;
mod leader_sampler;
mod new_connections;
mod outage;
mod poll;
mod replication;
mod responses;
mod service;
mod sick_brokers;
mod transactions;
mod trend;

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::backoff::Backoff;
use kraftd_core::image::BrokerPhase;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::{BrokerEpoch, Instant, NodeId, Uuid};

pub(crate) use self::catch_up::FOLLOWER_STUCK_AFTER_MS;
pub(crate) use self::coordinators::PROBE_GROUP_PREFIX;
pub use self::disks::Urgency;
use self::job::{Job, Outcome, Pace, PollerOptions, SAMPLING_SLOT, Task};
pub(super) use self::leader_sampler::BROKERS_FOR_COMPARISON_MIN;
use self::outage::PortOutage;
use self::poll::{BrokerPoll, HighestConfigs, PollContext};
pub use self::poll::{MeasuringWait, PollerInput};
use self::replication::ReplicationPoll;
pub(crate) use self::replication::WARM_UP_MS;
pub use self::responses::add_slow_responses;
pub use self::sick_brokers::SamplingRound;
use self::sick_brokers::SickBrokerPoll;
use super::broker::{BrokerFacts, BrokerRun, Brokers};
use super::fact::Fact;
use super::settings::TRANSACTION_MAX_TIMEOUT;

/// The most jobs that run at once, which limits the number of sockets.
const RUNNING_JOBS_MAX: usize = 48;
/// After this many query results in which a topic was denied, the poller suspends its offset
/// queries for a while, because a broker logs each denial.
const DENIALS_BEFORE_BACKOFF: usize = 3;

macro_rules! polls {
    ($($name:ident: $poll:ty,)*) => {
        /// The polls of one broker, each of which measures one kind of fact.
        #[derive(Default)]
        struct Polls { $($name: $poll,)* }

        const POLL_COUNT: usize = [$(stringify!($name)),*].len();

        impl Polls {
            fn all(&self) -> [&dyn BrokerPoll; POLL_COUNT] {
                [$(&self.$name),*]
            }

            fn all_mut(&mut self) -> [&mut dyn BrokerPoll; POLL_COUNT] {
                [$(&mut self.$name),*]
            }
        }
    };
}

// `ReplicationPoll` and `SickBrokerPoll` are not in this list of per-broker polls. They compare the
// brokers with each other, so there is only one instance of each for the whole cluster.
polls! {
    configs: broker_configs::BrokerConfigPoll,
    new_connections: new_connections::NewConnectionPoll,
    disks: disks::DiskPoll,
    coordinators: coordinators::CoordinatorPoll,
    transactions: transactions::TransactionPoll,
    effective_configs: effective_configs::EffectiveConfigPoll,
    responses: responses::ResponseTimePoll,
    service: service::ServicePoll,
}

/// The polls of one broker, with the broker epoch and phase to which their measurements belong.
struct PolledBroker {
    id: NodeId,
    epoch: BrokerEpoch,
    phase: BrokerPhase,
    polls: Polls,
    outage: PortOutage,
}

impl PolledBroker {
    const fn job(&self, slot: usize, task: Task) -> Job {
        Job {
            broker: self.id,
            epoch: self.epoch,
            phase: self.phase,
            slot,
            task,
        }
    }
}

/// The state that the polls of all brokers share.
#[derive(Default)]
struct SharedState {
    options: PollerOptions,
    replication: ReplicationPoll,
    /// The topics on which the principal lacks DESCRIBE.
    hidden_topics: BTreeSet<Uuid>,
    /// The number of query results in which a topic was denied, since the last reset.
    denial_count: usize,
    denial_backoff: Backoff,
    /// When `denial_count` and `hidden_topics` are reset, so that the denied topics are queried
    /// again.
    denials_expire_at: Instant,
    highest_configs: HighestConfigs,
}

impl SharedState {
    fn context<'a>(&'a self, input: PollerInput<'a>, broker: &PolledBroker) -> PollContext<'a> {
        let broker_count = input.image.brokers().len();
        PollContext {
            image: input.image,
            metadata_offset: input.metadata_offset,
            warn_percent: input.warn_percent,
            now: input.now,
            options: &self.options,
            broker: broker.id,
            phase: broker.phase,
            query_interval_ms: self.options.pace.query_interval_ms(broker_count),
            hidden_topics: &self.hidden_topics,
            are_offsets_suspended: self.denial_count >= DENIALS_BEFORE_BACKOFF,
            highest_configs: self.highest_configs,
            is_catching_up: self.replication.is_catching_up(broker.id),
        }
    }

    fn forget_denials(&mut self) {
        self.denial_count = 0;
        self.hidden_topics.clear();
    }

    fn note_denials(&mut self, topics: &BTreeSet<Uuid>, now: Instant) {
        if !topics.is_empty() {
            self.denial_count += 1;
            self.denials_expire_at = now.plus_ms(self.denial_backoff.next_ms(true));
            self.hidden_topics.extend(topics);
        }
    }
}

/// Schedules the queries of all brokers, and turns their results into facts. It does no I/O.
#[derive(Default)]
pub struct BrokerPoller {
    shared: SharedState,
    brokers: BTreeMap<NodeId, PolledBroker>,
    /// The jobs that are running, each as its broker id, broker epoch and [`Job::slot`].
    running_jobs: BTreeSet<(NodeId, BrokerEpoch, usize)>,
    /// For each type of poll, the earliest time at which it may query any broker again; see
    /// [`BrokerPoll::min_query_spacing_ms`].
    next_query_at: [Instant; POLL_COUNT],
    sick_brokers: Option<SickBrokerPoll>,
}

impl BrokerPoller {
    /// Creates a poller whose clock starts at 0. `denied_topics` are the topics on which the
    /// principal is already known to lack DESCRIBE.
    pub fn new(options: PollerOptions, denied_topics: BTreeSet<Uuid>) -> Self {
        Self {
            shared: SharedState {
                options,
                hidden_topics: denied_topics,
                ..SharedState::default()
            },
            ..Self::default()
        }
    }

    /// Retries denied queries soon, because the principal may have been granted a permission.
    pub fn forget_denials(&mut self, now: Instant) {
        self.shared.forget_denials();

        let pace = self.shared.options.pace;
        let retry_deadline = now.plus_ms(pace.query_interval_ms(self.brokers.len()));
        let brokers = self.brokers.values_mut();
        for poll in brokers.flat_map(|broker| broker.polls.all_mut()) {
            poll.retry_by(retry_deadline);
        }
    }

    /// Updates the set of measured brokers to match the metadata image. Restarts the polls of each
    /// broker whose epoch or phase has changed.
    fn update_brokers_from_image(&mut self, input: PollerInput<'_>) {
        let image = input.image;
        let is_first_image = self.brokers.is_empty();
        if self.brokers.len() > image.brokers().len() {
            self.brokers.retain(|id, _| image.broker(*id).is_some());
        }

        for (&id, registration) in image.brokers() {
            let epoch = registration.epoch;
            let phase = BrokerPhase::of(Some(registration));

            // A broker that registers later has just started, and gets a warm-up period. The
            // brokers in the first image are assumed to have been running already.
            let is_new = !is_first_image && !self.brokers.contains_key(&id);
            let broker = self.brokers.entry(id).or_insert_with(|| PolledBroker {
                id,
                epoch,
                phase,
                polls: Polls::default(),
                outage: PortOutage::default(),
            });

            let is_same_process = broker.epoch == epoch;
            if is_new || !is_same_process || broker.phase != phase {
                broker.epoch = epoch;
                broker.phase = phase;
                broker.outage = PortOutage::default();

                self.shared.replication.restart(id, input.now);
                let context = self.shared.context(input, broker);
                for poll in broker.polls.all_mut() {
                    poll.restart(is_same_process, &context);
                }
            }
        }
    }

    /// Starts the jobs that are due, and returns them for the caller to run. Call this every
    /// [`job::TICK_MS`].
    pub fn start_due_jobs(&mut self, input: PollerInput<'_>) -> Vec<Job> {
        self.update_brokers_from_image(input);
        if self.shared.denial_count > 0 && input.now > self.shared.denials_expire_at {
            self.shared.forget_denials();
        }

        let mut jobs = self.start_replication_jobs(input);

        let mut due_queries = Vec::new();
        for (&id, broker) in &mut self.brokers {
            let context = self.shared.context(input, broker);
            for (slot, poll) in broker.polls.all_mut().into_iter().enumerate() {
                if let Some(due_at) = poll.poll_due_time(&context)
                    && due_at <= context.now
                    && !self.running_jobs.contains(&(id, broker.epoch, slot))
                {
                    due_queries.push((due_at, slot, id));
                }
            }
        }

        // The limits on the number and rate of queries may not let all of them start, so the query
        // that has been due longest goes first.
        due_queries.sort_unstable();
        for (_, slot, id) in due_queries {
            jobs.extend(self.start_poll_job(id, slot, input));
        }
        jobs
    }

    /// Starts the next query of the poll with index `slot`. Returns `None` if too many jobs are
    /// running, if this type of poll has sent a query too recently, or if it has nothing to ask.
    fn start_poll_job(&mut self, id: NodeId, slot: usize, input: PollerInput<'_>) -> Option<Job> {
        if self.running_jobs.len() >= RUNNING_JOBS_MAX || input.now < self.next_query_at[slot] {
            return None;
        }

        let broker = self.brokers.get_mut(&id)?;
        let context = self.shared.context(input, broker);
        let poll = &mut *broker.polls.all_mut()[slot];
        let task = poll.start_task(&context)?;

        if context.options.pace == Pace::Steady {
            self.next_query_at[slot] = context.now.plus_ms(poll.min_query_spacing_ms());
        }
        self.running_jobs.insert((id, broker.epoch, slot));
        Some(broker.job(slot, task))
    }

    /// Starts the queries of log end offsets that find slow and lagging followers.
    fn start_replication_jobs(&mut self, input: PollerInput<'_>) -> Vec<Job> {
        let shared = &mut self.shared;
        if !shared.options.reads_log_ends || shared.denial_count >= DENIALS_BEFORE_BACKOFF {
            return Vec::new();
        }

        let pace = shared.options.pace;
        let tasks = shared
            .replication
            .next_tasks(input, pace, &shared.hidden_topics);
        let mut jobs = Vec::new();
        for (id, task) in tasks {
            let Some(broker) = self.brokers.get(&id) else {
                continue;
            };
            if self.running_jobs.len() >= RUNNING_JOBS_MAX {
                continue;
            }

            // A broker runs one job for each slot. The polls use the slots below `POLL_COUNT`,
            // and the two kinds of replication task use the next two.
            let slot = POLL_COUNT + usize::from(matches!(task, Task::MeasureLag(_)));
            let is_slot_free = self.running_jobs.insert((id, broker.epoch, slot));
            if is_slot_free {
                jobs.push(broker.job(slot, task));
            }
        }
        jobs
    }

    /// Turns the search for sick brokers on or off. It forgets its samples while it is off.
    pub fn set_sampling(&mut self, is_on: bool) {
        let shared = &self.shared;
        if is_on != self.sick_brokers.is_some() {
            self.sick_brokers =
                is_on.then(|| SickBrokerPoll::new(shared.options.pace, &shared.hidden_topics));
        }
    }

    /// When to call [`Self::finish_sampling_round`] and [`Self::start_sampling_round`] next. Each
    /// outcome can change this time. `None` while the search for sick brokers is off.
    pub fn sampling_due_time(&self) -> Option<Instant> {
        self.sick_brokers.as_ref().map(SickBrokerPoll::due_time)
    }

    /// Starts a round of the search for sick brokers if one is due, and returns its jobs.
    pub fn start_sampling_round(&mut self, input: PollerInput<'_>) -> Vec<Job> {
        let poll = self.sick_brokers.as_mut();
        poll.map_or_else(Vec::new, |poll| poll.start_round(input))
    }

    /// Ends a round of the search for sick brokers if that is due, and returns its result.
    pub fn finish_sampling_round(&mut self, input: PollerInput<'_>) -> Option<SamplingRound> {
        self.sick_brokers.as_mut()?.finish_round(input)
    }

    /// Processes the outcome of a job of this poller.
    pub fn handle_outcome(&mut self, job: Job, outcome: Outcome, input: PollerInput<'_>) {
        if job.slot == SAMPLING_SLOT {
            if let Some(poll) = &mut self.sick_brokers {
                poll.handle_outcome(job, outcome, input);
            }
            return;
        }

        self.running_jobs.remove(&(job.broker, job.epoch, job.slot));

        // Ignore the outcome if the broker has unregistered or has a new epoch or phase. The
        // poll that has asked was then restarted, and the outcome describes the time before.
        let Some(broker) = self.brokers.get_mut(&job.broker) else {
            return;
        };
        if broker.epoch != job.epoch || broker.phase != job.phase {
            return;
        }

        // The broker has recovered, so the queries that have failed need not wait for a backoff.
        let has_recovered = broker.outage.record(&outcome);
        if has_recovered {
            self.shared.replication.forget_failure(job.broker);
            for poll in broker.polls.all_mut() {
                poll.retry_by(input.now);
            }
        }

        if let Some(topics) = outcome.denied_topics() {
            self.shared.note_denials(topics, input.now);
        }

        let has_configs = matches!(outcome, Outcome::Configs(_));
        let context = self.shared.context(input, broker);
        match broker.polls.all_mut().into_iter().nth(job.slot) {
            Some(poll) => poll.handle_outcome(job.task, outcome, &context),
            None => self
                .shared
                .replication
                .handle_outcome(job, outcome, input.now),
        }
        if has_configs {
            self.shared.highest_configs = self.highest_configs();
        }
    }

    fn highest_configs(&self) -> HighestConfigs {
        let brokers = self.brokers.values();
        let all_settings = brokers.filter_map(|broker| broker.polls.configs.settings.value());
        let highest_value_of = |key| {
            let values = all_settings
                .clone()
                .filter_map(|settings| settings.get(key)?.parse().ok());
            values.max()
        };

        HighestConfigs {
            transaction_timeout_ms: highest_value_of(TRANSACTION_MAX_TIMEOUT),
            min_isr: highest_value_of(MIN_ISR).and_then(|value: u64| value.try_into().ok()),
        }
    }

    /// How much longer a command must keep measuring before it prints its result.
    /// `has_leader_measured` says that the quorum leader has already measured replication, so the
    /// command need not confirm slow or stuck followers itself.
    pub fn remaining_wait(
        &self,
        input: PollerInput<'_>,
        has_leader_measured: bool,
    ) -> MeasuringWait {
        let poll_waits = self.brokers.values().flat_map(|broker| {
            let context = self.shared.context(input, broker);
            broker.polls.all().map(|poll| poll.remaining_wait(&context))
        });
        let replication_wait = self
            .shared
            .replication
            .remaining_wait(input.now, has_leader_measured);
        let job_wait = (!self.running_jobs.is_empty()).then_some(MeasuringWait::Briefly);
        poll_waits
            .chain(job_wait)
            .fold(replication_wait, MeasuringWait::max)
    }

    /// Computes the facts about each broker from all query results so far.
    pub fn facts(&self, input: PollerInput<'_>) -> Brokers {
        let replication_poll = &self.shared.replication;
        let mut replications = replication_poll.results(input.image, input.now);
        let mut brokers = Brokers::new();
        let mut slowest_response_ms = BTreeMap::new();

        for (id, broker) in &self.brokers {
            let context = self.shared.context(input, broker);
            let mut facts = BrokerFacts {
                run: Some(BrokerRun {
                    epoch: broker.epoch.0,
                    is_fenced: matches!(broker.phase, BrokerPhase::Fenced | BrokerPhase::ShutDown),
                }),
                measured_for_ms: context.now.0.max(1),
                ..BrokerFacts::default()
            };
            for poll in broker.polls.all() {
                poll.add_to_facts(&mut facts, &context);
            }
            if context.reads_offsets() {
                let replication = replications.remove(id).unwrap_or_default();
                facts.replication = Fact::new(replication, replication_poll.gap(&context));
            }
            broker.outage.update_failures(&mut facts);
            brokers.insert(*id, facts);

            if let Some(response_ms) = broker.polls.responses.slowest_response_ms(&context) {
                slowest_response_ms.insert(*id, response_ms);
            }
        }

        add_slow_responses(&mut brokers, &slowest_response_ms);
        brokers
    }
}
