//! Faults with a random generator of their own, which leaves the other choices of a seed alone.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::Settings;
use kraftd_core::keys::{COMPARE_MS, CRASH_DETECTION, SICK_ACTION};
use kraftd_core::types::SplitMix;

use crate::brokers::answers::CheckFault;
use crate::brokers::metadata::FetchVersion;
use crate::brokers::replica::Lag;
use crate::chance::{Chance, pick, rate};
use crate::config::{Config, Kind, has_audit_records};
use crate::edges::{Edge, FIRST_AILING_SEED, Interrupted, REPLAYABLE_MS};
use crate::scenarios::Scenario;

/// See `file_faults.rs`.
pub(super) struct FileFaults {
    pub rng: SplitMix,
    /// The mean time between two of these faults; 0: none.
    pub every: u64,
    pub cuts_renames: bool,
}

impl FileFaults {
    pub(super) fn new(seed: u64, config: &Config) -> Self {
        let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"thefiles"));
        let often = match config.kind {
            Kind::Random if config.faults.damage > 0 => 600,
            Kind::Random if config.faults.power > 0 => 1_000,
            _ => 0,
        };
        Self {
            every: rate(&mut rng, often, 500),
            cuts_renames: Chance(600).hits(&mut rng) && often > 0,
            rng,
        }
    }
}

/// See `wall_clock.rs`.
pub(super) struct WallClock {
    pub rng: SplitMix,
    /// The only node whose clock may be wrong, if the run has one.
    pub wrong: Option<usize>,
    pub has_stepped: bool,
}

impl WallClock {
    /// Only kraftd reports its clock, so the random runs with this fault have no Java voter.
    pub(super) fn new(seed: u64, config: &Config) -> Self {
        let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"wallstep"));
        let mut setups = config.setups.iter();
        let is_possible = config.kind == Kind::Random
            && config.faults.damage > 0
            && config.faults.change == 0
            && config.voters >= 3
            && setups.all(|it| !it.is_java && it.wall_error_ms == 0);
        let at = rng.below(config.voters as u64) as usize;
        let wrong = (is_possible && Chance(700).hits(&mut rng)).then_some(at);
        Self {
            rng,
            wrong,
            has_stepped: false,
        }
    }
}

/// See `queries.rs`.
pub(super) struct Queries {
    pub rng: SplitMix,
    /// The wait of a doubtful election, and whether the files have it as a key.
    pub compare_ms: u64,
    pub waits_for_all: bool,
    /// With retention, DeleteRecords, compaction, old watermarks and lost epochs.
    pub wears_logs: bool,
    /// A query or an answer that is late, lost, doubled or refused.
    pub fault: Chance,
    pub has_refusals: bool,
    /// The address of each of these brokers leads to the other one.
    pub exchanged: [i32; 2],
    /// No answer to the questions of a proof arrives before this time.
    pub proofs_from: u64,
    /// The next such question moves that time so far ahead.
    pub proof_delay_ms: Option<u64>,
    pub check_fault: Option<CheckFault>,
    /// How long each answer with batches takes.
    pub batch_delay_ms: u64,
    /// Each query to these brokers fails until these times.
    pub mute_until: BTreeMap<i32, u64>,
    /// These brokers reject the controller's login.
    pub refusing: BTreeSet<i32>,
    /// The mean time between two causes of doubt; 0: none.
    pub doubt_every: u64,
}

