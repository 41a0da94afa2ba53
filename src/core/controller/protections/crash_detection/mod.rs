//! Fences a crashed broker at once, instead of waiting for its session to expire.
//!
//! Silence is never evidence of a crash, and neither is one signal alone. The controller opens an
//! *investigation* of a *suspect*, and fences it only if all of these conditions hold:
//!
//! 1. The suspect has closed its heartbeat and fetch connections, or it has sent nothing to a new
//!    active controller. The controller itself has not stalled.
//! 2. A listener of the suspect refuses a connection, and has accepted one earlier in this broker
//!    epoch. Without closed connections, all such listeners must refuse.
//! 3. In each of the suspect's ISRs, no member has missed a heartbeat, and the listener of one
//!    member, the *witness*, accepts a connection now. Otherwise the network may be at fault, or no
//!    successor may be left. At least one witness is always needed, and afterwards the suspect must
//!    still refuse.
//! 4. Crash detection keeps at most a third of the brokers fenced, rounded up.
//! 5. The fencing causes no unclean election.
//! 6. The suspect is not exempt because a later failure could cost messages (`exempt.rs`).
//! 7. Every other unfenced replica of the suspect's partitions has shown life since the first
//!    refusal. Otherwise a host that has died unnoticed would be fenced last (`peers.rs`).
//!
//! In any other case the session expires, as in Kafka. A heartbeat ends an investigation, and
//! undoes a wrong fencing.

pub(super) mod exempt;
mod peers;
pub(super) mod ports;

use std::collections::{BTreeMap, BTreeSet};

use self::exempt::CrashExemptions;
use self::peers::SignsOfLife;
use self::ports::{PortProbe, PortProbeRound, PortProber};
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::protections::ProtectionPolicy;
use crate::image::{Broker, ScanPosition};
use crate::types::{BrokerEpoch, Instant, NodeId, PortState};

/// The backoffs before an inconclusive check for a broker's crash starts again. It is retried
/// because the other ISR members, which must be seen alive, can be late with a heartbeat or their
/// first fetch.
const RETRY_BACKOFFS_MS: [u64; 9] = [2, 8, 30, 120, 120, 120, 250, 500, 1_000];
/// How often the check for a crash is retried while the suspected broker's port does not refuse
/// connections. A dying process can close its port later than its connections.
const OPEN_PORT_RETRIES: usize = 4;
/// How many sets of other brokers a check for a crash probes to rule out a network fault, since
/// some of them may have crashed too.
const WITNESS_BROKER_SETS_MAX: usize = 3;
/// The time that brokers get to contact a new active controller, before it probes their ports for a
/// crash.
const NEW_CONTROLLER_CONTACT_GRACE_MS: u64 = 200;
/// A heartbeat counts as missed if it is overdue by this time.
const HEARTBEAT_TOLERANCE_MS: u64 = 500;

/// An observation from the network layer that can be evidence for or against a broker's crash.
#[derive(Clone, Debug)]
pub enum CrashSignal {
    /// This broker has closed its last heartbeat connection and its last fetch connection.
    Disconnected(NodeId),
    /// A probe of a broker's listener has ended with this result.
    Probed(PortProbe, PortState),
}

/// What an investigation of a suspected crash is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CrashInvestigationStage {
    /// The port probes were inconclusive, and start again at this time.
    BackingOff { until: Instant },
    /// The suspected broker's listeners are being probed for a first refused connection.
    ProbingSuspect,
    /// Other brokers (the *witnesses*) are being probed, to rule out a network fault. `attempt`
    /// counts the sets of such brokers, from 1.
    ProbingWitnesses { attempt: usize },
    /// The other brokers have accepted connections, and the suspected broker is being probed once
    /// more.
    Confirming,
    /// Only the signs of life of some peers are missing. The suspected broker is probed again at
    /// this time, which the last of those signs brings forward.
    AwaitingPeers { until: Instant },
}

