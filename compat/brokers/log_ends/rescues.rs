//! The evidence for a rescue, from brokers with an authorizer. Broker A is the last leader of each
//! topic, and B has the higher end offsets.

use std::fs;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, TopicName};
use kraftd_core::types::Timestamp;

use super::acls;
use super::client::{TIMEOUT, until_led};
use super::metrics::{ACTIVE, OFFLINE, until_metric};
use super::pair::{self, A, B, folder, present, produce};
use crate::brokers::segments;
use crate::harness::{
    CONTROLLER, Cluster, OLDEST, call, connect, finding, phrase, release, rows, until,
};

const OFFSETS: &str = "__consumer_offsets";
/// Three such messages fill a segment.
const MESSAGE_BYTES: usize = 300_000;
const SEGMENT: &str = "segment.bytes=1048576";
const BROKER_LINES: [&str; 7] = [
    "log.cleaner.backoff.ms=200",
    "log.cleaner.min.cleanable.ratio=0.01",
    "log.initial.task.delay.ms=200",
    "log.retention.check.interval.ms=200",
    "message.max.bytes=6000000",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=2",
];

#[runs::in_promises]
fn rescue_needs_the_last_message_of_the_candidate() {
    for release in rows(&[release()], &[OLDEST]) {
        let builder = pair::builder(release, &[], &BROKER_LINES);
        let mut cluster = builder.http().build();
        acls::require(&mut cluster);
        cluster.launch(&["-r", &release[..3]]);
        acls::grant_documented(&mut cluster);

        write_topics(&mut cluster);
        commit_until_cleaned(&mut cluster);
        crash_both(&mut cluster);
        damage_logs(&cluster);
        restart_both(&mut cluster);

        assert_eq!(led_by(&cluster, B, 4), [OFFSETS, "aged", "gaps", "large"]);
        assert_eq!(led_by(&cluster, A, 2), ["compacted", "unstamped"]);

        // The text of `history` sums the election up with the next ISR change, and omits the veto.
        let history = cluster.kraftd(&["history", "--topic", "compacted", "--json"]);
        assert!(history.out.contains(r#""veto":"hole""#), "{history:?}");
        assert_eq!(cluster[CONTROLLER].lines_with("mmm"), [""; 0]);
    }
}

#[runs::in_long_form]
fn denied_check_leaves_the_candidate_and_status_says_why() {
    for release in rows(&[release()], &[OLDEST]) {
        let mut cluster = pair::builder(release, &[], &[]).http().build();
        acls::require(&mut cluster);
        cluster.launch(&["-r", &release[..3]]);
        acls::change(&mut cluster, "--add --operation Read --topic *");
        acls::change(&mut cluster, "--add --operation DescribeConfigs --cluster");

        write(&mut cluster, "cut", &[], 2, present());
        crash_both(&mut cluster);
        segments::cut_last_batch(&folder(&cluster, A, "cut"));
        restart_both(&mut cluster);

        assert_eq!(led_by(&cluster, A, 1), ["cut"]);
        let status = cluster.document(&["status", "--all"]);
        let loss = finding(&status, "possible-loss").expect("a finding");
        assert!(
            loss.to_string()
                .contains(phrase("for lack of a permission"))
        );
        until("`protections` names the permission", TIMEOUT, || {
            let protections = format!("{:?}", cluster.kraftd(&["protections"]));
            protections.contains(phrase("DESCRIBE or DESCRIBE_CONFIGS on the cluster"))
        });
    }
}

fn write(cluster: &mut Cluster, topic: &str, configs: &[&str], count: usize, time: Timestamp) {
    cluster.create(topic, &format!("{A},{B}"), &[&[SEGMENT], configs].concat());
    for _ in 0..count {
        produce(cluster.port(A), topic, 0..1, MESSAGE_BYTES, time);
    }
}

fn write_topics(cluster: &mut Cluster) {
    let compact = ["cleanup.policy=compact"];
    write(cluster, "compacted", &compact, 4, present());
    write(cluster, "gaps", &[], 5, present());
    write(cluster, "unstamped", &[], 3, Timestamp(-1));

    write(cluster, "aged", &["retention.bytes=1"], 6, present());
    until("retention has run", TIMEOUT, || {
        [A, B].map(|id| segments::list(&folder(cluster, id, "aged")).len()) == [1, 1]
    });

    cluster.create("large", &format!("{A},{B}"), &[]);
    for _ in 0..2 {
        produce(cluster.port(A), "large", 0..1, 5_000_000, present());
    }
}

/// Commits one offset again and again, until the cleaner of each broker has removed the first
/// commit. Two further commits stay in the active segment.
fn commit_until_cleaned(cluster: &mut Cluster) {
    commit(cluster);
    cluster.job("alter", &["TOPIC", OFFSETS, "segment.ms=100"]);
    until("the cleaner has run", TIMEOUT, || {
        commit(cluster);
        [A, B].into_iter().all(|id| {
            let all = segments::list(&folder(cluster, id, OFFSETS));
            let mut batches = all.iter().flat_map(|(_, file)| segments::batches(file));
            batches.next().is_some_and(|batch| batch.first > 0)
        })
    });

    cluster.job("alter", &["TOPIC", OFFSETS, "segment.ms"]);
    cluster.until_current(&[A, B]);
    (0..2).for_each(|_| commit(cluster));
}

fn commit(cluster: &Cluster) {
    let find = FindCoordinatorRequest::default().with_key("group".into());
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName("large".into()))
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(GroupId("group".into()))
        .with_topics(vec![topic]);

    until("the coordinator has accepted the commit", TIMEOUT, || {
        let mut any = connect(cluster.port(A), None).expect("it listens");
        let found = call(&mut any, 3, &find).expect("a response");
        found.error_code == 0 && {
            let mut coordinator = connect(cluster.port(found.node_id.0), None).expect("it listens");
            let response = call(&mut coordinator, 8, &commit).expect("a response");
            response.topics[0].partitions[0].error_code == 0
        }
    });
}

fn crash_both(cluster: &mut Cluster) {
    for (id, left) in [(B, 1), (A, 0)] {
        cluster.kill(id);
        until_metric(cluster.http_port(CONTROLLER), ACTIVE, left);
        segments::forget_flushes(&cluster.log_dir(id));
    }
}

fn damage_logs(cluster: &Cluster) {
    for topic in [OFFSETS, "aged", "large", "unstamped"] {
        segments::cut_last_batch(&folder(cluster, A, topic));
    }

    // A has the offsets 0 and 1. B has only offset 0, but ends at 3.
    segments::lose_last_segment(&folder(cluster, A, "compacted"));
    segments::cut_last_batch(&folder(cluster, A, "compacted"));
    segments::leave_hole(&folder(cluster, B, "compacted"), 1);

    // Both lack the offsets 1 and 2. A ends there, and B has two further messages.
    segments::leave_hole(&folder(cluster, A, "gaps"), 1);
    segments::cut_previous_segment(&folder(cluster, B, "gaps"), 1);

    // Only A has stored that DeleteRecords has removed offset 0.
    let starts = cluster.log_dir(A).join("log-start-offset-checkpoint");
    fs::write(starts, "0\n1\nunstamped 0 1\n").expect("a writable disk");
}

fn restart_both(cluster: &mut Cluster) {
    cluster.start_all(&[B, A]);
    until_metric(cluster.http_port(CONTROLLER), ACTIVE, 2);
    until_metric(cluster.http_port(CONTROLLER), OFFLINE, 0);
}

fn led_by(cluster: &Cluster, leader: i32, count: usize) -> Vec<String> {
    let partitions = until_led(cluster.port(leader), leader, count);
    Vec::from_iter(partitions.iter().map(|led| led.topic.to_string()))
}
