//! The life of a directory: a format, then random commands, crashes, damage and starts.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use kraftd_core::disk::Command;
use kraftd_core::raft::LossSeverity;
use kraftd_core::types::{OffsetAndEpoch, SplitMix, Timestamp};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::snapshot;
use kraftd_storage::store::Job;

use super::commands::{Commands, snapshot_file};
use super::invariants::{self, Damage, Promise, Verdict, has_extension, invariant};
use super::process::{Cut, Process};
use super::state::{self, ROOT, State, partition};

/// The steps of a life.
pub(super) const STEPS: u64 = 40;

/// A start may refuse these files when they are damaged.
const NOT_REPAIRED: [&str; 2] = ["partition.metadata", "quorum-state"];

#[derive(Debug)]
pub(super) struct Life {
    seed: u64,
    /// The number of the next step.
    pub(super) step: u64,
    /// What the last step did.
    pub(super) name: String,
    pub(super) process: Process,
    ordered: Option<(OffsetAndEpoch, Job)>,
    /// What the next start must find.
    promise: Promise,
    /// This process saved the vote. A crash in an earlier one can leave a loss in one slot only.
    has_voted: bool,
}

impl Life {
    pub(super) fn new(seed: u64) -> Self {
        let memory = Memory::new();
        if seed % 2 == 1 {
            memory.forbid_hard_links();
        }
        Self {
            seed,
            step: 0,
            name: String::new(),
            process: Process::new(memory),
            ordered: None,
            promise: Promise::Formatting,
            has_voted: false,
        }
    }

    /// The life of this seed before the step with this number.
    pub(super) fn before(seed: u64, step: u64) -> Self {
        let mut life = Self::new(seed);
        while life.step < step {
            life.next().expect("a seed repeats its life");
        }
        life
    }

    /// Where an invariant is violated.
    pub(super) fn blame(&self, violation: &str) -> String {
        let (seed, step) = (self.seed, self.step - 1);
        format!("seed {seed}, step {step} ({}): {violation}", self.name)
    }

    /// Takes the next step, and returns the moments in it at which the process can end.
    pub(super) fn next(&mut self) -> Result<Vec<Cut>, String> {
        let rng = &mut self.begin_step();
        match rng.below(20) {
            _ if self.step == 1 => self.format(),
            _ if self.process.store.is_none() => self.start()?,
            0 => self.close()?,
            1 if self.process.state.end().0 > 0 => self.damage(rng)?,
            2 if rng.below(2) == 0 => self.roll_like_java(),
            3..7 if self.process.state.vote.epoch.0 == 0 => self.delete_empty_log(),
            choice => {
                self.send(None, rng);
                if choice < 5 && self.process.failure.is_none() {
                    self.crash(rng);
                }
            }
        }
        Ok(std::mem::take(&mut self.process.cuts))
    }

    /// [`Self::next`] on a disk that works.
    pub(super) fn next_without_faults(&mut self) -> Result<Vec<Cut>, String> {
        let cuts = self.next()?;
        self.process.failure.take().map_or(Ok(cuts), Err)
    }

    /// [`Self::next`] with the step of this name.
    pub(super) fn take(&mut self, name: &str) -> Result<Vec<Cut>, String> {
        let rng = &mut self.begin_step();
        match name {
            "format" => self.format(),
            "start" => self.start()?,
            "close" => self.close()?,
            "damage" => self.damage(rng)?,
            command => {
                self.send(Some(command), rng);
                invariant(self.name == command, &self.name)?;
            }
        }
        let cuts = std::mem::take(&mut self.process.cuts);
        self.process.failure.take().map_or(Ok(cuts), Err)
    }

    /// Each step has its own random numbers, so a fault in one does not change the next.
    fn begin_step(&mut self) -> SplitMix {
        self.step += 1;
        SplitMix::new(SplitMix::new(self.seed).next_u64() ^ (self.step - 1))
    }

