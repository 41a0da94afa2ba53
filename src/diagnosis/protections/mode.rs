//! Shows that the operator has turned the protections off. That is deliberate, so it is reported as
//! a mode and not as a finding.

use std::fmt;

use kraftd_core::keys::PROTECTIONS;
use kraftd_core::types::format::list;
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
        if policy.protections_enabled() {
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
