//! Access control entries (KIP-801), by id and by resource.

use std::cmp::Ordering;
use std::sync::Arc;

use uuid::Uuid;

use super::merge::merge_unshared;
use super::store::ordered::OrderedMap;
use crate::records::AccessControlEntryRecord;

/// The name of a literal pattern that matches every resource of its type.
const WILDCARD: &str = "*";
/// The pattern type for a whole name.
const LITERAL: i8 = 3;
/// The pattern type for the beginning of names.
const PREFIXED: i8 = 4;
/// A search costs as much as reading so many entries.
const OTHERS_MAX: usize = 4;

/// An entry with the numbers of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Acl {
    /// 2 topic, 3 group, 4 cluster, 5 transactional id, 6 delegation token, 7 user.
    pub resource_type: i8,
    /// The resource's name, or its prefix.
    pub resource_name: String,
    /// 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// `Type:name`.
    pub principal: String,
    /// An address, `*`, or (4.4) a block of addresses.
    pub host: String,
    /// 2 all, 3 read, 4 write ... as in the protocol.
    pub operation: i8,
    /// 2 deny, 3 allow.
    pub permission_type: i8,
}

impl Acl {
    /// The record of the entry.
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

    /// The order of entries with the same resource type and name, as in Java's authorizer.
    fn order(&self, other: &Self) -> Ordering {
        let key = |acl: &Self| (acl.pattern_type, acl.operation);
        key(self)
            .cmp(&key(other))
            .then_with(|| self.principal.cmp(&other.principal))
            .then_with(|| self.host.cmp(&other.host))
            .then_with(|| self.permission_type.cmp(&other.permission_type))
    }

    #[must_use]
    pub const fn is_prefixed(&self) -> bool {
        self.pattern_type == PREFIXED
    }

    /// Whether the pattern matches every name that the pattern of `other` matches.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let is_all = |acl: &Self| !acl.is_prefixed() && acl.resource_name == WILDCARD;
        let is_single = !other.is_prefixed() && !is_all(other);
        let is_wide_enough = is_single || self.is_prefixed() && other.is_prefixed();
        is_all(self) || is_wide_enough && self.is_about(&other.resource_name)
    }

    /// Whether the pattern matches the name of a resource.
    #[must_use]
    pub fn is_about(&self, name: &str) -> bool {
        let pattern = self.resource_name.as_str();
        match self.pattern_type {
            LITERAL => pattern == name || pattern == WILDCARD,
            PREFIXED => name.starts_with(pattern),
            _ => false,
        }
    }
}

/// An entry ordered by resource.
#[derive(Clone, Debug)]
struct Named {
    acl: Arc<Acl>,
    id: Uuid,
}

impl Named {
    fn resource(&self) -> (i8, &str) {
        (self.acl.resource_type, &self.acl.resource_name)
    }
}

impl Ord for Named {
    /// By resource type and name, [`Acl::order`] and id.
    fn cmp(&self, other: &Self) -> Ordering {
        self.resource()
            .cmp(&other.resource())
            .then_with(|| self.acl.order(&other.acl))
            .then_with(|| self.id.cmp(&other.id))
    }
}

impl PartialOrd for Named {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Named {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Named {}

/// All entries.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    by_id: OrderedMap<Uuid, Arc<Acl>>,
    by_name: OrderedMap<Named, ()>,
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl Acls {
    /// All entries by id.
    #[must_use]
    pub const fn by_id(&self) -> &OrderedMap<Uuid, Arc<Acl>> {
        &self.by_id
    }

    /// The entries that only one of both has. Skips shared memory.
    pub fn changed<'a>(&'a self, later: &'a Self) -> impl Iterator<Item = &'a Acl> {
        let changes = merge_unshared(&self.by_id, &later.by_id, |old, new| old == new);
        let entries = changes.flat_map(|change| [change.before, change.after]);
        entries.flatten().map(|acl| &**acl)
    }

    /// Whether there is an equal entry with any id.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let wanted = (acl.resource_type, acl.resource_name.as_str());
        let order = |known: &Named| {
            let resource = known.resource().cmp(&wanted);
            resource.then_with(|| known.acl.order(acl))
        };
        let place = self.by_name.locate(|known| order(known).is_lt());
        let first = self.by_name.iter_at(place).next();
        first.is_some_and(|(known, ())| order(known).is_eq())
    }

    /// The entries that match the resource: first those with its name or a prefix of it, the
    /// longest first, then those for all resources of the type. As in Java, the latter do not match
    /// a name that begins with `*`. The cost does not depend on the number of other entries.
    pub fn about<'a>(&'a self, resource_type: i8, name: &'a str) -> impl Iterator<Item = &'a Acl> {
        self.about_for(resource_type, name, None)
    }

