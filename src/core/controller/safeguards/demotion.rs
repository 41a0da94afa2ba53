//! Demoted brokers hand over the partitions that another replica can lead, a slice in each step.

use super::{DecisionDraft, SafeguardPolicy};
use crate::controller::View;
use crate::controller::partitions::leaders::{ElectionType, Elections};
use crate::controller::partitions::rules::Rules;
use crate::image::ScanPosition;
use crate::types::format::list;
use crate::types::{Instant, NodeId};

/// A replica that catches up can take over after at most this time.
const PERIOD_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(in crate::controller) struct Demotion {
    /// At once for a new controller, and after each change of a configuration.
    pub(in crate::controller) due: Instant,
    known: Vec<i32>,
    /// The index in `known`, and the position in its partitions.
    next: (usize, ScanPosition),
}

impl Demotion {
    /// Without a demotion, no step is needed.
    pub(in crate::controller) fn skip_if_idle(&mut self, view: &View<'_>) {
        if self.due <= view.now.instant
            && self.known.is_empty()
            && SafeguardPolicy::of(view).demoted().ids().next().is_none()
        {
            self.due = Instant::NEVER;
        }
    }

    /// Returns whether a demotion has ended.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        records: &mut DecisionDraft<'_>,
    ) -> bool {
        let (rules, elections) = (
            Rules::new(SafeguardPolicy::of(view)),
            Elections::new(view, ElectionType::Preferred),
        );
        let ids = Vec::from_iter(rules.demoted.ids());
        let has_ended = self.known.iter().any(|id| !ids.contains(id));
        if ids != self.known {
            tracing::info!("Demoted brokers: [{}]", list(&ids));
            (self.known, self.next) = (ids, Default::default());
        }
        let now = view.now.instant;
        let Some(&id) = self.known.get(self.next.0) else {
            self.due = Instant::NEVER;
            return has_ended;
        };
        self.due = now;
        for (position, found) in view
            .image
            .partitions_with_leader_from(NodeId(id), self.next.1)
        {
            if records.len() >= view.settings.slice {
                self.next.1 = position;
                return has_ended;
            }
            let can_lead =
                |it: &i32| !rules.demoted.contains(*it) && rules.image.may_lead(found.state, *it);
            if found.state.isr().iter().any(can_lead) {
                records.add(elections.elect(found));
            }
        }
        self.next = (
            (self.next.0 + 1) % self.known.len(),
            ScanPosition::default(),
        );
        if self.next.0 == 0 {
            self.due = now.plus_ms(PERIOD_MS);
        }
        has_ended
    }
}
