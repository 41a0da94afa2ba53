//! Limits of connections: in total, per listener, per address, and new ones per second
//! (`max.connections`, `max.connections.per.ip`, its overrides, `max.connection.creation.rate`).
//!
//! As in Java, too many connections from one address are closed at once. The other limits make the
//! listener wait before it accepts, so that clients wait in the backlog.

pub(super) mod budget;
pub(super) mod dynamic_limits;
pub(super) mod hosts;
pub(super) mod voters;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use self::budget::Budget;
use crate::lock;
use crate::open_files::OpenFiles;

/// The window of the rate limit. All connections that one window allows may be created at once.
const RATE_WINDOW: Duration = Duration::from_secs(1);

/// The limits that all listeners share.
#[derive(Debug)]
pub(crate) struct Limits {
    /// The connection slots of the process. There are never more than `files` allows.
    pub(crate) slots: Arc<Slots>,
    pub(crate) files: OpenFiles,
    pub(crate) rate: Rate,
    by_ip: Mutex<ByIp>,
}

/// The limits of each open connection.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimits {
    /// `socket.request.max.bytes`.
    pub(crate) frame_bytes_max: usize,
    /// `connections.max.idle.ms`.
    pub(crate) idle_max: Option<Duration>,
    /// The longest time from the first byte of a frame to the last, in both directions.
    pub(crate) frame_time_max: Duration,
    pub(crate) budget: Budget,
    pub(crate) downloads: Budget,
}

/// The limits of one listener.
#[derive(Debug)]
pub(crate) struct ListenerLimits {
    /// The prefix of this listener's configs.
    pub(crate) prefix: String,
    pub(crate) slots: Arc<Slots>,
    pub(crate) rate: Rate,
    /// The listener's connection limit and connection rate limit in the static config.
    pub(crate) file_limits: (u32, u32),
}

#[derive(Debug)]
struct ByIp {
    max: u32,
    overrides: HashMap<IpAddr, u32>,
    open: HashMap<IpAddr, u32>,
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub(crate) struct Admission {
    limits: Arc<Limits>,
    ip: IpAddr,
    _slots: [Slot; 2],
}

/// `max.connections` of the process or of a listener. Connections above a lowered limit stay open.
/// A listener takes a slot before it waits for a connection.
#[derive(Debug)]
pub(crate) struct Slots {
    state: Mutex<SlotState>,
    freed: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SlotState {
    taken: u32,
    max: u32,
}

/// One of [`Slots`], returned when dropped.
#[derive(Debug)]
pub(crate) struct Slot(Arc<Slots>);

impl Slots {
    pub(crate) fn new(max: u32) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(SlotState { taken: 0, max }),
            freed: Notify::new(),
        })
    }

    pub(crate) fn set_max(&self, max: u32) {
        lock(&self.state).max = max;
        self.freed.notify_one();
    }

    pub(crate) fn try_take(self: &Arc<Self>) -> Option<Slot> {
        let mut state = lock(&self.state);
        if state.taken >= state.max {
            return None;
        }
        state.taken += 1;
        if state.taken < state.max {
            // Another listener may wait, too.
            self.freed.notify_one();
        }
        Some(Slot(Arc::clone(self)))
    }

    pub(crate) async fn take(self: &Arc<Self>) -> Slot {
        loop {
            let freed = self.freed.notified();
            if let Some(slot) = self.try_take() {
                return slot;
            }
            freed.await;
        }
    }

    /// Why no slot is free, and what to do; `key` sets the limit.
    pub(crate) fn describe_full(&self, key: &str) -> String {
        let SlotState { taken, max } = *lock(&self.state);
        format!(
            "{taken} connections are open, and {key}={max}: raise that limit, or close some \
            connections"
        )
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.0.state).taken -= 1;
        self.0.freed.notify_one();
    }
}

impl Limits {
    pub(crate) fn new(
        connections_max: u32,
        per_ip_max: u32,
        per_ip_overrides: HashMap<IpAddr, u32>,
        rate_max: u32,
        files: OpenFiles,
    ) -> Self {
        Self {
            slots: Slots::new(connections_max.min(files.connections_max())),
            files,
            rate: Rate::new(rate_max),
            by_ip: Mutex::new(ByIp {
                max: per_ip_max,
                overrides: per_ip_overrides,
                open: HashMap::new(),
            }),
        }
    }

    pub(crate) fn set_connections_max(&self, max: u32) {
        self.slots.set_max(max.min(self.files.connections_max()));
    }

    pub(crate) fn set_by_ip(&self, max: u32, overrides: HashMap<IpAddr, u32>) {
        let mut by_ip = lock(&self.by_ip);
        by_ip.max = max;
        by_ip.overrides = overrides;
    }

    /// Like [`Slots::describe_full`], but the limit of open files may be the reason too.
    pub(crate) fn describe_full(&self) -> String {
        let SlotState { taken, max } = *lock(&self.slots.state);
        if max < self.files.connections_max() {
            return self.slots.describe_full("max.connections");
        }
        format!(
            "{taken} connections are open, {}",
            self.files.describe_full()
        )
    }

