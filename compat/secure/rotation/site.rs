//! A cluster with client certificates, SCRAM and ACLs, and an operator who follows
//! `docs/guide/rotation.md` on it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::harness::security::{HARNESS, Protocol, USERS};
use crate::harness::stores::Ca;
use crate::harness::{
    Block, Builder, Cluster, GuideShell, Kind, Release, Voters, block, extends_cluster, finding,
    phrase, until, until_status,
};

const PAGE: &str = "rotation.md";
pub(super) const CAN_STOP: Block = block(PAGE, "# Rotate credentials", 0);
pub(super) const UNTIL_HEALTHY: Block = block(PAGE, "# Rotate credentials", 1);
const REPLACE_STORE: Block = block(PAGE, "Change the CA", 0);
const SET_PASSWORD: Block = block(PAGE, "Rotate a SCRAM password", 0);
pub(super) const RETIRE_PASSWORD: Block = block(PAGE, "Rotate a SCRAM password", 1);
pub(super) const UNTIL_PROTECTED: Block = block(PAGE, "Rotate the password of a client config", 0);
const SAVE_PROFILE: Block = block("first-look.md", "Save a profile", 0);

pub(super) const CHECK: &str = "credentials-outdated";
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const RELOADED: &str = phrase("Reloaded the certificates of listener");
/// The operator's own user, and the one with which the controllers query the brokers.
pub(super) const OPERATOR: &str = "operator";
pub(super) const QUERIER: &str = "kraftd";

/// The CAs in a truststore.
#[derive(Clone, Copy)]
pub(super) enum Trusted {
    Old,
    Both,
    New,
}

pub(super) struct Site {
    cluster: Cluster,
    /// It has the name of the old CA, as is common, so only its key tells it apart.
    new_ca: Ca,
    old_ca_text: String,
    pub(super) broker_restarts: usize,
}

extends_cluster!(Site);

impl Site {
    /// Starts three kraftd voters and these brokers, all with certificates from the old CA.
    pub(super) fn launch(brokers: &[(i32, Release)], trusted: Trusted) -> Self {
        let mut builder = Builder::quorum(Voters::Static, &[Kind::Kraftd; 3])
            .without_proxies()
            .default_timeouts();
        for (id, release) in brokers {
            builder = builder.brokers(release, &[*id]);
        }
        let cluster = builder.secured(Protocol::Scram).build();

        fs::create_dir(cluster.path("new")).expect("a writable directory");
        let mut site = Self {
            new_ca: Ca::new(&cluster.path("new"), "ca"),
            old_ca_text: fs::read_to_string(cluster.path("ca.pem")).expect("a certificate"),
            cluster,
            broker_restarts: 0,
        };
        site.configure(trusted);

        let oldest = brokers.iter().map(|(_, release)| *release).min();
        let (version, _) = oldest.and_then(|it| it.rsplit_once('.')).expect("a broker");
        let users =
            [OPERATOR, QUERIER].map(|it| format!("SCRAM-SHA-512=[name={it},password=first]"));
        let users = ["--add-scram", &users[0], "--add-scram", &users[1]];
        site.cluster
            .launch(&[&["--release-version", version][..], &users].concat());
        site.save_profile();
        site
    }

    /// Gives each node its own keystore and truststore, and writes the client configs.
    fn configure(&mut self, trusted: Trusted) {
        // The harness's clients do not reload, so they know the new CA from the start.
        self.write("ca.pem", &self.truststore_text(Trusted::Both));

        for id in self.nodes() {
            let truststore = self.write(&format!("trust-{id}.pem"), &self.truststore_text(trusted));
            let keystore = self.keystore(id);
            fs::copy(self.path(&format!("{}.pem", self.user(id))), &keystore).expect("a keystore");

            let mut lines = vec!["listener.name.controller.ssl.client.auth=required".to_owned()];
            let is_broker = self.brokers().contains(&id);
            for listener in ["controller", "clients"]
                .iter()
                .take(1 + usize::from(is_broker))
            {
                let prefix = format!("listener.name.{listener}.ssl");
                lines.push(format!("{prefix}.truststore.location={truststore}"));
                lines.push(format!("{prefix}.keystore.location={}", keystore.display()));
            }
            if !is_broker {
                let file = self.write_querier_config(id, "first");
                lines.push(format!("kraftd.broker.client.config={file}"));
                lines.push("kraftd.broker.client.listener=CLIENTS".to_owned());
            }
            self.add_to(id, &lines.join("\n"));
        }

        self.set_super_users(&[]);
        self.write_operator_config("first");
    }

