//! Property tests take their seed from `.ci/seed`.

use std::sync::LazyLock;

use regex::Regex;

use super::code::{Source, regex};
use super::finding::Finding;

/// Without a config, proptest draws a new seed in each run.
pub(crate) fn unseeded(source: &Source) -> Vec<Finding> {
    static START: LazyLock<Regex> =
        LazyLock::new(|| regex(r"\bproptest!\s*[({]|\bTestRunner::\w+\("));
    // The config comes first: before the first test, closure or statement.
    static SEEDED: LazyLock<Regex> = LazyLock::new(|| regex(r"^[^|;\]]*\bseeded_config\(\)"));

    let starts = START.find_iter(&source.bare);
    let unseeded = starts.filter(|start| !SEEDED.is_match(&source.bare[start.end()..]));
    let findings = unseeded.map(|start| Finding {
        path: source.path.clone(),
        line: source.line_at(start.start()),
        text:
            "draws a new seed in each run: begin with `#![proptest_config(seeded_config())]`, or \
               pass `seeded_config()` as the first argument"
                .to_owned(),
    });
    findings.collect()
}

#[test]
fn property_tests_have_the_committed_seed() {
    super::check_rust(unseeded);
}

#[test]
fn each_form_of_a_property_test_needs_the_seed() {
    for (code, count) in [
        ("proptest! { #[test] fn a(b: u8) { seeded_config() } }", 1),
        ("proptest! { #![proptest_config(Config::default())] }", 1),
        ("proptest!(|(b: u8)| { seeded_config() });", 1),
        ("TestRunner::default(); seeded_config();", 1),
        ("proptest! { #![proptest_config(seeded_config())] }", 0),
        (
            "proptest!(Config { cases: 1, ..seeded_config() }, |(b: u8)| {});",
            0,
        ),
        ("TestRunner::new(seeded_config());", 0),
    ] {
        let findings = unseeded(&Source::new("src/core/a.rs", code));
        assert_eq!(findings.len(), count, "{code}");
    }
}
