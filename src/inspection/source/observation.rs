//! Everything that is known about a cluster at one time. A command and the HTTP reader of a running
//! node both build an observation, and `status`, `can-stop` and `access` start from it.

use std::sync::Arc;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Image;
use kraftd_core::node::Status;
use kraftd_core::types::Timestamp;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_diagnosis::checks::agreement::nodes_by_authorizer_presence;
use kraftd_diagnosis::checks::quorum;
use kraftd_diagnosis::facts::source::{SourceKind, describe_log_end};
use kraftd_diagnosis::{
    ClusterFacts, Counts, MinIsrDefaults, Scope, Severity, Subject, Timeline, access, health, stop,
};
use serde_json::{Value, json};

use crate::inspection::tree::{Leaf, Provenance};

const DRILL_CAVEAT: &str = "This is a restore drill, which does not show the real cluster.";

/// The committed metadata at one offset.
#[derive(Clone)]
pub struct Metadata {
    pub image: Image,
    /// The image's position. Its offset is that of the cluster only if the image comes from the
    /// log.
    pub provenance: Provenance,
    /// The counts of the partitions by condition. For a command, they are empty until
    /// [`Observation::count`].
    pub counts: Arc<Counts>,
    /// The timeline of the image. It is empty for an earlier state, and until the log is read.
    pub timeline: Arc<Timeline>,
}

impl Metadata {
    /// The metadata of an image that does not come from a log.
    pub fn of(image: Image) -> Self {
        Self {
            image,
            provenance: Provenance::NONE,
            counts: Arc::default(),
            timeline: Arc::default(),
        }
    }
}

/// Why an observation may differ from the cluster. Each `String` is a sentence for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    NotReady(String),
    NoMetadata,
    /// The source is a restore drill.
    Drill,
    /// A directory or a backup, with the time of its end.
    Files(String),
    /// An observer follows the files of a node.
    Mirror,
    LacksRecords,
    /// A newer Kafka release has written a level or a record.
    TooNew,
    /// The broker that has answered may be behind the quorum.
    OldView(String),
    HiddenTopics,
    HiddenAcls,
    NoReport(String),
    /// A node has not applied all that the leader has committed.
    Behind,
    /// A source that the user has named refuses or does not respond.
    FailedSource,
}

impl Doubt {
    /// Whether the observation may lack something that its sources have.
    const fn means_incomplete(&self) -> bool {
        match self {
            Self::NoMetadata | Self::LacksRecords | Self::TooNew => true,
            Self::OldView(_) | Self::HiddenTopics | Self::FailedSource => true,
            Self::NotReady(_) | Self::Drill | Self::Files(_) | Self::Mirror => false,
            Self::HiddenAcls | Self::NoReport(_) | Self::Behind => false,
        }
    }

    /// The message if this doubt prevents `can-stop` from telling which nodes are running. Hidden
    /// topics and failed sources do not: `can-stop` has its own rules for them.
    fn can_stop_caveat(&self) -> Option<&str> {
        Some(match self {
            Self::NotReady(text) | Self::OldView(text) | Self::NoReport(text) => text,
            Self::NoMetadata => "The metadata is unknown.",
            Self::Drill => DRILL_CAVEAT,
            Self::Files(_) => {
                "A log directory shows neither the state of the quorum nor later changes; use \
                 --bootstrap-controller."
            }
            Self::Mirror => {
                "A log directory does not show which nodes are running: run `kraftd can-stop` \
                 against the cluster."
            }
            Self::LacksRecords => {
                "Metadata records are missing, or unknown to this release of kraftd."
            }
            Self::Behind => "This node has not applied the newest records yet.",
            Self::TooNew | Self::HiddenTopics | Self::HiddenAcls | Self::FailedSource => {
                return None;
            }
        })
    }

