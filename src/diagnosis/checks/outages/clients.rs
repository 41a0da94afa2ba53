//! Outages that only clients notice: certificates, group coordinators and hanging transactions.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::certificate::Validity;
use kraftd_core::types::format::{clock, count, examples, number, span};
use kraftd_core::types::{NodeId, PartitionId};

use crate::checks::table::Check;
use crate::facts::broker::BrokerFacts;
use crate::facts::condition::Condition;
use crate::facts::fact::Fact;
use crate::facts::layout::TRANSACTIONS_TOPIC;
use crate::facts::listed::PartitionName;
use crate::facts::readings::Stall;
use crate::facts::settings::OFFSETS_PARTITIONS;
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};
use crate::remedies::Action;
use crate::wording::noun_with_names;

/// Reports the active brokers whose certificate expires soon or has expired. Brokers with the same
/// expiry, which often share one certificate, get one finding together.
pub(super) fn broker_certificate_findings(subject: &Subject<'_>) -> Vec<Finding> {
    let mut brokers_by_validity = BTreeMap::<Validity, Vec<NodeId>>::new();
    for (id, broker) in &subject.facts.brokers {
        let is_active = subject.image().is_active(id.0);
        if is_active && let Some(validity) = broker.certificate.value() {
            brokers_by_validity.entry(*validity).or_default().push(*id);
        }
    }

    Vec::from_iter(brokers_by_validity.into_iter().filter_map(|(validity, brokers)| {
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

        let names = noun_with_names("broker", &brokers);
        let text = format!("The certificate of {names} {state}.");
        let advice = "Renew the keystore of each listener; kraftd has checked only one. Open \
                      connections keep working, so do not restart clients. If the inter-broker \
                      listener has an expired certificate, update its keystore as a dynamic \
                      config: a restarted broker could not replicate.";
        Some(Finding {
            brokers,
            ..Finding::with_severity(Check::BrokerCertificate, severity, text, advice)
        })
    }))
}

/// Returns one finding for each broker that leads stalled partitions. `select` picks the kind of
/// stall from the broker's facts, such as hanging transactions. `describe` builds the finding from
/// the broker's id, its first stall and the names of the partitions.
fn findings_for_stalls(
    subject: &Subject<'_>,
    select_stalls: fn(&BrokerFacts) -> &Fact<Vec<Stall>>,
    build_finding: impl Fn(NodeId, &Stall, &str) -> Finding,
) -> Vec<Finding> {
    Vec::from_iter(subject.facts.brokers.iter().filter_map(|(&id, broker)| {
        // A stall counts only if the broker has led the partition ever since the measurement.
        let is_current = |stall: &&Stall| {
            let topic = subject.image().topic_by_name(&stall.topic);
            let state = topic.and_then(|topic| topic.partition(PartitionId(stall.index)));
            state.is_some_and(|state| {
                state.leader() == id.0 && state.leader_epoch() == stall.leader_epoch
            })
        };
        let stalls = Vec::from_iter(select_stalls(broker).value()?.iter().filter(is_current));
        let first_stall = stalls.first()?;

        let partitions = Vec::from_iter(stalls.iter().map(|stall| PartitionName {
            topic: stall.topic.as_str().into(),
            index: stall.index,
        }));
        let finding = build_finding(id, first_stall, &examples(&partitions, partitions.len()));

        let topics = BTreeSet::from_iter(partitions.iter().map(|name| name.topic.clone()));
        Some(Finding {
            brokers: vec![id],
            topics: topics.into_iter().collect(),
            partitions,
            ..finding
        })
    }))
}

