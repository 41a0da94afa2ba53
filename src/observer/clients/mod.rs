//! What the commands compute. `cli` has their arguments and prints the results.

pub(crate) mod brokers;
pub(crate) mod client_view;
pub(crate) mod elect;
pub(crate) mod metadata;
pub(crate) mod quorum;
pub(crate) mod recovery;
pub(crate) mod verified;
