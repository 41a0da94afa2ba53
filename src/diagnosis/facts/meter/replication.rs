//! How each broker copies from its leaders: whether it is slow, and whether it catches up.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::reason::{Reason, Right};
use kraftd_core::image::Image;
use kraftd_core::records::readings::{Progress, Slowness};
use kraftd_core::types::{Instant, Uuid};

use super::catch_up::CatchUp;
use super::gauge::{Moment, Present, Reported, Wait};
use super::job::{Job, Outcome, Pace, Task};
use super::lateness::Lateness;
use super::visits::{BROKERS_MIN, Visits};
use crate::facts::broker::{BrokerFacts, Replication};
use crate::facts::entry::{Incoming, Outgoing, add_old_gap};
use crate::facts::fact::Fact;
use crate::facts::missing::{Missing, because};
use crate::facts::subject::Subject;

/// A JVM is slow after its start.
pub(crate) const WARM_UP_MS: u64 = 30_000;
const NAME: &str = "replication";

#[derive(Default)]
struct Line {
    warm_from: Instant,
    failure: Option<Reason>,
    /// Whether the last query has had an answer.
    has_answered: bool,
}

#[derive(Default)]
pub(super) struct Replicas {
    lines: BTreeMap<i32, Line>,
    visits: Visits,
    lateness: Lateness,
    catch_up: CatchUp,
}

/// Of all brokers.
pub(super) struct Results {
    slow: Vec<Slowness>,
    progress: Vec<Progress>,
}

impl Replicas {
    pub(super) fn restart(&mut self, broker: i32, now: Instant) {
        let line = Line {
            warm_from: now.plus_ms(WARM_UP_MS),
            ..Line::default()
        };
        self.lines.insert(broker, line);
        self.lateness.forget(broker);
    }

    pub(super) fn is_copying(&self, broker: i32) -> bool {
        self.catch_up.is_copying(broker)
    }

    pub(super) fn due(
        &mut self,
        Present { image, now, .. }: Present<'_>,
        pace: Pace,
        hidden: &BTreeSet<Uuid>,
    ) -> Vec<(i32, Task)> {
        let suspects = self.lateness.leaders_with_delays(now);
        let mut tasks = self.visits.due(image, pace, &suspects, hidden);
        tasks.extend(self.catch_up.due(image, pace, hidden, now));
        tasks
    }

    pub(super) fn learn(&mut self, job: Job, outcome: Outcome, now: Instant) {
        let Outcome::Ends(ends) = outcome else { return };
        let line = self.lines.entry(job.broker).or_default();
        // A broker closes idle connections, so one failure after an answer shows nothing.
        line.failure = ends.failure.clone().filter(|_| !line.has_answered);
        line.has_answered = ends.failure.is_none();
        if let Task::Visit(probes) = &job.task {
            let mut late = self.visits.learn(job.broker, probes, &ends);
            late.retain(|id, _| self.lines.get(id).is_none_or(|line| line.warm_from <= now));
            self.lateness
                .add(job.broker, &late, ends.round_trip_ms, now);
        } else if let Task::CatchUp(probes) = &job.task {
            self.catch_up.learn(job.broker, probes, &ends, now);
        }
    }

    pub(super) fn wait(&self, now: Instant, is_measured: bool) -> Wait {
        if !is_measured && (self.lateness.has_suspicion(now) || self.catch_up.has_suspicion()) {
            Wait::Long
        } else if self.lateness.has_samples() || self.catch_up.has_followers() {
            Wait::Briefly
        } else {
            Wait::No
        }
    }

    pub(super) fn results(&self, image: &Image, now: Instant) -> Results {
        Results {
            slow: self.lateness.slow(image, now),
            progress: self.catch_up.progress(now),
        }
    }

    pub(super) fn add_to(&self, facts: &mut BrokerFacts, all: &mut Results, at: &Moment<'_>) {
        if !at.reads_offsets() {
            return;
        }
        let progress = all.progress.extract_if(.., |own| own.broker == at.broker);
        let replication = Replication {
            progress: progress.collect(),
            slowness: all.slow.iter().find(|own| own.broker == at.broker).cloned(),
        };
        let denial = (!at.hidden.is_empty()).then_some(Reason::Denied(Right::DescribeTopics));
        let failure = self
            .lines
            .get(&at.broker)
            .and_then(|line| line.failure.clone());
        facts.replication = Fact::new(replication, failure.or(denial));
    }
}

impl Reported for Replicas {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        let (value, gap) = entry.fitting(&facts.replication);
        if let Some(replication) = value {
            entry.all.slow.extend(replication.slowness.clone());
            entry.all.progress.extend_from_slice(&replication.progress);
        }
        entry.coverage.offsets_gap = entry.gap(NAME, gap);
        add_old_gap(&mut entry.all.without_offsets, entry.id, gap);
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        let (all, id) = (entry.all, entry.id);
        let progress = all.progress.iter().filter(|known| known.broker == id);
        let replication = Replication {
            slowness: all.slow.iter().find(|slow| slow.broker == id).cloned(),
            progress: progress.cloned().collect(),
        };
        facts.replication = Fact::new(replication, entry.gap(NAME, &entry.coverage.offsets_gap));
    }

    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        match reported.is_replication_measured() {
            true => own.replication = std::mem::take(&mut reported.replication),
            false => own.replication.take_if_better(&mut reported.replication),
        }
    }
}

pub(in crate::facts) fn missing_log_ends(subject: &Subject<'_>) -> Missing {
    match subject.has_followers() {
        true => subject.at_brokers(|broker| broker.replication.gap()),
        false => Vec::new(),
    }
}

/// Whether the cluster has enough brokers to show that one follower is slower than another.
pub(in crate::facts) fn can_compare(subject: &Subject<'_>) -> bool {
    subject.image().brokers().len() >= BROKERS_MIN
}

pub(in crate::facts) fn missing_delays(subject: &Subject<'_>) -> Missing {
    if subject.has_followers() && !can_compare(subject) {
        because(true, &format!("a comparison needs {BROKERS_MIN} brokers"))
    } else {
        missing_log_ends(subject)
    }
}
