//! A mock broker. It registers, follows the metadata log, and answers kraftd's queries.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use kafka_protocol::messages::{self as m, ApiKey};
use kafka_protocol::protocol::{Decodable, Encodable, Request};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::hold;

use crate::setup::node::{CLUSTER, HOST};
use crate::setup::requests::{call, fetch, heartbeat, registration};

const GIB: i64 = 1 << 30;
/// The source of a value in DescribeConfigs.
const FILE: i8 = 4;
const INVALID_REQUEST: i16 = 42;
const UNKNOWN_TOPIC: i16 = 3;
const TOPIC_DENIED: i16 = 29;
const DENIED: i16 = 31;
/// The permission type of an ACL.
const DENY: i8 = 2;
/// With their highest versions, as in Kafka 4.0. DescribeQuorum is older, and so has no addresses:
/// a client that names only brokers does not find the controllers.
const APIS: [(ApiKey, i16); 11] = [
    (ApiKey::Metadata, 12),
    (ApiKey::DescribeAcls, 3),
    (ApiKey::ListPartitionReassignments, 0),
    (ApiKey::DescribeQuorum, 1),
    (ApiKey::Fetch, 17),
    (ApiKey::ListOffsets, 7),
    (ApiKey::ApiVersions, 4),
    (ApiKey::OffsetForLeaderEpoch, 4),
    (ApiKey::DescribeConfigs, 4),
    (ApiKey::DescribeLogDirs, 4),
    (ApiKey::DescribeCluster, 2),
];

/// What is true of a broker.
#[derive(Clone)]
pub(in crate::program) struct Broker {
    pub id: i32,
    pub port: u16,
    pub advertised_port: u16,
    /// It asks to be fenced, and keeps answering.
    pub is_fenced: bool,
    /// It is fenced once [`Brokers::cut_off`] is called, and never learns that. It has the only
    /// replica of a partition.
    pub is_cut_off: bool,
    /// Its metadata does not advance, and lacks the ACLs that deny something.
    pub is_stale: bool,
    /// Its metadata is of a quorum with a longer log.
    pub is_ahead: bool,
    /// Its login may not use the cluster's resource, nor read the settings of topics.
    pub denies: bool,
    /// The finalized `metadata.version` that it reports.
    pub level: Option<i16>,
    /// It gets no answer to a request that it forwards.
    pub is_isolated: bool,
    /// Those in its log directories. Clients see only `orders`, and may not describe `secret`.
    pub topics: Vec<&'static str>,
    pub volumes: i64,
    pub used_percent: i64,
    /// Each response waits for this time.
    pub delay: Duration,
    /// The lines of its file.
    pub file: Vec<&'static str>,
}

impl Broker {
    pub(in crate::program) fn new(id: i32, file: &[&'static str]) -> Self {
        let port = free_port();
        Self {
            id,
            port,
            advertised_port: port,
            volumes: 1,
            is_cut_off: false,
            is_stale: false,
            is_ahead: false,
            denies: false,
            level: None,
            is_isolated: false,
            topics: vec!["orders"],
            is_fenced: false,
            used_percent: 10,
            delay: Duration::ZERO,
            file: file.to_vec(),
        }
    }
}

/// The brokers of one cluster, which run until this value is dropped.
pub(in crate::program) struct Brokers {
    shared: Arc<Shared>,
    followers: Vec<thread::JoinHandle<()>>,
}

struct Shared {
    cluster_id: &'static str,
    brokers: Vec<Broker>,
    /// The port of the active controller.
    leader: Mutex<u16>,
    metadata_end: AtomicI64,
    /// Where the metadata of a broker ends once it is cut off.
    end_at_cut_off: AtomicI64,
    has_ended: AtomicBool,
    has_cut_off: AtomicBool,
    /// Changes how each broker answers.
    change: Mutex<fn(&mut Broker)>,
    unanswered: AtomicUsize,
}

impl Brokers {
    /// Returns once all have been active.
    pub(in crate::program) fn start(brokers: &[Broker], leader: u16) -> Self {
        let shared = Arc::new(Shared::new(CLUSTER, brokers, leader));
        let followers = Vec::from_iter(brokers.iter().cloned().map(|broker| {
            let listener = TcpListener::bind((HOST, broker.port)).unwrap();
            let mut request = registration(broker.id);
            request.listeners[0].host = HOST.into();
            request.listeners[0].port = broker.advertised_port;
            let beat = heartbeat(broker.id, shared.call(4, &request).broker_epoch);
            assert!(!shared.call(1, &beat).is_fenced);
            let beat = beat.with_want_fence(broker.is_fenced);
            let (server, follower) = (Arc::clone(&shared), Arc::clone(&shared));
            let is_cut_off = broker.is_cut_off;
            thread::spawn(move || server.accept(&broker, &listener));
            thread::spawn(move || follower.follow(&beat, is_cut_off))
        }));
        Self { shared, followers }
    }

