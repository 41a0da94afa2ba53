//! Computes the smallest `PartitionChangeRecord` for a wanted change of one partition.
//!
//! Only this module creates such records. It holds the rules of eligible leader replicas
//! (KIP-966), directories (KIP-858) and the end of reassignments (KIP-455).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::election::{Choice, Claim, Election, Proposed};
use super::rules::Rules;
use crate::controller::safeguards::{
    ComparisonGate, DeferredElection, ElectionOutcome, choose_leader,
};
use crate::image::{FoundPartition, Partition};
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::Uuid;

/// "No leader" in a record.
pub const NO_LEADER: i32 = -1;
/// "The leader does not change" in a record.
pub const NO_LEADER_CHANGE: i32 = -2;
/// `LeaderRecoveryState` on the wire.
pub const RECOVERED: i8 = 0;
/// See [`RECOVERED`].
pub const RECOVERING: i8 = 1;

/// Broker ids, borrowed from the old partition until they change: there may be a hundred thousand
/// changes at once, and most keep most lists.
type Ids<'a> = Cow<'a, [i32]>;

/// The result of a [`Change`].
pub(in crate::controller) struct Changed {
    /// `None` when nothing changes.
    pub record: Option<VersionedRecord>,
    pub deferred: Option<DeferredElection>,
}

/// A wanted change of one partition.
pub struct Change<'a> {
    partition: FoundPartition<'a>,
    old: Partition<'a>,
    rules: Rules<'a>,
    /// Overrides [`Image::may_lead`].
    may_lead: Option<&'a dyn Fn(i32) -> bool>,
    min_isr: usize,
    /// Changed directories by broker.
    directories: BTreeMap<i32, Uuid>,
    isr: Ids<'a>,
    replicas: Ids<'a>,
    removing: Ids<'a>,
    adding: Ids<'a>,
    elr: Ids<'a>,
    unclean_shutdown: Option<i32>,
    election: Election,
    recovery: i8,
}

impl<'a> Change<'a> {
    /// An empty change. `min_isr` is the effective min.insync.replicas, at most the replication
    /// factor.
    #[must_use]
    pub fn new(rules: Rules<'a>, partition: FoundPartition<'a>, min_isr: usize) -> Self {
        let old = partition.state;
        Self {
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
        }
    }

    /// Replaces the rule which brokers may lead.
    #[must_use]
    pub const fn may_lead(mut self, may_lead: &'a dyn Fn(i32) -> bool) -> Self {
        self.may_lead = Some(may_lead);
        self
    }

    /// The new in-sync replicas.
    #[must_use]
    pub fn isr(mut self, isr: Vec<i32>) -> Self {
        self.isr = Cow::Owned(isr);
        self
    }

    /// The new replicas; added ones get the default directory of their broker.
    #[must_use]
    pub fn replicas(mut self, replicas: Vec<i32>) -> Self {
        self.replicas = Cow::Owned(replicas);
        self
    }

    /// The replicas that a reassignment removes.
    #[must_use]
    pub fn removing(mut self, removing: Vec<i32>) -> Self {
        self.removing = Cow::Owned(removing);
        self
    }

    /// The replicas that a reassignment adds.
    #[must_use]
    pub fn adding(mut self, adding: Vec<i32>) -> Self {
        self.adding = Cow::Owned(adding);
        self
    }

