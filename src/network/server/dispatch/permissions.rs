//! Authorization before a request is executed, by the committed access control entries. Java's
//! controllers check it first, whether they lead or not.

use std::sync::{Arc, Once};

use kraftd_core::controller::security::authorize::{
    self, Audit, AuthorizerRules, Operation, Resource,
};
use kraftd_core::types::{ApiError, ErrorCode};

use crate::server::core::PublishedState;
use crate::wire::api_table::{Api, Permission};
use crate::wire::call::RequestMeta;

/// Checks the permission on the cluster that `api` needs.
///
/// # Errors
/// `CLUSTER_AUTHORIZATION_FAILED` if the ACLs deny the request. While the ACLs are not current, the
/// error is `UNKNOWN_SERVER_ERROR` instead: peers retry after that, but Java's voters exit after an
/// authorization failure.
pub(crate) fn check(
    api: &Api,
    meta: &RequestMeta<'_>,
    published: impl FnOnce() -> Arc<PublishedState>,
) -> Result<(), ApiError> {
    let Some(rules) = meta.settings.authorizer.as_ref() else {
        return Ok(());
    };
    if api.permission == Permission::None {
        return Ok(());
    }

    let published = published();
    if !published.is_current && !rules.is_super_user(&meta.context.principal) {
        if forms_quorum(api.key) && is_allowed_in_quorum(meta, rules, &published) {
            return Ok(());
        }
        return Err(ErrorCode::UnknownServerError.into());
    }

    match api.permission {
        Permission::Cluster(operation) => check_cluster(operation, meta, &published),
        Permission::PerResource | Permission::None => Ok(()),
    }
}

/// Whether a quorum needs the API to elect a leader and to find its high watermark: Fetch, Vote,
/// BeginQuorumEpoch, EndQuorumEpoch and FetchSnapshot.
const fn forms_quorum(key: i16) -> bool {
    matches!(key, 1 | 52 | 53 | 54 | 59)
}

/// Whether this node's own log lets the principal take part in the quorum. Java allows only super
/// users before there is a leader, so a quorum whose controllers are not super users never elects
/// one again after all of them were stopped.
fn is_allowed_in_quorum(
    meta: &RequestMeta<'_>,
    rules: &AuthorizerRules,
    published: &PublishedState,
) -> bool {
    let cluster_action = (Operation::ClusterAction, Resource::Cluster);
    let acls = published.quorum_auth_image().acls();
    let requester = meta.requester();
    // A denial is not final, so it is not in the audit log.
    let audit = Audit::AllowedOnly;
    let is_allowed = authorize::allows(Some(rules), acls, requester, cluster_action, audit);

    if !is_allowed {
        static LOGGED: Once = Once::new();
        LOGGED.call_once(|| {
            tracing::warn!(
                "{} of {} is rejected until this node has the quorum's committed metadata: neither \
                 super.users nor the ACLs in the local log allow the request. If no leader is \
                 elected, add the controllers' principal to super.users",
                requester.api_name,
                requester.principal
            );
        });
    }
    is_allowed
}

/// Checks the permission for an operation on the cluster.
///
/// # Errors
/// `CLUSTER_AUTHORIZATION_FAILED`.
pub(crate) fn check_cluster(
    operation: Operation,
    meta: &RequestMeta<'_>,
    published: &PublishedState,
) -> Result<(), ApiError> {
    let action = (operation, Resource::Cluster);
    if allows(action, meta, published, Audit::AllowedAndDenied) {
        return Ok(());
    }

    super::refused::denied(&meta.context, operation, "the cluster");
    let code = ErrorCode::ClusterAuthorizationFailed;
    // AlterClientQuotas, DescribeQuorum, ControllerRegistration, AddRaftVoter and RemoveRaftVoter
    // respond with Kafka's general message for the code.
    if matches!(meta.key, 49 | 55 | 70 | 80 | 81) {
        return Err(authorize::authorization_error(code));
    }

    let request = meta.context.api_name;
    let operation = authorize::operation_name(operation.code());
    let message = format!("Request {request} needs {operation} permission.");
    Err(ApiError::new(code, message))
}

