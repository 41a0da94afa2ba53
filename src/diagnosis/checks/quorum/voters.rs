//! The findings about individual controllers, each with its remedy.

use kraftd_core::raft::VoterView;
use kraftd_core::types::format::{list, span};
use kraftd_core::types::ids::base64url;
use kraftd_core::types::{ReplicaKey, counted};

use super::reachability::{
    TOLERATED_DELAY_MS, address_for_kafka_tools, is_fetching, is_running, is_silent,
    reported_silence_finding, unreachable_member_finding, wrong_address_finding,
    wrong_advertised_address_finding,
};
use crate::checks::histories::{self, DISCARD_ADVICE, KEEP_ADVICE};
use crate::facts::credentials::VoterCredentials;
use crate::facts::members::{Controller, Quorum};
use crate::facts::phase::NodePhase;
use crate::facts::voter::VoterFacts;
use crate::remedies::Action;
use crate::{Check, Finding, health};

/// The warning for a voter that lags, starts or stops: the quorum may have no other voter to spare.
const KEEP_OTHER_VOTERS_WARNING: &str = "Stop no other voter now.";

/// Creates a finding whose advice starts with [`KEEP_OTHER_VOTERS_WARNING`].
fn finding_with_warning(check: Check, text: String, advice: &str) -> Finding {
    let mut finding = Finding::new(check, text, advice);
    finding.advice.set_precaution(KEEP_OTHER_VOTERS_WARNING);
    finding
}

/// Returns all findings about one controller.
pub(super) fn member_findings(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> impl Iterator<Item = Finding> + use<> {
    // Report only the first reason why a voter does not replicate.
    let replication_finding = log_conflict_finding(member, !quorum.java_voters().is_empty())
        .or_else(|| other_directory_finding(quorum, member))
        .or_else(|| slow_disk_finding(member))
        .or_else(|| recovering_finding(member))
        .or_else(|| held_voter_finding(quorum, member))
        .or_else(|| not_following_finding(quorum, member))
        .or_else(|| not_voting_finding(quorum, member));

    // Behind a port-forward, a failed query proves nothing. And a running node does not query
    // non-voters at all. In both cases, rely on what the other controllers report about this
    // member.
    let cannot_query =
        quorum.is_outside_network || (quorum.is_from_running_node() && member.voter.is_none());
    let reachability_finding = if cannot_query {
        wrong_address_finding(quorum, member).or_else(|| reported_silence_finding(quorum, member))
    } else {
        unreachable_member_finding(quorum, member)
            .or_else(|| wrong_advertised_address_finding(quorum, member))
    };

    let findings = [
        reachability_finding,
        replication_finding,
        stale_voter_set_finding(quorum, member),
        differing_topics_finding(quorum, member),
        broken_link_finding(quorum, member),
        shared_id_finding(quorum, member),
    ];
    let id = member.id;
    findings.into_iter().flatten().map(move |finding| Finding {
        controller: finding.controller.or(Some(id)),
        ..finding
    })
}

/// Reports a controller that does not follow the leader. If the controller is starting, the other
/// voters may still report the lag or silence of its previous process. The finding then says only
/// that the start has not finished.
fn not_following_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let lag_or_leader_finding =
        other_leader_finding(quorum, member).or_else(|| lag_finding(quorum, member));

    let state = match member.phase {
        NodePhase::Starting
            if lag_or_leader_finding.is_some()
                || is_running_but_not_reconnected(quorum, member) =>
        {
            "has just started or reconnected, and has not fully joined the quorum yet"
        }
        NodePhase::Stopping => "is stopping",
        _ => return lag_or_leader_finding,
    };

    let noun = member.voter.map_or("Controller", |_| "Voter");
    let text = format!("{noun} {} {state}.", member.id);
    let advice = "This takes a few seconds.";
    Some(finding_with_warning(Check::NotReady, text, advice))
}

/// Whether the member is running, but another voter has not reconnected to it yet.
fn is_running_but_not_reconnected(quorum: &Quorum<'_>, member: &Controller<'_>) -> bool {
    let mut entries = quorum.views.iter().flat_map(|(_, view)| &view.voters);
    is_running(quorum, member) && entries.any(|entry| entry.key.id == member.id && is_silent(entry))
}

/// Reports a voter that has halted because its metadata log conflicts with the leader's.
fn log_conflict_finding(member: &Controller<'_>, has_java_voter: bool) -> Option<Finding> {
    let status = member.view?.local_status.as_ref()?;
    histories::halted_voter_finding(status.conflict?, member.id, status.topics, has_java_voter)
}

