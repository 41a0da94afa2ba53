//! Leaders and in-sync replicas of many partitions at once, when a broker is added or removed or
//! loses a directory.

use super::election::{Election, UNCLEAN};
use super::partition_change::{Change, NO_LEADER};
use super::rules::Rules;
use crate::controller::configs::min_isr::KEY as MIN_ISR;
use crate::controller::configs::topic::{cluster_min_isr, cluster_value, effective_value};
use crate::controller::safeguards::{DecisionDraft, SafeguardPolicy};
pub(in crate::controller) use crate::controller::settings::SLICE;
use crate::controller::{Settings, View, levels};
use crate::image::{FoundPartition, Image, Partition, ScanPosition, TopicRef};
use crate::records::{BrokerRegistrationChangeRecord, Record, VersionedRecord};
use crate::types::{BrokerEpoch, NodeId, PartitionId, Uuid};

/// Why partitions are updated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum Cause {
    /// The broker leaves the in-sync sets.
    Leaves(NodeId),
    /// The broker may lead from now on, although the image still shows it as fenced.
    Comes(NodeId),
    /// A broker may lead, and the image already shows it.
    Came,
    /// The broker may have lost records: it leaves and is not eligible either (KIP-966).
    LostRecords(NodeId),
}

/// Appends a change for each of `partitions` that needs one.
pub(in crate::controller) fn update<'a>(
    view: &View<'a>,
    cause: Cause,
    partitions: impl Iterator<Item = FoundPartition<'a>>,
    records: &mut DecisionDraft<'_>,
) {
    let mut updates = Updates::new(view, cause);
    partitions.for_each(|partition| updates.change(partition, records));
}

/// Appends changes of `partitions` until there are [`Settings::slice`] records or `max` partitions
/// were checked. Returns the position to continue from, `None` after the last partition.
pub(in crate::controller) fn update_slice<'a>(
    view: &View<'a>,
    cause: Cause,
    partitions: impl Iterator<Item = (ScanPosition, FoundPartition<'a>)>,
    max: usize,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let mut updates = Updates::new(view, cause);
    for (count, (position, partition)) in partitions.enumerate() {
        if records.len() >= view.settings.slice || count >= max.max(view.settings.slice) {
            return Some(position);
        }
        updates.change(partition, records);
    }
    None
}

/// Limit of partitions checked in one step when many of them may not need a change.
pub(in crate::controller) const CHECKS_MAX: usize = 4 * SLICE;

/// Computes the changes of many partitions for one cause.
struct Updates<'a> {
    rules: Rules<'a>,
    configs: ElectionConfigs<'a>,
    cause: Cause,
    /// The configuration of the last topic: its other partitions follow.
    last_topic: Option<(Uuid, ElectionConfig)>,
}

impl<'a> Updates<'a> {
    fn new(view: &View<'a>, cause: Cause) -> Self {
        Self {
            rules: Rules::new(SafeguardPolicy::of(view)),
            configs: ElectionConfigs::new(view),
            cause,
            last_topic: None,
        }
    }

    /// Adds the change that the partition needs.
    fn change(&mut self, partition: FoundPartition<'a>, records: &mut DecisionDraft<'_>) {
        let (topic, old) = (partition.topic, partition.state);
        let config = match self.last_topic {
            Some((id, config)) if id == topic.id() => config,
            _ => self.configs.of_topic(topic),
        };
        self.last_topic = Some((topic.id(), config));
        if !self.is_unchanged(old, config.election) {
            self.compute(partition, config, records);
        }
    }

    fn compute(
        &self,
        partition: FoundPartition<'a>,
        config: ElectionConfig,
        records: &mut DecisionDraft<'_>,
    ) {
        let old = partition.state;
        let may_lead = |broker: i32| self.may_lead(old, broker);
        let isr = old.isr().iter().filter(|&&id| !self.is_leaving(id));
        let mut change = Change::new(self.rules, partition, config.min_isr)
            .may_lead(&may_lead)
            .election(config.election)
            .isr(isr.copied().collect());
        if let Cause::LostRecords(broker) = self.cause {
            change = change.unclean_shutdown(broker.0);
        }
        records.add(change);
    }

    fn is_leaving(&self, broker: i32) -> bool {
        let broker = NodeId(broker);
        self.cause == Cause::Leaves(broker) || self.cause == Cause::LostRecords(broker)
    }

    fn may_lead(&self, partition: Partition<'_>, broker: i32) -> bool {
        let is_active =
            self.cause == Cause::Comes(NodeId(broker)) || self.rules.image.is_active(broker);
        is_active
            && !self.is_leaving(broker)
            && self.rules.image.has_online_replica(partition, broker)
    }

    /// A cheap check for the most frequent partitions without a change: without eligible leader
    /// replicas, the last in-sync replica stays in sync while its broker is offline.
    fn is_unchanged(&self, old: Partition<'_>, election: Election) -> bool {
        old.leader() == NO_LEADER
            && !self.rules.elr_enabled
            && old.is_plain()
            && matches!(old.isr(), [last] if self.is_leaving(*last))
            && (election != Election::Unclean
                || !old.replicas().iter().any(|id| self.may_lead(old, *id)))
    }
}

