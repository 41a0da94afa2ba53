//! UpdateFeatures (KIP-584, KIP-778, KIP-1022): changes finalized feature levels. The updates of
//! one request are applied together or not at all.

use std::collections::BTreeMap;
use std::fmt;

use indexmap::IndexMap;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::configs::{config_record, topic};
use super::levels::metadata_version;
use super::{Decision, KraftUpgrade, Reply, View, check_batch_item_limit, text};
use crate::image::{ConfigResource, FeatureRange, configs};
use crate::keys::MIN_ISR;
use crate::records::{FeatureLevelRecord, NoOpRecord, Record, VersionedRecord};
use crate::types::features::{
    ELR_VERSION, Feature, FeatureLevelError, KRAFT_VERSION, METADATA_VERSION, MetadataVersion,
};
use crate::types::java_order::as_hashed;
use crate::types::{ApiError, ErrorCode, NodeId};

/// The `UpgradeType` that asks for a higher level.
const UPGRADE: i8 = 1;
/// The `UpgradeType` that asks for a lower level, provided that no metadata is lost.
const SAFE_DOWNGRADE: i8 = 2;
/// The `UpgradeType` that asks for a lower level even if metadata is lost. No Kafka release
/// supports it for `metadata.version`.
const UNSAFE_DOWNGRADE: i8 = 3;

/// The last version of UpdateFeatures whose response has a result for each feature.
const LAST_VERSION_WITH_RESULTS: i16 = 1;

/// Why the update of one feature is rejected. Clients get these messages, which are the same as the
/// Java controller's.
#[derive(Debug, thiserror::Error)]
enum UpdateError {
    #[error("Invalid update version {level} for feature {feature}. {cause}")]
    Invalid {
        feature: String,
        level: i16,
        cause: InvalidUpdate,
    },
    #[error(
        "Unsupported metadata.version downgrade from {current} to {level}. Refusing to perform the \
         requested downgrade because it might delete metadata information."
    )]
    LossyDowngrade { current: i16, level: i16 },
    #[error(
        "Unsupported metadata.version downgrade from {current} to {level}. Unsafe metadata \
         downgrade is not supported in this version."
    )]
    UnsafeDowngrade { current: i16, level: i16 },
}

/// The cause of [`UpdateError::Invalid`].
#[derive(Debug, thiserror::Error)]
enum InvalidUpdate {
    #[error("The controller does not support the given upgrade type.")]
    UnknownUpgradeType,
    #[error("A feature version cannot be less than 0.")]
    NegativeLevel,
    #[error("{0} does not support this feature.")]
    UnsupportedFeature(RegisteredNode),
    #[error("{node} only supports versions {min}-{max}")]
    UnsupportedLevel {
        node: RegisteredNode,
        min: i16,
        max: i16,
    },
    #[error("controller {0} has not registered, and may not support this feature")]
    UnregisteredVoter(NodeId),
    #[error(
        "Can't downgrade the version of this feature without setting the upgrade type to either \
         safe or unsafe downgrade."
    )]
    UpgradeToLowerLevel,
    #[error("Can't downgrade to a newer version.")]
    DowngradeToHigherLevel,
    #[error("Can't downgrade the version of this feature.")]
    KraftDowngrade,
    #[error("Feature {0} not found.")]
    UnknownFeature(String),
    #[error(transparent)]
    Level(FeatureLevelError),
}

/// A node whose supported features the controller knows.
#[derive(Clone, Copy, Debug)]
enum RegisteredNode {
    LocalController(NodeId),
    Controller(NodeId),
    Broker(NodeId),
}

impl fmt::Display for RegisteredNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocalController(id) => write!(f, "Local controller {id}"),
            Self::Controller(id) => write!(f, "Controller {id}"),
            Self::Broker(id) => write!(f, "Broker {id}"),
        }
    }
}

