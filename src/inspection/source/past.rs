//! The image at an offset or time: what a checkpoint and the log after it lead to.

use std::path::Path;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Image;
use kraftd_core::image::replayer::{OnFault, Replayer};
use kraftd_core::types::format::{clock, number};
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::Timeline;
use kraftd_storage::formats::commit_file::{self, COMMIT_FILE};
use kraftd_storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use kraftd_storage::formats::quorum_state::QUORUM_STATE_FILE;
use kraftd_storage::listing::{Location, checkpoint_name};
use kraftd_storage::named::NamedPath;
pub use kraftd_storage::reader::Target;
use kraftd_storage::reader::{
    DamageKind, LogReach, MetadataFile, Replay, ReplayedRecord, Source, SourceKind, read_ahead,
};
use kraftd_storage::recovery::recorded_loss::RecordedLoss;

use crate::inspection::history::client_events::{ChangeLog, WINDOW_MS};
use crate::inspection::history::scanner::ChangeScanner;
use crate::inspection::tree::{Provenance, iso_time};

/// The point in the log at which a replay stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct At(pub Target);

impl At {
    /// The point after all records.
    pub const NEWEST: Self = Self(Target::Newest);
}

/// Where the history of a source begins: its log has every record from here on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    pub offset: Offset,
    /// The time of the first record, or of the one before it.
    pub time: Timestamp,
}

impl Start {
    /// Reads where the history of the files at `path` begins. `None` if they have no records or
    /// cannot be read.
    pub fn read<'a>(path: impl Into<NamedPath<'a>>) -> Option<Self> {
        Self::of(&Source::open(path).ok()?.replay(Target::Newest).ok()?)
    }

    pub(super) fn of(replay: &Replay<'_>) -> Option<Self> {
        let (offset, time) = replay.oldest_start()?;
        Some(Self { offset, time })
    }

    /// Whether the history begins after `point`.
    pub fn follows(self, At(point): At) -> bool {
        match point {
            Target::Newest => false,
            Target::Offset(offset) => offset < self.offset,
            Target::Time(time) => time < self.time,
        }
    }

    /// The point of the oldest state that the history has.
    pub fn state(self) -> At {
        At(Target::Offset(self.offset.prev().max(Offset::ZERO)))
    }

    /// The start as a sentence, such as "History starts at 21:40:02 UTC (offset 0)."
    pub fn sentence(self, now: Timestamp) -> String {
        let time = clock(self.time, now);
        let offset = number(self.offset);
        format!("History starts at {time} (offset {offset}).")
    }
}

/// The last offset at or before `time` in the files at `path`.
pub fn offset_at(path: &Path, time: Timestamp) -> Option<Offset> {
    let source = Source::open(path).ok()?;
    let replay = source.replay(Target::Time(time)).ok()?;
    Some(replay.last_offset())
}

/// An image and what is known about it.
#[derive(Debug)]
pub struct ReplayedImage {
    /// The image without an open metadata transaction.
    pub image: Image,
    /// The image's offset, epoch and time.
    pub provenance: Provenance,
    /// Warnings for the user, one sentence each.
    pub notes: Vec<String>,
    /// The one of `notes` that any intact log directory can have: its end may not be committed.
    pub routine_note: Option<String>,
    /// The cluster id of the log directory.
    pub cluster: Option<String>,
    /// The requested state has more records than could be read.
    pub lacks_records: bool,
    /// The error message about a feature level that this release does not know, without a full
    /// stop.
    pub unknown_level: Option<String>,
    /// The timeline up to the image. It is empty unless it was requested, and the log reaches that
    /// offset.
    pub timeline: Timeline,
    /// The changes that can break clients, up to the image. They are empty unless the timeline was
    /// requested.
    pub changes: ChangeLog,
}

impl ReplayedImage {
    /// Whether a copy of this image would lack records or fields of its source.
    pub fn is_partial(&self) -> bool {
        self.lacks_records || self.image.has_omitted_fields()
    }

    /// Rejects an image with an unknown feature level, for a command that copies or changes the
    /// metadata, or shows all of it.
    ///
    /// # Errors
    /// A newer Kafka release has written the metadata.
    pub fn known(self) -> Result<Self, Failure> {
        match &self.unknown_level {
            Some(level) => Err(FailureKind::TooNew.with(format!(
                "The metadata is newer than this release of kraftd: {level}. Upgrade kraftd"
            ))),
            None => Ok(self),
        }
    }

    fn add_recorded_loss(&mut self, source: &Source, target: Target) {
        if target != Target::Newest || !is_directory(source) {
            return;
        }

        match RecordedLoss::read(&source.dir, self.provenance.offset >= Offset::ZERO) {
            Ok(None) => {}
            Ok(Some(loss)) => {
                self.lacks_records |= loss.lacks_records;
                self.notes.push(loss.what);
            }
            // The unreadable file may say that this node has lost records, so assume that it has.
            Err(error) => {
                self.lacks_records = true;
                self.notes.push(error.to_string());
            }
        }
    }
}

