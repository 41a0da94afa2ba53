//! What the files contain when the disk reports a write, read without the code of `storage`. A Java
//! controller must be able to continue on them.
//!
//! * `quorum-state` has the epoch, the vote and the leader. It may lack the winner of its own vote.
//! * The segments are named after their first offsets, and hold the durable log without a gap. Each
//!   entry of an index names the batch at its position.
//! * A move of the start deletes the segments and the snapshots before it, and keeps its snapshot.
//! * `leader-epoch-checkpoint` has only epochs of the log, and after a while all of them.
//! * `kraftd-commit` has the commits that preceded the last append, and none beyond the log.
//!
//! The log is read after each cut, and after some of the appends.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
use kraftd_core::disk::{Command, Completion};
use kraftd_core::node::Event;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Token};

use super::{Invariant, Node};
use crate::disk::partition;

/// One of this many appends is checked.
const APPENDS: u64 = 50;

/// The epochs may follow this late, and then with the next command.
const EPOCHS_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Files {
    appends: u64,
    /// The commit offset before each open append that will be checked, and its time.
    commits: BTreeMap<Token, (Offset, u64)>,
    /// The snapshot at the new start of each open cut.
    starts: BTreeMap<Token, OffsetAndEpoch>,
    /// The last epoch of the durable log, and when it became that.
    epoch_began: Option<(Epoch, u64)>,
}

