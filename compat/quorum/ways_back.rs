//! The documented ways back after committed metadata is lost, with two Java brokers.
//!
//! The lost records gave out producer ids and raised the leader epoch of a partition. If the quorum
//! used these numbers again, a broker would drop new messages as duplicates after acknowledging
//! them, and a new replica would never catch up.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

use super::recovery::{Damage, JUMPED, RECOVERED, apply, copy};
use super::verify::{DUMP, field};
use crate::harness::{
    Driver, Kind, Quorum, Server, Voters, free_port, kraftd, now, rows, run, until,
};

const VOTERS: [i32; 3] = [1, 2, 3];
const BROKERS: [i32; 2] = [100, 101];
const RELEASE: &str = "4.4.0";
const TOPIC: &str = "messages";
const TIMEOUT: Duration = Duration::from_secs(60);
/// A killed broker can register again when its session has ended.
const LINES: [&str; 2] = [
    "broker.session.timeout.ms=6000",
    "broker.heartbeat.interval.ms=500",
];
/// A broker recognizes the last five batches of a producer as duplicates.
const BATCHES: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// All voters are restored from old copies, and start without an option.
    AllRestored,
    /// The two voters with the newest records are wiped, and start with `--accept-lost-log`.
    AcceptedLoss,
    /// `kraftd recover` writes a new quorum from an old copy.
    Recover,
}

#[runs::in_ci]
fn acknowledged_messages_can_be_read_after_a_way_back() {
    for way in rows(&[Way::AllRestored], &[Way::AcceptedLoss, Way::Recover]) {
        let start = now();
        let mut site = Site::start();
        site.back_up(way);
        let lost = site.use_numbers();
        site.go_back(way);
        let new = site.send("new", BROKERS[0]);
        eprintln!("{way:?}: {lost:?} before, {new:?} afterwards");
        site.expect_all_messages();
        new.expect_above(lost);
        site.reassign("100,101");
        site.send("copied", BROKERS[0]);
        if way == Way::AllRestored {
            site.move_voters_under_running_brokers();
        }
        // Only the new replica is left to read from.
        site.reassign("101");
        site.expect_all_messages();
        let (count, time) = (site.acknowledged.len(), start.elapsed());
        eprintln!("{way:?}: {count} messages acknowledged and read after {time:?}");
        if way == Way::AllRestored {
            site.restore_voters_under_running_brokers();
        }
    }
}

/// The numbers in a batch of messages.
#[derive(Clone, Copy, Debug)]
struct Numbers {
    producer_id: i64,
    leader_epoch: i32,
}

impl Numbers {
    #[track_caller]
    fn expect_above(self, old: Self) {
        // Each of the two brokers may have had a block of 1,000 ids.
        let unused = old.producer_id + 2_000;
        assert!(self.producer_id >= unused, "{self:?}, {old:?}");
        assert!(self.leader_epoch > old.leader_epoch, "{self:?}, {old:?}");
    }
}

/// Three kraftd voters, the brokers, and a topic with one partition.
struct Site {
    driver: Driver,
    brokers: Vec<Server>,
    addresses: String,
    acknowledged: Vec<String>,
    /// Dropped last, with the directories of the brokers.
    quorum: Quorum,
}

impl Site {
    fn start() -> Self {
        let mut quorum = Quorum::new(Voters::Dynamic, &[Kind::Kraftd; 3], &LINES);
        quorum.start_all(&[]);
        let addresses = BROKERS.map(|id| {
            let port = free_port();
            quorum.format_broker(id, port, RELEASE, &LINES);
            format!("localhost:{port}")
        });
        let mut site = Self {
            driver: Driver::start(),
            brokers: Vec::new(),
            addresses: addresses.join(","),
            acknowledged: Vec::new(),
            quorum,
        };
        site.start_brokers();
        site.job("create-assigned", &["100"]);
        site.until_in_sync("100");
        site
    }

    fn start_brokers(&mut self) {
        let brokers = BROKERS.map(|id| self.quorum.spawn_broker(id, RELEASE));
        self.brokers = brokers.into();
        for broker in &mut self.brokers {
            broker.until_says("Kafka Server started");
        }
    }

    /// Copies all voters. For an accepted loss, node 3 stays down and so keeps this state.
    fn back_up(&mut self, way: Way) {
        let quorum = &mut self.quorum;
        quorum.until_caught_up();
        for id in VOTERS {
            quorum.stop(id);
            copy(&quorum.log_dir(id), &quorum.path(&format!("backup-{id}")));
            if (way, id) != (Way::AcceptedLoss, 3) {
                quorum.start(id);
            }
        }
        quorum.until_caught_up();
    }

    /// Takes the first producer id, and more leader epochs than a restart of the brokers does.
    fn use_numbers(&mut self) -> Numbers {
        for _ in 0..4 {
            self.reassign("100,101");
            self.reassign("100");
        }
        let numbers = self.send("old", BROKERS[0]);
        assert!(numbers.leader_epoch >= 4, "{numbers:?}");
        numbers
    }

