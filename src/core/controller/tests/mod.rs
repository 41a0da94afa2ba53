//! A small cluster for tests of rules.

mod bounds;
pub(super) mod broker_states;
mod every_node;
mod interruptions;
mod rules;
mod sliced_requests;
mod two_sources;

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    BrokerId, BrokerRegistrationRequest, IncrementalAlterConfigsRequest, UnregisterBrokerRequest,
    broker_registration_request,
};
use kafka_protocol::protocol::StrBytes;

use super::{Context, Decision, Reply, Request, Settings, SoftState, View, decide, text};
use crate::image::{Image, Partition};
use crate::keys::BROKER;
use crate::records::{
    BrokerRegistrationChangeRecord, ConfigRecord, FeatureLevelRecord, PartitionChangeRecord,
    PartitionRecord, Record, RegisterBrokerRecord, RemoveTopicRecord, SupportedFeature,
    TopicRecord, VersionedRecord,
};
use crate::types::{
    ApiError, Instant, NodeId, NoteKind, Now, Offset, PartitionId, Ticket, Timestamp, Uuid,
    features,
};

/// The response to a request.
pub(super) type Answer = Result<Reply, ApiError>;

/// A controller (node 1) with its image.
pub(crate) struct World {
    pub(super) image: Image,
    pub(crate) settings: Settings,
    pub(super) soft: SoftState,
    pub(super) context: Context,
    /// The monotonic clock, in milliseconds.
    pub(super) now_ms: u64,
    pub(super) kraft_version: i16,
    pub(super) voters: Vec<NodeId>,
    pub(super) held_nodes: Vec<NodeId>,
    /// The committed image, if it differs from `image`.
    pub(super) committed: Option<Image>,
    offset: i64,
}

impl World {
    /// The broker and the text of each such note.
    pub(crate) fn notes_of(&mut self, kind: NoteKind) -> Vec<(NodeId, String)> {
        let notes = self.rule(|view, soft| soft.protections.notes(view, &soft.brokers));
        let wanted = notes.into_iter().filter(|noted| noted.kind() == kind);
        Vec::from_iter(wanted.map(|noted| (noted.broker, noted.note.to_string())))
    }

    /// An empty log.
    pub(super) fn empty() -> Self {
        let settings = settings();
        let image = Image::empty();
        let soft = SoftState::new(&settings, &image, Now::default(), 1);
        Self {
            image,
            settings,
            soft,
            context: Context::default(),
            now_ms: 0,
            kraft_version: 1,
            voters: Vec::new(),
            held_nodes: Vec::new(),
            committed: None,
            offset: 0,
        }
    }

    /// A cluster without brokers, formatted by release 4.4 with this `metadata.version`.
    pub(super) fn at_level(level: i16) -> Self {
        let mut world = Self::empty();
        world.feature(features::METADATA_VERSION, level);
        for (name, since, value) in [
            ("group.version", 22, 1),
            ("transaction.version", 24, 2),
            ("eligible.leader.replicas.version", 26, 1),
            ("share.version", 28, if level >= 31 { 2 } else { 1 }),
            ("streams.version", 29, 1),
        ] {
            if level >= since {
                world.feature(name, value);
            }
        }
        if level >= 26 {
            world.config(4, "", "min.insync.replicas", "1");
        }
        world
    }

    /// The newest level, with unfenced brokers that have one log directory each ([`dir`]).
    pub(crate) fn with_brokers(ids: &[i32]) -> Self {
        let mut world = Self::at_level(33);
        for id in ids {
            world.broker(*id, &[dir(*id)]);
        }
        world
    }

    /// Registers a broker and unfences it.
    pub(super) fn broker(&mut self, id: i32, directories: &[Uuid]) {
        let level = super::levels::metadata_version(&self.image);
        let version = level.register_broker_record_version();
        let ranges = self.settings.supported_features.iter();
        let features = ranges.map(|(name, (min, max))| SupportedFeature {
            name: name.clone(),
            min_supported_version: *min,
            max_supported_version: *max,
            ..SupportedFeature::default()
        });
        let record = RegisterBrokerRecord {
            broker_id: id,
            incarnation_id: Uuid::from_u128(u128::from(id.unsigned_abs()) + 1),
            broker_epoch: self.offset,
            end_points: vec![crate::records::Endpoint {
                name: "PLAINTEXT".into(),
                host: format!("b{id}"),
                port: 9092,
                ..Default::default()
            }],
            features: features.collect(),
            // Registrations have no directories below 3.7-IV2.
            log_dirs: if version >= 3 {
                directories.to_vec()
            } else {
                Vec::new()
            },
            fenced: true,
            ..RegisterBrokerRecord::default()
        };
        self.replay(&Record::RegisterBroker(record).at(version));
        self.change(id, |change| change.fenced = -1);
    }

