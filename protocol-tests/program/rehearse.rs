//! `kraftd rehearse` over the logs that Java's controllers wrote.

use std::fs;
use std::path::Path;

use kraftd_core::records::Record;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_harness::fixture::{LOG, batches, copy, edit, metadata_folders, metadata_records};
use kraftd_test_support::fixtures;
use serde_json::{Value, json};

use crate::setup::controller::Kraftd;
use crate::setup::node::Node;
use crate::setup::program::output;

fn rehearse(dir: &Path, more: &[&str]) -> (Option<i32>, Value) {
    let ended = output(&[&["rehearse", dir.to_str().unwrap(), "--json"], more].concat());
    (
        ended.code,
        serde_json::from_str(&ended.out).expect(&ended.err),
    )
}

#[track_caller]
fn expect(words: &[&str], code: i32, text: &str) {
    let ended = output(&[&["rehearse"], words].concat());
    assert!(ended.assert(code, "").out.contains(text), "{ended:?}");
}

/// Whether the cause of the difference is that Java keeps a removed replica eligible.
fn is_removed_replica(difference: &Value) -> bool {
    let reason = difference["known"].as_str();
    reason.is_some_and(|reason| reason.contains("has removed is not eligible"))
}

#[test]
fn logs_of_all_releases_differ_only_for_known_reasons() {
    let mut compared = 0;
    for dir in metadata_folders(&["lived", "full"]) {
        let (code, report) = rehearse(&dir, &[]);
        let number = |key: &str| report[key].as_u64().unwrap();
        let expected = if number("decisions") == 0 { 3 } else { 0 };
        assert_eq!(code, Some(expected), "{}: {report}", dir.display());
        if dir.starts_with(fixtures().join("4.4.0")) {
            for difference in report["differences"].as_array().unwrap() {
                assert!(
                    is_removed_replica(difference),
                    "{}: {report}",
                    dir.display()
                );
            }
        }
        compared += number("partitionChanges");
    }
    assert!(compared > 4_000, "{compared}");
    let older = fixtures().join("3.9.2/full/dynamic-killed");
    expect(
        &[older.to_str().unwrap()],
        0,
        "1 difference with a known cause: Kafka up to 4.2",
    );
}

#[test]
fn failed_disks_differ_only_where_an_empty_replica_would_lead() {
    let (code, report) = rehearse(&fixtures().join("4.4.0/answers/disks.log"), &[]);
    let counts = ["equal", "different", "known"].map(|key| &report[key]);
    assert!(code == Some(0) && counts == [46, 1, 1], "{report}");
    assert_eq!(report["differences"][0]["partition"], "pair-1");
}

/// Kafka's clients name a partition once. Two requests of this table repeat one.
#[test]
fn elections_and_reassignments_differ_only_in_repeated_records_and_a_removed_leader() {
    let (_, report) = rehearse(&fixtures().join("4.4.0/answers/elections.log"), &[]);
    assert_eq!(["equal", "different"].map(|key| &report[key]), [53, 2]);
    assert_eq!(report["differences"][0]["offset"], 79);
    assert!(is_removed_replica(&report["differences"][1]), "{report}");
    assert_eq!(report["unexplained"], json!([65, 66]));
}

/// Each election in turn goes to another broker.
#[test]
fn other_leader_is_a_difference() {
    let node = Node::new();
    let original = fixtures().join("4.4.0/full/dynamic-killed");
    copy(&original, Path::new(node.root()));
    let records = metadata_records(&original.join(LOG));
    let elections = records.iter().filter_map(|(offset, it)| match &it.record {
        // The brokers are 11, 12 and 13.
        Record::PartitionChange(change) if change.leader >= 0 && change.replicas.is_none() => {
            Some((*offset, 11 + change.leader % 3))
        }
        _ => None,
    });
    let mut found = 0;
    for (at, other) in elections {
        let mut bytes = Vec::new();
        for batch in batches(&original.join(LOG)) {
            if !(batch.base_offset()..batch.end_offset()).contains(&at) {
                bytes.extend_from_slice(batch.bytes());
                continue;
            }
            let mut new =
                BatchBuilder::data(batch.base_offset(), batch.epoch(), batch.max_timestamp());
            for (offset, mut it) in batch.metadata_records().map(|it| (it.0, it.1.unwrap())) {
                if let (Record::PartitionChange(change), true) = (&mut it.record, offset == at) {
                    change.leader = other;
                }
                new.push(None, Some(&it.encode().unwrap()));
            }
            bytes.extend_from_slice(new.build().bytes());
        }
        fs::write(node.path(LOG), bytes).unwrap();
        let (code, report) = rehearse(Path::new(node.root()), &[]);
        let mut differences = report["differences"].as_array().unwrap().iter();
        let Some(first) = differences.find(|difference| !is_removed_replica(difference)) else {
            // The other broker was the leader already, so the record has no cause.
            assert_eq!(
                (code, &report["unexplained"][0]),
                (Some(3), &at.0.into()),
                "{report}"
            );
            continue;
        };
        assert_eq!(
            (code, &first["offset"]),
            (Some(2), &at.0.into()),
            "{report}"
        );
        assert_eq!(first["log"]["data"]["leader"], other);
        assert_ne!(first["kraftd"]["data"]["leader"], other);
        found += 1;
    }
    assert!(found > 10, "{found}");
}

#[test]
fn file_of_a_controller_is_checked_and_decides() {
    let node = Node::lived("dynamic-stopped");
    let words = [node.root(), "--config", &node.config];
    expect(&words, 0, "kraftd starts with this config");
    node.configure("kraftd.create.topic.policy.max.partitions=1");
    expect(&words, 2, "rejects the request with POLICY_VIOLATION");
    node.configure("process.roles=broker,controller");
    expect(&words, 2, "would have written the same");
    expect(&words, 2, "Next: this node is both broker and controller");
    output(&["rehearse", node.root(), "--config=missing"]).assert(1, "missing");
}

#[test]
fn damage_before_a_snapshot_is_no_success() {
    let node = Node::new();
    copy(
        &fixtures().join("4.4.0/full/dynamic-killed"),
        Path::new(node.root()),
    );
    edit(&node.path(LOG), |bytes| bytes[1_500] ^= 1);
    output(&["rehearse", node.root()]).assert(3, "the log before offset 133 cannot be read");
    expect(
        &[node.root()],
        3,
        "Unknown: a part of the log cannot be read.\nkraftd would have written 2 records",
    );
}

#[test]
fn calm_log_is_partial_and_has_a_next_step() {
    let kraftd = Kraftd::start(&[]);
    kraftd.set("", "log.retention.ms", 1);
    let node = kraftd.stop();
    for text in [
        "Partial: ",
        "Period: 2",
        "Compared: configuration change (",
        "Not in this log: broker fencing, ",
        "Next: restart one broker",
    ] {
        expect(&[node.root()], 0, text);
    }
    let (_, report) = rehearse(&fixtures().join("4.4.0/full/dynamic-killed"), &[]);
    assert!(
        report["partial"] == false && report["kinds"]["ISR change"].as_u64() > Some(0),
        "{report}"
    );
    expect(&["--help"], 0, "A backup does");
}
