//! Sessions of brokers and the state that they reported last. This state is not replicated.

use std::collections::BTreeMap;

use super::late_brokers::LateBrokers;
use crate::controller::View;
use crate::controller::protections::HeldBrokers;
use crate::image::{Broker, Image};
use crate::types::{BrokerEpoch, Instant, NodeId, Offset};

/// What the active controller knows about one broker from its heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerState {
    /// The last metadata offset (inclusive) that the broker has applied; -1 before its first
    /// report.
    metadata_offset: i64,
    /// During a controlled shutdown: the offset that all active brokers must have applied before
    /// this one may stop.
    shutdown_offset: Option<i64>,
    /// Whether this controller knows the broker's state first-hand, from a heartbeat or from
    /// completing the broker's fencing. It is false until then, and again after another process has
    /// tried to register with the broker's id.
    has_reported: bool,
}

const STATE_BEFORE_FIRST_HEARTBEAT: BrokerState = BrokerState {
    metadata_offset: -1,
    shutdown_offset: None,
    has_reported: false,
};

/// The sessions of all brokers.
///
/// A session belongs to an incarnation (id and epoch), so that the heartbeat of an older
/// incarnation does not keep a newer one alive.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    /// The time of each incarnation's last heartbeat. The map is bounded: expired entries are
    /// removed, and only registered brokers get one.
    last_heartbeats: BTreeMap<(NodeId, BrokerEpoch), Instant>,
    states: BTreeMap<NodeId, BrokerState>,
    /// Their signs of life only postpone the expiry of a session. They count as no heartbeat.
    pub late_brokers: LateBrokers,
}

impl Sessions {
    /// Starts a new session for every unfenced broker, because a new active controller has not
    /// received heartbeats yet.
    #[must_use]
    pub fn new(image: &Image, now: Instant, session_ms: u64) -> Self {
        let mut sessions = Self::default();
        for (id, broker) in image.brokers() {
            sessions.register(*id);
            if !broker.fenced {
                sessions.renew(*id, broker.epoch, now);
            }
        }

        sessions.late_brokers = LateBrokers::new(image, now, session_ms);
        sessions
    }

    /// Renews the session of this incarnation.
    pub fn renew(&mut self, id: NodeId, epoch: BrokerEpoch, now: Instant) {
        self.last_heartbeats.insert((id, epoch), now);
        self.late_brokers.end_extension(id);
    }

    /// Ends the session of an incarnation that has crashed.
    pub(super) fn end_session(&mut self, id: NodeId, epoch: BrokerEpoch) {
        self.last_heartbeats.remove(&(id, epoch));
    }

    /// Whether this incarnation has sent a heartbeat within `session_ms`.
    #[must_use]
    pub fn has_session(
        &self,
        id: NodeId,
        epoch: BrokerEpoch,
        now: Instant,
        session_ms: u64,
    ) -> bool {
        let last_heartbeat = self.last_heartbeats.get(&(id, epoch));
        last_heartbeat.is_some_and(|last_heartbeat| now.since(*last_heartbeat) <= session_ms)
    }

    /// Whether this controller has received a heartbeat of the broker within half a session
    /// timeout, and no other process has tried to register with its id since then.
    pub(in crate::controller) fn has_recent_heartbeat(
        &self,
        view: &View<'_>,
        broker: &Broker,
    ) -> bool {
        let state = self.states.get(&broker.id);
        let half_session_ms = view.settings.session_timeout_ms / 2;
        state.is_some_and(|state| state.has_reported)
            && self.has_session(broker.id, broker.epoch, view.now.instant, half_session_ms)
    }

    /// The ids of the brokers whose registered processes may have ended: this controller has state
    /// for them, but no recent heartbeat.
    pub(in crate::controller) fn possibly_stopped_brokers(
        &self,
        view: &View<'_>,
    ) -> impl Iterator<Item = i32> {
        let brokers = self.states.keys().filter_map(|id| view.image.broker(*id));
        brokers
            .filter(|broker| !self.has_recent_heartbeat(view, broker))
            .map(|broker| broker.id.0)
    }

    /// Records that another process wants this broker's id, so the registered process has probably
    /// crashed. Signs of life may then come from the other process.
    pub(super) fn mark_possibly_crashed(&mut self, id: NodeId) {
        self.late_brokers.end_extension(id);
        if let Some(state) = self.states.get_mut(&id) {
            state.has_reported = false;
        }
    }

    /// Whether a heartbeat has told this controller the broker's metadata offset. A change of the
    /// broker's registration, such as a fencing, erases that offset.
    #[must_use]
    pub fn has_reported_offset(&self, id: NodeId) -> bool {
        self.states
            .get(&id)
            .is_some_and(|state| state.metadata_offset >= 0)
    }

    /// The time of the last heartbeat of this registration.
    #[must_use]
    pub fn last_heartbeat_time(&self, id: NodeId, epoch: BrokerEpoch) -> Option<Instant> {
        self.last_heartbeats.get(&(id, epoch)).copied()
    }

    /// Removes one expired session, and returns the id and epoch of its broker.
    pub fn take_expired(&mut self, now: Instant, session_ms: u64) -> Option<(NodeId, BrokerEpoch)> {
        let (key, _) = self.session_ends(session_ms).find(|(_, end)| now > *end)?;
        self.last_heartbeats.remove(&key);
        Some(key)
    }

