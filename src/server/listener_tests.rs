//! Listeners on loopback sockets.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

use super::*;
use crate::config::SecurityProtocol;
use crate::server::OpenFiles;
use crate::server::budget::Budget;
use crate::server::connection::{Cost, Response};

/// Responds with the frame itself; panics when it starts with `p`.
struct Echo;

impl Service for Echo {
    type Request = Bytes;

    fn admit(&self, _: &Peer, header: &[u8]) -> Result<(), Closing> {
        match header[0] {
            b'?' => Err(Closing::Garbage("unknown".to_owned())),
            _ => Ok(()),
        }
    }

    fn check(&self, _: &Peer, frame: Bytes) -> Result<(Cost, Bytes), Closing> {
        let cost = Cost {
            bytes: frame.len(),
            blocks_next: false,
            work: None,
        };
        Ok((cost, frame))
    }

    async fn start(&self, _: &mut Peer, frame: Bytes) -> Result<Response, Closing> {
        assert!(frame[0] != b'p', "a bug");
        let mut answer = (frame.len() as i32).to_be_bytes().to_vec();
        answer.extend_from_slice(&frame);
        Ok(Response::Ready(answer.into()))
    }
}

pub(crate) fn sockets() -> config::Sockets {
    config::Sockets {
        request_bytes_max: 100 << 20,
        queued_requests_max: 500,
        queued_request_bytes_max: None,
        connections_max: i32::MAX as u32,
        connections_per_ip_max: i32::MAX as u32,
        connections_per_ip_overrides: BTreeMap::new(),
        connection_rate_max: i32::MAX as u32,
        idle_ms_max: Some(600_000),
        failed_authentication_delay_ms: 100,
        backlog: 50,
        send_buffer_bytes: Some(102_400),
        receive_buffer_bytes: Some(102_400),
    }
}

pub(crate) fn loopback(host: Option<&str>) -> config::Listener {
    config::Listener {
        endpoint: config::Endpoint {
            name: "CONTROLLER".to_owned(),
            host: host.map(str::to_owned),
            port: 0,
            protocol: SecurityProtocol::Plaintext,
        },
        controller: true,
        connections_max: i32::MAX as u32,
        connection_rate_max: i32::MAX as u32,
    }
}

struct Harness {
    address: SocketAddr,
    shared: Arc<Shared<Echo>>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

async fn harness(limits: Limits) -> Harness {
    let bound = bind(
        &loopback(Some("127.0.0.1")),
        &sockets(),
        ListenerSecurity::default(),
    )
    .await
    .unwrap();
    let address = bound.address;
    let shared = Arc::new(Shared {
        service: Echo,
        connection_limits: ConnectionLimits {
            frame_bytes_max: 100 << 20,
            idle_max: None,
            frame_time_max: Duration::from_secs(60),
            budget: Budget::new(None, 100 << 20),
        },
        limits: Arc::new(limits),
        warnings: Warnings::new(Instant::now()),
        stats: Arc::new(Stats::default()),
    });
    let (stop, stopped) = watch::channel(false);
    let task = tokio::spawn(run(bound, Arc::clone(&shared), stopped));
    Harness {
        address,
        shared,
        stop,
        task,
    }
}

fn unlimited() -> Limits {
    let max = i32::MAX as u32;
    limits(max, max)
}

fn limits(connections_max: u32, per_ip_max: u32) -> Limits {
    let overrides = std::collections::HashMap::new();
    let rate_max = i32::MAX as u32;
    Limits::new(
        connections_max,
        per_ip_max,
        overrides,
        rate_max,
        OpenFiles(None),
    )
}

async fn echo(stream: &mut TcpStream) {
    stream.write_all(b"\0\0\0\x08abcdefgh").await.unwrap();
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"\0\0\0\x08abcdefgh");
}

/// Reads until the server closes or resets the connection.
async fn closed(stream: &mut TcpStream) {
    let mut rest = Vec::new();
    let _ = stream.read_to_end(&mut rest).await;
}

