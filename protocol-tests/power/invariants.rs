//! What a start must find after a cut.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use kraftd_core::raft::{Loss, LossSeverity};
use kraftd_core::types::Offset;
use kraftd_harness::memory_fs::Memory;

use super::state::{State, partition};

/// A violated invariant, with the details after a colon.
pub(super) type Verdict = Result<(), String>;

pub(super) fn invariant(holds: bool, violation: &str) -> Verdict {
    holds.then_some(()).ok_or_else(|| violation.to_owned())
}

/// What the disk has reported when it is cut.
#[derive(Clone, Debug)]
pub(super) enum Promise {
    /// `format` has not returned. It can be repeated unless the directory is complete.
    Formatting,
    /// The first state is completed, and a command leads to the second.
    Between(Rc<State>, Rc<State>),
    Damaged(Rc<Damage>),
}

/// A directory that the disk or an operator changed.
#[derive(Debug)]
pub(super) struct Damage {
    pub(super) intact: State,
    /// The result of a start without a cut.
    pub(super) repaired: State,
    /// The files that this start set aside.
    pub(super) evidence: Vec<(PathBuf, Vec<u8>)>,
}

impl Promise {
    pub(super) fn exactly(state: &State) -> Self {
        let state = Rc::new(state.started());
        Self::Between(Rc::clone(&state), state)
    }

    /// `memory` is the disk after the start that reported `found`.
    pub(super) fn check(&self, found: &State, memory: &Memory) -> Verdict {
        let formatted = State::formatted();
        let (verdict, before, after) = match self {
            Self::Formatting => (between(&formatted, &formatted, found), &formatted, None),
            Self::Between(before, after) => {
                (between(before, after, found), &**before, Some(&**after))
            }
            Self::Damaged(it) => (it.check(found, memory), &it.intact, Some(&it.repaired)),
        };
        verdict.map_err(|violation| {
            let [before, after, found] =
                [before, after.unwrap_or(before), found].map(State::summary);
            format!("{violation}:\n  before {before}\n  after  {after}\n  found  {found}")
        })
    }
}

fn is_between(one: Offset, found: Offset, other: Offset) -> bool {
    (one.min(other)..=one.max(other)).contains(&found)
}

fn between(before: &State, after: &State, found: &State) -> Verdict {
    let both = [before, after];
    invariant(
        both.iter().any(|it| it.vote.loss == found.vote.loss),
        "a loss is invented or forgotten",
    )?;
    invariant(
        both.iter().any(|it| found.has_vote_of(it)),
        "the vote is not the last one",
    )?;
    invariant(
        both.iter().any(|it| found.is_part_of(it)),
        "records are invented or came back",
    )?;
    // A snapshot replaces the log at once. Appends and truncations can stop in between.
    let has_end = match after.base() != before.base() {
        true => both.iter().any(|it| it.end() == found.end()),
        false => is_between(before.end(), found.end(), after.end()),
    };
    invariant(has_end, "completed records are lost")?;
    invariant(
        is_between(before.start, found.start, after.start),
        "the log starts elsewhere",
    )?;
    let mut kept = before.snapshots.keys();
    invariant(
        kept.all(|id| !after.snapshots.contains_key(id) || found.snapshots.contains_key(id)),
        "a completed snapshot is lost",
    )?;
    has_no_other_snapshots(found, &both)?;
    invariant(
        (before.synced_commit..=after.commit).contains(&found.commit),
        "the commit offset is lost or invented",
    )?;
    is_consistent(found)
}

fn has_no_other_snapshots(found: &State, known: &[&State]) -> Verdict {
    let is_known = |(id, bytes)| known.iter().any(|it| it.snapshots.get(id) == Some(bytes));
    invariant(
        found.snapshots.iter().all(is_known),
        "a snapshot is invented or came back",
    )
}

fn is_consistent(found: &State) -> Verdict {
    let base = found.base().offset;
    invariant(
        found.start <= base && base.max(found.commit) <= found.end(),
        "snapshot, log and commit offset do not fit",
    )
}

/// A start reports the same after a power cut.
pub(super) fn is_durable(reported: &State, found: &State) -> Verdict {
    between(reported, reported, found).map_err(|violation| {
        let (reported, found) = (reported.summary(), found.summary());
        format!("a start reported what is not durable ({violation}):\n  {reported}\n  {found}")
    })
}

impl Damage {
    /// A start admits what it lost. Only the last batch can look like a torn write, if neither a
    /// commit offset nor a snapshot covers it.
    fn check(&self, found: &State, memory: &Memory) -> Verdict {
        let (intact, loss) = (&self.intact, found.vote.loss);
        invariant(found.is_part_of(intact), "records are invented")?;
        is_consistent(found)?;
        let last = intact.batches.last().map(|it| it.base_offset());
        let known = intact.synced_commit.max(intact.base().offset);
        let needed = last.filter(|last| *last >= known);
        if found.end() < needed.unwrap_or_else(|| intact.end()) {
            let is_admitted = match loss {
                Some(Loss::Records(epoch, end)) => {
                    (epoch, end) >= (intact.last_epoch(), intact.end())
                }
                other => LossSeverity::from(other) == LossSeverity::Lost,
            };
            invariant(is_admitted, "records are lost without a mark")?;
        }
        // `quorum-state` has no checksum, and a higher epoch does no harm.
        let has_vote = found.vote.epoch > intact.vote.epoch
            || (found.vote.epoch == intact.vote.epoch
                && intact
                    .vote
                    .voted
                    .is_none_or(|it| found.vote.voted == Some(it)));
        invariant(
            has_vote || loss.is_some_and(|loss| !matches!(loss, Loss::Records(..))),
            "the vote is lost without a mark",
        )?;
        invariant(
            LossSeverity::from(loss) >= LossSeverity::from(self.repaired.vote.loss),
            "a loss is forgotten",
        )?;
        invariant(
            found.end() >= self.repaired.end(),
            "an interrupted repair loses intact records",
        )?;
        self.has_evidence(memory)
    }

    /// Each file that a repair removes is in one of the directories `damaged-N`.
    pub(super) fn has_evidence(&self, memory: &Memory) -> Verdict {
        let mut places = memory.names(&partition());
        places.push(partition());
        let is_kept = |(name, bytes): &(PathBuf, Vec<u8>)| {
            let mut copies = places.iter().map(|dir| memory.content(&dir.join(name)));
            copies.any(|copy| copy.as_ref() == Some(bytes))
        };
        invariant(self.evidence.iter().all(is_kept), "a damaged file is lost")
    }
}

/// After a close, Java finds the indexes of the last segment and the file that marks its end.
pub(super) fn is_closed(memory: &Memory, end: Offset) -> Verdict {
    let cut = memory.fork();
    cut.lose_unsynced();
    let last = segments(memory).pop().expect("a log");
    let mut indexes = ["index", "timeindex"]
        .iter()
        .map(|it| last.with_extension(it));
    invariant(
        indexes.all(|path| cut.content(&path) == memory.content(&path)),
        "the indexes of a closed log are not durable",
    )?;
    let mark = partition().join(format!("{:020}.snapshot", end.0));
    invariant(cut.content(&mark).is_some(), "a close is not durable")
}

pub(super) fn segments(memory: &Memory) -> Vec<PathBuf> {
    let mut names = memory.names(&partition());
    names.retain(|it| has_extension(it, "log"));
    names
}

pub(super) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|it| it == extension)
}
