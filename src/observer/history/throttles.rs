//! One sentence for the throttles that Kafka's tool sets or removes around a reassignment.

use std::collections::BTreeSet;

use kraftd_core::types::format::{examples, form};
use kraftd_core::types::quote;
use kraftd_diagnosis::{THROTTLE_RATES, THROTTLED};

use super::change::{Change, ConfigKind};

#[derive(Debug)]
pub(super) struct Throttles {
    pub(super) are_set: bool,
    pub(super) changes: usize,
    brokers: BTreeSet<i32>,
    topics: BTreeSet<String>,
    rates: BTreeSet<String>,
}

impl Throttles {
    /// `None` unless the change is to a throttle of one broker or topic.
    pub(super) fn of(change: &Change) -> Option<Self> {
        let Change::Config(it) = change else {
            return None;
        };
        let broker = change
            .broker()
            .filter(|_| THROTTLE_RATES.contains(&&*it.key));
        let topic = change.topic().filter(|_| THROTTLED.contains(&&*it.key));
        let rate = it.values.after.as_deref();
        let rate = rate.filter(|_| broker.is_some() && it.kind == ConfigKind::Plain);
        (broker.is_some() || topic.is_some()).then(|| Self {
            are_set: it.values.after.is_some(),
            changes: 1,
            brokers: BTreeSet::from_iter(broker),
            topics: BTreeSet::from_iter(topic.map(str::to_owned)),
            rates: BTreeSet::from_iter(rate.map(quote)),
        })
    }

    pub(super) fn add(&mut self, other: Self) {
        self.changes += other.changes;
        self.brokers.extend(other.brokers);
        self.topics.extend(other.topics);
        self.rates.extend(other.rates);
    }

    pub(super) fn words(&self) -> String {
        let owners = [named("broker", &self.brokers), named("topic", &self.topics)];
        let owners = Vec::from_iter(owners.into_iter().flatten()).join(" and ");
        let rates = examples(&Vec::from_iter(&self.rates), self.rates.len());
        match (self.are_set, rates.is_empty()) {
            (false, _) => format!("throttles removed from {owners}"),
            (true, true) => format!("throttles set on {owners}"),
            (true, false) => format!("throttles of {rates} bytes/s set on {owners}"),
        }
    }
}

/// `topic a` or `topics a, b`.
pub(super) fn named(noun: &str, names: &BTreeSet<impl std::fmt::Display>) -> Option<String> {
    let (total, names) = (names.len(), Vec::from_iter(names));
    (total > 0).then(|| format!("{noun}{} {}", form(total, "", "s"), examples(&names, total)))
}