    /// Changes a broker's registration.
    pub(crate) fn change(
        &mut self,
        id: i32,
        edit: impl FnOnce(&mut BrokerRegistrationChangeRecord),
    ) {
        let mut record = BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch: self.image.broker(NodeId(id)).unwrap().epoch.0,
            ..BrokerRegistrationChangeRecord::default()
        };
        edit(&mut record);
        self.replay(&Record::BrokerRegistrationChange(record).at(3));
    }

    /// Sets a key.
    pub(crate) fn config(&mut self, kind: i8, name: &str, key: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: kind,
            resource_name: name.into(),
            name: key.into(),
            value: Some(value.into()),
            ..ConfigRecord::default()
        };
        self.replay(&Record::Config(record).at(0));
    }

    /// Sets or deletes a default of all brokers with a request, as an operator does.
    pub(super) fn alter_default(&mut self, key: &str, value: Option<&str>) {
        let (set, delete) = (0, 1);
        let config = AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(if value.is_some() { set } else { delete })
            .with_value(value.map(text));
        let resource = AlterConfigsResource::default()
            .with_resource_type(BROKER)
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let decision = self
            .take(1, Request::IncrementalAlterConfigs(request))
            .unwrap();
        assert!(!decision.records.is_empty(), "{:?}", decision.reply);
    }

    /// Finalizes a level.
    pub(super) fn feature(&mut self, name: &str, level: i16) {
        let record = FeatureLevelRecord {
            name: name.into(),
            feature_level: level,
            ..FeatureLevelRecord::default()
        };
        self.replay(&Record::FeatureLevel(record).at(0));
    }

    /// Encodes and replays one record at the next offset.
    pub(crate) fn replay(&mut self, versioned: &VersionedRecord) {
        versioned.encode().unwrap();
        self.image
            .replay(&versioned.record, Offset(self.offset))
            .unwrap_or_else(|fault| panic!("{fault:?}: {versioned:?}"));
        self.offset += 1;
    }

    /// Creates a topic with these partitions, whose ids are set here.
    pub(crate) fn topic(&mut self, name: &str, id: Uuid, partitions: Vec<PartitionRecord>) {
        let topic = TopicRecord {
            name: name.into(),
            topic_id: id,
            ..TopicRecord::default()
        };
        self.replay(&Record::Topic(topic).at(0));
        let version = super::levels::metadata_version(&self.image).partition_record_version();
        for (index, mut partition) in partitions.into_iter().enumerate() {
            partition.topic_id = id;
            partition.partition_id = index as i32;
            self.replay(&Record::Partition(partition).at(version));
        }
    }

    pub(super) fn remove_topic(&mut self, topic_id: Uuid) {
        let record = RemoveTopicRecord {
            topic_id,
            ..RemoveTopicRecord::default()
        };
        self.replay(&Record::RemoveTopic(record).at(0));
    }

    /// Changes a partition of a topic.
    pub(super) fn change_partition(
        &mut self,
        topic_id: Uuid,
        partition_id: i32,
        edit: impl FnOnce(&mut PartitionChangeRecord),
    ) {
        let mut record = PartitionChangeRecord {
            topic_id,
            partition_id,
            ..PartitionChangeRecord::default()
        };
        edit(&mut record);
        let version =
            super::levels::metadata_version(&self.image).partition_change_record_version();
        self.replay(&Record::PartitionChange(record).at(version));
    }

    pub(super) fn first_partition(&self, topic: &str) -> Partition<'_> {
        let topic = self.image.topic_by_name(topic).unwrap();
        topic.partition(PartitionId(0)).unwrap()
    }

    /// Removes a broker with a request.
    pub(super) fn unregister(&mut self, id: i32) {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
        let (_, answer) = self.steps_of(0, Request::UnregisterBroker(request));
        answer.unwrap();
    }

    /// Ends all sessions without fencing a broker, so that new processes can register.
    pub(super) fn end_sessions(&mut self) {
        while self.soft.brokers.take_expired(Instant::NEVER, 0).is_some() {}
    }

    /// Creates five topics with `size` equal partitions.
    pub(super) fn topics(&mut self, partition: &PartitionRecord, size: usize) {
        for topic in 0..5 {
            let id = Uuid::from_u128(0x70 + topic);
            self.topic(&format!("t{topic}"), id, vec![partition.clone(); size]);
        }
    }

    /// How many partitions the broker leads; -1 for none.
    pub(crate) fn led_by(&self, id: i32) -> usize {
        let partitions = self.image.partitions();
        partitions
            .filter(|found| found.state.leader() == id)
            .count()
    }

    /// In how many in-sync sets the broker is.
    pub(super) fn memberships(&self, id: i32) -> usize {
        let partitions = self.image.partitions();
        partitions
            .filter(|found| found.state.isr().contains(&id))
            .count()
    }

    /// The epoch of a broker.
    pub(super) fn epoch(&self, id: i32) -> i64 {
        self.image.broker(NodeId(id)).unwrap().epoch.0
    }

    /// Starts with the soft state of a new active controller.
    pub(crate) fn reset_soft(&mut self) {
        let now = self.rule(|view, _| view.now);
        self.soft = SoftState::new(&self.settings, &self.image, now, 1);
    }

    /// The offset of the next record.
    pub(super) const fn next_offset(&self) -> i64 {
        self.offset
    }

    /// Runs a rule without replaying its records.
    pub(crate) fn rule<T>(&mut self, rule: impl FnOnce(&View<'_>, &mut SoftState) -> T) -> T {
        let view = View {
            image: &self.image,
            committed: self.committed.as_ref().unwrap_or(&self.image),
            settings: &self.settings,
            now: Now {
                instant: Instant(self.now_ms),
                wall: Timestamp(self.now_ms.cast_signed()),
            },
            next_offset: Offset(self.offset),
            kraft_version: self.kraft_version,
            voters: &self.voters,
            held_nodes: &self.held_nodes,
        };
        rule(&view, &mut self.soft)
    }

    /// Decides a request without replaying the records.
    pub(super) fn decide(&mut self, version: i16, request: Request) -> Result<Decision, ApiError> {
        let context = self.context.clone();
        self.rule(|view, soft| decide(view, soft, version, &context, request))
    }

    /// Decides a request and replays the records.
    pub(super) fn take(&mut self, version: i16, request: Request) -> Result<Decision, ApiError> {
        let decision = self.decide(version, request)?;
        for record in &decision.records {
            self.replay(record);
        }
        Ok(decision)
    }

    /// A registration with all supported features and one log directory.
    pub(super) fn registration(
        &self,
        id: i32,
        incarnation: u128,
        previous_epoch: i64,
    ) -> BrokerRegistrationRequest {
        let ranges = self.settings.supported_features.iter();
        let feature = |(name, (min, max)): (&String, &(i16, i16))| {
            broker_registration_request::Feature::default()
                .with_name(StrBytes::from_string(name.clone()))
                .with_min_supported_version(*min)
                .with_max_supported_version(*max)
        };
        BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(id))
            .with_cluster_id(StrBytes::from_string(self.settings.cluster_id.clone()))
            .with_incarnation_id(Uuid::from_u128(incarnation))
            .with_features(ranges.map(feature).collect())
            .with_log_dirs(vec![dir(id)])
            .with_previous_broker_epoch(previous_epoch)
    }

    /// Decides a request in all its steps and replays the records. Returns the number of records of
    /// each step, and the response.
    pub(super) fn steps_of(&mut self, version: i16, request: Request) -> (Vec<usize>, Answer) {
        let first = match self.take(version, request) {
            Ok(decision) => decision,
            Err(error) => return (Vec::new(), Err(error)),
        };
        let mut steps = vec![first.records.len()];
        let Some(left) = first.unfinished else {
            return (steps, Ok(first.reply));
        };
        self.soft.unfinished_requests.add(Ticket(1), left);
        loop {
            let (len, answer) = self.step_of_work().expect("the request is unfinished");
            steps.push(len);
            if let Some(answer) = answer {
                return (steps, answer);
            }
        }
    }

    /// Runs one step of the first unfinished request and replays the records.
    pub(super) fn step_of_work(&mut self) -> Option<(usize, Option<Answer>)> {
        let step = self.rule(super::sliced_requests::step)?;
        for record in &step.records {
            self.replay(record);
        }
        Some((step.records.len(), step.answer))
    }

    /// Decides a request with one atomic batch and replays it.
    pub(super) fn run(&mut self, version: i16, request: Request) -> Result<Reply, ApiError> {
        let decision = self.take(version, request)?;
        assert!(decision.atomic);
        Ok(decision.reply)
    }
}

