//! What only a kraftd controller does, with Java brokers: crashes, replaced disks, demotion,
//! limits.

use rustix::process::Signal;

use super::cluster::builder;
use super::status::{CONFIGS, eventually, expect_finding};
use crate::harness::{CONTROLLER, Cluster, Kind, Row, phrase, rows};

/// A default of all brokers, with Kafka's tool.
fn set_default(cluster: &mut Cluster, change: &str) {
    let option = if change.contains('=') {
        "--add-config"
    } else {
        "--delete-config"
    };
    cluster.tool(
        CONFIGS,
        &[
            "--alter",
            "--entity-type",
            "brokers",
            "--entity-default",
            option,
            change,
        ],
    );
}

#[runs::in_ci]
fn crash_new_disk_demotion_and_limits() {
    let mut cluster = builder(Kind::Kraftd, &[2, 3, 4])
        // Only the crash detection can fence in time.
        .lines(&["broker.session.timeout.ms=600000"])
        .controller_lines(&[
            // Kafka's default. After a stall of half of it, the controller detects no crash.
            "broker.heartbeat.interval.ms=2000",
            "auto.leader.rebalance.enable=true\nleader.imbalance.election.algorithm=wait-for-sync",
        ])
        .launch(&[]);
    cluster.create("orders", "3,2,4;2,4,3", &["min.insync.replicas=2"]);
    cluster.create("pair", "3,4", &[]);
    cluster.job("send", &["pair", "kept"]);

    set_default(&mut cluster, "kraftd.demoted.brokers=[3,4]");
    cluster.until_rows("3 hands over", "orders", |it| it.leader == Some(2));
    expect_finding(&cluster, "broker-demoted", |_| true);
    set_default(&mut cluster, "kraftd.demoted.brokers=4");
    cluster.until_rows("leadership returns", "orders", Row::is_led_by_preferred);

    set_default(
        &mut cluster,
        "kraftd.protected.topics=[pa.*,x],kraftd.max.partitions=3",
    );
    let address = cluster.bootstrap();
    for (job, key) in [
        (["delete", &address, "pair", ""], "kraftd.protected.topics"),
        (["grow", &address, "pair", "2"], "kraftd.max.partitions"),
    ] {
        let error = cluster.driver.try_job(&job).expect_err("a refusal");
        assert!(
            error.starts_with("PolicyViolation") && error.contains(key),
            "{error}"
        );
    }
    expect_finding(&cluster, "partition-limit", |_| true);

    cluster.job("alter", &["BROKER", "", "kraftd.max.partitions"]);
    // With only two replicas, broker 3 would acknowledge alone, so the session would have to end.
    cluster.job("reassign", &["pair", "0", "3,2,4"]);
    cluster.until_rows("2 has the messages", "pair", |it| it.isr == [2, 3, 4]);
    cluster.kill(2);
    cluster.until_rows("2 is fenced at once", "pair", |it| it.isr == [3, 4]);
    assert_eq!(
        cluster[CONTROLLER]
            .lines_with(phrase("it has crashed"))
            .len(),
        1
    );
    cluster.start(2);
    cluster.until_rows(
        "leadership returns without the periodic check",
        "orders",
        |it| it.is_all_in_sync() && it.is_led_by_preferred(),
    );
}

/// The last replica in sync returns on an empty disk.
#[runs::in_ci]
fn replaced_disk_erases_no_other_replica() {
    let long = [
        (Kind::Kraftd, "3.9"),
        (Kind::Java("4.4.0"), "4.4"),
        (Kind::Java("4.4.0"), "3.9"),
    ];
    for (kind, version) in rows(&[(Kind::Kraftd, "4.4")], &long) {
        let mut cluster = builder(kind, &[2, 3])
            // The fencing must come first, so that it moves both topics.
            .lines(&[
                "broker.session.timeout.ms=6000",
                "replica.lag.time.max.ms=30000",
            ])
            .launch(&["--release-version", version]);
        cluster.create("pair", "3,2", &[]);
        cluster.create("other", "2,3", &[]);
        cluster.job("send", &["pair", "1", "2", "3"]);
        cluster[2].signal(Signal::STOP);
        eventually(|| {
            let isr = cluster
                .kraftd(&["state", "--json", "topics/byName/pair/0"])
                .out;
            isr.contains(r#""isr":[3]"#).then_some(()).ok_or(isr)
        });
        cluster.stop(3);
        cluster[2].signal(Signal::CONT);
        cluster.until_rows("no replica is in sync", "pair", |it| it.leader.is_none());
        cluster.wipe(3);
        cluster.start(3);
        if cluster.kind(CONTROLLER) == Kind::Kraftd {
            expect_finding(&cluster, "disk-replaced", |_| true);
            let elect = |topic| {
                [
                    "--election-type",
                    "unclean",
                    "--partition",
                    "0",
                    "--topic",
                    topic,
                ]
            };
            // The broker's other assignments go on.
            cluster.tool(super::ELECT, &elect("other"));
            cluster.until_rows("the other replica is back", "other", Row::is_all_in_sync);
            assert_eq!(cluster.rows("pair").expect("a row")[0].leader, None);
            cluster.tool(super::ELECT, &elect("pair"));
        } else {
            // Java elects only in an unfencing that follows the report of the new directory. At the
            // first start, they come in any order.
            cluster.restart(3);
        }
        cluster.until_rows("both are in sync", "pair", Row::is_all_in_sync);
        let left = cluster.job("read", &["pair"]).len();
        println!("{kind:?} at {version}: {left} of 3 messages survive");
        assert_eq!(
            left,
            if cluster.kind(CONTROLLER) == Kind::Kraftd {
                3
            } else {
                0
            }
        );
    }
}
