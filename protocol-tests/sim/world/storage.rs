//! The threads of the disk: they run the real `Store`, and each write takes a random time.

use std::cell::RefCell;

use kraftd_core::disk::{Command, Completion, ReceiveError, SnapshotOrder, SnapshotPart};
use kraftd_core::node;
use kraftd_core::raft::Loss;
use kraftd_core::types::{Offset, OffsetAndEpoch};
use kraftd_storage::store::JobKind;

use super::long_work::Interruption;
use super::{Event, World};
use crate::chance::Chance;
use crate::disk::Change;
use crate::process::PLENTY_OF_BYTES;

impl World {
    /// A node submits a command.
    pub(super) fn submit(&mut self, at: usize, command: Command) {
        self.note_command(at, &command);
        let Some(process) = &mut self.hosts[at].process else {
            return;
        };
        process.is_receiving |= matches!(command, Command::ReceiveSnapshot(_));
        let Some(read) = process.store.reader().job(&command) else {
            return process.commands.push_back(command);
        };
        process.jobs.push(read);
        let (life, takes) = (process.life, self.config.disk.draw(&mut self.rng.disk));
        self.at(takes, Event::JobDone(at, life, JobKind::Read));
    }

    fn note_command(&mut self, at: usize, command: &Command) {
        let host = &mut self.hosts[at];
        let (id, commit) = (
            host.key.id.0,
            host.raft().and_then(|it| it.high_watermark()),
        );
        let disk = &mut host.disk;
        match command {
            Command::Append { token, batches, .. } => {
                let from = disk.view.end();
                self.invariants
                    .logs
                    .append(id, &mut disk.view, batches.clone());
                let ends = disk.view.range(from, Offset(i64::MAX)).to_vec();
                disk.open.push_back((*token, Change::Append(ends)));
                self.maybe_crash(at, Chance(5));
            }
            Command::Truncate { token, end } => {
                let commit = commit.unwrap_or_default();
                self.invariants.committed.truncates(id, *end, commit);
                disk.view.truncate(*end);
                disk.started_end = Offset::ZERO;
                disk.open.push_back((*token, Change::Truncate(*end)));
                self.count("log truncated");
                self.count_interruption(at, Interruption::Truncation);
                self.maybe_crash(at, Chance(150));
            }
            Command::MoveLogStart { to, .. } => {
                disk.start = to.offset;
                self.count("old log deleted");
                self.maybe_crash(at, Chance(150));
            }
            Command::DeleteSnapshot(_) => {
                self.count("snapshot deleted between two others");
                self.maybe_crash(at, Chance(150));
            }
            Command::RestartLog { token, at: id } => {
                (disk.view, disk.start) = (crate::journal::Journal::new(*id), id.offset);
                disk.started_end = Offset::ZERO;
                disk.open.push_back((*token, Change::Restart(*id)));
                self.count("log replaced by a snapshot");
                self.count_interruption(at, Interruption::ReplacedLog);
                self.maybe_crash(at, Chance(150));
            }
            Command::SaveQuorumState { token, state } => {
                let change = Change::QuorumState(state.clone());
                disk.open.push_back((*token, change));
                self.maybe_crash(at, Chance(20));
            }
            Command::SaveCommit { commit } => {
                disk.commit = disk.commit.max(commit.offset);
                if commit.offset > disk.durable.end() {
                    self.maybe_crash(at, Chance(15));
                }
                self.committed(at, *commit);
            }
            Command::ReceiveSnapshot(SnapshotPart { id, .. })
            | Command::WriteSnapshot(SnapshotOrder { id, .. }) => {
                disk.snapshots.push(*id);
                if self.config.faults.disk > 0 && Chance(100).hits(&mut self.rng.faults) {
                    self.fail_disk(at);
                }
            }
            Command::Read { .. } | Command::ReadSnapshot { .. } | Command::Close => {}
        }
    }

