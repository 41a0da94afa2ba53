//! Replays the log of another controller, and asks this one what it would have written.
//!
//! The log has records, not requests. `causes.rs` turns records back into the request that must
//! have caused them, and [`super::decide`] gets that request with the image before it. No rule of
//! the controller is repeated here.
//!
//! Nothing marks the ends of a decision. A change of a broker has its partitions before its own
//! record (fencing, registration, removal, lost directories) or after it (unfencing, shutdown).
//! Every other change of a partition is a decision by itself.

mod causes;
mod logged;
mod report;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use indexmap::{IndexMap, IndexSet};

use self::causes::Cause;
use self::logged::{Key, Written, change_of, key_of, partition_of};
pub use self::report::{Counts, Difference, Report};
use super::brokers::handover::Handovers;
use super::brokers::sessions::Sessions;
use super::dispatch::decide;
use super::{Context, Reply, Settings, SoftState, View};
use crate::image::Image;
use crate::image::replayer::{BadRecord, OnFault, Replayer};
use crate::records::batch::Batch;
use crate::records::control::ControlRecord;
use crate::records::rescue::Rescue;
use crate::records::{Record, VersionedRecord};
use crate::types::{NodeId, Now, Offset};

/// kraftd writes a large decision in steps of at least so many records, with no-op records between.
const STEP_MIN: usize = 1_000;

/// The records of kraftd, or why it refuses the request.
type Decided = Result<Vec<VersionedRecord>, String>;

/// A change of a broker, with the changes of partitions that kraftd expects and the log still owes.
struct Open {
    cause: Cause,
    expected: IndexMap<Key, VersionedRecord>,
    offset: Offset,
    /// A no-op record has followed or a small batch has ended, so an unexpected change has another
    /// cause.
    has_paused: bool,
    /// So has one in an earlier batch than the record of the broker.
    batch_start: Offset,
}

/// The state of the comparison.
pub struct Rehearsal {
    /// Without `waiting`.
    replayer: Replayer,
    settings: Settings,
    soft: SoftState,
    /// Records of one kind whose decision may not be complete.
    waiting: Vec<Written>,
    /// The length of `waiting` at the last no-op record.
    paused_at: usize,
    batch_start: Offset,
    open: Option<Open>,
    /// A replica in an offline directory leaves the ISR after all assignments of its request.
    owed: IndexMap<Key, (Cause, Written)>,
    pub report: Report,
}

impl Rehearsal {
    /// Begins after `image`, with the settings of a controller's file.
    pub fn new(image: Image, mut settings: Settings) -> Self {
        (settings.slice, settings.has_mutation_quota) = (usize::MAX, false);
        // The requests name no cluster.
        settings.cluster_id.clear();
        // The log shows only the shutdowns that a guard has let pass.
        settings.static_configs.remove(crate::keys::SHUTDOWN_GUARD);
        Self {
            soft: SoftState::new(&settings, &image, Now::default(), 1),
            replayer: Replayer::new(image, Offset::ZERO, OnFault::Stop),
            settings,
            waiting: Vec::new(),
            paused_at: 0,
            batch_start: Offset::ZERO,
            open: None,
            owed: IndexMap::new(),
            report: Report::default(),
        }
    }

    /// Compares the decisions that end in the next batch of the log.
    ///
    /// # Errors
    /// A record that cannot be read or applied.
    pub fn apply(&mut self, batch: &Batch) -> Result<(), BadRecord> {
        if let Some(open) = &mut self.open {
            open.has_paused |= batch.base_offset().0 - self.batch_start.0 < STEP_MIN as i64;
        }
        self.batch_start = batch.base_offset();
        self.report.saw(batch.max_timestamp());
        if batch.is_control() {
            for raw in batch.records().flatten() {
                let record = ControlRecord::decode(raw.key.as_ref(), raw.value.as_ref());
                if let Ok(ControlRecord::LeaderChange(change)) = record {
                    self.finish()?;
                    self.settings.node_id = NodeId(change.leader_id);
                }
            }
            return Ok(());
        }
        // A record waits for the end of its decision, so the replayer gets each by itself.
        for (offset, decoded) in batch.metadata_records() {
            match decoded {
                Ok(record) => self.add((offset, record))?,
                Err(error) => self.replayer.visit(Err(&error), offset, &mut ())?,
            }
        }
        Ok(())
    }

