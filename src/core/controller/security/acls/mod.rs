//! CreateAcls, DeleteAcls, and DescribeAcls, which every controller answers from the published
//! image (KIP-140, KIP-290, KIP-801, KIP-1276).

mod filter;
mod lookup;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use indexmap::IndexSet;
use kafka_protocol::messages as km;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};

use self::filter::{
    ANY, MATCH, OPERATION_MAX, PATTERN_TYPE_MAX, PERMISSION_TYPE_MAX, RESOURCE_TYPE_MAX, UNKNOWN,
    known,
};
use super::authorize::cidr::Block;
use super::authorize::{
    CLUSTER, operation_name, pattern_name, permission_name, resource_name as type_name,
};
use crate::controller::response_size::{self, ResponseSize};
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, Settings, SoftState, View, check_item_limit,
    error_fields, levels, text, too_large,
};
use crate::image::{Acl, Image};
use crate::records::{Record, RemoveAccessControlEntryRecord, VersionedRecord};
use crate::types::{ApiError, ErrorCode, Uuid};
use filter::Filter;

const CLUSTER_TYPE: i8 = 4;
const NO_BLOCKS: &str = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
/// Limit of entries in a DeleteAcls response. Each filter lists all entries that it matches, so
/// there can be more than are deleted.
const MATCHES_PER_ANSWER_MAX: usize = 10 * RECORDS_PER_OPERATION_MAX;

fn disabled() -> ApiError {
    ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Handles CreateAcls v1 to v3. Each entry succeeds or fails on its own; an existing one succeeds
/// without a record.
///
/// # Errors
/// `SECURITY_DISABLED` without an authorizer; `UNKNOWN_SERVER_ERROR`, as in Java, if an entry has a
/// value that is valid only in filters; `POLICY_VIOLATION` if there are too many entries.
pub(in crate::controller) fn create(
    view: &View<'_>,
    soft: &mut SoftState,
    request: &km::CreateAclsRequest,
) -> Result<Decision, ApiError> {
    if view.settings.authorizer.is_none() {
        return Err(disabled());
    }
    check_item_limit(request.creations.len())?;
    if request.creations.iter().any(is_only_for_filters) {
        return Err(ErrorCode::UnknownServerError.into());
    }
    let checked: Vec<Result<Acl, ApiError>> = request.creations.iter().map(check_name).collect();
    let blocks = levels::metadata_version(view.image).cidr_acls();
    let mut records: Vec<VersionedRecord> = Vec::new();
    let mut added = IndexSet::new();
    let mut ids = BTreeSet::new();
    let mut outcomes = Vec::with_capacity(checked.len());
    let mut overflow = false;
    for acl in &checked {
        outcomes.push(acl.as_ref().map_err(ApiError::clone).and_then(|acl| {
            check(acl, blocks)?;
            if !view.image.acls().contains(acl) && added.insert(acl) {
                overflow |= records.len() == RECORDS_PER_OPERATION_MAX;
                if !overflow {
                    let record = acl.record(new_id(view, soft, &mut ids));
                    records.push(Record::AccessControlEntry(record).at(0));
                }
            }
            Ok(())
        }));
    }
    if overflow {
        // Entries with an invalid name keep their own error.
        let all = checked.iter().map(|acl| match acl {
            Ok(_) => Err(too_large()),
            Err(error) => Err(error.clone()),
        });
        outcomes = all.collect();
        records.clear();
    }
    let results = outcomes.into_iter().map(|outcome| match outcome {
        // With an empty message, as in Java.
        Ok(()) => AclCreationResult::default(),
        Err(error) => {
            let (code, message) = error_fields(Some(error));
            AclCreationResult::default()
                .with_error_code(code)
                .with_error_message(message)
        }
    });
    let reply = km::CreateAclsResponse::default().with_results(results.collect());
    Ok(Decision::atomic(records, Reply::CreateAcls(reply)))
}

fn new_id(view: &View<'_>, soft: &mut SoftState, ids: &mut BTreeSet<Uuid>) -> Uuid {
    loop {
        let id = soft.rng.uuid();
        if !view.image.acls().by_id().contains_key(&id) && ids.insert(id) {
            return id;
        }
    }
}

/// Whether Java fails to construct the entry.
fn is_only_for_filters(acl: &AclCreation) -> bool {
    [acl.resource_type, acl.operation, acl.permission_type].contains(&ANY)
        || [ANY, MATCH].contains(&acl.resource_pattern_type)
}

/// The checks of Java's API layer.
fn check_name(acl: &AclCreation) -> Result<Acl, ApiError> {
    let name = acl.resource_name.as_str();
    if acl.resource_type == CLUSTER_TYPE && name != CLUSTER {
        return Err(invalid(
            "The only valid name for the CLUSTER resource is kafka-cluster",
        ));
    }
    if name.is_empty() {
        return Err(invalid("Invalid empty resource name"));
    }
    Ok(Acl {
        resource_type: known(acl.resource_type, RESOURCE_TYPE_MAX),
        resource_name: name.to_owned(),
        pattern_type: known(acl.resource_pattern_type, PATTERN_TYPE_MAX),
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: known(acl.operation, OPERATION_MAX),
        permission_type: known(acl.permission_type, PERMISSION_TYPE_MAX),
    })
}

/// The checks of Java's controller, in its order.
fn check(acl: &Acl, blocks: bool) -> Result<(), ApiError> {
    for (what, number, name) in [
        ("resourceType", acl.resource_type, type_name as fn(i8) -> _),
        ("patternType", acl.pattern_type, pattern_name),
        ("operation", acl.operation, operation_name),
        ("permissionType", acl.permission_type, permission_name),
    ] {
        if number == UNKNOWN {
            return Err(invalid(format!("Invalid {what} {}", name(number))));
        }
    }
    if !acl.principal.contains(':') {
        return Err(invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal \
             type from the principal name)",
            acl.principal
        )));
    }
    check_host(&acl.host, blocks)
}

