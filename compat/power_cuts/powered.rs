//! Three voters and three Java brokers with TLS, SCRAM and the authorizer, and their power.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::security::{GUEST, Protocol};
use crate::harness::{
    Block, Builder, Cluster, Driver, GuideShell, Kind, Voters, block, extends_cluster, kraftd,
    release, run, until_ok,
};

pub(super) const BROKERS: [i32; 3] = [100, 101, 102];
pub(super) const ADMIN: &str = "admin";
pub(super) const STATE: &str = "__transaction_state";
pub(super) const OFFSETS: &str = "__consumer_offsets";
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);
/// Of the controllers' login at the brokers.
const RIGHTS: [&str; 2] = [
    "--cluster --operation Describe --operation DescribeConfigs",
    "--topic * --operation Read",
];

const FREE_TRANSACTIONS: &str = "Free hanging transactions";
const FUNCTIONS: Block = block("power-cut.md", FREE_TRANSACTIONS, 0);
pub(super) const LIST: Block = block("power-cut.md", FREE_TRANSACTIONS, 1);
pub(super) const KEEP_HANGING: Block = block("power-cut.md", FREE_TRANSACTIONS, 2);
pub(super) const ABORT: Block = block("power-cut.md", FREE_TRANSACTIONS, 3);
/// The guide's value for producers with the default timeout.
const WAIT: &str = "90";

/// For each partition, the bytes of its log that all replicas have.
pub(super) type Logs = BTreeMap<String, Vec<u8>>;

pub(super) struct ColdStart {
    /// From the start of the brokers until each partition has acknowledged a write, ascending.
    pub(super) writes: Vec<Duration>,
    /// The elections of the quorum until all replicas were in sync.
    pub(super) failovers: i32,
}

pub(super) struct Powered {
    cluster: Cluster,
}

extends_cluster!(Powered);

/// Of an offline partition, with or without eligible leader replicas.
pub(super) fn last_leader(state: &Value) -> i32 {
    let is_last = |id: &i32| state["isr"][0] == *id || state["lastKnownElr"][0] == *id;
    BROKERS.into_iter().find(is_last).expect("a last leader")
}

impl Powered {
    pub(super) fn launch(kind: Kind, broker_lines: &[&str]) -> Self {
        let protocol = match kind {
            Kind::Kraftd => Protocol::Scram,
            Kind::Java(_) => Protocol::ScramAndPlain,
        };
        let mut cluster = Builder::quorum(Voters::Static, &[kind; 3])
            .secured(protocol)
            .without_proxies()
            .controller_lines(&["kraftd.broker.client.listener=CLIENTS"])
            .brokers(release(), &BROKERS)
            .default_timeouts()
            .broker_lines(broker_lines)
            .build();
        let login = cluster.client_file(GUEST);
        cluster.add_to_controllers(&format!("kraftd.broker.client.config={login}"));
        cluster.driver = Driver::on_demand(release(), "", Some(cluster.client_file(ADMIN)));
        cluster.launch(&[]);
        let mut cluster = Self { cluster };
        for right in RIGHTS {
            let options = format!("--add --allow-principal User:{GUEST} {right}");
            cluster
                .try_tool("AclCommand", "--command-config", &options)
                .expect("an ACL");
        }
        cluster
    }

    fn try_tool(&mut self, class: &str, login_flag: &str, options: &str) -> Result<(), String> {
        let (addresses, login) = (self.bootstrap(), self.client_file(ADMIN));
        let mut args = vec!["--bootstrap-server", &addresses, login_flag, &login];
        args.extend(options.split(' '));
        let output = self
            .driver
            .tool(&format!("org.apache.kafka.tools.{class}"), &args);
        (output.code == 0)
            .then_some(())
            .ok_or_else(|| format!("{output:?}"))
    }

    /// An action of `Transactions.java`.
    pub(super) fn try_client(&mut self, words: &[&str]) -> Result<Vec<String>, String> {
        self.try_job("transactions", words)
    }

    #[track_caller]
    pub(super) fn client(&mut self, words: &[&str]) -> Vec<String> {
        self.job("transactions", words)
    }

    /// The lines that a step of the guide prints, or its errors.
    pub(super) fn step(&mut self, step: Block, user: &str) -> Result<Vec<String>, String> {
        let shell = GuideShell::new(
            &self.path(""),
            &self.controller_addresses(),
            &self.bootstrap(),
        )
        .with("CONTROLLER_CLIENT_CONFIG", self.client_file(user))
        .with("BROKER_CLIENT_CONFIG", self.client_file(user))
        .with("BROKER_IDS", BROKERS.map(|id| id.to_string()).join(" "))
        .with("WAIT", WAIT);
        let script = format!("set +e\n{}{}", FUNCTIONS.text(), step.text());

        let ended = shell.run_with_driver(&mut self.driver, &script);
        if ended.code != Some(0) || !ended.err.is_empty() {
            return Err(ended.err);
        }
        Ok(ended.out.lines().map(str::to_owned).collect())
    }

    /// Follows all steps, and returns the lines of the aborted transactions.
    pub(super) fn free_transactions(&mut self) -> Result<Vec<String>, String> {
        if self.step(LIST, ADMIN)?.is_empty() {
            return Ok(Vec::new());
        }
        let hanging = self.step(KEEP_HANGING, ADMIN)?;
        self.step(ABORT, ADMIN)?;
        Ok(hanging)
    }

