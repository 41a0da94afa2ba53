//! The `.lock` file that prevents two processes from using one log directory.
//!
//! Java's `FileChannel.lock` is an fcntl lock of the whole file, so this is one too (flock does not
//! conflict with it). An fcntl lock belongs to the process, not to the descriptor: a second lock in
//! the same process succeeds, and closing any descriptor of the file releases it. Therefore a table
//! has the directories that this process locked, and only this module opens the file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rustix::fs::Access;
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk};

use super::file::{File, Name};
use super::mounted::{Kind, Mode, is_mounted};
use super::{atomic, paths};
use crate::storage::fault::{FaultKind, IoContext as _, Result, StorageFault};

/// The name of the lock file in a log directory.
pub const LOCK_FILE: &str = ".lock";

static LOCKED_DIRS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// The lock of a log directory. Dropping it deletes the lock file, like a clean stop of Java.
#[derive(Debug)]
pub struct DirLock {
    name: Name,
    /// The directory without links, as in [`LOCKED_DIRS`]. A mounted file system needs no table.
    canonical_dir: Option<PathBuf>,
    /// The lock lasts until this is closed.
    _file: File,
}

impl DirLock {
    /// Locks `dir`, which must exist.
    ///
    /// # Errors
    /// `Locked` when this or another process has locked it.
    pub fn acquire(dir: &Path) -> Result<Self> {
        let canonical_dir = (!is_mounted()).then(|| dir.canonicalize()).transpose();
        let canonical_dir = canonical_dir.context("open directory", dir)?;
        if let Some(canonical_dir) = &canonical_dir {
            let mut table = LOCKED_DIRS.lock().unwrap_or_else(PoisonError::into_inner);
            if !table.insert(canonical_dir.clone()) {
                return Err(locked(dir));
            }
        }
        let path = dir.join(LOCK_FILE);
        match lock_file(dir, &path) {
            Ok(file) => Ok(Self {
                name: file.name(path),
                canonical_dir,
                _file: file,
            }),
            Err(fault) => {
                release(canonical_dir.as_deref());
                Err(fault)
            }
        }
    }
}

/// Whether this or another process has locked `dir`, without locking it. A lock file that this user
/// may not open counts as locked. Only for the real file system.
///
/// # Errors
/// When the directory cannot be read; `Damaged` when `.lock` is not a file.
pub fn is_held(dir: &Path) -> Result<bool> {
    let known = dir.canonicalize().context("open directory", dir)?;
    // Closing a descriptor of the file would release the lock of this process.
    let table = LOCKED_DIRS.lock().unwrap_or_else(PoisonError::into_inner);
    if table.contains(&known) {
        return Ok(true);
    }
    let path = dir.join(LOCK_FILE);
    if rustix::fs::access(&path, Access::READ_OK) == Err(Errno::ACCESS) {
        return Ok(true);
    }
    let Some(File::Real(file)) = atomic::open_if_present(&path)? else {
        return Ok(false);
    };
    let whole = Flock::from(FlockType::WriteLock);
    let holder = fcntl_getlk(&file, &whole).context("read the lock of", &path)?;
    Ok(holder.is_some())
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Deleted while it is still locked, so that it cannot be the file of a later owner. If this
        // fails, an unlocked file is left, which has no effect.
        drop(self.name.remove());
        release(self.canonical_dir.as_deref());
    }
}

fn release(canonical_dir: Option<&Path>) {
    if let Some(dir) = canonical_dir {
        let mut table = LOCKED_DIRS.lock().unwrap_or_else(PoisonError::into_inner);
        table.remove(dir);
    }
}

/// Opens and locks the file. Repeats that if the previous owner deleted the file in between.
fn lock_file(dir: &Path, path: &Path) -> Result<File> {
    loop {
        let file = File::open_as(path, Mode::Keep).context("create", path)?;
        if file.metadata().context("read", path)?.kind != Kind::File {
            let sentence = format!("{} is not a file", path.display());
            let fault = StorageFault::new(FaultKind::Damaged, path, sentence);
            return Err(fault.with_help("remove it."));
        }
        if !file.try_lock().context("lock", path)? {
            return Err(locked(dir));
        }
        let ours = file.metadata().context("read", path)?;
        match paths::metadata(path) {
            Ok(named) if named.is_same_file(&ours) => return Ok(file),
            Ok(_) => {} // Deleted or replaced.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(error).context("read", path),
        }
    }
}

fn locked(dir: &Path) -> StorageFault {
    let sentence = format!(
        "Failed to acquire lock on file .lock in {}. A Kafka instance in another process or \
         thread is using this directory; stop that process first.",
        dir.display()
    );
    StorageFault::new(FaultKind::Locked, dir, sentence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_is_locked_once_until_release() {
        let dir = tempfile::tempdir().unwrap();
        let first = DirLock::acquire(dir.path()).unwrap();
        let second = DirLock::acquire(dir.path()).unwrap_err();
        assert_eq!(second.kind, FaultKind::Locked);
        assert!(dir.path().join(LOCK_FILE).exists());
        drop(first);
        assert!(!dir.path().join(LOCK_FILE).exists());
        drop(DirLock::acquire(dir.path()).unwrap());
    }

    #[test]
    fn lock_file_of_killed_process_is_reused() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(LOCK_FILE), b"").unwrap();
        drop(DirLock::acquire(dir.path()).unwrap());
    }

    /// Python's `lockf` uses fcntl, like Java.
    #[test]
    fn another_process_sees_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let script = "import fcntl,sys\nf=open(sys.argv[1],'r+')\n\
                      fcntl.lockf(f,fcntl.LOCK_EX|fcntl.LOCK_NB)";
        let run = |path: &Path| {
            std::process::Command::new("python3")
                .args(["-c", script])
                .arg(path)
                .stderr(std::process::Stdio::null())
                .status()
        };
        let lock = DirLock::acquire(dir.path()).unwrap();
        let path = dir.path().join(LOCK_FILE);
        let Ok(status) = run(&path) else {
            return crate::tests::skip_test("python3");
        };
        assert!(!status.success());
        drop(lock);
        std::fs::write(&path, b"").unwrap();
        assert!(run(&path).unwrap().success());
    }

    #[test]
    fn lock_is_detected_without_locking() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!is_held(dir.path()).unwrap());
        let lock = DirLock::acquire(dir.path()).unwrap();
        assert!(is_held(dir.path()).unwrap());
        drop(lock);
        let path = dir.path().join(LOCK_FILE);
        std::fs::write(&path, b"").unwrap();
        assert!(!is_held(dir.path()).unwrap());
        let script = "import fcntl,sys\nf=open(sys.argv[1],'r+')\n\
                      fcntl.lockf(f,fcntl.LOCK_EX)\nprint('held',flush=True)\nsys.stdin.read()";
        let other = std::process::Command::new("python3")
            .args(["-c", script])
            .arg(&path)
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::piped())
            .spawn();
        let Ok(mut other) = other else {
            return crate::tests::skip_test("python3");
        };
        let mut line = [0; 4];
        std::io::Read::read_exact(other.stdout.as_mut().unwrap(), &mut line).unwrap();
        assert!(is_held(dir.path()).unwrap());
        drop(other.stdin.take());
        other.wait().unwrap();
        assert!(!is_held(dir.path()).unwrap());
        assert!(path.exists());
    }
}
