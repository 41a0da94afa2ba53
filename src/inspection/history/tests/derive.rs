//! The events that are derived from records must equal the differences between the images.

use kraftd_core::image::{Image, configs};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::records::{
    AbortTransactionRecord, AccessControlEntryRecord, BeginTransactionRecord,
    BrokerRegistrationChangeRecord, ClearElrRecord, ClientQuotaRecord, ConfigRecord,
    DelegationTokenRecord, EndTransactionRecord, EntityData, FeatureLevelRecord, FenceBrokerRecord,
    PartitionChangeRecord, PartitionRecord, ProducerIdsRecord, Record, RegisterBrokerRecord,
    RegisterControllerRecord, RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord,
    RemoveTopicRecord, RemoveUserScramCredentialRecord, TopicRecord, UnfenceBrokerRecord,
    UnregisterBrokerRecord, UnregisterControllerRecord, UserScramCredentialRecord,
    ZkMigrationStateRecord,
};
use kraftd_core::types::features::{ELR_VERSION, KRAFT_VERSION, METADATA_VERSION};
use kraftd_core::types::{Epoch, Offset, SplitMix, Timestamp, Uuid};

use crate::inspection::history::change::Change;
use crate::inspection::history::diff::compare_images;
use crate::inspection::history::feed::Feed;

/// Makes random records about few entries, so that they often replace or repeat each other. Some of
/// them are invalid.
pub(in crate::inspection) struct RandomLog(pub(in crate::inspection) SplitMix);

impl RandomLog {
    pub(in crate::inspection) fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.0.below(values.len() as u64) as usize].clone()
    }

    fn id(&mut self) -> Uuid {
        Uuid::from_u128(self.pick(&[1_001, 1_002, 1_003]))
    }

    fn name(&mut self) -> String {
        self.pick(&["a", "b", "c"]).to_owned()
    }

    fn broker(&mut self) -> i32 {
        self.pick(&[1, 2, 3])
    }

    fn brokers(&mut self) -> Vec<i32> {
        self.pick(&[&[1][..], &[2, 3], &[1, 2, 3]]).to_vec()
    }

    fn rarely<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.0.below(6) == 0).then(|| make(self))
    }

    fn config(&mut self, resource_type: i8, resource_name: String) -> Record {
        let name = self.pick(&[MIN_ISR, "retention.ms", "ssl.key.password"]);
        Record::from(ConfigRecord {
            resource_type,
            resource_name,
            name: name.to_owned(),
            value: self.pick(&[None, Some("2"), Some("3")]).map(str::to_owned),
            ..Default::default()
        })
    }

    fn partition(&mut self, topic_id: Uuid, partition_id: i32) -> Record {
        Record::from(PartitionRecord {
            topic_id,
            partition_id,
            replicas: vec![1, 2, 3],
            isr: self.brokers(),
            leader: self.broker(),
            leader_recovery_state: self.pick(&[0, 1]),
            leader_epoch: 0,
            partition_epoch: 0,
            ..Default::default()
        })
    }

    /// The records of a new topic, if `image` has room for one.
    fn creation(&mut self, image: &Image) -> Vec<Record> {
        let (name, topic_id) = (self.name(), self.id());
        if image.topic_by_name(&name).is_some() || image.topic_by_id(topic_id).is_some() {
            return Vec::new();
        }

        let topic = TopicRecord {
            name: name.clone(),
            topic_id,
            ..Default::default()
        };
        let mut records = vec![topic.into()];
        records.extend((0..self.0.below(4)).map(|_| self.config(configs::TOPIC, name.clone())));
        records.extend((0..3).map(|index| self.partition(topic_id, index)));
        records
    }

    /// A record of the kinds that a rolling restart writes.
    fn routine_record(&mut self) -> Record {
        let id = self.broker();
        match self.0.below(16) {
            0 => RegisterBrokerRecord {
                broker_id: id,
                ..Default::default()
            }
            .into(),
            1 => FenceBrokerRecord {
                id,
                ..Default::default()
            }
            .into(),
            2 => UnfenceBrokerRecord {
                id,
                ..Default::default()
            }
            .into(),
            3 => Record::from(BrokerRegistrationChangeRecord {
                broker_id: id,
                fenced: self.pick(&[-1, 0, 1]),
                ..Default::default()
            }),
            4 => Record::from(ProducerIdsRecord {
                next_producer_id: self.0.below(1_000) as i64,
                ..Default::default()
            }),
            _ => Record::from(PartitionChangeRecord {
                topic_id: self.id(),
                partition_id: self.pick(&[0, 1, 2, 3]),
                leader: self.pick(&[-2, -1, 1, 2]),
                isr: Some(self.brokers()),
                eligible_leader_replicas: self.rarely(Self::brokers),
                replicas: self.rarely(Self::brokers),
                leader_recovery_state: self.rarely(|log| log.pick(&[0, 1, 9])).unwrap_or(-1),
                ..Default::default()
            }),
        }
    }

    fn other_record(&mut self) -> Record {
        let (id, name, node) = (self.id(), self.name(), self.broker());
        match self.0.below(20) {
            0 => self.config(configs::TOPIC, name),
            1 => self.config(configs::BROKER, node.to_string()),
            2 => self.config(configs::BROKER, String::new()),
            3 => self.partition(id, node),
            4 => RemoveTopicRecord {
                topic_id: id,
                ..Default::default()
            }
            .into(),
            5 => ClearElrRecord::default().into(),
            6 => UnregisterBrokerRecord {
                broker_id: node,
                ..Default::default()
            }
            .into(),
            7 => RegisterControllerRecord {
                controller_id: node,
                ..Default::default()
            }
            .into(),
            8 => UnregisterControllerRecord {
                controller_id: node,
                ..Default::default()
            }
            .into(),
            9 => ZkMigrationStateRecord {
                zk_migration_state: node as i8,
                ..Default::default()
            }
            .into(),
            10 => Record::from(FeatureLevelRecord {
                name: self
                    .pick(&[METADATA_VERSION, ELR_VERSION, KRAFT_VERSION])
                    .to_owned(),
                feature_level: self.pick(&[0, 1, 25, 27]),
                ..Default::default()
            }),
            11 => Record::from(ClientQuotaRecord {
                entity: vec![EntityData {
                    entity_type: "user".to_owned(),
                    ..Default::default()
                }],
                key: name,
                value: self.pick(&[0.0, -0.0, 1.0, f64::NAN]),
                remove: node == 1,
                ..Default::default()
            }),
            12 => AccessControlEntryRecord {
                id,
                resource_name: name,
                ..Default::default()
            }
            .into(),
            13 => RemoveAccessControlEntryRecord {
                id,
                ..Default::default()
            }
            .into(),
            14 => Record::from(UserScramCredentialRecord {
                name,
                stored_key: vec![node as u8].into(),
                ..Default::default()
            }),
            15 => RemoveUserScramCredentialRecord {
                name,
                ..Default::default()
            }
            .into(),
            16 => Record::from(DelegationTokenRecord {
                token_id: name,
                expiration_timestamp: node.into(),
                ..Default::default()
            }),
            17 => RemoveDelegationTokenRecord {
                token_id: name,
                ..Default::default()
            }
            .into(),
            18 => self.pick(&[
                BeginTransactionRecord::default().into(),
                AbortTransactionRecord::default().into(),
            ]),
            _ => EndTransactionRecord::default().into(),
        }
    }

    /// The records of a batch after `image`, in groups whose changes are reported together.
    pub(in crate::inspection) fn groups(&mut self, image: &Image) -> Vec<Vec<Record>> {
        let mut groups = match self.0.below(6) {
            0 => vec![self.creation(image)],
            1 | 2 => Vec::from_iter((0..4).map(|_| vec![self.other_record()])),
            _ => Vec::from_iter((0..4).map(|_| vec![self.routine_record()])),
        };
        groups.push(vec![self.routine_record()]);
        groups
    }
}

