//! Why connections end, and the warnings about abnormal ends: limited, so that ten thousand invalid
//! connections cannot flood the log.

use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kraftd_core::types::{OneLine, Principal, quote};
use kraftd_security::transport::AcceptError;
use tokio::time::Instant;

use crate::lock;
use crate::wire::api_table;
use crate::wire::check::{ShapeError, ShapeFault};
use crate::wire::frame::FrameFault;

/// How many warnings may be logged in a burst.
const BURST: u32 = 20;
/// After a burst, one more warning may be logged in each period of this length.
const PERIOD: Duration = Duration::from_secs(1);

/// Why a connection ends. A normal end is logged at debug. Each other one is counted, and logged as
/// a warning.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Closing {
    #[error(transparent)]
    Normal(#[from] NormalEnd),
    #[error(transparent)]
    InvalidInput(#[from] InvalidInput),
    #[error(transparent)]
    NoMemory(#[from] MemoryShortage),
    #[error(transparent)]
    NotAuthenticated(#[from] AuthenticationFailure),
}

/// An end that needs no attention from the operator.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NormalEnd {
    #[error("the server is stopping")]
    ServerStopping,
    #[error("the controller has stopped")]
    ControllerStopped,
    #[error("the peer closed it")]
    PeerClosed,
    #[error("the peer closed it before the TLS handshake")]
    PeerClosedBeforeTls,
    #[error(transparent)]
    Socket(io::Error),
    #[error("idle for too long")]
    Idle,
    #[error("throttled for longer than connections.max.idle.ms")]
    ThrottledTooLong,
    #[error("the peer is not reading its responses")]
    ResponsesNotRead,
    #[error("the SASL session expired and the client did not re-authenticate")]
    SessionExpired,
}

/// Bytes that are no request which a controller serves.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidInput {
    #[error(transparent)]
    Frame(FrameFault),
    /// `config` is the name of the config that sets the limit.
    #[error("{fault} ({config})")]
    FrameTooLarge {
        fault: FrameFault,
        config: &'static str,
    },
    #[error("incomplete request, {received} bytes received")]
    RequestTimedOut { received: usize },
    #[error("the peer closed it in the middle of a request, after {received} bytes")]
    RequestCutOff { received: usize },
    /// The header is too short to name its API.
    #[error(transparent)]
    HeaderStart(ShapeFault),
    #[error("invalid header of {api}: {fault}")]
    Header {
        api: &'static str,
        fault: ShapeFault,
    },
    #[error("invalid body of {api} v{version}: {reason}")]
    MalformedBody {
        api: &'static str,
        version: i16,
        reason: ShapeError,
    },
    /// The body has passed the check of its shape, but the decoder rejects it.
    #[error("invalid body of {api} v{version}: {reason}")]
    UndecodableBody {
        api: &'static str,
        version: i16,
        reason: anyhow::Error,
    },
    #[error(
        "controllers do not serve {} (version {version}); most clients must connect to a broker",
        api_table::name(*.api_key)
    )]
    UnsupportedApi { api_key: i16, version: i16 },
    #[error("unsupported version {version} of {api} ({min} to {max})")]
    UnsupportedVersion {
        api: &'static str,
        version: i16,
        min: i16,
        max: i16,
    },
}

/// The connection has got no buffer memory, or was evicted to free its memory for others.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemoryShortage {
    #[error("no memory for a request of {bytes} bytes (queued.max.request.bytes)")]
    NoneForRequest { bytes: usize },
    #[error(
        "incomplete request held buffer memory that other connections need, {received} bytes \
         received (queued.max.request.bytes)"
    )]
    IncompleteRequest { received: usize },
    #[error(
        "its queued request held buffer memory while other connections were waiting for it \
         (queued.max.request.bytes)"
    )]
    QueuedRequest,
    #[error(
        "the peer is not reading a response of {bytes} bytes, and other connections need memory \
         (queued.max.request.bytes)"
    )]
    UnreadResponse { bytes: usize },
    #[error(
        "the peer reads {bytes} bytes of metadata at less than 1 MB/s, and other downloads need \
         memory"
    )]
    SlowDownload { bytes: usize },
}

