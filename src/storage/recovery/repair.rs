//! Sets damaged files aside, so that the node can fetch their records from the leader.
//!
//! The directory keeps the newest valid snapshot and the valid batches that directly follow it. The
//! loss is recorded durably before anything else changes, so a crash during the repair never makes
//! the remaining log look complete.

use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use kraftd_core::raft::Loss;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use super::log::TAIL_CHECK;
use super::{RecoveryPlan, aside};
use crate::fault::{IoContext as _, Result};
use crate::formats::commit_file::COMMIT_FILE;
use crate::formats::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use crate::formats::vote_file::VoteFile;
use crate::formats::voters_file::{self, VOTERS_FILE};
use crate::fs::{self, File};
use crate::log::segment::log_path;
use crate::reader::Item;
use crate::snapshot;

/// The most bytes of batches that a repair keeps. They become one segment, whose positions must fit
/// into 31 bits.
const KEPT_BYTES_MAX: usize = 1 << 30;

impl RecoveryPlan {
    /// Records the loss, moves the damaged files to `damaged-N`, and keeps the valid start of the
    /// log. The plan is outdated afterwards, so the caller must examine the directory again.
    pub(super) fn repair(&self) -> Result<()> {
        let dir = &self.source.dir;
        self.make_durable()?;
        let (epoch, end) = self.log_end_before_damage();
        self.record_loss(Loss::Records(epoch, end))?;

        let kept_snapshot = self.valid_snapshot()?.unwrap_or(OffsetAndEpoch::BOOTSTRAP);
        // The name ends with `.deleted`, so if the process crashes here, the next start deletes the
        // file.
        let kept_batches_path =
            log_path(dir, kept_snapshot.offset).with_extension("repair.deleted");
        let end = self.copy_valid_batches(kept_snapshot, &kept_batches_path)?;

        let files = self.damaged_files(kept_snapshot);
        let repair_number = aside::first_unused_number(dir);
        let aside_dir = aside::path(dir, repair_number);
        if !files.is_empty() {
            aside::link_or_copy_into(&aside_dir, &files)?;
            tracing::warn!(
                "Moved the damaged log to {}; delete it when you no longer need it. The metadata \
                 below offset {end} is intact",
                aside_dir.display()
            );
        }
        aside::replace_with(dir, repair_number, &kept_batches_path, kept_snapshot.offset)
    }

    /// Records a loss durably in `kraftd-vote`. The known voters are saved first, because the log
    /// that names them is about to be moved away.
    pub(super) fn record_loss(&self, loss: Loss) -> Result<()> {
        voters_file::write(&self.path(VOTERS_FILE), &self.known_voters())?;
        let mut state = self.vote.state.clone();
        state.loss = Some(loss.after(state.loss));
        VoteFile::create(&self.source.dir, &state).map(drop)
    }

    /// The highest epoch and end offset that the log can have had before it was damaged.
    fn log_end_before_damage(&self) -> (Epoch, Offset) {
        let log = &self.log;
        let has_intact_tail = self
            .findings
            .iter()
            .all(|finding| finding.check != TAIL_CHECK)
            && self.restart_at.is_none()
            && self
                .source
                .checkpoints
                .iter()
                .all(|file| file.offset() <= log.end);

        // The checksum of a batch does not cover its offset and epoch. Trust the last batch's
        // values only if they are consistent with a valid batch directly before it.
        let is_end_confirmed = has_intact_tail && log.consecutive_valid_batches >= 2;
        if let Some(epoch) = log.last_epoch()
            && is_end_confirmed
        {
            return (epoch, log.end);
        }
        (self.vote.state.epoch, Loss::END_UNKNOWN)
    }

    fn has_repairable_finding(&self, path: &Path) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|finding| finding.path == path && finding.is_repairable)
    }

    /// The newest snapshot that is intact and consistent with the log.
    pub(super) fn valid_snapshot(&self) -> Result<Option<OffsetAndEpoch>> {
        for file in self.source.checkpoints.iter().rev() {
            if let Some(id) = file.id().filter(|id| self.snapshots.contains(id))
                && !self.has_repairable_finding(&file.path)
                && snapshot::summarize(file)?.is_ok()
            {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Copies the valid batches that follow `snapshot` to the file `target`, up to the first
    /// damage, and returns the end offset of the copy. A control batch can begin a new epoch, and
    /// the checksum does not cover the epoch. So a control batch is copied only if a later data
    /// batch confirms its epoch.
    fn copy_valid_batches(&self, snapshot: OffsetAndEpoch, target: &Path) -> Result<Offset> {
        let file = File::create(target).context("create", target)?;
        let mut writer = BufWriter::new(file);
        let mut scanned_end = snapshot;
        let mut copied_end = snapshot.offset;
        let mut bytes = 0;
        let mut unconfirmed_batches: Vec<Batch> = Vec::new();

        for item in self.source.walk_log() {
            let (segment, Item::Batch { position, batch }) = item? else {
                continue;
            };
            let mut damage_findings = self.findings.iter().filter(|finding| finding.is_repairable);
            let has_valid_epoch = batch.epoch() == scanned_end.epoch
                || batch.is_control() && batch.epoch() > scanned_end.epoch;
            let continues_copy = batch.base_offset() == scanned_end.offset
                && has_valid_epoch
                && !damage_findings.any(|finding| {
                    finding.path == segment.path && finding.position == Some(position)
                });

            // Skip everything up to the first batch after the snapshot. After that, the first batch
            // that does not continue the copy ends it.
            if !continues_copy && scanned_end == snapshot {
                continue;
            }
            bytes += batch.size();
            if !continues_copy || bytes > KEPT_BYTES_MAX {
                break;
            }

            scanned_end.offset = batch.end_offset();
            scanned_end.epoch = batch.epoch();
            let is_control = batch.is_control();
            unconfirmed_batches.push(batch);
            if !is_control {
                for batch in unconfirmed_batches.drain(..) {
                    writer.write_all(batch.bytes()).context("write", target)?;
                }
                copied_end = scanned_end.offset;
            }
        }

        writer.flush().context("write", target)?;
        writer.get_ref().sync_all().context("sync", target)?;
        Ok(copied_end)
    }

    /// The files that a repair moves aside: all segments with their indexes and producer snapshots,
    /// `kraftd-commit`, `leader-epoch-checkpoint`, and every snapshot except an intact
    /// `kept_snapshot`.
    pub(super) fn damaged_files(&self, kept_snapshot: OffsetAndEpoch) -> Vec<PathBuf> {
        let source = &self.source;
        let snapshots = source.checkpoints.iter();
        let snapshots = snapshots.filter(|file| {
            file.id() != Some(kept_snapshot) || self.has_repairable_finding(&file.path)
        });
        let files = snapshots.chain(source.segments.iter().rev());
        let files = files.map(|file| file.path.clone());
        files
            .chain(source.listing.companion_files.iter().cloned())
            .chain([COMMIT_FILE, EPOCH_CHECKPOINT_FILE].map(|name| self.path(name)))
            .filter(|path| fs::exists(path))
            .collect()
    }
}
