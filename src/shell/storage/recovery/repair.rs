//! Sets damaged files aside, so that the node can fetch their records from the leader.
//!
//! The directory keeps the newest valid snapshot and the valid batches that directly follow it. The
//! loss is durable before anything else changes, so a crash in between never makes the rest look
//! complete.

use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use kraftd_core::raft::Loss;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use super::log::TAIL;
use super::{Plan, aside};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::formats::commit_file::COMMIT_FILE;
use crate::storage::formats::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use crate::storage::formats::vote_file::VoteFile;
use crate::storage::formats::voters_file::{self, VOTERS_FILE};
use crate::storage::fs::{self, File};
use crate::storage::log::segment::log_path;
use crate::storage::reader::Item;
use crate::storage::snapshot;

/// The kept batches become one segment, whose positions must fit into 31 bits.
const KEPT_BYTES_MAX: usize = 1 << 30;

impl Plan {
    /// Afterwards the directory has to be examined again.
    pub(super) fn repair(&self) -> Result<()> {
        let dir = &self.source.dir;
        self.make_durable()?;
        let (epoch, end) = self.former_end();
        self.record_loss(Loss::Records(epoch, end))?;

        let base = self.valid_snapshot()?.unwrap_or(OffsetAndEpoch::BOOTSTRAP);
        // A start deletes a file with this name.
        let temporary = log_path(dir, base.offset).with_extension("repair.deleted");
        let end = self.copy_valid_batches(base, &temporary)?;
        let files = self.damaged_files(base);
        let number = aside::free_number(dir);
        let kept = aside::path(dir, number);
        if !files.is_empty() {
            aside::keep_in(&kept, &files)?;
            tracing::warn!(
                "Moved the damaged log to {}; delete it when you no longer need it. The metadata \
                 below offset {end} is intact",
                kept.display()
            );
        }
        aside::replace_with(dir, number, &temporary, base.offset)
    }

    pub(super) fn record_loss(&self, loss: Loss) -> Result<()> {
        voters_file::write(&self.path(VOTERS_FILE), &self.known_voters())?;
        let mut state = self.vote.state.clone();
        state.loss = Some(loss.after(state.loss));
        VoteFile::create(&self.source.dir, &state).map(drop)
    }

    /// The latest position at which the intact log can have ended.
    fn former_end(&self) -> (Epoch, Offset) {
        let log = &self.log;
        let has_tail = self.findings.iter().all(|it| it.check != TAIL)
            && self.restart_at.is_none()
            && self
                .source
                .checkpoints
                .iter()
                .all(|it| it.offset() <= log.end);
        // No checksum covers offset and epoch of a batch, but a second batch confirms them.
        match log
            .last_epoch()
            .filter(|_| has_tail && log.valid_in_row >= 2)
        {
            Some(epoch) => (epoch, log.end),
            None => (self.vote.state.epoch, Loss::END_UNKNOWN),
        }
    }

    fn is_reported(&self, path: &Path) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|it| it.path == path && it.is_repairable)
    }

    /// The newest snapshot that is intact and contradicts nothing.
    pub(super) fn valid_snapshot(&self) -> Result<Option<OffsetAndEpoch>> {
        for file in self.source.checkpoints.iter().rev() {
            if let Some(id) = file.id().filter(|id| self.snapshots.contains(id))
                && !self.is_reported(&file.path)
                && snapshot::summarize(file)?.is_ok()
            {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Copies the batches from the end of `base` up to the first damage, and returns their end. A
    /// control batch can begin a new epoch, so it needs a later batch that confirms the epoch.
    fn copy_valid_batches(&self, base: OffsetAndEpoch, to: &Path) -> Result<Offset> {
        let file = File::create(to).context("create", to)?;
        let mut writer = BufWriter::new(file);
        let (mut tip, mut end, mut bytes) = (base, base.offset, 0);
        let mut unconfirmed: Vec<Batch> = Vec::new();
        for item in self.source.walk_log() {
            let (segment, Item::Batch { position, batch }) = item? else {
                continue;
            };
            let mut findings = self.findings.iter().filter(|it| it.is_repairable);
            let is_next = batch.base_offset() == tip.offset
                && (batch.epoch() == tip.epoch || batch.is_control() && batch.epoch() > tip.epoch)
                && !findings.any(|it| it.path == segment.path && it.position == Some(position));
            if !is_next && tip == base {
                continue;
            }
            bytes += batch.size();
            if !is_next || bytes > KEPT_BYTES_MAX {
                break;
            }
            (tip.offset, tip.epoch) = (batch.end_offset(), batch.epoch());
            let is_control = batch.is_control();
            unconfirmed.push(batch);
            if !is_control {
                for batch in unconfirmed.drain(..) {
                    writer.write_all(batch.bytes()).context("write", to)?;
                }
                end = tip.offset;
            }
        }
        writer.flush().context("write", to)?;
        writer.get_ref().sync_all().context("sync", to)?;
        Ok(end)
    }

    /// The log with the files that describe it, and the snapshots that cannot be used.
    pub(super) fn damaged_files(&self, base: OffsetAndEpoch) -> Vec<PathBuf> {
        let source = &self.source;
        let snapshots = source.checkpoints.iter();
        let snapshots = snapshots.filter(|it| it.id() != Some(base) || self.is_reported(&it.path));
        let files = snapshots.chain(source.segments.iter().rev());
        let files = files.map(|file| file.path.clone());
        files
            .chain(source.listing.beside_logs.iter().cloned())
            .chain([COMMIT_FILE, EPOCH_CHECKPOINT_FILE].map(|name| self.path(name)))
            .filter(|path| fs::exists(path))
            .collect()
    }
}
