//! Runs all rules on the facts. Each check finds something, passes, or names the fact that it
//! lacks.

use std::cmp::Reverse;

use kraftd_common::reason::Reason;
use kraftd_core::types::format::{count, examples, form, list};

use super::acceptance::Acceptance;
use super::blind_spots;
use super::checks::node;
use super::checks::run::{Input, run_rules};
use super::checks::table::{Check, Trait};
use super::context::{Context, QuorumPhase, frozen};
use super::coverage::Coverage;
use super::facts::missing::Place;
use super::facts::needs::{Gap, Need};
use super::facts::source::SourceKind;
use super::facts::subject::Subject;
use super::facts::survey::Scope;
use super::finding::{Finding, Severity};
use super::protections::mode::JavaMode;
use super::recurrence;
use super::remedies::explain::explain_topic;
use super::verdict::Verdict;

/// The only way to a verdict: commands, pages and metrics all call this function.
pub fn diagnose(subject: &Subject<'_>, acceptance: &Acceptance) -> Verdict {
    let gaps = subject.gaps();
    let context = Context::of(subject);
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
    let mut findings = run_rules(Input {
        subject,
        context: &context,
        survey: &survey,
        acceptance,
    });
    findings.retain(|found| !gaps_of(found.check).any(|gap| gap.need.misleads_if_missing()));
    // A topic that hides its settings seems to have the defaults.
    let reads_defaults = |check| [Check::NotCompacted, Check::MinIsrInFiles].contains(&check);
    findings.retain(|found| !reads_defaults(found.check) || gaps_of(found.check).next().is_none());
    // The changes that an observer sees at the brokers lack their causes.
    let has_log = !subject.lacks(Need::Log);
    findings.retain(|found| has_log || !found.check.needs().contains(&Need::History));

    context.adapt_advice(subject, &mut findings);
    let mut explanations = explain_topic(subject);
    if context.quorum == QuorumPhase::Leaderless {
        explanations.iter_mut().for_each(frozen::defer_remedies);
    }

    recurrence::add_absent(subject, &mut findings);
    findings.sort_by_key(rank);
    let accepted = findings
        .extract_if(.., |found| acceptance.covers(found, subject.now))
        .collect();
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
        mode: JavaMode::of(subject),
        context,
    };
    summarize(subject, &mut verdict);
    verdict
}

/// Of equally bad problems, those of the quorum stay first, because they make the others stale.
/// Then come observed causes, the others by their worst effect, and last the guesses. A lack of
/// evidence follows the findings that may explain it.
fn rank(finding: &Finding) -> impl Ord + use<> {
    let (check, worst) = (finding.check, finding.effects.first());
    let is_of_metadata = worst.is_some() || (finding.is_problem() && !finding.brokers.is_empty());
    let effect = worst.map(|worst| (worst.condition as usize, Reverse(worst.partitions.count)));
    (
        finding.severity,
        check == Check::PartialView,
        if check.has(Trait::Loss) {
            check as usize
        } else {
            usize::MAX
        },
        is_of_metadata,
        !check.has(Trait::Cause),
        check.has(Trait::Guess),
        effect.unwrap_or((usize::MAX, Reverse(0))),
    )
}

fn summarize(subject: &Subject<'_>, verdict: &mut Verdict) {
    let worst = verdict.problems().next();
    if let Some((worst, entry)) = worst.zip(verdict.entries().first()) {
        let severity = worst.severity;
        let cause = entry.advisers()[0];
        let title = match cause.check {
            Check::NoLeader => "No leader",
            _ => severity.title(),
        };
        let mut summary = match cause.effects.first() {
            Some(effect) => format!("{} {}", cause.text, effect.text),
            None => cause.text.clone(),
        };

        // A present problem leads, but the summary must also explain a verdict that is worse.
        let has_present_reason = verdict
            .problems()
            .any(|found| found.absent_since.is_none() && found.severity == severity);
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
    let follows_files = subject
        .facts
        .node
        .iter()
        .any(|node| node.status.source.is_some());
    if follows_files && subject.scope == Scope::Cluster {
        (verdict.severity, verdict.title) = (Severity::Unknown, "No problem found");
    } else if verdict.skipped.iter().any(|check| !check.is_advice()) {
        verdict.summary += " Some checks could not run.";
    }
}

/// What works.
fn overview(subject: &Subject<'_>) -> String {
    let facts = subject.facts;
    if let Some(own) = &facts.node {
        return node::overview(&own.status, subject.image(), subject.now);
    }
    let voters = count(facts.quorum.voters.len(), "voter");
    let leader = facts
        .quorum
        .leader
        .map(|id| format!("Controller {id} leads. {voters}"));
    if facts.source.has_metadata() {
        return list(leader.into_iter().chain([node::online(subject.image())])) + ".";
    }
    let known = match leader {
        _ if facts.source.obstacle.is_none() => {
            "Brokers and partitions are unknown: only a leader serves the metadata. To see the \
             last state in a node's log directory, run `kraftd status DIR`"
                .to_owned()
        }
        Some(leader) => leader,
        None => "The quorum is unknown, too".to_owned(),
    };
    match facts.brokers.is_empty() && !facts.answers.is_empty() {
        true => known + ". With --bootstrap-server, kraftd shows what a running broker knows.",
        false => known + ".",
    }
}

/// One line for each reason. For files, and without metadata, a finding says what is unknown.
fn gap_lines(subject: &Subject<'_>, gaps: &[Gap]) -> Vec<String> {
    let (mut rest, mut lines) = (Vec::from_iter(gaps), Vec::new());
    if matches!(
        subject.facts.source.kind,
        SourceKind::Files { .. } | SourceKind::Nothing
    ) {
        return lines;
    }
    while let Some(&Gap { reason, place, .. }) = rest.first() {
        let alike = rest.extract_if(.., |other| {
            other.place == *place && other.reason.to_string() == reason.to_string()
        });
        let what = match &Vec::from_iter(alike.map(|gap| gap.need.title()))[..] {
            [first @ .., last] if !first.is_empty() => format!("{} and {last}", list(first)),
            one => list(one),
        };
        let at = |noun, ids: &[i32]| {
            format!(
                " at {noun}{} {}",
                form(ids.len(), "", "s"),
                examples(ids, ids.len())
            )
        };
        let place = match place {
            Place::Cluster => String::new(),
            Place::Brokers(ids) => at("broker", ids),
            Place::Controllers(ids) => at("controller", ids),
        };
        lines.push(match reason {
            Reason::NotAsked => format!("{what}, which need `kraftd status --bootstrap-server`"),
            _ => format!("{what}{place}: {reason}"),
        });
    }
    lines
}
