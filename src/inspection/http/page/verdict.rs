//! The banner and the findings, in the sentences of `kraftd status`.

use kraftd_core::image::BrokerPhase;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{EXAMPLES_MAX, clock, count};
use kraftd_diagnosis::diagnose;
use kraftd_diagnosis::remedies::explain::Explanation;
use kraftd_diagnosis::remedies::{Bootstrap, SharedRemedy};
use kraftd_diagnosis::stop::{Nodes, Question, Reply};
use kraftd_diagnosis::{Check, Effect, Entry, Finding, Scope, Severity, Subject, Verdict};
use maud::{Html, html};

use super::gaps::describe_gap;
use super::recent_changes;
use super::request::Page;
use super::words::{ago, command, prose, state};

const PROBLEMS_MAX: usize = 5;
const ADVICE_MAX: usize = 30;

/// Renders the verdict. The overview has all findings. Other views have only the first line, so
/// that their content starts high on the page.
pub(super) fn banner(page: &Page<'_>, verdict: &Verdict) -> Html {
    let now = page.now;
    let is_overview = page.view().is_empty();
    let entries = verdict.entries();
    let first = entries.first().map(Entry::lead_finding);
    let cause = first.map_or_else(|| verdict.summary(), |finding| &finding.text);

    html! {
        div #verdict.banner.(verdict.severity().key()) data-verdict {
            div.lead {
                p role="status" {
                    strong { (state(verdict.severity(), verdict.title())) } " "
                    span { (prose(cause)) }
                }
                @if let Some(first) = first {
                    " " (finding_age(page, first)) " "
                    @if !is_overview {
                        a href="?" { "Effects and fix" }
                    } @else if let Some((link, label)) = node_link(first) {
                        a href=(link) { (label) }
                    }
                }
            }
            span #age.dim data-keep { "as of " (clock(now, now)) }
            @if is_overview && let Some(entry) = entries.first() {
                div.details {
                    @if let Some(totals) = verdict.totals() {
                        p { b { "In total: " (totals) "." } }
                    }
                    (entry_details(page, entry))
                    @if cause != verdict.overview() { p.dim { (verdict.overview()) } }
                }
            }
        }
        @if is_overview {
            (problems(page, entries.get(1..).unwrap_or_default()))
            (possible_losses(page, verdict))
            @for found in verdict.findings().iter().filter(|found| is_prominent(found)) {
                @let advice = found.advice.to_string();
                p.unchecked { (state(Severity::Degraded, &found.text)) " " (prose(&advice)) }
            }
            (recent_changes::list(page, Scope::Cluster))
            (advice(page, verdict))
            @if let Some(line) = verdict.mode_line() { p.unchecked.dim { (line) } }
            @if let Some(line) = verdict.accepted_line() { p.unchecked.dim { (line) } }
            (checked_areas(verdict))
        }
    }
}

/// Renders which areas were checked. The list of what could not be checked is collapsed.
fn checked_areas(verdict: &Verdict) -> Html {
    html! {
        @if let Some(line) = verdict.checked_line() {
            p.unchecked.dim { (line) " " (verdict.not_covered_line()) }
        }
        @if let Some(line) = verdict.blind_spots() {
            details #gaps.unchecked.dim {
                summary { (prose(line)) "." }
                @for what in verdict.gaps() { p { "Not checked: " (prose(what)) "." } }
            }
        }
    }
}

fn is_prominent(finding: &Finding) -> bool {
    finding.check == Check::ProtectionOff
}

/// Renders how long ago the problem began, if the finding's text ends with that time.
fn finding_age(page: &Page<'_>, finding: &Finding) -> Html {
    let since = finding.time_at_end_of_text();
    html! { @if let Some(time) = since { span.dim { (ago(time, page.now)) } } }
}

/// The view that shows what a finding concerns, and its name.
fn node_link(finding: &Finding) -> Option<(String, String)> {
    match (finding.controller, &finding.brokers[..]) {
        (Some(id), _) => Some((format!("?view=quorum#voter-{id}"), format!("Voter {id}"))),
        (None, [id]) => Some((format!("?view=broker&name={id}"), format!("Broker {id}"))),
        _ => None,
    }
}

fn effect_line(finding: &Finding, effect: &Effect) -> Html {
    // The lists by state lack the partitions that a sick broker blocks with a full ISR.
    let target = match node_link(finding) {
        Some((broker, _)) if finding.check == Check::BrokerSick => broker,
        _ => format!("?view=partitions&state={}", effect.condition.key()),
    };
    html! {
        p { a.effect href=(target) { (state(Severity::of(effect.condition), &effect.text)) } }
    }
}

