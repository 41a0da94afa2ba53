//! `kraftd.create.topic.policy.*` and `kraftd.alter.config.policy.*`: policies as rules.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::keys::pattern::whole;
use kraftd_core::keys::policy::{AlterConfigRules, CreateTopicRules, Range};
use kraftd_core::keys::{self as keys, RANGE_PREFIX, range_key};
use kraftd_core::types::quote;

use super::finding::first_names;
use super::review::ConfigChecker;

const PARTITIONS_MAX: &str = "kraftd.create.topic.policy.max.partitions";
const REPLICATION_MIN: &str = "kraftd.create.topic.policy.replication.factor.min";
const REPLICATION_MAX: &str = "kraftd.create.topic.policy.replication.factor.max";
const NAME_PATTERN: &str = "kraftd.create.topic.policy.name.pattern";
const RESOURCES: &str = "kraftd.alter.config.policy.resources";
const ALLOWED_KEYS: &str = "kraftd.alter.config.policy.allowed.keys";
const DENIED_KEYS: &str = "kraftd.alter.config.policy.denied.keys";

const GENERIC_FIX: &str = "correct it";
/// The most config names that one finding lists.
const NAMES_SHOWN_MAX: usize = 10;

impl ConfigChecker<'_> {
    /// Reads the rules for new topics. Invalid rules become findings.
    pub(crate) fn read_create_topic_rules(&mut self) -> CreateTopicRules {
        let number = |key: &str| u32::try_from(self.values.number_of(key)?).ok();
        let rules = CreateTopicRules {
            partitions_max: number(PARTITIONS_MAX),
            replication_min: number(REPLICATION_MIN),
            replication_max: number(REPLICATION_MAX),
            name_pattern: self.values.text(NAME_PATTERN).map(str::to_owned),
        };

        if let (Some(min), Some(max)) = (rules.replication_min, rules.replication_max)
            && min > max
        {
            let rule = format!("must not be above {REPLICATION_MAX}, which is {max}");
            self.error(REPLICATION_MIN, &rule, GENERIC_FIX);
        }
        if let Some(Err(error)) = rules.name_pattern.as_deref().map(whole) {
            self.refuse(NAME_PATTERN, &error, GENERIC_FIX);
        }
        rules
    }

    /// Reads the rules for config changes. Invalid rules become findings.
    pub(crate) fn read_alter_config_rules(&mut self) -> AlterConfigRules {
        let values = self.values;
        let set = |key: &str| Some(values.list(key)?.iter().cloned().collect::<BTreeSet<_>>());
        let resources = values.list(RESOURCES).unwrap_or_default().iter();
        let mut rules = AlterConfigRules {
            resources: resources.map(|name| resource_type_id(name)).collect(),
            allowed_keys: set(ALLOWED_KEYS),
            denied_keys: set(DENIED_KEYS).unwrap_or_default(),
            ranges: BTreeMap::new(),
        };

        for (name, text) in values.texts() {
            let Some(key) = range_key(name) else {
                continue;
            };
            if find_config(&rules.resources, key).is_some_and(|config| !config.kind.is_number()) {
                self.error(name, "refers to a non-numeric config", GENERIC_FIX);
                continue;
            }
            match Range::parse(text.trim()) {
                Ok(range) => drop(rules.ranges.insert(key.to_owned(), range)),
                Err(error) => self.refuse(name, &error, GENERIC_FIX),
            }
        }

        let allowed = rules.allowed_keys.iter().flatten();
        if let Some(both) = quoted_list(allowed.filter(|key| rules.denied_keys.contains(*key))) {
            let rule = format!("has {both}, which is also in {ALLOWED_KEYS}");
            self.error(DENIED_KEYS, &rule, GENERIC_FIX);
        }

        // An invalid range counts here too, because it already has its own finding.
        let has_range = values.texts().any(|(key, _)| key.starts_with(RANGE_PREFIX));
        let has_rule = rules.allowed_keys.is_some() || !rules.denied_keys.is_empty() || has_range;
        if values.is_set(RESOURCES) && !has_rule {
            let rule = "has no effect without a rule that restricts config changes";
            let fix = format!("set {ALLOWED_KEYS}, {DENIED_KEYS} or {RANGE_PREFIX}KEY");
            self.error(RESOURCES, rule, &fix);
        }

        self.check_policy_keys(&rules);
        rules
    }

    /// Warns of configs that the resources of the policy do not have. A newer release of Kafka may
    /// have them.
    fn check_policy_keys(&mut self, rules: &AlterConfigRules) {
        let mut check = |name: &str, keys: Vec<&String>| {
            let is_unknown = |key: &&String| find_config(&rules.resources, key).is_none();
            if let Some(unknown) = quoted_list(keys.into_iter().filter(is_unknown)) {
                let rule =
                    format!("has {unknown}, which Kafka 4.4 does not define for these resources");
                let fix =
                    format!("correct the name, or add that config's resource type to {RESOURCES}");
                self.warn(name, &rule, &fix);
            }
        };

        check(ALLOWED_KEYS, rules.allowed_keys.iter().flatten().collect());
        check(DENIED_KEYS, rules.denied_keys.iter().collect());
        for key in rules.ranges.keys() {
            check(&format!("{RANGE_PREFIX}{key}"), vec![key]);
        }
    }
}