    pub(super) fn nodes(&self) -> Vec<i32> {
        [self.brokers(), self.controllers()].concat()
    }

    /// The first user of a node, which is also the name in its certificate.
    pub(super) fn user(&self, id: i32) -> String {
        if self.brokers().contains(&id) {
            "broker".to_owned()
        } else {
            format!("controller-{id}")
        }
    }

    fn keystore(&self, id: i32) -> PathBuf {
        self.path(&format!("key-{id}.pem"))
    }

    fn truststore_text(&self, trusted: Trusted) -> String {
        let new = fs::read_to_string(self.new_ca.certificate()).expect("a certificate");
        match trusted {
            Trusted::Old => self.old_ca_text.clone(),
            Trusted::Both => format!("{}{new}", self.old_ca_text),
            Trusted::New => new,
        }
    }

    fn client_config(user: &str, password: &str, truststore: &Path) -> String {
        format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
             sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{password}\";\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n",
            truststore.display()
        )
    }

    /// Writes the `kraftd.broker.client.config` of a controller, and returns its path.
    pub(super) fn write_querier_config(&self, id: i32, password: &str) -> String {
        let truststore = self.path(&format!("trust-{id}.pem"));
        let text = Self::client_config(QUERIER, password, &truststore);
        self.write(&format!("querier-{id}.properties"), &text)
    }

    /// The operator's certificate is from the new CA as soon as `operator.pem` is replaced.
    pub(super) fn write_operator_config(&self, password: &str) {
        let keystore = self.path("operator.pem");
        if !keystore.exists() {
            fs::copy(self.path("admin.pem"), &keystore).expect("a keystore");
        }
        let text = Self::client_config(OPERATOR, password, &self.path("ca.pem"));
        let keys = format!(
            "ssl.keystore.type=PEM\nssl.keystore.location={}",
            keystore.display()
        );
        self.write("operator.properties", &(text + &keys));
    }

    /// For the next start of each node.
    pub(super) fn set_super_users(&mut self, more: &[&str]) {
        let users = [&USERS[..], &[HARNESS, OPERATOR, QUERIER], more].concat();
        let users = Vec::from_iter(users.iter().map(|user| format!("User:{user}")));
        for id in self.nodes() {
            self.add_to(id, &format!("super.users={}", users.join(";")));
        }
    }

    /// Changes the user of a node for its next start, on all of its listeners.
    pub(super) fn set_jaas(&mut self, id: i32, user: &str, password: &str) {
        let entry = format!("{SCRAM} username=\"{user}\" password=\"{password}\";");
        let is_broker = self.brokers().contains(&id);
        for listener in ["controller", "clients"]
            .iter()
            .take(1 + usize::from(is_broker))
        {
            let key = format!("listener.name.{listener}.scram-sha-512.sasl.jaas.config");
            self.add_to(id, &format!("{key}={entry}"));
        }
    }

    fn shell(&self, variables: &[(&str, &str)]) -> GuideShell {
        let client_config = self.path("operator.properties");
        GuideShell::new(
            &self.path(""),
            &self.controller_addresses(),
            &self.bootstrap(),
        )
        .with("CONTROLLER_CLIENT_CONFIG", &client_config)
        .with("BROKER_CLIENT_CONFIG", &client_config)
        .with("KRAFTD_PROFILES", self.path("profiles"))
        .with_all(variables)
    }

    /// Runs a block of the guide, which must succeed.
    #[track_caller]
    pub(super) fn follow(&self, block: Block, variables: &[(&str, &str)]) {
        let ended = self.shell(variables).run(&block.text());
        assert_eq!(ended.code, Some(0), "{}{ended:?}", block.text());
    }

    /// The block ends with a `status`, which need not be healthy just after a start. It is unknown
    /// while a broker lacks a new password.
    #[track_caller]
    pub(super) fn save_profile(&self) {
        let ended = self.shell(&[]).run(&SAVE_PROFILE.text());
        assert!(matches!(ended.code, Some(0 | 2 | 3)), "{ended:?}");
    }

    /// The output of a command with `--json`.
    pub(super) fn output_of(&self, words: &str) -> String {
        self.shell(&[]).run(&format!("kraftd {words} --json")).out
    }

    fn ask(&self, words: &str) -> Value {
        self.output_of(words).parse().unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn set_password(&self, user: &str, password: &str) {
        self.follow(SET_PASSWORD, &[("NEW_USER", user), ("SECRET", password)]);
    }

    /// Repeats the command, as the guide says, until it reaches a broker that can forward it.
    #[track_caller]
    pub(super) fn restore_password(&self, user: &str, password: &str) {
        let shell = self.shell(&[("NEW_USER", user), ("SECRET", password)]);
        until("a broker forwards the password", 3 * TIMEOUT, || {
            let ended = shell.run(&SET_PASSWORD.text());
            let is_set = ended.code == Some(0);
            let is_unforwarded = ended.err.contains("UnknownServerException");
            assert!(is_set || is_unforwarded, "{ended:?}");
            is_set
        });
    }

    /// The guide advises against this.
    #[track_caller]
    pub(super) fn delete_user(&self, user: &str) {
        let script = format!(
            "kafka-configs.sh --bootstrap-server $BROKER --command-config $BROKER_CLIENT_CONFIG \
             --alter --entity-type users --entity-name {user} --delete-config SCRAM-SHA-512"
        );
        let ended = self.shell(&[]).run(&script);
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    #[track_caller]
    fn replace_store(&self, store: &Path, new_store: &Path) {
        let paths = [store, new_store].map(|path| path.display().to_string());
        let variables = [("STORE", &*paths[0]), ("NEW_STORE", &*paths[1])];
        self.follow(REPLACE_STORE, &variables);
    }

    /// Replaces a store of a node. If that is a controller, waits until it has reloaded the store.
    #[track_caller]
    fn replace_store_of(&self, id: i32, store: &Path, new_store: &Path) {
        let reloads = || self[id].lines_with(&format!("{RELOADED} CONTROLLER")).len();
        let before = reloads();
        self.replace_store(store, new_store);
        if self.controllers().contains(&id) {
            until("the reload", TIMEOUT, || reloads() > before);
        }
    }

    #[track_caller]
    pub(super) fn trust(&self, id: i32, trusted: Trusted) {
        let new_store = self.write("prepared.pem", &self.truststore_text(trusted));
        self.replace_store_of(
            id,
            &self.path(&format!("trust-{id}.pem")),
            Path::new(&new_store),
        );
    }

    /// Gives a node a certificate from the new CA.
    #[track_caller]
    pub(super) fn renew(&self, id: i32) {
        self.replace_store_of(id, &self.keystore(id), &self.new_ca.issue(&self.user(id)));
    }

    #[track_caller]
    pub(super) fn renew_operator(&self) {
        self.replace_store(&self.path("operator.pem"), &self.new_ca.issue("admin"));
    }

    /// Restarts the nodes as the guide says: each after `can-stop`, and the leader last.
    #[track_caller]
    pub(super) fn roll(&mut self, ids: &[i32]) {
        let leader = self.leader();
        let mut ids = ids.to_vec();
        ids.sort_by_key(|id| *id == leader);

        for id in ids {
            self.follow(CAN_STOP, &[("ID", &id.to_string())]);
            self.restart(id);
            self.broker_restarts += usize::from(self.brokers().contains(&id));
        }
    }

    /// Waits until `status` is degraded, and has the finding with these words.
    #[track_caller]
    pub(super) fn until_reported(&self, words: &str) {
        let has_words = |status: &Value| {
            let mut found = crate::harness::findings(status, CHECK);
            found.any(|found| found["text"].to_string().contains(words))
        };
        let is_reported = |status: &Value| has_words(status) && status["verdict"] == "degraded";
        until_status(TIMEOUT, || self.ask("status"), is_reported);
    }

    #[track_caller]
    pub(super) fn until_unreported(&self) {
        let is_clear =
            |status: &Value| status["verdict"].is_string() && finding(status, CHECK).is_none();
        until_status(TIMEOUT, || self.ask("status"), is_clear);
    }

    /// Waits until `can-stop` gives this answer, and returns its text. Just after a restart, the
    /// answer can be another one.
    #[track_caller]
    pub(super) fn until_answer(&self, id: i32, answer: &str) -> String {
        let read = || self.ask(&format!("can-stop --node {id} --allow-unavoidable"));
        until_status(TIMEOUT, read, |found| found["answer"] == answer)["text"].to_string()
    }
}
