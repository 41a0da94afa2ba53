//! CreateAcls, DeleteAcls and DescribeAcls (KIP-140, KIP-290, KIP-801, KIP-1276). Every controller
//! answers DescribeAcls from its published image.

mod filter;
mod lookup;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use filter::Filter;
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
    code_or_unknown,
};
use super::authorize::CLUSTER_RESOURCE_NAME;
use super::authorize::cidr::CidrBlock;
use crate::controller::response_size::{self, ResponseSize};
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, Settings, SoftState, View, check_item_limit,
    error_fields, invalid_request, levels, text, too_large_error,
};
use crate::image::{Acl, Image};
use crate::records::{Record, RemoveAccessControlEntryRecord, VersionedRecord};
use crate::types::{ApiError, ErrorCode, Uuid};

const CLUSTER_RESOURCE_TYPE: i8 = 4;
const CIDR_UNSUPPORTED_MESSAGE: &str =
    "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
/// The maximum number of ACLs in a DeleteAcls response. Each filter lists all ACLs that it matches,
/// so the response can list more ACLs than are deleted.
const MATCHES_PER_RESPONSE_MAX: usize = 10 * RECORDS_PER_OPERATION_MAX;

fn no_authorizer_error() -> ApiError {
    ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")
}

/// Handles CreateAcls v1 to v3. Each ACL succeeds or fails on its own. An ACL that already exists
/// succeeds without a record.
///
/// # Errors
/// `SECURITY_DISABLED` without an authorizer. `UNKNOWN_SERVER_ERROR`, as from the Java controller,
/// if an ACL has a value that is valid only in filters. `POLICY_VIOLATION` if there are too many
/// ACLs.
pub(in crate::controller) fn create(
    view: &View<'_>,
    soft: &mut SoftState,
    request: &km::CreateAclsRequest,
) -> Result<Decision, ApiError> {
    if view.settings.authorizer.is_none() {
        return Err(no_authorizer_error());
    }
    check_item_limit(request.creations.len())?;
    if request.creations.iter().any(is_only_for_filters) {
        return Err(ErrorCode::UnknownServerError.into());
    }

    let name_checked_acls: Vec<Result<Acl, ApiError>> = request
        .creations
        .iter()
        .map(acl_with_checked_name)
        .collect();
    let supports_cidr = levels::metadata_version(view.image).cidr_acls();

    let mut records: Vec<VersionedRecord> = Vec::new();
    let mut added_acls = IndexSet::new();
    let mut new_ids = BTreeSet::new();
    let mut outcomes = Vec::with_capacity(name_checked_acls.len());
    let mut is_too_large = false;
    for acl in &name_checked_acls {
        let valid_acl = acl.as_ref().map_err(ApiError::clone);
        let valid_acl = valid_acl.and_then(|acl| check_acl(acl, supports_cidr).map(|()| acl));
        if let Ok(acl) = valid_acl
            && !view.image.acls().contains(acl)
            && added_acls.insert(acl)
        {
            is_too_large |= records.len() == RECORDS_PER_OPERATION_MAX;
            if !is_too_large {
                let record = acl.record(new_id(view, soft, &mut new_ids));
                records.push(Record::AccessControlEntry(record).at(0));
            }
        }
        outcomes.push(valid_acl.map(|_| ()));
    }

    if is_too_large {
        // No ACL is created. An ACL with an invalid resource name keeps that error, because Kafka
        // checks the names before the size of the request.
        let failures = name_checked_acls.iter().map(|acl| match acl {
            Ok(_) => Err(too_large_error()),
            Err(error) => Err(error.clone()),
        });
        outcomes = failures.collect();
        records.clear();
    }

    let results = outcomes.into_iter().map(|outcome| match outcome {
        // As in the Java controller, a success has an empty error message, not a null one.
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

/// Generates a random id that neither a stored ACL nor another ACL of this request has.
fn new_id(view: &View<'_>, soft: &mut SoftState, new_ids: &mut BTreeSet<Uuid>) -> Uuid {
    loop {
        let id = soft.rng.uuid();
        if !view.image.acls().by_id().contains_key(&id) && new_ids.insert(id) {
            return id;
        }
    }
}

/// Whether the ACL has ANY or MATCH in a field. These values are valid only in filters, and the
/// Java controller fails on an ACL that has them.
fn is_only_for_filters(acl: &AclCreation) -> bool {
    [acl.resource_type, acl.operation, acl.permission_type].contains(&ANY)
        || [ANY, MATCH].contains(&acl.resource_pattern_type)
}

/// Checks the resource name, and converts the request's entry to an [`Acl`]. Kafka makes this check
/// in its API layer, before all other checks.
fn acl_with_checked_name(acl: &AclCreation) -> Result<Acl, ApiError> {
    let name = acl.resource_name.as_str();
    if acl.resource_type == CLUSTER_RESOURCE_TYPE && name != CLUSTER_RESOURCE_NAME {
        return Err(invalid_request(
            "The only valid name for the CLUSTER resource is kafka-cluster",
        ));
    }
    if name.is_empty() {
        return Err(invalid_request("Invalid empty resource name"));
    }

    Ok(Acl {
        resource_type: code_or_unknown(acl.resource_type, RESOURCE_TYPE_MAX),
        resource_name: name.to_owned(),
        pattern_type: code_or_unknown(acl.resource_pattern_type, PATTERN_TYPE_MAX),
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: code_or_unknown(acl.operation, OPERATION_MAX),
        permission_type: code_or_unknown(acl.permission_type, PERMISSION_TYPE_MAX),
    })
}

/// Checks the ACL's fields in the order of the Java controller.
fn check_acl(acl: &Acl, supports_cidr: bool) -> Result<(), ApiError> {
    for (field, code) in [
        ("resourceType", acl.resource_type),
        ("patternType", acl.pattern_type),
        ("operation", acl.operation),
        ("permissionType", acl.permission_type),
    ] {
        if code == UNKNOWN {
            return Err(invalid_request(format!("Invalid {field} UNKNOWN")));
        }
    }

    if !acl.principal.contains(':') {
        return Err(invalid_request(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal \
             type from the principal name)",
            acl.principal
        )));
    }
    check_host(&acl.host, supports_cidr)
}

fn check_host(host: &str, supports_cidr: bool) -> Result<(), ApiError> {
    if host.is_empty() {
        return Err(invalid_request("Host pattern cannot be null or empty"));
    }
    if !host.contains('/') {
        return Ok(());
    }
    if !supports_cidr {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            CIDR_UNSUPPORTED_MESSAGE,
        ));
    }
    match CidrBlock::parse(host) {
        Ok(_) => Ok(()),
        Err(error) => Err(invalid_request(format!(
            "Invalid CIDR notation '{host}': {error}"
        ))),
    }
}

