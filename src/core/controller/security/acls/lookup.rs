//! Finds the ACLs that a filter matches. A request may have thousands of filters, and the cluster
//! thousands of ACLs. So a filter searches only the ACLs of its resource or of its principal. The
//! total cost of a request is also limited, because the search blocks all other requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::RECORDS_PER_OPERATION_MAX;
use super::filter::Filter;
use crate::controller::too_large_error;
use crate::image::{Acl, Acls};
use crate::types::{ApiError, Uuid};

/// The maximum number of comparisons between a filter and an ACL in one request. That many take
/// about a tenth of a second.
const ACL_COMPARISONS_MAX: usize = 10_000_000;
/// The lookup of a resource is a binary search, with about this many comparisons.
const COMPARISONS_PER_LOOKUP: usize = 20;
/// If a resource has more ACLs, those of the filter's principal are probably fewer.
const RESOURCE_ACLS_MAX: usize = 100;

/// An ACL with its id.
type AclWithId<'a> = (&'a Uuid, &'a Arc<Acl>);

/// The search for the ACLs of all filters of one request.
pub(super) struct Search<'a> {
    acls: &'a Acls,
    filters: &'a [Filter<'a>],
    /// The ACLs of each principal that a filter names. One pass finds them all, when the first
    /// filter needs them.
    by_principal: Option<BTreeMap<&'a str, Vec<AclWithId<'a>>>>,
    comparisons_left: usize,
}

impl<'a> Search<'a> {
    pub(super) const fn new(acls: &'a Acls, filters: &'a [Filter<'a>]) -> Self {
        Self {
            acls,
            filters,
            by_principal: None,
            comparisons_left: ACL_COMPARISONS_MAX,
        }
    }

    /// The ACLs that match one of the request's filters, sorted by id. The result ends after one
    /// ACL more than a request may delete, which is enough to reject the request.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the request takes more than [`ACL_COMPARISONS_MAX`] comparisons.
    pub(super) fn matching(&mut self, filter: &Filter<'a>) -> Result<Vec<AclWithId<'a>>, ApiError> {
        let mut matches = self.candidates(filter)?;
        self.charge(matches.len())?;

        matches.retain(|(_, acl)| filter.matches(acl));
        matches.sort_unstable_by_key(|(id, _)| **id);
        matches.truncate(RECORDS_PER_OPERATION_MAX + 1);
        Ok(matches)
    }

    /// Some ACLs, among which are all that the filter matches.
    fn candidates(&mut self, filter: &Filter<'a>) -> Result<Vec<AclWithId<'a>>, ApiError> {
        // A lookup by principal first needs one pass over all ACLs. That pays off only if several
        // filters share it, so a single filter reads its resource's ACLs, however many there are.
        let count_max = match filter.principal() {
            Some(_) if self.filters.len() > 1 => RESOURCE_ACLS_MAX,
            _ => usize::MAX,
        };

        if let Some(resources) = filter.resources() {
            let mut of_resources = Vec::new();
            for (resource_type, name) in resources {
                self.charge(COMPARISONS_PER_LOOKUP)?;
                let own = self.acls.with_resource_name(resource_type, name);
                of_resources.extend(own.take(count_max));
            }
            if of_resources.len() < count_max {
                return Ok(of_resources);
            }
        }

        Ok(match filter.principal() {
            Some(principal) => self.of_principal(principal).to_vec(),
            None => self.acls.by_id().iter().collect(),
        })
    }

    fn of_principal(&mut self, principal: &str) -> &[AclWithId<'a>] {
        let by_principal = self.by_principal.get_or_insert_with(|| {
            let principals = self.filters.iter().filter_map(Filter::principal);
            let mut groups = BTreeMap::from_iter(principals.map(|name| (name, Vec::new())));
            for (id, acl) in self.acls.by_id().iter() {
                if let Some(group) = groups.get_mut(acl.principal.as_str()) {
                    group.push((id, acl));
                }
            }
            groups
        });
        &by_principal[principal]
    }

    fn charge(&mut self, comparisons: usize) -> Result<(), ApiError> {
        let left = self.comparisons_left.checked_sub(comparisons);
        self.comparisons_left = left.ok_or_else(too_large_error)?;
        Ok(())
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
            resource_name: match at % 5 {
                0 => "*".to_owned(),
                _ => format!("t{}", at / 2),
            },
            pattern_type: 3 + i8::from(at % 2 == 1),
            principal: format!("User:{}", at / 5),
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

    /// The number of matches of a request with these filters.
    fn count_matches(acls: &Acls, filters: &[DeleteAclsFilter]) -> Result<usize, ApiError> {
        let filters = Vec::from_iter(filters.iter().map(Filter::from));
        let mut search = Search::new(acls, &filters);
        let counts = filters
            .iter()
            .map(|filter| Ok(search.matching(filter)?.len()));
        counts.sum()
    }

    fn of_user(filter: DeleteAclsFilter, user: usize) -> DeleteAclsFilter {
        filter.with_principal_filter(Some(format!("User:{user}").into()))
    }

    #[test]
    fn search_finds_all_matching_entries() {
        let all = entries(1_000);
        let mut requested = Vec::new();
        for kind in [1, 2, 3] {
            let names = ["t1", "t10", "t107", "*", "*t", "nosuch", "", "té"];
            for name in names.map(Some).into_iter().chain([None]) {
                for pattern in 1..=4 {
                    let of_anyone = filter(kind, name, pattern);
                    requested.extend([0, 4].map(|user| of_user(of_anyone.clone(), user)));
                    requested.push(of_anyone);
                }
            }
        }

        let filters = Vec::from_iter(requested.iter().map(Filter::from));
        let mut search = Search::new(&all, &filters);
        for filter in &filters {
            let wanted = all.by_id().iter().filter(|(_, acl)| filter.matches(acl));
            assert_eq!(search.matching(filter), Ok(wanted.collect()), "{filter:?}");
        }
    }

    #[test]
    fn cost_is_limited_only_for_filters_without_a_name_and_a_principal() {
        let all = entries(20_000);
        let each_user = |filter: DeleteAclsFilter| {
            Vec::from_iter((0..4_000).map(|user| of_user(filter.clone(), user)))
        };
        let named = vec![filter(1, Some("t8"), 3); 10_000];
        let unnamed = vec![filter(3, None, 3); 501];

        assert_eq!(
            count_matches(&all, &each_user(filter(1, None, 1))),
            Ok(20_000)
        );
        assert_eq!(
            count_matches(&all, &each_user(filter(2, Some("*"), 1))),
            Ok(4_000)
        );
        assert_eq!(count_matches(&all, &named), Ok(10_000));
        assert_eq!(count_matches(&all, &unnamed[..500]), Ok(0));
        assert!(count_matches(&all, &unnamed).is_err());
    }
}
