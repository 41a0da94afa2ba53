//! Probes every registered listener of the brokers, for a command that has no credentials for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::reason::{CallStep, FailedCall, Reason};
use kraftd_core::image::Image;
use kraftd_core::types::{NodeId, PortState};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::probe::{LIMIT, connect};
use kraftd_config::HostPort;

/// Behind a firewall, each probe takes its whole time limit, so many must run at once.
const SOCKETS_MAX: usize = 256;
/// The time limit for the second probe of a listener that has not answered, although the same
/// listener of another broker has. It covers a lost packet, which TCP resends after a second.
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
        self.address.host().is_loopback()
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
            tried: Vec::new(),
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
            address: endpoint.address(),
            state: PortState::Unknown,
        })
    });
    let probes = run(probes.collect(), LIMIT).await;

    let is_judged = judged_listeners(&probes);
    let (suspects, others): (Vec<_>, Vec<_>) = probes
        .into_iter()
        .partition(|probe| !probe.answers() && is_judged[&probe.listener]);
    let suspects = run(suspects, SECOND_LIMIT).await;

    let is_complete = is_judged.values().all(|is_judged| *is_judged);
    if !is_complete && suspects.iter().all(Probe::answers) {
        return BTreeMap::new();
    }

    let mut results = BTreeMap::new();
    let all = others.iter().chain(&suspects);
    for probe in all.filter(|probe| probe.answers()) {
        results.insert(probe.broker, Ok(()));
    }
    for probe in suspects.iter().filter(|probe| !probe.answers()) {
        results.insert(probe.broker, Err(probe.failure()));
    }
    results
}

/// For each listener, whether it should answer on all brokers, because it does on one.
fn judged_listeners(probes: &[Probe]) -> BTreeMap<String, bool> {
    let mut is_judged = BTreeMap::<String, bool>::new();
    for probe in probes {
        *is_judged.entry(probe.listener.clone()).or_default() |= probe.answers();
    }

    // A process that reaches the brokers by their own names is in their network, as in a container.
    // Their loopback listeners are then meant for another machine, and a port of this one that
    // answers proves nothing.
    let is_in_their_network = probes
        .iter()
        .any(|probe| probe.answers() && !probe.is_loopback());
    if is_in_their_network {
        for (listener, is_judged) in &mut is_judged {
            let mut own = probes.iter().filter(|probe| probe.listener == *listener);
            *is_judged &= !own.all(Probe::is_loopback);
        }
    }
    is_judged
}

async fn run(probes: Vec<Probe>, limit: Duration) -> Vec<Probe> {
    let slots = Arc::new(Semaphore::new(SOCKETS_MAX));
    let attempts = probes.into_iter().map(|probe| {
        let slots = Arc::clone(&slots);
        async move {
            let _slot = slots.acquire().await;
            let HostPort { host, port } = &probe.address;
            let state = connect(host, *port, &mut None, limit).await;
            Probe { state, ..probe }
        }
    });

    let mut probes = JoinSet::from_iter(attempts).join_all().await;
    probes.sort_by(|one, other| one.listener.cmp(&other.listener));
    probes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_is_judged_only_if_it_answers_where_it_is_meant_to() {
        // Each word has a listener and the host of a broker; `+` answers, and `-` does not.
        for (words, expected) in [
            ("A@b1+ A@b2- FIREWALL@b1- FIREWALL@b2-", &["A"][..]),
            // The observer of `packaging/compose.yaml`.
            ("PLAINTEXT@broker+ HOST@localhost-", &["PLAINTEXT"]),
            // Inside the container of one broker, and on the host of the containers.
            ("A@b1+ A@b2+ HOST@localhost+ HOST@127.0.0.1-", &["A"]),
            ("A@b1- A@b2- HOST@localhost+ HOST@127.0.0.1-", &["HOST"]),
            // One broker advertises `localhost` by mistake.
            ("A@b1+ A@localhost-", &["A"]),
        ] {
            let probes = words.split(' ').map(|word| {
                let (listener, host) = word.trim_end_matches(['+', '-']).split_once('@').unwrap();
                let answers = word.ends_with('+');
                Probe {
                    broker: NodeId(1),
                    listener: listener.to_owned(),
                    address: HostPort {
                        host: host.to_owned(),
                        port: 9092,
                    },
                    state: if answers {
                        PortState::Accepts
                    } else {
                        PortState::Refuses
                    },
                }
            });

            let mut is_judged = judged_listeners(&Vec::from_iter(probes));
            is_judged.retain(|_, is_judged| *is_judged);
            assert_eq!(Vec::from_iter(is_judged.keys()), expected, "{words}");
        }
    }
}
