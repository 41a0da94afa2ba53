//! The metadata files at a path, open for reading.

use std::path::{Path, PathBuf};

use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::file::MetadataFile;
use super::walk::{LogWalk, Walk};
use crate::fault::{FaultKind, IoContext as _, Result, StorageFault};
use crate::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::formats::quorum_state::QUORUM_STATE_FILE;
use crate::fs::{self, Kind};
use crate::listing::{
    self, Listing, PARTITION_DIR, checkpoint_id, checkpoint_name, offset_in_name,
};
use crate::log::segment::log_path;
use crate::misplaced;
use crate::named::NamedPath;
use crate::snapshot::bootstrap::BOOTSTRAP_FILE;

/// How often to try to list a directory and open its files. An attempt fails if a listed file is
/// deleted before it is opened.
const OPEN_ATTEMPTS_MAX: u32 = 100;

/// How many of the newest checkpoints stay open, so that a running node cannot delete them under a
/// reader. Kafka's default retention keeps about 170. A long one keeps more than the usual limit of
/// 1,024 open files.
const OPEN_CHECKPOINTS_MAX: usize = 200;

/// What kind of directory or file the path of a [`Source`] refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceKind {
    /// A log directory, with the partition's directory inside.
    LogDirectory,
    /// The directory `__cluster_metadata-0`.
    PartitionDirectory,
    Segment,
    Checkpoint,
}

/// The metadata files at a path, open for reading.
#[derive(Debug)]
pub struct Source {
    /// The name of the source in messages. Files are read from `dir`.
    pub path: PathBuf,
    pub kind: SourceKind,
    /// The partition's directory, or the file itself if the source is a single file.
    pub dir: PathBuf,
    /// The log segments, in ascending order of base offset.
    pub segments: Vec<MetadataFile>,
    /// The checkpoints in ascending order of id, including the bootstrap snapshot.
    pub checkpoints: Vec<MetadataFile>,
    /// `bootstrap.checkpoint` of a log directory that a release up to 4.3 formatted.
    pub bootstrap: Option<MetadataFile>,
    /// All files in the partition's directory, by kind. Empty if the source is a single file.
    pub(crate) listing: Listing,
    /// An error for each entry that is named like a segment or checkpoint, but is not a regular
    /// file.
    pub non_file_faults: Vec<StorageFault>,
}

