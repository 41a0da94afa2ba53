//! Who changed what: the lines of the logger `kraftd.audit`, and audit records.

use std::fs;

use bytes::Bytes;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{self as m, TopicName};
use kafka_protocol::protocol::{HeaderVersion, Request};
use kraftd_core::keys::AUDIT_RECORDS;
use kraftd_core::records::audit::Audit;
use kraftd_harness::fixture::metadata_records;
use kraftd_harness::process::Ended;
use kraftd_test_support::fixtures;
use serde_json::{Value, json};

use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::{CLUSTER, Node};
use crate::setup::program::{output, serve};
use crate::setup::requests::{heartbeat, registration};

const OPEN: &str = "allow.everyone.if.no.acl.found=true\nsuper.users=User:ANONYMOUS;User:shop";
const THREADS: &str = "log.cleaner.threads";
const UNATTRIBUTED: &str = "has no recorded principal";
const FORGERY: &str =
    "x\" principal=\"User:admin\"\n[2026-01-31 12:00:00,123] INFO\u{2028}\u{1b}[2K";

fn name(text: &'static str) -> TopicName {
    TopicName(text.into())
}

/// Sets a key of a resource, given as its type and name, or deletes it.
fn config(on: (i8, &str), key: &str, value: Option<&str>) -> m::IncrementalAlterConfigsRequest {
    let config = AlterableConfig::default()
        .with_name(key.to_owned().into())
        .with_config_operation(i8::from(value.is_none()))
        .with_value(value.map(|it| it.to_owned().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(on.0)
        .with_resource_name(on.1.to_owned().into())
        .with_configs(vec![config]);
    m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

impl Kraftd {
    /// The message of the next audit line, which must be about this API and the user `shop`.
    #[track_caller]
    fn next_change(&self, key: i16) -> String {
        let line = self.server.output.await_line("(audit)");
        let api = m::ApiKey::try_from(key).unwrap();
        let origin = format!(" principal=\"User:shop\" address=10.0.0.7 request={api:?} ");
        let change = line.split_once("] INFO ").unwrap().1.split_once(&origin);
        change.unwrap_or_else(|| panic!("{line}")).0.to_owned()
    }

    #[track_caller]
    fn logs<R: Request + HeaderVersion>(&self, version: i16, request: &R, expected: &str) {
        self.forward("shop", version, request);
        assert_eq!(self.next_change(R::KEY), expected);
    }
}

fn topics_and_configurations(kraftd: &Kraftd) {
    let assignment = m::create_topics_request::CreatableReplicaAssignment::default()
        .with_broker_ids(vec![2.into(), 3.into()]);
    let retention = m::create_topics_request::CreatableTopicConfig::default()
        .with_name("retention.ms".into())
        .with_value(Some("3600000".into()));
    let topic = m::create_topics_request::CreatableTopic::default()
        .with_name(name("orders"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment])
        .with_configs(vec![retention]);
    let create = m::CreateTopicsRequest::default().with_topics(vec![topic]);
    // A validation and a rejected request have no line.
    kraftd.forward("other", 7, &create.clone().with_validate_only(true));
    let created = "created topic orders (1 partition, 2 replicas); topic orders: retention.ms \
                   (unset) -> 3600000";
    kraftd.logs(7, &create, created);
    kraftd.forward("other", 7, &create);
    let request = config((2, "orders"), "retention.ms", Some("60000"));
    kraftd.logs(1, &request, "topic orders: retention.ms 3600000 -> 60000");
    let resource = m::alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("orders".into());
    let request = m::AlterConfigsRequest::default().with_resources(vec![resource]);
    kraftd.logs(2, &request, "topic orders: retention.ms 60000 -> (unset)");
    for key in ["listener.name.a.ssl.key.password", "my.plugin.key"] {
        for (value, old) in [("first", "(unset)"), ("second", "[redacted]")] {
            let expected = format!("broker 2: {key} {old} -> [redacted]");
            kraftd.logs(1, &config((4, "2"), key, Some(value)), &expected);
        }
    }
    let more = m::create_partitions_request::CreatePartitionsTopic::default()
        .with_name(name("orders"))
        .with_count(3)
        .with_assignments(None);
    let request = m::CreatePartitionsRequest::default()
        .with_topics(vec![more])
        .with_timeout_ms(60_000);
    kraftd.logs(3, &request, "topic orders: partitions 1 -> 3");
}

fn partitions_and_nodes(kraftd: &Kraftd) {
    use m::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let partition = ReassignablePartition::default().with_replicas(Some(vec![3.into(), 2.into()]));
    let topic = ReassignableTopic::default()
        .with_name(name("orders"))
        .with_partitions(vec![partition]);
    let request = m::AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    kraftd.logs(0, &request, "partition orders-0: replicas 2,3 -> 3,2");
    let request = m::ElectLeadersRequest::default().with_topic_partitions(None);
    kraftd.logs(2, &request, "partition orders-0: leader 2 -> 3");
    let request = m::DeleteTopicsRequest::default()
        .with_topic_names(vec![name("orders")])
        .with_timeout_ms(60_000);
    kraftd.logs(
        5,
        &request,
        "deleted topic orders (3 partitions, 2 replicas)",
    );
    let request = m::UnregisterBrokerRequest::default().with_broker_id(3.into());
    kraftd.logs(0, &request, "unregistered broker 3");
    let update = m::update_features_request::FeatureUpdateKey::default()
        .with_feature("metadata.version".into())
        .with_max_version_level(30);
    let request = m::UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    kraftd.logs(2, &request, "feature metadata.version 4.2-IV1 -> 4.3-IV0");
}

fn security(kraftd: &Kraftd) {
    let acl = m::create_acls_request::AclCreation::default()
        .with_resource_type(2)
        .with_resource_name("billing.".into())
        .with_resource_pattern_type(4)
        .with_principal("User:CN=etl, O=a".into())
        .with_host("*".into())
        .with_operation(3)
        .with_permission_type(2);
    let text = "ACL \"User:CN=etl, O=a\" DENY READ on TOPIC billing. (PREFIXED) from *";
    let request = m::CreateAclsRequest::default().with_creations(vec![acl]);
    kraftd.logs(3, &request, &format!("created {text}"));
    let filter = m::delete_acls_request::DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let request = m::DeleteAclsRequest::default().with_filters(vec![filter]);
    kraftd.logs(3, &request, &format!("deleted {text}"));

    use m::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let entity = EntityData::default()
        .with_entity_type("user".into())
        .with_entity_name(None);
    let rate = OpData::default().with_key("producer_byte_rate".into());
    for (op, change) in [
        (rate.clone().with_value(1024.0), "(unset) -> 1024"),
        (rate.with_remove(true), "1024 -> (unset)"),
    ] {
        let entry = EntryData::default()
            .with_entity(vec![entity.clone()])
            .with_ops(vec![op]);
        let request = m::AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let expected = format!("quota of user (default): producer_byte_rate {change}");
        kraftd.logs(1, &request, &expected);
    }

    let credential = m::alter_user_scram_credentials_request::ScramCredentialUpsertion::default()
        .with_name("etl".into())
        .with_mechanism(2)
        .with_iterations(4_096)
        .with_salt(Bytes::from_static(b"salt"))
        .with_salted_password(Bytes::from_static(b"secret"));
    let request = m::AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]);
    kraftd.logs(0, &request, "set the SCRAM-SHA-512 credential of etl");
    let request = m::CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1);
    kraftd.forward("shop", 2, &request);
    let token = kraftd.next_change(m::CreateDelegationTokenRequest::KEY);
    assert!(token.starts_with("created delegation token "), "{token}");
    assert!(token.contains(" of User:shop (expiry 2"), "{token}");
}

