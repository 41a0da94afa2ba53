//! The poller beside model brokers. `compat/monitoring` has the real ones.

mod growth;
mod new_replicas;
mod outages;
mod responses;
mod sick_brokers;

use std::collections::BTreeSet;

use kraftd_common::directory::Directory;
use kraftd_common::reason::{Permission, Reason};
use kraftd_core::types::SplitMix;

use super::*;
use crate::facts::poller::job::{Job, Outcome, Pace, PollerOptions, QueriedOffsets, TICK_MS, Task};
use crate::facts::poller::{BrokerPoller, MeasuringWait};

const GB: i64 = 1_000_000_000;

/// What a model broker reports in a second.
#[derive(Clone, Copy)]
struct Moment {
    broker: i32,
    second: i64,
}

struct Model {
    /// The percentage of the queries of a leader in which a follower is late.
    late_percent: fn(Moment, i32) -> u64,
    /// The log end of a replica outside of the ISR. Leaders are at 100,000, and stay there.
    copied: fn(Moment) -> i64,
    /// How many of those replicas the follower has created. It reports no others.
    created: fn(Moment) -> usize,
    disks: fn(Moment) -> Result<Vec<Directory>, Reason>,
    response_ms: fn(Moment) -> u64,
    /// Why all queries of a broker fail, if they do.
    failure: fn(Moment) -> Option<Reason>,
    is_listening: bool,
    denies_topics: bool,
}

const CALM: Model = Model {
    late_percent: |_, _| 0,
    copied: |_| 1,
    created: |_| usize::MAX,
    disks: |_| disk(10 * GB, &[]),
    response_ms: |_| 1,
    failure: |_| None,
    is_listening: false,
    denies_topics: false,
};

/// A volume of 100 GB, with one replica of each topic.
fn disk(used: i64, topics: &[(&str, i64)]) -> Result<Vec<Directory>, Reason> {
    let topics = topics.iter();
    Ok(vec![Directory {
        path: "/data".to_owned(),
        is_offline: false,
        total: 100 * GB,
        free: 100 * GB - used,
        topics: Vec::from_iter(topics.map(|(name, size)| ((*name).into(), vec![(0, *size)]))),
        copies: Vec::new(),
    }])
}

struct Watch {
    cluster: Cluster,
    poller: BrokerPoller,
    now: Instant,
    /// The responses that have not arrived yet, each with its time.
    delayed: Vec<(Instant, Job, Outcome)>,
    chance: SplitMix,
    size_queries: usize,
    denials: usize,
}

impl Watch {
    /// Brokers 1, 2 and 3 lead the topics a, b and c.
    fn new(racks: &str) -> Self {
        let mut cluster = Cluster::new(racks);
        for (name, replicas) in [("a", [1, 2, 3]), ("b", [2, 3, 1]), ("c", [3, 1, 2])] {
            cluster.topic(name, &[&replicas]);
        }
        cluster.wait(60);
        Self {
            cluster,
            poller: BrokerPoller::new(PollerOptions::default(), BTreeSet::new()),
            now: Instant(0),
            delayed: Vec::new(),
            chance: SplitMix::new(1),
            size_queries: 0,
            denials: 0,
        }
    }

    /// As a command watches.
    fn quick() -> Self {
        let options = PollerOptions {
            pace: Pace::Quick,
            reads_log_ends: false,
            ..PollerOptions::default()
        };
        Self {
            poller: BrokerPoller::new(options, BTreeSet::new()),
            ..Self::new("---")
        }
    }

    fn wait(&self) -> MeasuringWait {
        self.poller
            .remaining_wait(self.cluster.present(self.now), false)
    }

