//! The answers of brokers, compared with those that the model of the simulation and the twins gives
//! for their files. `LOG_ENDS=record` writes the fixtures.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::{fs, thread};

use kraftd_core::types::Uuid;
use kraftd_core::types::cleanup::Cleanup;
use kraftd_core::types::log_end::{LogEnds, NoLogEnd, QueriedPartition, Questions};
use kraftd_harness::true_log::{Entry, TrueLog};

use super::client::{TIMEOUT, query, until_led};
use super::pair::{self, A, B, folder};
use crate::brokers::segments;
use crate::harness::{Cluster, OLDEST, phrase, read_frame, release, rows, until};

/// Each topic gets 20 messages in so many of the epochs 0, 1 and 2. The queries have wrong metadata
/// for the last three.
const TOPICS: [(&str, usize, &[&str]); 10] = [
    (
        "compacted",
        3,
        &["cleanup.policy=compact", "segment.ms=100"],
    ),
    ("cut", 3, &[]),
    ("empty", 0, &[]),
    ("expired", 2, &["retention.ms=1"]),
    ("growing", 1, &[]),
    ("idle-leader", 1, &[]),
    ("shortened", 2, &["retention.bytes=1", "segment.ms=100"]),
    ("wrong-id", 0, &[]),
    ("wrong-newer", 1, &[]),
    ("wrong-older", 1, &[]),
];
const BROKER_LINES: [&str; 5] = [
    "log.cleaner.backoff.ms=200",
    "log.cleaner.min.cleanable.ratio=0.01",
    "log.initial.task.delay.ms=200",
    "log.retention.check.interval.ms=200",
    "broker.heartbeat.interval.ms=500",
];

#[runs::in_long_form]
fn answers_agree_with_the_files() {
    for release in rows(&[release()], &[OLDEST]) {
        let mut cluster = pair::start(release, &[], &BROKER_LINES);
        write_three_epochs(&mut cluster);
        let mut recording =
            compare(&cluster, "the leader", A, A) + &compare(&cluster, "a follower", B, A);
        recording += &query_at_other_address(&cluster);
        query_growing_log(&mut cluster);
        cluster.kill(A);
        until_led(cluster.port(B), B, TOPICS.len());
        cluster.stop(B);
        segments::cut(&folder(&cluster, A, "cut"), 40);
        cluster.spawn(A);
        recording += &compare(&cluster, "without a leader, after a crash", A, -1);
        let epochs = ["compacted", "cut", "expired", "idle-leader", "shortened"];
        let epochs = epochs.map(|it| in_files(&cluster, A, it));
        let epochs = epochs.map(|log| log.entries[log.start..].last().map(|last| last.epoch));
        assert_eq!(epochs, [Some(2), Some(1), None, Some(0), Some(1)]);
        if std::env::var("LOG_ENDS").is_ok_and(|it| it == "record") {
            let root = env!("CARGO_MANIFEST_DIR");
            fs::write(format!("{root}/fixtures/{release}/log-ends.tsv"), recording).unwrap();
        }
    }
}

/// An offset that compaction has removed has the epoch of its time.
fn in_files(cluster: &Cluster, id: i32, topic: &str) -> TrueLog {
    let all = segments::list(&folder(cluster, id, topic));
    let batches = Vec::from_iter(all.iter().flat_map(|(_, file)| segments::batches(file)));
    let start = all.first().map_or(0, |(first, _)| *first);
    let is_compacted = topic == "compacted";
    let entry = |offset: i64| {
        let batch = batches.iter().find(|batch| batch.end > offset);
        let written = batch.filter(|_| !is_compacted).map(|batch| batch.epoch);
        Entry {
            epoch: written.unwrap_or(offset as i32 / 20),
            id: offset,
            is_expired: false,
            is_unseen: false,
            is_missing: false,
            is_cleaned: batch.is_none_or(|batch| offset < batch.first),
            bytes: batch
                .filter(|batch| batch.end == offset + 1)
                .map_or(0, |batch| batch.bytes),
        }
    };
    let end = batches.last().map_or(start, |last| last.end);
    TrueLog {
        entries: (0..end).map(entry).collect(),
        start: start as usize,
        watermark: 0,
        is_compacted,
        is_unsearchable: false,
    }
}

fn write_three_epochs(cluster: &mut Cluster) {
    for (topic, _, settings) in TOPICS {
        cluster.create(topic, &format!("{A},{B}"), settings);
    }
    for (epoch, (leader, other)) in [(A, B), (B, A), (A, B)].into_iter().enumerate() {
        cluster.job(
            "alter",
            &["BROKER", "", &format!("kraftd.demoted.brokers={other}")],
        );
        for id in [A, B] {
            until_led(cluster.port(id), leader, TOPICS.len());
        }
        for (topic, ..) in TOPICS.iter().filter(|it| epoch < it.1) {
            cluster.job("produce", &[topic, "20", "plain"]);
        }
    }
    for id in [A, B] {
        until("retention and compaction", TIMEOUT, || {
            let all = segments::list(&folder(cluster, id, "compacted"));
            let first = all.iter().flat_map(|it| segments::batches(&it.1)).next();
            first.is_some_and(|it| it.epoch > 0)
                && all[0].0 == 0
                && in_files(cluster, id, "expired").start == 40
                && in_files(cluster, id, "shortened").start >= 20
        });
    }
}

