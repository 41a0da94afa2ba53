//! Measures what the metadata does not show: disks, slow brokers, the progress of followers, and
//! fenced brokers that run. The controller, the observer and the commands use the same meter.
//!
//! [`Meter::due`] returns jobs, the shell runs them, and [`Meter::learn`] takes their results.

mod catch_up;
mod coordinators;
mod disks;
mod entrance;
mod file;
pub mod job;
mod lateness;
mod transactions;
mod trend;
mod visits;

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{BrokerPhase, Image};
use kraftd_core::records::readings::Disk;
use kraftd_core::types::reason::{Reason, Right};
use kraftd_core::types::{BrokerEpoch, Instant, NodeId, Uuid};

use self::catch_up::CatchUp;
pub(crate) use self::catch_up::STUCK_MS;
use self::coordinators::Coordinators;
pub(crate) use self::coordinators::OFFSETS_TOPIC;
use self::disks::Disks;
pub use self::disks::Urgency;
use self::entrance::Entrance;
use self::file::File;
use self::job::{Ends, Job, Outcome, Pace, Task};
use self::lateness::Lateness;
use self::transactions::Transactions;
pub(super) use self::visits::BROKERS_MIN;
use self::visits::Visits;
use super::broker::{BrokerFacts, Brokers, Replication};
use super::fact::Fact;
use super::settings::TRANSACTION_LIMIT;

/// Limits the sockets.
const RUNNING_MAX: usize = 48;

/// A JVM is slow after its start.
pub(crate) const WARM_UP_MS: u64 = 30_000;
/// A broker logs each denial. After so many, a watch reads no offsets for a while.
const DENIALS_MAX: usize = 3;

/// The facts about one registration of a broker.
#[derive(Default)]
struct Known {
    epoch: BrokerEpoch,
    phase: Option<BrokerPhase>,
    warm_from: Instant,
    disks: Disks,
    file: File,
    entrance: Entrance,
    coordinators: Coordinators,
    transactions: Transactions,
    offsets_failure: Option<Reason>,
    /// Whether the last query of log ends has had an answer.
    has_answered: bool,
}

pub struct Meter {
    pace: Pace,
    reads_disks: bool,
    reads_log_ends: bool,
    is_at_entrance: bool,
    has_tls: bool,
    /// As in the last call of [`Self::due`].
    warn_percent: i64,

    brokers: BTreeMap<i32, Known>,
    running: BTreeSet<(i32, BrokerEpoch, u8)>,
    visits: Visits,
    lateness: Lateness,
    catch_up: CatchUp,
    /// The topics on which the login lacks DESCRIBE.
    hidden: BTreeSet<Uuid>,
    denials: Vec<Instant>,
}

impl Meter {
    /// Its clock starts at 0.
    pub fn new(pace: Pace, hidden: BTreeSet<Uuid>) -> Self {
        Self {
            pace,
            reads_disks: true,
            reads_log_ends: true,
            is_at_entrance: false,
            has_tls: false,
            warn_percent: 100,

            brokers: BTreeMap::new(),
            running: BTreeSet::new(),
            visits: Visits::default(),
            lateness: Lateness::default(),
            catch_up: CatchUp::default(),
            hidden,
            denials: Vec::new(),
        }
    }

    /// A query of a hung disk blocks a thread of the broker, so it needs a purpose.
    #[must_use]
    pub const fn reading_disks(mut self, reads_disks: bool) -> Self {
        self.reads_disks = reads_disks;
        self
    }

    #[must_use]
    pub const fn reading_log_ends(mut self, reads_log_ends: bool) -> Self {
        self.reads_log_ends = reads_log_ends;
        self
    }

    /// The user has named the listener of this meter, so clients use that listener.
    #[must_use]
    pub const fn at_entrance(mut self, is_at_entrance: bool) -> Self {
        self.is_at_entrance = is_at_entrance;
        self
    }

    /// Only a new connection shows the present certificate.
    #[must_use]
    pub const fn over_tls(mut self, has_tls: bool) -> Self {
        self.has_tls = has_tls;
        self
    }

    /// The login may have got a right.
    pub fn forget_denials(&mut self, now: Instant) {
        (self.denials, self.hidden) = Default::default();
        let soon = now.plus_ms(self.pace.disk_period_ms(self.brokers.len()));
        self.brokers.values_mut().for_each(|known| {
            known.disks.retry_by(soon);
            known.file.retry_by(soon);
            known.coordinators.retry_by(soon);
        });
    }

    pub fn read_settings_by(&mut self, time: Instant) {
        self.brokers
            .values_mut()
            .for_each(|known| known.file.read_by(time));
    }

