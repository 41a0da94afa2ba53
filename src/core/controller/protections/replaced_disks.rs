//! Keeps a replica on a replaced disk from becoming the leader and erasing the other replicas.
//!
//! A broker recreates the replicas of a lost log directory, and *reports* their new directory with
//! AssignReplicasToDirs. Kafka then elects the empty replica, and the others truncate their logs.
//! So while a partition has no leader, kraftd refuses that report if another replica has kept its
//! directory since the last leader. The replica stays offline: it is *on hold*. A topic that allows
//! unclean elections has chosen availability, and gets the replica that Kafka would elect.
//!
//! A report can also be *premature*. A new process that waits for the end of the old one's session
//! reports its directories already, with the old broker epoch from the metadata. Its registration
//! would then put the replicas online without a check, so such a report waits for the registration.
//! As in Kafka, its replicas leave their ISRs at once. A report also waits while the leader seems
//! dead: the empty replica would count as one that this leader has filled.
//!
//! A broker repeats a refused report only after up to 10 s. So the controller remembers the report,
//! writes it when the hold ends, and then elects a leader.

use std::collections::{BTreeMap, BTreeSet};

use super::log_comparison::gate::DeferredElection;
use super::{BrokerList, DecisionDraft, ProtectionPolicy};
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::partitions::partition_change::PartitionChangeBuilder;
use crate::controller::partitions::rules::ElectionRules;
use crate::image::{Broker, FoundPartition, Image, Partition, PartitionKey, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::ids::{DIR_MIGRATING, DIR_UNASSIGNED, is_reserved};
use crate::types::{BrokerEpoch, Instant, NodeId, Uuid};

/// The interval between two checks of the pending directory assignments, once a check has changed
/// nothing.
const ASSIGNMENT_RECHECK_INTERVAL_MS: u64 = 100;

/// Why the controller refuses to assign a replica to a log directory (AssignReplicasToDirs).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum DirectoryRefusal {
    /// The replica could be elected, and erase the data that another replica has kept.
    CouldErase,
    /// The broker process that sent the assignment may not be registered yet, or the partition's
    /// leader seems dead.
    Premature,
    /// The assignment comes from a second process with the id of a running broker.
    Foreign,
}

/// Decides, from the current metadata and broker sessions, whether an AssignReplicasToDirs entry
/// could let an empty replica on a replaced disk become the leader.
pub(in crate::controller) struct ReplacedDiskRule<'a> {
    rules: ElectionRules<'a>,
    election_configs: ElectionConfigs,
    /// The brokers whose registered processes may have ended, to judge by their sessions.
    absent_brokers: BTreeSet<i32>,
    /// The brokers whose new directories the operator has declared to be complete copies.
    trusted_brokers: BrokerList<'a>,
}

impl<'a> ReplacedDiskRule<'a> {
    pub(in crate::controller) fn new(view: &View<'a>, sessions: &Sessions) -> Self {
        Self {
            absent_brokers: sessions.possibly_stopped_brokers(view).collect(),
            rules: ElectionRules::new(ProtectionPolicy::of(view)),
            election_configs: ElectionConfigs::new(view),
            trusted_brokers: ProtectionPolicy::of(view).trusted_disks(),
        }
    }

    /// Whether the replica of `broker` is kept from leading on a replaced disk: the partition has
    /// other replicas, the broker's disks are not trusted, and the topic forbids unclean elections.
    fn applies_to(&self, found: FoundPartition<'_>, broker: NodeId) -> bool {
        found.state.replicas().len() > 1
            && !self.trusted_brokers.contains(broker.0)
            && !self.election_configs.allows_unclean(found.topic)
    }

