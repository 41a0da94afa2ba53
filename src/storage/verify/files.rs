//! Compares the small state files with the log and with each other, and checks the files that a
//! start rebuilds or ignores.

use std::path::Path;

use kraftd_core::raft::{ControlRecord, QuorumState};
use kraftd_core::records::batch::{BatchHeader, HEADER_BYTES};
use kraftd_core::types::ids::{base64url, is_reserved};
use kraftd_core::types::{Epoch, Offset, quote};

use super::{Finding, Report, Severity};
use crate::fault::{IoContext as _, Result};
use crate::formats::commit_file::{self, COMMIT_FILE};
use crate::formats::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use crate::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::formats::quorum_state::{self, QUORUM_STATE_FILE};
use crate::fs::{atomic, lock};
use crate::listing::{Location, offset_in_name};
use crate::log::EMPTY_PRODUCER_SNAPSHOT;
use crate::misplaced;
use crate::reader::MetadataFile;
use crate::reader::scan::read_at;
use crate::recovery::RecoveryPlan;
use crate::recovery::log::ScannedLog;

/// Runs all checks of this module. `meta` is `None` if `meta.properties` was not read or is
/// invalid, and `Some(None)` if it is missing.
pub(super) fn check(
    report: &mut Report,
    plan: &RecoveryPlan,
    location: &Location,
    meta: Option<Option<MetaProperties>>,
) -> Result<()> {
    let mut checker = FileChecker { report, plan };
    checker.check_commit_mark()?;
    checker.check_epoch_checkpoint()?;

    let meta = checker.check_meta_properties(location, meta);
    if let Some(meta) = &meta {
        checker.check_voter_identity(meta);
    }
    checker.check_quorum_state(meta.as_ref())?;

    checker.check_indexes()?;
    checker.check_other_files();
    if let Some(root) = &location.root {
        checker.check_lock(root);
    }
    Ok(())
}

struct FileChecker<'a> {
    report: &'a mut Report,
    plan: &'a RecoveryPlan,
}

