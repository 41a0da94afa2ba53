//! The work that a node does without a request of Kafka's protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use kraftd::inspection::history::feed::Feed;
use kraftd::inspection::source::live::Live;
use kraftd_common::layers::Description;
use kraftd_common::reason::Reason;
use kraftd_core::controller::Request;
use kraftd_core::controller::protections::{
    BrokerMonitor, ExternalBrokerMonitor, ProtectionPolicy,
};
use kraftd_core::image::Image;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::protection::AccessTest;
use kraftd_core::types::{Instant, NodeId, Offset};
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_diagnosis::facts::digest::TopicDigestTracker;
use kraftd_diagnosis::facts::poller::job::{
    Outcome, PollerOptions, QueriedOffsets, TICK_MS, Task, TransactionOffsets,
};
use kraftd_diagnosis::facts::poller::{BrokerPoller, PollerInput};
use kraftd_diagnosis::facts::report;
use kraftd_diagnosis::facts::series::SeriesRecorder;
use kraftd_diagnosis::protections::exemption::CrashDetectionExemption;
use kraftd_diagnosis::protections::judge::{ProtectionEvidence, brokers_without_directory_ids};
use kraftd_diagnosis::protections::permissions::full_test_sample;
use kraftd_diagnosis::protections::unverified_permissions::AccessDoubts;
use kraftd_diagnosis::{Counts, MinIsrDefaults, Scope, Subject, Timeline, Verdict, diagnose};
use kraftd_harness::growth::cluster::{FIRST_BROKER, topic};
use kraftd_harness::growth::quorum::{Quorum, answer, new_topic};

use super::counter::count;
use super::requests::{self, deletion, fence, new_acl, new_broker, new_quota, new_user, shrinking};
use super::row::Part::{self, Acls, Brokers, Configs, Moves, Partitions, Quotas, Topics, Users};
use super::row::{Row, Scenario, row};

const EACH_BROKER: (&[Part], &str) = (&[Brokers], "it has each broker");
/// The controller's login at the brokers. No ACL names it, so each topic is a doubt.
const LOGIN: Option<&str> = Some("controller");

const fn of_brokers(name: &'static str, play: fn(&mut Scenario<'_>)) -> Row {
    let (parts, why) = EACH_BROKER;
    row(name, play).grows(parts, why)
}

