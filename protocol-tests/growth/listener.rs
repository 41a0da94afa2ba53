//! The requests that only a listener can answer, over a connection to a real one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::{self as m, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{self, Decodable as _, Encodable as _, HeaderVersion as _};
use kraftd_core::image::ScramCredential;
use kraftd_core::node::{Answer, PublishedState, Request};
use kraftd_core::types::ScramMechanism;
use kraftd_harness::growth::cluster::{ADMIN, user};
use kraftd_harness::growth::quorum::{Quorum, new_topic};
use kraftd_network::server::core::{Busy, Core};
use kraftd_network::server::{self, LogLevels, OpenFiles, Server, security};
use kraftd_security::auth::{Credentials, TokenCredential};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use super::counter::count;
use super::row::Part::Brokers;
use super::row::{Row, Scenario, row};

pub(crate) const ROWS: &[Row] = &[
    row("ApiVersions", |scenario| {
        let mut line = Line::open(scenario, "PLAINTEXT");
        let response = count(|| line.call(0, &m::ApiVersionsRequest::default()));
        assert!(!response.api_keys.is_empty());
    }),
    row("DescribeCluster", |scenario| {
        let mut line = Line::open(scenario, "PLAINTEXT");
        let request = m::DescribeClusterRequest::default().with_endpoint_type(2);
        assert!(!count(|| line.call(1, &request)).brokers.is_empty());
    }),
    row("Envelope, with CreateTopics", forward).grows(&[Brokers], "as CreateTopics"),
    row("SaslHandshake, with its connection", |scenario| {
        let mut line = Line::open(scenario, "SASL_PLAINTEXT");
        count(|| line.shake_hands());
    }),
    row("SaslAuthenticate, with its handshake", |scenario| {
        let mut line = Line::open(scenario, "SASL_PLAINTEXT");
        let first = format!("n,,n={},r=nonce", user(7));
        let request = m::SaslAuthenticateRequest::default().with_auth_bytes(first.into());
        let response = count(|| {
            line.shake_hands();
            line.call(2, &request)
        });
        assert!(response.auth_bytes.ends_with(b",i=4096"));
    }),
];

fn forward(scenario: &mut Scenario<'_>) {
    let mut line = Line::open(scenario, "PLAINTEXT");
    let principal = [b"\0\0\x05User\x0a", ADMIN.as_bytes(), b"\0\0"].concat();
    let envelope = |name| {
        m::EnvelopeRequest::default()
            .with_request_data(encode(7, &new_topic(name)))
            .with_request_principal(Some(principal.clone().into()))
            .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]))
    };
    line.call(0, &envelope("first"));
    let request = envelope("second");
    count(|| line.call(0, &request));
    assert!(
        line.core
            .published()
            .image
            .topic_by_name("second")
            .is_some()
    );
}

struct Shared {
    quorum: Mutex<Quorum>,
    published: Mutex<Arc<PublishedState>>,
}

impl Core for Shared {
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy> {
        let ((sender, receiver), mut quorum) = (oneshot::channel(), self.quorum.lock().unwrap());
        sender.send(quorum.call(*request)).unwrap();
        *self.published.lock().unwrap() = Arc::new(quorum.leader().published().clone());
        Ok(receiver)
    }

    fn published(&self) -> Arc<PublishedState> {
        Arc::clone(&self.published.lock().unwrap())
    }
}

impl Credentials for Shared {
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential> {
        let key = (user.to_owned(), mechanism.id());
        self.published().image.scram().get(&key).cloned()
    }

    fn token(&self, _: &str) -> Option<TokenCredential> {
        None
    }
}

/// A listener and its client, on one thread.
struct Line {
    address: SocketAddr,
    stream: TcpStream,
    core: Arc<Shared>,
    _server: Server,
    runtime: Runtime,
}

fn configuration(protocol: &str) -> kraftd_config::Config {
    let login = "org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"own\" password=\"secret\";";
    let keys = [
        ("process.roles", "controller"),
        ("node.id", "0"),
        ("log.dirs", "unused"),
        ("listeners", "CONTROLLER://127.0.0.1:0"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", "127.0.0.1:1"),
        (
            "listener.security.protocol.map",
            &format!("CONTROLLER:{protocol}"),
        ),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ("sasl.mechanism.controller.protocol", "SCRAM-SHA-256"),
        (
            "listener.name.controller.scram-sha-256.sasl.jaas.config",
            login,
        ),
    ];
    let texts = keys.map(|(key, value)| (key.to_owned(), value.to_owned()));
    kraftd_config::of_texts(BTreeMap::from(texts))
        .unwrap()
        .config
}

fn encode<R: protocol::Request>(version: i16, request: &R) -> Bytes {
    let mut out = BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version);
    header.encode(&mut out, R::header_version(version)).unwrap();
    request.encode(&mut out, version).unwrap();
    out.freeze()
}

impl Line {
    fn open(scenario: &Scenario<'_>, protocol: &str) -> Self {
        let (config, mut quorum) = (configuration(protocol), Quorum::start(scenario.image, &[]));
        let settings = Arc::new(quorum.settings.clone());
        let core = Arc::new(Shared {
            published: Mutex::new(Arc::new(quorum.leader().published().clone())),
            quorum: Mutex::new(quorum),
        });
        let credentials: Arc<dyn Credentials> = core.clone();
        let (security, _) = security::load(&config, &credentials).unwrap();
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let (server, address, stream) = runtime.block_on(async {
            let (listeners, files) = (config.controller_listeners(), OpenFiles::current());
            let bound = server::bind(listeners, &config.sockets, files, security).await;
            let bound = bound.unwrap();
            let (_, address) = bound.addresses().next().unwrap();
            let levels = LogLevels::new(Default::default(), Box::new(|_| ()));
            let server = bound.serve(core.clone(), settings, levels);
            (server, address, TcpStream::connect(address).await.unwrap())
        });
        let mut line = Self {
            address,
            stream,
            core,
            _server: server,
            runtime,
        };
        // The listener has then accepted the connection.
        line.call(0, &m::ApiVersionsRequest::default());
        line
    }

    fn call<R: protocol::Request>(&mut self, version: i16, request: &R) -> R::Response {
        let (body, mut frame) = (encode(version, request), BytesMut::new());
        frame.put_u32(body.len() as u32);
        frame.put(body);
        let mut response = self.runtime.block_on(async {
            self.stream.write_all(&frame).await.unwrap();
            let mut bytes = vec![0; self.stream.read_u32().await.unwrap() as usize];
            self.stream.read_exact(&mut bytes).await.unwrap();
            Bytes::from(bytes)
        });
        ResponseHeader::decode(&mut response, R::Response::header_version(version)).unwrap();
        R::Response::decode(&mut response, version).unwrap()
    }

    /// A login has only 30 s, and a row may wait longer for its count. So each row connects anew.
    fn shake_hands(&mut self) {
        let connect = TcpStream::connect(self.address);
        self.stream = self.runtime.block_on(connect).unwrap();
        let request = m::SaslHandshakeRequest::default().with_mechanism("SCRAM-SHA-256".into());
        assert_eq!(self.call(1, &request).error_code, 0);
    }
}
