//! The upper half keeps its facts typed: code that would be a second form of a concept.

use std::sync::LazyLock;

use regex::Regex;

use super::code::{Source, regex};
use super::finding::Finding;

/// The paths in `src` (one after `!` is exempt), the pattern, and what to use instead.
const RULES: &[[&str; 3]] = &[
    [
        " ! core/controller/safeguards/policy",
        r"(value|stored|get)\(.{0,30}(DEMOTED|SICK_BROKERS|TRUSTED_DISKS|CRASH_DETECTION)\)",
        "a method of `Policy`",
    ],
    [
        "core/controller/safeguards/mod",
        r"pub(\([^)]*\))? mod ",
        "a private module, and export the items that other rules need",
    ],
    [
        " ! diagnosis",
        r"Finding(::\w+\(| \{)[^;]*\bCheck::",
        "a fact of `ClusterFacts`, and a rule in `kraftd_diagnosis::checks`",
    ],
    ["", "const SILENT_MS", "a limit of `types::silence`"],
    [
        "",
        "Result<.*, ExitCode>|== ExitCode::from",
        "`Failure`, and `report::exit` for the exit code",
    ],
    [
        "diagnosis observer/metadata observer/clients",
        r"pub(\(\w+\))? (async )?fn [^{;]*\) -> Result<[^{;]*, String>",
        "`Failure`",
    ],
    [
        "",
        r"has_field|what\.kind",
        "a variant of `observer::metadata::change::Change`",
    ],
    [
        " ! diagnosis/remedies core/types",
        "CommandLine::new",
        "an `Action` of `kraftd_diagnosis::remedies`",
    ],
    [
        "diagnosis observer/http ! diagnosis/facts/timeline",
        "in_controlled_shutdown",
        "`BrokerPhase`",
    ],
    [
        "diagnosis observer/clients",
        r"QuorumFacts|/ 2 \+ 1",
        "`QuorumView` and `types::majority`",
    ],
    [
        "cli observer/http observer/clients",
        "with_unpacked|past::load",
        "`observer::metadata::origin::Origin`",
    ],
];

pub(crate) fn retired(source: &Source) -> Vec<Finding> {
    static PATTERNS: LazyLock<Vec<Regex>> =
        LazyLock::new(|| Vec::from_iter(RULES.iter().map(|it| regex(it[1]))));
    let Some(path) = source.path.strip_prefix("src/") else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for ([paths, _, instead], pattern) in RULES.iter().zip(&*PATTERNS) {
        if path.contains("/tests/") {
            continue;
        }
        let (inside, exempt) = paths.split_once(" ! ").unwrap_or((paths, "-"));
        let has = |list: &str| list.split(' ').any(|it| path.starts_with(it));
        let matches = pattern.find_iter(&source.bare);
        let lines = matches.map(|it| source.line_at(it.start()));
        for line in lines.filter(|it| has(inside) && !has(exempt) && !source.test_lines[it - 1]) {
            let (path, text) = (source.path.clone(), format!("use {instead}"));
            found.push(Finding { path, line, text });
        }
    }
    found
}

#[test]
fn second_forms_are_found_only_where_they_are_retired() {
    let code = "pub fn a(\n    b: u8,\n) -> Result<u8, String> {}\nconst SILENT_MS: u64 = 1;\n";
    let lines = |path| Vec::from_iter(retired(&Source::new(path, code)).iter().map(|it| it.line));
    assert_eq!(lines("src/diagnosis/a.rs"), [4, 1]);
    assert_eq!(lines("src/core/raft/a.rs"), [4]);
    assert!(lines("compat/a.rs").is_empty());
    let count = |path| retired(&Source::new(path, "a(Finding::new(Check::Lag));")).len();
    assert_eq!(["src/cli/a.rs", "src/diagnosis/a.rs"].map(count), [1, 0]);
}
