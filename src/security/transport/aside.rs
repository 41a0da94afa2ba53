//! Keeps work that can take long away from the workers that serve the quorum: TLS handshakes, the
//! checks of credentials, queries to brokers, and large requests and responses.
//!
//! While one worker computes, the other one may sleep without watching the sockets. So one long
//! step delays every fetch, and on a busy machine the followers replace their silent leader. The
//! longest step is the first handshake of a process, in which AWS-LC seeds its random generator.

use std::cell::RefCell;
use std::thread::LocalKey;
use std::{future, io, panic};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinSet};

/// A handle for the runtime to which one kind of work is moved. It is set only on the threads that
/// serve the quorum.
type RuntimeSlot = RefCell<Option<Handle>>;

thread_local! {
    static ASIDE: RuntimeSlot = const { RefCell::new(None) };
    /// Large requests and responses have threads of their own, so that they do not delay the
    /// handshake of a voter either.
    static BULK: RuntimeSlot = const { RefCell::new(None) };
}

/// The network threads of a node.
pub struct Runtimes {
    pub quorum: Runtime,
    aside: Runtime,
    bulk: Runtime,
}

impl Runtimes {
    pub fn start() -> io::Result<Self> {
        let build = |builder: &mut Builder| builder.worker_threads(2).enable_all().build();
        let aside = build(Builder::new_multi_thread().thread_name("kraftd-aside"))?;
        let bulk = build(Builder::new_multi_thread().thread_name("kraftd-bulk"))?;

        let aside_handle = aside.handle().clone();
        let bulk_handle = bulk.handle().clone();
        let mark = move || {
            ASIDE.set(Some(aside_handle.clone()));
            BULK.set(Some(bulk_handle.clone()));
        };
        let quorum = build(Builder::new_multi_thread().on_thread_start(mark))?;
        Ok(Self {
            quorum,
            aside,
            bulk,
        })
    }

    /// Stops the threads, without waiting for lookups of host names.
    pub fn stop(self) {
        self.quorum.shutdown_background();
        self.aside.shutdown_background();
        self.bulk.shutdown_background();
    }
}

/// Runs `work` on other threads if this one serves the quorum. Dropping the future ends the work.
pub async fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    run_on(&ASIDE, work).await
}

/// Like [`run`], for a connection with large requests or responses.
pub async fn run_bulk<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    run_on(&BULK, work).await
}

async fn run_on<T: Send + 'static>(
    target: &'static LocalKey<RuntimeSlot>,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let Some(aside) = target.with_borrow(Clone::clone) else {
        return Box::pin(work).await;
    };

    // A `JoinSet` aborts its task when it is dropped.
    let mut task = JoinSet::new();
    task.spawn_on(work, &aside);
    let ended = task.join_next().await;
    match ended.map(|result| result.map_err(JoinError::try_into_panic)) {
        Some(Ok(result)) => result,
        Some(Err(Ok(reason))) => panic::resume_unwind(reason),
        // The task was cancelled, which happens only when the process stops.
        _ => future::pending().await,
    }
}

/// Whether `work` hands a task to other threads before it ends, if this one serves the quorum.
/// The tests of this crate and of `kraftd-network` call it.
pub async fn is_used_by(work: impl Future) -> bool {
    // No thread drives this runtime, so a task that is handed to it stays alive and can be counted.
    let aside = Builder::new_current_thread().build();
    let aside = aside.expect("a runtime without IO always starts");
    ASIDE.set(Some(aside.handle().clone()));
    let handed = async {
        while aside.metrics().num_alive_tasks() == 0 {
            tokio::task::yield_now().await;
        }
    };
    let is_used = tokio::select! {
        _ = work => false,
        () = handed => true,
    };
    ASIDE.set(None);
    aside.shutdown_background();
    is_used
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::time::Duration;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[test]
    fn workers_continue_while_the_work_blocks() {
        let (runtimes, (sender, events)) = (Runtimes::start().unwrap(), channel());
        let _releases = [(); 2].map(|()| {
            let (sender, (release, released)) = (sender.clone(), channel::<()>());
            runtimes.quorum.spawn(run(async move {
                sender.send("blocks").unwrap();
                released.recv()
            }));
            assert_eq!(events.recv_timeout(TIMEOUT), Ok("blocks"));
            release
        });
        runtimes.quorum.spawn(async move { sender.send("fetch") });
        assert_eq!(events.recv_timeout(TIMEOUT), Ok("fetch"));
    }

    #[test]
    fn work_ends_with_its_caller() {
        let (runtimes, (sender, events)) = (Runtimes::start().unwrap(), channel());
        let caller = runtimes.quorum.spawn(run(async move {
            sender.send(()).unwrap();
            future::pending::<()>().await;
        }));
        events.recv_timeout(TIMEOUT).unwrap();
        caller.abort();
        assert_eq!(
            events.recv_timeout(TIMEOUT),
            Err(RecvTimeoutError::Disconnected)
        );
    }

    #[test]
    fn panic_reaches_the_caller() {
        let runtimes = Runtimes::start().unwrap();
        let caller = runtimes
            .quorum
            .spawn(run::<()>(async { panic!("as the test wants") }));
        assert!(runtimes.quorum.block_on(caller).unwrap_err().is_panic());
    }
}
