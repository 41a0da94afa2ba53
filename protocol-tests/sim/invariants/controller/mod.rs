//! The rules of the active controller, checked for each decision: the image before it, the request,
//! the records and the reply.
//!
//! A [`Ledger`] notes which offsets each call of a controller has filled. Once they are committed,
//! it passes the decisions to the invariants of this folder, in their order. Decisions that are
//! never committed are not checked.
//!
//! With a small [`Settings::changes_per_step`], a decision may leave partitions to later steps. The
//! invariants then check each change by itself, and what must hold after the last step.

mod background_work;
pub(crate) mod backlogs;
mod broker_runs;
mod brokers_registered;
mod claims_kept;
mod configs_altered;
mod crashes_fenced;
mod decision;
mod directories_assigned;
mod doubts;
mod elections_requested;
mod endings_recorded;
mod heartbeats_answered;
mod isr_slices;
mod isrs_altered;
pub(crate) mod late_brokers;
pub(crate) mod late_hosts;
pub(crate) mod logs_compared;
mod model;
mod partitions_changed;
mod records_permitted;
mod replicas_placed;
mod replicas_reassigned;
pub(crate) mod second_processes;
mod security_altered;
mod sick_brokers_moved;

use std::collections::VecDeque;

use decision::{Decision, Outcome, Soft, Verdict, code_of, first};
use isr_slices::SlicedRequests;
use isrs_altered::Slice;
use kraftd_core::controller::brokers::late_brokers::LivenessProbe;
use kraftd_core::controller::protections::CrashSignal;
use kraftd_core::controller::{Reply, Request, Settings};
use kraftd_core::types::log_end::LogQuery;
use kraftd_core::types::{ApiError, Epoch, ErrorCode, NodeId, Now, Offset, Ticket};

use super::only_sick_listed::Alibis;
use super::{Counts, images_equal};
use crate::brokers::answers::Answered;

pub(crate) enum Cause {
    Activation,
    /// With its version.
    Request(Ticket, i16, Box<Request>),
    Sign(Box<CrashSignal>),
    Query(Box<LogQuery>),
    /// A node has fetched the metadata.
    Fetch(NodeId),
    /// A broker has answered this probe.
    Answer(Box<LivenessProbe>),
    LogEnds(Box<Answered>),
    /// A step of an AlterPartition request that needs several.
    IsrSlice(Ticket, Slice),
    /// Periodic work, or a further step of another request.
    Background(Alibis),
    /// A request with several steps has got its reply.
    End(Ticket),
}

struct Entry {
    cause: Cause,
    offsets: (Offset, Offset),
    now: Now,
    kraft_version: i16,
    /// The controller has refused to decide, because of its load.
    is_refused: bool,
    /// The reply, if it waits for the brokers after its commit.
    held_reply: Option<Result<Reply, ApiError>>,
}

/// What the invariants need beside the ledger.
pub(crate) struct Context<'a> {
    pub log: &'a images_equal::Invariant,
    pub settings: &'a Settings,
    pub has_guard: bool,
    pub counts: &'a mut Counts,
}

impl Context<'_> {
    /// The part of the decision of `entry` that lies between these offsets.
    fn decision<'a>(
        &'a mut self,
        entry: &Entry,
        (begin, end): (Offset, Offset),
        doubts: &'a mut doubts::Doubts,
    ) -> Decision<'a> {
        // A reply does not wait for records of the quorum, which change no image.
        let (from, to) = (begin.min(self.log.end()), end.min(self.log.end()));
        let images = self.log.between(from, to);
        Decision {
            images,
            records: self.log.records(from, to),
            before: &images[0],
            after: &images[images.len() - 1],
            begin: begin.0,
            now: entry.now,
            kraft_version: entry.kraft_version,
            settings: self.settings,
            has_guard: self.has_guard,
            doubts,
            counts: self.counts,
        }
    }
}

/// The decisions of one active controller.
pub(crate) struct Ledger {
    pub epoch: Epoch,
    pub end: Offset,
    entries: VecDeque<Entry>,
    soft: Soft,
    doubts: doubts::Doubts,
    sliced: SlicedRequests,
}

impl Ledger {
    pub(crate) fn new(epoch: Epoch, end: Offset) -> Self {
        Self {
            epoch,
            end,
            entries: VecDeque::new(),
            soft: Soft::default(),
            doubts: doubts::Doubts::default(),
            sliced: SlicedRequests::default(),
        }
    }

    /// After a call, the next record gets the offset `end`.
    pub(crate) fn called(&mut self, cause: Cause, end: Offset, now: Now, kraft_version: i16) {
        let begin = std::mem::replace(&mut self.end, end);
        self.entries.push_back(Entry {
            cause,
            offsets: (begin, end),
            now,
            kraft_version,
            is_refused: false,
            held_reply: None,
        });
    }

