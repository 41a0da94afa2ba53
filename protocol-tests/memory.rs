//! The memory that an image needs, measured with a counting allocator.
//!
//! The requested sizes of all allocations of the image are counted, without the overhead of the
//! allocator.

use allocation_counter::measure;
use kraftd_core::image::Image;
use kraftd_core::records::{
    ConfigRecord, FeatureLevelRecord, PartitionRecord, Record, TopicRecord,
};
use kraftd_core::types::{Offset, SplitMix};
use uuid::Uuid;

const PARTITIONS: i32 = 10;
/// The limit.
const BYTES_PER_PARTITION: f64 = 64.0;

fn replay(image: &mut Image, record: impl Into<Record>) {
    image.replay(&record.into(), Offset(1)).unwrap();
}

/// Three different random brokers. That gives more different lists than any placement.
fn replicas(rng: &mut SplitMix, brokers: u64) -> Vec<i32> {
    let mut replicas = Vec::with_capacity(3);
    while replicas.len() < 3 {
        let id = rng.below(brokers) as i32;
        if !replicas.contains(&id) {
            replicas.push(id);
        }
    }
    replicas
}

/// Topics with ten partitions and one configuration value, which is the same for all if `alike`.
fn cluster(topics: u32, brokers: u64, alike: bool) -> Image {
    let mut rng = SplitMix::new(1);
    let directories: Vec<Uuid> = (0..brokers).map(|_| rng.uuid()).collect();
    let mut image = Image::empty();
    let level = FeatureLevelRecord {
        name: "metadata.version".to_owned(),
        feature_level: 33,
        ..Default::default()
    };
    replay(&mut image, level);
    for topic in 0..topics {
        let (name, topic_id) = (format!("topic-{topic:06}"), rng.uuid());
        let record = TopicRecord {
            name: name.clone(),
            topic_id,
            ..Default::default()
        };
        replay(&mut image, record);
        for partition_id in 0..PARTITIONS {
            let replicas = replicas(&mut rng, brokers);
            let directories = replicas.iter().map(|id| directories[*id as usize]);
            let record = PartitionRecord {
                partition_id,
                topic_id,
                directories: directories.collect(),
                isr: replicas.clone(),
                leader: replicas[0],
                leader_epoch: 0,
                partition_epoch: 0,
                replicas,
                ..Default::default()
            };
            replay(&mut image, record);
        }
        let record = ConfigRecord {
            resource_type: 2,
            resource_name: name,
            name: "retention.ms".to_owned(),
            value: Some((86_400_000 + if alike { 0 } else { topic }).to_string()),
            ..Default::default()
        };
        replay(&mut image, record);
    }
    image
}

/// The bytes per partition of an image with this number of topics.
fn bytes_each(topics: u32, brokers: u64, alike: bool) -> f64 {
    let mut image = Image::empty();
    let heap = measure(|| image = cluster(topics, brokers, alike));
    let partitions = image.partition_count();
    assert_eq!(partitions, topics as usize * PARTITIONS as usize);
    let each = heap.bytes_current as f64 / partitions as f64;
    println!("{partitions} partitions, configured alike: {alike}: {each:.2} bytes each");
    each
}

#[test]
fn partition_needs_at_most_64_bytes() {
    assert!(bytes_each(100_000, 30, false) <= BYTES_PER_PARTITION);
}

#[test]
fn equal_configurations_share_memory() {
    assert!(bytes_each(10_000, 30, true) + 5.0 < bytes_each(10_000, 30, false));
}

#[test]
fn partition_with_its_own_replicas_needs_no_own_list_of_directories() {
    // A list of replicas takes 35 bytes with its index, a list of directory ids 70.
    assert!(bytes_each(10_000, 300, false) <= BYTES_PER_PARTITION + 40.0);
}
