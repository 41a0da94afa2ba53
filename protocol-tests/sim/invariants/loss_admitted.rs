//! Only the loss of a majority, or an option, loses committed records or makes a survey valid. A
//! quorum that continues without committed records says so, and repeats no producer id. One
//! moment without a sound majority excuses all later losses of a run.

use std::collections::BTreeSet;

use kraftd_core::image::epoch_bump::first_producer_id;
use kraftd_core::types::{Epoch, OffsetAndEpoch};

use crate::journal::Journal;

/// The first committed batch that a loss took.
#[derive(Debug)]
pub(crate) struct Lost {
    pub end: OffsetAndEpoch,
    pub committed_in: Epoch,
}

#[derive(Debug, Default)]
pub(crate) struct Invariant {
    /// At some time the sound voters were no majority, or a controller was given up.
    is_excused: bool,
    lost: Vec<Lost>,
    /// The epochs whose leaders had no proof.
    unproven: BTreeSet<Epoch>,
}

impl Invariant {
    pub(crate) fn excuse(&mut self) {
        self.is_excused = true;
    }

    pub(crate) fn survey_is_valid(&self, node: usize) {
        invariant!(self.is_excused, "{node} jumps beside a sound majority");
    }

    pub(crate) fn forfeit(&mut self, lost: Lost) {
        invariant!(self.is_excused, "the loss of a minority took {lost:?}");
        self.lost.push(lost);
    }

    /// A leader reports that a replica has proven a loss.
    pub(crate) fn is_proven(&self, node: usize) {
        invariant!(
            !self.lost.is_empty(),
            "{node} reports a loss, but there is none"
        );
    }

    pub(crate) fn leads(&mut self, node: usize, epoch: Epoch, log: &Journal, is_unproven: bool) {
        if is_unproven {
            self.unproven.insert(epoch);
        }
        let is_missing = |lost: &&Lost| {
            epoch > lost.committed_in && log.base() <= lost.end.offset && !log.has(lost.end)
        };
        for lost in self.lost.iter().filter(is_missing) {
            let mut admitted = self.unproven.range(lost.committed_in.next()..=epoch);
            invariant!(
                admitted.next().is_some(),
                "{node} leads {epoch} without {lost:?}, and no leader has said so"
            );
            invariant!(
                first_producer_id(epoch) > first_producer_id(lost.committed_in),
                "{node} gives out the producer ids of {lost:?} again in {epoch}"
            );
        }
    }
}