    /// Why the ACLs may not be those of the cluster.
    fn acl_caveat(&self) -> Option<&str> {
        match self {
            Self::NotReady(text) | Self::OldView(text) => Some(text),
            Self::NoMetadata | Self::LacksRecords => {
                Some("metadata records are missing from the source")
            }
            Self::HiddenAcls => Some("the brokers do not list the ACLs"),
            Self::Files(_) | Self::Mirror | Self::TooNew | Self::FailedSource => None,
            Self::Drill | Self::HiddenTopics | Self::NoReport(_) | Self::Behind => None,
        }
    }
}

pub struct Observation {
    pub metadata: Metadata,
    pub cluster: ClusterFacts,
    pub cluster_id: Option<String>,
    /// `min.insync.replicas` of the brokers' static configs, if it does not follow from `cluster`.
    pub stated_min_isr: Option<usize>,
    /// The status of the node that has made the observation; `None` for a command.
    pub status: Option<Arc<Status>>,
    pub now: Timestamp,
}

impl Observation {
    pub const fn image(&self) -> &Image {
        &self.metadata.image
    }

    /// The position of the image in the log, or `None` if it does not come from the log.
    pub fn position(&self) -> Option<Provenance> {
        match self.cluster.source.kind {
            SourceKind::Log | SourceKind::Files { .. } => Some(self.metadata.provenance),
            SourceKind::Brokers(_) | SourceKind::Nothing => None,
        }
    }

    pub fn min_isr(&self) -> Option<usize> {
        self.cluster
            .static_min_isr(self.image(), self.stated_min_isr)
    }

    /// Counts the partitions by condition. That reads all partitions, and only [`Self::subject`]
    /// needs it.
    pub fn count(&mut self) {
        let defaults = MinIsrDefaults::new(self.image(), self.min_isr());
        Arc::make_mut(&mut self.metadata.counts).update(&self.metadata.image, defaults);
    }

    pub fn why_not_ready(&self) -> Option<String> {
        let applied = self.metadata.provenance.applied();
        health::why_not_ready(self.status.as_ref()?, applied, self.now)
    }

    /// The reasons why this observation may differ from the cluster, the gravest first.
    pub fn doubts(&self) -> Vec<Doubt> {
        let source = &self.cluster.source;
        let status = self.status.as_deref();

        let mut all = Vec::from_iter(self.why_not_ready().map(Doubt::NotReady));
        all.extend(source.is_drill.then_some(Doubt::Drill));
        match &source.kind {
            SourceKind::Log => {}
            SourceKind::Nothing => all.push(Doubt::NoMetadata),
            SourceKind::Files { end, .. } => {
                let end = describe_log_end(*end, self.now);
                all.push(Doubt::Files(format!("{end}; later changes are unknown.")));
            }
            SourceKind::Brokers(view) => {
                all.extend(view.why_outdated().map(|lack| Doubt::OldView(lack.text)));
                let hidden_topics = view.why_topics_hidden(self.image());
                all.extend(hidden_topics.map(|_| Doubt::HiddenTopics));
                all.extend((!view.knows_acls).then_some(Doubt::HiddenAcls));
            }
        }

        let lacks_records = source.lacks_records || status.is_some_and(Status::lacks_content);
        all.extend(lacks_records.then_some(Doubt::LacksRecords));

        let read_failure = source.log_read_failure.as_ref();
        let is_too_new = source.unknown_feature_level.is_some()
            || status.is_some_and(|own| own.skipped_records.is_some())
            || read_failure.is_some_and(|why| why.kind == FailureKind::TooNew);
        all.extend(is_too_new.then_some(Doubt::TooNew));
        if !source.failed_sources.is_empty() {
            all.push(Doubt::FailedSource);
        }
        all.extend(status.map_or_else(
            || self.missing_leader_report(),
            |own| self.local_node_doubt(own),
        ));
        all
    }

    /// The doubt of a command that got no DescribeQuorum response from a leader.
    fn missing_leader_report(&self) -> Option<Doubt> {
        self.cluster.quorum.leader.is_none().then(|| {
            let mut findings = quorum::findings(&self.cluster, self.now).into_iter();
            let unknown = findings.find(|found| found.severity == Severity::Unknown);
            let silence = || "The quorum leader did not list the voters and observers.".to_owned();
            Doubt::NoReport(unknown.map_or_else(silence, |found| found.text))
        })
    }

