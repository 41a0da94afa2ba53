//! Removes the start of the log that a snapshot covers, or the whole log (KIP-630).
//!
//! Like the Java controller, this first renames files to `*.deleted` ("retires" them) and deletes
//! them later, because a reader may be copying the directory. A start deletes what is left.
//!
//! Advancing the log start offset first updates `leader-epoch-checkpoint`. It then retires segments
//! from the oldest on, each durably before the next, and finally the older snapshots. So after a
//! crash at any point the log has no gap, and it starts at or below the end of a remaining
//! snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use super::index::{Index, index_paths};
use super::segment::Segment;
use super::{IndexFiles, Log, atomic, epoch_checkpoint, truncate_and_sync};
use crate::fault::{IoContext as _, Result};
use crate::formats::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use crate::fs;
use crate::listing::{checkpoint_id, checkpoint_name, offset_in_name, sorted_names};

/// Files that were renamed to `*.deleted`, and that the caller must delete later.
#[derive(Debug, Default)]
pub(crate) struct RenamedFiles {
    /// The total size of the segments that moving the log start removed.
    pub(crate) log_bytes: u64,
    /// The renamed segments, with their indexes and producer snapshots.
    pub(crate) segment_files: Vec<PathBuf>,
    pub(crate) snapshot_files: Vec<PathBuf>,
}

impl Log {
    /// Advances the log start offset. Retires (renames to `*.deleted`) the segments that end at or
    /// below the end of the snapshot `snapshot_id`, and older snapshots. The last segment always
    /// stays. Waits for running reads.
    pub(crate) fn advance_start_offset(
        &mut self,
        snapshot_id: OffsetAndEpoch,
    ) -> Result<RenamedFiles> {
        let mut retired = RenamedFiles::default();
        if start_epochs_at(&mut self.epochs, snapshot_id.offset) {
            epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), &self.epochs)?;
        }

        let (old_segments, log_start) = self.reader.change_segments(|segments| {
            // Keep the segment that contains the snapshot's end offset: the last one that starts at
            // or below that offset.
            let segments_before =
                segments.partition_point(|segment| segment.base <= snapshot_id.offset);
            let old_segments: Vec<_> = segments
                .drain(..segments_before.saturating_sub(1))
                .collect();
            Ok((old_segments, segments[0].base))
        })?;
        for segment in &old_segments {
            retired.log_bytes += segment.bytes();
            self.retire_segment(segment, &mut retired)?;
        }
        self.retire_obsolete_snapshots(snapshot_id, |offset| offset < log_start, &mut retired)?;
        Ok(retired)
    }

    /// Retires (renames to `*.deleted`) the whole log and the older snapshots, and starts an empty
    /// log at the end of the snapshot `snapshot_id`. After a crash in between, the next start finds
    /// the first part of the old log, perhaps followed by the new empty segment, and calls this
    /// again.
    pub(crate) fn restart_at_snapshot(
        &mut self,
        snapshot_id: OffsetAndEpoch,
    ) -> Result<RenamedFiles> {
        let mut retired = RenamedFiles::default();
        self.remove_offset_markers_after(snapshot_id.offset)?;

        // First retire the segments that start after the snapshot's end, so that the new segment
        // will be the last one.
        let later_segments = self.reader.change_segments(|segments| {
            let kept_count = segments.partition_point(|segment| segment.base <= snapshot_id.offset);
            Ok(segments.split_off(kept_count))
        })?;
        for segment in later_segments.iter().rev() {
            self.retire_segment(segment, &mut retired)?;
        }

        self.index = Index::new(snapshot_id.offset);
        let segment = Arc::new(Segment::open(&self.dir, snapshot_id.offset, 0, &[])?);
        atomic::sync_dir(&self.dir)?;
        let old_segments = self.reader.change_segments(|segments| {
            let new_segments = vec![Arc::clone(&segment)];
            Ok(std::mem::replace(segments, new_segments))
        })?;

        // The "new" segment may be an existing file with old batches, if an old segment has the
        // same base offset. Empty it before retiring the other segments creates a gap in the log: a
        // start accepts a gap as an interrupted restart only if the segment after the gap is empty.
        truncate_and_sync(&segment.file, 0).context("truncate", &segment.path)?;
        for old_segment in old_segments
            .iter()
            .rev()
            .filter(|old| old.base != snapshot_id.offset)
        {
            self.retire_segment(old_segment, &mut retired)?;
        }

        self.index_files = Some(IndexFiles::create(&segment.path, &self.index)?);
        self.active_segment = segment;
        self.end = snapshot_id.offset;
        self.needs_sync = false;
        self.epochs = vec![(snapshot_id.epoch, snapshot_id.offset)];

        epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), &self.epochs)?;
        self.retire_obsolete_snapshots(snapshot_id, |_| true, &mut retired)?;
        Ok(retired)
    }

    /// Renames one snapshot to `*.deleted`. The directory needs no fsync: it does no harm if the
    /// snapshot reappears after a crash.
    pub(crate) fn retire_snapshot(&self, id: OffsetAndEpoch) -> Result<RenamedFiles> {
        let mut retired = RenamedFiles::default();
        let path = self.dir.join(checkpoint_name(id));
        retire(&path, &mut retired.snapshot_files)?;
        Ok(retired)
    }

    fn retire_segment(&self, segment: &Segment, retired: &mut RenamedFiles) -> Result<()> {
        retire(&segment.path, &mut retired.segment_files)?;
        // Make this rename durable before the next segment is renamed. If the renames reached the
        // disk out of order, the gap would look like a lost segment.
        atomic::sync_dir(&self.dir)?;
        for path in index_paths(&segment.path) {
            retire(&path, &mut retired.segment_files)?;
        }
        Ok(())
    }

    /// Renames to `*.deleted` the snapshots older than `oldest_kept`, and the producer snapshots
    /// whose offsets `is_obsolete` selects.
    fn retire_obsolete_snapshots(
        &self,
        oldest_kept: OffsetAndEpoch,
        is_obsolete: impl Fn(Offset) -> bool,
        retired: &mut RenamedFiles,
    ) -> Result<()> {
        for name in sorted_names(&self.dir)? {
            let path = self.dir.join(&name);
            if offset_in_name(&name, "snapshot").is_some_and(&is_obsolete) {
                retire(&path, &mut retired.segment_files)?;
            } else if checkpoint_id(&name).is_some_and(|id| id < oldest_kept) {
                retire(&path, &mut retired.snapshot_files)?;
            }
        }
        atomic::sync_dir(&self.dir)
    }
}

