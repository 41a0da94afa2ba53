//! The interface of a file system that takes the place of the real one on one thread.

use std::cell::RefCell;
use std::fmt::Debug;
use std::io;
use std::marker::PhantomData;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::panic::Location;
use std::path::Path;
use std::sync::Arc;

use kraftd_core::types::Uuid;

/// Calls with a path, with the meaning and the errors of POSIX. There are no symbolic links and no
/// permissions.
pub trait FileSystem: Debug + Send + Sync {
    /// A directory can be opened for reading, to sync it.
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn Handle>>;
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    fn read_dir(&self, dir: &Path) -> io::Result<Vec<String>>;
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Two names in one directory change places.
    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()>;
    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Takes the place of a random directory id, so that a run can be repeated.
    fn new_id(&self) -> Uuid;
}

/// An open file or directory of a [`FileSystem`].
pub trait Handle: Debug + Send + Sync {
    fn metadata(&self) -> io::Result<Metadata>;
    /// The time of creation, in nanoseconds.
    fn created_ns(&self) -> Option<i128>;
    /// Reads less than `buffer` only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;
    fn set_len(&self, bytes: u64) -> io::Result<()>;
    /// Makes the content of a file, or the names in a directory, durable.
    fn sync(&self, site: Site) -> io::Result<()>;
    /// Drops the cached pages that do not wait to be written.
    fn evict(&self);
    fn space(&self) -> Option<Space>;
    /// Locks the file until this handle is closed. False if another handle has locked it.
    fn try_lock(&self) -> io::Result<bool>;
    /// [`FileSystem::remove_file`] for the process that opened this handle.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
}

/// The line of the source that requests a sync.
pub type Site = &'static Location<'static>;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Read,
    /// Write to an existing file.
    Write,
    /// Read and write; create the file if it is missing.
    Keep,
    /// Write; empty the file, or create it with these permissions.
    Truncate(u32),
    /// Write to a file that must not exist yet, with these permissions.
    New(u32),
}

/// What a name leads to.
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
    fn from(found: std::fs::Metadata) -> Self {
        let kind = match found.file_type() {
            it if it.is_file() => Kind::File,
            it if it.is_dir() => Kind::Directory,
            it if it.is_fifo() => Kind::Pipe,
            it if it.is_socket() => Kind::Socket,
            _ => Kind::Device,
        };
        Self {
            kind,
            bytes: found.len(),
            device: found.dev(),
            inode: found.ino(),
        }
    }
}

/// The size of a disk, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub total: u64,
    /// What a process without privileges can use.
    pub free: u64,
}

thread_local! {
    static MOUNTED: RefCell<Option<Arc<dyn FileSystem>>> = const { RefCell::new(None) };
}

/// Dropping this restores the previous file system of the thread.
#[derive(Debug)]
#[must_use = "the file system is mounted until this is dropped"]
pub struct Mounted {
    previous: Option<Arc<dyn FileSystem>>,
    /// It must stay on its thread.
    _local: PhantomData<*const ()>,
}

/// Makes `storage` use `fs` for all paths on this thread. An open file stays with its file system.
/// Backups always use the real one.
pub fn mount(fs: Arc<dyn FileSystem>) -> Mounted {
    Mounted {
        previous: MOUNTED.replace(Some(fs)),
        _local: PhantomData,
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        MOUNTED.set(self.previous.take());
    }
}

pub(super) fn current() -> Option<Arc<dyn FileSystem>> {
    MOUNTED.with_borrow(Clone::clone)
}

pub(crate) fn is_mounted() -> bool {
    MOUNTED.with_borrow(Option::is_some)
}

/// See [`FileSystem::new_id`]; `None` on the real file system.
pub(crate) fn mounted_id() -> Option<Uuid> {
    current().map(|fs| fs.new_id())
}
