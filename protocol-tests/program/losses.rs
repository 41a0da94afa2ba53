//! Quorums of real processes after losses on their voters.

#![allow(
    clippy::disallowed_methods,
    reason = "real processes run on the real clock"
)]

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::time::{Duration, SystemTime};

use kafka_protocol::messages as m;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::PartitionData as Description;
use kafka_protocol::protocol::Request;
use kraftd_core::types::{Epoch, ErrorCode};
use kraftd_harness::fixture::{copy, edit};
use kraftd_harness::process::{Server, WAIT_MAX, poll, run};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::setup::node::{CLUSTER, HOST, Node, static_voters};
use crate::setup::program::{POD, output, serve};
use crate::setup::requests::{call, fetch, heartbeat, registration};

const UNPROVEN: &str = "continues without proof";
const RECOVERED: &str = "Recovery complete";
const ACCEPT: &str = "KRAFTD_ACCEPT_LOST_LOG";

/// The id and epoch of a registered broker.
type Broker = (i32, i64);

/// Controllers with the ids from 1 on.
struct Quorum {
    running: BTreeMap<usize, Server>,
    nodes: BTreeMap<usize, Node>,
    /// The lines that define the quorum.
    lines: String,
    backups: TempDir,
    /// The environment of all later starts, as in the template of pods.
    variables: BTreeMap<&'static str, String>,
}

impl Quorum {
    /// `quorum` gives the lines that define the quorum, from the ports.
    fn configure(count: usize, quorum: impl Fn(&[u16]) -> String) -> Self {
        let nodes = BTreeMap::from_iter((1..=count).map(|id| (id, Node::new())));
        Self {
            running: BTreeMap::new(),
            lines: quorum(&Vec::from_iter(nodes.values().map(|node| node.port))),
            nodes,
            variables: BTreeMap::new(),
            backups: tempfile::tempdir().unwrap(),
        }
    }

    /// A static quorum in which all voters run and count.
    fn of(ids: &[usize]) -> Self {
        let mut quorum = Self::configure(ids.len(), |ports| static_voters(1, ports));
        ids.iter().for_each(|id| quorum.format(*id, &[]));
        quorum.start(ids, &[]);
        quorum.await_voters(ids.len());
        quorum
    }

    /// Node 1 leads alone. The two others are bootstrap servers, and join when they start.
    fn of_first_voter() -> Self {
        let mut quorum = Self::configure(3, |ports| {
            let servers = Vec::from_iter(ports.iter().map(|port| format!("{HOST}:{port}")));
            format!(
                "controller.quorum.bootstrap.servers={}\n\
                 controller.quorum.auto.join.enable=true",
                servers.join(",")
            )
        });
        quorum.format(1, &["--standalone"]);
        quorum.start(&[1], &[]);
        quorum.await_voters(1);
        quorum
    }

    /// Commits several sectors of records. Returns the position of a sector among them.
    fn fill_sector(&self) -> usize {
        let size = || fs::metadata(self.nodes[&1].log()).unwrap().len() as usize;
        let (sector, broker) = (size().next_multiple_of(512), self.register(6));
        while size() < sector + 1_024 {
            self.block(broker);
        }
        sector
    }

    /// Kills node 1, and leaves its directory as Java would, with a sector of zeros.
    fn zero_sector(&mut self, sector: usize) {
        self.kill(&[1]);
        let node = &self.nodes[&1];
        for name in ["kraftd-vote", "kraftd-commit"] {
            fs::remove_file(node.path("__cluster_metadata-0").join(name)).unwrap();
        }
        edit(&node.log(), |bytes| bytes[sector..sector + 512].fill(0));
        let fsck = output(&["fsck", node.root(), "--json"]);
        assert!(fsck.out.contains("\"verdict\":\"rot\""), "{}", fsck.out);
    }

    fn format(&self, id: usize, options: &[&str]) {
        self.nodes[&id].configure_as(id, &self.lines);
        self.nodes[&id].format(CLUSTER, options).assert(0, "");
    }

    fn start(&mut self, ids: &[usize], options: &[&str]) {
        for id in ids {
            let server = serve(self.nodes[id].start().args(options).envs(&self.variables));
            self.running.insert(*id, server);
        }
    }

    fn kill(&mut self, ids: &[usize]) {
        self.running.retain(|id, _| !ids.contains(id));
    }

