//! The host of the active controller goes silent, and the brokers need long to find the next one.

use std::time::Duration;

use super::scenario::random_moment;
use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::{
    Builder, Cluster, Kind, Scenarios, Voters, hold, http_get, now, phrase, release, until,
};

const BROKERS: [i32; 3] = [101, 102, 103];
const FENCING: &str = phrase("Fencing broker");
const HEARTBEAT_AGE: &str = "kafka_controller_kafkacontroller_timesincelastheartbeatreceivedms{";
const TIMEOUT: Duration = Duration::from_secs(90);

/// The broker knows only the first leader, so it can show by nothing but an answer that it runs.
/// The controllers have no credentials for its listener.
#[runs::in_ci]
fn broker_that_answers_is_not_fenced_until_it_freezes() {
    const BROKER: i32 = 101;
    /// Kafka's default. The broker must answer in each quarter of it.
    const SESSION: Duration = Duration::from_secs(9);
    let short_list =
        |cluster: &Cluster, _| format!("controller.quorum.voters={}", cluster.voter_list(&[1]));
    let mut cluster = Builder::quorum(Voters::Static, &[Kind::Kraftd; 3])
        .without_proxies()
        .brokers(release(), &[BROKER])
        .secured(Protocol::Ssl(Store::Pem))
        .controller_lines(&[&format!(
            "broker.session.timeout.ms={}",
            SESSION.as_millis()
        )])
        .each_broker(short_list)
        .build();
    cluster.add_to(1, "kraftd.leadership=prefer");
    cluster.launch(&[]);

    cluster.kill(1);
    let leader = cluster.until_led(&[1]).leader;
    hold(2 * SESSION);
    assert_eq!(cluster[leader].lines_with(FENCING), [""; 0]);
    assert_eq!(cluster[BROKER].lines_with("Failed authentication"), [""; 0]);

    cluster.pause(BROKER);
    cluster[leader].until_says(FENCING);
}

/// `ROUNDS` sets the number of freezes. All timeouts are Kafka's defaults.
#[runs::with_suite]
fn freezes_of_the_active_controller_fence_no_broker() {
    let freezes = std::env::var("ROUNDS").map_or(5, |text| text.parse().expect("a number"));
    let protocols = [("plaintext", None), ("sasl-ssl", Some(Protocol::Scram))];
    let suite = protocols.map(|(name, protocol)| (format!("freezes/{name}"), protocol));

    let report = Scenarios::select(suite, |_| true).play_together(1, |protocol| {
        let mut builder = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3])
            .without_proxies()
            .http()
            .brokers(release(), &BROKERS)
            .default_timeouts();
        if let Some(protocol) = protocol {
            builder = builder.secured(protocol);
        }
        let mut cluster = builder.launch(&[]);

        let times = (0..freezes).map(|_| freeze_until_heartbeats(&mut cluster).as_secs());
        format!("seconds until all heartbeats: {:?}", Vec::from_iter(times))
    });
    report.expect_passed();
}

/// Returns how long the last broker has needed to reach the new leader.
fn freeze_until_heartbeats(cluster: &mut Cluster) -> Duration {
    hold(random_moment());
    let frozen = cluster.leader();
    cluster.pause(frozen);
    let frozen_at = now();
    let leader = cluster.until_led(&[frozen]).leader;

    // The activation counts as a heartbeat, so wait until that one is too old.
    let recent = Duration::from_millis(2_500);
    hold(2 * recent);
    until("all brokers send heartbeats", TIMEOUT, || {
        let ages = heartbeat_ages(cluster, leader);
        ages.len() == BROKERS.len() && ages.iter().all(|age| *age < recent)
    });
    let time = frozen_at.elapsed();
    assert_eq!(
        cluster[leader].lines_with(FENCING),
        [""; 0],
        "after {time:?}"
    );

    cluster.go_on(frozen);
    cluster.until_caught_up();
    time
}

fn heartbeat_ages(cluster: &Cluster, leader: i32) -> Vec<Duration> {
    let (_, metrics) = http_get(cluster.http_port(leader), "/metrics").expect("a response");
    let samples = metrics
        .lines()
        .filter(|line| line.starts_with(HEARTBEAT_AGE));
    let values = samples.filter_map(|line| line.rsplit(' ').next()?.parse().ok());
    values.map(Duration::from_millis).collect()
}
