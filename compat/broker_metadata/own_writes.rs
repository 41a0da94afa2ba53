//! A client writes through a real broker, and reads at once. `make bench WHAT=reads` measures the
//! misses with the default limit.

use kraftd_core::image::ConfigResource;

use super::compared::Peer;
use crate::harness::{Builder, Cluster, Kind, Voters, release};

const BROKERS: [i32; 2] = [11, 12];
const TOPIC: &str = "orders";
const KEY: &str = "retention.ms";
const WRITES: usize = 50;

/// Other scenarios run beside this one, so it follows the manual's advice for a busy machine.
const RAISED_LIMIT: &str = "kraftd.broker.propagation.wait.ms=250";

/// Returns how many of the writes the other broker has not shown at once.
fn count_misses(writer: &mut Peer, reader: &mut Peer) -> usize {
    let topic = ConfigResource::topic(TOPIC);
    let mut misses = 0;
    for write in 0..WRITES {
        let value = (7_000_000 + write).to_string();
        assert!(writer.set(&topic, KEY, Some(&value)));

        let configs = reader.settings(&topic);
        let config = configs.iter().find(|config| config.name.as_str() == KEY);
        if config.and_then(|config| config.value.as_deref()) != Some(&value) {
            misses += 1;
        }
    }
    misses
}

fn timeouts(cluster: &Cluster) -> u64 {
    let (_, metrics) = cluster.http("/metrics");
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix("kraftd_broker_propagation_timeouts_total "));
    value.expect("the metric").parse().expect("a count")
}

#[runs::in_promises]
fn client_reads_its_write_and_a_frozen_broker_delays_only_one() {
    let mut cluster = Builder::single(Voters::Static, Kind::Kraftd)
        .controller_lines(&[RAISED_LIMIT, "kraftd.protections.enable=false"])
        .brokers(release(), &BROKERS)
        .http()
        .launch(&[]);
    let [mut writer, mut reader] = BROKERS.map(|id| Peer::at(cluster.port(id)));
    assert!(writer.create(TOPIC, &BROKERS[..1], &[]));
    cluster.until_current(&BROKERS);

    // The wait is no guarantee, but without it most of these reads miss.
    let misses = count_misses(&mut writer, &mut reader);
    assert!(misses <= WRITES / 5, "{misses} of {WRITES} reads miss");

    // The first write still succeeds at the limit, and the others no longer wait for that broker.
    cluster.pause(BROKERS[1]);
    let mut same_broker = Peer::at(cluster.port(BROKERS[0]));
    let before = timeouts(&cluster);
    count_misses(&mut writer, &mut same_broker);
    let delayed = timeouts(&cluster) - before;
    assert!(
        (1..=5).contains(&delayed),
        "{delayed} of {WRITES} writes have reached the limit"
    );
}