    fn answer(&mut self, model: &Model, job: &Job) -> Outcome {
        let (mut ends, second) = (QueriedOffsets::default(), self.now.0.cast_signed() / 1_000);
        let moment = |NodeId(broker)| Moment { broker, second };
        if let Some(reason) = (model.failure)(moment(job.broker)) {
            return job.task.failed(reason);
        }

        match &job.task {
            Task::DescribeLogDirs { with_sizes } => {
                self.size_queries += usize::from(*with_sizes);
                return Outcome::Disks((model.disks)(moment(job.broker)));
            }
            Task::Connect | Task::DescribeGroups(_) | Task::FindOpenTransactions(_) => {
                panic!("see clients.rs")
            }
            Task::ListTopics(_) | Task::Sample(_) => return job.task.failed(Reason::Unanswered),
            Task::MeasureResponseTime => {
                return Outcome::ResponseMs(Ok((model.response_ms)(moment(job.broker))));
            }
            Task::DescribeConfigs(_) => {
                return Outcome::Configs(
                    model
                        .is_listening
                        .then(Default::default)
                        .ok_or(Reason::Unanswered),
                );
            }
            Task::FindLateFollowers(probes) if model.denies_topics => {
                self.denials += probes.len();
                ends.denied_topics
                    .extend(probes.iter().map(|probe| probe.partition.topic_id));
            }
            Task::FindLateFollowers(probes) => {
                for probe in probes {
                    let end = self.now.0.cast_signed() + 1;
                    ends.offsets.insert((probe.key(), job.broker), end);
                    for &peer in &probe.peers {
                        let percent = (model.late_percent)(moment(peer), job.broker.0);
                        let is_late = self.chance.next_u64() % 100 < percent;
                        ends.offsets
                            .insert((probe.key(), peer), end - i64::from(is_late));
                    }
                }
            }
            Task::MeasureLag(probes) => {
                for probe in probes.iter().take((model.created)(moment(job.broker))) {
                    let own = (model.copied)(moment(job.broker));
                    ends.offsets.insert((probe.key(), job.broker), own);
                    ends.offsets.insert((probe.key(), probe.peers[0]), 100_000);
                }
            }
        }
        Outcome::LogEndOffsets(ends)
    }

    /// Returns all problems that have appeared in that time.
    fn run(&mut self, seconds: u64, model: &Model) -> Vec<&'static str> {
        let mut seen = BTreeSet::new();
        for second in 1..=seconds {
            for _ in 0..1_000 / TICK_MS {
                self.now = self.now.plus_ms(TICK_MS);
                for job in self.poller.start_due_jobs(self.cluster.present(self.now)) {
                    let outcome = self.answer(model, &job);
                    let arrival = match outcome {
                        Outcome::ResponseMs(Ok(ms)) => self.now.plus_ms(ms),
                        _ => self.now,
                    };
                    self.delayed.push((arrival, job, outcome));
                }
                let arrived = self
                    .delayed
                    .extract_if(.., |(arrival, ..)| *arrival <= self.now);
                for (_, job, outcome) in arrived {
                    self.poller
                        .handle_outcome(job, outcome, self.cluster.present(self.now));
                }
            }
            self.cluster.wait(1);
            if second % 5 == 0 || second == seconds {
                self.cluster.facts.brokers = self.poller.facts(self.cluster.present(self.now));
                seen.extend(self.problems());
            }
        }
        Vec::from_iter(seen)
    }

    fn problems(&self) -> Vec<&'static str> {
        let verdict = diagnose(&self.cluster.subject(Scope::Cluster), &Default::default());
        Vec::from_iter(verdict.problems().map(|found| found.check.name()))
    }

    #[track_caller]
    fn expect(&self, check: &str, words: &str) {
        let found = self.cluster.finding(check);
        let all = format!("{} {}", found.text, found.advice);
        assert!(all.contains(words), "{all}");
    }
}

const NONE: [&str; 0] = [];

#[test]
fn late_follower_is_slow_until_it_recovers() {
    let mut watch = Watch::new("---");
    let late_percent = |at: Moment, _| if at.broker == 1 { 70 } else { 3 };
    assert_eq!(
        watch.run(
            20,
            &Model {
                late_percent,
                ..CALM
            }
        ),
        ["broker-slow"]
    );
    watch.expect(
        "broker-slow",
        "stop broker 1 once `kraftd can-stop --node 1`",
    );
    watch.run(6, &CALM);
    assert_eq!(watch.problems(), NONE);
}

