//! Computes the `PartitionChangeRecord` for a change of one partition. The record has only the
//! fields that change.
//!
//! Only this module creates such records. It holds the rules of eligible leader replicas
//! (KIP-966), directories (KIP-858) and the end of reassignments (KIP-455).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::election::{Election, ElectionBasis, LeaderChoice, ProposedPartition};
use super::rules::ElectionRules;
use crate::controller::check::is_valid_change;
use crate::controller::protections::{ComparisonGate, DeferredElection, choose_leader};
use crate::image::{FoundPartition, Partition};
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::Uuid;

/// The value of a record's `leader` for a partition without a leader.
pub const NO_LEADER: i32 = -1;
/// The value of a record's `leader` if the leader does not change.
pub const NO_LEADER_CHANGE: i32 = -2;
/// The `LeaderRecoveryState` of a partition that is not recovering from an unclean election.
pub const RECOVERED: i8 = 0;
/// The `LeaderRecoveryState` of a partition whose leader recovers from an unclean election.
pub const RECOVERING: i8 = 1;

/// A list of broker ids, borrowed from the old partition until the list changes. This avoids
/// copies: a hundred thousand partitions may change at once, and most of their lists stay the same.
type BrokerIds<'a> = Cow<'a, [i32]>;

/// The result of a [`PartitionChangeBuilder`].
pub(in crate::controller) struct PartitionChangeResult {
    /// The PartitionChangeRecord, or `None` if nothing changes.
    pub record: Option<VersionedRecord>,
    /// The election that was postponed until the logs of the replicas have been compared.
    pub deferred_election: Option<DeferredElection>,
}

/// A builder for the change of one partition, like Kafka's `PartitionChangeBuilder`.
#[must_use]
pub struct PartitionChangeBuilder<'a> {
    partition: FoundPartition<'a>,
    old: Partition<'a>,
    rules: ElectionRules<'a>,
    /// Decides which brokers may lead, in place of `Image::may_lead`.
    may_lead: Option<&'a dyn Fn(i32) -> bool>,
    min_isr: usize,
    /// The new directory of each replica whose directory changes, by broker id.
    directories: BTreeMap<i32, Uuid>,
    isr: BrokerIds<'a>,
    replicas: BrokerIds<'a>,
    removing: BrokerIds<'a>,
    adding: BrokerIds<'a>,
    elr: BrokerIds<'a>,
    /// A broker that may have lost records, and must not be in the ELR.
    unclean_shutdown: Option<i32>,
    election: Election,
    recovery: i8,
}

impl<'a> PartitionChangeBuilder<'a> {
    /// Starts a change that keeps everything as it is. `min_isr` is the topic's effective
    /// `min.insync.replicas`.
    pub fn new(rules: ElectionRules<'a>, partition: FoundPartition<'a>, min_isr: usize) -> Self {
        let old = partition.state;

        // The ELR is valid exactly while the leader's high watermark stands still, so this must be
        // the minimum that the leader applies. It counts the partition's own replicas.
        let min_isr = if rules.fixes_elr_bugs {
            min_isr.min(old.replicas().len())
        } else {
            min_isr
        };

        let mut change = Self {
            partition,
            rules,
            may_lead: None,
            min_isr,
            directories: BTreeMap::new(),
            isr: Cow::Borrowed(old.isr()),
            replicas: Cow::Borrowed(old.replicas()),
            removing: Cow::Borrowed(old.removing()),
            adding: Cow::Borrowed(old.adding()),
            elr: Cow::Borrowed(old.elr()),
            unclean_shutdown: None,
            election: Election::Online,
            recovery: i8::from(old.recovering()),
            old,
        };

        // The Java controller can have left a removed replica in the ELR.
        if !change.elr.is_empty() {
            change.drop_removed_from_elr();
        }
        change
    }

    /// Sets the predicate that decides which brokers may lead. By default, the image decides.
    pub const fn may_lead(mut self, may_lead: &'a dyn Fn(i32) -> bool) -> Self {
        self.may_lead = Some(may_lead);
        self
    }

