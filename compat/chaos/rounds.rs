//! Three or five voters and three Java brokers with a producer, in rounds of random faults that
//! last. After each round, all faults end and the cluster must recover.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::clients::{Clients, KEY, get};
use super::fault::{self, Health};
use super::judge::{DETECTION, Truth, shared_epochs};
use super::plan::{BrokerFault, Plan, Round};
use super::{leader_first, number};
use crate::harness::{Builder, Ended, Kind, comes_true, hold, kraftd, now, run, within};
use crate::quorum::messages::producing::{BROKERS, Producing, TIMEOUT};

/// After this time, the next seed gets a new cluster.
const SEED_TIME_MAX: Duration = Duration::from_secs(450);
/// The producer's pause after a message to each partition.
const PRODUCER_PAUSE_MS: u32 = 200;
/// A voter that was out for long needs a snapshot. Java stops if a fetch response of 1 MiB does not
/// fit into a segment; without this internal key, a segment has at least 8 MiB.
const LINES: [&str; 3] = [
    "internal.metadata.log.segment.bytes=1100000",
    "metadata.log.max.record.bytes.between.snapshots=1000000",
    "metadata.max.retention.bytes=4000000",
];

/// The results of all seeds.
#[derive(Default)]
struct Totals {
    rounds: usize,
    writes: usize,
    messages: usize,
    /// Answers that were compared with the truth while faults lasted.
    answers: usize,
    /// The longest pause of commits by the health of the majority, with its round.
    pauses: BTreeMap<Health, (Duration, String)>,
    violations: Vec<String>,
}

#[runs::with_suite]
fn nothing_is_lost_and_no_answer_is_wrong() {
    let time = Duration::from_secs(number("TIME", 60));
    let has_java = number("JAVA_VOTER", 0) > 0;
    let (mut seed, mut spent) = (number("SEED", 1), Duration::ZERO);
    let mut totals = Totals::default();
    while spent < time {
        let mut run = Run::start(seed, has_java, &mut totals);
        let start = now();
        for round in 1.. {
            run.round(round);
            if start.elapsed() >= SEED_TIME_MAX.min(time - spent) {
                break;
            }
        }
        (seed, spent) = (seed + 1, spent + start.elapsed());
        run.finish();
    }
    let (rounds, writes, messages) = (totals.rounds, totals.writes, totals.messages);
    println!(
        "{rounds} rounds in {spent:.0?}: {writes} acknowledged writes, {messages} messages, {} \
         answers of `quorum` and `can-stop` during faults",
        totals.answers
    );
    for (health, (pause, round)) in &totals.pauses {
        println!("Longest pause of commits, majority {health:?}: {pause:.1?} ({round})");
    }
    let violations = totals.violations;
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

/// The cluster of one seed.
struct Run<'a> {
    seed: u64,
    /// Seed and round, for reports.
    place: String,
    plan: Plan,
    clients: Clients,
    cluster: Producing,
    totals: &'a mut Totals,
}

impl<'a> Run<'a> {
    fn start(seed: u64, has_java: bool, totals: &'a mut Totals) -> Self {
        let plan = Plan::new(seed, has_java);
        let (kinds, voters, protocol) = (&plan.kinds, plan.voters, plan.protocol);
        println!("SEED={seed}: {kinds:?}, {voters:?}, security {protocol:?}");
        let mut builder = Builder::quorum(voters, kinds).controller_lines(&LINES);
        if let Some(protocol) = protocol {
            builder = builder.secured(protocol);
        }
        let cluster = Producing::launch(builder.controllers_on_machines(), PRODUCER_PAUSE_MS);
        let mut run = Self {
            seed,
            place: format!("SEED={seed} start"),
            clients: Clients::start(&cluster),
            plan,
            cluster,
            totals,
        };
        run.until_recovered();
        run
    }

    /// A violation does not end the run, so that a long one finds all.
    fn violated(&mut self, what: &str) {
        println!("  VIOLATION: {what}");
        let text = format!("{}: {what}", self.place);
        self.totals.violations.push(text);
    }