fn check_host(host: &str, blocks: bool) -> Result<(), ApiError> {
    if host.is_empty() {
        return Err(invalid("Host pattern cannot be null or empty"));
    }
    if !host.contains('/') {
        return Ok(());
    }
    if !blocks {
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, NO_BLOCKS));
    }
    match Block::parse(host) {
        Ok(_) => Ok(()),
        Err(why) => Err(invalid(format!("Invalid CIDR notation '{host}': {why}"))),
    }
}

/// Handles DeleteAcls v1 to v3. All filters apply to the entries before the request, so each filter
/// lists an entry that several of them match.
///
/// # Errors
/// `SECURITY_DISABLED` without an authorizer, `INVALID_REQUEST` if too many entries would be
/// deleted, `POLICY_VIOLATION` if too many would have to be listed or searched.
pub(in crate::controller) fn delete(
    view: &View<'_>,
    request: &km::DeleteAclsRequest,
) -> Result<Decision, ApiError> {
    if view.settings.authorizer.is_none() {
        return Err(disabled());
    }
    check_item_limit(request.filters.len())?;
    let acls = view.image.acls();
    lookup::check_cost(acls, request.filters.iter().map(Filter::from))?;
    let mut deleted = BTreeSet::new();
    let (mut matches, mut size) = (0, ResponseSize::default());
    let mut results = Vec::new();
    for filter in &request.filters {
        let filter = Filter::from(filter);
        let result = DeleteAclsFilterResult::default().with_error_message(None);
        if let Some(message) = filter.unknown() {
            let result = result.with_error_code(ErrorCode::InvalidRequest.code());
            results.push(result.with_error_message(Some(message.into())));
            continue;
        }
        let mut matching = Vec::new();
        for (id, acl) in lookup::matching(acls, &filter) {
            if deleted.len() >= RECORDS_PER_OPERATION_MAX {
                return Err(invalid(
                    "Cannot remove more than 10000 acls in a single delete operation.",
                ));
            }
            deleted.insert(*id);
            matches += 1;
            if matches > MATCHES_PER_ANSWER_MAX {
                return Err(too_large());
            }
            size.add(acl.resource_name.len() + acl.principal.len() + acl.host.len())?;
            matching.push(matching_acl(acl));
        }
        results.push(result.with_matching_acls(matching));
    }
    let removal = |id| {
        let record = RemoveAccessControlEntryRecord {
            id,
            ..RemoveAccessControlEntryRecord::default()
        };
        Record::RemoveAccessControlEntry(record).at(0)
    };
    let reply = km::DeleteAclsResponse::default().with_filter_results(results);
    let records = deleted.into_iter().map(removal).collect();
    Ok(Decision::atomic(records, Reply::DeleteAcls(reply)))
}

fn matching_acl(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type)
        .with_resource_name(text(&acl.resource_name))
        .with_pattern_type(acl.pattern_type)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}

/// Handles DescribeAcls v1 to v3: the matching entries by resource type and name.
///
/// # Errors
/// `SECURITY_DISABLED` without an authorizer, `POLICY_VIOLATION` if the response is too large.
pub fn describe(
    image: &Image,
    settings: &Settings,
    request: &km::DescribeAclsRequest,
) -> Result<km::DescribeAclsResponse, ApiError> {
    if settings.authorizer.is_none() {
        let message = "No Authorizer is configured on the broker";
        return Err(ApiError::new(ErrorCode::SecurityDisabled, message));
    }
    let filter = Filter::from(request);
    let mut resources: Vec<DescribeAclsResource> = Vec::new();
    let mut size = ResponseSize::default();
    for acl in lookup::in_order(image.acls(), &filter) {
        let entry = AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission_type);
        size.add(response_size::bytes([acl.principal.as_str(), &acl.host]))?;
        let is_same = |last: &&mut DescribeAclsResource| {
            last.resource_type == acl.resource_type
                && last.pattern_type == acl.pattern_type
                && last.resource_name.as_str() == acl.resource_name
        };
        if let Some(last) = resources.last_mut().filter(is_same) {
            last.acls.push(entry);
            continue;
        }
        size.add(response_size::bytes([acl.resource_name.as_str()]))?;
        resources.push(
            DescribeAclsResource::default()
                .with_resource_type(acl.resource_type)
                .with_resource_name(text(&acl.resource_name))
                .with_pattern_type(acl.pattern_type)
                .with_acls(vec![entry]),
        );
    }
    Ok(km::DescribeAclsResponse::default().with_resources(resources))
}
