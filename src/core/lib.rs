//! The controller's decisions: who leads the quorum, what a request changes, and what is committed.
//!
//! The core has no IO, clock, random source, threads or async. [`node::Node`] takes an event and
//! the time, and returns effects: write, send, reply, publish. The `runtime` carries them out, and
//! so does the simulation.
//!
//! | module | has |
//! |---|---|
//! | [`node`] | the whole: decides, proposes, replies after the commit, plans snapshots |
//! | [`controller`] | a rule for each request, and the protections for leaders of partitions |
//! | [`raft`] | consensus: elections, replication, voters, recovery after a loss |
//! | [`image`] | the cluster's metadata in memory; only the replay of a record changes it |
//! | [`disk`] | commands to the disk and their completions, as plain data |
//! | [`records`] | the bytes of records and batches |
//! | [`keys`] | what can be configured: keys with their defaults, policies, loggers |
//! | [`types`] | ids, offsets, times, error codes, feature levels |
//!
//! A module imports only modules below it in this table. Start with [`raft`], [`node`] and
//! `image/replay.rs`, and then read one rule, such as `controller/topics/create_topics.rs`.

// `println!` panics if stdout is closed or full; only `cli` prints, and handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod controller;
pub mod disk;
pub mod image;
pub mod keys;
pub mod node;
pub mod raft;
pub mod records;
pub mod types;
