//! The log of each scenario. Its ids and times are fixed.

use bytes::Bytes;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::*;
use kraftd_core::types::features::{
    ELR_VERSION, METADATA_VERSION, MetadataVersion, supported_features,
};
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid};

/// The day of all records.
pub(super) const DAY: &str = "2026-05-28";
const START: Timestamp = Timestamp(1_779_960_000_000);

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Each topic with the replicas of its partitions.
const TOPICS: [(&str, &[&[i32]]); 5] = [
    ("orders", &[&[11, 12, 13], &[12, 13, 14], &[13, 11, 12]]),
    ("single", &[&[12]]),
    ("pair", &[&[12, 13], &[11, 14]]),
    ("weak", &[&[14, 12, 13]]),
    ("old", &[&[11, 12], &[12, 13]]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scenario {
    Healthy,
    BrokerDown,
    FailedDisk,
    Reassignment,
    /// The log of [`Self::BrokerDown`], on the only running voter of three.
    NoLeader,
}

impl Scenario {
    pub(super) fn running_brokers(self) -> &'static [i32] {
        match self {
            Self::Healthy | Self::FailedDisk => &[11, 12, 13, 14],
            Self::BrokerDown => &[11, 14],
            Self::Reassignment => &[11, 12, 13],
            Self::NoLeader => &[],
        }
    }

    /// The bytes of the only segment.
    pub(super) fn log(self) -> Vec<u8> {
        let mut log = Log::default();
        log.cluster();
        log.administration();
        match self {
            Self::Healthy => {}
            Self::BrokerDown | Self::NoLeader => log.brokers_down(),
            Self::FailedDisk => log.failed_disk(),
            Self::Reassignment => log.reassignments(),
        }
        log.bytes
    }
}

#[derive(Default)]
struct Log {
    bytes: Vec<u8>,
    end: Offset,
    minutes: i64,
}

fn id(number: i32) -> Uuid {
    Uuid::from_u64_pair(0x5ce0_e000, number.unsigned_abs().into())
}

fn topic_id(name: &str) -> Uuid {
    id(1_000 + TOPICS.iter().position(|it| it.0 == name).unwrap() as i32)
}

/// Each broker has two directories, and its replicas in the first one.
fn directories(replicas: &[i32]) -> Vec<Uuid> {
    Vec::from_iter(replicas.iter().map(|it| id(100 + it)))
}

fn feature(name: &str, feature_level: i16) -> Record {
    Record::from(FeatureLevelRecord {
        name: name.into(),
        feature_level,
        ..Default::default()
    })
}

fn register(broker_id: i32, rack: &str, life: i32) -> Record {
    let features = supported_features(false).into_iter();
    let features = features.map(|(name, min, max)| SupportedFeature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
        ..Default::default()
    });
    Record::from(RegisterBrokerRecord {
        broker_id,
        incarnation_id: id(300 + 20 * life + broker_id),
        broker_epoch: life.into(),
        end_points: vec![Endpoint {
            name: "PLAINTEXT".into(),
            host: format!("b{broker_id}.example.com"),
            port: 9092,
            ..Default::default()
        }],
        features: features.collect(),
        rack: Some(rack.into()),
        log_dirs: vec![id(100 + broker_id), id(200 + broker_id)],
        ..Default::default()
    })
}

fn broker(broker_id: i32, change: impl FnOnce(&mut BrokerRegistrationChangeRecord)) -> Record {
    let mut record = BrokerRegistrationChangeRecord {
        broker_id,
        broker_epoch: if broker_id == 14 { 2 } else { 1 },
        ..Default::default()
    };
    change(&mut record);
    record.into()
}

fn partition(topic: &str, partition_id: i32, replicas: &[i32]) -> Record {
    Record::from(PartitionRecord {
        topic_id: topic_id(topic),
        partition_id,
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: replicas[0],
        directories: directories(replicas),
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    })
}

fn change(topic: &str, partition_id: i32, edit: impl FnOnce(&mut PartitionChangeRecord)) -> Record {
    let mut record = PartitionChangeRecord {
        topic_id: topic_id(topic),
        partition_id,
        ..Default::default()
    };
    edit(&mut record);
    record.directories = record.replicas.as_deref().map(directories);
    record.into()
}

