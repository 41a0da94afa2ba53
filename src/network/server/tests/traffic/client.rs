//! The client side: this node encodes the recorded requests as Java did, and decodes the responses.

use kraftd_core::node::{Answer, PeerAnswer};
use kraftd_core::raft::PeerRequest;
use kraftd_core::types::SplitMix;

use super::*;
use crate::client::peer::tests::protocol::exchanged;
use crate::wire::raft::client_requests::{self as apis, APIS, Api};
use crate::wire::raft::client_responses::{self, Versions};
use crate::wire::responses;

pub(super) fn api(key: ApiKey) -> Option<Api> {
    APIS.into_iter().find(|api| api.key == key as i16)
}

/// Decodes a request that this node could send; `None` for other APIs.
pub(super) fn peer_request(key: ApiKey, version: i16, body: &mut Bytes) -> Option<PeerRequest> {
    use crate::wire::raft::{requests, voters};
    // Some requests have no cluster id, so the others are not compared with one.
    let cluster = "";
    macro_rules! decode {
        ($type:ident) => {
            m::$type::decode(body, version).unwrap()
        };
    }
    Some(PeerRequest::Raft(match key {
        ApiKey::Fetch => requests::fetch(decode!(FetchRequest), version, cluster).ok()?,
        ApiKey::FetchSnapshot => {
            let request = decode!(FetchSnapshotRequest);
            let cluster = request.cluster_id.clone().unwrap_or_default();
            requests::fetch_snapshot(request, &cluster).unwrap()
        }
        ApiKey::Vote => requests::vote(decode!(VoteRequest), cluster).unwrap(),
        ApiKey::BeginQuorumEpoch => {
            requests::begin_quorum_epoch(decode!(BeginQuorumEpochRequest), cluster).unwrap()
        }
        ApiKey::EndQuorumEpoch => {
            let request = decode!(EndQuorumEpochRequest);
            requests::end_quorum_epoch(request, version, cluster).unwrap()
        }
        ApiKey::AddRaftVoter => voters::add_request(decode!(AddRaftVoterRequest)),
        ApiKey::RemoveRaftVoter => voters::remove_request(decode!(RemoveRaftVoterRequest)),
        ApiKey::UpdateRaftVoter => voters::update_request(decode!(UpdateRaftVoterRequest)),
        _ => return None,
    }))
}

#[test]
fn requests_are_encoded_as_by_java() {
    let mut compared = BTreeSet::new();
    each(|_, frame, to| {
        if to.is_some() {
            return;
        }
        let (key, body) = request(&frame.bytes);
        let mut ours = BytesMut::new();
        if key == ApiKey::ControllerRegistration {
            let registration =
                m::ControllerRegistrationRequest::decode(&mut body.clone(), frame.version);
            apis::put(&registration.unwrap(), frame.version, &mut ours).unwrap();
        } else {
            let Some(request) = peer_request(key, frame.version, &mut body.clone()) else {
                return;
            };
            assert_eq!(Some(apis::api_of(&request)), api(key));
            apis::encode(&request, frame.version, &mut ours).unwrap();
        }
        assert_eq!(ours, body);
        compared.insert(frame.api.clone());
    });
    assert_eq!(compared.len(), 9, "{compared:?}");
}

/// Encodes a received response as a server would.
fn encoded(answer: PeerAnswer, version: i16) -> BytesMut {
    let PeerAnswer::Raft(response) = answer else {
        panic!("no raft response");
    };
    let mut out = BytesMut::new();
    responses::encode(Answer::Raft(response), version, &mut out).unwrap();
    out
}

/// Nothing in a response is lost: encoded again it has the same bytes.
#[test]
fn raft_responses_are_decoded_and_encoded_as_by_java() {
    let mut compared = BTreeSet::new();
    each(|_, frame, to| {
        let Some(to) = to else {
            return;
        };
        let (key, mut request_body) = request(&to.bytes);
        let Some(request) = peer_request(key, frame.version, &mut request_body) else {
            return;
        };
        let body = response(key, frame);
        let answer = exchanged(&request, frame.version, &body).unwrap();
        // AddRaftVoter has only one version of the response.
        let version = if key == ApiKey::AddRaftVoter {
            0
        } else {
            frame.version
        };
        assert_eq!(encoded(answer, version), body);
        compared.insert(frame.api.clone());
    });
    assert_eq!(compared.len(), 8, "{compared:?}");
}

#[test]
fn supported_versions_of_every_release_are_known() {
    let mut known = BTreeMap::new();
    each(|place, frame, to| {
        if to.is_none() || frame.api != "ApiVersions" {
            return;
        }
        let body = response(ApiKey::ApiVersions, frame);
        match client_responses::api_versions(frame.version, &body).unwrap() {
            Versions::Lower(max) => assert!(max < frame.version),
            Versions::Known { ranges, kraft } if frame.version >= 4 => {
                let max = |key: ApiKey| {
                    let range = ranges.iter().find(|(it, ..)| *it == key as i16);
                    range.map_or(-1, |(.., max)| *max)
                };
                let maxima = [ApiKey::Fetch, ApiKey::Vote, ApiKey::AddRaftVoter].map(max);
                let (release, _) = place.split_once(',').unwrap();
                known.insert(release.to_owned(), (maxima, kraft));
            }
            Versions::Known { .. } => {}
        }
    });
    assert_eq!(known["3.9.2"], ([17, 1, 0], Some((0, 1))));
    assert_eq!(known["4.0.2"], ([17, 2, 0], Some((0, 1))));
    assert_eq!(known["4.4.0"], ([18, 2, 1], Some((0, 1))));
}

#[test]
fn changed_and_truncated_responses_do_not_break_the_decoder() {
    let mut samples: BTreeMap<(i16, i16), Vec<Bytes>> = BTreeMap::new();
    each(|_, frame, to| {
        let Some(to) = to else {
            return;
        };
        let (key, _) = request(&to.bytes);
        if api(key).is_some_and(|api| frame.version <= api.max) {
            let kind = samples.entry((key as i16, frame.version)).or_default();
            kind.push(response(key, frame));
        }
    });
    let (mut accepted, mut rejected) = (0, 0);
    for ((key, version), mut bodies) in samples {
        let api = APIS.into_iter().find(|api| api.key == key).unwrap();
        bodies.sort_by_key(|body| (std::cmp::Reverse(body.len()), body.clone()));
        bodies.dedup();
        bodies.truncate(4);
        for body in bodies {
            for end in 0..body.len().min(400) {
                let result = client_responses::decode(api, version, body.slice(..end));
                assert!(result.is_err(), "API {key} v{version} truncated at {end}");
            }
            for seed in 0..300 {
                let bytes = fuzz::changed(&body, 0, &mut SplitMix::new(seed));
                let _at = Place(format!("API {key} v{version}, seed {seed}"));
                match client_responses::decode(api, version, Bytes::from(bytes)) {
                    Ok(_) => accepted += 1,
                    Err(_) => rejected += 1,
                }
            }
        }
    }
    assert!(
        accepted > 500 && rejected > 500,
        "{accepted} accepted, {rejected} rejected"
    );
}
