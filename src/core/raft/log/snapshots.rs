//! Snapshots that shorten or replace the log (KIP-630).

use super::Log;
use crate::raft::input::LoadedSnapshot;
use crate::raft::output::Write;
use crate::raft::step::Step;
use crate::raft::voters::Voters;
use crate::types::OffsetAndEpoch;

impl Log {
    /// See [`crate::raft::Input::SnapshotWritten`].
    pub(in crate::raft) fn snapshot_written(&mut self, id: OffsetAndEpoch) {
        if Some(id.offset) > self.high_watermark || !self.add_snapshot(id) {
            tracing::error!(
                %id,
                "Ignored a snapshot that is not committed or not new (bug)"
            );
        }
    }

    /// See [`crate::raft::Input::Clean`].
    pub(in crate::raft) fn delete_before(
        &mut self,
        id: OffsetAndEpoch,
        voters: &mut Voters,
        step: &mut Step,
    ) {
        // A follower may know of committed records that are not durable here yet. The log cannot
        // start after its durable end.
        let is_durable = id.offset <= self.durable_end;
        if !is_durable || self.writes.has_cuts() || !self.move_start(id) {
            tracing::debug!(?id, "Log start offset not advanced");
            return;
        }
        voters.compact(id.offset);
        self.cut(Write::MoveStart { to: id }, step);
    }

    /// Whether to load a snapshot of the leader: it contains something new and is consistent with
    /// the log.
    pub(in crate::raft) fn accepts_snapshot(&self, id: OffsetAndEpoch) -> bool {
        let is_known = self.high_watermark >= Some(id.offset);
        // Only a log without committed records after the snapshot can be replaced.
        let loses_records = self.ends_before(id) && id.offset < self.committed_floor();
        !is_known && !loses_records && self.is_consistent_with(id)
    }

    /// Continues from a snapshot that this log accepts.
    pub(in crate::raft) fn load_snapshot(
        &mut self,
        loaded: LoadedSnapshot,
        voters: &mut Voters,
        step: &mut Step,
    ) {
        let LoadedSnapshot { id, control } = loaded;
        if self.ends_before(id) {
            self.restart(id);
            // Only here: a log that continues after the snapshot may have newer voters.
            voters.restart(id.offset, control);
            self.writes.truncate(id.offset);
            self.cut(Write::Restart { at: id }, step);
        } else {
            self.add_snapshot(id);
        }
        self.commit(id.offset, step);
    }
}
