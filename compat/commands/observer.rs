//! `kraftd observe` beside a quorum of Java controllers, while topics change, leaders are killed
//! and the observer restarts. `COMPAT_SECONDS` selects the long form: at least that time,
//! 20 leader changes and 3 restarts.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, CreateTopicsRequest, DeleteTopicsRequest, TopicName,
};
use kafka_protocol::protocol::Request;
use serde_json::Value;

use crate::harness::security::Protocol;
use crate::harness::{
    Builder, Cluster, Kind, Release, Server, Timeout, Voters, call, connect, free_port, http_get,
    kraftd, now, phrase, registration, rows, run, until,
};

const TIMEOUT: Duration = Duration::from_secs(120);
const UNKNOWN_TOPIC: i16 = 3;
const TOPIC_EXISTS: i16 = 36;

struct Scenario {
    cluster: Cluster,
    leader: i32,
    http: u16,
    /// The change and the path of each topic event that is due.
    expected: Vec<String>,
    /// From the response to CreateTopics until the observer's API has the topic.
    delays: Vec<Duration>,
}

impl Scenario {
    fn start(release: Release, voters: Voters) -> Self {
        let lines = [
            "broker.session.timeout.ms=86400000",
            "metadata.log.max.snapshot.interval.ms=2000",
        ];
        let mut cluster = Builder::quorum(voters, &[Kind::Java(release); 3])
            .controller_lines(&lines)
            .launch(&[]);
        let leader = cluster.leader();
        let mut scenario = Self {
            cluster,
            leader,
            http: free_port(),
            expected: Vec::new(),
            delays: Vec::new(),
        };
        scenario.register_broker();
        // A Java leader sends a snapshot instead of records to a replica whose last epoch is older
        // than the leader's first snapshot. The observer would then report a gap.
        for id in 1..=3 {
            scenario.until_snapshot_after(id, 0);
        }
        scenario
    }

    /// Returns the last offset and the file of a snapshot of a controller that ends after `offset`.
    fn until_snapshot_after(&self, id: i32, offset: i64) -> (i64, PathBuf) {
        let mut found = None;
        until("a new snapshot of Java", TIMEOUT, || {
            let files = fs::read_dir(self.cluster.metadata_dir(id)).expect("a directory");
            found = files.flatten().find_map(|file| {
                let name = file.file_name().into_string().ok()?;
                let end: i64 = name.strip_suffix(".checkpoint")?[..20].parse().ok()?;
                (end > offset).then(|| (end - 1, file.path()))
            });
            found.is_some()
        });
        found.expect("the wait ended with one")
    }

    /// Repeats a request at the leader until `accept` returns a value.
    fn call<R: Request, T>(
        &mut self,
        version: i16,
        request: &R,
        accept: impl Fn(R::Response) -> Option<T>,
    ) -> T {
        let mut accepted = None;
        until(&format!("success of API {}", R::KEY), TIMEOUT, || {
            let stream = connect(self.cluster.port(self.leader), None);
            let response = stream.and_then(|mut stream| call(&mut stream, version, request));
            accepted = response.ok().and_then(&accept);
            if accepted.is_none() {
                self.leader = self.cluster.leader();
            }
            accepted.is_some()
        });
        accepted.expect("the wait ended with one")
    }

    /// Topics need an unfenced broker, but not its process.
    fn register_broker(&mut self) {
        let epoch = self.call(4, &registration(100), |it| {
            (it.error_code == 0).then_some(it.broker_epoch)
        });
        let heartbeat = BrokerHeartbeatRequest::default()
            .with_broker_id(100.into())
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(i64::from(i32::MAX));
        self.call(0, &heartbeat, |it| {
            (it.error_code == 0 && !it.is_fenced).then_some(())
        });
    }

