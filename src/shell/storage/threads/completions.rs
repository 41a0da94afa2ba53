//! Sends completions from the threads of the disk to the core.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use kraftd_core::disk::{Completion, SnapshotChunk};

use crate::buffers;
use crate::storage::store::Job;

type Callback = Box<dyn FnMut(Completion) + Send>;

/// Sends nothing after the last completion.
pub(super) struct Completions(Mutex<Option<Callback>>);

impl fmt::Debug for Completions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Completions")
    }
}

impl Completions {
    pub(super) fn new(send: impl FnMut(Completion) + Send + 'static) -> Self {
        Self(Mutex::new(Some(Box::new(send))))
    }

    /// Runs the job and sends its completion. False if it failed.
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
        let mut send = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_last = matches!(completion, Completion::Failed(_) | Completion::Closed);
        if let Some(send) = send.as_mut() {
            send(completion);
        }
        if is_last {
            *send = None;
        }
    }
}

/// Reports a failure when a disk thread panics: the process must not continue without its disk.
pub(super) struct PanicGuard(pub(super) Arc<Completions>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let sentence = "A disk thread panicked, which is a bug.".to_owned();
            self.0.send(Completion::Failed(sentence));
        }
    }
}
