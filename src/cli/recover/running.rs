//! Finds out which controllers and brokers still run, before `kraftd apply` replaces a log.
//!
//! An open port proves nothing: a proxy or another cluster can have it, and a controller can belong
//! to the old or to the new quorum. So each open port is asked, with the node's own credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use kraftd_config::client::{BootstrapAddresses, ClientConfig, ClientOptions, PeerKind};
use kraftd_config::moved::NodeFile;
use kraftd_config::{HostPort, SecurityProtocol};
use kraftd_core::keys::{BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER};
use kraftd_core::raft::{FetchResponse, LocalStatus, RaftError};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch, PortState};
use kraftd_network::client::Outgoing;
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::port_states;
use kraftd_network::client::peer::Connection;
use tokio::task::JoinSet;

use super::ports::{BrokerPort, NodeAddress};
use super::risks::Risk;
use crate::cli::network::Network;
use crate::runtime::Client;

/// How long an open port may take for each step of a connection, and for its response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Limits the open sockets in a cluster with many brokers.
const CONNECTIONS_MAX: usize = 64;

/// The search for the nodes that must not run while the new log is installed.
pub(super) struct RunningNodeSearch<'a> {
    /// The node's `server.properties`, which has its credentials.
    pub(super) config: &'a NodeFile,
    pub(super) new_quorum: NewQuorum,
    /// The addresses of the old and the new controllers. A bootstrap server has `NodeId::NONE`.
    pub(super) controller_ports: BTreeMap<HostPort, NodeId>,
    pub(super) broker_ports: BTreeMap<HostPort, BrokerPort>,
    /// The arguments of `--ignore-port`.
    pub(super) ignored_ports: &'a [HostPort],
}

/// What distinguishes the nodes of the new quorum from all others.
#[derive(Clone)]
pub(super) struct NewQuorum {
    pub(super) cluster_id: String,
    /// The snapshot with which the new log begins. Its offset and epoch are above those of every
    /// older log.
    pub(super) initial_snapshot_id: OffsetAndEpoch,
}

/// The process that listens at a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Listener {
    NewController,
    /// A controller of this cluster without the new log. Its log may also be empty.
    OldController,
    Broker,
    OtherCluster,
}

/// The settings for connecting to a port, or why the node's config allows no connection.
type SettingsResult = Result<PeerSettings, String>;

impl RunningNodeSearch<'_> {
    /// Returns a risk for each node that runs although it must not, or that may do so.
    pub(super) fn run(&self) -> anyhow::Result<Vec<Risk>> {
        let network = Network::new()?;

        let ports = self.controller_ports.iter();
        let ports = ports.map(|(address, id)| (*id, address.clone()));
        let controller_states = network.block_on(port_states(ports.collect()));
        let controllers = self.identify_controllers(&network, &controller_states);
        let has_new_quorum_started = controllers
            .values()
            .any(|found| matches!(found, Ok(Listener::NewController)));
        let mut risks = self.risks_of(controllers);

        let unreachable_addresses = unreachable_controllers(&controller_states);
        if !unreachable_addresses.is_empty() {
            risks.push(Risk::UnreachableControllers(unreachable_addresses));
        }

        // A node that is late must be able to join a new quorum that already has its brokers.
        if has_new_quorum_started {
            risks.retain(|risk| !matches!(risk, Risk::RunningBroker(..)));
            return Ok(risks);
        }

        let ports = self.broker_ports.iter();
        let ports = ports.map(|(address, port)| (port.broker, address.clone()));
        let states = network.block_on(port_states(ports.collect()));
        risks.extend(self.risks_of(self.identify_brokers(&network, &states)));

        let unreachable_ids = unreachable_nodes(&states);
        if !unreachable_ids.is_empty() {
            risks.push(Risk::UnreachableBrokers(unreachable_ids));
        }
        Ok(risks)
    }

    fn identify_controllers(
        &self,
        network: &Network,
        states: &[(NodeId, HostPort, PortState)],
    ) -> ProcessByPort {
        let open_ports = open_ports(states);

        // Usually no port is open, and then this command need not be able to read the keystores.
        let Some((_, first_address)) = open_ports.first() else {
            return ProcessByPort::new();
        };
        let access = controller_settings(&self.config.path, first_address, network)
            .map_err(|why| format!("{why:#}"));

        let targets = open_ports.into_iter().map(|port| (port, access.clone()));
        network.block_on(self.identify_all(targets.collect()))
    }

    fn identify_brokers(
        &self,
        network: &Network,
        states: &[(NodeId, HostPort, PortState)],
    ) -> ProcessByPort {
        let mut access_by_listener = BTreeMap::new();
        let mut targets = Vec::new();
        for (id, address) in open_ports(states) {
            let port = &self.broker_ports[&address];
            let access = access_by_listener
                .entry((&port.listener, port.is_plaintext))
                .or_insert_with(|| {
                    broker_settings(self.config, port, network).map_err(|why| format!("{why:#}"))
                });
            targets.push(((id, address), access.clone()));
        }
        network.block_on(self.identify_all(targets))
    }

    async fn identify_all(&self, targets: Vec<(NodeAddress, SettingsResult)>) -> ProcessByPort {
        let mut identities = ProcessByPort::new();
        for chunk in targets.chunks(CONNECTIONS_MAX) {
            let mut tasks = JoinSet::new();
            for ((id, address), access) in chunk.iter().cloned() {
                let new_quorum = self.new_quorum.clone();
                tasks.spawn(async move {
                    let found = new_quorum.identify(&address, access).await;
                    ((id, address), found)
                });
            }
            identities.extend(tasks.join_all().await);
        }
        identities
    }

    fn risks_of(&self, identities: ProcessByPort) -> Vec<Risk> {
        let running_brokers = identities
            .iter()
            .filter(|(_, found)| matches!(found, Ok(Listener::Broker)));
        let running_broker_ids = BTreeSet::from_iter(running_brokers.map(|((id, _), _)| *id));

        let mut named_broker_ids = BTreeSet::new();
        let mut risks = Vec::new();
        for ((id, address), found) in identities {
            match found {
                Ok(Listener::NewController | Listener::OtherCluster) => {}
                Ok(Listener::OldController) => risks.push(Risk::OldController(id, address)),
                // One line is enough for a broker with several listeners.
                Ok(Listener::Broker) => {
                    if named_broker_ids.insert(id) {
                        risks.push(Risk::RunningBroker(id, address));
                    }
                }
                Err(_) if running_broker_ids.contains(&id) => {}
                Err(_) if self.ignored_ports.contains(&address) => {}
                Err(why) => risks.push(Risk::UnidentifiedPort {
                    node: id,
                    address,
                    why: format!("{why:#}"),
                }),
            }
        }
        risks
    }
}

