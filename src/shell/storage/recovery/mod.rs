//! Recovery of the partition's directory.
//!
//! `examine` reads everything and changes nothing. It returns a `Plan` with all findings. A
//! start refuses the directory if a finding says so (`Plan::accept`), else it carries the plan
//! out (`Plan::apply`): it deletes leftovers, cuts a torn tail, or restarts the log at a
//! snapshot. Damage that other voters can replace is set aside first (`repair`). `fsck` prints
//! the findings.
//!
//! Rules beside those in `log` and `snapshots`:
//! - Records that are known to have been durable must be there: below the commit offset in
//!   `kraftd-commit`, the end of a snapshot, and the offset that a clean stop or a start marked.
//! - A damaged log does not decide who the voters are (`peers`).
//! - A lost vote is no reason to refuse: `raft` recovers it (`vote`).
//! - A snapshot ahead of the log replaces it only if a leader can have sent it (`takeover`).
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
pub(crate) mod snapshots;
pub(super) mod takeover;
#[cfg(test)]
mod tests;
mod vote;
mod waiver;

use std::path::{Path, PathBuf};

use kraftd_core::raft::{ControlRecord, LossSeverity, VoterNode};
use kraftd_core::types::conflict::Choice;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch};
use tracing::warn;

use self::finding::{Finding, Severity, valid};
use self::log::{FoundLog, TAIL};
use self::snapshots::{Snapshots, check_bootstrap};
use self::takeover::is_ahead;
use self::vote::FoundVote;
use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::formats::commit_file::{self, COMMIT_FILE, CommitMark};
use super::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use super::formats::meta_properties::META_PROPERTIES_FILE;
use super::formats::origin_file::Run;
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

/// How a partition's directory is opened.
#[derive(Clone, Debug)]
pub struct OpenOptions {
    /// The directory `__cluster_metadata-0`; created if it does not exist.
    pub dir: PathBuf,
    pub node_id: Option<NodeId>,
    /// The cluster's id, compared with the one in `kraftd-commit`.
    pub cluster_id: String,
    pub segment_bytes: u64,
    pub segment_ms: i64,
    /// `internal.metadata.delete.delay.millis`: how long a retired snapshot is kept.
    pub snapshot_delete_delay_ms: u64,
    pub repair: RepairOptions,
}

/// When a start sets damaged files aside instead of refusing the directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct RepairOptions {
    /// The configuration names other controllers. The voter set on disk may name some, too.
    pub has_peers: bool,
    /// They cannot all be other names of this node.
    pub has_certain_peers: bool,
    /// The operator accepts that records are lost.
    pub accept_lost_log: bool,
    /// The operator chooses one of two histories.
    pub keep_history: Option<Choice>,
}

impl OpenOptions {
    /// Plans the recovery of a start, after a repair if one is needed. `is_missing`: the directory
    /// was formatted, and everything in it is missing.
    pub(crate) fn plan(&self, is_missing: bool) -> Result<Plan> {
        let context = Context {
            node_id: self.node_id,
            cluster_id: Some(&self.cluster_id),
            repair: self.repair,
            ..Context::default()
        };
        aside::finish(&self.dir)?;
        let mut plan = examine(&self.dir, context)?;
        if let Some(choice) = self.repair.keep_history
            && plan.choose(choice)?
        {
            plan = examine(&self.dir, context)?;
        }
        let refusals = plan.findings.iter().filter(|it| it.refusal.is_some());
        let refusals: Vec<&Finding> = refusals.collect();
        if (refusals.is_empty() && !is_missing)
            || refusals.iter().any(|it| !it.is_repairable)
            || !self.may_repair(&plan)?
        {
            return plan.accept(self.repair);
        }
        if refusals.is_empty() {
            warn!("{} is missing or empty", self.dir.display());
        }
        for warning in plan.warnings_before_repair(self.repair) {
            warn!("{warning}");
        }
        plan.repair()?;
        examine(&self.dir, context)?.accept(self.repair)
    }

