//! Mistakes in the files or the format of voters, which a quorum survives.

use std::fs;

use kraftd_harness::process::{Server, WAIT_MAX, poll};

use crate::setup::node::{CLUSTER, HOST, Node, static_voters};
use crate::setup::program::{output, serve};

const ACTIVE: &str = "is the active controller";

fn start(node: &Node, options: &[&str]) -> Server {
    node.format(CLUSTER, options).assert(0, "");
    serve(&mut node.start())
}

#[track_caller]
fn until_quorum(node: &Node, is_right: impl Fn(&str) -> bool) {
    let at = format!("--bootstrap-controller={HOST}:{}", node.port);
    let mut report = String::new();
    let found = poll(WAIT_MAX, || {
        let ended = output(&["quorum", &at]);
        report = ended.out;
        is_right(&report).then_some(())
    });
    assert!(found.is_some(), "{report}");
}

#[test]
fn static_voters_commit_although_they_advertise_a_dead_address() {
    let (nodes, dead) = ([(); 3].map(|()| Node::new()), Node::new().port);
    let voters = static_voters(1, &nodes.each_ref().map(|node| node.port));
    let lines = format!("{voters}\nadvertised.listeners=CONTROLLER://{HOST}:{dead}\n");
    let mut servers = Vec::from_iter((1..).zip(&nodes).map(|(id, node)| {
        node.configure_as(id, &lines);
        start(node, &[])
    }));
    let is_active = |server: &mut Server| !server.lines_with(ACTIVE).is_empty();
    assert!(poll(WAIT_MAX, || servers.iter_mut().any(is_active).then_some(())).is_some());
}

#[test]
fn second_standalone_voter_yields_and_can_join() {
    let nodes = [(); 2].map(|()| Node::new());
    let addresses = nodes.each_ref().map(|node| format!("{HOST}:{}", node.port));
    let lines = format!(
        "controller.quorum.bootstrap.servers={}\n",
        addresses.join(",")
    );
    (1..)
        .zip(&nodes)
        .for_each(|(id, node)| node.configure_as(id, &lines));
    let mut first = start(&nodes[0], &["--standalone"]);
    first.until_says(ACTIVE);

    nodes[1].format(CLUSTER, &["--standalone"]).assert(0, "");
    let mut second = Server::start("kraftd", &mut nodes[1].start());
    second.until_says("node 1 belongs to another quorum of the same cluster");
    assert_eq!(second.until_ends().code(), Some(1));
    assert_eq!(second.lines_with(ACTIVE), [""; 0]);

    let moved = tempfile::tempdir().unwrap();
    for name in ["__cluster_metadata-0", "meta.properties"] {
        fs::rename(nodes[1].path(name), moved.path().join(name)).unwrap();
    }
    let _second = start(&nodes[1], &["--no-initial-controllers"]);
    until_quorum(&nodes[0], |report| report.contains(&addresses[1]));
    assert!(first.is_running());
}
