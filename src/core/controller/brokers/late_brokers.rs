//! Extends the first session of a broker that runs, but has not found the new active controller.
//!
//! A controller whose host dies closes no connection. A broker notices that only by timeouts, and
//! then asks a random bootstrap server, which may be the dead one again. So its first heartbeat can
//! come after a whole session timeout. Fencing it would stop writes that need no controller at all.
//!
//! The session is extended only on a *sign of life*: a metadata fetch, or an answer on one of the
//! broker's listeners. An accepted connection is none, because the kernel of a frozen broker
//! accepts too. A longer first session for all brokers would prolong the outage of each broker that
//! has died with the controller.

use std::collections::BTreeMap;

use crate::controller::View;
use crate::image::{Broker, Image};
use crate::records::Endpoint;
use crate::types::{BrokerEpoch, Host, Instant, NodeId};

/// The limit of the extension, from the activation on. With Kafka's default timeouts, about one
/// broker in 2,000 needs longer. One that runs but can reach no controller must be fenced at last.
const FIRST_SESSION_MS_MAX: u64 = 30_000;
/// A sign of life counts for this fraction of a session timeout, about one heartbeat interval.
const SIGNS_PER_SESSION: u64 = 4;
/// A broker is probed this often while one sign counts, so that one slow answer does not fence it.
const PROBES_PER_SIGN: u64 = 4;
/// Only this many listeners of each broker are probed.
const LISTENERS_PER_BROKER_MAX: usize = 4;

/// A request to find out whether a broker's process answers on one listener.
#[derive(Clone, Debug, PartialEq)]
pub struct LivenessProbe {
    pub broker: NodeId,
    pub epoch: BrokerEpoch,
    pub endpoint: Endpoint,
}

/// A broker that was unfenced at the activation, and has sent this controller no heartbeat.
#[derive(Clone, Copy, Debug)]
struct LateBroker {
    epoch: BrokerEpoch,
    last_sign_of_life: Option<Instant>,
}

/// The brokers that this active controller has not heard from yet.
#[derive(Clone, Debug, Default)]
pub struct LateBrokers {
    brokers: BTreeMap<NodeId, LateBroker>,
    sign_lifetime_ms: u64,
    extension_ends_at: Instant,
    next_probes_at: Instant,
    /// The probes that the node has yet to pass to the network layer.
    pub outgoing_probes: Vec<LivenessProbe>,
}

impl LateBrokers {
    /// At the activation, every unfenced broker is late.
    pub(super) fn new(image: &Image, now: Instant, session_ms: u64) -> Self {
        let unfenced_brokers = image.brokers().values().filter(|broker| !broker.fenced);
        let brokers = unfenced_brokers.map(|broker| {
            let late_broker = LateBroker {
                epoch: broker.epoch,
                last_sign_of_life: None,
            };
            (broker.id, late_broker)
        });

        // An earlier answer would be outdated when the session expires. And by then, the heartbeats
        // of most brokers have arrived, so that they need no probe.
        let sign_lifetime_ms = session_ms / SIGNS_PER_SESSION;
        Self {
            brokers: brokers.collect(),
            sign_lifetime_ms,
            extension_ends_at: now.plus_ms(FIRST_SESSION_MS_MAX),
            next_probes_at: now.plus_ms(session_ms - sign_lifetime_ms),
            outgoing_probes: Vec::new(),
        }
    }

    /// Leaves broker `id` with its normal session.
    pub(super) fn end_extension(&mut self, id: NodeId) {
        self.brokers.remove(&id);
    }

