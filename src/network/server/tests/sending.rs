//! Responses with a part of a file, over a plain socket and over a stream that copies, as TLS does.

use std::io::Write as _;

use tokio::io::DuplexStream;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::*;
use crate::server::closing::Closing;
use crate::server::limits::budget::Reservation;
use crate::server::sending::{Payload, ResponseFrame, send};
use kraftd_storage::threads::FilePart;

const PART_BYTES: usize = 300_001;

/// A response with a part of a file, and all its bytes.
fn download() -> (ResponseFrame, Vec<u8>) {
    let content = Vec::from_iter((0..PART_BYTES).map(|at| (at % 251) as u8));
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(&content).unwrap();

    let part = Payload::File(FilePart::whole(file.path()).unwrap());
    let frame = ResponseFrame {
        payload: Some((part, Bytes::from_static(b"end"))),
        ..Bytes::from_static(b"start").into()
    };
    (frame, [b"start", &content[..], b"end"].concat())
}

/// Limits whose budget for downloads has room for one copying stream, and evicts early.
fn limits() -> ConnectionLimits {
    let mut downloads = Budget::new(Some(100_000), 0);
    downloads.wait_max = Duration::from_millis(20);
    ConnectionLimits {
        downloads,
        ..connection_limits(&sockets())
    }
}

fn send_by_copy(
    mut frame: ResponseFrame,
    limits: &ConnectionLimits,
) -> (DuplexStream, JoinHandle<Result<(), Closing>>) {
    let limits = limits.clone();
    let (client, server) = tokio::io::duplex(1_000);
    let task = tokio::spawn(async move {
        let (_, mut writer) = tokio::io::split(server);
        send(&mut writer, &mut frame, &Reservation::default(), &limits).await
    });
    (client, task)
}

async fn read_all(mut client: impl AsyncReadExt + Unpin) -> Vec<u8> {
    let mut bytes = Vec::new();
    client.read_to_end(&mut bytes).await.unwrap();
    bytes
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn plain_download_needs_no_memory() {
    let limits = limits();
    let _all = limits.downloads.try_reserve(usize::MAX).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap());
    let received = tokio::spawn(read_all(client.await.unwrap()));

    let (mut server, _) = listener.accept().await.unwrap();
    let (mut frame, expected) = download();
    let request_memory = Reservation::default();
    let mut writer = server.split().1;
    send(&mut writer, &mut frame, &request_memory, &limits)
        .await
        .unwrap();
    drop(server);
    assert!(received.await.unwrap() == expected);
}

#[tokio::test]
async fn reader_that_pins_the_budget_is_evicted_only_after_the_time_for_its_part() {
    let limits = limits();
    let began = Instant::now();
    let (mut slow, slow_task) = send_by_copy(download().0, &limits);
    slow.read_u8().await.unwrap();

    let (frame, expected) = download();
    let (waiting, waiting_task) = send_by_copy(frame, &limits);
    let evicted = slow_task.await.unwrap();
    let Err(Closing::NoMemory(shortage)) = evicted else {
        panic!("{evicted:?}")
    };
    assert!(shortage.to_string().contains("less than 1 MB/s"));
    // A busy machine can only make this later.
    assert!(began.elapsed() >= Duration::from_micros(PART_BYTES as u64));

    assert!(read_all(waiting).await == expected);
    waiting_task.await.unwrap().unwrap();
}

#[tokio::test]
async fn response_that_holds_no_memory_is_never_evicted() {
    let mut limits = limits();
    limits.budget.wait_max = Duration::ZERO;
    limits.downloads.wait_max = Duration::ZERO;
    let for_voter = ResponseFrame {
        payload: Some((Payload::Memory(vec![1; 5_000].into()), Bytes::new())),
        ..ResponseFrame::default()
    };
    let (mut voter, task) = send_by_copy(for_voter, &limits);
    voter.read_u8().await.unwrap();

    // Each failed reservation evicts all that it may.
    for budget in [&limits.budget, &limits.downloads] {
        let _all = budget.try_reserve(usize::MAX).unwrap();
        assert!(budget.try_reserve(usize::MAX).is_none());
    }
    assert_eq!(read_all(voter).await.len(), 4_999);
    task.await.unwrap().unwrap();
}
