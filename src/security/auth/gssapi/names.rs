//! `sasl.kerberos.principal.to.local.rules`: maps Kerberos principals to Kafka user names.

use kraftd_core::types::quote;
use regex::{Captures, Regex};

use kraftd_config::java_pattern::{Pattern, Replacement, SyntaxError};

/// The rules in order, and the node's own realm.
#[derive(Debug)]
pub(super) struct Rules {
    realm: String,
    rules: Vec<Rule>,
}

#[derive(Debug)]
enum Rule {
    /// The rule DEFAULT, which removes the host and the node's own realm.
    Default,
    Format(FormatRule),
}

/// `[components:format](condition)s/from/to/g` with `L` or `U` at the end.
#[derive(Debug)]
struct FormatRule {
    components: usize,
    format: Vec<FormatPart>,
    /// The pattern that the whole result of the format must match.
    condition: Option<Pattern>,
    substitution: Option<Substitution>,
    case: Option<fn(&str) -> String>,
}

#[derive(Debug)]
struct Substitution {
    from: Pattern,
    to: Replacement,
    /// How many matches are replaced: one, or all with `g`.
    limit: usize,
}

/// A piece of a format.
#[derive(Debug)]
enum FormatPart {
    Text(String),
    Component(usize),
}

/// A rule that Kafka rejects. The message follows the name of the config.
#[derive(Debug, thiserror::Error)]
#[error("has the invalid rule '{}': {problem}", quote(.text))]
pub(super) struct InvalidRule {
    text: String,
    problem: RuleProblem,
}

/// Why a rule is invalid.
#[derive(Debug, thiserror::Error)]
enum RuleProblem {
    #[error("it does not have the syntax of Kafka's rules")]
    Syntax,
    #[error("its regular expression is not supported: {0}")]
    UnsupportedRegex(#[from] SyntaxError),
    #[error("it has a number that is too large")]
    NumberTooLarge,
    #[error("it has a '$' without the number of a principal component or of a group")]
    InvalidReference,
}

const RULE_PATTERN: &str = r"(?x)^(?: DEFAULT | RULE:\[(\d+):([^\]]*)\] (?:\(([^)]*)\))?
    (?:s/([^/]*)/([^/]*)/(g)?)? /? ([LU])? )$";

impl Rules {
    /// Parses the rules that map Kerberos principals to short names.
    ///
    /// # Errors
    /// The invalid rule and the reason.
    pub(super) fn parse(texts: &[String], realm: &str) -> Result<Self, InvalidRule> {
        let syntax =
            Regex::new(RULE_PATTERN).expect("RULE is a constant, valid regular expression");

        let mut rules = Vec::new();
        for text in texts {
            let found = syntax.captures(text).ok_or(RuleProblem::Syntax);
            let rule = found.and_then(|found| Rule::new(&found));
            rules.push(rule.map_err(|problem| InvalidRule {
                text: text.clone(),
                problem,
            })?);
        }

        let realm = realm.to_owned();
        Ok(Self { realm, rules })
    }

    /// The short name of a principal (`NAME[/HOST]@REALM`); `None` if no rule yields one.
    pub(super) fn apply(&self, principal: &str) -> Option<String> {
        let (name, realm) = principal.split_once('@')?;
        let mut parts = vec![realm];
        parts.extend(name.split('/'));
        // A principal has a realm, a name and at most one host.
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return None;
        }

        let short = self.rules.iter().find_map(|rule| match rule {
            Rule::Default => (realm == self.realm).then(|| parts[1].to_owned()),
            Rule::Format(format) => format.apply(&parts),
        });
        // The first matching rule ends the search, even if its result is invalid.
        short.filter(|short| !short.is_empty() && !short.contains(['/', '@']))
    }
}

impl Rule {
    fn new(found: &Captures<'_>) -> Result<Self, RuleProblem> {
        let group = |at| found.get(at).map(|capture| capture.as_str());
        let (Some(components), Some(format)) = (group(1), group(2)) else {
            return Ok(Self::Default);
        };

        let components = components
            .parse()
            .map_err(|_| RuleProblem::NumberTooLarge)?;
        let condition = group(3).map(Pattern::new).transpose()?;
        let substitution = match (group(4), group(5)) {
            (Some(from), Some(to)) => {
                let from = Pattern::new(from)?;
                let to = Replacement::parse(to, &from.part).ok_or(RuleProblem::InvalidReference)?;
                let limit = if group(6).is_some() { usize::MAX } else { 1 };
                Some(Substitution { from, to, limit })
            }
            _ => None,
        };

        Ok(Self::Format(FormatRule {
            components,
            format: parse_format(format, components)?,
            condition,
            substitution,
            case: match group(7) {
                Some("L") => Some(str::to_lowercase),
                Some(_) => Some(str::to_uppercase),
                None => None,
            },
        }))
    }
}

impl FormatRule {
    /// The short name, if this rule applies. `parts` has the realm, then the components of the
    /// principal.
    fn apply(&self, parts: &[&str]) -> Option<String> {
        if parts.len() != self.components + 1 {
            return None;
        }

        let texts = self.format.iter().map(|part| match part {
            FormatPart::Text(text) => text.as_str(),
            FormatPart::Component(number) => parts[*number],
        });
        let mut name = String::from_iter(texts);
        if let Some(condition) = &self.condition
            && !condition.whole.is_match(&name)
        {
            return None;
        }

        if let Some(Substitution { from, to, limit }) = &self.substitution {
            name = from.replace(&name, *limit, to);
        }
        Some(self.case.map_or_else(|| name.clone(), |case| case(&name)))
    }
}

