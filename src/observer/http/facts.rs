//! What one response shows of the node, and the verdict on it.

use std::sync::Arc;

use kraftd_core::controller::Settings;
use kraftd_core::node::Status;
use kraftd_core::types::FailureKind;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{Failure, NodeId, Timestamp};
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_diagnosis::access::{Answer, Evidence, Question};
use kraftd_diagnosis::checks::agreement::with_authorizer;
use kraftd_diagnosis::health::{self};
use kraftd_diagnosis::{ClusterFacts, Scope, Subject, stop};
use kraftd_shell::net::Expiry;

use super::reader::Metadata;

pub(super) struct Facts {
    pub(super) now: Timestamp,
    pub(super) status: Arc<Status>,
    pub(super) cluster: ClusterFacts,
    pub(super) metadata: Metadata,
    pub(super) acceptance: Arc<Acceptance>,
    /// Each listener with TLS, and when its certificate expires.
    pub(super) certificates: Vec<(String, Expiry)>,
}

impl Facts {
    pub(super) fn why_not_ready(&self) -> Option<String> {
        health::why_not_ready(&self.status, self.metadata.provenance.applied(), self.now)
    }

    /// Whether this node has understood all metadata, and the brokers hide no topic.
    pub(super) fn is_complete(&self) -> bool {
        let source = &self.cluster.source;
        let is_too_new = source
            .obstacle
            .as_ref()
            .is_some_and(|why| why.kind == FailureKind::TooNew);
        self.status.incomplete.is_none()
            && source.unknown_level.is_none()
            && !is_too_new
            && source
                .broker_view()
                .is_none_or(|view| view.doubt(&self.metadata.image).is_none())
    }

    /// `kraftd` or `Java`.
    pub(super) fn implementation(&self, id: NodeId) -> Option<&'static str> {
        let is_kraftd = *self.status.is_kraftd.get(&id)?;
        Some(if is_kraftd { "kraftd" } else { "Java" })
    }

    /// What the question leaves open comes from this node's authorizer.
    pub(super) fn answer(&self, settings: &Settings, mut question: Question<'_>) -> Answer {
        let is_open = question.super_users.is_none() || question.allows_without_acl.is_none();
        let own = settings.authorizer.as_ref().filter(|_| is_open);
        if let Some(rules) = own {
            let (users, default) = (&mut question.super_users, &mut question.allows_without_acl);
            users.get_or_insert_with(|| rules.super_users.clone());
            default.get_or_insert(rules.allow_everyone_if_no_acl_found);
        }
        let skips = self
            .status
            .lacks_content()
            .then(|| "this node has skipped records".to_owned());
        let hidden = self
            .cluster
            .source
            .broker_view()
            .filter(|view| !view.knows_acls)
            .map(|_| "the brokers do not list the ACLs".to_owned());
        let doubt = skips.or(hidden).or_else(|| self.why_not_ready());
        let mut answer = question.answer(Evidence {
            acls: self.metadata.image.acls(),
            added: &|id| self.metadata.timeline.acl_added(id),
            now: self.now,
            doubt: doubt.as_deref(),
        });
        let open = with_authorizer(&self.cluster, false);
        answer.doubt_denial(question.operation, &open);
        let note = "Assumed: the brokers have this node's super.users and \
                    allow.everyone.if.no.acl.found (super-users, allow-if-no-acl).";
        answer.notes.extend(own.map(|_| note.to_owned()));
        answer
    }

    /// # Errors
    /// A sentence if a node or the rack does not exist.
    pub(super) fn can_stop(
        &self,
        mut question: stop::Question<'_>,
    ) -> Result<stop::Answer, Failure> {
        question.min_isr = question
            .min_isr
            .or_else(|| self.metadata.counts.default_min_isr.stated());
        let (status, offset) = (&self.status, self.metadata.provenance.offset);
        let reported = status.report_time();
        let has_log = status.brokers.is_none();
        // A no-op record is often under way.
        let lags = has_log && status.high_watermark > Some(offset.next().next());
        let doubt = if status.lacks_content() {
            Some("This node has skipped records.")
        } else if status.source.is_some() {
            Some("Files do not show which nodes run: ask with `kraftd can-stop`.")
        } else if self.cluster.quorum.leader.is_none()
            || (has_log && age_ms(reported, self.now) > STOP_EVIDENCE_MS)
        {
            Some("This node has no current report from the leader.")
        } else {
            lags.then_some("This node has not applied the newest records yet.")
        };
        let not_ready = self.why_not_ready();
        question.answer(stop::Evidence {
            image: &self.metadata.image,
            offset,
            facts: &self.cluster,
            doubt: not_ready.as_deref().or(doubt),
        })
    }

    /// The whole cluster, with lists of a limited length.
    pub(super) fn subject(&self) -> Subject<'_> {
        Subject {
            counts: &self.metadata.counts,
            timeline: &self.metadata.timeline,
            facts: &self.cluster,
            now: self.now,
            as_of: self.now,
            scope: Scope::Cluster,
            lists_all: false,
        }
    }
}