    /// Which replicas an election may choose; [`Election::Online`] by default.
    #[must_use]
    pub const fn election(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    /// The new leader recovery state.
    #[must_use]
    pub const fn recovery(mut self, recovery: i8) -> Self {
        self.recovery = recovery;
        self
    }

    /// A replica that may have lost records and must not become eligible (KIP-966).
    #[must_use]
    pub const fn unclean_shutdown(mut self, broker: i32) -> Self {
        self.unclean_shutdown = Some(broker);
        self
    }

    /// The new directory of one replica.
    #[must_use]
    pub fn directory(mut self, broker: i32, directory: Uuid) -> Self {
        self.directories.insert(broker, directory);
        self
    }

    /// The record if the election does not wait: for a forecast, and after a comparison.
    #[must_use]
    pub fn ungated_record(self) -> Option<VersionedRecord> {
        self.record(None).record
    }

    #[must_use]
    pub(in crate::controller) fn record(mut self, gate: Option<&ComparisonGate<'_>>) -> Changed {
        let mut record = self.empty_record();
        self.complete_reassignment();
        self.find_eligible();
        let (choice, deferred) =
            match ElectionOutcome::from_choice(self.choice(), gate, self.partition, &self.replicas)
            {
                ElectionOutcome::Now(choice) => (Some(choice), None),
                ElectionOutcome::AfterComparison(choice) => {
                    (None, Some(DeferredElection::new(self.partition, choice)))
                }
                ElectionOutcome::Offline => (None, None),
            };
        self.write_leader(choice, &mut record);
        if record.leader == NO_LEADER_CHANGE && !contains_all(&self.replicas, self.old.replicas()) {
            // With a new leader epoch, fetches of the removed replicas fail immediately.
            record.leader = self.old.leader();
        }
        self.write_eligible(&mut record);
        let may_write_isr = !self.isr.is_empty() || self.rules.elr_enabled;
        if record.isr.is_none() && may_write_isr && *self.isr != *self.old.isr() {
            record.isr = Some(self.isr.to_vec());
        }
        self.bump_epoch_on_shrink(&mut record);
        self.write_last_leader(&mut record);
        self.write_assignment(&mut record);
        if self.recovery != i8::from(self.old.recovering()) {
            record.leader_recovery_state = self.recovery;
        }
        Changed {
            record: self.finish(record),
            deferred,
        }
    }

    /// The record, if the partition then has a leader with all committed messages.
    #[must_use]
    pub fn clean_record(mut self) -> Option<VersionedRecord> {
        self.complete_reassignment();
        self.find_eligible();
        self.choice().filter(|it| it.claim == Claim::Member)?;
        self.ungated_record()
    }

    /// Whether this change leaves the ISR as it is, and keeps the replica of `broker`.
    pub(super) fn keeps_isr_and_replica(mut self, broker: i32) -> bool {
        self.complete_reassignment();
        *self.isr == *self.old.isr() && self.replicas.contains(&broker)
    }

    /// The record of the new assignment alone. It elects no leader and
    /// ends no reassignment, so another change can follow from the same state.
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

    fn finish(&self, record: PartitionChangeRecord) -> Option<VersionedRecord> {
        let version = self.rules.metadata_version;
        (!is_empty(&record))
            .then(|| Record::PartitionChange(record).at(version.partition_change_record_version()))
    }

    /// Ends a reassignment once all added replicas are in sync (KIP-455).
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let keep = |list: &[i32]| -> Vec<i32> {
            let kept = list.iter().filter(|id| !self.removing.contains(id));
            kept.copied().collect()
        };
        let isr = keep(&self.isr);
        let replicas = keep(&self.replicas);
        let emptied = !self.removing.is_empty() && (isr.is_empty() || replicas.is_empty());
        let shrinks = self.adding.len() < self.removing.len();
        if emptied
            || !contains_all(&isr, &self.adding)
            || (shrinks && !contains_all(&isr, &replicas))
        {
            return;
        }
        self.isr = Cow::Owned(isr);
        self.replicas = Cow::Owned(replicas);
        self.removing = Cow::default();
        self.adding = Cow::default();
    }

    /// Replicas that left an in-sync set below `min_isr` stay eligible (KIP-966).
    fn find_eligible(&mut self) {
        if !self.rules.elr_enabled {
            return;
        }
        if self.isr.len() >= self.min_isr {
            self.elr = Cow::default();
            return;
        }
        let mut candidates: Vec<i32> = Vec::new();
        for id in self.elr.iter().chain(self.old.isr()) {
            if !candidates.contains(id) {
                candidates.push(*id);
            }
        }
        // The order of Java's HashSet: after a Java controller, a different order would be written
        // as a change.
        candidates.sort_by_key(|id| (id ^ (id >> 16)) & 15);
        candidates.retain(|id| !self.isr.contains(id) && self.unclean_shutdown != Some(*id));
        self.elr = Cow::Owned(candidates);
    }

