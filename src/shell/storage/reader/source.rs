//! The metadata files at a path, open for reading.

use std::path::{Path, PathBuf};

use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::file::MetadataFile;
use super::walk::{LogWalk, Walk};
use crate::storage::fault::{FaultKind, IoContext as _, Result, StorageFault};
use crate::storage::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::storage::formats::quorum_state::QUORUM_STATE_FILE;
use crate::storage::fs::{self, Kind};
use crate::storage::listing::{
    self, Listing, PARTITION_DIR, checkpoint_id, checkpoint_name, numbered,
};
use crate::storage::log::segment::log_path;
use crate::storage::misplaced;
use crate::storage::named::NamedPath;
use crate::storage::snapshot::bootstrap::BOOTSTRAP_FILE;

/// How often a directory is listed again because a file was deleted before it was opened.
const LISTINGS_MAX: u32 = 100;

/// What a path refers to.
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
    /// The partition's directory; the file itself if the path is a file.
    pub dir: PathBuf,
    /// Segments, ascending by base offset.
    pub segments: Vec<MetadataFile>,
    /// Checkpoints, ascending by id, including the bootstrap checkpoint 0-0.
    pub checkpoints: Vec<MetadataFile>,
    /// `bootstrap.checkpoint` of a log directory that a release up to 4.3 formatted.
    pub bootstrap: Option<MetadataFile>,
    /// All names in the partition's directory; empty if the path is a file.
    pub(crate) listing: Listing,
    /// Names of segments and checkpoints that are not regular files.
    pub unusable: Vec<StorageFault>,
}

