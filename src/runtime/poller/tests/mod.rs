//! The tasks of the poller's thread.

mod panics;

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use arc_swap::ArcSwap;
use kraftd_core::node::{PublishedState, Replica, Status};
use kraftd_core::records::{PartitionRecord, Record, RegisterBrokerRecord, TopicRecord};
use kraftd_core::types::{NodeId, Uuid};

use super::*;

/// Two fenced brokers without an address, and one partition.
fn new_metadata() -> Arc<PublishedState> {
    let topic_id = Uuid::from_u128(1_000);
    let broker = |broker_id| RegisterBrokerRecord {
        broker_id,
        ..RegisterBrokerRecord::default()
    };
    let topic = TopicRecord {
        name: "orders".to_owned(),
        topic_id,
        ..TopicRecord::default()
    };
    let partition = PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas: vec![1, 2],
        isr: vec![1, 2],
        leader: 1,
        ..PartitionRecord::default()
    };

    let mut published = PublishedState::empty();
    let records: [Record; 4] = [
        broker(1).into(),
        broker(2).into(),
        topic.into(),
        partition.into(),
    ];
    for record in records {
        published.image.replay(&record, Offset(1)).unwrap();
    }
    published.is_current = true;
    Arc::new(published)
}

/// An observer of a quorum that the Java controller leads, which does all of the poller's work.
fn observer() -> (PollerSetup, Arc<Live>) {
    let setup = PollerSetup {
        settings: PeerSettings::for_brokers(),
        listener: None,
        is_bootstrap_listener: false,
        has_http: true,
        controller: None,
    };
    let published = Arc::new(ArcSwap::new(new_metadata()));
    let live = Arc::new(Live::new(published, "unused".into()));
    let leader = NodeId(100);
    live.set_status(Status {
        is_observer: true,
        leader: Some(leader),
        voters: vec![Replica {
            id: leader,
            log_end: Some(Offset(1)),
            ..Replica::default()
        }],
        is_kraftd_by_node: [(leader, false)].into(),
        ..Status::default()
    });

    assert!(setup.measures(&live), "it measures");
    assert!(sickness::is_needed(&live), "it looks for sick brokers");
    (setup, live)
}

/// An old image keeps a copy of each partition that has changed since, which the fencing of a
/// broker makes a copy of all.
#[tokio::test]
async fn waiting_poller_keeps_no_image() {
    const WAITS: usize = 12;
    let (setup, live) = observer();
    let mut poller = pin!(setup.run(Arc::downgrade(&live)));

    // Each time that all tasks wait, the node publishes an image that shares nothing with the last.
    let mut waits = 0;
    poll_fn(|context| {
        assert!(poller.as_mut().poll(context).is_pending());
        let part_of_old = Arc::downgrade(&live.published().image.brokers()[&NodeId(1)]);
        live.publish(new_metadata());
        assert_eq!(
            part_of_old.strong_count(),
            0,
            "wait {waits} keeps the image"
        );

        waits += 1;
        if waits < WAITS {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })
    .await;
}
