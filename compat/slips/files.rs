//! The addresses and the first files of a cluster. Clients log in with SCRAM, and all nodes have
//! the authorizer.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::harness::security::password;
use crate::harness::stores::{Ca, Store};
use crate::harness::{Voters, free_port};

/// The ids of brokers and combined nodes.
pub(super) const BROKERS: [i32; 3] = [1, 2, 3];
/// The ids of separate controllers. Controller 11 shares the machine of broker 1, and so on.
pub(super) const CONTROLLERS: [i32; 3] = [11, 12, 13];
pub(super) const ADMIN: &str = "admin";
pub(super) const METADATA: &str = "__cluster_metadata-0";

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
/// Short timeouts and few threads, and three defaults for topics.
const COMMON: [&str; 13] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "auto.create.topics.enable=false",
    "broker.heartbeat.interval.ms=250",
    "broker.session.timeout.ms=5000",
    "log.cleaner.dedupe.buffer.size=2097152",
    "log.index.size.max.bytes=4096",
    // The retention deletes a restored segment whose time index is wrong.
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=250",
    "num.io.threads=2",
    "num.network.threads=1",
    "num.partitions=2",
    "log.retention.hours=999",
    "message.max.bytes=2000000",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Roles {
    Broker,
    Controller,
    Combined,
}

struct Ports {
    client: u16,
    controller: u16,
    http: u16,
}

/// Dropping it removes all files.
pub(super) struct Files {
    pub(super) quorum: Voters,
    /// With mutual TLS on the controller listener, and a key store for each machine.
    has_tls: bool,
    ports: BTreeMap<i32, Ports>,
    dir: TempDir,
}

/// Each machine is a loopback address.
fn host(id: i32) -> String {
    format!("127.0.0.{}", id % 10)
}

pub(super) fn write(path: &Path, lines: &[String]) {
    fs::create_dir_all(path.parent().expect("a folder")).expect("a writable directory");
    fs::write(path, lines.join("\n") + "\n").expect("a writable directory");
}

impl Files {
    pub(super) fn new(quorum: Voters) -> Self {
        let ports = |id| {
            let [client, controller, http] = [(); 3].map(|()| free_port());
            let ports = Ports {
                client,
                controller,
                http,
            };
            (id, ports)
        };
        Self {
            quorum,
            has_tls: false,
            ports: BROKERS.into_iter().chain(CONTROLLERS).map(ports).collect(),
            dir: TempDir::with_prefix("kraftd-slips-").expect("a temporary directory"),
        }
    }

    /// Also adds a value that the files take from another file.
    pub(super) fn with_tls(mut self) -> Self {
        let ca = Ca::new(self.dir.path(), "ca");
        ca.issue(ADMIN);
        for id in BROKERS {
            ca.issue_for(&format!("machine-{id}"), &host(id));
        }
        write(&self.path("values"), &["lifetime=123456789".to_owned()]);
        self.has_tls = true;
        self
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn config(&self, id: i32) -> PathBuf {
        self.path(&format!("machine/{id}/server.properties"))
    }

    /// The file that the node had first, as a tool for configuration keeps it.
    pub(super) fn first_config(&self, id: i32) -> PathBuf {
        self.path(&format!("first/{id}.properties"))
    }

    /// A node's only log directory.
    pub(super) fn dir(&self, id: i32) -> PathBuf {
        self.path(&format!("machine/{id}/data"))
    }

    pub(super) fn http_port(&self, id: i32) -> u16 {
        self.ports[&id].http
    }

    pub(super) fn http_address(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.http_port(id))
    }

    pub(super) fn client_addresses(&self, ids: &[i32]) -> String {
        let address = |id: &i32| format!("{}:{}", host(*id), self.ports[id].client);
        Vec::from_iter(ids.iter().map(address)).join(",")
    }

    pub(super) fn controller_addresses(&self, ids: &[i32]) -> String {
        let address = |id: &i32| format!("{}:{}", host(*id), self.ports[id].controller);
        Vec::from_iter(ids.iter().map(address)).join(",")
    }

    /// As `ID@HOST:PORT,...`.
    pub(super) fn voters(&self, ids: &[i32]) -> String {
        let voter = |id: &i32| format!("{id}@{}", self.controller_addresses(&[*id]));
        Vec::from_iter(ids.iter().map(voter)).join(",")
    }

