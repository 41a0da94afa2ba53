//! The rule for a slow broker: it is often late as a follower, on several leaders, while their
//! other followers are not. So equally slow disks and a starved cluster name no broker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kraftd_core::image::Image;
use kraftd_core::records::readings::Slowness;
use kraftd_core::types::{Instant, NodeId};

/// The time for which the samples of a follower are kept.
const WINDOW_MS: u64 = 20_000;
/// A broker stops counting as slow this long after its last delay.
const RECENT_MS: u64 = 5_000;
/// A slow follower is late in at least this share of its samples.
const LATE_PERCENT_MIN: usize = 25;
/// A slow follower is late at least this many times as often as the other followers.
const LATE_FACTOR_MIN: usize = 4;
/// A slow follower is late in at least this many different seconds. A pause of its JVM is shorter.
const LATE_SECONDS_MIN: usize = 8;
const LEADERS_SHOWN: usize = 5;
/// A broker is distant if even its fastest response took this much longer than that of the nearest
/// broker.
const DISTANT_MS: u64 = 10;

/// Whether a follower was late in one visit of a leader.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delay {
    #[default]
    None,
    /// All other followers of the partition were late too, as under a bulk load.
    Shared,
    /// The follower was late, and the delay was not shared by other followers of the partition.
    Own,
}

/// What one visit of a leader has shown of one of its followers.
#[derive(Default)]
pub(super) struct FollowerResult {
    pub(super) delay: Delay,
    /// The other followers of the partitions that this one follows.
    pub(super) co_followers: BTreeSet<i32>,
}

struct Sample {
    time: Instant,
    leader: i32,
    is_late: bool,
    /// The share of the leader's other followers that were late.
    others_percent: usize,
}

/// How often a follower was late, and how often the other followers were.
struct LatePercents {
    follower: usize,
    others: usize,
}

/// How often the follower and the others were late, if the follower stands out.
fn outlier_percents(samples: &[&Sample]) -> Option<LatePercents> {
    let late_samples = samples.iter().filter(|sample| sample.is_late).count();
    let follower = (100 * late_samples).checked_div(samples.len())?;
    let others_sum: usize = samples.iter().map(|sample| sample.others_percent).sum();
    let others = others_sum / samples.len();

    let stands_out =
        late_samples >= 3 && follower >= LATE_PERCENT_MIN && follower >= LATE_FACTOR_MIN * others;
    stands_out.then_some(LatePercents { follower, others })
}

/// The recent delays of all followers.
#[derive(Default)]
pub(super) struct Lateness {
    /// The samples of each follower, oldest first.
    followers: BTreeMap<i32, VecDeque<Sample>>,
    /// When each leader last had a late follower.
    last_delay_at: BTreeMap<i32, Instant>,
    /// The shortest round trip to each broker.
    fastest_ms: BTreeMap<i32, u64>,
}

impl Lateness {
    pub(super) fn forget(&mut self, broker: i32) {
        self.followers.remove(&broker);
    }

    /// Adds the `results` of one visit of `leader`, by follower id.
    pub(super) fn add(
        &mut self,
        leader: i32,
        results: &BTreeMap<i32, FollowerResult>,
        round_trip_ms: Option<u64>,
        now: Instant,
    ) {
        if let Some(ms) = round_trip_ms {
            let fastest = self.fastest_ms.entry(leader).or_insert(ms);
            *fastest = ms.min(*fastest);
        }

        let is_late = |id: &i32| {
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
            // With two replicas, only the followers of other partitions can be compared.
            let is_compared = |id: &&i32| {
                if result.co_followers.is_empty() {
                    *id != follower
                } else {
                    result.co_followers.contains(id)
                }
            };
            let others = results.keys().filter(is_compared);
            let others_percent = match result.delay {
                Delay::Shared => 100,
                _ => 100 * others.clone().filter(|id| is_late(id)).count() / others.count().max(1),
            };

            let samples = self.followers.entry(*follower).or_default();
            samples.retain(|sample| now.since(sample.time) < WINDOW_MS);
            samples.push_back(Sample {
                time: now,
                leader,
                is_late: is_late(follower),
                others_percent,
            });
        }
    }

