//! Most of the rules by which `can-stop` answers no or unknown, each with its message. This file
//! also has the text for a yes. `mod.rs` applies the rules in order.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::reason::Reason;
use kraftd_core::controller::partitions::stop::StopOutcome;
use kraftd_core::image::BrokerPhase;
use kraftd_core::types::format::{EXAMPLES_MAX, count, form, list, number};
use kraftd_core::types::{NodeId, NoteKind, SickBroker, SickReason, majority};

use super::question::{Evidence, Question, Reply};
use crate::checks::outages::imminent_failures;
use crate::checks::second_process;
use crate::checks::table::Check;
use crate::checks::topics::assumed_min_isr_advice;
use crate::checks::voter_lists;
use crate::facts::condition::Condition;
use crate::facts::layout::Weakness;
use crate::facts::listed::topic_lines;
use crate::facts::progress;
use crate::facts::quorum::QuorumView;
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::{Finding, Severity};
use crate::forecast::{Forecast, OUTCOMES};
use crate::wording::noun_with_names;

const UNAVOIDABLE_HINT: &str = "To accept that, pass --allow-unavoidable.";

/// One reason why the answer is no or unknown.
pub(super) struct Objection {
    pub(super) reply: Reply,
    /// Whether waiting cannot remove the objection.
    pub(super) is_final: bool,
    /// The reason, followed by the advice.
    pub(super) lines: Vec<String>,
}

impl Objection {
    /// An objection with the reply no, which can go away while the caller waits.
    pub(super) const fn no(lines: Vec<String>) -> Self {
        Self {
            reply: Reply::No,
            is_final: false,
            lines,
        }
    }

    /// An objection with the reply "unknown", which can go away while the caller waits.
    pub(super) fn unknown(reason: String, advice: &str) -> Self {
        Self {
            reply: Reply::Unknown,
            is_final: false,
            lines: vec![reason, advice.to_owned()],
        }
    }

    pub(super) fn final_if(self, is_final: bool) -> Self {
        Self { is_final, ..self }
    }
}

/// For each of the [`OUTCOMES`], a sentence such as "2 partitions would go offline: a-0, a-1.",
/// and with `lists_all` the whole list. An outcome that no partition has gets no line.
fn outcome_lines(forecast: &Forecast, lists_all: bool) -> impl Iterator<Item = Vec<String>> {
    let outcomes = forecast.partitions_by_outcome.iter().zip(OUTCOMES);
    outcomes.map(move |(partitions, (outcome, _))| {
        if partitions.count == 0 {
            return Vec::new();
        }

        let mut lines = vec![format!(
            "{} {}: {}.",
            count(partitions.count, "partition"),
            outcome.description(),
            partitions.examples()
        )];
        if lists_all && partitions.count > EXAMPLES_MAX {
            lines.extend(topic_lines(partitions.names()));
        }
        lines
    })
}

