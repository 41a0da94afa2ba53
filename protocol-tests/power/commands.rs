//! Random commands that a node can send, with their effect on the state.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kraftd_core::disk::control::to_wire;
use kraftd_core::disk::{Command, Completion, Content, SnapshotOrder, SnapshotPart};
use kraftd_core::raft::{ControlRecord, Loss};
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::records::{NoOpRecord, Record, VersionedRecord};
use kraftd_core::types::{
    Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, SplitMix, Timestamp, Token,
};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::snapshot::{self, SnapshotWriter};
use kraftd_storage::store::Job;

use super::process::Process;
use super::state::{SEGMENT_BYTES, State, partition};

const TOKEN: Token = Token(0);

/// The commands of one process.
#[derive(Debug)]
pub(super) struct Commands<'a> {
    pub(super) process: &'a mut Process,
    pub(super) rng: &'a mut SplitMix,
    /// A snapshot that is ordered, but not written yet.
    pub(super) ordered: &'a mut Option<(OffsetAndEpoch, Job)>,
}

/// So many empty records.
#[derive(Debug)]
struct Records(u64);

impl Content for Records {
    fn records(&self, sink: &mut dyn FnMut(&VersionedRecord)) {
        (0..self.0).for_each(|_| sink(&Record::from(NoOpRecord::default()).at(0)));
    }
}

fn end_of(batch: &Batch) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: batch.end_offset(),
        epoch: batch.epoch(),
    }
}

/// Adds the snapshot if its file exists, unless the disk reported a failure.
fn add_snapshot(id: OffsetAndEpoch) -> impl Fn(&mut State, Option<&Completion>, &Memory) {
    move |state, completion, memory| {
        let file = memory.content(&snapshot::path(&partition(), id));
        let bytes = match completion {
            Some(
                Completion::SnapshotWritten { .. }
                | Completion::SnapshotReceived { outcome: Ok(_), .. },
            ) => Some(file.expect("a completed snapshot")),
            Some(_) => None,
            None => file,
        };
        if let Some(bytes) = bytes.filter(|_| id.offset >= state.start) {
            state.snapshots.insert(id, bytes.into());
        }
    }
}

/// The file of a leader's snapshot.
pub(super) fn snapshot_file(id: OffsetAndEpoch, time: Timestamp, records: u64) -> Bytes {
    let (leader, dir) = (Memory::new(), Path::new("/"));
    let _mounted = leader.mount();
    let mut writer = SnapshotWriter::create(dir, id, time, time, &[]).unwrap();
    Records(records).records(&mut |record| writer.push(record).unwrap());
    writer.finish().unwrap();
    leader.content(&snapshot::path(dir, id)).unwrap().into()
}

