//! Executes the commands of the disk, without threads or a clock. `threads` drives it in a server.
//!
//! Waiting appends are written together and synced once. The commit mark is written in place after
//! them, only as far as the log is durable, and synced once a second: it can be behind, never
//! ahead. What only Java reads and can do without is written with that sync, so that it does not
//! delay a failover: the epochs of the log, and a follower's leader in `quorum-state`.

mod job;
mod retired;

use std::path::{Path, PathBuf};

use bytes::Bytes;
use kraftd_core::disk::{Command, Completion, Recovered, SnapshotPart};
use kraftd_core::raft::QuorumState;
use kraftd_core::types::{Instant, NodeId, Offset, OffsetAndEpoch, Token};

use self::job::Work;
pub use self::job::{Job, JobKind, Reader};
use self::retired::RetiredFiles;
use super::fault::{FaultKind, Result, StorageFault};
use super::formats::commit_file::{COMMIT_FILE, CommitFile, CommitMark};
use super::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use super::formats::quorum_state::{self, QUORUM_STATE_FILE};
use super::formats::vote_file::VoteFile;
use super::formats::voters_file::VOTERS_FILE;
use super::fs::lock::DirLock;
use super::fs::{self, atomic};
use super::log::clean::Retired;
use super::log::{Limits, Log};
use super::recovery::{OpenOptions, Plan};
use super::snapshot::pace::{CancelOnDrop, pace};
use super::snapshot::receive::{Received, Receiving};

/// Appends are grouped up to this size before a sync.
const GROUP_BYTES_MAX: usize = 8 << 20;
/// The maximum time between a write of the commit mark and its sync.
const MARK_SYNC_MS: u64 = 1000;
/// How long a retired segment is kept: Java's `file.delete.delay.ms`, which is fixed for the
/// metadata log.
const SEGMENT_DELETE_DELAY_MS: u64 = 60_000;

/// The open directory of the metadata partition. Its driver has these duties:
///
/// - Run reads through [`Self::reader`], in their order, and finish them before [`Command::Close`].
/// - Finish a [`JobKind::CheckSnapshot`] before the next [`Command::ReceiveSnapshot`] at position
///   0: the job would rename the new file if it has the same name.
/// - Finish a [`JobKind::WriteSnapshot`] before the next one starts. The next order cancels it.
/// - Call [`Self::run_due`] at [`Self::next_due`].
/// - After `Close`, finish the jobs, drop the store, which releases the locks, and only then report
///   [`Completion::Closed`]. The store does not report it.
/// - After an error or a [`Completion::Failed`] of a job, execute and report nothing more.
#[derive(Debug)]
pub struct Store {
    dir: PathBuf,
    snapshot_delete_delay_ms: u64,
    log: Log,
    /// Everything below is synced.
    durable: Offset,
    /// `leader-epoch-checkpoint` may lack the newest epochs.
    has_new_epoch: bool,
    mark: CommitFile,
    /// Created with the first election state.
    vote: Option<VoteFile>,
    /// `kraftd-voters` exists.
    has_former_voters: bool,
    node_id: Option<NodeId>,
    /// The content of `quorum-state`, once this process has written it.
    state_written: Option<QuorumState>,
    /// A newer one, which only `kraftd-vote` has.
    state_pending: Option<QuorumState>,
    /// A commit offset above `durable`.
    pending_commit: Option<OffsetAndEpoch>,
    /// When the written mark must be synced, and the pending files written.
    catch_up_at: Option<Instant>,
    retired: RetiredFiles,
    /// A snapshot that is being fetched.
    receiving: Option<Receiving>,
    /// Of the newest snapshot of this node.
    writing: Option<CancelOnDrop>,
    _locks: Vec<DirLock>,
}

impl Store {
    /// Carries out the plan of a start. `locks` last until the store is dropped.
    pub(crate) fn open(
        options: &OpenOptions,
        plan: Plan,
        locks: Vec<DirLock>,
    ) -> Result<(Self, Recovered)> {
        let limits = Limits {
            segment_bytes: options.segment_bytes,
            segment_ms: options.segment_ms,
        };
        let mark = CommitMark {
            cluster_id: options.cluster_id.clone(),
            ..plan.mark.clone().unwrap_or_default()
        };
        let (log, recovered) = plan.apply(limits)?;
        let store = Self {
            dir: options.dir.clone(),
            snapshot_delete_delay_ms: options.snapshot_delete_delay_ms,
            has_new_epoch: false,
            durable: log.end(),
            log,
            mark: CommitFile::open(&options.dir.join(COMMIT_FILE), mark)?,
            vote: None,
            has_former_voters: fs::exists(&options.dir.join(VOTERS_FILE)),
            node_id: options.node_id,
            state_written: None,
            state_pending: None,
            pending_commit: None,
            catch_up_at: None,
            retired: RetiredFiles::default(),
            receiving: None,
            writing: None,
            _locks: locks,
        };
        Ok((store, recovered))
    }

