//! AllocateProducerIds (KIP-730): assigns blocks of producer ids, each id only once.

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId,
};

use super::register_broker::check_epoch;
use crate::controller::{Decision, Reply, View};
use crate::records::{ProducerIdsRecord, Record};
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId};

/// The number of producer ids in a block, the same as in the Java controller.
const BLOCK_SIZE: i32 = 1_000;

/// Handles AllocateProducerIds: assigns the next block of producer ids to the broker.
///
/// # Errors
/// STALE_BROKER_EPOCH; UNKNOWN_SERVER_ERROR when no ids are left.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    request: &AllocateProducerIdsRequest,
) -> Result<Decision, ApiError> {
    let id = request.broker_id.0;
    let epoch = request.broker_epoch;
    check_epoch(view, NodeId(id), BrokerEpoch(epoch))?;

    let block_start = view.image.next_producer_id();
    let Some(next_block_start) = block_start.checked_add(i64::from(BLOCK_SIZE)) else {
        return Err(ApiError::new(
            ErrorCode::UnknownServerError,
            "Exhausted all producerIds as the next block's end producerId has exceeded the int64 \
             type limit",
        ));
    };

    let record = ProducerIdsRecord {
        broker_id: id,
        broker_epoch: epoch,
        next_producer_id: next_block_start,
        ..ProducerIdsRecord::default()
    };
    let reply = AllocateProducerIdsResponse::default()
        .with_producer_id_start(ProducerId(block_start))
        .with_producer_id_len(BLOCK_SIZE);
    let records = vec![Record::ProducerIds(record).at(0)];
    Ok(Decision::non_atomic(
        records,
        Reply::AllocateProducerIds(reply),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Request;
    use crate::controller::tests::World;
    use kafka_protocol::messages::BrokerId;

    fn allocate(world: &mut World, epoch: i64) -> Result<(i64, i32), ErrorCode> {
        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(BrokerId(1))
            .with_broker_epoch(epoch);
        let decision = world.take(0, Request::AllocateProducerIds(request));
        match decision.map_err(|error| error.code)?.reply {
            Reply::AllocateProducerIds(reply) => {
                Ok((reply.producer_id_start.0, reply.producer_id_len))
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn blocks_of_1000_ids_follow_each_other_until_the_limit() {
        let mut world = World::with_brokers(&[1]);
        let epoch = world.epoch(1);
        assert_eq!(allocate(&mut world, epoch), Ok((0, 1_000)));
        let stale = allocate(&mut world, epoch + 1);
        assert_eq!(stale, Err(ErrorCode::StaleBrokerEpoch));
        assert_eq!(allocate(&mut world, epoch), Ok((1_000, 1_000)));
        let last = i64::MAX - 1_000;
        let record = ProducerIdsRecord {
            broker_id: 1,
            broker_epoch: epoch,
            next_producer_id: last,
            ..ProducerIdsRecord::default()
        };
        world.replay(&Record::ProducerIds(record).at(0));
        assert_eq!(allocate(&mut world, epoch), Ok((last, 1_000)));
        let exhausted = allocate(&mut world, epoch);
        assert_eq!(exhausted, Err(ErrorCode::UnknownServerError));
    }
}
