//! Shows that the operator has turned the protections off. That is deliberate, so it is reported as
//! a mode and not as a finding.

use kraftd_core::keys::PROTECTIONS;
use kraftd_core::types::format::list;
use kraftd_core::types::quote;

use crate::facts::subject::Subject;

/// Describes the mode in which kraftd elects partition leaders as the Java controller does, with
/// the configs that still make it behave differently. Returns `None` if the protections are
/// enabled, as they are by default.
pub(crate) fn describe_opt_out(subject: &Subject<'_>) -> Option<String> {
    let policy = subject.protection_policy();
    if policy.protections_enabled() {
        return None;
    }

    let mut text = format!("protections off ({PROTECTIONS}=false)");
    let configs = policy.configs_departing_from_kafka();
    let exceptions = list(configs.map(|(key, value)| format!("{key}={}", quote(value))));
    if !exceptions.is_empty() {
        text += &format!(", except for {exceptions}");
    }
    Some(text)
}
