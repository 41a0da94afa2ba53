//! Findings for given views. `compat/commands/quorum_command.rs` runs the command against real
//! quorums.

use kraftd_common::reason::{CallStep, FailedCall, PortSymptom};
use kraftd_core::raft::{
    DescribeQuorumResponse, LeaderHint, LocalStatus, RaftError, ReplicaState, RoleName, VoterView,
};
use kraftd_core::types::conflict::{HaltScope, HistoryConflict};
use kraftd_core::types::{Epoch, NodeId, ReplicaKey, Uuid};
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::facts::voter::Answer;
use kraftd_diagnosis::facts::voter::AnswerRoute;
use kraftd_diagnosis::facts::voter::{VoterFacts, address_of};

use super::*;

mod phases;

const NOW: i64 = 1_000_000;

fn key(id: i32, directory: u128) -> ReplicaKey {
    let (id, directory) = (NodeId(id), Uuid::from_u128(directory));
    ReplicaKey { id, directory }
}

fn refused() -> Reason {
    Reason::Failed(FailedCall {
        step: CallStep::Connect,
        error: "refused".to_owned(),
        address: String::new(),
        tried: Vec::new(),
        is_expired: false,
        is_rejection: false,
        symptom: Some(PortSymptom::Refuses),
    })
}

fn endpoint(id: i32) -> (String, u16) {
    (format!("host{id}"), 9093)
}

/// It fetched and was caught up `ms` ago.
fn replica(key: ReplicaKey, log_end: i64, ms: i64) -> ReplicaState {
    ReplicaState {
        key,
        log_end,
        last_fetch: NOW - ms,
        last_caught_up: NOW - ms,
    }
}

/// The answers of the voters 0, 1 and 2, of which 0 leads.
struct Survey(Vec<Answer>);

impl Survey {
    fn healthy() -> Self {
        let hint = LeaderHint {
            leader: Some(NodeId(0)),
            epoch: Epoch(5),
            endpoint: None,
        };
        let voter = |id| VoterView {
            key: key(id, 7),
            endpoint: Some(endpoint(id)),
            silent_ms: None,
        };
        let replication = DescribeQuorumResponse {
            high_watermark: 100,
            voters: [0, 1, 2].map(|id| replica(key(id, 7), 100, 0)).into(),
            observers: vec![replica(key(10, 8), 90, 2_500)],
            ..DescribeQuorumResponse::failed(RaftError::None, None, hint.clone())
        };
        let answer = |id| Answer {
            address: address_of(&endpoint(id)),
            route: AnswerRoute::UserGiven,
            since_return_ms: None,
            view: Ok(VoterFacts {
                id: Some(NodeId(id)),
                cluster_id: Some("c".to_owned()),
                leader_hint: Some(hint.clone()),
                voters: [0, 1, 2].map(voter).into(),
                leader_response: (id == 0).then(|| replication.clone()),
                ..VoterFacts::default()
            }),
        };
        Self([0, 1, 2].map(answer).into())
    }

    fn view(&mut self, id: usize) -> &mut VoterFacts {
        self.0[id].view.as_mut().unwrap()
    }

    fn replication(&mut self) -> &mut DescribeQuorumResponse {
        self.view(0).leader_response.as_mut().unwrap()
    }

    fn stop(&mut self, id: usize) {
        self.0[id].view = Err(refused());
    }

    /// Asserts the findings, and a part of the text.
    #[track_caller]
    fn shows(&self, checks: &[&str], part: &str) {
        let quorum = Quorum::new(&self.0);
        let found = compare_controllers(&quorum, None);
        let text = print::text(
            Default::default(),
            &quorum,
            &found,
            Bootstrap::Variable,
            NOW,
        );
        let found: Vec<_> = found.iter().map(|it| it.check.name()).collect();
        assert!(found == checks && text.contains(part), "{text}");
    }
}

#[test]
fn healthy_quorum_has_no_findings() {
    let observers = "\
NODE  KIND    DIRECTORY               LOG END  LAG  LAG TIME  LAST FETCH
10    broker  AAAAAAAAAAAAAAAAAAAACA  90       10   2 s       2 s
";
    Survey::healthy().shows(&[], observers);
    Survey::healthy().shows(&[], "leader 0, epoch 5, high watermark 100");
}

#[test]
fn implementation_is_unknown_without_the_permission() {
    let mut survey = Survey::healthy();
    survey.view(1).denied_operations.push("DESCRIBE");
    survey.shows(&[], "leader    Java");
    survey.shows(&[], "follower  -  ");
}