    /// "A minimal file" of docs/configuration.md, with HTTP, for any roles.
    pub(super) fn minimal_lines(&self, id: i32, roles: Roles, voters: &[i32]) -> Vec<String> {
        let client = format!("CLIENT://{}", self.client_addresses(&[id]));
        let controller = format!("CONTROLLER://{}", self.controller_addresses(&[id]));
        let (names, listeners) = match roles {
            Roles::Broker => ("broker", client),
            Roles::Controller => ("controller", controller),
            Roles::Combined => ("broker,controller", format!("{client},{controller}")),
        };
        let quorum = match self.quorum {
            Voters::Static => format!("voters={}", self.voters(voters)),
            Voters::Dynamic => format!("bootstrap.servers={}", self.controller_addresses(voters)),
        };
        let mut lines = vec![
            format!("process.roles={names}"),
            format!("node.id={id}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners={listeners}"),
            format!("controller.quorum.{quorum}"),
            format!("log.dirs={}", self.dir(id).display()),
        ];
        if roles == Roles::Controller {
            lines.push(format!("kraftd.http.listener={}", self.http_address(id)));
        }
        lines
    }

    /// Writes a node's complete file.
    pub(super) fn write_config(&self, id: i32, roles: Roles, voters: &[i32]) {
        let mut lines = self.minimal_lines(id, roles, voters);
        lines.extend(COMMON.map(String::from));
        let (protocol, nodes) = match self.has_tls {
            true => ("SSL", "User:machine"),
            false => ("PLAINTEXT", "User:ANONYMOUS"),
        };
        lines.extend([
            format!("listener.security.protocol.map=CONTROLLER:{protocol},CLIENT:SASL_PLAINTEXT"),
            format!("super.users={nodes};User:{ADMIN}"),
        ]);
        if roles != Roles::Controller {
            let login = jaas(ADMIN);
            lines.extend([
                "inter.broker.listener.name=CLIENT".to_owned(),
                "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
                "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512".to_owned(),
                format!("listener.name.client.scram-sha-512.{login}"),
            ]);
        }
        if self.has_tls {
            lines.extend(self.tls_lines(id));
        }
        write(&self.config(id), &lines);
        write(&self.first_config(id), &lines);
    }

    /// The line whose value comes from another file.
    pub(super) fn reference(&self) -> String {
        let values = self.path("values");
        let key = "delegation.token.max.lifetime.ms";
        format!("{key}=${{file:{}:lifetime}}", values.display())
    }

    fn tls_lines(&self, id: i32) -> Vec<String> {
        let mut listener = self.store_lines(&format!("machine-{}", id % 10));
        listener.push("ssl.client.auth=required".to_owned());
        listener.push("ssl.principal.mapping.rules=RULE:^CN=([a-z]*).*$/$1/".to_owned());
        let prefixed = |line| format!("listener.name.controller.{line}");
        let mut lines = Vec::from_iter(listener.iter().map(prefixed));
        let provider = "org.apache.kafka.common.config.provider.FileConfigProvider";
        lines.extend([
            "config.providers=file".to_owned(),
            format!("config.providers.file.class={provider}"),
            self.reference(),
            "default.replication.factor=3".to_owned(),
            "log.message.timestamp.type=LogAppendTime".to_owned(),
        ]);
        lines
    }

    fn store_lines(&self, name: &str) -> Vec<String> {
        Store::Pem.lines(&self.path(&format!("{name}.pem")), &self.path("ca.pem"))
    }

    /// Writes a user's client file for the brokers.
    pub(super) fn broker_login(&self, user: &str) -> PathBuf {
        let lines = [
            "security.protocol=SASL_PLAINTEXT".to_owned(),
            "sasl.mechanism=SCRAM-SHA-512".to_owned(),
            jaas(user),
        ];
        let path = self.path(&format!("logins/{user}.properties"));
        write(&path, &lines);
        path
    }

    /// The administrator's client settings for the controllers.
    pub(super) fn controller_login_lines(&self) -> Vec<String> {
        match self.has_tls {
            true => [
                self.store_lines(ADMIN),
                vec!["security.protocol=SSL".to_owned()],
            ]
            .concat(),
            false => Vec::new(),
        }
    }
}

fn jaas(user: &str) -> String {
    let password = password(user);
    format!("sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{password}\";")
}
