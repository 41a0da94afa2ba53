//! Replaces the metadata log of a node by one that `move` or `recover` has written.
//!
//! A node without a metadata log could start an empty cluster. So the new log is written beside the
//! old one, and the two are swapped atomically. Whichever log is not in use is "parked" in a folder
//! named `__cluster_metadata-N`, like another partition of the metadata topic. The Java controller
//! ignores such a folder, whereas any other unknown folder stops it from starting.

use std::path::{Path, PathBuf};

use rustix::io::Errno;

use super::files::{Owner, copy_log, create_private_dirs, unused_path};
use super::mounts::check_replaceable;
use super::staged::{self, NewConfigFile, StagedConfig};
use crate::fault::{IoContext as _, Result};
use crate::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::formats::quorum_state::QUORUM_STATE_FILE;
use crate::fs::lock::DirLock;
use crate::fs::{self, atomic};
use crate::listing::{PARTITION_DIR, REPLACED_DIR_PREFIX, sorted_names};

/// The name prefix of the folder with the log that is not in use: the new log before the swap, and
/// the old log after it. The name ends with a number from 1 on.
const PARKED_LOG_PREFIX: &str = "__cluster_metadata-";

/// Everything that `kraftd apply` writes for one node. A part that is `None` stays as it is, but is
/// fsynced, because an interrupted run may have written it.
pub struct Replacement<'a> {
    /// The node's metadata log directory.
    pub root: &'a Path,
    /// The path of the node's `server.properties` with symlinks resolved, so that the new file
    /// replaces the symlink's target and not the symlink.
    pub config_path: &'a Path,
    pub owner: Option<Owner>,
    /// The partition's directory with the new log, of which the node gets a copy.
    pub new_log_dir: Option<&'a Path>,
    /// Whether to delete the node's `quorum-state`.
    pub deletes_quorum_state: bool,
    /// The node's new `meta.properties`.
    pub new_meta_properties: Option<&'a MetaProperties>,
    /// The node's new `server.properties`.
    pub new_config: Option<NewConfigFile>,
}

/// The paths at which the replaced log and the replaced `server.properties` are kept.
pub struct ReplacedPaths {
    /// The directories that keep replaced logs: the node's old log, and any logs that an
    /// interrupted run left behind.
    pub logs: Vec<PathBuf>,
    /// The copy of the old `server.properties`, if it was replaced.
    pub config_copy: Option<PathBuf>,
}

impl Replacement<'_> {
    /// Replaces the node's files durably. The log is replaced before `server.properties`, because a
    /// crash in between then leaves the new log with the old config, which is harmless.
    pub fn write(&self) -> Result<ReplacedPaths> {
        self.check_mounts()?;
        create_private_dirs(self.root, self.owner)?;
        let _lock = DirLock::acquire(self.root)?;

        staged::remove_temporaries(self.config_path);
        let stage_config = |file| StagedConfig::write(self.config_path, file, self.owner);
        let staged_config = self.new_config.as_ref().map(stage_config).transpose()?;

        let logs = self.write_directory()?;
        let file = staged_config
            .map(StagedConfig::finish)
            .transpose()?
            .flatten();
        atomic::sync_path(self.config_path.parent().unwrap_or(self.config_path))?;
        Ok(ReplacedPaths {
            logs,
            config_copy: file,
        })
    }

    /// Refuses to begin if a path to replace is a mount point. Its rename would fail halfway, and
    /// leave the node with only a part of the changes.
    fn check_mounts(&self) -> Result<()> {
        let replaced_paths = [
            self.new_config
                .as_ref()
                .map(|_| self.config_path.to_path_buf()),
            self.new_log_dir.map(|_| self.root.join(PARTITION_DIR)),
            self.new_meta_properties
                .map(|_| self.root.join(META_PROPERTIES_FILE)),
        ];
        let mut paths = replaced_paths.iter().flatten();
        paths.try_for_each(|path| check_replaceable(path))
    }

    /// Makes the changes in the metadata log directory. Returns the paths of the kept logs.
    fn write_directory(&self) -> Result<Vec<PathBuf>> {
        let root = self.root;
        let live_log_dir = root.join(PARTITION_DIR);
        if let Some(source_dir) = self.new_log_dir {
            replace_log(root, source_dir, self.owner)?;
        }
        atomic::sync_dir(root)?;

        if self.deletes_quorum_state {
            atomic::remove(&live_log_dir.join(QUORUM_STATE_FILE))?;
        }
        if let Some(identity) = self.new_meta_properties {
            let path = root.join(META_PROPERTIES_FILE);
            identity.write(&path)?;
            Owner::chown_if_root(self.owner, &path)?;
        }

        let kept_log_dirs = keep_parked_logs(root)?;
        atomic::sync_dir(&live_log_dir)?;
        atomic::sync_dir(root).map(|()| kept_log_dirs)
    }
}

