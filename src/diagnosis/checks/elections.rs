//! Recent elections of leaders that were not in sync, or empty. The partitions work again, so
//! nothing else shows them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kraftd_core::image::TopicRef;
use kraftd_core::types::format::{age_ms, clock, count};
use kraftd_core::types::proof::Proof;
use kraftd_core::types::{PartitionId, Timestamp, Uuid};

use super::table::Check;
use crate::applications;
use crate::facts::directories::{DirectoryChange, DirectoryLoss};
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::Finding;

/// For how long a past loss of messages is reported.
pub(super) const LOSS_MS: u64 = 24 * 3_600_000;

/// The last election of a topic.
pub(super) struct Last<'a, T> {
    pub topic: TopicRef<'a>,
    pub time: Timestamp,
    pub election: &'a T,
}

/// The newest first.
pub(super) fn recent<'a, T>(
    subject: &Subject<'a>,
    all: &'a BTreeMap<Uuid, (Timestamp, T)>,
) -> Vec<Last<'a, T>> {
    let found = all.iter().filter_map(|(id, (time, election))| {
        let topic = subject.image().topic_by_id(*id)?;
        let is_other = matches!(subject.scope, Scope::Topic(only) if only != topic.name());
        (!is_other && age_ms(*time, subject.as_of) < LOSS_MS).then_some(Last {
            topic,
            time: *time,
            election,
        })
    });
    let mut found = Vec::from_iter(found);
    found.sort_unstable_by_key(|last| (Reverse(last.time), last.topic.name()));
    found
}

pub(super) fn with_topics<T>(
    subject: &Subject<'_>,
    found: &[Last<'_, T>],
    finding: Finding,
) -> Finding {
    let topics = found.iter().take(subject.listed_max());
    Finding {
        since: found.first().map(|last| Since::exactly(last.time)),
        topics: topics.map(|last| last.topic.shared_name()).collect(),
        ..finding
    }
}

/// What a loss in these elections means for applications, as further sentences.
pub(super) fn effect_on_applications<T>(found: &[Last<'_, T>]) -> String {
    applications::after_loss(found.iter().map(|last| last.topic.name()))
}

pub(super) fn unclean(subject: &Subject<'_>) -> Option<Finding> {
    let found = recent(subject, &subject.timeline.unclean);
    let last = found.first()?;
    let (topic, index) = (last.topic.name(), last.election);
    let outcome = subject
        .timeline
        .endings
        .outcome(last.topic.id(), *index, last.time);
    let ends_with_since = outcome.is_none();
    let outcome = outcome.map_or_else(String::new, |clause| format!(", in which {clause}"));
    let text = format!(
        "{} had an unclean election, which can lose acknowledged messages; the latest was for \
         {topic}-{index} at {}{outcome}.",
        count(found.len(), "topic"),
        clock(last.time, subject.now)
    );
    let advice = format!(
        "`kraftd history --topic {topic}` lists the elections. Re-electing the last in-sync \
         replica after its crash also counts as unclean. Tell the owners of the topics.{}",
        effect_on_applications(&found)
    );
    let finding = Finding {
        ends_with_since,
        ..Finding::advice(Check::RecentUncleanElection, text, &advice)
    };
    Some(with_topics(subject, &found, finding))
}

/// The evidence that the broker of a changed replica has lost a log directory.
fn directory_loss(
    subject: &Subject<'_>,
    last: &Last<'_, DirectoryChange>,
) -> Option<DirectoryLoss> {
    let change = *last.election;
    let partition = last.topic.partition(PartitionId(change.partition))?;
    let brokers = partition.replicas().iter();
    brokers
        .filter_map(|broker| subject.timeline.directory_loss(*broker, change))
        .min()
}

pub(super) fn emptied(subject: &Subject<'_>) -> Option<Finding> {
    let mut found = recent(subject, &subject.timeline.directory_changes);
    found.retain(|last| directory_loss(subject, last).is_some());

    let last = found.first()?;
    let topic = last.topic.name();
    let started = match directory_loss(subject, last)? {
        DirectoryLoss::Observed => "started",
        DirectoryLoss::Possible => "may have started",
    };
    let text = format!(
        "{} had a partition whose only replica {started} in another log directory; the latest was \
         {topic}-{} at {}. Unless its segments were copied there, such a partition has lost all \
         messages.",
        count(found.len(), "topic"),
        last.election.partition,
        clock(last.time, subject.now)
    );
    let advice = format!(
        "`kraftd history --topic {topic}` lists the partitions. If their offsets begin at 0 again, \
         keep the old volume, which has the only copy, and tell the owners of the topics.{}",
        effect_on_applications(&found)
    );
    let finding = Finding::advice(Check::PartitionEmptied, text, &advice);
    Some(with_topics(subject, &found, finding))
}

pub(super) fn rescued(subject: &Subject<'_>) -> Option<Finding> {
    let found = recent(subject, &subject.timeline.rescues);
    let last = found.first()?;
    let (topic, rescue) = (last.topic.name(), last.election);
    let text = format!(
        "In {}, kraftd elected a more complete replica, and so kept messages that Kafka's election \
         would have erased; the latest was {topic}-{} at {}: {}.",
        count(found.len(), "topic"),
        rescue.partition,
        clock(last.time, subject.now),
        rescue.ends()
    );
    let cause = match rescue.proof {
        Proof::Contains => "was shorter, as after a power cut or with a write in flight",
        Proof::Outdated => "was outdated",
    };
    let consequence = match found.iter().any(|one| one.election.is_unclean) {
        true => {
            " Some of these elections were unclean, so they may still have lost messages: tell the \
             owners of the topics."
        }
        false => "",
    };
    let unclean = found.iter().filter(|one| one.election.is_unclean);
    let applications = applications::after_loss(unclean.map(|one| one.topic.name()));
    let advice = format!(
        "`kraftd history --topic {topic}` lists the elections. Kafka would have elected broker {}, \
         whose log {cause}. kraftd cannot keep a message that none of the responding replicas \
         had.{consequence}{applications}",
        rescue.choice.broker
    );
    let finding = Finding::advice(Check::RecentRescue, text, &advice);
    Some(with_topics(subject, &found, finding))
}
