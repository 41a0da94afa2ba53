//! Loss of durable data, where a quorum tolerates it; see `disk/damage.rs`.

use kraftd::types::{Epoch, ReplicaKey};

use super::World;
use crate::config::Chance;

impl World {
    pub(super) fn damage(&mut self) {
        let at = self.any_host();
        let kind = self.rng.faults.below(5);
        if kind == 0 {
            let host = &self.hosts[at];
            if host.lost_records_until.is_none() && (!host.is_up() || host.disk.is_idle()) {
                let copy = self.hosts[at].disk.copy();
                self.hosts[at].backup = Some(copy);
                self.count("backup of a directory");
            }
            return;
        }
        // The next process detects the loss.
        self.kill(at);
        if at >= self.config.voters {
            return self.damage_observer(at);
        }
        let damaged = self
            .voters()
            .filter(|host| host.lost_records_until.is_some())
            .count();
        let spare = (self.config.voters - 1) / 2;
        match kind {
            1 if self.hosts[at].lost_records_until.is_none() && damaged < spare => self.rot(at),
            // The records of a damaged log are not known any more.
            2 | 4 if self.hosts[at].lost_records_until.is_some() => {}
            2 if self.is_held_elsewhere(at) && self.is_vote_obsolete(at) => self.restore(at),
            3 if self.is_vote_obsolete(at) => {
                self.hosts[at].disk.lose_vote();
                self.data_lost(at, "lost its vote");
                self.count("quorum-state lost");
            }
            4 if self.config.kraft_version == 0
                && self.is_held_elsewhere(at)
                && self.is_vote_obsolete(at) =>
            {
                self.delete_directory(at);
            }
            _ => {}
        }
    }

    fn voters(&self) -> impl Iterator<Item = &crate::node::Host> {
        self.hosts.iter().take(self.config.voters)
    }

    fn damage_observer(&mut self, at: usize) {
        match Chance(500).hits(&mut self.rng.faults) {
            true => self.restore(at),
            false => self.delete_directory(at),
        }
    }

    fn rot(&mut self, at: usize) {
        let had = self.hosts[at].lost_records_until.unwrap_or_default();
        let had = had.max(self.hosts[at].disk.durable().end());
        let all = self.laws.committed.end().max(had);
        if let Some(end) = self.hosts[at].disk.rot(&mut self.rng.faults) {
            self.damaged = true;
            self.hosts[at].lost_records_until = Some(all);
            self.count("bit rot");
            self.log(at, format_args!("lost its log from {end} on"));
        }
    }

    fn restore(&mut self, at: usize) {
        if let Some(old) = self.hosts[at].backup.clone() {
            self.hosts[at].disk = old;
            self.data_lost(at, "got an old directory");
            self.count("old directory restored");
        }
    }

    fn delete_directory(&mut self, at: usize) {
        self.hosts[at].disk = crate::disk::Disk::default();
        self.hosts[at].backup = None;
        self.data_lost(at, "lost everything");
        self.count("directory deleted");
    }

    fn data_lost(&mut self, at: usize, what: &str) {
        self.damaged = true;
        self.laws.votes.data_lost(at);
        self.log(at, format_args!("{what}"));
    }

    /// Whether a majority without this voter has all its records.
    fn is_held_elsewhere(&self, at: usize) -> bool {
        let own = self.hosts[at].disk.durable();
        let (end, chain) = (own.end(), own.chain());
        let holds = |host: &crate::node::Host| {
            let durable = host.disk.durable();
            host.lost_records_until.is_none()
                && (durable.chain_at(end) == Some(chain) || durable.base() >= end)
        };
        let own: ReplicaKey = self.hosts[at].key;
        let others = self.voters().filter(|host| host.key != own);
        others.filter(|host| holds(host)).count() * 2 > self.config.voters
    }

    /// Whether no election can follow in an epoch in which this node may have voted.
    fn is_vote_obsolete(&self, at: usize) -> bool {
        let state = self.hosts[at].disk.durable_state();
        let epoch = state.map_or(Epoch(0), |state| state.epoch);
        let own = self.hosts[at].key;
        let mut others = self.voters().filter(|host| host.key != own).peekable();
        // The only voter elects itself without a request.
        others.peek().is_some()
            && others.all(|host| {
                let state = host.disk.durable_state();
                state.is_some_and(|state| {
                    state.epoch > epoch || (state.epoch == epoch && state.leader.is_some())
                })
            })
    }
}
