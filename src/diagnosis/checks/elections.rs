//! Reports recent elections of a partition leader that was out of sync or had an empty log. The
//! partitions work again afterwards, so no other check shows these elections.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kraftd_core::image::TopicRef;
use kraftd_core::types::format::{age_ms, clock, count, examples};
use kraftd_core::types::proof::Proof;
use kraftd_core::types::{NodeId, PartitionId, Timestamp, Uuid};

use super::table::Check;
use crate::applications;
use crate::facts::directories::{DirectoryChange, DirectoryLoss};
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::Finding;

/// How long a possible loss of messages is still reported after it happened.
pub(super) const LOSS_REPORT_WINDOW_MS: u64 = 24 * 3_600_000;

/// A topic's most recent election of one kind, such as an unclean election.
pub(super) struct LatestElection<'a, T> {
    pub topic: TopicRef<'a>,
    pub time: Timestamp,
    /// What the timeline has recorded about the election.
    pub election: &'a T,
}

/// Selects the elections of the last 24 hours whose topic still exists, newest first. If the user
/// asked about one topic, selects only that topic's election.
pub(super) fn recent_elections<'a, T>(
    subject: &Subject<'a>,
    by_topic: &'a BTreeMap<Uuid, (Timestamp, T)>,
) -> Vec<LatestElection<'a, T>> {
    let elections = by_topic.iter().filter_map(|(id, (time, election))| {
        let topic = subject.image().topic_by_id(*id)?;
        let is_out_of_scope = matches!(subject.scope, Scope::Topic(name) if name != topic.name());
        (!is_out_of_scope && age_ms(*time, subject.as_of) < LOSS_REPORT_WINDOW_MS).then_some(
            LatestElection {
                topic,
                time: *time,
                election,
            },
        )
    });

    let mut elections = Vec::from_iter(elections);
    elections.sort_unstable_by_key(|latest| (Reverse(latest.time), latest.topic.name()));
    elections
}

