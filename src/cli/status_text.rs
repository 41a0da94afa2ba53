//! A verdict for a terminal: the answer, the other problems, losses, explanations, then advice.

use crate::advice::facts::needs::Need;
use crate::advice::remedies::explain::Explanation;
use crate::advice::remedies::{Bootstrap, Connection, Shared};
use crate::advice::stop::survival;
use crate::advice::{Check, Finding, Scope, Severity, Subject, Verdict};
use crate::observe::text::one_line;
use crate::types::format::{EXAMPLES_MAX, age_ms, count, duration, list};

/// The answers of a healthy cluster to frequent questions that no advice answers.
fn fine(verdict: &Verdict, subject: &Subject<'_>) -> Option<String> {
    let mut brokers = subject.image().brokers().values();
    let balance = match brokers.any(|it| it.rack.is_some()) {
        true => "Leaders are balanced within each rack.",
        false => "Leaders are balanced.",
    };
    let checks = || {
        verdict
            .findings()
            .iter()
            .chain(verdict.accepted())
            .map(|found| found.check)
            .chain(verdict.unchecked().iter().copied())
    };
    let is_skewed = checks().any(|it| matches!(it, Check::LeaderSkew | Check::LeadersNotPreferred));
    let has_upgrade = checks().any(Check::is_upgrade);
    let answers = [
        (is_skewed, balance),
        (has_upgrade, "No broker supports a newer metadata.version."),
    ];
    let answers = answers.into_iter().filter(|(has_advice, _)| !has_advice);
    let survival = (!subject.lacks(Need::TopicSettings)).then(|| survival(subject));
    let texts = answers.map(|(_, text)| text).chain(survival.as_deref());
    let applies = verdict.severity() == Severity::Healthy
        && subject.scope == Scope::Cluster
        && !verdict.accepted().iter().any(Finding::is_problem);
    applies
        .then(|| Vec::from_iter(texts).join(" "))
        .filter(|line| !line.is_empty())
}

/// `subject` is `None` without metadata.
pub(super) fn text(
    verdict: &Verdict,
    subject: Option<&Subject<'_>>,

    connection: &Connection,
) -> String {
    let bootstrap = Bootstrap::In(subject.map(Subject::image), connection);
    let mut lines = Vec::new();
    for finding in verdict.problems() {
        let title = finding.severity.title();
        lines.push(format!("{title}: {}", headline(finding, subject)));
        lines.extend(details(finding, subject, bootstrap, "  "));
    }
    match verdict.severity() {
        Severity::Healthy => lines.push(format!("Healthy: {}", lowercase(verdict.summary()))),
        Severity::Unknown if subject.is_some() => {
            lines.push(format!(
                "No problem was found. In all: {}",
                lowercase(verdict.overview())
            ));
        }
        _ if subject.is_none() => lines.push(verdict.overview().to_owned()),
        _ => {}
    }
    lines.extend(
        subject
            .and_then(|subject| fine(verdict, subject))
            .map(|line| format!("  {line}")),
    );
    lines.extend(verdict.accepted_line());
    for finding in verdict.losses() {
        lines.push(format!(
            "Possible loss: {} [{}]",
            lowercase(&finding.text),
            finding.check
        ));
        lines.extend(details(finding, subject, bootstrap, "  "));
    }
    lines.extend(
        verdict
            .gaps()
            .iter()
            .map(|what| format!("Not checked: {what}.")),
    );
    let is_prominent = |finding: &&Finding| finding.check == Check::ProtectionOff;
    let prominent = verdict.findings().iter().filter(is_prominent);
    lines.extend(
        prominent.map(|found| format!("{} {} [{}]", found.text, found.advice, found.check)),
    );
    let shown = subject.map_or(0, Subject::examples_max);
    let shared = verdict.shared_remedies();
    for explanation in verdict.explanations().iter().take(shown) {
        lines.push(String::new());
        lines.extend(explained(explanation, &shared, bootstrap));
    }
    if verdict.explanations().len() > shown {
        let first = count(shown, "partition");
        lines.push(format!("These are the first {first}; --all explains all."));
    }
    for remedy in &shared {
        lines.extend([String::new(), remedy.sentence()]);
        lines.extend(remedy.command(bootstrap).map(|it| format!("  {it}")));
    }
    let advice = verdict
        .findings()
        .iter()
        .filter(|found| !found.is_problem() && !found.check.is_loss());
    for (at, finding) in advice.filter(|finding| !is_prominent(finding)).enumerate() {
        if at == 0 {
            lines.extend([String::new(), "Advice".to_owned()]);
        }
        lines.push(format!("  {} [{}]", finding.text, finding.check));
        lines.extend(details(finding, subject, bootstrap, "    "));
    }
    lines.iter().map(|line| one_line(line) + "\n").collect()
}

fn lowercase(sentence: &str) -> String {
    let mut letters = sentence.chars();
    let first = letters.next().map(|it| it.to_ascii_lowercase());
    first.into_iter().chain(letters).collect()
}

/// The text of a finding, with the age of the time that ends it.
fn headline(finding: &Finding, subject: Option<&Subject<'_>>) -> String {
    let text = lowercase(&finding.text);
    match (text.strip_suffix(" UTC."), finding.since, subject) {
        (Some(start), Some(since), Some(subject)) => {
            let age = duration(age_ms(since.time, subject.now));
            format!("{start} UTC, {age} ago.")
        }
        _ => text,
    }
}

fn details(
    finding: &Finding,
    subject: Option<&Subject<'_>>,
    at: Bootstrap<'_>,
    indent: &str,
) -> Vec<String> {
    let lists_all = subject.is_some_and(|it| it.lists_all);
    let mut lines = Vec::new();
    let is_cut = |names: usize| lists_all && names > EXAMPLES_MAX;
    for effect in &finding.effects {
        lines.push(effect.text.clone());
        if is_cut(effect.partitions.count) {
            lines.push(format!("  All: {}", list(effect.partitions.names())));
        }
    }
    if is_cut(finding.partitions.len()) {
        lines.push(format!("All: {}", list(&finding.partitions)));
    } else if !finding.is_problem() && is_cut(finding.topics.len()) {
        lines.push(format!("Topics: {}", list(&finding.topics)));
    }
    lines.push(finding.advice.clone());
    let commands = finding.commands(at);
    lines.extend(commands.map(|it| format!("  {it}")));
    lines.iter().map(|it| format!("{indent}{it}")).collect()
}

fn explained(it: &Explanation, shared: &[Shared<'_>], at: Bootstrap<'_>) -> Vec<String> {
    let mut lines = vec![it.text.clone()];
    lines.extend(it.replicas.iter().map(|(_, text)| format!("  {text}")));
    for (number, remedy) in (1..).zip(&it.remedies) {
        lines.push(format!("  {number}. {}", remedy.sentence()));
        let command = match shared.iter().any(|it| it.covers(remedy)) {
            true => Some("See the command for several partitions below.".to_owned()),
            false => remedy.command(at),
        };
        lines.extend(command.map(|it| format!("       {it}")));
    }
    lines
}
