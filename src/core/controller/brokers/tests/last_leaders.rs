//! The last new leaders of a large broker are committed before its other ISRs shrink.

use super::*;
use crate::types::{Instant, Offset};

#[test]
fn next_step_waits_briefly_for_that_commit_unless_another_broker_leaves() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.settings.changes_per_step = 3;
    let partitions = vec![on(&[2, 1]), on(&[1, 2]), on(&[2, 1]), on(&[1, 2])];
    world.topic("t", Uuid::from_u128(0x70), partitions);
    let decision = world.beat(1, |it| it.want_fence = true).unwrap();
    assert_eq!((decision.records.len(), world.led_by(1)), (2, 0));

    let end = Offset(world.next_offset());
    let tasks = &mut world.soft.handovers;
    assert_eq!(tasks.paused_until(end.prev()), Instant(world.now_ms + 25));
    assert_eq!(tasks.paused_until(end), Instant(0));
    tasks.fence_later(world.image.broker(NodeId(3)).unwrap());
    assert_eq!(tasks.paused_until(end.prev()), Instant(0));
}
