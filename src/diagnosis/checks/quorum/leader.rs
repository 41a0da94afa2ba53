//! Why the quorum has no leader, or none that commits.

use kraftd_common::reason::PortSymptom;
use kraftd_core::node::Status;
use kraftd_core::types::conflict::HistoryConflict;
use kraftd_core::types::format::{count, list};
use kraftd_core::types::{Offset, majority};

use super::voters::{
    DELAY_MS_MAX, finding, is_silent_for_all, other_directory, recovering, symptom, wrong_process,
};
use crate::checks::histories::{self, Side};
use crate::facts::members::{Controller, Quorum};
use crate::facts::since::Since;
use crate::facts::voter::VoterFacts;
use crate::{Check, Finding, health};

pub(super) fn two_histories(quorum: &Quorum<'_>) -> Option<Finding> {
    let views = || quorum.views.iter().filter_map(|(_, it)| it.own.as_ref());
    let frozen = views()
        .find(|view| view.conflict.is_some_and(HistoryConflict::awaits_choice))?
        .key
        .id;
    let split = views().filter_map(|it| it.conflict).max()?;
    let epoch = quorum.leader().and_then(VoterFacts::epoch);
    let found = if epoch >= Some(split.epoch.least_jump().0) {
        let what = format!(
            "Node {frozen} is still waiting for a choice between conflicting metadata logs."
        );
        let advice = "The quorum has continued without it. Restart it with the --keep-history of \
                      the other voters, or stop it and move its __cluster_metadata-0 away. The \
                      metadata that only this node has is then lost.";
        finding(Check::TwoHistories, what, advice)
    } else {
        histories::finding(split, |id| {
            let own = views().find(|it| it.key.id == id)?;
            Some(Side {
                log_end: Offset(own.log_end),
                topics: own.topics,
            })
        })
    };
    Some(Finding {
        controller: Some(frozen.0),
        ..found
    })
}

/// For a command, which has only the answers.
pub(super) fn missing_leader(quorum: &Quorum<'_>) -> Option<Finding> {
    let newest = quorum.newest().filter(|it| it.replication.is_none())?;
    if newest.denied.contains(&"DESCRIBE") {
        let what = "The controllers deny DescribeQuorum.".to_owned();
        let advice = "Use --command-config with a principal that has DESCRIBE on the cluster.";
        return Some(finding(Check::Denied, what, advice));
    }
    if quorum.is_outside {
        return cut_off(quorum, newest).or_else(|| Some(leader_from_outside(quorum, newest)));
    }
    Some(no_leader(quorum))
}

/// No voter of a new cluster has been elected yet.
pub(super) fn first_election(quorum: &Quorum<'_>) -> Finding {
    let voters = quorum.voters.len();
    let what = match voters {
        0 => {
            "This controller has just started with an empty log, and knows no voter yet.".to_owned()
        }
        _ => format!(
            "No leader responds yet. The controllers that respond have just started with empty \
             logs; an election needs {} of {}.",
            majority(voters),
            count(voters, "voter")
        ),
    };
    let advice = "In a new cluster, start the other voters. In an existing cluster, start them \
                  with their original metadata directories; do not format them.";
    finding(Check::NoLeader, what, advice)
}

/// This node expects a leader within seconds.
pub(super) fn handover(status: &Status) -> Finding {
    let what = if status.is_stopping {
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
        ..finding(Check::NoLeader, what.to_owned(), advice)
    }
}

