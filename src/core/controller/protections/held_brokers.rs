//! Keeps a held broker from harming others, and elections from harming it.
//!
//! Raft *holds* a broker that has committed metadata which the quorum has lost, and sends it no
//! further metadata (`raft/held_replicas.rs`). Its heartbeats go on, so Kafka's rules would elect
//! it, but it would never learn of that. The hold itself fences and deposes nobody.
//!
//! * An election skips a held broker for another member of the ISR or the ELR. Otherwise the
//!   partition stays without a leader, also if it allows unclean elections. A log comparison then
//!   repeats until it finds a replica with all messages of the held one, or the hold ends.
//! * A new partition begins without held brokers in its ISR, if it has another active replica.
//! * No shutdown waits for a held broker to apply metadata or to rejoin an ISR.
//! * A held broker does not count as sick, because the hold explains its symptoms.
//!
//! The simulation's invariant is `held_brokers_skipped`.

use crate::controller::View;
use crate::controller::partitions::election::{ElectionBasis, LeaderChoice, ProposedPartition};
use crate::image::{Image, Partition};
use crate::types::NodeId;

/// The ids of the held brokers, sorted. It can have ids of other nodes too.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeldBrokers<'a>(pub &'a [NodeId]);

impl<'a> HeldBrokers<'a> {
    pub const fn of(view: &View<'a>) -> Self {
        Self(view.held_nodes)
    }

    pub fn contains(self, broker: i32) -> bool {
        self.0.binary_search(&NodeId(broker)).is_ok()
    }

    /// A held broker that Kafka could elect without an unclean election, if it ran.
    pub fn claim_in(self, image: &Image, partition: Partition<'_>) -> Option<i32> {
        let has_complete_replica = !partition.isr().is_empty() || !partition.elr().is_empty();
        let last_leader = if has_complete_replica {
            &[]
        } else {
            partition.last_known_elr()
        };

        let claims = [partition.isr(), partition.elr(), last_leader];
        let mut ids = claims.into_iter().flatten().copied();
        ids.find(|id| self.contains(*id) && image.has_online_replica(partition, *id))
    }

    /// Corrects `choice`, which `elect` has made without regard to the holds. If the result is a
    /// held broker, and not a leader that stays, the election must wait.
    ///
    /// `elect` repeats the election with the brokers for which its predicate is true.
    pub(super) fn correct(
        self,
        image: &Image,
        old: Partition<'_>,
        proposed: &ProposedPartition<'_>,
        mut choice: LeaderChoice,
        elect: impl Fn(&ProposedPartition<'_>, &dyn Fn(i32) -> bool) -> Option<LeaderChoice>,
    ) -> LeaderChoice {
        if self.0.is_empty() || choice.broker == old.leader() {
            return choice;
        }

        // A held broker cannot finish a restart, and its operator must kill it to end the hold. So
        // it keeps its claim while it is fenced, or an unclean election would erase its messages.
        if choice.basis == ElectionBasis::FirstAvailable
            && let Some(broker) = self.claim_in(image, old)
            && proposed.replicas.contains(&broker)
        {
            choice.broker = broker;
        }
        if !self.contains(choice.broker) {
            return choice;
        }

        // Kafka turns to the ELR only if the ISR is empty.
        let without_isr = ProposedPartition {
            isr: &[],
            ..*proposed
        };
        let is_able_to_lead = |id| id == old.leader() || !self.contains(id);
        let mut alternatives = [proposed, &without_isr]
            .into_iter()
            .filter_map(|partition| elect(partition, &is_able_to_lead));
        let member = alternatives.find(|other| other.basis == ElectionBasis::InIsrOrElr);
        member.unwrap_or(choice)
    }
}
