//! What a command says when the TLS handshake with a broker or a controller fails.

use kraftd_config::{HostPort, Scope, SecurityProtocol};
use kraftd_security::transport::Tls;
use tokio::net::{TcpListener, TcpStream};

use crate::client::peer::{Connection, PeerSettings, explain_broker, visit};

/// One side of a connection, which has the PEM file `keys` and trusts the CA of the fixtures.
fn tls(keys: &str, others: &[(&str, &str)]) -> Tls {
    let fixture = |name| format!("{}/../../fixtures/tls/{name}", env!("CARGO_MANIFEST_DIR"));
    let configs = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &fixture(keys)),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &fixture("ca.pem")),
    ];
    let configs = configs.iter().chain(others);
    let configs = configs.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));

    let scope = Scope::of(configs.collect());
    Tls::load(&scope, SecurityProtocol::Ssl).unwrap().0
}

#[tokio::test]
async fn only_an_expired_certificate_marks_the_error_as_expired() {
    let client = tls("client.pem", &[]);
    for (keys, is_expired) in [
        ("expired.pem", true),
        ("ca-leaf-expired.pem", true),
        ("future.pem", false),
        ("forged.pem", false),
    ] {
        let server = tls(keys, &[]);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connected = TcpStream::connect(listener.local_addr().unwrap());
        let connected = connected.await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let handshake = client.connect(connected, "localhost");
        let (_, result) = tokio::join!(server.accept(accepted), handshake);
        let error = crate::client::peer::PeerError::from(result.map(drop).unwrap_err());
        assert_eq!(error.is_expired(), is_expired, "{keys}: {error}");
    }
}

/// The messages of a command for a broker and for a controller that `server` stands for.
async fn messages_of_commands(server: Tls, client: Tls) -> [String; 2] {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = HostPort {
        host: "localhost".to_owned(),
        port: listener.local_addr().unwrap().port(),
    };
    let serving = tokio::spawn(async move {
        // A closed socket with unread bytes sends a reset, which could overtake the alert.
        let mut open_sockets = Vec::new();
        while let Ok((tcp, _)) = listener.accept().await {
            let socket = tcp.into_std().unwrap();
            let tcp = TcpStream::from_std(socket.try_clone().unwrap()).unwrap();
            drop(server.accept(tcp).await);
            drop(socket.shutdown(std::net::Shutdown::Write));
            open_sockets.push(socket);
        }
    });

    let mut settings = PeerSettings::for_brokers();
    let outgoing = crate::client::Outgoing {
        tls: Some(client),
        ..Default::default()
    };
    settings.outgoing = outgoing.into();
    let error = Connection::open(&settings, &address).await.err().unwrap();
    let of_broker = explain_broker(&settings, &address, error).await;
    let visited = visit(&settings, &address, |_| async { Ok(()) }).await;

    serving.abort();
    [of_broker, visited.unwrap_err().text]
}

#[tokio::test]
async fn error_names_the_side_that_must_act() {
    for (server_keys, client_keys, fix) in [
        (
            "expired.pem",
            "client.pem",
            "; renew the certificate in the server's",
        ),
        (
            "ca-leaf-expired.pem",
            "client.pem",
            "; renew the certificate in the server's",
        ),
        (
            "future.pem",
            "client.pem",
            "; replace the certificate in the server's",
        ),
        (
            "elsewhere.pem",
            "client.pem",
            "; give the server a certificate",
        ),
        ("forged.pem", "client.pem", "; check ssl.truststore.* in"),
        (
            "server-only.pem",
            "client.pem",
            "; check ssl.truststore.* in",
        ),
        ("server.pem", "expired.pem", "; check ssl.keystore.* in"),
        ("server.pem", "server-only.pem", "; check ssl.keystore.* in"),
    ] {
        let required = [("ssl.client.auth", "required")];
        let server = tls(server_keys, &required);
        let client = tls(client_keys, &[]);

        for message in messages_of_commands(server, client).await {
            assert!(message.contains(fix), "{server_keys}: {message}");
            assert!(!message.contains("sasl"), "{server_keys}: {message}");
        }
    }
}
