//! What a node counts for the metrics.

use crate::controller::protections::ComparisonCounts;
use crate::types::Instant;
use crate::types::statistics::{Rates, Series};

/// What a node has counted since the start of its process.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    /// How many leaders this node has seen.
    pub seen_leader_count: u64,
    /// The time without a leader before each election.
    pub election_ms: Series,
    /// On the leader, the time from the append of a batch to its commit.
    pub commit_ms: Series,
    /// Records that this node appended as the leader.
    pub appended_records: Series,
    /// Records that this node fetched.
    pub fetched_records: Series,
    /// How long each request to the controller waited for the core thread.
    pub queue_ms: Series,
    /// How long the core thread was busy each time that it handled events, in microseconds.
    pub busy_us: Series,
    /// Requests, including heartbeats, that were rejected because they were queued for too long or
    /// the controller was overloaded.
    pub timed_out_requests: u64,
    pub timed_out_heartbeats: u64,
    /// Brokers that this node has fenced before their session expired, because they had crashed.
    pub crashed_brokers: u64,
    /// Responses to admin writes that were sent after the wait limit, although a broker still
    /// lacked the write.
    pub propagation_timeouts: u64,
    /// Partition leaders that this node has elected after comparing the log ends of the replicas.
    pub log_comparison_counts: ComparisonCounts,
    /// Partition leaders that any controller elected from outside of ISR and ELR.
    pub unclean_elections: u64,
    /// Partition leaders that any controller elected from the ELR.
    pub elr_elections: u64,
    pub unclean_election_rates: Rates,
    pub elr_election_rates: Rates,
    /// Committed partition leader elections in which kraftd chose a different replica than Kafka
    /// would have elected.
    pub rescues: u64,
    pub snapshots_loaded: u64,
    /// Operations that were rejected for an invalid record, plus records that an observer skipped.
    pub metadata_errors: u64,
}

impl Counters {
    /// Advances the time windows of all series and rates to `now`, which drops the old values.
    pub(in crate::node) fn advance(&mut self, now: Instant) {
        for series in [
            &mut self.election_ms,
            &mut self.commit_ms,
            &mut self.appended_records,
            &mut self.fetched_records,
            &mut self.queue_ms,
            &mut self.busy_us,
        ] {
            series.advance(now);
        }
        self.unclean_election_rates
            .advance(self.unclean_elections, now);
        self.elr_election_rates.advance(self.elr_elections, now);
    }
}
