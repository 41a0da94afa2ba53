//! The state of all safeguards, and what each event means to them.

use std::collections::BTreeMap;

use super::crash_detection::ports::PortProber;
use super::crash_detection::{CrashSignal, Crashes};
use super::demotion::Demotion;
use super::draft::DecisionDraft;
use super::log_comparison::comparator::Comparator;
use super::log_comparison::{ComparisonCounts, Comparisons};
use super::replaced_disks::{DirectoryRefusal, NewDisks, ReplacedDiskRule};
use super::second_process::SecondProcesses;
use super::shutdown_guard::ShutdownGuard;
use super::sick_brokers::{IsrDecision, SickBrokerSafeguard, UnfenceDecision};
use super::wait_for_sync::Readiness;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::unfinished::{Results, WorkQueue};
use crate::controller::{Request, Settings, View};
use crate::image::{Broker, FoundPartition, Image};
use crate::records::VersionedRecord;
use crate::records::rpc::BrokerHeartbeatRequest;
use crate::types::log_end::{LogAnswer, LogQuery};
use crate::types::{Instant, NodeId, Uuid};

pub struct Safeguards {
    pub(super) crashes: Crashes,
    pub(super) guard: ShutdownGuard,
    pub(super) new_disks: NewDisks,
    pub(super) second_processes: SecondProcesses,
    pub(super) comparisons: Comparisons,
    pub(super) sickness: SickBrokerSafeguard,
    /// See [`Self::note_principal`].
    pub(super) ordinary_users: BTreeMap<NodeId, String>,
    demotion: Demotion,
    readiness: Readiness,
}

/// The state of a broker after its heartbeat.
#[derive(Clone, Copy)]
pub(in crate::controller) struct HeartbeatOutcome {
    pub is_fenced: bool,
    /// It is fenced, but wants to run.
    pub is_starting: bool,
    /// This heartbeat has unfenced it.
    pub has_returned: bool,
}

/// What a periodic step has done.
#[derive(Clone, Copy, Default)]
pub(in crate::controller) struct Turn {
    /// No other task may run in this step.
    pub is_used: bool,
    /// A broker may have its leaders back.
    pub needs_preferred_round: bool,
}

/// For the node.
impl Safeguards {
    /// Continues with what this node knew as a standby controller. `seen` have fetched since its
    /// election.
    pub fn take_over(&mut self, ports: PortProber, seen: &[NodeId], now: Instant) {
        self.crashes.take_over(ports, now);
        seen.iter().for_each(|id| self.crashes.fetched(*id));
    }

    /// Has the probes to send, and outlasts the leadership.
    pub const fn ports(&mut self) -> &mut PortProber {
        &mut self.crashes.ports
    }

    /// A node has fetched the metadata log.
    pub fn fetched(&mut self, id: NodeId, now: Instant) {
        self.crashes.fetched(id);
        self.comparisons.fetched(id, now);
    }

    /// The queries of elections. The shell passes each answer to [`Self::answer`].
    pub fn take_queries(&mut self) -> Vec<LogQuery> {
        self.comparisons.take_queries()
    }

    /// The same for the queries that find sick brokers.
    pub fn take_samples(&mut self) -> Vec<LogQuery> {
        self.sickness.take_queries()
    }

    pub fn answer(&mut self, view: &View<'_>, answer: &LogAnswer) {
        self.comparisons.answered(view, answer);
        self.sickness.on_answer(view, answer);
    }

    /// Adds the compared elections since the last call.
    pub fn add_tally_to(&mut self, total: &mut ComparisonCounts) {
        self.comparisons.add_tally_to(total);
    }
}

/// For the rules of requests.
impl Safeguards {
    pub(in crate::controller) fn new(settings: &Settings, image: &Image, now: Instant) -> Self {
        Self {
            crashes: Crashes::default(),
            guard: ShutdownGuard::default(),
            new_disks: NewDisks::default(),
            second_processes: SecondProcesses::default(),
            comparisons: Comparisons::new(settings, image, now),
            sickness: SickBrokerSafeguard::new(settings, image),
            ordinary_users: BTreeMap::new(),
            demotion: Demotion::default(),
            readiness: Readiness::default(),
        }
    }

    /// From now on, no election waits.
    pub(in crate::controller) const fn never_compare(&mut self) {
        self.comparisons.turn_off();
    }

