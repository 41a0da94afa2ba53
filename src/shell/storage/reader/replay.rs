//! The metadata records that lead to an offset or a time: the newest checkpoint that ends at or
//! before it, then the log.

use std::path::PathBuf;

use kraftd_core::records::VersionedRecord;
use kraftd_core::records::batch::{Batch, Records};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

use super::file::{MetadataFile, Role};
use super::source::{Source, SourceKind};
use super::survey::{Survey, survey};
use super::walk::{Damage, Item, LogWalk, Walk};
use crate::storage::fault::{FaultKind, Result, StorageFault};
use crate::storage::snapshot;

/// How far to replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Everything that is there.
    Newest,
    /// Up to this offset, inclusive.
    Offset(Offset),
    /// Up to the last batch of the log with a timestamp at or before this.
    Time(Timestamp),
}

/// Which records a replay takes from the log and not from a checkpoint, as far as the log has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Those from this point on.
    Since(Target),
    /// Those of the last `ms` of the log. To get them, the replay starts at most `extra_records`
    /// before the newest checkpoint.
    Last { ms: i64, extra_records: i64 },
}

impl From<Target> for Reach {
    fn from(since: Target) -> Self {
        Self::Since(since)
    }
}

impl Reach {
    /// The base to start with. All of `usable` lead to the target.
    fn choose<'a>(self, mut usable: Vec<Base<'a>>, log: &Survey) -> Option<Base<'a>> {
        let since = match self {
            Self::Since(since) => since,
            Self::Last { ms, extra_records } => {
                let newest = *usable.iter().max_by_key(|base| base.id())?;
                usable.retain(|base| newest.first.0 - base.first.0 <= extra_records);
                Target::Time(Timestamp(newest.end_time(log).0.saturating_sub(ms)))
            }
        };

        let early = usable.iter().filter(|base| base.precedes(since));
        let oldest = usable.iter().min_by_key(|base| base.id());
        early.max_by_key(|base| base.id()).or(oldest).copied()
    }
}

impl Source {
    /// The metadata records that lead to `target`, from the newest checkpoint that helps.
    pub fn replay(&self, target: Target) -> Result<Replay<'_>> {
        self.replay_since(Target::Newest, target)
    }

    /// Like [`Self::replay`], but the records within `reach` come from the log.
    pub fn replay_since(&self, reach: impl Into<Reach>, target: Target) -> Result<Replay<'_>> {
        Replay::new(self, reach.into(), target)
    }
}

/// One metadata record.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// The offset to replay it at: its own in the log, the last offset that the checkpoint covers
    /// for records of a checkpoint.
    pub offset: Offset,
    /// The time of the batch with that offset.
    pub time: Timestamp,
    pub record: VersionedRecord,
}

/// A start of the replay, an empty state or a checkpoint, with the run of the log after it.
#[derive(Clone, Copy, Debug)]
struct Base<'a> {
    /// The checkpoint with its id and the timestamp of the newest record that it covers.
    checkpoint: Option<(&'a MetadataFile, OffsetAndEpoch, Timestamp)>,
    /// The first and last offset that it leads to, inclusive.
    first: Offset,
    last: Offset,
    run: Option<usize>,
}

impl Base<'_> {
    fn id(&self) -> Option<OffsetAndEpoch> {
        self.checkpoint.map(|(_, id, _)| id)
    }

    /// Whether its checkpoint has no record from `since` on.
    fn precedes(&self, since: Target) -> bool {
        self.checkpoint.is_none_or(|(_, id, covers)| match since {
            Target::Newest => true,
            Target::Offset(offset) => id.offset <= offset,
            Target::Time(time) => covers < time,
        })
    }

    /// The time of the last batch of its run, or else that of its checkpoint.
    fn end_time(&self, log: &Survey) -> Timestamp {
        let of_log = self.run.map(|at| log.runs[at].times.1);
        let of_checkpoint = self.checkpoint.map(|(_, _, covers)| covers);
        of_log.or(of_checkpoint).unwrap_or_default()
    }

    /// The first offset after its checkpoint, and the time there.
    fn start(&self, log: &Survey) -> Option<(Offset, Timestamp)> {
        match self.checkpoint {
            Some((_, id, covers)) => Some((id.offset, covers)),
            None => Some((Offset::ZERO, log.runs[self.run?].times.0)),
        }
    }
}

