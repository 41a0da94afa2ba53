//! BrokerRegistration (KIP-631, KIP-858, KIP-966): validates a starting broker, removes its
//! previous incarnation from the ISRs, and gives it a broker epoch.

use std::collections::BTreeSet;

use kafka_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use super::registration::{check_endpoints, check_node_id, endpoints_and_features};
use crate::controller::levels::metadata_version;
use crate::controller::partitions::leaders;
use crate::controller::unfinished::{PendingRegistration, RemainingWork};
use crate::controller::{Decision, Reply, SoftState, View};
use crate::image::{Broker, ScanPosition};
use crate::records::{Endpoint, Record, RegisterBrokerRecord, SupportedFeature};
use crate::types::features::{KRAFT_VERSION, METADATA_VERSION};
use crate::types::ids::{base64url, is_reserved};
use crate::types::{ApiError, BrokerEpoch, ErrorCode, HostPort, NodeId, Uuid};

/// Registers a broker. It starts fenced unless the same incarnation updates its registration.
///
/// # Errors
/// INCONSISTENT_CLUSTER_ID, INVALID_REGISTRATION for a negative id, DUPLICATE_BROKER_REGISTRATION,
/// BROKER_ID_NOT_REGISTERED (a ZooKeeper broker), INVALID_REGISTRATION, UNSUPPORTED_VERSION,
/// checked in this order.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    request: BrokerRegistrationRequest,
) -> Result<Decision, ApiError> {
    let registered_broker = view.image.broker(NodeId(request.broker_id.0));
    let listener = request.listeners.first();
    let address = listener.map(|first| HostPort::new(&first.host, first.port).quoted());
    let pending = PendingRegistration {
        version,
        previous_epoch: registered_broker.map(|broker| broker.epoch),
        request,
        position: ScanPosition::default(),
    };

    step(view, soft, pending).inspect_err(|error| {
        if let (ErrorCode::DuplicateBrokerRegistration, Some(broker)) =
            (error.code, registered_broker)
        {
            let second_processes = &mut soft.protections.second_processes;
            second_processes.on_duplicate_registration(view, broker, address);
        }
    })
}

impl PendingRegistration {
    pub(in crate::controller) fn broker(&self) -> NodeId {
        NodeId(self.request.broker_id.0)
    }
}

/// Runs one step of a broker's registration. A rejection is logged, and a duplicate registration is
/// also reported to the sessions and the protections.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    pending: PendingRegistration,
) -> Result<Decision, ApiError> {
    let id = pending.broker();
    let incarnation = pending.request.incarnation_id;

    register(view, soft, pending).inspect_err(|error| {
        if error.code == ErrorCode::DuplicateBrokerRegistration {
            soft.brokers.mark_possibly_crashed(id);
            // The new process counts as starting while it waits for the old session to expire.
            soft.protections.comparisons.on_broker_starting(view, id);
        }
        if let Some(line) =
            soft.rejected_registrations
                .record_rejection(id, incarnation, error, view.now.instant)
        {
            tracing::warn!("{line}");
        }
    })
}

