//! The `.lock` file that prevents two processes from using one log directory.
//!
//! Java's `FileChannel.lock` is an fcntl lock of the whole file, so this is one too (flock does not
//! conflict with it). An fcntl lock belongs to the process, not to the descriptor: a second lock in
//! the same process succeeds, and closing any descriptor of the file releases it. Therefore
//! `LOCKED_DIRS` lists the directories that this process has locked, and only this module opens the
//! file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rustix::fs::Access;
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk};

use super::file::{File, RemovablePath};
use super::mounted::{Kind, Mode, is_simulated};
use super::{atomic, paths};
use crate::fault::{FaultKind, IoContext as _, Result, StorageFault};

/// The name of the lock file in a log directory.
pub const LOCK_FILE: &str = ".lock";

static LOCKED_DIRS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// The lock of a log directory. Dropping it deletes the lock file, as the Java controller does at a
/// clean stop.
#[derive(Debug)]
pub struct DirLock {
    lock_path: RemovablePath,
    /// The directory's entry in [`LOCKED_DIRS`], with links resolved. `None` on a simulated file
    /// system, which needs no such entry.
    canonical_dir: Option<PathBuf>,
    /// The open lock file. The lock lasts until it is closed.
    _file: File,
}

impl DirLock {
    /// Locks `dir`, which must exist.
    ///
    /// # Errors
    /// `Locked` when this or another process has locked it.
    pub fn acquire(dir: &Path) -> Result<Self> {
        let canonical_dir = (!is_simulated()).then(|| dir.canonicalize()).transpose();
        let canonical_dir = canonical_dir.context("open directory", dir)?;
        if let Some(canonical_dir) = &canonical_dir {
            let mut locked_dirs = LOCKED_DIRS.lock().unwrap_or_else(PoisonError::into_inner);
            if !locked_dirs.insert(canonical_dir.clone()) {
                return Err(already_locked_fault(dir));
            }
        }

        let path = dir.join(LOCK_FILE);
        match lock_file(dir, &path) {
            Ok(file) => Ok(Self {
                lock_path: file.removable_path(path),
                canonical_dir,
                _file: file,
            }),
            Err(fault) => {
                forget_locked_dir(canonical_dir.as_deref());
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
    let canonical_dir = dir.canonicalize().context("open directory", dir)?;

    // Check this process first: opening and closing the lock file would release its lock.
    let locked_dirs = LOCKED_DIRS.lock().unwrap_or_else(PoisonError::into_inner);
    if locked_dirs.contains(&canonical_dir) {
        return Ok(true);
    }

    let path = dir.join(LOCK_FILE);
    if rustix::fs::access(&path, Access::READ_OK) == Err(Errno::ACCESS) {
        return Ok(true);
    }
    let Some(File::Real(file)) = atomic::open_if_present(&path)? else {
        return Ok(false);
    };

    let whole_file_lock = Flock::from(FlockType::WriteLock);
    let holder = fcntl_getlk(&file, &whole_file_lock).context("read the lock of", &path)?;
    Ok(holder.is_some())
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Delete the file while we still hold the lock, so that we cannot delete a later owner's
        // lock file. If the deletion fails, an unlocked file is left, which has no effect.
        drop(self.lock_path.remove());
        forget_locked_dir(self.canonical_dir.as_deref());
    }
}

fn forget_locked_dir(canonical_dir: Option<&Path>) {
    if let Some(dir) = canonical_dir {
        let mut locked_dirs = LOCKED_DIRS.lock().unwrap_or_else(PoisonError::into_inner);
        locked_dirs.remove(dir);
    }
}

/// Opens and locks the lock file. Tries again if the previous owner deleted the file after it was
/// opened here but before it was locked.
fn lock_file(dir: &Path, path: &Path) -> Result<File> {
    loop {
        let file = File::open_as(path, Mode::ReadWriteOrCreate).context("create", path)?;
        if file.metadata().context("read", path)?.kind != Kind::File {
            let message = format!("{} is not a file", path.display());
            let fault = StorageFault::new(FaultKind::Damaged, path, message);
            return Err(fault.with_help("remove it."));
        }

        if !file.try_lock().context("lock", path)? {
            return Err(already_locked_fault(dir));
        }

        let locked_file = file.metadata().context("read", path)?;
        match paths::metadata(path) {
            Ok(file_at_path) if file_at_path.is_same_file(&locked_file) => return Ok(file),
            Ok(_) => {} // The path leads to a newer lock file.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(error).context("read", path),
        }
    }
}

fn already_locked_fault(dir: &Path) -> StorageFault {
    let message = format!(
        "Failed to acquire lock on file .lock in {}. A Kafka instance in another process or \
         thread is using this directory; stop that process first.",
        dir.display()
    );
    StorageFault::new(FaultKind::Locked, dir, message)
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read as _, Write as _};
    use std::process::{Child, Command, Stdio};
    use std::{env, fs};

    use rustix::fs::{FlockOperation, fcntl_lock};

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
        fs::write(dir.path().join(LOCK_FILE), b"").unwrap();
        drop(DirLock::acquire(dir.path()).unwrap());
    }

    /// With this variable, the test program is the other process, and locks the file that it names.
    const FILE_TO_LOCK: &str = "KRAFTD_TEST_FILE_TO_LOCK";

    /// Starts a process that tries to lock the file, and returns it with whether it has the lock.
    /// [`Child::wait`] closes its input, which ends it.
    fn lock_in_other_process(path: &Path) -> (Child, bool) {
        let mut other = Command::new(env::current_exe().unwrap())
            .args(["--exact", "fs::lock::tests::another_process_sees_the_lock"])
            .env(FILE_TO_LOCK, path)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        let mut has_lock = [0];
        let answer = other.stderr.as_mut().unwrap().read_exact(&mut has_lock);
        answer.expect("the other process runs the named test");
        (other, has_lock == [1])
    }

    /// Locks with fcntl, like Java. The answer goes to stderr, because stdout has the test report.
    fn act_as_other_process(path: &Path) {
        let file = fs::File::options().write(true).open(path).unwrap();
        let has_lock = fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_ok();
        io::stderr().write_all(&[has_lock.into()]).unwrap();

        io::stdin().read_to_end(&mut Vec::new()).unwrap();
    }

    #[test]
    fn another_process_sees_the_lock() {
        if let Some(path) = env::var_os(FILE_TO_LOCK) {
            return act_as_other_process(path.as_ref());
        }

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOCK_FILE);
        let other_gets_lock = || {
            let (mut other, has_lock) = lock_in_other_process(&path);
            assert!(other.wait().unwrap().success());
            has_lock
        };

        let lock = DirLock::acquire(dir.path()).unwrap();
        assert!(!other_gets_lock());

        drop(lock);
        fs::write(&path, b"").unwrap();
        assert!(other_gets_lock());
    }

    #[test]
    fn lock_is_detected_without_locking() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!is_held(dir.path()).unwrap());
        let lock = DirLock::acquire(dir.path()).unwrap();
        assert!(is_held(dir.path()).unwrap());

        drop(lock);
        let path = dir.path().join(LOCK_FILE);
        fs::write(&path, b"").unwrap();
        assert!(!is_held(dir.path()).unwrap());

        let (mut other, has_lock) = lock_in_other_process(&path);
        assert!(has_lock);
        assert!(is_held(dir.path()).unwrap());

        other.wait().unwrap();
        assert!(!is_held(dir.path()).unwrap());
        assert!(path.exists());
    }
}
