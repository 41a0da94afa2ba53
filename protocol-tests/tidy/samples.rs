//! Samples for the rules: violations that each rule must find, and valid code.

use super::code::Source;
use super::finding::Finding;
use super::{fixtures, raft_layers, rules};

/// Lines of `RULE PATH | TEXT | FINDINGS`. `\n` in the text is a line break. Each finding is given
/// by its beginning; `;` separates several.
const SAMPLES: &str = r##"
imports src/core/raft/a.rs | use crate::image::Image; | 1: `raft` must not import `image`
imports src/core/types/ids.rs | \nfn f(x: crate::raft::Epoch) {} | 2: `types` must not
imports src/core/image/mod.rs | use crate::{\n types::A,\n node::{B},\n}; | 1: `image` must not
imports src/network/wire/a.rs | use crate::client::Outgoing; | 1: `wire` must not import `client`
imports src/security/pki/a.rs | use crate::config::Scope; | 1: `pki` must not import `config`
imports src/inspection/http/a.rs | use crate::cli::A; | 1: `http` must not import `cli`
imports src/inspection/source/a.rs | use crate::inspection::http::A; | 1: `source` must not
imports src/inspection/history/a.rs | use crate::inspection::source::A; | 1: `history` must not
imports src/inspection/tree/a.rs | use crate::inspection::history::A; | 1: `tree` must not
imports src/core/raft/mod.rs | use kafka_protocol::messages; | 1: only `controller`,
imports src/attic/mod.rs | | 1: `attic` is unknown
imports src/core/controller/mod.rs | use crate::image::Image; |
imports src/core/controller/mod.rs | use kafka_protocol::messages; |
imports src/core/node/mod.rs | use crate::disk::Command; |
imports src/core/raft/mod.rs | // crate::image is mentioned |
imports src/main.rs | use crate::image::Image; |
imports src/core/raft/mod.rs | #[cfg(test)]\nmod tests {\n    use crate::image::Image;\n} |
purity src/core/raft/a.rs | use std::time::Instant; | 1: `std::time` in a pure module: take `now
purity src/core/raft/a.rs | use std::collections::{BTreeMap, HashMap}; | 1: `HashMap` in a pure
purity src/core/node/mod.rs | std::fs::read(path)?; | 1: `std::fs` in a pure module
purity src/core/image/mod.rs | async fn f() {} | 1: `async fn` in a pure module
purity src/diagnosis/a.rs | let now = SystemTime::now(); | 1: `SystemTime` in a pure module
purity src/core/raft/a.rs | fn f<'a>(x: &'a str) -> &'a str { Mutex(x) } | 1: `Mutex` in a pure
purity src/core/raft/a.rs | /* std::time /* nested */ Mutex */ // HashMap |
purity src/core/raft/a.rs | let a = "Mutex \" HashMap"; let b = 'x'; |
purity src/core/raft/a.rs | let a = r#"Mutex " HashMap"#; |
purity src/core/raft/a.rs | let a = MyHashMapLike; |
purity src/core/raft/tests/mod.rs | use std::collections::HashMap; |
purity src/network/server/a.rs | use std::collections::HashMap; |
purity src/core/disk/a.rs | use std::{\n fs, io}; | 1: `std::fs` in a; 1: `std::io` in a
purity src/core/node/a.rs | let id = Uuid::new_v4(); | 1: `new_v4` in a pure module
wall_clock src/inspection/http/a.rs | let ms = age_ms(at, wall_clock()); | 1: reads the wall clock
wall_clock src/core/raft/leader/progress.rs | last_fetch = now.wall; | 1: reads the wall clock
wall_clock src/core/raft/leader/progress.rs | let time = now.wall_at(last_fetch); |
wall_clock src/security/transport/oauth/a.rs | let now = wall_clock(); |
tests compat/a.rs | #[ignore = "slow"] | 1: make the test
tests compat/files/a.rs | #[test] | 1: name the system test's group
tests src/a.rs | #[path = "../compat/b.rs"] | 1: move a shared file
tests src/core/raft/vote_tests.rs | | 1: tests belong
tests src/core/raft/tests/vote.rs | |
log_fields src/a.rs | warn!(\n a = f(b),\n peer = ?peer, "x"); | 1: `?field`
log_fields src/a.rs | info!(?id, "x"); | 1: `?field`
log_fields src/a.rs | A => warn!(%id, a = f()?, " ?x"), B => debug!(a, ?id) |
raft src/core/raft/extensions/recovery/a.rs | impl Raft {} | 1: names `Raft`
raft src/core/raft/leader/a.rs | fn f(raft: &Raft) {} | 1: names `Raft`
raft src/core/raft/extensions/a.rs | fn f(config: &RaftConfig) {} // Raft |
raft src/core/raft/extensions/procedures/a.rs | impl Raft {} |
first_line src/a.rs | use std::fs; | 1: the first line is not
first_line src/a.rs | //! x | 1: the first line is not
first_line src/a.rs | | 1: the first line is not
first_line src/a.rs | //! The votes of an epoch. |
"##;

#[track_caller]
fn assert_findings(found: &[Finding], expected: &[&str], sample: &str) {
    let texts: Vec<String> = found
        .iter()
        .map(|it| format!("{}: {}", it.line, it.text))
        .collect();
    let is_expected = texts.len() == expected.len()
        && texts
            .iter()
            .zip(expected)
            .all(|(text, start)| text.starts_with(start));
    assert!(is_expected, "{sample}\nfound {texts:#?}");
}

#[test]
fn rules_find_violations_and_accept_valid_code() {
    for sample in SAMPLES.lines().filter(|line| !line.is_empty()) {
        let (head, rest) = sample.split_once(" |").unwrap();
        let (text, findings) = rest.rsplit_once('|').unwrap();
        let (rule, path) = head.split_once(' ').unwrap();
        let text = text.trim().replace("\\n", "\n") + "\n";
        let source = Source::new(path, &text);
        let found = match rule {
            "imports" => rules::imports(&source),
            "purity" => rules::purity(&source),
            "wall_clock" => rules::wall_clock(&source),
            "tests" => rules::tests(&source),
            "log_fields" => rules::log_fields(&source),
            "raft" => raft_layers::whole_state_machine(&source),
            "first_line" => rules::first_line(&source),
            other => panic!("unknown rule {other}"),
        };
        let expected = findings.split(';').map(str::trim);
        let expected: Vec<&str> = expected.filter(|it| !it.is_empty()).collect();
        assert_findings(&found, &expected, sample);
    }
}

#[test]
fn long_lines_and_files_found() {
    for (text, expected) in [
        (
            format!("//! a b\n// {}\n", "x".repeat(98)),
            &["2: 101 characters"][..],
        ),
        (format!("// {}\n", "é".repeat(97)), &[]),
        ("a();\n".repeat(601), &["1: 601 lines of code"]),
        ("a();\n\n// b\n".repeat(600), &[]),
        (format!("mod tests {{\n{}}}", "a();\n".repeat(601)), &[]),
    ] {
        assert_findings(
            &rules::sizes(&Source::new("src/a.rs", &text)),
            expected,
            &text,
        );
    }
}

#[test]
fn machine_specific_path_found() {
    let found = |text: &str| rules::machine_paths("a.txt", text).len();
    assert_eq!(found(&format!("log.dirs={}x/y\n", "/tm\u{70}/")), 1);
    assert_eq!(found(&format!("see {}someone/notes\n", "/hom\u{65}/")), 1);
    assert_eq!(found("log.dirs=/tmp/kafka-logs\n"), 0);
    assert_eq!(found(&format!("http://example.com{}x\n", "/hom\u{65}/")), 0);
}

#[test]
fn unused_fixture_and_wrong_manifest_found() {
    let file = |path: &str, text: &str| (path.to_owned(), text.as_bytes().to_vec());
    let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    let listed = format!("file\tkafka\tmade by\tsha256\n4.4.0/used/a\t4.4.0\tx\t{empty}\n");
    let mut tree = vec![
        file("fixtures/4.4.0/used/a", ""),
        file("fixtures/MANIFEST.tsv", &listed),
        file("src/a.rs", "read(\"fixtures/4.4.0/used\")"),
    ];
    let check = |tree: &[_], unused: &[&str], manifest: &[&str]| {
        assert_findings(&fixtures::unused(tree), unused, "unused");
        assert_findings(&fixtures::manifest(tree), manifest, "manifest");
    };
    check(&tree, &[], &[]);
    tree[0].1 = b"edited".to_vec();
    tree.push(file("fixtures/4.4.0/unused/b", ""));
    let not_listed = "1: 4.4.0/unused/b is not listed";
    let unused = ["1: no test uses"];
    check(&tree, &unused, &["2: 4.4.0/used/a has changed", not_listed]);
    tree.remove(0);
    check(&tree, &unused, &[not_listed, "2: 4.4.0/used/a is missing"]);
}
