//! Network errors of connections to other controllers.

use std::io;

use crate::net::Tls;
use crate::raft::CallFault;
use crate::wire::raft::client_responses::Garbage;

/// Why there is no connection, or no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerError {
    pub fault: CallFault,
    /// For people.
    pub text: String,
}

impl std::fmt::Display for PeerError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<io::Error> for PeerError {
    fn from(error: io::Error) -> Self {
        let (fault, text) = (fault_of(&error), text_of(&error));
        Self { fault, text }
    }
}

impl From<Garbage> for PeerError {
    fn from(Garbage(text): Garbage) -> Self {
        let fault = CallFault::Garbage;
        Self { fault, text }
    }
}

pub(super) fn silent(text: String) -> PeerError {
    let fault = CallFault::Silent;
    PeerError { fault, text }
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
        // As TLS reports a close without a final message.
        io::ErrorKind::UnexpectedEof => "the other side closed the connection".to_owned(),
        _ => Tls::explain(error).unwrap_or_else(|| error.to_string()),
    }
}
