//! A process that executes commands, and leaves a copy of its disk before each system call.

use std::collections::VecDeque;
use std::rc::Rc;

use kraftd_core::disk::{Command, Completion};
use kraftd_core::types::Instant;
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::fs::SyncCallSite;
use kraftd_storage::store::{Job, Store};

use super::invariants::Promise;
use super::state::State;

/// A moment at which the process can end.
#[derive(Debug)]
pub(super) struct Cut {
    pub(super) memory: Memory,
    pub(super) promise: Promise,
    /// The next call, if that is a sync with work to do.
    pub(super) sync: Option<SyncCallSite>,
}

/// A running store.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) memory: Memory,
    pub(super) store: Option<Store>,
    /// What the completions so far add up to.
    pub(super) state: State,
    pub(super) now: Instant,
    pub(super) jobs: Vec<Job>,
    pub(super) cuts: Vec<Cut>,
    /// The error that ended the process.
    pub(super) failure: Option<String>,
}

/// The completions of one piece of work, each with the number of calls before it.
type Done = Vec<(u64, Completion)>;

impl Process {
    pub(super) fn new(memory: Memory) -> Self {
        Self {
            memory,
            store: None,
            state: State::formatted(),
            now: Instant(0),
            jobs: Vec::new(),
            cuts: Vec::new(),
            failure: None,
        }
    }

    /// Runs `work` with a cut before each call and after the last. `promise` gets its result and
    /// the number of calls before a cut.
    pub(super) fn cut<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> T,
        promise: impl Fn(&T, u64) -> Promise,
    ) -> T {
        let memory = self.memory.clone();
        let (_mounted, first) = (memory.mount(), memory.calls());
        let (result, mut history) = memory.record(|| work(self));
        history.push((memory.fork(), None));
        for (calls, (memory, sync)) in (first..).zip(history) {
            self.cuts.push(Cut {
                memory,
                promise: promise(&result, calls),
                sync,
            });
        }
        result
    }

    /// Runs work of the store. `change` applies it to the state: with its last completion, or with
    /// `None` for as much as it may have done when it fails or has no completion.
    fn run(
        &mut self,
        work: impl FnOnce(&mut Self, &mut Done) -> Result<(), String>,
        change: impl Fn(&mut State, Option<&Completion>, &Memory),
    ) {
        if self.failure.is_some() {
            return;
        }
        let before = Rc::new(self.state.started());
        let work = |process: &mut Self| {
            let mut done = Done::new();
            process.failure = work(process, &mut done).err();
            let last = done.pop();
            let completion = last.as_ref().map(|(_, completion)| completion);
            change(&mut process.state, completion, &process.memory);
            let end = process.failure.is_none().then(|| process.memory.calls());
            let completed = last.map(|(calls, _)| calls).or(end);
            (completed, Rc::new(process.state.started()))
        };
        self.cut(work, |(completed, after), calls| {
            let is_completed = completed.is_some_and(|it| it <= calls);
            let before = if is_completed { after } else { &before };
            Promise::Between(Rc::clone(before), Rc::clone(after))
        });
    }

    /// Executes commands that form one group.
    pub(super) fn execute(
        &mut self,
        commands: Vec<Command>,
        change: impl Fn(&mut State, Option<&Completion>, &Memory),
    ) {
        let mut waiting = VecDeque::from(commands);
        let work = |process: &mut Self, done: &mut Done| {
            let store = process.store.as_mut().expect("it was started");
            let next = store.execute(
                process.now,
                waiting.pop_front().expect("a command"),
                &mut || waiting.pop_front(),
                &mut |completion| done.push((process.memory.calls(), completion)),
                &mut |job| process.jobs.push(job),
            );
            let next = next.map_err(|fault| fault.to_string())?;
            assert!(next.is_none() && waiting.is_empty(), "not one group");
            Ok(())
        };
        self.run(work, change);
    }

    pub(super) fn run_job(
        &mut self,
        job: Job,
        change: impl Fn(&mut State, Option<&Completion>, &Memory),
    ) {
        let work = |process: &mut Self, done: &mut Done| match job.run() {
            Some(Completion::Failed(sentence)) => Err(sentence),
            completion => {
                done.extend(completion.map(|it| (process.memory.calls(), it)));
                Ok(())
            }
        };
        self.run(work, change);
    }

    /// Lets a minute pass: the commit mark is synced, and retired files are deleted.
    pub(super) fn wait(&mut self) {
        self.now = self.now.plus_ms(60_000);
        let work = |process: &mut Self, _: &mut Done| {
            let store = process.store.as_mut().expect("it was started");
            store.run_due(process.now).map_err(|it| it.to_string())?;
            assert_eq!(store.next_due(), None);
            Ok(())
        };
        self.run(work, |state, _, _| state.synced_commit = state.commit);
    }

    /// Ends the process without a further call.
    pub(super) fn kill(&mut self) {
        self.memory.revive();
        self.store = None;
        self.jobs.clear();
        self.failure = None;
    }
}
