//! The answers of brokers, compared with their files. `LOG_ENDS=record` writes the fixtures.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::{fs, thread};

use kraftd::types::Uuid;
use kraftd::types::log_end::{LogEnd, NoLogEnd, QueriedPartition};

use super::client::{TIMEOUT, query, until_led};
use super::pair::{A, B, Pair};
use crate::brokers::segments;
use crate::harness::{OLDEST, read_frame, release, rows, until};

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

#[test]
fn answers_agree_with_the_files() {
    for release in rows(&[release()], &[OLDEST]) {
        let mut pair = Pair::start(release, &[], &BROKER_LINES);
        pair.write_three_epochs();
        let mut recording = pair.compare("the leader", A, A) + &pair.compare("a follower", B, A);
        pair.query_growing_log();
        pair.brokers.remove(&A);
        until_led(pair.ports[&B], B, TOPICS.len());
        pair.brokers.remove(&B).expect("it runs").stop();
        segments::cut(&pair.folder(A, "cut"), 40);
        pair.spawn(A);
        recording += &pair.compare("without a leader, after a crash", A, -1);
        let epochs = ["compacted", "cut", "expired", "idle-leader", "shortened"];
        let epochs = epochs.map(|it| pair.in_files(A, it).last_epoch);
        assert_eq!(epochs, [Some(2), Some(1), None, Some(0), Some(1)]);
        if std::env::var("LOG_ENDS").is_ok_and(|it| it == "record") {
            let root = env!("CARGO_MANIFEST_DIR");
            fs::write(format!("{root}/fixtures/{release}/log-ends.tsv"), recording).unwrap();
        }
    }
}

impl Pair {
    fn folder(&self, id: i32, topic: &str) -> PathBuf {
        self.quorum.broker_dir(id).join(format!("{topic}-0"))
    }

    fn in_files(&self, id: i32, topic: &str) -> LogEnd {
        let all = segments::list(&self.folder(id, topic));
        let last = all
            .iter()
            .rev()
            .find_map(|it| segments::batches(&it.1).pop());
        let start = all.first().map_or(0, |it| it.0);
        LogEnd {
            start,
            end: last.as_ref().map_or(start, |it| it.end),
            last_epoch: last.map(|it| it.epoch),
        }
    }

    fn write_three_epochs(&mut self) {
        for (topic, _, settings) in TOPICS {
            self.job(
                "create-assigned",
                &[&[topic, &format!("{A},{B}")], settings].concat(),
            );
        }
        for (epoch, (leader, other)) in [(A, B), (B, A), (A, B)].into_iter().enumerate() {
            self.job(
                "alter",
                &["BROKER", "", &format!("kraftd.demoted.brokers={other}")],
            );
            for port in self.ports.values() {
                until_led(*port, leader, TOPICS.len());
            }
            for (topic, ..) in TOPICS.iter().filter(|it| epoch < it.1) {
                self.job("produce", &[topic, "20", "plain"]);
            }
        }
        for id in [A, B] {
            until("retention and compaction", TIMEOUT, || {
                let all = segments::list(&self.folder(id, "compacted"));
                let first = all.iter().flat_map(|it| segments::batches(&it.1)).next();
                first.is_some_and(|it| it.epoch > 0)
                    && all[0].0 == 0
                    && self.in_files(id, "expired").start == 40
                    && self.in_files(id, "shortened").start >= 20
            });
        }
    }

    fn query_growing_log(&mut self) {
        let mut growing = until_led(self.ports[&A], A, TOPICS.len());
        growing.retain(|it| &*it.topic == "growing");
        self.job("numbered", &["growing", "1", "2"]);
        until("the log has grown", TIMEOUT, || {
            let logs = [A, B].map(|id| query(None, self.ports[&id], &growing).expect("an answer"));
            logs.concat()
                .into_iter()
                .map(|it| it.expect("a log"))
                .all(|log| {
                    assert_eq!(log.last_epoch, Some(if log.end > 20 { 2 } else { 0 }));
                    log.end > 500
                })
        });
        self.driver.job(&["numbered-stop"]);
    }

    /// Returns the lines of the fixture.
    fn compare(&self, title: &str, id: i32, leader: i32) -> String {
        let mut partitions = until_led(self.ports[&id], leader, TOPICS.len());
        let (mut expected, mut text) = (Vec::new(), format!("# {title}\n"));
        for it in &mut partitions {
            let mut log = Err(NoLogEnd::Unavailable);
            match &*it.topic {
                "wrong-id" => it.topic_id = Uuid::new_v4(),
                "wrong-newer" => it.leader_epoch += 1,
                "wrong-older" => it.leader_epoch -= 1,
                topic => log = Ok(self.in_files(id, topic)),
            }
            let QueriedPartition {
                topic,
                topic_id,
                leader_epoch,
                ..
            } = it;
            let numbers =
                log.map(|it| format!("{} {} {}", it.start, it.end, it.last_epoch.unwrap_or(-1)));
            text += &format!(
                "log\t{topic}\t{topic_id}\t{leader_epoch}\t{}\n",
                numbers.as_deref().unwrap_or("-")
            );
            expected.push(log);
        }
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let (port, target) = (
            listener.local_addr().expect("bound").port(),
            self.ports[&id],
        );
        let relay = thread::spawn(move || record(&listener, target));
        assert_eq!(query(None, port, &partitions), Ok(expected), "{text}");
        assert_eq!(self.brokers[&id].lines_with("] ERROR "), [""; 0]);
        text + &relay.join().expect("no panic").expect("a connection")
    }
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
