//! The Fetch for one batch of a replica without a leader, and the header in its response.

use bytes::Buf as _;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::{BrokerId, FetchRequest};
use kraftd_core::records::wire::Reader;
use kraftd_core::types::log_end::{BatchSpan, FoundBatch, NoLogEnd, QueriedPartition};
use kraftd_core::types::{ErrorCode, Uuid};

use super::log_ends::SESSIONLESS_EPOCH;

/// Kafka's id for a replica that moves between two disks of a broker. It is the only id with which
/// a Fetch needs no leader, and reads above the high watermark.
const FUTURE_REPLICA: BrokerId = BrokerId(-3);
/// The message format whose batches have a leader epoch (KIP-101).
const MAGIC_WITH_EPOCH: i8 = 2;
/// How much of a response has to be kept. The fields up to the batch's last offset take at most 100
/// bytes, and the first message begins after 130 at the earliest.
pub(crate) const KEPT_BYTES: usize = 128;

/// Asks for the batch that contains `offset`. A broker sends the first batch of a response whole,
/// whatever the limit, so a limit of one byte gets exactly that batch. A second partition in the
/// request would get none.
pub(crate) fn request(partition: &QueriedPartition, offset: i64) -> FetchRequest {
    let fetched = FetchPartition::default()
        .with_partition(partition.index.0)
        .with_current_leader_epoch(partition.current_leader_epoch())
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1);
    let topic = FetchTopic::default()
        .with_topic_id(partition.topic_id)
        .with_partitions(vec![fetched]);

    FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(FUTURE_REPLICA))
        .with_max_bytes(1)
        .with_session_epoch(SESSIONLESS_EPOCH)
        .with_topics(vec![topic])
}

/// Reads the response to [`request`] from the first bytes of its `body`. A decoder of whole
/// responses would need the messages in memory.
///
/// # Errors
/// A quota or an ACL has kept the broker from answering.
pub(crate) fn read(partition: &QueriedPartition, body: &[u8]) -> Result<FoundBatch, NoLogEnd> {
    read_fields(partition, &mut Reader::new(body)).unwrap_or(Ok(FoundBatch::Failed))
}

/// Follows the layout of FetchResponse from version 13 on. `None` if the response is not one to
/// [`request`].
fn read_fields(
    partition: &QueriedPartition,
    body: &mut Reader<'_>,
) -> Option<Result<FoundBatch, NoLogEnd>> {
    let throttle_time_ms = body.bytes(4).ok()?.get_i32();
    let _error_code_and_session_id = body.bytes(2 + 4).ok()?;
    if compact_length(body)? == 0 {
        return (throttle_time_ms > 0).then_some(Err(NoLogEnd::Throttled));
    }

    let topic_id = Uuid::from_u128(body.bytes(16).ok()?.get_u128());
    let partition_count = compact_length(body)?;
    let index = body.bytes(4).ok()?.get_i32();
    if topic_id != partition.topic_id || partition_count != 1 || index != partition.index.0 {
        return None;
    }

    match ErrorCode::of(body.bytes(2).ok()?.get_i16()) {
        ErrorCode::None => {}
        ErrorCode::TopicAuthorizationFailed => return Some(Err(NoLogEnd::Denied)),
        ErrorCode::OffsetMovedToTieredStorage => return Some(Ok(FoundBatch::InRemoteStorage)),
        _ => return None,
    }

    let _watermarks_and_log_start = body.bytes(3 * 8).ok()?;
    // Only a fetch with `read_committed` gets aborted transactions.
    if compact_length(body)? > 0 {
        return None;
    }
    let _preferred_read_replica = body.bytes(4).ok()?;
    if compact_length(body)? == 0 {
        return Some(Ok(FoundBatch::NoBatch));
    }
    read_header(body).map(|batch| Ok(FoundBatch::Stored(batch)))
}

