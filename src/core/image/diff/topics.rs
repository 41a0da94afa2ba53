//! The differences of topics and partitions.

use smallvec::SmallVec;

use super::super::merge::Change;
use super::super::rows::Topic;
use super::super::{Image, Partition, TopicRef};
use crate::types::PartitionId;

/// The kind of change of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicChangeKind {
    /// Only the second image has it.
    Created,
    /// Only the first image has it.
    Deleted,
    /// Another topic (with another id) has this name now.
    Recreated,
    /// Partitions of the topic differ.
    Changed,
}

/// A changed topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicChange<'a> {
    /// Its name.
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

/// The topics that differ, by slot. Only slots in unshared memory are compared: names are unique,
/// so a topic with the same name in the other image cannot be in a shared slot.
pub(super) fn diff<'a>(old: &'a Image, new: &'a Image) -> Vec<TopicChange<'a>> {
    let mut changes = Vec::new();
    let has_same_ids = old.topics.pools.is_prefix_of(&new.topics.pools);
    for (before, after) in old.topics.differing(&new.topics) {
        if let Some(before) = before {
            let namesake = match after {
                // Mostly it is in the same slot.
                Some(topic) if topic.name == before.name => Some(topic),
                _ => new.topics.by_name(&before.name),
            };
            changes.extend(compare(old, new, before, namesake, has_same_ids));
        }
        if let Some(after) = after
            && before.is_none_or(|before| before.name != after.name)
            && old.topics.by_name(&after.name).is_none()
        {
            changes.push(TopicChange {
                name: &after.name,
                before: None,
                after: Some(new.view(after)),
                partitions: Vec::new(),
            });
        }
    }

    changes
}

fn compare<'a>(
    old: &'a Image,
    new: &'a Image,
    before: &'a Topic,
    after: Option<&'a Topic>,
    has_same_ids: bool,
) -> Option<TopicChange<'a>> {
    let partitions = match after {
        Some(after) if after.id == before.id => {
            let partitions = compare_partitions(old, new, before, after, has_same_ids);
            if partitions.is_empty() {
                return None;
            }
            partitions
        }
        Some(_) | None => Vec::new(),
    };
    Some(TopicChange {
        name: &before.name,
        before: Some(old.view(before)),
        after: after.map(|topic| new.view(topic)),
        partitions,
    })
}

/// Most rows of a copied chunk are unchanged. If the images have the same ids, those rows are equal
/// without a look at their lists.
fn compare_partitions<'a>(
    old: &'a Image,
    new: &'a Image,
    before: &'a Topic,
    after: &'a Topic,
    has_same_ids: bool,
) -> Vec<Change<PartitionId, Partition<'a>>> {
    let (old, new) = (old.view(before), new.view(after));
    let mut indexes: SmallVec<[i32; 32]> = before.differing(after).collect();
    indexes.sort_unstable();
    indexes.dedup();
    let pairs = indexes.into_iter().map(PartitionId).map(|key| Change {
        key,
        before: old.partition(key),
        after: new.partition(key),
    });
    let differs = |change: &Change<PartitionId, Partition<'_>>| match (change.before, change.after)
    {
        (Some(before), Some(after)) if has_same_ids && before.row == after.row => false,
        (before, after) => before != after,
    };
    pairs.filter(differs).collect()
}