/// Reports a running voter that the leader holds. A kraftd voter usually halts instead, but a Java
/// voter keeps fetching after its restart.
fn held_voter_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let leader_report = &quorum.leader()?.local_status.as_ref()?.report;
    if !leader_report.held_voters.contains(&member.id) || !is_running(quorum, member) {
        return None;
    }

    // The voter set must be corrected first, or the voter would form a quorum of its own again.
    if stale_voter_set_finding(quorum, member).is_some() {
        return None;
    }

    let text = format!(
        "Voter {} has committed records that the leader lacks. The leader sends it nothing, so \
         that it keeps them.",
        member.id
    );
    let advice = format!("{KEEP_ADVICE} {DISCARD_ADVICE}");
    Some(finding_with_warning(Check::Lag, text, &advice))
}

/// Reports a controller that has responded, but that the leader does not list as a voter. A
/// response is required because fetches alone may come from a former combined node that is now only
/// a broker.
fn not_voting_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    if member.voter.is_some() || member.view.is_none() || quorum.leader().is_none() {
        return None;
    }

    let id = member.id;
    let text = format!(
        "Controller {id} runs as an observer: it does not vote, so the quorum still has {}.",
        counted(quorum.voters.len(), "voter")
    );
    let advice = if quorum.is_dynamic()? {
        "If it should vote, add it: see docs/guide/voters.md#add-a-voter. If you have removed it \
         from the voters, stop it."
    } else {
        "A static quorum has only the voters of controller.quorum.voters: see \
         docs/guide/voters.md#grow-a-static-quorum. If it should not vote, stop it."
    };
    Some(Finding::new(Check::ControllerNotVoting, text, advice))
}

/// Reports a second process that fetches with the node id of this voter.
fn shared_id_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let voter = member.voter?.key;

    // A voter that has just restarted with another directory appears twice at the leader, but is
    // one process.
    let status = member.view.and_then(|view| view.local_status.as_ref());
    if status.is_some_and(|status| !voter.names(status.key)) {
        return None;
    }
    let progress = member.progress.filter(is_fetching)?;
    let id = progress.key.id;
    let duplicate_observer = quorum
        .observers
        .iter()
        .find(|other| other.key.id == id && !progress.key.names(other.key) && is_fetching(other))?;

    let text = format!(
        "Two processes have node.id {id}: the voter, and a broker or another controller with \
         directory id {}.",
        base64url(duplicate_observer.key.directory)
    );
    let advice = "Keep the voter running. Brokers and controllers need different ids: replace the \
                  other process with one that has an unused id. If that process is a broker, \
                  reassign its replicas first.";
    Some(Finding::new(Check::SharedId, text, advice).about_controller(id))
}

