//! Controllers restart with an authorizer while their peers' ACLs are only in the log. They must
//! not deny a vote with a fatal error, on which a Java voter exits.

use std::net::TcpStream;
use std::time::Duration;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::vote_request::{PartitionData, TopicData};
use kafka_protocol::messages::{BrokerId, CreateAclsRequest, TopicName, VoteRequest};
use kafka_protocol::protocol::StrBytes;

use crate::harness::security::{GUEST, HARNESS, Protocol, password};
use crate::harness::{CLUSTER_ID, Kind, Login, Quorum, Voters, call, connect, until};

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
    let mut quorum = Quorum::new(Voters::Dynamic, &[kind], &[]).secured(Protocol::Plain);
    let security = quorum.security.as_mut().expect("secured");
    security.ordinary.push(SECOND);
    quorum.add_line("controller.quorum.auto.join.enable=true");
    quorum.start_all(&[]);
    // It adds itself to the voters, which takes ALTER.
    allow(&mut quorum, SECOND, &[CLUSTER_ACTION, ALTER]);
    until("the right", TIMEOUT, || vote(&quorum, SECOND) == Some(0));

    quorum.stop(1);
    quorum.spawn(1, kind);
    // It leads alone, so that it soon knows what is committed.
    until("the only voter accepts votes", TIMEOUT, || {
        let code = vote(&quorum, SECOND);
        assert_ne!(code, Some(DENIED), "by a sole voter that starts");
        code == Some(0)
    });

    let second = quorum.start_observer(kind);
    until("two voters", TIMEOUT, || {
        quorum.view().is_some_and(|view| view.voters.len() == 2)
    });
    quorum.until_caught_up();
    quorum.stop(second);
    quorum.stop(1);
    quorum.start(1);
    // Java has no ACLs before there is a leader; kraftd uses those of its own log.
    let expected = match kind {
        Kind::Kraftd => 0,
        Kind::Java(_) => UNKNOWN_SERVER_ERROR,
    };
    for _ in 0..VOTES {
        assert_eq!(vote(&quorum, SECOND), Some(expected));
        assert_eq!(vote(&quorum, GUEST), Some(UNKNOWN_SERVER_ERROR));
    }
    if kind != Kind::Kraftd {
        // Java's leader would refuse the other's fetches for the same reason, for ever.
        return;
    }
    quorum.start(second);
    quorum.until_led(&[]);
    until("everything is known", TIMEOUT, || {
        vote(&quorum, GUEST) == Some(DENIED)
    });
    assert_eq!(vote(&quorum, SECOND), Some(0));
    expect_election_without_super_users(&mut quorum);
}

#[track_caller]
fn expect_election_without_super_users(quorum: &mut Quorum) {
    allow(quorum, "controller-1", &[CLUSTER_ACTION]);
    quorum.until_caught_up();
    for id in quorum.ids() {
        quorum.stop(id);
    }
    let security = quorum.security.as_mut().expect("secured");
    security.ordinary.push("controller-1");
    quorum.start_formatted();
    quorum.until_led(&[]);
    quorum.until_caught_up();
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
fn allow(quorum: &mut Quorum, user: &str, operations: &[i8]) {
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
        let Some(view) = quorum.view() else {
            return false;
        };
        let stream = login(quorum.member(view.leader).view_port, HARNESS);
        let answer = stream.and_then(|mut stream| call(&mut stream, 3, &request).ok());
        answer.is_some_and(|answer| answer.results.iter().all(|it| it.error_code == 0))
    });
}

/// Requests a pre-vote, which changes nothing, from the first controller. Returns the top-level
/// error code, if there is a response.
fn vote(quorum: &Quorum, user: &str) -> Option<i16> {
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
    let mut stream = login(quorum.member(1).port, user)?;
    let answer = call(&mut stream, 2, &request).ok()?;
    Some(answer.error_code)
}
