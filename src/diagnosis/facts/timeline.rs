//! The history of brokers, partitions and ACLs, from which the checks tell when and why a problem
//! began. It is built from the records of the metadata log, and its size is limited.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kraftd_core::controller::partitions::partition_change::{
    NO_LEADER, NO_LEADER_CHANGE, RECOVERED, RECOVERING,
};
use kraftd_core::image::configs;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::comparison::Comparison;
use kraftd_core::records::rescue::Rescue;
use kraftd_core::records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, Record, RoutineChange, VersionedRecord,
};
use kraftd_core::types::ids::is_reserved;
use kraftd_core::types::{Epoch, NodeId, Offset, Timestamp, Uuid};
use smallvec::SmallVec;

use super::baseline::Baseline;
use super::directories::{DirectoryChange, DirectoryHistory, DirectoryLoss};
use super::endings::ComparisonOutcomes;
use super::internal_topics::InternalTopics;
use super::isr_order::IsrOrder;
use super::producer_ids::ProducerIdBlocks;
use super::recent_map::{GENERATION_CAPACITY, RecentMap};
use super::since::Since;

/// The most entries in each of the timeline's maps that are keyed by broker id or topic id.
const ENTRIES_MAX: usize = GENERATION_CAPACITY;
/// The most events, and the most ISR exits, that are kept for one broker.
const EVENTS_MAX: usize = 16;
/// A follower that falls behind leaves the ISRs of its partitions one by one. ISR exits within this
/// time of the first are counted as a single event.
const SAME_ISR_EXIT_WINDOW_MS: i64 = 30_000;

/// A topic id and a partition index.
pub(crate) type PartitionKey = (Uuid, i32);

/// What happened to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerEvent {
    Registered,
    Unfenced,
    BeganShutdown,
    /// The broker was fenced after a controlled shutdown.
    ShutDown,
    /// The broker was fenced while it still led partitions. That means that its heartbeats had
    /// stopped, because a controlled shutdown moves the leaders first.
    FellSilent,
    /// The broker was fenced while it led no partition. The cause is unknown, because in that case
    /// a shutdown and a session timeout produce the same records.
    Fenced,
    LostDirectory,
    Unregistered,
}

impl BrokerEvent {
    /// The words that follow "broker 3" in a sentence about this event.
    pub const fn verb_phrase(self) -> &'static str {
        match self {
            Self::Registered => "started",
            Self::Unfenced => "became active",
            Self::BeganShutdown => "began to shut down",
            Self::ShutDown => "was shut down",
            Self::FellSilent => "stopped responding",
            Self::Fenced => "was fenced",
            Self::LostDirectory => "lost a log directory",
            Self::Unregistered => "was unregistered",
        }
    }
}

/// The recent history of a broker, oldest first.
#[derive(Clone, Debug, Default)]
pub struct BrokerEventHistory {
    pub events: VecDeque<(Timestamp, BrokerEvent)>,
    /// Each time that the broker fell out of sync since its latest registration, with the partition
    /// whose ISR it left first.
    pub isr_exits: VecDeque<(Timestamp, PartitionKey)>,
    directories: DirectoryHistory,
}

#[derive(Clone, Debug, Default)]
struct PartitionHistory {
    isr_order: IsrOrder,
    /// The sizes through which the ISR has shrunk, each with its start time. The largest size is
    /// first, and the current size is last.
    isr_sizes: SmallVec<IsrSize, 1>,
    unusual_states: Option<Box<UnusualStates>>,
}

/// Since when the ISR of a partition has had at most `size` members.
#[derive(Clone, Copy, Debug)]
struct IsrSize {
    size: u16,
    /// If false, the ISR may have been this small before `time`. This field and `time` are not
    /// combined into a [`Since`], because its padding would take more memory.
    is_exact: bool,
    time: Timestamp,
}

