//! The rules of elections, eligible replicas, reassignments and directories.

use crate::controller::partitions::election::Election;
use crate::controller::partitions::partition_change::*;
use crate::controller::partitions::rules::ElectionRules;
use crate::controller::protections::ProtectionPolicy;
use crate::controller::tests::{World, dir, partition, summary};
use crate::records::{PartitionRecord, VersionedRecord};
use crate::types::features::MetadataVersion;
use crate::types::ids::{DIR_MIGRATING, DIR_UNASSIGNED};
use crate::types::{PartitionId, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);

/// A partition on brokers 1, 2 and 3, led by 1, all in sync.
fn healthy() -> PartitionRecord {
    PartitionRecord {
        leader_epoch: 4,
        partition_epoch: 7,
        ..partition(&[1, 2, 3], &[1, 2, 3], 1)
    }
}

fn with_isr(isr: &[i32]) -> PartitionRecord {
    PartitionRecord {
        isr: isr.to_vec(),
        ..healthy()
    }
}

fn with_elr(isr: &[i32], elr: &[i32]) -> PartitionRecord {
    PartitionRecord {
        eligible_leader_replicas: Some(elr.to_vec()),
        ..with_isr(isr)
    }
}

fn leaderless(elr: &[i32], last_known: &[i32]) -> PartitionRecord {
    PartitionRecord {
        leader: NO_LEADER,
        last_known_elr: Some(last_known.to_vec()),
        ..with_elr(&[], elr)
    }
}

/// A partition during a reassignment.
fn moving(isr: &[i32], adding: &[i32], removing: &[i32]) -> PartitionRecord {
    PartitionRecord {
        adding_replicas: adding.to_vec(),
        removing_replicas: removing.to_vec(),
        ..partition(&[1, 2, 3, 4], isr, 1)
    }
}

/// One partition in a cluster of brokers 1 to 5.
struct Case {
    world: World,
    /// The brokers that may lead.
    online: Vec<i32>,
    min_isr: usize,
}

impl Case {
    fn at_level(level: i16, mut partition: PartitionRecord) -> Self {
        let mut world = World::at_level(level);
        let has_directories = MetadataVersion(level).directory_assignment();
        for id in 1..=5 {
            world.broker(id, &[dir(id)][..usize::from(has_directories)]);
        }
        if !has_directories {
            partition.directories = Vec::new();
        }
        if !MetadataVersion(level).is_elr_supported() {
            partition.eligible_leader_replicas = None;
            partition.last_known_elr = None;
        }
        world.topic("t", TOPIC, vec![partition]);
        Self {
            world,
            online: vec![1, 2, 3, 4, 5],
            min_isr: 1,
        }
    }

    /// At the newest level, with eligible leader replicas.
    fn new(partition: PartitionRecord) -> Self {
        Self::at_level(33, partition)
    }

    /// At 4.0-IV0: with directories, but without eligible leader replicas.
    fn without_elr(partition: PartitionRecord) -> Self {
        Self::at_level(22, partition)
    }

    fn online(mut self, online: &[i32]) -> Self {
        self.online = online.to_vec();
        self
    }

    fn min_isr(mut self, min_isr: usize) -> Self {
        self.min_isr = min_isr;
        self
    }

    fn record(
        &self,
        edit: impl for<'a> FnOnce(PartitionChangeBuilder<'a>) -> PartitionChangeBuilder<'a>,
    ) -> Option<VersionedRecord> {
        let image = &self.world.image;
        let found = image.partitions().next().unwrap();
        let may_lead = |broker: i32| self.online.contains(&broker);
        let settings = crate::controller::Settings::read([].into());
        let change = PartitionChangeBuilder::new(
            ElectionRules::new(ProtectionPolicy::resolve(image, &settings)),
            found,
            self.min_isr,
        )
        .may_lead(&may_lead);
        let record = edit(change).record_without_comparison();
        if let Some(record) = &record {
            record.encode().expect("the version has all fields");
        }
        record
    }

    /// The summary of the record, empty without one.
    fn change(
        &self,
        edit: impl for<'a> FnOnce(PartitionChangeBuilder<'a>) -> PartitionChangeBuilder<'a>,
    ) -> String {
        let record = self.record(edit);
        let summary = record.as_ref().map(summary).unwrap_or_default();
        summary.trim_start_matches("p0, ").to_owned()
    }
}

#[test]
fn no_record_without_a_change() {
    let case = Case::new(healthy());
    assert_eq!(case.change(|it| it), "");
    let same = case.change(|it| it.isr(vec![1, 2, 3]).recovery(RECOVERED));
    assert_eq!(same, "");
    // The leader is not the first replica, but this is no preferred election.
    let other_leader = PartitionRecord {
        leader: 2,
        ..healthy()
    };
    assert_eq!(Case::new(other_leader).change(|it| it), "");
}

#[test]
fn new_order_of_the_isr_is_a_change() {
    let change = Case::new(healthy()).change(|it| it.isr(vec![3, 2, 1]));
    assert_eq!(change, "isr [3, 2, 1]");
}

