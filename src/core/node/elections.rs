//! Elections of partition leaders from outside of the ISR. Every node reports them once they are
//! committed, whichever controller decided them.

use std::collections::VecDeque;

use super::status::counters::Counters;
use crate::image::Image;
use crate::records::Record;
use crate::records::rescue::Rescue;
use crate::types::{Offset, OneLine, PartitionId};

/// A record about an election that is replayed, but not published yet.
pub(super) struct Elected {
    offset: Offset,
    kind: Kind,
}

enum Kind {
    /// From the ELR (KIP-966).
    Eligible,
    /// With its description.
    Unclean(String),
    /// The next record overrules Kafka's choice.
    Rescue { is_unclean: bool },
}

impl Elected {
    /// `image` is the state before the record.
    pub(super) fn by(record: &Record, offset: Offset, image: &Image) -> Option<Self> {
        let Record::PartitionChange(change) = record else {
            let is_unclean = Rescue::of(record)?.is_unclean;
            let kind = Kind::Rescue { is_unclean };
            return Some(Self { offset, kind });
        };
        // Both kinds make the new leader the only member of the ISR.
        let (leader, index) = (change.leader, change.partition_id);
        if change.isr.as_deref() != Some(&[leader]) {
            return None;
        }
        let topic = image.topic_by_id(change.topic_id)?;
        let old = topic.partition(PartitionId(index))?;
        let is_recovering = match change.leader_recovery_state {
            -1 => old.recovering(),
            state => state == 1,
        };
        let kind = match old.is_unclean_election(leader, is_recovering) {
            true => Kind::Unclean(format!(
                "partition={}-{index} leader={leader}",
                topic.name()
            )),
            false => old.elr().contains(&leader).then_some(Kind::Eligible)?,
        };
        Some(Self { offset, kind })
    }
}

/// The elections that wait for their commit.
#[derive(Default)]
pub(super) struct Elections(VecDeque<Elected>);

impl Elections {
    /// A rescue counts as unclean only if the election of Kafka's choice would have.
    pub(super) fn add(&mut self, all: impl IntoIterator<Item = Elected>) {
        for elected in all {
            let is_clean_rescue = self.0.back().is_some_and(|last| {
                matches!(last.kind, Kind::Rescue { is_unclean: false })
                    && last.offset.next() == elected.offset
            });
            if !(is_clean_rescue && matches!(elected.kind, Kind::Unclean(_))) {
                self.0.push_back(elected);
            }
        }
    }

    /// The records from `begin` on will not be committed.
    pub(super) fn discard_from(&mut self, begin: Offset) {
        self.0.retain(|elected| elected.offset < begin);
    }

    /// Counts and logs the elections below `end`, if there are `counters`.
    pub(super) fn commit(&mut self, end: Offset, mut counters: Option<&mut Counters>) {
        while let Some(Elected { offset, kind }) = self.0.pop_front_if(|first| first.offset < end) {
            match (&mut counters, kind) {
                (None, _) => {}
                (Some(counters), Kind::Eligible) => counters.elr_elections += 1,
                (Some(counters), Kind::Rescue { .. }) => counters.rescues += 1,
                (Some(counters), Kind::Unclean(fields)) => {
                    counters.unclean_elections += 1;
                    tracing::warn!(
                        "Unclean leader election, acknowledged messages may be lost: {} \
                         offset={offset}",
                        OneLine(&fields)
                    );
                }
            }
        }
    }
}
