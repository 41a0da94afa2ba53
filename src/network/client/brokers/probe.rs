//! Whether the ports of brokers accept connections. Nothing is sent, so a broker logs nothing.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use kraftd_core::controller::protections::PortProbe;
use kraftd_core::image::Image;
use kraftd_core::raft::CallFault;
use kraftd_core::types::{NodeId, PortState};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::client::peer::{dial, resolver};
use kraftd_config::HostPort;

/// Limits the concurrent probes whose [`LIMIT`] includes the wait for a slot.
static SLOTS: Semaphore = Semaphore::const_new(8);
/// Limits the concurrent probes that wait for a slot without a time limit, such as the first probe
/// of each port. Many of these may get no response.
static FIRST_SLOTS: Semaphore = Semaphore::const_new(8);
/// The time limit of a probe. A listener in the same network responds within it.
pub(super) const LIMIT: Duration = Duration::from_millis(400);

/// Opens a connection and closes it. `accepted` becomes the address that accepts, and stands in for
/// a host that does not resolve.
pub(super) async fn connect(
    host: &str,
    port: u16,
    accepted: &mut Option<IpAddr>,
    limit: Duration,
) -> PortState {
    let deadline = Instant::now() + limit;
    let limit = accepted.map_or(limit, |_| limit / 4);
    let resolved = resolver::system().addresses((host, port), limit).await;
    let addresses = match (resolved, *accepted) {
        (Ok(addresses), _) => addresses,
        (Err(_), Some(ip)) => vec![(ip, port).into()],
        (Err(_), None) => return PortState::Unknown,
    };

    let connected = dial::connect(&addresses, deadline).await;
    match connected.map(|stream| stream.peer_addr()) {
        Ok(Ok(address)) => {
            *accepted = Some(address.ip());
            PortState::Accepts
        }
        Err(error) if error.fault == CallFault::Closed => PortState::Refuses,
        _ => PortState::Unknown,
    }
}

/// Like [`connect`], but within [`LIMIT`], which includes the wait for a slot.
async fn probe(host: &str, port: u16, mut accepted: Option<IpAddr>) -> PortState {
    let attempt = async {
        let _slot = SLOTS.acquire().await;
        connect(host, port, &mut accepted, LIMIT).await
    };
    timeout(LIMIT, attempt).await.unwrap_or(PortState::Unknown)
}

/// Runs a probe of the crash detection. The first one of a port also finds its IP address.
pub(super) async fn for_controller(wanted: &mut PortProbe) -> PortState {
    if wanted.address.is_some() {
        return probe(&wanted.host, wanted.port, wanted.address).await;
    }
    let _slot = FIRST_SLOTS.acquire().await;
    connect(&wanted.host, wanted.port, &mut wanted.address, LIMIT).await
}

/// Finds the state of a port. It waits for a slot, however long that takes.
pub async fn state(host: &str, port: u16) -> PortState {
    let _slot = FIRST_SLOTS.acquire().await;
    connect(host, port, &mut None, LIMIT).await
}

/// Finds the states of all ports concurrently. The results have no particular order.
pub async fn port_states(ports: Vec<(NodeId, HostPort)>) -> Vec<(NodeId, HostPort, PortState)> {
    let probes = ports.into_iter().map(|(id, address)| async move {
        let found = state(&address.host, address.port).await;
        (id, address, found)
    });
    JoinSet::from_iter(probes).join_all().await
}

/// The active brokers of which no listener accepts connections, and one refuses them although that
/// listener of another broker accepts, which shows that the network path is open. A restarted
/// broker fetches long before it listens.
pub fn closed_brokers(image: &Image) -> impl Future<Output = BTreeSet<NodeId>> + use<> {
    let mut endpoints = Vec::new();
    for broker in image.brokers().values().filter(|broker| broker.is_active()) {
        endpoints.extend(broker.endpoints.iter().map(|own| (broker.id, own.clone())));
    }

    async move {
        let probes = endpoints.into_iter().map(|(id, endpoint)| async move {
            let state = probe(&endpoint.host, endpoint.port, None).await;
            (state, id, endpoint.name)
        });
        let results = JoinSet::from_iter(probes).join_all().await;
        let with = |wanted| results.iter().filter(move |(state, ..)| *state == wanted);

        let accepting = with(PortState::Accepts).map(|(_, id, listener)| (*id, listener));
        let (open, reachable): (BTreeSet<_>, BTreeSet<_>) = accepting.unzip();
        let closed = with(PortState::Refuses)
            .filter(|(_, id, listener)| reachable.contains(listener) && !open.contains(id));
        closed.map(|(_, id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn address_that_accepted_stands_in_for_a_name_that_does_not_resolve() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, mut accepted) = (listener.local_addr().unwrap().port(), None);
        let vanished = "no\0name";
        assert_eq!(
            connect(vanished, port, &mut accepted, LIMIT).await,
            PortState::Unknown
        );
        for host in ["127.0.0.1", vanished] {
            assert_eq!(
                connect(host, port, &mut accepted, LIMIT).await,
                PortState::Accepts
            );
        }
        rustix::net::shutdown(&listener, rustix::net::Shutdown::Both).unwrap();
        assert_eq!(
            connect(vanished, port, &mut accepted, LIMIT).await,
            PortState::Refuses
        );
    }
}
