//! While machines are sick: if a majority is healthy, writes commit within a fixed time, and a
//! voter whose disk hangs does not lead. If the quorum needs slow disks or links, writes commit
//! within a time that grows with their slowness. A node that calls itself ready has a working disk,
//! in a quorum that commits. The times hold for the default timeouts.

use kraftd_core::types::Offset;

/// The time in which readiness follows the truth.
const DETECTION_MS: u64 = 7_000;

/// The longest pause of commits beside a sick minority, with an election after a resignation.
pub(crate) const MINORITY_MS: u64 = 10_000;

/// The same if only one disk is sick.
pub(crate) const HANDOVER_MS: u64 = 1_500;

/// The same under one leader, if a majority needs syncs of this duration.
pub(crate) const fn commit_ms(sync_ms: u64) -> u64 {
    HANDOVER_MS + 10 * sync_ms
}

/// The same after the loss of the leader. A follower needs 11 syncs to replace its log by a
/// snapshot. After 30 s its disk counts as hung, which costs a second election.
pub(crate) const fn election_ms(sync_ms: u64) -> u64 {
    let elections = if 11 * sync_ms < 30_000 { 1 } else { 2 };
    MINORITY_MS + elections * 40 * sync_ms
}

/// The same if a majority needs a voter that has to fetch for this time.
pub(crate) const fn catch_up_ms(transfer_ms: u64) -> u64 {
    MINORITY_MS + 2 * transfer_ms
}

/// For how long a voter with a hung disk may lead. It waits eight times as long as the others need
/// for a commit, which is up to two round trips.
pub(crate) const fn hung_leader_ms(delay_ms: u64) -> u64 {
    4_000 + 8 * 4 * delay_ms
}

pub(crate) fn commits(what: &str, pause_ms: u64, limit_ms: u64, state: impl FnOnce() -> String) {
    invariant!(
        pause_ms <= limit_ms,
        "not in time: no commit for {pause_ms} ms {what}; {}",
        state()
    );
}

/// Called when the quorum has had the time to replace a leader.
pub(crate) fn leads(node: usize, despite_its_disk: bool) {
    invariant!(!despite_its_disk, "{node} leads while its disk hangs");
}

/// The commits and the claims of readiness. A follower that has just caught up cannot know the age
/// of the last commit, so the next one may prove it right.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    /// The end of the committed log, and when it was first seen.
    committed: (Offset, u64),
    /// The first node that was ready long after that, and the time.
    claim: Option<(usize, u64)>,
}

impl Invariant {
    /// `sync_ms`: of the slowest disk that a majority needs. Returns whether only that disk
    /// excuses a claim.
    pub(crate) fn committed(&mut self, end: Offset, sync_ms: u64, now: u64) -> bool {
        if self.committed.0 != end {
            (self.committed, self.claim) = ((end, now), None);
        }
        if let Some((node, at)) = self.claim {
            invariant!(
                now - at < DETECTION_MS.max(commit_ms(sync_ms)),
                "{node} was ready at {at}, without commits"
            );
        }
        self.claim.is_some_and(|(_, at)| now - at >= DETECTION_MS)
    }

    /// `hung_ms`: for how long its disk has hung.
    pub(crate) fn is_ready(&mut self, node: usize, hung_ms: Option<u64>, now: u64) {
        invariant!(
            hung_ms < Some(DETECTION_MS),
            "{node} is ready, but its disk hangs"
        );
        if now - self.committed.1 >= DETECTION_MS {
            self.claim.get_or_insert((node, now));
        }
    }
}
