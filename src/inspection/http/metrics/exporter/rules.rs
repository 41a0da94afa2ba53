//! Reads the rule file of a JMX exporter.

use std::path::Path;

use kraftd_config::java_pattern::{self, Replacement};
use kraftd_config::yaml::{self, Node};
use kraftd_config::{ReadError, exporter, read_text};
use kraftd_core::types::quote;
use regex::{Regex, RegexBuilder};

use super::keys::{self, IgnoredKey};
use crate::inspection::http::metrics::mbean::ObjectName;

/// The maximum number of rules, because each scrape tries each rule on each attribute. Public files
/// have up to a few hundred.
const RULES_MAX: usize = 1_000;
/// The maximum memory of one compiled pattern. Matching takes a time that is linear in this size.
const PATTERN_BYTES_MAX: usize = 256 << 10;
/// The maximum size of the texts of one rule. It applies before the pattern is translated, which
/// needs a multiple of its size.
const RULE_BYTES_MAX: usize = 8 << 10;
/// The maximum numbers of labels, and of references such as `$1`, in one rule. Each one adds to
/// every sample of the rule. Public rules have fewer than ten of each.
const LABELS_MAX: usize = 64;
const REFERENCES_MAX: usize = 64;

/// The content of a rule file.
#[derive(Debug)]
pub(super) struct Rules {
    /// Whether the file asks for TLS or authentication on the agent's port.
    pub(super) wants_protection: bool,
    pub(super) has_lowercase_names: bool,
    pub(super) has_lowercase_label_names: bool,
    /// The MBeans to read; `None` for all.
    included: Option<Vec<NamePattern>>,
    excluded: Vec<NamePattern>,
    pub(super) rules: Vec<Rule>,
    pub(super) ignored_keys: Vec<IgnoredKey>,
}

#[derive(Debug)]
pub(super) struct Rule {
    pub(super) pattern: Regex,
    pub(super) has_snake_case_attribute: bool,
    /// The name of the metric; `None` for the exporter's default format.
    pub(super) name: Option<Replacement>,
    pub(super) help: Option<Replacement>,
    pub(super) labels: Vec<(Replacement, Replacement)>,
    /// Replaces the value of the attribute.
    pub(super) value: Option<Replacement>,
    pub(super) value_factor: f64,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Untyped,
}

/// Why a whole file is unusable.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    #[error(transparent)]
    Yaml(#[from] yaml::Error),
    #[error("it is not a YAML map with keys such as `rules`")]
    NoMap,
    #[error("it has more than {RULES_MAX} rules")]
    TooManyRules,
}

/// A rule that kraftd cannot apply.
#[derive(Debug, thiserror::Error)]
#[error("the JMX exporter's rule {number} (\"{}\") is skipped: {error}", quote(.pattern))]
pub(super) struct SkippedRule {
    /// The position of the rule in the file, counted from 1.
    number: usize,
    pattern: String,
    error: RuleError,
}

#[derive(Debug, thiserror::Error)]
enum RuleError {
    #[error("it is not a YAML map with keys such as `pattern`")]
    NoMap,
    #[error("{0}")]
    Syntax(java_pattern::SyntaxError),
    #[error("its pattern needs over {} KiB", PATTERN_BYTES_MAX >> 10)]
    TooLarge,
    #[error(
        "it has over {} KiB of text, {LABELS_MAX} labels or {REFERENCES_MAX} references",
        RULE_BYTES_MAX >> 10
    )]
    TooLong,
    /// This text refers to a group that the pattern lacks.
    #[error("\"{}\" refers to no capture group", quote(.0))]
    Reference(String),
    /// The field of this name has an invalid value.
    #[error("its {0} is invalid")]
    Invalid(&'static str),
}

impl Rules {
    pub(super) fn read(path: &Path) -> Result<(Self, Vec<SkippedRule>), FileError> {
        let file = yaml::parse(&read_text(path)?)?;
        if !matches!(file, Node::Map(_) | Node::Null) {
            return Err(FileError::NoMap);
        }

        // Without the key, one empty rule gives each attribute the default format.
        let default_rule = [Node::Map([].into())];
        let written = match file.get("rules") {
            Node::Null => &default_rule,
            rules => rules.items(),
        };
        if written.len() > RULES_MAX {
            return Err(FileError::TooManyRules);
        }

        let mut rules = Vec::new();
        let mut skipped = Vec::new();
        for (number, node) in (1..).zip(written) {
            match Rule::read(node) {
                Ok(rule) => rules.push(rule),
                Err(error) => skipped.push(SkippedRule {
                    number,
                    pattern: node.get("pattern").text().unwrap_or_default().to_owned(),
                    error,
                }),
            }
        }

        // Agents before 0.20 have only the second spelling of each key.
        let names = |keys: [&str; 2]| {
            let mut lists = keys.into_iter().map(|key| file.get(key));
            let list = lists.find(|list| **list != Node::Null)?;
            let texts = list.items().iter().filter_map(Node::text);
            Some(Vec::from_iter(texts.map(NamePattern::parse)))
        };
        let rules = Self {
            wants_protection: exporter::wants_protection(&file),
            ignored_keys: keys::ignored(&file),
            has_lowercase_names: file.get("lowercaseOutputName").is_true(),
            has_lowercase_label_names: file.get("lowercaseOutputLabelNames").is_true(),
            included: names(["includeObjectNames", "whitelistObjectNames"]),
            excluded: names(["excludeObjectNames", "blacklistObjectNames"]).unwrap_or_default(),
            rules,
        };
        Ok((rules, skipped))
    }

