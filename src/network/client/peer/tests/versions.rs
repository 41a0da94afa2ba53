//! Negotiation of versions.

use super::*;

#[tokio::test]
async fn older_server_gets_its_own_version_of_api_versions() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(true));
    let mut serving = server.accept().await;
    let (header, _) = serving.request().await;
    assert_eq!(header.version, 4);
    // The response to an unsupported version: version 0 with the supported range.
    let unsupported = [0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 2];
    serving
        .reply(header.correlation_id, false, &unsupported)
        .await;
    let (header, rest) = serving.request().await;
    assert_eq!((header.api_key, header.version), (18, 2));
    assert_eq!(rest, [&[0, 13][..], b"raft-client-1"].concat());
    // Version 2: no error, Vote 0-1, no throttling.
    let body = [0, 0, 0, 0, 0, 1, 0, 52, 0, 0, 0, 1, 0, 0, 0, 0];
    serving.reply(header.correlation_id, false, &body).await;
    assert_eq!(client.found().await, (NodeId(2), false));
    // A Vote of that version cannot be a pre-vote.
    assert_eq!(client.fault(1).await, CallFault::Unsupported);
    client.send(2, &server.peer(), vote(false));
    let (header, _) = serving.request().await;
    assert_eq!((header.api_key, header.version), (52, 1));
    serving
        .reply(header.correlation_id, true, &granted(1))
        .await;
    assert!(is_granted(client.answer().await.1));
}

#[tokio::test]
async fn server_without_a_common_api_versions_is_disconnected() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(true));
    let mut serving = server.accept().await;
    for _ in 0..2 {
        let (header, _) = serving.request().await;
        let unsupported = [0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 0];
        serving
            .reply(header.correlation_id, false, &unsupported)
            .await;
    }
    serving.closed().await;
    assert_eq!(client.fault(1).await, CallFault::Garbage);
}

#[tokio::test]
async fn unsupported_request_is_not_sent() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(false));
    client.send(2, &server.peer(), PeerRequest::Versions);
    let mut serving = server.accept().await;
    serving.versions(&[(18, 0, 4), (52, 3, 9)]).await;
    assert_eq!(client.found().await, (NodeId(2), false));
    assert_eq!(client.fault(1).await, CallFault::Unsupported);
    let (header, _) = serving.request().await;
    assert_eq!((header.api_key, header.version), (18, 4));
    let body = versions(&CURRENT, Some((0, 1)));
    serving.reply(header.correlation_id, false, &body).await;
    match client.answer().await {
        (2, Ok(PeerAnswer::Versions(range))) => assert_eq!(range, Some((0, 1))),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn error_of_api_versions_closes_the_connection() {
    let server = Server::new().await;
    let mut client = client();
    client.send(1, &server.peer(), vote(true));
    let mut serving = server.accept().await;
    let (header, _) = serving.request().await;
    let mut body = versions(&CURRENT, None);
    body[1] = ErrorCode::ClusterAuthorizationFailed.code() as u8;
    serving.reply(header.correlation_id, false, &body).await;
    serving.closed().await;
    assert_eq!(client.fault(1).await, CallFault::Garbage);
    let status = &client.peers.status()[0];
    let text = status.error.as_ref().unwrap();
    assert!(text.contains("CLUSTER_AUTHORIZATION_FAILED"), "{text}");
}
