//! What a process has measured at the brokers. A controller sends these facts to commands.

use bytes::Bytes;

use super::schema::message;
use super::wire::{Format, Reader, Wire as _};

const FORMAT: Format = Format {
    version: 0,
    flexible: true,
};

message! {
    /// The results of one watch.
    pub struct Readings {
        /// For how long the process has measured; 0 if it does not.
        watched_ms: i64, 0+;
        /// The volumes, the most urgent first.
        disks: Vec<Disk>, 0+;
        /// The brokers for which writes wait.
        slow: Vec<Slowness>, 0+;
        /// The brokers with replicas outside of the ISR.
        progress: Vec<Progress>, 0+;
        /// The fenced brokers that answer.
        cut_off: Vec<CutOff>, 0+;
        /// The measuring controller, if it has no authorizer. Only release 0.4.0 reads this.
        open_controller: Vec<i32>, 0+;
        /// The brokers that have an authorizer.
        authorizing: Vec<i32>, 0+;
        /// The brokers whose disks are unknown.
        without_disks: Vec<Gap>, 0+;
        /// The brokers whose log ends are unknown.
        without_offsets: Vec<Gap>, 0+;
        /// The volumes that were about to be full when their brokers last reported them.
        filled: Vec<Disk>, 0+;
        /// All brokers, with their gaps. Release 0.4.0 knows only the two lists of gaps above.
        coverage: Vec<Coverage>, 0+, tag 0;
    }

    /// A group of brokers about which the same is known. Each gap is the reason for a missing fact
    /// as a clause, or empty.
    pub struct Coverage {
        /// The ids of the brokers.
        brokers: Vec<i32>, 0+;
        /// Why some or all volumes of these brokers are missing.
        disks_gap: String, 0+;
        /// Why some or all log ends of these brokers are unknown.
        offsets_gap: String, 0+;
        /// The number of log directories of each of these brokers; 0 if unknown.
        directories: i32, 0+;
        /// Why the configs of these brokers are unknown.
        settings_gap: String, 0+;
        /// The configs of these brokers.
        settings: Settings, 0+;
        /// Why the certificates of these brokers are unknown.
        certificate_gap: String, 0+;
        /// The end of a certificate that is overdue for a renewal; -1 if it has ended, and else 0.
        certificate_end_ms: i64, 0+;
        /// Why the group coordinators on these brokers are unknown.
        coordinators_gap: String, 0+;
        /// The partitions of `__consumer_offsets` that these brokers do not serve.
        coordinators: Vec<Stall>, 0+;
        /// Why the open transactions on these brokers are unknown.
        transactions_gap: String, 0+;
        /// The partitions on these brokers that have a hanging transaction.
        transactions: Vec<Stall>, 0+;
        /// The gaps above with their types, and the facts that release 0.5.0 does not know.
        parts: Vec<Part>, 0+, tag 0;
    }

    /// One kind of fact.
    pub struct Part {
        /// The name of the kind of fact.
        name: String, 0+;
        /// The type of the reason why the fact is missing or partial; 0 if it is whole.
        gap: i8, 0+;
        /// The details of the reason, which the type in `gap` leaves open.
        detail: String, 0+;
        /// The value, for a fact without a field of its own.
        rows: Vec<Row>, 0+;
    }

    /// One item of a fact.
    pub struct Row {
        /// The fields of the item, as texts.
        words: Vec<String>, 0+;
    }

    /// A partition that has a leader, but does not work for some clients.
    pub struct Stall {
        /// The name of the partition's topic.
        topic: String, 0+;
        /// The partition's index.
        index: i32, 0+;
        /// The partition's leader epoch at the measurement.
        leader_epoch: i32, 0+;
        /// For how long the stall was watched.
        ms: i64, 0+;
        /// The first offset of an open transaction.
        offset: i64, 0+;
        /// The number of offsets from `offset` to the high watermark.
        blocked: i64, 0+;
    }

    /// What checks read of the settings of a broker.
    pub struct Settings {
        /// The compared keys that the broker shows.
        values: Vec<Setting>, 0+;
        /// The lines of the broker's static config for which there is a dynamic value.
        overridden: Vec<Overridden>, 0+;
    }

    /// The value of a key at one node.
    pub struct Setting {
        /// The name of the config.
        key: String, 0+;
        /// The value in effect.
        value: String, 0+;
        /// Whether the value comes from the node's static config.
        is_in_file: bool, 0+;
    }

    /// A line of a broker's file, and the dynamic value that counts instead.
    pub struct Overridden {
        /// The name of the config in the line.
        key: String, 0+;
        /// The value in the line.
        value: String, 0+;
        /// The dynamic key, which can be a synonym.
        winning_key: String, 0+;
        /// The dynamic value.
        winning_value: String, 0+;
        /// Whether the dynamic value is a default of all brokers.
        is_of_cluster: bool, 0+;
    }

    /// One volume of a broker. All sizes are in bytes.
    pub struct Disk {
        /// The id of the broker.
        broker: i32, 0+;
        /// The log directories on the volume.
        paths: Vec<String>, 0+;
        /// The size of the volume.
        total: i64, 0+;
        /// How much the broker can still write to the volume.
        free: i64, 0+;
        /// The growth per second of late; 0 at a level that retention holds.
        rate: i64, 0+;
        /// The growth per second over several runs of retention, or 0.
        lasting_rate: i64, 0+;
        /// The topics that grow most, and the largest one. Known only for an urgent volume.
        topics: Vec<TopicSize>, 0+;
        /// What no replica or copy explains: other files, or reserved space. 0 if unknown.
        other_bytes: i64, 0+, tag 0;
        /// The growth of `other_bytes` per second.
        other_rate: i64, 0+, tag 1;
        /// The largest copies that moves from the broker's other log directories write.
        copies: Vec<TopicSize>, 0+, tag 2;
        /// For an urgent volume, the broker's other volumes with the most space.
        spares: Vec<Spare>, 0+, tag 3;
    }

    /// A volume that is not urgent.
    pub struct Spare {
        /// A log directory on the volume.
        path: String, 0+;
        /// How many more bytes the volume can take below the level of the warning.
        bytes: i64, 0+;
    }

    /// The replicas of one topic on a volume.
    pub struct TopicSize {
        /// The name of the topic.
        name: String, 0+;
        /// The sum of the sizes of the replicas.
        bytes: i64, 0+;
        /// Always 0. From a real size, a command of 0.4.0 would derive a shorter retention.
        unused: i64, 0+;
        /// The growth of the replicas, in bytes per second.
        rate: i64, 0+;
    }

    /// A follower that is late, unlike the other followers of its leaders.
    pub struct Slowness {
        /// The id of the follower.
        broker: i32, 0+;
        /// The leaders behind which the follower is late.
        leaders: Vec<i32>, 0+;
        /// The share of the samples in which the follower was late.
        late_percent: i32, 0+;
        /// The share of the samples in which the other followers were late.
        others_percent: i32, 0+;
        /// Whether the follower's rack explains the delay.
        is_distant: bool, 0+;
    }

    /// How the replicas of a broker catch up. Counts are messages.
    pub struct Progress {
        /// The id of the follower.
        broker: i32, 0+;
        /// The follower's broker epoch.
        epoch: i64, 0+;
        /// Whether reassignments add these replicas.
        is_move: bool, 0+;
        /// How many messages the replicas lack.
        lag: i64, 0+;
        /// How many messages the replicas have copied in `span_ms`.
        copied: i64, 0+;
        /// By how many messages the lag has shrunk in `span_ms`.
        gained: i64, 0+;
        /// The duration of the measurement.
        span_ms: i64, 0+;
        /// The time since a replica last advanced.
        idle_ms: i64, 0+;
        /// Whether `idle_ms` is too long for a working follower.
        is_stuck: bool, 0+;
    }

    /// A fenced broker that runs.
    pub struct CutOff {
        /// The id of the broker.
        broker: i32, 0+;
        /// The line of the broker's static config that names the controllers; empty if unknown.
        line: String, 0+;
    }

    /// Why the facts of a broker are missing.
    pub struct Gap {
        /// The id of the broker.
        broker: i32, 0+;
        /// The reason, as a clause.
        reason: String, 0+;
    }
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

impl Readings {
    /// Encodes the readings for a node's local status; empty if the node does not measure.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::new();
        if self.watched_ms > 0 && self.put(&mut out, FORMAT).is_ok() {
            out.into()
        } else {
            Bytes::new()
        }
    }

    /// Decodes readings. Invalid bytes count as no measurement.
    pub fn of_bytes(bytes: &[u8]) -> Self {
        let mut input = Reader::new(bytes);
        match Self::take(&mut input, FORMAT) {
            Ok(readings) if input.finish().is_ok() => readings,
            _ => Self::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The declarations of 0.4.0.
    mod released {
        use crate::records::schema::message;

        message! {
            /// A volume.
            pub struct Disk {
                /// The broker.
                broker: i32, 0+;
                /// Its directories.
                paths: Vec<String>, 0+;
                /// Its size.
                total: i64, 0+;
                /// Its free space.
                free: i64, 0+;
                /// Its present growth.
                rate: i64, 0+;
                /// Its lasting growth.
                lasting_rate: i64, 0+;
                /// Its topics.
                topics: Vec<TopicSize>, 0+;
            }

            /// A topic.
            pub struct TopicSize {
                /// Its name.
                name: String, 0+;
                /// Its size.
                bytes: i64, 0+;
                /// Its largest replica.
                largest: i64, 0+;
                /// Its growth.
                rate: i64, 0+;
            }
        }
    }

    fn convert<To: crate::records::wire::Wire>(from: &impl crate::records::wire::Wire) -> To {
        let mut bytes = Vec::new();
        from.put(&mut bytes, FORMAT).unwrap();
        let mut input = Reader::new(&bytes);
        let to = To::take(&mut input, FORMAT).unwrap();
        input.finish().unwrap();
        to
    }

    #[test]
    fn disk_is_readable_in_both_directions_with_0_4_0() {
        let topic = TopicSize {
            name: "t".to_owned(),
            bytes: 70,
            rate: 3,
            ..TopicSize::default()
        };
        let plain = Disk {
            total: 100,
            topics: vec![topic.clone()],
            ..Disk::default()
        };
        let disk = Disk {
            other_bytes: 20,
            other_rate: 1,
            copies: vec![topic],
            spares: vec![Spare::default()],
            ..plain.clone()
        };
        let mut old: released::Disk = convert(&disk);
        let seen = &old.topics[0];
        assert_eq!(
            (old.total, seen.bytes, seen.largest, seen.rate),
            (100, 70, 0, 3)
        );
        old.unknown_tags = Default::default();
        assert_eq!(convert::<Disk>(&old), plain);
    }
}
