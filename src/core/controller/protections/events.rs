//! Holds the state of all protections, and passes each event to those that use it.
//!
//! A handler that needs only one method of one protection calls it on that field of
//! [`Protections`]. `on_*` methods are notifications. `decide_*` methods update state too, and
//! return a decision that the caller must follow. `is_*` methods change nothing.

use std::collections::BTreeMap;

use kafka_protocol::messages::BrokerHeartbeatRequest;

use super::crash_detection::CrashDetector;
use super::crash_detection::ports::PortProber;
use super::demotion::BrokerDemotion;
use super::draft::DecisionDraft;
use super::log_comparison::comparator::LogComparator;
use super::log_comparison::{ComparisonCounts, ElectionRecordWriter, LogComparisons};
use super::replaced_disks::{PendingDirectoryAssignments, ReplacedDiskRule};
use super::second_process::SecondProcessDetector;
use super::shutdown_guard::{ShutdownDecision, ShutdownGuard};
use super::sick_brokers::{SickBrokerProtection, UnfenceDecision};
use super::wait_for_sync::CatchUpTracker;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::unfinished::{ElectionResults, WorkQueue};
use crate::controller::{Request, Settings, View};
use crate::image::{Broker, Image};
use crate::records::VersionedRecord;
use crate::types::log_end::{LogAnswer, LogQuery};
use crate::types::{Instant, NodeId, Uuid};

/// The in-memory state of all protections on the active controller.
pub struct Protections {
    pub(in crate::controller) crash_detector: CrashDetector,
    pub(super) shutdown_guard: ShutdownGuard,
    pub(in crate::controller) directory_assignments: PendingDirectoryAssignments,
    pub(in crate::controller) second_processes: SecondProcessDetector,
    pub(in crate::controller) comparisons: LogComparisons,
    pub(in crate::controller) sick_brokers: SickBrokerProtection,
    /// The principals of the brokers that are no super users, and that the first ACL on the cluster
    /// could therefore lock out.
    pub(super) non_super_principals: BTreeMap<NodeId, String>,
    demotion: BrokerDemotion,
    pub(in crate::controller) catch_up: CatchUpTracker,
}

/// The state of a broker after the controller has decided on its heartbeat.
#[derive(Clone, Copy)]
pub(in crate::controller) struct HeartbeatOutcome {
    pub is_fenced: bool,
    /// The broker is still fenced, but is starting up and not shutting down.
    pub is_starting: bool,
    /// This heartbeat has unfenced the broker.
    pub is_newly_unfenced: bool,
}

/// What a periodic step of the protections means for the controller's other periodic tasks.
#[derive(Clone, Copy, Default)]
pub(in crate::controller) struct PeriodicStepOutcome {
    /// A protection has done work in this controller step, so no other periodic task may run in it.
    pub has_used_step: bool,
    /// A broker may get its leaders back, so a round of preferred elections should start.
    pub needs_preferred_round: bool,
}

/// The methods that the node calls to exchange probes and queries with the network.
impl Protections {
    /// Hands crash detection the `prober` of broker ports that this node used as a standby
    /// controller. `fetchers` are the nodes that have fetched the metadata log since this node
    /// became the Raft leader.
    pub fn take_over(&mut self, prober: PortProber, fetchers: &[NodeId], now: Instant) {
        self.crash_detector.take_over(prober, now);
        for id in fetchers {
            self.crash_detector.on_metadata_fetch(*id, now);
        }
    }

    /// The prober of the brokers' ports. The node sends its probes, and takes it back when it stops
    /// being the active controller.
    pub const fn port_prober(&mut self) -> &mut PortProber {
        &mut self.crash_detector.prober
    }

    /// Records that node `id` has fetched the metadata log, which shows that its process runs.
    pub fn on_metadata_fetch(&mut self, id: NodeId, now: Instant) {
        self.crash_detector.on_metadata_fetch(id, now);
        self.comparisons.on_metadata_fetch(id, now);
    }

    /// Takes the queries that the log comparison wants sent to brokers. The caller passes each
    /// answer to [`Self::on_answer`].
    pub fn take_comparison_queries(&mut self) -> Vec<LogQuery> {
        self.comparisons.take_queries()
    }

    /// Takes the queries that the detection of sick brokers wants sent to brokers. The caller
    /// passes each answer to [`Self::on_answer`].
    pub fn take_monitor_queries(&mut self) -> Vec<LogQuery> {
        self.sick_brokers.take_queries()
    }

    /// Records a broker's answer to a query about its logs, or the failure of that query.
    pub fn on_answer(&mut self, view: &View<'_>, answer: &LogAnswer) {
        self.comparisons.on_answer(view, answer);
        self.sick_brokers.on_answer(view, answer);
    }

