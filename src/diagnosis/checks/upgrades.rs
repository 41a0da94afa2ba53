//! Advice on the levels of features, and on what a higher level changes.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
use kraftd_core::image::{ConfigResource, FeatureRange};
use kraftd_core::types::NodeId;
use kraftd_core::types::features::{
    ELR_VERSION, FEATURES, KRAFT_VERSION, METADATA_VERSION, MetadataVersion,
};
use kraftd_core::types::format::{examples, list};

use super::table::Check;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

fn level_name(level: i16) -> String {
    let known = MetadataVersion::from_level(level);
    known.map_or_else(|| format!("level {level}"), |it| it.name().to_owned())
}

fn with_own_limit(advice: &str, level: i16) -> String {
    match level > MetadataVersion::LATEST_PRODUCTION.level() {
        true => format!(
            "Upgrade kraftd first: this release cannot run a controller at that level, and may be \
             unable to read the log. {advice}"
        ),
        false => advice.to_owned(),
    }
}

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    min_isr_in_files(subject).into_iter().chain(levels(subject))
}

/// When eligible leader replicas are turned on, the controller stores its own minimum as the
/// cluster's default, and removes the values of single brokers.
fn min_isr_in_files(subject: &Subject<'_>) -> Option<Finding> {
    let image = subject.image();
    let is_open = image.features().level(ELR_VERSION) == 0
        && subject.counts.default_min_isr.assumed().is_some()
        && image.topic_count() > 0;
    let value = subject
        .facts
        .min_isr(image)
        .filter(|value| is_open && *value > 1)?;
    let text = format!(
        "The brokers have {MIN_ISR}={value}, but the cluster has no default. Turning on \
         {ELR_VERSION} replaces that value with the controller's, which is 1 unless its \
         server.properties sets another."
    );
    // A stopped broker can have a higher value, which the command would lower.
    let all = subject.facts.broker_settings(image);
    let equal = all.filter(|(_, own)| own.get(MIN_ISR) == Some(&value.to_string()));
    let are_equal = equal.count() == image.brokers().len();
    let advice = match are_equal {
        true => "Before you turn that feature on, set the value as the cluster-wide default:",
        false => {
            "Before you turn that feature on, choose one value, and set it as the cluster-wide \
             default. A value below the highest one lowers the minimum at some brokers, so fewer \
             broker failures can lose acknowledged messages."
        }
    };
    let action = Action::SetConfig(
        ConfigResource::all_brokers(),
        MIN_ISR.into(),
        value.to_string(),
    );
    Some(Finding {
        remedies: Vec::from_iter(are_equal.then(|| action.into())),
        ..Finding::advice(Check::MinIsrInFiles, text, advice)
    })
}

