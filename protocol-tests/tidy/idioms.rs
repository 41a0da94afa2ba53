//! Idioms that readers have to decode, in comments, messages and names.

use regex::Regex;

use super::Finding;

/// Each idiom with plain words to use instead.
const IDIOMS: [(&str, &str); 17] = [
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
    ("counts in its place", "is used instead"),
    ("what is asked", "the request"),
    ("who asks", "the requester, the principal"),
    ("as it is told", "as requested"),
    ("it is asked", "the request arrives"),
];

/// How many idioms each folder still has, from before this rule. The numbers may only go down.
pub(crate) const LEFT: [(&str, usize); 2] = [("compat/bench", 7), ("compat/java", 17)];

/// The lines with an idiom in the files, but for folders with exactly as many as `left` allows.
pub(crate) fn idioms(files: &[(String, Vec<u8>)], left: &[(&str, usize)]) -> Vec<Finding> {
    let words: Vec<&str> = IDIOMS.iter().map(|(idiom, _)| *idiom).collect();
    let pattern = format!(r"(?i)\b(?:{})\b", words.join("|"));
    let pattern = Regex::new(&pattern).expect("the idioms are plain words");
    let mut found = Vec::new();
    for (path, bytes) in files.iter().filter(|(path, _)| is_ours(path)) {
        let text = String::from_utf8_lossy(bytes);
        for (line, text) in (1..).zip(text.lines()) {
            for idiom in pattern.find_iter(text) {
                found.push(finding(path, line, idiom.as_str()));
            }
        }
    }
    for &(folder, left) in left {
        let is_below = |finding: &Finding| finding.path.starts_with(folder);
        let count = found.iter().filter(|it| is_below(it)).count();
        match count {
            _ if count > left => {}
            _ if count == left => found.retain(|it| !is_below(it)),
            _ => {
                found.retain(|it| !is_below(it));
                let text = format!("has {count} idioms left, not {left}: lower the number in LEFT");
                found.push(Finding {
                    path: folder.to_owned(),
                    line: 1,
                    text,
                });
            }
        }
    }
    found
}

/// Code and manual. Recorded texts of Kafka are not ours.
fn is_ours(path: &str) -> bool {
    let is_text = [".rs", ".md", ".sh", ".java"]
        .iter()
        .any(|it| path.ends_with(it));
    let is_text = is_text || path == "Makefile";
    is_text && !path.starts_with("fixtures/") && path != "protocol-tests/tidy/idioms.rs"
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
        let found = idioms(
            &[
                file(
                    "src/a.rs",
                    "// fine\n// Nobody makes no sense\nlet impatience = 1;\n",
                ),
                file("fixtures/b.md", "nobody"),
            ],
            &[],
        );
        let places: Vec<_> = found.iter().map(|it| (it.path.as_str(), it.line)).collect();
        assert_eq!(places, [("src/a.rs", 2), ("src/a.rs", 2)]);
    }
}
