//! Without the controllers, "Healthy" and "yes" need evidence that the brokers have told all.

use std::io::copy;
use std::net::{TcpListener, TcpStream};
use std::thread;

use kraftd_harness::process::{WAIT_MAX, poll};
use kraftd_harness::terminal::start_in_terminal;

use super::site::{HEALTHY, Setup, Site, View};
use crate::program::http::client::Client;
use crate::setup::node::HOST;
use crate::setup::program::{kraftd, output, serve};

const OFFLINE: &str = "\nkafka_controller_kafkacontroller_offlinepartitionscount 0";

fn relay(from: u16, to: u16) {
    let listener = TcpListener::bind((HOST, from)).unwrap();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let far = TcpStream::connect((HOST, to)).unwrap();
            for pair in [[&near, &far], [&far, &near]] {
                let [mut from, mut to] = pair.map(|stream| stream.try_clone().unwrap());
                thread::spawn(move || copy(&mut from, &mut to));
            }
        }
    });
}

/// Waits until the command and the page both give an answer with `text`.
#[track_caller]
fn await_answer(site: &Site, question: &str, option: &str, text: &str) {
    for view in [View::ClientCommand, View::ClientObserver] {
        let mut last = String::new();
        poll(WAIT_MAX, || {
            last = site.document(view, question, option).to_string();
            let is_calm =
                last.contains(r#""answer":"yes""#) || last.contains(r#""verdict":"healthy""#);
            assert!(!is_calm || last.contains(text), "{view:?}: {last}");
            last.contains(text).then_some(())
        });
        assert!(last.contains(text), "{view:?}: {last}");
    }
}

#[test]
fn hidden_topic_keeps_only_its_broker_from_stopping() {
    let site = Site::start(Setup {
        brokers: |[.., last]| last.topics.push("secret"),
        ..HEALTHY
    });
    let hidden = "Broker 14 has 1 topic that this principal cannot see";
    await_answer(&site, "status", "", hidden);
    await_answer(&site, "can-stop", "node=14", hidden);
    await_answer(&site, "can-stop", "node=13", r#""answer":"yes""#);
    let metrics = site
        .client(View::ClientObserver)
        .unwrap()
        .get("/metrics")
        .body;
    assert!(metrics.contains("\nkraftd_view_incomplete 1") && !metrics.contains(OFFLINE));
}

#[test]
fn log_of_a_deleted_topic_is_not_hidden_and_the_healthy_answer_is_short() {
    let site = Site::start(Setup {
        brokers: |[.., last]| last.topics.push("deleted"),
        ..HEALTHY
    });
    await_answer(&site, "status", "", r#""verdict":"healthy""#);
    let text = output(&["status", &site.client_options[0]]).out;
    let lines = Vec::from_iter(text.lines().take_while(|line| !line.is_empty()));
    let (not_covered, others) = lines.split_last().unwrap();
    assert!(
        others.len() <= 3 && others.iter().all(|line| line.len() < 100),
        "{text}"
    );
    assert_eq!(
        others[2],
        "Not checked: the controllers and their metadata log (needs a reachable \
         --bootstrap-controller)."
    );
    assert!(
        not_covered.starts_with("Not covered:") && not_covered.ends_with("recent changes."),
        "{text}"
    );
    let page = site.client(View::ClientObserver).unwrap();
    page.get("/").assert(200, "consumer offsets and messages");
    // The brokers describe the topic with the line of their files.
    let topics = page.get("/?view=topics").body;
    assert!(!topics.contains("min.insync.replicas</"), "{topics}");
}

#[test]
fn brokers_ahead_of_the_quorum_are_an_outage() {
    let site = Site::start(Setup {
        brokers: |all| all.iter_mut().for_each(|broker| broker.is_ahead = true),
        ..HEALTHY
    });
    await_answer(
        &site,
        "status",
        "",
        r#""check":"metadata-lost","severity":"critical""#,
    );
    await_answer(&site, "can-stop", "node=13", r#""answer":"unknown""#);
}

#[test]
fn observer_waits_for_its_first_broker_and_says_so() {
    let (site, (page, _)) = (Site::start(HEALTHY), Client::new(""));
    let broker = format!("--bootstrap-server={HOST}:{}", site.closed_port);
    let observer = serve(&mut kraftd(&["observe", "--http", &page.address, &broker]));
    observer.output.await_line("trying again");
    page.get("/").assert(503, "Waiting for a broker to respond");
    relay(site.closed_port, site.brokers[0].port);
    page.await_text("/", "orders");
}

#[test]
fn old_metadata_is_never_healthy() {
    let site = Site::start(Setup {
        brokers: |all| all.iter_mut().for_each(|broker| broker.is_stale = true),
        ..HEALTHY
    });
    await_answer(
        &site,
        "status",
        "",
        "lacks records that the quorum has committed",
    );
    await_answer(&site, "can-stop", "node=13", "may be outdated");
    site.client(View::ClientObserver)
        .unwrap()
        .get("/readyz")
        .assert(503, "may be outdated");
}

#[test]
fn another_broker_replaces_a_stale_one_until_none_answers() {
    let site = Site::start(Setup {
        brokers: |[first, ..]| first.is_stale = true,
        ..HEALTHY
    });
    await_answer(&site, "status", "", r#""verdict":"healthy""#);
    site.running.stop();
    let page = site.client(View::ClientObserver).unwrap();
    let metrics = page.await_text("/metrics", r#"{check="no-broker",severity="critical"} 1"#);
    assert!(!metrics.body.contains(OFFLINE));
}

#[test]
fn brokers_without_a_quorum_are_an_outage_and_get_one_query_each() {
    let site = Site::start(Setup {
        brokers: |all| all.iter_mut().for_each(|broker| broker.is_isolated = true),
        ..HEALTHY
    });
    let page = site.client(View::ClientObserver).unwrap();
    // The observer tries the brokers in turn, and returns to the first one.
    for broker in site.brokers.iter().chain(&site.brokers[..1]) {
        page.await_text(
            "/api/v1/status",
            &format!(":{} gets no response from an active", broker.port),
        );
    }
    page.get("/metrics")
        .assert(200, "raftmetrics_current_leader -1");
    // The first query of the process looks for the controllers.
    assert_eq!(site.running.unanswered(), 1 + site.brokers.len());
    await_answer(&site, "status", "", r#""verdict":"critical""#);
}

#[test]
fn commands_say_that_their_answers_come_from_a_broker() {
    let site = Site::start(HEALTHY);
    let page = site.client(View::ClientObserver).unwrap();
    page.await_text("/metrics", "\nkraftd_view_incomplete 0")
        .assert(200, OFFLINE);
    page.get("/").assert(200, "seen through the brokers");
    page.get("/api/v1/image/topics")
        .assert(503, "needs the metadata log");
    for (words, text) in [
        (&["quorum"][..], "forwarded by a broker"),
        (&["history"], "The history needs the metadata log"),
    ] {
        let ended = output(&[words, &[&site.client_options[0]]].concat());
        assert!(format!("{ended:?}").contains(text), "{ended:?}");
    }

    let mut access = kraftd(&["access", "--topic=orders", "--operation=Read"]);
    access.arg(&site.client_options[0]);
    start_in_terminal(access).until_says("the ACLs were read from a broker");
}

#[test]
fn named_controllers_are_missed_until_they_answer() {
    let site = Site::start(Setup {
        names_closed_port: true,
        ..HEALTHY
    });
    let refusal = "The controllers of --bootstrap-controller do not serve the metadata log";
    await_answer(&site, "can-stop", "node=13", refusal);
    await_answer(&site, "status", "", refusal);
    for view in [View::ClientCommand, View::ClientObserver] {
        let status = site.document(view, "status", "");
        assert_eq!(status["verdict"], "unknown", "{status:#}");
        assert_eq!(status["complete"], false);
    }
    let page = site.client(View::ClientObserver).unwrap();
    page.await_text("/metrics", "\nkraftd_view_incomplete 1");

    relay(site.closed_port, site.leader_port());
    page.await_text("/", "seen by an observer");
    page.get("/api/v1/image/topics").assert(200, "orders");
}
