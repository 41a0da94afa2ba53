//! The replacement of Java's `Matcher.replaceAll`. The crate `regex` would read `$1_$2` otherwise.

use regex::{Captures, Regex};

/// A text with references to the groups of a pattern.
#[derive(Clone, Debug)]
pub struct Replacement(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Group(usize),
}

impl Replacement {
    /// Parses a replacement, in which `$1` and `${name}` are groups, and `\` escapes the next
    /// character. Returns `None` for any other `$`, with which each replacement fails in Java.
    #[must_use]
    pub fn parse(replacement: &str, pattern: &Regex) -> Option<Self> {
        Self::read(replacement, pattern, false)
    }

    /// Parses a replacement as in Kafka's principal mapping rules: if the pattern has a group, one
    /// number that is too large stays as text.
    pub fn of_principal(replacement: &str, pattern: &Regex) -> Option<Self> {
        Self::read(replacement, pattern, true)
    }

    fn read(replacement: &str, pattern: &Regex, mut allows_stray_number: bool) -> Option<Self> {
        let groups = pattern.captures_len() - 1;
        let mut parts = Vec::new();
        let mut text = String::new();
        let mut rest = replacement.chars();

        while let Some(letter) = rest.next() {
            match letter {
                '\\' => text.extend(rest.next()),
                '$' => {
                    let (group, after) = find_group(rest.as_str(), groups, pattern)?;
                    rest = after.chars();
                    match group {
                        Some(group) => {
                            parts.push(Part::Text(std::mem::take(&mut text)));
                            parts.push(Part::Group(group));
                        }
                        None if !allows_stray_number => return None,
                        None => {
                            allows_stray_number = false;
                            text.push('$');
                        }
                    }
                }
                letter => text.push(letter),
            }
        }

        parts.push(Part::Text(text));
        Some(Self(parts))
    }

    /// The text for one match. A group that took no part in it is empty.
    #[must_use]
    pub fn expand(&self, captures: &Captures<'_>) -> String {
        let texts = self.0.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Group(group) => captures.get(*group).map_or("", |found| found.as_str()),
        });
        texts.collect()
    }
}

/// The group that `text` names after a `$`, and the rest of the text. The group is `None` if its
/// number is too large.
fn find_group<'a>(
    text: &'a str,
    groups: usize,
    pattern: &Regex,
) -> Option<(Option<usize>, &'a str)> {
    if let Some(text) = text.strip_prefix('{') {
        let (name, rest) = text.split_once('}')?;
        let group = pattern.capture_names().position(|own| own == Some(name))?;
        return Some((Some(group), rest));
    }

    let digit = |text: &str| text.chars().next().and_then(|first| first.to_digit(10));
    let mut group = digit(text)? as usize;
    if group > groups {
        return (groups > 0).then_some((None, text));
    }

    // A further digit belongs to the number only while the pattern has such a group.
    let mut rest = &text[1..];
    while let Some(next) = digit(rest) {
        let longer = group * 10 + next as usize;
        if longer > groups {
            break;
        }
        (group, rest) = (longer, &rest[1..]);
    }
    Some((Some(group), rest))
}
