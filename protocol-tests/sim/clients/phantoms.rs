//! Brokers without a process, and their administrator. Their requests are valid, or wrong in one
//! way, so that they reach every rule of the controller. They share the brokers and topics of the
//! random requests.

use kafka_protocol::messages::{
    self as km, BrokerHeartbeatRequest, alter_partition_request as altered,
    assign_replicas_to_dirs_request as assigned, broker_registration_request as registered,
    create_partitions_request as grown, create_topics_request as created,
    elect_leaders_request::TopicPartitions,
};
use kraftd_core::controller::{Request, Settings};
use kraftd_core::image::{Broker, FoundPartition, Image};
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::features::{ELR_VERSION, METADATA_VERSION};
use kraftd_core::types::{NodeId, SplitMix, Uuid};
use kraftd_harness::random_requests::{FIRST_BROKER, SPARED};

use super::admin::{self, MIN_ISR, UNCLEAN, text};
use super::security;
use crate::chance::{Chance, any, pick};

const IDS: [i32; 4] = [
    FIRST_BROKER,
    FIRST_BROKER + 1,
    FIRST_BROKER + 2,
    FIRST_BROKER + 3,
];

const TOPICS: [&str; 4] = ["p.0", "p1", "p2", "p_0"];

pub(crate) struct Phantoms<'a> {
    pub rng: &'a mut SplitMix,
    pub settings: &'a Settings,
    /// The committed image, and its records.
    pub image: &'a Image,
    pub records: &'a [VersionedRecord],
    pub now: u64,
}

impl<'a> Phantoms<'a> {
    /// A request with its version, unless the image has nothing to apply it to.
    pub(crate) fn draw(&mut self) -> Option<(i16, Request)> {
        let id = pick(self.rng, &IDS);
        let Some(broker) = self.image.broker(NodeId(id)) else {
            return Some(self.register(id));
        };
        // A shutdown is short, and changes the rules of ISRs and placement.
        let shuts_down = broker.in_controlled_shutdown && !broker.fenced && self.hits(500);
        match if shuts_down {
            pick(self.rng, &[40, 80])
        } else {
            self.rng.below(100)
        } {
            0..30 => self.heartbeat(broker),
            30..36 => Some(self.register(id)),
            36..59 => self.alter_partition(),
            59..68 => self.reassign(),
            68..72 => self.elect(),
            72..77 => self.assign_directory(),
            77..83 => self.change_topics(),
            83..86 => self.configure(),
            86 => {
                let request = km::UnregisterBrokerRequest::default();
                Some((
                    0,
                    Request::UnregisterBroker(request.with_broker_id(id.into())),
                ))
            }
            87 => Some(self.change_feature()),
            _ => Some(security::draw(self.rng, self.settings)),
        }
    }

    fn hits(&mut self, chance: u64) -> bool {
        Chance(chance).hits(self.rng)
    }

