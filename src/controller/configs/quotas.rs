//! AlterClientQuotas (KIP-546).

pub use crate::controller::requests::AlterClientQuotas;
use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use kafka_protocol::messages::alter_client_quotas_request::EntryData;
use kafka_protocol::messages::{
    AlterClientQuotasResponse, alter_client_quotas_response as response,
};
use kafka_protocol::protocol::StrBytes;

use super::quota_names::{CLIENT_ID, IP, MUTATION_RATE, USER};
use crate::controller::{Decision, Reply, View, bounded, check_item_limit, error_fields, text};
use crate::image::{QuotaEntity, quota_record};
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode};

/// The quotas of users and client ids. If a request has several invalid keys, the error is about
/// the first one in this order.
const USER_KEYS: [(&str, Kind); 4] = [
    ("producer_byte_rate", Kind::Long),
    ("consumer_byte_rate", Kind::Long),
    ("request_percentage", Kind::Double),
    (MUTATION_RATE, Kind::Double),
];
/// The quotas of addresses.
const IP_KEYS: [(&str, Kind); 1] = [("connection_creation_rate", Kind::Int)];

/// The largest fraction that still counts as an integer, as in Java.
const FRACTION_MAX: f64 = 1e-6;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Int,
    Long,
    Double,
}

/// Handles AlterClientQuotas v0 and v1. Each entity succeeds or fails on its own. As in Java, the
/// first entry of an entity is applied, and the error is that of the last one.
///
/// # Errors
/// `POLICY_VIOLATION` if the request is too large.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    request: &AlterClientQuotas,
) -> Result<Decision, ApiError> {
    let entries = &request.body.entries;
    check_item_limit(entries.iter().map(|entry| 1 + entry.ops.len()).sum())?;
    let mut records = Vec::new();
    let mut outcomes: IndexMap<QuotaEntity, Option<ApiError>> = IndexMap::new();
    for entry in entries {
        let parts = entry.entity.iter().map(|part| {
            let name = part.entity_name.as_ref().map(ToString::to_string);
            (part.entity_type.to_string(), name)
        });
        let entity: QuotaEntity = parts.collect();
        let altered = match operations(entry) {
            Some(operations) if !outcomes.contains_key(&entity) => {
                alter(view, request, &entity, &operations)
            }
            _ => Err(duplicate(&entity)),
        };
        let error = altered.map(|altered| records.extend(altered)).err();
        outcomes.insert(entity, error);
        bounded(&records)?;
    }
    if request.body.validate_only {
        records.clear();
    }
    let entries = outcomes.into_iter().map(|(entity, error)| {
        let (code, message) = error_fields(error);
        let parts = entity.iter().map(|(kind, name)| {
            response::EntityData::default()
                .with_entity_type(text(kind))
                .with_entity_name(name.clone().map(StrBytes::from_string))
        });
        response::EntryData::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_entity(parts.collect())
    });
    let reply = AlterClientQuotasResponse::default().with_entries(entries.collect());
    Ok(Decision::atomic(records, Reply::AlterClientQuotas(reply)))
}

/// The new values by key, `None` to remove one. Returns `None` if a key occurs twice.
fn operations(entry: &EntryData) -> Option<BTreeMap<&str, Option<f64>>> {
    let operations = entry.ops.iter().map(|operation| {
        let value = (!operation.remove).then_some(operation.value);
        (operation.key.as_str(), value)
    });
    let operations: BTreeMap<_, _> = operations.collect();
    (operations.len() == entry.ops.len()).then_some(operations)
}

fn alter(
    view: &View<'_>,
    request: &AlterClientQuotas,
    entity: &QuotaEntity,
    operations: &BTreeMap<&str, Option<f64>>,
) -> Result<Vec<VersionedRecord>, ApiError> {
    check_names(entity)?;
    let keys = keys_of(entity, &request.unknown_hosts)?;
    let position = |name: &str| keys.iter().position(|(key, _)| *key == name);
    let mut operations: Vec<(&str, Option<f64>)> = operations
        .iter()
        .map(|(key, value)| (*key, *value))
        .collect();
    operations.sort_by_key(|(key, _)| position(key).unwrap_or(keys.len()));
    let current = view.image.quotas().get(entity);
    let mut records = Vec::new();
    for (key, value) in operations {
        let before = current.and_then(|values| values.get(key)).copied();
        if let Some(value) = value {
            check_value(keys, key, value)?;
        }
        if before.map(f64::to_bits) != value.map(f64::to_bits) {
            records.push(Record::from(quota_record(entity, key, value)).at(0));
        }
    }
    Ok(records)
}

fn check_names(entity: &QuotaEntity) -> Result<(), ApiError> {
    if entity.is_empty() {
        return Err(invalid("Invalid empty client quota entity"));
    }
    for kind in [USER, CLIENT_ID, IP] {
        if entity
            .get(kind)
            .is_some_and(|name| name.as_deref() == Some(""))
        {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
    }
    let mut kinds = entity.keys();
    match kinds.find(|kind| ![USER, CLIENT_ID, IP].contains(&kind.as_str())) {
        Some(kind) => Err(invalid(format!(
            "Unhandled client quota entity type: {kind}"
        ))),
        None => Ok(()),
    }
}

fn keys_of(
    entity: &QuotaEntity,
    unknown_hosts: &BTreeSet<String>,
) -> Result<&'static [(&'static str, Kind)], ApiError> {
    let Some(ip) = entity.get(IP) else {
        return Ok(&USER_KEYS);
    };
    if entity.len() > 1 {
        return Err(invalid(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or \
             ClientId",
        ));
    }
    match ip {
        Some(host) if unknown_hosts.contains(host) => Err(invalid(format!(
            "{host} is not a valid IP or resolvable host."
        ))),
        _ => Ok(&IP_KEYS),
    }
}

fn check_value(keys: &[(&str, Kind)], key: &str, value: f64) -> Result<(), ApiError> {
    let Some((_, kind)) = keys.iter().find(|(known, _)| *known == key) else {
        return Err(invalid(format!("Invalid configuration key {key}")));
    };
    if !value.is_finite() {
        return Err(invalid(format!("Quota {key} must be a finite number")));
    }
    if value <= 0.0 {
        return Err(invalid(format!("Quota {key} must be greater than 0")));
    }
    let (max, name) = match kind {
        Kind::Double => return Ok(()),
        Kind::Int => (f64::from(i32::MAX), "an INT"),
        // The double that is nearest to the largest i64.
        Kind::Long => (9_223_372_036_854_775_807_f64, "a LONG"),
    };
    if value > max {
        return Err(invalid(format!(
            "Proposed value for {key} is too large for {name}."
        )));
    }
    if value % 1.0 > FRACTION_MAX {
        return Err(invalid(format!("{key} cannot be a fractional value.")));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn duplicate(entity: &QuotaEntity) -> ApiError {
    let parts = entity.iter().map(|(kind, name)| {
        let name = name.as_deref().unwrap_or("null");
        format!("{kind}={name}")
    });
    let parts: Vec<String> = parts.collect();
    invalid(format!(
        "Ignoring duplicate entity ClientQuotaEntity(entries={{{}}})",
        parts.join(", ")
    ))
}
