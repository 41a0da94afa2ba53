//! A follower gets the recorded responses of Java leaders, and its next request has to be the one
//! that the Java replica sent next.

use kraftd_core::node::validate;
use kraftd_core::raft::{
    Boot, FetchRequest, Input, LeaderHint, LoadedSnapshot, Output, PeerRequest, PeerResponse,
    QuorumState, Raft, RaftConfig, RaftError, Request, Response, VoterNode,
};
use kraftd_core::types::{
    CallId, Epoch, Instant, NodeId, Now, Offset, OffsetAndEpoch, ReplicaKey, Uuid,
};

use super::client::{api, peer_request};
use super::*;
use crate::wire::raft::client_responses;

/// A request of a replica with its response.
struct Step {
    place: String,
    request: Request,
    response: PeerResponse,
}

type Connections = BTreeMap<u32, Vec<Option<Step>>>;

/// The fetches of records and snapshots of each connection in order, `None` for those without a
/// successful response, and the epochs of the fetched log.
fn fetches(release: &str, life: &str) -> (Connections, Vec<(Epoch, Offset)>) {
    let all = frames(release, life);
    let mut connections = Connections::new();
    let mut epochs: BTreeMap<Epoch, Offset> = BTreeMap::new();
    for (frame, to) in &all {
        let Some(to) = to.map(|at| &all[at].0) else {
            continue;
        };
        let (key, mut body) = request(&to.bytes);
        let is_fetch = matches!(key, ApiKey::Fetch | ApiKey::FetchSnapshot);
        let (Some(api), true) = (api(key), is_fetch) else {
            continue;
        };
        let response = client_responses::decode(api, frame.version, response(key, frame));
        let response = validate(response.unwrap()).unwrap();
        if let PeerResponse::Fetch { batches, .. } = &response {
            for batch in batches {
                let first = epochs.entry(batch.epoch).or_insert(batch.first);
                *first = batch.first.min(*first);
            }
        }
        let step = match peer_request(key, frame.version, &mut body) {
            Some(PeerRequest::Raft(request)) if hint(&response).is_some() => Some(Step {
                place: format!("{release}, {life}, line {}", frame.line),
                request,
                response,
            }),
            Some(_) | None => None,
        };
        connections.entry(frame.connection).or_default().push(step);
    }
    (connections, epochs.into_iter().collect())
}

/// The leader, if it sent this response.
fn hint(response: &PeerResponse) -> Option<&LeaderHint> {
    let (error, hint) = match response {
        PeerResponse::Fetch { response, .. }
        | PeerResponse::Response(Response::Fetch(response)) => (response.error, &response.hint),
        PeerResponse::Response(Response::FetchSnapshot(response)) => {
            (response.error, &response.hint)
        }
        _ => return None,
    };
    (error == RaftError::None && hint.leader.is_some()).then_some(hint)
}

/// A replica in the state in which it sent this request.
fn replica(fetch: &FetchRequest, leader: NodeId, epochs: &[(Epoch, Offset)]) -> Raft {
    let voter = |id| VoterNode {
        key: ReplicaKey {
            id: NodeId(id),
            directory: Uuid::nil(),
        },
        endpoints: vec![("CONTROLLER".to_owned(), "localhost".to_owned(), 9093)],
        kraft_versions: (0, 1),
    };
    let config = RaftConfig {
        node: fetch.replica,
        cluster_id: fetch.cluster_id.clone().unwrap_or_default(),
        endpoints: voter(1).endpoints,
        static_voters: [1, 2, 3].map(voter).to_vec(),
        election_timeout_ms: 1_000,
        fetch_timeout_ms: 2_000,
        election_backoff_ms_max: 1_000,
        bootstrap: Vec::new(),
        request_timeout_ms: 2_000,
        retry_backoff_ms: 20,
        fetch_bytes_max: 1 << 20,
        snapshot_bytes_max: 1 << 20,
        auto_join: false,
        kraft_versions: (0, 1),
        seed: 1,
    };
    let end = Offset(fetch.fetch_offset);
    let last = Epoch(fetch.last_fetched_epoch);
    let known = epochs.iter().copied();
    let boot = Boot {
        quorum_state: Some(QuorumState {
            epoch: Epoch(fetch.current_leader_epoch),
            leader: Some(leader),
            voters: (1..=3).map(NodeId).collect(),
            ..QuorumState::default()
        }),
        log_end: end,
        epochs: known
            .filter(|(epoch, first)| *epoch <= last && *first < end)
            .collect(),
        ..Boot::default()
    };
    Raft::new(config, boot, Instant(0))
}

