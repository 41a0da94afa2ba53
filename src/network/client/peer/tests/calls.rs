//! Requests to other controllers, and their responses.

use super::*;

#[tokio::test]
async fn request_opens_a_connection_and_gets_its_response() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(true));
    let mut serving = server.open().await;
    serving.grant().await;
    assert_eq!(client.found().await, (NodeId(2), true));
    let (call, outcome) = client.answer().await;
    assert_eq!(call, 1);
    assert!(is_granted(outcome));
    let status = client.peers.status();
    assert_eq!(status.len(), 1);
    assert_eq!(status[0].connected, Some(server.address));
    assert_eq!(status[0].addresses, [server.address]);
    assert!(status[0].seen.is_some() && status[0].error.is_none());
    assert!(status[0].to_string().contains("node 2 at 127.0.0.1:"));
}

#[tokio::test]
async fn responses_may_have_another_order_than_the_requests() {
    let server = Server::new().await;
    let mut client = client();
    for call in 1..=3 {
        client.send(call, &server.peer(), vote(false));
    }
    let mut serving = server.open().await;
    let mut sent = Vec::new();
    for _ in 0..3 {
        sent.push(serving.request().await.0.correlation_id);
    }
    for correlation in sent.into_iter().rev() {
        serving.reply(correlation, true, &granted(2)).await;
    }
    client.found().await;
    for call in [3, 2, 1] {
        assert_eq!(client.answer().await.0, call);
    }
}

#[tokio::test]
async fn too_many_waiting_requests_fail_at_once() {
    let server = Server::new().await;
    let mut client = client();
    for call in 0..=PENDING_REQUESTS_MAX as u64 {
        client.send(call, &server.peer(), vote(false));
    }
    let last = PENDING_REQUESTS_MAX as u64;
    assert_eq!(client.fault(last).await, CallFault::Silent);
    // After a response another one may wait.
    let mut serving = server.open().await;
    serving.grant().await;
    client.found().await;
    assert_eq!(client.answer().await.0, 0);
    client.send(9, &server.peer(), vote(false));
    for call in 1..last {
        serving.grant().await;
        assert_eq!(client.answer().await.0, call);
    }
    serving.grant().await;
    assert_eq!(client.answer().await.0, 9);
}

#[tokio::test]
async fn bootstrap_connection_that_serves_no_fetch_is_replaced_without_a_lost_request() {
    let server = Server::new().await;
    let mut client = client();
    let service = Peer {
        name: PeerName::Bootstrap(0),
        ..server.peer()
    };
    client.send(1, &service, vote(false));
    let mut first = server.open().await;

    soon(async {
        while first.stream.peek(&mut [0]).await.unwrap() > 0 {
            first.grant().await;
            assert!(is_granted(client.answer().await.1));
            client.send(1, &service, vote(false));
        }
    })
    .await;

    server.open().await.grant().await;
    assert!(is_granted(client.answer().await.1));
}

#[tokio::test]
async fn this_node_is_never_called() {
    let resolve: LookupFn = Arc::new(|host, _| panic!("{host} is looked up"));
    let mut client = Client::new(settings(), Resolver::new(resolve));
    let own = Peer {
        name: PeerName::Node(NodeId(1)),
        host: "a".to_owned(),
        port: 1,
    };
    let bootstrap = Peer {
        name: PeerName::Bootstrap(0),
        host: "self.example".to_owned(),
        port: 9093,
    };
    client.peers.keep_open(&[own.clone(), bootstrap.clone()]);
    client.send(1, &own, vote(false));
    client.send(2, &bootstrap, vote(false));
    assert_eq!(client.fault(1).await, CallFault::Silent);
    assert_eq!(client.fault(2).await, CallFault::Silent);
    assert!(client.peers.status().is_empty());
}

#[tokio::test]
async fn unused_nodes_are_forgotten() {
    let mut client = Client::new(
        short_timeout(),
        Resolver::new(Arc::new(|_, _| Box::pin(async { Ok(vec![]) }))),
    );
    for id in 0..3 * CONNECTORS_MAX as u64 {
        let peer = Peer {
            name: PeerName::Bootstrap(id as usize),
            host: "h".to_owned(),
            port: 1,
        };
        client.send(id, &peer, vote(false));
        assert_eq!(client.fault(id).await, CallFault::Silent);
    }
    assert!(client.peers.status().len() <= CONNECTORS_MAX);
}
