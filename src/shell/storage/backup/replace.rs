//! Replaces the metadata log of a node by one that `move` or `recover` has written.
//!
//! A node without a metadata log can start an empty cluster. So the new log is written beside the
//! old one, and both change places in one step. Meanwhile a log has the name of a further partition
//! of the metadata topic, which Java ignores. It refuses to start with other unknown folders.

use std::fs::{self, DirBuilder, File, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::atomic;
use crate::storage::listing::{PARTITION_DIR, REPLACED, names};

/// The name of a log that is not in its place, before a number from 1.
const WAITING: &str = "__cluster_metadata-";

/// The user and the group that run a node.
#[derive(Clone, Copy, Debug)]
pub struct Owner {
    pub user: u32,
    group: u32,
}

impl Owner {
    /// Of `path`, or of the nearest directory above it that exists.
    pub fn of(path: &Path) -> Option<Self> {
        let found = path.ancestors().find_map(|path| path.metadata().ok())?;
        let (user, group) = (found.uid(), found.gid());
        Some(Self { user, group })
    }

    /// Only root can give a file away. Another user keeps it.
    pub fn give(owner: Option<Self>, path: &Path) -> Result<()> {
        match owner.filter(|_| rustix::process::geteuid().is_root()) {
            Some(Self { user, group }) => {
                chown(path, Some(user), Some(group)).context("change the owner of", path)
            }
            None => Ok(()),
        }
    }
}

/// Creates `dir` and the missing directories above it, which only their owner can enter.
pub fn create_private(dir: &Path, owner: Option<Owner>) -> Result<()> {
    let missing = dir
        .ancestors()
        .take_while(|path| *path != "" && !path.exists());
    for path in Vec::from_iter(missing).into_iter().rev() {
        let created = DirBuilder::new().mode(0o700).create(path);
        created.context("create", path)?;
        Owner::give(owner, path)?;
        atomic::sync_parent(path)?;
    }
    Ok(())
}

/// Copies the files of the partition's directory `from` durably into the new directory `to`.
pub fn copy_log(from: &Path, to: &Path, owner: Option<Owner>) -> Result<()> {
    create_private(to, owner)?;
    for name in names(from)? {
        let (source, copy) = (from.join(&name), to.join(&name));
        if source.is_file() {
            let copied = fs::copy(&source, &copy).and_then(|_| {
                // The folder may be read-only.
                fs::set_permissions(&copy, Permissions::from_mode(0o644))?;
                File::open(&copy)?.sync_all()
            });
            copied.context("write", &copy)?;
            Owner::give(owner, &copy)?;
        }
    }
    atomic::sync_dir(to)
}

/// Gives the log directory `root` a copy of the partition's directory `from`. Call [`keep_old`]
/// afterwards.
pub fn replace_log(root: &Path, from: &Path, owner: Option<Owner>) -> Result<()> {
    let (live, new) = (root.join(PARTITION_DIR), free_name(root, WAITING));
    if let Err(fault) = copy_log(from, &new, owner) {
        // A full disk needs that space back. The fault above is the one to report.
        let _ = fs::remove_dir_all(&new);
        return Err(fault);
    }
    let swapped = match renameat_with(CWD, &new, CWD, &live, RenameFlags::EXCHANGE) {
        Err(_) if !live.exists() => fs::rename(&new, &live),
        // As on NFS.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            fs::rename(&live, free_name(root, WAITING)).and_then(|()| fs::rename(&new, &live))
        }
        other => other.map_err(Into::into),
    };
    swapped.context("replace", &live)?;
    atomic::sync_dir(root)
}

/// Moves the replaced log, and what an interrupted run has left, into the partition's directory.
/// Returns their new paths.
pub fn keep_old(root: &Path) -> Result<Vec<PathBuf>> {
    let (live, mut kept) = (root.join(PARTITION_DIR), Vec::new());
    for name in names(root)? {
        let number = name.strip_prefix(WAITING).map(str::parse::<u32>);
        if matches!(number, Some(Ok(1..))) {
            let (old, place) = (root.join(name), free_name(&live, REPLACED));
            fs::rename(&old, &place).context("rename", &old)?;
            kept.push(place);
        }
    }
    atomic::sync_dir(&live)?;
    atomic::sync_dir(root).map(|()| kept)
}

/// The first path in `dir` that does not exist, and whose name is `start` and a number.
pub fn free_name(dir: &Path, start: &str) -> PathBuf {
    let mut paths = (1..u32::MAX).map(|number| dir.join(format!("{start}{number}")));
    let free = paths.find(|path| path.symlink_metadata().is_err());
    free.unwrap_or_default()
}
