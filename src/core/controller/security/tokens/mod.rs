//! Delegation tokens (KIP-48, KIP-900): CreateDelegationToken, RenewDelegationToken,
//! ExpireDelegationToken, and the removal of expired tokens.
//!
//! The HMAC of a token is its password, and requests identify the token by it. It is computed from
//! the secret key that all nodes share, and is neither stored nor logged.

mod describe;
mod hmacs;
mod state;
#[cfg(test)]
mod tests;

pub use self::state::Tokens;
use std::ops::Bound;

use kafka_protocol::messages as m;

use super::authorize::{Operation, Resource};
use crate::controller::levels::metadata_version;
use crate::controller::{Context, Decision, Reply, SoftState, View, text};
use crate::image::DelegationToken;
use crate::records::{DelegationTokenRecord, Record, RemoveDelegationTokenRecord, VersionedRecord};
use crate::types::{ApiError, ErrorCode, Principal, SecurityProtocol, Timestamp, ids};

pub use describe::describe;
pub use hmacs::password;

pub use crate::controller::settings::TokenSecret;

/// Limit of tokens that one step removes.
const REMOVALS_MAX: usize = 1_000;
/// Limit of tokens that one step checks.
const CHECKS_MAX: usize = 10_000;
/// The only type of principals that may renew a token.
const USER: &str = "User";

/// Whether the client may send requests about tokens, as in Java's controller: it must be
/// authenticated, and not by a token, which could otherwise be renewed forever. For a forwarded
/// request the broker has checked that.
fn is_request_allowed(context: &Context) -> bool {
    let is_authenticated = match context.protocol {
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => !context.principal.is_anonymous(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
    };
    (context.forwarded || is_authenticated) && !context.principal.token_authenticated
}

/// The secret key, or the error code if tokens are disabled.
fn enabled<'a>(view: &View<'a>) -> Result<&'a TokenSecret, ErrorCode> {
    let Some(secret) = &view.settings.tokens.secret else {
        return Err(ErrorCode::DelegationTokenAuthDisabled);
    };
    if !metadata_version(view.image).supports_delegation_tokens() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(secret)
}

/// Whether `text` (`Type:name`) is this principal.
fn is(text: &str, principal: &Principal) -> bool {
    text.split_once(':') == Some((&principal.kind, &principal.name))
}

fn may_renew(token: &DelegationToken, principal: &Principal) -> bool {
    is(&token.owner, principal) || token.renewers.iter().any(|renewer| is(renewer, principal))
}

fn is_expired(token: &DelegationToken, now: Timestamp) -> bool {
    token.max_at < now || token.expires_at < now
}

fn record_of(id: &str, token: &DelegationToken, expires_at: i64) -> VersionedRecord {
    let record = DelegationTokenRecord {
        expiration_timestamp: expires_at,
        ..token.record(id)
    };
    Record::DelegationToken(record).at(0)
}

fn removal_of(id: &str) -> VersionedRecord {
    let record = RemoveDelegationTokenRecord {
        token_id: id.to_owned(),
        ..RemoveDelegationTokenRecord::default()
    };
    Record::RemoveDelegationToken(record).at(0)
}

/// The response to a creation, with the timestamps (-1) of one that was rejected by the API layer.
fn created_for(
    version: i16,
    owner: &Principal,
    requester: &Principal,
    code: ErrorCode,
) -> m::CreateDelegationTokenResponse {
    let mut reply = m::CreateDelegationTokenResponse::default()
        .with_error_code(code.code())
        .with_principal_type(text(&owner.kind))
        .with_principal_name(text(&owner.name))
        .with_issue_timestamp_ms(-1)
        .with_expiry_timestamp_ms(-1)
        .with_max_timestamp_ms(-1);
    if version >= 3 {
        reply.token_requester_principal_type = text(&requester.kind);
        reply.token_requester_principal_name = text(&requester.name);
    }
    reply
}

