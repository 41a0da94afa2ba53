//! Fetches the metadata log and its snapshots.

use std::collections::VecDeque;
use std::rc::Rc;

use anyhow::{Result, bail, ensure};
use bytes::{Buf as _, Bytes};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use kafka_protocol::messages::{FetchRequest, FetchSnapshotRequest};
use kraftd_core::records::Record;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Uuid};
use kraftd_harness::mock_broker::compact_length;
use tokio::sync::watch;

use crate::in_background;
use crate::link::{Connection, Link, Quorum, check, metadata_topic};
use crate::stored::{Partitions, for_each_record};

const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);
/// The defaults of a broker of Kafka 4.4.
const FETCH_BYTES: i32 = 1 << 20;
const FETCH_WAIT_MS: i32 = 500;
/// No generated broker has this id.
const OBSERVER_ID: i32 = 9_999;
/// The leader in a PartitionChangeRecord that takes the partition offline.
const NO_LEADER: i32 = -1;

pub(crate) enum Fetched {
    Batches {
        batches: Vec<Batch>,
        high_watermark: i64,
    },
    /// The log starts after the offset, so the replica needs this snapshot.
    Snapshot(OffsetAndEpoch),
    /// The replica has records that a former leader never committed.
    Diverged,
}

pub(crate) fn end_of(batch: &Batch) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: batch.end_offset(),
        epoch: batch.epoch(),
    }
}

/// `end` is that of the replica's log, and `committed` the high watermark that it knows.
pub(crate) async fn fetch(
    connection: &mut Connection,
    replica: i32,
    end: OffsetAndEpoch,
    committed: Offset,
) -> Result<Fetched> {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(connection.leader_epoch)
        .with_fetch_offset(end.offset.0)
        .with_last_fetched_epoch(end.epoch.0)
        .with_partition_max_bytes(FETCH_BYTES)
        .with_high_watermark(committed.0);
    let topic = FetchTopic::default()
        .with_topic_id(METADATA_TOPIC_ID)
        .with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(replica.into()))
        .with_max_wait_ms(FETCH_WAIT_MS)
        .with_max_bytes(FETCH_BYTES)
        .with_topics(vec![topic]);

    let mut response = connection.call(18, &request).await?;
    check(response.error_code)?;
    let partition = response.responses.remove(0).partitions.remove(0);
    check(partition.error_code)?;

    if partition.snapshot_id.end_offset >= 0 {
        return Ok(Fetched::Snapshot(OffsetAndEpoch {
            offset: Offset(partition.snapshot_id.end_offset),
            epoch: Epoch(partition.snapshot_id.epoch),
        }));
    }
    if partition.diverging_epoch.end_offset >= 0 {
        return Ok(Fetched::Diverged);
    }

    let mut records = partition.records.unwrap_or_default();
    let mut batches = Vec::new();
    while let Some(batch) = Batch::take_from(&mut records)? {
        batches.push(batch);
    }
    Ok(Fetched::Batches {
        batches,
        high_watermark: partition.high_watermark,
    })
}

/// The download of a snapshot from the leader of one epoch.
pub(crate) struct Download {
    pub(crate) replica: i32,
    pub(crate) snapshot: OffsetAndEpoch,
    pub(crate) leader_epoch: i32,
    pub(crate) part_bytes: i32,
}

impl Download {
    /// Returns false if the download must start anew, as in Kafka after an error in a response.
    /// After a closed connection it goes on.
    pub(crate) async fn run(&self, link: &mut Link) -> bool {
        let mut position = 0;
        loop {
            let part = async |connection: &mut Connection| self.part(connection, position).await;
            let Some(part) = link.retry("FetchSnapshot", part).await else {
                return false;
            };
            position += part.bytes;
            if position == part.snapshot_bytes {
                return true;
            }
        }
    }

