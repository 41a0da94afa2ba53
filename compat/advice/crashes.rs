//! Crashes of brokers under load: what producers wait (`make bench WHAT=crash`), and the scenarios
//! that must cause no fencing. All timeouts are Kafka's defaults.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerId};
use rustix::process::Signal;
use serde_json::Value;

use super::cluster::{DEFAULT_SESSION, builder};
use crate::harness::gate::Gate;
use crate::harness::{
    CONTROLLER, Cluster, Kind, OLDEST, Release, Row, Scenarios, Timeout, call, connect, hold,
    phrase, release, run, until,
};

const BROKERS: [i32; 3] = [2, 3, 4];
const CRASHED: &str = phrase("it has crashed");

fn prepare(kind: Kind, release: Release) -> Cluster {
    builder(kind, &[])
        .brokers(release, &BROKERS)
        .lines(&[DEFAULT_SESSION, "replica.lag.time.max.ms=30000"])
        .controller_lines(&[
            "auto.leader.rebalance.enable=true",
            "leader.imbalance.check.interval.seconds=1",
        ])
        .http()
        .build()
}

fn start_load(cluster: &mut Cluster) {
    cluster.create("load", super::MOVES, &["min.insync.replicas=2"]);
    let all = cluster.addresses(&BROKERS);
    cluster.driver.job(&["numbered", &all, "load", "6", "20"]);
    until_calm(cluster);
}

/// Until all are in sync, and each message that was sent has an outcome.
fn until_calm(cluster: &mut Cluster) {
    cluster.until_rows("all are in sync", "load", |it| {
        it.is_all_in_sync() && it.is_led_by_preferred()
    });
    longest_ms(cluster);
}

/// Only for measurements: a busy machine never gets there.
fn until_producer_is_fast(cluster: &mut Cluster) {
    until("a fast producer", Duration::from_secs(60), || {
        hold(Duration::from_millis(400));
        longest_ms(cluster) < 150
    });
}

fn longest_ms(cluster: &mut Cluster) -> u64 {
    cluster.driver.job(&["numbered-longest"])[0]
        .parse()
        .expect("a number")
}

/// Every acknowledged message must be there. Returns their number.
fn check_messages(cluster: &mut Cluster) -> usize {
    cluster.driver.job(&["numbered-stop"]);
    longest_ms(cluster);
    let report = cluster.driver.job(&["numbered-report"]);
    let acknowledged = BTreeSet::from_iter(
        report
            .iter()
            .filter_map(|it| it.strip_prefix("acknowledged ")),
    );
    let read = cluster.job("numbered-read", &["load", "6"]);
    let read = BTreeSet::from_iter(read.iter().filter_map(|it| Some(it.rsplit_once(' ')?.0)));
    assert!(
        !acknowledged.is_empty() && acknowledged.is_subset(&read),
        "{:?}",
        acknowledged.difference(&read)
    );
    acknowledged.len()
}

fn registration(cluster: &Cluster, id: i32) -> Value {
    let (_, body) = cluster.http(&format!("/api/v1/image/brokers/{id}"));
    body.parse().expect("a broker")
}

/// TLS and a login on all listeners.
fn secure(cluster: &mut Cluster) {
    let store = cluster.path("store.p12").display().to_string();
    let keytool = "-genkeypair -keyalg EC -dname CN=localhost -ext san=dns:localhost \
        -storepass secret -keystore";
    assert_eq!(
        run(Command::new("keytool").args(keytool.split(' ')).arg(&store)).code,
        Some(0)
    );
    let jaas = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
        required username=u password=p user_u=p;";
    let stores = ["keystore", "truststore"]
        .map(|it| {
            format!("ssl.{it}.location={store}\nssl.{it}.password=secret\nssl.{it}.type=PKCS12\n")
        })
        .concat();
    let common = format!(
        "{stores}listener.security.protocol.map=CONTROLLER:SASL_SSL,PLAINTEXT:SASL_SSL\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.{jaas}"
    );
    cluster.add_to_controllers(&common);
    cluster.add_to_brokers(&common);
    let own = format!(
        "inter.broker.listener.name=PLAINTEXT\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.plaintext.plain.{jaas}"
    );
    cluster.add_to_brokers(&own);
    let client = cluster.write(
        "client.properties",
        &format!("{stores}security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{jaas}"),
    );
    cluster.driver.job(&["clients", &client]);
}