pub(crate) const ROWS: &[Row] = &[
    of_brokers("core: six seconds", |scenario| six_seconds(scenario, None)),
    of_brokers(
        "core: six seconds, no broker applies metadata",
        |scenario| {
            let offset = scenario
                .quorum
                .heartbeat(FIRST_BROKER)
                .current_metadata_offset;
            pass_seconds(scenario, 10, Some(offset));
            six_seconds(scenario, Some(offset));
        },
    ),
    of_brokers("core: six seconds, one replica lags", |scenario| {
        scenario.quorum.write(2, shrinking(scenario));
        six_seconds(scenario, None);
    }),
    of_brokers("core: a round of elections, none needed", |scenario| {
        let preferred = ("leader.imbalance.check.interval.seconds", "1");
        periodic(
            scenario,
            &[preferred, ("unclean.leader.election.interval.ms", "1000")],
        );
    }),
    row("core: the expiry of tokens", |scenario| {
        periodic(
            scenario,
            &[("delegation.token.expiry.check.interval.ms", "1000")],
        );
    })
    .grows(&[Users, Brokers], "once an hour, it reads each token"),
    of_brokers("core: the status", |scenario| {
        let now = scenario.quorum.now();
        assert!(count(|| scenario.quorum.leader().status(now)).is_active);
    }),
    row("snapshot", |scenario| {
        let mut records = 0;
        count(|| scenario.image.emit_borrowed(&mut |_| records += 1));
        assert!(records > scenario.image.partition_count());
    })
    .grows(
        &[Topics, Partitions, Acls, Users, Quotas, Configs],
        "it has all metadata",
    ),
    row("history: a new topic", |scenario| {
        history(scenario, 7, creation(scenario))
    }),
    row("history: a deleted topic", |scenario| {
        history(scenario, 5, deletion(scenario))
    }),
    row("history: a smaller ISR", |scenario| {
        history(scenario, 2, shrinking(scenario))
    }),
    row("history: a setting", |scenario| {
        history(
            scenario,
            1,
            requests::setting(scenario, 2, &topic(0), "retention.ms"),
        );
    }),
    row("history: a new ACL", |scenario| {
        history(scenario, 3, new_acl(&scenario.name()))
    }),
    row("history: a new user", |scenario| {
        history(scenario, 0, new_user(&scenario.name()))
    }),
    row("history: a new quota", |scenario| {
        history(scenario, 1, new_quota(scenario))
    }),
    of_brokers("diagnosis: after a new topic", |scenario| {
        scrape(scenario, 7, creation(scenario));
    }),
    of_brokers(
        "diagnosis: after a new topic, one broker down",
        |scenario| {
            fence(scenario, FIRST_BROKER);
            assert!(
                !scrape(scenario, 7, creation(scenario))
                    .findings()
                    .is_empty()
            );
        },
    ),
    row("diagnosis: after a smaller ISR", |scenario| {
        scrape(scenario, 2, shrinking(scenario));
    })
    .grows(
        &[Brokers, Moves],
        "it has each broker and each reassignment",
    ),
    of_brokers("diagnosis: after a new broker", |scenario| {
        scrape(scenario, 4, new_broker(9_000 + scenario.round));
    }),
    of_brokers("protections: after a new topic", |scenario| {
        protections(scenario, 7, creation(scenario));
    }),
    of_brokers("protections: after a deleted topic", |scenario| {
        protections(scenario, 5, deletion(scenario));
    }),
    of_brokers("protections: after a new ACL", |scenario| {
        protections(scenario, 3, new_acl(&topic(scenario.round)));
    }),
    row("protections: the trial of a new doubt", short_test).grows(
        &[Topics, Partitions],
        "it searches for 2,000 partitions of the broker",
    ),
    row("protections: all topics", |scenario| {
        count(|| AccessDoubts::of(scenario.image, LOGIN));
    })
    .grows(
        &[Topics, Acls],
        "after the start, and after a new ACL on many topics",
    ),
    row("protections: the whole trial of a broker", |scenario| {
        let broker = scenario.image.broker(NodeId(FIRST_BROKER)).unwrap();
        let chosen = count(|| {
            full_test_sample(
                scenario.image,
                Offset::ZERO,
                broker,
                LOGIN,
                &BTreeSet::new(),
            )
        });
        assert!(!chosen.partitions.is_empty());
    })
    .grows(
        &[Topics, Acls],
        "at most once a minute, it tries the ACLs of the broker's topics",
    ),
    row("protections: exempt brokers and old replicas", |scenario| {
        let settings = &scenario.quorum.settings;
        count(|| {
            (
                CrashDetectionExemption::find(|| scenario.image.clone(), settings),
                brokers_without_directory_ids(|| scenario.image.clone()),
            )
        });
    })
    .grows(
        &[Topics, Partitions],
        "both are read about once a minute, and not by the core",
    ),
    row("digest: after a new topic", |scenario| {
        let mut digester = TopicDigestTracker::default();
        let before = digester
            .update(scenario.quorum.leader().published())
            .unwrap();
        scenario.quorum.create(&scenario.name());
        let after = count(|| digester.update(scenario.quorum.leader().published())).unwrap();
        assert_ne!(before.sum, after.sum);
    }),
    row("poller: twenty seconds", poller).grows(
        &[Brokers, Moves],
        "it has each broker and each reassignment",
    ),
    of_brokers("observer: ten rounds of samples", observe),
];

fn creation(scenario: &Scenario<'_>) -> Request {
    Request::CreateTopics(new_topic(&scenario.name()))
}

/// Each broker sends a heartbeat each second, with this offset or with the newest one.
fn pass_seconds(scenario: &mut Scenario<'_>, seconds: u64, offset: Option<i64>) {
    for _ in 0..seconds {
        for id in scenario.image.brokers().keys() {
            let mut beat = scenario.quorum.heartbeat(id.0);
            beat.current_metadata_offset = offset.unwrap_or(beat.current_metadata_offset);
            scenario.quorum.request(1, Request::BrokerHeartbeat(beat));
        }
        scenario.quorum.pass(1_000);
    }
}

