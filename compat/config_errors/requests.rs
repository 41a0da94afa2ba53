//! What the scenarios ask of controllers and brokers. A JVM for each scenario would cost too much.

use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest, MetadataRequest,
    ProduceRequest, TopicName, VoteRequest, vote_request,
};
use kafka_protocol::protocol::Request;
use kafka_protocol::records::{
    Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use kraftd_core::types::features::supported_features;
use uuid::Uuid;

use crate::harness::{CLUSTER_ID, call, until_ok};

/// A host may be down or cut off, so a caller asks again.
const TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_MAX: Duration = Duration::from_secs(60);
const TOPIC_ALREADY_EXISTS: i16 = 36;

pub(super) fn connect(address: &str) -> Option<TcpStream> {
    let address = address.to_socket_addrs().expect("a known name").next()?;
    let stream = TcpStream::connect_timeout(&address, TIMEOUT).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    Some(stream)
}

fn send<R: Request>(address: &str, version: i16, request: &R) -> Option<R::Response> {
    call(&mut connect(address)?, version, request).ok()
}

/// Returns whether the topic exists now.
pub(super) fn create(controller: &str, name: &'static str, broker: i32) -> bool {
    let replicas = CreatableReplicaAssignment::default().with_broker_ids(vec![broker.into()]);
    let topic = CreatableTopic::default()
        .with_name(TopicName(name.into()))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    send(controller, 7, &request)
        .is_some_and(|answer| [0, TOPIC_ALREADY_EXISTS].contains(&answer.topics[0].error_code))
}

pub(super) fn knows(broker: &str, name: &'static str) -> bool {
    // A missing response must not count as a missing topic.
    let request = MetadataRequest::default().with_topics(None);
    let response = until_ok(RESPONSE_MAX, || {
        send(broker, 9, &request).ok_or("the broker's metadata")
    });

    let mut topics = response.topics.into_iter();
    topics.any(|topic| topic.name == Some(TopicName(name.into())))
}

/// Writes one message, and returns its offset.
pub(super) fn produce(broker: &str, name: &'static str) -> Option<i64> {
    let record = Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence: -1,
        timestamp: -1,
        key: None,
        value: Some("message".into()),
        headers: Default::default(),
    };
    let (mut batch, compression) = (BytesMut::new(), Compression::None);
    let options = RecordEncodeOptions {
        version: 2,
        compression,
    };
    RecordBatchEncoder::encode(&mut batch, [&record], &options).expect("a valid record");
    let partition = PartitionProduceData::default().with_records(Some(batch.freeze()));
    let topic = TopicProduceData::default()
        .with_name(TopicName(name.into()))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(1)
        .with_topic_data(vec![topic]);
    let answer = send(broker, 9, &request)?;
    let partition = &answer.responses[0].partition_responses[0];
    (partition.error_code == 0).then_some(partition.base_offset)
}

/// A candidate with an empty log gets no vote, but its epoch causes an election.
pub(super) fn raise_epoch(controller: &str, candidate: i32, epoch: i32) {
    let partition = vote_request::PartitionData::default()
        .with_replica_id(candidate.into())
        .with_replica_epoch(epoch);
    let topic = vote_request::TopicData::default()
        .with_topic_name(TopicName("__cluster_metadata".into()))
        .with_partitions(vec![partition]);
    send(
        controller,
        0,
        &VoteRequest::default().with_topics(vec![topic]),
    );
}

/// Registers and unfences a process of a broker that does not exist. It lasts as long as the
/// returned connection.
pub(super) fn pose_as_broker(controller: &str, id: i32, port: u16) -> Option<TcpStream> {
    let feature = |(name, min, max): (&'static str, _, _)| {
        Feature::default()
            .with_name(name.into())
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    };
    let listener = Listener::default()
        .with_name("PLAINTEXT".into())
        .with_host("localhost".into())
        .with_port(port);
    let registration = BrokerRegistrationRequest::default()
        .with_broker_id(id.into())
        .with_cluster_id(CLUSTER_ID.into())
        .with_incarnation_id(Uuid::from_u64_pair(1, 1))
        .with_listeners(vec![listener])
        .with_features(supported_features(false).into_iter().map(feature).collect())
        .with_log_dirs(vec![Uuid::from_u64_pair(1, 2)]);
    let mut stream = connect(controller)?;
    let heartbeat = BrokerHeartbeatRequest::default()
        .with_broker_id(id.into())
        .with_broker_epoch(call(&mut stream, 4, &registration).ok()?.broker_epoch)
        .with_current_metadata_offset(1_000_000);
    call(&mut stream, 1, &heartbeat).ok()?;
    Some(stream)
}
