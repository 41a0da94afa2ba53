//! Snapshots that shorten or replace the log (KIP-630).

use super::Log;
use crate::raft::input::LoadedSnapshot;
use crate::raft::output::Write;
use crate::raft::step::Step;
use crate::raft::voters::Voters;
use crate::types::OffsetAndEpoch;

impl Log {
    /// Adds a snapshot that the local state machine has written. A snapshot may contain only
    /// committed records.
    pub(in crate::raft) fn on_snapshot_written(&mut self, id: OffsetAndEpoch) {
        let is_committed = Some(id.offset) <= self.high_watermark;
        if !is_committed || !self.add_snapshot(id) {
            tracing::error!(
                %id,
                "Ignored a snapshot that is not committed or not new (bug)"
            );
        }
    }

    /// Moves the log start to the end of the snapshot `id`, and deletes the older records and
    /// snapshots. The log start never passes a record that no snapshot contains.
    pub(in crate::raft) fn delete_before(
        &mut self,
        id: OffsetAndEpoch,
        voters: &mut Voters,
        step: &mut Step,
    ) {
        // A follower may know of committed records that are not durable on its own disk yet. The
        // log cannot start after its durable end.
        let is_durable = id.offset <= self.durable_end;
        if !is_durable || self.writes.has_open_deletion() || !self.move_start(id) {
            tracing::debug!(?id, "Log start offset not advanced");
            return;
        }

        voters.compact(id.offset);
        self.emit_deletion(Write::MoveStart { to: id }, step);
    }

    /// Whether this node may load a snapshot of the leader: it contains something new, and is
    /// consistent with the local log.
    pub(in crate::raft) fn accepts_snapshot(&self, id: OffsetAndEpoch) -> bool {
        let is_known = self.high_watermark >= Some(id.offset);

        // A snapshot with a later epoch replaces the log, even if it ends at a lower offset. That
        // must not delete committed records.
        let loses_records = self.ends_before(id) && id.offset < self.truncation_floor();
        !is_known && !loses_records && self.is_consistent_with(id)
    }

    /// Continues from a snapshot of the leader that this log accepts. If the log ends before the
    /// snapshot, it is emptied, and restarts at the snapshot's end.
    pub(in crate::raft) fn load_snapshot(
        &mut self,
        loaded: LoadedSnapshot,
        voters: &mut Voters,
        step: &mut Step,
    ) {
        let LoadedSnapshot { id, control } = loaded;

        if self.ends_before(id) {
            self.restart(id);
            voters.restart(id.offset, control);
            self.writes.truncate(id.offset);
            self.emit_deletion(Write::Restart { at: id }, step);
        } else {
            // The log continues after the snapshot, and may have a newer voter set than it.
            self.add_snapshot(id);
        }

        // A snapshot contains only committed records.
        self.commit(id.offset, step);
    }
}
