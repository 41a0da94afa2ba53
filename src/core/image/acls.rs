//! Access control entries (KIP-801), by id and by resource.

use std::cmp::Ordering;
use std::sync::Arc;

use uuid::Uuid;

use super::merge::diff_unshared_chunks;
use super::store::ordered::OrderedMap;
use crate::records::AccessControlEntryRecord;

/// The name of a literal pattern that matches every resource of its type.
const WILDCARD_RESOURCE_NAME: &str = "*";
/// The pattern type that matches a whole resource name.
const PATTERN_TYPE_LITERAL: i8 = 3;
/// The pattern type that matches all resource names with a prefix.
const PATTERN_TYPE_PREFIXED: i8 = 4;
/// After reading this many ACLs of other principals, a lookup skips to the next wanted principal
/// with a binary search. That search costs about as much as reading this many ACLs.
const UNWANTED_ACLS_BEFORE_SKIP: usize = 4;

/// An access control entry, with the numeric codes of Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Acl {
    /// The resource type: 2 topic, 3 group, 4 cluster, 5 transactional id, 6 delegation token, 7
    /// user.
    pub resource_type: i8,
    /// The resource's name, or its prefix.
    pub resource_name: String,
    /// The pattern type: 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// The principal, as `Type:name`.
    pub principal: String,
    /// The client's address, `*`, or a block of addresses (Kafka 4.4).
    pub host: String,
    /// The code of the operation, such as 2 all, 3 read, 4 write.
    pub operation: i8,
    /// The permission type: 2 deny, 3 allow.
    pub permission_type: i8,
}

impl From<&AccessControlEntryRecord> for Acl {
    fn from(record: &AccessControlEntryRecord) -> Self {
        Self {
            resource_type: record.resource_type,
            resource_name: record.resource_name.clone(),
            pattern_type: record.pattern_type,
            principal: record.principal.clone(),
            host: record.host.clone(),
            operation: record.operation,
            permission_type: record.permission_type,
        }
    }
}

impl Acl {
    /// The record that creates this ACL with the given id.
    #[must_use]
    pub fn record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
            ..AccessControlEntryRecord::default()
        }
    }

    /// Compares two ACLs with the same resource type and name, in the order of Kafka's authorizer.
    fn cmp_within_resource(&self, other: &Self) -> Ordering {
        let key = |acl: &Self| (acl.pattern_type, acl.operation);
        key(self)
            .cmp(&key(other))
            .then_with(|| self.principal.cmp(&other.principal))
            .then_with(|| self.host.cmp(&other.host))
            .then_with(|| self.permission_type.cmp(&other.permission_type))
    }

    #[must_use]
    pub const fn is_prefixed(&self) -> bool {
        self.pattern_type == PATTERN_TYPE_PREFIXED
    }

    /// Whether this ACL's resource pattern matches every name that the pattern of `other` matches.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let is_wildcard =
            |acl: &Self| !acl.is_prefixed() && acl.resource_name == WILDCARD_RESOURCE_NAME;
        let is_other_single_name = !other.is_prefixed() && !is_wildcard(other);
        let is_wide_enough = is_other_single_name || self.is_prefixed() && other.is_prefixed();
        is_wildcard(self) || is_wide_enough && self.matches_name(&other.resource_name)
    }

    /// Whether this ACL's resource pattern matches the name of a resource.
    #[must_use]
    pub fn matches_name(&self, name: &str) -> bool {
        let pattern = self.resource_name.as_str();
        match self.pattern_type {
            PATTERN_TYPE_LITERAL => pattern == name || pattern == WILDCARD_RESOURCE_NAME,
            PATTERN_TYPE_PREFIXED => name.starts_with(pattern),
            _ => false,
        }
    }
}

/// An ACL with its id, as the key of a map that is ordered by resource.
#[derive(Clone, Debug)]
struct AclByResource {
    acl: Arc<Acl>,
    id: Uuid,
}

impl AclByResource {
    fn resource(&self) -> (i8, &str) {
        (self.acl.resource_type, &self.acl.resource_name)
    }
}

impl Ord for AclByResource {
    /// Compares by resource type and name, then by [`Acl::cmp_within_resource`], then by id.
    fn cmp(&self, other: &Self) -> Ordering {
        self.resource()
            .cmp(&other.resource())
            .then_with(|| self.acl.cmp_within_resource(&other.acl))
            .then_with(|| self.id.cmp(&other.id))
    }
}