    fn wipe(&self, id: usize) {
        fs::remove_dir_all(self.nodes[&id].root()).unwrap();
        fs::create_dir(self.nodes[&id].root()).unwrap();
    }

    fn back_up(&self, id: usize) {
        let backup = self.backups.path().join(id.to_string());
        copy(&self.nodes[&id].path(""), &backup);
    }

    fn restore(&self, id: usize) {
        self.wipe(id);
        let backup = self.backups.path().join(id.to_string());
        copy(&backup, &self.nodes[&id].path(""));
    }

    /// What the node has logged since its last start.
    fn log(&self, id: usize) -> String {
        self.running[&id].lines_with("").join("\n") + "\n"
    }

    fn logs(&self) -> String {
        let logs = self
            .running
            .keys()
            .map(|id| format!("Node {id}:\n{}", self.log(*id)));
        Vec::from_iter(logs).concat()
    }

    #[track_caller]
    fn until<T>(&self, what: &str, find: impl FnMut() -> Option<T>) -> T {
        let found = poll(WAIT_MAX, find);
        found.unwrap_or_else(|| panic!("waited in vain for: {what}\n{}", self.logs()))
    }

    #[track_caller]
    fn await_line(&self, id: usize, text: &str) {
        self.until(text, || self.log(id).contains(text).then_some(()));
    }

    /// The responses of all nodes that listen.
    fn call_all<R: Request>(&self, version: i16, request: &R) -> impl Iterator<Item = R::Response> {
        self.running.keys().filter_map(move |id| {
            let stream = TcpStream::connect((HOST, self.nodes[id].port)).ok()?;
            call(stream, version, request)
        })
    }

    /// The leader's description of the quorum.
    fn describe(&self) -> Option<Description> {
        let topic = TopicData::default()
            .with_topic_name(m::TopicName("__cluster_metadata".into()))
            .with_partitions(vec![PartitionData::default()]);
        let request = m::DescribeQuorumRequest::default().with_topics(vec![topic]);
        let topics = self.call_all(0, &request).flat_map(|it| it.topics);
        topics
            .flat_map(|it| it.partitions)
            .find(|it| it.error_code == 0)
    }

    /// Waits until the leader has this many voters, and all have acknowledged its commits.
    #[track_caller]
    fn await_voters(&self, count: usize) {
        self.until("all voters count", || {
            let quorum = self.describe()?;
            let (voters, end) = (quorum.current_voters, quorum.high_watermark.max(2));
            (voters.len() == count && voters.iter().all(|it| it.log_end_offset >= end))
                .then_some(())
        });
    }

    /// Commits the registration of a broker, as an example of any metadata.
    #[track_caller]
    fn register(&self, id: i32) -> Broker {
        let request = registration(id);
        let registered = || self.call_all(4, &request).find(|it| it.error_code == 0);
        (id, self.until("a registration", registered).broker_epoch)
    }

    /// Commits a block of producer ids and returns its first one. Fails the test if the leader has
    /// lost the registration.
    #[track_caller]
    fn block(&self, (id, epoch): Broker) -> i64 {
        let request = m::AllocateProducerIdsRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(epoch);
        let decided = [0, ErrorCode::StaleBrokerEpoch.code()];
        let response = self.until("a block of producer ids", || {
            self.call_all(0, &request)
                .find(|it| decided.contains(&it.error_code))
        });
        assert_eq!(
            response.error_code,
            0,
            "broker {id} is lost\n{}",
            self.logs()
        );
        response.producer_id_start.0
    }

    /// Waits until the node reports what its recovery needs, and checks that no node leads.
    #[track_caller]
    fn assert_waits(&self, id: usize, absent: usize) {
        self.await_line(id, "Recovery waits for the other voters: no response from");
        let address = format!("at {HOST}:{}", self.nodes[&absent].port);
        assert!(self.log(id).contains(&address), "{}", self.logs());
        assert!(self.describe().is_none(), "{}", self.logs());
    }
}

