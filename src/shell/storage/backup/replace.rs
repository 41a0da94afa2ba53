//! Replaces the metadata log of a node by one that `move` or `recover` has written.
//!
//! A node without a metadata log can start an empty cluster. So the new log is written beside the
//! old one, and both change places in one step. Meanwhile a log has the name of a further partition
//! of the metadata topic, which Java ignores. It refuses to start with other unknown folders.

use std::path::{Path, PathBuf};

use rustix::io::Errno;

use super::files::{Owner, copy_log, create_private, free_name};
use super::mounts::check_replaceable;
use super::staged::{self, NewFile, Staged};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::storage::formats::quorum_state::QUORUM_STATE_FILE;
use crate::storage::fs::lock::DirLock;
use crate::storage::fs::{self, atomic};
use crate::storage::listing::{PARTITION_DIR, REPLACED, names};

/// The name of a log that is not in its place, before a number from 1.
const WAITING: &str = "__cluster_metadata-";

/// All that `kraftd apply` writes for one node. A part that is `None` stays as it is, but becomes
/// durable: an interrupted run may have written it.
pub struct Replacement<'a> {
    /// The node's metadata log directory.
    pub root: &'a Path,
    /// The node's `server.properties`, without links, so that a link keeps pointing to the file.
    pub config: &'a Path,
    pub owner: Option<Owner>,
    /// The partition's directory of which the node gets a copy.
    pub log: Option<&'a Path>,
    pub forgets_vote: bool,
    pub identity: Option<&'a MetaProperties>,
    pub file: Option<NewFile>,
}

/// Where the replaced files are now.
pub struct Kept {
    /// If there are several, all but the old log are from an interrupted run.
    pub logs: Vec<PathBuf>,
    pub file: Option<PathBuf>,
}

impl Replacement<'_> {
    /// The log is replaced before the file, because an old file is harmless on the new log.
    pub fn write(&self) -> Result<Kept> {
        self.check_mounts()?;
        create_private(self.root, self.owner)?;
        let _lock = DirLock::acquire(self.root)?;
        staged::remove_temporaries(self.config);
        let stage = |file| Staged::write(self.config, file, self.owner);
        let staged = self.file.as_ref().map(stage).transpose()?;
        let logs = self.write_directory()?;
        let file = staged.map(Staged::finish).transpose()?.flatten();
        atomic::sync_path(self.config.parent().unwrap_or(self.config))?;
        Ok(Kept { logs, file })
    }

    /// A rename that fails later would leave the node with a part of the changes.
    fn check_mounts(&self) -> Result<()> {
        let replaced = [
            self.file.as_ref().map(|_| self.config.to_path_buf()),
            self.log.map(|_| self.root.join(PARTITION_DIR)),
            self.identity.map(|_| self.root.join(META_PROPERTIES_FILE)),
        ];
        let mut paths = replaced.iter().flatten();
        paths.try_for_each(|path| check_replaceable(path))
    }

    fn write_directory(&self) -> Result<Vec<PathBuf>> {
        let (root, live) = (self.root, self.root.join(PARTITION_DIR));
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
            Owner::give(self.owner, &path)?;
        }
        let kept = keep_old(root)?;
        atomic::sync_dir(&live)?;
        atomic::sync_dir(root).map(|()| kept)
    }
}

fn replace_log(root: &Path, from: &Path, owner: Option<Owner>) -> Result<()> {
    let (live, new) = (root.join(PARTITION_DIR), place_for_copy(root, from, owner)?);
    if let Err(fault) = copy_log(from, &new, owner) {
        // A full disk needs that space back. The fault above is the one to report.
        let _ = fs::remove_dir_all(&new);
        return Err(fault);
    }
    let exchanged = fs::exchange(&new, &live);
    let swapped = match exchanged.as_ref().map_err(Errno::from_io_error) {
        Err(_) if !fs::exists(&live) => fs::rename(&new, &live),
        // As on NFS.
        Err(Some(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP)) => {
            fs::rename(&live, &free_name(root, WAITING)).and_then(|()| fs::rename(&new, &live))
        }
        _ => exchanged,
    };
    swapped.context("replace", &live)
}

/// Empties the copy of `from` that an interrupted run has left, or else finds a free name.
fn place_for_copy(root: &Path, from: &Path, owner: Option<Owner>) -> Result<PathBuf> {
    let Some(dir) = waiting(root)?.into_iter().find(|dir| is_copy(dir, from)) else {
        return Ok(free_name(root, WAITING));
    };
    for name in names(&dir)? {
        atomic::remove(&dir.join(name))?;
    }
    Owner::give(owner, &dir).map(|()| dir)
}

/// Whether `from` has all that `dir` has. A power cut can leave zeros in the place of any bytes.
fn is_copy(dir: &Path, from: &Path) -> bool {
    let is_part = |name: &String| {
        let read = |parent: &Path| fs::read(&parent.join(name));
        let files = read(from).and_then(|whole| Ok((read(dir)?, whole)));
        files.is_ok_and(|(part, whole)| {
            let mut pairs = part.iter().zip(&whole);
            part.len() <= whole.len() && pairs.all(|(own, right)| own == right || *own == 0)
        })
    };
    // Through a link, the files could be those of `from` itself.
    fs::read_link(dir).is_none() && names(dir).is_ok_and(|all| all.iter().all(is_part))
}

/// The logs that are not in their place.
fn waiting(root: &Path) -> Result<Vec<PathBuf>> {
    let found = names(root)?.into_iter().filter(|name| {
        let number = name.strip_prefix(WAITING).map(str::parse::<u32>);
        matches!(number, Some(Ok(1..)))
    });
    Ok(found.map(|name| root.join(name)).collect())
}

/// Moves the replaced log, and what an interrupted run has left, into the partition's directory.
/// Returns their new paths.
fn keep_old(root: &Path) -> Result<Vec<PathBuf>> {
    let (live, mut kept) = (root.join(PARTITION_DIR), Vec::new());
    for old in waiting(root)? {
        let place = free_name(&live, REPLACED);
        fs::rename(&old, &place).context("rename", &old)?;
        kept.push(place);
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
        create_private(&log, None).unwrap();
        create_private(&inner, None).unwrap();
        fs::write(&config, b"old").unwrap();
        let new = NewFile {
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
                    assert!(names(&inner).is_err());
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
