//! Returns the metadata records that rebuild the state at a target offset or time. First come the
//! records of the newest checkpoint that ends at or before the target, then the log's records.

use std::path::PathBuf;

use kraftd_core::records::VersionedRecord;
use kraftd_core::records::batch::{Batch, Records};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

use super::file::{MetadataFile, Role};
use super::source::{Source, SourceKind};
use super::survey::{LogSurvey, survey};
use super::walk::{Damage, DamageKind, Item, LogWalk, Walk};
use crate::fault::{FaultKind, Result, StorageFault};
use crate::snapshot;

/// The point in the log up to which a replay goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Up to the last record in the files.
    Newest,
    /// Up to the record at this offset, inclusive.
    Offset(Offset),
    /// Up to the last batch of the log whose timestamp is at or before this time.
    Time(Timestamp),
}

/// How far back a replay should read individual records from the log instead of loading a
/// checkpoint. Both give the same state, but only the log shows the history of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogReach {
    /// All records from this offset or time on.
    Since(Target),
    /// The records of the log's last `ms` milliseconds. To get them, the replay may start from an
    /// older checkpoint, at most `extra_records` offsets before the newest checkpoint.
    Last { ms: i64, extra_records: i64 },
}

impl From<Target> for LogReach {
    fn from(since: Target) -> Self {
        Self::Since(since)
    }
}

impl LogReach {
    /// Chooses where the replay starts, among the `usable_points` from which its target can be
    /// reached. Takes the newest point before the records that should come from the log, or the
    /// oldest point if none is early enough.
    fn choose<'a>(
        self,
        mut usable_points: Vec<StartingPoint<'a>>,
        log: &LogSurvey,
    ) -> Option<StartingPoint<'a>> {
        let since = match self {
            Self::Since(since) => since,
            Self::Last { ms, extra_records } => {
                let newest_point = *usable_points.iter().max_by_key(|point| point.id())?;
                usable_points.retain(|point| {
                    newest_point.first_offset.0 - point.first_offset.0 <= extra_records
                });
                Target::Time(Timestamp(newest_point.end_time(log).0.saturating_sub(ms)))
            }
        };

        let early_points = usable_points.iter().filter(|point| point.precedes(since));
        let oldest_point = usable_points.iter().min_by_key(|point| point.id());
        early_points
            .max_by_key(|point| point.id())
            .or(oldest_point)
            .copied()
    }

    /// The damage before `start`, if records from before `start` are wanted.
    fn skipped_damage(self, start: StartingPoint<'_>, log: &LogSurvey) -> Option<Box<Damage>> {
        if !matches!(self, Self::Since(since) if !start.precedes(since)) {
            return None;
        }
        let earlier_ranges = &log.valid_ranges[..start.range_index?];
        earlier_ranges.last()?.damage.clone()
    }
}

impl Source {
    /// Returns the metadata records that rebuild the state at `target`, starting from the newest
    /// checkpoint that allows it.
    pub fn replay(&self, target: Target) -> Result<Replay<'_>> {
        self.replay_since(Target::Newest, target)
    }

    /// Like [`Self::replay`], but starts from an older checkpoint if needed, so that the records
    /// which `reach` selects are read from the log.
    pub fn replay_since(&self, reach: impl Into<LogReach>, target: Target) -> Result<Replay<'_>> {
        Replay::new(self, reach.into(), target)
    }
}

/// One metadata record of a replay, with its offset and time.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplayedRecord {
    /// The offset at which to replay the record. For a record of a checkpoint, it is the last
    /// offset that the checkpoint covers.
    pub offset: Offset,
    /// The timestamp of the batch that contains that offset.
    pub time: Timestamp,
    pub record: VersionedRecord,
}