/// The response to a creation that was rejected before it was processed.
#[must_use]
pub fn refused_create(version: i16, code: ErrorCode) -> m::CreateDelegationTokenResponse {
    let anonymous = Principal::default();
    created_for(version, &anonymous, &anonymous, code)
}

/// The owner of the new token: the requested one, or the requester.
fn owner_of(
    context: &Context,
    request: &m::CreateDelegationTokenRequest,
) -> Result<Principal, ApiError> {
    match request.owner_principal_name.as_deref() {
        None | Some("") => Ok(context.principal.clone()),
        Some(name) => {
            let kind = request.owner_principal_type.as_deref();
            Ok(Principal {
                kind: kind.ok_or(ErrorCode::UnknownServerError)?.to_owned(),
                name: name.to_owned(),
                token_authenticated: false,
            })
        }
    }
}

/// Handles CreateDelegationToken.
///
/// # Errors
/// UNKNOWN_SERVER_ERROR for an owner without a type, as in Java. All other errors are in the reply,
/// which also has the owner and the requester.
pub(in crate::controller) fn create(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    context: &Context,
    request: &m::CreateDelegationTokenRequest,
) -> Result<Decision, ApiError> {
    let requester = &context.principal;
    let owner = owner_of(context, request)?;
    let only = |reply| Ok(Decision::only(Reply::CreateDelegationToken(reply)));
    let rejected = |code| only(created_for(version, &owner, requester, code));
    if !is_request_allowed(context) {
        return rejected(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let same = (&owner.kind, &owner.name) == (&requester.kind, &requester.name);
    let resource = owner.to_string();
    if !same && !view.allows(context, Operation::CreateTokens, Resource::User(&resource)) {
        return rejected(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    // Java's controller returns 0 as timestamps, its API layer (above) -1.
    let invalid = |code| {
        only(
            created_for(version, &owner, requester, code)
                .with_issue_timestamp_ms(0)
                .with_expiry_timestamp_ms(0)
                .with_max_timestamp_ms(0),
        )
    };
    let secret = match enabled(view) {
        Ok(secret) => secret,
        Err(code) => return invalid(code),
    };
    let renewers = &request.renewers;
    if renewers.iter().any(|it| &*it.principal_type != USER) {
        return invalid(ErrorCode::InvalidPrincipalType);
    }
    let now = view.now.wall.0;
    let settings = &view.settings.tokens;
    let max_at = now.saturating_add(shorter(settings.max_lifetime_ms, request.max_lifetime_ms));
    let expires_at = max_at.min(now.saturating_add(settings.expiry_time_ms));
    let id = ids::base64url(soft.rng.uuid());
    let token = DelegationToken {
        owner: owner.to_string(),
        requester: requester.to_string(),
        renewers: renewers
            .iter()
            .map(|renewer| format!("{USER}:{}", renewer.principal_name.as_str()))
            .collect(),
        issued_at: view.now.wall,
        max_at: Timestamp(max_at),
        expires_at: Timestamp(expires_at),
    };
    let records = vec![record_of(&id, &token, expires_at)];
    let reply = created_for(version, &owner, requester, ErrorCode::None)
        .with_issue_timestamp_ms(now)
        .with_expiry_timestamp_ms(expires_at)
        .with_max_timestamp_ms(max_at)
        .with_hmac(hmacs::hmac(secret, &id).to_vec().into())
        .with_token_id(text(&id));
    let reply = Reply::CreateDelegationToken(reply);
    Ok(Decision::atomic(records, reply))
}

/// The requested time (0 or less for the default), limited by the configured one.
fn shorter(max_ms: i64, requested_ms: i64) -> i64 {
    match requested_ms > 0 {
        true => max_ms.min(requested_ms),
        false => max_ms,
    }
}

/// Finds the token with this HMAC.
///
/// # Errors
/// The error code and the expiry timestamp of the response, which is -1 or 0 as in [`create`].
fn find<'a>(
    view: &View<'a>,
    soft: &mut SoftState,
    context: &Context,
    hmac: &[u8],
) -> Result<(String, &'a DelegationToken), (ErrorCode, i64)> {
    if !is_request_allowed(context) {
        return Err((ErrorCode::DelegationTokenRequestNotAllowed, -1));
    }
    let secret = enabled(view).map_err(|code| (code, 0))?;
    let tokens = view.image.tokens();
    let found = soft.tokens.hmacs.find(secret, tokens, hmac);
    found.ok_or((ErrorCode::DelegationTokenNotFound, 0))
}

/// Handles RenewDelegationToken.
pub(in crate::controller) fn renew(
    view: &View<'_>,
    soft: &mut SoftState,
    context: &Context,
    request: &m::RenewDelegationTokenRequest,
) -> Decision {
    let reply = |code: ErrorCode, expires_at: i64| {
        Reply::RenewDelegationToken(
            m::RenewDelegationTokenResponse::default()
                .with_error_code(code.code())
                .with_expiry_timestamp_ms(expires_at),
        )
    };
    let (id, token) = match find(view, soft, context, &request.hmac) {
        Ok(found) => found,
        Err((code, expires_at)) => return Decision::only(reply(code, expires_at)),
    };
    if is_expired(token, view.now.wall) {
        return Decision::only(reply(ErrorCode::DelegationTokenExpired, 0));
    }
    if !may_renew(token, &context.principal) {
        return Decision::only(reply(ErrorCode::DelegationTokenOwnerMismatch, 0));
    }
    let period = shorter(view.settings.tokens.expiry_time_ms, request.renew_period_ms);
    let expires_at = token.max_at.0.min(view.now.wall.0.saturating_add(period));
    let records = vec![record_of(&id, token, expires_at)];
    Decision::atomic(records, reply(ErrorCode::None, expires_at))
}

/// Handles ExpireDelegationToken: changes the expiry time, or deletes the token.
pub(in crate::controller) fn expire(
    view: &View<'_>,
    soft: &mut SoftState,
    context: &Context,
    request: &m::ExpireDelegationTokenRequest,
) -> Decision {
    let reply = |code: ErrorCode, expires_at: i64| {
        Reply::ExpireDelegationToken(
            m::ExpireDelegationTokenResponse::default()
                .with_error_code(code.code())
                .with_expiry_timestamp_ms(expires_at),
        )
    };
    let (id, token) = match find(view, soft, context, &request.hmac) {
        Ok(found) => found,
        Err((code, expires_at)) => return Decision::only(reply(code, expires_at)),
    };
    if !may_renew(token, &context.principal) {
        return Decision::only(reply(ErrorCode::DelegationTokenOwnerMismatch, 0));
    }
    let now = view.now.wall;
    if request.expiry_time_period_ms < 0 {
        return Decision::atomic(vec![removal_of(&id)], reply(ErrorCode::None, now.0));
    }
    if is_expired(token, now) {
        return Decision::only(reply(ErrorCode::DelegationTokenExpired, 0));
    }
    let requested = now.0.saturating_add(request.expiry_time_period_ms);
    let expires_at = token.max_at.0.min(requested);
    let records = vec![record_of(&id, token, expires_at)];
    Decision::atomic(records, reply(ErrorCode::None, expires_at))
}

/// Runs one step of the check: removes some of the expired tokens and sets the time of the next
/// step.
pub(in crate::controller) fn remove_expired(
    view: &View<'_>,
    soft: &mut SoftState,
) -> Vec<VersionedRecord> {
    let after = soft.tokens.after.take();
    let start = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    let mut records = Vec::new();
    let rest = view.image.tokens().range(start);
    for (count, (id, token)) in (1..).zip(rest) {
        if is_expired(token, view.now.wall) {
            tracing::info!("Removing expired delegation token {id} of {}", token.owner);
            records.push(removal_of(id));
        }
        if records.len() == REMOVALS_MAX || count == CHECKS_MAX {
            // The check stays due and continues after this token.
            soft.tokens.after = Some(id.clone());
            return records;
        }
    }
    let interval = view.settings.tokens.check_interval_ms;
    soft.tokens.due = view.now.instant.plus_ms(interval);
    records
}