/// Replays the files at `path` up to `at`. `progress` gets the bytes to read and those read.
///
/// # Errors
/// One sentence: there are no files, they do not reach that far, or they cannot be read.
pub fn load<'a>(
    path: impl Into<NamedPath<'a>>,
    at: At,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<ReplayedImage, Failure> {
    load_past_levels(path.into(), at, progress)?.known()
}

/// Replays the files at `path` up to the target. Unlike [`load`], it accepts a feature level that
/// this release does not know, which a diagnosis can tolerate.
pub(super) fn load_past_levels(
    path: NamedPath<'_>,
    At(target): At,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<ReplayedImage, Failure> {
    load_with(path, Target::Newest, target, |replay| {
        replay_all(path.name, replay, progress, |_, _| ())
    })
}

/// Replays the files like [`load_past_levels`], and in the same pass collects the recent changes
/// that can break clients in [`ReplayedImage::changes`].
pub(super) fn load_with_changes(
    path: NamedPath<'_>,
    At(target): At,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<ReplayedImage, Failure> {
    /// How many records before the newest snapshot may be replayed to find the recent changes. A
    /// quiet cluster writes 7,200 records between its hourly snapshots. Replaying this many adds a
    /// few percent to the time for a million partitions.
    const EXTRA_RECORDS_MAX: i64 = 15_000;

    let reach = LogReach::Last {
        ms: WINDOW_MS,
        extra_records: EXTRA_RECORDS_MAX,
    };
    let mut changes = ChangeLog::default();
    let mut load = |reach: LogReach| {
        load_with(path, reach, target, |replay| {
            let mut scanner = ChangeScanner::of(replay);
            let scan = |image: &Image, step: &ReplayedRecord| scanner.scan(image, step);
            let (image, unknown_level) = replay_all(path.name, replay, progress, scan)?;
            changes = scanner.finish(&image);
            Ok((image, unknown_level))
        })
    };

    // A corrupt record before the newest snapshot must not prevent the diagnosis, so try again from
    // that snapshot.
    let past = load(reach).or_else(|_| load(Target::Newest.into()))?;
    Ok(ReplayedImage { changes, ..past })
}

/// The result of a replay: its image, and [`ReplayedImage::unknown_level`].
pub(super) type ReplayResult = (Image, Option<String>);

/// Opens the files at `path`, and lets `read` build the image from a replay up to `target`. Adds
/// the image's position, and notes about damaged, missing or uncommitted records. `reach` says how
/// far back the replay reads the log instead of a checkpoint; see [`Source::replay_since`].
pub(super) fn load_with(
    path: NamedPath<'_>,
    reach: impl Into<LogReach>,
    target: Target,
    read: impl FnOnce(&mut Replay<'_>) -> Result<ReplayResult, Failure>,
) -> Result<ReplayedImage, Failure> {
    let location = Location::of(path.path);
    // Read before the log is opened, because a running process can commit more meanwhile.
    let mark = commit_file::read(&location.partition.join(COMMIT_FILE));
    let mark = mark.ok().flatten().map(|mark| mark.commit.offset);

    let source = Source::open(path)?;
    let mut replay = source.replay_since(reach, target)?;
    let (image, unknown_level) = read(&mut replay)?;
    let mut provenance = Provenance {
        offset: replay.last_offset(),
        committed: last_committed_offset(&source, mark),
        ..Provenance::NONE
    };
    if let Some((epoch, time)) = replay.last_epoch_and_time() {
        (provenance.epoch, provenance.time) = (epoch, time);
    }

    // If the user requested an offset and gets it, no records are missing.
    let is_open_end = !matches!(target, Target::Offset(_));
    let mut lacks_records = is_open_end && !source.non_file_faults.is_empty();
    let checkpoint_faults = replay.checkpoint_faults().iter();
    let ignored = checkpoint_faults.chain(&source.non_file_faults);
    let mut notes: Vec<String> = ignored.map(|fault| format!("ignored: {fault}")).collect();
    if let Some(damage) = replay.damage() {
        let is_torn = damage.kind == DamageKind::TornTail;
        if replay.last_epoch_and_time().is_none() && (!is_directory(&source) || !is_torn) {
            return Err(FailureKind::Unreadable
                .with(format!("nothing can be read: {}.", damage.description)));
        }
        lacks_records |= is_open_end && !is_torn;
        notes.push(if is_torn {
            format!("{}.", damage.description)
        } else {
            format!("later records are missing: {}.", damage.description)
        });
    }

    if target == Target::Newest
        && let Some(note) = missing_end_note(&source, provenance)
    {
        lacks_records = true;
        notes.push(note);
    }
    if let Some(damage) = replay.skipped_damage() {
        lacks_records = true;
        let what = &damage.description;
        notes.push(format!("earlier records are missing: {what}."));
    }
    if let Some(fault) = source.wrong_topic_error() {
        lacks_records = true;
        notes.push(fault.to_string());
    }
    if let Some(note) = missing_log_note(&source, provenance) {
        lacks_records |= is_open_end && was_in_quorum(&source);
        notes.push(note);
    }

    let omitted = "tagged fields that a fork or a newer release of Kafka wrote are omitted";
    notes.extend(image.has_omitted_fields().then(|| omitted.to_owned()));
    notes.extend(open_transaction_note(&image, provenance));
    let routine_note = uncommitted_note(&source, target, provenance);
    notes.extend(routine_note.clone());

    let mut past = ReplayedImage {
        image: image.without_open_transaction().clone(),
        provenance,
        notes,
        routine_note,
        cluster: cluster_id(&location),
        lacks_records,
        timeline: Timeline::default(),
        changes: ChangeLog::default(),
        unknown_level,
    };
    past.add_recorded_loss(&source, target);
    Ok(past)
}

/// The note about a log that once reached further than it can be read, as after the loss of its
/// last segment.
fn missing_end_note(source: &Source, provenance: Provenance) -> Option<String> {
    let readable = provenance.offset;
    let written = source.recorded_end().map(Offset::prev);
    let (verb, known) = match (provenance.committed, written) {
        (Some(committed), _) if committed > readable => ("committed", committed),
        (_, Some(written)) if written > readable => ("written", written),
        _ => return None,
    };
    Some(format!(
        "records are missing: the log was {verb} up to offset {known}, but can be read only up to \
         offset {readable}"
    ))
}

fn cluster_id(location: &Location) -> Option<String> {
    let path = location.root.as_ref()?.join(META_PROPERTIES_FILE);
    MetaProperties::read(&path).ok()??.cluster_id
}

/// Decoded records, with the bytes that were read up to them.
#[derive(Default)]
struct DecodedRecords {
    steps: Vec<ReplayedRecord>,
    done_bytes: u64,
}

/// Applies all records of `replay` to an empty image. `inspect` gets each record, except for most
/// new partitions, with the image before it.
fn replay_all(
    name: &Path,
    replay: &mut Replay<'_>,
    progress: &mut dyn FnMut(u64, u64),
    mut inspect: impl FnMut(&Image, &ReplayedRecord),
) -> Result<ReplayResult, Failure> {
    /// The number of records that the decoding thread passes to the replaying thread at once: few
    /// enough for the processor's cache, and enough to make handovers rare.
    const RECORDS_PER_CHUNK: usize = 1_024;

    let begin = replay.checkpoint().map_or_else(String::new, |id| {
        format!(" (the replay started with {})", checkpoint_name(id))
    });
    let mut replayer = Replayer::empty(OnFault::SkipUnknownFeatureLevels);
    let (total_bytes, _) = replay.progress();

    let decode = |decoded: &mut DecodedRecords| -> Result<bool, Failure> {
        decoded.steps.clear();
        replay.fill(&mut decoded.steps, RECORDS_PER_CHUNK)?;
        (_, decoded.done_bytes) = replay.progress();
        Ok(decoded.steps.len() == RECORDS_PER_CHUNK)
    };

    read_ahead(decode, |decoded| {
        let replayed = replayer.replay_in_bulk(
            &decoded.steps,
            |step| Some((&step.record.record, step.offset)),
            |replayer, step| {
                inspect(replayer.image(), step);
                replayer.replay_record(&step.record.record, step.offset)
            },
        );
        replayed.map_err(|bad| {
            FailureKind::Unreadable.with(format!(
                "{}: {bad}{begin}; `kraftd fsck` shows which file is damaged.",
                name.display()
            ))
        })?;
        progress(total_bytes, decoded.done_bytes);
        Ok(())
    })?;

    let skipped = replayer.skipped_records();
    let unknown_level = skipped.and_then(|skipped| skipped.reasons.last().cloned());
    Ok((replayer.into_image(), unknown_level))
}

const fn is_directory(source: &Source) -> bool {
    matches!(
        source.kind,
        SourceKind::LogDirectory | SourceKind::PartitionDirectory
    )
}

/// Whether the node of this directory ever was in a quorum.
fn was_in_quorum(source: &Source) -> bool {
    let mut files = [QUORUM_STATE_FILE, COMMIT_FILE].into_iter();
    files.any(|name| source.dir.join(name).exists())
}

/// The note about a directory without segments or without records.
fn missing_log_note(source: &Source, provenance: Provenance) -> Option<String> {
    if !is_directory(source) {
        return None;
    }
    let path = source.path.display();
    let is_new = provenance.offset < Offset::ZERO;
    if !source.segments.is_empty() {
        return is_new.then(|| format!("the log in {path} has no records"));
    }

    Some(if was_in_quorum(source) {
        format!(
            "{path} has no segment (*.log), although this node took part in a quorum: the records \
             after the newest checkpoint are missing"
        )
    } else if !is_new {
        format!("{path} has no segment (*.log): this is the state of its newest checkpoint")
    } else if source.files().next().is_some() {
        format!(
            "{path} has no log yet, only the bootstrap checkpoint that `format` wrote: pass the \
             path of that file to see it"
        )
    } else {
        format!("{path} has neither a segment (*.log) nor a checkpoint")
    })
}

fn open_transaction_note(image: &Image, provenance: Provenance) -> Option<String> {
    let begin = image.open_transaction()?;
    let name = image.open_transaction_name();
    let name = name.map_or_else(String::new, |name| format!(" ({name})"));
    Some(format!(
        "offset {} is inside the metadata transaction{name} that began at offset {begin}: this is \
         the state before it",
        provenance.offset
    ))
}

/// The note about records at the end that may not be committed.
fn uncommitted_note(source: &Source, target: Target, provenance: Provenance) -> Option<String> {
    let offset = provenance.offset;
    let committed = provenance.committed;
    let is_end_of_log = target == Target::Newest && is_directory(source) && offset >= Offset::ZERO;
    if !is_end_of_log || committed.is_some_and(|known| known >= offset) {
        return None;
    }

    let known = match committed {
        Some(known) => format!("the log is known to be committed up to offset {known}"),
        None => "the log directory does not show how far the log is committed".to_owned(),
    };
    let time = iso_time(provenance.time);
    Some(format!(
        "{known}; the last records, up to offset {offset} ({time}), may not be committed yet"
    ))
}

/// The last offset that is known to be committed, from checkpoints, which have only committed
/// records, and from `kraftd-commit`.
fn last_committed_offset(source: &Source, mark: Option<Offset>) -> Option<Offset> {
    let ends = source.checkpoints.iter().map(MetadataFile::offset);
    let end = ends.chain(mark).max()?;
    (end > Offset::ZERO).then(|| end.prev())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURE: &str = "fixtures/4.4.0/lived/dynamic-stopped/__cluster_metadata-0";
    const LOG: &str = "00000000000000000000.log";

    /// Whether a changed copy of the log lacks records at `at`, and the last offset of the image.
    fn lacking(change: impl FnOnce(&mut Vec<u8>), at: Target) -> (bool, i64) {
        let dir = tempfile::tempdir().unwrap();
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join(FIXTURE);
        let mut bytes = std::fs::read(from.join(LOG)).unwrap();
        change(&mut bytes);
        std::fs::write(dir.path().join(LOG), bytes).unwrap();
        let past = load(dir.path(), At(at), &mut |_, _| ()).unwrap();
        (past.lacks_records, past.provenance.offset.0)
    }

    #[test]
    fn records_are_missing_after_damage_but_not_after_torn_tail() {
        let cut = |bytes: &mut Vec<u8>| {
            bytes.pop();
        };
        let rot = |bytes: &mut Vec<u8>| bytes[250] ^= 1;
        assert_eq!(lacking(|_| (), Target::Newest), (false, 325));
        assert!(!lacking(cut, Target::Newest).0);
        assert_eq!(lacking(rot, Target::Newest), (true, 2));
        assert_eq!(
            lacking(rot, Target::Time(Timestamp(1_795_972_657_171))),
            (true, 2)
        );
        assert_eq!(lacking(rot, Target::Offset(Offset(2))), (false, 2));
    }

    #[test]
    fn records_are_missing_below_commit_mark() {
        let dir = tempfile::tempdir().unwrap();
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join(FIXTURE);
        std::fs::copy(from.join(LOG), dir.path().join(LOG)).unwrap();
        for (offset, lacks) in [(326, false), (327, true)] {
            let mark = commit_file::CommitMark {
                sequence: 1,
                cluster_id: "x".to_owned(),
                commit: kraftd_core::types::OffsetAndEpoch {
                    offset: Offset(offset),
                    epoch: kraftd_core::types::Epoch(9),
                },
            };
            commit_file::CommitFile::open(&dir.path().join(COMMIT_FILE), mark).unwrap();
            let past = load(dir.path(), At::NEWEST, &mut |_, _| ()).unwrap();
            assert_eq!(past.lacks_records, lacks, "{offset}");
            let is_noted = past.notes.iter().any(|note| note.contains("are missing"));
            assert_eq!(is_noted, lacks, "{:?}", past.notes);
        }
    }
}
