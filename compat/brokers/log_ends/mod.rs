//! The queries for the ends of logs, with real brokers.

pub(crate) mod acls;
mod bench;
mod client;
mod files;
mod logins;
mod metrics;
mod mock;
mod ordinary;
mod pair;
mod rescues;
