//! The wait for a host that boots later than that of Kafka's choice.
//!
//! It applies after an unclean shutdown of the choice, while that broker is in its first minute,
//! and not to a topic with unclean elections. The election then waits for each replica whose broker
//! was fenced within two sessions of the choice, or is starting, unless that broker is known as
//! unreachable.

use super::Decision;
use super::doubts::{Doubts, Wait};
use super::model::{self, Found};

pub(crate) const EXCUSED: &str = "excused a wait for a late host";

/// One election at one moment.
pub(super) struct Moment<'a> {
    pub found: &'a Found<'a>,
    pub doubts: &'a Doubts,
    pub wait_ms: u64,
    pub session_ms: u64,
    pub now: u64,
}

impl<'a> Moment<'a> {
    pub(super) fn of(decision: &'a Decision<'_>, found: &'a Found<'a>) -> Self {
        Self {
            found,
            doubts: decision.doubts,
            wait_ms: super::doubts::wait_ms(found.image, decision.settings),
            session_ms: decision.settings.session_timeout_ms,
            now: decision.now.instant.0,
        }
    }

    fn is_in_first_minute(&self, choice: i32) -> bool {
        let is_cold = self.doubts.runs.is_cold(choice, self.wait_ms, self.now);
        is_cold && self.found.may_lead(choice) && !self.found.allows_unclean()
    }

    fn is_only_last_leader(&self, choice: i32) -> bool {
        let old = &self.found.old;
        old.isr.is_empty() && old.elr.is_empty() && old.last_known == [choice]
    }

    /// The replicas that could be compared once their brokers have started.
    fn absent_replicas(&self) -> impl Iterator<Item = i32> {
        let (image, runs) = (self.found.image, &self.doubts.runs);
        self.found.old.replicas.iter().copied().filter(move |id| {
            model::broker(image, *id).is_some_and(|broker| broker.fenced)
                && self.found.is_online(*id)
                && !runs.is_unreachable(image, *id, self.wait_ms, self.now)
        })
    }

    fn has_failed_with(&self, id: i32, choice: i32) -> bool {
        let runs = &self.doubts.runs;
        runs.have_failed_together(id, choice, self.session_ms)
    }

    /// Whether the election of `choice` may wait for a late host.
    pub(super) fn may_wait(&self, choice: i32, is_starting: impl Fn(i32) -> bool) -> bool {
        let may_have_crashed = self.is_only_last_leader(choice) || self.doubts.is_suspect(choice);
        let mut absent = self.absent_replicas();
        may_have_crashed
            && self.is_in_first_minute(choice)
            && absent.any(|id| is_starting(id) || self.has_failed_with(id, choice))
    }

    /// Whether it must, if the choice can be compared and the longest wait has not passed.
    pub(super) fn must_wait(&self, wait: &Wait, choice: i32) -> bool {
        let (image, doubts) = (self.found.image, self.doubts);
        let has_crashed =
            self.is_only_last_leader(choice) || doubts.cut.contains(&(self.found.key, choice));
        let has_access = |id| doubts.can_query(image, id) && !doubts.deniers.contains(&id);
        let is_missed = |id| {
            has_access(id) && self.has_failed_with(id, choice) && wait.answer(image, id).is_none()
        };
        has_crashed
            && self.is_in_first_minute(choice)
            && has_access(choice)
            && self.absent_replicas().any(is_missed)
    }
}