/// The rare states of a partition. `offline_since` and `reassigning_since` have the time at which
/// the state began.
#[derive(Clone, Debug, Default)]
struct UnusualStates {
    offline_since: Option<Timestamp>,
    reassigning_since: Option<Timestamp>,
    /// The eligible leader replicas, while the partition recovers from an unclean election.
    elr_while_recovering: Option<Vec<i32>>,
}

impl PartitionHistory {
    fn isr(&self) -> &[i32] {
        let size = self
            .isr_sizes
            .last()
            .map_or(0, |present| present.size.into());
        &self.isr_order.brokers()[..size]
    }

    /// Tracks the partition's leader recovery state, and returns whether `change` is an unclean
    /// election. The record itself shows an unclean election only by a change to RECOVERING, so a
    /// second unclean election during a recovery must be inferred.
    fn track_leader_recovery(&mut self, change: &PartitionChangeRecord) -> bool {
        // During a recovery, an election is unclean if the new leader was neither in the ISR nor an
        // eligible leader replica.
        let eligible_replicas = self
            .unusual_states
            .as_mut()
            .and_then(|states| states.elr_while_recovering.take());
        let is_ineligible_leader = eligible_replicas.as_ref().is_some_and(|eligible_replicas| {
            !eligible_replicas.contains(&change.leader) && !self.isr().contains(&change.leader)
        });

        let eligible_replicas = match change.leader_recovery_state {
            RECOVERED => return false,
            RECOVERING => Some(Vec::new()),
            _ => eligible_replicas,
        };
        if let Some(previous_eligible_replicas) = eligible_replicas {
            self.unusual_states
                .get_or_insert_default()
                .elr_while_recovering = change
                .eligible_leader_replicas
                .clone()
                .or(Some(previous_eligible_replicas));
        }
        change.leader >= 0 && (change.leader_recovery_state == RECOVERING || is_ineligible_leader)
    }

    /// Records a new ISR. If `has_full_history` is true, no earlier ISR change of the partition was
    /// missed, so `time` is exact even for the first recorded size.
    fn set_isr(&mut self, isr: &[i32], time: Timestamp, has_full_history: bool) {
        let size = u16::try_from(isr.len()).unwrap_or(u16::MAX);
        let larger_size_count = self
            .isr_sizes
            .partition_point(|earlier_entry| earlier_entry.size > size);

        let entry = match self.isr_sizes.get(larger_size_count) {
            // The ISR has grown or kept its size. So it has had at most `size` members since the
            // earlier entry's time.
            Some(&earlier_entry) => IsrSize {
                size,
                ..earlier_entry
            },
            None => IsrSize {
                size,
                is_exact: has_full_history || !self.isr_sizes.is_empty(),
                time,
            },
        };
        self.isr_sizes.truncate(larger_size_count);
        self.isr_sizes.push(entry);
        self.isr_order.set_isr(isr);
    }
}

/// The history of brokers, partitions and ACLs: when each of them entered its current state.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The offset and the time of the record from which the history is contiguous.
    start: Option<(Offset, Timestamp)>,
    end: Offset,
    brokers: BTreeMap<NodeId, BrokerEventHistory>,
    /// The history of the partitions, which takes up to 25 MB. A clone of the timeline shares it
    /// until a partition changes.
    partitions: Arc<RecentMap<PartitionKey, PartitionHistory>>,
    /// The time of the last change of `min.insync.replicas`, by topic name. A change of the
    /// broker-level config is stored under the empty name.
    min_isr_change_times: RecentMap<String, Timestamp>,
    /// The time at which each ACL was added, by its id.
    acl_creation_times: RecentMap<Uuid, Timestamp>,
    /// The last unclean election of each topic, with its partition.
    pub(crate) unclean_elections: BTreeMap<Uuid, (Timestamp, i32)>,
    /// For each topic, the last election in which kraftd chose a more complete replica than Kafka
    /// would have elected. Such an election is not also in `unclean_elections`.
    pub(crate) rescues: BTreeMap<Uuid, (Timestamp, Rescue)>,
    /// For each topic, the last time that the only replica of an offline partition got a new
    /// directory id.
    pub(crate) directory_changes: BTreeMap<Uuid, (Timestamp, DirectoryChange)>,
    /// The results of comparing replica logs before elections. A comparison is omitted if its
    /// election is in `rescues` and cannot have lost messages.
    pub(crate) comparison_outcomes: ComparisonOutcomes,
    pub producer_id_blocks: ProducerIdBlocks,
    /// Set if the previous record has announced that kraftd elects a more complete replica than
    /// Kafka would elect.
    announced_rescue: Option<Rescue>,
    /// Set if the previous record has the result of comparing replica logs for the election that
    /// follows it.
    announced_comparison: Option<Comparison>,
    internal_topics: InternalTopics,
    /// The state from a snapshot, which is read on demand; see [`Self::wanted_baseline_offset`].
    baseline: Option<Baseline>,
    /// The time of the last change of a partition's leader. It is cleared by the next record that
    /// is not a PartitionChangeRecord.
    leader_changed_at: Option<Timestamp>,
    /// The current leader epoch of the quorum, and the time at which that epoch began.
    last_quorum_election: Option<(Epoch, Timestamp)>,
}