/// Validates the request and writes the registration, unless the previous incarnation needs more
/// steps to leave its ISRs.
fn register(
    view: &View<'_>,
    soft: &mut SoftState,
    mut pending: PendingRegistration,
) -> Result<Decision, ApiError> {
    let id = pending.broker();
    let request = &pending.request;
    let registered_broker = view.image.broker(id);
    check_identity(view, soft, registered_broker, request)?;
    let same_incarnation_broker =
        registered_broker.filter(|broker| broker.incarnation == request.incarnation_id);
    // Another incarnation may have registered since the first step of this request.
    if same_incarnation_broker.is_none()
        && registered_broker.is_some_and(|broker| pending.previous_epoch != Some(broker.epoch))
    {
        return Err(duplicate_registration_error());
    }
    if metadata_version(view.image).directory_assignment() {
        check_directories(view, id, request)?;
    }
    let mut record = registration_record(view, request)?;
    check_features(view, request)?;

    let mut records = soft.protections.draft(view);
    if let Some(registered_broker) = same_incarnation_broker {
        // The running process repeats or updates its registration, so it keeps its epoch and state.
        record.fenced = registered_broker.fenced;
        record.in_controlled_shutdown = registered_broker.in_controlled_shutdown;
        record.broker_epoch = registered_broker.epoch.0;
    } else {
        // A broker stores its epoch at a clean shutdown. Sending the registered epoch back
        // therefore proves that the shutdown was clean (KIP-966).
        let was_clean_shutdown = pending.version >= 3
            && registered_broker
                .is_some_and(|broker| broker.epoch.0 == request.previous_broker_epoch);
        records.extend(soft.protections.prepare_registration(
            view,
            &soft.brokers,
            id,
            was_clean_shutdown,
            &request.log_dirs,
        ));

        // The protections' records may have reached the limit for one step. The removal from the
        // ISRs then waits for the next step.
        let from = pending.position;
        let next_position = if records.len() < view.settings.changes_per_step {
            leaders::remove_incarnation(view, id, was_clean_shutdown, from, &mut records)
        } else {
            Some(from)
        };
        if let Some(position) = next_position {
            pending.position = position;
            let reply = Reply::BrokerRegistration(BrokerRegistrationResponse::default());
            let records = soft.protections.finish(view, records);
            let remaining = RemainingWork::Register(Box::new(pending));
            return Ok(Decision::unfinished(records, reply, remaining));
        }
        record.broker_epoch = view.next_offset.0;
    }

    soft.brokers.register(id);
    soft.protections.directory_assignments.schedule_check_now();
    let epoch = record.broker_epoch;
    tracing::info!("Broker {id} registered with epoch {epoch}");

    let version = metadata_version(view.image).register_broker_record_version();
    records.push(Record::RegisterBroker(record).at(version));
    let reply = BrokerRegistrationResponse::default().with_broker_epoch(epoch);
    Ok(Decision::non_atomic(
        soft.protections.finish(view, records),
        Reply::BrokerRegistration(reply),
    ))
}

fn duplicate_registration_error() -> ApiError {
    ApiError::new(
        ErrorCode::DuplicateBrokerRegistration,
        "Another broker is registered with that broker id. If the broker was recently restarted \
         this should self-resolve once the heartbeat manager expires the broker's session.",
    )
}

fn invalid_registration(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRegistration, message)
}

/// Checks that the broker belongs to this cluster, and that no other process holds its id.
fn check_identity(
    view: &View<'_>,
    soft: &SoftState,
    registered_broker: Option<&Broker>,
    request: &BrokerRegistrationRequest,
) -> Result<(), ApiError> {
    let local_cluster_id = &view.settings.cluster_id;
    let cluster_id = request.cluster_id.as_str();
    if cluster_id != local_cluster_id {
        return Err(ApiError::new(
            ErrorCode::InconsistentClusterId,
            format!("Expected cluster ID {local_cluster_id}, but got cluster ID {cluster_id}"),
        ));
    }
    check_node_id(request.broker_id.0).map_err(invalid_registration)?;

    if let Some(registered_broker) = registered_broker {
        let session_ms = view.settings.session_timeout_ms;
        let has_session = soft.brokers.has_session(
            registered_broker.id,
            registered_broker.epoch,
            view.now.instant,
            session_ms,
        );

        // Kafka 3.9 lets a new process register during the session of a fenced broker, whereas
        // Kafka 4 waits for the session to expire. A matching previous epoch proves that the old
        // process has stopped, because a broker stores its epoch only after it has closed its logs.
        let has_stopped =
            registered_broker.fenced && registered_broker.epoch.0 == request.previous_broker_epoch;
        let is_id_free = has_stopped && metadata_version(view.image).is_of_kafka_3();
        if has_session && !is_id_free && registered_broker.incarnation != request.incarnation_id {
            return Err(duplicate_registration_error());
        }
    }

    if request.is_migrating_zk_broker {
        return Err(ApiError::new(
            ErrorCode::BrokerIdNotRegistered,
            "Controller does not support registering ZK brokers.",
        ));
    }
    Ok(())
}

