//! Updates the leaders and ISRs of many partitions at once, when a broker is fenced, unfenced,
//! registered or unregistered, or loses a directory.

use super::election::Election;
use super::partition_change::{NO_LEADER, PartitionChangeBuilder};
use super::rules::ElectionRules;
use crate::controller::configs::topic::cluster_min_isr;
use crate::controller::configs::unclean::UncleanElections;
use crate::controller::protections::{DecisionDraft, ProtectionPolicy};
pub(in crate::controller) use crate::controller::settings::CHANGES_PER_STEP;
use crate::controller::{View, levels};
use crate::image::{FoundPartition, Image, Partition, ScanPosition, TopicRef};
use crate::keys::MIN_ISR;
use crate::records::{BrokerRegistrationChangeRecord, Record, VersionedRecord};
use crate::types::{BrokerEpoch, NodeId, PartitionId, Uuid};

/// The change in a broker's state that causes an update of partition leaders and ISRs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum BrokerChange {
    /// The broker leaves the ISRs.
    LeavesIsrs(NodeId),
    /// The broker is being unfenced: it may lead, although the image still shows it as fenced.
    Unfencing(NodeId),
    /// A broker has become able to lead, and the image already shows that.
    Unfenced,
    /// The broker may have lost records: it leaves the ISRs and the ELRs (KIP-966).
    LostRecords(NodeId),
}

/// Appends a PartitionChangeRecord for each of `partitions` whose state the broker change affects.
pub(in crate::controller) fn update<'a>(
    view: &View<'a>,
    cause: BrokerChange,
    partitions: impl Iterator<Item = FoundPartition<'a>>,
    records: &mut DecisionDraft<'_>,
) {
    let mut updater = PartitionUpdater::new(view, cause);
    for partition in partitions {
        updater.update(partition, records);
    }
}

/// Appends PartitionChangeRecords for `partitions`, until there are `Settings::changes_per_step`
/// records or `checks_max` partitions were checked. Returns the position to continue from, or
/// `None` after the last partition.
pub(in crate::controller) fn update_slice<'a>(
    view: &View<'a>,
    cause: BrokerChange,
    partitions: impl Iterator<Item = (ScanPosition, FoundPartition<'a>)>,
    checks_max: usize,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let mut updater = PartitionUpdater::new(view, cause);
    for (checked_count, (position, partition)) in partitions.enumerate() {
        if records.len() >= view.settings.changes_per_step
            || checked_count >= checks_max.max(view.settings.changes_per_step)
        {
            return Some(position);
        }
        updater.update(partition, records);
    }
    None
}

/// The maximum number of partitions that one step checks. It bounds the time of a scan in which
/// most partitions need no change.
pub(in crate::controller) const PARTITION_CHECKS_PER_STEP_MAX: usize = 4 * CHANGES_PER_STEP;

/// Computes the leader and ISR changes of many partitions for one [`BrokerChange`].
struct PartitionUpdater<'a> {
    rules: ElectionRules<'a>,
    configs: ElectionConfigs,
    cause: BrokerChange,
    /// The id and config of the previous partition's topic. This saves lookups, because the
    /// partitions of a topic are updated one after another.
    last_topic_config: Option<(Uuid, ElectionConfig)>,
}

impl<'a> PartitionUpdater<'a> {
    fn new(view: &View<'a>, cause: BrokerChange) -> Self {
        Self {
            rules: ElectionRules::new(ProtectionPolicy::of(view)),
            configs: ElectionConfigs::new(view),
            cause,
            last_topic_config: None,
        }
    }

    /// Adds a PartitionChangeRecord if the broker change affects the partition.
    fn update(&mut self, partition: FoundPartition<'a>, records: &mut DecisionDraft<'_>) {
        let topic = partition.topic;
        let config = match self.last_topic_config {
            Some((id, config)) if id == topic.id() => config,
            _ => self.configs.of_topic(topic),
        };
        self.last_topic_config = Some((topic.id(), config));

        if !self.is_unchanged(partition.state, config.election) {
            self.add_change(partition, config, records);
        }
    }

    fn add_change(
        &self,
        partition: FoundPartition<'a>,
        config: ElectionConfig,
        records: &mut DecisionDraft<'_>,
    ) {
        let old = partition.state;
        let may_lead = |broker: i32| self.may_lead(old, broker);
        let isr = old.isr().iter().filter(|&&id| !self.is_leaving(id));

        let mut change = PartitionChangeBuilder::new(self.rules, partition, config.min_isr)
            .may_lead(&may_lead)
            .election(config.election)
            .isr(isr.copied().collect());
        if let BrokerChange::LostRecords(broker) = self.cause {
            change = change.unclean_shutdown(broker.0);
        }
        records.add(change);
    }