/// Appends an item, and drops the oldest item if the list already has `EVENTS_MAX` items.
fn push_bounded<T>(list: &mut VecDeque<T>, item: T) {
    if list.len() == EVENTS_MAX {
        list.pop_front();
    }
    list.push_back(item);
}

impl Timeline {
    /// Adds the batch's records with offsets below `until`. A record that cannot be decoded is
    /// skipped, which restarts the history at the next record.
    pub fn add_batch(&mut self, batch: &Batch, until: Offset) {
        let time = batch.max_timestamp();
        if batch.is_control() {
            self.advance(batch.base_offset(), batch.end_offset(), time);
            self.note_quorum_election(batch.epoch(), time);
            return;
        }

        for (offset, decoded) in batch
            .metadata_records()
            .take_while(|(offset, _)| *offset < until)
        {
            if let Ok(decoded) = decoded {
                self.add(&decoded.record, offset, time);
            }
        }
    }

    /// A timeline with only the events that may have lost data. Unlike the other entries, they stay
    /// true whatever records follow.
    #[must_use]
    pub fn only_losses(&self) -> Self {
        Self {
            unclean_elections: self.unclean_elections.clone(),
            rescues: self.rescues.clone(),
            directory_changes: self.directory_changes.clone(),
            comparison_outcomes: self.comparison_outcomes.clone(),
            internal_topics: self.internal_topics.clone(),
            baseline: self.baseline.clone(),
            ..Self::default()
        }
    }

    /// A faster [`Self::add_batch`] for old records, which newer records have mostly superseded. On
    /// an ordinary ISR or leader change, it drops the partition's history instead of updating it,
    /// which is many times faster. Broker events, outages, unclean elections and all other events
    /// are still recorded.
    pub fn skim_batch(&mut self, batch: &Batch) {
        let time = batch.max_timestamp();
        batch.records().visit_values(|offset, value| {
            if let Some(change) = RoutineChange::read(value)
                && self.can_skip(change)
            {
                self.skip_routine_change(change, offset, time);
            } else if let Ok(decoded) = VersionedRecord::decode(value) {
                self.add(&decoded.record, offset, time);
            }
        });
    }

    /// Whether an ordinary ISR or leader change can be skipped. It cannot be skipped if the
    /// partition has been offline, reassigning or recovering, or if the previous record has
    /// announced an election.
    fn can_skip(&self, change: RoutineChange) -> bool {
        let history = self.partitions.get(&(change.topic_id, change.partition_id));
        let is_announced = self.announced_rescue.is_some() || self.announced_comparison.is_some();
        !is_announced && history.is_none_or(|history| history.unusual_states.is_none())
    }

    fn skip_routine_change(&mut self, change: RoutineChange, offset: Offset, time: Timestamp) {
        self.advance(offset, offset.next(), time);
        let key = (change.topic_id, change.partition_id);
        Arc::make_mut(&mut self.partitions).forget(&key, time);

        let has_new_leader = change.has_new_leader || self.leader_changed_at == Some(time);
        self.leader_changed_at = has_new_leader.then_some(time);
    }

