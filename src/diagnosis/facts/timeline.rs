//! The history that findings need, from the records of the log. Its size is limited.

use std::collections::{BTreeMap, VecDeque};
use std::hash::Hash;
use std::sync::Arc;

use foldhash::quality::FixedState;
use indexmap::IndexMap;
use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
use kraftd_core::controller::partitions::partition_change::{NO_LEADER, NO_LEADER_CHANGE};
use kraftd_core::image::configs;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::comparison::Comparison;
use kraftd_core::records::rescue::Rescue;
use kraftd_core::records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, Record, RoutineChange, VersionedRecord,
};
use kraftd_core::types::ids::is_reserved;
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid};
use smallvec::SmallVec;

use super::baseline::Baseline;
use super::directories::{DirectoryChange, DirectoryHistory, DirectoryLoss};
use super::endings::Endings;
use super::internal_topics::InternalTopics;
use super::isr_order::IsrOrder;
use super::producer_ids::Blocks;
use super::since::Since;

/// A map keeps at least this many entries, and at most twice as many.
const ENTRIES_MIN: usize = 100_000;
/// Events and ISR exits of one broker.
const EVENTS_MAX: usize = 16;
/// A follower that falls behind leaves its partitions one by one within this time.
const EXIT_MS: i64 = 30_000;

/// A topic id and a partition index.
pub(crate) type PartitionKey = (Uuid, i32);

/// What happened to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerEvent {
    Registered,
    Unfenced,
    BeganShutdown,
    /// Fenced after a controlled shutdown.
    ShutDown,
    /// Fenced while it led partitions.
    FellSilent,
    /// For a broker that leads nothing, a shutdown and silence write the same records.
    Fenced,
    LostDirectory,
    Unregistered,
}

impl BrokerEvent {
    /// The words after "broker 3".
    pub const fn words(self) -> &'static str {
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

/// The recent past of a broker, oldest first.
#[derive(Clone, Debug, Default)]
pub struct BrokerPast {
    pub events: VecDeque<(Timestamp, BrokerEvent)>,
    /// Each time that it fell out of sync since its registration, with the first partition.
    pub exits: VecDeque<(Timestamp, PartitionKey)>,
    directories: DirectoryHistory,
}

#[derive(Clone, Debug, Default)]
struct PartitionPast {
    members: IsrOrder,
    /// Since when the ISR has had at most so many members, as in [`Since`]; the largest size first.
    sizes: SmallVec<[(u16, bool, Timestamp); 1]>,
    rare: Option<Box<RarePast>>,
}

#[derive(Clone, Debug, Default)]
struct RarePast {
    offline: Option<Timestamp>,
    reassigning: Option<Timestamp>,
    /// The eligible leader replicas, while the partition recovers from an unclean election.
    recovering: Option<Vec<i32>>,
}

impl PartitionPast {
    fn isr(&self) -> &[i32] {
        &self.members.brokers()[..self.sizes.last().map_or(0, |it| it.0.into())]
    }

    /// Returns whether the change is an unclean election. The record marks such an election only if
    /// the partition has recovered from the previous one.
    fn follow_recovery(&mut self, change: &PartitionChangeRecord) -> bool {
        let eligible = self.rare.as_mut().and_then(|it| it.recovering.take());
        let is_outsider = eligible.as_ref().is_some_and(|all| {
            !all.contains(&change.leader) && !self.isr().contains(&change.leader)
        });
        let eligible = match change.leader_recovery_state {
            0 => return false,
            1 => Some(Vec::new()),
            _ => eligible,
        };
        if let Some(known) = eligible {
            self.rare.get_or_insert_default().recovering =
                change.eligible_leader_replicas.clone().or(Some(known));
        }
        change.leader >= 0 && (change.leader_recovery_state == 1 || is_outsider)
    }

