//! Values that differ between two clusters are paired when they first appear: Java's id with
//! kraftd's. From then on they are treated as equal, in responses, records and texts.

use std::collections::BTreeMap;

use kraftd_core::types::ids::base64url;
use serde_json::{Map, Value};
use uuid::Uuid;

/// The maximum difference between times of the two clusters, in ms.
const CLOCKS_APART_MS: i64 = 60_000;

/// How a field is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// A random id, paired when it first appears.
    Id,
    /// An id that is equal unless it was paired before.
    KnownId,
    /// An offset of the log, paired when it first appears.
    Epoch,
    /// An offset that changes by itself: only compared for being known.
    Offset,
    /// An offset or time: all values after the first two records are equal.
    Late,
    /// A time, compared with a tolerance.
    Time,
    /// Only compared for being zero.
    Throttle,
    /// The port of the cluster's controller, or an equal one.
    Port,
    /// A list of structures that Java may keep in a hash map.
    Unordered,
    Equal,
}

/// Each rule with the names of its fields; `*` stands for all others.
pub type Rules = &'static [(Rule, &'static str)];

/// The rules for two clusters that run at the same time.
const LIVE: Rules = &[
    (Rule::Id, "topic_id topicId tokenId token_id hmac id"),
    (Rule::Id, "replica_directory_id"),
    (Rule::Offset, "high_watermark log_end_offset"),
    (Rule::Epoch, "broker_epoch brokerEpoch epoch"),
    (Rule::Time, "last_fetch_timestamp last_caught_up_timestamp"),
    (
        Rule::Time,
        "issueTimestamp expirationTimestamp maxTimestamp",
    ),
    (Rule::Time, "issue_timestamp_ms expiry_timestamp_ms"),
    (Rule::Time, "max_timestamp_ms"),
    (Rule::Throttle, "throttle_time_ms"),
    (Rule::Port, "port"),
    (Rule::Unordered, "*"),
];

/// Pairs of values of the two clusters, in both directions.
#[derive(Debug, Default)]
struct Pairs<T> {
    kraftd_by_java: BTreeMap<T, T>,
    java_by_kraftd: BTreeMap<T, T>,
}

impl<T: Ord + Clone> Pairs<T> {
    /// Returns false if one of the two is already paired with another value.
    fn bind(&mut self, java: &T, kraftd: &T) -> bool {
        match (
            self.kraftd_by_java.get(java),
            self.java_by_kraftd.get(kraftd),
        ) {
            (Some(bound), _) => bound == kraftd,
            (None, Some(_)) => false,
            (None, None) => {
                self.kraftd_by_java.insert(java.clone(), kraftd.clone());
                self.java_by_kraftd.insert(kraftd.clone(), java.clone());
                true
            }
        }
    }
}

/// See the module.
#[derive(Debug)]
pub struct Bindings {
    /// By name of the field.
    rules: BTreeMap<&'static str, Rule>,
    ids: Pairs<String>,
    epochs: Pairs<i64>,
    /// Paths and ports as (kraftd's, Java's).
    places: Vec<(String, String)>,
}

impl Default for Bindings {
    fn default() -> Self {
        let mut bindings = Self {
            rules: BTreeMap::new(),
            ids: Pairs::default(),
            epochs: Pairs::default(),
            places: Vec::new(),
        };
        bindings.use_rules(LIVE);
        // A missing id never stands for a random one.
        let nil = base64url(Uuid::nil());
        bindings.ids.bind(&nil, &nil);
        bindings
    }
}

impl Bindings {
    /// Replaces the rules and keeps the pairs.
    pub fn use_rules(&mut self, rules: Rules) {
        let rules = rules.iter();
        let rules = rules.flat_map(|(rule, keys)| keys.split(' ').map(|key| (key, *rule)));
        self.rules = rules.collect();
    }

    fn rule(&self, key: &str) -> Rule {
        let rule = self.rules.get(key).or_else(|| self.rules.get("*"));
        rule.copied().unwrap_or(Rule::Equal)
    }

