//! The invariants about commits, published images and snapshots.

use kraftd_core::node::{PublishedState, ReplayedSnapshot};
use kraftd_core::raft::RoleName;
use kraftd_core::records::Record;
use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::World;
use super::brokers::log_of;
use crate::invariants::epochs_last;
use crate::invariants::{
    Invariants, audit_records, committed_on_a_majority, leaders_valid, stops_forecast,
};

impl World {
    /// A node stores a commit offset.
    pub(super) fn committed(&mut self, at: usize, to: OffsetAndEpoch) {
        let host = &self.hosts[at];
        let view = &host.disk.view;
        self.invariants.commit.reported(at, to.offset, view.end());
        let batches = self.invariants.committed.reported(at, view, to);
        if let Some(raft) = host.raft().filter(|raft| raft.is_leader())
            && !batches.is_empty()
            && to.epoch > self.damaged_in
        {
            let logs = self.hosts.iter().map(|it| (it.key, &it.disk.durable));
            committed_on_a_majority::holds(raft.voters(), logs, to);
        }
        batches.into_iter().for_each(|end| self.replay(end));
    }

    /// Checks each record of a batch that has become committed.
    fn replay(&mut self, end: OffsetAndEpoch) {
        let Invariants {
            gaps,
            guard,
            holds,
            images,
            listed,
            logs,
            messages,
            numbers,
            settings,
            ..
        } = &mut self.invariants;
        gaps.batch(end.epoch);
        self.operator.read(logs.batch(end));
        let audited = audit_records::holds(logs.batch(end), self.settings.has_audit_records);
        if audited > 0 {
            *self.counts.entry("audit record").or_default() += audited;
        }
        let replicas = |id, key| log_of(&self.brokers, id, key);
        let is_relevant = images.replay(logs.batch(end), |before, record, after| {
            if self.trace.has_text() {
                let line = format_args!("commits {record:?}");
                self.trace.line(self.now, "quorum", line);
            }
            *self.counts.entry(record.name()).or_default() += 1;
            numbers.record((before, record, after), end.epoch);
            let of_messages = messages.record((before, record, after), end.epoch, &replicas);
            listed.record((before, record, after), &self.settings, self.now);
            settings.record(before, record);
            epochs_last::record(record, end.epoch);
            if let Some(event) = gaps.record(before, record, end.epoch) {
                *self.counts.entry(event).or_default() += 1;
            }
            let of_guard = guard.record(before, record, end.epoch, self.now);
            let of_holds = holds.record(before, record, &replicas);
            for event in [of_messages, of_guard, of_holds].into_iter().flatten() {
                *self.counts.entry(event).or_default() += 1;
            }
            if matches!(record, Record::BrokerRegistrationChange(_)) && guard.is_on() {
                for event in stops_forecast::holds(after, &self.settings, self.brokers.len()) {
                    *self.counts.entry(event).or_default() += 1;
                }
            }
        });
        if is_relevant {
            leaders_valid::holds(images.newest());
            messages.holds_for_all(images.newest(), &replicas);
        }
    }

    pub(super) fn published(&self, published: &PublishedState) {
        let (offset, epoch) = (published.end, published.last_epoch);
        let what = "a published image";
        // The comparison is slow, and a wrong image stays wrong.
        let is_steady =
            published.is_current && matches!(published.role, RoleName::Leader | RoleName::Follower);
        if !is_steady || offset.0 % 3 == 0 {
            self.invariants.images.holds(what, offset, &published.image);
        }
        if offset > Offset::ZERO {
            let end = OffsetAndEpoch { offset, epoch };
            self.invariants.committed.holds(what, end);
        }
    }

    /// Loads a snapshot file of this node as the product does, and compares it with the log.
    pub(super) fn load(&self, at: usize, id: OffsetAndEpoch) -> Result<ReplayedSnapshot, String> {
        let _mounted = self.hosts[at].disk.memory.mount();
        let loaded = kraftd::runtime::load_snapshot(&crate::disk::partition(), id, false)
            .map_err(|error| format!("{error:#}"))?;
        self.invariants.committed.holds("a snapshot", id);
        self.invariants
            .images
            .holds("a snapshot", id.offset, &loaded.image);
        self.invariants
            .images
            .has_voters(id.offset, &loaded.control_records);
        Ok(loaded)
    }
}
