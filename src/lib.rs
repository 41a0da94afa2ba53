//! The program `kraftd`: a KRaft controller and metadata observer for Apache Kafka.
//!
//! Each folder of `src` is one part, and imports only parts below it in this table. The last four
//! are crates of their own.
//!
//! | part | has |
//! |---|---|
//! | [`cli`] | the commands: their arguments, their steps and their output |
//! | [`runtime`] | the processes of a controller and an observer: start, stop, signals, stderr |
//! | [`observer`] | reads and shows a cluster: history, HTTP, metrics, the page, and its clients |
//! | [`kraftd_diagnosis`] | turns facts into findings and fixes, without IO |
//! | [`kraftd_shell`] | the controller's files, sockets and authentication |
//! | [`kraftd_common`] | the types that the shell and the diagnosis share |
//! | [`kraftd_core`] | the controller's decisions: Raft, the image and the rules, without IO |
//!
//! Controllers also serve their metrics and their page through [`observer`]. The process of
//! `kraftd observe`, which fetches or copies the log, is in [`runtime::observer`].
//!
//! The controller is the core inside the shell, which [`runtime`] drives. Start with
//! [`kraftd_core`]. `docs/architecture.md` follows a record from a request to a broker.

// `println!` panics if stdout is closed or full; `cli::report` handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod cli;
pub mod observer;
pub mod runtime;
pub mod version;