    async fn part(&self, connection: &mut Connection, position: i64) -> Result<Option<Part>> {
        let id = SnapshotId::default()
            .with_end_offset(self.snapshot.offset.0)
            .with_epoch(self.snapshot.epoch.0);
        let partition = PartitionSnapshot::default()
            .with_current_leader_epoch(self.leader_epoch)
            .with_snapshot_id(id)
            .with_position(position);
        let topic = TopicSnapshot::default()
            .with_name(metadata_topic())
            .with_partitions(vec![partition]);
        let request = FetchSnapshotRequest::default()
            .with_replica_id(self.replica.into())
            .with_max_bytes(self.part_bytes)
            .with_topics(vec![topic]);

        // 300 brokers download 40 GB, so only the head of a response is read.
        let length = connection.send(0, &request).await?;
        let head = connection.read(length.min(Part::HEAD_BYTES_MAX)).await?;
        connection.discard(length - head.len()).await?;

        let part = Part::parse(head)?;
        if let Some(part) = &part {
            ensure!(part.position == position, "a part of another position");
            ensure!(part.bytes < length as i64, "a part exceeds its response");
        }
        Ok(part)
    }
}

/// The fields of a FetchSnapshot response, version 0, that precede the bytes of the snapshot.
struct Part {
    snapshot_bytes: i64,
    position: i64,
    bytes: i64,
}

impl Part {
    const HEAD_BYTES_MAX: usize = 128;

    /// Returns `None` if the partition has an error.
    fn parse(mut head: Bytes) -> Result<Option<Self>> {
        // The response's header, and the throttle time.
        head.advance(5 + 4);
        check(head.get_i16())?;
        // One topic with its name, and one partition with its index.
        head.advance(1 + 1 + metadata_topic().len() + 1 + 4);
        if head.get_i16() != 0 {
            return Ok(None);
        }
        // The snapshot's id, with its tagged fields.
        head.advance(8 + 4 + 1);

        Ok(Some(Self {
            snapshot_bytes: head.get_i64(),
            position: head.get_i64(),
            bytes: compact_length(&head).value as i64,
        }))
    }
}

/// What the observer knows to be committed.
#[derive(Clone, Copy)]
pub(crate) struct Progress {
    pub(crate) end: OffsetAndEpoch,
    /// The number of partitions without a leader.
    pub(crate) offline: usize,
}

/// Starts the observer that follows the log for all brokers, from a snapshot with these offline
/// partitions.
pub(crate) fn observe(
    quorum: &Rc<Quorum>,
    snapshot: OffsetAndEpoch,
    offline: Partitions,
) -> watch::Receiver<Progress> {
    let (sender, receiver) = watch::channel(Progress {
        end: snapshot,
        offline: offline.len(),
    });
    in_background(follow(Link::new(quorum), offline, sender));
    receiver
}

async fn follow(
    mut link: Link,
    mut offline: Partitions,
    progress: watch::Sender<Progress>,
) -> Result<()> {
    let mut committed = progress.borrow().end;
    let mut uncommitted = VecDeque::new();
    loop {
        let end = uncommitted.back().map_or(committed, end_of);
        let attempt = async |connection: &mut Connection| {
            fetch(connection, OBSERVER_ID, end, committed.offset).await
        };
        let high_watermark = match link.retry("Fetch", attempt).await {
            Fetched::Batches {
                batches,
                high_watermark,
            } => {
                uncommitted.extend(batches);
                high_watermark
            }
            Fetched::Diverged => {
                uncommitted.clear();
                continue;
            }
            Fetched::Snapshot(_) => bail!("the leader has deleted the offset {}", end.offset.0),
        };

        let is_committed = |batch: &mut Batch| batch.end_offset().0 <= high_watermark;
        while let Some(batch) = uncommitted.pop_front_if(is_committed) {
            for_each_record(&batch, |record| apply(&record, &mut offline))?;
            committed = end_of(&batch);
        }
        progress.send_replace(Progress {
            end: committed,
            offline: offline.len(),
        });
    }
}

fn apply(record: &Record, offline: &mut Partitions) {
    let Record::PartitionChange(change) = record else {
        return;
    };
    let key = (change.topic_id, change.partition_id);
    if change.leader >= 0 {
        offline.remove(&key);
    } else if change.leader == NO_LEADER {
        offline.insert(key);
    }
}
