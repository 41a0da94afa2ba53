//! The whole server on loopback sockets, with a mock core.

mod connection;
mod refused_config;
mod sending;
mod sockets;
mod traffic;

use bytes::{Buf, Bytes};
use kafka_protocol::messages as m;
use kafka_protocol::protocol::Decodable;
use kraftd_core::keys::loggers::Loggers;
use kraftd_core::raft::{self, LeaderHint, RaftError};
use kraftd_core::types::ids::METADATA_TOPIC_ID;
use kraftd_core::types::{Epoch, NodeId, Offset};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::core::{Answer, Request};
use super::dispatch::tests::{FakeCore, encoded, frame, harness, recorded_image, settings};
use super::listener::tests::{loopback, sockets};
use super::*;

struct Harness {
    server: Server,
    core: Arc<FakeCore>,
    addresses: Vec<SocketAddr>,
}

async fn serve(hosts: &[Option<&str>]) -> Harness {
    let core = harness(recorded_image()).core;
    let listeners: Vec<_> = hosts.iter().map(|host| loopback(*host)).collect();
    let listening = bind(
        listeners.iter(),
        &sockets(),
        OpenFiles(None),
        Security::default(),
    )
    .await
    .unwrap();
    let addresses = listening.addresses().map(|(_, address)| address).collect();
    let server = listening.serve(
        Arc::clone(&core) as Arc<dyn Core>,
        Arc::new(settings()),
        LogLevels::new(Loggers::default(), Box::new(|_| {})),
    );
    Harness {
        server,
        core,
        addresses,
    }
}

async fn send(stream: &mut TcpStream, frame: &Bytes) {
    let mut bytes = (frame.len() as i32).to_be_bytes().to_vec();
    bytes.extend_from_slice(frame);
    stream.write_all(&bytes).await.unwrap();
}

/// The next response: its correlation id and the rest.
async fn next(stream: &mut TcpStream) -> (i32, Bytes) {
    let length = stream.read_i32().await.unwrap();
    let mut bytes = vec![0; length as usize];
    stream.read_exact(&mut bytes).await.unwrap();
    let mut bytes = Bytes::from(bytes);
    (bytes.get_i32(), bytes)
}

fn fetch() -> Bytes {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

    let topic = FetchTopic::default()
        .with_topic_id(METADATA_TOPIC_ID)
        .with_partitions(vec![FetchPartition::default()]);
    let request = m::FetchRequest::default().with_topics(vec![topic]);
    frame(1, 18, 2, &encoded(&request, 18))
}

async fn next_request(core: &FakeCore) -> (Request, tokio::sync::oneshot::Sender<Answer>) {
    loop {
        if let Some(request) = core.requests.lock().unwrap().pop() {
            return request;
        }
        tokio::task::yield_now().await;
    }
}

fn records(bytes: &'static [u8]) -> Answer {
    Answer::Raft(raft::Response::Fetch(raft::FetchResponse {
        error: RaftError::None,
        hint: LeaderHint {
            leader: Some(NodeId(1)),
            epoch: Epoch(1),
            endpoint: None,
        },
        high_watermark: 3,
        log_start: Offset(0),
        diverging: None,
        snapshot: None,
        records: Bytes::from_static(bytes),
        leader: Default::default(),
    }))
}
