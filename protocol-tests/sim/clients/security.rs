//! Valid requests that add and remove ACLs, SCRAM credentials, tokens and controllers, so that
//! their records occur often.

use bytes::Bytes;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    self as km, UnregisterControllerRequest, alter_user_scram_credentials_request as scram,
    controller_registration_request::Feature,
};
use kraftd_core::controller::{Request, Settings};
use kraftd_core::types::SplitMix;

use super::admin::text;
use crate::chance::pick;

/// Names of groups: the clients of the simulation need no permission for them.
const GROUPS: [&str; 4] = ["g", "group", "other", "*"];
const GROUP: i8 = 3;
const USERS: [&str; 2] = ["User:alice", "User:bob"];

/// A controller without a process.
const CONTROLLER: i32 = 30;

/// A request with its version.
pub(super) fn draw(rng: &mut SplitMix, settings: &Settings) -> (i16, Request) {
    let (user, mechanism) = (text(pick(rng, &USERS)), pick(rng, &[1, 2]));
    let credentials = km::AlterUserScramCredentialsRequest::default();
    match rng.below(12) {
        0..3 => {
            let request = km::CreateAclsRequest::default();
            (
                3,
                Request::CreateAcls(request.with_creations(vec![acl(rng), acl(rng)])),
            )
        }
        3 | 4 => {
            let filter = DeleteAclsFilter::default()
                .with_resource_type_filter(pick(rng, &[1, GROUP]))
                .with_resource_name_filter(pick(rng, &[None, Some("g"), Some("group")]).map(text))
                .with_pattern_type_filter(pick(rng, &[1, 2, 2, 3, 4]))
                .with_principal_filter((rng.below(2) == 0).then_some(user))
                .with_host_filter(pick(rng, &[None, None, Some("*")]).map(text))
                .with_operation(pick(rng, &[1, 1, 3]))
                .with_permission_type(pick(rng, &[1, 1, 3]));
            let request = km::DeleteAclsRequest::default().with_filters(vec![filter]);
            (3, Request::DeleteAcls(request))
        }
        5 | 6 => {
            let upsertion = scram::ScramCredentialUpsertion::default()
                .with_name(user)
                .with_mechanism(mechanism)
                .with_iterations(pick(rng, &[4_095, 4_096, 8_192, 16_384, 16_385]))
                .with_salt(Bytes::from(vec![rng.below(256) as u8]))
                .with_salted_password(Bytes::from_static(b"password"));
            let request = credentials.with_upsertions(vec![upsertion]);
            (0, Request::AlterUserScramCredentials(request))
        }
        7 | 8 => {
            let deletion = scram::ScramCredentialDeletion::default().with_name(user);
            let request = credentials.with_deletions(vec![deletion.with_mechanism(mechanism)]);
            (0, Request::AlterUserScramCredentials(request))
        }
        9 => {
            let request = km::CreateDelegationTokenRequest::default()
                .with_owner_principal_name(None)
                .with_max_lifetime_ms(pick(rng, &[300, 3_000, -1]));
            (3, Request::CreateDelegationToken(request))
        }
        10 => {
            let features = settings.supported_features.iter().map(|(name, range)| {
                let feature = Feature::default().with_name(text(name));
                let feature = feature.with_min_supported_version(range.0);
                feature.with_max_supported_version(range.1)
            });
            let request = km::ControllerRegistrationRequest::default()
                .with_controller_id(CONTROLLER)
                .with_features(features.collect());
            (0, Request::ControllerRegistration(request))
        }
        _ => {
            let request = UnregisterControllerRequest::default().with_controller_id(CONTROLLER);
            (0, Request::UnregisterController(request))
        }
    }
}

fn acl(rng: &mut SplitMix) -> AclCreation {
    AclCreation::default()
        .with_resource_type(GROUP)
        .with_resource_name(text(pick(rng, &GROUPS)))
        .with_resource_pattern_type(pick(rng, &[3, 4]))
        .with_principal(text(pick(rng, &USERS)))
        .with_host(text(pick(rng, &["*", "*", "10.0.0.1"])))
        .with_operation(pick(rng, &[3, 8]))
        .with_permission_type(pick(rng, &[2, 3]))
}
