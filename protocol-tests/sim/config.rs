//! The settings of a run, which the seed selects. Each seed has its own mix of faults and speeds,
//! so that rare combinations occur (swarm testing).

use kraftd_core::node::{RetentionRules, SnapshotRules};
use kraftd_core::types::SplitMix;

use crate::chance::{Chance, Span, pick, rate};
use crate::cluster::{Cluster, NEWEST_LEVEL};
use crate::edges::{Edge, Interrupted, REPLAYABLE_MS, Ward};
use crate::scenarios::{Episode, Failover, Scenario, Story, Takeover};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Random faults, then none.
    Random,
    /// A follower with unreliable connections, which must not disturb the quorum.
    BadConnections,
    Script(Scenario),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timers {
    pub election_ms: u64,
    pub fetch_ms: u64,
    pub backoff_ms_max: u64,
    pub request_ms: u64,
}

pub(crate) const DEFAULT_TIMERS: Timers = Timers {
    election_ms: 1_000,
    fetch_ms: 2_000,
    backoff_ms_max: 1_000,
    request_ms: 2_000,
};

/// Short timeouts. The fetch timeout must be longer than the 200 ms for which a leader delays
/// fetches.
const SHORT_TIMERS: Timers = Timers {
    election_ms: 300,
    fetch_ms: 900,
    backoff_ms_max: 200,
    request_ms: 800,
};

const YEAR_MS: i64 = 365 * 86_400_000;

/// An hour or a year off, and outside of the range of a jump.
pub(crate) const WALL_ERRORS_MS: [i64; 6] = [
    -3_600_000,
    3_600_000,
    -YEAR_MS,
    YEAR_MS,
    -50 * YEAR_MS,
    80 * YEAR_MS,
];

/// The first seed with `kraftd.audit.records=true`.
pub(crate) const FIRST_AUDITED_SEED: u64 = 1_000;

/// True for every second thousand of seeds.
pub(crate) const fn has_audit_records(seed: u64) -> bool {
    seed / FIRST_AUDITED_SEED % 2 == 1
}

/// `kraftd.shutdown.guard.ms`: set for three of four seeds from the first audited one on.
pub(crate) const fn guard_ms(seed: u64, script: Option<Scenario>) -> u64 {
    match script {
        Some(Scenario::Edge(Edge::RepeatedRegistration)) => 3_000,
        // The guard would keep the last brokers running.
        Some(Scenario::Edge(Edge::StopOfEverything)) => 0,
        _ if seed < FIRST_AUDITED_SEED => 0,
        _ => [0, 1_000, 3_000, 6_000][(seed % 4) as usize],
    }
}

/// Settings of one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub timers: Timers,
    /// Supports the pre-vote (Vote v2), unlike Kafka 3.9.
    pub pre_vote: bool,
    /// Answers a survey as a plain pre-vote, like Java. Its disk loses nothing.
    pub is_java: bool,
    /// The error of its wall clock.
    pub wall_error_ms: i64,
    /// How much faster its clock runs, in parts per 1,000.
    pub drift: i64,
    /// `controller.quorum.auto.join.enable`
    pub auto_join: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Network {
    pub delay: Span,
    pub lost: Chance,
    /// A message that takes longer, by `late_ms`.
    pub late: Chance,
    pub late_ms: Span,
    /// A request that arrives twice, the second time late.
    pub twice: Chance,
    /// A fetch response whose last batches are damaged.
    pub damaged: Chance,
}

