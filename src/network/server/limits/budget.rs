//! A memory budget. One (`queued.max.request.bytes`) is for the requests that were received and the
//! responses that are not sent yet. The metadata that observers download has another.
//!
//! The first [`FREE_BYTES`] of a request are free, and the number of requests of a connection is
//! limited. Larger requests reserve memory while their bytes arrive, and again for decoding. When a
//! request has waited [`WAIT_MAX`] for memory, the budget evicts clients that hold memory without
//! making progress: all that do not read a response, and otherwise the one with the oldest
//! incomplete request, so that honest slow clients stay.
//!
//! Heavy work runs one at a time for each kind, so that little memory is in use outside the budget.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

use crate::lock;

/// How much memory each request may use without counting against the budget.
pub(crate) const FREE_BYTES: usize = 8 * 1024;
/// The budget without `queued.max.request.bytes`.
const BYTES_DEFAULT: usize = 128 * 1024 * 1024;
/// The budget for downloads. With TLS, it lets about 600 brokers get a part at the same moment.
const DOWNLOAD_BYTES: u64 = 32 * 1024 * 1024;
/// The bytes for which one permit of the semaphore stands. The semaphore counts in 32 bits.
const UNIT_BYTES: usize = 1024;
/// How long a request waits for memory before clients without progress are evicted.
const WAIT_MAX: Duration = Duration::from_secs(2);

const NEVER_CLOSED: &str = "the budget's semaphores are never closed";

/// The most bulk requests that run at once. They keep the core busy while the responses to others
/// wait for their commit.
const BULK_REQUESTS_MAX: usize = 4;

/// Kinds of work of which only one request, or a few, may run at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeavyWork {
    /// Describing a large part of the metadata.
    Describe,
    /// Decoding a large request. Brokers send these, so they do not wait for descriptions.
    Decode,
    /// An AlterPartition with thousands of partitions, until its response. When a broker returns,
    /// all others send one at once. The core decides them in turn, and a decoded one is five times
    /// as large as its frame. So only [`BULK_REQUESTS_MAX`] are decoded ahead.
    Bulk,
}

/// The budget, shared by all connections.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    memory: Arc<Semaphore>,
    units_max: u32,
    describing: Arc<Semaphore>,
    decoding: Arc<Semaphore>,
    bulk: Arc<Semaphore>,
    stalls: Arc<Mutex<Stalls>>,
    /// [`WAIT_MAX`], except in tests.
    pub(crate) wait_max: Duration,
}

/// Memory taken from the budget; returned when dropped.
#[derive(Debug, Default)]
pub(crate) struct Reservation {
    permit: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    fn units(&self) -> usize {
        self.permit
            .as_ref()
            .map_or(0, |permit| permit.num_permits())
    }

    /// How many bytes the reservation covers, including [`FREE_BYTES`].
    pub(crate) fn bytes(&self) -> usize {
        FREE_BYTES + self.units() * UNIT_BYTES
    }
}

/// What a client has to do before its memory is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stalled {
    /// The client must send the rest of a request.
    Request,
    /// The client must read a response.
    Response,
}

/// The stalled clients, whose memory is held until they act, oldest first.
#[derive(Debug, Default)]
struct Stalls {
    entries: BTreeMap<(Instant, u64), (Stalled, Arc<Notify>)>,
    next: u64,
    /// The time of the last eviction. The freed memory needs time to reach the requests that wait.
    evicted: Option<Instant>,
}

/// An entry of [`Stalls`], removed when dropped.
#[derive(Debug)]
pub(crate) struct Stall {
    key: (Instant, u64),
    evicted: Arc<Notify>,
    stalls: Arc<Mutex<Stalls>>,
}

impl Drop for Stall {
    fn drop(&mut self) {
        lock(&self.stalls).entries.remove(&self.key);
    }
}

/// Why waiting for a client ended without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitError {
    TimedOut,
    /// The client was evicted, because other requests need its memory.
    Evicted,
}