    /// Adds the counts of the log comparisons that have ended since the last call to `total`.
    pub fn drain_comparison_counts_into(&mut self, total: &mut ComparisonCounts) {
        self.comparisons.drain_counts_into(total);
    }
}

/// The methods that the handlers of requests call.
impl Protections {
    pub(in crate::controller) fn new(settings: &Settings, image: &Image, now: Instant) -> Self {
        Self {
            crash_detector: CrashDetector::default(),
            shutdown_guard: ShutdownGuard::default(),
            directory_assignments: PendingDirectoryAssignments::default(),
            second_processes: SecondProcessDetector::default(),
            comparisons: LogComparisons::new(settings, image, now),
            sick_brokers: SickBrokerProtection::new(settings, image),
            non_super_principals: BTreeMap::new(),
            demotion: BrokerDemotion::default(),
            catch_up: CatchUpTracker::default(),
        }
    }

    /// Creates the empty list of records and deferred elections to which a request handler adds its
    /// changes. [`Self::finish`] completes it.
    pub(in crate::controller) fn draft<'a>(&self, view: &View<'a>) -> DecisionDraft<'a> {
        DecisionDraft {
            gate: self.comparisons.gate(view),
            ..DecisionDraft::default()
        }
    }

    /// Starts the log comparisons for the elections that `draft` has deferred, and returns the
    /// draft's records. The caller must write them.
    pub(in crate::controller) fn finish(
        &mut self,
        view: &View<'_>,
        draft: DecisionDraft<'_>,
    ) -> Vec<VersionedRecord> {
        if !draft.deferred.is_empty() {
            let comparator = LogComparator::new(view, &self.directory_assignments);
            for deferred in draft.deferred {
                self.comparisons
                    .start_waiting_for_comparison(&comparator, deferred);
            }
        }
        self.comparisons.on_records_decided(view, &draft.records);
        draft.records
    }

    /// Schedules a check of our new credentials, because brokers may have refused the old ones.
    pub(crate) fn on_new_credentials(&mut self) {
        self.comparisons.access.reset_credentials_check_backoffs();
    }

    /// Called before the controller handles any request. A config change schedules a scan for
    /// demoted leaders. An ACL or SCRAM change schedules a new check of our credentials and ACLs on
    /// the brokers.
    pub(in crate::controller) fn on_request(&mut self, view: &View<'_>, request: &Request) {
        match request {
            Request::AlterConfigs(_) | Request::IncrementalAlterConfigs(_) => {
                self.demotion.due = view.now.instant;
            }
            Request::CreateAcls(_)
            | Request::DeleteAcls(_)
            | Request::AlterUserScramCredentials(_) => {
                self.comparisons.access.reset_credentials_check_backoffs();
            }
            _ => {}
        }
    }

    /// Passes a heartbeat to the protections before Kafka's state machine handles it, and decides
    /// whether the heartbeat may unfence the broker.
    pub(in crate::controller) fn decide_heartbeat(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        request: &BrokerHeartbeatRequest,
    ) -> UnfenceDecision {
        if broker.is_active() {
            self.comparisons.on_active_heartbeat(view, broker);
        }
        self.second_processes
            .on_heartbeat(view, broker, &request.offline_log_dirs);
        if !request.want_shut_down {
            self.shutdown_guard.on_shutdown_not_wanted(broker.id);
        }

        let access = &self.comparisons.access;
        self.sick_brokers
            .decide_unfencing(view, access, broker, request.current_metadata_offset)
    }

    /// Decides whether an active broker may begin the controlled shutdown that it has requested.
    pub(in crate::controller) fn decide_shutdown(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        broker: &Broker,
    ) -> ShutdownDecision {
        let diagnoses = self.sick_brokers.diagnoses_if_enabled(view);
        self.shutdown_guard
            .decide_shutdown(view, sessions, diagnoses, broker)
    }

    /// Records the state in which Kafka's state machine has left `broker` after a heartbeat.
    pub(in crate::controller) fn on_heartbeat_decided(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        outcome: HeartbeatOutcome,
    ) {
        self.crash_detector
            .on_heartbeat(view, broker, outcome.is_fenced);

        if outcome.is_starting {
            self.comparisons.on_broker_starting(view, broker.id);
        } else {
            self.comparisons.on_broker_not_starting(broker.id);
        }

        if outcome.is_newly_unfenced {
            self.comparisons
                .access
                .on_unfenced(broker.id, view.now.instant);
            self.catch_up.on_unfenced(view, broker.id);
        }
    }

    /// Records a heartbeat that the overloaded controller has rejected. It still shows that the
    /// broker runs, and which of its log directories have failed.
    pub(in crate::controller) fn on_heartbeat_rejected(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        failed_directories: &[Uuid],
    ) {
        self.second_processes
            .on_heartbeat(view, broker, failed_directories);
        self.crash_detector
            .on_heartbeat(view, broker, broker.fenced);
    }

    /// Called in each step of the registration of a new broker process. Records how the previous
    /// process shut down, and returns the records that must precede the registration.
    pub(in crate::controller) fn prepare_registration(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        id: NodeId,
        was_clean_shutdown: bool,
        directories: &[Uuid],
    ) -> Vec<VersionedRecord> {
        self.comparisons
            .on_registration(view, id, was_clean_shutdown);

        let Some(previous) = view.image.broker(id) else {
            return Vec::new();
        };
        ReplacedDiskRule::new(view, sessions)
            .pin_replicas_to_old_directory(previous, directories)
            .take(view.settings.changes_per_step)
            .collect()
    }

    /// Continues an ElectLeaders request whose elections wait for log comparisons. Returns the
    /// records of those that can take place now; the others stay in `results.waiting`.
    pub(in crate::controller) fn conclude_requested_elections(
        &mut self,
        view: &View<'_>,
        results: &mut ElectionResults,
        has_handover: bool,
    ) -> Vec<VersionedRecord> {
        let comparator = LogComparator::new(view, &self.directory_assignments);
        let mut draft = self.draft(view);

        results.waiting_partitions.retain(|key| {
            if draft.len() < view.settings.changes_per_step && !has_handover {
                self.comparisons.advance_election(
                    &comparator,
                    *key,
                    ElectionRecordWriter::Caller,
                    &mut draft,
                );
            }
            self.comparisons
                .has_requested_election(*key, results.deadline)
        });
        self.finish(view, draft)
    }
}