fn text(node: &Node<'_>, name: &str) -> String {
    let bytes = node.disk.memory.content(&partition().join(name));
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

/// The files with this extension by the offsets in their names.
fn files(node: &Node<'_>, extension: &str) -> BTreeMap<Offset, PathBuf> {
    let names = node.disk.memory.names(&partition()).into_iter();
    let names = names.filter(|path| path.extension().is_some_and(|it| it == extension));
    let offset = |path: &PathBuf| path.file_name()?.to_str()?.get(..20)?.parse().ok();
    BTreeMap::from_iter(names.filter_map(|path| Some((Offset(offset(&path)?), path))))
}

fn check_state(node: &Node<'_>) {
    let (text, state) = (text(node, "quorum-state"), &node.facts.saved);
    let file: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let [leader, voted] =
        [state.leader, state.voted.map(|it| it.id)].map(|it| it.map_or(-1, |id| id.0));
    let is_won = file["leaderId"] == -1 && file["votedId"] == leader && leader != node.key.id.0;
    invariant!(
        file["leaderEpoch"] == state.epoch.0
            && file["data_version"] == state.kraft_version
            && (is_won || (file["leaderId"] == leader && file["votedId"] == voted)),
        "node {} has saved {state:?} as {text}",
        node.key.id
    );
}

fn check_segments(node: &Node<'_>) {
    let (log, memory, mut next) = (&node.disk.durable, &node.disk.memory, None);
    for (base, path) in files(node, "log") {
        let mut bytes = Bytes::from(memory.content(&path).unwrap_or_default());
        let (size, mut end, mut lasts) = (bytes.len(), base, BTreeMap::new());
        invariant!(
            next.is_none_or(|next| next == base),
            "{path:?} follows {next:?}"
        );
        while let Some(batch) = Batch::take_from(&mut bytes).expect("valid batches") {
            let (offset, epoch) = (batch.end_offset(), batch.epoch());
            invariant!(
                batch.base_offset() == end
                    && (offset < log.base() || log.has(OffsetAndEpoch { offset, epoch })),
                "{path:?} has a batch of {epoch} up to {offset} after {end}"
            );
            lasts.insert(size - bytes.len() - batch.size(), offset.0 - 1 - base.0);
            end = offset;
        }
        invariant!(bytes.is_empty(), "{path:?} ends inside a batch");
        let index = memory
            .content(&path.with_extension("index"))
            .unwrap_or_default();
        for entry in index
            .as_chunks::<8>()
            .0
            .iter()
            .map(|it| u64::from_be_bytes(*it))
        {
            let (last, position) = ((entry >> 32) as i64, entry as u32 as usize);
            // A power cut can leave zeros in a file that no start reads.
            invariant!(
                entry == 0 || lasts.get(&position) == Some(&last),
                "the index of {path:?} has {last} at {position}"
            );
        }
        next = Some(end);
    }
    invariant!(
        next == Some(log.end()),
        "the segments end at {next:?}, not at {}",
        log.end()
    );
}

/// A node can finish a snapshot of its own after a fetched one has replaced its log.
fn check_start(node: &Node<'_>, start: OffsetAndEpoch, is_replaced: bool) {
    let segments = Vec::from_iter(files(node, "log").into_keys());
    let snapshots = Vec::from_iter(files(node, "checkpoint").into_keys());
    invariant!(
        segments.first().is_some_and(|it| *it <= start.offset)
            && segments.get(1).is_none_or(|it| *it > start.offset)
            && snapshots.contains(&start.offset)
            && (is_replaced || snapshots[0] == start.offset),
        "a log from {start} has the segments {segments:?} and the snapshots {snapshots:?}"
    );
}

fn check_commit(node: &Node<'_>, least: Offset) {
    let text = text(node, "kraftd-commit");
    // After a restore in place, the slot with the lower sequence number can have any offset.
    let number = |slot: &str, at| slot.split(' ').nth(at)?.parse::<i64>().ok();
    let slots = text
        .lines()
        .filter_map(|it| number(it, 2).zip(number(it, 3)));
    let stored = Offset(slots.max().unwrap_or_default().1);
    invariant!(
        (least..=node.disk.durable.end()).contains(&stored),
        "node {} has stored the commit offset {stored} after {least}: {text}",
        node.key.id
    );
}

impl Files {
    /// The disk has executed its last command at `time` or later.
    fn check_epochs(&self, node: &Node<'_>, time: u64) {
        let (text, log) = (text(node, "leader-epoch-checkpoint"), &node.disk.durable);
        let entry = |line: &str| {
            let (epoch, start) = line.split_once(' ')?;
            Some((epoch.parse::<i32>().ok()?, start.parse::<i64>().ok()?))
        };
        let mut stored = Vec::from_iter(text.lines().filter_map(entry));
        let pairs = log.ends().zip(log.ends().skip(1));
        let starts = pairs.filter(|(before, end)| before.epoch != end.epoch);
        let mut all = Vec::from_iter(starts.map(|(before, end)| (end.epoch.0, before.offset.0)));
        for epochs in [&mut stored, &mut all] {
            epochs.retain(|it| it.1 > node.disk.start.0);
        }
        // A failed write of the file is reported after the append.
        let is_sound = !node.disk.has_failed && !node.disk.is_full;
        let is_due = is_sound && self.epoch_began.is_some_and(|it| time > it.1 + EPOCHS_MS);
        invariant!(
            all.starts_with(&stored) && (!is_due || stored == all),
            "node {} has the epochs {all:?}, but its file {stored:?}",
            node.key.id
        );
    }
}

impl Invariant for Files {
    fn writes(&mut self, node: &mut Node<'_>, command: &Command) {
        match command {
            Command::Append { token, .. } => {
                self.appends += 1;
                if self.appends % APPENDS == 5 {
                    self.commits
                        .insert(*token, (node.facts.commit.offset, node.now));
                }
            }
            Command::MoveLogStart { token, to: id } | Command::RestartLog { token, at: id } => {
                self.starts.insert(*token, *id);
            }
            _ => {}
        }
    }

    fn event(&mut self, node: &mut Node<'_>, event: &Event) {
        let Event::Disk(completion) = event else {
            return;
        };
        let mut time = 0;
        match completion {
            Completion::QuorumStateSaved(_) => return check_state(node),
            Completion::Appended(token) => {
                let last = node.disk.durable.last();
                if self.epoch_began.is_none_or(|it| it.0 != last.epoch) {
                    self.epoch_began = Some((last.epoch, node.now));
                }
                let Some((commit, began)) = self.commits.remove(token) else {
                    return;
                };
                check_commit(node, commit);
                time = began;
            }
            Completion::Truncated { .. } => self.epoch_began = None,
            Completion::LogStartMoved { token, .. } | Completion::LogRestarted { token } => {
                let start = self.starts.remove(token).expect("an open cut");
                check_start(
                    node,
                    start,
                    matches!(completion, Completion::LogRestarted { .. }),
                );
            }
            _ => return,
        }
        check_segments(node);
        self.check_epochs(node, time);
    }
}