impl FileChecker<'_> {
    fn add_error(&mut self, check: &'static str, path: &Path, what: String, advice: &str) {
        let finding = Finding::new(Severity::Wrong, check, path, what);
        self.report.add(finding.with_advice(advice));
    }

    fn add_note(&mut self, check: &'static str, path: &Path, what: String) {
        self.report.add(Finding::note(check, path, what));
    }

    /// Adds a note if only one of the two slots of `kraftd-commit` is valid, unless a running
    /// process may be writing the other slot.
    fn check_commit_mark(&mut self) -> Result<()> {
        let path = self.plan.source.dir.join(COMMIT_FILE);
        if let Some(mark) = &self.plan.commit_mark
            && !self.report.in_use
            && commit_file::read_slots(&path)?.map(|slots| slots.len()) == Some(1)
        {
            let what = format!(
                "{} has one invalid slot, as after a crash; the other one says that everything \
                 below offset {} is committed.",
                path.display(),
                mark.commit.offset
            );
            self.add_note("commit-mark", &path, what);
        }
        Ok(())
    }

    /// Checks that `leader-epoch-checkpoint` has the epochs of the log. After a crash, the newest
    /// epoch can be missing (kraftd writes the file after the log), or can start at the log end
    /// offset (the Java controller writes the file first).
    fn check_epoch_checkpoint(&mut self) -> Result<()> {
        const REWRITE_ADVICE: &str = "Start kraftd once to rewrite the file from the log; the Java \
            controller would use it unchecked.";
        let plan = self.plan;
        let in_use = self.report.in_use;
        let path = plan.source.dir.join(EPOCH_CHECKPOINT_FILE);
        let path_text = path.display();
        let log = &plan.log;

        let Some(listed_epochs) = &plan.epochs else {
            // An entry that is not a regular file already has a finding.
            if self.report.has_problem_with(&path) {
                return Ok(());
            }
            if atomic::read_small(&path, 1)?.is_some() {
                self.add_error(
                    "epochs",
                    &path,
                    format!("{path_text} is invalid."),
                    REWRITE_ADVICE,
                );
            } else if !log.epochs.is_empty() && !in_use {
                self.add_error(
                    "epochs",
                    &path,
                    format!("{path_text} is missing."),
                    REWRITE_ADVICE,
                );
            }
            return Ok(());
        };
        if log.is_damaged || plan.restart_at.is_some() {
            return Ok(());
        }

        // After the Java controller has deleted the start of the log, the file's first entry begins
        // at a snapshot's end offset, which can be after the start of the first segment. If that
        // controller is running, it may have deleted that snapshot since, so a later snapshot
        // counts too.
        let first_listed_offset = listed_epochs.first().map_or(log.start, |(_, start)| *start);
        let mut checkpoints = self
            .report
            .checkpoints
            .iter()
            .filter(|checkpoint| checkpoint.is_intact);
        let starts_at_checkpoint = first_listed_offset > log.start
            && checkpoints.any(|checkpoint| {
                checkpoint.id.offset == first_listed_offset
                    || (in_use && checkpoint.id.offset > first_listed_offset)
            });
        let log_start = if starts_at_checkpoint {
            first_listed_offset
        } else {
            log.start
        };

        // A running process may not have written its newest epochs to the file yet.
        let (wrong_entry, lacks_log_epochs) = compare_epochs(listed_epochs, log, log_start);
        if let Some((epoch, start)) = wrong_entry
            && !(in_use && lacks_log_epochs)
        {
            let what = format!(
                "{path_text} says that epoch {epoch} begins at offset {start}, but the log does \
                 not."
            );
            self.add_error("epochs", &path, what, REWRITE_ADVICE);
        } else if lacks_log_epochs && !in_use {
            let what = format!("{path_text} lacks the newest epochs of the log, as after a crash.");
            self.add_note("epochs", &path, what);
        }
        Ok(())
    }

    /// Checks that `meta.properties` exists and has valid ids. Returns its content, if it could be
    /// read.
    fn check_meta_properties(
        &mut self,
        location: &Location,
        meta: Option<Option<MetaProperties>>,
    ) -> Option<MetaProperties> {
        const RESTORE_ADVICE: &str = "Restore the file as `kraftd format` wrote it, with the ids \
            of the cluster, the node and the directory.";
        let Some(root) = &location.root else {
            let path = self.report.path.clone();
            let what = format!(
                "{} is a partition's directory without its log directory: there is no \
                 {META_PROPERTIES_FILE} to compare with.",
                path.display()
            );
            self.add_note("meta-properties", &path, what);
            return None;
        };

        let path = root.join(META_PROPERTIES_FILE);
        let path_text = path.display();
        let meta = meta?;
        if let Err(fault) = misplaced::check(root, &[]) {
            // Another log directory lies inside or around this one. As at a start, that is harmless
            // once the node has run on this directory.
            let has_run_here = meta.is_some() && self.plan.source.has_records();
            let severity = if has_run_here {
                Severity::Note
            } else {
                Severity::Wrong
            };
            let finding = Finding::from_fault("misplaced", fault);
            self.report.add(Finding {
                severity,
                ..finding
            });

            // If `meta.properties` is missing, the misplaced directory explains that, so return
            // without a second finding.
            meta.as_ref()?;
        }

        let Some(meta) = meta else {
            let what =
                format!("{path_text} is missing: no controller can start with this directory.");
            let advice = "Restore the file from a backup, or run `kraftd format -g` with the id of \
                          the cluster; in a dynamic quorum add `--no-initial-controllers`.";
            self.add_error("meta-properties", &path, what, advice);
            return None;
        };

        // Like the Java controller, accept any text as a cluster id.
        let has_no_cluster = meta.cluster_id.is_none();
        let cluster_problem = has_no_cluster.then(|| format!("{path_text} has no cluster.id."));
        let node_problem = match meta.node_id {
            None => Some(format!("{path_text} has no node.id.")),
            Some(id) => (id.0 < 0).then(|| format!("{path_text} has node.id {id}.")),
        };
        let reserved_id = meta.directory_id.filter(|id| is_reserved(*id));
        let directory_problem = reserved_id.map(|id| {
            format!(
                "{path_text} has the reserved directory.id {}.",
                base64url(id)
            )
        });
        for what in [cluster_problem, node_problem, directory_problem]
            .into_iter()
            .flatten()
        {
            self.add_error("meta-properties", &path, what, RESTORE_ADVICE);
        }
        Some(meta)
    }

    /// Checks that the newest voter set agrees with `meta.properties`: a voter with this node's id
    /// must have its directory id, and vice versa.
    fn check_voter_identity(&mut self, meta: &MetaProperties) {
        let path = self.plan.source.dir.with_file_name(META_PROPERTIES_FILE);
        let path_text = path.display();
        let voters = self.plan.voters().unwrap_or_default();
        let voter_with_node_id = voters
            .iter()
            .find(|voter| Some(voter.key.id) == meta.node_id && !voter.key.directory.is_nil());
        let voter_with_directory_id = voters
            .iter()
            .find(|voter| Some(voter.key.directory) == meta.directory_id);

        let local_directory = meta.directory_id.map(base64url);
        let what = if let Some(voter) = voter_with_node_id {
            let voter_directory = base64url(voter.key.directory);
            if local_directory.as_ref() == Some(&voter_directory) {
                return;
            }
            let local_directory = local_directory.map_or_else(
                || "no directory.id".to_owned(),
                |id| format!("directory.id {id}"),
            );
            format!(
                "{path_text} has {local_directory}, but node {} is a voter with directory \
                 {voter_directory}: with another directory.id the node cannot vote or lead.",
                voter.key.id
            )
        } else if let (Some(voter), Some(node), Some(local_directory)) =
            (voter_with_directory_id, meta.node_id, &local_directory)
        {
            format!(
                "{path_text} has node.id {node}, but the voter with its directory \
                 {local_directory} is node {}.",
                voter.key.id
            )
        } else {
            if local_directory.is_none() {
                let what = format!("{path_text} has no directory.id; the next start adds one.");
                self.add_note("meta-properties", &path, what);
            }
            return;
        };

        let advice = "If this is the voter's original directory, restore node.id and directory.id \
            in the file. If the directory is new, remove the old voter from the quorum and add \
            this node again.";
        self.add_error("voter-directory", &path, what, advice);
    }

    fn check_quorum_state(&mut self, meta: Option<&MetaProperties>) -> Result<()> {
        const DELETE_ADVICE: &str = "Delete the file: kraftd then recovers the vote.";
        let Some(state) = &self.plan.vote.quorum_state_file else {
            return Ok(());
        };
        let path = self.plan.source.dir.join(QUORUM_STATE_FILE);
        let path_text = path.display();
        let mut problems = self.contradictions(state, meta);

        // The file has no checksum, so a text that no controller would write is the only sign of a
        // changed byte. A running process may have replaced the file since it was parsed, but its
        // new text also passes this check.
        let text = atomic::read_small(&path, 1 << 20)?.unwrap_or_default();
        if !quorum_state::is_canonical(&text) {
            problems.push(
                "can be read, but neither Kafka nor kraftd writes it like this: a byte may have \
                 changed"
                    .to_owned(),
            );
        }

        let local_cluster_id = meta.and_then(|meta| meta.cluster_id.as_deref());
        if let (Some(stored_id), Some(cluster_id)) =
            (quorum_state::stored_cluster_id(&text), local_cluster_id)
            && stored_id != cluster_id
        {
            problems.push(format!(
                "is of cluster {}, but {META_PROPERTIES_FILE} has cluster.id {cluster_id}: its \
                 epoch and vote may belong to another cluster",
                quote(&stored_id)
            ));
        }

        for problem in problems {
            self.add_error(
                "quorum-state",
                &path,
                format!("{path_text} {problem}."),
                DELETE_ADVICE,
            );
        }
        Ok(())
    }

    /// Describes each way in which the election state contradicts the log or `meta.properties`.
    fn contradictions(&self, state: &QuorumState, meta: Option<&MetaProperties>) -> Vec<String> {
        let mut problems = Vec::new();
        let log = &self.plan.log;
        let mut control_records = log.control_records.iter().rev();
        let last_leader_change = control_records.find_map(|(offset, record)| match record {
            ControlRecord::LeaderChange { leader, .. } => {
                Some((log.epoch_before(offset.next()), leader))
            }
            _ => None,
        });
        if let (Some((epoch, leader)), Some(stored_leader)) = (last_leader_change, state.leader)
            && epoch == Some(state.epoch)
            && stored_leader != *leader
        {
            problems.push(format!(
                "has node {stored_leader} as the leader of epoch {}, but in the log it is node \
                 {leader}",
                state.epoch
            ));
        }

        let Some((meta, node)) = meta.and_then(|meta| Some((meta, meta.node_id?))) else {
            return problems;
        };
        let self_vote = state.voted.filter(|voted| voted.id == node);
        if !state.voters.is_empty()
            && !state.voters.contains(&node)
            && (state.leader == Some(node) || self_vote.is_some())
        {
            problems.push(format!(
                "says that this node, {node}, leads or voted for itself, but it is not a voter"
            ));
        }
        if let (Some(directory_id), Some(self_vote)) = (meta.directory_id, self_vote)
            && !self_vote.directory.is_nil()
            && self_vote.directory != directory_id
        {
            problems.push(format!(
                "has a vote for this node with directory {}, but its directory is {}",
                base64url(self_vote.directory),
                base64url(directory_id)
            ));
        }
        problems
    }

    /// Checks the index files of each segment. A mismatch is only a note, because a start rebuilds
    /// them.
    fn check_indexes(&mut self) -> Result<()> {
        for segment in &self.plan.source.segments {
            for (check, extension) in [("index", "index"), ("time-index", "timeindex")] {
                let path = segment.path.with_extension(extension);

                // The read limit is well above the 10 MB that an index file of Kafka can have.
                let Ok(Some(bytes)) = atomic::read_small(&path, 64 << 20) else {
                    continue;
                };

                let is_valid = match check {
                    "index" => is_valid_offset_index(
                        segment,
                        &bytes,
                        self.plan.log.end,
                        self.report.in_use,
                    )?,
                    _ => is_valid_time_index(&bytes),
                };
                if !is_valid {
                    let what = format!(
                        "{} does not match its log segment; kraftd rebuilds it at startup, as does \
                         the Java controller after a crash.",
                        path.display()
                    );
                    self.add_note(check, &path, what);
                }
            }
        }
        Ok(())
    }

    /// Adds notes about unexpected producer snapshots, leftover files, directories of earlier
    /// repairs, and unknown files.
    fn check_other_files(&mut self) {
        let listing = &self.plan.source.listing;
        for path in &listing.companion_files {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if offset_in_name(&name, "snapshot").is_some()
                && !matches!(
                    atomic::read_small(path, 64),
                    Ok(Some(bytes)) if bytes == EMPTY_PRODUCER_SNAPSHOT
                )
            {
                let path_text = path.display();
                let what =
                    format!("{path_text} is not the empty producer snapshot that Kafka writes.");
                self.add_note("producer-state", path, what);
            }
        }

        for path in &listing.leftovers {
            let what = format!(
                "{} is left over or being written; the next start deletes it.",
                path.display()
            );
            self.add_note("leftover", path, what);
        }

        for path in &listing.damaged_dirs {
            let path_text = path.display();
            let what =
                format!("{path_text} has the files that a repair replaced; kraftd ignores it.");
            self.add_note("set-aside", path, what);
        }

        for path in &listing.unknown_files {
            let path_text = path.display();
            let what = format!("{path_text} is not a Kafka or kraftd file, and is ignored.");
            self.add_note("stray", path, what);
        }
    }

    fn check_lock(&mut self, root: &Path) {
        let path = root.join(lock::LOCK_FILE);
        let path_text = path.display();
        if self.report.in_use {
            let what = format!(
                "{path_text} is locked: a process is using the directory, and its latest writes \
                 were not read."
            );
            self.add_note("in-use", &path, what);
        } else if path.exists() {
            let what =
                format!("{path_text} was left by a process that was killed; it has no effect.");
            self.add_note("lock", &path, what);
        }
    }
}

