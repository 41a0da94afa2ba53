//! Replaces the metadata log of a node by one that `move` or `recover` has written.
//!
//! A node without a metadata log could start an empty cluster. So the new log is written beside the
//! old one, and the two are swapped atomically. The log that is not in place is named like a
//! further partition of the metadata topic. The Java controller ignores such a folder, but refuses
//! to start with other unknown ones.

use std::path::{Path, PathBuf};

use rustix::io::Errno;

use super::files::{Owner, copy_log, create_private_dirs, unused_path};
use super::mounts::check_replaceable;
use super::staged::{self, NewConfigFile, StagedConfig};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::storage::formats::quorum_state::QUORUM_STATE_FILE;
use crate::storage::fs::lock::DirLock;
use crate::storage::fs::{self, atomic};
use crate::storage::listing::{PARTITION_DIR, REPLACED_DIR_PREFIX, sorted_names};

/// The name prefix of a log that is not in place: the new one before the swap, and the old one
/// after it. A number from 1 on follows.
const PARKED_LOG_PREFIX: &str = "__cluster_metadata-";

/// Everything that `kraftd apply` writes for one node. A part that is `None` stays as it is, but is
/// fsynced, because an interrupted run may have written it.
pub struct Replacement<'a> {
    /// The node's metadata log directory.
    pub root: &'a Path,
    /// The path of the node's `server.properties` with links resolved, so that a link keeps
    /// pointing to the file.
    pub config: &'a Path,
    pub owner: Option<Owner>,
    /// The partition's directory with the new log, of which the node gets a copy.
    pub log: Option<&'a Path>,
    /// Whether to delete the node's `quorum-state`.
    pub forgets_vote: bool,
    /// The node's new `meta.properties`.
    pub identity: Option<&'a MetaProperties>,
    /// The node's new `server.properties`.
    pub file: Option<NewConfigFile>,
}

/// The paths at which the replaced log and the replaced `server.properties` are kept.
pub struct ReplacedPaths {
    /// The kept logs. If there are several, all but the node's old log are left from an interrupted
    /// run.
    pub logs: Vec<PathBuf>,
    /// The copy of the old `server.properties`, if it was replaced.
    pub file: Option<PathBuf>,
}

impl Replacement<'_> {
    /// Replaces the node's files durably. The log comes before `server.properties`, because the old
    /// config is harmless with the new log.
    pub fn write(&self) -> Result<ReplacedPaths> {
        self.check_mounts()?;
        create_private_dirs(self.root, self.owner)?;
        let _lock = DirLock::acquire(self.root)?;

        staged::remove_temporaries(self.config);
        let stage = |file| StagedConfig::write(self.config, file, self.owner);
        let staged = self.file.as_ref().map(stage).transpose()?;

        let logs = self.write_directory()?;
        let file = staged.map(StagedConfig::finish).transpose()?.flatten();
        atomic::sync_path(self.config.parent().unwrap_or(self.config))?;
        Ok(ReplacedPaths { logs, file })
    }

    /// Refuses to begin if a path to replace is a mount point. Its rename would fail halfway, and
    /// leave the node with only a part of the changes.
    fn check_mounts(&self) -> Result<()> {
        let replaced = [
            self.file.as_ref().map(|_| self.config.to_path_buf()),
            self.log.map(|_| self.root.join(PARTITION_DIR)),
            self.identity.map(|_| self.root.join(META_PROPERTIES_FILE)),
        ];
        let mut paths = replaced.iter().flatten();
        paths.try_for_each(|path| check_replaceable(path))
    }

    /// Makes the changes in the metadata log directory. Returns the paths of the kept logs.
    fn write_directory(&self) -> Result<Vec<PathBuf>> {
        let root = self.root;
        let live = root.join(PARTITION_DIR);
        if let Some(from) = self.log {
            replace_log(root, from, self.owner)?;
        }
        atomic::sync_dir(root)?;

        if self.forgets_vote {
            atomic::remove(&live.join(QUORUM_STATE_FILE))?;
        }
        if let Some(identity) = self.identity {
            let path = root.join(META_PROPERTIES_FILE);
            identity.write(&path)?;
            Owner::chown_if_root(self.owner, &path)?;
        }

        let kept = keep_parked_logs(root)?;
        atomic::sync_dir(&live)?;
        atomic::sync_dir(root).map(|()| kept)
    }
}

/// Copies the log in `from` beside the node's log, and swaps the two.
fn replace_log(root: &Path, from: &Path, owner: Option<Owner>) -> Result<()> {
    let live = root.join(PARTITION_DIR);
    let new = prepare_dir_for_copy(root, from, owner)?;
    if let Err(fault) = copy_log(from, &new, owner) {
        // Delete the partial copy, in case the disk is full. The error of the copy is the one to
        // report.
        let _ = fs::remove_dir_all(&new);
        return Err(fault);
    }

    let exchanged = fs::exchange(&new, &live);
    let swapped = match exchanged.as_ref().map_err(Errno::from_io_error) {
        Err(_) if !fs::exists(&live) => fs::rename(&new, &live),
        // Some file systems, such as NFS, cannot swap atomically, so it takes two renames.
        Err(Some(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP)) => {
            fs::rename(&live, &unused_path(root, PARKED_LOG_PREFIX))
                .and_then(|()| fs::rename(&new, &live))
        }
        _ => exchanged,
    };
    swapped.context("replace", &live)
}

