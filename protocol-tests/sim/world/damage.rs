//! Loss of durable data at any time, by changes of the files.
//!
//! In some runs the sound voters stay a majority. In the others any number of voters loses data,
//! and the operator sets the options on any of them; `losses.rs` says what must hold then.

use kraftd::raft::{Loss, RecoveryOptions};
use kraftd::storage::snapshot;
use kraftd::types::OffsetAndEpoch;

use super::{Event, World};
use crate::chance::any;
use crate::disk::{self, partition};
use crate::host::formatted;
use crate::laws::liveness;
use crate::shared::memory::Memory;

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

const SECTOR_BITS: u64 = 512 * 8;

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
        let choice = self.rng.faults.below(8);
        let options = RecoveryOptions {
            accept_lost_vote: choice & 1 > 0,
            accept_lost_log: choice & 2 > 0,
            is_restored: choice == 4,
        };
        let is_for_all = self.rng.faults.below(2) == 0;
        for (other, host) in self.hosts.iter_mut().enumerate() {
            if !host.setup.is_java && (is_for_all || other == at) {
                host.options = options;
            }
        }
    }

    /// A copy of an empty directory is a formatted one, and one without `kraftd-vote` needs
    /// `--restored`.
    pub(super) fn back_up(&mut self, at: usize) {
        self.examine_stopped();
        let host = &mut self.hosts[at];
        let has_vote = host
            .disk
            .memory
            .content(&partition().join("kraftd-vote"))
            .is_some();
        if has_vote && host.has_records() && host.disk.loss != Some(Loss::Empty) {
            host.backups.push(host.disk.with(host.disk.memory.copy()));
            self.count("backup of a directory");
        }
    }

    fn is_tolerated(&self, at: usize, damage: Damage) -> bool {
        let voters = self.config.voters;
        let others = (0..voters).filter(|other| *other != at);
        let mut others = others.map(|other| &self.hosts[other]);
        let has_new_voter = others.any(|host| match host.loss() {
            None => !host.has_records(),
            Some(loss) => loss == Loss::Empty,
        });
        match damage {
            // A majority of empty voters starts a new cluster.
            _ if has_new_voter || self.hosts[at].loss() == Some(Loss::Empty) => false,
            // A node that joined later would get a new directory id.
            Damage::Formatted if voters == 1 || (voters..self.config.listed).contains(&at) => false,
            _ => self.config.damages_majority || self.has_sound_majority(Some(at)),
        }
    }

    /// Kills the process and damages its disk, unless only a backup could help then. That is so
    /// only if the node is or was the only voter, or has nothing but the checkpoint of `format`.
    pub(super) fn damage(&mut self, at: usize, damage: Damage) {
        self.kill(at);
        // Java would not recover, so the operator replaces it.
        let host = &mut self.hosts[at];
        (host.setup.is_java, host.setup.pre_vote) = (false, true);
        if damage == Damage::Rot {
            host.disk.memory.cut_power(&mut self.rng.disk);
            host.disk.needs_examination = true;
        }
        self.examine_stopped();
        let Some((memory, what)) = self.damaged_files(at, damage) else {
            return;
        };
        let old = &self.hosts[at].disk;
        let new = old.with(memory);
        let opened = match self.recover(at, &new, &new.memory.fork(), true) {
            Ok(opened) => opened,
            Err(fault) => {
                let is_alone = self.config.voters == 1 || self.config.faults.change > 0;
                let is_of_format =
                    fault.path == snapshot::path(&partition(), OffsetAndEpoch::BOOTSTRAP);
                liveness::halts(at, is_alone || is_of_format, &fault.sentence);
                return self.count("damage that needs a backup");
            }
        };
        // Without a stored commit offset after it, nothing tells the one from the other.
        let loss = opened.recovered.quorum_state.iter().find_map(|it| it.loss);
        let end = disk::last(&opened.recovered);
        if damage == Damage::Rot && loss == old.loss && end != old.view.last() {
            law!(
                end.offset >= old.commit || loss.is_some(),
                "{at} does not notice the loss of committed records from {end} on"
            );
            return self.count("bit rot that looks like a torn tail");
        }
        // The files may have had the only voter set.
        if loss.is_some() && !self.has_sound_majority(Some(at)) {
            self.laws.losses.excuse();
        }
        self.hosts[at].disk = new;
        self.hosts[at]
            .disk
            .found(&opened.recovered, &self.laws.logs);
        if damage != Damage::Rot {
            self.laws.votes.data_lost(at);
        }
        (self.damaged, self.damaged_in) = (true, self.top_epoch);
        self.count(what);
        self.log(at, format_args!("{what}"));
        self.note_voters(at);
        self.at(0, Event::Settle);
    }

    fn damaged_files(&mut self, at: usize, damage: Damage) -> Option<(Memory, &'static str)> {
        let (host, rng) = (&self.hosts[at], &mut self.rng.faults);
        let memory = host.disk.memory.fork();
        Some(match damage {
            Damage::Rot => {
                let files = memory.names(&partition()).into_iter();
                let files = files.filter(|it| {
                    it.extension()
                        .is_some_and(|it| it == "log" || it == "checkpoint")
                });
                let file = any(rng, files)?;
                let content = memory.content(&file)?;
                let bits = 8 * content.len() as u64;
                let bit = Some(rng.below(bits)).filter(|_| bits > 0)?;
                self.trace.line(
                    self.now,
                    "world",
                    format_args!("rot at bit {bit} of {file:?}"),
                );
                if rng.below(4) > 0 {
                    memory.flip_bit(&file, bit);
                    return Some((memory, "bit rot"));
                }
                let sector = (bit - bit % SECTOR_BITS..bits).take(SECTOR_BITS as usize);
                let ones = sector.filter(|bit| content[*bit as usize / 8] >> (bit % 8) & 1 > 0);
                ones.for_each(|bit| memory.flip_bit(&file, bit));
                (memory, "sector of zeros")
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
                (backup.memory.copy(), "old directory restored")
            }
            Damage::Moved => (memory.copy(), "directory moved"),
        })
    }
}
