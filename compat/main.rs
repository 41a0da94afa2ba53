//! kraftd with real Kafka processes. Each scenario starts what it needs and stops it.
//!
//! `COMPAT_CONTROLLER=java` runs the scenarios with Java's controller instead of kraftd, which
//! tests the scenarios themselves.

mod differential;
mod dump_log;
mod failures;
mod harness;
mod ladder;
mod levels;
mod life;
mod live;
mod loggers;
mod normal;
mod observer;
mod odd_logs;
mod quorum;
mod quorum_command;
mod quorum_tools;
mod secure;
mod shown;
mod snapshots;
mod state;
mod tools;
mod transcripts;
