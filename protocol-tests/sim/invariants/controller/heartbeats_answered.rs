//! BrokerHeartbeat (KIP-631, KIP-841, KIP-858, KIP-1066). Each one renews the session.
//!
//! * A fenced broker is unfenced if it wants that, has reached its registration, and reports no new
//!   failed directory. It is then elected wherever it can end a time without a leader. A broker
//!   that is listed as sick may have to reach the end that the log had at its first heartbeat.
//! * A broker that wants to be fenced leaves all ISRs, and is fenced.
//! * A broker that wants to shut down may do so at once if it leads nothing. Otherwise it leaves
//!   all ISRs, and may stop when all active brokers have reported that change. It is fenced then.
//! * The replicas in a failed directory leave their ISRs, and the registration loses the directory.
//!   A new list of cordoned directories is written.
//!
//! `shutdowns_guarded.rs` says when the guard may hold a shutdown.

use std::collections::BTreeSet;

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use kraftd_core::image::{Broker, Image};
use kraftd_core::records::Record;
use kraftd_core::types::Uuid;

use super::decision::FirstSession;
use super::model::{self, Found, NO_LEADER};
use super::partitions_changed::{Plan, Wish};
use super::{Decision, Soft};
use crate::invariants::only_sick_listed::{listed, may_act};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Stay,
    Unfence,
    Fence,
    BeginShutdown,
    ContinueShutdown,
    Stop,
}

/// A new controller gives each unfenced broker a session.
pub(super) fn activated(it: &Decision<'_>, soft: &mut Soft) {
    let unfenced = it.after.brokers().values().filter(|it| !it.fenced);
    let now = it.now.instant.0;
    soft.contacts = unfenced.map(|it| ((it.id.0, it.epoch.0), now)).collect();
    let brokers = soft.contacts.keys();
    soft.evidence = brokers.map(|it| (it.0, Default::default())).collect();
    soft.changed_at = now;

    let first_session = FirstSession {
        began_at: now,
        lasts_until: now + it.settings.session_timeout_ms,
    };
    let ids = soft.contacts.keys().map(|(id, _)| *id);
    soft.first_sessions = ids.map(|id| (id, first_session)).collect();
}

/// An overloaded controller still notes the heartbeat.
pub(super) fn refused(it: &Decision<'_>, soft: &mut Soft, request: &BrokerHeartbeatRequest) {
    let (id, epoch) = (request.broker_id.0, request.broker_epoch);
    if model::broker(it.before, id).is_some_and(|broker| broker.epoch.0 == epoch) {
        soft.evidence.remove(&request.broker_id.0);
        super::crashes_fenced::note_sender(soft, id);
        soft.crashed.remove(&request.broker_id.0);
        soft.contacts.insert((id, epoch), it.now.instant.0);
        soft.first_sessions.remove(&id);
        let requests = soft.requests.entry((id, epoch)).or_default();
        requests.heartbeat(&request.offline_log_dirs);
        soft.offsets.insert(id, request.current_metadata_offset);
    }
}

/// Whether all active brokers have reported `offset`.
fn is_known_to_all(image: &Image, soft: &Soft, offset: i64) -> bool {
    let unfenced = image.brokers().values().filter(|it| !it.fenced);
    let mut active = unfenced.filter(|it| !soft.shutdowns.contains_key(&it.id.0));
    active.all(|it| soft.offsets.get(&it.id.0).is_some_and(|it| *it >= offset))
}

/// `is_ready`: the broker may be unfenced. Where the rules allow two steps, `reply` selects one.
fn step(
    it: &Decision<'_>,
    soft: &Soft,
    (broker, is_ready): (&Broker, bool),
    (request, reply): (&BrokerHeartbeatRequest, &BrokerHeartbeatResponse),
) -> Step {
    let id = broker.id.0;
    let leads = || it.before.partitions().any(|it| it.state.leader() == id);
    let is_held = || it.has_guard && model::is_active(it.after, id) && !request.want_fence;
    if let Some(Some(offset)) = soft.shutdowns.get(&id) {
        let may_stop = !leads() && is_known_to_all(it.before, soft, *offset);
        return match may_stop && (it.is_whole() || reply.should_shut_down) {
            true => Step::Stop,
            false => Step::ContinueShutdown,
        };
    }
    match (request.want_fence, request.want_shut_down) {
        (_, true) if broker.fenced => Step::Stop,
        (false, false) if broker.fenced && is_ready => Step::Unfence,
        _ if broker.fenced => Step::Stay,
        (true, true) => Step::Stop,
        (true, false) => Step::Fence,
        (false, true) if is_held() => Step::Stay,
        (false, true) if leads() => Step::BeginShutdown,
        (false, true) => Step::Stop,
        (false, false) => Step::Stay,
    }
}

fn plan(image: &Image, id: i32, step: Step, failed: &[Uuid]) -> Plan {
    let mut plan = Plan::default();
    if step == Step::Unfence {
        for found in Found::all(image, |it| it.leader() == NO_LEADER) {
            let wish = Wish {
                coming: Some(id),
                ..found.wish()
            };
            plan.add(&found, found.next(wish));
        }
    } else if step != Step::Stay {
        for found in Found::all(image, |it| it.isr().contains(&id)) {
            plan.add(&found, found.left_by(id, false));
        }
    }
    if !failed.is_empty() {
        for found in Found::all(image, |it| it.replicas().contains(&id)) {
            if found
                .old
                .directory(id)
                .is_some_and(|it| failed.contains(&it))
            {
                plan.add(&found, found.left_by(id, false));
            }
        }
    }
    plan
}

