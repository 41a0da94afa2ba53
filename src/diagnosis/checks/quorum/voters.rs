//! What is wrong with single controllers, each with its remedy.

use kraftd_common::reason::{CallStep, PortSymptom};
use kraftd_core::node::Status;
use kraftd_core::raft::VoterView;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::span;
use kraftd_core::types::ids::base64url;
use kraftd_core::types::{NodeId, ReplicaKey, counted};

use crate::checks::agreement;
use crate::checks::histories::{self};
use crate::facts::members::{Controller, Quorum};
use crate::facts::phase::NodePhase;
use crate::facts::voter::{Answer, VoterFacts, Way};
use crate::remedies::Action;
use crate::{Check, Finding, Severity, health};

/// A running replica fetches at least every 500 ms.
const FETCH_MS_MAX: u64 = 1_500;
/// Shorter lags and outages occur in a healthy quorum under load.
pub(super) const DELAY_MS_MAX: u64 = 5_000;
/// UnregisterController needs metadata.version 4.4-IV2.
const UNREGISTER_SINCE: i16 = 33;

/// The quorum has no voter to spare while one lags.
const KEEP_OTHER_VOTERS: &str = "Stop no other voter now.";

const AFTER_FATAL_FAULT: &str = "If its log ends with the Java controller's \"fatal fault\", \
    starting it can drop committed metadata: first read docs/recovery.md#java-voters.";

pub(super) fn finding(check: Check, text: String, advice: &str) -> Finding {
    let severity = match check.is_advice() {
        true => Severity::Advice,
        false => Severity::Degraded,
    };
    Finding::new(check, severity, text, advice)
}

