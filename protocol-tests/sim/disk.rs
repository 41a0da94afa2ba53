//! The disk of a node: files in memory, on which the real `storage` works, and what the invariants
//! know about them from commands, completions and starts.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use kraftd_core::disk::Recovered;
use kraftd_core::raft::{ControlRecord, Loss, QuorumState, VoterNode};
use kraftd_core::types::{Offset, OffsetAndEpoch, Token};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::StorageFault;
use kraftd_storage::directory::{self, DirectoryOptions, OpenedDirectories, PARTITION_DIR};
use kraftd_storage::store::Store;

use crate::invariants::log_matching;
use crate::journal::Journal;

/// The log directory.
pub(crate) const ROOT: &str = "/data";

pub(crate) fn partition() -> PathBuf {
    Path::new(ROOT).join(PARTITION_DIR)
}

/// A write as the invariants see it.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Append(Vec<OffsetAndEpoch>),
    Truncate(Offset),
    Restart(OffsetAndEpoch),
    QuorumState(QuorumState),
}

/// What an operator has deleted, or replaced from a backup, under a running process.
#[derive(Clone, Debug)]
pub(crate) enum Replaced {
    /// All files, by new ones.
    Directory,
    /// The content of all files.
    InPlace,
    File(PathBuf),
}

pub(crate) struct Disk {
    pub memory: Memory,
    /// How a start opens it.
    pub options: DirectoryOptions,
    /// The log that was reported as durable.
    pub durable: Journal,
    /// The log with all writes; without a process, what the next start finds.
    pub view: Journal,
    /// The election state that was reported as durable.
    pub state: Option<QuorumState>,
    /// Writes without a completion, oldest first.
    pub open: VecDeque<(Token, Change)>,
    /// The start of the log.
    pub start: Offset,
    /// The end of the log that the last start found; 0 after a truncation.
    pub started_end: Offset,
    /// The highest commit offset that it may have stored.
    pub commit: Offset,
    /// The snapshots that it may have stored.
    pub snapshots: Vec<OffsetAndEpoch>,
    /// The newest voter set and the loss that the last start or examination found.
    pub voters: Option<Vec<VoterNode>>,
    pub loss: Option<Loss>,
    /// A process has ended or the files have changed since then.
    pub needs_examination: bool,
    /// It lost durable data since the last start.
    pub is_damaged: bool,
    /// A call of this process fails, or has failed.
    pub has_failed: bool,
    pub is_full: bool,
    pub replaced: Option<Replaced>,
    /// It may be outdated and look like a restart, so the operator starts it with `--restored`.
    pub needs_restored: bool,
}

impl Disk {
    pub(crate) fn new(memory: Memory, options: DirectoryOptions) -> Self {
        Self {
            memory,
            options,
            durable: Journal::default(),
            view: Journal::default(),
            state: None,
            open: VecDeque::new(),
            start: Offset::ZERO,
            started_end: Offset::ZERO,
            commit: Offset::ZERO,
            snapshots: Vec::new(),
            voters: None,
            loss: None,
            needs_examination: true,
            is_damaged: false,
            has_failed: false,
            is_full: false,
            replaced: None,
            needs_restored: false,
        }
    }

    /// Other files take the place of these.
    pub(crate) fn with(&self, memory: Memory) -> Self {
        memory.set_free_bytes(None);
        Self {
            is_damaged: true,
            needs_restored: self.needs_restored,
            ..Self::new(memory, self.options.clone())
        }
    }

    /// Whether a process may halt or refuse to start.
    pub(crate) fn is_failing(&self) -> bool {
        self.has_failed || self.is_full || self.replaced.is_some()
    }

    pub(crate) fn lacks_vote_and_records(&self) -> bool {
        matches!(self.loss, Some(Loss::VoteAndRecords | Loss::Empty))
    }

    /// The loss of a process that starts with this state.
    pub(crate) fn loss_with(&self, state: Option<&QuorumState>) -> Option<Loss> {
        let loss = state.and_then(|state| state.loss);
        let restored = self.needs_restored.then(|| Loss::Copied.after(loss));
        restored.or(loss)
    }

    pub(crate) fn free_space(&mut self) {
        self.memory.set_free_bytes(None);
        self.is_full = false;
    }

    pub(crate) fn has_snapshot_after(&self, end: Offset) -> bool {
        self.snapshots.iter().any(|id| id.offset > end)
    }

    /// Runs the real recovery on `memory`.
    pub(crate) fn open(
        &self,
        memory: &Memory,
        accept_lost_log: bool,
    ) -> Result<OpenedDirectories<Store>, StorageFault> {
        let mut options = self.options.clone();
        options.repair.accept_lost_log = accept_lost_log;
        let _mounted = memory.mount();
        directory::open_store(&options)
    }

    /// Notes what a recovery has found.
    pub(crate) fn found(&mut self, recovered: &Recovered, logs: &log_matching::Invariant) {
        self.view = logs.up_to(last(recovered), recovered.log_start);
        self.start = recovered.log_start;
        self.commit = recovered.commit.unwrap_or_default().offset;
        self.snapshots.clone_from(&recovered.snapshots);
        self.loss = self.loss_with(recovered.quorum_state.as_ref());
        self.voters = voters(recovered);
        self.needs_examination = false;
    }

    /// A process relies on what it has found.
    pub(crate) fn started(&mut self, state: Option<QuorumState>) {
        self.durable = self.view.clone();
        self.started_end = self.view.end();
        self.loss = self.loss_with(state.as_ref());
        self.state = state;
        self.open.clear();
        self.is_damaged = false;
    }

    /// The write with this token is durable.
    pub(crate) fn complete(&mut self, token: Token) {
        let (oldest, change) = self.open.pop_front().expect("a completion of a write");
        assert_eq!(oldest, token, "completions in another order");
        match change {
            Change::Append(ends) => ends.into_iter().for_each(|end| self.durable.push(end)),
            Change::Truncate(end) => self.durable.truncate(end),
            Change::Restart(at) => self.durable = Journal::new(at),
            Change::QuorumState(state) => {
                (self.loss, self.state) = (state.loss, Some(state));
                self.needs_restored = false;
            }
        }
    }

    /// The operator repairs the directory and deletes a later commit offset.
    pub(crate) fn forget_commit_after(&mut self, end: Offset) {
        if self.commit <= end {
            return;
        }
        self.free_space();
        let _mounted = self.memory.mount();
        drop(self.open(&self.memory, true));
        self.memory.revive();
        self.memory.remove_all(&partition().join("kraftd-commit"));
        self.commit = Offset::ZERO;
    }
}

/// The newest voter set of a recovered log.
pub(crate) fn voters(recovered: &Recovered) -> Option<Vec<VoterNode>> {
    let mut newest_first = recovered.control.iter().rev();
    newest_first.find_map(|(_, record)| match record {
        ControlRecord::Voters(nodes) => Some(nodes.clone()),
        _ => None,
    })
}

/// The end of a recovered log.
pub(crate) fn last(recovered: &Recovered) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: recovered.log_end,
        epoch: recovered.epochs.last().map(|it| it.0).unwrap_or_default(),
    }
}
