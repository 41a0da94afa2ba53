//! Faults of the other node and of the network.

use super::*;

async fn refusing() -> Peer {
    let server = Server::new().await;
    server.peer()
}

#[tokio::test]
async fn refused_connection_reports_a_lost_node() {
    let peer = refusing().await;
    let mut client = client();
    for call in 1..=2 {
        client.send(call, &peer, vote(true));
        assert_eq!(client.fault(call).await, CallFault::Closed);
        assert_eq!(client.lost().await, NodeId(2));
    }
    let status = &client.peers.status()[0];
    assert!(status.error.as_ref().unwrap().contains("refused"));
    assert!(status.connected.is_none() && status.seen.is_none());
}

#[tokio::test]
async fn closed_connection_fails_all_requests_and_reports_a_lost_node() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(false));
    client.send(2, &server.peer(), vote(false));
    let mut serving = server.open().await;
    client.found().await;
    serving.request().await;
    let (header, _) = serving.request().await;
    // A part of a response.
    serving.write(&[0, 0, 0, 40]).await;
    serving.write(&header.correlation_id.to_be_bytes()).await;
    drop(serving);
    assert_eq!(client.fault(1).await, CallFault::Closed);
    assert_eq!(client.fault(2).await, CallFault::Closed);
    assert_eq!(client.lost().await, NodeId(2));
    // The next request opens a new connection.
    client.send(3, &server.peer(), vote(false));
    server.open().await.grant().await;
    client.found().await;
    assert!(is_granted(client.answer().await.1));
}

#[tokio::test]
async fn connection_closed_before_api_versions_reports_a_lost_node() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(false));
    drop(server.accept().await);
    assert_eq!(client.fault(1).await, CallFault::Closed);
    assert_eq!(client.lost().await, NodeId(2));
}

#[tokio::test]
async fn connection_without_a_response_in_time_is_closed() {
    let server = Server::new().await;
    let mut client = Client::new(short_timeout(), resolver::system());
    client.send(1, &server.peer(), vote(false));
    let mut serving = server.open().await;
    client.found().await;
    serving.request().await;
    serving.closed().await;
    assert_eq!(client.fault(1).await, CallFault::Silent);
    // Also without a response to ApiVersions.
    client.send(2, &server.peer(), vote(false));
    let mut serving = server.accept().await;
    serving.closed().await;
    assert_eq!(client.fault(2).await, CallFault::Silent);
    client.assert_unreachable().await;
    client.assert_no_event();
}

#[tokio::test]
async fn response_may_arrive_byte_by_byte() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(false));
    let mut serving = server.open().await;
    let (header, _) = serving.request().await;
    let body = granted(2);
    let mut frame = BytesMut::new();
    frame.put_i32(5 + body.len() as i32);
    frame.put_i32(header.correlation_id);
    frame.put_u8(0);
    frame.put_slice(&body);
    serving.stream.set_nodelay(true).unwrap();
    for byte in frame {
        serving.write(&[byte]).await;
        tokio::task::yield_now().await;
    }
    client.found().await;
    assert!(is_granted(client.answer().await.1));
}

/// Sends an invalid response, made from the correlation id, and expects a closed connection.
async fn assert_closed_after(frame: impl Fn(i32) -> Vec<u8>) {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(false));
    client.send(2, &server.peer(), vote(false));
    let mut serving = server.open().await;
    client.found().await;
    let (header, _) = serving.request().await;
    serving.request().await;
    serving.write(&frame(header.correlation_id)).await;
    serving.closed().await;
    assert_eq!(client.fault(1).await, CallFault::Garbage);
    assert_eq!(client.fault(2).await, CallFault::Garbage);
    client.assert_unreachable().await;
    client.assert_no_event();
}

fn framed(correlation: i32, rest: &[u8]) -> Vec<u8> {
    let mut frame = (4 + rest.len() as i32).to_be_bytes().to_vec();
    frame.extend(correlation.to_be_bytes());
    frame.extend(rest);
    frame
}

