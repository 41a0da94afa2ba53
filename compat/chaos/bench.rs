//! `make bench WHAT=sick`: the time to the next write in three scenarios, for three voters of
//! kraftd and three of Java, with their default timeouts.

use std::time::Duration;

use super::clients::Clients;
use super::fault::Fault;
use super::{leader_first, number};
use crate::harness::{Builder, Kind, Scenarios, Voters, now, within};
use crate::quorum::JAVA;

/// A scenario without a write in this time has failed.
const LIMIT: Duration = Duration::from_secs(60);
/// Writes before any fault, during which the nodes finish their start.
const HEALTHY_WRITES: usize = 100;
/// Further writes before the last fault, with which the nodes measure their disks.
const SICK_WRITES: usize = 8;

/// Faults by the position of their voter; 0 is the leader.
struct Scenario {
    name: &'static str,
    before: &'static [(usize, Fault)],
    /// The time counts from these.
    faults: &'static [(usize, Fault)],
    /// A leader that commits without its own disk has not ended the scenario.
    needs_new_leader: bool,
}

const SLOW_DISK: Fault = Fault::SlowDisk { ms: 450 };
const BEHIND: Fault = Fault::Behind {
    bytes_per_second: 200_000,
};

const SCENARIOS: [Scenario; 3] = [
    Scenario {
        name: "the leader's disk hangs, until another leader writes",
        before: &[],
        faults: &[(0, Fault::HungDisk)],
        needs_new_leader: true,
    },
    Scenario {
        name: "all syncs take 450 ms, and the leader dies",
        before: &[(0, SLOW_DISK), (1, SLOW_DISK), (2, SLOW_DISK)],
        faults: &[(0, Fault::Killed)],
        needs_new_leader: true,
    },
    Scenario {
        name: "a voter that lacks 2 MB is needed, at 200 kB/s",
        before: &[],
        faults: &[(2, Fault::Killed), (1, BEHIND)],
        needs_new_leader: false,
    },
];

impl Scenario {
    /// `None` without a write within [`LIMIT`].
    fn play(&self, kind: Kind) -> Option<Duration> {
        let builder = Builder::quorum(Voters::Dynamic, &[kind; 3]);
        let mut cluster = builder.controllers_on_machines().launch(&[]);
        cluster.until_caught_up();
        let clients = Clients::start(&cluster);
        let await_writes = |count: usize| {
            let wanted = clients.history().writes.len() + count;
            within(LIMIT, || clients.history().writes.len() >= wanted)
        };
        assert!(await_writes(HEALTHY_WRITES), "a healthy quorum commits");
        for (at, fault) in self.before {
            let id = cluster.controllers()[*at];
            fault.begin(&mut cluster, id);
        }
        if !await_writes(SICK_WRITES) {
            println!(
                "{}: {kind:?} does not commit even before the last fault",
                self.name
            );
            return None;
        }
        let voters = leader_first(&mut cluster);
        for (at, fault) in self.faults {
            fault.prepare(&mut cluster, voters[*at]);
        }
        for (at, fault) in self.faults {
            fault.begin(&mut cluster, voters[*at]);
        }
        let (start, not_by) = (now(), self.needs_new_leader.then_some(voters[0]));
        let mut time = None;
        within(LIMIT, || {
            let history = clients.history();
            let first = history.first_write(start, not_by);
            time = first.map(|it| it.acknowledged - start);
            time.is_some()
        });
        time
    }
}

fn seconds(time: Option<Duration>) -> String {
    let limit = LIMIT.as_secs();
    time.map_or_else(
        || format!("over {limit} s"),
        |it| format!("{:.1} s", it.as_secs_f64()),
    )
}

#[runs::as_benchmark]
fn writes_resume_in_each_scenario() {
    let rounds = number("ROUNDS", 3).max(1);
    let mut rows = Vec::new();
    let suite = SCENARIOS.map(|scenario| (scenario.name.to_owned(), scenario));
    let report = Scenarios::select(suite, |_| true).play_in_turn(|scenario| {
        let [ours, java] = [Kind::Kraftd, JAVA].map(|kind| {
            let mut times = Vec::from_iter((0..rounds).map(|_| scenario.play(kind)));
            times.sort_by_key(|it| it.unwrap_or(Duration::MAX));
            let all = Vec::from_iter(times.iter().copied().map(seconds)).join(", ");
            println!("{}: {kind:?}: {all}", scenario.name);
            times
        });
        rows.push((scenario.name, ours.clone(), java));
        assert!(!ours.contains(&None), "kraftd did not write again");
        "kraftd writes again".to_owned()
    });
    println!(
        "\n{:<56} {:>10} {:>10}",
        format!("median of {rounds}"),
        "kraftd",
        "Java"
    );
    for (name, ours, java) in &rows {
        let [ours, java] = [ours, java].map(|times| times[times.len() / 2]);
        let is_slower = ours.unwrap_or(LIMIT) > java.unwrap_or(LIMIT);
        let verdict = if is_slower { "  kraftd is slower" } else { "" };
        println!(
            "{name:<56} {:>10} {:>10}{verdict}",
            seconds(ours),
            seconds(java)
        );
    }
    report.expect_passed();
}
