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

/// What a proof needs beyond the offsets. The epochs take a Fetch, which counts against the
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
    /// The answer to [`Question::Size`].
    pub size: Option<LogSize>,
    /// The answers to [`Question::Batch`], each with its offset.
    pub batches: Vec<(i64, FoundBatch)>,
}

/// The first offset that retention surely keeps of a log that begins at `log_start`. `found` is the
/// result of a ListOffsets search for the oldest timestamp within the retention time.
///
/// A search that finds nothing does not show that all messages have expired. Kafka searches only
/// one segment, which can lie below the log start, and messages need not have timestamps.
#[must_use]
pub fn first_retained(log_start: i64, found: Option<i64>) -> i64 {
    found.unwrap_or(log_start)
}

/// What a broker reports of the bytes of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogSize {
    Bytes(i64),
    /// Intact replicas can differ in size: the log starts after offset 0, or is known to be
    /// compacted or tiered.
    Incomparable,
    /// The principal lacks DESCRIBE on the cluster.
    Denied,
    /// The broker has not listed the log.
    Failed,
}

/// What a broker returns to a Fetch from an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundBatch {
    /// The batch that contains the offset, or else the next one.
    Stored(BatchSpan),
    /// The log has no batch from this offset on.
    NoBatch,
    /// The offset is below the local log start of a tiered topic.
    InRemoteStorage,
    /// The broker has returned another error, or a batch without a leader epoch.
    Failed,
}

/// All that kraftd keeps of a batch of messages: three fields of its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSpan {
    pub base_offset: i64,
    /// The log cleaner keeps both offsets, also if it removes the messages at them.
    pub last_offset: i64,
    /// The epoch of the leader that has written the batch.
    pub epoch: i32,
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
    Size,
    /// The first batch from this offset on. A broker sends the whole batch, so an answer may leave
    /// this question to a later query.
    Batch(i64),
}

/// What a query reads of one log, beyond the usual [`Details`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Questions {
    pub epochs: Vec<i32>,
    pub wants_first_retained: bool,
    pub wants_size: bool,
    pub batch_offsets: Vec<i64>,
    /// The topic's own settings.
    pub cleanup: Cleanup,
}

impl Questions {
    pub fn add(&mut self, question: Question) {
        match question {
            Question::EpochEnd(epoch) if !self.epochs.contains(&epoch) => self.epochs.push(epoch),
            Question::FirstRetained => self.wants_first_retained = true,
            Question::Size => self.wants_size = true,
            Question::Batch(offset) if !self.batch_offsets.contains(&offset) => {
                self.batch_offsets.push(offset);
            }
            Question::EpochEnd(_) | Question::Batch(_) | Question::Details => {}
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

    #[must_use]
    pub fn size(&self) -> Option<LogSize> {
        self.details.as_ref()?.size
    }

    /// The answer to [`Question::Batch`] for `offset`, if the broker has given one.
    #[must_use]
    pub fn batch_from(&self, offset: i64) -> Option<FoundBatch> {
        let mut batches = self.details.as_ref()?.batches.iter();
        let known = batches.find(|(requested, _)| *requested == offset);
        known.map(|(_, found)| *found)
    }

    /// Whether the broker has answered `question`.
    #[must_use]
    pub fn answers(&self, question: Question) -> bool {
        match question {
            Question::Batch(offset) => self.batch_from(offset).is_some(),
            _ => self.questions_to_repeat().any(|known| known == question),
        }
    }

    /// The questions that the next query must repeat, because [`Self::update`] replaces their
    /// answers.
    pub fn questions_to_repeat(&self) -> impl Iterator<Item = Question> {
        self.details.iter().flat_map(|details| {
            let ends = details.epoch_ends.iter();
            ends.map(|known| Question::EpochEnd(known.requested))
                .chain(details.first_retained.map(|_| Question::FirstRetained))
                .chain(details.size.map(|_| Question::Size))
                .chain([Question::Details])
        })
    }

    /// Replaces this answer with a `newer` one of the same broker process in the same leader epoch.
    /// Retention may have moved the log start, so only the batches are kept: they are expensive to
    /// fetch, and a log without a leader gets no other ones.
    pub fn update(&mut self, newer: Self) {
        let older = std::mem::replace(self, newer);
        let Some((details, older)) = self.details.as_mut().zip(older.details) else {
            return;
        };

        for (offset, found) in older.batches {
            if details.batches.iter().all(|(known, _)| *known != offset) {
                details.batches.push((offset, found));
            }
        }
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

/// The leader epoch of a [`QueriedPartition`] that a broker answers whichever epoch it knows. No
/// log has a higher one.
pub const ANY_LEADER_EPOCH: i32 = i32::MAX;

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

impl QueriedPartition {
    /// The `currentLeaderEpoch` of a request, in which -1 turns the broker's check off.
    #[must_use]
    pub const fn current_leader_epoch(&self) -> i32 {
        if self.leader_epoch == ANY_LEADER_EPOCH {
            -1
        } else {
            self.leader_epoch
        }
    }

    #[must_use]
    pub fn asks_for_batches(&self) -> bool {
        let questions = self.questions.as_deref();
        questions.is_some_and(|questions| !questions.batch_offsets.is_empty())
    }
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