    /// Notes the election of a quorum leader if `epoch` is new. Each epoch begins with a control
    /// batch.
    pub(crate) fn note_quorum_election(&mut self, epoch: Epoch, time: Timestamp) {
        if self
            .last_quorum_election
            .is_none_or(|(last_epoch, _)| last_epoch != epoch)
        {
            self.last_quorum_election = Some((epoch, time));
        }
    }

    /// Whether the quorum has elected a leader since the last event of this broker.
    pub(crate) fn has_election_since_last_event(&self, broker: NodeId) -> bool {
        let Some((_, elected_at)) = self.last_quorum_election else {
            return false;
        };
        let last_event = self
            .broker(broker)
            .and_then(|history| history.events.back());
        last_event.is_none_or(|(time, _)| *time < elected_at)
    }

    /// Adds the next record. If `offset` does not follow the previous record's offset, the history
    /// restarts at this record.
    pub fn add(&mut self, record: &Record, offset: Offset, time: Timestamp) {
        self.advance(offset, offset.next(), time);

        // What the previous record has left behind (a leader change, or details of a coming
        // election) applies only to this record, so take it out of `self`.
        let follows_leader_change = self.leader_changed_at.take() == Some(time);
        let rescue = std::mem::replace(&mut self.announced_rescue, Rescue::of(record));
        let comparison = std::mem::replace(&mut self.announced_comparison, Comparison::of(record));

        match record {
            Record::PartitionChange(change) => {
                let has_new_leader = follows_leader_change || change.leader != NO_LEADER_CHANGE;
                self.leader_changed_at = has_new_leader.then_some(time);

                // Call this before `change_partition`: it needs the time at which the partition
                // went offline, and this same record may clear that time.
                self.note_directory_change(change, time);
                if let Some(comparison) = comparison
                    && comparison.announces(change.topic_id, change.partition_id, change.leader)
                    && (rescue.is_none() || comparison.doubt().is_some())
                {
                    self.comparison_outcomes.add(comparison, time);
                }
                self.change_partition(change, time, rescue);
            }
            Record::Partition(partition) if partition.isr.len() < partition.replicas.len() => {
                let key = (partition.topic_id, partition.partition_id);
                let history = Arc::make_mut(&mut self.partitions).entry(key, time);
                history.set_isr(&partition.isr, time, true);
            }
            Record::Topic(topic) => {
                self.internal_topics
                    .note_creation(&topic.name, topic.topic_id, time)
            }
            Record::RemoveTopic(removal) => {
                self.comparison_outcomes.forget_topic(removal.topic_id);
                let is_known_topic = self.internal_topics.note_deletion(removal.topic_id, time);
                if !is_known_topic && !self.starts_at_offset_zero() {
                    self.internal_topics.note_unknown_topic_deletion(offset);
                }
            }
            Record::RegisterBroker(registration) => {
                let starts_at_offset_zero = self.starts_at_offset_zero();
                let directories = &mut self.broker_mut(NodeId(registration.broker_id)).directories;
                if starts_at_offset_zero {
                    directories.begin_at_log_start();
                }
                directories.register(&registration.log_dirs, offset, time);
                self.note_event(
                    NodeId(registration.broker_id),
                    time,
                    BrokerEvent::Registered,
                );
            }
            Record::ProducerIds(block) => self.producer_id_blocks.add(time, block),
            Record::UnregisterBroker(unregistration) => {
                let directories = &mut self
                    .broker_mut(NodeId(unregistration.broker_id))
                    .directories;
                directories.note_unregistration();
                self.note_event(
                    NodeId(unregistration.broker_id),
                    time,
                    BrokerEvent::Unregistered,
                );
            }
            Record::FenceBroker(fencing) => {
                self.note_event(NodeId(fencing.id), time, BrokerEvent::Fenced)
            }
            Record::UnfenceBroker(unfencing) => {
                self.note_event(NodeId(unfencing.id), time, BrokerEvent::Unfenced)
            }
            Record::BrokerRegistrationChange(change) => {
                self.change_broker(change, time, follows_leader_change)
            }
            Record::Config(config) if config.name == MIN_ISR => {
                let topic =
                    (config.resource_type == configs::TOPIC).then(|| config.resource_name.clone());
                *self
                    .min_isr_change_times
                    .entry(topic.unwrap_or_default(), time) = time;
            }
            Record::AccessControlEntry(acl) => *self.acl_creation_times.entry(acl.id, time) = time,
            _ => {}
        }
    }

