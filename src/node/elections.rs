//! Elections of partition leaders from outside of the ISR. Every node reports them once they are
//! committed, whichever controller decided them.

use super::load::replayer::Elected;
use super::status::counters::Counters;
use crate::types::OneLine;

impl Elected {
    /// Counts and logs a committed election.
    pub(super) fn report(self, counters: &mut Counters) {
        let Some(fields) = self.unclean else {
            return counters.elr_elections += 1;
        };
        counters.unclean_elections += 1;
        tracing::warn!(
            "Unclean leader election, acknowledged messages may be lost: {} offset={}",
            OneLine(&fields),
            self.offset
        );
    }
}
