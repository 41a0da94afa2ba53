//! SIGTERM to all controllers and brokers, as from `docker compose down`.

use std::time::Duration;

use rustix::process::Signal;

use crate::harness::{Builder, Cluster, Kind, OLDEST, Scenarios, Voters, hold, now, release};

/// The last broker gets its signal this much later than the others, in every second stop.
const SKEW: Duration = Duration::from_secs(3);

#[runs::in_ci]
fn brokers_that_stop_with_the_controllers_end_cleanly() {
    let mut cluster = launch(3, &[101, 102], "101,102;102,101");
    stop_everything(&mut cluster, SKEW);
}

/// `ROUNDS` sets the number of stops.
#[runs::with_suite]
fn every_stop_of_everything_is_clean() {
    let stops = std::env::var("ROUNDS").map_or(2, |text| text.parse().expect("a number"));
    let suite = [1, 3].map(|voters| (format!("stops/{voters}-voters"), voters));

    let report = Scenarios::select(suite, |_| true).play_in_turn(|voters| {
        let brokers = [101, 102, 103];
        let mut cluster = launch(voters, &brokers, "101,102,103;102,103,101;103,101,102");

        let mut times = Vec::new();
        for skew in [Duration::ZERO, SKEW].into_iter().cycle().take(stops) {
            if !times.is_empty() {
                cluster.start_controllers();
                cluster.start_all(&brokers);
            }
            times.push(stop_everything(&mut cluster, skew));
        }
        format!("until all controllers and all nodes have ended: {times:.1?}")
    });
    report.expect_passed();
}

fn launch(voters: usize, brokers: &[i32], replicas: &str) -> Cluster {
    let format: &[&str] = match release() {
        OLDEST => &["-r", "3.9-IV0"],
        _ => &[],
    };
    let mut cluster = Builder::quorum(Voters::Dynamic, &vec![Kind::Kraftd; voters])
        .without_proxies()
        .brokers(release(), brokers)
        .default_timeouts()
        .launch(format);
    cluster.create("orders", replicas, &[]);
    cluster
}

/// Returns the times until the controllers have ended, and until the brokers have too.
fn stop_everything(cluster: &mut Cluster, skew: Duration) -> (Duration, Duration) {
    cluster.until_rows("all are in sync", "orders", |row| row.is_all_in_sync());
    let (controllers, brokers) = (cluster.controllers(), cluster.brokers());
    let (last_broker, other_brokers) = brokers.split_last().expect("a broker");

    let signalled_at = now();
    for id in controllers.iter().chain(other_brokers) {
        cluster[*id].signal(Signal::TERM);
    }
    hold(skew);
    cluster[*last_broker].signal(Signal::TERM);

    // Without a quorum, a broker would wait for minutes.
    let [controllers_time, whole_time] = [&controllers, &brokers].map(|ids| {
        for id in ids {
            cluster.take(*id).until_ends();
        }
        signalled_at.elapsed()
    });
    for id in brokers {
        let is_clean = cluster.log_dir(id).join(".kafka_cleanshutdown").exists();
        assert!(is_clean, "broker {id} has not ended cleanly");
    }
    (controllers_time, whole_time)
}
