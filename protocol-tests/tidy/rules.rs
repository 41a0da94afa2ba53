//! The rules for one Rust file.

use std::sync::LazyLock;

use regex::Regex;

use super::code::{Source, regex, without_groups};
use super::finding::Finding;

/// The modules of its own crate that each module may import. Cargo guards the borders of crates.
const IMPORTS: &str = "
types:
keys: types
records: types
image: keys records types
raft: types
controller: image keys records types
disk: raft records types
node: controller disk image raft records types

pki:
auth: pki
transport: auth pki

wire:
open_files:
client: open_files wire
server: client open_files wire

common:
config:
storage:
diagnosis:

version:
tree:
history: tree
source: history tree
clients:
http: history source tree version
runtime: clients history http source tree version
cli: clients history http runtime source tree version
";

const PURE: [&str; 3] = ["src/common/", "src/core/", "src/diagnosis/"];

/// Code that pure modules must not contain, with the alternative.
const IMPURE: &str = "
std::time | take `now: types::Instant` as an argument
SystemTime | take the wall clock as an argument
new_v4 | take a seeded `types::SplitMix` as an argument
std::fs | emit a storage command; `storage` does the IO
std::io | emit a storage command or a request; `runtime` does the IO
std::net | emit a request; `server` does the IO
std::env | take the setting as an argument; `config` reads it
std::process | return an error; `node` decides whether the process stops
std::thread | return to the caller; `runtime` owns the threads
std::sync::mpsc | return outputs; `runtime` owns the channels
Mutex | take `&mut`; the core has one writer
RwLock | take `&mut`; the core has one writer
async fn | return outputs; the core never waits
.await | return outputs; the core never waits
HashMap | use `IndexMap` or `BTreeMap`: the order must not depend on a hash
HashSet | use `IndexSet` or `BTreeSet`: the order must not depend on a hash
";

/// Allowed lines in pure modules, each with its file.
const PURE_LINES: [(&str, &str); 2] = [
    // The caller brings the writer.
    (
        "src/diagnosis/json_stream.rs",
        "use std::io::self,std::io::Write;",
    ),
    // The codecs of libraries read slices through this trait.
    ("src/core/records/batch/codec.rs", "use std::io::Read;"),
];

const LINE_CHARS_MAX: usize = 100;
const FILE_LINES_MAX: usize = 600;

fn finding(source: &Source, line: usize, text: String) -> Finding {
    Finding {
        path: source.path.clone(),
        line,
        text,
    }
}

/// The paths in `src` that may read the wall clock, with what they need it for.
const WALL_CLOCK_READERS: &str = "
core/types/time.rs runtime/clock.rs | the clocks themselves
security/transport/clock.rs security/transport/mod.rs | the clocks themselves
core/node/leader/ core/node/snapshots/ core/raft/leader/mod.rs | timestamps in records
storage/formats/ | timestamps in files
core/node/status/ runtime/status.rs runtime/observer/source.rs | the time of a report
core/raft/describe.rs runtime/observer/fallback.rs | the time of a report
core/raft/extensions/recovery/ core/image/epoch_bump.rs cli/recover/ | the epochs after a loss
core/raft/extensions/conflict.rs | the time that names a conflict
runtime/observer/mirror.rs | the age of a copied snapshot
runtime/variables.rs | the time of a restore
network/client/brokers/log_ends/extents.rs | the age of messages
core/raft/extensions/procedures/status.rs | the clock in a node's status
network/wire/raft/local_status.rs | the clock in a node's status
security/transport/oauth/ security/transport/tls/ | validity periods
runtime/security.rs runtime/client.rs runtime/client_reload.rs | validity periods
network/server/login.rs network/client/peer/login.rs | validity periods of logins
core/controller/security/tokens/ | validity periods of delegation tokens
inspection/source/point.rs cli/history.rs cli/collect/mod.rs | ages of records
cli/logging.rs cli/quorum/mod.rs cli/storage_tool/ | timestamps in the output
";