    pub(in crate::controller) fn draft<'a>(&self, view: &View<'a>) -> DecisionDraft<'a> {
        DecisionDraft {
            gate: self.comparisons.gate(view),
            ..DecisionDraft::default()
        }
    }

    /// The deferred elections begin to wait. The caller must write the returned records.
    pub(in crate::controller) fn finish(
        &mut self,
        view: &View<'_>,
        draft: DecisionDraft<'_>,
    ) -> Vec<VersionedRecord> {
        if !draft.deferred.is_empty() {
            let comparator = Comparator::new(view, &self.new_disks);
            for deferred in draft.deferred {
                self.comparisons.add(&comparator, deferred);
            }
        }
        draft.records
    }

    /// Before the decision on any request.
    pub(in crate::controller) fn request(&mut self, view: &View<'_>, request: &Request) {
        match request {
            Request::AlterConfigs(_) | Request::IncrementalAlterConfigs(_) => {
                self.demotion.due = view.now.instant;
            }
            Request::CreateAcls(_)
            | Request::DeleteAcls(_)
            | Request::AlterUserScramCredentials(_) => {
                self.comparisons.access.test_again();
            }
            _ => {}
        }
    }

    /// Before the decision. Returns false if a fenced broker must stay so.
    pub(in crate::controller) fn heartbeat(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        request: &BrokerHeartbeatRequest,
    ) -> bool {
        if broker.is_active() {
            self.comparisons.on_heartbeat(view, broker);
        }
        self.second_processes
            .on_heartbeat(view, broker, &request.offline_log_dirs);
        if !request.want_shut_down {
            self.guard.forget(broker.id);
        }
        let (access, offset) = (&self.comparisons.access, request.current_metadata_offset);
        self.sickness.decide_unfencing(view, access, broker, offset) == UnfenceDecision::Allow
    }

    /// Whether an active broker that wants to shut down must wait.
    pub(in crate::controller) fn holds_shutdown(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        broker: &Broker,
    ) -> bool {
        self.guard.must_wait(
            view,
            sessions,
            self.sickness.diagnoses_if_enabled(view),
            broker,
        )
    }

    pub(in crate::controller) fn heartbeat_decided(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        after: HeartbeatOutcome,
    ) {
        self.crashes.on_heartbeat(view, broker, after.is_fenced);
        self.comparisons
            .set_starting(view, broker.id, after.is_starting);
        if after.has_returned {
            let access = &mut self.comparisons.access;
            access.unfenced(broker.id, view.now.instant);
            self.readiness.watch(view, broker.id);
        }
    }

    /// The controller is overloaded, and has only renewed the session.
    pub(in crate::controller) fn heartbeat_rejected(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        failed: &[Uuid],
    ) {
        self.second_processes.on_heartbeat(view, broker, failed);
        self.crashes.on_heartbeat(view, broker, broker.fenced);
    }

    /// The broker to fence, if the sign proves its crash. `due` is the time of the next periodic
    /// task.
    pub(in crate::controller) fn sign<'a>(
        &mut self,
        view: &View<'a>,
        sessions: &Sessions,
        sign: CrashSignal,
        due: Instant,
    ) -> Option<&'a Broker> {
        self.crashes.judge(view, sessions, sign, due)
    }

    /// A new process waits for the end of the old one's session.
    pub(in crate::controller) fn registration_waits(&mut self, view: &View<'_>, id: NodeId) {
        self.comparisons.set_starting(view, id, true);
    }

    /// A process that advertises `address` wants the id of a broker that has a session.
    pub(in crate::controller) fn id_claimed(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        address: Option<String>,
    ) {
        self.second_processes.on_refusal(view, broker, address);
    }

    /// A step of the registration of a new process. Returns the records that must come first.
    pub(in crate::controller) fn registration(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        id: NodeId,
        is_clean: bool,
        directories: &[Uuid],
    ) -> Vec<VersionedRecord> {
        self.comparisons.registered(view, id, is_clean);
        let Some(old) = view.image.broker(id) else {
            return Vec::new();
        };
        let hold = ReplacedDiskRule::new(view, sessions);
        Vec::from_iter(
            hold.pin_replicas(old, directories)
                .take(view.settings.slice),
        )
    }

    pub(in crate::controller) fn registration_decided(&mut self) {
        self.new_disks.check_now();
    }

    /// A leader wants this ISR. Returns false if the request must be refused for now.
    pub(in crate::controller) fn isr_request(
        &mut self,
        view: &View<'_>,
        found: FoundPartition<'_>,
        isr: &[i32],
        min_isr: usize,
    ) -> bool {
        self.sickness.decide_isr_change(view, found, isr, min_isr) == IsrDecision::Allow
    }

    pub(in crate::controller) fn isrs_decided(
        &mut self,
        view: &View<'_>,
        records: &[VersionedRecord],
    ) {
        self.sickness.on_records_decided(view, records);
    }

    /// Whether another process than the running broker reports this directory.
    pub(in crate::controller) fn is_foreign(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
        broker: &Broker,
        directory: Uuid,
    ) -> bool {
        self.second_processes
            .refuses(view, sessions, broker, directory)
    }

    /// A broker reports the directory of a replica. Returns why the report must be refused.
    pub(in crate::controller) fn directory_report(
        &mut self,
        hold: &ReplacedDiskRule<'_>,
        found: FoundPartition<'_>,
        broker: &Broker,
        directory: Uuid,
    ) -> Option<DirectoryRefusal> {
        self.new_disks.refusal(hold, found, broker, directory)
    }

    pub(in crate::controller) fn directories_decided(
        &mut self,
        view: &View<'_>,
        id: NodeId,
        refusals: &[DirectoryRefusal],
    ) {
        if refusals.contains(&DirectoryRefusal::CouldErase) {
            self.new_disks.note_refusal(view, id);
        }
    }

    /// Returns the requested elections whose comparison is over. The others keep waiting.
    pub(in crate::controller) fn requested_elections(
        &mut self,
        view: &View<'_>,
        results: &mut Results,
        has_handover: bool,
    ) -> Vec<VersionedRecord> {
        let (comparator, mut records) = (Comparator::new(view, &self.new_disks), self.draft(view));
        results.waiting.retain(|key| {
            if records.len() < view.settings.slice && !has_handover {
                self.comparisons
                    .check(&comparator, *key, true, &mut records);
            }
            self.comparisons.is_requested(*key, results.deadline)
        });
        self.finish(view, records)
    }
}

