//! Audit records in a mixed quorum: they name the client, and Java's nodes and tools accept them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::Loaded;
use crate::harness::{Driver, Kind, Server, kraftd, run, until};

/// Turns the records on; Java ignores the key.
pub(crate) const AUDIT_RECORDS: &str = "kraftd.audit.records=true";
/// This shell supports levels up to 4.3-IV0.
const SHELL: &str = "shell-4.3.1";
const OBSERVER: &str = "observer";
const TIMEOUT: Duration = Duration::from_secs(60);

/// A created topic.
#[derive(Debug)]
struct Creation {
    epoch: i32,
    name: String,
    /// The fields of the audit record directly before it, or null.
    audit: Value,
}

/// The topics in the log of a directory, whose node may run.
fn creations(dir: &Path) -> Vec<Creation> {
    let dump = run(kraftd().args(["dump", "--json"]).arg(dir));
    let mut found = Vec::new();
    for batch in dump.out.lines().flat_map(str::parse::<Value>) {
        let in_log = batch["file"]
            .as_str()
            .is_some_and(|it| it.ends_with(".log"));
        let mut audit = Value::Null;
        for record in batch["records"].as_array().into_iter().flatten() {
            if in_log && record["type"] == "TOPIC_RECORD" {
                let epoch = batch["partitionLeaderEpoch"].as_i64().expect("an epoch");
                found.push(Creation {
                    epoch: epoch.try_into().expect("an epoch"),
                    name: record["data"]["name"].as_str().expect("a name").to_owned(),
                    audit,
                });
            }
            audit = match record["type"] == "NO_OP_RECORD" && record["data"]["records"].is_u64() {
                true => record["data"].clone(),
                false => Value::Null,
            };
        }
    }
    found
}

impl Loaded {
    /// Starts `kraftd observe`.
    pub(super) fn observe(&mut self) -> Server {
        let mut command = self.command(&["observe", "--http=off"]);
        let server = Server::start(OBSERVER, command.arg("--dir").arg(self.path(OBSERVER)));
        until("the observer has a topic", TIMEOUT, || {
            !creations(&self.path(OBSERVER)).is_empty()
        });
        server
    }

    /// Checks the observer's log after the failovers. Java's controller, if there is one, leads
    /// after audit records were written.
    #[track_caller]
    pub(super) fn expect_audited_on_observer(&mut self, kinds: &[Kind]) {
        let dir = self.path(OBSERVER);
        let audited = self.expect_audited(&dir, "User:ANONYMOUS");
        let java = kinds.iter().find(|kind| **kind != Kind::Kraftd);
        if let (Some(java), Some(first)) = (java, audited.first()) {
            let mut later = self.leaders.range(first.epoch..);
            if !later.any(|(_, id)| self.kind(*id) == *java) {
                self.until_leads(*java);
            }
        }
        if kinds.contains(&Kind::Java("3.9.2")) {
            self.expect_shown_by_shell(&audited);
        }
    }

    /// Checks that exactly the topics that kraftd created name this principal. Returns those.
    #[track_caller]
    fn expect_audited(&mut self, dir: &Path, principal: &str) -> Vec<Creation> {
        if Kind::under_test() != Kind::Kraftd {
            return Vec::new();
        }
        let epoch = self.until_led(&[]).epoch;
        let mut all = Vec::new();
        until("the log has a topic of the newest epoch", TIMEOUT, || {
            all = creations(dir);
            all.last().is_some_and(|it| it.epoch >= epoch)
        });
        for it in &all {
            if let Some(leader) = self.leaders.get(&it.epoch) {
                let is_kraftd = self.kind(*leader) == Kind::Kraftd;
                assert_eq!(it.audit.is_object(), is_kraftd, "{it:?}");
            }
        }
        let count = all.len();
        all.retain(|it| it.audit.is_object());
        for it in &all {
            let fields = ["principal", "address", "request"].map(|key| it.audit[key].clone());
            assert_eq!(fields, [principal, "127.0.0.1", "CreateTopics"], "{it:?}");
        }
        let is_before_failover = all.first().is_some_and(|it| it.epoch < epoch);
        assert!(is_before_failover, "epoch {epoch}: {all:?}");
        eprintln!("{} of {count} topics name {principal}", all.len());
        all
    }

    /// Checks that a controller's log names the client behind the broker.
    #[track_caller]
    pub(crate) fn expect_audited_on(&mut self, id: i32, principal: &str) {
        self.expect_audited(&self.log_dir(id), principal);
    }

    /// `kafka-metadata-shell` reads a copy of the first controller's log.
    #[track_caller]
    fn expect_shown_by_shell(&mut self, topics: &[Creation]) {
        let name = "00000000000000000000.log";
        let copies = self.path("shell").join("__cluster_metadata-0");
        fs::create_dir_all(&copies).expect("a writable directory");
        let (log, copy) = (self.metadata_dir(1).join(name), copies.join(name));
        self.until_caught_up();
        fs::copy(log, &copy).expect("a writable directory");
        let tree = Driver::start_on(SHELL, "").job(&["shell", &copy.display().to_string()]);
        let nodes: BTreeSet<&str> = tree.iter().map(|line| line.trim()).collect();
        for topic in topics {
            assert!(nodes.contains(&*format!("{}:", topic.name)), "{topic:?}");
        }
    }
}