pub(super) fn of_member(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> impl Iterator<Item = Finding> + use<> {
    // Report only the first reason why a voter does not replicate.
    let replication = other_history(member, !quorum.java_voters().is_empty())
        .or_else(|| other_directory(quorum, member))
        .or_else(|| slow_disk(member))
        .or_else(|| recovering(member))
        .or_else(|| progress(quorum, member))
        .or_else(|| not_voting(quorum, member));
    let contact = match quorum.is_outside || (quorum.is_watched() && member.voter.is_none()) {
        true => wrong_address(quorum, member).or_else(|| reported_silent(quorum, member)),
        false => unreachable(quorum, member).or_else(|| wrong_registration(quorum, member)),
    };
    let found = [
        contact,
        replication,
        stale_voters(quorum, member),
        other_metadata(quorum, member),
        broken_link(quorum, member),
        shared_id(quorum, member),
    ];
    let id = member.id.0;
    found.into_iter().flatten().map(move |found| Finding {
        controller: found.controller.or(Some(id)),
        ..found
    })
}

/// Whether a controller follows the leader. What the leader and the other voters know of a starting
/// one may be about its earlier process, so it only shows that the start has not ended.
fn progress(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let behind = other_leader(quorum, member).or_else(|| lag(quorum, member));

    let what = match member.phase {
        NodePhase::Starting if behind.is_some() || is_missed(quorum, member) => {
            "has just started or reconnected, and has not fully joined the quorum yet"
        }
        NodePhase::Stopping => "is stopping",
        _ => return behind,
    };
    let noun = member.voter.map_or("Controller", |_| "Voter");
    let advice = format!("{KEEP_OTHER_VOTERS} This takes a few seconds.");
    Some(Finding {
        warning: Some(KEEP_OTHER_VOTERS),
        ..finding(
            Check::NotReady,
            format!("{noun} {} {what}.", member.id),
            &advice,
        )
    })
}

/// Whether another voter has not reconnected to a running one yet.
fn is_missed(quorum: &Quorum<'_>, member: &Controller<'_>) -> bool {
    let mut entries = quorum.views.iter().flat_map(|(_, view)| &view.voters);
    runs(quorum, member) && entries.any(|entry| entry.key.id == member.id && is_silent(entry))
}

/// Whether the controller that reports this entry has long waited for that voter.
fn is_silent(entry: &VoterView) -> bool {
    entry.silent_ms.map(i64::unsigned_abs) >= Some(DELAY_MS_MAX)
}

fn other_history(member: &Controller<'_>, has_java: bool) -> Option<Finding> {
    let own = member.view?.own.as_ref()?;
    histories::stopped_voter(own.conflict?, member.id, own.topics, has_java)
}

/// The address for Kafka's tools: the leader's, if there is one.
pub(super) fn tool_address(quorum: &Quorum<'_>) -> String {
    let first = quorum.views.first();
    first.map(|it| it.0.to_string()).unwrap_or_default()
}

/// Whether a member runs. If it cannot be asked, its fetches at the leader show that, too.
fn runs(quorum: &Quorum<'_>, member: &Controller<'_>) -> bool {
    let fetch_ms = member.progress.and_then(|it| it.fetch_age_ms);
    member.view.is_some()
        || ((quorum.is_outside || member.error.is_none())
            && fetch_ms.is_some_and(|ms| ms <= FETCH_MS_MAX))
}

/// Whether each other controller that responds reports a lasting silence of this member.
pub(super) fn is_silent_for_all(quorum: &Quorum<'_>, id: NodeId) -> bool {
    let others = quorum.views.iter().filter(|(_, view)| view.id != Some(id));
    let entries = others.flat_map(|(_, view)| &view.voters);
    let silences = entries
        .filter(|entry| entry.key.id == id)
        .map(|entry| entry.silent_ms.map(i64::unsigned_abs));
    silences.min().flatten() >= Some(DELAY_MS_MAX)
}

/// A voter responds at a given address. A port-forward does not explain why the other controllers
/// miss it at its recorded one.
fn wrong_address(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let (id, voter) = (member.id, member.voter?);
    if !quorum.is_outside || !is_silent_for_all(quorum, id) {
        return None;
    }
    let (given, _) = quorum.views.iter().find(|(_, view)| view.id == Some(id))?;
    let (recorded, error) = (member.address.as_ref()?, member.error.as_ref()?);
    let what = format!(
        "Voter {id} responds at {given}, but not at its recorded address {recorded}: {error}. The \
         other controllers cannot reach it either."
    );
    let correction = match (voter.key.directory.is_nil(), quorum.leader()) {
        (true, _) => "correct controller.quorum.voters on all nodes",
        (false, Some(_)) => "correct its advertised.listeners and restart it",
        (false, None) => "see docs/guide/emergencies.md#all-addresses-changed",
    };
    let advice = format!(
        "Make it listen at the recorded address, or fix the network, its host name or the \
         credentials. If that address is wrong, {correction}."
    );
    Some(finding(Check::UnreachableEndpoint, what, &advice))
}

/// What the controllers report of a member that cannot be queried from outside.
fn reported_silent(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let is_known = quorum.leader().is_some() || member.silent_ms >= Some(DELAY_MS_MAX);
    if !is_known || runs(quorum, member) {
        return None;
    }
    let id = member.id;
    if member.voter.is_none() {
        let what = format!("Controller {id} is registered, but is not a voter and does not fetch.");
        return Some(ghost(quorum, id, what));
    }
    let what = match member.silent_ms.map(span) {
        Some(span) => format!("A controller has had no contact with voter {id} for {span}."),
        None => format!("Voter {id} has not fetched from this leader."),
    };
    Some(finding(Check::Unreachable, what, next_step(None)))
}

/// What the query of this member has shown of its port.
pub(super) fn symptom(member: &Controller<'_>) -> Option<PortSymptom> {
    member.answer?.failure()?.symptom
}

/// Only a port that refuses connections shows that a start is needed.
const fn next_step(symptom: Option<PortSymptom>) -> &'static str {
    match symptom {
        Some(PortSymptom::Refuses) => "Nothing listens on its port: start it.",
        Some(PortSymptom::Silent) => {
            "Check its log, disk and garbage collection. A proxy or a firewall can also accept \
             connections for a process that is gone."
        }
        Some(PortSymptom::Unreachable) => {
            "Check that its host is up, then DNS, the network and firewalls."
        }
        None => {
            "Check whether it is running. If so, read its log, and check its disk and its \
             connection to the other voters."
        }
    }
}

