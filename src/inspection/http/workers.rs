//! Limits the threads that requests use: each kind of work has only a few, so that it can neither
//! starve the controller nor delay the other kinds.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::response::Error;

/// How long a request waits for a thread.
const WAIT_MAX: Duration = Duration::from_secs(20);
const BUSY: &str = "Too many requests of this kind; try again.";

/// Runs `aside` on a further thread during `own`, or afterwards if no thread can start.
pub(super) fn in_parallel<A: Send, B>(
    aside: impl Fn() -> A + Sync,
    own: impl FnOnce() -> B,
) -> (A, B) {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, &aside);
        let own = own();
        let aside = match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => aside(),
        };
        (aside, own)
    })
}

/// The threads of one kind of work.
#[derive(Clone)]
pub(super) struct Workers(Arc<Semaphore>);

impl Workers {
    pub(super) fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Starts `work` if a thread is free.
    pub(super) fn start_now(&self, work: impl FnOnce() + Send + 'static) -> Result<(), Error> {
        let permit = Arc::clone(&self.0).try_acquire_owned();
        let permit = permit.map_err(|_| Error::unavailable(BUSY))?;
        spawn_blocking(move || {
            let _permit = permit;
            work();
        });
        Ok(())
    }

    /// Runs `work` once a thread is free. Started work continues if the future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let Ok(Ok(permit)) = timeout(WAIT_MAX, Arc::clone(&self.0).acquire_owned()).await else {
            return Err(Error::unavailable(BUSY));
        };
        let task = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        let message = "The request panicked, which is a bug.";
        task.await
            .map_err(|_| Error::new(StatusCode::INTERNAL_SERVER_ERROR, message))
    }
}
