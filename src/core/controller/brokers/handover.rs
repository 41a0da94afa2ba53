//! Moves leaders and changes ISRs when a broker is fenced, unfenced or shut down, or loses a log
//! directory. This work is called a *handover*. It runs in steps, each of which handles a slice (a
//! limited number) of the partitions.
//!
//! A broker of a large cluster is in the ISRs of a hundred thousand partitions. Changing them in
//! one step would block all other requests for a quarter of a second. So a step makes at most
//! [`leaders::CHANGES_PER_STEP`] changes, and the rest is a task that periodic work continues.
//!
//! Changes between two steps need no special handling:
//!
//! * Each step is computed from the image at that time. A fencing or shutdown ends only with a
//!   step that has checked all partitions, and could make all changes that it found. So a broker
//!   that rejoined an ISR after an earlier step is removed from that ISR again.
//! * Fencing changes the ISRs first and the registration last. A controller that takes over in
//!   between finds a silent, unfenced broker and fences it.
//! * A heartbeat cancels the fencing. Leaders add the broker to their ISRs again, and an election
//!   gives it back the partitions that became leaderless.
//! * A controlled shutdown changes the registration first. The broker may stop when the other
//!   brokers have applied the records of the last step, whose offset is unknown before that step.
//!   After a controller failover, the broker's next heartbeat continues the shutdown.
//! * Unfencing changes the registration first, too, so that the broker can lead all partitions that
//!   become leaderless later. A controller that takes over checks all leaderless partitions once.
//! * The Java controller checks all leaderless partitions at each unfencing. If they need several
//!   steps, kraftd checks only those of the broker, or a cluster's return would cost brokers times
//!   partitions. The others can change only after a request such as a new config, so the first
//!   unfencing after such a request queues one check of all.
//! * Failed log directories are removed from the registration last. Brokers report them with every
//!   heartbeat, so a controller that takes over is notified again.
//! * A task belongs to one incarnation of its broker, and ends when a new incarnation registers.
//!
//! The Java controller gives no stronger guarantee. It computes all changes at once, but writes
//! them in several batches, and a failover may lose the last batches.

use std::collections::{BTreeSet, VecDeque};

use super::sessions::Sessions;
use crate::controller::partitions::leaders::{
    self, BrokerChange, PARTITION_CHECKS_PER_STEP_MAX, registration_change,
};
use crate::controller::protections::DecisionDraft;
use crate::controller::{Request, View};
use crate::image::{Broker, Image, ScanPosition};
use crate::records::{Record, VersionedRecord};
use crate::types::{BrokerEpoch, Instant, NodeId, Offset, Uuid};

/// What a handover task must achieve for its broker.
#[derive(Clone, Debug, PartialEq, Eq)]
enum HandoverGoal {
    /// Remove the broker from all ISRs, and then fence it.
    Fence,
    /// Move all leaders away from the broker, for its controlled shutdown (KIP-841).
    Shutdown,
    /// Elect leaders for the broker's leaderless partitions, because it was unfenced or stays
    /// unfenced.
    Elect,
    /// Remove failed log directories of the broker (KIP-858).
    RemoveDirectories(Vec<Uuid>),
}

impl HandoverGoal {
    fn removes_directories(&self) -> bool {
        matches!(self, Self::RemoveDirectories(_))
    }
}

/// The remaining leader and ISR changes for one broker's fencing, unfencing, shutdown or disk
/// failure.
#[derive(Clone, Debug)]
pub(super) struct HandoverTask {
    /// The id and epoch of the broker, or `None` for a task that elects leaders among all brokers.
    incarnation: Option<(NodeId, BrokerEpoch)>,
    goal: HandoverGoal,
    position: ScanPosition,
    /// Whether the first pass over the partitions has ended. That pass covers the partitions that
    /// the broker leads or, for [`HandoverGoal::RemoveDirectories`], the partitions in the failed
    /// directories.
    is_first_pass_done: bool,
    /// The offset of the last record that elected a new leader, and the time until which the next
    /// step waits for the commit of that record.
    commit_wait: Option<(Offset, Instant)>,
}

/// The longest wait for the commit of new leaders, measured from the start of the step that elected
/// them.
const COMMIT_WAIT_MS: u64 = 25;