/// Whether the committed entries allow an operation on a resource.
pub(crate) fn allows(
    operation: (Operation, Resource<'_>),
    meta: &RequestMeta<'_>,
    published: &PublishedState,
    audit: Audit,
) -> bool {
    let rules = meta.settings.authorizer.as_ref();
    let acls = published.image.acls();
    authorize::allows(rules, acls, meta.requester(), operation, audit)
}

#[cfg(test)]
mod tests {
    use kraftd_core::controller::{Context, Settings};
    use kraftd_core::image::Image;
    use kraftd_core::records::{AccessControlEntryRecord, Record};
    use kraftd_core::types::{Offset, Principal, SecurityProtocol};

    use super::*;
    use crate::wire::api_table;
    use crate::wire::frame::API_VERSIONS_KEY;

    /// Entries that let a user take part in the quorum.
    fn allowing(user: &str) -> Image {
        let mut image = Image::empty();
        let entry = AccessControlEntryRecord {
            resource_type: 4,
            resource_name: authorize::CLUSTER_RESOURCE_NAME.to_owned(),
            pattern_type: 3,
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation: Operation::ClusterAction.code(),
            permission_type: 3,
            ..AccessControlEntryRecord::default()
        };
        image.replay(&Record::from(entry), Offset(1)).unwrap();
        image
    }

    fn checked(key: i16, user: &str, published: &PublishedState) -> Result<(), ErrorCode> {
        let api = api_table::find(key).unwrap();
        let settings = Settings {
            authorizer: Some(AuthorizerRules {
                super_users: ["User:admin".to_owned()].into(),
                ..AuthorizerRules::default()
            }),
            ..Settings::default()
        };
        let meta = RequestMeta {
            settings: &settings,
            key,
            version: api.max,
            listener: Arc::from("CONTROLLER"),
            context: Context {
                principal: Principal {
                    name: user.to_owned(),
                    ..Principal::default()
                },
                client_address: Some([127, 0, 0, 1].into()),
                client_id: String::new(),
                listener: "CONTROLLER".to_owned(),
                protocol: SecurityProtocol::SaslSsl,
                forwarded: false,
                api_name: api.name,
            },
        };
        let published = || Arc::new(published.clone());
        check(api, &meta, published).map_err(|error| error.code)
    }

    /// The APIs without which no leader is found.
    const QUORUM: [i16; 5] = [1, 52, 53, 54, 59];

    #[test]
    fn super_user_allowed_and_others_retry_until_entries_are_current() {
        let mut published = PublishedState::empty();
        published.image = allowing("late");
        published.end = Offset(9);
        published.local_log_image = Some(allowing("ctl"));
        let retry = Err(ErrorCode::UnknownServerError);
        for key in QUORUM {
            assert_eq!(checked(key, "admin", &published), Ok(()));
            assert_eq!(checked(key, "ctl", &published), Ok(()));
            assert_eq!(checked(key, "late", &published), retry);
        }
        // BrokerHeartbeat and DescribeQuorum.
        for key in [63, 55] {
            assert_eq!(checked(key, "admin", &published), Ok(()));
            assert_eq!(checked(key, "ctl", &published), retry);
        }
        assert_eq!(checked(API_VERSIONS_KEY, "late", &published), Ok(()));
    }

    #[test]
    fn committed_entries_alone_decide_once_they_are_current() {
        let mut published = PublishedState::empty();
        published.image = allowing("late");
        published.is_current = true;
        for key in QUORUM {
            assert_eq!(checked(key, "admin", &published), Ok(()));
            assert_eq!(checked(key, "late", &published), Ok(()));
            let denied = Err(ErrorCode::ClusterAuthorizationFailed);
            assert_eq!(checked(key, "ctl", &published), denied);
        }
    }
}
