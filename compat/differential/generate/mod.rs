//! The sequence of random requests, from the seed and the state of the cluster. Most requests name
//! existing resources; some name missing ones or are invalid.

mod brokers;
mod configs;
mod features;
mod partitions;
mod provoked;
mod quorum;
pub(crate) mod random;
mod security;
mod topics;
mod unusual;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{DeleteTopicsRequest, EnvelopeRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::image::Image;
use kraftd_core::records::Record;
use kraftd_core::types::Offset;
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION, supported_features};
use kraftd_harness::differential::requests::Request;
use kraftd_test_support::hex;
use serde_json::Value;
use uuid::Uuid;

use super::side::Logged;
use super::step::{Principal, Step};
use random::Random;
pub(crate) use topics::ids;

/// Creates a request.
type CreateRequest = fn(&mut Generator) -> Request;

/// Principals of forwarded requests.
const PRINCIPALS: [Principal; 5] = [
    principal("User", "ANONYMOUS", false),
    principal("User", "admin", false),
    principal("User", "alice", false),
    principal("User", "bob", false),
    principal("User", "alice", true),
];

/// APIs that brokers forward.
const FORWARDABLE: [i16; 21] = [
    19, 20, 30, 31, 33, 37, 38, 39, 40, 43, 44, 45, 46, 49, 51, 55, 57, 64, 80, 81, 94,
];

const fn principal(kind: &'static str, name: &'static str, token: bool) -> Principal {
    Principal { kind, name, token }
}

/// See the module.
pub(crate) struct Generator {
    random: Random,
    /// The metadata of Java's cluster.
    pub(crate) image: Image,
    /// Planned requests, sent before random ones.
    forced: VecDeque<Step>,
    /// HMACs of the delegation tokens that Java created.
    hmacs: Vec<Bytes>,
    /// Directories that must not fail any more: Java's controller keeps their entries for topics
    /// that were deleted with an empty ISR, and resigns over them (DIFFERENCES.md).
    stale_directories: BTreeSet<Uuid>,
    /// Brokers that must not be unregistered, or return after that: Java's controller keeps their
    /// entries as eligible leaders after a ClearElrRecord, and writes duplicate records or resigns
    /// (DIFFERENCES.md).
    former_eligible: BTreeSet<i32>,
    made: usize,
    /// What random requests choose from.
    kinds: &'static [(usize, CreateRequest)],
    names_max: usize,
    /// Set if the Java controller runs Kafka 3.9: the versions that both controllers serve, by API.
    kafka_3: Option<Versions>,
}

