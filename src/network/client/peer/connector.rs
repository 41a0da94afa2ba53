//! The connection to one other node, and the task that keeps it.
//!
//! The task runs while there are requests, or while a connection is open or to be kept open. The
//! core and the task share [`ConnectorState`], under a lock that is never held while waiting.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use kraftd_core::node::{Event, PeerAnswer};
use kraftd_core::raft::{CallFault, Peer, PeerName, PeerRequest};
use kraftd_core::types::CallId;
use tokio::io::AsyncReadExt;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::buffers::{reserve, take_frame, write};
use super::connector_state::{Address, ConnectorState, QueuedRequest, address};
use super::dial::{self, ReadyStream};
use super::errors::{PeerError, response_timeout, unresponsive_port};
use super::login::authenticate;
use super::protocol::{self, Protocol, ReceivedFrame};
use super::shared::PeerContext;
use super::status::PeerStatus;
use super::steps::StepTimeout;
use super::{connection, detour};
use crate::lock;
use crate::wire::frame::LENGTH_BYTES;
use kraftd_config::HostPort;

/// The most requests to one node that may wait to be sent or answered.
pub(super) const PENDING_REQUESTS_MAX: usize = 8;
/// The initial and the maximum backoff before a connection that must stay open is reopened.
const RECONNECT_BACKOFF_MIN: Duration = Duration::from_millis(50);
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_millis(500);
/// One bootstrap address can stand for all controllers, as a Kubernetes service does. A connection
/// stays with the controller that it has reached, which may never learn of a leader, and can even
/// be this node. So the connection is replaced if it has not served a fetch for this time. That is
/// longer than a usual election, after which the same controller would name the leader.
const BOOTSTRAP_FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// A probe gets this many request timeouts, so that a slow link does not count as a broken one.
const PROBE_TIMEOUT_FACTOR: u32 = 4;
/// TCP keepalive pauses while a probe is unacknowledged, so a probe must not take longer to fail.
const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(8);

/// The connection to one other node.
pub(super) struct Connector {
    name: PeerName,
    shared: Arc<PeerContext>,
    demand: Mutex<ConnectorState>,
    changed: Notify,
    status: Mutex<PeerStatus>,
    last_response: Mutex<Option<Instant>>,
    /// When a bootstrap server first responded since it last served a fetch.
    fruitless_since: Mutex<Option<Instant>>,
}

/// Why a connection ended, or was not made.
enum CloseReason {
    /// The core has asked to close the connection.
    HungUp,
    /// No request needs it, or requests need another address.
    Unneeded,
    Failed(PeerError),
}

impl<E: Into<PeerError>> From<E> for CloseReason {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl Connector {
    pub(super) fn new(name: PeerName, shared: Arc<PeerContext>) -> Self {
        Self {
            name,
            shared,
            demand: Mutex::default(),
            changed: Notify::new(),
            status: Mutex::new(PeerStatus::new(name)),
            last_response: Mutex::default(),
            fruitless_since: Mutex::default(),
        }
    }

    /// Queues a request. Returns false if too many requests to this node are pending.
    pub(super) fn send(
        self: &Arc<Self>,
        runtime: &Handle,
        call: CallId,
        to: &Peer,
        request: PeerRequest,
    ) -> bool {
        let mut demand = lock(&self.demand);
        if demand.queue.len() + demand.sent >= PENDING_REQUESTS_MAX {
            return false;
        }

        demand.queue.push_back(QueuedRequest {
            call,
            to: address(to),
            request,
            deadline: Instant::now() + self.shared.settings.request_timeout,
        });
        self.wake(runtime, &mut demand);
        true
    }

    /// Closes the connection and forgets all requests.
    pub(super) fn hang_up(&self) {
        let mut demand = lock(&self.demand);
        demand.queue.clear();
        demand.sent = 0;
        demand.hangups += 1;
        self.changed.notify_one();
    }

    /// Sets where to stay connected, if anywhere.
    pub(super) fn keep_open(self: &Arc<Self>, runtime: &Handle, peer: Option<&Peer>) {
        let mut demand = lock(&self.demand);
        let address = peer.map(address);
        if demand.keep_open != address {
            demand.keep_open = address;
            demand.keep_changes += 1;
            self.wake(runtime, &mut demand);
        }
    }

