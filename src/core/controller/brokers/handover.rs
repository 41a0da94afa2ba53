//! Moves leaders and in-sync replicas when a broker is added or removed, one slice per step.
//!
//! A broker of a large cluster is in the in-sync sets of a hundred thousand partitions. Changing
//! them in one step would block all other requests for a quarter of a second. So a step makes at
//! most [`leaders::SLICE`] changes, and the rest is a task that periodic work continues.
//!
//! Changes between two steps need no special handling:
//!
//! * Each step is computed from the image at that time. The last step of [`Goal::Fence`] and
//!   [`Goal::Shutdown`] checks all partitions and finds at most one slice, so a broker that joined
//!   an in-sync set again after an earlier step leaves it then.
//! * Fencing changes the in-sync sets first and the registration last. A controller that takes over
//!   in between finds a silent, unfenced broker and fences it.
//! * A heartbeat cancels the fencing. Leaders add the broker to their in-sync sets again, and an
//!   election returns the partitions that have lost their leader with it.
//! * A controlled shutdown changes the registration first. The broker may stop when the others have
//!   applied the last step, whose offset is unknown until then. After a change of leadership its
//!   next heartbeat continues the shutdown.
//! * Unfencing changes the registration first, too, so that the broker can lead all partitions that
//!   become leaderless later. A controller that takes over checks all leaderless partitions once.
//! * Failed log directories are removed from the registration last. Brokers report them with every
//!   heartbeat, so a controller that takes over is notified again.
//! * A task belongs to an incarnation and ends when another one has registered.
//!
//! Java gives no stronger guarantee: it computes the changes at once, but writes them in batches of
//! which the last ones may be lost with the leadership.

use std::collections::{BTreeSet, VecDeque};

use super::sessions::Sessions;
use crate::controller::View;
use crate::controller::partitions::leaders::{self, CHECKS_MAX, Cause, registration_change};
use crate::controller::safeguards::DecisionDraft;
use crate::image::{Broker, FoundPartition, Image, ScanPosition};
use crate::records::{Record, VersionedRecord};
use crate::types::{BrokerEpoch, Instant, NodeId, Offset, Uuid};

/// The purpose of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Goal {
    /// Fence the broker.
    Fence,
    /// Move all leaders away from the broker (KIP-841).
    Shutdown,
    /// Elect leaders for leaderless partitions: the broker was unfenced, or stays so.
    Elect,
    /// Remove failed log directories of the broker (KIP-858).
    RemoveDirectories(Vec<Uuid>),
}

impl Goal {
    fn removes_directories(&self) -> bool {
        matches!(self, Self::RemoveDirectories(_))
    }
}

/// The remaining work for one broker.
#[derive(Clone, Debug)]
pub(super) struct Task {
    /// The broker's incarnation; `None` for elections of any broker.
    broker: Option<(NodeId, BrokerEpoch)>,
    goal: Goal,
    position: ScanPosition,
    /// The first pass has ended: over the partitions in failed directories, or those that it leads.
    all_checked: bool,
    /// The record of the last new leader, and until when the next step waits for its commit.
    pause: Option<(Offset, Instant)>,
}

/// The limit of that wait, from the start of the step before.
const PAUSE_MS: u64 = 25;

/// All tasks: at most one per broker, and one more for its failed directories.
#[derive(Clone, Debug, Default)]
pub struct Handovers {
    tasks: VecDeque<Task>,
}

/// `fenced` in a registration change.
const FENCE: i8 = 1;
/// See [`FENCE`].
const UNFENCE: i8 = -1;

impl Handovers {
    /// The tasks of a new active controller: elections that the previous one may not have finished.
    #[must_use]
    pub(in crate::controller) fn new(image: &Image) -> Self {
        let has_leaderless = image.leaderless_count() > 0;
        let task = has_leaderless.then(|| Task::new(None, Goal::Elect));
        Self {
            tasks: task.into_iter().collect(),
        }
    }