/// The advice and its commands.
fn render_fix(page: &Page<'_>, finding: &Finding) -> Html {
    html! {
        p.remedy { (prose(&finding.advice.to_string())) }
        @for text in finding.commands(Bootstrap::from_metadata(page.image)) { (command(&text)) }
    }
}

fn details(page: &Page<'_>, finding: &Finding) -> Html {
    html! {
        (earlier_failure_note(page, finding).unwrap_or_default())
        @for effect in &finding.effects { (effect_line(finding, effect)) }
        (render_fix(page, finding))
    }
}

/// Renders that the time of a broker's fencing may not be the time of its failure.
fn earlier_failure_note(page: &Page<'_>, finding: &Finding) -> Option<Html> {
    let [id] = finding.brokers[..] else {
        return None;
    };
    if BrokerPhase::of(page.image.broker(id)) != BrokerPhase::Fenced {
        return None;
    }

    let (fenced_at, _) = page.metadata.timeline.last_state_event(id)?;
    let gap = describe_gap(page.gaps.before_fencing(fenced_at)?, page.now);
    Some(html! { p { "Broker " (id) " may have failed earlier: this node has seen " (gap) "." } })
}

/// The effects, what else is known of the node, and what to do.
fn entry_details(page: &Page<'_>, entry: &Entry<'_>) -> Html {
    html! {
        (earlier_failure_note(page, entry.lead_finding()).unwrap_or_default())
        @for (finding, effect) in entry.effects() { (effect_line(finding, effect)) }
        @for other in entry.other_findings() { p { (prose(&other.text)) } }
        @for finding in entry.advising_findings() { (render_fix(page, finding)) }
        @for warning in entry.warnings() { p.remedy { (prose(warning)) } }
    }
}

fn list_item(page: &Page<'_>, severity: Severity, lead: &Finding, details: &Html) -> Html {
    let link = node_link(lead).filter(|(link, _)| *link != page.query.link());
    let node = lead.controller.or_else(|| lead.brokers.first().copied());
    html! {
        li data-key={ (lead.check.name()) @if let Some(id) = node { "-" (id) } } {
            p {
                (state(severity, prose(&lead.text))) " " (finding_age(page, lead))
                @if let Some((link, label)) = link { " " a href=(link) { (label) } }
            }
            div.details { (details) }
        }
    }
}

pub(super) fn finding_item(page: &Page<'_>, finding: &Finding) -> Html {
    list_item(page, finding.severity, finding, &details(page, finding))
}

/// The first `max` items, and a link to the others.
fn truncated_list(items: impl ExactSizeIterator<Item = Html>, max: usize) -> Html {
    let more = items.len().saturating_sub(max);
    html! {
        @for item in items.take(max) { (item) }
        @if more > 0 { li { a href="api/v1/status" { (count(more, "more finding")) } } }
    }
}

fn problems(page: &Page<'_>, entries: &[Entry<'_>]) -> Html {
    let items = entries.iter().map(|entry| {
        let details = entry_details(page, entry);
        list_item(page, entry.severity(), entry.lead_finding(), &details)
    });
    html! {
        @if !entries.is_empty() {
            ul.findings.box aria-label="Problems" { (truncated_list(items, PROBLEMS_MAX)) }
        }
    }
}

fn possible_losses(page: &Page<'_>, verdict: &Verdict) -> Html {
    html! {
        @if verdict.message_loss_findings().next().is_some() {
            ul.findings.box aria-label="Possible losses" {
                @for found in verdict.message_loss_findings() {
                    li {
                        p { b { (state(Severity::Degraded, "Possible loss")) } " " (found.text) }
                        div.details { (details(page, found)) }
                    }
                }
            }
        }
    }
}

fn advice(page: &Page<'_>, verdict: &Verdict) -> Html {
    let is_folded = |finding: &&Finding| {
        !finding.is_problem() && !is_prominent(finding) && !finding.check.reports_message_loss()
    };
    let advice = Vec::from_iter(verdict.findings().iter().filter(is_folded));

    html! {
        @if let Some(first) = advice.first() {
            details #advice.box {
                summary {
                    b { "Advice" } " " span.total { (count(advice.len(), "finding")) } " "
                    span.dim.first { (first.text) }
                }
                ul.findings {
                    (truncated_list(advice.iter().map(|one| finding_item(page, one)), ADVICE_MAX))
                }
            }
        }
    }
}

