//! Tracks when `__consumer_offsets` and `__transaction_state` were created and deleted.
//!
//! A RemoveTopicRecord has only the topic id. If the topic was created before the oldest record
//! that was read, the name of the deleted topic is unknown, and it may have been an internal topic.

use std::collections::BTreeSet;

use kraftd_core::types::{Offset, Timestamp, Uuid};

use super::baseline::Baseline;
use super::layout::INTERNAL_TOPICS;
use super::since::Since;

/// The most topic ids that are kept in [`InternalTopics::other_topic_ids`].
const OTHER_TOPIC_IDS_MAX: usize = 10_000;

#[derive(Clone, Debug, Default)]
struct InternalTopic {
    id: Option<Uuid>,
    /// The time of the topic's first creation in the records that were read.
    created_at: Option<Timestamp>,
    /// Whether the first creation followed the deletion of a topic with an unknown name.
    may_be_recreated: bool,
    deleted_at: Option<Timestamp>,
}

/// The creations and deletions of the topics in [`INTERNAL_TOPICS`].
#[derive(Clone, Debug, Default)]
pub(super) struct InternalTopics {
    topics: [InternalTopic; INTERNAL_TOPICS.len()],
    /// The ids of all other topics whose creation is in the records that were read.
    other_topic_ids: BTreeSet<Uuid>,
    /// The offset of the first deletion of a topic whose name is unknown, because its creation was
    /// not seen.
    first_unknown_topic_deletion: Option<Offset>,
}

fn internal_topic_index(name: &str) -> Option<usize> {
    INTERNAL_TOPICS
        .iter()
        .position(|internal| *internal == name)
}

impl InternalTopics {
    pub(super) fn note_creation(&mut self, name: &str, id: Uuid, time: Timestamp) {
        let Some(index) = internal_topic_index(name) else {
            if self.other_topic_ids.len() < OTHER_TOPIC_IDS_MAX {
                self.other_topic_ids.insert(id);
            }
            return;
        };

        let topic = &mut self.topics[index];
        match topic.id.replace(id) {
            None => {
                topic.created_at = Some(time);
                topic.may_be_recreated = self.first_unknown_topic_deletion.is_some();
            }
            // Kafka never reuses a topic id, so the topic was not really deleted. An ACL had only
            // hidden it from an observer that gets its metadata from the brokers.
            Some(previous_id) if previous_id == id => topic.deleted_at = None,
            Some(_) => {}
        }
    }

    /// Records the deletion of a topic. Returns whether the topic's creation was seen, so that it
    /// is known whether the topic is internal.
    pub(super) fn note_deletion(&mut self, id: Uuid, time: Timestamp) -> bool {
        let Some(topic) = self.topics.iter_mut().find(|topic| topic.id == Some(id)) else {
            return self.other_topic_ids.remove(&id);
        };
        topic.deleted_at = Some(time);
        true
    }

    pub(super) fn note_unknown_topic_deletion(&mut self, offset: Offset) {
        self.first_unknown_topic_deletion.get_or_insert(offset);
    }

    pub(super) fn has_suspected_deletion(&self) -> bool {
        self.topics.iter().any(|topic| topic.may_be_recreated)
    }

    /// When the internal topic `name` was last deleted. If a deletion is only suspected, the result
    /// is marked as inexact and has the time at which the topic was created again.
    pub(super) fn last_deletion(&self, name: &str, baseline: Option<&Baseline>) -> Option<Since> {
        let index = internal_topic_index(name)?;
        let topic = &self.topics[index];
        if let Some(time) = topic.deleted_at {
            return Some(Since::exactly(time));
        }

        // A late creation alone does not prove a deletion, because brokers create these topics on
        // first use. A snapshot from before the deletions rules a deletion out if it lacks the
        // topic or has the topic's current id.
        let first_deletion_offset = self.first_unknown_topic_deletion?;
        let is_deletion_ruled_out = baseline.is_some_and(|baseline| {
            let id_in_snapshot = baseline.internal_topic_ids[index];
            baseline.precedes(first_deletion_offset)
                && (id_in_snapshot.is_none() || id_in_snapshot == topic.id)
        });
        if is_deletion_ruled_out || !topic.may_be_recreated {
            return None;
        }
        topic.created_at.map(Since::at_least)
    }

    /// When the topic was created. `None` if its creation was not seen, or if it was or may have
    /// been deleted.
    pub(super) fn first_creation(
        &self,
        name: &str,
        baseline: Option<&Baseline>,
    ) -> Option<Timestamp> {
        if self.last_deletion(name, baseline).is_some() {
            return None;
        }
        self.topics[internal_topic_index(name)?].created_at
    }
}
