//! Two Java brokers under kraftd.

use std::collections::BTreeMap;

use crate::harness::{Driver, Kind, Quorum, Release, Server, Voters, free_port};

pub(super) const A: i32 = 100;
pub(super) const B: i32 = 101;

pub(super) struct Pair {
    pub(super) release: Release,
    pub(super) ports: BTreeMap<i32, u16>,
    pub(super) driver: Driver,
    /// Removing a broker kills it.
    pub(super) brokers: BTreeMap<i32, Server>,
    pub(super) quorum: Quorum,
}

impl Pair {
    /// With further lines for the files of the controller and of the brokers.
    pub(super) fn start(release: Release, controller: &[&str], brokers: &[&str]) -> Self {
        let mut quorum = Quorum::new(Voters::Dynamic, &[Kind::Kraftd], controller);
        quorum.start_all(&["-r", &release[..3]]);
        let ports = BTreeMap::from([A, B].map(|id| (id, free_port())));
        for (id, port) in &ports {
            quorum.format_broker(*id, *port, release, brokers);
        }
        let mut pair = Self {
            release,
            ports,
            driver: Driver::start(),
            brokers: BTreeMap::new(),
            quorum,
        };
        pair.spawn(A);
        pair.spawn(B);
        for broker in pair.brokers.values_mut() {
            broker.until_says("Kafka Server started");
        }
        pair
    }

    pub(super) fn spawn(&mut self, id: i32) {
        self.brokers
            .insert(id, self.quorum.spawn_broker(id, self.release));
    }

    /// Runs a job whose first argument is the address of a broker.
    #[track_caller]
    pub(super) fn job(&mut self, name: &str, args: &[&str]) {
        let address = format!("localhost:{}", self.ports[&A]);
        self.driver.job(&[&[name, &address], args].concat());
    }
}
