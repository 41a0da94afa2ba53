//! An identity provider on 127.0.0.1 that records its requests.

mod follow;
mod recorded;
mod transport;

use std::sync::Arc;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::transport::{Stream, Tls};

/// The server. Dropping it stops it.
pub(super) struct Mock {
    pub(super) port: u16,
    requests: watch::Receiver<Vec<Received>>,
    _task: JoinSet<()>,
}

#[derive(Clone, Debug)]
pub(super) struct Received {
    /// Method and target.
    pub(super) line: String,
    headers: Vec<(String, String)>,
    pub(super) body: String,
}

impl Received {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter();
        let found = headers.find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

/// A response with a status, headers (each ends with a line end) and a body.
pub(super) fn answer(status: u16, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status} x\r\n{headers}content-length: {length}\r\n\r\n{body}")
}

impl Mock {
    /// `answers` gets the index of the request; an empty text means no response.
    pub(super) async fn start<T: Into<Vec<u8>>>(
        answers: impl Fn(usize) -> T + Send + Sync + 'static,
    ) -> Self {
        Self::start_with(None, answers).await
    }

    pub(super) async fn start_with<T: Into<Vec<u8>>>(
        tls: Option<Tls>,
        answers: impl Fn(usize) -> T + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (sender, requests) = watch::channel(Vec::new());
        let (sender, answers) = (Arc::new(sender), Arc::new(answers));
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (sender, answers) = (Arc::clone(&sender), Arc::clone(&answers));
                let tls = tls.clone();
                connections.spawn(async move {
                    let stream = match tls {
                        None => Stream::Plain(stream),
                        Some(tls) => match tls.accept(stream).await {
                            Ok((stream, _)) => stream,
                            Err(_) => return,
                        },
                    };
                    let mut stream = BufReader::new(stream);
                    let request = receive(&mut stream).await;
                    let mut count = 0;
                    sender.send_modify(|all| {
                        count = all.len();
                        all.push(request);
                    });
                    let answer: Vec<u8> = answers(count).into();
                    if answer.is_empty() {
                        std::future::pending::<()>().await;
                    }
                    // The client may have closed the connection.
                    let _ = stream.write_all(&answer).await;
                });
            }
        });
        Self {
            port,
            requests,
            _task: task,
        }
    }

    pub(super) fn url(&self, target: &str) -> String {
        format!("http://127.0.0.1:{}{target}", self.port)
    }

    /// Waits until `count` requests have arrived.
    pub(super) async fn received(&self, count: usize) -> Vec<Received> {
        let mut requests = self.requests.clone();
        requests
            .wait_for(|all| all.len() >= count)
            .await
            .unwrap()
            .clone()
    }

    /// The requests received so far.
    pub(super) fn requests(&self) -> Vec<Received> {
        self.requests.borrow().clone()
    }
}

async fn receive(stream: &mut BufReader<Stream>) -> Received {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await.unwrap();
        if line.trim_end().is_empty() {
            break;
        }
        lines.push(line.trim_end().to_owned());
    }
    let headers = lines[1..].iter().map(|line| line.split_once(": ").unwrap());
    let mut request = Received {
        line: lines[0].trim_end_matches(" HTTP/1.1").to_owned(),
        headers: headers
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
        body: String::new(),
    };
    let length = request
        .header("content-length")
        .map_or(0, |it| it.parse().unwrap());
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.unwrap();
    request.body = String::from_utf8(body).unwrap();
    request
}