#[tokio::test]
async fn invalid_response_closes_the_connection() {
    assert_closed_after(|correlation| framed(correlation + 7, &granted(2))).await;
    let huge_count = [0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f];
    assert_closed_after(|correlation| framed(correlation, &huge_count)).await;
    assert_closed_after(|correlation| framed(correlation, b"HTTP/1.1 400 Bad Request")).await;
    assert_closed_after(|correlation| framed(correlation, &[])).await;
    for frame in [
        &i32::MAX.to_be_bytes()[..],
        &(-1_i32).to_be_bytes(),
        &[0, 0, 0, 3, 1, 2, 3],
        // An alert of TLS.
        &[0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x46],
    ] {
        assert_closed_after(|_| frame.to_vec()).await;
    }
}

#[tokio::test]
async fn response_without_a_request_closes_a_kept_connection() {
    let server = Server::new().await;
    let mut client = client();
    client.peers.keep_open(&[server.peer()]);
    let mut serving = server.open().await;
    client.found().await;
    serving.reply(0, true, &granted(2)).await;
    serving.closed().await;
    // It is opened again.
    server.open().await;
    client.found().await;
}

#[tokio::test]
async fn failed_lookups_are_temporary_errors() {
    let resolve: LookupFn = Arc::new(|host, _| {
        Box::pin(async move {
            match &*host {
                "empty" => Ok(vec![]),
                "bug" => panic!("as the test wants"),
                _ => Err(std::io::Error::other("no such name")),
            }
        })
    });
    let mut client = Client::new(settings(), Resolver::new(resolve));
    for (call, host) in [(1, "empty"), (2, "unknown"), (3, "bug")] {
        client.send(call, &peer_at(host, 9093), vote(false));
        assert_eq!(client.fault(call).await, CallFault::Silent);
        client.assert_unreachable().await;
        let status = &client.peers.status()[0];
        assert_eq!((&*status.host, status.port), (host, 9093));
        assert!(status.addresses.is_empty());
    }
    client.assert_no_event();
}

#[tokio::test]
async fn resolver_that_hangs_is_called_once() {
    let lookups = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let count = Arc::clone(&lookups);
    let resolve: LookupFn = Arc::new(move |_, _| {
        count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        Box::pin(std::future::pending())
    });
    let mut client = Client::new(short_timeout(), Resolver::new(resolve));
    // Kept open, so that the task continues between the requests.
    client.peers.keep_open(&[peer_at("stuck", 1)]);
    for call in 1..=3 {
        client.send(call, &peer_at("stuck", 1), vote(false));
        assert_eq!(client.fault(call).await, CallFault::Silent);
    }
    assert_eq!(lookups.load(std::sync::atomic::Ordering::Relaxed), 1);
}

#[tokio::test]
async fn incomplete_response_is_reported_as_progress() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(true));
    let mut serving = server.open().await;
    client.found().await;
    serving.request().await;
    serving.write(&100_000_i32.to_be_bytes()).await;
    serving.write(&[0; 2_000]).await;
    let event = soon(client.events.recv()).await;
    assert!(matches!(event, Some(Event::Receiving(CallId(1)))));
}

#[test]
fn timeout_restarts_with_progress_but_not_with_a_trickle() {
    let start = tokio::time::Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let mut protocol = protocol::Protocol::new(String::new(), at(2));
    for (bytes, now, deadline) in [(10, 1, 2), (2_000, 1, 3), (2_100, 2, 3), (4_000, 2, 4)] {
        protocol.progress(bytes, at(now), Duration::from_secs(2));
        assert_eq!(protocol.deadline(), Some(at(deadline)));
    }
}

/// The core restarts the request's timeout with each event.
#[tokio::test]
async fn each_step_of_a_connection_is_reported_as_progress() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(true));
    let _serving = server.open().await;
    for step in ["lookup", "connection", "ApiVersions"] {
        let event = soon(client.events.recv()).await;
        assert!(
            matches!(event, Some(Event::Connecting(CallId(1)))),
            "{step}"
        );
    }
    client.found().await;
}