/// Reports a node that has the id of a voter but another directory id, and so does not vote.
pub(super) fn other_directory_finding(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> Option<Finding> {
    let voter = member.voter?.key;
    if shared_id_finding(quorum, member).is_some() {
        return None;
    }

    // A kraftd node reports its own directory id. For any other node, look for its id among the
    // leader's observers. The leader keeps listing an old directory as an observer for five
    // minutes, so only an observer that has fetched more recently than the voter counts.
    let reported_key = member
        .view
        .and_then(|view| Some(view.local_status.as_ref()?.key));
    let voter_fetch_age_ms = member.progress.and_then(|progress| progress.fetch_age_ms);
    let newer_observers = quorum.observers.iter().filter(|observer| {
        reported_key.is_none()
            && (voter_fetch_age_ms.is_none() || observer.fetch_age_ms < voter_fetch_age_ms)
    });
    let mut keys = reported_key
        .into_iter()
        .chain(newer_observers.map(|observer| observer.key));
    let running_key = keys.find(|key| key.id == voter.id && !voter.names(*key))?;

    let text = format!(
        "Node {} runs with directory id {}, but the voter has directory id {}: it does not vote.",
        voter.id,
        base64url(running_key.directory),
        base64url(voter.directory)
    );

    // A node that was formatted as its own single-voter quorum never catches up, so the leader
    // would refuse to add it as a voter.
    let is_standalone = member
        .view
        .is_some_and(|view| matches!(&view.voters[..], [only] if only.key == running_key));
    if is_standalone {
        let advice = "Start it with the voter's original directory. If that is lost, follow the \
            advice for `stale-voter-set`.";
        return Some(Finding::new(Check::OtherDirectory, text, advice));
    }

    // Suggest replacing the voter only if there is a leader, which proves that the voter set is
    // current and that the other voters form a majority.
    if quorum.leader().is_none() {
        let advice = "Start it with the voter's original directory. Only a quorum with a leader \
            can replace a voter.";
        return Some(Finding::new(Check::OtherDirectory, text, advice));
    }

    let advice = "Start it with the voter's original directory. If that is lost, replace the voter \
                  while the quorum has a leader:";
    let replacement = Action::ReplaceVoter(address_for_kafka_tools(quorum), voter);
    Some(Finding::new(Check::OtherDirectory, text, advice).suggesting([replacement]))
}

fn slow_disk_finding(member: &Controller<'_>) -> Option<Finding> {
    let overdue_ms = member.view?.local_status.as_ref()?.disk_overdue_ms?;
    let text = health::slow_disk_sentence(format_args!("node {}", member.id), overdue_ms);
    Some(Finding::new(
        Check::SlowDisk,
        text,
        health::CHECK_DISK_ADVICE,
    ))
}

pub(super) fn recovering_finding(member: &Controller<'_>) -> Option<Finding> {
    let status = member.view?.local_status.as_ref()?;
    let text = format!(
        "Node {} is recovering: its metadata directory is new, restored or damaged, or the quorum \
         has moved.",
        member.id
    );
    let advice = "Keep all other voters running. Its log shows what it is waiting for.";
    status
        .is_recovering
        .then(|| Finding::new(Check::Recovering, text, advice))
}

/// Reports a controller that disagrees with the quorum's leader about the leader or the epoch.
fn other_leader_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let leader_and_epoch = |view: &VoterFacts| {
        Some(match (view.leader(), view.epoch()?) {
            (Some(leader), epoch) => format!("leader {leader} in epoch {epoch}"),
            (None, epoch) => format!("no leader in epoch {epoch}"),
        })
    };
    let member_state = leader_and_epoch(member.view?)?;
    let quorum_state = leader_and_epoch(quorum.leader()?)?;

    let text = format!(
        "Node {} has {member_state}, but the quorum has {quorum_state}.",
        member.id
    );
    let advice = "This is normal during an election. If it lasts, check the network between both \
                  nodes, that both list the same voters, and that only one node was formatted with \
                  --standalone.";
    (member_state != quorum_state).then(|| Finding::new(Check::OtherLeader, text, advice))
}

/// Reports a running voter that is behind the leader.
fn lag_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let progress = member.voter.and(member.progress)?;
    if !is_running(quorum, member) {
        return None;
    }

    // After a quick restart, the lag that the leader reports can belong to the voter's previous
    // process. A kraftd follower without a high watermark has not fetched since its start, whatever
    // the leader reports.
    let status = member.view.and_then(|view| view.local_status.as_ref());
    let has_not_fetched = status
        .is_some_and(|status| status.high_watermark < 0 && !status.is_recovering)
        && quorum.leader().and_then(VoterFacts::leader) != Some(member.id);
    let lag = if has_not_fetched { None } else { progress.lag };

    let state = match (lag, progress.caught_up_age_ms) {
        (None, _) => "has not fetched records from this leader".to_owned(),
        (Some(lag @ 1..), None) => {
            format!("lacks {} and has not caught up yet", counted(lag, "record"))
        }
        (Some(lag), Some(ms @ TOLERATED_DELAY_MS..)) => {
            format!(
                "lacks {} and last caught up {} ago",
                counted(lag, "record"),
                span(ms)
            )
        }
        _ => return None,
    };

    let text = format!("Voter {} {state}.", member.id);
    let advice = "If the lag does not shrink, check the log of this node, its disk, and its \
                  connection to the leader.";
    Some(finding_with_warning(Check::Lag, text, advice))
}