    /// Begins the next command if the disk thread is idle. Only syncs take time.
    pub(super) fn drive_disk(&mut self, at: usize) {
        while let Some(process) = self.hosts[at].process.as_mut().filter(|it| !it.is_writing) {
            match process.commands.front() {
                None => return,
                Some(Command::SaveCommit { .. } | Command::WriteSnapshot(_))
                    if self.sickness.of(at).sync_ms == 0 =>
                {
                    let completions = self.execute_command(at);
                    self.deliver(at, completions);
                }
                Some(_) => {
                    process.is_writing = true;
                    let life = process.life;
                    let mut takes = self.config.disk.draw(&mut self.rng.disk);
                    if self.config.stall.hits(&mut self.rng.disk) {
                        takes += self.config.stall_ms.draw(&mut self.rng.disk);
                        self.count("slow write");
                    }
                    self.at(takes, Event::DiskDone(at, life));
                }
            }
        }
    }

    pub(super) fn disk_done(&mut self, at: usize, life: u64) {
        if !self.is_life(at, life) {
            return;
        }
        if self.sickness.of(at).sync_ms > 0 {
            return self.write_slowly(at, life);
        }
        let completions = self.execute_command(at);
        self.end_write(at, completions);
    }

    pub(super) fn end_write(&mut self, at: usize, completions: Vec<Completion>) {
        self.deliver(at, completions);
        if let Some(process) = &mut self.hosts[at].process {
            process.is_writing = false;
        }
        self.drive_disk(at);
    }

    fn deliver(&mut self, at: usize, completions: Vec<Completion>) {
        if self.cut_power_after_rename(at) {
            return;
        }
        for completion in completions {
            self.input(at, node::Event::Disk(completion));
        }
    }

    /// Executes the first command, with the appends that share its sync.
    pub(super) fn execute_command(&mut self, at: usize) -> Vec<Completion> {
        let process = self.hosts[at].process.as_mut().expect("a process");
        let command = process.commands.pop_front().expect("a command");
        let mut completions = Vec::new();
        if matches!(&command, Command::ReceiveSnapshot(part) if part.position == 0) {
            completions.extend(self.run_job(at, JobKind::CheckSnapshot));
        }
        let host = &mut self.hosts[at];
        let process = host.process.as_mut().expect("a process");
        let (now, life) = (process.clock.local(self.now), process.life);
        let (mut done, mut jobs) = (Vec::new(), Vec::new());
        let waiting = RefCell::new(&mut process.commands);
        let mounted = host.disk.memory.mount();
        let result = process.store.execute(
            now,
            command,
            &mut || waiting.borrow_mut().pop_front(),
            &mut |completion| done.push(completion),
            &mut |job| jobs.push(job),
        );
        match result.and_then(|next| process.store.run_due(now).map(|()| next)) {
            Ok(next) => next
                .into_iter()
                .for_each(|it| process.commands.push_front(it)),
            Err(fault) => {
                process.commands.clear();
                done.push(Completion::Failed(fault.to_string()));
            }
        }
        drop(mounted);
        let kinds: Vec<JobKind> = jobs.iter().map(|job| job.kind()).collect();
        process.jobs.extend(jobs);
        for kind in kinds {
            let takes = match kind {
                JobKind::WriteSnapshot => self.rng.disk.below(200),
                _ => self.config.disk.draw(&mut self.rng.disk),
            };
            self.at(takes, Event::JobDone(at, life, kind));
        }
        done.iter().for_each(|it| self.note_completion(at, it));
        if let Some(Completion::Appended(_)) = done.last() {
            self.check_append_is_named(at);
        }
        completions.extend(done);
        completions
    }

    pub(super) fn job_done(&mut self, at: usize, life: u64, kind: JobKind) {
        if self.is_life(at, life) {
            let mut completion = self.run_job(at, kind);
            if let Some(Completion::SnapshotWritten { stored, free_bytes }) = &mut completion {
                free_bytes.get_or_insert(PLENTY_OF_BYTES);
                let loaded = self.load(at, stored.id).map(drop);
                invariant!(loaded.is_ok(), "{at} wrote a snapshot: {loaded:?}");
            }
            self.deliver(at, completion.into_iter().collect());
        }
    }

