//! The values that the poller measures at a broker.

use serde::{Deserialize, Serialize};

use kraftd_core::types::NodeId;

/// A partition that has a leader, but does not work for some clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stall {
    /// The name of the partition's topic.
    pub topic: String,
    /// The partition's index.
    pub index: i32,
    /// The partition's leader epoch at the measurement.
    pub leader_epoch: i32,
    /// For how long the stall was watched.
    pub ms: i64,
    /// The first offset of an open transaction.
    pub offset: i64,
    /// The number of offsets from `offset` to the high watermark.
    pub blocked: i64,
}

/// What checks read of the settings of a broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    /// The compared keys that the broker shows.
    pub values: Vec<Setting>,
    /// The lines of the broker's static config for which there is a dynamic value.
    pub overridden: Vec<Overridden>,
}

/// The value of a key at one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Setting {
    /// The name of the config.
    pub key: String,
    /// The value in effect.
    pub value: String,
    /// Whether the value comes from the node's static config.
    pub is_in_file: bool,
}

/// A line of a broker's file, and the dynamic value that counts instead.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Overridden {
    /// The name of the config in the line.
    pub key: String,
    /// The value in the line.
    pub value: String,
    /// The dynamic key, which can be a synonym.
    pub winning_key: String,
    /// The dynamic value.
    pub winning_value: String,
    /// Whether the dynamic value is a default of all brokers.
    pub is_of_cluster: bool,
}

/// One volume of a broker. All sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Disk {
    /// The id of the broker.
    pub broker: NodeId,
    /// The log directories on the volume.
    pub paths: Vec<String>,
    /// The size of the volume.
    pub total: i64,
    /// How much the broker can still write to the volume.
    pub free: i64,
    /// The growth per second of late; 0 at a level that retention holds.
    pub rate: i64,
    /// The growth per second over several runs of retention, or 0.
    pub lasting_rate: i64,
    /// The topics that grow most, and the largest one. Known only for an urgent volume.
    pub topics: Vec<TopicSize>,
    /// What no replica or copy explains: other files, or reserved space. 0 if unknown.
    pub other_bytes: i64,
    /// The growth of `other_bytes` per second.
    pub other_rate: i64,
    /// The largest copies that moves from the broker's other log directories write.
    pub copies: Vec<TopicSize>,
    /// For an urgent volume, the broker's other volumes with the most space.
    pub spares: Vec<SpareVolume>,
}

/// A volume that is not urgent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SpareVolume {
    /// A log directory on the volume.
    pub path: String,
    /// How many more bytes the volume can take below the level of the warning.
    pub bytes: i64,
}

/// The replicas of one topic on a volume.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TopicSize {
    /// The name of the topic.
    pub name: String,
    /// The sum of the sizes of the replicas.
    pub bytes: i64,
    /// The growth of the replicas, in bytes per second.
    pub rate: i64,
}

/// A follower that is late, unlike the other followers of its leaders.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Slowness {
    /// The id of the follower.
    pub broker: NodeId,
    /// The leaders behind which the follower is late.
    pub leaders: Vec<NodeId>,
    /// The share of the samples in which the follower was late.
    pub late_percent: i32,
    /// The share of the samples in which the other followers were late.
    pub others_percent: i32,
    /// Whether the follower's rack explains the delay.
    pub is_distant: bool,
}

/// How the replicas of a broker catch up. Counts are messages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// The id of the follower.
    pub broker: NodeId,
    /// The follower's broker epoch.
    pub epoch: i64,
    /// Whether reassignments add these replicas.
    pub is_move: bool,
    /// How many messages the replicas lack.
    pub lag: i64,
    /// How many messages the replicas have copied in `span_ms`.
    pub copied: i64,
    /// By how many messages the lag has shrunk in `span_ms`.
    pub gained: i64,
    /// The duration of the measurement.
    pub span_ms: i64,
    /// The time since a replica last advanced.
    pub idle_ms: i64,
    /// Whether `idle_ms` is too long for a working follower.
    pub is_stuck: bool,
}

impl Disk {
    pub const fn used(&self) -> i64 {
        self.total.saturating_sub(self.free)
    }

    pub fn percent(&self) -> i64 {
        self.used().saturating_mul(100) / self.total.max(1)
    }

    /// The time until the volume is full, if it grows by `rate`.
    pub fn full_ms(&self, rate: i64) -> Option<u64> {
        (rate > 0).then(|| (self.free.saturating_mul(1_000) / rate).unsigned_abs())
    }
}

impl Settings {
    /// The value in effect: empty if the key is not set, and `None` if the broker hides the key.
    pub fn get(&self, key: &str) -> Option<&str> {
        Some(&self.values.iter().find(|setting| setting.key == key)?.value)
    }
}

impl Progress {
    /// The time until the replicas have caught up, if their lag shrinks.
    pub fn left_ms(&self) -> Option<u64> {
        (self.gained > 0 && !self.is_stuck)
            .then(|| (self.lag.saturating_mul(self.span_ms) / self.gained).unsigned_abs())
    }
}
