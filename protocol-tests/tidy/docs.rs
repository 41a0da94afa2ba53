//! Links, source paths and make targets in Markdown files must exist.

use std::path::Path;

use regex::Regex;

use super::finding::Finding;

type Files = [(String, Vec<u8>)];

const REFERENCE: &str = r"(?x)
    \]\( (?<link> [^):\s]+ ) \)
  | ` (?<path> (?:src|compat|protocol-tests|fixtures|docs)/[\w./-]* | [\w/-]+\.rs ) `
  | (?:`|^) make\ (?<target> [a-z-]+ ) (?:`|$|\ +[A-Z\#])";

/// The references that lead nowhere. A path may omit its leading folders.
pub(crate) fn broken_references(files: &Files) -> Vec<Finding> {
    let reference = Regex::new(REFERENCE).expect("a valid pattern");
    let makefile = text_of(files, "Makefile");
    let mut found = Vec::new();
    for (page, bytes) in files.iter().filter(|(path, _)| path.ends_with(".md")) {
        for (line, text) in (1..).zip(String::from_utf8_lossy(bytes).lines()) {
            for parts in reference.captures_iter(text) {
                let exists = match (parts.name("link"), parts.name("path")) {
                    (Some(link), _) => link_exists(files, page, link.as_str()),
                    (_, Some(path)) => entries(files).any(|it| it.ends_with(path.as_str())),
                    _ => makefile.contains(&format!("\n{}:", &parts["target"])),
                };
                if !exists {
                    let text = format!("{} does not exist: correct or remove it", &parts[0]);
                    let path = page.clone();
                    found.push(Finding { path, line, text });
                }
            }
        }
    }
    found
}

/// The places in the manual that the program, its packages and its alerts name in vain.
pub(crate) fn broken_places(files: &Files) -> Vec<Finding> {
    let place = Regex::new(r"docs/[\w/-]+\.md(#[\w-]+)?").expect("a valid pattern");
    let is_shipped = |path: &str| {
        ["src/", "packaging/", "docs/monitoring/"]
            .iter()
            .any(|start| path.starts_with(start))
    };

    let mut found = Vec::new();
    for (path, bytes) in files.iter().filter(|(path, _)| is_shipped(path)) {
        for (line, text) in (1..).zip(String::from_utf8_lossy(bytes).lines()) {
            for link in place.find_iter(text).map(|link| link.as_str()) {
                if !link_exists(files, "README.md", link) {
                    let text = format!("{link} does not exist: correct it");
                    let path = path.clone();
                    found.push(Finding { path, line, text });
                }
            }
        }
    }
    found
}

/// All files and their folders.
fn entries(files: &Files) -> impl Iterator<Item = &Path> {
    files
        .iter()
        .flat_map(|(path, _)| Path::new(path).ancestors())
}

fn text_of<'a>(files: &'a Files, path: &str) -> &'a str {
    let file = files.iter().find(|(it, _)| it == path);
    file.and_then(|(_, bytes)| str::from_utf8(bytes).ok())
        .unwrap_or_default()
}

fn link_exists(files: &Files, page: &str, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let mut target: Vec<&str> = page.split('/').collect();
    if !file.is_empty() {
        target.pop();
    }
    for part in file.split('/') {
        match part {
            ".." if target.pop().is_none() => return false,
            "" | "." | ".." => {}
            name => target.push(name),
        }
    }
    let target = target.join("/");
    if anchor.is_empty() {
        return entries(files).any(|it| it == Path::new(&target));
    }
    let mut lines = text_of(files, &target).lines();
    lines.any(|line| line.starts_with('#') && anchor_of(line) == anchor)
}

/// The anchor that GitHub gives a heading.
fn anchor_of(heading: &str) -> String {
    let mut anchor = heading.trim_matches(['#', ' ']).replace(' ', "-");
    anchor.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
    anchor.to_lowercase()
}

#[test]
fn only_broken_references_are_found() {
    let page = "## The `a.b` key\n\
        [a](#the-ab-key) [b](../src/) [c](https://example.com) `src/a.rs` `a.rs` `make run T=1`\n\
        [a](#key) [b](src/a.rs) [c](../../src) `src/a` `b.rs` `make walk`";
    let files = [
        ("docs/a.md", page),
        ("src/a.rs", ""),
        ("Makefile", "\nrun:"),
    ];
    let found = broken_references(&files.map(|(path, text)| (path.into(), text.into())));
    assert_eq!(found.iter().map(|it| it.line).collect::<Vec<_>>(), [3; 6]);
}
