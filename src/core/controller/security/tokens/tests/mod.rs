//! Responses about tokens, and the removal of expired ones.

use kafka_protocol::messages as m;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;

use super::*;
use crate::controller::tests::{World, reply};
use crate::controller::{Request, periodic};
use crate::types::{ErrorCode as Code, Instant};

/// In these tests the wall clock equals the monotonic one.
fn world() -> World {
    let mut world = World::at_level(33);
    world.settings.tokens.secret = TokenSecret::new("not-a-secret");
    log_in(&mut world, "alice");
    world
}

fn log_in(world: &mut World, name: &str) {
    world.context.forwarded = true;
    world.context.principal.name = name.into();
}

fn renewer(kind: &str, name: &str) -> CreatableRenewers {
    CreatableRenewers::default()
        .with_principal_type(text(kind))
        .with_principal_name(text(name))
}

fn request(lifetime_ms: i64, renewers: &[&str]) -> m::CreateDelegationTokenRequest {
    m::CreateDelegationTokenRequest::default()
        .with_owner_principal_type(None)
        .with_owner_principal_name(None)
        .with_max_lifetime_ms(lifetime_ms)
        .with_renewers(renewers.iter().map(|it| renewer("User", it)).collect())
}

fn create(
    world: &mut World,
    request: m::CreateDelegationTokenRequest,
) -> m::CreateDelegationTokenResponse {
    let request = Request::CreateDelegationToken(request);
    reply!(world.run(3, request).unwrap(), CreateDelegationToken)
}

fn renew(world: &mut World, hmac: &[u8], period: i64) -> (Code, i64) {
    let request = m::RenewDelegationTokenRequest::default()
        .with_hmac(hmac.to_vec().into())
        .with_renew_period_ms(period);
    let request = Request::RenewDelegationToken(request);
    let reply = reply!(world.run(2, request).unwrap(), RenewDelegationToken);
    (code(reply.error_code), reply.expiry_timestamp_ms)
}

fn expire(world: &mut World, hmac: &[u8], period: i64) -> (Code, i64) {
    let request = m::ExpireDelegationTokenRequest::default()
        .with_hmac(hmac.to_vec().into())
        .with_expiry_time_period_ms(period);
    let request = Request::ExpireDelegationToken(request);
    let reply = reply!(world.run(2, request).unwrap(), ExpireDelegationToken);
    (code(reply.error_code), reply.expiry_timestamp_ms)
}

fn code(code: i16) -> Code {
    Code::of(code)
}

const DAY: i64 = 86_400_000;

#[test]
fn token_is_renewed_and_expires() {
    let mut world = world();
    world.now_ms = 1_000;
    let created = create(&mut world, request(0, &["bob"]));
    assert_eq!(code(created.error_code), Code::None);
    assert_eq!(created.issue_timestamp_ms, 1_000);
    assert_eq!(created.expiry_timestamp_ms, 1_000 + DAY);
    assert_eq!(created.max_timestamp_ms, 1_000 + 7 * DAY);
    assert_eq!(created.hmac.len(), 64);
    let (kind, name) = (
        &*created.token_requester_principal_type,
        &*created.principal_name,
    );
    assert_eq!((kind, name), ("User", "alice"));
    let token = world.image.tokens().get(&*created.token_id).unwrap();
    assert_eq!(
        (&*token.owner, &*token.requester),
        ("User:alice", "User:alice")
    );
    assert_eq!(token.renewers, ["User:bob"]);

    log_in(&mut world, "bob");
    world.now_ms = 2_000;
    assert_eq!(
        renew(&mut world, &created.hmac, -1),
        (Code::None, 2_000 + DAY)
    );
    assert_eq!(renew(&mut world, &created.hmac, 5), (Code::None, 2_005));
    assert_eq!(
        renew(&mut world, &created.hmac, 9 * DAY),
        (Code::None, 2_000 + DAY)
    );
    log_in(&mut world, "carol");
    let rejected = (Code::DelegationTokenOwnerMismatch, 0);
    assert_eq!(renew(&mut world, &created.hmac, 5), rejected);
    assert_eq!(expire(&mut world, &created.hmac, -1), rejected);

    log_in(&mut world, "alice");
    world.now_ms = 3_000;
    assert_eq!(expire(&mut world, &created.hmac, 7), (Code::None, 3_007));
    world.now_ms = 3_008;
    let expired = (Code::DelegationTokenExpired, 0);
    assert_eq!(renew(&mut world, &created.hmac, 5), expired);
    assert_eq!(expire(&mut world, &created.hmac, 5), expired);
    assert_eq!(expire(&mut world, &created.hmac, -1), (Code::None, 3_008));
    assert!(world.image.tokens().is_empty());
    let not_found = (Code::DelegationTokenNotFound, 0);
    assert_eq!(expire(&mut world, &created.hmac, -1), not_found);
    assert_eq!(renew(&mut world, b"short", 1), not_found);
}

