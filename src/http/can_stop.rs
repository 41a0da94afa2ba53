//! `/api/v1/can-stop`: the answer of `kraftd can-stop`, also as the status of the response.

use std::time::Duration;

use hyper::StatusCode;
use tokio::time::{Instant, sleep};

use super::document;
use super::facts::Facts;
use super::query::Query;
use super::response::{Error, Response};
use super::workers::Workers;
use crate::advice::QuorumView;
use crate::advice::checks::node::quorum_view;
use crate::advice::stop::{Answer, Nodes, Proof, Question, Reply};
use crate::observe::live::Live;
use crate::server::brokers::closed_brokers;
use crate::types::format::age_ms;

const POLL: Duration = Duration::from_millis(25);
/// A follower gets a report every second, and a proof needs up to four.
const PROOF_MS_MAX: u64 = 6_000;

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
        let ids = text.split(',').map(|it| it.trim().parse());
        ids.collect::<Result<Vec<i32>, _>>()
    })?;
    let is_set = |name| Ok::<_, Error>(query.read(name, str::parse)?.unwrap_or(false));
    let min_isr = query.read("min-isr", str::parse::<std::num::NonZeroUsize>)?;
    let question = Question {
        nodes: match (&ids, query.get("rack")) {
            (Some(ids), None) => Nodes::Ids(ids),
            (None, Some(name)) => Nodes::Rack(name),
            _ => return Err(Error::invalid("Give either 'node' or 'rack'.")),
        },
        removes: is_set("remove")?,
        allows_unavoidable: is_set("allow-unavoidable")?,
        min_isr: min_isr.map(usize::from),
        lists_all: is_set("all")?,
    };
    Ok(facts.can_stop(question)?)
}

/// Waits for the leader's reports after `start`, and returns the last one.
pub(super) async fn prove(live: &Live, start: Instant) -> QuorumView {
    let mut proof = Proof::default();
    let closed = closed_brokers(&live.published().image);
    let reports = async {
        loop {
            let (status, now) = live.status_now();
            let elapsed_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
            let at_ms = elapsed_ms.checked_sub(age_ms(status.report_time(), now) + 1);
            let mut report = quorum_view(&status);
            report.unproven = report.voter_ids().collect();
            if at_ms.is_some_and(|ms| proof.judge(&mut report, ms..=ms))
                || elapsed_ms > PROOF_MS_MAX
            {
                return report;
            }
            sleep(POLL).await;
        }
    };
    let (closed, mut report) = tokio::join!(closed, reports);
    report.unproven.extend(closed);
    report
}

pub(super) fn respond(answer: Answer, downloads: &Workers) -> Result<Response, Error> {
    let status = match answer.reply {
        Reply::Yes => StatusCode::OK,
        Reply::No => StatusCode::CONFLICT,
        Reply::Unknown => StatusCode::SERVICE_UNAVAILABLE,
    };
    let mut response = document::respond(downloads, move |out| answer.json().write_line(out))?;
    *response.status_mut() = status;
    Ok(response)
}
