//! Why the quorum has no leader, or none that commits.

use kraftd_common::reason::PortSymptom;
use kraftd_core::node::Status;
use kraftd_core::types::conflict::HistoryConflict;
use kraftd_core::types::format::{count, list};
use kraftd_core::types::{Offset, majority};

use super::voters::{
    TOLERATED_DELAY_MS, advice_for_wrong_process, is_silent_for_all, other_directory_finding,
    port_symptom, recovering_finding,
};
use crate::checks::histories::{self, ConflictSide};
use crate::facts::members::{Controller, Quorum};
use crate::facts::since::Since;
use crate::facts::voter::VoterFacts;
use crate::{Check, Finding, health};

/// Reports conflicting metadata logs for which a voter waits for the operator's choice.
pub(super) fn conflicting_logs_finding(quorum: &Quorum<'_>) -> Option<Finding> {
    let statuses = || {
        quorum
            .views
            .iter()
            .filter_map(|(_, view)| view.local_status.as_ref())
    };
    let awaiting_choice =
        statuses().find(|status| status.conflict.is_some_and(HistoryConflict::awaits_choice))?;
    let halted_id = awaiting_choice.key.id;
    let conflict = statuses().filter_map(|status| status.conflict).max()?;

    // If the leader's epoch has jumped past that of the conflict, the other voters have already
    // gone on.
    let leader_epoch = quorum.leader().and_then(VoterFacts::epoch);
    let conflict_finding = if leader_epoch >= Some(conflict.epoch.least_jump().0) {
        let text = format!(
            "Node {halted_id} is still waiting for a choice between conflicting metadata logs."
        );
        let advice = "The quorum has continued without it. Restart it with the --keep-history of \
                      the other voters, or stop it and move its __cluster_metadata-0 away. The \
                      metadata that only this node has is then lost.";
        Finding::degraded_or_advice(Check::TwoHistories, text, advice)
    } else {
        histories::halted_quorum_finding(conflict, |id| {
            let status = statuses().find(|status| status.key.id == id)?;
            Some(ConflictSide {
                log_end: Offset(status.log_end),
                topics: status.topics,
            })
        })
    };

    Some(Finding {
        controller: Some(halted_id.0),
        ..conflict_finding
    })
}