    fn starts_at_offset_zero(&self) -> bool {
        self.start
            .is_some_and(|(first_offset, _)| first_offset == Offset::ZERO)
    }

    /// Extends the history by the offsets from `first_offset` to `end`. If they do not continue the
    /// previous offsets, the history restarts, and only the creation times of the ACLs are kept.
    fn advance(&mut self, first_offset: Offset, end: Offset, time: Timestamp) {
        if self.start.is_none() || first_offset != self.end {
            *self = Self {
                start: Some((first_offset, time)),
                acl_creation_times: std::mem::take(&mut self.acl_creation_times),
                ..Self::default()
            };
        }
        self.end = end;
    }

    fn note_event(&mut self, broker: NodeId, time: Timestamp, event: BrokerEvent) {
        let history = self.broker_mut(broker);
        if event == BrokerEvent::Registered {
            history.isr_exits.clear();
        }
        push_bounded(&mut history.events, (time, event));
    }

    fn broker_mut(&mut self, id: NodeId) -> &mut BrokerEventHistory {
        if self.brokers.len() >= ENTRIES_MAX && !self.brokers.contains_key(&id) {
            self.brokers.pop_first();
        }
        self.brokers.entry(id).or_default()
    }

    /// Records the broker events in a BrokerRegistrationChangeRecord. `follows_leader_change` says
    /// that the preceding records have changed partition leaders. If the broker is fenced here,
    /// that shows that it was still leading partitions.
    fn change_broker(
        &mut self,
        change: &BrokerRegistrationChangeRecord,
        time: Timestamp,
        follows_leader_change: bool,
    ) {
        let id = NodeId(change.broker_id);
        if !change.log_dirs.is_empty() {
            self.broker_mut(id).directories.note_failed_directory();
            self.note_event(id, time, BrokerEvent::LostDirectory);
        }
        if change.in_controlled_shutdown == 1 {
            self.note_event(id, time, BrokerEvent::BeganShutdown);
        }

        // In the record, `fenced` is 1 for a fencing, -1 for an unfencing, and 0 for no change.
        let event = match (change.fenced, self.last_state_event(id)) {
            (1, Some((_, BrokerEvent::BeganShutdown))) => BrokerEvent::ShutDown,
            // The Java controller fences a broker that has shut down a second time when its session
            // expires. That is not a new event.
            (1, Some((_, BrokerEvent::ShutDown))) => return,
            (1, _) if follows_leader_change => BrokerEvent::FellSilent,
            (1, _) => BrokerEvent::Fenced,
            (-1, _) => BrokerEvent::Unfenced,
            _ => return,
        };
        self.note_event(id, time, event);
    }

