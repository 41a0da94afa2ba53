//! [`Subject`], the input of all checks, and helpers for text that several checks print.

use std::borrow::Cow;

use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::types::format::{EXAMPLES_MAX, age_ms, examples};
use kraftd_core::types::{NodeId, NoteKind, Timestamp};

use super::cluster::ClusterFacts;
use super::condition::Condition;
use super::counts::Counts;
use super::listed::{LISTED_MAX, PartitionList};
use super::quorum::QuorumView;
use super::survey::{PartitionSurvey, Scope};
use super::timeline::{BrokerEvent, Timeline};

/// A broker that is fenced for this long was probably retired.
const RETIRED_AFTER_MS: u64 = 3_600_000;
/// A broker that is still fenced this long after its registration is reported to the user, even
/// though it may only be recovering large logs.
const START_OVERDUE_MS: u64 = 300_000;
/// This many starts within `RESTARTS_WINDOW_MS` count as a restart loop.
const RESTART_LOOP_STARTS_MIN: usize = 4;
const RESTARTS_WINDOW_MS: u64 = 1_800_000;

/// The input of all checks: a cluster at one offset of its metadata log.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    /// The image, with its partition counts.
    pub counts: &'a Counts,
    /// The history up to the offset of the image. It is empty if no history was read.
    pub timeline: &'a Timeline,
    pub facts: &'a ClusterFacts,
    /// The wall-clock time. Timestamps in messages are formatted relative to it.
    pub now: Timestamp,
    /// The latest time at which the state is known to be valid. It equals `now` for a running
    /// cluster, and is the time of the last record if the metadata comes from files.
    pub as_of: Timestamp,
    pub scope: Scope<'a>,
    /// Whether lists and suggested commands are printed in full, and not truncated.
    pub lists_all: bool,
}

