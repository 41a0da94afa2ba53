//! A small HTTP client. It speaks HTTP/1.0, so that no body has chunks.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kraftd_harness::ports::free_port;
use kraftd_harness::process::{WAIT_MAX, poll};
use kraftd_test_support::fixtures;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use crate::setup::node::HOST;

pub(super) type Body = Box<dyn BufRead>;

#[derive(Clone)]
pub(super) struct Client {
    pub(super) address: String,
    is_https: bool,
    /// A file in `fixtures/tls` with a key and its certificate.
    pub(super) identity: Option<&'static str>,
    headers: String,
    /// The file with the token that each request presents, if that file exists.
    token_file: Option<PathBuf>,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) head: String,
    pub(super) body: String,
}

impl Reply {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("{self:?}"))
    }

    #[track_caller]
    pub(super) fn assert(&self, status: u16, text: &str) {
        assert!(
            self.status == status && self.body.contains(text),
            "{status} {text}: {self:?}"
        );
    }

    /// The value of a series in the reply of `/metrics`.
    pub(super) fn metric(&self, series: &str) -> f64 {
        let value = self
            .body
            .lines()
            .find_map(|it| it.strip_prefix(series)?.strip_prefix(' '));
        value
            .unwrap_or_else(|| panic!("{series}: {}", self.body))
            .parse()
            .unwrap()
    }
}

impl Client {
    /// A client for a free port, and the configuration line that serves it.
    pub(super) fn new(scheme: &str) -> (Self, String) {
        let address = format!("{HOST}:{}", free_port());
        let line = format!("kraftd.http.listener={scheme}{address}");
        (
            Self {
                address,
                is_https: scheme == "https://",
                identity: None,
                headers: String::new(),
                token_file: None,
            },
            line,
        )
    }

    pub(super) fn with(&self, header: &str) -> Self {
        Self {
            headers: format!("{header}\r\n"),
            ..self.clone()
        }
    }

    /// A client of the user who has started the process with the directory `dir`.
    pub(super) fn with_token_in(self, dir: impl AsRef<Path>) -> Self {
        Self {
            token_file: Some(dir.as_ref().join("kraftd-http-token")),
            ..self
        }
    }

    /// Sends a request; returns the head of the response and the stream at its body.
    pub(super) fn open(&self, method: &str, path: &str) -> (String, Body) {
        let tcp = TcpStream::connect(&self.address).unwrap();
        let mut headers = self.headers.clone();
        if let Some(Ok(token)) = self.token_file.as_ref().map(std::fs::read_to_string) {
            headers += &format!("Authorization: Bearer {}\r\n", token.trim());
        }
        let request = format!("{method} {path} HTTP/1.0\r\n{headers}\r\n");
        let mut stream = match self.is_https {
            true => send(encrypt(tcp, self.identity), &request),
            false => send(tcp, &request),
        };
        (read_until(&mut stream, "\r\n\r\n"), stream)
    }

    pub(super) fn get(&self, path: &str) -> Reply {
        let ((head, mut stream), mut body) = (self.open("GET", path), String::new());
        stream.read_to_string(&mut body).unwrap();
        Reply {
            status: head[9..12].parse().unwrap(),
            head,
            body,
        }
    }

    /// Repeats a request until its body has this text.
    #[track_caller]
    pub(super) fn await_text(&self, path: &str, text: &str) -> Reply {
        self.await_reply(path, |reply| reply.body.contains(text))
    }

    /// Repeats a request until its reply meets the condition.
    #[track_caller]
    pub(super) fn await_reply(&self, path: &str, is_met: impl Fn(&Reply) -> bool) -> Reply {
        let met = poll(WAIT_MAX, || Some(self.get(path)).filter(&is_met));
        met.unwrap_or_else(|| panic!("the condition is not met: {:?}", self.get(path)))
    }
}

/// Reads lines until they contain `text`.
pub(super) fn read_until(stream: &mut Body, text: &str) -> String {
    let mut lines = String::new();
    while !lines.contains(text) {
        assert_ne!(
            stream.read_line(&mut lines).unwrap(),
            0,
            "no '{text}': {lines}"
        );
    }
    lines
}

fn send(mut stream: impl Read + Write + 'static, request: &str) -> Body {
    stream.write_all(request.as_bytes()).unwrap();
    Box::new(BufReader::new(stream))
}

fn encrypt(tcp: TcpStream, identity: Option<&str>) -> impl Read + Write + use<> {
    let (mut roots, ca) = (RootCertStore::empty(), fixtures().join("tls/ca.pem"));
    roots
        .add(CertificateDer::from_pem_file(ca).unwrap())
        .unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let config = match identity.map(|it| fixtures().join("tls").join(it)) {
        Some(file) => {
            let chain = vec![CertificateDer::from_pem_file(&file).unwrap()];
            config
                .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&file).unwrap())
                .unwrap()
        }
        None => config.with_no_client_auth(),
    };
    let connection = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap());
    StreamOwned::new(connection.unwrap(), tcp)
}
