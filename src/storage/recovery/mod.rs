//! Recovery of the metadata partition's directory when the node starts.
//!
//! `examine` reads everything and changes nothing. It returns a `RecoveryPlan` with all findings. A
//! start refuses the directory if a finding says so (`RecoveryPlan::accept`). Otherwise it carries
//! out the plan (`RecoveryPlan::apply`): it deletes leftover files, truncates a torn tail (a last
//! write that a crash interrupted), or restarts the log at a snapshot. Damaged files whose records
//! other voters can replace are first moved to a subdirectory (`repair`). `fsck` prints the
//! findings.
//!
//! The modules `log` and `snapshots` check the content of the segments and snapshots. These rules
//! also apply:
//! - The log must reach every offset that is known to have been durable: the commit offset in
//!   `kraftd-commit`, the end of a snapshot, and the log end that a clean stop or a start recorded.
//! - The voter set in a damaged log does not decide whether there are other voters (`peers`).
//! - A lost vote is no reason to refuse the directory: Raft recovers from that loss (`vote`).
//! - A snapshot ahead of the log replaces it only if a leader can have sent it (`snapshot_ahead`).
//!
//! Known limits:
//!
//! * Damage at the very end of the log looks like a write that a crash interrupted. So does a
//!   sector of zeros in kraftd's last write. kraftd then truncates the log without a recovery,
//!   unless it knows that the records were complete: from `kraftd-commit`, a snapshot, a clean stop
//!   or an earlier start. After a power cut, `kraftd-commit` can be a second old.
//! * In a log that Java wrote, an unreadable end may have held the records that added the other
//!   voters. So kraftd treats that end as damage if the rest of the log names this node as the only
//!   voter, but the node knows of other controllers. A node that really is the only voter then
//!   needs `--accept-lost-log`. `fsck` does not read the configuration, so it may still report
//!   `torn`.

mod apply;
mod aside;
mod choice;
pub(super) mod finding;
pub(crate) mod log;
mod peers;
pub mod presence;
pub mod recorded_loss;
mod repair;
pub(super) mod snapshot_ahead;
pub(crate) mod snapshots;
#[cfg(test)]
mod tests;
mod vote;
mod waiver;

use std::path::{Path, PathBuf};

use kraftd_core::raft::{ControlRecord, LossSeverity, VoterNode};
use kraftd_core::types::conflict::Choice;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch};
use tracing::warn;

use self::finding::{Finding, Severity, content_or_finding};
use self::log::{ScannedLog, TAIL_CHECK};
use self::snapshot_ahead::is_snapshot_ahead;
use self::snapshots::{SnapshotSelection, check_bootstrap};
use self::vote::StoredVote;
use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::formats::commit_file::{self, COMMIT_FILE, CommitMark};
use super::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use super::formats::held_file::HELD_FILE;
use super::formats::meta_properties::META_PROPERTIES_FILE;
use super::formats::origin_file::LogOrigin;
use super::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use super::formats::quorum_state::QUORUM_STATE_FILE;
use super::formats::vote_file::VOTE_FILE;
use super::formats::voters_file::{self, VOTERS_FILE};
use super::fs::{self, File, atomic};
use super::listing::checkpoint_name;
use super::log::segment::log_path;
use super::reader::Source;
use super::snapshot::Summary;
use super::snapshot::bootstrap::BOOTSTRAP_FILE;

/// The config for opening the directory of the metadata partition.
#[derive(Clone, Debug)]
pub struct OpenOptions {
    /// The directory `__cluster_metadata-0`. It is created if it does not exist.
    pub dir: PathBuf,
    pub node_id: Option<NodeId>,
    /// The cluster id from `meta.properties`, which is compared with the one in `kraftd-commit`.
    pub cluster_id: String,
    pub segment_bytes: u64,
    pub segment_ms: i64,
    /// `internal.metadata.delete.delay.millis`: how long an obsolete snapshot stays on disk after
    /// it was renamed to `*.deleted`.
    pub snapshot_delete_delay_ms: u64,
    pub repair: RepairOptions,
}

