//! Warns while there is no leader, with the state of this node and of its connections to the
//! others, and while the disk of this node hangs.

use kraftd_core::raft::{PeerName, Raft};
use kraftd_core::types::silence::LEADER_LOST_MS;
use kraftd_core::types::{Instant, NodeId};
use kraftd_diagnosis::health;
use kraftd_network::client::PeerStatus;

/// The time between two checks, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 1_000;
/// The time without a leader before the first warning, in milliseconds.
const FIRST_WARNING_DELAY_MS: u64 = 3_000;
/// The time between two warnings, in milliseconds.
const WARN_INTERVAL_MS: u64 = 10_000;

/// Checks regularly whether there is a leader.
#[derive(Debug, Default)]
pub(super) struct LeaderWatch {
    /// The time of the next check.
    pub(super) next: Instant,
    /// The start of the time without a leader.
    since: Option<Instant>,
    warned: Option<Instant>,
    /// The time of the last warning about an overdue disk write.
    disk_warned: Option<Instant>,
}

impl LeaderWatch {
    /// Returns a warning if one is due.
    pub(super) fn check(
        &mut self,
        now: Instant,
        raft: &Raft,
        status: impl FnOnce() -> Vec<PeerStatus>,
    ) -> Option<String> {
        if now < self.next {
            return None;
        }
        self.next = now.plus_ms(CHECK_INTERVAL_MS);

        // Without its disk, a node cannot tell whether the others have a leader.
        if let Some(ms) = raft.disk_overdue_ms(now) {
            let is_due = self
                .disk_warned
                .is_none_or(|at| now.since(at) >= WARN_INTERVAL_MS);
            if is_due {
                self.disk_warned = Some(now);
            }
            return is_due.then(|| health::slow_disk_sentence("this node", ms));
        }

        let old_warning = self
            .disk_warned
            .take_if(|at| now.since(*at) >= WARN_INTERVAL_MS);
        if old_warning.is_some() {
            tracing::info!("The disk of this node is completing writes again");
        }

        if raft.is_leader() {
            self.since = None;
            return None;
        }
        let status = status();
        if has_responding_leader(raft, &status) {
            self.since = None;
            return None;
        }

        let since = *self.since.get_or_insert(now);
        // A warning from an earlier period without a leader does not delay the first warning of
        // this one.
        let warned = self.warned.filter(|at| *at >= since);
        let due = warned.map_or_else(
            || since.plus_ms(FIRST_WARNING_DELAY_MS),
            |at| at.plus_ms(WARN_INTERVAL_MS),
        );
        if now < due {
            return None;
        }
        self.warned = Some(now);
        Some(no_leader_warning(
            raft.key().id,
            now.since(since),
            raft,
            &status,
        ))
    }
}

/// Whether this node follows a leader that responds.
fn has_responding_leader(raft: &Raft, status: &[PeerStatus]) -> bool {
    let Some(leader) = raft.leader_peer() else {
        return false;
    };
    let mut connections = status.iter().filter(|peer| peer.name == leader.name);
    let seen = connections.find_map(|peer| peer.seen);
    seen.is_some_and(|ago| ago.as_millis() < u128::from(LEADER_LOST_MS))
}

fn no_leader_warning(own: NodeId, ms: u64, raft: &Raft, status: &[PeerStatus]) -> String {
    let voters = raft.reported_voters();
    let is_voter = voters.iter().any(|voter| voter.key.id == own);

    let mut parts = Vec::new();
    let ids = voters.iter().map(|voter| voter.key.id);
    for id in ids.filter(|id| *id != own) {
        match status.iter().find(|peer| peer.name == PeerName::Node(id)) {
            Some(peer) => parts.push(peer.to_string()),
            None => parts.push(format!("node {id}: no request sent yet")),
        }
    }
    let is_server = |peer: &&PeerStatus| matches!(peer.name, PeerName::Bootstrap(_));
    parts.extend(status.iter().filter(is_server).map(PeerStatus::to_string));
    if parts.is_empty() {
        parts.push("no other node is known".to_owned());
    }

    format!(
        "No leader for {} s; node {own} is {}{} in epoch {}; {}",
        ms / 1_000,
        raft.role_name(),
        if is_voter { "" } else { ", not a voter," },
        raft.epoch(),
        parts.join("; ")
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kraftd_core::raft::{Boot, QuorumState, RaftConfig, VoterNode};
    use kraftd_core::types::{Epoch, ReplicaKey, Uuid};

    use super::*;

    /// Node 1 of the voters 1, 2 and 3 at its start in epoch 5, with this leader.
    fn raft(leader: Option<i32>) -> Raft {
        let voter = |id| VoterNode {
            key: ReplicaKey {
                id: NodeId(id),
                directory: Uuid::nil(),
            },
            endpoints: vec![("C".to_owned(), format!("host{id}"), 9093)],
            kraft_versions: (0, 0),
        };
        let config = RaftConfig {
            node: voter(1).key,
            cluster_id: "c".to_owned(),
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
        let boot = Boot {
            quorum_state: Some(QuorumState {
                epoch: Epoch(5),
                leader: leader.map(NodeId),
                ..QuorumState::default()
            }),
            ..Boot::default()
        };
        Raft::new(config, boot, Instant(0))
    }

    fn status(id: i32, seen: Option<u64>) -> PeerStatus {
        PeerStatus {
            partial_bytes: 0,
            name: PeerName::Node(NodeId(id)),
            host: format!("host{id}"),
            port: 9093,
            addresses: vec!["10.0.0.2:9093".parse().unwrap()],
            connected: None,
            error: Some("Connection refused".to_owned()),
            seen: seen.map(Duration::from_millis),
        }
    }

    /// The times of the warnings within a minute.
    fn warned(raft: &Raft, seen: impl Fn(u64) -> Option<u64>) -> Vec<u64> {
        let mut watch = LeaderWatch::default();
        let mut warned = Vec::new();
        let mut now = Instant(0);
        while now <= Instant(60_000) {
            if let Some(why) = watch.check(now, raft, || vec![status(2, seen(now.0))]) {
                assert!(why.contains("in epoch 5"), "{why}");
                warned.push(now.0);
            }
            now = watch.next;
        }
        warned
    }

    #[test]
    fn missing_leader_causes_a_warning_every_ten_seconds() {
        let expected: Vec<u64> = (0..6).map(|at| 3_000 + at * 10_000).collect();
        assert_eq!(warned(&raft(None), |_| Some(3)), expected);
    }

    #[test]
    fn leader_that_stops_responding_causes_warnings() {
        assert!(warned(&raft(Some(2)), |_| Some(500)).is_empty());
        // The last response comes at 20 s, so the leader is lost at 23 s.
        let silent = |now: u64| Some(now.saturating_sub(20_000));
        assert_eq!(
            warned(&raft(Some(2)), silent),
            [26_000, 36_000, 46_000, 56_000]
        );
    }

    #[test]
    fn warning_has_the_state_of_every_other_voter() {
        let status = [status(2, Some(700))];
        let text = no_leader_warning(NodeId(1), 12_300, &raft(None), &status);
        assert_eq!(
            text,
            "No leader for 12 s; node 1 is unattached in epoch 5; node 2 at host2:9093 (10.0.0.2): \
             Connection refused, last response 700 ms ago; node 3: no request sent yet"
        );
        let text = no_leader_warning(NodeId(7), 12_300, &raft(None), &status);
        assert!(
            text.contains("node 7 is unattached, not a voter, in epoch 5"),
            "{text}"
        );
    }
}
