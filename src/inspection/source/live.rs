//! What a running node shares with readers on other threads. Reading never blocks the core.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use kraftd_common::FailureKind;
use kraftd_core::controller::configs::own;
use kraftd_core::controller::rehearsal::RehearsalCounts;
use kraftd_core::image::Image;
use kraftd_core::keys::PROTECTIONS;
use kraftd_core::node::{PublishedState, Status};
use kraftd_core::types::credentials::CredentialReport;
use kraftd_core::types::protection::{Protection, ProtectionState, ProtectionStatus};
use kraftd_core::types::report::NodeReport;
use kraftd_core::types::{BrokerNote, NodeId, Offset, ReplicaKey, SickBroker, Timestamp};
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::checks::quorum::mark_voters_with_findings;
use kraftd_diagnosis::facts::broker::Brokers;
use kraftd_diagnosis::facts::broker::why_no_broker_serves;
use kraftd_diagnosis::facts::destination::AddressTests;
use kraftd_diagnosis::facts::node::{LocalNode, VoterQueryResult, controller_answers};
use kraftd_diagnosis::facts::poller::SamplingRound;
use kraftd_diagnosis::facts::source::NamedSource;
use kraftd_diagnosis::facts::source::Source;
use kraftd_diagnosis::health::LastApplied;
use kraftd_network::client::brokers::Pool;
use tokio::sync::watch;
use tokio::time::Instant;

use super::activity::Activity;
use super::recent::Recent;
use super::refreshed::RefreshedValue;

/// The age at which the measurements of the brokers count as missing. They are renewed each second,
/// unless the measuring thread is blocked.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_secs(30);

/// What this node has measured at the brokers.
#[derive(Debug)]
struct Measured {
    at: Instant,
    brokers: Brokers,
    /// `brokers`, encoded for the view that this node reports to others.
    report: Bytes,
}

/// The image, the status and the recent changes of a running node.
#[derive(Debug)]
pub struct Live {
    published: Arc<ArcSwap<PublishedState>>,
    /// The node's status, with the time of its publication.
    status: ArcSwap<(Arc<Status>, Instant)>,
    commits: watch::Sender<Offset>,
    activity: Activity,
    recent: Recent,
    dir: PathBuf,
    rehearsed: ArcSwapOption<RehearsalCounts>,
    /// The last round of an observer's own search for sick brokers.
    sampled: ArcSwapOption<SamplingRound>,
    min_isr: ArcSwapOption<usize>,
    measured: ArcSwapOption<Measured>,
    broker_pool: ArcSwap<Weak<Pool>>,
    report: ArcSwap<NodeReport>,
    credentials: ArcSwap<CredentialReport>,
    voters: RefreshedValue<BTreeMap<NodeId, VoterQueryResult>>,
    address_tests: ArcSwap<AddressTests>,
    source: RefreshedValue<Source>,
    protections: ArcSwapOption<CheckedProtections>,
}

/// The result of checking this controller's protections. `mode` is the cluster-wide value of
/// [`PROTECTIONS`] at the time of the check.
#[derive(Debug)]
struct CheckedProtections {
    statuses: Arc<[ProtectionStatus]>,
    mode: Option<String>,
}

impl Live {
    /// Creates the shared state of a node whose metadata partition is in `dir`.
    pub fn new(published: Arc<ArcSwap<PublishedState>>, dir: PathBuf) -> Self {
        let commits = watch::Sender::new(published.load().end);
        Self {
            published,
            status: ArcSwap::from_pointee((Arc::default(), Instant::now())),
            commits,
            activity: Activity::default(),
            recent: Recent::default(),
            dir,
            rehearsed: ArcSwapOption::empty(),
            sampled: ArcSwapOption::empty(),
            min_isr: ArcSwapOption::empty(),
            measured: ArcSwapOption::empty(),
            broker_pool: ArcSwap::default(),
            report: ArcSwap::default(),
            credentials: ArcSwap::default(),
            voters: RefreshedValue::default(),
            address_tests: ArcSwap::default(),
            source: RefreshedValue::default(),
            protections: ArcSwapOption::empty(),
        }
    }

    pub fn published(&self) -> Arc<PublishedState> {
        self.published.load_full()
    }

    /// The node's status, which is renewed four times a second, and when the role or the leader
    /// changes.
    pub fn status(&self) -> Arc<Status> {
        self.status_now().0
    }

