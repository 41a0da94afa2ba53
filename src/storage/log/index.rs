//! The offset index and the time index of a segment. A node's own reads use the in-memory index;
//! the files are written for the Java controller and for tools.
//!
//! * `.index` has one 8-byte entry per 4096 bytes of log: the last offset of a batch relative to
//!   the segment's base offset (u32), and the batch's file position (u32).
//! * `.timeindex` has 12-byte entries with ascending timestamps: a timestamp (i64) and a relative
//!   offset (u32). A final entry is added when the segment is closed.
//!
//! A start rebuilds both files from the log. `reader/seek.rs` reads `.index`.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use kraftd_core::records::batch::BatchHeader;
use kraftd_core::types::Offset;

use crate::fault::{IoContext as _, Result};
use crate::fs::{self, File};

/// The index gets an entry after more than this many bytes of log, like Kafka's default
/// `index.interval.bytes`.
const INTERVAL_BYTES: u64 = 4096;

/// One entry of the offset index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The last offset of the batch, minus the segment's base offset.
    pub(crate) relative_offset: u32,
    pub(crate) position: u32,
}

/// The offset index and the time index of one segment.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    base: Offset,
    entries: Vec<Entry>,
    /// The entries of the time index: a timestamp and a relative offset.
    time_entries: Vec<(i64, u32)>,
    bytes_since_entry: u64,
    /// The timestamp of the first batch, from which the segment's age is counted.
    first_timestamp: Option<i64>,
    /// The highest timestamp in the segment, with the relative last offset of its batch.
    max_timestamp: Option<(i64, u32)>,
}

impl Index {
    pub(crate) const fn new(base: Offset) -> Self {
        Self {
            base,
            entries: Vec::new(),
            time_entries: Vec::new(),
            bytes_since_entry: 0,
            first_timestamp: None,
            max_timestamp: None,
        }
    }

    pub(crate) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(crate) const fn first_timestamp(&self) -> Option<i64> {
        self.first_timestamp
    }

    /// Whether `offset` is too far from the base offset to fit into an index entry.
    pub(crate) const fn is_offset_out_of_range(&self, offset: Offset) -> bool {
        offset.0.saturating_sub(self.base.0) > i32::MAX as i64
    }

    /// Indexes a batch that was appended at `position`. Returns the new entry of the offset index,
    /// if one was due.
    pub(crate) fn push(&mut self, header: &BatchHeader, position: u64) -> Option<Entry> {
        let relative_offset =
            u32::try_from(header.last_offset().0.saturating_sub(self.base.0)).ok();
        let position = u32::try_from(position).ok();
        let timestamp = header.max_timestamp.0;

        self.first_timestamp.get_or_insert(timestamp);
        if let Some(relative_offset) = relative_offset
            && self.max_timestamp.is_none_or(|(max, _)| timestamp > max)
        {
            self.max_timestamp = Some((timestamp, relative_offset));
        }

        let mut new_entry = None;
        if self.bytes_since_entry > INTERVAL_BYTES
            && let (Some(relative_offset), Some(position)) = (relative_offset, position)
        {
            let entry = Entry {
                relative_offset,
                position,
            };
            self.entries.push(entry);
            self.push_time_entry();
            self.bytes_since_entry = 0;
            new_entry = Some(entry);
        }
        self.bytes_since_entry += header.size() as u64;
        new_entry
    }

    /// Encodes the entries after the first `skipped_counts` ones, and returns the bytes for
    /// `.index` and for `.timeindex`.
    fn encode(&self, skipped_counts: EntryCounts) -> (Vec<u8>, Vec<u8>) {
        let offsets = self.entries.iter().skip(skipped_counts.offset_entries);
        let offset_bytes = offsets
            .flat_map(|entry| {
                [
                    entry.relative_offset.to_be_bytes(),
                    entry.position.to_be_bytes(),
                ]
            })
            .flatten()
            .collect();

        let times = self.time_entries.iter().skip(skipped_counts.time_entries);
        let time_bytes = times
            .flat_map(|(time, offset)| [&time.to_be_bytes()[..], &offset.to_be_bytes()].concat())
            .collect();
        (offset_bytes, time_bytes)
    }

    /// Adds the highest timestamp to the time index, unless that would break its ascending order.
    fn push_time_entry(&mut self) {
        if let Some((timestamp, relative_offset)) = self.max_timestamp
            && self
                .time_entries
                .last()
                .is_none_or(|(last_timestamp, last_offset)| {
                    timestamp > *last_timestamp && relative_offset > *last_offset
                })
        {
            self.time_entries.push((timestamp, relative_offset));
        }
    }
}

/// A number of entries for each of the two index files.
#[derive(Clone, Copy, Debug, Default)]
struct EntryCounts {
    offset_entries: usize,
    time_entries: usize,
}

/// The index files of the active segment.
#[derive(Debug)]
pub(crate) struct IndexFiles {
    offset_index: File,
    time_index: File,
    /// How many entries each file already has.
    written_counts: EntryCounts,
}

impl IndexFiles {
    /// Replaces the content of both files with `index`.
    pub(crate) fn create(segment_path: &Path, index: &Index) -> Result<Self> {
        let [offset_index_path, time_index_path] = index_paths(segment_path);
        let mut files = Self {
            offset_index: File::create(&offset_index_path).context("create", &offset_index_path)?,
            time_index: File::create(&time_index_path).context("create", &time_index_path)?,
            written_counts: EntryCounts::default(),
        };
        files.append(segment_path, index)?;
        Ok(files)
    }