#[test]
fn wiped_and_restored_voters_of_five_wait_for_the_last_holder_of_a_record() {
    let mut quorum = Quorum::of(&[1, 2, 3, 4, 5]);
    quorum.kill(&[2, 4, 5]);
    quorum.back_up(2);
    quorum.start(&[2], &[]);
    let broker = quorum.register(7);
    let first = quorum.block(broker);
    quorum.kill(&[1, 2, 3]);
    quorum.wipe(1);
    quorum.format(1, &[]);
    quorum.restore(2);
    quorum.start(&[1, 2, 4, 5], &[]);
    quorum.assert_waits(2, 3);
    quorum.start(&[3], &[]);
    let second = quorum.block(broker);
    // A change of the leader can cost a block, but there is no gap.
    assert!((1_000..100_000).contains(&(second - first)), "{second}");
    quorum.await_line(1, RECOVERED);
    quorum.await_line(2, RECOVERED);
    assert!(!quorum.logs().contains(UNPROVEN));
    // Both are needed for a majority now.
    quorum.kill(&[3, 4]);
    assert!(quorum.block(broker) > second);
}

#[test]
fn copy_from_its_time_as_the_only_voter_waits_for_the_voters_that_joined() {
    let mut quorum = Quorum::of_first_voter();
    quorum.kill(&[1]);
    quorum.back_up(1);
    quorum.format(2, &["--no-initial-controllers"]);
    quorum.format(3, &["--no-initial-controllers"]);
    quorum.start(&[1, 2, 3], &[]);
    quorum.await_voters(3);
    let broker = quorum.register(7);
    let first = quorum.block(broker);
    quorum.kill(&[1, 2, 3]);
    quorum.restore(1);
    quorum.start(&[1], &[]);
    quorum.assert_waits(1, 3);
    quorum.start(&[2, 3], &[]);
    assert!(quorum.block(broker) > first);
    quorum.await_line(1, RECOVERED);
    quorum.await_voters(3);
}

#[test]
fn first_voter_with_damage_before_the_others_joined_recovers_from_them() {
    let mut quorum = Quorum::of_first_voter();
    let sector = quorum.fill_sector();
    quorum.format(2, &["--no-initial-controllers"]);
    quorum.format(3, &["--no-initial-controllers"]);
    quorum.start(&[2, 3], &[]);
    quorum.await_voters(3);
    let broker = quorum.register(7);
    quorum.kill(&[2, 3]);
    quorum.zero_sector(sector);
    // Only the damaged log names the others.
    quorum.nodes[&1].configure_as(1, "");
    quorum.start(&[1], &["--accept-lost-log"]);
    quorum.assert_waits(1, 3);
    quorum.start(&[2, 3], &[]);
    quorum.await_line(1, RECOVERED);
    quorum.block(broker);
    assert!(!quorum.logs().contains(UNPROVEN), "{}", quorum.logs());
    let former = quorum.nodes[&1].path("__cluster_metadata-0/kraftd-voters");
    quorum.until("the file is deleted", || (!former.exists()).then_some(()));
}

#[test]
fn only_voter_with_damage_and_listed_observers_continues_with_the_option() {
    let mut quorum = Quorum::of_first_voter();
    let broker = quorum.register(7);
    let sector = quorum.fill_sector();
    let first = quorum.block(broker);
    quorum.zero_sector(sector);
    quorum.lines = quorum
        .lines
        .replace("join.enable=true", "join.enable=false");
    quorum.format(2, &["--no-initial-controllers"]);
    quorum.format(3, &["--no-initial-controllers"]);
    quorum.start(&[1, 2, 3], &[]);
    quorum.await_line(1, "start the recovering voters with --accept-lost-log");
    quorum.kill(&[1]);
    quorum.start(&[1], &["--accept-lost-log"]);
    assert!(quorum.block(broker) > first);
    quorum.await_line(1, UNPROVEN);
}