/// Adds the warning for a start to the finding of each missing voter that may run Java.
pub(super) fn warn_of_fatal_faults(
    quorum: &Quorum<'_>,
    own: Option<&Status>,
    findings: &mut [Finding],
) {
    for finding in findings {
        let mut members = quorum.members.iter();
        let Some(member) = members.find(|member| Some(member.id.0) == finding.controller) else {
            continue;
        };

        let may_have_ended = finding.check == Check::Unreachable
            && !quorum.is_outside
            && member.error.is_some()
            && wrong_process(quorum, member).is_none()
            && symptom(member) != Some(PortSymptom::Silent);
        if may_have_ended && may_run_java(quorum, own, member.id) {
            finding.advice += &format!(" {AFTER_FATAL_FAULT}");
            finding.warning = Some(AFTER_FATAL_FAULT);
        }
    }
}

fn may_run_java(quorum: &Quorum<'_>, own: Option<&Status>, id: NodeId) -> bool {
    let seen_as_kraftd = own.and_then(|status| status.is_kraftd.get(&id).copied());
    match seen_as_kraftd {
        Some(is_kraftd) => !is_kraftd,
        None if quorum.is_known_as_kraftd(id) => false,
        None => quorum.leader().is_none() || !quorum.java_voters().is_empty(),
    }
}

pub(super) fn unreachable(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let (id, error) = (member.id, member.error.as_ref()?);
    let at = member.address.as_ref().map(|it| format!(" at {it}"));
    let failure = format!("does not respond{}: {error}", at.unwrap_or_default());
    let fetch_ms = member.progress.and_then(|it| it.fetch_age_ms);
    if member.view.is_some() || fetch_ms.is_some_and(|ms| ms <= FETCH_MS_MAX) {
        let what = format!("Node {id} was running a moment ago, but {failure}.");
        let advice = "If it has stopped, start it. If it is running and the other controllers \
                      cannot connect either, correct its advertised.listeners (or \
                      controller.quorum.voters) and restart it.";
        // Its fetches can be those of a broker.
        let former = match member.voter.is_none() && member.view.is_none() {
            true => {
                " If it is a former combined node and now only a broker, delete its registration \
                 as a controller: see docs/guide/combined-nodes.md#move-without-downtime."
            }
            false => "",
        };
        let advice = format!("{advice}{former}");
        return Some(finding(Check::UnreachableEndpoint, what, &advice));
    }
    if member.voter.is_none() && !quorum.voters.is_empty() {
        let what = format!("Controller {id} is registered, but is not a voter and {failure}.");
        return Some(ghost(quorum, id, what));
    }
    let noun = member.voter.map_or("Controller", |_| "Voter");
    let silence = match member.silent_ms {
        Some(ms) => format!(" No contact for {}.", span(ms)),
        None => String::new(),
    };
    let what = format!("{noun} {id} {failure}.{silence}");
    if let Some(advice) = wrong_process(quorum, member) {
        return Some(finding(Check::Unreachable, what, advice));
    }

    Some(Finding {
        controller: Some(id.0),
        ..finding(Check::Unreachable, what, next_step(symptom(member)))
    })
}

/// The advice if a process runs at the address of an unreachable member, so that a start is
/// useless.
pub(super) fn wrong_process(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<&'static str> {
    let answer = member.answer.filter(|_| member.error.is_some())?;
    Some(match &answer.view {
        Ok(view) if quorum.other_cluster(view).is_some() => {
            "Correct the address, or check the cluster id with which that node was formatted."
        }
        Ok(_) => "Correct the address, or the node.id of the process there.",
        Err(_) => match answer.failure()?.step {
            CallStep::Tls => {
                "A process listens there. Check its certificate, and that the process is healthy."
            }
            CallStep::Login => {
                "A process listens there. Check its security protocol, and that it \
                accepts the credentials."
            }
            CallStep::Identity => "Correct the address, or the listeners of that node.",
            CallStep::Name | CallStep::Connect | CallStep::Request => return None,
        },
    })
}

/// A voter responds at its address in the voter set, but advertises another one.
fn wrong_registration(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let address = quorum.leader()?.registered.get(&member.id)?;
    let answer = quorum.answers.iter().find(|it| it.address == *address)?;
    let (id, error) = (member.id, &answer.failure()?.error);
    let what =
        format!("Node {id} is running, but not at its advertised address {address}: {error}.");
    let advice = "Other nodes use that address when this node is the active controller. Correct \
                  its advertised.listeners and restart it.";
    Some(finding(Check::UnreachableEndpoint, what, advice))
}

