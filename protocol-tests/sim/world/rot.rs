//! Bits and blocks of the log and its snapshots that change on the disk, also in a directory as
//! Java leaves it.

use std::ops::Range;
use std::path::{Path, PathBuf};

use kraftd_core::disk::Recovered;
use kraftd_core::types::Offset;
use kraftd_harness::memory_fs::Memory;

use super::World;
use crate::chance::{Chance, any};
use crate::disk::{self, partition};
use crate::invariants::cuts_admitted::{self, SilentCut};

const SECTOR_BYTES: usize = 512;
pub(super) const PAGE_BYTES: usize = 4_096;

/// Java deletes this file when it starts.
const GUARD_FILE: &str = "00000000000000000000.kraftd-vote.deleted";

/// Damage in one file.
#[derive(Clone, Debug)]
pub(super) struct Rot {
    pub file: PathBuf,
    pub change: Change,
    /// The directory has none of kraftd's files.
    pub is_of_java: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Bit(u64),
    Zeros(Range<usize>),
}

impl Rot {
    pub(super) fn name(&self) -> &'static str {
        match &self.change {
            _ if self.is_of_java => "damage in a log of Java",
            Change::Bit(_) => "bit rot",
            Change::Zeros(bytes) if bytes.len() <= SECTOR_BYTES => "sector of zeros",
            Change::Zeros(_) => "page of zeros",
        }
    }

    pub(super) fn apply(&self, memory: &Memory) {
        if self.is_of_java {
            for name in [GUARD_FILE, "kraftd-vote", "kraftd-commit"] {
                memory.remove_all(&partition().join(name));
            }
        }
        match &self.change {
            Change::Bit(bit) => memory.flip_bit(&self.file, *bit),
            Change::Zeros(bytes) => {
                let mut content = memory.content(&self.file).expect("a file");
                let end = bytes.end.min(content.len());
                content[bytes.start..end].fill(0);
                memory.overwrite(&self.file, &content);
            }
        }
    }

    /// Whether an untouched batch below `end` follows. `intact` has the files before the damage.
    fn has_later_batch(&self, intact: &Memory, end: Offset) -> bool {
        let after = match &self.change {
            Change::Bit(bit) => *bit as usize / 8 + 1,
            Change::Zeros(bytes) => bytes.end,
        };
        let files = segments(intact).into_iter();
        files.filter(|file| *file >= self.file).any(|file| {
            let starts = batch_starts(intact, &file, end);
            starts.iter().any(|at| file > self.file || *at >= after)
        })
    }
}

pub(super) fn segments(memory: &Memory) -> Vec<PathBuf> {
    let mut names = memory.names(&partition());
    names.retain(|it| it.extension().is_some_and(|it| it == "log"));
    names
}

/// The positions of the batches below `end` in a segment that is intact up to there.
fn batch_starts(memory: &Memory, file: &Path, end: Offset) -> Vec<usize> {
    let content = memory.content(file).unwrap_or_default();
    let number = |at: usize, bytes: usize| {
        let bytes = content.get(at..at + bytes)?.iter();
        Some(bytes.fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    };
    let name = file.file_stem().and_then(|it| it.to_str()?.parse().ok());
    let (mut starts, mut at, mut offset) = (Vec::new(), 0, name.unwrap_or(0_usize));
    while offset < end.0 as usize
        && let Some((length, last_delta)) = number(at + 8, 4).zip(number(at + 23, 4))
    {
        starts.push(at);
        (at, offset) = (at + 12 + length, offset + last_delta + 1);
    }
    starts
}

impl World {
    pub(super) fn draw_rot(&mut self, at: usize) -> Option<Rot> {
        let (disk, rng) = (&self.hosts[at].disk, &mut self.rng.faults);
        let files = disk.memory.names(&partition()).into_iter();
        let files = files.filter(|it| {
            it.extension()
                .is_some_and(|it| it == "log" || it == "checkpoint")
        });
        let file = any(rng, files)?;
        let bits = 8 * disk.memory.content(&file)?.len() as u64;
        let bit = (bits > 0).then_some(rng.below(bits))?;
        let block = |bytes: usize| {
            let start = bit as usize / 8 / bytes * bytes;
            Change::Zeros(start..start + bytes)
        };
        let (is_bit, own) = (rng.below(4) > 0, &mut self.file_faults.rng);
        let change = match is_bit {
            _ if Chance(300).hits(own) => block(PAGE_BYTES),
            true => Change::Bit(bit),
            false => block(SECTOR_BYTES),
        };
        // Java must not run on a directory with a recorded loss.
        let is_of_java = disk.loss.is_none() && Chance(400).hits(own);
        Some(Rot {
            file,
            change,
            is_of_java,
        })
    }

    /// The start after this damage has found a shorter log, and reports no new loss.
    pub(super) fn check_silent_cut(&self, at: usize, rot: &Rot, found: &Recovered) {
        let (host, end) = (&self.hosts[at], found.log_end);
        let (old, voters) = (&host.disk, disk::voters(found).unwrap_or_default());
        let is_alone = matches!(&voters[..], [only] if only.key.id == host.key.id);
        let cut = SilentCut {
            end,
            synced_end: match rot.is_of_java {
                true => Offset::ZERO,
                false => old.commit.max(old.started_end.min(old.view.end())),
            },
            is_of_java: rot.is_of_java,
            has_later_batch: rot.has_later_batch(&old.memory, old.view.end()),
            leaves_one_voter: is_alone && old.options.repair.has_peers,
        };
        // A node without its vote and its log has nothing more to admit.
        if !old.lacks_vote_and_records() {
            cuts_admitted::holds(at, &cut);
        }
    }
}
