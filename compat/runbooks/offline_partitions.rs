//! "Offline partitions" and "Lost offsets" of emergencies.md, after a broker is lost for good.

use super::blocks::{ELECT, PREVIEW_ELECTION, RESET_OFFSETS, SHOW_OFFLINE};
use super::client::Client;
use super::operator::{Operator, assert_says, nodes};
use crate::harness::{CONTROLLER, Voters, items, mentions};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const LOST_OFFSETS: &str = "emergencies.md#lost-offsets";

#[runs::in_long_form]
fn most_complete_replica_is_elected() {
    let brokers @ [dead, short, best] = [7, 8, 9];
    let mut operator = Operator::launch(nodes(Voters::Dynamic, &[CONTROLLER], &brokers));
    let mut client = Client::new(&operator, &[best]);
    client.create("t", "7,8,9");

    // An unclean election would choose the first live replica, which lacks the message.
    operator.stop(short);
    client.send("t", "kept");
    operator.stop(best);
    operator.destroy(dead);
    operator.start_all(&[short, best]);
    operator.until_output("kraftd elect", |output| {
        output.contains("elect broker 9") && output.contains("8 has a log")
    });

    let preview = operator.failing_step(CONTROLLER, PREVIEW_ELECTION, 2);
    assert_says(&preview, "elect broker 9");
    assert_says(&operator.step(CONTROLLER, ELECT), "broker 9 leads");
    assert_eq!(client.read("t"), ["kept"]);
}

#[runs::in_long_form]
fn group_that_lost_its_offsets_is_reset_to_a_time() {
    let brokers @ [dead, stale] = [7, 8];
    let mut operator = Operator::launch(nodes(Voters::Dynamic, &[CONTROLLER], &brokers));
    let mut client = Client::new(&operator, &brokers);
    client.create("t", "8");
    let offsets_topic = [OFFSETS_TOPIC, "7,8", "cleanup.policy=compact"];
    client.job("create-assigned", &offsets_topic);

    client.send("t", "processed");
    client.commit("group", "t", 0);
    let time = operator.succeed("date -u +%Y-%m-%dT%H:%M:%S.%3N");
    client.send("t", "backlog");

    // Only the lost broker has the last commit.
    operator.stop(stale);
    client.commit("group", "t", 2);
    operator.destroy(dead);
    operator.until_prints("kraftd status", &format!("1 partition of {OFFSETS_TOPIC}"));
    operator.start(stale);
    operator.until_prints("kraftd elect", "elect broker 8");

    // Each view leads the operator to the section, before and after the election.
    operator.export("TOPIC", OFFSETS_TOPIC);
    for block in [SHOW_OFFLINE, PREVIEW_ELECTION] {
        assert_says(&operator.failing_step(CONTROLLER, block, 2), LOST_OFFSETS);
    }
    let (_, page) = operator.http("/");
    assert_says(&page, LOST_OFFSETS);
    operator.step(CONTROLLER, ELECT);
    let status = operator.json("kraftd status --json");
    let mut advice = items(&status["findings"]).filter(|found| found["severity"] == "advice");
    assert!(
        advice.any(|found| mentions(&found["advice"], LOST_OFFSETS)),
        "{status}"
    );
    assert_eq!(client.committed("group", "t"), 0);

    // Kafka does not know the second group, as if all its records were lost.
    operator.export("TOPIC", "t");
    operator.export("TIME", time.trim());
    for group in ["group", "forgotten"] {
        operator.export("GROUP", group);
        operator.step(CONTROLLER, RESET_OFFSETS);
        assert_eq!(client.committed(group, "t"), 1, "{group}");
    }
}
