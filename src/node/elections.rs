//! Elections of partition leaders from outside of the ISR. Every node reports them once they are
//! committed, whichever controller decided them.

use super::core::Node;
use super::load::replayer::Elected;
use crate::types::{Offset, OneLine};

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
