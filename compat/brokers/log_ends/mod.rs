//! The queries for the ends of logs, with real brokers.

pub(crate) mod acls;
mod bench;
mod client;
mod files;
mod logins;
mod metrics;
mod mock;
mod mock_messages;
mod ordinary;
mod pair;
mod rescues;
#[path = "../../../protocol-tests/harness/true_log.rs"]
#[expect(dead_code, reason = "the simulation and the twins use the proof")]
mod true_log;