/// The leader -2 keeps the leader.
fn isr(topic: &str, index: i32, leader: i32, isr: &[i32], elr: &[i32]) -> Record {
    change(topic, index, |it| {
        (it.leader, it.isr) = (leader, Some(isr.to_vec()));
        it.eligible_leader_replicas = Some(elr.to_vec());
        it.last_known_elr = (leader == -1).then(|| elr[elr.len() - 1..].to_vec());
    })
}

fn config(resource_type: i8, name: &str, key: &str, value: Option<&str>) -> Record {
    Record::from(ConfigRecord {
        resource_type,
        resource_name: name.into(),
        name: key.into(),
        value: value.map(Into::into),
        ..Default::default()
    })
}

fn acl(number: i32, principal: &str, name: &str, pattern_type: i8) -> Record {
    Record::from(AccessControlEntryRecord {
        id: id(number),
        resource_type: TOPIC,
        resource_name: name.into(),
        pattern_type,
        principal: principal.into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    })
}

fn quota(value: f64) -> Record {
    Record::from(ClientQuotaRecord {
        entity: vec![EntityData {
            entity_type: "user".into(),
            entity_name: Some("shop".into()),
            ..Default::default()
        }],
        key: "producer_byte_rate".into(),
        value,
        ..Default::default()
    })
}

impl Log {
    /// Appends one batch, a minute after the last one.
    fn add(&mut self, records: impl IntoIterator<Item = Record>) {
        self.minutes += 1;
        let time = Timestamp(START.0 + self.minutes * 60_000);
        let mut batch = BatchBuilder::data(self.end, Epoch(1), time);
        let level = MetadataVersion::LATEST_PRODUCTION;
        for record in records {
            let version = match &record {
                Record::RegisterBroker(_) => level.register_broker_record_version(),
                Record::Partition(_) => level.partition_record_version(),
                Record::PartitionChange(_) => level.partition_change_record_version(),
                Record::BrokerRegistrationChange(_) => 2,
                _ => 0,
            };
            batch.push_record(&record.at(version)).unwrap();
        }
        self.end = batch.next_offset();
        self.bytes.extend_from_slice(batch.build().bytes());
    }

    /// Broker 14 has restarted, and 15 was retired.
    fn cluster(&mut self) {
        self.add([
            feature(METADATA_VERSION, MetadataVersion::LATEST_PRODUCTION.0),
            feature(ELR_VERSION, 1),
            config(BROKER, "", "min.insync.replicas", Some("2")),
        ]);
        for (broker, rack) in [(11, "a"), (12, "b"), (13, "c"), (14, "a"), (15, "b")] {
            self.add([register(broker, rack, 1)]);
        }
        self.add([register(14, "a", 2)]);
        for id in 11..=14 {
            self.add([broker(id, |it| it.fenced = -1)]);
        }
        for (name, partitions) in TOPICS {
            let topic = Record::from(TopicRecord {
                name: name.into(),
                topic_id: topic_id(name),
                ..Default::default()
            });
            let retention = config(TOPIC, name, "retention.ms", Some("604800000"));
            let partitions = (0..).zip(partitions);
            let partitions = partitions.map(|(index, it)| partition(name, index, it));
            self.add([topic, retention].into_iter().chain(partitions));
        }
    }