    /// Updates a partition's history from a PartitionChangeRecord: its elections, whether it is
    /// offline or being reassigned, and its ISR.
    fn change_partition(
        &mut self,
        change: &PartitionChangeRecord,
        time: Timestamp,
        announced_rescue: Option<Rescue>,
    ) {
        let key = (change.topic_id, change.partition_id);
        let has_full_history =
            self.starts_at_offset_zero() && self.partitions.forgotten_until.is_none();
        let history = Arc::make_mut(&mut self.partitions).entry(key, time);

        // If kraftd has elected a more complete replica than Kafka would (a `Rescue`), the election
        // is not listed as unclean, even if its record looks unclean.
        let is_unclean = history.track_leader_recovery(change);
        if let Some(rescue) = announced_rescue
            && rescue.announces(change.topic_id, change.partition_id, change.leader)
        {
            self.rescues.insert(change.topic_id, (time, rescue));
            if self.rescues.len() > ENTRIES_MAX {
                self.rescues.pop_first();
            }
        } else if is_unclean {
            self.unclean_elections
                .insert(change.topic_id, (time, change.partition_id));
            if self.unclean_elections.len() > ENTRIES_MAX {
                self.unclean_elections.pop_first();
            }
        }

        if change.leader == NO_LEADER {
            let states = history.unusual_states.get_or_insert_default();
            states.offline_since.get_or_insert(time);
        } else if change.leader != NO_LEADER_CHANGE
            && let Some(states) = &mut history.unusual_states
        {
            states.offline_since = None;
        }

        let reassignment_lists = [&change.adding_replicas, &change.removing_replicas];
        if reassignment_lists.iter().any(|list| list.is_some()) {
            let is_reassigning = reassignment_lists
                .into_iter()
                .flatten()
                .any(|list| !list.is_empty());
            history
                .unusual_states
                .get_or_insert_default()
                .reassigning_since = is_reassigning.then_some(time);
        }

        let old_isr = SmallVec::<i32, 4>::from(history.isr());
        if let Some(replicas) = &change.replicas {
            history
                .isr_order
                .retain(|id| old_isr.contains(id) || replicas.contains(id));
        }
        let Some(isr) = &change.isr else { return };
        history.set_isr(isr, time, has_full_history);

        // A change of the replica list comes from a reassignment. Replicas that it removes from the
        // ISR have not fallen behind, so their exits are not recorded.
        if change.replicas.is_none() {
            for broker in old_isr.into_iter().filter(|id| !isr.contains(id)) {
                self.note_isr_exit(NodeId(broker), key, time);
            }
        }
    }

    /// Records that a broker has left the ISR of a partition. The exit is ignored if the broker has
    /// just left another partition's ISR, because both exits then count as one event.
    fn note_isr_exit(&mut self, broker: NodeId, key: PartitionKey, time: Timestamp) {
        let exits = &mut self.broker_mut(broker).isr_exits;

        // Leaving the same partition's ISR again is always a new event, because the broker must
        // have caught up in between.
        let is_new_exit = exits.back().is_none_or(|&(last_time, last_key)| {
            last_key == key || time.0.saturating_sub(last_time.0) > SAME_ISR_EXIT_WINDOW_MS
        });
        if is_new_exit {
            push_bounded(exits, (time, key));
        }
    }

    /// Notes if the only replica of an offline partition gets a new directory id. That can mean
    /// data loss: a broker that has lost a log directory recreates its replicas empty in another
    /// directory, and reports that directory's id.
    fn note_directory_change(&mut self, change: &PartitionChangeRecord, time: Timestamp) {
        let Some(&[directory]) = change.directories.as_deref() else {
            return;
        };
        if change.replicas.is_some() || is_reserved(directory) {
            return;
        }

        let outage_start = self.offline_since((change.topic_id, change.partition_id));
        if let Some(outage_start) = outage_start
            && outage_start.is_exact
            && self.directory_changes.len() < ENTRIES_MAX
        {
            let directory_change = DirectoryChange {
                partition: change.partition_id,
                offline_since: outage_start.time,
                time,
            };
            self.directory_changes
                .insert(change.topic_id, (time, directory_change));
        }
    }

    /// How certain it is that `broker` lost a log directory in the outage during which `change`
    /// happened. `None` if nothing suggests a loss.
    pub(crate) fn directory_loss(
        &self,
        broker: NodeId,
        change: DirectoryChange,
    ) -> Option<DirectoryLoss> {
        let directories = &self.brokers.get(&broker)?.directories;
        directories.loss_in_outage(broker.0, change, self.baseline.as_ref())
    }

