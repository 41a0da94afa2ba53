//! Faults that last: a disk whose syncs are slow or never end, and links that are slow or accept no
//! connections.

use bytes::BytesMut;
use kraftd_core::disk::Completion;
use kraftd_core::node::{self, PeerAnswer};
use kraftd_core::raft::{PeerName, Response};

use super::illness::{HUNG, Illness, ResponseFault, Sickness};
use super::{Event, Phase, World};

/// A connection reports progress after so many bytes.
const PROGRESS_BYTES: u64 = 1_024;

/// The position of the checksum in a record batch.
const CHECKSUM_POSITION: usize = 17;

impl World {
    pub(super) fn set_illness(&mut self, at: usize, illness: Illness) {
        if self.sickness.of(at) == illness {
            return;
        }
        self.log(at, format_args!("{illness:?}"));
        if illness.sync_ms == 0 {
            let is_own = |it: &Event| matches!(it, Event::Synced(host, ..) if *host == at);
            let open = Vec::from_iter(self.events.extract_if(.., |_, it| is_own(it)));
            open.into_iter().for_each(|(_, it)| self.at(0, it));
        }
        self.sickness.illnesses[at] = (illness, self.now);
        for (from, name, number) in self.open_links(|_, to| to == at && illness.is_firewalled) {
            self.silence(from, name, number);
        }
    }

    pub(super) fn cure_all(&mut self) {
        (0..self.hosts.len()).for_each(|at| self.set_illness(at, Illness::default()));
    }

    /// Among the random faults, a machine falls ill or recovers now and then.
    pub(super) fn change_health(&mut self) {
        let Sickness { rng, every_ms, .. } = &mut self.sickness;
        if *every_ms == 0 || self.phase != Phase::Faults {
            return;
        }
        let after = 1 + rng.below(2 * *every_ms);
        let at = rng.below(self.hosts.len() as u64) as usize;
        let illness = match self.now == 0 || rng.below(2) == 0 {
            true => Illness::default(),
            false => Illness::draw(rng),
        };
        self.set_illness(at, illness);
        self.at(after, Event::HealthChanges);
    }

    /// Executes the next command of a sick disk. Its completions follow after all its syncs.
    pub(super) fn write_slowly(&mut self, at: usize, life: u64) {
        let sync_ms = self.sickness.of(at).sync_ms;
        if sync_ms == HUNG {
            self.count("sync hangs");
            return self.at(250, Event::DiskDone(at, life));
        }
        let before = self.hosts[at].disk.memory.syncs();
        let completions = self.execute_command(at);
        let syncs = self.hosts[at].disk.memory.syncs() - before;
        self.count("syncs are slow");
        self.at(syncs * sync_ms, Event::Synced(at, life, completions));
    }

    pub(super) fn synced(&mut self, at: usize, life: u64, completions: Vec<Completion>) {
        if self.is_life(at, life) {
            self.end_write(at, completions);
        }
    }

    /// The time until the last byte of a response has left `at`. Responses share the rate of their
    /// connection, whose requester learns of the progress.
    pub(super) fn transfer_ms(
        &mut self,
        at: usize,
        (from, name, number): (usize, PeerName, u64),
        response: &PeerAnswer,
    ) -> u64 {
        let rates = [at, from].map(|it| self.sickness.of(it).bytes_per_s);
        let rate = rates.into_iter().filter(|it| *it > 0).min();
        let bytes = match response {
            PeerAnswer::Raft(response) => response.payload_bytes() as u64,
            _ => 0,
        };
        let now = self.now;
        let Some(link) = self.link(from, name, number) else {
            return 0;
        };
        let waits = link.free_at.saturating_sub(now);
        let Some(rate) = rate else {
            return waits;
        };
        let takes = waits + bytes * 1_000 / rate;
        link.free_at = now + takes;
        for sent in (PROGRESS_BYTES..bytes).step_by(PROGRESS_BYTES as usize) {
            let after = waits + sent * 1_000 / rate + self.sickness.delay_ms(at, from);
            self.at(after, Event::Receiving(from, name, number));
        }
        takes
    }

    /// Corrupts a response of `at` if its illness demands that. Returns the response's fault.
    pub(super) fn apply_response_fault(
        &self,
        at: usize,
        response: &mut PeerAnswer,
    ) -> Option<ResponseFault> {
        let fault = self.sickness.of(at).response_fault?;
        let PeerAnswer::Raft(Response::Fetch(fetch)) = response else {
            return None;
        };

        let mut records = BytesMut::from(&fetch.records[..]);
        *records.get_mut(CHECKSUM_POSITION)? ^= 1;
        if fault == ResponseFault::Corrupt {
            fetch.records = records.freeze();
        }
        Some(fault)
    }

    pub(super) fn receiving(&mut self, from: usize, name: PeerName, number: u64) {
        let now = self.now;
        let link = self.link(from, name, number).filter(|it| it.is_open());
        let calls = link.map(|link| {
            link.progressed_at = now;
            link.calls.clone()
        });
        for call in calls.into_iter().flatten() {
            self.count("part of a response received");
            self.input(from, node::Event::Receiving(call));
        }
    }
}
