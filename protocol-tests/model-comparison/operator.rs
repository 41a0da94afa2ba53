//! The requests with which an operator changes the rules of the elections.

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, UpdateFeaturesRequest};
use kraftd_core::controller::{Request, levels};
use kraftd_core::image::configs;
use kraftd_core::types::features::ELR_VERSION;

use crate::controller::Controller;

const SAFE_DOWNGRADE: i8 = 2;

impl Controller<'_> {
    pub(crate) fn set_min_isr(&mut self, value: usize) {
        let config = AlterableConfig::default()
            .with_name("min.insync.replicas".into())
            .with_value(Some(value.to_string().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(configs::TOPIC)
            .with_resource_name("t".into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

        let end = self.end;
        let reply = self.call(1, Request::IncrementalAlterConfigs(request));
        assert!(self.end > end, "{reply:?}");
    }

    pub(crate) fn disable_elr(&mut self) {
        let update = FeatureUpdateKey::default()
            .with_feature(ELR_VERSION.into())
            .with_upgrade_type(SAFE_DOWNGRADE);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);

        let reply = self.call(2, Request::UpdateFeatures(request));
        assert!(!levels::elr_enabled(&self.image), "{reply:?}");
    }
}