/// As in the controller, every registered node counts, also one that does not run.
fn levels(subject: &Subject<'_>) -> Vec<Finding> {
    let image = subject.image();
    let highest = |features: &BTreeMap<String, FeatureRange>| {
        features.get(METADATA_VERSION).map_or(0, |(_, max)| *max)
    };
    let brokers = image.brokers().values();
    let brokers = brokers.map(|it| ("broker", it.id, highest(&it.features)));
    let controllers = image.controllers().values();
    let controllers = controllers.map(|it| ("controller", it.id, highest(&it.features)));
    let nodes: Vec<(&str, NodeId, i16)> = brokers.chain(controllers).collect();
    // Only a broker shows that an upgrade has begun: kraftd supports every level from the start.
    let of_brokers = nodes.iter().filter(|it| it.0 == "broker");
    let used = image.features().metadata_version();
    let (Some(used), Some(common), Some(newest)) = (
        used.filter(|_| subject.facts.source.unknown_level.is_none()),
        nodes.iter().map(|(.., level)| *level).min(),
        of_brokers.map(|(.., level)| *level).max(),
    ) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    let (name, uses) = (level_name(common), used.name());
    let mut voters = subject.quorum().voter_ids();
    let are_known =
        used.controller_registration() && voters.all(|id| image.controllers().contains_key(&id));
    if common > used.level() {
        let (check, who, advice) = match are_known {
            true => (
                Check::UpgradeAvailable,
                "nodes",
                "An upgrade can rarely be undone.",
            ),
            false => (
                Check::UpgradeUnknown,
                "registered nodes",
                "Not every controller is registered: check their releases first. An upgrade can \
                 rarely be undone.",
            ),
        };
        let advice = &with_own_limit(advice, common);
        let text = format!(
            "All {} {who} support {METADATA_VERSION} {name}; the cluster uses {uses}.",
            BTreeSet::from_iter(nodes.iter().map(|it| it.1)).len()
        );
        let wait = with_own_limit("Wait until all brokers are running.", common);
        found.push(match image.brokers().values().all(|it| it.is_active()) {
            true => Finding {
                remedies: vec![Action::UpgradeFeature(METADATA_VERSION, common).into()],
                ..Finding::advice(check, text, advice)
            },
            false => Finding::advice(check, text, &wait),
        });
    }
    found.extend(features_behind(subject, used, are_known).filter(|_| common <= used.level()));
    if newest > common.max(used.level()) {
        let older = nodes.iter().filter(|(.., level)| *level < newest);
        let names = older.clone();
        let names = names.map(|(role, id, level)| format!("{role} {id} ({})", level_name(*level)));
        let names = Vec::from_iter(names);
        let text = format!(
            "The upgrade of {METADATA_VERSION} from {uses} to {} is blocked by {}.",
            level_name(newest),
            examples(&names, names.len())
        );
        let advice = "Upgrade these nodes, or unregister those that were retired.";
        let brokers = older.filter(|it| it.0 == "broker").map(|it| it.1.0);
        found.push(Finding {
            brokers: brokers.collect(),
            ..Finding::advice(Check::UpgradeBlocked, text, &with_own_limit(advice, newest))
        });
    }
    found
}

/// An upgrade of `metadata.version` raises no other feature. `kraft.version` changes the kind of
/// the quorum, which is a decision of its own.
fn features_behind(
    subject: &Subject<'_>,
    used: MetadataVersion,
    are_known: bool,
) -> Option<Finding> {
    let image = subject.image();
    let brokers = image.brokers().values().map(|it| &it.features);
    let nodes = brokers.chain(image.controllers().values().map(|it| &it.features));
    let others = FEATURES.iter().filter(|it| it.name != KRAFT_VERSION);
    let levels = others.map(|it| (it.name, it.default_level(used)));
    let behind = Vec::from_iter(levels.filter(|(name, level)| {
        let mut ranges = nodes.clone().map(|it| it.get(*name));
        image.features().level(name) < *level
            && ranges.all(|range| range.is_some_and(|it| it.1 >= *level))
    }));
    let text = format!(
        "A new cluster with {METADATA_VERSION} {} would also have {}.",
        used.name(),
        list(behind.iter().map(|(name, level)| format!("{name}={level}")))
    );
    // The controller would write its own minimum as the default, over that of the brokers' files.
    let is_risky = |name| name == ELR_VERSION && subject.counts.default_min_isr.assumed().is_some();
    let mut advice = "Upgrade the features that you want while all nodes are running.".to_owned();
    if behind.iter().any(|it| is_risky(it.0)) {
        advice += &format!(
            " Before you enable {ELR_VERSION}, set a cluster-wide default for min.insync.replicas."
        );
    }
    // A controller refuses a level unless it knows that all voters support it.
    let all_run = are_known && image.brokers().values().all(|it| it.is_active());
    let safe = behind.iter().filter(|it| all_run && !is_risky(it.0));
    (!behind.is_empty()).then(|| Finding {
        remedies: safe
            .map(|it| Action::UpgradeFeature(it.0, it.1).into())
            .collect(),
        ..Finding::advice(Check::FeaturesBehind, text, &advice)
    })
}
