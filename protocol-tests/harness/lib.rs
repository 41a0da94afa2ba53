//! What two or more test programs or benchmarks share.
//!
//! | modules | have |
//! |---|---|
//! | [`process`], [`terminal`], [`timeout`], [`phrase`] | processes under test, and waits |
//! | [`ports`], [`proxy`] | free ports, and connections that a test can disturb |
//! | [`fixture`] | readers of the files that were recorded from Java |
//! | [`differential`] | the comparison of kraftd's responses and records with Java's |
//! | [`memory_fs`] | a file system that can lose its power |
//! | [`mock_broker`], [`true_log`] | the responses and the logs of brokers that are not real |
//! | [`random_requests`] | valid and invalid requests of every API |
//! | [`raft_trace`] | Raft's inputs and outputs as text |
//! | [`growth`] | clusters of a given size, for tests of costs |
//!
//! This crate uses the product, so unit tests cannot use it: they have `kraftd_test_support`. The
//! path of the binary and the global allocator belong to each test program: Cargo tells only a
//! program where the binary is, and the programs need different allocators.

#![allow(clippy::unwrap_used, reason = "a test's helpers unwrap as tests do")]

pub mod differential;
pub mod fixture;
pub mod growth;
pub mod memory_fs;
pub mod mock_broker;
pub mod phrase;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod raft_trace;
pub mod random_requests;
pub mod terminal;
pub mod timeout;
pub mod true_log;