/// Reports that no controller responded as leader. This is for a command, which has only the
/// controllers' responses.
pub(super) fn missing_leader_finding(quorum: &Quorum<'_>) -> Option<Finding> {
    let newest = quorum
        .most_current_view()
        .filter(|view| view.replication.is_none())?;
    if newest.denied.contains(&"DESCRIBE") {
        let text = "The controllers deny DescribeQuorum.".to_owned();
        let advice = "Use --command-config with a principal that has DESCRIBE on the cluster.";
        return Some(Finding::degraded_or_advice(Check::Denied, text, advice));
    }

    if quorum.is_outside_network {
        return unreachable_majority_finding(quorum, newest)
            .or_else(|| Some(leader_out_of_reach_finding(quorum, newest)));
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
    Finding::degraded_or_advice(Check::NoLeader, text, advice)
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
        ..Finding::degraded_or_advice(Check::NoLeader, text.to_owned(), advice)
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
    let responding = responding_voters.clone().count();
    let voter_count = quorum.voters.len();
    let needed = majority(voter_count);
    let text = match voter_count {
        0 => "No leader responds, and no controller reports the voter set.".to_owned(),
        _ => format!(
            "No leader responds. Responding voters: {responding} of {voter_count}; an election \
             needs {needed}."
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
    let in_recovery = responding_voters
        .clone()
        .filter_map(recovering_finding)
        .count();
    let halted = responding_voters.clone().filter(is_halted).count();
    let with_other_directory = responding_voters.filter(has_other_directory).count();

    // Count the missing voters by what their address has shown.
    let with_wrong_process = voters
        .clone()
        .filter_map(|member| advice_for_wrong_process(quorum, member))
        .count();
    let with_closed_port = voters
        .filter(|member| port_symptom(member) == Some(PortSymptom::Refuses))
        .count();

    let lacks_majority = responding < needed;
    let advice = if lacks_majority
        && with_wrong_process > 0
        && responding + with_wrong_process >= needed
    {
        "Enough processes are running, but not as voters of this cluster: see the other findings."
    } else if lacks_majority && responding + with_closed_port == voter_count {
        "Start the missing voters with their original metadata directories; do not format them. If \
         the disks of a majority are lost, see `kraftd help recover`."
    } else if lacks_majority {
        "Bring the missing voters back with their original metadata directories; do not format \
         them. If the disks of a majority are lost, see `kraftd help recover`."
    } else if responding - with_other_directory < needed {
        "Too few voters are running with their original metadata directories. Restart the others \
         with their original directories, or use `kraftd recover` with the directory of an intact \
         voter."
    } else if responding - halted < needed {
        "A voter with a conflicting metadata log does not vote. Start any missing voter, and keep \
         all logs."
    } else if responding - in_recovery < needed {
        "Too few voters have an intact log to elect a leader by themselves. Start any missing \
         voter, or follow the advice in the log of a voter that is recovering from a data loss."
    } else {
        "An election may be under way. If this lasts, the logs of the voters say why."
    };
    Finding::degraded_or_advice(Check::NoLeader, text, advice)
}

/// Reports that the controllers themselves cannot reach enough voters for an election. That holds
/// wherever this command runs.
fn unreachable_majority_finding(quorum: &Quorum<'_>, newest: &VoterFacts) -> Option<Finding> {
    let members = quorum.members.iter();
    let silent = members.filter(|member| is_silent_for_all(quorum, member.id));
    let silent_voters = silent.filter_map(|member| {
        let address = member.voter.and(member.address.as_ref())?;
        Some(format!("voter {} at {address}", member.id))
    });
    let silent_voters = Vec::from_iter(silent_voters);

    let can_elect = quorum.voters.len() >= silent_voters.len() + majority(quorum.voters.len());
    if newest.leader().is_some() || silent_voters.is_empty() || can_elect {
        return None;
    }

    let text = format!(
        "The controllers that respond have no leader, and cannot reach {}.",
        list(silent_voters)
    );
    let advice = "Start any missing voter with its original metadata directory. If the voter is \
                  running, check that it listens at that address, then check the network and the \
                  credentials.";
    Some(Finding::degraded_or_advice(Check::NoLeader, text, advice))
}

/// The finding for a command behind a port-forward that has not reached the leader. Only the view
/// of another controller can tell whether there is one.
fn leader_out_of_reach_finding(quorum: &Quorum<'_>, newest: &VoterFacts) -> Finding {
    let advice = "Run this command where the advertised addresses work, or add a port-forward to \
                  each controller to --bootstrap-controller.";

    let leader = quorum
        .members
        .iter()
        .find(|member| Some(member.id) == newest.leader());
    let failure =
        leader.and_then(|member| Some((member.address.as_ref()?, member.error.as_ref()?)));

    let (check, text) = match (newest.leader(), failure) {
        (Some(id), Some((address, error))) => (
            Check::OutOfReach,
            format!(
                "Node {id} is reported as the leader, but cannot be reached at {address}: {error}."
            ),
        ),
        (None, _) if newest.hint.is_some() => (
            Check::NoLeader,
            "The controllers that can be reached from here have no leader.".to_owned(),
        ),
        _ => (
            Check::OutOfReach,
            "The leader cannot be reached from here.".to_owned(),
        ),
    };
    Finding::degraded_or_advice(check, text, advice)
}

/// Reports that the quorum cannot commit: the leader's disk write is overdue, and the other voters
/// that fetch are not a majority.
pub(super) fn leader_disk_stall_finding(quorum: &Quorum<'_>) -> Option<Finding> {
    let leader_status = quorum.leader()?.local_status.as_ref()?;
    let overdue_ms = leader_status.disk_overdue_ms?;

    let others = quorum
        .members
        .iter()
        .filter(|member| member.id != leader_status.key.id);
    let fetch_ages = others.filter_map(|member| member.voter.and(member.progress)?.fetch_age_ms);
    let fetching_count = fetch_ages
        .filter(|age_ms| *age_ms < TOLERATED_DELAY_MS)
        .count();

    let disk_sentence =
        health::slow_disk_sentence(format_args!("node {}", leader_status.key.id), overdue_ms);
    let text = format!("The quorum cannot commit without its leader. {disk_sentence}");
    let advice = "Check that disk, and start any missing voter.";
    (fetching_count < majority(quorum.voters.len()))
        .then(|| Finding::degraded_or_advice(Check::CommitsStalled, text, advice))
}
