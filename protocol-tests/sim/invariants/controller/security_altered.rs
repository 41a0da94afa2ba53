//! Changes of ACLs, SCRAM credentials and delegation tokens (KIP-48, KIP-554).
//!
//! * CreateAcls stores no entry twice. DeleteAcls removes exactly the entries that a valid filter
//!   matches.
//! * A credential changes if and only if its user has a name, occurs once, and the mechanism, the
//!   iterations and the password are valid; a deletion needs the credential.
//! * A token lives for at most the configured and the requested time. A renewal keeps that limit,
//!   and no request gives an expired token a new time.
//!
//! Permissions are not checked.

use kafka_protocol::messages::{self as km, delete_acls_request::DeleteAclsFilter};
use kraftd_core::controller::{Reply, Request};
use kraftd_core::image::Acl;
use kraftd_core::records::Record;

use super::Decision;
use super::model;

const ANY: i8 = 1;
const MATCH: i8 = 2;
const PREFIXED: i8 = 4;

fn matches(filter: &DeleteAclsFilter, acl: &Acl) -> bool {
    let is = |wanted: i8, own: i8| wanted == ANY || wanted == own;
    let has = |wanted: Option<&str>, own: &str| wanted.is_none_or(|it| it == own);
    let (name, own) = (filter.resource_name_filter.as_deref(), &*acl.resource_name);
    let has_name = match filter.pattern_type_filter {
        MATCH if acl.pattern_type == PREFIXED => name.is_none_or(|it| it.starts_with(own)),
        MATCH => own == "*" || has(name, own),
        pattern => is(pattern, acl.pattern_type) && has(name, own),
    };
    has_name
        && is(filter.resource_type_filter, acl.resource_type)
        && has(filter.principal_filter.as_deref(), &acl.principal)
        && has(filter.host_filter.as_deref(), &acl.host)
        && is(filter.operation, acl.operation)
        && is(filter.permission_type, acl.permission_type)
}

fn credentials(it: &Decision<'_>, request: &km::AlterUserScramCredentialsRequest) {
    let deletions = request
        .deletions
        .iter()
        .map(|it| (&it.name, it.mechanism, None));
    let upsertions = request
        .upsertions
        .iter()
        .map(|it| (&it.name, it.mechanism, Some(it)));
    let changes = Vec::from_iter(deletions.chain(upsertions));
    for (name, mechanism, new) in &changes {
        let key = (name.to_string(), *mechanism);
        let [old, now] = [it.before, it.after].map(|image| image.scram().get(&key));
        let is_valid = model::level(it.before) >= 11
            && !name.is_empty()
            && (1..=2).contains(mechanism)
            && changes.iter().filter(|it| it.0 == *name).count() == 1
            && new.is_none_or(|it| {
                (4_096..=16_384).contains(&it.iterations) && !it.salted_password.is_empty()
            });
        let is_applied =
            now.map(|it| (&it.salt, it.iterations)) == new.map(|it| (&it.salt, it.iterations));
        invariant!(
            if is_valid { is_applied } else { now == old },
            "{key:?} goes from {old:?} to {now:?}: {request:?}"
        );
    }
}

/// `ms` is the time in the request.
fn token(it: &Decision<'_>, request: &Request, ms: i64) {
    let (now, limits) = (it.now.wall.0, &it.settings.tokens);
    let within = |limit: i64| now + if ms > 0 { limit.min(ms) } else { limit };
    for record in it.records() {
        let new = match record {
            Record::DelegationToken(new) => new,
            Record::RemoveDelegationToken(_) => {
                let is_expiry = matches!(request, Request::ExpireDelegationToken(_));
                return invariant!(is_expiry && ms < 0, "{request:?} removes a token");
            }
            _ => continue,
        };
        let old = it.before.tokens().get(&new.token_id);
        let (last, wanted) = match (request, old) {
            (Request::RenewDelegationToken(_), Some(old)) => {
                (old.max_expires_at.0, within(limits.expiry_time_ms))
            }
            (_, Some(old)) => (old.max_expires_at.0, now.saturating_add(ms)),
            (_, None) => (within(limits.max_lifetime_ms), now + limits.expiry_time_ms),
        };
        invariant!(
            (new.max_timestamp, new.expiration_timestamp) == (last, last.min(wanted))
                && old.is_none_or(|old| old.expires_at.0 >= now && old.owner == new.owner),
            "at {now}, {request:?} turns {old:?} into {new:?}"
        );
    }
}

pub(super) fn holds(it: &mut Decision<'_>, request: &Request, reply: &Reply) {
    match (request, reply) {
        (Request::CreateAcls(_), _) => {
            let all = Vec::from_iter(it.after.acls().in_order());
            invariant!(
                all.len() == it.after.acls().by_id().len()
                    && all.windows(2).all(|it| it[0] != it[1]),
                "an entry exists twice after {request:?}"
            );
        }
        (Request::DeleteAcls(request), Reply::DeleteAcls(reply)) => {
            let results = request.filters.iter().zip(&reply.filter_results);
            let valid = Vec::from_iter(results.filter(|it| it.1.error_code == 0).map(|it| it.0));
            for acl in it.before.acls().in_order() {
                invariant!(
                    valid.iter().any(|it| matches(it, acl)) != it.after.acls().contains(acl),
                    "{acl:?} after {request:?}"
                );
            }
        }
        (Request::AlterUserScramCredentials(request), _) => credentials(it, request),
        (Request::CreateDelegationToken(own), _) => token(it, request, own.max_lifetime_ms),
        (Request::RenewDelegationToken(own), _) => token(it, request, own.renew_period_ms),
        (Request::ExpireDelegationToken(own), _) => token(it, request, own.expiry_time_period_ms),
        _ => {}
    }
}
