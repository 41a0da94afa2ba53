//! Waits with a timeout.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

#[expect(
    clippy::disallowed_methods,
    reason = "the one clock of the harness: limits of waits"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Polls until the condition holds, and fails the test when it does not within the limit.
#[track_caller]
pub(crate) fn until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let start = now();
    while !condition() {
        assert!(start.elapsed() < limit, "not within {limit:?}: {what}");
        // Polls cost the servers time, so they are rarer in a long wait.
        let (least, most) = (Duration::from_millis(10), Duration::from_millis(100));
        thread::park_timeout((start.elapsed() / 8).clamp(least, most));
    }
}

/// Waits until something listens on the port.
#[track_caller]
pub(crate) fn until_connects(port: u16) {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    until(
        &format!("a listener on port {port}"),
        Duration::from_secs(60),
        || TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok(),
    );
}