#[test]
fn other_delays_name_no_broker() {
    let scenarios: [fn(Moment, i32) -> u64; 6] = [
        |_, _| 100,
        |_, _| 50,
        |_, _| 15,
        // One link, one busy leader, and pauses of a JVM.
        |at, leader| 100 * u64::from((at.broker, leader) == (1, 2)),
        |_, leader| 100 * u64::from(leader == 2),
        |at, _| 100 * u64::from(at.broker == 1 && at.second % 60 < 5),
    ];
    for (number, late_percent) in scenarios.into_iter().enumerate() {
        let problems = Watch::new("---").run(
            1_800,
            &Model {
                late_percent,
                ..CALM
            },
        );
        assert_eq!(problems, NONE, "scenario {number}");
    }
}

#[test]
fn late_rack_is_only_advice() {
    let mut watch = Watch::new("xxxyy");
    watch
        .cluster
        .topic("far", &[&[1, 2, 4], &[2, 3, 4], &[1, 3, 5], &[3, 1, 5]]);
    let late_percent = |at: Moment, _| 100 * u64::from(at.broker > 3);
    watch.run(
        30,
        &Model {
            late_percent,
            ..CALM
        },
    );
    assert_eq!(watch.problems(), NONE);
    watch.expect("rack-distant", "seems distant");
}

#[test]
fn follower_gets_an_estimate_or_is_stuck() {
    let mut watch = Watch::new("---");
    watch.cluster.isr("a", &[1, 2]);
    let copied = |at: Moment| 1 + 1_000 * at.second;
    assert_eq!(
        watch.run(20, &Model { copied, ..CALM }),
        ["replica-lagging"]
    );
    watch.expect(
        "replica-lagging",
        "messages a second: it needs about 80 s more",
    );
    watch.run(15, &CALM);
    assert_eq!(watch.problems(), ["replica-stuck"]);
    let actions = watch.cluster.finding("replica-stuck").remedies;
    assert!(
        actions.iter().all(|remedy| remedy.action.name() != "wait"),
        "{actions:?}"
    );
}

#[test]
fn throttled_move_is_stuck_only_after_a_minute() {
    let mut watch = Watch::new("----");
    watch.cluster.reassign("a", &[1, 2, 3, 4], 4);
    watch.cluster.set(
        configs::TOPIC,
        "a",
        "follower.replication.throttled.replicas",
        "*",
    );
    let copied = |at: Moment| 1 + 1_000 * (at.second.min(100) / 20);
    watch.run(150, &Model { copied, ..CALM });
    assert!(!watch.cluster.checks().contains(&"reassignment-stuck"));
    watch.run(15, &Model { copied, ..CALM });
    watch.expect("reassignment-stuck", "waiting does not help");
}

fn only_first(at: Moment, used: i64, topics: &[(&str, i64)]) -> Result<Vec<Directory>, Reason> {
    disk(if at.broker == 1 { used } else { GB }, topics)
}

#[test]
fn filling_disk_has_its_forecast_and_explains_the_crash() {
    let mut watch = Watch::new("---");
    let disks = |at: Moment| {
        let grown = 10_000_000 * at.second;
        only_first(
            at,
            91 * GB + grown,
            &[("a", 20 * GB + grown), ("b", 70 * GB)],
        )
    };
    assert_eq!(watch.run(300, &Model { disks, ..CALM }), ["disk-filling"]);
    watch.expect(
        "disk-filling",
        "93 % full: 6.0 GB of 100 GB are free. At the present rate, it will be full in 10 min",
    );
    watch.expect(
        "disk-filling",
        "growing by 10.0 MB/s), b (70.0 GB). Enlarge the volume. See",
    );
    let found = watch.cluster.finding("disk-filling");
    assert_eq!((&*found.topics[0], found.remedies), ("a", vec![]));
    assert!(watch.size_queries < 8, "{}", watch.size_queries);
    watch.run(590, &Model { disks, ..CALM });
    watch.cluster.change_broker(1, 1, 0);
    watch.run(10, &CALM);
    watch.expect("broker-down", "Its disk with /data was 99 % full");
    watch.cluster.change_broker(1, -1, 0);
    watch.run(10, &CALM);
    assert_eq!(watch.cluster.facts.nearly_full_disk(NodeId(1)), None);
}

