//! Warns of nodes that work only while the cluster has no ACL.

use std::collections::BTreeSet;

use kraftd_core::controller::security::authorize::Resource;
use kraftd_core::types::NoteKind;
use kraftd_core::types::format::examples;

use super::table::Check;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::protections::permissions::has_no_acl;

/// Reports the brokers that the controller authorizes only because the cluster resource has no ACL.
pub(super) fn finding(subject: &Subject<'_>) -> Option<Finding> {
    let notes = subject.notes(NoteKind::NoSuperUser);
    let brokers = Vec::from_iter(notes.clone().map(|note| note.broker));
    if brokers.is_empty() || !has_no_acl(subject.image().acls(), Resource::Cluster) {
        return None;
    }

    let principals = BTreeSet::from_iter(notes.map(|note| note.note.to_string()));
    let statement = format!(
        "access to the controller only through allow.everyone.if.no.acl.found=true, so the first \
         ACL on the cluster locks out {}.",
        examples(&Vec::from_iter(&principals), principals.len())
    );
    let advice = "Before you add such an ACL, put the principals of all brokers and controllers \
                  into super.users of every node, and restart the nodes one at a time. Every \
                  unauthenticated client is User:ANONYMOUS, so first give credentials to any node \
                  with that principal.";
    Finding::for_brokers(Check::SuperUserMissing, brokers, &statement, advice)
}
