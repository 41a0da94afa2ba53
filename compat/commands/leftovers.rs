//! The advice for what earlier times leave in the metadata: an ACL that only an old release
//! accepted, and the broker role of a former combined node.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::time::Duration;

use kraftd_core::image::Acl;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{Record, RegisterBrokerRecord};
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid};

use crate::brokers::segments::batches;
use crate::harness::{
    Builder, CONTROLLER, Cluster, Kind, Voters, finding, phrase, release, until_ok,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

/// Appends both leftovers to the log of the stopped controller. No request can create them.
fn append_leftovers(cluster: &Cluster) {
    let acl = Acl {
        resource_type: 2,
        resource_name: "orders".to_owned(),
        pattern_type: 3,
        principal: "billing".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    };
    let former_broker = RegisterBrokerRecord {
        broker_id: CONTROLLER,
        fenced: true,
        ..RegisterBrokerRecord::default()
    };

    let name = format!("__cluster_metadata-0/{:020}.log", 0);
    let segment = cluster.log_dir(CONTROLLER).join(name);
    let last = batches(&segment).pop().expect("a log with records");
    let now = Timestamp(jiff::Timestamp::now().as_millisecond());
    let mut batch = BatchBuilder::data(Offset(last.end), Epoch(last.epoch), now);
    for record in [
        Record::from(acl.record(Uuid::from_u128(7))),
        former_broker.into(),
    ] {
        batch.push(None, Some(&record.at(0).encode().expect("a valid record")));
    }

    let mut file = OpenOptions::new()
        .append(true)
        .open(segment)
        .expect("the segment");
    file.write_all(batch.build().bytes())
        .expect("a writable segment");
}

/// Runs the first command of Kafka's that `advice` quotes and that begins with `tool`.
fn follow(cluster: &Cluster, advice: &str, tool: &str) {
    let command = advice.split('`').find(|part| part.starts_with(tool));
    let command = command.unwrap_or_else(|| panic!("no {tool} in {advice}"));
    let broker = cluster.bootstrap();
    cluster.sh(&format!("{command} --bootstrap-server {broker}"), &[]);
}

#[runs::in_promises]
fn advice_for_an_old_acl_and_a_former_broker_role_works() {
    let mut cluster = Builder::single(Voters::Static, Kind::Kraftd)
        .sole_broker(release())
        .lines(&AUTHORIZER)
        .launch(&[]);
    cluster.job("create", &["orders", "1"]);
    cluster.stop(CONTROLLER);
    append_leftovers(&cluster);
    cluster.start(CONTROLLER);

    let describe = format!(
        "kafka-topics.sh --describe --topic orders --bootstrap-server {}",
        cluster.bootstrap()
    );
    let until_describe_works = |works: bool| {
        until_ok(TIMEOUT, || {
            let ended = cluster.try_sh(&describe, &[]);
            let is_described = ended.out.contains("PartitionCount");
            (is_described == works).then_some(()).ok_or(ended.out)
        });
    };
    until_describe_works(false);

    let status = cluster.document(&["status"]);
    let advice = finding(&status, "acl-invalid").and_then(|found| found["advice"].as_str());
    follow(&cluster, advice.expect("the finding"), "kafka-acls.sh");
    until_describe_works(true);
    assert!(finding(&cluster.document(&["status"]), "acl-invalid").is_none());

    let remove = ["can-stop", "--remove", "--node", &CONTROLLER.to_string()];
    let advice = cluster.document(&remove)["text"].to_string();
    follow(&cluster, &advice, "kafka-cluster.sh");
    let said = cluster.kraftd(&remove).out;
    assert!(
        !said.contains(phrase("remove only its broker role")),
        "{said}"
    );
    assert_eq!(cluster.kraftd(&["status", "--wait=1m"]).code, Some(0));
}