    fn round(&mut self, number: usize) {
        self.place = format!("SEED={} round {number}", self.seed);
        let voters = leader_first(&mut self.cluster);
        let round = self.plan.round(&voters, &BROKERS);
        let time = jiff::Timestamp::now().strftime("%T");
        println!("{time} {}: leader {}, {round:?}", self.place, voters[0]);
        let health = |id: &i32| (*id, round.health(*id, self.cluster.kind(*id)));
        let has_java = self.plan.kinds.iter().any(|it| *it != Kind::Kraftd);
        let is_slow = |it: &(i32, fault::Fault)| matches!(it.1, fault::Fault::SlowDisk { .. });
        let truth = Truth {
            has_java_and_slow_disk: has_java && round.voters.iter().any(is_slow),
            voters: voters.iter().map(health).collect(),
            broker: round.broker.map(|(id, _)| id),
        };
        let first_fault = self.begin(&round);
        let start = now();
        hold(DETECTION);
        // A write, then the answers in the state that follows it.
        if let Some(limit) = truth.pause_max() {
            let from = now();
            within(limit, || {
                self.clients.history().first_write(from, None).is_some()
            });
        }
        self.check_answers(&truth, &round);
        self.check_healthy_voters_are_ready(&truth);
        let end = now();
        self.heal(&round);
        self.until_recovered();

        let history = self.clients.history();
        let violations = truth.violations(&history, &(start..end));
        let (majority, pause) = (truth.majority(), history.longest_pause(first_fault, end));
        drop(history);
        violations.iter().for_each(|it| self.violated(it));
        let (lasted, recovery) = (end - first_fault, end.elapsed());
        println!(
            "  majority {majority:?} for {lasted:.0?}, longest pause {pause:.1?}, recovered after \
             {recovery:.0?}"
        );
        self.totals.rounds += 1;
        if truth.pause_max().is_some() {
            let longest = self.totals.pauses.entry(majority).or_default();
            *longest = longest.clone().max((pause, self.place.clone()));
        }
    }

    /// Returns the time of the first fault.
    fn begin(&mut self, round: &Round) -> Instant {
        for (id, fault) in &round.voters {
            fault.prepare(&mut self.cluster, *id);
        }
        let start = now();
        match round.broker {
            Some((id, BrokerFault::Paused)) => self.cluster.pause(id),
            Some((id, BrokerFault::Killed)) => self.cluster.kill(id),
            None => {}
        }
        for (id, fault) in &round.voters {
            fault.begin(&mut self.cluster, *id);
        }
        start
    }

    fn heal(&mut self, round: &Round) {
        fault::heal(&mut self.cluster);
        match round.broker {
            Some((id, BrokerFault::Paused)) => self.cluster.go_on(id),
            Some((id, BrokerFault::Killed)) => self.cluster.spawn(id),
            None => {}
        }
    }

    /// The running kraftd voters with their HTTP ports.
    fn http_ports(&self) -> Vec<(i32, u16)> {
        let cluster = &self.cluster;
        let ids = cluster.controllers().into_iter();
        let ids = ids.filter(|id| cluster.kind(*id) == Kind::Kraftd && cluster.is_started(*id));
        let ports = ids.filter_map(|id| Some((id, cluster.node(id).http_port?)));
        ports.collect()
    }

    /// `quorum` must report a voter that is out, and `can-stop` must refuse the nodes that are
    /// needed. All run at once, because a yes takes seconds.
    fn check_answers(&mut self, truth: &Truth, round: &Round) {
        let voters = truth.voters.keys().filter(|id| !truth.is_out(**id));
        let voter = voters.copied().find(|id| truth.needs(*id));
        let broker = BROKERS.into_iter().find(|id| truth.needs(*id));
        let mut ports = self.http_ports();
        ports.retain(|(id, _)| !round.voters.contains(&(*id, fault::Fault::Paused)));
        let mut describe = self.cluster.command(&["quorum"]);
        let (described, wrong): (Ended, Vec<Option<String>>) = thread::scope(|scope| {
            let mut calls = Vec::new();
            for node in voter.into_iter().chain(broker) {
                let mut command = self
                    .cluster
                    .command(&["can-stop", "--node", &node.to_string()]);
                calls.push(scope.spawn(move || {
                    let Ended { code, out, .. } = run(&mut command);
                    (code == Some(0))
                        .then(|| format!("`can-stop --node {node}` said: {}", out.trim()))
                }));
                calls.extend(ports.iter().map(|&(id, port)| {
                    scope.spawn(move || {
                        let (status, _) = get(port, &format!("/api/v1/can-stop?node={node}"))?;
                        (status == 200)
                            .then(|| format!("voter {id} said that node {node} can stop"))
                    })
                }));
            }
            let described = run(&mut describe);
            let wrong = calls.into_iter().map(|it| it.join().expect("an answer"));
            (described, wrong.collect())
        });
        self.totals.answers += 1 + wrong.len();
        wrong.iter().flatten().for_each(|it| self.violated(it));
        if described.code == Some(0) && truth.voters.keys().any(|id| truth.is_out(*id)) {
            self.violated(&format!("`quorum` found nothing:\n{}", described.out));
        }
    }

