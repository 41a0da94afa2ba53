//! Samples the active brokers, to find sick brokers from an observer or a command.
//!
//! A *round* asks each broker for its applied metadata offset and for some log end offsets. It ends
//! when all brokers have responded, or when the next round is due. A late response counts in a
//! later round. [`ExternalBrokerMonitor`] chooses the partitions, and judges the responses.

use std::collections::BTreeSet;

use kraftd_common::reason::{Permission, Reason};
use kraftd_core::controller::protections::{
    BrokerMonitor, ExternalBrokerMonitor, OffsetQueryResult,
};
use kraftd_core::image::BrokerPhase;
use kraftd_core::types::log_end::{LogAnswer, NoLogEnd, QueryFailure};
use kraftd_core::types::{Instant, NodeId, SickBroker, Uuid};

use super::job::{Job, Outcome, Pace, SAMPLING_SLOT, Task};
use super::poll::PollerInput;
use crate::{Fact, SuspectedBrokers};

/// The number of partitions that a command samples. Blocked producers leave a gap in few
/// partitions, and a command cannot wait until a small sample has come across them.
const QUICK_SAMPLE_SIZE: usize = 20_000;
/// The length of the first round. It is enough for a fetch of each follower, and for a no-op
/// record.
const FIRST_ROUND_MS: u64 = 600;
/// For this long after the start, a pending response is a reason to go on sampling. It takes up to
/// 3 s to find that a broker does not respond, and as long to test its port.
const FIRST_RESPONSE_WAIT_MS: u64 = 6_000;

/// What is known about sick brokers at the end of a round.
#[derive(Debug)]
pub struct SamplingRound {
    pub diagnoses: Vec<SickBroker>,
    /// The ids of the in-sync followers that are behind their leader and have stopped advancing;
    /// see [`ExternalBrokerMonitor::stalled_followers`].
    stalled_followers: BTreeSet<i32>,
    /// Whether more rounds can lead to a diagnosis.
    pub has_suspicion: bool,
    /// Why some broker could not be sampled in this round.
    pub failure: Option<Reason>,
}

impl SamplingRound {
    /// The brokers that may be sick, but have no diagnosis yet.
    pub fn suspected_brokers(&self, has_sampling_ended: bool) -> Fact<SuspectedBrokers> {
        let suspects = SuspectedBrokers {
            brokers: self.stalled_followers.iter().copied().map(NodeId).collect(),
            has_sampling_ended,
        };
        Fact::new(suspects, self.failure.clone())
    }
}

/// Samples all active brokers in rounds.
pub(super) struct SickBrokerPoll {
    monitor: ExternalBrokerMonitor,
    /// When the next round is due; `None` before the first round.
    next_round_at: Option<Instant>,
    is_in_round: bool,
    /// The brokers whose job has not ended. They get no further one until then.
    awaited_brokers: BTreeSet<NodeId>,
    failure: Option<Reason>,
}

impl SickBrokerPoll {
    /// Creates a poll that leaves out `hidden_topics`, whose queries the brokers would deny.
    pub(super) fn new(pace: Pace, hidden_topics: &BTreeSet<Uuid>) -> Self {
        let mut monitor = ExternalBrokerMonitor::new(match pace {
            Pace::Steady => BrokerMonitor::SAMPLE_SIZE,
            Pace::Quick => QUICK_SAMPLE_SIZE,
        });
        for topic in hidden_topics {
            monitor.exclude_topic(*topic);
        }

        Self {
            monitor,
            next_round_at: None,
            is_in_round: false,
            awaited_brokers: BTreeSet::new(),
            failure: None,
        }
    }

    /// When the present round must end, or else when the next one must start.
    pub(super) fn due_time(&self) -> Instant {
        match self.next_round_at {
            Some(_) if self.is_in_round && self.awaited_brokers.is_empty() => Instant(0),
            time => time.unwrap_or_default(),
        }
    }

    /// Starts a round if one is due, and returns its jobs.
    pub(super) fn start_round(&mut self, input: PollerInput<'_>) -> Vec<Job> {
        let PollerInput { image, now, .. } = input;
        if self.is_in_round || now < self.due_time() {
            return Vec::new();
        }

        let round_ms = match self.next_round_at {
            Some(_) => self.monitor.round_interval_ms(),
            None => FIRST_ROUND_MS,
        };
        self.next_round_at = Some(now.plus_ms(round_ms));
        self.is_in_round = true;

        // The caller of the poller selects the listener, so any endpoint will do in these queries.
        let is_awaited = |id| self.awaited_brokers.contains(&id);
        let mut queries = self.monitor.start_round(image, now, |broker| {
            if is_awaited(broker.id) {
                return None;
            }
            broker.endpoints.first()
        });

        let mut jobs = Vec::new();
        for broker in image.brokers().values().filter(|broker| broker.is_active()) {
            if self.awaited_brokers.insert(broker.id) {
                let own_queries = queries.extract_if(.., |query| query.broker == broker.id);
                jobs.push(Job {
                    broker: broker.id,
                    epoch: broker.epoch,
                    phase: BrokerPhase::Active,
                    slot: SAMPLING_SLOT,
                    task: Task::Sample(own_queries.collect()),
                });
            }
        }
        jobs
    }

    pub(super) fn handle_outcome(&mut self, job: Job, outcome: Outcome, input: PollerInput<'_>) {
        let (Task::Sample(queries), Outcome::Sample(result)) = (job.task, outcome) else {
            return;
        };
        let id = job.broker;
        self.awaited_brokers.remove(&id);
        if input.image.broker(id).map(|broker| broker.epoch) != Some(job.epoch) {
            return;
        }

        let (metadata_offset, responses) = result.unwrap_or_else(|reason| {
            self.failure = Some(Reason::Other(format!("cannot query broker {id}: {reason}")));
            (OffsetQueryResult::Failed, Vec::new())
        });
        self.monitor.on_offset_result(id, metadata_offset);

        // The monitor needs an answer to each query, also to those that were not sent.
        let mut responses = responses.into_iter();
        for query in queries {
            let unsent = || Err(QueryFailure::Failed("no response in time".to_owned()));
            let ends = responses.next().unwrap_or_else(unsent);
            if ends
                .iter()
                .flatten()
                .any(|end| *end == Err(NoLogEnd::Denied))
            {
                self.failure = Some(Reason::Denied(Permission::DescribeTopics));
            }

            let answer = LogAnswer { query, ends };
            self.monitor.on_answer(input.image, &answer, input.now);
        }
    }

    /// Ends the present round if that is due, and returns its result.
    pub(super) fn finish_round(&mut self, input: PollerInput<'_>) -> Option<SamplingRound> {
        let PollerInput { image, now, .. } = input;
        if !self.is_in_round || now < self.due_time() {
            return None;
        }
        self.is_in_round = false;

        let awaits_response = !self.awaited_brokers.is_empty() && now.0 < FIRST_RESPONSE_WAIT_MS;
        Some(SamplingRound {
            diagnoses: self.monitor.finish_round(image, now),
            stalled_followers: self.monitor.stalled_followers(now),
            has_suspicion: awaits_response || self.monitor.has_suspicion(image),
            failure: self.failure.take(),
        })
    }
}
