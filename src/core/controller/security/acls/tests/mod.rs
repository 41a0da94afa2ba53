//! Limits of requests about access control entries.

use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::protocol::StrBytes;

use super::*;
use crate::controller::Request;
use crate::controller::security::authorize::AuthorizerRules;
use crate::controller::tests::{World, reply};

fn world() -> World {
    let mut world = World::with_brokers(&[]);
    world.settings.authorizer = Some(AuthorizerRules::default());
    world
}

/// A filter that matches every entry.
fn every_entry() -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

fn entry(user: usize) -> AclCreation {
    AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(StrBytes::from_static_str("many"))
        .with_resource_pattern_type(3)
        .with_principal(StrBytes::from_string(format!("User:{user}")))
        .with_host(StrBytes::from_static_str("*"))
        .with_operation(3)
        .with_permission_type(3)
}

fn create_many(world: &mut World, users: std::ops::Range<usize>, more: &[AclCreation]) -> Vec<i16> {
    let creations = users.map(entry).chain(more.iter().cloned()).collect();
    let request = km::CreateAclsRequest::default().with_creations(creations);
    let reply = world.run(3, Request::CreateAcls(request)).unwrap();
    let results = reply!(reply, CreateAcls).results;
    results.iter().map(|it| it.error_code).collect()
}

#[test]
fn number_of_created_and_deleted_acls_is_limited() {
    let mut world = world();
    // An invalid entry keeps its own error.
    let nameless = entry(0).with_resource_name(StrBytes::default());
    let codes = create_many(&mut world, 0..10_001, &[nameless]);
    assert!(codes[..10_001].iter().all(|code| *code == 44));
    assert_eq!(codes[10_001], 42);
    assert!(world.image.acls().by_id().is_empty());
    let codes = create_many(&mut world, 0..10_000, &[entry(0)]);
    assert!(codes.iter().all(|code| *code == 0));
    assert_eq!(world.image.acls().by_id().len(), 10_000);
    create_many(&mut world, 10_000..10_001, &[]);
    let all = every_entry();
    let request = km::DeleteAclsRequest::default().with_filters(vec![all.clone()]);
    let rejected = world.decide(3, Request::DeleteAcls(request)).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::InvalidRequest);
    let one = all
        .clone()
        .with_principal_filter(Some(StrBytes::from_static_str("User:7")));
    let request = km::DeleteAclsRequest::default().with_filters(vec![one]);
    world.run(3, Request::DeleteAcls(request)).unwrap();
    assert_eq!(world.image.acls().by_id().len(), 10_000);
    let request = km::DeleteAclsRequest::default().with_filters(vec![all]);
    world.run(3, Request::DeleteAcls(request)).unwrap();
    assert!(world.image.acls().by_id().is_empty());
}

#[test]
fn cidr_hosts_need_a_metadata_version() {
    for (level, code) in [(31, 35), (32, 0)] {
        let mut world = World::at_level(level);
        world.settings.authorizer = Some(AuthorizerRules::default());
        let block = entry(1).with_host(StrBytes::from_static_str("10.0.0.0/8"));
        assert_eq!(create_many(&mut world, 0..0, &[block]), [code]);
    }
}

#[test]
fn number_of_listed_acls_is_limited() {
    let mut world = world();
    create_many(&mut world, 0..1_000, &[]);
    let all = every_entry();
    let request = km::DeleteAclsRequest::default().with_filters(vec![all; 101]);
    let rejected = world.decide(3, Request::DeleteAcls(request)).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::PolicyViolation);
}

/// Adds entries with names of 30,000 characters.
fn add_long(world: &mut World, numbers: std::ops::Range<u128>) {
    for at in numbers {
        let entry = Acl {
            resource_type: 2,
            resource_name: format!("{at:0>30000}"),
            pattern_type: 3,
            principal: "User:a".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
        };
        world.replay(&Record::AccessControlEntry(entry.record(Uuid::from_u128(at))).at(0));
    }
}

#[test]
fn too_large_description_of_acls_is_rejected() {
    let mut world = world();
    let all = km::DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    add_long(&mut world, 0..1_100);
    let described = describe(&world.image, &world.settings, &all).unwrap();
    assert_eq!(described.resources.len(), 1_100);
    add_long(&mut world, 1_100..1_120);
    let rejected = describe(&world.image, &world.settings, &all).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::PolicyViolation);
    let one = all.with_resource_name_filter(Some(StrBytes::from_string(format!("{:0>30000}", 7))));
    let described = describe(&world.image, &world.settings, &one).unwrap();
    assert_eq!(described.resources.len(), 1);
}

/// Each filter lists the same entries with names of 30,000 characters.
#[test]
fn too_large_response_to_a_deletion_is_rejected() {
    let mut world = world();
    add_long(&mut world, 0..100);
    let delete = |filters: usize| {
        let request = km::DeleteAclsRequest::default();
        Request::DeleteAcls(request.with_filters(vec![every_entry(); filters]))
    };
    let rejected = world.decide(3, delete(30)).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::PolicyViolation);
    assert_eq!(world.decide(3, delete(20)).unwrap().records.len(), 100);
    let rejected = world.decide(3, delete(100_001)).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::PolicyViolation);
}