pub(super) fn no_leader(quorum: &Quorum<'_>) -> Finding {
    let members = quorum.members.iter();
    let responding =
        members.filter(|it| it.voter.is_some() && (it.view.is_some() || it.error.is_none()));
    let recovering = responding.clone().filter_map(recovering).count();
    let has_stopped = |member: &&Controller<'_>| {
        let split = member.view.and_then(|view| view.own.as_ref()?.conflict);
        split.is_some_and(|split| split.kept.is_none())
    };
    let stopped = responding.clone().filter(has_stopped).count();
    let is_replaced = |it: &&Controller<'_>| other_directory(quorum, it).is_some();
    let replaced = responding.clone().filter(is_replaced).count();
    let (responding, voters) = (responding.count(), quorum.voters.len());
    let needed = majority(voters);
    let what = match voters {
        0 => "No leader responds, and no controller reports the voter set.".to_owned(),
        _ => format!(
            "No leader responds. Responding voters: {responding} of {voters}; an election needs \
             {needed}."
        ),
    };
    let wrong = quorum
        .members
        .iter()
        .filter_map(|member| member.voter.and_then(|_| wrong_process(quorum, member)))
        .count();
    let closed = quorum
        .members
        .iter()
        .filter(|member| member.voter.is_some() && symptom(member) == Some(PortSymptom::Refuses))
        .count();

    let lacks_majority = responding < needed;
    let advice = if lacks_majority && wrong > 0 && responding + wrong >= needed {
        "Enough processes are running, but not as voters of this cluster: see the other findings."
    } else if lacks_majority && responding + closed == voters {
        "Start the missing voters with their original metadata directories; do not format them. If \
         the disks of a majority are lost, see `kraftd help recover`."
    } else if lacks_majority {
        "Bring the missing voters back with their original metadata directories; do not format \
         them. If the disks of a majority are lost, see `kraftd help recover`."
    } else if responding - replaced < needed {
        "Too few voters are running with their original metadata directories. Restart the others \
         with their original directories, or use `kraftd recover` with the directory of an intact \
         voter."
    } else if responding - stopped < needed {
        "A voter with a conflicting metadata log does not vote. Start any missing voter, and keep \
         all logs."
    } else if responding - recovering < needed {
        "Too few voters have an intact log to elect a leader by themselves. Start any missing \
         voter, or follow the advice in the log of a voter that is recovering from a data loss."
    } else {
        "An election may be under way. If this lasts, the logs of the voters say why."
    };
    finding(Check::NoLeader, what, advice)
}

/// The controllers miss too many voters for an election, wherever this command runs.
fn cut_off(quorum: &Quorum<'_>, newest: &VoterFacts) -> Option<Finding> {
    let members = quorum.members.iter();
    let silent = members.filter(|member| is_silent_for_all(quorum, member.id));
    let places = silent.filter_map(|member| {
        let address = member.voter.and(member.address.as_ref())?;
        Some(format!("voter {} at {address}", member.id))
    });
    let (places, voters) = (Vec::from_iter(places), quorum.voters.len());
    if newest.leader().is_some() || places.is_empty() || voters >= places.len() + majority(voters) {
        return None;
    }
    let what = format!(
        "The controllers that respond have no leader, and cannot reach {}.",
        list(places)
    );
    let advice = "Start any missing voter with its original metadata directory. If the voter is \
                  running, check that it listens at that address, then check the network and the \
                  credentials.";
    Some(finding(Check::NoLeader, what, advice))
}

/// The leader did not respond, so only the view of another node can tell whether there is one.
fn leader_from_outside(quorum: &Quorum<'_>, newest: &VoterFacts) -> Finding {
    let advice = "Run this command where the advertised addresses work, or add a port-forward to \
                  each controller to --bootstrap-controller.";
    let leader = quorum
        .members
        .iter()
        .find(|it| Some(it.id) == newest.leader());
    let failure = leader.and_then(|it| Some((it.address.as_ref()?, it.error.as_ref()?)));
    let (check, what) = match (newest.leader(), failure) {
        (Some(id), Some((at, error))) => (
            Check::OutOfReach,
            format!("Node {id} is reported as the leader, but cannot be reached at {at}: {error}."),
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
    finding(check, what, advice)
}

/// The leader's write is overdue, and the other voters that fetch are no majority.
pub(super) fn waits_for_leaders_disk(quorum: &Quorum<'_>) -> Option<Finding> {
    let own = quorum.leader()?.own.as_ref()?;
    let ms = own.disk_overdue_ms?;
    let others = quorum.members.iter().filter(|it| it.id != own.key.id);
    let fetches = others.filter_map(|it| it.voter.and(it.progress)?.fetch_age_ms);
    let fetching = fetches.filter(|ms| *ms < DELAY_MS_MAX).count();
    let disk = health::slow_disk(format_args!("node {}", own.key.id), ms);
    let what = format!("The quorum cannot commit without its leader. {disk}");
    let advice = "Check that disk, and start any missing voter.";
    (fetching < majority(quorum.voters.len())).then(|| finding(Check::CommitsStalled, what, advice))
}