    /// Why the assignment of the replica of `broker` to `directory` must be refused for now, or
    /// `None` if it can be accepted.
    fn refusal_reason(
        &self,
        found: FoundPartition<'_>,
        broker: &Broker,
        directory: Uuid,
    ) -> Option<DirectoryRefusal> {
        let image = self.rules.image;
        let partition = found.state;
        let leader = partition.leader();
        let comes_online = self.brings_replica_online(partition, broker, directory);

        let may_have_data = |id: &i32| {
            (image.has_online_replica(partition, *id) && !image.is_blank(found, *id))
                || self.trusted_brokers.contains(*id)
        };
        let could_erase =
            comes_online && leader < 0 && partition.replicas().iter().any(may_have_data);

        // A restarted broker that has not registered yet names a directory that is not registered.
        // Or, if it lacks one of several disks, it recreates the replicas of that disk in the
        // remaining directories.
        let is_unregistered = !is_reserved(directory) && !broker.has_online_dir(directory);
        let is_move = !is_reserved(directory)
            && partition
                .directory_of(broker.id.0)
                .is_some_and(|old| old != directory && broker.directories.contains(&old));
        let may_be_from_new_process =
            (is_unregistered || is_move) && self.absent_brokers.contains(&broker.id.0);
        let has_dead_leader = comes_online && self.absent_brokers.contains(&leader);

        let reason = if could_erase {
            DirectoryRefusal::CouldErase
        } else if may_be_from_new_process || has_dead_leader {
            DirectoryRefusal::Premature
        } else {
            return None;
        };
        self.applies_to(found, broker.id).then_some(reason)
    }

    /// If a broker registers none of its `previous` directories, returns the records that assign
    /// its replicas without a directory id to one of those. They would otherwise count as online.
    pub(in crate::controller) fn pin_replicas_to_old_directory(
        &self,
        previous: &'a Broker,
        new_directories: &[Uuid],
    ) -> impl Iterator<Item = VersionedRecord> {
        let keeps_a_directory = new_directories
            .iter()
            .any(|directory| previous.directories.contains(directory));
        let old_directory = if keeps_a_directory {
            None
        } else {
            previous.directories.first()
        };

        old_directory.into_iter().flat_map(move |old_directory| {
            self.rules
                .image
                .partitions_in_directories_from(
                    previous.id,
                    &[DIR_MIGRATING, DIR_UNASSIGNED],
                    ScanPosition::default(),
                )
                .filter(|(_, found)| self.applies_to(*found, previous.id))
                .filter_map(|(_, found)| self.assignment_record(found, previous.id, *old_directory))
        })
    }

    /// Starts a log comparison if Kafka would elect the replica of `broker` that we keep offline
    /// for its replaced disk, because the new disk may be a complete copy.
    fn start_comparison(
        &self,
        found: FoundPartition<'a>,
        broker: &Broker,
        draft: &mut DecisionDraft<'_>,
    ) {
        let may_lead = |id| id == broker.id.0 && broker.is_active();
        let choice = self.new_change(found).may_lead(&may_lead).leader_choice();
        let can_compare = draft
            .gate
            .as_ref()
            .is_some_and(|gate| gate.can_compare(found));
        if can_compare && let Some(choice) = choice {
            draft.deferred.push(DeferredElection::new(found, choice));
        }
    }

    fn new_change(&self, found: FoundPartition<'a>) -> PartitionChangeBuilder<'a> {
        let min_isr = self.election_configs.of_topic(found.topic).min_isr;
        PartitionChangeBuilder::new(self.rules, found, min_isr)
    }

    /// The record that assigns the replica of `broker` to `directory`, unless nothing changes.
    fn assignment_record(
        &self,
        found: FoundPartition<'a>,
        broker: NodeId,
        directory: Uuid,
    ) -> Option<VersionedRecord> {
        self.new_change(found)
            .directory(broker.0, directory)
            .assignment_record()
    }

    /// Whether the replica of `broker` is offline now, and would be online in `directory`.
    fn brings_replica_online(
        &self,
        partition: Partition<'_>,
        broker: &Broker,
        directory: Uuid,
    ) -> bool {
        partition.replicas().contains(&broker.id.0)
            && !self.rules.image.has_online_replica(partition, broker.id.0)
            && broker.directories.contains(&directory)
    }
}

/// Identifies the replica of one partition on one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ReplicaKey {
    partition: PartitionKey,
    broker: NodeId,
}

impl ReplicaKey {
    /// The partition and the broker, or `None` if either no longer exists.
    fn resolve(self, image: &Image) -> Option<(FoundPartition<'_>, &Broker)> {
        image.find(self.partition).zip(image.broker(self.broker))
    }
}