    pub(super) fn cut_off(&self) {
        let end = self.shared.metadata_end.load(Relaxed);
        self.shared.end_at_cut_off.store(end, Relaxed);
        self.shared.has_cut_off.store(true, Relaxed);
    }

    /// From now on, each broker answers as it would after `change`. This replaces earlier changes.
    pub(super) fn answer_as_after(&self, change: fn(&mut Broker)) {
        *self.shared.change.lock().unwrap() = change;
    }

    pub(super) fn stop(&self) {
        self.shared.has_ended.store(true, Relaxed);
    }

    /// The requests that isolated brokers have got.
    pub(super) fn unanswered(&self) -> usize {
        self.shared.unanswered.load(Relaxed)
    }
}

impl Drop for Brokers {
    fn drop(&mut self) {
        self.stop();
        for follower in self.followers.drain(..) {
            let _ = follower.join();
        }
    }
}

/// Starts a broker that has lost its controllers. It runs until the test program ends.
pub(in crate::program) fn start_without_quorum(cluster_id: &'static str, id: i32, port: u16) {
    let broker = Broker {
        port,
        advertised_port: port,
        ..Broker::new(id, &[])
    };
    let shared = Shared::new(cluster_id, std::slice::from_ref(&broker), 0);
    let listener = TcpListener::bind(("localhost", port)).unwrap();
    thread::spawn(move || shared.accept(&broker, &listener));
}

impl Shared {
    fn new(cluster_id: &'static str, brokers: &[Broker], leader: u16) -> Self {
        Self {
            cluster_id,
            brokers: brokers.to_vec(),
            leader: Mutex::new(leader),
            metadata_end: AtomicI64::new(0),
            end_at_cut_off: AtomicI64::new(0),
            has_ended: AtomicBool::new(false),
            has_cut_off: AtomicBool::new(false),
            change: Mutex::new(|_| ()),
            unanswered: AtomicUsize::new(0),
        }
    }

    fn connect(&self) -> TcpStream {
        TcpStream::connect((HOST, *self.leader.lock().unwrap())).unwrap()
    }

    fn call<R: Request>(&self, version: i16, request: &R) -> R::Response {
        call(self.connect(), version, request).expect("a response")
    }

    fn follow(&self, beat: &m::BrokerHeartbeatRequest, is_cut_off: bool) {
        let (mut end, mut epoch) = (0, 0);
        while !self.has_ended.load(Relaxed) {
            // The sessions are too long to wait for their end.
            if is_cut_off && self.has_cut_off.load(Relaxed) {
                self.call(1, &beat.clone().with_want_fence(true));
                return;
            }

            let mut request = fetch(beat.broker_id.0, end).with_max_wait_ms(500);
            let partition = &mut request.topics[0].partitions[0];
            partition.current_leader_epoch = epoch;
            partition.last_fetched_epoch *= epoch;
            let response = self.call(17, &request);
            let partition = &response.responses[0].partitions[0];
            epoch = partition.current_leader.leader_epoch.max(epoch);
            end = partition.high_watermark.max(0);
            self.metadata_end.fetch_max(end, Relaxed);
            if let Some(leader) = response.node_endpoints.first() {
                *self.leader.lock().unwrap() = leader.port.try_into().unwrap();
            }
            self.call(1, beat);
        }
    }

    fn accept(&self, broker: &Broker, listener: &TcpListener) {
        thread::scope(|scope| {
            for mut stream in listener.incoming().flatten() {
                scope.spawn(move || while self.serve(broker, &mut stream).is_some() {});
            }
        });
    }