/// The log directory of a broker of [`World::with_brokers`].
pub(super) fn dir(broker: i32) -> Uuid {
    Uuid::from_u128(0x1000 + u128::from(broker.unsigned_abs()))
}

/// A partition in the directories of [`dir`]; leader -1 for none.
pub(crate) fn partition(replicas: &[i32], isr: &[i32], leader: i32) -> PartitionRecord {
    PartitionRecord {
        replicas: replicas.to_vec(),
        isr: isr.to_vec(),
        leader,
        leader_epoch: 0,
        partition_epoch: 0,
        directories: replicas.iter().copied().map(dir).collect(),
        ..PartitionRecord::default()
    }
}

/// The mutable fields of all partitions.
pub(super) fn state(world: &World) -> Vec<String> {
    let topics = world.image.topics();
    let partitions = topics.flat_map(|topic| topic.partitions().collect::<Vec<_>>());
    let state = partitions.map(|(id, it)| {
        let lists = (it.isr(), it.elr(), it.last_known_elr());
        let epochs = (it.leader_epoch(), it.partition_epoch());
        format!("{id} {} {lists:?} {epochs:?}", it.leader())
    });
    state.collect()
}

/// The records, all of which must be changes of partitions.
pub(super) fn partition_changes(
    records: impl IntoIterator<Item = VersionedRecord>,
) -> Vec<PartitionChangeRecord> {
    let changes = records.into_iter().map(|it| match it.record {
        Record::PartitionChange(record) => record,
        other => panic!("{other:?}"),
    });
    changes.collect()
}