    /// The last instant of each session, with the id and epoch of its broker.
    fn session_ends(
        &self,
        session_ms: u64,
    ) -> impl Iterator<Item = ((NodeId, BrokerEpoch), Instant)> {
        let sessions = self.last_heartbeats.iter();
        sessions.map(move |(&(id, epoch), last_heartbeat)| {
            let normal_end = last_heartbeat.plus_ms(session_ms);
            let extended_end = self.late_brokers.extended_until(id, epoch);
            (
                (id, epoch),
                normal_end.max(extended_end.unwrap_or_default()),
            )
        })
    }

    /// The earliest time at which a session can expire. No session that starts after `now` expires
    /// before that time either.
    #[must_use]
    pub fn next_expiry(&self, now: Instant, session_ms: u64) -> Instant {
        let ends = self.session_ends(session_ms).map(|(_, end)| end);
        ends.fold(now.plus_ms(session_ms), Instant::min).plus_ms(1)
    }

    /// Resets the metadata offset and the shutdown offset of a broker that registers. It keeps
    /// `has_reported`, because a running broker may only be repeating its registration. For a new
    /// incarnation that does no harm, because it is fenced until its first heartbeat.
    pub fn register(&mut self, id: NodeId) {
        let state = self
            .states
            .entry(id)
            .or_insert(STATE_BEFORE_FIRST_HEARTBEAT);
        state.metadata_offset = STATE_BEFORE_FIRST_HEARTBEAT.metadata_offset;
        state.shutdown_offset = None;
    }

    /// Forgets the broker's reported metadata offset after a change of its registration, because
    /// the broker cannot have applied that change yet.
    pub fn reset_metadata_offset(&mut self, id: NodeId) {
        if let Some(state) = self.states.get_mut(&id) {
            state.metadata_offset = -1;
        }
    }

    /// A copy of the broker's reported state, for [`Self::restore`].
    pub(super) fn state(&self, id: NodeId) -> Option<BrokerState> {
        self.states.get(&id).copied()
    }

    pub(super) fn restore(&mut self, id: NodeId, state: Option<BrokerState>) {
        match state {
            Some(state) => drop(self.states.insert(id, state)),
            None => self.remove(id),
        }
    }

    /// Repairs the state after the records from `first_unwritten_offset` on could not be written.
    /// Each unfenced broker without a session gets a new session, so that it is fenced when that
    /// session expires. Shutdown offsets among the unwritten records become unknown again.
    pub(in crate::controller) fn reset_after_failed_write(
        &mut self,
        image: &Image,
        now: Instant,
        first_unwritten_offset: Offset,
    ) {
        let unfenced_brokers = image.brokers().iter().filter(|(_, broker)| !broker.fenced);
        for (id, broker) in unfenced_brokers {
            self.last_heartbeats
                .entry((*id, broker.epoch))
                .or_insert(now);
        }

        let shutdown_offsets = self
            .states
            .values_mut()
            .filter_map(|state| state.shutdown_offset.as_mut());
        for offset in shutdown_offsets.filter(|offset| **offset >= first_unwritten_offset.0) {
            *offset = i64::MAX;
        }
    }

    /// Removes a broker that is no longer registered.
    pub fn remove(&mut self, id: NodeId) {
        self.states.remove(&id);
    }

    /// Stores the metadata offset that a broker has reported. If the broker is `fenced`, its
    /// controlled shutdown is over.
    pub fn record_reported_state(&mut self, id: NodeId, fenced: bool, metadata_offset: i64) {
        let state = self
            .states
            .entry(id)
            .or_insert(STATE_BEFORE_FIRST_HEARTBEAT);
        state.metadata_offset = metadata_offset;
        state.has_reported = true;
        if fenced {
            state.shutdown_offset = None;
        }
    }

    /// Starts or continues a controlled shutdown. The broker may stop once every active broker has
    /// applied `offset` (inclusive). Pass `i64::MAX` while that offset is unknown.
    pub fn set_shutdown_offset(&mut self, id: NodeId, offset: i64) {
        if let Some(state) = self.states.get_mut(&id) {
            state.shutdown_offset = Some(offset);
        }
    }

    /// The offset that all active brokers must apply before this one may stop, or `None` if it is
    /// not in controlled shutdown.
    #[must_use]
    pub fn shutdown_offset(&self, id: NodeId) -> Option<i64> {
        self.states.get(&id)?.shutdown_offset
    }

    /// The ids of the brokers in controlled shutdown, in ascending order.
    pub fn brokers_in_shutdown(&self) -> impl Iterator<Item = NodeId> {
        let states = self.states.iter();
        states.filter_map(|(id, state)| state.shutdown_offset.map(|_| *id))
    }

    /// The lowest metadata offset that an active broker has reported, or `i64::MAX` if no broker is
    /// active. A held broker does not count, because its offset never rises.
    #[must_use]
    pub fn lowest_active_offset(&self, view: &View<'_>) -> i64 {
        let is_unfenced = |id: NodeId| view.image.broker(id).is_some_and(|broker| !broker.fenced);
        let states = self.states.iter();
        states
            .filter(|(id, state)| is_unfenced(**id) && state.shutdown_offset.is_none())
            .filter(|(id, _)| !HeldBrokers::of(view).contains(id.0))
            .map(|(_, state)| state.metadata_offset)
            .min()
            .unwrap_or(i64::MAX)
    }
}
