//! Requests about features, the cluster and controllers.

use kafka_protocol::messages::controller_registration_request as controller;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ControllerRegistrationRequest, DescribeClusterRequest, UnregisterControllerRequest,
    UpdateFeaturesRequest,
};
use uuid::Uuid;

use super::{Generator, Request, text};

/// Names and requested levels.
const UPDATES: [(&str, &[i16]); 8] = [
    ("metadata.version", &[33, 7, 32, 30, 34, 0, -1]),
    ("group.version", &[0, 1, 2]),
    ("transaction.version", &[0, 1, 2, 3]),
    ("eligible.leader.replicas.version", &[0, 1, 2]),
    ("share.version", &[0, 1, 2, 3]),
    ("streams.version", &[0, 1, 2]),
    ("kraft.version", &[1, 0]),
    ("no.such.feature", &[1, 0]),
];

/// Kafka 3.9 writes a record for the level 0 of any feature, also of one that it does not know.
const UPDATES_OF_KAFKA_3: [(&str, &[i16]); 3] = [
    ("metadata.version", &[21, 22, 33, 7, 0, -1]),
    ("group.version", &[1]),
    ("no.such.feature", &[1]),
];

impl Generator {
    pub(super) fn update_features(&mut self) -> Request {
        let count = *self.random.weighted(&[(10, 1), (4, 2), (1, 0)]);
        // Kafka 3.9 would write the valid ones of several updates.
        let count = if self.kafka_3.is_some() { 1 } else { count };
        // Version 0 has only a flag.
        let flags = self.random.once_in(8);
        let updates = (0..count).map(|_| self.update(flags)).collect();
        UpdateFeaturesRequest::default()
            .with_timeout_ms(60_000)
            .with_feature_updates(updates)
            .with_validate_only(!flags && self.random.once_in(4))
            .into()
    }

    fn update(&mut self, flags: bool) -> FeatureUpdateKey {
        let (name, levels) = match self.kafka_3 {
            Some(_) => *self.random.pick(&UPDATES_OF_KAFKA_3),
            None => *self.random.pick(&UPDATES),
        };
        let level = *self.random.pick(levels);
        let known = self.image.features().level(name);
        let update = FeatureUpdateKey::default()
            .with_feature(text(name))
            .with_max_version_level(level);
        // UPGRADE 1, SAFE_DOWNGRADE 2, UNSAFE_DOWNGRADE 3; usually the matching one.
        let fitting = if level < known { 2 } else { 1 };
        let kind = if self.random.once_in(4) {
            *self.random.pick(&[0, 1, 2, 3, 4, -1])
        } else {
            fitting
        };
        if flags {
            return update.with_allow_downgrade(self.random.once_in(2));
        }
        update.with_upgrade_type(kind)
    }

    pub(super) fn describe_cluster(&mut self) -> Request {
        let kind = *self.random.weighted(&[(6, 2), (2, 1), (1, 0), (1, 3)]);
        DescribeClusterRequest::default()
            .with_endpoint_type(kind)
            .with_include_cluster_authorized_operations(self.random.once_in(2))
            .with_include_fenced_brokers(self.random.once_in(4))
            .into()
    }

    /// Never the controllers themselves, which would register again.
    pub(super) fn unregister_controller(&mut self) -> Request {
        let controller_id = *self.random.pick(&[3000, 3001, 3002, 2, 99]);
        Request::UnregisterController(
            UnregisterControllerRequest::default().with_controller_id(controller_id),
        )
    }

    pub(super) fn controller_registration(&mut self) -> Request {
        // No negative ids, which Java accepts.
        let mut id: i32 = *self.random.pick(&[3000, 3001, 3002, 2, 0]);
        // Kafka 3.9 would not know this id in a config, once the broker is unregistered.
        if self.kafka_3.is_some() && id == 2 {
            id = 3000;
        }
        let listeners = ["CONTROLLER", "OTHER"].map(|name| {
            controller::Listener::default()
                .with_name(text(name))
                .with_host(text("localhost"))
                .with_port(9_093)
                .with_security_protocol(0)
        });
        let listeners = self.random.some(&listeners, self.made % 3);
        let features = self
            .supported_features()
            .into_iter()
            .map(|(name, low, high)| {
                controller::Feature::default()
                    .with_name(text(name))
                    .with_min_supported_version(low)
                    .with_max_supported_version(high)
            });
        let mut features: Vec<_> = features.collect();
        if self.random.once_in(6) {
            features.pop();
        }
        let known = Uuid::from_u128(0xC0 << 64 | u128::from(id.unsigned_abs()));
        let incarnation = if self.random.once_in(3) {
            known
        } else {
            self.random.uuid()
        };
        ControllerRegistrationRequest::default()
            .with_controller_id(id)
            .with_incarnation_id(incarnation)
            .with_zk_migration_ready(self.random.once_in(10) && self.kafka_3.is_none())
            .with_listeners(listeners)
            .with_features(features)
            .into()
    }
}