pub(in crate::inspection) fn batch_at(base: Offset, records: &[Record]) -> Batch {
    let mut builder = BatchBuilder::data(base, Epoch(1), Timestamp(base.0 * 100));
    for record in records {
        let version = record.record_type().version_max;
        builder.push_record(&record.clone().at(version)).unwrap();
    }
    builder.build()
}

#[test]
fn events_of_random_logs_equal_the_differences_between_images() {
    let mut kinds = std::collections::BTreeSet::new();
    for seed in 0..60 {
        let mut log = RandomLog(SplitMix::new(seed));
        let show_secrets = seed % 2 == 0;
        let mut feed = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, show_secrets);
        let mut image = Image::empty();

        for _ in 0..100 {
            let groups = log.groups(&image);
            let batch = batch_at(feed.end(), &groups.concat());

            let mut expected = Vec::new();
            let mut offset = feed.end().prev();
            for group in &groups {
                let before = image.clone();
                for record in group {
                    offset = offset.next();
                    if let Err(fault) = image.replay(record, offset) {
                        expected.push((
                            offset,
                            Change::Unknown(format!("{}: {fault}", record.name())),
                        ));
                    }
                }
                compare_images(&before, &image, show_secrets, |change| {
                    expected.push((offset, change))
                });
            }

            let mut events = Vec::new();
            feed.apply(&batch, &mut events);
            let derived = Vec::from_iter(events.iter().map(|event| (event.offset, &event.change)));
            assert_eq!(
                format!("{derived:?}"),
                format!("{expected:?}"),
                "seed {seed}: {groups:?}"
            );
            kinds.extend(events.iter().map(|event| event.change.kind()));
        }
    }

    // The logs have had each kind of entry.
    let all = "acl broker config controller feature features partition producerIds quota scram \
        token topic unknown";
    assert_eq!(Vec::from_iter(kinds).join(" "), all);
}

#[test]
fn only_a_change_whose_result_the_goal_lacks_is_replayed() {
    let topic_id = Uuid::from_u128(7);
    let elect = |partition_id, leader| {
        Record::from(PartitionChangeRecord {
            topic_id,
            partition_id,
            leader,
            ..Default::default()
        })
    };
    let (_, start) = super::events::follow(None, &[super::events::create("t", 7, 2)]);
    let batch = batch_at(Offset(10), &[elect(0, 2), elect(1, 2), elect(1, -1)]);
    let feed_at_start = || Feed::new(start.clone(), Offset(10), Offset(10), false);

    let mut replaying = feed_at_start();
    let expected = replaying.apply_beside(&batch, None, &mut ());
    let mut feed = feed_at_start();
    let events = feed.apply_beside(&batch, Some(replaying.image()), &mut ());
    assert_eq!(format!("{events:?}"), format!("{expected:?}"));

    let leaders = feed.image().partitions().map(|found| found.state.leader());
    assert_eq!(Vec::from_iter(leaders), [1, 2]);
}