/// Checks that the broker has log directories, and that their ids are unique in the cluster
/// (KIP-858).
fn check_directories(
    view: &View<'_>,
    id: NodeId,
    request: &BrokerRegistrationRequest,
) -> Result<(), ApiError> {
    let directories: BTreeSet<Uuid> = request.log_dirs.iter().copied().collect();
    if directories.is_empty() {
        return Err(invalid_registration("No directories specified in request"));
    }
    if directories.iter().any(|&directory| is_reserved(directory)) {
        return Err(invalid_registration("Reserved directory ID in request"));
    }
    if directories.len() != request.log_dirs.len() {
        return Err(invalid_registration("Duplicate directory ID in request"));
    }

    for directory in &request.log_dirs {
        let mut owners = view.image.owners_of_directory(*directory);
        if let Some(owner) = owners.rfind(|owner| *owner != id) {
            let directory = base64url(*directory);
            return Err(invalid_registration(format!(
                "Broker {owner} is already registered with directory {directory}"
            )));
        }
    }
    Ok(())
}

/// Checks that the broker supports the finalized level of every feature. A broker supports only
/// level 0 of a feature that its request does not list.
fn check_features(view: &View<'_>, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    for feature in &request.features {
        let range = (feature.min_supported_version, feature.max_supported_version);
        check_range(&feature.name, view.finalized_level(&feature.name), range)?;
    }

    let is_listed = |name: &str| {
        request
            .features
            .iter()
            .any(|feature| feature.name.as_str() == name)
    };
    if !is_listed(METADATA_VERSION) {
        let message = "Request features do not contain 'metadata.version'";
        return Err(invalid_registration(message));
    }

    let levels = view.image.features().iter();
    for (name, level) in levels.chain([(KRAFT_VERSION, view.kraft_version)]) {
        if !is_listed(name) {
            check_range(name, level, (0, 0))?;
        }
    }
    Ok(())
}

fn check_range(name: &str, level: i16, (min, max): (i16, i16)) -> Result<(), ApiError> {
    if (min..=max).contains(&level) {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::UnsupportedVersion,
        format!(
            "Unable to register because the broker does not support finalized version {level} of \
             {name}. The broker wants a version between {min} and {max}, inclusive."
        ),
    ))
}

fn registration_record(
    view: &View<'_>,
    request: &BrokerRegistrationRequest,
) -> Result<RegisterBrokerRecord, ApiError> {
    let (endpoints, features) = endpoints_and_features!(request);
    let log_dirs = if metadata_version(view.image).directory_assignment() {
        request.log_dirs.clone()
    } else {
        Vec::new()
    };

    Ok(RegisterBrokerRecord {
        broker_id: request.broker_id.0,
        incarnation_id: request.incarnation_id,
        rack: request.rack.as_ref().map(ToString::to_string),
        end_points: check_endpoints(&endpoints).map_err(invalid_registration)?,
        features,
        log_dirs,
        ..RegisterBrokerRecord::default()
    })
}

/// Returns the broker if it is registered with this epoch.
///
/// # Errors
/// STALE_BROKER_EPOCH if the broker is not registered, or has another epoch.
pub(in crate::controller) fn check_epoch<'a>(
    view: &View<'a>,
    id: NodeId,
    epoch: BrokerEpoch,
) -> Result<&'a Broker, ApiError> {
    let stale_epoch_error = |message| Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
    match view.image.broker(id) {
        None => stale_epoch_error(format!("No broker registration found for broker id {id}")),
        Some(broker) if broker.epoch != epoch => stale_epoch_error(format!(
            "Expected broker epoch {}, but got broker epoch {epoch}",
            broker.epoch
        )),
        Some(broker) => Ok(broker),
    }
}
