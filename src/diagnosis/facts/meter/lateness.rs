//! The rule for a slow broker: it is often late as a follower, on several leaders, while their
//! other followers are not. So equally slow disks and a starved cluster name no broker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kraftd_core::image::Image;
use kraftd_core::records::readings::Slowness;
use kraftd_core::types::{Instant, NodeId};

const WINDOW_MS: u64 = 20_000;
/// A verdict ends so long after the last delay.
const RECENT_MS: u64 = 5_000;
const LATE_PERCENT_MIN: usize = 25;
/// So many times as often as the other followers.
const FACTOR: usize = 4;
/// In so many different seconds; a pause of a JVM is shorter.
const SECONDS_MIN: usize = 8;
const LEADERS_SHOWN: usize = 5;
/// A broker is distant if even its fastest answer took so much longer than that of another broker.
const DISTANT_MS: u64 = 10;

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delay {
    #[default]
    None,
    /// All other followers of the partition were late too, as under a bulk load.
    Shared,
    Own,
}

/// How a follower has fared in one visit of a leader.
#[derive(Default)]
pub(super) struct Fare {
    pub(super) delay: Delay,
    /// The other followers of its partitions.
    pub(super) mates: BTreeSet<i32>,
}

struct Sample {
    at: Instant,
    leader: i32,
    is_late: bool,
    /// The late share of the leader's other followers.
    others_percent: usize,
}

/// How often the follower and the others were late, if the follower stands out.
fn contrast(samples: &[&Sample]) -> Option<(usize, usize)> {
    let late = samples.iter().filter(|sample| sample.is_late).count();
    let own = (100 * late).checked_div(samples.len())?;
    let others = samples
        .iter()
        .map(|sample| sample.others_percent)
        .sum::<usize>()
        / samples.len();
    (late >= 3 && own >= LATE_PERCENT_MIN && own >= FACTOR * others).then_some((own, others))
}

#[derive(Default)]
pub(super) struct Lateness {
    followers: BTreeMap<i32, VecDeque<Sample>>,
    /// When each leader last had a late follower.
    delays: BTreeMap<i32, Instant>,
    fastest_ms: BTreeMap<i32, u64>,
}

impl Lateness {
    pub(super) fn forget(&mut self, broker: i32) {
        self.followers.remove(&broker);
    }

    pub(super) fn add(
        &mut self,
        leader: i32,
        fares: &BTreeMap<i32, Fare>,
        round_trip_ms: Option<u64>,
        at: Instant,
    ) {
        if let Some(ms) = round_trip_ms {
            let fastest = self.fastest_ms.entry(leader).or_insert(ms);
            *fastest = ms.min(*fastest);
        }
        let is_late = |id: &i32| fares.get(id).is_some_and(|fare| fare.delay != Delay::None);
        self.delays
            .extend(fares.keys().any(is_late).then_some((leader, at)));
        for (follower, fare) in fares.iter().filter(|_| fares.len() > 1) {
            let samples = self.followers.entry(*follower).or_default();
            samples.retain(|sample| at.since(sample.at) < WINDOW_MS);
            // With two replicas, only the followers of other partitions can be compared.
            let is_compared = |id: &&i32| match fare.mates.is_empty() {
                true => *id != follower,
                false => fare.mates.contains(id),
            };
            let others = fares.keys().filter(is_compared);
            let others_percent = match fare.delay {
                Delay::Shared => 100,
                _ => 100 * others.clone().filter(|id| is_late(id)).count() / others.count().max(1),
            };
            let is_late = is_late(follower);
            samples.push_back(Sample {
                at,
                leader,
                is_late,
                others_percent,
            });
        }
    }

    pub(super) fn leaders_with_delays(&mut self, now: Instant) -> BTreeSet<i32> {
        self.delays.retain(|_, at| now.since(*at) < RECENT_MS);
        self.delays.keys().copied().collect()
    }

    pub(super) fn has_samples(&self) -> bool {
        !self.followers.is_empty()
    }

    /// The followers that were late a moment ago, with their samples.
    fn suspects(&self, now: Instant) -> impl Iterator<Item = (i32, Vec<&Sample>)> {
        let is_recent = move |sample: &Sample| sample.is_late && now.since(sample.at) < RECENT_MS;
        let recent = self
            .followers
            .iter()
            .filter(move |(_, samples)| samples.iter().any(is_recent));
        recent.map(|(id, samples)| (*id, samples.iter().collect()))
    }

    pub(super) fn has_suspicion(&self, now: Instant) -> bool {
        self.suspects(now)
            .any(|(id, samples)| contrast(&samples).is_some() && judge(id, samples).is_none())
    }

    pub(super) fn slow(&self, image: &Image, now: Instant) -> Vec<Slowness> {
        let mut all = Vec::from_iter(
            self.suspects(now)
                .filter_map(|(id, samples)| judge(id, samples)),
        );
        let ids = BTreeSet::from_iter(all.iter().map(|slow| slow.broker));
        let rack = |id: i32| image.broker(NodeId(id))?.rack.as_deref();
        for slow in &mut all {
            let own = rack(slow.broker);
            let mates = Vec::from_iter(self.followers.keys().filter(|id| rack(**id) == own));
            let is_whole_rack = mates.len() > 1 && mates.iter().all(|id| ids.contains(id));
            let times = self
                .fastest_ms
                .get(&slow.broker)
                .zip(self.fastest_ms.values().min());
            let is_far = times.is_some_and(|(own, nearest)| *own >= nearest + DISTANT_MS);
            slow.is_distant = own.is_some()
                && slow.leaders.iter().all(|id| rack(*id) != own)
                && (is_whole_rack || is_far);
            slow.leaders.truncate(LEADERS_SHOWN);
        }
        all
    }
}

fn judge(broker: i32, mut samples: Vec<&Sample>) -> Option<Slowness> {
    let (own, others) = contrast(&samples)?;
    let (mut seconds, mut leaders) = (BTreeSet::new(), BTreeMap::<i32, usize>::new());
    for sample in samples
        .iter()
        .filter(|sample| sample.is_late && sample.others_percent < 100)
    {
        seconds.insert(sample.at.0 / 1_000);
        *leaders.entry(sample.leader).or_default() += 1;
    }
    // Otherwise the cause can be one link, or one busy partition.
    let (worst, _) = leaders.iter().max_by_key(|(_, count)| **count)?;
    samples.retain(|sample| sample.leader != *worst);
    (seconds.len() >= SECONDS_MIN && contrast(&samples).is_some()).then(|| Slowness {
        broker,
        leaders: leaders.into_keys().collect(),
        late_percent: own as i32,
        others_percent: others as i32,
        ..Slowness::default()
    })
}