#[tokio::test]
async fn ephemeral_port_is_known() {
    for host in [None, Some("127.0.0.1"), Some("localhost"), Some("0.0.0.0")] {
        let bound = bind(&loopback(host), &sockets(), ListenerSecurity::default())
            .await
            .unwrap();
        assert_ne!(bound.address.port(), 0);
        let at = ("127.0.0.1", bound.address.port());
        assert!(TcpStream::connect(at).await.is_ok(), "{host:?}");
    }
}

#[tokio::test]
async fn port_in_use_is_an_error() {
    let first = bind(
        &loopback(Some("127.0.0.1")),
        &sockets(),
        ListenerSecurity::default(),
    )
    .await
    .unwrap();
    let mut second = loopback(Some("127.0.0.1"));
    second.endpoint.port = first.address.port();
    let error = bind(&second, &sockets(), ListenerSecurity::default())
        .await
        .unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
}

#[tokio::test]
async fn invalid_connections_are_closed_beside_a_valid_one() {
    let at = harness(unlimited()).await;
    let mut good = TcpStream::connect(at.address).await.unwrap();
    echo(&mut good).await;
    let attacks: [&[u8]; 5] = [
        &[0x7f, 0xff, 0xff, 0xff],
        &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc],
        &[0xff; 12],
        b"\0\0\0\x08????????",
        b"GET / HTTP/1.1\r\n\r\n",
    ];
    let mut bad = Vec::new();
    for index in 0..100 {
        let mut stream = TcpStream::connect(at.address).await.unwrap();
        stream
            .write_all(attacks[index % attacks.len()])
            .await
            .unwrap();
        bad.push(stream);
        echo(&mut good).await;
    }
    for stream in &mut bad {
        closed(stream).await;
    }
    echo(&mut good).await;
    assert_eq!(at.shared.warnings.total(), 100);
    assert_eq!(at.shared.stats.accepted.load(Ordering::Relaxed), 101);
}

#[tokio::test]
async fn panic_closes_only_its_own_connection() {
    let at = harness(unlimited()).await;
    let mut good = TcpStream::connect(at.address).await.unwrap();
    let mut bad = TcpStream::connect(at.address).await.unwrap();
    bad.write_all(b"\0\0\0\x08pppppppp").await.unwrap();
    closed(&mut bad).await;
    echo(&mut good).await;
    while at.shared.stats.panicked.load(Ordering::Relaxed) == 0 {
        tokio::task::yield_now().await;
    }
    assert_eq!(at.shared.stats.open.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn connection_above_the_limit_of_its_address_is_closed() {
    let at = harness(limits(100, 1)).await;
    let mut first = TcpStream::connect(at.address).await.unwrap();
    echo(&mut first).await;
    let mut second = TcpStream::connect(at.address).await.unwrap();
    closed(&mut second).await;
    echo(&mut first).await;
    assert_eq!(at.shared.stats.rejected.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn connection_above_the_total_limit_waits_for_a_free_slot() {
    let at = harness(limits(1, u32::MAX)).await;
    let mut first = TcpStream::connect(at.address).await.unwrap();
    echo(&mut first).await;
    let mut second = TcpStream::connect(at.address).await.unwrap();
    second.write_all(b"\0\0\0\x08abcdefgh").await.unwrap();
    echo(&mut first).await;
    assert_eq!(at.shared.stats.accepted.load(Ordering::Relaxed), 1);
    drop(first);
    let mut answer = [0; 12];
    second.read_exact(&mut answer).await.unwrap();
    assert_eq!(at.shared.stats.accepted.load(Ordering::Relaxed), 2);
}

#[test]
fn full_listener_logs_once_a_minute() {
    let start = Instant::now();
    let mut limit = LogLimit::default();
    let is_logged = |seconds: &u64| limit.allows(start + Duration::from_secs(*seconds));
    let seconds: Vec<u64> = (0..150).filter(is_logged).collect();
    assert_eq!(seconds, [0, 60, 120]);
}

#[tokio::test]
async fn stop_closes_the_port_and_all_connections() {
    let at = harness(unlimited()).await;
    let mut open = TcpStream::connect(at.address).await.unwrap();
    echo(&mut open).await;
    at.stop.send(true).unwrap();
    at.task.await.unwrap();
    closed(&mut open).await;
    assert!(TcpStream::connect(at.address).await.is_err());
    assert_eq!(at.shared.stats.open.load(Ordering::Relaxed), 0);
}
