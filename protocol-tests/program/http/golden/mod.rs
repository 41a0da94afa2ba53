//! The whole output of commands, routes and metrics in five scenarios, compared with the text files
//! in this folder. `make golden` writes those again.

mod figures;
mod log;
mod manual;
mod mask;

use std::fs;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerId};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::{WAIT_MAX, hold, poll};
use kraftd_test_support::golden::{assert_golden, is_rewriting};
use kraftd_test_support::root;

use self::log::Scenario;
use super::client::Client;
use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::{CLUSTER, HOST, Node, static_voters};
use crate::setup::program::output;
use crate::setup::requests::{call, fetch};

/// For every scenario. `DIR` is a directory with its log, and `LIVE` names the running controller.
const QUESTIONS: &str = "\
status DIR
status LIVE
status LIVE --json
status LIVE --topic pair
status LIVE --broker 12 --all
can-stop LIVE --node 11
can-stop LIVE --node 12,13 --json
can-stop LIVE --node 1
can-stop LIVE --waves
can-stop DIR --rack a
plan DIR --drain 11
plan LIVE --balance
quorum LIVE
quorum LIVE --json
history DIR --since 54
diff DIR --from 53
state DIR brokers
state DIR topics/byName/pair
/readyz
/metrics
/api/v1/status?topic=pair
/api/v1/quorum
/api/v1/can-stop?node=11&all=true
/api/v1/diff?from=53
/
/?view=broker&name=12
/?view=topic&name=pair
/?view=partitions&state=offline";

/// For the healthy scenario only: their answers hardly depend on the scenario.
const FURTHER_QUESTIONS: &str = "\
history DIR
history DIR --json
history DIR --undo
history DIR --undo --topic orders
history DIR --topic old
history LIVE --broker 14
diff DIR --from 30 --json
diff DIR --from 2 --to 45 --topic orders
diff DIR --from 9999
state DIR
state DIR --at 1999-01-01
state LIVE configs --json
state DIR topics/byName/order
access DIR --principal User:shop --operation read --topic orders
access LIVE --operation read --topic orders --json
can-stop LIVE --node 13 --allow-unavoidable
can-stop LIVE --node 99
can-stop LIVE --node 11 --remove
status LIVE --topic old
status orders
status localhost:9093
dump DIR --offsets 0..3
/livez
/api/v1/access?principal=User:eve&operation=read&topic=pair
/api/v1/image/cluster/brokers/11
/api/v1/image/topics/byName?at=30
/api/v1/image?at=9999
/?view=quorum
/?view=brokers
/?view=topics
/?view=topic&name=old
/?view=configs
/?view=features
/?view=quotas
/?view=acls
/?view=users
/?view=changes
/?view=diff&at=45
/?view=search&q=order
/?view=search&q=password";

/// After this time, no answer depends on how long the node has run.
const STEADY: Duration = Duration::from_secs(12);

/// Precedes each question in a file.
const MARK: &str = "\n$$ ";

struct Stage {
    kraftd: Kraftd,
    client: Client,
    /// The log before the controller's own records.
    files: Node,
    /// The random id of the controller's process, if it has registered.
    incarnation: Option<String>,
}

fn node_with(scenario: Scenario, ports: &[u16], more: &str) -> Node {
    let node = Node::on(ports[0]);
    node.configure_as(1, &[&static_voters(1, ports), more].join("\n"));
    let meta = "version=1\nnode.id=1\ndirectory.id=AAAAAFzg4AAAAAAAAAAAAQ";
    fs::write(
        node.path("meta.properties"),
        format!("{meta}\ncluster.id={CLUSTER}\n"),
    )
    .unwrap();
    fs::create_dir(node.log().parent().unwrap()).unwrap();
    fs::write(node.log(), scenario.log()).unwrap();
    let voters = Vec::from_iter((1..=ports.len()).map(|id| serde_json::json!({"voterId": id})));
    let state = serde_json::json!({
        "clusterId": "", "leaderId": 1, "leaderEpoch": 1, "votedId": -1, "appliedOffset": 0,
        "currentVoters": voters, "data_version": 0,
    });
    fs::write(node.log().with_file_name("quorum-state"), state.to_string()).unwrap();
    node
}

impl Stage {
    fn new(scenario: Scenario) -> Self {
        let voters = if scenario == Scenario::NoLeader { 3 } else { 1 };
        let ports = Vec::from_iter((0..voters).map(|_| free_port()));
        let (client, http) = Client::new("");
        let lines = [
            &http,
            AUTHORIZER,
            super::SUPER_USERS,
            "broker.session.timeout.ms=3600000",
            "metadata.max.idle.interval.ms=0",
            "kraftd.broker.crash.detection=false",
            "kraftd.election.compare.ms=0",
        ];
        let node = node_with(scenario, &ports, &lines.join("\n"));
        let client = client.with_token_in(node.root());
        let mut stage = Self {
            kraftd: Kraftd::start_until(node, "kraftd started"),
            client,
            files: node_with(scenario, &ports, ""),
            incarnation: None,
        };
        if scenario != Scenario::NoLeader {
            stage.client.await_text("/readyz", super::READY);
            let path = "/api/v1/image/cluster/controllers/1";
            let own = stage.client.await_text(path, "incarnationId").json();
            stage.incarnation = own["incarnationId"].as_str().map(str::to_owned);
        }
        stage
    }

