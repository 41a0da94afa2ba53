//! One fault after the other hits the leader, with each kind of node leading in turn.

use std::collections::BTreeSet;
use std::time::Duration;

use super::audit::AUDIT_RECORDS;
use super::{JAVA, Loaded};
use crate::harness::{Builder, Kind, Voters, is_full, now, rows, until, until_ok};

/// What happens to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// SIGKILL, and a start afterwards.
    Killed,
    /// SIGTERM, and a start afterwards.
    Stopped,
    /// SIGSTOP, and SIGCONT afterwards.
    Paused,
    /// All its traffic is dropped.
    CutOff,
    /// Its outgoing traffic is dropped.
    Mute,
    /// Its incoming traffic is dropped.
    Deaf,
}

use Fault::{CutOff, Deaf, Killed, Mute, Paused, Stopped};

const ALL: [Fault; 6] = [Killed, Stopped, Paused, CutOff, Mute, Deaf];
/// How long only nodes of the preferred kind may request votes.
const HEAD_START: Duration = Duration::from_secs(5);
/// For everything that follows a fault, on a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

#[runs::in_test]
fn quorum_survives_leader_faults() {
    let kraftd = Kind::under_test();
    let plan: [(Kind, &[Fault]); 2] = [(kraftd, &[Killed, Paused, Mute, Deaf]), (JAVA, &[CutOff])];
    let always = [(Voters::Static, [kraftd, kraftd, JAVA], &plan[..])];
    let long = [
        (Voters::Dynamic, [kraftd, JAVA, JAVA], &plan[..]),
        (Voters::Dynamic, [kraftd; 3], &plan[..1]),
    ];
    for (voters, kinds, plan) in rows(&always, &long) {
        run(voters, &kinds, "4.4.0", plan);
    }
}

/// 3.9 knows no pre-vote.
#[runs::in_ci]
fn quorum_with_java_3_9_survives_leader_faults() {
    let (kraftd, java) = (Kind::under_test(), Kind::Java("3.9.2"));
    let plan: [(Kind, &[Fault]); 2] = [(kraftd, &[Killed]), (java, &[Stopped])];
    run(Voters::Static, &[kraftd, java, java], "3.9.2", &plan);
}

/// Runs the faults of a plan, each while a node of its kind leads, and verifies the result.
fn run(voters: Voters, kinds: &[Kind], broker: &'static str, plan: &[(Kind, &[Fault])]) {
    let mut pending: BTreeSet<(usize, Fault)> = BTreeSet::new();
    let index = |kind: Kind| kinds.iter().position(|it| *it == kind);
    for (kind, faults) in plan {
        let faults = if is_full() { &ALL } else { *faults };
        let index = index(*kind).expect("a kind of this quorum");
        pending.extend(faults.iter().map(|fault| (index, *fault)));
    }
    let builder = Builder::quorum(voters, kinds).controller_lines(&[AUDIT_RECORDS]);
    let mut cluster = Loaded::launch(builder, broker);
    let observer = cluster.observe();
    // Limits the extra failovers away from a kind that has no fault left.
    let mut moves = 12 + 2 * pending.len();
    while let Some((wanted, _)) = pending.first().copied() {
        let leader = cluster.leader();
        let leads = index(cluster.kind(leader)).expect("a kind of this quorum");
        let planned = pending.iter().find(|(kind, _)| *kind == leads).copied();
        let fault = match planned {
            Some(found) => {
                pending.remove(&found);
                found.1
            }
            None => {
                assert!(moves > 0, "{:?} never became leader", kinds[wanted]);
                moves -= 1;
                CutOff
            }
        };
        let next = pending.first().map_or(leads, |(kind, _)| *kind);
        cluster.lose_leader(leader, fault, kinds[next]);
    }
    cluster.expect_audited_on_observer(kinds);
    drop(observer);
    cluster.verify();
}

