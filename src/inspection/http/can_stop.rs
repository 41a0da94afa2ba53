//! `/api/v1/can-stop`: the answer of `kraftd can-stop`, also as the status of the response.

use std::time::Duration;

use hyper::StatusCode;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::age_ms;
use kraftd_diagnosis::QuorumView;
use kraftd_diagnosis::facts::node::quorum_view;
use kraftd_diagnosis::facts::voter::AnswerRoute;
use kraftd_diagnosis::stop::{Answer, LivenessProof, Nodes, Question, Reply};
use kraftd_network::client::brokers::closed_brokers;
use tokio::time::{Instant, sleep, timeout};

use super::document;
use super::facts::Facts;
use super::query::Query;
use super::response::{self, Error, Response};
use super::workers::Workers;
use crate::inspection::source::live::Live;

const POLL: Duration = Duration::from_millis(25);
/// The time limit for proving that the other nodes are alive. A follower gets the leader's report
/// every second, and a proof needs up to four reports.
pub(super) const PROOF_MS_MAX: u64 = 6_000;

/// With broker access only, the time limit for reading the cluster again after a proof.
const RENEWAL_TIME: Duration = Duration::from_secs(30);

pub(super) const PARAMETERS: [&str; 6] = [
    "node",
    "rack",
    "remove",
    "allow-unavoidable",
    "min-isr",
    "all",
];

pub(super) fn answer(facts: &Facts, query: &Query) -> Result<Answer, Error> {
    let ids = query.read("node", |text| {
        let ids = text.split(',').map(|id| id.trim().parse().map(NodeId));
        ids.collect::<Result<Vec<NodeId>, _>>()
    })?;
    let min_isr = query.read("min-isr", str::parse::<std::num::NonZeroUsize>)?;

    let question = Question {
        nodes: match (&ids, query.get("rack")) {
            (Some(ids), None) => Nodes::Ids(ids),
            (None, Some(name)) => Nodes::Rack(name),
            _ => return Err(Error::invalid("Give either 'node' or 'rack'.")),
        },
        is_permanent: query.flag("remove")?,
        allows_unavoidable: query.flag("allow-unavoidable")?,
        min_isr: min_isr.map(usize::from),
        lists_all: query.flag("all")?,
    };
    Ok(facts.seen.can_stop(question)?)
}

/// Waits for the leader's reports after `start`, and returns the last one. Before a voter stops,
/// the other voters must answer again: only they know whether they reach each other.
pub(super) async fn prove(live: &Live, start: Instant, stops_voter: bool) -> QuorumView {
    let mut proof = LivenessProof::default();
    let closed = closed_brokers(&live.published().image);
    let reports = async {
        loop {
            let (status, now) = live.status_now();
            let elapsed_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
            // The time from `start` to the report; `None` if the report may be older than `start`.
            let at_ms = elapsed_ms.checked_sub(age_ms(status.report_time(), now) + 1);

            let mut report = quorum_view(&status);
            report.unproven_nodes = report.voter_ids().collect();
            let is_done = at_ms.is_some_and(|ms| proof.mark_unproven_nodes(&mut report, ms..=ms));
            if is_done || elapsed_ms > PROOF_MS_MAX {
                return report;
            }
            sleep(POLL).await;
        }
    };

    if live.status().broker_access_state.is_some() {
        let (closed, mut report) = tokio::join!(closed, reports);
        // The metadata and the answers of the brokers must be newer than the proof.
        let renewal = timeout(RENEWAL_TIME, live.source().renew_after(Instant::now())).await;
        let last = live.quorum_facts(&live.status()).quorum;
        report.unproven_nodes.extend(closed);
        let is_confirmed = renewal.is_ok() && report.leader == last.leader;
        let leader = if is_confirmed { last.leader } else { None };
        return QuorumView {
            leader,
            unproven_nodes: report.unproven_nodes,
            ..last
        };
    }

    let views = async {
        let limit = Duration::from_millis(PROOF_MS_MAX);
        let renewal = timeout(limit, live.voters().renew_after(start));
        !stops_voter || renewal.await.is_ok()
    };
    let (closed, mut report, are_fresh) = tokio::join!(closed, reports, views);

    let facts = live.quorum_facts(&live.status());
    // Behind a port-forward, only the leader answers. Its report then counts, as for the command.
    let is_outside = live.status().is_observer && facts.controllers().views.len() == 1;
    for voter in &mut report.voters {
        let has_answered = facts.answers.iter().any(|answer| {
            answer.route == AnswerRoute::PeriodicQuery(voter.key.id) && answer.view.is_ok()
        });
        voter.may_not_vote = !facts.quorum.is_reliable_voter(voter.key.id);
        if stops_voter && !(are_fresh && (has_answered || is_outside)) {
            report.unproven_nodes.insert(voter.key.id);
        }
    }

    report.unproven_nodes.extend(closed);
    report
}

pub(super) fn respond(answer: Answer, downloads: &Workers) -> Result<Response, Error> {
    let status = match answer.reply {
        Reply::Yes => StatusCode::OK,
        Reply::No => StatusCode::CONFLICT,
        Reply::Unknown => StatusCode::SERVICE_UNAVAILABLE,
    };
    let body = document::respond(downloads, move |out| answer.json().write_line(out))?;
    Ok(response::with_status(body, status))
}
