//! The order of the steps that can erase messages. Between two of their commands, no topic may lose
//! more than it does at the end.

use std::cmp::Reverse;

use kraftd_core::image::{ConfigResource, Image, configs};
use kraftd_diagnosis::remedies::MayLose;
use kraftd_diagnosis::remedies::retention::{is_cleanup_policy, may_erase};

use super::step::Step;
use crate::inspection::history::change::Change;

const CLUSTER_POLICY: &str = "log.cleanup.policy";

/// The place of a step in the script.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Harmless,
    /// A policy that begins no deletion comes before a shorter retention.
    EarlyPolicy(Layering),
    Retention(Layering),
    /// The policy `delete` begins after each retention has its final value.
    LatePolicy(Layering),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Layering {
    /// The step sets a value. An override is set before the default that it overrides changes.
    Sets(Level),
    /// The step removes a value. An override is removed after the default that then applies has
    /// changed.
    Removes(Reverse<Level>),
}

/// The level at which a config is set, in the order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Topic,
    Broker,
    Cluster,
}

const TOPIC_REMOVAL: Layering = Layering::Removes(Reverse(Level::Topic));

/// Moves the steps that can erase messages to the end. All other steps keep their order.
pub(super) fn sort(now: &Image, steps: &mut [Step<'_>]) {
    let has_late_default = steps.iter().any(|step| match turn(now, step) {
        Turn::LatePolicy(Layering::Sets(level) | Layering::Removes(Reverse(level))) => {
            level != Level::Topic
        }
        _ => false,
    });

    steps.sort_by_cached_key(|step| match turn(now, step) {
        // Without its override, the topic would inherit a default policy that a later step
        // replaces.
        Turn::EarlyPolicy(TOPIC_REMOVAL) if has_late_default => Turn::LatePolicy(TOPIC_REMOVAL),
        other => other,
    });
}

fn turn(now: &Image, step: &Step<'_>) -> Turn {
    let Change::Config(change) = &step.event.change else {
        return Turn::Harmless;
    };
    let value = |resource: &ConfigResource, key: &str| now.config(resource)?.get(key);
    let present = value(&change.resource, &change.key);
    let old = change.values.before.as_deref();

    let mut remedies = step.remedies.iter();
    let is_comment = remedies.any(|remedy| remedy.may_lose != MayLose::Nothing);
    if !is_comment || !may_erase(&change.key, present, old) {
        return Turn::Harmless;
    }

    let level = match change.resource.kind {
        configs::TOPIC => Level::Topic,
        _ if change.resource.name.is_empty() => Level::Cluster,
        _ => Level::Broker,
    };
    let layering = match old {
        Some(_) => Layering::Sets(level),
        None => Layering::Removes(Reverse(level)),
    };
    if !is_cleanup_policy(&change.key) {
        return Turn::Retention(layering);
    }

    let deletes = |policy: &str| policy.contains("delete");
    let effective = present.or_else(|| value(&ConfigResource::all_brokers(), CLUSTER_POLICY));
    if old.is_none_or(deletes) && !effective.is_some_and(deletes) {
        Turn::LatePolicy(layering)
    } else {
        Turn::EarlyPolicy(layering)
    }
}
