//! Copies the leader's log without running a node, on request all of it. A new replica would get
//! only the newest snapshot and the log after it (KIP-630).
//!
//! The leader sends a snapshot for a Fetch at offset 0, but records for any later offset in its
//! log if the request names the leader's own epoch as the last one.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use kraftd_common::{Failure, FailureKind};
use kraftd_config::HostPort;
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, QuorumState, RaftError, Request, Response,
};
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Uuid};
use kraftd_network::client::PeerSettings;
use kraftd_network::client::peer::Connection;
use kraftd_storage::copy::{CopiedSegment, CopiedSnapshot};
use kraftd_storage::formats::quorum_state::{self, QUORUM_STATE_FILE};
use kraftd_storage::snapshot::{self, SnapshotFile, SnapshotWriter};
use tokio::task::JoinSet;
use tokio::time::timeout;

const FETCH_BYTES_MAX: i32 = 1 << 20;
const SEGMENT_BYTES: u64 = 64 << 20;
/// The maximum size of the copied log, and of each snapshot.
const COPY_BYTES_MAX: u64 = 16 << 30;
/// How many epochs are tried for the snapshot at the start of the log.
const TRIED_EPOCHS_MAX: usize = 100;
/// The number of rounds of a search for the leader. The last one begins after Java controllers have
/// had time for an election.
const LEADER_SEARCH_ROUNDS: usize = 3;
const SEARCH_ROUND_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The replica key in the requests for a copy. The leader does not list such a reader as an
/// observer.
const NON_REPLICA_KEY: ReplicaKey = ReplicaKey {
    id: NodeId::NONE,
    directory: Uuid::nil(),
};

const WRONG_API_ERROR: &str = "the response is for another API";

/// What a copy is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyPurpose {
    /// A command reads the newest snapshot and the log after it.
    State,
    /// A command reads the whole log and the snapshot before it.
    History,
    /// A node keeps the history, and starts from the newest snapshot.
    Node,
}

/// A connection to the leader.
pub(super) struct LeaderConnection {
    connection: Connection,
    cluster_id: String,
    epoch: Epoch,
    purpose: CopyPurpose,
}

impl LeaderConnection {
    /// Connects to the first of `servers` that leads, else to the leader that one of them names.
    pub(super) async fn find(
        settings: &PeerSettings,
        servers: &[HostPort],
        cluster_id: &str,
        purpose: CopyPurpose,
    ) -> Option<Self> {
        let mut attempts = JoinSet::new();
        let attempt = |to| Self::connect(settings.clone(), to, cluster_id.to_owned(), purpose);
        let mut known = servers.to_vec();
        for server in servers {
            attempts.spawn(attempt(server.clone()));
        }

        while let Some(outcome) = attempts.join_next().await {
            // If the task of one attempt has panicked, another server may still respond.
            match outcome.unwrap_or(Err(None)) {
                Ok(leader) => return Some(leader),
                // Only the first leader that a server names is tried.
                Err(Some(named)) if !known.contains(&named) && known.len() == servers.len() => {
                    known.push(named.clone());
                    attempts.spawn(attempt(named));
                }
                Err(_) => {}
            }
        }
        None
    }

    /// Connects to a node if it leads. The error has the address of the leader, if the node names
    /// another one.
    async fn connect(
        settings: PeerSettings,
        to: HostPort,
        cluster_id: String,
        purpose: CopyPurpose,
    ) -> Result<Self, Option<HostPort>> {
        let mut connection = Connection::open(&settings, &to).await.map_err(|_| None)?;
        let hint = connection.fetch_in(0).await.map_err(|_| None)?.hint;
        hint.leader.ok_or(None)?;

        let mut leader = Self {
            connection: connection.allowing_slow_responses(),
            cluster_id,
            epoch: hint.epoch,
            purpose,
        };
        match leader.fetch(Offset::ZERO, Epoch(0), 1).await {
            Ok(_) => Ok(leader),
            Err(_) => Err(hint.endpoint.map(|(host, port)| HostPort { host, port })),
        }
    }

