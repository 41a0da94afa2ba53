//! Tests the addresses in the brokers' lists of controllers that differ from the voters' addresses.
//!
//! Only a broker's config names these addresses, and an outdated one may belong to anybody by now.
//! So a test never sends credentials, not even a client certificate.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::reason::{CallStep, Reason};
use kraftd_core::types::{HostPort, NodeId, PortState, majority};
use kraftd_diagnosis::facts::controller_lists::AddressTestPlan;
use kraftd_diagnosis::facts::destination::{AddressTests, Destination};
use kraftd_diagnosis::facts::voter::VoterFacts;
use kraftd_network::client::brokers::{port_state, port_states};
use kraftd_network::client::{Outgoing, PeerSettings};
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::view;

/// The most addresses to test, which is several times the size of any quorum. The others count as
/// untestable.
const ADDRESSES_MAX: usize = 32;
/// The time limit of a name lookup, and of a query. It is short because a command waits for it.
const STEP_LIMIT: Duration = Duration::from_secs(1);

/// The voters at each IP address and port.
type VoterSockets = BTreeMap<SocketAddr, BTreeSet<NodeId>>;

/// Tests the addresses of `plan` concurrently. Opens no connection if there are none.
pub(crate) async fn run(plan: &AddressTestPlan) -> AddressTests {
    let addresses = plan.addresses.iter().cloned();
    let mut results = AddressTests::from_iter(
        addresses
            .clone()
            .map(|address| (address, Destination::Untestable)),
    );
    if results.is_empty() {
        return results;
    }

    // A process that does not reach the voters is in another network than the brokers, so neither
    // its name lookups nor its connections say what a broker would get.
    let (reaches_voters, voter_sockets) = tokio::join!(reaches_voters(plan), resolve_voters(plan));
    if !reaches_voters {
        return results;
    }

    let shared = Arc::new((plan.clone(), voter_sockets));
    let mut tests = JoinSet::from_iter(addresses.take(ADDRESSES_MAX).map(|address| {
        let shared = Arc::clone(&shared);
        async move {
            let (plan, voter_sockets) = &*shared;
            let destination = test(&address, plan, voter_sockets).await;
            (address, destination)
        }
    }));

    // The address of a test that has panicked stays untestable.
    while let Some(result) = tests.join_next().await {
        results.extend(result.ok());
    }
    results
}

fn voter_addresses(plan: &AddressTestPlan) -> BTreeSet<(NodeId, HostPort)> {
    let voters = plan.voters.iter();
    voters
        .flat_map(|(id, addresses)| addresses.iter().map(|address| (*id, address.clone())))
        .collect()
}

/// Whether a majority of the voters accept connections at their own addresses. One would not do: a
/// tunnel can lead to one voter at its advertised address.
async fn reaches_voters(plan: &AddressTestPlan) -> bool {
    let states = port_states(Vec::from_iter(voter_addresses(plan))).await;
    let open_ports = states
        .iter()
        .filter(|(.., state)| *state == PortState::Accepts);
    let reached_voters = BTreeSet::from_iter(open_ports.map(|(id, ..)| *id));
    reached_voters.len() >= majority(plan.voters.len())
}

async fn resolve_voters(plan: &AddressTestPlan) -> VoterSockets {
    let voters = voter_addresses(plan).into_iter();
    let lookups = voters.map(|(id, address)| async move { (id, resolve(&address).await) });

    let mut voter_sockets = VoterSockets::new();
    for (id, sockets) in JoinSet::from_iter(lookups).join_all().await {
        for socket in sockets {
            voter_sockets.entry(socket).or_default().insert(id);
        }
    }
    voter_sockets
}

/// The IP addresses and the port of `address`. Empty if the name does not resolve in time.
async fn resolve(address: &HostPort) -> Vec<SocketAddr> {
    let host = address.host().bare();
    match timeout(STEP_LIMIT, lookup_host((&*host, address.port))).await {
        Ok(Ok(sockets)) => sockets.collect(),
        _ => Vec::new(),
    }
}

/// Whether `socket` leads each machine to itself.
fn is_loopback(socket: &SocketAddr) -> bool {
    socket.ip().is_loopback() || socket.ip().is_unspecified()
}

async fn test(
    address: &HostPort,
    plan: &AddressTestPlan,
    voter_sockets: &VoterSockets,
) -> Destination {
    // A loopback address leads to the broker's machine. That is known to be this machine only if
    // the voters, which both of them reach, are on loopback too.
    let sockets = resolve(address).await;
    let is_single_machine = voter_sockets.keys().all(is_loopback);
    if sockets.is_empty() || (sockets.iter().any(is_loopback) && !is_single_machine) {
        return Destination::Untestable;
    }

    // An alias needs no connection. `localhost` also resolves to an IP version that the voter may
    // not use, but any other unknown IP address could lead to a further voter.
    let known_voters = sockets
        .iter()
        .filter_map(|socket| voter_sockets.get(socket));
    let ids = BTreeSet::from_iter(known_voters.flatten().copied());
    let is_explained = |socket| voter_sockets.contains_key(socket) || is_loopback(socket);
    if ids.len() > 1 || (ids.len() == 1 && sockets.iter().all(is_explained)) {
        return Destination::Voters(ids);
    }

    match port_state(&address.host, address.port).await {
        PortState::Accepts if plan.may_query_anonymously => identify(address, plan).await,
        PortState::Accepts => Destination::Unidentified,
        PortState::Refuses => Destination::NoController,
        PortState::Unknown => Destination::Untestable,
    }
}