fn ghost(quorum: &Quorum<'_>, id: NodeId, what: String) -> Finding {
    let advice = "Its registration blocks upgrades to feature levels that this controller does not \
                  support. The registration cannot be removed below metadata.version 4.4-IV2. \
                  Before an upgrade, start a controller of the new release with this node.id once.";
    let mut found = finding(Check::GhostRegistration, what, advice);
    if quorum.newest().map(|it| it.level(METADATA_VERSION)) >= Some(UNREGISTER_SINCE) {
        found.advice =
            "Its registration can block upgrades. If the controller was retired, unregister it:"
                .into();
        let removal = Action::UnregisterController(tool_address(quorum), id);
        match quorum.leader() {
            Some(_) => found.remedies.push(removal.into()),
            // The voters that a follower knows can be outdated.
            None => found.advice = "Run this command again once the quorum has a leader.".into(),
        }
    }
    if quorum.is_dynamic() != Some(true) {
        let first = "If it should be a voter, correct the leader's controller.quorum.voters.";
        found.advice = format!("{first} {}", found.advice);
    }
    found
}

/// A controller that has responded, and that the leader does not list as a voter. Its fetches alone
/// would not do: they can be those of a former combined node that is now a broker.
fn not_voting(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    if member.voter.is_some() || member.view.is_none() || quorum.leader().is_none() {
        return None;
    }

    let id = member.id;
    let what = format!(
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
    Some(finding(Check::ControllerNotVoting, what, advice))
}

/// A voter that has just restarted with another directory is one process.
fn shared_id(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let (voter, own) = (
        member.voter?.key,
        member.view.and_then(|view| view.own.as_ref()),
    );
    agreement::shared_id(&member.progress?, &quorum.observers)
        .filter(|_| own.is_none_or(|own| voter.names(own.key)))
}

pub(super) fn other_directory(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let voter = member
        .voter
        .filter(|_| shared_id(quorum, member).is_none())?
        .key;
    let own = member.view.and_then(|it| Some(it.own.as_ref()?.key));
    // The leader lists a replaced directory among the observers for five more minutes.
    let voter_ms = member.progress.and_then(|it| it.fetch_age_ms);
    let observers = quorum.observers.iter();
    let newer = observers
        .filter(|other| own.is_none() && (voter_ms.is_none() || other.fetch_age_ms < voter_ms));
    let mut keys = own.into_iter().chain(newer.map(|it| it.key));
    let other = keys.find(|key| key.id == voter.id && !voter.names(*key))?;
    let what = format!(
        "Node {} runs with directory id {}, but the voter has directory id {}: it does not vote.",
        voter.id,
        base64url(other.directory),
        base64url(voter.directory)
    );
    // A node with a quorum of its own never catches up, so the leader would refuse to add it.
    if member
        .view
        .is_some_and(|view| matches!(&view.voters[..], [only] if only.key == other))
    {
        let advice = "Start it with the voter's original directory. If that is lost, follow the \
            advice for `stale-voter-set`.";
        return Some(finding(Check::OtherDirectory, what, advice));
    }
    // Only a leader shows the present voters, and that the others are a majority.
    if quorum.leader().is_none() {
        let advice = "Start it with the voter's original directory. Only a quorum with a leader \
            can replace a voter.";
        return Some(finding(Check::OtherDirectory, what, advice));
    }
    let advice = "Start it with the voter's original directory. If that is lost, replace the voter \
                  while the quorum has a leader:";
    Some(Finding {
        remedies: vec![Action::ReplaceVoter(tool_address(quorum), voter).into()],
        ..finding(Check::OtherDirectory, what, advice)
    })
}

fn slow_disk(member: &Controller<'_>) -> Option<Finding> {
    let ms = member.view?.own.as_ref()?.disk_overdue_ms?;
    let what = health::slow_disk(format_args!("node {}", member.id), ms);
    Some(finding(Check::SlowDisk, what, health::CHECK_DISK))
}

pub(super) fn recovering(member: &Controller<'_>) -> Option<Finding> {
    let own = member.view?.own.as_ref()?;
    let what = format!(
        "Node {} is recovering: its metadata directory is new, restored or damaged, or the quorum \
         has moved.",
        member.id
    );
    let advice = "Keep all other voters running. Its log shows what it is waiting for.";
    own.is_recovering
        .then(|| finding(Check::Recovering, what, advice))
}

fn other_leader(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let opinion = |view: &VoterFacts| {
        Some(match (view.leader(), view.epoch()?) {
            (Some(leader), epoch) => format!("leader {leader} in epoch {epoch}"),
            (None, epoch) => format!("no leader in epoch {epoch}"),
        })
    };
    let (own, right) = (opinion(member.view?)?, opinion(quorum.leader()?)?);
    let what = format!("Node {} has {own}, but the quorum has {right}.", member.id);
    let advice = "This is normal during an election. If it lasts, check the network between both \
                  nodes, that both list the same voters, and that only one node was formatted with \
                  --standalone.";
    (own != right).then(|| finding(Check::OtherLeader, what, advice))
}

fn lag(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let progress = member.voter.and(member.progress);
    let progress = progress.filter(|_| runs(quorum, member))?;
    // The leader's figures can be those of the process before a quick restart.
    let own = member.view.and_then(|view| view.own.as_ref());
    let is_new = own.is_some_and(|own| own.high_watermark < 0 && !own.is_recovering)
        && quorum.leader().and_then(VoterFacts::leader) != Some(member.id);
    let lag = progress.lag.filter(|_| !is_new);
    let state = match (lag, progress.caught_up_age_ms) {
        (None, _) => "has not fetched records from this leader".to_owned(),
        (Some(lag @ 1..), None) => {
            format!("lacks {} and has not caught up yet", counted(lag, "record"))
        }
        (Some(lag), Some(ms @ DELAY_MS_MAX..)) => {
            format!(
                "lacks {} and last caught up {} ago",
                counted(lag, "record"),
                span(ms)
            )
        }
        _ => return None,
    };
    let advice = format!(
        "{KEEP_OTHER_VOTERS} If the lag does not shrink, check the log of this node, its disk, and \
         its connection to the leader."
    );
    let what = format!("Voter {} {state}.", member.id);
    Some(Finding {
        warning: Some(KEEP_OTHER_VOTERS),
        ..finding(Check::Lag, what, &advice)
    })
}

fn stale_voters(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let own = &member.view?.voters;
    let is_same = |a: ReplicaKey, b: ReplicaKey| a.names(b) || b.names(a);
    let is_known = |voter: &VoterView| quorum.voters.iter().any(|it| is_same(it.key, voter.key));
    if own.is_empty() || (own.len() == quorum.voters.len() && own.iter().all(is_known)) {
        return None;
    }
    let list = |voters: &[VoterView]| {
        let each = voters.iter().map(|it| match it.key.directory.is_nil() {
            true => it.key.id.to_string(),
            false => format!("{} ({})", it.key.id, base64url(it.key.directory)),
        });
        each.collect::<Vec<_>>().join(", ")
    };
    let (id, theirs) = (member.id, list(quorum.voters));
    let what = format!(
        "Node {id} has the voters {}, but the quorum has {theirs}.",
        list(own)
    );
    let advice = match own.iter().all(|it| it.key.directory.is_nil()) {
        true => {
            "Set the same controller.quorum.voters, with all voters, on all nodes. Restart the \
             changed ones, and run this command again: a node that has been leader on its own has \
             a conflicting metadata log."
        }
        // A node that lags can still know the first voter as the only one.
        false if matches!(&own[..], [only] if only.key.id == id) => {
            "The node gets the voter set from the leader: list the current voters in its \
             controller.quorum.bootstrap.servers. If it was formatted as a quorum of its own, \
             compare the logs with `kraftd diff DIR DIR`. If this node has the topics of the \
             brokers, stop the other controllers instead. Otherwise discard its metadata: move its \
             directory away, and format it with --no-initial-controllers."
        }
        false => {
            "The node gets the voter set from the leader: list the current voters in its \
             controller.quorum.bootstrap.servers. If the leader was formatted with --standalone by \
             mistake, stop the leader instead. `kraftd diff DIR DIR` shows which log has the \
             topics."
        }
    };
    Some(finding(Check::StaleVoterSet, what, advice))
}

/// Names each voter that differs from more nodes than it agrees with.
fn other_metadata(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let own = member.voter.and(member.view)?.own.as_ref()?.report.topics?;
    let others = quorum.own_views().filter(|view| view.key.id != member.id);
    let others = others.filter_map(|view| Some((view.key.id, view.report.topics?)));
    let differing = Vec::from_iter(
        others
            .clone()
            .filter(|(_, other)| own.contradicts(*other))
            .map(|(id, _)| id),
    );
    let agreeing = others.filter(|(_, other)| own.sum == other.sum).count();
    let what = format!(
        "Voter {} and node {} have different topics at the same metadata offset.",
        member.id,
        differing.first()?
    );
    let advice = "A failover can change the topics of the cluster. Do not restart any broker or \
                  wipe any directory: the majority may have the wrong metadata. `kraftd diff DIR \
                  DIR` compares the metadata of two voters, or that of a voter and a broker.";
    (differing.len() > agreeing).then(|| finding(Check::OtherMetadata, what, advice))
}

/// Two voters run, but one does not reach the other. That would show only at the next election.
fn broken_link(quorum: &Quorum<'_>, member: &Controller<'_>) -> Option<Finding> {
    let runs = |id| {
        let mut members = quorum.members.iter();
        // A wrong address has a finding of its own.
        members.any(|other| {
            other.id == id
                && other.phase != NodePhase::Starting
                && runs(quorum, other)
                && wrong_address(quorum, other).is_none()
        })
    };
    let voters = member.voter.and(member.view)?.voters.iter();
    let mut voters = voters.filter(|it| it.key.id != member.id && runs(it.key.id));
    let other = voters.clone().find(|it| is_silent(it))?;
    // A voter that reaches a third one is probably intact.
    let suspect = if voters.all(is_silent) {
        member.id
    } else {
        other.key.id
    };
    let what = format!(
        "Voter {} has had no response from voter {} for {}, although both are running.",
        member.id,
        other.key.id,
        span(other.silent_ms?.unsigned_abs())
    );
    let advice = "The log of the voter that gets no response has the address and the error: check \
                  host names, firewalls, certificates and credentials.";
    Some(Finding {
        controller: Some(suspect.0),
        ..finding(Check::BrokenLink, what, advice)
    })
}

/// Whether nothing listens at a given address, and the leader shows that no voter is missing there.
fn is_outdated_address(quorum: &Quorum<'_>, answer: &Answer) -> bool {
    let step = answer.failure().map(|failure| failure.step);
    matches!(step, Some(CallStep::Name | CallStep::Connect))
        && quorum.leader().is_some()
        && !quorum.is_outside
}

/// The cluster is in order, and only the operator's list of addresses is not.
fn outdated_address(answer: &Answer) -> Finding {
    let address = &answer.address;
    let what = format!("No controller listens at {address}, and no voter has that address.");
    let advice = "If that controller was removed, take its address out of --bootstrap-controller, \
                  or out of the saved connection profile.";
    finding(Check::GhostRegistration, what, advice)
}

/// Failures at addresses of no member. Without a voter set, any of them may be a voter's.
pub(super) fn other_addresses(quorum: &Quorum<'_>) -> Vec<Finding> {
    let answers = quorum.answers.iter().filter(|answer| {
        let mut addresses = quorum.members.iter().flat_map(|it| &it.address);
        (answer.way == Way::Given || (quorum.voters.is_empty() && !quorum.is_outside))
            && !addresses.any(|it| *it == answer.address)
    });
    let mut advice = "Unless that error names the cause, check the address, and that a controller \
                      is running there."
        .to_owned();
    if quorum.voters.is_empty() && !quorum.views.is_empty() {
        advice += &format!(" {AFTER_FATAL_FAULT}");
    }

    let found = answers.filter_map(|answer| {
        let address = &answer.address;
        Some(match &answer.view {
            Err(_) if is_outdated_address(quorum, answer) => outdated_address(answer),
            Err(_) => finding(
                Check::Unreachable,
                format!(
                    "Cannot query a controller at {address}: {}.",
                    answer.failure()?.error
                ),
                &advice,
            ),
            Ok(view) => finding(
                Check::OtherCluster,
                format!(
                    "{address} belongs to cluster {}.",
                    quorum.other_cluster(view)?
                ),
                "Check the address, and the cluster id that the node was formatted with.",
            ),
        })
    });
    found.collect()
}