/// Handles UpdateFeatures v0 to v2. Like the Java controller, it ignores the flag `AllowDowngrade`
/// of version 0.
///
/// # Errors
/// `POLICY_VIOLATION` if the request is too large.
pub(super) fn decide(
    view: &View<'_>,
    version: i16,
    request: &UpdateFeaturesRequest,
) -> Result<Decision, ApiError> {
    check_batch_item_limit(request.feature_updates.len())?;

    let updates = request.feature_updates.iter();
    let updates: IndexMap<&str, &FeatureUpdateKey> = updates
        .map(|update| (update.feature.as_str(), update))
        .collect();
    // Process the updates in the iteration order of Java's HashMap. The first error and the order
    // of the records are then the same as with the Java controller.
    let updates = as_hashed(updates);
    let mut records = match records_for_updates(view, &updates) {
        Ok(records) => records,
        Err(error) => return Ok(Decision::reply_only(rejection_reply(&error.to_string()))),
    };

    let mut response = UpdateFeaturesResponse::default();
    if version <= LAST_VERSION_WITH_RESULTS {
        let success_result = |update: &FeatureUpdateKey| {
            UpdatableFeatureResult::default()
                .with_feature(update.feature.clone())
                .with_error_message(Some("NONE".into()))
        };
        response.results = request.feature_updates.iter().map(success_result).collect();
    }
    response.error_message = None;
    if request.validate_only {
        records.clear();
    }

    // The Raft layer writes a new kraft.version itself. Downgrades of it were rejected above.
    let new_kraft_version = updates
        .get(KRAFT_VERSION)
        .and_then(|update| u16::try_from(update.max_version_level).ok())
        .filter(|level| i32::from(*level) > i32::from(view.kraft_version));
    let mut decision = Decision::atomic(records, Reply::UpdateFeatures(response));
    decision.kraft_version = new_kraft_version.map(|level| KraftUpgrade {
        level,
        validate_only: request.validate_only,
    });
    Ok(decision)
}

/// The reply to an UpdateFeatures request that is rejected as a whole, because one of its updates
/// is invalid.
#[must_use]
pub fn rejection_reply(reason: &str) -> Reply {
    let message = format!(
        "The update failed for all features since the following feature had an error: {reason}"
    );
    let response = UpdateFeaturesResponse::default()
        .with_error_code(ErrorCode::InvalidUpdateVersion.code())
        .with_error_message(Some(text(&message)));
    Reply::UpdateFeatures(response)
}

/// Validates all updates and returns their records, or the first error.
fn records_for_updates(
    view: &View<'_>,
    updates: &IndexMap<&str, &FeatureUpdateKey>,
) -> Result<Vec<VersionedRecord>, UpdateError> {
    // Dependencies are checked against the levels after the request, because a feature may depend
    // on another feature that the same request updates.
    let mut proposed_levels: BTreeMap<&str, i16> = view.image.features().iter().collect();
    let levels = updates.iter();
    proposed_levels.extend(levels.map(|(name, update)| (*name, update.max_version_level)));

    let mut records = Vec::new();
    let elr_update = updates.get(ELR_VERSION);
    if elr_update.is_some_and(|update| update.max_version_level > 0) {
        records.extend(min_isr_records(view));
    }
    for (name, update) in updates {
        records.extend(record_for_update(view, name, update, &proposed_levels)?);
    }
    Ok(records)
}

/// Validates the update of one feature and returns its record. `proposed_levels` has the levels of
/// all features after the request.
fn record_for_update(
    view: &View<'_>,
    name: &str,
    update: &FeatureUpdateKey,
    proposed_levels: &BTreeMap<&str, i16>,
) -> Result<Option<VersionedRecord>, UpdateError> {
    let level = update.max_version_level;
    let current_level = view.finalized_level(name);
    let invalid_update = |cause| UpdateError::Invalid {
        feature: name.to_owned(),
        level,
        cause,
    };

    if !(UPGRADE..=UNSAFE_DOWNGRADE).contains(&update.upgrade_type) {
        return Err(invalid_update(InvalidUpdate::UnknownUpgradeType));
    }
    if level < 0 {
        return Err(invalid_update(InvalidUpdate::NegativeLevel));
    }
    check_all_nodes_support(view, name, level).map_err(invalid_update)?;

    let is_upgrade = update.upgrade_type == UPGRADE;
    if level < current_level && is_upgrade {
        return Err(invalid_update(InvalidUpdate::UpgradeToLowerLevel));
    }
    if level > current_level && !is_upgrade {
        return Err(invalid_update(InvalidUpdate::DowngradeToHigherLevel));
    }

    match name {
        METADATA_VERSION => {
            check_metadata_version_downgrade(current_level, level, update.upgrade_type)?
        }
        KRAFT_VERSION if level < current_level => {
            return Err(invalid_update(InvalidUpdate::KraftDowngrade));
        }
        // The Raft layer writes kraft.version, so there is no FeatureLevelRecord. A NoOpRecord is
        // written instead, so that the reply waits for a commit.
        KRAFT_VERSION => {
            return Ok(is_upgrade.then(|| Record::NoOp(NoOpRecord::default()).at(0)));
        }
        _ => check_dependencies(name, level, proposed_levels).map_err(invalid_update)?,
    }
    let record = FeatureLevelRecord {
        name: name.to_owned(),
        feature_level: level,
        ..FeatureLevelRecord::default()
    };
    Ok(Some(Record::FeatureLevel(record).at(0)))
}

