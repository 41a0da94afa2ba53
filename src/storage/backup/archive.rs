//! The backup file: a log directory as a gzipped tar archive. The gzip checksum also protects the
//! small state files that have no checksum themselves.

use std::error::Error;
use std::fs::Permissions;
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use kraftd_common::{Failure, FailureKind};
use tempfile::{NamedTempFile, TempDir};

use crate::fs::{self, File, Mode, atomic};
use crate::named::NamedPath;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The most entries that an archive may have. A backup has fewer than ten.
const ENTRIES_MAX: usize = 100;
/// The maximum size of an unpacked archive. A backup has about 150 bytes for each partition.
const UNPACKED_BYTES_MAX: u64 = 16 << 30;

/// Creates a temporary directory that only this user can enter, because the metadata log has
/// secrets.
pub fn temporary_dir() -> Result<TempDir, Failure> {
    let mut all = temporary_dirs();
    let dir = tempfile::Builder::new()
        .prefix("kraftd-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir();
    let dir = dir.map_err(|error| {
        let text = format!("cannot create a temporary directory, check TMPDIR: {error}");
        FailureKind::Invalid.with(text)
    })?;

    // A command that waits copies the cluster many times.
    all.retain(|path| path.exists());
    all.push(dir.path().to_path_buf());
    Ok(dir)
}

fn temporary_dirs() -> MutexGuard<'static, Vec<PathBuf>> {
    static ALL: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Deletes all directories of [`temporary_dir`], for a process that ends while other threads still
/// use them. A thread that asks for another one then blocks.
pub fn remove_temporary_dirs_at_exit() {
    /// A deletion fails if another thread adds a file meanwhile.
    const ATTEMPTS: usize = 3;

    let all = temporary_dirs();
    for path in all.iter() {
        for _ in 0..ATTEMPTS {
            let _ = std::fs::remove_dir_all(path);
        }
    }
    std::mem::forget(all);
}

/// Packs `dir` into the new file `path`, which only this user can read. The archive is first
/// unpacked again and passed to `check`, and gets its final name only if that succeeds.
pub fn pack(
    dir: &Path,
    path: &Path,
    check: impl FnOnce(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let error_context = || format!("cannot write {}", path.display());
    let write_archive = || -> io::Result<NamedTempFile<File>> {
        let create = |name: &Path| File::open_as(name, Mode::CreateNew(0o600));
        let file = tempfile::Builder::new()
            .prefix(".kraftd-")
            .make_in(path.parent().unwrap_or(path), create)?;
        let mut tar = tar::Builder::new(GzEncoder::new(file, Compression::fast()));
        tar.sparse(false);
        tar.append_dir_all("", dir)?;
        let file = tar.into_inner()?.finish()?;
        file.as_file().sync_all()?;
        Ok(file)
    };

    let file = write_archive().with_context(error_context)?;
    with_unpacked(file.path(), |unpacked_dir| check(unpacked_dir.path))?;

    fs::persist(file.into_temp_path(), path).with_context(error_context)?;
    Ok(atomic::sync_parent(path)?)
}

/// Calls `read` with the path to read. If `source` is a backup archive, that is a temporary
/// directory with its unpacked files, otherwise `source` itself. Messages show the name of `source`
/// in both cases.
pub fn with_unpacked<'a, T, E: From<Failure>>(
    source: impl Into<NamedPath<'a>>,
    read: impl FnOnce(NamedPath<'_>) -> Result<T, E>,
) -> Result<T, E> {
    let source = source.into();
    let unpacked_dir = unpack_if_backup(source)?;
    let path = unpacked_dir.as_ref().map_or(source.path, TempDir::path);
    read(NamedPath { path, ..source })
}

fn unpack_if_backup(source: NamedPath<'_>) -> Result<Option<TempDir>, Failure> {
    let name = source.name.display();
    let extension = source.path.extension().unwrap_or_default();
    let is_segment_or_snapshot = extension == "log" || extension == "checkpoint";
    match atomic::read_small(source.path, 2) {
        Ok(Some(first_bytes)) if first_bytes == GZIP_MAGIC => {}
        // A failed `kraftd backup` whose stdout was redirected leaves an empty file.
        Ok(Some(first_bytes)) if first_bytes.is_empty() && !is_segment_or_snapshot => {
            return Err(
                FailureKind::Invalid.with(format!("{name} is empty, so it is not a backup"))
            );
        }
        _ => return Ok(None),
    }

    let dir = temporary_dir()?;
    unpack(source.path, dir.path()).map_err(|error| {
        let cause = describe_unpack_error(&error);
        FailureKind::Invalid.with(format!("cannot unpack the backup {name}: {cause}"))
    })?;
    Ok(Some(dir))
}

/// Describes the root cause of an error of [`unpack`]. The tar library wraps it in messages about
/// temporary paths, which mean nothing to the user.
fn describe_unpack_error(error: &io::Error) -> String {
    let causes = std::iter::successors(Some(error as &dyn Error), |&cause| cause.source());
    let cause = causes.last().unwrap_or(error);
    match cause.downcast_ref().and_then(io::Error::raw_os_error) {
        Some(_) => format!("{cause}; check the file, and the free space in TMPDIR"),
        None if error.kind() == io::ErrorKind::FileTooLarge => cause.to_string(),
        None => format!("it is incomplete, damaged or not a backup ({cause})"),
    }
}

fn unpack(path: &Path, dir: &Path) -> io::Result<()> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(path)?).take(UNPACKED_BYTES_MAX));

    // Read raw entries, because the library would read extended headers of any size into memory.
    for (index, entry) in archive.entries()?.raw(true).enumerate() {
        let mut entry = entry?;

        // Check the size in the entry's header before unpacking. `take(BYTES_MAX)` alone would stop
        // only after that many bytes were written to the disk.
        let entry_end = entry.raw_file_position().saturating_add(entry.size());
        if entry_end > UNPACKED_BYTES_MAX {
            let size = entry.size();
            let limit_gib = UNPACKED_BYTES_MAX >> 30;
            let text = format!(
                "an archive entry claims {size} bytes, but all entries together may \
                have at most {limit_gib} GiB"
            );
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
        }

        let kind = entry.header().entry_type();
        let is_valid =
            index < ENTRIES_MAX && (kind.is_dir() || (kind.is_file() && entry.unpack_in(dir)?));
        if !is_valid {
            return Err(io::Error::other(
                "the archive has entries that `kraftd backup` never \
                writes",
            ));
        }
    }

    // Read to the end, because the gzip checksum follows the last entry.
    io::copy(&mut archive.into_inner(), &mut io::sink()).map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    /// Unpacks a header that claims `size` bytes, and a little content.
    fn unpack_claim(size: u64) -> (String, usize) {
        let (file, dir) = (NamedTempFile::new().unwrap(), tempfile::tempdir().unwrap());
        let mut header = tar::Header::new_gnu();
        header.set_path("member").unwrap();
        header.set_size(size);
        header.set_mode(0o600);
        header.set_cksum();
        let mut gzip = GzEncoder::new(&file, Compression::fast());
        gzip.write_all(header.as_bytes()).unwrap();
        gzip.write_all(&[0; 1024]).unwrap();
        gzip.finish().unwrap();
        let error = unpack(file.path(), dir.path()).unwrap_err();
        (
            describe_unpack_error(&error),
            dir.path().read_dir().unwrap().count(),
        )
    }

    #[test]
    fn member_above_the_limit_is_refused_from_its_header() {
        let largest = UNPACKED_BYTES_MAX - 512;
        let (reason, files) = unpack_claim(largest);
        assert!(reason.contains("incomplete") && files == 1, "{reason}");
        for size in [largest + 1, 1 << 60] {
            let reason = format!(
                "an archive entry claims {size} bytes, but all entries together may have at most \
                 16 GiB"
            );
            assert_eq!(unpack_claim(size), (reason, 0));
        }
    }
}
