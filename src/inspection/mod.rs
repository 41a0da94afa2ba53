//! Reads a cluster and shows it. Controllers, `kraftd observe` and the commands all use this part.
//!
//! | module | has |
//! |---|---|
//! | [`http`] | probes, metrics, the JSON API and the status page |
//! | `clients` | the queries to brokers and voters for what the log does not say |
//! | [`source`] | images and events, read from files or from a running node |
//! | [`history`] | what has changed between images, its causes, and how to undo it |
//! | [`tree`] | one image as a tree of named nodes, in text and JSON |
//!
//! `kraftd-diagnosis` judges what this part reads, and `runtime` owns the processes. Start with
//! `source/live.rs`, which is what a running node shares with its readers.

pub(crate) mod clients;
pub mod history;
pub mod http;
pub mod source;
pub mod tree;