    /// Replaces the cause of a call that has decided a slice of an AlterPartition request. After
    /// the call, the next record gets the offset `end`, and the controller has this `progress`.
    pub(crate) fn find_isr_slice(
        &mut self,
        mut cause: Option<Cause>,
        progress: &[(Ticket, usize)],
        end: Offset,
    ) -> Option<Cause> {
        if let Some(Cause::Request(ticket, version, request)) = &cause
            && let Request::AlterPartition(request) = &**request
            && self.sliced.arrived(*ticket, (*version, request), progress)
        {
            cause = None;
        }

        let slice = self.sliced.next_slice(progress, (self.end, end));
        cause.or_else(|| slice.map(|(ticket, slice)| Cause::IsrSlice(ticket, slice)))
    }

    pub(crate) fn queried(&mut self, query: Box<LogQuery>, now: Now) {
        self.called(Cause::Query(query), self.end, now, 0);
    }

    /// A fetch or an answer, which writes no record.
    pub(crate) fn saw_sign_of_life(&mut self, sign: Cause, now: Now) {
        self.called(sign, self.end, now, 0);
    }

    fn position_of(&self, ticket: Ticket) -> Option<usize> {
        let is_own = |it: &Entry| matches!(it.cause, Cause::Request(own, ..) if own == ticket);
        self.entries.iter().position(is_own)
    }

    /// The request is committed, and its reply waits for the brokers.
    pub(crate) fn holds_reply(
        &mut self,
        (ticket, now): (Ticket, Now),
        reply: &Result<Reply, ApiError>,
    ) {
        if let Some(at) = self.position_of(ticket) {
            self.entries[at].held_reply = Some(reply.clone());
        }
        self.called(Cause::End(ticket), self.end, now, 0);
    }

    /// Other replies leave in the order of their decisions, after the commit.
    pub(crate) fn replied(
        &mut self,
        context: &mut Context<'_>,
        (ticket, now): (Ticket, Now),
        reply: &Result<Reply, ApiError>,
    ) {
        if self.sliced.replies(ticket, reply, context.log.end()) {
            let is_own = |it: &Entry| matches!(it.cause, Cause::IsrSlice(own, _) if own == ticket);
            while self.entries.iter().any(is_own) {
                self.check_next(context, None);
            }
            return self.sliced.answered(ticket, reply, context.counts);
        }

        let Some(at) = self.position_of(ticket) else {
            return self.called(Cause::End(ticket), self.end, now, 0);
        };
        match reply.as_ref().err().map(|it| it.code) {
            Some(ErrorCode::RequestTimedOut | ErrorCode::NotController) => {
                self.entries[at].is_refused = true;
            }
            _ => {
                (0..at).for_each(|_| self.check_next(context, None));
                self.check_next(context, Some(reply));
                self.called(Cause::End(ticket), self.end, now, 0);
            }
        }
    }

    /// The controller has committed and answered everything below `end`, and its next timer is at
    /// `wakeup`.
    pub(crate) fn settled(&mut self, context: &mut Context<'_>, end: Offset, times: (u64, u64)) {
        let (now, wakeup) = times;
        crashes_fenced::note_call(context.settings, &mut self.soft, now);
        while self.entries.front().is_some_and(|it| it.offsets.1 <= end) {
            self.check_next(context, None);
        }
        if self.end == end && now < wakeup {
            self.doubts.backlogs.note_idle(now);
            let image = context.log.at(end);
            background_work::is_done(
                image,
                context.settings,
                (&mut self.soft, &mut self.doubts),
                times,
                context.counts,
            );
        } else {
            self.doubts.backlogs.note_busy(now);
        }
    }

