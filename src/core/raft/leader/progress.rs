//! The log ends that the replicas have acknowledged to the leader, and the offset that a majority
//! has reached (KIP-595).

use std::collections::BTreeMap;

use crate::raft::messages::{FetchRequest, ReplicaState, VoterNode};
use crate::types::{Instant, Now, Offset, ReplicaKey, Uuid};

/// After this time without a fetch, DescribeQuorum omits an observer, as in Kafka. The leader
/// removes it only when its list of observers is full.
const OBSERVER_SESSION_MS: u64 = 300_000;

/// An observer cannot become a voter after this time without a fetch (KIP-853).
const JOIN_TIMEOUT_MS: u64 = 3_600_000;

/// Limits the memory for observers, because any peer can fetch with invented ids.
const OBSERVERS_MAX: usize = 10_000;

/// How often the leader removes silent observers while its list of observers is full.
const OBSERVER_EVICTION_INTERVAL_MS: u64 = 1_000;

/// A fetch can arrive this much later than a newer one of the same voter: a voter that looks for
/// the leader also fetches through its bootstrap servers, and a proxy there can be slow.
const OVERTAKEN_MS_MAX: u64 = 3_000;

/// The largest offset that a majority of the voters has reached. `ends` has the log end of each
/// voter, or `None` if that is unknown.
pub(super) fn majority_end(ends: &[Option<Offset>]) -> Option<Offset> {
    let known_ends = || ends.iter().flatten().copied();
    let has_majority = |end: &Offset| {
        let reached = known_ends().filter(|other| other >= end).count();
        reached * 2 > ends.len()
    };
    known_ends().filter(has_majority).max()
}

/// What the fetches of one replica have shown to the leader.
#[derive(Clone, Copy, Debug)]
struct TrackedReplica {
    /// The offset of the replica's last valid fetch. All earlier records are durable on its disk.
    end: Offset,
    last_fetch_time: Instant,
    /// When the replica last had all records of the leader.
    caught_up_at: Option<Instant>,
    /// The leader's log end at the time of the replica's last fetch.
    leader_end: Offset,
    /// The replica's `end` at least [`OVERTAKEN_MS_MAX`] ago, or at its first fetch.
    settled_end: Offset,
    /// The time and the offset of a later fetch, which becomes `settled_end` once it is old enough.
    next_settled: (Instant, Offset),
}

impl TrackedReplica {
    /// An offset that the replica acknowledged long enough ago: a fetch from below it cannot be an
    /// old one that a newer fetch has overtaken.
    fn settled_end(&self, now: Instant) -> Offset {
        let (next_fetched_at, next_end) = self.next_settled;
        if now.since(self.last_fetch_time) >= OVERTAKEN_MS_MAX {
            self.end
        } else if now.since(next_fetched_at) >= OVERTAKEN_MS_MAX {
            next_end.min(self.end)
        } else {
            self.settled_end.min(self.end)
        }
    }

    fn has_session_expired(&self, now: Instant) -> bool {
        now.since(self.last_fetch_time) >= OBSERVER_SESSION_MS
    }

    fn describe(&self, key: ReplicaKey, now: Now) -> ReplicaState {
        ReplicaState {
            key,
            log_end: self.end.0,
            last_fetch: now.wall_at(self.last_fetch_time).0,
            last_caught_up: self.caught_up_at.map_or(-1, |at| now.wall_at(at).0),
        }
    }
}

/// The replication state of each replica that has fetched in the leader's epoch.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct ReplicaProgress {
    voters: BTreeMap<ReplicaKey, TrackedReplica>,
    observers: BTreeMap<ReplicaKey, TrackedReplica>,
    /// The voters that have lost state, each with the leader's log end when the leader noticed it.
    recovering_voters: BTreeMap<ReplicaKey, Offset>,
    /// When silent observers were last removed.
    cleaned_at: Instant,
}

impl ReplicaProgress {
    /// Records that a voter has fetched from offset `end`. `voter` is its key in the voter set.
    pub(super) fn on_voter_fetch(
        &mut self,
        now: Now,
        voter: ReplicaKey,
        end: Offset,
        leader_end: Offset,
    ) {
        record_fetch(&mut self.voters, now, voter, end, leader_end);
    }

    /// Logs when a fetch shows that a voter has lost state, and when that voter has caught up
    /// again. This decides nothing.
    pub(super) fn log_voter_recovery(
        &mut self,
        voter: ReplicaKey,
        fetch: &FetchRequest,
        leader_end: Offset,
        now: Instant,
    ) {
        let id = voter.id;
        let offset = Offset(fetch.fetch_offset);

        if let Some(&target) = self.recovering_voters.get(&voter) {
            if (target..=leader_end).contains(&offset) {
                self.recovering_voters.remove(&voter);
                tracing::info!("Voter {id} has recovered and counts again toward the majority");
            }
        } else if fetch.is_log_end_probe() {
            self.recovering_voters.insert(voter, leader_end);
            tracing::warn!("Voter {id} is recovering and does not vote; its server log says why");
        } else if let Some(known) = self.contradicted_end(voter, offset, now) {
            self.recovering_voters.insert(voter, leader_end);
            tracing::warn!(
                "Voter {id} is fetching from offset {offset}, but it had already acknowledged \
                 records up to offset {known}: its disk lost data, or two nodes use its id. Keep \
                 the other voters running until `kafka-metadata-quorum.sh describe --replication` \
                 shows that this voter has caught up"
            );
        }
    }

