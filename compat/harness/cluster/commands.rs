//! Runs clients, Kafka's tools and kraftd's commands against a cluster.

use std::process::Command;

use serde_json::Value;

use super::{CONTROLLER, Cluster};
use crate::harness::{Ended, http_get, kraftd, run, shell, tool_script};

impl Cluster {
    /// Runs a job of the driver whose first argument is the address of the brokers.
    pub(crate) fn try_job(&mut self, name: &str, args: &[&str]) -> Result<Vec<String>, String> {
        let address = self.bootstrap();
        self.driver.try_job(&[&[name, &address], args].concat())
    }

    #[track_caller]
    pub(crate) fn job(&mut self, name: &str, args: &[&str]) -> Vec<String> {
        let lines = self.try_job(name, args);
        lines.unwrap_or_else(|error| panic!("{name} {args:?}: {error}"))
    }

    /// Creates a topic with these lists of replicas.
    #[track_caller]
    pub(crate) fn create(&mut self, topic: &str, replicas: &str, settings: &[&str]) {
        self.job("create-assigned", &[&[topic, replicas], settings].concat());
    }

    /// Runs one of Kafka's tools at the brokers. It must succeed; returns its output.
    #[track_caller]
    pub(crate) fn tool(&mut self, main: &str, args: &[&str]) -> String {
        self.tool_at(["--bootstrap-server", &self.bootstrap()], main, args)
    }

    #[track_caller]
    pub(crate) fn tool_at(&mut self, place: [&str; 2], main: &str, args: &[&str]) -> String {
        let output = self.driver.tool(main, &[&place, args].concat());
        assert_eq!(output.code, 0, "{main} {args:?}: {output:?}");
        output.out.join("\n")
    }

    /// Sets a key with `kafka-configs.sh` at the controllers.
    #[track_caller]
    pub(crate) fn set_config(&mut self, entity: &str, setting: &str) {
        let words = format!("--alter {entity} --add-config {setting}");
        let place = ["--bootstrap-controller", &self.controller_addresses()];
        let main = "org.apache.kafka.tools.ConfigCommand";
        self.tool_at(place, main, &Vec::from_iter(words.split(' ')));
    }

    /// A command of kraftd that asks the controllers, in a secure cluster as `admin`.
    pub(crate) fn command(&self, words: &[&str]) -> Command {
        let mut command = kraftd();
        command.args(words);
        command.args(["--bootstrap-controller", &self.controller_addresses()]);
        if self.security.is_some() {
            // Writing the file again would disturb a command that runs.
            let login = self.path("admin.properties");
            command.arg("--command-config").arg(login);
        }
        command
    }

    #[track_caller]
    pub(crate) fn kraftd(&self, words: &[&str]) -> Ended {
        run(&mut self.command(words))
    }

    /// The output of a command with `--json`, or null.
    pub(crate) fn document(&self, words: &[&str]) -> Value {
        let ended = run(self.command(words).arg("--json"));
        ended.out.parse().unwrap_or_default()
    }

    /// Runs a script that finds `kraftd` and Kafka's scripts, in the cluster's directory.
    pub(crate) fn try_sh(&self, script: &str, variables: &[(&str, &str)]) -> Ended {
        let mut shell = shell(self.dir.path(), tool_script);
        run(shell.arg(script).envs(variables.iter().copied()))
    }

    /// The same for a script that must succeed; returns its output.
    #[track_caller]
    pub(crate) fn sh(&self, script: &str, variables: &[(&str, &str)]) -> String {
        let ended = self.try_sh(script, variables);
        assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
        ended.out
    }

    /// The status and the body of a route of the first controller.
    #[track_caller]
    pub(crate) fn http(&self, path: &str) -> (u16, String) {
        http_get(self.http_port(CONTROLLER), path).expect("a response")
    }
}
