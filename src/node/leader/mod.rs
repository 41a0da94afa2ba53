//! The active controller: requests, periodic work, and the loss of leadership.

mod activation;
pub(super) mod append;
pub(super) mod audit;
pub(super) mod batching;
pub(super) mod deferred;
pub(super) mod forks;

use self::batching::OpenBatch;
use self::forks::Forks;
use super::core::Node;
use super::interface::{Answer, Effect};
use super::state::{Leading, RequestMeta};
use crate::controller::audit::{Origin, Summary, is_logged};
use crate::controller::brokers::crashes::Sign;
use crate::controller::brokers::signs;
use crate::controller::{
    self, BrokerRollback, Decision, KraftUpgrade, Reply, Request, Settings, SoftState, View, works,
};
use crate::raft::Input;
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, NodeId, Now, PortState, Ticket};

impl Node {
    pub(super) fn lose_leadership(&mut self, effects: &mut Vec<Effect>) {
        let open = self.open_batch.as_ref();
        self.audit.abandon(open.map(OpenBatch::first));
        let mut waiting = self.deferred.drain();
        if let Leading::Active { soft, .. } = &mut self.leading {
            waiting.extend(soft.works.drain());
            self.ports = std::mem::take(&mut soft.crashes.ports);
        }
        if self.leading.writing_epoch().is_some() {
            self.open_batch = None;
            self.forks.clear();
            self.elected.clear();
            self.working = self.committed.clone();
            self.skipped_work = None;
        }
        self.leading = Leading::No;
        self.cancel_fetches(effects);
        for ticket in waiting {
            let answer = Answer::Controller(Err(self.not_controller()));
            effects.push(Effect::Reply { ticket, answer });
        }
        self.publish_again(effects);
    }

    pub(super) fn controller_request(
        &mut self,
        now: Now,
        meta: RequestMeta,
        request: Request,
        effects: &mut Vec<Effect>,
    ) {
        let ticket = meta.ticket;
        if let Err(error) = self.check_load(now, &meta, &request) {
            let answer = Answer::Controller(Err(error));
            return effects.push(Effect::Reply { ticket, answer });
        }
        // Without a result, the request continues in further steps.
        if let Some(result) = self.decide(now, meta, request, effects).transpose() {
            self.reply(ticket, result, effects);
        }
    }

    /// A decision, even an error, depends on the uncommitted records: its reply waits for them.
    fn reply(
        &mut self,
        ticket: Ticket,
        result: Result<Reply, ApiError>,
        effects: &mut Vec<Effect>,
    ) {
        let is_deposed = matches!(&result, Err(error) if error.code == ErrorCode::NotController);
        match self.uncommitted_end() {
            Some(end) if !is_deposed => self.deferred.push(end, ticket, result),
            _ => {
                let answer = Answer::Controller(result);
                effects.push(Effect::Reply { ticket, answer });
            }
        }
    }

    /// Rejects a request that waited too long, or while too much work is uncommitted.
    pub(super) fn check_load(
        &mut self,
        now: Now,
        meta: &RequestMeta,
        request: &Request,
    ) -> Result<(), ApiError> {
        if !matches!(self.leading, Leading::Active { .. }) {
            return Err(self.not_controller());
        }
        let waited = now.instant.since(meta.arrived);
        self.counters.queue_ms.add(waited);
        let limit = queue_limit_ms(request, &self.settings);
        let message = if limit.is_some_and(|limit| waited >= limit) {
            tracing::debug!("Rejected a request that waited for {waited} ms");
            None
        } else if self.forks.is_full() {
            Some(format!(
                "More than {} batches or {} bytes wait for the disk.",
                Forks::COUNT_MAX,
                Forks::BYTES_MAX
            ))
        } else if self.deferred.is_full() {
            Some("Too many replies wait for the disk.".to_owned())
        } else if !self.with_soft(now, |_, soft| soft.works.has_slot(request)) {
            Some("Too many requests that need several steps are in progress.".to_owned())
        } else {
            return Ok(());
        };
        self.counters.timed_out_requests += 1;
        self.counters.timed_out_heartbeats +=
            u64::from(matches!(request, Request::BrokerHeartbeat(_)));
        self.with_soft(now, |view, soft| {
            controller::note_undecided(view, soft, request);
        });
        Err(ApiError {
            code: ErrorCode::RequestTimedOut,
            message,
        })
    }