/// A state from which a replay can start (the empty state or a checkpoint), and the valid batches
/// of the log that follow it.
#[derive(Clone, Copy, Debug)]
struct StartingPoint<'a> {
    /// The checkpoint with its id and the timestamp of the newest record that it covers.
    checkpoint: Option<(&'a MetadataFile, OffsetAndEpoch, Timestamp)>,
    /// The lowest offset whose state can be rebuilt from here.
    first_offset: Offset,
    /// The highest offset whose state can be rebuilt from here.
    last_offset: Offset,
    /// The index in `LogSurvey::valid_ranges` of the valid batches that continue the checkpoint, if
    /// the log has any.
    range_index: Option<usize>,
}

impl StartingPoint<'_> {
    fn id(&self) -> Option<OffsetAndEpoch> {
        self.checkpoint.map(|(_, id, _)| id)
    }

    /// Whether all records from `since` on come after the checkpoint, and so from the log.
    fn precedes(&self, since: Target) -> bool {
        self.checkpoint
            .is_none_or(|(_, id, last_timestamp)| match since {
                Target::Newest => true,
                Target::Offset(offset) => id.offset <= offset,
                Target::Time(time) => last_timestamp < time,
            })
    }

    /// The timestamp of the last valid batch after the checkpoint. Without such a batch, the
    /// timestamp of the newest record that the checkpoint covers.
    fn end_time(&self, log: &LogSurvey) -> Timestamp {
        let log_time = self
            .range_index
            .map(|index| log.valid_ranges[index].last_timestamp);
        let checkpoint_time = self.checkpoint.map(|(_, _, last_timestamp)| last_timestamp);
        log_time.or(checkpoint_time).unwrap_or_default()
    }

    /// The first offset that a replay from here reads from the log, and the timestamp at that
    /// offset.
    fn first_log_offset_and_time(&self, log: &LogSurvey) -> Option<(Offset, Timestamp)> {
        match self.checkpoint {
            Some((_, id, last_timestamp)) => Some((id.offset, last_timestamp)),
            None => Some((
                Offset::ZERO,
                log.valid_ranges[self.range_index?].first_timestamp,
            )),
        }
    }
}

/// All states from which a replay can start. The errors of invalid checkpoints are added to
/// `checkpoint_faults`.
fn starting_points<'a>(
    source: &'a Source,
    log: &LogSurvey,
    checkpoint_faults: &mut Vec<StorageFault>,
) -> Vec<StartingPoint<'a>> {
    let mut starting_points = Vec::new();
    if let Some(index) = log
        .valid_ranges
        .iter()
        .position(|range| range.first_offset == Offset::ZERO)
    {
        starting_points.push(StartingPoint {
            checkpoint: None,
            first_offset: Offset::ZERO,
            last_offset: log.valid_ranges[index].end.prev(),
            range_index: Some(index),
        });
    }

    for file in source.bootstrap.iter().chain(&source.checkpoints) {
        let Role::Checkpoint { id } = file.role else {
            continue;
        };
        // The first leader copies the bootstrap records into the log, so a replay does not start
        // from them.
        if id.offset == Offset::ZERO && source.kind != SourceKind::Checkpoint {
            continue;
        }

        let last_timestamp = match snapshot::verify(file) {
            Ok(summary) => summary.last_timestamp,
            Err(fault) => {
                checkpoint_faults.push(fault);
                continue;
            }
        };

        let run = log.valid_ranges.iter().position(|range| {
            range.first_offset <= id.offset && id.offset <= range.end && !range.is_behind(id)
        });
        starting_points.push(StartingPoint {
            checkpoint: Some((file, id, last_timestamp)),
            first_offset: id.offset.prev(),
            last_offset: run
                .map_or(id.offset, |index| log.valid_ranges[index].end)
                .prev(),
            range_index: run,
        });
    }
    starting_points
}