/// The results of the port probes so far on whether one broker has crashed.
#[derive(Debug)]
struct CrashInvestigation {
    suspect_epoch: BrokerEpoch,
    stage: CrashInvestigationStage,
    /// The number of the current round of port probes. Results from other rounds are ignored.
    round: u64,
    /// How many port probes of the current round have no result yet.
    pending_probes: usize,
    retries: usize,
    /// The name of the suspected broker's listener that has refused a connection; empty until one
    /// has.
    refusing_listener: String,
    /// For each other broker that was probed, whether it accepted a connection after the suspected
    /// broker had refused one.
    witness_results: BTreeMap<NodeId, bool>,
    /// `None` until the suspected broker has refused a connection. An earlier sign may come from a
    /// host that has died before the crash.
    signs_of_life: Option<SignsOfLife>,
}

impl CrashInvestigation {
    fn has_suspect_refused_connection(&self) -> bool {
        !self.refusing_listener.is_empty()
    }

    fn has_unreachable_witness_broker(&self) -> bool {
        self.witness_results
            .values()
            .any(|has_accepted| !has_accepted)
    }

    /// When the port probes start again, if the last ones were inconclusive.
    const fn retry_at(&self) -> Option<Instant> {
        match self.stage {
            CrashInvestigationStage::BackingOff { until } => Some(until),
            _ => None,
        }
    }

    /// When the wait for the signs of life of the suspected broker's peers ends.
    const fn wait_ends_at(&self) -> Option<Instant> {
        match self.stage {
            CrashInvestigationStage::AwaitingPeers { until } => Some(until),
            _ => None,
        }
    }

    /// Records a heartbeat, a fetch or an accepted connection of broker `id`.
    fn on_sign_of_life(&mut self, id: NodeId, now: Instant) {
        let Some(signs) = &mut self.signs_of_life else {
            return;
        };
        signs.add(id);

        if let CrashInvestigationStage::AwaitingPeers { until } = &mut self.stage
            && !signs.has_missing_peers()
        {
            *until = now.min(*until);
        }
    }
}

/// Why a broker that seems to have crashed is not fenced before its session expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReasonNotToFence {
    ControllerStalled,
    NoWitness,
    PeerMayBeDead(NodeId),
    TooManyCrashes,
    UncleanElection,
    UncleanTopic,
    LoneReplica,
}

impl ReasonNotToFence {
    fn log(self, suspect: NodeId) {
        let reason = match self {
            Self::ControllerStalled => "this controller has stalled",
            Self::NoWitness => "a broker that could take over its partitions shows no sign of life",
            Self::PeerMayBeDead(peer) => {
                &format!("broker {peer} shares a partition with it, and shows no sign of life")
            }
            Self::TooManyCrashes => "too many brokers seem to have crashed",
            Self::UncleanElection => "fencing it would cause an unclean election",
            Self::UncleanTopic => {
                "the broker has a replica of a topic that allows unclean elections"
            }
            Self::LoneReplica => "one replica of a partition would acknowledge acks=all alone",
        };
        tracing::info!(
            "Broker {suspect} seems to have crashed, but is not fenced before its session expires: \
             {reason}"
        );
    }
}

/// A running broker sends a heartbeat within this time.
const fn heartbeat_timeout_ms(view: &View<'_>) -> u64 {
    view.settings.heartbeat_interval_ms + HEARTBEAT_TOLERANCE_MS
}

/// Runs the active controller's investigations of brokers that may have crashed.
#[derive(Debug, Default)]
pub(in crate::controller) struct CrashDetector {
    pub prober: PortProber,
    investigations: BTreeMap<NodeId, CrashInvestigation>,
    /// The brokers that have sent neither a heartbeat nor a fetch since this controller took over.
    unseen_brokers: BTreeSet<NodeId>,
    /// When to probe the ports of the brokers that have not yet contacted this new active
    /// controller.
    investigate_unseen_at: Option<Instant>,
    /// Until this time, closed connections are no evidence of a crash: this controller has stalled,
    /// and brokers close their connections to a stalled controller.
    distrust_disconnects_until: Instant,
    /// When crash detection fenced each broker. An entry lasts until the broker is unfenced, or
    /// until its session would have expired.
    fenced_at: BTreeMap<NodeId, Instant>,
}

