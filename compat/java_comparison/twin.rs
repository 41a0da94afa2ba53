//! The processes of one twin, and what its brokers report.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition as Partition;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use rustix::fs::Mode;

use super::job::Job;
use super::terms::{ALL, Fate, NEWEST, Outcome, SESSION, TIMEOUT};
use crate::harness::{
    Builder, Cluster, Driver, Kind, Release, Server, Voters, call, connect_for_poll,
    extends_cluster, now, until,
};

const BROKER_LINES: [&str; 2] = [
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
];

pub(super) struct Twin {
    pub(super) kind: Kind,
    /// The acknowledged messages of each topic, except for those of the job.
    pub(super) written: BTreeMap<&'static str, Vec<String>>,
    /// The brokers of the topics that were reassigned.
    pub(super) targets: BTreeMap<&'static str, &'static [i32]>,
    pub(super) job: Option<Job>,
    /// Those that do not count as running yet.
    loading: Vec<i32>,
    /// Brokers that have ended or are silent.
    retired: Vec<Server>,
    outcome: Outcome,
    /// Dropped last, with the directories of the retired brokers.
    pub(super) cluster: Cluster,
}

extends_cluster!(Twin);

impl Twin {
    /// Starts the controllers. The files of all nodes get the `lines`.
    pub(super) fn launch(
        kind: Kind,
        voters: usize,
        release: Release,
        lines: &[&'static str],
    ) -> Self {
        let mut cluster = Builder::quorum(Voters::Dynamic, &vec![kind; voters])
            .broker_lines(&BROKER_LINES)
            .lines(lines)
            .launch(&["-r", minor(release)]);
        ALL.iter().for_each(|id| cluster.add_broker(*id, release));
        cluster.driver = Driver::start_on(NEWEST, "");
        Self {
            kind,
            written: BTreeMap::new(),
            targets: BTreeMap::new(),
            job: None,
            loading: Vec::new(),
            retired: Vec::new(),
            outcome: Outcome::default(),
            cluster,
        }
    }

    pub(super) fn print(&self, text: &str) {
        println!("  {:14} {text}", format!("{:?}", self.kind));
    }

    /// A broker reads this file when it begins to load its logs, and a pipe makes that read wait.
    fn recovery_points(&self, id: i32) -> PathBuf {
        self.log_dir(id).join("recovery-point-offset-checkpoint")
    }

    pub(super) fn start_loading(&mut self, ids: &[i32]) {
        for &id in ids {
            let pipe = self.recovery_points(id);
            fs::remove_file(&pipe).expect("it has run before");
            rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, Mode::RWXU).expect("a writable disk");
            self.spawn(id);
        }
        self.loading.extend(ids);
        for &id in ids {
            self[id].until_says("Loading logs from log dirs");
        }
    }

    pub(super) fn finish_loading(&mut self, ids: &[i32]) {
        for id in ids {
            let path = self.recovery_points(*id);
            let mut pipe = fs::File::options().write(true).open(&path).expect("a pipe");
            fs::remove_file(&path).expect("a writable disk");
            pipe.write_all(b"0\n0\n").expect("the broker reads");
        }
        self.loading.clear();
        ids.iter().for_each(|id| self.until_started(*id));
    }

    /// The broker no longer counts as running.
    pub(super) fn retire(&mut self, id: i32) -> &mut Server {
        self.retired.push(self.cluster.take(id));
        self.retired.last_mut().expect("just added")
    }

    pub(super) fn servers(&self) -> String {
        self.addresses(&self.running())
    }

    fn running(&self) -> Vec<i32> {
        let mut ids = self.started_brokers();
        ids.retain(|id| !self.loading.contains(id));
        ids
    }

    /// Runs a job of the driver whose first argument is the address of brokers.
    pub(super) fn run(&mut self, job: &str, args: &[&str]) -> Vec<String> {
        let addresses = self.servers();
        self.driver.job(&[&[job, &addresses], args].concat())
    }

    pub(super) fn opt_out(&mut self, obstacle: Option<&str>) {
        let words = [
            "alter",
            &self.servers(),
            "BROKER",
            "",
            "kraftd.protections.enable=false",
        ];
        match (
            self.driver.try_job(&words),
            obstacle.filter(|_| self.kind == Kind::Kraftd),
        ) {
            (Ok(_), None) => {}
            (Err(message), Some(partition)) if message.contains(partition) => self.print(&message),
            other => panic!("{other:?}"),
        }
    }

    /// Runs one of Kafka's tools, which must succeed.
    pub(super) fn run_tool(&mut self, class: &str, words: &str) -> String {
        let place = ["--bootstrap-server", &self.servers()];
        let main = format!("org.apache.kafka.tools.{class}");
        self.tool_at(place, &main, &Vec::from_iter(words.split(' ')))
    }