    fn is_leaving(&self, broker: i32) -> bool {
        let broker = NodeId(broker);
        self.cause == BrokerChange::LeavesIsrs(broker)
            || self.cause == BrokerChange::LostRecords(broker)
    }

    fn may_lead(&self, partition: Partition<'_>, broker: i32) -> bool {
        let is_active = self.cause == BrokerChange::Unfencing(NodeId(broker))
            || self.rules.image.is_active(broker);
        is_active
            && !self.is_leaving(broker)
            && self.rules.image.has_online_replica(partition, broker)
    }

    /// Cheaply detects the most frequent case of a partition that needs no change: without eligible
    /// leader replicas, the last in-sync replica stays in the ISR while its broker is offline.
    fn is_unchanged(&self, old: Partition<'_>, election: Election) -> bool {
        old.leader() == NO_LEADER
            && !self.rules.elr_enabled
            && old.has_no_reassignment_or_elr()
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
    /// Whether the partition needs an election of this type.
    pub(super) fn is_needed(self, partition: Partition<'_>) -> bool {
        match self {
            Self::Preferred => !partition.led_by_preferred(),
            Self::Unclean => partition.leader() == NO_LEADER,
        }
    }

    /// How many partitions need an election of this type.
    pub(super) fn needed_count(self, image: &Image) -> usize {
        match self {
            Self::Preferred => image.not_led_by_preferred_count(),
            Self::Unclean => image.leaderless_count(),
        }
    }
}

/// Runs preferred or unclean elections for single partitions.
pub(in crate::controller) struct LeaderElector<'a> {
    pub(in crate::controller) rules: ElectionRules<'a>,
    pub(super) configs: ElectionConfigs,
    pub(super) kind: ElectionType,
}

impl<'a> LeaderElector<'a> {
    pub(in crate::controller) fn new(view: &View<'a>, kind: ElectionType) -> Self {
        Self {
            rules: ElectionRules::new(ProtectionPolicy::of(view)),
            configs: ElectionConfigs::new(view),
            kind,
        }
    }

    /// Returns a builder for the partition's leader election. It yields no record if nothing
    /// changes.
    pub(in crate::controller) fn election_change(
        &self,
        partition: FoundPartition<'a>,
    ) -> PartitionChangeBuilder<'a> {
        let topic = partition.topic;
        let election = match self.kind {
            ElectionType::Preferred => Election::Preferred,
            ElectionType::Unclean => Election::Unclean,
        };
        PartitionChangeBuilder::new(self.rules, partition, self.configs.of_topic(topic).min_isr)
            .election(election)
    }

    /// Cheaply detects a preferred election that would change nothing: the preferred replica cannot
    /// lead, the current leader can, and the partition has no other pending change. While a broker
    /// is offline, this holds for all partitions of which it is the preferred replica.
    pub(super) fn is_futile(&self, partition: Partition<'_>) -> bool {
        let can_lead = |broker: i32| {
            partition.isr().contains(&broker) && self.rules.image.may_lead(partition, broker)
        };
        let preferred_replica = self
            .rules
            .best_ranked_replica(partition.replicas(), |_| true);

        self.kind == ElectionType::Preferred
            && partition.has_no_reassignment_or_elr()
            && !preferred_replica.is_some_and(|id| can_lead(id) && id != partition.leader())
            && !self.rules.demoted_brokers.contains(partition.leader())
            && can_lead(partition.leader())
    }
}

/// The configuration of a topic that affects its elections.
#[derive(Clone, Copy)]
pub(in crate::controller) struct ElectionConfig {
    /// [`Election::Unclean`] if the topic allows unclean elections, otherwise [`Election::Online`].
    pub election: Election,
    /// The effective `min.insync.replicas`. A partition can have fewer replicas.
    pub min_isr: usize,
}

/// Looks up the election configs of topics. The cluster-wide defaults are computed only once.
pub(in crate::controller) struct ElectionConfigs {
    unclean_elections: UncleanElections,
    default_min_isr: usize,
    /// See [`ElectionRules::fixes_elr_bugs`].
    fixes_elr_bugs: bool,
}

impl ElectionConfigs {
    pub(in crate::controller) fn new(view: &View<'_>) -> Self {
        let policy = ProtectionPolicy::of(view);
        Self {
            unclean_elections: policy.unclean_elections(),
            default_min_isr: cluster_min_isr(view.image, view.settings),
            fixes_elr_bugs: policy.protections_enabled(),
        }
    }

    pub(in crate::controller) fn allows_unclean(&self, topic: TopicRef<'_>) -> bool {
        self.unclean_elections.allows_unclean(topic.config())
    }