/// Answers no if the stop harms a partition. An unavoidable outage does not count if the user has
/// passed `--allow-unavoidable`.
pub(super) fn partitions_objection(
    evidence: Evidence<'_>,
    forecast: &Forecast,
    question: &Question<'_>,
) -> Option<Objection> {
    let has_unaccepted_outage =
        forecast.unavoidable_outages.count > 0 && !question.allows_unavoidable;
    let is_final = has_unaccepted_outage || forecast.always_risks_data;
    if forecast.avoidable_outage_count == 0 && !is_final {
        return None;
    }

    // `AtMinIsr` is the last outcome, and the only harmless one, so it is left out.
    let harm_lines =
        outcome_lines(forecast, question.lists_all).take(StopOutcome::AtMinIsr as usize);
    let mut lines = Vec::from_iter(harm_lines.flatten());

    // Several followers of one sick leader get the same advice, which is printed once.
    let awaited_brokers = forecast.awaited_brokers.iter().take(EXAMPLES_MAX);
    lines.extend(awaited_brokers.map(|id| advice_for_awaited_broker(evidence, *id)));
    lines.dedup();
    if forecast.avoidable_outage_count > 0 && forecast.awaited_brokers.is_empty() {
        lines.push("Wait until the reassignments have ended.".to_owned());
    }

    // Waiting removes neither the risk of an unclean election nor an unavoidable outage.
    if forecast.always_risks_data {
        let advice = "Stop fewer brokers at once, or disable unclean elections first.";
        lines.push(advice.to_owned());
    }
    if has_unaccepted_outage {
        let topics = forecast.unavoidable_outages.topics();
        let label = if topics.len() > EXAMPLES_MAX || forecast.unavoidable_outages.is_cut() {
            "topics such as"
        } else {
            form(topics.len(), "topic", "topics")
        };
        lines.push(format!(
            "Waiting cannot help {} with too few other replicas ({} {}). {UNAVOIDABLE_HINT}",
            count(forecast.unavoidable_outages.count, "partition"),
            label,
            list(topics.take(EXAMPLES_MAX)),
        ));
    }
    Some(Objection::no(lines).final_if(is_final))
}

/// Says why the stop has to wait for the broker `id`, and what the operator can do about it.
fn advice_for_awaited_broker(evidence: Evidence<'_>, id: NodeId) -> String {
    // A follower cannot catch up while its leader is unreachable. Then the leader needs the repair.
    let mut diagnoses = evidence.quorum().diagnoses().into_values();
    let unreachable_leader = diagnoses.find(|sick_broker| {
        sick_broker.sick_reason == SickReason::Unreachable && sick_broker.peers.contains(&id)
    });
    let culprit_id = unreachable_leader.map_or(id, |sick_broker| sick_broker.broker);
    if evidence
        .quorum()
        .sick_broker_ids(evidence.image)
        .contains(&culprit_id)
    {
        return format!(
            "Repair broker {culprit_id}, which is considered sick; see `kraftd status`."
        );
    }

    match BrokerPhase::of(evidence.image.broker(id)) {
        BrokerPhase::Unregistered => {
            return format!(
                "Start broker {id}, which is not registered, or reassign its replicas."
            );
        }
        BrokerPhase::Active if evidence.quorum().has_note(id, NoteKind::Delayed) => {
            return format!("Wait until broker {id}, whose shutdown is held back, has restarted.");
        }
        BrokerPhase::Active => {}
        _ if evidence
            .facts
            .controller_list_if_cut_off(evidence.image, id)
            .is_some() =>
        {
            return format!(
                "Check broker {id}, which is running, but fenced; see `kraftd status`."
            );
        }
        _ => return format!("Wait for broker {id}, which is stopped or still starting."),
    }

    // The broker is active, so its replicas are offline, lag behind, or only look in sync.
    let partitions = || {
        let partitions = evidence.image.partitions_with_replica(id);
        partitions.map(|partition| partition.state)
    };
    if partitions().any(|partition| !evidence.image.has_online_replica(partition, id.0)) {
        return format!("Repair the offline log directory of broker {id}; see `kraftd status`.");
    }

    let mut in_sync_count = 0;
    let mut partition_count = 0;
    for partition in partitions() {
        in_sync_count += usize::from(partition.isr().contains(&id.0));
        partition_count += 1;
    }
    if in_sync_count == partition_count {
        return format!(
            "Check broker {id}: it has stopped fetching metadata, and is treated as down."
        );
    }

    let sync_text = format!(
        "broker {id}, which is in sync on {} of {}.",
        number(in_sync_count),
        count(partition_count, "partition")
    );
    // Report how the broker's lagging replicas catch up. If there is no such report, use the
    // progress of the replicas that a reassignment adds to the broker.
    let catch_up = [false, true]
        .into_iter()
        .find_map(|is_reassignment| evidence.facts.progress(evidence.image, id, is_reassignment));
    let Some(catch_up) = catch_up else {
        return format!("Wait for {sync_text}");
    };

    let progress_text = progress::describe_progress(catch_up);
    if catch_up.is_stuck {
        format!("Check {sync_text} {progress_text} See `kraftd status`.")
    } else {
        format!("Wait for {sync_text} {progress_text}")
    }
}

