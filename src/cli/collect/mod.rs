//! Collects the metadata and the state of a cluster for the diagnostic commands. It reads the
//! metadata log if it can, and otherwise queries the brokers.

mod proof;
mod session;
mod watch;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::drill::is_drill_id;
use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Image;
use kraftd_diagnosis::checks::quorum::{self, lacks_leader};
use kraftd_diagnosis::checks::source::finding_for_read_failure;
use kraftd_diagnosis::context::HANDOVER_MS;
use kraftd_diagnosis::facts::source::{NamedSource, Source, SourceKind};
use kraftd_diagnosis::facts::voter::Answer;
use kraftd_diagnosis::{Check, ClusterFacts, Finding};
use kraftd_security::transport::wall_clock;
use kraftd_storage::strays;

use self::proof::Reports;
pub(super) use self::proof::{now, sleep};
pub(super) use self::session::BrokerSession;
pub(super) use self::watch::Extent;
use super::addresses::SourceArgs;
use super::past::ReplayedImage;
use super::path::volume_of_log_directory;
use super::remote::{self, Remote};
use super::report;
use crate::inspection::history::client_events::ChangeLog;
use crate::inspection::source::observation::{Metadata, Observation};

/// The interval between two queries of a quorum that is electing a leader.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What a command needs besides the present metadata and the answers of the controllers.
#[derive(Clone, Copy, Default)]
pub(super) struct CollectOptions {
    /// Whether the command needs the timeline and the recent changes.
    pub(super) history: bool,
    /// Whether the command needs proof that each node has run since the command began to ask.
    pub(super) proof: bool,
    /// The value of `--min-isr`.
    pub(super) min_isr: Option<u16>,
}

/// Why a command reads the metadata from the brokers, and not from the metadata log.
#[derive(Clone, Default)]
struct BrokerFallback {
    /// The failure of the read; `None` if no leader responds.
    obstacle: Option<Failure>,
    /// Whether the quorum's leader responds to this process directly.
    has_leader: bool,
}

/// Collects the metadata and the facts for `status`, `can-stop`, `plan` and `access`.
pub(super) struct Collector<'a> {
    pub(super) remote: Remote,
    /// The changes in the last log that was read, if the history is wanted.
    pub(super) changes: ChangeLog,
    path: Option<&'a Path>,
    wanted: CollectOptions,
    session: Option<BrokerSession>,
    /// Set if the last observation got current metadata from the brokers instead of the metadata
    /// log, and the user has named no controllers. The next observation then asks the brokers
    /// first.
    fallback: Option<BrokerFallback>,
    /// Whether the last observation got no log from responding controllers, although the brokers
    /// then reached a leader. An election may have ended in between.
    may_have_missed_leader: bool,
}

pub(super) fn findings_of_quorum(facts: &ClusterFacts) -> Vec<Finding> {
    quorum::findings(facts, wall_clock())
}

/// The finding that this principal may not describe the quorum, if there is one.
pub(super) fn denial_finding(facts: &ClusterFacts) -> Option<Finding> {
    let mut findings = findings_of_quorum(facts).into_iter();
    findings.find(|found| found.check == Check::Denied)
}

/// Whether TLS or SASL authentication was rejected at every address. An address that has not
/// responded may still accept the client, so it makes the result false.
pub(super) fn is_client_rejected(answers: &[Answer]) -> bool {
    let is_rejection = |answer: &Answer| answer.failure().is_some_and(|call| call.is_rejection);
    !answers.is_empty() && answers.iter().all(is_rejection)
}

/// Returns `failure`, as a denial if all controllers have rejected the client.
fn denial_if_rejected(failure: &Failure, answers: &[Answer]) -> Failure {
    if is_client_rejected(answers) {
        FailureKind::Denied.with(failure.text.clone())
    } else {
        failure.clone()
    }
}

impl<'a> Collector<'a> {
    pub(super) fn new(source: &'a SourceArgs, wanted: CollectOptions) -> Self {
        Self {
            remote: Remote::new(&source.fetch),
            changes: ChangeLog::default(),
            path: source.path(),
            wanted,
            session: None,
            fallback: None,
            may_have_missed_leader: false,
        }
    }

