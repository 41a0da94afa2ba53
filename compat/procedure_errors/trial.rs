//! An operator's trial of a procedure: starts that can fail, and a journal of all actions.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use rustix::process::Signal;

use super::files::{ADMIN, BROKERS, CONTROLLERS, SHORT_TIMEOUTS, nodes, write};
use super::record::{Answer, Record};
use crate::harness::{
    Block, CLUSTER_ID, Cluster, GuideShell, JAVA_STARTED, Kind, Roles, Server, Timeout, Voters,
    block, http_get, phrase, release, run, test_name, within,
};

/// A Java broker that finds no quorum ends earlier by itself.
const START_MAX: Duration = Duration::from_secs(180);
/// The guide allows 30 s for the last combined node.
const STOP_MAX: Duration = Duration::from_secs(15);
/// A finding that lasts so long is no passing effect of an election or a start.
const SETTLE_MAX: Duration = Duration::from_secs(15);

const SAVE_PROFILE: Block = block("first-look.md", "Save a profile", 0);

pub(super) fn java() -> Kind {
    Kind::Java(release())
}

pub(super) struct Trial {
    pub(super) brokers: Vec<i32>,
    /// The voters that the operator means the cluster to have.
    pub(super) voters: Vec<i32>,
    /// The acknowledged messages of each topic.
    pub(super) messages: BTreeMap<String, Vec<String>>,
    pub(super) record: Record,
    /// With mutual TLS on the controller listener, and a key store for each machine.
    pub(super) has_tls: bool,
    pub(super) cluster: Cluster,
}

impl Trial {
    pub(super) fn combined(size: usize, quorum: Voters) -> Self {
        let ids = &BROKERS[..size];
        Self::new(
            nodes(quorum, Roles::Combined, Kind::Kraftd, ids, &SHORT_TIMEOUTS),
            ids,
            ids,
        )
    }

    /// Separate controllers and one broker.
    pub(super) fn separate(kind: Kind, size: usize, quorum: Voters) -> Self {
        let ids = &CONTROLLERS[..size];
        Self::new(
            nodes(quorum, Roles::Broker, kind, ids, &SHORT_TIMEOUTS),
            &BROKERS[..1],
            ids,
        )
    }

    /// Three Java controllers and three brokers, with Kafka's default timeouts.
    pub(super) fn of_six_java_nodes() -> Self {
        let cluster = nodes(Voters::Static, Roles::Broker, java(), &CONTROLLERS, &[]);
        Self::new(cluster, &BROKERS, &CONTROLLERS)
    }

    fn new(mut cluster: Cluster, brokers: &[i32], voters: &[i32]) -> Self {
        for id in BROKERS {
            cluster.node_mut(id).is_spare = !brokers.contains(&id);
        }
        Self {
            brokers: brokers.to_vec(),
            voters: voters.to_vec(),
            messages: BTreeMap::new(),
            record: Record::default(),
            has_tls: false,
            cluster,
        }
    }

    /// Starts the nodes, and gives them messages, users and ACLs.
    pub(super) fn launch(mut self) -> Self {
        let mut groups = vec![self.voters.clone(), self.brokers.clone()];
        groups.dedup();
        for ids in groups {
            ids.iter().for_each(|id| self.set_up(*id));
            let kind = self.cluster.kind(ids[0]);
            self.start_as(kind, &ids).expect("the nodes start");
        }
        self.work();
        self
    }

    pub(super) fn note(&mut self, text: String) {
        self.record.journal.push(text);
    }

    /// See [`Record::refuses`].
    pub(super) fn refuses(&mut self, answer: &Answer, remedy: &str) -> bool {
        self.record.refuses(answer, remedy)
    }

    /// Starts brokers and combined nodes with Java, and controllers with kraftd.
    pub(super) fn start(&mut self, ids: &[i32]) -> Answer {
        self.spawn(ids);
        self.until_ready(ids)
    }

    pub(super) fn start_as(&mut self, kind: Kind, ids: &[i32]) -> Answer {
        ids.iter().for_each(|id| self.spawn_as(kind, *id, &[]));
        self.until_ready(ids)
    }

    pub(super) fn spawn(&mut self, ids: &[i32]) {
        for id in ids {
            let is_broker = BROKERS.contains(id);
            self.spawn_as(if is_broker { java() } else { Kind::Kraftd }, *id, &[]);
        }
    }

    /// Starts a node on the file that the operator has left.
    pub(super) fn spawn_as(&mut self, kind: Kind, id: i32, options: &[&str]) {
        assert!(!self.cluster.runs(id), "node {id} still runs");
        self.note(format!("> start {id} as {kind:?}"));
        let mut command = self.cluster.server_command(id, kind);
        command.args(options);
        self.cluster.spawn_command(id, kind, command);
    }

    /// Starts a second process for a running node. `Err` has its output if it ends.
    pub(super) fn start_twin(&mut self, kind: Kind, id: i32) -> Answer {
        let mut twin = self.cluster.spawn_twin(id, kind);
        let status = twin.until_ends();
        let text = complaints(&twin);
        self.note(format!("> start {id} again as {kind:?}: {status}\n{text}"));
        if status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    }

    pub(super) fn is_ready(&mut self, id: i32) -> bool {
        if !self.cluster.runs(id) {
            return false;
        }
        match self.cluster.kind(id) {
            Kind::Java(_) => !self.cluster[id].lines_with(JAVA_STARTED).is_empty(),
            Kind::Kraftd => {
                let answer = http_get(self.cluster.http_port(id), "/readyz");
                answer.is_some_and(|(status, _)| status == 200)
            }
        }
    }