    fn follow_brokers(&mut self, image: &Image, now: Instant) {
        let is_first = self.brokers.is_empty();
        if self.brokers.len() > image.brokers().len() {
            self.brokers
                .retain(|id, _| image.broker(NodeId(*id)).is_some());
        }
        for broker in image.brokers().values() {
            let known = self.brokers.entry(broker.id.0).or_default();
            let (epoch, phase) = (broker.epoch, Some(BrokerPhase::of(Some(broker))));
            if (known.epoch, known.phase) != (epoch, phase) {
                let mut file = File::new(image, broker.id, is_first, now);
                if known.epoch == epoch {
                    file.settings = std::mem::take(&mut known.file.settings);
                }
                *known = Known {
                    epoch,
                    phase,
                    warm_from: now.plus_ms(if is_first { 0 } else { WARM_UP_MS }),
                    file,
                    disks: known.disks.reset(),
                    ..Known::default()
                };
                self.lateness.forget(broker.id.0);
            }
            known.file.follow(image, broker.id, now);
        }
    }

    /// Call this every [`job::TICK_MS`]. From `warn_percent` on, a disk is urgent.
    pub fn due(&mut self, image: &Image, warn_percent: i64, now: Instant) -> Vec<Job> {
        self.warn_percent = warn_percent;
        self.follow_brokers(image, now);
        if self
            .denials
            .last()
            .is_some_and(|last| now.since(*last) > job::REFUSED_MS)
        {
            (self.denials, self.hidden) = Default::default();
        }
        let mut tasks = Vec::new();
        if self.reads_log_ends && self.denials.len() < DENIALS_MAX {
            let suspects = self.lateness.leaders_with_delays(now);
            tasks.extend(self.visits.due(image, self.pace, &suspects, &self.hidden));
            tasks.extend(self.catch_up.due(image, self.pace, &self.hidden, now));
            tasks.extend(self.next_sweep(image, now));
        }
        let mut overdue = Vec::new();
        for (id, known) in &mut self.brokers {
            let is_active = known.phase == Some(BrokerPhase::Active);
            if is_active && self.reads_log_ends {
                tasks.extend(
                    known
                        .coordinators
                        .due(image, *id, now)
                        .map(|probes| (*id, Task::Groups(probes))),
                );
            }
            // A command has read the settings of the active brokers before.
            let is_read = is_active && self.pace == Pace::Steady;
            if is_active && (self.is_at_entrance || self.has_tls) && known.entrance.is_due(now) {
                tasks.push((*id, Task::Connect));
            }
            if is_active && self.reads_disks {
                overdue.extend(known.disks.due_since(now).map(|since| (since, *id)));
            }
            if known.file.is_due(now) && (known.phase == Some(BrokerPhase::Fenced) || is_read) {
                tasks.push((*id, Task::Settings));
            }
        }
        overdue.sort_unstable();
        let queries = overdue.into_iter().take(2 * RUNNING_MAX);
        tasks.extend(queries.map(|(_, id)| (id, self.brokers[&id].disks.task(warn_percent, now))));
        let jobs = tasks.into_iter().filter_map(|(broker, task)| {
            let epoch = self.brokers.get(&broker)?.epoch;
            let job = Job {
                broker,
                epoch,
                task,
            };
            (self.running.len() < RUNNING_MAX && self.running.insert(job.key())).then_some(job)
        });
        jobs.collect()
    }

    /// The longest time that any broker grants a transaction.
    fn transaction_limit_ms(&self) -> Option<u64> {
        let settings = self
            .brokers
            .values()
            .filter_map(|known| known.file.settings.value());
        settings
            .filter_map(|known| known.get(TRANSACTION_LIMIT)?.parse().ok())
            .max()
    }

    /// One query for open transactions in each tick. A command does not watch for long enough.
    fn next_sweep(&mut self, image: &Image, now: Instant) -> Option<(i32, Task)> {
        let limit_ms = self
            .transaction_limit_ms()
            .filter(|_| self.pace == Pace::Steady)?;
        let (&broker, known) = self.brokers.iter_mut().find(|(id, known)| {
            let job = Job {
                broker: **id,
                epoch: known.epoch,
                task: Task::Stability(Vec::new()),
            };
            known.phase == Some(BrokerPhase::Active)
                && known.transactions.is_due(now)
                && !self.running.contains(&job.key())
        })?;
        let probes = known
            .transactions
            .batch(image, broker, &self.hidden, limit_ms, now);
        (!probes.is_empty()).then_some((broker, Task::Stability(probes)))
    }

    fn note_denials(&mut self, ends: &Ends, now: Instant) {
        if !ends.denied.is_empty() {
            self.denials.push(now);
            self.hidden.extend(&ends.denied);
        }
    }