    /// `is_known`: the ISR was complete before, unless a change of it was seen.
    fn set_isr(&mut self, isr: &[i32], time: Timestamp, is_known: bool) {
        let is_exact = is_known || !self.sizes.is_empty();
        let size = u16::try_from(isr.len()).unwrap_or(u16::MAX);
        let larger = self.sizes.partition_point(|it| it.0 > size);
        let (_, is_exact, time) = *self.sizes.get(larger).unwrap_or(&(size, is_exact, time));
        self.sizes.truncate(larger);
        self.sizes.push((size, is_exact, time));
        self.members.set_isr(isr);
    }
}

/// A map that forgets the entries that were not written for the longest time.
#[derive(Clone, Debug, Default)]
struct Recent<K, V> {
    newer: IndexMap<K, V, FixedState>,
    older: IndexMap<K, V, FixedState>,
    newer_since: Option<Timestamp>,
    /// Entries that were last written before this time are forgotten.
    horizon: Option<Timestamp>,
}

impl<K: Hash + Eq, V: Clone + Default> Recent<K, V> {
    fn get(&self, key: &K) -> Option<&V> {
        self.newer.get(key).or_else(|| self.older.get(key))
    }

    fn entry(&mut self, key: K, time: Timestamp) -> &mut V {
        if self.newer.len() >= ENTRIES_MIN {
            std::mem::swap(&mut self.older, &mut self.newer);
            self.newer.clear();
            self.horizon = self.horizon.max(self.newer_since.replace(time));
        }
        // Growing in steps would leave as much memory behind.
        if self.newer.len() == ENTRIES_MIN / 20 {
            self.newer.reserve_exact(ENTRIES_MIN - self.newer.len());
        }
        let entry = self.newer.entry(key);
        entry.or_insert_with_key(|key| self.older.get(key).cloned().unwrap_or_default())
    }

    /// The entry has missed a write at this time.
    fn forget(&mut self, key: &K, time: Timestamp) {
        for map in [&mut self.newer, &mut self.older] {
            if !map.is_empty() {
                map.swap_remove(key);
            }
        }
        self.horizon = self.horizon.max(Some(time));
    }
}

/// When brokers, partitions and ACLs got into their state.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The first record after the last gap.
    start: Option<(Offset, Timestamp)>,
    end: Offset,
    brokers: BTreeMap<i32, BrokerPast>,
    /// Up to 25 MB. A copy of the timeline shares them until a partition changes.
    partitions: Arc<Recent<PartitionKey, PartitionPast>>,
    /// The last change of `min.insync.replicas` by topic; of the brokers under the empty name.
    min_isr: Recent<String, Timestamp>,
    acls: Recent<Uuid, Timestamp>,
    /// The last unclean election of each topic, with its partition.
    pub(crate) unclean: BTreeMap<Uuid, (Timestamp, i32)>,
    /// The last rescue of each topic. Its election is not in `unclean`.
    pub(crate) rescues: BTreeMap<Uuid, (Timestamp, Rescue)>,
    /// The last partition of each topic whose only replica got a directory id while it was offline.
    pub(crate) directory_changes: BTreeMap<Uuid, (Timestamp, DirectoryChange)>,
    /// How the comparisons have ended, but for rescues without a doubt.
    pub(crate) endings: Endings,
    pub producers: Blocks,
    /// What the previous record has announced.
    announced: Option<Rescue>,
    compared: Option<Comparison>,
    internal: InternalTopics,
    /// Read on demand; see [`Self::wanted_baseline`].
    baseline: Option<Baseline>,
    /// The time of a change of a leader, while only changes of partitions have followed it.
    leader_moved: Option<Timestamp>,
    /// The epoch of the quorum's leader, and when it began.
    election: Option<(Epoch, Timestamp)>,
}

fn push<T>(list: &mut VecDeque<T>, item: T) {
    if list.len() == EVENTS_MAX {
        list.pop_front();
    }
    list.push_back(item);
}

