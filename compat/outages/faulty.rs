//! Controllers and three Java brokers, whose disks and links can become sick.

use std::time::Duration;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition as Partition;
use serde_json::Value;

use crate::harness::{
    Builder, Cluster, Kind, Network, Voters, extends_cluster, free_port, hold, phrase, release,
    run, until, until_ok,
};

pub(super) const BROKERS: [i32; 3] = [101, 102, 103];
/// The broker that gets the fault, and one that shows what clients learn.
pub(super) const VICTIM: i32 = 101;
pub(super) const WITNESS: i32 = 103;
pub(super) const TOPIC: &str = "load";
pub(super) const PARTITIONS: usize = 6;
pub(super) const REPLICAS: &str =
    "101,102,103;101,103,102;102,101,103;102,103,101;103,101,102;103,102,101";
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);
/// More than the longest pause before leadership returns.
const RETURN_MAX: Duration = Duration::from_secs(400);
const JAAS: &str = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
    required username=u password=p user_u=p;";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Crash,
    Frozen,
    HungDisk,
    /// The metadata log still works.
    HungFiles,
    /// Only for the other brokers.
    Unreachable,
}

impl Fault {
    /// The broker goes on sending heartbeats.
    pub(super) const SICK: [Self; 3] = [Self::HungDisk, Self::HungFiles, Self::Unreachable];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Frozen => "frozen",
            Self::HungDisk => "hung-disk",
            Self::HungFiles => "hung-files",
            Self::Unreachable => "unreachable",
        }
    }
}

/// How the controllers query the brokers.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Access {
    /// With SASL, at a listener of their own.
    Login,
    /// At the listener of the followers, so that a cut link hides the broker from both.
    Peer,
    /// At a listener that no broker has.
    Blind,
}

pub(super) struct Faulty {
    /// Between the brokers.
    links: Network,
    access: Access,
    cluster: Cluster,
}

extends_cluster!(Faulty);

fn broker_lines(links: &Network, id: i32, port: u16) -> String {
    let (login, peer) = (free_port(), free_port());
    let proxy = links.guard(id, peer);
    let direct = format!("CLIENT://localhost:{port},LOGIN://localhost:{login}");
    format!(
        "listeners={direct},PEER://localhost:{peer}\n\
         advertised.listeners={direct},PEER://localhost:{proxy}\n\
         listener.security.protocol.map=\
         CONTROLLER:PLAINTEXT,CLIENT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,PEER:PLAINTEXT\n\
         inter.broker.listener.name=PEER\nauto.create.topics.enable=false\n\
         sasl.enabled.mechanisms=PLAIN\nlistener.name.login.plain.{JAAS}"
    )
}

impl Faulty {
    pub(super) fn launch(voters: &[Kind], access: Access) -> Self {
        Self::launch_from(Builder::quorum(Voters::Dynamic, voters), access)
    }

    /// Adds the brokers to `quorum`.
    pub(super) fn launch_from(quorum: Builder, access: Access) -> Self {
        let links = Network::default();
        let cluster = quorum
            .controller_lines(&["leader.imbalance.check.interval.seconds=5"])
            .controllers_on_machines()
            .brokers(release(), &BROKERS)
            .on_machines(&BROKERS)
            .default_timeouts()
            .each_broker(|cluster, id| broker_lines(&links, id, cluster.port(id)))
            .build();
        let mut faulty = Self {
            links,
            access,
            cluster,
        };
        faulty.write_access();
        faulty.cluster.launch(&[]);
        faulty.create(TOPIC, REPLICAS, &["min.insync.replicas=2"]);
        faulty.until_calm();
        faulty
    }

    fn write_access(&mut self) {
        let login = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{JAAS}");
        let (listener, text) = match self.access {
            Access::Login => ("LOGIN", &*login),
            Access::Peer => ("PEER", ""),
            Access::Blind => ("MISSING", ""),
        };
        let file = self.write("client.properties", text);
        self.add_to_controllers(&format!(
            "kraftd.broker.client.listener={listener}\nkraftd.broker.client.config={file}"
        ));
    }

    /// Restarts the controllers if they have another access.
    pub(super) fn set_access(&mut self, access: Access) {
        if std::mem::replace(&mut self.access, access) != access {
            self.write_access();
            for id in self.controllers() {
                self.restart(id);
                self.until_caught_up();
            }
            self.until_calm();
        }
    }

    /// With the command of the documentation.
    pub(super) fn set_action(&mut self, action: &str) {
        let setting = format!("kraftd.sick.broker.action={action}");
        self.set_config("--entity-type brokers --entity-default", &setting);
    }

    /// Restarts the active controller, which would take the next fault for a relapse, and would
    /// delay the broker's return by minutes.
    pub(super) fn forget_faults(&mut self) {
        let leader = self.leader();
        self.restart(leader);
        self.until_caught_up();
        // Each broker sends two heartbeats.
        hold(Duration::from_secs(5));
    }