    /// The log end that a voter has acknowledged, if a fetch from `offset` shows that the voter no
    /// longer has those records.
    fn contradicted_end(&self, voter: ReplicaKey, offset: Offset, now: Instant) -> Option<Offset> {
        let replica = self.voters.get(&voter)?;
        (offset < replica.settled_end(now)).then_some(replica.end)
    }

    /// Records that an observer has fetched from offset `end`. If the list is full, a new observer
    /// is served, but not listed.
    pub(super) fn on_observer_fetch(
        &mut self,
        now: Now,
        observer: ReplicaKey,
        end: Offset,
        leader_end: Offset,
    ) {
        if self.observers.len() >= OBSERVERS_MAX && !self.observers.contains_key(&observer) {
            // A search for silent observers with each invented id would cost too much time.
            if now.instant.since(self.cleaned_at) >= OBSERVER_EVICTION_INTERVAL_MS {
                self.remove_silent_observers(now.instant);
            }
            if self.observers.len() >= OBSERVERS_MAX {
                return;
            }
        }
        record_fetch(&mut self.observers, now, observer, end, leader_end);
    }

    /// Moves replicas between the voters and the observers, after a change of the voter set.
    pub(super) fn update_voters(&mut self, voters: &[VoterNode], local_key: ReplicaKey) {
        let mut old_voters = std::mem::take(&mut self.voters);

        for voter in voters {
            // A static voter was known by its id alone, until the voter set got its directory id.
            let static_key = ReplicaKey {
                id: voter.key.id,
                directory: Uuid::nil(),
            };
            let known = old_voters
                .remove(&voter.key)
                .or_else(|| old_voters.remove(&static_key))
                .or_else(|| self.observers.remove(&voter.key));
            if let Some(replica) = known {
                self.voters.insert(voter.key, replica);
            }
        }

        // A removed voter keeps fetching, as an observer.
        old_voters.retain(|key, _| key.id != local_key.id);
        self.observers.extend(old_voters);
    }

    /// Whether an observer may become a voter: it has once had all records, and has fetched within
    /// the last hour (KIP-853).
    pub(in crate::raft) fn is_caught_up(&self, observer: ReplicaKey, now: Instant) -> bool {
        self.observers.get(&observer).is_some_and(|replica| {
            replica.caught_up_at.is_some() && now.since(replica.last_fetch_time) < JOIN_TIMEOUT_MS
        })
    }

    /// The time since a voter's last fetch; `None` if it has not fetched from this leader.
    pub(in crate::raft) fn fetch_age_ms(&self, voter: ReplicaKey, now: Instant) -> Option<u64> {
        Some(now.since(self.voters.get(&voter)?.last_fetch_time))
    }

    /// The log end that a voter has acknowledged; `None` if it has not fetched from this leader.
    pub(super) fn voter_end(&self, voter: ReplicaKey) -> Option<Offset> {
        self.voters.get(&voter).map(|replica| replica.end)
    }

    /// The entry of a voter in the DescribeQuorum response.
    pub(in crate::raft) fn describe_voter(&self, key: ReplicaKey, now: Now) -> ReplicaState {
        match self.voters.get(&key) {
            Some(replica) => replica.describe(key, now),
            None => ReplicaState {
                key,
                log_end: -1,
                last_fetch: -1,
                last_caught_up: -1,
            },
        }
    }

    /// The entries of the observers in the DescribeQuorum response, without those that have been
    /// silent for five minutes.
    pub(in crate::raft) fn describe_observers(&self, now: Now) -> Vec<ReplicaState> {
        self.observers
            .iter()
            .filter(|(_, replica)| !replica.has_session_expired(now.instant))
            .map(|(key, replica)| replica.describe(*key, now))
            .collect()
    }

    fn remove_silent_observers(&mut self, now: Instant) {
        self.cleaned_at = now;
        self.observers
            .retain(|_, replica| !replica.has_session_expired(now));
    }
}