/// Answers no if a second process tries to register with the id of one of the `nodes`, because that
/// process would take over the id after the stop. There is no objection if the second process may
/// have the broker's real data.
pub(super) fn second_process_objection(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<NodeId>,
) -> Option<Objection> {
    let notes = evidence.quorum().broker_notes.iter();
    let note = notes
        .filter(|note| note.kind() == NoteKind::SecondProcess && nodes.contains(&note.broker))
        .find(|note| !second_process::refused_process_may_have_data(evidence.quorum(), note))?;
    let finding = second_process::finding(evidence.image, note);
    Some(Objection::no(vec![
        finding.text,
        finding.advice.to_string(),
    ]))
}

/// Answers no if nodes that are to leave permanently still have replicas.
pub(super) fn remaining_replicas_objection(
    forecast: &Forecast,
    nodes: &BTreeSet<NodeId>,
) -> Option<Objection> {
    if forecast.replica_count == 0 {
        return None;
    }

    let ids = Vec::from_iter(nodes.iter().copied());
    let replicas = count(forecast.replica_count, "replica");
    let mut lines = vec![format!("{} {replicas}.", brokers_have(&ids))];

    let leaving_count = forecast.leaving_replica_count;
    if leaving_count > 0 {
        lines.push(format!(
            "{} {} leaving: wait for the running reassignments.",
            count(leaving_count, "replica"),
            form(leaving_count, "is", "are")
        ));
    }
    if leaving_count < forecast.replica_count {
        let whose = if leaving_count > 0 {
            "the others'"
        } else {
            "their"
        };
        lines.push(format!(
            "`kraftd plan --drain {}` plans {whose} reassignment.",
            list(ids).replace(' ', "")
        ));
    }
    Some(Objection::no(lines))
}

fn voters_among(quorum: &QuorumView, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    nodes & &quorum.voter_ids().collect()
}

/// Answers no if the quorum's leader stops, and a broker that stays does not list a voter that
/// could take over. That broker would be fenced, because it could not send heartbeats.
pub(super) fn voter_list_objection(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<NodeId>,
) -> Option<Objection> {
    let quorum = evidence.quorum();
    if !nodes.contains(&quorum.leader?) {
        return None;
    }

    let mut brokers = evidence.facts.broker_settings(evidence.image);
    let cuts_off_broker = brokers.any(|(id, settings)| {
        let missing = voter_lists::missing_voters(quorum, settings);
        !nodes.contains(&id) && missing.iter().any(|voter| !nodes.contains(voter))
    });
    if !cuts_off_broker {
        return None;
    }

    let finding = evidence.with_subject(voter_lists::finding)?;
    Some(Objection {
        reply: Reply::No,
        is_final: true,
        lines: vec![
            format!("The next leader may cut a broker off. {}", finding.text),
            finding.advice.to_string(),
        ],
    })
}

/// Answers no if a node that is to leave permanently is still a voter.
pub(super) fn remaining_voters_objection(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<NodeId>,
) -> Option<Objection> {
    let leaving_voters = voters_among(evidence.quorum(), nodes);
    if leaving_voters.is_empty() {
        return None;
    }

    let mut lines = vec![
        format!(
            "The quorum still has {}.",
            noun_with_names("voter", &leaving_voters)
        ),
        "Run `kafka-metadata-quorum.sh remove-controller` first; a static quorum must become \
         dynamic before that."
            .to_owned(),
    ];

    // A combined node that has become only a controller stays registered as a broker.
    let image = evidence.image;
    for id in leaving_voters {
        let is_fenced = image.broker(id).is_some_and(|broker| broker.fenced);
        if is_fenced && image.partitions_with_replica(id).next().is_none() {
            lines.push(format!(
                "To keep voter {id}, and to remove only its broker role, which is fenced and has \
                 no replicas, run `kafka-cluster.sh unregister --id {id}`."
            ));
        }
    }
    Some(Objection::no(lines))
}