    /// Fetches the log and sends heartbeats, as a running broker does.
    fn run_broker(&self, id: i32, has_ended: &AtomicBool) {
        let mut end = 0;
        while !has_ended.load(Relaxed) {
            let mut request = fetch(id, end).with_max_wait_ms(500);
            let partition = &mut request.topics[0].partitions[0];
            partition.current_leader_epoch = 2;
            partition.last_fetched_epoch *= 2;
            let stream = TcpStream::connect((HOST, self.kraftd.node.port)).unwrap();
            let response = call(stream, 17, &request).expect("a response");
            end = response.responses[0].partitions[0].high_watermark.max(0);
            let heartbeat = BrokerHeartbeatRequest::default()
                .with_broker_id(BrokerId(id))
                .with_broker_epoch(if id == 14 { 2 } else { 1 })
                .with_current_metadata_offset(end);
            let stream = TcpStream::connect((HOST, self.kraftd.node.port)).unwrap();
            call(stream, 0, &heartbeat).expect("a response");
        }
    }

    fn answer(&self, question: &str) -> String {
        let text = if question.starts_with('/') {
            let reply = self.client.get(question);
            let is_page = reply.head.contains("text/html");
            let body = if is_page {
                mask::page(&reply.body)
            } else {
                reply.body
            };
            format!("{body}\nstatus {}\n", reply.status)
        } else {
            let live = format!("--bootstrap-controller={HOST}:{}", self.kraftd.node.port);
            let words = question.split(' ').map(|word| match word {
                "DIR" => self.files.root(),
                "LIVE" => &live,
                other => other,
            });
            let ended = output(&Vec::from_iter(words));
            let notes = String::from_iter(ended.err.lines().map(|it| format!("stderr: {it}\n")));
            format!("{}{notes}exit {}\n", ended.out, ended.code.unwrap())
        };
        let roots = [self.files.root(), self.kraftd.node.root()];
        let text = roots.iter().fold(text, |it, dir| it.replace(dir, "DIR"));
        let text = (self.incarnation.iter()).fold(text, |it, id| it.replace(id, "<id>"));
        match question {
            "quorum LIVE" => mask::table(&mask::mask(&text)),
            _ => mask::mask(&text),
        }
    }

    fn record(&self, questions: &[&str]) -> String {
        hold(STEADY);
        let answers = questions.iter();
        String::from_iter(answers.map(|it| format!("{MARK}{it}\n{}", self.answer(it))))
    }

    /// Like [`Self::record`], but ends with the first answer that differs from the recorded one. On
    /// a busy machine a broker can look silent, so a question is repeated.
    fn record_again(&self, questions: &[&str], recorded: &str) -> String {
        let mut recorded_parts = recorded.split(MARK).filter_map(|it| it.split_once('\n'));
        let mut text = String::new();
        for question in questions {
            text += &format!("{MARK}{question}\n");
            let Some((_, expected)) = recorded_parts.next().filter(|it| it.0 == *question) else {
                break;
            };

            let mut answer = String::new();
            poll(WAIT_MAX, || {
                answer = self.answer(question);
                (answer == expected).then_some(())
            });
            text += &answer;
            if answer != expected {
                break;
            }
        }
        text
    }
}

/// Ends the brokers, also after a panic.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

fn check(scenario: Scenario, name: &str) {
    let path = root().join(format!("protocol-tests/program/http/golden/{name}.txt"));
    let further = FURTHER_QUESTIONS.lines();
    let further = further.filter(|_| scenario == Scenario::Healthy);
    let questions = Vec::from_iter(QUESTIONS.lines().chain(further));
    let (stage, has_ended) = (&Stage::new(scenario), &AtomicBool::new(false));
    thread::scope(|scope| {
        let _end = End(has_ended);
        for id in scenario.running_brokers() {
            scope.spawn(|| stage.run_broker(*id, has_ended));
        }
        let answers = if is_rewriting() {
            stage.record(&questions)
        } else {
            stage.record_again(&questions, &fs::read_to_string(&path).unwrap())
        };
        assert_golden(&path, &answers);
    });
}

#[test]
fn healthy() {
    check(Scenario::Healthy, "healthy");
}

#[test]
fn broker_down() {
    check(Scenario::BrokerDown, "broker-down");
}

#[test]
fn failed_disk() {
    check(Scenario::FailedDisk, "failed-disk");
}

#[test]
fn reassignment() {
    check(Scenario::Reassignment, "reassignment");
}

#[test]
fn no_leader() {
    check(Scenario::NoLeader, "no-leader");
}