#[test]
fn offline_leader_is_replaced_by_the_next_replica_in_sync() {
    let case = Case::new(healthy()).online(&[2, 3]);
    let change = case.change(|it| it.isr(vec![3, 2]));
    assert_eq!(change, "isr [3, 2], leader 2", "in the order of replicas");
    let only_leader_in_sync = Case::without_elr(with_isr(&[1])).online(&[2, 3]);
    assert_eq!(only_leader_in_sync.change(|it| it), "leader -1");
}

#[test]
fn preferred_election_chooses_the_first_replica_if_possible() {
    let led_by_3 = || PartitionRecord {
        leader: 3,
        ..healthy()
    };
    for (partition, online, expected) in [
        (led_by_3(), &[1, 2, 3][..], "leader 1"),
        (led_by_3(), &[2, 3], ""),
        (led_by_3(), &[2], "leader 2"),
        (with_isr(&[1]), &[2, 3], "leader -1"),
    ] {
        let case = Case::without_elr(partition).online(online);
        let change = case.change(|it| it.election(Election::Preferred));
        assert_eq!(change, expected, "online {online:?}");
    }
}

#[test]
fn last_replica_stays_in_the_isr_without_elr() {
    let case = Case::without_elr(with_isr(&[1])).online(&[2, 3]);
    assert_eq!(case.change(|it| it.isr(Vec::new())), "leader -1");
}

#[test]
fn isr_can_be_empty_with_elr() {
    let case = Case::new(with_isr(&[1])).online(&[2, 3]);
    let change = case.change(|it| it.isr(Vec::new()));
    assert_eq!(change, "isr [], leader -1, elr [1], last [1]");
}

#[test]
fn replicas_are_eligible_while_the_isr_is_below_the_minimum() {
    let case = Case::new(with_elr(&[1, 2], &[3])).min_isr(2);
    assert_eq!(case.change(|it| it.isr(vec![1])), "isr [1], elr [2, 3]");
    let change = case.change(|it| it.isr(vec![1, 2, 3]));
    assert_eq!(change, "isr [1, 2, 3], elr []");
}

#[test]
fn replica_that_lost_records_is_not_eligible() {
    let case = Case::new(with_elr(&[1], &[2, 3])).min_isr(3);
    assert_eq!(case.change(|it| it.unclean_shutdown(2)), "elr [3]");
    let case = case.online(&[]);
    let change = case.change(|it| it.isr(Vec::new()).unclean_shutdown(1));
    assert_eq!(change, "isr [], leader -1, last [1]");
}

#[test]
fn elr_has_the_order_of_a_java_hash_set() {
    let replicas = [17, 3, 2, 1];
    let case = Case::new(partition(&replicas, &replicas, 1)).min_isr(2);
    // 17 and 1 have the same bucket.
    assert_eq!(case.change(|it| it.isr(vec![1])), "isr [1], elr [17, 2, 3]");
}

#[test]
fn eligible_replica_leads_only_if_the_isr_is_empty() {
    let case = Case::new(leaderless(&[2, 3], &[1])).min_isr(2).online(&[3]);
    assert_eq!(case.change(|it| it), "isr [3], leader 3, elr [2], last []");
    let case = Case::new(with_elr(&[1], &[2, 3])).min_isr(2);
    let change = case.online(&[2, 3]).change(|it| it);
    assert_eq!(change, "leader -1, last [1]");
}

#[test]
fn last_known_leader_is_elected_if_no_other_is_eligible() {
    let case = Case::new(leaderless(&[], &[1]));
    for election in [Election::Preferred, Election::Online, Election::Unclean] {
        let change = case.change(|it| it.election(election));
        assert_eq!(change, "isr [1], leader 1, last [], recovery 1");
    }
    let offline = Case::new(leaderless(&[], &[1])).online(&[2, 3]);
    let several = Case::new(leaderless(&[], &[1, 2]));
    let other_is_eligible = Case::new(leaderless(&[2], &[1])).online(&[1, 3]);
    let mut disabled = Case::new(leaderless(&[], &[1]));
    disabled
        .world
        .feature("eligible.leader.replicas.version", 0);
    for case in [offline, several, other_is_eligible.min_isr(2), disabled] {
        assert_eq!(case.change(|it| it), "");
    }
}

#[test]
fn unclean_election_leaves_only_the_new_leader_in_sync() {
    let case = Case::new(with_elr(&[1], &[3])).min_isr(2).online(&[2, 3]);
    let change = case.change(|it| it.election(Election::Unclean));
    assert_eq!(change, "isr [2], leader 2, elr [], recovery 1");
    let recovering = PartitionRecord {
        leader_recovery_state: RECOVERING,
        ..with_isr(&[1])
    };
    let case = Case::without_elr(recovering).online(&[2]);
    let change = case.change(|it| it.election(Election::Unclean));
    assert_eq!(change, "isr [2], leader 2", "already recovering");
}

