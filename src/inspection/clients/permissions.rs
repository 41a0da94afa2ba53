//! Finds out which topics the principal may describe. That tells a hidden topic from a deleted one.
//! It also shows whether topics can be hidden if a broker cannot list its log directories.

use std::collections::BTreeSet;

use kraftd_core::image::Image;
use kraftd_network::client::peer::{Connection, PeerError};

/// No topic has this character, so no ACL for a real name or a longer prefix matches it.
const INVALID: char = '?';
/// The resource type of topics in Kafka's protocol.
const TOPIC: i8 = 2;
const PREFIXED: i8 = 4;
const BATCH_MAX: usize = 500;

/// Checks the DESCRIBE permission on the topics `names`, until the broker denies one. The broker
/// logs each denial, so the first request has one name, and later ones have more. Returns the names
/// that were allowed, and whether all were.
pub(super) async fn allowed(
    connection: &mut Connection,
    mut names: &[String],
) -> Result<(Vec<String>, bool), PeerError> {
    let mut allowed = Vec::new();
    let mut size = 1;
    while !names.is_empty() {
        let (some, rest) = names.split_at(size.min(names.len()));
        let denied = connection.list_denied(some).await?;
        allowed.extend(some.iter().filter(|name| !denied.contains(name)).cloned());
        if !denied.is_empty() {
            return Ok((allowed, false));
        }
        (names, size) = (rest, (8 * size).min(BATCH_MAX));
    }
    Ok((allowed, true))
}

/// The topic names to ask about. An authorizer treats all names alike that match the same ACLs. So
/// one name stands for each prefix, and one for the names without any. The visible topics need no
/// question.
pub(super) fn samples(image: &Image) -> Vec<String> {
    let acls = image.acls().by_id().iter().map(|(id, acl)| acl.record(*id));
    let names = acls.filter(|acl| acl.resource_type == TOPIC).map(|acl| {
        if acl.pattern_type == PREFIXED {
            format!("{}{INVALID}", acl.resource_name)
        } else {
            acl.resource_name
        }
    });

    let unseen = names.filter(|name| name != "*" && image.topic_by_name(name).is_none());
    Vec::from_iter(BTreeSet::from_iter(unseen.chain([INVALID.to_string()])))
}
