//! One decision as the invariants of this folder see it, and what they remember of earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::{Reply, Request, Settings};
use kraftd_core::image::Image;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::{ApiError, ErrorCode, Now, Ticket};

use super::doubts::Doubts;
use crate::invariants::Counts;

/// An error code with its reason, which is also the event that the simulation counts.
pub(super) type Verdict = (ErrorCode, &'static str);

/// The first of the rules that applies.
pub(super) fn first(rules: &[(bool, ErrorCode, &'static str)]) -> Option<Verdict> {
    rules.iter().find(|it| it.0).map(|it| (it.1, it.2))
}

pub(super) struct Decision<'a> {
    /// The image before the decision, and after each record.
    pub images: &'a [Image],
    pub records: &'a [VersionedRecord],
    pub before: &'a Image,
    pub after: &'a Image,
    pub begin: i64,
    pub now: Now,
    pub kraft_version: i16,
    pub settings: &'a Settings,
    pub has_guard: bool,
    pub doubts: &'a mut Doubts,
    pub counts: &'a mut Counts,
}

impl<'a> Decision<'a> {
    pub(super) fn records(&self) -> impl Iterator<Item = &'a Record> + use<'a> {
        self.records.iter().map(|it| &it.record)
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Whether one step has all changes of a broker or an election.
    pub(super) fn is_whole(&self) -> bool {
        self.settings.changes_per_step > self.before.partition_count() + 1
    }

    /// Checks an error code, and returns whether it means success.
    pub(super) fn expect(
        &mut self,
        due: Option<Verdict>,
        code: i16,
        of: &dyn std::fmt::Debug,
    ) -> bool {
        let found = ErrorCode::of(code);
        invariant!(
            found == due.map_or(ErrorCode::None, |it| it.0),
            "{found} instead of {due:?} at offset {} for {of:?}",
            self.begin
        );
        due.into_iter().for_each(|(_, why)| self.count(why));
        due.is_none()
    }
}

/// `None` while a request needs further steps.
pub(super) type Outcome<'a> = Option<&'a Result<Reply, ApiError>>;

pub(super) fn code_of(outcome: Outcome<'_>) -> i16 {
    let error = outcome.and_then(|it| it.as_ref().err());
    error.map_or(0, |it| it.code.code())
}

/// Since the connections of a broker have closed, or since the activation.
#[derive(Default)]
pub(super) struct Evidence {
    pub has_refused: bool,
    pub is_disconnected: bool,
    /// The brokers whose ports have accepted since the refusal.
    pub witnesses: BTreeSet<i32>,
    /// The brokers that have sent a heartbeat or a fetch since the refusal.
    pub senders: BTreeSet<i32>,
}

/// What a controller has received during one broker epoch.
#[derive(Default)]
pub(super) struct Requests {
    pub failed: Vec<kraftd_core::types::Uuid>,
    /// The times of the refused registrations.
    pub refusals: Vec<u64>,
    /// So many of them precede the last heartbeat.
    pub outlived: usize,
    pub has_heartbeat: bool,
}

impl Requests {
    pub(super) fn heartbeat(&mut self, failed: &[kraftd_core::types::Uuid]) {
        self.failed.extend(failed);
        self.outlived = self.refusals.len();
        self.has_heartbeat = true;
    }

    /// Whether the last word from this broker id is a heartbeat, and not a refused registration.
    pub(super) fn ends_with_heartbeat(&self) -> bool {
        self.has_heartbeat && self.outlived == self.refusals.len()
    }

    pub(super) fn refusal(&mut self, now: u64) {
        self.refusals.push(now);
    }
}

/// A broker whose first heartbeat the controller still awaits.
#[derive(Clone, Copy)]
pub(super) struct FirstSession {
    pub began_at: u64,
    pub lasts_until: u64,
}

/// What a controller knows beside the image, as the invariants derive it from its decisions.
#[derive(Default)]
pub(super) struct Soft {
    /// Since when each leader may not drop all its followers.
    pub kept_isrs: BTreeMap<i32, u64>,
    /// For each fenced broker that is listed as sick: the last offset at its first heartbeat.
    pub sick_offsets: BTreeMap<i32, i64>,
    /// The time of the last heartbeat, by broker and epoch.
    pub contacts: BTreeMap<(i32, i64), u64>,
    pub first_sessions: BTreeMap<i32, FirstSession>,
    /// By broker and epoch.
    pub requests: BTreeMap<(i32, i64), Requests>,
    /// The offset that each broker has reported since the last change of its registration.
    pub offsets: BTreeMap<i32, i64>,
    /// The brokers in a controlled shutdown with this controller, each with the offset that the
    /// others must reach at least. `None` if a registration may have ended the shutdown.
    pub shutdowns: BTreeMap<i32, Option<i64>>,
    /// Brokers whose own request for fencing needs further steps.
    pub leaving: BTreeSet<i32>,
    /// The failed directories of each broker that its registration still has.
    pub failed: BTreeMap<i32, Vec<kraftd_core::types::Uuid>>,
    /// The new directory that each broker has last reported for a partition.
    pub reported: BTreeMap<(i32, super::model::Key), kraftd_core::types::Uuid>,
    pub evidence: BTreeMap<i32, Evidence>,
    /// The epoch and the time of each fencing for a crash, until a heartbeat.
    pub crashed: BTreeMap<i32, (i64, u64)>,
    /// When the controller was last called.
    pub last_call: Option<u64>,
    /// The times at which the controller has run again after a stall.
    pub stall_ends: Vec<u64>,
    /// Since when this controller knows each broker as listed as sick.
    pub listed_since: BTreeMap<i32, u64>,
    /// Requests that need further steps, with their versions.
    pub works: BTreeMap<Ticket, (i16, Request)>,
    /// Brokers whose replicas may have come online without an election.
    pub moved: BTreeSet<i32>,
    /// The partitions in which a hold has ended since the controller was last idle.
    pub released: BTreeSet<super::model::Key>,
    /// Brokers with a heartbeat at this controller, and no registration of another process since.
    pub heard: BTreeSet<i32>,
    /// The time of the last change of brokers, partitions or configurations.
    pub changed_at: u64,
    /// The checks of an idle controller that have passed since then.
    pub idle_checks: u8,
    pub next_session_check: u64,
}

impl Soft {
    pub(super) fn is_unregistering(&self, id: i32) -> bool {
        let mut works = self.works.values();
        works.any(|work| matches!(&work.1, Request::UnregisterBroker(it) if it.broker_id.0 == id))
    }
}