impl Timeline {
    /// Adds the records of a batch below `until`. One that cannot be read counts as a gap.
    pub fn add_batch(&mut self, batch: &Batch, until: Offset) {
        let time = batch.max_timestamp();
        if batch.is_control() {
            self.advance(batch.base_offset(), batch.end_offset(), time);
            return self.elect(batch.epoch(), time);
        }
        for (offset, decoded) in batch.metadata_records().take_while(|it| it.0 < until) {
            if let Ok(decoded) = decoded {
                self.add(&decoded.record, offset, time);
            }
        }
    }

    /// [`Self::add_batch`] for metadata records of which newer ones have displaced most. It forgets
    /// the partitions with a routine change, which is many times faster than to follow them. Events
    /// of brokers, outages, unclean elections and all else stay.
    pub fn skim_batch(&mut self, batch: &Batch) {
        let time = batch.max_timestamp();
        batch.records().visit_values(|offset, value| {
            if let Some(change) = RoutineChange::read(value)
                && self.can_skip(change)
            {
                self.skip(change, offset, time);
            } else if let Ok(decoded) = VersionedRecord::decode(value) {
                self.add(&decoded.record, offset, time);
            }
        });
    }

    /// A routine change can still end an outage or a recovery, or be an announced election.
    fn can_skip(&self, change: RoutineChange) -> bool {
        let past = self.partitions.get(&(change.topic_id, change.partition_id));
        let is_announced = self.announced.is_some() || self.compared.is_some();
        !is_announced && past.is_none_or(|past| past.rare.is_none())
    }

    fn skip(&mut self, change: RoutineChange, offset: Offset, time: Timestamp) {
        self.advance(offset, offset.next(), time);
        let key = (change.topic_id, change.partition_id);
        Arc::make_mut(&mut self.partitions).forget(&key, time);

        let has_moved = change.has_new_leader || self.leader_moved == Some(time);
        self.leader_moved = has_moved.then_some(time);
    }

    /// Each epoch of the quorum begins with a control batch.
    pub(crate) fn elect(&mut self, epoch: Epoch, time: Timestamp) {
        if self.election.is_none_or(|(known, _)| known != epoch) {
            self.election = Some((epoch, time));
        }
    }

    /// Whether the quorum has elected a leader since the last event of this broker.
    pub(crate) fn precedes_leader(&self, broker: i32) -> bool {
        let last = self.broker(broker).and_then(|it| it.events.back());
        self.election
            .is_some_and(|(_, time)| last.is_none_or(|(at, _)| *at < time))
    }

    /// Adds the next record. After a gap in the offsets, the history begins anew.
    pub fn add(&mut self, record: &Record, offset: Offset, time: Timestamp) {
        self.advance(offset, offset.next(), time);
        let moved = self.leader_moved.take().filter(|it| *it == time);
        let announced = std::mem::replace(&mut self.announced, Rescue::of(record));
        let compared = std::mem::replace(&mut self.compared, Comparison::of(record));
        match record {
            Record::PartitionChange(it) => {
                let has_moved = moved.is_some() || it.leader != NO_LEADER_CHANGE;
                self.leader_moved = has_moved.then_some(time);
                // The same record can end the outage.
                self.note_directory_change(it, time);
                if let Some(ended) = compared
                    && ended.announces(it.topic_id, it.partition_id, it.leader)
                    && (announced.is_none() || ended.doubt().is_some())
                {
                    self.endings.add(ended, time);
                }
                self.change_partition(it, time, announced);
            }
            Record::Partition(it) if it.isr.len() < it.replicas.len() => {
                let key = (it.topic_id, it.partition_id);
                let past = Arc::make_mut(&mut self.partitions).entry(key, time);
                past.set_isr(&it.isr, time, true);
            }
            Record::Topic(it) => self.internal.create(&it.name, it.topic_id, time),
            Record::RemoveTopic(removed) => {
                self.endings.forget(removed.topic_id);
                let is_named = self.internal.delete(removed.topic_id, time);
                if !is_named && !self.is_whole() {
                    self.internal.note_unnamed_deletion(offset);
                }
            }
            Record::RegisterBroker(new) => {
                let is_whole = self.is_whole();
                let directories = &mut self.broker_mut(new.broker_id).directories;
                if is_whole {
                    directories.begin_at_log_start();
                }
                directories.register(&new.log_dirs, offset, time);
                self.note(new.broker_id, time, BrokerEvent::Registered);
            }
            Record::ProducerIds(block) => self.producers.add(time, block.broker_id),
            Record::UnregisterBroker(it) => {
                let directories = &mut self.broker_mut(it.broker_id).directories;
                directories.note_unregistration();
                self.note(it.broker_id, time, BrokerEvent::Unregistered);
            }
            Record::FenceBroker(it) => self.note(it.id, time, BrokerEvent::Fenced),
            Record::UnfenceBroker(it) => self.note(it.id, time, BrokerEvent::Unfenced),
            Record::BrokerRegistrationChange(it) => self.change_broker(it, time, moved.is_some()),
            Record::Config(it) if it.name == MIN_ISR => {
                let topic = (it.resource_type == configs::TOPIC).then(|| it.resource_name.clone());
                *self.min_isr.entry(topic.unwrap_or_default(), time) = time;
            }
            Record::AccessControlEntry(it) => *self.acls.entry(it.id, time) = time,
            _ => {}
        }
    }

