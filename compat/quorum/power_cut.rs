//! Java takes over the directories of a quorum that lost its power just after a failover, when the
//! files that kraftd writes later are as old as `protocol-tests/power/` allows.

use std::fs;

use serde_json::{Value, json};

use super::{JAVA, Loaded};
use crate::harness::{Builder, Kind, Voters};

const EPOCHS: &str = "leader-epoch-checkpoint";

#[runs::in_ci]
fn java_takes_over_after_a_power_cut_during_a_failover() {
    let builder = Builder::quorum(Voters::Dynamic, &[Kind::under_test(); 3]);
    // All Java controllers start at once, and refuse clients until they know of a commit.
    let mut cluster = Loaded::tolerating("UnsupportedVersionException", builder, "4.4.0");
    let old = cluster.leader();
    cluster.kill(old);
    cluster.until_more_work(2);
    let view = cluster.until_led(&[]);
    let (leader, voter) = (
        view.leader,
        cluster.controllers().iter().sum::<i32>() - old - view.leader,
    );
    for id in [leader, voter] {
        cluster.kill(id);
        let path = cluster.metadata_dir(id).join(EPOCHS);
        let text = fs::read_to_string(&path).unwrap_or_default();
        let last = format!("{} ", view.epoch);
        let older = Vec::from_iter(text.lines().skip(2).filter(|it| !it.starts_with(&last)));
        let lines = String::from_iter(older.iter().map(|it| format!("{it}\n")));
        fs::write(path, format!("0\n{}\n{lines}", older.len())).expect("a writable file");
    }
    let path = cluster.metadata_dir(voter).join("quorum-state");
    let state = fs::read_to_string(&path).expect("a vote");
    let mut state: Value = state.parse().expect("JSON");
    (state["leaderId"], state["votedId"]) = (json!(-1), json!(leader));
    state["votedDirectoryId"] = json!(cluster.directory_id(leader));
    fs::write(path, state.to_string()).expect("a writable file");

    // Only these two have all records, and the old leader must find where its log diverges.
    for id in cluster.controllers() {
        cluster.spawn_as(id, JAVA);
    }
    cluster.until_caught_up();
    cluster.until_more_work(2);
    for id in [leader, voter] {
        let text = fs::read_to_string(cluster.metadata_dir(id).join(EPOCHS));
        let text = text.expect("Java has written it");
        assert!(text.contains(&format!("\n{} ", view.epoch)), "{text}");
    }
    cluster.verify();
}
