//! `/api/v1/can-stop`: the answer of `kraftd can-stop`, also as the status of the response.

use hyper::StatusCode;

use super::document;
use super::facts::Facts;
use super::query::Query;
use super::response::{Error, Response};
use super::workers::Workers;
use crate::advice::stop::{Answer, Nodes, Question, Reply};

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