#[test]
fn backup_restored_twice_on_all_voters_repeats_no_producer_id() {
    const ALL: &[usize] = &[1, 2, 3];
    let mut quorum = Quorum::of(ALL);
    let broker = quorum.register(7);
    quorum.kill(ALL);
    ALL.iter().for_each(|id| quorum.back_up(*id));
    let mut last = 0;
    // At first only the option says that the directories are copies.
    for (is_copy, options) in [
        (false, &["--restored"][..]),
        (true, &["--restored"]),
        (true, &[]),
    ] {
        if is_copy {
            ALL.iter().for_each(|id| quorum.restore(*id));
        }
        quorum.start(ALL, options);
        let first = quorum.block(broker);
        assert!(
            first >= last + 1_000,
            "{first} after {last}\n{}",
            quorum.logs()
        );
        last = quorum.block(broker);
        ALL.iter().for_each(|id| quorum.await_line(*id, RECOVERED));
        assert!(quorum.logs().contains(UNPROVEN), "{}", quorum.logs());
        let epoch = Epoch(quorum.until("a leader", || quorum.describe()).leader_epoch);
        quorum.kill(ALL);
        // A jump assumes less than one election a second, which only a test can exceed.
        let time = Duration::from_millis(epoch.time().0.cast_unsigned());
        let has_passed = || SystemTime::now() >= SystemTime::UNIX_EPOCH + time;
        quorum.until("the time of the epoch", || has_passed().then_some(()));
    }
}

#[test]
fn two_of_three_voters_lead_after_a_format_before_each_start() {
    let mut quorum = Quorum::of(&[1, 2, 3]);
    let broker = quorum.register(7);
    quorum.kill(&[3]);
    for ids in [&[1][..], &[1, 2]] {
        quorum.kill(ids);
        for id in ids {
            fs::remove_file(quorum.nodes[id].path("meta.properties")).unwrap();
            quorum.format(*id, &["-g"]);
        }
        quorum.start(ids, &[]);
        quorum.block(broker);
        for id in ids {
            let log = quorum.log(*id);
            assert!(!log.contains("must recover before"), "{log}");
        }
    }
}

/// The value of [`ACCEPT`] that a text names last.
fn named_value(text: &str) -> Option<String> {
    let (_, rest) = text.rsplit_once(&format!("{ACCEPT}="))?;
    rest.split([' ', ',']).next().map(str::to_owned)
}

#[test]
fn variable_accepts_one_lost_majority_and_not_the_next() {
    let mut quorum = Quorum::of(&[1, 2, 3]);
    let broker = quorum.register(7);
    for _ in 0..2 {
        quorum.await_voters(3);
        quorum.kill(&[1, 2, 3]);
        quorum.start(&[3], &[]);
        quorum.await_line(3, "kraftd started");
        for id in [1, 2] {
            quorum.wipe(id);
            quorum.format(id, &[]);
        }
        quorum.start(&[1, 2], &[]);
        let value = quorum.until("the advice", || named_value(&quorum.log(1)));
        assert_ne!(quorum.variables.insert(ACCEPT, value.clone()), Some(value));
        quorum.kill(&[1, 2]);
        quorum.start(&[1, 2], &[]);
        quorum.block(broker);
    }
}

#[test]
fn variable_accepts_one_damage_of_the_only_voter_and_not_the_next() {
    let mut quorum = Quorum::of(&[1]);
    let broker = quorum.register(7);
    let sector = quorum.fill_sector();
    for _ in 0..2 {
        quorum.zero_sector(sector);
        let refused = run(quorum.nodes[&1].start().envs(&quorum.variables));
        let value = named_value(&refused.assert(1, ACCEPT).err).unwrap();
        quorum.variables.insert(ACCEPT, value);
        quorum.start(&[1], &[]);
        for _ in 0..20 {
            quorum.block(broker);
        }
    }
}

#[test]
fn variable_marks_a_restore_for_one_start() {
    let mut quorum = Quorum::of(&[1, 2, 3]);
    let broker = quorum.register(7);
    quorum.kill(&[1]);
    let now = jiff::Timestamp::now().to_string();
    quorum.variables.insert("KRAFTD_RESTORED", now);
    quorum.start(&[1], &[]);
    quorum.await_line(1, "its directory is a copy");
    quorum.await_line(1, RECOVERED);
    quorum.block(broker);
    quorum.await_voters(3);
    // Two copies would wait for the third voter.
    quorum.kill(&[1, 2, 3]);
    quorum.start(&[1, 2], &[]);
    quorum.block(broker);
    assert!(!quorum.logs().contains("is a copy"), "{}", quorum.logs());
}