    fn write_leader(&mut self, choice: Option<Choice>, record: &mut PartitionChangeRecord) {
        let leader = choice.map_or(NO_LEADER, |it| it.broker);
        if leader == self.old.leader() {
            return;
        }
        if self.elr.contains(&leader) {
            self.isr = Cow::Owned(vec![leader]);
            self.elr.to_mut().retain(|&id| id != leader);
        }
        record.leader = leader;
        if choice.is_some_and(|it| it.claim != Claim::Member) {
            // It may lack records that the others have; they must copy from it.
            record.isr = Some(vec![leader]);
            if !self.old.recovering() {
                record.leader_recovery_state = RECOVERING;
            }
        }
    }

    /// The leader after this change, if the election does not wait.
    pub(in crate::controller) fn choice(&self) -> Option<Choice> {
        let proposed = Proposed {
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
        choose_leader(self.rules, &proposed, self.election, |id| {
            self.is_online(id)
        })
    }

    fn is_online(&self, broker: i32) -> bool {
        match self.may_lead {
            Some(may_lead) => may_lead(broker),
            None => self.rules.image.may_lead(self.old, broker),
        }
    }

    fn write_eligible(&mut self, record: &mut PartitionChangeRecord) {
        let clean = record.isr.is_none();
        if !clean || !self.rules.elr_enabled {
            self.elr = Cow::default();
        }
        if differ(&self.elr, self.old.elr()) {
            record.eligible_leader_replicas = Some(self.elr.to_vec());
        }
    }

    /// Below 3.6-IV0, brokers notice a smaller in-sync set only by a new leader epoch.
    fn bump_epoch_on_shrink(&self, record: &mut PartitionChangeRecord) {
        let version = self.rules.metadata_version;
        let shrinks = |isr: &Vec<i32>| !contains_all(isr, self.old.isr());
        if version.bumps_leader_epoch_on_isr_shrink()
            && record.leader == NO_LEADER_CHANGE
            && record.isr.as_ref().is_some_and(shrinks)
        {
            record.leader = self.old.leader();
        }
    }

    fn write_last_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.rules.elr_enabled {
            return;
        }
        if record.leader == NO_LEADER && self.old.last_known_elr().is_empty() {
            record.last_known_elr = Some(vec![self.old.leader()]);
        } else if record.leader >= 0 && !self.old.last_known_elr().is_empty() {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn directory_of(&self, broker: i32) -> Uuid {
        let known = self.directories.get(&broker).copied();
        known
            .or_else(|| self.old.directory_of(broker))
            .unwrap_or_else(|| self.rules.image.default_directory(broker))
    }

    fn write_assignment(&self, record: &mut PartitionChangeRecord) {
        if !self.replicas.is_empty() {
            let same = self.directories.is_empty() && *self.replicas == *self.old.replicas();
            if !same && self.rules.metadata_version.directory_assignment() {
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
        if differ(&self.removing, self.old.removing()) {
            record.removing_replicas = Some(self.removing.to_vec());
        }
        if differ(&self.adding, self.old.adding()) {
            record.adding_replicas = Some(self.adding.to_vec());
        }
    }
}

/// Keeps the new directory of a replica in a later change that started from the state before: the
/// end of a reassignment lists all directories again.
pub fn keep_directory(record: &mut PartitionChangeRecord, broker: i32, directory: Uuid) {
    let replicas = record.replicas.iter().flatten();
    let mut places = replicas.zip(record.directories.iter_mut().flatten());
    if let Some((_, place)) = places.find(|(id, _)| **id == broker) {
        *place = directory;
    }
}

/// For lists that are mostly empty. `!=` calls `memcmp`, which on some processors is slow for the
/// unmapped address of an empty list.
fn differ(new: &[i32], old: &[i32]) -> bool {
    !new.iter().eq(old)
}

fn contains_all(set: &[i32], wanted: &[i32]) -> bool {
    wanted.iter().all(|id| set.contains(id))
}

fn is_empty(record: &PartitionChangeRecord) -> bool {
    let unchanged = PartitionChangeRecord {
        topic_id: record.topic_id,
        partition_id: record.partition_id,
        ..PartitionChangeRecord::default()
    };
    *record == unchanged
}
