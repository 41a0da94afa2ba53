//! The image as a tree, as text and as JSON.

use super::*;

#[test]
fn every_listed_node_found_by_path() {
    let image = image();
    let view = view(&image);
    let mut open = vec![(String::new(), Directory::Root)];
    let mut seen = 0;
    while let Some((path, directory)) = open.pop() {
        for (name, node) in view.children(directory) {
            let below = format!("{path}/{name}");
            let (found, same) = view.find(&below).expect(&below);
            assert_eq!(format!("/{found}"), below);
            assert_eq!(format!("{same:?}"), format!("{node:?}"));
            seen += 1;
            if let Node::Directory(inner) = node {
                open.push((below, inner));
            }
        }
    }
    assert_eq!(seen, 70);
}

#[test]
fn json_uses_names_of_metadata_shell() {
    let image = image();
    let document = json_of(view(&image), "/");
    let keys: Vec<&String> = document.as_object().unwrap().keys().collect();
    let shell = [
        "acls",
        "clientQuotas",
        "cluster",
        "configs",
        "delegationToken",
        "features",
        "producerIds",
        "provenance",
        "scram",
        "topics",
    ];
    assert_eq!(keys, shell);
    assert_eq!(
        document["features"],
        json!({"finalized_transaction.version": 2, "metadataVersion": "4.4-IV2"})
    );
    assert_eq!(
        document["provenance"],
        json!({"offset": 40, "epoch": 3, "timestamp": 1_700_000_000_123_i64,
            "time": "2023-11-14T22:13:20.123Z", "knownCommitted": 38})
    );
    let id = ids::base64url(TOPIC_ID);
    assert_eq!(
        document["topics"]["byId"][&id],
        document["topics"]["byName"]["orders"]
    );
    assert_eq!(
        document["topics"]["byName"]["orders"]["11"],
        json!({"replicas": [2, 1],
            "directories": ["AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAQ"],
            "isr": [1], "removingReplicas": [], "addingReplicas": [], "elr": [],
            "lastKnownElr": [], "leader": 1, "leaderRecoveryState": "RECOVERED",
            "leaderEpoch": 4, "partitionEpoch": 5})
    );
    assert_eq!(
        document["acls"]["byId"]["AAAAAAAAAAAAAAAAAAAACQ"]["operation"],
        "READ"
    );
    assert_eq!(
        document["clientQuotas"]["user(<default>)"]["producer_byte_rate"],
        1.5
    );
    assert_eq!(document["producerIds"]["nextProducerId"], 1000);
}

#[test]
fn secrets_masked_unless_requested() {
    let image = image();
    let masked = view(&image);
    let shown = View {
        show_secrets: true,
        ..masked
    };
    let password = "configs/BROKER/ssl.key.password";
    assert_eq!(json_of(masked, password), "[redacted]");
    assert_eq!(json_of(shown, password), "hush");
    assert_eq!(json_of(masked, "configs/TOPIC:orders/retention.ms"), "5");
    let salt = |view| json_of(view, "scram/SCRAM-SHA-256/a/b")["salt"].clone();
    assert_eq!(
        (salt(masked), salt(shown)),
        (json!("[redacted]"), json!("01ff"))
    );
    let owner = |view| json_of(view, "delegationTokens/t1")["owner"].clone();
    assert_eq!(
        (owner(masked), owner(shown)),
        (json!("[redacted]"), json!("User:a"))
    );
    for selector in [
        "/",
        "configs",
        "configs/BROKER",
        "scram/SCRAM-SHA-256",
        "delegationToken",
    ] {
        let text = text_of(masked, selector);
        assert!(!text.contains("hush") && !text.contains("01ff"), "{text}");
    }
}

