//! UnregisterBroker (KIP-631) and UnregisterController (KIP-1312): removes the registration of a
//! node that does not come back. A node that is still running registers again.

use kafka_protocol::messages::{
    UnregisterBrokerRequest, UnregisterBrokerResponse, UnregisterControllerRequest,
    UnregisterControllerResponse,
};

use crate::controller::levels::metadata_version;
use crate::controller::partitions::leaders;
use crate::controller::protections::DecisionDraft;
use crate::controller::unfinished::{PendingUnregistration, RemainingWork, UnregistrationPhase};
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, invalid_request, too_large_error,
};
use crate::image::{Broker, ScanPosition};
use crate::records::{Record, UnregisterBrokerRecord, UnregisterControllerRecord};
use crate::types::{ApiError, ErrorCode, NodeId};

/// Handles UnregisterBroker: removes the broker from all ISRs, and then removes its registration.
/// Its partitions keep their replicas on it.
///
/// # Errors
/// BROKER_ID_NOT_REGISTERED; POLICY_VIOLATION if too many partitions would change.
pub(in crate::controller) fn broker(
    view: &View<'_>,
    soft: &mut SoftState,
    request: &UnregisterBrokerRequest,
) -> Result<Decision, ApiError> {
    let id = NodeId(request.broker_id.0);
    let broker = registered_broker(view, id)?;
    let mut records = soft.protections.draft(view);

    // If elections of this broker wait for a log comparison, they must be written before it leaves
    // its partitions. That takes further steps, so no partition is changed here.
    let start_position = ScanPosition::default();
    let next_position = if soft.protections.has_pending_claims(view, id) {
        Some(start_position)
    } else {
        leaders::leave_all_partitions(view, id, start_position, &mut records)
    };
    let Some(position) = next_position else {
        return Ok(remove_registration(view, soft, broker, records));
    };

    // Discard the records, and only count them: nothing is written until it is known that all
    // changes stay within the record limit.
    let pending = PendingUnregistration {
        id,
        epoch: broker.epoch,
        phase: UnregistrationPhase::CountChanges(records.len()),
        position,
    };
    let remaining = RemainingWork::Unregister(pending);
    Ok(Decision::unfinished(Vec::new(), success_reply(), remaining))
}

/// Runs the next step of an UnregisterBroker request.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    mut pending: PendingUnregistration,
) -> Result<Decision, ApiError> {
    let id = pending.id;
    let broker = registered_broker(view, id)?;
    if broker.epoch != pending.epoch {
        // The broker has registered again since the first step, and its new registration stays.
        return Ok(Decision::reply_only(success_reply()));
    }

    let mut records = soft.protections.draft(view);
    let (position, next_phase) = match pending.phase {
        UnregistrationPhase::CountChanges(change_count) => {
            let position = leaders::leave_all_partitions(view, id, pending.position, &mut records);
            let change_count = change_count + std::mem::take(&mut records).len();
            // At the limit, there is no room left for the UnregisterBrokerRecord.
            if change_count >= RECORDS_PER_OPERATION_MAX {
                return Err(too_large_error());
            }
            pending.phase = UnregistrationPhase::CountChanges(change_count);

            if position.is_none() && soft.protections.has_pending_claims(view, id) {
                (position, UnregistrationPhase::RunDeferredElections)
            } else {
                (position, UnregistrationPhase::LeavePartitions)
            }
        }
        UnregistrationPhase::RunDeferredElections => {
            let protections = &mut soft.protections;
            let position =
                protections.end_waits_of_broker(view, id, pending.position, &mut records);
            (position, UnregistrationPhase::LeavePartitions)
        }
        UnregistrationPhase::LeavePartitions => {
            let position = leaders::leave_all_partitions(view, id, pending.position, &mut records);
            (position, UnregistrationPhase::LeaveRejoinedIsrs)
        }
        UnregistrationPhase::LeaveRejoinedIsrs => {
            match leaders::leave_isrs(view, id, pending.position, &mut records) {
                None => return Ok(remove_registration(view, soft, broker, records)),
                position => (position, UnregistrationPhase::LeaveRejoinedIsrs),
            }
        }
    };

    if position.is_none() {
        pending.phase = next_phase;
    }
    pending.position = position.unwrap_or_default();
    let records = soft.protections.finish(view, records);
    let remaining = RemainingWork::Unregister(pending);
    Ok(Decision::unfinished(records, success_reply(), remaining))
}

fn remove_registration(
    view: &View<'_>,
    soft: &mut SoftState,
    broker: &Broker,
    mut records: DecisionDraft<'_>,
) -> Decision {
    let id = broker.id;
    let record = UnregisterBrokerRecord {
        broker_id: id.0,
        broker_epoch: broker.epoch.0,
        ..UnregisterBrokerRecord::default()
    };
    records.push(Record::UnregisterBroker(record).at(0));
    tracing::info!("Unregistered broker {id}");

    soft.brokers.remove(id);
    Decision::non_atomic(soft.protections.finish(view, records), success_reply())
}

fn success_reply() -> Reply {
    Reply::UnregisterBroker(UnregisterBrokerResponse::default())
}

