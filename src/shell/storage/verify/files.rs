//! Compares the small files with the log and with each other, and checks files that a start
//! rebuilds or ignores.

use std::path::Path;

use kraftd_core::raft::{ControlRecord, QuorumState};
use kraftd_core::records::batch::{BatchHeader, HEADER_BYTES};
use kraftd_core::types::ids::{base64url, is_reserved};
use kraftd_core::types::{Epoch, Offset, quote};

use super::{Finding, Report, Severity};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::formats::commit_file::{self, COMMIT_FILE};
use crate::storage::formats::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use crate::storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::storage::formats::quorum_state::{self, QUORUM_STATE_FILE};
use crate::storage::fs::{atomic, lock};
use crate::storage::listing::{Location, numbered};
use crate::storage::log::NO_PRODUCERS;
use crate::storage::misplaced;
use crate::storage::reader::MetadataFile;
use crate::storage::reader::scan::read_at;
use crate::storage::recovery::Plan;
use crate::storage::recovery::log::FoundLog;

pub(super) fn check(
    report: &mut Report,
    plan: &Plan,
    location: &Location,
    meta: Option<Option<MetaProperties>>,
) -> Result<()> {
    let mut files = Files { report, plan };
    files.commit_mark()?;
    files.epochs()?;
    let meta = files.meta(location, meta);
    if let Some(meta) = &meta {
        files.voter(meta);
    }
    files.quorum_state(meta.as_ref())?;
    files.indexes()?;
    files.others();
    if let Some(root) = &location.root {
        files.lock(root);
    }
    Ok(())
}

struct Files<'a> {
    report: &'a mut Report,
    plan: &'a Plan,
}