    /// When the internal topic `name` was last deleted. If a deletion is only suspected, the result
    /// is marked as inexact and has the time at which the topic was created again.
    pub(crate) fn internal_topic_deletion(&self, name: &str) -> Option<Since> {
        self.internal_topics
            .last_deletion(name, self.baseline.as_ref())
    }

    /// When the internal topic `name` was created. `None` if its creation was not seen, or if it
    /// was or may have been deleted.
    pub(crate) fn internal_topic_creation(&self, name: &str) -> Option<Timestamp> {
        self.internal_topics
            .first_creation(name, self.baseline.as_ref())
    }

    /// If a snapshot is needed to decide whether a log directory or an internal topic was lost,
    /// returns the lowest end offset that the snapshot may have.
    ///
    /// The caller should read the oldest such snapshot, because a snapshot is evidence only about
    /// the records after it. Reading a snapshot is expensive, so this returns `None` unless a loss
    /// is suspected.
    pub fn wanted_baseline_offset(&self) -> Option<Offset> {
        let suspects_loss =
            !self.directory_changes.is_empty() || self.internal_topics.has_suspected_deletion();
        if !suspects_loss || self.starts_at_offset_zero() || self.baseline.is_some() {
            return None;
        }
        self.start.map(|(offset, _)| offset)
    }

    /// Provides the snapshot that [`Self::wanted_baseline_offset`] has asked for.
    pub fn set_baseline(&mut self, baseline: Baseline) {
        self.baseline = Some(baseline);
    }

    /// The offset and the time of the record from which the history is contiguous.
    pub const fn start(&self) -> Option<(Offset, Timestamp)> {
        self.start
    }

    /// The end offset of the records that were added, exclusive.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// The time of the history's first record, marked as inexact. It is the start time to report
    /// for a state that began before that record.
    pub fn since_history_start(&self) -> Option<Since> {
        self.start.map(|(_, time)| Since::at_least(time))
    }

    pub fn acl_added_at(&self, id: Uuid) -> Option<Timestamp> {
        self.acl_creation_times.get(&id).copied()
    }

    pub fn broker(&self, id: NodeId) -> Option<&BrokerEventHistory> {
        self.brokers.get(&id)
    }

    /// The last event that changed whether the broker is registered, fenced or shutting down.
    pub fn last_state_event(&self, id: NodeId) -> Option<(Timestamp, BrokerEvent)> {
        let mut events = self.broker(id)?.events.iter().copied();
        events.rfind(|(_, event)| *event != BrokerEvent::LostDirectory)
    }

    /// When a state of the partition began, as `find_start` reads it from the partition's history.
    /// If that gives nothing, the state began before the retained history, so the start of the
    /// retained history is returned as an inexact time.
    fn partition_state_since(
        &self,
        key: PartitionKey,
        find_start: impl FnOnce(&PartitionHistory) -> Option<Since>,
    ) -> Option<Since> {
        let recorded_start = self.partitions.get(&key).and_then(find_start);
        let retention_start = self.partitions.forgotten_until.map(Since::at_least);
        recorded_start
            .or(retention_start)
            .or_else(|| self.since_history_start())
    }

    /// The order in which the replicas of a partition have left its ISR, as far as the history
    /// shows it.
    pub(crate) fn isr_exit_order(&self, key: PartitionKey) -> Option<&IsrOrder> {
        self.partitions.get(&key).map(|history| &history.isr_order)
    }

    /// The last election in the topic whose leader may have lacked committed messages.
    pub(crate) fn last_lossy_election(&self, topic_id: Uuid) -> Option<Timestamp> {
        let unclean_election_time = self.unclean_elections.get(&topic_id).map(|(time, _)| *time);
        let rescue_time = self.rescues.get(&topic_id).map(|(time, _)| *time);
        unclean_election_time
            .max(rescue_time)
            .max(self.comparison_outcomes.last_possible_loss_time(topic_id))
    }

