//! Runs the controller's logic for requests, for periodic tasks, and for evidence of broker
//! crashes.

pub(super) mod activation;
mod append;
pub(super) mod audit;
mod batching;
mod deferred;
mod forks;
pub(super) mod leading;
pub(super) mod propagation;
mod replies;
pub(super) mod writer;

use self::leading::LeaderStage;
use self::writer::Writer;
use super::core::Node;
use super::interface::{Effect, RequestMeta};
use super::ports::send_probes;
use super::register::RegistrationRoute;
use crate::controller::audit::{ChangeSummary, RequestOrigin, needs_origin};
use crate::controller::brokers::crash_signals;
use crate::controller::brokers::late_brokers::LivenessProbe;
use crate::controller::protections::{CrashSignal, PortProber};
use crate::controller::{
    self, BrokerRollback, Context, Decision, KraftUpgrade, Reply, Request, Settings, SoftState,
    View, sliced_requests,
};
use crate::disk::Completion;
use crate::raft::Input;
use crate::records::VersionedRecord;
use crate::types::log_end::LogAnswer;
use crate::types::{ApiError, BrokerNote, ErrorCode, Instant, NodeId, Now, PortState, Ticket};

/// A new topic with at most this many partitions and configs is routine.
const ROUTINE_PARTITIONS_MAX: i32 = 32;
const ROUTINE_CONFIGS_MAX: usize = 32;
/// The commit of at most this many bytes of records is routine.
const ROUTINE_COMMIT_BYTES_MAX: usize = 4 << 10;

impl Node {
    /// Whether this node handles the request within microseconds: an ordinary heartbeat or metadata
    /// fetch of a broker, or a small new topic.
    pub fn is_routine(&self, request: &super::Request) -> bool {
        // Each request can add a disk write, and submitting a write blocks once the disk's queue is
        // full. So no request counts as fast while the disk has a backlog.
        if self.disk.has_backlog() {
            return false;
        }

        let is_active_broker =
            |id| self.leader_stage.is_active() && self.published().image.is_active(id);
        match request {
            super::Request::Controller {
                request: Request::BrokerHeartbeat(heartbeat),
                ..
            } => {
                let requests_no_change = !heartbeat.want_fence && !heartbeat.want_shut_down;
                requests_no_change
                    && heartbeat.offline_log_dirs.is_empty()
                    && is_active_broker(heartbeat.broker_id.0)
            }
            // Requests that come together share a batch, which only the core's own thread forms.
            super::Request::Controller {
                request: Request::CreateTopics(creation),
                ..
            } => {
                let [topic] = &creation.topics[..] else {
                    return false;
                };
                let partitions = match topic.num_partitions {
                    -1 => self.settings.num_partitions,
                    own => own,
                };
                let is_small = partitions <= ROUTINE_PARTITIONS_MAX
                    && topic.assignments.is_empty()
                    && topic.configs.len() <= ROUTINE_CONFIGS_MAX;
                is_small && self.uncommitted_bytes() == Some(0)
            }
            // The fetch of a voter is not routine, because it can commit many records.
            super::Request::ObserverFetch { request, .. } => {
                let sender = request.fetcher().map(|replica| replica.id);
                let mut voters = self.raft.voters().iter();
                self.leader_stage.is_active() && voters.all(|voter| Some(voter.key.id) != sender)
            }
            _ => false,
        }
    }

    /// Whether this node handles the completion within microseconds: it can only commit a few
    /// records of the active controller.
    pub fn is_routine_completion(&self, completion: &Completion) -> bool {
        let uncommitted_bytes = self.uncommitted_bytes();
        matches!(completion, Completion::Appended(_))
            && !self.disk.has_backlog()
            && uncommitted_bytes.is_some_and(|bytes| bytes <= ROUTINE_COMMIT_BYTES_MAX)
    }