/// Mean times between faults in milliseconds; 0: none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Faults {
    pub crash: u64,
    pub power: u64,
    /// The process is suspended for a while.
    pub pause: u64,
    /// Messages between some nodes are lost.
    pub cut: u64,
    pub flap: u64,
    /// Durable data is lost.
    pub damage: u64,
    /// A call of the file system fails, or the disk is full for a while.
    pub disk: u64,
    /// The active controller resigns.
    pub resign: u64,
    pub change: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub kind: Kind,
    pub cluster: Cluster,
    /// The run is about sick brokers.
    pub is_ward: bool,
    pub kraft_version: u16,
    pub voters: usize,
    pub observers: usize,
    pub setups: Vec<Setup>,
    /// Duration of the faults.
    pub fault_ms: u64,
    pub hostile_peers: usize,
    pub propose_every: Span,
    pub records_max: u64,
    pub hostile_every: Span,
    /// Duration of a write.
    pub disk: Span,
    /// A write that takes longer, by `stall_ms`.
    pub stall: Chance,
    pub stall_ms: Span,
    pub network: Network,
    pub faults: Faults,
    /// Delay of timers.
    pub wake_late: Span,
    /// Time until a process starts again.
    pub down: Span,
    /// Clean stops instead of crashes.
    pub clean_stop: Chance,
    /// Crashes of the machine, which lose what was not synced, instead of the process.
    pub reset: Chance,
    pub cut_ms: Span,
    pub pause_ms: Span,
    pub snapshots: SnapshotRules,
    pub segment_bytes: u64,
    /// A part of a fetched snapshot that is damaged.
    pub snapshot_damaged: Chance,
    /// Limit of the snapshot bytes in a response.
    pub piece_bytes: u32,
    /// Limit of the record bytes in a response.
    pub fetch_bytes: u32,
    /// Mostly long, because a quorum without a leader sends a request after each backoff.
    pub retry_backoff_ms: u64,
    /// A node takes further events before it proposes its batch.
    pub gathers: Chance,
    /// One bootstrap server has an unknown host name.
    pub unknown_name: bool,
    /// The first nodes are the configured controllers; all, if the voters can change.
    pub listed: usize,
    /// More than a minority of the voters may lose data, and the operator uses the options.
    pub damages_majority: bool,
    /// Nodes vote and count as if they had lost nothing, to show that the invariants notice it.
    pub ignores_losses: bool,
}

impl Config {
    pub(crate) fn draw(rng: &mut SplitMix, script: Option<Scenario>) -> Self {
        let Some(Scenario::Edge(Edge::Ward(scenario))) = script else {
            return Self::plain(rng, script);
        };
        let mut config = match scenario {
            Ward::Mixed => Self::with_rare_faults(rng),
            _ => Self::plain(rng, script),
        };
        let cluster = &mut config.cluster;
        (cluster.session_ms, cluster.tick_ms) = (1_500, Span(20, 120));
        cluster.has_elr &= Chance(700).hits(rng);
        config.is_ward = true;
        config
    }

    fn with_rare_faults(rng: &mut SplitMix) -> Self {
        let mut config = Self::random(rng, Kind::Random);
        config.calm_quorum(rng);
        let faults = &mut config.faults;
        (faults.crash, faults.pause, faults.cut) =
            (3 * faults.crash, 2 * faults.pause, 2 * faults.cut);
        if Chance(700).hits(rng) {
            (config.network.lost, config.network.late) = (Chance(0), Chance(0));
            config.disk = Span(0, 3);
        }
        (config.listed, config.fault_ms) = (config.voters, 30_000);
        config.cluster = Cluster {
            brokers: pick(rng, &[3, 3, 4]),
            broker_fault: rate(rng, 600, 4_000),
            random_request: 0,
            ..Cluster::draw(rng, config.kraft_version > 0, true)
        };
        config.cluster.tasks &= rng.next_u64();
        config.cluster.tasks |= 1;
        config
    }

    fn plain(rng: &mut SplitMix, script: Option<Scenario>) -> Self {
        let kind = match (script, rng.below(10)) {
            (Some(scenario), _) => Kind::Script(scenario),
            (None, 0) => Kind::BadConnections,
            (None, 1) => Kind::Script(pick(rng, Scenario::ANY_SEED)),
            (None, 2) => Kind::Script(Scenario::Sick(pick(rng, &Episode::ALL))),
            (None, _) => Kind::Random,
        };
        let mut config = Self::random(rng, kind);
        let is_about_brokers = Chance(400).hits(rng);
        match kind {
            Kind::Random if is_about_brokers => config.calm_quorum(rng),
            Kind::Random => {}
            Kind::BadConnections => config.quiet(rng, 3),
            Kind::Script(scenario) => config.quiet(rng, scenario.voters_min()),
        }
        if let Kind::Script(scenario @ Scenario::Recovery(_)) = kind {
            (config.voters, config.observers) = (scenario.voters_min(), 0);
        }
        if kind == Kind::Script(Scenario::IgnoresAnImpostor) {
            config.kraft_version = 0;
        }
        if let Kind::Script(Scenario::Restore(story)) = kind {
            config.prepare(story);
        }
        if let Kind::Script(Scenario::Failover(failover)) = kind {
            config.fix_times(rng, failover);
        }
        if let Kind::Script(Scenario::Sick(episode)) = kind {
            config.use_defaults(rng);
            if episode == Episode::SlowLink {
                config.snapshots.bytes_between_snapshots = u64::MAX;
            }
        }
        if let Kind::Script(Scenario::Takeover(scenario)) = kind {
            config.use_defaults(rng);
            config.snapshots.retention.bytes_max = None;
            if scenario == Takeover::BacksOff {
                (config.voters, config.observers) = (3, 0);
            }
        }
        if matches!(
            kind,
            Kind::Script(
                Scenario::TwoHistories
                    | Scenario::TwoRuns
                    | Scenario::RestoreBesideJava
                    | Scenario::SecretiveVoter
                    | Scenario::HeldReplica
                    | Scenario::Edge(_)
            )
        ) {
            config.use_defaults(rng);
        }
        if config.faults.damage > 0 {
            config.select_losses(rng);
        }
        let joins = config.setups.iter().any(|it| it.auto_join) && config.kraft_version > 0;
        config.listed = match joins || config.faults.change > 0 {
            true => config.nodes(),
            false => config.listed.max(config.voters),
        };
        let is_dynamic = config.kraft_version > 0 || config.faults.change > 0;
        let has_brokers = kind == Kind::Random && (is_about_brokers || Chance(700).hits(rng));
        config.cluster = Cluster::draw(rng, is_dynamic, has_brokers);
        if let Kind::Script(Scenario::Mishap(mishap)) = kind {
            mishap.prepare(&mut config, rng);
        }
        if let Kind::Script(Scenario::Study(study)) = kind {
            study.prepare(&mut config);
        }
        if let Kind::Script(Scenario::Edge(edge)) = kind {
            config.prepare_edge(edge);
        }
        config
    }

