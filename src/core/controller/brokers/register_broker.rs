//! BrokerRegistration (KIP-631, KIP-858, KIP-966): validates a starting broker, removes its
//! previous incarnation from the ISRs, and gives it a broker epoch.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use super::registration::{check_endpoints, check_node_id, endpoints_and_features};
use crate::controller::levels::metadata_version;
use crate::controller::partitions::leaders;
use crate::controller::unfinished::PendingRegistration;
use crate::controller::{Decision, Reply, SoftState, View};
use crate::image::{Broker, ScanPosition};
use crate::records::{Endpoint, Record, RegisterBrokerRecord, SupportedFeature};
use crate::types::features::{KRAFT_VERSION, METADATA_VERSION};
use crate::types::ids::{base64url, is_reserved};
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId, Uuid, quote};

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
    let registered = view.image.broker(NodeId(request.broker_id.0));
    let listener = request.listeners.first();
    let address = listener.map(|first| format!("{}:{}", quote(&first.host), first.port));
    let registering = PendingRegistration {
        version,
        previous_epoch: registered.map(|broker| broker.epoch),
        request,
        position: ScanPosition::default(),
    };

    step(view, soft, registering).inspect_err(|error| {
        if let (ErrorCode::DuplicateBrokerRegistration, Some(broker)) = (error.code, registered) {
            soft.safeguards
                .on_duplicate_registration(view, broker, address);
        }
    })
}

impl PendingRegistration {
    pub(in crate::controller) fn broker(&self) -> NodeId {
        NodeId(self.request.broker_id.0)
    }
}