    /// Records that node `id` has fetched the metadata log. A fetch does not name the broker's
    /// incarnation, but a new process also tries to register, which ends the extension.
    pub fn on_metadata_fetch(&mut self, id: NodeId, now: Instant) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.last_sign_of_life = Some(now);
        }
    }

    /// Records that a broker has answered a [`LivenessProbe`].
    pub fn on_answer(&mut self, probe: &LivenessProbe, now: Instant) {
        if let Some(broker) = self.brokers.get_mut(&probe.broker)
            && broker.epoch == probe.epoch
        {
            broker.last_sign_of_life = Some(now);
        }
    }

    /// Until when the signs of life of this incarnation keep its session from expiring.
    pub(super) fn extended_until(&self, id: NodeId, epoch: BrokerEpoch) -> Option<Instant> {
        let broker = self.brokers.get(&id).filter(|late| late.epoch == epoch)?;
        let sign_ends_at = broker.last_sign_of_life?.plus_ms(self.sign_lifetime_ms);
        Some(sign_ends_at.min(self.extension_ends_at))
    }

    /// When [`Self::queue_due_probes`] must run next.
    pub(in crate::controller) fn probes_due(&self) -> Instant {
        if self.brokers.is_empty() || self.next_probes_at >= self.extension_ends_at {
            return Instant::NEVER;
        }
        self.next_probes_at
    }

    /// Queues a round of probes of all late brokers, if it is due.
    pub(in crate::controller) fn queue_due_probes(&mut self, view: &View<'_>) {
        let now = view.now.instant;
        if now < self.probes_due() {
            return;
        }
        self.next_probes_at = now.plus_ms((self.sign_lifetime_ms / PROBES_PER_SIGN).max(1));

        // Crash detection may have fenced a broker, or another incarnation may have replaced it.
        self.brokers.retain(|id, late| {
            let registered = view.image.broker(*id);
            registered.is_some_and(|broker| broker.epoch == late.epoch && !broker.fenced)
        });

        let addresses = RegisteredAddresses::of(view.image);
        for broker in self.brokers.keys().filter_map(|id| view.image.broker(*id)) {
            let endpoints = addresses.own_endpoints(broker).into_iter();
            let probes = endpoints
                .take(LISTENERS_PER_BROKER_MAX)
                .map(|endpoint| LivenessProbe {
                    broker: broker.id,
                    epoch: broker.epoch,
                    endpoint: endpoint.clone(),
                });
            self.outgoing_probes.extend(probes);
        }
    }
}

/// For each registered host, the brokers that have a listener there, each with its port.
struct RegisteredAddresses<'a>(BTreeMap<Host<'a>, Vec<(NodeId, u16)>>);

impl<'a> RegisteredAddresses<'a> {
    fn of(image: &'a Image) -> Self {
        let mut users = BTreeMap::<_, Vec<_>>::new();
        for broker in image.brokers().values() {
            for endpoint in &broker.endpoints {
                let host_users = users.entry(Host::new(&endpoint.host)).or_default();
                host_users.push((broker.id, endpoint.port));
            }
        }
        Self(users)
    }

    /// The endpoints at which only `broker` itself can answer, because an answer names no broker.
    ///
    /// A host that several brokers have registered is a load balancer or `localhost`, where another
    /// process may answer for a dead broker. It is used only if the broker has no host of its own,
    /// as when all brokers run on one machine, and then only with a port of its own.
    fn own_endpoints(&self, broker: &'a Broker) -> Vec<&'a Endpoint> {
        let ports_of_others = |endpoint: &'a Endpoint| {
            let users = self.0.get(&Host::new(&endpoint.host)).into_iter().flatten();
            let others = users.filter(|(id, _)| *id != broker.id);
            others.map(|(_, port)| *port)
        };
        let has_own_host = |endpoint: &&'a Endpoint| ports_of_others(endpoint).next().is_none();
        let has_own_port =
            |endpoint: &&'a Endpoint| ports_of_others(endpoint).all(|port| port != endpoint.port);

        let on_own_host = Vec::from_iter(broker.endpoints.iter().filter(has_own_host));
        if on_own_host.is_empty() {
            return broker.endpoints.iter().filter(has_own_port).collect();
        }
        on_own_host
    }
}
