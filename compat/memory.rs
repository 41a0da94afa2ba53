//! The memory of a whole process with a large image. `protocol-tests/memory.rs` counts the image
//! alone, and `make bench WHAT=large` measures the optimised program.

use std::fs;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerId};

use crate::harness::{Builder, CONTROLLER, Cluster, Kind, call, connect, example, run, until};

const PARTITIONS: &str = "1000000";
/// Three of the 30 generated brokers. The epoch of each is its id.
const FENCED: [i32; 3] = [101, 102, 103];
const TIMEOUT: Duration = Duration::from_secs(300);

/// In MB, without the pages of the program, which depend on the build. Each limit is about a tenth
/// above the measured figure. A second copy of the partitions would take 32 MB.
const AT_REST_MAX: u64 = 74;
const WHILE_FENCING_MAX: u64 = 94;

fn megabytes(cluster: &Cluster, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", cluster[CONTROLLER].pid()));
    let status = status.expect("Linux");
    let value = status.lines().find_map(|line| line.strip_prefix(field));
    let kilobytes = value.and_then(|text| text.split_whitespace().next()?.parse::<u64>().ok());
    kilobytes.expect("a number") / 1024
}

/// The highest resident memory since the last call.
fn take_peak(cluster: &Cluster) -> u64 {
    let peak = megabytes(cluster, "VmHWM:") - megabytes(cluster, "RssFile:");
    let reset = format!("/proc/{}/clear_refs", cluster[CONTROLLER].pid());
    fs::write(reset, "5").expect("Linux");
    peak
}

/// Repeats the broker's heartbeat until the controller has given it the wanted state.
fn beat(cluster: &Cluster, id: i32, want_fence: bool) {
    let request = BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(id))
        .with_broker_epoch(id.into())
        .with_current_metadata_offset(1 << 60)
        .with_want_fence(want_fence);
    let mut stream = connect(cluster.port(CONTROLLER), None).expect("it listens");
    until("an accepted heartbeat", TIMEOUT, || {
        let response = call(&mut stream, 1, &request).expect("a response");
        response.error_code == 0 && response.is_fenced == want_fence
    });
}

#[runs::in_promises]
fn million_partitions_fit_at_rest_and_while_brokers_are_fenced() {
    let mut cluster = Builder::standalone(Kind::Kraftd)
        .controller_lines(&[
            "broker.session.timeout.ms=3600000",
            // The writer of a snapshot needs the image of its start.
            "metadata.log.max.record.bytes.between.snapshots=10000000000",
            // So does the search for lagging replicas. It waits for the end of a fencing, but only
            // for 5 s, and an unoptimised build on a busy machine needs longer than that.
            "kraftd.sick.broker.action=off",
        ])
        .build();
    cluster.format(CONTROLLER, &[]);
    let generated = run(Command::new(example("generate"))
        .arg(cluster.log_dir(CONTROLLER))
        .arg(PARTITIONS));
    assert_eq!(generated.code, Some(0), "{generated:?}");

    cluster.start(CONTROLLER);
    beat(&cluster, FENCED[0], false);
    let at_rest = take_peak(&cluster);

    for id in FENCED {
        beat(&cluster, id, true);
    }
    let while_fencing = take_peak(&cluster);

    println!("peak memory: {at_rest} MB at rest, {while_fencing} MB while fencing");
    assert!(at_rest <= AT_REST_MAX, "{at_rest} MB at rest");
    assert!(
        while_fencing <= WHILE_FENCING_MAX,
        "{while_fencing} MB while fencing"
    );
}
