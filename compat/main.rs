//! kraftd with real Kafka processes. Each module is a suite of `make system-tests`, and each system
//! test starts what it needs and stops it.
//!
//! Plain `cargo test --test compat` would run all system tests and benchmarks at once. `make
//! system-tests` selects them, and gives each suite its settings. docs/testing.md explains the
//! variables.

mod advice;
mod arm64;
mod broker_metadata;
mod brokers;
mod chaos;
mod commands;
mod config_errors;
mod differential;
mod false_alarms;
mod files;
mod harness;
mod ipv6;
mod java_comparison;
mod memory;
mod monitoring;
mod outages;
mod platforms;
mod power_cuts;
mod procedure_errors;
mod quorum;
mod runbooks;
mod secure;
