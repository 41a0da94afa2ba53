//! Elections of partition leaders from outside of the ISR. Every node reports them once they are
//! committed, whichever controller decided them.

use super::core::Node;
use crate::image::Image;
use crate::records::Record;
use crate::types::{Offset, OneLine, PartitionId};

/// An election that is replayed, but not published yet.
pub(super) struct Elected {
    pub(super) offset: Offset,
    /// The description of an unclean election; `None` for one from the ELR (KIP-966).
    unclean: Option<String>,
}

impl Elected {
    /// `image` is the state before the record.
    pub(super) fn by(record: &Record, offset: Offset, image: &Image) -> Option<Self> {
        let Record::PartitionChange(change) = record else {
            return None;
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
        let unclean = old
            .is_unclean_election(leader, is_recovering)
            .then(|| format!("partition={}-{index} leader={leader}", topic.name()));
        (unclean.is_some() || old.elr().contains(&leader)).then_some(Self { offset, unclean })
    }
}

impl Node {
    /// Counts and logs the elections below `end`. Those that a node replays while it catches up are
    /// history: every restart would raise the alarm again.
    pub(super) fn report_elections(&mut self, end: Offset) {
        while let Some(Elected { offset, unclean }) =
            self.elected.pop_front_if(|it| it.offset < end)
        {
            match unclean {
                _ if !self.published.is_current => {}
                Some(fields) => {
                    self.counters.unclean_elections += 1;
                    tracing::warn!(
                        "Unclean leader election, acknowledged messages may be lost: {} \
                         offset={offset}",
                        OneLine(&fields)
                    );
                }
                None => self.counters.elr_elections += 1,
            }
        }
    }
}
