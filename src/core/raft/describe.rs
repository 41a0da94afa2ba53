//! DescribeQuorum (KIP-595, KIP-836, KIP-853).

use super::leader::serve::NOT_LEADER_MESSAGE;
use super::machine::Raft;
use super::messages::{DescribeQuorumResponse, RaftError, ReplicaState};
use crate::types::Now;

impl Raft {
    /// Only the leader describes the quorum. Any other node responds with the leader's address.
    pub(super) fn describe_quorum(&self, listener: &str, now: Now) -> DescribeQuorumResponse {
        let hint = self.state().leader_hint(listener);
        let Some((voters, observers)) = self.replicas(now) else {
            let message = Some(NOT_LEADER_MESSAGE.to_owned());
            return DescribeQuorumResponse::failed(RaftError::NOT_LEADER, message, hint);
        };

        let high_watermark = self
            .leadership()
            .and_then(|leader| leader.high_watermark_in_epoch(&self.log));
        DescribeQuorumResponse {
            error: RaftError::None,
            message: None,
            hint,
            high_watermark: high_watermark.map_or(-1, |offset| offset.0),
            voters,
            observers,
            nodes: self.voters.nodes().to_vec(),
            local_status: None,
        }
    }

    /// The replication state of the voters and of the observers; `None` unless this node leads.
    pub fn replicas(&self, now: Now) -> Option<(Vec<ReplicaState>, Vec<ReplicaState>)> {
        let progress = self.leadership()?.progress();
        let local_voter = self.voters.find(self.config.node).map(|voter| voter.key);

        // A leader whose disk hangs is not a voter that the others can rely on.
        let is_caught_up = !self.is_disk_behind(now.instant);
        let local_state = |key| ReplicaState {
            key,
            log_end: self.log.end().0,
            last_fetch: now.wall.0,
            last_caught_up: if is_caught_up { now.wall.0 } else { -1 },
        };

        let voters = self.voters.nodes().iter().map(|voter| {
            if Some(voter.key) == local_voter {
                local_state(voter.key)
            } else {
                progress.describe_voter(voter.key, now)
            }
        });

        // A leader that has removed itself is an observer, until that change is committed.
        let mut observers = progress.describe_observers(now);
        if local_voter.is_none() {
            observers.push(local_state(self.config.node));
        }
        Some((voters.collect(), observers))
    }
}
