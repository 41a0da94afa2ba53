//! Advice on feature levels such as `metadata.version`, and on what a higher level changes.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{ConfigResource, FeatureRange};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::NodeId;
use kraftd_core::types::features::{
    ELR_VERSION, FEATURES, KRAFT_VERSION, METADATA_VERSION, MetadataVersion,
};
use kraftd_core::types::format::{examples, list};

use super::table::Check;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

fn metadata_version_name(level: i16) -> String {
    let known_version = MetadataVersion::from_level(level);
    known_version.map_or_else(
        || format!("level {level}"),
        |version| version.name().to_owned(),
    )
}

/// Puts a warning before `advice` if this release of kraftd does not support that level of
/// `metadata.version`.
fn with_unsupported_level_warning(advice: &str, level: i16) -> String {
    if level > MetadataVersion::LATEST_PRODUCTION.level() {
        format!(
            "Upgrade kraftd first: this release cannot run a controller at that level, and may be \
             unable to read the log. {advice}"
        )
    } else {
        advice.to_owned()
    }
}

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    static_min_isr_finding(subject)
        .into_iter()
        .chain(feature_level_findings(subject))
}

/// Whether the metadata has no cluster-wide default for `min.insync.replicas`.
fn lacks_default_min_isr(subject: &Subject<'_>) -> bool {
    let defaults = &subject.counts.default_min_isr;
    defaults.assumed_static_value().is_some()
}

/// Reports a `min.insync.replicas` that is set only in the brokers' static config. That value is
/// lost when eligible leader replicas are turned on: the controller then stores its own
/// `min.insync.replicas` as the cluster-wide default, and removes the per-broker values.
fn static_min_isr_finding(subject: &Subject<'_>) -> Option<Finding> {
    let image = subject.image();
    let would_be_replaced = image.features().level(ELR_VERSION) == 0
        && lacks_default_min_isr(subject)
        && image.topic_count() > 0;
    let value = subject.facts.highest_broker_min_isr(image)?;
    if !would_be_replaced || value <= 1 {
        return None;
    }

    let text = format!(
        "The brokers have {MIN_ISR}={value}, but the cluster has no default. Turning on \
         {ELR_VERSION} replaces that value with the controller's, which is 1 unless its \
         server.properties sets another."
    );

    // Suggest a command only if all registered brokers are known to have this value. A stopped
    // broker may have a higher value, which the command would lower.
    let broker_configs = subject.facts.broker_settings(image);
    let agreeing_brokers =
        broker_configs.filter(|(_, configs)| configs.get(MIN_ISR) == Some(&value.to_string()));
    let all_brokers_agree = agreeing_brokers.count() == image.brokers().len();
    let advice = if all_brokers_agree {
        "Before you turn that feature on, set the value as the cluster-wide default:"
    } else {
        "Before you turn that feature on, choose one value, and set it as the cluster-wide \
         default. A value below the highest one lowers the minimum at some brokers, so fewer \
         broker failures can lose acknowledged messages."
    };

    let action = Action::SetConfig(
        ConfigResource::all_brokers(),
        MIN_ISR.into(),
        value.to_string(),
    );
    Some(
        Finding::new(Check::MinIsrInFiles, text, advice)
            .suggesting(all_brokers_agree.then_some(action)),
    )
}

/// The highest `metadata.version` that a registered broker or controller supports.
struct NodeVersionSupport {
    /// Either `broker` or `controller`, as printed in a finding.
    role: &'static str,
    id: NodeId,
    max_level: i16,
}

impl NodeVersionSupport {
    fn new(role: &'static str, id: NodeId, features: &BTreeMap<String, FeatureRange>) -> Self {
        let max_level = features.get(METADATA_VERSION).map_or(0, |(_, max)| *max);
        Self {
            role,
            id,
            max_level,
        }
    }

    fn is_broker(&self) -> bool {
        self.role == "broker"
    }
}

/// Reports whether `metadata.version` or another feature can be upgraded, and which nodes block
/// that.
fn feature_level_findings(subject: &Subject<'_>) -> Vec<Finding> {
    let image = subject.image();
    let Some(current_version) = image.features().metadata_version() else {
        return Vec::new();
    };
    if subject.facts.source.unknown_feature_level.is_some() {
        return Vec::new();
    }

    // The controller checks an upgrade against every registered node, even one that is not running.
    let brokers = image.brokers().values();
    let brokers =
        brokers.map(|broker| NodeVersionSupport::new("broker", broker.id, &broker.features));
    let controllers = image.controllers().values();
    let controllers = controllers.map(|controller| {
        NodeVersionSupport::new("controller", controller.id, &controller.features)
    });
    let nodes = Vec::from_iter(brokers.chain(controllers));

    // Take the newest level from the brokers only. A kraftd controller supports all known levels,
    // so its level does not show that the operator has begun a Kafka upgrade.
    let broker_levels = nodes
        .iter()
        .filter(|node| node.is_broker())
        .map(|node| node.max_level);
    let Some(newest_level) = broker_levels.max() else {
        return Vec::new();
    };
    let Some(common_level) = nodes.iter().map(|node| node.max_level).min() else {
        return Vec::new();
    };

    let mut voters = subject.quorum().voter_ids();
    let all_voters_registered = current_version.controller_registration()
        && voters.all(|id| image.controllers().contains_key(&id));

    let mut findings = Vec::new();
    if common_level > current_version.level() {
        findings.push(available_upgrade_finding(
            subject,
            &nodes,
            current_version,
            common_level,
            all_voters_registered,
        ));
    } else {
        findings.extend(features_behind_finding(
            subject,
            current_version,
            all_voters_registered,
        ));
    }
    if newest_level > common_level.max(current_version.level()) {
        findings.push(blocked_upgrade_finding(
            &nodes,
            current_version,
            newest_level,
        ));
    }
    findings
}

