//! Waits with a timeout.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::findings::finding;
use super::timeout::{Timeout, now};

/// Polls until the condition holds, and fails the test when it does not within the limit.
#[track_caller]
pub(crate) fn until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    until_ok(limit, || condition().then_some(()).ok_or(what));
}

/// The same with a check whose error describes the state. Returns the check's first success.
#[track_caller]
pub(crate) fn until_ok<T, E: std::fmt::Display>(
    limit: Duration,
    mut check: impl FnMut() -> Result<T, E>,
) -> T {
    let mut timeout = Timeout::new(limit);
    loop {
        let what = match check() {
            Ok(value) => return value,
            Err(what) => what,
        };
        let waited = timeout.waited();
        assert!(timeout.lasts(), "not within {waited:.0?}: {what}");

        // Polls cost the servers time, so they are rarer in a long wait.
        let (least, most) = (Duration::from_millis(10), Duration::from_millis(100));
        thread::park_timeout((waited / 8).clamp(least, most));
    }
}

/// Waits until `read` gives a document of `kraftd status` that is wanted, and returns it.
#[track_caller]
pub(crate) fn until_status(
    limit: Duration,
    mut read: impl FnMut() -> Value,
    is_wanted: impl Fn(&Value) -> bool,
) -> Value {
    until_ok(limit, || {
        let status = read();
        if is_wanted(&status) {
            Ok(status)
        } else {
            Err(status)
        }
    })
}

/// Waits until the first finding of a check is wanted, and returns that finding.
#[track_caller]
pub(crate) fn until_finding(
    limit: Duration,
    mut read: impl FnMut() -> Value,
    check: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Value {
    until_ok(limit, || {
        let status = read();
        let found = finding(&status, check).filter(|found| is_wanted(found));
        found
            .cloned()
            .ok_or_else(|| format!("no wanted {check}: {status}"))
    })
}

/// Like [`until`], but returns false where that would fail the test.
pub(crate) fn comes_true(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let mut timeout = Timeout::new(limit);
    while !condition() {
        if !timeout.lasts() {
            return false;
        }
        thread::park_timeout(Duration::from_millis(100));
    }
    true
}

/// The same with a limit that a busy machine does not extend: for a measurement, or for a fault
/// that lasts for a given time at most.
pub(crate) fn within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let start = now();
    while !condition() {
        if start.elapsed() > limit {
            return false;
        }
        thread::park_timeout(Duration::from_millis(100));
    }
    true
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