/// Asks the process at `address` who it is.
async fn identify(address: &HostPort, plan: &AddressTestPlan) -> Destination {
    let anonymous = PeerSettings {
        node_id: NodeId::NONE,
        own: Vec::new(),
        entrances: Vec::new(),
        request_timeout: STEP_LIMIT,
        idle_max: None,
        outgoing: Outgoing::default().into(),
    };
    let response = Box::pin(view::read(&anonymous, address, None)).await;
    judge_response(response, plan)
}

fn judge_response(response: Result<VoterFacts, Reason>, plan: &AddressTestPlan) -> Destination {
    let view = match response {
        Ok(view) => view,
        // A broker has responded.
        Err(Reason::Failed(call)) if call.step == CallStep::Identity => {
            return Destination::NoController;
        }
        Err(_) => return Destination::Unidentified,
    };

    let (Some(its_cluster), Some(own_cluster)) = (&view.cluster_id, &plan.cluster_id) else {
        return Destination::Unidentified;
    };
    match view.id {
        _ if its_cluster != own_cluster => Destination::NoController,
        Some(id) if plan.voters.contains_key(&id) => Destination::ProxyTo(id),
        _ => Destination::Unidentified,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::TcpListener;

    use tokio::net::TcpSocket;

    use super::*;

    const VOTER: NodeId = NodeId(1);

    fn address(host: &str, socket: SocketAddr) -> HostPort {
        HostPort {
            host: host.to_owned(),
            port: socket.port(),
        }
    }

    fn open_port() -> (TcpListener, HostPort) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = address("127.0.0.1", listener.local_addr().unwrap());
        (listener, address)
    }

    /// A port that refuses connections, and that no other test can take.
    fn closed_port() -> (TcpSocket, HostPort) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = address("127.0.0.1", socket.local_addr().unwrap());
        (socket, address)
    }

    fn plan(voter: &HostPort, addresses: &[&HostPort]) -> AddressTestPlan {
        AddressTestPlan {
            addresses: addresses.iter().copied().cloned().collect(),
            voters: [(VOTER, vec![voter.clone()])].into(),
            ..AddressTestPlan::default()
        }
    }

    #[tokio::test]
    async fn addresses_are_judged_without_sending_anything() {
        let (voter_listener, voter) = open_port();
        let (stranger_listener, stranger) = open_port();
        let (_socket, closed) = closed_port();
        let alias = address("localhost", voter_listener.local_addr().unwrap());
        let unresolvable = HostPort::parse("no\0name:9093").unwrap();

        let results = run(&plan(&voter, &[&alias, &stranger, &closed, &unresolvable])).await;
        assert_eq!(results[&alias], Destination::Voters([VOTER].into()));
        assert_eq!(results[&stranger], Destination::Unidentified);
        assert_eq!(results[&closed], Destination::NoController);
        assert_eq!(results[&unresolvable], Destination::Untestable);

        let (mut connection, _) = stranger_listener.accept().unwrap();
        assert_eq!(connection.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn response_counts_as_a_voter_only_with_its_cluster_id_and_node_id() {
        let plan = AddressTestPlan {
            cluster_id: Some("own".to_owned()),
            ..plan(&HostPort::default(), &[])
        };
        for (cluster_id, id, expected) in [
            (Some("own"), Some(VOTER), Destination::ProxyTo(VOTER)),
            (Some("other"), Some(VOTER), Destination::NoController),
            (Some("own"), Some(NodeId(2)), Destination::Unidentified),
            (Some("own"), None, Destination::Unidentified),
            (None, Some(VOTER), Destination::Unidentified),
        ] {
            let view = VoterFacts {
                id,
                cluster_id: cluster_id.map(str::to_owned),
                ..VoterFacts::default()
            };
            assert_eq!(judge_response(Ok(view), &plan), expected);
        }
    }

    #[tokio::test]
    async fn refusal_proves_nothing_where_the_voters_are_not_reached() {
        let (_voter_socket, voter) = closed_port();
        let (_socket, closed) = closed_port();
        let results = run(&plan(&voter, &[&closed])).await;
        assert_eq!(results[&closed], Destination::Untestable);
    }

    #[tokio::test]
    async fn loopback_address_is_untestable_if_the_voters_are_on_other_machines() {
        let (_socket, closed) = closed_port();
        let remote_voter = [("192.0.2.1:9093".parse().unwrap(), [VOTER].into())].into();
        let destination = test(&closed, &AddressTestPlan::default(), &remote_voter).await;
        assert_eq!(destination, Destination::Untestable);
    }

    #[tokio::test]
    async fn addresses_beyond_the_limit_are_untestable() {
        let (_listener, voter) = open_port();
        let ports = Vec::from_iter((0..=ADDRESSES_MAX).map(|_| closed_port()));
        let addresses = Vec::from_iter(ports.iter().map(|(_, address)| address));

        let results = run(&plan(&voter, &addresses)).await;
        assert_eq!(results.len(), ADDRESSES_MAX + 1);
        assert_eq!(results.values().last(), Some(&Destination::Untestable));
    }
}