    /// Writes snapshots and the committed log into the empty `dir`. Returns the end of the log,
    /// exclusive.
    pub(super) async fn copy(mut self, dir: &Path) -> Result<Offset, Failure> {
        let first = self.fetch(Offset::ZERO, Epoch(0), 1).await?;
        let start = first.log_start;
        let end = Offset(first.high_watermark);
        if end <= Offset::ZERO || first.snapshot.is_some_and(|id| id.offset > end) {
            return Err(leader_error(
                "the leader does not know the high watermark yet",
            ));
        }

        // The copied log starts at `from`, after the snapshot `base`.
        let (from, base) = match first.snapshot {
            None => (Offset::ZERO, None),
            Some(newest) if start >= newest.offset || self.purpose == CopyPurpose::State => {
                self.require_snapshot(dir, newest).await?;
                (newest.offset, Some(newest))
            }
            // The leader's log starts at offset 0, but a Fetch there would get the snapshot again,
            // so start at offset 1.
            Some(_) if start == Offset::ZERO => (Offset(1), None),
            Some(newest) => (
                start,
                Some(self.copy_oldest_snapshot(dir, start, newest).await?),
            ),
        };
        if let Some(newest) = first.snapshot
            && self.purpose == CopyPurpose::Node
            && base != Some(newest)
        {
            self.require_snapshot(dir, newest).await?;
        }
        self.copy_log(dir, from, base, end).await?;

        // Write a `quorum-state` file, because a log without one would look as if the node had lost
        // its vote.
        let state = QuorumState {
            epoch: self.epoch,
            ..QuorumState::default()
        };
        quorum_state::write(&dir.join(QUORUM_STATE_FILE), &state)?;
        Ok(end)
    }

    /// Finds and copies the leader's oldest snapshot. The leader does not name it, but its log
    /// starts where that snapshot ends.
    async fn copy_oldest_snapshot(
        &mut self,
        dir: &Path,
        offset: Offset,
        newest: OffsetAndEpoch,
    ) -> Result<OffsetAndEpoch, Failure> {
        let mut records = self.fetch(offset.next(), self.epoch, 1).await?.records;
        let last = next_batch(&mut records)?.map_or(newest.epoch, |batch| batch.epoch());
        for epoch in (0..=last.0).rev().take(TRIED_EPOCHS_MAX).map(Epoch) {
            let id = OffsetAndEpoch { offset, epoch };
            if self.copy_snapshot(dir, id).await? {
                return Ok(id);
            }
        }

        let why = format!("the leader has no snapshot at offset {offset}, where its log starts");
        Err(leader_error(why))
    }

    async fn copy_log(
        &mut self,
        dir: &Path,
        from: Offset,
        base: Option<OffsetAndEpoch>,
        end: Offset,
    ) -> Result<(), Failure> {
        let mut next = from;
        let mut log = SegmentWriter::new(dir);
        let mut has_metadata = base.is_some_and(|id| id.offset > Offset::ZERO);
        while next < end {
            let epoch = match base {
                Some(base) if next == base.offset => base.epoch,
                _ if next == Offset::ZERO => Epoch(0),
                _ => self.epoch,
            };
            let mut records = self.fetch(next, epoch, FETCH_BYTES_MAX).await?.records;

            let before = next;
            while next < end
                && let Some(batch) = next_batch(&mut records)?
            {
                let is_first = log.segment.is_none() && base.is_none();
                match batch.base_offset() {
                    Offset::ZERO if is_first => {}
                    offset if offset != next => {
                        return Err(leader_error(format!("offset {next} is missing")));
                    }
                    _ if is_first => write_empty_snapshot(dir, &batch)?,
                    _ => {}
                }
                log.append(&batch)?;
                has_metadata |= !batch.is_control();
                next = batch.end_offset();
            }

            log.flush()?;
            if next == before {
                let why = format!("the leader sent no records from offset {next} on");
                return Err(leader_error(why));
            }
        }

        if !has_metadata {
            let why = "the first leader has not committed any metadata yet";
            return Err(leader_error(why));
        }
        log.finish(next)
    }