/// Copies the log in `source_dir` beside the node's log, and swaps the two.
fn replace_log(root: &Path, source_dir: &Path, owner: Option<Owner>) -> Result<()> {
    let live_log_dir = root.join(PARTITION_DIR);
    let new_log_dir = prepare_dir_for_copy(root, source_dir, owner)?;
    if let Err(fault) = copy_log(source_dir, &new_log_dir, owner) {
        // Delete the partial copy, in case the disk is full. Ignore a failure to delete it, and
        // report why the copy failed.
        let _ = fs::remove_dir_all(&new_log_dir);
        return Err(fault);
    }

    // The copy is private, but readers in the node's group must keep their access.
    let has_log = fs::exists(&live_log_dir);
    fs::share_with_group_like(&new_log_dir, if has_log { &live_log_dir } else { root });

    let exchange_result = fs::exchange(&new_log_dir, &live_log_dir);
    let swap_result = match exchange_result.as_ref().map_err(Errno::from_io_error) {
        Err(_) if !fs::exists(&live_log_dir) => fs::rename(&new_log_dir, &live_log_dir),
        // Some file systems, such as NFS, cannot swap atomically, so it takes two renames.
        Err(Some(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP)) => {
            fs::rename(&live_log_dir, &unused_path(root, PARKED_LOG_PREFIX))
                .and_then(|()| fs::rename(&new_log_dir, &live_log_dir))
        }
        _ => exchange_result,
    };
    swap_result.context("replace", &live_log_dir)
}

/// Returns the directory into which to copy `source_dir`. It reuses and empties a copy that an
/// interrupted run has left, and otherwise picks an unused name.
fn prepare_dir_for_copy(root: &Path, source_dir: &Path, owner: Option<Owner>) -> Result<PathBuf> {
    let Some(dir) = parked_logs(root)?
        .into_iter()
        .find(|dir| is_copy(dir, source_dir))
    else {
        return Ok(unused_path(root, PARKED_LOG_PREFIX));
    };
    for name in sorted_names(&dir)? {
        atomic::remove(&dir.join(name))?;
    }
    Owner::chown_if_root(owner, &dir).map(|()| dir)
}

/// Whether `dir` is a complete or partial copy of `source_dir`, so that deleting it loses nothing.
/// A power cut can leave zeros in place of any bytes.
fn is_copy(dir: &Path, source_dir: &Path) -> bool {
    let is_partial_copy = |name: &String| {
        let read = |parent: &Path| fs::read(&parent.join(name));
        let files = read(source_dir).and_then(|original_bytes| Ok((read(dir)?, original_bytes)));
        files.is_ok_and(|(copied_bytes, original_bytes)| {
            let mut byte_pairs = copied_bytes.iter().zip(&original_bytes);
            copied_bytes.len() <= original_bytes.len()
                && byte_pairs.all(|(copied, original)| copied == original || *copied == 0)
        })
    };

    // If `dir` is a symbolic link, its files could be those of `source_dir` itself.
    fs::read_link(dir).is_none()
        && sorted_names(dir).is_ok_and(|files| files.iter().all(is_partial_copy))
}

/// The parked logs in `root`: the folders `__cluster_metadata-N` with N from 1 on, which the node
/// does not use.
fn parked_logs(root: &Path) -> Result<Vec<PathBuf>> {
    let parked_names = sorted_names(root)?.into_iter().filter(|name| {
        let number = name.strip_prefix(PARKED_LOG_PREFIX).map(str::parse::<u32>);
        matches!(number, Some(Ok(1..)))
    });
    Ok(parked_names.map(|name| root.join(name)).collect())
}

/// Moves each parked log (the replaced log, or one left by an interrupted run) to a `replaced-N`
/// folder inside the partition's directory. Returns the new paths.
fn keep_parked_logs(root: &Path) -> Result<Vec<PathBuf>> {
    let live_log_dir = root.join(PARTITION_DIR);
    let mut kept_log_dirs = Vec::new();
    for parked_dir in parked_logs(root)? {
        let target = unused_path(&live_log_dir, REPLACED_DIR_PREFIX);
        fs::rename(&parked_dir, &target).context("rename", &parked_dir)?;
        kept_log_dirs.push(target);
    }
    Ok(kept_log_dirs)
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
                config_path: &config,
                owner: None,
                new_log_dir: Some(&log),
                deletes_quorum_state: false,
                new_meta_properties: None,
                new_config: file,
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
