//! What the commands say about a log directory with more in it than a start expects.

use std::fs;

use kraftd_harness::fixture::{content, copy};
use kraftd_harness::process::run;

use crate::setup::node::{CLUSTER, Node};
use crate::setup::program::{kraftd, output};

/// Every command refuses the node's `dir` with these words, and none suggests to format.
#[track_caller]
fn assert_all_refuse(node: &Node, dir: &str, words: &str) {
    let (before, config) = (content(node.root()), node.config.as_str());
    for (command, code) in [
        (&["start", config][..], 1),
        (&["container", config], 1),
        (&["check-config", config], 2),
        (&["fsck", dir], 1),
        (&["status", dir], 1),
        (&["format", "-c", config, "-t", CLUSTER, "-s"], 1),
        (&["format", "-c", config, "-t", CLUSTER, "-s", "-g"], 1),
    ] {
        let ended = run(kraftd(command).env("CLUSTER_ID", CLUSTER));
        let text = format!("{}{}", ended.out, ended.err);
        assert_eq!(ended.code, Some(code), "{command:?}: {text}");
        assert!(text.contains(words), "{command:?}: {text}");
        assert!(!text.contains("kraftd format"), "{command:?}: {text}");
    }
    assert!(content(node.root()) == before, "a command wrote files");
}

#[test]
fn directory_that_is_one_level_off_is_never_formatted() {
    let source = Node::lived("dynamic-stopped");
    for inner in ["node-1", "new/node-1"] {
        let node = Node::new();
        fs::create_dir_all(node.path(inner)).unwrap();
        copy(source.root().as_ref(), &node.path(inner));
        let words = format!("contains the log directory {}", node.path(inner).display());
        assert_all_refuse(&node, node.root(), &words);
    }
    let deep = format!("{}/data", source.root());
    fs::create_dir(&deep).unwrap();
    source.configure(&format!("log.dirs={deep}"));
    let words = format!("lies inside the log directory {};", source.root());
    assert_all_refuse(&source, &deep, &words);
}

#[test]
fn copy_inside_a_formatted_directory_stops_only_a_new_node() {
    let (new, old) = (Node::new(), Node::lived("dynamic-stopped"));
    new.format(CLUSTER, &["-s"]).assert(0, "");
    for (node, code) in [(&new, 2), (&old, 0)] {
        fs::create_dir(node.path("node-1")).unwrap();
        fs::write(node.path("node-1/meta.properties"), "").unwrap();
        let ended = output(&["fsck", node.root()]);
        assert!(ended.out.contains("/node-1;"), "{ended:?}");
        assert_eq!(ended.code, Some(code), "{ended:?}");
        assert_eq!(output(&["check-config", &node.config]).code, Some(code));
    }
    run(&mut new.start()).assert(1, "/node-1;");
}

#[test]
fn format_names_the_options_that_it_has_not_applied() {
    let node = Node::new();
    let options = ["-g", "-s", "-S", "SCRAM-SHA-256=[name=a,password=secret]"];
    assert_eq!(node.format(CLUSTER, &options).assert(0, "").err, "");
    let other = Node::new();
    let both = format!("log.dirs={},{}", node.root(), other.root());
    for (lines, words) in [("", "already formatted"), (&both, "Formatting data")] {
        node.configure(lines);
        let ended = node.format(CLUSTER, &options);
        assert!(
            ended.code == Some(0) && ended.out.contains(words),
            "{ended:?}"
        );
        let line = "Not applied: --add-scram, --standalone. ";
        assert!(ended.err.contains(line), "{ended:?}");
    }
}

#[test]
fn format_names_the_log_of_an_unknown_cluster_that_its_flag_would_adopt() {
    let (node, other) = (Node::lived("dynamic-stopped"), Node::new());
    other.format(CLUSTER, &["-s"]).assert(0, "");
    node.configure(&format!("log.dirs={},{}", node.root(), other.root()));
    let words = "records a cluster id";
    let refused = node.format(CLUSTER, &["-s"]);
    assert!(!refused.assert(1, "--ignore-formatted").err.contains(words));

    fs::remove_file(node.path("meta.properties")).unwrap();
    let refused = node.format(CLUSTER, &["-s"]);
    refused.assert(1, "--ignore-formatted").assert(1, words);
    node.format(CLUSTER, &["-s", "-g"]).assert(0, words);
}

#[test]
fn stray_folder_is_reported_and_keeps_the_exit_codes() {
    let node = Node::lived("dynamic-stopped");
    let folder = node.path("gone.a-0.5f0c-stray");
    fs::create_dir(&folder).unwrap();
    let text = format!("version: 0\ntopic_id: {CLUSTER}");
    fs::write(folder.join("partition.metadata"), text).unwrap();
    for command in ["fsck", "status"] {
        let ended = output(&[command, node.root()]);
        let words = "1 stray folder: gone.a-0.5f0c-stray. This directory's metadata does not know";
        assert!(ended.out.contains(words), "{ended:?}");
        let plain = Node::lived("dynamic-stopped");
        assert_eq!(ended.code, output(&[command, plain.root()]).code);
    }
}

#[test]
fn format_warns_at_each_level_that_an_older_java_controller_supports() {
    for (option, is_warned) in [
        ("--release-version=3.9", true),
        ("--release-version=4.3", true),
        ("--feature=metadata.version=21", true),
        ("--release-version=4.4-IV0", false),
    ] {
        let ended = Node::new().format(CLUSTER, &["--standalone", option]);
        let has_warning = ended.assert(0, "").err.contains("older than Kafka 4.4");
        assert_eq!(has_warning, is_warned, "{option}: {ended:?}");
    }
}

#[test]
fn format_warns_of_an_initial_port_that_the_listener_does_not_have() {
    for is_wrong in [false, true] {
        let node = Node::new();
        let port = node.port - u16::from(is_wrong);
        let voters = format!("1@localhost:{port}:{CLUSTER}");
        let ended = node.format(CLUSTER, &["--initial-controllers", &voters]);
        let words = format!("gives node 1 the port {port}");
        assert_eq!(ended.assert(0, "").err.contains(&words), is_wrong);
    }
}