    fn partition(&mut self) -> Option<FoundPartition<'a>> {
        let all = self.image.partitions();
        any(
            self.rng,
            all.filter(|it| !it.topic.name().starts_with(SPARED)),
        )
    }

    /// One of the three directories that a broker can have.
    fn directory(&mut self, id: i32) -> Uuid {
        Uuid::from_u64_pair(id as u64, self.rng.below(3))
    }

    fn epoch(&mut self, id: i32) -> i64 {
        let epoch = self.image.broker(NodeId(id)).map_or(0, |it| it.epoch.0);
        match self.hits(40) {
            true => epoch + pick(self.rng, &[-1, 1]),
            false => epoch,
        }
    }

    fn register(&mut self, id: i32) -> (i16, Request) {
        let old = self.image.broker(NodeId(id));
        let features = self
            .settings
            .supported_features
            .iter()
            .map(|(name, range)| {
                registered::Feature::default()
                    .with_name(text(name))
                    .with_min_supported_version(range.0)
                    .with_max_supported_version(range.1)
            });
        let same = old.filter(|_| self.hits(150));
        let mut request = km::BrokerRegistrationRequest::default()
            .with_broker_id(id.into())
            .with_cluster_id(text(&self.settings.cluster_id))
            .with_incarnation_id(same.map_or_else(|| self.rng.uuid(), |it| it.incarnation))
            .with_features(features.collect())
            .with_rack(pick(self.rng, &[None, None, Some("a"), Some("b")]).map(text))
            .with_log_dirs(vec![
                self.directory(id),
                self.directory(id),
                self.directory(id),
            ])
            .with_previous_broker_epoch(old.map_or(-1, |it| it.epoch.0) - self.rng.below(2) as i64);
        request.log_dirs.sort_unstable();
        request.log_dirs.dedup();
        let feature = self.rng.below(request.features.len() as u64) as usize;
        match self.rng.below(24) {
            0 => request.cluster_id = text("another"),
            1 => request.log_dirs.push(self.directory(id ^ 1)),
            2 => request.log_dirs.push(request.log_dirs[0]),
            3 => request.features[feature].max_supported_version = 0,
            4 => request.features[feature].min_supported_version = 1,
            5 => drop(request.features.remove(feature)),
            6 => request.features.clear(),
            7 => request.features.retain(|it| &*it.name == METADATA_VERSION),
            _ => {}
        }
        (
            pick(self.rng, &[2, 3, 4, 4, 4]),
            Request::BrokerRegistration(request),
        )
    }

    /// In turn, each broker is silent for longer than a session.
    fn heartbeat(&mut self, broker: &Broker) -> Option<(i16, Request)> {
        let id = broker.id.0;
        let turn = self.now / (self.settings.session_timeout_ms * 5 / 4) % 5;
        let has_stopped = broker.fenced && broker.in_controlled_shutdown && self.hits(950);
        if has_stopped || IDS.get(turn as usize) == Some(&id) {
            return has_stopped.then(|| self.register(id));
        }
        let registered = self.image.registered_at(broker.id)?.0;
        let last = self.records.len() as i64 - 1;
        let offsets = match self.shutdown_offset().filter(|_| !broker.fenced) {
            Some(offset) => [offset - 1, offset - 1, offset, last],
            None => [registered - 1, registered, last - 1, last],
        };
        let stops = if broker.in_controlled_shutdown {
            900
        } else {
            100
        };
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(self.epoch(id))
            .with_current_metadata_offset(pick(self.rng, &offsets[usize::from(!broker.fenced)..]))
            .with_want_fence(self.hits(50))
            .with_want_shut_down(self.hits(stops))
            .with_offline_log_dirs(Vec::from_iter(self.hits(80).then(|| self.directory(id))))
            .with_cordoned_log_dirs(self.hits(100).then(|| {
                let count = self.rng.below(3) / 2;
                (0..count).map(|_| self.directory(id)).collect()
            }));
        Some((2, Request::BrokerHeartbeat(request)))
    }

    /// The last change of the newest controlled shutdown, while a broker is in one.
    fn shutdown_offset(&self) -> Option<i64> {
        let mut brokers = self.image.brokers().values();
        brokers.find(|it| it.in_controlled_shutdown && !it.fenced)?;
        let begin = self.records.iter().rposition(|it| {
            matches!(&it.record, Record::BrokerRegistrationChange(it)
                if it.in_controlled_shutdown > 0)
        })?;
        let changes = self.records[begin + 1..].iter();
        let changes = changes.take_while(|it| matches!(it.record, Record::PartitionChange(_)));
        Some((begin + changes.count()) as i64)
    }

    fn alter_partition(&mut self) -> Option<(i16, Request)> {
        let FoundPartition {
            topic,
            index,
            state: old,
        } = self.partition().filter(|it| it.state.leader() >= 0)?;
        let (image, mut sender) = (self.image, old.leader());
        let mut isr = old.replicas().to_vec();
        isr.retain(|id| {
            let is_unfenced = image.broker(NodeId(*id)).is_some_and(|it| !it.fenced);
            *id == sender || self.hits(if is_unfenced { 750 } else { 200 })
        });
        let mut wanted = altered::PartitionData::default()
            .with_partition_index(index.0)
            .with_leader_epoch(old.leader_epoch())
            .with_partition_epoch(old.partition_epoch())
            .with_leader_recovery_state(i8::from(old.recovering() && self.hits(500)));
        match self.rng.below(30) {
            0 => wanted.leader_epoch -= 1,
            1 => wanted.leader_epoch += 1,
            2 => wanted.partition_epoch -= 1,
            3 => wanted.partition_epoch += 1,
            4 => sender = pick(self.rng, &IDS),
            5 | 6 => isr.push(pick(self.rng, &IDS)),
            7 => isr.retain(|id| *id != sender),
            8 => wanted.leader_recovery_state = 1,
            _ => {}
        }
        for id in isr {
            let member = altered::BrokerState::default().with_broker_id(id.into());
            let epoch = if self.hits(200) { -1 } else { self.epoch(id) };
            wanted
                .new_isr_with_epochs
                .push(member.with_broker_epoch(epoch));
            wanted.new_isr.push(id.into());
        }
        let partitions = vec![wanted; 1 + usize::from(self.hits(40))];
        let topic = altered::TopicData::default().with_topic_id(topic.id());
        let request = km::AlterPartitionRequest::default()
            .with_broker_id(sender.into())
            .with_broker_epoch(self.epoch(sender))
            .with_topics(vec![topic.with_partitions(partitions)]);
        Some((
            pick(self.rng, &[2, 3, 3, 3]),
            Request::AlterPartition(request),
        ))
    }

    fn replicas(&mut self, count: usize) -> Vec<km::BrokerId> {
        let mut all = IDS.map(km::BrokerId);
        self.rng.shuffle(&mut all);
        all.into_iter().take(count).collect()
    }

    fn reassign(&mut self) -> Option<(i16, Request)> {
        let FoundPartition {
            topic,
            index,
            state: old,
        } = self.partition()?;
        let count = pick(self.rng, &[1, 2, 2, 3, 3]);
        let cancels = self.hits(if old.reassigning() { 600 } else { 100 });
        let target = (!cancels).then(|| self.replicas(count));
        let mut request = admin::reassign(topic.name(), index.0, target);
        if let Request::AlterPartitionReassignments(request) = &mut request {
            request.allow_replication_factor_change = self.hits(800);
        }
        Some((1, request))
    }

    /// Never an unclean election for the topics of the model brokers.
    fn elect(&mut self) -> Option<(i16, Request)> {
        let FoundPartition { topic, .. } = self.partition()?;
        let named = TopicPartitions::default()
            .with_topic(km::TopicName(text(topic.name())))
            .with_partitions((0..topic.partition_count() as i32).collect());
        let (is_unclean, mut all) = (self.hits(500), admin::partitions(self.image));
        let is_for_all = self.hits(400) && all.next().is_none();
        let request = km::ElectLeadersRequest::default()
            .with_election_type(i8::from(is_unclean))
            .with_topic_partitions((!is_for_all).then(|| vec![named]));
        Some((2, Request::ElectLeaders(request)))
    }

    fn assign_directory(&mut self) -> Option<(i16, Request)> {
        let FoundPartition { topic, index, .. } = self.partition()?;
        let id = pick(self.rng, &IDS);
        let partition = assigned::PartitionData::default().with_partition_index(index.0);
        let topic = assigned::TopicData::default().with_topic_id(topic.id());
        let directory = assigned::DirectoryData::default()
            .with_id(self.directory(id))
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let request = km::AssignReplicasToDirsRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(self.epoch(id))
            .with_directories(vec![directory]);
        Some((0, Request::AssignReplicasToDirs(request)))
    }

    fn change_topics(&mut self) -> Option<(i16, Request)> {
        let name = km::TopicName(text(pick(self.rng, &TOPICS)));
        let size = self
            .image
            .topic_by_name(&name)
            .map(|it| it.partition_count());
        match size.filter(|_| self.hits(900)) {
            Some(count @ ..4) if self.hits(700) => {
                let factor = pick(self.rng, &[2, 3]);
                let manual = grown::CreatePartitionsAssignment::default();
                let manual = vec![manual.with_broker_ids(self.replicas(factor))];
                let topic = grown::CreatePartitionsTopic::default()
                    .with_name(name)
                    .with_count(count as i32 + pick(self.rng, &[0, 1, 1, 2]))
                    .with_assignments(self.hits(400).then_some(manual));
                let request = km::CreatePartitionsRequest::default().with_timeout_ms(60_000);
                Some((
                    3,
                    Request::CreatePartitions(request.with_topics(vec![topic])),
                ))
            }
            Some(_) => {
                let topic = km::delete_topics_request::DeleteTopicState::default();
                let topics = vec![topic.with_name(Some(name))];
                let request = km::DeleteTopicsRequest::default().with_timeout_ms(60_000);
                let request = Request::DeleteTopics(request.with_topics(topics));
                self.hits(600).then_some((6, request))
            }
            None => Some((7, self.create(name))),
        }
    }

    fn create(&mut self, name: km::TopicName) -> Request {
        let (count, factor) = (
            pick(self.rng, &[1, 2, 3]),
            pick(self.rng, &[1, 2, 3, 3, 3, 4]),
        );
        let config = created::CreatableTopicConfig::default().with_name(text(MIN_ISR));
        let config = config.with_value(Some(text(pick(self.rng, &["2", "2", "3"]))));
        let mut topic = created::CreatableTopic::default()
            .with_name(name)
            .with_configs(Vec::from_iter(self.hits(700).then_some(config)))
            .with_num_partitions(count)
            .with_replication_factor(factor as i16);
        if self.hits(300) {
            let assignments = (0..count).map(|index| {
                let assignment = created::CreatableReplicaAssignment::default();
                let assignment = assignment.with_partition_index(index);
                assignment.with_broker_ids(self.replicas(factor))
            });
            topic.assignments = assignments.collect();
            (topic.num_partitions, topic.replication_factor) = (-1, -1);
        }
        Request::CreateTopics(km::CreateTopicsRequest::default().with_topics(vec![topic]))
    }

    /// A topic, or the defaults of all brokers.
    fn configure(&mut self) -> Option<(i16, Request)> {
        let name = km::TopicName(text(self.partition()?.topic.name()));
        let (key, value) = match self.hits(500) {
            true => (MIN_ISR, pick(self.rng, &["1", "2", "3"])),
            false => (UNCLEAN, pick(self.rng, &["true", "false"])),
        };
        let mut request = admin::configure(name, key, value);
        if let Request::IncrementalAlterConfigs(request) = &mut request {
            let resource = &mut request.resources[0];
            resource.configs[0].config_operation = i8::from(self.hits(200));
            if self.hits(300) {
                resource.resource_type = kraftd_core::image::configs::BROKER;
                resource.resource_name = text(pick(self.rng, &["", "", "20"]));
            }
        }
        Some((1, request))
    }

    /// No `metadata.version` gets lower than the model brokers or the quorum need.
    fn change_feature(&mut self) -> (i16, Request) {
        let level = self.image.features().level(METADATA_VERSION);
        let (name, level) = match self.rng.below(4) {
            0 if level >= 25 => (METADATA_VERSION, level - 1),
            0 | 1 => (METADATA_VERSION, level + 1),
            2 if level < 23 => (ELR_VERSION, 1),
            _ => ("transaction.version", pick(self.rng, &[0, 1, 2])),
        };
        let mut request = admin::upgrade(name, level);
        if let Request::UpdateFeatures(request) = &mut request {
            request.feature_updates[0].upgrade_type = pick(self.rng, &[1, 1, 2, 3]);
        }
        (2, request)
    }
}
