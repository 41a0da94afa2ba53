//! Replaces what differs between two runs of a scenario: times, ages, ports, random ids and
//! counters.

use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::log::DAY;

/// Each pattern with its replacement.
const MASKS: [(&str, &str); 9] = [
    (r"127\.0\.0\.1:\d+", "<address>"),
    (r#"("port": ?|"port">:)\d{5}"#, "$1<port>"),
    (r"\b\d{3,} d( \d+ h)?\b", "<age>"),
    (r"\b\d+ min( \d+ s)?\b|\b\d+ (ms|s)\b", "<age>"),
    (r#"((Ms|data-[a-z]+)"?[:=]"?)\d+"#, "$1<ms>"),
    (r"\b(179|1[89]\d)\d{10}\b", "<now>"),
    ("prospective|unattached", "<searching>"),
    (r"(?m)^\S+_bucket\{.*\n", ""),
    (
        concat!(
            r"(?m)^(process_\S+|kraftd_connections|\w+(ms|bytes|ratio|size|startedcount|",
            r"_(seconds|total|sum|count|rate|avg|max))",
            r"(\{.*\})?) \S+$"
        ),
        "$1 <number>",
    ),
];

pub(super) fn mask(text: &str) -> String {
    static TIME: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d(\.\d+)?").unwrap());
    static OTHERS: LazyLock<[(Regex, &str); MASKS.len()]> =
        LazyLock::new(|| MASKS.map(|(pattern, mask)| (Regex::new(pattern).unwrap(), mask)));
    let text = TIME.replace_all(text, |found: &Captures<'_>| match &found[0] {
        time if time.starts_with(DAY) => time.to_owned(),
        _ => "<time>".to_owned(),
    });
    OTHERS
        .iter()
        .fold(text.into_owned(), |text, (pattern, mask)| {
            pattern.replace_all(&text, *mask).into_owned()
        })
}

/// The widths of columns depend on masked cells.
pub(super) fn table(text: &str) -> String {
    static GAP: LazyLock<Regex> = LazyLock::new(|| Regex::new("  +").unwrap());
    GAP.replace_all(text, "  ").into_owned()
}

/// The part of a page that depends on the cluster, with a line for each block.
pub(super) fn page(html: &str) -> String {
    static END: LazyLock<Regex> =
        LazyLock::new(|| Regex::new("</(tr|p|li|h2|section|header|nav)>").unwrap());
    // The scale of the timeline depends on today's date.
    static TIMELINE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"<form[^>]* id="timeline".*?</form>"#).unwrap());
    let html = &*TIMELINE.replace(html, "<timeline>");
    let body = html.find("<body").map_or(html, |at| &html[at..]);
    END.replace_all(body, "$0\n").into_owned()
}
