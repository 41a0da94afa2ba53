//! Passes `kraftd.leadership` to raft.

use super::core::Node;
use super::state::Leading;
use crate::controller::configs::own;
use crate::raft::{Input, Output};
use crate::types::Now;

impl Node {
    pub(super) fn apply_leadership(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let (value, overridden) = own::leadership(&self.published.image, &self.settings);
        // After a loss, only this leader knows that it has to skip numbers.
        let skips = self.raft.leads_unproven() && !matches!(self.leading, Leading::Active { .. });
        let mode = if skips && value == "avoid" {
            "normal"
        } else {
            value
        };
        let (avoids, prefers) = (mode == "avoid", mode == "prefer");
        if (avoids, prefers) != (self.raft.avoids_leading(), self.raft.prefers_leading()) {
            tracing::info!("This node acts with kraftd.leadership={mode}");
            self.raft.handle(now, Input::AvoidLeading(avoids), outputs);
            self.raft
                .handle(now, Input::PreferLeading(prefers), outputs);
        }
        if self.published.is_current && !self.raft.has_caught_up() {
            self.raft.handle(now, Input::CaughtUp, outputs);
            if let Some(ignored) = overridden {
                tracing::warn!(
                    "The dynamic setting kraftd.leadership={value} overrides \"{ignored}\" in the \
                     file of this node. To use the file, delete the setting: see \"Prefer \
                     leading\" in docs/operations.md"
                );
            }
        }
    }
}
