//! Three voters, four mock brokers and an observer, and the views that people have of them.

use kafka_protocol::messages as m;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::Server;
use serde_json::Value;

use super::broker::{Broker, Brokers, assignment};
use crate::program::http::client::Client;
use crate::program::http::{READY, SUPER_USERS, voter};
use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::HOST;
use crate::setup::program::{kraftd, output, serve};

/// A busy machine must cause neither an election nor a fencing. Followers replace a silent leader
/// after about 15 % of the fetch timeout.
const PATIENT: &str = "broker.session.timeout.ms=600000\ncontroller.quorum.fetch.timeout.ms=32000";

/// How a cluster differs from a healthy one.
#[derive(Clone, Copy)]
pub(super) struct Setup {
    /// Changes the ports of the voters in the file of voter 2. Gets the id of the other follower.
    pub last_voter: fn(&mut Vec<u16>, usize),
    pub brokers: fn(&mut [Broker; 4]),
    /// More lines for the files of all voters.
    pub voters: &'static str,
    pub observer: &'static [&'static str],
    /// Whether the views from the brokers also name a controller, at [`Site::closed_port`].
    pub names_closed_port: bool,
}

pub(super) const HEALTHY: Setup = Setup {
    last_voter: |_, _| (),
    brokers: |_| (),
    voters: "",
    observer: &[],
    names_closed_port: false,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    Command,
    CommandWithBrokers,
    Leader,
    Follower,
    LastFollower,
    Observer,
    /// The last two reach only the brokers.
    ClientCommand,
    ClientObserver,
}

pub(super) const VIEWS: [View; 8] = [
    View::Command,
    View::CommandWithBrokers,
    View::Leader,
    View::Follower,
    View::LastFollower,
    View::Observer,
    View::ClientCommand,
    View::ClientObserver,
];

pub(super) struct Site {
    pub brokers: [Broker; 4],
    pub leader: usize,
    pub closed_port: u16,
    /// The addresses for the views from the brokers.
    pub client_options: Vec<String>,
    client_observer: Observer,
    /// Dropped before the voters.
    pub running: Brokers,
    voters: Vec<(Kraftd, Client)>,
    observer: Observer,
}

struct Observer {
    client: Client,
    _process: Server,
    _dir: tempfile::TempDir,
}

impl Observer {
    fn start(addresses: &[String], options: &[&str]) -> Self {
        let ((client, _), dir) = (Client::new(""), tempfile::tempdir().unwrap());
        let mut command = kraftd(&["observe", "--dir=data", "--http", &client.address]);
        let process = serve(command.args(addresses).args(options).current_dir(&dir));
        process.output.await_line("HTTP listens");
        client.await_text("/", "orders");
        Self {
            client,
            _process: process,
            _dir: dir,
        }
    }
}

fn create_orders(controller: &Kraftd, brokers: &[Broker]) {
    let name = m::TopicName("orders".into());

    // All partitions of a new topic must have equally many replicas.
    let padding = brokers.iter().map(|broker| broker.id.into());
    let padded = assignment(brokers).map(|(index, ids)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(ids.into_iter().chain(padding.clone()).take(3).collect())
    });
    let topic = CreatableTopic::default()
        .with_name(name.clone())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(padded.collect());
    let request = m::CreateTopicsRequest::default().with_topics(vec![topic]);
    assert_eq!(controller.call(7, &request).topics[0].error_code, 0);

    for (index, ids) in assignment(brokers).filter(|(_, ids)| ids.len() < 3) {
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(Some(ids));
        let topic = ReassignableTopic::default()
            .with_name(name.clone())
            .with_partitions(vec![partition]);
        let request = m::AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = controller.call(0, &request);
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }
}

impl Site {
    pub(super) fn start(setup: Setup) -> Self {
        Self::start_with(setup, setup.brokers)
    }

    /// Like [`Self::start`], with a closure in place of [`Setup::brokers`].
    pub(super) fn start_with(setup: Setup, change_brokers: impl FnOnce(&mut [Broker; 4])) -> Self {
        let mut ports = Vec::from([(); 3].map(|()| free_port()));
        let lines = [PATIENT, AUTHORIZER, SUPER_USERS, setup.voters].join("\n");
        let mut voters = Vec::from([0, 1].map(|id| voter(id, &ports, &lines)));
        for (_, client) in &voters {
            client.await_text("/readyz", READY);
        }
        let (_, first) = &voters[0];
        let leader = usize::from(first.get("/api/v1/quorum").json()["leaderId"] == 1);
        (setup.last_voter)(&mut ports, 1 - leader);
        voters.push(voter(2, &ports, &lines));
        let file = [AUTHORIZER, "min.insync.replicas=1"];
        let mut brokers = [11, 12, 13, 14].map(|id| Broker::new(id, &file));
        change_brokers(&mut brokers);
        let running = Brokers::start(&brokers, ports[leader]);
        let (active, _) = &voters[leader];
        create_orders(active, &brokers);
        running.cut_off();

        let address = format!("--bootstrap-controller={HOST}:{}", ports[leader]);
        let closed_port = free_port();
        let mut client_options = vec![format!("--bootstrap-server={HOST}:{}", brokers[0].port)];
        if setup.names_closed_port {
            client_options.push(format!("--bootstrap-controller={HOST}:{closed_port}"));
        }
        Self {
            client_observer: Observer::start(&client_options, &[]),
            client_options,
            closed_port,
            observer: Observer::start(&[address], setup.observer),
            running,
            brokers,
            leader,
            voters,
        }
    }

    pub(super) fn active_controller(&self) -> &Kraftd {
        let (leader, _) = &self.voters[self.leader];
        leader
    }

    pub(super) fn leader_port(&self) -> u16 {
        self.active_controller().node.port
    }

    /// `None` for a command.
    pub(super) fn client(&self, view: View) -> Option<&Client> {
        let (_, client) = &self.voters[match view {
            View::Command | View::CommandWithBrokers | View::ClientCommand => return None,
            View::ClientObserver => return Some(&self.client_observer.client),
            View::Observer => return Some(&self.observer.client),
            View::Leader => self.leader,
            View::Follower => 1 - self.leader,
            View::LastFollower => 2,
        }];
        Some(client)
    }

    /// The document of a command or of its route. `option` is `NAME=VALUE`, or empty.
    pub(super) fn document(&self, view: View, question: &str, option: &str) -> Value {
        if let Some(client) = self.client(view) {
            return client.get(&format!("/api/v1/{question}?{option}")).json();
        }
        let controller = format!("--bootstrap-controller={HOST}:{}", self.leader_port());
        let flag = format!("--{option}");
        let mut words = vec![question, "--json"];
        match view {
            View::Command => words.push(&controller),
            View::CommandWithBrokers => words.extend([&*controller, &self.client_options[0]]),
            _ => words.extend(self.client_options.iter().map(String::as_str)),
        }
        words.extend((!option.is_empty()).then_some(&*flag));
        let ended = output(&words);
        serde_json::from_str(&ended.out).unwrap_or_else(|_| panic!("{ended:?}"))
    }
}
