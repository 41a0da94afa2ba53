//! Formats the output of `kraftd status` for a terminal: the verdict, the other problems, possible
//! message loss, explanations, then advice.

use std::fmt::Display;

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::{EXAMPLES_MAX, age_ms, clock, count, duration};
use kraftd_diagnosis::facts::listed::topic_lines;
use kraftd_diagnosis::facts::needs::Need;
use kraftd_diagnosis::remedies::explain::Explanation;
use kraftd_diagnosis::remedies::{Bootstrap, Connection, SharedRemedy};
use kraftd_diagnosis::stop::fault_tolerance_sentence;
use kraftd_diagnosis::{Check, Effect, Entry, Finding, Scope, Severity, Subject, Verdict};

use super::terminal::Text;
use crate::inspection::source::client_changes::RecentChanges;

/// The line that `--all` adds for a healthy cluster: whether the leaders are balanced, whether the
/// `metadata.version` is up to date, and which failures the cluster tolerates.
fn healthy_cluster_summary(verdict: &Verdict, subject: &Subject<'_>) -> Option<String> {
    let applies = verdict.severity() == Severity::Healthy
        && subject.lists_all
        && subject.scope == Scope::Cluster
        && !verdict.accepted().iter().any(Finding::is_problem);
    if !applies {
        return None;
    }

    // Only a check that has run and has found nothing allows a reassuring sentence.
    let findings = verdict.findings().iter().chain(verdict.accepted());
    let mut open_checks = Vec::from_iter(findings.map(|found| found.check));
    open_checks.extend(verdict.unchecked());
    let may_be_skewed = open_checks.contains(&Check::LeaderSkew)
        || open_checks.contains(&Check::LeadersNotPreferred);

    let mut sentences = Vec::new();
    if !may_be_skewed && subject.is_ready_for_balance() {
        let mut brokers = subject.image().brokers().values();
        sentences.push(if brokers.any(|broker| broker.rack.is_some()) {
            "Leaders are balanced within each rack."
        } else {
            "Leaders are balanced."
        });
    }
    if !open_checks.into_iter().any(Check::is_about_upgrade) {
        sentences.push("The metadata.version is up to date.");
    }
    let survival = (!subject.lacks(Need::TopicSettings)).then(|| fault_tolerance_sentence(subject));
    sentences.extend(survival.as_deref());

    Some(sentences.join(" ")).filter(|line| !line.is_empty())
}

/// Formats a verdict for the terminal. `subject` is `None` without metadata.
pub(super) fn text(
    verdict: &Verdict,
    subject: Option<&Subject<'_>>,
    changes: Option<&RecentChanges>,
    connection: &Connection,
) -> String {
    let bootstrap = Bootstrap::Address(subject.map(Subject::image), connection);
    let mut report = StatusWriter {
        out: Text::for_stdout(),
        verdict,
        subject,
        bootstrap,
    };

    report.write_verdict(changes);
    report.write_explanations();
    report.write_advice();
    report.out.out
}

struct StatusWriter<'a> {
    out: Text,
    verdict: &'a Verdict,
    subject: Option<&'a Subject<'a>>,
    bootstrap: Bootstrap<'a>,
}

/// Whether the finding belongs to the answer, and not to the advice at the end.
fn is_prominent(finding: &&Finding) -> bool {
    finding.check == Check::ProtectionOff
}

