//! The properties file and the directories of each node.

use std::fs;
use std::path::PathBuf;

use super::{CONTROLLER, Cluster, Roles, Voters, joined};
use crate::harness::Platform;
use crate::harness::security::Security;

impl Cluster {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a file, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> String {
        let path = self.path(name);
        fs::write(&path, text).expect("a writable directory");
        path.display().to_string()
    }

    /// The path of a user's client file in a secure cluster.
    pub(crate) fn client_file(&self, user: &str) -> String {
        let security = self.security.as_ref().expect("a secure cluster");
        security.client_file(user).display().to_string()
    }

    pub(crate) fn config_path(&self, id: i32) -> PathBuf {
        self.path(&format!("machine/{id}/server.properties"))
    }

    pub(crate) fn log_dir(&self, id: i32) -> PathBuf {
        self.path(&format!("machine/{id}/data"))
    }

    pub(crate) fn second_log_dir(&self, id: i32) -> PathBuf {
        self.path(&format!("machine/{id}/second"))
    }

    pub(crate) fn metadata_dir(&self, id: i32) -> PathBuf {
        self.log_dir(id).join("__cluster_metadata-0")
    }

    pub(crate) fn directory_id(&self, id: i32) -> String {
        let text = fs::read_to_string(self.log_dir(id).join("meta.properties"));
        let text = text.expect("a formatted directory");
        let mut lines = text.lines();
        let found = lines.find_map(|line| line.strip_prefix("directory.id="));
        found.expect("a directory id").to_owned()
    }

    /// Makes Java check the retention of a tiny log now. The long form waits for its minute.
    pub(crate) fn check_retention(&self) {
        self.write(&format!("machine/{CONTROLLER}/check-retention"), "");
    }

    /// Adds lines to a node's file, for its next start.
    pub(crate) fn add_to(&mut self, id: i32, lines: &str) {
        self.node_mut(id).lines.push(lines.to_owned());
    }

    pub(crate) fn add_to_controllers(&mut self, lines: &str) {
        self.layout.controller_lines.push(lines.to_owned());
    }

    pub(crate) fn add_to_brokers(&mut self, lines: &str) {
        self.layout.broker_lines.push(lines.to_owned());
    }

    /// The line with which a node finds the quorum.
    fn quorum_line(&self, id: i32) -> String {
        let node = self.node(id);
        let listed = |all: Vec<i32>| node.listed.clone().unwrap_or(all);
        if self.voters == Voters::Static && (node.is_voter || node.roles == Roles::Broker) {
            let voters = self.voter_list(&listed(self.ids(|node| node.is_voter)));
            return format!("controller.quorum.voters={voters}");
        }
        let known = self.quorum_addresses(&listed(self.controllers()));
        format!("controller.quorum.bootstrap.servers={known}")
    }

    /// "A minimal file" of docs/configuration.md, with the node's own addresses and directories.
    pub(crate) fn minimal_lines(&self, id: i32) -> Vec<String> {
        let (node, layout, address) = (self.node(id), &self.layout, self.address(id));
        let name = layout.client_listener.unwrap_or("PLAINTEXT");
        let advertised = format!("CONTROLLER://{}", self.quorum_addresses(&[id]));
        let (roles, listeners) = match node.roles {
            Roles::Broker => ("broker", format!("{name}://{address}")),
            Roles::Controller => ("controller", format!("CONTROLLER://{address}")),
            Roles::Combined => (
                "broker,controller",
                format!("{name}://{address},{advertised}"),
            ),
        };
        let is_controller = node.roles == Roles::Controller;
        let mut dirs = self.log_dir(id).display().to_string();
        if layout.has_two_disks && !is_controller {
            dirs += &format!(",{}", self.second_log_dir(id).display());
        }
        let mut lines = vec![
            format!("process.roles={roles}"),
            format!("node.id={id}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners={listeners}"),
            self.quorum_line(id),
            format!("log.dirs={dirs}"),
        ];
        if layout.has_proxies && is_controller {
            lines.push(format!("advertised.listeners={advertised}"));
        }
        if node.http_port.is_some() {
            lines.push(format!("kraftd.http.listener={}", self.http_address(id)));
            // The system tests read the API also in clusters with an authorizer.
            lines.push("kraftd.http.anonymous=all".to_owned());
        }
        lines
    }