    /// The doubt that follows from the state of the node that has made this observation.
    fn local_node_doubt(&self, status: &Status) -> Option<Doubt> {
        let end = self.position().map(|end| end.offset);
        let is_late = end.is_some() && age_ms(status.report_time(), self.now) > STOP_EVIDENCE_MS;
        if status.followed_files.is_some() {
            Some(Doubt::Mirror)
        } else if self.cluster.quorum.leader.is_none() || is_late {
            let text = "This node has no current report from the quorum leader.";
            Some(Doubt::NoReport(text.to_owned()))
        } else {
            // A lag of one record is tolerated, because a no-op record is often committed but not
            // yet applied.
            (status.high_watermark > Some(end?.next().next())).then_some(Doubt::Behind)
        }
    }

    /// Whether all named sources serve, the image has all their metadata, and this release has
    /// understood it.
    pub fn is_complete(&self) -> bool {
        !self.doubts().iter().any(Doubt::means_incomplete)
    }

    /// A sentence on why the image may be older than the cluster's metadata. It is a caveat for an
    /// answer, and does not prevent one.
    pub fn staleness(&self) -> Option<String> {
        self.doubts().into_iter().find_map(|doubt| match doubt {
            Doubt::Files(text) | Doubt::OldView(text) => Some(text),
            Doubt::Drill => Some(DRILL_CAVEAT.to_owned()),
            _ => None,
        })
    }

    pub fn why_no_stop(&self) -> Option<String> {
        let doubts = self.doubts();
        let reason = doubts.iter().find_map(Doubt::can_stop_caveat);
        reason.map(str::to_owned)
    }

    /// The input for a diagnosis of the whole cluster, with lists of a limited length.
    pub fn subject(&self) -> Subject<'_> {
        Subject {
            counts: &self.metadata.counts,
            timeline: &self.metadata.timeline,
            facts: &self.cluster,
            now: self.now,
            as_of: match self.cluster.source.kind {
                SourceKind::Files { end, .. } => end.time,
                SourceKind::Log | SourceKind::Brokers(_) | SourceKind::Nothing => self.now,
            },
            scope: Scope::Cluster,
            lists_all: false,
        }
    }

    /// The keys of the status document that describe the source.
    pub fn source_keys(&self) -> Value {
        json!({
            "clusterId": self.cluster_id,
            "complete": self.is_complete(),
            "provenance": self.position().map(|end| Leaf::Provenance(end).json(false)),
        })
    }

    /// Answers whether the nodes of the question can be stopped safely.
    ///
    /// # Errors
    /// A sentence if a node or the rack does not exist.
    pub fn can_stop(&self, mut question: stop::Question<'_>) -> Result<stop::Answer, Failure> {
        question.min_isr = question.min_isr.or(self.stated_min_isr);
        question.answer(stop::Evidence {
            image: self.image(),
            offset: self.metadata.provenance.offset,
            facts: &self.cluster,
            unreliable_reason: self.why_no_stop().as_deref(),
        })
    }

    pub fn access(&self, question: &access::Question<'_>) -> access::Answer {
        let doubts = self.doubts();
        let mut answer = question.answer(access::Evidence {
            acls: self.image().acls(),
            time_added: &|id| self.metadata.timeline.acl_added_at(id),
            now: self.now,
            unreliable_reason: doubts.iter().rev().find_map(Doubt::acl_caveat),
        });

        let without_authorizer = nodes_by_authorizer_presence(&self.cluster, false);
        answer.mark_denial_unknown_if_unsecured(question, &without_authorizer);
        if let Some(why) = self.staleness() {
            let assumption = format!("Assumed: the ACLs are current. {why}");
            answer.assumptions.push(assumption);
        }
        answer
    }
}
