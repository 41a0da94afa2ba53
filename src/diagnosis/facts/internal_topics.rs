//! When `__consumer_offsets` and `__transaction_state` were created and deleted.
//!
//! A RemoveTopicRecord has only the topic id, so the log cannot name a topic that is older than it.

use std::collections::BTreeSet;

use kraftd_core::types::{Offset, Timestamp, Uuid};

use super::baseline::Baseline;
use super::layout::INTERNAL_TOPICS;
use super::since::Since;

/// The most ids that are kept of other topics that the history has created.
const TOPICS_MAX: usize = 10_000;

#[derive(Clone, Debug, Default)]
struct InternalTopic {
    id: Option<Uuid>,
    /// The time of the topic's first creation in the history.
    created_at: Option<Timestamp>,
    /// Whether the first creation followed the deletion of a topic with an unknown name.
    may_be_recreated: bool,
    deleted_at: Option<Timestamp>,
}

/// The creations and deletions of the topics in [`INTERNAL_TOPICS`].
#[derive(Clone, Debug, Default)]
pub(super) struct InternalTopics {
    topics: [InternalTopic; INTERNAL_TOPICS.len()],
    /// The ids of the other topics that the history has created.
    other_ids: BTreeSet<Uuid>,
    /// The first deletion of a topic that may be older than the history.
    first_unnamed_deletion: Option<Offset>,
}

fn index_of(name: &str) -> Option<usize> {
    INTERNAL_TOPICS
        .iter()
        .position(|internal| *internal == name)
}

impl InternalTopics {
    pub(super) fn create(&mut self, name: &str, id: Uuid, time: Timestamp) {
        let Some(index) = index_of(name) else {
            if self.other_ids.len() < TOPICS_MAX {
                self.other_ids.insert(id);
            }
            return;
        };

        let topic = &mut self.topics[index];
        match topic.id.replace(id) {
            None => {
                topic.created_at = Some(time);
                topic.may_be_recreated = self.first_unnamed_deletion.is_some();
            }
            // Kafka never reuses a topic id, so an ACL has hidden the topic from an observer with
            // broker access only.
            Some(previous) if previous == id => topic.deleted_at = None,
            Some(_) => {}
        }
    }

    /// Records a deletion, and returns whether the history has created that topic.
    pub(super) fn delete(&mut self, id: Uuid, time: Timestamp) -> bool {
        let Some(topic) = self.topics.iter_mut().find(|topic| topic.id == Some(id)) else {
            return self.other_ids.remove(&id);
        };
        topic.deleted_at = Some(time);
        true
    }

    pub(super) fn note_unnamed_deletion(&mut self, offset: Offset) {
        self.first_unnamed_deletion.get_or_insert(offset);
    }

    pub(super) fn has_suspected_deletion(&self) -> bool {
        self.topics.iter().any(|topic| topic.may_be_recreated)
    }

    /// The last deletion of the topic. If the time is not exact, it is that of a creation that may
    /// have followed a deletion.
    pub(super) fn deletion(&self, name: &str, baseline: Option<&Baseline>) -> Option<Since> {
        let index = index_of(name)?;
        let topic = &self.topics[index];
        if let Some(time) = topic.deleted_at {
            return Some(Since::exactly(time));
        }

        // Brokers create these topics at their first use, which can be long after the cluster's
        // start. A topic that did not exist before the deletions was not among the deleted ones.
        let first_deletion = self.first_unnamed_deletion?;
        let is_refuted = baseline.is_some_and(|baseline| {
            let previous = baseline.internal_ids[index];
            baseline.precedes(first_deletion) && (previous.is_none() || previous == topic.id)
        });
        if is_refuted || !topic.may_be_recreated {
            return None;
        }
        topic.created_at.map(Since::at_least)
    }

    /// When the topic was created, if the history shows that it did not exist before.
    pub(super) fn first_creation(
        &self,
        name: &str,
        baseline: Option<&Baseline>,
    ) -> Option<Timestamp> {
        if self.deletion(name, baseline).is_some() {
            return None;
        }
        self.topics[index_of(name)?].created_at
    }
}
