//! DescribeDelegationToken, which every controller answers from the published image. The Java
//! controller advertises this API but has no handler for it, so kraftd answers as a Kafka broker
//! does.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use kafka_protocol::protocol::StrBytes;

use super::{hmacs, is_principal, is_request_allowed};
use crate::controller::response_size::{self, ResponseSize};
use crate::controller::security::authorize::{Operation, Resource};
use crate::controller::{Context, Settings, text};
use crate::image::{DelegationToken, Image};
use crate::types::{ApiError, ErrorCode, Principal};

/// Returns the tokens of the requested owners that the principal may see. A principal may see a
/// token if it is the token's requester, owner or renewer, or if `allows` finds a permission in the
/// ACLs.
///
/// # Errors
/// `POLICY_VIOLATION` if the response is too large.
pub fn describe(
    image: &Image,
    settings: &Settings,
    version: i16,
    context: &Context,
    request: &DescribeDelegationTokenRequest,
    allows: impl Fn(Operation, Resource<'_>) -> bool,
) -> Result<DescribeDelegationTokenResponse, ApiError> {
    let error_response = |code: ErrorCode| {
        Ok(DescribeDelegationTokenResponse::default().with_error_code(code.code()))
    };
    if !is_request_allowed(context) {
        return error_response(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let Some(secret) = &settings.tokens.secret else {
        return error_response(ErrorCode::DelegationTokenAuthDisabled);
    };

    // As on a broker, a token also matches a requested owner that is only its requester or a
    // renewer.
    let owners = request.owners.as_ref();
    let owners: Option<BTreeSet<(&str, &str)>> =
        owners.map(|owners| owners.iter().map(type_and_name).collect());
    let is_visible = |id: &str, token: &DelegationToken| {
        let is_requested = |owners: &BTreeSet<(&str, &str)>| {
            let mut principals = [&token.requester, &token.owner]
                .into_iter()
                .chain(&token.renewers);
            principals.any(|text| {
                text.split_once(':')
                    .is_some_and(|principal| owners.contains(&principal))
            })
        };
        if !owners.as_ref().is_none_or(is_requested) {
            return false;
        }
        is_party_to(token, &context.principal)
            || allows(Operation::Describe, Resource::DelegationToken(id))
            || allows(Operation::DescribeTokens, Resource::User(&token.owner))
    };

    let tokens = image.tokens().iter();
    let mut size = ResponseSize::default();
    let tokens = tokens
        .filter(|(id, token)| is_visible(id, token))
        .map(|(id, token)| {
            let names = [id.as_str(), &token.owner, &token.requester];
            let renewer_sizes = token
                .renewers
                .iter()
                .map(|name| response_size::item_size([name.as_str()]));
            size.add(response_size::item_size(names) + renewer_sizes.sum::<usize>())?;
            let hmac = hmacs::hmac(secret, id).to_vec();
            Ok(describe_token(version, id, token, hmac))
        });
    let tokens = tokens.collect::<Result<_, ApiError>>()?;
    Ok(DescribeDelegationTokenResponse::default().with_tokens(tokens))
}

fn type_and_name(owner: &DescribeDelegationTokenOwner) -> (&str, &str) {
    (&owner.principal_type, &owner.principal_name)
}

/// Whether the principal is the requester, the owner or a renewer of the token.
fn is_party_to(token: &DelegationToken, principal: &Principal) -> bool {
    is_principal(&token.requester, principal) || super::may_renew(token, principal)
}

fn describe_token(
    version: i16,
    id: &str,
    token: &DelegationToken,
    hmac: Vec<u8>,
) -> DescribedDelegationToken {
    let (kind, name) = split_principal(&token.owner);
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = split_principal(renewer);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(kind)
            .with_principal_name(name)
    });

    let mut described_token = DescribedDelegationToken::default()
        .with_principal_type(kind)
        .with_principal_name(name)
        .with_issue_timestamp(token.issued_at.0)
        .with_expiry_timestamp(token.expires_at.0)
        .with_max_timestamp(token.max_expires_at.0)
        .with_token_id(text(id))
        .with_hmac(Bytes::from(hmac))
        .with_renewers(renewers.collect());

    if version >= 3 {
        let (kind, name) = split_principal(&token.requester);
        described_token.token_requester_principal_type = kind;
        described_token.token_requester_principal_name = name;
    }
    described_token
}

/// Splits a principal of the form `Type:name` into its type and its name.
fn split_principal(principal: &str) -> (StrBytes, StrBytes) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (text(kind), text(name))
}