/// The facts and flags that decide whether a start moves damaged files aside, instead of refusing
/// the directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct RepairOptions {
    /// Whether the config names other controllers. The voter set on disk may name some, too.
    pub has_peers: bool,
    /// Whether the config names a controller that is definitely another node, and cannot just be
    /// another address of this node.
    pub definitely_has_peers: bool,
    /// `--accept-lost-log`: the operator accepts that damaged records are lost.
    pub accept_lost_log: bool,
    /// `--keep-history`: which of two conflicting metadata logs the operator wants to keep.
    pub keep_history: Option<Choice>,
}

impl OpenOptions {
    /// Plans the recovery of a start, after a repair if one is needed. `is_metadata_missing` says
    /// that the node was formatted, but has neither a log nor a checkpoint.
    pub(crate) fn plan(&self, is_metadata_missing: bool) -> Result<RecoveryPlan> {
        let examine_options = ExamineOptions {
            node_id: self.node_id,
            cluster_id: Some(&self.cluster_id),
            repair: self.repair,
            ..ExamineOptions::default()
        };

        // A crash may have interrupted the repair of an earlier start.
        aside::finish_replacement(&self.dir)?;
        let mut plan = examine(&self.dir, examine_options)?;
        if let Some(choice) = self.repair.keep_history
            && plan.apply_history_choice(choice)?
        {
            plan = examine(&self.dir, examine_options)?;
        }

        // Repair only if that removes every reason to refuse the directory. Otherwise leave the
        // files as they are, and let `accept` report the refusal, if there is one.
        let findings = plan.findings.iter();
        let refusals = Vec::from_iter(findings.filter(|finding| finding.refusal.is_some()));
        let needs_repair = !refusals.is_empty() || is_metadata_missing;
        let is_repairable = refusals.iter().all(|finding| finding.is_repairable);
        if !needs_repair || !is_repairable || !self.may_repair(&plan)? {
            return plan.accept(self.repair);
        }

        if refusals.is_empty() {
            warn!("{} is missing or empty", self.dir.display());
        }
        for warning in plan.warnings_before_repair(self.repair) {
            warn!("{warning}");
        }
        plan.repair()?;
        examine(&self.dir, examine_options)?.accept(self.repair)
    }

    /// Whether this start may drop damaged records. It may if other controllers can send them
    /// again, or if the operator accepts the loss.
    fn may_repair(&self, plan: &RecoveryPlan) -> Result<bool> {
        if plan.has_peers(self.repair) {
            return Ok(true);
        }
        if !self.repair.accept_lost_log {
            return Ok(false);
        }

        // No other node can send the metadata, so this node must still have a snapshot or the start
        // of the log to continue from.
        let has_log_from_zero = plan.log.start == Offset::ZERO && plan.log.batch_count > 0;
        if has_log_from_zero || plan.has_bootstrap || plan.valid_snapshot()?.is_some() {
            return Ok(true);
        }
        let message = format!(
            "{} has neither an intact checkpoint nor the start of the log, so --accept-lost-log \
             has no metadata to continue with: restore the directory from a backup.",
            self.dir.display()
        );
        Err(StorageFault::new(FaultKind::Missing, &self.dir, message))
    }
}

/// The inputs of [`examine`] that do not come from the files of the directory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExamineOptions<'a> {
    pub(crate) node_id: Option<NodeId>,
    pub(crate) cluster_id: Option<&'a str>,
    /// Whether another process may be writing to the directory. False at a start, which holds the
    /// lock.
    pub(crate) is_in_use: bool,
    /// Whether to read all snapshots, instead of only those from the newest down to the first valid
    /// one.
    pub(crate) read_all_snapshots: bool,
    pub(crate) repair: RepairOptions,
}

