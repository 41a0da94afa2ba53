//! Fences a crashed broker at once. Silence is never evidence, and one sign alone is none either:
//!
//! 1. The broker has closed its heartbeat and fetch connections, or it has sent nothing to a new
//!    active controller. The controller has not stalled.
//! 2. A listener refuses a connection, and has accepted one earlier in this broker epoch. Without
//!    closed connections, all such listeners must refuse.
//! 3. In each of the broker's in-sync sets, no member has missed a heartbeat, and the listener of
//!    one member, the witness, accepts now. Otherwise a host that has died unseen would stay in
//!    sync longer than the suspect. One witness is always needed, and then the suspect must still
//!    refuse.
//! 4. At most a third of the brokers, rounded up, is down by this rule.
//! 5. The fencing causes no unclean election.
//! 6. The broker is not exempt because a later unclean election could cost messages (`exempt.rs`).
//!
//! In any other case the session runs out. A heartbeat ends a case, and undoes a wrong fencing.

pub(super) mod exempt;
pub(super) mod ports;

use std::collections::{BTreeMap, BTreeSet};

use self::exempt::exempting_partitions;
use self::ports::{PortProbe, PortProber};
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::safeguards::SafeguardPolicy;
use crate::image::{Broker, FoundPartition, ScanPosition};
use crate::types::{BrokerEpoch, Instant, NodeId, PortState};

/// The pauses before a case starts again. The heartbeat or first fetch of a witness can be late.
const RETRIES_MS: [u64; 9] = [2, 8, 30, 120, 120, 120, 250, 500, 1_000];
/// So many of them are for a dying process, which can close its port after its connections.
const PORT_RETRIES: usize = 4;
/// So many times, other witnesses are chosen; some may have crashed, too.
const WITNESS_ROUNDS: usize = 3;
/// Brokers get this time to find a new active controller, before it probes.
const ARRIVAL_MS: u64 = 200;
/// A heartbeat is missed if it is late by this time.
const LATE_MS: u64 = 500;

/// An observation of the shell.
#[derive(Clone, Debug)]
pub enum CrashSignal {
    /// The other side has closed the last heartbeat and the last fetch connection of a broker.
    Disconnected(NodeId),
    Probed(PortProbe, PortState),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Paused(Instant),
    Suspect,
    /// With the number of this round.
    Witnesses(usize),
    Confirmation,
}

#[derive(Debug)]
struct Case {
    epoch: BrokerEpoch,
    stage: Stage,
    round: u64,
    /// The probes of this round without a result.
    open: usize,
    retries: usize,
    /// The name of the listener that has refused.
    listener: String,
    /// Whether the listener of each witness has accepted since then.
    witnesses: BTreeMap<NodeId, bool>,
}

impl Case {
    fn has_refused(&self) -> bool {
        !self.listener.is_empty()
    }

    fn has_failed_witness(&self) -> bool {
        self.witnesses.values().any(|has_accepted| !has_accepted)
    }
}

/// Why a broker keeps its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Objection {
    Stall,
    NoWitness,
    TooMany,
    UncleanElection,
    Exempt,
}

impl Objection {
    const fn words(self) -> &'static str {
        match self {
            Self::Stall => "this controller has stalled",
            Self::NoWitness => "a broker with the same partitions shows no sign of life",
            Self::TooMany => "too many brokers seem to have crashed",
            Self::UncleanElection => "a partition would get an unclean election",
            Self::Exempt => "it has a replica of a topic that allows unclean elections",
        }
    }
}

/// The cases of the active controller against brokers.
#[derive(Debug, Default)]
pub(super) struct Crashes {
    pub ports: PortProber,
    cases: BTreeMap<NodeId, Case>,
    /// The brokers that have sent this controller nothing since it took over.
    unseen: BTreeSet<NodeId>,
    /// When those brokers get a case.
    roll_call: Option<Instant>,
    /// Closed connections mean nothing before this time: brokers give up on a stalled controller.
    doubt_until: Instant,
    /// The brokers that this rule has fenced, until they work or their session would have ended.
    down: BTreeMap<NodeId, Instant>,
}

