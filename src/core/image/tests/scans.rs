//! Scans with filters find what a look at each partition finds.

use super::*;
use crate::image::FoundPartition;
use crate::records::RemoveTopicRecord;
use crate::types::SplitMix;

const BROKERS: i32 = 12;

/// Topics with no, one and several chunks, with gaps, moved leaders and reused slots.
fn varied() -> Image {
    let (mut rng, mut records) = (SplitMix::new(1), Vec::new());
    let id = |number: u128| Uuid::from_u128(0x1000 + number);
    for number in 0..200 {
        let topic_id = id(number);
        records.push(topic(&format!("t{number}"), topic_id));
        let count = if number % 50 == 1 {
            130
        } else {
            rng.below(4) as i32
        };
        for partition_id in (0..count).chain((number % 7 == 0).then_some(i32::MAX)) {
            let first = rng.below(BROKERS as u64 - 2) as i32;
            let replicas = vec![first, first + 1, first + 2];
            records.push(Record::from(PartitionRecord {
                topic_id,
                isr: replicas.clone(),
                replicas,
                leader: first,
                ..partition(partition_id)
            }));
            records.push(Record::from(PartitionChangeRecord {
                topic_id,
                partition_id,
                isr: Some(vec![first, first + 1]),
                leader: [-1, first, first + 1][rng.below(3) as usize],
                ..change()
            }));
        }
        if number % 10 == 9 {
            records.push(Record::from(RemoveTopicRecord {
                topic_id: id(number - 5),
                ..Default::default()
            }));
        }
    }
    replayed(&Image::empty(), records)
}

fn keys<'a>(all: impl Iterator<Item = (ScanPosition, FoundPartition<'a>)>) -> Vec<(Uuid, i32)> {
    all.map(|(_, it)| (it.topic.id(), it.index.0)).collect()
}

fn each(image: &Image, wanted: impl Fn(Partition<'_>) -> bool) -> Vec<(Uuid, i32)> {
    let mut keys = Vec::new();
    for topic in image.topics_unordered() {
        let found = topic.partitions().filter(|it| wanted(it.1));
        keys.extend(found.map(|it| (topic.id(), it.0.0)));
    }
    keys
}

#[test]
fn scans_keep_the_order_from_any_position() {
    let (image, start) = (varied(), ScanPosition::default());
    assert_eq!(image.partitions().count(), image.partition_count());
    for id in (-1..=BROKERS).map(NodeId) {
        let led = each(&image, |it| it.leader() == id.0);
        let members = each(&image, |it| it.isr().contains(&id.0));
        let scan = |from| image.partitions_with_leader_from(id, from);
        assert_eq!(keys(scan(start)), led);
        let offline = each(&image, |it| it.leader() < 0 && it.has_replica(id.0));
        assert_eq!(
            keys(image.leaderless_partitions_on_from(id, start)),
            offline
        );
        assert_eq!(
            keys(image.partitions_with_isr_or_elr_member_from(id, start)),
            members
        );
        for (done, (from, found)) in scan(start).enumerate().step_by(5) {
            assert_eq!(keys(scan(from)), led[done..]);
            let mut around = keys(image.partitions_with_isr_member_around(id, from));
            let first = members.iter().position(|it| it.0 == found.topic.id());
            around.rotate_right(first.unwrap_or(0));
            assert_eq!(around, members);
        }
    }
}

#[test]
fn search_for_a_leaderless_member_resumes_and_wraps() {
    let (image, start) = (varied(), ScanPosition::default());
    let all = Vec::from_iter(image.partitions_with_leader_from(NodeId::NONE, start));
    for id in [0, 5, BROKERS - 1] {
        for (done, (from, _)) in all.iter().enumerate() {
            let mut around = all[done..].iter().chain(&all);
            let next = around
                .find(|it| it.1.state.isr().contains(&id))
                .map(|it| it.0);
            assert_eq!(image.find_leaderless_in_sync(NodeId(id), *from), next);
        }
    }
}