#[test]
fn token_can_have_another_owner_and_a_shorter_lifetime() {
    let mut world = world();
    let mut request = request(10, &[]);
    request.owner_principal_type = Some(text("User"));
    request.owner_principal_name = Some(text("dave"));
    let created = create(&mut world, request.clone());
    assert_eq!(
        (created.expiry_timestamp_ms, created.max_timestamp_ms),
        (10, 10)
    );
    let names = (
        &*created.principal_name,
        &*created.token_requester_principal_name,
    );
    assert_eq!(names, ("dave", "alice"));
    // The requester is not the owner.
    let rejected = (Code::DelegationTokenOwnerMismatch, 0);
    assert_eq!(renew(&mut world, &created.hmac, 5), rejected);
    request.owner_principal_type = None;
    let error = world
        .decide(3, Request::CreateDelegationToken(request))
        .unwrap_err();
    assert_eq!(error.code, Code::UnknownServerError);
}

#[test]
fn token_errors_have_the_java_order() {
    let mut world = world();
    let mut request = request(0, &[]);
    request.renewers = vec![renewer("User", "bob"), renewer("Group", "all")];
    let reply = create(&mut world, request.clone());
    let rejected = (code(reply.error_code), reply.issue_timestamp_ms);
    assert_eq!(rejected, (Code::InvalidPrincipalType, 0));

    world.feature("metadata.version", 13);
    assert_eq!(
        code(create(&mut world, request.clone()).error_code),
        Code::UnsupportedVersion
    );
    assert_eq!(
        renew(&mut world, &[0; 64], 1),
        (Code::UnsupportedVersion, 0)
    );

    world.settings.tokens.secret = TokenSecret::new("");
    let disabled = Code::DelegationTokenAuthDisabled;
    assert_eq!(
        code(create(&mut world, request.clone()).error_code),
        disabled
    );
    assert_eq!(renew(&mut world, &[0; 64], 1), (disabled, 0));
    assert_eq!(expire(&mut world, &[0; 64], 1), (disabled, 0));

    let not_allowed = Code::DelegationTokenRequestNotAllowed;
    for (forwarded, by_token) in [(false, false), (true, true)] {
        world.context.forwarded = forwarded;
        world.context.principal.token_authenticated = by_token;
        let reply = create(&mut world, request.clone());
        let rejected = (code(reply.error_code), reply.issue_timestamp_ms);
        assert_eq!(rejected, (not_allowed, -1));
        assert_eq!(renew(&mut world, &[0; 64], 1), (not_allowed, -1));
        assert_eq!(expire(&mut world, &[0; 64], 1), (not_allowed, -1));
    }
}

/// Java's `ControllerApis.allowTokenRequests` (4.4.0), for every listener that there can be.
#[test]
fn token_requests_need_an_authenticated_client() {
    use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
    let anonymous = Principal::default();
    let alice = Principal {
        name: "alice".into(),
        ..Principal::default()
    };
    for (protocol, direct_anonymous, direct_alice) in [
        (Plaintext, false, false),
        (Ssl, false, true),
        (SaslPlaintext, true, true),
        (SaslSsl, true, true),
    ] {
        for (principal, direct) in [(&anonymous, direct_anonymous), (&alice, direct_alice)] {
            let is_allowed = |forwarded, token_authenticated| {
                let mut principal = principal.clone();
                principal.token_authenticated = token_authenticated;
                is_request_allowed(&Context {
                    principal,
                    protocol,
                    forwarded,
                    ..Context::default()
                })
            };
            assert_eq!(is_allowed(false, false), direct, "{protocol:?} {principal}");
            assert!(is_allowed(true, false), "{protocol:?} {principal}");
            assert!(
                !is_allowed(true, true) && !is_allowed(false, true),
                "{protocol:?}"
            );
        }
    }
}

