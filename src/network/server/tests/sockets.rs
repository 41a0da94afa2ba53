//! The server on real sockets.

use super::*;

#[tokio::test]
async fn client_gets_versions_controllers_and_records() {
    let at = serve(&[Some("127.0.0.1"), None]).await;
    for address in &at.addresses {
        let port = address.port();
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        // As a Java client: the newest version first.
        send(&mut stream, &frame(18, 6, 0, &[])).await;
        let (id, mut body) = next(&mut stream).await;
        let versions = m::ApiVersionsResponse::decode(&mut body, 0).unwrap();
        assert_eq!((id, versions.error_code), (0, 35));
        send(&mut stream, &frame(60, 2, 1, &[0, 2, 0, 0])).await;
        let (id, mut body) = next(&mut stream).await;
        body.advance(1);
        let cluster = m::DescribeClusterResponse::decode(&mut body, 2).unwrap();
        assert_eq!((id, cluster.brokers.len()), (1, 2));
        send(&mut stream, &fetch()).await;
        let (request, reply) = next_request(&at.core).await;
        let Request::ObserverFetch { listener, .. } = request else {
            panic!("{request:?}");
        };
        assert_eq!(&*listener, "CONTROLLER");
        reply.send(records(b"records")).unwrap();
        let (id, mut body) = next(&mut stream).await;
        body.advance(1);
        let fetched = m::FetchResponse::decode(&mut body, 18).unwrap();
        let partition = &fetched.responses[0].partitions[0];
        assert_eq!(
            (id, partition.records.as_deref()),
            (2, Some(&b"records"[..]))
        );
    }
    assert_eq!(at.server.invalid_connections(), 0);
}

#[tokio::test]
async fn ipv6_loopback_is_served_if_the_system_has_it() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return kraftd_test_support::skip_test("IPv6");
    }
    let at = serve(&[Some("::1"), None]).await;
    for address in &at.addresses {
        let mut stream = TcpStream::connect(("::1", address.port())).await.unwrap();
        send(&mut stream, &frame(18, 0, 5, &[])).await;
        assert_eq!(next(&mut stream).await.0, 5);
    }
}

#[tokio::test]
async fn pending_responses_are_sent_before_a_stop() {
    let at = serve(&[Some("127.0.0.1")]).await;
    let mut stream = TcpStream::connect(at.addresses[0]).await.unwrap();
    send(&mut stream, &fetch()).await;
    let (_, reply) = next_request(&at.core).await;
    let stop = tokio::spawn(at.server.stop(Duration::from_secs(60)));
    while TcpStream::connect(at.addresses[0]).await.is_ok() {
        tokio::task::yield_now().await;
    }
    reply.send(records(b"last")).unwrap();
    assert_eq!(next(&mut stream).await.0, 2);
    stop.await.unwrap();
    assert_eq!(stream.read(&mut [0; 1]).await.unwrap(), 0);
}

#[tokio::test]
async fn stop_closes_connections_after_its_timeout() {
    let at = serve(&[Some("127.0.0.1")]).await;
    let mut stream = TcpStream::connect(at.addresses[0]).await.unwrap();
    send(&mut stream, &fetch()).await;
    let (_, reply) = next_request(&at.core).await;
    at.server.stop(Duration::from_millis(20)).await;
    assert_eq!(stream.read(&mut [0; 1]).await.unwrap_or(0), 0);
    // The core learns that the response is not needed.
    let mut reply = reply;
    reply.closed().await;
}

#[tokio::test]
async fn known_attacks_close_their_connection_with_a_counted_warning() {
    let at = serve(&[Some("127.0.0.1")]).await;
    let mut huge_fetch = vec![0; 17];
    huge_fetch.extend([0x7f, 0xff, 0xff, 0xff]);
    let huge_topics = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0];
    let frames = [
        frame(1, 4, 1, &huge_fetch),
        frame(20, 6, 1, &huge_topics),
        frame(3, 12, 1, &[]),
        frame(19, 99, 1, &huge_topics),
    ];
    for round in 0..25 {
        for attack in &frames {
            let mut stream = TcpStream::connect(at.addresses[0]).await.unwrap();
            send(&mut stream, attack).await;
            let ended = stream.read(&mut [0; 1]).await.unwrap_or(0);
            assert_eq!(ended, 0, "round {round}: {attack:?}");
        }
    }
    assert_eq!(at.server.invalid_connections(), 100);
    assert!(at.core.requests.lock().unwrap().is_empty());
}

#[test]
fn bind_error_includes_advice() {
    for (kind, words) in [
        (io::ErrorKind::AddrInUse, "another process uses the port"),
        (io::ErrorKind::AddrNotAvailable, "does not have the address"),
        (io::ErrorKind::PermissionDenied, "above 1023"),
        (io::ErrorKind::NotFound, "correct host and port"),
    ] {
        let error = BindError {
            listener: "CONTROLLER".to_owned(),
            address: "a:9093".to_owned(),
            error: io::Error::from(kind),
        };
        let text = error.to_string();
        for word in ["CONTROLLER", "a:9093", "in listeners", words] {
            assert!(text.contains(word), "{text}");
        }
    }
}
