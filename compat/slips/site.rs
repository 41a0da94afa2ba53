//! The processes of one scene.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use rustix::process::Signal;

use super::files::{ADMIN, BROKERS, CONTROLLERS, Files, Roles, write};
use super::record::{Answer, Record};
use crate::harness::security::{GUEST, password};
use crate::harness::{
    Driver, Kind, Server, Timeout, Voters, http_get, kraftd, release, run, within,
};

/// A Java broker that finds no quorum ends earlier by itself.
const START_MAX: Duration = Duration::from_secs(180);
/// The guide allows 30 s for the last combined node.
const STOP_MAX: Duration = Duration::from_secs(15);
const JAVA_STARTED: &str = "Kafka Server started";

pub(super) fn java() -> Kind {
    Kind::Java(release())
}

struct Process {
    kind: Kind,
    server: Server,
}

/// Dropping it ends all processes, and removes their files.
pub(super) struct Site {
    pub(super) brokers: Vec<i32>,
    /// The voters that the operator means the cluster to have.
    pub(super) voters: Vec<i32>,
    pub(super) driver: Driver,
    /// The acknowledged messages of each topic.
    pub(super) messages: BTreeMap<String, Vec<String>>,
    pub(super) record: Record,
    processes: BTreeMap<i32, Process>,
    /// Dropped last, after the processes that write there.
    pub(super) files: Files,
}

impl Site {
    /// Running combined nodes with messages, users and ACLs.
    pub(super) fn combined(size: usize, files: Files) -> Self {
        let ids = &BROKERS[..size];
        for id in ids {
            files.write_config(*id, Roles::Combined, ids);
            format_voter(&files, java(), *id, ids);
        }
        let mut site = Self::new(files, ids, ids);
        site.start(ids).expect("the nodes start");
        site.work();
        site
    }

    /// The same with separate controllers and one broker.
    pub(super) fn separate(kind: Kind, size: usize, quorum: Voters) -> Self {
        let (files, ids, broker) = (Files::new(quorum), &CONTROLLERS[..size], BROKERS[0]);
        for id in ids {
            files.write_config(*id, Roles::Controller, ids);
            format_voter(&files, kind, *id, ids);
        }
        files.write_config(broker, Roles::Broker, ids);
        java().format(&files.config(broker), &[]);
        let mut site = Self::new(files, &[broker], ids);
        site.start_as(kind, ids).expect("the controllers start");
        site.start(&[broker]).expect("the broker starts");
        site.work();
        site
    }

    fn new(files: Files, brokers: &[i32], voters: &[i32]) -> Self {
        Self {
            brokers: brokers.to_vec(),
            voters: voters.to_vec(),
            driver: Driver::start(),
            messages: BTreeMap::new(),
            record: Record::default(),
            processes: BTreeMap::new(),
            files,
        }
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
        ids.iter().for_each(|id| self.spawn_as(kind, *id));
        self.until_ready(ids)
    }

    pub(super) fn spawn(&mut self, ids: &[i32]) {
        for id in ids {
            let is_broker = BROKERS.contains(id);
            self.spawn_as(if is_broker { java() } else { Kind::Kraftd }, *id);
        }
    }

    fn spawn_as(&mut self, kind: Kind, id: i32) {
        let server = kind.start(&name(id), &self.files.config(id), "");
        self.adopt(kind, id, server);
    }

    /// Starts kraftd with an option.
    pub(super) fn spawn_with(&mut self, id: i32, option: &str) {
        let mut command = kraftd();
        command.arg(self.files.config(id)).arg(option);
        self.adopt(Kind::Kraftd, id, Server::start(&name(id), &mut command));
    }

    fn adopt(&mut self, kind: Kind, id: i32, server: Server) {
        assert!(!self.runs(id), "node {id} still runs");
        self.note(format!("> start {id} as {kind:?}"));
        self.processes.insert(id, Process { kind, server });
    }

    /// Starts a second process for a running node. `Err` has its output if it ends.
    pub(super) fn start_twin(&mut self, kind: Kind, id: i32) -> Answer {
        let mut twin = kind.start(&name(id), &self.files.config(id), "");
        let status = twin.until_ends();
        let text = complaints(&twin);
        self.note(format!("> start {id} again as {kind:?}: {status}\n{text}"));
        if status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    }

