//! The operator asks `status`, and follows the first remedy that is possible and new.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::NodeId;
use kraftd_diagnosis::remedies::explain::explain;
use kraftd_diagnosis::remedies::{Action, Bootstrap, MayLose, Remedy};
use kraftd_diagnosis::{Check, Condition, Finding, Subject, diagnose};
use kraftd_harness::random_requests::SPARED;

use crate::brokers::FIRST;
use crate::brokers::broker::{Broker, Troubles};
use crate::brokers::replica::Key;
use crate::invariants::advice_followed;
use crate::world::World;

const POLL_MS: u64 = 150;
/// For how long the operator waits for the effect of a remedy, and for a further problem.
const EFFECT_MS: u64 = 3_500;
/// A healthy broker is in sync again within this time after its leader has changed.
const CATCH_UP_MS: u64 = 2_500;
const ALL_MS: u64 = 150_000;
/// Longer than the shortest window in which kraftd measures the rate of new producers.
const LONG_REMEDY_MS: u64 = 70_000;
const HOUR_MS: i64 = 3_600_000;

/// What `status` and `status --topic` say.
struct Report {
    findings: Vec<Finding>,
    /// Of all problems, and then the brokers to inspect of the advice.
    remedies: Vec<Remedy>,
    /// Those of each offline partition.
    offline: Vec<(Key, Remedy)>,
    /// A topic that the model brokers replicate.
    is_reassigning: bool,
}

fn report(subject: Subject<'_>) -> Report {
    let mut findings = diagnose(&subject, &Default::default()).findings().to_vec();
    // These repeat a note of the leader. The finding about the absent broker has the remedy.
    findings.retain(|found| {
        !matches!(
            found.check,
            Check::ShutdownHeld | Check::RegistrationRefused
        )
    });
    let (mut remedies, mut offline) = (Vec::new(), Vec::new());
    for finding in &findings {
        let mut own = finding.remedies.clone();
        if let Some(effect) = finding
            .effects
            .iter()
            .find(|it| it.condition == Condition::Offline)
        {
            own.clear();
            for found in subject.partitions(&effect.partitions) {
                let listed = explain(&subject, found).expect("it is offline").remedies;
                advice_followed::safest_first(&listed);
                advice_followed::has_remedy(finding, &listed);
                offline.extend(
                    listed
                        .iter()
                        .map(|it| ((found.topic.id(), found.index.0), it.clone())),
                );
                own.extend(listed);
            }
        }
        match finding.is_problem() {
            // It explains partitions whose own finding has the remedies.
            true if finding.check == Check::DiskReplaced => {}
            true => advice_followed::has_remedy(finding, &own),
            false => own.retain(|it| matches!(it.action, Action::Inspect(_))),
        }
        remedies.extend(own);
    }
    let mut partitions = subject.image().partitions();
    Report {
        is_reassigning: partitions
            .any(|it| it.state.reassigning() && it.topic.name().starts_with(SPARED)),
        findings,
        remedies,
        offline,
    }
}

impl Report {
    fn is_healthy(&self) -> bool {
        !self.is_reassigning && !self.findings.iter().any(Finding::is_problem)
    }
}

impl World {
    fn report(&mut self) -> Report {
        self.with_subject(|_, subject| report(subject))
    }

    /// A remedy can take over a minute, as the wait for a late host does. The workload alone must
    /// cause no problem in that time.
    pub(in crate::world) fn watch_without_troubles(&mut self) {
        self.begin_watching();
        self.wait(LONG_REMEDY_MS);

        let report = self.report();
        advice_followed::has_ended(report.is_healthy(), &report.findings);
    }

    pub(super) fn end_problems(&mut self) {
        let (deadline, mut healthy_since) = (self.now + ALL_MS, self.now);
        let (mut tried, mut seen) = (Vec::new(), BTreeMap::new());
        // The remedy whose effect is awaited, and until when.
        let mut awaited: Option<(Action, u64)> = None;
        while self.now < healthy_since + EFFECT_MS {
            self.wait(POLL_MS);
            let report = self.report();
            self.check_blame(&report, &mut seen);
            // Between two crashes of a broker, the cluster can look healthy.
            let crashes = |it: &Broker| it.troubles.crashes_at.is_some();
            if report.is_healthy() && !self.brokers.iter().any(crashes) {
                continue;
            }
            advice_followed::has_ended(self.now < deadline, &report.findings);
            healthy_since = self.now;
            let mut possible = report.remedies.iter().map(|it| &it.action);
            let is_open = |it: &Action| {
                !tried.contains(it)
                    || awaited
                        .iter()
                        .any(|(own, end)| own == it && self.now < *end)
            };
            let Some(next) = possible.find(|it| is_open(it) && self.is_possible(it, &report))
            else {
                self.unregister_lost_brokers();
                // Nothing helps, so time passes. The next look shows the recent starts again.
                self.operator.delay_ms = HOUR_MS - self.operator.delay_ms;
                tried.clear();
                continue;
            };
            if !tried.contains(next) {
                let wait_ms = self.follow_remedy(next, &report);
                // An election responds only after its comparison.
                healthy_since = self.now;
                awaited = Some((next.clone(), self.now + wait_ms));
                tried.push(next.clone());
            }
        }
        self.operator.delay_ms = HOUR_MS;
        for broker in self.brokers.iter_mut().filter(|it| !it.troubles.is_retired) {
            (broker.troubles.is_slow, broker.troubles.is_unreachable) = (false, false);
        }
    }

