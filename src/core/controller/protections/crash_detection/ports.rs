//! Finds out which listeners of the brokers accept connections from this node.
//!
//! A refused connection shows a crash only if the same listener has accepted one before. So each
//! listener gets *reachability probes*, which are TCP connection attempts, until one succeeds. A
//! standby controller sends them too, so that it can detect a crash as soon as it becomes active.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::controller::View;
use crate::controller::protections::ProtectionPolicy;
use crate::image::Broker;
use crate::types::{BrokerEpoch, HostPort, Instant, NodeId, PortState};

/// The delay before the first attempt to connect to a broker's listener, because a broker opens its
/// ports only after its unfencing. The delay doubles with each attempt, up to about a minute.
const FIRST_PROBE_BACKOFF_MS: u64 = 125;
const PROBE_BACKOFF_DOUBLINGS_MAX: u32 = 9;
/// The interval that spreads out the connection attempts to different listeners.
const PROBE_SPACING_MS: u64 = 2;
/// After this many failed connection attempts, we give up on a listener if another listener of its
/// broker has accepted. If none has, `kraftd status` reports that crash detection cannot work for
/// the broker.
const REACHABILITY_PROBES_MAX: u32 = 8;
/// Only this many listeners of each broker are probed.
const LISTENERS_PER_BROKER_MAX: usize = 16;
/// The shortest interval at which a standby controller searches the metadata for new brokers.
const STANDBY_SCAN_INTERVAL_MS: u64 = 100;

/// Identifies one round of port probes in the investigation of a suspected broker crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PortProbeRound {
    pub suspect: NodeId,
    pub number: u64,
}

/// A request to open a TCP connection to a broker's listener, and to close it without sending data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortProbe {
    pub broker: NodeId,
    pub epoch: BrokerEpoch,
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// The IP address that has accepted a connection. The network layer fills it in, and falls back
    /// to it if `host` no longer resolves: the DNS name of a pod vanishes with its process.
    pub address: Option<IpAddr>,
    /// The round of a crash investigation that this probe belongs to; `None` if the probe only
    /// finds out whether a running broker's listener is reachable.
    pub(super) round: Option<PortProbeRound>,
}

/// Whether one listener of a broker has accepted a connection from this node, and how often we have
/// tried.
#[derive(Debug)]
struct ListenerReachability {
    probe: PortProbe,
    attempts: u32,
    /// Whether a connection attempt to this listener is scheduled or under way.
    is_pending: bool,
}

impl ListenerReachability {
    const fn has_accepted(&self) -> bool {
        self.probe.address.is_some()
    }
}

/// The probed listeners of one broker during one broker epoch.
#[derive(Debug)]
struct BrokerListeners {
    epoch: BrokerEpoch,
    listeners: Vec<ListenerReachability>,
}

impl BrokerListeners {
    fn new(broker: &Broker) -> Self {
        let endpoints = broker.endpoints.iter().take(LISTENERS_PER_BROKER_MAX);
        let listeners = endpoints.map(|endpoint| ListenerReachability {
            probe: PortProbe {
                broker: broker.id,
                epoch: broker.epoch,
                listener: endpoint.name.clone(),
                host: endpoint.host.clone(),
                port: endpoint.port,
                address: None,
                round: None,
            },
            attempts: 0,
            is_pending: false,
        });
        Self {
            epoch: broker.epoch,
            listeners: listeners.collect(),
        }
    }
}

/// A connection attempt to a broker's listener that is to be made at a later time. Sorts by that
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ScheduledProbe {
    due: Instant,
    broker: NodeId,
    listener_index: usize,
}

/// Schedules the probes of the brokers' listeners, and remembers which listeners have accepted a
/// connection. A node keeps its prober whether it is the active controller or a standby.
#[derive(Debug, Default)]
pub struct PortProber {
    brokers: BTreeMap<NodeId, BrokerListeners>,
    schedule: BTreeSet<ScheduledProbe>,
    /// The time from which the delay of the most recently scheduled connection attempt counts. It
    /// keeps the attempts `PROBE_SPACING_MS` apart.
    last_scheduled_at: Instant,
    next_standby_scan_at: Instant,
    /// The number of the last round of port probes for any suspected crash. It is kept here because
    /// a late result can arrive after this node has lost and regained the Raft leadership.
    pub(super) last_round: u64,
    /// The probes that the node has yet to pass to the network layer.
    pub outgoing_probes: Vec<PortProbe>,
}

impl PortProber {
    /// When the next scheduled connection attempt to a broker's listener is due.
    #[must_use]
    pub fn due(&self) -> Instant {
        self.schedule
            .first()
            .map_or(Instant::NEVER, |scheduled| scheduled.due)
    }

    /// Whether a standby controller should call [`Self::run_as_standby`] now.
    #[must_use]
    pub fn has_standby_work(&self, now: Instant) -> bool {
        self.due().min(self.next_standby_scan_at) <= now
    }

    /// On a standby controller, schedules and queues the probes that find out which broker
    /// listeners are reachable. A standby gets no heartbeats, so it finds the unfenced brokers in
    /// the metadata.
    pub fn run_as_standby(&mut self, view: &View<'_>) {
        let now = view.now.instant;
        if self.next_standby_scan_at <= now {
            self.next_standby_scan_at = now.plus_ms(STANDBY_SCAN_INTERVAL_MS);
            for broker in view
                .image
                .brokers()
                .values()
                .filter(|broker| !broker.fenced)
            {
                self.schedule_reachability_probes(view, broker);
            }
        }
        self.run_timers(view);
    }