#[test]
fn other_files_are_the_cause_and_no_topic_is_blamed() {
    let disks = |at: Moment| only_first(at, 91 * GB + 1_000_000 * at.second, &[("b", 21 * GB)]);
    let mut watch = Watch::new("---");
    watch.run(30, &Model { disks, ..CALM });
    watch.expect(
        "disk-filling",
        "other files or reserved space take 70.0 GB, growing by 1.0 MB/s. The topics that use the \
         space are b (21.0 GB). Look for the other files",
    );
    let found = watch.cluster.finding("disk-filling");
    assert_eq!((found.topics, found.remedies), (vec![], vec![]));
}

#[test]
fn deleted_segments_are_no_growth_of_other_files() {
    let disks = |at: Moment| {
        let grown = 1_000_000 * at.second;
        let deleted = if at.second > 30 { 5 * GB } else { 0 };
        only_first(at, 91 * GB + grown, &[("b", 91 * GB + grown - deleted)])
    };
    let mut watch = Watch::new("---");
    watch.run(80, &Model { disks, ..CALM });
    watch.expect("disk-filling", "take 5.0 GB, growing by 1.0 MB/s.");
}

/// Broker 1 has the directories /0, /1 and so on.
fn with_directories(at: Moment, all: Vec<Directory>) -> Result<Vec<Directory>, Reason> {
    let named = all
        .into_iter()
        .enumerate()
        .map(|(number, directory)| Directory {
            path: format!("/{number}"),
            ..directory
        });
    match at.broker {
        1 => Ok(named.collect()),
        _ => disk(GB, &[]),
    }
}

fn directory(used: i64, topics: &[(&str, i64)]) -> Directory {
    disk(used, topics).unwrap().remove(0)
}

#[test]
fn only_other_volumes_with_space_are_offered() {
    let disks = |at: Moment| {
        let shared = ["a", "b"].map(|name| directory(92 * GB, &[(name, 46 * GB)]));
        let offline = Directory {
            is_offline: true,
            ..directory(0, &[])
        };
        let others = [offline, directory(60 * GB, &[]), directory(10 * GB, &[])];
        with_directories(at, [&shared[..], &others].concat())
    };
    let mut watch = Watch::new("---");
    watch.run(30, &Model { disks, ..CALM });
    watch.expect(
        "disk-filling",
        "shuts down. The topics that use the space are a (46.0 GB), b (46.0 GB). Move replicas to \
         another disk of the broker: /4 can take 80.0 GB, /3 can take 30.0 GB. Enlarge",
    );
}

#[test]
fn copy_of_a_move_is_named_and_its_end_is_no_growth() {
    let disks = |at: Moment| {
        let target = match at.second {
            ..30 => Directory {
                copies: vec![("a".to_owned(), 12 * GB)],
                ..directory(92 * GB, &[("b", 80 * GB)])
            },
            _ => directory(92 * GB, &[("a", 12 * GB), ("b", 80 * GB)]),
        };
        with_directories(at, vec![target])
    };
    let mut watch = Watch::new("---");
    watch
        .cluster
        .set(configs::BROKER, "1", THROTTLE_RATE_KEYS[2], "1000");
    watch.run(20, &Model { disks, ..CALM });
    assert!(!watch.cluster.checks().contains(&"broker-throttle"));
    watch.expect(
        "disk-filling",
        "shuts down. The topics that use the space are b (80.0 GB). A move between the broker's \
         log directories is still copying a (12.0 GB) to this disk. Cancel that move",
    );
    assert!(watch.cluster.finding("disk-filling").topics.is_empty());
    watch.run(60, &Model { disks, ..CALM });
    watch.expect("disk-filling", "b (80.0 GB), a (12.0 GB). Enlarge");
    assert!(watch.cluster.checks().contains(&"broker-throttle"));
}