/// The methods that the controller's periodic work calls, in the order of those calls.
impl Protections {
    /// The earliest time at which any protection has periodic work.
    pub(in crate::controller) fn due(&self) -> Instant {
        let deadlines = [
            self.crash_detector.due(),
            self.directory_assignments.due(),
            self.comparisons.due(),
            self.sick_brokers.due(),
            self.catch_up.due(),
        ];
        deadlines.into_iter().fold(self.demotion.due, Instant::min)
    }

    /// Runs the timers of crash detection and demotion, which write no records. Called before each
    /// periodic task; `periodic_due` is when that task should have run.
    pub(in crate::controller) fn run_timers(&mut self, view: &View<'_>, periodic_due: Instant) {
        self.crash_detector.run_timers(view, periodic_due);
        self.demotion.cancel_step_if_idle(view);
    }

    /// Runs the first due task of the protections that precede Kafka's periodic elections.
    /// `has_handover` says whether a broker's leaders are being moved over several steps.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        works: &mut WorkQueue,
        has_handover: bool,
        draft: &mut DecisionDraft<'_>,
    ) -> PeriodicStepOutcome {
        let now = view.now.instant;
        let mut outcome = PeriodicStepOutcome::default();
        if has_handover && self.comparisons.due() <= now {
            self.comparisons.on_step_postponed(now);
        }

        // While a broker's leaders are moved over several steps for its fencing, it still looks
        // active. So the log comparison and the failover of sick brokers, which choose leaders,
        // wait until that is done.
        if self.directory_assignments.due() <= now {
            self.directory_assignments.step(view, sessions, draft);
            outcome.has_used_step = true;
        } else if self.comparisons.due() <= now && !has_handover {
            let comparator = LogComparator::new(view, &self.directory_assignments);
            self.comparisons
                .step(&comparator, works.has_waiting_elections(), draft);
            if self.comparisons.due() > now {
                works.requeue_parked();
            }
            outcome.has_used_step = true;
        } else if self.sick_brokers.due() <= now && !has_handover {
            let step = self.sick_brokers.step(view, &self.comparisons.access);
            outcome.has_used_step = !step.records.is_empty();
            outcome.needs_preferred_round = step.has_released_broker;
            draft.extend(step.records);
        }

        if !outcome.has_used_step && self.catch_up.due() <= now {
            outcome.needs_preferred_round |= self.catch_up.update_catching_up_brokers(view);
        }
        outcome
    }

    /// Moves leaders away from demoted brokers, if that is due. This is the last periodic task,
    /// because partitions without a leader are more urgent than those with a demoted one. Returns
    /// whether a demotion has ended, so that a round of preferred elections should start.
    pub(in crate::controller) fn step_demotion(
        &mut self,
        view: &View<'_>,
        draft: &mut DecisionDraft<'_>,
    ) -> bool {
        if self.demotion.due > view.now.instant {
            return false;
        }
        self.demotion.step(view, draft)
    }
}
