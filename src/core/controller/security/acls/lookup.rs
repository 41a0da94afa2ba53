//! Finds the entries that a filter matches. A request may have thousands of filters, and there may
//! be thousands of entries: a filter with a resource name searches only the entries of that
//! resource, and the total cost is limited because it blocks all other requests.

use std::sync::Arc;

use super::RECORDS_PER_OPERATION_MAX;
use super::filter::Filter;
use crate::controller::too_large;
use crate::image::{Acl, Acls};
use crate::types::{ApiError, Uuid};

/// Limit of entries that all filters of one request check: a tenth of a second.
const CHECKS_MAX: usize = 10_000_000;

/// The id of an entry, and the entry.
type Entry<'a> = (&'a Uuid, &'a Arc<Acl>);

/// The matching entries by id, at most one more than a request may delete.
pub(super) fn matching<'a>(acls: &'a Acls, filter: &Filter<'a>) -> Vec<Entry<'a>> {
    let wanted = |(_, acl): &Entry<'_>| filter.matches(acl);
    let most = RECORDS_PER_OPERATION_MAX + 1;
    match filter.resource() {
        Some((kind, name)) => {
            let named = acls.named(kind, name).filter(wanted);
            let mut found: Vec<_> = named.take(most).collect();
            found.sort_unstable_by_key(|(id, _)| **id);
            found
        }
        None => acls.by_id().iter().filter(wanted).take(most).collect(),
    }
}

/// The matching entries by resource type and name.
pub(super) fn in_order<'a>(acls: &'a Acls, filter: &Filter<'a>) -> impl Iterator<Item = &'a Acl> {
    let named = filter.resource().map(|(kind, name)| acls.named(kind, name));
    let all = named.is_none().then(|| acls.in_order());
    let named = named.into_iter().flatten().map(|(_, acl)| &**acl);
    let candidates = named.chain(all.into_iter().flatten());
    candidates.filter(|acl| filter.matches(acl))
}

/// Rejects filters that would check too many entries.
///
/// # Errors
/// `POLICY_VIOLATION`.
pub(super) fn check_cost<'f>(
    acls: &'f Acls,
    filters: impl Iterator<Item = Filter<'f>>,
) -> Result<(), ApiError> {
    let mut left = CHECKS_MAX;
    for filter in filters {
        let looks = match filter.resource() {
            // The lookup of the resource costs at least one.
            Some((kind, name)) => 1 + acls.named(kind, name).take(left).count(),
            None => acls.by_id().len(),
        };
        left = left.checked_sub(looks).ok_or_else(too_large)?;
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
                    let found = matching(&all, &filter);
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