    /// Ends the log, or the part of one leader, whose last decision may be cut short.
    pub fn finish(&mut self) -> Result<(), BadRecord> {
        if self.open.take().is_some_and(|it| !it.expected.is_empty()) {
            self.report.skip(causes::CUT_SHORT);
        }
        let is_whole = self.waiting.len() < STEP_MIN;
        self.flush_all(is_whole)
    }

    /// No further record of the decisions so far can follow.
    fn flush_all(&mut self, is_whole: bool) -> Result<(), BadRecord> {
        self.flush(is_whole)?;
        for (_, (cause, (offset, own))) in self.owed.drain(..) {
            (self.report).compare(self.replayer.image(), &cause, offset, None, Ok(Some(&own)));
        }
        Ok(())
    }

    fn add(&mut self, next: Written) -> Result<(), BadRecord> {
        let record = &next.1.record;
        if Rescue::of(record).is_some_and(|rescue| !rescue.is_proven()) {
            self.report.unproven.insert(next.0.next());
        }
        if matches!(record, Record::NoOp(_)) {
            let is_step = self.waiting.len() >= self.paused_at + STEP_MIN;
            self.paused_at = self.waiting.len();
            self.open.iter_mut().for_each(|it| it.has_paused = true);
            if self
                .open
                .as_ref()
                .is_some_and(|it| it.expected.len() < STEP_MIN)
            {
                self.close();
            }
            return if is_step {
                Ok(())
            } else {
                self.flush_all(true)
            };
        }
        if self.continues_open(&next) {
            return self.replay(&next);
        }
        self.close();
        if let Some(cause) =
            Cause::of_broker(record).filter(|_| !causes::is_bootstrap(self.replayer.image()))
        {
            return self.broker_changed(cause, next);
        }
        if !causes::belongs_to(&self.waiting, record, self.batch_start) {
            self.flush(true)?;
        }
        self.waiting.push(next);
        Ok(())
    }

    fn replay(&mut self, (offset, written): &Written) -> Result<(), BadRecord> {
        self.replayer.record(&written.record, *offset)
    }

    /// What this controller writes for the request.
    fn decide(&mut self, request: causes::VersionedRequest, next_offset: Offset) -> Decided {
        let view = View {
            image: self.replayer.image(),
            committed: self.replayer.image(),
            settings: &self.settings,
            now: Now::default(),
            next_offset,
            kraft_version: 0,
            voters: &[self.settings.node_id],
        };
        // Sessions had ended when the other controller accepted the request.
        (self.soft.brokers, self.soft.handovers) = (Sessions::default(), Handovers::default());
        let context = Context {
            forwarded: true,
            ..Context::default()
        };
        self.soft.safeguards.disable_log_comparison();
        let decided = decide(&view, &mut self.soft, request.0, &context, request.1);
        let decision =
            decided.map_err(|error| report::refusal(error.code.code(), error.message))?;
        refusal_in(&decision.reply)
            .filter(|_| decision.records.is_empty())
            .map_or(Ok(decision.records), Err)
    }

