//! Sessions of brokers and the state that they reported last. This state is not replicated.

use std::collections::BTreeMap;

use crate::controller::View;
use crate::image::{Broker, Image};
use crate::types::{BrokerEpoch, Instant, NodeId, Offset};

/// The state that one broker reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerState {
    /// The last metadata offset (inclusive) that it has applied; -1 before its first report.
    metadata_offset: i64,
    /// During a controlled shutdown: the offset that all active brokers must have applied before
    /// this one may stop.
    shutdown_offset: Option<i64>,
    /// False while its session is only the one that a new controller grants, or is in doubt.
    has_reported: bool,
}

const NO_REPORT: BrokerState = BrokerState {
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
    /// The time of the last heartbeat. The map is bounded: expired entries are removed, and only
    /// registered brokers get one.
    contacts: BTreeMap<(NodeId, BrokerEpoch), Instant>,
    states: BTreeMap<NodeId, BrokerState>,
}

impl Sessions {
    /// Starts a new session for every unfenced broker, because a new active controller has not
    /// received heartbeats yet.
    #[must_use]
    pub fn new(image: &Image, now: Instant) -> Self {
        let mut sessions = Self::default();
        for (id, broker) in image.brokers() {
            sessions.register(*id);
            if !broker.fenced {
                sessions.renew(*id, broker.epoch, now);
            }
        }
        sessions
    }

    /// Renews the session of this incarnation.
    pub fn renew(&mut self, id: NodeId, epoch: BrokerEpoch, now: Instant) {
        self.contacts.insert((id, epoch), now);
    }

    /// Ends the session of an incarnation that has crashed.
    pub(super) fn end(&mut self, id: NodeId, epoch: BrokerEpoch) {
        self.contacts.remove(&(id, epoch));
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
        let contact = self.contacts.get(&(id, epoch));
        contact.is_some_and(|contact| now.since(*contact) <= session_ms)
    }

    /// Whether this controller has received a heartbeat of the broker within half a session, and
    /// since then no registration of another process.
    pub(in crate::controller) fn is_present(&self, view: &View<'_>, broker: &Broker) -> bool {
        let (state, ms) = (
            self.states.get(&broker.id),
            view.settings.session_timeout_ms / 2,
        );
        state.is_some_and(|it| it.has_reported)
            && self.has_session(broker.id, broker.epoch, view.now.instant, ms)
    }

    /// Whether the broker is known here, but its registered process may have ended.
    pub(in crate::controller) fn is_absent(&self, view: &View<'_>, broker: &Broker) -> bool {
        self.states.contains_key(&broker.id) && !self.is_present(view, broker)
    }

    /// Another process wants the id of this broker, so the registered one has probably crashed.
    pub(super) fn doubt(&mut self, id: NodeId) {
        if let Some(state) = self.states.get_mut(&id) {
            state.has_reported = false;
        }
    }

    /// Whether a heartbeat has told this controller the broker's offset. A fencing erases that.
    #[must_use]
    pub fn is_heard(&self, id: NodeId) -> bool {
        self.states
            .get(&id)
            .is_some_and(|state| state.metadata_offset >= 0)
    }

    /// The time of the last heartbeat of this registration.
    #[must_use]
    pub fn last_contact(&self, id: NodeId, epoch: BrokerEpoch) -> Option<Instant> {
        self.contacts.get(&(id, epoch)).copied()
    }

    /// Removes and returns one expired session.
    pub fn take_expired(&mut self, now: Instant, session_ms: u64) -> Option<(NodeId, BrokerEpoch)> {
        let mut contacts = self.contacts.iter();
        let expired = contacts.find(|(_, contact)| now.since(**contact) > session_ms);
        let key = expired.map(|(key, _)| *key)?;
        self.contacts.remove(&key);
        Some(key)
    }