    /// Pairs a path, a port or a directory id.
    pub fn place(&mut self, java: String, kraftd: String) {
        self.places.push((kraftd, java));
    }

    /// kraftd's id for Java's; the same if not paired.
    pub fn id(&self, java: Uuid) -> Uuid {
        let bound = self.ids.kraftd_by_java.get(&base64url(java));
        bound.map_or(java, |text| {
            kraftd_core::types::ids::parse_base64url(text).expect("topics are bound by their uuids")
        })
    }

    /// kraftd's bytes for Java's, both as hexadecimal digits; the same if not paired.
    pub fn bytes<'a>(&'a self, java: &'a str) -> &'a str {
        self.ids.kraftd_by_java.get(java).map_or(java, |it| it)
    }

    /// kraftd's epoch of a broker for Java's; the same if not paired.
    pub fn epoch(&self, java: i64) -> i64 {
        let bound = self.epochs.kraftd_by_java.get(&java);
        bound.copied().unwrap_or(java)
    }

    /// The differences, as `path: Java's value, kraftd's value`.
    pub fn differences(&mut self, java: &Value, kraftd: &Value) -> Vec<String> {
        let mut found = Vec::new();
        self.compare("", "", java, kraftd, &mut found);
        found
    }

    fn compare(
        &mut self,
        path: &str,
        key: &str,
        java: &Value,
        kraftd: &Value,
        found: &mut Vec<String>,
    ) {
        match (java, kraftd) {
            (Value::Object(java), Value::Object(kraftd)) => {
                self.compare_fields(path, java, kraftd, found);
            }
            (Value::Array(java), Value::Array(kraftd)) if java.len() == kraftd.len() => {
                let (java, kraftd) = (self.sorted(key, java), self.sorted(key, kraftd));
                for (at, (java, kraftd)) in java.iter().zip(&kraftd).enumerate() {
                    self.compare(&format!("{path}[{at}]"), key, java, kraftd, found);
                }
            }
            _ => {
                if !self.agree(key, java, kraftd) {
                    found.push(format!("{path}: {java}, {kraftd}"));
                }
            }
        }
    }

    fn compare_fields(
        &mut self,
        path: &str,
        java: &Map<String, Value>,
        kraftd: &Map<String, Value>,
        found: &mut Vec<String>,
    ) {
        for (key, value) in java {
            let path = format!("{path}.{key}");
            match kraftd.get(key) {
                Some(other) => self.compare(&path, key, value, other, found),
                None => found.push(format!("{path}: {value}, nothing")),
            }
        }
        for (key, value) in kraftd {
            if !java.contains_key(key) {
                found.push(format!("{path}.{key}: nothing, {value}"));
            }
        }
    }

    fn agree(&mut self, key: &str, java: &Value, kraftd: &Value) -> bool {
        match (self.rule(key), java, kraftd) {
            (Rule::Id, Value::String(java), Value::String(kraftd)) => {
                self.ids.bind(&canonical(java), &canonical(kraftd))
            }
            (Rule::KnownId, Value::String(java), Value::String(kraftd)) => {
                self.bytes(&canonical(java)) == canonical(kraftd)
            }
            (Rule::Late, Value::Number(java), Value::Number(kraftd)) => {
                java.as_i64().map(|it| it.min(2)) == kraftd.as_i64().map(|it| it.min(2))
            }
            (Rule::Epoch, Value::Number(java), Value::Number(kraftd)) => {
                match (java.as_i64(), kraftd.as_i64()) {
                    (Some(java), Some(kraftd)) if java >= 0 && kraftd >= 0 => {
                        self.epochs.bind(&java, &kraftd)
                    }
                    (java, kraftd) => java == kraftd,
                }
            }
            (Rule::Time, Value::Number(java), Value::Number(kraftd)) => {
                match (java.as_i64(), kraftd.as_i64()) {
                    (Some(java), Some(kraftd)) if java >= 0 && kraftd >= 0 => {
                        (java - kraftd).abs() < CLOCKS_APART_MS
                    }
                    (java, kraftd) => java == kraftd,
                }
            }
            (Rule::Offset, Value::Number(java), Value::Number(kraftd)) => {
                let unknown = |it: &serde_json::Number| it.as_i64().filter(|it| *it < 0);
                unknown(java) == unknown(kraftd)
            }
            (Rule::Throttle, java, kraftd) => (*java == 0) == (*kraftd == 0),
            (Rule::Port, java, kraftd) => {
                let text = self.text(&kraftd.to_string());
                java == kraftd || text.parse() == Ok(java.as_u64().unwrap_or_default())
            }
            (_, Value::String(java), Value::String(kraftd)) => {
                java == kraftd || stable(java) == stable(&self.text(kraftd))
            }
            (_, java, kraftd) => java == kraftd,
        }
    }