/// Why the TLS handshake or the SASL authentication of a connection has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthenticationFailure {
    #[error(transparent)]
    Tls(Box<AcceptError>),
    #[error("no TLS handshake within {} s", .limit.as_secs())]
    TlsTimedOut { limit: Duration },
    #[error("not authenticated within {} s", .limit.as_secs())]
    SaslTimedOut { limit: Duration },
    #[error(
        "{} before authentication (this listener expects SaslHandshake)",
        api_table::name(*.api_key)
    )]
    RequestBeforeHandshake { api_key: i16 },
    #[error("{api} instead of SaslAuthenticate")]
    RequestDuringExchange { api: &'static str },
    #[error("{api} has too many items for a request before authentication")]
    TooManyItems { api: &'static str },
    #[error(
        "unsupported SASL mechanism {}, this listener offers {}",
        quote(.requested),
        .offered.join(", ")
    )]
    UnsupportedMechanism {
        requested: String,
        offered: Vec<String>,
    },
    #[error("SASL token without a handshake")]
    TokenWithoutHandshake,
    #[error("the client changed the SASL mechanism during re-authentication")]
    MechanismChanged,
    #[error(
        "{} tried to re-authenticate as {}",
        quote(&.old.to_string()),
        quote(&.new.to_string())
    )]
    PrincipalChanged {
        old: Box<Principal>,
        new: Box<Principal>,
    },
    #[error("authentication with {mechanism} failed: {}", OneLine(.reason))]
    Rejected { mechanism: String, reason: String },
}

/// The warnings about closed connections of all listeners.
#[derive(Debug)]
pub struct Warnings {
    total: AtomicU64,
    limit: Mutex<Limit>,
}

#[derive(Debug)]
struct Limit {
    /// How many warnings may be logged now.
    left: u32,
    refilled: Instant,
    suppressed: u64,
}

impl Warnings {
    pub fn new(now: Instant) -> Self {
        Self {
            total: AtomicU64::new(0),
            limit: Mutex::new(Limit {
                left: BURST,
                refilled: now,
                suppressed: 0,
            }),
        }
    }

    /// The number of warnings since the start, with the suppressed ones.
    pub(crate) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Counts a warning, and logs it unless too many were logged.
    pub fn warn(&self, peer: SocketAddr, listener: &str, reason: &str) {
        self.total.fetch_add(1, Ordering::Relaxed);
        let suppressed = lock(&self.limit).take(Instant::now());
        match suppressed {
            None => {}
            Some(0) => {
                tracing::warn!("Closed connection from {peer} on listener {listener}: {reason}")
            }
            Some(count) => tracing::warn!(
                "Closed connection from {peer} on listener {listener}: {reason} ({count} more \
                 such warnings were suppressed)"
            ),
        }
    }
}

impl Limit {
    /// Takes one warning from the allowance. Returns how many were suppressed before it, or `None`
    /// if this warning is suppressed too.
    fn take(&mut self, now: Instant) -> Option<u64> {
        let periods = now.saturating_duration_since(self.refilled).as_millis() / PERIOD.as_millis();
        if periods > 0 {
            let periods = u32::try_from(periods).unwrap_or(u32::MAX);
            self.left = self.left.saturating_add(periods).min(BURST);
            self.refilled = now;
        }
        if self.left == 0 {
            self.suppressed += 1;
            return None;
        }
        self.left -= 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_limited_and_the_suppressed_ones_counted() {
        let start = Instant::now();
        let mut limit = Limit {
            left: BURST,
            refilled: start,
            suppressed: 0,
        };
        let logged =
            |limit: &mut Limit, now| (0..1000).filter(|_| limit.take(now).is_some()).count();
        assert_eq!(logged(&mut limit, start), 20);
        assert_eq!(limit.take(start + PERIOD), Some(980));
        assert_eq!(limit.take(start + PERIOD), None);
        // A long pause allows one more burst.
        assert_eq!(logged(&mut limit, start + PERIOD * 1000), 20);
    }
}
