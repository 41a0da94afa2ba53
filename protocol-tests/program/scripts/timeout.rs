//! `--timeout` ends each command that contacts a cluster, and leaves no file behind.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::types::ids::base64url;
use kraftd_harness::ports::free_port;
use kraftd_harness::process::{hold, run};
use kraftd_harness::proxy::{accept_in_background, relay};
use kraftd_test_support::fixtures;
use serde_json::json;

use super::*;
use crate::setup::controller::Kraftd;
use crate::setup::node::{CLUSTER, HOST, Node};
use crate::setup::requests::{heartbeat, registration};

const GAVE_UP: &str = "gave up after the --timeout";
/// With these configs, only `--timeout` ends a command before its test fails.
const PATIENT: &str = "request.timeout.ms=3000000\ndefault.api.timeout.ms=3000000";

fn serve(port: u16, serve: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> u16 {
    accept_in_background(TcpListener::bind((HOST, port)).unwrap(), serve);
    port
}

/// Accepts connections, and never responds.
fn silent_peer(port: u16) -> u16 {
    serve(port, |mut client| {
        io::copy(&mut client, &mut io::sink()).map(drop)
    })
}

/// Passes the responses of `controller` byte by byte, so that the connection is never idle.
fn slow_peer(controller: &Kraftd) -> u16 {
    let target = controller.node.port;
    serve(free_port(), move |client| {
        let server = TcpStream::connect(("localhost", target))?;
        let pass_responses = || loop {
            let mut byte = [0];
            (&server).read_exact(&mut byte)?;
            hold(Duration::from_millis(100));
            (&client).write_all(&byte)?;
        };
        let pass_requests = || io::copy(&mut &client, &mut &server).map(drop);
        relay(&client, &server, pass_requests, pass_responses);
        Ok(())
    })
}

#[test]
fn each_command_gives_up_on_a_silent_and_on_a_slow_peer() {
    let controller = Kraftd::start(&[]);
    let silent = silent_peer(free_port());
    let with_json = commands_with("--json");

    for address in [
        format!("--bootstrap-controller {HOST}:{silent}"),
        format!("--bootstrap-controller {HOST}:{}", slow_peer(&controller)),
        format!("--bootstrap-server {HOST}:{silent}"),
    ] {
        in_parallel(CLUSTER_COMMANDS, |words| {
            let dir = TempDir::new().unwrap();
            fs::write(dir.path().join("client"), PATIENT).unwrap();
            let has_json = with_json.contains(name_of(words));
            let line = format!("{words} {address} --command-config client --timeout 700ms");
            let ended = run(command(&dir, &line).args(has_json.then_some("--json")));

            assert_eq!(ended.code, Some(3), "{line}: {ended:?}");
            if words == "quorum" {
                // Its result is the list of the nodes that have not responded.
                let said = document(&line, &ended).to_string();
                assert!(said.contains("in time"), "{line}: {ended:?}");
            } else if has_json {
                assert_error_document(&line, ended.assert(3, GAVE_UP), "timeout");
            } else {
                assert_eq!(ended.assert(3, GAVE_UP).out, "", "{line}");
            }

            let files = Vec::from_iter(fs::read_dir(&dir).unwrap());
            assert_eq!(files.len(), 1, "{line}: {files:?}");
        });
    }
}

#[test]
fn commands_without_a_bootstrap_address_give_up_and_write_nothing() {
    let dir = TempDir::new().unwrap();
    let node = Node::new();
    node.configure_as(1, "");
    node.format(CLUSTER, &["--standalone"]).assert(0, "");
    let node = Kraftd::start_until(node, "active controller in epoch").stop();
    let recover = format!("recover {} --to new", node.root());
    run(&mut command(&dir, &recover)).assert(0, "");

    let silent = silent_peer(node.port);
    // `move` only connects, which a peer on this host cannot delay. So it waits for a pipe here.
    let pipe = dir.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).unwrap();
    let lines = [
        format!("health --http {HOST}:{silent}"),
        format!("apply new {}", node.config),
        format!("move {} --to moved --config pipe", node.root()),
    ];
    let all = lines.iter().map(String::as_str).chain(CLUSTER_COMMANDS);
    assert_covers(all, &commands_with("--timeout"));

    let log = fs::read(node.log()).unwrap();
    for line in lines {
        run(command(&dir, &line).args(["--timeout", "300ms"])).assert(3, GAVE_UP);
    }
    assert_eq!(fs::read(node.log()).unwrap(), log);
    assert!(!dir.path().join("moved").exists());
}

