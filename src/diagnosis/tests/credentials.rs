//! Nodes that are connected with outdated credentials. `compat/secure/rotation/` has real ones.

use std::sync::Arc;

use kraftd_core::raft::{DescribeQuorumResponse, LeaderHint, LocalStatus, RaftError, VoterView};
use kraftd_core::types::credentials::CredentialState::{
    CertificateAccepted, CertificateExpired, CertificateRejected, PasswordAccepted,
    PasswordChanged, PasswordWrong, UserRemoved,
};
use kraftd_core::types::credentials::{
    AuthorityId, Credential, CredentialReport, CredentialState, CredentialUse, TruststoreDigest,
};
use kraftd_core::types::report::NodeReport;
use kraftd_core::types::{HostPort, ReplicaKey};

use super::*;
use crate::checks::quorum;
use crate::facts::voter::{Answer, AnswerRoute, VoterFacts};

const OLD_CA: AuthorityId = AuthorityId(1);
const NEW_CA: AuthorityId = AuthorityId(2);

/// What one voter reports: the credentials that it knows of, and its CAs. A certificate is always
/// from the old CA. Without CAs, the voter runs Java.
type Report<'a> = (&'a [(i32, CredentialState)], &'a [AuthorityId]);

const BOTH: &[AuthorityId] = &[OLD_CA, NEW_CA];
const CALM: Report<'_> = (&[], BOTH);
const DROPPED: Report<'_> = (&[], &[NEW_CA]);
const JAVA: Report<'_> = (&[], &[]);

fn key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory: Uuid::nil(),
    }
}

fn credential_report((in_use, authorities): Report<'_>) -> CredentialReport {
    let in_use = in_use.iter().map(|&(node, state)| CredentialUse {
        nodes: vec![NodeId(node)],
        credential: Credential {
            listener: "C".to_owned(),
            name: "name".to_owned(),
            state,
            authorities: Vec::from_iter((state <= CertificateRejected).then_some(OLD_CA)),
        },
    });
    CredentialReport {
        in_use: in_use.collect(),
        truststores: vec![TruststoreDigest {
            listener: "C".to_owned(),
            checks_clients: true,
            authorities: authorities.to_vec(),
        }],
    }
}

fn local_status(id: i32, report: Report<'_>) -> LocalStatus {
    LocalStatus {
        key: key(id),
        report: NodeReport {
            brokers: Some(vec![NodeId(1), NodeId(2)]),
            credentials: Arc::new(credential_report(report)),
            ..NodeReport::default()
        },
        cluster_id: String::new(),
        role: Default::default(),
        hint: LeaderHint::default(),
        voters: Vec::new(),
        high_watermark: 0,
        log_start: None,
        log_end: 0,
        last_epoch: Default::default(),
        log_incarnation: 0,
        is_recovering: false,
        loss_severity: Default::default(),
        is_unproven: false,
        wall: Timestamp(0),
        notes: Vec::new(),
        disk_overdue_ms: None,
        conflict: None,
        epoch_start_time: None,
        topics: None,
        members: None,
        readings: Default::default(),
    }
}

