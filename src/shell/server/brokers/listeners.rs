//! Probes every registered listener of the brokers, for a command that has no credentials for them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::reason::{CallStep, FailedCall, Reason};
use kraftd_core::image::Image;
use kraftd_core::types::{NodeId, PortState};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::probe::{LIMIT, connect_within};
use crate::config::HostPort;

/// Behind a firewall, each probe takes its whole time limit, so many must run at once.
const SOCKETS_MAX: usize = 256;
/// The time limit for a listener that has not answered, although that of another broker has. It
/// covers a lost packet, which TCP repeats after a second.
const SECOND_LIMIT: Duration = Duration::from_secs(2);

struct Probe {
    broker: NodeId,
    listener: String,
    address: HostPort,
    state: PortState,
}

impl Probe {
    fn answers(&self) -> bool {
        self.state == PortState::Accepts
    }

    fn is_loopback(&self) -> bool {
        let host = &self.address.host;
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    fn failure(&self) -> Reason {
        let symptom = match self.state {
            PortState::Refuses => "the connection was refused",
            _ => "there is no response, or the name does not resolve",
        };
        Reason::Failed(FailedCall {
            step: CallStep::Connect,
            error: format!(
                "{symptom}, although the listener {} answers on other brokers",
                self.listener
            ),
            address: self.address.to_string(),
            is_expired: false,
            is_rejection: false,
            symptom: None,
        })
    }
}

/// For each active broker, whether its listeners accept connections. The result is empty if it
/// would prove nothing.
///
/// A listener that answers on no broker is not judged: a firewall may rightly hide it from this
/// machine. Only one that answers on some brokers shows a fault at the others.
pub async fn probe_listeners(image: &Image) -> BTreeMap<NodeId, Result<(), Reason>> {
    let brokers = image.brokers().values().filter(|broker| broker.is_active());
    let probes = brokers.flat_map(|broker| {
        broker.endpoints.iter().map(|endpoint| Probe {
            broker: broker.id,
            listener: endpoint.name.clone(),
            address: HostPort {
                host: endpoint.host.clone(),
                port: endpoint.port,
            },
            state: PortState::Unknown,
        })
    });
    let probes = run(probes.collect(), LIMIT).await;

    let mut answers_by_listener = BTreeMap::<String, bool>::new();
    for probe in &probes {
        *answers_by_listener
            .entry(probe.listener.clone())
            .or_default() |= probe.answers();
    }

    // A process that reaches the brokers by their own names is in their network, as in a container.
    // Their loopback listeners are then meant for another machine, and a port of this one that
    // answers proves nothing.
    if probes
        .iter()
        .any(|probe| probe.answers() && !probe.is_loopback())
    {
        for (listener, answers) in &mut answers_by_listener {
            let mut own = probes.iter().filter(|probe| probe.listener == *listener);
            *answers &= !own.all(Probe::is_loopback);
        }
    }

    let (suspects, others): (Vec<_>, Vec<_>) = probes
        .into_iter()
        .partition(|probe| !probe.answers() && answers_by_listener[&probe.listener]);
    let suspects = run(suspects, SECOND_LIMIT).await;

    let is_complete = answers_by_listener.values().all(|answers| *answers);
    if !is_complete && suspects.iter().all(Probe::answers) {
        return BTreeMap::new();
    }

    let mut results = BTreeMap::new();
    for probe in others
        .iter()
        .chain(&suspects)
        .filter(|probe| probe.answers())
    {
        results.insert(probe.broker, Ok(()));
    }
    for probe in suspects.iter().filter(|probe| !probe.answers()) {
        results.insert(probe.broker, Err(probe.failure()));
    }
    results
}

async fn run(probes: Vec<Probe>, limit: Duration) -> Vec<Probe> {
    let slots = Arc::new(Semaphore::new(SOCKETS_MAX));
    let attempts = probes.into_iter().map(|probe| {
        let slots = Arc::clone(&slots);
        async move {
            let _slot = slots.acquire().await;
            let HostPort { host, port } = &probe.address;
            let state = connect_within(host, *port, &mut None, limit).await;
            Probe {
                state: state.unwrap_or(PortState::Unknown),
                ..probe
            }
        }
    });

    let mut probes = JoinSet::from_iter(attempts).join_all().await;
    probes.sort_by(|one, other| one.listener.cmp(&other.listener));
    probes
}
