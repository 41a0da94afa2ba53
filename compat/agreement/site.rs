//! Controllers, and Java brokers with two disks each.

use std::net::TcpStream;
use std::time::Duration;

use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::Request;
use kraftd::observer::metadata::past::{self, At};
use kraftd_core::image::Image;

use crate::differential::run::AUTHORIZER;
use crate::harness::{Brokers, Kind, Quorum, Voters, call, connect, release, until};

pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

const BROKER_LINES: [&str; 6] = [
    "broker.heartbeat.interval.ms=500",
    "auto.create.topics.enable=false",
    "log.retention.check.interval.ms=500",
    "log.initial.task.delay.ms=0",
    "log.index.size.max.bytes=10000",
    "replica.fetch.backoff.ms=200",
];

/// A connection that outlasts a busy server.
pub(super) struct Peer(TcpStream);

impl Peer {
    pub(super) fn at(port: u16) -> Self {
        let stream = connect(port, None).expect("the node listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        Self(stream)
    }

    #[track_caller]
    pub(super) fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        call(&mut self.0, version, request).expect("a response")
    }
}

pub(super) struct Site {
    pub(super) brokers: Brokers,
    /// Dropped last, with the directories of the brokers.
    pub(super) quorum: Quorum,
}

impl Site {
    pub(super) fn start(voters: &[Kind], ids: &[i32]) -> Self {
        let mut quorum = Quorum::new(Voters::Static, voters, &AUTHORIZER);
        quorum.add_line("broker.session.timeout.ms=6000");
        quorum.start_all(&[]);
        let mut brokers = Brokers::new(ids);
        for &id in ids {
            let first = quorum.broker_dir(id);
            let disks = format!("log.dirs={0},{0}-second", first.display());
            let lines = [&BROKER_LINES[..], &AUTHORIZER, &[&disks]].concat();
            quorum.format_broker(id, brokers.port(id), release(), &lines);
            brokers.run(id, quorum.spawn_broker(id, release()));
        }
        brokers.until_started(ids);
        Self { brokers, quorum }
    }

    pub(super) fn broker(&self, id: i32) -> Peer {
        Peer::at(self.brokers.port(id))
    }

    pub(super) fn controller(&mut self) -> Peer {
        let leader = self.quorum.until_led(&[]).leader;
        Peer::at(self.quorum.member(leader).port)
    }

    pub(super) fn restart(&mut self, id: i32) {
        self.brokers.take(id).stop();
        self.start_broker(id);
    }

    pub(super) fn start_broker(&mut self, id: i32) {
        self.brokers
            .run(id, self.quorum.spawn_broker(id, release()));
        self.brokers.until_started(&[id]);
    }

    /// The leader's log, replayed record by record.
    pub(super) fn image(&mut self) -> Image {
        let leader = self.quorum.until_led(&[]).leader;
        let loaded = past::load(&self.quorum.log_dir(leader), At::NEWEST, &mut |_, _| {});
        loaded.expect("a readable log").image
    }

    /// Waits until each broker has begun to apply a record after all committed ones.
    pub(super) fn until_applied(&mut self) {
        let request = ApiVersionsRequest::default()
            .with_client_software_name("compat".into())
            .with_client_software_version("1".into());
        // The first such record can be in one delta with the earlier ones.
        for _ in 0..2 {
            let end = self.quorum.until_led(&[]).high_watermark;
            for id in self.brokers.running() {
                until("a current broker", TIMEOUT, || {
                    self.broker(id).call(3, &request).finalized_features_epoch >= end
                });
            }
        }
    }
}