fn six_seconds(scenario: &mut Scenario<'_>, offset: Option<i64>) {
    count(|| pass_seconds(scenario, 6, offset));
    assert!(scenario.quorum.image().is_active(FIRST_BROKER));
}

/// A second in which the task of these keys is due, and no visit to the brokers.
fn periodic(scenario: &mut Scenario<'_>, keys: &[(&str, &str)]) {
    let others = [
        ("kraftd.sick.broker.action", "off"),
        ("kraftd.broker.crash.detection", "false"),
    ];
    let keys = [keys, &others].concat();
    scenario.quorum = Quorum::start(scenario.image, &keys);
    scenario.quorum.pass(2_000);
    count(|| scenario.quorum.pass(1_000));
}

/// The recent changes, the timeline and the graphs of the page read each batch.
fn history(scenario: &mut Scenario<'_>, version: i16, request: Request) {
    let before = scenario.quorum.leader().published().clone();
    scenario.quorum.write(version, request);
    let batch = Batch::parse(scenario.quorum.appends[0].pop().unwrap()).unwrap();
    let mut feed = Feed::new(before.image.clone(), before.end, before.end, false);
    let mut series = SeriesRecorder::new(&before.image, before.end, before.last_timestamp, None);
    let mut timeline = Timeline::default();
    let events = count(|| {
        let events = feed.apply_beside(&batch, None, &mut series);
        series.end_batch(feed.image(), &batch);
        timeline.add_batch(&batch, batch.end_offset());
        events
    });
    assert!(!events.is_empty());
}

/// What each scrape of the metrics and each page does, after one that came before the request.
fn scrape(scenario: &mut Scenario<'_>, version: i16, request: Request) -> Verdict {
    let published = Arc::new(ArcSwap::from_pointee(
        scenario.quorum.leader().published().clone(),
    ));
    let (live, mut counts) = (Live::new(published, PathBuf::new()), Counts::default());
    let now = scenario.quorum.now();
    live.set_status(scenario.quorum.leader().status(now));
    let mut look = |image: &Image| {
        counts.update(image, MinIsrDefaults::new(image, None));
        let subject = Subject {
            counts: &counts,
            timeline: &Timeline::default(),
            facts: &live.facts(&live.status()),
            now: now.wall,
            as_of: now.wall,
            scope: Scope::Cluster,
            lists_all: false,
        };
        diagnose(&subject, &Acceptance::default())
    };
    look(scenario.quorum.image());
    scenario.quorum.write(version, request);
    let verdict = count(|| look(scenario.quorum.image()));
    let mut checks = verdict.findings().iter().map(|found| found.check);
    assert!(checks.any(|check| check == kraftd_diagnosis::Check::ProtectionUnused));
    verdict
}

/// One broker has passed the access tests of all doubts.
fn all_passed(image: &Image) -> (AccessDoubts, BTreeMap<NodeId, AccessTest>) {
    let mut doubts = AccessDoubts::of(image, LOGIN);
    let access_test = AccessTest {
        has_read: Some(true),
        passed: doubts.all_hashes().collect(),
        ..AccessTest::default()
    };
    let access_tests = BTreeMap::from([(NodeId(FIRST_BROKER), access_test)]);
    doubts.reset_to_tests(&access_tests);
    (doubts, access_tests)
}

fn short_test(scenario: &mut Scenario<'_>) {
    let (mut doubts, mut access_tests) = all_passed(scenario.quorum.image());
    scenario
        .quorum
        .write(3, new_acl(&topic(10 * scenario.round)));
    let (image, mut taken) = (scenario.quorum.image(), BTreeSet::new());
    doubts.update(image, LOGIN, &mut access_tests);
    let changed = image.topic_by_name(&topic(10 * scenario.round)).unwrap();
    let leader = changed.found_partitions().next().unwrap().state.leader();
    let broker = image.broker(NodeId(leader)).unwrap();
    count(|| doubts.short_test_sample(image, Offset::ZERO, broker, LOGIN, &mut taken));
    assert_eq!(taken.len(), 1);
}