#[test]
fn unclean_election_prefers_replicas_in_sync() {
    let case = Case::new(healthy()).online(&[2, 3]);
    let change = case.change(|it| it.isr(vec![3]).election(Election::Unclean));
    assert_eq!(change, "isr [3], leader 3");
}

#[test]
fn end_of_the_recovery_is_written() {
    let recovering = PartitionRecord {
        leader_recovery_state: RECOVERING,
        ..with_isr(&[1])
    };
    let change = Case::new(recovering).change(|it| it.recovery(RECOVERED));
    assert_eq!(change, "recovery 0");
}

#[test]
fn smaller_isr_has_a_new_leader_epoch_below_3_6_iv0() {
    let shrink = |level| Case::at_level(level, healthy()).change(|it| it.isr(vec![1, 2]));
    assert_eq!(shrink(11), "isr [1, 2], leader 1");
    assert_eq!(shrink(12), "isr [1, 2]");
    let larger = Case::at_level(11, with_isr(&[1])).change(|it| it.isr(vec![1, 2]));
    assert_eq!(larger, "isr [1, 2]");
}

#[test]
fn record_version_follows_the_metadata_version() {
    for (level, version) in [(7, 0), (16, 0), (17, 1), (22, 1), (23, 2), (33, 2)] {
        let record = Case::at_level(level, healthy()).record(|it| it.isr(vec![1]));
        assert_eq!(record.unwrap().version, version, "at level {level}");
    }
}

#[test]
fn reassignment_ends_when_the_added_replicas_are_in_sync() {
    let case = Case::new(moving(&[1, 2, 3], &[4], &[3]));
    assert_eq!(case.change(|it| it), "");
    assert_eq!(case.change(|it| it.isr(vec![1, 2])), "isr [1, 2]");
    assert_eq!(
        case.change(|it| it.isr(vec![1, 2, 3, 4])),
        "isr [1, 2, 4], leader 1, replicas [1, 2, 4], removing [], adding [], \
         directories [1, 2, 4]",
        "the leader gets a new epoch, so that fetches of the removed replica fail"
    );
}

#[test]
fn shrinking_reassignment_waits_for_all_other_replicas() {
    let case = Case::new(moving(&[1, 2, 3], &[], &[3, 4]));
    assert_eq!(case.change(|it| it.isr(vec![1, 3])), "isr [1, 3]");
    let change = case.change(|it| it);
    assert!(change.contains("isr [1, 2]") && change.contains("replicas [1, 2]"));
}

#[test]
fn reassignment_does_not_end_with_an_empty_isr() {
    let case = Case::without_elr(moving(&[3], &[], &[3])).online(&[3]);
    assert!(!case.change(|it| it).contains("replicas"));
}

#[test]
fn reassignment_can_remove_the_leader() {
    let case = Case::new(moving(&[1, 2, 3], &[4], &[1]));
    let change = case.change(|it| it.isr(vec![1, 2, 3, 4]));
    assert!(change.contains("leader 2, replicas [2, 3, 4]"), "{change}");
}

#[test]
fn reassignment_that_only_adds_keeps_the_leader_epoch() {
    let case = Case::new(moving(&[1, 2, 3], &[4], &[]));
    let change = case.change(|it| it.isr(vec![1, 2, 3, 4]));
    assert_eq!(change, "isr [1, 2, 3, 4], adding []");
}

#[test]
fn changed_directory_is_written_with_the_other_ones() {
    let case = Case::new(healthy());
    let change = case.change(|it| it.directory(2, dir(9)));
    assert_eq!(change, "directories [1, 9, 3]");
    assert_eq!(case.change(|it| it.directory(2, dir(2))), "");
    let old = Case::at_level(16, healthy());
    assert_eq!(old.change(|it| it.directory(2, dir(9))), "");
}

#[test]
fn default_directory_depends_on_the_number_of_directories() {
    let mut world = World::at_level(33);
    world.broker(1, &[dir(1)]);
    world.broker(2, &[dir(2), dir(22)]);
    world.broker(3, &[]);
    let expected = [dir(1), DIR_UNASSIGNED, DIR_MIGRATING, DIR_UNASSIGNED];
    assert_eq!(
        [1, 2, 3, 9].map(|id| world.image.default_directory(id)),
        expected
    );
}

#[test]
fn replica_in_a_failed_directory_cannot_lead() {
    let lost = crate::types::ids::DIR_LOST;
    for (directory, can_lead) in [
        (dir(1), true),
        (dir(12), false),
        (DIR_UNASSIGNED, true),
        (DIR_MIGRATING, true),
        (lost, false),
    ] {
        let mut world = World::with_brokers(&[1, 2]);
        let record = PartitionRecord {
            directories: vec![directory],
            ..partition(&[1], &[1], 1)
        };
        world.topic("t", TOPIC, vec![record]);
        let topic = world.image.topic_by_id(TOPIC).unwrap();
        let partition = topic.partition(PartitionId(0)).unwrap();
        assert_eq!(world.image.may_lead(partition, 1), can_lead, "{directory}");
        assert!(!world.image.may_lead(partition, 2), "no replica");
    }
}