fn query_growing_log(cluster: &mut Cluster) {
    let mut growing = until_led(cluster.port(A), A, TOPICS.len());
    growing.retain(|it| &*it.topic == "growing");
    cluster.job("numbered", &["growing", "1", "2"]);
    until("the log has grown", TIMEOUT, || {
        let logs =
            [A, B].map(|id| query(None, (id, cluster.port(id)), &growing).expect("an answer"));
        logs.concat()
            .into_iter()
            .map(|it| it.expect("a log"))
            .all(|log| {
                assert_eq!(log.last_epoch(), Some(if log.end > 20 { 2 } else { 0 }));
                log.end > 500
            })
    });
    cluster.driver.job(&["numbered-stop"]);
}

/// With all kinds of questions.
fn partitions(cluster: &Cluster, id: i32, leader: i32) -> Vec<QueriedPartition> {
    let mut partitions = until_led(cluster.port(id), leader, TOPICS.len());
    for (partition, (.., settings)) in partitions.iter_mut().zip(TOPICS) {
        let value = |key: &str| {
            let mut lines = settings.iter();
            lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
        };
        partition.questions = Some(Box::new(Questions {
            epochs: vec![0, 1],
            wants_first_retained: true,
            wants_size: true,
            batch_offsets: vec![0, 25, 60],
            cleanup: Cleanup::of_topic(value),
        }));
        match &*partition.topic {
            "wrong-id" => partition.topic_id = Uuid::new_v4(),
            "wrong-newer" => partition.leader_epoch += 1,
            "wrong-older" => partition.leader_epoch -= 1,
            _ => {}
        }
    }
    partitions
}

/// Returns the lines of the fixture.
fn compare(cluster: &Cluster, title: &str, id: i32, leader: i32) -> String {
    let partitions = partitions(cluster, id, leader);
    let (ends, text) = recorded(title, (id, cluster.port(id)), &partitions);
    for (partition, found) in partitions.iter().zip(ends.expect("an answer")) {
        let mut log = in_files(cluster, id, &partition.topic);
        let details = found.as_ref().ok().and_then(|log| log.details.as_ref());
        // Only the leader surely knows that all messages are committed.
        log.watermark = match details.filter(|_| id != leader) {
            Some(details) => log.entries.len().min(details.watermark as usize),
            None => log.entries.len(),
        };
        let expected = match partition.topic.starts_with("wrong") {
            true => Err(NoLogEnd::Unavailable),
            false => log.answer(partition.questions.as_deref()),
        };
        assert_eq!(found, expected, "{title}: {}", partition.topic);
    }
    assert_eq!(cluster[id].lines_with("] ERROR "), [""; 0]);
    text
}

fn query_at_other_address(cluster: &Cluster) -> String {
    let partitions = &partitions(cluster, A, A)[..1];
    let (ends, text) = recorded("another broker", (A, cluster.port(B)), partitions);
    let why = ends.expect_err("no evidence").to_string();
    assert!(why.starts_with(phrase("its address leads to")), "{why}");
    text
}

/// The result of a query, and its lines in the fixture.
fn recorded(
    title: &str,
    (id, target): (i32, u16),
    partitions: &[QueriedPartition],
) -> (LogEnds, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let relay = thread::spawn(move || record(&listener, target));
    let ends = query(None, (id, port), partitions);
    let mut text = format!("# {title}\nbroker\t{id}\n");
    for (at, (partition, (topic, _, settings))) in partitions.iter().zip(TOPICS).enumerate() {
        let result = match &ends {
            Ok(ends) => format!("{:?}", ends[at]),
            Err(why) => why.to_string(),
        };
        let (topic_id, epoch, settings) = (
            partition.topic_id,
            partition.leader_epoch,
            settings.join(" "),
        );
        text += &format!("log\t{topic}\t{topic_id}\t{epoch}\t{settings}\t{result}\n");
    }
    (
        ends,
        text + &relay.join().expect("no panic").expect("a connection"),
    )
}

/// Relays one connection to `port`, and returns its frames.
fn record(listener: &TcpListener, port: u16) -> std::io::Result<String> {
    let (client, broker) = (
        listener.accept()?.0,
        TcpStream::connect(("localhost", port))?,
    );
    let mut text = String::new();
    for (way, mut from, mut to) in [('>', &client, &broker), ('<', &broker, &client)]
        .into_iter()
        .cycle()
    {
        let Ok(frame) = read_frame(&mut from) else {
            break;
        };
        to.write_all(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat())?;
        text += &format!("{way}\t{:x}\n", bytes::Bytes::from(frame));
    }
    Ok(text)
}
