//! Kafka's protocol: the listeners, and the connections to controllers and brokers.
//!
//! This crate turns bytes into the events of `kraftd-core`, and sends the core's requests and
//! responses. It decides nothing about the metadata. The program's `runtime` connects the two.
//!
//! | module | has |
//! |---|---|
//! | [`server`] | listeners, limits and dispatch |
//! | [`client`] | connections and requests to controllers and brokers |
//! | [`wire`] | Kafka's requests and responses as bytes, and the table of APIs |
//! | `open_files` | divides the limit of open files between the disk and the sockets |
//!
//! A module imports only modules below it in this table. Start with [`server`] for the way of a
//! request.

// `println!` panics if stdout is closed or full; only `cli` prints, and handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod client;
mod open_files;
pub mod server;
pub mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex even if it is poisoned, so that the panic of one connection ends no other.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