    /// [`Self::about`] without most entries of other principals than these, but never empty for
    /// that reason. The cost does not depend on the number of those entries either.
    pub fn about_for<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
        principals: Option<[&str; 2]>,
    ) -> impl Iterator<Item = &'a Acl> {
        let named = move |name| self.named_for(resource_type, name, principals);
        let names = Names {
            acls: self,
            resource_type,
            name,
            end: Some((name, true)),
        };
        // `*` can be a prefix of the name; its literal entries come last.
        let own = names
            .flat_map(named)
            .filter(move |acl| acl.is_about(name))
            .filter(|acl| acl.pattern_type != LITERAL || acl.resource_name != WILDCARD);
        let has_wildcard = name == WILDCARD || !name.starts_with(WILDCARD);
        let all = has_wildcard.then(|| named(WILDCARD));
        let all = all.into_iter().flatten();
        own.chain(all.filter(|acl| acl.pattern_type == LITERAL))
    }

    /// [`Self::named`], which searches for the next principal after a few entries of others.
    fn named_for<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
        principals: Option<[&str; 2]>,
    ) -> impl Iterator<Item = &'a Acl> {
        let wanted = (resource_type, name);
        let place = self.by_name.locate(|known| known.resource() < wanted);
        let (mut entries, mut others) = (self.by_name.iter_at(place), 0);
        std::iter::from_fn(move || {
            let (named, ()) = entries.next().filter(|it| it.0.resource() == wanted)?;
            let acl = &*named.acl;
            let Some(principals) = principals.filter(|it| !it.contains(&&*acl.principal)) else {
                return Some(acl);
            };
            others += 1;
            if others % OTHERS_MAX == 0 {
                let later = principals.into_iter().filter(|it| **it > *acl.principal);
                let (next, group) = (later.min(), (wanted, acl.pattern_type, acl.operation));
                entries = self.by_name.iter_at(self.by_name.locate(|known| {
                    let own = (
                        known.resource(),
                        known.acl.pattern_type,
                        known.acl.operation,
                    );
                    own < group
                        || (own == group && next.is_none_or(|it| *known.acl.principal < *it))
                }));
            }
            Some(acl)
        })
    }

    /// All entries by resource type and name, in the order of Java's authorizer.
    pub fn in_order(&self) -> impl Iterator<Item = &Acl> {
        self.by_name.keys().map(|named| &*named.acl)
    }

    /// The ids and entries with this resource type and name, with any pattern type.
    pub fn named<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a Uuid, &'a Arc<Acl>)> {
        let wanted = (resource_type, name);
        let place = self.by_name.locate(|known| known.resource() < wanted);
        let from = self.by_name.iter_at(place).map(|(named, ())| named);
        from.take_while(move |named| named.resource() == wanted)
            .map(|named| (&named.id, &named.acl))
    }

    pub(super) fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        self.by_id.insert(id, Arc::clone(&acl));
        self.by_name.insert(Named { acl, id }, ());
    }

    /// Returns whether the entry existed.
    pub(super) fn remove(&mut self, id: Uuid) -> bool {
        let Some(acl) = self.by_id.remove(&id) else {
            return false;
        };
        let found = self.by_name.remove(&Named { acl, id });
        found.expect("both maps have the same entries");
        true
    }
}

/// The resource names of entries that are a prefix of `name` or equal to it, the longest first.
struct Names<'a> {
    acls: &'a Acls,
    resource_type: i8,
    name: &'a str,
    /// The upper limit of the remaining names, and whether it is included.
    end: Option<(&'a str, bool)>,
}

impl<'a> Iterator for Names<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        loop {
            let (end, inclusive) = self.end.take()?;
            let end = (self.resource_type, end);
            let acls = &self.acls.by_name;
            let found = if inclusive {
                acls.last(|known| known.resource() <= end)
            } else {
                acls.last(|known| known.resource() < end)
            };
            let (resource_type, found) = found?.0.resource();
            if resource_type != self.resource_type {
                return None;
            }
            if self.name.starts_with(found) {
                self.end = Some((found, false));
                return Some(found);
            }
            // All remaining prefixes are at most as long as the common prefix with `found`.
            let shared = common_prefix(self.name, found);
            self.end = Some((&self.name[..shared], true));
        }
    }
}

/// The length of the common prefix in bytes, in whole characters.
fn common_prefix(a: &str, b: &str) -> usize {
    let pairs = a.bytes().zip(b.bytes());
    let mut shared = pairs.take_while(|(a, b)| a == b).count();
    while !a.is_char_boundary(shared) {
        shared -= 1;
    }
    shared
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
        #![proptest_config(crate::tests::seeded_config())]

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
                let mut found: Vec<_> = acls.about(2, &name).map(key).collect();
                let all = acls.by_id().values();
                let is_skipped = |acl: &Acl| {
                    let whole = name == WILDCARD || !name.starts_with(WILDCARD);
                    acl.pattern_type == LITERAL && acl.resource_name == WILDCARD && !whole
                };
                let wanted = all.filter(|acl| {
                    acl.resource_type == 2 && acl.is_about(&name) && !is_skipped(acl)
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
        let mut names = Names {
            acls: &acls,
            resource_type: 2,
            name: "topic-777",
            end: Some(("topic-777", true)),
        };
        let found: Vec<_> = names.by_ref().collect();
        assert_eq!(found, ["topic-777", "top"]);
        assert_eq!(acls.about(2, "topic-777").count(), 2);
        assert_eq!(acls.about(2, "topic-7777").count(), 1);
        assert_eq!(acls.about(3, "topic-777").count(), 0);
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
            let found = Vec::from_iter(acls.about_for(2, "t", Some(principals)));
            assert!(found.len() <= 6 * (2 + 2 * OTHERS_MAX), "{}", found.len());
            let all = acls.about(2, "t").filter(is_own);
            assert!(found.into_iter().filter(is_own).eq(all), "{own}");
        }
        let for_no_user = acls.about_for(2, "t", Some([""; 2]));
        let names = Vec::from_iter(for_no_user.map(|acl| acl.resource_name.as_str()));
        assert_eq!(
            names,
            [["t"; 3 * OTHERS_MAX], ["*"; 3 * OTHERS_MAX]].concat()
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
        assert_eq!(acls.named(2, "topic-0").count(), 10_000);
        assert_eq!(fork.named(2, "topic-1").count(), 1);
    }
}
