//! The recent changes below the verdict, in the command, the route and the page.

use kafka_protocol::messages as m;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use rustix::process::Signal;
use serde_json::Value;

use super::client::Client;
use super::{SUPER_USERS, add_broker, create, start};
use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::program::output;

const HEADING: &str = "Recent changes";
const TOPIC: i8 = 2;
const WRITE: i8 = 4;

/// A healthy cluster with broker 7 and the topic `orders`.
struct Cluster {
    kraftd: Kraftd,
    client: Client,
}

impl Cluster {
    fn start() -> Self {
        let (kraftd, client) = start(&[AUTHORIZER, SUPER_USERS].join("\n"));
        add_broker(&kraftd, "a");
        create(&kraftd, ["orders"]);
        Self { kraftd, client }
    }

    /// The output of `status`, which must stay healthy.
    #[track_caller]
    fn status(&self, flags: &[&str]) -> String {
        let address = format!("--bootstrap-controller=localhost:{}", self.kraftd.node.port);
        let ended = output(&[&["status", &address], flags].concat());
        ended.assert(0, "");
        ended.out
    }

    #[track_caller]
    fn changes(&self, flags: &[&str]) -> Value {
        let text = self.status(&[&["--json"], flags].concat());
        let document: Value = text.parse().unwrap();
        document["recentChanges"].clone()
    }

    /// The route and the command agree, and the newest change has this text.
    #[track_caller]
    fn assert_newest(&self, text: &str) {
        let route = self.client.await_reply("/api/v1/status", |reply| {
            reply.json()["recentChanges"]["changes"][0]["text"] == text
        });

        let of_command = self.changes(&[]);
        for key in ["changes", "more", "complete"] {
            assert_eq!(of_command[key], route.json()["recentChanges"][key], "{key}");
        }
    }

    fn create_with_config(&self, name: &'static str) {
        let config = CreatableTopicConfig::default()
            .with_name("retention.ms".into())
            .with_value(Some("60000".into()));
        let topic = CreatableTopic::default()
            .with_name(m::TopicName(name.into()))
            .with_num_partitions(1)
            .with_replication_factor(1)
            .with_configs(vec![config]);

        let request = m::CreateTopicsRequest::default().with_topics(vec![topic]);
        assert_eq!(self.kraftd.call(7, &request).topics[0].error_code, 0);
    }

    fn delete_topic(&self, name: &'static str) {
        let names = vec![m::TopicName(name.into())];
        let request = m::DeleteTopicsRequest::default()
            .with_topic_names(names)
            .with_timeout_ms(60_000);
        assert_eq!(self.kraftd.call(5, &request).responses[0].error_code, 0);
    }

