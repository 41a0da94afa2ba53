//! BrokerRegistration (KIP-631, KIP-858, KIP-966).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use super::registration::{check_endpoints, check_node_id, endpoints_and_features};
use crate::controller::levels::metadata_version;
use crate::controller::partitions::leaders;
use crate::controller::unfinished::Registering;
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
    let registering = Registering {
        version,
        previous_epoch: registered.map(|it| it.epoch),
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

impl Registering {
    pub(in crate::controller) fn broker(&self) -> NodeId {
        NodeId(self.request.broker_id.0)
    }
}

/// Runs one step, and logs a rejection.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    registering: Registering,
) -> Result<Decision, ApiError> {
    let (id, incarnation) = (registering.broker(), registering.request.incarnation_id);
    register(view, soft, registering).inspect_err(|error| {
        if error.code == ErrorCode::DuplicateBrokerRegistration {
            soft.brokers.doubt(id);
            soft.safeguards.on_registration_delayed(view, id);
        }
        if let Some(line) = soft
            .rejections
            .line(id, incarnation, error, view.now.instant)
        {
            tracing::warn!("{line}");
        }
    })
}

fn register(
    view: &View<'_>,
    soft: &mut SoftState,
    mut registering: Registering,
) -> Result<Decision, ApiError> {
    let id = registering.broker();
    let request = &registering.request;
    let existing = view.image.broker(id);
    check_identity(view, soft, existing, request)?;
    let same = existing.filter(|it| it.incarnation == request.incarnation_id);
    if same.is_none() && existing.is_some_and(|it| registering.previous_epoch != Some(it.epoch)) {
        return Err(duplicate());
    }
    if metadata_version(view.image).directory_assignment() {
        check_directories(view, id, request)?;
    }
    let mut record = registration(view, request)?;
    check_features(view, request)?;
    let mut records = soft.safeguards.draft(view);
    if let Some(existing) = same {
        record.fenced = existing.fenced;
        record.in_controlled_shutdown = existing.in_controlled_shutdown;
        record.broker_epoch = existing.epoch.0;
    } else {
        let clean = registering.version >= 3
            && existing.is_some_and(|it| it.epoch.0 == request.previous_broker_epoch);
        let (sessions, from) = (&soft.brokers, registering.position);
        records.extend(soft.safeguards.prepare_registration(
            view,
            sessions,
            id,
            clean,
            &request.log_dirs,
        ));
        let next = match records.len() < view.settings.slice {
            true => leaders::remove_incarnation(view, id, clean, from, &mut records),
            false => Some(from),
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
    Ok(Decision::loose(
        soft.safeguards.finish(view, records),
        Reply::BrokerRegistration(reply),
    ))
}

fn duplicate() -> ApiError {
    ApiError::new(
        ErrorCode::DuplicateBrokerRegistration,
        "Another broker is registered with that broker id. If the broker was recently restarted \
         this should self-resolve once the heartbeat manager expires the broker's session.",
    )
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRegistration, message)
}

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
    check_node_id(request.broker_id.0).map_err(invalid)?;
    if let Some(existing) = existing {
        let (now, session_ms) = (view.now.instant, view.settings.session_timeout_ms);
        let brokers = &soft.brokers;
        let has_session = brokers.has_session(existing.id, existing.epoch, now, session_ms);
        // Java 3.9 does not wait for the session of a fenced broker, and Java 4 does. A broker
        // stores its epoch only when it has closed its logs.
        let has_stopped = existing.fenced && existing.epoch.0 == request.previous_broker_epoch;
        let is_free = has_stopped && metadata_version(view.image).is_of_kafka_3();
        if has_session && !is_free && existing.incarnation != request.incarnation_id {
            return Err(duplicate());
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

fn check_directories(
    view: &View<'_>,
    id: NodeId,
    request: &BrokerRegistrationRequest,
) -> Result<(), ApiError> {
    let directories: BTreeSet<Uuid> = request.log_dirs.iter().copied().collect();
    if directories.is_empty() {
        return Err(invalid("No directories specified in request".to_owned()));
    }
    if directories.iter().any(|&directory| is_reserved(directory)) {
        return Err(invalid("Reserved directory ID in request".to_owned()));
    }
    if directories.len() != request.log_dirs.len() {
        return Err(invalid("Duplicate directory ID in request".to_owned()));
    }
    let others = view.image.brokers().values().filter(|it| it.id != id);
    let owners: BTreeMap<Uuid, NodeId> = others
        .flat_map(|broker| broker.directories.iter().map(|it| (*it, broker.id)))
        .collect();
    for directory in &request.log_dirs {
        if let Some(owner) = owners.get(directory) {
            let directory = base64url(*directory);
            return Err(invalid(format!(
                "Broker {owner} is already registered with directory {directory}"
            )));
        }
    }
    Ok(())
}

/// Every finalized feature must be in the broker's range; for a feature that the broker does not
/// list the range is 0 to 0.
fn check_features(view: &View<'_>, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let finalized = |name: &str| match name {
        KRAFT_VERSION => view.kraft_version,
        _ => view.image.features().level(name),
    };
    for feature in &request.features {
        let range = (feature.min_supported_version, feature.max_supported_version);
        check_range(&feature.name, finalized(&feature.name), range)?;
    }
    let is_listed = |name: &str| request.features.iter().any(|it| it.name.as_str() == name);
    if !is_listed(METADATA_VERSION) {
        let message = "Request features do not contain 'metadata.version'";
        return Err(invalid(message.to_owned()));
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

fn registration(
    view: &View<'_>,
    request: &BrokerRegistrationRequest,
) -> Result<RegisterBrokerRecord, ApiError> {
    let (endpoints, features) = endpoints_and_features!(request);
    let has_directories = metadata_version(view.image).directory_assignment();
    Ok(RegisterBrokerRecord {
        broker_id: request.broker_id.0,
        incarnation_id: request.incarnation_id,
        rack: request.rack.as_ref().map(ToString::to_string),
        end_points: check_endpoints(&endpoints).map_err(invalid)?,
        features,
        log_dirs: match has_directories {
            true => request.log_dirs.clone(),
            false => Vec::new(),
        },
        ..RegisterBrokerRecord::default()
    })
}

/// Returns the broker if it is registered with this epoch.
///
/// # Errors
/// STALE_BROKER_EPOCH.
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
