//! The cures that the documentation gives for what Kafka's brokers get wrong.

use kraftd_core::image::ConfigResource;

use super::beliefs::{BROKER_KEYS, Subject};
use super::compared::{Compared, TIMEOUT};
use super::messages::{Messages, SHORT_RETENTION};
use crate::harness::{Block, Ended, Kind, OLDEST, block, release, until, until_ok};

const BROKER: i32 = 11;
const PAGE: &str = "inherited-configs.md";
const LIST: Block = block(PAGE, "Find an inherited config", 0);
const COMPARE: Block = block(PAGE, "Find an inherited config", 1);
const DEFAULTS: Block = block(PAGE, "Remove an inherited config", 0);
const CURE: Block = block(PAGE, "Remove an inherited config", 1);
/// Stands for the hour between two snapshots.
const SNAPSHOTS: &str = "metadata.log.max.snapshot.interval.ms=2000";

fn differing(cluster: &mut Compared, subject: Subject) -> Vec<String> {
    cluster.until_applied();
    let found = cluster.disagreements().into_iter();
    found
        .filter(|one| one.subject == subject)
        .map(|one| one.name)
        .collect()
}

fn command(cluster: &Compared, script: &str, variables: &[(&str, &str)]) -> Ended {
    let broker = cluster.address(BROKER);
    let common = [
        ("BROKER", &*broker),
        ("BROKER_CLIENT_CONFIG", "/dev/null"),
        ("KEYS", "retention.ms"),
        ("CONFIGS", "retention.ms=-1"),
    ];
    cluster.try_sh(script, &[&common, variables].concat())
}

/// Repeats the search until the snapshots show exactly these topics.
fn until_found(cluster: &Compared, topics: &[&str]) {
    let nodes = [
        ("broker", cluster.log_dir(BROKER)),
        ("controller", cluster.log_dir(1)),
    ];
    until_ok(TIMEOUT, || {
        for (node, dir) in &nodes {
            command(
                cluster,
                &LIST.text(),
                &[("DIR", &dir.to_string_lossy()), ("NODE", node)],
            );
        }
        let found = command(cluster, &COMPARE.text(), &[]).out;
        let is_exact = found.lines().count() == topics.len()
            && topics.iter().all(|topic| found.contains(topic));
        is_exact.then_some(()).ok_or(found)
    });
}

#[runs::with_suite]
fn guide_finds_and_removes_an_inherited_setting() {
    let mut cluster = Compared::launch(&[Kind::Java(release())], &[BROKER]);
    let mut java = cluster.controller();
    for name in ["later", "orders", "short"] {
        assert!(java.create(name, &[BROKER], &[SHORT_RETENTION]));
    }
    assert!(java.delete("later") && java.delete("orders") && java.create("orders", &[BROKER], &[]));
    cluster.stop(1);
    cluster.add_to_controllers(SNAPSHOTS);
    cluster.spawn_as(1, Kind::Kraftd);
    cluster.add_to(BROKER, SNAPSHOTS);
    cluster.restart(BROKER);
    until_found(&cluster, &["later", "orders"]);

    let defaults = command(&cluster, &DEFAULTS.text(), &[("ID", &BROKER.to_string())]);
    assert!(
        defaults.out.contains(" log.retention.hours=168 "),
        "{defaults:?}"
    );

    // The slip: the operator only deletes the key.
    let cure = CURE.text();
    let deletion = &cure[cure.rfind("kafka-configs.sh").expect("two commands")..];
    command(&cluster, deletion, &[("TOPIC", "orders")]);
    assert_eq!(
        differing(&mut cluster, Subject::TopicSetting),
        ["orders retention.ms"]
    );

    assert!(cluster.controller().create("later", &[BROKER], &[]));
    let mut messages = Messages::default();
    for topic in ["later", "orders"] {
        let ended = command(&cluster, &cure, &[("TOPIC", topic)]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        cluster.until_applied();
        messages.write(&cluster, topic);
    }
    until_found(&cluster, &[]);
    cluster.restart(BROKER);
    assert_eq!(differing(&mut cluster, Subject::TopicSetting), [""; 0]);
    messages.count_losses(&mut cluster);
    assert_eq!(messages.lost, 0);
}

/// KAFKA-20890
#[runs::with_suite]
fn step_back_restores_the_cluster_wide_settings() {
    let mut cluster = Compared::launch(&[Kind::under_test()], &[BROKER]);
    let (threads, (other, _)) = ("num.replica.fetchers", BROKER_KEYS[0]);
    let set = |cluster: &mut Compared, key, value| {
        assert!(
            cluster
                .broker(BROKER)
                .set(&ConfigResource::all_brokers(), key, Some(value))
        );
        assert_eq!(differing(cluster, Subject::BrokerSetting), [""; 0]);
    };
    for (key, value) in [(other, "2000000"), (threads, "2"), (threads, "4")] {
        set(&mut cluster, key, value);
    }
    cluster.restart(BROKER);
    assert_eq!(differing(&mut cluster, Subject::BrokerSetting), [other]);
    set(&mut cluster, threads, "2");
}

#[runs::with_suite]
fn restart_reports_the_disk_of_a_replica_that_java_has_added() {
    let both = [12, BROKER];
    let mut cluster = Compared::launch(&[Kind::Java(release())], &both);
    assert!(cluster.controller().create("orders", &both[..1], &[]));
    until("the first disk", TIMEOUT, || {
        differing(&mut cluster, Subject::Directory).is_empty()
    });
    assert!(cluster.controller().reassign("orders", &both));
    until("a full ISR", TIMEOUT, || {
        differing(&mut cluster, Subject::Partition).is_empty()
    });
    cluster.stop(1);
    cluster.spawn_as(1, Kind::Kraftd);
    assert_eq!(differing(&mut cluster, Subject::Directory), ["orders-0"]);
    cluster.restart(BROKER);
    until("the second disk", TIMEOUT, || {
        cluster.disagreements().is_empty()
    });
}

#[runs::with_suite]
fn change_of_min_isr_keeps_an_offline_partition_offline() {
    for kind in [Kind::Java(release()), Kind::Kraftd] {
        let (mut cluster, topic) = (
            Compared::launch(&[kind], &[BROKER]),
            ConfigResource::topic("orders"),
        );
        let mut messages = Messages::default();
        assert!(cluster.controller().create(&topic.name, &[BROKER], &[]));
        messages.write(&cluster, &topic.name);
        cluster.stop(BROKER);
        assert!(
            cluster
                .controller()
                .set(&topic, "min.insync.replicas", Some("1"))
        );
        cluster.start(BROKER);
        cluster.until_applied();
        // Kafka 3.9 has no ELR.
        assert_eq!(
            cluster.image().leaderless_count(),
            usize::from(release() != OLDEST)
        );
        let election = "kafka-leader-election.sh --bootstrap-server $BROKER \
            --election-type unclean --topic orders --partition 0";
        assert_eq!(command(&cluster, election, &[]).code, Some(0));
        messages.write(&cluster, &topic.name);
        messages.count_losses(&mut cluster);
        assert_eq!(messages.lost, 0);
    }
}
