//! Which listeners of the brokers have accepted a connection from this node. A standby controller
//! collects this evidence too, so that it can see a crash as soon as it leads.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::controller::View;
use crate::controller::safeguards::SafeguardPolicy;
use crate::image::Broker;
use crate::types::{BrokerEpoch, Instant, NodeId, PortState, quote};

/// A broker opens its ports after its unfencing. The pause before an attempt doubles up to a
/// minute.
const FIRST_PAUSE_MS: u64 = 125;
const DOUBLINGS_MAX: u32 = 9;
/// The time between the first connections to two listeners.
const PACE_MS: u64 = 2;
/// After so many attempts, a listener is given up if another one has accepted. Otherwise `status`
/// reports that the rule cannot work.
const ATTEMPTS: u32 = 8;
/// Further listeners of a broker are not watched.
const LISTENERS_MAX: usize = 16;
/// The least time between two searches of a standby controller for new brokers.
const SEARCH_PAUSE_MS: u64 = 100;

/// A connection that the shell opens and closes, without sending anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortProbe {
    pub broker: NodeId,
    pub epoch: BrokerEpoch,
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// The address that has accepted. The shell fills it in, and uses it if the host does not
    /// resolve: the name of a pod vanishes with its process.
    pub address: Option<IpAddr>,
    /// The suspect and the round of its case; `None` for the first connection.
    pub(super) case: Option<(NodeId, u64)>,
}

#[derive(Debug)]
struct Listener {
    probe: PortProbe,
    attempts: u32,
    /// A first connection is due or under way.
    is_pending: bool,
}

#[derive(Debug, Default)]
pub struct PortProber {
    brokers: BTreeMap<NodeId, (BrokerEpoch, Vec<Listener>)>,
    /// When to probe which listener of a broker.
    timers: BTreeSet<(Instant, NodeId, usize)>,
    last_first: Instant,
    next_search: Instant,
    /// The number of the last round of any case. A late answer can outlive a leadership.
    pub(super) last_round: u64,
    /// For the shell.
    pub probes: Vec<PortProbe>,
}

impl PortProber {
    #[must_use]
    pub fn due(&self) -> Instant {
        self.timers.first().map_or(Instant::NEVER, |it| it.0)
    }

    #[must_use]
    pub fn has_standby_work(&self, now: Instant) -> bool {
        self.due().min(self.next_search) <= now
    }

    /// The work of a controller that gets no heartbeats.
    pub fn stand_by(&mut self, view: &View<'_>) {
        if self.next_search <= view.now.instant {
            self.next_search = view.now.instant.plus_ms(SEARCH_PAUSE_MS);
            let unfenced = view.image.brokers().values().filter(|it| !it.fenced);
            unfenced.for_each(|it| self.watch(view, it));
        }
        self.run_timers(view);
    }

    /// Plans a connection to each listener of an unfenced broker that has not accepted one yet.
    pub(super) fn watch(&mut self, view: &View<'_>, broker: &Broker) {
        let (id, epoch) = (broker.id, broker.epoch);
        if self.brokers.get(&id).is_none_or(|it| it.0 != epoch) {
            let listeners = broker
                .endpoints
                .iter()
                .take(LISTENERS_MAX)
                .map(|it| Listener {
                    probe: PortProbe {
                        broker: id,
                        epoch,
                        listener: it.name.clone(),
                        host: it.host.clone(),
                        port: it.port,
                        address: None,
                        case: None,
                    },
                    attempts: 0,
                    is_pending: false,
                });
            self.brokers.insert(id, (epoch, listeners.collect()));
            self.brokers
                .retain(|id, _| view.image.broker(*id).is_some());
            self.timers.retain(|it| it.1 != id);
        }
        let has_one = self.accepted(broker).next().is_some();
        let listeners = self
            .brokers
            .get_mut(&id)
            .into_iter()
            .flat_map(|it| &mut it.1);
        for (at, it) in listeners.enumerate() {
            let is_wanted = it.probe.address.is_none() && !(has_one && it.attempts >= ATTEMPTS);
            if is_wanted && !it.is_pending && SafeguardPolicy::of(view).detects_crashes() {
                it.is_pending = true;
                self.last_first = self.last_first.plus_ms(PACE_MS).max(view.now.instant);
                let pause_ms = FIRST_PAUSE_MS << it.attempts.min(DOUBLINGS_MAX);
                self.timers
                    .insert((self.last_first.plus_ms(pause_ms), id, at));
            }
        }
    }

    pub(super) fn run_timers(&mut self, view: &View<'_>) {
        while self.due() <= view.now.instant
            && let Some((_, id, at)) = self.timers.pop_first()
        {
            if let Some(it) = self.brokers.get_mut(&id).map(|it| &mut it.1[at]) {
                it.is_pending = unfenced(view, &it.probe).is_some()
                    && SafeguardPolicy::of(view).detects_crashes();
                self.probes.extend(it.is_pending.then(|| it.probe.clone()));
            }
        }
    }

    /// Takes the result of a first connection, and ignores others.
    pub fn probed(&mut self, view: &View<'_>, mut probe: PortProbe, state: PortState) {
        let address = probe.address.take().filter(|_| state == PortState::Accepts);
        let mut listeners = self
            .brokers
            .get_mut(&probe.broker)
            .into_iter()
            .flat_map(|it| &mut it.1);
        if let Some(it) = listeners.find(|it| it.probe == probe) {
            (it.probe.address, it.is_pending) = (address, false);
            it.attempts = it.attempts.saturating_add(1);
        }
        if let Some(broker) = unfenced(view, &probe) {
            self.watch(view, broker);
        }
    }

    pub(super) fn broker_ids(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied()
    }

    /// The listeners that have accepted in this epoch of the broker.
    pub(super) fn accepted<'a>(
        &'a self,
        broker: &Broker,
    ) -> impl Iterator<Item = &'a PortProbe> + use<'a> {
        let known = self
            .brokers
            .get(&broker.id)
            .filter(|it| it.0 == broker.epoch);
        let probes = known.into_iter().flat_map(|it| &it.1).map(|it| &it.probe);
        probes.filter(|it| it.address.is_some())
    }

    /// The unfenced brokers of which no listener has accepted, each with its first address.
    pub(in crate::controller::safeguards) fn unreachable(
        &self,
        view: &View<'_>,
    ) -> impl Iterator<Item = (NodeId, String)> {
        let has_failed = |it: &Listener| it.probe.address.is_none() && it.attempts >= ATTEMPTS;
        let failed = self
            .brokers
            .values()
            .filter(move |it| it.1.iter().all(has_failed));
        failed
            .filter_map(|it| Some(&it.1.first()?.probe))
            .filter(|it| {
                unfenced(view, it).is_some() && SafeguardPolicy::of(view).detects_crashes()
            })
            .map(|it| (it.broker, format!("{}:{}", quote(&it.host), it.port)))
    }
}

/// The broker of a probe, if that registration still works.
fn unfenced<'a>(view: &View<'a>, probe: &PortProbe) -> Option<&'a Broker> {
    view.image
        .broker(probe.broker)
        .filter(|it| it.epoch == probe.epoch && !it.fenced)
}
