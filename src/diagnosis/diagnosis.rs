//! Runs all checks on the facts, and builds the verdict. Each check reports a finding, passes, or
//! is marked as unchecked because a fact that it needs is missing.

use std::cmp::Reverse;

use kraftd_common::reason::Reason;
use kraftd_core::types::format::{count, list};

use super::acceptance::Acceptance;
use super::blind_spots;
use super::checks::run::{RuleInput, run_rules};
use super::checks::table::{Check, CheckTrait};
use super::checks::{drill, node, other_quorum};
use super::context::{OperationContext, QuorumPhase, frozen};
use super::coverage;
use super::facts::missing::AffectedNodes;
use super::facts::needs::{Gap, Need};
use super::facts::source::SourceKind;
use super::facts::subject::Subject;
use super::facts::survey::Scope;
use super::finding::{Finding, Severity};
use super::protections::mode::describe_opt_out;
use super::recurrence;
use super::remedies::explain::explain_topic;
use super::verdict::Verdict;
use super::wording::noun_with_names;

/// Diagnoses a cluster. The commands, the status page and the metrics all get their verdict from
/// this function.
pub fn diagnose(subject: &Subject<'_>, acceptance: &Acceptance) -> Verdict {
    let gaps = subject.gaps();

    // Drop the observations that prove nothing during the operation that is under way, such as the
    // start of a broker.
    let context = OperationContext::of(subject);
    let valid_facts = context.without_misleading_facts(subject.facts);
    let diagnosis_input = &Subject {
        facts: &valid_facts,
        ..*subject
    };

    let survey = diagnosis_input.survey();
    let gaps_of = |check: Check| {
        gaps.iter()
            .filter(move |gap| check.needs().contains(&gap.need))
    };
    let mut findings = run_rules(RuleInput {
        subject: diagnosis_input,
        context: &context,
        survey: &survey,
        acceptance,
    });

    // Drop the findings of checks that a missing fact can mislead. For example, a topic whose
    // configs are hidden seems to have the default configs.
    findings.retain(|finding| !gaps_of(finding.check).any(|gap| gap.need.misleads_if_missing()));
    let reads_defaults = |check| [Check::NotCompacted, Check::MinIsrInFiles].contains(&check);
    findings.retain(|finding| {
        !reads_defaults(finding.check) || gaps_of(finding.check).next().is_none()
    });

    // Without the metadata log, drop the findings that rely on past events. An observer then sees
    // changes at the brokers, but not their causes.
    let has_log = !diagnosis_input.lacks(Need::Log);
    findings.retain(|finding| has_log || !finding.check.needs().contains(&Need::History));

    context.adapt_advice(diagnosis_input, &mut findings);
    let mut explanations = explain_topic(diagnosis_input);
    if context.quorum_phase == QuorumPhase::Leaderless {
        for explanation in &mut explanations {
            frozen::put_quorum_first_in_explanation(explanation);
        }
    }

    other_quorum::replace_fixes(diagnosis_input.facts, &mut findings, &mut explanations);
    recurrence::add_absent_problems(diagnosis_input, &mut findings);
    findings.sort_by_key(display_order);
    let accepted_findings = findings
        .extract_if(.., |finding| {
            acceptance.accepts(finding, diagnosis_input.now)
        })
        .collect();

    // A check that lacks a fact is "unchecked". It also counts as "skipped" if kraftd could get
    // that fact in this cluster, for example with another flag or permission.
    let unchecked_checks = Check::ALL
        .iter()
        .copied()
        .filter(|check| gaps_of(*check).next().is_some());
    let skipped_checks = unchecked_checks
        .clone()
        .filter(|check| gaps_of(*check).any(|gap| gap.can_be_obtained(diagnosis_input)));
    let gap_lines = missing_fact_lines(diagnosis_input, &gaps);
    let blind_spots = if gap_lines.is_empty() {
        None
    } else {
        blind_spots::not_checked_line(diagnosis_input, &gaps)
    };

    let source = &diagnosis_input.facts.source;
    let mut verdict = Verdict {
        severity: Severity::Healthy,
        title: Severity::Healthy.title(),
        summary: String::new(),
        headline: String::new(),
        checked_areas: coverage::checked_areas(source, &gaps),
        not_covered_line: coverage::not_covered_line(source),
        overview: overview(diagnosis_input),
        accepted: accepted_findings,
        findings,
        affected_partitions: source
            .has_metadata()
            .then(|| survey.partitions_by_condition.clone()),
        explanations,
        unchecked: unchecked_checks.collect(),
        skipped_checks: skipped_checks.collect(),
        gaps: gap_lines,
        blind_spots,
        protections_off: describe_opt_out(diagnosis_input),
        context,
    };
    if source.is_drill {
        drill::limit_verdict(&mut verdict);
    }
    summarize(diagnosis_input, &mut verdict);
    verdict
}

/// The key by which findings are sorted for display. The most severe finding comes first.
///
/// Among equally severe findings, those about a possible loss of messages come first. Next are
/// those about the quorum, because a problem of the quorum makes the other findings stale. Then
/// come the findings that name an observed cause, then the rest by their worst effect on
/// partitions, and then the guesses. A finding about missing evidence comes last, after the
/// findings that may explain it.
fn display_order(finding: &Finding) -> impl Ord + use<> {
    let check = finding.check;
    let worst_effect = finding.effects.first();
    let is_lack_of_evidence = check == Check::PartialView;
    let loss_rank = if check.has_trait(CheckTrait::Loss) {
        check as usize
    } else {
        usize::MAX
    };
    let is_about_brokers =
        worst_effect.is_some() || (finding.is_problem() && !finding.brokers.is_empty());
    let effect_rank = worst_effect.map_or((usize::MAX, Reverse(0)), |effect| {
        (effect.condition as usize, Reverse(effect.partitions.count))
    });

    (
        finding.severity,
        is_lack_of_evidence,
        loss_rank,
        is_about_brokers,
        !check.has_trait(CheckTrait::Cause),
        check.has_trait(CheckTrait::Guess),
        effect_rank,
    )
}