impl<'a> Subject<'a> {
    pub const fn image(&self) -> &'a Image {
        self.counts.image()
    }

    pub const fn quorum(&self) -> &'a QuorumView {
        &self.facts.quorum
    }

    /// An error message for the user if `scope` names a topic or a broker that does not exist.
    pub fn why_scope_invalid(&self) -> Option<String> {
        if !self.facts.source.has_metadata() {
            return None;
        }

        let is_known_broker =
            |id| self.image().broker(id).is_some() || self.counts.brokers.contains_key(&id);
        let (resource_kind, message) = match self.scope {
            Scope::Topic(name) if self.image().topic_by_name(name).is_none() => {
                let message = format!(
                    "There is no topic '{}'; `kraftd history` shows whether it was deleted.",
                    kraftd_core::types::quote(name)
                );
                ("topic", message)
            }
            Scope::Broker(id) if !is_known_broker(id) => {
                let message = format!("Broker {id} is not registered and has no replicas.");
                ("broker", message)
            }
            _ => return None,
        };

        // An image built from the brokers' responses can be incomplete, so say only that the topic
        // or broker is not visible.
        let Some(view) = self.facts.source.broker_view() else {
            return Some(message);
        };
        let origin_text = view.describe_origin(self.image());
        Some(format!("No such {resource_kind} is visible. {origin_text}"))
    }

    pub(crate) const fn list_length_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            LISTED_MAX
        }
    }

    /// Whether any of `brokers` is relevant to the checked scope: always for the whole cluster, and
    /// otherwise if it is the checked broker or has a replica of the checked topic.
    pub(crate) fn scope_involves_any(&self, brokers: &[NodeId]) -> bool {
        match self.scope {
            Scope::Cluster => true,
            Scope::Broker(id) => brokers.contains(&id),
            Scope::Topic(name) => self.image().topic_by_name(name).is_some_and(|topic| {
                topic
                    .partitions()
                    .any(|(_, state)| brokers.iter().any(|id| state.has_replica(id.0)))
            }),
        }
    }

    /// The most examples to list in a message for the user.
    pub const fn examples_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            EXAMPLES_MAX
        }
    }

    /// The partitions in the checked scope that need attention. The result comes from a cache if
    /// the scope is the whole cluster and the lists have their default length limit.
    pub(crate) fn survey(&self) -> Cow<'a, PartitionSurvey> {
        match (self.scope, self.lists_all) {
            (Scope::Cluster, false) => Cow::Borrowed(self.counts.cached_survey()),
            _ => Cow::Owned(self.counts.survey(self.scope, self.list_length_max())),
        }
    }

    /// Whether the broker has registered, and has not become active since.
    pub(crate) fn is_starting(&self, id: NodeId) -> bool {
        matches!(
            self.timeline.last_state_event(id),
            Some((_, BrokerEvent::Registered))
        )
    }

    /// Whether the broker has registered minutes ago, and has not become active since.
    pub(crate) fn is_start_overdue(&self, id: NodeId) -> bool {
        matches!(
            self.timeline.last_state_event(id),
            Some((time, BrokerEvent::Registered)) if age_ms(time, self.as_of) >= START_OVERDUE_MS
        )
    }

    /// The verb phrase for a broker's event, such as "was fenced". A fencing is described as
    /// "crashed" if the active controller has reported a crash, which the metadata log does not
    /// show.
    pub fn describe_event(&self, id: NodeId, event: BrokerEvent) -> &'static str {
        let has_crashed = self.quorum().has_note(id, NoteKind::Crashed);
        match event {
            BrokerEvent::FellSilent | BrokerEvent::Fenced if has_crashed => "crashed",
            _ => event.verb_phrase(),
        }
    }

    /// The time of the broker's last change of state. If no change was seen, returns the time of
    /// the oldest record that was read, so the state may be older.
    pub(crate) fn unchanged_since(&self, id: NodeId) -> Option<Timestamp> {
        match self.timeline.last_state_event(id) {
            Some((time, _)) => Some(time),
            None => self.timeline.start().map(|(_, time)| time),
        }
    }

    /// Whether the broker is not registered, or has been fenced for at least an hour.
    pub(crate) fn may_be_retired(&self, id: NodeId) -> bool {
        let since = self.unchanged_since(id);
        let is_long_unchanged =
            since.is_some_and(|time| age_ms(time, self.as_of) >= RETIRED_AFTER_MS);
        self.image()
            .broker(id)
            .is_none_or(|broker| broker.fenced && is_long_unchanged)
    }

    /// Whether this broker may get new replicas: it is active, and not cordoned.
    pub(crate) fn is_assignable(&self, id: NodeId) -> bool {
        let registration = self.image().broker(id);
        registration.is_some_and(|broker| broker.is_active() && broker.has_uncordoned_dir())
    }

    /// Whether `kraftd plan --balance` is a sound next step. It could work against a running
    /// reassignment, and it skips the partitions of a broker that is down or cordoned.
    pub fn is_ready_for_balance(&self) -> bool {
        let mut brokers_with_replicas = self.counts.brokers.keys();
        self.counts.partition_count_in(Condition::Reassigning) == 0
            && brokers_with_replicas.all(|id| self.is_assignable(*id))
    }

    /// If the broker is in a restart loop, returns the number of its recent starts and the time of
    /// the earliest of those starts.
    pub(crate) fn restart_loop(&self, id: NodeId) -> Option<(usize, Timestamp)> {
        let events = self.timeline.broker(id)?.events.iter();
        let recent_events =
            events.filter(|(time, _)| age_ms(*time, self.as_of) < RESTARTS_WINDOW_MS);

        // A start after a controlled shutdown does not count, because an operator has caused it.
        let mut start_times = Vec::new();
        let mut follows_controlled_shutdown = false;
        for (time, event) in recent_events {
            match event {
                BrokerEvent::BeganShutdown => follows_controlled_shutdown = true,
                BrokerEvent::Registered if follows_controlled_shutdown => {
                    follows_controlled_shutdown = false
                }
                BrokerEvent::Registered => start_times.push(*time),
                _ => {}
            }
        }

        (start_times.len() >= RESTART_LOOP_STARTS_MIN).then(|| (start_times.len(), start_times[0]))
    }

    pub fn partitions(
        &self,
        partition_list: &PartitionList,
    ) -> impl Iterator<Item = FoundPartition<'a>> {
        partition_list.find_in(self.image())
    }
}

/// The opening words of a message about these brokers: `Broker 1 has` or `Brokers 1, 2 have`.
pub(crate) fn brokers_have(ids: &[impl std::fmt::Display]) -> String {
    let id_list = examples(ids, ids.len());
    match ids {
        [_] => format!("Broker {id_list} has"),
        _ => format!("Brokers {id_list} have"),
    }
}
