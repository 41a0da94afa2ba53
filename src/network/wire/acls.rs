//! Checks requests for access control entries. As in Java, a client that sends 0, the number for
//! unknown types, loses its connection.

use anyhow::ensure;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

/// Fails if the code of an ACL's resource type, pattern type, operation or permission type is 0,
/// which stands for UNKNOWN.
fn reject_unknown(codes: [i8; 4]) -> anyhow::Result<()> {
    ensure!(
        !codes.contains(&0),
        "unknown resource type, pattern type, operation or permission type"
    );
    Ok(())
}

pub(super) fn check_create_acls(request: &CreateAclsRequest) -> anyhow::Result<()> {
    request.creations.iter().try_for_each(|acl| {
        reject_unknown([
            acl.resource_type,
            acl.resource_pattern_type,
            acl.operation,
            acl.permission_type,
        ])
    })
}

pub(super) fn check_delete_acls(request: &DeleteAclsRequest) -> anyhow::Result<()> {
    request.filters.iter().try_for_each(|filter| {
        reject_unknown([
            filter.resource_type_filter,
            filter.pattern_type_filter,
            filter.operation,
            filter.permission_type,
        ])
    })
}

pub(super) fn check_describe_acls(request: &DescribeAclsRequest) -> anyhow::Result<()> {
    reject_unknown([
        request.resource_type_filter,
        request.pattern_type_filter,
        request.operation,
        request.permission_type,
    ])
}
