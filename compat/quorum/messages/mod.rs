//! Voters and brokers fail, also at the same time, while an idempotent producer writes with
//! `acks=all`. Every acknowledged message must be read once, at its offset and in order.

mod check;
pub(crate) mod producing;

use std::collections::{BTreeMap, BTreeSet};

use self::producing::{BROKERS, PARTITIONS, Partitions, Producing, TIMEOUT};
use super::recovery::{Damage, RECOVERED, RECOVERING, apply};
use crate::harness::{now, rows, until};

/// What happens to the active controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Voter {
    Runs,
    Killed,
    Paused,
    /// Killed, and started at once on an old copy of its directory.
    Restored,
}

/// What happens at the same time to a broker that leads partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Broker {
    Runs,
    Killed,
    /// For longer than its session.
    Paused,
    /// Killed just as another broker returns from a long pause. That one is next in line for some
    /// partitions but lacks acknowledged messages, so its election would lose them.
    KilledBesideStaleReplica,
}

/// Each broker loses its partitions once. The last failover needs the restored voter.
const ALWAYS: [(Voter, Broker); 3] = [
    (Voter::Paused, Broker::Paused),
    (Voter::Restored, Broker::Runs),
    (Voter::Killed, Broker::KilledBesideStaleReplica),
];

#[runs::in_ci]
fn acknowledged_messages_survive_faults_of_voters_and_brokers() {
    let start = now();
    let mut cluster = Producing::with_backups();
    let mut healthy = cluster.until_healthy();
    eprintln!("started after {:?}", start.elapsed());
    for (round, (voter, broker)) in rows(&ALWAYS, &other_pairs()).into_iter().enumerate() {
        let start = now();
        let mut brokers = BROKERS;
        brokers.rotate_left(round % BROKERS.len());
        cluster.survive(voter, broker, brokers, &healthy);
        healthy = cluster.until_healthy();
        let (count, time) = (cluster.produced.acknowledged.len(), start.elapsed());
        eprintln!("voter {voter:?}, broker {broker:?}: {time:?}, {count} messages so far");
    }
    let read = cluster.expect_messages_kept();
    let (count, retried) = (read.len(), cluster.produced.retried);
    let mut epochs: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
    for (message, epoch) in read {
        epochs.entry(message.partition).or_default().insert(epoch);
    }
    eprintln!("{count} messages, {retried} retries, written in the leader epochs {epochs:?}");
    // The first leader, a successor, and the first again.
    let changed = epochs.values().filter(|it| it.len() >= 3);
    assert_eq!(changed.count(), PARTITIONS, "{epochs:?}");
    assert!(retried > 0, "no fault hit a request of the producer");
}

fn other_pairs() -> Vec<(Voter, Broker)> {
    let voters = [Voter::Runs, Voter::Killed, Voter::Paused, Voter::Restored];
    let stale = Broker::KilledBesideStaleReplica;
    let brokers = [Broker::Runs, Broker::Killed, Broker::Paused, stale];
    let pairs = voters.map(|voter| brokers.map(|broker| (voter, broker)));
    let mut pairs = pairs.concat();
    pairs.retain(|it| *it != (Voter::Runs, Broker::Runs) && !ALWAYS.contains(it));
    pairs
}

impl Producing {
    /// Applies both faults, waits for the successors and for progress, and ends the faults.
    fn survive(&mut self, voter: Voter, broker: Broker, brokers: [i32; 3], before: &Partitions) {
        let [victim, _, stale] = brokers;
        if broker == Broker::KilledBesideStaleReplica {
            self.pause(stale);
            self.until_replaced(stale, before);
            self.until_progress();
        }
        let active = self.until_led(&[]);
        self.fail_voter(active.leader, voter);
        match broker {
            Broker::Runs => {}
            Broker::Killed => self.kill(victim),
            Broker::Paused => self.pause(victim),
            Broker::KilledBesideStaleReplica => {
                self.kill(victim);
                self.go_on(stale);
            }
        }

        if voter != Voter::Runs {
            until("a leader in a later epoch of the quorum", TIMEOUT, || {
                let view = self.view();
                view.is_some_and(|it| it.epoch > active.epoch && it.high_watermark >= 0)
            });
        }
        if broker != Broker::Runs {
            self.until_replaced(victim, before);
        }
        self.until_progress();

        match voter {
            Voter::Runs => {}
            Voter::Killed => self.start(active.leader),
            Voter::Paused => self.go_on(active.leader),
            Voter::Restored => self[active.leader].until_says(RECOVERED),
        }
        match broker {
            Broker::Runs => {}
            Broker::Killed | Broker::KilledBesideStaleReplica => self.spawn(victim),
            Broker::Paused => self.go_on(victim),
        }
    }

    fn fail_voter(&mut self, id: i32, fault: Voter) {
        match fault {
            Voter::Runs => {}
            Voter::Killed => self.kill(id),
            Voter::Paused => self.pause(id),
            Voter::Restored => {
                self.kill(id);
                apply(self, id, Damage::OldCopyRestored);
                self.spawn_kraftd(id, "--restored");
                self[id].until_says(RECOVERING);
            }
        }
    }

    /// Waits until a broker is in no ISR, and others lead its partitions in later epochs.
    #[track_caller]
    fn until_replaced(&mut self, broker: i32, before: &Partitions) {
        let others: Vec<i32> = BROKERS.into_iter().filter(|id| *id != broker).collect();
        let what = format!("leaders and ISRs without broker {broker}");
        let after = self.until_partitions(&what, &others, |it| {
            others.contains(&it.leader) && !it.isr.contains(&broker)
        });
        let moved = before.iter().filter(|(index, it)| {
            it.leader == broker && after[*index].leader_epoch > it.leader_epoch
        });
        let led = PARTITIONS / BROKERS.len();
        assert_eq!(moved.count(), led, "{what}: {before:?}, then {after:?}");
    }
}
