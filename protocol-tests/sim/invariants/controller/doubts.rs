//! What a controller knows of doubtful elections, as the invariants derive it from its inputs.
//!
//! An unclean election must wait for a comparison. So must that of a replica which has stayed in
//! the ISR through a crash or a failover, or has got a new directory since the last leader. No
//! other election may wait, and none with the rule off or with fewer than two replicas to query.
//!
//! The controller remembers a crash for the whole broker, until a heartbeat finds that broker in no
//! ISR without a leader. Until then, its other elections may wait too.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::{Reply, Request, Settings};
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::types::Ticket;
use kraftd_harness::true_log::TrueLog;

use super::backlogs::Backlogs;
use super::broker_runs::Runs;
use super::model::{self, Found, Key, NO_LEADER};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Waiting {
    Forbidden,
    Allowed,
    Required,
}

/// The replica that Java's controller elects.
#[derive(Clone, Copy, Debug)]
pub(super) struct Choice {
    pub id: i32,
    pub is_unclean: bool,
}

#[derive(Debug)]
pub(super) struct Answer {
    pub broker_epoch: i64,
    pub log: TrueLog,
    /// It has arrived during the current wait.
    pub must_count: bool,
}

/// One leader epoch without a leader. A controller can begin a wait without a record, so the
/// invariants know only bounds for its start.
#[derive(Debug, Default)]
pub(super) struct Wait {
    pub leader_epoch: i32,
    /// Java's choices before `since`.
    pub choices: BTreeSet<i32>,
    /// Java's choices whose new directories are on hold.
    pub on_hold: BTreeSet<i32>,
    pub earliest_end: Option<u64>,
    /// A request has shortened the running wait to this time.
    pub requested_end: Option<u64>,
    /// Java would have elected by now.
    pub is_due: bool,
    /// The wait has begun by this time.
    pub since: Option<u64>,
    /// A choice has stopped or a setting has changed, so the wait may have begun anew.
    pub is_disturbed: bool,
    /// The time of that change, until the controller must have noticed it.
    pub unnoticed: Option<u64>,
    pub is_inherited: bool,
    /// Two replicas have run, with unclean elections. The wait outlasts one of them by a check.
    pub has_had_rival: bool,
    /// A request has allowed an unclean election.
    pub is_requested: bool,
    /// When another replica has last seemed to run, and when one has last been loading while no
    /// other rival ran.
    pub rival_seen: u64,
    pub loading_seen: Option<u64>,
    /// When a cold broker may last have owed an answer.
    pub cold_seen: Option<u64>,
    /// When a broker of the partition may last have been sending batches.
    pub batches_seen: Option<u64>,
    /// When the host of a replica may last have been late.
    pub late_host_seen: Option<u64>,
    /// When a running broker may last have owed an answer, in a wait that a backlog has paused.
    pub pause_seen: Option<u64>,
    /// The current decision erases the claim of the choice, so the wait must end.
    pub must_end: bool,
    pub is_denied: bool,
    pub answers: BTreeMap<i32, Answer>,
}

#[derive(Default)]
pub(super) struct Doubts {
    /// When each broker has last sent a batch.
    pub batches: BTreeMap<i32, u64>,
    /// Brokers that may have crashed, and whether this controller has seen that.
    suspects: BTreeMap<i32, bool>,
    /// Their replicas that were in an ISR without a leader at that time, and still are.
    pub cut: BTreeSet<(Key, i32)>,
    /// Replicas that this controller has given a new directory since their last leader.
    pub blank: BTreeSet<(Key, i32)>,
    /// Brokers with the epoch in which they reject the login.
    pub rejections: BTreeSet<(i32, i64)>,
    /// Brokers that have denied a right.
    pub deniers: BTreeSet<i32>,
    /// The last registration request or heartbeat of each broker, or a later fetch while it starts.
    pub signs: BTreeMap<i32, u64>,
    /// Since when a broker may be starting. A heartbeat that leaves it unfenced ends that.
    starting: BTreeMap<i32, u64>,
    pub runs: Runs,
    pub backlogs: Backlogs,
    pub waits: BTreeMap<Key, Wait>,
    /// The choices that the current decision may have deferred, and whether it surely has.
    pub deferred: Vec<(Key, i32, bool)>,
    /// The open requests for unclean elections, with the end of their wait.
    pub requests: BTreeMap<Ticket, u64>,
}

const COMPARE_MS: &str = "kraftd.election.compare.ms";

fn dynamic_ms(image: &Image) -> Option<u64> {
    let all = image.config(&ConfigResource::all_brokers());
    all?.get(COMPARE_MS)?.parse().ok()
}

pub(super) fn wait_ms(image: &Image, settings: &Settings) -> u64 {
    dynamic_ms(image).unwrap_or(settings.log_comparison_ms)
}

/// Whether the operator has set the time, so that an election also waits for dead brokers.
pub(super) fn waits_for_all(image: &Image, settings: &Settings) -> bool {
    dynamic_ms(image).is_some() || settings.static_configs.contains_key(COMPARE_MS)
}

