//! The life of a broker: topics, records, a controller that is killed, restarts.

use std::fs;

use crate::harness::{
    Builder, CONTROLLER, Cluster, Driver, Kind, Release, SHUTDOWN_GRANTED, SOLE_BROKER, is_full,
    rows,
};

const RECORDS: usize = 10_000;

#[runs::in_test]
fn broker_works_through_restarts() {
    let old = ("3.9.2", &["--release-version", "3.9"][..]);
    for (release, format) in rows(&[("4.4.0", &[][..])], &[old]) {
        whole_life(release, format);
    }
}

fn whole_life(release: Release, format: &[&str]) {
    let builder = Builder::standalone(Kind::under_test());
    let mut cluster = builder.sole_broker(release).launch(format);
    let mut driver = Driver::start();
    let address = cluster.bootstrap();

    // Topics of 1 to 12 partitions; the controller is killed meanwhile.
    let total = if is_full() { 50 } else { 20 };
    driver.begin(&["create-series", &address, "topic-", &total.to_string()]);
    let mut acknowledged = Vec::new();
    while acknowledged.len() < total * 2 / 5 {
        let line = driver.next_line().expect("topics are created");
        acknowledged.push(line.expect("more topics"));
    }
    cluster.kill(CONTROLLER);
    cluster.start(CONTROLLER);
    acknowledged.extend(
        driver
            .finish()
            .expect("the other topics are created after the restart"),
    );
    assert_eq!(acknowledged.len(), total);
    driver.job(&["led", &address, &total.to_string()]);
    let topics = driver.job(&["topics", &address]);
    for (i, name) in (0..).zip(&acknowledged) {
        let partitions = (i % 12 + 1).to_string();
        let row = topics
            .iter()
            .find(|row| row.split(' ').next() == Some(name));
        let row = row.unwrap_or_else(|| panic!("acknowledged but lost: {name}"));
        assert_eq!(row.split(' ').nth(2), Some(partitions.as_str()), "{row}");
    }

    console_round_trip(&cluster, &mut driver);
    let count = RECORDS.to_string();
    driver.job(&["produce", &address, "topic-3", &count, "plain"]);
    driver.job(&["consume", &address, "topic-3", &count]);
    driver.job(&["produce", &address, "topic-12", &count, "idempotent"]);
    driver.job(&["consume", &address, "topic-12", &count]);

    let mut server = cluster.take(SOLE_BROKER);
    server.stop();
    server.until_says(SHUTDOWN_GRANTED);
    cluster.start(SOLE_BROKER);
    driver.job(&["led", &address, &total.to_string()]);
    cluster.kill(SOLE_BROKER);
    let (status, _) = cluster[CONTROLLER].stop();
    assert!(
        matches!(status.code(), Some(0 | 143)),
        "exit status {status}"
    );
}

/// Sends lines from a file with the console producer and reads them with the console consumer.
fn console_round_trip(cluster: &Cluster, driver: &mut Driver) {
    let lines: Vec<String> = (0..RECORDS).map(|i| format!("line-{i:05}")).collect();
    let input = cluster.path("lines.txt");
    fs::write(&input, lines.join("\n") + "\n").expect("a writable directory");
    let address = cluster.bootstrap();
    let args = ["--bootstrap-server", &address, "--topic", "topic-1"];
    let producer = "org.apache.kafka.tools.ConsoleProducer";
    let sent = driver.tool_reading(producer, Some(&input), &args);
    assert_eq!(sent.code, 0, "{sent:?}");
    let count = RECORDS.to_string();
    let more = [
        "--from-beginning",
        "--max-messages",
        &count,
        "--timeout-ms",
        "60000",
    ];
    let consumer = "org.apache.kafka.tools.consumer.ConsoleConsumer";
    let got = driver.tool(consumer, &[args.as_slice(), &more].concat());
    assert_eq!(got.out, lines, "the same lines in order");
}
