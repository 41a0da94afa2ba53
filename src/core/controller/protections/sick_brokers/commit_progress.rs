//! Tracks which partitions of a leader still commit messages, although it applies no metadata.
//!
//! Such a broker never learns that it has lost a partition. It keeps acknowledging `acks=1` writes
//! on a disk that works, and a new leader would drop them all. So the controller reads the high
//! watermark of every partition that the broker leads, and moves only those that have stopped.

use std::collections::BTreeMap;

use super::thresholds::SicknessThresholds;
use crate::controller::protections::broker_access::{build_query, queried_partition};
use crate::image::{Broker, Image, PartitionKey, ScanPosition};
use crate::records::Endpoint;
use crate::types::Instant;
use crate::types::log_end::{LogAnswer, LogQuery, Wanted};

/// The greatest high watermark that the leader has reported for one partition.
#[derive(Debug)]
struct ObservedHighWatermark {
    high_watermark: i64,
    /// When an answer last showed an increase of the high watermark.
    advanced_at: Option<Instant>,
}

/// The high watermarks of all partitions that a broker with a stuck metadata offset leads.
#[derive(Debug)]
pub(super) struct CommitProgress {
    tracked_since: Instant,
    watermarks: BTreeMap<PartitionKey, ObservedHighWatermark>,
    /// When the pending query for high watermarks was sent; `None` once the broker has answered it.
    pending_query_at: Option<Instant>,
    answered_at: Instant,
}

impl CommitProgress {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            tracked_since: now,
            watermarks: BTreeMap::new(),
            pending_query_at: None,
            answered_at: now,
        }
    }

    /// Starts a query for the high watermarks of all partitions that `broker` leads. Returns `None`
    /// if it leads none, or while the previous query may still be answered.
    pub(super) fn start_query(
        &mut self,
        image: &Image,
        broker: &Broker,
        listener: &Endpoint,
        thresholds: SicknessThresholds,
        now: Instant,
    ) -> Option<LogQuery> {
        let may_be_answered = |sent_at| now.since(sent_at) < thresholds.session_ms;
        if self.pending_query_at.is_some_and(may_be_answered) {
            return None;
        }
        self.pending_query_at = Some(now);

        let partitions = image
            .partitions_with_leader_from(broker.id, ScanPosition::default())
            .map(|(_, found)| queried_partition(found, []))
            .collect();
        build_query(broker, listener, Wanted::Watermarks(now), partitions)
    }

    pub(super) fn on_answer(&mut self, answer: &LogAnswer, now: Instant) {
        let query = &answer.query;
        self.pending_query_at
            .take_if(|sent_at| query.wanted == Wanted::Watermarks(*sent_at));

        for (partition, result) in query.partitions.iter().zip(answer.ends.iter().flatten()) {
            let Ok(log) = result else { continue };

            let key = PartitionKey::new(partition.topic_id, partition.index);
            let sample = self.watermarks.entry(key).or_insert(ObservedHighWatermark {
                high_watermark: log.end,
                advanced_at: None,
            });
            if log.end > sample.high_watermark {
                sample.high_watermark = log.end;
                sample.advanced_at = Some(now);
            }
            self.answered_at = now;
        }
    }

    /// Whether the partition's high watermark has not advanced recently, although it has been
    /// tracked for long enough to see an advance.
    pub(super) fn has_stopped_committing(
        &self,
        key: PartitionKey,
        thresholds: SicknessThresholds,
        now: Instant,
    ) -> bool {
        // The time since the high watermark advanced is measured at the broker's last answer, so a
        // slow answer does not look like a stop. We assume that a broker that does not answer
        // acknowledges no writes. Known limit: that is wrong if only the controller cannot query
        // the broker. Its partitions then count as stopped, and their `acks=1` messages are not
        // protected.
        let advanced_at = self
            .watermarks
            .get(&key)
            .and_then(|sample| sample.advanced_at);
        let has_advanced =
            advanced_at.is_some_and(|at| self.answered_at.since(at) < thresholds.long_window_ms);
        let still_answers = now.since(self.answered_at) < thresholds.session_ms;
        if has_advanced && still_answers {
            return false;
        }

        now.since(self.tracked_since) >= thresholds.short_window_ms
    }
}
