//! A connection over an in-memory pipe, with a service whose behaviour the API key selects.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kraftd_core::types::{Principal, SecurityProtocol};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::server::client::{ClientInfo, Peer};
use crate::server::closing::{Closing, InvalidInput, NormalEnd};
use crate::server::connection::*;
use crate::server::limits::ConnectionLimits;
use crate::server::limits::budget::{Budget, HeavyWork};
use crate::server::sending::ResponseFrame;

const ECHO: i16 = 1;
const PENDING: i16 = 2;
const BLOCKING: i16 = 4;
const HEAVY: i16 = 5;
/// Throttles for as many milliseconds as its correlation id says.
const MUTED: i16 = 6;
const DESCRIBE: i16 = 7;
const LONG: i16 = 8;
/// The length of the response to `LONG`.
const LONG_BYTES: usize = 700_000;
const UNKNOWN: i16 = 99;

/// Responds with the frame itself; to `PENDING` and `BLOCKING` when the test allows it.
#[derive(Default)]
struct Fake {
    pending: Mutex<HashMap<i32, oneshot::Sender<()>>>,
    started: AtomicUsize,
}

fn response(frame: &Bytes) -> Bytes {
    let mut bytes = (frame.len() as i32).to_be_bytes().to_vec();
    bytes.extend_from_slice(frame);
    bytes.into()
}

fn key(frame: &[u8]) -> i16 {
    i16::from_be_bytes([frame[0], frame[1]])
}

impl Service for Arc<Fake> {
    type Request = Bytes;

    fn admit(&self, _: &Peer, header: &[u8]) -> Result<(), Closing> {
        match key(header) {
            UNKNOWN => Err(InvalidInput::UnsupportedApi {
                api_key: 999,
                version: 0,
            }
            .into()),
            _ => Ok(()),
        }
    }

    fn check(&self, _: &Peer, frame: Bytes) -> Result<(Cost, Bytes), Closing> {
        let key = key(&frame);
        let cost = Cost {
            bytes: if key == HEAVY { 700_000 } else { frame.len() },
            blocks_next: key == BLOCKING,
            work: matches!(key, DESCRIBE | LONG).then_some(HeavyWork::Describe),
            is_bulk: key == PENDING && frame.len() > 10_000,
        };
        Ok((cost, frame))
    }

    async fn start(&self, _: &mut Peer, frame: Bytes) -> Result<Response, Closing> {
        self.started.fetch_add(1, Ordering::SeqCst);
        let id = i32::from_be_bytes([frame[4], frame[5], frame[6], frame[7]]);
        Ok(match key(&frame) {
            PENDING | BLOCKING => {
                let (send, receive) = oneshot::channel();
                self.pending.lock().unwrap().insert(id, send);
                Response::Pending(Box::pin(async move {
                    let _ = receive.await;
                    Ok(response(&frame).into())
                }))
            }
            LONG => {
                let mut long = frame.to_vec();
                long.resize(LONG_BYTES, 7);
                Response::Ready(response(&long.into()))
            }
            MUTED => Response::Pending(Box::pin(std::future::ready(Ok(ResponseFrame {
                mute_ms: id.unsigned_abs(),
                ..ResponseFrame::from(response(&frame))
            })))),
            _ => Response::Ready(response(&frame)),
        })
    }
}

struct Harness {
    fake: Arc<Fake>,
    client: DuplexStream,
    stop: watch::Sender<bool>,
    task: JoinHandle<Closing>,
    budget: Budget,
    /// How often the runtime has polled the task.
    polls: Arc<AtomicUsize>,
}