    fn is_whole(&self) -> bool {
        self.start.is_some_and(|(first, _)| first == Offset::ZERO)
    }

    fn advance(&mut self, first: Offset, end: Offset, time: Timestamp) {
        if self.start.is_none() || first != self.end {
            *self = Self {
                start: Some((first, time)),
                acls: std::mem::take(&mut self.acls),
                ..Self::default()
            };
        }
        self.end = end;
    }

    fn note(&mut self, broker: i32, time: Timestamp, event: BrokerEvent) {
        let past = self.broker_mut(broker);
        if event == BrokerEvent::Registered {
            past.exits.clear();
        }
        push(&mut past.events, (time, event));
    }

    fn broker_mut(&mut self, id: i32) -> &mut BrokerPast {
        if self.brokers.len() >= ENTRIES_MIN && !self.brokers.contains_key(&id) {
            self.brokers.pop_first();
        }
        self.brokers.entry(id).or_default()
    }

    fn change_broker(&mut self, it: &BrokerRegistrationChangeRecord, time: Timestamp, led: bool) {
        let id = it.broker_id;
        if !it.log_dirs.is_empty() {
            self.broker_mut(id).directories.note_failed_directory();
            self.note(id, time, BrokerEvent::LostDirectory);
        }
        if it.in_controlled_shutdown == 1 {
            self.note(id, time, BrokerEvent::BeganShutdown);
        }
        let event = match (it.fenced, self.broker_state(id)) {
            (1, Some((_, BrokerEvent::BeganShutdown))) => BrokerEvent::ShutDown,
            // The Java controller fences such a broker again when its session ends.
            (1, Some((_, BrokerEvent::ShutDown))) => return,
            (1, _) if led => BrokerEvent::FellSilent,
            (1, _) => BrokerEvent::Fenced,
            (-1, _) => BrokerEvent::Unfenced,
            _ => return,
        };
        self.note(id, time, event);
    }