    /// Sets the new ISR.
    pub fn isr(mut self, isr: Vec<i32>) -> Self {
        self.isr = Cow::Owned(isr);
        self
    }

    /// Sets the new replicas. An added replica gets the default directory of its broker.
    pub fn replicas(mut self, replicas: Vec<i32>) -> Self {
        self.replicas = Cow::Owned(replicas);
        self
    }

    /// Sets the replicas that a reassignment removes.
    pub fn removing(mut self, removing: Vec<i32>) -> Self {
        self.removing = Cow::Owned(removing);
        self
    }

    /// Sets the replicas that a reassignment adds.
    pub fn adding(mut self, adding: Vec<i32>) -> Self {
        self.adding = Cow::Owned(adding);
        self
    }

    /// Sets which replicas an election may choose. The default is [`Election::Online`].
    pub const fn election(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    /// Sets the new leader recovery state.
    pub const fn recovery(mut self, recovery: i8) -> Self {
        self.recovery = recovery;
        self
    }

    /// Marks a replica that may have lost records, and so must not be in the ELR (KIP-966).
    pub const fn unclean_shutdown(mut self, broker: i32) -> Self {
        self.unclean_shutdown = Some(broker);
        self
    }

    /// Sets the new directory of the replica on `broker`.
    pub fn directory(mut self, broker: i32, directory: Uuid) -> Self {
        self.directories.insert(broker, directory);
        self
    }

    /// Builds the record, and never defers the election until the replicas' logs have been
    /// compared. This is for forecasts, and for elections whose log comparison has ended.
    #[must_use]
    pub fn record_without_comparison(self) -> Option<VersionedRecord> {
        self.record(None).record
    }

    /// Builds the record. If a held broker or `gate` makes the election wait for a log comparison,
    /// the partition gets no leader, and the result has the deferred election.
    #[must_use]
    pub(in crate::controller) fn record(
        mut self,
        gate: Option<&ComparisonGate<'_>>,
    ) -> PartitionChangeResult {
        let mut record = self.empty_record();
        self.complete_reassignment();
        self.update_elr();

        let must_wait = |choice| {
            self.awaits_held_broker(choice)
                || gate.is_some_and(|gate| gate.defers(self.partition, &self.replicas, choice))
        };
        let (choice, deferred) = match self.leader_choice() {
            Some(choice) if must_wait(choice) => {
                (None, Some(DeferredElection::new(self.partition, choice)))
            }
            choice => (choice, None),
        };

        self.write_leader(choice, &mut record);
        if record.leader == NO_LEADER_CHANGE && !contains_all(&self.replicas, self.old.replicas()) {
            // Writing the same leader again bumps the leader epoch, so that fetches from the
            // removed replicas fail immediately.
            record.leader = self.old.leader();
        }

        self.write_elr(&mut record);
        // Without eligible leader replicas, the last member stays in the ISR, so that it can be
        // elected when it returns.
        let may_write_isr = !self.isr.is_empty() || self.rules.elr_enabled;
        if record.isr.is_none() && may_write_isr && *self.isr != *self.old.isr() {
            record.isr = Some(self.isr.to_vec());
        }
        self.bump_epoch_on_shrink(&mut record);

        self.write_last_known_leader(&mut record);
        self.write_assignment(&mut record);
        if self.recovery != i8::from(self.old.recovering()) {
            record.leader_recovery_state = self.recovery;
        }

        if cfg!(debug_assertions) {
            self.assert_invariants(&record, choice);
        }
        PartitionChangeResult {
            record: self.finish(record),
            deferred_election: deferred,
        }
    }

    /// Panics if `record`, in which `choice` leads, breaks an invariant of `controller/check.rs`.
    fn assert_invariants(&self, record: &PartitionChangeRecord, choice: Option<LeaderChoice>) {
        let leader = choice.map(|choice| choice.broker);
        let new_leader = leader.filter(|id| *id != self.old.leader());

        assert!(
            new_leader.is_none_or(|id| self.can_lead(id)),
            "the new leader may not lead: {record:?}"
        );
        assert!(
            is_valid_change(self.old, record, new_leader, self.rules.elr_enabled),
            "invalid ISR or ELR: {record:?}"
        );
    }

    /// Builds the record only if it gives the partition a leader with all committed messages.
    #[must_use]
    pub fn record_if_clean_election(mut self) -> Option<VersionedRecord> {
        self.complete_reassignment();
        self.update_elr();
        let choice = self.leader_choice()?;
        if choice.basis != ElectionBasis::InIsrOrElr || self.awaits_held_broker(choice) {
            return None;
        }
        self.record_without_comparison()
    }

    /// Whether `choice` is a held broker, which would never learn of its election.
    fn awaits_held_broker(&self, choice: LeaderChoice) -> bool {
        let broker = choice.broker;
        let stays_leader = || broker == self.old.leader() && self.can_lead(broker);
        self.rules.held_brokers.contains(broker) && !stays_leader()
    }

    /// Whether this change leaves the ISR as it is, and keeps the replica of `broker`.
    pub(super) fn keeps_isr_and_replica(mut self, broker: i32) -> bool {
        self.complete_reassignment();
        *self.isr == *self.old.isr() && self.replicas.contains(&broker)
    }

    /// Builds a record with only the new replicas and directories. It elects no leader and
    /// completes no reassignment, so a second record computed from the same old state can follow
    /// it.
    #[must_use]
    pub fn assignment_record(self) -> Option<VersionedRecord> {
        let mut record = self.empty_record();
        self.write_assignment(&mut record);
        self.finish(record)
    }

    fn empty_record(&self) -> PartitionChangeRecord {
        let FoundPartition { topic, index, .. } = self.partition;
        PartitionChangeRecord {
            topic_id: topic.id(),
            partition_id: index.0,
            ..PartitionChangeRecord::default()
        }
    }

    /// Gives the record its version, or drops it if it changes nothing.
    fn finish(&self, record: PartitionChangeRecord) -> Option<VersionedRecord> {
        let version = self.rules.metadata_version;
        (!changes_nothing(&record))
            .then(|| Record::PartitionChange(record).at(version.partition_change_record_version()))
    }

    /// Ends a reassignment once all added replicas are in sync (KIP-455).
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }

