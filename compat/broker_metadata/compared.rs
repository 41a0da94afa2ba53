//! Controllers, and Java brokers with two disks each.

use std::net::TcpStream;
use std::time::Duration;

use kafka_protocol::protocol::Request;
use kraftd::inspection::source::past::{self, At};
use kraftd_core::image::Image;

use crate::differential::run::AUTHORIZER;
use crate::harness::{Builder, Cluster, Kind, Voters, call, connect, extends_cluster, release};

pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

const BROKER_LINES: [&str; 6] = [
    "broker.heartbeat.interval.ms=500",
    "auto.create.topics.enable=false",
    "log.retention.check.interval.ms=500",
    "log.initial.task.delay.ms=0",
    "log.index.size.max.bytes=10000",
    "replica.fetch.backoff.ms=200",
];

/// A connection to a node that must respond.
pub(super) struct Peer(TcpStream);

impl Peer {
    pub(super) fn at(port: u16) -> Self {
        Self(connect(port, None).expect("the node listens"))
    }

    #[track_caller]
    pub(super) fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        call(&mut self.0, version, request).expect("a response")
    }
}

/// A cluster whose brokers the tests compare with the controller's image.
pub(super) struct Compared {
    cluster: Cluster,
}

extends_cluster!(Compared);

impl Compared {
    pub(super) fn launch(voters: &[Kind], ids: &[i32]) -> Self {
        Self::launch_with(voters, ids, &[], &[])
    }

    /// With further lines for the brokers' files, and options for `format`.
    pub(super) fn launch_with(
        voters: &[Kind],
        ids: &[i32],
        lines: &[&str],
        format: &[&str],
    ) -> Self {
        let cluster = Builder::quorum(Voters::Static, voters)
            .lines(&AUTHORIZER)
            .controller_lines(&["broker.session.timeout.ms=6000"])
            .brokers(release(), ids)
            .broker_lines(&BROKER_LINES)
            .broker_lines(lines)
            .two_disks()
            .launch(format);
        Self { cluster }
    }

    pub(super) fn broker(&self, id: i32) -> Peer {
        Peer::at(self.port(id))
    }

    pub(super) fn controller(&mut self) -> Peer {
        let leader = self.leader();
        Peer::at(self.port(leader))
    }

    /// The leader's log, replayed record by record.
    pub(super) fn image(&mut self) -> Image {
        let leader = self.leader();
        let loaded = past::load(&self.log_dir(leader), At::NEWEST, &mut |_, _| {});
        loaded.expect("a readable log").image
    }

    /// Waits until each broker has begun to apply a record after all committed ones.
    pub(super) fn until_applied(&mut self) {
        let brokers = self.started_brokers();
        // The first such record can be in one delta with the earlier ones.
        for _ in 0..2 {
            self.until_current(&brokers);
        }
    }
}
