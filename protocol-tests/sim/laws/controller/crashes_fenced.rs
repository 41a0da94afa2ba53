//! A broker is fenced before the end of its session only on complete evidence, with no heartbeat
//! since: its connections have closed or the controller is new, its port has refused after it had
//! accepted in this epoch, and then the port of another broker has accepted. Each ISR keeps such a
//! broker, which has missed no heartbeat. At most a third of the brokers, rounded up, is down like
//! that, and no election is unclean. Unless a key asks for it, the broker has no replica of a topic
//! with unclean elections. The signs may be false: all other laws must hold anyway.

use std::collections::BTreeSet;

use kraftd_core::controller::safeguards::CrashSignal;
use kraftd_core::keys::CRASH_DETECTION;
use kraftd_core::records::Record;
use kraftd_core::types::PortState;

use super::model::{self, Found};
use super::partitions_changed::Plan;
use super::{Decision, Soft};

pub(super) fn holds(it: &mut Decision<'_>, soft: &mut Soft, sign: &CrashSignal) {
    let (probe, state) = match sign {
        CrashSignal::Disconnected(id) => {
            soft.evidence.entry(id.0).or_default().is_disconnected = true;
            law!(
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
    law!(
        !evidence.witnesses.is_empty() && probe.address.is_some(),
        "broker {id} is fenced without evidence at {}",
        it.begin
    );
    let is_chosen = it.settings.static_configs.contains_key(CRASH_DETECTION);
    for found in Found::all(it.before, |state| state.replicas().contains(&id)) {
        law!(
            is_chosen || found.old.replicas.len() < 2 || !found.allows_unclean(),
            "broker {id} is fenced early, although {} allows unclean elections",
            found.topic.name()
        );
    }
    soft.contacts.remove(&(id, epoch));
    soft.crashed.insert(id, (epoch, now));
    let down = soft
        .crashed
        .values()
        .filter(|since| now - since.1 <= it.settings.session_timeout_ms)
        .count();
    law!(
        down <= it.before.brokers().len().div_ceil(3),
        "{:?} are down at {}",
        soft.crashed,
        it.begin
    );
    leave_partitions(it, soft, id, &evidence.witnesses);
    it.count(match evidence.is_disconnected {
        true => "crashed broker fenced at once",
        false => "crashed broker fenced by a new controller",
    });
}

fn leave_partitions(it: &mut Decision<'_>, soft: &Soft, id: i32, witnesses: &BTreeSet<i32>) {
    let is_alive = |id: &i32| {
        let contact =
            model::broker(it.before, *id).and_then(|it| soft.contacts.get(&(*id, it.epoch.0)));
        let is_recent = |at: &u64| it.now.instant.0 - at <= it.settings.heartbeat_interval_ms + 500;
        witnesses.contains(id) && contact.is_some_and(is_recent)
    };
    let mut plan = Plan::default();
    for found in Found::all(it.before, |it| it.isr().contains(&id)) {
        let due = found.left_by(id, false);
        let (old, new) = (&found.old, &due.java);
        let is_clean =
            new.leader < 0 || old.isr.contains(&new.leader) || old.elr.contains(&new.leader);
        law!(
            is_clean || !found.allows_unclean(),
            "the crash of {id} turns {old:?} into {new:?}"
        );
        law!(
            old.isr == [id] || old.isr.iter().any(is_alive),
            "the crash of {id} leaves no living member in {old:?}"
        );
        plan.add(&found, due);
    }
    let is_done = it
        .records()
        .any(|it| matches!(it, Record::BrokerRegistrationChange(_)));
    plan.holds(it, is_done);
}
