//! Gives the nodes and the clients of a trial their first files.

use std::path::PathBuf;

use super::files::{ADMIN, BROKERS, host, jaas, write};
use super::trial::{Trial, copy};
use crate::harness::security::{GUEST, password};
use crate::harness::stores::{Ca, Store};

impl Trial {
    /// Also adds a value that the files take from another file.
    pub(super) fn with_tls(mut self) -> Self {
        let ca = Ca::new(&self.cluster.path(""), "ca");
        ca.issue(ADMIN);
        for id in BROKERS {
            ca.issue_for(&format!("machine-{id}"), &host(id));
        }
        self.cluster.write("values", "lifetime=123456789\n");
        self.has_tls = true;
        self
    }

    /// The file that the node had first, as a tool for configuration keeps it.
    pub(super) fn first_config(&self, id: i32) -> PathBuf {
        self.cluster.path(&format!("first/{id}.properties"))
    }

    /// Writes a node's first file, and formats its directory.
    pub(super) fn set_up(&mut self, id: i32) {
        let (protocol, nodes) = match self.has_tls {
            true => ("SSL", "User:machine"),
            false => ("PLAINTEXT", "User:ANONYMOUS"),
        };
        let mut lines = vec![
            format!("listener.security.protocol.map=CONTROLLER:{protocol},CLIENT:SASL_PLAINTEXT"),
            format!("super.users={nodes};User:{ADMIN}"),
        ];
        if self.has_tls {
            lines.extend(self.tls_lines(id));
        }
        self.cluster.node_mut(id).lines = lines;
        let [admin, guest] = [ADMIN, GUEST].map(|user| {
            let password = password(user);
            format!("--add-scram=SCRAM-SHA-512=[name={user},password={password}]")
        });
        match self.voters.contains(&id) {
            true => self.cluster.format(id, &[&admin, &guest]),
            false => self.cluster.format(id, &[]),
        }
        copy(&self.cluster.config_path(id), &self.first_config(id));
    }

    /// The line whose value comes from another file.
    pub(super) fn reference(&self) -> String {
        let values = self.cluster.path("values");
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
        Store::Pem.lines(
            &self.cluster.path(&format!("{name}.pem")),
            &self.cluster.path("ca.pem"),
        )
    }

    /// Writes a user's client file for the brokers.
    pub(super) fn broker_login(&self, user: &str) -> PathBuf {
        let lines = [
            "security.protocol=SASL_PLAINTEXT".to_owned(),
            "sasl.mechanism=SCRAM-SHA-512".to_owned(),
            jaas(user),
        ];
        let path = self.cluster.path(&format!("logins/{user}.properties"));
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
