//! How applications are affected by an outage or a data loss in the internal topics of Kafka's
//! coordinators, such as `__consumer_offsets`.
//!
//! The names of these topics do not tell an operator which applications depend on them.

use kraftd_core::types::format::count;

use crate::facts::condition::Condition;
use crate::facts::layout::{CONSUMER_OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};

/// A topic in which coordinators store the state of applications.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CoordinatorTopic {
    Offsets,
    Transactions,
    ShareState,
}

impl CoordinatorTopic {
    pub(crate) const ALL: [Self; 3] = [Self::Offsets, Self::Transactions, Self::ShareState];

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Offsets => CONSUMER_OFFSETS_TOPIC,
            Self::Transactions => TRANSACTIONS_TOPIC,
            Self::ShareState => SHARE_STATE_TOPIC,
        }
    }

    /// Text that says what applications notice while a partition of this topic is in this
    /// condition. `None` if they notice nothing. A coordinator writes with `acks=all`, so it also
    /// fails below the minimum ISR.
    const fn outage_text(self, condition: Condition) -> Option<&'static str> {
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
        partition_count: usize,
    ) -> Option<String> {
        let outage_text = self.outage_text(condition)?;
        let partitions = count(partition_count, "partition");
        Some(format!(
            "With {partitions} of {} affected, {outage_text}",
            self.name()
        ))
    }

    /// Text that says what the topic stores, in the terms of an application.
    const fn content_description(self) -> &'static str {
        match self {
            Self::Offsets => "the committed offsets of consumer groups",
            Self::Transactions => "the state of transactions",
            Self::ShareState => "the acknowledgements of share groups",
        }
    }

    /// Text that says what happens if the topic's records are lost, and where the guide describes
    /// the repair.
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
    pub(crate) fn election_warning(self) -> String {
        format!(
            "An unclean election or an empty disk in {} can lose {}. {}",
            self.name(),
            self.content_description(),
            self.loss_advice()
        )
    }
}

/// Text to append to a finding about a possible data loss in `topics`. For each coordinator topic
/// among them, it says what the loss means for applications. The text is empty or starts with a
/// space.
pub(crate) fn loss_consequences<'a>(topics: impl Iterator<Item = &'a str>) -> String {
    let mut coordinator_topics = Vec::from_iter(topics.filter_map(CoordinatorTopic::from_name));
    coordinator_topics.sort_unstable();

    let sentences = coordinator_topics.into_iter().map(|topic| {
        format!(
            " In {}, {} may be lost. {}",
            topic.name(),
            topic.content_description(),
            topic.loss_advice()
        )
    });
    sentences.collect()
}
