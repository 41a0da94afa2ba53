//! A kraftd process for tests: formatted in its own directory, started, and killed at the end.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{ChildStderr, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestHeader};
use kafka_protocol::protocol::{Encodable, StrBytes};
use rustix::process::Signal;

use super::process::{Process, command};

pub(crate) const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// The timeout of starts and responses, on a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Kraftd {
    /// Killed on drop.
    process: Process,
    lines: Receiver<String>,
    pub(crate) host: &'static str,
    pub(crate) port: u16,
    /// Removed after the end of the process.
    dir: tempfile::TempDir,
}

impl Kraftd {
    /// Starts node 1 as the only voter of a dynamic quorum and waits until it is active. `more` are
    /// additional lines of the configuration.
    pub(crate) fn start(more: &[&str]) -> Self {
        Self::start_as(&[], more)
    }

    /// Like [`Self::start`], with additional arguments for `format`.
    pub(crate) fn start_as(format: &[&str], more: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let port = free_port();
        let servers = format!("controller.quorum.bootstrap.servers=localhost:{port}");
        let more = [&[servers.as_str()], more].concat();
        self::format(&write_file(dir.path(), port, &more), format);
        let mut kraftd = Self::start_on(dir, port, &more);
        kraftd.await_line("active controller in epoch");
        kraftd
    }

    /// Starts node 1 on the log directory `data` in `dir`. `more` must define the quorum.
    pub(crate) fn start_on(dir: tempfile::TempDir, port: u16, more: &[&str]) -> Self {
        let file = write_file(dir.path(), port, more);
        let process = Process::start(kraftd().arg(&file).stderr(Stdio::piped()));
        Self {
            lines: lines_of(process.stderr()),
            process,
            host: "localhost",
            port,
            dir,
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Stops it and returns its directory.
    pub(crate) fn stop(self) -> tempfile::TempDir {
        self.signal(Signal::TERM);
        assert!(self.process.wait().success());
        self.dir
    }

    /// Stops it and returns the log lines since the last awaited one.
    pub(crate) fn stop_with_log(self) -> Vec<String> {
        self.signal(Signal::TERM);
        assert!(self.process.wait().success());
        self.lines.iter().collect()
    }

    /// The resident memory.
    pub(crate) fn memory_kib(&self) -> u64 {
        let status = self.process.status();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let digits = line.unwrap().trim().trim_end_matches(" kB");
        digits.parse().unwrap()
    }

    /// Waits until kraftd logs a line with this text.
    pub(crate) fn await_line(&mut self, text: &str) {
        let mut seen = Vec::new();
        loop {
            match self.lines.recv_timeout(TIMEOUT) {
                Ok(line) if line.contains(text) => return,
                Ok(line) => seen.push(line),
                Err(error) => panic!("no line '{text}' ({error}); before:\n{}", seen.join("\n")),
            }
        }
    }

    /// Sends one request on a new connection and returns the body of the response; `None` if kraftd
    /// closes the connection instead.
    pub(crate) fn call(&self, api: ApiKey, version: i16, body: &[u8]) -> Option<Bytes> {
        self.call_key(api as i16, version, body)
    }

    /// Like [`Self::call`], also for APIs that the wire library lacks.
    pub(crate) fn call_key(&self, key: i16, version: i16, body: &[u8]) -> Option<Bytes> {
        let stream = TcpStream::connect((self.host, self.port)).unwrap();
        exchange(stream, key, version, body)
    }
}

/// Sends one request and returns the body of the response; `None` if kraftd closes the connection.
pub(crate) fn exchange(
    mut stream: TcpStream,
    key: i16,
    version: i16,
    body: &[u8],
) -> Option<Bytes> {
    let headers = ApiKey::try_from(key).map_or((2, 1), |api| {
        (
            api.request_header_version(version),
            api.response_header_version(version),
        )
    });
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let header = RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(7)
        .with_client_id(Some(StrBytes::from_static_str("answers")));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    header.encode(&mut frame, headers.0).unwrap();
    frame.put(body);
    let length = i32::try_from(frame.len() - 4).unwrap();
    frame[..4].copy_from_slice(&length.to_be_bytes());
    stream.write_all(&frame).unwrap();
    let mut length = [0; 4];
    match stream.read_exact(&mut length) {
        Ok(()) => {}
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
            ) =>
        {
            return None;
        }
        Err(error) => panic!("API {key} version {version}: {error}"),
    }
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    let mut response = Bytes::from(response);
    assert_eq!(response.split_to(4).as_ref(), 7_i32.to_be_bytes());
    if headers.1 >= 1 {
        assert_eq!(
            response.split_to(1).as_ref(),
            [0],
            "tagged fields of the header"
        );
    }
    Some(response)
}

fn write_file(dir: &Path, port: u16, more: &[&str]) -> PathBuf {
    let lines = [
        "process.roles=controller".to_owned(),
        "node.id=1".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("listeners=CONTROLLER://localhost:{port}"),
        format!("log.dirs={}", dir.join("data").display()),
        more.join("\n"),
    ];
    let file = dir.join("server.properties");
    std::fs::write(&file, lines.join("\n")).unwrap();
    file
}

fn kraftd() -> Command {
    let mut kraftd = command(env!("CARGO_BIN_EXE_kraftd"));
    kraftd.stdout(Stdio::null());
    kraftd
}

fn format(file: &Path, more: &[&str]) {
    let mut kraftd = kraftd();
    kraftd.args(["format", "--standalone", "-t", CLUSTER, "-c"]);
    let formatted = Process::start(kraftd.arg(file).args(more)).wait();
    assert!(formatted.success());
}

pub(crate) fn free_port() -> u16 {
    let taken = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    taken.local_addr().unwrap().port()
}

/// Reads stderr to its end, so that the process never blocks on it.
fn lines_of(stderr: ChildStderr) -> Receiver<String> {
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        for line in BufReader::new(stderr).lines().map_while(Result::ok) {
            // Fails after the test has stopped reading.
            let _ = sender.send(line);
        }
    });
    lines
}
