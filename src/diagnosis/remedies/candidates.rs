//! For an offline partition: which replica the controller would elect, and which one seems best.

use kraftd_core::controller::partitions::election::Election;
use kraftd_core::controller::partitions::partition_change::PartitionChangeBuilder;
use kraftd_core::controller::partitions::rules::ElectionRules;
use kraftd_core::controller::protections::HeldBrokers;
use kraftd_core::image::{FoundPartition, Image, Partition};
use kraftd_core::records::Record;
use kraftd_core::types::{Note, NoteKind};

use crate::facts::isr_order::IsrOrder;
use crate::facts::subject::Subject;

/// Returns a builder for a partition change that is never written, and only serves to predict an
/// election. It uses a min ISR that can never be reached, so that the eligible leader replicas stay
/// as they are.
pub(crate) fn hypothetical_change<'a>(
    rules: ElectionRules<'a>,
    partition: FoundPartition<'a>,
) -> PartitionChangeBuilder<'a> {
    PartitionChangeBuilder::new(rules, partition, usize::MAX)
}

/// The broker that the controller would elect as a new leader with this change, if any.
pub(crate) fn elected_leader(
    change: PartitionChangeBuilder<'_>,
    election: Election,
) -> Option<i32> {
    match change
        .election(election)
        .record_without_comparison()?
        .record
    {
        Record::PartitionChange(record) if record.leader >= 0 => Some(record.leader),
        _ => None,
    }
}

/// Whether the replica may be empty: a reassignment adds it, or it has not copied a leader's log
/// into its new directory yet.
pub(crate) fn is_new_replica(image: &Image, partition: FoundPartition<'_>, id: i32) -> bool {
    partition.state.adding().contains(&id) || image.is_blank(partition, id)
}

/// Whether broker `id` is in the ISR, the ELR or the last known ELR of the partition.
pub(crate) fn is_leader_candidate(partition: Partition<'_>, id: i32) -> bool {
    let candidate_lists = [partition.isr(), partition.elr(), partition.last_known_elr()];
    candidate_lists.iter().any(|brokers| brokers.contains(&id))
}

/// Whether a reassignment can be cancelled safely: the cancellation deletes the new replicas, so an
/// original replica must be in sync.
pub(crate) fn has_original_replica_in_sync(partition: Partition<'_>) -> bool {
    let mut isr = partition.isr().iter();
    isr.any(|id| !partition.adding().contains(id))
}

/// Whether the configs of the topic, the cluster or the controller enable unclean elections.
pub(super) fn allows_unclean(subject: &Subject<'_>, partition: FoundPartition<'_>) -> bool {
    let unclean_elections = subject.facts.unclean_elections(subject.image());
    unclean_elections.allows_unclean(partition.topic.config())
}

/// Guesses from the metadata which of `replicas` has the best log: the replica that left the ISR
/// last. It is only a guess, because the metadata does not show whether a log has lost its last
/// messages.
pub(crate) fn guess_best_replica(
    subject: &Subject<'_>,
    partition: FoundPartition<'_>,
    replicas: impl Iterator<Item = i32>,
) -> Option<i32> {
    let isr_order = subject
        .timeline
        .isr_exit_order((partition.topic.id(), partition.index.0))
        .map_or(&[][..], IsrOrder::brokers);
    replicas.min_by_key(|id| {
        let is_blank = subject.image().is_blank(partition, *id);
        let isr_rank = isr_order
            .iter()
            .position(|broker| broker == id)
            .unwrap_or(usize::MAX);
        (is_blank, isr_rank, partition.state.adding().contains(id))
    })
}

/// Text that says which log ends the partition's replicas have reported to the controller. The
/// controller includes that text in each of its notes of this `kind`, but for only one partition
/// per note, so most partitions get `None`.
pub(crate) fn reported_log_ends<'a>(
    subject: &Subject<'a>,
    partition: FoundPartition<'_>,
    kind: NoteKind,
) -> Option<&'a str> {
    subject
        .notes(kind)
        .find_map(|broker_note| match &broker_note.note {
            Note::Comparison {
                topic,
                index,
                numbers,
                ..
            } if topic == partition.topic.name() && *index == partition.index => Some(&**numbers),
            _ => None,
        })
}

/// The held broker for which the election of an offline partition waits, if there is one.
pub(crate) fn awaited_held_broker(
    subject: &Subject<'_>,
    partition: FoundPartition<'_>,
) -> Option<i32> {
    let mut held_ids = Vec::from_iter(subject.notes(NoteKind::Held).map(|note| note.broker));
    if held_ids.is_empty() || partition.state.leader() >= 0 {
        return None;
    }
    held_ids.sort_unstable();
    let held_brokers = HeldBrokers(&held_ids);

    // Without a claim, Kafka elects a held broker only as the first running replica.
    let unclean_winner = || {
        let change = hypothetical_change(subject.election_rules(), partition);
        elected_leader(change, Election::Unclean)
            .filter(|id| held_brokers.contains(*id) && allows_unclean(subject, partition))
    };
    held_brokers
        .claim_in(subject.image(), partition.state)
        .or_else(unclean_winner)
}

/// Says why a partition waits for the held broker `id`, and what ends the wait.
pub(crate) fn held_broker_wait_text(id: i32) -> String {
    format!(
        "The election waits for broker {id}, which gets no metadata while it is held (see \
         metadata-lost). Until that hold ends, even an unclean election chooses only another \
         member of the ISR or ELR, or a replica that provably has all messages of broker {id}."
    )
}

/// Whether the controller is comparing the logs of the partition's replicas, after which it will
/// elect a leader by itself.
pub(crate) fn is_being_compared(subject: &Subject<'_>, partition: FoundPartition<'_>) -> bool {
    let rules = subject.election_rules();

    // The controller's note about a comparison names a broker and just one of the affected
    // partitions. So assume that the comparison also covers every other offline partition for which
    // the controller could elect a leader.
    let mut notes = subject.notes(NoteKind::Comparing);
    partition.state.leader() < 0
        && awaited_held_broker(subject, partition).is_none()
        && notes.any(|note| {
            elected_leader(hypothetical_change(rules, partition), Election::Online).is_some()
                || (rules.image.may_lead(partition.state, note.broker.0)
                    && allows_unclean(subject, partition))
                || reported_log_ends(subject, partition, NoteKind::Comparing).is_some()
        })
}
