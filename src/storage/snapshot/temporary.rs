//! An unfinished snapshot file under a temporary name.

use std::path::{Path, PathBuf};

use crate::fault::{IoContext as _, Result};
use crate::fs::{self, File, Mode, RemovablePath, atomic};

/// The path of an unfinished snapshot. Dropping this deletes the file, unless it was finished.
#[derive(Debug)]
pub(super) struct TemporaryFile {
    removable_path: RemovablePath,
    is_finished: bool,
}

impl TemporaryFile {
    /// Creates an empty file at `path`. Deletes a file that a crash may have left there.
    pub(super) fn create(path: PathBuf) -> Result<(Self, File)> {
        atomic::remove(&path)?;
        let file = File::open_as(&path, Mode::CreateNew(fs::FILE_MODE)).context("create", &path)?;
        let temporary = Self {
            removable_path: file.removable_path(path),
            is_finished: false,
        };
        Ok((temporary, file))
    }

    pub(super) fn path(&self) -> &Path {
        &self.removable_path.path
    }

    /// Fsyncs the open temporary `file`, makes it read-only, and renames it to `final_path`. The
    /// caller must fsync the directory. An error leaves no file.
    pub(super) fn finish(mut self, file: &File, final_path: &Path) -> Result<()> {
        make_durable(file, self.path())?;
        file.make_read_only()
            .context("make read-only", self.path())?;
        fs::rename(self.path(), final_path).context("rename", self.path())?;
        self.is_finished = true;
        Ok(())
    }
}

/// Fsyncs what was written to an unfinished snapshot so far.
pub(super) fn make_durable(file: &File, path: &Path) -> Result<()> {
    file.sync_all().context("sync", path)
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if !self.is_finished {
            // If this fails, the next start deletes the file.
            drop(self.removable_path.remove());
        }
    }
}
