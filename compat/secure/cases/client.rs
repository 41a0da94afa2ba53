//! A client that runs valid and invalid steps on one connection, and summarizes each result.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kafka_protocol::messages::{
    DescribeQuorumRequest, EnvelopeRequest, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::json;

use super::scram::Scram;
use crate::harness::tls::{Clients, alert};
use crate::harness::{call, now, read_frame};

/// The timeout of a response with its delay, and of an expected close. It must end before kraftd
/// closes a connection for its slow handshake, after 15 s.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection that should stay open is watched.
const OPEN: Duration = Duration::from_millis(400);
/// A response that takes this long counts as delayed.
pub(super) const LATE: Duration = Duration::from_millis(950);

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

pub(super) struct Client<'a> {
    tcp: TcpStream,
    stream: Box<dyn Stream>,
    clients: &'a Clients,
}

/// Runs steps (`versions; handshake PLAIN; ...`) on a new connection. Returns their results,
/// whether the last response was delayed, and whether the connection is still open.
pub(super) fn play(port: u16, steps: &str, expects_close: bool, clients: &Clients) -> String {
    let tcp = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("it listens");
    tcp.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
    let stream = Box::new(tcp.try_clone().expect("open"));
    let mut client = Client {
        tcp,
        stream,
        clients,
    };
    let mut results = Vec::new();
    let mut start = now();
    for step in steps.split("; ") {
        start = now();
        let words: Vec<&str> = step.split(' ').collect();
        results.push(client.step(&words).unwrap_or_else(|e| failure(&e)));
    }
    let end = client.end(start, if expects_close { TIMEOUT } else { OPEN });
    format!("{}; {end}", results.join("; "))
}

/// Reports a connection error instead of a response.
fn failure(error: &io::Error) -> String {
    match (alert(error), error.kind()) {
        (Some(alert), _) => format!("alert {alert}"),
        (None, ErrorKind::WouldBlock | ErrorKind::TimedOut) => "silence".to_owned(),
        (None, _) => "none".to_owned(),
    }
}

fn unsecured_token(user: &str) -> String {
    let encode = |value: serde_json::Value| {
        let text = STANDARD.encode(value.to_string());
        text.trim_end_matches('=')
            .replace('+', "-")
            .replace('/', "_")
    };
    let claims = json!({"sub": user, "iat": 1, "exp": 9_999_999_999_u64});
    format!("{}.{}.", encode(json!({"alg": "none"})), encode(claims))
}

