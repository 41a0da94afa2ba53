//! The typed values of all keys, and the findings about single keys: invalid values, keys that
//! kraftd does not support, keys that nothing reads.

use std::collections::BTreeMap;

use kraftd_core::keys::{self as keys, Key, Kind, LISTENER_PREFIX, Reader, Value};
use kraftd_core::types::quote;

use super::finding::{ConfigUsage, Finding, FindingKind, Severity, shown_value};
use super::pairs::Pairs;
use super::provided::Provided;
use super::secret_names::PEM_MARK;
use super::suggestion::with_suggestion;
use super::{unknown, unused};

/// The configs that `server.properties` must set, each with the fix if it is missing.
const REQUIRED_CONFIGS: [(&str, &str); 3] = [
    (
        "controller.listener.names",
        "set controller.listener.names to the name of an entry in listeners",
    ),
    ("node.id", "set node.id to this node's id"),
    ("process.roles", "set process.roles=controller"),
];

/// The properties as they are set, and the parsed value or default of every known config.
#[derive(Debug)]
pub(crate) struct Values {
    values: BTreeMap<&'static str, Value>,
    pairs: Pairs,
}

impl Values {
    /// Reads all pairs. An invalid value becomes a finding and counts as not set, so that the
    /// other checks can go on.
    pub(crate) fn read(pairs: Pairs, findings: &mut Vec<Finding>) -> Self {
        let mut read = Self {
            values: BTreeMap::new(),
            pairs,
        };
        for key in keys::all() {
            let value = read.value_of(key, findings).or_else(|| key.default_value());
            read.values.extend(value.map(|value| (key.name, value)));
        }
        read
    }

    /// Adds a finding for each config that a node must have, and that is not set.
    pub(crate) fn check_required(&self, findings: &mut Vec<Finding>) {
        for (key, fix) in REQUIRED_CONFIGS {
            if self.text_of(key).is_none() {
                findings.push(self.finding(Severity::Error, key, "must be set", fix));
            }
        }
    }

    fn value_of(&self, key: &'static Key, findings: &mut Vec<Finding>) -> Option<Value> {
        let text = self.text_of(key.name)?;

        // Kafka 3.9 allows a wider range for some configs of brokers.
        let former = keys::find_former(keys::BROKER, key.name);
        let value = key
            .read(text)
            .or_else(|error| former.ok_or(error)?.read(text));

        match &value {
            Ok(Value::List(entries)) if entries.len() < keys::split_list(text).len() => {
                let rule = "has a duplicate entry, which is ignored";
                let fix = "remove the duplicate";
                findings.push(self.finding(Severity::Warning, key.name, rule, fix));
            }
            // `node.id` and `broker.id` stand for each other: the finding is about the one that is
            // set.
            Err(_) if self.is_set(key.name) => {
                // The Java controller would not start. But files are shared with brokers, and an
                // invalid config of a broker does no harm here.
                let severity = match key.reader {
                    Reader::Brokers | Reader::Validation => Severity::Warning,
                    _ => Severity::Error,
                };
                let rule = format!("must be {}", key.expected_instead_of(text));
                findings.push(self.finding(severity, key.name, &rule, &invalid_value_fix(key)));
            }
            _ => {}
        }
        value.ok()
    }

    /// The text of a key. `node.id` and `broker.id` stand for each other when one is missing.
    fn text_of(&self, key: &str) -> Option<&str> {
        let twin = match key {
            "node.id" => "broker.id",
            "broker.id" => "node.id",
            _ => key,
        };
        self.raw(key).or_else(|| self.raw(twin))
    }