impl PartialOrd for AclByResource {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for AclByResource {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for AclByResource {}

/// All ACLs of an image.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    by_id: OrderedMap<Uuid, Arc<Acl>>,
    by_name: OrderedMap<AclByResource, ()>,
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl Acls {
    /// All ACLs by id.
    #[must_use]
    pub const fn by_id(&self) -> &OrderedMap<Uuid, Arc<Acl>> {
        &self.by_id
    }

    /// The ACLs that are in `self` or in `later`, but not in both. Map chunks that the two share
    /// are skipped, because they are equal.
    pub fn changed<'a>(&'a self, later: &'a Self) -> impl Iterator<Item = &'a Acl> {
        let changes = diff_unshared_chunks(&self.by_id, &later.by_id, |old, new| old == new);
        let entries = changes.flat_map(|change| [change.before, change.after]);
        entries.flatten().map(|acl| &**acl)
    }

    /// Whether there is an equal ACL, with any id.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let wanted_resource = (acl.resource_type, acl.resource_name.as_str());
        let cmp_with_wanted = |entry: &AclByResource| {
            let resource_order = entry.resource().cmp(&wanted_resource);
            resource_order.then_with(|| entry.acl.cmp_within_resource(acl))
        };
        let position = self.by_name.locate(|entry| cmp_with_wanted(entry).is_lt());
        let candidate = self.by_name.iter_at(position).next();
        candidate.is_some_and(|(entry, ())| cmp_with_wanted(entry).is_eq())
    }

    /// The ACLs that match a resource. First come the ACLs for its name or a prefix of it, longest
    /// name first, and then the wildcard ACLs of its resource type. As in Kafka's authorizer,
    /// wildcard ACLs do not match a longer name that begins with `*`. The lookup does not scan the
    /// ACLs of other resources.
    pub fn matching<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Acl> {
        self.matching_for_principals(resource_type, name, None)
    }

    /// Like [`Self::matching`], but skips most ACLs whose principal is not in `principals`, so that
    /// the cost does not depend on their number. If any ACL matches the resource, the result has at
    /// least one ACL, possibly of another principal.
    pub fn matching_for_principals<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
        principals: Option<[&str; 2]>,
    ) -> impl Iterator<Item = &'a Acl> {
        let acls_with_name =
            move |name| self.with_resource_name_for_principals(resource_type, name, principals);
        let prefixes = PrefixNames {
            acls: self,
            resource_type,
            name,
            upper_bound: Some((name, true)),
        };

        // `*` can be a prefix of the name, but its literal ACLs must come last.
        let specific_acls = prefixes
            .flat_map(acls_with_name)
            .filter(move |acl| acl.matches_name(name))
            .filter(|acl| {
                acl.pattern_type != PATTERN_TYPE_LITERAL
                    || acl.resource_name != WILDCARD_RESOURCE_NAME
            });