impl Loaded {
    /// Forces failovers until a node of this kind leads. Returns its id.
    #[track_caller]
    pub(crate) fn until_leads(&mut self, kind: Kind) -> i32 {
        for _ in 0..8 {
            let leader = self.leader();
            if self.kind(leader) == kind {
                return leader;
            }
            self.lose_leader(leader, CutOff, kind);
        }
        panic!("{kind:?} never became leader");
    }

    /// Applies a fault to the leader, waits for a successor, preferably of kind `next`, and
    /// restores the old leader.
    #[track_caller]
    pub(crate) fn lose_leader(&mut self, leader: i32, fault: Fault, next: Kind) {
        let others: Vec<i32> = self
            .controllers()
            .into_iter()
            .filter(|id| *id != leader)
            .collect();
        let (wanted, unwanted): (Vec<i32>, Vec<i32>) =
            others.into_iter().partition(|id| self.kind(*id) == next);
        // Without pre-votes, a blocked candidate raises the epoch and delays the others.
        let knows_pre_vote = !self
            .controllers()
            .iter()
            .any(|id| self.kind(*id) == Kind::Java("3.9.2"));
        if !wanted.is_empty() && knows_pre_vote {
            self.network.bar(unwanted);
        }
        let start = now();
        match fault {
            Killed => self.kill(leader),
            Stopped => drop(self.stop(leader)),
            Paused => self.pause(leader),
            CutOff => self.network.cut(leader),
            Mute => self.network.mute(leader),
            Deaf => self.network.deafen(leader),
        }
        let mut found = None;
        until("another leader", TIMEOUT, || {
            let view = self.view();
            let is_elected = view.as_ref().is_some_and(|it| it.leader != leader);
            if is_elected || start.elapsed() > HEAD_START {
                self.network.bar([]);
            }
            found = view.filter(|it| it.leader != leader && it.high_watermark >= 0);
            found.is_some()
        });
        let (view, elected) = (found.expect("the wait ended with one"), start.elapsed());
        self.network.bar([]);
        self.until_broker_works(2);
        let worked = start.elapsed();
        match fault {
            Killed | Stopped => self.start(leader),
            Paused => self.go_on(leader),
            CutOff | Mute | Deaf => self.network.heal(),
        }
        self.until_caught_up();
        let caught_up = start.elapsed();
        self.until_more_work(1);
        eprintln!(
            "{:?} {leader} {fault:?}: {:?} {} leads epoch {} after {elected:?}, clients go on \
             after {worked:?}, all have caught up after {caught_up:?}, both clients after {:?}",
            self.kind(leader),
            self.kind(view.leader),
            view.leader,
            view.epoch,
            start.elapsed(),
        );
    }

    /// Waits until each client has had `more` further requests acknowledged.
    #[track_caller]
    pub(crate) fn until_more_work(&mut self, more: usize) {
        self.until_work_done(|now, then| {
            now.iter().zip(then).all(|(now, then)| *now >= then + more)
        });
    }

    /// Waits until `more` further requests were acknowledged through the broker.
    #[track_caller]
    fn until_broker_works(&mut self, more: usize) {
        self.until_work_done(|now, then| now[0] >= then[0] + more);
    }

    #[track_caller]
    pub(super) fn until_work_done(&mut self, is_enough: impl Fn(&[usize], &[usize]) -> bool) {
        let then = self.work_done();
        until_ok(TIMEOUT, || {
            let done = self.work_done();
            let state = || format!("progress of the clients: from {then:?} to {done:?}");
            is_enough(&done, &then).then_some(()).ok_or_else(state)
        });
    }

    /// The number of acknowledged requests of each client. Panics if a request has failed.
    #[track_caller]
    fn work_done(&mut self) -> Vec<usize> {
        let lines = self.driver.job(&["load-count"]);
        let counts = lines.iter().filter_map(|line| {
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                ["count", count] => Some(count.parse().expect("a number")),
                ["retry", ..] => None,
                _ => panic!("{line}"),
            }
        });
        counts.collect()
    }
}