/// What [`examine`] found in the directory, and what a start has to change there.
#[derive(Debug)]
pub(crate) struct RecoveryPlan {
    pub(crate) source: Source,
    pub(crate) log: ScannedLog,
    pub(crate) findings: Vec<Finding>,
    /// The content of `kraftd-commit`, if the file exists and is valid.
    pub(crate) commit_mark: Option<CommitMark>,
    /// The content of `leader-epoch-checkpoint`.
    pub(crate) epochs: Option<Vec<(Epoch, Offset)>>,
    pub(crate) vote: StoredVote,
    /// The snapshot that is ahead of the log, if any. The start drops the log and begins a new one
    /// at this snapshot's end.
    pub(crate) restart_at: Option<OffsetAndEpoch>,
    /// Files that the start deletes, such as temporary files and obsolete snapshots.
    pub(crate) leftovers: Vec<PathBuf>,
    /// Snapshots that are damaged or belong to another log.
    pub(crate) rejected_snapshots: Vec<OffsetAndEpoch>,
    /// The snapshots that the start keeps, in ascending order, without the bootstrap snapshot.
    snapshots: Vec<OffsetAndEpoch>,
    /// Whether the start keeps a bootstrap snapshot, the checkpoint with offset 0 and epoch 0.
    has_bootstrap: bool,
    /// The last offset that the newest snapshot covers, and that snapshot's control records.
    snapshot_control: Option<(Offset, Vec<ControlRecord>)>,
    has_partition_metadata: bool,
    node_id: Option<NodeId>,
    /// The voters that an earlier repair saved in `kraftd-voters`. The file is read only until the
    /// node has recovered the records that it lost.
    former_voters: Vec<VoterNode>,
    /// The content of `kraftd-origin`. The file is read only while the log has no records.
    origin: Option<LogOrigin>,
}

/// Reads the directory and plans its recovery.
pub(crate) fn examine(dir: &Path, examine_options: ExamineOptions<'_>) -> Result<RecoveryPlan> {
    // Another process may be writing. These two files lag behind the log, so they are read first:
    // otherwise they could name records that the log did not have when it was read.
    let commit_mark = commit_file::read(&dir.join(COMMIT_FILE));
    let epochs = epoch_checkpoint::read(&dir.join(EPOCH_CHECKPOINT_FILE));
    let source = Source::open_partition(dir)?;
    let mut log = ScannedLog::read(&source, examine_options.is_in_use)?;

    let mut findings = Vec::new();
    let has_partition_metadata = check_files(&source, &mut findings)?;

    // A repair replaces `kraftd-commit` and `leader-epoch-checkpoint` too, so damage in their
    // content is repairable.
    let first_new_finding = findings.len();
    let commit_mark = content_or_finding(&mut findings, "commit-mark", commit_mark)?.flatten();
    let epochs = content_or_finding(&mut findings, "epochs", epochs)?.flatten();
    for finding in &mut findings[first_new_finding..] {
        finding.is_repairable =
            finding.refusal == Some(FaultKind::Damaged) && fs::is_file(&finding.path);
    }

    let mut vote_findings = Vec::new();
    let mut plan = RecoveryPlan {
        commit_mark,
        epochs,
        // Read the vote after the log. A running node stores a new epoch before it appends records
        // of that epoch, so in this order the vote never looks older than the log.
        vote: StoredVote::read(&source, &log, &mut vote_findings)?,
        has_partition_metadata,
        node_id: examine_options.node_id,
        former_voters: Vec::new(),
        origin: None,
        restart_at: None,
        leftovers: source.listing.leftovers.clone(),
        rejected_snapshots: Vec::new(),
        snapshots: Vec::new(),
        has_bootstrap: false,
        snapshot_control: None,
        source,
        findings,
        log: ScannedLog::default(),
    };

    plan.check_cluster(examine_options.cluster_id);
    plan.check_log_exists();
    plan.findings.append(&mut log.findings);
    plan.log = log;

    let newest_snapshot = plan.check_snapshots(examine_options.read_all_snapshots)?;
    if let Some((id, summary)) = &newest_snapshot {
        plan.check_restart(*id, summary, examine_options.node_id);
    }

    if LossSeverity::from(plan.vote.state.loss) == LossSeverity::Lost {
        let voters_result = voters_file::read(&plan.path(VOTERS_FILE));
        plan.former_voters =
            content_or_finding(&mut vote_findings, "file", voters_result)?.unwrap_or_default();
    }
    if plan.log.batch_count == 0 {
        plan.origin =
            content_or_finding(&mut vote_findings, "file", LogOrigin::read(dir))?.flatten();
    }

    // Among equally serious findings, a refused start reports the first in the list. So put the
    // findings about the end of the log before the findings about the vote and the bootstrap
    // snapshot.
    let first_new_finding = plan.findings.len();
    let newest_snapshot_id = newest_snapshot.as_ref().map(|(id, _)| *id);
    plan.select_snapshots_to_keep(newest_snapshot)?;
    let mut bootstrap_findings = plan.findings.split_off(first_new_finding);
    plan.check_log_end(newest_snapshot_id, examine_options.repair);
    plan.findings.append(&mut vote_findings);
    plan.findings.append(&mut bootstrap_findings);

    plan.note_restart();
    Ok(plan)
}

