//! Idioms that readers have to decode, in comments, messages and names.

use memchr::memmem::find;
use regex::Regex;

use super::code::Source;
use super::finding::Finding;

/// Each idiom with plain words to use instead.
const IDIOMS: [(&str, &str); 25] = [
    ("whoever", "the client, the peer, the caller"),
    ("nobody", "no client, no voter"),
    ("somebody", "a client, another voter"),
    ("is told", "is notified, is logged"),
    ("are told", "are notified, are logged"),
    ("tells of", "reports"),
    ("makes no sense", "is invalid, is inconsistent"),
    ("no good", "invalid"),
    ("patience", "timeout"),
    ("is let go", "is released"),
    ("lets go", "releases"),
    ("taken away", "removed"),
    ("is taken", "is accepted, is in use"),
    ("is gone", "is deleted, is missing"),
    ("passed over", "skipped"),
    ("left aside", "ignored"),
    ("hears", "receives"),
    ("haste", "fast failover"),
    ("room", "space, module"),
    ("makes up its mind", "selects"),
    ("counts in its place", "is used instead"),
    ("what is asked", "the request"),
    ("who asks", "the requester, the principal"),
    ("as it is told", "as requested"),
    ("it is asked", "the request arrives"),
];

/// Words that do not say what a variable, field or function is.
const VAGUE_NAMES: [&str; 8] = [
    "ask", "asked", "asker", "hasty", "held", "said", "told", "unheard",
];

/// The uses of [`VAGUE_NAMES`] in code.
pub(crate) fn names(source: &Source) -> Vec<Finding> {
    let found = source.numbered().flat_map(|(line, text)| {
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
        let vague = words.filter(|word| VAGUE_NAMES.iter().any(|it| it.eq_ignore_ascii_case(word)));
        vague.map(move |word| finding(&source.path, line, word))
    });
    found.collect()
}

/// The lines with an idiom in the files.
pub(crate) fn idioms(files: &[(String, Vec<u8>)]) -> Vec<Finding> {
    let words: Vec<&str> = IDIOMS.iter().map(|(idiom, _)| *idiom).collect();
    let pattern = format!(r"(?i)\b(?:{})\b", words.join("|"));
    let pattern = Regex::new(&pattern).expect("the idioms are plain words");
    let mut found = Vec::new();
    for (path, bytes) in files.iter().filter(|(path, _)| is_ours(path)) {
        let text = String::from_utf8_lossy(bytes);
        for (line, text) in (1..).zip(text.lines()) {
            // Names have underscores between their words.
            for idiom in pattern.find_iter(&text.replace('_', " ")) {
                if !(path.starts_with("compat/java/") && is_recorded_step(files, text)) {
                    found.push(finding(path, line, idiom.as_str()));
                }
            }
        }
    }
    found
}

/// Whether the line names a step of recorded traffic, which must match its fixture.
fn is_recorded_step(files: &[(String, Vec<u8>)], line: &str) -> bool {
    let step = line.split('"').nth(1).map(|it| format!("# step: {it}\n"));
    let mut fixtures = files
        .iter()
        .filter(|(path, _)| path.starts_with("fixtures/"));
    step.is_some_and(|step| fixtures.any(|(_, bytes)| find(bytes, step.as_bytes()).is_some()))
}

/// Code and manual. Recorded texts of Kafka are not ours.
fn is_ours(path: &str) -> bool {
    let is_text = [".rs", ".md", ".sh", ".java", ".py", ".yml"]
        .iter()
        .any(|it| path.ends_with(it));
    let is_text = is_text || path == "Makefile";
    is_text && path != "protocol-tests/tidy/idioms.rs"
}

fn finding(path: &str, line: usize, idiom: &str) -> Finding {
    let row = IDIOMS.iter().find(|(it, _)| it.eq_ignore_ascii_case(idiom));
    let plain = row.map_or("plain words", |(_, plain)| plain);
    Finding {
        path: path.to_owned(),
        line,
        text: format!("\"{idiom}\" makes readers guess: write {plain}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idiom_found_as_whole_words_in_any_case() {
        let file = |name: &str, text: &str| (name.to_owned(), text.as_bytes().to_vec());
        let found = idioms(&[
            file(
                "src/a.rs",
                "// fine\n// Nobody makes no sense\nlet impatience = 1;\n",
            ),
            file("fixtures/b.tsv", "# step: nobody leads\n"),
            file(
                "compat/java/C.java",
                "step(\"nobody leads\")\nstep(\"nobody\")",
            ),
        ]);
        let lines: Vec<_> = found.iter().map(|it| (it.path.as_str(), it.line)).collect();
        assert_eq!(
            lines,
            [("src/a.rs", 2), ("src/a.rs", 2), ("compat/java/C.java", 2)]
        );
    }
}
