//! `kraftd protections` while an ACL hides one of many topics from the controller.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, TopicName,
};
use serde_json::Value;

use crate::advice::cluster::{DEFAULT_SESSION, builder};
use crate::advice::status::eventually;
use crate::harness::{CONTROLLER, Cluster, Kind, call, connect, items, mentions};

const ANY: i8 = 1;
const TOPIC: i8 = 2;
const READ: i8 = 3;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// Waits until all protections are on, or else until `best-copy` is off for the hidden topic.
#[track_caller]
fn until_protections(cluster: &Cluster, hidden: Option<&str>) {
    eventually(|| {
        let ended = cluster.kraftd(&["protections", "--json"]);
        let table: Value = ended.out.parse().unwrap_or_default();
        let mut rows = items(&table["protections"]).filter(|row| row["name"] == "best-copy");
        let voter = &rows.next().ok_or(ended.err)?["voters"][0];
        let fits = match hidden {
            None => ended.code == Some(0) && table["state"] == "on",
            Some(topic) => {
                let is_named = mentions(voter, "READ") && mentions(&voter["reason"], topic);
                ended.code == Some(2) && voter["state"] == "off" && is_named
            }
        };
        fits.then_some(()).ok_or(ended.out)
    });
}

#[runs::with_suite]
fn each_kind_of_acl_turns_best_copy_off_until_its_removal() {
    let open = "super.users=User:admin\nallow.everyone.if.no.acl.found=true";
    let mut cluster = builder(Kind::Kraftd, &[2])
        .lines(&[DEFAULT_SESSION])
        .lines(&[crate::advice::AUTHORIZER])
        .broker_lines(&[open])
        .launch(&["--release-version", "3.9"]);
    (0..20).for_each(|number| cluster.create(&format!("t{number}.x"), "2", &[]));
    for (topic, name, pattern, principal, permission) in [
        ("t7.x", "t7.x", LITERAL, "User:ANONYMOUS", DENY),
        ("t11.x", "t11.", PREFIXED, "User:*", DENY),
        ("t13.x", "t13.x", LITERAL, "User:other", ALLOW),
        ("later", "la", PREFIXED, "User:other", ALLOW),
    ] {
        until_protections(&cluster, None);
        let acl = AclCreation::default()
            .with_resource_type(TOPIC)
            .with_resource_name(name.into())
            .with_resource_pattern_type(pattern)
            .with_principal(principal.into())
            .with_host("*".into())
            .with_operation(READ)
            .with_permission_type(permission);
        let mut controller = connect(cluster.port(CONTROLLER), None).expect("it listens");
        let request = CreateAclsRequest::default().with_creations(vec![acl]);
        call(&mut controller, 3, &request).expect("a response");
        if topic == "later" {
            until_protections(&cluster, None);
            let new = CreatableTopic::default().with_name(TopicName(topic.into()));
            let new = new.with_num_partitions(1).with_replication_factor(1);
            let request = CreateTopicsRequest::default().with_topics(vec![new]);
            call(&mut controller, 7, &request).expect("a response");
        }
        until_protections(&cluster, Some(topic));
        let all = DeleteAclsFilter::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let request = DeleteAclsRequest::default().with_filters(vec![all]);
        call(&mut controller, 3, &request).expect("a response");
    }
    until_protections(&cluster, None);
}