        let without_removed = |list: &[i32]| -> Vec<i32> {
            let kept_ids = list.iter().filter(|id| !self.removing.contains(id));
            kept_ids.copied().collect()
        };
        let isr = without_removed(&self.isr);
        let replicas = without_removed(&self.replicas);

        // The removal must leave a replica in sync. If the replication factor shrinks, all
        // remaining replicas must be in sync, not only the added ones.
        let would_be_empty = !self.removing.is_empty() && (isr.is_empty() || replicas.is_empty());
        let lowers_replication_factor = self.adding.len() < self.removing.len();
        if would_be_empty
            || !contains_all(&isr, &self.adding)
            || (lowers_replication_factor && !contains_all(&isr, &replicas))
        {
            return;
        }

        self.isr = Cow::Owned(isr);
        self.replicas = Cow::Owned(replicas);
        self.removing = Cow::default();
        self.adding = Cow::default();
    }

    /// Computes the new ELR. While the ISR is smaller than `min_isr`, the replicas that leave the
    /// ISR join the ELR (KIP-966).
    fn update_elr(&mut self) {
        if !self.rules.elr_enabled {
            return;
        }
        if self.isr.len() >= self.min_isr {
            self.elr = Cow::default();
            return;
        }

        let mut new_elr: Vec<i32> = Vec::new();
        for id in self.elr.iter().chain(self.old.isr()) {
            if !new_elr.contains(id) {
                new_elr.push(*id);
            }
        }

        // Sort the ELR in the iteration order of Java's HashSet. If a Java controller wrote the old
        // ELR, the same members in another order would count as a change.
        new_elr.sort_by_key(|id| (id ^ (id >> 16)) & 15);
        new_elr.retain(|id| !self.isr.contains(id) && self.unclean_shutdown != Some(*id));
        self.elr = Cow::Owned(new_elr);
        self.drop_removed_from_elr();
    }

    /// Whether a reassignment removes the replica of `broker` with this change, or has removed it
    /// earlier. The broker then deletes its log, so it must keep no claim to lead: if it is added
    /// again, its empty replica would be elected and erase the others.
    fn is_removed(&self, broker: i32) -> bool {
        self.rules.fixes_elr_bugs
            && broker != NO_LEADER
            && !(self.old.replicas().contains(&broker) && self.replicas.contains(&broker))
    }

    fn drop_removed_from_elr(&mut self) {
        if self.elr.iter().any(|id| self.is_removed(*id)) {
            let kept = self.elr.iter().filter(|id| !self.is_removed(**id));
            self.elr = Cow::Owned(kept.copied().collect());
        }
    }

    /// Writes the elected leader into the record, with the ISR that its election implies.
    fn write_leader(&mut self, choice: Option<LeaderChoice>, record: &mut PartitionChangeRecord) {
        let leader = choice.map_or(NO_LEADER, |choice| choice.broker);
        if leader == self.old.leader() {
            return;
        }

        // A leader from the ELR moves from there into the ISR. Only held brokers can still be in
        // that ISR. They have all committed messages, so they take its place.
        if self.elr.contains(&leader) {
            let skipped = std::mem::replace(&mut self.isr, Cow::Owned(vec![leader]));
            let elr = self.elr.to_mut();
            elr.retain(|&id| id != leader);
            elr.extend(
                skipped
                    .iter()
                    .filter(|id| self.rules.held_brokers.contains(**id)),
            );
        }

        record.leader = leader;
        if choice.is_some_and(|choice| choice.basis != ElectionBasis::InIsrOrElr) {
            // The election is unclean: the new leader may lack records that other replicas have. It
            // becomes the only ISR member, and the others must catch up with its log.
            record.isr = Some(vec![leader]);
            if !self.old.recovering() {
                record.leader_recovery_state = RECOVERING;
            }
        }
    }

    /// Returns the leader that this change would elect if it did not wait for a log comparison.
    pub(in crate::controller) fn leader_choice(&self) -> Option<LeaderChoice> {
        let proposed_partition = ProposedPartition {
            leader: self.old.leader(),
            replicas: &self.replicas,
            isr: &self.isr,
            elr: &self.elr,
            last_known_elr: if self.rules.elr_enabled {
                self.old.last_known_elr()
            } else {
                &[]
            },
        };
        choose_leader(
            self.rules,
            self.old,
            &proposed_partition,
            self.election,
            |id| self.can_lead(id),
        )
    }

    fn can_lead(&self, broker: i32) -> bool {
        match self.may_lead {
            Some(may_lead) => may_lead(broker),
            None => self.rules.image.may_lead(self.old, broker),
        }
    }

    fn write_elr(&mut self, record: &mut PartitionChangeRecord) {
        // Up to this point, only an unclean election sets the record's ISR. Such an election clears
        // the ELR.
        let is_unclean_election = record.isr.is_some();
        if is_unclean_election || !self.rules.elr_enabled {
            self.elr = Cow::default();
        }

        if lists_differ(&self.elr, self.old.elr()) {
            record.eligible_leader_replicas = Some(self.elr.to_vec());
        }
    }

    /// Bumps the leader epoch when the ISR shrinks. Below 3.6-IV0, brokers notice a smaller ISR
    /// only by a new leader epoch.
    fn bump_epoch_on_shrink(&self, record: &mut PartitionChangeRecord) {
        let version = self.rules.metadata_version;
        let drops_member = |isr: &Vec<i32>| !contains_all(isr, self.old.isr());
        if version.bumps_leader_epoch_on_isr_shrink()
            && record.leader == NO_LEADER_CHANGE
            && record.isr.as_ref().is_some_and(drops_member)
        {
            record.leader = self.old.leader();
        }
    }

    /// Stores the leader in the last known ELR when the partition goes offline, and clears that
    /// list when the partition gets a leader again, or when that replica is removed.
    fn write_last_known_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.rules.elr_enabled {
            return;
        }
        if record.leader == NO_LEADER && self.old.last_known_elr().is_empty() {
            record.last_known_elr = Some(vec![self.old.leader()]);
        } else if record.leader >= 0 && !self.old.last_known_elr().is_empty() {
            record.last_known_elr = Some(Vec::new());
        }

        // A partition that went offline without ELR has its last leader in the ISR instead. After
        // an unclean shutdown, that replica does not enter the ELR, and no replica could lead.
        let stays_offline = self.old.leader() == NO_LEADER && record.leader < 0;
        if self.rules.fixes_elr_bugs
            && stays_offline
            && self.isr.is_empty()
            && let [last_member] = self.old.isr()
            && self.old.last_known_elr() != [*last_member]
        {
            record.last_known_elr = Some(vec![*last_member]);
        }

        let old_list = self.old.last_known_elr();
        let new_list = record.last_known_elr.as_deref().unwrap_or(old_list);
        if new_list.iter().any(|id| self.is_removed(*id)) {
            record.last_known_elr = (!old_list.is_empty()).then(Vec::new);
        }
    }

    fn directory_of(&self, broker: i32) -> Uuid {
        let new_directory = self.directories.get(&broker).copied();
        new_directory
            .or_else(|| self.old.directory_of(broker))
            .unwrap_or_else(|| self.rules.image.default_directory(broker))
    }

    /// Writes the changed replicas, directories and reassignment lists into the record.
    fn write_assignment(&self, record: &mut PartitionChangeRecord) {
        if !self.replicas.is_empty() {
            let is_unchanged =
                self.directories.is_empty() && *self.replicas == *self.old.replicas();
            if !is_unchanged && self.rules.metadata_version.directory_assignment() {
                let directories = self.replicas.iter().map(|id| self.directory_of(*id));
                let old = self.old.directories();
                if !directories.clone().eq(old) {
                    record.directories = Some(directories.collect());
                }
            }
            if *self.replicas != *self.old.replicas() {
                record.replicas = Some(self.replicas.to_vec());
            }
        }

        if lists_differ(&self.removing, self.old.removing()) {
            record.removing_replicas = Some(self.removing.to_vec());
        }
        if lists_differ(&self.adding, self.old.adding()) {
            record.adding_replicas = Some(self.adding.to_vec());
        }
    }
}

/// Sets the `directory` of the replica on `broker` in a record that was computed before the replica
/// moved there. A record that completes a reassignment lists all directories, and would otherwise
/// restore the replica's old directory.
pub fn keep_directory(record: &mut PartitionChangeRecord, broker: i32, directory: Uuid) {
    let replicas = record.replicas.iter().flatten();
    let mut assignments = replicas.zip(record.directories.iter_mut().flatten());
    if let Some((_, assigned_directory)) = assignments.find(|(id, _)| **id == broker) {
        *assigned_directory = directory;
    }
}

/// Whether two lists differ. They are usually empty, so this avoids `!=`, which calls `memcmp`: on
/// some processors, `memcmp` is slow for the dangling pointer of an empty slice.
fn lists_differ(new: &[i32], old: &[i32]) -> bool {
    !new.iter().eq(old)
}

fn contains_all(set: &[i32], required: &[i32]) -> bool {
    required.iter().all(|id| set.contains(id))
}

fn changes_nothing(record: &PartitionChangeRecord) -> bool {
    let empty_record = PartitionChangeRecord {
        topic_id: record.topic_id,
        partition_id: record.partition_id,
        ..PartitionChangeRecord::default()
    };
    *record == empty_record
}