/// Reports a controller whose voter set differs from the quorum's.
fn stale_voter_set_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let member_voters = &member.view?.voters;
    let is_same_replica = |a: ReplicaKey, b: ReplicaKey| a.names(b) || b.names(a);
    let is_in_quorum = |voter: &VoterView| {
        quorum
            .voters
            .iter()
            .any(|quorum_voter| is_same_replica(quorum_voter.key, voter.key))
    };
    let has_same_voters =
        member_voters.len() == quorum.voters.len() && member_voters.iter().all(is_in_quorum);
    if member_voters.is_empty() || has_same_voters {
        return None;
    }

    let id = member.id;
    let quorum_voters = format_voters(quorum.voters);
    let text = format!(
        "Node {id} has the voters {}, but the quorum has {quorum_voters}.",
        format_voters(member_voters)
    );

    let has_static_voters = member_voters
        .iter()
        .all(|voter| voter.key.directory.is_nil());
    // The only voter must be this node itself: a lagging node may still list just the cluster's
    // first voter.
    let is_standalone = matches!(&member_voters[..], [only] if only.key.id == id);
    let advice = if has_static_voters {
        "Set the same controller.quorum.voters, with all voters, on all nodes. Restart the changed \
         ones, and run this command again: a node that has been leader on its own has a \
         conflicting metadata log."
    } else if is_standalone {
        "The node gets the voter set from the leader: list the current voters in its \
         controller.quorum.bootstrap.servers. If it was formatted as a quorum of its own, compare \
         the logs with `kraftd diff DIR DIR`. If this node has the topics of the brokers, stop the \
         other controllers instead. Otherwise discard its metadata: move its directory away, and \
         format it with --no-initial-controllers."
    } else {
        "The node gets the voter set from the leader: list the current voters in its \
         controller.quorum.bootstrap.servers. If the leader was formatted with --standalone by \
         mistake, stop the leader instead. `kraftd diff DIR DIR` shows which log has the topics."
    };
    Some(Finding::new(Check::StaleVoterSet, text, advice))
}

/// Formats the ids of the voters, each with its directory id if it has one.
fn format_voters(voters: &[VoterView]) -> String {
    list(voters.iter().map(|voter| {
        if voter.key.directory.is_nil() {
            voter.key.id.to_string()
        } else {
            format!("{} ({})", voter.key.id, base64url(voter.key.directory))
        }
    }))
}

/// Reports a voter whose topics differ from another controller's at the same metadata offset, if
/// more controllers disagree with the voter than agree with it.
fn differing_topics_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let status = member.voter.and(member.view)?.local_status.as_ref()?;
    let digest = status.report.topics?;
    let other_statuses = quorum
        .local_statuses()
        .filter(|view| view.key.id != member.id);
    let other_digests = other_statuses.filter_map(|view| Some((view.key.id, view.report.topics?)));

    let differing_ids = Vec::from_iter(
        other_digests
            .clone()
            .filter(|(_, other_digest)| digest.contradicts(*other_digest))
            .map(|(id, _)| id),
    );
    let agreeing_count = other_digests
        .filter(|(_, other_digest)| digest.sum == other_digest.sum)
        .count();

    let text = format!(
        "Voter {} and node {} have different topics at the same metadata offset.",
        member.id,
        differing_ids.first()?
    );
    let advice = "A failover can change the topics of the cluster. Do not restart any broker or \
                  wipe any directory: the majority may have the wrong metadata. `kraftd diff DIR \
                  DIR` compares the metadata of two voters, or that of a voter and a broker.";
    (differing_ids.len() > agreeing_count).then(|| Finding::new(Check::OtherMetadata, text, advice))
}

/// Reports a running voter that gets no response from another running voter. Without this check,
/// the broken connection would go unnoticed until the next election.
fn broken_link_finding(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let is_running_peer = |id| {
        let mut members = quorum.members.iter();
        // A voter with a wrong address gets the finding `unreachable-endpoint` instead.
        members.any(|other| {
            other.id == id
                && other.phase != NodePhase::Starting
                && is_running(quorum, other)
                && wrong_address_finding(quorum, other).is_none()
        })
    };
    let voters = member.voter.and(member.view)?.voters.iter();
    let mut peers =
        voters.filter(|voter| voter.key.id != member.id && is_running_peer(voter.key.id));

    // `credentials-outdated` names the voter that needs the fix. The guess below would blame the
    // first voter that has got the new credentials.
    let is_explained = |id| VoterCredentials::of(quorum).explains_broken_link(member.id, id);
    let silent_peer = peers
        .clone()
        .find(|peer| is_silent(peer) && !is_explained(peer.key.id))?;

    // If this member reaches a third voter, blame the silent peer. If it reaches none, blame the
    // member itself.
    let suspect_id = if peers.all(is_silent) {
        member.id
    } else {
        silent_peer.key.id
    };

    let text = format!(
        "Voter {} has had no response from voter {} for {}, although both are running.",
        member.id,
        silent_peer.key.id,
        span(silent_peer.silent_ms?.unsigned_abs())
    );
    let advice = "The log of the voter that gets no response has the address and the error: check \
                  host names, firewalls, certificates and credentials.";
    Some(Finding::new(Check::BrokenLink, text, advice).about_controller(suspect_id))
}
