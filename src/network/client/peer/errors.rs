//! Network errors of connections to other controllers.

use std::io;
use std::net::SocketAddr;

use kraftd_common::reason::{CallStep, FailedCall, PortSymptom, Reason};
use kraftd_core::raft::CallFault;

use crate::client::panics::QueryPanic;
use crate::wire::raft::client_responses::Garbage;
use kraftd_security::transport::{Tls, TlsFailure};

/// Why there is no connection, or no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct PeerError {
    pub fault: CallFault,
    /// The error message for the operator.
    pub text: String,
    /// One side has rejected the other's certificate or credentials.
    pub is_rejection: bool,
    /// Why TLS has ended the connection, if it has.
    pub tls_failure: Option<TlsFailure>,
    /// The port has accepted the connection, but has not responded to one of its first messages.
    pub(super) is_unserved: bool,
    pub step: CallStep,
    /// The IP addresses that were tried, if no connection was made to any of them.
    pub(super) tried: Vec<SocketAddr>,
}

impl PeerError {
    pub(super) const fn new(fault: CallFault, text: String) -> Self {
        Self {
            fault,
            text,
            is_rejection: false,
            tls_failure: None,
            is_unserved: false,
            step: CallStep::Request,
            tried: Vec::new(),
        }
    }

    pub(in crate::client) fn symptom(&self) -> Option<PortSymptom> {
        let is_timeout = self.fault == CallFault::Silent && !self.is_rejection;
        match self.step {
            _ if self.is_unserved => Some(PortSymptom::Silent),
            CallStep::Connect if self.fault == CallFault::Closed => Some(PortSymptom::Refuses),
            CallStep::Name | CallStep::Connect => Some(PortSymptom::Unreachable),
            CallStep::Request if is_timeout => Some(PortSymptom::Silent),
            CallStep::Tls | CallStep::Login | CallStep::Identity | CallStep::Request => None,
        }
    }

    pub(super) fn at(self, step: CallStep) -> Self {
        Self { step, ..self }
    }

    /// Whether the peer's certificate, or a CA of it, has expired.
    #[must_use]
    pub fn is_expired(&self) -> bool {
        self.tls_failure == Some(TlsFailure::ServerCertificateExpired)
    }

    /// Whether the peer's certificate is invalid, so that no change of the client config helps.
    #[must_use]
    pub fn is_of_server_certificate(&self) -> bool {
        self.tls_failure
            .and_then(TlsFailure::fix_at_server)
            .is_some()
    }

    /// Adds the fix to the message, if the peer's certificate is invalid.
    #[must_use]
    pub fn with_fix_at_server(mut self) -> Self {
        if let Some(fix) = self.tls_failure.and_then(TlsFailure::fix_at_server) {
            self.text = format!("{self}; {fix}");
        }
        self
    }

    /// The error as the reason for missing facts of the node at `address`.
    #[must_use]
    pub fn into_reason(self, address: &impl ToString) -> Reason {
        Reason::Failed(FailedCall {
            symptom: self.symptom(),
            step: self.step,
            tried: self.tried.clone(),
            is_expired: self.is_expired(),
            is_rejection: self.is_rejection,
            error: self.text,
            address: address.to_string(),
        })
    }
}

impl From<io::Error> for PeerError {
    fn from(error: io::Error) -> Self {
        Self {
            fault: fault_of(&error),
            ..handshake_error(&error, text_of(&error))
        }
    }
}

impl From<QueryPanic> for PeerError {
    fn from(panic: QueryPanic) -> Self {
        garbage(panic.to_string())
    }
}

impl From<Garbage> for PeerError {
    fn from(Garbage(text): Garbage) -> Self {
        Self::new(CallFault::Garbage, text)
    }
}

pub(super) fn transient_error(text: impl Into<String>) -> PeerError {
    PeerError::new(CallFault::Silent, text.into())
}

pub(super) fn response_timeout() -> PeerError {
    transient_error("no response in time")
}

/// The error for an invalid response.
pub(in crate::client) fn garbage(text: impl Into<String>) -> PeerError {
    PeerError::new(CallFault::Garbage, text.into())
}

pub(super) fn wrong_api_error() -> PeerError {
    garbage("the response belongs to another API")
}

/// The error for a port that accepts connections but does not respond. The kernel accepts
/// connections also for a process that does not take them from its queue.
pub(super) fn unresponsive_port() -> PeerError {
    let text = "the port accepts connections, but does not respond in time (the process is at its \
                max.connections, is overloaded, or hangs)";
    PeerError {
        is_unserved: true,
        ..transient_error(text)
    }
}

pub(super) fn rejected(text: String) -> PeerError {
    PeerError {
        is_rejection: true,
        ..transient_error(text)
    }
}

/// Classifies an error of a TLS handshake or of authentication. It is never `Closed`, because the
/// other process runs.
pub(super) fn handshake_error(error: &io::Error, text: String) -> PeerError {
    PeerError {
        is_rejection: Tls::is_refusal(error),
        tls_failure: Tls::failure(error),
        ..transient_error(text)
    }
}

/// Whether an error means that the other process has ended, or may be temporary.
pub(super) fn fault_of(error: &io::Error) -> CallFault {
    match error.kind() {
        io::ErrorKind::ConnectionRefused
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::NotConnected
        | io::ErrorKind::UnexpectedEof => CallFault::Closed,
        _ => CallFault::Silent,
    }
}

/// The text of an error for the log.
pub(super) fn text_of(error: &io::Error) -> String {
    match error.kind() {
        // TLS reports this kind if the peer closes the connection without a close_notify.
        io::ErrorKind::UnexpectedEof => "the other side closed the connection".to_owned(),
        _ => Tls::explain(error).unwrap_or_else(|| error.to_string()),
    }
}
