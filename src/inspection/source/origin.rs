//! Where commands and routes read metadata: files, a backup, or the copy of a running cluster.

use std::path::{Path, PathBuf};

use kraftd_common::Failure;
use kraftd_core::types::Offset;
use kraftd_diagnosis::Timeline;
use kraftd_storage::backup::archive;
use kraftd_storage::named::NamedPath;
use tempfile::TempDir;

use super::past::{self, At, ReplayedImage, Target};
use super::timeline;

pub enum Origin {
    Files(PathBuf),
    /// The backup `name`, while it is unpacked in `dir`.
    Unpacked {
        dir: PathBuf,
        name: PathBuf,
    },
    /// A copy of a running cluster's log, which is deleted when this value is dropped.
    Cluster {
        servers: String,
        dir: TempDir,
        committed: Offset,
    },
}

/// A progress callback, which gets the total number of bytes and the number read so far.
type Progress<'a> = &'a mut dyn FnMut(u64, u64);

impl Origin {
    pub fn path(&self) -> &Path {
        match self {
            Self::Files(path) | Self::Unpacked { dir: path, .. } => path,
            Self::Cluster { dir, .. } => dir.path(),
        }
    }

    /// What the user has typed, for messages.
    pub fn name(&self) -> &Path {
        match self {
            Self::Files(name) | Self::Unpacked { name, .. } => name,
            Self::Cluster { servers, .. } => Path::new(servers),
        }
    }

    /// The last offset that a cluster has committed.
    pub const fn committed(&self) -> Option<Offset> {
        match self {
            Self::Files(_) | Self::Unpacked { .. } => None,
            Self::Cluster { committed, .. } => Some(*committed),
        }
    }

    /// The end of the metadata: after all files, or after what the cluster has committed.
    fn end(&self) -> At {
        At(self.committed().map_or(Target::Newest, Target::Offset))
    }

    /// The image at `at`, by default at the end.
    pub fn load(&self, at: Option<At>, progress: Progress<'_>) -> Result<ReplayedImage, Failure> {
        self.read_past(|path| past::load(path, at.unwrap_or_else(|| self.end()), progress))
    }

    /// The image at the end, even if it has a feature level that this release does not know.
    pub fn load_for_diagnosis(&self, progress: Progress<'_>) -> Result<ReplayedImage, Failure> {
        self.read_past(|path| past::load_past_levels(path, self.end(), progress))
    }

    /// The image at the end, with [`ReplayedImage::timeline`] and [`ReplayedImage::changes`].
    pub fn load_with_timeline(&self, progress: Progress<'_>) -> Result<ReplayedImage, Failure> {
        self.read_past(|path| {
            let until = self.committed().map_or(Offset(i64::MAX), Offset::next);

            // The image and the timeline are read at the same time. The end of the image is known
            // only afterwards, so a timeline that ends elsewhere is read again.
            let (past, guess) = std::thread::scope(|scope| {
                let read = || timeline::read(path, until).ok();
                let reader = std::thread::Builder::new().spawn_scoped(scope, read);
                let past = past::load_with_changes(path, self.end(), progress);
                (past, reader.ok().and_then(|thread| thread.join().ok()?))
            });

            let past = past?;
            let is_whole = |timeline: &Timeline| timeline.end() == past.provenance.offset.next();
            let timeline = match guess.filter(is_whole) {
                Some(timeline) => timeline,
                None => timeline::read(path, past.provenance.offset.next())?,
            };
            let timeline = Some(timeline).filter(is_whole).unwrap_or_default();
            Ok(ReplayedImage { timeline, ..past })
        })
    }

    /// Reads an image, and adds how far the cluster has committed, which the files of a copy do not
    /// show.
    fn read_past(
        &self,
        read: impl FnOnce(NamedPath<'_>) -> Result<ReplayedImage, Failure>,
    ) -> Result<ReplayedImage, Failure> {
        let mut past = self.read(read)?;
        past.provenance.committed = self.committed().or(past.provenance.committed);
        Ok(past)
    }

    /// Calls `read` with the files, those in a backup too, and with the name for its messages.
    pub fn read<T, E: From<Failure>>(
        &self,
        read: impl FnOnce(NamedPath<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let files = NamedPath {
            path: self.path(),
            name: self.name(),
        };
        archive::with_unpacked(files, read)
    }
}
