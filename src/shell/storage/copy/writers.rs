//! Writes the segments and snapshots of another node, byte for byte.

use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use kraftd_core::types::{Offset, OffsetAndEpoch};

use crate::storage::fault::{Result, StorageFault};
use crate::storage::fs::{self, File, Mode, Name, atomic};
use crate::storage::log::segment::log_path;
use crate::storage::snapshot;

/// A snapshot is copied in parts of this size.
const BUFFER_BYTES: usize = 1 << 20;

/// A fault without advice, for a message that goes on. `action` is an infinitive.
pub(super) fn cannot(action: &str, path: &Path) -> impl Fn(io::Error) -> StorageFault {
    move |error| {
        let sentence = format!("Cannot {action} {}: {error}", path.display());
        StorageFault::new(StorageFault::io(action, path, &error).kind, path, sentence)
    }
}

/// The last segment of a copy. It has no indexes; a node builds them when it starts.
#[derive(Debug)]
pub struct CopiedSegment {
    dir: PathBuf,
    file: File,
    bytes: u64,
}

impl CopiedSegment {
    /// Begins an empty segment in the partition's directory `dir`.
    pub fn create(dir: &Path, base: Offset) -> Result<Self> {
        Self::open(dir, base, 0)
    }

    /// Continues a segment after its first `bytes`, and deletes the rest.
    pub(super) fn open(dir: &Path, base: Offset, bytes: u64) -> Result<Self> {
        let file = File::open_as(&log_path(dir, base), Mode::Keep);
        let file = file.and_then(|it| it.set_len(bytes).map(|()| it));
        Ok(Self {
            file: file.map_err(cannot("write to", dir))?,
            dir: dir.to_path_buf(),
            bytes,
        })
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends whole batches, without a sync. It can be repeated after an error.
    pub fn append(&mut self, batches: &[u8]) -> Result<()> {
        let written = self.file.write_all_at(batches, self.bytes);
        let written = written.inspect_err(|_| drop(self.file.set_len(self.bytes)));
        written.map_err(cannot("write to", &self.dir))?;
        self.bytes += batches.len() as u64;
        Ok(())
    }

    /// Syncs this segment, and all names in its directory.
    pub fn make_durable(&self) -> Result<()> {
        let synced = self.file.sync_all();
        synced.map_err(cannot("write to", &self.dir))?;
        atomic::sync_dir(&self.dir)
    }
}

/// A snapshot that gets its name once it is complete. Its content is not checked.
#[derive(Debug)]
pub struct CopiedSnapshot {
    path: PathBuf,
    part: Name,
    file: File,
}

impl CopiedSnapshot {
    /// Begins the snapshot `id` in the partition's directory `dir`.
    pub fn create(dir: &Path, id: OffsetAndEpoch) -> Result<Self> {
        let path = snapshot::path(dir, id);
        let part = path.with_extension("checkpoint.part");
        let file = File::create(&part).map_err(cannot("write to", &part))?;
        let part = file.name(part);
        Ok(Self { path, part, file })
    }

    pub fn append(&mut self, bytes: impl Read) -> Result<()> {
        let mut bytes = BufReader::with_capacity(BUFFER_BYTES, bytes);
        let copied = io::copy(&mut bytes, &mut self.file);
        copied
            .map(drop)
            .map_err(cannot("write to", &self.part.path))
    }

    /// After a power cut, the snapshot is complete or missing.
    pub fn finish(self) -> Result<()> {
        self.file
            .sync_all()
            .map_err(cannot("write to", &self.part.path))?;
        self.finish_unsynced()
    }

    /// For a copy that does not outlive its process.
    pub fn finish_unsynced(self) -> Result<()> {
        let renamed = fs::rename(&self.part.path, &self.path);
        renamed.map_err(cannot("write to", &self.part.path))
    }
}

/// An unfinished snapshot must not keep the space that the log needs.
impl Drop for CopiedSnapshot {
    fn drop(&mut self) {
        // A finished one no longer has this name.
        let _ = self.part.remove();
    }
}
