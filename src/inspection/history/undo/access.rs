//! Finds the undo commands that give a principal more access. Someone may have revoked it for a
//! good reason, so the script has them commented out.

use kraftd_core::controller::security::authorize::ALLOW;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::{LISTENER_PREFIX, PROTECTED_TOPICS, split_list};
use kraftd_diagnosis::remedies::Action;

use super::step::Step;

/// The beginnings of the broker configs that decide who can connect, and as which principal.
const AUTHENTICATION_CONFIGS: [&str; 6] = [
    LISTENER_PREFIX,
    "listener.security.protocol.map",
    "listeners",
    "principal.builder.class",
    "sasl.",
    "ssl.",
];

/// Turns the commands of `step` into comments if they can widen access, and says why.
pub(super) fn mark_wider_access(now: &Image, step: &mut Step<'_>) {
    let mut actions = step.remedies.iter().map(|remedy| &remedy.action);
    if let Some(effect) = actions.find_map(|action| access_widening(now, action)) {
        step.require_consent(&format!("Undoing this change {effect}."));
    }
}

fn access_widening(now: &Image, action: &Action) -> Option<&'static str> {
    match action {
        Action::AddAcl(acl) if acl.permission_type == ALLOW => {
            Some("grants a permission that was revoked")
        }
        Action::RemoveAcl(acl) if acl.permission_type != ALLOW => Some("lifts a denial"),
        Action::SetConfig(resource, key, value) => widening_by_config(now, resource, key, value),
        Action::DeleteConfigs(resource, keys) => keys
            .iter()
            .find_map(|key| widening_by_config(now, resource, key, "")),
        _ => None,
    }
}

fn widening_by_config(
    now: &Image,
    resource: &ConfigResource,
    key: &str,
    restored_value: &str,
) -> Option<&'static str> {
    if key == PROTECTED_TOPICS {
        let present_value = now.config(resource)?.get(key)?;
        let restored_patterns = split_list(restored_value);
        let drops_pattern = split_list(present_value)
            .iter()
            .any(|pattern| !restored_patterns.contains(pattern));
        return drops_pattern.then_some("can allow the deletion of topics that are protected now");
    }

    let mut prefixes = AUTHENTICATION_CONFIGS.iter();
    prefixes
        .any(|prefix| key.starts_with(prefix))
        .then_some("can admit clients that are rejected now")
}
