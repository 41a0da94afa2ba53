//! Registrations of this controller.

use kafka_protocol::protocol::{Decodable, StrBytes};

use super::*;

fn registration() -> Registration {
    let listener = m::controller_registration_request::Listener::default()
        .with_name(StrBytes::from_static_str("CONTROLLER"))
        .with_host(StrBytes::from_static_str("one"))
        .with_port(9093);
    Registration::default()
        .with_controller_id(1)
        .with_incarnation_id(Uuid::from_u128(5))
        .with_listeners(vec![listener])
}

/// The versions of a release with ControllerRegistration.
fn ranges() -> Vec<(i16, i16, i16)> {
    [&CURRENT[..], &[(70, 0, 0)]].concat()
}

impl Client {
    async fn registered(&mut self) -> Result<ErrorCode, CallFault> {
        match self.event().await {
            Event::Registered(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }
}

async fn answer(serving: &mut Serving, code: ErrorCode) {
    let (header, mut rest) = serving.request().await;
    assert_eq!((header.api_key, header.version), (70, 0));
    // The client id and no tagged fields come before the body.
    let name = rest.split_to(2 + "controller-1".len());
    assert_eq!(&name[2..], b"controller-1");
    assert_eq!(rest.split_to(1)[0], 0);
    let received = m::ControllerRegistrationRequest::decode(&mut rest, 0).unwrap();
    assert_eq!(received, registration());
    let mut body = BytesMut::new();
    m::ControllerRegistrationResponse::default()
        .with_error_code(code.code())
        .encode(&mut body, 0)
        .unwrap();
    serving.reply(header.correlation_id, true, &body).await;
}

#[tokio::test]
async fn registration_has_its_own_connection() {
    let server = Server::new().await;
    let mut client = client();
    // A pending request must not delay the registration.
    client.send(1, &server.peer(), vote(false));
    let mut connection = server.open().await;
    client.found().await;
    connection.request().await;
    for code in [ErrorCode::None, ErrorCode::NotController] {
        client.peers.register(server.peer(), registration());
        let mut serving = server.accept().await;
        serving.versions(&ranges()).await;
        answer(&mut serving, code).await;
        assert_eq!(client.registered().await, Ok(code));
        serving.closed().await;
    }
}

#[tokio::test]
async fn failed_registrations_have_different_errors() {
    let server = Server::new().await;
    let mut client = client();
    client.peers.register(server.peer(), registration());
    let mut old = server.open().await;
    old.closed().await;
    assert_eq!(client.registered().await, Err(CallFault::Unsupported));

    client.peers.register(server.peer(), registration());
    drop(server.accept().await);
    assert_eq!(client.registered().await, Err(CallFault::Closed));

    client.peers.register(server.peer(), registration());
    let mut serving = server.accept().await;
    serving.versions(&ranges()).await;
    let (header, _) = serving.request().await;
    serving.reply(header.correlation_id, true, &[1, 2, 3]).await;
    assert_eq!(client.registered().await, Err(CallFault::Garbage));
}

#[tokio::test]
async fn later_registration_cancels_an_earlier_one() {
    let server = Server::new().await;
    let mut client = client();
    client.peers.register(server.peer(), registration());
    let mut hangs = server.accept().await;
    client.peers.register(server.peer(), registration());
    hangs.closed().await;
    let mut serving = server.accept().await;
    serving.versions(&ranges()).await;
    answer(&mut serving, ErrorCode::None).await;
    assert_eq!(client.registered().await, Ok(ErrorCode::None));
}
