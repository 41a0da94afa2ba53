//! From the election to the first decision: the activation records, and the gap after a loss.
//!
//! The gap has a record for each partition, so the leader writes it in pieces and handles other
//! events in between. It decides nothing before the last piece. The log shows an unfinished gap
//! (`image::gap`), which the next leader writes again.

use super::text_of;
use crate::controller::configs::min_isr::Defaults;
use crate::controller::{self, SoftState};
use crate::image::ScanPosition;
use crate::image::gap::{self, Gap};
use crate::node::core::Node;
use crate::node::interface::Effect;
use crate::node::state::Leading;
use crate::records::VersionedRecord;
use crate::types::time::iso_time;
use crate::types::{Epoch, Now, SplitMix};

impl Node {
    /// Begins to write if this node is elected and all committed records are replayed.
    pub(in crate::node) fn activate_if_ready(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Leading::Elected(epoch) = self.leading else {
            return;
        };
        if self.stopping || self.working.end() != self.raft.log_end() {
            return;
        }
        let position = ScanPosition::default();
        self.leading = Leading::Activating { epoch, position };
        let voters = self.raft.voter_ids();
        let view = self.view(now, &voters);
        let (records, atomic) = match controller::activation::records(&view, &self.bootstrap) {
            Ok(activation) => activation,
            Err(reason) => return self.halt(reason, None, effects),
        };
        let needs_gap = self.report_gap();
        if !self.write_activation(now, records, atomic, effects) {
            return;
        }
        if !needs_gap {
            return self.activate(now, epoch, effects);
        }
        let first = Vec::from_iter(gap::begin(self.working.image(), epoch));
        if self.write_activation(now, first, true, effects) {
            self.continue_gap(now, effects);
        }
    }

    /// Returns whether this leader has to write a gap.
    fn report_gap(&self) -> bool {
        let is_unfinished = gap::is_unfinished(self.working.image());
        if self.raft.leads_unproven() {
            tracing::warn!(
                "The quorum continues without proof that it has all committed metadata. Its newest \
                 record is of {}. Producer ids and leader epochs skip ahead. If there were later \
                 changes, they are lost: `kraftd recover` takes them from a broker's directory",
                iso_time(self.working.written())
            );
        } else if is_unfinished {
            tracing::info!("Skipping leader epochs after a loss: the last leader did not finish");
        }
        self.raft.leads_unproven() || is_unfinished
    }

    /// Writes the next piece of the gap, if this node is writing one.
    pub(in crate::node) fn continue_gap(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Leading::Activating { epoch, position } = self.leading else {
            return;
        };
        if !self.can_run_periodic() {
            return;
        }
        let (image, count) = (self.working.image(), self.settings.slice);
        let (records, next) = Gap::of_leader(epoch).piece(image, position, count);
        if !self.write_activation(now, records, false, effects) {
            return;
        }
        match next {
            Some(position) => {
                self.leading = Leading::Activating { epoch, position };
                self.propose(now, effects);
            }
            None => self.activate(now, epoch, effects),
        }
    }

    /// The sessions of the brokers begin now: their heartbeats were rejected until here.
    fn activate(&mut self, now: Now, epoch: Epoch, effects: &mut Vec<Effect>) {
        let last = Vec::from_iter(gap::skip_producer_ids(self.working.image(), epoch));
        if !self.write_activation(now, last, true, effects) {
            return;
        }
        // Other random numbers in each epoch, all determined by the seed.
        let mut rng = SplitMix::new(self.seed ^ u64::from(epoch.0.cast_unsigned()));
        let soft = SoftState::new(&self.settings, self.working.image(), now, rng.next_u64());
        let mut soft = Box::new(soft);
        self.hand_over_ports(now, &mut soft);
        self.leading = Leading::Active { epoch, soft };
        tracing::info!("This node is the active controller in epoch {epoch}");
        let voters = self.raft.voter_ids();
        if let limit @ 1.. = controller::brokers::guard::limit_ms(&self.view(now, &voters)) {
            tracing::info!("The shutdown guard holds a broker for up to {limit} ms");
            if Defaults::new(self.working.image(), self.settings.min_isr()).is_guessed() {
                tracing::warn!(
                    "The shutdown guard assumes min.insync.replicas=1 for topics without it: set \
                     the brokers' value in this controller's file, or as a default of the cluster"
                );
            }
        }
        self.publish_again(effects);
        self.register_self(now, effects);
    }

    /// Returns false if this node has lost its leadership, or halts.
    fn write_activation(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        atomic: bool,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Err(error) = self.append(now, records, atomic, None, effects) else {
            return true;
        };
        if self.leading.writing_epoch().is_some() {
            let reason = format!("Cannot write the activation records: {}", text_of(error));
            self.halt(reason, None, effects);
        }
        false
    }
}