#[test]
fn tokens_of_many_owners_can_be_requested() {
    let mut world = world();
    for name in ["carol", "alice"] {
        log_in(&mut world, name);
        create(&mut world, request(0, &["bob"]));
    }
    let owner = |name: String| {
        DescribeDelegationTokenOwner::default()
            .with_principal_type(text("User"))
            .with_principal_name(text(&name))
    };
    let shown = |last: &str| {
        let many = (0..100_000).map(|number| format!("anonymous-{number}"));
        let owners = many.chain([last.to_owned()]).map(owner).collect();
        let request = m::DescribeDelegationTokenRequest::default().with_owners(Some(owners));
        let (settings, context) = (&world.settings, &world.context);
        let reply = describe(&world.image, settings, 3, context, &request, |_, _| true);
        reply.unwrap().tokens.len()
    };
    assert_eq!(["anonymous", "carol", "bob"].map(shown), [0, 1, 2]);
}

#[test]
fn too_large_description_of_tokens_is_rejected() {
    let mut world = world();
    let long = "n".repeat(30_000);
    let add = |world: &mut World, count: usize| {
        for _ in 0..count {
            create(world, request(0, &[&long]));
        }
        let request = m::DescribeDelegationTokenRequest::default().with_owners(None);
        let (settings, context) = (&world.settings, &world.context);
        describe(&world.image, settings, 3, context, &request, |_, _| true)
    };
    assert_eq!(add(&mut world, 1_100).unwrap().tokens.len(), 1_100);
    let rejected = add(&mut world, 20).unwrap_err();
    assert_eq!(rejected.code, Code::PolicyViolation);
}

#[test]
fn expired_tokens_are_removed_in_steps() {
    let mut world = world();
    world.settings.idle_interval_ms = 0;
    world.reset_soft();
    for index in 0..2_500 {
        create(
            &mut world,
            request(if index % 10 == 0 { DAY } else { 1 }, &[]),
        );
    }
    let mut removed = Vec::new();
    world.now_ms = 3_600_000;
    while periodic::next_due(&world.soft).0 <= world.now_ms {
        world.soft.fencing_due = Instant::NEVER;
        let records = world.rule(periodic::run);
        for record in &records {
            world.replay(record);
        }
        removed.push(records.len());
    }
    assert_eq!(removed.iter().sum::<usize>(), 2_250);
    assert_eq!(removed.iter().max(), Some(&REMOVALS_PER_CALL_MAX));
    assert_eq!(world.image.tokens().len(), 250);
    assert_eq!(world.soft.tokens.next_expiry_check_at.0, 7_200_000);
}

#[test]
fn only_permitted_tokens_are_described() {
    let mut world = world();
    let created = create(&mut world, request(0, &["bob"]));
    log_in(&mut world, "carol");
    create(&mut world, request(0, &[]));
    let shown = |world: &World, allowed: bool, owners: Option<&[&str]>| {
        let owners = owners.map(|owners| {
            let owner = |name: &&str| {
                DescribeDelegationTokenOwner::default()
                    .with_principal_type(text("User"))
                    .with_principal_name(text(name))
            };
            owners.iter().map(owner).collect()
        });
        let request = m::DescribeDelegationTokenRequest::default().with_owners(owners);
        let (settings, context) = (&world.settings, &world.context);
        let reply = describe(&world.image, settings, 3, context, &request, |_, _| allowed);
        let reply = reply.unwrap();
        (code(reply.error_code), reply.tokens)
    };
    assert_eq!(shown(&world, true, None).1.len(), 2);
    assert_eq!(shown(&world, false, None).1.len(), 1);
    assert_eq!(shown(&world, true, Some(&[])).1.len(), 0);
    log_in(&mut world, "bob");
    let (none, tokens) = shown(&world, false, None);
    assert_eq!((none, tokens.len()), (Code::None, 1));
    assert_eq!(tokens[0].hmac, created.hmac);
    assert_eq!(&*tokens[0].renewers[0].principal_name, "bob");
    assert_eq!(shown(&world, false, Some(&["carol"])).1.len(), 0);
    world.context.forwarded = false;
    assert_eq!(
        shown(&world, false, None).0,
        Code::DelegationTokenRequestNotAllowed
    );
}

#[test]
fn hmac_equals_another_implementation() {
    // HMAC-SHA-512 of the id under the key, by another implementation.
    let secret = TokenSecret::new("not-a-secret").unwrap();
    let hmac = hmacs::hmac(&secret, "Nq2HcTOsRmqLGbUvpiCxzg");
    let hex: String = hmac.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "78e21a6651e71ed098bc44bd4263190138960a9dca132d00ebada6d1e816724a\
         71af4d10025084bbfeaf541bd2705009acf9b638714fb8bd291614677cd9ef1e"
    );
    assert_eq!(format!("{secret:?}"), "[hidden]");
}
