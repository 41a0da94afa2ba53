//! Connections that are kept open, closed, and moved.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

#[tokio::test]
async fn kept_connection_is_opened_without_a_request_and_again_after_a_close() {
    let server = Server::new().await;
    let mut client = client();
    client.peers.keep_open(&[server.peer()]);
    let serving = server.open().await;
    assert_eq!(client.found().await, (NodeId(2), true));
    drop(serving);
    assert_eq!(client.lost().await, NodeId(2));
    let mut serving = server.open().await;
    client.found().await;
    // A request uses it.
    client.send(1, &server.peer(), vote(false));
    serving.grant().await;
    assert!(is_granted(client.answer().await.1));
}

#[tokio::test]
async fn lost_node_is_reported_once_until_it_is_back() {
    let server = Server::new().await;
    let (peer, address) = (server.peer(), server.address);
    let tried = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&tried);
    let resolve: LookupFn = Arc::new(move |_, _| {
        count.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move { Ok(vec![address]) })
    });
    drop(server);
    let mut client = Client::new(settings(), Resolver::new(resolve));
    client.peers.keep_open(&[peer]);
    assert_eq!(client.lost().await, NodeId(2));
    soon(async {
        while tried.load(Ordering::Relaxed) < 3 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    client.assert_no_event();
    let listener = TcpListener::bind(address).await.unwrap();
    let server = Server { listener, address };
    server.open().await;
    client.found().await;
}

#[tokio::test]
async fn requests_before_a_hangup_get_no_response() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(false));
    let mut serving = server.open().await;
    client.found().await;
    serving.request().await;
    client.peers.hangup(TWO);
    client.send(2, &server.peer(), vote(false));
    serving.closed().await;
    let mut serving = server.open().await;
    serving.grant().await;
    client.found().await;
    let (call, outcome) = client.answer().await;
    assert_eq!(call, 2);
    assert!(is_granted(outcome));
    client.assert_no_event();
}

#[tokio::test]
async fn hangup_cancels_a_connection_attempt() {
    // ApiVersions gets no response.
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(false));
    let mut serving = server.accept().await;
    serving.request().await;
    client.peers.hangup(TWO);
    serving.closed().await;
    client.assert_no_event();
    // Only the next request opens a connection.
    client.send(2, &server.peer(), vote(false));
    server.open().await.grant().await;
    client.found().await;
    assert_eq!(client.answer().await.0, 2);
}

#[tokio::test]
async fn idle_connection_is_closed_unless_it_is_kept() {
    let server = Server::new().await;
    let settings = PeerSettings {
        idle_max: Some(Duration::from_millis(30)),
        ..settings()
    };
    let mut client = Client::new(settings, resolver::system());
    client.send(1, &server.peer(), vote(false));
    let mut serving = server.open().await;
    serving.grant().await;
    client.found().await;
    assert!(is_granted(client.answer().await.1));
    serving.closed().await;
    client.assert_no_event();

    client.peers.keep_open(&[server.peer()]);
    let mut serving = server.open().await;
    client.found().await;
    let mut byte = [0];
    let silence = timeout(Duration::from_millis(200), serving.stream.read(&mut byte));
    assert!(silence.await.is_err(), "it is still open");
    client.peers.keep_open(&[]);
    serving.closed().await;
    client.assert_no_event();
}

#[tokio::test]
async fn host_is_resolved_for_every_connection() {
    let (first, second) = (Server::new().await, Server::new().await);
    let addresses = [first.address, second.address];
    let calls = AtomicUsize::new(0);
    let resolve: LookupFn = Arc::new(move |host, _| {
        assert_eq!(host, "kafka.example");
        let address = addresses[calls.fetch_add(1, Ordering::Relaxed)];
        Box::pin(async move { Ok(vec![address]) })
    });
    let mut client = Client::new(settings(), Resolver::new(resolve));
    let peer = peer_at("kafka.example", 9093);
    client.send(1, &peer, vote(false));
    let mut serving = first.open().await;
    serving.grant().await;
    client.found().await;
    assert!(is_granted(client.answer().await.1));
    drop(serving);
    client.lost().await;
    client.send(2, &peer, vote(false));
    second.open().await.grant().await;
    client.found().await;
    assert!(is_granted(client.answer().await.1));
    let status = &client.peers.status()[0];
    assert_eq!(status.addresses, [second.address]);
    assert_eq!(status.host, "kafka.example");
}

