//! How often a node that only observes repeats a fetch that fails.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::follower::{FetchAnswer, hint, id, records};
use super::*;

type Outcome = Result<PeerResponse, CallFault>;

/// An observer with one bootstrap server, which is node 2, the leader of epoch 5.
fn observer() -> Rig {
    let config = RaftConfig {
        endpoints: Vec::new(),
        bootstrap: vec![("localhost".into(), 9_090)],
        ..config(&[])
    };
    let raft = Raft::new(config, Boot::default(), Instant(0));
    Rig { raft, now: 0 }
}

fn error(error: RaftError) -> Outcome {
    let response = FetchResponse {
        error,
        hint: hint(),
        high_watermark: -1,
        log_start: Offset::ZERO,
        diverging: None,
        snapshot: None,
        records: Bytes::new(),
        leader: Default::default(),
    };
    Ok(PeerResponse::Response(Response::Fetch(response)))
}

/// Answers each request after 1 ms; returns the times of those within two minutes, by peer.
fn requests(mut outcome: impl FnMut(Peer) -> Outcome) -> Vec<Vec<u64>> {
    let (mut rig, mut times) = (observer(), BTreeMap::<_, Vec<_>>::new());
    let [Output::Send { call, .. }] = rig.drive(Input::WakeUp)[..] else {
        panic!("it looks for the leader");
    };
    let mut input = Input::Answered {
        call,
        outcome: error(RaftError::Partition(ErrorCode::FencedLeaderEpoch)),
    };
    while rig.now < 120_000 {
        let sent = rig.drive(input).into_iter().find_map(|it| match it {
            Output::Send { call, to, .. } => Some((call, to)),
            _ => None,
        });
        (rig.now, input) = match sent {
            Some((call, to)) => {
                times.entry(to.name).or_default().push(rig.now);
                let outcome = outcome(to);
                (rig.now + 1, Input::Answered { call, outcome })
            }
            None => (rig.raft.next_wakeup().0.max(rig.now + 1), Input::WakeUp),
        };
    }
    times.into_values().collect()
}

fn pauses(times: &[u64]) -> Vec<u64> {
    times.windows(2).map(|it| it[1] - it[0] - 1).collect()
}

#[test]
fn pause_grows_to_the_limit_of_its_cause() {
    let top = |code| error(RaftError::Top(code));
    let partition = |code| error(RaftError::Partition(code));
    for (outcome, first, last) in [
        (top(ErrorCode::ClusterAuthorizationFailed), 2_000, 30_000),
        (top(ErrorCode::InconsistentClusterId), 2_000, 30_000),
        (top(ErrorCode::UnknownServerError), 2_000, 30_000),
        (partition(ErrorCode::InvalidRequest), 2_000, 30_000),
        (Ok(records(9, &[(7, 9, 5)]).response()), 2_000, 30_000),
        (Err(CallFault::Unsupported), 2_000, 30_000),
        (Err(CallFault::Garbage), 2_000, 30_000),
        (Err(CallFault::Silent), 1_000, 5_000),
        (Err(CallFault::Closed), 20, 5_000),
        (partition(ErrorCode::NotLeaderOrFollower), 20, 500),
    ] {
        let times = requests(|_| outcome.clone());
        assert_eq!(times.len(), 2, "the leader and the bootstrap server");
        for pauses in times.iter().map(|it| pauses(it)) {
            assert!(
                pauses.iter().all(|ms| *ms >= first),
                "{outcome:?}: {pauses:?}"
            );
            assert!(pauses.last() >= Some(&last), "{outcome:?}: {pauses:?}");
            assert!(
                pauses.iter().all(|ms| *ms <= last + 1),
                "{outcome:?}: {pauses:?}"
            );
        }
    }
}

#[test]
fn successful_fetch_resets_the_pause() {
    let mut count = 0;
    let times = requests(|peer| {
        count += u32::from(peer.name == PeerName::Node(NodeId(2)));
        match (peer.name, count % 3) {
            (PeerName::Node(_), 0) => Ok(records(0, &[]).response()),
            _ => error(RaftError::Top(ErrorCode::ClusterAuthorizationFailed)),
        }
    });
    assert_eq!(pauses(&times[0])[..5], [2_000, 4_000, 0, 2_000, 4_000]);
}

#[test]
fn bootstrap_server_is_no_way_around_the_pause() {
    let offer = FetchAnswer {
        snapshot: Some(id(100, 5)),
        ..FetchAnswer::default()
    };
    let times = requests(|peer| match peer.name {
        PeerName::Node(_) => Err(CallFault::Garbage),
        _ => Ok(offer.clone().response()),
    });
    assert!(times.concat().len() < 300, "{}", times.concat().len());
}
