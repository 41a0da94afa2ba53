//! Shows that the operator has turned the protections off. That is deliberate, so it is reported as
//! a mode and not as a finding.

use std::fmt;

use kraftd_core::keys::{PROTECTIONS, TRUSTED_DISKS};
use kraftd_core::types::format::list;
use kraftd_core::types::protection::{Force, Protection};
use kraftd_core::types::quote;

use crate::facts::subject::Subject;

/// The mode in which kraftd elects partition leaders as the Java controller does.
pub(crate) struct ProtectionsOff {
    /// The configs, with their values, that make kraftd behave differently from the Java controller
    /// even though the protections are off.
    overriding_configs: Vec<(&'static str, String)>,
}

impl ProtectionsOff {
    /// Returns `None` if the protections are enabled, as they are by default.
    pub(crate) fn of(subject: &Subject<'_>) -> Option<Self> {
        let policy = subject.safeguard_policy();
        let quorum = subject.quorum();

        // An active controller of release 0.5.0 ignores the config that turns the protections off.
        // It then reports the protection against replaced disks as on or off, instead of as unused.
        let reported_state = quorum
            .leader
            .and_then(|id| quorum.protection_state_at(id, Protection::ReplacedDisks));
        let is_opt_out_ignored = policy.is_off_by_opt_out(TRUSTED_DISKS)
            && matches!(reported_state, Some(Force::On | Force::Off));
        if policy.protections_enabled() || is_opt_out_ignored {
            return None;
        }

        let exceptions = policy.configs_departing_from_kafka();
        Some(Self {
            overriding_configs: exceptions.map(|(key, value)| (key, quote(value))).collect(),
        })
    }
}

impl fmt::Display for ProtectionsOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "protections off ({PROTECTIONS}=false)")?;
        if self.overriding_configs.is_empty() {
            return Ok(());
        }
        let configs = self.overriding_configs.iter();
        let configs = configs.map(|(key, value)| format!("{key}={value}"));
        write!(f, ", except for {}", list(configs))
    }
}
