//! Starts and stops the processes of a scenario, each in a temporary directory. Each wait has a
//! condition and a timeout; only faults and measurements last for a fixed time.

mod client;
mod cluster;
mod driver;
mod findings;
pub(crate) mod gate;
mod guide;
mod java;
mod kind;
pub(crate) mod kubernetes;
mod link;
mod machine;
pub(crate) mod namespace;
mod network;
pub(crate) mod normal;
mod platform;
mod scenarios;
pub(crate) mod security;
pub(crate) mod stores;
pub(crate) mod tls;
mod tokens;
mod wait;

pub(crate) use client::{
    Login, View, call, connect, connect_for_poll, describe_quorum, describe_quorum_on, http_get,
    read_frame, registration,
};
pub(crate) use cluster::{
    BROKER, Builder, CONTROLLER, Cluster, JAVA_STARTED, Roles, Row, SMALL_LOG, SOLE_BROKER, Voters,
    extends_cluster, test_name,
};
pub(crate) use driver::{Driver, ToolOutput};
pub(crate) use findings::{finding, findings, items, mentions};
pub(crate) use guide::{Block, GuideShell, block};
pub(crate) use java::{
    JAVA_OPTIONS, OLDEST, SCRIPTS, example, exporter_jar, kraftd_path, listed_class_path, prepare,
    release, run_java, script_of, shell, tool_script,
};
pub(crate) use kind::{CLUSTER_ID, Kind, Release, SHUTDOWN_GRANTED, kraftd};
pub(crate) use kraftd_harness::phrase::phrase;
use kraftd_harness::{ports, process, proxy, terminal, timeout};
pub(crate) use machine::Machine;
pub(crate) use network::Network;
pub(crate) use platform::Platform;
pub(crate) use ports::free_port;
pub(crate) use process::{Ended, Server, hold, run};
pub(crate) use scenarios::{Report, Scenarios, load_average};
pub(crate) use terminal::start_in_terminal;
pub(crate) use timeout::{Timeout, now};
pub(crate) use wait::{
    comes_true, until, until_connects, until_finding, until_ok, until_status, within,
};

/// Whether the long form is requested: by `COMPAT=full`, or by `STRIMZI=full`.
pub(crate) fn is_full() -> bool {
    ["COMPAT", "STRIMZI"].iter().any(|name| {
        let value = std::env::var(name).unwrap_or_default();
        assert!(
            matches!(&*value, "" | "full"),
            "{name}={value} is not `full`"
        );
        value == "full"
    })
}

/// The rows of a table that run: `always`, and in the long form also `long`.
pub(crate) fn rows<T: Clone>(always: &[T], long: &[T]) -> Vec<T> {
    assert!(
        !always.is_empty(),
        "the test would pass without a row: skip it in the Makefile"
    );
    [always, if is_full() { long } else { &[] }].concat()
}
