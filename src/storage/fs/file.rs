//! An open file, on the real file system or on a simulated one that a test has mounted.

use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::panic::Location;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FlockOperation, SeekFrom, fcntl_lock, fstatvfs, seek};
use rustix::io::Errno;

use super::mounted::{Handle, Metadata, Mode, Space, mounted_file_system};

/// The mode of a new file, before the umask. The metadata has secrets, so other users get no
/// access. The group keeps it, because some platforms change the user between two starts.
pub(crate) const FILE_MODE: u32 = 0o660;

/// An open file with the operations of `std::fs::File`, which also works on a simulated file
/// system.
#[derive(Debug)]
pub enum File {
    Real(std::fs::File),
    /// A file of a simulated file system, with the current position for [`io::Read`] and
    /// [`io::Write`].
    Mounted(Arc<dyn Handle>, u64),
    /// A file that never changes, and is opened again for each read, so that it takes no file
    /// descriptor in between. Only its metadata and its content can be read.
    Closed(PathBuf),
}

impl File {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Self::open_as(path, Mode::Read)
    }

    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        Self::open_as(path, Mode::Truncate(FILE_MODE))
    }

    pub(crate) fn open_as(path: &Path, mode: Mode) -> io::Result<Self> {
        if let Some(fs) = mounted_file_system() {
            return Ok(Self::Mounted(fs.open(path, mode)?, 0));
        }
        let mut options = std::fs::File::options();
        match mode {
            Mode::Read => options.read(true),
            Mode::Write => options.write(true),
            Mode::ReadWriteOrCreate => {
                options.read(true).write(true);
                options.create(true).truncate(false).mode(FILE_MODE)
            }
            Mode::Truncate(bits) => options.write(true).create(true).truncate(true).mode(bits),
            Mode::CreateNew(bits) => options.write(true).create_new(true).mode(bits),
        };
        options.open(path).map(Self::Real)
    }

    pub(crate) fn metadata(&self) -> io::Result<Metadata> {
        match self {
            Self::Real(file) => file.metadata().map(Metadata::from),
            Self::Mounted(file, _) => file.metadata(),
            Self::Closed(path) => Self::open(path)?.metadata(),
        }
    }

    /// The file's creation time in nanoseconds, if the file system records it.
    pub(crate) fn created_ns(&self) -> Option<i128> {
        match self {
            Self::Real(file) => created_ns(file),
            Self::Mounted(file, _) => file.created_ns(),
            Self::Closed(_) => None,
        }
    }

    pub(crate) fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => file.read_exact_at(buffer, position),
            Self::Closed(path) => Self::open(path)?.read_exact_at(buffer, position),
            Self::Mounted(file, _) => {
                if file.read_at(buffer, position)? != buffer.len() {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
                Ok(())
            }
        }
    }

    /// The operating system's file, if this is an open one.
    #[cfg(target_os = "linux")]
    pub const fn real(&self) -> Option<&std::fs::File> {
        match self {
            Self::Real(file) => Some(file),
            Self::Mounted(..) | Self::Closed(_) => None,
        }
    }

    pub(crate) fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => file.write_all_at(bytes, position),
            Self::Mounted(file, _) => file.write_all_at(bytes, position),
            Self::Closed(_) => Err(ErrorKind::Unsupported.into()),
        }
    }

    pub(crate) fn set_len(&self, bytes: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => file.set_len(bytes),
            Self::Mounted(file, _) => file.set_len(bytes),
            Self::Closed(_) => Err(ErrorKind::Unsupported.into()),
        }
    }

    #[track_caller]
    pub(crate) fn sync_all(&self) -> io::Result<()> {
        self.sync(std::fs::File::sync_all)
    }

    #[track_caller]
    pub(crate) fn sync_data(&self) -> io::Result<()> {
        self.sync(std::fs::File::sync_data)
    }

    /// Fsyncs the file, and evicts its pages from the page cache if that fails. After a failed
    /// fsync, Linux marks the pages as clean. Without the eviction, the next start would read data
    /// that is not on the disk, and its own fsync would not write that data.
    #[track_caller]
    fn sync(&self, sync_real_file: fn(&std::fs::File) -> io::Result<()>) -> io::Result<()> {
        let sync_result = match self {
            Self::Real(file) => sync_real_file(file),
            Self::Mounted(file, _) => file.sync(Location::caller()),
            Self::Closed(path) => Self::open(path)?.sync(sync_real_file),
        };
        sync_result.inspect_err(|_| self.evict(0, 0))
    }

    /// Advises the kernel to start writing the pages in this range, and to drop those that are
    /// written from the page cache. A `bytes` of 0 means up to the end of the file.
    pub(crate) fn evict(&self, position: u64, bytes: u64) {
        match self {
            Self::Real(file) => evict(file, position, bytes),
            Self::Mounted(file, _) => file.evict(),
            Self::Closed(_) => {}
        }
    }

    /// Takes all write permissions away. Whoever could read the file still can.
    pub(crate) fn make_read_only(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => {
                let mut permissions = file.metadata()?.permissions();
                permissions.set_readonly(true);
                file.set_permissions(permissions)
            }
            Self::Mounted(..) => Ok(()),
            Self::Closed(_) => Err(ErrorKind::Unsupported.into()),
        }
    }

    /// The first position from `position` on that is not in a hole of a sparse file. `None` if the
    /// rest of the file is a hole.
    pub(crate) fn next_data_position(&self, position: u64) -> Option<u64> {
        let Self::Real(file) = self else {
            return Some(position);
        };
        match seek(file, SeekFrom::Data(position)) {
            Err(Errno::NXIO) => None,
            result => Some(result.unwrap_or(position)),
        }
    }

    /// The total and the free space of the file's disk, if the file system reports them.
    pub(crate) fn space(&self) -> Option<Space> {
        match self {
            Self::Real(file) => {
                let disk = fstatvfs(file).ok().filter(|disk| disk.f_blocks > 0)?;
                Some(Space {
                    total: disk.f_blocks.saturating_mul(disk.f_frsize),
                    free: disk.f_bavail.saturating_mul(disk.f_frsize),
                })
            }
            Self::Mounted(file, _) => file.space(),
            Self::Closed(_) => None,
        }
    }

    /// Tries to take an fcntl lock on the whole file. Returns false if another process holds a
    /// lock.
    pub(super) fn try_lock(&self) -> io::Result<bool> {
        match self {
            Self::Real(file) => match fcntl_lock(file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => Ok(true),
                Err(Errno::AGAIN | Errno::ACCESS) => Ok(false),
                Err(error) => Err(error.into()),
            },
            Self::Mounted(file, _) => file.try_lock(),
            Self::Closed(_) => Err(ErrorKind::Unsupported.into()),
        }
    }

    /// Pairs `path`, which must be this file's, with its file system, so that the file can be
    /// deleted later.
    pub(crate) fn removable_path(&self, path: PathBuf) -> RemovablePath {
        let owner = match self {
            Self::Real(_) | Self::Closed(_) => None,
            Self::Mounted(file, _) => Some(Arc::clone(file)),
        };
        RemovablePath {
            path,
            simulated_file: owner,
        }
    }
}