/// Adds a finding for each file of the log that is not a regular file, and checks
/// `partition.metadata`. Returns whether that file exists and is valid.
fn check_files(source: &Source, findings: &mut Vec<Finding>) -> Result<bool> {
    for path in &source.listing.companion_files {
        content_or_finding(findings, "file", atomic::is_file(path))?;
    }
    let unusable = source.non_file_faults.iter().cloned();
    findings.extend(unusable.map(|fault| Finding::from_fault("file", fault)));

    let path = source.dir.join(PARTITION_METADATA_FILE);
    let file_exists = content_or_finding(
        findings,
        "partition-metadata",
        partition_metadata::check(&path),
    )?;
    if file_exists == Some(false) && source.has_records() {
        let what = format!("{} is missing; the next start writes it.", path.display());
        findings.push(Finding::note("partition-metadata", &path, what));
    }
    Ok(file_exists == Some(true))
}

impl RecoveryPlan {
    /// Returns the plan if a start may carry it out, and logs the findings that do not prevent it.
    ///
    /// # Errors
    /// The first finding that prevents the start, preferring a finding that no repair can fix. If
    /// the message offers `--accept-lost-log`, it lists all the damage that this option would
    /// accept.
    pub(crate) fn accept(self, options: RepairOptions) -> Result<Self> {
        let refusals =
            (self.findings.iter()).filter_map(|finding| Some((finding, finding.refusal?)));
        if let Some((finding, kind)) = refusals.min_by_key(|(finding, _)| finding.is_repairable) {
            let message = if finding.offers_accept_lost_log {
                self.refusal_offering_accept_lost_log(finding, options)
            } else {
                finding.message()
            };
            return Err(StorageFault {
                offers_accept_lost_log: finding.offers_accept_lost_log,
                ..StorageFault::new(kind, &finding.path, message)
            });
        }

        for finding in &self.findings {
            if finding.severity > Severity::Torn {
                warn!("{}", finding.message());
            }
        }
        Ok(self)
    }

    /// The newest voter set in the log, or else in the newest snapshot (KIP-853).
    pub(crate) fn voters(&self) -> Option<&[VoterNode]> {
        last_voter_set(self.control_after_snapshot()).or_else(|| {
            self.snapshot_control
                .as_ref()
                .and_then(|(_, records)| last_voter_set(records.iter()))
        })
    }

    /// The control records of the log after the newest snapshot.
    fn control_after_snapshot(&self) -> impl DoubleEndedIterator<Item = &ControlRecord> {
        let snapshot_last_offset = self.snapshot_control.as_ref().map(|(offset, _)| *offset);
        let later_records = self.log.control_records.iter();
        let later_records =
            later_records.filter(move |(offset, _)| Some(*offset) > snapshot_last_offset);
        later_records.map(|(_, record)| record)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.source.dir.join(name)
    }