impl StatusWriter<'_> {
    fn write_verdict(&mut self, changes: Option<&RecentChanges>) {
        let verdict = self.verdict;
        let subject = self.subject;
        if let Some(totals) = verdict.totals() {
            let severity = verdict.severity();
            let title = format!("{}:", severity.title());
            self.out
                .titled(severity, &title, &format!("in total, {totals}."));
        }
        for entry in verdict.entries() {
            self.write_problem(&entry);
        }

        match verdict.severity() {
            Severity::Healthy => {
                let headline = lowercase_first(verdict.headline());
                self.out.titled(Severity::Healthy, "Healthy:", &headline);
            }
            Severity::Unknown if subject.is_some() => {
                let overview = lowercase_first(verdict.overview());
                self.out.prose(0, &format!("As far as known: {overview}"));
            }
            _ if subject.is_none() => self.out.prose(0, verdict.overview()),
            _ => {}
        }
        if let Some(line) = subject.and_then(|subject| healthy_cluster_summary(verdict, subject)) {
            self.out.prose(2, &line);
        }

        for finding in verdict.message_loss_findings() {
            let text = format!("{} [{}]", lowercase_first(&finding.text), finding.check);
            self.out.titled(Severity::Degraded, "Possible loss:", &text);
            self.write_details(finding, 2);
        }

        let notes = verdict.mode_line().into_iter();
        let notes = Vec::from_iter(notes.chain(verdict.accepted_line()));
        if !notes.is_empty() {
            self.out.prose(0, &notes.join(" "));
        }

        if let Some((changes, subject)) = changes.zip(subject) {
            self.write_recent_changes(changes, subject.now);
        }
        self.write_check_coverage();
        for found in verdict.findings().iter().filter(is_prominent) {
            let line = format!("{} {} [{}]", found.text, found.advice, found.check);
            self.out.prose(0, &line);
        }
    }

    /// Writes the recent changes, or nothing if the whole window is known to have none that can
    /// break clients.
    fn write_recent_changes(&mut self, changes: &RecentChanges, now: Timestamp) {
        let mut indent = 0;
        if !changes.shown.is_empty() {
            let pointer = match changes.more() {
                Some(more) => format!("{more} in `kraftd history`"),
                None => "see `kraftd history`".to_owned(),
            };
            let heading = format!("Recent changes that can affect clients ({pointer}):");
            self.out.prose(0, &heading);
            indent = 2;
        }

        for change in &changes.shown {
            let time = format!("  {}  ", clock(change.event.time, now));
            self.out.row_with_prose(&[(None, time)], &change.summary());
        }
        if let Some(limit) = changes.limit(now) {
            self.out.prose(indent, &limit);
        }
    }

    fn lists_all(&self) -> bool {
        self.subject.is_some_and(|subject| subject.lists_all)
    }

    /// Writes one problem: what clients notice, what else is known of the node, and what to do.
    fn write_problem(&mut self, entry: &Entry<'_>) {
        let lead = entry.lead_finding();
        let title = format!("{}:", entry.severity().title());
        let text = format!("{} [{}]", headline(lead, self.subject), lead.check);
        self.out.titled(entry.severity(), &title, &text);

        self.write_effects(entry);
        for other in entry.other_findings() {
            self.out
                .prose(2, &format!("{} [{}]", other.text, other.check));
        }

        if self.lists_all() {
            for finding in entry.findings() {
                self.write_fix(finding, 2);
            }
            return;
        }
        for finding in entry.advising_findings() {
            self.write_fix(finding, 2);
        }
        for warning in entry.warnings() {
            self.out.prose(2, warning);
        }
    }

    /// Writes the effects on clients. Only the worst has examples, unless the user wants all.
    fn write_effects(&mut self, entry: &Entry<'_>) {
        let mut counts = Vec::new();
        for (position, (_, effect)) in entry.effects().into_iter().enumerate() {
            if position == 0 || self.lists_all() {
                self.write_effect(effect, 2);
            } else {
                counts.push(format!("{}.", effect.count_text));
            }
        }

        if !counts.is_empty() {
            self.out.prose(2, &counts.join(" "));
        }
    }

    /// Writes which checks were skipped. For a healthy cluster or a single topic, it also writes
    /// what was checked and what never is, because the user may be looking for the cause of a
    /// client's failure.
    fn write_check_coverage(&mut self) {
        let verdict = self.verdict;
        let scope = self.subject.map(|subject| subject.scope);
        let says_extent =
            verdict.severity() == Severity::Healthy || matches!(scope, Some(Scope::Topic(_)));

        match verdict.checked_line() {
            Some(line) if says_extent => {
                self.out.prose(0, &line);
                self.write_skipped_checks();
                self.out.prose(0, verdict.not_covered_line());
            }
            _ => self.write_skipped_checks(),
        }
    }

    fn write_skipped_checks(&mut self) {
        let verdict = self.verdict;
        if !self.lists_all() {
            if let Some(line) = verdict.blind_spots() {
                self.out.prose(0, &format!("{line}."));
            }
            return;
        }

        if let Some(line) = verdict.skipped_line() {
            self.out.prose(0, &line);
        }
        for facts in verdict.gaps() {
            self.out
                .titled(Severity::Advice, "Not checked:", &format!("{facts}."));
        }
    }

    fn write_explanations(&mut self) {
        let shown = self.subject.map_or(0, Subject::examples_max);
        let all = self.verdict.explanations();
        let shared = self.verdict.shared_remedies();

        for explanation in all.iter().take(shown) {
            self.write_explanation(explanation, &shared);
        }
        if all.len() > shown {
            let first = count(shown, "partition");
            let line = format!("These are the first {first}; --all explains the others too.");
            self.out.prose(0, &line);
        }

        for remedy in &shared {
            self.out.row("");
            self.out.prose(0, &remedy.sentence());
            if let Some(command) = remedy.command(self.bootstrap) {
                self.out.command(2, &command);
            }
        }
    }

    fn write_explanation(&mut self, explanation: &Explanation, shared: &[SharedRemedy<'_>]) {
        self.out.row("");
        self.out.prose(0, &explanation.text);
        for (_, text) in &explanation.replicas {
            self.out.prose(2, text);
        }

        for (number, remedy) in (1..).zip(&explanation.remedies) {
            self.out
                .prose(2, &format!("{number}. {}", remedy.sentence()));
            if shared.iter().any(|common| common.covers(remedy)) {
                self.out
                    .prose(7, "See the command below, which covers several partitions.");
            } else if let Some(command) = remedy.command(self.bootstrap) {
                self.out.command(7, &command);
            }
        }
    }

    fn write_advice(&mut self) {
        let advice = self.verdict.findings().iter().filter(|found| {
            !found.is_problem() && !found.check.reports_message_loss() && !is_prominent(found)
        });

        for (at, finding) in advice.enumerate() {
            if at == 0 {
                self.out.row("");
                self.out.titled(Severity::Advice, "Advice", "");
            } else {
                self.out.separate();
            }
            self.out
                .prose(2, &format!("{} [{}]", finding.text, finding.check));
            self.write_details(finding, 4);
        }
    }

    fn write_details(&mut self, finding: &Finding, indent: usize) {
        for effect in &finding.effects {
            self.write_effect(effect, indent);
        }
        self.write_fix(finding, indent);
    }

    /// Whether to print a list of `names` entries in full: `--all` was given, and the finding's
    /// text has only the first few.
    fn lists_in_full(&self, names: usize) -> bool {
        self.lists_all() && names > EXAMPLES_MAX
    }

    fn write_effect(&mut self, effect: &Effect, indent: usize) {
        self.out.prose(indent, &effect.text);
        if self.lists_in_full(effect.partitions.count) {
            let rows = topic_lines(effect.partitions.names());
            self.write_topic_rows(rows, effect.condition.label(), indent + 2);
        }
    }

    /// Writes a row for each topic. Each has the `label`, because `grep` shows no heading.
    fn write_topic_rows(
        &mut self,
        rows: impl IntoIterator<Item = impl Display>,
        label: &str,
        indent: usize,
    ) {
        for row in rows {
            self.out.row(&format!("{:indent$}{row} ({label})", ""));
        }
    }

    /// Writes the advice and its commands, after the whole list of what they concern.
    fn write_fix(&mut self, finding: &Finding, indent: usize) {
        if self.lists_in_full(finding.partitions.len()) {
            let rows = topic_lines(finding.partitions.iter().cloned());
            self.write_topic_rows(rows, finding.check.name(), indent + 2);
        } else if !finding.is_problem() && self.lists_in_full(finding.topics.len()) {
            self.write_topic_rows(&finding.topics, finding.check.name(), indent + 2);
        }

        self.out.prose(indent, &finding.advice.to_string());
        for command in finding.commands(self.bootstrap) {
            self.out.command(indent + 2, &command);
        }
    }
}

fn lowercase_first(sentence: &str) -> String {
    let mut letters = sentence.chars();
    let first = letters.next().map(|letter| letter.to_ascii_lowercase());
    first.into_iter().chain(letters).collect()
}

/// The text of a finding. If it ends with a time, this adds how long ago that was.
fn headline(finding: &Finding, subject: Option<&Subject<'_>>) -> String {
    let text = lowercase_first(&finding.text);
    let now = subject.map(|subject| subject.now);
    match now.and_then(|now| Some(age_ms(finding.time_at_end_of_text()?, now))) {
        Some(ms) => format!("{}, {} ago.", text.trim_end_matches('.'), duration(ms)),
        None => text,
    }
}
