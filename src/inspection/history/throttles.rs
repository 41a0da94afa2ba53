//! One sentence for the throttles that Kafka's tool sets or removes around a reassignment.

use std::collections::BTreeSet;

use kraftd_core::types::format::{examples, form};
use kraftd_core::types::quote;
use kraftd_diagnosis::{THROTTLE_RATE_KEYS, THROTTLED_REPLICAS_KEYS};

use super::change::{Change, ConfigKind};

#[derive(Debug, Default)]
pub(super) struct Throttles {
    pub(super) are_set: bool,
    pub(super) changes: usize,
    brokers: BTreeSet<i32>,
    topics: BTreeSet<String>,
    rates: BTreeSet<String>,
}

impl Throttles {
    /// The throttle that a change sets or removes. `None` unless it changes a throttle of one
    /// broker or topic.
    pub(super) fn of(change: &Change) -> Option<Self> {
        let Change::Config(config) = change else {
            return None;
        };

        let mut throttles = Self {
            are_set: config.values.after.is_some(),
            changes: 1,
            ..Self::default()
        };
        if THROTTLE_RATE_KEYS.contains(&&*config.key) {
            throttles.brokers.insert(change.broker()?);
            if config.kind == ConfigKind::Plain {
                let rate = config.values.after.as_deref();
                throttles.rates.extend(rate.map(quote));
            }
        } else if THROTTLED_REPLICAS_KEYS.contains(&&*config.key) {
            throttles.topics.insert(change.topic()?.to_owned());
        } else {
            return None;
        }
        Some(throttles)
    }

    pub(super) fn add(&mut self, other: Self) {
        self.changes += other.changes;
        self.brokers.extend(other.brokers);
        self.topics.extend(other.topics);
        self.rates.extend(other.rates);
    }

    pub(super) fn words(&self) -> String {
        let owners = [
            noun_with_names("broker", &self.brokers),
            noun_with_names("topic", &self.topics),
        ];
        let owners = Vec::from_iter(owners.into_iter().flatten()).join(" and ");
        let rates = examples(&Vec::from_iter(&self.rates), self.rates.len());
        match (self.are_set, rates.is_empty()) {
            (false, _) => format!("throttles removed from {owners}"),
            (true, true) => format!("throttles set on {owners}"),
            (true, false) => format!("throttles of {rates} bytes/s set on {owners}"),
        }
    }
}

/// Names after their noun, as in `topic a` or `topics a, b`. `None` without a name.
pub(super) fn noun_with_names(
    noun: &str,
    names: &BTreeSet<impl std::fmt::Display>,
) -> Option<String> {
    let total = names.len();
    let names = Vec::from_iter(names);
    (total > 0).then(|| format!("{noun}{} {}", form(total, "", "s"), examples(&names, total)))
}