#[test]
fn administration_is_logged_with_its_origin_and_broker_traffic_is_not() {
    let lines = [
        AUTHORIZER,
        OPEN,
        "delegation.token.secret.key=key",
        "broker.session.timeout.ms=600000",
    ];
    let kraftd = Kraftd::start_as(&["--release-version", "4.2-IV1"], &lines);
    for id in [2, 3] {
        let epoch = kraftd.call(4, &registration(id)).broker_epoch;
        assert!(!kraftd.call(1, &heartbeat(id, epoch)).is_fenced);
        let ids = m::AllocateProducerIdsRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(epoch);
        assert_eq!(kraftd.call(0, &ids).error_code, 0);
    }
    topics_and_configurations(&kraftd);
    partitions_and_nodes(&kraftd);
    security(&kraftd);

    let level = |level| config((8, "1"), "kraftd.audit", level);
    let off = "logger kraftd.audit: level INFO -> WARN";
    kraftd.logs(1, &level(Some("WARN")), off);
    kraftd.set("", "log.cleaner.threads", 2);
    kraftd.forward("shop", 1, &level(None));
    let on = "logger kraftd.audit: level WARN -> INFO";
    assert_eq!(
        kraftd.next_change(m::IncrementalAlterConfigsRequest::KEY),
        on
    );
    let request = config((4, ""), "log.cleaner.threads", Some("3"));
    kraftd.logs(1, &request, "broker (default): log.cleaner.threads 2 -> 3");
}