    /// Answers one request.
    fn serve(&self, broker: &Broker, stream: &mut TcpStream) -> Option<()> {
        let mut length = [0; 4];
        stream
            .read_exact(&mut length)
            .ok()
            .filter(|()| !self.has_ended.load(Relaxed))?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame).ok()?;
        let (mut start, mut frame) = (&frame.clone()[..], Bytes::from(frame));
        let (key, version) = (ApiKey::try_from(start.get_i16()).ok()?, start.get_i16());
        m::RequestHeader::decode(&mut frame, key.request_header_version(version)).ok()?;
        let header = m::ResponseHeader::default().with_correlation_id(start.get_i32());
        let header = encoded(&header, key.response_header_version(version));
        let broker = &mut broker.clone();
        self.change.lock().unwrap()(broker);
        if broker.is_isolated && key == ApiKey::DescribeQuorum {
            self.unanswered.fetch_add(1, Relaxed);
            return Some(());
        }
        hold(broker.delay);
        let body = self.answer(broker, key, version, &mut frame)?;
        let length = u32::try_from(header.len() + body.len()).ok()?.to_be_bytes();
        stream
            .write_all(&[&length[..], &header, &body].concat())
            .ok()
    }

    fn answer(&self, own: &Broker, key: ApiKey, version: i16, body: &mut Bytes) -> Option<Vec<u8>> {
        Some(match key {
            ApiKey::ApiVersions => encoded(&self.versions(own), version.min(4)),
            ApiKey::Metadata => encoded(
                &self.metadata(own, Decodable::decode(body, version).ok()?),
                version,
            ),
            ApiKey::DescribeQuorum if own.denies => encoded(
                &m::DescribeQuorumResponse::default().with_error_code(DENIED),
                version,
            ),
            ApiKey::DescribeLogDirs if own.denies => encoded(
                &m::DescribeLogDirsResponse::default().with_error_code(DENIED),
                version,
            ),
            ApiKey::DescribeQuorum => self.forward::<m::DescribeQuorumRequest>(version, body)?,
            ApiKey::DescribeAcls => {
                let request = m::DescribeAclsRequest::decode(body, version).ok()?;
                let mut response = self.call(version, &request);
                for resource in &mut response.resources {
                    resource
                        .acls
                        .retain(|acl| !own.is_stale || acl.permission_type != DENY);
                }
                encoded(&response, version)
            }
            ApiKey::ListPartitionReassignments => {
                self.forward::<m::ListPartitionReassignmentsRequest>(version, body)?
            }
            ApiKey::DescribeCluster => encoded(
                &self.cluster(own, &Decodable::decode(body, version).ok()?),
                version,
            ),
            ApiKey::DescribeLogDirs => encoded(&own.directories(), version),
            ApiKey::DescribeConfigs => encoded(
                &own.settings(Decodable::decode(body, version).ok()?),
                version,
            ),
            ApiKey::ListOffsets => {
                encoded(&empty_logs(Decodable::decode(body, version).ok()?), version)
            }
            _ => return None,
        })
    }

    fn forward<R: Request>(&self, version: i16, body: &mut Bytes) -> Option<Vec<u8>> {
        Some(encoded(
            &self.call(version, &R::decode(body, version).ok()?),
            version,
        ))
    }

    fn metadata(&self, own: &Broker, request: m::MetadataRequest) -> m::MetadataResponse {
        let partitions = assignment(&self.brokers).map(|(index, replicas)| {
            let leader = self
                .brokers
                .iter()
                .find(|broker| broker.id == replicas[0].0);
            let is_offline = leader.is_some_and(|leader| own.sees_as_fenced(leader));
            m::metadata_response::MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(if is_offline { (-1).into() } else { replicas[0] })
                .with_leader_epoch(0)
                .with_isr_nodes(replicas.clone())
                .with_replica_nodes(replicas)
        });
        let topic = m::metadata_response::MetadataResponseTopic::default()
            .with_name(Some(m::TopicName("orders".into())))
            .with_topic_id(uuid::Uuid::from_u128(77 << 64))
            .with_topic_authorized_operations(if own.denies { 0 } else { i32::MAX })
            .with_partitions(partitions.collect());
        let named = |wanted: m::metadata_request::MetadataRequestTopic| {
            let code = match wanted.name.as_ref().map(|name| name.as_str()) {
                Some("orders") => return topic.clone(),
                Some("secret") => TOPIC_DENIED,
                _ => UNKNOWN_TOPIC,
            };
            let unknown = m::metadata_response::MetadataResponseTopic::default();
            unknown.with_name(wanted.name).with_error_code(code)
        };
        let topics = request
            .topics
            .map(|all| all.into_iter().map(named).collect());
        m::MetadataResponse::default().with_topics(topics.unwrap_or_else(|| vec![topic.clone()]))
    }

