//! Whether the process of a broker answers on a listener. This needs no credentials: a broker
//! answers ApiVersions before a login, and a TLS ClientHello before it asks for a certificate.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use kraftd_core::image::Broker;
use kraftd_core::records::Endpoint;
use kraftd_core::types::NodeId;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, ClientConnection, ContentType, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::client::TOOLS_ID;
use crate::client::peer::protocol::request_frame;
use crate::client::peer::{dial, resolver};
use crate::wire::raft::client_requests::put;

/// Each listener of a dead zone takes a socket for the whole time limit, so many must be open at
/// once, or the running brokers would get no turn.
static SOCKETS: Semaphore = Semaphore::const_new(256);
/// The time limit of a probe, with the wait for a socket.
const LIMIT: Duration = Duration::from_secs(1);
/// The ids of SSL and SASL_SSL in a broker's registration.
const TLS_PROTOCOLS: [i16; 2] = [1, 3];
/// Tells the response of a broker from other bytes, such as the error page of a proxy.
const CORRELATION_ID: i32 = 0x6b72_6674;

/// Succeeds if a process answers at `endpoint` in the listener's protocol.
pub(super) async fn probe(endpoint: &Endpoint) -> anyhow::Result<()> {
    let deadline = Instant::now() + LIMIT;
    let exchange = async {
        let _socket = SOCKETS.acquire().await;
        let address = (endpoint.host.as_str(), endpoint.port);
        let addresses = resolver::system().addresses(address, LIMIT).await?;
        let stream = dial::connect(&addresses, deadline).await?;

        if TLS_PROTOCOLS.contains(&endpoint.security_protocol) {
            begin_handshake(stream, &endpoint.host).await
        } else {
            request_api_versions(stream).await
        }
    };
    timeout_at(deadline, exchange).await.context("no answer")?
}

/// Those of `brokers` for which a process answers on one of their listeners.
pub async fn answering_brokers(brokers: &[&Broker]) -> BTreeSet<NodeId> {
    let mut probes = JoinSet::new();
    for broker in brokers {
        for endpoint in &broker.endpoints {
            let id = broker.id;
            let endpoint = endpoint.clone();
            probes.spawn(async move { probe(&endpoint).await.is_ok().then_some(id) });
        }
    }
    probes.join_all().await.into_iter().flatten().collect()
}

/// Sends a ClientHello, and expects the first record of the server's handshake. The rest of the
/// handshake would fail without the broker's truststore, and count as a failed authentication.
async fn begin_handshake(mut stream: TcpStream, host: &str) -> anyhow::Result<()> {
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    // A proxy in front of the broker routes by this name.
    let name = kraftd_security::transport::server_name(host)?;
    let mut client_hello = Vec::new();
    ClientConnection::new(Arc::new(config), name)?.write_tls(&mut client_hello)?;

    stream.write_all(&client_hello).await?;
    let content_type = ContentType::from(stream.read_u8().await?);
    ensure!(content_type == ContentType::Handshake, "no TLS handshake");
    Ok(())
}

/// Sends ApiVersions in version 0, which has no body, and expects the header of its response.
async fn request_api_versions(mut stream: TcpStream) -> anyhow::Result<()> {
    let request = request_frame(
        (ApiKey::ApiVersions as i16, 0),
        ApiKey::ApiVersions.request_header_version(0),
        CORRELATION_ID,
        Some(TOOLS_ID.into()),
        |version, out| put(&ApiVersionsRequest::default(), version, out),
    );
    let request = request.ok().context("cannot encode ApiVersions")?;

    stream.write_all(&request).await?;
    let _response_size = stream.read_i32().await?;
    ensure!(stream.read_i32().await? == CORRELATION_ID, "no broker");
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Probes a server that reads the first bytes, writes `answer` and keeps the connection open.
    async fn counts_as_alive(security_protocol: i16, answer: &[u8]) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
            security_protocol,
            ..Endpoint::default()
        };
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            stream.write_all(answer).await.unwrap();
            stream
        };
        let (result, _stream) = tokio::join!(probe(&endpoint), server);
        result.is_ok()
    }

    #[tokio::test]
    async fn only_an_answer_in_the_protocol_of_the_listener_counts() {
        let api_versions = [6, CORRELATION_ID].map(i32::to_be_bytes).concat();
        let server_hello = b"\x16\x03\x03\x00\x7a\x02\x00\x00";
        let tls_alert = b"\x15\x03\x03\x00\x02\x02\x70";
        let proxy_error = b"HTTP/1.1 503 Service Unavailable\r\n";

        // Each answer, and whether it counts with PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.
        let table: [(&[u8], [bool; 4]); 5] = [
            (&api_versions, [true, false, true, false]),
            (server_hello, [false, true, false, true]),
            (tls_alert, [false; 4]),
            (proxy_error, [false; 4]),
            (b"", [false; 4]),
        ];
        for (answer, expected) in table {
            let results = tokio::join!(
                counts_as_alive(0, answer),
                counts_as_alive(1, answer),
                counts_as_alive(2, answer),
                counts_as_alive(3, answer)
            );
            assert_eq!(<[bool; 4]>::from(results), expected, "{answer:?}");
        }
    }
}
