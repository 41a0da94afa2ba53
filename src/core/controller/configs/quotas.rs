//! AlterClientQuotas (KIP-546).

use std::collections::BTreeSet;

use indexmap::IndexMap;
use kafka_protocol::messages::alter_client_quotas_request::EntryData;
use kafka_protocol::messages::{
    AlterClientQuotasResponse, alter_client_quotas_response as response,
};
use kafka_protocol::protocol::StrBytes;

use super::quota_names::{CLIENT_ID, IP, MUTATION_RATE, USER};
pub use crate::controller::requests::AlterClientQuotas;
use crate::controller::{
    Decision, Reply, View, check_item_limit, check_record_limit, error_fields, invalid_request,
    text,
};
use crate::image::{QuotaEntity, quota_record};
use crate::records::{Record, VersionedRecord};
use crate::types::ApiError;
use crate::types::java_order::as_hashed_in;

/// The quota keys of users and client ids, each with the type of its value.
const USER_AND_CLIENT_QUOTA_KEYS: [(&str, ValueType); 4] = [
    ("producer_byte_rate", ValueType::Long),
    ("consumer_byte_rate", ValueType::Long),
    ("request_percentage", ValueType::Double),
    (MUTATION_RATE, ValueType::Double),
];
/// The quota keys of IP addresses, each with the type of its value.
const IP_QUOTA_KEYS: [(&str, ValueType); 1] = [("connection_creation_rate", ValueType::Int)];

/// The largest fractional part with which the Java controller still accepts a value as an integer.
const FRACTION_MAX: f64 = 1e-6;

#[derive(Clone, Copy, Debug)]
enum ValueType {
    Int,
    Long,
    Double,
}

/// Handles AlterClientQuotas v0 and v1. Each entity succeeds or fails on its own. If an entity
/// occurs twice, its first entry is applied, but the response has an error for the entity, as in
/// the Java controller.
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
        let to_owned_part =
            |(kind, name): (&str, Option<&str>)| (kind.into(), name.map(Into::into));
        let entity: QuotaEntity = entity_parts(entry).into_iter().map(to_owned_part).collect();
        let records_or_error = match new_values_by_key(entry) {
            Some(operations) if !outcomes.contains_key(&entity) => {
                check_names(entry).and_then(|()| alter_entity(view, request, &entity, &operations))
            }
            _ => Err(duplicate_error(entry)),
        };
        let error = match records_or_error {
            Ok(new_records) => {
                records.extend(new_records);
                None
            }
            Err(error) => Some(error),
        };
        outcomes.insert(entity, error);
        check_record_limit(&records)?;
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

/// The names of an entity by entity type. They are in the iteration order of a Java `HashMap`, so
/// that the same error is reported first as by the Java controller.
fn entity_parts(entry: &EntryData) -> IndexMap<&str, Option<&str>> {
    let parts = entry.entity.iter();
    let parts = parts.map(|part| (part.entity_type.as_str(), part.entity_name.as_deref()));
    as_hashed_in(entry.entity.len(), parts.collect())
}

/// The new quota values by key, in the order of a Java `HashMap`. The value `None` removes a quota.
/// Returns `None` if a key occurs twice.
fn new_values_by_key(entry: &EntryData) -> Option<IndexMap<&str, Option<f64>>> {
    let operations = entry.ops.iter().map(|operation| {
        let value = (!operation.remove).then_some(operation.value);
        (operation.key.as_str(), value)
    });
    let operations = as_hashed_in(entry.ops.len(), operations.collect());
    (operations.len() == entry.ops.len()).then_some(operations)
}

/// Validates the operations on one entity, and builds a record for each quota that they change.
fn alter_entity(
    view: &View<'_>,
    request: &AlterClientQuotas,
    entity: &QuotaEntity,
    operations: &IndexMap<&str, Option<f64>>,
) -> Result<Vec<VersionedRecord>, ApiError> {
    let keys = allowed_keys(entity, &request.unknown_hosts)?;
    let current_quotas = view.image.quotas().get(entity);

    let mut records = Vec::new();
    for (&key, &value) in operations {
        let old_value = current_quotas.and_then(|values| values.get(key)).copied();
        if let Some(value) = value {
            check_value(keys, key, value)?;
        }
        if old_value.map(f64::to_bits) != value.map(f64::to_bits) {
            records.push(Record::from(quota_record(entity, key, value)).at(0));
        }
    }
    Ok(records)
}

