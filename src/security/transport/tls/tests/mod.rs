//! TLS end to end, on a loopback connection and with the stores in `fixtures/tls`.

mod draft;
mod handshakes;
mod java;
mod jdks;
mod jvm;
mod peers;
mod refused;
mod reload;
mod revalidation;
mod self_test;
mod settings;
mod strict;
mod variants;

use std::io::Write as _;
use std::sync::LazyLock;

use kraftd_core::types::Principal;
use tokio::net::{TcpListener, TcpStream};

use super::{SelfTest, Tls};
use crate::transport::Stream;
use kraftd_config::{Finding, Purpose, Scope, SecurityProtocol};

fn fixture(name: &str) -> String {
    format!("{}/../../fixtures/tls/{name}", env!("CARGO_MANIFEST_DIR"))
}

static NO_TLS: LazyLock<Scope> = LazyLock::new(|| {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let text = "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                listeners=CTL://localhost:9093\ncontroller.listener.names=CTL\n\
                listener.security.protocol.map=CTL:PLAINTEXT\n";
    file.write_all(text.as_bytes()).unwrap();
    let loaded = kraftd_config::load_for(Purpose::Storage, file.path(), &[]).unwrap();
    loaded.config.scope("CTL")
});

fn scope(texts: &[(&str, &str)]) -> Scope {
    let texts = texts.iter();
    NO_TLS.with(texts.map(|(key, text)| ((*key).to_owned(), (*text).to_owned())))
}

/// A listener with PEM files from `fixtures/tls`.
fn pem(keys: &str, trust: &str, others: &[(&str, &str)]) -> Scope {
    let (keys, trust) = (fixture(keys), fixture(trust));
    let texts = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keys),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &trust),
    ];
    scope(&[&texts, others].concat())
}

#[track_caller]
fn load(scope: &Scope) -> Tls {
    match Tls::load(scope, SecurityProtocol::Ssl) {
        Ok((tls, _)) => tls,
        Err(findings) => panic!("{findings:#?}"),
    }
}

/// The listener that other controllers connect to at `localhost`.
fn load_tested(scope: &Scope, has_peers: bool) -> (Tls, Vec<Finding>) {
    let host = Some("localhost".to_owned());
    let test = Some(SelfTest { host, has_peers });
    Tls::load_tested(scope, SecurityProtocol::Ssl, test).unwrap()
}

/// The results of both sides of one connection.
type Outcome = (Result<(Stream, Principal), String>, Result<Stream, String>);

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (accepted, connected) = tokio::join!(listener.accept(), TcpStream::connect(address));
    (accepted.unwrap().0, connected.unwrap())
}

async fn shake(server: &Tls, client: &Tls, host: &str) -> Outcome {
    let (accepted, connected) = sockets().await;
    let (accepted, connected) =
        tokio::join!(server.accept(accepted), client.connect(connected, host));
    (
        accepted.map_err(|error| error.to_string()),
        connected.map_err(|error| error.to_string()),
    )
}