    fn limit_message_size(&self) {
        let config = AlterableConfig::default()
            .with_name("max.message.bytes".into())
            .with_value(Some("1000".into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name("orders".into())
            .with_configs(vec![config]);

        let request = m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(self.kraftd.call(1, &request).responses[0].error_code, 0);
    }

    fn deny(&self, principal: &'static str) {
        let acl = AclCreation::default()
            .with_resource_type(TOPIC)
            .with_resource_name("other".into())
            .with_resource_pattern_type(3)
            .with_principal(principal.into())
            .with_host("*".into())
            .with_operation(WRITE)
            .with_permission_type(2);

        let request = m::CreateAclsRequest::default().with_creations(vec![acl]);
        assert_eq!(self.kraftd.call(3, &request).results[0].error_code, 0);
    }

    fn delete_acls(&self, principal: &'static str) {
        let any = 1;
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(any)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(any)
            .with_principal_filter(Some(principal.into()))
            .with_host_filter(None)
            .with_operation(any)
            .with_permission_type(any);

        let request = m::DeleteAclsRequest::default().with_filters(vec![filter]);
        let response = self.kraftd.call(3, &request);
        assert_eq!(response.filter_results[0].matching_acls.len(), 1);
    }

    fn set_quotas(&self, users: impl IntoIterator<Item = String>) {
        let entries = users.into_iter().map(|user| {
            let entity = EntityData::default()
                .with_entity_type("user".into())
                .with_entity_name(Some(user.into()));
            let rate = OpData::default()
                .with_key("producer_byte_rate".into())
                .with_value(1024.0);
            EntryData::default()
                .with_entity(vec![entity])
                .with_ops(vec![rate])
        });

        let request = m::AlterClientQuotasRequest::default().with_entries(entries.collect());
        assert_eq!(self.kraftd.call(1, &request).entries[0].error_code, 0);
    }

    fn set_password(&self, byte: u8) {
        let upsertion = ScramCredentialUpsertion::default()
            .with_name("shop".into())
            .with_mechanism(1)
            .with_iterations(4096)
            .with_salt(vec![1; 16].into())
            .with_salted_password(vec![byte; 32].into());

        let request =
            m::AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        assert_eq!(self.kraftd.call(0, &request).results[0].error_code, 0);
    }

    fn delete_password(&self) {
        let deletion = ScramCredentialDeletion::default()
            .with_name("shop".into())
            .with_mechanism(1);

        let request = m::AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
        assert_eq!(self.kraftd.call(0, &request).results[0].error_code, 0);
    }

    /// What `status` prints about the node's directory just after a snapshot.
    fn status_after_snapshot(&self) -> String {
        self.kraftd.server.signal(Signal::USR1);
        self.kraftd.await_line("wrote the snapshot");
        output(&["status", self.kraftd.node.root()]).out
    }
}

#[test]
fn changes_that_can_break_clients_are_listed_below_a_healthy_verdict() {
    let cluster = Cluster::start();
    cluster.create_with_config("old");
    cluster.set_password(1);
    cluster.kraftd.set("", "kraftd.max.partitions", 1_000);
    assert!(!cluster.status(&[]).contains(HEADING));
    assert!(!cluster.client.get("/").body.contains(HEADING));
    assert_eq!(cluster.changes(&[])["changes"], serde_json::json!([]));

    let first = "; as the first ACL of its resource, it locks out all others if \
                 allow.everyone.if.no.acl.found=true";
    cluster.kraftd.allow("User:shop", WRITE, (TOPIC, "orders"));
    cluster.assert_newest(&format!(
        "ACL added: User:shop ALLOW WRITE on TOPIC orders{first}"
    ));
    cluster.delete_acls("User:shop");
    cluster.assert_newest("ACL deleted: User:shop ALLOW WRITE on TOPIC orders");
    cluster.set_password(2);
    cluster.assert_newest("SCRAM-SHA-256 credentials of shop changed");
    cluster.delete_password();
    cluster.assert_newest("SCRAM-SHA-256 credentials of shop deleted");
    cluster.set_quotas(["shop".to_owned()]);
    cluster.assert_newest("quota of user(shop): producer_byte_rate set to 1024");
    cluster.limit_message_size();
    cluster.delete_topic("old");
    cluster.assert_newest("topic old deleted");
    cluster.deny("User:<b>\u{1b}[2J");

    let denial = r"ACL added: User:<b>\u{1b}[2J DENY WRITE on TOPIC other".to_owned() + first;
    let newest = [
        denial.as_str(),
        "topic old deleted",
        "topic orders: max.message.bytes set to 1000",
    ];
    cluster.assert_newest(newest[0]);

    // A snapshot does not hide the changes before it.
    let of_cluster = cluster.status(&[]);
    assert!(of_cluster.starts_with("Healthy: "), "{of_cluster}");
    for text in [of_cluster, cluster.status_after_snapshot()] {
        let lines = text.lines().skip_while(|line| !line.starts_with(HEADING));
        let lines = Vec::from_iter(lines);
        assert!(lines[0].contains("5 more in `kraftd history`"), "{text}");
        for (line, change) in lines[1..4].iter().zip(newest) {
            assert!(line.ends_with(change), "{text}");
        }
        assert!(!text.contains("may be missing"), "{text}");
    }

    let page = cluster.client.get("/");
    page.assert(200, r"ACL added: User:&lt;b&gt;\u{1b}[2J DENY WRITE");
    page.assert(200, "5 more in the history");

    let types = |flag| {
        let changes = cluster.changes(&[flag]);
        let changes = changes["changes"].as_array().unwrap().iter();
        Vec::from_iter(changes.map(|change| change["type"].clone()))
    };
    assert_eq!(types("--topic=orders"), ["config", "acl", "acl"]);
    assert_eq!(types("--broker=7"), ["topic"]);

    let of_topic = cluster.client.get("/?view=topic&name=orders");
    of_topic.assert(200, "ACL deleted: User:shop");
    assert!(!of_topic.body.contains("topic old deleted"));
}

#[test]
fn flood_of_changes_cuts_the_window_short() {
    let cluster = Cluster::start();
    for request in 0..4 {
        cluster.set_quotas((0..4_000).map(|user| format!("u{request}-{user}")));
    }
    cluster.delete_topic("orders");

    let text = cluster.status(&[]);
    assert!(text.contains("topic orders deleted"), "{text}");
    assert!(text.contains("(at least 9,9"), "{text}");
    assert!(text.contains("\n  Changes before "), "{text}");

    let route = cluster
        .client
        .await_text("/api/v1/status", "topic orders deleted");
    assert_eq!(route.json()["recentChanges"]["complete"], false);

    // The replay would have to start too many records before this snapshot.
    let text = cluster.status_after_snapshot();
    assert!(text.contains("affecting clients: none since "), "{text}");
}
