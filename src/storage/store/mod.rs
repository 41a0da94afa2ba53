//! Executes the core's disk commands, without threads or a clock. In a server, `threads` drives it.
//!
//! Queued appends are written together and share one fsync. After them, the commit offset is
//! written to `kraftd-commit`, but never beyond the fsynced end of the log. That file is fsynced
//! once a second. So the stored offset can lag behind the real commit offset, but is never ahead of
//! the log.
//!
//! Two writes are deferred to that periodic fsync, so that they do not delay a failover: a new
//! epoch in `leader-epoch-checkpoint`, and a follower's new leader in `quorum-state`. Only the Java
//! controller needs these updates, and it can start without them.

mod job;
mod retired;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kraftd_core::disk::{Command, Completion, Recovered, SnapshotPart};
use kraftd_core::raft::{ProvenLoss, QuorumState};
use kraftd_core::types::{Instant, NodeId, Offset, OffsetAndEpoch, Token};

use self::job::Work;
pub use self::job::{Job, JobKind, Reader};
use self::retired::PendingDeletions;
use super::fault::{FaultKind, Result, StorageFault};
use super::formats::commit_file::{COMMIT_FILE, CommitFile, CommitMark};
use super::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use super::formats::held_file;
use super::formats::quorum_state::{self, QUORUM_STATE_FILE};
use super::formats::vote_file::VoteFile;
use super::formats::voters_file::VOTERS_FILE;
use super::fs::lock::DirLock;
use super::fs::{self, atomic};
use super::log::clean::RenamedFiles;
use super::log::{Log, SegmentLimits};
use super::recovery::{OpenOptions, RecoveryPlan};
use super::snapshot::cancellation::{CancelOnDrop, cancellation};
use super::snapshot::receive::{IncomingSnapshot, PartOutcome};
use super::snapshot::share_like_segments;

/// Queued appends share one fsync until they reach this size.
const APPEND_GROUP_BYTES_MAX: usize = 8 << 20;
/// The maximum time between a write to `kraftd-commit` and its fsync.
const COMMIT_FILE_FSYNC_DELAY_MS: u64 = 1000;
/// How long a segment stays on disk after it was renamed to `*.deleted`. This is Kafka's
/// `file.delete.delay.ms`, which is fixed for the metadata log.
const SEGMENT_DELETE_DELAY_MS: u64 = 60_000;

/// The open directory of the metadata partition. The code that drives the store must do this:
///
/// - Run reads through [`Self::reader`], in their order, and finish them before [`Command::Close`].
/// - Finish a [`JobKind::CheckSnapshot`] before the next [`Command::ReceiveSnapshot`] at position
///   0: the job would rename the new file if it has the same name.
/// - Finish a [`JobKind::WriteSnapshot`] before the next one starts. The next
///   [`Command::WriteSnapshot`] cancels it.
/// - Call [`Self::run_due`] at [`Self::next_due`].
/// - After `Close`, finish the jobs, drop the store, which releases the locks, and only then report
///   [`Completion::Closed`]. The store does not report it.
/// - After an error or a [`Completion::Failed`] of a job, execute and report nothing more.
#[derive(Debug)]
pub struct Store {
    dir: PathBuf,
    snapshot_delete_delay_ms: u64,
    log: Log,
    /// The offset up to which the log is fsynced (exclusive).
    durable_end: Offset,
    /// Whether the log has an epoch that is not yet written to `leader-epoch-checkpoint`.
    has_new_epoch: bool,
    commit_file: CommitFile,
    /// The open `kraftd-vote`. It is created when this process first saves the election state.
    vote_file: Option<VoteFile>,
    /// Whether `kraftd-voters` exists. A repair saves the known voters in that file, which is
    /// deleted once the node has recovered.
    has_voters_file: bool,
    /// The content of `kraftd-held-replicas`.
    proven_losses: Arc<[ProvenLoss]>,
    node_id: Option<NodeId>,
    /// The content of `quorum-state`, once this process has written it.
    written_quorum_state: Option<QuorumState>,
    /// An election state that is durable in `kraftd-vote`, but not yet written to `quorum-state`.
    deferred_quorum_state: Option<QuorumState>,
    /// A commit offset above `durable_end`. It is written once the log is fsynced that far.
    pending_commit: Option<OffsetAndEpoch>,
    /// When to fsync `kraftd-commit` and to do the deferred writes of `leader-epoch-checkpoint` and
    /// `quorum-state`.
    deferred_writes_due: Option<Instant>,
    pending_deletions: PendingDeletions,
    /// The snapshot that this node is fetching from the leader.
    fetched_snapshot: Option<IncomingSnapshot>,
    /// The handle of the last snapshot that this node began to write. Dropping it cancels the
    /// write.
    snapshot_write: Option<CancelOnDrop>,
    _locks: Vec<DirLock>,
}