    /// Wakes the task, or starts it if necessary.
    fn wake(self: &Arc<Self>, runtime: &Handle, demand: &mut ConnectorState) {
        let is_needed = demand.keep_open.is_some() || !demand.queue.is_empty();
        // A task that panicked has not cleared `task`.
        let has_ended = demand.task.as_ref().is_none_or(AbortHandle::is_finished);
        if has_ended && is_needed {
            demand.sent = 0;
            let task = runtime.spawn(Arc::clone(self).run());
            demand.task = Some(task.abort_handle());
        }
        self.changed.notify_one();
    }

    pub(super) fn stop(&self) {
        if let Some(task) = lock(&self.demand).task.take() {
            task.abort();
        }
    }

    pub(super) fn is_unused(&self) -> bool {
        let demand = lock(&self.demand);
        demand.keep_open.is_none() && demand.task.as_ref().is_none_or(AbortHandle::is_finished)
    }

    pub(super) fn forget_untested_failure(&self) {
        if self.is_unused() {
            lock(&self.status).error = None;
        }
    }

    pub(super) fn status(&self) -> PeerStatus {
        PeerStatus {
            seen: lock(&self.last_response).map(|at| at.elapsed()),
            ..lock(&self.status).clone()
        }
    }

    fn notify(&self, event: Event) {
        (self.shared.notify)(event);
    }

    fn answer(&self, call: CallId, outcome: Result<PeerAnswer, CallFault>) {
        self.notify(Event::Answered { call, outcome });
    }

    /// Restarts the timeouts of the queued requests, after a step of connecting has succeeded.
    fn restart_timeouts(&self) {
        let deadline = Instant::now() + self.shared.settings.request_timeout;
        for queued in &mut lock(&self.demand).queue {
            queued.deadline = deadline;
            self.notify(Event::Connecting(queued.call));
        }
    }

    /// Opens one connection after the other while one is needed.
    async fn run(self: Arc<Self>) {
        let mut pause = RECONNECT_BACKOFF_MIN;
        while let Some(mut connection) = self.next_connection() {
            let began = Instant::now();
            let end = connection.run().await;
            let is_unneeded = matches!(end, CloseReason::Unneeded);
            // The backoff is not reset after a connection that failed right after it was opened.
            if is_unneeded || (connection.was_open() && began.elapsed() > RECONNECT_BACKOFF_MAX) {
                pause = RECONNECT_BACKOFF_MIN;
            }

            self.report_end(&mut connection, end);
            if !is_unneeded {
                self.back_off(&connection.target, pause).await;
                pause = (pause * 2).min(RECONNECT_BACKOFF_MAX);
            }
        }
    }

    /// The next connection to open. `None` ends the task.
    fn next_connection(&self) -> Option<Connection<'_>> {
        let mut demand = lock(&self.demand);
        let requested = demand.queue.front().map(|queued| queued.to.clone());
        let target = requested.or_else(|| demand.keep_open.clone());
        if target.is_none() {
            demand.task = None;
        }
        target.map(|target| Connection {
            connector: self,
            target,
            hangups: demand.hangups,
            keep_changes: demand.keep_changes,
            protocol: None,
        })
    }

    /// Waits before the same address is tried again without a request.
    async fn back_off(&self, target: &Address, pause: Duration) {
        let end = Instant::now() + pause;
        let is_idle = || {
            let demand = lock(&self.demand);
            demand.queue.is_empty() && demand.keep_open.as_ref() == Some(target)
        };
        while is_idle() {
            tokio::select! {
                () = self.changed.notified() => {}
                () = sleep_until(end) => return,
            }
        }
    }

    /// Reports the end of a connection to the core and in the log.
    fn report_end(&self, connection: &mut Connection<'_>, end: CloseReason) {
        let protocol = connection.protocol.as_mut();
        let mut calls = protocol.map(Protocol::take_calls).unwrap_or_default();
        let was_open = connection.was_open();
        let (fault, is_failure) = match end {
            CloseReason::HungUp => return self.set_closed("closed after a timeout"),
            CloseReason::Unneeded => {
                // This node has closed the connection, which is no failure of the other one.
                lock(&self.status).connected = None;
                (CallFault::Closed, false)
            }
            CloseReason::Failed(PeerError { fault, text, .. }) => {
                self.log_failure(&connection.target, &text, was_open);
                (fault, true)
            }
        };

        // After a hangup, the core expects no answer to its earlier requests.
        let mut demand = lock(&self.demand);
        if demand.hangups != connection.hangups {
            return;
        }
        demand.sent = 0;
        let sent_count = calls.len();
        if is_failure && !was_open {
            // The connection never opened, so the queued requests to its address fail too.
            let is_for_target = |queued: &QueuedRequest| queued.to == connection.target;
            let failed = demand.queue.iter().filter(|queued| is_for_target(queued));
            calls.extend(failed.map(|queued| queued.call));
            demand.queue.retain(|queued| !is_for_target(queued));
        }

        // A node that stays down is reported again only if a request has failed.
        let is_lost = is_failure && fault == CallFault::Closed;
        let is_new = was_open || calls.len() > sent_count || !demand.is_lost;
        demand.is_lost |= is_lost;
        drop(demand);

        for call in calls {
            self.answer(call, Err(fault));
        }
        match self.name {
            PeerName::Node(peer) if is_lost && is_new => self.notify(Event::PeerLost { peer }),
            PeerName::Node(peer) if is_failure && !is_lost => {
                self.notify(Event::PeerUnreachable { peer });
            }
            _ => {}
        }
    }

