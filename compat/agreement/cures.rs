//! The cures that the documentation gives for what Kafka's brokers get wrong.

use kraftd_core::image::ConfigResource;

use super::beliefs::{BROKER_KEYS, Subject};
use super::messages::{Messages, SHORT_RETENTION};
use super::site::{Site, TIMEOUT};
use crate::harness::{
    Block, Ended, Kind, OLDEST, block, release, run, shell, tool_script, until, until_ok,
};

const BROKER: i32 = 11;
const PAGE: &str = "inherited-settings.md";
const LIST: Block = block(PAGE, "Find an inherited setting", 0);
const COMPARE: Block = block(PAGE, "Find an inherited setting", 1);
const CURE: Block = block(PAGE, "Remove an inherited setting", 0);
/// Stands for the hour between two snapshots.
const SNAPSHOTS: &str = "metadata.log.max.snapshot.interval.ms=2000";

fn differing(site: &mut Site, subject: Subject) -> Vec<String> {
    site.until_applied();
    let found = site.disagreements().into_iter();
    found
        .filter(|one| one.subject == subject)
        .map(|one| one.name)
        .collect()
}

fn command(site: &Site, script: &str, variables: &[(&str, &str)]) -> Ended {
    run(shell(&site.quorum.path(""), tool_script)
        .arg(script)
        .env("BROKER", site.brokers.address(BROKER))
        .env("BROKER_LOGIN", "/dev/null")
        .envs([("KEY", "retention.ms"), ("VALUE", "604800000")])
        .envs(variables.iter().copied()))
}

/// Repeats the search until the snapshots show exactly these topics.
fn until_found(site: &Site, topics: &[&str]) {
    let nodes = [
        ("broker", site.quorum.broker_dir(BROKER)),
        ("controller", site.quorum.log_dir(1)),
    ];
    until_ok(TIMEOUT, || {
        for (node, dir) in &nodes {
            command(
                site,
                &LIST.text(),
                &[("DIR", &dir.to_string_lossy()), ("NODE", node)],
            );
        }
        let found = command(site, &COMPARE.text(), &[]).out;
        let is_exact = found.lines().count() == topics.len()
            && topics.iter().all(|topic| found.contains(topic));
        is_exact.then_some(()).ok_or(found)
    });
}

#[runs::in_own_target]
fn guide_finds_and_removes_an_inherited_setting() {
    let mut site = Site::start(&[Kind::Java(release())], &[BROKER]);
    let mut java = site.controller();
    for name in ["later", "orders", "short"] {
        assert!(java.create(name, &[BROKER], &[SHORT_RETENTION]));
    }
    assert!(java.delete("later") && java.delete("orders") && java.create("orders", &[BROKER], &[]));
    site.quorum.stop(1);
    site.quorum.add_line(SNAPSHOTS);
    site.quorum.spawn(1, Kind::Kraftd);
    let file = site.quorum.broker_config(BROKER);
    let lines = std::fs::read_to_string(&file).expect("a file");
    std::fs::write(file, lines + SNAPSHOTS).expect("a writable file");
    site.restart(BROKER);
    until_found(&site, &["later", "orders"]);

    // The slip: the operator only deletes the key.
    let cure = CURE.text();
    let deletion = &cure[cure.rfind("kafka-configs.sh").expect("two commands")..];
    command(&site, deletion, &[("TOPIC", "orders")]);
    assert_eq!(
        differing(&mut site, Subject::TopicSetting),
        ["orders retention.ms"]
    );

    assert!(site.controller().create("later", &[BROKER], &[]));
    let mut messages = Messages::default();
    for topic in ["later", "orders"] {
        let ended = command(&site, &cure, &[("TOPIC", topic)]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        site.until_applied();
        messages.write(&site, topic);
    }
    until_found(&site, &[]);
    site.restart(BROKER);
    assert_eq!(differing(&mut site, Subject::TopicSetting), [""; 0]);
    messages.count_losses(&mut site);
    assert_eq!(messages.lost, 0);
}

/// KAFKA-20890
#[runs::in_own_target]
fn step_back_restores_the_cluster_wide_settings() {
    let mut site = Site::start(&[Kind::under_test()], &[BROKER]);
    let (threads, (other, _)) = ("num.replica.fetchers", BROKER_KEYS[0]);
    let set = |site: &mut Site, key, value| {
        assert!(
            site.broker(BROKER)
                .set(&ConfigResource::all_brokers(), key, Some(value))
        );
        assert_eq!(differing(site, Subject::BrokerSetting), [""; 0]);
    };
    for (key, value) in [(other, "2000000"), (threads, "2"), (threads, "4")] {
        set(&mut site, key, value);
    }
    site.restart(BROKER);
    assert_eq!(differing(&mut site, Subject::BrokerSetting), [other]);
    set(&mut site, threads, "2");
}

#[runs::in_own_target]
fn restart_reports_the_disk_of_a_replica_that_java_has_added() {
    let both = [12, BROKER];
    let mut site = Site::start(&[Kind::Java(release())], &both);
    assert!(site.controller().create("orders", &both[..1], &[]));
    until("the first disk", TIMEOUT, || {
        differing(&mut site, Subject::Directory).is_empty()
    });
    assert!(site.controller().reassign("orders", &both));
    until("a full ISR", TIMEOUT, || {
        differing(&mut site, Subject::Partition).is_empty()
    });
    site.quorum.stop(1);
    site.quorum.spawn(1, Kind::Kraftd);
    assert_eq!(differing(&mut site, Subject::Directory), ["orders-0"]);
    site.restart(BROKER);
    until("the second disk", TIMEOUT, || {
        site.disagreements().is_empty()
    });
}

#[runs::in_own_target]
fn change_of_min_isr_keeps_an_offline_partition_offline() {
    for kind in [Kind::Java(release()), Kind::Kraftd] {
        let (mut site, topic) = (
            Site::start(&[kind], &[BROKER]),
            ConfigResource::topic("orders"),
        );
        let mut messages = Messages::default();
        assert!(site.controller().create(&topic.name, &[BROKER], &[]));
        messages.write(&site, &topic.name);
        site.brokers.take(BROKER).stop();
        assert!(
            site.controller()
                .set(&topic, "min.insync.replicas", Some("1"))
        );
        site.start_broker(BROKER);
        site.until_applied();
        // Kafka 3.9 has no ELR.
        assert_eq!(
            site.image().leaderless_count(),
            usize::from(release() != OLDEST)
        );
        let election = "kafka-leader-election.sh --bootstrap-server $BROKER \
            --election-type unclean --topic orders --partition 0";
        assert_eq!(command(&site, election, &[]).code, Some(0));
        messages.write(&site, &topic.name);
        messages.count_losses(&mut site);
        assert_eq!(messages.lost, 0);
    }
}
