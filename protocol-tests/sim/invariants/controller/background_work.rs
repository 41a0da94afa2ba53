//! What a controller does without a request, or in further steps of one.
//!
//! Each record needs a cause. A broker leaves ISRs and is fenced only after its session has
//! expired, after a crash, or because of its own heartbeat, its registration or its removal. Any
//! other change of a partition is an election: a preferred one, or one for a partition without a
//! leader, which is unclean only if the topic or an open request allows that. Only an expired token
//! is removed. An assignment that was held is written once its hold has ended.
//!
//! An idle controller has nothing left to do. No partition lacks a leader that a clean election
//! would give it, no broker in a shutdown leads, and the next timer is not after the end of a
//! session. After its interval without changes, no periodic election is possible.
//!
//! As in Kafka, a replica that an unfenced broker gets, or that comes online there, waits for a
//! periodic election. A replica whose hold has ended does not. `logs_compared.rs` has the
//! invariants of the elections that wait for a comparison, and `sick_brokers_moved.rs` has further
//! causes.

use kraftd_core::controller::{Request, Settings};
use kraftd_core::image::Image;
use kraftd_core::records::{PartitionChangeRecord, Record};

use super::brokers_registered::{has_lost_records, is_record_of};
use super::doubts::Doubts;
use super::elections_requested::is_needed;
use super::model::{self, Found, NO_LEADER};
use super::partitions_changed::{Election, applied};
use super::{Decision, Soft, late_brokers, logs_compared, sick_brokers_moved};
use crate::invariants::Counts;
use crate::invariants::only_sick_listed::Alibis;

/// The time between two checks of the sessions.
const CHECK_MS: u64 = 100;

fn is_expired(it: &Decision<'_>, soft: &Soft, id: i32) -> bool {
    let unfenced = model::broker(it.before, id).filter(|it| !it.fenced);
    let contact = unfenced.and_then(|it| soft.contacts.get(&(id, it.epoch.0)));
    let is_silent =
        contact.is_some_and(|at| it.now.instant.0 - at > it.settings.session_timeout_ms);
    (is_silent && !late_brokers::is_extended(it, soft, id))
        || unfenced
            .zip(soft.crashed.get(&id))
            .is_some_and(|(it, crash)| it.epoch.0 == crash.0)
}

fn check_change(
    it: &mut Decision<'_>,
    (soft, alibis): (&mut Soft, &Alibis),
    record: &PartitionChangeRecord,
    at: i64,
) {
    let (found, new) = applied(it, record);
    let old = &found.old;
    let leaves = |id: &i32| {
        let failed = soft.failed.get(id).zip(old.directory(*id));
        is_expired(it, soft, *id)
            || soft.leaving.contains(id)
            || soft.is_unregistering(*id)
            || failed.is_some_and(|(failed, directory)| failed.contains(&directory))
            || model::broker(it.before, *id).is_some_and(|it| it.in_controlled_shutdown)
    };
    let members = model::sorted([&old.replicas[..], &old.isr, &old.elr].concat());
    let leaving = members.iter().filter(|id| leaves(id));
    let mut allowed = Vec::from_iter(leaving.map(|id| found.left_by(*id, false)));
    if members
        .iter()
        .any(|id| found.released(soft, *id).as_ref() == Some(&new))
        && new != *old
    {
        soft.released.insert(found.key);
        return it.count("replica on a new disk released");
    }
    let mut elections = vec![Election::Preferred];
    elections.extend((old.leader == NO_LEADER).then(|| found.wish().election));
    for (version, request) in soft.works.values() {
        match request {
            Request::BrokerRegistration(request) if members.contains(&request.broker_id.0) => {
                let has_lost = has_lost_records(it.before, (*version, request));
                allowed.push(found.left_by(request.broker_id.0, has_lost));
                allowed.extend(
                    found
                        .pinned(request.broker_id.0, &request.log_dirs)
                        .map(Into::into),
                );
            }
            Request::ElectLeaders(it) if it.election_type == 1 => elections.push(Election::Unclean),
            _ => {}
        }
    }
    elections.retain(|election| is_needed(&found, *election));
    elections.extend(found.is_demoted(old.leader).then_some(Election::Preferred));
    allowed.extend(elections.into_iter().map(|it| found.elected(it)));
    let is_sure = allowed.iter().all(|it| it.java != new);
    let causes = allowed
        .iter()
        .filter(|due| due.accept(it, &found, &new, is_sure))
        .count();
    let is_rescue = logs_compared::rescue_of(it, &found).is_some();
    if (causes == 0 || is_rescue) && old.leader == NO_LEADER && new.leader != NO_LEADER {
        return logs_compared::holds(it, soft, &found, &new);
    }
    if causes == 0
        && let Some(event) = sick_brokers_moved::cause(it, soft, alibis, &found, &new)
    {
        return it.count(event);
    }
    invariant!(
        new != *old && causes > 0,
        "at offset {at}, {}-{} goes from {old:?} to {new:?} instead of {allowed:?}",
        found.topic.name(),
        found.key.1
    );
    if let Some(Some(offset)) = soft.shutdowns.get_mut(&old.leader) {
        *offset = at;
    }
    if new.leader != old.leader && new.isr == old.isr && old.leader != NO_LEADER {
        it.count("periodic preferred election");
    }
}

