//! Loss of durable data at any time, by changes of the files.
//!
//! In some runs the sound voters stay a majority. In the others any number of voters loses data,
//! and the operator sets the options on any of them; `losses.rs` says what must hold then.

use kraftd_core::raft::{Loss, RecoveryOptions};
use kraftd_core::types::OffsetAndEpoch;
use kraftd_storage::snapshot;

use super::rot::Rot;
use super::{Event, World};
use crate::chance::{Chance, any};
use crate::disk::{self, Disk, partition};
use crate::host::formatted;
use crate::invariants::liveness;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    Rot,
    LostVote,
    /// The node knows that it had metadata.
    Deleted,
    /// The node looks like one of a new cluster.
    Formatted,
    /// From any of its backups.
    Restored,
    /// To another volume.
    Moved,
}

impl World {
    pub(super) fn random_damage(&mut self) {
        use Damage::{Deleted, Formatted, LostVote, Moved, Restored, Rot};
        let at = self.any_host();
        let all = [Rot, LostVote, Deleted, Formatted, Moved, Restored, Restored];
        let choice = self.rng.faults.below(12) as usize;
        if self.hosts[at].setup.is_java {
            return;
        }
        match all.get(choice) {
            Some(damage) => {
                self.kill(at);
                self.examine_stopped();
                if self.is_tolerated(at, *damage) {
                    self.damage(at, *damage);
                }
            }
            None if choice == all.len() && self.config.damages_majority => self.set_options(at),
            None if choice == all.len() + 1 && self.config.damages_majority => {
                self.count("voter down for long");
                let is_down = self.hosts[at].stays_down;
                (0..self.hosts.len()).for_each(|other| self.start_again(other));
                if !is_down {
                    self.keep_down(at);
                }
            }
            None => self.back_up(at),
        }
    }

    /// On this node, or on all: pods share one command line.
    fn set_options(&mut self, at: usize) {
        self.check_clocks_before_options();
        let choice = self.rng.faults.below(8);
        let options = RecoveryOptions {
            accept_lost_vote: choice & 1 > 0,
            accept_lost_log: choice & 2 > 0 && choice != 6,
            accepted_log: self.longest_position().filter(|_| choice == 6),
            is_restored: choice == 4,
            keep_history: None,
        };
        let is_for_all = self.rng.faults.below(2) == 0;
        for (other, host) in self.hosts.iter_mut().enumerate() {
            if !host.setup.is_java && (is_for_all || other == at) {
                host.options = options;
            }
        }
    }

    /// A copy of an empty directory is a formatted one, and one without `kraftd-vote` needs
    /// `--restored`. So does a snapshot of the volume, which keeps the inodes.
    pub(super) fn back_up(&mut self, at: usize) {
        self.examine_stopped();
        let host = &mut self.hosts[at];
        let has_vote = host
            .disk
            .memory
            .content(&partition().join("kraftd-vote"))
            .is_some();
        let is_usable = host.disk.loss != Some(Loss::Empty) && host.disk.replaced.is_none();
        if has_vote && host.has_records() && is_usable {
            let rng = &mut self.file_faults.rng;
            let mut backup = host.disk.with(host.disk.memory.copy());
            if Chance(300).hits(rng) {
                (backup.memory, backup.needs_restored) = (host.disk.memory.fork(), true);
                backup.memory.cut_power(rng);
                backup.free_space();
            }
            host.backups.push(backup);
            self.count("backup of a directory");
        }
    }

    fn is_tolerated(&self, at: usize, damage: Damage) -> bool {
        let voters = self.config.voters;
        match damage {
            _ if !self.is_cluster_old(at) => false,
            // A node that joined later would get a new directory id.
            Damage::Formatted if voters == 1 || (voters..self.config.listed).contains(&at) => false,
            _ => self.config.damages_majority || self.has_sound_majority(Some(at)),
        }
    }

    pub(super) fn damage(&mut self, at: usize, damage: Damage) {
        self.damage_with(at, damage, None);
    }