    /// Runs the oldest job of this kind.
    fn run_job(&mut self, at: usize, kind: JobKind) -> Option<Completion> {
        let host = &mut self.hosts[at];
        let jobs = &mut host.process.as_mut()?.jobs;
        let job = jobs.remove(jobs.iter().position(|job| job.kind() == kind)?);
        let _mounted = host.disk.memory.mount();
        job.run().inspect(|it| self.note_completion(at, it))
    }

    fn note_completion(&mut self, at: usize, completion: &Completion) {
        let disk = &mut self.hosts[at].disk;
        match completion {
            Completion::Appended(token)
            | Completion::Truncated { token, .. }
            | Completion::LogRestarted { token } => disk.complete(*token),
            Completion::QuorumStateSaved(token) => {
                let was_recovering = disk.loss.is_some_and(|it| it != Loss::Empty);
                disk.complete(*token);
                self.invariants.votes.durable(at, disk.state.as_ref());
                if was_recovering && disk.loss.is_none() {
                    self.count("recovery complete");
                }
            }
            Completion::SnapshotPartWritten { .. } => self.count("part of a snapshot written"),
            Completion::SnapshotReceived { outcome, .. } => match outcome {
                Ok(_) => self.maybe_crash(at, Chance(150)),
                Err(ReceiveError::Invalid(_)) => self.count("fetched snapshot damaged"),
                Err(ReceiveError::NoSpace(_)) => self.count("disk full for a snapshot"),
            },
            Completion::Failed(_) => {
                self.hosts[at]
                    .process
                    .iter_mut()
                    .for_each(|it| it.has_failed = true);
            }
            Completion::SnapshotWritten { .. } => self.count("snapshot written"),
            Completion::SnapshotNotWritten { .. } => self.count("snapshot not written"),
            Completion::Read { .. } => self.count("log read from the disk"),
            _ => {}
        }
    }

    /// The threads work until they are done or fail. The node learns nothing of it.
    pub(super) fn drain_disk(&mut self, at: usize) {
        let mut kinds = [JobKind::WriteSnapshot, JobKind::CheckSnapshot].map(Some);
        while let Some(process) = &self.hosts[at].process {
            let kind = kinds.get_mut(self.rng.disk.below(3) as usize);
            let completions = match kind.and_then(Option::take) {
                Some(kind) => self.run_job(at, kind).into_iter().collect(),
                None if !process.commands.is_empty() => self.execute_command(at),
                None if kinds == [None; 2] => return,
                None => continue,
            };
            if let Some(Completion::Failed(_)) = completions.last() {
                return;
            }
        }
    }

    pub(super) fn snapshot_loaded(&mut self, at: usize, life: u64, id: OffsetAndEpoch) {
        if !self.is_life(at, life) {
            return;
        }
        let loaded = self.load(at, id).map(Box::new);
        let loaded = loaded.map_err(|reason| node::FailedSnapshotLoad { id, reason });
        self.count("snapshot loaded");
        if let Some(process) = &mut self.hosts[at].process {
            process.is_receiving = false;
            process.is_loading = false;
        }
        self.input(at, node::Event::SnapshotLoaded(loaded));
    }

    /// One call fails soon, or the disk is nearly full for a while.
    pub(super) fn fail_disk(&mut self, at: usize) {
        let (host, rng) = (&mut self.hosts[at], &mut self.rng.faults);
        if rng.below(2) == 0 && host.is_up() {
            host.disk.memory.fail_call(rng.below(30));
            host.disk.has_failed = true;
        } else if !host.disk.is_full {
            host.disk.memory.set_free_bytes(Some(rng.below(6_000)));
            host.disk.is_full = true;
            let lasts = self.config.cut_ms.draw(rng);
            self.at(lasts, Event::SpaceFreed(at));
        }
    }
}
