//! Invalid bytes on the controller's port: each connection is answered or closed, without effects
//! on other clients.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use kafka_protocol::messages::ApiVersionsRequest;

use crate::setup::controller::Kraftd;

/// A request frame: length, header version 2 (null client id, no tagged fields), body.
fn frame(api: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend(api.to_be_bytes());
    bytes.extend(version.to_be_bytes());
    bytes.extend(7_i32.to_be_bytes());
    bytes.extend((-1_i16).to_be_bytes());
    bytes.push(0);
    bytes.extend(body);
    let length = i32::try_from(bytes.len()).unwrap();
    [&length.to_be_bytes(), bytes.as_slice()].concat()
}

/// Invalid requests by name.
fn requests() -> [(&'static str, Vec<u8>); 10] {
    let tls_hello = [
        0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3, 9, 9, 9, 9, 9, 9, 9, 9, 9,
    ];
    let too_long = [&i32::MAX.to_be_bytes()[..], &[0; 64]].concat();
    // A count of 2^32 - 1 topics, and a timeout.
    let huge_count = [255, 255, 255, 255, 15, 0, 0, 3, 232];
    let rest = [1, 0, 0, 3, 232, 0, 0, 1, 2, 3, 4];
    [
        ("CreateTopics with a huge count", frame(19, 7, &huge_count)),
        ("a length of 2^31 - 1", too_long),
        ("a negative length", vec![255, 255, 255, 255, 0, 0]),
        ("a TLS hello", tls_hello.to_vec()),
        (
            "an incomplete frame",
            frame(18, 3, &[1, 1, 0])[..9].to_vec(),
        ),
        ("a frame of four bytes", vec![0, 0, 0, 4, 0, 18, 0, 3]),
        ("an unknown API", frame(999, 0, &[])),
        (
            "an unknown version",
            frame(19, 99, &[1, 0, 0, 3, 232, 0, 0]),
        ),
        ("bytes after the body", frame(19, 7, &rest)),
        (
            "HTTP",
            b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec(),
        ),
    ]
}

/// Whether the controller responds to the bytes or closes the connection.
fn is_answered(port: u16, bytes: &[u8]) -> bool {
    let mut stream = TcpStream::connect(("localhost", port)).unwrap();
    let timeout = Some(Duration::from_secs(20));
    stream.set_read_timeout(timeout).unwrap();
    // Fails if the controller closes the connection early.
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(Shutdown::Write);
    let end = stream.read_to_end(&mut Vec::new());
    !end.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
}

/// The resident memory for `VmRSS:`, and its peak for `VmHWM:`.
pub(super) fn status_kib(kraftd: &Kraftd, name: &str) -> u64 {
    let status = kraftd.server.status();
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let digits = line.unwrap().trim().trim_end_matches(" kB");
    digits.parse().unwrap()
}

#[test]
fn invalid_requests_closed_without_effects_on_others() {
    let kraftd = Kraftd::start(&[]);
    let port = kraftd.node.port;
    let memory = status_kib(&kraftd, "VmRSS:");
    for (name, bytes) in requests() {
        assert!(is_answered(port, &bytes), "{name}");
    }
    std::thread::scope(|scope| {
        let all = (0..10).flat_map(|_| requests());
        let all = all.map(|(name, bytes)| (name, scope.spawn(move || is_answered(port, &bytes))));
        for (name, thread) in all.collect::<Vec<_>>() {
            assert!(thread.join().unwrap(), "{name}, one of 100 at once");
        }
    });
    kraftd.call(0, &ApiVersionsRequest::default());
    let growth = status_kib(&kraftd, "VmRSS:").saturating_sub(memory);
    assert!(growth < 4 << 10, "memory grew by {growth} KiB");
    let log = kraftd.server.stop_with_log();
    let mut warnings = Vec::from_iter(log.lines());
    warnings.retain(|line| line.contains("WARN") && line.contains("127.0.0.1"));
    // Repeated warnings are counted instead of logged.
    assert!((1..=30).contains(&warnings.len()), "{warnings:#?}");
}