/// Answers no if a voter stops, and the remaining voters that run and have caught up are not a
/// majority. If it objects, it also returns the voters to wait for.
pub(super) fn quorum_objection(
    quorum: &QuorumView,
    nodes: &BTreeSet<NodeId>,
    allows_unavoidable: bool,
) -> (Option<Objection>, BTreeSet<NodeId>) {
    let staying_voters = quorum.voter_ids().filter(|id| !nodes.contains(id));
    let unready_voters = staying_voters
        .clone()
        .filter(|id| !quorum.is_reliable_voter(*id));
    let unready_voters = BTreeSet::from_iter(unready_voters);
    let voter_count = quorum.voters.len();
    let staying_count = staying_voters.count();
    let needed_count = majority(voter_count);
    let ready_count = staying_count - unready_voters.len();

    // With one or two voters, for example, every restart of a voter costs the majority. The user
    // can accept that, but only while all other voters are ready.
    let stops_no_voter = staying_count == voter_count;
    let is_unavoidable = staying_count < needed_count;
    let is_accepted = is_unavoidable && allows_unavoidable && unready_voters.is_empty();
    if stops_no_voter || ready_count >= needed_count || is_accepted {
        return (None, BTreeSet::new());
    }

    let mut lines = vec![format!(
        "The quorum would have no leader: it needs {needed_count} of {}, and would have \
         {ready_count}.",
        count(voter_count, "voter")
    )];
    if !unready_voters.is_empty() {
        lines.push(format!(
            "Wait for {}; see `kraftd quorum`.",
            noun_with_names("voter", &unready_voters)
        ));
    }
    let is_final = is_unavoidable && !allows_unavoidable;
    if is_final {
        lines.push(format!(
            "Waiting cannot help: too few voters remain. {UNAVOIDABLE_HINT}"
        ));
    }
    let objection = Objection::no(lines).final_if(is_final);
    (Some(objection), unready_voters)
}

/// Answers "unknown" if it depends on an unknown `min.insync.replicas` whether some partitions stay
/// writable.
pub(super) fn unknown_min_isr_objection(
    evidence: Evidence<'_>,
    forecast: &Forecast,
    may_be_reported: bool,
) -> Objection {
    let reason = format!(
        "For {}, min.insync.replicas is unknown: it is set only in the brokers' static config.",
        count(forecast.unknown_min_isr_count, "partition")
    );
    let advice = assumed_min_isr_advice(evidence.facts, evidence.image);
    Objection::unknown(reason, &advice).final_if(!may_be_reported)
}

/// The text with which `can-stop` objects to a stop that relies on brokers that may have failed.
#[derive(Clone, Copy)]
pub(super) struct SuspicionWording {
    /// The words that follow "Broker 1 has".
    symptom: &'static str,
    advice: &'static str,
}

pub(super) const UNSEEN_WORDING: SuspicionWording = SuspicionWording {
    symptom: "not been seen fetching metadata since this check began",
    advice: "Try again in a few seconds: a broker that has died will be fenced by then.",
};
pub(super) const STALLED_WORDING: SuspicionWording = SuspicionWording {
    symptom: "stopped replicating while still in the ISR",
    advice: "Try again in a few seconds, and see `kraftd status`.",
};

pub(super) const FILLING_WORDING: SuspicionWording = SuspicionWording {
    symptom: "a disk that is about to be full",
    advice: "Free or add space first; see `kraftd status`.",
};

