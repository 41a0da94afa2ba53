//! Operations on the file system. They are those of `std`, unless the thread has mounted a
//! simulated file system. Tests do that to get a disk that loses whatever was not fsynced.

pub mod atomic;
mod file;
pub mod lock;
mod mounted;
mod paths;

pub(crate) use self::file::{FILE_MODE, File, RemovablePath};
pub use self::mounted::{
    FileSystem, Handle, Kind, Metadata, Mode, MountGuard, Space, SyncCallSite, mount,
};
pub(crate) use self::mounted::{is_simulated, simulated_directory_id};
pub(crate) use self::paths::{
    check_writable, close_to_others, copy, create_dir, create_private_dir, exchange, exists,
    hard_link, is_dir, metadata, modified_time, ownership, persist, read, read_dir, read_link,
    remove_dir_all, remove_file, rename, set_mode, share_with_group_like, write,
};
pub use self::paths::{create_dir_all, is_file};
