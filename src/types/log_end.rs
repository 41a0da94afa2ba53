//! Where the logs of replicas end, as their brokers report it, and which log is the best.

use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use super::ids::{BrokerEpoch, NodeId, PartitionId};
use super::time::Instant;

/// The extent of one replica's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The first offset that retention has left.
    pub start: i64,
    /// The offset after the last record.
    pub end: i64,
    /// The leader epoch of the last record. A log without records has none.
    pub last_epoch: Option<i32>,
}

impl LogEnd {
    /// The higher last epoch wins, and then the longer log: a former leader can have a long tail
    /// that was never committed. A missing epoch is unknown, so only the length counts. A log never
    /// wins with records that retention has deleted from the other one.
    #[must_use]
    pub fn is_better_than(self, other: Self) -> bool {
        let (own, others) = self.last_epoch.zip(other.last_epoch).unwrap_or_default();
        self.end > other.start && (own, self.end) > (others, other.end)
    }

    /// The replica with the best log. `first` wins a tie, and after it the earlier of `others`.
    pub fn best<T>(first: (T, Self), others: impl IntoIterator<Item = (T, Self)>) -> (T, Self) {
        // Without epochs the order is not transitive, so each candidate must beat `first` itself.
        let least = first.1;
        let better = others.into_iter().filter(|it| it.1.is_better_than(least));
        better.fold(first, |best, it| match it.1.is_better_than(best.1) {
            true => it,
            false => best,
        })
    }
}

impl fmt::Display for LogEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.last_epoch {
            Some(epoch) => write!(f, "ends at offset {} in epoch {epoch}", self.end),
            None if self.end == 0 => write!(f, "is empty"),
            None => write!(f, "ends at offset {} without an epoch", self.end),
        }
    }
}

/// A partition in a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueriedPartition {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub index: PartitionId,
    /// A broker answers only while it knows exactly this epoch. If the epoch has no leader, the log
    /// cannot grow before the next one.
    pub leader_epoch: i32,
}

/// What a query reads of each log. A sample carries the time at which it was sent, and its answer
/// has only [`LogEnd::end`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The start, the end and the last epoch.
    Extents,
    Ends(Instant),
    /// The end of the committed messages, which only the leader reports.
    Watermarks(Instant),
}

/// The controller's question to one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogQuery {
    pub broker: NodeId,
    pub epoch: BrokerEpoch,
    pub host: String,
    pub port: u16,
    /// Of that listener, as in the broker's registration.
    pub security_protocol: i16,
    pub wanted: Wanted,
    /// The partitions of one topic are adjacent.
    pub partitions: Vec<QueriedPartition>,
}

/// Why a broker that has answered gave no log end for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoLogEnd {
    /// The login lacks a right on the topic.
    Denied,
    /// The broker has no such replica online, or knows another leader epoch.
    Unavailable,
}

/// Why a broker has answered for no partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryFailure {
    /// The protocol, a certificate or the login was refused. Trying again does not help.
    Rejected(String),
    /// No connection, no answer in time, or an invalid answer.
    Failed(String),
}

/// One result for each partition of a query, in their order.
pub type LogEnds = Result<Vec<Result<LogEnd, NoLogEnd>>, QueryFailure>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogAnswer {
    pub query: LogQuery,
    pub ends: LogEnds,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_counts_before_length() {
        let log = |(start, end, last_epoch)| LogEnd {
            start,
            end,
            last_epoch,
        };
        for (first, second, winner) in [
            ((0, 500, Some(0)), (0, 1_000, Some(0)), 2),
            ((0, 1_000, Some(3)), (400, 1_000, Some(3)), 1),
            ((0, 2_100, Some(0)), (0, 1_000, Some(1)), 2),
            ((0, 1_000, Some(1)), (0, 2_100, Some(0)), 1),
            ((0, 0, None), (0, 1, Some(0)), 2),
            ((1_000, 1_000, None), (0, 100, Some(0)), 1),
            ((0, 100, Some(0)), (1_000, 1_000, None), 2),
            ((100, 1_000, Some(1)), (0, 100, Some(2)), 1),
        ] {
            let best = LogEnd::best((1, log(first)), [(2, log(second))]);
            assert_eq!(best.0, winner, "{first:?} {second:?}");
        }
    }
}
