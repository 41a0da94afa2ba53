//! Recorded traffic of Java brokers and voters. `protocol-tests/recorded/traffic` replays the
//! brokers' requests and compares the responses; these tests cover the requests of voters and the
//! client side.

mod client;
mod follower;
mod fuzz;

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{self as m, ApiKey, EnvelopeRequest};
use kafka_protocol::protocol::Decodable;
use kraftd_test_support::recording::{Frame, RELEASES, frames};

use crate::server::dispatch::tests::{harness, recorded_image};
use crate::wire::frame::{HeaderStart, parse_header_rest};

/// Whether the request header of a version has tagged fields, and so the response header, except
/// for ApiVersions.
fn is_flexible(key: ApiKey, version: i16) -> bool {
    // Versions that the library does not know are flexible.
    key.request_header_version(version.min(key.valid_versions().max)) == 2
}

/// The API and the body of a request.
fn request(frame: &Bytes) -> (ApiKey, Bytes) {
    let mut body = frame.clone();
    let header = HeaderStart::parse(&mut body).unwrap();
    let key = ApiKey::try_from(header.api_key).unwrap();
    parse_header_rest(&mut body, is_flexible(key, header.version)).unwrap();
    (key, body)
}

/// The body of a response.
fn response(key: ApiKey, frame: &Frame) -> Bytes {
    let mut body = frame.bytes.clone();
    assert_eq!(body.get_i32(), frame.correlation);
    if is_flexible(key, frame.version) && key != ApiKey::ApiVersions {
        assert_eq!(body.get_u8(), 0, "tagged fields");
    }
    body
}

/// The recorded scenarios of a release.
fn lives(release: &str) -> &'static [&'static str] {
    match release {
        "4.4.0" => &["broker", "voter", "quorum"],
        _ => &["broker", "voter"],
    }
}

/// Calls `test` with the place of each frame, and for a response with its request.
fn each(mut test: impl FnMut(&str, &Frame, Option<&Frame>)) {
    for release in RELEASES {
        for life in lives(release) {
            let all = frames(release, life);
            assert!(all.len() > 100, "{release} {life}: {} frames", all.len());
            for (frame, request) in &all {
                let place = format!("{release}, {life}, line {} ({})", frame.line, frame.step);
                let _at = Place(place.clone());
                test(&place, frame, request.map(|at| &all[at].0));
            }
        }
    }
}

/// Prints the place when a test fails there.
struct Place(String);

impl Drop for Place {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("at {}", self.0);
        }
    }
}

#[test]
fn every_recorded_request_is_accepted() {
    let mut apis = BTreeSet::new();
    each(|_, frame, request| {
        if request.is_none() {
            let mut at = harness(recorded_image());
            let started = at.start(frame.bytes.clone());
            assert!(started.is_ok(), "{:?}", started.err());
            apis.insert(frame.api.clone());
        }
    });
    assert!(apis.len() >= 15, "{apis:?}");
}