    /// Adds the findings about the names of keys: those that kraftd does not support, and those
    /// that nothing reads. Returns the names of the [unused](ConfigUsage::Unused) ones.
    pub(crate) fn check_names(&self, findings: &mut Vec<Finding>) -> Vec<String> {
        let has_pem = self.pairs.keys().any(|name| is_pem(name));
        if has_pem {
            let rule = "the lines of a multi-line PEM value are read as separate properties";
            let fix = "write the value on one line, with spaces in place of the line breaks";
            findings.push(FindingKind::Value.finding(Severity::Warning, PEM_MARK, rule, fix));
        }
        findings.extend(self.check_confluent_configs());

        let mut unused_names = Vec::new();
        for (name, entry) in &self.pairs {
            // The line may be a part of a private key.
            let is_pem_line = has_pem && is_line_without_key(name, &entry.written);
            let usage = match keys::find(name) {
                Some(_) if findings.iter().any(|found| found.key == *name) => continue,
                Some(key) => usage(key, self.get(key.name)),
                None if is_pem_line || name.starts_with(LISTENER_PREFIX) => continue,
                None if unknown::is_of_confluent_server(name) => continue,
                None => unknown::usage(name),
            };
            match usage {
                ConfigUsage::Fine => {}
                ConfigUsage::Unused => unused_names.push(name.clone()),
                ConfigUsage::Problem(severity, rule, fix) => {
                    findings.push(self.finding(severity, name, rule, fix));
                }
                ConfigUsage::Unknown(severity, rule, fix) => findings.push(Finding {
                    kind: FindingKind::Unknown,
                    ..self.finding(severity, name, rule, &with_suggestion(name, fix))
                }),
            }
        }
        unused_names
    }

    /// One warning for all configs of Confluent Server. It is no refusal, because many files for
    /// Apache Kafka have such lines from an example.
    fn check_confluent_configs(&self) -> Option<Finding> {
        let mut names = self.pairs.keys();
        let name = names.find(|name| unknown::is_of_confluent_server(name))?;
        let rule = "is a config of Confluent Server, which is unsupported: its metadata has \
                    records and features that kraftd does not know";
        let fix = "keep Confluent's controller, or remove the confluent.* configs if the cluster \
                   runs Apache Kafka";
        Some(self.finding(Severity::Warning, name, rule, fix))
    }

    pub(crate) fn finding(&self, severity: Severity, key: &str, rule: &str, fix: &str) -> Finding {
        let written = self.pairs.get(key).map(|entry| entry.written.as_str());
        let kind = written.map_or(FindingKind::Missing, |_| FindingKind::Value);
        let value = written.and_then(|written| shown_value(key, written));
        let finding = kind.finding(severity, &quote(key), rule, fix);
        finding.showing(value.as_deref())
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(key)
    }

    /// Every text that is set, with the variables of config providers replaced. It may hold
    /// secrets.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.pairs.iter();
        pairs.map(|(key, entry)| (key.as_str(), entry.text.as_str()))
    }

    pub(crate) fn provided(&self) -> Provided {
        Provided::of(&self.pairs)
    }

    /// The text of one key as set, with the variables of config providers replaced. It may be a
    /// secret.
    pub(crate) fn raw(&self, key: &str) -> Option<&str> {
        self.pairs.get(key).map(|entry| entry.text.as_str())
    }

    /// Whether a provider failed for the key, which has a finding of its own.
    pub(crate) fn is_unresolved(&self, key: &str) -> bool {
        self.pairs.get(key).is_some_and(|entry| entry.is_unresolved)
    }

    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.pairs.contains_key(key)
    }

    /// The number of a SHORT, INT or LONG key.
    pub(crate) fn number_of(&self, key: &str) -> Option<i64> {
        match self.get(key) {
            Some(Value::Number(number)) => Some(*number),
            _ => None,
        }
    }

    /// The number of a key whose default is a number.
    pub(crate) fn number(&self, key: &str) -> i64 {
        self.number_of(key)
            .expect("callers name keys with a numeric default")
    }

    pub(crate) fn boolean(&self, key: &str) -> bool {
        self.get(key) == Some(&Value::Boolean(true))
    }

    /// The value of a STRING, PASSWORD or CLASS key.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        match self.get(key) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    /// The entries of a LIST key, `None` when it has no value.
    pub(crate) fn list(&self, key: &str) -> Option<&[String]> {
        match self.get(key) {
            Some(Value::List(entries)) => Some(entries),
            _ => None,
        }
    }

    /// Milliseconds from the first of these keys that has a value; keys in hours and minutes are
    /// converted.
    pub(crate) fn milliseconds(&self, names: &[&str]) -> i64 {
        let mut values = names.iter();
        let first = values.find_map(|name| Some(self.number_of(name)? * keys::factor(name)));
        first.unwrap_or_default()
    }
}

