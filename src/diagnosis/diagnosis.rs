//! Runs all checks on the facts, and builds the verdict. Each check finds something, passes, or
//! names the fact that it lacks.

use std::cmp::Reverse;

use kraftd_common::reason::Reason;
use kraftd_core::types::format::{count, examples, form, list};

use super::acceptance::Acceptance;
use super::blind_spots;
use super::checks::node;
use super::checks::run::{RuleInput, run_rules};
use super::checks::table::{Check, CheckTrait};
use super::context::{OperationContext, QuorumPhase, frozen};
use super::coverage::Coverage;
use super::facts::missing::Place;
use super::facts::needs::{Gap, Need};
use super::facts::source::SourceKind;
use super::facts::subject::Subject;
use super::facts::survey::Scope;
use super::finding::{Finding, Severity};
use super::protections::mode::ProtectionsOff;
use super::recurrence;
use super::remedies::explain::explain_topic;
use super::verdict::Verdict;

/// Diagnoses a cluster. This is the only way to a verdict: commands, pages and metrics all call it.
pub fn diagnose(subject: &Subject<'_>, acceptance: &Acceptance) -> Verdict {
    let gaps = subject.gaps();

    // Drop the observations that prove nothing during the present operation, such as a start.
    let context = OperationContext::of(subject);
    let evidence = context.valid_evidence(subject.facts);
    let subject = &Subject {
        facts: &evidence,
        ..*subject
    };

    let survey = subject.survey();
    let gaps_of = |check: Check| {
        gaps.iter()
            .filter(move |gap| check.needs().contains(&gap.need))
    };
    let mut findings = run_rules(RuleInput {
        subject,
        context: &context,
        survey: &survey,
        acceptance,
    });

    // A check that lacks facts can find something that is not there. For example, a topic whose
    // configs are hidden seems to have the defaults.
    findings.retain(|finding| !gaps_of(finding.check).any(|gap| gap.need.misleads_if_missing()));
    let reads_defaults = |check| [Check::NotCompacted, Check::MinIsrInFiles].contains(&check);
    findings.retain(|finding| {
        !reads_defaults(finding.check) || gaps_of(finding.check).next().is_none()
    });

    // Without the metadata log, an observer sees changes at the brokers, but not their causes.
    let has_log = !subject.lacks(Need::Log);
    findings.retain(|finding| has_log || !finding.check.needs().contains(&Need::History));

    context.adapt_advice(subject, &mut findings);
    let mut explanations = explain_topic(subject);
    if context.quorum == QuorumPhase::Leaderless {
        for explanation in &mut explanations {
            frozen::defer_remedies(explanation);
        }
    }

    recurrence::add_absent(subject, &mut findings);
    findings.sort_by_key(display_order);
    let accepted = findings
        .extract_if(.., |finding| acceptance.accepts(finding, subject.now))
        .collect();

    // A check with a gap counts as skipped only if kraftd could get the fact in this cluster.
    let unchecked = Check::ALL
        .iter()
        .copied()
        .filter(|check| gaps_of(*check).next().is_some());
    let skipped = unchecked
        .clone()
        .filter(|check| gaps_of(*check).any(|gap| gap.can_close(subject)));
    let gap_lines = gap_lines(subject, &gaps);
    let blind_spots = if gap_lines.is_empty() {
        None
    } else {
        blind_spots::line(subject, &gaps)
    };

    let mut verdict = Verdict {
        severity: Severity::Healthy,
        title: Severity::Healthy.title(),
        summary: String::new(),
        headline: String::new(),
        coverage: Coverage::of(subject, &gaps),
        overview: overview(subject),
        accepted,
        findings,
        affected: subject
            .facts
            .source
            .has_metadata()
            .then(|| survey.affected.clone()),
        explanations,
        unchecked: unchecked.collect(),
        skipped: skipped.collect(),
        gaps: gap_lines,
        blind_spots,
        mode: ProtectionsOff::of(subject),
        context,
    };
    summarize(subject, &mut verdict);
    verdict
}

/// The sort key of findings: by severity first.
///
/// Among equally severe ones, those about the quorum come first, because they make the others
/// stale. Then come observed causes, then the others by their worst effect, and last the guesses. A
/// lack of evidence follows the findings that may explain it.
fn display_order(finding: &Finding) -> impl Ord + use<> {
    let check = finding.check;
    let worst_effect = finding.effects.first();
    let is_lack_of_evidence = check == Check::PartialView;
    let loss_order = if check.has(CheckTrait::Loss) {
        check as usize
    } else {
        usize::MAX
    };
    let is_about_brokers =
        worst_effect.is_some() || (finding.is_problem() && !finding.brokers.is_empty());
    let effect_order = worst_effect.map_or((usize::MAX, Reverse(0)), |effect| {
        (effect.condition as usize, Reverse(effect.partitions.count))
    });

    (
        finding.severity,
        is_lack_of_evidence,
        loss_order,
        is_about_brokers,
        !check.has(CheckTrait::Cause),
        check.has(CheckTrait::Guess),
        effect_order,
    )
}

