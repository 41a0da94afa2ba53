//! Writes the segments and snapshots of another node, byte for byte.

use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use kraftd_core::types::{Offset, OffsetAndEpoch};

use crate::fault::{Result, StorageFault};
use crate::fs::{self, File, Mode, RemovablePath, atomic};
use crate::log::segment::log_path;
use crate::snapshot;

/// A snapshot is copied in parts of this size.
const BUFFER_BYTES: usize = 1 << 20;

/// Returns a function that converts an IO error to a storage error "Cannot {action} {path}: ...".
/// The message has no advice, so that the caller can append its own. `action` is an infinitive,
/// such as "read".
pub(super) fn io_fault_mapper(action: &str, path: &Path) -> impl Fn(io::Error) -> StorageFault {
    move |error| {
        let message = format!("Cannot {action} {}: {error}", path.display());
        StorageFault::new(StorageFault::io(action, path, &error).kind, path, message)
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
    /// Creates an empty segment in the partition's directory `dir`.
    pub fn create(dir: &Path, base: Offset) -> Result<Self> {
        Self::open(dir, base, 0)
    }

    /// Opens a segment for appends after its first `bytes`, and truncates the rest.
    pub(super) fn open(dir: &Path, base: Offset, bytes: u64) -> Result<Self> {
        let file = File::open_as(&log_path(dir, base), Mode::ReadWriteOrCreate);
        let file = file.and_then(|file| file.set_len(bytes).map(|()| file));
        Ok(Self {
            file: file.map_err(io_fault_mapper("write to", dir))?,
            dir: dir.to_path_buf(),
            bytes,
        })
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends whole batches, without an fsync. A failed write is undone, so the call can be
    /// repeated.
    pub fn append(&mut self, batches: &[u8]) -> Result<()> {
        let write_result = self.file.write_all_at(batches, self.bytes);
        let write_result = write_result.inspect_err(|_| drop(self.file.set_len(self.bytes)));
        write_result.map_err(io_fault_mapper("write to", &self.dir))?;
        self.bytes += batches.len() as u64;
        Ok(())
    }

    /// Fsyncs this segment and its directory.
    pub fn make_durable(&self) -> Result<()> {
        let sync_result = self.file.sync_all();
        sync_result.map_err(io_fault_mapper("write to", &self.dir))?;
        atomic::sync_dir(&self.dir)
    }
}

/// A snapshot that is being copied to a temporary file, and is renamed when it is complete. Its
/// content is not checked.
#[derive(Debug)]
pub struct CopiedSnapshot {
    path: PathBuf,
    temporary: RemovablePath,
    file: File,
}

impl CopiedSnapshot {
    /// Creates the temporary file for the snapshot `id` in the partition's directory `dir`.
    pub fn create(dir: &Path, id: OffsetAndEpoch) -> Result<Self> {
        let path = snapshot::path(dir, id);
        let temporary = path.with_extension("checkpoint.part");
        let file = File::create(&temporary).map_err(io_fault_mapper("write to", &temporary))?;
        let temporary = file.removable_path(temporary);
        Ok(Self {
            path,
            temporary,
            file,
        })
    }

    pub fn append(&mut self, bytes: impl Read) -> Result<()> {
        let mut bytes = BufReader::with_capacity(BUFFER_BYTES, bytes);
        let copy_result = io::copy(&mut bytes, &mut self.file);
        copy_result
            .map(drop)
            .map_err(io_fault_mapper("write to", &self.temporary.path))
    }

    /// Fsyncs the file and renames it. After a power cut, the snapshot is either complete or
    /// missing.
    pub fn finish(self) -> Result<()> {
        self.file
            .sync_all()
            .map_err(io_fault_mapper("write to", &self.temporary.path))?;
        self.finish_unsynced()
    }

    /// Renames the file without an fsync, which is enough for a copy that does not outlive its
    /// process.
    pub fn finish_unsynced(self) -> Result<()> {
        let rename_result = fs::rename(&self.temporary.path, &self.path);
        rename_result.map_err(io_fault_mapper("write to", &self.temporary.path))
    }
}

/// Deletes an unfinished snapshot, which must not keep disk space that the log needs.
impl Drop for CopiedSnapshot {
    fn drop(&mut self) {
        // If the snapshot was finished, the temporary file was renamed, and there is nothing to
        // delete.
        let _ = self.temporary.remove();
    }
}