    fn send(&mut self, wanted: Option<&str>, rng: &mut SplitMix) {
        let mut commands = Commands {
            process: &mut self.process,
            rng,
            ordered: &mut self.ordered,
        };
        self.name = commands.send(wanted).to_owned();
        self.has_voted |= self.name == "vote";
    }

    fn format(&mut self) {
        self.name = "format".to_owned();
        let formatted = Promise::exactly(&State::formatted());
        let work = |process: &mut Process| {
            process.failure = state::format(&process.memory)
                .err()
                .map(|it| it.to_string());
            process.failure.is_none().then(|| process.memory.calls())
        };
        self.process
            .cut(work, |end, calls| match *end == Some(calls) {
                true => formatted.clone(),
                false => Promise::Formatting,
            });
        self.promise = formatted;
        // Up to 4.3, Kafka formats without the partition's directory.
        if self.seed % 4 == 3 && self.process.failure.is_none() {
            let (memory, file) = (&self.process.memory, "bootstrap.checkpoint");
            let bytes = snapshot_file(OffsetAndEpoch::BOOTSTRAP, Timestamp(0), 1);
            memory.set_free_bytes(None);
            memory.revive();
            memory.remove_all(&partition());
            memory.append(&Path::new(ROOT).join(file), &bytes);
            memory.write_back();
        }
    }

    fn start(&mut self) -> Verdict {
        (self.name, self.has_voted) = ("start".to_owned(), false);
        let work = |process: &mut Process| state::open(&process.memory);
        match self.process.cut(work, |_, _| self.promise.clone()) {
            Ok(mut opened) => {
                let found = State::read(&self.process.memory, &mut opened)?;
                self.promise.check(&found, &self.process.memory)?;
                if matches!(self.promise, Promise::Damaged(_)) {
                    self.delete_ignored_snapshots(&found);
                }
                self.process.store = Some(opened.disk);
                self.process.state = found;
            }
            Err(fault) => self.process.failure = Some(fault.to_string()),
        }
        Ok(())
    }

    /// A start asks the operator to delete a damaged snapshot that the log covers.
    fn delete_ignored_snapshots(&self, found: &State) {
        let ids = found.snapshots.keys().chain([&OffsetAndEpoch::BOOTSTRAP]);
        let used = Vec::from_iter(ids.map(|id| snapshot::path(&partition(), *id)));
        for path in self.process.memory.names(&partition()) {
            if has_extension(&path, "checkpoint") && !used.contains(&path) {
                self.process.memory.remove_all(&path);
            }
        }
    }

    fn end(&mut self, promise: Promise) {
        self.process.kill();
        self.ordered = None;
        self.promise = promise;
    }

    fn close(&mut self) -> Verdict {
        self.name = "close".to_owned();
        let process = &mut self.process;
        process.execute(vec![Command::Close], |state, _, _| {
            state.synced_commit = state.commit;
        });
        if process.failure.is_some() {
            return Ok(());
        }
        let cancelled = self.ordered.take().and_then(|(_, job)| job.run());
        invariant(cancelled.is_none(), "a close does not cancel the snapshot")?;
        process.store = None;
        invariants::is_closed(&process.memory, process.state.end())?;
        self.end(Promise::exactly(&self.process.state));
        Ok(())
    }

    /// The life continues from a moment inside the last step.
    fn crash(&mut self, rng: &mut SplitMix) {
        let cuts = &self.process.cuts;
        let cut = &cuts[rng.below(cuts.len() as u64) as usize];
        let (memory, promise) = (cut.memory.fork(), cut.promise.clone());
        self.end(promise);
        if rng.below(2) == 0 {
            memory.cut_power(rng);
        }
        self.process.memory = memory;
    }