/// Sets the verdict's severity, title, summary and headline from its findings.
fn summarize(subject: &Subject<'_>, verdict: &mut Verdict) {
    let worst_problem = verdict.problems().next();
    if let Some((worst_problem, entry)) = worst_problem.zip(verdict.entries().first()) {
        let severity = worst_problem.severity;
        let main_finding = entry.advising_findings()[0];
        let title = match main_finding.check {
            Check::NoLeader => "No leader",
            _ => severity.title(),
        };
        let mut summary = match main_finding.effects.first() {
            Some(effect) => format!("{} {}", main_finding.text, effect.text),
            None => main_finding.text.clone(),
        };

        // The summary starts with a problem that is present now. The verdict's severity can instead
        // come from a recurring problem that is absent at the moment; the summary must then name
        // that problem too.
        let is_severity_from_present_problem = verdict
            .problems()
            .any(|finding| finding.absent_since.is_none() && finding.severity == severity);
        if main_finding.absent_since.is_none() && !is_severity_from_present_problem {
            summary += &format!(" {}", worst_problem.text);
        }

        verdict.severity = severity;
        verdict.title = title;
        verdict.headline.clone_from(&summary);
        verdict.summary = summary;
        return;
    }

    verdict.summary = match subject.scope {
        _ if verdict.accepted.iter().any(Finding::is_problem) => {
            format!("Only accepted problems remain. {}", verdict.overview)
        }
        Scope::Topic(name) => format!("No check has found a problem in topic {name}."),
        Scope::Broker(id) => format!("No check has found a problem at broker {id}."),
        Scope::Cluster => verdict.overview.clone(),
    };
    if verdict.message_loss_findings().next().is_some() {
        verdict.summary += " Messages may have been lost earlier.";
    }
    verdict.headline.clone_from(&verdict.summary);

    // An observer that only follows a log directory cannot prove that the cluster is healthy.
    let follows_log_directory = subject
        .facts
        .local_node
        .iter()
        .any(|node| node.status.followed_files.is_some());
    if follows_log_directory && subject.scope == Scope::Cluster {
        verdict.severity = Severity::Unknown;
        verdict.title = "No problem found";
    } else if verdict
        .skipped_checks
        .iter()
        .any(|check| !check.is_advice())
    {
        verdict.summary += " Some checks could not run.";
    }
}

/// Says what works: who leads the quorum, and how many brokers and partitions are online.
fn overview(subject: &Subject<'_>) -> String {
    let facts = subject.facts;
    if let Some(local_node) = &facts.local_node {
        return node::status_headline(&local_node.status, subject.image(), subject.now);
    }

    let voters_text = count(facts.quorum.voters.len(), "voter");
    let leader_text = facts
        .quorum
        .leader
        .map(|id| format!("Controller {id} leads. {voters_text}"));
    if facts.source.has_metadata() {
        return list(
            leader_text
                .into_iter()
                .chain([node::describe_online_counts(subject.image())]),
        ) + ".";
    }

    let text = match leader_text {
        _ if facts.source.log_read_failure.is_none() => {
            "Brokers and partitions are unknown: only a leader serves the metadata. To see the \
             last state in a node's log directory, run `kraftd status DIR`"
                .to_owned()
        }
        Some(leader_text) => leader_text,
        None => "The quorum is unknown, too".to_owned(),
    };
    if facts.brokers.is_empty() && !facts.answers.is_empty() {
        text + ". With --bootstrap-server, kraftd shows what a running broker knows."
    } else {
        text + "."
    }
}

/// The lines that tell the user which facts are missing. Facts that are missing for the same reason
/// at the same nodes share a line.
fn missing_fact_lines(subject: &Subject<'_>, gaps: &[Gap]) -> Vec<String> {
    // If the source is a log directory, or there is no metadata at all, a finding already says what
    // is unknown.
    if matches!(
        subject.facts.source.kind,
        SourceKind::Files { .. } | SourceKind::Nothing
    ) {
        return Vec::new();
    }

    let mut remaining_gaps = Vec::from_iter(gaps);
    let mut lines = Vec::new();
    while let Some(&Gap {
        reason,
        affected_nodes: place,
        ..
    }) = remaining_gaps.first()
    {
        let matching_gaps = remaining_gaps.extract_if(.., |other| {
            other.affected_nodes == *place && other.reason.to_string() == reason.to_string()
        });
        let missing_facts = match &Vec::from_iter(matching_gaps.map(|gap| gap.need.title()))[..] {
            [other_titles @ .., last_title] if !other_titles.is_empty() => {
                format!("{} and {last_title}", list(other_titles))
            }
            titles => list(titles),
        };

        let place = match place {
            AffectedNodes::Cluster => String::new(),
            AffectedNodes::Brokers(ids) => format!(" at {}", noun_with_names("broker", ids)),
            AffectedNodes::Controllers(ids) => {
                format!(" at {}", noun_with_names("controller", ids))
            }
        };
        lines.push(match reason {
            Reason::NotAsked => {
                format!("{missing_facts}, which need `kraftd status --bootstrap-server`")
            }
            _ => format!("{missing_facts}{place}: {reason}"),
        });
    }
    lines
}
