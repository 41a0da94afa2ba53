//! Applies the metadata and the settings to a wait: its replicas, its verdict and its election.

use super::deadlines::Deadlines;
use super::doubts::Known;
use super::verdict::{Copies, Replica, Verdict};
use super::wait::Wait;
use crate::controller::View;
use crate::controller::partitions::election::{Claim, Election};
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::partitions::partition_change::Change;
use crate::controller::partitions::rules::Rules;
use crate::controller::safeguards::SafeguardPolicy;
use crate::controller::safeguards::broker_access::BrokerAccess;
use crate::controller::safeguards::replaced_disks::NewDisks;
use crate::image::FoundPartition;
use crate::records::VersionedRecord;
use crate::types::{Instant, NodeId, Uuid};

/// A partition on hold tries a denied query again after this time.
const DENIED_MS: u64 = 60_000;

/// Judges waits on one image.
pub(in crate::controller) struct Comparator<'a> {
    pub(super) view: &'a View<'a>,
    pub(super) wait_ms: u64,
    /// The operator has set the time.
    waits_for_all: bool,
    rules: Rules<'a>,
    configs: ElectionConfigs<'a>,
    new_disks: &'a NewDisks,
}

impl<'a> Comparator<'a> {
    pub(in crate::controller) fn new(view: &'a View<'a>, new_disks: &'a NewDisks) -> Self {
        Self {
            view,
            wait_ms: SafeguardPolicy::of(view).compare_ms(),
            waits_for_all: SafeguardPolicy::of(view).has_explicit_compare_ms(),
            rules: Rules::new(SafeguardPolicy::of(view)),
            configs: ElectionConfigs::new(view),
            new_disks,
        }
    }

    /// The new directory of a replica whose report is on hold.
    pub(super) fn new_directory(&self, found: FoundPartition<'_>, id: i32) -> Option<Uuid> {
        let directory = self.new_disks.reported(self.view.image, found, NodeId(id));
        directory.filter(|_| !self.rules.image.has_online_replica(found.state, id))
    }

    /// Whether a later choice of Java replaces this one. A replica on hold yields to an online one.
    pub(super) fn is_replaced(&self, found: FoundPartition<'_>, old: i32, new: i32) -> bool {
        let is_on_hold = |id| self.new_directory(found, id).is_some();
        let stays = self.rules.image.may_lead(found.state, old)
            || (self.rules.image.is_active(old) && is_on_hold(old) && is_on_hold(new));
        !stays
    }

    /// Moves the deadline of the wait. Returns false if the election must start over.
    pub(super) fn update(&self, found: FoundPartition<'_>, wait: &mut Wait) -> bool {
        let (topic, partition) = (found.topic, found.state);
        let now = self.view.now.instant;
        let allows_unclean = || wait.is_requested || self.configs.allows_unclean(topic);
        if (wait.choice.claim == Claim::First && !allows_unclean())
            || partition.leader_epoch() != wait.leader_epoch
        {
            return false;
        }
        if !self
            .rules
            .image
            .has_online_replica(partition, wait.choice.broker)
        {
            // The wait begins when the hold ends.
            wait.deadline = Instant::NEVER;
            return self.wait_ms > 0 && !wait.is_requested;
        }
        // An operator who raises the time needs it from now on, for example to restart a broker.
        if std::mem::replace(&mut wait.wait_ms, self.wait_ms) < self.wait_ms && !wait.is_requested {
            wait.deadline = now.plus_ms(self.wait_ms);
        }
        // An operator can shorten a long wait.
        wait.deadline = wait.deadline.min(now.plus_ms(self.wait_ms));
        true
    }

    /// `None` if Java's choice is no longer a replica.
    pub(super) fn copies<'w>(
        &self,
        known: &Known,
        access: &BrokerAccess,
        found: FoundPartition<'_>,
        wait: &'w Wait,
    ) -> Option<Copies<'w>> {
        let partition = found.state;
        let (view, now) = (self.view, self.view.now.instant);
        let is_denied = wait.denied_at.is_some_and(|at| now.since(at) < DENIED_MS);
        let awaits_all = self.waits_for_all || wait.deadline == Instant::NEVER;
        let deadlines = Deadlines {
            view,
            access,
            found,
            wait,
            wait_ms: self.wait_ms,
            allows_unclean: self.configs.allows_unclean(found.topic),
        };
        let replicas = partition.replicas().iter().filter_map(|&id| {
            let broker = view.image.broker(NodeId(id))?;
            let is_online = self.rules.image.has_online_replica(partition, id);
            let can_lead =
                broker.is_active() && (is_online || self.new_directory(found, id).is_some());
            let is_worth_waiting = match awaits_all {
                true => now < wait.deadline,
                false => deadlines.awaits(broker, can_lead),
            };
            Some(Replica {
                broker: id,
                can_lead,
                is_awaited: is_worth_waiting
                    && !is_denied
                    && known.can_query(view.settings, broker),
                log: wait.answer_of(broker),
            })
        });
        let mut others = Vec::from_iter(replicas);
        let is_choice = |replica: &Replica<'_>| replica.broker == wait.choice.broker;
        let choice = others.remove(others.iter().position(is_choice)?);
        others.sort_by_key(|replica| self.rules.rank(replica.broker));
        Some(Copies { choice, others })
    }

    pub(super) fn verdict(wait: &Wait, copies: &Copies<'_>) -> Verdict {
        match wait.deadline == Instant::NEVER {
            true => copies.verdict_on_hold(),
            false => copies.verdict(wait.choice.claim == Claim::First),
        }
    }

    /// Java's record if Java could elect this replica, and otherwise that of an unclean election.
    pub(super) fn elect(&self, found: FoundPartition<'a>, leader: i32) -> Option<VersionedRecord> {
        let is_leader = |id| id == leader;
        let change = Change::new(
            self.rules,
            found,
            self.configs.of_topic(found.topic).min_isr,
        );
        let change = change.may_lead(&is_leader).election(Election::Unclean);
        match self.new_directory(found, leader) {
            Some(directory) => change.directory(leader, directory).ungated_record(),
            None => change.ungated_record(),
        }
    }

    /// Tries the election from the start. Java may have another choice now, which then waits.
    pub(super) fn start_over(&self, found: FoundPartition<'a>) -> Change<'a> {
        let config = self.configs.of_topic(found.topic);
        let change = Change::new(self.rules, found, config.min_isr);
        change.election(config.election)
    }
}