impl Store {
    /// Carries out the recovery plan of a start and opens the log. `locks` are held until the store
    /// is dropped.
    pub(crate) fn open(
        options: &OpenOptions,
        plan: RecoveryPlan,
        locks: Vec<DirLock>,
    ) -> Result<(Self, Recovered)> {
        let limits = SegmentLimits {
            segment_bytes: options.segment_bytes,
            segment_ms: options.segment_ms,
        };
        let commit_mark = CommitMark {
            cluster_id: options.cluster_id.clone(),
            ..plan.commit_mark.clone().unwrap_or_default()
        };

        let proven_losses = Arc::clone(&plan.vote.state.proven_losses);
        let (log, recovered) = plan.apply(limits)?;
        share_like_segments(&options.dir)?;
        let store = Self {
            dir: options.dir.clone(),
            snapshot_delete_delay_ms: options.snapshot_delete_delay_ms,
            has_new_epoch: false,
            durable_end: log.end(),
            log,
            commit_file: CommitFile::open(&options.dir.join(COMMIT_FILE), commit_mark)?,
            vote_file: None,
            has_voters_file: fs::exists(&options.dir.join(VOTERS_FILE)),
            proven_losses,
            node_id: options.node_id,
            written_quorum_state: None,
            deferred_quorum_state: None,
            pending_commit: None,
            deferred_writes_due: None,
            pending_deletions: PendingDeletions::default(),
            fetched_snapshot: None,
            snapshot_write: None,
            _locks: locks,
        };
        Ok((store, recovered))
    }

