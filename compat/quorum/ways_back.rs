//! The documented ways back after committed metadata is lost, with two Java brokers.
//!
//! The lost records gave out producer ids and raised the leader epoch of a partition. If the quorum
//! used these numbers again, a broker would drop new messages as duplicates after acknowledging
//! them, and a new replica would never catch up.

use std::fs;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use serde_json::Value;

use super::recovery::{Damage, JUMPED, RECOVERED, apply, copy, stop_and_back_up};
use super::verify::{DUMP, field};
use crate::harness::{
    Builder, Cluster, Kind, Voters, extends_cluster, finding, free_port, http_get, kraftd, now,
    phrase, rows, run, until, until_status,
};

const VOTERS: [i32; 3] = [1, 2, 3];
const BROKERS: [i32; 2] = [100, 101];
const RELEASE: &str = "4.4.0";
const TOPIC: &str = "messages";
/// A topic that no backup has.
const LOST_TOPIC: &str = "created-later";
const TIMEOUT: Duration = Duration::from_secs(60);
/// A killed broker can register again when its session has ended.
const LINES: [&str; 2] = [
    "broker.session.timeout.ms=6000",
    "broker.heartbeat.interval.ms=500",
];
/// A broker recognizes the last five batches of a producer as duplicates.
const BATCHES: usize = 5;
const FETCH: i16 = ApiKey::Fetch as i16;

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
        let mut cluster = Written::launch();
        cluster.back_up(way);
        let lost = cluster.use_numbers();
        cluster.go_back(way);
        let new = cluster.send("new", BROKERS[0]);
        eprintln!("{way:?}: {lost:?} before, {new:?} afterwards");
        cluster.expect_all_messages();
        new.expect_above(lost);
        cluster.reassign("100,101");
        cluster.send("copied", BROKERS[0]);
        if way == Way::AllRestored {
            cluster.move_voters_under_running_brokers();
        }
        // Only the new replica is left to read from.
        cluster.reassign("101");
        cluster.expect_all_messages();
        let (count, time) = (cluster.acknowledged.len(), start.elapsed());
        eprintln!("{way:?}: {count} messages acknowledged and read after {time:?}");
        if way == Way::AllRestored {
            cluster.restore_voters_under_running_brokers();
            cluster.restart_beside_held_brokers();
            cluster.give_up_copy(BROKERS[0]);
            cluster.rebuild_quorum_from(BROKERS[1]);
            cluster.expect_all_messages();
        }
    }
}

/// The controller begins again at epoch 1, so it rejects the broker's fetches until its own
/// restarts have brought it to the broker's epoch.
#[runs::in_ci]
fn broker_keeps_its_copy_after_the_only_controller_was_formatted_again() {
    let (controller, broker) = (VOTERS[0], BROKERS[0]);
    let builder = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd]).lines(&LINES);
    let mut cluster = Written {
        cluster: builder.brokers(RELEASE, &[broker]).launch(&[]),
        acknowledged: Vec::new(),
    };
    cluster.restart_only_voter(controller);
    let lost_epoch = cluster.restart_only_voter(controller);
    cluster.create(LOST_TOPIC, "100", &[]);
    cluster.until_current(&[broker]);

    cluster.kill(controller);
    cluster.wipe(controller);
    cluster.start(controller);
    assert!(cluster.until_led(&[]).epoch < lost_epoch);
    cluster.until_status_reports_loss(true);

    // A restarted broker no longer proves the loss.
    cluster.kill(broker);
    while cluster.restart_only_voter(controller) <= lost_epoch {}
    let fetches = |cluster: &Written| cluster.network.requests(broker, controller, FETCH);
    let earlier = fetches(&cluster);
    cluster.spawn(broker);
    until("repeated fetches", TIMEOUT, || {
        fetches(&cluster) > earlier + 5
    });
    assert!(cluster.has_lost_topic(broker));
    cluster.until_status_reports_loss(true);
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

/// Three kraftd voters, the brokers, and the messages of a topic with one partition.
struct Written {
    cluster: Cluster,
    acknowledged: Vec<String>,
}

extends_cluster!(Written);

