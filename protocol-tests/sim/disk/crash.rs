//! Crashes, clean stops and recovery.

use kraftd::types::{OffsetAndEpoch, SplitMix};

use super::{Change, Disk, Queued};
use crate::journal::Journal;

impl Disk {
    /// Crashes. Returns the kind of the crash.
    pub(crate) fn crash(&mut self, rng: &mut SplitMix) -> &'static str {
        let kept = rng.below(self.queue.len() as u64 + 1) as usize;
        let lost: Vec<Queued> = self.queue.drain(..).collect();
        let mut what = match (lost.len(), kept) {
            (0, _) => "crash without open writes",
            (_, 0) => "crash that lost all open writes",
            (some, all) if some == all => "crash before completions were reported",
            (_, _) => "crash that lost the newest writes",
        };
        for (at, queued) in lost.into_iter().enumerate() {
            if at < kept {
                self.persist(queued.change);
                continue;
            }
            what = self.lose(queued.change, rng).unwrap_or(what);
            break;
        }
        self.busy = 0;
        self.recover();
        what
    }

    /// The first lost write. Returns the kind of the crash, if it is special.
    fn lose(&mut self, change: Change, rng: &mut SplitMix) -> Option<&'static str> {
        match change {
            Change::MoveStart(to) => {
                let below = (to.offset.0 - self.floor.0 + 1).max(1);
                let reached = self.floor.plus(rng.below(below as u64) as i64);
                self.floor = self.segment_of(reached).max(self.floor);
                self.durable.drop_below(self.floor);
                if self.floor == self.segment_of(to.offset) {
                    let keep = |id: &OffsetAndEpoch| *id >= to || rng.below(2) == 0;
                    let mut keep = keep;
                    self.snapshots.retain(|id, _| keep(id));
                }
                Some("crash while the log start moved")
            }
            Change::Append(mut batches) => {
                let kept = rng.below(batches.len() as u64 + 1) as usize;
                let torn = kept > 0 && kept < batches.len();
                batches.truncate(kept);
                self.persist(Change::Append(batches));
                torn.then_some("crash with a partial append")
            }
            Change::Restart(_) => Some("crash while a snapshot replaced the log"),
            Change::Truncate(_) => Some("crash that lost a truncation"),
            Change::QuorumState(_) => None,
        }
    }

    /// A clean stop completes all writes.
    pub(crate) fn close(&mut self) {
        self.busy = self.queue.len();
        self.finish();
        self.recover();
    }

    /// The recovery at the next start: the log begins at the first segment. Snapshots that end
    /// before it or belong to another history are deleted; one after the log end replaces the log.
    pub(crate) fn recover(&mut self) {
        self.partial = None;
        self.commit_submitted = None;
        self.start = self.floor;
        let (start, end) = (self.start, self.durable.end());
        let last = self.durable.last_epoch();
        let ahead = |id: &OffsetAndEpoch| id.epoch > last || (id.epoch == last && id.offset > end);
        let durable = &self.durable;
        self.snapshots.retain(|id, _| {
            let same = durable.epoch_below(id.offset) == Some(id.epoch);
            id.offset >= start && (ahead(id) || (id.offset <= end && same))
        });
        if let Some((id, snapshot)) = self.newest().filter(|(id, _)| ahead(id)) {
            self.durable = Journal::new(id, snapshot.chain);
            self.start = id.offset;
            self.floor = id.offset;
            self.snapshots.retain(|other, _| *other >= id);
        }
        self.view = self.durable.clone();
    }
}