fn harness(change: impl FnOnce(&mut ConnectionLimits)) -> Harness {
    let fake = Arc::new(Fake::default());
    let (client, server) = tokio::io::duplex(1 << 16);
    let (stop, stopped) = watch::channel(false);
    let mut limits = ConnectionLimits {
        frame_bytes_max: 1 << 20,
        idle_max: None,
        frame_time_max: Duration::from_secs(600),
        budget: Budget::new(Some(1 << 20), 1 << 20),
        downloads: Budget::for_downloads(),
    };
    change(&mut limits);
    let budget = limits.budget.clone();
    let service = Arc::clone(&fake);
    let polls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&polls);
    let task = tokio::spawn(async move {
        let mut peer = Peer::new(
            "127.0.0.1:5".parse().unwrap(),
            Arc::from("CONTROLLER"),
            SecurityProtocol::Plaintext,
            Principal::default(),
        );
        let halves = tokio::io::split(server);
        let mut served = std::pin::pin!(serve(halves, &service, &limits, &mut peer, stopped));
        poll_fn(|context| {
            counter.fetch_add(1, Ordering::SeqCst);
            served.as_mut().poll(context)
        })
        .await
    });
    Harness {
        fake,
        client,
        stop,
        task,
        budget,
        polls,
    }
}

fn request(key: i16, id: i32, body: usize) -> Vec<u8> {
    let mut bytes = ((8 + body) as i32).to_be_bytes().to_vec();
    bytes.extend(key.to_be_bytes());
    bytes.extend(0_i16.to_be_bytes());
    bytes.extend(id.to_be_bytes());
    bytes.extend(vec![7; body]);
    bytes
}

impl Harness {
    async fn send(&mut self, bytes: &[u8]) {
        self.client.write_all(bytes).await.unwrap();
    }

    /// The correlation id of the next response.
    async fn next(&mut self) -> i32 {
        let length = self.client.read_i32().await.unwrap();
        let mut frame = vec![0; length as usize];
        self.client.read_exact(&mut frame).await.unwrap();
        i32::from_be_bytes([frame[4], frame[5], frame[6], frame[7]])
    }

    async fn started(&self, count: usize) {
        while self.fake.started.load(Ordering::SeqCst) < count {
            tokio::task::yield_now().await;
        }
    }

    fn finish(&self, id: i32) {
        let pending = self.fake.pending.lock().unwrap().remove(&id);
        pending.expect("the request was started").send(()).unwrap();
    }

    async fn ended(mut self) -> Closing {
        let mut rest = Vec::new();
        self.client.read_to_end(&mut rest).await.unwrap();
        self.task.await.unwrap()
    }
}

#[tokio::test]
async fn responses_have_the_order_of_their_requests() {
    let mut at = harness(|_| {});
    let requests = [
        request(PENDING, 1, 0),
        request(PENDING, 2, 5),
        request(ECHO, 3, 9),
    ];
    at.send(&requests.concat()).await;
    at.started(3).await;
    at.finish(2);
    at.finish(1);
    for id in 1..=3 {
        assert_eq!(at.next().await, id);
    }
}

#[tokio::test]
async fn request_wakes_the_task_once() {
    let mut at = harness(|_| {});
    for id in 0..10 {
        at.send(&request(ECHO, id, 0)).await;
        assert_eq!(at.next().await, id);
        tokio::task::yield_now().await;
    }
    assert_eq!(at.polls.load(Ordering::SeqCst), 10);
}

#[tokio::test]
async fn request_above_the_limit_is_reported_with_its_key() {
    let mut at = harness(|limits| limits.frame_bytes_max = 128);
    at.send(&129_i32.to_be_bytes()).await;
    let words = "129 bytes, above the limit of 128 (socket.request.max.bytes)";
    assert_invalid(&at.task.await.unwrap(), words);
}

#[tokio::test]
async fn number_of_pending_requests_is_limited() {
    let mut at = harness(|_| {});
    let max = IN_FLIGHT_MAX as usize;
    for id in 0..max + 3 {
        at.send(&request(PENDING, id as i32, 0)).await;
    }
    for id in 0..max + 3 {
        at.started((id + max).min(max + 3)).await;
        assert!(at.fake.started.load(Ordering::SeqCst) <= id + max);
        at.finish(id as i32);
        assert_eq!(at.next().await, id as i32);
    }
}