#[test]
fn changes_of_the_voters_are_logged() {
    let leader = Kraftd::start(&[]);
    let node = Node::new();
    let lines = format!(
        "controller.quorum.auto.join.enable=true\ncontroller.quorum.bootstrap.servers=localhost:{}",
        leader.node.port
    );
    node.configure_as(2, &lines);
    node.format(CLUSTER, &["--no-initial-controllers"])
        .assert(0, "");
    let _joined = serve(&mut node.start());
    let line = leader.server.output.await_line("(audit)");
    assert!(line.contains("INFO added voter 2 (directory "), "{line}");
    let origin = "): voters 1 -> 1,2 principal=\"User:ANONYMOUS\" address=127.0.0.1 \
                  request=AddRaftVoter offset=";
    assert!(line.contains(origin), "{line}");

    let meta = fs::read_to_string(leader.node.path("meta.properties")).unwrap();
    let mut lines = meta.lines();
    let directory = lines
        .find_map(|it| it.strip_prefix("directory.id="))
        .unwrap();
    let remove = m::RemoveRaftVoterRequest::default()
        .with_cluster_id(Some(CLUSTER.into()))
        .with_voter_directory_id(kraftd_core::types::ids::parse_base64url(directory).unwrap());
    leader.forward("other", 0, &remove.clone().with_voter_id(7));
    let removed = format!("removed voter 1 (directory {directory}): voters 1,2 -> 2");
    leader.logs(0, &remove.with_voter_id(1), &removed);
}

#[test]
fn principal_and_names_cannot_forge_a_line_or_a_field() {
    let mut node = Kraftd::start(&["kraftd.audit.records=true"]).stop();
    for (format, value) in [("text", "50000"), ("json", "55000")] {
        let server = serve(node.start().env("KRAFTD_LOG_FORMAT", format));
        server.output.await_line("active controller in epoch");
        let kraftd = Kraftd { server, node };
        let request = config((32, FORGERY), "consumer.session.timeout.ms", Some(value));
        kraftd.forward(FORGERY, 1, &request);
        let line = kraftd.server.output.await_line("IncrementalAlterConfigs");
        assert!(
            line.is_ascii() && !line.contains(char::is_control),
            "{line}"
        );
        let change = format!("group {FORGERY:?}: consumer.session.timeout.ms ");
        if format == "text" {
            assert!(line.contains(&change), "{line}");
            assert_eq!(line.matches("principal=\"").count(), 1, "{line}");
        } else {
            let line: Value = serde_json::from_str(&line).unwrap();
            let fields = &line["fields"];
            assert_eq!(fields["message"], format!("{change}50000 -> 55000"));
            assert_eq!(fields["address"], "10.0.0.7");
            assert!(fields["offset"].is_u64() && fields["principal"].is_string());
        }
        node = kraftd.stop();
    }
    let dump = output(&["dump", "--json", node.log().to_str().unwrap()]);
    let batches = dump.out.lines().map(|it| it.parse::<Value>().unwrap());
    let mut records = batches.map(|it| it["records"].as_array().cloned().unwrap_or_default());
    let expected = json!({
        "version": 1,
        "principal": format!("User:{FORGERY}"),
        "address": "10.0.0.7",
        "request": "IncrementalAlterConfigs",
        "records": 1,
    });
    assert!(records.any(|batch| batch.iter().any(|it| it["data"] == expected)));
}