#[test]
fn selector_accepts_shell_paths_and_short_forms() {
    let image = image();
    let view = view(&image);
    for (written, path) in [
        ("", ""),
        ("/", ""),
        ("image", ""),
        ("/image/topics/byName/", "topics/byName"),
        ("brokers/1", "cluster/brokers/1"),
        ("delegationTokens", "delegationToken"),
        (
            "configs/GROUP:a/b/consumer.session.timeout.ms",
            "configs/GROUP:a/b/consumer.session.timeout.ms",
        ),
        (
            "clientQuotas/user(<default>)",
            "clientQuotas/user(<default>)",
        ),
    ] {
        assert_eq!(view.find(written).unwrap().0, path, "{written}");
    }
}

#[test]
fn unknown_selector_error_lists_similar_names() {
    let image = image();
    let view = view(&image);
    let error = |selector| view.find(selector).unwrap_err().to_string();
    for (selector, sentence) in [
        (
            "topics/byname/orders",
            r#""byname/orders" does not exist in topics; similar: byName"#,
        ),
        (
            "topic",
            r#""topic" does not exist in the image; similar: topics"#,
        ),
        (
            "topics/byName/oders",
            r#""oders" does not exist in topics/byName; similar: orders"#,
        ),
        (
            "topics/byName/xyz/1",
            r#""xyz/1" does not exist in topics/byName, nor a similar name (2 entries)"#,
        ),
        (
            "topics/byName/orders/0/isr",
            r#""isr" does not exist in topics/byName/orders/0, which is a value"#,
        ),
        (
            "cluster/controllers/1",
            r#""1" does not exist in cluster/controllers, which is empty"#,
        ),
        (
            "topics/byName/orders/01",
            r#""01" does not exist in topics/byName/orders; similar: 0, 1, 11"#,
        ),
    ] {
        assert_eq!(error(selector), sentence);
    }
}

#[test]
fn text_shows_directory_as_table_and_leaf_as_fields() {
    let image = image();
    let view = view(&image);
    assert_eq!(
        text_of(view, "topics/byName"),
        "NAME     PARTITIONS  ID\n\
         billing  1           AAAAAAAAAAAAAAAAAAAgAA\n\
         orders   12          AAAAAAAAAAAAAAAAAAAQAA\n"
    );
    let partitions = text_of(view, "topics/byName/billing");
    assert_eq!(
        partitions.lines().next().unwrap(),
        "PARTITION  LEADER  LEADER-EPOCH  EPOCH  REPLICAS  ISR  MORE"
    );
    let broker = text_of(view, "brokers/1");
    assert!(broker.contains("\nrack                  r1\n"), "{broker}");
    assert!(text_of(view, "/").contains("topics/           2 topics, 13 partitions\n"));
    assert!(
        text_of(view, "brokers").contains("\n1   fenced  7      r1    PLAINTEXT://localhost:9092")
    );
}

#[test]
fn open_transaction_hidden() {
    let mut image = image();
    let begin = BeginTransactionRecord::default().into();
    image.replay(&begin, Offset(50)).unwrap();
    for record in topic("late", 0x3000, 1) {
        image.replay(&record, Offset(51)).unwrap();
    }
    let view = view(&image);
    assert!(view.find("topics/byName/late").is_err());
    assert!(text_of(view, "/").contains("2 topics, 13 partitions"));
}

#[test]
fn large_directory_listed_in_order() {
    let mut image = Image::empty();
    let records = (0..20_000_u128).flat_map(|n| topic(&format!("topic-{n}"), 0x1_0000 + n, 1));
    for (offset, record) in (0..).zip(records) {
        image.replay(&record, Offset(offset)).unwrap();
    }
    let view = view(&image);
    let Ok((_, Node::Directory(names))) = view.find("topics/byName") else {
        panic!("a directory");
    };
    assert_eq!(view.children(names).next().unwrap().0, "topic-0");
    assert_eq!(view.children(names).count(), 20_000);
    assert_eq!(json_of(view, "topics/byName/topic-19999/0")["leader"], 1);
    assert_eq!(text_of(view, "topics/byName").lines().count(), 20_001);
}