/// All bases. Invalid checkpoints go to `skipped`.
fn bases<'a>(source: &'a Source, log: &Survey, skipped: &mut Vec<StorageFault>) -> Vec<Base<'a>> {
    let mut bases = Vec::new();
    if let Some(at) = log.runs.iter().position(|run| run.first == Offset::ZERO) {
        bases.push(Base {
            checkpoint: None,
            first: Offset::ZERO,
            last: log.runs[at].end.prev(),
            run: Some(at),
        });
    }
    for file in source.bootstrap.iter().chain(&source.checkpoints) {
        let Role::Checkpoint { id } = file.role else {
            continue;
        };
        // The first leader writes the bootstrap records into the log, so they are not a base.
        if id.offset == Offset::ZERO && source.kind != SourceKind::Checkpoint {
            continue;
        }
        let covers = match snapshot::verify(file) {
            Ok(summary) => summary.last_timestamp,
            Err(fault) => {
                skipped.push(fault);
                continue;
            }
        };
        let run = log
            .runs
            .iter()
            .position(|run| run.first <= id.offset && id.offset <= run.end && !run.is_behind(id));
        bases.push(Base {
            checkpoint: Some((file, id, covers)),
            first: id.offset.prev(),
            last: run.map_or(id.offset, |at| log.runs[at].end).prev(),
            run,
        });
    }
    bases
}

