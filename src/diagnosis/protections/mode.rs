//! Shows that the operator has turned the protections off. That is a choice, and so no finding.

use std::fmt;

use kraftd_core::keys::{PROTECTIONS, TRUSTED_DISKS};
use kraftd_core::types::format::list;
use kraftd_core::types::protection::{Force, Protection};
use kraftd_core::types::quote;

use crate::facts::subject::Subject;

/// The mode in which kraftd elects partition leaders as the Java controller does.
pub(crate) struct ProtectionsOff {
    /// The configs that still make kraftd depart from Kafka in this mode, with their values.
    exceptions: Vec<(&'static str, String)>,
}

impl ProtectionsOff {
    /// Returns `None` if the protections are enabled, as they are by default.
    pub(crate) fn of(subject: &Subject<'_>) -> Option<Self> {
        let policy = subject.safeguard_policy();
        let quorum = subject.quorum();

        // A leader of release 0.5.0 ignores the opt-out. That shows in its report, which then does
        // not call this protection unused.
        let reported = quorum
            .leader
            .and_then(|id| quorum.protection_state_at(id, Protection::ReplacedDisks));
        let is_ignored = policy.is_off_by_opt_out(TRUSTED_DISKS)
            && matches!(reported, Some(Force::On | Force::Off));
        if policy.protections_enabled() || is_ignored {
            return None;
        }

        let exceptions = policy.configs_departing_from_kafka();
        Some(Self {
            exceptions: exceptions.map(|(key, value)| (key, quote(value))).collect(),
        })
    }
}

impl fmt::Display for ProtectionsOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "protections off ({PROTECTIONS}=false)")?;
        if self.exceptions.is_empty() {
            return Ok(());
        }
        let configs = self.exceptions.iter();
        let configs = configs.map(|(key, value)| format!("{key}={value}"));
        write!(f, ", except for {}", list(configs))
    }
}