    /// Compares what is waiting. Unless it `is_whole`, its cause may be missing.
    fn flush(&mut self, is_whole: bool) -> Result<(), BadRecord> {
        let waiting = std::mem::take(&mut self.waiting);
        self.paused_at = 0;
        let is_changes = waiting.first().is_some_and(|it| change_of(&it.1).is_some());
        let length = if is_changes { 1 } else { waiting.len().max(1) };
        for records in waiting.chunks(length) {
            match Cause::of(self.replayer.image(), records) {
                _ if self.compare_owed(&records[0]) => {}
                _ if !is_whole && is_changes => self.report.skip(causes::CUT_SHORT),
                Ok(cause) => self.compare(&cause, records),
                Err(Some(causes::UNKNOWN)) => self.report.skip_unexplained(records[0].0),
                Err(Some(why)) => self.report.skip(why),
                Err(None) => {}
            }
            records.iter().try_for_each(|it| self.replay(it))?;
        }
        Ok(())
    }

    /// Compares the record if an earlier decision has announced it.
    fn compare_owed(&mut self, (offset, record): &Written) -> bool {
        let owed = change_of(record).and_then(|it| self.owed.swap_remove(&key_of(it)));
        if let Some((cause, (_, own))) = &owed {
            (self.report).compare(
                self.replayer.image(),
                cause,
                *offset,
                Some(record),
                Ok(Some(own)),
            );
        }
        owed.is_some()
    }

    /// The first request of the cause that explains all records counts, or else the first one.
    fn compare(&mut self, cause: &Cause, records: &[Written]) {
        let mut first = None;
        for request in cause.requests(self.replayer.image(), records) {
            let decided = self.decide(request, records[0].0);
            let decided = decided.map(|it| causes::comparable(it, records));
            if decided
                .as_ref()
                .is_ok_and(|written| written.iter().eq(records.iter().map(|it| &it.1)))
            {
                first = Some(decided);
                break;
            }
            first.get_or_insert(decided);
        }
        self.report.decided(cause);
        let decided = first.expect("a cause has a request");
        for (at, (offset, record)) in records.iter().enumerate() {
            let own = decided.as_ref().map(|it| it.get(at));
            (self.report).compare(self.replayer.image(), cause, *offset, Some(record), own);
        }
        for own in decided.iter().flatten().skip(records.len()) {
            let offset = records[0].0;
            match change_of(own) {
                Some(it) => drop(
                    self.owed
                        .insert(key_of(it), (*cause, (offset, own.clone()))),
                ),
                None => {
                    (self.report).compare(self.replayer.image(), cause, offset, None, Ok(Some(own)))
                }
            }
        }
    }

    /// Returns the waiting changes that can be of this decision, and compares the earlier ones.
    fn take_changes_of(&mut self, cause: Cause) -> Result<Vec<Written>, BadRecord> {
        // The changes of one decision have different partitions, and none keeps the broker in sync.
        let mut seen = IndexSet::new();
        let own = self.waiting.iter().rev().map_while(|it| change_of(&it.1));
        let own = own.take_while(|it| cause.may_precede(it) && seen.insert(key_of(it)));
        let changes = self.waiting.split_off(self.waiting.len() - own.count());
        self.flush(true)?;
        // Only now does the image have the state before each of these changes.
        let is_one_batch = changes.len() < STEP_MIN;
        let last_other = changes.iter().rposition(|(offset, record)| {
            let is_other = |it| {
                self.owed.contains_key(&key_of(it)) || cause.excludes(self.replayer.image(), it)
            };
            (is_one_batch && *offset < self.batch_start) || change_of(record).is_some_and(is_other)
        });
        let Some(last_other) = last_other else {
            return Ok(changes);
        };
        self.waiting = changes;
        let changes = self.waiting.split_off(last_other + 1);
        self.flush(true).map(|()| changes)
    }

