//! `kraftd.leadership=prefer` beside two Java voters, while clients write without a pause. All rows
//! are long; `--nocapture` shows the times.

use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kraftd_core::image::configs::BROKER;

use crate::harness::{
    Builder, Kind, OLDEST, Voters, call, connect_for_poll, free_port, hold, is_full, kraftd, now,
    phrase, run, until,
};

const OWN: i32 = 1;
const TIMEOUT: Duration = Duration::from_secs(90);
/// After a leadership below 30 s, a restarted voter suspects a crash, and pauses for minutes.
const LASTING: Duration = Duration::from_secs(32);
/// After a write that failed.
const RETRY: Duration = Duration::from_millis(20);

/// Reports the time of each acknowledgement, and `None` for a failure, until the test ends.
fn write(port: u16, results: &Sender<Option<(Instant, u16)>>) {
    let mut stream = None;
    for value in 1_000_000_u64.. {
        let config = AlterableConfig::default()
            .with_name("log.retention.ms".into())
            .with_value(Some(value.to_string().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(BROKER)
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        stream = stream.or_else(|| connect_for_poll(port, None).ok());
        let response = stream.as_mut().and_then(|it| call(it, 1, &request).ok());
        stream = stream.filter(|_| response.is_some());
        let is_done = response.is_some_and(|it| it.responses.iter().any(|it| it.error_code == 0));
        if results.send(is_done.then(|| (now(), port))).is_err() {
            return;
        }
        if !is_done {
            thread::park_timeout(RETRY);
        }
    }
}

#[runs::in_long_form]
fn preferred_voter_takes_over_from_java_under_writes() {
    for (release, voters) in [(OLDEST, Voters::Static), ("4.4.0", Voters::Dynamic)] {
        let (java, http) = (Kind::Java(release), format!("127.0.0.1:{}", free_port()));
        let mut cluster =
            Builder::quorum(voters, &[Kind::Kraftd, java, java]).launch(&["-r", "3.9-IV0"]);
        cluster.add_to_controllers("kraftd.leadership=prefer");
        cluster.add_to_controllers(&format!("kraftd.http.listener={http}"));
        let (sender, results) = channel();
        for id in cluster.controllers() {
            let (port, sender) = (cluster.port(id), sender.clone());
            thread::spawn(move || write(port, &sender));
        }
        let own = cluster.port(OWN);
        let starts = if is_full() { 10 } else { 2 };
        for start in 1..=starts {
            hold(LASTING);
            cluster.until_caught_up();
            cluster.stop(OWN);
            let (before, mut writes) = (cluster.until_led(&[OWN]).epoch, Vec::new());
            results.try_iter().for_each(drop);
            until("Java commits", TIMEOUT, || {
                writes.extend(results.try_iter().flatten());
                !writes.is_empty()
            });
            let started = now();
            cluster.start(OWN);
            until("kraftd is ready", TIMEOUT, || {
                run(kraftd().args(["health", "--http", &http])).code == Some(0)
            });
            let ready = now();
            until("kraftd commits", TIMEOUT, || {
                writes.extend(results.try_iter().flatten());
                writes.iter().filter(|it| it.1 == own).count() >= 20
            });
            let led = writes.iter().find(|it| it.1 == own).expect("counted").0;
            let pauses = writes.windows(2).map(|it| it[1].0 - it[0].0);
            eprintln!(
                "{release}, start {start}: leads {} ms after it is ready and {} ms after its \
                 start; epochs: {}; longest pause of {} commits: {} ms",
                (led - ready).as_millis(),
                (led - started).as_millis(),
                cluster.until_led(&[]).epoch - before,
                writes.len(),
                pauses.max().unwrap_or_default().as_millis(),
            );
            cluster[OWN].until_says(phrase("it prefers to lead"));
        }
    }
}