        let wildcard_applies =
            name == WILDCARD_RESOURCE_NAME || !name.starts_with(WILDCARD_RESOURCE_NAME);
        let wildcard_acls = wildcard_applies.then(|| acls_with_name(WILDCARD_RESOURCE_NAME));
        let wildcard_acls = wildcard_acls.into_iter().flatten();
        specific_acls.chain(wildcard_acls.filter(|acl| acl.pattern_type == PATTERN_TYPE_LITERAL))
    }

    /// The ACLs with exactly this resource type and name. After returning a few ACLs whose
    /// principal is not in `principals`, the iterator skips ahead to the next ACL that can have a
    /// wanted principal.
    fn with_resource_name_for_principals<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
        principals: Option<[&str; 2]>,
    ) -> impl Iterator<Item = &'a Acl> {
        let wanted_resource = (resource_type, name);
        let position = self
            .by_name
            .locate(|entry| entry.resource() < wanted_resource);
        let mut entries = self.by_name.iter_at(position);
        let mut other_principal_count = 0;

        std::iter::from_fn(move || {
            let (entry, ()) = entries
                .next()
                .filter(|(entry, ())| entry.resource() == wanted_resource)?;
            let acl = &*entry.acl;
            let principals = match principals {
                Some(principals) if !principals.contains(&&*acl.principal) => principals,
                _ => return Some(acl),
            };

            // Principals are sorted only within a group of equal pattern type and operation. So the
            // search ends at the next wanted principal of this group, or else at the next group.
            other_principal_count += 1;
            if other_principal_count % UNWANTED_ACLS_BEFORE_SKIP == 0 {
                let later_principals = principals
                    .into_iter()
                    .filter(|principal| **principal > *acl.principal);
                let next_principal = later_principals.min();
                let current_group = (wanted_resource, acl.pattern_type, acl.operation);
                let position = self.by_name.locate(|entry| {
                    let group = (
                        entry.resource(),
                        entry.acl.pattern_type,
                        entry.acl.operation,
                    );
                    group < current_group
                        || (group == current_group
                            && next_principal.is_none_or(|next| *entry.acl.principal < *next))
                });
                entries = self.by_name.iter_at(position);
            }
            Some(acl)
        })
    }

    /// All ACLs by resource type and name, in the order of Kafka's authorizer.
    pub fn in_order(&self) -> impl Iterator<Item = &Acl> {
        self.by_name.keys().map(|entry| &*entry.acl)
    }

    /// The ACLs with exactly this resource type and name and any pattern type, each with its id.
    pub fn with_resource_name<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a Uuid, &'a Arc<Acl>)> {
        let wanted_resource = (resource_type, name);
        let position = self
            .by_name
            .locate(|entry| entry.resource() < wanted_resource);
        let entries = self.by_name.iter_at(position).map(|(entry, ())| entry);
        entries
            .take_while(move |entry| entry.resource() == wanted_resource)
            .map(|entry| (&entry.id, &entry.acl))
    }

    pub(super) fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        self.by_id.insert(id, Arc::clone(&acl));
        self.by_name.insert(AclByResource { acl, id }, ());
    }

    /// Removes the ACL with this id, and returns whether it existed.
    pub(super) fn remove(&mut self, id: Uuid) -> bool {
        let Some(acl) = self.by_id.remove(&id) else {
            return false;
        };
        let removed = self.by_name.remove(&AclByResource { acl, id });
        removed.expect("both maps have the same entries");
        true
    }
}

/// Iterates over the ACL resource names that equal `name` or are a prefix of `name`, longest first.
struct PrefixNames<'a> {
    acls: &'a Acls,
    resource_type: i8,
    name: &'a str,
    /// The upper bound of the remaining names, and whether it is inclusive.
    upper_bound: Option<(&'a str, bool)>,
}

impl<'a> Iterator for PrefixNames<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        loop {
            let (bound, is_inclusive) = self.upper_bound.take()?;
            let bound = (self.resource_type, bound);
            let acls = &self.acls.by_name;
            let (last_entry, ()) = if is_inclusive {
                acls.last(|entry| entry.resource() <= bound)?
            } else {
                acls.last(|entry| entry.resource() < bound)?
            };

            let (resource_type, candidate) = last_entry.resource();
            if resource_type != self.resource_type {
                return None;
            }
            if self.name.starts_with(candidate) {
                self.upper_bound = Some((candidate, false));
                return Some(candidate);
            }

            // No remaining prefix is longer than the common prefix of the name and `candidate`.
            let common_length = common_prefix_length(self.name, candidate);
            self.upper_bound = Some((&self.name[..common_length], true));
        }
    }
}

