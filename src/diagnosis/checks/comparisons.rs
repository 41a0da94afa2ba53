//! The controller compares the replicas' logs before an election after an unclean shutdown. These
//! rules report which brokers a running comparison waits for, and how past comparisons ended.

use kraftd_core::keys::COMPARE_MS;
use kraftd_core::records::comparison::Doubt;
use kraftd_core::types::format::{age_ms, clock, count, examples};
use kraftd_core::types::{NodeId, NoteKind, PartitionId};

use super::elections::{
    LOSS_REPORT_WINDOW_MS, effect_on_applications, note_empty_topics, recent_elections,
    seems_empty, with_election_topics,
};
use super::table::Check;
use crate::facts::layout::TRANSACTIONS_TOPIC;
use crate::facts::listed::PartitionName;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::wording::noun_with_names;

/// Returns the advice for a `broker-down` finding if that broker is still starting, and a leader
/// election waits for its start to finish.
pub(super) fn advice_for_loading_broker(
    subject: &Subject<'_>,
    finding: &Finding,
) -> Option<String> {
    let id = *finding.brokers.first()?;
    let is_awaited = subject.quorum().has_note(id, NoteKind::Awaited);

    (finding.check == Check::BrokerDown && is_awaited && subject.is_starting(id)).then(|| {
        format!(
            "Broker {id} may still be loading its partitions: check its log. By default, the \
             election waits for up to 5 minutes, and only while the broker keeps running. Before \
             you restart the broker, see docs/guide/power-cut.md#extend-the-wait."
        )
    })
}

/// Returns the sentences that name the brokers that a replica comparison waits
/// for. Empty if the controller names no broker: it checks only one partition for each awaited
/// broker, and that partition's wait may just have ended.
pub(super) fn describe_awaited_brokers(subject: &Subject<'_>) -> String {
    let is_active = |id: &NodeId| subject.image().is_active(id.0);
    let awaited_brokers = subject.notes(NoteKind::Awaited).map(|noted| noted.broker);
    let (running_brokers, inactive_brokers): (Vec<_>, Vec<_>) =
        awaited_brokers.partition(is_active);

    let groups = [
        ("a response from", running_brokers),
        ("the start of", inactive_brokers),
    ]
    .into_iter();
    let groups = groups
        .filter(|(_, ids)| !ids.is_empty())
        .map(|(event, ids)| format!("for {event} {}", noun_with_names("broker", ids)));
    let wait_description = Vec::from_iter(groups).join(", and ");
    if wait_description.is_empty() {
        return String::new();
    }

    format!(
        "The controller waits {wait_description}. {COMPARE_MS}=0 ends the wait, and loses the \
         messages that only an awaited broker has: see docs/guide/power-cut.md#end-the-wait."
    )
}

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let doubts = Doubt::ALL.map(Some).into_iter().chain([None]);
    let outcome_findings = doubts.filter_map(|doubt| ended_comparisons_finding(subject, doubt));
    outcome_findings.chain(transactions_at_risk_finding(subject))
}