/// Splits each `$1` from the text around it. `$0` is the realm.
fn parse_format(format: &str, components: usize) -> Result<Vec<FormatPart>, RuleProblem> {
    let mut pieces = format.split('$');
    let mut parts = Vec::from_iter(pieces.next().map(|text| FormatPart::Text(text.to_owned())));

    for piece in pieces {
        let text = piece.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let digits = &piece[..piece.len() - text.len()];
        let number = digits.parse().ok().filter(|number| *number <= components);
        parts.push(FormatPart::Component(
            number.ok_or(RuleProblem::InvalidReference)?,
        ));
        parts.push(FormatPart::Text(text.to_owned()));
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 8] = [
        "al@TEST.LOCAL",
        "al/host1@TEST.LOCAL",
        "Al@OTHER",
        "banana@TEST.LOCAL",
        "a/b/c@TEST.LOCAL",
        "al@",
        "a@b@c",
        "@TEST.LOCAL",
    ];

    fn parse(rules: &[&str]) -> Result<Rules, InvalidRule> {
        let rules: Vec<String> = rules.iter().map(|it| (*it).to_owned()).collect();
        Rules::parse(&rules, "TEST.LOCAL")
    }

    /// The results of Kafka 4.4.0's `KerberosShortNamer` for these rules and names.
    #[test]
    fn short_names_match_java() {
        const UPPER: &str = r"RULE:[2:$1_$2@$0](.*@TEST\.LOCAL)s/@.*//U";
        for (rules, expected) in [
            (&["DEFAULT"][..], ["al", "al", "", "banana", "", "", "", ""]),
            (&[], [""; 8]),
            (
                &[UPPER, "DEFAULT"],
                ["al", "AL_HOST1", "", "banana", "", "", "", ""],
            ),
            (
                &["RULE:[1:$1]"],
                ["al", "", "Al", "banana", "", "al", "", ""],
            ),
            (
                &["RULE:[1:$1@$0](.*@OTHER)s/@.*//L"],
                ["", "", "al", "", "", "", "", ""],
            ),
            (
                &["RULE:[1:$1@$0]", "DEFAULT"],
                ["", "al", "", "", "", "", "", ""],
            ),
            (
                &["RULE:[1:$1]s/a/b/"],
                ["bl", "", "Al", "bbnana", "", "bl", "", ""],
            ),
            (
                &["RULE:[1:$1]s/a/b/gL"],
                ["bl", "", "al", "bbnbnb", "", "bl", "", ""],
            ),
            (
                &["RULE:[1:$1]s/.*/z/"],
                ["z", "", "z", "z", "", "z", "", "z"],
            ),
            (
                &["RULE:[1:$1]s/.*/z/g"],
                ["zz", "", "zz", "zz", "", "zz", "", "z"],
            ),
            (&["RULE:[1:$1](a.*)"], ["al", "", "", "", "", "al", "", ""]),
            (
                &["RULE:[1:$1](b)", "RULE:[1:c$1]"],
                ["cal", "", "cAl", "cbanana", "", "cal", "", "c"],
            ),
            (
                &[r"RULE:[1:$1]s/(.)(.)/$2\$1/"],
                ["l$1", "", "l$1", "a$1nana", "", "l$1", "", ""],
            ),
            (
                &["RULE:[1:$1]s/(a)/$12/"],
                ["a2l", "", "Al", "ba2nana", "", "a2l", "", ""],
            ),
            (
                &["RULE:[1:x$1y]/U"],
                ["XALY", "", "XALY", "XBANANAY", "", "XALY", "", "XY"],
            ),
        ] {
            let found = parse(rules).unwrap();
            let found = NAMES.map(|name| found.apply(name).unwrap_or_default());
            assert_eq!(found, expected, "{rules:?}");
        }
    }

    #[test]
    fn patterns_have_the_syntax_of_java() {
        for (rule, principal, expected) in [
            (r"RULE:[1:$1](\Qa.b\E)", "a.b@X", Some("a.b")),
            (r"RULE:[1:$1]([\w-.]+)", "a-b@X", Some("a-b")),
            (r"RULE:[1:$1](\w+)", "é@X", None),
            (r"RULE:[1:$1]s/\p{Digit}//g", "a1b2@X", Some("ab")),
            (r"RULE:[1:$1]s/(?<n>a)b/${n}/", "ab@X", Some("a")),
        ] {
            let found = parse(&[rule]).unwrap().apply(principal);
            assert_eq!(found.as_deref(), expected, "{rule}");
        }
    }

    /// Java rejects the first ones at startup, and the others at each login.
    #[test]
    fn invalid_rule_rejected_like_java() {
        for rule in [
            "",
            " DEFAULT",
            "DEFAULTx",
            "rule:[1:$1]",
            "RULE:[:$1]",
            "RULE:[1:$1]LU",
            "RULE:[1:$1](a",
            "RULE:[1:$1](()",
            "RULE:[1:$1]s/a/b",
            "RULE:[1:$2]",
            "RULE:[1:$12]",
            "RULE:[1:$]",
            "RULE:[1:$1]s/a/$1/",
            "RULE:[1:$1]s/a/$/",
        ] {
            let error = parse(&[rule]).unwrap_err().to_string();
            assert!(error.starts_with("has the invalid rule"), "{rule}: {error}");
        }
    }
}