/// Checks that every node supports the feature level: this controller, all registered brokers and,
/// if the metadata.version lets controllers register, all controllers and voters.
fn check_all_nodes_support(view: &View<'_>, name: &str, level: i16) -> Result<(), InvalidUpdate> {
    let local_id = view.settings.node_id;
    let local_range = view.settings.supported_features.get(name).copied();
    check_range(
        local_range,
        level,
        RegisteredNode::LocalController(local_id),
    )?;

    for (id, broker) in view.image.brokers() {
        let range = broker.features.get(name).copied();
        check_range(range, level, RegisteredNode::Broker(*id))?;
    }

    if !metadata_version(view.image).controller_registration() {
        return Ok(());
    }
    for (id, controller) in view.image.controllers() {
        if *id != local_id {
            let range = controller.features.get(name).copied();
            check_range(range, level, RegisteredNode::Controller(*id))?;
        }
    }

    let is_registered = |id: &NodeId| *id == local_id || view.image.controllers().contains_key(id);
    let mut voters = view.settings.static_voters.iter().chain(view.voters);
    match voters.find(|id| !is_registered(id)) {
        Some(id) => Err(InvalidUpdate::UnregisteredVoter(*id)),
        None => Ok(()),
    }
}

fn check_range(
    range: Option<FeatureRange>,
    level: i16,
    node: RegisteredNode,
) -> Result<(), InvalidUpdate> {
    // A node that does not know a feature supports only level 0, which disables it.
    let (min, max) = range.unwrap_or((0, 0));
    if (min..=max).contains(&level) {
        return Ok(());
    }
    if max == 0 {
        return Err(InvalidUpdate::UnsupportedFeature(node));
    }
    Err(InvalidUpdate::UnsupportedLevel { node, min, max })
}

/// Rejects a downgrade of `metadata.version` across a level that changed the metadata format.
fn check_metadata_version_downgrade(
    current: i16,
    level: i16,
    upgrade_type: i8,
) -> Result<(), UpdateError> {
    let has_format_changed =
        MetadataVersion(current).metadata_changed_between(MetadataVersion(level));
    if level >= current || !has_format_changed {
        return Ok(());
    }

    if upgrade_type == SAFE_DOWNGRADE {
        Err(UpdateError::LossyDowngrade { current, level })
    } else {
        Err(UpdateError::UnsafeDowngrade { current, level })
    }
}

/// Checks that the `proposed_levels` of other features meet this feature level's dependencies.
fn check_dependencies(
    name: &str,
    level: i16,
    proposed_levels: &BTreeMap<&str, i16>,
) -> Result<(), InvalidUpdate> {
    let Some(feature) = Feature::by_name(name) else {
        return Err(InvalidUpdate::UnknownFeature(name.to_owned()));
    };
    feature
        .validate(level, |other| proposed_levels.get(other).copied())
        .map_err(InvalidUpdate::Level)
}

/// The records that set a cluster-wide `min.insync.replicas` if there is none, and delete the
/// values of single brokers. Eligible leader replicas need the same value on all nodes (KIP-966).
fn min_isr_records(view: &View<'_>) -> Vec<VersionedRecord> {
    let cluster_configs = view.image.config(&ConfigResource::all_brokers());
    let has_default = cluster_configs.is_some_and(|configs| configs.get(MIN_ISR).is_some());
    let default_record = (!has_default).then(|| default_min_isr_record(view));

    let deletions = view
        .image
        .configs_of(configs::BROKER)
        .filter(|(broker, configs)| !broker.is_empty() && configs.get(MIN_ISR).is_some())
        .map(|(broker, _)| config_record(configs::BROKER, broker, MIN_ISR, None));
    default_record.into_iter().chain(deletions).collect()
}