#[tokio::test]
async fn throttled_client_gets_its_response_and_has_to_wait() {
    let mut at = harness(|_| {});
    for ms in [1, 3_600_000] {
        at.send(&request(MUTED, ms, 0)).await;
        let response = timeout(Duration::from_secs(600), at.next());
        assert_eq!(response.await, Ok(ms));
    }
    at.send(&request(ECHO, 2, 0)).await;
    let response = timeout(Duration::from_millis(100), at.next());
    assert!(response.await.is_err());
}

#[tokio::test]
async fn request_after_a_blocking_one_waits_for_its_response() {
    let mut at = harness(|_| {});
    at.send(&[request(BLOCKING, 1, 0), request(ECHO, 2, 0)].concat())
        .await;
    at.started(1).await;
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    assert_eq!(at.fake.started.load(Ordering::SeqCst), 1);
    at.finish(1);
    assert_eq!([at.next().await, at.next().await], [1, 2]);
}

#[tokio::test]
async fn request_may_arrive_byte_by_byte() {
    let mut at = harness(|_| {});
    for byte in request(ECHO, 7, 20) {
        at.send(&[byte]).await;
    }
    assert_eq!(at.next().await, 7);
}

#[tokio::test]
async fn memory_is_reserved_until_the_response_is_read() {
    let mut at = harness(|_| {});
    let all = at.budget.free_bytes();
    at.send(&request(PENDING, 1, 500_000)).await;
    at.started(1).await;
    assert!(at.budget.free_bytes() <= all - 480_000);
    at.finish(1);
    // The pipe does not hold the whole response.
    let length = at.client.read_i32().await.unwrap();
    assert!(at.budget.free_bytes() <= all - 480_000);
    at.client
        .read_exact(&mut vec![0; length as usize])
        .await
        .unwrap();
    at.send(&request(ECHO, 2, 0)).await;
    assert_eq!(at.next().await, 2);
    assert_eq!(at.budget.free_bytes(), all);
}

#[tokio::test]
async fn announced_length_alone_reserves_nothing() {
    let mut at = harness(|_| {});
    let all = at.budget.free_bytes();
    at.send(&request(ECHO, 1, 1_000_000)[..1000]).await;
    at.client.shutdown().await.unwrap();
    assert_eq!(at.budget.free_bytes(), all);
    assert_invalid(&at.ended().await, "in the middle of a request");
}

#[tokio::test]
async fn empty_budget_delays_only_large_requests() {
    let mut at = harness(|_| {});
    let all = at.budget.try_reserve(usize::MAX).unwrap();
    at.send(&request(ECHO, 1, 100)).await;
    assert_eq!(at.next().await, 1);
    at.send(&request(ECHO, 2, 40_000)).await;
    assert_eq!(at.fake.started.load(Ordering::SeqCst), 1);
    drop(all);
    assert_eq!(at.next().await, 2);
}

#[tokio::test]
async fn request_without_memory_is_closed_after_a_timeout() {
    let mut at = harness(|limits| limits.frame_time_max = Duration::from_millis(20));
    let _all = at.budget.try_reserve(usize::MAX).unwrap();
    at.send(&request(HEAVY, 1, 0)).await;
    assert_no_memory(&at.ended().await, "no memory");
}

/// A budget that evicts early.
fn impatient() -> Budget {
    let mut budget = Budget::new(Some(1 << 20), 1 << 20);
    budget.wait_max = Duration::from_millis(20);
    budget
}

/// A connection with this budget.
fn with(budget: &Budget) -> Harness {
    harness(|limits| limits.budget = budget.clone())
}

fn assert_invalid(closing: &Closing, words: &str) {
    assert!(matches!(closing, Closing::InvalidInput(_)), "{closing:?}");
    assert!(closing.to_string().contains(words), "{closing}");
}