    async fn fetch(
        &mut self,
        offset: Offset,
        last_epoch: Epoch,
        max_bytes: i32,
    ) -> Result<FetchResponse, Failure> {
        let request = Request::Fetch(FetchRequest {
            cluster_id: Some(self.cluster_id.clone()),
            replica: NON_REPLICA_KEY,
            current_leader_epoch: self.epoch.0,
            fetch_offset: offset.0,
            last_fetched_epoch: last_epoch.0,
            high_watermark: -1,
            max_wait_ms: 0,
            max_bytes,
            declines_leadership: false,
        });

        match self.call(request).await? {
            Response::Fetch(response) if response.error == RaftError::None => Ok(response),
            Response::Fetch(other) => Err(leader_error(format!(
                "Fetch failed with {}",
                other.error.code()
            ))),
            _ => Err(leader_error(WRONG_API_ERROR)),
        }
    }

    async fn require_snapshot(&mut self, dir: &Path, id: OffsetAndEpoch) -> Result<(), Failure> {
        let exists = self.copy_snapshot(dir, id).await?;
        let missing = format!("the leader deleted its snapshot at offset {}", id.offset);
        if exists {
            Ok(())
        } else {
            Err(leader_error(missing))
        }
    }

    /// Copies the snapshot `id` into `dir`. Returns whether the leader has it.
    async fn copy_snapshot(&mut self, dir: &Path, id: OffsetAndEpoch) -> Result<bool, Failure> {
        let mut begun = None;
        let mut position = 0;
        loop {
            let request = Request::FetchSnapshot(FetchSnapshotRequest {
                cluster_id: Some(self.cluster_id.clone()),
                replica: NON_REPLICA_KEY,
                current_leader_epoch: self.epoch.0,
                id,
                position,
                max_bytes: FETCH_BYTES_MAX,
            });
            let Response::FetchSnapshot(response) = self.call(request).await? else {
                return Err(leader_error(WRONG_API_ERROR));
            };

            let slice = match (response.error.code(), response.slice) {
                (ErrorCode::SnapshotNotFound, _) if position == 0 => return Ok(false),
                (ErrorCode::None, Some(slice)) => slice,
                (code, _) => return Err(leader_error(format!("FetchSnapshot failed with {code}"))),
            };
            let is_too_large = slice.size.unsigned_abs() > COPY_BYTES_MAX;
            if slice.position != position || slice.bytes.is_empty() || is_too_large {
                return Err(leader_error(
                    "the leader sent an invalid part of a snapshot",
                ));
            }

            position += slice.bytes.len() as i64;
            let mut file = begun.map_or_else(|| CopiedSnapshot::create(dir, id), Ok)?;
            file.append(&slice.bytes[..])?;
            if position >= slice.size {
                if self.purpose == CopyPurpose::Node {
                    file.finish()?;
                    SnapshotFile::open(&snapshot::path(dir, id))?.verify()?;
                } else {
                    // No fsync and no verification are needed here: the copy is temporary, and the
                    // command verifies it while reading.
                    file.finish_unsynced()?;
                }
                return Ok(true);
            }
            begun = Some(file);
        }
    }

    async fn call(&mut self, request: Request) -> Result<Response, Failure> {
        let answer = self.connection.request(request).await;
        match answer.map_err(|error| leader_error(error.text))? {
            PeerAnswer::Raft(response) => Ok(response),
            _ => Err(leader_error(WRONG_API_ERROR)),
        }
    }
}

