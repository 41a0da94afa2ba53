//! Restarts of a controller with an authorizer: its responses before it knows the commit offset.

use bytes::{Buf, BytesMut};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{
    ApiKey, BrokerHeartbeatRequest, BrokerId, CreateAclsRequest, CreateAclsResponse, TopicName,
    VoteRequest, VoteResponse, vote_request,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use rustix::process::Signal;

use crate::harness::controller::{CLUSTER, Kraftd, free_port};
use crate::harness::fixture::{copy, fixtures};

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn encoded(request: &impl Encodable, version: i16) -> BytesMut {
    let mut body = BytesMut::new();
    request.encode(&mut body, version).unwrap();
    body
}

/// Allows unauthenticated clients to take part in the quorum.
fn allow_cluster_action(kraftd: &Kraftd) {
    let text = StrBytes::from_static_str;
    let entry = AclCreation::default()
        .with_resource_type(4)
        .with_resource_name(text("kafka-cluster"))
        .with_resource_pattern_type(3)
        .with_principal(text("User:ANONYMOUS"))
        .with_host(text("*"))
        .with_operation(9)
        .with_permission_type(3);
    let request = CreateAclsRequest::default().with_creations(vec![entry]);
    let response = kraftd.call(ApiKey::CreateAcls, 3, &encoded(&request, 3));
    let response = CreateAclsResponse::decode(&mut response.unwrap(), 3).unwrap();
    assert_eq!(response.results[0].error_code, 0);
}

/// Sends a vote request of node 2 and returns the error code.
fn vote(kraftd: &Kraftd) -> i16 {
    let partition = vote_request::PartitionData::default()
        .with_replica_epoch(1_000)
        .with_replica_id(BrokerId(2));
    let topic = vote_request::TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![partition]);
    let request = VoteRequest::default()
        .with_cluster_id(Some(StrBytes::from_static_str(CLUSTER)))
        .with_topics(vec![topic]);
    let mut response = kraftd.call(ApiKey::Vote, 0, &encoded(&request, 0)).unwrap();
    VoteResponse::decode(&mut response, 0).unwrap().error_code
}

fn heartbeat(kraftd: &Kraftd) -> i16 {
    let request = encoded(&BrokerHeartbeatRequest::default(), 1);
    let mut response = kraftd.call(ApiKey::BrokerHeartbeat, 1, &request).unwrap();
    // The throttle time.
    response.advance(4);
    response.get_i16()
}

/// Java's voters exit on CLUSTER_AUTHORIZATION_FAILED (31), and retry after -1.
#[test]
fn peer_not_denied_by_old_acls_after_restart() {
    for is_allowed in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        copy(
            &fixtures().join("4.4.0/lived/static-stopped"),
            &dir.path().join("data"),
        );
        let port = free_port();
        let alone = format!("controller.quorum.voters=1@localhost:{port}");
        let lines = [&*alone, AUTHORIZER, "super.users=User:ANONYMOUS"];
        let mut kraftd = Kraftd::start_on(dir, port, &lines);
        kraftd.await_line("active controller in epoch");
        kraftd.signal(Signal::USR1);
        kraftd.await_line("wrote the snapshot");
        if is_allowed {
            allow_cluster_action(&kraftd);
        }
        let dir = kraftd.stop();

        // Without node 2 it never learns the commit offset.
        let pair = format!("{alone},2@localhost:{}", free_port());
        let lines = [&*pair, AUTHORIZER, "super.users=User:admin"];
        let mut kraftd = Kraftd::start_on(dir, port, &lines);
        kraftd.await_line("kraftd started");
        assert_eq!(vote(&kraftd), if is_allowed { 0 } else { -1 });
        assert_eq!(heartbeat(&kraftd), -1);
    }
}
