//! Which replica of a partition without a leader the controller elects, and which one seems best.

use kraftd_core::controller::partitions::election::Election;
use kraftd_core::controller::partitions::partition_change::Change;
use kraftd_core::controller::partitions::rules::Rules;
use kraftd_core::controller::partitions::stop::allows_unclean;
use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::records::Record;
use kraftd_core::types::{Note, NoteKind};

use crate::facts::isr_order::IsrOrder;
use crate::facts::subject::Subject;

/// No minimum is reached, so the eligible replicas stay as they are.
pub(crate) fn change<'a>(rules: Rules<'a>, found: FoundPartition<'a>) -> Change<'a> {
    Change::new(rules, found, usize::MAX)
}

/// The leader by Kafka's rules.
pub(crate) fn elected(change: Change<'_>, election: Election) -> Option<i32> {
    match change.election(election).ungated_record()?.record {
        Record::PartitionChange(it) if it.leader >= 0 => Some(it.leader),
        _ => None,
    }
}

/// Whether a reassignment adds the replica, or no leader has filled its directory.
pub(crate) fn is_new(image: &Image, found: FoundPartition<'_>, id: i32) -> bool {
    found.state.adding().contains(&id) || image.is_blank(found, id)
}

/// The one of `replicas` that has left the ISR last. A lost tail does not show in the metadata.
pub(crate) fn guess(
    subject: &Subject<'_>,
    found: FoundPartition<'_>,
    replicas: impl Iterator<Item = i32>,
) -> Option<i32> {
    let order = subject
        .timeline
        .last_in_sync((found.topic.id(), found.index.0))
        .map_or(&[][..], IsrOrder::brokers);
    replicas.min_by_key(|id| {
        (
            subject.image().is_blank(found, *id),
            order.iter().position(|it| it == id).unwrap_or(usize::MAX),
            found.state.adding().contains(id),
        )
    })
}

/// What the replicas have answered to the controller, if this partition is the example of a note.
pub(crate) fn numbers<'a>(
    subject: &Subject<'a>,
    found: FoundPartition<'_>,
    kind: NoteKind,
) -> Option<&'a str> {
    subject.notes(kind).find_map(|noted| match &noted.note {
        Note::Comparison {
            topic,
            index,
            numbers,
            ..
        } if topic == found.topic.name() && *index == found.index => Some(&**numbers),
        _ => None,
    })
}

/// Whether the controller compares the replicas of the partition, and then elects by itself.
pub(crate) fn is_compared(subject: &Subject<'_>, found: FoundPartition<'_>) -> bool {
    let (image, rules) = (subject.image(), subject.rules());
    let mut notes = subject.notes(NoteKind::Comparing);
    found.state.leader() < 0
        && notes.any(|it| {
            elected(change(rules, found), Election::Online).is_some()
                || (rules.image.may_lead(found.state, it.broker.0)
                    && allows_unclean(image)(found.topic.config()))
                || numbers(subject, found, NoteKind::Comparing).is_some()
        })
}