    /// A node that is never ready would pass all other checks.
    fn check_healthy_voters_are_ready(&mut self, truth: &Truth) {
        if truth.majority() != Health::Healthy {
            return;
        }
        for (id, port) in self.http_ports() {
            let mut answer = None;
            let is_ready = || {
                answer = get(port, "/readyz");
                matches!(answer, Some((200, _)))
            };
            if truth.voters[&id] == Health::Healthy && !within(2 * DETECTION, is_ready) {
                self.violated(&format!("the healthy voter {id} is not ready: {answer:?}"));
            }
        }
    }

    /// Waits until writes and messages flow, and every answer is positive again.
    fn until_recovered(&mut self) {
        self.cluster.until_caught_up();
        self.cluster.until_progress();
        let (from, ports) = (now(), self.http_ports());
        let (voter, port) = ports[0];
        let mut problem = String::new();
        let has_recovered = comes_true(TIMEOUT, || {
            // A broker that is down can always stop, so a second one shows that all are back.
            let stops = [voter, BROKERS[0], BROKERS[1]]
                .map(|id| (port, format!("/api/v1/can-stop?node={id}")));
            let probes = ports.iter().map(|(_, port)| (*port, "/readyz".to_owned()));
            let routes = Vec::from_iter(probes.chain(stops));
            let answers = thread::scope(|scope| {
                let calls = routes
                    .iter()
                    .map(|(port, path)| scope.spawn(|| get(*port, path)));
                let calls = Vec::from_iter(calls).into_iter();
                Vec::from_iter(calls.map(|it| it.join().expect("an answer")))
            });
            if let Some(answer) = answers.iter().find(|it| !matches!(it, Some((200, _)))) {
                problem = format!("{answer:?}");
                return false;
            }
            let described = run(&mut self.cluster.command(&["quorum", "--timeout", "20s"]));
            problem = format!("{described:?}");
            described.code == Some(0) && self.clients.history().first_write(from, None).is_some()
        });
        assert!(has_recovered, "{}: no recovery: {problem}", self.place);
        let not_live = std::mem::take(&mut self.clients.history().not_live);
        if let Some((id, reason)) = not_live.first() {
            self.violated(&format!("voter {id} was not live: {reason}"));
        }
    }

    /// Every acknowledged message and write must be there, on the disk of each voter.
    fn finish(mut self) {
        self.place = format!("SEED={} end", self.seed);
        self.totals.messages += self.cluster.expect_messages_kept().len();
        let mut history = std::mem::take(&mut *self.clients.history());
        self.totals.writes += history.writes.len();
        let cluster = &mut self.cluster;
        cluster.until_caught_up();
        cluster.kill_controllers();
        history.leaders.extend(cluster.leaders.clone());
        let mut found = shared_epochs(&history.leaders);
        for id in cluster.controllers() {
            let dir = cluster.log_dir(id);
            let ended = run(kraftd().arg("state").arg(dir).args(["configs", "--json"]));
            let state: Value = serde_json::from_str(&ended.out).unwrap_or_default();
            let groups = history.writes.iter().map(|it| &it.group);
            let is_lost = |group: &&String| state[format!("GROUP:{group}")][KEY].is_null();
            let lost = Vec::from_iter(groups.filter(is_lost));
            found.extend(lost.first().map(|first| {
                let count = lost.len();
                format!(
                    "voter {id} lacks {count} acknowledged writes, first {first} {}",
                    ended.err
                )
            }));
        }
        found.iter().for_each(|it| self.violated(it));
    }
}
