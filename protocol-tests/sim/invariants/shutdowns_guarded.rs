//! With the shutdown guard, no committed grant takes a partition below min ISR or offline that the
//! return of a replica would have saved, unless the broker has waited for the limit. Other replicas
//! count if they are active and the granting controller has heard from them. A held broker stays
//! held for no longer than the limit of one controller, and not while all is in sync.
//!
//! A replica need not be waited for if it is not registered, has lost its directory, or waits
//! itself for a waiting broker. `src/core/controller/brokers/tests/guard.rs` has the exact rules
//! for these, for old heartbeats and for what waiting cannot cure. Reassignments are not checked.

use std::collections::BTreeMap;

use kraftd_core::controller::Settings;
use kraftd_core::image::{FoundPartition, Image, Partition};
use kraftd_core::records::Record;
use kraftd_core::types::{Epoch, NodeId, Uuid};

use crate::brokers::replica::min_isr;
use crate::clients::admin;

pub(crate) const EXCUSED: &str = "excused a shutdown held for a broker in doubt";

/// The heartbeats of one registration at one controller.
#[derive(Default)]
struct Contact {
    /// The arrival of the first one that wants to shut down.
    wants_since: Option<u64>,
    /// The time of the first reply that holds the broker.
    held_since: Option<u64>,
    /// The arrival of the last successful one, and the time of its reply.
    answered: Option<(u64, u64)>,
}

#[derive(Default)]
pub(crate) struct Invariant {
    /// Brokers with a symptom, which need not count as in sync.
    pub suspects: Vec<i32>,
    /// Hung, unreachable or listed brokers, whose stop is the cure.
    pub sick: Vec<i32>,
    limit_ms: u64,
    session_ms: u64,
    /// By the epoch of the controller, the broker, and its epoch.
    contacts: BTreeMap<(Epoch, i32, i64), Contact>,
    /// When each controller last had each reason to doubt each broker; see [`Self::doubts`].
    doubted: BTreeMap<(Epoch, i32), BTreeMap<Option<Uuid>, u64>>,
}

/// A heartbeat: the epoch of the controller, the broker, and its epoch.
pub(crate) type Beat = (Epoch, i32, i64);

/// Clocks drift by up to 2 %.
const fn at_least(ms: u64) -> u64 {
    ms * 97 / 100
}

impl Invariant {
    pub(crate) fn configure(&mut self, settings: &mut Settings, limit_ms: u64) {
        (self.limit_ms, self.session_ms) = (limit_ms, settings.session_timeout_ms);
        if self.is_on() {
            let key = "kraftd.shutdown.guard.ms".to_owned();
            settings.static_configs.insert(key, limit_ms.to_string());
        }
    }

    pub(crate) const fn is_on(&self) -> bool {
        self.limit_ms > 0
    }

    pub(crate) fn arrived(&mut self, beat: Beat, wants_to_stop: bool, now: u64) {
        let contact = self.contacts.entry(beat).or_default();
        contact.wants_since = contact.wants_since.or_else(|| wants_to_stop.then_some(now));
    }

    /// The registration of an incarnation arrives, or (`None`) a port refuses.
    pub(crate) fn doubts(&mut self, epoch: Epoch, id: i32, by: Option<Uuid>, now: u64) {
        self.doubted.entry((epoch, id)).or_default().insert(by, now);
    }

    /// A repeated registration of the registered process is no reason for doubt.
    fn doubted_at(&self, image: &Image, epoch: Epoch, id: i32) -> Option<u64> {
        let own = Some(image.broker(NodeId(id))?.incarnation);
        let reasons = self.doubted.get(&(epoch, id))?.iter();
        reasons.filter(|it| *it.0 != own).map(|it| *it.1).max()
    }

    fn contact(&self, image: &Image, epoch: Epoch, id: i32) -> Option<&Contact> {
        let broker = image.broker(NodeId(id)).filter(|it| it.is_active())?;
        self.contacts.get(&(epoch, id, broker.epoch.0))
    }

