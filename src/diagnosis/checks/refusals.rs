//! Reports the clients that controllers keep refusing. Only a refused broker or controller counts
//! as a problem. Other refusals are advice, because anyone who can reach the port can cause them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kraftd_core::types::format::{clock, count, form, list};
use kraftd_core::types::report::{Attempt, Refusal, Stage};
use kraftd_core::types::{NodeId, Principal, Timestamp};

use super::table::Check;
use crate::facts::quorum::QuorumView;
use crate::facts::since::Since;
use crate::finding::Finding;

/// Returns one finding for each series of equal refused attempts. A client that several controllers
/// refuse for the same reason gets one finding.
pub(crate) fn findings(refusals: &[Refusal], quorum: &QuorumView, now: Timestamp) -> Vec<Finding> {
    let mut merged_series: Vec<(Refusal, BTreeSet<NodeId>)> = Vec::new();
    for refusal in refusals {
        match merged_series
            .iter_mut()
            .find(|(series, _)| is_same_series(refusal, series))
        {
            Some((series, controllers)) => {
                series.first = series.first.min(refusal.first);
                series.last = series.last.max(refusal.last);
                series.count = series.count.saturating_add(refusal.count);
                series.goes_on |= refusal.goes_on;
                controllers.insert(refusal.controller);
            }
            None => merged_series.push((refusal.clone(), [refusal.controller].into())),
        }
    }

    // List the refusals at later stages first, such as registration before authentication. The
    // exception is refused administrative requests, which come last.
    merged_series.sort_by_key(|(series, _)| {
        (
            series.attempt.stage == Stage::Request,
            Reverse(series.attempt.stage),
            series.is_rest,
        )
    });
    merged_series
        .iter()
        .map(|(series, controllers)| finding(series, controllers, quorum, now))
        .collect()
}

/// Whether two controllers' refusals describe the same attempts. A catch-all series (`is_rest`)
/// counts unrelated attempts and stores only one example, so only its stage is compared.
fn is_same_series(a: &Refusal, b: &Refusal) -> bool {
    if a.is_rest != b.is_rest {
        return false;
    }
    if a.is_rest {
        a.attempt.stage == b.attempt.stage
    } else {
        a.attempt == b.attempt
    }
}

/// Builds the finding for one series of refusals, which these `controllers` have reported.
fn finding(
    refusal: &Refusal,
    controllers: &BTreeSet<NodeId>,
    quorum: &QuorumView,
    now: Timestamp,
) -> Finding {
    let Attempt {
        stage,
        listener,
        node,
        reason,
        ..
    } = &refusal.attempt;
    let controller_count = controllers.len();
    let refusers = format!(
        "{} {}",
        form(controller_count, "Controller", "Controllers"),
        list(controllers)
    );
    let client = describe_client(&refusal.attempt);
    let (noun, advice) = attempt_noun_and_advice(&refusal.attempt);
    let reason = reason.trim_end_matches('.');

    // Only a node that keeps trying to join the cluster is a problem. All else is advice.
    let finding = if refusal.goes_on && refusal.excluded_node().is_some() {
        let check = match stage {
            Stage::Fetch => Check::FetchRefused,
            _ => Check::RegistrationRefused,
        };
        let text = format!(
            "{refusers} {} refusing {client}: {reason}.",
            form(controller_count, "keeps", "keep")
        );
        Finding::new(check, text, advice)
    } else {
        let attempts = count(refusal.count, noun);
        let last_time = clock(refusal.last, now);
        let source = format!("from {client} on listener {listener}");
        let text = if refusal.is_rest {
            format!(
                "{refusers} refused {attempts} from various clients or for various reasons, the \
                 last at {last_time}. One came {source}: {reason}."
            )
        } else {
            format!("{refusers} refused {attempts} {source}, the last at {last_time}: {reason}.")
        };
        Finding::new(Check::ClientRefused, text, advice)
    };

    // A node that fetches counts as a broker unless it is a voter.
    let is_broker = |id: &NodeId| {
        *stage == Stage::Registration || (*stage == Stage::Fetch && !quorum.has_voter(*id))
    };
    Finding {
        since: Some(Since::exactly(refusal.first)),
        brokers: Vec::from_iter(node.filter(is_broker)),
        ..finding
    }
}

/// Names the refused client, such as `node 12 at 10.0.0.5 as 'User:kafka'`.
fn describe_client(attempt: &Attempt) -> String {
    let node = attempt
        .node
        .map(|id| format!("node {id} at "))
        .unwrap_or_default();
    if is_authenticated(attempt) || attempt.stage == Stage::Authorization {
        format!("{node}{} as '{}'", attempt.address, attempt.principal)
    } else {
        format!("{node}{}", attempt.address)
    }
}

fn is_authenticated(attempt: &Attempt) -> bool {
    !attempt.principal.is_empty() && attempt.principal != Principal::default().to_string()
}

/// Returns the noun for what the controller has refused, and the advice. The advice contains no
/// text that the client has sent.
fn attempt_noun_and_advice(attempt: &Attempt) -> (&'static str, &'static str) {
    match attempt.stage {
        Stage::Connection => (
            "connection",
            "If the client is one of your brokers or controllers, compare its \
             listener.security.protocol.map and its ssl.* configs with those of the controller. \
             Producers and consumers must connect to brokers.",
        ),
        Stage::Login => (
            "authentication attempt",
            "If the client is one of your brokers or controllers, check its \
             listener.security.protocol.map, its sasl.mechanism.controller.protocol, and its \
             sasl.jaas.config for that listener.",
        ),
        Stage::Authorization if !is_authenticated(attempt) => (
            "request",
            "If the client is yours, give it a client certificate or SASL credentials, and add an \
             ACL for that principal. Brokers and controllers need CLUSTER_ACTION, or an entry in \
             the controllers' super.users. An ACL for unauthenticated clients applies to everyone. \
             If any node has allow.everyone.if.no.acl.found=true, the first ACL on a resource \
             locks all other users out.",
        ),
        Stage::Authorization => (
            "request",
            "If the principal should have that permission, add an ACL with kafka-acls.sh. Brokers \
             and controllers need CLUSTER_ACTION, or an entry in the controllers' super.users. \
             If any node has allow.everyone.if.no.acl.found=true, the first ACL on a resource \
             locks all other users out.",
        ),
        Stage::Fetch => (
            "request",
            "If the node belongs to another cluster, correct its controller.quorum.* addresses. If \
             the node is new and has no data, move its directories away and format it with this \
             cluster's id. If the node has data of this cluster, delete nothing: the controllers \
             may have been reformatted.",
        ),
        Stage::Request => (
            "request",
            "Correct the request, or add what the cluster lacks, such as brokers. For a topic that \
             brokers create automatically, the values come from their server.properties, such as \
             offsets.topic.replication.factor or default.replication.factor.",
        ),
        Stage::Registration => (
            "registration",
            "Correct the refused process, and start only that one again. Each broker needs its \
             own node.id, directories that were formatted for it, and a release that supports the \
             cluster's metadata.version.",
        ),
    }
}