/// The last offset that a node would have after starting on these files. If a checkpoint is ahead
/// of the log, the node drops the log and continues from the checkpoint's end.
fn newest_offset(starting_points: &[StartingPoint<'_>], log: &LogSurvey) -> Option<Offset> {
    let snapshot_ahead_of_log = log.valid_ranges.last().and_then(|range| {
        let snapshot_ids = starting_points.iter().filter_map(StartingPoint::id);
        snapshot_ids.filter(|id| range.is_behind(*id)).max()
    });
    match snapshot_ahead_of_log {
        Some(id) => Some(id.offset.prev()),
        None => starting_points.iter().map(|point| point.last_offset).max(),
    }
}

/// The last offset whose timestamp is at or before `time`, in the log or at the end of a
/// checkpoint.
fn offset_at_time(
    starting_points: &[StartingPoint<'_>],
    log: &LogSurvey,
    time: Timestamp,
) -> Option<Offset> {
    let checkpoint_last_offsets = starting_points.iter().filter_map(|point| {
        let (_, id, last_timestamp) = point.checkpoint?;
        (last_timestamp <= time).then(|| id.offset.prev())
    });
    checkpoint_last_offsets.chain(log.offset_at_time).max()
}

/// An iterator over the metadata records up to a target, in order. It ends after an error.
#[derive(Debug)]
pub struct Replay<'a> {
    checkpoint: Option<OffsetAndEpoch>,
    /// The last offset to replay, inclusive.
    last_offset: Offset,
    end_time: Timestamp,
    oldest_start: Option<(Offset, Timestamp)>,
    checkpoint_faults: Vec<StorageFault>,
    damage: Option<Box<Damage>>,
    skipped_damage: Option<Box<Damage>>,
    total_bytes: u64,
    bytes_read: u64,
    last_epoch_and_time: Option<(Epoch, Timestamp)>,
    /// The walk over the checkpoint. `None` once all of it was read.
    checkpoint_walk: Option<Walk<'a>>,
    log: LogWalk<'a>,
    /// The next offset to replay from the log. Batches that end before it are skipped.
    next_offset: Offset,
    /// The file, the position and the remaining records of the current batch.
    records: Option<(PathBuf, u64, Records)>,
    has_failed: bool,
}

impl<'a> Replay<'a> {
    fn new(source: &'a Source, reach: LogReach, target: Target) -> Result<Self> {
        let time = match target {
            Target::Time(time) => Some(time),
            _ => None,
        };
        let log = survey(source, time)?;
        let mut checkpoint_faults = Vec::new();
        let starting_points = starting_points(source, &log, &mut checkpoint_faults);

        let target_offset = match target {
            Target::Newest => newest_offset(&starting_points, &log),
            Target::Offset(offset) => Some(offset),
            Target::Time(time) => offset_at_time(&starting_points, &log, time),
        };

        let reaches_target = |point: &&StartingPoint<'_>| {
            target_offset
                .is_some_and(|offset| point.first_offset <= offset && offset <= point.last_offset)
        };
        let usable_points = starting_points.iter().filter(reaches_target);
        let oldest_point = usable_points.clone().min_by_key(|point| point.id());
        let point = reach.choose(usable_points.copied().collect(), &log);

        let is_empty = starting_points.is_empty()
            && log.valid_ranges.is_empty()
            && checkpoint_faults.is_empty();
        match (point, target_offset) {
            (Some(point), Some(target_offset)) => Ok(Self {
                oldest_start: oldest_point.and_then(|point| point.first_log_offset_and_time(&log)),
                skipped_damage: reach.skipped_damage(point, &log),
                ..Self::start(source, &log, Some(point), target_offset, checkpoint_faults)
            }),
            // Files without any record are not an error: their newest state is the empty state.
            _ if target == Target::Newest && is_empty => Ok(Self::start(
                source,
                &log,
                None,
                Offset(-1),
                checkpoint_faults,
            )),
            _ => Err(target_not_covered_fault(
                source,
                target,
                &starting_points,
                &log,
                &checkpoint_faults,
            )),
        }
    }

    fn start(
        source: &'a Source,
        log: &LogSurvey,
        point: Option<StartingPoint<'a>>,
        last: Offset,
        skipped: Vec<StorageFault>,
    ) -> Self {
        // Damage matters only if it directly follows the last replayed record.
        let range = point
            .and_then(|point| point.range_index)
            .map(|index| &log.valid_ranges[index]);
        let damage = match range {
            Some(range) if range.end.prev() == last => range.damage.clone(),
            Some(_) => None,
            None => log.damage.clone().or_else(|| gap_after(source, last)),
        };

        let checkpoint = point.and_then(|point| point.checkpoint);
        let next_offset = checkpoint.map_or(Offset::ZERO, |(_, id, _)| id.offset);

        // Read the log from the segment that contains `next_offset`, unless the checkpoint alone
        // reaches the target.
        let segments_before = source
            .segments
            .partition_point(|segment| segment.offset() <= next_offset);
        let segments = if last < next_offset {
            &[][..]
        } else {
            &source.segments[segments_before.saturating_sub(1)..]
        };
        let files = checkpoint.iter().map(|(file, ..)| *file).chain(segments);

        Self {
            checkpoint: checkpoint.map(|(_, id, _)| id),
            last_offset: last,
            end_time: point.map(|point| point.end_time(log)).unwrap_or_default(),
            oldest_start: None,
            checkpoint_faults: skipped,
            damage,
            skipped_damage: None,
            total_bytes: files.map(|file| file.bytes).sum(),
            bytes_read: 0,
            last_epoch_and_time: checkpoint
                .map(|(_, id, last_timestamp)| (id.epoch, last_timestamp)),
            checkpoint_walk: checkpoint
                .map(|(file, ..)| Walk::new(std::slice::from_ref(file), None)),
            log: LogWalk::starting_at(
                segments,
                log.batches_after_snapshots.get(&next_offset).copied(),
            ),
            next_offset,
            records: None,
            has_failed: false,
        }
    }

    /// The id of the checkpoint from which the replay starts, if any.
    pub const fn checkpoint(&self) -> Option<OffsetAndEpoch> {
        self.checkpoint
    }

    /// The last offset that is replayed, inclusive; -1 when there are no records.
    pub const fn last_offset(&self) -> Offset {
        self.last_offset
    }

    /// The timestamp at the end of the replayable log, even if the replay stops at an earlier
    /// target.
    pub const fn end_time(&self) -> Timestamp {
        self.end_time
    }

    /// The oldest offset from which the log could be replayed to the target, and the timestamp at
    /// that point.
    pub const fn oldest_start(&self) -> Option<(Offset, Timestamp)> {
        self.oldest_start
    }

    /// Returns the next batch of the checkpoint, for a caller that wants whole batches instead of
    /// the iterator's records.
    pub fn checkpoint_batch(&mut self) -> Result<Option<Batch>> {
        Ok(self.next_checkpoint_batch()?.map(|(_, _, batch)| batch))
    }

    /// Returns the next batch: from the checkpoint while that has more, then from the log.
    pub fn batch(&mut self) -> Result<Option<Batch>> {
        Ok(self.next_batch()?.map(|(_, _, batch)| batch))
    }

    /// The errors of the checkpoints that were skipped because they are invalid.
    pub fn checkpoint_faults(&self) -> &[StorageFault] {
        &self.checkpoint_faults
    }

    /// The damage in the log directly after [`Self::last_offset`]. If it is only a torn tail, no
    /// records are missing; any other kind means that later records are.
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.as_deref()
    }

    /// The damage that keeps wanted records of the log from being read, because the replay had to
    /// start from a checkpoint after it. The state at the target is whole nevertheless.
    pub fn skipped_damage(&self) -> Option<&Damage> {
        self.skipped_damage.as_deref()
    }

    /// The most bytes that the replay has to read, and the bytes that it has read so far.
    pub const fn progress(&self) -> (u64, u64) {
        (self.total_bytes, self.bytes_read)
    }

    /// The epoch and timestamp of the last batch that was replayed from the log. Until there is
    /// such a batch, the epoch and timestamp at the checkpoint's end. `None` if there is no
    /// checkpoint either.
    pub const fn last_epoch_and_time(&self) -> Option<(Epoch, Timestamp)> {
        self.last_epoch_and_time
    }

    fn next_checkpoint_batch(&mut self) -> Result<Option<(PathBuf, u64, Batch)>> {
        while let Some(walk) = &mut self.checkpoint_walk {
            let path = walk.file().path.clone();
            match walk.next().transpose()? {
                Some(Item::Batch { position, batch }) => {
                    self.bytes_read += batch.size() as u64;
                    return Ok(Some((path, position, batch)));
                }
                Some(Item::Damage(damage)) => {
                    let message = format!("{}; it changed while it was read.", damage.description);
                    return Err(StorageFault::new(FaultKind::Damaged, &path, message));
                }
                None => self.checkpoint_walk = None,
            }
        }
        Ok(None)
    }

    /// The next batch to replay, with its file and position.
    fn next_batch(&mut self) -> Result<Option<(PathBuf, u64, Batch)>> {
        if let Some(next) = self.next_checkpoint_batch()? {
            return Ok(Some(next));
        }
        while self.next_offset <= self.last_offset {
            let Some((file, item)) = self.log.next().transpose()? else {
                return Ok(None);
            };
            let Item::Batch { position, batch } = item else {
                continue;
            };

            self.bytes_read += batch.size() as u64;
            if batch.base_offset() <= self.next_offset && self.next_offset <= batch.last_offset() {
                self.next_offset = batch.end_offset();
                self.last_epoch_and_time = Some((batch.epoch(), batch.max_timestamp()));
                return Ok(Some((file.path.clone(), position, batch)));
            }
        }
        Ok(None)
    }

    /// Appends replayed records to `output` until it has `length` entries, or no record is left.
    /// This is faster than the iterator, which copies each record more often.
    pub fn fill(&mut self, output: &mut Vec<ReplayedRecord>, length: usize) -> Result<()> {
        while output.len() < length {
            let Some((path, position, records)) = &mut self.records else {
                let Some((path, position, batch)) = self.next_batch()? else {
                    break;
                };
                if !batch.is_control() {
                    self.records = Some((path, position, batch.records()));
                }
                continue;
            };

            let Some(record) = records.next() else {
                self.records = None;
                continue;
            };

            let invalid_batch_fault = |problem: String| {
                let message = format!(
                    "{}: the batch at byte {position}: {problem}.",
                    path.display()
                );
                StorageFault::new(FaultKind::Unsupported, path, message)
            };
            let raw_record = record.map_err(|fault| invalid_batch_fault(fault.to_string()))?;

            // The records of a checkpoint are all replayed at the last offset that it covers.
            let offset = match self.checkpoint {
                Some(id) if self.checkpoint_walk.is_some() => id.offset.prev(),
                _ => raw_record.offset,
            };
            if offset > self.last_offset {
                continue;
            }

            let time = self
                .last_epoch_and_time
                .map(|(_, time)| time)
                .unwrap_or_default();
            match VersionedRecord::decode(raw_record.value.as_deref().unwrap_or_default()) {
                Ok(record) => output.push(ReplayedRecord {
                    offset,
                    time,
                    record,
                }),
                Err(fault) => {
                    return Err(invalid_batch_fault(format!(
                        "record at offset {}: {fault}",
                        raw_record.offset
                    )));
                }
            }
        }
        Ok(())
    }
}