fn left_in_sync(image: &Image, id: i32) -> impl Iterator<Item = (Key, i32)> {
    let all = Found::all(image, |it| {
        it.leader() == NO_LEADER && it.isr().contains(&id)
    });
    all.into_iter().map(move |it| (it.key, id))
}

impl Found<'_> {
    pub(super) fn may_lead(&self, id: i32) -> bool {
        model::is_active(self.image, id) && self.is_online(id)
    }
}

impl Doubts {
    pub(super) fn activated(&mut self, image: &Image, now: u64) {
        for found in Found::all(image, |it| it.leader() == NO_LEADER) {
            let wait = self.waits.entry(found.key).or_default();
            (wait.leader_epoch, wait.is_inherited) = (found.old.leader_epoch, true);
        }
        for id in image.brokers().keys().filter(|_| !self.waits.is_empty()) {
            self.suspects.insert(id.0, false);
            self.signs.insert(id.0, now);
            if image.broker(*id).is_some_and(|broker| !broker.fenced) {
                self.runs.unfenced(id.0, now);
            }
            self.cut.extend(left_in_sync(image, id.0));
        }
        for id in image.brokers().keys() {
            self.runs.fenced(id.0, now);
        }
        let fenced = image.brokers().values().filter(|broker| broker.fenced);
        self.starting
            .extend(fenced.map(|broker| (broker.id.0, now)));
    }

    pub(super) fn note_sign(&mut self, request: &Request, reply: Option<&Reply>, now: u64) {
        let id = match request {
            Request::BrokerRegistration(request) => request.broker_id.0,
            Request::BrokerHeartbeat(request) => request.broker_id.0,
            _ => return,
        };
        self.signs.insert(id, now);
        match reply {
            Some(Reply::BrokerHeartbeat(reply)) if !reply.is_fenced => self.starting.remove(&id),
            _ => self.starting.insert(id, now),
        };
    }

    /// Returns whether only such fetches show a loading broker to an election that waits.
    pub(super) fn note_fetch(&mut self, id: i32, session_ms: u64, now: u64) -> bool {
        let Some(since) = self.starting.get(&id) else {
            return false;
        };
        self.signs.insert(id, now);
        let mut waits = self.waits.values();
        now > since + session_ms && waits.any(|wait| wait.since.and(wait.loading_seen).is_some())
    }

    /// A step of the registration of a new process has led to `image`.
    pub(super) fn registers(&mut self, image: &Image, id: i32, is_clean: bool) {
        if !is_clean {
            self.suspects.insert(id, true);
            self.cut.extend(left_in_sync(image, id));
        } else if self.suspects.get(&id) == Some(&false) {
            self.suspects.remove(&id);
            self.cut.retain(|it| it.1 != id);
        }
    }

    pub(super) fn heard(&mut self, image: &Image, id: i32) {
        if self.suspects.contains_key(&id)
            && model::is_active(image, id)
            && left_in_sync(image, id).next().is_none()
        {
            self.suspects.remove(&id);
        }
    }

    pub(super) fn is_suspect(&self, id: i32) -> bool {
        self.suspects.contains_key(&id)
    }

    pub(super) fn can_query(&self, image: &Image, id: i32) -> bool {
        model::broker(image, id).is_some_and(|it| {
            it.endpoints.iter().any(|it| it.security_protocol == 0)
                && !self.rejections.contains(&(id, it.epoch.0))
        })
    }

    /// As [`Self::waiting`], if the controller can compare.
    pub(super) fn doubt(&self, found: &Found<'_>, Choice { id, is_unclean }: Choice) -> Waiting {
        let replica = (found.key, id);
        let is_suspect = self.suspects.contains_key(&id) && found.old.isr.contains(&id);
        // Java has elected the other replica, and this one needs a proof.
        let mut others = found.old.replicas.iter().filter(|other| **other != id);
        let is_late = others.any(|other| found.may_lead(*other)) && found.allows_unclean();
        let is_late = is_late
            || self
                .waits
                .get(&found.key)
                .is_some_and(|wait| wait.has_had_rival);
        if is_unclean || self.cut.contains(&replica) || self.blank.contains(&replica) {
            Waiting::Required
        } else if found.old.leader == NO_LEADER && (is_suspect || is_late || found.is_blank(id)) {
            Waiting::Allowed
        } else {
            Waiting::Forbidden
        }
    }

    pub(super) fn waiting(
        &self,
        settings: &Settings,
        found: &Found<'_>,
        choice: Choice,
    ) -> Waiting {
        let replicas = found.old.replicas.iter();
        let sources = replicas.filter(|id| self.can_query(found.image, **id));
        match wait_ms(found.image, settings) > 0 && sources.count() > 1 {
            true => self.doubt(found, choice),
            false => Waiting::Forbidden,
        }
    }
}