    fn broker_changed(&mut self, cause: Cause, marker: Written) -> Result<(), BadRecord> {
        let changes = self.take_changes_of(cause)?;
        let first = changes.first().unwrap_or(&marker).0;
        let mut best: Option<(_, Decided, IndexMap<Key, VersionedRecord>)> = None;
        for request in cause.requests(self.replayer.image(), std::slice::from_ref(&marker)) {
            let (mut decided, mut expected) = (self.decide(request, first), IndexMap::new());
            if let Ok(records) = &mut decided {
                let changes = records.extract_if(.., |it| change_of(it).is_some());
                expected.extend(changes.filter_map(|it| Some((key_of(change_of(&it)?), it))));
            }
            let is_equal = |it: &&Written| {
                change_of(&it.1).is_some_and(|own| expected.get(&key_of(own)) == Some(&it.1))
            };
            // The most equal records, and then the fewest others.
            let misses = (
                Reverse(changes.iter().filter(is_equal).count()),
                expected.len(),
            );
            if best.as_ref().is_none_or(|it| misses < it.0) {
                best = Some((misses, decided, expected));
            }
        }
        let (_, decided, expected) = best.expect("a cause has a request");
        self.report.decided(&cause);
        let decided = decided.map(|it| causes::comparable(it, std::slice::from_ref(&marker)));
        let own = decided.as_ref().map(|it| it.first());
        (self.report).compare(
            self.replayer.image(),
            &cause,
            marker.0,
            Some(&marker.1),
            own,
        );
        self.open = Some(Open {
            cause,
            expected,
            offset: marker.0,
            has_paused: false,
            batch_start: self.batch_start,
        });
        for change in changes {
            if self.continues_open(&change) {
                self.replay(&change)?;
            } else {
                self.waiting.push(change);
                self.flush(true)?;
            }
        }
        if self.open.as_ref().is_some_and(|it| !it.cause.comes_first()) {
            self.close();
        }
        self.replay(&marker)
    }

    /// Compares the record if it belongs to the change of a broker.
    fn continues_open(&mut self, (offset, record): &Written) -> bool {
        let (Some(open), Some(change)) = (&mut self.open, change_of(record)) else {
            return false;
        };
        // After a comparison, another leader follows the unfencing in a decision of its own.
        let is_later = open.has_paused && matches!(open.cause, Cause::Unfence(_));
        if is_later && change.leader >= 0 && open.expected.get(&key_of(change)) != Some(record) {
            return false;
        }
        let own = open.expected.swap_remove(&key_of(change));
        let old = partition_of(self.replayer.image(), key_of(change));
        let concerns = |old| {
            !open.has_paused && *offset >= open.batch_start && open.cause.concerns(old, change)
        };
        let belongs = own.is_some() || old.is_some_and(concerns);
        if belongs {
            (self.report).compare(
                self.replayer.image(),
                &open.cause,
                *offset,
                Some(record),
                Ok(own.as_ref()),
            );
        }
        belongs
    }

    /// The log lacks what kraftd still expects.
    fn close(&mut self) {
        let Some(open) = self.open.take() else { return };
        for own in open.expected.values() {
            (self.report).compare(
                self.replayer.image(),
                &open.cause,
                open.offset,
                None,
                Ok(Some(own)),
            );
        }
    }
}

/// The error of the only item of a request.
fn refusal_in(reply: &Reply) -> Option<String> {
    let (code, message) = match reply {
        Reply::CreateTopics(it) => it
            .topics
            .first()
            .map(|it| (it.error_code, &it.error_message))?,
        Reply::DeleteTopics(it) => it
            .responses
            .first()
            .map(|it| (it.error_code, &it.error_message))?,
        Reply::IncrementalAlterConfigs(it) => it
            .responses
            .first()
            .map(|it| (it.error_code, &it.error_message))?,
        Reply::AlterPartitionReassignments(it) => {
            let first = it.responses.first()?.partitions.first()?;
            (first.error_code, &first.error_message)
        }
        Reply::AlterPartition(it) => (it.topics.first()?.partitions.first()?.error_code, &None),
        Reply::AssignReplicasToDirs(it) => {
            let topic = it.directories.first()?.topics.first()?;
            (topic.partitions.first()?.error_code, &None)
        }
        _ => return None,
    };
    (code != 0).then(|| report::refusal(code, message.as_ref().map(ToString::to_string)))
}
