//! Starts and stops the processes of a scenario, each in a temporary directory. There are no fixed
//! sleeps: each wait has a condition and a timeout.

mod client;
mod cluster;
mod driver;
mod java;
mod network;
pub(crate) mod normal;
mod process;
mod quorum;
pub(crate) mod security;
pub(crate) mod stores;
pub(crate) mod tls;
mod tokens;
mod wait;

pub(crate) use client::{Login, call, connect, read_frame};
pub(crate) use cluster::{Broker, CLUSTER_ID, Controller, Kind, Release, Setup, kraftd, storage};
pub(crate) use driver::{Driver, ToolOutput};
pub(crate) use java::{Java, run_java};
pub(crate) use process::{Ended, Server, run};
pub(crate) use quorum::{Quorum, Voters};
pub(crate) use wait::{free_port, now, until, until_connects};