/// The type of a periodic or requested election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum ElectionType {
    /// The first replica of a partition becomes its leader.
    Preferred,
    /// A partition without a leader gets one that may lack records.
    Unclean,
}

impl ElectionType {
    /// Whether the partition needs such an election.
    pub(super) fn is_needed(self, partition: Partition<'_>) -> bool {
        match self {
            Self::Preferred => !partition.led_by_preferred(),
            Self::Unclean => partition.leader() == NO_LEADER,
        }
    }

    /// How many partitions need such an election.
    pub(super) fn needed_count(self, image: &Image) -> usize {
        match self {
            Self::Preferred => image.not_led_by_preferred_count(),
            Self::Unclean => image.leaderless_count(),
        }
    }
}

/// Elects leaders of single partitions.
pub(in crate::controller) struct Elections<'a> {
    pub(super) rules: Rules<'a>,
    configs: ElectionConfigs<'a>,
    pub(super) kind: ElectionType,
}

impl<'a> Elections<'a> {
    pub(in crate::controller) fn new(view: &View<'a>, kind: ElectionType) -> Self {
        Self {
            rules: Rules::new(SafeguardPolicy::of(view)),
            configs: ElectionConfigs::new(view),
            kind,
        }
    }

    /// Whether the topic's configuration allows unclean elections.
    pub(super) fn allows_unclean(&self, topic: TopicRef<'_>) -> bool {
        self.configs.allows_unclean(topic)
    }

    /// The change by which the partition gets a leader, if that is possible.
    pub(in crate::controller) fn elect(&self, partition: FoundPartition<'a>) -> Change<'a> {
        let topic = partition.topic;
        let election = match self.kind {
            ElectionType::Preferred => Election::Preferred,
            ElectionType::Unclean => Election::Unclean,
        };
        Change::new(self.rules, partition, self.configs.of_topic(topic).min_isr).election(election)
    }

    /// A cheap check for preferred elections without a change: the first replica cannot lead, the
    /// leader can, and the partition has no other pending change. While a broker is offline, this
    /// holds for all partitions that it led.
    pub(super) fn is_futile(&self, partition: Partition<'_>) -> bool {
        let can_lead = |broker: i32| {
            partition.isr().contains(&broker) && self.rules.image.may_lead(partition, broker)
        };
        let first = self.rules.first_of(partition.replicas(), |_| true);
        self.kind == ElectionType::Preferred
            && partition.is_plain()
            && !first.is_some_and(|id| can_lead(id) && id != partition.leader())
            && !self.rules.demoted.contains(partition.leader())
            && can_lead(partition.leader())
    }
}

/// The configuration of a topic that affects its elections.
#[derive(Clone, Copy)]
pub(in crate::controller) struct ElectionConfig {
    /// Unclean if the configuration allows it.
    pub election: Election,
    /// The effective min.insync.replicas.
    pub min_isr: usize,
}

/// The election configurations of topics. The cluster-wide values are computed once.
pub(in crate::controller) struct ElectionConfigs<'a> {
    image: &'a Image,
    settings: &'a Settings,
    default: ElectionConfig,
}

impl<'a> ElectionConfigs<'a> {
    pub(in crate::controller) fn new(view: &View<'a>) -> Self {
        Self::of(view.image, view.settings)
    }

    pub(in crate::controller) fn of(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            image,
            settings,
            default: ElectionConfig {
                election: election_of(cluster_value(image, settings, UNCLEAN)),
                min_isr: cluster_min_isr(image, settings),
            },
        }
    }

    pub(in crate::controller) fn allows_unclean(&self, topic: TopicRef<'_>) -> bool {
        self.election(topic) == Election::Unclean
    }

    fn election(&self, topic: TopicRef<'_>) -> Election {
        let value = || effective_value(self.image, self.settings, topic.name(), UNCLEAN);
        match topic.config().and_then(|own| own.get(UNCLEAN)) {
            Some(_) => election_of(value()),
            None => self.default.election,
        }
    }

    pub(in crate::controller) fn of_topic(&self, topic: TopicRef<'_>) -> ElectionConfig {
        let own = topic.config();
        let is_set = |key| own.is_some_and(|own| own.get(key).is_some());
        let value = |key| effective_value(self.image, self.settings, topic.name(), key);
        let mut config = self.default;
        config.election = self.election(topic);
        if is_set(MIN_ISR) {
            let min_isr = value(MIN_ISR).and_then(|value| value.trim().parse().ok());
            config.min_isr = min_isr.unwrap_or(1);
        }
        if config.min_isr > 1 {
            let first = topic.partition(PartitionId(0));
            let replication_factor = first.map_or(1, |it| it.replicas().len());
            config.min_isr = config.min_isr.min(replication_factor);
        }
        config
    }
}

fn election_of(unclean: Option<String>) -> Election {
    match unclean.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        true => Election::Unclean,
        false => Election::Online,
    }
}