    /// Decides a request and appends the records. Returns no reply if the request needs more steps.
    pub(super) fn decide(
        &mut self,
        now: Now,
        meta: RequestMeta,
        request: Request,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<Reply>, ApiError> {
        let begin = self.next_offset();
        let result = self.decide_and_append(now, &meta, request, effects);
        let (name, principal) = (meta.context.request, &meta.context.principal);
        let end = self.next_offset();
        match &result {
            Ok(reply) => {
                let is_done = reply.is_some();
                tracing::debug!(is_done, "{name} of {principal}: records {begin} to {end}");
            }
            Err(error) => tracing::debug!("{name} of {principal}: {}", error.code),
        }
        result
    }

    fn decide_and_append(
        &mut self,
        now: Now,
        meta: &RequestMeta,
        request: Request,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<Reply>, ApiError> {
        let before = self.with_soft(now, |_, soft| soft.before(&request));
        let is_audited =
            request.is_administrative() && (self.settings.has_audit_records || is_logged());
        let origin = is_audited.then(|| Origin::new(&meta.context, request.name()));
        let Decision {
            records,
            reply,
            atomic,
            kraft_version,
            unfinished,
        } = self.with_soft(now, |view, soft| {
            controller::decide(view, soft, meta.version, &meta.context, request)
        })?;
        if let Some(KraftUpgrade {
            level,
            validate_only,
        }) = kraft_version
        {
            if let Err(reason) = self.raft.check_kraft_version(level) {
                return Ok(Some(controller::features::refused(&reason)));
            }
            if !validate_only {
                self.upgrade_kraft_version(now, level, origin.as_ref(), effects);
            }
        }
        let appended = self.append(now, records, atomic, origin.as_ref(), effects);
        self.restore_on_error(appended, before)?;
        let Some(work) = unfinished else {
            return Ok(Some(reply));
        };
        self.with_soft(now, |_, soft| soft.works.add(meta.ticket, work));
        if let Some(origin) = origin {
            self.audit.unfinished.insert(meta.ticket, origin);
        }
        Ok(None)
    }

    /// The quorum stores this feature in a control batch.
    fn upgrade_kraft_version(
        &mut self,
        now: Now,
        level: u16,
        origin: Option<&Origin>,
        effects: &mut Vec<Effect>,
    ) {
        let (offset, old) = (self.next_offset(), self.raft.kraft_version());
        self.drive(now, Input::UpgradeKraftVersion(level), effects);
        let new = self.raft.kraft_version();
        if let Some(origin) = origin.filter(|_| new != old && self.raft.is_leader()) {
            let mut changes = Summary::default();
            changes.add(format_args!("feature kraft.version {old} -> {new}"));
            self.audit.add(offset, origin, changes);
        }
    }

    /// If the records of a decision were not appended, restores the soft state from before it.
    fn restore_on_error(
        &mut self,
        result: Result<(), ApiError>,
        before: Option<BrokerRollback>,
    ) -> Result<(), ApiError> {
        if result.is_err()
            && let (Some(before), Leading::Active { soft, .. }) = (before, &mut self.leading)
        {
            soft.restore(before);
        }
        result
    }

    /// Runs a rule on the working image and the soft state.
    fn with_soft<T>(&mut self, now: Now, rule: impl FnOnce(&View<'_>, &mut SoftState) -> T) -> T {
        let leading = std::mem::replace(&mut self.leading, Leading::No);
        let Leading::Active { epoch, mut soft } = leading else {
            unreachable!("rules run only on the active controller");
        };
        let result = rule(&self.view(now, &self.raft.voter_ids()), &mut soft);
        self.leading = Leading::Active { epoch, soft };
        result
    }

    pub(super) fn view<'a>(&'a self, now: Now, voters: &'a [NodeId]) -> View<'a> {
        View {
            image: self.working.image(),
            committed: &self.published.image,
            settings: &self.settings,
            now,
            next_offset: self.next_offset(),
            kraft_version: self.raft.kraft_version().cast_signed(),
            voters,
        }
    }

    /// Runs one due task: other events come between two tasks.
    pub(super) fn run_periodic(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Leading::Active { soft, .. } = &self.leading else {
            return;
        };
        if !self.can_run_periodic() || controller::periodic::next_due(soft) > now.instant {
            return;
        }
        if self.with_soft(now, |_, soft| soft.works.take_turn()) {
            return self.continue_work(now, effects);
        }
        let records = self.with_soft(now, controller::periodic::run);
        self.knock(now, effects);
        self.write_periodic(now, records, effects);
    }

    /// A controller that cannot do periodic work drops the sign, and lets the session run out.
    pub(super) fn observe_broker(&mut self, now: Now, sign: Sign, effects: &mut Vec<Effect>) {
        if !matches!(self.leading, Leading::Active { .. }) {
            if let Sign::Knocked(knock, state) = sign {
                self.with_ports(now, |ports, view| ports.knocked(view, knock, state));
            }
            return;
        }
        let sign = match sign {
            _ if self.can_run_periodic() => sign,
            Sign::Knocked(knock, _) => Sign::Knocked(knock, PortState::Unknown),
            Sign::Disconnected(_) => return,
        };
        let records = self.with_soft(now, |view, soft| signs::observe(view, soft, sign));
        self.counters.crashed_brokers += u64::from(!records.is_empty());
        self.knock(now, effects);
        self.write_periodic(now, records, effects);
    }

    fn knock(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let knocks = self.with_soft(now, |_, soft| {
            std::mem::take(&mut soft.crashes.ports.knocks)
        });
        effects.extend(knocks.into_iter().map(|it| Effect::Knock(Box::new(it))));
    }

    /// Writes the records of periodic work. If that fails, this node resigns: the soft state has
    /// already changed, and the next leader starts with a new one.
    ///
    /// The rules are the same on all voters. If the last leadership of this node ended for the same
    /// reason, the next leader would fail, too, and the cluster would have no controller for long.
    /// So this node skips the work and continues.
    pub(super) fn write_periodic(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        effects: &mut Vec<Effect>,
    ) {
        let Err(error) = self.append(now, records, false, None, effects) else {
            return;
        };
        if self.halted || error.code == ErrorCode::NotController {
            return;
        }
        let text = text_of(error);
        if let Some(count) = &mut self.skipped_work {
            *count += 1;
            let count = *count;
            // It may repeat for as long as this node leads.
            if count.is_power_of_two() {
                tracing::error!(
                    count,
                    "Skipped a periodic task whose records are invalid; report this as a bug of \
                     kraftd: {text}"
                );
            }
            return self.with_soft(now, controller::periodic::left_undone);
        }
        tracing::error!("Resigning because periodic work cannot be written: {text}");
        self.resign(now, effects);
        // After the resignation, which resets it.
        self.skipped_work = Some(0);
    }

    /// Ends the leadership of this node, if it leads, without naming a successor.
    pub fn resign(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.drive(now, Input::Resign, effects);
    }

    /// Runs the next step of a request that needs several steps.
    fn continue_work(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(step) = self.with_soft(now, works::step) else {
            return;
        };
        let origin = self.audit.unfinished.remove(&step.ticket);
        let appended = self.append(now, step.records, false, origin.as_ref(), effects);
        let result = self.restore_on_error(appended, step.before);
        if let Some(origin) = origin.filter(|_| step.answer.is_none() && result.is_ok()) {
            self.audit.unfinished.insert(step.ticket, origin);
        }
        self.work_continued(step.ticket, step.answer, result, effects);
    }

    /// Replies after the last step, or after a step that cannot be written.
    pub(super) fn work_continued(
        &mut self,
        ticket: Ticket,
        reply: Option<Result<Reply, ApiError>>,
        appended: Result<(), ApiError>,
        effects: &mut Vec<Effect>,
    ) {
        let result = match (reply, appended) {
            (Some(reply), appended) => appended.and(reply),
            (None, Ok(())) => return,
            (None, Err(error)) => {
                // After a loss of leadership, the request has a reply.
                let Leading::Active { soft, .. } = &mut self.leading else {
                    return;
                };
                soft.works.forget(ticket);
                Err(error)
            }
        };
        let code = result.as_ref().err().map(|error| error.code);
        tracing::debug!(?code, "The last step of a request ends");
        self.reply(ticket, result, effects);
    }
}

fn text_of(error: ApiError) -> String {
    error.message.unwrap_or_else(|| error.code.to_string())
}

/// How long a request may wait before it starts (exclusive: 0 always fails). `None` if there is no
/// timeout, or nothing to do.
fn queue_limit_ms(request: &Request, settings: &Settings) -> Option<u64> {
    let timeout_ms = match request {
        Request::CreateTopics(body) if controller::creates_nothing(body) => return None,
        Request::CreateTopics(body) => body.timeout_ms,
        Request::DeleteTopics(body) => body.timeout_ms,
        Request::CreatePartitions(body) => body.timeout_ms,
        Request::ElectLeaders(body) => {
            let partitions = body.topic_partitions.as_ref();
            if partitions.is_some_and(Vec::is_empty) {
                return None;
            }
            body.timeout_ms
        }
        Request::AlterPartitionReassignments(body) if body.topics.is_empty() => return None,
        Request::AlterPartitionReassignments(body) => body.timeout_ms,
        Request::BrokerHeartbeat(_) => return Some(settings.heartbeat_interval_ms / 2),
        _ => return None,
    };
    Some(u64::try_from(timeout_ms).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages as km;

    use super::*;
    use crate::records::rpc::BrokerHeartbeatRequest;

    #[test]
    fn request_with_work_waits_at_most_for_its_timeout() {
        let settings = Settings {
            heartbeat_interval_ms: 3_000,
            ..Settings::default()
        };
        let delete = |ms| km::DeleteTopicsRequest::default().with_timeout_ms(ms);
        let grow = km::CreatePartitionsRequest::default().with_timeout_ms(8);
        let elect = |topics| {
            let request = km::ElectLeadersRequest::default().with_timeout_ms(9);
            Request::ElectLeaders(request.with_topic_partitions(topics))
        };
        let reassign = |topics| {
            let request = km::AlterPartitionReassignmentsRequest::default().with_timeout_ms(10);
            Request::AlterPartitionReassignments(request.with_topics(topics))
        };
        let heartbeat = Request::BrokerHeartbeat(BrokerHeartbeatRequest::default());
        for (request, limit) in [
            (Request::DeleteTopics(delete(7)), Some(7)),
            (Request::DeleteTopics(delete(-1)), Some(0)),
            (Request::CreatePartitions(grow), Some(8)),
            (elect(None), Some(9)),
            (elect(Some(Vec::new())), None),
            (reassign(vec![Default::default()]), Some(10)),
            (reassign(Vec::new()), None),
            (heartbeat, Some(1_500)),
        ] {
            assert_eq!(queue_limit_ms(&request, &settings), limit);
        }
    }
}
