//! The part of a [`Status`] that comes from raft and from the config.

use super::{Replica, Status};
use crate::controller::Settings;
use crate::raft::{Raft, VoterNode};
use crate::types::Now;

impl Status {
    /// A status with only the fields that come from raft and from the config.
    pub(in crate::node) fn of_quorum(raft: &Raft, settings: &Settings, now: Now) -> Self {
        // Raft remembers a conflict of metadata logs until the recovery from it has ended. The
        // status shows the conflict only while this node is halted by it.
        let conflict = if raft.is_halted_by_conflict() {
            raft.conflict()
        } else {
            None
        };

        let mut status = Self {
            at: now.wall,
            node_id: raft.key().id,
            directory_id: raft.key().directory,
            cluster_id: settings.cluster_id.clone(),
            role: raft.role_name(),
            epoch: raft.epoch(),
            vote: raft.voted(),
            kraft_version: raft.kraft_version(),
            ignores_static_voters: raft.kraft_version() > 0 && !settings.static_voters.is_empty(),
            has_uncommitted_voter_change: raft.has_uncommitted_voter_change(),
            voters: raft
                .reported_voters()
                .iter()
                .map(|voter| voter_status(raft, voter))
                .collect(),
            log_start: raft.log_start(),
            log_end: raft.log_end(),
            log_end_epoch: raft.epoch_of(raft.log_end().prev()),
            high_watermark: raft.high_watermark(),
            download: raft.download_progress(),
            disk_overdue_ms: raft.disk_overdue_ms(now.instant),
            session_timeout_ms: settings.session_timeout_ms,
            loss: raft.loss(),
            local_quorum_description: Some(raft.describe(now)),
            proven_losses: raft.proven_losses().to_vec(),
            dormant_nodes: raft.dormant_nodes(now.instant),
            conflict,
            ..Self::default()
        };

        // Only the leader knows the progress of the other replicas.
        if let Some((voters, observers)) = raft.replicas(now) {
            status.add_progress(&voters, &observers);
            status.leader_disk_overdue_ms = status.disk_overdue_ms;
        }
        status
    }
}

/// The status of a voter without the leader's report. Only the local voter has a log end offset.
fn voter_status(raft: &Raft, voter: &VoterNode) -> Replica {
    let peer = raft.peer_at(voter.key.id, &voter.endpoints);
    Replica {
        id: voter.key.id,
        directory_id: voter.key.directory,
        address: peer.map(|peer| peer.address().to_string()),
        log_end: voter.key.names(raft.key()).then(|| raft.log_end()),
        ..Replica::default()
    }
}
