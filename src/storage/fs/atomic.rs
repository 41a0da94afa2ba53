//! Crash-safe file operations: atomic replacement, fsyncs of directories, and reads that accept
//! only regular files.

use std::io::{ErrorKind, Read as _, Write as _};
use std::path::Path;

use super::file::File;
use super::mounted::{Kind, Mode};
use super::paths;
use crate::fault::{FaultKind, IoContext as _, Result, StorageFault};

/// Replaces the file at `path` atomically and durably: writes a temporary file, fsyncs it, renames
/// it, and fsyncs the directory. As in Kafka, the temporary name ends with `.tmp`.
///
/// # Errors
/// When any of these fails; the old file is then intact.
pub fn replace(path: &Path, bytes: &[u8]) -> Result<()> {
    replace_with(path, |file| file.write_all(bytes)).map(drop)
}

/// Like [`replace`], with the content from `write`. Returns the open file.
pub(crate) fn replace_with(
    path: &Path,
    write: impl FnOnce(&mut File) -> std::io::Result<()>,
) -> Result<File> {
    let temporary = path.with_added_extension("tmp");

    let mut file =
        File::open_as(&temporary, Mode::Truncate(0o644)).context("create", &temporary)?;
    write(&mut file).context("write", &temporary)?;
    file.sync_all().context("sync", &temporary)?;

    paths::rename(&temporary, path).context("rename", &temporary)?;
    sync_parent(path).map(|()| file)
}

/// Fsyncs the directory, which makes the creation, renaming and deletion of its files durable.
#[track_caller]
pub(crate) fn sync_dir(dir: &Path) -> Result<()> {
    let file = File::open(dir).context("fsync directory", dir)?;
    file.sync_all().context("fsync directory", dir)
}

/// Fsyncs the parent directory of `path`, which makes the file's name durable.
#[track_caller]
pub fn sync_parent(path: &Path) -> Result<()> {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => sync_dir(dir),
        _ => sync_dir(Path::new(".")),
    }
}

/// Fsyncs `dir` and its ancestors on the same file system, so that the whole path is durable. Skips
/// directories that cannot be fsynced at all, such as those that this user may not read.
#[track_caller]
pub(crate) fn sync_path(dir: &Path) -> Result<()> {
    use ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    let mut first_device = None;
    for dir in dir.ancestors() {
        let dir = if dir.is_empty() { Path::new(".") } else { dir };
        let device = match paths::metadata(dir) {
            Err(error) if error.kind() == PermissionDenied => continue,
            metadata => metadata.context("read", dir)?.device,
        };
        if *first_device.get_or_insert(device) != device {
            break;
        }

        // Use `match` rather than `and_then`, because `#[track_caller]` does not reach into a
        // closure.
        let sync_result = match File::open(dir) {
            Ok(dir_file) => dir_file.sync_all(),
            Err(error) => Err(error),
        };
        match sync_result.as_ref().map_err(std::io::Error::kind) {
            Err(InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported) => {}
            _ => sync_result.context("fsync directory", dir)?,
        }
    }
    Ok(())
}

/// Deletes a file if it exists.
pub fn remove(path: &Path) -> Result<()> {
    match paths::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other.context("delete", path),
    }
}

/// Whether a regular file is at `path`. Callers check this before opening it, because opening a
/// pipe would block and reading a device might never end.
///
/// # Errors
/// `Damaged` if `path` is another type of entry, or a symbolic link without a target.
pub fn is_file(path: &Path) -> Result<bool> {
    let kind = match paths::metadata(path) {
        Ok(metadata) => metadata.kind,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let Some(target) = paths::read_link(path) else {
                return Ok(false);
            };
            let message = format!("{} is a broken link", path.display());
            let help = format!("restore {}, or mount its file system.", target.display());
            return Err(StorageFault::new(FaultKind::Damaged, path, message).with_help(help));
        }
        Err(error) => return Err(error).context("read", path),
    };

    let description = match kind {
        Kind::File => return Ok(true),
        Kind::Directory => "a directory",
        Kind::Pipe => "a pipe",
        Kind::Socket => "a socket",
        Kind::Device => "a device",
    };
    let message = format!("{} is {description} instead of a file", path.display());
    Err(StorageFault::new(FaultKind::Damaged, path, message).with_help("remove or rename it."))
}

/// Opens a regular file for reading; `None` if it does not exist. See [`is_file`].
pub(crate) fn open_if_present(path: &Path) -> Result<Option<File>> {
    if !is_file(path)? {
        return Ok(None);
    }
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some).context("open", path),
    }
}

/// The first `limit` bytes of a regular file; `None` if it does not exist.
pub fn read_small(path: &Path, limit: u64) -> Result<Option<Vec<u8>>> {
    let Some(file) = open_if_present(path)? else {
        return Ok(None);
    };
    let mut bytes = Vec::new();
    file.take(limit)
        .read_to_end(&mut bytes)
        .context("read", path)?;
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::tests::NOT_FILES;

    #[test]
    fn replaced_file_is_complete_without_temporary() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("quorum-state");
        replace(&path, b"one").unwrap();
        replace(&path, b"two").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn failed_replacement_keeps_old_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("quorum-state");
        replace(&path, b"one").unwrap();
        fs::create_dir(dir.path().join("quorum-state.tmp")).unwrap();
        let fault = replace(&path, b"two").unwrap_err();
        assert!(fault.to_string().contains("quorum-state.tmp"), "{fault}");
        assert_eq!(fs::read(&path).unwrap(), b"one");
    }

    #[test]
    fn only_regular_files_are_opened() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for (words, create) in NOT_FILES {
            create(&path);
            let fault = open_if_present(&path).unwrap_err();
            assert_eq!(fault.kind, FaultKind::Damaged, "{fault}");
            assert!(fault.to_string().contains(words), "{fault}");
            drop(fs::remove_file(&path).or_else(|_| fs::remove_dir(&path)));
        }
        assert!(open_if_present(&path).unwrap().is_none());
        assert!(read_small(&path, 10).unwrap().is_none());
        remove(&path).unwrap();
    }
}