/// The queue of unfinished fencings, unfencings, shutdowns and removals of failed directories. A
/// broker has at most two tasks: one for its state, and one for its failed directories.
#[derive(Clone, Debug, Default)]
pub struct Handovers {
    tasks: VecDeque<HandoverTask>,
    /// Whether a request may have made an election possible without running it.
    may_have_missed_elections: bool,
}

/// The value of `fenced` in a BrokerRegistrationChangeRecord that fences the broker.
const FENCE: i8 = 1;
/// The value of `fenced` in a BrokerRegistrationChangeRecord that unfences the broker.
const UNFENCE: i8 = -1;

impl Handovers {
    /// Creates the queue of a new active controller. If partitions are leaderless, it starts with
    /// elections, which the previous controller may not have finished.
    #[must_use]
    pub(in crate::controller) fn new(image: &Image) -> Self {
        let has_leaderless = image.leaderless_count() > 0;
        let task = has_leaderless.then(|| HandoverTask::new(None, HandoverGoal::Elect));
        Self {
            tasks: task.into_iter().collect(),
            may_have_missed_elections: false,
        }
    }

    /// Called before the controller handles any request. As in Kafka, a change of configs, replicas
    /// or directories can leave an election to the next unfencing of any broker.
    pub(in crate::controller) const fn on_request(&mut self, request: &Request) {
        self.may_have_missed_elections |= matches!(
            request,
            Request::AlterConfigs(_)
                | Request::IncrementalAlterConfigs(_)
                | Request::UpdateFeatures(_)
                | Request::AlterPartitionReassignments(_)
                | Request::AssignReplicasToDirs(_)
        );
    }

    pub(in crate::controller) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// The time until which periodic work pauses, so that another step does not delay the commit of
    /// newly elected leaders. There is no pause once their records are below `committed_end`, or if
    /// a second task is queued.
    #[must_use]
    pub fn paused_until(&self, committed_end: Offset) -> Instant {
        match self.tasks.front().and_then(|task| task.commit_wait) {
            Some((last_election_offset, pause_end))
                if committed_end <= last_election_offset && self.tasks.len() == 1 =>
            {
                pause_end
            }
            _ => Instant(0),
        }
    }

    /// Whether a task is first in the queue, and is not for broker `id`.
    pub(in crate::controller) fn is_next_step_for_other_broker(&self, id: NodeId) -> bool {
        self.tasks
            .front()
            .is_some_and(|task| !task.is_for_broker(id))
    }

    /// Removes the broker from every ISR and then fences it. Returns false if that needs more
    /// steps.
    pub(super) fn fence(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        records: &mut DecisionDraft<'_>,
    ) -> bool {
        let task = self.take_or_create_task(broker, HandoverGoal::Fence);
        self.run_step(view, task, records)
    }

    /// Starts or continues a controlled shutdown (KIP-841). Returns false if that needs more steps.
    pub(super) fn shut_down(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        records: &mut DecisionDraft<'_>,
    ) -> bool {
        if !broker.in_controlled_shutdown {
            records.push(shutdown_record(broker));
        }
        let task = self.take_or_create_task(broker, HandoverGoal::Shutdown);
        self.run_step(view, task, records)
    }

    /// Unfences the broker and then elects it for leaderless partitions. Returns false if that
    /// needs more steps.
    pub(super) fn unfence(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        records: &mut DecisionDraft<'_>,
    ) -> bool {
        records.push(registration_change(0, broker.id, broker.epoch, |record| {
            record.fenced = UNFENCE;
        }));

        let mut task = self.take_or_create_task(broker, HandoverGoal::Elect);
        let cause = BrokerChange::Unfencing(broker.id);
        if view.image.leaderless_count() < view.settings.changes_per_step {
            // As in the Java controller, a partition's ELR may change even if it gets no leader.
            leaders::update(view, cause, view.image.partitions_without_leader(), records);
            return true;
        }

        // When brokers return together, a step for each would delay all other heartbeats.
        let mut queued = self.tasks.iter();
        let is_in_crowd = queued.any(HandoverTask::is_for_a_returned_broker);
        let next_position = if is_in_crowd {
            Some(ScanPosition::default())
        } else {
            elect_leaderless_of(view, broker.id, cause, ScanPosition::default(), records)
        };
        if let Some(position) = next_position {
            task.position = position;
            self.tasks.push_back(task);
        }
        if std::mem::take(&mut self.may_have_missed_elections) {
            self.queue_leaderless_elections();
        }
        next_position.is_none()
    }

