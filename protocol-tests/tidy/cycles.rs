//! Import cycles between files. An import counts for the file that defines the item, not for one
//! that re-exports it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::LazyLock;

use regex::Regex;

use super::code::{Source, regex, without_groups};
use super::finding::Finding;

/// The folders of the crates.
const ROOTS: [&str; 16] = [
    "protocol-tests/harness/",
    "protocol-tests/support/",
    "protocol-tests/tasks/",
    "protocol-tests/fuzz/",
    "protocol-tests/sim/",
    "protocol-tests/model-comparison/",
    "protocol-tests/",
    "compat/",
    "src/common/",
    "src/config/",
    "src/core/",
    "src/diagnosis/",
    "src/network/",
    "src/security/",
    "src/storage/",
    "src/",
];
/// Names of other crates and renamed items can look like an endless chain of re-exports.
const ALIASES_MAX: usize = 8;

static USE: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^(pub\S* )?use ([^;]+);"));
static VISIBILITY: LazyLock<Regex> = LazyLock::new(|| regex(r"pub\(in [a-z_:]+\)"));
static PATH: LazyLock<Regex> = LazyLock::new(|| regex("[a-z_]+(?:::[a-zA-Z0-9_]+)+"));

/// The path of a module or an item, beginning with the folder of its crate.
type Name = Vec<String>;

#[derive(Default)]
struct Graph<'a> {
    files: BTreeMap<Name, &'a str>,
    imports: BTreeMap<&'a str, Vec<Name>>,
    /// The item behind each name that a `use` introduces.
    aliases: BTreeMap<Name, Name>,
}

/// Each file that imports itself through other files.
pub(crate) fn cycles(sources: &[Source]) -> Vec<Finding> {
    let mut graph = Graph::default();
    sources.iter().for_each(|source| graph.add(source));
    let edges = graph.imports.iter().map(|(file, names)| {
        let others = names.iter().filter_map(|name| graph.file_of(name, 0));
        (*file, others.filter(|other| other != file).collect())
    });
    let edges: BTreeMap<&str, BTreeSet<&str>> = edges.collect();
    let found = edges.keys().filter_map(|file| {
        let cycle = shortest_cycle(&edges, file)?.join(" -> ");
        Some(Finding {
            path: (*file).to_owned(),
            line: 1,
            text: format!("import cycle {cycle}: move the shared items to a file of their own"),
        })
    });
    found.collect()
}

fn shortest_cycle<'a>(
    edges: &BTreeMap<&str, BTreeSet<&'a str>>,
    start: &'a str,
) -> Option<Vec<&'a str>> {
    let (mut paths, mut visited) = (VecDeque::from([vec![start]]), BTreeSet::new());
    while let Some(path) = paths.pop_front() {
        for &next in &edges[path.last()?] {
            if next == start {
                return Some(path);
            }
            if visited.insert(next) {
                paths.push_back([&path[..], &[next]].concat());
            }
        }
    }
    None
}

impl<'a> Graph<'a> {
    fn add(&mut self, source: &'a Source) {
        let Some(root) = ROOTS.into_iter().find(|it| source.path.starts_with(it)) else {
            return;
        };
        let parts = source.path[root.len()..].trim_end_matches(".rs").split('/');
        let parts = parts.filter(|it| !["mod", "main", "lib"].contains(it));
        let module: Name = [root].into_iter().chain(parts).map(str::to_owned).collect();
        let lines: Vec<_> = match root.starts_with("src/") {
            true => source.product_lines().map(|(_, it)| it).collect(),
            // In a module inside of a file, `super` is that file.
            false => source
                .bare
                .lines()
                .filter(|it| !(it.starts_with(' ') && it.contains("use super")))
                .collect(),
        };
        let text = lines.join("\n");
        // A visibility names a module, but imports nothing.
        let text = VISIBILITY.replace_all(&text, "pub");
        let imports = self.imports.entry(&source.path).or_default();
        for found in USE.captures_iter(&text) {
            for path in PATH.find_iter(&without_groups(&found[2])) {
                let item = absolute(&module, path.as_str());
                let alias = [&module[..], &item[item.len() - 1..]].concat();
                imports.extend(found.get(1).is_none().then(|| item.clone()));
                self.aliases.insert(alias, item);
            }
        }
        let rest = USE.replace_all(&text, "");
        imports.extend(
            PATH.find_iter(&rest)
                .map(|it| absolute(&module, it.as_str())),
        );
        self.files.insert(module, &source.path);
    }

    fn file_of(&self, name: &[String], depth: usize) -> Option<&'a str> {
        let length = (1..=name.len()).rfind(|it| self.files.contains_key(&name[..*it]))?;
        let item = name.get(..=length).unwrap_or_default();
        match self.aliases.get(item).filter(|_| depth < ALIASES_MAX) {
            Some(target) => self.file_of(&[target, &name[item.len()..]].concat(), depth + 1),
            None => Some(self.files[&name[..length]]),
        }
    }
}

fn absolute(module: &[String], path: &str) -> Name {
    let mut name = module.to_vec();
    for part in path.split("::") {
        match part {
            "crate" => name.truncate(1),
            "super" => name.truncate((name.len() - 1).max(1)),
            "self" => {}
            _ => name.push(part.to_owned()),
        }
    }
    name
}

#[test]
fn cycle_found_through_groups_and_re_exports() {
    let count = |text: &str| {
        let sources = [
            Source::new(
                "src/network/server/mod.rs",
                "pub use a::A;\npub use b::B;\n",
            ),
            Source::new(
                "src/network/server/a.rs",
                "use super::{\n    B,\n    Own,\n};\n",
            ),
            Source::new("src/network/server/b.rs", text),
        ];
        cycles(&sources).len()
    };
    assert_eq!(count("use super::Own;\n"), 0);
    assert_eq!(count("use crate::{server::{A as _}, types::T};\n"), 2);
    assert_eq!(count("fn f() { super::a::g() }\n"), 2);
}