fn registered_broker<'a>(view: &View<'a>, id: NodeId) -> Result<&'a Broker, ApiError> {
    view.image.broker(id).ok_or_else(|| {
        let message = format!("Broker ID {id} is not currently registered");
        ApiError::new(ErrorCode::BrokerIdNotRegistered, message)
    })
}

/// Handles UnregisterController: removes the registration of a controller. A voter cannot be
/// unregistered, because its registration is what prevents upgrades to feature levels that the
/// voter does not support (KAFKA-20865).
///
/// # Errors
/// INVALID_REQUEST for the active controller and for voters; UNSUPPORTED_VERSION below 4.4-IV2;
/// CONTROLLER_ID_NOT_REGISTERED.
pub(in crate::controller) fn controller(
    view: &View<'_>,
    request: &UnregisterControllerRequest,
) -> Result<Decision, ApiError> {
    let id = NodeId(request.controller_id);
    if id == view.settings.node_id {
        return Err(invalid_request(
            "Controller cannot unregister itself while it is active.",
        ));
    }
    if !metadata_version(view.image).controller_unregistration() {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            "The current MetadataVersion is too old to support controller unregistration.",
        ));
    }
    if !view.image.controllers().contains_key(&id) {
        return Err(ApiError::new(
            ErrorCode::ControllerIdNotRegistered,
            format!("Controller ID {id} is not currently registered."),
        ));
    }
    if view.voters.contains(&id) {
        return Err(invalid_request(format!(
            "Controller {id} is a voter: remove it from the quorum first."
        )));
    }

    tracing::info!("Unregistered controller {id}");
    let record = UnregisterControllerRecord {
        controller_id: id.0,
        ..UnregisterControllerRecord::default()
    };
    let reply = UnregisterControllerResponse::default()
        // Like the Java controller, reply with an empty message instead of null.
        .with_error_message(Some("".into()));
    let records = vec![Record::UnregisterController(record).at(0)];
    Ok(Decision::atomic(
        records,
        Reply::UnregisterController(reply),
    ))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;

    use super::*;
    use crate::controller::Request;
    use crate::controller::tests::{World, partition, summary};
    use crate::records::RegisterControllerRecord;
    use crate::types::Uuid;

    fn unregister_broker(id: i32) -> Request {
        Request::UnregisterBroker(UnregisterBrokerRequest::default().with_broker_id(BrokerId(id)))
    }

    fn unregister_controller(id: i32) -> Request {
        Request::UnregisterController(UnregisterControllerRequest::default().with_controller_id(id))
    }

    #[test]
    fn broker_leaves_isrs_before_it_is_unregistered() {
        let mut world = World::with_brokers(&[2, 3]);
        let partitions = vec![partition(&[2, 3], &[2, 3], 2), partition(&[2, 3], &[3], 3)];
        world.topic("t", Uuid::from_u128(0x70), partitions);
        let decision = world.take(0, unregister_broker(2)).unwrap();
        assert!(!decision.atomic);
        let records: Vec<String> = decision.records.iter().map(summary).collect();
        assert_eq!(records[0], "p0, isr [3], leader 3");
        assert!(records[1].starts_with("UnregisterBroker("), "{records:?}");
        assert!(world.image.broker(NodeId(2)).is_none());
        let error = world.decide(0, unregister_broker(2)).unwrap_err();
        assert_eq!(error.code, ErrorCode::BrokerIdNotRegistered);
        assert_eq!(
            error.message.unwrap(),
            "Broker ID 2 is not currently registered"
        );
    }

    #[test]
    fn unregistration_with_too_many_changes_is_rejected() {
        let mut world = World::with_brokers(&[2]);
        let partition = partition(&[2], &[2], 2);
        let most = RECORDS_PER_OPERATION_MAX;
        world.topic("t", Uuid::from_u128(0x70), vec![partition; most]);
        let before = world.image.clone();
        let (steps, answer) = world.steps_of(0, unregister_broker(2));
        assert_eq!(answer.unwrap_err().code, ErrorCode::PolicyViolation);
        assert_eq!(steps.len(), most / leaders::CHANGES_PER_STEP);
        assert!(world.image == before, "nothing is written");
    }

    #[test]
    fn controller_that_is_no_voter_is_unregistered_from_4_4_iv2_on() {
        let mut world = World::at_level(32);
        let register = |id| {
            let record = RegisterControllerRecord {
                controller_id: id,
                ..RegisterControllerRecord::default()
            };
            Record::RegisterController(record).at(0)
        };
        world.replay(&register(3));
        let error = world.decide(0, unregister_controller(1)).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest);
        let error = world.decide(0, unregister_controller(3)).unwrap_err();
        assert_eq!(error.code, ErrorCode::UnsupportedVersion);
        world.feature("metadata.version", 33);
        let error = world.decide(0, unregister_controller(4)).unwrap_err();
        assert_eq!(error.code, ErrorCode::ControllerIdNotRegistered);
        assert_eq!(
            error.message.unwrap(),
            "Controller ID 4 is not currently registered."
        );
        world.voters = vec![NodeId(1), NodeId(3)];
        let error = world.decide(0, unregister_controller(3)).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest);
        assert!(error.message.unwrap().contains("is a voter"));
        world.voters.pop();
        let decision = world.take(0, unregister_controller(3)).unwrap();
        assert!(decision.atomic);
        assert!(world.image.controllers().is_empty());
    }
}