    /// A text of kraftd with Java's values.
    pub fn text(&self, kraftd: &str) -> String {
        let mut text = kraftd.to_owned();
        for (kraftd, java) in &self.places {
            text = text.replace(kraftd, java);
        }
        for (kraftd, java) in &self.ids.java_by_kraftd {
            text = text.replace(kraftd, java);
        }
        let (mut out, mut word) = (String::new(), String::new());
        for c in text.chars().chain(['\n']) {
            // Only a whole word is an epoch: a random id has digits too.
            if c.is_ascii_alphanumeric() || c == '-' || c == '_' {
                word.push(c);
                continue;
            }
            let number = word.parse::<i64>().ok();
            match number.and_then(|epoch| self.epochs.java_by_kraftd.get(&epoch)) {
                Some(java) => out.push_str(&java.to_string()),
                None => out.push_str(&word),
            }
            word.clear();
            out.push(c);
        }
        out.pop();
        out
    }

    /// Sorts an unordered list of structures by content.
    fn sorted<'a>(&self, key: &str, items: &'a [Value]) -> Vec<&'a Value> {
        let mut items = Vec::from_iter(items);
        if self.rule(key) == Rule::Unordered && items.iter().all(|item| item.is_object()) {
            items.sort_by_cached_key(|item| self.sort_key(item));
        }
        items
    }

    /// The value as text with Java's values, without unpaired ones.
    pub fn sort_key(&self, value: &Value) -> String {
        self.plain("", value).to_string()
    }

    fn plain(&self, key: &str, value: &Value) -> Value {
        match value {
            Value::Object(fields) => {
                let fields = fields.iter();
                Value::Object(
                    fields
                        .map(|(key, value)| (key.clone(), self.plain(key, value)))
                        .collect(),
                )
            }
            Value::Array(items) => Value::Array(self.plain_list(key, items)),
            Value::String(text) if matches!(self.rule(key), Rule::Id | Rule::KnownId) => {
                let text = canonical(text);
                match self.ids.java_by_kraftd.get(&text) {
                    Some(java) => Value::from(java.clone()),
                    None if self.ids.kraftd_by_java.contains_key(&text) => Value::from(text),
                    None => Value::Null,
                }
            }
            _ if matches!(self.rule(key), Rule::Epoch | Rule::Offset | Rule::Time) => Value::Null,
            _ if key == "error_message" || key == "errorMessage" => Value::Null,
            other => other.clone(),
        }
    }

    fn plain_list(&self, key: &str, items: &[Value]) -> Vec<Value> {
        let mut items: Vec<_> = items.iter().map(|item| self.plain(key, item)).collect();
        if items.iter().all(Value::is_object) {
            items.sort_by_cached_key(Value::to_string);
        }
        items
    }
}

/// Removes the part of a denial that differs in every run: Java's message contains its request
/// object.
fn stable(text: &str) -> &str {
    let refusal = text.starts_with("Request ") && text.ends_with(" permission.");
    match text.rfind(" needs ") {
        Some(at) if refusal => &text[at..],
        _ => text,
    }
}

/// Converts a uuid to Kafka's form.
fn canonical(text: &str) -> String {
    match Uuid::parse_str(text) {
        Ok(id) if text.contains('-') => base64url(id),
        _ => text.to_owned(),
    }
}
