//! Tests of the library and the program through their public interfaces, and checks of the tree.

#![allow(clippy::unwrap_used, reason = "a test's helpers unwrap as tests do")]

mod budgets;
mod memory;
mod power;
mod program;
mod raft;
mod recorded;
mod replayable;
mod returning_brokers;
mod self_tests;
mod setup;
mod tidy;
