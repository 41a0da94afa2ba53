//! The operator's choice of Java's partition elections. That choice is no finding.

use std::fmt;

use kraftd_core::keys::{PROTECTIONS, TRUSTED_DISKS};
use kraftd_core::types::format::list;
use kraftd_core::types::protection::{Force, Protection};
use kraftd_core::types::quote;

use crate::facts::subject::Subject;

pub(crate) struct JavaMode {
    /// The keys that override the mode, with their values.
    exceptions: Vec<(&'static str, String)>,
}

impl JavaMode {
    /// `None` with the default protections.
    pub(crate) fn of(subject: &Subject<'_>) -> Option<Self> {
        let (policy, quorum) = (subject.policy(), subject.quorum());
        let reported = quorum
            .leader
            .and_then(|id| quorum.force_at(id, Protection::ReplacedDisks));
        // A leader of release 0.5.0 ignores the key.
        let is_ignored = policy.is_off_by_opt_out(TRUSTED_DISKS)
            && matches!(reported, Some(Force::On | Force::Off));
        let exceptions = || {
            policy
                .configs_departing_from_kafka()
                .map(|(key, value)| (key, quote(value)))
        };
        (!policy.protections_enabled() && !is_ignored).then(|| Self {
            exceptions: exceptions().collect(),
        })
    }
}

impl fmt::Display for JavaMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "protections off ({PROTECTIONS}=false)")?;
        if self.exceptions.is_empty() {
            return Ok(());
        }
        let lines = self.exceptions.iter();
        let lines = lines.map(|(key, value)| format!("{key}={value}"));
        write!(f, ", except for {}", list(lines))
    }
}
