//! Partitions that are skipped by a cheap check need no change.

use super::*;
use crate::controller::testing::{World, dir, partition};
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
        for (topic, id, old) in view.image.partitions() {
            let config = updates.configs.of_topic(topic);
            if updates.is_unchanged(old, config.election) {
                let change = updates.compute((topic, id, old), config);
                assert_eq!(change, None, "{id} {cause:?}");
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