/// Handles DeleteAcls v1 to v3. All filters apply to the ACLs from before the request. So if
/// several filters match an ACL, each of them lists it.
///
/// # Errors
/// `SECURITY_DISABLED` without an authorizer, `INVALID_REQUEST` if too many ACLs would be
/// deleted, `POLICY_VIOLATION` if too many would have to be listed or searched.
pub(in crate::controller) fn delete(
    view: &View<'_>,
    request: &km::DeleteAclsRequest,
) -> Result<Decision, ApiError> {
    if view.settings.authorizer.is_none() {
        return Err(no_authorizer_error());
    }
    check_item_limit(request.filters.len())?;
    let filters = Vec::from_iter(request.filters.iter().map(Filter::from));
    let mut search = lookup::Search::new(view.image.acls(), &filters);

    let mut deleted_ids = BTreeSet::new();
    let mut match_count = 0;
    let mut size = ResponseSize::default();
    let mut results = Vec::new();
    for filter in &filters {
        let result = DeleteAclsFilterResult::default().with_error_message(None);
        if let Some(message) = filter.why_invalid() {
            let result = result.with_error_code(ErrorCode::InvalidRequest.code());
            results.push(result.with_error_message(Some(message.into())));
            continue;
        }

        let mut matching_acls = Vec::new();
        for (id, acl) in search.matching(filter)? {
            if deleted_ids.len() >= RECORDS_PER_OPERATION_MAX {
                return Err(invalid_request(
                    "Cannot remove more than 10000 acls in a single delete operation.",
                ));
            }
            deleted_ids.insert(*id);
            match_count += 1;
            if match_count > MATCHES_PER_RESPONSE_MAX {
                return Err(too_large_error());
            }
            size.add(acl.resource_name.len() + acl.principal.len() + acl.host.len())?;
            matching_acls.push(matching_acl(acl));
        }
        results.push(result.with_matching_acls(matching_acls));
    }

    let removal_record = |id| {
        let record = RemoveAccessControlEntryRecord {
            id,
            ..RemoveAccessControlEntryRecord::default()
        };
        Record::RemoveAccessControlEntry(record).at(0)
    };
    let reply = km::DeleteAclsResponse::default().with_filter_results(results);
    let records = deleted_ids.into_iter().map(removal_record).collect();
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

/// Handles DescribeAcls v1 to v3: returns the matching ACLs, grouped by resource.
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
    for acl in lookup::matching_acls_by_resource(image.acls(), &filter) {
        let entry = AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission_type);
        size.add(response_size::item_size([
            acl.principal.as_str(),
            &acl.host,
        ]))?;

        // The ACLs are sorted by resource. So if this ACL's resource is already in the list, it is
        // the last entry.
        let is_same_resource = |last_resource: &&mut DescribeAclsResource| {
            last_resource.resource_type == acl.resource_type
                && last_resource.pattern_type == acl.pattern_type
                && last_resource.resource_name.as_str() == acl.resource_name
        };
        if let Some(last_resource) = resources.last_mut().filter(is_same_resource) {
            last_resource.acls.push(entry);
            continue;
        }

        size.add(response_size::item_size([acl.resource_name.as_str()]))?;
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