fn check_names(entry: &EntryData) -> Result<(), ApiError> {
    let parts = entity_parts(entry);
    if parts.is_empty() {
        return Err(invalid_request("Invalid empty client quota entity"));
    }
    for (kind, name) in parts {
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            return Err(invalid_request(format!(
                "Unhandled client quota entity type: {kind}"
            )));
        }
        if name == Some("") {
            return Err(invalid_request(format!("Empty {kind} not supported")));
        }
    }
    Ok(())
}

/// The quota keys that this entity can have. Rejects an IP entity that also has a user or a client
/// id, or whose host does not resolve.
fn allowed_keys(
    entity: &QuotaEntity,
    unknown_hosts: &BTreeSet<String>,
) -> Result<&'static [(&'static str, ValueType)], ApiError> {
    let Some(ip) = entity.get(IP) else {
        return Ok(&USER_AND_CLIENT_QUOTA_KEYS);
    };
    if entity.len() > 1 {
        return Err(invalid_request(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or \
             ClientId",
        ));
    }
    match ip {
        Some(host) if unknown_hosts.contains(host) => Err(invalid_request(format!(
            "{host} is not a valid IP or resolvable host."
        ))),
        _ => Ok(&IP_QUOTA_KEYS),
    }
}

fn check_value(keys: &[(&str, ValueType)], key: &str, value: f64) -> Result<(), ApiError> {
    let Some((_, value_type)) = keys.iter().find(|(known_key, _)| *known_key == key) else {
        return Err(invalid_request(format!("Invalid configuration key {key}")));
    };
    if !value.is_finite() {
        return Err(invalid_request(format!(
            "Quota {key} must be a finite number"
        )));
    }
    if value <= 0.0 {
        return Err(invalid_request(format!(
            "Quota {key} must be greater than 0"
        )));
    }

    // The protocol carries every quota as a double, but some must be integers.
    let (max, type_name) = match value_type {
        ValueType::Double => return Ok(()),
        ValueType::Int => (f64::from(i32::MAX), "an INT"),
        // This is the double that is nearest to the largest i64.
        ValueType::Long => (9_223_372_036_854_775_807_f64, "a LONG"),
    };
    if value > max {
        return Err(invalid_request(format!(
            "Proposed value for {key} is too large for {type_name}."
        )));
    }
    if value % 1.0 > FRACTION_MAX {
        return Err(invalid_request(format!(
            "{key} cannot be a fractional value."
        )));
    }
    Ok(())
}

fn duplicate_error(entry: &EntryData) -> ApiError {
    let format_part = |(kind, name): (_, Option<_>)| format!("{kind}={}", name.unwrap_or("null"));
    let parts = Vec::from_iter(entity_parts(entry).into_iter().map(format_part));
    invalid_request(format!(
        "Ignoring duplicate entity ClientQuotaEntity(entries={{{}}})",
        parts.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_client_quotas_request::{EntityData, OpData};

    use super::*;

    /// As Java's controller answers.
    #[test]
    fn keys_and_entity_types_are_in_javas_order() {
        let keys = ["no.such.quota", "producer_byte_rate"];
        let parts = [IP, USER].map(|it| EntityData::default().with_entity_type(text(it)));
        let entry = EntryData::default()
            .with_ops(keys.map(|it| OpData::default().with_key(text(it))).into())
            .with_entity(parts.map(|it| it.with_entity_name(None)).into());
        assert!(new_values_by_key(&entry).unwrap().into_keys().eq(keys));
        let message = "Ignoring duplicate entity ClientQuotaEntity(entries={user=null, ip=null})";
        assert_eq!(duplicate_error(&entry), invalid_request(message));
        let parts = [USER, CLIENT_ID].map(|it| EntityData::default().with_entity_type(text(it)));
        let empty = entry.with_entity(parts.map(|it| it.with_entity_name(Some(text("")))).into());
        let message = "Empty client-id not supported";
        assert_eq!(check_names(&empty), Err(invalid_request(message)));
    }
}