impl Crashes {
    /// Continues with what this node knew as a standby controller.
    pub(super) fn take_over(&mut self, ports: PortProber, now: Instant) {
        self.unseen = ports.broker_ids().collect();
        self.roll_call = (!self.unseen.is_empty()).then(|| now.plus_ms(ARRIVAL_MS));
        self.ports = ports;
    }

    pub(super) fn fenced(&self) -> impl Iterator<Item = NodeId> {
        self.down.keys().copied()
    }

    /// A node has fetched the metadata log.
    pub(super) fn fetched(&mut self, id: NodeId) {
        if self.unseen.remove(&id) {
            self.cases.remove(&id);
        }
    }

    /// A heartbeat has arrived, after which the broker is fenced or not.
    pub(super) fn on_heartbeat(&mut self, view: &View<'_>, broker: &Broker, is_fenced: bool) {
        self.unseen.remove(&broker.id);
        self.cases.remove(&broker.id);
        if !is_fenced {
            self.down.remove(&broker.id);
            self.ports.watch(view, broker);
        }
    }

    pub(in crate::controller) fn due(&self) -> Instant {
        let pauses = self.cases.values().filter_map(|it| match it.stage {
            Stage::Paused(until) => Some(until),
            _ => None,
        });
        pauses
            .chain(self.roll_call)
            .fold(self.ports.due(), Instant::min)
    }

    /// `due` is when the controller's periodic work should have run.
    fn note_stall(&mut self, view: &View<'_>, due: Instant) {
        let (now, interval_ms) = (view.now.instant, view.settings.heartbeat_interval_ms);
        if now.since(due) > (interval_ms / 2).max(500) {
            self.doubt_until = now.plus_ms(2 * interval_ms);
        }
    }

    /// Part of each round of periodic work, before any other timer is set anew.
    pub(in crate::controller) fn run_timers(&mut self, view: &View<'_>, due: Instant) {
        let now = view.now.instant;
        self.note_stall(view, due);
        self.ports.run_timers(view);
        if self.roll_call.take_if(|it| *it <= now).is_some() {
            for id in self.unseen.clone() {
                self.open_case(view, id, 0);
            }
        }
        let is_due =
            |_: &NodeId, it: &mut Case| matches!(it.stage, Stage::Paused(until) if until <= now);
        for (id, case) in Vec::from_iter(self.cases.extract_if(.., is_due)) {
            self.open_case(view, id, case.retries + 1);
        }
    }