    fn may_repair(&self, plan: &Plan) -> Result<bool> {
        if plan.has_peers(self.repair) {
            return Ok(true);
        }
        if !self.repair.accept_lost_log {
            return Ok(false);
        }
        let has_start = plan.log.start == Offset::ZERO && plan.log.batches > 0;
        if has_start || plan.has_bootstrap || plan.valid_snapshot()?.is_some() {
            return Ok(true);
        }
        let sentence = format!(
            "{} has neither an intact checkpoint nor the start of the log, so --accept-lost-log \
             has no metadata to continue with: restore the directory from a backup.",
            self.dir.display()
        );
        Err(StorageFault::new(FaultKind::Missing, &self.dir, sentence))
    }
}

/// What recovery knows beside the directory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Context<'a> {
    pub(crate) node_id: Option<NodeId>,
    pub(crate) cluster_id: Option<&'a str>,
    /// A process may be writing to the directory. A start holds the lock.
    pub(crate) in_use: bool,
    /// Read all snapshots, not only the newest valid one.
    pub(crate) read_all: bool,
    pub(crate) repair: RepairOptions,
}

/// The result of [`examine`].
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) source: Source,
    pub(crate) log: FoundLog,
    pub(crate) findings: Vec<Finding>,
    pub(crate) mark: Option<CommitMark>,
    /// The content of `leader-epoch-checkpoint`.
    pub(crate) epochs: Option<Vec<(Epoch, Offset)>>,
    pub(crate) vote: FoundVote,
    /// The log restarts at this snapshot.
    pub(crate) restart_at: Option<OffsetAndEpoch>,
    pub(crate) leftovers: Vec<PathBuf>,
    /// Snapshots that are damaged or belong to another log.
    pub(crate) rejected: Vec<OffsetAndEpoch>,
    /// Snapshots that are kept, ascending, without the bootstrap snapshot.
    snapshots: Vec<OffsetAndEpoch>,
    has_bootstrap: bool,
    /// Control records of the newest snapshot, with its last offset.
    base: Option<(Offset, Vec<ControlRecord>)>,
    has_partition_metadata: bool,
    node_id: Option<NodeId>,
    /// The content of `kraftd-voters`, while the node lacks records.
    former_voters: Vec<VoterNode>,
    /// The content of `kraftd-origin`, while the log has no records.
    run: Option<Run>,
}

/// Reads the directory and plans its recovery.
pub(crate) fn examine(dir: &Path, context: Context<'_>) -> Result<Plan> {
    // A process may be writing. These files are behind the log, so they are read before it.
    let mark = commit_file::read(&dir.join(COMMIT_FILE));
    let epochs = epoch_checkpoint::read(&dir.join(EPOCH_CHECKPOINT_FILE));
    let source = Source::open_partition(dir)?;
    let mut log = FoundLog::read(&source, context.in_use)?;
    let mut findings = Vec::new();
    let has_partition_metadata = check_files(&source, &mut findings)?;
    let described = findings.len();
    let mark = valid(&mut findings, "commit-mark", mark)?.flatten();
    let epochs = valid(&mut findings, "epochs", epochs)?.flatten();
    for finding in &mut findings[described..] {
        finding.is_repairable =
            finding.refusal == Some(FaultKind::Damaged) && fs::is_file(&finding.path);
    }
    let mut of_vote = Vec::new();
    let mut plan = Plan {
        mark,
        epochs,
        // The epoch of the vote is ahead of the log, so it is read after it.
        vote: FoundVote::read(&source, &log, &mut of_vote)?,
        has_partition_metadata,
        node_id: context.node_id,
        former_voters: Vec::new(),
        run: None,
        restart_at: None,
        leftovers: source.listing.leftovers.clone(),
        rejected: Vec::new(),
        snapshots: Vec::new(),
        has_bootstrap: false,
        base: None,
        source,
        findings,
        log: FoundLog::default(),
    };
    plan.check_cluster(context.cluster_id);
    plan.check_presence();
    plan.findings.append(&mut log.findings);
    plan.log = log;
    let newest = plan.check_snapshots(context.read_all)?;
    if let Some((id, summary)) = &newest {
        plan.check_restart(*id, summary, context.node_id);
    }
    if LossSeverity::from(plan.vote.state.loss) == LossSeverity::Lost {
        let read = voters_file::read(&plan.path(VOTERS_FILE));
        plan.former_voters = valid(&mut of_vote, "file", read)?.unwrap_or_default();
    }
    if plan.log.batches == 0 {
        plan.run = valid(&mut of_vote, "file", Run::read(dir))?.flatten();
    }
    let (described, newest_id) = (plan.findings.len(), newest.as_ref().map(|(id, _)| *id));
    plan.select_files(newest)?;
    let mut of_files = plan.findings.split_off(described);
    plan.check_end(newest_id, context.repair);
    plan.findings.append(&mut of_vote);
    plan.findings.append(&mut of_files);
    plan.note_restart();
    Ok(plan)
}

