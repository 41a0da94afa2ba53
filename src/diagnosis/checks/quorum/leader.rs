//! Reports why the quorum has no leader, or why its leader cannot commit.

use kraftd_common::reason::PortSymptom;
use kraftd_core::node::Status;
use kraftd_core::types::conflict::HistoryConflict;
use kraftd_core::types::format::{count, list};
use kraftd_core::types::{Offset, majority};

use super::reachability::{
    TOLERATED_DELAY_MS, advice_for_wrong_process, is_unreachable_from_all_peers, port_symptom,
};
use super::voters::{other_directory_finding, recovering_finding};
use crate::checks::histories::{self, ConflictSide};
use crate::facts::members::{Controller, Quorum};
use crate::facts::since::Since;
use crate::facts::voter::VoterFacts;
use crate::{Check, Finding, health};

/// Reports that a voter has halted because of conflicting metadata logs, and waits for the operator
/// to choose which log to keep.
pub(super) fn conflicting_logs_finding(quorum: &Quorum<'_>) -> Option<Finding> {
    let statuses = || {
        quorum
            .views
            .iter()
            .filter_map(|(_, view)| view.local_status.as_ref())
    };
    let halted_status =
        statuses().find(|status| status.conflict.is_some_and(HistoryConflict::awaits_choice))?;
    let halted_id = halted_status.key.id;
    let conflict = statuses().filter_map(|status| status.conflict).max()?;

    // Resolving a conflict raises the epoch to at least `least_jump`. If the leader has such an
    // epoch, the other voters have already continued without this node.
    let leader_epoch = quorum.leader().and_then(VoterFacts::epoch);
    let conflict_finding = if leader_epoch >= Some(conflict.epoch.least_jump().0) {
        let text = format!(
            "Node {halted_id} is still waiting for a choice between conflicting metadata logs."
        );
        let advice = "The quorum has continued without it. Restart it with the --keep-history of \
                      the other voters, or stop it and move its __cluster_metadata-0 away. The \
                      metadata that only this node has is then lost.";
        Finding::new(Check::TwoHistories, text, advice)
    } else {
        histories::halted_quorum_finding(conflict, |id| {
            let status = statuses().find(|status| status.key.id == id)?;
            Some(ConflictSide {
                log_end: Offset(status.log_end),
                topic_count: status.topics,
            })
        })
    };

    Some(conflict_finding.about_controller(halted_id))
}

/// Reports that no controller responded as leader. Used by commands, which have only the
/// controllers' responses and no Raft state of their own.
pub(super) fn missing_leader_finding(quorum: &Quorum<'_>) -> Option<Finding> {
    let most_current_view = quorum
        .most_current_view()
        .filter(|view| view.leader_response.is_none())?;
    if most_current_view.denied_operations.contains(&"DESCRIBE") {
        let text = "The controllers deny DescribeQuorum.";
        let advice = "Use the credentials of a principal that has DESCRIBE on the cluster.";
        return Some(Finding::new(Check::Denied, text, advice));
    }

    if quorum.is_outside_network {
        return unreachable_majority_finding(quorum, most_current_view)
            .or_else(|| Some(leader_out_of_reach_finding(quorum, most_current_view)));
    }
    Some(leaderless_quorum_finding(quorum))
}

/// The finding for a new cluster that has not elected its first leader yet.
pub(super) fn first_election_finding(quorum: &Quorum<'_>) -> Finding {
    let voter_count = quorum.voters.len();
    let text = match voter_count {
        0 => {
            "This controller has just started with an empty log, and knows no voter yet.".to_owned()
        }
        _ => format!(
            "No leader responds yet. The controllers that respond have just started with empty \
             logs; an election needs {} of {}.",
            majority(voter_count),
            count(voter_count, "voter")
        ),
    };
    let advice = "In a new cluster, start the other voters. In an existing cluster, start them \
                  with their original metadata directories; do not format them.";
    Finding::new(Check::NoLeader, text, advice)
}

/// The finding for a running node that has no leader, but expects one within seconds.
pub(super) fn handover_finding(status: &Status) -> Finding {
    let text = if status.is_stopping {
        "This node is stopping, and has no leader any more."
    } else if status.last_progress.is_none() {
        "This node is starting, and has not found the leader yet."
    } else {
        "This node had a leader until a moment ago, and waits for the next one."
    };
    let advice = "That is normal for a few seconds when a controller stops or starts. Stop no \
                  other voter now.";
    Finding {
        since: Some(Since::exactly(status.leader_since)),
        ..Finding::new(Check::NoLeader, text, advice)
    }
}

