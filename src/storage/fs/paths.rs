//! The functions of `std::fs` that take a path, on the real file system or on the simulated one
//! that this thread has mounted.

use std::fs::{DirBuilder, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use kraftd_core::types::Timestamp;
use rustix::fs::{Access, CWD, RenameFlags, access, renameat_with};
use tempfile::TempPath;

use super::file::File;
use super::mounted::{Kind, Metadata, mounted_file_system};

pub(crate) fn metadata(path: &Path) -> io::Result<Metadata> {
    match mounted_file_system() {
        None => std::fs::metadata(path).map(Metadata::from),
        Some(fs) => fs.metadata(path),
    }
}

/// The file's modification time. `None` if it is unknown, as always on a simulated file system.
pub(crate) fn modified_time(path: &Path) -> Option<Timestamp> {
    if mounted_file_system().is_some() {
        return None;
    }
    let time = std::fs::metadata(path).ok()?.modified().ok()?;
    let since_epoch = time.duration_since(std::time::UNIX_EPOCH).ok()?;
    since_epoch.as_millis().try_into().ok().map(Timestamp)
}

pub(crate) fn exists(path: &Path) -> bool {
    metadata(path).is_ok()
}

pub(crate) fn is_dir(path: &Path) -> bool {
    metadata(path).is_ok_and(|entry| entry.kind == Kind::Directory)
}

pub fn is_file(path: &Path) -> bool {
    metadata(path).is_ok_and(|entry| entry.kind == Kind::File)
}

/// The target of the symbolic link at `path`. `None` if `path` is not a link.
pub(crate) fn read_link(path: &Path) -> Option<PathBuf> {
    match mounted_file_system() {
        None => std::fs::read_link(path).ok(),
        Some(_) => None,
    }
}

/// The names in `dir`, in any order. Names that are not UTF-8 are left out.
pub(crate) fn read_dir(dir: &Path) -> io::Result<Vec<String>> {
    if let Some(fs) = mounted_file_system() {
        return fs.read_dir(dir);
    }
    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        names.extend(entry?.file_name().into_string());
    }
    Ok(names)
}

/// Checks that this user may list `dir` and create files in it.
pub(crate) fn check_writable(dir: &Path) -> io::Result<()> {
    let needed_access = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
    match mounted_file_system() {
        None => Ok(access(dir, needed_access)?),
        Some(fs) => fs.metadata(dir).map(drop),
    }
}

pub(crate) fn create_dir(dir: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => std::fs::create_dir(dir),
        Some(fs) => fs.create_dir(dir),
    }
}

/// Creates a directory that only this user can enter.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => DirBuilder::new().mode(0o700).create(dir),
        Some(fs) => fs.create_dir(dir),
    }
}

/// The metadata with the owner and the permissions of `path`. `None` if it is unknown, as always on
/// a simulated file system.
pub(crate) fn ownership(path: &Path) -> Option<std::fs::Metadata> {
    if mounted_file_system().is_some() {
        return None;
    }
    path.metadata().ok()
}

pub(crate) fn set_mode(path: &Path, bits: u32) -> io::Result<()> {
    match mounted_file_system() {
        None => std::fs::set_permissions(path, Permissions::from_mode(bits)),
        Some(_) => Ok(()),
    }
}

/// Takes all permissions for `path` from users outside its group, if it exists. A failure only
/// causes a warning: the file may belong to another user, or its file system may have no modes.
pub(crate) fn close_to_others(path: &Path) {
    const OTHERS: u32 = 0o007;
    let Some(metadata) = ownership(path) else {
        return;
    };

    let mode = metadata.permissions().mode();
    if mode & OTHERS != 0
        && let Err(error) = set_mode(path, mode & !OTHERS)
    {
        tracing::warn!(
            "Cannot take the permissions for {} from other users, who may be able to read the \
             secrets in the metadata: {error}",
            path.display()
        );
    }
}

/// Lets the group of `path` read it, and enter it if it is a directory, as far as `model` allows
/// that to the same group. Only readers beside the node need this, so a failure is only a warning.
pub(crate) fn share_with_group_like(path: &Path, model: &Path) {
    const GROUP_READ: u32 = 0o040;
    const GROUP_ENTER: u32 = 0o010;
    let (Some(metadata), Some(model)) = (ownership(path), ownership(model)) else {
        return;
    };

    let enter = if metadata.is_dir() { GROUP_ENTER } else { 0 };
    let missing = model.mode() & !metadata.mode() & (GROUP_READ | enter);
    if missing != 0
        && metadata.gid() == model.gid()
        && let Err(error) = set_mode(path, metadata.mode() | missing)
    {
        tracing::warn!("Cannot let the group read {}: {error}", path.display());
    }
}

pub fn create_dir_all(dir: &Path) -> io::Result<()> {
    let Some(fs) = mounted_file_system() else {
        return std::fs::create_dir_all(dir);
    };
    if is_dir(dir) {
        return Ok(());
    }
    create_dir_all(dir.parent().ok_or(ErrorKind::NotFound)?)?;
    fs.create_dir(dir)
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => std::fs::rename(from, to),
        Some(fs) => fs.rename(from, to),
    }
}

/// Renames a temporary file to `to`. Fails if `to` exists.
pub(crate) fn persist(from: TempPath, to: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => Ok(from.persist_noclobber(to)?),
        Some(_) if exists(to) => Err(ErrorKind::AlreadyExists.into()),
        Some(fs) => fs.rename(&from.keep()?, to),
    }
}

/// Atomically swaps the two paths.
pub(crate) fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?),
        Some(fs) => fs.exchange(one, other),
    }
}

pub(crate) fn remove_dir_all(dir: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => std::fs::remove_dir_all(dir),
        Some(_) => Err(ErrorKind::Unsupported.into()),
    }
}

pub(crate) fn hard_link(from: &Path, to: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => std::fs::hard_link(from, to),
        Some(fs) => fs.hard_link(from, to),
    }
}

pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => std::fs::remove_file(path),
        Some(fs) => fs.remove_file(path),
    }
}

pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    match mounted_file_system() {
        None => std::fs::copy(from, to).map(drop),
        Some(_) => write(to, &read(from)?),
    }
}

pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map(|_| bytes)
}

pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    File::create(path)?.write_all(bytes)
}