    /// The status, and the present on the time scale of that status, which a step of the wall clock
    /// does not move.
    pub fn status_now(&self) -> (Arc<Status>, Timestamp) {
        let (status, published_at) = &**self.status.load();
        let age_ms = u64::try_from(published_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let now = Timestamp(status.at.0.saturating_add_unsigned(age_ms));
        (Arc::clone(status), now)
    }

    /// Notifies of each published image, with its end.
    pub fn commits(&self) -> watch::Receiver<Offset> {
        self.commits.subscribe()
    }

    pub const fn activity(&self) -> &Activity {
        &self.activity
    }

    /// The newest events, which are collected only while HTTP is on.
    pub const fn recent(&self) -> &Recent {
        &self.recent
    }

    /// The partition's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn publish(&self, published: Arc<PublishedState>) {
        let end = published.end;
        self.published.store(published);

        let previous_end = self.commits.send_replace(end);
        let records = end.0 - previous_end.0;
        self.activity.note_commit(records, Instant::now());
    }

    /// The counts of `observe --rehearse`.
    pub fn set_rehearsed(&self, counts: Option<RehearsalCounts>) {
        self.rehearsed.store(counts.map(Arc::new));
    }

    pub fn set_sampled(&self, round: Option<SamplingRound>) {
        self.sampled.store(round.map(Arc::new));
    }

    pub fn set_address_tests(&self, results: AddressTests) {
        self.address_tests.store(Arc::new(results));
    }

    /// The offset of an image of this node in the metadata log; `None` if it is of the brokers.
    pub fn log_offset(&self, published: &PublishedState) -> Option<Offset> {
        let is_of_log = self.source.get().broker_view().is_none();
        is_of_log.then(|| published.end.prev())
    }

    pub fn set_broker_pool(&self, pool: &Arc<Pool>) {
        self.broker_pool.store(Arc::new(Arc::downgrade(pool)));
    }

    /// The poller's connections to the brokers; `None` while this node does not query them.
    pub fn broker_pool(&self) -> Option<Arc<Pool>> {
        self.broker_pool.load().upgrade()
    }

    pub fn set_measured(&self, brokers: Brokers, report: Bytes) {
        let at = Instant::now();
        let measured = Measured {
            at,
            brokers,
            report,
        };
        self.measured.store(Some(Arc::new(measured)));

        let facts = self.facts(&self.status());
        if let Some(highest) = facts.highest_broker_min_isr(&self.published().image) {
            self.min_isr.store(Some(Arc::new(highest)));
        }
    }

    /// Sets the `min.insync.replicas` that is assumed for the brokers until this node has measured
    /// it.
    pub fn assume_min_isr(&self, value: Option<usize>) {
        self.min_isr.store(value.map(Arc::new));
    }

    /// `min.insync.replicas` of the brokers' static configs. The last value of all brokers stays
    /// while one of them restarts. `own` is the value in the local config: a user's statement on an
    /// observer, but only a guess on a controller.
    pub fn min_isr(&self, own: Option<usize>) -> Option<usize> {
        let stated = if self.status().is_observer { own } else { None };
        let source = self.source.get();
        let view = source.broker_view();
        let reported = view.and_then(|view| view.highest_static_min_isr.value().copied());
        let measured = self.min_isr.load().as_deref().copied();
        stated.or(reported).or(measured).or(own)
    }

    /// Changes this node's report about itself. Only one thread calls this at a time.
    pub fn update_report(&self, change: impl FnOnce(&mut NodeReport)) {
        let mut report = NodeReport::clone(&self.report.load());
        change(&mut report);
        self.report.store(Arc::new(report));
    }

    pub fn set_credentials(&self, report: Arc<CredentialReport>) {
        self.credentials.store(report);
    }

    /// What this controller tells others of itself, without its findings.
    pub fn report(&self, status: &Status) -> NodeReport {
        let refusals = status.refusals.iter();
        let refusals = refusals.filter(|refusal| refusal.controller == status.node_id);
        let implementations = status.is_kraftd_by_node.iter();
        let kraftd_voters = implementations
            .filter(|(id, is_kraftd)| **is_kraftd && **id != status.node_id)
            .map(|(id, _)| *id);

        // A proven loss in another directory with the same node id does not apply to the voter.
        let held_voters = status.voters.iter().filter(|voter| {
            let key = ReplicaKey {
                id: voter.id,
                directory: voter.directory_id,
            };
            let mut proofs = status.proven_losses.iter();
            proofs.any(|proof| key.names(proof.replica))
        });

        NodeReport {
            refusals: refusals.cloned().collect(),
            uptime_ms: Some(status.uptime_ms),
            is_stopping: status.is_stopping,
            kraftd_voters: kraftd_voters.collect(),
            held_voters: held_voters.map(|voter| voter.id).collect(),
            protections: self.protections().unwrap_or_default().to_vec(),
            credentials: self.credentials.load_full(),
            ..NodeReport::clone(&self.report.load())
        }
    }