    /// Since when a partition has been offline. Call this only for a partition that is offline now.
    pub fn offline_since(&self, key: PartitionKey) -> Option<Since> {
        self.partition_state_since(key, |history| {
            let states = history.unusual_states.as_ref()?;
            states.offline_since.map(Since::exactly)
        })
    }

    /// Since when a partition has been in a reassignment. Call this only for a partition that is
    /// being reassigned now.
    pub fn reassigning_since(&self, key: PartitionKey) -> Option<Since> {
        self.partition_state_since(key, |history| {
            let states = history.unusual_states.as_ref()?;
            states.reassigning_since.map(Since::exactly)
        })
    }

    /// Since when a partition has had fewer than `size` replicas in its ISR. Call this only for a
    /// partition whose ISR is that small now.
    pub fn isr_below_since(&self, key: PartitionKey, size: usize) -> Option<Since> {
        self.partition_state_since(key, |history| {
            let entry = history
                .isr_sizes
                .iter()
                .find(|entry| usize::from(entry.size) < size)?;
            Some(Since {
                time: entry.time,
                is_exact: entry.is_exact,
            })
        })
    }

    /// When `min.insync.replicas` was last changed, either for this topic or at the broker level.
    pub fn min_isr_changed_at(&self, topic: &str) -> Option<Timestamp> {
        let times =
            [topic, ""].map(|name| self.min_isr_change_times.get(&name.to_owned()).copied());
        times.into_iter().flatten().max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_during_a_recovery_is_unclean_unless_the_leader_was_eligible() {
        let mut timeline = Timeline::default();
        let steps = [
            (1, 1, None, 0),
            (-1, -1, Some(1), 0),
            (1, -1, None, 0),
            (-1, -1, None, 0),
            (1, -1, None, 4),
        ];
        for (at, (leader, leader_recovery_state, eligible, last)) in (0..).zip(steps) {
            let change = PartitionChangeRecord {
                partition_id: 0,
                leader,
                leader_recovery_state,
                isr: Some(Vec::from_iter((leader >= 0).then_some(leader))),
                eligible_leader_replicas: Some(Vec::from_iter(eligible)),
                ..Default::default()
            };
            timeline.add(&change.into(), Offset(at), Timestamp(at));
            assert!(
                timeline
                    .unclean_elections
                    .values()
                    .eq([&(Timestamp(last), 0)]),
                "{at}"
            );
        }
    }

    #[test]
    fn skimming_keeps_outages_and_events_and_says_what_it_forgets() {
        use kraftd_core::records::batch::BatchBuilder;

        let change = |partition_id, leader, isr: &[i32]| {
            Record::from(PartitionChangeRecord {
                partition_id,
                leader,
                isr: Some(isr.to_vec()),
                ..Default::default()
            })
        };
        let fencing = BrokerRegistrationChangeRecord {
            broker_id: 1,
            fenced: 1,
            ..Default::default()
        };
        let steps = [
            vec![change(0, NO_LEADER, &[]), change(1, NO_LEADER, &[])],
            vec![change(1, 2, &[2]), change(2, 2, &[2]), fencing.into()],
            vec![change(1, NO_LEADER, &[])],
        ];

        let mut timeline = Timeline::default();
        for (time, records) in (1..).map(Timestamp).zip(steps) {
            let mut batch = BatchBuilder::data(timeline.end(), Epoch(1), time);
            for record in records {
                batch.push_record(&record.at(0)).unwrap();
            }
            timeline.skim_batch(&batch.build());
        }

        let key = |index| (Uuid::nil(), index);
        let exactly = |ms| Some(Since::exactly(Timestamp(ms)));
        assert_eq!(timeline.end(), Offset(6));
        assert_eq!(timeline.offline_since(key(0)), exactly(1));
        assert_eq!(timeline.offline_since(key(1)), exactly(3));
        let forgotten = Since::at_least(Timestamp(2));
        assert_eq!(timeline.isr_below_since(key(2), 3), Some(forgotten));
        let event = (Timestamp(2), BrokerEvent::FellSilent);
        assert_eq!(timeline.last_state_event(NodeId(1)), Some(event));
    }
}