    /// `Err` has the warnings of the first node that ends or keeps waiting.
    pub(super) fn until_ready(&mut self, ids: &[i32]) -> Answer {
        ids.iter()
            .try_for_each(|id| self.until_ready_or(*id, None).map(drop))?;
        Ok(String::new())
    }

    /// The same for one node, which may also log `sign` to say that it waits.
    pub(super) fn until_ready_or(&mut self, id: i32, sign: Option<&str>) -> Answer {
        let mut timeout = Timeout::with(Some(self.cluster[id].pid()), START_MAX);
        while !self.is_ready(id) {
            let has_ended = !self.cluster.runs(id);
            let server = &mut self.cluster[id];
            let waits = sign.is_some_and(|sign| !server.lines_with(sign).is_empty());
            if has_ended || waits || !timeout.lasts() {
                let status = has_ended.then(|| server.until_ends());
                let text = complaints(server);
                self.note(format!("node {id} is not ready, exit {status:?}:\n{text}"));
                return Err(text);
            }
            thread::park_timeout(Duration::from_millis(250));
        }
        Ok(String::new())
    }

    /// Stops the running ones of these nodes at once, and kills those that wait for a quorum.
    pub(super) fn stop(&mut self, ids: &[i32]) {
        self.note(format!("> stop {ids:?}"));
        for id in ids {
            if self.cluster.runs(*id) {
                self.cluster[*id].signal(Signal::TERM);
            }
        }
        within(STOP_MAX, || !ids.iter().any(|id| self.cluster.runs(*id)));
        self.cluster.kill_all(ids);
    }

    pub(super) fn kill(&mut self, ids: &[i32]) {
        self.note(format!("> kill {ids:?}"));
        self.cluster.kill_all(ids);
    }

    /// Kills a node, and gives it an empty disk.
    pub(super) fn wipe(&mut self, id: i32) {
        self.kill(&[id]);
        self.note(format!("> wipe {id}"));
        fs::remove_dir_all(self.cluster.log_dir(id)).expect("a directory");
    }

    /// Puts back the file that the node had first.
    pub(super) fn restore_file(&mut self, id: i32) {
        self.note(format!("> restore the first file of {id}"));
        copy(&self.first_config(id), &self.cluster.config_path(id));
    }

    /// Runs a block on a node, with more variables than those of the guide's first page.
    pub(super) fn step(&mut self, block: Block, id: i32, more: &[(&str, &str)]) -> Answer {
        self.command(&block.text(), id, more)
    }

    pub(super) fn command(&mut self, script: &str, id: i32, more: &[(&str, &str)]) -> Answer {
        let ended = self.shell(id, more).run(script);
        let (script, code, text) = (script.trim(), ended.code, ended.out + &ended.err);
        self.note(format!("{id}$ {script} {more:?}\n{text}exit {code:?}"));
        if code == Some(0) { Ok(text) } else { Err(text) }
    }

    /// A shell on a node, with the guide's variables.
    pub(super) fn shell(&self, id: i32, more: &[(&str, &str)]) -> GuideShell {
        let cluster = &self.cluster;
        let controller_login = cluster.path("logins/controllers.properties");
        write(&controller_login, &self.controller_login_lines());

        let controllers = cluster.quorum_addresses(&self.voters);
        let brokers = cluster.addresses(&self.brokers);
        let mut shell = GuideShell::new(&cluster.path(""), &controllers, &brokers)
            .with("KRAFTD_PROFILES", cluster.path("profiles"))
            .with("CONTROLLER_CLIENT_CONFIG", controller_login)
            .with("BROKER_CLIENT_CONFIG", self.broker_login(ADMIN))
            .with("CONFIG", cluster.config_path(id))
            .with("DIR", cluster.log_dir(id))
            .with("CLUSTER_ID", CLUSTER_ID)
            .with("ID", id.to_string());
        if CONTROLLERS.contains(&id) {
            shell = shell.with("HTTP", cluster.http_address(id));
        }
        shell.with_all(more)
    }

    /// Repeats a command that only reads until it succeeds, or else returns its last failure.
    pub(super) fn settled(&mut self, script: &str) -> Answer {
        let mut timeout = Timeout::new(SETTLE_MAX);
        loop {
            let answer = self.command(script, self.voters[0], &[]);
            if answer.is_ok() || !timeout.lasts() {
                return answer;
            }
            self.record.journal.pop();
            thread::park_timeout(Duration::from_secs(1));
        }
    }

    /// The block ends with `kraftd status`, whose verdict does not matter here.
    pub(super) fn save_profile(&mut self) {
        let (Ok(text) | Err(text)) = self.step(SAVE_PROFILE, self.voters[0], &[]);
        assert!(self.cluster.path("profiles").exists(), "{text}");
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.record.journal.join("\n"));
        }
        if let Some(dir) = env::var_os("COMPAT_LOGS") {
            let file = Path::new(&dir).join(format!("{}.txt", test_name()));
            write(&file, &self.record.journal);
        }
    }
}

/// The last lines of a server that are neither routine nor part of a stack trace.
fn complaints(server: &Server) -> String {
    let mut lines = server.lines_with("");
    let routine = [
        "INFO",
        "could not be established",
        "should be defined in",
        phrase("keep it only"),
        "NOTE:",
    ];
    lines.retain(|line| !routine.iter().any(|text| line.contains(text)));
    lines.retain(|line| !(line.starts_with(['\t', ' ']) || line.is_empty()));
    lines[lines.len().saturating_sub(30)..].join("\n")
}

/// `cp -a`, which copies into `to` if that is a directory.
#[track_caller]
pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to.parent().expect("a folder")).expect("a writable directory");
    let ended = run(Command::new("cp").arg("-a").args([from, to]));
    assert_eq!(ended.code, Some(0), "{ended:?}");
}
