//! Applies the rules to each attribute of Kafka's metrics.

use std::collections::BTreeMap;

use super::rules::{Kind, Rule, Rules};
use crate::inspection::http::metrics::mbean::{Metric, ObjectName, Value};

/// What a rule makes of one attribute.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) name: String,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) value: f64,
    pub(super) kind: Kind,
    pub(super) help: String,
    /// The MBean and the attribute, as the patterns see them.
    pub(super) source: String,
}

pub(super) fn of(rules: &Rules, metrics: &[Metric<'_>]) -> Vec<Sample> {
    let mut samples = Vec::new();
    for metric in metrics.iter().filter(|metric| rules.selects(&metric.mbean)) {
        for (attribute, value) in metric.reading.attributes() {
            samples.extend(sample_of(rules, metric, &attribute, &value));
        }
    }
    samples
}

/// The sample for an attribute. The first rule that matches decides, also if it yields no sample.
fn sample_of(rules: &Rules, metric: &Metric<'_>, attribute: &str, value: &Value) -> Option<Sample> {
    let mbean = &metric.mbean;
    let snake_case_name = snake_case(attribute);
    let plain_input = format!("{}: {value}", source(mbean, attribute));
    let snake_case_input = format!("{}: {value}", source(mbean, &snake_case_name));
    let name_and_input = |rule: &Rule| {
        if rule.has_snake_case_attribute {
            (snake_case_name.as_str(), &snake_case_input)
        } else {
            (attribute, &plain_input)
        }
    };

    // A search without the groups is much faster.
    let is_match = |rule: &&Rule| rule.pattern.is_match(name_and_input(rule).1);
    let rule = rules.rules.iter().find(is_match)?;
    let (attribute_name, input) = name_and_input(rule);
    let captures = rule.pattern.captures(input)?;

    let value = match (&rule.value, value) {
        (Some(value), _) => value.expand(&captures).trim().parse().ok()?,
        (None, Value::Number(number)) => *number,
        (None, Value::Text(_)) => return None,
    };
    let (name, labels) = match &rule.name {
        Some(name) => {
            let labels = rule.labels.iter();
            let labels =
                labels.map(|(name, value)| (name.expand(&captures), value.expand(&captures)));
            (name.expand(&captures), labels.collect())
        }
        None => default_format(mbean, attribute_name),
    };
    if name.is_empty() {
        return None;
    }

    let labels = labels
        .into_iter()
        .filter(|(name, value)| !name.is_empty() && !value.is_empty());
    let label_name =
        |name: &str| safe_name(&name.replace(':', "_"), rules.has_lowercase_label_names);
    let help = rule.help.as_ref().map(|help| help.expand(&captures));
    Some(Sample {
        name: safe_name(&name, rules.has_lowercase_names),
        labels: labels
            .map(|(name, value)| (label_name(&name), value))
            .collect(),
        value: value * rule.value_factor,
        kind: rule.kind,
        help: help.unwrap_or_else(|| metric.help.to_owned()),
        source: source(mbean, attribute_name),
    })
}

/// The text that the patterns match, such as `kafka.server<type=MetadataLoader,
/// name=CurrentControllerId><>Value`.
fn source(mbean: &ObjectName, attribute: &str) -> String {
    let properties = mbean.properties.iter();
    let properties = Vec::from_iter(properties.map(|(key, value)| format!("{key}={value}")));
    format!("{}<{}><>{attribute}", mbean.domain, properties.join(", "))
}

/// The name and the labels in the exporter's default format: the first property of the MBean
/// becomes a part of the name, and the others become labels.
fn default_format(mbean: &ObjectName, attribute: &str) -> (String, Vec<(String, String)>) {
    let mut properties = mbean.properties.iter().cloned();
    let (_, first) = properties.next().unwrap_or_default();
    let name = format!("{}_{first}_{attribute}", mbean.domain);
    (name, properties.collect())
}

/// Converts a name to snake case: `99thPercentile` gives `99th_percentile`.
fn snake_case(name: &str) -> String {
    let mut converted = String::with_capacity(name.len());
    let mut is_in_word = false;
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && is_in_word {
            converted.push('_');
        }
        converted.push(letter.to_ascii_lowercase());
        is_in_word = !letter.is_ascii_uppercase() && letter != '_';
    }
    converted
}

/// Turns each run of characters that Prometheus does not allow in a name into one `_`.
fn safe_name(name: &str, is_lowercase: bool) -> String {
    let mut safe = String::with_capacity(name.len());
    if name.starts_with(|first: char| first.is_ascii_digit()) {
        safe.push('_');
    }

    for letter in name.chars() {
        if letter.is_ascii_alphanumeric() || letter == ':' {
            safe.push(letter);
        } else if !safe.ends_with('_') {
            safe.push('_');
        }
    }

    if is_lowercase {
        safe.make_ascii_lowercase();
    }
    safe
}