    /// Removes the broker's replicas in failed directories from the ISRs, and then removes the
    /// directories from its registration.
    pub(super) fn handle_failed_directories(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        offline_directories: &[Uuid],
        records: &mut DecisionDraft<'_>,
    ) {
        let offline_directories: BTreeSet<&Uuid> = offline_directories.iter().collect();
        let registered_directories = broker.directories.iter().copied();
        let failed_directories: Vec<Uuid> = registered_directories
            .filter(|directory| offline_directories.contains(directory))
            .collect();
        if !failed_directories.is_empty() {
            let task = self
                .take_or_create_task(broker, HandoverGoal::RemoveDirectories(failed_directories));
            self.run_step(view, task, records);
        }
    }

    /// Queues the fencing of a broker. It starts with the next periodic step.
    pub(in crate::controller) fn fence_later(&mut self, broker: &Broker) {
        let task = self.take_or_create_task(broker, HandoverGoal::Fence);
        self.tasks.push_back(task);
    }

    /// Cancels an unfinished fencing. The task turns into elections, because its earlier steps may
    /// have left partitions without a leader.
    pub(super) fn cancel_fencing(&mut self, id: NodeId) {
        let mut tasks = self.tasks.iter_mut();
        if let Some(task) =
            tasks.find(|task| task.is_for_broker(id) && task.goal == HandoverGoal::Fence)
        {
            *task = HandoverTask::new(task.incarnation, HandoverGoal::Elect);
        }
    }

    /// Queues elections for all leaderless partitions. This is needed when a request fails after it
    /// has removed a broker from some ISRs: the broker is still unfenced, so no unfencing will
    /// elect it for the partitions that became leaderless.
    pub(in crate::controller) fn queue_leaderless_elections(&mut self) {
        let task = HandoverTask::new(None, HandoverGoal::Elect);
        match self
            .tasks
            .iter_mut()
            .find(|queued_task| queued_task.incarnation.is_none())
        {
            Some(queued_task) => *queued_task = task,
            None => self.tasks.push_back(task),
        }
    }

    /// Copies of the broker's tasks with their positions in the queue, for [`Self::restore`].
    pub(super) fn tasks_of(&self, id: NodeId) -> Vec<(usize, HandoverTask)> {
        self.tasks
            .iter()
            .enumerate()
            .filter(|(_, task)| task.is_for_broker(id))
            .map(|(index, task)| (index, task.clone()))
            .collect()
    }

    /// Restores the broker's tasks. The tasks of other brokers must not have changed.
    pub(super) fn restore(&mut self, id: NodeId, tasks: Vec<(usize, HandoverTask)>) {
        self.tasks.retain(|task| !task.is_for_broker(id));
        for (index, task) in tasks {
            self.tasks.insert(index, task);
        }
    }

    /// Removes the broker's task for this goal from the queue and returns it, or creates a new
    /// task. A task of the broker with another goal is dropped, because the new goal includes it or
    /// makes it obsolete. Tasks for failed directories are independent of the other tasks.
    fn take_or_create_task(&mut self, broker: &Broker, goal: HandoverGoal) -> HandoverTask {
        let incarnation = Some((broker.id, broker.epoch));
        let is_replaced = |task: &HandoverTask| {
            task.is_for_broker(broker.id)
                && task.goal.removes_directories() == goal.removes_directories()
        };

        let index = self.tasks.iter().position(is_replaced);
        match index.and_then(|index| self.tasks.remove(index)) {
            Some(task) if task.incarnation == incarnation && task.goal == goal => task,
            _ => HandoverTask::new(incarnation, goal),
        }
    }