    /// Whether the agent would read this MBean.
    pub(super) fn selects(&self, mbean: &ObjectName) -> bool {
        let is_in = |list: &Vec<NamePattern>| list.iter().any(|pattern| pattern.matches(mbean));
        self.included.as_ref().is_none_or(is_in) && !is_in(&self.excluded)
    }
}

impl Rule {
    fn read(node: &Node) -> Result<Self, RuleError> {
        if !matches!(node, Node::Map(_)) {
            return Err(RuleError::NoMap);
        }
        if is_too_long(node) {
            return Err(RuleError::TooLong);
        }
        let pattern = compile(node.get("pattern").text().unwrap_or_default())?;

        let replacement = |text: &str| {
            Replacement::parse(text, &pattern).ok_or_else(|| RuleError::Reference(text.to_owned()))
        };
        let field = |key: &str| {
            let text = node.get(key).text().filter(|text| !text.is_empty());
            text.map(replacement).transpose()
        };
        let mut labels = Vec::new();
        for (name, value) in node.get("labels").entries() {
            let value = value.text().unwrap_or_default();
            labels.push((replacement(name)?, replacement(value)?));
        }

        let value_factor = node.get("valueFactor").text().unwrap_or("1").parse();
        let kind = match node.get("type").text().unwrap_or("UNTYPED") {
            "COUNTER" => Kind::Counter,
            "GAUGE" => Kind::Gauge,
            _ => Kind::Untyped,
        };
        Ok(Self {
            has_snake_case_attribute: node.get("attrNameSnakeCase").is_true(),
            name: field("name")?,
            help: field("help")?,
            value: field("value")?,
            value_factor: value_factor.map_err(|_| RuleError::Invalid("valueFactor"))?,
            labels,
            kind,
            pattern,
        })
    }
}

fn is_too_long(rule: &Node) -> bool {
    let labels = rule.get("labels");
    let fields = rule.entries().chain(labels.entries());
    let texts = fields.flat_map(|(key, value)| [key, value.text().unwrap_or_default()]);

    let mut bytes = 0;
    let mut references = 0;
    for text in texts {
        bytes += text.len();
        references += text.matches('$').count();
    }
    bytes > RULE_BYTES_MAX || references > REFERENCES_MAX || labels.entries().count() > LABELS_MAX
}

/// Compiles the pattern of a rule. As in the agent, a greedy prefix precedes it, which decides what
/// a leading group captures.
fn compile(pattern: &str) -> Result<Regex, RuleError> {
    let translated = java_pattern::translate(pattern).map_err(RuleError::Syntax)?;
    RegexBuilder::new(&format!("^.*(?:{translated})"))
        .size_limit(PATTERN_BYTES_MAX)
        .dfa_size_limit(PATTERN_BYTES_MAX)
        .build()
        .map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => RuleError::TooLarge,
            _ => RuleError::Invalid("pattern"),
        })
}

/// An object name of JMX with the wildcards `*` and `?`.
#[derive(Debug)]
struct NamePattern {
    name: ObjectName,
    /// Without a `*` in the list of properties, an MBean must have exactly the listed ones.
    allows_more_properties: bool,
}

impl NamePattern {
    fn parse(text: &str) -> Self {
        let (_, properties) = text.split_once(':').unwrap_or_default();
        Self {
            name: ObjectName::parse(text),
            allows_more_properties: properties.split(',').any(|property| property == "*"),
        }
    }

    fn matches(&self, mbean: &ObjectName) -> bool {
        let wanted = &self.name.properties;
        let has = |(key, glob): &(String, String)| {
            let value = mbean.property(key);
            value.is_some_and(|value| is_glob_match(glob, value))
        };
        is_glob_match(&self.name.domain, &mbean.domain)
            && wanted.iter().all(has)
            && (self.allows_more_properties || wanted.len() == mbean.properties.len())
    }
}

/// Whether a text in ASCII matches a pattern with `*` and `?`.
fn is_glob_match(glob: &str, text: &str) -> bool {
    let glob = glob.as_bytes();
    let text = text.as_bytes();
    let mut in_glob = 0;
    let mut in_text = 0;
    // After a mismatch, only the last `*` needs to take one more character.
    let mut after_star = None;

    while in_text < text.len() {
        match (glob.get(in_glob), after_star) {
            (Some(b'*'), _) => {
                in_glob += 1;
                after_star = Some((in_glob, in_text));
            }
            (Some(byte), _) if *byte == b'?' || *byte == text[in_text] => {
                in_glob += 1;
                in_text += 1;
            }
            (_, Some((glob_start, text_start))) => {
                (in_glob, in_text) = (glob_start, text_start + 1);
                after_star = Some((in_glob, in_text));
            }
            (_, None) => return false,
        }
    }
    glob[in_glob..].iter().all(|byte| *byte == b'*')
}
