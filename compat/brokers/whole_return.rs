//! A whole cluster returns after a power cut: the small form of `make bench WHAT=return`.

use std::process::Command;

use crate::harness::{Builder, Kind, Voters, example, run};

/// The snapshot has 1.3 MB, so a broker of Kafka 4.4 needs two parts.
const PARTITIONS: usize = 10_000;
/// Together they ask for more than `queued.max.request.bytes`.
const BROKERS: usize = 150;

#[runs::in_ci]
fn all_brokers_download_the_snapshot_and_are_compared_under_one_leader() {
    let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3])
        .without_proxies()
        .build();
    let voters = cluster.controllers();
    for id in &voters {
        cluster.format(*id, &[]);
        let generated = run(Command::new(example("generate"))
            .env("DOWN", "1")
            .env("BROKERS", BROKERS.to_string())
            .arg(cluster.log_dir(*id))
            .arg(PARTITIONS.to_string()));
        assert_eq!(generated.code, Some(0), "{generated:?}");
    }
    cluster.start_controllers();
    cluster.until_caught_up();

    // It ends with 0 only when every partition has a leader.
    let ended = run(Command::new(example("crowd"))
        .arg(cluster.log_dir(voters[0]))
        .args(voters.iter().map(|id| cluster.port(*id).to_string())));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    println!("{}{}", ended.out, ended.err);

    let count = |name: &str| -> usize {
        let mut lines = ended.out.lines().filter_map(|line| line.split_once('\t'));
        let (_, count) = lines.find(|(found, _)| *found == name).unwrap();
        count.parse().unwrap()
    };
    assert_eq!(count("elections"), 0);
    assert_eq!(count("downloads"), BROKERS);
    assert_eq!(count("replicas"), 3 * PARTITIONS);
    assert_eq!(count("asked"), 3 * PARTITIONS);
}
