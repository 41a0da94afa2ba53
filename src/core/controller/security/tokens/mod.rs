//! Delegation tokens (KIP-48, KIP-900): CreateDelegationToken, RenewDelegationToken,
//! ExpireDelegationToken, and the removal of expired tokens.
//!
//! The HMAC of a token is its password, and requests identify the token by it. The HMAC is computed
//! from the secret key that all nodes share, and is neither stored nor logged.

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

/// The maximum number of expired tokens that one call of [`remove_expired`] removes.
const REMOVALS_PER_CALL_MAX: usize = 1_000;
/// The maximum number of tokens that one call of [`remove_expired`] checks for expiry.
const EXPIRY_CHECKS_PER_CALL_MAX: usize = 10_000;
/// The only principal type that the renewers of a token may have.
const USER_PRINCIPAL_TYPE: &str = "User";

/// Whether the client may send delegation token requests, by the Java controller's rule. The client
/// must be authenticated; for a forwarded request, the broker has checked that. It must not have
/// authenticated with a token, because it could then extend its access forever.
fn is_request_allowed(context: &Context) -> bool {
    let is_authenticated = match context.protocol {
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => !context.principal.is_anonymous(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
    };
    (context.forwarded || is_authenticated) && !context.principal.token_authenticated
}

/// The secret key, or the error code if tokens are disabled.
fn secret_if_enabled<'a>(view: &View<'a>) -> Result<&'a TokenSecret, ErrorCode> {
    let Some(secret) = &view.settings.tokens.secret else {
        return Err(ErrorCode::DelegationTokenAuthDisabled);
    };
    if !metadata_version(view.image).supports_delegation_tokens() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(secret)
}

/// Whether `principal_text` (`Type:name`) is this principal.
fn is_principal(principal_text: &str, principal: &Principal) -> bool {
    principal_text.split_once(':') == Some((&principal.kind, &principal.name))
}

fn may_renew(token: &DelegationToken, principal: &Principal) -> bool {
    is_principal(&token.owner, principal)
        || token
            .renewers
            .iter()
            .any(|renewer| is_principal(renewer, principal))
}

fn is_expired(token: &DelegationToken, now: Timestamp) -> bool {
    token.max_expires_at < now || token.expires_at < now
}

fn token_record(id: &str, token: &DelegationToken, expires_at: i64) -> VersionedRecord {
    let record = DelegationTokenRecord {
        expiration_timestamp: expires_at,
        ..token.record(id)
    };
    Record::DelegationToken(record).at(0)
}

fn removal_record(id: &str) -> VersionedRecord {
    let record = RemoveDelegationTokenRecord {
        token_id: id.to_owned(),
        ..RemoveDelegationTokenRecord::default()
    };
    Record::RemoveDelegationToken(record).at(0)
}