    /// `None` unless this node is the active controller.
    fn uncommitted_bytes(&self) -> Option<usize> {
        match &self.leader_stage {
            LeaderStage::Active { writer, .. } => Some(writer.uncommitted_bytes()),
            _ => None,
        }
    }

    /// The unfinished AlterPartition requests, each with the number of partitions decided so far.
    /// The simulation uses this to check each part of a large request separately. See
    /// [`sliced_requests::WorkQueue::isr_progress`].
    pub fn isr_progress(&self) -> Vec<(Ticket, usize)> {
        match &self.leader_stage {
            LeaderStage::Active { soft, .. } => soft.unfinished_requests.isr_progress().collect(),
            _ => Vec::new(),
        }
    }

    /// Handles a request for the active controller: rejects it, or decides it and schedules its
    /// reply.
    pub(super) fn handle_controller_request(
        &mut self,
        now: Now,
        meta: RequestMeta,
        request: Request,
        effects: &mut Vec<Effect>,
    ) {
        let ticket = meta.ticket;
        if let Err(error) = self.check_admission(now, &meta, &request) {
            return effects.push(Effect::controller_reply(ticket, Err(error)));
        }
        self.propagation.on_request(ticket, &meta.context, &request);

        // A large request has no result yet. `continue_unfinished_request` processes the rest of it
        // and replies.
        if let Some(result) = self.decide(now, meta, request, effects).transpose() {
            self.reply(now, ticket, result, effects);
        }
    }

    /// Registers this controller with the active controller, if the published image lacks its
    /// registration and an attempt is due.
    pub(super) fn register_self(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let image = &self.metadata.published().image;
        let is_running_controller = !self.is_stopping && !self.is_halted && !self.is_observer();
        if !is_running_controller
            || !self
                .registrar
                .needs_registration(image, self.settings.node_id)
        {
            return self.registrar.reset();
        }

        let is_active = self.leader_stage.is_active();
        match self
            .registrar
            .begin_attempt(&self.raft, is_active, now.instant)
        {
            Some(RegistrationRoute::Remote(to)) => {
                let registration = Box::new(self.registrar.registration().clone());
                effects.push(Effect::Register { to, registration });
            }
            Some(RegistrationRoute::Local) => self.register_locally(now, effects),
            None => {}
        }
    }

    /// Registers this controller without a network request, because it is the active controller.
    fn register_locally(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let request = Request::ControllerRegistration(self.registrar.registration().clone());
        let meta = RequestMeta {
            ticket: Ticket::default(),
            arrived_at: now.instant,
            api_version: 0,
            context: Box::new(Context {
                api_name: "ControllerRegistration",
                ..Context::default()
            }),
        };

        let result = self
            .check_admission(now, &meta, &request)
            .and_then(|()| self.decide(now, meta, request, effects));
        if let Err(error) = result {
            self.registrar.on_local_failure(&error, now.instant);
        }
    }

    /// The NOT_CONTROLLER error, with Kafka's messages, for a request to a node that is not the
    /// active controller.
    fn not_controller_error(&self) -> ApiError {
        let leader = self.raft.leader().filter(|&id| id != self.settings.node_id);
        ApiError::new(
            ErrorCode::NotController,
            leader.map_or_else(
                || "No controller appears to be active.".to_owned(),
                |id| format!("The active controller appears to be node {id}."),
            ),
        )
    }

