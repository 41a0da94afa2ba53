//! The words by which a system test recognises a log line or an error must still be in the product.
//!
//! System tests are slow, and CI runs only some of them. So they mark such words as
//! `phrase("...")`, and this rule finds a changed wording in seconds.

use std::sync::LazyLock;

use regex::Regex;

use super::code::{Source, regex};
use super::finding::Finding;

/// The call with its string.
static MARKED: LazyLock<Regex> = LazyLock::new(|| regex(r#"\bphrase\(\s*"((?:[^"\\]|\\.)*)""#));
/// A search for three or more words. A command with its flags is no prose.
static UNMARKED: LazyLock<Regex> = LazyLock::new(|| {
    regex(r#"\.(?:contains|starts_with|until_says|lines_with)\(\s*"(\w[^" ]* [^" ]+ \w[^"]*)""#)
});
/// A string goes on after a backslash at the end of a line.
static CONTINUATION: LazyLock<Regex> = LazyLock::new(|| regex(r"\\\n\s*"));

/// The code of the product without its tests and comments, with each string on one line.
pub(crate) fn product_text(sources: &[Source]) -> String {
    let mut text = String::new();
    for source in sources
        .iter()
        .filter(|source| source.path.starts_with("src/"))
    {
        for (line, is_test) in source.text.lines().zip(&source.test_lines) {
            if !is_test && !line.trim_start().starts_with("//") {
                text.push_str(line);
                text.push('\n');
            }
        }
    }
    CONTINUATION.replace_all(&text, "").into_owned()
}

/// Checks one file of `compat/` against the [`product_text`].
pub(crate) fn check(path: &str, text: &str, product: &str) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut report = |position: usize, advice: String| {
        found.push(Finding {
            path: path.to_owned(),
            line: text[..position].matches('\n').count() + 1,
            text: advice,
        });
    };

    for words in MARKED.captures_iter(text).filter_map(|call| call.get(1)) {
        if !product.contains(words.as_str()) {
            report(
                words.start(),
                format!("kraftd no longer says {:?}", words.as_str()),
            );
        }
    }

    // Words that the product lacks are Kafka's, and change only with its release.
    for words in UNMARKED.captures_iter(text).filter_map(|call| call.get(1)) {
        if product.contains(words.as_str()) {
            let advice = "match a check name or a JSON key, or else mark the words as a `phrase`";
            report(words.start(), advice.to_owned());
        }
    }
    found
}

#[test]
fn reworded_and_unmarked_phrases_are_found() {
    let code = "warn!(\"it has \\\n    crashed\");\n// it has failed\n";
    let product = product_text(&[Source::new("src/a.rs", code)]);
    let system_test = r#"node.until_says(phrase("it has crashed"));
        node.until_says(phrase("it has failed"));
        node.until_says("it has crashed");
        broker.until_says("Kafka Server started");"#;

    let found = check("compat/a.rs", system_test, &product);

    assert_eq!(
        Vec::from_iter(found.iter().map(|finding| finding.line)),
        [2, 3]
    );
}