    /// Runs one step of a task. Returns true if it is done; otherwise the task is queued again.
    fn run_step(
        &mut self,
        view: &View<'_>,
        mut task: HandoverTask,
        records: &mut DecisionDraft<'_>,
    ) -> bool {
        let next_position = match (task.incarnation, &task.goal) {
            (Some((id, _)), HandoverGoal::Fence | HandoverGoal::Shutdown) => {
                leave_isrs_leaders_first(view, id, &mut task, records)
            }
            (Some((id, _)), HandoverGoal::RemoveDirectories(failed_directories)) => {
                let next_position =
                    leave_isrs_in_failed_directories(view, id, failed_directories, &task, records);
                // If the first pass took several steps, replicas may have joined ISRs again
                // meanwhile, so a second pass follows.
                if next_position.is_none()
                    && !task.is_first_pass_done
                    && task.position != ScanPosition::default()
                {
                    task.is_first_pass_done = true;
                    Some(ScanPosition::default())
                } else {
                    next_position
                }
            }
            (Some((id, _)), HandoverGoal::Elect) => {
                elect_leaderless_of(view, id, BrokerChange::Unfenced, task.position, records)
            }
            (None, _) => elect_all_leaderless(view, task.position, records),
        };
        if let Some(position) = next_position {
            task.position = position;
            self.tasks.push_front(task);
            return false;
        }

        // All partitions are updated, so the registration can change.
        match (task.incarnation, task.goal) {
            (Some((id, epoch)), HandoverGoal::Fence) => {
                records.push(registration_change(0, id, epoch, |record| {
                    record.fenced = FENCE;
                }));
            }
            (Some((id, _)), HandoverGoal::RemoveDirectories(failed_directories)) => {
                records.extend(directory_removal_record(
                    view.image,
                    id,
                    &failed_directories,
                ));
            }
            _ => {}
        }
        true
    }
}

impl HandoverTask {
    fn new(broker: Option<(NodeId, BrokerEpoch)>, goal: HandoverGoal) -> Self {
        Self {
            incarnation: broker,
            goal,
            position: ScanPosition::default(),
            is_first_pass_done: false,
            commit_wait: None,
        }
    }

    fn is_for_a_returned_broker(&self) -> bool {
        self.incarnation.is_some() && self.goal == HandoverGoal::Elect
    }

    fn is_for_broker(&self, id: NodeId) -> bool {
        self.incarnation.is_some_and(|(broker, _)| broker == id)
    }

    /// Whether the task's broker is still registered with the same epoch, and in the state that the
    /// task expects.
    fn is_still_needed(&self, image: &Image) -> bool {
        let Some((id, epoch)) = self.incarnation else {
            return true;
        };
        let is_valid = |broker: &Broker| {
            broker.epoch == epoch && (self.goal.removes_directories() || !broker.fenced)
        };
        image.broker(id).is_some_and(is_valid)
    }
}

/// The record that marks the broker as being in controlled shutdown.
pub(super) fn shutdown_record(broker: &Broker) -> VersionedRecord {
    registration_change(1, broker.id, broker.epoch, |record| {
        record.in_controlled_shutdown = 1;
    })
}

/// Runs one step of the first queued handover, and updates the broker's session if that was the
/// last step.
pub(in crate::controller) fn step(
    view: &View<'_>,
    handovers: &mut Handovers,
    sessions: &mut Sessions,
    records: &mut DecisionDraft<'_>,
) {
    let Some(task) = handovers.tasks.pop_front() else {
        return;
    };
    if !task.is_still_needed(view.image) {
        return;
    }

    let broker = task.incarnation;
    let goal = task.goal.clone();
    let is_done = handovers.run_step(view, task, records);

    if is_done && let Some((id, _)) = broker {
        match goal {
            HandoverGoal::Fence => sessions.record_reported_state(id, true, -1),
            HandoverGoal::Shutdown => {
                let offset = view.last_offset_of(records).0;
                sessions.set_shutdown_offset(id, offset);
            }
            HandoverGoal::RemoveDirectories(_) => sessions.reset_metadata_offset(id),
            HandoverGoal::Elect => {}
        }
    }
}

