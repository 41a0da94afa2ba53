//! What brokers report of the logs of their replicas, and the queries for that.

use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use super::cleanup::Cleanup;
use super::ids::{BrokerEpoch, NodeId, PartitionId};
use super::time::Instant;

/// The extent of one replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The first offset that is not deleted.
    pub start: i64,
    /// The offset after the last record.
    pub end: i64,
    /// The answers to the [`Questions`] of the query, if it had any.
    pub details: Option<Box<Details>>,
}

/// What the proofs need beyond the offsets. The epochs take a Fetch, which counts against the
/// quotas of the controller's principal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// The leader epoch at the start of the log, if the broker knows it.
    pub first_epoch: Option<i32>,
    /// The leader epoch of the last record. A log without records has none.
    pub last_epoch: Option<i32>,
    /// The records below this offset are known as committed. After a crash, the value is some
    /// seconds old.
    pub watermark: i64,
    /// Whether the log may be compacted. It is also true if the topic's `cleanup.policy` is
    /// unknown.
    pub may_be_compacted: bool,
    pub epoch_ends: Vec<EpochEnd>,
    /// All messages below this offset are older than the retention time.
    pub first_retained: Option<i64>,
    /// The answers to [`Question::Search`].
    pub searches: Vec<(TimeSearch, SearchResult)>,
    /// The size of the log. A query reads it along with a search, but only if it is the size of all
    /// messages: the log starts at offset 0, and is neither compacted nor tiered.
    pub size_bytes: Option<i64>,
}

/// The message that a ListOffsets request looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeSearch {
    /// The first message with the highest timestamp (KIP-734).
    Newest,
    /// The first message with at least this timestamp.
    FirstSince(i64),
}

/// What a broker reports of the message that a [`TimeSearch`] looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchResult {
    Found {
        offset: i64,
        timestamp: i64,
    },
    NoMessage,
    /// The search has failed, or the log may be compacted or tiered.
    Unknown,
}

/// The answer to [`Question::EpochEnd`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub requested: i32,
    /// The replica's highest epoch up to the requested one. A broker repeats any epoch below its
    /// first one.
    pub epoch: i32,
    /// The first offset of the next epoch, as far as the replica knows.
    pub end: i64,
}

/// One fact about a log that a proof needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    Details,
    /// Where this leader epoch ends. It is an epoch below the last one.
    EpochEnd(i32),
    FirstRetained,
    Search(TimeSearch),
}

/// What a query reads of one log, beyond the usual [`Details`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Questions {
    pub epochs: Vec<i32>,
    pub wants_first_retained: bool,
    pub searches: Vec<TimeSearch>,
    /// The topic's own settings.
    pub cleanup: Cleanup,
}

impl Questions {
    pub fn add(&mut self, question: Question) {
        match question {
            Question::EpochEnd(epoch) if !self.epochs.contains(&epoch) => self.epochs.push(epoch),
            Question::FirstRetained => self.wants_first_retained = true,
            Question::Search(search) if !self.searches.contains(&search) => {
                self.searches.push(search);
            }
            Question::EpochEnd(_) | Question::Search(_) | Question::Details => {}
        }
    }
}

impl LogEnd {
    #[must_use]
    pub const fn has_records(&self) -> bool {
        self.start < self.end
    }

    /// The leader epoch of the last record; `None` without records or without details.
    #[must_use]
    pub fn last_epoch(&self) -> Option<i32> {
        self.details.as_ref()?.last_epoch
    }

    /// The questions that this log answers. A new answer replaces the whole log, so the next query
    /// repeats them.
    pub fn answered(&self) -> impl Iterator<Item = Question> {
        self.details.iter().flat_map(|details| {
            let ends = details.epoch_ends.iter();
            let searches = details.searches.iter();
            ends.map(|known| Question::EpochEnd(known.requested))
                .chain(details.first_retained.map(|_| Question::FirstRetained))
                .chain(searches.map(|(search, _)| Question::Search(*search)))
                .chain([Question::Details])
        })
    }

