//! Reads a cluster and shows it. Controllers, `kraftd observe` and the commands all use this part.
//!
//! | module | has |
//! |---|---|
//! | [`http`] | probes, metrics, the JSON API and the status page |
//! | `clients` | the queries to brokers and voters for what the log does not say |
//! | [`metadata`] | the metadata and its history, from files or a running node, as text and JSON |
//!
//! `kraftd-diagnosis` judges what this part reads, and `runtime` owns the processes. Start with
//! `metadata/live.rs`, which is what a running node shares with its readers.

pub(crate) mod clients;
pub mod http;
pub mod metadata;