#[test]
fn plan_is_offered_only_with_a_free_broker() {
    let disks = |at: Moment| only_first(at, 95 * GB, &[("b", 95 * GB)]);
    for (racks, words) in [
        ("---", "yet. Enlarge the volume. "),
        ("----", "plan --drain 1"),
    ] {
        let mut watch = Watch::new(racks);
        watch.cluster.isr("b", &[2, 3]);
        watch.run(30, &Model { disks, ..CALM });
        watch.expect("disk-filling", "has not copied all of b");
        watch.expect("disk-filling", words);
    }
}

#[test]
fn topic_that_moves_away_needs_no_remedy() {
    let disks = |at: Moment| only_first(at, 95 * GB, &[("b", 80 * GB)]);
    let mut watch = Watch::new("----");
    watch.cluster.change("b", |change| {
        change.removing_replicas = Some(vec![1]);
    });
    watch.run(30, &Model { disks, ..CALM });
    watch.expect("disk-filling", "b is being reassigned");
    assert!(watch.cluster.commands("disk-filling").is_empty());
}

#[test]
fn lasting_growth_is_found_early_unless_a_move_causes_it() {
    let model = Model {
        disks: |at| {
            disk(
                if at.broker == 4 {
                    10_000_000 * at.second
                } else {
                    GB
                },
                &[],
            )
        },
        copied: |at| 1 + at.second,
        ..CALM
    };
    assert_eq!(Watch::new("----").run(1_500, &model), ["disk-filling"]);
    let mut watch = Watch::new("----");
    watch.cluster.reassign("a", &[1, 2, 3, 4], 4);
    assert_eq!(watch.run(1_500, &model), NONE);
}

#[test]
fn missing_facts_cost_only_their_broker_and_few_denials() {
    let mut watch = Watch::new("---");
    let disks = |at: Moment| match at.broker {
        1 => disk(99 * GB, &[]),
        _ => Err(Reason::Denied(Permission::DescribeCluster)),
    };
    let model = Model {
        disks,
        denies_topics: true,
        ..CALM
    };
    assert_eq!(watch.run(280, &model), ["disk-filling"]);
    let gaps = watch.cluster.verdict(Scope::Cluster).gaps.join("\n");
    for line in [
        "disks at brokers 2, 3: the principal lacks DESCRIBE on the cluster",
        "slow brokers at brokers 1, 2, 3: the principal lacks DESCRIBE on some topics",
    ] {
        assert!(gaps.contains(line), "{gaps}");
    }
    // One round at the start, and one after the pause.
    assert_eq!(watch.denials, 2 * 3);
}

#[test]
fn fenced_broker_that_answers_is_not_told_to_start() {
    let mut watch = Watch::new("---");
    watch.cluster.change_broker(3, 1, 0);
    assert_eq!(watch.run(5, &CALM), ["broker-down"]);
    assert_eq!(
        watch.run(
            5,
            &Model {
                is_listening: true,
                ..CALM
            }
        ),
        ["broker-cut-off"]
    );
}

#[test]
fn only_a_lasting_rate_of_producers_is_a_flood() {
    let floods = |blocks: i64, pause_seconds: i64| {
        let mut cluster = Cluster::new("---");
        (1..=blocks).any(|block| {
            cluster.wait(pause_seconds);
            cluster.add(ProducerIdsRecord {
                broker_id: 2,
                next_producer_id: block * 1_000_000,
                ..Default::default()
            });
            cluster.checks().contains(&"producer-flood")
        })
    };
    assert!(floods(60, 1) && floods(100, 8));
    assert!(!floods(50, 0) && !floods(20, 1) && !floods(400, 12));
}

#[test]
fn blocks_that_a_broker_allocates_after_its_restarts_are_no_flood() {
    let floods = |blocks_per_process: i64| {
        let mut cluster = Cluster::new("---");
        (1..=100).any(|block| {
            cluster.wait(2);
            cluster.add(ProducerIdsRecord {
                broker_id: 2,
                broker_epoch: block / blocks_per_process,
                next_producer_id: block * 1_000,
                ..Default::default()
            });
            cluster.checks().contains(&"producer-flood")
        })
    };

    assert!(!floods(1));
    // A flood that makes the broker crash is still reported.
    assert!(floods(10));
}