    /// Forgets old delays, and returns the leaders that have recently had a late follower.
    pub(super) fn leaders_with_delays(&mut self, now: Instant) -> BTreeSet<i32> {
        self.last_delay_at
            .retain(|_, time| now.since(*time) < RECENT_MS);
        self.last_delay_at.keys().copied().collect()
    }

    pub(super) fn has_samples(&self) -> bool {
        !self.followers.is_empty()
    }

    /// The followers that were late a moment ago, with their samples.
    fn suspects(&self, now: Instant) -> impl Iterator<Item = (i32, Vec<&Sample>)> {
        let is_recent = move |sample: &Sample| sample.is_late && now.since(sample.time) < RECENT_MS;
        let recent = self
            .followers
            .iter()
            .filter(move |(_, samples)| samples.iter().any(is_recent));
        recent.map(|(id, samples)| (*id, samples.iter().collect()))
    }

    /// Whether a follower stands out, but the evidence is not sufficient yet to call it slow.
    pub(super) fn has_suspicion(&self, now: Instant) -> bool {
        self.suspects(now).any(|(id, samples)| {
            outlier_percents(&samples).is_some() && confirmed_slowness(id, samples).is_none()
        })
    }

    /// The brokers that are slow followers.
    pub(super) fn slow_followers(&self, image: &Image, now: Instant) -> Vec<Slowness> {
        let suspects = self.suspects(now);
        let mut slow_followers =
            Vec::from_iter(suspects.filter_map(|(id, samples)| confirmed_slowness(id, samples)));
        let slow_ids = BTreeSet::from_iter(slow_followers.iter().map(|slow| slow.broker));

        // Distance explains the delay if all these leaders are in other racks, and either the
        // follower's whole rack is slow or its round trip is long.
        let rack_of = |id: i32| image.broker(NodeId(id))?.rack.as_deref();
        for slow in &mut slow_followers {
            let rack = rack_of(slow.broker);
            let same_rack =
                Vec::from_iter(self.followers.keys().filter(|id| rack_of(**id) == rack));
            let is_whole_rack_slow =
                same_rack.len() > 1 && same_rack.iter().all(|id| slow_ids.contains(id));

            let round_trips = self
                .fastest_ms
                .get(&slow.broker)
                .zip(self.fastest_ms.values().min());
            let is_far = round_trips
                .is_some_and(|(follower_ms, nearest_ms)| *follower_ms >= nearest_ms + DISTANT_MS);

            slow.is_distant = rack.is_some()
                && slow.leaders.iter().all(|id| rack_of(*id) != rack)
                && (is_whole_rack_slow || is_far);
            slow.leaders.truncate(LEADERS_SHOWN);
        }
        slow_followers
    }
}

/// The slowness of a follower, if its samples show it for long enough and on more than one leader.
fn confirmed_slowness(broker: i32, mut samples: Vec<&Sample>) -> Option<Slowness> {
    let percents = outlier_percents(&samples)?;

    // A delay that all other followers had too is no evidence against this one.
    let mut late_seconds = BTreeSet::new();
    let mut delays_by_leader = BTreeMap::<i32, usize>::new();
    for sample in samples
        .iter()
        .filter(|sample| sample.is_late && sample.others_percent < 100)
    {
        late_seconds.insert(sample.time.0 / 1_000);
        *delays_by_leader.entry(sample.leader).or_default() += 1;
    }

    // The follower must stand out even without its worst leader. Otherwise the cause can be one
    // network link, or one busy partition.
    let (worst_leader, _) = delays_by_leader.iter().max_by_key(|(_, count)| **count)?;
    samples.retain(|sample| sample.leader != *worst_leader);

    let is_confirmed =
        late_seconds.len() >= LATE_SECONDS_MIN && outlier_percents(&samples).is_some();
    is_confirmed.then(|| Slowness {
        broker,
        leaders: delays_by_leader.into_keys().collect(),
        late_percent: percents.follower as i32,
        others_percent: percents.others as i32,
        ..Slowness::default()
    })
}