/// Sets the verdict's severity, title, summary and headline from its findings.
fn summarize(subject: &Subject<'_>, verdict: &mut Verdict) {
    let worst = verdict.problems().next();
    if let Some((worst, entry)) = worst.zip(verdict.entries().first()) {
        let severity = worst.severity;
        let cause = entry.advising_findings()[0];
        let title = match cause.check {
            Check::NoLeader => "No leader",
            _ => severity.title(),
        };
        let mut summary = match cause.effects.first() {
            Some(effect) => format!("{} {}", cause.text, effect.text),
            None => cause.text.clone(),
        };

        // The summary starts with a present problem. If a recurring problem that is absent at the
        // moment makes the verdict worse, the summary must name that too.
        let has_present_reason = verdict
            .problems()
            .any(|finding| finding.absent_since.is_none() && finding.severity == severity);
        if cause.absent_since.is_none() && !has_present_reason {
            summary += &format!(" {}", worst.text);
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
    if verdict.losses().next().is_some() {
        verdict.summary += " Messages may have been lost earlier.";
    }
    verdict.headline.clone_from(&verdict.summary);

    // A followed log directory cannot prove that the cluster is healthy.
    let follows_files = subject
        .facts
        .node
        .iter()
        .any(|node| node.status.source.is_some());
    if follows_files && subject.scope == Scope::Cluster {
        verdict.severity = Severity::Unknown;
        verdict.title = "No problem found";
    } else if verdict.skipped.iter().any(|check| !check.is_advice()) {
        verdict.summary += " Some checks could not run.";
    }
}

/// Says what works: who leads the quorum, and how many brokers and partitions are online.
fn overview(subject: &Subject<'_>) -> String {
    let facts = subject.facts;
    if let Some(local_node) = &facts.node {
        return node::overview(&local_node.status, subject.image(), subject.now);
    }

    let voters = count(facts.quorum.voters.len(), "voter");
    let leader = facts
        .quorum
        .leader
        .map(|id| format!("Controller {id} leads. {voters}"));
    if facts.source.has_metadata() {
        return list(
            leader
                .into_iter()
                .chain([node::describe_online(subject.image())]),
        ) + ".";
    }

    let text = match leader {
        _ if facts.source.obstacle.is_none() => {
            "Brokers and partitions are unknown: only a leader serves the metadata. To see the \
             last state in a node's log directory, run `kraftd status DIR`"
                .to_owned()
        }
        Some(leader) => leader,
        None => "The quorum is unknown, too".to_owned(),
    };
    if facts.brokers.is_empty() && !facts.answers.is_empty() {
        text + ". With --bootstrap-server, kraftd shows what a running broker knows."
    } else {
        text + "."
    }
}

/// Says which facts are missing, with one line for each reason and place.
fn gap_lines(subject: &Subject<'_>, gaps: &[Gap]) -> Vec<String> {
    // For files, and without any metadata, a finding already says what is unknown.
    if matches!(
        subject.facts.source.kind,
        SourceKind::Files { .. } | SourceKind::Nothing
    ) {
        return Vec::new();
    }

    let mut remaining = Vec::from_iter(gaps);
    let mut lines = Vec::new();
    while let Some(&Gap { reason, place, .. }) = remaining.first() {
        let alike = remaining.extract_if(.., |other| {
            other.place == *place && other.reason.to_string() == reason.to_string()
        });
        let missing = match &Vec::from_iter(alike.map(|gap| gap.need.title()))[..] {
            [first @ .., last] if !first.is_empty() => format!("{} and {last}", list(first)),
            single => list(single),
        };

        let at_nodes = |noun, ids: &[i32]| {
            format!(
                " at {noun}{} {}",
                form(ids.len(), "", "s"),
                examples(ids, ids.len())
            )
        };
        let place = match place {
            Place::Cluster => String::new(),
            Place::Brokers(ids) => at_nodes("broker", ids),
            Place::Controllers(ids) => at_nodes("controller", ids),
        };
        lines.push(match reason {
            Reason::NotAsked => format!("{missing}, which need `kraftd status --bootstrap-server`"),
            _ => format!("{missing}{place}: {reason}"),
        });
    }
    lines
}