fn assert_no_memory(closing: &Closing, words: &str) {
    assert!(matches!(closing, Closing::NoMemory(_)), "{closing:?}");
    assert!(closing.to_string().contains(words), "{closing}");
}

#[tokio::test]
async fn incomplete_request_is_evicted_when_others_need_its_memory() {
    let budget = impatient();
    let mut stalled = with(&budget);
    stalled.send(&request(ECHO, 1, 1_000_000)[..999_000]).await;
    while budget.free_bytes() > 100_000 {
        tokio::task::yield_now().await;
    }
    let mut other = with(&budget);
    other.send(&request(ECHO, 2, 500_000)).await;
    assert_eq!(other.next().await, 2);
    assert_no_memory(&stalled.ended().await, "held buffer memory");
}

#[tokio::test]
async fn unread_response_is_evicted_when_others_need_its_memory() {
    let budget = impatient();
    // One is as long as its request, one is longer.
    for key in [ECHO, LONG] {
        let mut stalled = with(&budget);
        stalled
            .send(&request(key, 1, if key == ECHO { 700_000 } else { 0 }))
            .await;
        stalled.client.read_exact(&mut [0]).await.unwrap();
        assert!(budget.free_bytes() < 500_000);
        let mut other = with(&budget);
        other.send(&request(key, 2, 500_000)).await;
        assert_eq!(other.next().await, 2);
        assert_no_memory(&stalled.task.await.unwrap(), "is not reading a response");
    }
}

#[tokio::test]
async fn requests_that_wait_for_each_others_memory_do_not_wait_forever() {
    let budget = impatient();
    let mut both = [with(&budget), with(&budget)];
    for at in &mut both {
        at.send(&request(HEAVY, 1, 480_000)).await;
    }
    let mut answered = 0;
    for mut at in both {
        answered += i32::from(at.client.read_i32().await.is_ok());
    }
    assert!(answered > 0);
}

#[tokio::test]
async fn slow_client_is_not_evicted_without_need() {
    let budget = impatient();
    let mut slow = with(&budget);
    let bytes = request(ECHO, 1, 500_000);
    slow.send(&bytes[..400_000]).await;
    let response = timeout(Duration::from_millis(100), slow.client.read_i32());
    response.await.unwrap_err();
    let mut other = with(&budget);
    other.send(&request(ECHO, 2, 300_000)).await;
    assert_eq!(other.next().await, 2);
    slow.send(&bytes[400_000..]).await;
    assert_eq!(slow.next().await, 1);
}

