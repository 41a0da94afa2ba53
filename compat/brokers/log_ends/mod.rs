//! The queries for the ends of logs, with real brokers.

mod bench;
mod client;
mod files;
mod logins;
mod mock;
mod pair;
