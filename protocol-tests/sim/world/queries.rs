//! The controller's queries for log ends, their faults, and faults that make elections doubtful.

use kraftd_core::controller::Request;
use kraftd_core::image::ConfigResource;
use kraftd_core::keys::COMPARE_MS;
use kraftd_core::node;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::log_end::{LogQuery, NoLogEnd, QueryFailure, Wanted};

use super::{Event, Phase, World};
use crate::brokers::answers::Answered;
use crate::brokers::broker::Broker;
use crate::brokers::replica::Role;
use crate::chance::{Span, pick};
use crate::clients::admin;
use crate::cluster::DYNAMIC_LEVEL;
use crate::invariants::controller::Cause;

/// Enough for a restart of the broker, or for another leader.
const LATE_MS: Span = Span(10, 3_000);

impl World {
    fn has_query_fault(&mut self) -> bool {
        self.phase == Phase::Faults && self.queries.fault.hits(&mut self.queries.rng)
    }

    fn query_delay(&mut self) -> u64 {
        match self.has_query_fault() {
            true => LATE_MS.draw(&mut self.queries.rng),
            false => self.config.network.delay.draw(&mut self.queries.rng),
        }
    }

    pub(super) fn query(&mut self, at: usize, query: Box<LogQuery>) {
        let delay = self.query_delay();
        self.at(delay, Event::Query(at, self.hosts[at].lives, query));
    }

    pub(super) fn query_arrived(&mut self, at: usize, life: u64, query: LogQuery) {
        if self.has_query_fault() {
            return self.count("query lost");
        }
        let [is_rejected, is_denied] =
            [(); 2].map(|()| self.queries.has_refusals && self.has_query_fault());
        let [is_throttled, is_misled] = [(); 2].map(|()| self.has_query_fault());
        let quota = if is_throttled {
            self.queries.rng.below(3) as usize
        } else {
            usize::MAX
        };
        // The address leads to a neighbour, as after an exchange of IP addresses.
        let responder = match self.queries.exchanged {
            [one, other] | [other, one] if one == query.broker.0 => other,
            _ => query.broker.0 ^ i32::from(is_misled),
        };
        let broker = self.brokers.iter().find(|it| {
            it.id == responder
                && it.has_open_ports()
                && !it.health.is_silent
                && it.cut_until.max(it.rejected_until) <= self.now
                && self.queries.mute_until.get(&responder) <= Some(&self.now)
        });
        let is_silent = |it: &Broker| it.id == query.broker.0 && it.health.is_silent;
        let timeout_ms = self.settings.session_timeout_ms / 2;
        let mut wait_ms = timeout_ms * u64::from(self.brokers.iter().any(is_silent));
        if query.partitions.iter().any(|one| one.questions.is_some()) {
            if let Some(ms) = self.queries.proof_delay_ms.take() {
                self.queries.proofs_from = self.now + ms;
            }
            wait_ms += self.queries.proofs_from.saturating_sub(self.now);
        }
        if query.partitions.iter().any(|one| one.asks_for_batches()) {
            wait_ms += self.queries.batch_delay_ms;
        }
        let mut answered = match broker {
            None => Answered::failure(query, QueryFailure::Failed("no connection".into())),
            Some(_) if is_rejected || self.queries.refusing.contains(&responder) => {
                Answered::failure(query, QueryFailure::Rejected("wrong password".into()))
            }
            Some(broker) => broker.answer(query, is_denied, quota),
        };
        if let Some(fault) = self.queries.check_fault {
            answered.spoil_checks(fault);
        }
        match &answered.answer.ends {
            Err(why) if why.to_string().contains("leads to") => {
                self.count("query at another broker")
            }
            Ok(ends) if ends.contains(&Err(NoLogEnd::Throttled)) => self.count("query throttled"),
            _ => {}
        }
        if self.has_query_fault() {
            self.count("answer to a query doubled");
            let late = LATE_MS.draw(&mut self.queries.rng);
            self.at(late, Event::LogEnds(at, life, Box::new(answered.clone())));
        }
        let delay = self.query_delay();
        self.at(
            wait_ms + delay,
            Event::LogEnds(at, life, Box::new(answered)),
        );
    }

    pub(super) fn log_ends_arrived(&mut self, at: usize, life: u64, answered: Box<Answered>) {
        if !self.is_life(at, life) {
            return;
        }
        let answer = Box::new(answered.answer.clone());
        if answer.query.wanted == Wanted::Extents {
            self.invariants.messages.answered(&answer);
            if let Some(watch) = &mut self.watches[at] {
                watch.cause = Some(Cause::LogEnds(answered));
            }
        }
        self.input(at, node::Event::LogEnds(answer));
    }

    pub(super) fn request_unclean_elections(&mut self, timeout_ms: i32) {
        let mut request = admin::elect(true);
        if let Request::ElectLeaders(it) = &mut request {
            it.timeout_ms = timeout_ms;
        }
        self.administer(2, request);
    }

    pub(super) fn cause_doubt(&mut self) {
        if self.phase != Phase::Faults || self.queries.doubt_every == 0 {
            return;
        }
        let (rng, image) = (&mut self.queries.rng, self.invariants.images.newest());
        let after = rng.below(2 * self.queries.doubt_every);
        let at = rng.below(self.brokers.len() as u64) as usize;
        let is_offline = image.leaderless_count() > 0;
        let has_ids = image.features().level(METADATA_VERSION) >= DYNAMIC_LEVEL;
        match rng.below(8) {
            _ if !self.counts.contains_key("message acknowledged") => {}
            0 => {
                let value = pick(rng, &[None, Some("0"), Some("200"), Some("2000")]);
                let (version, request) =
                    admin::change(&ConfigResource::all_brokers(), [(COMPARE_MS, value)]);
                self.administer(version, request);
                self.count("wait for comparisons changed");
            }
            1 if has_ids && self.brokers[at].failed.is_none() => {
                self.stop_broker(at, -1);
                self.brokers[at].copy_disks(&mut self.queries.rng);
                self.count("disks of a broker copied");
            }
            2 | 3 if is_offline => {
                let timeout_ms = pick(rng, &[400, 2_000, 60_000]);
                self.request_unclean_elections(timeout_ms);
            }
            4 if is_offline => self.at(0, Event::CrashOnce(self.leader_now())),
            5.. if !is_offline => {
                (0..self.brokers.len()).for_each(|at| self.crash_machine(at));
                self.count("power cut of all brokers");
            }
            _ => {}
        }
        if self.queries.wears_logs {
            self.wear_logs();
        }
        self.at(after, Event::Doubt);
    }

    fn wear_logs(&mut self) {
        for broker in &mut self.brokers {
            let is_down = broker.session.is_none();
            for replica in broker.replicas.values_mut() {
                let leads = matches!(replica.role, Role::Leader(_));
                replica.wear_out(&mut self.queries.rng, leads, is_down);
            }
        }
    }
}
