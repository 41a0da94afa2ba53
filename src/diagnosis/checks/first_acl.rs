//! Warns of nodes that work only while the cluster has no ACL.

use std::collections::BTreeSet;

use super::table::Check;
use crate::advice::facts::subject::{Subject, brokers_have};
use crate::advice::finding::Finding;
use crate::advice::protections::rights::is_unlisted;
use crate::controller::security::authorize::Resource;
use crate::types::NoteKind;
use crate::types::format::examples;

pub(super) fn finding(subject: &Subject<'_>) -> Option<Finding> {
    let notes = subject.notes(NoteKind::NoSuperUser);
    let brokers = Vec::from_iter(notes.clone().map(|noted| noted.broker.0));
    if brokers.is_empty() || !is_unlisted(subject.image().acls(), Resource::Cluster) {
        return None;
    }
    let principals = BTreeSet::from_iter(notes.map(|noted| noted.note.to_string()));
    let text = format!(
        "{} access to the controller only through allow.everyone.if.no.acl.found=true, so the \
         first ACL on the cluster locks out {}.",
        brokers_have(&brokers),
        examples(&Vec::from_iter(&principals), principals.len())
    );
    let advice = "Before you add such an ACL, put the principals of all brokers and controllers \
                  into super.users of every node, and restart the nodes one at a time. Clients \
                  without a login are User:ANONYMOUS too, so give such nodes a login first.";
    Some(Finding {
        brokers,
        ..Finding::advice(Check::SuperUserMissing, text, advice)
    })
}
