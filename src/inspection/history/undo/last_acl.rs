//! The commands that remove the last ACL of a resource, or add its first one. With
//! `allow.everyone.if.no.acl.found=true`, which DescribeConfigs does not show, they change the
//! access of all users.

use std::collections::{HashMap, HashSet};

use kraftd_core::image::{Acl, Acls};
use kraftd_diagnosis::remedies::Action;

use super::step::Step;

/// Adds a note to each step that removes a resource's last ACL or adds its first one, and turns the
/// command into a comment.
pub(super) fn mark_first_and_last_acls(now: &Acls, steps: &mut [Step<'_>]) {
    let remedies = steps.iter().flat_map(|step| &step.remedies);
    let removed = HashSet::<Acl>::from_iter(remedies.filter_map(|remedy| match &remedy.action {
        Action::RemoveAcl(acl) => Some(acl.clone()),
        _ => None,
    }));
    // A resource is sure to keep an ACL only if no command of the script removes that ACL, because
    // the user may run any subset of the commands. Many ACLs can share one resource, so the result
    // is cached for each resource.
    let mut is_listed_by_resource = HashMap::new();
    let mut stays_listed = |acl: &Acl| {
        let name = acl.resource_name.clone();
        let resource = (acl.resource_type, acl.pattern_type, name);
        *is_listed_by_resource.entry(resource).or_insert_with(|| {
            let mut others = now.matching(acl.resource_type, &acl.resource_name);
            others.any(|other| other.covers(acl) && !removed.contains(other))
        })
    };

    for step in steps {
        let mut actions = step.remedies.iter().map(|remedy| &remedy.action);
        let harm = actions.find_map(|action| match action {
            Action::RemoveAcl(acl) if !stays_listed(acl) => {
                Some("a resource that loses its last ACL is open to every user")
            }
            Action::AddAcl(acl) if !stays_listed(acl) => {
                Some("the first ACL on a resource locks all other users out")
            }
            _ => None,
        });
        if let Some(harm) = harm {
            step.require_consent(&format!(
                "If a node has allow.everyone.if.no.acl.found=true, {harm}."
            ));
        }
    }
}
