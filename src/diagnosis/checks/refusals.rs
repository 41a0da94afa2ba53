//! Findings for the clients that controllers keep refusing. Only a refused node is a problem: any
//! stranger can fail to connect.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kraftd_core::types::format::{clock, count, form, list};
use kraftd_core::types::report::{Attempt, Refusal, Stage};
use kraftd_core::types::{NodeId, Principal, Timestamp};

use super::table::Check;
use crate::facts::quorum::QuorumView;
use crate::facts::since::Since;
use crate::finding::{Finding, Severity};

/// A client that several controllers refuse for the same reason is one finding.
pub(crate) fn findings(all: &[Refusal], quorum: &QuorumView, now: Timestamp) -> Vec<Finding> {
    let mut merged: Vec<(Refusal, BTreeSet<NodeId>)> = Vec::new();
    for it in all {
        let is_same = |other: &Refusal| match (it.is_rest, other.is_rest) {
            (false, false) => it.attempt == other.attempt,
            both => both == (true, true) && it.attempt.stage == other.attempt.stage,
        };
        match merged.iter_mut().find(|other| is_same(&other.0)) {
            Some((sum, controllers)) => {
                (sum.first, sum.last) = (sum.first.min(it.first), sum.last.max(it.last));
                sum.count = sum.count.saturating_add(it.count);
                sum.goes_on |= it.goes_on;
                controllers.insert(it.controller);
            }
            None => merged.push((it.clone(), [it.controller].into())),
        }
    }
    merged.sort_by_key(|(series, _)| {
        (
            series.attempt.stage == Stage::Request,
            Reverse(series.attempt.stage),
            series.is_rest,
        )
    });
    merged
        .iter()
        .map(|(it, controllers)| finding(it, controllers, quorum, now))
        .collect()
}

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
    let total = controllers.len();
    let by = format!(
        "{} {}",
        form(total, "Controller", "Controllers"),
        list(controllers)
    );
    let (client, (noun, advice)) = (client(&refusal.attempt), words(&refusal.attempt));
    let reason = reason.trim_end_matches('.');
    let found = if refusal.goes_on && refusal.excluded_node().is_some() {
        let check = match stage {
            Stage::Fetch => Check::FetchRefused,
            _ => Check::RegistrationRefused,
        };
        let text = format!(
            "{by} {} refusing {client}: {reason}.",
            form(total, "keeps", "keep")
        );
        Finding::new(check, Severity::Degraded, text, advice)
    } else {
        let (attempts, last) = (count(refusal.count, noun), clock(refusal.last, now));
        let source = format!("from {client} on listener {listener}");
        let text = match refusal.is_rest {
            true => format!(
                "{by} refused {attempts} from various clients or for various reasons, the last at \
                 {last}. One came {source}: {reason}."
            ),
            false => format!("{by} refused {attempts} {source}, the last at {last}: {reason}."),
        };
        Finding::advice(Check::ClientRefused, text, advice)
    };
    Finding {
        since: Some(Since::exactly(refusal.first)),
        brokers: node
            .iter()
            .filter(|id| {
                *stage == Stage::Registration || (*stage == Stage::Fetch && !quorum.has_voter(**id))
            })
            .map(|it| it.0)
            .collect(),
        ..found
    }
}

/// `node 12 at 10.0.0.5 as 'User:kafka'`
fn client(it: &Attempt) -> String {
    let node = it
        .node
        .map(|id| format!("node {id} at "))
        .unwrap_or_default();
    match has_login(it) || it.stage == Stage::Authorization {
        true => format!("{node}{} as '{}'", it.address, it.principal),
        false => format!("{node}{}", it.address),
    }
}

fn has_login(attempt: &Attempt) -> bool {
    !attempt.principal.is_empty() && attempt.principal != Principal::default().to_string()
}

/// What the controller has refused, and the advice. The advice has no text of the client.
fn words(attempt: &Attempt) -> (&'static str, &'static str) {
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
        Stage::Authorization if !has_login(attempt) => (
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
