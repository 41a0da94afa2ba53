//! The readers of the log and of findings share their parts: code that would be a second one.

use super::code::{Source, regex};
use super::finding::Finding;

struct Rule {
    /// The starts of the paths in `src` that it applies to, and of those that are exempt.
    inside: &'static [&'static str],
    exempt: &'static [&'static str],
    pattern: &'static str,
    /// Matches that begin with this are allowed in this file.
    exception: Option<(&'static str, &'static str)>,
    instead: &'static str,
    /// A violation.
    sample: &'static str,
}

/// The code that writes the log of another node.
const COPIES: &[&str] = &[
    "shell/storage/copy/",
    "runtime/observer/download",
    "runtime/observer/mirror",
];

const RULES: &[Rule] = &[
    // No other method of this name takes two arguments. `fsck` replays through a trait.
    Rule {
        inside: &[""],
        exempt: &["core/image/", "shell/storage/verify/"],
        pattern: r"Image::replay\b|\w*\.replay\((?:[^(),]|\([^()]*\))+,\s*[^\s)]",
        exception: Some(("excerpt.", "observer/metadata/feed.rs")),
        instead: "`image::replayer::Replayer`",
        sample: "excerpt.replay(&it.record(), offset)",
    },
    Rule {
        inside: &[""],
        exempt: &[
            "core/node/",
            "observer/metadata/follower",
            "runtime/observer/mirror",
        ],
        pattern: r"\breplaced_end\b",
        exception: None,
        instead: "`observer::metadata::follower::LogFollower`",
        sample: "next < log.replaced_end",
    },
    Rule {
        inside: &["cli/", "observer/", "runtime/"],
        exempt: &["observer/metadata/follower"],
        pattern: r"\breader::[^;]*\bCursor\b",
        exception: None,
        instead: "`observer::metadata::follower::LogFollower`",
        sample: "use crate::storage::reader::{Cursor, Item};",
    },
    Rule {
        inside: COPIES,
        exempt: &[],
        pattern: r"\bstd::(\{[^;]*)?\bfs\b|\.(exists|is_file|is_dir)\(\)",
        exception: None,
        instead: "`storage::fs`, which a test can cut the power of",
        sample: "use std::{fs, io};",
    },
    Rule {
        inside: COPIES,
        exempt: &[],
        pattern: "Result<.*, String>",
        exception: None,
        instead: "`StorageFault` or `Failure`",
        sample: "fn copy() -> Result<(), String> {}",
    },
    Rule {
        inside: &[
            "diagnosis/",
            "cli/quorum/",
            "cli/status",
            "observer/http/",
            "observer/clients/quorum/",
        ],
        exempt: &[],
        pattern: r"\bADVICE\b|\bcheck: &('static )?str|\bcheck\.name\(\)(\.\w+_with| [=!]=)",
        exception: None,
        instead: "a variant of `kraftd_diagnosis::Check`",
        sample: "pub check: &'static str,",
    },
];

impl Rule {
    fn check(&self, sources: &[Source]) -> Vec<Finding> {
        let (pattern, mut found) = (regex(self.pattern), Vec::new());
        for source in sources {
            let Some(path) = source.path.strip_prefix("src/") else {
                continue;
            };
            let is_in = |starts: &[&str]| starts.iter().any(|it| path.starts_with(it));
            if !is_in(self.inside) || is_in(self.exempt) {
                continue;
            }
            for code in pattern.find_iter(&source.bare) {
                let line = source.line_at(code.start());
                let allows = |(start, file)| file == path && code.as_str().starts_with(start);
                if !source.test_lines[line - 1] && !self.exception.is_some_and(allows) {
                    let (path, text) = (source.path.clone(), format!("use {}", self.instead));
                    found.push(Finding { path, line, text });
                }
            }
        }
        found
    }
}

pub(crate) fn second_parts(sources: &[Source]) -> Vec<Finding> {
    RULES.iter().flat_map(|it| it.check(sources)).collect()
}

#[test]
fn each_rule_finds_its_sample_unless_the_file_is_exempt() {
    for rule in RULES {
        for (starts, count) in [(rule.inside, 1), (rule.exempt, 0)] {
            for start in starts {
                let source = Source::new(&format!("src/{start}a.rs"), rule.sample);
                assert_eq!(rule.check(&[source]).len(), count, "{}", rule.sample);
            }
        }
    }
}
