//! Clients that write to every voter and watch it all the time, and the history that they record.
//! They connect past the proxies, so they also reach a leader that the others cannot.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kraftd_core::keys::GROUP;

use crate::harness::{Cluster, Kind, Login, call, connect_for_poll, describe_quorum, now, until};

/// Each write sets this key of a new group, which costs the brokers little.
pub(super) const KEY: &str = "consumer.session.timeout.ms";
/// The pause after each attempt, and so the precision of all times.
const WRITE_PAUSE: Duration = Duration::from_millis(50);
const WATCH_PAUSE: Duration = Duration::from_millis(400);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// An acknowledged write.
#[derive(Debug, Clone)]
pub(super) struct Written {
    pub(super) group: String,
    pub(super) voter: i32,
    pub(super) sent: Instant,
    pub(super) acknowledged: Instant,
}

/// A voter's 200 for `/readyz`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ready {
    pub(super) voter: i32,
    pub(super) requested: Instant,
    pub(super) responded: Instant,
}

#[derive(Default)]
pub(super) struct History {
    /// In the order of their acknowledgements.
    pub(super) writes: Vec<Written>,
    pub(super) ready: Vec<Ready>,
    /// Each new high watermark of a leader, and when a client saw it.
    pub(super) commits: Vec<(i64, Instant)>,
    /// Each voter's 503 for `/livez`.
    pub(super) not_live: Vec<(i32, String)>,
    /// Each epoch with a voter that responded as its leader.
    pub(super) leaders: BTreeSet<(i32, i32)>,
}

impl History {
    /// The first write that was sent at this time or later.
    pub(super) fn first_write(&self, from: Instant, not_by: Option<i32>) -> Option<&Written> {
        let known = self.writes.partition_point(|it| it.acknowledged < from);
        let mut later = self.writes[known..].iter();
        later.find(|it| it.sent >= from && Some(it.voter) != not_by)
    }

    /// The longest time without an acknowledgement between two moments.
    pub(super) fn longest_pause(&self, from: Instant, to: Instant) -> Duration {
        let times = self.writes.iter().map(|it| it.acknowledged);
        let times = times.filter(|it| (from..to).contains(it));
        let times = Vec::from_iter([from].into_iter().chain(times).chain([to]));
        let pauses = times.windows(2).map(|pair| pair[1] - pair[0]);
        pauses.max().unwrap_or_default()
    }
}

/// Dropping it ends the clients.
pub(super) struct Clients(Arc<Mutex<History>>);

/// How the clients reach one voter.
#[derive(Clone)]
struct Target {
    voter: i32,
    port: u16,
    login: Option<Login>,
    http: Option<u16>,
    history: Weak<Mutex<History>>,
}

impl Clients {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let history = Arc::default();
        for voter in cluster.controllers() {
            let member = cluster.node(voter);
            let target = Target {
                voter,
                port: member.view_port,
                login: cluster.login(),
                http: member.http_port.filter(|_| member.kind == Kind::Kraftd),
                history: Arc::downgrade(&history),
            };
            let watched = target.clone();
            thread::spawn(move || target.write());
            thread::spawn(move || watched.watch());
        }
        Self(history)
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.0.lock().expect("no client panics")
    }
}

impl Target {
    /// `None` once the clients have ended.
    fn record(&self, change: impl FnOnce(&mut History)) -> Option<()> {
        change(&mut self.history.upgrade()?.lock().expect("no client panics"));
        Some(())
    }

    fn write(&self) -> Option<()> {
        let mut stream = None;
        let mut number = 0;
        loop {
            number += 1;
            let (voter, sent) = (self.voter, now());
            let group = format!("w-{voter}-{number}");
            stream = stream.or_else(|| open(self.port, self.login.as_ref()));
            let result = stream.as_mut().map(|it| set(it, [group.clone()], 50_000));
            stream = stream.filter(|_| matches!(result, Some(Ok(_))));
            self.record(|history| {
                let written = Written {
                    group,
                    voter,
                    sent,
                    acknowledged: now(),
                };
                let is_done = matches!(result, Some(Ok(true)));
                history.writes.extend(is_done.then_some(written));
            })?;
            thread::park_timeout(WRITE_PAUSE);
        }
    }

    fn watch(&self) -> Option<()> {
        loop {
            let (voter, requested) = (self.voter, now());
            let [ready, live] = ["/readyz", "/livez"].map(|path| get(self.http?, path));
            let responded = now();
            let follows = (ready.as_ref()).is_some_and(|(_, body)| body.contains("\"follower\""));
            let view = (!follows).then(|| describe_quorum(self.port, self.login.as_ref()));
            let view = view.flatten();
            self.record(|history| {
                if let Some(view) = view {
                    history.leaders.insert((view.epoch, view.leader));
                    if view.high_watermark > history.commits.last().map_or(0, |it| it.0) {
                        history.commits.push((view.high_watermark, now()));
                    }
                }
                if let Some((200, _)) = ready {
                    history.ready.push(Ready {
                        voter,
                        requested,
                        responded,
                    });
                }
                if let Some((503, reason)) = live {
                    history.not_live.push((voter, reason));
                }
            })?;
            thread::park_timeout(WATCH_PAUSE);
        }
    }
}

fn open(port: u16, login: Option<&Login>) -> Option<TcpStream> {
    let stream = connect_for_poll(port, login).ok()?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).ok()?;
    Some(stream)
}

/// Sets the key of these groups in one request; true if it was acknowledged.
fn set(
    stream: &mut TcpStream,
    groups: impl IntoIterator<Item = String>,
    value: u32,
) -> io::Result<bool> {
    let config = AlterableConfig::default()
        .with_name(KEY.into())
        .with_value(Some(value.to_string().into()));
    let resources = groups.into_iter().map(|group| {
        AlterConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(group.into())
            .with_configs(vec![config.clone()])
    });
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
    let results = call(stream, 1, &request)?.responses;
    Ok(!results.is_empty() && results.iter().all(|it| it.error_code == 0))
}

/// Adds 2 MB to the log, in batches of 50 kB. The metadata grows only by the first batch.
#[track_caller]
pub(super) fn write_backlog(cluster: &mut Cluster) {
    let groups = Vec::from_iter((0..10).map(|it| format!("{it:x<5000}")));
    for batch in 0..40 {
        until("a batch of the backlog", 2 * RESPONSE_TIMEOUT, || {
            let leader = cluster.leader();
            let stream = open(cluster.node(leader).view_port, cluster.login().as_ref());
            stream
                .is_some_and(|mut it| set(&mut it, groups.clone(), 50_000 + batch).unwrap_or(false))
        });
    }
}

/// Status and body of a route; `None` if the node does not respond.
pub(super) fn get(port: u16, path: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).ok()?;
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some((status, body.to_owned()))
}