impl Queries {
    pub(super) fn new(seed: u64, config: &Config) -> Self {
        let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"log ends"));
        let is_random = u64::from(config.kind == Kind::Random && config.cluster.brokers > 0);
        Self {
            compare_ms: match config.kind {
                Kind::Script(Scenario::Edge(
                    Edge::Comparison(_) | Edge::Interrupted(Interrupted::Comparison) | Edge::OptOut,
                )) => 8_000,
                Kind::Script(Scenario::Edge(
                    Edge::LoadingBrokers
                    | Edge::PastRuns
                    | Edge::WholePowerCut
                    | Edge::HeldBrokers
                    | Edge::LateElr
                    | Edge::Backlogs,
                )) => 500,
                Kind::Script(Scenario::Edge(Edge::AfterUncleanElection | Edge::BestReplica)) => 0,
                _ if config.is_ward => pick(&mut rng, &[0, 1_000, 1_000]),
                _ => pick(&mut rng, &[0, 300, 1_000, 2_500, 5_000]),
            },
            waits_for_all: match config.kind {
                Kind::Script(Scenario::Edge(
                    Edge::Comparison(_) | Edge::Interrupted(Interrupted::Comparison),
                )) => true,
                Kind::Script(Scenario::Edge(
                    Edge::LoadingBrokers
                    | Edge::PastRuns
                    | Edge::OptOut
                    | Edge::WholePowerCut
                    | Edge::Backlogs,
                )) => false,
                _ => seed.is_multiple_of(5),
            },
            wears_logs: !seed.is_multiple_of(3),
            fault: Chance(is_random * pick(&mut rng, &[0, 30, 150])),
            exchanged: [0; 2],
            proofs_from: 0,
            proof_delay_ms: None,
            check_fault: None,
            batch_delay_ms: 0,
            mute_until: BTreeMap::new(),
            refusing: BTreeSet::new(),
            has_refusals: Chance(400).hits(&mut rng),
            doubt_every: rate(
                &mut rng,
                is_random * 400,
                if config.is_ward { 8_000 } else { 400 },
            ),
            rng,
        }
    }
}

/// Earlier seeds have only Kafka's retention.
const FIRST_REPLAYABLE_SEED: u64 = 3_000;

/// A third of the random runs has the default retention.
pub(super) fn keep_last_period(seed: u64, config: &mut Config) {
    if config.kind == Kind::Random && seed >= FIRST_REPLAYABLE_SEED && seed.is_multiple_of(3) {
        config.snapshots.retention.replayable_period_ms = Some(REPLAYABLE_MS);
    }
}

/// The settings of all controllers.
pub(super) fn settings(seed: u64, config: &Config, queries: &Queries) -> Settings {
    let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"settings"));
    let may_linger = config.kind == Kind::Random && seed >= FIRST_AILING_SEED;
    let mut settings = Settings {
        has_audit_records: has_audit_records(seed),
        log_comparison_ms: queries.compare_ms,
        linger_ms: u64::from(may_linger) * pick(&mut rng, &[0, 0, 0, 2, 25]),
        ..config.cluster.settings()
    };
    let file = &mut settings.static_configs;
    if queries.waits_for_all {
        file.insert(COMPARE_MS.into(), queries.compare_ms.to_string());
    }
    if Chance(500).hits(&mut rng) {
        file.insert(CRASH_DETECTION.into(), "true".into());
    }
    settings
}

/// See `ailments.rs`.
pub(super) struct Ailments {
    pub rng: SplitMix,
    pub are_random: bool,
    pub lag: Lag,
    /// Like Java's, the producers have one open request at each broker.
    pub do_producers_wait: bool,
    /// If set, only the partitions that this broker leads get writes.
    pub only_busy_leader: Option<i32>,
    /// Some AlterPartition requests take seconds.
    pub has_stuck_requests: bool,
    /// For so long after a symptom, the controller may still act on it.
    pub evidence_ms: u64,
}