impl Files<'_> {
    fn wrong(&mut self, check: &'static str, path: &Path, what: String, advice: &str) {
        let finding = Finding::new(Severity::Wrong, check, path, what);
        self.report.add(finding.advise(advice));
    }

    fn note(&mut self, check: &'static str, path: &Path, what: String) {
        self.report.add(Finding::note(check, path, what));
    }

    fn commit_mark(&mut self) -> Result<()> {
        let path = self.plan.source.dir.join(COMMIT_FILE);
        if let Some(mark) = self.plan.mark.as_ref().filter(|_| !self.report.in_use)
            && commit_file::read_slots(&path)?.map(|slots| slots.len()) == Some(1)
        {
            let what = format!(
                "{} has one invalid slot, as after a crash; the other one says that everything \
                 below offset {} is committed.",
                path.display(),
                mark.commit.offset
            );
            self.note("commit-mark", &path, what);
        }
        Ok(())
    }

    /// `leader-epoch-checkpoint` must have the epochs of the log. After a crash the newest can be
    /// missing (kraftd writes it after the log) or start at the end of the log (Java writes it
    /// before).
    fn epochs(&mut self) -> Result<()> {
        const REWRITTEN: &str = "Start kraftd once to rewrite the file from the log; the Java \
            controller would use it unchecked.";
        let (plan, in_use) = (self.plan, self.report.in_use);
        let path = plan.source.dir.join(EPOCH_CHECKPOINT_FILE);
        let shown = path.display();
        let log = &plan.log;
        let Some(found) = &plan.epochs else {
            if self.report.is_wrong(&path) {
                return Ok(()); // It is not a regular file.
            }
            if atomic::read_small(&path, 1)?.is_some() {
                self.wrong("epochs", &path, format!("{shown} is invalid."), REWRITTEN);
            } else if !log.epochs.is_empty() && !in_use {
                self.wrong("epochs", &path, format!("{shown} is missing."), REWRITTEN);
            }
            return Ok(());
        };
        if log.is_damaged || plan.restart_at.is_some() {
            return Ok(());
        }
        // When Java removes the start of the log, the list starts at a checkpoint, which can be
        // after the start of the first segment. In a directory in use, Java may have deleted that
        // one.
        let first = found.first().map_or(log.start, |(_, start)| *start);
        let mut checkpoints = self.report.checkpoints.iter().filter(|it| it.sound);
        let is_moved = first > log.start
            && checkpoints.any(|it| it.id.offset == first || (in_use && it.id.offset > first));
        let begin = if is_moved { first } else { log.start };
        let (wrong, is_behind) = compare_epochs(found, log, begin);
        if let Some((epoch, start)) = wrong.filter(|_| !(in_use && is_behind)) {
            let what = format!(
                "{shown} says that epoch {epoch} begins at offset {start}, but the log does not."
            );
            self.wrong("epochs", &path, what, REWRITTEN);
        } else if is_behind && !in_use {
            let what = format!("{shown} lacks the newest epochs of the log, as after a crash.");
            self.note("epochs", &path, what);
        }
        Ok(())
    }

    /// Returns the content of `meta.properties`, if it is usable.
    fn meta(
        &mut self,
        location: &Location,
        meta: Option<Option<MetaProperties>>,
    ) -> Option<MetaProperties> {
        const RESTORE: &str = "Restore the file as `kraftd format` wrote it, with the ids of the \
            cluster, the node and the directory.";
        let Some(root) = &location.root else {
            let path = self.report.path.clone();
            let what = format!(
                "{} is a partition's directory without its log directory: there is no \
                 {META_PROPERTIES_FILE} to compare with.",
                path.display()
            );
            self.note("meta-properties", &path, what);
            return None;
        };
        let path = root.join(META_PROPERTIES_FILE);
        let shown = path.display();
        let meta = meta?;
        if let Err(fault) = misplaced::check(root, &[]) {
            // As at a start, a node that has run here ignores the other directory.
            let severity = match meta.is_some() && self.plan.source.has_records() {
                true => Severity::Note,
                false => Severity::Wrong,
            };
            let finding = Finding::from_fault("misplaced", fault);
            self.report.add(Finding {
                severity,
                ..finding
            });
            meta.as_ref()?;
        }
        let Some(meta) = meta else {
            let what = format!("{shown} is missing: no controller can start with this directory.");
            let advice = "Restore the file from a backup, or run `kraftd format -g` with the id of \
                          the cluster; in a dynamic quorum add `--no-initial-controllers`.";
            self.wrong("meta-properties", &path, what, advice);
            return None;
        };
        // Any text is a valid cluster id, as in Java.
        let has_no_cluster = meta.cluster_id.is_none();
        let cluster = has_no_cluster.then(|| format!("{shown} has no cluster.id."));
        let node = match meta.node_id {
            None => Some(format!("{shown} has no node.id.")),
            Some(id) => (id.0 < 0).then(|| format!("{shown} has node.id {id}.")),
        };
        let directory = meta.directory_id.filter(|id| is_reserved(*id));
        let directory =
            directory.map(|id| format!("{shown} has the reserved directory.id {}.", base64url(id)));
        for what in [cluster, node, directory].into_iter().flatten() {
            self.wrong("meta-properties", &path, what, RESTORE);
        }
        Some(meta)
    }

    /// The newest voter set must have this node with this directory, or neither of them.
    fn voter(&mut self, meta: &MetaProperties) {
        let path = self.plan.source.dir.with_file_name(META_PROPERTIES_FILE);
        let shown = path.display();
        let voters = self.plan.voters().unwrap_or_default();
        let by_node = voters
            .iter()
            .find(|voter| Some(voter.key.id) == meta.node_id && !voter.key.directory.is_nil());
        let by_directory = voters
            .iter()
            .find(|voter| Some(voter.key.directory) == meta.directory_id);
        let own = meta.directory_id.map(base64url);
        let what = if let Some(voter) = by_node {
            let expected = base64url(voter.key.directory);
            if own.as_ref() == Some(&expected) {
                return;
            }
            let own = own.map_or_else(
                || "no directory.id".to_owned(),
                |id| format!("directory.id {id}"),
            );
            format!(
                "{shown} has {own}, but node {} is a voter with directory {expected}: with another \
                 directory.id the node cannot vote or lead.",
                voter.key.id
            )
        } else if let (Some(voter), Some(node), Some(own)) = (by_directory, meta.node_id, &own) {
            format!(
                "{shown} has node.id {node}, but the voter with its directory {own} is node {}.",
                voter.key.id
            )
        } else {
            if own.is_none() {
                let what = format!("{shown} has no directory.id; the next start adds one.");
                self.note("meta-properties", &path, what);
            }
            return;
        };
        let advice = "If this is the voter's original directory, restore node.id and directory.id \
            in the file. If the directory is new, remove the old voter from the quorum and add \
            this node again.";
        self.wrong("voter-directory", &path, what, advice);
    }

    fn quorum_state(&mut self, meta: Option<&MetaProperties>) -> Result<()> {
        const LOST: &str = "Delete the file: kraftd then recovers the vote.";
        let Some(state) = &self.plan.vote.file else {
            return Ok(());
        };
        let path = self.plan.source.dir.join(QUORUM_STATE_FILE);
        let shown = path.display();
        let mut found = self.contradictions(state, meta);
        // A process can replace the file in between, but not with a text like this.
        let text = atomic::read_small(&path, 1 << 20)?.unwrap_or_default();
        if !quorum_state::is_as_written(&text) {
            found.push(
                "can be read, but neither Kafka nor kraftd writes it like this: a byte may have \
                 changed"
                    .to_owned(),
            );
        }
        let cluster = meta.and_then(|meta| meta.cluster_id.as_deref());
        if let (Some(named), Some(own)) = (quorum_state::named_cluster(&text), cluster)
            && named != own
        {
            found.push(format!(
                "is of cluster {}, but {META_PROPERTIES_FILE} has cluster.id {own}: its epoch and \
                 vote may belong to another cluster",
                quote(&named)
            ));
        }
        for what in found {
            self.wrong("quorum-state", &path, format!("{shown} {what}."), LOST);
        }
        Ok(())
    }

    /// What in the election state contradicts the log and the directory.
    fn contradictions(&self, state: &QuorumState, meta: Option<&MetaProperties>) -> Vec<String> {
        let mut found = Vec::new();
        let log = &self.plan.log;
        let mut control = log.control.iter().rev();
        let leader = control.find_map(|(offset, record)| match record {
            ControlRecord::LeaderChange { leader, .. } => {
                Some((log.epoch_before(offset.next()), leader))
            }
            _ => None,
        });
        if let (Some((epoch, leader)), Some(known)) = (leader, state.leader)
            && epoch == Some(state.epoch)
            && known != *leader
        {
            found.push(format!(
                "has node {known} as the leader of epoch {}, but in the log it is node {leader}",
                state.epoch
            ));
        }
        let Some((meta, node)) = meta.and_then(|meta| Some((meta, meta.node_id?))) else {
            return found;
        };
        let voted = state.voted.filter(|voted| voted.id == node);
        if !state.voters.is_empty()
            && !state.voters.contains(&node)
            && (state.leader == Some(node) || voted.is_some())
        {
            found.push(format!(
                "says that this node, {node}, leads or voted for itself, but it is not a voter"
            ));
        }
        if let (Some(own), Some(voted)) = (meta.directory_id, voted)
            && !voted.directory.is_nil()
            && voted.directory != own
        {
            found.push(format!(
                "has a vote for this node with directory {}, but its directory is {}",
                base64url(voted.directory),
                base64url(own)
            ));
        }
        found
    }

    /// Index files, which a start rebuilds.
    fn indexes(&mut self) -> Result<()> {
        for segment in &self.plan.source.segments {
            for (check, extension) in [("index", "index"), ("time-index", "timeindex")] {
                let path = segment.path.with_extension(extension);
                // Java's index files have at most 10 MB.
                let Ok(Some(bytes)) = atomic::read_small(&path, 64 << 20) else {
                    continue;
                };
                let is_valid = match check {
                    "index" => is_index(segment, &bytes, self.plan.log.end, self.report.in_use)?,
                    _ => is_time_index(&bytes),
                };
                if !is_valid {
                    let what = format!(
                        "{} does not match its log segment; kraftd rebuilds it at startup, as does \
                         the Java controller after a crash.",
                        path.display()
                    );
                    self.note(check, &path, what);
                }
            }
        }
        Ok(())
    }

    /// Producer snapshots, leftovers and unknown files.
    fn others(&mut self) {
        let listing = &self.plan.source.listing;
        for path in &listing.beside_logs {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if numbered(&name, "snapshot").is_some()
                && !matches!(atomic::read_small(path, 64), Ok(Some(bytes)) if bytes == NO_PRODUCERS)
            {
                let shown = path.display();
                let what = format!("{shown} is not the empty producer snapshot that Kafka writes.");
                self.note("producer-state", path, what);
            }
        }
        for path in &listing.leftovers {
            let what = format!(
                "{} is left over or being written; the next start deletes it.",
                path.display()
            );
            self.note("leftover", path, what);
        }
        for path in &listing.set_aside {
            let shown = path.display();
            let what = format!("{shown} has the files that a repair replaced; kraftd ignores it.");
            self.note("set-aside", path, what);
        }
        for path in &listing.strays {
            let shown = path.display();
            let what = format!("{shown} is not a Kafka or kraftd file, and is ignored.");
            self.note("stray", path, what);
        }
    }

    fn lock(&mut self, root: &Path) {
        let path = root.join(lock::LOCK_FILE);
        let shown = path.display();
        if self.report.in_use {
            let what = format!(
                "{shown} is locked: a process is using the directory, and its latest writes were \
                 not read."
            );
            self.note("in-use", &path, what);
        } else if path.exists() {
            let what = format!("{shown} was left by a process that was killed; it has no effect.");
            self.note("lock", &path, what);
        }
    }
}