    /// Counts a connection; `None` when `ip` has reached its limit.
    pub(crate) fn admit(self: &Arc<Self>, ip: IpAddr, slots: [Slot; 2]) -> Option<Admission> {
        let ip = ip.to_canonical();
        let mut by_ip = lock(&self.by_ip);
        let max = *by_ip.overrides.get(&ip).unwrap_or(&by_ip.max);
        let open = by_ip.open.get(&ip).copied().unwrap_or(0);
        if open >= max {
            return None;
        }

        by_ip.open.insert(ip, open + 1);
        Some(Admission {
            limits: Arc::clone(self),
            ip,
            _slots: slots,
        })
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let open = &mut lock(&self.limits.by_ip).open;
        if let Some(count) = open.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.ip);
            }
        }
    }
}

/// Limits new connections per second.
#[derive(Debug)]
pub(crate) struct Rate(Mutex<RateState>);

#[derive(Debug)]
struct RateState {
    per_second: u32,
    /// The time up to which the connections so far have used up the rate.
    used_until: Option<Instant>,
}

impl Rate {
    pub(crate) const fn new(per_second: u32) -> Self {
        Self(Mutex::new(RateState {
            per_second,
            used_until: None,
        }))
    }

    pub(crate) fn set(&self, per_second: u32) {
        lock(&self.0).per_second = per_second;
    }

    /// Counts a connection and returns how long the next one has to wait.
    pub(crate) fn take(&self, now: Instant) -> Duration {
        let mut state = lock(&self.0);
        if state.per_second == 0 {
            return RATE_WINDOW;
        }
        let share = RATE_WINDOW / state.per_second;
        let until = state.used_until.map_or(now, |until| until.max(now)) + share;
        state.used_until = Some(until);
        let used = until.saturating_duration_since(now);
        used.saturating_sub(RATE_WINDOW - share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_LIMIT: OpenFiles = OpenFiles(None);

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    async fn slots(limits: &Limits) -> [Slot; 2] {
        [limits.slots.take().await, Slots::new(1).take().await]
    }

    #[tokio::test]
    async fn address_is_rejected_at_its_limit_and_admitted_after_a_close() {
        let overrides = HashMap::from([(address(2), 1)]);
        let limits = Arc::new(Limits::new(100, 2, overrides, u32::MAX, NO_LIMIT));
        let mut open = Vec::new();
        for (last, is_admitted) in [(1, true), (1, true), (1, false), (2, true), (2, false)] {
            let admission = limits.admit(address(last), slots(&limits).await);
            assert_eq!(admission.is_some(), is_admitted, "address {last}");
            open.extend(admission);
        }
        let mapped = "::ffff:10.0.0.1".parse().unwrap();
        assert!(limits.admit(mapped, slots(&limits).await).is_none());
        open.clear();
        assert!(limits.admit(address(2), slots(&limits).await).is_some());
        assert!(lock(&limits.by_ip).open.is_empty());
        assert_eq!(lock(&limits.slots.state).taken, 0);
    }

    #[test]
    fn rate_allows_a_burst_of_a_second_and_then_spaces_connections() {
        let now = Instant::now();
        let rate = Rate::new(10);
        let waits: Vec<_> = (0..12).map(|_| rate.take(now).as_millis()).collect();
        assert_eq!(waits, [0, 0, 0, 0, 0, 0, 0, 0, 0, 100, 200, 300]);
        let later = now + Duration::from_secs(5);
        assert_eq!(rate.take(later), Duration::ZERO);
        let unlimited = Rate::new(i32::MAX as u32);
        assert!((0..1000).all(|_| unlimited.take(now) == Duration::ZERO));
    }

    #[test]
    fn full_slots_name_their_limit_and_files_are_never_exceeded() {
        let limits = Limits::new(2, 9, HashMap::new(), u32::MAX, OpenFiles(Some(40)));
        let mut open: Vec<_> = std::iter::from_fn(|| limits.slots.try_take()).collect();
        assert_eq!(open.len(), 2);
        let text = limits.describe_full();
        assert!(
            text.starts_with("2 connections are open, and max.connections=2: "),
            "{text}"
        );
        // The disk, HTTP and outgoing connections leave 4 of the 40 files.
        limits.set_connections_max(1_000_000);
        open.extend(std::iter::from_fn(|| limits.slots.try_take()));
        assert_eq!(open.len(), 4);
        let text = limits.describe_full();
        let start = "4 connections are open, as many as the limit of 40 open files allows: raise";
        assert!(text.starts_with(start), "{text}");
    }

    #[tokio::test]
    async fn changed_limits_apply_while_connections_are_open() {
        let limits = Arc::new(Limits::new(2, 10, HashMap::new(), u32::MAX, NO_LIMIT));
        let (first, second) = (slots(&limits).await, slots(&limits).await);
        assert!(limits.slots.try_take().is_none());
        limits.set_connections_max(1);
        drop(first);
        assert!(limits.slots.try_take().is_none(), "one is still open");
        let waiting = tokio::join!(limits.slots.take(), limits.slots.take(), async {
            limits.set_connections_max(3);
        });
        drop(waiting);
        limits.set_by_ip(0, HashMap::from([(address(2), 1)]));
        assert!(limits.admit(address(1), second).is_none());
        assert!(limits.admit(address(2), slots(&limits).await).is_some());
    }
}