/// A step of the wall clock must change no duration.
pub(crate) fn wall_clock(source: &Source) -> Vec<Finding> {
    static READ: LazyLock<Regex> = LazyLock::new(|| {
        regex(r"\.wall\b|\bwall_clock\b|\b(SystemTime|Timestamp|ZonedDateTime)::now\b")
    });
    let rows = WALL_CLOCK_READERS.lines();
    let mut readers = rows.flat_map(|row| row.split(' ').take_while(|it| *it != "|"));
    let path = source.path.strip_prefix("src/");
    if path.is_none_or(|path| readers.any(|it| !it.is_empty() && path.starts_with(it))) {
        return Vec::new();
    }
    let text = "reads the wall clock: measure a duration with an `Instant`, or add the file to \
                WALL_CLOCK_READERS if it needs a timestamp";
    let reads = source.product_lines().filter(|(_, it)| READ.is_match(it));
    let found = reads.map(|(line, _)| finding(source, line, text.to_owned()));
    found.collect()
}

/// Modules import only what [`IMPORTS`] allows; only four of them use the wire library.
pub(crate) fn imports(source: &Source) -> Vec<Finding> {
    let Some(module) = source.module() else {
        return Vec::new();
    };
    let modules = IMPORTS.lines().filter_map(|line| line.split_once(':'));
    let modules: Vec<(&str, &str)> = modules.collect();
    let Some((_, allowed)) = modules.iter().find(|(name, _)| *name == module) else {
        let text =
            format!("`{module}` is unknown: add its imports to IMPORTS and its line to lib.rs");
        return vec![finding(source, 1, text)];
    };
    let mut found = Vec::new();
    // In a crate that is one module, `crate::` leads to its own files.
    let is_whole_crate = ["common", "config", "storage"].contains(&module);
    for (line, path) in crate_paths(source) {
        let path = path.trim_start_matches("inspection::");
        let target = path.split("::").next().unwrap_or_default();
        let is_module = modules.iter().any(|(name, _)| *name == target);
        let is_allowed = allowed.split(' ').any(|name| name == target);
        if is_module && target != module && !is_allowed && !is_whole_crate {
            let text = format!(
                "`{module}` must not import `{target}` (allowed:{allowed}): move the type to a \
                 lower module, or return data and let the caller connect the two"
            );
            found.push(finding(source, line, text));
        }
    }
    if !["client", "controller", "server", "wire"].contains(&module) {
        for (line, text) in source.product_lines() {
            if text.contains("kafka_protocol") {
                let text = "only `controller`, `client`, `server` and `wire` import kafka_protocol";
                found.push(finding(source, line, text.to_owned()));
            }
        }
    }
    found
}

/// Every path that starts with `crate::`, as (line, path after it).
fn crate_paths(source: &Source) -> Vec<(usize, String)> {
    let mut paths = Vec::new();
    for (at, _) in source.bare.match_indices("crate::") {
        let line = source.line_at(at);
        if source.test_lines[line - 1] {
            continue;
        }
        let rest = &source.bare[at + "crate::".len()..];
        let first = word_path(rest);
        let text = match rest[first.len()..].starts_with('{') {
            true => without_groups(rest.split(';').next().unwrap_or(rest)),
            false => first,
        };
        paths.extend(text.split(',').map(|path| (line, word_path(path))));
    }
    paths
}

fn word_path(text: &str) -> String {
    text.chars()
        .take_while(|c| c.is_alphanumeric() || *c == '_' || *c == ':')
        .collect()
}

/// Pure modules take time, randomness and bytes as arguments.
pub(crate) fn purity(source: &Source) -> Vec<Finding> {
    if !PURE.iter().any(|part| source.path.starts_with(part)) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (line, mut text) in source.product_lines() {
        let paths;
        if text.starts_with("use ") {
            let rest: Vec<&str> = source.bare.lines().skip(line - 1).take(20).collect();
            paths = without_groups(rest.concat().split_inclusive(';').next().unwrap_or(text));
            text = &paths;
        }
        let is_pure =
            |(path, pure): &(&str, &str)| source.path.ends_with(path) && text.trim() == *pure;
        if PURE_LINES.iter().any(is_pure) {
            continue;
        }
        for (word, instead) in IMPURE.lines().filter_map(|line| line.split_once(" | ")) {
            if contains_word(text, word) {
                let text = format!("`{word}` in a pure module: {instead}");
                found.push(finding(source, line, text));
            }
        }
    }
    found
}

fn contains_word(text: &str, word: &str) -> bool {
    let edge = |c: Option<char>| !c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    text.match_indices(word).any(|(at, _)| {
        let first = word.starts_with(char::is_alphanumeric);
        let last = word.ends_with(char::is_alphanumeric);
        (!first || edge(text[..at].chars().next_back()))
            && (!last || edge(text[at + word.len()..].chars().next()))
    })
}

