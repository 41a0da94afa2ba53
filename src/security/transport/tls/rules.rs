//! `ssl.principal.mapping.rules`: maps certificate subjects to principal names.

use kraftd_core::types::quote;
use regex::{Captures, Regex};

use kraftd_config::java_pattern::{Pattern, Replacement};
use kraftd_config::report::Problem;

const RULES_CONFIG: &str = "ssl.principal.mapping.rules";

/// The rules of `ssl.principal.mapping.rules`, in order.
#[derive(Clone, Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// The rule DEFAULT: the principal's name is the unchanged subject.
    Default,
    Replace {
        pattern: Pattern,
        replacement: Replacement,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Keep,
    Lower,
    Upper,
}

/// The pattern of one rule or an empty one, and the comma after it.
const RULE_PATTERN: &str = r"(?x)^\s*(?:
    (DEFAULT) | (RULE):((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?) |
)\s*(?:,|$)";

impl Rules {
    /// Parses the value of `ssl.principal.mapping.rules`.
    ///
    /// # Errors
    /// A rule that Java rejects, or with which every connection fails.
    pub(super) fn parse(text: &str) -> Result<Self, Problem> {
        let failed = |rule: String| Problem::error(RULES_CONFIG, rule, "correct the rule");
        let rule = Regex::new(RULE_PATTERN).map_err(|error| failed(error.to_string()))?;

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
    /// Builds a rule from a match of [`RULE_PATTERN`]; `None` for an empty rule between two commas.
    fn new(captures: &Captures<'_>) -> Result<Option<Self>, Problem> {
        let group = |at| captures.get(at).map_or("", |group| group.as_str());
        if captures.get(1).is_some() {
            return Ok(Some(Self::Default));
        }
        if captures.get(2).is_none() {
            return Ok(None);
        }

        let pattern = group(3);
        let replacement = group(4);
        let compiled = Pattern::new(pattern).map_err(|reason| {
            let rule = format!("has a pattern that kraftd does not support: {reason}");
            let fix = format!("rewrite \"{}\" without that construct", quote(pattern));
            Problem::dead(RULES_CONFIG, rule, fix)
        })?;
        let Some(replacement) = Replacement::of_principal(replacement, &compiled.part) else {
            let rule = format!("has the replacement \"{}\"", quote(replacement));
            let rule = format!("{rule}, in which a $ does not refer to a group of the pattern");
            let fix = "refer to a group that the pattern has, or write \\$";
            return Err(Problem::dead(RULES_CONFIG, rule, fix));
        };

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
            let name = pattern.replace(subject, usize::MAX, replacement);
            match case {
                Case::Keep => name,
                Case::Lower => name.to_lowercase(),
                Case::Upper => name.to_uppercase(),
            }
        })
    }
}