    /// Kafka wants three replicas for the offsets of consumers. With fewer brokers no group could
    /// work, and `status` would rightly report that in every system test.
    fn offsets_line(&self) -> Option<String> {
        let brokers = self
            .ids(|node| node.roles != Roles::Controller && !node.is_spare)
            .len();
        (brokers < 3).then(|| format!("offsets.topic.replication.factor={brokers}"))
    }

    /// Writes a node's file, and returns its path.
    pub(crate) fn config(&self, id: i32) -> PathBuf {
        let (node, path) = (self.node(id), self.config_path(id));
        let is_controller = node.roles == Roles::Controller;
        let mut more = match &self.security {
            Some(security) if is_controller => {
                security.controller_lines(id, node.port, node.view_port)
            }
            Some(security) => security.broker_lines(node.port),
            None => Vec::new(),
        };
        more.extend_from_slice(match is_controller {
            true => &self.layout.controller_lines,
            false => &self.layout.broker_lines,
        });
        more.extend_from_slice(&node.lines);
        let more = more.join("\n");
        let mut minimal = self.minimal_lines(id);
        minimal.extend(self.offsets_line().filter(|_| !is_controller));
        // kraftd warns of a key with two values.
        minimal.retain(|line| more.lines().all(|later| key(later) != key(line)));
        let text = format!("{}\n{more}", minimal.join("\n"));
        fs::create_dir_all(path.parent().expect("a folder")).expect("a writable directory");
        let text = match &self.platform {
            Some(platform) if is_controller => platform.controller_file(id, &text, &path),
            Some(platform) => platform.rename(&text),
            None => text,
        };
        fs::write(&path, text + "\n").expect("a writable directory");
        path
    }

    /// The option of `format` that says which nodes vote.
    pub(crate) fn voters_option(&self, id: i32, voters: &[i32]) -> Option<String> {
        let entry = |id| format!("{}:kraftdCompatNode{id:05}w", self.voter_list(&[id]));
        let node = self.node(id);
        match self.voters {
            _ if node.roles == Roles::Broker => None,
            _ if !node.is_voter => Some("--no-initial-controllers".to_owned()),
            Voters::Static => None,
            Voters::Dynamic if self.layout.is_standalone => Some("--standalone".to_owned()),
            Voters::Dynamic => Some(format!("--initial-controllers={}", joined(voters, entry))),
        }
    }

    /// Formats a node's directories with the tool of its kind.
    #[track_caller]
    pub(crate) fn format(&self, id: i32, more: &[&str]) {
        let voters = self.ids(|node| node.is_voter);
        let mut options = Vec::from_iter(self.voters_option(id, &voters));
        if self.node(id).roles == Roles::Controller {
            if let Some(Platform::Strimzi(_)) = self.platform {
                // Its start script formats.
                return;
            }
            options.extend(self.security.iter().flat_map(Security::format_arguments));
        }
        let mut options = Vec::from_iter(options.iter().map(String::as_str));
        options.extend(more);
        self.kind(id).format(&self.config(id), &options);
    }

    /// Gives a stopped node empty, formatted disks.
    #[track_caller]
    pub(crate) fn wipe(&mut self, id: i32) {
        assert!(!self.runs(id), "its files are in use");
        fs::remove_dir_all(self.log_dir(id)).expect("a directory");
        if self.second_log_dir(id).exists() {
            fs::remove_dir_all(self.second_log_dir(id)).expect("a directory");
        }
        self.format(id, &[]);
    }
}

fn key(line: &str) -> Option<&str> {
    line.split('=').next()
}
