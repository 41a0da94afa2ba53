//! What one response shows of the node.

use std::sync::Arc;

use kraftd_core::node::Status;
use kraftd_core::types::NodeId;
use kraftd_diagnosis::Scope;
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_security::transport::Expiry;

use crate::inspection::history::client_events::ChangeLog;
use crate::inspection::source::client_changes::RecentChanges;
use crate::inspection::source::live::Live;
use crate::inspection::source::observation::Observation;

/// The metadata, and the state of the node at the time of a request.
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
}