    /// Kills the process and damages its disk, unless only a backup could help then. That is so
    /// only if the node knows no other controller, or has nothing but the checkpoint of `format`.
    /// Without `rot`, [`Damage::Rot`] is random.
    pub(super) fn damage_with(&mut self, at: usize, damage: Damage, rot: Option<Rot>) {
        self.kill(at);
        // Java would not recover, so the operator replaces it.
        let host = &mut self.hosts[at];
        (host.setup.is_java, host.setup.pre_vote) = (false, true);
        if damage == Damage::Rot {
            host.disk.memory.cut_power(&mut self.rng.disk);
            host.disk.needs_examination = true;
        }
        self.examine_stopped();
        let rot = rot.or_else(|| (damage == Damage::Rot).then(|| self.draw_rot(at))?);
        let Some((new, what)) = self.damaged_disk(at, damage, rot.as_ref()) else {
            return;
        };
        let old = &self.hosts[at].disk;
        let opened = match self.recover(at, &new, &new.memory.fork(), true) {
            Ok(opened) => opened,
            Err(fault) => {
                let is_alone = !new.options.repair.has_peers;
                let is_of_format =
                    fault.path == snapshot::path(&partition(), OffsetAndEpoch::BOOTSTRAP);
                liveness::halts(at, is_alone || is_of_format, &fault.to_string());
                return self.count("damage that needs a backup");
            }
        };
        let loss = new.loss_with(opened.recovered.quorum_state.as_ref());
        // Without records and votes, the directory of an only voter is that of a new cluster.
        let looks_formatted = loss == Some(Loss::Empty) && loss != old.loss;
        if damage == Damage::LostVote && looks_formatted && self.config.voters == 1 {
            return self.count("damage that leaves a new cluster");
        }
        let is_silent = loss == old.loss || loss == Some(Loss::Vote);
        let is_cut = disk::last(&opened.recovered) != old.view.last();
        if let Some(rot) = rot.as_ref().filter(|_| is_silent && is_cut) {
            // An earlier loss of records may cover this one.
            if !matches!(loss, Some(Loss::Records(..))) {
                self.check_silent_cut(at, rot, &opened.recovered);
            }
            return self.count("bit rot that looks like a torn tail");
        }
        // The files may have had the only voter set.
        if loss.is_some() && !self.has_sound_majority(Some(at)) {
            self.invariants.losses.excuse();
        }
        self.hosts[at].disk = new;
        self.hosts[at]
            .disk
            .found(&opened.recovered, &self.invariants.logs);
        if rot.is_none_or(|it| it.is_of_java) {
            self.invariants.votes.data_lost(at);
        }
        (self.damaged, self.damaged_in) = (true, self.top_epoch);
        self.count(what);
        self.log(at, format_args!("{what}"));
        self.note_voters(at);
        self.at(0, Event::Settle);
    }

    fn damaged_disk(
        &mut self,
        at: usize,
        damage: Damage,
        rot: Option<&Rot>,
    ) -> Option<(Disk, &'static str)> {
        let (host, rng) = (&self.hosts[at], &mut self.rng.faults);
        let memory = host.disk.memory.fork();
        let (memory, what) = match damage {
            Damage::Rot => {
                self.trace.line(self.now, "world", format_args!("{rot:?}"));
                rot?.apply(&memory);
                (memory, rot?.name())
            }
            Damage::LostVote => {
                memory.remove_all(&partition().join("quorum-state"));
                // The other copy has the only record of an earlier loss.
                if host.disk.loss.is_none_or(|loss| loss == Loss::Vote) {
                    memory.remove_all(&partition().join("kraftd-vote"));
                }
                (memory, "quorum-state lost")
            }
            Damage::Deleted => {
                memory.remove_all(&partition());
                (memory, "directory deleted")
            }
            Damage::Formatted => (
                formatted(host.key, &self.config),
                "directory formatted again",
            ),
            Damage::Restored => {
                let backup = any(rng, host.backups.iter())?;
                if backup.needs_restored {
                    let disk = backup.with(backup.memory.fork());
                    return Some((disk, "old directory restored with its inodes"));
                }
                (backup.memory.copy(), "old directory restored")
            }
            Damage::Moved => (memory.copy(), "directory moved"),
        };
        Some((host.disk.with(memory), what))
    }
}
