//! A leader that stops, and followers that learn it late.

use super::*;

impl Quorum {
    /// The first successor in these EndQuorumEpoch requests.
    fn preferred_of(&self, requests: &[(u64, u64)]) -> i32 {
        let first = requests.iter().find_map(|at| match &self.queue[at].1 {
            Event::Request(_, _, PeerRequest::Raft(Request::EndQuorumEpoch(end))) => {
                end.preferred.first()
            }
            _ => None,
        });
        first.expect("a leader knows its followers").id.0
    }
}

/// The open EndQuorumEpoch requests.
fn end_requests(quorum: &Quorum) -> Vec<(u64, u64)> {
    let requests = quorum.queue.iter().filter(|(_, (_, what))| {
        matches!(
            what,
            Event::Request(_, _, PeerRequest::Raft(Request::EndQuorumEpoch(_)))
        )
    });
    requests.map(|(at, _)| *at).collect()
}

/// The first successor requests pre-votes before the others know that the leader resigned.
#[test]
fn successor_repeats_pre_votes_that_came_too_early() {
    for late_ms in [3, 10, 40] {
        let (mut quorum, _) = Quorum::start_with_leader(&[1, 2, 3]);
        let (leader, epoch) = quorum.active().expect("common_leader");
        quorum.drive(leader, Input::Shutdown);
        // The request to the other follower takes longer.
        let delayed = end_requests(&quorum);
        let preferred = quorum.preferred_of(&delayed);
        for at in delayed {
            if quorum.queue[&at].0 != preferred {
                let what = quorum.queue.remove(&at).expect("it waits");
                quorum.queue.insert((at.0 + late_ms, at.1), what);
            }
        }
        let took = quorum.until(400, |it| {
            it.active().is_some_and(|(_, later)| later > epoch)
        });
        assert!(took <= 2 * late_ms + 30, "{took} ms: {}", quorum.show());
    }
}

/// The state machines of the other voters may fail, too.
#[test]
fn failing_state_machines_cause_no_rapid_elections() {
    let (mut quorum, _) = Quorum::start_with_leader(&[1, 2, 3]);
    for _ in 0..4 {
        let (leader, epoch) = quorum.active().expect("common_leader");
        quorum.drive(leader, Input::Resign);
        let took = quorum.until(5_000, |it| {
            it.active().is_some_and(|(_, later)| later > epoch)
        });
        assert!(
            (1_000..5_000).contains(&took),
            "{took} ms: {}",
            quorum.show()
        );
        quorum.until(2_000, |it| it.common_leader().is_some());
    }
}

/// Response and EndQuorumEpoch use two connections, so their order may change.
#[test]
fn late_fetch_response_does_not_delay_the_successor() {
    let (mut quorum, _) = Quorum::start_with_leader(&[1, 2, 3]);
    let (leader, epoch) = quorum.active().expect("common_leader");
    let responses = |it: &Quorum| -> Vec<(u64, u64)> {
        let all = it.queue.iter().filter(|(_, (_, what))| match what {
            Event::Answer(_, Ok(PeerResponse::Response(Response::Fetch(fetch)))) => {
                fetch.error == RaftError::None
            }
            Event::Answer(_, Ok(PeerResponse::Fetch { .. })) => true,
            _ => false,
        });
        all.map(|(at, _)| *at).collect()
    };
    quorum.until(2_000, |it| !responses(it).is_empty());
    let late = responses(&quorum);
    quorum.drive(leader, Input::Shutdown);
    for at in late {
        let what = quorum.queue.remove(&at).expect("it waits");
        quorum.queue.insert((at.0 + 2, at.1), what);
    }
    let took = quorum.until(400, |it| {
        it.active().is_some_and(|(_, later)| later > epoch)
    });
    assert!(took <= 30, "{took} ms: {}", quorum.show());
}

/// The leader's last records reached only the second successor.
#[test]
fn successor_with_more_records_does_not_wait() {
    let (mut quorum, _) = Quorum::start_with_leader(&[1, 2, 3]);
    let (leader, epoch) = quorum.active().expect("common_leader");
    quorum.drive(leader, Input::Shutdown);
    let preferred = quorum.preferred_of(&end_requests(&quorum));
    quorum.empty_log = Some(preferred);
    let took = quorum.until(400, |it| {
        it.active().is_some_and(|(_, later)| later > epoch)
    });
    assert_ne!(quorum.active().map(|(id, _)| id), Some(preferred));
    assert!(took <= 30, "{took} ms: {}", quorum.show());
}
