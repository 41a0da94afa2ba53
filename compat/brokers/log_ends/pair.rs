//! Two Java brokers under kraftd.

use std::ops::Range;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid};

use super::client::TIMEOUT;
use crate::harness::{Builder, Cluster, Kind, Release, Voters, call, connect, until};

pub(super) const A: i32 = 100;
pub(super) const B: i32 = 101;

/// With further lines for the files of the controller and of the brokers.
pub(super) fn start(release: Release, controller: &[&str], brokers: &[&str]) -> Cluster {
    builder(release, controller, brokers).launch(&["-r", &release[..3]])
}

pub(super) fn builder(release: Release, controller: &[&str], brokers: &[&str]) -> Builder {
    Builder::quorum(Voters::Dynamic, &[Kind::Kraftd])
        .controller_lines(controller)
        .brokers(release, &[A, B])
        .broker_lines(brokers)
        .one_bootstrap_server()
}

/// The replica of a topic's first partition.
pub(super) fn folder(cluster: &Cluster, id: i32, topic: &str) -> PathBuf {
    cluster.log_dir(id).join(format!("{topic}-0"))
}

pub(super) fn present() -> Timestamp {
    let since_epoch = UNIX_EPOCH.elapsed().expect("a clock after 1970");
    Timestamp(since_epoch.as_millis() as i64)
}

/// Writes one message with a key of its own to each partition, with `acks=all`.
pub(super) fn produce(
    port: u16,
    topic: &str,
    partitions: Range<i32>,
    bytes: usize,
    time: Timestamp,
) {
    let mut batch = BatchBuilder::data(Offset(0), Epoch(0), time);
    batch.push(Some(Uuid::new_v4().as_bytes()), Some(&vec![b'm'; bytes]));
    let records = batch.build().into_bytes();

    let mut unwritten = Vec::from_iter(partitions);
    // A new leader refuses the write until it knows of its partition.
    until("the messages are acknowledged", TIMEOUT, || {
        let partitions = unwritten.iter().map(|index| {
            PartitionProduceData::default()
                .with_index(*index)
                .with_records(Some(records.clone()))
        });
        let data = TopicProduceData::default()
            .with_name(TopicName(topic.to_owned().into()))
            .with_partition_data(partitions.collect());
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![data]);

        let mut broker = connect(port, None).expect("it listens");
        let response = call(&mut broker, 9, &request).expect("a response");
        let results = response.responses[0].partition_responses.iter();
        let refused = results.filter(|result| result.error_code != 0);
        unwritten = refused.map(|result| result.index).collect();
        unwritten.is_empty()
    });
}