/// The length in bytes of the common prefix of two strings, without a partial character.
fn common_prefix_length(a: &str, b: &str) -> usize {
    let pairs = a.bytes().zip(b.bytes());
    a.floor_char_boundary(pairs.take_while(|(a, b)| a == b).count())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn acl(resource_type: i8, name: &str, pattern_type: i8, operation: i8) -> Acl {
        Acl {
            resource_type,
            resource_name: name.into(),
            pattern_type,
            principal: "User:a".into(),
            host: "*".into(),
            operation,
            permission_type: 3,
        }
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn matching_entries_equal_those_of_a_full_search(
            entries in proptest::collection::vec(
                (2..4_i8, "[*aéè]{1,4}", 3..5_i8, 2..5_i8), 0..40),
            removed in proptest::collection::vec(0..40_usize, 0..20),
            name in "[*aéè]{0,5}",
        ) {
            let mut acls = Acls::default();
            for (at, (kind, name, pattern, operation)) in entries.iter().enumerate() {
                let id = Uuid::from_u128(at as u128);
                acls.insert(id, acl(*kind, name, *pattern, *operation));
            }
            let fork = acls.clone();
            for at in removed {
                acls.remove(Uuid::from_u128(at as u128));
            }
            for acls in [&fork, &acls] {
                let key = |acl: &Acl| {
                    (acl.resource_name.clone(), acl.pattern_type, acl.operation)
                };
                let mut found: Vec<_> = acls.matching(2, &name).map(key).collect();
                let all = acls.by_id().values();
                let is_skipped = |acl: &Acl| {
                    let whole = name == WILDCARD_RESOURCE_NAME
                        || !name.starts_with(WILDCARD_RESOURCE_NAME);
                    acl.pattern_type == PATTERN_TYPE_LITERAL
                        && acl.resource_name == WILDCARD_RESOURCE_NAME
                        && !whole
                };
                let wanted = all.filter(|acl| {
                    acl.resource_type == 2 && acl.matches_name(&name) && !is_skipped(acl)
                });
                let mut wanted: Vec<_> = wanted.map(|acl| key(acl)).collect();
                found.sort();
                wanted.sort();
                prop_assert_eq!(found, wanted);
                for known in acls.by_id().values() {
                    prop_assert!(acls.contains(known));
                }
            }
        }
    }

    #[test]
    fn search_visits_only_prefixes_of_the_name() {
        let mut acls = Acls::default();
        for at in 0..1_000 {
            acls.insert(Uuid::from_u128(at), acl(2, &format!("topic-{at:03}"), 3, 3));
        }
        acls.insert(Uuid::from_u128(2_000), acl(2, "top", 4, 3));
        let mut names = PrefixNames {
            acls: &acls,
            resource_type: 2,
            name: "topic-777",
            upper_bound: Some(("topic-777", true)),
        };
        let found: Vec<_> = names.by_ref().collect();
        assert_eq!(found, ["topic-777", "top"]);
        assert_eq!(acls.matching(2, "topic-777").count(), 2);
        assert_eq!(acls.matching(2, "topic-7777").count(), 1);
        assert_eq!(acls.matching(3, "topic-777").count(), 0);
        assert!(!acls.contains(&acl(2, "topic-777", 4, 3)));
    }

    #[test]
    fn search_for_a_principal_skips_the_entries_of_others() {
        let mut acls = Acls::default();
        for at in 0..6_000 {
            let (user, group) = (at / 6, (at % 6) as i8);
            let entry = Acl {
                principal: match user {
                    0 => "User:*".to_owned(),
                    _ => format!("User:{user}"),
                },
                ..acl(2, ["*", "t"][group as usize % 2], 3, 2 + group / 2)
            };
            acls.insert(Uuid::from_u128(at), entry);
        }
        for own in ["User:1", "User:500", "User:999", "User:x", "Group:a"] {
            let principals = [own, "User:*"];
            let is_own = |it: &&Acl| principals.contains(&&*it.principal);
            let found = Vec::from_iter(acls.matching_for_principals(2, "t", Some(principals)));
            assert!(
                found.len() <= 6 * (2 + 2 * UNWANTED_ACLS_BEFORE_SKIP),
                "{}",
                found.len()
            );
            let all = acls.matching(2, "t").filter(is_own);
            assert!(found.into_iter().filter(is_own).eq(all), "{own}");
        }
        let for_no_user = acls.matching_for_principals(2, "t", Some([""; 2]));
        let names = Vec::from_iter(for_no_user.map(|acl| acl.resource_name.as_str()));
        assert_eq!(
            names,
            [
                ["t"; 3 * UNWANTED_ACLS_BEFORE_SKIP],
                ["*"; 3 * UNWANTED_ACLS_BEFORE_SKIP]
            ]
            .concat()
        );
    }

    #[test]
    fn change_of_a_fork_copies_few_entries() {
        let mut acls = Acls::default();
        for at in 0..20_000 {
            // Half of them are about one resource.
            let name = format!("topic-{}", if at % 2 == 0 { 0 } else { at });
            let entry = Acl {
                principal: format!("User:{at}"),
                ..acl(2, &name, 3, 3)
            };
            acls.insert(Uuid::from_u128(at), entry);
        }
        let fork = acls.clone();
        acls.insert(Uuid::from_u128(70_000), acl(2, "topic-0", 3, 3));
        assert!(acls.remove(Uuid::from_u128(10_000)));
        assert!(!acls.remove(Uuid::from_u128(10_000)));
        assert!(acls.by_id.unshared(&fork.by_id).count() < 600);
        assert!(acls.by_name.unshared(&fork.by_name).count() < 600);
        assert_eq!((fork.by_id.len(), acls.by_name.len()), (20_000, 20_000));
        assert_eq!(acls.with_resource_name(2, "topic-0").count(), 10_000);
        assert_eq!(fork.with_resource_name(2, "topic-1").count(), 1);
    }
}
