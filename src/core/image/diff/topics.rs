//! The differences of topics and partitions.

use smallvec::SmallVec;

use super::super::merge::Change;
use super::super::rows::Topic;
use super::super::{Image, Partition, TopicRef};
use crate::types::PartitionId;

/// The kind of change of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicChangeKind {
    /// Only the second image has the topic.
    Created,
    /// Only the first image has the topic.
    Deleted,
    /// The second image has a topic with the same name, but another id.
    Recreated,
    /// Partitions of the topic differ.
    Changed,
}

/// A changed topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicChange<'a> {
    /// The name of the topic.
    pub name: &'a str,
    /// The topic in the first image.
    pub before: Option<TopicRef<'a>>,
    /// The topic in the second image.
    pub after: Option<TopicRef<'a>>,
    /// The partitions that differ, only for [`TopicChangeKind::Changed`].
    /// [`super::PartitionField::between`] lists the changed fields.
    pub partitions: Vec<Change<PartitionId, Partition<'a>>>,
}

impl TopicChange<'_> {
    /// The kind of change.
    #[must_use]
    pub fn kind(&self) -> TopicChangeKind {
        match (self.before, self.after) {
            (None, _) => TopicChangeKind::Created,
            (Some(_), None) => TopicChangeKind::Deleted,
            (Some(old), Some(new)) if old.id() != new.id() => TopicChangeKind::Recreated,
            (Some(_), Some(_)) => TopicChangeKind::Changed,
        }
    }
}

/// The topics that differ between two images, in slot order. Slots whose memory both images share
/// are skipped. That misses nothing: a shared slot has the same topic in both images, and no other
/// slot can have that topic's name.
pub(super) fn diff<'a>(old: &'a Image, new: &'a Image) -> Vec<TopicChange<'a>> {
    let mut changes = Vec::new();
    let has_same_pool_ids = old.topics.pools.is_prefix_of(&new.topics.pools);
    for (before, after) in old.topics.slots.unshared_value_pairs(&new.topics.slots) {
        if let Some(before) = before {
            let same_name_topic = match after {
                // Usually the topic is still in the same slot.
                Some(topic) if topic.name == before.name => Some(topic),
                _ => new.topics.by_name(&before.name),
            };
            changes.extend(compare_topic(
                old,
                new,
                before,
                same_name_topic,
                has_same_pool_ids,
            ));
        }

        // Report a created topic. If the old image has a topic of this name, the branch above
        // reports the change when the loop is at that topic's slot.
        if let Some(after) = after
            && before.is_none_or(|before| before.name != after.name)
            && old.topics.by_name(&after.name).is_none()
        {
            changes.push(TopicChange {
                name: &after.name,
                before: None,
                after: Some(new.topic_ref(after)),
                partitions: Vec::new(),
            });
        }
    }

    changes
}

/// The change between two topics of the same name: `before` in the old image, and `after` in the
/// new image. `None` if they are equal.
fn compare_topic<'a>(
    old: &'a Image,
    new: &'a Image,
    before: &'a Topic,
    after: Option<&'a Topic>,
    has_same_pool_ids: bool,
) -> Option<TopicChange<'a>> {
    let partitions = match after {
        Some(after) if after.id == before.id => {
            let partitions = compare_partitions(old, new, before, after, has_same_pool_ids);
            if partitions.is_empty() {
                return None;
            }
            partitions
        }
        Some(_) | None => Vec::new(),
    };
    Some(TopicChange {
        name: &before.name,
        before: Some(old.topic_ref(before)),
        after: after.map(|topic| new.topic_ref(topic)),
        partitions,
    })
}

/// The partitions that differ between two states of a topic. A change copies a whole chunk of
/// partitions, so most partitions in unshared memory are still equal. If the ids of interned lists
/// mean the same in both images (`has_same_pool_ids`), equal rows prove this without reading the
/// lists.
fn compare_partitions<'a>(
    old: &'a Image,
    new: &'a Image,
    before: &'a Topic,
    after: &'a Topic,
    has_same_pool_ids: bool,
) -> Vec<Change<PartitionId, Partition<'a>>> {
    let old_topic = old.topic_ref(before);
    let new_topic = new.topic_ref(after);
    let mut indexes: SmallVec<i32, 32> = before.unshared_indexes(after).collect();
    indexes.sort_unstable();
    indexes.dedup();

    let candidate_changes = indexes.into_iter().map(PartitionId).map(|key| Change {
        key,
        before: old_topic.partition(key),
        after: new_topic.partition(key),
    });
    let differs = |change: &Change<PartitionId, Partition<'_>>| match (change.before, change.after)
    {
        (Some(before), Some(after)) if has_same_pool_ids && before.row == after.row => false,
        (before, after) => before != after,
    };
    candidate_changes.filter(differs).collect()
}
