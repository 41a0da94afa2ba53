//! The rules of the controller and the advice name what they read.

use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;

use super::code::{Source, item_end, regex};
use super::finding::Finding;

static THIRD_FIELD: LazyLock<Regex> =
    LazyLock::new(|| regex(r"(?:\b[a-z_]\w*|[)\]?])(?:\s*\.\d)*\s*\.2\b"));
/// The parameters of a closure.
static CLOSURE: LazyLock<Regex> =
    LazyLock::new(|| regex(r"(?:[(,=&]|move)\s*\|[^|;=]*\bit\b[^|;=]*\|"));
/// A pattern or parameter for the next block.
static HEAD: LazyLock<Regex> = LazyLock::new(|| {
    regex(r"\bfor [^;=|\n]*\bit\b[^;=|\n]* in |\bif let [^;=]*\bit\b[^;=]*=|\bfn [^{;]*\bit\)?: ")
});
/// A pattern for the rest of its block.
static STATEMENT: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^ *let [^;=]*\bit\b[^;=]*="));

/// The first of `ends` outside of brackets, or else the bracket that closes the code around `from`.
fn end_of(code: &str, from: usize, ends: &str) -> usize {
    let mut depth = 0;
    let is_end = |letter: char| {
        let is_wanted = depth == 0 && ends.contains(letter);
        depth += i32::from("([{".contains(letter)) - i32::from(")]}".contains(letter));
        is_wanted || depth < 0
    };
    code[from..].find(is_end).map_or(code.len(), |at| from + at)
}

/// Where each `it` is bound, and where it is visible.
fn bindings(code: &str) -> Vec<(usize, Range<usize>)> {
    let closures = CLOSURE.find_iter(code).map(|found| {
        (
            found.end() - 1,
            found.end()..end_of(code, found.end(), ",;"),
        )
    });
    let heads = HEAD.find_iter(code).map(|found| {
        let is_function = found.as_str().starts_with("fn");
        let block = end_of(
            code,
            if is_function {
                found.start()
            } else {
                found.end()
            },
            "{",
        );
        (found.end(), block..item_end(code, block).unwrap_or(block))
    });
    let statements = STATEMENT.find_iter(code).map(|found| {
        let end = end_of(code, found.end(), ";");
        (found.end(), end..end_of(code, end, ""))
    });
    closures.chain(heads).chain(statements).collect()
}

pub(crate) fn unnamed(source: &Source) -> Vec<Finding> {
    if !matches!(source.module(), Some("controller" | "diagnosis")) {
        return Vec::new();
    }
    let (code, all) = (&source.bare, bindings(&source.bare));
    let fields = THIRD_FIELD
        .find_iter(code)
        .map(|found| (found.end(), "`.2` has no name: use a struct or a pattern"));
    let shadows = all
        .iter()
        .filter(|(at, _)| all.iter().any(|(_, scope)| scope.contains(at)));
    let shadows = shadows.map(|(at, _)| (*at, "this `it` shadows another: name one of them"));
    let found = fields.chain(shadows).map(|(at, text)| Finding {
        path: source.path.clone(),
        line: source.line_at(at),
        text: text.to_owned(),
    });
    Vec::from_iter(found.filter(|finding| !source.test_lines[finding.line - 1]))
}

#[test]
fn third_fields_and_shadows_are_found() {
    for (code, count) in [
        ("a(found.2, it.1.2.b(), c()\n.2, 0.2, 0..2)", 3),
        ("a.map(|it| it.b().any(|it| it))", 1),
        ("a.map(|it| it.b()).any(|it| it || it.c || d)", 0),
        ("for it in a.filter(|it| it) { b(|it| it) } c(|it| it)", 1),
        ("fn a(it: u8) { b(|(_, it)| it) } fn c() { d(|it| it) }", 1),
        ("{\nlet it = a(|it| it);\nb(|it| it) } c(|it| it)", 1),
    ] {
        assert_eq!(
            unnamed(&Source::new("src/diagnosis/a.rs", code)).len(),
            count,
            "{code}"
        );
        assert!(unnamed(&Source::new("src/core/raft/a.rs", code)).is_empty());
    }
}