    pub fn learn(&mut self, job: Job, outcome: Outcome, now: Instant) {
        self.running.remove(&job.key());
        let period_ms = self.pace.disk_period_ms(self.brokers.len());
        let known = self.brokers.get_mut(&job.broker);
        let Some(known) = known.filter(|known| known.epoch == job.epoch) else {
            return;
        };
        match (job.task, outcome) {
            (Task::Disks { with_sizes }, Outcome::Disks(result)) => {
                if self.catch_up.is_copying(job.broker) {
                    known.disks.excuse_growth();
                }
                known.disks.learn(result, with_sizes, period_ms, now);
                known.disks.hurry(self.warn_percent, now);
            }
            (_, Outcome::Settings(result)) => {
                let is_fenced = known.phase == Some(BrokerPhase::Fenced);
                known.file.learn(result, is_fenced, period_ms, now);
            }
            (task, Outcome::Ends(ends)) => {
                // A broker closes idle connections, so one failure after an answer shows nothing.
                known.offsets_failure = ends.failure.clone().filter(|_| !known.has_answered);
                known.has_answered = ends.failure.is_none();
                self.note_denials(&ends, now);
                match task {
                    Task::Visit(probes) => {
                        let mut late = self.visits.learn(job.broker, &probes, &ends);
                        let is_warm = |id| {
                            self.brokers
                                .get(&id)
                                .is_some_and(|known| known.warm_from <= now)
                        };
                        late.retain(|id, _| is_warm(*id));
                        self.lateness
                            .add(job.broker, &late, ends.round_trip_ms, now);
                    }
                    Task::CatchUp(probes) => self.catch_up.learn(job.broker, &probes, &ends, now),
                    _ => {}
                }
            }
            (_, Outcome::Connected(result)) => known.entrance.learn(result, now),
            (Task::Groups(probes), Outcome::Groups(result)) => {
                known.coordinators.learn(probes, result, self.pace, now)
            }
            (Task::Stability(probes), Outcome::Stability(found)) => {
                known.transactions.learn(&probes, &found, job.broker, now);
                self.note_denials(&found.watermarks, now);
            }
            (_, Outcome::Disks(_) | Outcome::Groups(_) | Outcome::Stability(_)) => {}
        }
    }

    /// Whether a longer watch can change the findings of a command.
    pub fn has_suspicion(&self, now: Instant) -> bool {
        self.lateness.has_suspicion(now) || self.catch_up.has_suspicion()
    }

    pub fn doubts_coordinator(&self) -> bool {
        self.brokers
            .values()
            .any(|known| known.coordinators.has_suspicion())
    }

    /// Whether a first look has left questions: about a broker, an urgent disk, or writes.
    pub fn needs_time(&self) -> bool {
        let mut active = self
            .brokers
            .values()
            .filter(|known| known.phase == Some(BrokerPhase::Active));
        active.any(|known| self.reads_disks && known.disks.needs_time(self.warn_percent))
            || self.lateness.has_samples()
            || self.catch_up.has_followers()
            || !self.running.is_empty()
    }

    pub fn facts(&self, image: &Image, now: Instant) -> Brokers {
        let (slow, mut progress) = (self.lateness.slow(image, now), self.catch_up.progress(now));
        let limit_ms = self
            .transaction_limit_ms()
            .filter(|_| self.pace == Pace::Steady);
        let denial = (!self.hidden.is_empty()).then_some(Reason::Denied(Right::DescribeTopics));
        Brokers::from_iter(self.brokers.iter().map(|(&broker, known)| {
            let filled = known.disks.filled.iter().cloned();
            let mut facts = BrokerFacts {
                cut_off: known.file.cut_off.clone(),
                filled: filled.map(|disk| Disk { broker, ..disk }).collect(),
                directories: known.disks.count,
                coordinators: known.coordinators.failed(),
                watched_ms: now.0.max(1),
                ..BrokerFacts::with_settings(known.file.settings.clone())
            };
            if known.phase == Some(BrokerPhase::Active) {
                if let Some(result) = known.entrance.result.clone() {
                    facts.add_handshake(result, self.is_at_entrance);
                }
                facts.transactions = match limit_ms {
                    Some(ms) => known.transactions.hanging(image, ms, denial.as_ref()),
                    None => Fact::Missing(known.file.settings.gap().cloned().unwrap_or_default()),
                };
                let volumes = known.disks.volumes(broker, now);
                facts.disks = volumes
                    .map(|all| disks::with_spares(all, self.warn_percent))
                    .into();
                let replication = Replication {
                    slowness: slow.iter().find(|slow| slow.broker == broker).cloned(),
                    progress: progress
                        .extract_if(.., |own| own.broker == broker)
                        .collect(),
                };
                let gap = known.offsets_failure.as_ref().or(denial.as_ref());
                if self.reads_log_ends {
                    facts.replication = Fact::new(replication, gap.cloned());
                }
            }
            (broker, facts)
        }))
    }
}
