//! The metadata of a cluster with a given number of each kind of object.

use kraftd_core::image::{Acl, DelegationToken, Image, QuotaEntity, quota_record};
use kraftd_core::records::{
    ClientQuotaRecord, ConfigRecord, Endpoint, FeatureLevelRecord, PartitionRecord, Record,
    RegisterBrokerRecord, SupportedFeature, TopicRecord, UserScramCredentialRecord,
};
use kraftd_core::types::{Offset, SplitMix, Timestamp, Uuid, features};

pub const FIRST_BROKER: i32 = 101;
pub const PARTITIONS: i32 = 3;
/// The sender of all requests. ACLs give it its rights, so that each request reads them.
pub const ADMIN: &str = "ANONYMOUS";

#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// Each has a setting of its own.
    pub topics: i32,
    /// Most are about one topic. One in twenty is about all topics, and as many about a prefix.
    pub acls: i32,
    /// Each has a SCRAM credential and a delegation token.
    pub users: i32,
    pub quotas: i32,
    /// In three racks.
    pub brokers: i32,
    /// Those of one further topic.
    pub partitions: i32,
    /// Those of groups.
    pub configs: i32,
    /// All are in one further topic.
    pub reassignments: i32,
}

pub fn topic(number: i32) -> String {
    format!("service-{}.events-{number}", number % 97)
}

pub fn user(number: i32) -> String {
    format!("app-{number}")
}

pub fn directories(broker: i32) -> Vec<Uuid> {
    let id = |disk| Uuid::from_u64_pair(disk, broker.unsigned_abs().into());
    vec![id(7), id(8)]
}

/// Allows the user everything on a topic.
pub fn acl(name: &str, user: &str) -> Acl {
    Acl {
        resource_type: 2,
        resource_name: name.to_owned(),
        pattern_type: 3,
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: 2,
        permission_type: 3,
    }
}

pub fn config(resource_type: i8, resource: &str, key: &str, value: &str) -> ConfigRecord {
    ConfigRecord {
        resource_type,
        resource_name: resource.to_owned(),
        name: key.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    }
}

pub fn quota(number: i32) -> ClientQuotaRecord {
    let entity = QuotaEntity::from_iter([("user".to_owned(), Some(user(number)))]);
    quota_record(&entity, "controller_mutation_rate", Some(1e6))
}

/// The epoch of a broker is its id.
pub fn broker(id: i32) -> RegisterBrokerRecord {
    let supported = features::supported_features(false).into_iter();
    let features = supported.map(|(name, min, max)| SupportedFeature {
        name: name.to_owned(),
        min_supported_version: min,
        max_supported_version: max,
        ..Default::default()
    });
    let endpoint = Endpoint {
        name: "PLAINTEXT".to_owned(),
        // Nothing listens there.
        host: format!("127.0.{}.{}", id / 256, id % 256),
        port: 1,
        ..Default::default()
    };
    RegisterBrokerRecord {
        broker_id: id,
        incarnation_id: Uuid::from_u64_pair(1, id.unsigned_abs().into()),
        broker_epoch: id.into(),
        end_points: vec![endpoint],
        features: features.collect(),
        rack: Some(format!("rack-{}", id % 3)),
        fenced: false,
        log_dirs: directories(id),
        ..Default::default()
    }
}

/// A SCRAM credential and a delegation token.
pub fn credentials(name: &str, token_id: Uuid) -> [Record; 2] {
    let scram = UserScramCredentialRecord {
        name: name.to_owned(),
        mechanism: 1,
        salt: vec![1; 16].into(),
        stored_key: vec![2; 32].into(),
        server_key: vec![3; 32].into(),
        iterations: 4096,
        ..Default::default()
    };
    let (owner, never) = (format!("User:{name}"), Timestamp(i64::MAX));
    let token = DelegationToken {
        requester: owner.clone(),
        owner,
        renewers: Vec::new(),
        issued_at: Timestamp(0),
        max_expires_at: never,
        expires_at: never,
    };
    [scram.into(), token.record(&token_id.to_string()).into()]
}

