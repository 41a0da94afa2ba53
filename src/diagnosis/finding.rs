//! One thing that is wrong, with its remedy.

use std::sync::Arc;

use kraftd_core::types::Timestamp;

use super::checks::table::Check;
use super::facts::condition::Condition;
use super::facts::listed::{Listed, PartitionName};
use super::facts::since::Since;
use super::remedies::{self, Bootstrap, Remedy};

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Critical,
    Degraded,
    /// The evidence for "healthy" is missing.
    Unknown,
    /// Does not change the verdict.
    Advice,
    Healthy,
}

impl Severity {
    /// The name in JSON, in labels and in the style sheet.
    pub const fn key(self) -> &'static str {
        ["critical", "degraded", "unknown", "advice", "healthy"][self as usize]
    }

    pub const fn title(self) -> &'static str {
        ["Critical", "Degraded", "Unknown", "Advice", "Healthy"][self as usize]
    }

    pub const fn of(condition: Condition) -> Self {
        match condition {
            Condition::Offline | Condition::UnderMinIsr => Self::Critical,
            Condition::UnderReplicated => Self::Degraded,
            Condition::Reassigning => Self::Healthy,
        }
    }
}

/// A cause. Its texts can contain names from the cluster, which are not escaped.
#[derive(Clone, Debug)]
pub struct Finding {
    pub check: Check,
    pub severity: Severity,
    pub since: Option<Since>,
    /// Set if the problem is absent at the moment, but counts because it keeps returning.
    pub absent_since: Option<Timestamp>,
    /// Starts with an ordinary word, and contains no age.
    pub text: String,
    /// Whether `text` ends with the time of `since`, if that is known.
    pub ends_with_since: bool,
    /// What it does to partitions, the worst first.
    pub effects: Vec<Effect>,
    /// What to do.
    pub advice: String,
    /// The sentence of `advice` that guards data or the quorum. It is shown even if a more specific
    /// finding about the same node replaces the advice.
    pub warning: Option<&'static str>,
    pub remedies: Vec<Remedy>,
    /// What it concerns. The topics are only the first ones, unless all were requested.
    pub brokers: Vec<i32>,
    pub controller: Option<i32>,
    pub topics: Vec<Arc<str>>,
    /// Those of past elections, and those in sync that fail clients. `effects` has the others.
    pub partitions: Vec<PartitionName>,
}

/// The partitions for which `condition` is the worst result of a cause.
#[derive(Clone, Debug)]
pub struct Effect {
    pub condition: Condition,
    pub partitions: Listed,
    /// Has examples of the partitions, and names the applications that fail.
    pub text: String,
    /// `text` without the examples and the last period, such as `2 partitions are offline`.
    pub count_text: String,
}

impl Effect {
    /// Adds to both texts which applications fail because of these partitions.
    #[must_use]
    pub(crate) fn with_applications(mut self) -> Self {
        for (topic, partitions) in self.partitions.coordinator_topics() {
            if let Some(sentence) = topic.effect(self.condition, partitions) {
                self.text += &format!(" {sentence}.");
                self.count_text += &format!(". {sentence}");
            }
        }
        self
    }
}

impl Finding {
    pub(super) fn new(
        check: Check,
        severity: Severity,
        text: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        debug_assert_eq!(severity == Severity::Advice, check.is_advice());
        Self {
            check,
            severity,
            since: None,
            absent_since: None,
            warning: None,
            text: text.into(),
            ends_with_since: false,
            effects: Vec::new(),
            advice: advice.into(),
            remedies: Vec::new(),
            brokers: Vec::new(),
            controller: None,
            topics: Vec::new(),
            partitions: Vec::new(),
        }
    }

    pub(super) fn advice(check: Check, text: String, advice: &str) -> Self {
        Self::new(check, Severity::Advice, text, advice)
    }

    /// Advice, or else a problem that causes no outage of the cluster.
    pub(super) fn of(check: Check, text: String, advice: &str) -> Self {
        let severity = if check.is_advice() {
            Severity::Advice
        } else {
            Severity::Degraded
        };
        Self::new(check, severity, text, advice)
    }

    /// Those of its remedies.
    pub fn commands(&self, at: Bootstrap<'_>) -> impl Iterator<Item = String> {
        remedies::commands(&self.remedies, at)
    }

    /// The start of the problem, if the text ends with it. A view can add the age there.
    pub fn closing_time(&self) -> Option<Timestamp> {
        let since = self.since?;
        self.ends_with_since.then_some(since.time)
    }

    /// The id of the only broker or controller that it concerns. Both share one range of ids.
    pub fn node(&self) -> Option<i32> {
        match self.brokers[..] {
            [id] => Some(id),
            [] => self.controller,
            _ => None,
        }
    }

    /// Whether it counts for the verdict.
    pub fn is_problem(&self) -> bool {
        self.severity < Severity::Advice
    }
}
