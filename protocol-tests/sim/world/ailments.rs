//! Brokers fall sick and recover, and the operator changes `kraftd.sick.broker.action`.

use kraftd_core::controller::protections::queried_partition;
use kraftd_core::image::{ConfigResource, FoundPartition};
use kraftd_core::keys::SICK_ACTION;

use super::{Event, Phase, World};
use crate::brokers::ailment::{Ailment, Health};
use crate::chance::{Chance, pick};
use crate::clients::admin;
use crate::invariants::liveness;
use crate::invariants::only_sick_listed::{has_action, listed, may_act};

impl World {
    pub(super) fn afflict(&mut self, at: usize, ailment: Ailment, until: u64) {
        self.cure_broker(at);
        let is_silent = match ailment {
            Ailment::HungDisk | Ailment::HungFiles => Chance(500).hits(&mut self.ailments.rng),
            other => matches!(other, Ailment::Silent | Ailment::Paused),
        };
        let broker = &mut self.brokers[at];
        broker.metadata.is_frozen = matches!(ailment, Ailment::HungDisk | Ailment::HungMetadata);
        broker.health = Health {
            ailment: Some(ailment),
            until,
            is_silent,
            has_hung_fetcher: false,
        };
        self.log_broker(at, &format!("has {:?}", self.brokers[at].health));
    }

    pub(super) fn cure_broker(&mut self, at: usize) {
        let broker = &mut self.brokers[at];
        if std::mem::take(&mut broker.health).ailment.is_some() {
            broker.metadata.is_frozen = false;
            self.invariants.listed.thaws(broker.id);
            self.log_broker(at, "is well");
        }
    }

    /// Ends an ailment in time, and shows the symptoms to the invariants.
    pub(super) fn examine(&mut self, at: usize) {
        if self.brokers[at].health.until <= self.now || self.phase != Phase::Faults {
            self.cure_broker(at);
        }
        let broker = &self.brokers[at];
        if broker.metadata.is_frozen {
            self.invariants.listed.is_frozen(broker.id, self.now);
        } else if self.now > broker.fetched_at + self.settings.session_timeout_ms / 2 {
            self.invariants.listed.is_outdated(broker.id, self.now);
        } else {
            return;
        }
        // A follower that has missed its role does not even try to fetch.
        for found @ FoundPartition { state: it, .. } in self.invariants.images.newest().partitions()
        {
            let is_unaware = broker.replica_for(&queried_partition(found, [])).is_err();
            if is_unaware && it.replicas().contains(&broker.id) && it.leader() != broker.id {
                self.invariants
                    .listed
                    .fetch_failed((broker.id, it.leader()), false, self.now);
            }
        }
    }

    /// The guard of shutdowns reads the verdicts.
    pub(super) fn show_health_to_guard(&mut self) {
        let (invariants, since) = (
            &mut self.invariants,
            self.now.saturating_sub(self.ailments.evidence_ms),
        );
        let image = invariants.images.newest();
        (invariants.guard.suspects, invariants.guard.sick) = (listed(image), listed(image));
        if !has_action(image, &self.settings, "off") {
            let alibis = invariants.listed.alibis(self.brokers.len(), since);
            let is_sick =
                |id: &i32| !alibis.not_hung.contains(id) || !alibis.reachable.contains(id);
            invariants
                .guard
                .sick
                .extend(self.brokers.iter().map(|it| it.id).filter(is_sick));
            invariants
                .guard
                .suspects
                .extend(invariants.listed.suspects(since));
        }
    }

    pub(super) fn cause_ailment(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let (rng, count) = (&mut self.ailments.rng, self.brokers.len());
        let ms = 1 + rng.below(7 * self.settings.session_timeout_ms);
        let (at, after) = (rng.below(count as u64) as usize, ms / 2 + rng.below(ms));
        let (ailment, patients) = match rng.below(16) {
            0..3 => (Ailment::HungDisk, pick(rng, &[1, 1, 1, 2])),
            3..6 => (Ailment::HungFiles, pick(rng, &[1, 1, 1, 2])),
            6..11 => (Ailment::Unreachable, pick(rng, &[1, 1, 1, 2, count])),
            11 | 12 => (Ailment::HungMetadata, 1),
            13 => (Ailment::LostLink(self.brokers[(at + 1) % count].id), 1),
            14 => (Ailment::Silent, 1),
            _ => (Ailment::Paused, 1),
        };
        if Chance(120).hits(rng) {
            let value = pick(rng, &["off", "report", "failover", "failover"]);
            self.set_action(value);
        }
        let ms = if ailment == Ailment::Paused {
            ms / 6
        } else {
            ms
        };
        (0..patients).for_each(|it| self.afflict((at + it) % count, ailment, self.now + ms));
        self.at(after, Event::Ailment);
    }

    pub(super) fn set_action(&mut self, value: &str) {
        let values = [(SICK_ACTION, Some(value))];
        let (version, request) = admin::change(&ConfigResource::all_brokers(), values);
        self.administer(version, request);
    }

    pub(super) fn end_failovers(&mut self) {
        while may_act(self.invariants.images.newest(), &self.settings) {
            self.set_action("report");
            self.until_progress("with another action", 1);
        }
    }

    /// The longest pause is ten times the lag, and a trial takes up to two more. The end of the
    /// faults can spoil one trial.
    pub(super) fn until_none_listed(&mut self) {
        // No broker copies the topics of random requests, so a trial there fails.
        if self.config.cluster.random_request > 0 {
            self.end_failovers();
        }
        let deadline = self.now + 15 * self.ailments.lag.ms + 3 * self.settings.session_timeout_ms;
        let is_done = |it: &Self| listed(it.invariants.images.newest()).is_empty();
        while self.now < deadline && !is_done(self) {
            self.wait(100);
        }
        liveness::in_time("well brokers leave the list", is_done(self), String::new);
    }
}