/// Returns the directory into which to copy `from`. It reuses and empties a copy that an
/// interrupted run has left, and otherwise picks an unused name.
fn prepare_dir_for_copy(root: &Path, from: &Path, owner: Option<Owner>) -> Result<PathBuf> {
    let Some(dir) = parked_logs(root)?
        .into_iter()
        .find(|dir| is_copy(dir, from))
    else {
        return Ok(unused_path(root, PARKED_LOG_PREFIX));
    };
    for name in sorted_names(&dir)? {
        atomic::remove(&dir.join(name))?;
    }
    Owner::chown_if_root(owner, &dir).map(|()| dir)
}

/// Whether `dir` is a complete or partial copy of `from`, so that deleting it loses nothing. A
/// power cut can leave zeros in place of any bytes.
fn is_copy(dir: &Path, from: &Path) -> bool {
    let is_partial_copy = |name: &String| {
        let read = |parent: &Path| fs::read(&parent.join(name));
        let files = read(from).and_then(|whole| Ok((read(dir)?, whole)));
        files.is_ok_and(|(part, whole)| {
            let mut pairs = part.iter().zip(&whole);
            part.len() <= whole.len()
                && pairs.all(|(copied, original)| copied == original || *copied == 0)
        })
    };

    // If `dir` is a symbolic link, its files could be those of `from` itself.
    fs::read_link(dir).is_none()
        && sorted_names(dir).is_ok_and(|files| files.iter().all(is_partial_copy))
}

/// The logs in `root` that are not in place, named `__cluster_metadata-N` with N from 1 on.
fn parked_logs(root: &Path) -> Result<Vec<PathBuf>> {
    let parked = sorted_names(root)?.into_iter().filter(|name| {
        let number = name.strip_prefix(PARKED_LOG_PREFIX).map(str::parse::<u32>);
        matches!(number, Some(Ok(1..)))
    });
    Ok(parked.map(|name| root.join(name)).collect())
}

/// Moves the replaced log, and what an interrupted run has left, into the partition's directory.
/// Returns their new paths.
fn keep_parked_logs(root: &Path) -> Result<Vec<PathBuf>> {
    let live = root.join(PARTITION_DIR);
    let mut kept = Vec::new();
    for old in parked_logs(root)? {
        let target = unused_path(&live, REPLACED_DIR_PREFIX);
        fs::rename(&old, &target).context("rename", &old)?;
        kept.push(target);
    }
    Ok(kept)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

    use super::*;

    /// Permissions then bind this thread, even if root runs the test.
    fn drop_privileges() {
        let mut sets = capabilities(None).unwrap();
        sets.effective = CapabilitySet::empty();
        set_capabilities(None, sets).unwrap();
    }

    #[test]
    fn folder_that_this_user_cannot_sync_stops_no_run() {
        let dir = tempfile::tempdir().unwrap();
        let [root, log, outer] = ["data/.", "a/../log", "etc"].map(|name| dir.path().join(name));
        let (inner, config) = (outer.join("kafka"), outer.join("kafka/server.properties"));
        create_private_dirs(&log, None).unwrap();
        create_private_dirs(&inner, None).unwrap();
        fs::write(&config, b"old").unwrap();
        let new = NewConfigFile {
            bytes: b"new".to_vec(),
            has_new_secret: false,
        };
        for (closed, mode, file) in [(&inner, 0o300, Some(new)), (&outer, 0, None)] {
            let replacement = Replacement {
                root: &root,
                config: &config,
                owner: None,
                log: Some(&log),
                forgets_vote: false,
                identity: None,
                file,
            };
            fs::set_mode(closed, mode).unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    drop_privileges();
                    assert!(sorted_names(&inner).is_err());
                    replacement.write().unwrap();
                });
            });
            fs::set_mode(closed, 0o700).unwrap();
            assert_eq!(fs::read(&config).unwrap(), b"new");
        }
    }

    #[test]
    fn only_a_part_of_the_new_log_counts_as_a_copy() {
        let [dir, from] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (dir, from) = (dir.path(), from.path());
        fs::write(&from.join("log"), b"abc").unwrap();
        assert!(is_copy(dir, from));
        for (name, bytes, expected) in [
            ("log", "abx", false),
            ("log", "abcd", false),
            ("log", "a\0c", true),
            ("log", "ab", true),
            ("other", "", false),
        ] {
            fs::write(&dir.join(name), bytes.as_bytes()).unwrap();
            assert_eq!(is_copy(dir, from), expected, "{name}: {bytes:?}");
        }
    }
}