    /// Loses everything since the backup, and follows the documented steps.
    fn go_back(&mut self, way: Way) {
        let quorum = &mut self.quorum;
        quorum.kill_all();
        // Brokers cannot finish a controlled shutdown without a quorum.
        self.brokers.clear();
        match way {
            Way::AllRestored => {
                for id in VOTERS {
                    apply(quorum, id, Damage::OldCopyRestored);
                }
                quorum.start_formatted();
            }
            Way::AcceptedLoss => {
                quorum.start(3);
                for id in [1, 2] {
                    quorum.wipe(id);
                    quorum.spawn_kraftd(id, "--accept-lost-log");
                }
            }
            Way::Recover => {
                let (source, new) = (quorum.path("backup-1"), quorum.path("new"));
                let ended = run(kraftd().arg("recover").arg(source).arg("--to").arg(&new));
                assert_eq!(ended.code, Some(0), "{ended:?}");
                for id in VOTERS {
                    fs::remove_dir_all(quorum.log_dir(id)).expect("a directory");
                    copy(&new.join(format!("node-{id}")), &quorum.log_dir(id));
                }
                quorum.start_formatted();
            }
        }
        let view = quorum.until_led(&[]);
        eprintln!("{way:?}: node {} leads epoch {}", view.leader, view.epoch);
        if way != Way::Recover {
            let leader = quorum.server(view.leader);
            leader.until_says("The quorum continues without proof");
            for id in BROKERS {
                let metadata = quorum.broker_dir(id).join("__cluster_metadata-0");
                fs::remove_dir_all(metadata).expect("a directory");
            }
        }
        self.start_brokers();
        self.until_in_sync("100");
    }

    /// Nothing is lost, but the voters cannot know that: they raise the leader epoch.
    fn move_voters_under_running_brokers(&mut self) {
        let before = self.last_batch(BROKERS[1]);
        self.quorum.kill_all();
        for id in VOTERS {
            apply(&mut self.quorum, id, Damage::Moved);
        }
        self.quorum.start_formatted();
        for id in VOTERS {
            self.quorum.server(id).until_says(RECOVERED);
        }
        let mut after = before;
        // The copy on the follower shows that both brokers use the new epoch.
        until("a higher leader epoch", TIMEOUT, || {
            after = self.send("moved", BROKERS[1]);
            after.leader_epoch > before.leader_epoch
        });
        eprintln!("all voters moved: {before:?} before, {after:?} afterwards");
        self.until_in_sync("100,101");
        assert!(self.brokers.iter_mut().all(Server::is_running));
        for id in VOTERS {
            let lines = self.quorum.server(id).lines_with("metadata is lost");
            assert_eq!(lines, [""; 0]);
        }
    }

    /// The brokers have committed records that the voters lack, and the leader says so.
    fn restore_voters_under_running_brokers(&mut self) {
        let quorum = &mut self.quorum;
        quorum.kill_all();
        let ports = VOTERS.map(|id| {
            let port = free_port();
            apply(quorum, id, Damage::OldCopyRestored);
            quorum.spawn_kraftd(id, &format!("--http=127.0.0.1:{port}"));
            (id, port)
        });
        let view = quorum.until_led(&[]);
        assert!(view.epoch > JUMPED, "{view:?}");
        let leader = quorum.server(view.leader);
        leader.until_says("Committed metadata is lost: node 10");
        let port = ports.iter().find(|it| it.0 == view.leader);
        let port = port.expect("a voter leads").1;
        until("a critical verdict that names the loss", TIMEOUT, || {
            let status = status(port);
            let reasons = status["reasons"].to_string();
            status["verdict"] == "critical" && reasons.contains("Committed metadata is lost")
        });
    }

    /// Runs a job on the topic.
    #[track_caller]
    fn job(&mut self, job: &str, args: &[&str]) -> Vec<String> {
        let words = [&[job, &self.addresses, TOPIC], args].concat();
        self.driver.job(&words)
    }

    /// Sends messages with a new producer. Returns the numbers that this broker stored last.
    #[track_caller]
    fn send(&mut self, name: &str, broker: i32) -> Numbers {
        let first = self.acknowledged.len();
        let values = (first..first + BATCHES).map(|it| format!("{name}-{it}"));
        let values: Vec<String> = values.collect();
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        let acknowledged = self.job("send", &values);
        assert_eq!(acknowledged, values);
        self.acknowledged.extend(acknowledged);
        self.last_batch(broker)
    }

    #[track_caller]
    fn last_batch(&mut self, broker: i32) -> Numbers {
        let dir = self.quorum.broker_dir(broker);
        let log = dir.join(format!("{TOPIC}-0/00000000000000000000.log"));
        let log = log.display().to_string();
        let output = self.driver.tool(DUMP, &["--files", &log]);
        let line = output.out.iter().rfind(|it| it.starts_with("baseOffset: "));
        let numbers = line.and_then(|line| {
            Some(Numbers {
                producer_id: field(line, "producerId:")?,
                leader_epoch: field(line, "partitionLeaderEpoch:")?,
            })
        });
        numbers.unwrap_or_else(|| panic!("{output:?}"))
    }

    #[track_caller]
    fn expect_all_messages(&mut self) {
        assert_eq!(self.job("read", &[]), self.acknowledged);
    }

    #[track_caller]
    fn reassign(&mut self, replicas: &str) {
        self.job("reassign", &["0", replicas]);
        self.until_in_sync(replicas);
    }

    /// Waits until the partition has exactly these replicas, all in sync, and the first one leads.
    #[track_caller]
    fn until_in_sync(&mut self, replicas: &str) {
        let leader = replicas.split(',').next().expect("a replica");
        let wanted = format!("0 {leader} {replicas} {replicas} ");
        until(&format!("{replicas} in sync"), TIMEOUT, || {
            let rows = self.driver.try_job(&["partitions", &self.addresses, TOPIC]);
            rows.is_ok_and(|rows| rows.iter().any(|row| row.starts_with(&wanted)))
        });
    }
}

fn status(port: u16) -> Value {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    let request = b"GET /api/v1/status HTTP/1.0\r\nHost: localhost\r\n\r\n";
    stream.write_all(request).expect("it reads");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("a response");
    let (_, body) = text.split_once("\r\n\r\n").expect("a body");
    serde_json::from_str(body).expect("JSON")
}
