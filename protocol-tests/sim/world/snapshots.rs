//! Snapshots: written by the state machine, fetched in parts, loaded; and the deletion of the log.

use bytes::Bytes;
use kraftd::raft::{
    FetchSnapshotResponse, Input, LoadedSnapshot, PeerResponse, RaftError, Response, SnapshotSlice,
};
use kraftd::types::{ErrorCode, OffsetAndEpoch, Ticket};

use super::event::Part;
use super::{Event, World};
use crate::codec;
use crate::disk::Snapshot;
use crate::node::load;

impl World {
    pub(super) fn snapshot_if_due(&mut self, at: usize) {
        let every = self.config.snapshot_every;
        let host = &mut self.hosts[at];
        let Some(node) = &mut host.node else { return };
        let newest = host.disk.newest().map_or(0, |(id, _)| id.offset.0);
        let end = node.machine.end;
        if every == 0 || node.snapshotting || end.0 < newest + every {
            return;
        }
        let Some(epoch) = host.disk.view().epoch_below(end) else {
            return;
        };
        if node.machine.kraft_version > 0 {
            let of_core = (
                node.raft.kraft_version_at(end),
                Some(node.raft.voters_at(end)),
            );
            let applied = (node.machine.kraft_version, node.machine.voters.as_deref());
            law!(
                of_core == applied,
                "{at}: as of {end} the core has {of_core:?}, but the log {applied:?}"
            );
        }
        node.snapshotting = true;
        let id = OffsetAndEpoch { offset: end, epoch };
        let bytes = codec::snapshot_file(&node.machine.control(), &node.machine.write());
        let chain = host.disk.view().chain_at(end).unwrap_or_default();
        let life = node.life;
        let takes = self.rng.disk.below(200);
        self.at(takes, Event::SnapshotDone(at, life, id, bytes, chain));
    }

    pub(super) fn snapshot_done(
        &mut self,
        at: usize,
        life: u64,
        id: OffsetAndEpoch,
        bytes: Bytes,
        chain: u64,
    ) {
        if !self.is_life(at, life) {
            return;
        }
        let host = &mut self.hosts[at];
        let Some(node) = &mut host.node else { return };
        node.snapshotting = false;
        // A leader's snapshot may have replaced the log meanwhile.
        if host
            .disk
            .newest()
            .is_some_and(|(newest, _)| newest.offset >= id.offset)
        {
            return;
        }
        self.laws.committed.holds(at, id.offset, id.epoch, chain);
        self.hosts[at]
            .disk
            .snapshots
            .insert(id, Snapshot { bytes, chain });
        self.input(at, Input::SnapshotWritten(id));
        self.delete_log(at);
    }

    /// Deletes old snapshots at random; sometimes with an invalid id.
    fn delete_log(&mut self, at: usize) {
        if !self.config.delete_log.hits(&mut self.rng.disk) {
            return;
        }
        let disk = &self.hosts[at].disk;
        let known: Vec<OffsetAndEpoch> = disk.snapshots.keys().copied().collect();
        let before = disk.start;
        let Some(mut id) = known
            .get(self.rng.disk.below(known.len() as u64) as usize)
            .copied()
        else {
            return;
        };
        if self.rng.disk.below(20) == 0 {
            id.offset = id.offset.plus(self.rng.disk.below(9) as i64 - 4);
        }
        self.input(at, Input::Clean(id));
        if self.hosts[at].disk.start > before {
            self.count("old log deleted");
            self.maybe_crash(at);
        }
    }