/// Removes the previous incarnation of a registering broker from in-sync sets, one slice per call.
/// Without proof of a clean shutdown its replicas are not eligible either. Returns `None` when
/// nothing is left.
pub(in crate::controller) fn remove_incarnation(
    view: &View<'_>,
    id: NodeId,
    clean: bool,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    if levels::elr_enabled(view.image) && !clean {
        let members = view.image.partitions_with_member_around(id, from);
        update_slice(view, Cause::LostRecords(id), members, usize::MAX, records)
    } else {
        leave_in_sync(view, id, from, records)
    }
}

/// Removes an unregistered broker from in-sync sets and updates partitions in which it is eligible,
/// one slice per call, each partition once.
pub(in crate::controller) fn leave_all(
    view: &View<'_>,
    id: NodeId,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let members = view.image.partitions_with_member_from(id, from);
    update_slice(view, Cause::Leaves(id), members, CHECKS_MAX, records)
}

/// Removes the broker from in-sync sets, one slice per call. Returns `None` if this slice was the
/// last one. Without eligible leader replicas it stays in the sets in which it is alone.
pub(in crate::controller) fn leave_in_sync(
    view: &View<'_>,
    id: NodeId,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let members = view.image.partitions_with_isr_member_around(id, from);
    update_slice(view, Cause::Leaves(id), members, usize::MAX, records)
}

/// Removes the broker from the in-sync sets of the partitions that it leads, one slice per call.
pub(in crate::controller) fn leave_led(
    view: &View<'_>,
    id: NodeId,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let led = view.image.partitions_with_leader_from(id, from);
    update_slice(view, Cause::Leaves(id), led, usize::MAX, records)
}

/// A change of a registration. `version` is the lowest one that has the changed field.
pub(in crate::controller) fn registration_change(
    version: i16,
    id: NodeId,
    epoch: BrokerEpoch,
    change: impl FnOnce(&mut BrokerRegistrationChangeRecord),
) -> VersionedRecord {
    let mut record = BrokerRegistrationChangeRecord {
        broker_id: id.0,
        broker_epoch: epoch.0,
        ..BrokerRegistrationChangeRecord::default()
    };
    change(&mut record);
    Record::BrokerRegistrationChange(record).at(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::{World, dir, partition};
    use crate::records::PartitionRecord;

    fn on_both(isr: &[i32], leader: i32) -> PartitionRecord {
        partition(&[1, 2], isr, leader)
    }

    /// One topic with a partition of each kind.
    fn world(elr: bool, follower_lives: bool, unclean: bool) -> World {
        let mut world = World::at_level(if elr { 33 } else { 20 });
        world.broker(1, &[dir(1)]);
        world.broker(2, &[dir(2)]);
        if !follower_lives {
            world.change(2, |it| it.fenced = 1);
        }
        if unclean {
            world.config(2, "t", UNCLEAN, "true");
        }
        let moving = PartitionRecord {
            adding_replicas: vec![2],
            ..on_both(&[1], NO_LEADER)
        };
        let kinds = vec![
            on_both(&[1], NO_LEADER),
            on_both(&[1], 1),
            on_both(&[2], NO_LEADER),
            on_both(&[2], 2),
            on_both(&[1, 2], NO_LEADER),
            on_both(&[1, 2], 1),
            moving,
        ];
        world.topic("t", Uuid::from_u128(0x70), kinds);
        world
    }

    /// The partitions that are skipped for this cause.
    fn skipped(world: &mut World, cause: Cause) -> Vec<i32> {
        world.rule(|view, _| {
            let updates = Updates::new(view, cause);
            let mut skipped = Vec::new();
            for FoundPartition {
                topic,
                index: id,
                state: old,
            } in view.image.partitions()
            {
                let config = updates.configs.of_topic(topic);
                if updates.is_unchanged(old, config.election) {
                    let mut records = DecisionDraft::default();
                    updates.compute(
                        FoundPartition {
                            topic,
                            index: id,
                            state: old,
                        },
                        config,
                        &mut records,
                    );
                    assert!(records.is_empty(), "{id} {cause:?}");
                    skipped.push(id.0);
                }
            }
            skipped
        })
    }

    #[test]
    fn skipped_partitions_need_no_change() {
        let one = NodeId(1);
        for (elr, follower_lives, unclean, wanted) in [
            (false, false, false, &[0][..]),
            (false, true, false, &[0]),
            (false, false, true, &[0]),
            (false, true, true, &[]),
            (true, true, false, &[]),
            (true, false, true, &[]),
        ] {
            let mut world = world(elr, follower_lives, unclean);
            for cause in [Cause::Leaves(one), Cause::LostRecords(one)] {
                let skipped = skipped(&mut world, cause);
                assert_eq!(
                    skipped, wanted,
                    "{elr} {follower_lives} {unclean} {cause:?}"
                );
            }
            for cause in [Cause::Comes(one), Cause::Came] {
                assert_eq!(skipped(&mut world, cause), [0; 0], "{cause:?}");
            }
        }
    }
}
