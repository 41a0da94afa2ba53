//! The input of the checks, and the wording that they share.

use std::borrow::Cow;

use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::types::format::{EXAMPLES_MAX, age_ms, examples};
use kraftd_core::types::{NodeId, NoteKind, Timestamp};

use super::cluster::ClusterFacts;
use super::counts::Counts;
use super::listed::{LISTED_MAX, PartitionList};
use super::quorum::QuorumView;
use super::survey::{PartitionSurvey, Scope};
use super::timeline::{BrokerEvent, Timeline};

/// A broker that is fenced for this long was probably retired.
const RETIRED_MS: u64 = 3_600_000;
/// A broker that is still fenced so long after its registration needs a look, even if it only
/// recovers large logs.
const START_OVERDUE_MS: u64 = 300_000;
/// This many starts within `RESTARTS_WINDOW_MS` count as a restart loop.
const RESTARTS_MIN: usize = 4;
const RESTARTS_WINDOW_MS: u64 = 1_800_000;

/// The input of all checks: a cluster at one offset of its metadata log.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    /// The image, with its partition counts.
    pub counts: &'a Counts,
    /// The history up to the offset of the image. It is empty if no history was read.
    pub timeline: &'a Timeline,
    pub facts: &'a ClusterFacts,
    /// The wall-clock time, which decides how other times are worded.
    pub now: Timestamp,
    /// The time until which the state is known to hold: `now`, or the time of the last record if
    /// the metadata comes from files.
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

    /// A sentence for the user if the scope names a topic or a broker that does not exist.
    pub fn why_scope_invalid(&self) -> Option<String> {
        if !self.facts.source.has_metadata() {
            return None;
        }

        let is_known_broker =
            |id| self.image().broker(NodeId(id)).is_some() || self.counts.brokers.contains_key(&id);
        let (what, sentence) = match self.scope {
            Scope::Topic(name) if self.image().topic_by_name(name).is_none() => {
                let sentence = format!(
                    "There is no topic '{}'; `kraftd history` shows whether it was deleted.",
                    kraftd_core::types::quote(name)
                );
                ("topic", sentence)
            }
            Scope::Broker(id) if !is_known_broker(id) => {
                let sentence = format!("Broker {id} is not registered and has no replicas.");
                ("broker", sentence)
            }
            _ => return None,
        };

        // With broker access only, the image can be incomplete, so it does not prove an absence.
        let Some(view) = self.facts.source.broker_view() else {
            return Some(sentence);
        };
        let origin = view.origin(self.image());
        Some(format!("No such {what} is visible. {origin}"))
    }

    pub(crate) const fn listed_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            LISTED_MAX
        }
    }

    /// Whether the scope includes one of these brokers, or a replica on one of them.
    pub(crate) fn concerns(&self, brokers: &[i32]) -> bool {
        match self.scope {
            Scope::Cluster => true,
            Scope::Broker(id) => brokers.contains(&id),
            Scope::Topic(name) => self.image().topic_by_name(name).is_some_and(|topic| {
                topic
                    .partitions()
                    .any(|(_, state)| brokers.iter().any(|id| state.has_replica(*id)))
            }),
        }
    }

    /// The most examples that a text for people lists.
    pub const fn examples_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            EXAMPLES_MAX
        }
    }

    /// The partitions in the scope that need attention. Only the default survey of the whole
    /// cluster is cached.
    pub(crate) fn survey(&self) -> Cow<'a, PartitionSurvey> {
        match (self.scope, self.lists_all) {
            (Scope::Cluster, false) => Cow::Borrowed(self.counts.cached_survey()),
            _ => Cow::Owned(self.counts.survey(self.scope, self.listed_max())),
        }
    }

    /// Whether the broker has registered, and has not become active since.
    pub(crate) fn is_starting(&self, id: i32) -> bool {
        matches!(
            self.timeline.broker_state(id),
            Some((_, BrokerEvent::Registered))
        )
    }

    /// Whether the broker has registered minutes ago, and has not become active since.
    pub(crate) fn is_start_overdue(&self, id: i32) -> bool {
        matches!(
            self.timeline.broker_state(id),
            Some((time, BrokerEvent::Registered)) if age_ms(time, self.as_of) >= START_OVERDUE_MS
        )
    }

    /// The words that describe the last event of a broker. Only the active controller knows whether
    /// the broker has crashed.
    pub fn describe_event(&self, id: i32, event: BrokerEvent) -> &'static str {
        let has_crashed = self.quorum().has_note(NodeId(id), NoteKind::Crashed);
        match event {
            BrokerEvent::FellSilent | BrokerEvent::Fenced if has_crashed => "crashed",
            _ => event.words(),
        }
    }

    /// The time since which the broker is known to have had its present state. It may have had it
    /// for longer.
    pub(crate) fn unchanged_since(&self, id: i32) -> Option<Timestamp> {
        match self.timeline.broker_state(id) {
            Some((time, _)) => Some(time),
            None => self.timeline.start().map(|(_, time)| time),
        }
    }

    /// Whether the broker is not registered, or has been fenced for an hour.
    pub(crate) fn may_be_retired(&self, id: i32) -> bool {
        let since = self.unchanged_since(id);
        let is_long = since.is_some_and(|time| age_ms(time, self.as_of) >= RETIRED_MS);
        self.image()
            .broker(NodeId(id))
            .is_none_or(|broker| broker.fenced && is_long)
    }

    /// If the broker is in a restart loop, returns the number of its recent starts and the time of
    /// the first.
    pub(crate) fn restart_loop(&self, id: i32) -> Option<(usize, Timestamp)> {
        let events = self.timeline.broker(id)?.events.iter();
        let recent = events.filter(|(time, _)| age_ms(*time, self.as_of) < RESTARTS_WINDOW_MS);

        // A start after a controlled shutdown does not count, because an operator has caused it.
        let mut starts = Vec::new();
        let mut follows_controlled_shutdown = false;
        for (time, event) in recent {
            match event {
                BrokerEvent::BeganShutdown => follows_controlled_shutdown = true,
                BrokerEvent::Registered if follows_controlled_shutdown => {
                    follows_controlled_shutdown = false
                }
                BrokerEvent::Registered => starts.push(*time),
                _ => {}
            }
        }

        (starts.len() >= RESTARTS_MIN).then(|| (starts.len(), starts[0]))
    }

    pub fn partitions(&self, listed: &PartitionList) -> impl Iterator<Item = FoundPartition<'a>> {
        listed.find_in(self.image())
    }
}

/// The start of a sentence: `Broker 1 has` or `Brokers 1, 2 have`.
pub(crate) fn brokers_have(ids: &[i32]) -> String {
    let names = examples(ids, ids.len());
    match ids {
        [_] => format!("Broker {names} has"),
        _ => format!("Brokers {names} have"),
    }
}
