//! Moves a connection between the threads that serve the quorum and those for bulk work.
//!
//! Only its requests show what a connection is for. Voters, heartbeats and small requests stay on
//! the quorum's threads. A connection moves for a large request, and for the fetch of an observer:
//! one commit responds to hundreds of these, and a download can wait for the disk.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use kraftd_security::transport::aside;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Threads {
    Quorum,
    Bulk,
}

type Connection = Pin<Box<dyn Future<Output = ()> + Send>>;

thread_local! {
    /// Where the connection that this thread is polling wants to run.
    static WANTED: Cell<Option<Threads>> = const { Cell::new(None) };
}

/// Runs a connection to its end, on the threads that it chooses with [`move_to`].
pub(super) async fn run(connection: impl Future<Output = ()> + Send + 'static) {
    let mut connection: Connection = Box::pin(connection);
    while let Some(moving) = run_until_moved(connection, Threads::Quorum).await
        && let Some(returning) = aside::run_bulk(run_until_moved(moving, Threads::Bulk)).await
    {
        connection = returning;
    }
}

/// Returns the connection if it wants to leave `threads`, and `None` at its end.
async fn run_until_moved(mut connection: Connection, threads: Threads) -> Option<Connection> {
    let wants_to_move = poll_fn(|context| {
        WANTED.set(Some(threads));
        let polled = connection.as_mut().poll(context);
        let wanted = WANTED.take();

        match polled {
            Poll::Ready(()) => Poll::Ready(false),
            Poll::Pending if wanted == Some(threads) => Poll::Pending,
            Poll::Pending => Poll::Ready(true),
        }
    });
    wants_to_move.await.then_some(connection)
}

/// Continues on `threads`. Outside of [`run`] it does nothing.
///
/// Only one loop of a connection may call it. It needs no waker because the move polls again, and a
/// second loop could withdraw that move.
pub(super) async fn move_to(threads: Threads) {
    poll_fn(|_| {
        if WANTED.get().is_none_or(|current| current == threads) {
            return Poll::Ready(());
        }
        WANTED.set(Some(threads));
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use super::*;
    use kraftd_security::transport::aside::Runtimes;

    #[test]
    fn quorum_is_served_while_a_crowd_blocks_all_bulk_threads() {
        let runtimes = Runtimes::start().unwrap();
        let (sender, events) = channel();
        let next_event = || events.recv_timeout(Duration::from_secs(60)).unwrap();
        let thread = || std::thread::current().name().map(str::to_owned);

        let releases = [(); 2].map(|()| {
            let sender = sender.clone();
            let (release, released) = channel::<()>();
            runtimes.quorum.spawn(run(async move {
                move_to(Threads::Bulk).await;
                sender.send(thread()).unwrap();
                released.recv().unwrap_err();
                move_to(Threads::Quorum).await;
                sender.send(thread()).unwrap();
            }));
            assert_eq!(next_event().as_deref(), Some("kraftd-bulk"));
            release
        });

        runtimes.quorum.spawn(run(async move {
            move_to(Threads::Quorum).await;
            sender.send(thread()).unwrap();
        }));
        let quorum_thread = next_event();
        assert_ne!(quorum_thread.as_deref(), Some("kraftd-bulk"));

        drop(releases);
        assert_eq!(next_event(), quorum_thread);
        assert_eq!(next_event(), quorum_thread);
    }
}