    /// The last answers of the other voters. Filled only while HTTP is on.
    pub const fn voters(&self) -> &RefreshedValue<BTreeMap<NodeId, VoterQueryResult>> {
        &self.voters
    }

    /// Whether the image comes from the log or from the brokers. Only a view from the brokers
    /// renews this value.
    pub const fn source(&self) -> &RefreshedValue<Source> {
        &self.source
    }

    fn measured(&self) -> Option<Arc<Measured>> {
        let last = self.measured.load_full();
        last.filter(|measured| measured.at.elapsed() < MEASUREMENT_AGE_MAX)
    }

    /// The encoded measurements of the brokers, for the view that this node reports to others.
    /// Empty if the node has no current ones.
    pub fn readings(&self) -> Bytes {
        let measured = self.measured();
        measured.map(|own| own.report.clone()).unwrap_or_default()
    }

    /// What this node knows of the controllers at the time of `status`.
    pub fn quorum_facts(&self, status: &Arc<Status>) -> ClusterFacts {
        let source = self.source.get();
        if let Some(view) = source.broker_view() {
            let mut facts = ClusterFacts::new(Vec::from_iter(view.leader_answer()), None);
            mark_voters_with_findings(&mut facts);
            facts.quorum.broker_notes.extend(self.own_notes());
            return ClusterFacts {
                source: Source::clone(&source),
                ..facts
            };
        }

        let published = self.published();
        let report = NodeReport {
            brokers: Some(published.image.brokers().keys().copied().collect()),
            ..self.report(status)
        };
        let answers = controller_answers(status, &published.image, report, &self.voters.get());
        let node = LocalNode {
            status: Arc::clone(status),
            last_applied: LastApplied {
                offset: published.end.prev(),
                time: published.last_timestamp,
            },
            expiring_certificates: status.expiring_certificates.clone(),
        };

        let mut facts = ClusterFacts::new(answers, Some(node));
        mark_voters_with_findings(&mut facts);
        facts.source.offset = Some(published.end.prev());
        // Unless content is missing, all skipped records have set unknown feature levels.
        if let Some(skipped) = &status.skipped_records
            && !status.lacks_content()
        {
            facts.source.unknown_feature_level = skipped.reasons.last().cloned();
        }
        facts
    }

    /// The facts of [`Self::quorum_facts`], and this node's own measurements.
    pub fn facts(&self, status: &Arc<Status>) -> ClusterFacts {
        let mut facts = self.quorum_facts(status);
        if let Some(round) = &*self.sampled.load() {
            facts.suspected_brokers = round.suspected_brokers(false);
        }
        let brokers = self.measured().map(|own| own.brokers.clone());
        let brokers = brokers.unwrap_or_default();
        if let Some(why) = why_no_broker_serves(&brokers)
            && facts.source.broker_view().is_none()
        {
            let text = format!("No broker of --bootstrap-server serves this node: {why}");
            let failure = FailureKind::Unreachable.with(text);
            facts
                .source
                .failed_sources
                .insert(NamedSource::Brokers, failure);
        }
        facts.address_tests = AddressTests::clone(&self.address_tests.load());
        facts.merge_current_measurements(brokers, &self.published().image);
        facts
    }

    pub fn set_protections(&self, statuses: Vec<ProtectionStatus>, image: &Image) {
        self.protections.store(Some(Arc::new(CheckedProtections {
            statuses: statuses.into(),
            mode: own::stored_default(image, PROTECTIONS).map(str::to_owned),
        })));
    }

    /// The last result of the protections' checks, or `None` before the first one. If the mode has
    /// changed since then, that result is outdated, so each protection is reported as unknown.
    fn protections(&self) -> Option<Arc<[ProtectionStatus]>> {
        let last = self.protections.load_full()?;
        if last.mode.as_deref() == own::stored_default(&self.published().image, PROTECTIONS) {
            return Some(Arc::clone(&last.statuses));
        }

        Some(Arc::new(Protection::ALL.map(|protection| {
            ProtectionStatus {
                protection,
                state: ProtectionState::Unknown,
                reason: format!("{PROTECTIONS} has just changed"),
                remedy: "Try again in a few seconds.".to_owned(),
            }
        })))
    }

    fn own_notes(&self) -> Vec<BrokerNote> {
        let sampled = self.sampled.load();
        let found = sampled.iter();
        let diagnoses = found.flat_map(|found| &found.diagnoses);
        diagnoses.map(SickBroker::note).collect()
    }

    pub fn set_status(&self, mut status: Status) {
        status.broker_notes.extend(self.own_notes());
        if let Some(own) = self.protections() {
            status.protections.insert(status.node_id, own);
        }
        status.rehearsal_counts = self.rehearsed.load().as_deref().copied();
        self.status
            .store(Arc::new((Arc::new(status), Instant::now())));
    }
}