    pub(super) fn server(&mut self, id: i32) -> &mut Server {
        &mut self.processes.get_mut(&id).expect("started").server
    }

    pub(super) fn runs(&mut self, id: i32) -> bool {
        self.processes.contains_key(&id) && self.server(id).is_running()
    }

    pub(super) fn is_ready(&mut self, id: i32) -> bool {
        if !self.runs(id) {
            return false;
        }
        match self.processes[&id].kind {
            Kind::Java(_) => !self.server(id).lines_with(JAVA_STARTED).is_empty(),
            Kind::Kraftd => {
                let answer = http_get(self.files.http_port(id), "/readyz");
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
        let mut timeout = Timeout::with(Some(self.server(id).pid()), START_MAX);
        while !self.is_ready(id) {
            let has_ended = !self.runs(id);
            let server = self.server(id);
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
            if self.runs(*id) {
                self.server(*id).signal(Signal::TERM);
            }
        }
        within(STOP_MAX, || !ids.iter().any(|id| self.runs(*id)));
        self.processes.retain(|id, _| !ids.contains(id));
    }

    pub(super) fn kill(&mut self, ids: &[i32]) {
        self.note(format!("> kill {ids:?}"));
        self.processes.retain(|id, _| !ids.contains(id));
    }

    /// Kills a node, and gives it an empty disk.
    pub(super) fn wipe(&mut self, id: i32) {
        self.kill(&[id]);
        self.note(format!("> wipe {id}"));
        fs::remove_dir_all(self.files.dir(id)).expect("a directory");
    }

    /// Puts back the file that the node had first.
    pub(super) fn restore_file(&mut self, id: i32) {
        self.note(format!("> restore the first file of {id}"));
        copy(&self.files.first_config(id), &self.files.config(id));
    }

    pub(super) fn directory_id(&self, id: i32) -> String {
        let text = fs::read_to_string(self.files.dir(id).join("meta.properties"));
        let text = text.expect("a formatted directory");
        let found = text
            .lines()
            .find_map(|line| line.strip_prefix("directory.id="));
        found.expect("a directory id").to_owned()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.record.journal.join("\n"));
        }
        if let Some(dir) = env::var_os("COMPAT_LOGS") {
            let file = Path::new(&dir).join(format!("{}.txt", scene_name()));
            write(&file, &self.record.journal);
        }
    }
}

fn scene_name() -> String {
    let name = thread::current().name().map(str::to_owned);
    name.unwrap_or_default().replace(['/', ':'], "-")
}

fn name(id: i32) -> String {
    format!("{} {id}", scene_name())
}

/// The last lines of a server that are neither routine nor part of a stack trace.
fn complaints(server: &Server) -> String {
    let mut lines = server.lines_with("");
    let routine = [
        "INFO",
        "could not be established",
        "should be defined in",
        "keep it only",
        "NOTE:",
    ];
    lines.retain(|line| !routine.iter().any(|text| line.contains(text)));
    lines.retain(|line| !(line.starts_with(['\t', ' ']) || line.is_empty()));
    lines[lines.len().saturating_sub(30)..].join("\n")
}

fn format_voter(files: &Files, kind: Kind, id: i32, voters: &[i32]) {
    let user = |user| {
        format!(
            "--add-scram=SCRAM-SHA-512=[name={user},password={}]",
            password(user)
        )
    };
    let mut options = Vec::from([ADMIN, GUEST].map(user));
    if files.quorum == Voters::Dynamic {
        let voter = |id: &i32| format!("{}:kraftdSlipsVoter000{id:02}w", files.voters(&[*id]));
        let initial = Vec::from_iter(voters.iter().map(voter)).join(",");
        options.push(format!("--initial-controllers={initial}"));
    }
    let options = Vec::from_iter(options.iter().map(String::as_str));
    kind.format(&files.config(id), &options);
}

/// `cp -a`, which copies into `to` if that is a directory.
#[track_caller]
pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to.parent().expect("a folder")).expect("a writable directory");
    let ended = run(Command::new("cp").arg("-a").args([from, to]));
    assert_eq!(ended.code, Some(0), "{ended:?}");
}
