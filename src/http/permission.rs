//! `/api/v1/access`: the answer of `kraftd access`.

use hyper::StatusCode;

use super::facts::Facts;
use super::query::Query;
use super::response::{self, Error, Response};
use crate::advice::access::{self, Evidence, Question, Resource};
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
    let mut question = Question {
        principal: query.read("principal", access::parse_principal)?,
        operation: operation.ok_or_else(|| Error::invalid("'operation' is missing."))?,
        resource: resource(query)?,
        host: query.read("host", str::parse)?,
        super_users: query.read("super-users", access::parse_super_users)?,
        allows_without_acl: query.read("allow-if-no-acl", str::parse)?,
    };
    let is_open = question.super_users.is_none() || question.allows_without_acl.is_none();
    let own = settings.authorizer.as_ref().filter(|_| is_open);
    if let Some(rules) = own {
        question
            .super_users
            .get_or_insert_with(|| rules.super_users.clone());
        question
            .allows_without_acl
            .get_or_insert(rules.allow_everyone_if_no_acl_found);
    }
    let skips = facts
        .status
        .incomplete
        .as_ref()
        .map(|_| "this node has skipped records".to_owned());
    let doubt = skips.or_else(|| facts.why_not_ready());
    let mut answer = question.answer(Evidence {
        acls: facts.metadata.image.acls(),
        added: &|id| facts.metadata.timeline.acl_added(id),
        now: facts.now,
        doubt: doubt.as_deref(),
    });
    let note = "Assumed: the brokers have this node's super.users and \
                allow.everyone.if.no.acl.found (super-users, allow-if-no-acl).";
    answer.notes.extend(own.map(|_| note.to_owned()));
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