/// The changed fields of a record about a broker or partition.
pub(super) fn summary(record: &VersionedRecord) -> String {
    let mut words = Vec::new();
    match &record.record {
        Record::BrokerRegistrationChange(it) => {
            words.push(format!("change v{} of {}", record.version, it.broker_id));
            match it.fenced {
                1 => words.push("fenced".into()),
                -1 => words.push("unfenced".into()),
                _ => {}
            }
            if it.in_controlled_shutdown == 1 {
                words.push("shutting down".into());
            }
            if !it.log_dirs.is_empty() {
                words.push(format!("{} dirs", it.log_dirs.len()));
            }
            if let Some(cordoned) = &it.cordoned_log_dirs {
                words.push(format!("{} cordoned", cordoned.len()));
            }
        }
        Record::PartitionChange(it) => {
            words.push(format!("p{}", it.partition_id));
            let leader = (it.leader != -2).then(|| vec![it.leader]);
            let recovery = Some(vec![i32::from(it.leader_recovery_state)]);
            let directories = it.directories.as_ref().map(|ids| {
                let ids = ids.iter().map(|id| id.as_u128() as i32 - 0x1000);
                ids.collect::<Vec<i32>>()
            });
            for (name, list) in [
                ("isr", &it.isr),
                ("leader", &leader),
                ("elr", &it.eligible_leader_replicas),
                ("last", &it.last_known_elr),
                ("recovery", &recovery.filter(|it| *it != [-1])),
                ("replicas", &it.replicas),
                ("removing", &it.removing_replicas),
                ("adding", &it.adding_replicas),
                ("directories", &directories),
            ] {
                match list.as_deref() {
                    Some([value]) if ["leader", "recovery"].contains(&name) => {
                        words.push(format!("{name} {value}"));
                    }
                    Some(list) => words.push(format!("{name} {list:?}")),
                    None => {}
                }
            }
        }
        Record::RegisterBroker(it) => {
            let state = if it.fenced { "fenced" } else { "unfenced" };
            let (id, epoch) = (it.broker_id, it.broker_epoch);
            words.push(format!("register {id} epoch {epoch} {state}"));
        }
        other => words.push(format!("{other:?}")),
    }
    words.join(", ")
}

/// Extracts the response of one variant of [`Reply`].
macro_rules! reply {
    ($reply:expr, $variant:ident) => {
        match $reply {
            $crate::controller::Reply::$variant(reply) => reply,
            other => panic!("{other:?}"),
        }
    };
}
pub(super) use reply;

/// The default settings with all supported features.
pub(super) fn settings() -> Settings {
    Settings {
        cluster_id: "cluster".into(),
        // No broker answers here; the tests of `log_comparison` turn the comparison on.
        log_comparison_ms: 0,
        supported_features: features::supported_features(false)
            .into_iter()
            .map(|(name, min, max)| (name.to_owned(), (min, max)))
            .collect(),
        ..Settings::default()
    }
}
