//! Validates the endpoints of voters, and formats voters and endpoints for messages.

use std::collections::BTreeMap;

use crate::raft::messages::{Endpoint, VoterNode};
use crate::types::ids::base64url;
use crate::types::{Host, HostPort, NodeId, ReplicaKey};

/// A voter may have at most this many endpoints, which is more than any real node has.
const ENDPOINTS_MAX: usize = 64;

/// A host name (RFC 1035) or a listener name may have at most this many bytes.
const TEXT_BYTES_MAX: usize = 255;

/// Converts the listener names to upper case. If a name repeats, its last endpoint is used.
pub(super) fn normalize(endpoints: Vec<Endpoint>) -> Vec<Endpoint> {
    let mut kept: Vec<Endpoint> = Vec::new();
    for (name, host, port) in endpoints {
        let name = name.to_uppercase();
        match kept.iter_mut().find(|(known, _, _)| *known == name) {
            Some(known) => *known = (name, host, port),
            None => kept.push((name, host, port)),
        }
    }
    kept
}

/// Whether the endpoints are few and short enough. The voter set is one batch, which every replica
/// has to accept.
pub(super) fn are_within_limits(endpoints: &[Endpoint]) -> bool {
    let is_short = |text: &str| text.len() <= TEXT_BYTES_MAX;
    let are_short = endpoints
        .iter()
        .all(|(name, host, _)| is_short(name) && is_short(host));
    endpoints.len() <= ENDPOINTS_MAX && are_short
}

/// Formats a node id and a directory id as Kafka's messages do.
pub(super) fn format_key(key: ReplicaKey) -> String {
    let directory = if key.directory.is_nil() {
        "<undefined>".to_owned()
    } else {
        base64url(key.directory)
    };
    format!("ReplicaKey(id={}, directoryId={directory})", key.id)
}

/// Formats the keys of these voters as Kafka's messages do.
pub(super) fn format_keys(nodes: &[VoterNode]) -> String {
    let keys: Vec<String> = nodes.iter().map(|node| format_key(node.key)).collect();
    format!("[{}]", keys.join(", "))
}

/// Formats endpoints as Kafka's messages do.
pub(super) fn format_endpoints(endpoints: &[Endpoint]) -> String {
    let each: Vec<String> = endpoints
        .iter()
        .map(|(name, host, port)| format!("ListenerName({name})={host}/<unresolved>:{port}"))
        .collect();
    format!("Endpoints(endpoints={{{}}})", each.join(", "))
}

/// Whether a host means "this machine" on every machine.
pub(super) fn is_local_host(host: Host<'_>) -> bool {
    host.is_loopback() || host.is_wildcard()
}

/// Formats endpoints as `advertised.listeners` does.
pub(in crate::raft) fn format_urls(endpoints: &[Endpoint]) -> String {
    let urls = endpoints
        .iter()
        .map(|(name, host, port)| format!("{name}://{}", HostPort::new(host, *port)));
    urls.collect::<Vec<_>>().join(",")
}

/// Lists the voters whose endpoints differ between two voter sets; `None` if there are none.
pub(super) fn format_moved_voters(before: &[VoterNode], after: &[VoterNode]) -> Option<String> {
    let moved = after.iter().filter_map(|node| {
        let old = before.iter().find(|old| old.key == node.key)?;
        let from = format_urls(&old.endpoints);
        let to = format_urls(&node.endpoints);
        (from != to).then(|| format!("voter {} from {from} to {to}", node.key.id))
    });
    let moved: Vec<String> = moved.collect();
    (!moved.is_empty()).then(|| moved.join(", "))
}

/// Stores the previous endpoints of a voter. Returns a warning if the voter returns to the
/// endpoints before those: a node that is moved does not return, two copies of it alternate.
pub(super) fn track_alternating_endpoints(
    previous: &mut BTreeMap<NodeId, Vec<Endpoint>>,
    old: &VoterNode,
    new: &VoterNode,
) -> Option<String> {
    if old.endpoints.is_empty() || old.endpoints == new.endpoints {
        return None;
    }

    let last = previous.insert(new.key.id, old.endpoints.clone());
    (last.as_ref() == Some(&new.endpoints)).then(|| {
        format!(
            "voter {} alternates between {} and {}: two nodes run with its id and directory.id, \
             one of them with a copy of the directory; stop the node that uses the copy",
            new.key.id,
            format_urls(&old.endpoints),
            format_urls(&new.endpoints)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    fn voter(id: i32, port: u16) -> VoterNode {
        VoterNode {
            key: ReplicaKey {
                id: NodeId(id),
                directory: Uuid::from_u128(7),
            },
            endpoints: vec![("CONTROLLER".to_owned(), "h".to_owned(), port)],
            kraft_versions: (0, 1),
        }
    }

    #[test]
    fn moved_voters_are_listed_with_old_and_new_endpoints() {
        let before = [voter(1, 1), voter(2, 2)];
        assert_eq!(format_moved_voters(&before, &before), None);
        assert_eq!(
            format_moved_voters(&before, &[voter(1, 1), voter(3, 3)]),
            None
        );
        assert_eq!(
            format_moved_voters(&before, &[voter(1, 1), voter(2, 3)]).as_deref(),
            Some("voter 2 from CONTROLLER://h:2 to CONTROLLER://h:3")
        );
    }

    #[test]
    fn two_copies_of_a_voter_cause_a_warning_with_both_endpoints() {
        let mut previous = BTreeMap::new();
        let mut step =
            |from, to| track_alternating_endpoints(&mut previous, &voter(2, from), &voter(2, to));
        assert_eq!(step(1, 1), None);
        assert_eq!(step(1, 2), None, "moved");
        assert_eq!(step(2, 3), None, "moved again");
        for (from, to) in [(3, 2), (2, 3)] {
            let warning = step(from, to).unwrap();
            let both = format!("between CONTROLLER://h:{from} and CONTROLLER://h:{to}: two");
            assert!(warning.contains(&both), "{warning}");
        }
    }
}