struct Builder {
    image: Image,
    rng: SplitMix,
}

pub fn image(sizes: Sizes) -> Image {
    let mut builder = Builder {
        image: Image::empty(),
        rng: SplitMix::new(1),
    };
    for (name, feature_level) in [
        ("metadata.version", 33),
        ("eligible.leader.replicas.version", 1),
    ] {
        builder.add(FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
            ..Default::default()
        });
    }
    builder.add(config(4, "", "min.insync.replicas", "2"));
    (0..sizes.brokers).for_each(|number| builder.add(broker(FIRST_BROKER + number)));
    (0..sizes.topics).for_each(|number| builder.add_topic(number, sizes.brokers));
    builder.add_acls(sizes.acls);
    for number in 0..sizes.users {
        for record in credentials(&user(number), builder.rng.uuid()) {
            builder.add(record);
        }
    }
    (0..sizes.quotas).for_each(|number| builder.add(quota(number)));
    for number in 0..sizes.configs {
        builder.add(config(
            32,
            &user(number),
            "consumer.session.timeout.ms",
            "50000",
        ));
    }
    builder.add_large_topic("large", sizes.partitions, sizes.brokers, false);
    builder.add_large_topic("moving", sizes.reassignments, sizes.brokers, true);
    builder.image
}

impl Builder {
    fn add(&mut self, record: impl Into<Record>) {
        self.image.replay(&record.into(), Offset(1)).unwrap();
    }

    /// The first partition of topic 0 is on the first three brokers.
    fn add_topic(&mut self, number: i32, brokers: i32) {
        let (name, topic_id) = (topic(number), self.rng.uuid());
        self.add(TopicRecord {
            name: name.clone(),
            topic_id,
            ..Default::default()
        });
        self.add(config(2, &name, "retention.ms", "86400000"));
        for partition_id in 0..PARTITIONS {
            let first = number * PARTITIONS + partition_id;
            let replicas = [0, 1, 2].map(|place| FIRST_BROKER + (first + place) % brokers);
            self.add(PartitionRecord {
                partition_id,
                topic_id,
                replicas: replicas.to_vec(),
                isr: replicas.to_vec(),
                leader: replicas[0],
                leader_epoch: 0,
                partition_epoch: 0,
                directories: replicas.map(|id| directories(id)[0]).to_vec(),
                ..Default::default()
            });
        }
    }

    fn add_large_topic(&mut self, name: &str, partitions: i32, brokers: i32, is_moving: bool) {
        let topic_id = self.rng.uuid();
        self.add(TopicRecord {
            name: name.to_owned(),
            topic_id,
            ..Default::default()
        });
        for partition_id in 0..partitions {
            let places = 0..3 + i32::from(is_moving);
            let replicas =
                Vec::from_iter(places.map(|place| FIRST_BROKER + (partition_id + place) % brokers));
            self.add(PartitionRecord {
                partition_id,
                topic_id,
                isr: replicas[..3].to_vec(),
                adding_replicas: replicas[3..].to_vec(),
                leader: replicas[0],
                leader_epoch: 0,
                partition_epoch: 0,
                directories: replicas.iter().map(|id| directories(*id)[0]).collect(),
                replicas,
                ..Default::default()
            });
        }
    }

    fn add_acls(&mut self, count: i32) {
        let of_cluster = Acl {
            resource_type: 4,
            ..acl("kafka-cluster", ADMIN)
        };
        let others = (0..count).map(|number| match number % 20 {
            18 => acl("*", &user(number)),
            19 => Acl {
                pattern_type: 4,
                ..acl("service-", &user(number))
            },
            _ => acl(&topic(number), &user(number)),
        });
        for entry in others.chain([of_cluster, acl("*", ADMIN)]) {
            let id = self.rng.uuid();
            self.add(entry.record(id));
        }
    }
}
