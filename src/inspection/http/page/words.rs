//! Values, states, times and sentences as markup. No text is cut, and no space is lost.

use std::sync::LazyLock;

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::{age_ms, duration};
use kraftd_diagnosis::Severity;
use maud::{Html, ToHtml, html};
use regex::Regex;

use super::request::Page;
use crate::inspection::history::causes::{Sentence, Subject};
use crate::inspection::history::change::config_time;
use crate::inspection::tree::iso_time;

/// A longer value shows only its first lines, until it is clicked.
const UNFOLDED_BYTES_MAX: usize = 600;

const MINUTE_MS: u64 = 60_000;

/// White space that a browser would merge, or show like a single space.
static UNUSUAL_SPACES: LazyLock<Regex> = LazyLock::new(|| compile_regex(r"\s{2,}|[^\S ]"));
/// The white space of [`UNUSUAL_SPACES`], and also a space at either end of a value.
static UNUSUAL_VALUE_SPACES: LazyLock<Regex> =
    LazyLock::new(|| compile_regex(r"\s{2,}|[^\S ]|^ | $"));

fn compile_regex(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// A value as text; a dash if it is empty.
pub(super) fn text(value: impl ToString) -> Html {
    let value = value.to_string();
    let marked = mark_spaces(&value, &UNUSUAL_VALUE_SPACES);
    match value.len() {
        0 => html! { span.dim { "–" } },
        1..=UNFOLDED_BYTES_MAX => marked,
        _ => html! { span.long tabindex="0" title="Click to show all" { (marked) } },
    }
}

/// Highlights the white space that `odd_spaces` matches, because two principals can differ only in
/// their spaces.
fn mark_spaces(text: &str, odd_spaces: &Regex) -> Html {
    let mut end = 0;
    html! {
        @for spaces in odd_spaces.find_iter(text) {
            @let start = std::mem::replace(&mut end, spaces.end());
            (text[start..spaces.start()]) span.space title="Unusual white space" {
                (spaces.as_str())
            }
        }
        (text[end..])
    }
}

/// The markup as a string. It is copied, because `maud` offers no way to borrow it.
fn html_string(markup: &Html) -> String {
    markup.clone().into_string()
}

pub(super) fn is_empty(markup: &Html) -> bool {
    html_string(markup).is_empty()
}

/// Whether `cell` has only the dash of an empty value.
pub(super) fn is_blank(cell: &Html) -> bool {
    html_string(cell) == html_string(&text(""))
}

pub(super) fn optional(value: Option<impl ToHtml>) -> Html {
    value.map_or_else(|| text(""), |value| value.to_html())
}

/// A state with its colour and its icon.
pub(super) fn state(severity: Severity, label: impl ToHtml) -> Html {
    html! { span.state.(severity.key()) { (label) } }
}

/// Renders a state that the metadata shows as healthy, such as "online". If the metadata may be
/// stale, that is only the last known state.
pub(super) fn healthy_state(page: &Page<'_>, label: &'static str) -> Html {
    html! {
        (state(page.healthy_severity(), page.healthy_label(label)))
        @if page.is_stale() { span.dim { ", was " (label) } }
    }
}

/// Renders the age of `time`. The time itself appears on hover and in copied text.
pub(super) fn ago(time: Timestamp, now: Timestamp) -> Html {
    let exact = iso_time(time);
    let ms = age_ms(time, now);
    // Round to whole minutes, so that the text changes less often.
    let ms = if ms < MINUTE_MS {
        ms
    } else {
        ms - ms % MINUTE_MS
    };
    html! {
        time datetime=(exact) title=(exact) {
            (duration(ms)) " ago" span.hidden { " (" (exact) ")" }
        }
    }
}

/// Renders a sentence of the commands' output: what is between backticks is code.
pub(super) fn prose(sentence: &str) -> Html {
    html! {
        @if sentence.matches('`').count().is_multiple_of(2) {
            @for (at, part) in sentence.split('`').enumerate() {
                @let part = mark_spaces(part, &UNUSUAL_SPACES);
                @if at % 2 == 1 { code { (part) } } @else { (part) }
            }
        } @else { (mark_spaces(sentence, &UNUSUAL_SPACES)) }
    }
}

/// Renders the words of a change, with a link to its subject.
pub(super) fn sentence(page: &Page<'_>, sentence: &Sentence) -> Html {
    html! {
        @match &sentence.subject {
            Subject::None => {}
            Subject::Topic(name) => (page.topic_link(name)),
            Subject::Broker(id) => a href=(page.to_broker(*id)) { "broker " (id) },
        }
        @match sentence.rest.strip_prefix(' ') {
            Some(rest) => { " " (text(rest)) }
            None => (text(&sentence.rest)),
        }
    }
}

/// Renders a command line, which is never cut.
pub(super) fn command(line: &str) -> Html {
    html! { span.command { code { (line) } button data-copy { "Copy" } } }
}

/// Renders an address. A long one may break, but not inside its port.
pub(super) fn address(address: &str) -> Html {
    let (host, port) = address.split_at(address.rfind(':').unwrap_or_default());
    html! { span.whole { (text(host)) span.port { (port) } } }
}

/// Renders the value of a config; a time also in larger units.
pub(super) fn config_value(key: &str, value: &str) -> Html {
    let time = config_time(key, value);
    html! { (text(value)) @if let Some(time) = time { span.dim { " (" (time) ")" } } }
}
