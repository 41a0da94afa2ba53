//! kraftd with real Kafka processes. Each module is a suite of `make scenes`, and each scene starts
//! what it needs and stops it.
//!
//! Plain `cargo test --test compat` would run all scenes and benchmarks at once. `make scenes`
//! selects them, and gives each suite its settings. docs/testing.md explains the variables.

mod agreement;
mod brokers;
mod calm;
mod chaos;
mod commands;
mod differential;
mod drills;
mod files;
mod harness;
mod memory;
mod mistakes;
mod outages;
mod platforms;
mod power_cuts;
mod quorum;
mod secure;
mod slips;
mod twins;
mod watched;
