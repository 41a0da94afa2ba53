//! Network errors of connections to other controllers.

use std::io;

use crate::net::Tls;
use crate::raft::CallFault;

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