    /// The metadata of each partition by its name, once `is_wanted` accepts them all.
    #[track_caller]
    pub(super) fn until_partitions(
        &mut self,
        is_wanted: impl Fn(&str, &Value) -> bool,
    ) -> BTreeMap<String, Value> {
        let mut all = BTreeMap::new();
        until_ok(TIMEOUT, || {
            self.fail_if_broker_ended();
            let dir = self.log_dir(1);
            let ended = run(kraftd()
                .arg("state")
                .arg(dir)
                .args(["topics/byName", "--json"]));
            let topics: BTreeMap<String, BTreeMap<String, Value>> =
                serde_json::from_str(&ended.out).map_err(|_| ended.err)?;
            for (topic, fields) in topics {
                let partitions = fields
                    .into_iter()
                    .filter(|(_, field)| field["isr"].is_array());
                all.extend(partitions.map(|(index, state)| (format!("{topic}-{index}"), state)));
            }
            let Some(other) = all.iter().find(|(name, state)| !is_wanted(name, state)) else {
                return Ok(());
            };
            // Each poll replays the log.
            std::thread::park_timeout(Duration::from_secs(2));
            Err(format!("{other:?}"))
        });
        all
    }

    #[track_caller]
    pub(super) fn until_in_sync(&mut self) -> BTreeMap<String, Value> {
        self.until_partitions(|_, state| {
            state["isr"].as_array().map(Vec::len) == Some(BROKERS.len())
        })
    }

    /// Gives a partition of [`STATE`] another leader. That topic is compacted, so no proof covers
    /// a loss that reaches back before this election.
    pub(super) fn move_coordinator(&mut self, partition: &str) {
        let leader = self.until_in_sync()[partition]["leader"].clone();
        let (_, index) = partition.rsplit_once('-').expect("a partition");
        let mut order = BROKERS;
        order.sort_by_key(|id| leader == *id);
        let replicas = order.map(|id| id.to_string()).join(",");
        self.job("reassign", &[STATE, index, &replicas]);
        let options = format!("--election-type preferred --topic {STATE} --partition {index}");
        until_ok(TIMEOUT, || {
            self.try_tool("LeaderElectionCommand", "--admin.config", &options)
        });
        self.until_partitions(|name, state| name != partition || state["leader"] == order[0]);
    }

    /// No log grows beyond its first segment.
    fn segment(&self, broker: i32, partition: &str) -> PathBuf {
        self.log_dir(broker)
            .join(partition)
            .join(format!("{:020}.log", 0))
    }

    /// The brokers pause meanwhile, so that all logs are of one moment.
    pub(super) fn logs(&self) -> Logs {
        self.signal(Signal::STOP);
        let entries = fs::read_dir(self.log_dir(BROKERS[0])).expect("a directory");
        let logs = Logs::from_iter(entries.filter_map(|entry| {
            let name = entry.ok()?.file_name().into_string().ok();
            let name = name.filter(|name| name != "__cluster_metadata-0")?;
            let copies = BROKERS.map(|id| fs::read(self.segment(id, &name)).ok());
            Some((name, copies.into_iter().flatten().min_by_key(Vec::len)?))
        }));
        self.signal(Signal::CONT);
        logs
    }

    fn signal(&self, signal: Signal) {
        for id in self.started_brokers() {
            self[id].signal(signal);
        }
    }

    /// Kills all processes, and starts the voters. Once they have fenced the brokers, the last
    /// leader of each partition goes back to `flushed`. Returns the logs before that loss.
    pub(super) fn cut_power(&mut self, flushed: &Logs) -> Logs {
        self.signal(Signal::STOP);
        self.kill_controllers();
        self.kill_all(&BROKERS);
        self.client(&["kill"]);
        let written = self.logs();
        self.start_controllers();
        for (name, state) in self.until_partitions(|_, state| state["leader"] == -1) {
            fs::write(self.segment(last_leader(&state), &name), &flushed[&name])
                .expect("a segment");
        }
        written
    }

    /// Starts all brokers together, and waits until all replicas are in sync.
    pub(super) fn cold_start(&mut self, topics: &str) -> ColdStart {
        let epoch = self.until_led(&[]).epoch;
        BROKERS.into_iter().for_each(|id| self.spawn(id));
        let lines = self.client(&["first-writes", topics]);
        let times = lines.iter().map(|line| line.parse().expect("milliseconds"));
        self.until_in_sync();
        ColdStart {
            writes: times.map(Duration::from_millis).collect(),
            failovers: self.until_led(&[]).epoch - epoch,
        }
    }

    /// The partitions that lack a part of `written`.
    pub(super) fn shortened(&self, written: &Logs) -> Vec<String> {
        let mut logs = self.logs();
        logs.retain(|name, log| !log.starts_with(&written[name]));
        logs.into_keys().collect()
    }

    /// The partitions in which an open transaction stops consumers, or the offsets of a group.
    pub(super) fn blocked(&mut self, topics: &str) -> Vec<String> {
        self.client(&["blocked", &format!("{topics},{OFFSETS}")])
    }
}