    fn prepare_edge(&mut self, edge: Edge) {
        let cluster = &mut self.cluster;
        (cluster.level, cluster.has_elr) = (NEWEST_LEVEL, true);
        (cluster.brokers, cluster.session_ms) = (3 * usize::from(edge.has_brokers()), 1_500);
        if edge == Edge::LargeDeletion {
            // Each fetch has one batch.
            self.fetch_bytes = 1_000;
            // A scan of its 700 topics in slices of one would look like an endless timer.
            self.cluster.slice = self.cluster.slice.max(50);
        }
        if edge == Edge::DoubtedSnapshot {
            self.snapshots.bytes_between_snapshots = 6_000;
            self.snapshots.retention.bytes_max = Some(0);
        }
        if edge == Edge::OwnWrites {
            // The script counts the waits that reach the limit, so it alone makes a broker late.
            self.network.delay = Span(0, 2);
            (self.network.lost, self.network.late) = (Chance(0), Chance(0));
            self.wake_late = Span(0, 1);
        }
        if edge == Edge::IsrSlices {
            self.cluster.slice = 1;
            // Only the script fences a broker.
            self.cluster.session_ms = 60_000;
        }
        if edge == Edge::LongUselessResponses {
            // The followers must need the leader's records, and no snapshot.
            self.snapshots.bytes_between_snapshots = u64::MAX;
        }
        if edge == Edge::LastPeriod {
            self.snapshots.bytes_between_snapshots = 1_000;
            self.snapshots.retention.bytes_max = Some(0);
            self.snapshots.retention.replayable_period_ms = Some(REPLAYABLE_MS);
        }
        if edge == Edge::LateBrokers {
            // Kafka's default, because a fetch waits for its usual half second.
            self.cluster.session_ms = 9_000;
        }
        if edge == Edge::HeldBrokers {
            // The response that ends a hold waits for a write, and `fetches_served` would take a
            // snapshot that is completed meanwhile for the one that the response must name.
            self.snapshots.bytes_between_snapshots = u64::MAX;
        }
        if edge == Edge::LateElr {
            self.cluster.has_elr = false;
        }
        if edge == Edge::Backlogs {
            // Other voters would replace a leader that stalls.
            (self.voters, self.observers, self.listed) = (1, 0, 1);
            self.setups.truncate(1);
            self.unknown_name = false;
            // Only a deferred election may leave work for a further step.
            self.cluster.slice = 2_000;
        }
        if edge == Edge::UntestedAddresses {
            self.kraft_version = 1;
        }
        if edge == Edge::UnawareVoter {
            (self.voters, self.observers, self.listed) = (2, 1, 3);
            self.setups = vec![self.setups[0]; 3];
            self.kraft_version = 1;
            self.unknown_name = false;
        }
        if let Edge::Interrupted(scenario) = edge {
            self.prepare_interruptions(scenario);
        }
    }