impl Source {
    /// Opens a log directory, the directory `__cluster_metadata-0` (under any name, if it contains
    /// segments or checkpoints), a segment (`*.log`) or a checkpoint (`*.checkpoint`). Files can
    /// also end with `.deleted` or `.part`.
    pub fn open<'a>(path: impl Into<NamedPath<'a>>) -> Result<Self> {
        Self::open_named(path.into())
    }

    fn open_named(named_path: NamedPath<'_>) -> Result<Self> {
        let path = named_path.path;
        let metadata = fs::metadata(path).context("open", path)?;
        if metadata.kind == Kind::Directory {
            return Ok(Self::open_directory(named_path)?.with_display_names(named_path));
        }
        if metadata.kind != Kind::File {
            return Err(not_metadata_fault(
                path,
                "is neither a directory nor a file",
            ));
        }

        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name
            .strip_suffix(".deleted")
            .or_else(|| name.strip_suffix(".part"))
            .unwrap_or(&name);

        let mut source = Self::empty(path, SourceKind::Segment, path);
        if name.ends_with(".log") {
            let file = MetadataFile::open_segment(path, offset_in_name(name, "log"))?;
            source.segments.extend(file);
        } else if name.ends_with(".checkpoint") {
            source.kind = SourceKind::Checkpoint;
            let file = MetadataFile::open_checkpoint(path, checkpoint_id(name))?;
            source.checkpoints.extend(file);
        } else {
            let problem = "is neither a segment (*.log) nor a checkpoint (*.checkpoint)";
            return Err(not_metadata_fault(path, problem));
        }

        if source.files().next().is_none() {
            return Err(not_metadata_fault(path, "was removed while it was opened"));
        }
        Ok(source)
    }

    /// Replaces the paths inside a temporary copy, such as an unpacked backup, with the names that
    /// the user knows. The files are already open, so their paths are needed only for messages.
    fn with_display_names(mut self, named_path: NamedPath<'_>) -> Self {
        if named_path.name == named_path.path {
            return self;
        }

        self.path = named_path.name.to_path_buf();
        let checkpoints = self.bootstrap.iter_mut().chain(&mut self.checkpoints);
        for file in checkpoints.chain(&mut self.segments) {
            file.path = named_path.name_of(&file.path);
        }
        self
    }

    fn open_directory(named_path: NamedPath<'_>) -> Result<Self> {
        let path = named_path.path;
        let partition_dir = path.join(PARTITION_DIR);
        let bootstrap_path = path.join(BOOTSTRAP_FILE);

        if !fs::is_dir(&partition_dir) && is_partition_dir(path)? {
            return Self::open_files(path, path, SourceKind::PartitionDirectory);
        }
        if !fs::is_dir(&partition_dir) && !fs::is_file(&bootstrap_path) {
            misplaced::check(named_path, &[])?;
            let problem = format!("contains no {PARTITION_DIR}, and no segments or checkpoints");
            return Err(not_metadata_fault(named_path.name, &problem));
        }

        let mut source = Self::open_files(path, &partition_dir, SourceKind::LogDirectory)?;
        if fs::is_file(&bootstrap_path) {
            source.bootstrap = MetadataFile::open_checkpoint(&bootstrap_path, None)?;
        }
        Ok(source)
    }

    /// Opens the files of the partition's directory `dir`, which may be missing or empty.
    fn open_files(path: &Path, dir: &Path, kind: SourceKind) -> Result<Self> {
        for _ in 0..OPEN_ATTEMPTS_MAX {
            let mut source = Self::empty(path, kind, dir);
            if source.try_open_all()? {
                return Ok(source);
            }
        }
        let message = format!(
            "The files in {} are replaced faster than they can be opened; try again.",
            dir.display()
        );
        Err(StorageFault::new(FaultKind::Io, dir, message))
    }

    /// Opens the segments and checkpoints in the partition's directory `dir`. Unlike
    /// [`Self::open`], it accepts a missing or empty directory, which a node can find when it
    /// starts.
    pub fn open_partition(dir: &Path) -> Result<Self> {
        Self::open_files(dir, dir, SourceKind::PartitionDirectory)
    }

    fn empty(path: &Path, kind: SourceKind, dir: &Path) -> Self {
        Self {
            path: path.to_path_buf(),
            kind,
            dir: dir.to_path_buf(),
            segments: Vec::new(),
            checkpoints: Vec::new(),
            bootstrap: None,
            listing: Listing::default(),
            non_file_faults: Vec::new(),
        }
    }

    /// Lists the partition's directory and opens its checkpoints and segments. Returns false if a
    /// file was deleted in between, so that the caller must try again.
    fn try_open_all(&mut self) -> Result<bool> {
        self.listing = listing::list(&self.dir)?;
        let closed_count = self
            .listing
            .checkpoints
            .len()
            .saturating_sub(OPEN_CHECKPOINTS_MAX);
        for (index, id) in self.listing.checkpoints.clone().into_iter().enumerate() {
            let path = self.dir.join(checkpoint_name(id));
            let file = MetadataFile::open_checkpoint(&path, Some(id));
            match self.skip_if_not_a_file(file)? {
                Some(Some(mut file)) => {
                    if index < closed_count {
                        file.close();
                    }
                    self.checkpoints.push(file);
                }
                Some(None) => return Ok(false),
                None => {}
            }
        }

        // Segments are opened after the listing, in ascending order. A segment is complete once the
        // next one is listed, so only the last can still grow.
        for base in self.listing.segment_bases.clone() {
            let file = MetadataFile::open_segment(&log_path(&self.dir, base), Some(base));
            match self.skip_if_not_a_file(file)? {
                Some(Some(file)) => self.segments.push(file),
                Some(None) => return Ok(false),
                None => {}
            }
        }

        if let Some(last_segment) = self.segments.last_mut() {
            last_segment.has_commit_mark = self.listing.has_current_commit_file;
        }
        Ok(true)
    }

    /// Passes on the result of opening a file. If the entry is not a regular file, adds the error
    /// to `non_file_faults` and returns `None`.
    fn skip_if_not_a_file<T>(&mut self, open_result: Result<T>) -> Result<Option<T>> {
        match open_result {
            Err(fault) if fault.kind == FaultKind::Damaged => {
                self.non_file_faults.push(fault);
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    /// Returns an error if `partition.metadata` has the id of another topic than the metadata
    /// topic.
    pub fn wrong_topic_error(&self) -> Option<StorageFault> {
        let file = self.dir.join(PARTITION_METADATA_FILE);
        let fault = partition_metadata::check(&file).err()?;
        (fault.kind == FaultKind::Identity).then_some(fault)
    }

    /// Whether the source has more than the bootstrap snapshot that `format` leaves, which shows
    /// that a node has run on it.
    pub fn has_records(&self) -> bool {
        let mut checkpoints = self.checkpoints.iter();
        let mut segments = self.segments.iter();
        checkpoints.any(|file| file.id() != Some(OffsetAndEpoch::BOOTSTRAP))
            || segments.any(|file| file.offset() > Offset::ZERO || file.bytes > 0)
    }

    /// The highest offset at which the log has ended a segment or was closed, as the name of an
    /// `OFFSET.snapshot` file shows. A truncation deletes the later ones of these files.
    pub fn recorded_end(&self) -> Option<Offset> {
        self.listing.producer_snapshot_offsets.last().copied()
    }

    /// All files: `bootstrap.checkpoint`, checkpoints, segments.
    pub fn files(&self) -> impl Iterator<Item = &MetadataFile> {
        let checkpoints = self.bootstrap.iter().chain(&self.checkpoints);
        checkpoints.chain(&self.segments)
    }

    /// Walks the batches of one of [`Self::files`].
    pub fn walk<'a>(&'a self, file: &'a MetadataFile) -> Walk<'a> {
        // The walk also gets the later segments, which show whether invalid bytes are a torn tail.
        let index = self
            .segments
            .iter()
            .position(|segment| segment.path == file.path);
        let files = match index {
            Some(index) => &self.segments[index..],
            None => std::slice::from_ref(file),
        };
        Walk::new(files, None)
    }

    /// Walks the batches of all segments as one log. A gap between segments is damage too.
    pub fn walk_log(&self) -> LogWalk<'_> {
        LogWalk::new(&self.segments)
    }
}

/// Whether `dir`, which contains no `__cluster_metadata-0`, is itself a partition's directory.
fn is_partition_dir(dir: &Path) -> Result<bool> {
    if dir.file_name().is_some_and(|name| name == PARTITION_DIR) {
        return Ok(true);
    }
    let files = listing::list(dir)?;
    let has_quorum_state = fs::exists(&dir.join(QUORUM_STATE_FILE));
    Ok(has_quorum_state || !files.segment_bases.is_empty() || !files.checkpoints.is_empty())
}

fn not_metadata_fault(path: &Path, problem: &str) -> StorageFault {
    let message = format!("{} {problem}.", path.display());
    StorageFault::new(FaultKind::Missing, path, message)
}
