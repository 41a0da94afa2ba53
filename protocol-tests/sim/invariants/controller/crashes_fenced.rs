//! A broker is fenced before the end of its session only on complete evidence, with no heartbeat
//! since. The numbers are those of the conditions in `protections/crash_detection`.
//!
//! 1. Its connections have closed, or it has not even fetched from a new controller. The controller
//!    has not stalled in the last two heartbeat intervals.
//! 2. Its port has refused after it had accepted in this epoch.
//! 3. Then the port of another broker has accepted, and then its own has refused again. In each of
//!    its ISRs, one such witness can take over, and no possible successor has missed a heartbeat.
//! 4. At most a third of the brokers, rounded up, is down like that.
//! 5. No election is unclean.
//! 6. Unless a config asks for it, the broker has no replica of a topic with unclean elections,
//!    and leaves no replica to acknowledge writes alone.
//! 7. Since the refusal, each unfenced broker that shares a partition with it has accepted a
//!    connection, or has sent a heartbeat or a fetch.
//!
//! The signs may be false: all other invariants must hold anyway. The invariants cannot tell which
//! probes belong together, so only unit tests check that all listeners of an unseen broker must
//! refuse.

use std::collections::BTreeSet;

use kraftd_core::controller::Settings;
use kraftd_core::controller::protections::CrashSignal;
use kraftd_core::keys::CRASH_DETECTION;
use kraftd_core::records::Record;
use kraftd_core::types::{NodeId, PortState};

use super::decision::Evidence;
use super::model::{self, Found};
use super::partitions_changed::Plan;
use super::{Decision, Soft};

/// A heartbeat counts as missed if it is overdue by this time.
const HEARTBEAT_TOLERANCE_MS: u64 = 500;

/// Notes a stall if the controller's last call is so long ago that its NoOp record is far overdue.
pub(super) fn note_call(settings: &Settings, soft: &mut Soft, now: u64) {
    let previous_call = soft.last_call.replace(now).unwrap_or(now);
    let tolerance_ms = (settings.heartbeat_interval_ms / 2).max(500);
    let noop_ms = settings.idle_interval_ms;
    if noop_ms > 0 && now > previous_call + noop_ms + tolerance_ms {
        soft.stall_ends.push(now);
    }
}

/// After a fetch, a broker's silence towards a new controller is no longer evidence of a crash.
pub(super) fn note_fetch(soft: &mut Soft, id: NodeId) {
    let evidence = soft.evidence.get(&id.0);
    if evidence.is_some_and(|evidence| !evidence.is_disconnected) {
        soft.evidence.remove(&id.0);
    }
    note_sender(soft, id.0);
}

/// Broker `id` has sent a heartbeat or a fetch.
pub(super) fn note_sender(soft: &mut Soft, id: i32) {
    for evidence in soft.evidence.values_mut() {
        if evidence.has_refused {
            evidence.senders.insert(id);
        }
    }
}