/// The finding for a `level` of `metadata.version` that all registered nodes support.
fn available_upgrade_finding(
    subject: &Subject<'_>,
    nodes: &[NodeVersionSupport],
    current_version: MetadataVersion,
    level: i16,
    all_voters_registered: bool,
) -> Finding {
    let (check, node_noun, advice) = if all_voters_registered {
        (
            Check::UpgradeAvailable,
            "nodes",
            "An upgrade can rarely be undone.",
        )
    } else {
        (
            Check::UpgradeUnknown,
            "registered nodes",
            "Not every controller is registered: check their releases first. An upgrade can \
             rarely be undone.",
        )
    };

    // A combined node is registered twice, as a broker and as a controller.
    let node_count = BTreeSet::from_iter(nodes.iter().map(|node| node.id)).len();
    let text = format!(
        "All {node_count} {node_noun} support {METADATA_VERSION} {}; the cluster uses {}.",
        metadata_version_name(level),
        current_version.name()
    );

    let mut brokers = subject.image().brokers().values();
    if !brokers.all(|broker| broker.is_active()) {
        let advice = with_unsupported_level_warning("Wait until all brokers are running.", level);
        return Finding::new(check, text, advice);
    }
    Finding::new(check, text, with_unsupported_level_warning(advice, level))
        .suggesting([Action::UpgradeFeature(METADATA_VERSION, level)])
}

/// The finding for a `level` of `metadata.version` that a broker supports, but other nodes do not.
fn blocked_upgrade_finding(
    nodes: &[NodeVersionSupport],
    current_version: MetadataVersion,
    level: i16,
) -> Finding {
    let older_nodes = nodes.iter().filter(|node| node.max_level < level);
    let names = Vec::from_iter(older_nodes.clone().map(|node| {
        format!(
            "{} {} ({})",
            node.role,
            node.id,
            metadata_version_name(node.max_level)
        )
    }));
    let text = format!(
        "The upgrade of {METADATA_VERSION} from {} to {} is blocked by {}.",
        current_version.name(),
        metadata_version_name(level),
        examples(&names, names.len())
    );

    let advice = "Upgrade these nodes, or unregister those that were retired.";
    let advice = with_unsupported_level_warning(advice, level);
    let older_brokers = older_nodes.filter(|node| node.is_broker());
    let brokers = older_brokers.map(|node| node.id).collect();
    Finding::new(Check::UpgradeBlocked, text, advice).about_brokers(brokers)
}

/// Reports the features that are below their default for the `current_version` `metadata.version`,
/// although all nodes support that default. An upgrade of `metadata.version` raises no other
/// feature.
fn features_behind_finding(
    subject: &Subject<'_>,
    current_version: MetadataVersion,
    all_voters_registered: bool,
) -> Option<Finding> {
    let image = subject.image();
    let broker_features = image.brokers().values().map(|broker| &broker.features);
    let controller_features = image
        .controllers()
        .values()
        .map(|controller| &controller.features);
    let node_features = broker_features.chain(controller_features);

    // Skip `kraft.version`: raising it turns a static quorum into a dynamic one, which is a
    // separate decision.
    let features = FEATURES
        .iter()
        .filter(|feature| feature.name != KRAFT_VERSION);
    let default_levels =
        features.map(|feature| (feature.name, feature.default_level(current_version)));
    let lagging_features = Vec::from_iter(default_levels.filter(|(name, level)| {
        let mut ranges = node_features.clone().map(|supported| supported.get(*name));
        image.features().level(name) < *level
            && ranges.all(|range| range.is_some_and(|(_, max)| *max >= *level))
    }));
    if lagging_features.is_empty() {
        return None;
    }

    let text = format!(
        "A new cluster with {METADATA_VERSION} {} would also have {}.",
        current_version.name(),
        list(
            lagging_features
                .iter()
                .map(|(name, level)| format!("{name}={level}"))
        )
    );

    // Enabling eligible leader replicas is risky while the cluster has no default
    // `min.insync.replicas`. The controller would store its own value as that default, which
    // overrides the brokers' static config.
    let is_risky = |name| name == ELR_VERSION && lacks_default_min_isr(subject);
    let mut advice = "Upgrade the features that you want while all nodes are running.".to_owned();
    if lagging_features.iter().any(|(name, _)| is_risky(*name)) {
        advice += &format!(
            " Before you enable {ELR_VERSION}, set a cluster-wide default for min.insync.replicas."
        );
    }

    // A controller refuses a level unless it knows that all voters support it.
    let can_upgrade =
        all_voters_registered && image.brokers().values().all(|broker| broker.is_active());
    let safe_upgrades = lagging_features
        .iter()
        .filter(|(name, _)| can_upgrade && !is_risky(*name));
    let actions = safe_upgrades.map(|&(name, level)| Action::UpgradeFeature(name, level));
    Some(Finding::new(Check::FeaturesBehind, text, advice).suggesting(actions))
}
