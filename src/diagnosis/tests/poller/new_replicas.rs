//! Followers that create many replicas. A broker starts to fetch only after it has created all.

use super::*;
use crate::facts::progress::describe_progress;

const PARTITIONS: usize = 40;

/// Broker 3 is outside the ISR of each partition of a large topic.
fn watch_of_large_topic(is_reassignment: bool) -> Watch {
    let mut watch = Watch::new("---");
    watch.cluster.topic("large", &[&[1, 2, 3][..]; PARTITIONS]);
    for index in 0..PARTITIONS {
        watch.cluster.change("large", |change| {
            change.partition_id = index as i32;
            change.isr = Some(vec![1, 2]);
            change.adding_replicas = is_reassignment.then(|| vec![3]);
        });
    }
    watch
}

/// What kraftd says about the progress of broker 3.
fn progress(watch: &Watch, is_reassignment: bool) -> Option<String> {
    let cluster = &watch.cluster;
    let progress = cluster
        .facts
        .progress(&cluster.image, NodeId(3), is_reassignment);
    progress.map(describe_progress)
}

#[test]
fn follower_is_caught_up_only_since_it_has_reported_its_last_replica() {
    let model = Model {
        created: |at| 1 + at.second.min(60) as usize * (PARTITIONS - 1) / 60,
        copied: |_| 100_000,
        ..CALM
    };

    for is_reassignment in [false, true] {
        let mut watch = watch_of_large_topic(is_reassignment);
        watch.run(55, &model);
        assert_eq!(progress(&watch, is_reassignment), None);

        watch.run(10, &model);
        let said = progress(&watch, is_reassignment).unwrap();
        assert_eq!(said, "Broker 3 has all messages.");

        watch.run(15, &model);
        let said = progress(&watch, is_reassignment).unwrap();
        assert!(said.contains("without joining the ISR"), "{said}");
    }
}

#[test]
fn follower_that_lacks_messages_is_stuck_only_if_it_creates_no_further_replica() {
    let model = Model {
        created: |at| 1 + at.second.min(50) as usize / 2,
        copied: |_| 0,
        ..CALM
    };

    let mut watch = watch_of_large_topic(false);
    assert_eq!(watch.run(55, &model), ["replica-lagging"]);

    watch.run(15, &model);
    assert_eq!(watch.problems(), ["replica-stuck"]);
}
