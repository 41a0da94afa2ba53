//! Decides which brokers are slow followers. A broker is slow if it often replicates late from
//! several leaders, while the other followers of those leaders are on time. So no broker is
//! reported if all have equally slow disks, or if the whole cluster is overloaded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kraftd_core::image::Image;
use kraftd_core::types::{Instant, NodeId};

use crate::facts::readings::Slowness;

/// The time for which the samples of a follower are kept.
const SAMPLE_WINDOW_MS: u64 = 20_000;
/// A broker stops counting as slow this long after it was last late.
const RECENT_DELAY_MS: u64 = 5_000;
/// A slow follower is late in at least this share of its samples.
const LATE_PERCENT_MIN: usize = 25;
/// A slow follower is late at least this many times as often as the other followers.
const LATE_FACTOR_MIN: usize = 4;
/// A slow follower is late in at least this many different seconds, so that a single JVM pause does
/// not make it count as slow.
const LATE_SECONDS_MIN: usize = 8;
const REPORTED_LEADERS_MAX: usize = 5;
/// A broker counts as far away if its shortest round trip from this process is at least this much
/// longer than the shortest round trip to any broker.
const DISTANT_EXTRA_ROUND_TRIP_MS: u64 = 10;

/// Whether a follower was late to replicate in one offset query of its leader.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delay {
    #[default]
    None,
    /// The follower was late, but so were all other followers of the partition, as happens under a
    /// bulk load.
    Shared,
    /// The follower was late, and it is the partition's only in-sync follower or another follower
    /// was on time.
    Individual,
}

/// What one offset query of a leader has shown about one of its followers.
#[derive(Default)]
pub(super) struct FollowerResult {
    pub(super) delay: Delay,
    /// The other brokers that follow the same partitions as this follower.
    pub(super) co_followers: BTreeSet<NodeId>,
}

struct Sample {
    time: Instant,
    leader: NodeId,
    is_late: bool,
    /// The share of the leader's other followers that were late.
    others_late_percent: usize,
}

/// How often a follower was late, and how often the other followers were.
struct LatePercents {
    follower: usize,
    others: usize,
}

/// Returns how often the follower and the other followers were late in `samples`. `None` unless the
/// follower was late much more often than the others.
fn outlier_percents(samples: &[&Sample]) -> Option<LatePercents> {
    let late_count = samples.iter().filter(|sample| sample.is_late).count();
    let follower_percent = (100 * late_count).checked_div(samples.len())?;
    let others_sum: usize = samples
        .iter()
        .map(|sample| sample.others_late_percent)
        .sum();
    let others_percent = others_sum / samples.len();

    let is_outlier = late_count >= 3
        && follower_percent >= LATE_PERCENT_MIN
        && follower_percent >= LATE_FACTOR_MIN * others_percent;
    is_outlier.then_some(LatePercents {
        follower: follower_percent,
        others: others_percent,
    })
}

/// Tracks how often each follower has recently been late to replicate.
#[derive(Default)]
pub(super) struct LatenessTracker {
    /// The samples of each follower, oldest first.
    samples_by_follower: BTreeMap<NodeId, VecDeque<Sample>>,
    /// When each leader last had a late follower.
    last_delay_at: BTreeMap<NodeId, Instant>,
    /// The shortest round trip to each broker.
    shortest_round_trip_ms: BTreeMap<NodeId, u64>,
}

impl LatenessTracker {
    pub(super) fn forget(&mut self, broker: NodeId) {
        self.samples_by_follower.remove(&broker);
    }

    /// Records which followers were late in one offset query of `leader`. The keys of `results` are
    /// follower ids.
    pub(super) fn add_results(
        &mut self,
        leader: NodeId,
        results: &BTreeMap<NodeId, FollowerResult>,
        round_trip_ms: Option<u64>,
        now: Instant,
    ) {
        if let Some(ms) = round_trip_ms {
            let shortest_ms = self.shortest_round_trip_ms.entry(leader).or_insert(ms);
            *shortest_ms = ms.min(*shortest_ms);
        }

        let is_late = |id: &NodeId| {
            results
                .get(id)
                .is_some_and(|result| result.delay != Delay::None)
        };
        if results.keys().any(is_late) {
            self.last_delay_at.insert(leader, now);
        }

        // A single follower cannot be compared with any other.
        if results.len() <= 1 {
            return;
        }
        for (follower, result) in results {
            // Compare with the other followers of the same partitions. With a replication factor of
            // 2 there are none, so compare with all other followers of this leader.
            let is_compared = |id: &&NodeId| {
                if result.co_followers.is_empty() {
                    *id != follower
                } else {
                    result.co_followers.contains(id)
                }
            };
            let compared_followers = results.keys().filter(is_compared);
            let others_percent = match result.delay {
                Delay::Shared => 100,
                _ => {
                    100 * compared_followers.clone().filter(|id| is_late(id)).count()
                        / compared_followers.count().max(1)
                }
            };

            let samples = self.samples_by_follower.entry(*follower).or_default();
            samples.retain(|sample| now.since(sample.time) < SAMPLE_WINDOW_MS);
            samples.push_back(Sample {
                time: now,
                leader,
                is_late: is_late(follower),
                others_late_percent: others_percent,
            });
        }
    }