    /// Starts the observer with one address, that of the leader. Its lines are appended to a file.
    fn observe(&self) -> Server {
        let mut command = Command::new("sh");
        command
            .args(["-c", r#"exec "$@" >>"$0""#])
            .arg(self.cluster.path("events"))
            .arg(kraftd().get_program());
        let leader = self.cluster.node(self.leader).quorum_port;
        command
            .args(["observe", "--follow", "--dir"])
            .arg(self.cluster.path("observer"));
        command
            .arg(format!("--bootstrap-controller=localhost:{leader}"))
            .arg(format!("--http=127.0.0.1:{}", self.http));
        let mut observer = Server::start("observer", &mut command);
        observer.until_says(phrase("Printing the changes"));
        observer
    }

    fn get(&self, path: &str) -> Option<Value> {
        let (status, body) = http_get(self.http, &format!("/api/v1/{path}"))?;
        (status == 200).then(|| serde_json::from_str(&body).expect("JSON"))
    }

    /// Creates topics and deletes every second one.
    fn change_topics(&mut self, is_observed: bool) {
        for index in 0..10 {
            let name = format!("t{}", self.expected.len());
            let (path, name) = (format!("topics/byName/{name}"), TopicName(name.into()));
            let topic = CreatableTopic::default()
                .with_name(name.clone())
                .with_num_partitions(3)
                .with_replication_factor(1);
            let create = CreateTopicsRequest::default().with_topics(vec![topic]);
            self.call(5, &create, |it| {
                matches!(it.topics[0].error_code, 0 | TOPIC_EXISTS).then_some(())
            });
            self.expected.push(format!("added {path}"));
            let mut timeout = Timeout::new(TIMEOUT);
            while is_observed && self.get(&format!("image/{path}")).is_none() {
                assert!(timeout.lasts(), "the observer lacks {path}");
                std::thread::park_timeout(Duration::from_millis(1));
            }
            self.delays.extend(is_observed.then(|| timeout.waited()));
            if index % 2 == 0 {
                let delete = DeleteTopicsRequest::default()
                    .with_topic_names(vec![name])
                    .with_timeout_ms(60_000);
                self.call(5, &delete, |it| {
                    matches!(it.responses[0].error_code, 0 | UNKNOWN_TOPIC).then_some(())
                });
                self.expected.push(format!("removed {path}"));
            }
        }
    }

    fn assert_each_change_printed_once(&self) {
        let read = || fs::read_to_string(self.cluster.path("events")).expect("a file");
        let last = self
            .expected
            .last()
            .expect("a change")
            .trim_start_matches("added ");
        let mut text = String::new();
        until("the last line", TIMEOUT, || {
            text = read();
            text.contains(last) && text.ends_with('\n')
        });
        let events: Vec<Value> = text
            .lines()
            .map(|it| serde_json::from_str(it).expect("JSON"))
            .collect();
        assert!(events.is_sorted_by_key(|it| it["offset"].as_i64()));
        assert_eq!(BTreeSet::from_iter(text.lines()).len(), events.len());
        let mut topics = Vec::new();
        for event in &events {
            let field = |key: &str| event[key].as_str().expect("a text");
            match (field("type"), field("change")) {
                ("topic", change) => topics.push(format!("{change} {}", field("path"))),
                // The effects of the killed leaders. The observer adds nothing.
                ("leader" | "voters", _) | ("controller", "changed") => {}
                _ => panic!("unexpected: {event}"),
            }
        }
        assert_eq!(topics, self.expected);
    }

    /// Compares a new snapshot of the leader with the observer's image at its offset, and with the
    /// topics in the observer's memory.
    fn assert_image_equals_javas_snapshot(&mut self) {
        let committed = self.cluster.until_caught_up();
        let (offset, file) = self.until_snapshot_after(self.leader, committed);
        let mut javas: Value =
            serde_json::from_str(&run(kraftd().args(["state", "--json"]).arg(file)).out)
                .expect("JSON");
        let mut own = None;
        until("the observer's image", TIMEOUT, || {
            own = self.get(&format!("image?at={offset}"));
            own.as_ref()
                .is_some_and(|it| it["provenance"]["offset"] == offset)
        });
        let mut own = own.expect("the wait ended with one");
        assert_eq!(
            own["provenance"].take()["offset"],
            javas["provenance"].take()["offset"]
        );
        assert_eq!(own, javas);
        assert_eq!(
            self.get("image/topics").expect("a response"),
            javas["topics"]
        );
    }
}

fn observe_java(release: Release, voters: Voters) {
    let seconds = std::env::var("COMPAT_SECONDS").map_or(0, |it| it.parse().expect("a number"));
    let kills_min = if seconds > 0 { 20 } else { 1 };
    let mut scenario = Scenario::start(release, voters);
    let mut observer = scenario.observe();
    let (start, mut kills, mut restarts, mut killed) = (now(), 0, 0, None);
    while kills < kills_min || start.elapsed().as_secs() < seconds {
        if let Some(id) = killed {
            scenario.cluster.start(id);
            scenario.cluster.until_caught_up();
        }
        scenario.change_topics(true);
        killed = Some(scenario.leader);
        scenario.cluster.kill(scenario.leader);
        scenario.change_topics(true);
        if kills % 7 == 0 {
            assert!(observer.stop().0.success());
            scenario.change_topics(false);
            observer = scenario.observe();
            restarts += 1;
        }
        kills += 1;
    }
    scenario.assert_each_change_printed_once();
    scenario.assert_image_equals_javas_snapshot();
    until(
        "three voters and one observer in both views",
        TIMEOUT,
        || {
            let (view, own) = (
                scenario.cluster.until_led(&[]),
                scenario.get("quorum").expect("a response"),
            );
            let ids = Vec::from_iter(view.observers.iter().map(|it| Value::from(it.0)));
            let is_listed = ids == [own["nodeId"].clone()] && own["observers"][0]["id"] == ids[0];
            is_listed && view.voters.len() == 3 && own["voters"][2]["address"].is_string()
        },
    );
    observer.kill();
    fs::remove_dir_all(scenario.cluster.path("observer")).expect("a directory");
    let _observer = scenario.observe();
    scenario.change_topics(true);
    scenario.assert_each_change_printed_once();
    scenario.assert_image_equals_javas_snapshot();
    // Offset 0 of a static quorum cannot be fetched.
    let first = scenario.get("quorum").expect("a response")["logStartOffset"].as_i64();
    assert!(matches!(first, Some(0 | 1)), "{first:?}");
    scenario.delays.sort();
    println!(
        "Java {release}: {} topic changes, {kills} leaders killed, {restarts} restarts in {:.0?}; \
         median delay to the API {:.1?}",
        scenario.expected.len(),
        start.elapsed(),
        scenario.delays[scenario.delays.len() / 2]
    );
}

#[runs::in_ci]
fn follows_quorum_of_java() {
    let old = ("3.9.2", Voters::Static);
    for (release, voters) in rows(&[("4.4.0", Voters::Dynamic)], &[old]) {
        observe_java(release, voters);
    }
}

/// The files are those that Java's clients and controllers use in the other scenarios.
#[runs::in_ci]
fn logs_in_with_the_file_of_a_client_or_a_controller() {
    for protocol in [Protocol::Plain, Protocol::Scram, Protocol::OAuth] {
        let cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd])
            .secured(protocol)
            .launch(&[]);
        let mut observer = Server::start(
            "observer",
            kraftd()
                .args(["observe", "--http=off"])
                .arg(cluster.config(1)),
        );
        observer.until_says("Caught up");
        assert!(observer.stop().0.success());
        for (user, code, text) in [
            ("admin", 0, "metadataVersion"),
            ("guest", 1, "--cluster-id"),
        ] {
            let file = cluster.client_file(user);
            let words = [
                "state",
                "--bootstrap-controller",
                &cluster.controller_addresses(),
                "--command-config",
            ];
            let ended = run(kraftd().args(words).arg(file));
            let has_text = ended.out.contains(text) || ended.err.contains(text);
            assert!(
                ended.code == Some(code) && has_text,
                "{protocol:?}: {ended:?}"
            );
        }
    }
}
