//! `/api/v1/access`: the answer of `kraftd access`.

use hyper::StatusCode;
use kraftd_core::controller::Settings;
use kraftd_diagnosis::access::{self, Answer, ClientIntent, Question, Resource};

use super::facts::Facts;
use super::query::Query;
use super::response::{self, Error, Response};

/// The query parameters, which are the flags of `kraftd access`; the first six name the resource.
pub(super) const PARAMETERS: [&str; 13] = [
    "topic",
    "group",
    "cluster",
    "transactional-id",
    "delegation-token",
    "user-principal",
    "principal",
    "operation",
    "producer",
    "consumer",
    "host",
    "super-users",
    "allow-if-no-acl",
];

pub(super) fn respond(
    facts: &Facts,
    settings: &Settings,
    query: &Query,
) -> Result<Response, Error> {
    let answer = answer(facts, settings, query)?;
    Ok(response::json(StatusCode::OK, &answer.json()))
}

pub(super) fn answer(facts: &Facts, settings: &Settings, query: &Query) -> Result<Answer, Error> {
    let is_set = |name| Ok::<_, Error>(query.read(name, str::parse)?.unwrap_or(false));
    let intent = ClientIntent {
        operation: query.read("operation", access::parse_operation)?,
        is_producer: is_set("producer")?,
        is_consumer: is_set("consumer")?,
        has_principal: query.get("principal").is_some(),
        resources: resources(query)?,
    };
    let permissions = intent.permissions();
    let mut also = permissions.map_err(|why| Error::invalid(format!("Invalid query: {why}.")))?;
    let (operation, resource) = also.remove(0);
    let question = Question {
        principal: query.read_exact("principal", access::parse_principal)?,
        operation,
        resource,
        further_permissions: also,
        host: query.read("host", str::parse)?,
        super_users: query.read("super-users", access::parse_super_users)?,
        allows_without_acl: query.read("allow-if-no-acl", str::parse)?,
    };
    Ok(facts.answer(settings, question))
}

fn resources(query: &Query) -> Result<Vec<Resource<'_>>, Error> {
    let given = PARAMETERS[..6]
        .iter()
        .filter_map(|key| Some((*key, query.get(key)?)));
    let resources = given.map(|given| match given {
        ("topic", name) => Ok(Resource::Topic(name)),
        ("group", name) => Ok(Resource::Group(name)),
        ("transactional-id", name) => Ok(Resource::TransactionalId(name)),
        ("delegation-token", name) => Ok(Resource::DelegationToken(name)),
        ("user-principal", name) => Ok(Resource::User(name)),
        (_, "true") => Ok(Resource::Cluster),
        _ => Err(Error::invalid("Write cluster=true.")),
    });
    resources.collect()
}
