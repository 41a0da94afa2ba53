//! The core consists of parts that own their state: limits that keep it so.

use super::code::{Source, item_end, regex};
use super::finding::Finding;

/// The most matches of a pattern in some product code.
struct Limit {
    /// The starts of the paths in `src`.
    paths: &'static [&'static str],
    /// The limit applies to each of these structs; without any, to all files together.
    structs: &'static [&'static str],
    pattern: &'static str,
    max: usize,
    fix: &'static str,
    /// A line that matches.
    sample: &'static str,
}

const FIELD: &str = r"(?m)^    (pub(\([^)]*\))? )?\w+: ";

const LIMITS: &[Limit] = &[
    Limit {
        paths: &["core/node/"],
        structs: &["Node"],
        pattern: FIELD,
        max: 16,
        fix: "put the field into the part that owns it",
        sample: "    pub(super) a: u8,",
    },
    Limit {
        paths: &["core/node/"],
        structs: &[],
        pattern: r"(?m)^impl Node\b",
        max: 5,
        fix: "write a method of the part that the rule changes",
        sample: "impl Node {}",
    },
    Limit {
        paths: &["core/node/"],
        structs: &["Writer", "Metadata", "DiskQueue", "Registrar", "Vitals"],
        pattern: r"(?m)^    pub\b",
        max: 0,
        fix: "keep the field private, and add a method",
        sample: "    pub(super) a: u8,",
    },
    Limit {
        paths: &["core/node/"],
        structs: &[],
        pattern: r"&('\w+ )?((mut )?Node|mut Raft)\b",
        max: 0,
        fix: "pass only the parts that the rule needs",
        sample: "fn f(node: &Node) {}",
    },
    Limit {
        paths: &["core/raft/"],
        structs: &["Raft"],
        pattern: FIELD,
        max: 19,
        fix: "put the field into the part that owns it",
        sample: "    a: u8,",
    },
    Limit {
        paths: &["core/raft/"],
        structs: &["AsLeader", "AsFollower"],
        pattern: FIELD,
        max: 9,
        fix: "return the result, and let the dispatch apply it",
        sample: "    pub(in crate::raft) a: u8,",
    },
    Limit {
        paths: &[
            "core/raft/leader/",
            "core/raft/follower/",
            "core/raft/voters/",
            "core/raft/log/",
        ],
        structs: &[],
        pattern: r"\b(Raft|Role)\b",
        max: 0,
        fix: "write a method of `AsLeader`, `AsFollower` or the part that the rule changes",
        sample: "impl Raft {}",
    },
    Limit {
        paths: &["core/raft/"],
        structs: &["Log", "Writes", "Calls", "Voters"],
        pattern: r"(?m)^    pub\b",
        max: 0,
        fix: "keep the field private, and add a method",
        sample: "    pub(super) a: u8,",
    },
    Limit {
        paths: &["core/raft/", "core/node/"],
        structs: &["OwnView", "Status", "Published"],
        pattern: r"\brole: .*\b(String|str)\b",
        max: 0,
        fix: "use `raft::RoleName`",
        sample: "    pub role: &'static str,",
    },
];

impl Limit {
    fn check(&self, sources: &[Source]) -> Vec<Finding> {
        match self.structs {
            [] => Vec::from_iter(self.check_in(sources, None)),
            names => Vec::from_iter(
                names
                    .iter()
                    .filter_map(|it| self.check_in(sources, Some(it))),
            ),
        }
    }

    fn check_in(&self, sources: &[Source], name: Option<&str>) -> Option<Finding> {
        let (pattern, mut places, mut has_code) = (regex(self.pattern), Vec::new(), false);
        let head = name.map(|it| regex(&format!(r"\bstruct {it}\b")));
        for source in sources {
            let path = source.path.strip_prefix("src/");
            if !path.is_some_and(|path| self.paths.iter().any(|it| path.starts_with(it))) {
                continue;
            }
            let code = &source.bare;
            let (start, end) = match head.as_ref().map(|it| it.find(code)) {
                None => (0, None),
                Some(Some(found)) => (found.start(), item_end(code, found.start())),
                Some(None) => continue,
            };
            has_code = true;
            let matches = pattern.find_iter(&code[start..end.unwrap_or(code.len())]);
            let lines = matches.map(|it| source.line_at(start + it.start()));
            let lines = lines.filter(|it| !source.test_lines[it - 1]);
            places.extend(lines.map(|it| (source.path.clone(), it)));
        }
        if !has_code {
            let text = format!("a limit finds no {}: correct it", name.unwrap_or("file"));
            return Some(Finding {
                path: format!("src/{}", self.paths[0]),
                line: 1,
                text,
            });
        }
        let (path, line) = places.get(self.max)?.clone();
        let text = format!(
            "{} such lines, at most {}: {}",
            places.len(),
            self.max,
            self.fix
        );
        Some(Finding { path, line, text })
    }
}

pub(crate) fn exceeded(sources: &[Source]) -> Vec<Finding> {
    LIMITS.iter().flat_map(|it| it.check(sources)).collect()
}

#[test]
fn each_limit_finds_one_line_too_many_and_missing_code() {
    for limit in LIMITS {
        let findings = |count| {
            let lines = format!("{}\n", limit.sample).repeat(count);
            let wrap = |name| format!("struct {name} {{\n{lines}}}\n");
            let text = match limit.structs {
                [] => lines.clone(),
                names => names.iter().map(wrap).collect(),
            };
            let path = format!("src/{}a.rs", limit.paths[0]);
            limit.check(&[Source::new(&path, &text)]).len()
        };
        let each = limit.structs.len().max(1);
        assert_eq!(findings(limit.max), 0, "{}", limit.pattern);
        assert_eq!(findings(limit.max + 1), each, "{}", limit.pattern);
        assert_eq!(limit.check(&[]).len(), each);
    }
}