/// Tests run always, and follow one convention for their place.
pub(crate) fn tests(source: &Source) -> Vec<Finding> {
    let folder = source
        .path
        .strip_prefix("compat/")
        .and_then(|path| path.split('/').next());
    let has_groups = folder.is_some_and(|name| !["kerberos", "release"].contains(&name));
    let mut found = Vec::new();
    for (line, text) in (1..).zip(source.text.lines()) {
        let advice = match text.trim() {
            "#[test]" if has_groups => "name the system test's group, as in `#[runs::in_ci]`",
            it if it.starts_with("#[ignore") => "make the test fast and reliable, or delete it",
            it if it.starts_with("#[path") => "move a shared file to `protocol-tests/harness`",
            _ => continue,
        };
        found.push(finding(source, line, advice.to_owned()));
    }
    let endings = ["_tests.rs", "/tests.rs", "/testing.rs"];
    if endings.iter().any(|it| source.path.ends_with(it)) {
        let text = "tests belong in `mod tests` of their file, or in `tests/` of its folder";
        found.push(finding(source, 1, text.to_owned()));
    }
    found
}

/// Operators read the log from level INFO up, so its fields are not in Rust's syntax.
pub(crate) fn log_fields(source: &Source) -> Vec<Finding> {
    static FIELD: LazyLock<Regex> =
        LazyLock::new(|| regex(r"\b(?:info|warn|error)!\((?:[^;!]*\s)?\?[a-z]"));
    let lines = FIELD
        .find_iter(&source.bare)
        .map(|it| source.line_at(it.start()));
    let text = "`?field` shows Rust's syntax to operators: implement `Display`, write `%field`";
    lines
        .filter(|line| !source.test_lines[line - 1])
        .map(|line| finding(source, line, text.to_owned()))
        .collect()
}

/// Lines and files are short. A file's comments, blank lines and trailing tests do not count, so
/// that the limit rewards no packing.
pub(crate) fn sizes(source: &Source) -> Vec<Finding> {
    let mut found = Vec::new();
    for (line, text) in (1..).zip(source.text.lines()) {
        let count = text.chars().count();
        if count > LINE_CHARS_MAX {
            let text = format!("{count} characters: break the line at {LINE_CHARS_MAX}");
            found.push(finding(source, line, text));
        }
    }

    let has_tests_ahead = |line: &&str| !line.ends_with("mod tests {");
    let product_lines = source.bare.lines().take_while(has_tests_ahead).count();
    let is_code = |line: &&str| !line.trim().is_empty() && !line.trim().starts_with("//");
    let lines = source
        .text
        .lines()
        .take(product_lines)
        .filter(is_code)
        .count();
    if lines > FILE_LINES_MAX {
        let text = format!("{lines} lines of code: split the file (at most {FILE_LINES_MAX})");
        found.push(finding(source, 1, text));
    }
    found
}

/// The first line describes the file.
pub(crate) fn first_line(source: &Source) -> Vec<Finding> {
    let first = source.text.lines().next().unwrap_or_default();
    let words = first
        .strip_prefix("//! ")
        .map_or(0, |rest| rest.split_whitespace().count());
    if words < 2 {
        let text = "the first line is not a `//!` sentence: describe the file".to_owned();
        return vec![finding(source, 1, text)];
    }
    Vec::new()
}

/// Paths that exist only on one machine. `/tmp/kafka-logs` is a default in Kafka.
pub(crate) fn machine_paths(path: &str, text: &str) -> Vec<Finding> {
    // Written with escapes, or the rule would find this line.
    let roots = ["/wor\u{6b}/", "/tm\u{70}/", "/hom\u{65}/", "/roo\u{74}/"];
    let default = "/tmp/kafka-logs";
    let mut found = Vec::new();
    for (line, content) in (1..).zip(text.lines()) {
        let rest = content.replace(default, "");
        for root in roots {
            let starts = rest.match_indices(root).any(|(at, _)| {
                !rest[..at]
                    .chars()
                    .next_back()
                    .is_some_and(|c| c.is_alphanumeric() || c == '.')
            });
            if starts {
                let text = format!("`{root}...` exists only on one machine: use a relative path");
                found.push(Finding {
                    path: path.to_owned(),
                    line,
                    text,
                });
            }
        }
    }
    found
}
