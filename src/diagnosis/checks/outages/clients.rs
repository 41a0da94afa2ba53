//! Outages that only clients notice: certificates, group coordinators and hanging transactions.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::certificate::Validity;
use kraftd_core::image::Broker;
use kraftd_core::records::readings::Stall;
use kraftd_core::types::format::{clock, count, examples, form, number, span};
use kraftd_core::types::{NodeId, PartitionId};

use crate::checks::table::Check;
use crate::facts::broker::BrokerFacts;
use crate::facts::condition::Condition;
use crate::facts::fact::Fact;
use crate::facts::layout::TRANSACTIONS;
use crate::facts::listed::PartitionName;
use crate::facts::settings::OFFSETS_PARTITIONS;
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};
use crate::remedies::Action;

/// Brokers often share a certificate, and then share the finding.
pub(super) fn certificates(subject: &Subject<'_>) -> Vec<Finding> {
    let mut groups = BTreeMap::<Validity, Vec<i32>>::new();
    for (id, broker) in &subject.facts.brokers {
        let is_active = subject
            .image()
            .broker(NodeId(*id))
            .is_some_and(Broker::is_active);
        if let Some(validity) = broker.certificate.value().filter(|_| is_active) {
            groups.entry(*validity).or_default().push(*id);
        }
    }
    Vec::from_iter(groups.into_iter().filter_map(|(validity, brokers)| {
        let (severity, state) = match validity {
            Validity::Lasts => return None,
            Validity::Ends { at } => (
                Severity::Degraded,
                format!(
                    "expires at {}, and new connections will then fail",
                    clock(at, subject.now)
                ),
            ),
            Validity::Ended => (
                Severity::Critical,
                "has expired, so new connections fail".to_owned(),
            ),
        };
        let (noun, names) = (
            form(brokers.len(), "broker", "brokers"),
            examples(&brokers, brokers.len()),
        );
        let text = format!("The certificate of {noun} {names} {state}.");
        let advice = "Renew the keystore of each listener; kraftd has checked only one. Open \
                      connections keep working, so do not restart clients. If the inter-broker \
                      listener has an expired certificate, update its keystore as a dynamic \
                      config: a restarted broker could not replicate.";
        Some(Finding {
            brokers,
            ..Finding::new(Check::BrokerCertificate, severity, text, advice)
        })
    }))
}

/// One finding for each broker, about the partitions that it has led since the measurement.
fn of_stalls(
    subject: &Subject<'_>,
    select: fn(&BrokerFacts) -> &Fact<Vec<Stall>>,
    describe: impl Fn(i32, &Stall, &str) -> Finding,
) -> Vec<Finding> {
    Vec::from_iter(subject.facts.brokers.iter().filter_map(|(&id, broker)| {
        let stalls = Vec::from_iter(select(broker).value()?.iter().filter(|stall| {
            let topic = subject.image().topic_by_name(&stall.topic);
            let state = topic.and_then(|topic| topic.partition(PartitionId(stall.index)));
            state.is_some_and(|state| {
                (state.leader(), state.leader_epoch()) == (id, stall.leader_epoch)
            })
        }));
        let partitions = Vec::from_iter(stalls.iter().map(|stall| PartitionName {
            topic: stall.topic.as_str().into(),
            index: stall.index,
        }));
        let found = describe(
            id,
            stalls.first()?,
            &examples(&partitions, partitions.len()),
        );
        let topics = BTreeSet::from_iter(partitions.iter().map(|name| name.topic.clone()));
        Some(Finding {
            brokers: vec![id],
            topics: topics.into_iter().collect(),
            partitions,
            ..found
        })
    }))
}

/// A broker keeps the number of partitions from its start, and serves no group in further ones.
fn grown_topic(subject: &Subject<'_>, id: i32, first: &Stall, names: &str) -> Option<Finding> {
    let settings = subject.facts.brokers.get(&id)?.settings.value()?;
    let configured: i32 = settings.get(OFFSETS_PARTITIONS)?.parse().ok()?;
    let total = subject
        .image()
        .topic_by_name(&first.topic)?
        .partition_count();
    let text = format!(
        "{} has {total} partitions, but broker {id} has {OFFSETS_PARTITIONS}={configured}, and \
         serves no group in {names}.",
        first.topic
    );
    let advice = "If the partitions were added while the brokers were running, groups work until a \
                  restart. A restarted broker maps each group to a different partition, so the \
                  groups lose their offsets: save the offsets with kafka-consumer-groups.sh first. \
                  If all brokers have restarted since, search this broker's log for \"Failed to \
                  load\".";
    (first.index >= configured).then(|| Finding::of(Check::SettingConflict, text, advice))
}

pub(super) fn coordinators(subject: &Subject<'_>) -> Vec<Finding> {
    of_stalls(
        subject,
        |broker| &broker.coordinators,
        |id, first, names| {
            // The partitions are in their order, so all others are beyond the number, too.
            if let Some(found) = grown_topic(subject, id, first, names) {
                return found;
            }
            let text = format!("The group coordinator of broker {id} has not loaded {names}.");
            let advice = "The consumer groups of those partitions cannot join or commit. The \
                          broker's log says why: search for \"Failed to load\". If there is no \
                          such line, compare offsets.topic.num.partitions on all brokers with the \
                          partition count of that topic.";
            Finding {
                remedies: vec![Action::Inspect(id).into()],
                ..Finding::new(Check::CoordinatorFailed, Severity::Critical, text, advice)
            }
        },
    )
}

pub(super) fn transactions(subject: &Subject<'_>) -> Vec<Finding> {
    // A coordinator that cannot write ends no transaction, not even one that it has committed.
    let coordinators_are_blocked = subject.counts.of_name(TRANSACTIONS).is_some_and(|counts| {
        counts[Condition::Offline as usize] + counts[Condition::UnderMinIsr as usize] > 0
    });
    let next_step = if coordinators_are_blocked {
        "Do not abort the transaction yet: its coordinator may be waiting for a partition of \
         __transaction_state that rejects writes. Repair that topic first."
    } else {
        "Abort it only after you have confirmed that it hangs, as a principal that can describe \
         all transactions: see docs/guide/power-cut.md."
    };

    let mut found = of_stalls(
        subject,
        |broker| &broker.transactions,
        |_, first, names| {
            let text =
                format!("An open transaction blocks consumers with read_committed in {names}.");
            let advice = format!(
                "In {}-{}, the transaction has been stuck at offset {} for at least {}, longer \
                 than transaction.max.timeout.ms, and holds back up to {}. {next_step}",
                first.topic,
                first.index,
                number(first.offset),
                span(first.ms.unsigned_abs()),
                count(first.blocked, "message")
            );
            Finding::new(Check::TransactionHanging, Severity::Critical, text, advice)
        },
    );

    // Below min ISR, no transaction can end.
    let rejects_writes = |name: &str| {
        subject
            .counts
            .of_name(name)
            .is_some_and(|counts| counts[Condition::UnderMinIsr as usize] > 0)
    };
    found.retain(|hang| !hang.topics.iter().all(|name| rejects_writes(name)));
    found
}
