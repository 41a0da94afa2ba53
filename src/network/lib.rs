//! The controller's files, sockets and logins.
//!
//! The shell turns bytes into the events of `kraftd-core`, and carries out the core's effects. It
//! decides nothing about the metadata. The program's `runtime` connects the two.
//!
//! | module | has |
//! |---|---|
//! | [`server`] | listeners, limits and dispatch |
//! | [`client`] | connections and requests to controllers and brokers |
//! | [`wire`] | Kafka's requests and responses as bytes, and the table of APIs |
//! | [`net`] | plain and TLS streams, trust in certificates, identity providers, Kubernetes' API |
//! | [`auth`] | SASL mechanisms and principals |
//! | [`pki`] | the parsers of certificates, keystores and private keys; imports nothing here |
//! | [`storage`] | the directory: segments, snapshots, syncs, checks at a start, backups |
//! | [`config`] | reads and checks `server.properties` and JAAS; the core declares the keys |
//! | `buffers` | frees large buffers on the thread that has allocated them |
//! | `open_files` | divides the limit of open files between the disk and the sockets |
//!
//! A module imports only modules below it in this table. Start with [`server`] for the way of a
//! request, and with `storage/recovery/mod.rs` for what a start reads.

// `println!` panics if stdout is closed or full; only `cli` prints, and handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod auth;
mod buffers;
pub mod client;
pub mod config;
pub mod net;
mod open_files;
pub mod pki;
pub mod server;
pub mod storage;
#[cfg(test)]
mod tests;
pub mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex even if it is poisoned, so that the panic of one connection ends no other.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