    fn versions(&self, own: &Broker) -> m::ApiVersionsResponse {
        let apis = APIS.map(|(key, version)| {
            let api = m::api_versions_response::ApiVersion::default();
            api.with_api_key(key as i16).with_max_version(version)
        });
        m::ApiVersionsResponse::default()
            .with_api_keys(apis.into())
            .with_finalized_features(Vec::from_iter(own.level.map(|level| {
                m::api_versions_response::FinalizedFeatureKey::default()
                    .with_name("metadata.version".into())
                    .with_min_version_level(level)
                    .with_max_version_level(level)
            })))
            .with_finalized_features_epoch(if own.is_stale {
                1
            } else if own.is_cut_off && self.has_cut_off.load(Relaxed) {
                self.end_at_cut_off.load(Relaxed)
            } else if own.is_ahead {
                1 << 40
            } else {
                self.metadata_end.load(Relaxed) - 1
            })
    }

    fn cluster(
        &self,
        own: &Broker,
        request: &m::DescribeClusterRequest,
    ) -> m::DescribeClusterResponse {
        let brokers = self
            .brokers
            .iter()
            .filter(|broker| !own.sees_as_fenced(broker) || request.include_fenced_brokers)
            .map(|broker| {
                m::describe_cluster_response::DescribeClusterBroker::default()
                    .with_broker_id(broker.id.into())
                    .with_is_fenced(own.sees_as_fenced(broker))
                    .with_host(HOST.into())
                    .with_port(broker.advertised_port.into())
            });
        m::DescribeClusterResponse::default()
            .with_cluster_id(self.cluster_id.into())
            .with_brokers(brokers.collect())
    }
}

impl Broker {
    const fn sees_as_fenced(&self, other: &Self) -> bool {
        other.is_fenced || (other.is_cut_off && !self.is_cut_off)
    }

    fn directories(&self) -> m::DescribeLogDirsResponse {
        let volumes = (0..self.volumes).map(|number| {
            let total = (100 + number) * GIB;
            let topics = self.topics.iter().map(|name| {
                m::describe_log_dirs_response::DescribeLogDirsTopic::default()
                    .with_name(m::TopicName((*name).into()))
            });
            m::describe_log_dirs_response::DescribeLogDirsResult::default()
                .with_log_dir(format!("/data/{number}").into())
                .with_topics(topics.collect())
                .with_total_bytes(total)
                .with_usable_bytes(total / 100 * (100 - self.used_percent))
        });
        m::DescribeLogDirsResponse::default().with_results(volumes.collect())
    }

    fn settings(&self, request: m::DescribeConfigsRequest) -> m::DescribeConfigsResponse {
        use m::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
        let lines = self.file.iter().filter_map(|line| line.split_once('='));
        let lines = lines.map(|(key, value)| {
            DescribeConfigsResourceResult::default()
                .with_name(key.into())
                .with_value(Some(value.into()))
                .with_config_source(FILE)
        });
        let results = request.resources.into_iter().map(|resource| {
            let is_other = (resource.resource_name.parse::<i32>()).is_ok_and(|id| id != self.id);
            let result = DescribeConfigsResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name);
            let message = format!("Unexpected broker id, expected {} or empty", self.id);
            match is_other {
                true => result
                    .with_error_code(INVALID_REQUEST)
                    .with_error_message(Some(message.into())),
                false if self.denies => result.with_error_code(DENIED),
                false => result.with_configs(lines.clone().collect()),
            }
        });
        m::DescribeConfigsResponse::default().with_results(results.collect())
    }
}

/// The replicas of each partition of `orders`.
pub(super) fn assignment(brokers: &[Broker]) -> impl Iterator<Item = (i32, Vec<m::BrokerId>)> {
    let ids = brokers
        .iter()
        .filter(|broker| !broker.is_fenced && !broker.is_cut_off)
        .map(|broker| broker.id.into());
    let replicated = (0..4).map(move |start| ids.clone().cycle().skip(start).take(3).collect());
    let cut_off = brokers.iter().filter(|broker| broker.is_cut_off);
    (0..).zip(replicated.chain(cut_off.map(|broker| vec![broker.id.into()])))
}

fn empty_logs(request: m::ListOffsetsRequest) -> m::ListOffsetsResponse {
    use m::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            ListOffsetsPartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_offset(0)
                .with_leader_epoch(0)
        });
        ListOffsetsTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    m::ListOffsetsResponse::default().with_topics(topics.collect())
}

fn encoded(message: &impl Encodable, version: i16) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes, version).unwrap();
    bytes
}
