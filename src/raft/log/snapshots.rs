//! Snapshots that shorten or replace the log (KIP-630).

use crate::raft::input::LoadedSnapshot;
use crate::raft::machine::{Raft, Step};
use crate::raft::output::{Output, Write};
use crate::types::OffsetAndEpoch;

impl Raft {
    /// See [`crate::raft::Input::SnapshotWritten`].
    pub(in crate::raft) fn snapshot_written(&mut self, id: OffsetAndEpoch) {
        if Some(id.offset) > self.high_watermark || !self.log.add_snapshot(id) {
            tracing::error!(
                %id,
                "Ignored a snapshot that is not committed or not new (bug)"
            );
        }
    }

    /// See [`crate::raft::Input::Clean`].
    pub(in crate::raft) fn delete_log_before(&mut self, id: OffsetAndEpoch, step: &mut Step) {
        // A follower may know of committed records that are not durable here yet. The log cannot
        // start after its durable end.
        let is_durable = id.offset <= self.log.durable_end;
        if !is_durable || self.writes.has_cuts() || !self.log.move_start(id) {
            tracing::debug!(?id, "Log start offset not advanced");
            return;
        }
        self.voters.compact(id.offset);
        self.cut(Write::MoveStart { to: id }, step);
    }

    /// Whether to load a snapshot of the leader: it contains something new and is consistent with
    /// the log.
    pub fn accepts_snapshot(&self, id: OffsetAndEpoch) -> bool {
        let is_known = self.high_watermark >= Some(id.offset);
        // Only a log without committed records after the snapshot can be replaced.
        let loses_records = self.log.ends_before(id) && id.offset < self.committed_floor();
        !is_known && !self.is_leader() && !loses_records && self.log.is_consistent_with(id)
    }

    /// Whether the snapshot would replace the log, because the log ends before it.
    pub fn log_ends_before(&self, id: OffsetAndEpoch) -> bool {
        self.log.ends_before(id)
    }

    /// See [`crate::raft::Input::SnapshotLoaded`].
    pub(in crate::raft) fn snapshot_loaded(&mut self, loaded: LoadedSnapshot, step: &mut Step) {
        let LoadedSnapshot { id, control } = loaded;
        self.end_download(id);
        if !self.accepts_snapshot(id) {
            tracing::warn!(%id, role = self.role.name(), "Ignored a loaded snapshot");
            return;
        }
        if self.log.ends_before(id) {
            self.log.restart(id);
            // Only here: a log that continues after the snapshot may have newer voters.
            self.voters.restart(id.offset, control);
            self.writes.truncate(id.offset);
            self.cut(Write::Restart { at: id }, step);
        } else {
            self.log.add_snapshot(id);
        }
        self.high_watermark = Some(id.offset);
        step.local.push(Output::Committed(id.offset));
    }
}