impl Commands<'_> {
    /// Sends the command `wanted`, or any that fits the state. Returns its name.
    pub(super) fn send(&mut self, wanted: Option<&str>) -> &'static str {
        type Send<'a> = fn(&mut Commands<'a>) -> Option<()>;
        let all: [(&str, u64, Send<'_>); 9] = [
            ("vote", 3, Self::vote),
            ("wait", 1, Self::wait),
            ("restart the log", 4, Self::restart),
            ("append", 7, Self::append),
            ("commit", 2, Self::commit),
            ("truncate", 2, Self::truncate),
            ("snapshot", 6, Self::snapshot),
            ("move the start", 4, Self::move_start),
            ("fetch a snapshot", 2, Self::fetch),
        ];
        if let Some(wanted) = wanted {
            let (name, _, send) = all
                .into_iter()
                .find(|it| it.0 == wanted)
                .expect("a command");
            return send(self).map_or("a command that does not fit", |()| name);
        }
        let state = &self.process.state;
        // A node votes before it writes, and only votes while it loads a snapshot.
        let fitting = match state.ahead() {
            Some(_) => &all[..3],
            None if state.vote.epoch < state.last_epoch().max(Epoch(1)) => &all[..1],
            None => &all[..],
        };
        loop {
            let (name, weight, send) = fitting[self.rng.below(fitting.len() as u64) as usize];
            if self.rng.below(7) < weight && send(self).is_some() {
                return name;
            }
        }
    }

    fn choose<T>(&mut self, items: impl Iterator<Item = T>) -> Option<T> {
        let mut items: Vec<T> = items.collect();
        let at = self.rng.below(items.len() as u64) as usize;
        (!items.is_empty()).then(|| items.swap_remove(at))
    }

    fn time(&mut self) -> Timestamp {
        self.process.now = self.process.now.plus_ms(1);
        Timestamp(self.process.now.0.cast_signed())
    }

    /// Everything below is committed.
    fn floor(&self) -> Offset {
        let state = &self.process.state;
        let ordered = self.ordered.as_ref().map(|(id, _)| id.offset);
        let known = state.commit.max(state.base().offset);
        known.max(ordered.unwrap_or_default())
    }

    /// Within an epoch, leader and vote are set once.
    fn vote(&mut self) -> Option<()> {
        let mut state = self.process.state.vote.clone();
        let id = NodeId(1 + self.rng.below(3) as i32);
        let last = self.process.state.last_epoch();
        if state.leader.is_some() || state.epoch <= last || self.rng.below(3) == 0 {
            state.epoch = Epoch(state.epoch.max(last).0 + 1);
            (state.leader, state.voted) = (None, None);
        }
        match state.voted {
            None if self.rng.below(2) == 0 => {
                let directory = self.rng.uuid();
                state.voted = Some(ReplicaKey { id, directory });
            }
            _ => state.leader = Some(id),
        }
        state.kraft_version = 1;
        state.loss = match self.rng.below(6) {
            0 => state.loss,
            1 => Some(Loss::VoteAndRecords),
            _ => None,
        };
        let save = Command::SaveQuorumState {
            token: TOKEN,
            state: state.clone(),
        };
        let change = |own: &mut State, _: Option<&_>, _: &_| own.vote = state.clone();
        self.process.execute(vec![save], change);
        Some(())
    }

    fn wait(&mut self) -> Option<()> {
        self.process.wait();
        Some(())
    }

    /// The batch after the log of `state`. Some end a few bytes before the end of a sector, so
    /// that a tear can split the fields of the next header.
    fn batch(&mut self, state: &State) -> Batch {
        let (offset, epoch, time) = (state.end(), state.vote.epoch, self.time());
        if epoch > state.last_epoch() {
            let mut builder = BatchBuilder::control(offset, epoch, time);
            let change = ControlRecord::LeaderChange {
                leader: NodeId(1),
                voters: Vec::new(),
                granting: Vec::new(),
            };
            builder.push_control(&to_wire(&change)).unwrap();
            return builder.build();
        }
        let position = state.batches.iter().fold(0, |position, batch| {
            let end = position + batch.size();
            if end as u64 > SEGMENT_BYTES {
                batch.size()
            } else {
                end
            }
        });
        let mut builder = BatchBuilder::data(offset, epoch, time);
        for _ in 0..self.rng.below(3) {
            builder.push(None, Some(b"small"));
        }
        let bytes = match self.rng.below(3) {
            0 => {
                576 - (position + builder.size_with(None, Some(64)) + self.rng.below(20) as usize)
                    % 512
            }
            _ => self.rng.below(900) as usize,
        };
        builder.push(None, Some(&vec![1 + self.rng.below(255) as u8; bytes]));
        builder.build()
    }

    /// A group of appends, with commit offsets in between.
    fn append(&mut self) -> Option<()> {
        let (mut after, mut commands) = (self.process.state.clone(), Vec::new());
        for _ in 0..=self.rng.below(3) {
            let (first, mut bytes) = (after.end(), Vec::new());
            for _ in 0..=self.rng.below(2) {
                let batch = self.batch(&after);
                bytes.extend_from_slice(batch.bytes());
                after.batches.push(batch);
            }
            let commit = end_of(after.batches.last()?);
            commands.push(Command::Append {
                token: TOKEN,
                first,
                end: commit.offset,
                epoch: commit.epoch,
                batches: bytes.into(),
            });
            if self.rng.below(8) == 0 {
                after.commit = commit.offset;
                commands.push(Command::SaveCommit { commit });
            }
        }
        let change = |state: &mut State, _: Option<&_>, _: &_| *state = after.clone();
        self.process.execute(commands, change);
        Some(())
    }

    fn commit(&mut self) -> Option<()> {
        let (state, floor) = (self.process.state.clone(), self.floor());
        let commit = self.choose(
            state
                .batches
                .iter()
                .map(end_of)
                .filter(|it| it.offset > floor),
        )?;
        let commands = vec![Command::SaveCommit { commit }];
        self.process
            .execute(commands, |state, _, _| state.commit = commit.offset);
        Some(())
    }

    fn truncate(&mut self) -> Option<()> {
        let (state, floor) = (self.process.state.clone(), self.floor());
        let starts = state.batches.iter().map(Batch::base_offset);
        let end = self.choose(starts.filter(|it| *it >= floor))?;
        let commands = vec![Command::Truncate { token: TOKEN, end }];
        self.process.execute(commands, |state, _, _| {
            state.batches.retain(|it| it.base_offset() < end);
        });
        Some(())
    }

    /// Orders a snapshot, or writes the one that is ordered.
    fn snapshot(&mut self) -> Option<()> {
        if let Some((id, job)) = self.ordered.take() {
            self.process.run_job(job, add_snapshot(id));
            return Some(());
        }
        let state = self.process.state.clone();
        let later = state.batches.iter();
        let last = self.choose(later.filter(|it| it.end_offset() > state.base().offset))?;
        let order = SnapshotOrder {
            id: end_of(last),
            last_timestamp: last.max_timestamp(),
            timestamp: self.time(),
            control: Vec::new(),
            content: Arc::new(Records(self.rng.below(60))),
            bytes_expected: 0,
        };
        self.process
            .execute(vec![Command::WriteSnapshot(order)], |_, _, _| ());
        *self.ordered = self.process.jobs.pop().map(|job| (end_of(last), job));
        match self.rng.below(3) {
            0 => Some(()),
            _ => self.snapshot(),
        }
    }

    fn move_start(&mut self) -> Option<()> {
        let state = self.process.state.clone();
        let later = state.snapshots.keys().copied();
        let to = self.choose(later.filter(|id| id.offset > state.start))?;
        let commands = vec![Command::MoveLogStart { token: TOKEN, to }];
        self.process.execute(commands, |state, completion, _| {
            let mut left = match completion {
                Some(Completion::LogStartMoved { removed_bytes, .. }) => *removed_bytes,
                _ => u64::MAX,
            };
            while left > 0 && state.start < to.offset {
                let batch = state.batches.remove(0);
                left -= batch.size() as u64;
                state.start = batch.end_offset();
            }
            assert!(left == 0 || completion.is_none(), "it removed too much");
            state.snapshots.retain(|id, _| *id >= to);
        });
        Some(())
    }

    /// The leader's snapshot ends after the log, or inside a part that the leader does not have.
    fn fetch(&mut self) -> Option<()> {
        let (state, floor) = (self.process.state.clone(), self.floor());
        let epoch = state.vote.epoch;
        let inside = (floor.0 + 1..=state.end().0).filter(|_| epoch > state.last_epoch());
        let offset = Offset(self.choose(inside.chain(state.end().0 + 1..state.end().0 + 4))?);
        let id = OffsetAndEpoch { offset, epoch };
        let file = snapshot_file(id, self.time(), self.rng.below(60));
        for (position, bytes) in (0..).step_by(400).zip(file.chunks(400)) {
            let part = SnapshotPart {
                id,
                position,
                bytes: file.slice_ref(bytes),
                size: file.len() as u64,
            };
            self.process
                .execute(vec![Command::ReceiveSnapshot(part)], |_, _, _| ());
        }
        if let Some(check) = self.process.jobs.pop() {
            self.process.run_job(check, add_snapshot(id));
        }
        Some(())
    }

    fn restart(&mut self) -> Option<()> {
        let at = self.process.state.ahead()?;
        let commands = vec![Command::RestartLog { token: TOKEN, at }];
        self.process
            .execute(commands, |state, _, _| *state = state.started());
        Some(())
    }
}