    /// The earliest time at which a session can expire, including those renewed after `now`.
    #[must_use]
    pub fn next_expiry(&self, now: Instant, session_ms: u64) -> Instant {
        let oldest = self.contacts.values().copied().min();
        oldest.unwrap_or(now).min(now).plus_ms(session_ms + 1)
    }

    /// Resets the offsets of a broker that registers. Its heartbeats still show that it runs: the
    /// registration may be a repeated one, and a new incarnation is fenced until its first one.
    pub fn register(&mut self, id: NodeId) {
        let state = self.states.entry(id).or_insert(NO_REPORT);
        (state.metadata_offset, state.shutdown_offset) = (NO_REPORT.metadata_offset, None);
    }

    /// Resets the reported offset after a change of the registration, which the broker cannot have
    /// applied yet.
    pub fn reset_offset(&mut self, id: NodeId) {
        if let Some(state) = self.states.get_mut(&id) {
            state.metadata_offset = -1;
        }
    }

    /// The reported state, for [`Self::restore`].
    pub(super) fn state(&self, id: NodeId) -> Option<BrokerState> {
        self.states.get(&id).copied()
    }

    pub(super) fn restore(&mut self, id: NodeId, state: Option<BrokerState>) {
        match state {
            Some(state) => drop(self.states.insert(id, state)),
            None => self.remove(id),
        }
    }

    /// Called when records from offset `next` on could not be written: gives unfenced brokers
    /// without a session a new one, so that they are fenced later, and resets shutdown offsets that
    /// will not be reached.
    pub(in crate::controller) fn retry_unwritten(
        &mut self,
        image: &Image,
        now: Instant,
        next: Offset,
    ) {
        let unfenced = image.brokers().iter().filter(|(_, broker)| !broker.fenced);
        for (id, broker) in unfenced {
            self.contacts.entry((*id, broker.epoch)).or_insert(now);
        }
        let offsets = self
            .states
            .values_mut()
            .filter_map(|it| it.shutdown_offset.as_mut());
        for offset in offsets.filter(|offset| **offset >= next.0) {
            *offset = i64::MAX;
        }
    }

    /// Removes a broker that is no longer registered.
    pub fn remove(&mut self, id: NodeId) {
        self.states.remove(&id);
    }

    /// Stores the offset of a heartbeat, and whether the broker is fenced after it.
    pub fn report(&mut self, id: NodeId, fenced: bool, metadata_offset: i64) {
        let state = self.states.entry(id).or_insert(NO_REPORT);
        (state.metadata_offset, state.has_reported) = (metadata_offset, true);
        if fenced {
            state.shutdown_offset = None;
        }
    }

    /// Starts or continues a controlled shutdown. The broker may stop once every active broker has
    /// applied `offset` (inclusive); `i64::MAX` while the offset is not known.
    pub fn set_shutdown_offset(&mut self, id: NodeId, offset: i64) {
        if let Some(state) = self.states.get_mut(&id) {
            state.shutdown_offset = Some(offset);
        }
    }

    /// The offset of [`Self::set_shutdown_offset`]; `None` outside of a controlled shutdown.
    #[must_use]
    pub fn shutdown_offset(&self, id: NodeId) -> Option<i64> {
        self.states.get(&id)?.shutdown_offset
    }

    /// The brokers that have a [`Self::shutdown_offset`], by id.
    pub fn stopping(&self) -> impl Iterator<Item = NodeId> {
        let states = self.states.iter();
        states.filter_map(|(id, state)| state.shutdown_offset.map(|_| *id))
    }

    /// The lowest metadata offset that any active broker has applied; `i64::MAX` without one.
    #[must_use]
    pub fn lowest_active_offset(&self, image: &Image) -> i64 {
        let is_unfenced = |id: NodeId| image.broker(id).is_some_and(|broker| !broker.fenced);
        let states = self.states.iter();
        states
            .filter(|(id, state)| is_unfenced(**id) && state.shutdown_offset.is_none())
            .map(|(_, state)| state.metadata_offset)
            .min()
            .unwrap_or(i64::MAX)
    }
}
