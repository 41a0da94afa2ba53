//! Which partitions a watch follows. Each leader has a fixed number of places. A partition with
//! writes keeps its place, and idle ones make way for the leader's next partitions.

use std::collections::BTreeMap;

use super::times::Times;
use super::track::Track;
use crate::image::{FoundPartition, Image, PartitionKey, ScanPosition};
use crate::types::{Instant, NodeId, Uuid};

const PLACES_MIN: usize = 6;
/// So many partitions are examined for each free place.
const TRIES: usize = 8;
/// A scan that reaches the end may have read all partitions. One round may read so many, and the
/// leader's next scan waits a millisecond for so many.
const ROUND_ROWS_MAX: usize = 1_000_000;
const ROWS_PER_MS: usize = 20;
/// Brokers log each denied request, so a denied topic stays out of the sample for this time.
const DENIED_MS: u64 = 600_000;
const THROTTLES: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

#[derive(Debug, Default)]
struct Share {
    count: usize,
    position: ScanPosition,
    next_scan: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Sample {
    pub tracks: BTreeMap<PartitionKey, Track>,
    size: usize,
    shares: BTreeMap<NodeId, Share>,
    denied: BTreeMap<Uuid, Instant>,
}

impl Sample {
    pub(super) fn new(size: usize) -> Self {
        Self {
            size,
            ..Self::default()
        }
    }

    fn places(&self, image: &Image) -> usize {
        PLACES_MIN.max(self.size / image.brokers().len().max(1))
    }

    pub(super) fn deny(&mut self, topic: Uuid, now: Instant) {
        self.denied.insert(topic, now);
    }

    pub(super) fn is_denied(&self, topic: Uuid) -> bool {
        self.denied.contains_key(&topic)
    }

    /// The track of a partition that shows trouble. Such partitions have as many extra places.
    pub(super) fn include(
        &mut self,
        image: &Image,
        found: FoundPartition<'_>,
        kept_until: Instant,
    ) -> Option<&mut Track> {
        let (key, places) = (found.key(), self.places(image));
        if !self.tracks.contains_key(&key) {
            let share = self.shares.entry(NodeId(found.state.leader())).or_default();
            if share.count >= 2 * places {
                return None;
            }
            share.count += 1;
        }
        let track = self
            .tracks
            .entry(key)
            .or_insert_with(|| Track::new(kept_until));
        follow(track, image, found);
        Some(track)
    }

    /// Applies the metadata to all tracks, and frees places.
    pub(super) fn update(&mut self, image: &Image, times: Times, now: Instant) {
        let places = self.places(image);
        self.denied.retain(|_, at| now.since(*at) < DENIED_MS);
        self.shares.retain(|id, _| image.broker(*id).is_some());
        let mut counts = BTreeMap::<NodeId, usize>::new();
        self.tracks.retain(|key, track| {
            let found = image.find(*key);
            let Some(found) = found.filter(|it| it.state.leader() >= 0) else {
                return false;
            };
            follow(track, image, found);
            track.expire(times, now);
            let share = self.shares.entry(track.leader).or_default();
            let has_ends = track.replicas.iter().any(|it| it.end.is_some());
            let count = counts.entry(track.leader).or_default();
            let is_wanted = track.kept_until > now || (has_ends && share.count < places);
            let has_trouble = track.stalls().any(|it| it.1.last_seen() > it.1.since);
            let stays = *count < 2 * places && has_trouble || *count < places && is_wanted;
            *count += usize::from(stays);
            stays
        });
        for (id, share) in &mut self.shares {
            share.count = counts.get(id).copied().unwrap_or(0);
        }
    }

    /// Fills the free places of these leaders.
    pub(super) fn fill(
        &mut self,
        image: &Image,
        leaders: impl Iterator<Item = NodeId>,
        now: Instant,
        kept_until: Instant,
    ) {
        let (places, mut rows) = (self.places(image), 0);
        for id in leaders {
            let share = self.shares.entry(id).or_default();
            if share.count >= places || share.next_scan > now || rows >= ROUND_ROWS_MAX {
                continue;
            }
            let led = image.partitions_with_leader_from(id, share.position);
            let next = led.enumerate().find(|&(tries, (_, found))| {
                if share.count >= places || tries >= TRIES * places {
                    return true;
                }
                let key = found.key();
                if found.state.replicas().len() > 1 && !self.denied.contains_key(&key.topic_id) {
                    let track = self.tracks.entry(key).or_insert_with(|| {
                        share.count += 1;
                        Track::new(kept_until)
                    });
                    follow(track, image, found);
                }
                false
            });
            share.position = next.map(|(_, it)| it.0).unwrap_or_default();
            if next.is_none() {
                rows += image.partition_count();
                share.next_scan = now.plus_ms((image.partition_count() / ROWS_PER_MS) as u64);
            }
        }
    }
}

fn follow(track: &mut Track, image: &Image, found: FoundPartition<'_>) {
    let (topic, partition) = (found.topic, found.state);
    let value = |key| topic.config()?.get(key);
    let is_set = |key| value(key).is_some_and(|it| !it.trim().is_empty());
    track.follow(image, partition, || THROTTLES.into_iter().any(is_set));
}