impl CrashDetector {
    /// Takes over the `prober` of broker ports that this node used as a standby controller.
    /// Schedules a check for a crash of each broker that does not contact the new active controller
    /// in time.
    pub(super) fn take_over(&mut self, prober: PortProber, now: Instant) {
        self.unseen_brokers = prober.broker_ids().collect();
        self.investigate_unseen_at =
            (!self.unseen_brokers.is_empty()).then(|| now.plus_ms(NEW_CONTROLLER_CONTACT_GRACE_MS));
        self.prober = prober;
    }

    /// The brokers that crash detection has fenced recently, and that have not returned.
    pub(super) fn fenced_brokers(&self) -> impl Iterator<Item = NodeId> {
        self.fenced_at.keys().copied()
    }

    /// Stops suspecting a crash of node `id`, if the only reason was that it had not contacted this
    /// controller yet. The fetch also shows that the node's host is alive.
    pub(super) fn on_metadata_fetch(&mut self, id: NodeId, now: Instant) {
        let was_unseen = self.unseen_brokers.remove(&id);
        if was_unseen {
            self.investigations.remove(&id);
        }
        self.on_sign_of_life(id, now);
    }

    fn on_sign_of_life(&mut self, id: NodeId, now: Instant) {
        for investigation in self.investigations.values_mut() {
            investigation.on_sign_of_life(id, now);
        }
    }

    /// Stops suspecting a crash of `broker`, because it has sent a heartbeat. `is_fenced` is its
    /// state after that heartbeat.
    pub(super) fn on_heartbeat(&mut self, view: &View<'_>, broker: &Broker, is_fenced: bool) {
        self.unseen_brokers.remove(&broker.id);
        self.investigations.remove(&broker.id);
        self.on_sign_of_life(broker.id, view.now.instant);
        if !is_fenced {
            self.fenced_at.remove(&broker.id);
            self.prober.schedule_reachability_probes(view, broker);
        }
    }

    /// When [`Self::run_timers`] must run next.
    pub(in crate::controller) fn due(&self) -> Instant {
        self.investigations
            .values()
            .flat_map(|investigation| [investigation.retry_at(), investigation.wait_ends_at()])
            .flatten()
            .chain(self.investigate_unseen_at)
            .fold(self.prober.due(), Instant::min)
    }

    /// Distrusts closed connections for two heartbeat intervals if this controller has stalled,
    /// that is, if its periodic work is long overdue since `periodic_due`.
    fn detect_controller_stall(&mut self, view: &View<'_>, periodic_due: Instant) {
        let now = view.now.instant;
        let interval_ms = view.settings.heartbeat_interval_ms;
        if now.since(periodic_due) > (interval_ms / 2).max(500) {
            self.distrust_disconnects_until = now.plus_ms(2 * interval_ms);
        }
    }

    /// Queues the port probes, and starts the checks for crashed brokers, that are due. The
    /// controller must call this before it resets its other timers, so that `periodic_due` still
    /// reveals a stall.
    pub(in crate::controller) fn run_timers(&mut self, view: &View<'_>, periodic_due: Instant) {
        let now = view.now.instant;
        self.detect_controller_stall(view, periodic_due);
        self.prober.run_timers(view);

        if self.investigate_unseen_at.is_some_and(|at| at <= now) {
            self.investigate_unseen_at = None;
            for id in self.unseen_brokers.clone() {
                self.start_crash_investigation(view, id, 0);
            }
        }

        let to_retry = Vec::from_iter(self.investigations.extract_if(.., |_, investigation| {
            investigation.retry_at().is_some_and(|at| at <= now)
        }));
        for (id, investigation) in to_retry {
            self.start_crash_investigation(view, id, investigation.retries + 1);
        }

        // After a wait for peers, the last refusal is too old: the port may accept again.
        let to_confirm = Vec::from_iter(self.investigations.extract_if(.., |_, investigation| {
            investigation.wait_ends_at().is_some_and(|at| at <= now)
        }));
        for (id, investigation) in to_confirm {
            if let Some(suspect) = view.image.broker(id) {
                let stage = CrashInvestigationStage::Confirming;
                self.probe_brokers(id, investigation, stage, &[suspect]);
            }
        }
    }