/// The last offset that a start would know.
fn newest(bases: &[Base<'_>], log: &Survey) -> Option<Offset> {
    let restart = log.runs.last().and_then(|run| {
        let ahead = bases.iter().filter_map(Base::id);
        ahead.filter(|id| run.is_behind(*id)).max()
    });
    match restart {
        Some(id) => Some(id.offset.prev()),
        None => bases.iter().map(|base| base.last).max(),
    }
}

/// The last offset at or before a time: of a batch of the log, or the end of a checkpoint.
fn at_time(bases: &[Base<'_>], log: &Survey, time: Timestamp) -> Option<Offset> {
    let ends = bases.iter().filter_map(|base| {
        let (_, id, covers) = base.checkpoint?;
        (covers <= time).then(|| id.offset.prev())
    });
    ends.chain(log.at_time).max()
}

/// The records up to a target, in order. It ends after an error.
#[derive(Debug)]
pub struct Replay<'a> {
    checkpoint: Option<OffsetAndEpoch>,
    last: Offset,
    end_time: Timestamp,
    oldest: Option<(Offset, Timestamp)>,
    skipped: Vec<StorageFault>,
    damage: Option<Box<Damage>>,
    bytes: u64,
    done_bytes: u64,
    newest: Option<(Epoch, Timestamp)>,
    /// The checkpoint, until it was read.
    snapshot: Option<Walk<'a>>,
    log: LogWalk<'a>,
    /// Batches of the log before the one with this offset are skipped.
    next: Offset,
    /// The records of the current batch, with its file and position.
    records: Option<(PathBuf, u64, Records)>,
    has_failed: bool,
}

impl<'a> Replay<'a> {
    fn new(source: &'a Source, reach: Reach, target: Target) -> Result<Self> {
        let time = match target {
            Target::Time(time) => Some(time),
            _ => None,
        };
        let log = survey(source, time)?;
        let mut skipped = Vec::new();
        let bases = bases(source, &log, &mut skipped);
        let wanted = match target {
            Target::Newest => newest(&bases, &log),
            Target::Offset(offset) => Some(offset),
            Target::Time(time) => at_time(&bases, &log, time),
        };
        let leads = |it: &&Base<'_>| wanted.is_some_and(|at| it.first <= at && at <= it.last);
        let oldest = bases.iter().filter(leads).min_by_key(|base| base.id());
        let base = reach.choose(bases.iter().filter(leads).copied().collect(), &log);
        let is_empty = bases.is_empty() && log.runs.is_empty() && skipped.is_empty();
        match (base, wanted) {
            (Some(base), Some(wanted)) => Ok(Self {
                oldest: oldest.and_then(|it| it.start(&log)),
                ..Self::start(source, &log, Some(base), wanted, skipped)
            }),
            _ if target == Target::Newest && is_empty => {
                Ok(Self::start(source, &log, None, Offset(-1), skipped))
            }
            _ => Err(not_covered(source, target, &bases, &log, &skipped)),
        }
    }

    fn start(
        source: &'a Source,
        log: &Survey,
        base: Option<Base<'a>>,
        last: Offset,
        skipped: Vec<StorageFault>,
    ) -> Self {
        let run = base.and_then(|base| base.run).map(|at| &log.runs[at]);
        let damage = match run {
            Some(run) if run.end.prev() == last => run.damage.clone(),
            Some(_) => None,
            None => log.damage.clone(),
        };
        let checkpoint = base.and_then(|base| base.checkpoint);
        let next = checkpoint.map_or(Offset::ZERO, |(_, id, _)| id.offset);
        // From the segment with `next` on.
        let later = source.segments.partition_point(|it| it.offset() <= next);
        let segments = match last < next {
            true => &[][..],
            false => &source.segments[later.saturating_sub(1)..],
        };
        let files = checkpoint.iter().map(|(file, ..)| *file).chain(segments);
        Self {
            checkpoint: checkpoint.map(|(_, id, _)| id),
            last,
            end_time: base.map(|base| base.end_time(log)).unwrap_or_default(),
            oldest: None,
            skipped,
            damage,
            bytes: files.map(|file| file.bytes).sum(),
            done_bytes: 0,
            newest: checkpoint.map(|(_, id, covers)| (id.epoch, covers)),
            snapshot: checkpoint.map(|(file, ..)| Walk::new(std::slice::from_ref(file), None)),
            log: LogWalk::starting_at(segments, log.after_snapshots.get(&next).copied()),
            next,
            records: None,
            has_failed: false,
        }
    }

    /// The checkpoint that it starts with.
    pub const fn checkpoint(&self) -> Option<OffsetAndEpoch> {
        self.checkpoint
    }

    /// The last offset that is replayed, inclusive; -1 when there are no records.
    pub const fn last_offset(&self) -> Offset {
        self.last
    }

    /// The time at which the log ends, even if the target is earlier.
    pub const fn end_time(&self) -> Timestamp {
        self.end_time
    }

    /// The first offset from which the log leads to the target, and the time there.
    pub const fn oldest(&self) -> Option<(Offset, Timestamp)> {
        self.oldest
    }

    /// The next batch of the checkpoint; instead of the iterator.
    pub fn checkpoint_batch(&mut self) -> Result<Option<Batch>> {
        Ok(self.next_of_checkpoint()?.map(|(_, _, batch)| batch))
    }

    /// The next batch, which is of the log once [`Self::checkpoint_batch`] has no more.
    pub fn batch(&mut self) -> Result<Option<Batch>> {
        Ok(self.next_batch()?.map(|(_, _, batch)| batch))
    }

    /// The errors of invalid checkpoints.
    pub fn skipped(&self) -> &[StorageFault] {
        &self.skipped
    }

    /// The damage in the log directly after [`Self::last_offset`]. After a torn tail no records are
    /// missing, after other damage they are.
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.as_deref()
    }

    /// Bytes to read at most, and bytes read so far.
    pub const fn progress(&self) -> (u64, u64) {
        (self.bytes, self.done_bytes)
    }

    /// Epoch and timestamp of the newest batch so far, at first of the one that the checkpoint
    /// ends with; `None` before there is one.
    pub const fn newest(&self) -> Option<(Epoch, Timestamp)> {
        self.newest
    }

    fn next_of_checkpoint(&mut self) -> Result<Option<(PathBuf, u64, Batch)>> {
        while let Some(walk) = &mut self.snapshot {
            let path = walk.file().path.clone();
            match walk.next().transpose()? {
                Some(Item::Batch { position, batch }) => {
                    self.done_bytes += batch.size() as u64;
                    return Ok(Some((path, position, batch)));
                }
                Some(Item::Damage(damage)) => {
                    let sentence = format!("{}; it changed while it was read.", damage.sentence);
                    return Err(StorageFault::new(FaultKind::Damaged, &path, sentence));
                }
                None => self.snapshot = None,
            }
        }
        Ok(None)
    }

    /// The next batch with records for the target.
    fn next_batch(&mut self) -> Result<Option<(PathBuf, u64, Batch)>> {
        if let Some(next) = self.next_of_checkpoint()? {
            return Ok(Some(next));
        }
        while self.next <= self.last {
            let Some((file, item)) = self.log.next().transpose()? else {
                return Ok(None);
            };
            let Item::Batch { position, batch } = item else {
                continue;
            };
            self.done_bytes += batch.size() as u64;
            if batch.base_offset() <= self.next && self.next <= batch.last_offset() {
                self.next = batch.end_offset();
                self.newest = Some((batch.epoch(), batch.max_timestamp()));
                return Ok(Some((file.path.clone(), position, batch)));
            }
        }
        Ok(None)
    }

    /// Appends records until `steps` has this length, or no record is left. That copies each record
    /// less often than the iterator does.
    pub fn fill(&mut self, steps: &mut Vec<Step>, length: usize) -> Result<()> {
        while steps.len() < length {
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
            // While the checkpoint is read, its records are replayed at its last offset.
            let id = self.checkpoint.filter(|_| self.snapshot.is_some());
            let offset = id.map(|id| id.offset.prev());
            let invalid = |what: String| {
                let sentence = format!("{}: the batch at byte {position}: {what}.", path.display());
                StorageFault::new(FaultKind::Unsupported, path, sentence)
            };
            let raw = record.map_err(|fault| invalid(fault.to_string()))?;
            let offset = offset.unwrap_or(raw.offset);
            if offset > self.last {
                continue;
            }
            let time = self.newest.map(|(_, time)| time).unwrap_or_default();
            match VersionedRecord::decode(raw.value.as_deref().unwrap_or_default()) {
                Ok(record) => steps.push(Step {
                    offset,
                    time,
                    record,
                }),
                Err(fault) => {
                    return Err(invalid(format!("record at offset {}: {fault}", raw.offset)));
                }
            }
        }
        Ok(())
    }
}