/// The log directory that a broker has named for one of its replicas in AssignReplicasToDirs.
#[derive(Debug)]
struct RequestedDirectoryAssignment {
    broker_epoch: BrokerEpoch,
    directory: Uuid,
    /// Whether we have seen the broker unfenced with this directory in its registration.
    was_unfenced: bool,
}

impl RequestedDirectoryAssignment {
    fn on_broker_seen(&mut self, broker: &Broker) {
        self.was_unfenced |= !broker.fenced && broker.directories.contains(&self.directory);
    }

    /// Whether the broker process that sent this assignment has ended. The next process may have
    /// the old disk again.
    fn is_outdated(&self, broker: &Broker) -> bool {
        self.was_unfenced && broker.fenced
    }

    /// Whether the metadata still lacks this directory assignment, and the broker has not
    /// registered again since it sent it.
    fn awaits_registration(&self, found: FoundPartition<'_>, broker: &Broker) -> bool {
        let assigned = found.state.directory_of(broker.id.0);
        broker.epoch == self.broker_epoch && assigned.is_some_and(|old| old != self.directory)
    }
}

/// The AssignReplicasToDirs entries that the controller has refused for now, or has accepted for a
/// leaderless partition that still needs its election.
#[derive(Debug, Default)]
pub(in crate::controller) struct PendingDirectoryAssignments {
    reports: BTreeMap<ReplicaKey, RequestedDirectoryAssignment>,
    /// For each broker, when we last kept one of its replicas offline because of a replaced disk.
    pub(in crate::controller) last_kept_offline_at: BTreeMap<NodeId, Instant>,
    next_step_at: Instant,
    /// The replica whose pending assignment the next step checks first; `None` to start from the
    /// beginning.
    resume_at: Option<ReplicaKey>,
    /// How many pending assignments have been checked since the last one that changed something.
    checked_without_change: usize,
}

impl PendingDirectoryAssignments {
    /// When [`Self::step`] must run next.
    pub(in crate::controller) fn due(&self) -> Instant {
        if self.reports.is_empty() {
            Instant::NEVER
        } else {
            self.next_step_at
        }
    }

    /// Decides on a request to assign the replica of `broker` to `directory`, and remembers it if
    /// it must be written later or needs an election. Returns the reason for a refusal, or `None`
    /// to accept it.
    pub(in crate::controller) fn decide_assignment(
        &mut self,
        rule: &ReplacedDiskRule<'_>,
        found: FoundPartition<'_>,
        broker: &Broker,
        directory: Uuid,
    ) -> Option<DirectoryRefusal> {
        let key = ReplicaKey {
            partition: found.key(),
            broker: broker.id,
        };
        let refusal = rule.refusal_reason(found, broker, directory);

        // If all disks are trusted, the replica waits for the next unfencing or periodic election,
        // as in Kafka.
        let needs_election = found.state.leader() < 0
            && rule.brings_replica_online(found.state, broker, directory)
            && (!rule.trusted_brokers.is_wildcard() || self.reports.contains_key(&key));

        if needs_election || refusal.is_some() {
            let mut report = RequestedDirectoryAssignment {
                broker_epoch: broker.epoch,
                directory,
                was_unfenced: false,
            };
            report.on_broker_seen(broker);
            self.reports.insert(key, report);
        } else if found.state.directory_of(broker.id.0) != Some(directory) {
            self.reports.remove(&key);
        }
        refusal
    }