    /// The metadata of each running broker; `None` if one does not respond.
    pub(super) fn views(&mut self) -> Option<Vec<MetadataResponse>> {
        let request = MetadataRequest::default().with_topics(None);
        self.fail_if_broker_ended();
        let views = self.running().into_iter().map(|id| {
            let mut broker = connect_for_poll(self.port(id), None).ok()?;
            call(&mut broker, 12, &request).ok()
        });
        views.collect()
    }

    /// Whether all brokers report a running leader for each partition of a topic, or of all topics,
    /// and the partitions are as `wanted`.
    fn are_led(
        &mut self,
        topic: Option<&str>,
        wanted: impl Fn(&Self, &str, &Partition) -> bool,
    ) -> bool {
        self.views().is_some_and(|views| {
            views.iter().all(|view| {
                let all = view
                    .topics
                    .iter()
                    .filter_map(|it| Some((it.name.as_ref()?.as_str(), it)));
                let mut selected = all
                    .filter(|(name, _)| topic.is_none_or(|it| it == *name))
                    .peekable();
                selected.peek().is_some()
                    && selected.all(|(name, topic)| {
                        let mut partitions = topic.partitions.iter();
                        partitions.all(|it| {
                            self.running().contains(&it.leader_id.0) && wanted(self, name, it)
                        })
                    })
            })
        })
    }

    /// Waits until the reassignments are complete and all running replicas are in sync.
    pub(super) fn until_in_sync(&mut self, topic: Option<&str>) {
        until("all running replicas are in sync", TIMEOUT, || {
            self.are_led(topic, |twin, name, partition| {
                partition.replica_nodes.iter().all(|id| {
                    twin.targets.get(name).is_none_or(|it| it.contains(&id.0))
                        && twin.running().contains(&id.0) == partition.isr_nodes.contains(id)
                })
            })
        });
    }

    /// The time until the topic has its leaders, if it gets them within `limit`.
    fn time_to_leaders(&mut self, topic: &str, limit: Duration) -> Option<Duration> {
        let (start, mut wait) = (now(), None);
        until("the brokers respond", limit + TIMEOUT, || {
            wait = self
                .are_led(Some(topic), |_, _, _| true)
                .then(|| start.elapsed());
            wait.is_some() || (start.elapsed() > limit && self.views().is_some())
        });
        wait
    }

    pub(super) fn expect(&mut self, topic: &str, expected: Fate) {
        // Longer than a session, and than the 10 s after which a broker repeats a refused request.
        let limit = if expected == Fate::Offline {
            2 * SESSION
        } else {
            TIMEOUT
        };
        let wait = self.time_to_leaders(topic, limit);
        self.outcome.waits.push(wait);
        let Some(wait) = wait else {
            self.print(&format!("{topic}: no leader within {limit:?}"));
            return assert_eq!(Fate::Offline, expected, "{:?}", self.views());
        };
        // By then each follower has dropped the messages that its leader lacks.
        self.until_in_sync(Some(topic));
        let (read, written) = (self.run("read", &[topic]), &self.written[topic]);
        let (kept, all) = (read.len(), written.len());
        self.print(&format!(
            "{topic}: a leader after {wait:.1?}, {kept} of {all} messages"
        ));
        let fate = match kept {
            0 => Fate::Erased,
            _ if read == *written => Fate::Kept,
            _ => Fate::Damaged,
        };
        assert_eq!(fate, expected);
    }

    pub(super) fn count(&mut self, topic: &'static str) {
        let wait = self.time_to_leaders(topic, TIMEOUT).expect("a leader");
        self.outcome.waits.push(Some(wait));
        self.until_in_sync(Some(topic));
        let (read, written) = (self.run("read", &[topic]), &self.written[topic]);
        let (kept, all) = (
            written.iter().filter(|it| read.contains(it)).count(),
            written.len(),
        );
        self.print(&format!(
            "{topic}: a leader after {wait:.1?}, {kept} of {all} messages"
        ));
        self.outcome.kept.insert(topic, kept);
    }

    pub(super) fn finish(mut self) -> Outcome {
        until("all partitions have a leader", TIMEOUT, || {
            self.are_led(None, |_, _, _| true)
        });
        let running = self.running().into_iter().map(|id| &self[id]);
        let brokers = Vec::from_iter(running.chain(&self.retired));
        let count = |text| {
            brokers
                .iter()
                .map(|it| it.lines_with(text).len())
                .sum::<usize>()
        };
        let [lines, warnings, errors] = ["", "] WARN ", "] ERROR "].map(count);
        self.print(&format!(
            "all partitions have a leader; {} starts of brokers logged {lines} lines, {warnings} \
             warnings, {errors} errors",
            brokers.len()
        ));
        Outcome {
            lines,
            ..self.outcome
        }
    }
}

/// `4.4` for `4.4.0`.
pub(super) fn minor(release: Release) -> &'static str {
    release.rsplit_once('.').expect("three numbers").0
}