/// Reports that `__consumer_offsets` has more partitions than a broker uses. A broker keeps the
/// partition count that it read at startup, and serves no group in partitions that were added
/// later.
fn grown_offsets_topic_finding(
    subject: &Subject<'_>,
    id: NodeId,
    first_stall: &Stall,
    partition_names: &str,
) -> Option<Finding> {
    let settings = subject.facts.brokers.get(&id)?.settings.value()?;
    let configured_count: i32 = settings.get(OFFSETS_PARTITIONS)?.parse().ok()?;
    let actual_count = subject
        .image()
        .topic_by_name(&first_stall.topic)?
        .partition_count();

    let text = format!(
        "{} has {actual_count} partitions, but broker {id} has \
         {OFFSETS_PARTITIONS}={configured_count}, and serves no group in {partition_names}.",
        first_stall.topic
    );
    let advice = "If the partitions were added while the brokers were running, groups work until a \
                  restart. A restarted broker maps each group to a different partition, so the \
                  groups lose their offsets: save the offsets with kafka-consumer-groups.sh first. \
                  If all brokers have restarted since, search this broker's log for \"Failed to \
                  load\".";
    (first_stall.index >= configured_count)
        .then(|| Finding::new(Check::SettingConflict, text, advice))
}

/// Reports the group coordinators that have not loaded their partitions.
pub(super) fn coordinator_findings(subject: &Subject<'_>) -> Vec<Finding> {
    findings_for_stalls(
        subject,
        |broker| &broker.stalled_coordinators,
        |id, first_stall, partition_names| {
            // The stalls are sorted by partition index. If the first stalled partition is beyond
            // the partition count that the broker uses, so are all others.
            if let Some(finding) =
                grown_offsets_topic_finding(subject, id, first_stall, partition_names)
            {
                return finding;
            }

            let text =
                format!("The group coordinator of broker {id} has not loaded {partition_names}.");
            let advice = "The consumer groups of those partitions cannot join or commit. The \
                          broker's log says why: search for \"Failed to load\". If there is no \
                          such line, compare offsets.topic.num.partitions on all brokers with the \
                          partition count of that topic.";
            Finding::with_severity(Check::CoordinatorFailed, Severity::Critical, text, advice)
                .suggesting([Action::Inspect(id)])
        },
    )
}

/// Reports the open transactions that block consumers for longer than the transaction timeout.
pub(super) fn hanging_transaction_findings(subject: &Subject<'_>) -> Vec<Finding> {
    // A transaction coordinator that cannot write to `__transaction_state` cannot complete any
    // transaction, even one that it has decided to commit.
    let coordinators_are_blocked = subject
        .counts
        .topic_counts_by_name(TRANSACTIONS_TOPIC)
        .is_some_and(|counts| {
            counts[Condition::Offline as usize] + counts[Condition::UnderMinIsr as usize] > 0
        });
    let abort_advice = if coordinators_are_blocked {
        "Do not abort the transaction yet: its coordinator may be waiting for a partition of \
         __transaction_state that rejects writes. Repair that topic first."
    } else {
        "Abort it only after you have confirmed that it hangs, as a principal that can describe \
         all transactions: see docs/guide/power-cut.md."
    };

    let mut findings = findings_for_stalls(
        subject,
        |broker| &broker.hanging_transactions,
        |_, first_stall, partition_names| {
            let text = format!(
                "An open transaction blocks consumers with read_committed in {partition_names}."
            );
            let advice = format!(
                "In {}-{}, the transaction has been stuck at offset {} for at least {}, longer \
                 than transaction.max.timeout.ms, and holds back up to {}. {abort_advice}",
                first_stall.topic,
                first_stall.index,
                number(first_stall.offset),
                span(first_stall.ms.unsigned_abs()),
                count(first_stall.blocked, "message")
            );
            Finding::with_severity(Check::TransactionHanging, Severity::Critical, text, advice)
        },
    );

    // A partition below its minimum ISR rejects the markers that end a transaction. So drop a
    // finding if each of its topics has such a partition: the transaction is only waiting.
    let rejects_writes = |name: &str| {
        subject
            .counts
            .topic_counts_by_name(name)
            .is_some_and(|counts| counts[Condition::UnderMinIsr as usize] > 0)
    };
    findings.retain(|finding| !finding.topics.iter().all(|name| rejects_writes(name)));
    findings
}
