//! A new broker starts with the `node.id` of a running one, and the operator follows the advice.

use crate::advice::cluster::{DEFAULT_SESSION, builder};
use crate::advice::status::{eventually, status};
use crate::harness::{CONTROLLER, Cluster, Kind, Row, finding, release};

const CAN_STOP: [&str; 4] = ["can-stop", "--node=2", "--min-isr=1", "--allow-unavoidable"];
const ROUTE: &str = "/api/v1/can-stop?node=2&min-isr=1&allow-unavoidable=true";

#[runs::with_suite]
fn refused_process_changes_nothing_and_joins_with_its_own_id() {
    let mut cluster = builder(Kind::Kraftd, &[2, 3])
        .lines(&[DEFAULT_SESSION])
        .http()
        .launch(&["--release-version", "3.9"]);
    for (topic, replicas) in [("single", "2"), ("pair", "2,3")] {
        cluster.create(topic, replicas, &[]);
        cluster.job("send", &[topic, "1"]);
    }
    let partitions = |cluster: &Cluster| {
        ["single", "pair"].map(|topic| {
            let path = format!("topics/byName/{topic}/0");
            let text = cluster.kraftd(&["state", &path, "--json"]).out;
            let state: serde_json::Value = text.parse().expect("JSON");
            (
                state["leaderEpoch"].as_i64().expect("an epoch"),
                state["isr"].clone(),
            )
        })
    };
    let before = partitions(&cluster);

    cluster.add_broker(4, release());
    let mistake = "node.id=2\ninitial.broker.registration.timeout.ms=600000";
    cluster.add_to(4, mistake);
    cluster.format(4, &["--ignore-formatted"]);
    cluster.spawn(4);
    cluster[4].until_says("DUPLICATE_BROKER_REGISTRATION");
    until_refused_and_named(&mut cluster);
    cluster.restart(CONTROLLER);
    until_refused_and_named(&mut cluster);

    // The slip: another id, but the old directories.
    cluster.kill(4);
    cluster.node_mut(4).lines.pop();
    cluster.spawn(4);
    cluster[4].until_ends();
    cluster.wipe(4);
    cluster.start(4);
    eventually(|| {
        let (report, answer) = (status(&cluster, &[]), cluster.kraftd(&CAN_STOP));
        let is_well = report["verdict"] == "healthy" && answer.code == Some(0);
        is_well
            .then_some(())
            .ok_or_else(|| format!("{report} {answer:?}"))
    });
    assert_eq!(partitions(&cluster), before);
    for topic in ["single", "pair"] {
        cluster.until_rows("all are in sync", topic, Row::is_all_in_sync);
        assert_eq!(cluster.job("read", &[topic]).len(), 3);
    }
}

fn until_refused_and_named(cluster: &mut Cluster) {
    let refusals = |cluster: &mut Cluster| cluster[4].lines_with("LEADER_NOT_AVAILABLE").len();
    let before = refusals(cluster);
    eventually(|| {
        (refusals(cluster) > before)
            .then_some(())
            .ok_or_else(|| "no refused report".to_owned())
    });
    let address = cluster.address(4);
    eventually(|| {
        let (answer, (code, body)) = (cluster.kraftd(&CAN_STOP), cluster.http(ROUTE));
        let (report, (_, page)) = (status(cluster, &[]), cluster.http("/"));
        let found = finding(&report, "second-process").filter(|found| found["brokers"][0] == 2);
        found.ok_or_else(|| report.to_string())?;
        let views = [report["summary"].to_string(), answer.out, body, page];
        let is_named = views.iter().all(|view| view.contains(&address));
        (is_named && (answer.code, code) == (Some(2), 409))
            .then_some(())
            .ok_or_else(|| views.join("\n"))
    });
    for topic in ["single", "pair"] {
        cluster.job("send", &[topic, "2"]);
    }
}
