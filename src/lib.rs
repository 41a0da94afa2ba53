//! A KRaft controller for Apache Kafka clusters: a deterministic core inside a thin shell.
//!
//! `docs/architecture.md` shows the modules, the invariants and the path of a request. The test
//! `tidy` enforces which module may import which, and that the core (`types`, `keys`, `records`,
//! `raft`, `disk`, `image`, `controller`, `node`, `advice`) has no IO, clock, random source,
//! threads or async.
//!
//! Start reading with [`raft`], [`node`], [`image`] and one file of [`controller`]. Then read
//! [`storage`], [`server`] and [`runtime`].

// `println!` panics if stdout is closed or full; `cli::report` handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod advice;
pub mod auth;
pub mod cli;
pub mod config;
pub mod controller;
pub mod disk;
pub mod http;
pub mod image;
pub mod keys;
pub mod net;
pub mod node;
pub mod observe;
pub mod raft;
pub mod records;
pub mod runtime;
pub mod server;
pub mod storage;
pub mod tools;
pub mod types;
pub mod wire;

/// Says that the running test lacks `what`. The test harness would capture a `println!`.
#[cfg(test)]
fn skip_test(what: &str) {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    runtime::stderr::say(&format!("{test} is skipped: this machine has no {what}."));
}