/// Compares the entries `listed_epochs` in `leader-epoch-checkpoint` with a log that starts at
/// `log_start`. Returns the first entry that contradicts the log, and whether the list lacks epochs
/// of the log.
fn compare_epochs(
    listed_epochs: &[(Epoch, Offset)],
    log: &ScannedLog,
    log_start: Offset,
) -> (Option<(Epoch, Offset)>, bool) {
    let is_comparable =
        |(_, start): &&(Epoch, Offset)| *start > log_start || log_start == Offset::ZERO;
    let file_entries: Vec<_> = listed_epochs.iter().filter(is_comparable).collect();
    let log_entries: Vec<_> = log.epochs.iter().filter(is_comparable).collect();
    let pairs = file_entries.iter().zip(&log_entries);
    let matching_count = pairs
        .take_while(|(listed, actual)| listed == actual)
        .count();

    // The Java controller lists an epoch before it writes that epoch's first batch. So an entry
    // that starts at the log end, or in a torn tail, does not contradict the log.
    let wrong_entry = file_entries[matching_count..].iter().find(|(_, start)| {
        let is_unwritten = *start == log.end || (log.torn_tail.is_some() && *start > log.end);
        !is_unwritten
    });

    // An entry at the log start offset has the epoch of either the snapshot that ends there or the
    // log's first record. So its epoch cannot be higher than the first record's.
    let first_epoch = log.epoch_before(log_start.next());
    let is_too_new = |(epoch, start): &&(Epoch, Offset)| {
        *start == log_start
            && log_start > Offset::ZERO
            && first_epoch.is_some_and(|log_epoch| *epoch > log_epoch)
    };
    let wrong_first_entry = listed_epochs.first().filter(is_too_new);

    (
        wrong_entry.copied().or(wrong_first_entry).copied(),
        matching_count < log_entries.len(),
    )
}

