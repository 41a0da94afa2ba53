//! Tracks whether the port of a broker responds, from the queries of all polls.
//!
//! A poll remembers its last failure until its next query, which can be minutes away, or never
//! come. A failure of the port belongs to one outage, though. So any response ends it for all
//! polls, and during an outage they all show its latest cause.

use kraftd_common::reason::Reason;

use super::job::Outcome;
use super::responses::SLOW_RESPONSE_MS;
use crate::facts::broker::BrokerFacts;

/// The present outage of one broker's port, if it has one.
#[derive(Default)]
pub(super) struct PortOutage {
    /// The latest failure of the port, unless the broker has responded since.
    failure: Option<Reason>,
}

impl PortOutage {
    /// Records what `outcome` shows of the port. Returns whether it has ended an outage.
    pub(super) fn record(&mut self, outcome: &Outcome) -> bool {
        let has_responded = match (outcome, outcome.failure()) {
            // A port can turn new connections away and still serve the open ones. Only the poll of
            // new connections can tell when that ends.
            (Outcome::Connected(Err(_)), _) => false,
            // A request that has timed out also yields a response time.
            (Outcome::ResponseMs(Ok(ms)), _) => *ms < SLOW_RESPONSE_MS,
            (_, None | Some(Reason::Denied(_))) => true,
            (_, Some(reason)) => {
                if reason.symptom().is_some() {
                    self.failure = Some(reason.clone());
                }
                false
            }
        };
        has_responded && self.failure.take().is_some()
    }

    /// Replaces each port failure in `facts` with the present one, or with "no response yet" if the
    /// outage has ended. The results of the test of new connections stay; see [`Self::record`].
    pub(super) fn update_failures(&self, facts: &mut BrokerFacts) {
        let gaps = [
            facts.disks.gap_mut(),
            facts.stalled_coordinators.gap_mut(),
            facts.hanging_transactions.gap_mut(),
            facts.replication.gap_mut(),
            facts.slow_response.gap_mut(),
            facts.settings.gap_mut(),
            facts.config_differences.gap_mut(),
            facts.service.gap_mut(),
        ];
        for gap in gaps.into_iter().flatten() {
            if gap.symptom().is_some() {
                *gap = self.failure.clone().unwrap_or(Reason::Unanswered);
            }
        }
    }
}
