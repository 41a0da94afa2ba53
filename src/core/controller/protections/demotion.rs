//! Moves the leaders of the brokers in `kraftd.demoted.brokers` to other ISR members, a bounded
//! number in each controller step.

use super::{DecisionDraft, ProtectionPolicy};
use crate::controller::View;
use crate::controller::partitions::leaders::{ElectionType, LeaderElector};
use crate::image::ScanPosition;
use crate::types::format::list;
use crate::types::{Instant, NodeId};

/// The interval between two scans of the partitions that demoted brokers still lead. A replica that
/// rejoins the ISR takes over within this time.
const SCAN_INTERVAL_MS: u64 = 1_000;

/// The progress of the repeated scan over the partitions that demoted brokers lead.
#[derive(Debug, Default)]
pub(in crate::controller) struct BrokerDemotion {
    /// When leaders are next moved off demoted brokers: at once on a new controller, and after each
    /// config change.
    pub(in crate::controller) due: Instant,
    /// The ids of the demoted brokers as of the last step.
    demoted: Vec<i32>,
    /// The index in `demoted` of the broker whose partitions the next step scans.
    broker_index: usize,
    /// Where the scan continues among the partitions of the demoted broker at `broker_index`.
    position: ScanPosition,
}

impl BrokerDemotion {
    /// Cancels the scheduled scan for demoted leaders if no broker is demoted, and none was at the
    /// last step.
    pub(in crate::controller) fn cancel_step_if_idle(&mut self, view: &View<'_>) {
        if self.due <= view.now.instant
            && self.demoted.is_empty()
            && ProtectionPolicy::of(view).demoted().ids().next().is_none()
        {
            self.due = Instant::NEVER;
        }
    }

    /// Adds the next batch of leader changes to `draft`. Returns whether the operator has ended a
    /// broker's demotion since the last step.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        draft: &mut DecisionDraft<'_>,
    ) -> bool {
        let now = view.now.instant;
        let elections = LeaderElector::new(view, ElectionType::Preferred);
        let rules = elections.rules;

        let configured = Vec::from_iter(rules.demoted_brokers.ids());
        let has_demotion_ended = self.demoted.iter().any(|id| !configured.contains(id));
        if configured != self.demoted {
            tracing::info!("Demoted brokers: [{}]", list(&configured));
            self.demoted = configured;
            self.broker_index = 0;
            self.position = ScanPosition::default();
        }

        let Some(&id) = self.demoted.get(self.broker_index) else {
            self.due = Instant::NEVER;
            return has_demotion_ended;
        };

        self.due = now;
        for (position, found) in view
            .image
            .partitions_with_leader_from(NodeId(id), self.position)
        {
            if draft.len() >= view.settings.changes_per_step {
                self.position = position;
                return has_demotion_ended;
            }

            let can_take_over = |member: &i32| {
                !rules.demoted_brokers.contains(*member)
                    && rules.image.may_lead(found.state, *member)
            };
            if found.state.isr().iter().any(can_take_over) {
                draft.add(elections.election_change(found));
            }
        }

        // The next demoted broker is scanned at once. After the last one, wait for
        // `SCAN_INTERVAL_MS`.
        self.broker_index = (self.broker_index + 1) % self.demoted.len();
        self.position = ScanPosition::default();
        if self.broker_index == 0 {
            self.due = now.plus_ms(SCAN_INTERVAL_MS);
        }
        has_demotion_ended
    }
}
