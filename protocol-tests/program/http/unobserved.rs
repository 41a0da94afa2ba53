//! What the page shows of periods and facts that it has not observed.

use std::fs;

use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{
    FeatureLevelRecord, FenceBrokerRecord, NoOpRecord, Record, RegisterBrokerRecord,
};
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::{Epoch, Offset, Timestamp};

use super::page::{shows, words};
use super::*;

/// 2026-05-28 at 10:00:00 UTC.
const START_MS: i64 = 1_779_962_400_000;
const GAP: &str = "no commits from 2026-05-28 10:00:03 UTC to 2026-05-28 10:01:03 UTC";

fn broker(broker_id: i32) -> Record {
    Record::from(RegisterBrokerRecord {
        broker_id,
        fenced: false,
        ..Default::default()
    })
}

/// The log of a leader that was frozen for a minute after offset 5, and then fenced broker 11.
fn log_with_gap() -> Vec<u8> {
    let version = FeatureLevelRecord {
        name: METADATA_VERSION.into(),
        feature_level: 7,
        ..Default::default()
    };
    let fencing = FenceBrokerRecord {
        id: 11,
        ..Default::default()
    };
    let no_op = || Record::from(NoOpRecord::default());
    let records = [
        (0, version.into()),
        (0, broker(11)),
        (0, broker(12)),
        (1, no_op()),
        (2, no_op()),
        (3, no_op()),
        (63, no_op()),
        (64, fencing.into()),
        (65, no_op()),
    ];

    let mut bytes = Vec::new();
    for (offset, (second, record)) in (0..).zip(records) {
        let time = Timestamp(START_MS + second * 1_000);
        let mut batch = BatchBuilder::data(Offset(offset), Epoch(1), time);
        batch.push(None, Some(&record.at(0).encode().unwrap()));
        bytes.extend_from_slice(batch.build().bytes());
    }
    bytes
}

#[test]
fn period_without_commits_is_unknown_in_the_graph_and_as_an_earlier_state() {
    let node = Node::new();
    node.format(CLUSTER, &["--standalone"]).assert(0, "");
    fs::write(node.log(), log_with_gap()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (client, line) = Client::new("");
    let observer = serve(
        program::kraftd(&["observe", "--dir", "data", "--source", node.root()])
            .arg(format!("--override={line}"))
            .current_dir(&dir),
    );
    observer.output.await_line("Caught up");
    let client = client.with_token_in(dir.path().join("data"));

    let overview = client.await_text("/", "down ≥ 1 s");
    overview.assert(200, r#"<rect class="unobserved""#);
    overview.assert(200, &format!("<desc>unknown, {GAP}</desc>"));
    let caveat = format!("Broker 11 may have failed earlier: this node has seen {GAP}");
    shows(&client, "", &["offline none seen", &caveat]);

    let is_green = |query| client.get(query).body.contains("state healthy");
    for query in ["at=2026-05-28T10:00:30Z", "at=5"] {
        shows(&client, query, &["Earlier state: unknown", GAP]);
    }
    assert!(!is_green("/?at=2026-05-28T10:00:30Z") && !is_green("/?at=5"));
    assert!(is_green("/?at=4") && is_green("/?at=6"));

    let before_history = "unknown, before this node's history";
    shows(&client, "period=1h", &[before_history]);
    assert!(!words(&client, "period=all").contains(before_history));
}