pub(super) fn holds(it: &mut Decision<'_>, soft: &mut Soft, sign: &CrashSignal) {
    let (probe, state) = match sign {
        CrashSignal::Disconnected(id) => {
            soft.evidence.entry(id.0).or_default().is_disconnected = true;
            invariant!(
                it.records.is_empty(),
                "closed connections alone cause {:?}",
                it.records
            );
            return;
        }
        CrashSignal::Probed(probe, state) => (probe, *state),
    };
    let (id, now) = (probe.broker.0, it.now.instant.0);
    for (suspect, evidence) in &mut soft.evidence {
        evidence.has_refused |= *suspect == id && state == PortState::Refuses;
        if evidence.has_refused && *suspect != id && state == PortState::Accepts {
            evidence.witnesses.insert(id);
        }
    }
    if it.records.is_empty() {
        return;
    }
    let epoch = model::broker(it.before, id)
        .expect("a registered broker")
        .epoch
        .0;
    let evidence = soft.evidence.remove(&id).unwrap_or_default();
    invariant!(
        !evidence.witnesses.is_empty() && probe.address.is_some() && probe.epoch.0 == epoch,
        "broker {id} is fenced without evidence at {}",
        it.begin
    );
    invariant!(
        state == PortState::Refuses,
        "broker {id} is fenced at {}, although its last probe has the result {state:?}",
        it.begin
    );

    let distrust_ms = 2 * it.settings.heartbeat_interval_ms;
    let is_recent_stall = |end: &u64| (*end..end + distrust_ms).contains(&now);
    invariant!(
        !soft.stall_ends.iter().any(is_recent_stall),
        "broker {id} is fenced at {} by a controller that has just stalled",
        it.begin
    );

    let is_chosen = it.settings.static_configs.contains_key(CRASH_DETECTION);
    for found in Found::all(it.before, |state| state.replicas().contains(&id)) {
        invariant!(
            is_chosen || found.old.replicas.len() < 2 || !found.allows_unclean(),
            "broker {id} is fenced early, although {} allows unclean elections",
            found.topic.name()
        );
    }
    for found in Found::all(it.before, |state| state.isr().contains(&id)) {
        let mut remaining = model::without(&found.old.isr, &[id]);
        remaining.retain(|member| found.may_lead(*member));
        invariant!(
            is_chosen || remaining.len() != 1 || found.min_isr() > 1,
            "broker {id} is fenced early, and leaves one replica to acknowledge in {:?}",
            found.old
        );
    }
    soft.contacts.remove(&(id, epoch));
    soft.crashed.insert(id, (epoch, now));
    let down = soft
        .crashed
        .values()
        .filter(|since| now - since.1 <= it.settings.session_timeout_ms)
        .count();
    invariant!(
        down <= it.before.brokers().len().div_ceil(3),
        "{:?} are down at {}",
        soft.crashed,
        it.begin
    );
    overtakes_no_dead_host(it, soft, id, &evidence);
    leave_partitions(it, soft, id, &evidence.witnesses);
    it.count(match evidence.is_disconnected {
        true => "crashed broker fenced at once",
        false => "crashed broker fenced by a new controller",
    });
}

fn overtakes_no_dead_host(decision: &Decision<'_>, soft: &Soft, id: i32, evidence: &Evidence) {
    // This includes broker `id` itself, and an earlier crash whose fencing is still under way.
    let is_fenced = |peer: i32| {
        soft.crashed.contains_key(&peer)
            || model::broker(decision.before, peer).is_none_or(|broker| broker.fenced)
    };
    let has_shown_life =
        |peer: i32| evidence.witnesses.contains(&peer) || evidence.senders.contains(&peer);

    for found in Found::all(decision.before, |state| state.replicas().contains(&id)) {
        for &peer in &found.old.replicas {
            invariant!(
                is_fenced(peer) || has_shown_life(peer),
                "broker {id} is fenced before {peer}, whose host may have died: {:?}",
                found.old
            );
        }
    }
}

fn leave_partitions(it: &mut Decision<'_>, soft: &Soft, id: i32, witnesses: &BTreeSet<i32>) {
    let timeout_ms = it.settings.heartbeat_interval_ms + HEARTBEAT_TOLERANCE_MS;
    let has_heartbeat = |id: &i32| {
        let contact =
            model::broker(it.before, *id).and_then(|it| soft.contacts.get(&(*id, it.epoch.0)));
        contact.is_some_and(|at| it.now.instant.0 - at <= timeout_ms)
    };
    let is_alive = |id: &i32| witnesses.contains(id) && has_heartbeat(id);

    // The fencing of an earlier crash can still be under way, so that its broker looks active.
    let is_accounted_for = |id: &i32| has_heartbeat(id) || soft.crashed.contains_key(id);

    let mut plan = Plan::default();
    for found in Found::all(it.before, |it| it.isr().contains(&id)) {
        let due = found.left_by(id, false);
        let (old, new) = (&found.old, &due.java);
        let is_clean =
            new.leader < 0 || old.isr.contains(&new.leader) || old.elr.contains(&new.leader);
        invariant!(
            is_clean || !found.allows_unclean(),
            "the crash of {id} turns {old:?} into {new:?}"
        );

        let is_alone = old.isr == [id];
        let mut successors = model::without(if is_alone { &old.elr } else { &old.isr }, &[id]);
        successors.retain(|successor| found.may_lead(*successor));
        invariant!(
            (is_alone && successors.is_empty()) || successors.iter().any(is_alive),
            "the crash of {id} leaves no living member in {old:?}"
        );
        invariant!(
            successors.iter().all(is_accounted_for),
            "the crash of {id} leaves a silent member in {old:?}"
        );
        plan.add(&found, due);
    }
    let is_done = it
        .records()
        .any(|it| matches!(it, Record::BrokerRegistrationChange(_)));
    plan.holds(it, is_done);
}