#[test]
fn stopped_leader_in_a_pod_names_its_successor() {
    let mut quorum = Quorum::configure(3, |ports| static_voters(1, ports));
    quorum.variables.insert(POD.0, POD.1.to_owned());
    (1..=3).for_each(|id| quorum.format(id, &[]));
    quorum.start(&[1, 2, 3], &[]);
    quorum.await_voters(3);
    let (id, epoch) = quorum.register(7);
    let old = quorum.until("a leader", || quorum.describe()).leader_id.0 as usize;
    let server = quorum.running.remove(&old).unwrap();
    server.signal(Signal::TERM);
    let line = server.output.await_line("Redirecting brokers");
    let connect = || TcpStream::connect((HOST, quorum.nodes[&old].port)).unwrap();
    let refused = call(connect(), 0, &heartbeat(id, epoch)).unwrap();
    assert_eq!(refused.error_code, ErrorCode::NotController.code());
    let fetched = call(connect(), 17, &fetch(id, 0)).unwrap();
    let new = fetched.responses[0].partitions[0]
        .current_leader
        .leader_id
        .0 as usize;
    assert!(line.contains(&format!("to node {new} ")), "{line}");
    assert_eq!(
        fetched.node_endpoints[0].port,
        i32::from(quorum.nodes[&new].port)
    );
    let foreign = fetch(id, 0).with_cluster_id(Some("other".into()));
    assert!(call(connect(), 17, &foreign).is_none());
    server.finish();
    // A follower, and then a leader without a successor.
    for id in [6 - old - new, new] {
        let log = quorum.running.remove(&id).unwrap().stop_with_log();
        assert!(!log.contains("Redirecting"), "{log}");
    }
}

impl Quorum {
    /// Commits a broker that runs, with a topic.
    fn register_with_topic(&self, id: i32) -> Broker {
        let (broker @ (_, epoch), name) = (self.register(id), format!("on-{id}"));
        let topic = m::create_topics_request::CreatableTopic::default()
            .with_name(m::TopicName(name.into()))
            .with_num_partitions(1)
            .with_replication_factor(1);
        let creation = m::CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(10_000);
        let created = [0, ErrorCode::TopicAlreadyExists.code()];
        self.until("a topic", || {
            self.call_all(1, &heartbeat(id, epoch)).for_each(drop);
            let mut responses = self.call_all(7, &creation);
            responses.find(|response| created.contains(&response.topics[0].error_code))
        });
        broker
    }

    /// The only voter commits broker 7 with a topic. Two new voters start without it, and commit
    /// the broker `joined` with another topic.
    fn with_old_voter(joined: i32) -> (Self, [Broker; 2]) {
        let mut quorum = Self::configure(3, |ports| static_voters(1, ports));
        (1..=3).for_each(|id| quorum.format(id, &[]));
        quorum.nodes[&1].configure_as(1, &static_voters(1, &[quorum.nodes[&1].port]));
        quorum.start(&[1], &[]);
        let old = quorum.register_with_topic(7);
        quorum.kill(&[1]);
        quorum.start(&[2, 3], &[]);
        let new = quorum.register_with_topic(joined);
        quorum.nodes[&1].configure_as(1, &quorum.lines);
        quorum.start(&[1], &[]);
        (quorum, [old, new])
    }

    fn with_two_histories() -> (Self, [Broker; 2]) {
        let (quorum, brokers) = Self::with_old_voter(8);
        (1..=3).for_each(|id| quorum.await_line(id, "until you choose one"));
        (quorum, brokers)
    }

    /// The values of `--keep-history` that a command prints, once all voters know them.
    fn choices(&self, command: &str) -> Vec<String> {
        let at = format!("--bootstrap-controller={HOST}:{}", self.nodes[&3].port);
        self.until("two choices", || {
            let ended = output(&[command, &at]);
            let lines = ended.out.lines().map(str::trim);
            let values = lines
                .filter_map(|it| it.strip_prefix("kraftd start SERVER_PROPERTIES --keep-history "));
            let values = Vec::from_iter(values.map(str::to_owned));
            let is_known = values.len() == 2 && (1..=3).all(|id| self.log(id).contains(&values[0]));
            let has_sides = ended.out.matches("has 1 topic ").count() >= 2;
            (is_known && has_sides && ended.code == Some(2)).then_some(values)
        })
    }
}