/// Sets the finding's topics to the topics of these elections, and its `since` to the time of the
/// newest election.
pub(super) fn with_election_topics<T>(
    subject: &Subject<'_>,
    elections: &[LatestElection<'_, T>],
    finding: Finding,
) -> Finding {
    let topics = elections.iter().take(subject.list_length_max());
    Finding {
        since: elections.first().map(|latest| Since::exactly(latest.time)),
        topics: topics.map(|latest| latest.topic.shared_name()).collect(),
        ..finding
    }
}

/// Returns text to append to the advice: what a loss of messages in the topics of these elections
/// means for applications.
pub(super) fn effect_on_applications<T>(elections: &[LatestElection<'_, T>]) -> String {
    applications::loss_consequences(elections.iter().map(|latest| latest.topic.name()))
}

/// Whether no replica of the topic had a message when the controller compared their logs.
pub(super) fn seems_empty(subject: &Subject<'_>, topic: TopicRef<'_>) -> bool {
    // A rescue has found messages, but its comparison is not always among the outcomes.
    let timeline = subject.timeline;
    timeline.comparison_outcomes.were_all_logs_empty(topic.id())
        && !timeline.rescues.contains_key(&topic.id())
}

/// Tells the user which topics of a possible loss may simply never have had a message.
///
/// They stay in the finding: a replica that has lost its disk, or messages that were not yet
/// fsynced, also ends at offset 0, and a replica that has not responded may have had all of them.
pub(super) fn note_empty_topics<T>(
    subject: &Subject<'_>,
    elections: &[LatestElection<'_, T>],
    finding: &mut Finding,
) {
    let topics = elections.iter().map(|latest| latest.topic);
    let empty_topics = topics.filter(|topic| seems_empty(subject, *topic));
    let names = Vec::from_iter(empty_topics.map(TopicRef::name));
    if names.is_empty() {
        return;
    }

    finding.advice.add_note(format!(
        "All replicas that responded were empty in {}: {}. Such a topic has lost nothing if nobody \
         has written to it, which kraftd cannot tell from a loss of all its messages.",
        count(names.len(), "topic"),
        examples(&names, names.len())
    ));
}

/// Reports the unclean elections of the last 24 hours.
pub(super) fn unclean_elections_finding(subject: &Subject<'_>) -> Option<Finding> {
    let elections = recent_elections(subject, &subject.timeline.unclean_elections);
    let latest = elections.first()?;

    let topic = latest.topic.name();
    let index = latest.election;
    let outcome =
        subject
            .timeline
            .comparison_outcomes
            .outcome(latest.topic.id(), *index, latest.time);
    let ends_with_since = outcome.is_none();
    let outcome = outcome.map_or_else(String::new, |description| {
        format!(", in which {description}")
    });
    let text = format!(
        "{} had an unclean election, which can lose acknowledged messages; the latest was for \
         {topic}-{index} at {}{outcome}.",
        count(elections.len(), "topic"),
        clock(latest.time, subject.now)
    );

    let advice = format!(
        "`kraftd history --topic {topic}` lists the elections. Re-electing the last in-sync \
         replica after its crash also counts as unclean. Tell the owners of the topics.{}",
        effect_on_applications(&elections)
    );

    let mut finding = Finding {
        ends_with_since,
        ..Finding::new(Check::RecentUncleanElection, text, advice)
    };
    note_empty_topics(subject, &elections, &mut finding);
    Some(with_election_topics(subject, &elections, finding))
}

/// Returns the strongest evidence that a broker of the partition lost a log directory when the
/// replica's directory id changed, or `None` if there is no such evidence.
fn directory_loss_evidence(
    subject: &Subject<'_>,
    latest: &LatestElection<'_, DirectoryChange>,
) -> Option<DirectoryLoss> {
    let change = *latest.election;
    let partition = latest.topic.partition(PartitionId(change.partition))?;
    let brokers = partition.replicas().iter();
    brokers
        .filter_map(|broker| subject.timeline.directory_loss(NodeId(*broker), change))
        .min()
}

/// Reports the partitions whose only replica has started in another log directory in the last 24
/// hours.
pub(super) fn emptied_partitions_finding(subject: &Subject<'_>) -> Option<Finding> {
    let mut elections = recent_elections(subject, &subject.timeline.directory_changes);
    elections.retain(|latest| directory_loss_evidence(subject, latest).is_some());

    let latest = elections.first()?;
    let topic = latest.topic.name();
    let started_verb = match directory_loss_evidence(subject, latest)? {
        DirectoryLoss::Observed => "started",
        DirectoryLoss::Possible => "may have started",
    };
    let text = format!(
        "{} had a partition whose only replica {started_verb} in another log directory; the latest \
         was {topic}-{} at {}. Unless its segments were copied there, such a partition has lost \
         all messages.",
        count(elections.len(), "topic"),
        latest.election.partition,
        clock(latest.time, subject.now)
    );

    let advice = format!(
        "`kraftd history --topic {topic}` lists the partitions. If their offsets begin at 0 again, \
         keep the old volume, which has the only copy, and tell the owners of the topics.{}",
        effect_on_applications(&elections)
    );
    let finding = Finding::new(Check::PartitionEmptied, text, advice);
    Some(with_election_topics(subject, &elections, finding))
}

/// Reports the elections of the last 24 hours in which kraftd chose a more complete replica than
/// Kafka would have.
pub(super) fn rescued_partitions_finding(subject: &Subject<'_>) -> Option<Finding> {
    let elections = recent_elections(subject, &subject.timeline.rescues);
    let latest = elections.first()?;

    let topic = latest.topic.name();
    let rescue = latest.election;
    let text = format!(
        "In {}, kraftd elected a more complete replica, and so kept messages that Kafka's election \
         would have erased; the latest was {topic}-{} at {}: {}.",
        count(elections.len(), "topic"),
        rescue.partition,
        clock(latest.time, subject.now),
        rescue.ends()
    );

    let cause = match rescue.proof {
        Proof::Contains => "was shorter, as after a power cut or with a write in flight",
        Proof::Outdated => "was outdated",
    };
    let has_unclean = elections.iter().any(|latest| latest.election.is_unclean);
    let consequence = if has_unclean {
        " Some of these elections were unclean, so they may still have lost messages: tell the \
         owners of the topics."
    } else {
        ""
    };
    let unclean_elections = elections.iter().filter(|latest| latest.election.is_unclean);
    let application_effects =
        applications::loss_consequences(unclean_elections.map(|latest| latest.topic.name()));
    let advice = format!(
        "`kraftd history --topic {topic}` lists the elections. Kafka would have elected broker {}, \
         whose log {cause}. kraftd cannot keep a message that none of the responding replicas \
         had.{consequence}{application_effects}",
        rescue.choice.broker
    );

    let finding = Finding::new(Check::RecentRescue, text, advice);
    Some(with_election_topics(subject, &elections, finding))
}