#[test]
fn stopped_voter_differs_from_wrong_endpoint() {
    let mut survey = Survey::healthy();
    survey.view(2).id = Some(NodeId(1));
    survey.shows(
        &["unreachable-endpoint"],
        "at host2:9093: node 1 responds there",
    );
    survey.view(2).cluster_id = Some("x\u{1b}".to_owned());
    survey.shows(&["unreachable-endpoint"], "a node of cluster x\\");
    survey.replication().voters[2] = replica(key(2, 7), 50, 180_000);
    survey.shows(&["unreachable"], "check the cluster id with which");
    survey.stop(2);
    survey.shows(&["unreachable"], "No contact for 3 min");
    survey.shows(&["unreachable"], "start it");
}

#[test]
fn wrong_advertised_address_of_a_running_voter_is_named() {
    let mut survey = Survey::healthy();
    let address = address_of(&endpoint(9));
    survey.view(0).registered_controllers = [(NodeId(1), address.clone())].into();
    survey.0.push(Answer {
        address,
        route: AnswerRoute::Advertised,
        since_return_ms: None,
        view: Err(refused()),
    });
    survey.shows(&["unreachable-endpoint"], "advertised address host9:9093");
}

#[test]
fn missing_majority_is_counted() {
    let mut survey = Survey::healthy();
    survey.stop(0);
    survey.shows(
        &["no-leader", "unreachable"],
        "An election may be under way",
    );
    survey.stop(1);
    survey.shows(
        &["no-leader", "unreachable", "unreachable"],
        "1 of 3; an election needs 2",
    );
    survey.stop(2);
    survey.shows(
        &["unreachable"; 3],
        "Cannot query a controller at host2:9093: refused",
    );
}

#[test]
fn given_name_is_outdated_only_if_it_cannot_be_that_of_a_stopped_voter() {
    let refused_at = |sockets: &[&str]| {
        let mut reason = refused();
        if let Reason::Failed(call) = &mut reason {
            call.tried = sockets.iter().map(|it| it.parse().unwrap()).collect();
        }
        Err(reason)
    };
    for (given_sockets, expected) in [
        (&["10.0.0.9:9093"][..], Some(Check::GhostRegistration)),
        (&["10.0.0.2:9093"], None),
        (&[], Some(Check::Unreachable)),
    ] {
        let mut survey = Survey::healthy();
        survey.0[2].view = refused_at(&["10.0.0.2:9093"]);
        survey.0.push(Answer {
            address: address_of(&endpoint(9)),
            route: AnswerRoute::UserGiven,
            since_return_ms: None,
            view: refused_at(given_sockets),
        });

        let findings = compare_controllers(&Quorum::new(&survey.0), None);
        let found = findings.iter().find(|it| it.text.contains("host9"));
        assert_eq!(found.map(|it| it.check), expected, "{given_sockets:?}");
    }
}

#[test]
fn behind_a_port_forward_only_the_reports_of_nodes_count() {
    let through = |id: usize| {
        let mut survey = Survey::healthy();
        let view = Ok(survey.view(id).clone());
        (0..3).for_each(|id| survey.stop(id));
        survey
            .0
            .iter_mut()
            .for_each(|it| it.route = AnswerRoute::Advertised);
        survey.0.push(Answer {
            address: address_of(&endpoint(9)),
            route: AnswerRoute::UserGiven,
            since_return_ms: None,
            view,
        });
        survey
    };
    let mut survey = through(0);
    survey.shows(&[], "works from here (host0:9093, host1:9093, host2:9093)");
    let voters = &mut survey.view(3).leader_response.as_mut().unwrap().voters;
    voters[1].log_end = 60;
    voters[1].last_caught_up -= 6_000;
    voters[2] = replica(key(2, 7), 50, 12_000);
    survey.shows(&["lag", "unreachable"], "no contact with voter 2 for 12 s");

    let mut survey = through(1);
    survey.shows(
        &["out-of-reach"],
        "cannot be reached at host0:9093: refused",
    );
    survey.view(3).leader_hint = Some(LeaderHint::default());
    survey.shows(&["no-leader"], "reached from here have no leader");
}