/// What listens at each open port, or why that is unknown.
type ProcessByPort = BTreeMap<NodeAddress, anyhow::Result<Listener>>;

impl NewQuorum {
    /// Asks the process at `address` what it is. No request changes anything there.
    async fn identify(
        &self,
        address: &HostPort,
        access: SettingsResult,
    ) -> anyhow::Result<Listener> {
        let settings = access.map_err(|why| anyhow!(why))?;
        let mut connection = Connection::open(&settings, address).await?;
        if connection.is_controller() {
            if let Some(status) = connection.query_status(&self.cluster_id).await? {
                return Ok(self.classify_status(&status));
            }
            let response = connection.query_log_start(&self.cluster_id).await?;
            return self.classify_fetch_response(&response);
        }

        // A broker needs neither a permission nor a controller for this request.
        match connection.describe_cluster().await? {
            Ok(cluster) if cluster.id == self.cluster_id => Ok(Listener::Broker),
            Ok(_) => Ok(Listener::OtherCluster),
            Err(code) => bail!("the broker responds with {code}"),
        }
    }

    fn classify_status(&self, status: &LocalStatus) -> Listener {
        if status.cluster_id != self.cluster_id {
            return Listener::OtherCluster;
        }
        let log_start = status.log_start.unwrap_or(Offset(status.log_end));
        self.classify_log(log_start, status.last_epoch)
    }

    /// Classifies a controller that reports no status.
    fn classify_fetch_response(&self, response: &FetchResponse) -> anyhow::Result<Listener> {
        if response.error == RaftError::Top(ErrorCode::InconsistentClusterId) {
            return Ok(Listener::OtherCluster);
        }
        if !response.describes_controller() {
            bail!("the controller responds with {}", response.error.code());
        }
        Ok(self.classify_log(response.log_start, response.hint.epoch))
    }

    /// Decides by a controller's log whether it belongs to the new quorum. The epoch alone is not
    /// enough: elections raise it, and an old voter that has lost records takes its next epoch from
    /// the clock too. But its log still starts below the new snapshot.
    fn classify_log(&self, log_start: Offset, epoch: Epoch) -> Listener {
        let snapshot_id = self.initial_snapshot_id;
        if log_start >= snapshot_id.offset && epoch >= snapshot_id.epoch {
            Listener::NewController
        } else {
            Listener::OldController
        }
    }
}

/// The settings with which the node of `file` connects to the controller at `address`.
fn controller_settings(
    file: &Path,
    address: &HostPort,
    network: &Network,
) -> anyhow::Result<PeerSettings> {
    // PLAINTEXT needs no other config, and a Java node may have some that kraftd rejects.
    if let Some((SecurityProtocol::Plaintext, _)) = ClientConfig::protocol_in(file) {
        return Ok(plaintext_settings());
    }

    let config = ClientConfig::read(&ClientOptions {
        file: Some(file),
        servers: Some(BootstrapAddresses {
            text: &address.to_string(),
            peers: PeerKind::Controllers,
            origin: None,
        }),
        ..ClientOptions::default()
    })?;
    load_credentials(config, network)
}