    pub(in crate::controller) fn pending(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// The earliest time for periodic work, if the records below `committed` are committed. A step
    /// would delay the commit of the last new leaders. The task of another broker does not wait.
    #[must_use]
    pub fn paused_until(&self, committed: Offset) -> Instant {
        match self.tasks.front().and_then(|task| task.pause) {
            Some((last, until)) if committed <= last && self.tasks.len() == 1 => until,
            _ => Instant(0),
        }
    }

    /// Whether there is a next step that is not for this broker.
    pub(in crate::controller) fn serve_other_than(&self, id: NodeId) -> bool {
        self.tasks.front().is_some_and(|task| !task.is_of(id))
    }

    /// Removes the broker from every in-sync set and then fences it. Returns false if that needs
    /// more steps.
    pub(super) fn fence(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        records: &mut DecisionDraft<'_>,
    ) -> bool {
        let task = self.resume(broker, Goal::Fence);
        self.run(view, task, records)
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
        let task = self.resume(broker, Goal::Shutdown);
        self.run(view, task, records)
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
        let mut task = self.resume(broker, Goal::Elect);
        let cause = Cause::Comes(broker.id);
        let next = elect(view, cause, true, ScanPosition::default(), records);
        if let Some(position) = next {
            task.position = position;
            self.tasks.push_back(task);
        }
        next.is_none()
    }

    /// Removes replicas in failed directories from in-sync sets, and then the directories from the
    /// registration.
    pub(super) fn lose_directories(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        offline: &[Uuid],
        records: &mut DecisionDraft<'_>,
    ) {
        let offline: BTreeSet<&Uuid> = offline.iter().collect();
        let known = broker.directories.iter().copied();
        let lost: Vec<Uuid> = known.filter(|it| offline.contains(it)).collect();
        if !lost.is_empty() {
            let task = self.resume(broker, Goal::RemoveDirectories(lost));
            self.run(view, task, records);
        }
    }

    /// Starts to fence a broker with the next step.
    pub(in crate::controller) fn fence_later(&mut self, broker: &Broker) {
        let task = self.resume(broker, Goal::Fence);
        self.tasks.push_back(task);
    }

    pub(super) fn cancel_fencing(&mut self, id: NodeId) {
        let mut tasks = self.tasks.iter_mut();
        if let Some(task) = tasks.find(|task| task.is_of(id) && task.goal == Goal::Fence) {
            *task = Task::new(task.broker, Goal::Elect);
        }
    }

    /// Checks all leaderless partitions once more. A request has failed after a broker left some of
    /// its in-sync sets. That broker stays unfenced, so no unfencing will elect it.
    pub(in crate::controller) fn elect_later(&mut self) {
        let task = Task::new(None, Goal::Elect);
        match self.tasks.iter_mut().find(|it| it.broker.is_none()) {
            Some(known) => *known = task,
            None => self.tasks.push_back(task),
        }
    }

    /// The broker's tasks with their indexes, for [`Self::restore`].
    pub(super) fn tasks_of(&self, id: NodeId) -> Vec<(usize, Task)> {
        let all = self.tasks.iter().enumerate();
        let own = all.filter(|(_, task)| task.is_of(id));
        own.map(|(index, task)| (index, task.clone())).collect()
    }

    /// Restores the broker's tasks. The tasks of other brokers must not have changed.
    pub(super) fn restore(&mut self, id: NodeId, tasks: Vec<(usize, Task)>) {
        self.tasks.retain(|task| !task.is_of(id));
        for (index, task) in tasks {
            self.tasks.insert(index, task);
        }
    }

    /// Takes the broker's task for this goal, or creates one. A task with another goal is dropped:
    /// the new goal includes it or makes it obsolete.
    fn resume(&mut self, broker: &Broker, goal: Goal) -> Task {
        let incarnation = Some((broker.id, broker.epoch));
        let is_replaced = |task: &Task| {
            task.is_of(broker.id) && task.goal.removes_directories() == goal.removes_directories()
        };
        let index = self.tasks.iter().position(is_replaced);
        match index.and_then(|index| self.tasks.remove(index)) {
            Some(task) if task.broker == incarnation && task.goal == goal => task,
            _ => Task::new(incarnation, goal),
        }
    }

    /// Runs one step of a task. Returns true if it is done; otherwise the task is queued again.
    fn run(&mut self, view: &View<'_>, mut task: Task, records: &mut DecisionDraft<'_>) -> bool {
        let next = match (task.broker, &task.goal) {
            (Some((id, _)), Goal::Fence | Goal::Shutdown) => leave(view, id, &mut task, records),
            (Some((id, _)), Goal::RemoveDirectories(lost)) => {
                let next = leave_directories(view, id, lost, &task, records);
                if next.is_none() && !task.all_checked && task.position != ScanPosition::default() {
                    task.all_checked = true;
                    Some(ScanPosition::default())
                } else {
                    next
                }
            }
            (broker, _) => elect(view, Cause::Came, broker.is_some(), task.position, records),
        };
        if let Some(position) = next {
            task.position = position;
            self.tasks.push_front(task);
            return false;
        }
        match (task.broker, task.goal) {
            (Some((id, epoch)), Goal::Fence) => {
                records.push(registration_change(0, id, epoch, |record| {
                    record.fenced = FENCE;
                }));
            }
            (Some((id, _)), Goal::RemoveDirectories(lost)) => {
                records.extend(remove_directories(view.image, id, &lost));
            }
            _ => {}
        }
        true
    }
}

impl Task {
    fn new(broker: Option<(NodeId, BrokerEpoch)>, goal: Goal) -> Self {
        Self {
            broker,
            goal,
            position: ScanPosition::default(),
            all_checked: false,
            pause: None,
        }
    }

    fn is_of(&self, id: NodeId) -> bool {
        self.broker.is_some_and(|(broker, _)| broker == id)
    }