/// Runs one step of a broker's registration. A rejection is logged, and a duplicate registration is
/// also reported to the sessions and the safeguards.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    registering: PendingRegistration,
) -> Result<Decision, ApiError> {
    let id = registering.broker();
    let incarnation = registering.request.incarnation_id;

    register(view, soft, registering).inspect_err(|error| {
        if error.code == ErrorCode::DuplicateBrokerRegistration {
            soft.brokers.mark_possibly_crashed(id);
            soft.safeguards.on_registration_delayed(view, id);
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
    mut registering: PendingRegistration,
) -> Result<Decision, ApiError> {
    let id = registering.broker();
    let request = &registering.request;
    let existing = view.image.broker(id);
    check_identity(view, soft, existing, request)?;
    let same_incarnation = existing.filter(|broker| broker.incarnation == request.incarnation_id);
    // Another incarnation may have registered since the first step of this request.
    if same_incarnation.is_none()
        && existing.is_some_and(|broker| registering.previous_epoch != Some(broker.epoch))
    {
        return Err(duplicate_registration());
    }
    if metadata_version(view.image).directory_assignment() {
        check_directories(view, id, request)?;
    }
    let mut record = registration_record(view, request)?;
    check_features(view, request)?;

    let mut records = soft.safeguards.draft(view);
    if let Some(existing) = same_incarnation {
        // The running process repeats or updates its registration, so it keeps its epoch and state.
        record.fenced = existing.fenced;
        record.in_controlled_shutdown = existing.in_controlled_shutdown;
        record.broker_epoch = existing.epoch.0;
    } else {
        // A broker proves a clean shutdown with the epoch that it stored then (KIP-966).
        let was_clean_shutdown = registering.version >= 3
            && existing.is_some_and(|broker| broker.epoch.0 == request.previous_broker_epoch);
        records.extend(soft.safeguards.prepare_registration(
            view,
            &soft.brokers,
            id,
            was_clean_shutdown,
            &request.log_dirs,
        ));

        // The safeguards' records may have filled this step already.
        let from = registering.position;
        let next = if records.len() < view.settings.changes_per_step {
            leaders::remove_incarnation(view, id, was_clean_shutdown, from, &mut records)
        } else {
            Some(from)
        };
        if let Some(position) = next {
            registering.position = position;
            let reply = Reply::BrokerRegistration(BrokerRegistrationResponse::default());
            return Ok(Decision::unfinished(
                soft.safeguards.finish(view, records),
                reply,
                registering,
            ));
        }
        record.broker_epoch = view.next_offset.0;
    }

    soft.brokers.register(id);
    soft.safeguards.on_registration_decided();
    let epoch = record.broker_epoch;
    tracing::info!("Broker {id} registered with epoch {epoch}");

    let version = metadata_version(view.image).register_broker_record_version();
    records.push(Record::RegisterBroker(record).at(version));
    let reply = BrokerRegistrationResponse::default().with_broker_epoch(epoch);
    Ok(Decision::non_atomic(
        soft.safeguards.finish(view, records),
        Reply::BrokerRegistration(reply),
    ))
}

fn duplicate_registration() -> ApiError {
    ApiError::new(
        ErrorCode::DuplicateBrokerRegistration,
        "Another broker is registered with that broker id. If the broker was recently restarted \
         this should self-resolve once the heartbeat manager expires the broker's session.",
    )
}

fn invalid_registration(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRegistration, message)
}

/// Checks that the broker belongs to this cluster, and that no other process holds its id.
fn check_identity(
    view: &View<'_>,
    soft: &SoftState,
    existing: Option<&Broker>,
    request: &BrokerRegistrationRequest,
) -> Result<(), ApiError> {
    let expected = &view.settings.cluster_id;
    let cluster_id = request.cluster_id.as_str();
    if cluster_id != expected {
        return Err(ApiError::new(
            ErrorCode::InconsistentClusterId,
            format!("Expected cluster ID {expected}, but got cluster ID {cluster_id}"),
        ));
    }
    check_node_id(request.broker_id.0).map_err(invalid_registration)?;

    if let Some(existing) = existing {
        let session_ms = view.settings.session_timeout_ms;
        let has_session =
            soft.brokers
                .has_session(existing.id, existing.epoch, view.now.instant, session_ms);

        // Kafka 3.9 does not wait for the session of a fenced broker, and Kafka 4 does. A broker
        // stores its epoch only when it has closed its logs.
        let has_stopped = existing.fenced && existing.epoch.0 == request.previous_broker_epoch;
        let is_id_free = has_stopped && metadata_version(view.image).is_of_kafka_3();
        if has_session && !is_id_free && existing.incarnation != request.incarnation_id {
            return Err(duplicate_registration());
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
        return Err(invalid_registration(
            "No directories specified in request".to_owned(),
        ));
    }
    if directories.iter().any(|&directory| is_reserved(directory)) {
        return Err(invalid_registration(
            "Reserved directory ID in request".to_owned(),
        ));
    }
    if directories.len() != request.log_dirs.len() {
        return Err(invalid_registration(
            "Duplicate directory ID in request".to_owned(),
        ));
    }

    let other_brokers = view
        .image
        .brokers()
        .values()
        .filter(|broker| broker.id != id);
    let owners: BTreeMap<Uuid, NodeId> = other_brokers
        .flat_map(|broker| {
            broker
                .directories
                .iter()
                .map(|directory| (*directory, broker.id))
        })
        .collect();
    for directory in &request.log_dirs {
        if let Some(owner) = owners.get(directory) {
            let directory = base64url(*directory);
            return Err(invalid_registration(format!(
                "Broker {owner} is already registered with directory {directory}"
            )));
        }
    }
    Ok(())
}

/// Checks that the broker supports the finalized level of every feature. For a feature that it does
/// not list, it supports only level 0.
fn check_features(view: &View<'_>, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let finalized_level = |name: &str| match name {
        KRAFT_VERSION => view.kraft_version,
        _ => view.image.features().level(name),
    };
    for feature in &request.features {
        let range = (feature.min_supported_version, feature.max_supported_version);
        check_range(&feature.name, finalized_level(&feature.name), range)?;
    }

    let is_listed = |name: &str| {
        request
            .features
            .iter()
            .any(|feature| feature.name.as_str() == name)
    };
    if !is_listed(METADATA_VERSION) {
        let message = "Request features do not contain 'metadata.version'";
        return Err(invalid_registration(message.to_owned()));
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
    let stale = |message| Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
    match view.image.broker(id) {
        None => stale(format!("No broker registration found for broker id {id}")),
        Some(broker) if broker.epoch != epoch => stale(format!(
            "Expected broker epoch {}, but got broker epoch {epoch}",
            broker.epoch
        )),
        Some(broker) => Ok(broker),
    }
}
