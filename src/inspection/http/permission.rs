//! `/api/v1/access`: the answer of `kraftd access`.

use kraftd_core::controller::Settings;
use kraftd_diagnosis::access::{self, Answer, ClientIntent, Question, Resource};

use super::facts::Facts;
use super::query::Query;
use super::response::Error;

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

const ASSUMED_RULES: &str = "Assumed: the nodes that authorize the request have this node's \
    super.users and allow.everyone.if.no.acl.found (override with the parameters super-users and \
    allow-if-no-acl).";

/// Answers the question in `query`. What it leaves open comes from this node's authorizer.
pub(super) fn answer(facts: &Facts, settings: &Settings, query: &Query) -> Result<Answer, Error> {
    let intent = ClientIntent {
        operation: query.read("operation", access::parse_operation)?,
        is_producer: query.flag("producer")?,
        is_consumer: query.flag("consumer")?,
        has_principal: query.get("principal").is_some(),
        resources: resources(query)?,
    };
    let permissions = intent.permissions();
    let mut also = permissions.map_err(|why| Error::invalid(format!("Invalid query: {why}.")))?;
    let (operation, resource) = also.remove(0);
    let mut question = Question {
        principal: query.read_exact("principal", access::parse_principal)?,
        operation,
        resource,
        further_permissions: also,
        host: query.read("host", str::parse)?,
        super_users: query.read("super-users", access::parse_super_users)?,
        allows_without_acl: query.read("allow-if-no-acl", str::parse)?,
    };

    let is_complete = question.super_users.is_some() && question.allows_without_acl.is_some();
    let rules = match &settings.authorizer {
        Some(rules) if !is_complete => rules,
        _ => return Ok(facts.seen.access(&question)),
    };

    let allows_without_acl = rules.allow_everyone_if_no_acl_found;
    question
        .allows_without_acl
        .get_or_insert(allows_without_acl);
    let are_super_users_assumed = question.super_users.is_none();
    question
        .super_users
        .get_or_insert_with(|| rules.super_users.clone());

    let mut answer = facts.seen.access(&question);
    // The node that authorizes the request may have other super users than this one.
    if are_super_users_assumed {
        answer.qualify_denial(&question);
    }
    answer.assumptions.push(ASSUMED_RULES.to_owned());
    Ok(answer)
}

fn resources(query: &Query) -> Result<Vec<Resource<'_>>, Error> {
    let names = PARAMETERS[..6].iter();
    let given = names.filter_map(|name| Some((*name, query.get(name)?)));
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