    /// Schedules a probe of each listener of an unfenced `broker` that has not yet accepted a
    /// connection in this broker epoch.
    pub(super) fn schedule_reachability_probes(&mut self, view: &View<'_>, broker: &Broker) {
        let id = broker.id;
        if self
            .brokers
            .get(&id)
            .is_none_or(|known| known.epoch != broker.epoch)
        {
            self.brokers.insert(id, BrokerListeners::new(broker));
            self.brokers
                .retain(|id, _| view.image.broker(*id).is_some());
            self.schedule.retain(|scheduled| scheduled.broker != id);
        }

        let Some(known) = self.brokers.get_mut(&id) else {
            return;
        };
        let has_any_accepted = known
            .listeners
            .iter()
            .any(ListenerReachability::has_accepted);
        for (listener_index, listener) in known.listeners.iter_mut().enumerate() {
            let is_given_up = has_any_accepted && listener.attempts >= REACHABILITY_PROBES_MAX;
            if listener.has_accepted()
                || is_given_up
                || listener.is_pending
                || !ProtectionPolicy::of(view).detects_crashes()
            {
                continue;
            }

            listener.is_pending = true;
            self.last_scheduled_at = self
                .last_scheduled_at
                .plus_ms(PROBE_SPACING_MS)
                .max(view.now.instant);
            let backoff_ms =
                FIRST_PROBE_BACKOFF_MS << listener.attempts.min(PROBE_BACKOFF_DOUBLINGS_MAX);
            self.schedule.insert(ScheduledProbe {
                due: self.last_scheduled_at.plus_ms(backoff_ms),
                broker: id,
                listener_index,
            });
        }
    }

    /// Queues the connection attempts to listeners that are due, and cancels those that are no
    /// longer needed.
    pub(super) fn run_timers(&mut self, view: &View<'_>) {
        while self.due() <= view.now.instant {
            let Some(scheduled) = self.schedule.pop_first() else {
                break;
            };
            let Some(known) = self.brokers.get_mut(&scheduled.broker) else {
                continue;
            };

            let listener = &mut known.listeners[scheduled.listener_index];
            listener.is_pending = probed_broker_if_unfenced(view, &listener.probe).is_some()
                && ProtectionPolicy::of(view).detects_crashes();
            if listener.is_pending {
                self.outgoing_probes.push(listener.probe.clone());
            }
        }
    }

    /// Records whether a running broker's listener has accepted a connection, and schedules another
    /// attempt if one is needed. The result of a probe for a suspected crash is not recorded.
    pub fn on_baseline_result(&mut self, view: &View<'_>, mut probe: PortProbe, state: PortState) {
        // Without its address, the probe equals the stored one from which it was cloned.
        let address = probe.address.take();
        if let Some(known) = self.brokers.get_mut(&probe.broker)
            && let Some(listener) = known
                .listeners
                .iter_mut()
                .find(|listener| listener.probe == probe)
        {
            listener.probe.address = if state == PortState::Accepts {
                address
            } else {
                None
            };
            listener.is_pending = false;
            listener.attempts = listener.attempts.saturating_add(1);
        }

        if let Some(broker) = probed_broker_if_unfenced(view, &probe) {
            self.schedule_reachability_probes(view, broker);
        }
    }

    pub(super) fn broker_ids(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied()
    }

    /// A probe for each listener of `broker` that has accepted a connection in this broker epoch.
    pub(super) fn probes_of_reachable_listeners<'a>(
        &'a self,
        broker: &Broker,
    ) -> impl Iterator<Item = &'a PortProbe> + use<'a> {
        self.brokers
            .get(&broker.id)
            .filter(|known| known.epoch == broker.epoch)
            .into_iter()
            .flat_map(|known| &known.listeners)
            .filter(|listener| listener.has_accepted())
            .map(|listener| &listener.probe)
    }

    /// The unfenced brokers none of whose listeners has accepted a connection after repeated
    /// attempts, each with the `host:port` of its first listener.
    pub(in crate::controller::protections) fn unreachable_brokers(
        &self,
        view: &View<'_>,
    ) -> impl Iterator<Item = (NodeId, String)> {
        let has_failed = |listener: &ListenerReachability| {
            !listener.has_accepted() && listener.attempts >= REACHABILITY_PROBES_MAX
        };
        self.brokers
            .values()
            .filter(move |known| known.listeners.iter().all(has_failed))
            .filter_map(|known| Some(&known.listeners.first()?.probe))
            .filter(|probe| {
                probed_broker_if_unfenced(view, probe).is_some()
                    && ProtectionPolicy::of(view).detects_crashes()
            })
            .map(|probe| {
                (
                    probe.broker,
                    HostPort::new(&probe.host, probe.port).quoted(),
                )
            })
    }
}

/// The broker that `probe` is aimed at, if it is unfenced and still has the probe's broker epoch.
fn probed_broker_if_unfenced<'a>(view: &View<'a>, probe: &PortProbe) -> Option<&'a Broker> {
    view.image
        .broker(probe.broker)
        .filter(|broker| broker.epoch == probe.epoch && !broker.fenced)
}
