//! A slow link between one node and all others.

use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::process::hold;
use super::timeout::now;

/// Bytes that arrive together on a link with a rate limit.
const PIECE_BYTES: usize = 4096;

/// One direction of a link; all connections share its rate. The proxy holds back what it has read,
/// so a delay also limits each connection to one buffer in that time, like a small TCP window.
pub(super) struct Link {
    pub(super) delay: Duration,
    bytes_per_second: Option<u32>,
    /// When the bytes so far have passed.
    busy_until: Mutex<Instant>,
}

impl Link {
    pub(super) fn new(delay: Duration, bytes_per_second: Option<u32>) -> Self {
        Self {
            delay,
            bytes_per_second,
            busy_until: Mutex::new(now()),
        }
    }

    /// Reserves the link for these bytes; returns the time until they have passed.
    fn reserve(&self, bytes: usize, now: Instant) -> Duration {
        let Some(rate) = self.bytes_per_second else {
            return Duration::ZERO;
        };
        let mut busy_until = self.busy_until.lock().expect("no pump panics");
        *busy_until = now.max(*busy_until) + Duration::from_secs(bytes as u64) / rate;
        *busy_until - now
    }
}

/// Writes the bytes at the rate of the slowest of the links that they cross, which may change.
pub(super) fn transmit<L: AsRef<Link>>(
    mut to: &TcpStream,
    mut bytes: &[u8],
    links: impl Fn() -> Vec<L>,
) -> io::Result<()> {
    while !bytes.is_empty() {
        let links = links();
        if links.is_empty() {
            return to.write_all(bytes);
        }
        let (piece, rest) = bytes.split_at(bytes.len().min(PIECE_BYTES));
        let times = links
            .iter()
            .map(|it| it.as_ref().reserve(piece.len(), now()));
        hold(times.max().unwrap_or_default());
        to.write_all(piece)?;
        bytes = rest;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[runs::in_ci]
    fn connections_share_the_rate_and_idle_time_is_not_saved() {
        let link = Link::new(Duration::ZERO, Some(200_000));
        let start = now();
        let ms = |after| {
            let at = start + Duration::from_secs(after);
            link.reserve(4_000, at).as_millis()
        };
        assert_eq!([ms(0), ms(0), ms(5)], [20, 40, 20]);
    }
}