/// Reads the offsets and the leader epoch from the header of a record batch. The core's
/// `BatchHeader` does not fit here: it rejects what is invalid in the metadata log, such as
/// transactions and the gaps that compaction leaves within a batch.
fn read_header(records: &mut Reader<'_>) -> Option<BatchSpan> {
    let mut header = records.bytes(8 + 4 + 4 + 1 + 4 + 2 + 4).ok()?;
    let base_offset = header.get_i64();
    let _length = header.get_i32();
    let epoch = header.get_i32();
    let magic = header.get_i8();
    let _crc = header.get_u32();
    let _attributes = header.get_i16();
    let last_offset = base_offset.checked_add(header.get_i32().into())?;

    (magic == MAGIC_WITH_EPOCH).then_some(BatchSpan {
        base_offset,
        last_offset,
        epoch,
    })
}

/// The length of an array or of bytes in the flexible encoding. Null counts as empty.
fn compact_length(body: &mut Reader<'_>) -> Option<u32> {
    Some(body.uvarint().ok()?.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::protocol::Encodable as _;
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::types::{Epoch, Offset, PartitionId, Timestamp};

    use super::*;

    /// The correlation id and the tagged fields.
    const RESPONSE_HEADER_BYTES: usize = 5;
    const TOPIC_ID: Uuid = Uuid::from_u128(7);

    fn with_batch(message_bytes: usize) -> PartitionData {
        let mut batch = BatchBuilder::data(Offset(40), Epoch(3), Timestamp(0));
        for _ in 0..2 {
            batch.push(None, Some(&vec![b'm'; message_bytes]));
        }
        PartitionData::default().with_records(Some(batch.build().into_bytes()))
    }

    fn response(partition: PartitionData) -> FetchResponse {
        let topic = FetchableTopicResponse::default()
            .with_topic_id(TOPIC_ID)
            .with_partitions(vec![partition]);
        FetchResponse::default().with_responses(vec![topic])
    }

    /// The bytes of the body that a connection keeps.
    fn kept(response: &FetchResponse) -> Vec<u8> {
        let mut body = Vec::new();
        response.encode(&mut body, 17).unwrap();
        body.truncate(KEPT_BYTES - RESPONSE_HEADER_BYTES);
        body
    }

    fn read_body(body: &[u8]) -> Result<FoundBatch, NoLogEnd> {
        let partition = QueriedPartition {
            topic: "t".into(),
            topic_id: TOPIC_ID,
            index: PartitionId(0),
            leader_epoch: 4,
            questions: None,
        };
        read(&partition, body)
    }

    #[test]
    fn kept_bytes_have_the_header_of_a_batch_of_any_size() {
        let expected = FoundBatch::Stored(BatchSpan {
            base_offset: 40,
            last_offset: 41,
            epoch: 3,
        });
        for message_bytes in [1, 100, 50_000, 2_500_000] {
            let body = kept(&response(with_batch(message_bytes)));
            assert_eq!(read_body(&body), Ok(expected));

            let incomplete = &body[..80];
            assert_eq!(read_body(incomplete), Ok(FoundBatch::Failed));
        }
    }

    #[test]
    fn response_without_a_batch_is_no_evidence() {
        use ErrorCode::{OffsetMovedToTieredStorage, OffsetOutOfRange, TopicAuthorizationFailed};
        let error = |code: ErrorCode| response(with_batch(1).with_error_code(code.code()));
        let throttled = FetchResponse::default().with_throttle_time_ms(1);
        let of_other_partition = response(with_batch(1).with_partition_index(1));

        for (response, expected) in [
            (response(PartitionData::default()), Ok(FoundBatch::NoBatch)),
            (throttled, Err(NoLogEnd::Throttled)),
            (FetchResponse::default(), Ok(FoundBatch::Failed)),
            (of_other_partition, Ok(FoundBatch::Failed)),
            (error(OffsetOutOfRange), Ok(FoundBatch::Failed)),
            (error(TopicAuthorizationFailed), Err(NoLogEnd::Denied)),
            (
                error(OffsetMovedToTieredStorage),
                Ok(FoundBatch::InRemoteStorage),
            ),
        ] {
            assert_eq!(read_body(&kept(&response)), expected, "{response:?}");
        }
    }
}
