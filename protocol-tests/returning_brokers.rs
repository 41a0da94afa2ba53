//! All brokers return after a power cut. The controller's rules run on a virtual clock, so the
//! tests count steps and queries.

use std::collections::BTreeSet;

use kafka_protocol::messages::BrokerHeartbeatRequest;
use kraftd_core::controller::{self, Context, Request, Settings, SoftState, View, periodic};
use kraftd_core::image::Image;
use kraftd_core::records::{
    Endpoint, FeatureLevelRecord, PartitionRecord, Record, RegisterBrokerRecord, TopicRecord,
    VersionedRecord,
};
use kraftd_core::types::features::{METADATA_VERSION, MetadataVersion};
use kraftd_core::types::log_end::{LogAnswer, LogEnd, LogQuery};
use kraftd_core::types::{NodeId, Now, Offset, PartitionId, SplitMix, Uuid};

const PARTITIONS: usize = 3_000;
const REPLICAS: usize = 3;
const TOPIC: Uuid = Uuid::from_u128(0x70);

struct Cluster {
    image: Image,
    settings: Settings,
    soft: SoftState,
    now: Now,
    step_count: usize,
    query_count: usize,
    unanswered: Vec<LogQuery>,
    /// The most partitions for which one step or one answer has built queries.
    queried_at_once_max: usize,
    asked_replicas: BTreeSet<(NodeId, PartitionId)>,
}

impl Cluster {
    /// A new active controller whose brokers are fenced, and whose partitions have no leaders.
    fn after_power_cut(broker_count: i32) -> Self {
        let mut image = Image::empty();
        for record in offline_cluster(broker_count) {
            image.replay(&record, Offset::ZERO).unwrap();
        }

        let configs = [
            ("broker.session.timeout.ms", "3600000"),
            ("metadata.max.idle.interval.ms", "0"),
            ("kraftd.broker.crash.detection", "false"),
        ];
        let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut settings = Settings::read(configs.into());
        settings.changes_per_step = 100;

        Self {
            soft: SoftState::new(&settings, &image, Now::default(), 1),
            image,
            settings,
            now: Now::default(),
            step_count: 0,
            query_count: 0,
            unanswered: Vec::new(),
            queried_at_once_max: 0,
            asked_replicas: BTreeSet::new(),
        }
    }

    fn run(&mut self, rule: impl FnOnce(&View<'_>, &mut SoftState) -> Vec<VersionedRecord>) {
        let view = View {
            image: &self.image,
            committed: &self.image,
            settings: &self.settings,
            now: self.now,
            next_offset: Offset(1),
            kraft_version: 0,
            voters: &[],
            held_nodes: &[],
        };
        for written in rule(&view, &mut self.soft) {
            self.image.replay(&written.record, Offset(1)).unwrap();
        }

        let queries = self.soft.protections.take_comparison_queries();
        let queried = queries.iter().map(|query| query.partitions.len()).sum();
        self.queried_at_once_max = self.queried_at_once_max.max(queried);
        self.unanswered.extend(queries);
    }

    /// Unfences all brokers, and runs until all partitions have leaders. Each step takes `step_ms`.
    fn return_all(&mut self, step_ms: u64) {
        for id in Vec::from_iter(self.image.brokers().keys().copied()) {
            let heartbeat = BrokerHeartbeatRequest::default()
                .with_broker_id(id.0.into())
                .with_broker_epoch(0);
            let request = Request::BrokerHeartbeat(heartbeat);
            self.run(|view, soft| {
                let decision = controller::decide(view, soft, 1, &Context::default(), request);
                decision.unwrap().records
            });
        }

        while self.image.leaderless_count() > 0 {
            self.now.instant = self.now.instant.max(periodic::next_due(&self.soft));
            self.run(periodic::run);
            self.now.instant = self.now.instant.plus_ms(step_ms);
            self.step_count += 1;
            assert!(self.step_count < 10_000, "the elections never end");
            self.answer_queries();
        }
    }

    /// Each broker answers at once that its logs are empty.
    fn answer_queries(&mut self) {
        for query in std::mem::take(&mut self.unanswered) {
            self.query_count += 1;
            let replicas = query.partitions.iter().map(|one| (query.broker, one.index));
            self.asked_replicas.extend(replicas);

            let ends = Ok(vec![Ok(LogEnd::default()); query.partitions.len()]);
            self.run(|view, soft| {
                soft.protections.on_answer(view, &LogAnswer { query, ends });
                Vec::new()
            });
        }
    }
}

fn offline_cluster(broker_count: i32) -> Vec<Record> {
    let mut records = vec![Record::from(FeatureLevelRecord {
        name: METADATA_VERSION.into(),
        feature_level: MetadataVersion::LATEST_PRODUCTION.0,
        ..FeatureLevelRecord::default()
    })];

    let mut ids = Vec::from_iter(1..=broker_count);
    for id in &ids {
        records.push(Record::from(RegisterBrokerRecord {
            broker_id: *id,
            broker_epoch: 0,
            end_points: vec![Endpoint {
                name: "PLAINTEXT".into(),
                ..Endpoint::default()
            }],
            fenced: true,
            ..RegisterBrokerRecord::default()
        }));
    }

    records.push(Record::from(TopicRecord {
        name: "orders".into(),
        topic_id: TOPIC,
        ..TopicRecord::default()
    }));
    let mut rng = SplitMix::new(1);
    for partition_id in (0..).take(PARTITIONS) {
        rng.shuffle(&mut ids);
        records.push(Record::from(PartitionRecord {
            topic_id: TOPIC,
            partition_id,
            replicas: ids[..REPLICAS].to_vec(),
            isr: vec![ids[0]],
            leader: NodeId::NONE.0,
            leader_epoch: 1,
            ..PartitionRecord::default()
        }));
    }
    records
}

#[test]
fn work_of_a_return_grows_with_the_partitions_and_not_with_the_brokers() {
    let [few, many] = [6, 60].map(|broker_count| {
        let mut cluster = Cluster::after_power_cut(broker_count);
        cluster.return_all(0);

        assert_eq!(cluster.asked_replicas.len(), REPLICAS * PARTITIONS);
        let queries = cluster.query_count;
        assert!(queries <= 4 * broker_count as usize, "{queries} queries");
        cluster.step_count
    });
    assert!(2 * many <= 3 * few, "{few} and {many} steps");
}

#[test]
fn slow_controller_asks_every_replica_before_its_election() {
    let mut cluster = Cluster::after_power_cut(6);
    cluster.return_all(1_000);
    assert_eq!(cluster.asked_replicas.len(), REPLICAS * PARTITIONS);
}

/// Such a step took over half a second with 300 brokers, so that the voters replaced each leader.
#[test]
fn no_step_builds_the_queries_of_all_brokers() {
    const FULL_QUERY: usize = 2_000;

    // The controller is so quick that all queries have waited equally long for more partitions.
    let mut cluster = Cluster::after_power_cut(60);
    cluster.return_all(0);

    let most = cluster.queried_at_once_max;
    assert!((FULL_QUERY..2 * FULL_QUERY).contains(&most), "{most}");
    assert_eq!(cluster.asked_replicas.len(), REPLICAS * PARTITIONS);
}
