//! The program `kraftd`: a KRaft controller and metadata observer for Apache Kafka.
//!
//! Each folder of `src` is one part, and imports only parts below it in this table. All but the
//! first three are crates of their own.
//!
//! | part | has |
//! |---|---|
//! | [`cli`] | the commands: their arguments, their steps and their output |
//! | [`runtime`] | the processes of a controller and an observer: start, stop, signals, stderr |
//! | [`inspection`] | reads and shows a cluster: history, HTTP, metrics, and the page |
//! | [`kraftd_diagnosis`] | turns facts into findings and fixes, without IO |
//! | [`kraftd_network`] | Kafka's protocol: listeners, and connections to other nodes |
//! | [`kraftd_security`] | certificates, TLS and SASL |
//! | [`kraftd_storage`] | the directory: segments, snapshots, recovery at a start, backups |
//! | [`kraftd_config`] | reads and checks `server.properties`, client configs and JAAS files |
//! | [`kraftd_common`] | the plain types that the crates above the core share |
//! | [`kraftd_core`] | the controller's decisions: Raft, the image and the rules, without IO |
//!
//! [`runtime`] passes the core what the network and the storage report, and carries out the core's
//! effects. Start with [`kraftd_core`]. `docs/architecture.md` follows a record from a request to a
//! broker.

// `println!` panics if stdout is closed or full; `cli::report` handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod cli;
pub mod inspection;
pub mod runtime;
pub mod version;
