//! AlterUserScramCredentials and DescribeUserScramCredentials (KIP-554, KIP-900).

use indexmap::IndexMap;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    alter_user_scram_credentials_response as alter_response,
};

use crate::controller::response_size::{self, ResponseSize};
use crate::controller::{
    Decision, Reply, View, check_batch_item_limit, check_record_limit, error_fields, levels, text,
    unique_items,
};
use crate::image::{Image, ScramKey};
use crate::records::{
    Record, RemoveUserScramCredentialRecord, UserScramCredentialRecord, VersionedRecord,
};
use crate::types::{ApiError, ErrorCode, ScramMechanism};

/// Handles AlterUserScramCredentials v0. Each user succeeds or fails on its own and may occur only
/// once in a request, whatever the mechanism.
///
/// # Errors
/// `POLICY_VIOLATION` if the request is too large.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    request: &AlterUserScramCredentialsRequest,
) -> Result<Decision, ApiError> {
    check_batch_item_limit(request.deletions.len() + request.upsertions.len())?;
    let is_scram_supported = levels::metadata_version(view.image).supports_scram();

    // Deletions are checked before upsertions.
    let mut changes_by_user: IndexMap<&str, Result<CredentialChange<'_>, ApiError>> =
        IndexMap::new();
    let deletions = request.deletions.iter();
    let deletions = deletions.map(|deletion| (deletion.name.as_str(), deletion.mechanism, None));
    let upsertions = request.upsertions.iter();
    let upsertions = upsertions.map(|upsertion| {
        (
            upsertion.name.as_str(),
            upsertion.mechanism,
            Some(upsertion),
        )
    });
    for (name, mechanism, upsertion) in deletions.chain(upsertions) {
        let change = match changes_by_user.get(name) {
            // This user already has an error. Keep it, because only the first error is reported.
            Some(Err(_)) => continue,
            Some(Ok(_)) => Err(ApiError::new(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )),
            None => check_user(name, mechanism, is_scram_supported).and_then(|mechanism| {
                let change = CredentialChange {
                    mechanism,
                    upsertion,
                };
                change.check(view.image, name).map(|()| change)
            }),
        };
        changes_by_user.insert(name, change);
    }

    let mut records = Vec::new();
    let mut results = Vec::with_capacity(changes_by_user.len());
    for (name, change) in changes_by_user {
        let error = match change.and_then(|change| change.record(name)) {
            Ok(record) => {
                records.push(record);
                None
            }
            Err(error) => Some(error),
        };
        let (code, message) = error_fields(error);
        results.push(
            alter_response::AlterUserScramCredentialsResult::default()
                .with_user(text(name))
                .with_error_code(code)
                .with_error_message(message),
        );
    }

    check_record_limit(&records)?;
    let reply = AlterUserScramCredentialsResponse::default().with_results(results);
    let reply = Reply::AlterUserScramCredentials(reply);
    Ok(Decision::atomic(records, reply))
}

/// Checks the user's name and the mechanism, and returns the mechanism.
fn check_user(
    name: &str,
    mechanism: i8,
    is_scram_supported: bool,
) -> Result<ScramMechanism, ApiError> {
    if !is_scram_supported {
        let message = "The current metadata.version does not support SCRAM";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    if name.is_empty() {
        let message = "Username must not be empty";
        return Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
    }
    let message = "Unknown SCRAM mechanism";
    ScramMechanism::of(mechanism)
        .ok_or_else(|| ApiError::new(ErrorCode::UnsupportedSaslMechanism, message))
}

/// A change of one SCRAM credential: its new value, or its deletion if there is no upsertion.
struct CredentialChange<'a> {
    mechanism: ScramMechanism,
    upsertion: Option<&'a ScramCredentialUpsertion>,
}

impl CredentialChange<'_> {
    fn check(&self, image: &Image, name: &str) -> Result<(), ApiError> {
        let key: ScramKey = (name.to_owned(), self.mechanism.id());
        let (code, message) = match self.upsertion {
            None if !image.scram().contains_key(&key) => (
                ErrorCode::ResourceNotFound,
                "Attempt to delete a user credential that does not exist",
            ),
            Some(upsertion) if upsertion.iterations < ScramMechanism::ITERATIONS_MIN => {
                (ErrorCode::UnacceptableCredential, "Too few iterations")
            }
            Some(upsertion) if upsertion.iterations > ScramMechanism::ITERATIONS_MAX => {
                (ErrorCode::UnacceptableCredential, "Too many iterations")
            }
            _ => return Ok(()),
        };
        Err(ApiError::new(code, message))
    }

    fn record(&self, name: &str) -> Result<VersionedRecord, ApiError> {
        let name = name.to_owned();
        let mechanism = self.mechanism.id();
        let Some(upsertion) = self.upsertion else {
            let record = RemoveUserScramCredentialRecord {
                name,
                mechanism,
                ..RemoveUserScramCredentialRecord::default()
            };
            return Ok(Record::RemoveUserScramCredential(record).at(0));
        };

        if upsertion.salted_password.is_empty() {
            // The Java controller fails here with UNKNOWN_SERVER_ERROR, which does not name the
            // cause.
            let message = "The salted password must not be empty";
            return Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
        }

        let keys = self.mechanism.keys(&upsertion.salted_password);
        let record = UserScramCredentialRecord {
            name,
            mechanism,
            salt: upsertion.salt.clone(),
            stored_key: keys.stored.into(),
            server_key: keys.server.into(),
            iterations: upsertion.iterations,
            ..UserScramCredentialRecord::default()
        };
        Ok(Record::UserScramCredential(record).at(0))
    }
}

/// Handles DescribeUserScramCredentials v0, as a broker does: returns the mechanisms and iterations
/// of the requested users, or of all, but no secrets.
///
/// # Errors
/// `POLICY_VIOLATION` if the response is too large.
pub fn describe(
    image: &Image,
    request: &DescribeUserScramCredentialsRequest,
) -> Result<DescribeUserScramCredentialsResponse, ApiError> {
    let requested_users = request.users.as_deref().unwrap_or_default();
    // Maps each user name to `Some(())`, or to `None` if the request names the user twice.
    let mut users = unique_items(requested_users.iter().map(|user| (user.name.as_str(), ())));
    if requested_users.is_empty() {
        users.extend(image.scram().keys().map(|(name, _)| (&**name, Some(()))));
    }

    let mut size = ResponseSize::default();
    let mut results = Vec::new();
    for (name, if_named_once) in users {
        size.add(response_size::item_size([name]))?;
        let mut result = DescribeUserScramCredentialsResult::default().with_user(text(name));
        let credential_infos =
            Vec::from_iter(image.scram_of(name).map(|(mechanism, credential)| {
                CredentialInfo::default()
                    .with_mechanism(mechanism)
                    .with_iterations(credential.iterations)
            }));

        let user_error = |code, message: &str| ApiError::new(code, format!("{message}: {name}"));
        let error = if if_named_once.is_none() {
            Some(user_error(
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request",
            ))
        } else if credential_infos.is_empty() {
            Some(user_error(
                ErrorCode::ResourceNotFound,
                "Attempt to describe a user credential that does not exist",
            ))
        } else {
            result.credential_infos = credential_infos;
            None
        };
        let (code, message) = error_fields(error);
        results.push(result.with_error_code(code).with_error_message(message));
    }
    Ok(DescribeUserScramCredentialsResponse::default()
        .with_error_message(None)
        .with_results(results))
}