/// Drops the epochs that end before the new log start offset `log_start`, and lets the first
/// remaining epoch begin there. Returns whether anything changed.
fn start_epochs_at(epochs: &mut Vec<(Epoch, Offset)>, log_start: Offset) -> bool {
    let epochs_before = epochs.partition_point(|(_, epoch_start)| *epoch_start <= log_start);
    let Some(first_kept_index) = epochs_before.checked_sub(1) else {
        return false;
    };

    let has_changed = first_kept_index > 0 || epochs[first_kept_index].1 != log_start;
    epochs[first_kept_index].1 = log_start;
    epochs.drain(..first_kept_index);
    has_changed
}

/// Renames the file to `*.deleted` if it exists, and adds the new path to `retired`.
fn retire(path: &Path, retired: &mut Vec<PathBuf>) -> Result<()> {
    let new_path = path.with_added_extension("deleted");
    match fs::rename(path, &new_path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        result => {
            result.context("rename", path)?;
            retired.push(new_path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kraftd_core::disk::Recovered;
    use kraftd_core::records::batch::Batch;
    use kraftd_core::types::{SplitMix, Timestamp};

    use super::*;
    use crate::recovery::OpenOptions;
    use crate::snapshot::{self, SnapshotWriter};
    use crate::tests::{batch, contents, copy, first_of_epoch, open, options, vote};

    /// Segments of about ten batches.
    fn small(dir: &Path) -> OpenOptions {
        OpenOptions {
            segment_bytes: 2000,
            ..options(dir)
        }
    }

    fn id(offset: i64) -> OffsetAndEpoch {
        OffsetAndEpoch {
            offset: Offset(offset),
            epoch: Epoch(1 + ((offset - 1) / 10) as i32),
        }
    }

    /// 45 batches in epochs of ten, in segments that start at 0, 11, 22, 33 and 44, and four
    /// snapshots.
    fn filled(dir: &Path) -> Log {
        let (mut log, _) = open(&small(dir)).unwrap();
        for offset in 0..45 {
            let epoch = 1 + (offset / 10) as i32;
            let next = match offset % 10 {
                0 => first_of_epoch(offset, epoch, 100),
                _ => batch(offset, epoch, 100),
            };
            log.append(next.into_bytes()).unwrap();
        }
        log.sync().unwrap();
        vote(&small(dir));
        for offset in [8, 15, 30, 42] {
            let time = Timestamp(999 + offset);
            let partition = small(dir).dir;
            let writer = SnapshotWriter::create(&partition, id(offset), time, time, &[]).unwrap();
            writer.finish().unwrap();
        }
        log
    }

    fn names(dir: &Path) -> Vec<String> {
        sorted_names(&small(dir).dir).unwrap()
    }

    fn segments(dir: &Path) -> Vec<i64> {
        let names = names(dir);
        let numbered = names.iter().filter_map(|it| offset_in_name(it, "log"));
        numbered.map(|base| base.0).collect()
    }

    fn first_offset(log: &Log, from: i64) -> Option<i64> {
        let reader = log.reader();
        let mut bytes = reader.read(Offset(from), Offset(i64::MAX), 1).unwrap();
        Batch::take_from(&mut bytes)
            .unwrap()
            .map(|batch| batch.base_offset().0)
    }

    #[test]
    fn old_segments_and_snapshots_are_renamed() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path());
        let retired = log.advance_start_offset(id(30)).unwrap();
        assert_eq!(segments(dir.path()), [22, 33, 44]);
        assert!(snapshot::path(&small(dir.path()).dir, id(30)).exists());
        let gone: Vec<String> = names(dir.path())
            .into_iter()
            .filter(|name| name.ends_with(".deleted"))
            .collect();
        let expected: Vec<String> = [
            "00000000000000000000.index.deleted",
            "00000000000000000000.log.deleted",
            "00000000000000000000.timeindex.deleted",
            "00000000000000000008-0000000001.checkpoint.deleted",
            "00000000000000000011.index.deleted",
            "00000000000000000011.log.deleted",
            "00000000000000000011.snapshot.deleted",
            "00000000000000000011.timeindex.deleted",
            "00000000000000000015-0000000002.checkpoint.deleted",
        ]
        .map(str::to_owned)
        .into();
        assert_eq!(gone, expected);
        assert_eq!(
            retired.segment_files.len() + retired.snapshot_files.len(),
            9
        );
        let bytes = |path: &PathBuf| std::fs::metadata(path).unwrap().len();
        let logs = retired.segment_files.iter();
        let logs = logs.filter(|path| path.to_string_lossy().contains(".log."));
        assert_eq!(retired.log_bytes, logs.map(bytes).sum::<u64>());
        // Java writes the same file.
        let epochs = std::fs::read_to_string(small(dir.path()).dir.join(EPOCH_CHECKPOINT_FILE));
        assert_eq!(epochs.unwrap(), "0\n2\n4 30\n5 40\n");
    }

    #[test]
    fn reads_continue_after_new_start() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path());
        let reader = log.reader();
        log.advance_start_offset(id(42)).unwrap();
        assert_eq!(first_offset(&log, 21), None);
        assert_eq!(first_offset(&log, 33), Some(33));
        let stored = reader.read(Offset(44), Offset(45), 1).unwrap();
        assert!(!stored.is_empty(), "readers share the list");
        log.append(batch(45, 5, 100).into_bytes()).unwrap();
        assert_eq!(first_offset(&log, 45), Some(45));
    }

    #[test]
    fn last_segment_stays_and_second_move_does_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path());
        let time = Timestamp(1);
        let partition = small(dir.path()).dir;
        let newest = id(45);
        let writer = SnapshotWriter::create(&partition, newest, time, time, &[]).unwrap();
        writer.finish().unwrap();
        log.advance_start_offset(newest).unwrap();
        assert_eq!(segments(dir.path()), [44]);
        let again = log.advance_start_offset(newest).unwrap();
        assert_eq!(again.log_bytes, 0);
        assert!(again.segment_files.is_empty() && again.snapshot_files.is_empty());
        // A new epoch starts at the end of the log.
        log.append(batch(45, 9, 100).into_bytes()).unwrap();
        assert_eq!(log.epochs(), [(Epoch(9), Offset(45))]);
    }

    fn reopen(dir: &Path) -> Recovered {
        let (log, recovered) = open(&small(dir)).unwrap_or_else(|fault| panic!("{fault}"));
        assert_eq!(recovered.log_end, Offset(45));
        assert_eq!(first_offset(&log, 42), Some(42));
        let newest = recovered.snapshots.last().copied();
        assert_eq!(newest, Some(id(42)));
        assert!(recovered.log_start <= Offset(30), "{recovered:?}");
        let left = names(dir).into_iter().find(|it| it.ends_with(".deleted"));
        assert_eq!(left, None);
        recovered
    }

    #[test]
    fn next_start_opens_cleaned_log() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path());
        log.advance_start_offset(id(30)).unwrap();
        drop(log);
        let recovered = reopen(dir.path());
        assert_eq!(recovered.log_start, Offset(22), "the first segment's base");
        assert_eq!(recovered.snapshots, [id(30), id(42)]);
        assert_eq!(recovered.stored.len(), 2);
        assert_eq!(recovered.stored[0].last_timestamp, Some(Timestamp(1_029)));
        let all: u64 = [22, 33, 44]
            .map(|base| small(dir.path()).dir.join(format!("{base:020}.log")))
            .iter()
            .map(|path| std::fs::metadata(path).unwrap().len())
            .sum();
        assert_eq!(recovered.log_bytes, all);
    }

    /// After a crash the first renames of segments are done, because each is synced. Any of the
    /// other renames may be done.
    #[test]
    fn crash_during_cleaning_leaves_valid_directory() {
        let before = tempfile::tempdir().unwrap();
        drop(filled(before.path()));
        let after = tempfile::tempdir().unwrap();
        copy(before.path(), after.path());
        let (mut log, _) = open(&small(after.path())).unwrap();
        let retired = log.advance_start_offset(id(30)).unwrap();
        drop(log);
        let epochs = EPOCH_CHECKPOINT_FILE;
        let new_epochs = std::fs::read(small(after.path()).dir.join(epochs)).unwrap();
        let files: Vec<String> = [retired.segment_files, retired.snapshot_files]
            .concat()
            .iter()
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect();
        let mut rng = SplitMix::new(7);
        for round in 0..60 {
            let crashed = tempfile::tempdir().unwrap();
            copy(before.path(), crashed.path());
            let partition = small(crashed.path()).dir;
            let logs = rng.below(3) as usize;
            if logs > 0 || rng.below(2) == 0 {
                std::fs::write(partition.join(epochs), &new_epochs).unwrap();
            }
            let mut seen = 0;
            for name in &files {
                let is_log = name.ends_with(".log.deleted");
                seen += usize::from(is_log);
                let done = match is_log {
                    true => seen <= logs,
                    // Other files follow their segment, snapshots follow all segments.
                    false if name.contains(".checkpoint.") => logs == 2 && rng.below(2) == 0,
                    false => seen <= logs && rng.below(2) == 0,
                };
                if done {
                    let old = partition.join(name.trim_end_matches(".deleted"));
                    std::fs::rename(old, partition.join(name)).unwrap();
                }
            }
            let left = contents(crashed.path()).len();
            let recovered = reopen(crashed.path());
            assert!(recovered.snapshots.contains(&id(30)), "round {round}");
            let oldest = recovered.stored[0].id.offset;
            assert!(recovered.log_start <= oldest, "round {round}, {left} files");
            assert_eq!(reopen(crashed.path()).log_start, recovered.log_start);
        }
    }

    fn damage(dir: &Path, id: OffsetAndEpoch) {
        let path = snapshot::path(&small(dir).dir, id);
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[70] ^= 1;
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, bytes).unwrap();
    }

    #[test]
    fn damaged_newest_snapshot_needs_older_one() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path());
        log.advance_start_offset(id(30)).unwrap();
        drop(log);
        damage(dir.path(), id(42));
        let (log, recovered) = open(&small(dir.path())).unwrap();
        assert_eq!(recovered.snapshots, [id(30)]);
        assert_eq!(recovered.log_end, Offset(45));
        drop(log);
        damage(dir.path(), id(30));
        let before = contents(dir.path());
        let fault = open(&small(dir.path())).unwrap_err();
        for word in ["0005.checkpoint", "restore the directory"] {
            assert!(
                fault.to_string().contains(word),
                "{word} is not in: {fault}"
            );
        }
        assert_eq!(contents(dir.path()), before, "nothing is changed");
    }

    fn restarted(dir: &Path, at: OffsetAndEpoch) -> Recovered {
        let (mut log, recovered) = open(&small(dir)).unwrap_or_else(|fault| panic!("{fault}"));
        assert_eq!(recovered.log_start, at.offset);
        assert_eq!(recovered.log_end, at.offset);
        assert_eq!(recovered.snapshots, [at]);
        assert_eq!(recovered.epochs, [(at.epoch, at.offset)]);
        assert_eq!(segments(dir), [at.offset.0]);
        let next = batch(at.offset.0, at.epoch.0, 100);
        log.append(next.into_bytes()).unwrap();
        log.sync().unwrap();
        assert_eq!(first_offset(&log, at.offset.0), Some(at.offset.0));
        assert_eq!(first_offset(&log, at.offset.0 - 1), None);
        recovered
    }

    /// The snapshot ends after the log, or at the base of the last segment (KIP-630).
    #[test]
    fn restart_at_snapshot_survives_any_crash() {
        for at in [
            OffsetAndEpoch {
                offset: Offset(100),
                epoch: Epoch(7),
            },
            OffsetAndEpoch {
                offset: Offset(44),
                epoch: Epoch(7),
            },
        ] {
            let before = tempfile::tempdir().unwrap();
            let mut log = filled(before.path());
            let time = Timestamp(1);
            let partition = small(before.path()).dir;
            let writer = SnapshotWriter::create(&partition, at, time, time, &[]).unwrap();
            writer.finish().unwrap();
            let untouched = tempfile::tempdir().unwrap();
            copy(before.path(), untouched.path());

            let retired = log.restart_at_snapshot(at).unwrap();
            assert_eq!(first_offset(&log, 44), None);
            assert_eq!(
                (log.end(), log.epochs()),
                (at.offset, &[(at.epoch, at.offset)][..])
            );
            drop(log);
            restarted(before.path(), at);

            // A crash leaves the new segment and the first of the old ones.
            let bases = retired.segment_files.iter().filter_map(|path| {
                let name = path.file_name()?.to_str()?.strip_suffix(".deleted")?;
                offset_in_name(name, "log")
            });
            let mut bases: Vec<Offset> = bases.collect();
            if at.offset == Offset(44) {
                bases.insert(0, at.offset);
            }
            for gone in 0..=bases.len() {
                let crashed = tempfile::tempdir().unwrap();
                copy(untouched.path(), crashed.path());
                let partition = small(crashed.path()).dir;
                drop(Segment::open(&partition, at.offset, 0, &[]).unwrap());
                for base in &bases[..gone] {
                    let mut ignored = Vec::new();
                    let path = crate::log::segment::log_path(&partition, *base);
                    match *base == at.offset {
                        true => std::fs::write(&path, b"").unwrap(),
                        false => retire(&path, &mut ignored).unwrap(),
                    }
                }
                restarted(crashed.path(), at);
            }
        }
    }
}