impl Iterator for Replay<'_> {
    type Item = Result<ReplayedRecord>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let mut output = Vec::new();
        let next_record = self.fill(&mut output, 1).map(|()| output.pop());
        self.has_failed = next_record.is_err();
        next_record.transpose()
    }
}

/// The gap between a checkpoint that no batch continues, whose last offset is `last`, and a later
/// segment. A walk over the log does not see that gap if no segment precedes it.
fn gap_after(source: &Source, last: Offset) -> Option<Box<Damage>> {
    let mut segments = source.segments.iter();
    let later = segments.find(|segment| segment.offset() > last.next())?;
    Some(Box::new(Damage {
        path: later.path.clone(),
        position: 0,
        offset: last.next(),
        kind: DamageKind::Gap,
        fault: None,
        header: None,
        bytes_left: later.bytes,
        next_batch: None,
        description: format!(
            "no segment has the offsets {} to {}, between the newest checkpoint and {}",
            last.next(),
            later.offset().prev(),
            later.path.display()
        ),
    }))
}

/// The error for a target whose state the files cannot rebuild. The message lists the offset ranges
/// that the files do cover.
fn target_not_covered_fault(
    source: &Source,
    target: Target,
    starting_points: &[StartingPoint<'_>],
    log: &LogSurvey,
    checkpoint_faults: &[StorageFault],
) -> StorageFault {
    /// The first and the last offset of a range, and the timestamps of its first and last batch.
    type Range = (Offset, Offset, Option<(Timestamp, Timestamp)>);

    // Merge the overlapping ranges of offsets that the starting points reach.
    let mut covered_ranges: Vec<Range> = Vec::new();
    let mut sorted_points: Vec<&StartingPoint<'_>> = starting_points.iter().collect();
    sorted_points.sort_by_key(|point| (point.first_offset, point.last_offset));
    for point in sorted_points {
        let range = point.range_index.map(|index| &log.valid_ranges[index]);
        let times = range.map(|range| (range.first_timestamp, range.last_timestamp));
        match covered_ranges.last_mut() {
            Some((_, last, known_times)) if point.first_offset <= *last => {
                *last = point.last_offset.max(*last);
                *known_times = known_times.or(times);
            }
            _ => covered_ranges.push((point.first_offset, point.last_offset, times)),
        }
    }

    let target_text = match target {
        Target::Newest => "any state".to_owned(),
        Target::Offset(offset) => format!("offset {offset}"),
        Target::Time(time) => format!("the moment {}", format_time(time)),
    };
    let ranges: Vec<String> = covered_ranges.into_iter().map(format_range).collect();
    let coverage = if ranges.is_empty() {
        "it covers no offset".to_owned()
    } else {
        format!("it covers offsets {}", ranges.join(", "))
    };

    // Invalid checkpoints and damage explain why the files cover no more.
    let mut parts = vec![coverage];
    parts.extend(checkpoint_faults.iter().map(|fault| fault.what.clone()));
    let damages = log
        .valid_ranges
        .iter()
        .filter_map(|range| range.damage.as_deref());
    let damages = damages.chain(log.damage.as_deref()).take(3);
    parts.extend(damages.map(|damage| damage.description.clone()));

    let path = &source.path;
    let message = format!(
        "{} does not cover {target_text}: {}.",
        path.display(),
        parts.join("; ")
    );
    StorageFault::new(FaultKind::Missing, path, message)
}

fn format_range((first, last, times): (Offset, Offset, Option<(Timestamp, Timestamp)>)) -> String {
    let offsets = if first == last {
        first.to_string()
    } else {
        format!("{first} to {last}")
    };
    let Some((begin, end)) = times else {
        return offsets;
    };
    format!(
        "{offsets} (batches of the log from {} to {})",
        format_time(begin),
        format_time(end)
    )
}

/// Formats a timestamp in ISO 8601, followed by its milliseconds as the files store them.
fn format_time(time: Timestamp) -> String {
    match jiff::Timestamp::from_millisecond(time.0) {
        Ok(moment) => format!("{moment:.3} ({} ms)", time.0),
        Err(_) => format!("{} ms", time.0),
    }
}