/// Whether the entries of an offset index (relative offset, position) ascend, and each position has
/// a batch that ends at or before the entry's offset. The batch can end earlier, because a Java
/// follower adds one entry for several batches, with the first batch's position and the last
/// batch's last offset.
fn is_valid_offset_index(
    segment: &MetadataFile,
    bytes: &[u8],
    log_end: Offset,
    in_use: bool,
) -> Result<bool> {
    let mut previous_relative_offset = 0;
    let mut previous_position = 0;
    for entry in bytes.as_chunks::<8>().0 {
        let read_u32 = |start| {
            entry[start..]
                .first_chunk()
                .map_or(0, |bytes| u32::from_be_bytes(*bytes))
        };
        let relative_offset = read_u32(0);
        let position = read_u32(4);
        if (relative_offset, position) == (0, 0) {
            break; // The Java controller preallocates the file, so the rest is zeros.
        }

        let offset = segment.offset().plus(i64::from(relative_offset));
        let position = u64::from(position);
        if in_use && (offset >= log_end || position >= segment.bytes) {
            break; // The entry is for a batch that was appended after the log was opened.
        }

        let is_inside_segment = position + HEADER_BYTES as u64 <= segment.bytes && offset < log_end;
        if relative_offset <= previous_relative_offset
            || position <= previous_position
            || !is_inside_segment
        {
            return Ok(false);
        }

        let header = read_at(&segment.file, position, HEADER_BYTES as u64);
        let header = header.context("read", &segment.path)?;
        let is_batch =
            BatchHeader::parse(&header).is_ok_and(|header| header.last_offset() <= offset);
        if !is_batch {
            return Ok(false);
        }
        previous_relative_offset = relative_offset;
        previous_position = position;
    }
    Ok(bytes.len().is_multiple_of(8))
}

/// Whether the entries of a time index (timestamp, relative offset) ascend, up to the zeros that
/// pad the file.
fn is_valid_time_index(bytes: &[u8]) -> bool {
    let entries = bytes.as_chunks::<12>().0.iter().map_while(|entry| {
        let timestamp = i64::from_be_bytes(*entry.first_chunk::<8>()?);
        let offset = u32::from_be_bytes(*entry.last_chunk::<4>()?);
        let entry = (timestamp, offset);
        (entry != (0, 0)).then_some(entry)
    });
    let entries: Vec<_> = entries.collect();
    let is_sorted = entries.is_sorted_by(|(time, offset), (next_time, next_offset)| {
        time <= next_time && offset <= next_offset
    });
    is_sorted && bytes.len().is_multiple_of(12)
}