/// Checks that all files of the log are regular files, and whether `partition.metadata` exists.
fn check_files(source: &Source, findings: &mut Vec<Finding>) -> Result<bool> {
    for path in &source.listing.beside_logs {
        valid(findings, "file", atomic::is_file(path))?;
    }
    let unusable = source.unusable.iter().cloned();
    findings.extend(unusable.map(|fault| Finding::from_fault("file", fault)));
    let path = source.dir.join(PARTITION_METADATA_FILE);
    let found = valid(
        findings,
        "partition-metadata",
        partition_metadata::check(&path),
    )?;
    if found == Some(false) && source.has_records() {
        let what = format!("{} is missing; the next start writes it.", path.display());
        findings.push(Finding::note("partition-metadata", &path, what));
    }
    Ok(found == Some(true))
}

impl Plan {
    /// Returns the plan if a start may carry it out, and logs the findings that do not prevent it.
    ///
    /// # Errors
    /// The first finding that does. One that no repair removes comes before the others. If the
    /// error offers `--accept-lost-log`, it names all findings that the option waives.
    pub(crate) fn accept(self, options: RepairOptions) -> Result<Self> {
        let refusals = (self.findings.iter()).filter_map(|it| Some((it, it.refusal?)));
        if let Some((finding, kind)) = refusals.min_by_key(|(it, _)| it.is_repairable) {
            let sentence = if finding.offers_loss {
                self.refusal_with_option(finding, options)
            } else {
                finding.sentence()
            };
            return Err(StorageFault {
                offers_loss: finding.offers_loss,
                ..StorageFault::new(kind, &finding.path, sentence)
            });
        }
        for finding in &self.findings {
            if finding.severity > Severity::Torn {
                warn!("{}", finding.sentence());
            }
        }
        Ok(self)
    }

    /// The newest voter set, if there is one (KIP-853).
    pub(crate) fn voters(&self) -> Option<&[VoterNode]> {
        voters(self.later_control()).or_else(|| {
            self.base
                .as_ref()
                .and_then(|(_, records)| voters(records.iter()))
        })
    }

    /// The control records of the log after the newest snapshot.
    fn later_control(&self) -> impl DoubleEndedIterator<Item = &ControlRecord> {
        let covered = self.base.as_ref().map(|(offset, _)| *offset);
        let later = self.log.control.iter();
        let later = later.filter(move |(offset, _)| Some(*offset) > covered);
        later.map(|(_, record)| record)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.source.dir.join(name)
    }

    /// Syncs everything that the plan relies on, before the first change. A killed process and a
    /// copy leave bytes and names that are only in the page cache. Creates a missing directory.
    fn make_durable(&self) -> Result<()> {
        let dir = &self.source.dir;
        fs::create_dir_all(dir).context("create directory", dir)?;
        let inside = [
            VOTE_FILE,
            VOTERS_FILE,
            QUORUM_STATE_FILE,
            COMMIT_FILE,
            EPOCH_CHECKPOINT_FILE,
            PARTITION_METADATA_FILE,
        ];
        let beside = [META_PROPERTIES_FILE, BOOTSTRAP_FILE].map(|name| dir.with_file_name(name));
        let small = inside.map(|name| self.path(name)).into_iter().chain(beside);
        let large = self.source.files().map(|file| file.path.clone());
        for path in small.chain(large).filter(|path| fs::is_file(path)) {
            let file = File::open(&path).context("open", &path)?;
            file.sync_data().context("sync", &path)?;
        }
        atomic::sync_dir(dir)?;
        atomic::sync_path(dir.parent().unwrap_or(dir))
    }

