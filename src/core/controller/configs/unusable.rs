//! Lists the dynamic broker configs that have no effect on this node, so that it can log a warning.

use super::dynamic::{Level, value_type_of, why_ignored};
use super::topic;
use super::unclean::UncleanElections;
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::settings::Settings;
use crate::image::{ConfigResource, Image};
use crate::keys::{self as keys, Kind, MIN_ISR, Reader};

/// A dynamic config of this node, or a cluster default, that has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoredConfig {
    /// The name of the config.
    pub key: String,
    /// The stored value, or a mask if it may be a secret.
    pub value: String,
    /// Whether the config is a cluster default. If not, it is set for this node.
    pub is_cluster_default: bool,
    /// Why the value is ignored, as text for the user such as "it needs a listener prefix".
    pub reason: String,
    /// The value that applies in place of the stored one, if there is any.
    pub effective_value: Option<String>,
}

/// All dynamic configs that have no effect on this node: first those of the node, then the cluster
/// defaults, each sorted by name.
pub fn ignored_configs<'a>(
    image: &'a Image,
    settings: &'a Settings,
) -> impl Iterator<Item = IgnoredConfig> + use<'a> {
    let node_resource = ConfigResource::broker(settings.node_id);
    let layers = [
        (Level::Node, image.config(&node_resource)),
        (Level::Cluster, image.config(&ConfigResource::all_brokers())),
    ];

    layers.into_iter().flat_map(move |(level, map)| {
        let configs = map.into_iter().flat_map(|map| map.iter());
        configs.filter_map(move |(key, value)| {
            // Only a broker knows whether its config providers resolve a variable, and what it does
            // with its own configs.
            let reader = keys::find_prefixed(key).map(|definition| definition.reader);
            if value.contains("${") || reader == Some(Reader::Brokers) {
                return None;
            }

            let why = why_ignored(key, value, level)?;
            let effective_value = used_value(image, settings, key);

            // An out-of-range min.insync.replicas is not reported if it is the value in use: as in
            // the Java controller, elections use it anyway.
            let stored_min_isr =
                || topic::parse_stored_min_isr(value).map(|count| count.to_string());
            if key == MIN_ISR && effective_value == stored_min_isr() {
                return None;
            }

            Some(IgnoredConfig {
                reason: why,
                effective_value,
                key: key.to_owned(),
                value: masked_value(key, value).to_owned(),
                is_cluster_default: level == Level::Cluster,
            })
        })
    })
}

/// If the effective `min.insync.replicas` is a dynamic value below 1, returns its text and whether
/// it is a cluster default. Elections still use such a value, as in the Java controller.
#[must_use]
pub fn min_isr_below_one<'a>(image: &'a Image, settings: &'a Settings) -> Option<(&'a str, bool)> {
    match topic::effective_min_isr(image, settings)? {
        (topic::Source::Node, value, 0) => Some((value, false)),
        (topic::Source::Cluster, value, 0) => Some((value, true)),
        _ => None,
    }
}

/// The value that this node uses for a config that has an ignored dynamic value.
fn used_value(image: &Image, settings: &Settings, key: &str) -> Option<String> {
    match key {
        // Elections read this config and min.insync.replicas as stored, without skipping invalid
        // values.
        UNCLEAN_ELECTION_CONFIG => {
            let static_value = settings.static_configs.get(key).map(String::as_str);
            let unclean_elections =
                UncleanElections::resolve(image, Some(settings.node_id), static_value);
            return Some(unclean_elections.allows_unclean(None).to_string());
        }
        MIN_ISR => return Some(topic::cluster_min_isr(image, settings).to_string()),
        _ => {}
    }

    let first_usable_value = topic::Layers::usable(image, settings).lookup(key).next();
    let default_value = || keys::find(key)?.default;
    let value = first_usable_value
        .map(|(_, value)| value)
        .or_else(default_value);
    value.map(|value| masked_value(key, value).to_owned())
}

/// Hides secrets, and values of unknown keys, which may be secrets.
fn masked_value<'a>(key: &str, value: &'a str) -> &'a str {
    match value_type_of(key) {
        None | Some(Kind::Password) => "[hidden]",
        Some(_) => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::World;
    use crate::image::configs;

    #[test]
    fn values_without_effect_are_listed_with_the_value_that_is_used() {
        let mut world = World::with_brokers(&[]);
        let file = [("min.insync.replicas", "2"), ("num.io.threads", "5")];
        let file = file.map(|(key, value)| (key.to_owned(), value.to_owned()));
        world.settings.static_configs.extend(file);
        let node = world.settings.node_id.to_string();
        for (name, key, value) in [
            ("", "max.connections", "100"),
            (node.as_str(), "max.connections", "abc"),
            (&node, "unclean.leader.election.enable", "yes"),
            (&node, "listener.name.x.max.connections", "0"),
            (&node, "sasl.jaas.config", "secret"),
            (&node, "log.retention.ms", "1000"),
            ("", "min.insync.replicas", "abc"),
            ("", "num.io.threads", "0"),
            ("", "node.id", "7"),
            ("", "no.such.key", "abc"),
            ("", "listener.name.x.sasl.jaas.config", "secret"),
            ("999", "max.connections", "abc"),
        ] {
            world.config(configs::BROKER, name, key, value);
        }
        let found = ignored_configs(&world.image, &world.settings);
        let found: Vec<_> = found
            .map(|it| (it.key, it.value, it.is_cluster_default, it.effective_value))
            .collect();
        let expected = [
            ("listener.name.x.max.connections", "0", false, None),
            ("max.connections", "abc", false, Some("100")),
            (
                "unclean.leader.election.enable",
                "yes",
                false,
                Some("false"),
            ),
            ("listener.name.x.sasl.jaas.config", "[hidden]", true, None),
            ("min.insync.replicas", "abc", true, Some("2")),
            ("node.id", "7", true, None),
            ("num.io.threads", "0", true, Some("5")),
        ];
        let expected = expected.map(|(key, value, of_all, counts)| {
            let counts = counts.map(str::to_owned);
            (key.to_owned(), value.to_owned(), of_all, counts)
        });
        assert_eq!(found, expected);
    }

    #[test]
    fn min_isr_below_one_is_listed_only_where_another_value_is_used() {
        let mut world = World::with_brokers(&[]);
        let node = world.settings.node_id.to_string();
        let file = (MIN_ISR.to_owned(), "2".to_owned());
        world.settings.static_configs.extend([file]);
        let listed = |world: &World| {
            let found = ignored_configs(&world.image, &world.settings);
            found
                .map(|it| (it.value, it.effective_value.unwrap_or_default()))
                .collect::<Vec<_>>()
        };
        let pair = |value: &str, counts: &str| vec![(value.to_owned(), counts.to_owned())];
        for value in ["-1", "0"] {
            world.config(configs::BROKER, "", MIN_ISR, value);
            assert_eq!(topic::cluster_min_isr(&world.image, &world.settings), 0);
            let below = min_isr_below_one(&world.image, &world.settings);
            assert_eq!(below, Some((value, true)));
            assert_eq!(listed(&world), [], "{value}");
        }
        // The value of the node takes precedence.
        world.config(configs::BROKER, &node, MIN_ISR, "3");
        assert_eq!(listed(&world), pair("0", "3"));
        assert_eq!(min_isr_below_one(&world.image, &world.settings), None);
        world.config(configs::BROKER, &node, MIN_ISR, "abc");
        assert_eq!(listed(&world), pair("abc", "0"));
    }
}
