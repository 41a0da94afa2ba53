//! The input of the checks, and the wording that they share.

use std::borrow::Cow;

use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::types::format::{EXAMPLES_MAX, age_ms, examples};
use kraftd_core::types::{NodeId, NoteKind, Timestamp};

use super::cluster::ClusterFacts;
use super::counts::Counts;
use super::listed::{LISTED_MAX, Listed};
use super::quorum::QuorumView;
use super::survey::{Scope, Survey};
use super::timeline::{BrokerEvent, Timeline};

/// A broker that is fenced for this long was probably retired.
const RETIRED_MS: u64 = 3_600_000;
/// A broker that is still fenced so long after its registration needs a look, even if it only
/// recovers large logs.
const START_MS: u64 = 300_000;
/// So many starts within this time are a loop.
const RESTARTS_MIN: usize = 4;
const RESTARTS_MS: u64 = 1_800_000;

/// A cluster at one offset.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    /// Has the image.
    pub counts: &'a Counts,
    /// Ends at the offset of the image, or is empty.
    pub timeline: &'a Timeline,
    pub facts: &'a ClusterFacts,
    /// The time of day, for the wording of times.
    pub now: Timestamp,
    /// The time until which the state is known to hold: `now`, or the end of files.
    pub as_of: Timestamp,
    pub scope: Scope<'a>,
    /// Lists and commands are not cut.
    pub lists_all: bool,
}

impl<'a> Subject<'a> {
    pub const fn image(&self) -> &'a Image {
        self.counts.image()
    }

    pub const fn quorum(&self) -> &'a QuorumView {
        &self.facts.quorum
    }

    /// Why the scope names nothing, as a sentence.
    pub fn why_invalid(&self) -> Option<String> {
        let is_known =
            |id| self.image().broker(NodeId(id)).is_some() || self.counts.brokers.contains_key(&id);
        let sentence = match self.scope {
            _ if !self.facts.source.has_metadata() => None,
            Scope::Topic(name) if self.image().topic_by_name(name).is_none() => Some(format!(
                "There is no topic '{}'; `kraftd history` shows whether it was deleted.",
                kraftd_core::types::quote(name)
            )),
            Scope::Broker(id) if !is_known(id) => Some(format!(
                "Broker {id} is not registered and has no replicas."
            )),
            _ => None,
        }?;
        let what = if matches!(self.scope, Scope::Topic(_)) {
            "topic"
        } else {
            "broker"
        };
        let origin = self
            .facts
            .source
            .broker_view()
            .map(|view| view.origin(self.image()));
        Some(origin.map_or(sentence, |origin| {
            format!("No such {what} is visible. {origin}")
        }))
    }

    pub(crate) const fn listed_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            LISTED_MAX
        }
    }

    /// Whether the scope has one of these brokers, or a replica on one.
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

    /// How many examples people get.
    pub const fn examples_max(&self) -> usize {
        if self.lists_all {
            usize::MAX
        } else {
            EXAMPLES_MAX
        }
    }

    pub(crate) fn survey(&self) -> Cow<'a, Survey> {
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
            Some((time, BrokerEvent::Registered)) if age_ms(time, self.as_of) >= START_MS
        )
    }

    /// For the last event of a broker. Only the active controller knows of a crash.
    pub fn words(&self, id: i32, event: BrokerEvent) -> &'static str {
        let has_crashed = self.quorum().has_note(NodeId(id), NoteKind::Crashed);
        match event {
            BrokerEvent::FellSilent | BrokerEvent::Fenced if has_crashed => "crashed",
            _ => event.words(),
        }
    }

    /// Since when the broker has had its present state, at least.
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
            .is_none_or(|it| it.fenced && is_long)
    }

    /// If the broker has often started in the last minutes: how often, and since when.
    pub(crate) fn restarts(&self, id: i32) -> Option<(usize, Timestamp)> {
        let events = self.timeline.broker(id)?.events.iter();
        let recent = events.filter(|it| age_ms(it.0, self.as_of) < RESTARTS_MS);
        // Restarts after a controlled shutdown are an operator's.
        let (mut starts, mut is_clean) = (Vec::new(), false);
        for (time, event) in recent {
            is_clean |= *event == BrokerEvent::BeganShutdown;
            if *event == BrokerEvent::Registered && !std::mem::take(&mut is_clean) {
                starts.push(*time);
            }
        }
        (starts.len() >= RESTARTS_MIN).then(|| (starts.len(), starts[0]))
    }

    pub fn partitions(&self, listed: &Listed) -> impl Iterator<Item = FoundPartition<'a>> {
        listed.find_in(self.image())
    }
}

/// `Broker 1 has` or `Brokers 1, 2 have`.
pub(crate) fn brokers_have(ids: &[i32]) -> String {
    let names = examples(ids, ids.len());
    match ids {
        [_] => format!("Broker {names} has"),
        _ => format!("Brokers {names} have"),
    }
}