    /// Forgets old delays, and returns the leaders that have recently had a late follower.
    pub(super) fn leaders_with_delays(&mut self, now: Instant) -> BTreeSet<NodeId> {
        self.last_delay_at
            .retain(|_, time| now.since(*time) < RECENT_DELAY_MS);
        self.last_delay_at.keys().copied().collect()
    }

    pub(super) fn has_samples(&self) -> bool {
        !self.samples_by_follower.is_empty()
    }

    /// The followers that were late within the last [`RECENT_DELAY_MS`], each with all its samples.
    fn recently_late_followers(
        &self,
        now: Instant,
    ) -> impl Iterator<Item = (NodeId, Vec<&Sample>)> {
        let is_recently_late =
            move |sample: &Sample| sample.is_late && now.since(sample.time) < RECENT_DELAY_MS;
        let late_followers = self
            .samples_by_follower
            .iter()
            .filter(move |(_, samples)| samples.iter().any(is_recently_late));
        late_followers.map(|(id, samples)| (*id, samples.iter().collect()))
    }

    /// Whether a follower is late much more often than the others, but there are not enough samples
    /// yet to report it as slow.
    pub(super) fn has_possibly_slow_follower(&self, now: Instant) -> bool {
        self.recently_late_followers(now).any(|(id, samples)| {
            outlier_percents(&samples).is_some() && confirmed_slowness(id, samples).is_none()
        })
    }

    /// The brokers that are slow followers.
    pub(super) fn slow_followers(&self, image: &Image, now: Instant) -> Vec<Slowness> {
        let suspects = self.recently_late_followers(now);
        let mut slow_followers =
            Vec::from_iter(suspects.filter_map(|(id, samples)| confirmed_slowness(id, samples)));
        let slow_ids = BTreeSet::from_iter(slow_followers.iter().map(|slow| slow.broker));

        // Network distance explains a slow follower if all leaders at which it was late are in
        // other racks. In addition, all followers in its rack must be slow, or its round trip time
        // must be long.
        let rack_of = |id: NodeId| image.broker(id)?.rack.as_deref();
        for slow in &mut slow_followers {
            let broker = slow.broker;
            let rack = rack_of(broker);
            let followers_in_rack = Vec::from_iter(
                self.samples_by_follower
                    .keys()
                    .filter(|id| rack_of(**id) == rack),
            );
            let is_whole_rack_slow = followers_in_rack.len() > 1
                && followers_in_rack.iter().all(|id| slow_ids.contains(*id));

            let follower_and_nearest_ms = self
                .shortest_round_trip_ms
                .get(&broker)
                .zip(self.shortest_round_trip_ms.values().min());
            let is_far = follower_and_nearest_ms.is_some_and(|(follower_ms, nearest_ms)| {
                *follower_ms >= nearest_ms + DISTANT_EXTRA_ROUND_TRIP_MS
            });

            slow.is_distant = rack.is_some()
                && slow.leaders.iter().all(|id| rack_of(*id) != rack)
                && (is_whole_rack_slow || is_far);
            slow.leaders.truncate(REPORTED_LEADERS_MAX);
        }
        slow_followers
    }
}

/// Describes the follower `broker` as slow if its samples show that it was late for long enough,
/// and at more than one leader. Otherwise returns `None`.
fn confirmed_slowness(broker: NodeId, mut samples: Vec<&Sample>) -> Option<Slowness> {
    let late_percents = outlier_percents(&samples)?;

    // Skip the samples in which all other followers were late too, because they do not show that
    // this follower is at fault.
    let mut late_seconds = BTreeSet::new();
    let mut delays_by_leader = BTreeMap::<NodeId, usize>::new();
    for sample in samples
        .iter()
        .filter(|sample| sample.is_late && sample.others_late_percent < 100)
    {
        late_seconds.insert(sample.time.0 / 1_000);
        *delays_by_leader.entry(sample.leader).or_default() += 1;
    }

    // The follower must still be an outlier after ignoring the leader at which it was late most
    // often. Otherwise the cause may be a single network link or a single busy partition.
    let (worst_leader, _) = delays_by_leader.iter().max_by_key(|(_, count)| **count)?;
    samples.retain(|sample| sample.leader != *worst_leader);

    let is_confirmed =
        late_seconds.len() >= LATE_SECONDS_MIN && outlier_percents(&samples).is_some();
    is_confirmed.then(|| Slowness {
        broker,
        leaders: delays_by_leader.into_keys().collect(),
        late_percent: late_percents.follower as i32,
        others_percent: late_percents.others as i32,
        ..Slowness::default()
    })
}