impl Source {
    /// Opens a log directory, the directory `__cluster_metadata-0` (under any name, if it contains
    /// segments or checkpoints), a segment (`*.log`) or a checkpoint (`*.checkpoint`). Files can
    /// also end with `.deleted` or `.part`.
    pub fn open<'a>(path: impl Into<NamedPath<'a>>) -> Result<Self> {
        Self::open_named(path.into())
    }

    fn open_named(named: NamedPath<'_>) -> Result<Self> {
        let path = named.path;
        let metadata = fs::metadata(path).context("open", path)?;
        if metadata.kind == Kind::Directory {
            return Ok(Self::open_directory(named)?.named(named));
        }
        if metadata.kind != Kind::File {
            return Err(unknown(path, "is neither a directory nor a file"));
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name
            .strip_suffix(".deleted")
            .or_else(|| name.strip_suffix(".part"))
            .unwrap_or(&name);
        let mut source = Self::empty(path, SourceKind::Segment, path);
        if name.ends_with(".log") {
            let file = MetadataFile::segment(path, numbered(name, "log"))?;
            source.segments.extend(file);
        } else if name.ends_with(".checkpoint") {
            source.kind = SourceKind::Checkpoint;
            let file = MetadataFile::checkpoint(path, checkpoint_id(name))?;
            source.checkpoints.extend(file);
        } else {
            let what = "is neither a segment (*.log) nor a checkpoint (*.checkpoint)";
            return Err(unknown(path, what));
        }
        if source.files().next().is_none() {
            return Err(unknown(path, "was removed while it was opened"));
        }
        Ok(source)
    }

    /// The files are open, so their paths are only needed for messages from here on.
    fn named(mut self, named: NamedPath<'_>) -> Self {
        if named.name == named.path {
            return self;
        }

        self.path = named.name.to_path_buf();
        let checkpoints = self.bootstrap.iter_mut().chain(&mut self.checkpoints);
        for file in checkpoints.chain(&mut self.segments) {
            file.path = named.name_of(&file.path);
        }
        self
    }

    fn open_directory(named: NamedPath<'_>) -> Result<Self> {
        let path = named.path;
        let inner = path.join(PARTITION_DIR);
        let bootstrap = path.join(BOOTSTRAP_FILE);
        if !fs::is_dir(&inner) && is_partition(path)? {
            return Self::of_partition(path, path, SourceKind::PartitionDirectory);
        }
        if !fs::is_dir(&inner) && !fs::is_file(&bootstrap) {
            misplaced::check(named, &[])?;
            let what = format!("contains no {PARTITION_DIR}, and no segments or checkpoints");
            return Err(unknown(named.name, &what));
        }
        let mut source = Self::of_partition(path, &inner, SourceKind::LogDirectory)?;
        if fs::is_file(&bootstrap) {
            source.bootstrap = MetadataFile::checkpoint(&bootstrap, None)?;
        }
        Ok(source)
    }

    /// Opens the files of the partition's directory `dir`, which may be missing or empty.
    fn of_partition(path: &Path, dir: &Path, kind: SourceKind) -> Result<Self> {
        for _ in 0..LISTINGS_MAX {
            let mut source = Self::empty(path, kind, dir);
            if source.list()? {
                return Ok(source);
            }
        }
        let sentence = format!(
            "The files in {} are replaced faster than they can be opened; try again.",
            dir.display()
        );
        Err(StorageFault::new(FaultKind::Io, dir, sentence))
    }

    /// Opens the files of the partition's directory `dir` for recovery.
    pub fn open_partition(dir: &Path) -> Result<Self> {
        Self::of_partition(dir, dir, SourceKind::PartitionDirectory)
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
            unusable: Vec::new(),
        }
    }

    /// Opens everything in the partition's directory; false when a file was deleted meanwhile.
    fn list(&mut self) -> Result<bool> {
        self.listing = listing::list(&self.dir)?;
        for id in self.listing.checkpoints.clone() {
            let path = self.dir.join(checkpoint_name(id));
            let file = MetadataFile::checkpoint(&path, Some(id));
            match self.usable(file)? {
                Some(Some(file)) => self.checkpoints.push(file),
                Some(None) => return Ok(false),
                None => {}
            }
        }
        // In this order and after the listing: a segment is complete when the next one is listed.
        for base in self.listing.logs.clone() {
            let file = MetadataFile::segment(&log_path(&self.dir, base), Some(base));
            match self.usable(file)? {
                Some(Some(file)) => self.segments.push(file),
                Some(None) => return Ok(false),
                None => {}
            }
        }
        if let Some(last) = self.segments.last_mut() {
            last.has_commit_mark = self.listing.has_current_commit;
        }
        Ok(true)
    }

    /// Records a name that is not a regular file, and returns `None` for it.
    fn usable<T>(&mut self, opened: Result<T>) -> Result<Option<T>> {
        match opened {
            Err(fault) if fault.kind == FaultKind::Damaged => {
                self.unusable.push(fault);
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    /// The error if `partition.metadata` names another topic.
    pub fn of_another_topic(&self) -> Option<StorageFault> {
        let file = self.dir.join(PARTITION_METADATA_FILE);
        let fault = partition_metadata::check(&file).err()?;
        (fault.kind == FaultKind::Identity).then_some(fault)
    }

    /// Whether a node has run here: `format` leaves at most the bootstrap snapshot.
    pub fn has_records(&self) -> bool {
        let mut checkpoints = self.checkpoints.iter();
        let mut segments = self.segments.iter();
        checkpoints.any(|file| file.id() != Some(OffsetAndEpoch::BOOTSTRAP))
            || segments.any(|file| file.offset() > Offset::ZERO || file.bytes > 0)
    }

    /// All files: `bootstrap.checkpoint`, checkpoints, segments.
    pub fn files(&self) -> impl Iterator<Item = &MetadataFile> {
        let checkpoints = self.bootstrap.iter().chain(&self.checkpoints);
        checkpoints.chain(&self.segments)
    }

    /// Walks the batches of one of [`Self::files`].
    pub fn walk<'a>(&'a self, file: &'a MetadataFile) -> Walk<'a> {
        // The segments after it show whether invalid bytes are a torn tail.
        let at = self.segments.iter().position(|it| it.path == file.path);
        let files = match at {
            Some(at) => &self.segments[at..],
            None => std::slice::from_ref(file),
        };
        Walk::new(files, None)
    }

    /// Walks the batches of all segments as one log. A gap between segments is damage too.
    pub fn walk_log(&self) -> LogWalk<'_> {
        LogWalk::new(&self.segments)
    }
}

/// Whether a directory without a partition's directory inside is one itself.
fn is_partition(dir: &Path) -> Result<bool> {
    if dir.file_name().is_some_and(|name| name == PARTITION_DIR) {
        return Ok(true);
    }
    let found = listing::list(dir)?;
    let has_state = fs::exists(&dir.join(QUORUM_STATE_FILE));
    Ok(has_state || !found.logs.is_empty() || !found.checkpoints.is_empty())
}

fn unknown(path: &Path, what: &str) -> StorageFault {
    let sentence = format!("{} {what}.", path.display());
    StorageFault::new(FaultKind::Missing, path, sentence)
}
