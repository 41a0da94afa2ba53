//! The rules of the tree as tests: imports between modules, pure modules, sizes, first lines,
//! tests, references. Each finding names the rule and the fix. `tidy/samples.rs` tests the rules.

mod code;
mod cycles;
mod docs;
mod finding;
mod fixtures;
mod maps;
mod phrases;
mod property_seeds;
mod raft_layers;
mod rules;
mod samples;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use kraftd_test_support::root;

use self::finding::Finding;

/// Folders with downloaded or generated files.
const SKIPPED: [&str; 6] = [
    ".git",
    "target",
    "data",
    "compat/java/jars",
    "compat/java/target",
    "compat/kafka-suite/target",
];

/// Every file of the tree, as (path below the root with `/`, bytes).
pub(crate) fn tree() -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    walk(&root(), "", &mut files);
    files.sort();
    files
}

fn walk(root: &Path, below: &str, files: &mut Vec<(String, Vec<u8>)>) {
    for entry in fs::read_dir(root.join(below)).expect("a readable tree") {
        let entry = entry.expect("a readable tree");
        let name = entry.file_name().into_string().expect("a UTF-8 name");
        let path = if below.is_empty() {
            name
        } else {
            format!("{below}/{name}")
        };
        let kind = entry.file_type().expect("a readable tree");
        if kind.is_dir() && !SKIPPED.contains(&path.as_str()) {
            walk(root, &path, files);
        } else if kind.is_file() && path != ".git" {
            files.push((path, fs::read(entry.path()).expect("a readable tree")));
        }
    }
}

fn assert_none(findings: &[Finding]) {
    let lines: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert!(
        findings.is_empty(),
        "{} findings:\n{}",
        lines.len(),
        lines.join("\n")
    );
}

static RUST_FILES: LazyLock<Vec<code::Source>> = LazyLock::new(|| {
    let rust = tree().into_iter().filter(|(path, _)| path.ends_with(".rs"));
    let sources = rust.map(|(path, bytes)| {
        code::Source::new(&path, str::from_utf8(&bytes).expect("Rust files are UTF-8"))
    });
    sources.collect()
});

/// Applies a rule to every Rust file of the tree.
fn check_rust(rule: impl Fn(&code::Source) -> Vec<Finding>) {
    assert_none(&RUST_FILES.iter().flat_map(rule).collect::<Vec<_>>());
}

#[test]
fn no_import_cycles() {
    assert_none(&cycles::cycles(&RUST_FILES));
}

#[test]
fn modules_import_only_what_they_may() {
    check_rust(rules::imports);
}

#[test]
fn pure_modules_have_no_clock_randomness_io_or_threads() {
    check_rust(rules::purity);
}

#[test]
fn wall_clock_is_read_only_for_timestamps() {
    check_rust(rules::wall_clock);
}

#[test]
fn tests_follow_the_convention() {
    check_rust(rules::tests);
}

/// The name of a logger is the path of a module, so a move can silence a logger.
#[test]
fn each_logger_names_a_module() {
    let loggers = kraftd_core::keys::loggers::Loggers::default().levels();
    let modules = loggers.keys().filter_map(|it| it.strip_prefix("kraftd."));
    // Its events name their target, so a move cannot silence it.
    let modules = Vec::from_iter(modules.filter(|it| *it != "audit"));
    assert!(!modules.is_empty());
    for module in modules {
        // `logger_name` in `cli/logging.rs` renames this one.
        let module = module.replace("server.peer", "client.peer");
        let exists = ["src", "src/core", "src/network"].iter().any(|part| {
            let path = root().join(part).join(module.replace('.', "/"));
            path.is_dir() || path.with_extension("rs").exists()
        });
        assert!(exists, "a logger names {module}: keep that module");
    }
}

/// Cargo keeps a library out of a crate only while nothing in its manifest brings it in.
#[test]
fn pure_crates_build_without_tokio_and_rustls() {
    let libraries = |package: &str| {
        let mut tree = Command::new(env!("CARGO"));
        tree.args(["tree", "--frozen", "--prefix=none", "--package", package]);
        let output = tree.current_dir(root()).output().expect("cargo runs");
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8_lossy(&output.stdout);
        ["\ntokio v", "\nrustls v"].map(|library| text.contains(library))
    };
    assert_eq!(libraries("kraftd-core"), [false, false]);
    assert_eq!(libraries("kraftd-diagnosis"), [false, false]);
    assert_eq!(libraries("kraftd-config"), [false, false]);
    assert_eq!(libraries("kraftd-network"), [true, true]);
}

/// A test's library can turn on a feature of another one. Cargo would then compile that library and
/// all that uses it twice: for `make run`, and for `make test`.
#[test]
fn tests_change_no_feature_of_a_library() {
    let libraries = |edges: &str| {
        let mut tree = Command::new(env!("CARGO"));
        tree.args([
            "tree",
            "--frozen",
            "--prefix=none",
            "--format={p} {f}",
            "--edges",
            edges,
        ]);
        let output = tree.current_dir(root()).output().expect("cargo runs");
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8_lossy(&output.stdout).replace(" (*)", "");
        BTreeSet::from_iter(text.lines().map(str::to_owned))
    };
    let for_run = libraries("normal,build");
    let for_tests = libraries("normal,build,dev");

    let changed = Vec::from_iter(for_run.difference(&for_tests));
    assert!(!for_run.is_empty());
    assert!(
        changed.is_empty(),
        "name the tests' features in Cargo.toml: {changed:?}"
    );
}

#[test]
fn no_extension_and_no_handler_of_a_role_names_raft() {
    check_rust(raft_layers::whole_state_machine);
}

#[test]
fn maps_name_functions_that_exist() {
    let mut rules = Vec::new();
    for map in maps::MAPS {
        let rows = maps::rows(map, &RUST_FILES);
        assert!(!rows.is_empty(), "{map} has no map");
        rules.extend(rows);
    }

    rules.retain(|(_, exists)| !exists);
    assert_eq!(rules, []);
}

#[test]
fn lines_and_files_are_short() {
    check_rust(rules::sizes);
}

#[test]
fn first_line_describes_the_file() {
    check_rust(rules::first_line);
}

#[test]
fn no_machine_specific_paths() {
    let texts = tree().into_iter().filter_map(|(path, bytes)| {
        let text = String::from_utf8(bytes).ok()?;
        Some(rules::machine_paths(&path, &text))
    });
    assert_none(&texts.flatten().collect::<Vec<_>>());
}

#[test]
fn log_fields_are_not_in_debug_format() {
    check_rust(rules::log_fields);
}

#[test]
fn references_in_docs_exist() {
    let files = tree();
    assert_none(&docs::broken_references(&files));
    assert_none(&docs::broken_places(&files));
}

#[test]
fn system_tests_wait_only_for_words_that_the_product_has() {
    let product = phrases::product_text(&RUST_FILES);
    let mut found = Vec::new();
    for (path, bytes) in tree()
        .iter()
        .filter(|(path, _)| path.starts_with("compat/"))
    {
        if path.ends_with(".rs") {
            found.extend(phrases::check(
                path,
                &String::from_utf8_lossy(bytes),
                &product,
            ));
        }
    }
    assert_none(&found);
}

#[test]
fn every_fixture_is_used_by_a_test() {
    assert_none(&fixtures::unused(&tree()));
}

#[test]
fn manifest_lists_every_fixture_with_its_checksum() {
    assert_none(&fixtures::manifest(&tree()));
}