    /// Whether this log has a later last epoch, or the same one and more records. That is no proof
    /// of anything, and only keeps a replica on a new disk from leading. Records that the other log
    /// has deleted do not count.
    #[must_use]
    pub fn seems_newer_than(&self, other: &Self) -> bool {
        let (own, others) = self
            .last_epoch()
            .zip(other.last_epoch())
            .unwrap_or_default();
        self.end > other.start && (own, self.end) > (others, other.end)
    }
}

impl fmt::Display for LogEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.last_epoch() {
            Some(epoch) => write!(f, "ends at offset {} in epoch {epoch}", self.end),
            None if self.end == 0 => write!(f, "is empty"),
            None if self.has_records() => write!(f, "ends at offset {}", self.end),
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
    /// The partition's leader epoch. A broker answers only while it knows exactly this epoch. If
    /// the epoch has no leader, the log cannot grow before the next one.
    pub leader_epoch: i32,
    /// What to read beyond the offsets. Without questions, the answer has no [`Details`], and does
    /// not check the topic id.
    pub questions: Option<Box<Questions>>,
}

/// What a query reads of each log. A sample carries the time at which it was sent, and its answer
/// has only [`LogEnd::end`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The start, the end and the answers to the questions.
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
    /// The security protocol of the listener, as in the broker's registration.
    pub security_protocol: i16,
    pub wanted: Wanted,
    /// The partitions to read. Those of one topic are adjacent.
    pub partitions: Vec<QueriedPartition>,
}

/// Why a broker that has answered gave no log end for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoLogEnd {
    /// The login lacks a right on the topic.
    Denied,
    /// The broker has no such replica online, or knows another leader epoch.
    Unavailable,
    /// A quota of the login has emptied the response. A query with fewer questions may pass.
    Throttled,
}

/// Why a broker has answered for no partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryFailure {
    /// The protocol, a certificate or the login was refused. Trying again does not help.
    Rejected(String),
    /// The broker's certificate is invalid, whatever the client config says.
    BrokerCertificate(String),
    /// The login lacks the right with which a broker before Kafka 4.4 proves its id.
    Unidentified,
    /// No connection, no answer in time, an invalid answer, or that of another broker.
    Failed(String),
}

impl QueryFailure {
    /// Whether only the operator can end the failure. Brokers log each such attempt.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        !matches!(self, Self::Failed(_))
    }
}

impl fmt::Display for QueryFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rejected(why) | Self::Failed(why) => why,
            Self::BrokerCertificate(why) => {
                return write!(f, "{why}; the broker needs a valid certificate");
            }
            Self::Unidentified => {
                "the principal needs DESCRIBE_CONFIGS on the cluster, so that a broker before \
                 Kafka 4.4 can prove its id"
            }
        })
    }
}

/// What a connection has shown of the broker at its other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Responder {
    Broker(NodeId),
    /// The broker has denied the expected id, without naming its own.
    Other,
    Unproven,
}

impl Responder {
    /// Checks that the responder is the `expected` broker.
    ///
    /// # Errors
    /// The answers on this connection are no evidence about `expected`.
    pub fn check(self, expected: NodeId) -> Result<(), QueryFailure> {
        let other = |name: &str| QueryFailure::Failed(format!("its address leads to {name}"));
        match self {
            Self::Broker(id) if id == expected => Ok(()),
            Self::Broker(id) => Err(other(&format!("broker {id}"))),
            Self::Other => Err(other("another broker")),
            Self::Unproven => Err(QueryFailure::Unidentified),
        }
    }
}

/// One result for each partition of a query, in their order.
pub type LogEnds = Result<Vec<Result<LogEnd, NoLogEnd>>, QueryFailure>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogAnswer {
    pub query: LogQuery,
    pub ends: LogEnds,
}
