//! The comparison with Java's responses accepts only the differences that its rules name.

use std::collections::BTreeMap;

use bytes::Bytes;
use kraftd_core::types::ids::base64url;
use kraftd_harness::differential::bindings::Bindings;
use kraftd_harness::differential::tree;
use serde_json::json;
use uuid::Uuid;

#[test]
fn ids_paired_when_first_seen() {
    let mut bindings = Bindings::default();
    let (a, b) = (Uuid::from_u128(0xA), Uuid::from_u128(0xB));
    let response = |id: Uuid| json!({"name": "t", "topic_id": id.to_string()});
    assert!(bindings.differences(&response(a), &response(b)).is_empty());
    assert_eq!(bindings.id(a), b);
    // In records and texts, ids have another form.
    let record = |id| json!({"topicId": base64url(id)});
    assert!(bindings.differences(&record(a), &record(b)).is_empty());
    assert_eq!(bindings.differences(&record(a), &record(a)).len(), 1);
    assert_eq!(bindings.differences(&record(b), &record(b)).len(), 1);
    let text = |id| json!({"error_message": format!("no topic {}", base64url(id))});
    assert!(bindings.differences(&text(a), &text(b)).is_empty());
}

#[test]
fn epochs_paired_and_replaced_in_texts() {
    let mut bindings = Bindings::default();
    let response = |epoch| json!({"broker_epoch": epoch});
    assert!(bindings.differences(&response(8), &response(9)).is_empty());
    assert_eq!(bindings.differences(&response(8), &response(10)).len(), 1);
    assert_eq!(bindings.differences(&response(-1), &response(9)).len(), 1);
    let text = |epoch: i64| json!({"error_message": format!("epoch {epoch}.")});
    assert!(bindings.differences(&text(8), &text(9)).is_empty());
    assert_eq!(bindings.differences(&text(8), &text(7)).len(), 1);
    let id = json!({"error_message": "directory a08b"});
    assert!(bindings.differences(&id, &id).is_empty());
    assert_eq!(bindings.text("directory a9b-9_9"), "directory a9b-9_9");
}

#[test]
fn order_ignored_only_for_lists_of_structures() {
    let mut bindings = Bindings::default();
    let (java, kraftd) = (
        json!([{"n": 1}, {"n": 2, "a": [1, 2]}]),
        json!([{"n": 2, "a": [1, 2]}, {"n": 1}]),
    );
    assert!(bindings.differences(&java, &kraftd).is_empty());
    let other = json!([{"n": 1}, {"n": 2, "a": [2, 1]}]);
    assert_eq!(bindings.differences(&java, &other).len(), 2);
    assert_eq!(bindings.differences(&java, &json!([{"n": 1}])).len(), 1);
    bindings.use_rules(&[]);
    assert!(!bindings.differences(&java, &kraftd).is_empty());
}

#[test]
fn debug_text_of_all_kinds_parsed() {
    #[derive(Debug)]
    #[expect(dead_code, reason = "read through Debug")]
    struct Inner(Option<i32>, &'static str);
    #[derive(Debug)]
    #[expect(dead_code, reason = "read through Debug")]
    struct Outer {
        id: Uuid,
        rate: f64,
        none: Option<i32>,
        empty: Vec<i32>,
        inner: Vec<Inner>,
        bytes: Bytes,
        unknown_tagged_fields: BTreeMap<i32, Bytes>,
        last: bool,
    }
    let outer = Outer {
        id: Uuid::from_u128(7),
        rate: -1.5,
        none: None,
        empty: Vec::new(),
        inner: vec![Inner(Some(-1), "a \"b\", \\ \u{1}é")],
        bytes: Bytes::from_static(&[0, 255, b'a', b'"']),
        unknown_tagged_fields: BTreeMap::new(),
        last: true,
    };
    let expected = json!({
        "id": "00000000-0000-0000-0000-000000000007",
        "rate": -1.5,
        "none": null,
        "empty": [],
        "inner": [[-1, "a \"b\", \\ \u{1}é"]],
        "bytes": "00ff6122",
        "last": true,
    });
    assert_eq!(tree::of(&outer).expect("valid debug text"), expected);
}