    /// The first partition that has a refused directory assignment, and whose leader is missing or
    /// seems dead.
    pub(super) fn first_partition_with_refused_assignment<'a>(
        &self,
        rule: &ReplacedDiskRule<'a>,
    ) -> Option<FoundPartition<'a>> {
        self.reports.iter().find_map(|(key, report)| {
            let (found, broker) = key.resolve(rule.rules.image)?;
            let is_refused = rule
                .refusal_reason(found, broker, report.directory)
                .is_some();
            let leader = found.state.leader();
            (is_refused && (leader < 0 || rule.absent_brokers.contains(&leader))).then_some(found)
        })
    }

    /// The directory in the pending assignment of the replica on broker `id`, provided that the
    /// broker has registered that directory.
    pub(in crate::controller) fn requested_directory(
        &self,
        image: &Image,
        found: FoundPartition<'_>,
        id: NodeId,
    ) -> Option<Uuid> {
        let key = ReplicaKey {
            partition: found.key(),
            broker: id,
        };
        let directory = self.reports.get(&key)?.directory;
        let is_registered = image.broker(id)?.directories.contains(&directory);
        is_registered.then_some(directory)
    }

    /// Makes a check of all pending directory assignments due at once. A broker's registration can
    /// make a refused assignment acceptable, and the unfencing that follows must find the replicas
    /// online.
    pub(in crate::controller) fn schedule_check_now(&mut self) {
        self.next_step_at = Instant::default();
        self.resume_at = None;
        self.checked_without_change = 0;
    }

    /// Records for `kraftd status` that a replica of broker `id` is kept offline because of a
    /// replaced disk. The first time for a broker, this also logs a warning.
    pub(in crate::controller) fn on_replica_kept_offline(&mut self, view: &View<'_>, id: NodeId) {
        self.last_kept_offline_at
            .retain(|id, _| view.image.broker(*id).is_some());

        let previous = self.last_kept_offline_at.insert(id, view.now.instant);
        if previous.is_none() {
            tracing::warn!(
                "Broker {id} has a new log directory for offline partitions. Its replicas are not \
                 elected while another replica still has the data; see `kraftd status`"
            );
        }
    }

    /// Checks the next batch of pending directory assignments, and writes those that are no longer
    /// refused. A later step finds the assignment in the metadata, and elects a leader if the
    /// partition has none.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        draft: &mut DecisionDraft<'_>,
    ) {
        let rule = ReplacedDiskRule::new(view, sessions);
        let mut finished = Vec::new();
        let mut held_brokers = BTreeSet::new();
        let mut last_changed_partition = None;

        let mut reports = match self.resume_at {
            Some(from) => self.reports.range_mut(from..),
            None => self.reports.range_mut(..),
        };
        for (&key, report) in reports.by_ref().take(view.settings.changes_per_step) {
            self.checked_without_change += 1;

            let replica = key.resolve(view.image);
            if let Some((_, broker)) = replica {
                report.on_broker_seen(broker);
            }
            let replica = replica.filter(|(_, broker)| !report.is_outdated(broker));

            // Each record starts from the state before this step, so a partition gets only one.
            if last_changed_partition == Some(key.partition) {
                continue;
            }

            let directory = report.directory;
            let count_before = draft.len();
            match replica {
                Some((found, broker))
                    if rule.brings_replica_online(found.state, broker, directory) =>
                {
                    // A dead broker would be elected, and then count as a replica with data.
                    let seems_dead = !broker.fenced && rule.absent_brokers.contains(&broker.id.0);
                    match rule.refusal_reason(found, broker, directory) {
                        Some(DirectoryRefusal::CouldErase) => {
                            held_brokers.insert(broker.id);
                            rule.start_comparison(found, broker, draft);
                        }
                        None if !seems_dead => {
                            draft.extend(rule.assignment_record(found, broker.id, directory));
                        }
                        _ => {}
                    }
                }
                Some((found, broker)) if report.awaits_registration(found, broker) => {}
                Some((found, _)) => {
                    finished.push(key);
                    if found.state.leader() < 0 {
                        draft.add_election(rule.new_change(found));
                    }
                }
                None => finished.push(key),
            }
            if draft.len() > count_before {
                last_changed_partition = Some(key.partition);
            }
        }
        self.resume_at = reports.next().map(|(key, _)| *key);

        // Run again without delay until all pending assignments have been checked without a change.
        if !draft.is_empty() || !finished.is_empty() {
            self.checked_without_change = 0;
        }
        let is_settled = self.checked_without_change >= self.reports.len();
        let delay_ms = if is_settled {
            ASSIGNMENT_RECHECK_INTERVAL_MS
        } else {
            0
        };
        self.next_step_at = view.now.instant.plus_ms(delay_ms);

        // An assignment that was refused as premature can come to be refused as `CouldErase`
        // without another request from the broker, and `kraftd status` must show that at once.
        for id in held_brokers {
            self.on_replica_kept_offline(view, id);
        }
        for key in finished {
            self.reports.remove(&key);
        }
    }
}