    /// Java accepts another cluster id in `meta.properties`, and so does a start: operators give a
    /// copy of a cluster its own id like this.
    fn check_cluster(&mut self, cluster_id: Option<&str>) {
        if let (Some(mark), Some(id)) = (&self.mark, cluster_id)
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
            self.findings.push(finding.advise(advice));
        }
    }

    /// The log must not be missing if there was one.
    fn check_presence(&mut self) {
        let dir = &self.source.dir;
        let commit = self.mark.as_ref().map(|mark| mark.commit.offset);
        if self.source.listing.logs.is_empty() && (self.vote.has_run || commit > Some(Offset::ZERO))
        {
            let what = format!(
                "{} has no log segment (*.log), although this node took part in a quorum: the \
                 metadata is lost.",
                dir.display()
            );
            let finding = Finding::damage("log", dir, what);
            self.findings.push(finding.refuse(FaultKind::Missing));
        }
    }

    /// Returns the newest usable snapshot.
    fn check_snapshots(&mut self, read_all: bool) -> Result<Option<(OffsetAndEpoch, Summary)>> {
        let found = Snapshots::select(&self.source, &self.log, read_all)?;
        self.findings.extend(found.findings);
        self.snapshots = found.ids;
        self.rejected = found.rejected;
        Ok(self.snapshots.last().copied().zip(found.newest))
    }

    /// Plans a restart of the log at the newest snapshot if that is ahead.
    fn check_restart(&mut self, id: OffsetAndEpoch, summary: &Summary, node_id: Option<NodeId>) {
        let log = &self.log;
        if log.cut.is_some() && log.end < id.offset {
            return; // A node syncs its log before it fetches a snapshot, so the tail is damaged.
        }
        let evidence = takeover::Evidence {
            end: log.end,
            epoch: log.last_epoch(),
            newest: log.newest,
            node_id,
            quorum_state: self.vote.file.as_ref().map(|_| &self.vote.state),
            voters: voters(log.control.iter().map(|(_, record)| record))
                .or_else(|| voters(summary.control.iter())),
        };
        let path = self.path(&checkpoint_name(id));
        if let Some(why) = evidence.contradiction(id, summary.last_timestamp) {
            let what = format!(
                "{} has epoch {} and ends at offset {}, but the log ends at offset {} and was not \
                 replaced by a snapshot of a leader: {why}.",
                path.display(),
                id.epoch,
                id.offset,
                log.end
            );
            let advice = "If the file was renamed or copied, move it away; otherwise the log lost \
                          records: restore the directory from a valid copy.";
            let finding = Finding::new(Severity::Wrong, "checkpoint-and-log", &path, what);
            let finding = finding.repairable().advise(advice);
            self.findings.push(finding);
        } else if is_ahead(id, log.last_epoch(), log.end) {
            self.restart_at = Some(id);
        }
    }

    fn note_restart(&mut self) {
        let is_refused = self.findings.iter().any(|it| it.refusal.is_some());
        if let Some(id) = self.restart_at.filter(|_| !is_refused) {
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

    /// The log must reach everything that is known to have been durable, with the same epoch.
    fn check_end(&mut self, newest: Option<OffsetAndEpoch>, options: RepairOptions) {
        if self.restart_at.is_none() {
            self.findings.extend(self.log.restart.take());
        }
        let Some(last) = self.log.segments.last() else {
            return;
        };
        let path = log_path(&self.source.dir, last.base);
        let end = self.restart_at.map_or(self.log.end, |id| id.offset);
        // Nothing limits what the end of Java's log had: it can have added voters.
        let is_unlimited = self.log.cut.is_some() && !self.source.listing.has_current_commit;
        let hidden = (is_unlimited && self.hides_peers(options))
            .then(|| "the lost records may have added other controllers as voters".to_owned());
        if let Some(known) = self.lost_records(end, newest).or(hidden) {
            let mut findings = self.findings.iter_mut();
            if let Some(what) = &self.log.tail_damage
                && let Some(tail) = findings.rfind(|finding| finding.check == TAIL)
            {
                tail.severity = Severity::Rot;
                tail.what = format!("{what}, but {known}: this is damage, not a torn tail.");
                *tail = tail.clone().repairable();
                return;
            }
            let what = format!("{} ends at offset {end}, but {known}.", path.display());
            let finding = Finding::damage(TAIL, &path, what);
            self.findings.push(finding.at(last.bytes, end));
        } else if let (Some(mark), None) = (&self.mark, self.restart_at)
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

    /// Why the log must have had records at or after `end`, in words.
    fn lost_records(&self, end: Offset, newest: Option<OffsetAndEpoch>) -> Option<String> {
        let log = &self.log;
        if let Some(id) = newest.filter(|id| log.cut.is_some() && id.offset > log.end) {
            return Some(format!(
                "{} shows that everything below offset {} was committed",
                checkpoint_name(id),
                id.offset
            ));
        }
        let commit = self.mark.as_ref().map(|mark| mark.commit.offset);
        if let Some(commit) = commit.filter(|commit| *commit > end) {
            return Some(format!("everything below offset {commit} was committed"));
        }
        let closed = self.source.listing.closed_at.last();
        // A log that a snapshot replaces can be longer than the snapshot.
        if let Some(closed) = closed.filter(|closed| **closed > end.max(log.end)) {
            return Some(format!(
                "the log was closed cleanly at offset {closed}, or had reached that offset at an \
                 earlier start"
            ));
        }
        // Only the epoch checkpoint shows that an emptied log had records.
        let (epoch, start) = *self.epochs.as_ref()?.last()?;
        let had_records = match self.restart_at {
            // An earlier restart may have left an empty log at `start`.
            Some(_) => start > log.start || log.start == Offset::ZERO,
            None => start > log.end,
        };
        (log.epochs.is_empty() && had_records).then(|| {
            format!("{EPOCH_CHECKPOINT_FILE} says that epoch {epoch} began at offset {start}")
        })
    }

    /// Selects the snapshots to keep and their control records. The others are leftovers.
    fn select_files(&mut self, newest: Option<(OffsetAndEpoch, Summary)>) -> Result<()> {
        self.base = newest.map(|(id, summary)| (id.offset.prev(), summary.control));
        let start = self.restart_at.map_or(self.log.start, |id| id.offset);
        self.snapshots
            .retain(|id| id.offset >= start && Some(*id) >= self.restart_at);
        for file in &self.source.checkpoints {
            let is_old = file.offset() < start;
            let mut is_torn = false;
            if file.id() == Some(OffsetAndEpoch::BOOTSTRAP) {
                match check_bootstrap(file, &self.log)? {
                    Ok(summary) if self.base.is_none() => {
                        self.base = Some((Offset(-1), summary.control));
                    }
                    Ok(_) => {}
                    Err(finding) => {
                        is_torn = finding.severity == Severity::Torn;
                        self.findings.push(finding);
                    }
                }
                self.has_bootstrap = !is_old && !is_torn;
            }
            if is_old || is_torn {
                self.leftovers.push(file.path.clone());
            }
        }
        Ok(())
    }
}

/// The voter set of the last record that has one.
fn voters<'a>(
    records: impl DoubleEndedIterator<Item = &'a ControlRecord>,
) -> Option<&'a [VoterNode]> {
    records.rev().find_map(|record| match record {
        ControlRecord::Voters(voters) => Some(voters.as_slice()),
        _ => None,
    })
}