pub(crate) type Versions = BTreeMap<i16, (i16, i16)>;

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self::for_release(seed, None)
    }

    /// With the versions of Kafka 3.9, the brokers also register as that release.
    pub(crate) fn for_release(seed: u64, kafka_3: Option<Versions>) -> Self {
        let mut this = Self {
            kafka_3,
            random: Random::new(seed),
            image: Image::empty(),
            forced: VecDeque::new(),
            hmacs: Vec::new(),
            stale_directories: BTreeSet::new(),
            former_eligible: BTreeSet::new(),
            made: 0,
            kinds: REQUESTS,
            names_max: usize::MAX,
        };
        this.introduce_brokers();
        this
    }

    /// The next requests are of a few related kinds and about three topics, so that they often
    /// undo each other.
    pub(crate) fn focus(&mut self) {
        let first = match self.random.once_in(5) {
            true => 0,
            false => self.random.below(REQUESTS.len()),
        };
        let end = REQUESTS.len().min(first + 2 + self.random.below(4));
        (self.kinds, self.names_max) = (&REQUESTS[first..end], 3);
    }

    /// Whether the next request depends on the result of the last one.
    pub(crate) fn has_plans(&self) -> bool {
        !self.forced.is_empty()
    }

    /// The name, the lowest and the highest level of the features that the nodes support.
    fn supported_features(&self) -> Vec<(&'static str, i16, i16)> {
        match self.kafka_3 {
            Some(_) => vec![(METADATA_VERSION, 1, 21), (KRAFT_VERSION, 0, 1)],
            None => supported_features(false),
        }
    }

    /// The next request that the Java controller has a version for.
    pub(crate) fn next(&mut self) -> Step {
        loop {
            let step = self.any_next();
            match self.at_valid_version(&step) {
                Some(step) => return step,
                None => assert!(self.kafka_3.is_some(), "no version can encode {step:?}"),
            }
        }
    }

    fn any_next(&mut self) -> Step {
        self.made += 1;
        if let Some(mut step) = self.forced.pop_front() {
            step.request = self.with_epoch(step.request);
            return self.with_topic(step);
        }
        let create = *self.random.weighted(self.kinds);
        let request = create(self);
        self.step(request)
    }

    fn versions(&self, request: &Request) -> Option<(i16, i16)> {
        match &self.kafka_3 {
            Some(served) => served.get(&request.key()).copied(),
            None => Some(request.versions()),
        }
    }

    /// A request at a random version, sometimes forwarded.
    fn step(&mut self, request: Request) -> Step {
        let (low, high) = self.versions(&request).unwrap_or_default();
        let version = self.random.between(i32::from(low), i32::from(high));
        let forwardable = FORWARDABLE.contains(&request.key());
        let forwarded = forwardable && self.random.once_in(4);
        let forwarded = forwarded || Self::stores_invalid_value(&request);
        Step {
            request,
            version: i16::try_from(version).expect("between two versions"),
            forwarded: forwarded.then(|| self.random.pick(&PRINCIPALS).clone()),
        }
    }

    /// The request at a version that has all its fields.
    fn at_valid_version(&self, step: &Step) -> Option<Step> {
        let (low, high) = self.versions(&step.request)?;
        let versions = [step.version.min(high)]
            .into_iter()
            .chain((low..=high).rev());
        let mut steps = versions.map(|version| Step {
            version,
            ..step.clone()
        });
        steps.find(|step| step.body(None).is_ok())
    }

    fn force(&mut self, request: impl Into<Request>) {
        let mut step = Step::newest(request.into());
        step.forwarded = Self::stores_invalid_value(&step.request).then(|| PRINCIPALS[0].clone());
        self.forced.push_back(step);
    }

    /// Updates the state with Java's response and records.
    pub(crate) fn after(&mut self, step: &Step, response: &Value, records: &[Logged]) {
        for Logged { offset, record } in records {
            match &record.record {
                Record::RemoveTopic(removed) => self.note_stale_directories(removed.topic_id),
                Record::ClearElr(cleared) => self.note_former_eligible(&cleared.topic_name),
                _ => {}
            }
            let replayed = self.image.replay(&record.record, *offset);
            replayed.expect("Java's records are valid");
        }
        if let Some(hmac) = found(response, "hmac").and_then(Value::as_str)
            && !hmac.is_empty()
        {
            self.hmacs.push(hex(hmac).into());
        }
        if has_random_placement(step) {
            self.delete_randomly_placed(records);
        }
    }

    fn note_stale_directories(&mut self, topic: Uuid) {
        let topic = self.image.topic_by_id(topic).expect("it existed");
        for (_, partition) in topic.partitions() {
            if partition.isr().is_empty() {
                self.stale_directories.extend(partition.directories());
            }
        }
    }

    /// The name is empty for all topics.
    fn note_former_eligible(&mut self, name: &str) {
        let topics = self.image.topics();
        let topics = topics.filter(|topic| name.is_empty() || topic.name() == name);
        for (_, partition) in topics.flat_map(|topic| topic.partitions()) {
            self.former_eligible.extend(partition.elr());
        }
    }

    /// Deletes randomly placed topics, which differ between the sides.
    fn delete_randomly_placed(&mut self, records: &[Logged]) {
        let ids: BTreeSet<_> = records
            .iter()
            .filter_map(|it| match &it.record.record {
                Record::Partition(partition) => Some(partition.topic_id),
                _ => None,
            })
            .collect();
        let names: Vec<_> = ids
            .into_iter()
            .filter_map(|id| Some(self.image.topic_by_id(id)?.name().to_owned()))
            .collect();
        if let Some(name) = self.random.maybe(&names).cloned()
            && self.random.once_in(3)
            && self.forced.is_empty()
            && !self.has_partitions_of_all_sizes(&name)
            && self.is_random_placement_comparable()
        {
            let more = self.more_random_partitions(&name);
            self.force(more);
        }
        if !names.is_empty() {
            self.force(delete(&names));
        }
    }

    /// An invalid envelope.
    fn bad_envelope(&mut self) -> Request {
        let inner = Step {
            request: self.create_topics(),
            version: 7,
            forwarded: None,
        };
        let body = inner.body(None).expect("version 7 has all fields");
        let mut data = super::step::frame(19, 7, 1, &body).freeze();
        let mut principal = Some(self.random.pick(&PRINCIPALS).bytes());
        let mut address = Bytes::from_static(&[127, 0, 0, 1]);
        match self.random.below(7) {
            0 => principal = None,
            1 => principal = Some(Bytes::from_static(&[0, 0, 9])),
            2 => principal = Some(Bytes::from_static(&[0, 9, 2, b'U', 2, b'a', 0, 0])),
            3 => address = Bytes::from_static(&[1, 2, 3]),
            4 => data = super::step::frame(62, 4, 1, &body).freeze(),
            5 => data = super::step::frame(19, 99, 1, &body).freeze(),
            _ => data = super::step::frame(4242, 0, 1, &body).freeze(),
        }
        EnvelopeRequest::default()
            .with_request_data(data)
            .with_request_principal(principal)
            .with_client_host_address(address)
            .into()
    }

    /// The approximate end of the log.
    fn registered_at(&self, broker: i32) -> Offset {
        let at = self.image.registered_at(kraftd_core::types::NodeId(broker));
        at.unwrap_or(Offset(0))
    }
}