    /// Four voters that can change, and work that needs many steps.
    fn prepare_interruptions(&mut self, scenario: Interrupted) {
        (self.voters, self.observers, self.listed) = (4, 0, 4);
        self.setups = vec![self.setups[0]; self.voters];
        self.kraft_version = 1;
        self.unknown_name = false;
        self.cluster.slice = 1;

        if matches!(
            scenario,
            Interrupted::SnapshotWrite | Interrupted::SnapshotTransfer
        ) {
            self.snapshots.bytes_between_snapshots = 2_000;
            self.snapshots.retention.bytes_max = Some(0);
            self.piece_bytes = 200;
        }
        // A leader that has deleted the diverging records would send a snapshot instead.
        if scenario == Interrupted::Truncation {
            self.snapshots.bytes_between_snapshots = u64::MAX;
        }
    }

    /// A small quorum that has a leader most of the time, so that much happens to the brokers.
    fn calm_quorum(&mut self, rng: &mut SplitMix) {
        (self.voters, self.observers, self.hostile_peers) = (pick(rng, &[1, 1, 3]), 0, 0);
        self.setups = (0..self.voters).map(|_| Setup::draw(rng)).collect();
        self.faults = Faults {
            crash: rate(rng, 700, 3_000),
            pause: rate(rng, 200, 4_000),
            cut: rate(rng, 200, 4_000),
            ..Faults::default()
        };
        (self.down, self.stall) = (Span(10, 300), Chance(0));
        self.propose_every = Span(200, 400);
        self.fault_ms += 6_000;
    }

    fn prepare(&mut self, story: Story) {
        (self.voters, self.observers) = match story {
            Story::OldVoterSet => (2, 1),
            Story::RemovedVoter => (4, 0),
            _ => (self.voters, 0),
        };
        if matches!(story, Story::OldVoterSet | Story::RemovedVoter) {
            self.kraft_version = 1;
        }
        (self.listed, self.unknown_name) = (self.nodes(), false);
        self.setups.iter_mut().for_each(|it| it.auto_join = false);
    }

    /// A message takes one millisecond, a write another one.
    fn fix_times(&mut self, rng: &mut SplitMix, failover: Failover) {
        (self.voters, self.observers) = (pick(rng, failover.voters()), 0);
        let setup = Setup {
            timers: DEFAULT_TIMERS,
            auto_join: false,
            ..self.setups[0]
        };
        self.setups = vec![setup; self.voters];
        let old = &mut self.setups[rng.below(3) as usize];
        (old.pre_vote, old.is_java) = (failover.has_pre_vote(), !failover.has_pre_vote());
        (self.network.delay, self.disk) = (Span(1, 1), Span(1, 1));
        (self.unknown_name, self.fetch_bytes) = (false, 1 << 20);
        self.retry_backoff_ms = 20;
    }

    /// Timeouts and sizes as operators have them, so that times can be invariants.
    fn use_defaults(&mut self, rng: &mut SplitMix) {
        (self.voters, self.observers) = (pick(rng, &[3, 3, 5]), self.observers.min(1));
        let setup = Setup {
            timers: DEFAULT_TIMERS,
            auto_join: false,
            ..self.setups[0]
        };
        self.setups = vec![setup; self.nodes()];
        (self.fetch_bytes, self.piece_bytes, self.segment_bytes) = (1 << 20, 1 << 20, 1 << 20);
        (self.propose_every, self.retry_backoff_ms) = (Span(100, 400), pick(rng, &[20, 150]));
    }

    fn select_losses(&mut self, rng: &mut SplitMix) {
        let (has_java, changes) = (Chance(300).hits(rng), self.faults.change > 0);
        // Only a jump reads the clock, and a minority's loss causes none.
        let has_wrong_clocks = !self.damages_majority && !changes && Chance(500).hits(rng);
        for setup in &mut self.setups {
            setup.auto_join &= changes;
            setup.pre_vote |= !has_java;
            setup.is_java &= has_java;
            if has_wrong_clocks {
                setup.wall_error_ms = pick(rng, &WALL_ERRORS_MS);
            }
        }
        self.fault_ms *= 1 + 2 * u64::from(self.damages_majority);
    }

