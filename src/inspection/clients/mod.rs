//! Queries to brokers and voters, for what the metadata log does not say.

pub(crate) mod brokers;
pub(crate) mod client_view;
mod permissions;
pub(crate) mod quorum;
pub(crate) mod replica_logs;