/// The second after the request.
fn protections(scenario: &mut Scenario<'_>, version: i16, request: Request) {
    let (mut doubts, mut access_tests) = all_passed(scenario.quorum.image());
    scenario.quorum.write(version, request);
    let (image, settings) = (scenario.quorum.image(), &scenario.quorum.settings);
    count(|| {
        doubts.update(image, LOGIN, &mut access_tests);
        let means = ProtectionEvidence {
            policy: ProtectionPolicy::resolve(image, settings),
            user: LOGIN,
            authorizer: settings.authorizer.as_ref(),
            access_tests: &access_tests,
            doubts: &doubts,
            brokers_without_directory_ids: &[],
            exemption: None,
        };
        means.statuses()
    });
    assert!(doubts.untested_access(&access_tests).count() <= 1);
}

fn outcome(task: &Task) -> Outcome {
    let ends = |probes: &[_]| QueriedOffsets {
        offsets: BTreeMap::from_iter(probes.iter().flat_map(ends_of)),
        ..QueriedOffsets::default()
    };
    match task {
        Task::ListTopics(_) => Outcome::Topics(Ok(Vec::new())),
        Task::Sample(_) => task.failed(Reason::NotAsked),
        Task::DescribeLogDirs { .. } => Outcome::Disks(Ok(Vec::new())),
        Task::DescribeConfigs(_) => Outcome::Configs(Ok(Description::default())),
        Task::Connect => Outcome::Connected(Err(Reason::Other(String::new()))),
        Task::MeasureResponseTime => Outcome::ResponseMs(Ok(1)),
        Task::FindLateFollowers(probes) | Task::MeasureLag(probes) => {
            Outcome::LogEndOffsets(ends(probes))
        }
        Task::DescribeGroups(probes) => Outcome::Groups(Ok(vec![None; probes.len()])),
        Task::FindOpenTransactions(probes) => {
            Outcome::TransactionOffsets(Box::new(TransactionOffsets {
                high_watermarks: ends(probes),
                last_stable_offsets: ends(probes),
                log_start_offsets: ends(probes),
            }))
        }
    }
}

fn ends_of(
    probe: &kraftd_diagnosis::facts::poller::job::PartitionProbe,
) -> impl Iterator<Item = ((kraftd_core::image::PartitionKey, NodeId), i64)> {
    probe.peers.iter().map(|peer| ((probe.key(), *peer), 0))
}

/// The measurements at the brokers, after their first minute.
fn poller(scenario: &mut Scenario<'_>) {
    let mut poller = BrokerPoller::new(PollerOptions::default(), BTreeSet::new());
    let mut run = |from_ms: u64, to_ms: u64| {
        let mut jobs = 0;
        for tick in from_ms / TICK_MS..to_ms / TICK_MS {
            let present = PollerInput {
                image: scenario.image,
                metadata_offset: Some(Offset::ZERO),
                warn_percent: 90,
                now: Instant(tick * TICK_MS),
            };
            for job in poller.start_due_jobs(present) {
                let result = outcome(&job.task);
                poller.handle_outcome(job, result, present);
                jobs += 1;
            }
            if tick.is_multiple_of(4) {
                report::encode(&poller.facts(present), 90);
            }
        }
        jobs
    };
    run(0, 60_000);
    assert!(count(|| run(60_000, 80_000)) > 0);
}

/// An observer searches for sick brokers from the outside.
fn observe(scenario: &mut Scenario<'_>) {
    let mut watch = ExternalBrokerMonitor::new(BrokerMonitor::SAMPLE_SIZE);
    let mut rounds = |first: u64| {
        let times = (first..first + 10).map(|round| Instant(round * 1_000));
        let queries = times.map(|now| {
            watch.finish_round(scenario.image, now);
            let queries = watch.start_round(scenario.image, now, |broker| broker.endpoints.first());
            let answers = queries.into_iter().map(answer);
            answers
                .map(|ends| watch.on_answer(scenario.image, &ends, now))
                .count()
        });
        queries.sum::<usize>()
    };
    rounds(0);
    assert!(count(|| rounds(10)) > 0);
}
