//! What one response shows of the node, and the verdict on it.

use std::sync::Arc;

use super::reader::Metadata;
use crate::advice::health::{self, Applied};
use crate::advice::{Finding, QuorumFacts, Scope, Severity, Subject, Verdict, node};
use crate::net::{Expiry, Urgency};
use crate::node::Status;
use crate::observe::Provenance;
use crate::types::Timestamp;
use crate::types::format::{age_ms, duration};

pub(super) struct Facts {
    pub(super) now: Timestamp,
    pub(super) status: Arc<Status>,
    /// From `status`.
    pub(super) quorum: QuorumFacts,
    pub(super) metadata: Metadata,
    /// Each listener with TLS, and when its certificate expires.
    pub(super) certificates: Vec<(String, Expiry)>,
}

pub(super) const fn applied(Provenance { offset, time, .. }: Provenance) -> Applied {
    Applied { offset, time }
}

impl Facts {
    pub(super) fn why_not_ready(&self) -> Option<String> {
        health::why_not_ready(&self.status, applied(self.metadata.provenance), self.now)
    }

    /// The whole cluster, with lists of a limited length.
    pub(super) fn subject(&self) -> Subject<'_> {
        Subject {
            counts: &self.metadata.counts,
            timeline: &self.metadata.timeline,
            quorum: &self.quorum,
            now: self.now,
            as_of: self.now,
            scope: Scope::Cluster,
            lists_all: false,
        }
    }

    pub(super) fn verdict(&self, subject: &Subject<'_>) -> Verdict {
        let (status, now) = (&self.status, self.now);
        let mut findings = node::findings(status, applied(self.metadata.provenance), now);
        let certificates = self.certificates.iter();
        findings.extend(certificates.filter_map(|(name, it)| certificate(name, it, now)));
        let overview = node::overview(status, &self.metadata.image, now);
        Verdict::new(Some(subject), findings, overview)
    }
}

fn certificate(listener: &str, expiry: &Expiry, now: Timestamp) -> Option<Finding> {
    let (severity, state) = match expiry.urgency(now) {
        Urgency::Expired => (Severity::Critical, "has expired".to_owned()),
        Urgency::Overdue | Urgency::Imminent => {
            let left = duration(age_ms(now, expiry.end));
            (Severity::Degraded, format!("expires in {left}"))
        }
        Urgency::None | Urgency::Due => return None,
    };
    let text = format!("The certificate of listener {listener} {state}.");
    let advice = "Replace its key store; this node reloads the file.";
    Some(Finding::new("certificate", severity, text, advice))
}