    /// Fsyncs everything that the plan relies on, before the first change: a killed process or a
    /// copy can leave data and directory entries that are only in the page cache. Creates the
    /// directory if it is missing.
    fn make_durable(&self) -> Result<()> {
        let dir = &self.source.dir;
        fs::create_dir_all(dir).context("create directory", dir)?;

        let partition_files = [
            VOTE_FILE,
            VOTERS_FILE,
            HELD_FILE,
            QUORUM_STATE_FILE,
            COMMIT_FILE,
            EPOCH_CHECKPOINT_FILE,
            PARTITION_METADATA_FILE,
        ];
        let log_dir_files =
            [META_PROPERTIES_FILE, BOOTSTRAP_FILE].map(|name| dir.with_file_name(name));
        let state_files = partition_files
            .map(|name| self.path(name))
            .into_iter()
            .chain(log_dir_files);
        let record_files = self.source.files().map(|file| file.path.clone());
        for path in state_files
            .chain(record_files)
            .filter(|path| fs::is_file(path))
        {
            let file = File::open(&path).context("open", &path)?;
            file.sync_data().context("sync", &path)?;
        }

        atomic::sync_dir(dir)?;
        atomic::sync_path(dir.parent().unwrap_or(dir))
    }

    /// Warns if the cluster id in `meta.properties` differs from the id in `kraftd-commit`. Like
    /// the Java controller, kraftd still starts, because operators edit that file to give a cloned
    /// cluster its own id.
    fn check_cluster(&mut self, cluster_id: Option<&str>) {
        if let (Some(mark), Some(id)) = (&self.commit_mark, cluster_id)
            && mark.cluster_id != id
        {
            let path = self.source.dir.with_file_name(META_PROPERTIES_FILE);
            let what = format!(
                "{} has the cluster.id {id}, but the directory holds metadata of cluster {} \
                 ({COMMIT_FILE}).",
                path.display(),
                mark.cluster_id
            );
            let advice = "If this is a mistake, restore the cluster.id: otherwise the next start \
                assigns the metadata to the new cluster.id.";
            let finding = Finding::new(Severity::Wrong, "meta-properties", &path, what);
            self.findings.push(finding.with_advice(advice));
        }
    }

    /// Refuses a directory without a log segment if its other files show that it once had a log.
    fn check_log_exists(&mut self) {
        let dir = &self.source.dir;
        let commit = self.commit_mark.as_ref().map(|mark| mark.commit.offset);
        if self.source.listing.segment_bases.is_empty()
            && (self.vote.has_run || commit > Some(Offset::ZERO))
        {
            let what = format!(
                "{} has no log segment (*.log), although this node took part in a quorum: the \
                 metadata is lost.",
                dir.display()
            );
            let finding = Finding::damage("log", dir, what);
            self.findings.push(finding.with_refusal(FaultKind::Missing));
        }
    }

    /// Decides which snapshots are usable, and returns the newest of them.
    fn check_snapshots(
        &mut self,
        read_all_snapshots: bool,
    ) -> Result<Option<(OffsetAndEpoch, Summary)>> {
        let selection = SnapshotSelection::select(&self.source, &self.log, read_all_snapshots)?;
        self.findings.extend(selection.findings);
        self.snapshots = selection.ids;
        self.rejected_snapshots = selection.rejected_ids;
        Ok(self.snapshots.last().copied().zip(selection.newest_summary))
    }