/// Records in `replicas` that the replica `key` has fetched from offset `end`.
fn record_fetch(
    replicas: &mut BTreeMap<ReplicaKey, TrackedReplica>,
    now: Now,
    key: ReplicaKey,
    end: Offset,
    leader_end: Offset,
) {
    let now = now.instant;
    let before = replicas.get(&key).copied();

    // A replica is caught up now if it fetches from the leader's log end. It was caught up at its
    // previous fetch if it now has what was the log end then (KIP-836).
    let caught_up_at = match before {
        _ if end >= leader_end => Some(now),
        Some(before) if end >= before.leader_end => Some(before.last_fetch_time),
        _ => before.and_then(|before| before.caught_up_at),
    };

    let settled_end = before.map_or(end, |before| before.settled_end(now));
    let next_settled = match before.map(|before| before.next_settled) {
        Some((fetched_at, offset)) if now.since(fetched_at) < OVERTAKEN_MS_MAX => {
            (fetched_at, offset)
        }
        _ => (now, end),
    };

    let replica = TrackedReplica {
        end,
        last_fetch_time: now,
        caught_up_at,
        leader_end,
        settled_end,
        next_settled,
    };
    replicas.insert(key, replica);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeId, SplitMix, Timestamp};

    /// KIP-595: sort descending, unknown last, and take index n/2.
    fn sort_and_pick(ends: &[Option<Offset>]) -> Option<Offset> {
        let mut sorted = ends.to_vec();
        sorted.sort_by(|a, b| b.cmp(a));
        sorted.get(ends.len() / 2).copied().flatten()
    }

    #[test]
    fn high_watermark_equals_sort_and_pick() {
        let mut rng = SplitMix::new(7);
        for voters in 0..=9 {
            for _ in 0..2_000 {
                let ends: Vec<Option<Offset>> = (0..voters)
                    .map(|_| match rng.below(5) {
                        0 => None,
                        _ => Some(Offset(rng.below(6) as i64)),
                    })
                    .collect();
                assert_eq!(majority_end(&ends), sort_and_pick(&ends), "{ends:?}");
            }
        }
    }

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey {
            id: NodeId(id),
            directory: Uuid::nil(),
        }
    }

    fn at(ms: u64) -> Now {
        Now {
            instant: Instant(ms),
            wall: Timestamp(1_000_000 + ms as i64),
        }
    }

    /// KIP-836: lastCaughtUpTimestamp.
    #[test]
    fn replica_with_the_previous_log_end_was_caught_up_then() {
        let mut progress = ReplicaProgress::default();
        progress.on_observer_fetch(at(0), key(2), Offset(0), Offset(10));
        assert_eq!(progress.describe_observers(at(0))[0].last_caught_up, -1);
        progress.on_observer_fetch(at(5), key(2), Offset(10), Offset(12));
        let last_fetch_time = &progress.describe_observers(at(5))[0];
        assert_eq!(last_fetch_time.last_caught_up, 1_000_000);
        assert_eq!(last_fetch_time.last_fetch, 1_000_005);
        progress.on_observer_fetch(at(9), key(2), Offset(12), Offset(12));
        assert_eq!(
            progress.describe_observers(at(9))[0].last_caught_up,
            1_000_009
        );
    }

    #[test]
    fn overtaken_fetch_is_no_loss_but_an_older_offset_is() {
        // The voter acknowledges one record each 100 ms, from offset 50 on.
        let mut progress = ReplicaProgress::default();
        let mut fetch_until = |ms: u64| {
            for tick in (0..=ms / 100).skip_while(|tick| *tick < 4 && ms > 300) {
                let end = Offset(50 + tick.cast_signed());
                progress.on_voter_fetch(at(tick * 100), key(2), end, end);
            }
            progress.clone()
        };
        let is_loss = |progress: &ReplicaProgress, offset, ms| {
            let found = progress.contradicted_end(key(2), Offset(offset), Instant(ms));
            found.is_some()
        };

        let early = fetch_until(300);
        assert!(!is_loss(&early, 50, 350));
        assert!(is_loss(&early, 49, 350));

        let later = fetch_until(10_000);
        assert!(!is_loss(&later, 121, 10_050));
        assert!(is_loss(&later, 80, 10_050));

        // After a restart, even the last record is missed.
        assert!(is_loss(&later, 149, 13_000));
        assert!(!is_loss(&later, 150, 13_000));
    }

    #[test]
    fn ages_in_a_description_survive_a_step_of_the_wall_clock() {
        let mut progress = ReplicaProgress::default();
        progress.on_observer_fetch(at(0), key(2), Offset(1), Offset(1));
        for wall in [50_000, 9_000_000] {
            let now = Now {
                wall: Timestamp(wall),
                ..at(7_000)
            };
            let state = &progress.describe_observers(now)[0];
            assert_eq!([state.last_fetch, state.last_caught_up], [wall - 7_000; 2]);
        }
    }

    #[test]
    fn observer_is_removed_after_five_minutes_without_fetch() {
        let mut progress = ReplicaProgress::default();
        progress.on_observer_fetch(at(0), key(2), Offset(0), Offset(1));
        progress.on_observer_fetch(at(1), key(3), Offset(0), Offset(1));
        let left = progress.describe_observers(at(300_000));
        assert_eq!(left.len(), 1);
        assert_eq!(left[0].key, key(3));
    }

    #[test]
    fn observers_are_limited_and_silent_ones_removed() {
        let mut progress = ReplicaProgress::default();
        for id in 0..20_000 {
            progress.on_observer_fetch(at(0), key(id), Offset(0), Offset(1));
        }
        assert_eq!(progress.observers.len(), OBSERVERS_MAX);
        progress.on_observer_fetch(at(300_000), key(20_001), Offset(0), Offset(1));
        assert_eq!(progress.observers.len(), 1);
    }
}
