//! A simulated disk with the guarantees of `kraftd::storage`, and no others.
//!
//! **Fault model.** Writes reach the disk in order; waiting appends are synced together; a
//! completed write survives. A crash may happen at any time and
//!
//! * loses the newest writes without a completion, but perhaps not all of them;
//! * keeps some whole batches of the first lost append; recovery truncates the rest;
//! * leaves the old or the new `quorum-state`, because it is replaced by a rename;
//! * may lose the newest stored high watermarks;
//! * may interrupt a move of the log start: some old segments and snapshots are left, and the next
//!   start begins at the first segment, usually before the requested start;
//! * may leave a leader's snapshot beside the old log; the next start adopts it;
//! * loses incomplete snapshots.
//!
//! Completed writes are lost only by the damages in `damage.rs`.

mod crash;
mod damage;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kraftd::raft::{Boot, ControlRecord, QuorumState, VoterNode, Write};
use kraftd::types::{Epoch, Offset, OffsetAndEpoch, Token};

use crate::codec::{self, Batch, Content};
use crate::journal::Journal;

#[derive(Clone, Debug)]
struct Queued {
    token: Token,
    change: Change,
}

#[derive(Clone, Debug)]
enum Change {
    Append(Vec<std::sync::Arc<Batch>>),
    Truncate(Offset),
    MoveStart(OffsetAndEpoch),
    Restart(OffsetAndEpoch),
    QuorumState(QuorumState),
}

/// A durable snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub bytes: Bytes,
    /// The hash of the log up to its end.
    pub chain: u64,
}

/// The disk of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// The durable log.
    durable: Journal,
    /// The log as reads see it, with writes that are not durable.
    view: Journal,
    quorum_state: Option<QuorumState>,
    commit: Option<OffsetAndEpoch>,
    commit_submitted: Option<OffsetAndEpoch>,
    /// The log start of the running process.
    pub start: Offset,
    /// The start of the first segment: the log start of the next process.
    floor: Offset,
    pub snapshots: BTreeMap<OffsetAndEpoch, Snapshot>,
    pub bootstrap: Option<Vec<VoterNode>>,
    /// An incomplete snapshot.
    pub partial: Option<(OffsetAndEpoch, Vec<u8>)>,
    queue: VecDeque<Queued>,
    /// The number of queued writes that are being synced.
    busy: usize,
}

/// The visible effect of a write.
pub(crate) enum Visible {
    /// Batches with the hash of the log up to their ends.
    Appended(Vec<(std::sync::Arc<Batch>, u64)>),
    Truncated(Offset),
    /// A snapshot replaced the log.
    Restarted,
    Other,
}

impl Disk {
    pub(crate) fn view(&self) -> &Journal {
        &self.view
    }

    pub(crate) fn durable(&self) -> &Journal {
        &self.durable
    }

    pub(crate) fn durable_state(&self) -> Option<&QuorumState> {
        self.quorum_state.as_ref()
    }

    /// Queues a write and returns its visible effect.
    pub(crate) fn submit(&mut self, token: Token, write: Write) -> Visible {
        let (change, visible) = match write {
            Write::QuorumState(state) => (Change::QuorumState(state), Visible::Other),
            Write::Append {
                first,
                end,
                batches,
                ..
            } => {
                let found = codec::batches(&batches).expect("an append holds whole batches");
                let at = found.first().map(|batch| batch.first);
                assert_eq!(at, Some(first), "an append at the wrong offset");
                self.append(found, end)
            }
            Write::AppendControl {
                first,
                epoch,
                records,
                ..
            } => {
                let batch = Batch::new(first, epoch, Content::Control(records));
                let end = batch.end;
                self.append(vec![batch], end)
            }
            Write::Truncate { end } => {
                assert!(
                    end >= self.start,
                    "a truncation to {end} before the log's start"
                );
                self.view.truncate(end);
                (Change::Truncate(end), Visible::Truncated(end))
            }
            Write::MoveStart { to } => {
                assert!(self.snapshots.contains_key(&to), "{to:?} is no snapshot");
                assert!(to.offset >= self.start, "the start moves back to {to:?}");
                self.start = to.offset;
                (Change::MoveStart(to), Visible::Other)
            }
            Write::Restart { at } => {
                let chain = self.snapshots[&at].chain;
                self.view = Journal::new(at, chain);
                self.start = at.offset;
                (Change::Restart(at), Visible::Restarted)
            }
        };
        self.queue.push_back(Queued { token, change });
        visible
    }