impl Iterator for Replay<'_> {
    type Item = Result<Step>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let mut steps = Vec::new();
        let step = self.fill(&mut steps, 1).map(|()| steps.pop());
        self.has_failed = step.is_err();
        step.transpose()
    }
}

/// The error when nothing leads to the target. It names the offsets that can be replayed to.
fn not_covered(
    source: &Source,
    target: Target,
    bases: &[Base<'_>],
    log: &Survey,
    skipped: &[StorageFault],
) -> StorageFault {
    /// First and last offset, and the times of the log between them.
    type Range = (Offset, Offset, Option<(Timestamp, Timestamp)>);

    let mut covered: Vec<Range> = Vec::new();
    let mut sorted: Vec<&Base<'_>> = bases.iter().collect();
    sorted.sort_by_key(|base| (base.first, base.last));
    for base in sorted {
        let times = base.run.map(|at| log.runs[at].times);
        match covered.last_mut() {
            Some((_, last, known)) if base.first <= *last => {
                *last = base.last.max(*last);
                *known = known.or(times);
            }
            _ => covered.push((base.first, base.last, times)),
        }
    }
    let wanted = match target {
        Target::Newest => "any state".to_owned(),
        Target::Offset(offset) => format!("offset {offset}"),
        Target::Time(time) => format!("the moment {}", format_time(time)),
    };
    let ranges: Vec<String> = covered.into_iter().map(format_range).collect();
    let mut parts = vec![match ranges.is_empty() {
        true => "it covers no offset".to_owned(),
        false => format!("it covers offsets {}", ranges.join(", ")),
    }];
    parts.extend(skipped.iter().map(|fault| fault.what.clone()));
    let damages = log.runs.iter().filter_map(|run| run.damage.as_deref());
    let damages = damages.chain(log.damage.as_deref()).take(3);
    parts.extend(damages.map(|damage| damage.sentence.clone()));
    let path = &source.path;
    let sentence = format!(
        "{} does not cover {wanted}: {}.",
        path.display(),
        parts.join("; ")
    );
    StorageFault::new(FaultKind::Missing, path, sentence)
}

fn format_range((first, last, times): (Offset, Offset, Option<(Timestamp, Timestamp)>)) -> String {
    let offsets = match first == last {
        true => first.to_string(),
        false => format!("{first} to {last}"),
    };
    let Some((begin, end)) = times else {
        return offsets;
    };
    let (begin, end) = (format_time(begin), format_time(end));
    format!("{offsets} (batches of the log from {begin} to {end})")
}

/// ISO-8601, and the number in the files.
fn format_time(time: Timestamp) -> String {
    match jiff::Timestamp::from_millisecond(time.0) {
        Ok(moment) => format!("{moment:.3} ({} ms)", time.0),
        Err(_) => format!("{} ms", time.0),
    }
}