/// The brokers that a full disk is about to stop.
pub(super) fn filling_brokers(evidence: Evidence<'_>) -> BTreeSet<NodeId> {
    evidence.with_subject(|subject| {
        let is_imminent = |finding: &Finding| {
            finding.check == Check::DiskFilling && finding.severity == Severity::Critical
        };
        let findings = imminent_failures(subject).filter(is_imminent);
        findings.flat_map(|finding| finding.brokers).collect()
    })
}

/// Answers "unknown" if a partition survives the stop only with one of the `suspect_brokers`, which
/// may have failed. `worst_case` is the forecast in which those brokers are down.
pub(super) fn suspect_brokers_objection(
    worst_case: &Forecast,
    suspect_brokers: &BTreeSet<NodeId>,
    SuspicionWording { symptom, advice }: SuspicionWording,
) -> Option<Objection> {
    let needed_brokers = Vec::from_iter(&worst_case.awaited_brokers & suspect_brokers);
    let reason = || format!("{} {symptom}.", brokers_have(&needed_brokers));
    (!needed_brokers.is_empty()).then(|| Objection::unknown(reason(), advice))
}

/// The lines to print if the reply is yes, without the warnings: what the stop does, and how to go
/// about it.
pub(super) fn approval_lines(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<NodeId>,
    forecast: &Forecast,
    question: &Question<'_>,
) -> Vec<String> {
    let quorum = evidence.quorum();
    let verb = if question.is_permanent {
        "leave"
    } else {
        "stop"
    };
    let mut headline = format!(
        "The cluster can let {} {verb}",
        noun_with_names("node", nodes)
    );
    if forecast.leader_change_count > 0 {
        headline += &format!(
            "; {} would change",
            count(forecast.leader_change_count, "leader")
        );
    }

    // The reply is yes, so the quorum can lose its majority only because of `--allow-unavoidable`.
    let stopping_voter_count = voters_among(quorum, nodes).len();
    let loses_quorum = stopping_voter_count > 0 && 2 * stopping_voter_count >= quorum.voters.len();
    if loses_quorum {
        headline = format!(
            "The quorum would have no leader meanwhile, which --allow-unavoidable accepts. \
             {headline}"
        );
    }
    let mut lines = vec![headline + "."];

    // Do not call a leader sick if a reassignment may saturate its network: that can make a healthy
    // leader look unreachable.
    let diagnoses = quorum.diagnoses().into_values();
    let sick_diagnoses = diagnoses
        .filter(|sick_broker| !evidence.facts.may_be_saturated(evidence.image, sick_broker));
    for sick_broker in sick_diagnoses {
        if sick_broker.sick_reason.needs_failover() && nodes.contains(&sick_broker.broker) {
            lines.push(sick_broker_line(&sick_broker));
        }
    }

    lines.extend(outcome_lines(forecast, question.lists_all).flatten());
    lines.extend(forecast.election_advice());
    if let Some(id) = quorum.leader
        && nodes.contains(&id)
        && !loses_quorum
    {
        lines.push(format!(
            "Controller {id} leads the quorum: in a rolling restart, stop it last."
        ));
    }
    lines
}

/// Says that a broker that is to stop is sick, and how to stop it.
fn sick_broker_line(sick_broker: &SickBroker) -> String {
    let id = sick_broker.broker;
    let sick_reason = sick_broker.sick_reason.name();
    let signal_advice = match sick_broker.sick_reason {
        SickReason::Hung => " Use SIGKILL: SIGTERM may never finish.",
        _ => "",
    };

    // A diagnosis has no peers if the controller keeps the broker fenced. Such a broker holds up no
    // replication, so stopping it fixes nothing.
    let fix_remark = if sick_broker.peers.is_empty() {
        ""
    } else {
        ", so stopping it is the fix"
    };
    format!("Broker {id} is {sick_reason}{fix_remark}.{signal_advice}")
}