    /// If the newest snapshot `id` is ahead of the log, plans to drop the log and continue from
    /// that snapshot. If the snapshot cannot have been fetched from a leader, adds a finding that
    /// refuses the start instead.
    fn check_restart(&mut self, id: OffsetAndEpoch, summary: &Summary, node_id: Option<NodeId>) {
        let log = &self.log;
        // A node fsyncs its log before it fetches a snapshot. So a torn tail before the end of the
        // snapshot is damage, which `check_log_end` reports.
        if log.torn_tail.is_some() && log.end < id.offset {
            return;
        }

        let evidence = snapshot_ahead::RestartEvidence {
            log_end: log.end,
            last_epoch: log.last_epoch(),
            last_data_batch: log.last_data_batch,
            node_id,
            quorum_state: self
                .vote
                .quorum_state_file
                .as_ref()
                .map(|_| &self.vote.state),
            voters: last_voter_set(log.control_records.iter().map(|(_, record)| record))
                .or_else(|| last_voter_set(summary.control_records.iter())),
        };
        let path = self.path(&checkpoint_name(id));
        if let Some(reason) = evidence.reason_not_fetched(id, summary.last_timestamp) {
            let what = format!(
                "{} has epoch {} and ends at offset {}, but the log ends at offset {} and was not \
                 replaced by a snapshot of a leader: {reason}.",
                path.display(),
                id.epoch,
                id.offset,
                log.end
            );
            let advice = "If the file was renamed or copied, move it away; otherwise the log lost \
                          records: restore the directory from a valid copy.";
            let finding = Finding::new(Severity::Wrong, "checkpoint-and-log", &path, what);
            let finding = finding.repairable().with_advice(advice);
            self.findings.push(finding);
        } else if is_snapshot_ahead(id, log.last_epoch(), log.end) {
            self.restart_at = Some(id);
        }
    }

    /// Adds a note about the planned restart of the log, unless the start is refused anyway.
    fn note_restart(&mut self) {
        let is_refused = self
            .findings
            .iter()
            .any(|finding| finding.refusal.is_some());
        if let Some(id) = self.restart_at
            && !is_refused
        {
            let path = self.path(&checkpoint_name(id));
            let what = format!(
                "{} is ahead of the log, which ends at offset {}: at the next start, the log \
                 continues from this snapshot.",
                path.display(),
                self.log.end
            );
            self.findings.push(Finding::note("restart", &path, what));
        }
    }

    /// Checks that the log reaches every offset that is known to have been durable, and that its
    /// record at the commit offset has the committed epoch.
    fn check_log_end(&mut self, newest_snapshot: Option<OffsetAndEpoch>, options: RepairOptions) {
        // A gap before the empty last segment is harmless only if the log is about to be replaced
        // by a snapshot. Otherwise report it.
        if self.restart_at.is_none() {
            self.findings.extend(self.log.restart_gap_finding.take());
        }

        let Some(last_segment) = self.log.segments.last() else {
            return;
        };
        let path = log_path(&self.source.dir, last_segment.base);
        let end = self.restart_at.map_or(self.log.end, |id| id.offset);

        // If the Java controller wrote the log, no file shows how much was committed. An unreadable
        // end may then have held committed records that added other voters.
        let is_commit_unknown =
            self.log.torn_tail.is_some() && !self.source.listing.has_current_commit_file;
        let lost_voters_evidence = (is_commit_unknown && self.log_omits_known_peers(options))
            .then(|| "the lost records may have added other controllers as voters".to_owned());

        if let Some(evidence) = self
            .evidence_of_lost_records(end, newest_snapshot)
            .or(lost_voters_evidence)
        {
            // Durable records are missing. If the log end was reported as a harmless torn tail,
            // turn that finding into damage, which prevents the start.
            let mut findings = self.findings.iter_mut();
            if let Some(what) = &self.log.tail_damage
                && let Some(tail_finding) = findings.rfind(|finding| finding.check == TAIL_CHECK)
            {
                tail_finding.severity = Severity::Rot;
                tail_finding.what =
                    format!("{what}, but {evidence}: this is damage, not a torn tail.");
                *tail_finding = tail_finding.clone().repairable();
                return;
            }

            let what = format!("{} ends at offset {end}, but {evidence}.", path.display());
            let finding = Finding::damage(TAIL_CHECK, &path, what);
            self.findings.push(finding.at(last_segment.bytes, end));
        } else if let (Some(mark), None) = (&self.commit_mark, self.restart_at)
            && let Some(epoch) = self.log.epoch_before(mark.commit.offset)
            && epoch != mark.commit.epoch
        {
            let what = format!(
                "{}: the record at offset {} has epoch {epoch}, but the committed one had epoch \
                 {}.",
                path.display(),
                mark.commit.offset.prev(),
                mark.commit.epoch
            );
            self.findings.push(Finding::damage("epoch", &path, what));
        }
    }

