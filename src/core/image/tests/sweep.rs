//! Sweeps limit the size of the pools and do not change the image.

use super::super::*;
use super::*;
use crate::records::{PartitionRecord, RemoveTopicRecord};
use crate::types::SplitMix;

const ROWS: i32 = 100;
/// The limit of values: twice the used ones, a constant, and those that are added during a sweep.
const BOUND: usize = 2_500;

fn row(index: i32, rng: &mut SplitMix) -> PartitionRecord {
    let replicas: Vec<i32> = (0..3).map(|_| rng.below(1 << 30) as i32).collect();
    PartitionRecord {
        isr: replicas.clone(),
        leader: replicas[0],
        directories: vec![rng.uuid(), rng.uuid(), rng.uuid()],
        replicas,
        ..partition(index)
    }
}

fn sizes(image: &Image) -> [usize; 3] {
    let pools = &image.topics.pools;
    [
        pools.broker_lists.len(),
        pools.directories.len(),
        pools.rare_fields.len(),
    ]
}

/// The image after emitting and replaying its records, with new pools.
fn rebuilt(image: &Image) -> Image {
    let mut records = Vec::new();
    image.emit(&mut |record| records.push(record.record));
    let mut copy = Image::empty();
    for record in &records {
        copy.replay(record, Offset(1)).expect("emitted by an image");
    }
    copy
}

#[test]
fn pools_stay_small_after_many_reassignments() {
    let mut rng = SplitMix::new(7);
    let mut image = replayed(&random::newest(), [topic("t", TOPIC_ID)]);
    let first: Vec<Record> = (0..ROWS).map(|index| row(index, &mut rng).into()).collect();
    image = replayed(&image, first);
    let retained = image.clone();
    let shown = random::emitted(&retained).0;
    let mut neighbour = image.clone();
    let mut largest = 0;
    for step in 0..100_000_i64 {
        let target: Vec<i32> = (0..3).map(|_| rng.below(1 << 30) as i32).collect();
        let reassigned = PartitionChangeRecord {
            partition_id: rng.below(ROWS as u64) as i32,
            directories: Some(vec![rng.uuid(), rng.uuid(), rng.uuid()]),
            adding_replicas: Some(target[..1].to_vec()),
            leader: target[0],
            isr: Some(target.clone()),
            replicas: Some(target),
            ..change()
        };
        let offset = Offset(1_000 + step);
        image
            .replay(&reassigned.into(), offset)
            .expect("a valid record");
        largest = largest.max(*sizes(&image).iter().max().expect("three pools"));
        if step % 10_000 == 0 {
            image.check().expect("a valid image");
            assert!(image == rebuilt(&image));
            neighbour.check().expect("a valid image");
            neighbour = image.clone();
        }
    }
    assert!(largest <= BOUND, "{largest} values for {ROWS} rows");
    assert!(image == rebuilt(&image));
    assert_eq!(random::emitted(&retained).0, shown);
    assert!(retained == rebuilt(&retained));
    assert!(neighbour == rebuilt(&neighbour));
}

#[test]
fn each_pool_alone_starts_a_sweep() {
    let changes: [fn(i32) -> PartitionChangeRecord; 3] = [
        |step| PartitionChangeRecord {
            replicas: Some(vec![1, 2, 3 + step]),
            isr: Some(vec![1, 2]),
            ..change()
        },
        |step| PartitionChangeRecord {
            directories: Some(vec![Uuid::from_u128(0x1_0000 + step as u128); 3]),
            ..change()
        },
        // Many pairs of few lists.
        |step| PartitionChangeRecord {
            adding_replicas: Some(vec![step / 60]),
            removing_replicas: Some(vec![step % 60]),
            ..change()
        },
    ];
    for change in changes {
        let mut image = one_topic();
        for step in 0..3_000 {
            let record = change(step).into();
            image.replay(&record, Offset(200)).expect("a valid record");
        }
        let sizes = sizes(&image);
        assert!(sizes.iter().all(|size| *size <= BOUND), "{sizes:?}");
    }
}

#[test]
fn removed_topics_leave_no_values_in_pools() {
    let mut rng = SplitMix::new(8);
    let mut image = random::newest();
    for round in 0..2_000_u128 {
        let id = Uuid::from_u128(0x5000 + round);
        let mut records = vec![topic(&format!("t{round}"), id)];
        for index in 0..10 {
            let record = PartitionRecord {
                topic_id: id,
                ..row(index, &mut rng)
            };
            records.push(record.into());
        }
        records.push(
            RemoveTopicRecord {
                topic_id: id,
                ..Default::default()
            }
            .into(),
        );
        for record in &records {
            image.replay(record, Offset(1)).expect("a valid record");
        }
    }
    image.check().expect("a valid image");
    assert!(image == random::newest());
    assert!(sizes(&image).iter().all(|size| *size <= BOUND));
}

#[test]
fn sweep_keeps_ids_of_used_values() {
    use crate::image::store::intern::Pool;
    let mut pool: Pool<Arc<[i32]>> = Pool::starting_with::<[i32]>(Arc::from([]));
    let ids: Vec<u32> = (1..=300).map(|n| pool.intern(&[n][..])).collect();
    let before = pool.clone();
    pool.begin_sweep();
    for id in ids.iter().filter(|id| **id % 100 == 7) {
        pool.mark_live(*id);
    }
    assert_eq!(pool.intern(&[105][..]), 105, "marked when it is interned");
    pool.begin_drops();
    assert!(!pool.drop_next_unmarked::<[i32]>(200));
    assert_eq!(pool.intern(&[5][..]), 5, "marked before it is dropped");
    assert!(pool.drop_next_unmarked::<[i32]>(200));
    assert_eq!((pool.len(), pool.values().count()), (6, 208));
    assert_eq!(pool.value(207), &Arc::from([207]));
    assert_eq!(pool.intern(&[107][..]), 107, "kept");
    assert_eq!(pool.intern(&[][..]), 0);
    assert_eq!(pool.intern(&[-1][..]), 1, "the lowest free id");
    assert_eq!(pool.intern(&[1][..]), 2, "a dropped value gets a new id");
    assert!(ids.iter().all(|id| before.value(*id)[..] == [*id as i32]));
}