#[tokio::test]
async fn all_addresses_of_a_host_are_tried() {
    let (gone, server) = (Server::new().await, Server::new().await);
    let addresses = vec![gone.address, server.address];
    drop(gone);
    let resolve: LookupFn = Arc::new(move |_, _| {
        let addresses = addresses.clone();
        Box::pin(async move { Ok(addresses) })
    });
    let mut client = Client::new(settings(), Resolver::new(resolve));
    client.send(1, &peer_at("two.example", 9093), vote(false));
    let mut serving = server.open().await;
    serving.grant().await;
    client.found().await;
    assert!(is_granted(client.answer().await.1));
    let status = &client.peers.status()[0];
    assert_eq!(status.connected, Some(server.address));
    assert_eq!(status.addresses.len(), 2);
}

#[tokio::test]
async fn connection_follows_a_node_to_its_new_address() {
    let (old, new) = (Server::new().await, Server::new().await);
    let mut client = client();
    client.peers.keep_open(&[old.peer()]);
    let mut serving = old.open().await;
    client.found().await;
    client.send(1, &new.peer(), vote(false));
    serving.closed().await;
    let mut moved = new.open().await;
    client.found().await;
    moved.grant().await;
    assert_eq!(client.answer().await.0, 1);
    // It is kept open there.
    client.peers.keep_open(&[new.peer()]);
    client.send(2, &new.peer(), vote(false));
    moved.grant().await;
    assert_eq!(client.answer().await.0, 2);
    // A connection without requests moves at once.
    client.peers.keep_open(&[old.peer()]);
    moved.closed().await;
    let _serving = old.open().await;
    client.found().await;
    client.assert_no_event();
}

#[tokio::test]
async fn dropped_peers_close_all_connections() {
    let server = Server::new().await;
    let mut client = client();
    client.peers.keep_open(&[server.peer()]);
    let mut serving = server.open().await;
    client.found().await;
    drop(client);
    serving.closed().await;
}

/// A client that probes after `request_timeout`, and its open connection to `server`.
async fn probing(server: &Server, request_timeout: Duration) -> (Client, Serving) {
    let settings = PeerSettings {
        request_timeout,
        ..settings()
    };
    let mut client = Client::new(settings, resolver::system());
    client.peers.keep_open(&[server.peer()]);
    let serving = server.open().await;
    client.found().await;
    (client, serving)
}

#[tokio::test]
async fn kept_connection_that_carries_nothing_is_reported() {
    let server = Server::new().await;
    let (mut client, mut serving) = probing(&server, Duration::from_millis(500)).await;

    // Answered probes are no news for the core.
    serving.versions(&CURRENT).await;
    let (unanswered, _) = serving.request().await;
    assert_eq!(unanswered.api_key, 18);
    client.assert_no_event();

    // A lost peer would count as a crashed one, and could start an election.
    client.assert_unreachable().await;
    serving.closed().await;
    let _serving = server.open().await;
    client.found().await;
}

#[tokio::test]
async fn probe_that_is_slower_than_a_request_keeps_the_connection() {
    let (server, request_timeout) = (Server::new().await, Duration::from_secs(1));
    let (mut client, mut serving) = probing(&server, request_timeout).await;

    let (probe, _) = serving.request().await;
    let early_end = timeout(request_timeout * 3 / 2, serving.closed()).await;
    assert!(early_end.is_err(), "the connection is still open");

    // A request need not wait for the probe's response.
    client.send(1, &server.peer(), vote(false));
    let (request, _) = serving.request().await;
    let body = versions(&CURRENT, None);
    serving.reply(probe.correlation_id, false, &body).await;
    serving
        .reply(request.correlation_id, true, &granted(2))
        .await;
    assert!(is_granted(client.answer().await.1));
    client.assert_no_event();
}
