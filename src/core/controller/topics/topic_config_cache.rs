//! The configuration of a new topic as its CreateTopics response shows it.
//!
//! All topics without config overrides get the same values, which come from the node's and the
//! cluster's configs. These values are cached until such a config changes, because one request can
//! create thousands of topics.

use std::collections::BTreeMap;

use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use kafka_protocol::protocol::StrBytes;

use crate::controller::View;
use crate::controller::configs::topic::{self, EffectiveConfig, Source};
use crate::image::{ConfigMap, ConfigResource};

/// The dynamic configs of this node and the cluster-wide broker defaults.
type DynamicConfigs = [Option<ConfigMap>; 2];

/// Caches the effective configs of a new topic that sets no config of its own.
#[derive(Clone, Debug, Default)]
pub struct TopicConfigCache {
    cached_entry: Option<(DynamicConfigs, Vec<CreatableTopicConfigs>)>,
}

impl TopicConfigCache {
    /// All effective configs of a new topic that sets `overrides`, sorted by name.
    pub(super) fn describe(
        &mut self,
        view: &View<'_>,
        overrides: &BTreeMap<&str, &str>,
    ) -> Vec<CreatableTopicConfigs> {
        if !overrides.is_empty() {
            return effective_configs(view, overrides);
        }

        let node_configs = view.image.node_config(view.settings.node_id);
        let cluster_configs = view.image.config(&ConfigResource::all_brokers());
        let dynamic_configs = [node_configs.cloned(), cluster_configs.cloned()];
        match &self.cached_entry {
            Some((cached_configs, entries)) if *cached_configs == dynamic_configs => {
                entries.clone()
            }
            _ => {
                let entries = effective_configs(view, overrides);
                self.cached_entry = Some((dynamic_configs, entries.clone()));
                entries
            }
        }
    }
}

fn effective_configs(
    view: &View<'_>,
    overrides: &BTreeMap<&str, &str>,
) -> Vec<CreatableTopicConfigs> {
    let layers = topic::Layers::stored(view.image, view.settings);
    let configs = topic::effective_configs(layers, |key| overrides.get(key).copied());
    configs.into_iter().map(response_entry).collect()
}

fn response_entry(config: EffectiveConfig) -> CreatableTopicConfigs {
    // Most values are static defaults, which need no allocation.
    let value = match config.source {
        Source::Default => config.definition.default.map(StrBytes::from_static_str),
        _ => config.value.map(StrBytes::from_string),
    };
    CreatableTopicConfigs::default()
        .with_name(StrBytes::from_static_str(config.definition.name))
        .with_value(value)
        .with_read_only(false)
        .with_config_source(config.source.id())
        .with_is_sensitive(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::World;

    fn value_of(all: &[CreatableTopicConfigs], name: &str) -> (String, i8) {
        let entry = all.iter().find(|it| it.name.as_str() == name).unwrap();
        (
            entry.value.as_ref().unwrap().to_string(),
            entry.config_source,
        )
    }

    #[test]
    fn cached_values_follow_changed_configurations() {
        let mut world = World::with_brokers(&[1]);
        let key = "max.message.bytes";
        let described = |world: &mut World, own: &[(&str, &str)]| {
            let own: BTreeMap<&str, &str> = own.iter().copied().collect();
            let all = world.rule(|view, soft| soft.topic_configs.describe(view, &own));
            value_of(&all, key)
        };
        assert_eq!(described(&mut world, &[]), ("1048588".into(), 5));
        world.config(4, "", "message.max.bytes", "7");
        assert_eq!(described(&mut world, &[]), ("7".into(), 3));
        assert_eq!(described(&mut world, &[(key, "9")]), ("9".into(), 1));
        assert_eq!(described(&mut world, &[]), ("7".into(), 3));
        world.config(4, "1", "message.max.bytes", "8");
        assert_eq!(described(&mut world, &[]), ("8".into(), 2));
    }
}