    fn change_partition(
        &mut self,
        it: &PartitionChangeRecord,
        time: Timestamp,
        announced: Option<Rescue>,
    ) {
        let key = (it.topic_id, it.partition_id);
        let is_known = self.is_whole() && self.partitions.horizon.is_none();
        let past = Arc::make_mut(&mut self.partitions).entry(key, time);
        let is_unclean = past.follow_recovery(it);
        let is_own = |rescue: &Rescue| rescue.announces(it.topic_id, it.partition_id, it.leader);
        if let Some(rescue) = announced.filter(is_own) {
            self.rescues.insert(it.topic_id, (time, rescue));
            if self.rescues.len() > ENTRIES_MIN {
                self.rescues.pop_first();
            }
        } else if is_unclean {
            self.unclean.insert(it.topic_id, (time, it.partition_id));
            if self.unclean.len() > ENTRIES_MIN {
                self.unclean.pop_first();
            }
        }
        if it.leader == NO_LEADER {
            past.rare
                .get_or_insert_default()
                .offline
                .get_or_insert(time);
        } else if let Some(rare) = past.rare.as_mut().filter(|_| it.leader != NO_LEADER_CHANGE) {
            rare.offline = None;
        }
        let moves = [&it.adding_replicas, &it.removing_replicas];
        if moves.iter().any(|list| list.is_some()) {
            let is_moving = moves.into_iter().flatten().any(|list| !list.is_empty());
            past.rare.get_or_insert_default().reassigning = is_moving.then_some(time);
        }
        let before = SmallVec::<[i32; 4]>::from_slice(past.isr());
        if let Some(replicas) = &it.replicas {
            past.members
                .retain(|id| before.contains(id) || replicas.contains(id));
        }
        let Some(isr) = &it.isr else { return };
        past.set_isr(isr, time, is_known);
        // A reassignment removes replicas on purpose.
        let is_exit = |id: &i32| !isr.contains(id) && it.replicas.is_none();
        for id in before.into_iter().filter(is_exit) {
            let exits = &mut self.broker_mut(id).exits;
            let is_new = |&(last, of): &(Timestamp, PartitionKey)| {
                of == key || time.0.saturating_sub(last.0) > EXIT_MS
            };
            if exits.back().is_none_or(is_new) {
                push(exits, (time, key));
            }
        }
    }

    /// A broker creates the replicas of a missing directory anew, and reports their new place.
    fn note_directory_change(&mut self, change: &PartitionChangeRecord, time: Timestamp) {
        let Some(&[directory]) = change.directories.as_deref() else {
            return;
        };
        if change.replicas.is_some() || is_reserved(directory) {
            return;
        }

        let offline = self.offline_since((change.topic_id, change.partition_id));
        if let Some(offline) = offline
            && offline.is_exact
            && self.directory_changes.len() < ENTRIES_MIN
        {
            let noted = DirectoryChange {
                partition: change.partition_id,
                offline_since: offline.time,
                time,
            };
            self.directory_changes
                .insert(change.topic_id, (time, noted));
        }
    }

    /// Whether `broker` has lost a directory in the outage of a changed replica.
    pub(crate) fn directory_loss(
        &self,
        broker: i32,
        change: DirectoryChange,
    ) -> Option<DirectoryLoss> {
        let directories = &self.brokers.get(&broker)?.directories;
        directories.loss_near(broker, change, self.baseline.as_ref())
    }

    /// The last deletion of an internal topic. If the time is not exact, it is that of a creation
    /// that may have followed a deletion.
    pub(crate) fn internal_topic_deletion(&self, name: &str) -> Option<Since> {
        self.internal.deletion(name, self.baseline.as_ref())
    }

    /// When an internal topic was created, if the history shows that it did not exist before.
    pub(crate) fn internal_topic_creation(&self, name: &str) -> Option<Timestamp> {
        self.internal.first_creation(name, self.baseline.as_ref())
    }

    /// If only a snapshot can tell a loss from a harmless change: the lowest end offset that this
    /// snapshot may have. The oldest such snapshot explains most records. Reading one is expensive,
    /// so a history without such a change asks for none.
    pub fn wanted_baseline(&self) -> Option<Offset> {
        let has_suspicion =
            !self.directory_changes.is_empty() || self.internal.has_suspected_deletion();
        if !has_suspicion || self.is_whole() || self.baseline.is_some() {
            return None;
        }
        self.start.map(|(offset, _)| offset)
    }

