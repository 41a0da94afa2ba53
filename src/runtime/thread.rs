//! The core thread, which is the first thread of the process and also loads the image, and the
//! start of further threads.
//!
//! The C library gives each thread its own memory arena, and a thread does not reuse memory that it
//! frees in another arena. The core changes the image as long as the process runs: if another
//! thread loaded it, a million partitions would need their memory twice. Also, only the first
//! thread's arena grows in large steps.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

type Work = Box<dyn FnOnce() + Send>;

/// Runs functions on the core thread, one at a time.
pub(super) struct CoreThread(Sender<Work>);

/// The queue of functions for the thread that calls [`Self::run`].
pub(super) struct WorkQueue(Receiver<Work>);

pub(super) fn core_thread() -> (CoreThread, WorkQueue) {
    let (sender, receiver) = channel();
    (CoreThread(sender), WorkQueue(receiver))
}

impl CoreThread {
    /// Runs `work`. The receiver fails if it panics.
    pub(super) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, done) = oneshot::channel();
        let work = move || drop(sender.send(work()));
        // The send cannot fail, because the core thread runs until this sender is dropped.
        drop(self.0.send(Box::new(work)));
        done
    }
}

impl WorkQueue {
    /// Runs all functions until [`CoreThread`] is dropped.
    pub(super) fn run(self) {
        while let Ok(work) = self.0.recv() {
            // A panic drops the sender of the result, which tells the caller that the work has
            // failed.
            let _ = catch_unwind(AssertUnwindSafe(work));
        }
    }
}

/// Runs `work` on a new thread, for whose end nothing waits.
pub(super) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(work).map(drop)
}

/// Creates a tokio runtime for one thread, so that long work there does not delay the sockets.
pub(super) fn new_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_runs_in_order_and_a_panic_is_an_error() {
        let (thread, work) = core_thread();
        let first = thread.run(|| 1);
        let second = thread.run(|| -> i32 { panic!("as the test wants") });
        let third = thread.run(|| 3);
        drop(thread);
        work.run();
        assert_eq!(first.blocking_recv(), Ok(1));
        assert!(second.blocking_recv().is_err());
        assert_eq!(third.blocking_recv(), Ok(3));
    }
}
