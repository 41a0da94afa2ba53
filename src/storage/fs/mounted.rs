//! The interface of a simulated file system, which a test mounts in place of the real one for one
//! thread.

use std::cell::RefCell;
use std::fmt::Debug;
use std::io;
use std::marker::PhantomData;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::panic::Location;
use std::path::Path;
use std::sync::Arc;

use kraftd_core::types::Uuid;

/// A simulated file system. Its operations have the meaning and the errors of POSIX, but there are
/// no symbolic links and no permissions.
pub trait FileSystem: Debug + Send + Sync {
    /// Opens a file. A directory can be opened too, for reading, in order to fsync it.
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn Handle>>;
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    fn read_dir(&self, dir: &Path) -> io::Result<Vec<String>>;
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Atomically swaps two entries of one directory.
    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()>;
    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Returns a directory id in place of a random one, so that a simulation is repeatable.
    fn new_id(&self) -> Uuid;
}

/// An open file or directory of a [`FileSystem`].
pub trait Handle: Debug + Send + Sync {
    fn metadata(&self) -> io::Result<Metadata>;
    /// The file's creation time, in nanoseconds.
    fn created_ns(&self) -> Option<i128>;
    /// Reads from `position` and returns the number of bytes. It fills `buffer` unless the file
    /// ends first.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;
    fn set_len(&self, bytes: u64) -> io::Result<()>;
    /// Makes the content of a file, or the names in a directory, durable.
    fn sync(&self, site: SyncCallSite) -> io::Result<()>;
    /// Drops the file's clean pages from the simulated page cache.
    fn evict(&self);
    fn space(&self) -> Option<Space>;
    /// Locks the file until this handle is closed. False if another handle has locked it.
    fn try_lock(&self) -> io::Result<bool>;
    /// Deletes a file like [`FileSystem::remove_file`], on behalf of the simulated process that
    /// opened this handle.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
}

/// The source location of an fsync call, by which a simulation tells the fsyncs apart.
pub type SyncCallSite = &'static Location<'static>;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Read,
    /// Write to an existing file.
    Write,
    /// Read and write; create the file if it is missing.
    ReadWriteOrCreate,
    /// Write; empty the file, or create it with these permissions.
    Truncate(u32),
    /// Write to a file that must not exist yet, with these permissions.
    CreateNew(u32),
}

/// The type of a file system entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    File,
    Directory,
    Pipe,
    Socket,
    Device,
}

/// The result of `stat`.
#[derive(Clone, Copy, Debug)]
pub struct Metadata {
    pub kind: Kind,
    pub bytes: u64,
    pub device: u64,
    pub inode: u64,
}

impl Metadata {
    pub(crate) const fn is_same_file(&self, other: &Self) -> bool {
        self.device == other.device && self.inode == other.inode
    }
}

impl From<std::fs::Metadata> for Metadata {
    fn from(metadata: std::fs::Metadata) -> Self {
        let kind = match metadata.file_type() {
            file_type if file_type.is_file() => Kind::File,
            file_type if file_type.is_dir() => Kind::Directory,
            file_type if file_type.is_fifo() => Kind::Pipe,
            file_type if file_type.is_socket() => Kind::Socket,
            _ => Kind::Device,
        };
        Self {
            kind,
            bytes: metadata.len(),
            device: metadata.dev(),
            inode: metadata.ino(),
        }
    }
}

/// The total and the free space of a disk, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub total: u64,
    /// The free bytes that a process without privileges can use.
    pub free: u64,
}

thread_local! {
    static MOUNTED_FILE_SYSTEM: RefCell<Option<Arc<dyn FileSystem>>> = const { RefCell::new(None) };
}

/// The guard of a mounted file system. Dropping it restores the thread's previous file system.
#[derive(Debug)]
#[must_use = "the file system is mounted until this is dropped"]
pub struct MountGuard {
    previous: Option<Arc<dyn FileSystem>>,
    /// Makes the guard `!Send`, because it must be dropped on the thread that called [`mount`].
    _not_send: PhantomData<*const ()>,
}

/// Makes the storage code use `fs` for all paths on this thread. A file that is already open stays
/// on its file system. Backups always use the real one.
pub fn mount(fs: Arc<dyn FileSystem>) -> MountGuard {
    MountGuard {
        previous: MOUNTED_FILE_SYSTEM.replace(Some(fs)),
        _not_send: PhantomData,
    }
}

impl Drop for MountGuard {
    fn drop(&mut self) {
        MOUNTED_FILE_SYSTEM.set(self.previous.take());
    }
}

pub(super) fn mounted_file_system() -> Option<Arc<dyn FileSystem>> {
    MOUNTED_FILE_SYSTEM.with_borrow(Clone::clone)
}

pub(crate) fn is_simulated() -> bool {
    MOUNTED_FILE_SYSTEM.with_borrow(Option::is_some)
}

/// A repeatable directory id from the simulated file system ([`FileSystem::new_id`]). `None` on the
/// real one.
pub(crate) fn simulated_directory_id() -> Option<Uuid> {
    mounted_file_system().map(|fs| fs.new_id())
}
