//! One election that waits for the answers of its replicas.

use super::doubts::{Choice, Claim, Known};
use super::verdict::{Copies, Replica, Verdict};
use crate::controller::View;
use crate::controller::configs::own;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::partitions::new_disks::NewDisks;
use crate::controller::partitions::partition_change::{Change, Election, Rules};
use crate::image::{Broker, FoundPartition};
use crate::records::VersionedRecord;
use crate::types::log_end::LogEnd;
use crate::types::{BrokerEpoch, Instant, NodeId, Uuid};

#[derive(Debug)]
pub(super) struct Wait {
    pub leader_epoch: i32,
    pub choice: Choice,
    pub deadline: Instant,
    /// A client waits for the result.
    pub is_requested: bool,
    /// An earlier controller may have had another choice.
    pub is_inherited: bool,
    /// A broker has refused a right on the topic at this time. All brokers have the same ACLs.
    pub denied_at: Option<Instant>,
    pub answers: Vec<(NodeId, BrokerEpoch, LogEnd)>,
}

/// A partition on hold tries a denied query again after this time.
const DENIED_MS: u64 = 60_000;

impl Wait {
    pub(super) fn answer_of(&self, broker: &Broker) -> Option<LogEnd> {
        let mut answers = self.answers.iter();
        let own = answers.find(|it| (it.0, it.1) == (broker.id, broker.epoch));
        own.map(|it| it.2)
    }

    pub(super) fn add_answer(&mut self, broker: &Broker, log: LogEnd) {
        self.answers.retain(|it| it.0 != broker.id);
        self.answers.reserve_exact(1);
        self.answers.push((broker.id, broker.epoch, log));
    }
}

/// Judges waits on one image.
pub(in crate::controller) struct Judge<'a> {
    pub(super) view: &'a View<'a>,
    pub(super) wait_ms: u64,
    rules: Rules<'a>,
    configs: ElectionConfigs<'a>,
    new_disks: &'a NewDisks,
}

impl<'a> Judge<'a> {
    pub(in crate::controller) fn new(view: &'a View<'a>, new_disks: &'a NewDisks) -> Self {
        Self {
            view,
            wait_ms: own::compare_ms(view),
            rules: Rules::new(view),
            configs: ElectionConfigs::new(view),
            new_disks,
        }
    }

    /// The new directory of a replica whose report is on hold.
    pub(super) fn new_directory(&self, found: FoundPartition<'_>, id: i32) -> Option<Uuid> {
        let directory = self.new_disks.reported(self.view.image, found, NodeId(id));
        directory.filter(|_| !self.rules.has_online_replica(found.2, id))
    }

    /// Whether a later choice of Java replaces this one. A replica on hold yields to an online one.
    pub(super) fn is_replaced(&self, found: FoundPartition<'_>, old: i32, new: i32) -> bool {
        let is_on_hold = |id| self.new_directory(found, id).is_some();
        let stays = self.rules.may_lead(found.2, old)
            || (self.rules.is_active(old) && is_on_hold(old) && is_on_hold(new));
        !stays
    }

    /// `None` if Java's choice is no longer a replica.
    pub(super) fn copies(
        &self,
        known: &Known,
        found: FoundPartition<'_>,
        wait: &Wait,
    ) -> Option<Copies> {
        let view = self.view;
        let is_denied = wait
            .denied_at
            .is_some_and(|it| view.now.instant.since(it) < DENIED_MS);
        let replicas = found.2.replicas().iter().filter_map(|&id| {
            let broker = view.image.broker(NodeId(id))?;
            let (log, is_online) = (
                wait.answer_of(broker),
                self.rules.has_online_replica(found.2, id),
            );
            Some(Replica {
                broker: id,
                can_lead: broker.is_active()
                    && (is_online || self.new_directory(found, id).is_some()),
                is_awaited: log.is_none() && !is_denied && known.can_query(view.settings, broker),
                log,
            })
        });
        let mut others = Vec::from_iter(replicas);
        let choice = others.remove(
            others
                .iter()
                .position(|it| it.broker == wait.choice.broker)?,
        );
        others.sort_by_key(|it| self.rules.rank(it.broker));
        Some(Copies { choice, others })
    }

    pub(super) fn verdict(
        &self,
        found: FoundPartition<'_>,
        wait: &mut Wait,
        copies: &Copies,
    ) -> Verdict {
        let (now, is_first) = (self.view.now.instant, wait.choice.claim == Claim::First);
        let is_requested = wait.is_requested;
        let allows_unclean = || is_requested || self.configs.allows_unclean(found.0);
        if (is_first && !allows_unclean()) || found.2.leader_epoch() != wait.leader_epoch {
            return Verdict::Void;
        }
        if self.rules.has_online_replica(found.2, wait.choice.broker) {
            // An operator can shorten a long wait.
            wait.deadline = wait.deadline.min(now.plus_ms(self.wait_ms));
            // Java's next election is now, so a broker that starts later must not win that one.
            if !copies.choice.can_lead
                && let Verdict::Elect(broker) = copies.verdict(true, false)
                && self.rules.may_lead(found.2, broker)
                && allows_unclean()
            {
                (wait.choice.broker, wait.choice.claim) = (broker, Claim::First);
            }
            return copies.verdict(wait.deadline <= now, is_first && wait.is_inherited);
        }
        if self.wait_ms == 0 || wait.is_requested {
            return Verdict::Void;
        }
        // The wait begins when the hold ends.
        wait.deadline = Instant::NEVER;
        copies.verdict_on_hold()
    }

    /// Java's record if Java could elect this replica, and otherwise that of an unclean election.
    pub(super) fn elect(&self, found: FoundPartition<'a>, leader: i32) -> Option<VersionedRecord> {
        let is_leader = |id| id == leader;
        let change = Change::new(self.rules, found, self.configs.of_topic(found.0).min_isr);
        let change = change
            .at_once()
            .may_lead(&is_leader)
            .election(Election::Unclean);
        match self.new_directory(found, leader) {
            Some(directory) => change.directory(leader, directory).record(),
            None => change.record(),
        }
    }

    /// Tries the election from the start. Java may have another choice now, which then waits.
    pub(super) fn start_over(&self, found: FoundPartition<'a>) -> Option<VersionedRecord> {
        let config = self.configs.of_topic(found.0);
        let change = Change::new(self.rules, found, config.min_isr);
        change.election(config.election).election_record()
    }
}
