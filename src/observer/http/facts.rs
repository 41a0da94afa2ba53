//! What one response shows of the node.

use std::sync::Arc;

use kraftd_core::controller::Settings;
use kraftd_core::node::Status;
use kraftd_core::types::NodeId;
use kraftd_diagnosis::Scope;
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_diagnosis::access::{Answer, Question};
use kraftd_shell::net::Expiry;

use crate::observer::history::client_events::ChangeLog;
use crate::observer::source::client_changes::RecentChanges;
use crate::observer::source::live::Live;
use crate::observer::source::observation::Observation;

pub(super) struct Facts {
    pub(super) seen: Observation,
    pub(super) status: Arc<Status>,
    pub(super) acceptance: Arc<Acceptance>,
    /// Each listener with TLS, and when its certificate expires.
    pub(super) certificates: Vec<(String, Expiry)>,
}

impl Facts {
    /// What the controller `id` runs: `kraftd` or `Java`.
    pub(super) fn implementation(&self, id: NodeId) -> Option<&'static str> {
        let is_kraftd = *self.status.is_kraftd_by_node.get(&id)?;
        Some(if is_kraftd { "kraftd" } else { "Java" })
    }

    /// The changes to show beside the verdict. `None` with broker access only.
    pub(super) fn recent_changes(&self, live: &Live, scope: Scope<'_>) -> Option<RecentChanges> {
        ChangeLog::of_node(live.recent(), self.status.started_at).recent(&self.seen, scope)
    }

    /// Answers a question about access. What it leaves open comes from this node's authorizer.
    pub(super) fn answer(&self, settings: &Settings, mut question: Question<'_>) -> Answer {
        let is_open = question.super_users.is_none() || question.allows_without_acl.is_none();
        let own = if is_open {
            settings.authorizer.as_ref()
        } else {
            None
        };
        if let Some(rules) = own {
            question
                .super_users
                .get_or_insert_with(|| rules.super_users.clone());
            question
                .allows_without_acl
                .get_or_insert(rules.allow_everyone_if_no_acl_found);
        }

        let mut answer = self.seen.access(&question);
        let note = "Assumed: the nodes that authorize the request have this node's super.users and \
                    allow.everyone.if.no.acl.found (override with the parameters super-users and \
                    allow-if-no-acl).";
        answer.assumptions.extend(own.map(|_| note.to_owned()));
        answer
    }
}