#[test]
fn voters_that_miss_each_other_are_not_behind_a_port_forward() {
    let through = |count: usize, silent_ms: i64| {
        let mut survey = Survey::healthy();
        for id in 0..count {
            let mut view = survey.view(id).clone();
            (view.leader_hint, view.leader_response) = (Some(LeaderHint::default()), None);
            for (other, voter) in view.voters.iter_mut().enumerate() {
                voter.silent_ms = (other != id).then_some(silent_ms);
            }
            survey.0.push(Answer {
                address: address_of(&(format!("given{id}"), 9093)),
                route: AnswerRoute::UserGiven,
                since_return_ms: None,
                view: Ok(view),
            });
        }
        for id in 0..3 {
            survey.stop(id);
            survey.0[id].route = AnswerRoute::Advertised;
        }
        survey
    };
    let (all, wrong) = (through(3, 6_000), "unreachable-endpoint");
    let checks = ["no-leader", wrong, wrong, wrong];
    all.shows(&checks, "recorded address host1:9093");
    all.shows(&checks, "host2:9093).\n");
    let (one, checks) = (
        through(1, 6_000),
        ["no-leader", "unreachable", "unreachable"],
    );
    one.shows(&checks, "cannot reach voter 1 at host1:9093, voter 2 at");
    one.shows(&checks, "host2:9093).\n");
    through(3, 100).shows(&["no-leader"], "normal behind a port-forward");
}

#[test]
fn lag_counts_after_five_seconds() {
    let mut survey = Survey::healthy();
    survey.replication().voters[1] = replica(key(1, 7), 60, 4_999);
    survey.shows(&[], "No problems");
    survey.replication().voters[1].last_caught_up -= 1;
    survey.shows(
        &["lag"],
        "Voter 1 lacks 40 records and last caught up 5 s ago",
    );
}

#[test]
fn restarted_voter_lags_until_its_own_first_fetch() {
    let mut survey = Survey::healthy();
    for (high_watermark, checks, text) in [
        (-1, &["lag"][..], "Voter 1 has not fetched"),
        (100, &[], "No problems"),
    ] {
        survey.view(1).local_status = Some(LocalStatus {
            is_recovering: false,
            high_watermark,
            ..recovering_view()
        });
        survey.shows(checks, text);
    }
}

#[test]
fn held_voter_gets_the_choice_of_a_log_once_its_voter_set_is_right() {
    let mut survey = Survey::healthy();
    let mut leader_view = LocalStatus {
        key: key(0, 7),
        role: RoleName::Leader,
        is_recovering: false,
        high_watermark: 100,
        ..recovering_view()
    };
    leader_view.report.held_voters = vec![NodeId(1)];
    survey.view(0).local_status = Some(leader_view);
    survey.shows(
        &["lag"],
        "Voter 1 has committed records that the leader lacks",
    );
    survey.shows(&["lag"], "move its __cluster_metadata-0 away");

    survey.view(1).voters.pop();
    survey.shows(&["stale-voter-set"], "Node 1 has the voters 0 (");
}

#[test]
fn other_directory_counts_only_if_it_fetched_last() {
    let mut survey = Survey::healthy();
    survey.replication().observers = vec![replica(key(1, 9), 100, 3_000)];
    survey.shows(&[], "No problems");
    survey.replication().observers = vec![replica(key(1, 9), 100, 300)];
    survey.shows(&["shared-id"], "Keep the voter");
    survey.replication().voters[1] = replica(key(1, 7), 60, 9_000);
    survey.shows(
        &["other-directory"],
        "--controller-directory-id=AAAAAAAAAAAAAAAAAAAABw",
    );
}

#[test]
fn contradicting_views_are_named() {
    let mut survey = Survey::healthy();
    survey.view(1).voters.pop();
    survey.shows(&["stale-voter-set"], "Node 1 has the voters 0 (");
    survey.view(1).leader_hint = Some(LeaderHint::default());
    survey.view(2).voters[1].silent_ms = Some(6_000);
    let checks = ["other-leader", "stale-voter-set", "broken-link"];
    survey.shows(
        &checks,
        "no leader in epoch 0, but the quorum has leader 0 in epoch 5",
    );
    survey.shows(&checks, "Voter 2 has had no response from voter 1 for 6 s");
}

fn recovering_view() -> LocalStatus {
    LocalStatus {
        loss_severity: kraftd_core::raft::LossSeverity::Lost,
        is_unproven: false,
        log_incarnation: 0,
        wall: kraftd_core::types::Timestamp(0),
        notes: Vec::new(),
        disk_overdue_ms: None,
        conflict: None,
        epoch_start_time: None,
        topics: None,
        members: None,
        report: Default::default(),
        readings: Default::default(),
        last_epoch: Epoch(0),
        cluster_id: "c".to_owned(),
        key: key(1, 7),
        role: RoleName::Follower,
        is_recovering: true,
        hint: LeaderHint::default(),
        high_watermark: -1,
        log_start: None,
        log_end: 0,
        voters: Vec::new(),
    }
}