    /// See [`Machine::delay_files`]. The prefix is relative to the broker's log directory.
    pub(super) fn delay_files(&self, id: i32, prefix: &str, ms: Option<i64>) {
        let dir = self.log_dir(id).canonicalize().expect("a directory");
        self.machine(id).delay_files(&dir.join(prefix), ms);
    }

    pub(super) fn inject(&mut self, id: i32, fault: Fault) {
        match fault {
            Fault::Crash => self.kill(id),
            Fault::Frozen => self.pause(id),
            Fault::HungDisk => self.delay_files(id, "", None),
            Fault::HungFiles => self.delay_files(id, TOPIC, None),
            Fault::Unreachable => self.links.cut(id),
        }
    }

    /// Ends all faults, and waits until each broker leads its partitions again.
    #[track_caller]
    pub(super) fn heal(&mut self) {
        self.links.heal();
        for id in self.controllers().into_iter().chain(BROKERS) {
            self.machine(id).heal();
            match self.runs(id) {
                true => self.go_on(id),
                false => self.start(id),
            }
        }
        self.until_calm();
    }

    pub(super) fn have_leaders_moved(&self) -> bool {
        let has_moved = |it: &Partition| ![VICTIM, -1].contains(&it.leader_id.0);
        self.partitions(WITNESS, TOPIC)
            .is_some_and(|all| all.iter().all(has_moved))
    }

    #[track_caller]
    pub(super) fn until_in_sync(&self, topic: &'static str) {
        let is_calm = |it: &Partition| {
            it.isr_nodes.len() == it.replica_nodes.len() && it.leader_id == it.replica_nodes[0]
        };
        for id in BROKERS {
            until_ok(RETURN_MAX, || match self.partitions(id, topic) {
                Some(all) if all.iter().all(is_calm) => Ok(()),
                other => Err(format!("broker {id} has {other:?}")),
            });
        }
    }

    #[track_caller]
    fn until_calm(&mut self) {
        self.until_in_sync(TOPIC);
        until("no broker counts as sick", RETURN_MAX, || {
            let is_listed = self
                .json(&["state", "configs"])
                .contains("kraftd.sick.brokers");
            // Each look starts a process.
            hold(Duration::from_secs(is_listed.into()));
            !is_listed
        });
    }

    #[track_caller]
    fn json(&self, words: &[&str]) -> String {
        // The command can time out on a starved machine.
        until_ok(TIMEOUT, || {
            let ended = run(self.command(words).arg("--json"));
            (ended.code == Some(0))
                .then_some(ended.out)
                .ok_or(ended.err)
        })
    }

    pub(super) fn commit_offset(&mut self) -> i64 {
        self.until_led(&[]).high_watermark
    }

    /// All changes of the metadata from this offset on; polling could miss a short one.
    pub(super) fn changes(&self, offset: i64) -> Vec<Value> {
        let lines = self.json(&["history"]);
        let all = lines.lines().map(|it| it.parse::<Value>().expect("JSON"));
        all.filter(|it| it["offset"].as_i64() >= Some(offset))
            .collect()
    }

    /// The brokers that were fenced or demoted from this offset on.
    pub(super) fn removed(&self, offset: i64) -> Vec<i32> {
        let changes = self.changes(offset);
        let removes = |it: &Value, id: i32| match it["path"].as_str() {
            Some(path) if path.ends_with("/kraftd.sick.brokers") => {
                it["after"].to_string().contains(&id.to_string())
            }
            path => path == Some(&format!("cluster/brokers/{id}")) && it["after"]["fenced"] == true,
        };
        BROKERS
            .into_iter()
            .filter(|id| changes.iter().any(|it| removes(it, *id)))
            .collect()
    }

    /// Each partition of [`TOPIC`] that got a leader from this offset on, with that leader.
    pub(super) fn elections(&self, offset: i64) -> Vec<(usize, i32)> {
        let prefix = format!("topics/byName/{TOPIC}/");
        let election = |it: &Value| {
            let partition = it["path"].as_str()?.strip_prefix(&prefix)?.parse().ok()?;
            Some((partition, it["after"]["leader"].as_i64()?.try_into().ok()?))
        };
        self.changes(offset).iter().filter_map(election).collect()
    }

    /// What the running controllers have logged about sick brokers.
    pub(super) fn warnings(&mut self) -> Vec<String> {
        let ids = self.controllers().into_iter();
        let lines = ids.flat_map(|id| self[id].lines_with(""));
        let verdicts = [
            " is hung",
            " is lagging",
            " is unreachable",
            phrase("is diagnosed as"),
        ];
        lines
            .filter(|line| verdicts.iter().any(|it| line.contains(it)))
            .collect()
    }
}

impl Drop for Faulty {
    fn drop(&mut self) {
        self.links.close();
    }
}
