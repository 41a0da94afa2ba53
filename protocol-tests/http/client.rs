//! A small HTTP client. It speaks HTTP/1.0, so that no body has chunks.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::Mutex;
use std::time::Duration;

use kraftd::net::{Stream, Tls};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// Outgoing connections of other tests use 127.0.0.1, so they cannot take a port of this address.
pub(super) const HOST: &str = "127.0.0.2";

/// A port of [`HOST`] that no other test gets.
pub(super) fn free_port() -> u16 {
    static USED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    loop {
        // Probes another address, so that it never holds a port that was returned before.
        let port = TcpListener::bind("127.0.0.3:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        if USED.lock().unwrap().insert(port) {
            return port;
        }
    }
}

#[derive(Clone)]
pub(super) struct Client {
    pub(super) address: String,
    pub(super) tls: Option<Tls>,
    headers: String,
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
                tls: None,
                headers: String::new(),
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

    /// Sends a request; returns the head of the response and the stream at its body.
    pub(super) async fn open(&self, method: &str, path: &str) -> (String, BufReader<Stream>) {
        let tcp = TcpStream::connect(&self.address).await.unwrap();
        let mut stream = BufReader::new(match &self.tls {
            Some(tls) => tls.connect(tcp, "localhost").await.unwrap(),
            None => Stream::Plain(tcp),
        });
        let request = format!("{method} {path} HTTP/1.0\r\n{}\r\n", self.headers);
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        (read_until(&mut stream, "\r\n\r\n").await, stream)
    }

    pub(super) async fn get(&self, path: &str) -> Reply {
        let ((head, mut stream), mut body) = (self.open("GET", path).await, String::new());
        stream.read_to_string(&mut body).await.unwrap();
        Reply {
            status: head[9..12].parse().unwrap(),
            head,
            body,
        }
    }

    /// Repeats a request until its body has this text.
    pub(super) async fn await_text(&self, path: &str, text: &str) -> Reply {
        let start = Instant::now();
        loop {
            let reply = self.get(path).await;
            if reply.body.contains(text) {
                return reply;
            }
            assert!(
                start.elapsed() < Duration::from_secs(90),
                "no '{text}': {reply:?}"
            );
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Reads lines until they contain `text`.
pub(super) async fn read_until(stream: &mut BufReader<Stream>, text: &str) -> String {
    let mut lines = String::new();
    while !lines.contains(text) {
        assert_ne!(
            stream.read_line(&mut lines).await.unwrap(),
            0,
            "no '{text}': {lines}"
        );
    }
    lines
}