/// What `kraftd status --topic` or `--broker` prints. Nothing for an earlier state.
pub(super) fn findings_in(page: &Page<'_>, scope: Scope<'_>) -> Html {
    if page.is_past() {
        return Html::default();
    }

    let subject = Subject {
        scope,
        ..page.facts.seen.subject()
    };
    let verdict = diagnose(&subject, &page.facts.acceptance);
    let shared = verdict.shared_remedies();
    let bootstrap = Bootstrap::from_metadata(page.image);

    html! {
        (problems(page, &verdict.entries()))
        (possible_losses(page, &verdict))
        @if !verdict.explanations().is_empty() {
            details #why.box {
                summary { b { "The state of each replica, and all fixes" } }
                ul.findings {
                    @for explanation in verdict.explanations().iter().take(EXAMPLES_MAX) {
                        (render_explanation(explanation, &shared, bootstrap))
                    }
                    @for remedy in &shared {
                        li {
                            p.remedy { (prose(&remedy.sentence())) }
                            @if let Some(text) = &remedy.command(bootstrap) { (command(text)) }
                        }
                    }
                    @if verdict.explanations().len() > EXAMPLES_MAX {
                        li.dim {
                            "These are the first " (EXAMPLES_MAX) " partitions; "
                            code { "kraftd status --topic NAME --all" } " explains all."
                        }
                    }
                }
            }
        }
        (recent_changes::list(page, scope))
        (advice(page, &verdict))
        @if matches!(scope, Scope::Topic(_)) { (checked_areas(&verdict)) }
    }
}

/// What `kraftd can-stop --node` prints. Nothing for an earlier state.
pub(super) fn can_stop(page: &Page<'_>, id: i32) -> Html {
    let question = Question {
        nodes: Nodes::Ids(&[NodeId(id)]),
        is_permanent: false,
        allows_unavoidable: false,
        min_isr: None,
        lists_all: false,
    };
    let answer = (!page.is_past()).then(|| page.facts.seen.can_stop(question));
    let Some(Ok(own)) = answer else {
        return Html::default();
    };

    // A yes needs proof from after the request that the other nodes are alive, which takes seconds.
    // `own` is newer than that proof, so any other reply of it wins.
    let proven = page.stop_answer.as_ref();
    let answer = match proven {
        Some(proven) if own.reply == Reply::Yes => proven,
        _ => &own,
    };
    let is_unproven_yes = answer.reply == Reply::Yes && proven.is_none();
    let (severity, title) = match answer.reply {
        Reply::Yes if is_unproven_yes => (Severity::Unknown, "No objection so far"),
        Reply::Yes => (Severity::Healthy, answer.reply.title()),
        Reply::Unknown => (Severity::Unknown, answer.reply.title()),
        Reply::No => (Severity::Degraded, answer.reply.title()),
    };

    // The first line of a yes says that the stop is safe, so it is dropped until the full check has
    // confirmed that.
    let lines = &answer.lines[usize::from(is_unproven_yes)..];
    let now = page.now;
    html! {
        ul.findings.box aria-label="Restart" data-verdict {
            li {
                p {
                    b { "Can it stop now? " } (state(severity, title)) " "
                    @if proven.is_some() {
                        span.dim { "checked at " (clock(now, now)) }
                    } @else if is_unproven_yes {
                        a href=(page.query.with("check", "stop").link()) { "Run a full check" }
                    }
                }
                div.details { @for line in lines { p { (prose(line)) } } }
            }
        }
    }
}

fn render_explanation(
    explanation: &Explanation,
    shared: &[SharedRemedy<'_>],
    at: Bootstrap<'_>,
) -> Html {
    html! {
        li {
            p { (state(Severity::of(explanation.condition), &explanation.text)) }
            div.details {
                @for (_, text) in &explanation.replicas { p { (text) } }
                @for (number, remedy) in (1..).zip(&explanation.remedies) {
                    p.remedy { (format!("{number}. {}", remedy.sentence())) }
                    @if shared.iter().any(|common| common.covers(remedy)) {
                        p.dim { "See the command below, which covers several partitions." }
                    } @else if let Some(text) = &remedy.command(at) {
                        (command(text))
                    }
                }
            }
        }
    }
}
