//! `/api/v1/access`: the answer of `kraftd access`.

use hyper::StatusCode;

use super::facts::Facts;
use super::query::Query;
use super::response::{self, Error, Response};
use crate::advice::access::{self, Question, Resource};
use crate::controller::Settings;

/// The flags of the command; the first six name the resource.
pub(super) const PARAMETERS: [&str; 11] = [
    "topic",
    "group",
    "cluster",
    "transactional-id",
    "delegation-token",
    "user-principal",
    "principal",
    "operation",
    "host",
    "super-users",
    "allow-if-no-acl",
];

pub(super) fn respond(
    facts: &Facts,
    settings: &Settings,
    query: &Query,
) -> Result<Response, Error> {
    let operation = query.read("operation", access::parse_operation)?;
    let question = Question {
        principal: query.read("principal", access::parse_principal)?,
        operation: operation.ok_or_else(|| Error::invalid("'operation' is missing."))?,
        resource: resource(query)?,
        host: query.read("host", str::parse)?,
        super_users: query.read("super-users", access::parse_super_users)?,
        allows_without_acl: query.read("allow-if-no-acl", str::parse)?,
    };
    let answer = facts.answer(settings, question);
    Ok(response::json(StatusCode::OK, &answer.json()))
}

fn resource(query: &Query) -> Result<Resource<'_>, Error> {
    let names = &PARAMETERS[..6];
    let given = names.iter().filter_map(|key| Some((*key, query.get(key)?)));
    Ok(match given.collect::<Vec<_>>()[..] {
        [("topic", name)] => Resource::Topic(name),
        [("group", name)] => Resource::Group(name),
        [("cluster", "true")] => Resource::Cluster,
        [("transactional-id", name)] => Resource::TransactionalId(name),
        [("delegation-token", name)] => Resource::DelegationToken(name),
        [("user-principal", name)] => Resource::User(name),
        _ => {
            let names = names.join(", ").replace("cluster", "cluster=true");
            return Err(Error::invalid(format!("Give exactly one of {names}.")));
        }
    })
}