impl Written {
    fn launch() -> Self {
        let builder = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3]).lines(&LINES);
        let mut cluster = Self {
            cluster: builder.brokers(RELEASE, &BROKERS).launch(&[]),
            acknowledged: Vec::new(),
        };
        cluster.create(TOPIC, "100", &[]);
        cluster.until_in_sync("100");
        cluster
    }

    /// Copies all voters. For an accepted loss, node 3 stays down and so keeps this state.
    fn back_up(&mut self, way: Way) {
        self.until_caught_up();
        for id in VOTERS {
            stop_and_back_up(self, id);
            if (way, id) != (Way::AcceptedLoss, 3) {
                self.start(id);
            }
        }
        self.until_caught_up();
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
        self.kill_controllers();
        // Brokers cannot finish a controlled shutdown without a quorum.
        self.kill_all(&BROKERS);
        match way {
            Way::AllRestored => {
                for id in VOTERS {
                    apply(self, id, Damage::OldCopyRestored);
                }
                self.start_controllers();
            }
            Way::AcceptedLoss => {
                self.start(3);
                for id in [1, 2] {
                    self.wipe(id);
                    self.spawn_kraftd(id, "--accept-lost-log");
                }
            }
            Way::Recover => {
                let (source, new) = (self.path("backup-1"), self.path("new"));
                let ended = run(kraftd().arg("recover").arg(source).arg("--to").arg(&new));
                assert_eq!(ended.code, Some(0), "{ended:?}");
                for id in VOTERS {
                    fs::remove_dir_all(self.log_dir(id)).expect("a directory");
                    copy(&new.join(format!("node-{id}")), &self.log_dir(id));
                }
                self.start_controllers();
            }
        }
        let view = self.until_led(&[]);
        eprintln!("{way:?}: node {} leads epoch {}", view.leader, view.epoch);
        if way != Way::Recover {
            self.until_a_voter_says(phrase("The quorum continues without proof"));
            for id in BROKERS {
                let metadata = self.metadata_dir(id);
                fs::remove_dir_all(metadata).expect("a directory");
            }
        }
        self.start_all(&BROKERS);
        self.until_in_sync("100");
    }

    /// Nothing is lost, but the voters cannot know that: they raise the leader epoch.
    fn move_voters_under_running_brokers(&mut self) {
        let before = self.last_batch(BROKERS[1]);
        self.kill_controllers();
        for id in VOTERS {
            apply(self, id, Damage::Moved);
        }
        self.start_controllers();
        for id in VOTERS {
            self[id].until_says(RECOVERED);
        }
        let mut after = before;
        // The copy on the follower shows that both brokers use the new epoch.
        until("a higher leader epoch", TIMEOUT, || {
            after = self.send("moved", BROKERS[1]);
            after.leader_epoch > before.leader_epoch
        });
        eprintln!("all voters moved: {before:?} before, {after:?} afterwards");
        self.until_in_sync("100,101");
        self.fail_if_broker_ended();
        for id in VOTERS {
            let lines = self[id].lines_with(phrase("metadata is lost"));
            assert_eq!(lines, [""; 0]);
        }
    }

    /// The brokers have committed records that the voters lack, and the leader says so.
    fn restore_voters_under_running_brokers(&mut self) {
        self.create(LOST_TOPIC, "101", &[]);
        self.until_current(&BROKERS);
        self.kill_controllers();
        let ports = VOTERS.map(|id| {
            let port = free_port();
            apply(self, id, Damage::OldCopyRestored);
            self.spawn_kraftd(id, &format!("--http=127.0.0.1:{port}"));
            (id, port)
        });
        let view = self.until_led(&[]);
        assert!(view.epoch > JUMPED, "{view:?}");
        for id in BROKERS {
            let line = format!("{} {id}", phrase("Committed metadata is lost: node"));
            self.until_a_voter_says(&line);
        }
        let port = ports.iter().find(|it| it.0 == view.leader);
        let port = port.expect("a voter leads").1;
        let read = || status(port);
        until_status(TIMEOUT, read, |status| {
            status["verdict"] == "critical" && finding(status, "metadata-lost").is_some()
        });
    }

    /// For a line that only one leader logs. On a busy machine, the leader can change at any time.
    #[track_caller]
    fn until_a_voter_says(&mut self, text: &str) {
        until(text, TIMEOUT, || {
            let mut voters = self.started_controllers().into_iter();
            voters.any(|id| !self[id].lines_with(text).is_empty())
        });
    }

    /// The restarted brokers no longer prove the loss, and the new leader has never seen a proof.
    fn restart_beside_held_brokers(&mut self) {
        self.fail_if_broker_ended();
        self.kill_all(&BROKERS);

        // The voters have the proofs once a later record is committed.
        let committed = self.until_caught_up();
        until("a later commit", TIMEOUT, || {
            self.until_caught_up() > committed + 1
        });
        self.fail_over();
        self.kill_controllers();
        self.start_controllers();

        self.until_led(&[]);
        for id in BROKERS {
            let fetches = |it: &Self| VOTERS.map(|voter| it.network.requests(id, voter, FETCH));
            let earlier = fetches(self);
            self.spawn(id);
            until("repeated fetches from the leader", TIMEOUT, || {
                let leader = self.leader();
                let index = VOTERS.iter().position(|voter| *voter == leader);
                index.is_some_and(|index| fetches(self)[index] > earlier[index] + 5)
            });
            assert!(self.has_lost_topic(id), "broker {id} has lost its copy");
        }
        self.until_status_reports_loss(true);
    }

    /// Follows the second advice of `metadata-lost`. The other broker stays held.
    fn give_up_copy(&mut self, broker: i32) {
        self.kill(broker);
        fs::rename(self.metadata_dir(broker), self.path("given-up")).expect("a directory");
        self.start(broker);

        assert!(!self.has_lost_topic(broker));
        self.until_status_reports_loss(true);
    }

    /// Follows the first advice of `metadata-lost`.
    fn rebuild_quorum_from(&mut self, broker: i32) {
        self.kill_all(&BROKERS);
        self.kill_controllers();

        let new = self.path("rebuilt");
        let source = self.log_dir(broker);
        let ended = run(kraftd().arg("recover").arg(source).arg("--to").arg(&new));
        assert_eq!(ended.code, Some(0), "{ended:?}");
        for id in VOTERS {
            // The changes since the loss are dropped.
            let mut apply = kraftd();
            apply.args(["apply", "--accept-loss"]);
            // The proxies keep the ports of the stopped voters open.
            for voter in VOTERS {
                apply.args(["--ignore-port", &self.quorum_addresses(&[voter])]);
            }
            let ended = run(apply
                .arg(new.join(format!("node-{id}")))
                .arg(self.config(id)));
            assert_eq!(ended.code, Some(0), "{ended:?}");
        }

        self.start_controllers();
        self.start_all(&BROKERS);
        self.until_in_sync("101");
        self.until_status_reports_loss(false);
        for id in BROKERS {
            assert!(self.has_lost_topic(id), "broker {id} lacks the topic");
        }
    }

    /// Returns the epoch in which the voter leads afterwards.
    fn restart_only_voter(&mut self, id: i32) -> i32 {
        self.kill(id);
        self.start(id);
        self.until_led(&[]).epoch
    }

    /// Whether the metadata log of this node has the topic that the backups lack.
    fn has_lost_topic(&self, id: i32) -> bool {
        let ended = run(kraftd().arg("state").arg(self.log_dir(id)).arg("topics"));
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.out.contains(LOST_TOPIC)
    }

    #[track_caller]
    fn until_status_reports_loss(&mut self, is_expected: bool) {
        let read = || self.document(&["status"]);
        until_status(TIMEOUT, read, |status| {
            let is_known = status["verdict"].is_string() && status["verdict"] != "unknown";
            is_known && finding(status, "metadata-lost").is_some() == is_expected
        });
    }

    /// Sends messages with a new producer. Returns the numbers that this broker stored last.
    #[track_caller]
    fn send(&mut self, name: &str, broker: i32) -> Numbers {
        let first = self.acknowledged.len();
        let values = (first..first + BATCHES).map(|it| format!("{name}-{it}"));
        let values: Vec<String> = values.collect();
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        let acknowledged = self.job("send", &[&[TOPIC], &values[..]].concat());
        assert_eq!(acknowledged, values);
        self.acknowledged.extend(acknowledged);
        self.last_batch(broker)
    }

    #[track_caller]
    fn last_batch(&mut self, broker: i32) -> Numbers {
        let dir = self.log_dir(broker);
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
        assert_eq!(self.job("read", &[TOPIC]), self.acknowledged);
    }

    #[track_caller]
    fn reassign(&mut self, replicas: &str) {
        self.job("reassign", &[TOPIC, "0", replicas]);
        self.until_in_sync(replicas);
    }

    /// Waits until the partition has exactly these replicas, all in sync, and the first one leads.
    #[track_caller]
    fn until_in_sync(&mut self, replicas: &str) {
        let leader = replicas.split(',').next().expect("a replica");
        let wanted = format!("0 {leader} {replicas} {replicas} ");
        until(&format!("{replicas} in sync"), TIMEOUT, || {
            let rows = self.try_job("partitions", &[TOPIC]);
            rows.is_ok_and(|rows| rows.iter().any(|row| row.starts_with(&wanted)))
        });
    }
}

fn status(port: u16) -> Value {
    let (_, body) = http_get(port, "/api/v1/status").expect("a response");
    serde_json::from_str(&body).expect("JSON")
}