    /// Rejects a request if this node is not the active controller, if the request was queued for
    /// too long, or if too much work is uncommitted.
    fn check_admission(
        &mut self,
        now: Now,
        meta: &RequestMeta,
        request: &Request,
    ) -> Result<(), ApiError> {
        let LeaderStage::Active { writer, soft } = &self.leader_stage else {
            return Err(self.not_controller_error());
        };

        let queued_ms = now.instant.since(meta.arrived_at);
        self.counters.queue_ms.add(queued_ms);

        // A request with a timeout of 0 always times out. But the Java controller rejects some
        // requests before it queues them, and those must get their own error and not the timeout.
        let is_refused_before_queue =
            || controller::is_refused_at_once(&self.view(now, &[]), &meta.context, request);
        let limit_ms = match queue_limit_ms(request, &self.settings) {
            Some(0) if is_refused_before_queue() => None,
            limit_ms => limit_ms,
        };

        let message = if limit_ms.is_some_and(|limit_ms| queued_ms >= limit_ms) {
            tracing::debug!("Rejected a request that was queued for {queued_ms} ms");
            None
        } else if let Some(overload_message) = writer.overload_message() {
            Some(overload_message)
        } else if !soft.unfinished_requests.has_room_for(request) {
            Some("Too many multi-step requests are in progress.".to_owned())
        } else {
            return Ok(());
        };

        self.counters.timed_out_requests += 1;
        self.counters.timed_out_heartbeats +=
            u64::from(matches!(request, Request::BrokerHeartbeat(_)));

        // A rejected heartbeat still renews its session: a slow controller must not fence healthy
        // brokers.
        self.with_soft_state(now, |view, soft| {
            controller::on_rejected_for_overload(view, soft, request);
        });
        Err(ApiError {
            code: ErrorCode::RequestTimedOut,
            message,
        })
    }

