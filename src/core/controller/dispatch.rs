//! Passes each request to its handler.

use super::brokers::{heartbeat, producer_ids, register_broker, register_controller, unregister};
use super::configs::{self, quotas};
use super::partitions::{alter_partition, assign_dirs, elect_leaders, reassign};
use super::security::{acls, scram, tokens};
use super::topics::{create_partitions, create_topics, delete_topics};
use super::{Context, Decision, Request, SoftState, View, check, features};
use crate::types::{ApiError, NodeId};

/// Decides one request. The caller has checked that this node is the active controller. An `Err`
/// rejects the whole request; `server` turns it into the response of the API.
///
/// # Errors
/// The error code and message for the whole request.
pub fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    context: &Context,
    request: Request,
) -> Result<Decision, ApiError> {
    let api_name = request.name();
    let is_read_only = check::is_read_only(&request);
    let decision = run_handler(view, soft, version, context, request)?;

    if is_read_only {
        assert!(
            decision.records.is_empty(),
            "a read-only {api_name} has records"
        );
    }
    Ok(decision)
}

fn run_handler(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    context: &Context,
    request: Request,
) -> Result<Decision, ApiError> {
    soft.protections.on_request(view, &request);
    soft.handovers.on_request(&request);

    match request {
        Request::AllocateProducerIds(body) => producer_ids::decide(view, &body),
        Request::AlterPartition(body) => alter_partition::decide(view, soft, version, body),
        Request::AlterPartitionReassignments(body) => reassign::decide(view, soft, body),
        Request::AssignReplicasToDirs(body) => assign_dirs::decide(view, soft, body),
        Request::BrokerHeartbeat(body) => {
            let broker = NodeId(body.broker_id.0);
            soft.protections
                .on_heartbeat_principal(view, broker, context);
            heartbeat::decide(view, soft, body)
        }
        Request::BrokerRegistration(body) => register_broker::decide(view, soft, version, body),
        Request::ControllerRegistration(body) => register_controller::decide(view, &body),
        Request::AlterClientQuotas(body) => quotas::decide(view, &body),
        Request::AlterUserScramCredentials(body) => scram::decide(view, &body),
        Request::AlterConfigs(body) => {
            let decision = configs::legacy::decide(view, soft, context, &body)?;
            prepend_deferred_elections(view, soft, decision)
        }
        Request::CreateDelegationToken(body) => tokens::create(view, soft, version, context, &body),
        Request::CreateAcls(body) => acls::create(view, soft, &body),
        Request::CreatePartitions(body) => {
            create_partitions::decide(view, soft, version, context, body)
        }
        Request::CreateTopics(body) => create_topics::decide(view, soft, version, context, body),
        Request::DeleteAcls(body) => acls::delete(view, &body),
        Request::DeleteTopics(body) => delete_topics::decide(view, soft, context, version, &body),
        Request::ElectLeaders(body) => elect_leaders::decide(view, soft, body),
        Request::ExpireDelegationToken(body) => Ok(tokens::expire(view, soft, context, &body)),
        Request::IncrementalAlterConfigs(body) => {
            let decision = configs::incremental::decide(view, soft, context, &body)?;
            prepend_deferred_elections(view, soft, decision)
        }
        Request::UnregisterBroker(body) => unregister::broker(view, soft, &body),
        Request::UnregisterController(body) => unregister::controller(view, &body),
        Request::ListPartitionReassignments(body) => reassign::list(view, &body),
        Request::RenewDelegationToken(body) => Ok(tokens::renew(view, soft, context, &body)),
        Request::UpdateFeatures(body) => {
            let decision = features::decide(view, version, &body)?;
            prepend_deferred_elections(view, soft, decision)
        }
    }
}

/// Prepends to the decision the deferred elections that its change of configs or features would
/// make impossible. These elections still wait for a log comparison, whereas the Java controller
/// would have made them before the request.
fn prepend_deferred_elections(
    view: &View<'_>,
    soft: &mut SoftState,
    mut decision: Decision,
) -> Result<Decision, ApiError> {
    let endangered_elections = soft.protections.claims_erased_by(view, &decision.records);
    let elections =
        soft.protections
            .end_waits(view, &endangered_elections, decision.records.len())?;

    decision.records.splice(..0, elections);
    Ok(decision)
}

/// Whether the Java controller would reject all items of the request before queueing it. Such a
/// request must get its errors even if its timeout is 0, because librdkafka reports the timeout
/// error of such a request as a success.
pub fn is_refused_at_once(view: &View<'_>, context: &Context, request: &Request) -> bool {
    match request {
        Request::CreateTopics(body) => create_topics::refuses_all(view, context, body),
        Request::CreatePartitions(body) => create_partitions::refuses_all(view, context, body),
        Request::DeleteTopics(body) => delete_topics::refuses_all(view, body),
        _ => false,
    }
}

/// Handles a request that is rejected because the controller is overloaded. A heartbeat still
/// renews the session: a slow controller must not fence healthy brokers.
pub fn on_rejected_for_overload(view: &View<'_>, soft: &mut SoftState, request: &Request) {
    if let Request::BrokerHeartbeat(body) = request {
        heartbeat::renew_session(view, soft, body);
    }
}