/// The protocol's id of a resource type.
fn resource_type_id(name: &str) -> i8 {
    match name {
        "BROKER" => keys::BROKER,
        "CLIENT_METRICS" => keys::CLIENT_METRICS,
        "GROUP" => keys::GROUP,
        _ => keys::TOPIC,
    }
}

/// The definition of the config `key` in the first of these resource types that has it.
fn find_config(resources: &BTreeSet<i8>, key: &str) -> Option<&'static keys::Key> {
    resources
        .iter()
        .find_map(|resource| keys::find_in(*resource, key))
}

/// Lists `keys` for a message; `None` if there are none.
fn quoted_list<'a>(keys: impl Iterator<Item = &'a String>) -> Option<String> {
    let names = Vec::from_iter(keys.map(|key| quote(key)));
    (!names.is_empty()).then(|| first_names(&names, NAMES_SHOWN_MAX))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use super::*;

    #[test]
    fn rules_are_read_from_their_keys() {
        let config = load_lines(&[
            "kraftd.create.topic.policy.max.partitions=100",
            "kraftd.create.topic.policy.replication.factor.min=2",
            "kraftd.create.topic.policy.name.pattern=[a-z.]+",
            "kraftd.alter.config.policy.allowed.keys=retention.ms, cleanup.policy",
            "kraftd.alter.config.policy.range.retention.ms=3600000..",
            "kraftd.alter.config.policy.resources=TOPIC,GROUP",
        ]);
        let config = config.unwrap().config;
        let expected = CreateTopicRules {
            partitions_max: Some(100),
            replication_min: Some(2),
            replication_max: None,
            name_pattern: Some("[a-z.]+".to_owned()),
        };
        assert_eq!(config.create_topic_rules, expected);
        let rules = &config.alter_config_rules;
        assert_eq!(rules.resources, [keys::TOPIC, keys::GROUP].into());
        let allowed = ["retention.ms", "cleanup.policy"].map(str::to_owned);
        assert_eq!(rules.allowed_keys, Some(allowed.into()));
        assert!(rules.ranges["retention.ms"].allows("3600000"));
    }

    #[test]
    fn invalid_rules_are_refused() {
        let create = "kraftd.create.topic.policy";
        let alter = "kraftd.alter.config.policy";
        for (lines, words) in [
            (format!("{create}.max.partitions=0"), "must be from 1 to"),
            (
                format!("{create}.max.partition=5"),
                "kraftd has no config with this name",
            ),
            (
                format!("{create}.replication.factor.min=40000"),
                "must be from 1 to 32767",
            ),
            (
                format!("{create}.name.pattern="),
                "must be a non-empty string",
            ),
            (format!("{create}.name.pattern=("), "regular expression"),
            (format!("{alter}.allowed.keys="), "at least one entry"),
            (format!("{alter}.denied.keys= , "), "no empty one"),
            (
                format!("{alter}.resources=TOPICS"),
                "must be a list of TOPIC, BROKER",
            ),
            (
                format!("{alter}.resources=BROKER"),
                "has no effect without a rule",
            ),
            (
                format!("{alter}.range.=1..2"),
                "kraftd has no config with this name",
            ),
            (format!("{alter}.range.retention.ms=2..1"), "minimum above"),
            (
                format!("{alter}.range.cleanup.policy=1..2"),
                "a non-numeric config",
            ),
            (
                format!("{alter}.allowed.keys=a,segment.ms\n{alter}.denied.keys=segment.ms"),
                "has segment.ms, which is also in kraftd.alter.config.policy.allowed.keys",
            ),
        ] {
            let text = texts(&load_lines(&lines.lines().collect::<Vec<_>>()).unwrap_err());
            assert!(text.contains(words), "{lines}: {text}");
        }
    }

    #[test]
    fn keys_that_no_resource_has_are_warned_of_in_one_finding() {
        let keys: Vec<String> = (0..50_000).map(|at| format!("k{at:05}")).collect();
        let line = format!("{ALLOWED_KEYS}=retention.ms,{}", keys.join(","));
        let warnings = texts(&load_lines(&[&line]).unwrap().warnings);
        let words = "k00009 and 49990 more, which Kafka 4.4 does not define for these resources";
        assert_eq!(warnings.matches(words).count(), 1);
        let known = load_lines(&[
            "kraftd.alter.config.policy.resources=BROKER",
            "kraftd.alter.config.policy.range.listener.name.x.max.connections=1..",
            "kraftd.alter.config.policy.range.leader.replication.throttled.rate=1..",
            "kraftd.alter.config.policy.denied.keys=listener.name.x.plain.sasl.jaas.config",
        ]);
        assert_eq!(texts(&known.unwrap().warnings), "");
    }
}
