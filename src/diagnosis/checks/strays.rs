//! What the metadata says about the partition folders that a broker has renamed to `*-stray`.

use std::collections::BTreeMap;

use kraftd_common::stray::Stray;
use kraftd_core::image::Image;
use kraftd_core::types::format::{count, examples};

use super::table::Check;
use crate::finding::Finding;

const STRAY_ADVICE: &str = "The broker does not serve the messages in a stray folder, and never \
    deletes the folder. See docs/guide/emergencies.md#stray-partitions";

/// How a stray partition folder relates to the metadata. The variants are ordered from most to
/// least alarming.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StrayKind {
    /// The metadata has a replica of this partition on this broker.
    AssignedHere,
    /// The metadata lacks the topic id or the partition.
    UnknownTopic,
    /// The metadata, the folder's topic id or the broker's id is unknown.
    Unchecked,
    /// The metadata has this partition only on other brokers.
    AssignedElsewhere,
}

impl StrayKind {
    fn of(stray: &Stray, image: Option<&Image>) -> Self {
        let (Some(image), Some(id), Some(broker)) = (image, stray.topic_id, stray.broker) else {
            return Self::Unchecked;
        };
        let Some(topic) = image.topic_by_id(id) else {
            return Self::UnknownTopic;
        };
        match topic.partition(stray.index) {
            Some(partition) if partition.replicas().contains(&broker.0) => Self::AssignedHere,
            Some(_) => Self::AssignedElsewhere,
            None => Self::UnknownTopic,
        }
    }

    const fn explanation(self) -> &'static str {
        match self {
            Self::AssignedHere => {
                "The metadata in this directory knows the topic id, and has that replica on this \
                 broker. So the partition may lack these messages, unless the folder was copied \
                 back or the replica was reassigned here again."
            }
            Self::UnknownTopic => {
                "This directory's metadata does not know the topic id or the partition. The topic \
                 was deleted while the broker was down, or the metadata was restored from an \
                 older backup, or the broker has started with the wrong metadata."
            }
            Self::Unchecked => "The topic id could not be compared with the metadata.",
            Self::AssignedElsewhere => {
                "This directory's metadata knows the topic id, and has that partition on other \
                 brokers, as after a reassignment while the broker was down."
            }
        }
    }
}

/// Returns one finding for each kind of stray folder, with at most `examples_max` names. `image` is
/// the metadata in the same directory, if that is readable.
pub fn findings(strays: &[Stray], image: Option<&Image>, examples_max: usize) -> Vec<Finding> {
    let mut folders_by_kind = BTreeMap::<StrayKind, Vec<&str>>::new();
    for stray in strays {
        let folders = folders_by_kind
            .entry(StrayKind::of(stray, image))
            .or_default();
        folders.push(&stray.folder);
    }

    Vec::from_iter(folders_by_kind.into_iter().map(|(kind, folders)| {
        let names = if folders.len() <= examples_max {
            folders.join(", ")
        } else {
            examples(&folders, folders.len())
        };
        let count_text = count(folders.len(), "stray folder");
        let text = format!(
            "The directory has {count_text}: {names}. {}",
            kind.explanation()
        );
        Finding::new(Check::StrayPartitions, text, STRAY_ADVICE)
    }))
}