/// `T` selects rows. In the floor, this test fences the broker at the moment of the kill.
#[runs::as_benchmark]
fn bench_waits_of_a_producer() {
    let variable = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    let kills = variable("ROUNDS").map_or(20, |it| it.parse().expect("a number"));
    let suite = ["kraftd", "floor", "java", "secure", "3.9"].map(|name| (name.to_owned(), name));
    let report = Scenarios::select(suite, |_| true).play_in_turn(|scenario| {
        let kind = match scenario {
            "java" => Kind::Java("4.4.0"),
            _ => Kind::Kraftd,
        };
        let release = if scenario == "3.9" { OLDEST } else { release() };
        let mut cluster = prepare(kind, release);
        match scenario {
            "floor" => cluster.add_to_controllers("kraftd.broker.crash.detection=false"),
            "secure" => secure(&mut cluster),
            _ => {}
        }
        cluster.add_to_brokers(&variable("BROKER_SETTINGS").unwrap_or_default());
        // The harness has no login for the secure controller, so only the brokers wait for it.
        cluster.format(CONTROLLER, &["--release-version", &release[..3]]);
        cluster.spawn(CONTROLLER);
        cluster.launch_nodes(&BROKERS);
        start_load(&mut cluster);
        let (mut waits, mut fencings) = (Vec::new(), Vec::new());
        for id in BROKERS.into_iter().cycle().take(kills) {
            until_producer_is_fast(&mut cluster);
            let lines = cluster[id].lines_with("127.0.0.1");
            assert!(
                !lines.iter().any(|it| it.contains("Failed authentication")),
                "{lines:?}"
            );
            fencings.extend(kill(&mut cluster, id, scenario == "floor"));
            cluster.until_rows("others lead", "load", |it| !it.isr.contains(&id));
            hold(Duration::from_millis(100));
            waits.push(longest_ms(&mut cluster));
            cluster.start(id);
            until_calm(&mut cluster);
        }
        let (mean, messages) = (
            waits.iter().sum::<u64>() / kills as u64,
            check_messages(&mut cluster),
        );
        waits.sort_unstable();
        fencings.sort_unstable();
        format!(
            "mean of the longest waits {mean} ms {waits:?}; ms until the commit {fencings:?}; \
             {messages} messages, none lost"
        )
    });
    report.expect_passed();
}

/// With kraftd, returns the milliseconds until the fencing is committed.
fn kill(cluster: &mut Cluster, id: i32, fences: bool) -> Option<u128> {
    let epoch = (cluster.kind(CONTROLLER) == Kind::Kraftd).then(|| {
        registration(cluster, id)["epoch"]
            .as_i64()
            .expect("an epoch")
    });
    let mut timeout = Timeout::new(Duration::from_secs(60));
    cluster[id].signal(Signal::KILL);
    while epoch.is_some() && registration(cluster, id)["fenced"] != true {
        assert!(timeout.lasts(), "broker {id} is not fenced");
        if let Some(epoch) = epoch.filter(|_| fences) {
            let request = BrokerHeartbeatRequest::default()
                .with_broker_id(BrokerId(id))
                .with_broker_epoch(epoch)
                .with_want_fence(true);
            connect(cluster.port(CONTROLLER), None)
                .and_then(|mut it| call(&mut it, 0, &request))
                .expect("a response");
        }
        hold(Duration::from_millis(1));
    }
    let ms = timeout.waited().as_millis();
    cluster.kill(id);
    epoch.map(|_| ms)
}

#[runs::with_suite]
fn only_a_firewall_for_one_broker_looks_like_a_crash() {
    let mut cluster = prepare(Kind::Kraftd, release());
    let mut front = Gate::new(cluster.port(CONTROLLER));
    let mut gates = BROKERS.map(|id| Gate::new(cluster.port(id)));
    cluster.add_to_controllers(&format!(
        "advertised.listeners=CONTROLLER://localhost:{}",
        front.port
    ));
    for (id, gate) in BROKERS.into_iter().zip(&gates) {
        let lines = format!(
            "advertised.listeners=PLAINTEXT://localhost:{}\n\
             controller.quorum.bootstrap.servers=localhost:{}",
            gate.port, front.port
        );
        cluster.add_to(id, &lines);
    }
    cluster.launch(&[]);
    start_load(&mut cluster);
    let end = |cluster: &mut Cluster, scenario: &str, fencings: usize| {
        // Each broker sends a heartbeat meanwhile, and the controller's doubt after a stall ends.
        hold(Duration::from_millis(4_500));
        let wait_ms = longest_ms(cluster);
        until_calm(cluster);
        assert_eq!(
            cluster[CONTROLLER].lines_with(CRASHED).len(),
            fencings,
            "{scenario}"
        );
        println!("{scenario}: {fencings} fencings for a crash; the producer waited {wait_ms} ms");
    };
    pause(&cluster[3], 8);
    end(&mut cluster, "a broker is paused for 8 s", 0);
    pause(&cluster[CONTROLLER], 5);
    end(&mut cluster, "the controller is paused for 5 s", 0);
    cluster.restart(CONTROLLER);
    end(&mut cluster, "a new controller takes over", 0);
    gates.iter().chain([&front]).for_each(|it| it.reset(None));
    end(&mut cluster, "all connections are reset", 0);
    for (scenario, ms) in [
        ("a proxy restarts", 100),
        ("a firewall rejects all for 3 s", 3_000),
    ] {
        gates.iter_mut().chain([&mut front]).for_each(Gate::close);
        hold(Duration::from_millis(ms));
        gates.iter_mut().chain([&mut front]).for_each(Gate::open);
        end(&mut cluster, scenario, 0);
    }
    cluster.restart(4);
    end(&mut cluster, "a broker stops and starts", 0);
    gates[1].close();
    front.reset(Some(3));
    cluster.until_rows("3 is fenced", "load", |it: &Row| !it.isr.contains(&3));
    gates[1].open();
    front.open();
    end(&mut cluster, "a firewall rejects one broker", 1);
    println!("{} messages, none lost", check_messages(&mut cluster));
}

fn pause(process: &crate::harness::Server, seconds: u64) {
    process.signal(Signal::STOP);
    hold(Duration::from_secs(seconds));
    process.signal(Signal::CONT);
}