    /// "A broker is dead for good" in the guide, for partitions whose replicas are all lost.
    fn unregister_lost_brokers(&mut self) {
        let image = self.invariants.images.newest().clone();
        let mut ids = BTreeSet::new();
        for found in image.partitions_without_leader() {
            let (key, replicas) = ((found.topic.id(), found.index.0), found.state.replicas());
            let is_lost = |id: &i32| {
                let troubles = self
                    .brokers
                    .get((id - FIRST) as usize)
                    .map(|broker| &broker.troubles);
                troubles.is_some_and(|known| known.is_retired || known.wiped.contains(&key))
                    || !image.has_online_replica(found.state, *id)
            };
            if replicas.iter().all(is_lost) {
                ids.extend(replicas);
            }
        }
        ids.retain(|id| {
            image
                .broker(NodeId(*id))
                .is_some_and(|broker| broker.fenced)
        });
        for id in ids {
            self.command(&Action::UnregisterBroker(NodeId(id)));
        }
    }

    /// `seen` has the start of each finding.
    fn check_blame(&self, report: &Report, seen: &mut BTreeMap<(&'static str, Vec<NodeId>), u64>) {
        let before = std::mem::take(seen);
        for finding in report.findings.iter().filter(|it| it.is_problem()) {
            let key = (finding.check.name(), finding.brokers.clone());
            let since = before.get(&key).copied().unwrap_or(self.now);
            seen.insert(key, since);
            if self.now > since + CATCH_UP_MS {
                advice_followed::blame(finding, &self.operator.broken);
            }
        }
    }

    fn troubles(&self, id: i32) -> &Troubles {
        &self.brokers[(id - FIRST) as usize].troubles
    }

    /// The operator knows which machines and disks are lost.
    fn is_possible(&self, action: &Action, report: &Report) -> bool {
        match *action {
            Action::StartBroker(id) | Action::RepairDirectory(id) => {
                let mut own = report.offline.iter().filter(|it| it.1.action == *action);
                let troubles = self.troubles(id.0);
                !troubles.is_retired
                    && !own.any(|(key, it)| it.needs_data && troubles.wiped.contains(key))
            }
            Action::Drain(id) => self.troubles(id.0).is_retired,
            _ => true,
        }
    }

    /// Returns for how long to wait for the effect.
    fn follow_remedy(&mut self, action: &Action, report: &Report) -> u64 {
        self.trace
            .line(self.now, "operator", format_args!("{action:?}"));
        self.count(action.name());
        let own = report
            .offline
            .iter()
            .filter(|it| match (&it.1.action, action) {
                // The operator leaves out `--partition`, so one command serves the whole topic.
                (Action::ElectUnclean(one, _), Action::ElectUnclean(other, _)) => {
                    one.topic == other.topic
                }
                (one, other) => one == other,
            });
        for (key, remedy) in own.clone() {
            let is_empty = match *action {
                Action::StartBroker(id) | Action::RepairDirectory(id) => {
                    self.troubles(id.0).wiped.contains(key)
                }
                _ => false,
            };
            // The only replica has nothing left to lose.
            let new = if is_empty {
                MayLose::All
            } else {
                remedy.may_lose
            };
            let risk = self.operator.risks.entry(*key).or_insert(new);
            *risk = std::cmp::max_by_key(*risk, new, |it| *it as u8);
        }
        let at = |id: i32| (id - FIRST) as usize;
        match *action {
            Action::StartBroker(id) | Action::RepairDirectory(id) => {
                if matches!(action, Action::RepairDirectory(_))
                    && self.brokers[at(id.0)].session.is_some()
                {
                    self.stop_broker(at(id.0), -1);
                }
                self.brokers[at(id.0)].troubles.stays_down = false;
                self.start_broker(at(id.0));
            }
            Action::StopBroker(id) => {
                self.brokers[at(id.0)].troubles.stays_down = true;
                self.stop_broker(at(id.0), -1);
            }
            Action::Inspect(id) => {
                let it = &mut self.brokers[at(id.0)].troubles;
                let has_found = it.crashes_at.take().is_some() | it.is_slow | it.is_unreachable;
                (it.is_slow, it.is_unreachable) = (false, false);
                return if has_found { EFFECT_MS } else { 0 };
            }
            Action::ElectUnclean(ref it, _) => {
                let mut remedies = own.map(|it| &it.1);
                let names_flag =
                    remedies.any(|it| it.action == *action && it.may_lose == MayLose::All);
                self.run_elect(action, &it.topic, names_flag);
            }
            _ => self.command(action),
        }
        EFFECT_MS
    }

    /// The commands of each piece of advice must end that finding.
    pub(super) fn end_advice(&mut self) {
        let has_commands = |it: &Finding| it.commands(Bootstrap::Variable).next().is_some();
        for _ in 0..12 {
            let Some(finding) = self.report().findings.into_iter().find(has_commands) else {
                return;
            };
            for remedy in &finding.remedies {
                self.count(remedy.action.name());
                self.command(&remedy.action);
            }
        }
        advice_followed::has_ended(false, &self.report().findings);
    }
}
