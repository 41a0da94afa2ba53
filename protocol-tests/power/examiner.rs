//! Ends a process at a cut in several ways, starts it again, and cuts that start too.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::path::Path;
use std::rc::Rc;

use kraftd_core::types::SplitMix;
use kraftd_harness::memory_fs::Memory;

use super::invariants::{self, Promise, Verdict, invariant};
use super::process::Cut;
use super::state::{self, ROOT, State};

/// How much was tried.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    /// Moments inside commands and starts of a life.
    pub(super) cuts: u64,
    /// Moments inside the starts after those.
    pub(super) nested_cuts: u64,
    /// Starts that ran. A disk that was seen before needs none.
    pub(super) starts: u64,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.cuts += other.cuts;
        self.nested_cuts += other.nested_cuts;
        self.starts += other.starts;
    }
}

/// What a start reported, with the disk after it.
type Started = Rc<(State, Memory)>;

/// Examines the cuts of one life.
#[derive(Debug)]
pub(super) struct Examiner {
    rng: SplitMix,
    /// Random power cuts at each cut.
    losses: u64,
    /// One start in so many is cut at every call.
    nesting: u64,
    /// The results for disks after a power cut.
    known: BTreeMap<u64, Started>,
    pub(super) tally: Tally,
}

impl Examiner {
    pub(super) fn new(seed: u64, losses: u64, nesting: u64) -> Self {
        Self {
            rng: SplitMix::new(seed),
            losses,
            nesting,
            known: BTreeMap::new(),
            tally: Tally::default(),
        }
    }

    /// Examines the cuts of one step.
    pub(super) fn examine_all(&mut self, cuts: &[Cut]) -> Verdict {
        for (at, cut) in cuts.iter().enumerate() {
            let verdict = self.examine(cut);
            verdict.map_err(|violation| format!("cut {at}: {violation}"))?;
        }
        cuts.last().map_or(Ok(()), |cut| self.examine_unsynced(cut))
    }

    pub(super) fn examine(&mut self, cut: &Cut) -> Verdict {
        self.tally.cuts += 1;
        for loss in 0..=self.losses {
            let memory = cut.memory.fork();
            match loss {
                0 => memory.lose_unsynced(),
                _ => memory.cut_power(&mut self.rng),
            }
            let digest = memory.digest();
            let started = match self.known.get(&digest) {
                Some(started) => Rc::clone(started),
                None => self.start_and_cut(memory, &cut.promise)?,
            };
            cut.promise.check(&started.0, &started.1)?;
            self.known.insert(digest, started);
        }
        // Only the process ends: the start sees what is not durable yet.
        let killed = self.start_and_cut(cut.memory.fork(), &cut.promise);
        let killed = killed.map_err(|violation| format!("after a kill, {violation}"))?;
        self.stays(&killed, &cut.promise)
    }

    /// Another program wrote the directory and synced nothing, as `cp` does.
    fn examine_unsynced(&mut self, cut: &Cut) -> Verdict {
        let memory = cut.memory.fork();
        memory.unsync();
        let started = self.start(memory, &cut.promise)?;
        let verdict = self.stays(&started, &cut.promise);
        verdict.map_err(|violation| format!("after a copy, {violation}"))
    }

    /// The power fails after a start.
    fn stays(&mut self, started: &Started, promise: &Promise) -> Verdict {
        let memory = started.1.fork();
        memory.lose_unsynced();
        let has_segments = invariants::segments(&memory) == invariants::segments(&started.1);
        invariant(has_segments, "the segments of a start are not durable")?;
        invariants::is_durable(&started.0, &self.start_known(memory, promise)?.0)
    }

    fn start_and_cut(&mut self, memory: Memory, promise: &Promise) -> Result<Started, String> {
        let is_cut = self.rng.below(self.nesting) == 0;
        let (started, history) = match is_cut {
            true => memory.record(|| self.start(memory.clone(), promise)),
            false => (self.start(memory, promise), Vec::new()),
        };
        let started = started?;
        promise.check(&started.0, &started.1)?;
        if !is_cut {
            return Ok(started);
        }
        for (memory, _) in history {
            self.tally.nested_cuts += 1;
            memory.cut_power(&mut self.rng);
            let again = self.start_known(memory, promise);
            let verdict = again.and_then(|again| promise.check(&again.0, &again.1));
            verdict.map_err(|violation| format!("after a cut start, {violation}"))?;
        }
        self.stays(&started, promise).map(|()| started)
    }

    /// Starts on a disk after a power cut.
    fn start_known(&mut self, memory: Memory, promise: &Promise) -> Result<Started, String> {
        let digest = memory.digest();
        if let Some(started) = self.known.get(&digest) {
            return Ok(Rc::clone(started));
        }
        let started = self.start(memory, promise)?;
        self.known.insert(digest, Rc::clone(&started));
        Ok(started)
    }

    fn start(&mut self, memory: Memory, promise: &Promise) -> Result<Started, String> {
        self.tally.starts += 1;
        let identity = Path::new(ROOT).join("meta.properties");
        if matches!(promise, Promise::Formatting) && memory.content(&identity).is_none() {
            state::format(&memory).map_err(|fault| format!("format fails again: {fault}"))?;
        }
        let opened = state::open(&memory);
        let mut opened = opened.map_err(|fault| format!("the start is refused: {fault}"))?;
        let found = State::read(&memory, &mut opened)?;
        memory.revive();
        Ok(Rc::new((found, memory)))
    }
}