    /// Processes a broker's disconnect or the result of a port probe. Returns the broker to fence,
    /// if its crash is now proven. `periodic_due` is when the controller's next periodic task is
    /// due; a long delay shows a stalled controller.
    pub(in crate::controller) fn decide_fencing<'a>(
        &mut self,
        view: &View<'a>,
        sessions: &Sessions,
        signal: CrashSignal,
        periodic_due: Instant,
    ) -> Option<&'a Broker> {
        self.detect_controller_stall(view, periodic_due);
        match signal {
            CrashSignal::Disconnected(id) => {
                self.start_crash_investigation(view, id, 0);
                None
            }
            CrashSignal::Probed(probe, state) if probe.round.is_none() => {
                self.prober.on_baseline_result(view, probe, state);
                None
            }
            CrashSignal::Probed(probe, state) => {
                self.decide_fencing_after_probe(view, sessions, probe, state)
            }
        }
    }

    /// Starts to probe the ports of broker `id` for a crash, unless it is fenced or being probed
    /// already.
    fn start_crash_investigation(&mut self, view: &View<'_>, id: NodeId, retries: usize) {
        let Some(suspect) = view.image.broker(id) else {
            return;
        };
        if suspect.fenced
            || !ProtectionPolicy::of(view).detects_crashes()
            || self.investigations.contains_key(&id)
        {
            return;
        }

        let investigation = CrashInvestigation {
            suspect_epoch: suspect.epoch,
            stage: CrashInvestigationStage::ProbingSuspect,
            round: 0,
            pending_probes: 0,
            retries,
            refusing_listener: String::new(),
            witness_results: BTreeMap::new(),
            signs_of_life: None,
        };
        let probes = self
            .prober
            .probes_of_reachable_listeners(suspect)
            .cloned()
            .collect();
        self.start_port_probe_round(id, investigation, probes);
    }

    /// Queues the port `probes`, and stores the crash investigation to await their results. Without
    /// any probe, the investigation ends, unless it waits for heartbeats and fetches.
    fn start_port_probe_round(
        &mut self,
        suspect: NodeId,
        mut investigation: CrashInvestigation,
        probes: Vec<PortProbe>,
    ) {
        self.prober.last_round += 1;
        let number = self.prober.last_round;
        if probes.is_empty() && investigation.wait_ends_at().is_none() {
            return;
        }

        investigation.round = number;
        investigation.pending_probes = probes.len();
        self.investigations.insert(suspect, investigation);

        let round = Some(PortProbeRound { suspect, number });
        let probes = probes.into_iter().map(|probe| PortProbe { round, ..probe });
        self.prober.outgoing_probes.extend(probes);
    }

    /// Schedules an inconclusive check for a crash of broker `suspect` to start again after a
    /// backoff.
    fn retry_crash_investigation_later(
        &mut self,
        view: &View<'_>,
        suspect: NodeId,
        mut investigation: CrashInvestigation,
    ) {
        let until = view
            .now
            .instant
            .plus_ms(RETRY_BACKOFFS_MS[investigation.retries]);
        investigation.stage = CrashInvestigationStage::BackingOff { until };
        investigation.round = 0;
        self.investigations.insert(suspect, investigation);
    }

    /// Adds the result of a port probe to its crash investigation. Returns the suspected broker if
    /// it must be fenced.
    fn decide_fencing_after_probe<'a>(
        &mut self,
        view: &View<'a>,
        sessions: &Sessions,
        probe: PortProbe,
        state: PortState,
    ) -> Option<&'a Broker> {
        use CrashInvestigationStage::{
            AwaitingPeers, Confirming, ProbingSuspect, ProbingWitnesses,
        };

        let round = probe.round?;
        let id = round.suspect;
        if self.investigations.get(&id)?.round != round.number {
            return None;
        }

        // The investigation ends here, unless one of the branches below stores it again.
        let mut investigation = self.investigations.remove(&id)?;
        let suspect = view.image.broker(id)?;
        if suspect.epoch != investigation.suspect_epoch
            || suspect.fenced
            || !ProtectionPolicy::of(view).detects_crashes()
        {
            return None;
        }

        investigation.pending_probes -= 1;
        if state == PortState::Accepts {
            investigation.on_sign_of_life(probe.broker, view.now.instant);
        }
        if matches!(investigation.stage, ProbingWitnesses { .. }) {
            let has_accepted = state == PortState::Accepts;
            investigation
                .witness_results
                .insert(probe.broker, has_accepted);
        }

        let refuses = state == PortState::Refuses;
        let is_unseen = self.unseen_brokers.contains(&id);
        let is_round_complete = investigation.pending_probes == 0;
        match investigation.stage {
            // A broker that has never contacted this controller has closed no connection, so all
            // its listeners must refuse. After closed connections, the first refusal is enough.
            ProbingSuspect if is_unseen && !refuses => {}
            ProbingSuspect if refuses && (is_round_complete || !is_unseen) => {
                let deadline = view.now.instant.plus_ms(heartbeat_timeout_ms(view));
                investigation.refusing_listener = probe.listener;
                investigation.signs_of_life = Some(SignsOfLife::until(deadline));
                return self.advance_crash_investigation(view, sessions, suspect, investigation);
            }
            // A peer whose probe has failed can still send a heartbeat or a fetch.
            AwaitingPeers { .. } => {
                self.investigations.insert(id, investigation);
            }
            _ if !is_round_complete => {
                self.investigations.insert(id, investigation);
            }
            ProbingSuspect if investigation.retries < OPEN_PORT_RETRIES => {
                self.retry_crash_investigation_later(view, id, investigation);
            }
            ProbingWitnesses { .. } if !investigation.has_unreachable_witness_broker() => {
                self.probe_brokers(id, investigation, Confirming, &[suspect]);
            }
            ProbingWitnesses { .. } => {
                return self.advance_crash_investigation(view, sessions, suspect, investigation);
            }
            Confirming if refuses => {
                return self.advance_crash_investigation(view, sessions, suspect, investigation);
            }
            _ => {}
        }
        None
    }

    /// Moves the crash investigation to `stage`, and probes one listener of each of `brokers`.
    fn probe_brokers(
        &mut self,
        suspect: NodeId,
        mut investigation: CrashInvestigation,
        stage: CrashInvestigationStage,
        brokers: &[&Broker],
    ) {
        // Prefer the listener name on which the suspected broker has refused a connection. If a
        // proxy or firewall in front of that listener is the cause, it refuses for the other
        // brokers too.
        let best_probe = |broker: &&Broker| {
            self.prober
                .probes_of_reachable_listeners(broker)
                .min_by_key(|probe| probe.listener != investigation.refusing_listener)
        };
        let probes = brokers.iter().filter_map(best_probe).cloned().collect();

        investigation.stage = stage;
        self.start_port_probe_round(suspect, investigation, probes);
    }

    /// Takes the next step after a suspected broker has refused a connection: probes other brokers,
    /// probes the suspect again, backs off, or gives up. Returns the suspect once it must be
    /// fenced.
    fn advance_crash_investigation<'a>(
        &mut self,
        view: &View<'a>,
        sessions: &Sessions,
        suspect: &'a Broker,
        investigation: CrashInvestigation,
    ) -> Option<&'a Broker> {
        use CrashInvestigationStage::{Confirming, ProbingWitnesses};

        let id = suspect.id;
        let now = view.now.instant;
        self.fenced_at
            .retain(|_, fenced_at| now.since(*fenced_at) <= view.settings.session_timeout_ms);

        let mut unprobed = self
            .check_cluster_conditions(view)
            .and_then(|()| self.witness_brokers_to_probe(view, sessions, id, &investigation));

        // The search for an exemption reads all partitions of the suspect, so do it only just
        // before the fencing.
        if unprobed.is_ok()
            && investigation.stage == Confirming
            && let Some(exemption) = self.exemption_of(view, id)
        {
            unprobed = Err(exemption);
        }

        let objection = match (unprobed, investigation.stage) {
            (Err(objection), _) => objection,
            (Ok(unprobed), Confirming) if unprobed.is_empty() => {
                return self.fence_unless_peers_are_missing(view, suspect, investigation);
            }
            (Ok(unprobed), _) if unprobed.is_empty() => {
                self.probe_brokers(id, investigation, Confirming, &[suspect]);
                return None;
            }
            (Ok(_), ProbingWitnesses { attempt }) if attempt == WITNESS_BROKER_SETS_MAX => {
                ReasonNotToFence::NoWitness
            }
            (Ok(unprobed), stage) => {
                let attempt = match stage {
                    ProbingWitnesses { attempt } => attempt + 1,
                    _ => 1,
                };
                self.probe_brokers(id, investigation, ProbingWitnesses { attempt }, &unprobed);
                return None;
            }
        };

        // If other brokers refuse or have disconnected too, a proxy may be the cause, and may soon
        // admit them one by one. A retry could then reach another broker first, and fence a running
        // one.
        let is_only_suspect = !investigation.has_unreachable_witness_broker()
            && (self.investigations.is_empty() || self.unseen_brokers.contains(&id));
        let has_retries_left = investigation.retries < RETRY_BACKOFFS_MS.len();
        if objection == ReasonNotToFence::NoWitness && is_only_suspect && has_retries_left {
            self.retry_crash_investigation_later(view, id, investigation);
        } else {
            objection.log(id);
        }
        None
    }

    /// The last step, once all other conditions hold. Returns `suspect` if all its peers have shown
    /// life. Otherwise probes the missing ones and waits for them, or gives up.
    fn fence_unless_peers_are_missing<'a>(
        &mut self,
        view: &View<'a>,
        suspect: &'a Broker,
        mut investigation: CrashInvestigation,
    ) -> Option<&'a Broker> {
        let id = suspect.id;
        let now = view.now.instant;
        let unfenced = self.unfenced_brokers(view).map(|broker| broker.id);
        let signs = investigation.signs_of_life.as_mut()?;
        let until = signs.deadline;
        let missing = signs.find_missing_peers(view.image, id, unfenced.collect());

        let Some(first_missing) = missing.first() else {
            tracing::info!(
                "Fencing broker {id}: it has crashed; it is disconnected, and its port refuses \
                 connections"
            );
            self.fenced_at.insert(id, now);
            return Some(suspect);
        };
        if now >= until {
            ReasonNotToFence::PeerMayBeDead(*first_missing).log(id);
            return None;
        }

        let peers = Vec::from_iter(missing.iter().filter_map(|id| view.image.broker(*id)));
        let stage = CrashInvestigationStage::AwaitingPeers { until };
        self.probe_brokers(id, investigation, stage, &peers);
        None
    }

    /// The unfenced brokers, without those whose early fencing is still under way.
    fn unfenced_brokers<'a>(&self, view: &View<'a>) -> impl Iterator<Item = &'a Broker> {
        let brokers = view.image.brokers().values().map(|broker| &**broker);
        brokers.filter(|broker| !broker.fenced && !self.fenced_at.contains_key(&broker.id))
    }

    /// Checks the cluster-wide conditions for fencing a crashed broker early: this controller has
    /// not stalled, and crash detection has fenced less than a third of the brokers.
    fn check_cluster_conditions(&self, view: &View<'_>) -> Result<(), ReasonNotToFence> {
        if view.now.instant < self.distrust_disconnects_until {
            return Err(ReasonNotToFence::ControllerStalled);
        }

        let brokers = view.image.brokers().values();
        let broker_count = brokers
            .filter(|broker| !broker.fenced || self.fenced_at.contains_key(&broker.id))
            .count();
        if self.fenced_at.len() >= broker_count.div_ceil(3) {
            return Err(ReasonNotToFence::TooManyCrashes);
        }
        Ok(())
    }

    /// Why the session of `suspect` must run out although it has crashed, if there is a reason.
    fn exemption_of(&self, view: &View<'_>, suspect: NodeId) -> Option<ReasonNotToFence> {
        let exemptions = CrashExemptions::new(view.image, view.settings)?;

        let mut replicas = view.image.partitions_with_replica(suspect);
        if replicas.any(|found| exemptions.risks_unclean_election(found)) {
            return Some(ReasonNotToFence::UncleanTopic);
        }

        // The fencing of an earlier crash can still be under way, so that its broker is in ISRs.
        let is_crashed = |id| id == suspect.0 || self.fenced_at.contains_key(&NodeId(id));
        view.image
            .partitions_with_isr_member_around(suspect, ScanPosition::default())
            .any(|(_, found)| exemptions.leaves_one_replica(found, is_crashed))
            .then_some(ReasonNotToFence::LoneReplica)
    }

    /// The unfenced brokers that may have died unnoticed: they have missed a heartbeat, or they
    /// have neither contacted this new controller nor refused a connection.
    fn silent_brokers(&self, view: &View<'_>, sessions: &Sessions) -> BTreeSet<NodeId> {
        let timeout_ms = heartbeat_timeout_ms(view);
        let has_missed_heartbeat = |broker: &Broker| {
            !sessions.has_session(broker.id, broker.epoch, view.now.instant, timeout_ms)
        };
        let is_unaccounted_for = |id: NodeId| {
            self.unseen_brokers.contains(&id)
                && !self
                    .investigations
                    .get(&id)
                    .is_some_and(CrashInvestigation::has_suspect_refused_connection)
        };

        self.unfenced_brokers(view)
            .filter(|broker| has_missed_heartbeat(broker) || is_unaccounted_for(broker.id))
            .map(|broker| broker.id)
            .collect()
    }

    /// For each ISR of `suspect`, chooses another member that must accept a connection (a
    /// *witness*), and returns those not probed yet. Fails if an ISR has none, or if the fencing
    /// would cause an unclean election.
    fn witness_brokers_to_probe<'a>(
        &self,
        view: &View<'a>,
        sessions: &Sessions,
        suspect: NodeId,
        investigation: &CrashInvestigation,
    ) -> Result<Vec<&'a Broker>, ReasonNotToFence> {
        let brokers = view.image.brokers();
        let silent = self.silent_brokers(view, sessions);
        let candidates: BTreeSet<_> = self
            .unfenced_brokers(view)
            .filter(|broker| broker.id != suspect && !self.investigations.contains_key(&broker.id))
            .filter(|broker| !silent.contains(&broker.id))
            .filter(|broker| investigation.witness_results.get(&broker.id) != Some(&false))
            .filter(|broker| {
                self.prober
                    .probes_of_reachable_listeners(broker)
                    .next()
                    .is_some()
            })
            .map(|broker| broker.id)
            .collect();

        // Reuse the brokers that have accepted a connection already, so that fewer need a probe.
        let mut witnesses = BTreeSet::from_iter(investigation.witness_results.keys().copied());
        witnesses.retain(|id| candidates.contains(id));

        let configs = ElectionConfigs::new(view);
        let in_sync = view
            .image
            .partitions_with_isr_member_around(suspect, ScanPosition::default());
        for (_, found) in in_sync.filter(|(_, found)| found.state.replicas().len() > 1) {
            let partition = found.state;
            let is_alone_in_isr = partition.isr().len() == 1;
            if is_alone_in_isr && configs.allows_unclean(found.topic) {
                return Err(ReasonNotToFence::UncleanElection);
            }

            let members = if is_alone_in_isr {
                partition.elr()
            } else {
                partition.isr()
            };
            let mut successors = members
                .iter()
                .map(|id| NodeId(*id))
                .filter(|id| *id != suspect && view.image.may_lead(partition, id.0));
            if !silent.is_empty() && successors.clone().any(|id| silent.contains(&id)) {
                return Err(ReasonNotToFence::NoWitness);
            }

            // If no other replica could lead the partition, none has to be probed. The partition
            // waits for the suspected broker, just as it would after the session has expired.
            let waits_for_suspect = is_alone_in_isr && successors.clone().next().is_none();
            if !waits_for_suspect && !successors.clone().any(|id| witnesses.contains(&id)) {
                let witness = successors.find(|id| candidates.contains(id));
                witnesses.insert(witness.ok_or(ReasonNotToFence::NoWitness)?);
            }
        }

        if witnesses.is_empty() {
            witnesses.insert(*candidates.first().ok_or(ReasonNotToFence::NoWitness)?);
        }
        let unprobed = witnesses
            .iter()
            .filter(|id| !investigation.witness_results.contains_key(id));
        Ok(unprobed.map(|id| &*brokers[id]).collect())
    }
}
