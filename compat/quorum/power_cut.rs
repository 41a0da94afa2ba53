//! Java takes over the directories of a quorum that lost its power just after a failover, when the
//! files that kraftd writes later are as old as `protocol-tests/power/` allows.

use std::fs;

use serde_json::{Value, json};

use super::{Cluster, JAVA};
use crate::harness::{Kind, Quorum, Voters};

const EPOCHS: &str = "leader-epoch-checkpoint";

#[runs::in_ci]
fn java_takes_over_after_a_power_cut_during_a_failover() {
    let mut quorum = Quorum::new(Voters::Dynamic, &[Kind::under_test(); 3], &[]);
    // All Java controllers start at once, and refuse clients until they know of a commit.
    quorum.tolerated = Some("UnsupportedVersionException");
    let mut cluster = Cluster::start_on(quorum, "4.4.0");
    let old = cluster.quorum.until_led(&[]).leader;
    cluster.quorum.kill(old);
    cluster.until_more_work(2);
    let quorum = &mut cluster.quorum;
    let view = quorum.until_led(&[]);
    let (leader, voter) = (
        view.leader,
        quorum.ids().iter().sum::<i32>() - old - view.leader,
    );
    for id in [leader, voter] {
        quorum.kill(id);
        let path = quorum.metadata_dir(id).join(EPOCHS);
        let text = fs::read_to_string(&path).unwrap_or_default();
        let last = format!("{} ", view.epoch);
        let older = Vec::from_iter(text.lines().skip(2).filter(|it| !it.starts_with(&last)));
        let lines = String::from_iter(older.iter().map(|it| format!("{it}\n")));
        fs::write(path, format!("0\n{}\n{lines}", older.len())).expect("a writable file");
    }
    let meta = fs::read_to_string(quorum.log_dir(leader).join("meta.properties"));
    let meta = meta.expect("a formatted directory");
    let directory = meta.lines().find_map(|it| it.strip_prefix("directory.id="));
    let path = quorum.metadata_dir(voter).join("quorum-state");
    let state = fs::read_to_string(&path).expect("a vote");
    let mut state: Value = state.parse().expect("JSON");
    (state["leaderId"], state["votedId"]) = (json!(-1), json!(leader));
    state["votedDirectoryId"] = json!(directory);
    fs::write(path, state.to_string()).expect("a writable file");

    // Only these two have all records, and the old leader must find where its log diverges.
    for id in quorum.ids() {
        quorum.spawn(id, JAVA);
    }
    quorum.until_caught_up();
    cluster.until_more_work(2);
    for id in [leader, voter] {
        let text = fs::read_to_string(cluster.quorum.metadata_dir(id).join(EPOCHS));
        let text = text.expect("Java has written it");
        assert!(text.contains(&format!("\n{} ", view.epoch)), "{text}");
    }
    cluster.verify();
}