#[test]
fn two_histories_outlast_restarts_until_the_option_keeps_the_old_one() {
    let (mut quorum, [old, _]) = Quorum::with_two_histories();
    let choices = quorum.choices("quorum");
    quorum.kill(&[1, 2, 3]);
    let fsck = output(&["fsck", quorum.nodes[&2].root()]);
    assert!(fsck.out.contains("conflicting metadata logs"), "{fsck:?}");
    // The value of another incident.
    quorum.start(&[1, 2, 3], &["--keep-history", "1@1"]);
    assert_eq!(quorum.choices("quorum"), choices);
    let codes = Vec::from_iter(quorum.call_all(4, &registration(9)).map(|it| it.error_code));
    assert_eq!(codes, [ErrorCode::NotController.code(); 3]);
    quorum.kill(&[1, 2, 3]);
    quorum.start(&[1, 2, 3], &["--keep-history", &choices[0]]);
    quorum.await_voters(3);
    quorum.block(old);
}

#[test]
fn variable_keeps_the_new_history_and_may_stay_set() {
    let (mut quorum, [_, new]) = Quorum::with_two_histories();
    let choices = quorum.choices("status");
    for line in [RECOVERED, "has no effect"] {
        for id in 1..=3 {
            quorum.kill(&[id]);
            let server = serve(
                quorum.nodes[&id]
                    .start()
                    .env("KRAFTD_KEEP_HISTORY", &choices[1]),
            );
            quorum.running.insert(id, server);
        }
        (1..=3).for_each(|id| quorum.await_line(id, line));
        quorum.block(new);
    }
    let aside = |number| quorum.nodes[&1].path(format!("__cluster_metadata-0/damaged-{number}"));
    assert!(aside(1).exists() && !aside(2).exists());
}

#[test]
fn old_voter_stops_alone_if_its_brokers_have_joined_the_others() {
    let (mut quorum, [_, new @ (_, epoch)]) = Quorum::with_old_voter(7);
    let at = format!("--bootstrap-controller={HOST}:{}", quorum.nodes[&3].port);
    for _ in 0..2 {
        quorum.until("the decision", || {
            quorum.call_all(1, &heartbeat(7, epoch)).for_each(drop);
            quorum.log(1).find("other voters continue")
        });
        quorum.block(new);
        for command in ["quorum", "status"] {
            quorum.until("the finding", || {
                let report = output(&[command, &at]).out;
                let is_lost = report.contains("metadata is lost");
                (report.contains("Voter 1 no longer votes") && !is_lost).then_some(())
            });
        }
        quorum.kill(&[1, 2, 3]);
        quorum.start(&[1, 2, 3], &[]);
    }
    quorum.kill(&[1]);
    let node = &quorum.nodes[&1];
    fs::rename(node.path("__cluster_metadata-0"), node.path("moved")).unwrap();
    quorum.start(&[1], &[]);
    quorum.await_voters(3);
    quorum.block(new);
}

/// The manual's way to end the hold of a node that no longer exists.
#[test]
fn hold_outlasts_its_leader_and_ends_when_its_file_is_deleted() {
    let mut quorum = Quorum::of(&[1, 2, 3]);
    let is_held = |quorum: &Quorum, high_watermark| {
        quorum.until("a response of the leader", || {
            let mut request = fetch(7, 900_000);
            let partition = &mut request.topics[0].partitions[0];
            partition.current_leader_epoch = quorum.describe()?.leader_epoch;
            partition.high_watermark = high_watermark;

            let topics = quorum
                .call_all(18, &request)
                .flat_map(|response| response.responses);
            let mut partitions = topics.flat_map(|topic| topic.partitions);
            let of_leader = partitions.find(|partition| partition.error_code == 0)?;

            // The log is shorter than the fetch offset, so only a hold prevents a truncation.
            Some(of_leader.diverging_epoch.end_offset < 0 && of_leader.snapshot_id.end_offset < 0)
        })
    };
    assert!(is_held(&quorum, 900_000));
    quorum.register(6);

    let leader = quorum.until("a leader", || quorum.describe()).leader_id.0 as usize;
    quorum.kill(&[leader]);
    assert!(is_held(&quorum, -1));

    quorum.register(8);
    quorum.kill(&[1, 2, 3]);
    for node in quorum.nodes.values() {
        fs::remove_file(node.path("__cluster_metadata-0/kraftd-held-replicas")).unwrap();
    }
    quorum.start(&[1, 2, 3], &[]);
    assert!(!is_held(&quorum, -1));
}