    /// Whether the incarnation is still registered and in the state that the task is for.
    fn is_wanted(&self, image: &Image) -> bool {
        let Some((id, epoch)) = self.broker else {
            return true;
        };
        let is_valid = |broker: &Broker| {
            broker.epoch == epoch && (self.goal.removes_directories() || !broker.fenced)
        };
        image.broker(id).is_some_and(is_valid)
    }
}

/// The broker begins to shut down.
pub(super) fn shutdown_record(broker: &Broker) -> VersionedRecord {
    registration_change(1, broker.id, broker.epoch, |record| {
        record.in_controlled_shutdown = 1;
    })
}

/// Runs one step of the first task.
pub(in crate::controller) fn step(
    view: &View<'_>,
    handovers: &mut Handovers,
    brokers: &mut Sessions,
    records: &mut DecisionDraft<'_>,
) {
    let Some(task) = handovers.tasks.pop_front() else {
        return;
    };
    if !task.is_wanted(view.image) {
        return;
    }
    let (broker, goal) = (task.broker, task.goal.clone());
    let done = handovers.run(view, task, records);
    if let Some((id, _)) = broker.filter(|_| done) {
        match goal {
            Goal::Fence => brokers.report(id, true, -1),
            Goal::Shutdown => {
                let offset = view.last_of(records).0;
                brokers.set_shutdown_offset(id, offset);
            }
            Goal::RemoveDirectories(_) => brokers.reset_offset(id),
            Goal::Elect => {}
        }
    }
}

/// Producers wait for new leaders, so those come first if one step is not enough for all changes.
fn leave(
    view: &View<'_>,
    id: NodeId,
    task: &mut Task,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let (start, count) = (ScanPosition::default(), records.len());
    if task.all_checked {
        return leaders::leave_in_sync(view, id, task.position, records);
    }
    let (image, free) = (view.image, view.settings.slice.saturating_sub(count));
    // Leaders are members too, and cheaper to find.
    let mut led = image.partitions_with_leader(id);
    let members = || image.partitions_with_isr_member_around(id, start);
    if task.position == start && led.nth(free).is_none() && members().nth(free).is_none() {
        return leaders::leave_in_sync(view, id, start, records);
    }
    records.reserve(free.min(leaders::SLICE));
    if let Some(next) = leaders::leave_led(view, id, task.position, records) {
        return Some(next);
    }
    task.all_checked = true;
    let mut leaders = members().map(|(_, found)| found.state.leader());
    if records.len() > count && leaders.any(|it| it >= 0 && it != id.0) {
        task.pause = Some((view.last_of(records), view.now.instant.plus_ms(PAUSE_MS)));
        return Some(start);
    }
    let key = |it: &VersionedRecord| match &it.record {
        Record::PartitionChange(it) => Some((it.topic_id, it.partition_id)),
        _ => None,
    };
    let written = BTreeSet::from_iter(records[count..].iter().filter_map(key));
    let rest = members().filter(
        |(
            _,
            FoundPartition {
                topic, index: at, ..
            },
        )| !written.contains(&(topic.id(), at.0)),
    );
    leaders::update_slice(view, Cause::Leaves(id), rest, usize::MAX, records)
}

/// Updates a slice of the partitions with replicas in failed directories. The first pass checks all
/// of them, most of which need no change if the replica is not in sync; the second pass checks
/// those that joined the in-sync set again. A single step does both.
fn leave_directories(
    view: &View<'_>,
    id: NodeId,
    lost: &[Uuid],
    task: &Task,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let (image, cause, from) = (view.image, Cause::Leaves(id), task.position);
    if task.all_checked {
        let in_sync = image.partitions_in_sync_in_directories_around(id, lost, from);
        return leaders::update_slice(view, cause, in_sync, usize::MAX, records);
    }
    let all = image.partitions_in_directories_from(id, lost, from);
    leaders::update_slice(view, cause, all, CHECKS_MAX, records)
}

/// The registration without the failed directories.
fn remove_directories(image: &Image, id: NodeId, lost: &[Uuid]) -> Option<VersionedRecord> {
    let broker = image.broker(id)?;
    let known = broker.directories.iter().copied();
    let left: Vec<Uuid> = known.filter(|it| !lost.contains(it)).collect();
    tracing::warn!(
        "Log directories of broker {id} failed: {} offline, {} still online",
        lost.len(),
        left.len()
    );
    let change = registration_change(2, id, broker.epoch, |record| record.log_dirs = left);
    Some(change)
}

/// Updates a slice of the leaderless partitions. When a broker was unfenced, `all` of them are
/// checked: as in Java, a partition without a new leader may still lose its eligible replicas. A
/// task without a broker checks only partitions that could have a leader.
fn elect(
    view: &View<'_>,
    cause: Cause,
    all: bool,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let may_lead = |id| all || view.image.broker(id).is_some_and(Broker::is_active);
    let leaderless = view.image.partitions_without_leader_from(may_lead, from);
    leaders::update_slice(view, cause, leaderless, CHECKS_MAX, records)
}
