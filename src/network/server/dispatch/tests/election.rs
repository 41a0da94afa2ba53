//! DescribeCluster while no leader is known.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::*;

/// Has no leader until `elected`. Each look at its clock takes a second.
struct Electing {
    seconds: AtomicU64,
    elected: u64,
}

impl Core for Electing {
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy> {
        Err(Busy(request))
    }

    fn published(&self) -> Arc<PublishedState> {
        let leader = (self.seconds.load(Relaxed) >= self.elected).then_some(NodeId(7));
        Arc::new(PublishedState {
            leader,
            ..published(recorded_image())
        })
    }

    fn since_leader_change(&self) -> Duration {
        Duration::from_secs(self.seconds.fetch_add(1, Relaxed))
    }
}

#[tokio::test]
async fn describe_cluster_waits_only_for_a_recent_election() {
    // The seconds from the loss of the leader to the request, and to the next leader.
    for (client, [arrival, elected], expected) in [
        ("admin", [0, 0], 7),
        ("admin", [0, 2], 7),
        ("admin", [2, 5], -1),
        ("admin", [3, 5], -1),
        ("kraftd", [0, 1], -1),
    ] {
        let Harness {
            mut dispatch,
            mut peer,
            ..
        } = harness(recorded_image());
        let seconds = AtomicU64::new(arrival);
        dispatch.core = Arc::new(Electing { seconds, elected });
        let (_, mut checked) = dispatch.check(&peer, frame(60, 1, 5, &[0, 2, 0])).unwrap();
        if let CheckedFrame::Request(request) = &mut checked {
            request.client_id = Some(client.into());
        }
        let Ok(Response::Ready(bytes)) = dispatch.start(&mut peer, checked).await else {
            panic!("no response");
        };
        let response = m::DescribeClusterResponse::decode(&mut bytes.slice(LENGTH_BYTES + 5..), 1);
        let found = response.unwrap().controller_id.0;
        assert_eq!(found, expected, "{client} {arrival} {elected}");
    }
}