    fn append(&mut self, found: Vec<std::sync::Arc<Batch>>, end: Offset) -> (Change, Visible) {
        let with = |batch: &std::sync::Arc<Batch>| {
            let chain = self.view.push(batch.clone());
            (batch.clone(), chain)
        };
        let appended = found.iter().map(with).collect();
        assert_eq!(end, self.view.end(), "an append with a wrong length");
        (Change::Append(found), Visible::Appended(appended))
    }

    /// Stores a high watermark with the next sync.
    pub(crate) fn submit_commit(&mut self, end: Offset) {
        let epoch = self.view.epoch_below(end);
        self.commit_submitted = epoch.map(|epoch| OffsetAndEpoch { offset: end, epoch });
        if self.queue.is_empty() {
            self.store_commit();
        }
    }

    fn store_commit(&mut self) {
        let end = self.durable.end();
        let stored = |commit: &OffsetAndEpoch| {
            // It never decreases.
            commit.offset <= end
                && self
                    .commit
                    .is_none_or(|known| known.offset <= commit.offset)
        };
        self.commit = self.commit_submitted.filter(stored).or(self.commit);
    }

    /// Starts the next sync if the disk is idle: all waiting appends, or one other write. Returns
    /// whether there is one.
    pub(crate) fn begin(&mut self) -> bool {
        if self.busy > 0 || self.queue.is_empty() {
            return false;
        }
        let appends = self
            .queue
            .iter()
            .take_while(|queued| matches!(queued.change, Change::Append(_)))
            .count();
        self.busy = appends.max(1);
        true
    }

    /// Completes the sync.
    pub(crate) fn finish(&mut self) -> Vec<Token> {
        let done: Vec<Queued> = self.queue.drain(..std::mem::take(&mut self.busy)).collect();
        let tokens = done.iter().map(|queued| queued.token).collect();
        for queued in done {
            self.persist(queued.change);
        }
        tokens
    }

    fn persist(&mut self, change: Change) {
        match change {
            Change::QuorumState(state) => self.quorum_state = Some(state),
            Change::MoveStart(to) => {
                self.floor = self.segment_of(to.offset);
                self.durable.drop_below(self.floor);
                self.snapshots.retain(|id, _| *id >= to);
            }
            Change::Restart(at) => {
                self.durable = Journal::new(at, self.snapshots[&at].chain);
                self.floor = at.offset;
                self.snapshots.retain(|id, _| *id >= at);
            }
            Change::Truncate(end) => self.durable.truncate(end),
            Change::Append(batches) => batches.into_iter().for_each(|batch| {
                self.durable.push(batch);
            }),
        }
        self.store_commit();
    }

    /// The start of the segment with the record `offset`.
    fn segment_of(&self, offset: Offset) -> Offset {
        let mut base = self.durable.base();
        for batch in self.durable.batches().take_while(|it| it.first < offset) {
            if batch.first.0 / SEGMENT_RECORDS != base.0 / SEGMENT_RECORDS {
                base = batch.first;
            }
        }
        base
    }

    /// The newest snapshot.
    pub(crate) fn newest(&self) -> Option<(OffsetAndEpoch, &Snapshot)> {
        self.snapshots.last_key_value().map(|(id, it)| (*id, it))
    }

    /// The recovered state, after [`Self::recover`].
    pub(crate) fn boot(&self) -> Boot {
        let (base, mut control) = match (self.newest(), &self.bootstrap) {
            (Some((id, snapshot)), _) => {
                let at = id.offset.prev();
                let (records, _) =
                    codec::open_snapshot(&snapshot.bytes).expect("durable snapshots are valid");
                let at = records.into_iter().map(|record| (at, record)).collect();
                (id.offset, at)
            }
            (None, Some(voters)) => {
                let version = (Offset(-1), ControlRecord::KraftVersion(1));
                let voters = (Offset(-1), ControlRecord::Voters(voters.clone()));
                (Offset::ZERO, vec![version, voters])
            }
            (None, None) => (Offset::ZERO, Vec::new()),
        };
        let mut epochs: Vec<(Epoch, Offset)> = Vec::new();
        for batch in self.durable.batches() {
            let known = epochs
                .last()
                .is_some_and(|(epoch, _)| *epoch == batch.epoch);
            if !known {
                epochs.push((batch.epoch, batch.first));
            }
            let later = batch.control().into_iter().filter(|(at, _)| *at >= base);
            control.extend(later);
        }
        Boot {
            quorum_state: self.quorum_state.clone(),
            log_start: self.start,
            log_end: self.durable.end(),
            epochs,
            snapshots: self.snapshots.keys().copied().collect(),
            control,
            commit: self.commit,
            recovery: None,
        }
    }
}

/// The size of a segment in records.
const SEGMENT_RECORDS: i64 = 16;