/// Builds a CreateDelegationToken response without a token. Its timestamps are -1, as when Kafka's
/// API layer rejects the request.
fn create_response(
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

/// The response to a CreateDelegationToken request that was rejected before the controller
/// processed it.
#[must_use]
pub fn create_error_response(version: i16, code: ErrorCode) -> m::CreateDelegationTokenResponse {
    let anonymous = Principal::default();
    create_response(version, &anonymous, &anonymous, code)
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
    let reply_only = |reply| Ok(Decision::reply_only(Reply::CreateDelegationToken(reply)));
    let api_layer_rejection = |code| reply_only(create_response(version, &owner, requester, code));

    if !is_request_allowed(context) {
        return api_layer_rejection(ErrorCode::DelegationTokenRequestNotAllowed);
    }

    // A token for another principal needs the permission CREATE_TOKENS on that user.
    let is_for_requester = (&owner.kind, &owner.name) == (&requester.kind, &requester.name);
    let owner_name = owner.to_string();
    if !is_for_requester
        && !view.allows(
            context,
            Operation::CreateTokens,
            Resource::User(&owner_name),
        )
    {
        return api_layer_rejection(ErrorCode::DelegationTokenAuthorizationFailed);
    }

    // Kafka's error responses have -1 as their timestamps if its API layer rejects the request, as
    // in the checks above. They have 0 if its controller rejects the request, as in the checks
    // below.
    let controller_rejection = |code| {
        reply_only(
            create_response(version, &owner, requester, code)
                .with_issue_timestamp_ms(0)
                .with_expiry_timestamp_ms(0)
                .with_max_timestamp_ms(0),
        )
    };
    let secret = match secret_if_enabled(view) {
        Ok(secret) => secret,
        Err(code) => return controller_rejection(code),
    };
    let renewers = &request.renewers;
    if renewers
        .iter()
        .any(|renewer| &*renewer.principal_type != USER_PRINCIPAL_TYPE)
    {
        return controller_rejection(ErrorCode::InvalidPrincipalType);
    }

    let now = view.now.wall.0;
    let settings = &view.settings.tokens;
    let max_expires_at = now.saturating_add(capped_period_ms(
        settings.max_lifetime_ms,
        request.max_lifetime_ms,
    ));
    let expires_at = max_expires_at.min(now.saturating_add(settings.expiry_time_ms));
    let id = ids::base64url(soft.rng.uuid());
    let token = DelegationToken {
        owner: owner.to_string(),
        requester: requester.to_string(),
        renewers: renewers
            .iter()
            .map(|renewer| format!("{USER_PRINCIPAL_TYPE}:{}", renewer.principal_name.as_str()))
            .collect(),
        issued_at: view.now.wall,
        max_expires_at: Timestamp(max_expires_at),
        expires_at: Timestamp(expires_at),
    };

    let records = vec![token_record(&id, &token, expires_at)];
    let reply = create_response(version, &owner, requester, ErrorCode::None)
        .with_issue_timestamp_ms(now)
        .with_expiry_timestamp_ms(expires_at)
        .with_max_timestamp_ms(max_expires_at)
        .with_hmac(hmacs::hmac(secret, &id).to_vec().into())
        .with_token_id(text(&id));
    let reply = Reply::CreateDelegationToken(reply);
    Ok(Decision::atomic(records, reply))
}

/// The requested period, capped at the configured maximum. A request for 0 or less gets the
/// maximum.
fn capped_period_ms(max_ms: i64, requested_ms: i64) -> i64 {
    if requested_ms > 0 {
        max_ms.min(requested_ms)
    } else {
        max_ms
    }
}

/// Finds the token with this HMAC.
///
/// # Errors
/// The error code and the expiry timestamp for the response. As in Kafka, the timestamp is -1 if
/// the client may not send token requests, and 0 for other errors.
fn find_token<'a>(
    view: &View<'a>,
    soft: &mut SoftState,
    context: &Context,
    hmac: &[u8],
) -> Result<(String, &'a DelegationToken), (ErrorCode, i64)> {
    if !is_request_allowed(context) {
        return Err((ErrorCode::DelegationTokenRequestNotAllowed, -1));
    }
    let secret = secret_if_enabled(view).map_err(|code| (code, 0))?;
    let tokens = view.image.tokens();
    let token = soft.tokens.hmacs.find(secret, tokens, hmac);
    token.ok_or((ErrorCode::DelegationTokenNotFound, 0))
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

    let (id, token) = match find_token(view, soft, context, &request.hmac) {
        Ok(id_and_token) => id_and_token,
        Err((code, expires_at)) => return Decision::reply_only(reply(code, expires_at)),
    };
    if is_expired(token, view.now.wall) {
        return Decision::reply_only(reply(ErrorCode::DelegationTokenExpired, 0));
    }
    if !may_renew(token, &context.principal) {
        return Decision::reply_only(reply(ErrorCode::DelegationTokenOwnerMismatch, 0));
    }

    let period_ms = capped_period_ms(view.settings.tokens.expiry_time_ms, request.renew_period_ms);
    let expires_at = token
        .max_expires_at
        .0
        .min(view.now.wall.0.saturating_add(period_ms));
    let records = vec![token_record(&id, token, expires_at)];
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

    let (id, token) = match find_token(view, soft, context, &request.hmac) {
        Ok(id_and_token) => id_and_token,
        Err((code, expires_at)) => return Decision::reply_only(reply(code, expires_at)),
    };
    if !may_renew(token, &context.principal) {
        return Decision::reply_only(reply(ErrorCode::DelegationTokenOwnerMismatch, 0));
    }

    // A negative period deletes the token at once, even if it has already expired.
    let now = view.now.wall;
    if request.expiry_time_period_ms < 0 {
        return Decision::atomic(vec![removal_record(&id)], reply(ErrorCode::None, now.0));
    }
    if is_expired(token, now) {
        return Decision::reply_only(reply(ErrorCode::DelegationTokenExpired, 0));
    }
    let requested_expires_at = now.0.saturating_add(request.expiry_time_period_ms);
    let expires_at = token.max_expires_at.0.min(requested_expires_at);
    let records = vec![token_record(&id, token, expires_at)];
    Decision::atomic(records, reply(ErrorCode::None, expires_at))
}

/// Runs the periodic check for expired tokens on a limited number of tokens, and returns the
/// records that remove the expired tokens. After the last token, it schedules the next check.
pub(in crate::controller) fn remove_expired(
    view: &View<'_>,
    soft: &mut SoftState,
) -> Vec<VersionedRecord> {
    let last_checked_id = soft.tokens.last_checked_token_id.take();
    let start_bound = last_checked_id
        .as_deref()
        .map_or(Bound::Unbounded, Bound::Excluded);
    let mut records = Vec::new();
    let unchecked_tokens = view.image.tokens().range(start_bound);

    for (checked_count, (id, token)) in (1..).zip(unchecked_tokens) {
        if is_expired(token, view.now.wall) {
            tracing::info!("Removing expired delegation token {id} of {}", token.owner);
            records.push(removal_record(id));
        }
        if records.len() == REMOVALS_PER_CALL_MAX || checked_count == EXPIRY_CHECKS_PER_CALL_MAX {
            // The time of the next check stays unchanged, so the check runs again at once and
            // continues after this token.
            soft.tokens.last_checked_token_id = Some(id.clone());
            return records;
        }
    }

    let interval_ms = view.settings.tokens.check_interval_ms;
    soft.tokens.next_expiry_check_at = view.now.instant.plus_ms(interval_ms);
    records
}