impl Client<'_> {
    fn step(&mut self, words: &[&str]) -> io::Result<String> {
        match words {
            ["versions"] => self.versions(3, b"\x07compat\x02\x31\0"),
            ["versions", version] => self.versions(number(version), b"\x07compat\x02\x31\0"),
            ["versions-without-name"] => self.versions(3, b"\x01\x01\0"),
            ["handshake", mechanism] => self.handshake(mechanism, 1),
            ["handshake", mechanism, version @ ("0" | "1")] => {
                self.handshake(mechanism, number(version))
            }
            ["handshake", mechanism, version] => {
                let mut body = i16::try_from(mechanism.len())
                    .expect("short")
                    .to_be_bytes()
                    .to_vec();
                body.extend(mechanism.as_bytes());
                self.send(17, number(version), &[], &body)?;
                read_frame(&mut self.stream).map(|_| "an answer".to_owned())
            }
            ["token", token] => self.authenticate(unescape(token)),
            ["raw-token", token] => {
                let token = unescape(token);
                self.write_frame(&token)?;
                let answer = read_frame(&mut self.stream)?;
                Ok(format!("{} bytes", answer.len()))
            }
            ["oauth", user] => {
                let token = unsecured_token(user);
                self.authenticate(format!("n,,\x01auth=Bearer {token}\x01\x01").into())
            }
            ["scram", first, password, proof] => self.scram(first, password, proof),
            ["quorum"] => {
                let answer = call(&mut self.stream, 1, &DescribeQuorumRequest::default())?;
                Ok(answer.error_code.to_string())
            }
            ["envelope", principal, address, api] => self.envelope(principal, address, api),
            ["length", length] => {
                let length: i32 = length.parse().expect("a number");
                self.stream.write_all(&length.to_be_bytes())?;
                self.stream.write_all(&[0; 64])?;
                read_frame(&mut self.stream).map(|_| "an answer".to_owned())
            }
            ["tls", identity] => {
                self.stream = Box::new(self.clients.connect(identity, &self.tcp)?);
                Ok("ok".to_owned())
            }
            ["tls-1.1"] => self.old_tls(),
            ["no-tls"] => {
                self.send(18, 3, &[0], b"\x07compat\x02\x31\0")?;
                self.alert()
            }
            ["pause", ms] => {
                // A fixed wait, because these cases depend on the age of the session.
                let end = now() + Duration::from_millis(ms.parse().expect("a number"));
                while let Some(rest) = end.checked_duration_since(now()) {
                    thread::park_timeout(rest);
                }
                Ok("-".to_owned())
            }
            _ => panic!("not a step: {words:?}"),
        }
    }

    /// Whether the last answer was late, and whether the connection is open after it.
    fn end(mut self, start: Instant, watch: Duration) -> String {
        let took = start.elapsed();
        self.tcp.set_read_timeout(Some(watch)).expect("a time-out");
        let is_open = match self.stream.read(&mut [0; 64]) {
            Ok(0) => false,
            Ok(_) => return "more than an answer".to_owned(),
            Err(e) => matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        };
        let end = if is_open { "open" } else { "closed" };
        match took >= LATE {
            true => format!("{end}, late"),
            false => end.to_owned(),
        }
    }

    fn write_frame(&mut self, frame: &[u8]) -> io::Result<()> {
        let length = i32::try_from(frame.len()).expect("short").to_be_bytes();
        self.stream.write_all(&[&length, frame].concat())
    }

    /// A request of a version that the wire library may not know.
    fn send(&mut self, api: i16, version: i16, tags: &[u8], body: &[u8]) -> io::Result<()> {
        let (api, version) = (api.to_be_bytes(), version.to_be_bytes());
        let frame = [
            &api[..],
            &version,
            &[0, 0, 0, 7],
            b"\0\x06compat",
            tags,
            body,
        ];
        self.write_frame(&frame.concat())
    }

    fn versions(&mut self, version: i16, body: &[u8]) -> io::Result<String> {
        self.send(18, version, &[0], body)?;
        let answer = read_frame(&mut self.stream)?;
        // The code follows the correlation id in all versions.
        let code = answer.get(4..6).and_then(|code| code.try_into().ok());
        Ok(i16::from_be_bytes(code.expect("a code")).to_string())
    }

    fn handshake(&mut self, mechanism: &str, version: i16) -> io::Result<String> {
        let mechanism = StrBytes::from_string(mechanism.to_owned());
        let request = SaslHandshakeRequest::default().with_mechanism(mechanism);
        let answer = call(&mut self.stream, version, &request)?;
        let names: Vec<&str> = answer.mechanisms.iter().map(|it| &**it).collect();
        Ok(format!("{} [{}]", answer.error_code, names.join(",")))
    }

    fn exchange(&mut self, token: Vec<u8>) -> io::Result<SaslAuthenticateResponse> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        call(&mut self.stream, 2, &request)
    }

    fn authenticate(&mut self, token: Vec<u8>) -> io::Result<String> {
        self.exchange(token).map(|answer| show(&answer))
    }

    /// FIRST has NONCE in it; PROOF is `right`, `wrong` or `short`.
    fn scram(&mut self, first: &str, password: &str, proof: &str) -> io::Result<String> {
        let scram = Scram::new(first);
        let answer = self.exchange(scram.first())?;
        if answer.error_code != 0 {
            return Ok(show(&answer));
        }
        let last = scram.last(&answer.auth_bytes, password, proof);
        let answer = self.exchange(last)?;
        Ok(show(&answer))
    }

    fn envelope(&mut self, principal: &str, address: &str, api: &str) -> io::Result<String> {
        let principal = match principal {
            "null" => None,
            "short" => Some(vec![0, 0, 5]),
            "v1" => Some(user(1, "ann")),
            name => Some(user(0, name)),
        };
        let address = address.split('.').map(|byte| byte.parse().expect("a byte"));
        let mut inner = Vec::new();
        match api {
            "ApiVersions" => inner.extend(b"\0\x12\0\0\0\0\0\x07\0\0"),
            // Version 0, without topics.
            "DescribeQuorum" => inner.extend(b"\0\x37\0\0\0\0\0\x07\0\0\0\x01\0"),
            _ => panic!("no such inner request: {api}"),
        }
        let request = EnvelopeRequest::default()
            .with_request_data(inner.into())
            .with_request_principal(principal.map(Bytes::from))
            .with_client_host_address(address.collect::<Vec<u8>>().into());
        let answer = call(&mut self.stream, 0, &request)?;
        let inner = answer.response_data.map(|inner| inner.len());
        Ok(format!("{} {inner:?}", answer.error_code))
    }

    /// Sends a TLS 1.1 ClientHello, which current clients cannot send. Returns the alert.
    fn old_tls(&mut self) -> io::Result<String> {
        let ciphers = [0xc0, 0x09, 0xc0, 0x0a, 0xc0, 0x13, 0xc0, 0x14, 0x00, 0x2f];
        let hello = [&[3, 2][..], &[7; 32], &[0, 0, 10], &ciphers, &[1, 0]].concat();
        let length = u8::try_from(hello.len()).expect("short");
        self.stream
            .write_all(&[0x16, 3, 1, 0, length + 4, 1, 0, 0, length])?;
        self.stream.write_all(&hello)?;
        self.alert()
    }

    fn alert(&mut self) -> io::Result<String> {
        let mut record = [0; 7];
        self.stream.read_exact(&mut record)?;
        assert_eq!(record[0], 0x15, "an alert");
        Ok(format!("alert {}", record[6]))
    }
}

fn number(text: &str) -> i16 {
    text.parse().expect("a number")
}

/// `\0` and `\1` stand for these bytes, `\s` for a blank.
fn unescape(text: &str) -> Vec<u8> {
    text.replace("\\0", "\0")
        .replace("\\1", "\x01")
        .replace("\\s", " ")
        .into_bytes()
}

/// Encodes a user as the principal of an envelope.
fn user(version: u8, name: &str) -> Vec<u8> {
    let length = u8::try_from(name.len() + 1).expect("short");
    [
        &[0, version][..],
        b"\x05User",
        &[length],
        name.as_bytes(),
        &[0, 0],
    ]
    .concat()
}

fn show(answer: &SaslAuthenticateResponse) -> String {
    let mut text = answer.error_code.to_string();
    if let Some(message) = answer.error_message.as_deref().filter(|it| !it.is_empty()) {
        text += &format!(" {message}");
    }
    if answer.auth_bytes.starts_with(b"{") {
        text += &format!(" {}", String::from_utf8_lossy(&answer.auth_bytes));
    }
    if answer.session_lifetime_ms > 0 {
        text += " session";
    }
    text
}
