//! Controllers restart with an authorizer while their peers' ACLs are only in the log. They must
//! not deny a vote with a fatal error, on which a Java voter exits.

use std::net::TcpStream;
use std::time::Duration;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::vote_request::{PartitionData, TopicData};
use kafka_protocol::messages::{BrokerId, CreateAclsRequest, TopicName, VoteRequest};
use kafka_protocol::protocol::StrBytes;

use crate::harness::security::{GUEST, HARNESS, Protocol, password};
use crate::harness::{Builder, CLUSTER_ID, Cluster, Kind, Login, Voters, call, connect, until};

const SECOND: &str = "controller-2";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The responses while one of two voters is down.
const VOTES: usize = 5;

const UNKNOWN_SERVER_ERROR: i16 = -1;
const DENIED: i16 = 31;
/// Codes of operations in ACLs.
const ALTER: i8 = 7;
const CLUSTER_ACTION: i8 = 9;

#[runs::in_ci]
fn votes_of_a_voter_with_an_acl_are_never_denied_after_a_restart() {
    let kind = Kind::under_test();
    let mut cluster = Builder::quorum(Voters::Dynamic, &[kind])
        .secured(Protocol::Plain)
        .build();
    let security = cluster.security.as_mut().expect("secured");
    security.ordinary.push(SECOND);
    cluster.add_to_controllers("controller.quorum.auto.join.enable=true");
    cluster.launch(&[]);
    // It adds itself to the voters, which takes ALTER.
    allow(&mut cluster, SECOND, &[CLUSTER_ACTION, ALTER]);
    until("the right", TIMEOUT, || vote(&cluster, SECOND) == Some(0));

    cluster.stop(1);
    cluster.spawn_as(1, kind);
    // It leads alone, so that it soon knows what is committed.
    until("the only voter accepts votes", TIMEOUT, || {
        let code = vote(&cluster, SECOND);
        assert_ne!(code, Some(DENIED), "by a sole voter that starts");
        code == Some(0)
    });

    let second = cluster.start_observer(kind);
    until("two voters", TIMEOUT, || {
        cluster.view().is_some_and(|view| view.voters.len() == 2)
    });
    cluster.until_caught_up();
    cluster.stop(second);
    cluster.restart(1);
    // Java has no ACLs before there is a leader; kraftd uses those of its own log.
    let expected = match kind {
        Kind::Kraftd => 0,
        Kind::Java(_) => UNKNOWN_SERVER_ERROR,
    };
    for _ in 0..VOTES {
        assert_eq!(vote(&cluster, SECOND), Some(expected));
        assert_eq!(vote(&cluster, GUEST), Some(UNKNOWN_SERVER_ERROR));
    }
    if kind != Kind::Kraftd {
        // Java's leader would refuse the other's fetches for the same reason, for ever.
        return;
    }
    cluster.start(second);
    cluster.until_led(&[]);
    until("everything is known", TIMEOUT, || {
        vote(&cluster, GUEST) == Some(DENIED)
    });
    assert_eq!(vote(&cluster, SECOND), Some(0));
    expect_election_without_super_users(&mut cluster);
}

#[track_caller]
fn expect_election_without_super_users(cluster: &mut Cluster) {
    allow(cluster, "controller-1", &[CLUSTER_ACTION]);
    cluster.until_caught_up();
    for id in cluster.controllers() {
        cluster.stop(id);
    }
    let security = cluster.security.as_mut().expect("secured");
    security.ordinary.push("controller-1");
    cluster.start_controllers();
    cluster.until_led(&[]);
    cluster.until_caught_up();
}

fn login(port: u16, user: &str) -> Option<TcpStream> {
    let login = Login {
        user: user.to_owned(),
        password: password(user),
    };
    connect(port, Some(&login)).ok()
}

/// Gives a user rights on the cluster.
#[track_caller]
fn allow(cluster: &mut Cluster, user: &str, operations: &[i8]) {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let creation = |operation: &i8| {
        AclCreation::default()
            .with_resource_type(4)
            .with_resource_name(text("kafka-cluster"))
            .with_resource_pattern_type(3)
            .with_principal(text(&format!("User:{user}")))
            .with_host(text("*"))
            .with_operation(*operation)
            .with_permission_type(3)
    };
    let creations = operations.iter().map(creation).collect();
    let request = CreateAclsRequest::default().with_creations(creations);
    until("a leader takes the rights", TIMEOUT, || {
        let Some(view) = cluster.view() else {
            return false;
        };
        let stream = login(cluster.node(view.leader).view_port, HARNESS);
        let answer = stream.and_then(|mut stream| call(&mut stream, 3, &request).ok());
        answer.is_some_and(|answer| answer.results.iter().all(|it| it.error_code == 0))
    });
}

/// Requests a pre-vote, which changes nothing, from the first controller. Returns the top-level
/// error code, if there is a response.
fn vote(cluster: &Cluster, user: &str) -> Option<i16> {
    let partition = PartitionData::default()
        .with_replica_epoch(1)
        .with_replica_id(BrokerId(2))
        .with_pre_vote(true);
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![partition]);
    let request = VoteRequest::default()
        .with_cluster_id(Some(StrBytes::from_static_str(CLUSTER_ID)))
        .with_voter_id(BrokerId(1))
        .with_topics(vec![topic]);
    let mut stream = login(cluster.port(1), user)?;
    let answer = call(&mut stream, 2, &request).ok()?;
    Some(answer.error_code)
}