#[tokio::test]
async fn heavy_work_runs_one_at_a_time_and_other_requests_pass() {
    let budget = impatient();
    let working = budget.exclusive(HeavyWork::Describe).await;
    let (mut heavy, mut gone, mut light) = (with(&budget), with(&budget), with(&budget));
    heavy.send(&request(DESCRIBE, 1, 0)).await;
    gone.send(&request(DESCRIBE, 2, 0)).await;
    gone.client.shutdown().await.unwrap();
    light.send(&request(ECHO, 3, 0)).await;
    assert_eq!(light.next().await, 3);
    assert_eq!(heavy.fake.started.load(Ordering::SeqCst), 0);
    drop(working);
    assert_eq!(heavy.next().await, 1);
    // Nothing is computed for a client that has disconnected.
    let fake = Arc::clone(&gone.fake);
    assert!(matches!(gone.ended().await, Closing::Normal(_)));
    assert_eq!(fake.started.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn bulk_requests_wait_for_a_turn_but_not_for_a_slow_commit() {
    let budget = impatient();
    let mut turns = Vec::new();
    for _ in 0..4 {
        turns.push(budget.exclusive(HeavyWork::Bulk).await);
    }
    let (mut bulk, mut light) = (with(&budget), with(&budget));
    bulk.send(&request(PENDING, 1, 20_000)).await;
    light.send(&request(ECHO, 2, 0)).await;
    assert_eq!(light.next().await, 2);
    assert_eq!(bulk.fake.started.load(Ordering::SeqCst), 0);

    // The request takes this turn, and returns it although it never gets a response.
    turns.pop();
    while bulk.fake.started.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    let next_turn = budget.exclusive(HeavyWork::Bulk);
    let next_turn = timeout(Duration::from_secs(60), next_turn);
    assert!(next_turn.await.is_ok());
}

#[tokio::test]
async fn invalid_input_is_named() {
    for (bytes, reason) in [
        (vec![0xff; 4], "frame length -1"),
        (
            vec![0x16, 3, 1, 0, 5, 1],
            "TLS handshake on a plaintext listener",
        ),
        (vec![0x7f, 0xff, 0xff, 0xff], "frame of 2147483647 bytes"),
        (request(UNKNOWN, 1, 1_000_000)[..12].to_vec(), "API 999"),
    ] {
        let mut at = harness(|_| {});
        at.send(&bytes).await;
        assert_invalid(&at.ended().await, reason);
    }
}

#[tokio::test]
async fn pending_responses_are_sent_before_a_stop() {
    let mut at = harness(|_| {});
    at.send(&request(PENDING, 1, 0)).await;
    at.started(1).await;
    at.stop.send(true).unwrap();
    at.send(&request(ECHO, 2, 0)).await;
    at.finish(1);
    assert_eq!(at.next().await, 1);
    assert_eq!(at.fake.started.load(Ordering::SeqCst), 1);
    assert!(matches!(
        at.ended().await,
        Closing::Normal(NormalEnd::ServerStopping)
    ));
}

#[tokio::test]
async fn pending_responses_are_sent_to_a_half_closed_connection() {
    let mut at = harness(|_| {});
    at.send(&request(BLOCKING, 1, 0)).await;
    at.started(1).await;
    at.client.shutdown().await.unwrap();
    at.finish(1);
    assert_eq!(at.next().await, 1);
    assert!(matches!(
        at.ended().await,
        Closing::Normal(NormalEnd::PeerClosed)
    ));
}

#[tokio::test]
async fn idle_connection_is_closed_and_a_working_one_is_not() {
    let short = |limits: &mut ConnectionLimits| limits.idle_max = Some(Duration::from_millis(20));
    let mut working = harness(short);
    working.send(&request(PENDING, 1, 0)).await;
    working.started(1).await;
    let idle = harness(short);
    assert!(matches!(
        idle.ended().await,
        Closing::Normal(NormalEnd::Idle)
    ));
    working.finish(1);
    assert_eq!(working.next().await, 1);
}

#[tokio::test]
async fn incomplete_request_is_closed_after_a_timeout() {
    let mut at = harness(|limits| limits.frame_time_max = Duration::from_millis(20));
    at.send(&request(ECHO, 1, 50)[..30]).await;
    assert_invalid(&at.ended().await, "incomplete request, 30 bytes received");
}

#[test]
fn client_info_is_one_short_line() {
    let client = ClientInfo {
        client_id: Some(format!("a\nb{}", "x".repeat(1000))),
        software: Some(("librdkafka".to_owned(), "2.1\u{7}".to_owned())),
    };
    let shown = client.to_string();
    assert!(shown.starts_with("client id a\\nbxxx"), "{shown}");
    assert!(shown.ends_with("xxx..., librdkafka 2.1\\u{7}"), "{shown}");
    assert!(shown.len() < 200);
}

#[tokio::test]
async fn earlier_response_has_priority_over_queued_request() {
    let budget = impatient();
    let working = budget.exclusive(HeavyWork::Describe).await;
    let (mut first, mut second) = (with(&budget), with(&budget));
    first.send(&request(LONG, 1, 0)).await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    second.send(&request(DESCRIBE, 2, 500_000)).await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    drop(working);
    assert_eq!(first.next().await, 1);
}
