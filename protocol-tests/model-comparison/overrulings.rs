//! Two invariants without an exception:
//!
//! * Another replica than Kafka's choice leads only if the proof holds for the true logs.
//! * No election erases a message that Kafka's election would keep in the same state.

use kraftd_core::image::{FoundPartition, Image, Partition};
use kraftd_core::records::Record;
use kraftd_core::records::rescue::Rescue;
use kraftd_core::types::proof::Proof;
use kraftd_core::types::{NodeId, PartitionId};
use kraftd_harness::true_log::TrueLog;

use crate::logs::{Messages, TOPIC};

/// Why Kafka could elect a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    /// It is in sync, eligible, or the last leader.
    Known,
    /// At some time without a leader, it was the first running replica.
    First,
    None,
}

/// An election in a partition without a leader.
#[derive(Debug)]
pub(crate) struct Election {
    pub index: usize,
    pub leader: i32,
    pub rescue: Option<Rescue>,
    /// Of the leader, or of the broker that the rescue names as Kafka's choice.
    claim: Claim,
}

#[derive(Default)]
pub(crate) struct Elections {
    /// Since the last check.
    pub new: Vec<Election>,
    announced: Option<Rescue>,
    /// For each partition, a bit for each broker with [`Claim::First`].
    firsts: [u8; 3],
}

fn is_known(partition: Partition<'_>, id: i32) -> bool {
    let is_last = partition.elr().is_empty() && partition.last_known_elr() == [id];
    partition.isr().contains(&id) || partition.elr().contains(&id) || is_last
}

impl Elections {
    /// `image` is the state before the record.
    pub(crate) fn see(&mut self, image: &Image, record: &Record) {
        let rescue = std::mem::replace(&mut self.announced, Rescue::of(record));
        if image.leaderless_count() == 0 {
            return;
        }
        for FoundPartition {
            index,
            state: partition,
            ..
        } in image.partitions_without_leader()
        {
            let first = partition.replicas().iter().find(|id| {
                let place = image.broker(NodeId(**id)).zip(partition.directory_of(**id));
                place.is_some_and(|(broker, dir)| broker.is_active() && broker.has_online_dir(dir))
            });
            self.firsts[index.0 as usize] |= first.map_or(0, |id| 1 << id);
        }
        let Record::PartitionChange(change) = record else {
            return;
        };
        let found = image.partition(TOPIC, PartitionId(change.partition_id));
        let (index, FoundPartition { state: old, .. }) =
            (change.partition_id as usize, found.expect("it exists"));
        if old.leader() >= 0 || change.leader < 0 {
            return;
        }
        let firsts = std::mem::take(&mut self.firsts[index]);
        let choice = rescue
            .as_ref()
            .map_or(change.leader, |rescue| rescue.choice.broker);
        // An unfencing elects before the record that unfences, or in the same decision.
        let is_coming = image
            .broker(NodeId(choice))
            .is_some_and(|broker| broker.fenced);
        let claim = if is_known(old, choice) {
            Claim::Known
        } else if firsts >> choice & 1 == 1 || (is_coming && rescue.is_none()) {
            Claim::First
        } else {
            Claim::None
        };
        self.new.push(Election {
            index,
            leader: change.leader,
            rescue,
            claim,
        });
    }
}

impl Election {
    /// The unexpired messages that one of the `replicas` erases, but would keep if Kafka's choice
    /// led. Without a rescue, [`Self::is_lawful`] demands that the leader is that choice.
    pub(crate) fn erased(&self, replicas: i32, log: impl Fn(i32) -> TrueLog) -> Messages {
        let Some(rescue) = &self.rescue else {
            return 0;
        };
        let leader = log(self.leader);
        let choice = log(rescue.choice.broker);

        let erased = (1..=replicas).flat_map(|id| log(id).erased_only_by(&leader, &choice));
        erased.fold(0, |messages, id| messages | 1 << id)
    }

    pub(crate) fn is_lawful(&self, allows_unclean: bool, log: impl Fn(i32) -> TrueLog) -> bool {
        let is_unclean = self.claim == Claim::First && allows_unclean;
        let is_proven = |rescue: &Rescue| {
            rescue.leader.broker == self.leader
                && rescue.proof == Proof::Contains
                && log(self.leader).replaces(&log(rescue.choice.broker))
                && !log(self.leader).has_visible_hole(&log(rescue.choice.broker))
        };
        (is_unclean || self.claim == Claim::Known) && self.rescue.as_ref().is_none_or(is_proven)
    }
}
