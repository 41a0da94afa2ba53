//! Creates durable files and directories for the user that runs a node. They can contain secrets,
//! so other users get no access by default.

use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use crate::fault::{IoContext as _, Result};
use crate::fs::{self, File, Mode, atomic};
use crate::listing::sorted_names;

/// The user and the group that run a node.
#[derive(Clone, Copy, Debug)]
pub struct Owner {
    pub user: u32,
    group: u32,
}

impl Owner {
    /// The owner of `path`, or of its nearest ancestor that exists.
    pub fn of(path: &Path) -> Option<Self> {
        let metadata = path.ancestors().find_map(fs::ownership)?;
        Some(Self {
            user: metadata.uid(),
            group: metadata.gid(),
        })
    }

    /// Makes `owner` the owner of `path`. Only root can do that, so for any other user this does
    /// nothing.
    pub(super) fn chown_if_root(owner: Option<Self>, path: &Path) -> Result<()> {
        if rustix::process::geteuid().is_root()
            && let Some(Self { user, group }) = owner
        {
            chown(path, Some(user), Some(group)).context("change the owner of", path)?;
        }
        Ok(())
    }
}

/// Creates `dir` and the missing directories above it, which only their owner can enter.
pub fn create_private_dirs(dir: &Path, owner: Option<Owner>) -> Result<()> {
    let mut path = PathBuf::new();
    for name in dir.components() {
        path.push(name);
        if !fs::exists(&path) {
            fs::create_private_dir(&path).context("create", &path)?;
            Owner::chown_if_root(owner, &path)?;
        }
    }

    // Fsync all ancestors, because an interrupted run may have created some without an fsync.
    atomic::sync_path(dir.parent().unwrap_or(dir))
}

/// Creates a file with mode 0600, writes `bytes`, calls `grant_access` to set its final owner and
/// permissions, and fsyncs it.
pub fn write_private(
    path: &Path,
    bytes: &[u8],
    grant_access: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let mut file = File::open_as(path, Mode::CreateNew(0o600)).context("write", path)?;
    file.write_all(bytes).context("write", path)?;
    grant_access()?;
    file.sync_all().context("write", path)
}

/// Copies the files of the partition's directory `from` durably into the new directory `to`.
pub fn copy_log(from: &Path, to: &Path, owner: Option<Owner>) -> Result<()> {
    create_private_dirs(to, owner)?;
    for name in sorted_names(from)? {
        let source = from.join(&name);
        let copy = to.join(&name);
        if fs::is_file(&source) {
            fs::copy(&source, &copy).context("write", &copy)?;
            // The copy has the mode of its source, which may be read-only.
            fs::set_mode(&copy, 0o640).context("write", &copy)?;
            Owner::chown_if_root(owner, &copy)?;
            let file = File::open(&copy).context("write", &copy)?;
            file.sync_all().context("write", &copy)?;
        }
    }
    atomic::sync_dir(to)
}

/// The first unused path in `dir` whose name is `prefix` followed by a number.
pub(super) fn unused_path(dir: &Path, prefix: &str) -> PathBuf {
    let mut paths = (1..u32::MAX).map(|number| dir.join(format!("{prefix}{number}")));
    let first_unused_path = paths.find(|path| !fs::exists(path) && fs::read_link(path).is_none());
    first_unused_path.unwrap_or_default()
}
