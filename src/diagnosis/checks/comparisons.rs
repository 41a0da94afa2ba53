//! The controller compares the replicas' logs before an election after an unclean shutdown. These
//! rules report for which brokers a comparison waits, and how past ones have ended.

use kraftd_core::image::Broker;
use kraftd_core::keys::COMPARE_MS;
use kraftd_core::records::comparison::Doubt;
use kraftd_core::types::format::{age_ms, clock, count, examples, form};
use kraftd_core::types::{NodeId, NoteKind, PartitionId};

use super::elections::{
    LOSS_REPORT_WINDOW_MS, effect_on_applications, recent_elections, with_election_topics,
};
use super::table::Check;
use crate::facts::layout::TRANSACTIONS;
use crate::facts::listed::PartitionName;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

/// The advice for a broker that is down, if an election waits for the end of its start.
pub(super) fn advice_for_loading_broker(
    subject: &Subject<'_>,
    finding: &Finding,
) -> Option<String> {
    let id = *finding.brokers.first()?;
    let is_awaited = subject.quorum().has_note(NodeId(id), NoteKind::Awaited);
    // A broker that the finding says to stop must not be waited for.
    let is_loading =
        subject.is_starting(id) && !finding.remedies.contains(&Action::StopBroker(id).into());

    (finding.check == Check::BrokerDown && is_awaited && is_loading).then(|| {
        format!(
            "Broker {id} may still be loading its partitions: check its log. By default, the \
             election waits for up to 5 minutes, and only while the broker keeps running. Before \
             you restart the broker, see docs/guide/power-cut.md#extend-the-wait."
        )
    })
}

/// Further sentences of advice that name the brokers for which a comparison waits. Empty if the
/// controller names none, as kraftd 0.4.0 does.
pub(super) fn describe_awaited_brokers(subject: &Subject<'_>) -> String {
    let is_active = |id: &NodeId| subject.image().broker(*id).is_some_and(Broker::is_active);
    let awaited_brokers = subject.notes(NoteKind::Awaited).map(|noted| noted.broker);
    let (running, fenced): (Vec<_>, Vec<_>) = awaited_brokers.partition(is_active);

    let groups = [("a response from", running), ("the start of", fenced)].into_iter();
    let groups = groups
        .filter(|(_, ids)| !ids.is_empty())
        .map(|(event, ids)| {
            let noun = form(ids.len(), "broker", "brokers");
            format!("for {event} {noun} {}", examples(&ids, ids.len()))
        });
    let clauses = Vec::from_iter(groups).join(", and ");
    if clauses.is_empty() {
        return String::new();
    }

    format!(
        " The controller waits {clauses}. {COMPARE_MS}=0 ends the wait, and loses the messages \
         that only an awaited broker has: see docs/guide/power-cut.md#end-the-wait."
    )
}

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let doubts = Doubt::ALL.map(Some).into_iter().chain([None]);
    let outcomes = doubts.filter_map(|doubt| ended_comparisons_finding(subject, doubt));
    outcomes.chain(transactions_at_risk_finding(subject))
}

/// Reports the comparisons of the last 24 hours that have ended with this `doubt`. With `None`,
/// those that have left no doubt.
fn ended_comparisons_finding(subject: &Subject<'_>, doubt: Option<Doubt>) -> Option<Finding> {
    let elections = recent_elections(
        subject,
        subject.timeline.comparison_outcomes.by_doubt.get(&doubt)?,
    );
    let newest = elections.first()?;

    let affected = elections.iter().flat_map(|latest| {
        let times = latest.election.times.iter();
        let times = times.filter(|(_, time)| age_ms(**time, subject.as_of) < LOSS_REPORT_WINDOW_MS);
        times.map(|(index, _)| (latest.topic, PartitionId(*index)))
    });
    let total = affected.clone().count();
    let listed = affected.take(subject.listed_max());
    let partitions = Vec::from_iter(listed.map(|(topic, index)| PartitionName::of(topic, index)));

    let topic = newest.topic.name();
    let comparison = &newest.election.last;
    let (check, predicate) = match doubt {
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
        "{} {predicate} {}: {}.",
        count(total, "partition"),
        comparison.outcome(),
        examples(&partitions, total)
    );

    let consequence = match doubt {
        None => "Messages that all replicas had already lost cannot be recovered.",
        Some(Doubt::NoProof) => {
            "The other replica has truncated the messages that the new leader lacked; it is \
             unknown whether any of them had been acknowledged. Tell the owners of the topics."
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
        clock(newest.time, subject.now)
    );
    if doubt.is_some() {
        advice += &effect_on_applications(&elections);
    }

    let finding = Finding {
        partitions,
        ..Finding::advice(check, text, &advice)
    };
    Some(with_election_topics(subject, &elections, finding))
}

/// Warns that transactions may hang after a recent election that can have lost messages. Partitions
/// are elected one by one, so nothing keeps a topic and its transaction coordinator in step.
fn transactions_at_risk_finding(subject: &Subject<'_>) -> Option<Finding> {
    subject.image().topic_by_name(TRANSACTIONS)?;

    let timeline = subject.timeline;
    let compared = timeline
        .comparison_outcomes
        .by_doubt
        .values()
        .flat_map(|topics| recent_elections(subject, topics));
    let unclean = recent_elections(subject, &timeline.unclean_elections).into_iter();
    let rescued = recent_elections(subject, &timeline.rescues).into_iter();
    let (time, topic) = (compared.map(|latest| (latest.time, latest.topic)))
        .chain(unclean.map(|latest| (latest.time, latest.topic)))
        .chain(rescued.map(|latest| (latest.time, latest.topic)))
        .max_by_key(|(time, _)| *time)?;

    // Brokers create the topic for the first transactional producer, so an earlier election has
    // affected no transaction.
    let first_use = timeline.internal_topic_creation(TRANSACTIONS);
    if first_use.is_some_and(|first_use| time < first_use) {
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
        ..Finding::advice(Check::TransactionsAtRisk, text, advice)
    })
}