    /// The broker to fence, if the sign completes the evidence.
    pub(in crate::controller) fn judge<'a>(
        &mut self,
        view: &View<'a>,
        sessions: &Sessions,
        sign: CrashSignal,
        due: Instant,
    ) -> Option<&'a Broker> {
        self.note_stall(view, due);
        match sign {
            CrashSignal::Disconnected(id) => self.open_case(view, id, 0),
            CrashSignal::Probed(probe, state) if probe.case.is_none() => {
                self.ports.probed(view, probe, state)
            }
            CrashSignal::Probed(probe, state) => return self.probed(view, sessions, probe, state),
        }
        None
    }

    fn open_case(&mut self, view: &View<'_>, id: NodeId, retries: usize) {
        let suspect = view
            .image
            .broker(id)
            .filter(|it| !it.fenced && SafeguardPolicy::of(view).detects_crashes());
        if let Some(suspect) = suspect.filter(|_| !self.cases.contains_key(&id)) {
            let case = Case {
                epoch: suspect.epoch,
                stage: Stage::Suspect,
                round: 0,
                open: 0,
                retries,
                listener: String::new(),
                witnesses: BTreeMap::new(),
            };
            self.start_round(id, case, self.ports.accepted(suspect).cloned().collect());
        }
    }

    /// Without a listener to probe, the case ends.
    fn start_round(&mut self, suspect: NodeId, case: Case, probes: Vec<PortProbe>) {
        self.ports.last_round += 1;
        let (round, open) = (self.ports.last_round, probes.len());
        self.cases.extend((open > 0).then_some((
            suspect,
            Case {
                round,
                open,
                ..case
            },
        )));
        let case = Some((suspect, round));
        self.ports
            .probes
            .extend(probes.into_iter().map(|it| PortProbe { case, ..it }));
    }

    fn pause(&mut self, view: &View<'_>, suspect: NodeId, case: Case) {
        let stage = Stage::Paused(view.now.instant.plus_ms(RETRIES_MS[case.retries]));
        self.cases.insert(
            suspect,
            Case {
                stage,
                round: 0,
                ..case
            },
        );
    }

    /// A case that this function does not put back has ended.
    fn probed<'a>(
        &mut self,
        view: &View<'a>,
        sessions: &Sessions,
        probe: PortProbe,
        state: PortState,
    ) -> Option<&'a Broker> {
        let (id, round) = probe.case?;
        self.cases.get(&id).filter(|it| it.round == round)?;
        let mut case = self.cases.remove(&id)?;
        let suspect = view
            .image
            .broker(id)
            .filter(|it| it.epoch == case.epoch && !it.fenced)
            .filter(|_| SafeguardPolicy::of(view).detects_crashes())?;
        let (refuses, is_unseen) = (state == PortState::Refuses, self.unseen.contains(&id));
        case.open -= 1;
        if probe.broker != id {
            case.witnesses
                .insert(probe.broker, state == PortState::Accepts);
        }
        match case.stage {
            Stage::Suspect if is_unseen && !refuses => {}
            Stage::Suspect if refuses && (case.open == 0 || !is_unseen) => {
                case.listener = probe.listener;
                return self.weigh(view, sessions, suspect, case);
            }
            _ if case.open > 0 => drop(self.cases.insert(id, case)),
            Stage::Suspect if case.retries < PORT_RETRIES => self.pause(view, id, case),
            Stage::Witnesses(_) if !case.has_failed_witness() => {
                self.probe_brokers(id, case, Stage::Confirmation, &[suspect]);
            }
            Stage::Witnesses(_) => return self.weigh(view, sessions, suspect, case),
            Stage::Confirmation if refuses => return self.weigh(view, sessions, suspect, case),
            _ => {}
        }
        None
    }

    /// Probes one listener of each broker. The listener with the name of the one that has
    /// refused comes first: a proxy or firewall in front of those would refuse for all brokers.
    fn probe_brokers(&mut self, suspect: NodeId, case: Case, stage: Stage, brokers: &[&Broker]) {
        let best = |broker: &&Broker| {
            self.ports
                .accepted(broker)
                .min_by_key(|it| it.listener != case.listener)
        };
        let probes = brokers.iter().filter_map(best).cloned().collect();
        self.start_round(suspect, Case { stage, ..case }, probes);
    }

    /// Takes the next step of a case whose suspect has refused. Returns the suspect after the last.
    fn weigh<'a>(
        &mut self,
        view: &View<'a>,
        sessions: &Sessions,
        suspect: &'a Broker,
        case: Case,
    ) -> Option<&'a Broker> {
        let (id, now) = (suspect.id, view.now.instant);
        self.down
            .retain(|_, since| now.since(*since) <= view.settings.session_timeout_ms);
        let is_exempt = || {
            exempting_partitions(view.image, view.settings)
                .any(|found| found.state.replicas().contains(&id.0))
        };
        let objection = match (
            self.missing_witnesses(view, sessions, id, &case),
            case.stage,
        ) {
            (Ok(_), Stage::Confirmation) if is_exempt() => Objection::Exempt,
            (Ok(missing), Stage::Confirmation) if missing.is_empty() => {
                tracing::info!(
                    "Fencing broker {id}: it has crashed; it is not connected, and its port refuses"
                );
                self.down.insert(id, now);
                return Some(suspect);
            }
            (Ok(missing), _) if missing.is_empty() => {
                self.probe_brokers(id, case, Stage::Confirmation, &[suspect]);
                return None;
            }
            (Ok(_), Stage::Witnesses(WITNESS_ROUNDS)) => Objection::NoWitness,
            (Ok(missing), stage) => {
                let number = if let Stage::Witnesses(last) = stage {
                    last + 1
                } else {
                    1
                };
                self.probe_brokers(id, case, Stage::Witnesses(number), &missing);
                return None;
            }
            (Err(objection), _) => objection,
        };
        // If others refuse or have disconnected too, a proxy may soon admit them one by one.
        let is_alone =
            !case.has_failed_witness() && (self.cases.is_empty() || self.unseen.contains(&id));
        if objection == Objection::NoWitness && is_alone && case.retries < RETRIES_MS.len() {
            self.pause(view, id, case);
        } else {
            let why = objection.words();
            tracing::info!("Broker {id} seems to have crashed, but keeps its session: {why}");
        }
        None
    }

    /// The brokers that may have died unseen.
    fn silent_brokers(&self, view: &View<'_>, sessions: &Sessions) -> BTreeSet<NodeId> {
        let within_ms = view.settings.heartbeat_interval_ms + LATE_MS;
        let brokers = view.image.brokers().values();
        let silent = brokers
            .filter(|it| !it.fenced && !self.down.contains_key(&it.id))
            .filter(|it| {
                !sessions.has_session(it.id, it.epoch, view.now.instant, within_ms)
                    || (self.unseen.contains(&it.id)
                        && !self.cases.get(&it.id).is_some_and(Case::has_refused))
            });
        silent.map(|it| it.id).collect()
    }

    /// The brokers whose listeners must still accept, so that all conditions hold.
    fn missing_witnesses<'a>(
        &self,
        view: &View<'a>,
        sessions: &Sessions,
        suspect: NodeId,
        case: &Case,
    ) -> Result<Vec<&'a Broker>, Objection> {
        let (now, brokers) = (view.now.instant, view.image.brokers());
        let counted = brokers
            .values()
            .filter(|it| !it.fenced || self.down.contains_key(&it.id));
        if now < self.doubt_until {
            return Err(Objection::Stall);
        } else if self.down.len() >= counted.count().div_ceil(3) {
            return Err(Objection::TooMany);
        }
        let silent = self.silent_brokers(view, sessions);
        let lively = brokers.values().filter(|it| {
            let is_suspected = it.id == suspect || self.cases.contains_key(&it.id);
            !(it.fenced
                || is_suspected
                || self.down.contains_key(&it.id)
                || silent.contains(&it.id))
                && case.witnesses.get(&it.id) != Some(&false)
                && self.ports.accepted(it).next().is_some()
        });
        let lively = BTreeSet::from_iter(lively.map(|it| it.id));
        let mut chosen = BTreeSet::from_iter(case.witnesses.keys().copied());
        chosen.retain(|id| lively.contains(id));
        let configs = ElectionConfigs::new(view);
        let members = view
            .image
            .partitions_with_isr_member_around(suspect, ScanPosition::default());
        for (
            _,
            FoundPartition {
                topic, state: it, ..
            },
        ) in members.filter(|it| it.1.state.replicas().len() > 1)
        {
            let is_last = it.isr().len() == 1;
            if is_last && configs.allows_unclean(topic) {
                return Err(Objection::UncleanElection);
            }
            let successors = if is_last { it.elr() } else { it.isr() }.iter();
            let mut successors = successors
                .map(|id| NodeId(*id))
                .filter(|id| *id != suspect && view.image.may_lead(it, id.0));
            if !silent.is_empty() && successors.clone().any(|id| silent.contains(&id)) {
                return Err(Objection::NoWitness);
            }
            // Without a successor, the partition waits for the suspect, as it would after the
            // session.
            let waits = is_last && successors.clone().next().is_none();
            if !waits && !successors.clone().any(|id| chosen.contains(&id)) {
                chosen.insert(
                    successors
                        .find(|id| lively.contains(id))
                        .ok_or(Objection::NoWitness)?,
                );
            }
        }
        if chosen.is_empty() {
            chosen.insert(*lively.first().ok_or(Objection::NoWitness)?);
        }
        let missing = chosen.iter().filter(|id| !case.witnesses.contains_key(id));
        Ok(missing.map(|id| &*brokers[id]).collect())
    }
}
