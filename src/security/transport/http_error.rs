//! Why an HTTP request has no complete response.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use hyper::StatusCode;
use thiserror::Error;

use super::{Tls, TlsFailure};
use crate::auth::oauth::{HttpUrl, SocksUnsupported};

/// A failed request. It contains no header, no body and no query of a URL, which may be secrets.
#[derive(Debug, Error)]
pub enum HttpError {
    #[error("{url} {SocksUnsupported}")]
    SocksProxy { url: HttpUrl },
    #[error("{url}: more than {limit} redirects")]
    TooManyRedirects { url: HttpUrl, limit: usize },
    /// A connection has failed. `target` is the URL and its proxy.
    #[error("{target}: {cause}")]
    Transport {
        target: String,
        cause: TransportError,
    },
}

impl HttpError {
    /// Why the TLS handshake has failed, if it has.
    #[must_use]
    pub fn tls_failure(&self) -> Option<TlsFailure> {
        match self {
            Self::Transport {
                cause: TransportError::Handshake { cause },
                ..
            } => Tls::failure(cause),
            _ => None,
        }
    }
}

/// Why one connection has yielded no response.
#[derive(Debug, Error)]
pub enum TransportError {
    #[error("no connection: {cause}")]
    Connect { cause: io::Error },
    #[error("no connection within {} ms", .0.as_millis())]
    ConnectTimeout(Duration),
    #[error("the proxy's response to CONNECT is {status}")]
    TunnelRefused { status: StatusCode },
    #[error("no TLS for this URL")]
    TlsMissing,
    #[error("{cause}")]
    Handshake { cause: io::Error },
    #[error("{0}")]
    InvalidRequest(hyper::http::Error),
    #[error("no complete response within {} ms", .0.as_millis())]
    ResponseTimeout(Duration),
    #[error("no valid response: {}", with_source(.0))]
    InvalidResponse(hyper::Error),
    #[error("the response has more than {bytes_max} bytes")]
    ResponseTooLarge { bytes_max: usize },
}

/// The message of an error with that of its source, because hyper's own message names only the step
/// that has failed.
fn with_source(error: &hyper::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}
