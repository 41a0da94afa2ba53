//! Finds the ACLs that a filter matches. A request may have thousands of filters, and the cluster
//! thousands of ACLs. So a filter with a resource name searches only the ACLs of that resource. The
//! total cost of a request is also limited, because the search blocks all other requests.

use std::sync::Arc;

use super::RECORDS_PER_OPERATION_MAX;
use super::filter::Filter;
use crate::controller::too_large_error;
use crate::image::{Acl, Acls};
use crate::types::{ApiError, Uuid};

/// The maximum number of comparisons between a filter and an ACL in one request. That many take
/// about a tenth of a second.
const ACL_COMPARISONS_MAX: usize = 10_000_000;

/// An ACL with its id.
type AclWithId<'a> = (&'a Uuid, &'a Arc<Acl>);

/// The ACLs that match the filter, sorted by id. The search stops after one ACL more than a request
/// may delete, which is enough to reject the request.
pub(super) fn matching_acls_by_id<'a>(acls: &'a Acls, filter: &Filter<'a>) -> Vec<AclWithId<'a>> {
    let is_match = |(_, acl): &AclWithId<'_>| filter.matches(acl);
    let count_max = RECORDS_PER_OPERATION_MAX + 1;
    match filter.single_resource() {
        Some((resource_type, name)) => {
            let resource_matches = acls
                .with_resource_name(resource_type, name)
                .filter(is_match);
            let mut matches: Vec<_> = resource_matches.take(count_max).collect();
            matches.sort_unstable_by_key(|(id, _)| **id);
            matches
        }
        None => acls
            .by_id()
            .iter()
            .filter(is_match)
            .take(count_max)
            .collect(),
    }
}

/// The matching ACLs, sorted by resource type and name.
pub(super) fn matching_acls_by_resource<'a>(
    acls: &'a Acls,
    filter: &Filter<'a>,
) -> impl Iterator<Item = &'a Acl> {
    let resource_acls = filter
        .single_resource()
        .map(|(resource_type, name)| acls.with_resource_name(resource_type, name));
    let all_acls = resource_acls.is_none().then(|| acls.in_order());
    let resource_acls = resource_acls.into_iter().flatten().map(|(_, acl)| &**acl);
    let candidates = resource_acls.chain(all_acls.into_iter().flatten());
    candidates.filter(|acl| filter.matches(acl))
}

/// Rejects a request whose filters would have to be compared with too many ACLs.
///
/// # Errors
/// `POLICY_VIOLATION` if that takes more than [`ACL_COMPARISONS_MAX`] comparisons.
pub(super) fn check_cost<'f>(
    acls: &'f Acls,
    filters: impl Iterator<Item = Filter<'f>>,
) -> Result<(), ApiError> {
    let mut checks_left = ACL_COMPARISONS_MAX;
    for filter in filters {
        let check_count = match filter.single_resource() {
            // The lookup of the resource counts as one check, even if it finds no ACL.
            Some((resource_type, name)) => {
                1 + acls
                    .with_resource_name(resource_type, name)
                    .take(checks_left)
                    .count()
            }
            None => acls.by_id().len(),
        };
        checks_left = checks_left
            .checked_sub(check_count)
            .ok_or_else(too_large_error)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use crate::image::Image;
    use crate::records::Record;
    use crate::types::Offset;

    fn entries(count: usize) -> Acls {
        let entry = |at: usize| Acl {
            resource_type: 2,
            resource_name: format!("t{}", at / 2),
            pattern_type: 3 + i8::from(at % 2 == 1),
            principal: "User:a".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
        };
        let mut image = Image::empty();
        for at in 0..count {
            // Ids do not ascend with names.
            let id = Uuid::from_u128((at as u128).wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let record = Record::AccessControlEntry(entry(at).record(id));
            image.replay(&record, Offset::ZERO).unwrap();
        }
        image.acls().clone()
    }

    fn filter(kind: i8, name: Option<&str>, pattern: i8) -> DeleteAclsFilter {
        DeleteAclsFilter::default()
            .with_resource_type_filter(kind)
            .with_resource_name_filter(name.map(|name| StrBytes::from_string(name.into())))
            .with_pattern_type_filter(pattern)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1)
    }

    #[test]
    fn lookup_by_resource_finds_all_matching_entries() {
        let all = entries(40);
        for kind in [1, 2, 3] {
            for name in [None, Some("t1"), Some("t10"), Some("nosuch")] {
                for pattern in 1..=4 {
                    let filter = filter(kind, name, pattern);
                    let filter = Filter::from(&filter);
                    let found = matching_acls_by_id(&all, &filter);
                    let wanted = all.by_id().iter().filter(|(_, acl)| filter.matches(acl));
                    assert_eq!(found, wanted.collect::<Vec<_>>(), "{filter:?}");
                }
            }
        }
    }

    #[test]
    fn cost_is_limited_for_filters_without_a_name() {
        let all = entries(20_000);
        let named = filter(2, Some("t7"), 3);
        let any = filter(2, None, 3);
        let many = |filter| (0..10_000).map(move |_| Filter::from(filter));
        assert_eq!(check_cost(&all, many(&named)), Ok(()));
        assert!(check_cost(&all, many(&any)).is_err());
        assert_eq!(check_cost(&all, many(&any).take(100)), Ok(()));
    }
}