impl io::Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Real(file) => file.read(buffer),
            Self::Closed(_) => Err(ErrorKind::Unsupported.into()),
            Self::Mounted(file, position) => {
                let bytes_read = file.read_at(buffer, *position)?;
                *position += bytes_read as u64;
                Ok(bytes_read)
            }
        }
    }
}

impl io::Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Real(file) => file.write(bytes),
            Self::Closed(_) => Err(ErrorKind::Unsupported.into()),
            Self::Mounted(file, position) => {
                file.write_all_at(bytes, *position)?;
                *position += bytes.len() as u64;
                Ok(bytes.len())
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The path of a file, with the file system that it is on. A `Drop` implementation can use this to
/// delete the file even if the thread has switched to another (simulated) file system since.
#[derive(Debug)]
pub(crate) struct RemovablePath {
    pub(crate) path: PathBuf,
    /// The open file if it is on a simulated file system, or `None` on the real one.
    simulated_file: Option<Arc<dyn Handle>>,
}

impl RemovablePath {
    pub(crate) fn remove(&self) -> io::Result<()> {
        match &self.simulated_file {
            None => std::fs::remove_file(&self.path),
            Some(owner) => owner.remove_file(&self.path),
        }
    }
}

#[cfg(target_os = "linux")]
fn evict(file: &std::fs::File, position: u64, bytes: u64) {
    use rustix::fs::{Advice, fadvise};

    let _ = fadvise(
        file,
        position,
        std::num::NonZeroU64::new(bytes),
        Advice::DontNeed,
    );
}

/// macOS has no `posix_fadvise`, so the pages stay in its cache.
#[cfg(not(target_os = "linux"))]
const fn evict(_file: &std::fs::File, _position: u64, _bytes: u64) {}

/// Reads the creation time with `statx`, because `Metadata::created` always fails with musl.
#[cfg(target_os = "linux")]
fn created_ns(file: &std::fs::File) -> Option<i128> {
    use rustix::fs::{AtFlags, StatxFlags, statx};

    let status = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok()?;
    let time = status.stx_btime;
    let is_known = status.stx_mask & StatxFlags::BTIME.bits() != 0;
    is_known.then(|| i128::from(time.tv_sec) * 1_000_000_000 + i128::from(time.tv_nsec))
}

#[cfg(not(target_os = "linux"))]
fn created_ns(file: &std::fs::File) -> Option<i128> {
    let created = file.metadata().ok()?.created().ok()?;
    let since_epoch = created.duration_since(std::time::UNIX_EPOCH).ok()?;
    since_epoch.as_nanos().try_into().ok()
}