#[test]
fn voter_that_recovers_or_waits_for_its_disk_is_named() {
    let mut survey = Survey::healthy();
    survey.view(1).local_status = Some(recovering_view());
    survey.shows(&["recovering"], "Node 1 is recovering");
    for (ms, check, text) in [
        (
            Some(7_000),
            "slow-disk",
            "The disk of node 1 has completed no write for 7 s.",
        ),
        (None, "recovering", "Node 1 is recovering"),
    ] {
        survey
            .view(1)
            .local_status
            .as_mut()
            .unwrap()
            .disk_overdue_ms = ms;
        survey.shows(&[check], text);
    }
    let mut stalled = Survey::healthy();
    stalled.view(0).local_status = survey.view(1).local_status.clone().map(|own| LocalStatus {
        key: key(0, 7),
        is_recovering: false,
        disk_overdue_ms: Some(3_000),
        ..own
    });
    stalled.shows(&["slow-disk"], "node 0 has completed no write");
    stalled.replication().voters[1] = replica(key(1, 7), 100, 9_000);
    let kinds = ["commits-stalled", "slow-disk", "lag"];
    stalled.shows(&kinds, "cannot commit without");
    survey.stop(0);
    let kinds = ["no-leader", "unreachable", "recovering"];
    survey.shows(&kinds, "Too few voters have an intact log");
    if let Some(own) = &mut survey.view(1).local_status {
        (own.key, own.is_recovering) = (key(1, 8), false);
    }
    let kinds = ["no-leader", "unreachable", "other-directory"];
    survey.shows(&kinds, "use `kraftd recover`");
    survey.shows(&kinds, "Only a quorum with a leader");
}

#[test]
fn voter_with_another_history_counts_as_stopped_until_the_choice() {
    let mut survey = Survey::healthy();
    survey.stop(0);
    survey.view(2).local_status = Some(LocalStatus {
        key: key(2, 7),
        is_recovering: false,
        ..recovering_view()
    });
    let view = |kept, reach| LocalStatus {
        conflict: Some(HistoryConflict {
            kept,
            halt_scope: reach,
            epoch: Epoch(5),
            found: kraftd_core::types::Timestamp(0),
            sides: [NodeId(1), NodeId(2)],
        }),
        ..recovering_view()
    };
    survey.view(1).local_status = Some(view(None, HaltScope::Voter));
    let kinds = ["no-leader", "unreachable", "two-histories"];
    survey.shows(&kinds, "conflicting metadata log does not vote");
    survey.view(1).local_status = Some(view(Some(NodeId(2)), HaltScope::Quorum));
    let kinds = ["no-leader", "unreachable", "recovering"];
    survey.shows(&kinds, "Too few voters have an intact log");
}

#[test]
fn advice_does_not_change_the_exit_code() {
    let survey = Survey::healthy();
    let quorum = Quorum::new(&survey.0);

    let mut with_ghost = Survey::healthy();
    with_ghost.view(0).registered_controllers = [(NodeId(4), address_of(&endpoint(4)))].into();
    let mut findings = compare_controllers(&Quorum::new(&with_ghost.0), None);
    assert_eq!(findings[0].check, Check::GhostRegistration);
    assert_eq!(exit_code(&quorum, &findings), 0);

    // Beside a problem, advice must not turn "unknown" into "problems" either.
    for (check, code) in [(Check::OutOfReach, 3), (Check::Lag, 2)] {
        findings.push(Finding {
            check,
            severity: kraftd_diagnosis::Severity::Degraded,
            ..findings[0].clone()
        });
        assert_eq!(exit_code(&quorum, &findings), code);
        findings.pop();
    }
}

#[test]
fn ghost_gets_the_remedy_of_its_metadata_version() {
    let mut survey = Survey::healthy();
    survey.view(0).registered_controllers = [(NodeId(4), address_of(&endpoint(4)))].into();
    survey.shows(&["ghost-registration"], "cannot be removed");
    survey.view(0).feature_levels = [("metadata.version".to_owned(), 33)].into();
    survey.shows(
        &["ghost-registration"],
        "kafka-cluster.sh unregister-controller",
    );
    survey.view(0).leader_response = None;
    survey.shows(
        &["no-leader", "ghost-registration"],
        "Run this command again once",
    );
}

#[test]
fn format_is_advised_only_for_a_quorum_of_its_own() {
    for (only_voter, words) in [(1, "format it with"), (0, "stop the leader instead")] {
        let mut survey = Survey::healthy();
        let voters = &mut survey.view(1).voters;
        voters.retain(|voter| voter.key.id == NodeId(only_voter));
        survey.shows(&["stale-voter-set"], words);
    }
}