#[test]
fn first_of_wait_and_timeout_ends_the_command() {
    let address = format!("--bootstrap-controller {HOST}:{}", free_port());
    in_parallel(cluster_commands_with("--wait"), |words| {
        let dir = TempDir::new().unwrap();
        let words = words.replace("--waves", "--node 1");
        let ended = |limits: &str| {
            let line = format!("{words} {address} {limits} --json");
            run(&mut command(&dir, &line))
        };

        let waited = ended("--wait 1s --timeout 1h");
        assert_ne!(document(&words, waited.assert(3, ""))["kind"], "timeout");

        if words == "quorum" {
            // Its `--timeout` is for each node, and does not shorten the wait.
            ended("--wait 1s --timeout 100ms").assert(3, "the time limit of --wait has passed");
        } else {
            assert_error_document(&words, &ended("--wait --timeout 2s"), "timeout");
        }
    });
}

/// The reader of a backup can be slow, such as an upload.
#[test]
fn result_that_has_begun_is_finished() {
    let dir = TempDir::new().unwrap();
    let source = fixtures().join("4.4.0/full/dynamic-stopped");
    let line = format!("dump {} --json", source.display());
    let whole = run(&mut command(&dir, &line)).out;
    assert!(whole.len() > 1 << 17, "more than a pipe holds");

    let mut limited = command(&dir, &format!("{line} --timeout 3s"));
    let mut child = limited.stdout(Stdio::piped()).spawn().unwrap();
    hold(Duration::from_secs(4));
    let mut text = String::new();
    child
        .stdout
        .take()
        .unwrap()
        .read_to_string(&mut text)
        .unwrap();

    assert!(child.wait().unwrap().success());
    assert!(text == whole);
}

/// Passes all requests to `target`, but never returns the response to a reassignment.
fn swallow_reassignment_response(client: &TcpStream, target: u16) -> io::Result<()> {
    let server = TcpStream::connect((HOST, target))?;
    let read_frame = |mut from: &TcpStream| {
        let mut length = [0; 4];
        from.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        from.read_exact(&mut body)?;
        io::Result::Ok([&length[..], &body].concat())
    };

    let reassignment = (ApiKey::AlterPartitionReassignments as i16).to_be_bytes();
    loop {
        let request = read_frame(client)?;
        (&server).write_all(&request)?;
        let response = read_frame(&server)?;
        if request[4..6] != reassignment {
            (&*client).write_all(&response)?;
        }
    }
}

#[test]
fn elect_says_that_a_change_may_have_been_applied() {
    let node = Node::new();
    let target = node.port;
    let proxy = serve(free_port(), move |client| {
        swallow_reassignment_response(&client, target)
    });
    let advertised = format!("advertised.listeners=CONTROLLER://{HOST}:{proxy}");
    node.configure_as(
        1,
        &format!("{advertised}\nbroker.session.timeout.ms=600000"),
    );
    node.format(CLUSTER, &["--standalone"]).assert(0, "");
    let controller = Kraftd::start_until(node, "active controller in epoch");

    for id in [7, 8] {
        let epoch = controller.call(4, &registration(id)).broker_epoch;
        assert!(!controller.call(1, &heartbeat(id, epoch)).is_fenced);
    }
    let replicas = CreatableReplicaAssignment::default().with_broker_ids(vec![7.into(), 8.into()]);
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from("orders").into())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas]);
    let created = controller.call(7, &CreateTopicsRequest::default().with_topics(vec![topic]));

    // An earlier run has left a temporary order, so this one begins with a reassignment.
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("kraftd-elect.json");
    let saved = json!({
        "format": "kraftd-elect", "version": 1, "clusterId": CLUSTER,
        "partitions": [{
            "topic": "orders", "topicId": base64url(created.topics[0].topic_id), "partition": 0,
            "original": [8, 7], "temporary": [7, 8], "removing": [],
        }],
    });
    fs::write(&file, saved.to_string()).unwrap();

    let line = format!("elect --execute --bootstrap-controller {HOST}:{proxy} --json");
    let ended = run(command(&dir, &line).args(["--timeout", "5s"]));
    assert_error_document(&line, ended.assert(3, "may have been applied"), "timeout");
    assert!(file.exists());

    // The advice is to run the same command again.
    run(command(&dir, &line).args(["--timeout", "90s"])).assert(0, "");
    assert!(!file.exists());
}
