//! A cluster, and the shell in which its operator runs the guide's commands.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::blocks::SAVE_PROFILE;
use crate::harness::{
    Block, Builder, CLUSTER_ID, Cluster, Ended, GuideShell, Kind, Roles, Voters, extends_cluster,
    release, until_ok,
};

/// For a machine that is busy with other tests.
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);
/// The broker of a cluster that has only one.
pub(super) const BROKER: i32 = 9;
pub(super) const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// kraftd controllers that serve HTTP, and Java brokers.
pub(super) fn nodes(quorum: Voters, controllers: &[i32], brokers: &[i32]) -> Builder {
    Builder::new(quorum)
        .nodes(Roles::Controller, Kind::Kraftd, controllers)
        .brokers(release(), brokers)
        .http()
        .broker_lines(&[
            "auto.create.topics.enable=false",
            "offsets.topic.num.partitions=1",
            // The default takes almost half of the heap of a test's JVM.
            "log.cleaner.dedupe.buffer.size=2097152",
        ])
}

#[track_caller]
pub(super) fn assert_says(output: &str, words: &str) {
    assert!(output.contains(words), "no {words:?} in:\n{output}");
}

pub(super) struct Operator {
    pub(super) cluster: Cluster,
    /// The controllers that the shell knows.
    listed: Vec<i32>,
    /// The variables of a procedure. They override those that every page has.
    variables: BTreeMap<&'static str, OsString>,
    has_profile: bool,
}

extends_cluster!(Operator);

impl Operator {
    /// Nothing is formatted or runs yet.
    pub(super) fn new(nodes: Builder) -> Self {
        let cluster = nodes.build();
        Self {
            listed: cluster.controllers(),
            cluster,
            variables: BTreeMap::new(),
            has_profile: false,
        }
    }

    /// Formats and starts all nodes.
    #[track_caller]
    pub(super) fn launch(nodes: Builder) -> Self {
        let mut operator = Self::new(nodes);
        operator.cluster.launch_nodes(&operator.listed);
        operator.launch_brokers(&operator.brokers());
        operator
    }

    /// Formats them with `kraftd format`, whose directories Java must accept, and starts them.
    #[track_caller]
    pub(super) fn launch_brokers(&mut self, ids: &[i32]) {
        for id in ids {
            Kind::Kraftd.format(&self.config(*id), &[]);
        }
        self.start_all(ids);
    }

    /// Names these voters in the shell, and in each file that the cluster writes from now on.
    pub(super) fn list_voters(&mut self, voters: &[i32]) {
        self.listed = voters.to_vec();
        for id in [self.controllers(), self.brokers()].concat() {
            let node = self.node_mut(id);
            node.is_voter = voters.contains(&id);
            node.listed = Some(voters.to_vec());
        }
    }

    /// Starts nodes on the files that a procedure has left. [`Cluster::start`] would replace them.
    #[track_caller]
    pub(super) fn start_on_own_files(&mut self, ids: &[i32]) {
        for id in ids {
            let kind = self.kind(*id);
            let command = self.server_command(*id, kind);
            self.spawn_command(*id, kind, command);
        }
        for id in ids {
            self.until_started(*id);
        }
    }

    /// The node's machine is lost, with its disk.
    pub(super) fn destroy(&mut self, id: i32) {
        self.kill(id);
        fs::remove_dir_all(self.log_dir(id)).expect("a directory");
    }

    /// Sets a variable for all later commands.
    pub(super) fn export(&mut self, name: &'static str, value: impl Into<OsString>) {
        self.variables.insert(name, value.into());
    }

    /// From now on, kraftd's commands find the cluster only through the profile.
    #[track_caller]
    pub(super) fn save_profile(&mut self) -> String {
        self.has_profile = true;
        self.step(self.listed[0], SAVE_PROFILE)
    }

    /// A shell on a node, with the variables of the guide's first page.
    pub(super) fn shell(&self, id: i32) -> GuideShell {
        let controllers = self.quorum_addresses(&self.listed);
        let brokers = self.addresses(&self.started_brokers());
        let mut shell = GuideShell::new(&self.path(""), &controllers, &brokers)
            .with("KRAFTD_PROFILES", self.path("profiles"))
            .with("CLUSTER_ID", CLUSTER_ID)
            .with("ID", id.to_string())
            .with("CONFIG", self.config_path(id))
            .with("DIR", self.log_dir(id));

        if !self.has_profile {
            shell = shell.with("KRAFTD_BOOTSTRAP_CONTROLLER", controllers);
        }
        if self.node(id).http_port.is_some() {
            shell = shell.with("HTTP", self.http_address(id));
        }
        let variables = self.variables.iter();
        variables.fold(shell, |shell, (name, value)| shell.with(name, value))
    }

    /// Runs a script on a node. `out` has both streams, as a terminal shows them.
    #[track_caller]
    pub(super) fn try_run(&self, id: i32, script: &str) -> Ended {
        self.shell(id).run(&format!("exec 2>&1\n{script}"))
    }

    /// The same for a script that must exit with this code. Returns its output.
    #[track_caller]
    pub(super) fn run(&self, id: i32, script: &str, code: i32) -> String {
        let ended = self.try_run(id, script);
        assert_eq!(ended.code, Some(code), "node {id}: {script}\n{}", ended.out);
        ended.out
    }

    /// Runs a block that must succeed on a node.
    #[track_caller]
    pub(super) fn step(&self, id: i32, block: Block) -> String {
        self.failing_step(id, block, 0)
    }

    #[track_caller]
    pub(super) fn failing_step(&self, id: i32, block: Block, code: i32) -> String {
        println!("node {id}: {block}");
        self.run(id, &block.text(), code)
    }

    /// Runs a script that must succeed, on any node.
    #[track_caller]
    pub(super) fn succeed(&self, script: &str) -> String {
        self.run(self.listed[0], script, 0)
    }

    /// The output of a script with any exit code.
    #[track_caller]
    pub(super) fn output(&self, script: &str) -> String {
        self.try_run(self.listed[0], script).out
    }

    #[track_caller]
    pub(super) fn json(&self, script: &str) -> Value {
        let output = self.output(script);
        let document = output.parse();
        document.unwrap_or_else(|error| panic!("{script}: {error}\n{output}"))
    }

    /// Repeats a script that only reads until its output is wanted, and returns that output.
    #[track_caller]
    pub(super) fn until_output(&self, script: &str, is_wanted: impl Fn(&str) -> bool) -> String {
        until_ok(TIMEOUT, || {
            let output = self.output(script);
            if is_wanted(&output) {
                Ok(output)
            } else {
                Err(format!("{script}\n{output}"))
            }
        })
    }

    #[track_caller]
    pub(super) fn until_prints(&self, script: &str, words: &str) -> String {
        self.until_output(script, |output| output.contains(words))
    }

    /// Waits for the verdict of a `kraftd status` with any options.
    #[track_caller]
    pub(super) fn until_healthy(&self, status_command: &str) {
        self.until_output(status_command, |output| output.starts_with("Healthy"));
    }
}