    fn check_next(&mut self, context: &mut Context<'_>, outcome: Outcome<'_>) {
        let mut entry = self.entries.pop_front().expect("an entry");
        let held_reply = entry.held_reply.take();
        let outcome = outcome.or(held_reply.as_ref());
        let (mut begin, end) = entry.offsets;
        if let Cause::End(ticket) = entry.cause {
            self.doubts.requests.remove(&ticket);
            return drop(self.soft.works.remove(&ticket));
        }
        let soft = &mut self.soft;

        // The elections that precede the changes of a request count as a decision of their own.
        if let Cause::Request(_, _, request) = &entry.cause {
            let log = context.log;
            let records = log.records(begin.min(log.end()), end.min(log.end()));
            let count = claims_kept::leading_elections(request, records);
            if count > 0 {
                let elections = (begin, begin.plus(count as i64));
                let it = &mut context.decision(&entry, elections, &mut self.doubts);
                claims_kept::elects(it, soft, request, &records[count..]);
                records_permitted::holds(it);
                brokers_registered::note_records(it, soft);
                logs_compared::note(it, soft);
                begin = elections.1;
            }
        }

        let it = &mut context.decision(&entry, (begin, end), &mut self.doubts);
        match entry.cause {
            Cause::Activation => {
                heartbeats_answered::activated(it, soft);
                sick_brokers_moved::activated(it, soft);
                it.doubts.activated(it.after, it.now.instant.0);
            }
            Cause::Request(_, _, request) if entry.is_refused => {
                if let Request::BrokerHeartbeat(request) = &*request {
                    heartbeats_answered::refused(it, soft, request);
                }
            }
            Cause::Request(ticket, version, request) => {
                let reply = outcome.and_then(|result| result.as_ref().ok());
                it.doubts.note_sign(&request, reply, it.now.instant.0);
                logs_compared::beats(it, &request);
                records_permitted::of_request(it, &request, outcome);
                claims_kept::holds(it, &request);
                if !check_request(it, soft, (version, &request), outcome) {
                    let waits = logs_compared::requested(it, ticket, &request);
                    invariant!(
                        waits || !it.is_whole(),
                        "{request:?} is not finished in one step"
                    );
                    it.count("request with several steps");
                    soft.works.insert(ticket, (version, *request));
                }
            }
            Cause::Sign(sign) => crashes_fenced::holds(it, soft, &sign),
            Cause::Query(query) => return logs_compared::queried(it, &query),
            Cause::Fetch(id) => {
                crashes_fenced::note_fetch(soft, id);
                late_brokers::note_sign_of_life(it, soft, id.0);
                return logs_compared::fetched(it, id);
            }
            Cause::Answer(probe) => return late_brokers::answered(it, soft, &probe),
            Cause::LogEnds(answered) => logs_compared::answered(it, *answered),
            Cause::IsrSlice(ticket, slice) => {
                let expected = isrs_altered::holds(it, soft, &slice);
                self.sliced.checked(ticket, expected);
            }
            Cause::Background(alibis) => background_work::holds(it, soft, &alibis),
            Cause::End(_) => {}
        }
        records_permitted::holds(it);
        brokers_registered::note_records(it, soft);
        logs_compared::note(it, soft);
    }
}

/// Returns false if the request needs further steps.
fn check_request(
    it: &mut Decision<'_>,
    soft: &mut Soft,
    (version, request): (i16, &Request),
    outcome: Outcome<'_>,
) -> bool {
    match request {
        Request::BrokerRegistration(request) => {
            let id = request.broker_id.0;
            if model::broker(it.before, id)
                .is_none_or(|it| it.incarnation != request.incarnation_id)
            {
                soft.heard.remove(&id);
                soft.first_sessions.remove(&id);
            }
            return brokers_registered::registration(it, soft, (version, request), outcome);
        }
        Request::UnregisterBroker(request) => {
            return brokers_registered::removal(it, request.broker_id.0, outcome);
        }
        Request::ElectLeaders(request) => return elections_requested::holds(it, request, outcome),
        _ => invariant!(outcome.is_some(), "no reply after the commit: {request:?}"),
    }
    let reply = outcome.and_then(|it| it.as_ref().ok());
    let sender = match request {
        Request::BrokerHeartbeat(it) => Some((it.broker_id.0, it.broker_epoch)),
        Request::AlterPartition(it) => Some((it.broker_id.0, it.broker_epoch)),
        Request::AllocateProducerIds(it) => Some((it.broker_id.0, it.broker_epoch)),
        Request::AssignReplicasToDirs(it) => Some((it.broker_id.0, it.broker_epoch)),
        _ => None,
    };
    if let Some(sender) = sender {
        brokers_registered::sender(it, sender, request, outcome);
    }
    match (request, reply) {
        (Request::BrokerHeartbeat(request), Some(Reply::BrokerHeartbeat(reply))) => {
            heartbeats_answered::holds(it, soft, request, reply);
        }
        (Request::AlterPartition(request), Some(Reply::AlterPartition(reply))) => {
            let expected = isrs_altered::holds(it, soft, &Slice::whole(version, request));
            isrs_altered::is_answered(&expected, reply);
        }
        (Request::AssignReplicasToDirs(request), Some(Reply::AssignReplicasToDirs(reply))) => {
            soft.moved.insert(request.broker_id.0);
            directories_assigned::holds(it, soft, request, Some(reply));
        }
        (Request::AssignReplicasToDirs(request), None)
            if code_of(outcome) == ErrorCode::LeaderNotAvailable.code() =>
        {
            soft.moved.insert(request.broker_id.0);
            directories_assigned::holds(it, soft, request, None);
        }
        (
            Request::AlterPartitionReassignments(request),
            Some(Reply::AlterPartitionReassignments(reply)),
        ) => replicas_reassigned::holds(it, request, reply),
        (Request::CreateTopics(request), Some(Reply::CreateTopics(reply))) => {
            replicas_placed::topics(it, soft, request, reply);
        }
        (Request::CreatePartitions(request), Some(Reply::CreatePartitions(reply))) => {
            replicas_placed::partitions(it, soft, request, reply);
        }
        (_, Some(reply)) => {
            configs_altered::holds(it, request, reply);
            security_altered::holds(it, request, reply);
        }
        (_, None) => {}
    }
    true
}