    /// Returns text for an error message that says why the log must once have had records at or
    /// after `end`. `None` if there is no such evidence.
    fn evidence_of_lost_records(
        &self,
        end: Offset,
        newest_snapshot: Option<OffsetAndEpoch>,
    ) -> Option<String> {
        let log = &self.log;
        if let Some(id) =
            newest_snapshot.filter(|id| log.torn_tail.is_some() && id.offset > log.end)
        {
            return Some(format!(
                "{} shows that everything below offset {} was committed",
                checkpoint_name(id),
                id.offset
            ));
        }

        let commit = self.commit_mark.as_ref().map(|mark| mark.commit.offset);
        if let Some(commit) = commit.filter(|commit| *commit > end) {
            return Some(format!("everything below offset {commit} was committed"));
        }

        let recorded_end = self.source.listing.producer_snapshot_offsets.last();
        // If a snapshot is about to replace the log, `end` is the snapshot's end, and the old log
        // can reach further. Records are missing only if the recorded end is beyond both.
        if let Some(recorded_end) =
            recorded_end.filter(|recorded_end| **recorded_end > end.max(log.end))
        {
            return Some(format!(
                "the log was closed cleanly at offset {recorded_end}, or had reached that offset \
                 at an earlier start"
            ));
        }

        // If the log has no records, only `leader-epoch-checkpoint` can show that it once had some.
        let (epoch, start) = *self.epochs.as_ref()?.last()?;
        let had_records = match self.restart_at {
            // If a snapshot replaced the log before, the log may simply still be empty at `start`.
            // Nothing is lost then.
            Some(_) => start > log.start || log.start == Offset::ZERO,
            None => start > log.end,
        };
        (log.epochs.is_empty() && had_records).then(|| {
            format!("{EPOCH_CHECKPOINT_FILE} says that epoch {epoch} began at offset {start}")
        })
    }

    /// Selects the snapshots to keep, and stores the control records of the newest. Snapshots that
    /// end before the log starts, and an empty bootstrap snapshot, become leftovers.
    fn select_snapshots_to_keep(
        &mut self,
        newest_snapshot: Option<(OffsetAndEpoch, Summary)>,
    ) -> Result<()> {
        self.snapshot_control =
            newest_snapshot.map(|(id, summary)| (id.offset.prev(), summary.control_records));
        let start = self.restart_at.map_or(self.log.start, |id| id.offset);
        self.snapshots
            .retain(|id| id.offset >= start && Some(*id) >= self.restart_at);

        for file in &self.source.checkpoints {
            let is_before_log_start = file.offset() < start;
            let mut is_torn = false;
            if file.id() == Some(OffsetAndEpoch::BOOTSTRAP) {
                match check_bootstrap(file, &self.log)? {
                    Ok(summary) if self.snapshot_control.is_none() => {
                        self.snapshot_control = Some((Offset(-1), summary.control_records));
                    }
                    Ok(_) => {}
                    Err(finding) => {
                        is_torn = finding.severity == Severity::Torn;
                        self.findings.push(finding);
                    }
                }
                self.has_bootstrap = !is_before_log_start && !is_torn;
            }
            if is_before_log_start || is_torn {
                self.leftovers.push(file.path.clone());
            }
        }
        Ok(())
    }
}

/// The voter set of the last VotersRecord among `records`.
fn last_voter_set<'a>(
    records: impl DoubleEndedIterator<Item = &'a ControlRecord>,
) -> Option<&'a [VoterNode]> {
    records.rev().find_map(|record| match record {
        ControlRecord::Voters(voters) => Some(voters.as_slice()),
        _ => None,
    })
}