pub(super) fn holds(it: &mut Decision<'_>, soft: &mut Soft, alibis: &Alibis) {
    for (at, record) in (it.begin..).zip(it.records()) {
        let has_cause = match record {
            Record::PartitionChange(record) => {
                check_change(it, (soft, alibis), record, at);
                true
            }
            Record::BrokerRegistrationChange(change) if change.fenced > 0 => {
                it.count("broker fenced in the background");
                let id = change.broker_id;
                is_expired(it, soft, id)
                    || soft.leaving.contains(&id)
                    || sick_brokers_moved::may_fence(it, alibis, id)
            }
            Record::Config(record) => sick_brokers_moved::may_list(it, soft, alibis, record),
            Record::BrokerRegistrationChange(change) => {
                let (id, left) = (change.broker_id, &change.log_dirs);
                let old = model::broker(it.before, id).map(|it| &it.directories);
                let both = old.zip(soft.failed.get(&id));
                (change.fenced, change.in_controlled_shutdown) == (0, 0)
                    && both.is_some_and(|(old, failed)| {
                        old.iter()
                            .all(|it| left.contains(it) || failed.contains(it))
                    })
            }
            Record::RegisterBroker(record) => soft.works.values().any(|(version, work)| {
                matches!(work, Request::BrokerRegistration(request)
                    if is_record_of(it, soft, (*version, request), record))
            }),
            Record::UnregisterBroker(record) => soft.is_unregistering(record.broker_id),
            Record::RemoveDelegationToken(record) => {
                it.count("expired token removed");
                let token = it.before.tokens().get(&record.token_id);
                token.is_some_and(|token| token.expires_at < it.now.wall)
            }
            // The last two are the gap after a loss.
            Record::NoOp(_)
            | Record::RegisterController(_)
            | Record::Partition(_)
            | Record::ProducerIds(_) => true,
            _ => false,
        };
        invariant!(has_cause, "{record:?} at offset {at} has no cause");
    }
}

/// The controller has committed all its records, and its next timer is at `wakeup`.
pub(super) fn is_done(
    image: &Image,
    settings: &Settings,
    (soft, doubts): (&mut Soft, &mut Doubts),
    times: (u64, u64),
    counts: &mut Counts,
) {
    let (now, wakeup) = times;
    if now >= soft.next_session_check {
        soft.next_session_check = now + CHECK_MS;
        let session_ms = settings.session_timeout_ms;
        for broker in image.brokers().values().filter(|it| !it.fenced) {
            let contact = soft.contacts.get(&(broker.id.0, broker.epoch.0));
            // A controller that was stalled waits for an eighth of a session.
            let latest = contact.map(|at| (at + session_ms + 1).max(now + session_ms / 8));
            invariant!(
                Some(wakeup) <= latest,
                "at {now}, the next timer is at {wakeup}; {} was heard at {contact:?}",
                broker.id
            );
        }
    }
    let rounds = [
        (Election::Clean, Some(0)),
        // The healing checks that leadership returns after a wait, too.
        (
            Election::Preferred,
            settings
                .rebalance_interval_ms
                .filter(|_| settings.wait_for_sync.is_none()),
        ),
        (
            Election::Unclean,
            Some(settings.unclean_election_interval_ms),
        ),
    ];
    for (bit, (election, interval_ms)) in rounds.into_iter().enumerate() {
        let is_due = interval_ms.is_some_and(|ms| ms == 0 || now > soft.changed_at + ms);
        if is_due && soft.idle_checks >> bit & 1 == 0 {
            soft.idle_checks |= 1 << bit;
            check_leaders(image, soft, doubts, election);
            soft.released.clear();
        }
    }
    for excuse in logs_compared::is_in_time(image, settings, doubts, now) {
        *counts.entry(excuse).or_default() += 1;
    }
}

fn check_leaders(image: &Image, soft: &Soft, doubts: &mut Doubts, election: Election) {
    let stops = |id: i32| matches!(soft.shutdowns.get(&id), Some(Some(_)));
    let all = Found::all(image, |it| match election {
        Election::Preferred => it.replicas().first() != Some(&it.leader()),
        _ => it.leader() == NO_LEADER || stops(it.leader()),
    });
    for found in all {
        let due = found.elected(election);
        let leader = due.java.leader;
        let may_wait = match election {
            Election::Clean => soft.moved.contains(&leader) && !soft.released.contains(&found.key),
            Election::Preferred => false,
            Election::Unclean => !found.allows_unclean(),
        };
        let may_wait = may_wait || logs_compared::may_wait(doubts, &found, &due);
        invariant!(
            (leader == found.old.leader || may_wait) && !stops(found.old.leader),
            "the controller is idle, but {election:?} elects {leader} in {}-{}: {:?}",
            found.topic.name(),
            found.key.1,
            found.old
        );
    }
}
