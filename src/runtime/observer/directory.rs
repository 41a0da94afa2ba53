//! The directory of an observer. A marker file distinguishes it from the directory of a broker or
//! controller, which an observer never changes.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::anyhow;
use kraftd_config::HostPort;
use kraftd_core::types::{NodeId, Uuid};
use kraftd_storage::MetaProperties;
use kraftd_storage::directory::{PARTITION_DIR, random_id};
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::formats::quorum_state::QUORUM_STATE_FILE;
use kraftd_storage::fs::lock::DirLock;
use kraftd_storage::reader::Source;

use crate::inspection::http::TOKEN_FILE;

/// The file that marks the directory of an observer. It lists the known controllers, a host and a
/// port in each line.
const MARKER_FILE: &str = "kraftd-observer";
/// Where a log is downloaded, until it is complete.
const DOWNLOAD_DIR: &str = "kraftd-download";
/// The files that a directory may have and still count as empty.
const IGNORED_FILES: [&str; 3] = [".lock", "lost+found", TOKEN_FILE];

/// A random id far above those that operators and their tools give to nodes.
pub(super) fn new_node_id() -> NodeId {
    let random = Uuid::new_v4().as_fields().0 % 100_000_000;
    NodeId(NodeId::FIRST_OBSERVER.0 + random.cast_signed())
}

/// A directory that is new, empty, or was made by an observer.
pub(super) struct ObserverDir<'a>(&'a Path);

impl<'a> ObserverDir<'a> {
    /// Checks that an observer may use `dir`, and changes nothing. `foreign` are log directories of
    /// another node.
    pub(super) fn check(dir: &'a Path, foreign: &[PathBuf]) -> anyhow::Result<Self> {
        let refuse = |why: String| {
            Err(anyhow!(
                "{} {why}: pass a new or empty directory with --dir",
                dir.display()
            ))
        };

        let real = real_path(dir);
        let foreign: Vec<PathBuf> = foreign.iter().map(|other| real_path(other)).collect();
        let is_of_node =
            |dir: &&Path| foreign.iter().any(|other| other == dir) || is_formatted_for_node(dir);
        if let Some(owner) = real.ancestors().find(is_of_node) {
            return refuse(format!(
                "belongs to the broker or controller with the log directory {}",
                owner.display()
            ));
        }

        let is_ignored =
            |entry: fs::DirEntry| IGNORED_FILES.iter().any(|name| entry.file_name() == *name);
        let is_empty = match fs::read_dir(&real) {
            Ok(entries) => entries.flatten().all(is_ignored),
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => return refuse(format!("cannot be read ({error})")),
        };
        if !is_empty && !real.join(MARKER_FILE).exists() {
            return refuse("has files that `kraftd observe` did not write".to_owned());
        }
        Ok(Self(dir))
    }

    /// The content of `meta.properties`; `None` for a new directory.
    pub(super) fn identity(&self) -> anyhow::Result<Option<MetaProperties>> {
        Ok(MetaProperties::read(&self.0.join(META_PROPERTIES_FILE))?)
    }

    /// The addresses of the controllers that the last run has saved in the marker file.
    pub(super) fn controllers(&self) -> Vec<HostPort> {
        let text = fs::read_to_string(self.0.join(MARKER_FILE)).unwrap_or_default();
        let parse = |line: &str| {
            let (host, port) = line.split_once(' ')?;
            Some(HostPort {
                host: host.to_owned(),
                port: port.parse().ok()?,
            })
        };
        text.lines().filter_map(parse).collect()
    }

    /// Creates the directory, its marker file, an empty log and `meta.properties`, as far as they
    /// are missing. Only the owner can enter a new directory, because the log has secrets.
    pub(super) fn prepare(
        &self,
        cluster_id: &str,
        id: NodeId,
        controllers: &[HostPort],
    ) -> anyhow::Result<()> {
        let created = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.0);
        created.map_err(|error| self.write_error(&error))?;
        let _lock = DirLock::acquire(self.0)?;
        self.discard_download();