    pub(super) fn serve_snapshot(
        &mut self,
        at: usize,
        ticket: Ticket,
        mut response: FetchSnapshotResponse,
        (position, max_bytes): (i64, usize),
    ) {
        let disk = &self.hosts[at].disk;
        let found = disk.snapshots.get(&response.id).map(|it| it.bytes.clone());
        law!(
            found.is_some() && response.id.offset >= disk.start,
            "{:?} is no snapshot",
            response.id
        );
        let Some(file) = found else { return };
        let Some(open_request) = self.response_sent(at, ticket, response.hint.epoch) else {
            return;
        };
        let from = usize::try_from(position)
            .ok()
            .filter(|from| *from < file.len());
        let Some(from) = from else {
            response.error = RaftError::Partition(ErrorCode::PositionOutOfRange);
            let response = Response::FetchSnapshot(response);
            return self.respond(&open_request, PeerResponse::Response(response));
        };
        let until = from.saturating_add(max_bytes).min(file.len());
        let slice = Some(SnapshotSlice {
            size: file.len() as i64,
            position,
            bytes: file.slice(from..until),
        });
        let response = Response::FetchSnapshot(FetchSnapshotResponse { slice, ..response });
        let response = PeerResponse::Response(response);
        self.respond(&open_request, response);
    }

    pub(super) fn write_part(&mut self, at: usize, part: Part) {
        let Some(life) = self.hosts[at].node.as_ref().map(|node| node.life) else {
            return;
        };
        let takes = self.config.disk.draw(&mut self.rng.disk);
        self.at(takes, Event::PartWritten(at, life, Box::new(part)));
    }

    pub(super) fn part_written(&mut self, at: usize, life: u64, part: Part) {
        if !self.is_life(at, life) {
            return;
        }
        let Part {
            id,
            position,
            bytes,
            size,
        } = part;
        let partial = &mut self.hosts[at].disk.partial;
        if position == 0 {
            if self.config.disk_full.hits(&mut self.rng.disk) {
                *partial = None;
                self.count("disk full for a snapshot");
                return self.input(at, Input::SnapshotDiskFull(id));
            }
            *partial = Some((id, Vec::new()));
        }
        let fits = |partial: &&mut (OffsetAndEpoch, Vec<u8>)| {
            partial.0 == id && partial.1.len() as u64 == position
        };
        let Some((_, file)) = partial.as_mut().filter(fits) else {
            return self.input(at, Input::SnapshotFailed(id));
        };
        file.extend_from_slice(&bytes);
        let end = file.len() as u64;
        if end < size {
            self.count("part of a snapshot written");
            return self.input(at, Input::SnapshotPartWritten { id, end });
        }
        let mut file = std::mem::take(file);
        *partial = None;
        if self.config.snapshot_damaged.hits(&mut self.rng.network) {
            let at = self.rng.network.below(file.len() as u64) as usize;
            file[at] ^= 1;
        }
        self.snapshot_received(at, life, id, file.into());
    }

    /// The file is complete: valid or damaged.
    fn snapshot_received(&mut self, at: usize, life: u64, id: OffsetAndEpoch, bytes: Bytes) {
        if load(&self.config, id, &bytes).is_none() {
            self.count("fetched snapshot damaged");
            return self.input(at, Input::SnapshotFailed(id));
        }
        let chain = self.laws.committed.chain_at(id.offset);
        law!(chain.is_some(), "{id:?} contains uncommitted records");
        let chain = chain.unwrap_or_default();
        self.laws.committed.holds(at, id.offset, id.epoch, chain);
        self.hosts[at]
            .disk
            .snapshots
            .insert(id, Snapshot { bytes, chain });
        let takes = self.config.disk.draw(&mut self.rng.disk);
        self.at(takes, Event::Loaded(at, life, id));
    }

    pub(super) fn snapshot_loaded(&mut self, at: usize, life: u64, id: OffsetAndEpoch) {
        if !self.is_life(at, life) {
            return;
        }
        let host = &mut self.hosts[at];
        let Some(node) = &mut host.node else { return };
        let file = host.disk.snapshots.get(&id).map(|it| it.bytes.clone());
        let loaded = file.and_then(|bytes| load(&self.config, id, &bytes));
        let useful = id.offset > node.machine.end && node.raft.accepts_snapshot(id);
        let Some((machine, control)) = loaded.filter(|_| useful && !node.stopping) else {
            self.count("snapshot not loaded");
            return self.input(at, Input::SnapshotFailed(id));
        };
        self.laws.images.at(at, &machine);
        node.machine = machine;
        self.count("snapshot loaded");
        self.input(at, Input::SnapshotLoaded(LoadedSnapshot { id, control }));
    }
}
