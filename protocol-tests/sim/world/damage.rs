//! Loss of durable data at any time; see `disk/damage.rs`.
//!
//! While a minority of the voters recovers, the quorum must go on. In some runs more voters lose
//! data: then it may stay without a leader, but all other laws hold.

use kraftd::raft::Loss;
use kraftd::types::Offset;

use super::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    Rot,
    LostVote,
    /// The node knows that it had metadata.
    Deleted,
    /// The node looks like one of a new cluster.
    Formatted,
    Restored,
}

impl World {
    pub(super) fn random_damage(&mut self) {
        use Damage::{Deleted, Formatted, LostVote, Restored, Rot};
        let at = self.any_host();
        let all = [Rot, LostVote, Deleted, Formatted, Restored];
        match all.get(self.rng.faults.below(7) as usize) {
            Some(damage) => {
                self.kill(at);
                if at >= self.config.voters || self.is_tolerated(at, *damage) {
                    self.damage(at, *damage);
                }
            }
            None if self.hosts[at].disk.is_idle() && self.hosts[at].disk.loss().is_none() => {
                self.hosts[at].backup = Some(self.hosts[at].disk.copy());
                self.count("backup of a directory");
            }
            None => {}
        }
    }

    fn is_tolerated(&mut self, at: usize, damage: Damage) -> bool {
        let voters = self.config.voters;
        let others = (0..voters).filter(|other| *other != at);
        let mut others = others.map(|other| &self.hosts[other].disk);
        let losses: Vec<Loss> = others.clone().filter_map(|disk| disk.loss()).collect();
        let is_minority = (losses.len() + 1) * 2 < voters;
        match damage {
            // A majority of empty voters starts a new cluster.
            _ if others.any(|disk| disk.durable().end() == Offset::ZERO) => false,
            _ if is_minority => true,
            // These rules rely on the logs of the others.
            _ if losses.contains(&Loss::Copied) || voters == 1 => false,
            Damage::Formatted | Damage::Restored => false,
            Damage::LostVote
                if losses.iter().all(|loss| *loss == Loss::Vote)
                    && self.hosts[at].disk.loss().is_none() =>
            {
                true
            }
            _ => {
                self.may_stay_down |= self.config.damages_majority;
                self.config.damages_majority
            }
        }
    }

    /// Kills the process and damages its disk.
    pub(super) fn damage(&mut self, at: usize, damage: Damage) {
        self.kill(at);
        let host = &mut self.hosts[at];
        let what = match (damage, &host.backup) {
            (Damage::Rot, _) => {
                host.disk.rot(&mut self.rng.faults);
                "bit rot"
            }
            (Damage::LostVote, _) => {
                host.disk.lose_vote();
                "quorum-state lost"
            }
            (Damage::Deleted, _) => {
                host.disk.wipe(Loss::VoteAndRecords);
                "directory deleted"
            }
            (Damage::Formatted, _) => {
                host.disk.wipe(Loss::Empty);
                "directory formatted again"
            }
            (Damage::Restored, Some(old)) => {
                host.disk = old.clone();
                "old directory restored"
            }
            (Damage::Restored, None) => return,
        };
        if damage != Damage::Rot {
            self.laws.votes.data_lost(at);
        }
        self.damaged = true;
        self.count(what);
        self.log(at, format_args!("{what}"));
    }
}