    pub(in crate::controller) fn of_topic(&self, topic: TopicRef<'_>) -> ElectionConfig {
        let topic_configs = topic.config();
        let election = if self.unclean_elections.allows_unclean(topic_configs) {
            Election::Unclean
        } else {
            Election::Online
        };

        let mut config = ElectionConfig {
            election,
            min_isr: self.default_min_isr,
        };
        if let Some(value) = topic_configs.and_then(|configs| configs.get(MIN_ISR)) {
            config.min_isr = value.trim().parse().unwrap_or(1);
        }

        // Kafka caps the min ISR at the replication factor of the first partition (KAFKA-21266).
        if !self.fixes_elr_bugs && config.min_isr > 1 {
            let first_partition = topic.partition(PartitionId(0));
            let replication_factor =
                first_partition.map_or(1, |partition| partition.replicas().len());
            config.min_isr = config.min_isr.min(replication_factor);
        }
        config
    }
}

/// Removes the previous incarnation of a registering broker from the ISRs, a limited number of
/// partitions per call. Without proof of a clean shutdown, the broker is removed from the ELRs too.
/// Returns the position to continue from, or `None` when no partition is left.
pub(in crate::controller) fn remove_incarnation(
    view: &View<'_>,
    id: NodeId,
    was_clean_shutdown: bool,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    if levels::elr_enabled(view.image) && !was_clean_shutdown {
        let cause = BrokerChange::LostRecords(id);
        let partitions = view
            .image
            .partitions_with_isr_or_elr_member_around(id, from);
        update_slice(view, cause, partitions, usize::MAX, records)
    } else {
        leave_isrs(view, id, from, records)
    }
}

/// Removes a broker that is being unregistered from the ISRs, and updates the partitions that have
/// the broker in their ELR. Each call handles a limited number of partitions and returns the
/// position to continue from. Together, the calls check each partition once.
pub(in crate::controller) fn leave_all_partitions(
    view: &View<'_>,
    id: NodeId,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let partitions = view.image.partitions_with_isr_or_elr_member_from(id, from);
    update_slice(
        view,
        BrokerChange::LeavesIsrs(id),
        partitions,
        PARTITION_CHECKS_PER_STEP_MAX,
        records,
    )
}

/// Removes the broker from the ISRs, a limited number of partitions per call. Returns the position
/// to continue from, or `None` when no partition is left. Without eligible leader replicas, the
/// broker stays in an ISR of which it is the only member.
pub(in crate::controller) fn leave_isrs(
    view: &View<'_>,
    id: NodeId,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let cause = BrokerChange::LeavesIsrs(id);
    let partitions = view.image.partitions_with_isr_member_around(id, from);
    update_slice(view, cause, partitions, usize::MAX, records)
}

/// Removes the broker from the ISRs of the partitions that it leads, a limited number per call.
/// Returns the position to continue from, or `None` when no partition is left.
pub(in crate::controller) fn leave_led_partitions(
    view: &View<'_>,
    id: NodeId,
    from: ScanPosition,
    records: &mut DecisionDraft<'_>,
) -> Option<ScanPosition> {
    let cause = BrokerChange::LeavesIsrs(id);
    let led_partitions = view.image.partitions_with_leader_from(id, from);
    update_slice(view, cause, led_partitions, usize::MAX, records)
}

/// Builds a BrokerRegistrationChangeRecord, in which `set_field` sets the changed field. `version`
/// is the lowest record version that has this field.
pub(in crate::controller) fn registration_change(
    version: i16,
    id: NodeId,
    epoch: BrokerEpoch,
    set_field: impl FnOnce(&mut BrokerRegistrationChangeRecord),
) -> VersionedRecord {
    let mut record = BrokerRegistrationChangeRecord {
        broker_id: id.0,
        broker_epoch: epoch.0,
        ..BrokerRegistrationChangeRecord::default()
    };
    set_field(&mut record);
    Record::BrokerRegistrationChange(record).at(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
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
            world.config(2, "t", UNCLEAN_ELECTION_CONFIG, "true");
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
    fn skipped(world: &mut World, cause: BrokerChange) -> Vec<i32> {
        world.rule(|view, _| {
            let updater = PartitionUpdater::new(view, cause);
            let mut skipped = Vec::new();
            for FoundPartition {
                topic,
                index: id,
                state: old,
            } in view.image.partitions()
            {
                let config = updater.configs.of_topic(topic);
                if updater.is_unchanged(old, config.election) {
                    let mut records = DecisionDraft::default();
                    updater.add_change(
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
            for cause in [
                BrokerChange::LeavesIsrs(one),
                BrokerChange::LostRecords(one),
            ] {
                let skipped = skipped(&mut world, cause);
                assert_eq!(
                    skipped, wanted,
                    "{elr} {follower_lives} {unclean} {cause:?}"
                );
            }
            for cause in [BrokerChange::Unfencing(one), BrokerChange::Unfenced] {
                assert_eq!(skipped(&mut world, cause), [0; 0], "{cause:?}");
            }
        }
    }
}
