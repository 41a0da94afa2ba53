//! A finding: one problem or risk in a cluster, with its effects and its remedies.

use std::collections::BTreeSet;
use std::sync::Arc;

use kraftd_core::types::format::{count, number};
use kraftd_core::types::{NodeId, Timestamp};

use super::advice::Advice;
use super::checks::table::Check;
use super::facts::condition::Condition;
use super::facts::listed::{PartitionList, PartitionName};
use super::facts::since::Since;
use super::facts::subject::brokers_have;
use super::remedies::{self, Action, Bootstrap, Remedy};

/// How serious a finding or a verdict is. The worst severity sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Critical,
    Degraded,
    /// kraftd lacks the evidence to call the cluster healthy.
    Unknown,
    /// The finding is only a recommendation, and does not change the verdict.
    Advice,
    Healthy,
}

impl Severity {
    /// The name of the severity in JSON, in metric labels and in the style sheet.
    pub const fn key(self) -> &'static str {
        ["critical", "degraded", "unknown", "advice", "healthy"][self as usize]
    }

    pub const fn title(self) -> &'static str {
        ["Critical", "Degraded", "Unknown", "Advice", "Healthy"][self as usize]
    }

    /// The severity of a partition that is in this condition.
    pub const fn of(condition: Condition) -> Self {
        match condition {
            Condition::Offline | Condition::UnderMinIsr => Self::Critical,
            Condition::UnderReplicated => Self::Degraded,
            Condition::Reassigning => Self::Healthy,
        }
    }
}

/// One problem or risk that a check has found. Its texts can contain names from the cluster, which
/// are not escaped.
#[derive(Clone, Debug)]
pub struct Finding {
    pub check: Check,
    pub severity: Severity,
    pub since: Option<Since>,
    /// When the problem was last seen. This is set only for a recurring problem that is absent at
    /// the moment, but is still reported.
    pub absent_since: Option<Timestamp>,
    /// What is wrong, as text for the user. It starts with an ordinary word, not with a name from
    /// the cluster. It contains no relative time such as "5 min ago".
    pub text: String,
    /// Whether `text` ends with the time in `since`, provided that this time is known.
    pub ends_with_since: bool,
    /// What the problem does to partitions, with the worst effect first.
    pub effects: Vec<Effect>,
    /// What the operator should do, in words.
    pub advice: Advice,
    pub remedies: Vec<Remedy>,
    /// The ids of the brokers that the finding concerns.
    pub brokers: Vec<NodeId>,
    /// The id of the controller that the finding concerns.
    pub controller: Option<NodeId>,
    /// The topics that the finding concerns. These are only the first few, unless the user has
    /// asked for all.
    pub topics: Vec<Arc<str>>,
    /// The affected partitions that are in no unhealthy [`Condition`]: partitions with a past
    /// election, a reassignment or too few racks, and partitions that are in sync but fail clients.
    /// The other affected partitions are in `effects`.
    pub partitions: Vec<PartitionName>,
}

/// The partitions that a problem puts into one condition, such as offline. A partition that is in
/// several conditions is listed only under the worst.
#[derive(Clone, Debug)]
pub struct Effect {
    pub condition: Condition,
    pub partitions: PartitionList,
    /// The effect in words, with examples of the partitions and the applications that fail.
    pub text: String,
    /// `text` without the examples and the final period, such as `2 partitions are offline`.
    pub count_text: String,
}

impl Effect {
    /// Returns `None` if there are no `partitions`.
    pub(crate) fn new(
        condition: Condition,
        partitions: PartitionList,
        count_text: String,
    ) -> Option<Self> {
        (partitions.count > 0).then(|| Self {
            condition,
            text: format!("{count_text}: {}.", partitions.examples()),
            count_text,
            partitions,
        })
    }

    /// Appends to `text` and `count_text` which applications fail, if some of the partitions belong
    /// to a coordinator's internal topic.
    #[must_use]
    pub(crate) fn with_applications(mut self) -> Self {
        for (topic, partition_count) in self.partitions.coordinator_topics() {
            if let Some(sentence) = topic.effect_on_applications(self.condition, partition_count) {
                self.text += &format!(" {sentence}.");
                self.count_text += &format!(". {sentence}");
            }
        }
        self
    }
}