/// What to do about an invalid value.
pub(crate) fn invalid_value_fix(key: &Key) -> String {
    // Never advise to remove a config whose name contains one of these parts: a protection would
    // end, or a broker that shares the file would delete messages.
    let protective = [
        "retention",
        "cleanup.policy",
        "kraftd.protected.",
        ".policy.",
        "client.auth",
    ];
    match key.default {
        _ if protective.iter().any(|part| key.name.contains(part)) => "correct it".to_owned(),
        Some(text) if !text.is_empty() => {
            format!("correct it, or remove it for the default {text}")
        }
        _ if REQUIRED_CONFIGS.iter().any(|(name, _)| *name == key.name) => "correct it".to_owned(),
        _ => "correct it, or remove it".to_owned(),
    }
}

/// Whether a value is the default of its key. An empty secret has no effect either.
pub(crate) fn is_default(key: &Key, value: Option<&Value>) -> bool {
    let is_empty = value.is_some_and(|value| value.to_string().is_empty());
    value == key.default_value().as_ref() || (is_empty && key.kind == Kind::Password)
}

/// The fix for a config that names a Java plugin of the controller. Loading the plugin only on the
/// brokers is no replacement.
fn plugin_fix(key: &Key) -> &'static str {
    match key.name {
        "alter.config.policy.class.name" | "create.topic.policy.class.name" => {
            "express the policy's rules with kraftd's policy configs before you remove the class, \
             or keep the Java controller; brokers do not enforce a policy"
        }
        "client.quota.callback.class" => {
            "keep the Java controller, or remove this config from the controller if you need no \
             quota on creating and deleting partitions"
        }
        _ => {
            "keep the Java controller; without the class, clients can get principals that differ \
            from those in the ACLs"
        }
    }
}

/// What kraftd does with this value of a key.
pub(crate) fn usage(key: &Key, value: Option<&Value>) -> ConfigUsage {
    let Some(value) = value.filter(|value| !is_default(key, Some(value))) else {
        return ConfigUsage::Fine;
    };
    let text = value.to_string();
    match key.reader {
        Reader::Plugins if (key.name, &*text) == keys::STRIMZI_PRINCIPALS => ConfigUsage::Fine,
        Reader::Plugins if (key.name, &*text) == keys::STRIMZI_QUOTAS => ConfigUsage::Problem(
            Severity::Note,
            "turns controller_mutation_rate off, as in the Java controller; the plugin's quotas \
             apply only to brokers",
            "if you need controller_mutation_rate, set this config only on the brokers",
        ),
        Reader::Plugins => ConfigUsage::Problem(Severity::Unsupported, key.about, plugin_fix(key)),
        Reader::Java if unused::names_unsupported_class(key, value) => ConfigUsage::Problem(
            Severity::Warning,
            "has no effect in kraftd, which loads no Java class",
            "keep it only if the Java controller or brokers share these configs",
        ),
        Reader::Brokers if key.shipped == Some(&text) => ConfigUsage::Fine,
        Reader::Java | Reader::Brokers => ConfigUsage::Unused,
        _ => ConfigUsage::Fine,
    }
}

/// Whether a name is a line of a PEM text: its mark, or base64.
fn is_pem(name: &str) -> bool {
    let base64 = |letter: char| letter.is_ascii_alphanumeric() || letter == '+' || letter == '/';
    name.starts_with("-----") || (name.len() >= 40 && name.chars().all(base64))
}

fn is_line_without_key(name: &str, value: &str) -> bool {
    name.starts_with("-----") || (!name.contains('.') && value.trim_matches('=').is_empty())
}