    /// Collects the cluster's state once. Fails only if the command's arguments are wrong: if no
    /// node serves the metadata, the observation has none.
    pub(super) fn observe(&mut self) -> Result<Observation, Failure> {
        let mut reports = Reports::new(self.wanted.proof);
        let mut seen = match self.fallback.take() {
            Some(fallback) => {
                let facts = if fallback.has_leader {
                    reports.before(|| self.remote.controller_facts())?
                } else {
                    self.remote.facts_of(Vec::new())
                };
                self.observe_brokers(facts, fallback.obstacle, reports)?
            }
            None => self.observe_log(reports)?,
        };

        if std::mem::take(&mut self.may_have_missed_leader) {
            seen = self.observe_log(Reports::new(self.wanted.proof))?;
            self.may_have_missed_leader = false;
        }

        // Record the brokers as a failed source if they have not responded, or have denied a
        // request. If the metadata comes from the brokers, their view already lists what they deny.
        let source = &mut seen.cluster.source;
        let denial = match source.kind {
            SourceKind::Log => self
                .remote
                .brokers()?
                .and_then(|found| found.denial.as_ref()),
            _ => None,
        };
        if let Some(failure) = self.remote.broker_failure().or(denial) {
            source
                .failed_sources
                .insert(NamedSource::Brokers, failure.clone());
        }

        if let Some(id) = seen.cluster.controllers().cluster_id {
            seen.cluster_id = Some(id.to_owned());
        }
        seen.cluster.source.is_drill = seen.cluster_id.as_deref().is_some_and(is_drill_id);
        watch::test_controller_lists(&mut seen)?;
        Ok(seen)
    }

    /// Like [`Self::observe`], for a command that has no answer without the metadata.
    pub(super) fn observe_metadata(&mut self) -> Result<Observation, Failure> {
        let seen = self.observe()?;
        let source = &seen.cluster.source;
        if source.has_metadata() {
            return Ok(seen);
        }

        if let Some(failure) = source.broker_failure() {
            report::note(&failure.text);
        }
        Err(source.log_read_failure.clone().unwrap_or_else(|| {
            let texts = findings_of_quorum(&seen.cluster).into_iter();
            let texts = String::from_iter(texts.map(|found| found.text + " "));
            FailureKind::Unreachable.with(
                texts + "Only the active controller serves the metadata log: see `kraftd quorum`",
            )
        }))
    }

    /// Samples the brokers for what `extent` asks, and adds the results to `seen`. If that took
    /// long, the metadata is read again first.
    pub(super) fn watch(
        &mut self,
        mut seen: Observation,
        extent: &Extent<'_>,
    ) -> Result<Observation, Failure> {
        let source = &seen.cluster.source;
        if !matches!(source.kind, SourceKind::Log | SourceKind::Brokers(_)) {
            return Ok(seen);
        }

        let watched = watch::watch(&self.remote, &seen, extent)?;
        if watched.took_long {
            drop(seen);
            seen = self.observe()?;
        }

        watched.add_to(&mut seen.cluster, &seen.metadata.image);
        seen.now = wall_clock();
        Ok(seen)
    }

    fn observation(&self, metadata: Metadata, cluster: ClusterFacts) -> Observation {
        Observation {
            metadata,
            cluster,
            cluster_id: None,
            stated_min_isr: self.wanted.min_isr.map(usize::from),
            status: None,
            now: wall_clock(),
        }
    }

    /// Queries the controllers. A command cannot tell how long the leader has been missing, so it
    /// retries for as long as a leader change may take. A command that needs a liveness proof does
    /// not retry here, because [`Reports`] waits for the new leader.
    fn facts_after_election(&self) -> Result<ClusterFacts, Failure> {
        let deadline = now() + Duration::from_millis(HANDOVER_MS);
        loop {
            let facts = self.remote.controller_facts()?;
            if self.wanted.proof || !facts.controllers().may_be_electing() || now() >= deadline {
                return Ok(facts);
            }
            sleep(ELECTION_POLL_INTERVAL);
        }
    }

    /// Reads the metadata log. Falls back to the brokers if the controllers do not serve it.
    fn observe_log(&mut self, mut reports: Reports) -> Result<Observation, Failure> {
        let facts = match reports.before(|| self.facts_after_election()) {
            Ok(facts) if lacks_leader(&facts) => return self.observe_brokers(facts, None, reports),
            Ok(facts) => facts,
            Err(failure) => {
                let facts = self.remote.facts_of(Vec::new());
                return self.observe_brokers(facts, Some(failure), reports);
            }
        };

        // The controllers deny DescribeQuorum, but the principal that this command uses at the
        // brokers may be allowed to send it through a broker.
        if let Some(found) = denial_finding(&facts)
            && self.wanted.proof
            && !self.remote.names_controllers()
            && self
                .session()?
                .is_some_and(|session| session.report().is_some())
        {
            let failure = FailureKind::Denied.with(found.text);
            return self.observe_brokers(facts, Some(failure), reports);
        }

        let history = self.wanted.history;
        let origin = self.remote.open_source(self.path, history);
        let past = origin.and_then(|origin| Ok(remote::load(&origin, history)?));
        match past.map_err(report::as_failure) {
            Ok(past) => {
                let facts = reports.after(facts, || self.remote.controller_facts())?;
                self.observation_from_log(facts, past)
            }
            // Waiting for the log took time, so query the controllers again.
            Err(why) if why.kind == FailureKind::Unreachable && facts.quorum.leader.is_some() => {
                self.observe_brokers(self.remote.controller_facts()?, Some(why), reports)
            }
            Err(why) => self.observe_brokers(facts, Some(why), reports),
        }
    }

