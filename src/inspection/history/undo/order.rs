//! The order of the steps that can erase messages. Between two of their commands, no topic may lose
//! more than it does at the end.

use std::cmp::Reverse;

use kraftd_core::image::{ConfigResource, Image, configs};
use kraftd_diagnosis::remedies::MayLose;
use kraftd_diagnosis::remedies::retention::{is_cleanup_policy, may_erase};

use super::step::Step;
use crate::inspection::history::change::Change;

const LOG_CLEANUP_POLICY: &str = "log.cleanup.policy";

/// The place of a step in the script.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StepOrder {
    Harmless,
    /// A `cleanup.policy` that does not enable deletion is restored before a shorter retention.
    EarlyPolicy(OverrideOrder),
    Retention(OverrideOrder),
    /// `cleanup.policy=delete` is restored only after each retention has its final value.
    LatePolicy(OverrideOrder),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum OverrideOrder {
    /// The step sets a value. An override is set before the default that it overrides changes.
    Sets(ConfigLevel),
    /// The step removes a value. An override is removed after the default that then applies has
    /// changed.
    Removes(Reverse<ConfigLevel>),
}

/// The level at which a config is set, in the order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ConfigLevel {
    Topic,
    Broker,
    Cluster,
}

const TOPIC_REMOVAL: OverrideOrder = OverrideOrder::Removes(Reverse(ConfigLevel::Topic));

/// Moves the steps that can erase messages to the end. All other steps keep their order.
pub(super) fn sort(now: &Image, steps: &mut [Step<'_>]) {
    let has_late_default = steps.iter().any(|step| match step_order(now, step) {
        StepOrder::LatePolicy(
            OverrideOrder::Sets(level) | OverrideOrder::Removes(Reverse(level)),
        ) => level != ConfigLevel::Topic,
        _ => false,
    });

    steps.sort_by_cached_key(|step| match step_order(now, step) {
        // Without its override, the topic would inherit a default policy that a later step
        // replaces.
        StepOrder::EarlyPolicy(TOPIC_REMOVAL) if has_late_default => {
            StepOrder::LatePolicy(TOPIC_REMOVAL)
        }
        other => other,
    });
}

fn step_order(now: &Image, step: &Step<'_>) -> StepOrder {
    let Change::Config(change) = &step.event.change else {
        return StepOrder::Harmless;
    };
    let value = |resource: &ConfigResource, key: &str| now.config(resource)?.get(key);
    let present = value(&change.resource, &change.key);
    let old = change.values.before.as_deref();

    let mut remedies = step.remedies.iter();
    let is_comment = remedies.any(|remedy| remedy.may_lose != MayLose::Nothing);
    if !is_comment || !may_erase(&change.key, present, old) {
        return StepOrder::Harmless;
    }

    let level = match change.resource.kind {
        configs::TOPIC => ConfigLevel::Topic,
        _ if change.resource.name.is_empty() => ConfigLevel::Cluster,
        _ => ConfigLevel::Broker,
    };
    let layering = match old {
        Some(_) => OverrideOrder::Sets(level),
        None => OverrideOrder::Removes(Reverse(level)),
    };
    if !is_cleanup_policy(&change.key) {
        return StepOrder::Retention(layering);
    }

    let deletes = |policy: &str| policy.contains("delete");
    let effective = present.or_else(|| value(&ConfigResource::all_brokers(), LOG_CLEANUP_POLICY));
    if old.is_none_or(deletes) && !effective.is_some_and(deletes) {
        StepOrder::LatePolicy(layering)
    } else {
        StepOrder::EarlyPolicy(layering)
    }
}
