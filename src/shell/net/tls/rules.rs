//! `ssl.principal.mapping.rules`: maps certificate subjects to principal names.

use kraftd_core::types::quote;
use regex::{Captures, Regex};

use super::pattern::Pattern;
use crate::config::report::Problem;

const KEY: &str = "ssl.principal.mapping.rules";

/// The rules in order.
#[derive(Clone, Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// The unchanged subject.
    Default,
    Replace {
        pattern: Pattern,
        replacement: Vec<Part>,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Keep,
    Lower,
    Upper,
}

/// A part of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Group(usize),
}

/// One rule or an empty one, and the comma after it.
const RULE: &str = r"(?x)^\s*(?:
    (DEFAULT) | (RULE):((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?) |
)\s*(?:,|$)";

impl Rules {
    /// # Errors
    /// A rule that Java rejects, or with which every connection fails.
    pub(super) fn parse(text: &str) -> Result<Self, Problem> {
        let failed = |rule: String| Problem::error(KEY, rule, "correct the rule");
        let rule = Regex::new(RULE).map_err(|error| failed(error.to_string()))?;
        let mut rules = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let found = rule.captures(rest).ok_or_else(|| {
                let rest = quote(rest.trim());
                failed(format!(
                    "must be DEFAULT or RULE:pattern/replacement/[LU], but has \"{rest}\""
                ))
            })?;
            rest = &rest[found.get_match().end()..];
            rules.extend(Rule::new(&found)?);
        }
        Ok(Self(rules))
    }

    /// The principal's name; `None` when no rule matches.
    pub(super) fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(subject))
    }
}

impl Rule {
    /// `None` for an empty rule between two commas.
    fn new(found: &Captures<'_>) -> Result<Option<Self>, Problem> {
        let group = |at| found.get(at).map_or("", |it| it.as_str());
        if found.get(1).is_some() {
            return Ok(Some(Self::Default));
        }
        if found.get(2).is_none() {
            return Ok(None);
        }
        let (pattern, replacement) = (group(3), group(4));
        let compiled = Pattern::new(pattern).map_err(|reason| {
            let rule = format!("has a pattern that kraftd does not support: {reason}");
            Problem::dead(
                KEY,
                rule,
                format!("write \"{}\" without it", quote(pattern)),
            )
        })?;
        let replacement = parts(replacement, &compiled.part).ok_or_else(|| {
            let rule = format!("has the replacement \"{}\"", quote(replacement));
            let rule = format!("{rule}, where a $ does not stand before a group of the pattern");
            Problem::dead(KEY, rule, "name a group that the pattern has, or write \\$")
        })?;
        Ok(Some(Self::Replace {
            pattern: compiled,
            replacement,
            case: match group(5) {
                "L" => Case::Lower,
                "U" => Case::Upper,
                _ => Case::Keep,
            },
        }))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace {
            pattern,
            replacement,
            case,
        } = self
        else {
            return Some(subject.to_owned());
        };
        pattern.whole.is_match(subject).then(|| {
            let name = replace_all(&pattern.part, subject, replacement);
            match case {
                Case::Keep => name,
                Case::Lower => name.to_lowercase(),
                Case::Upper => name.to_uppercase(),
            }
        })
    }
}

/// Java's `replaceAll`: an empty match may directly follow another match.
fn replace_all(pattern: &Regex, subject: &str, replacement: &[Part]) -> String {
    let mut out = String::new();
    let (mut copied, mut from) = (0, 0);
    while let Some(found) = (from <= subject.len())
        .then(|| pattern.captures_at(subject, from))
        .flatten()
    {
        let whole = found.get_match();
        out.push_str(&subject[copied..whole.start()]);
        for part in replacement {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Group(group) => {
                    out.push_str(found.get(*group).map_or("", |it| it.as_str()));
                }
            }
        }
        copied = whole.end();
        from = match subject[copied..].chars().next() {
            _ if !whole.is_empty() => copied,
            Some(letter) => copied + letter.len_utf8(),
            None => copied + 1,
        };
    }
    out.push_str(&subject[copied..]);
    out
}

/// Parses a replacement: `$1` and `${name}` are groups, `\` escapes the next character. If the
/// pattern has a group, Kafka keeps one number that is too large as text. `None` for any other `$`,
/// with which every connection fails in Java.
fn parts(replacement: &str, pattern: &Regex) -> Option<Vec<Part>> {
    let groups = pattern.captures_len() - 1;
    let mut parts = Vec::new();
    let mut text = String::new();
    let mut rest = replacement.chars();
    let mut has_text = false;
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
                    None if has_text => return None,
                    None => {
                        has_text = true;
                        text.push('$');
                    }
                }
            }
            letter => text.push(letter),
        }
    }
    parts.push(Part::Text(text));
    Some(parts)
}

/// The group that `text` names after a `$`, and the rest of the text.
fn find_group<'a>(
    text: &'a str,
    groups: usize,
    pattern: &Regex,
) -> Option<(Option<usize>, &'a str)> {
    if let Some(text) = text.strip_prefix('{') {
        let (name, rest) = text.split_once('}')?;
        let group = pattern.capture_names().position(|it| it == Some(name))?;
        return Some((Some(group), rest));
    }
    let digit = |text: &str| text.chars().next().and_then(|it| it.to_digit(10));
    let mut group = digit(text)? as usize;
    if group > groups {
        return (groups > 0).then_some((None, text));
    }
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