    /// Builds the observation from the controllers' facts and the metadata in the log.
    fn observation_from_log(
        &mut self,
        mut facts: ClusterFacts,
        past: ReplayedImage,
    ) -> Result<Observation, Failure> {
        facts.source.lacks_records = past.lacks_records;
        facts.source.unknown_feature_level = past.unknown_level;
        facts.source.offset = Some(past.provenance.offset);
        if let Some(path) = self.path {
            facts.source.kind = SourceKind::Files {
                end: past.provenance.applied(),
                strays: strays::list(path)?,
                volume: volume_of_log_directory(path),
            };
        }

        self.changes = past.changes;
        let metadata = Metadata {
            provenance: past.provenance,
            timeline: Arc::new(past.timeline),
            ..Metadata::of(past.image)
        };
        Ok(Observation {
            cluster_id: past.cluster,
            ..self.observation(metadata, facts)
        })
    }

    fn session(&mut self) -> Result<Option<&mut BrokerSession>, Failure> {
        if self.session.is_none() {
            self.session = BrokerSession::open(&self.remote)?;
        }
        Ok(self.session.as_mut())
    }

    /// Builds the observation from what the brokers report. `direct` has the answers of the
    /// controllers.
    fn observe_brokers(
        &mut self,
        mut direct: ClusterFacts,
        mut obstacle: Option<Failure>,
        reports: Reports,
    ) -> Result<Observation, Failure> {
        // A failure that the diagnosis has no finding for ends the command.
        let has_no_finding = |failure: &mut Failure| finding_for_read_failure(failure).is_none();
        if let Some(failure) = obstacle.take_if(has_no_finding) {
            return Err(failure);
        }

        let has_leader = direct.quorum.leader.is_some();
        let read = self.read_brokers(&direct, reports);
        let (Ok(Some(mut facts)), Some(session)) = (read.clone(), &self.session) else {
            direct.source = Source {
                kind: SourceKind::Nothing,
                log_read_failure: obstacle,
                failed_sources: read
                    .err()
                    .map(|why| (NamedSource::Brokers, why))
                    .into_iter()
                    .collect(),
                ..Source::default()
            };
            return Ok(self.observation(Metadata::of(Image::empty()), direct));
        };

        // If only the brokers reach the leader, the last finding about the controllers explains why
        // this command has no log.
        let view = &session.view;
        if !has_leader && facts.quorum.leader.is_some() {
            let last = findings_of_quorum(&direct).pop();
            obstacle = obstacle.or_else(|| Some(FailureKind::Unreachable.with(last?.text)));
        }
        facts.source = Source::from_broker_view(view.limits.clone());

        if !self.remote.names_controllers() {
            self.fallback = view.limits.is_current.then(|| BrokerFallback {
                obstacle: obstacle.clone(),
                has_leader,
            });
        } else if let Some(failure) = &obstacle {
            let failure = denial_if_rejected(failure, &direct.answers);
            self.may_have_missed_leader =
                failure.kind == FailureKind::Unreachable && !direct.controllers().views.is_empty();
            facts.source.note_controller_failure(&failure);
        }

        facts.source.log_read_failure = obstacle;
        Ok(Observation {
            cluster_id: Some(view.cluster_id.clone()),
            ..self.observation(Metadata::of(view.image.clone()), facts)
        })
    }

    /// Reads the metadata from the brokers again, and returns the facts of the quorum. Unless
    /// `direct` has the leader's DescribeQuorum response, a broker forwards that request. `None`
    /// without brokers.
    fn read_brokers(
        &mut self,
        direct: &ClusterFacts,
        mut reports: Reports,
    ) -> Result<Option<ClusterFacts>, Failure> {
        self.session()?;
        let (remote, Some(session)) = (&self.remote, &mut self.session) else {
            return Ok(None);
        };

        if direct.quorum.leader.is_some() {
            session.renew()?;
            return reports
                .after(direct.clone(), || remote.controller_facts())
                .map(Some);
        }

        // No leader responds directly, so the liveness proof starts again, with DescribeQuorum
        // requests that a broker forwards.
        let mut reports = Reports::new(self.wanted.proof);
        let forwarded =
            |session: &mut BrokerSession| Ok(remote.facts_of(Vec::from_iter(session.report())));
        if self.wanted.proof {
            reports.before(|| forwarded(session))?;
        }
        session.renew()?;

        let Some(report) = session.view.limits.leader_answer() else {
            return Ok(Some(direct.clone()));
        };
        reports
            .after(remote.facts_of(vec![report]), || forwarded(session))
            .map(Some)
    }
}