/// Waits for a client until `deadline`, or until it is evicted.
pub(crate) async fn wait_for<T>(
    progress: impl Future<Output = T>,
    deadline: Instant,
    stall: Option<&Stall>,
) -> Result<T, WaitError> {
    let evicted = async {
        match stall {
            Some(stall) => stall.evicted.notified().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        result = progress => Ok(result),
        () = evicted => Err(WaitError::Evicted),
        () = sleep_until(deadline) => Err(WaitError::TimedOut),
    }
}

impl Budget {
    /// A budget of `bytes`, or the default, and always enough for one frame of the largest size.
    pub(crate) fn new(bytes: Option<u64>, frame_bytes_max: usize) -> Self {
        let bytes = bytes.map_or(BYTES_DEFAULT, |b| usize::try_from(b).unwrap_or(usize::MAX));
        let units = (bytes.max(frame_bytes_max) / UNIT_BYTES + 1).min(Semaphore::MAX_PERMITS / 2);
        let units_max = u32::try_from(units).unwrap_or(u32::MAX);
        Self {
            memory: Arc::new(Semaphore::new(units_max as usize)),
            units_max,
            describing: Arc::new(Semaphore::new(1)),
            decoding: Arc::new(Semaphore::new(1)),
            bulk: Arc::new(Semaphore::new(BULK_REQUESTS_MAX)),
            stalls: Arc::default(),
            wait_max: WAIT_MAX,
        }
    }

    pub(crate) fn for_downloads() -> Self {
        Self::new(Some(DOWNLOAD_BYTES), 0)
    }

    /// Waits for a turn among the work of this kind; the turn ends when the result is dropped.
    pub(crate) async fn exclusive(&self, work: HeavyWork) -> OwnedSemaphorePermit {
        let semaphore = match work {
            HeavyWork::Describe => &self.describing,
            HeavyWork::Decode => &self.decoding,
            HeavyWork::Bulk => &self.bulk,
        };
        let permit = Arc::clone(semaphore).acquire_owned().await;
        permit.expect(NEVER_CLOSED)
    }

    /// Registers that memory depends on the progress of a client.
    pub(crate) fn stall(&self, stalled: Stalled) -> Stall {
        self.stall_from(stalled, Instant::now())
    }

    /// Like [`Self::stall`], but the client counts as slow only from the time `since` on.
    pub(crate) fn stall_from(&self, stalled: Stalled, since: Instant) -> Stall {
        let mut stalls = lock(&self.stalls);
        let key = (since, stalls.next);
        stalls.next += 1;
        let evicted = Arc::new(Notify::new());
        let entry = (stalled, Arc::clone(&evicted));
        stalls.entries.insert(key, entry);
        Stall {
            key,
            evicted,
            stalls: Arc::clone(&self.stalls),
        }
    }

    /// Evicts all clients that do not read a response, or if there are none the one with the oldest
    /// incomplete request. Does nothing while the memory of an earlier eviction may be returned.
    fn evict(&self) {
        let mut stalls = lock(&self.stalls);
        let is_old = |since: Instant| since.elapsed() >= self.wait_max;
        if stalls.evicted.is_some_and(|at| !is_old(at)) {
            return;
        }

        let old = stalls
            .entries
            .iter()
            .filter(|((since, _), _)| is_old(*since));
        let mut evicted: Vec<_> = old.map(|(key, (stalled, _))| (*stalled, *key)).collect();
        let is_response = |(stalled, _): &(Stalled, _)| *stalled == Stalled::Response;
        if evicted.iter().any(is_response) {
            evicted.retain(is_response);
        } else {
            evicted.truncate(1);
        }

        for (_, key) in &evicted {
            if let Some((_, signal)) = stalls.entries.remove(key) {
                signal.notify_one();
            }
        }
        if !evicted.is_empty() {
            stalls.evicted = Some(Instant::now());
        }
    }

    /// Reserves `bytes`, at most the whole budget, if they are free now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let units = self.units(bytes);
        if units == 0 {
            return Some(Reservation::default());
        }
        let permit = Arc::clone(&self.memory).try_acquire_many_owned(units);
        if permit.is_err() {
            self.evict();
        }
        permit.ok().map(|permit| Reservation {
            permit: Some(permit),
        })
    }

    fn units(&self, bytes: usize) -> u32 {
        let units = bytes.saturating_sub(FREE_BYTES).div_ceil(UNIT_BYTES);
        u32::try_from(units).map_or(self.units_max, |units| units.min(self.units_max))
    }

    /// Waits until `reservation` covers `bytes`, or the whole budget.
    pub(crate) async fn grow(&self, reservation: &mut Reservation, bytes: usize) {
        let units = u32::try_from(reservation.units()).unwrap_or(self.units_max);
        let more = self.units(bytes).saturating_sub(units);
        if more == 0 {
            return;
        }

        let mut permit = std::pin::pin!(Arc::clone(&self.memory).acquire_many_owned(more));
        let permit = loop {
            match timeout(self.wait_max, permit.as_mut()).await {
                Ok(permit) => break permit.expect(NEVER_CLOSED),
                Err(_) => self.evict(),
            }
        };

        match &mut reservation.permit {
            Some(reserved) => reserved.merge(permit),
            None => reservation.permit = Some(permit),
        }
    }

    #[cfg(test)]
    pub(crate) fn free_bytes(&self) -> usize {
        self.memory.available_permits() * UNIT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reservation_grows_beyond_the_free_bytes_and_is_returned() {
        let budget = Budget::new(Some(1 << 20), 1 << 20);
        let all = budget.free_bytes();
        let mut reservation = Reservation::default();
        for (bytes, units) in [
            (FREE_BYTES, 0),
            (FREE_BYTES + 5000, 5),
            (FREE_BYTES + 7000, 7),
        ] {
            budget.grow(&mut reservation, bytes).await;
            assert!(reservation.bytes() >= bytes);
            assert_eq!(budget.free_bytes(), all - units * 1024);
        }
        drop(reservation);
        assert_eq!(budget.free_bytes(), all);
    }

    #[tokio::test]
    async fn request_above_the_budget_reserves_all_of_it() {
        let budget = Budget::new(Some(1), 1000);
        let mut reservation = Reservation::default();
        budget.grow(&mut reservation, usize::MAX).await;
        assert_eq!(budget.free_bytes(), 0);
        budget.grow(&mut reservation, usize::MAX).await;
    }

    /// One at a time, hundreds of unread responses would block others for minutes.
    #[tokio::test]
    async fn all_unread_responses_are_evicted_before_the_oldest_request() {
        let mut budget = Budget::new(Some(1 << 20), 1 << 20);
        budget.wait_max = Duration::ZERO;
        let _all = budget.try_reserve(usize::MAX).unwrap();
        let kinds = [Stalled::Request, Stalled::Request, Stalled::Response];
        let kinds = kinds.iter().chain(&kinds);
        let stalls: Vec<Stall> = kinds.map(|kind| budget.stall(*kind)).collect();
        assert!(budget.try_reserve(FREE_BYTES).is_some());
        for expected in [vec![2, 5], vec![0], vec![1]] {
            assert!(budget.try_reserve(FREE_BYTES + 1).is_none());
            let mut evicted = Vec::new();
            for (at, stall) in stalls.iter().enumerate() {
                let notified = timeout(Duration::ZERO, stall.evicted.notified());
                evicted.extend(notified.await.is_ok().then_some(at));
            }
            assert_eq!(evicted, expected);
        }
    }
}
