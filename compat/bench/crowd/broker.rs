//! One mock broker, with its steps in the order of its start.

use std::cell::RefCell;
use std::hash::BuildHasher as _;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail};
use foldhash::HashSet;
use foldhash::quality::FixedState;
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};
use kraftd_core::records::RegisterBrokerRecord;
use kraftd_core::types::{Offset, OffsetAndEpoch};
use kraftd_harness::mock_broker;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::in_background;
use crate::link::{Connection, Link, Quorum, check};
use crate::log::{Download, Fetched, Progress, end_of, fetch};

/// Kafka's default.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The parts of a snapshot in Kafka 4.4 and in 3.9. Half of the mocks ask for each size.
const PART_BYTES: [i32; 2] = [1 << 20, 8 << 20];

/// Hashes of the topic names and indexes, so that a repeated query counts once.
type AskedReplicas = Rc<RefCell<HashSet<u64>>>;

pub(crate) struct Broker {
    id: i32,
    quorum: Rc<Quorum>,
    registration: BrokerRegistrationRequest,
    /// For the log and the snapshots. The heartbeats have a link of their own.
    fetches: Link,
    log_end: OffsetAndEpoch,
    progress: watch::Receiver<Progress>,
    wants_fence: watch::Sender<bool>,
    is_fenced: watch::Sender<bool>,
    asked: AskedReplicas,
    pub(crate) downloads: usize,
}

impl Broker {
    /// A new process of the registered broker, with its disks but without a metadata log.
    pub(crate) async fn start(
        quorum: &Rc<Quorum>,
        cluster_id: &str,
        old: RegisterBrokerRecord,
        progress: watch::Receiver<Progress>,
    ) -> Result<Self> {
        let id = old.broker_id;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let port = listener.local_addr()?.port();
        let asked = AskedReplicas::default();
        in_background(accept(id, listener, asked.clone()));

        Ok(Self {
            id,
            quorum: quorum.clone(),
            registration: mock_broker::registration(cluster_id, id, port)
                .with_rack(old.rack.map(Into::into))
                .with_log_dirs(old.log_dirs),
            fetches: Link::new(quorum),
            log_end: OffsetAndEpoch::BOOTSTRAP,
            progress,
            wants_fence: watch::Sender::new(true),
            is_fenced: watch::Sender::new(true),
            asked,
            downloads: 0,
        })
    }

    pub(crate) async fn download(&mut self) -> Result<()> {
        while self.downloads == 0 {
            self.fetch_next().await?;
        }
        Ok(())
    }

    /// Registers, and starts the heartbeats.
    pub(crate) async fn register(&mut self) -> Result<()> {
        let mut link = Link::new(&self.quorum);
        let attempt = async |connection: &mut Connection| {
            let response = connection.call(4, &self.registration).await?;
            check(response.error_code)?;
            Ok(response.broker_epoch)
        };
        let epoch = link.retry("BrokerRegistration", attempt).await;

        let heartbeats = Heartbeats {
            link,
            request: BrokerHeartbeatRequest::default()
                .with_broker_id(self.id.into())
                .with_broker_epoch(epoch),
            progress: self.progress.clone(),
            wants_fence: self.wants_fence.subscribe(),
            is_fenced: self.is_fenced.clone(),
        };
        in_background(heartbeats.run());
        Ok(())
    }

    pub(crate) async fn catch_up(&mut self, offset: i64) -> Result<()> {
        while self.log_end.offset.0 < offset {
            self.fetch_next().await?;
        }

        // The heartbeats report the observer's offset.
        let has_caught_up = |now: &Progress| now.end.offset.0 >= offset;
        self.progress.wait_for(has_caught_up).await?;
        Ok(())
    }

    pub(crate) async fn unfence(&mut self) -> Result<()> {
        self.wants_fence.send_replace(false);
        let mut is_fenced = self.is_fenced.subscribe();
        is_fenced.wait_for(|is_fenced| !is_fenced).await?;
        Ok(())
    }

    pub(crate) fn asked_replicas(&self) -> usize {
        self.asked.borrow().len()
    }

    /// Fetches once, and downloads the snapshot if the response names one.
    async fn fetch_next(&mut self) -> Result<()> {
        let attempt = async |connection: &mut Connection| {
            let fetched = fetch(connection, self.id, self.log_end, Offset(-1)).await?;
            Ok((fetched, connection.leader_epoch))
        };
        let (fetched, leader_epoch) = self.fetches.retry("Fetch", attempt).await;

        match fetched {
            Fetched::Batches { batches, .. } => {
                self.log_end = batches.last().map_or(self.log_end, end_of);
            }
            Fetched::Snapshot(snapshot) => {
                let download = Download {
                    replica: self.id,
                    snapshot,
                    leader_epoch,
                    part_bytes: PART_BYTES[self.id as usize % PART_BYTES.len()],
                };
                if download.run(&mut self.fetches).await {
                    self.log_end = snapshot;
                    self.downloads += 1;
                }
            }
            Fetched::Diverged => bail!("the leader's log lacks a committed record"),
        }
        Ok(())
    }
}

struct Heartbeats {
    link: Link,
    request: BrokerHeartbeatRequest,
    progress: watch::Receiver<Progress>,
    wants_fence: watch::Receiver<bool>,
    is_fenced: watch::Sender<bool>,
}

impl Heartbeats {
    async fn run(mut self) -> Result<()> {
        loop {
            self.request.current_metadata_offset = self.progress.borrow().end.offset.0 - 1;
            self.request.want_fence = *self.wants_fence.borrow_and_update();
            let attempt = async |connection: &mut Connection| {
                let response = connection.call(1, &self.request).await?;
                check(response.error_code)?;
                Ok(response.is_fenced)
            };
            let is_fenced = self.link.retry("BrokerHeartbeat", attempt).await;
            self.is_fenced.send_replace(is_fenced);

            // As in Kafka, a broker that becomes ready does not wait for its next heartbeat.
            let changed = timeout(HEARTBEAT_INTERVAL, self.wants_fence.changed()).await;
            let is_dropped = matches!(changed, Ok(Err(_)));
            if is_dropped {
                return Ok(());
            }
        }
    }
}

async fn accept(id: i32, listener: TcpListener, asked: AskedReplicas) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        in_background(serve(id, stream, asked.clone()));
    }
}

/// Answers a controller's queries until it closes the connection.
async fn serve(id: i32, mut stream: TcpStream, asked: AskedReplicas) -> Result<()> {
    while let Ok(length) = stream.read_u32().await {
        let mut request = vec![0; length as usize];
        if stream.read_exact(&mut request).await.is_err() {
            break;
        }

        let response = mock_broker::respond(id, request.into(), |topic, index| {
            let hash = FixedState::default().hash_one((topic, index));
            asked.borrow_mut().insert(hash);
        })?;
        if stream.write_all(&response).await.is_err() {
            break;
        }
    }
    Ok(())
}