    /// A successful reply, with the committed images since the arrival. Returns an event to count.
    pub(crate) fn answered(
        &mut self,
        beat @ (epoch, id, broker_epoch): Beat,
        wants_to_stop: bool,
        (arrived, now): (u64, u64),
        images: &[Image],
    ) -> Option<&'static str> {
        self.contacts.entry(beat).or_default().answered = Some((arrived, now));
        let is_active = |image: &Image| {
            let broker = image.broker(NodeId(id));
            broker.is_some_and(|it| it.is_active() && it.epoch.0 == broker_epoch)
        };
        if !wants_to_stop || !self.is_on() || !images.iter().all(is_active) {
            return None;
        }
        let has_cause = |image: &Image, counts_doubts: bool| {
            let is_fine = |it: Partition<'_>, other: i32| {
                let last = self.contact(image, epoch, other).and_then(|it| it.answered);
                let doubted = self
                    .doubted_at(image, epoch, other)
                    .filter(|_| counts_doubts);
                let last = last.filter(|it| doubted < Some(it.0));
                let last = last.filter(|_| !self.suspects.contains(&other));
                let is_recent =
                    |(at, replied)| replied < arrived && now - at < at_least(self.session_ms / 2);
                other == id || (it.isr().contains(&other) && last.is_some_and(is_recent))
            };
            let mut own = image.partitions().filter(|it| it.state.isr().contains(&id));
            own.any(|found| {
                !found
                    .state
                    .replicas()
                    .iter()
                    .all(|other| is_fine(found.state, *other))
            })
        };
        invariant!(
            images.iter().any(|it| has_cause(it, true)),
            "{id} is held without a cause"
        );
        let is_excused = !images.iter().any(|it| has_cause(it, false));
        let since = *self.contacts.get_mut(&beat)?.held_since.get_or_insert(now);
        let waited = at_least(arrived.saturating_sub(since));
        invariant!(waited <= self.limit_ms, "{id} is held for {waited} ms");
        let mut earlier = self.contacts.iter().filter(|(it, _)| it.0 < epoch);
        let was_held = earlier.any(|(it, contact)| {
            (it.1, it.2) == (id, broker_epoch) && contact.held_since.is_some()
        });
        Some(match was_held {
            _ if is_excused => EXCUSED,
            true => "shutdown held by the next controller",
            false => "shutdown held",
        })
    }

    /// A committed record of `epoch`, with the image before it. Returns an event to count.
    pub(crate) fn record(
        &self,
        image: &Image,
        record: &Record,
        epoch: Epoch,
        now: u64,
    ) -> Option<&'static str> {
        let id = match record {
            Record::BrokerRegistrationChange(it) if it.in_controlled_shutdown == 1 => it.broker_id,
            _ => return None,
        };
        let contact = self.contact(image, epoch, id).filter(|_| self.is_on())?;
        let waits = |other| {
            let contact = self.contact(image, epoch, other);
            contact.is_some_and(|it| it.wants_since.is_some())
        };
        let harms = |name: &str, it: Partition<'_>| {
            let is_online = |other: i32| {
                let both = image.broker(NodeId(other)).zip(it.directory_of(other));
                both.is_some_and(|(broker, directory)| broker.has_online_dir(directory))
            };
            let counts = |other: i32| {
                let is_heard = self.contact(image, epoch, other).is_some();
                it.isr().contains(&other) && is_heard && is_online(other)
            };
            let can_return = |other: i32| {
                let lacks_waiting = |it: Partition<'_>| {
                    let mut replicas = it.replicas().iter();
                    it.isr().contains(&other)
                        && replicas.any(|id| !it.isr().contains(id) && waits(*id))
                };
                let may_be_in_circle = || image.partitions().any(|it| lacks_waiting(it.state));
                is_online(other) && !(waits(other) && may_be_in_circle())
            };
            let others = it.replicas().iter().copied().filter(|other| *other != id);
            let left = others.clone().filter(|other| counts(*other)).count();
            let (all, needed) = (others.clone().count(), min_isr(image, name, it));
            let is_avoidable = (left < needed && all >= needed) || (left == 0 && all > 0);
            counts(id)
                && !self.sick.contains(&id)
                && !it.reassigning()
                && is_avoidable
                && others
                    .clone()
                    .any(|other| !counts(other) && can_return(other))
        };
        let mut partitions = admin::partitions(image);
        let Some(FoundPartition {
            topic,
            index,
            state: it,
        }) = partitions.find(|it| harms(it.topic.name(), it.state))
        else {
            return Some("shutdown granted by the guard");
        };
        let waited = now - contact.wants_since?;
        invariant!(
            waited >= at_least(self.limit_ms),
            "{id} may stop after {waited} ms, although {}-{index} needs it: {it:?}",
            topic.name()
        );
        Some("shutdown granted at the limit")
    }
}