/// The first entry that contradicts a log with the start `begin`, and whether epochs are missing.
fn compare_epochs(
    found: &[(Epoch, Offset)],
    log: &FoundLog,
    begin: Offset,
) -> (Option<(Epoch, Offset)>, bool) {
    let counts = |entry: &&(Epoch, Offset)| entry.1 > begin || begin == Offset::ZERO;
    let later: Vec<_> = found.iter().filter(counts).collect();
    let own: Vec<_> = log.epochs.iter().filter(counts).collect();
    let pairs = later.iter().zip(&own);
    let equal = pairs.take_while(|(found, own)| found == own).count();
    let wrong = later[equal..].iter().find(|(_, start)| {
        let is_next = *start == log.end || (log.cut.is_some() && *start > log.end);
        !is_next
    });
    // The first entry has the epoch of the checkpoint or of the record there.
    let known = log.epoch_before(begin.next());
    let is_too_new = |(epoch, start): &&(Epoch, Offset)| {
        *start == begin && begin > Offset::ZERO && known.is_some_and(|known| *epoch > known)
    };
    let first = found.first().filter(is_too_new);
    (wrong.copied().or(first).copied(), equal < own.len())
}

/// Whether the entries (relative offset, position) ascend and each position has a batch that ends
/// at or before the offset. Java's followers add one entry for several batches: the position of the
/// first and the last offset of the last.
fn is_index(segment: &MetadataFile, bytes: &[u8], end: Offset, in_use: bool) -> Result<bool> {
    let mut last = (0, 0);
    for entry in bytes.chunks_exact(8) {
        let number = |at| {
            entry[at..]
                .first_chunk()
                .map_or(0, |four| u32::from_be_bytes(*four))
        };
        let (relative, position) = (number(0), number(4));
        if (relative, position) == (0, 0) {
            break; // A running process fills the file with zeros.
        }
        let offset = segment.offset().plus(i64::from(relative));
        let position = u64::from(position);
        if in_use && (offset >= end || position >= segment.bytes) {
            break; // Appended since the log was opened.
        }
        let is_inside = position + HEADER_BYTES as u64 <= segment.bytes && offset < end;
        if relative <= last.0 || position <= last.1 || !is_inside {
            return Ok(false);
        }
        let header = read_at(&segment.file, position, HEADER_BYTES as u64);
        let header = header.context("read", &segment.path)?;
        let is_batch = BatchHeader::parse(&header).is_ok_and(|it| it.last_offset() <= offset);
        if !is_batch {
            return Ok(false);
        }
        last = (relative, position);
    }
    Ok(bytes.len().is_multiple_of(8))
}

/// Whether the entries (timestamp, relative offset) ascend.
fn is_time_index(bytes: &[u8]) -> bool {
    let entries = bytes.chunks_exact(12).map_while(|entry| {
        let (time, offset) = (entry.first_chunk::<8>()?, entry.last_chunk::<4>()?);
        let entry = (i64::from_be_bytes(*time), u32::from_be_bytes(*offset));
        (entry != (0, 0)).then_some(entry)
    });
    let entries: Vec<_> = entries.collect();
    let is_sorted = entries.is_sorted_by(|one, two| one.0 <= two.0 && one.1 <= two.1);
    is_sorted && bytes.len().is_multiple_of(12)
}
