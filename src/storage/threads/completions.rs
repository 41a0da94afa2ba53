//! Sends completions from the threads of the disk to the core.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use kraftd_core::disk::{Completion, SnapshotChunk};

use crate::buffers;
use crate::store::Job;

type Callback = Box<dyn FnMut(Completion) + Send>;

/// The callback for completions, shared by the disk threads. Once it has received `Failed` or
/// `Closed`, it is not called again.
pub(super) struct Completions(Mutex<Option<Callback>>);

impl fmt::Debug for Completions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Completions")
    }
}

impl Completions {
    pub(super) fn new(callback: impl FnMut(Completion) + Send + 'static) -> Self {
        Self(Mutex::new(Some(Box::new(callback))))
    }

    /// Runs the job and sends its completion. Returns false if the job failed.
    pub(super) fn run(&self, job: Job) -> bool {
        let Some(completion) = job.run() else {
            return true;
        };
        if let Completion::Read { batches: bytes, .. }
        | Completion::SnapshotRead {
            chunk: SnapshotChunk::Bytes { bytes, .. },
            ..
        } = &completion
        {
            buffers::free_here(bytes);
        }

        let has_failed = matches!(completion, Completion::Failed(_));
        self.send(completion);
        !has_failed
    }

    pub(super) fn send(&self, completion: Completion) {
        let mut callback = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_last = matches!(completion, Completion::Failed(_) | Completion::Closed);
        if let Some(callback) = callback.as_mut() {
            callback(completion);
        }
        if is_last {
            *callback = None;
        }
    }
}

/// Reports a failure when a disk thread panics: the process must not continue without its disk.
pub(super) struct PanicGuard(pub(super) Arc<Completions>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let message = "A disk thread panicked, which is a bug.".to_owned();
            self.0.send(Completion::Failed(message));
        }
    }
}