impl Finding {
    /// Creates a finding for something less than an outage. Its severity is `Advice` if the check
    /// only gives advice, else `Degraded`.
    pub(super) fn new(check: Check, text: impl Into<String>, step: impl Into<String>) -> Self {
        let severity = if check.is_advice() {
            Severity::Advice
        } else {
            Severity::Degraded
        };
        Self::with_severity(check, severity, text, step)
    }

    pub(super) fn with_severity(
        check: Check,
        severity: Severity,
        text: impl Into<String>,
        step: impl Into<String>,
    ) -> Self {
        debug_assert!(severity == Severity::Advice || !check.is_advice());
        Self {
            check,
            severity,
            since: None,
            absent_since: None,
            text: text.into(),
            ends_with_since: false,
            effects: Vec::new(),
            advice: Advice::new(step.into()),
            remedies: Vec::new(),
            brokers: Vec::new(),
            controller: None,
            topics: Vec::new(),
            partitions: Vec::new(),
        }
    }

    /// Creates a finding whose text is "Broker 1 has" or "Brokers 1, 2 have", followed by
    /// `statement`. Returns `None` if there are no `brokers`.
    pub(super) fn for_brokers(
        check: Check,
        brokers: Vec<NodeId>,
        statement: &str,
        step: impl Into<String>,
    ) -> Option<Self> {
        let text = format!("{} {statement}", brokers_have(&brokers));
        (!brokers.is_empty()).then(|| Self::new(check, text, step).about_brokers(brokers))
    }

    #[must_use]
    pub(super) fn about_brokers(self, brokers: Vec<NodeId>) -> Self {
        Self { brokers, ..self }
    }

    #[must_use]
    pub(super) fn about_controller(mut self, id: NodeId) -> Self {
        self.controller = Some(id);
        self
    }

    /// Adds a remedy for each of the `actions`.
    #[must_use]
    pub(super) fn suggesting(mut self, actions: impl IntoIterator<Item = Action>) -> Self {
        self.remedies.extend(actions.into_iter().map(Remedy::from));
        self
    }

    #[must_use]
    pub(super) fn with_warning(mut self, warning: &str) -> Self {
        self.advice.add_warning(warning);
        self
    }

    /// Replaces the next step and the remedies that carry it out, unless that step prevents a loss.
    pub(super) fn replace_step(&mut self, step: impl Into<String>, remedies: Vec<Remedy>) {
        if self.advice.replace_step(step) {
            self.remedies = remedies;
        }
    }

    /// Sets the effects and their topics, and raises the severity to that of the worst effect.
    pub(super) fn set_effects(&mut self, effects: Vec<Effect>) {
        let severities = effects.iter().map(|effect| Severity::of(effect.condition));
        self.severity = severities.fold(self.severity, Severity::min);

        let topics = effects.iter().flat_map(|effect| effect.partitions.topics());
        self.topics = BTreeSet::from_iter(topics).into_iter().cloned().collect();
        self.effects = effects;
    }

    /// Says in the advice that the commands are only the first `covered` of `total` things.
    pub(super) fn admit_partial_commands(&mut self, covered: usize, total: usize, noun: &str) {
        if covered < total && !self.remedies.is_empty() {
            self.advice.add_note(format!(
                "These commands cover only {} of the {}; `kraftd status --all` prints the others \
                 too.",
                number(covered),
                count(total, noun)
            ));
        }
    }

    /// The shell commands of the finding's remedies.
    pub fn commands(&self, bootstrap: Bootstrap<'_>) -> impl Iterator<Item = String> {
        remedies::commands(&self.remedies, bootstrap)
    }

    /// The time at which the problem began, if `text` ends with that time. The caller can then
    /// append how long ago that was.
    pub fn time_at_end_of_text(&self) -> Option<Timestamp> {
        let since = self.since?;
        self.ends_with_since.then_some(since.time)
    }

    /// The id of the single node that the finding is about: its only broker, or its controller if
    /// it names no broker. Brokers and controllers share one range of ids.
    pub fn node(&self) -> Option<NodeId> {
        match self.brokers[..] {
            [id] => Some(id),
            [] => self.controller,
            _ => None,
        }
    }

    /// Whether the finding affects the verdict, that is, whether it is more severe than `Advice`.
    pub fn is_problem(&self) -> bool {
        self.severity < Severity::Advice
    }
}