    /// The partition's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn reader(&self) -> Reader {
        let (dir, log) = (self.dir.clone(), self.log.reader());
        Reader { dir, log }
    }

    /// Executes `first`. An append takes further appends and commit marks from `waiting` into its
    /// sync, and the command that ends the group is returned unexecuted. Completions go to `done`
    /// as soon as they are true, slow work goes to `jobs`.
    ///
    /// # Errors
    /// When the file system fails, or the command does not fit the log. Both are final.
    pub fn execute(
        &mut self,
        now: Instant,
        first: Command,
        waiting: &mut dyn FnMut() -> Option<Command>,
        done: &mut dyn FnMut(Completion),
        jobs: &mut dyn FnMut(Job),
    ) -> Result<Option<Command>> {
        if !matches!(
            first,
            Command::Append { .. }
                | Command::SaveCommit { .. }
                | Command::Read { .. }
                | Command::ReadSnapshot { .. }
        ) {
            self.log.check_still_ours()?;
        }
        match first {
            Command::Append { token, batches, .. } => {
                let bytes = batches.len();
                self.append(now, batches)?;
                return self.append_group(now, token, bytes, waiting, done);
            }
            Command::Truncate { token, end } => done(self.truncate(token, end)?),
            Command::MoveLogStart { token, to } => done(self.move_start(now, token, to)?),
            Command::DeleteSnapshot(id) => self.delete_snapshot(now, id)?,
            Command::RestartLog { token, at } => done(self.restart(now, token, at)?),
            Command::SaveQuorumState { token, state } => done(self.save_state(now, token, state)?),
            Command::SaveCommit { commit } => self.save_commit(now, commit)?,
            Command::ReceiveSnapshot(part) => self.receive_snapshot(&part, done, jobs)?,
            read @ (Command::Read { .. } | Command::ReadSnapshot { .. }) => {
                self.reader().job(&read).into_iter().for_each(jobs);
            }
            Command::WriteSnapshot(order) => {
                let (cancel, pace) = pace();
                self.writing = Some(cancel);
                jobs(Job(Work::WriteSnapshot {
                    dir: self.dir.clone(),
                    order,
                    pace,
                    free_bytes: self.log.free_bytes(),
                }));
            }
            Command::Close => {
                self.log.close()?;
                self.catch_up()?;
                self.cancel_snapshot();
            }
        }
        Ok(None)
    }

    /// The time of the next sync of the commit mark or deletion of a retired file.
    pub fn next_due(&self) -> Option<Instant> {
        let due = self.catch_up_at.into_iter().chain(self.retired.next());
        due.min()
    }

    /// Does the work that is due.
    ///
    /// # Errors
    /// When the sync fails, which is final.
    pub fn run_due(&mut self, now: Instant) -> Result<()> {
        if self.catch_up_at.take_if(|at| *at <= now).is_some() {
            self.catch_up()?;
        }
        self.retired.delete_due(now);
        Ok(())
    }

    fn catch_up_soon(&mut self, now: Instant) {
        self.catch_up_at
            .get_or_insert_with(|| now.plus_ms(MARK_SYNC_MS));
    }

    /// Syncs the mark, and writes the files that may be behind.
    fn catch_up(&mut self) -> Result<()> {
        self.mark.sync()?;
        self.log.check_still_ours()?;
        if std::mem::take(&mut self.has_new_epoch) {
            epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), self.log.epochs())?;
        }
        let pending = self.state_pending.take();
        pending.map_or(Ok(()), |state| self.write_state(state))
    }

    fn write_state(&mut self, state: QuorumState) -> Result<()> {
        quorum_state::write(&self.dir.join(QUORUM_STATE_FILE), &state)?;
        (self.state_written, self.state_pending) = (Some(state), None);
        Ok(())
    }

    /// Makes the job that writes a snapshot end soon.
    pub(super) fn cancel_snapshot(&mut self) {
        self.writing = None;
    }

    fn append(&mut self, now: Instant, batches: Bytes) -> Result<()> {
        let before = self.log.last_epoch();
        self.log.append(batches)?;
        if self.log.last_epoch() != before {
            self.has_new_epoch = true;
            self.catch_up_soon(now);
        }
        Ok(())
    }

    /// Adds the waiting appends to the first one, syncs once and completes them all. Returns the
    /// command that ended the group.
    fn append_group(
        &mut self,
        now: Instant,
        first: Token,
        mut bytes: usize,
        waiting: &mut dyn FnMut() -> Option<Command>,
        done: &mut dyn FnMut(Completion),
    ) -> Result<Option<Command>> {
        let mut tokens = vec![first];
        let mut other = None;
        while bytes < GROUP_BYTES_MAX
            && let Some(command) = waiting()
        {
            match command {
                Command::Append { token, batches, .. } => {
                    bytes += batches.len();
                    self.append(now, batches)?;
                    tokens.push(token);
                }
                Command::SaveCommit { commit } => self.save_commit(now, commit)?,
                command => {
                    other = Some(command);
                    break;
                }
            }
        }
        self.log.sync()?;
        self.durable = self.log.end();
        for token in tokens {
            done(Completion::Appended(token));
        }
        if let Some(commit) = self.pending_commit.take() {
            self.save_commit(now, commit)?;
        }
        Ok(other)
    }

    fn truncate(&mut self, token: Token, end: Offset) -> Result<Completion> {
        self.check_committed(end)?;
        let removed_bytes = self.log.truncate(end)?;
        self.durable = self.log.end();
        Ok(Completion::Truncated {
            token,
            removed_bytes,
        })
    }

    fn move_start(&mut self, now: Instant, token: Token, to: OffsetAndEpoch) -> Result<Completion> {
        let retired = self.log.move_start(to)?;
        let removed_bytes = retired.log_bytes;
        self.delete_later(now, retired);
        Ok(Completion::LogStartMoved {
            token,
            removed_bytes,
        })
    }

    fn delete_snapshot(&mut self, now: Instant, id: OffsetAndEpoch) -> Result<()> {
        let retired = self.log.retire_snapshot(id)?;
        self.delete_later(now, retired);
        Ok(())
    }

    fn restart(&mut self, now: Instant, token: Token, at: OffsetAndEpoch) -> Result<Completion> {
        self.check_committed(at.offset)?;
        let retired = self.log.restart(at)?;
        self.durable = self.log.end();
        self.delete_later(now, retired);
        Ok(Completion::LogRestarted { token })
    }

    fn save_state(&mut self, now: Instant, token: Token, state: QuorumState) -> Result<Completion> {
        // The copy comes first: only it has the loss, without which a start would trust
        // `quorum-state`.
        match &mut self.vote {
            Some(vote) => vote.write(&state)?,
            None => self.vote = Some(VoteFile::create(&self.dir, &state)?),
        }
        if state.loss.is_none() && std::mem::take(&mut self.has_former_voters) {
            atomic::remove(&self.dir.join(VOTERS_FILE))?;
        }
        if self.follows_own_vote(&state) {
            self.state_pending = Some(state);
            self.catch_up_soon(now);
        } else {
            self.write_state(state)?;
        }
        Ok(Completion::QuorumStateSaved(token))
    }

    /// Whether `state` only adds that another node has won with the vote in `quorum-state`. From
    /// that file, Java learns the same leader again. The leader's own file cannot wait: Java would
    /// be a candidate in the epoch that it has led.
    fn follows_own_vote(&self, state: &QuorumState) -> bool {
        let (Some(old), Some(own)) = (&self.state_written, self.node_id) else {
            return false;
        };
        let winner = old.voted.map(|it| it.id).filter(|id| *id != own);
        let followed = QuorumState {
            leader: winner,
            voted: state.voted.and(old.voted),
            ..old.clone()
        };
        winner.is_some() && old.leader.is_none() && *state == followed
    }

    fn delete_later(&mut self, now: Instant, retired: Retired) {
        let at = now.plus_ms(self.snapshot_delete_delay_ms);
        self.retired.add(retired.snapshot_files, at);
        let at = now.plus_ms(SEGMENT_DELETE_DELAY_MS);
        self.retired.add(retired.segment_files, at);
    }

    /// Writes a part of a fetched snapshot. A job checks the complete one.
    fn receive_snapshot(
        &mut self,
        part: &SnapshotPart,
        done: &mut dyn FnMut(Completion),
        jobs: &mut dyn FnMut(Job),
    ) -> Result<()> {
        let id = part.id;
        match Receiving::take(&self.dir, self.receiving.take(), part)? {
            Received::Incomplete(receiving) => {
                let end = receiving.bytes();
                self.receiving = Some(receiving);
                done(Completion::SnapshotPartWritten { id, end });
            }
            Received::Rejected(why) => {
                let outcome = Err(why);
                done(Completion::SnapshotReceived { id, outcome });
            }
            Received::Complete(received) => {
                jobs(Job(Work::CheckSnapshot(self.dir.clone(), id, received)));
            }
        }
        Ok(())
    }

    /// Writes the mark when the log below it is durable.
    fn save_commit(&mut self, now: Instant, commit: OffsetAndEpoch) -> Result<()> {
        if commit.offset > self.durable {
            self.pending_commit = Some(commit);
            return Ok(());
        }
        if commit.offset > self.mark.commit().offset {
            self.mark.write(commit)?;
            self.catch_up_soon(now);
        }
        Ok(())
    }

    /// Refuses to remove committed records.
    fn check_committed(&self, end: Offset) -> Result<()> {
        let commit = self.mark.commit().offset;
        if end >= commit {
            return Ok(());
        }
        let sentence = format!(
            "Refusing to truncate the log in {} to offset {end}: everything below offset {commit} \
             is known to be committed. The leader that requested the truncation has lost committed \
             metadata; restore that leader's directory or elect this node.",
            self.dir.display()
        );
        Err(StorageFault::new(FaultKind::Damaged, &self.dir, sentence))
    }
}