    /// Appends the entries of `index` that are not in the files yet. There is no fsync, because a
    /// start rebuilds the files.
    pub(crate) fn append(&mut self, segment_path: &Path, index: &Index) -> Result<()> {
        let [offset_index_path, time_index_path] = index_paths(segment_path);
        let (offset_bytes, time_bytes) = index.encode(self.written_counts);
        self.offset_index
            .write_all(&offset_bytes)
            .context("write", &offset_index_path)?;
        self.time_index
            .write_all(&time_bytes)
            .context("write", &time_index_path)?;
        self.written_counts = EntryCounts {
            offset_entries: index.entries.len(),
            time_entries: index.time_entries.len(),
        };
        Ok(())
    }

    /// Writes the final time index entry of a closed segment, and fsyncs both files.
    pub(crate) fn close(mut self, segment_path: &Path, index: &mut Index) -> Result<()> {
        index.push_time_entry();
        self.append(segment_path, index)?;
        let [offset_index_path, time_index_path] = index_paths(segment_path);
        self.offset_index
            .sync_data()
            .context("sync", &offset_index_path)?;
        self.time_index
            .sync_data()
            .context("sync", &time_index_path)
    }
}

pub(super) fn index_paths(segment_path: &Path) -> [PathBuf; 2] {
    ["index", "timeindex"].map(|extension| segment_path.with_extension(extension))
}

/// Rewrites the index files of a closed segment if they differ from `index`.
pub(crate) fn repair(segment_path: &Path, index: &mut Index) -> Result<()> {
    index.push_time_entry();
    let (offset_bytes, time_bytes) = index.encode(EntryCounts::default());
    for (path, bytes) in index_paths(segment_path)
        .iter()
        .zip([offset_bytes, time_bytes])
    {
        // Compare the size first, so that a huge file is not read into memory.
        let has_same_size = fs::metadata(path).is_ok_and(|file| file.bytes == bytes.len() as u64);
        if !has_same_size || fs::read(path).ok().as_ref() != Some(&bytes) {
            fs::write(path, &bytes).context("write", path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::tests::batch_at;

    /// 100 batches of 500 bytes and more: an entry after more than 4096 bytes.
    fn filled(files: Option<&Path>) -> Index {
        let mut index = Index::new(Offset(1000));
        let mut open = files.map(|log| IndexFiles::create(log, &index).unwrap());
        let mut position = 0;
        for n in 0..100 {
            let batch = batch_at(1000 + n, 1, 500, 5000 + n);
            let new_entry = index.push(batch.header(), position);
            assert_eq!(new_entry.is_some(), n > 0 && n % 8 == 0, "{n}");
            position += batch.size() as u64;
            if let (Some(open), Some(log)) = (&mut open, files) {
                open.append(log, &index).unwrap();
            }
        }
        if let (Some(open), Some(log)) = (open, files) {
            open.close(log, &mut index).unwrap();
        }
        index
    }

    #[test]
    fn entry_has_position_and_last_offset_of_batch() {
        let index = filled(None);
        assert_eq!(index.entries().len(), 12);
        let size = batch_at(1000, 1, 500, 5000).size();
        assert_eq!(
            index.entries()[0],
            Entry {
                relative_offset: 8,
                position: u32::try_from(8 * size).unwrap()
            }
        );
        assert_eq!(index.first_timestamp(), Some(5000));
    }

    #[test]
    fn repair_restores_written_index_files() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("00000000000000001000.log");
        let mut index = filled(Some(&log));
        let offsets = fs::read(log.with_extension("index")).unwrap();
        let times = fs::read(log.with_extension("timeindex")).unwrap();
        assert_eq!(offsets.len(), 12 * 8);
        assert_eq!(times.len(), 13 * 12, "one more at the end");
        assert_eq!(times[144..152], 5099_i64.to_be_bytes());
        assert_eq!(times[152..], 99_u32.to_be_bytes());
        for damage in [&b""[..], b"rubbish", &[0; 96]] {
            fs::write(log.with_extension("index"), damage).unwrap();
            fs::remove_file(log.with_extension("timeindex")).unwrap();
            repair(&log, &mut index).unwrap();
            assert_eq!(fs::read(log.with_extension("index")).unwrap(), offsets);
            assert_eq!(fs::read(log.with_extension("timeindex")).unwrap(), times);
        }
    }

    #[test]
    fn decreasing_timestamps_are_not_indexed() {
        let mut index = Index::new(Offset(0));
        let mut position = 0;
        for n in 0..30 {
            let batch = batch_at(n, 1, 5000, 100 - n);
            index.push(batch.header(), position);
            position += batch.size() as u64;
        }
        assert_eq!(index.entries().len(), 29);
        assert_eq!(index.time_entries, [(100, 0)]);
    }

    #[test]
    fn offsets_beyond_entry_range_are_detected() {
        let index = Index::new(Offset(10));
        assert!(!index.is_offset_out_of_range(Offset(10 + i64::from(i32::MAX))));
        assert!(index.is_offset_out_of_range(Offset(11 + i64::from(i32::MAX))));
    }
}