#[test]
fn json_keys_are_documented() {
    let mut survey = Survey::healthy();
    survey.stop(2);
    let quorum = Quorum::new(&survey.0);
    let report = print::json(
        &quorum,
        &compare_controllers(&quorum, None),
        Bootstrap::Variable,
        NOW,
    );
    let rows = ["controllers", "observers", "findings"].map(|key| &report[key][0]);
    let mut sections = crate::cli::help::JSON.split("\n\n");
    let help = sections.find(|section| section.starts_with("kraftd quorum --json"));
    let words = Vec::from_iter(
        help.unwrap()
            .split(|letter: char| !letter.is_alphanumeric()),
    );
    for object in rows.into_iter().chain([&report]) {
        for key in object.as_object().unwrap().keys() {
            assert!(words.contains(&key.as_str()), "{key}");
        }
    }
}

#[test]
fn timeout_needs_a_unit_and_a_limit() {
    assert_eq!(parse_timeout("500ms").unwrap(), Duration::from_millis(500));
    for wrong in ["3", "0s", "-1s", "2h", ""] {
        assert!(parse_timeout(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn voter_that_leads_only_itself_is_not_the_quorum_unless_it_has_jumped() {
    for (epoch, leader) in [(9, 0), (20_000, 2)] {
        let mut survey = Survey::healthy();
        let replication = survey.view(0).leader_response.clone();
        let alone = survey.view(2);
        alone.voters.drain(..2);
        alone.leader_response = replication;
        let hint = alone.leader_hint.as_mut().unwrap();
        (hint.epoch.0, hint.leader) = (epoch, Some(NodeId(2)));
        assert_eq!(
            Quorum::new(&survey.0).leader().unwrap().id,
            Some(NodeId(leader))
        );
    }
}

#[test]
fn sole_voter_is_the_quorum_if_the_others_follow_it_or_have_no_broker() {
    let mut survey = Survey::healthy();
    survey.view(0).voters.truncate(1);
    let observers = std::mem::take(&mut survey.replication().observers);
    assert_eq!(Quorum::new(&survey.0).leader().unwrap().id, Some(NodeId(0)));
    survey.view(1).leader_response = survey.view(0).leader_response.clone();
    assert_eq!(Quorum::new(&survey.0).leader().unwrap().id, Some(NodeId(1)));
    survey.replication().observers = observers;
    assert_eq!(Quorum::new(&survey.0).leader().unwrap().id, Some(NodeId(0)));
}

#[test]
fn other_topics_count_only_at_one_offset() {
    use kraftd_core::types::{Offset, report::TopicDigest};
    for (from, checks) in [(91, &[][..]), (90, &["other-metadata"])] {
        let mut survey = Survey::healthy();
        for (id, sum, from, to) in [(0, 5, 10, 90), (1, 5, 20, 90), (2, 6, from, 100)] {
            let mut own = LocalStatus {
                key: key(id, 7),
                is_recovering: false,
                high_watermark: 100,
                ..recovering_view()
            };
            own.report.topics = Some(TopicDigest {
                sum,
                from: Offset(from),
                to: Offset(to),
            });
            survey.view(id as usize).local_status = Some(own);
        }
        survey.shows(
            checks,
            checks.first().map_or(
                "No problems",
                |_| "Voter 2 and node 0 have different topics",
            ),
        );
    }
}

#[test]
fn voters_of_other_clusters_are_not_told_to_start() {
    let mut survey = Survey::healthy();
    survey.view(0).leader_response = None;
    for id in [1, 2] {
        survey.view(id).cluster_id = Some(format!("own{id}"));
    }
    survey.shows(
        &["no-leader", "unreachable", "unreachable"],
        "Enough processes are running",
    );
}

#[test]
fn nearly_full_volume_of_a_controller_is_a_problem() {
    use kraftd_core::types::{Timestamp, report::Volume};
    use kraftd_diagnosis::{Counts, Scope, Subject, Timeline, diagnose};
    for (total, free, is_full) in [(100, 50, false), (100, 5, true), (1 << 40, 1 << 34, false)] {
        let (mut survey, mut own) = (Survey::healthy(), recovering_view());
        own.report.volume = Some(Volume { total, free });
        survey.view(1).local_status = Some(own);
        let verdict = diagnose(
            &Subject {
                counts: &Counts::default(),
                timeline: &Timeline::default(),
                facts: &ClusterFacts::new(survey.0, None),
                now: Timestamp(NOW),
                as_of: Timestamp(NOW),
                scope: Scope::Cluster,
                lists_all: false,
            },
            &Default::default(),
        );
        assert_eq!(
            verdict
                .problems()
                .any(|found| found.check == Check::ControllerDisk),
            is_full
        );
    }
}
