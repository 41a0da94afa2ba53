//! What a seed selects: the cluster, and the faults of each round.

use kraftd_core::types::SplitMix;

use super::fault::{Fault, Health};
use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::{Kind, Voters};
use crate::quorum::JAVA;

const HOUR: i64 = 3_600;
const YEAR: i64 = 365 * 24 * HOUR;

/// The cluster of a seed, and the source of its rounds.
pub(super) struct Plan {
    pub(super) kinds: Vec<Kind>,
    pub(super) voters: Voters,
    pub(super) protocol: Option<Protocol>,
    random: SplitMix,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BrokerFault {
    Paused,
    Killed,
}

/// Faults that last together.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// Each with its voter, in the order in which they begin.
    pub(super) voters: Vec<(i32, Fault)>,
    pub(super) broker: Option<(i32, BrokerFault)>,
}

impl Round {
    pub(super) fn health(&self, id: i32, kind: Kind) -> Health {
        let own = self.voters.iter().filter(|(voter, _)| *voter == id);
        let worst = own.map(|(_, fault)| fault.health(kind)).max();
        worst.unwrap_or(Health::Healthy)
    }
}

impl Plan {
    /// Every third seed has five voters, and every second one TLS. Voter 1 may be Java's.
    pub(super) fn new(seed: u64, has_java: bool) -> Self {
        let mut random = SplitMix::new(seed);
        let mut kinds = vec![Kind::Kraftd; if seed.is_multiple_of(3) { 5 } else { 3 }];
        if has_java {
            kinds[0] = JAVA;
        }
        let protocol = match seed % 4 {
            0 => Some(Protocol::Ssl(Store::Pem)),
            2 if has_java => Some(Protocol::ScramAndPlain),
            2 => Some(Protocol::Scram),
            _ => None,
        };
        let voters = [Voters::Static, Voters::Dynamic][random.below(2) as usize];
        Self {
            kinds,
            voters,
            protocol,
            random,
        }
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.random.below(items.len() as u64) as usize]
    }

    fn once_in(&mut self, rounds: u64) -> bool {
        self.random.below(rounds) == 0
    }

    /// The next round; `voters` has the leader first. A seed repeats the faults by that position,
    /// but elections have other winners in each run.
    pub(super) fn round(&mut self, voters: &[i32], brokers: &[i32]) -> Round {
        let mut round = Round::default();
        if self.once_in(6) {
            let ms = self.pick(&[100, 450]);
            let all = voters.iter().map(|id| (*id, Fault::SlowDisk { ms }));
            round.voters.extend(all);
        }
        if self.once_in(3) {
            // Certificates are valid from now on, for some days.
            let seconds = match self.protocol {
                Some(_) => self.pick(&[60, HOUR, 24 * HOUR]),
                None => self.pick(&[-HOUR, HOUR, -YEAR, 10 * YEAR]),
            };
            let id = self.pick(voters);
            // Java's timers use the wall clock.
            if self.kinds[id as usize - 1] == Kind::Kraftd {
                round.voters.push((id, Fault::Clock { seconds }));
            }
        }
        let mut victims = voters.to_vec();
        let keeps_leader_first = usize::from(self.once_in(2));
        self.random.shuffle(&mut victims[keeps_leader_first..]);
        let count = 1 + self.random.below(voters.len() as u64 / 2 + 1) as usize;
        for id in victims.into_iter().take(count) {
            let mut fault = self.fault();
            let is_behind = |it: &Fault| matches!(it, Fault::Behind { .. });
            // The backlog needs the leader and a majority.
            let has_backlog = round.voters.iter().any(|(_, it)| is_behind(it));
            if is_behind(&fault) && (id == voters[0] || has_backlog) {
                fault = Fault::Killed;
            }
            round.voters.push((id, fault));
            // A new process has no connections and no addresses.
            let needs_connections =
                matches!(fault, Fault::Delay { .. } | Fault::SlowResolver { .. });
            if needs_connections && self.once_in(2) {
                round.voters.push((id, Fault::Restarted));
            }
        }
        if self.once_in(5) {
            let fault = self.pick(&[BrokerFault::Paused, BrokerFault::Killed]);
            round.broker = Some((self.pick(brokers), fault));
        }
        round
    }

    fn fault(&mut self) -> Fault {
        let bytes_per_second = self.pick(&[200_000, 500_000]);
        let faults = [
            Fault::SlowDisk {
                ms: self.pick(&[100, 450, 800]),
            },
            Fault::HungDisk,
            Fault::HungDisk,
            Fault::Delay {
                ms: self.pick(&[50, 150]),
            },
            Fault::Rate { bytes_per_second },
            Fault::Behind { bytes_per_second },
            Fault::Mute,
            Fault::Deaf,
            Fault::Cut,
            Fault::SlowResolver {
                ms: self.pick(&[500, 3_000]),
            },
            Fault::Paused,
            Fault::Killed,
            Fault::Stopped,
            Fault::Restarted,
        ];
        self.pick(&faults)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashSet};
    use std::mem::discriminant;

    use super::*;

    #[runs::in_ci]
    fn rounds_have_every_fault_with_and_without_a_majority() {
        let mut plan = Plan::new(1, false);
        let (mut faults, mut outages) = (HashSet::new(), BTreeSet::new());
        for _ in 0..200 {
            let round = plan.round(&[2, 3, 1], &[100]);
            faults.extend(round.voters.iter().map(|(_, it)| discriminant(it)));
            let out = (1..=3).filter(|id| round.health(*id, Kind::Kraftd) == Health::Out);
            outages.insert(out.count());
        }
        assert_eq!(faults.len(), 14);
        assert_eq!(outages, [0, 1, 2].into());
    }
}