/// The settings for a broker's port. Like a controller, this command sends its credentials for
/// brokers only to the listener that they are meant for.
fn broker_settings(
    config: &NodeFile,
    port: &BrokerPort,
    network: &Network,
) -> anyhow::Result<PeerSettings> {
    if port.is_plaintext {
        return Ok(plaintext_settings());
    }

    let has_credentials = config
        .get(BROKER_CLIENT_LISTENER)
        .is_some_and(|name| name.eq_ignore_ascii_case(&port.listener));
    match config.get(BROKER_CLIENT_CONFIG) {
        Some(file) if has_credentials => {
            load_credentials(ClientConfig::for_brokers(Path::new(file))?, network)
        }
        _ => bail!(
            "this node has no credentials for the listener {}",
            port.listener
        ),
    }
}

fn load_credentials(config: ClientConfig, network: &Network) -> anyhow::Result<PeerSettings> {
    #[cfg(feature = "gssapi")]
    {
        let scopes = std::slice::from_ref(&config.security);
        let variables = kraftd_security::auth::gssapi::environment_of(scopes);
        crate::cli::configuration::restart_with_keytab(variables);
    }

    let mut client = Client::load(config)?;
    network.start(&mut client, Some(PROBE_TIMEOUT))?;
    Ok(client.settings)
}

fn plaintext_settings() -> PeerSettings {
    PeerSettings {
        node_id: NodeId::NONE,
        own: Vec::new(),
        entrances: Vec::new(),
        request_timeout: PROBE_TIMEOUT,
        idle_max: None,
        outgoing: Outgoing::default().into(),
    }
}

fn open_ports(states: &[(NodeId, HostPort, PortState)]) -> Vec<NodeAddress> {
    let accepting_states = states
        .iter()
        .filter(|(.., state)| *state == PortState::Accepts);
    Vec::from_iter(accepting_states.map(|(id, address, _)| (*id, address.clone())))
}

/// The controllers' addresses that neither accept nor refuse a connection. Each address counts,
/// because a controller that moves has one on its old machine, and one on its new machine.
fn unreachable_controllers(states: &[(NodeId, HostPort, PortState)]) -> Vec<HostPort> {
    let unknown_states = states
        .iter()
        .filter(|(.., state)| *state == PortState::Unknown);
    Vec::from_iter(unknown_states.map(|(_, address, _)| address.clone()))
}

/// The nodes on which no port has accepted or refused the connection. One such port is enough to
/// count as reachable, because a node often has listeners that are meant for other networks.
fn unreachable_nodes(states: &[(NodeId, HostPort, PortState)]) -> Vec<NodeId> {
    let mut ids = BTreeSet::from_iter(states.iter().map(|(id, ..)| *id));
    for (id, _, state) in states {
        if *state != PortState::Unknown {
            ids.remove(id);
        }
    }
    Vec::from_iter(ids)
}

#[cfg(test)]
mod tests {
    use kraftd_core::raft::LeaderHint;

    use super::*;

    #[test]
    fn broker_is_unreachable_only_if_none_of_its_ports_answers() {
        use PortState::{Accepts, Refuses, Unknown};

        let address = HostPort {
            host: "broker".into(),
            port: 9092,
        };
        let states = [
            (1, Unknown),
            (1, Refuses),
            (2, Accepts),
            (2, Unknown),
            (3, Unknown),
            (3, Unknown),
        ];
        let states = states.map(|(id, state)| (NodeId(id), address.clone(), state));

        assert_eq!(unreachable_nodes(&states), [NodeId(3)]);
    }

    #[test]
    fn old_address_of_a_controller_is_unreachable_although_its_new_one_answers() {
        let address = |host: &str| HostPort {
            host: host.into(),
            port: 9093,
        };
        let states = [
            (NodeId(1), address("old"), PortState::Unknown),
            (NodeId(1), address("new"), PortState::Refuses),
            (NodeId(2), address("other"), PortState::Accepts),
        ];

        assert_eq!(unreachable_controllers(&states), [address("old")]);
    }

    #[test]
    fn java_controller_is_classified_by_its_log_start_and_epoch_unless_it_rejects_the_request() {
        let new_quorum = NewQuorum {
            cluster_id: "ours".into(),
            initial_snapshot_id: OffsetAndEpoch {
                offset: Offset(9_000),
                epoch: Epoch(9),
            },
        };
        let not_leader = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
        let fenced = RaftError::Partition(ErrorCode::FencedLeaderEpoch);
        let other_cluster = RaftError::Top(ErrorCode::InconsistentClusterId);
        let denied = RaftError::Top(ErrorCode::ClusterAuthorizationFailed);

        for (error, epoch, log_start, expected) in [
            (not_leader, 0, 0, Some(Listener::OldController)),
            (fenced, 8, 9_000, Some(Listener::OldController)),
            (fenced, 12, 8_000, Some(Listener::OldController)),
            (fenced, 9, 9_000, Some(Listener::NewController)),
            (other_cluster, 0, 0, Some(Listener::OtherCluster)),
            (denied, 0, 0, None),
        ] {
            let hint = LeaderHint {
                epoch: Epoch(epoch),
                ..LeaderHint::default()
            };
            let response = FetchResponse::empty(error, hint, Offset(log_start));
            assert_eq!(new_quorum.classify_fetch_response(&response).ok(), expected);
        }
    }
}
