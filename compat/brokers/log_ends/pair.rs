//! Two Java brokers under kraftd.

use crate::harness::{Brokers, Driver, Kind, Quorum, Release, Voters};

pub(super) const A: i32 = 100;
pub(super) const B: i32 = 101;

pub(super) struct Pair {
    pub(super) release: Release,
    pub(super) driver: Driver,
    pub(super) brokers: Brokers,
    pub(super) quorum: Quorum,
}

impl Pair {
    /// With further lines for the files of the controller and of the brokers.
    pub(super) fn start(release: Release, controller: &[&str], brokers: &[&str]) -> Self {
        let mut quorum = Quorum::new(Voters::Dynamic, &[Kind::Kraftd], controller);
        quorum.start_all(&["-r", &release[..3]]);
        let mut pair = Self {
            release,
            driver: Driver::start(),
            brokers: Brokers::new(&[A, B]),
            quorum,
        };
        for id in [A, B] {
            pair.quorum
                .format_broker(id, pair.brokers.port(id), release, brokers);
            pair.spawn(id);
        }
        pair.brokers.until_started(&[A, B]);
        pair
    }

    pub(super) fn spawn(&mut self, id: i32) {
        self.brokers
            .run(id, self.quorum.spawn_broker(id, self.release));
    }

    /// Runs a job whose first argument is the address of a broker.
    #[track_caller]
    pub(super) fn job(&mut self, name: &str, args: &[&str]) {
        let address = self.brokers.address(A);
        self.driver.job(&[&[name, &address], args].concat());
    }
}