/// Runs one step of removing the broker from its ISRs. If one step is not enough for all changes,
/// the partitions that the broker leads come first, because producers wait for their new leaders.
/// Returns the position to continue from, or `None` when no partition is left.
fn leave_isrs_leaders_first(
    view: &View<'_>,
    id: NodeId,
    task: &mut HandoverTask,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    if task.is_first_pass_done {
        return leaders::leave_isrs(view, id, task.position, records);
    }

    // If all changes fit into this step, their order does not matter. The led partitions are a
    // subset of the partitions with the broker in the ISR, and are cheaper to count. So they are
    // compared with the limit first.
    let start_position = ScanPosition::default();
    let earlier_record_count = records.len();
    let records_left = view
        .settings
        .changes_per_step
        .saturating_sub(earlier_record_count);
    let mut led_partitions = view.image.partitions_with_leader(id);
    let isr_partitions = || {
        view.image
            .partitions_with_isr_member_around(id, start_position)
    };
    if task.position == start_position
        && led_partitions.nth(records_left).is_none()
        && isr_partitions().nth(records_left).is_none()
    {
        return leaders::leave_isrs(view, id, start_position, records);
    }

    records.reserve(records_left.min(leaders::CHANGES_PER_STEP));
    if let Some(next_position) = leaders::leave_led_partitions(view, id, task.position, records) {
        return Some(next_position);
    }
    task.is_first_pass_done = true;

    // End the step here, so that the new leaders are committed before the broker leaves the ISRs in
    // which it is only a follower.
    let mut current_leaders = isr_partitions().map(|(_, partition)| partition.state.leader());
    if records.len() > earlier_record_count
        && current_leaders.any(|leader| leader >= 0 && leader != id.0)
    {
        task.commit_wait = Some((
            view.last_offset_of(records),
            view.now.instant.plus_ms(COMMIT_WAIT_MS),
        ));
        return Some(start_position);
    }

    // Skip the partitions that this step has already changed: the image still shows the broker in
    // their ISRs.
    let partition_key = |versioned: &VersionedRecord| match &versioned.record {
        Record::PartitionChange(change) => Some((change.topic_id, change.partition_id)),
        _ => None,
    };
    let changed_partitions = BTreeSet::from_iter(
        records[earlier_record_count..]
            .iter()
            .filter_map(partition_key),
    );
    let unchanged_partitions = isr_partitions().filter(|(_, partition)| {
        !changed_partitions.contains(&(partition.topic.id(), partition.index.0))
    });
    leaders::update_slice(
        view,
        BrokerChange::LeavesIsrs(id),
        unchanged_partitions,
        usize::MAX,
        records,
    )
}

/// Runs one step of removing the broker's replicas in failed directories from the ISRs. The first
/// pass checks all partitions in these directories. The second pass checks only the partitions
/// whose replica has rejoined the ISR; it is skipped if the first pass took a single step.
fn leave_isrs_in_failed_directories(
    view: &View<'_>,
    id: NodeId,
    failed_directories: &[Uuid],
    task: &HandoverTask,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let image = view.image;
    let cause = BrokerChange::LeavesIsrs(id);
    let from = task.position;

    if task.is_first_pass_done {
        let in_sync_partitions =
            image.partitions_in_sync_in_directories_around(id, failed_directories, from);
        return leaders::update_slice(view, cause, in_sync_partitions, usize::MAX, records);
    }
    let partitions = image.partitions_in_directories_from(id, failed_directories, from);
    leaders::update_slice(
        view,
        cause,
        partitions,
        PARTITION_CHECKS_PER_STEP_MAX,
        records,
    )
}

/// The record that removes the failed directories from the broker's registration.
fn directory_removal_record(
    image: &Image,
    id: NodeId,
    failed_directories: &[Uuid],
) -> Option<VersionedRecord> {
    let broker = image.broker(id)?;
    let registered_directories = broker.directories.iter().copied();
    let online_directories: Vec<Uuid> = registered_directories
        .filter(|directory| !failed_directories.contains(directory))
        .collect();
    tracing::warn!(
        "Log directories of broker {id} failed: {} offline, {} still online",
        failed_directories.len(),
        online_directories.len()
    );
    let change = registration_change(2, id, broker.epoch, |record| {
        record.log_dirs = online_directories
    });
    Some(change)
}

/// Runs one step of elections for the leaderless partitions that have a replica on broker `id`.
fn elect_leaderless_of(
    view: &View<'_>,
    id: NodeId,
    cause: BrokerChange,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    // A deferred election writes no record, but costs as much as one.
    let checks_max = view.settings.changes_per_step;
    let partitions = view.image.leaderless_partitions_on_from(id, from);
    leaders::update_slice(view, cause, partitions, checks_max, records)
}

/// Runs one step of elections for the leaderless partitions that an active broker could lead.
fn elect_all_leaderless(
    view: &View<'_>,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let image = view.image;
    let mut leaderless = image.partitions_with_leader_from(NodeId::NONE, from);

    // The skipped ones count too: after a power cut, they can be all partitions.
    let checks_max = PARTITION_CHECKS_PER_STEP_MAX;
    let partitions = leaderless
        .by_ref()
        .take(checks_max)
        .filter(|(_, found)| found.state.replicas().iter().any(|id| image.is_active(*id)));
    let cause = BrokerChange::Unfenced;
    leaders::update_slice(view, cause, partitions, checks_max, records)
        .or_else(|| leaderless.next().map(|(position, _)| position))
}