    fn set_closed(&self, reason: &str) {
        let mut status = lock(&self.status);
        status.connected = None;
        status.error = Some(reason.to_owned());
    }

    /// Logs a failure. A repeated one has the level debug.
    fn log_failure(&self, (host, port): &Address, reason: &str, was_open: bool) {
        let is_repeated = lock(&self.status).error.as_deref() == Some(reason);
        self.set_closed(reason);
        let name = self.name;
        let address = HostPort::new(host, *port);
        if was_open {
            tracing::info!("Connection to {name} at {address} ended: {reason}");
        } else if is_repeated {
            tracing::debug!("Cannot connect to {name} at {address}: {reason}");
        } else {
            tracing::info!("Cannot connect to {name} at {address}: {reason}");
        }
    }
}

/// One connection, from the first attempt to its end.
struct Connection<'a> {
    connector: &'a Connector,
    target: Address,
    /// [`ConnectorState::hangups`] and [`ConnectorState::keep_changes`] at its start.
    hangups: u64,
    keep_changes: u64,
    protocol: Option<Protocol>,
}

impl Connection<'_> {
    async fn run(&mut self) -> CloseReason {
        let settings = &self.connector.shared.settings;
        let mut ready = tokio::select! {
            connected = self.connect() => match connected {
                Ok(ready) => ready,
                Err(error) => return CloseReason::Failed(error),
            },
            end = self.cancelled() => return end,
        };

        let client_id = format!("raft-client-{}", settings.node_id);
        let mut protocol = Protocol::new(client_id, Instant::now() + settings.request_timeout);
        let Err(end) = self.exchange(&mut ready, &mut protocol).await;
        self.protocol = Some(protocol);

        if let CloseReason::HungUp | CloseReason::Failed(_) = end {
            // A reset discards the unsent requests, whose answers the core no longer expects.
            let _ = ready.stream.tcp().set_zero_linger();
        }
        end
    }

    fn was_open(&self) -> bool {
        self.protocol.as_ref().is_some_and(Protocol::is_open)
    }

    async fn connect(&self) -> Result<ReadyStream, PeerError> {
        let Connector { shared, status, .. } = self.connector;
        let (host, port) = self.target.clone();
        {
            let mut status = lock(status);
            (status.host, status.port) = (host.clone(), port);
            status.addresses.clear();
        }

        let direct = self.connect_directly();
        let ready = match self.connector.name {
            PeerName::Node(id) => {
                let to = HostPort { host, port };
                let convert = connection::Connection::into_ready;
                detour::connect_to_leader(&shared.settings, (id, &to), direct, convert).await?
            }
            _ => direct.await?,
        };
        lock(status).connected = ready.stream.tcp().peer_addr().ok();
        Ok(ready)
    }

    /// Resolves the host, connects and authenticates.
    async fn connect_directly(&self) -> Result<ReadyStream, PeerError> {
        let Connector { shared, status, .. } = self.connector;
        let (host, port) = &self.target;
        let progressed = || self.connector.restart_timeouts();
        let steps = self.steps(&progressed);
        let addresses = shared.resolver.addresses((host, *port), steps.limit);
        let addresses = addresses.await?;
        lock(status).addresses.clone_from(&addresses);
        let outgoing = shared.settings.outgoing.current();
        dial::open((host, &addresses), &outgoing, steps).await
    }

    fn steps<'a>(&self, progressed: &'a (dyn Fn() + Sync)) -> StepTimeout<'a> {
        let limit = self.connector.shared.settings.request_timeout;
        StepTimeout { limit, progressed }
    }

    /// Waits until the core no longer wants the connection that is being made.
    async fn cancelled(&self) -> CloseReason {
        loop {
            {
                let demand = lock(&self.connector.demand);
                if demand.hangups != self.hangups {
                    return CloseReason::HungUp;
                }
                let wanted = demand.queue.front().map(|queued| &queued.to);
                if wanted.or(demand.keep_open.as_ref()) != Some(&self.target) {
                    return CloseReason::Unneeded;
                }
            }
            self.connector.changed.notified().await;
        }
    }

    /// Whether a bootstrap server has served no fetch for [`BOOTSTRAP_FETCH_TIMEOUT`].
    fn is_bootstrap_stalled(&self) -> bool {
        let since = *lock(&self.connector.fruitless_since);
        since.is_some_and(|since| since.elapsed() >= BOOTSTRAP_FETCH_TIMEOUT)
    }

    /// Writes the queued requests to the protocol, once the other side's versions are known.
    fn send_queued(&self, protocol: &mut Protocol) -> Result<(), CloseReason> {
        let mut demand = lock(&self.connector.demand);
        if demand.hangups != self.hangups {
            return Err(CloseReason::HungUp);
        }

        let is_other = |address: &Address| *address != self.target;
        let is_elsewhere = match demand.queue.front() {
            Some(queued) => is_other(&queued.to),
            // An idle connection moves only after the core has changed `keep_open`. Otherwise it
            // would alternate between that address and the address of the requests.
            None if protocol.is_busy() || demand.keep_changes == self.keep_changes => false,
            None => demand.keep_open.as_ref().is_some_and(is_other),
        };
        // The connection closes only before a request, which then opens the next one at once.
        let is_replaced = !demand.queue.is_empty()
            && protocol.is_open()
            && protocol.waiting() == 0
            && self.is_bootstrap_stalled();
        if is_elsewhere || is_replaced {
            return Err(CloseReason::Unneeded);
        }
        if !protocol.is_open() {
            return Ok(());
        }

        let mut rejected = Vec::new();
        while let Some(queued) = demand.queue.pop_front_if(|next| next.to == self.target) {
            match protocol.send(queued.call, &queued.request, queued.deadline) {
                Ok(()) => demand.sent += 1,
                Err(fault) => rejected.push((queued.call, fault)),
            }
        }
        drop(demand);

        for (call, fault) in rejected {
            self.connector.answer(call, Err(fault));
        }
        Ok(())
    }

    /// Sends requests and receives responses until the connection ends.
    async fn exchange(
        &self,
        ready: &mut ReadyStream,
        protocol: &mut Protocol,
    ) -> Result<Infallible, CloseReason> {
        let mut buffer = BytesMut::new();
        let mut last_used = Instant::now();
        let mut is_unflushed = false;
        loop {
            // Re-authentication must not cut into a request or a response. So once it is due, no
            // further request is sent until all earlier ones are answered.
            let is_login_due = ready.renew_at.is_some_and(|at| Instant::now() >= at);
            let is_idle = protocol.waiting() == 0 && buffer.is_empty() && protocol.out.is_empty();
            if is_login_due && is_idle {
                self.reauthenticate(ready).await?;
                continue;
            }
            if !is_login_due {
                self.send_queued(protocol)?;
            }

            if protocol.waiting() > 0 {
                last_used = Instant::now();
            }
            let until = self.deadline(protocol, last_used);
            let probe_at = self.next_probe(protocol);
            let has_output = is_unflushed || !protocol.out.is_empty();

            let (mut reader, mut writer) = tokio::io::split(&mut ready.stream);
            reserve(&mut buffer);
            tokio::select! {
                () = self.connector.changed.notified() => {}
                () = sleep_until(ready.renew_at.unwrap_or(until)),
                    if !is_login_due && ready.renew_at.is_some() => {}
                () = sleep_until(probe_at.unwrap_or(until)), if probe_at.is_some() => {
                    protocol.probe(self.probe_deadline());
                }
                read = reader.read_buf(&mut buffer) => self.receive(read?, &mut buffer, protocol)?,
                written = write(&mut writer, &mut protocol.out, &mut is_unflushed),
                    if has_output => written?,
                () = sleep_until(until) => {
                    if !protocol.is_open() {
                        return Err(CloseReason::Failed(unresponsive_port()));
                    }
                    if protocol.waiting() > 0 {
                        return Err(CloseReason::Failed(response_timeout()));
                    }
                    if lock(&self.connector.demand).queue.is_empty() {
                        return Err(CloseReason::Unneeded);
                    }
                }
            }
        }
    }

    /// When to test a kept connection that carries no requests.
    ///
    /// Followers send each other nothing until an election. TCP keepalive ends at the nearest
    /// proxy or kernel, so only a response shows that the other voter could be asked for its vote.
    fn next_probe(&self, protocol: &Protocol) -> Option<Instant> {
        let is_kept = lock(&self.connector.demand).keep_open.is_some();
        if !is_kept || protocol.waiting() > 0 {
            return None;
        }

        let last_response = (*lock(&self.connector.last_response))?;
        Some(last_response + self.connector.shared.settings.request_timeout)
    }

    /// When a probe that is sent now has failed. It never gets less time than a request.
    fn probe_deadline(&self) -> Instant {
        let request_timeout = self.connector.shared.settings.request_timeout;
        let patience = PROBE_TIMEOUT_MAX.min(request_timeout * PROBE_TIMEOUT_FACTOR);
        Instant::now() + patience.max(request_timeout)
    }

    /// Re-authenticates before the SASL session expires (KIP-368).
    async fn reauthenticate(&self, ready: &mut ReadyStream) -> Result<(), CloseReason> {
        let settings = &self.connector.shared.settings;
        let Some(login) = &settings.outgoing.current().login else {
            ready.renew_at = None;
            return Ok(());
        };
        let progressed = || self.connector.restart_timeouts();
        let steps = self.steps(&progressed);
        ready.renew_at = authenticate(&mut ready.stream, login, &self.target.0, steps).await?;
        Ok(())
    }

    /// The earliest deadline of a response; without pending requests, the end of the idle timeout.
    fn deadline(&self, protocol: &Protocol, last_used: Instant) -> Instant {
        const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);
        if let Some(deadline) = protocol.deadline() {
            return deadline;
        }

        let is_kept = lock(&self.connector.demand).keep_open.is_some();
        if is_kept {
            return last_used + FOREVER;
        }
        let idle_max = self.connector.shared.settings.idle_max;
        last_used + idle_max.unwrap_or(FOREVER)
    }

    /// Processes all complete frames.
    fn receive(
        &self,
        read_bytes: usize,
        buffer: &mut BytesMut,
        protocol: &mut Protocol,
    ) -> Result<(), CloseReason> {
        if read_bytes == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }

        while let Some(length) = protocol::frame_length(buffer)?
            && buffer.len() >= LENGTH_BYTES + length
        {
            self.handle(protocol.receive(take_frame(buffer, length))?);
        }

        // The bytes of an incomplete response show that the other node is alive.
        lock(&self.connector.status).partial_bytes = buffer.len();
        let timeout = self.connector.shared.settings.request_timeout;
        for call in protocol.progress(buffer.len(), Instant::now(), timeout) {
            *lock(&self.connector.last_response) = Some(Instant::now());
            self.connector.notify(Event::Receiving(call));
        }
        Ok(())
    }

    fn handle(&self, received: ReceivedFrame) {
        let connector = self.connector;
        *lock(&connector.last_response) = Some(Instant::now());
        match received {
            ReceivedFrame::OtherVersion => connector.restart_timeouts(),
            // A successful probe is not reported to the core.
            ReceivedFrame::Probed => {}
            ReceivedFrame::Open { pre_vote } => {
                connector.restart_timeouts();
                lock(&connector.status).error = None;
                lock(&connector.demand).is_lost = false;
                let (host, port) = &self.target;
                let address = HostPort::new(host, *port);
                // A node without a leader replaces its bootstrap connections every few seconds.
                if lock(&connector.fruitless_since).take().is_some() {
                    tracing::debug!("Reconnected to {} at {address}", connector.name);
                } else {
                    tracing::info!("Connected to {} at {address}", connector.name);
                }
                if let PeerName::Node(peer) = connector.name {
                    connector.notify(Event::PeerFound { peer, pre_vote });
                }
            }
            ReceivedFrame::Response(call, answer) => {
                let mut demand = lock(&connector.demand);
                if demand.hangups == self.hangups {
                    demand.sent = demand.sent.saturating_sub(1);
                }
                drop(demand);

                let mut fruitless_since = lock(&connector.fruitless_since);
                if answer.is_served_fetch() {
                    *fruitless_since = None;
                } else if let PeerName::Bootstrap(_) = connector.name {
                    fruitless_since.get_or_insert_with(Instant::now);
                }
                drop(fruitless_since);
                connector.answer(call, Ok(answer));
            }
        }
    }
}
