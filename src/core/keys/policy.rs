//! Rules that replace the policy classes that Java loads: `CreateTopicPolicy` (KIP-108) and
//! `AlterConfigPolicy` (KIP-133).

use std::collections::{BTreeMap, BTreeSet};

use crate::types::quote;

/// Rules for new topics. Without rules, all are allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateTopicRules {
    /// `kraftd.create.topic.policy.max.partitions`, at least 1.
    pub partitions_max: Option<u32>,
    /// `kraftd.create.topic.policy.replication.factor.min`, at least 1.
    pub replication_min: Option<u32>,
    /// `kraftd.create.topic.policy.replication.factor.max`, not below the minimum.
    pub replication_max: Option<u32>,
    /// `kraftd.create.topic.policy.name.pattern`: a regular expression for the whole name.
    pub name_pattern: Option<String>,
}

/// Rules for changes of configurations. Without rules, all are allowed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlterConfigRules {
    /// `kraftd.alter.config.policy.resources`: the resource types that the rules apply to, by the
    /// protocol's ids.
    pub resources: BTreeSet<i8>,
    /// `kraftd.alter.config.policy.allowed.keys`: only these may be changed.
    pub allowed_keys: Option<BTreeSet<String>>,
    /// `kraftd.alter.config.policy.denied.keys`: these may not be changed.
    pub denied_keys: BTreeSet<String>,
    /// `kraftd.alter.config.policy.range.KEY`: the numbers that are allowed.
    pub ranges: BTreeMap<String, Range>,
}

/// `min..max`, both inclusive. One of them may be missing.
#[derive(Clone, Debug, PartialEq)]
pub struct Range {
    /// The range as it was written.
    pub text: String,
    min: Option<f64>,
    max: Option<f64>,
}

/// Why a text is not a [`Range`]. The message follows the name of a config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RangeError {
    #[error("must be min..max, min.. or ..max")]
    NoSeparator,
    #[error("has {}, which is not a number", quote(.0))]
    NotANumber(String),
    #[error("must have a number on at least one side of ..")]
    Unbounded,
    #[error("has a minimum above its maximum")]
    Reversed,
}

impl Range {
    /// Reads `min..max`, `min..` or `..max`.
    pub fn parse(text: &str) -> Result<Self, RangeError> {
        let (min, max) = text.split_once("..").ok_or(RangeError::NoSeparator)?;
        let bound = |text: &str| match text.trim() {
            "" => Ok(None),
            text => number(text)
                .map(Some)
                .ok_or_else(|| RangeError::NotANumber(text.to_owned())),
        };
        let min = bound(min)?;
        let max = bound(max)?;

        match (min, max) {
            (None, None) => return Err(RangeError::Unbounded),
            (Some(min), Some(max)) if min > max => return Err(RangeError::Reversed),
            _ => {}
        }
        Ok(Self {
            text: text.to_owned(),
            min,
            max,
        })
    }

    /// Whether a value is a number in this range.
    #[must_use]
    pub fn allows(&self, value: &str) -> bool {
        number(value.trim()).is_some_and(|value| {
            self.min.is_none_or(|min| value >= min) && self.max.is_none_or(|max| value <= max)
        })
    }
}

/// A finite number. Above 2^53 the last digits are lost, which is exact enough for a limit.
fn number(text: &str) -> Option<f64> {
    text.parse::<f64>().ok().filter(|number| number.is_finite())
}

#[cfg(test)]
mod tests {
    use super::Range;

    #[test]
    fn range_allows_numbers_between_its_ends() {
        for (range, allowed, denied) in [
            (
                "1..10",
                &["1", "10", " 5 "][..],
                &["0", "11", "ten", "NaN"][..],
            ),
            ("..0.5", &["-3", "0.5"], &["0.6"]),
            ("1048576..", &["9223372036854775807"], &["1048575"]),
        ] {
            let range = Range::parse(range).unwrap();
            assert!(allowed.iter().all(|value| range.allows(value)), "{range:?}");
            assert!(!denied.iter().any(|value| range.allows(value)), "{range:?}");
        }
        for invalid in ["", "5", "..", "a..b", "2..1", "1..inf"] {
            assert!(Range::parse(invalid).is_err(), "{invalid}");
        }
    }
}
