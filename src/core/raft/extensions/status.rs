//! The status that a node reports in any role.
//!
//! **What it adds.** DescribeQuorum reports nothing while there is no leader, which is when
//! recovering voters and operators need it most. So kraftd adds a tagged field with the
//! [`LocalStatus`] to some responses. Voters request it with a *status query*: a pre-vote without a
//! candidate, which the Java controller answers as a plain pre-vote.
//!
//! **Why that is safe.** A status query changes nothing on a kraftd node, and a pre-vote spends no
//! vote on a Java controller.

use super::conflict::ConflictDetector;
use super::recovery::LossRecovery;
use crate::raft::calls::Calls;
use crate::raft::loss::Loss;
use crate::raft::messages::{LocalStatus, VoterView};
use crate::raft::protocol_state::ProtocolState;
use crate::types::{Now, Offset};

/// The status of this node, with the voters' endpoints on `listener`. The node and the shell fill
/// in the fields that consensus does not know.
pub(super) fn local_status(
    state: ProtocolState<'_>,
    recovery: &LossRecovery,
    conflicts: &ConflictDetector,
    calls: &Calls,
    listener: &str,
    now: Now,
) -> LocalStatus {
    let voters = recovery.reported_voters(state).iter().map(|voter| {
        let endpoint = voter.endpoints.iter().find(|(name, ..)| name == listener);
        let silent_since = calls.silent_since(voter.key.id);
        VoterView {
            key: voter.key,
            endpoint: endpoint.map(|(_, host, port)| (host.clone(), *port)),
            silent_ms: silent_since.map(|at| now.instant.since(at).cast_signed()),
        }
    });

    // Other voters need the start time of the last epoch only to compare conflicting logs.
    let log = state.log;
    let conflict = conflicts.conflict();
    let epoch_start_time = match conflict {
        Some(_) => log.epoch_start_time(log.last_epoch()),
        None => None,
    };

    LocalStatus {
        cluster_id: state.config.cluster_id.clone(),
        key: state.config.node,
        role: state.role_name(),
        // An empty directory may belong to a new cluster, which has lost nothing.
        is_recovering: recovery.loss().is_some_and(|loss| loss != Loss::Empty),
        loss_severity: recovery.loss().into(),
        is_unproven: recovery.is_unproven(),
        log_incarnation: log.incarnation(),
        wall: now.wall,
        hint: state.leader_hint(listener),
        high_watermark: log.high_watermark().map_or(-1, |offset| offset.0),
        log_start: Some(log.start()).filter(|start| *start > Offset::ZERO),
        log_end: log.end().0,
        last_epoch: log.last_epoch(),
        voters: voters.collect(),
        conflict,
        epoch_start_time,
        disk_overdue_ms: log.writes().overdue_ms(state.config, now.instant),
        topics: None,
        members: None,
        report: Default::default(),
        readings: Default::default(),
        notes: Vec::new(),
    }
}