/// Warns of what else can fail while `nodes` are down. These risks are too distant to change the
/// reply, and a restart is often their fix, as for a certificate that expires.
pub(super) fn warnings(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> Vec<String> {
    let is_risk_of_other_node = |finding: &Finding| {
        let mut ids = finding.brokers.iter().chain(&finding.controller);
        finding.is_problem() && ids.any(|id| !nodes.contains(id))
    };
    let risks = evidence.with_subject(|subject| {
        let risks = imminent_failures(subject).filter(is_risk_of_other_node);
        Vec::from_iter(risks.take(EXAMPLES_MAX))
    });
    let lines = risks
        .iter()
        .map(|finding| format!("Warning, another node may fail meanwhile: {}", finding.text));

    let why_not_sampled = evidence
        .facts
        .suspected_brokers
        .gap()
        .filter(|why| **why != Reason::NotAsked);
    lines
        .chain(why_not_sampled.map(|why| format!("A sick broker may go unnoticed: {why}.")))
        .collect()
}

/// Warns that the brokers `ids`, which are to stop, have not finished starting.
pub(super) fn still_starting_warning(ids: &BTreeSet<NodeId>) -> Option<String> {
    let brokers = brokers_have(&Vec::from_iter(ids.iter().copied()));
    (!ids.is_empty()).then(|| {
        format!("{brokers} not finished starting: after a stop now, log recovery may start over.")
    })
}

/// Says whether a cluster without problems would survive the failure of any one broker or rack.
pub fn fault_tolerance_sentence(subject: &Subject<'_>) -> String {
    let brokers = subject.image().brokers().values();
    let mut brokers_by_rack: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
    for broker in brokers.clone() {
        if let Some(rack) = &broker.rack {
            brokers_by_rack.entry(rack).or_default().insert(broker.id);
        }
    }

    // The failure of a rack is considered only in a cluster with several racks.
    if brokers_by_rack.len() == 1 {
        brokers_by_rack.clear();
    }

    let broker_failures =
        brokers.map(|broker| (format!("broker {}", broker.id), BTreeSet::from([broker.id])));
    let rack_failures = brokers_by_rack
        .into_iter()
        .map(|(name, ids)| (format!("rack {name}"), ids));
    let breaks_quorum = |ids: &BTreeSet<NodeId>| {
        let (objection, _) = quorum_objection(subject.quorum(), ids, false);
        objection.is_some()
    };
    match broker_failures
        .chain(rack_failures)
        .find(|(_, ids)| breaks_quorum(ids))
    {
        Some((name, _)) => format!(
            "If {name} fails, the quorum has no leader, and no partition gets a new leader."
        ),
        None => replica_tolerance_sentence(subject).to_owned(),
    }
}

/// Says whether all partitions keep enough replicas if one broker or rack fails.
fn replica_tolerance_sentence(subject: &Subject<'_>) -> &'static str {
    let counts = subject.counts;
    let has_weakness = |weakness| counts.topics_by_weakness.contains_key(&weakness);
    let min_isr_defaults = &counts.default_min_isr;
    let brokers = subject.image().brokers().values();
    let racks = BTreeSet::from_iter(brokers.map(|broker| broker.rack.as_deref()));

    if has_weakness(Weakness::SingleReplica) || has_weakness(Weakness::RestartBlocksWrites) {
        "Some partitions stop accepting writes if one broker fails."
    } else if min_isr_defaults.is_guessed() {
        "Whether enough replicas remain if one broker fails depends on --min-isr."
    } else if counts.partition_count_in(Condition::Reassigning) > 0 {
        "Whether enough replicas remain if one broker fails depends on the reassignments."
    } else if racks.len() < 2 || racks.contains(&None) {
        "Enough replicas remain if any one broker fails."
    } else if has_weakness(Weakness::RackLossBlocksWrites) {
        "Enough replicas remain if any one broker fails, but not if a rack does."
    } else {
        "Enough replicas remain if any one broker or rack fails."
    }
}
