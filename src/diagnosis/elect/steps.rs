//! The order of the writes. Kafka's requests are unconditional, so each follows a fresh read.

use kraftd_common::Failure;
use kraftd_core::controller::RECORDS_PER_OPERATION_MAX;
use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::types::{NodeId, PartitionId};

use super::case::{Case, Outcome, wins};
use super::reorder::Reorder;
use crate::facts::listed::PartitionName;
use crate::facts::quorum::QuorumView;

/// The partitions of one request.
const BATCH: usize = RECORDS_PER_OPERATION_MAX / 2;

/// For each partition of a request, why the controller has refused the change.
pub type Refusals = Vec<Option<String>>;

/// The active controller, and a file. After a failure, a request may still take effect.
pub trait Admin {
    /// The committed metadata.
    fn read(&mut self) -> Result<Image, Failure>;
    /// Replaces the saved lists durably.
    fn save(&mut self, lists: &[Reorder]) -> Result<(), Failure>;
    fn reassign(&mut self, targets: &[(&PartitionName, Vec<i32>)]) -> Result<Refusals, Failure>;
    fn elect_unclean(&mut self, partitions: &[&PartitionName]) -> Result<Refusals, Failure>;
}

/// What has become of the temporary lists.
#[derive(Debug, Default)]
pub struct Restored {
    pub count: usize,
    /// Another client has changed these lists, so they stay.
    pub foreign: Vec<PartitionName>,
    /// These are still saved.
    pub pending: Vec<Reorder>,
    /// The controller's reason for one of those.
    pub refusal: Option<String>,
}

/// Takes back the `lists` that are in effect in the fresh image `now`.
pub fn restore(
    admin: &mut impl Admin,
    now: &Image,
    lists: Vec<Reorder>,
    restored: &mut Restored,
) -> Result<(), Failure> {
    let mut due = Vec::new();
    for list in lists {
        match now.partition(list.topic_id, PartitionId(list.partition.index)) {
            Some(FoundPartition {
                topic,
                index,
                state: it,
            }) if list.is_in_effect(it) => due.push(Reorder {
                partition: PartitionName::of(topic, index),
                ..list
            }),
            Some(FoundPartition { state: it, .. }) if !list.is_undone(it) => {
                restored.foreign.push(list.partition)
            }
            _ => {}
        }
    }
    for some in due.chunks(BATCH) {
        let targets = Vec::from_iter(some.iter().map(|it| (&it.partition, it.back())));
        for (list, refusal) in some.iter().zip(admin.reassign(&targets)?) {
            if refusal.is_some() {
                restored.pending.push(list.clone());
                restored.refusal = refusal;
            } else {
                restored.count += 1;
            }
        }
    }
    admin.save(&restored.pending)
}

/// Elects the planned `cases`, which were made from the image `then`. A failure leaves the
/// temporary order, because a late election would take the wrong replica otherwise.
pub fn execute(
    admin: &mut impl Admin,
    then: &Image,
    cases: &mut [Case],
    restored: &mut Restored,
) -> Result<(), Failure> {
    let mut all = Vec::from_iter(cases.iter_mut().filter(|it| it.outcome == Outcome::Planned));
    for batch in all.chunks_mut(BATCH) {
        let mut open = Vec::from_iter(batch.iter_mut().map(|it| &mut **it));
        let now = admin.read()?;
        open.retain_mut(|it| it.confirm(then, &now, false));
        let lists = Vec::from_iter(open.iter().filter_map(|it| it.reorder.clone()));
        if !lists.is_empty() {
            admin.save(&[&restored.pending[..], &lists].concat())?;
            let targets = Vec::from_iter(lists.iter().map(|it| (&it.partition, it.forward())));
            let reordered = open.iter_mut().filter(|it| it.reorder.is_some());
            for (case, refusal) in reordered.zip(admin.reassign(&targets)?) {
                case.outcome = refusal.map_or(Outcome::Planned, Outcome::Refused);
            }
            let now = admin.read()?;
            open.retain_mut(|it| it.outcome == Outcome::Planned && it.confirm(then, &now, true));
        }
        let refusals = admin.elect_unclean(&Vec::from_iter(open.iter().map(|it| &it.partition)))?;
        let now = admin.read()?;
        for (case, refusal) in open.into_iter().zip(refusals) {
            let failed = refusal.map_or(Outcome::Changed, Outcome::Refused);
            case.outcome = case.led_in(&now).unwrap_or(failed);
        }
        restore(admin, &now, lists, restored)?;
    }
    Ok(())
}

impl Case {
    fn led_in(&self, now: &Image) -> Option<Outcome> {
        let found = now.partition(self.topic_id, PartitionId(self.partition.index))?;
        // The end of a reassignment removes the choice only after the others have caught up.
        let choice = self.choice.filter(|id| found.state.replicas().contains(id));
        match found.state.leader() {
            ..0 => None,
            leader if choice.is_some_and(|id| self.damage(leader, id).is_some()) => {
                Some(Outcome::Worse(leader))
            }
            leader => Some(Outcome::Led(leader)),
        }
    }

    /// Whether the plan still holds. If not, sets the outcome.
    fn confirm(&mut self, then: &Image, now: &Image, is_reordered: bool) -> bool {
        let holds = self.holds(then, now, is_reordered) == Some(true);
        if !holds {
            self.outcome = self.led_in(now).unwrap_or(Outcome::Changed);
        }
        holds
    }

    fn holds(&self, then: &Image, now: &Image, is_reordered: bool) -> Option<bool> {
        let index = PartitionId(self.partition.index);
        let old = then.partition(self.topic_id, index)?.state;
        let found @ FoundPartition { state: new, .. } = now.partition(self.topic_id, index)?;
        let state = |image: &Image, partition, id| {
            let broker = image.broker(NodeId(id))?;
            let is_online = image.has_online_replica(partition, id);
            Some((broker.epoch, broker.is_active(), is_online))
        };
        let has_list = match &self.reorder {
            Some(it) if is_reordered => it.is_in_effect(new),
            _ => (new.replicas(), new.removing()) == (old.replicas(), old.removing()),
        };
        let list = self.reorder.as_ref().map(|it| &it.temporary[..]);
        let (list, mut ids) = (
            list.unwrap_or_else(|| new.replicas()),
            old.replicas().iter(),
        );
        // The plan has considered the controller's file. Only the metadata has changed since.
        let no_file = QuorumView::default();
        let rules = no_file.rules(now);
        Some(
            has_list
                && new.leader_epoch() == old.leader_epoch()
                && ids.all(|id| state(then, old, *id) == state(now, new, *id))
                && wins(rules, found, list, self.choice?).is_ok(),
        )
    }
}
