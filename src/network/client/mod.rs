//! The requests that this process sends to controllers and brokers.
//!
//! | module | has |
//! |---|---|
//! | [`peer`] | connections with TLS and SASL, and the requests to controllers |
//! | [`brokers`] | the requests to brokers, and the probes of their ports |
//!
//! Operators know the loggers of these modules as `kraftd.server.peer` and `kraftd.server.brokers`.
//! `cli/logging.rs` gives them those names.

pub mod brokers;
mod panics;
pub mod peer;

pub use self::panics::{QueryPanic, catch_panic};
pub use self::peer::{Outgoing, PeerSettings, PeerStatus, Peers};

/// The client id of kraftd's own tools and probes.
pub(crate) const TOOLS_ID: &str = "kraftd";
