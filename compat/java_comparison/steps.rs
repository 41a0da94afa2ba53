//! What operators and failures do in a scenario.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use super::job::{Job, PARTITIONS, TOPICS};
use super::terms::{Fate, NEWEST, TIMEOUT};
use super::twin::{Twin, minor};
use crate::brokers::log_ends::acls;
use crate::brokers::segments;
use crate::harness::{Kind, hold, until};

const QUORUM_TOOL: &str = "MetadataQuorumCommand";

type Brokers = &'static [i32];

#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Start(Brokers),
    /// The brokers register and send heartbeats, but hang in the recovery of their logs.
    StartLoading(Brokers),
    FinishLoading(Brokers),
    /// A controlled shutdown.
    Stop(i32),
    Crash(i32),
    /// The host dies: its connections stay open and silent.
    Silence(i32),
    EmptyDisk(i32),
    /// All files move to a newly formatted disk.
    CopyDisk(i32),
    /// The replica of a topic is missing from the disk.
    Remove(i32, &'static str),
    /// Only so many messages of the topic had reached the disk.
    CutTail(i32, &'static str, i64),
    /// One further message starts a new segment on the running replicas.
    Roll(&'static str),
    /// The last segment had not reached the disk, nor had its name.
    LoseRoll(i32, &'static str),
    /// The same, but the name had, and the segment before it ends at this offset.
    Hole(i32, &'static str, i64),
    /// Retention deletes all but the last segment of this leader. The followers adopt its start.
    DeleteOldSegments(i32, &'static str),
    /// The operator deletes all segments but the last one.
    Trim(i32, &'static str),
    /// DeleteRecords for all messages of the topic.
    Purge(&'static str),
    /// The stop was a crash, after the broker had stored its checkpoints.
    ForgetStop(i32),
    /// The leader had so many further messages, which no follower has fetched.
    AddTail(i32, &'static str, usize),
    /// The time between two events of the scenario.
    Seconds(u64),
    /// A topic of one partition, with its replicas and settings.
    Create(&'static str, Brokers, &'static [&'static str]),
    /// Fifty messages to each of these topics.
    Write,
    WriteTo(&'static str),
    /// The topics of the copy job.
    CreateJob(Brokers),
    StartJob,
    EndJob,
    /// Begins to move the topics of the job.
    Reassign(Brokers),
    ElectUnclean,
    ElectUncleanOf(&'static str),
    /// Sets `kraftd.trusted.disk.brokers`, which Java ignores.
    Trust(i32),
    /// Tries `kraftd.protections.enable=false`. With a partition, kraftd must refuse and name it.
    OptOut(Option<&'static str>),
    /// Before the brokers start: they get an authorizer, and the controllers a principal.
    RequireAcls,
    /// That principal gets the documented ACLs.
    GrantAcls,
    /// For each broker's next start.
    InstallNewest,
    /// `metadata.version` and all other features.
    UpgradeFeatures,
    /// Sets the level of `eligible.leader.replicas.version`, also while all brokers are down.
    SetElr(i16),
    /// The Java controller replaces the only voter, on its files.
    ReturnToJava,
    /// The active controller; it starts again once another leads.
    CrashLeader,
    AddVoter,
    /// The active controller leaves the voters and stops.
    RemoveLeader,
    /// Waits for the fencing.
    Fenced(i32),
    /// See [`Twin::until_in_sync`].
    InSync,
    /// The fate of a topic under Java's controller and under kraftd.
    Expect(&'static str, [Fate; 2]),
    /// Notes how many acknowledged messages the topic has left.
    Count(&'static str),
    /// See [`Job::expect_exactly_once`].
    ExactlyOnce,
}

impl Step {
    pub(super) fn play(self, twin: &mut Twin) {
        let disk = |id| twin.log_dir(id);
        let folder = |id, topic| disk(id).join(format!("{topic}-0"));
        match self {
            Self::Start(ids) => twin.launch_nodes(ids),
            Self::StartLoading(ids) => twin.start_loading(ids),
            Self::FinishLoading(ids) => twin.finish_loading(ids),
            Self::Trim(id, topic) => trim(&folder(id, topic)),
            Self::Roll(topic) => roll(twin, topic),
            Self::LoseRoll(id, topic) => {
                segments::lose_last_segment(&folder(id, topic));
                segments::forget_flushes(&disk(id));
            }
            Self::Hole(id, topic, from) => {
                segments::leave_hole(&folder(id, topic), from);
                segments::forget_flushes(&disk(id));
            }
            Self::DeleteOldSegments(id, topic) => delete_old_segments(twin, id, topic),
            Self::Purge(topic) => purge(twin, topic),
            Self::ForgetStop(id) => {
                fs::remove_file(disk(id).join(".kafka_cleanshutdown")).expect("a clean stop")
            }
            Self::Stop(id) => drop(twin.retire(id).stop()),
            Self::Crash(id) => twin.retire(id).kill(),
            Self::Silence(id) => twin.retire(id).signal(Signal::STOP),
            Self::EmptyDisk(id) => fs::remove_dir_all(disk(id)).expect("a disk"),
            Self::CopyDisk(id) => {
                fs::remove_file(disk(id).join("meta.properties")).expect("a disk")
            }
            Self::Remove(id, topic) => fs::remove_dir_all(folder(id, topic)).expect("a replica"),
            Self::CutTail(id, topic, end) => segments::cut(&folder(id, topic), end),
            Self::AddTail(id, topic, count) => segments::add_tail(&folder(id, topic), count),
            Self::Seconds(seconds) => hold(Duration::from_secs(seconds)),
            Self::Create(topic, ids, settings) => {
                create(twin, topic, &replicas(ids, 0), settings);
                twin.written.insert(topic, Vec::new());
            }
            Self::Write => twin.written.clone().keys().for_each(|it| write(twin, it)),
            Self::WriteTo(topic) => write(twin, topic),
            Self::CreateJob(ids) => {
                let lists = Vec::from_iter((0..PARTITIONS).map(|it| replicas(ids, it)));
                for topic in TOPICS {
                    create(twin, topic, &lists.join(";"), &["min.insync.replicas=2"]);
                }
            }
            Self::StartJob => twin.job = Some(Job::start(twin.servers(), &twin.path("job"))),
            Self::EndJob => twin.job = None,
            Self::Reassign(ids) => reassign(twin, ids),
            Self::ElectUnclean => elect(twin, "--all-topic-partitions"),
            Self::ElectUncleanOf(topic) => elect(twin, &format!("--topic {topic} --partition 0")),
            Self::Trust(id) => {
                let setting = format!("kraftd.trusted.disk.brokers={id}");
                twin.run("alter", &["BROKER", "", &setting]);
            }
            Self::OptOut(obstacle) => twin.opt_out(obstacle),
            Self::RequireAcls => {
                acls::require(twin);
                twin.controllers()
                    .into_iter()
                    .for_each(|id| twin.restart(id));
            }
            Self::GrantAcls => acls::grant_documented(twin),
            Self::InstallNewest => {
                for id in twin.brokers() {
                    twin.node_mut(id).kind = Kind::Java(NEWEST);
                }
            }
            Self::UpgradeFeatures => upgrade_features(twin),
            Self::SetElr(level) => set_elr(twin, level),
            Self::ReturnToJava => {
                let voter = twin.leader();
                twin.restart_as(voter, Kind::Java(NEWEST));
            }
            Self::CrashLeader => crash_leader(twin),
            Self::AddVoter => add_voter(twin),
            Self::RemoveLeader => remove_leader(twin),
            Self::Fenced(id) => until("the broker is fenced", TIMEOUT, || {
                let views = twin.views();
                views.is_some_and(|it| it[0].brokers.iter().all(|it| it.node_id.0 != id))
            }),
            Self::InSync => twin.until_in_sync(None),
            Self::Expect(topic, fates) => {
                twin.expect(topic, fates[usize::from(twin.kind == Kind::Kraftd)])
            }
            Self::Count(topic) => twin.count(topic),
            Self::ExactlyOnce => {
                let report = twin.job.as_mut().expect("started").expect_exactly_once();
                twin.print(&report);
            }
        }
    }
}

fn crash_leader(twin: &mut Twin) {
    twin.until_caught_up();
    twin.fail_over();
}

/// Each broker in turn is the first replica.
fn replicas(ids: Brokers, partition: usize) -> String {
    let rotated = ids.iter().cycle().skip(partition).take(ids.len());
    Vec::from_iter(rotated.map(i32::to_string)).join(",")
}

fn create(twin: &mut Twin, topic: &str, lists: &str, settings: &[&str]) {
    twin.run("create-assigned", &[&[topic, lists], settings].concat());
    twin.until_in_sync(Some(topic));
}

fn write(twin: &mut Twin, topic: &'static str) {
    let values = Vec::from_iter(
        (twin.written[topic].len()..)
            .take(50)
            .map(|it| it.to_string()),
    );
    let args = [topic].into_iter().chain(values.iter().map(String::as_str));
    let sent = twin.run("send", &Vec::from_iter(args));
    twin.written.entry(topic).or_default().extend(sent);
}

fn configure(twin: &mut Twin, topic: &str, setting: &str) {
    twin.run("alter", &["TOPIC", topic, setting]);
    let brokers = twin.started_brokers();
    twin.until_current(&brokers);
}

fn roll(twin: &mut Twin, topic: &str) {
    configure(twin, topic, "segment.ms=1");
    twin.run("send", &[topic, "roll"]);
    configure(twin, topic, "segment.ms=604800000");
}

fn delete_old_segments(twin: &mut Twin, leader: i32, topic: &'static str) {
    configure(twin, topic, "retention.bytes=1");
    let folder = twin.log_dir(leader).join(format!("{topic}-0"));
    until("retention has run", TIMEOUT, || {
        segments::list(&folder).len() == 1
    });
    configure(twin, topic, "retention.bytes=-1");

    // A follower learns the new log start with its next fetch, which this write awaits.
    twin.run("send", &[topic, "fetched"]);
}

fn trim(folder: &Path) {
    let all = segments::list(folder);
    assert!(all.len() > 1, "{all:?}");
    for (_, segment) in &all[..all.len() - 1] {
        fs::remove_file(segment).expect("a writable folder");
    }
}

fn purge(twin: &mut Twin, topic: &str) {
    let (file, partition) = (
        twin.path("purge.json"),
        json!({"topic": topic, "partition": 0, "offset": -1}),
    );
    fs::write(
        &file,
        json!({"version": 1, "partitions": [partition]}).to_string(),
    )
    .expect("writable");
    twin.run_tool(
        "DeleteRecordsCommand",
        &format!("--offset-json-file {}", file.display()),
    );
}

fn elect(twin: &mut Twin, partitions: &str) {
    let words = format!("--election-type unclean {partitions}");
    twin.run_tool("LeaderElectionCommand", &words);
}

fn reassign(twin: &mut Twin, ids: Brokers) {
    for topic in TOPICS {
        for index in 0..PARTITIONS {
            twin.run(
                "reassign",
                &[topic, &index.to_string(), &replicas(ids, index)],
            );
        }
        twin.targets.insert(topic, ids);
    }
}

fn upgrade_features(twin: &mut Twin) {
    let release = minor(NEWEST);
    twin.run_tool(
        "FeatureCommand",
        &format!("upgrade --release-version {release}"),
    );
    until("the new metadata.version", TIMEOUT, || {
        let described = twin.run_tool("FeatureCommand", "describe");
        described.contains(&format!("FinalizedVersionLevel: {release}-"))
    });
}

fn set_elr(twin: &mut Twin, level: i16) {
    let action = if level == 0 { "downgrade" } else { "upgrade" };
    let feature = format!("eligible.leader.replicas.version={level}");
    let place = ["--bootstrap-controller", &twin.controller_addresses()];
    let main = "org.apache.kafka.tools.FeatureCommand";
    twin.tool_at(place, main, &[action, "--feature", &feature]);
}

fn add_voter(twin: &mut Twin) {
    let id = twin.cluster.start_observer(twin.kind);
    twin.until_caught_up();
    let config = twin.config(id);
    twin.run_tool(
        QUORUM_TOOL,
        &format!("--command-config {} add-controller", config.display()),
    );
    assert!(twin.until_led(&[]).voters.iter().any(|it| it.0 == id));
}

fn remove_leader(twin: &mut Twin) {
    let id = twin.leader();
    let directory = twin.directory_id(id);
    twin.run_tool(
        QUORUM_TOOL,
        &format!("remove-controller -i {id} --controller-directory-id={directory}"),
    );
    assert!(twin.until_led(&[id]).voters.iter().all(|it| it.0 != id));
    twin.stop(id);
}