/// The record that makes this node's static `min.insync.replicas` the default of the cluster.
pub(super) fn default_min_isr_record(view: &View<'_>) -> VersionedRecord {
    let value = topic::static_min_isr(view.settings);
    config_record(configs::BROKER, "", MIN_ISR, Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Request;
    use crate::controller::tests::{World, reply};
    use crate::records::{RegisterControllerRecord, SupportedFeature};
    use crate::types::NodeId;

    fn request(updates: &[(&'static str, i16, i8)]) -> Request {
        let updates = updates.iter().map(|(name, level, upgrade_type)| {
            FeatureUpdateKey::default()
                .with_feature((*name).into())
                .with_max_version_level(*level)
                .with_upgrade_type(*upgrade_type)
        });
        let request = UpdateFeaturesRequest::default().with_feature_updates(updates.collect());
        Request::UpdateFeatures(request)
    }

    /// The records as JSON, or the error message.
    fn update(
        world: &mut World,
        updates: &[(&'static str, i16, i8)],
    ) -> Result<Vec<String>, String> {
        let decision = world.decide(2, request(updates)).unwrap();
        let reply = reply!(decision.reply, UpdateFeatures);
        let records = decision.records.iter();
        match reply.error_message {
            Some(message) => {
                assert_eq!(reply.error_code, 95);
                assert!(decision.records.is_empty());
                Err(message.to_string())
            }
            None => Ok(records
                .map(|it| format!("{} {}", it.record.name(), it.record.json(it.version)))
                .collect()),
        }
    }

    #[test]
    fn enabling_elr_writes_one_min_isr_for_all_brokers() {
        let mut world = World::at_level(25);
        world.broker(2, &[]);
        world
            .settings
            .static_configs
            .insert("min.insync.replicas".into(), " 2 ".into());
        world.config(4, "2", "min.insync.replicas", "3");
        world.config(4, "2", "num.io.threads", "3");
        let config = |name: &str, value: &str| {
            format!(
                "CONFIG_RECORD {{\"resourceType\":4,\"resourceName\":\"{name}\",\
                 \"name\":\"min.insync.replicas\",\"value\":{value}}}"
            )
        };
        let level =
            format!("FEATURE_LEVEL_RECORD {{\"name\":\"{ELR_VERSION}\",\"featureLevel\":1}}");
        let records = update(&mut world, &[(ELR_VERSION, 1, UPGRADE)]).unwrap();
        assert_eq!(
            records,
            [config("", "\"2\""), config("2", "null"), level.clone()]
        );
        world.config(4, "", "min.insync.replicas", "4");
        let records = update(&mut world, &[(ELR_VERSION, 1, UPGRADE)]).unwrap();
        assert_eq!(records, [config("2", "null"), level]);
    }

    #[test]
    fn feature_can_depend_on_another_one_of_the_request() {
        let mut world = World::at_level(21);
        let error = update(&mut world, &[(ELR_VERSION, 1, UPGRADE)]).unwrap_err();
        assert!(
            error.contains("depends on metadata.version level 23"),
            "{error}"
        );
        let both = [(METADATA_VERSION, 23, UPGRADE), (ELR_VERSION, 1, UPGRADE)];
        assert_eq!(update(&mut world, &both).unwrap().len(), 3);
    }

    #[test]
    fn downgrade_across_changed_record_formats_is_rejected() {
        for (current, level, allowed) in [
            (29, 24, true),
            (29, 23, true),
            (29, 22, false),
            (31, 30, true),
            (30, 29, false),
            (22, 17, true),
            (22, 16, false),
            (10, 8, true),
            (10, 7, false),
        ] {
            let mut world = World::at_level(current);
            let result = update(&mut world, &[(METADATA_VERSION, level, SAFE_DOWNGRADE)]);
            assert_eq!(result.is_ok(), allowed, "{current} to {level}: {result:?}");
        }
    }

    #[test]
    fn level_must_be_supported_by_every_registered_node() {
        let mut world = World::at_level(21);
        world
            .settings
            .supported_features
            .insert("group.version".into(), (0, 0));
        world.broker(2, &[]);
        world
            .settings
            .supported_features
            .insert("group.version".into(), (0, 1));
        let up = [("group.version", 1, UPGRADE)];
        let error = update(&mut world, &up).unwrap_err();
        assert!(
            error.ends_with("Broker 2 does not support this feature."),
            "{error}"
        );
        world.broker(2, &[]);
        assert!(update(&mut world, &up).is_ok());
        let controller = |id: i32, max| RegisterControllerRecord {
            controller_id: id,
            features: vec![SupportedFeature {
                name: "group.version".into(),
                max_supported_version: max,
                ..SupportedFeature::default()
            }],
            ..RegisterControllerRecord::default()
        };
        world.settings.static_voters = [NodeId(1), NodeId(3)].into();
        let error = update(&mut world, &up).unwrap_err();
        assert!(error.contains("controller 3 has not registered"), "{error}");
        world.replay(&Record::RegisterController(controller(3, 0)).at(0));
        let error = update(&mut world, &up).unwrap_err();
        assert!(error.contains("Controller 3 does not support"), "{error}");
        world.replay(&Record::RegisterController(controller(3, 1)).at(0));
        assert!(update(&mut world, &up).is_ok());
        world.voters = vec![NodeId(4)];
        let error = update(&mut world, &up).unwrap_err();
        assert!(error.contains("controller 4 has not registered"), "{error}");
    }

    /// KIP-853: the quorum stores the level; the controller writes only a NoOp record.
    #[test]
    fn kraft_version_can_only_be_upgraded() {
        let mut world = World::at_level(33);
        let noop = ["NO_OP_RECORD {}"];
        let decide = |world: &mut World, level, upgrade_type, validate_only| {
            let Request::UpdateFeatures(body) = request(&[(KRAFT_VERSION, level, upgrade_type)])
            else {
                unreachable!()
            };
            let body = body.with_validate_only(validate_only);
            world.decide(2, Request::UpdateFeatures(body)).unwrap()
        };
        assert_eq!(
            update(&mut world, &[(KRAFT_VERSION, 1, UPGRADE)]).unwrap(),
            noop
        );
        assert_eq!(decide(&mut world, 1, UPGRADE, false).kraft_version, None);
        let error = update(&mut world, &[(KRAFT_VERSION, 0, SAFE_DOWNGRADE)]).unwrap_err();
        assert!(
            error.ends_with(
                "Invalid update version 0 for feature kraft.version. Can't downgrade the version \
                 of this feature."
            ),
            "{error}"
        );
        let error = update(&mut world, &[(KRAFT_VERSION, 0, UPGRADE)]).unwrap_err();
        assert!(
            error.contains("without setting the upgrade type"),
            "{error}"
        );

        world.kraft_version = 0;
        assert_eq!(
            update(&mut world, &[(KRAFT_VERSION, 1, UPGRADE)]).unwrap(),
            noop
        );
        for validate_only in [false, true] {
            let decision = decide(&mut world, 1, UPGRADE, validate_only);
            assert_eq!(decision.records.is_empty(), validate_only);
            let level = 1;
            let upgrade = KraftUpgrade {
                level,
                validate_only,
            };
            assert_eq!(decision.kraft_version, Some(upgrade));
        }
        let error = update(&mut world, &[(KRAFT_VERSION, 1, SAFE_DOWNGRADE)]).unwrap_err();
        assert!(
            error.ends_with("Can't downgrade to a newer version."),
            "{error}"
        );
        let error = update(&mut world, &[(KRAFT_VERSION, 2, UPGRADE)]).unwrap_err();
        assert!(error.contains("only supports versions 0-1"), "{error}");
    }

    #[test]
    fn results_per_feature_are_returned_up_to_version_1() {
        let mut world = World::at_level(33);
        for (version, count) in [(0, 1), (1, 1), (2, 0)] {
            let Request::UpdateFeatures(body) = request(&[("group.version", 0, 2)]) else {
                unreachable!()
            };
            let body = body.with_validate_only(true);
            let decision = world
                .decide(version, Request::UpdateFeatures(body))
                .unwrap();
            assert!(decision.records.is_empty());
            let reply = reply!(decision.reply, UpdateFeatures);
            assert_eq!(reply.results.len(), count, "version {version}");
        }
    }
}