/// Runs `search`, and restarts it after each [`SEARCH_ROUND_TIMEOUT`]: a frozen leader never
/// responds, and the other voters soon name its successor. Returns `None` if all rounds time out,
/// as on a very slow link.
pub(super) async fn retry_on_timeout<T, F: Future<Output = Option<T>>>(
    search: impl Fn() -> F,
) -> Option<T> {
    for _ in 0..LEADER_SEARCH_ROUNDS {
        if let Ok(found) = timeout(SEARCH_ROUND_TIMEOUT, search()).await {
            return found;
        }
    }
    None
}

/// Takes the next whole batch from `records`. A response may end inside a batch.
fn next_batch(records: &mut Bytes) -> Result<Option<Batch>, Failure> {
    let verified = |batch: Batch| batch.verify_crc().map(|()| batch);
    let batch = Batch::take_from(records).and_then(|next| next.map(verified).transpose());
    batch.map_err(|fault| leader_error(format!("the leader sent an invalid batch: {fault}")))
}

/// Writes an empty snapshot that ends before `next`. The record at offset 0 cannot be fetched if it
/// has a batch of its own. It is an election, so the metadata after it is empty.
fn write_empty_snapshot(dir: &Path, next: &Batch) -> Result<(), Failure> {
    let offset = next.base_offset();
    let epoch = next.epoch();
    let time = next.max_timestamp();

    let writer = SnapshotWriter::create(dir, OffsetAndEpoch { offset, epoch }, time, time, &[]);
    writer?.finish()?;
    Ok(())
}

/// The failure for a leader that did not send what a copy needs.
fn leader_error(why: impl Into<String>) -> Failure {
    FailureKind::Unreachable.with(why)
}

/// Writes the fetched batches to segment files.
struct SegmentWriter<'a> {
    dir: &'a Path,
    segment: Option<CopiedSegment>,
    /// The batches of the current response, which are written together.
    unwritten: Vec<u8>,
    /// The total size of all batches.
    bytes: u64,
}

impl<'a> SegmentWriter<'a> {
    const fn new(dir: &'a Path) -> Self {
        Self {
            dir,
            segment: None,
            unwritten: Vec::new(),
            bytes: 0,
        }
    }

    fn append(&mut self, batch: &Batch) -> Result<(), Failure> {
        if self.bytes > COPY_BYTES_MAX {
            let dir = self.dir.display();
            let text = format!("cannot write to {dir}: the log is larger than 16 GiB");
            return Err(FailureKind::Invalid.with(text));
        }

        let unwritten = self.unwritten.len() as u64;
        let is_full = |segment: &CopiedSegment| segment.bytes() + unwritten >= SEGMENT_BYTES;
        if self.segment.as_ref().is_none_or(is_full) {
            self.roll(batch.base_offset())?;
        }
        self.bytes += batch.size() as u64;
        self.unwritten.extend_from_slice(batch.bytes());
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failure> {
        if let Some(segment) = &mut self.segment {
            segment.append(&self.unwritten)?;
            self.unwritten.clear();
        }
        Ok(())
    }

    fn roll(&mut self, base: Offset) -> Result<(), Failure> {
        self.close()?;
        self.segment = Some(CopiedSegment::create(self.dir, base)?);
        Ok(())
    }

    fn close(&mut self) -> Result<(), Failure> {
        self.flush()?;
        if let Some(segment) = self.segment.take() {
            segment.make_durable()?;
        }
        Ok(())
    }

    fn finish(mut self, end: Offset) -> Result<(), Failure> {
        if self.segment.is_none() {
            self.roll(end)?;
        }
        self.close()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn search_that_waits_for_a_frozen_leader_begins_anew() {
        let is_frozen = Cell::new(true);
        let search = || async {
            match is_frozen.take() {
                true => std::future::pending().await,
                false => Some("successor"),
            }
        };
        assert_eq!(retry_on_timeout(search).await, Some("successor"));
    }
}