/// Passes an input; all writes and loaded snapshots succeed at once. Returns the next request.
fn drive(raft: &mut Raft, input: Input) -> Option<(CallId, Request)> {
    let mut inputs = vec![input];
    let mut sent = None;
    while let Some(input) = inputs.pop() {
        let mut outputs = Vec::new();
        raft.handle(Now::default(), input, &mut outputs);
        let mut next = Vec::new();
        for output in outputs {
            match output {
                Output::Write { token, .. } => next.push(Input::Written(token)),
                Output::Send {
                    call,
                    request: PeerRequest::Raft(request),
                    ..
                } => sent = Some((call, request)),
                Output::WriteSnapshotPart {
                    id,
                    position,
                    bytes,
                    size,
                } => next.push(kept(id, position + bytes.len() as u64, size)),
                _ => {}
            }
        }
        inputs.extend(next.into_iter().rev());
    }
    sent
}

fn kept(id: OffsetAndEpoch, end: u64, size: u64) -> Input {
    match end == size {
        true => Input::SnapshotLoaded(LoadedSnapshot {
            id,
            control: Vec::new(),
        }),
        false => Input::SnapshotPartWritten { id, end },
    }
}

/// Compares two requests.
fn compare(before: &Request, ours: &Request, theirs: &Request, kind: &mut &'static str) {
    match (ours, theirs) {
        (Request::Fetch(ours), Request::Fetch(theirs)) => {
            assert_eq!(ours.fetch_offset, theirs.fetch_offset);
            assert_eq!(ours.last_fetched_epoch, theirs.last_fetched_epoch);
            assert_eq!(ours.current_leader_epoch, theirs.current_leader_epoch);
            assert_eq!(ours.max_wait_ms, theirs.max_wait_ms);
            // Unknown below version 18.
            let before = match before {
                Request::Fetch(before) => before.high_watermark,
                _ => -1,
            };
            if theirs.high_watermark != i64::MAX {
                assert_eq!(ours.high_watermark.max(before), theirs.high_watermark);
            }
        }
        (Request::FetchSnapshot(ours), Request::FetchSnapshot(theirs)) => {
            assert_eq!(ours.id, theirs.id);
            assert_eq!(ours.position, theirs.position);
            *kind = "snapshot";
        }
        (ours, theirs) => panic!("{ours:?} instead of {theirs:?}"),
    }
}

/// Whether a replica still follows the same leader.
fn continues(before: &Request, next: &Request) -> bool {
    let of = |request: &Request| match request {
        Request::Fetch(it) => Some((it.replica, it.current_leader_epoch)),
        Request::FetchSnapshot(it) => Some((it.replica, it.current_leader_epoch)),
        _ => None,
    };
    of(before) == of(next)
}

#[test]
fn follower_sends_the_requests_of_java_replicas() {
    let mut compared: BTreeMap<&'static str, u32> = BTreeMap::new();
    for release in RELEASES {
        for life in lives(release) {
            let (connections, epochs) = fetches(release, life);
            for steps in connections.into_values() {
                follow(&steps, &epochs, &mut compared);
            }
        }
    }
    for (kind, least) in [
        ("records", 500),
        ("nothing", 50),
        ("cut", 1),
        ("snapshot", 1),
    ] {
        let seen = compared.get(kind).copied().unwrap_or(0);
        assert!(seen >= least, "{kind}: {compared:?}");
    }
}

/// Compares the requests of one connection.
fn follow(
    steps: &[Option<Step>],
    epochs: &[(Epoch, Offset)],
    compared: &mut BTreeMap<&'static str, u32>,
) {
    let mut state: Option<(Raft, CallId)> = None;
    for pair in steps.windows(2) {
        let [Some(step), Some(next)] = pair else {
            state = None;
            continue;
        };
        let _at = Place(step.place.clone());
        let (Some(hint), true) = (
            hint(&step.response),
            continues(&step.request, &next.request),
        ) else {
            state = None;
            continue;
        };
        let leader = hint.leader.unwrap();
        let fresh = || match &step.request {
            Request::Fetch(fetch) if fetch.replica.id != leader => {
                let mut raft = replica(fetch, leader, epochs);
                let (call, sent) = drive(&mut raft, Input::WakeUp)?;
                let Request::Fetch(sent) = sent else {
                    panic!("{sent:?}");
                };
                assert_eq!(sent.fetch_offset, fetch.fetch_offset);
                assert_eq!(sent.last_fetched_epoch, fetch.last_fetched_epoch);
                Some((raft, call))
            }
            _ => None,
        };
        let Some((mut raft, call)) = state.take().or_else(fresh) else {
            continue;
        };
        let mut kind = match &step.response {
            PeerResponse::Response(Response::Fetch(response)) if response.diverging.is_some() => {
                "cut"
            }
            PeerResponse::Response(_) => "nothing",
            PeerResponse::Fetch { batches, .. } if batches.is_empty() => "nothing",
            _ => "records",
        };
        let outcome = Ok(step.response.clone());
        let sent = drive(&mut raft, Input::Answered { call, outcome });
        let (call, sent) = sent.expect("a follower always fetches");
        compare(&step.request, &sent, &next.request, &mut kind);
        *compared.entry(kind).or_insert(0) += 1;
        state = Some((raft, call));
    }
}
