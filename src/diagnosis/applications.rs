//! What an outage or a loss in the topics of Kafka's coordinators does to applications.
//!
//! No application owns these topics, and their names do not say who depends on them.

use kraftd_core::types::format::count;

use crate::facts::condition::Condition;
use crate::facts::layout::{OFFSETS, SHARE_STATE, TRANSACTIONS};

/// A topic in which coordinators store the state of applications.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CoordinatorTopic {
    Offsets,
    Transactions,
    ShareState,
}

impl CoordinatorTopic {
    pub(crate) const ALL: [Self; 3] = [Self::Offsets, Self::Transactions, Self::ShareState];

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Offsets => OFFSETS,
            Self::Transactions => TRANSACTIONS,
            Self::ShareState => SHARE_STATE,
        }
    }

    /// What applications notice while a partition is in this condition, as a clause. A coordinator
    /// writes with `acks=all`, so it also fails below the minimum ISR.
    const fn outage_clause(self, condition: Condition) -> Option<&'static str> {
        Some(match (self, condition) {
            (_, Condition::UnderReplicated | Condition::Reassigning) => return None,
            (Self::Offsets, Condition::Offline) => "the consumer groups stored there stop",
            (Self::Offsets, Condition::UnderMinIsr) => {
                "the consumer groups stored there cannot commit offsets or rebalance"
            }
            (Self::Transactions, _) => {
                "the transactional producers stored there cannot begin or end transactions, and \
                 their open transactions block read_committed consumers"
            }
            (Self::ShareState, Condition::Offline) => "the share groups stored there stop",
            (Self::ShareState, Condition::UnderMinIsr) => {
                "the share groups stored there cannot acknowledge messages"
            }
        })
    }

    /// Says what applications notice if this many partitions of the topic are in this condition.
    /// The sentence has no final period.
    pub(crate) fn effect_on_applications(
        self,
        condition: Condition,
        partitions: usize,
    ) -> Option<String> {
        let outage_clause = self.outage_clause(condition)?;
        let partitions = count(partitions, "partition");
        Some(format!(
            "With {partitions} of {} affected, {outage_clause}",
            self.name()
        ))
    }

    /// What the records of the topic are, in the terms of an application.
    const fn content(self) -> &'static str {
        match self {
            Self::Offsets => "the committed offsets of consumer groups",
            Self::Transactions => "the state of transactions",
            Self::ShareState => "the acknowledgements of share groups",
        }
    }

    /// What follows from a loss of the topic's records, and where the guide describes the repair.
    const fn loss_advice(self) -> &'static str {
        match self {
            Self::Offsets => {
                "A group with older offsets reads messages again, and one without offsets skips \
                 its backlog by default (auto.offset.reset=latest). To reset the offsets, see \
                 docs/guide/emergencies.md#lost-offsets."
            }
            Self::Transactions => {
                "A forgotten transaction stays open, and blocks read_committed consumers. To \
                 abort it, see docs/guide/power-cut.md#free-hanging-transactions."
            }
            Self::ShareState => {
                "Such a group can receive messages again, or lose its position. To reset it, see \
                 docs/guide/emergencies.md#lost-offsets."
            }
        }
    }

    /// The warning to show before an election in an offline partition of this topic.
    pub(crate) fn election_risk(self) -> String {
        format!(
            "An unclean election or an empty disk in {} can lose {}. {}",
            self.name(),
            self.content(),
            self.loss_advice()
        )
    }
}

/// What a possible loss in `topics` means for applications, as sentences to append to a finding.
/// Each sentence starts with a space.
pub(crate) fn loss_consequences<'a>(topics: impl Iterator<Item = &'a str>) -> String {
    let mut affected = Vec::from_iter(topics.filter_map(CoordinatorTopic::named));
    affected.sort_unstable();

    let sentences = affected.into_iter().map(|topic| {
        format!(
            " In {}, {} may be lost. {}",
            topic.name(),
            topic.content(),
            topic.loss_advice()
        )
    });
    sentences.collect()
}
