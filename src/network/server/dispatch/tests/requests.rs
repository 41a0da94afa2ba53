//! From a frame to its response.

use super::*;

#[test]
fn api_versions_has_the_recorded_response() {
    let rows = recorded("api-versions.tsv");
    assert_eq!(rows.len(), 12);
    for row in rows {
        let mut at = harness(recorded_image());
        let response = at.respond(row.key, row.version, &row.request);
        let version = if row.version > 5 {
            0
        } else {
            row.version.min(4)
        };
        let decode = |mut bytes: Bytes| {
            let mut message = m::ApiVersionsResponse::decode(&mut bytes, version).unwrap();
            assert!(bytes.is_empty());
            // Java has the order of a hash map.
            message
                .supported_features
                .sort_by(|a, b| a.name.cmp(&b.name));
            message
                .finalized_features
                .sort_by(|a, b| a.name.cmp(&b.name));
            message
        };
        let (ours, mut java) = (decode(response), decode(row.answer.into()));
        java.api_keys
            .retain(|api| api_table::find(api.api_key).is_some());
        // Topics, ACLs and delegation tokens also have the versions that a broker of 3.9 forwards.
        for api in &mut java.api_keys {
            if [19, 20, 30, 31, 38, 39, 40].contains(&api.api_key) {
                api.min_version = 0;
            }
        }
        assert_eq!(ours, java, "{}", row.case);
    }
}

#[test]
fn software_of_the_client_is_known_after_api_versions() {
    let mut at = harness(recorded_image());
    let request = m::ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("kafka-java"))
        .with_client_software_version(StrBytes::from_static_str("4.4.0"));
    at.respond(18, 4, &encoded(&request, 4));
    assert_eq!(at.peer.client.to_string(), "client id c, kafka-java 4.4.0");
}

/// Clients give up on UNSUPPORTED_VERSION, so it must not be sent during a start.
#[test]
fn cluster_is_not_described_without_registered_controllers() {
    let mut old = Image::empty();
    let level = FeatureLevelRecord {
        name: "metadata.version".to_owned(),
        feature_level: 14,
        ..FeatureLevelRecord::default()
    };
    let level = Record::FeatureLevel(level);
    old.replay(&level, Offset(0)).unwrap();
    let unsupported = ErrorCode::UnsupportedVersion;
    for (published, code) in [
        (published(Image::empty()), unsupported),
        (published(old), unsupported),
        (PublishedState::empty(), ErrorCode::LeaderNotAvailable),
    ] {
        let mut at = harness(Image::empty());
        at.dispatch.core = Arc::new(FakeCore {
            published,
            requests: Mutex::default(),
            refusals: Mutex::default(),
        });
        let mut response = at.respond(60, 1, &[0, 2, 0]);
        let response = m::DescribeClusterResponse::decode(&mut response, 1).unwrap();
        assert_eq!(response.error_code, code.code());
        assert!(response.error_message.is_some());
    }
}

#[test]
fn invalid_requests_close_the_connection() {
    let mut at = harness(recorded_image());
    let false_count: &[u8] = &[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0];
    for (key, version, body, reason) in [
        (999, 0, &[][..], "do not serve API 999"),
        (3, 12, &[], "do not serve Metadata"),
        (29, 0, &[], "version 0 of DescribeAcls"),
        (20, 0, &[], "invalid body of DeleteTopics v0"),
        (20, 7, &[], "version 7 of DeleteTopics"),
        (20, 6, false_count, "invalid body of DeleteTopics v6"),
    ] {
        let closing = at.start(frame(key, version, 1, body)).err();
        assert!(
            matches!(&closing, Some(Closing::InvalidInput(input))
                if input.to_string().contains(reason)),
            "{closing:?}"
        );
    }
    assert!(at.core.requests.lock().unwrap().is_empty());
}

#[tokio::test]
async fn rejection_names_every_item() {
    let mut at = harness(recorded_image());
    let started = at.start(frame(20, 5, 9, &encoded(&delete(&["a", "b"]), 5)));
    let (request, answer) = at.request();
    let Request::Controller {
        version, context, ..
    } = request
    else {
        panic!("for the controller");
    };
    assert_eq!((version, context.forwarded), (5, false));
    assert_eq!(context.principal.to_string(), "User:ANONYMOUS");
    assert_eq!(context.client_id, "c");
    let error = ApiError::new(ErrorCode::NotController, "elsewhere");
    answer.send(Answer::Controller(Err(error))).unwrap();
    let mut body = completed(started).await.slice(LENGTH_BYTES + 5..);
    let message = m::DeleteTopicsResponse::decode(&mut body, 5).unwrap();
    let results = message.responses.iter();
    let results: Vec<_> = results
        .map(|result| (result.name.as_ref().unwrap().as_str(), result.error_code))
        .collect();
    assert_eq!(results, [("a", 41), ("b", 41)]);
}

#[tokio::test]
async fn connection_is_closed_when_the_core_ends() {
    let mut at = harness(recorded_image());
    let started = at.start(frame(20, 5, 9, &encoded(&delete(&["a"]), 5)));
    drop(at.request());
    let Response::Pending(response) = started.unwrap() else {
        panic!("the core has the request");
    };
    assert!(matches!(response.await, Err(Closing::Normal(_))));
}

#[test]
fn every_api_is_decoded_and_rejected_in_every_version() {
    for api in api_table::TABLE {
        for version in api.served_min..=api.max {
            for seed in 0..20 {
                let body = Bytes::from(Writer::body(api.shape, version, seed));
                let mut at = harness(recorded_image());
                let started = at.start(frame(api.key, version, 1, &body));
                // Random access control entries may have unknown types.
                let may_be_garbage = [29, 30, 31].contains(&api.key);
                let name = api.name;
                assert!(
                    may_be_garbage || started.is_ok(),
                    "{name} v{version} {body:?}"
                );
                let error = ApiError::new(ErrorCode::RequestTimedOut, "later");
                let body = api.check(&body, version).unwrap().unwrap();
                let body = old_versions::upgrade_request(api, version, body).unwrap();
                let rejection = api.reject(body, version, &error);
                assert!(rejection.is_ok(), "{name} v{version}");
            }
        }
    }
}
