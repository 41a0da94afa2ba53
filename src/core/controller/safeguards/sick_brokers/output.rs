//! Which partitions of a broker still commit messages, although it applies no metadata.
//!
//! Such a broker never learns that it has lost a partition. It keeps acknowledging `acks=1` writes
//! on a disk that works, and a new leader would drop them all. So the controller reads the high
//! watermark of every partition that the broker leads.

use std::collections::BTreeMap;

use super::times::Times;
use crate::controller::safeguards::broker_access::{build_query, queried_partition};
use crate::image::{Broker, Image, PartitionKey, ScanPosition};
use crate::records::Endpoint;
use crate::types::Instant;
use crate::types::log_end::{LogAnswer, LogQuery, Wanted};

#[derive(Debug)]
struct Mark {
    watermark: i64,
    /// When the answer arrived that has last shown a higher watermark.
    advanced_at: Option<Instant>,
}

/// The partitions that one registration of a broker leads.
#[derive(Debug)]
pub(super) struct Output {
    since: Instant,
    marks: BTreeMap<PartitionKey, Mark>,
    /// The time of the query that has no answer yet.
    queried_at: Option<Instant>,
    answered_at: Instant,
}

impl Output {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            since: now,
            marks: BTreeMap::new(),
            queried_at: None,
            answered_at: now,
        }
    }

    /// `None` while the previous query may still be answered.
    pub(super) fn query(
        &mut self,
        image: &Image,
        (broker, listener): (&Broker, &Endpoint),
        times: Times,
        now: Instant,
    ) -> Option<LogQuery> {
        if self
            .queried_at
            .is_some_and(|at| now.since(at) < times.session)
        {
            return None;
        }
        self.queried_at = Some(now);
        let led = image.partitions_with_leader_from(broker.id, ScanPosition::default());
        let partitions = led.map(|(_, found)| queried_partition(found, []));
        build_query(
            broker,
            listener,
            Wanted::Watermarks(now),
            partitions.collect(),
        )
    }

    pub(super) fn answered(&mut self, answer: &LogAnswer, now: Instant) {
        let query = &answer.query;
        self.queried_at
            .take_if(|at| query.wanted == Wanted::Watermarks(*at));
        for (partition, result) in query.partitions.iter().zip(answer.ends.iter().flatten()) {
            let Ok(log) = result else { continue };
            let first = Mark {
                watermark: log.end,
                advanced_at: None,
            };
            let key = PartitionKey::new(partition.topic_id, partition.index);
            let mark = self.marks.entry(key).or_insert(first);
            if log.end > mark.watermark {
                (mark.watermark, mark.advanced_at) = (log.end, Some(now));
            }
            self.answered_at = now;
        }
    }

    /// Whether the high watermark has not advanced lately, although there was time to see that. A
    /// slow answer extends the time, but a broker that has stopped answering acknowledges nothing
    /// either.
    pub(super) fn stands_still(&self, key: PartitionKey, times: Times, now: Instant) -> bool {
        let advanced_at = self.marks.get(&key).and_then(|mark| mark.advanced_at);
        let advances = advanced_at.is_some_and(|at| self.answered_at.since(at) < times.long)
            && now.since(self.answered_at) < times.session;
        !advances && now.since(self.since) >= times.short
    }
}