    /// The directory of the metadata partition.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn reader(&self) -> Reader {
        Reader {
            dir: self.dir.clone(),
            log: self.log.reader(),
        }
    }

    /// Executes `command`. Each completion is passed to `on_completion` as soon as its work is
    /// done, and slow work is passed to `on_job`.
    ///
    /// An append also takes further appends and commit offsets from `next_queued`, so that they
    /// share its fsync. If it takes any other command from there, that command is returned
    /// unexecuted.
    ///
    /// # Errors
    /// When the file system fails, or the command is inconsistent with the log. Both are fatal.
    pub fn execute(
        &mut self,
        now: Instant,
        command: Command,
        next_queued: &mut dyn FnMut() -> Option<Command>,
        on_completion: &mut dyn FnMut(Completion),
        on_job: &mut dyn FnMut(Job),
    ) -> Result<Option<Command>> {
        // Make sure that the directory was not replaced before changing it. An append checks that
        // itself, and a commit offset goes to a file that is already open.
        if !matches!(
            command,
            Command::Append { .. }
                | Command::SaveCommit { .. }
                | Command::Read { .. }
                | Command::ReadSnapshot { .. }
        ) {
            self.log.check_not_tampered_with()?;
        }

        match command {
            Command::Append { token, batches, .. } => {
                let bytes = batches.len();
                self.append(now, batches)?;
                return self.append_group(now, token, bytes, next_queued, on_completion);
            }
            Command::Truncate { token, end } => on_completion(self.truncate(token, end)?),
            Command::MoveLogStart { token, to } => {
                on_completion(self.advance_log_start(now, token, to)?)
            }
            Command::DeleteSnapshot(id) => self.delete_snapshot(now, id)?,
            Command::RestartLog { token, at } => on_completion(self.restart_log(now, token, at)?),
            Command::SaveQuorumState { token, state } => {
                on_completion(self.save_election_state(now, token, state)?)
            }
            Command::SaveCommit { commit } => self.save_commit(now, commit)?,
            Command::ReceiveSnapshot(part) => {
                self.receive_snapshot(&part, on_completion, on_job)?
            }
            read_command @ (Command::Read { .. } | Command::ReadSnapshot { .. }) => {
                self.reader()
                    .job(&read_command)
                    .into_iter()
                    .for_each(on_job);
            }
            Command::WriteSnapshot(order) => {
                let (cancel_handle, cancellation) = cancellation();
                // This drops the previous handle, which cancels that snapshot if it is still being
                // written.
                self.snapshot_write = Some(cancel_handle);
                on_job(Job(Work::WriteSnapshot {
                    dir: self.dir.clone(),
                    order,
                    cancellation,
                    free_bytes: self.log.free_bytes(),
                }));
            }
            Command::Close => {
                self.log.close()?;
                self.flush_deferred_writes()?;
                self.cancel_snapshot();
            }
        }
        Ok(None)
    }

    /// The time at which [`Self::run_due`] next has work: an fsync of `kraftd-commit`, or the
    /// deletion of a `*.deleted` file.
    pub fn next_due(&self) -> Option<Instant> {
        let due_times = self
            .deferred_writes_due
            .into_iter()
            .chain(self.pending_deletions.next_due());
        due_times.min()
    }

    /// Does the deferred writes and the deletions that are due at `now`.
    ///
    /// # Errors
    /// When a write or fsync fails, which is fatal.
    pub fn run_due(&mut self, now: Instant) -> Result<()> {
        if self
            .deferred_writes_due
            .take_if(|due| *due <= now)
            .is_some()
        {
            self.flush_deferred_writes()?;
        }
        self.pending_deletions.delete_due(now);
        Ok(())
    }

    fn schedule_deferred_writes(&mut self, now: Instant) {
        self.deferred_writes_due
            .get_or_insert_with(|| now.plus_ms(COMMIT_FILE_FSYNC_DELAY_MS));
    }

    /// Fsyncs `kraftd-commit`, and brings `leader-epoch-checkpoint` and `quorum-state` up to date.
    fn flush_deferred_writes(&mut self) -> Result<()> {
        self.commit_file.sync()?;

        self.log.check_not_tampered_with()?;
        if std::mem::take(&mut self.has_new_epoch) {
            epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), self.log.epochs())?;
        }
        if let Some(state) = self.deferred_quorum_state.take() {
            self.write_quorum_state(state)?;
        }
        Ok(())
    }

    fn write_quorum_state(&mut self, state: QuorumState) -> Result<()> {
        quorum_state::write(&self.dir.join(QUORUM_STATE_FILE), &state)?;
        self.written_quorum_state = Some(state);
        self.deferred_quorum_state = None;
        Ok(())
    }

    /// Cancels the snapshot that is being written, if any. Its job ends soon afterwards.
    pub(super) fn cancel_snapshot(&mut self) {
        self.snapshot_write = None;
    }

    fn append(&mut self, now: Instant, batches: Bytes) -> Result<()> {
        let previous_epoch = self.log.last_epoch();
        self.log.append(batches)?;
        if self.log.last_epoch() != previous_epoch {
            self.has_new_epoch = true;
            self.schedule_deferred_writes(now);
        }
        Ok(())
    }

    /// Group commit: after the caller has written a first append, writes the queued appends, fsyncs
    /// once, and completes them all. Returns the command that ended the group, which is not
    /// executed yet.
    fn append_group(
        &mut self,
        now: Instant,
        first_token: Token,
        mut group_bytes: usize,
        next_queued: &mut dyn FnMut() -> Option<Command>,
        on_completion: &mut dyn FnMut(Completion),
    ) -> Result<Option<Command>> {
        let mut tokens = vec![first_token];
        let mut next_command = None;
        while group_bytes < APPEND_GROUP_BYTES_MAX
            && let Some(command) = next_queued()
        {
            match command {
                Command::Append { token, batches, .. } => {
                    group_bytes += batches.len();
                    self.append(now, batches)?;
                    tokens.push(token);
                }
                Command::SaveCommit { commit } => self.save_commit(now, commit)?,
                command => {
                    next_command = Some(command);
                    break;
                }
            }
        }

        // Fsync first. Only then may the appends be acknowledged, and only then may the offset in
        // `kraftd-commit` cover them.
        self.log.sync()?;
        self.durable_end = self.log.end();
        for token in tokens {
            on_completion(Completion::Appended(token));
        }
        if let Some(commit) = self.pending_commit.take() {
            self.save_commit(now, commit)?;
        }
        Ok(next_command)
    }

    fn truncate(&mut self, token: Token, end: Offset) -> Result<Completion> {
        self.check_keeps_committed_records(end)?;
        let removed_bytes = self.log.truncate(end)?;
        self.durable_end = self.log.end();
        Ok(Completion::Truncated {
            token,
            removed_bytes,
        })
    }

    fn advance_log_start(
        &mut self,
        now: Instant,
        token: Token,
        snapshot_id: OffsetAndEpoch,
    ) -> Result<Completion> {
        let retired_files = self.log.advance_start_offset(snapshot_id)?;
        let removed_bytes = retired_files.log_bytes;
        self.delete_later(now, retired_files);
        Ok(Completion::LogStartMoved {
            token,
            removed_bytes,
        })
    }

    fn delete_snapshot(&mut self, now: Instant, id: OffsetAndEpoch) -> Result<()> {
        let retired_files = self.log.retire_snapshot(id)?;
        self.delete_later(now, retired_files);
        Ok(())
    }

    fn restart_log(
        &mut self,
        now: Instant,
        token: Token,
        snapshot_id: OffsetAndEpoch,
    ) -> Result<Completion> {
        self.check_keeps_committed_records(snapshot_id.offset)?;
        let retired_files = self.log.restart_at_snapshot(snapshot_id)?;
        self.durable_end = self.log.end();
        self.delete_later(now, retired_files);
        Ok(Completion::LogRestarted { token })
    }

    /// Makes the epoch, leader and vote durable in `kraftd-vote`, and writes or defers
    /// `quorum-state`.
    fn save_election_state(
        &mut self,
        now: Instant,
        token: Token,
        state: QuorumState,
    ) -> Result<Completion> {
        // Write `kraftd-vote` first. It is the only file that records a lost vote or lost records.
        // If a crash left just the new `quorum-state`, the next start would wrongly trust that
        // file.
        match &mut self.vote_file {
            Some(vote_file) => vote_file.write(&state)?,
            None => self.vote_file = Some(VoteFile::create(&self.dir, &state)?),
        }

        // The voters that a repair saved are needed only until the node has recovered.
        if state.loss.is_none() && std::mem::take(&mut self.has_voters_file) {
            atomic::remove(&self.dir.join(VOTERS_FILE))?;
        }

        if state.proven_losses != self.proven_losses {
            held_file::write(&self.dir, &state.proven_losses)?;
            self.proven_losses = Arc::clone(&state.proven_losses);
        }

        if self.only_adds_elected_leader(&state) {
            self.deferred_quorum_state = Some(state);
            self.schedule_deferred_writes(now);
        } else {
            self.write_quorum_state(state)?;
        }
        Ok(Completion::QuorumStateSaved(token))
    }

    /// Whether the only change from the written `quorum-state` is that the other node for which
    /// this node voted has become the leader.
    ///
    /// Such a write can be deferred, because a Java controller that starts from the old file just
    /// learns the same leader again. This node's own election must be written at once: from the old
    /// file, a Java controller would become a candidate in an epoch that this node has already led.
    fn only_adds_elected_leader(&self, state: &QuorumState) -> bool {
        let (Some(written_state), Some(local_id)) = (&self.written_quorum_state, self.node_id)
        else {
            return false;
        };

        let voted_peer_id = written_state
            .voted
            .map(|candidate| candidate.id)
            .filter(|id| *id != local_id);
        let state_as_follower = QuorumState {
            leader: voted_peer_id,
            voted: state.voted.and(written_state.voted),
            ..written_state.clone()
        };
        voted_peer_id.is_some() && written_state.leader.is_none() && *state == state_as_follower
    }

    fn delete_later(&mut self, now: Instant, retired: RenamedFiles) {
        let deletion_time = now.plus_ms(self.snapshot_delete_delay_ms);
        self.pending_deletions
            .add(retired.snapshot_files, deletion_time);
        let deletion_time = now.plus_ms(SEGMENT_DELETE_DELAY_MS);
        self.pending_deletions
            .add(retired.segment_files, deletion_time);
    }

    /// Writes a part of a fetched snapshot. After the last part, a job checks the whole file.
    fn receive_snapshot(
        &mut self,
        part: &SnapshotPart,
        on_completion: &mut dyn FnMut(Completion),
        on_job: &mut dyn FnMut(Job),
    ) -> Result<()> {
        let id = part.id;
        match IncomingSnapshot::write_part(&self.dir, self.fetched_snapshot.take(), part)? {
            PartOutcome::Incomplete(incoming_snapshot) => {
                let end = incoming_snapshot.bytes();
                self.fetched_snapshot = Some(incoming_snapshot);
                on_completion(Completion::SnapshotPartWritten { id, end });
            }

            PartOutcome::Rejected(reason) => {
                let outcome = Err(reason);
                on_completion(Completion::SnapshotReceived { id, outcome });
            }

            PartOutcome::Complete(complete_snapshot) => {
                on_job(Job(Work::CheckSnapshot(
                    self.dir.clone(),
                    id,
                    complete_snapshot,
                )));
            }
        }
        Ok(())
    }

    /// Writes a higher commit offset to `kraftd-commit`. If the log is not yet durable up to
    /// `commit`, the write waits for the log's next fsync. Otherwise, after a crash, a commit
    /// offset beyond the log end would look like lost records.
    fn save_commit(&mut self, now: Instant, commit: OffsetAndEpoch) -> Result<()> {
        if commit.offset > self.durable_end {
            self.pending_commit = Some(commit);
            return Ok(());
        }
        if commit.offset > self.commit_file.commit().offset {
            self.commit_file.write(commit)?;
            self.schedule_deferred_writes(now);
        }
        Ok(())
    }

    /// Refuses a truncation to `end` that would remove committed records.
    fn check_keeps_committed_records(&self, end: Offset) -> Result<()> {
        let commit = self.commit_file.commit().offset;
        if end >= commit {
            return Ok(());
        }
        let message = format!(
            "Refusing to truncate the log in {} to offset {end}: everything below offset {commit} \
             is known to be committed. The leader that requested the truncation has lost committed \
             metadata; restore that leader's directory or elect this node.",
            self.dir.display()
        );
        Err(StorageFault::new(FaultKind::Damaged, &self.dir, message))
    }
}
