//! Kafka's command line tools print the same for a cluster of kraftd as for one of Java's
//! controller.
//!
//! `transcripts/*.txt` have the commands in order, with BROKER and CONTROLLER for the addresses.
//! Those after `long` run only in the long form, because they wait for a timeout of the tool.

use std::time::Duration;

use crate::harness::normal::{Normal, difference};
use crate::harness::{Builder, Driver, Kind, SOLE_BROKER, is_full};

const ACLS: &str = include_str!("transcripts/acls.txt");
const LOGGERS: &str = include_str!("transcripts/loggers.txt");
const TOOLS: &str = include_str!("transcripts/tools.txt");

/// Enables authorization. Unauthenticated clients are super users.
const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

/// The class of a tool.
fn class(tool: &str) -> String {
    let name = match tool {
        "acls" => "AclCommand",
        "cluster" => "ClusterTool",
        "configs" => "ConfigCommand",
        "features" => "FeatureCommand",
        "quorum" => "MetadataQuorumCommand",
        "topics" => "TopicCommand",
        other => panic!("unknown tool {other}"),
    };
    format!("org.apache.kafka.tools.{name}")
}

#[runs::in_ci]
fn tools_print_the_same_as_with_java() {
    // Without an authorizer, the ACL tool fails.
    let acls = ACLS.lines().take(7);
    let commands = TOOLS.lines().chain(acls).chain(LOGGERS.lines());
    compare(commands, &[]);
}

#[runs::in_ci]
fn acl_tool_prints_the_same_as_with_java() {
    compare(ACLS.lines(), &AUTHORIZER);
}

/// Runs the commands on clusters with these lines in the configuration of controller and broker.
fn compare(commands: impl Iterator<Item = &'static str>, settings: &[&str]) {
    let runs = |it: &&str| !it.starts_with('#') && (is_full() || !it.starts_with("long "));
    let commands = commands
        .filter(runs)
        .map(|it| it.trim_start_matches("long "));
    let commands: Vec<&str> = commands.collect();
    let java = run(Kind::Java("4.4.0"), &commands, settings, &[]);
    let kraftd = run(Kind::under_test(), &commands, settings, &java);
    let mut differences = String::new();
    for (command, (java, kraftd)) in commands.iter().zip(java.iter().zip(&kraftd)) {
        let difference = difference(java, kraftd);
        if !difference.is_empty() {
            differences += &format!("$ {command}\n{difference}");
        }
    }
    assert!(
        differences.is_empty(),
        "- Java's controller, + kraftd\n{differences}"
    );
}

/// Runs the commands on a new cluster and returns the output of each.
fn run(
    kind: Kind,
    commands: &[&str],
    settings: &[&str],
    expected: &[Vec<String>],
) -> Vec<Vec<String>> {
    let mut cluster = Builder::standalone(kind)
        .sole_broker("4.4.0")
        .lines(settings)
        .controller_lines(&["metadata.max.idle.interval.ms=50"])
        .launch(&[]);
    super::quorum_command::assert_recognized_as_broker(&cluster.bootstrap());
    let mut driver = Driver::start();
    let normal = Normal::new(&cluster)
        .with(
            r"(HighWatermark|MaxFollowerLag|MaxFollowerLagTimeMs|Epoch):(\s*)-?\d+",
            "$1:$2<n>",
        )
        // Offsets, lags and times of the replication table.
        .with(
            r"^(out\| \d+\s+\S+)\s+\d+\s+-?\d+\s+.*?(Leader|Follower|Observer)$",
            "$1 ... $2",
        );
    let mut outputs: Vec<Vec<String>> = Vec::new();
    for command in commands {
        let command = command.replace("BROKER", &cluster.bootstrap());
        let command = command.replace("CONTROLLER", &cluster.controller_addresses());
        let is_read = ["--list", "describe", "list-endpoints"]
            .iter()
            .any(|word| command.contains(word));
        let mut lines = Vec::new();
        // Controllers publish changes after they are acknowledged. A read is repeated until its
        // output equals that of the other cluster or, without one, no longer changes.
        for round in 0..20 {
            let again = output(&mut driver, &command, &normal, is_read);
            let is_final = match expected.get(outputs.len()) {
                Some(expected) => *expected == again,
                None => round > 0 && again == lines,
            };
            lines = again;
            if !is_read || is_final {
                break;
            }
            std::thread::park_timeout(Duration::from_millis(100));
        }
        if !is_read {
            cluster.until_current(&[SOLE_BROKER]);
        }
        outputs.push(lines);
    }
    outputs
}

/// The normalized output of one command, sorted if the tool prints lines in the order of a hash
/// map.
fn output(driver: &mut Driver, command: &str, normal: &Normal, is_sorted: bool) -> Vec<String> {
    let (tool, args) = command.split_once(' ').expect("a tool with arguments");
    let output = driver.tool(&class(tool), &args.split(' ').collect::<Vec<_>>());
    let mut lines = normal.output(&output);
    if tool == "acls" {
        for line in &mut lines {
            *line = line.split_whitespace().collect::<Vec<_>>().join(" ");
        }
    }
    if is_sorted || tool == "acls" {
        lines.sort();
    }
    lines.push(format!("exit| {}", output.code));
    lines
}