/// For periodic work, in the order of its calls.
impl Safeguards {
    pub(in crate::controller) fn due(&self) -> Instant {
        let all = [
            self.crashes.due(),
            self.new_disks.due(),
            self.comparisons.due(),
            self.sickness.due(),
            self.readiness.due(),
        ];
        all.into_iter().fold(self.demotion.due, Instant::min)
    }

    /// Before each task. `due` is when the task should have run.
    pub(in crate::controller) fn run_timers(&mut self, view: &View<'_>, due: Instant) {
        self.crashes.run_timers(view, due);
        self.demotion.skip_if_idle(view);
    }

    /// The tasks that come before Kafka's periodic elections. During a handover, a broker that is
    /// being fenced still looks active.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        works: &mut WorkQueue,
        has_handover: bool,
        records: &mut DecisionDraft<'_>,
    ) -> Turn {
        let (now, mut turn) = (view.now.instant, Turn::default());
        if self.new_disks.due() <= now {
            self.new_disks.step(view, sessions, records);
            turn.is_used = true;
        } else if self.comparisons.due() <= now && !has_handover {
            let comparator = Comparator::new(view, &self.new_disks);
            self.comparisons
                .step(&comparator, works.has_elections(), records);
            if self.comparisons.due() > now {
                works.wake();
            }
            turn.is_used = true;
        } else if self.sickness.due() <= now && !has_handover {
            let step = self.sickness.step(view, &self.comparisons.access);
            let (moves, has_returned) = (step.records, step.has_released_broker);
            (turn.is_used, turn.needs_preferred_round) = (!moves.is_empty(), has_returned);
            records.extend(moves);
        }
        if !turn.is_used && self.readiness.due() <= now {
            turn.needs_preferred_round |= self.readiness.check(view);
        }
        turn
    }

    pub(in crate::controller) fn preferred_round_begins(&mut self, view: &View<'_>) {
        self.readiness.check(view);
    }

    /// Whether the broker gets no leadership back in this round.
    pub(in crate::controller) fn delays_return(&self, view: &View<'_>, id: i32) -> bool {
        self.readiness.must_wait(view, id)
    }

    /// The task after all others: partitions without a leader come before those with a demoted one.
    pub(in crate::controller) fn last_step(
        &mut self,
        view: &View<'_>,
        records: &mut DecisionDraft<'_>,
    ) -> Turn {
        let is_used = self.demotion.due <= view.now.instant;
        Turn {
            is_used,
            needs_preferred_round: is_used && self.demotion.step(view, records),
        }
    }
}