impl Ailments {
    /// Also adds its lines to the controllers' files.
    pub(super) fn new(seed: u64, config: &Config, settings: &mut Settings) -> Self {
        let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"ailments"));
        let (is_ward, is_late) = (config.is_ward, seed >= FIRST_AILING_SEED);
        let is_random = config.kind == Kind::Random && config.cluster.brokers > 0;
        let action = match is_late {
            _ if is_ward => "failover",
            true if is_random => pick(&mut rng, &["off", "report", "failover", "failover"]),
            true => "report",
            // Only samples show that a broker has stopped answering.
            false
                if matches!(
                    config.kind,
                    Kind::Script(Scenario::Edge(Edge::LoadingBrokers | Edge::PastRuns))
                ) =>
            {
                "report"
            }
            false => "off",
        };
        // With Kafka's defaults, a leader checks its followers less often than once in a session.
        let is_patient = is_ward && (!is_random || Chance(600).hits(&mut rng));
        // If the leaders shrink their ISRs before a session expires, no bulk change is left.
        let bulk_script = Scenario::Edge(Edge::Interrupted(Interrupted::BulkChange));
        let is_patient = is_patient || config.kind == Kind::Script(bulk_script);
        let ms = if is_patient { 4_000 } else { 900 };
        let file = &mut settings.static_configs;
        file.insert(SICK_ACTION.into(), action.into());
        file.insert("replica.lag.time.max.ms".into(), ms.to_string());
        let has_stuck_requests = !is_ward || (is_random && Chance(200).hits(&mut rng));
        Self {
            are_random: is_random && (is_ward || (is_late && Chance(300).hits(&mut rng))),
            lag: Lag {
                ms,
                needs_gap: is_ward,
            },
            do_producers_wait: is_ward && Chance(500).hits(&mut rng),
            only_busy_leader: None,
            has_stuck_requests,
            evidence_ms: 2 * settings.session_timeout_ms + 3_000 * u64::from(has_stuck_requests),
            rng,
        }
    }
}

/// Earlier seeds forward no request, and their brokers fetch only with each tick.
const FIRST_FORWARDING_SEED: u64 = 3_000;

/// See `propagation.rs`.
pub(super) struct Forwarding {
    rng: SplitMix,
    /// Brokers fetch again at once, like Java's, and each second one is older than Kafka 4.1.
    pub is_on: bool,
    /// A client's request comes through a broker.
    request: Chance,
}

impl Forwarding {
    /// Also sets the limit of the wait in the controllers' files.
    pub(super) fn new(seed: u64, config: &Config, settings: &mut Settings) -> Self {
        let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"envelope"));
        let is_random =
            config.kind == Kind::Random && seed >= FIRST_FORWARDING_SEED && seed % 2 == 1;
        if is_random {
            settings.propagation_wait_ms = pick(&mut rng, &[0, 3, 25, 25, 250, 250]);
        }
        Self {
            is_on: is_random || config.kind == Kind::Script(Scenario::Edge(Edge::OwnWrites)),
            request: Chance(if is_random { 700 } else { 0 }),
            rng,
        }
    }

    pub(super) fn forwards_next_request(&mut self) -> bool {
        self.request.hits(&mut self.rng)
    }

    pub(super) fn fetch_version(&self, broker: usize) -> FetchVersion {
        if self.is_on && broker % 2 == 1 {
            FetchVersion::Older
        } else {
            FetchVersion::WithHighWatermark
        }
    }
}

/// See `avoiders.rs`.
pub(super) fn avoiders(seed: u64, config: &Config) -> Vec<usize> {
    let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"avoiders"));
    let is_on = config.kind == Kind::Random && Chance(350).hits(&mut rng);
    let all = (0..config.setups.len()).filter(|at| is_on && !config.setups[*at].is_java);
    all.filter(|_| Chance(550).hits(&mut rng)).collect()
}

/// See `takeovers.rs`.
pub(super) fn preferrers(seed: u64, config: &Config) -> Vec<usize> {
    let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"preferit"));
    let is_on = config.kind == Kind::Random && Chance(250).hits(&mut rng);
    let avoiders = avoiders(seed, config);
    let all = (0..config.voters).filter(|at| is_on && !config.setups[*at].is_java);
    all.filter(|at| Chance(550).hits(&mut rng) && !avoiders.contains(at))
        .collect()
}