/// The brokers 1 and 2, and the voters 11 to 13 with these reports. 11 leads.
fn cluster(reports: [Report<'_>; 3]) -> Cluster {
    let voters = [11, 12, 13].map(|id| VoterView {
        key: key(id),
        endpoint: Some((format!("c{id}"), 9093)),
        silent_ms: None,
    });
    let hint = LeaderHint {
        leader: Some(NodeId(11)),
        ..LeaderHint::default()
    };

    let answers = (11..).zip(reports).map(|(id, report)| {
        let status = local_status(id, report);
        let response = DescribeQuorumResponse::failed(RaftError::None, None, hint.clone());
        Answer {
            address: HostPort::parse(&format!("c{id}:9093")).unwrap(),
            route: AnswerRoute::UserGiven,
            since_return_ms: None,
            view: Ok(VoterFacts {
                id: Some(NodeId(id)),
                leader_hint: Some(hint.clone()),
                voters: voters.to_vec(),
                leader_response: (id == 11).then_some(response),
                local_status: (report != JAVA).then_some(status),
                ..VoterFacts::default()
            }),
        }
    });

    let mut cluster = stop::cluster("--");
    cluster.facts.answers = answers.collect();
    cluster
}

fn findings(cluster: &Cluster, check: Check) -> Vec<Finding> {
    let mut findings = quorum::findings(&cluster.facts, Timestamp(0));
    findings.retain(|finding| finding.check == check);
    findings
}

/// The nodes that the findings name, and the answer of `can-stop` for the leader.
#[track_caller]
fn outcome(reports: [Report<'_>; 3]) -> String {
    let mut cluster = cluster(reports);
    quorum::mark_voters_with_findings(&mut cluster.facts);
    let answer = |id| cluster.brief(stop::question(&[id])).replace(" []", "");

    // The restarts that end a finding are never refused because of it.
    assert_eq!([1, 12, 13].map(answer), ["yes"; 3]);

    let found = findings(&cluster, Check::CredentialsOutdated);
    assert!(found.iter().all(|it| it.severity == Severity::Degraded));
    let subjects = found.iter().map(|it| it.text.split(" use").next().unwrap());
    format!("{}: {}", Vec::from_iter(subjects).join("; "), answer(11))
}

#[test]
fn each_fault_of_a_broker_is_reported_and_decides_about_the_leader() {
    for (state, followers, expected) in [
        (CertificateAccepted, [CALM, CALM], ": yes"),
        (CertificateAccepted, [CALM, JAVA], ": yes"),
        (CertificateAccepted, [CALM, DROPPED], "Broker 1: no final"),
        (CertificateExpired, [CALM, CALM], "Broker 1: no final"),
        (UserRemoved, [CALM, CALM], "Broker 1: no final"),
        (PasswordChanged, [CALM, CALM], "Broker 1: unknown final"),
        // Only the leader rejects it, so the failover even helps, if the others are known.
        (CertificateRejected, [CALM, CALM], "Broker 1: yes"),
        (CertificateRejected, [CALM, JAVA], "Broker 1: unknown final"),
    ] {
        // Node 7 is an observer, whose credentials cause no outage.
        let leader = (&[(1, state), (7, UserRemoved)][..], BOTH);
        let found = outcome([leader, followers[0], followers[1]]);
        assert_eq!(found, expected, "{state:?} {followers:?}");
    }
}

#[test]
fn voter_knows_its_own_credentials_better_than_the_leader() {
    let leader = (&[(12, PasswordChanged)][..], BOTH);
    for (follower, expected) in [
        ((&[(12, PasswordAccepted)][..], BOTH), ": yes"),
        ((&[(12, PasswordWrong)][..], BOTH), "Voter 12: no final"),
        (JAVA, "Voter 12: unknown final"),
    ] {
        assert_eq!(outcome([leader, follower, CALM]), expected);
    }

    // The last voter of a rolling restart, and a certificate that one truststore rejects.
    let leader = (&[(11, PasswordWrong)][..], BOTH);
    assert_eq!(outcome([leader, CALM, CALM]), "Voter 11: yes");
    let follower = (&[(12, CertificateAccepted)][..], BOTH);
    assert_eq!(outcome([CALM, follower, DROPPED]), "Voter 12: no final");
}

#[test]
fn broker_may_stop_together_with_the_leader() {
    let cluster = cluster([(&[(1, UserRemoved)], BOTH), CALM, CALM]);
    assert_eq!(cluster.brief(stop::question(&[1, 11])), "yes []");
}

#[test]
fn yes_admits_a_truststore_that_is_unknown() {
    let cluster = cluster([(&[(1, CertificateAccepted)], BOTH), CALM, JAVA]);
    let text = cluster.json(stop::question(&[11]))["text"].to_string();
    let note = "Not checked: whether the truststore of voter 13 accepts";
    assert!(text.contains(note), "{text}");
}

#[test]
fn voter_with_the_new_password_is_not_blamed_for_a_broken_link() {
    for (state, broken_links) in [(PasswordAccepted, 1), (PasswordWrong, 0)] {
        let mut cluster = cluster([(&[(11, state)], BOTH), CALM, CALM]);
        cluster.facts.answers[0].view.as_mut().unwrap().voters[1].silent_ms = Some(60_000);
        assert_eq!(findings(&cluster, Check::BrokenLink).len(), broken_links);
    }
}