fn is_behind_as_sick(
    it: &Decision<'_>,
    soft: &mut Soft,
    request: &BrokerHeartbeatRequest,
    is_fenced: bool,
) -> bool {
    let id = request.broker_id.0;
    if !is_fenced || !may_act(it.before, it.settings) || !listed(it.before).contains(&id) {
        soft.sick_offsets.remove(&id);
        return false;
    }
    request.current_metadata_offset < *soft.sick_offsets.entry(id).or_insert(it.begin - 1)
}

pub(super) fn holds(
    it: &mut Decision<'_>,
    soft: &mut Soft,
    request: &BrokerHeartbeatRequest,
    reply: &BrokerHeartbeatResponse,
) {
    let id = request.broker_id.0;
    let [old, new] = [it.before, it.after].map(|it| model::broker(it, id).expect("a broker"));
    let registered = it.before.registered_at(old.id).expect("a registration").0;
    // A snapshot has only the offset of its end for all registrations.
    let is_caught_up = match request.current_metadata_offset {
        offset if offset < registered => false,
        offset => offset >= it.begin - 1 || reply.is_caught_up,
    };
    let mut failed = old.directories.clone();
    failed.retain(|it| request.offline_log_dirs.contains(it));
    let is_held = is_behind_as_sick(it, soft, request, reply.is_fenced);
    let is_ready = is_caught_up && failed.is_empty() && !is_held;
    let step = step(it, soft, (old, is_ready), (request, reply));
    refused(it, soft, request);
    soft.heard.insert(id);
    it.doubts.heard(it.before, id);
    check_directories(it, soft, request, &failed);
    if soft.shutdowns.get(&id) == Some(&None) {
        soft.leaving.insert(id);
        return;
    }
    // Once it has left all ISRs, a shutdown changes no partition until its end.
    let is_due = it.is_whole() && step != Step::ContinueShutdown;
    plan(it.before, id, step, &failed).holds(it, is_due);
    let fences = matches!(step, Step::Fence | Step::Stop);
    let is_fence =
        |it: &Record| matches!(it, Record::BrokerRegistrationChange(it) if it.fenced > 0);
    let is_done = it.is_whole() || it.records().any(is_fence);
    let is_fenced = (fences && is_done) || (old.fenced && step != Step::Unfence);
    let is_recorded = step == Step::BeginShutdown
        || (step == Step::Stop && it.has_guard && model::is_active(it.before, id));
    invariant!(
        (reply.is_caught_up, reply.is_fenced, new.fenced) == (is_caught_up, is_fenced, is_fenced)
            && reply.should_shut_down == (step == Step::Stop && is_done)
            && new.in_controlled_shutdown == (old.in_controlled_shutdown || is_recorded),
        "{step:?} is due at offset {}: {request:?} gets {reply:?}; {old:?} becomes {new:?}",
        it.begin
    );
    // The end of a shutdown can need several steps, too.
    match !is_done && (fences || step == Step::ContinueShutdown) {
        true => soft.leaving.insert(id),
        false => soft.leaving.remove(&id),
    };
    if step == Step::BeginShutdown {
        let last = it.begin + it.records.len() as i64 - 1;
        soft.shutdowns.insert(id, Some(last));
    }
    it.count(match step {
        Step::Stay if old.fenced && !request.want_fence => "broker stays fenced",
        Step::Stay => return,
        Step::Unfence => "broker unfenced",
        Step::Fence => "broker fenced on its request",
        Step::BeginShutdown => "shutdown begun",
        Step::ContinueShutdown => "shutdown waits",
        Step::Stop => "broker may stop",
    });
}

fn check_directories(
    it: &mut Decision<'_>,
    soft: &mut Soft,
    request: &BrokerHeartbeatRequest,
    failed: &[Uuid],
) {
    let id = request.broker_id.0;
    let [old, new] = [it.before, it.after].map(|it| model::broker(it, id).expect("a broker"));
    let mut left = old.directories.clone();
    left.retain(|it| !failed.contains(it));
    if !failed.is_empty() {
        soft.failed.entry(id).or_default().extend(failed);
        soft.moved.extend(left.is_empty().then_some(id));
        it.count("failed directory reported");
    }
    // A record cannot say that no directory is left.
    let may_stay = left.is_empty() || !it.is_whole();
    let set = |it: Option<&Vec<Uuid>>| it.map(|it| BTreeSet::from_iter(it.iter().copied()));
    let reported = request.cordoned_log_dirs.as_ref();
    let reported = reported.filter(|_| model::level(it.before) >= model::CORDON_LEVEL);
    invariant!(
        (new.directories == left || (may_stay && new.directories == old.directories))
            && set(new.cordoned_directories.as_ref())
                == set(reported.or(old.cordoned_directories.as_ref())),
        "{request:?} turns {old:?} into {new:?}"
    );
}
