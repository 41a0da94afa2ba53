//! Replays recorded requests of Java brokers to a running kraftd, and compares each response, and
//! at the end the metadata log, with those of the Java controller.
//!
//! Offsets, broker epochs and topic ids differ between two clusters, and are paired. All other
//! differences are listed with their reason in `allowed`.

mod allowed;
mod log;
mod replay;
mod versions;

use std::collections::BTreeSet;

use kraftd_test_support::recording::{RELEASES, frames};

use self::replay::Replay;

/// The replay ends here, because later steps wait for the end of a broker's session.
const REPLAYED_UNTIL: &str = "broker 3 is killed and starts again";

/// The metadata.version that a release formats with.
fn metadata_version(release: &str) -> &'static str {
    match release {
        "3.9.2" => "3.9-IV0",
        "4.0.2" => "4.0-IV3",
        "4.1.2" => "4.1-IV1",
        "4.2.1" => "4.2-IV1",
        "4.3.1" => "4.3-IV0",
        "4.4.0" => "4.4-IV2",
        other => panic!("{other} was not recorded before: it needs a line here"),
    }
}

fn replayed(release: &str) {
    let mut replay = Replay::start(release, metadata_version(release));
    let mut wrong = Vec::new();
    let frames = frames(release, "broker")
        .into_iter()
        .map(|(frame, _)| frame);
    for frame in frames.take_while(|frame| frame.step != REPLAYED_UNTIL) {
        if frame.is_request {
            replay.request(&frame, &mut wrong);
        }
    }
    wrong.extend(replay.log_differences());
    assert!(
        wrong.is_empty(),
        "{release}: {} differ:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
    let served: BTreeSet<&str> = replay.answered.iter().map(String::as_str).collect();
    for api in [
        "AllocateProducerIds",
        "AlterClientQuotas",
        "AlterPartition",
        "AlterPartitionReassignments",
        "AlterUserScramCredentials",
        "AssignReplicasToDirs",
        "BrokerHeartbeat",
        "BrokerRegistration",
        "CreatePartitions",
        "CreateTopics",
        "DeleteTopics",
        "ElectLeaders",
        "Fetch",
        "IncrementalAlterConfigs",
        "ListPartitionReassignments",
        "UpdateFeatures",
    ] {
        assert!(served.contains(api), "{api} was not requested");
    }
}

/// One thread for each release, because each waits some seconds for the end of a session.
#[test]
fn brokers_of_every_release_get_the_responses_of_java() {
    std::thread::scope(|scope| {
        for release in RELEASES {
            scope.spawn(move || replayed(release));
        }
    });
}
