//! What a directory contains: according to the completed commands, or to a start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kraftd_core::disk::{Command, Completion};
use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::records::batch::Batch;
use kraftd_core::types::conflict::Choice;
use kraftd_core::types::{Epoch, Instant, NodeId, Offset, OffsetAndEpoch, Timestamp, Token, Uuid};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::directory::{DirectoryOptions, OpenedDirectories, PARTITION_DIR, open_store};
use kraftd_storage::format::FirstSnapshot;
use kraftd_storage::store::{Job, Store};
use kraftd_storage::{MetaProperties, RepairOptions, StorageFault, format, snapshot};

/// `format` creates both of these directories.
pub(super) const ROOT: &str = "/volume/log";
pub(super) const SEGMENT_BYTES: u64 = 3000;

pub(super) fn partition() -> PathBuf {
    Path::new(ROOT).join(PARTITION_DIR)
}

pub(super) fn format(memory: &Memory) -> Result<(), StorageFault> {
    let _mounted = memory.mount();
    let identity = MetaProperties::new("cluster".to_owned(), NodeId(1), Uuid::from_u128(700));
    let snapshot = FirstSnapshot {
        time: Timestamp(0),
        control_records: &[],
        records: &[],
    };
    format::write(Path::new(ROOT), &identity, Some(snapshot))
}

/// Starts a voter of a larger quorum, which repairs damage.
pub(super) fn open(memory: &Memory) -> Result<OpenedDirectories<Store>, StorageFault> {
    open_with(memory, None)
}

pub(super) fn open_with(
    memory: &Memory,
    keep_history: Option<Choice>,
) -> Result<OpenedDirectories<Store>, StorageFault> {
    let _mounted = memory.mount();
    open_store(&DirectoryOptions {
        node_id: NodeId(1),
        log_dirs: Vec::new(),
        metadata_log_dir: ROOT.into(),
        config_file: None,
        segment_bytes: SEGMENT_BYTES,
        segment_ms: i64::MAX,
        snapshot_delete_delay_ms: 10,
        repair: RepairOptions {
            has_peers: true,
            definitely_has_peers: true,
            accept_lost_log: false,
            keep_history,
        },
    })
}

/// The content of a directory.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) start: Offset,
    pub(super) batches: Vec<Batch>,
    /// Without the snapshot 0-0.
    pub(super) snapshots: BTreeMap<OffsetAndEpoch, Bytes>,
    pub(super) vote: QuorumState,
    pub(super) commit: Offset,
    /// The commit offset that must survive.
    pub(super) synced_commit: Offset,
}

impl State {
    pub(super) fn formatted() -> Self {
        let mut state = Self::default();
        state.vote.loss = Some(Loss::Empty);
        state
    }

    /// What a start reports, with the log as reads return it.
    pub(super) fn read(
        memory: &Memory,
        opened: &mut OpenedDirectories<Store>,
    ) -> Result<Self, String> {
        let found = &opened.recovered;
        let commit = found.commit.unwrap_or_default().offset;
        let file = |id| memory.content(&snapshot::path(&partition(), id));
        let snapshots = found.snapshots.iter();
        let snapshots = snapshots.map(|id| (*id, file(*id).unwrap_or_default().into()));
        let mut state = Self {
            start: found.log_start,
            batches: Vec::new(),
            snapshots: snapshots.collect(),
            vote: found.quorum_state.clone().unwrap_or_default(),
            commit,
            synced_commit: commit,
        };
        while state.end() < found.log_end {
            let mut bytes = read(&mut opened.disk, state.end())?;
            while let Ok(Some(batch)) = Batch::take_from(&mut bytes) {
                state.batches.push(batch);
            }
        }
        match state.end() == found.log_end {
            true => Ok(state),
            false => Err("reads return more than the start reported".to_owned()),
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.batches.last().map_or(self.start, Batch::end_offset)
    }

    /// The end of the newest snapshot.
    pub(super) fn base(&self) -> OffsetAndEpoch {
        let newest = self.snapshots.keys().next_back();
        newest.copied().unwrap_or_default()
    }

    pub(super) fn last_epoch(&self) -> Epoch {
        let last = self.batches.last();
        last.map_or_else(|| self.base().epoch, Batch::epoch)
    }

    /// A fetched snapshot that waits to replace the log.
    pub(super) fn ahead(&self) -> Option<OffsetAndEpoch> {
        Some(self.base()).filter(|id| id.epoch > self.last_epoch() || id.offset > self.end())
    }

    /// The state after a start, which replaces the log with such a snapshot.
    pub(super) fn started(&self) -> Self {
        let mut state = self.clone();
        if let Some(id) = self.ahead() {
            state.start = id.offset;
            state.batches.clear();
            state.snapshots.retain(|other, _| *other == id);
        }
        state
    }

    /// Whether `other` has all batches of this log.
    pub(super) fn is_part_of(&self, other: &Self) -> bool {
        let same = other.batches.iter();
        let same = same.skip_while(|it| it.base_offset() < self.start);
        let own = self.batches.iter().map(Batch::bytes);
        own.eq(same.map(Batch::bytes).take(self.batches.len())) && self.end() <= other.end()
    }

    pub(super) fn has_vote_of(&self, other: &Self) -> bool {
        let fields = |it: &QuorumState| (it.epoch, it.leader, it.voted);
        fields(&self.vote) == fields(&other.vote)
    }

    pub(super) fn summary(&self) -> String {
        let (vote, ids) = (&self.vote, self.snapshots.keys());
        format!(
            "log {}..{}, snapshots [{}], commit {}..={}, \
             epoch {}, leader {:?}, vote {:?}, loss {:?}",
            self.start,
            self.end(),
            Vec::from_iter(ids.map(ToString::to_string)).join(" "),
            self.synced_commit,
            self.commit,
            vote.epoch,
            vote.leader.map(|id| id.0),
            vote.voted.map(|key| key.id.0),
            vote.loss
        )
    }
}

fn read(store: &mut Store, from: Offset) -> Result<Bytes, String> {
    let read = Command::Read {
        token: Token(0),
        from,
        until: Offset(i64::MAX),
        max_bytes: usize::MAX,
    };
    let mut result = None;
    let run = &mut |job: Job| result = job.run();
    let executed = store.execute(Instant(0), read, &mut || None, &mut drop, run);
    match (executed, result) {
        (Ok(_), Some(Completion::Read { batches, .. })) if !batches.is_empty() => Ok(batches),
        other => Err(format!("the log cannot be read: at {from}: {other:?}")),
    }
}