        let lines = controllers
            .iter()
            .map(|server| format!("{} {}\n", server.host, server.port));
        let marked = fs::write(self.0.join(MARKER_FILE), lines.collect::<String>());
        marked
            .and_then(|()| self.create_log())
            .map_err(|error| self.write_error(&error))?;

        if self.identity()?.is_some() {
            return Ok(());
        }
        let identity = MetaProperties::new(cluster_id.to_owned(), id, random_id());
        Ok(identity.write(&self.0.join(META_PROPERTIES_FILE))?)
    }

    /// Replaces log and snapshots with an empty log.
    pub(super) fn clear(&self) -> anyhow::Result<()> {
        let _lock = DirLock::acquire(self.0)?;
        let removed = fs::remove_dir_all(self.0.join(PARTITION_DIR));
        removed
            .and_then(|()| self.create_log())
            .map_err(|error| self.write_error(&error))
    }

    /// Whether there is neither a record nor a snapshot.
    pub(super) fn is_empty(&self) -> bool {
        Source::open(self.0).is_ok_and(|source| !source.has_records())
    }

    /// Whether a run with `--source` has written this log. Such a run stores neither the
    /// controllers' addresses nor a `quorum-state` file.
    pub(super) fn was_copied_from_files(&self) -> bool {
        let state = self.0.join(PARTITION_DIR).join(QUORUM_STATE_FILE);
        !self.is_deleted() && !state.exists() && self.controllers().is_empty()
    }

    /// Replaces the log with the one that `write` puts into an empty directory, unless that fails.
    pub(super) async fn replace_log<T>(
        &self,
        write: impl AsyncFnOnce(&Path) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let _lock = DirLock::acquire(self.0)?;
        self.discard_download();

        let new = self.0.join(DOWNLOAD_DIR);
        let partition = self.0.join(PARTITION_DIR);
        let created = fs::DirBuilder::new().mode(0o700).create(&new);
        created.map_err(|error| self.write_error(&error))?;
        let written = write(&new).await.inspect_err(|_| self.discard_download())?;

        let moved = fs::remove_dir_all(&partition).and_then(|()| fs::rename(new, partition));
        moved.map_err(|error| self.write_error(&error))?;
        Ok(written)
    }

    fn discard_download(&self) {
        // The error is ignored, because usually there is no unfinished download.
        let _ = fs::remove_dir_all(self.0.join(DOWNLOAD_DIR));
    }

    pub(super) fn is_deleted(&self) -> bool {
        !self.0.join(PARTITION_DIR).exists()
    }

    fn create_log(&self) -> io::Result<()> {
        if !self.is_deleted() {
            return Ok(());
        }
        let partition = self.0.join(PARTITION_DIR);
        fs::DirBuilder::new().mode(0o700).create(&partition)?;
        fs::write(partition.join(format!("{:020}.log", 0)), [])
    }

    fn write_error(&self, error: &io::Error) -> anyhow::Error {
        anyhow!("Cannot write to {}: {error}", self.0.display())
    }
}

/// Whether `dir` belongs to a broker or controller. The marker file alone proves nothing: the
/// directory may have been formatted for a node since.
fn is_formatted_for_node(dir: &Path) -> bool {
    let file = dir.join(META_PROPERTIES_FILE);
    let id = || MetaProperties::read(&file).ok()??.node_id;
    file.exists() && (!dir.join(MARKER_FILE).exists() || id() < Some(NodeId::FIRST_OBSERVER))
}

/// The absolute path without links, also if its end does not exist yet.
fn real_path(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    let mut real = PathBuf::new();
    for part in absolute.components() {
        match part {
            std::path::Component::ParentDir => drop(real.pop()),
            part => real.push(part),
        }
        real = real.canonicalize().unwrap_or(real);
    }
    real
}