/// The finding for a quorum without a leader. Its advice names what keeps the voters from electing
/// one.
pub(super) fn leaderless_quorum_finding(quorum: &Quorum<'_>) -> Finding {
    let voters = quorum
        .members
        .iter()
        .filter(|member| member.voter.is_some());
    let responding_voters = voters
        .clone()
        .filter(|member| member.view.is_some() || member.error.is_none());
    let responding_count = responding_voters.clone().count();
    let voter_count = quorum.voters.len();
    let majority_size = majority(voter_count);
    let text = match voter_count {
        0 => "No leader responds, and no controller reports the voter set.".to_owned(),
        _ => format!(
            "No leader responds. Responding voters: {responding_count} of {voter_count}; an \
             election needs {majority_size}."
        ),
    };

    // Count the voters that respond, but cannot take part in a normal election.
    let is_halted = |member: &&Controller<'_>| {
        let conflict = member
            .view
            .and_then(|view| view.local_status.as_ref()?.conflict);
        conflict.is_some_and(|conflict| conflict.kept.is_none())
    };
    let has_other_directory =
        |member: &&Controller<'_>| other_directory_finding(quorum, member).is_some();
    let recovering_count = responding_voters
        .clone()
        .filter_map(recovering_finding)
        .count();
    let halted_count = responding_voters.clone().filter(is_halted).count();
    let other_directory_count = responding_voters.filter(has_other_directory).count();

    // Count the missing voters at whose address a wrong process listens, and those whose port is
    // closed.
    let wrong_process_count = voters
        .clone()
        .filter_map(|member| advice_for_wrong_process(quorum, member))
        .count();
    let closed_port_count = voters
        .filter(|member| port_symptom(member) == Some(PortSymptom::Refuses))
        .count();

    let lacks_majority = responding_count < majority_size;
    let advice = if lacks_majority
        && wrong_process_count > 0
        && responding_count + wrong_process_count >= majority_size
    {
        "Enough processes are running, but not as voters of this cluster: see the other findings."
    } else if lacks_majority && responding_count + closed_port_count == voter_count {
        "Start the missing voters with their original metadata directories; do not format them. If \
         the disks of a majority are lost, see `kraftd help recover`."
    } else if lacks_majority {
        "Bring the missing voters back with their original metadata directories; do not format \
         them. If the disks of a majority are lost, see `kraftd help recover`."
    } else if responding_count - other_directory_count < majority_size {
        "Too few voters are running with their original metadata directories. Restart the others \
         with their original directories, or use `kraftd recover` with the directory of an intact \
         voter."
    } else if responding_count - halted_count < majority_size {
        "A voter with a conflicting metadata log does not vote. Start any missing voter, and keep \
         all logs."
    } else if responding_count - recovering_count < majority_size {
        "Too few voters have an intact log to elect a leader by themselves. Start any missing \
         voter, or follow the advice in the log of a voter that is recovering from a data loss."
    } else {
        "An election may be under way. If this lasts, the logs of the voters say why."
    };
    Finding::new(Check::NoLeader, text, advice)
}

/// Reports that the responding controllers cannot reach enough voters for an election. The evidence
/// comes from the controllers, so it holds even if this command runs behind a port-forward.
fn unreachable_majority_finding(
    quorum: &Quorum<'_>,
    most_current_view: &VoterFacts,
) -> Option<Finding> {
    let members = quorum.members.iter();
    let silent_members = members.filter(|member| is_unreachable_from_all_peers(quorum, member.id));
    let silent_voters = silent_members.filter_map(|member| {
        let address = member.voter.and(member.address.as_ref())?;
        Some(format!("voter {} at {address}", member.id))
    });
    let silent_voters = Vec::from_iter(silent_voters);

    let can_elect = quorum.voters.len() >= silent_voters.len() + majority(quorum.voters.len());
    if most_current_view.leader().is_some() || silent_voters.is_empty() || can_elect {
        return None;
    }

    let text = format!(
        "The controllers that respond have no leader, and cannot reach {}.",
        list(silent_voters)
    );
    let advice = "Start any missing voter with its original metadata directory. If the voter is \
                  running, check that it listens at that address, then check the network and the \
                  credentials.";
    Some(Finding::new(Check::NoLeader, text, advice))
}

/// Builds the finding for a command that runs behind a port-forward and has not reached the leader.
/// Only the response of another controller, `most_current_view`, can show whether a leader exists.
fn leader_out_of_reach_finding(quorum: &Quorum<'_>, most_current_view: &VoterFacts) -> Finding {
    let advice = "Run this command where the advertised addresses work, or add a port-forward to \
                  each controller to --bootstrap-controller.";

    let leader = quorum
        .members
        .iter()
        .find(|member| Some(member.id) == most_current_view.leader());
    let failure =
        leader.and_then(|member| Some((member.address.as_ref()?, member.error.as_ref()?)));

    let (check, text) = match (most_current_view.leader(), failure) {
        (Some(id), Some((address, error))) => (
            Check::OutOfReach,
            format!(
                "Node {id} is reported as the leader, but cannot be reached at {address}: {error}."
            ),
        ),
        (None, _) if most_current_view.leader_hint.is_some() => (
            Check::NoLeader,
            "The controllers that can be reached from here have no leader.".to_owned(),
        ),
        _ => (
            Check::OutOfReach,
            "The leader cannot be reached from here.".to_owned(),
        ),
    };
    Finding::new(check, text, advice)
}

/// Reports that the quorum cannot commit: the leader's disk write is overdue, and the other voters
/// that fetch are not a majority.
pub(super) fn leader_disk_stall_finding(quorum: &Quorum<'_>) -> Option<Finding> {
    let leader_status = quorum.leader()?.local_status.as_ref()?;
    let overdue_ms = leader_status.disk_overdue_ms?;

    let other_members = quorum
        .members
        .iter()
        .filter(|member| member.id != leader_status.key.id);
    let fetch_ages =
        other_members.filter_map(|member| member.voter.and(member.progress)?.fetch_age_ms);
    let fetching_count = fetch_ages
        .filter(|age_ms| *age_ms < TOLERATED_DELAY_MS)
        .count();

    let disk_sentence =
        health::slow_disk_sentence(format_args!("node {}", leader_status.key.id), overdue_ms);
    let text = format!("The quorum cannot commit without its leader. {disk_sentence}");
    let advice = "Check that disk, and start any missing voter.";
    (fetching_count < majority(quorum.voters.len()))
        .then(|| Finding::new(Check::CommitsStalled, text, advice))
}