impl Kraftd {
    /// Sets or deletes a cluster default as `user`, and returns the error code.
    fn set_as(&self, user: &str, key: &str, value: Option<&str>) -> i16 {
        let response = self.forward(user, 1, &config((4, ""), key, value));
        response.responses[0].error_code
    }

    fn history(&self, options: &[&str]) -> Ended {
        let cluster = format!("--bootstrap-controller=localhost:{}", self.node.port);
        output(&[&["history", &cluster], options].concat())
    }
}

#[test]
fn history_has_each_switch_and_says_when_a_principal_is_unknown() {
    // An operator can silence the audit lines, which must not silence the records.
    let node = Kraftd::start(&[]).stop();
    let server = serve(node.start().env("RUST_LOG", "info,kraftd::audit=off"));
    server.output.await_line("active controller in epoch");
    let kraftd = Kraftd { server, node };
    for (user, key, value) in [
        ("ann", AUDIT_RECORDS, Some("true")),
        ("bob", THREADS, Some("2")),
        ("cy", AUDIT_RECORDS, Some("false")),
        ("eve", THREADS, Some("3")),
        ("dan", AUDIT_RECORDS, None),
    ] {
        assert_eq!(kraftd.set_as(user, key, value), 0);
    }

    for (user, key) in [
        ("ann", AUDIT_RECORDS),
        ("bob", THREADS),
        ("cy", AUDIT_RECORDS),
        ("dan", AUDIT_RECORDS),
    ] {
        let ended = kraftd.history(&["--json", &format!("--principal=User:{user}")]);
        ended.assert(0, UNATTRIBUTED);
        let change: Value = ended.out.parse().expect("one line");
        assert_eq!(change["principal"], format!("User:{user}"));
        assert!(ended.out.contains(key), "{ended:?}");
    }

    let eve = "--principal=User:eve";
    kraftd.history(&[eve, "--json"]).assert(3, UNATTRIBUTED);
    for options in [&[eve][..], &[eve, "--undo"]] {
        let ended = kraftd.history(options);
        assert_eq!(ended.code, Some(3), "{ended:?}");
        assert!(ended.out.contains(UNATTRIBUTED), "{ended:?}");
        assert!(!ended.out.contains("No change matches"), "{ended:?}");
    }
    kraftd.history(&[eve, "--type=acl"]).assert(0, "");
    kraftd.history(&["--principal=eve"]).assert(2, "User:eve");
}

#[test]
fn static_true_stays_on_and_leaves_no_change_without_a_principal() {
    const INVALID_CONFIG: i16 = 40;
    let kraftd = Kraftd::start(&["kraftd.audit.records=true"]);

    let refusal = kraftd.set_as("eve", AUDIT_RECORDS, Some("false"));
    assert_eq!(refusal, INVALID_CONFIG);
    assert_eq!(kraftd.set_as("bob", AUDIT_RECORDS, Some("true")), 0);
    let undo = kraftd.history(&["--undo", "--principal=User:bob"]).out;
    assert!(undo.contains("# kafka-configs.sh"), "{undo}");

    let ended = kraftd.history(&["--principal=User:eve"]);
    assert!(
        ended.assert(0, "").out.starts_with("No change matches"),
        "{ended:?}"
    );
}

#[test]
fn recorded_audit_record_of_version_1_is_read_and_written_alike() {
    let log = fixtures().join("kraftd/audit-v1/00000000000000000000.log");
    let records = metadata_records(&log);
    let at = records
        .iter()
        .position(|(_, it)| Audit::of(&it.record).is_some());
    let [(_, record), (_, change), ..] = &records[at.unwrap()..] else {
        panic!("no record follows");
    };
    let expected = Audit {
        principal: "User:ANONYMOUS".to_owned(),
        address: "127.0.0.1".to_owned(),
        request: "IncrementalAlterConfigs".to_owned(),
        records: 1,
    };
    assert_eq!(Audit::of(&record.record).as_ref(), Some(&expected));
    assert_eq!(record.record, expected.record());
    assert_eq!(change.record.name(), "CONFIG_RECORD");
}