    /// Decides a request, appends its records and logs the outcome. Returns `None` for a large
    /// request that continues in later steps.
    fn decide(
        &mut self,
        now: Now,
        meta: RequestMeta,
        request: Request,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<Reply>, ApiError> {
        let begin = self.next_offset();
        let result = self.decide_and_append(now, &meta, request, effects);

        let request_name = meta.context.api_name;
        let principal = &meta.context.principal;
        let end = self.next_offset();
        match &result {
            Ok(reply) => {
                let is_done = reply.is_some();
                tracing::debug!(
                    is_done,
                    "{request_name} of {principal}: records {begin} to {end}"
                );
            }
            Err(error) => tracing::debug!("{request_name} of {principal}: {}", error.code),
        }
        result
    }

    /// Runs the controller's handler for a request, and appends the resulting records. Returns
    /// `None` for a large request that continues in later steps.
    fn decide_and_append(
        &mut self,
        now: Now,
        meta: &RequestMeta,
        request: Request,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<Reply>, ApiError> {
        // The handler consumes the request and changes the soft state. So first save what is needed
        // to roll that state back, and the request's origin for the audit log.
        let rollback = self.with_soft_state(now, |_, soft| soft.rollback_for_request(&request));
        let is_audited = needs_origin(&request, self.metadata.working().image(), &self.settings);
        let origin = is_audited.then(|| RequestOrigin::new(&meta.context, request.name()));

        let Decision {
            records,
            reply,
            atomic,
            kraft_version,
            unfinished,
        } = self.with_soft_state(now, |view, soft| {
            controller::decide(view, soft, meta.api_version, &meta.context, request)
        })?;

        // kraft.version is stored by raft, not in the image. So the handler only asks for the
        // upgrade, and it is carried out here.
        if let Some(KraftUpgrade {
            level,
            validate_only,
        }) = kraft_version
        {
            if let Err(reason) = self.raft.check_kraft_version(level) {
                return Ok(Some(controller::features::rejection_reply(&reason)));
            }
            if !validate_only {
                self.upgrade_kraft_version(now, level, origin.as_ref(), effects);
            }
        }

        if !records.is_empty() {
            self.propagation.on_records(meta.ticket);
        }
        let append_result = self.append(now, records, atomic, origin.as_ref(), effects);
        self.restore_on_error(append_result, rollback)?;

        // `continue_unfinished_request` runs the remaining steps of a large request, between other
        // events.
        let Some(work) = unfinished else {
            return Ok(Some(reply));
        };
        self.with_soft_state(now, |_, soft| {
            soft.unfinished_requests.add(meta.ticket, work)
        });
        if let Some(origin) = origin {
            self.audit
                .unfinished_request_origins
                .insert(meta.ticket, origin);
        }
        Ok(None)
    }

    /// Lets raft upgrade kraft.version, which it stores in a control batch, and adds the upgrade to
    /// the audit log.
    fn upgrade_kraft_version(
        &mut self,
        now: Now,
        level: u16,
        origin: Option<&RequestOrigin>,
        effects: &mut Vec<Effect>,
    ) {
        let offset = self.next_offset();
        let old_version = self.raft.kraft_version();
        self.drive_raft(now, Input::UpgradeKraftVersion(level), effects);
        let new_version = self.raft.kraft_version();

        if let Some(origin) = origin
            && new_version != old_version
            && self.raft.is_leader()
        {
            let mut changes = ChangeSummary::default();
            changes.add(format_args!(
                "feature kraft.version {old_version} -> {new_version}"
            ));
            self.audit.add(offset, origin, changes);
        }
    }

    /// Returns `result`, the outcome of an append. If the append has failed, first undoes the
    /// changes that the request has made to the brokers' soft state.
    fn restore_on_error(
        &mut self,
        result: Result<(), ApiError>,
        rollback: Option<BrokerRollback>,
    ) -> Result<(), ApiError> {
        if result.is_err()
            && let (Some(rollback), LeaderStage::Active { soft, .. }) =
                (rollback, &mut self.leader_stage)
        {
            soft.restore(rollback);
        }
        result
    }

    /// Calls `action` with the controller's read-only input and its unreplicated state
    /// (`SoftState`). Panics unless this node is the active controller.
    fn with_soft_state<T>(
        &mut self,
        now: Now,
        action: impl FnOnce(&View<'_>, &mut SoftState) -> T,
    ) -> T {
        let metadata = &self.metadata;
        let voters = self.raft.voter_ids();
        let view = metadata.view(&self.settings, &self.raft, self.next_offset(), now, &voters);
        let LeaderStage::Active { soft, .. } = &mut self.leader_stage else {
            unreachable!("rules run only on the active controller");
        };
        action(&view, soft)
    }

    /// The read-only input of the controller's logic, for a caller that does not change the
    /// `SoftState`.
    fn view<'a>(&'a self, now: Now, voters: &'a [NodeId]) -> View<'a> {
        self.metadata
            .view(&self.settings, &self.raft, self.next_offset(), now, voters)
    }

    /// The protections' notes about individual brokers, for status reports. Empty unless this node
    /// is the active controller.
    pub(super) fn broker_notes(&self, now: Now) -> Vec<BrokerNote> {
        match &self.leader_stage {
            LeaderStage::Active { soft, .. } => {
                soft.protections.notes(&self.view(now, &[]), &soft.brokers)
            }
            _ => Vec::new(),
        }
    }

    /// Whether periodic work may run. While too many records are uncommitted, it waits for the next
    /// commit.
    pub(super) fn can_run_periodic(&self) -> bool {
        !self.is_stopping
            && !self.is_halted
            && !self.leader_stage.writer().is_some_and(Writer::is_busy)
    }

    /// When the next periodic task is due. While partition leaderships are moved between brokers,
    /// the tasks can be paused, so that they do not delay the commit of the new partition leaders.
    pub(super) fn periodic_due_at(&self, soft: &SoftState) -> Instant {
        let paused_until = soft.handovers.paused_until(self.metadata.high_watermark());
        controller::periodic::next_due(soft).max(paused_until)
    }

    /// Runs one due periodic task. Only one runs per call, so that other events are handled between
    /// two tasks.
    pub(super) fn run_periodic_task(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let LeaderStage::Active { soft, .. } = &self.leader_stage else {
            return;
        };
        if !self.can_run_periodic() || self.periodic_due_at(soft) > now.instant {
            return;
        }

        // Unfinished large requests alternate with periodic tasks, so that neither starves the
        // other.
        if self.with_soft_state(now, |_, soft| soft.unfinished_requests.take_turn()) {
            return self.continue_unfinished_request(now, effects);
        }

        let records = self.with_soft_state(now, controller::periodic::run);
        self.send_requested_probes(now, effects);
        self.append_task_records(now, records, effects);
    }

    /// Passes evidence for or against a broker's crash to crash detection, and writes the records
    /// that fence a crashed broker.
    pub(super) fn handle_crash_signal(
        &mut self,
        now: Now,
        signal: CrashSignal,
        effects: &mut Vec<Effect>,
    ) {
        // A standby controller only records which broker listeners it can reach.
        if !self.leader_stage.is_active() {
            if let CrashSignal::Probed(probe, state) = signal {
                self.with_standby_prober(now, |prober, view| {
                    prober.on_baseline_result(view, probe, state)
                });
            }
            return;
        }

        // While this controller is stopping or has too many uncommitted records, it discards the
        // evidence. A crashed broker is then fenced only when its session expires.
        let signal = match signal {
            _ if self.can_run_periodic() => signal,
            CrashSignal::Probed(probe, _) => CrashSignal::Probed(probe, PortState::Unknown),
            CrashSignal::Disconnected(_) => return,
        };

        let records =
            self.with_soft_state(now, |view, soft| crash_signals::observe(view, soft, signal));
        self.counters.crashed_brokers += u64::from(!records.is_empty());
        self.send_requested_probes(now, effects);
        self.append_task_records(now, records, effects);
    }

    /// Passes a broker's response about the log ends of its replicas to the protections.
    pub(super) fn handle_log_ends(&mut self, now: Now, answer: &LogAnswer) {
        if self.leader_stage.is_active() {
            self.with_soft_state(now, |view, soft| soft.protections.on_answer(view, answer));
        }
    }

    pub(super) fn handle_new_broker_credentials(&mut self) {
        if let LeaderStage::Active { soft, .. } = &mut self.leader_stage {
            soft.protections.on_new_credentials();
        }
    }

    /// Records that a broker that may be looking for this controller is alive.
    pub(super) fn handle_broker_answer(&mut self, now: Now, probe: &LivenessProbe) {
        if let LeaderStage::Active { soft, .. } = &mut self.leader_stage {
            soft.brokers.late_brokers.on_answer(probe, now.instant);
        }
    }

    /// Sends the probes of broker listeners that the active controller has queued.
    fn send_requested_probes(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.with_soft_state(now, |_, soft| {
            send_probes(soft.protections.port_prober(), effects);

            let liveness_probes = soft.brokers.late_brokers.outgoing_probes.drain(..);
            effects.extend(liveness_probes.map(|probe| Effect::ProbeLiveness(Box::new(probe))));
        });
    }

    /// Whether this node is a standby controller with current metadata. Only such a standby probes
    /// brokers, because old metadata can name addresses that no longer belong to a broker.
    pub(super) fn is_caught_up_standby(&self) -> bool {
        let is_active = self.leader_stage.is_active();
        self.metadata.published().is_current && !is_active && !self.is_observer()
    }

    /// On a standby controller, sends the probes of broker listeners that are due.
    pub(super) fn probe_as_standby(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.standby_prober.has_standby_work(now.instant) && self.is_caught_up_standby() {
            self.with_standby_prober(now, PortProber::run_as_standby);
            send_probes(&mut self.standby_prober, effects);
        }
    }

    /// Calls `action` with the prober of broker listeners that this node uses as a standby, and
    /// with the controller's read-only input.
    fn with_standby_prober(&mut self, now: Now, action: impl FnOnce(&mut PortProber, &View<'_>)) {
        let next_offset = self.next_offset();
        let view = self
            .metadata
            .view(&self.settings, &self.raft, next_offset, now, &[]);
        action(&mut self.standby_prober, &view);
    }

    /// Appends the records of a periodic task. If that fails, this node resigns: the task has
    /// already changed the unreplicated `SoftState`, and the next leader starts with a fresh one.
    ///
    /// All voters run the same logic. So if this node's last leadership ended for the same reason,
    /// the next leader would fail too, and the cluster would be without a controller for a long
    /// time. In that case this node skips the task and stays active.
    pub(super) fn append_task_records(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        effects: &mut Vec<Effect>,
    ) {
        let Err(error) = self.append(now, records, false, None, effects) else {
            return;
        };
        if self.is_halted || error.code == ErrorCode::NotController {
            return;
        }

        let text = error_text(error);
        if let Some(count) = &mut self.skipped_periodic_task_count {
            *count += 1;
            let count = *count;
            // The failure can repeat for as long as this node leads, so log only the 1st, 2nd, 4th,
            // 8th failure and so on.
            if count.is_power_of_two() {
                tracing::error!(
                    count,
                    "Skipped a periodic task whose records are invalid; report this as a bug of \
                     kraftd: {text}"
                );
            }
            return self.with_soft_state(now, controller::periodic::on_write_failed);
        }

        tracing::error!(
            "Resigning because the records of a periodic task cannot be written: {text}"
        );
        self.resign(now, effects);
        // This must follow the resignation, because the loss of leadership resets the count.
        self.skipped_periodic_task_count = Some(0);
    }

    /// Ends the leadership of this node, if it leads, without naming a successor.
    pub fn resign(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.drive_raft(now, Input::Resign, effects);
    }

    /// Processes the next part of a large request that is split into steps, and replies if the
    /// request has ended.
    fn continue_unfinished_request(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(step) = self.with_soft_state(now, sliced_requests::step) else {
            return;
        };

        if !step.records.is_empty() {
            self.propagation.on_records(step.ticket);
        }
        let origin = self.audit.unfinished_request_origins.remove(&step.ticket);
        let append_result = self.append(now, step.records, false, origin.as_ref(), effects);
        let result = self.restore_on_error(append_result, step.rollback);

        // The audit log needs the origin again if another step follows.
        if let Some(origin) = origin
            && step.answer.is_none()
            && result.is_ok()
        {
            self.audit
                .unfinished_request_origins
                .insert(step.ticket, origin);
        }
        self.reply_if_request_ended(now, step.ticket, step.answer, result, effects);
    }

    /// Replies to a large request that is processed in steps, if it has ended. It ends with its
    /// last step, which supplies `reply`, or with a step whose records could not be appended.
    pub(super) fn reply_if_request_ended(
        &mut self,
        now: Now,
        ticket: Ticket,
        reply: Option<Result<Reply, ApiError>>,
        append_result: Result<(), ApiError>,
        effects: &mut Vec<Effect>,
    ) {
        let result = match (reply, append_result) {
            (Some(reply), append_result) => append_result.and(reply),
            (None, Ok(())) => return,
            (None, Err(error)) => {
                // If the leadership was lost, `lose_leadership` has already failed the request.
                let LeaderStage::Active { soft, .. } = &mut self.leader_stage else {
                    return;
                };
                soft.unfinished_requests.forget(ticket);
                Err(error)
            }
        };

        let code = result.as_ref().err().map(|error| error.code);
        tracing::debug!(?code, "The last step of a request ends");
        self.reply(now, ticket, result, effects);
    }
}

fn error_text(error: ApiError) -> String {
    error.message.unwrap_or_else(|| error.code.to_string())
}

/// The time in the queue after which a request times out. A request that has waited exactly this
/// long times out too, so a limit of 0 always fails. `None` if the request has no timeout, or is an
/// empty election or reassignment.
fn queue_limit_ms(request: &Request, settings: &Settings) -> Option<u64> {
    let timeout_ms = match request {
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
    use kafka_protocol::messages::BrokerHeartbeatRequest;

    use super::*;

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