    /// Answers [`Self::wanted_baseline`].
    pub fn set_baseline(&mut self, baseline: Baseline) {
        self.baseline = Some(baseline);
    }

    /// The offset and time from which the history has no gap.
    pub const fn start(&self) -> Option<(Offset, Timestamp)> {
        self.start
    }

    /// The end of the records that were added, exclusive.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// The start of a state that no record of the history began.
    pub fn before_start(&self) -> Option<Since> {
        self.start.map(|(_, time)| Since::at_least(time))
    }

    pub fn acl_added(&self, id: Uuid) -> Option<Timestamp> {
        self.acls.get(&id).copied()
    }

    pub fn broker(&self, id: i32) -> Option<&BrokerPast> {
        self.brokers.get(&id)
    }

    /// The last event that changed whether the broker is registered, fenced or shutting down.
    pub fn broker_state(&self, id: i32) -> Option<(Timestamp, BrokerEvent)> {
        let mut events = self.broker(id)?.events.iter().copied();
        events.rfind(|(_, event)| *event != BrokerEvent::LostDirectory)
    }

    fn of_partition(
        &self,
        key: PartitionKey,
        read: impl FnOnce(&PartitionPast) -> Option<Since>,
    ) -> Option<Since> {
        let found = self.partitions.get(&key).and_then(read);
        let forgotten = self.partitions.horizon.map(Since::at_least);
        found.or(forgotten).or_else(|| self.before_start())
    }

    /// The replicas that the history shows in the ISR, the latest first.
    pub(crate) fn last_in_sync(&self, key: PartitionKey) -> Option<&IsrOrder> {
        self.partitions.get(&key).map(|past| &past.members)
    }

    /// The last election in the topic whose leader may have lacked committed messages.
    pub(crate) fn last_lossy_election(&self, topic_id: Uuid) -> Option<Timestamp> {
        let unclean = self.unclean.get(&topic_id).map(|(time, _)| *time);
        let rescued = self.rescues.get(&topic_id).map(|(time, _)| *time);
        unclean.max(rescued).max(self.endings.last_doubt(topic_id))
    }

    /// For a partition that is offline.
    pub fn offline_since(&self, key: PartitionKey) -> Option<Since> {
        self.of_partition(key, |it| it.rare.as_ref()?.offline.map(Since::exactly))
    }

    /// For a partition that is being reassigned.
    pub fn reassigning_since(&self, key: PartitionKey) -> Option<Since> {
        self.of_partition(key, |it| it.rare.as_ref()?.reassigning.map(Since::exactly))
    }

    /// For a partition that has fewer than `size` replicas in sync.
    pub fn isr_below_since(&self, key: PartitionKey, size: usize) -> Option<Since> {
        self.of_partition(key, |history| {
            let &(_, is_exact, time) = history.sizes.iter().find(|it| usize::from(it.0) < size)?;
            Some(Since { time, is_exact })
        })
    }

    /// The last change of a `min.insync.replicas` that may apply to the topic.
    pub fn min_isr_changed(&self, topic: &str) -> Option<Timestamp> {
        let times = [topic, ""].map(|name| self.min_isr.get(&name.to_owned()).copied());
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
                timeline.unclean.values().eq([&(Timestamp(last), 0)]),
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
        assert_eq!(timeline.broker_state(1), Some(event));
    }

    #[test]
    fn oldest_entries_are_forgotten_and_the_horizon_says_so() {
        let mut recent = Recent::<usize, bool>::default();
        for key in 0..=2 * ENTRIES_MIN {
            assert_eq!(recent.horizon, None);
            *recent.entry(key, Timestamp(key as i64)) = true;
        }
        assert_eq!(recent.horizon, Some(Timestamp(ENTRIES_MIN as i64)));
        assert_eq!(recent.get(&(ENTRIES_MIN - 1)), None);
        assert!(*recent.entry(ENTRIES_MIN, Timestamp(0)));
    }
}