    fn random(rng: &mut SplitMix, kind: Kind) -> Self {
        let voters = pick(rng, &[1, 2, 3, 3, 3, 3, 4, 5, 5]);
        let observers = rng.below(3) as usize;
        let slow_disk = Chance(300).hits(rng);
        let kraft_version = u16::from(Chance(500).hits(rng));
        let setups = (0..voters + observers).map(|_| Setup::draw(rng)).collect();
        let faults = Faults::draw(rng);
        // Invalid epochs of hostile peers reach observers, too. An observer cannot inform the
        // others of such an epoch, nor leave one with a false leader.
        let is_honest = faults.change > 0 || faults.damage > 0 || observers > 0;
        let hostile_peers = if is_honest {
            0
        } else {
            rng.below(4).saturating_sub(1)
        };
        Self {
            kind,
            cluster: Cluster::draw(rng, true, false),
            is_ward: false,
            kraft_version,
            voters,
            observers,
            setups,
            fault_ms: 4_000 + rng.below(8_000),
            hostile_peers: hostile_peers as usize,
            propose_every: Span(10, 150 + rng.below(400)),
            records_max: 1 + rng.below(6),
            hostile_every: Span(50, 300 + rng.below(1_500)),
            disk: if slow_disk { Span(5, 120) } else { Span(0, 3) },
            stall: Chance(rng.below(3) * 3),
            stall_ms: Span(500, 4_000),
            network: Network::draw(rng),
            faults,
            wake_late: Span(0, rng.below(4) * 10),
            down: Span(10, pick(rng, &[800, 3_000])),
            clean_stop: Chance(250),
            reset: Chance(500),
            cut_ms: Span(50, pick(rng, &[500, 4_000])),
            pause_ms: Span(50, pick(rng, &[500, 4_000])),
            snapshots: SnapshotRules {
                bytes_between_snapshots: pick(rng, &[u64::MAX, 2_000, 6_000]),
                interval_ms: None,
                retention: RetentionRules {
                    bytes_max: pick(rng, &[None, Some(0), Some(0), Some(20_000)]),
                    age_ms_max: None,
                    replayable_period_ms: None,
                },
            },
            segment_bytes: pick(rng, &[1_000, 4_000, 1 << 20]),
            snapshot_damaged: Chance(pick(rng, &[0, 0, 100])),
            piece_bytes: pick(rng, &[500, 2_000, 1 << 20]),
            fetch_bytes: pick(rng, &[1, 600, 1 << 20, 1 << 20]),
            retry_backoff_ms: pick(rng, &[20, 100, 150, 150, 150, 150]),
            gathers: Chance(pick(rng, &[0, 500])),
            unknown_name: Chance(200).hits(rng),
            listed: 0,
            damages_majority: Chance(600).hits(rng),
            ignores_losses: false,
        }
    }

    /// Without random faults.
    fn quiet(&mut self, rng: &mut SplitMix, voters_min: usize) {
        self.voters = self.voters.max(voters_min);
        let nodes = self.voters + self.observers;
        while self.setups.len() < nodes {
            self.setups.push(Setup::draw(rng));
        }
        for setup in &mut self.setups {
            setup.pre_vote = true;
            setup.is_java = false;
            setup.drift = 0;
        }
        self.end_faults();
    }

    /// Ends all faults.
    pub(crate) fn end_faults(&mut self) {
        self.hostile_peers = 0;
        self.disk = Span(0, 3);
        self.stall = Chance(0);
        self.network = Network {
            delay: Span(0, 3),
            lost: Chance(0),
            late: Chance(0),
            late_ms: Span(0, 0),
            twice: Chance(0),
            damaged: Chance(0),
        };
        self.faults = Faults::default();
        self.wake_late = Span(0, 0);
        self.snapshot_damaged = Chance(0);
    }

    pub(crate) fn nodes(&self) -> usize {
        self.voters + self.observers
    }
}

impl Setup {
    fn draw(rng: &mut SplitMix) -> Self {
        let pre_vote = rng.below(8) > 0;
        Self {
            timers: pick(rng, &[DEFAULT_TIMERS, DEFAULT_TIMERS, SHORT_TIMERS]),
            pre_vote,
            is_java: !pre_vote || rng.below(4) == 0,
            wall_error_ms: 0,
            drift: rng.below(41) as i64 - 20,
            auto_join: rng.below(4) == 0,
        }
    }
}

impl Network {
    fn draw(rng: &mut SplitMix) -> Self {
        let late = pick(rng, &[100, 3_000]);
        Self {
            delay: Span(0, 1 + rng.below(20)),
            lost: Chance(rng.below(3) * 5),
            late: Chance(rng.below(3) * 10),
            late_ms: Span(10, late),
            twice: Chance(rng.below(3) * 10),
            damaged: Chance(rng.below(3) * 10),
        }
    }
}

impl Faults {
    fn draw(rng: &mut SplitMix) -> Self {
        let change = rate(rng, 400, 700);
        let damage = rate(rng, 500, 700);
        Self {
            crash: rate(rng, 700, 1_200),
            power: rate(rng, 200, 3_000),
            pause: rate(rng, 300, 1_500),
            cut: rate(rng, 500, 1_200),
            flap: rate(rng, 400, 400),
            damage,
            disk: rate(rng, 250, 2_000),
            resign: rate(rng, 200, 2_000),
            change,
        }
    }
}