/// The weight of each kind of request. Related kinds are neighbours.
const REQUESTS: &[(usize, CreateRequest)] = &[
    (12, Generator::create_topics),
    (7, Generator::delete_topics),
    (6, Generator::create_partitions),
    (5, Generator::alter_configs),
    (12, Generator::incremental_alter_configs),
    (5, Generator::describe_configs),
    (14, Generator::alter_partition),
    (14, Generator::heartbeat),
    (5, Generator::registration),
    (3, Generator::allocate_producer_ids),
    (5, Generator::assign_dirs),
    (3, Generator::controller_registration),
    (3, Generator::describe_cluster),
    (4, Generator::update_features),
    (1, Generator::bad_envelope),
    (6, Generator::elect_leaders),
    (9, Generator::reassign),
    (3, Generator::list_reassignments),
    (2, Generator::unregister_broker),
    (1, Generator::unregister_controller),
    (7, Generator::alter_quotas),
    (6, Generator::alter_scram),
    (3, Generator::create_token),
    (3, Generator::renew_token),
    (3, Generator::expire_token),
    (6, Generator::create_acls),
    (4, Generator::describe_acls),
    (3, Generator::delete_acls),
    (1, Generator::describe_scram),
    (1, Generator::describe_tokens),
    (2, Generator::describe_quorum),
    (1, Generator::add_voter),
    (1, Generator::remove_voter),
    (1, Generator::update_voter),
];

/// Whether the controller places replicas of this request at random.
pub(crate) fn has_random_placement(step: &Step) -> bool {
    match &step.request {
        Request::CreateTopics(it) => it.topics.iter().any(|topic| topic.assignments.is_empty()),
        Request::CreatePartitions(it) => {
            let topics = &mut it.topics.iter();
            topics.any(|topic| topic.assignments.is_none())
        }
        _ => false,
    }
}

/// The first field of this name at any level.
fn found<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    match value {
        Value::Object(fields) => {
            let here = fields.get(name);
            here.or_else(|| fields.values().find_map(|it| found(it, name)))
        }
        Value::Array(items) => items.iter().find_map(|it| found(it, name)),
        _ => None,
    }
}

/// Deletes by name.
pub(crate) fn delete(names: &[String]) -> DeleteTopicsRequest {
    let states = names
        .iter()
        .map(|name| DeleteTopicState::default().with_name(Some(topic_name(name))));
    DeleteTopicsRequest::default()
        .with_topics(states.collect())
        .with_timeout_ms(60_000)
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}