/// Reports the replica comparisons of the last 24 hours that ended with this `doubt`, which is the
/// reason why the election may have lost messages. `None` selects the comparisons that ended
/// without such a reason.
fn ended_comparisons_finding(subject: &Subject<'_>, doubt: Option<Doubt>) -> Option<Finding> {
    let elections = recent_elections(
        subject,
        subject.timeline.comparison_outcomes.by_doubt.get(&doubt)?,
    );
    let newest_election = elections.first()?;

    // The text has room for few names, so the topics that seem empty come last.
    let mut listed_elections = Vec::from_iter(&elections);
    listed_elections.sort_by_key(|latest| seems_empty(subject, latest.topic));
    let affected_partitions = listed_elections.iter().flat_map(|latest| {
        let times = latest.election.time_by_partition.iter();
        let times = times.filter(|(_, time)| age_ms(**time, subject.as_of) < LOSS_REPORT_WINDOW_MS);
        times.map(|(index, _)| (latest.topic, PartitionId(*index)))
    });
    let partition_count = affected_partitions.clone().count();
    let listed_partitions = affected_partitions.take(subject.list_length_max());
    let partitions =
        Vec::from_iter(listed_partitions.map(|(topic, index)| PartitionName::of(topic, index)));

    let topic = newest_election.topic.name();
    let comparison = &newest_election.election.last_comparison;
    let (check, what_happened) = match doubt {
        Some(_) => (
            Check::PossibleLoss,
            "may have lost messages in an election, because",
        ),
        None => (
            Check::RecentComparison,
            "had an election after an unclean shutdown, in which",
        ),
    };
    let text = format!(
        "{} {what_happened} {}: {}.",
        count(partition_count, "partition"),
        comparison.outcome(),
        examples(&partitions, partition_count)
    );

    let consequence = match doubt {
        None => "Messages that all replicas had already lost cannot be recovered.",
        Some(Doubt::NoProof) => {
            "The other replica has truncated the messages that the new leader lacked; it is \
             unknown whether any of them had been acknowledged. Tell the owners of the topics."
        }
        Some(Doubt::Denied) => {
            "Tell the owners of the topics. `kraftd protections` names the permission that the \
             controller lacks."
        }
        Some(Doubt::NoAnswer) => {
            "Tell the owners of the topics. `kraftd protections` shows whether the controller can \
             query the brokers."
        }
        Some(Doubt::Down) => {
            "No running replica had more messages. A replica that returns later truncates any \
             messages that the leader lacks. Tell the owners of the topics."
        }
    };
    let mut advice = format!(
        "In the latest election, for {topic}-{} at {}, {comparison}. {consequence} `kraftd history \
         --topic {topic}` lists the elections.",
        comparison.partition,
        clock(newest_election.time, subject.now)
    );
    if doubt.is_some() {
        advice += &effect_on_applications(&elections);
    }

    let mut finding = Finding {
        partitions,
        ..Finding::new(check, text, advice)
    };
    if doubt.is_some() {
        note_empty_topics(subject, &elections, &mut finding);
    }
    Some(with_election_topics(subject, &elections, finding))
}

/// Warns that transactions may hang after a recent election that may have lost messages. Each
/// partition elects its leader separately, so a topic and its transaction coordinator can then
/// disagree about a transaction.
fn transactions_at_risk_finding(subject: &Subject<'_>) -> Option<Finding> {
    subject.image().topic_by_name(TRANSACTIONS_TOPIC)?;

    let timeline = subject.timeline;
    let compared_elections = timeline
        .comparison_outcomes
        .by_doubt
        .values()
        .flat_map(|topics| recent_elections(subject, topics));
    let unclean_elections = recent_elections(subject, &timeline.unclean_elections).into_iter();
    let rescue_elections = recent_elections(subject, &timeline.rescues).into_iter();
    let (time, topic) = (compared_elections.map(|latest| (latest.time, latest.topic)))
        .chain(unclean_elections.map(|latest| (latest.time, latest.topic)))
        .chain(rescue_elections.map(|latest| (latest.time, latest.topic)))
        .max_by_key(|(time, _)| *time)?;

    // Brokers create `__transaction_state` for the first transactional producer, so an election
    // before that creation has affected no transaction.
    let created_at = timeline.internal_topic_creation(TRANSACTIONS_TOPIC);
    if created_at.is_some_and(|created_at| time < created_at) {
        return None;
    }

    let text = format!(
        "Transactions may hang or be incomplete after an unclean election or an election after an \
         unclean shutdown; the latest was at {}.",
        clock(time, subject.now)
    );
    let advice = "Before the transactional producers return, follow \
        docs/guide/power-cut.md#free-hanging-transactions. This finding stays for 24 hours, \
        because the metadata does not show whether any transaction hangs.";
    Some(Finding {
        since: Some(Since::exactly(time)),
        ends_with_since: true,
        topics: vec![topic.shared_name()],
        ..Finding::new(Check::TransactionsAtRisk, text, advice)
    })
}