    /// Changes of every kind that operators make.
    fn administration(&mut self) {
        let changes = [
            config(TOPIC, "orders", "retention.ms", Some("1000")),
            config(TOPIC, "old", "cleanup.policy", Some("compact,delete")),
            config(TOPIC, "single", "retention.ms", None),
            config(TOPIC, "weak", "min.insync.replicas", Some("1")),
            config(
                TOPIC,
                "weak",
                "unclean.leader.election.enable",
                Some("true"),
            ),
            config(BROKER, "11", "ssl.key.password", Some("secret")),
            config(BROKER, "11", "metric.reporters", Some("it's=odd")),
            config(BROKER, "11", "metric.reporters", Some("")),
            config(BROKER, "12", "leader.replication.throttled.rate", Some("9")),
            config(
                TOPIC,
                "pair",
                "leader.replication.throttled.replicas",
                Some("*"),
            ),
            partition("orders", 3, &[14, 13, 12]),
            acl(1, "User:shop", "orders", 3),
            acl(2, "User:the boss", "or", 4),
            acl(3, "User:eve", "pair", 3),
            Record::from(RemoveAccessControlEntryRecord {
                id: id(3),
                ..Default::default()
            }),
            quota(1_000.0),
            quota(2_048.5),
            Record::from(UserScramCredentialRecord {
                name: "shop".into(),
                mechanism: 1,
                salt: Bytes::from_static(b"salt"),
                stored_key: Bytes::from_static(b"stored"),
                server_key: Bytes::from_static(b"server"),
                iterations: 4_096,
                ..Default::default()
            }),
            Record::from(ProducerIdsRecord {
                broker_id: 11,
                broker_epoch: 1,
                next_producer_id: 1_000,
                ..Default::default()
            }),
            Record::from(RemoveTopicRecord {
                topic_id: topic_id("old"),
                ..Default::default()
            }),
            isr("orders", 0, -2, &[11, 13], &[]),
            isr("orders", 0, -2, &[11, 13, 12], &[]),
        ];
        changes.into_iter().for_each(|it| self.add([it]));
    }

    /// Broker 13 shuts down, and then 12 crashes.
    fn brokers_down(&mut self) {
        self.add([
            broker(13, |it| it.in_controlled_shutdown = 1),
            isr("orders", 0, -2, &[11, 12], &[]),
            isr("orders", 1, -2, &[12, 14], &[]),
            isr("orders", 2, 11, &[11, 12], &[]),
            isr("orders", 3, -2, &[14, 12], &[]),
            isr("pair", 0, -2, &[12], &[13]),
            isr("weak", 0, -2, &[14, 12], &[]),
        ]);
        self.add([broker(13, |it| it.fenced = 1)]);
        self.add([
            isr("orders", 0, -2, &[11], &[12]),
            isr("orders", 1, 14, &[14], &[12]),
            isr("orders", 2, -2, &[11], &[12]),
            isr("orders", 3, -2, &[14], &[12]),
            isr("single", 0, -1, &[], &[12]),
            isr("pair", 0, -1, &[], &[13, 12]),
            isr("weak", 0, -2, &[14], &[]),
            broker(12, |it| it.fenced = 1),
        ]);
    }

    /// Broker 13 lags for one partition, and then the disk of broker 12 fails.
    fn failed_disk(&mut self) {
        self.add([isr("pair", 0, -2, &[12], &[13])]);
        self.add([change("pair", 0, |it| {
            it.eligible_leader_replicas = Some(Vec::new());
        })]);
        self.add([
            broker(12, |it| it.log_dirs = vec![id(212)]),
            isr("orders", 0, -2, &[11, 13], &[]),
            isr("orders", 1, 13, &[13, 14], &[]),
            isr("orders", 2, -2, &[13, 11], &[]),
            isr("orders", 3, -2, &[14, 13], &[]),
            isr("single", 0, -1, &[], &[12]),
            isr("pair", 0, -1, &[], &[12]),
            isr("weak", 0, -2, &[14, 13], &[]),
        ]);
    }

    /// One move runs, and the target of the other one crashes.
    fn reassignments(&mut self) {
        let moves = [("single", [13, 12], 13, 12), ("pair", [12, 13], 14, 13)];
        for (topic, kept, added, removed) in moves {
            let mut replicas = Vec::from_iter(kept.into_iter().filter(|it| *it != added));
            replicas.insert(0, added);
            self.add([change(topic, 0, |it| {
                it.replicas = Some(replicas);
                it.adding_replicas = Some(vec![added]);
                it.removing_replicas = Some(vec![removed]);
            })]);
        }
        self.add([
            isr("orders", 1, -2, &[12, 13], &[]),
            isr("orders", 3, 13, &[13, 12], &[]),
            isr("pair", 1, -2, &[11], &[14]),
            isr("weak", 0, 12, &[12, 13], &[]),
            broker(14, |it| it.fenced = 1),
        ]);
    }
}
