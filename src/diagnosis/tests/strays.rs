//! The system test `runbooks::strays` lets a real broker make such folders.

use kraftd_common::stray::Stray;
use kraftd_core::types::PartitionId;

use super::*;

#[test]
fn stray_folder_is_judged_by_its_topic_id_and_its_broker() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1], &[2]]);
    let known = cluster.image.topic_by_name("t").map(|topic| topic.id());
    for (topic_id, index, expected) in [
        (known, 0, "has that replica on this broker"),
        (known, 1, "has that partition on other brokers"),
        (known, 2, "does not know"),
        (Some(Uuid::from_u128(7)), 0, "does not know"),
        (None, 0, "could not be compared"),
    ] {
        let stray = Stray {
            folder: format!("t-{index}.0-stray"),
            index: PartitionId(index),
            topic_id,
            broker: Some(NodeId(1)),
        };
        let found = checks::strays::findings(&[stray], Some(&cluster.image), 1);
        assert!(found[0].text.contains(expected), "{found:?}");
    }
}