    /// Java starts a segment before the last one is durable, so a tear can precede it.
    fn roll_like_java(&mut self) {
        self.name = "roll like Java".to_owned();
        let state = self.process.state.clone();
        self.end(Promise::exactly(&state));
        if state.ahead().is_none() && state.end().0 > 0 {
            let memory = &self.process.memory;
            memory.set_free_bytes(None);
            let last = invariants::segments(memory).pop().expect("a log");
            memory.append(&last, &[0; 100]);
            let next = format!("{:020}.log", state.end().0 + 1);
            memory.append(&partition().join(next), &[]);
            memory.write_back();
        }
    }

    /// A node that never voted has lost nothing with its log.
    fn delete_empty_log(&mut self) {
        self.name = "delete the empty log".to_owned();
        self.end(Promise::exactly(&self.process.state));
        let memory = &self.process.memory;
        let first = snapshot::path(&partition(), OffsetAndEpoch::BOOTSTRAP);
        if memory.content(&first).is_some() {
            invariants::segments(memory)
                .iter()
                .for_each(|it| memory.remove_all(it));
        }
    }

    /// Flips a bit, or deletes the vote or the whole partition, while no process runs.
    fn damage(&mut self, rng: &mut SplitMix) -> Verdict {
        let mut intact = self.process.state.clone();
        self.end(Promise::exactly(&intact));
        if intact.ahead().is_some() {
            return Ok(());
        }
        let memory = self.process.memory.clone();
        memory.set_free_bytes(None);
        memory.write_back();
        intact.synced_commit = intact.commit;
        let wanted = ["log", "log", "log", "checkpoint", "vote", ""][rng.below(6) as usize];
        let mut files = memory.names(&partition());
        files.retain(|it| memory.content(it).is_some_and(|it| !it.is_empty()));
        files.retain(|it| it.to_string_lossy().ends_with(wanted));
        let Some(path) = files.get(rng.below(files.len() as u64) as usize) else {
            return Ok(());
        };
        memory.remove_all(&Path::new(ROOT).join(".lock"));
        let undamaged = memory.fork();
        let bit = rng.below(8 * memory.content(path).unwrap_or_default().len() as u64);
        let choice = rng.below(12);
        self.name = format!("damage {choice}, bit {bit} of {}", path.display());
        match choice {
            0 => memory.remove_all(&partition()),
            1 => memory.remove_all(&partition().join("quorum-state")),
            _ => memory.flip_bit(path, bit),
        }
        let repaired = memory.fork();
        let mut opened = match state::open(&repaired) {
            Ok(opened) => opened,
            Err(_) if choice > 1 && NOT_REPAIRED.iter().any(|name| path.ends_with(name)) => {
                self.process.memory = undamaged;
                let is_unchanged = repaired.digest() == memory.digest();
                return invariant(is_unchanged, "a refused start changed the directory");
            }
            Err(fault) => return Err(format!("damage is not repaired: {fault}")),
        };
        let damage = Damage {
            repaired: State::read(&repaired, &mut opened)?,
            evidence: set_aside(&memory, &repaired),
            intact,
        };
        let marks = [&damage.intact, &damage.repaired].map(|it| LossSeverity::from(it.vote.loss));
        let may_forget = path.ends_with("kraftd-vote") && !self.has_voted;
        invariant(
            may_forget || marks[1] >= marks[0],
            "damage erases the mark of a loss",
        )?;
        self.promise = Promise::Damaged(Rc::new(damage));
        Ok(())
    }
}

/// The segments and snapshots in the directory that a repair created.
fn set_aside(damaged: &Memory, repaired: &Memory) -> Vec<(PathBuf, Vec<u8>)> {
    let old = damaged.names(&partition());
    let mut new = repaired.names(&partition());
    new.retain(|it| !old.contains(it));
    let files = new.iter().flat_map(|dir| repaired.names(dir));
    let files = files.filter(|it| has_extension(it, "log") || has_extension(it, "checkpoint"));
    let with_content = |path: PathBuf| Some((path.file_name()?.into(), repaired.content(&path)?));
    files.filter_map(with_content).collect()
}
