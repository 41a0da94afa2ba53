//! The dynamic configs of topics, brokers, client metrics and groups. Config names and resource
//! types that only other Kafka releases know are kept too, because brokers of those releases read
//! them from snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, LazyLock};

use super::merge::{Change, diff_sorted_entries, diff_unshared_chunks};
use super::store::index::hash_of;
use super::store::intern::Pool;
use super::store::ordered::OrderedMap;
use crate::keys;
pub use crate::keys::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use crate::types::NodeId;

/// A resource that can have dynamic configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// The resource type: [`TOPIC`], [`BROKER`], [`CLIENT_METRICS`], [`GROUP`], or a type that only
    /// another Kafka release knows.
    pub kind: i8,
    /// The resource's name; empty for the default of all brokers.
    pub name: String,
}

impl ConfigResource {
    /// The resource for the configs of a topic.
    #[must_use]
    pub fn topic(name: impl Into<String>) -> Self {
        Self {
            kind: TOPIC,
            name: name.into(),
        }
    }

    /// The resource for the configs of one broker or controller.
    #[must_use]
    pub fn broker(id: NodeId) -> Self {
        Self {
            kind: BROKER,
            name: id.to_string(),
        }
    }

    /// The resource for the cluster-wide defaults of all brokers.
    #[must_use]
    pub const fn all_brokers() -> Self {
        Self {
            kind: BROKER,
            name: String::new(),
        }
    }
}

/// The config names and values of one resource, sorted by name. A clone copies only a pointer.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ConfigMap(Arc<[(Arc<str>, Arc<str>)]>);

impl ConfigMap {
    /// The value of `key`, `None` when it is not set.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        let position = self.position(key).ok()?;
        Some(&self.0[position].1)
    }

    /// The config names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.0.iter().map(|(key, value)| (&**key, &**value))
    }

    /// How many configs are set.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no config is set. An image never holds an empty map.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn position(&self, key: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(name, _)| (**name).cmp(key))
    }

    fn with(&self, key: Arc<str>, value: &str) -> Self {
        let mut pairs = self.0.to_vec();
        let value = Arc::from(value);
        match self.position(&key) {
            Ok(position) => pairs[position].1 = value,
            Err(position) => pairs.insert(position, (key, value)),
        }
        Self(pairs.into())
    }

    fn without(&self, key: &str) -> Self {
        match self.position(key) {
            Ok(position) => {
                let mut pairs = self.0.to_vec();
                pairs.remove(position);
                Self(pairs.into())
            }
            Err(_) => self.clone(),
        }
    }
}

impl fmt::Debug for ConfigMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// A cache of the most recently written config maps. It lets resources with equal configs share one
/// map; in most clusters many topics have equal configs. A new map evicts the older map in its hash
/// bucket, so the size of the cache is fixed.
#[derive(Clone, Debug)]
struct RecentMaps(Arc<[Option<ConfigMap>; 64]>);

impl Default for RecentMaps {
    fn default() -> Self {
        Self(Arc::new([const { None }; 64]))
    }
}

impl RecentMaps {
    /// Returns a cached map that equals `map`, or caches `map` and returns it.
    fn deduplicate(&mut self, map: ConfigMap) -> ConfigMap {
        let bucket = hash_of(&map.0) as usize % self.0.len();
        match &self.0[bucket] {
            Some(cached_map) if *cached_map == map => cached_map.clone(),
            Some(_) | None => {
                Arc::make_mut(&mut self.0)[bucket] = Some(map.clone());
                map
            }
        }
    }
}

/// The configs of all resources of one type, by resource name.
type ConfigsByResource = OrderedMap<Arc<str>, ConfigMap>;

/// All dynamic configs of an image.
#[derive(Clone, Debug)]
pub(super) struct Configs {
    /// The resources by type. A type without resources has no entry.
    resources: Arc<BTreeMap<i8, ConfigsByResource>>,
    /// The interned names of known configs, which all resources share.
    interned_names: Pool<Arc<str>>,
    recent_maps: RecentMaps,
}

impl Default for Configs {
    fn default() -> Self {
        Self {
            resources: Default::default(),
            interned_names: Pool::starting_with::<str>(Arc::from("")),
            recent_maps: RecentMaps::default(),
        }
    }
}

impl PartialEq for Configs {
    fn eq(&self, other: &Self) -> bool {
        self.resources == other.resources
    }
}

impl Configs {
    pub(super) fn get(&self, kind: i8, name: &str) -> Option<&ConfigMap> {
        let resources = self.resources.get(&kind)?;
        if !name.is_empty() {
            return resources.get(name);
        }

        // Each heartbeat reads the cluster-wide defaults several times. Their resource name is
        // empty and sorts first, so they need no search.
        let (first_name, map) = resources.iter().next()?;
        first_name.is_empty().then_some(map)
    }

    /// All resources in order of type and name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i8, &str, &ConfigMap)> {
        let resources_by_type = self.resources.iter();
        resources_by_type
            .flat_map(|(kind, maps)| maps.iter().map(|(name, map)| (*kind, &**name, map)))
    }

    /// The configs of one node, without the cluster-wide defaults.
    pub(super) fn of_node(&self, id: NodeId) -> Option<&ConfigMap> {
        let configs_by_node = self.resources.get(&BROKER)?;
        // Most clusters configure no individual node, and then the id need not be formatted.
        configs_by_node.keys().find(|name| !name.is_empty())?;
        configs_by_node.get(id.to_string().as_str())
    }

    /// The resources of one type in order of their names.
    pub(super) fn of_kind(&self, kind: i8) -> impl Iterator<Item = (&str, &ConfigMap)> {
        let named_configs = self
            .resources
            .get(&kind)
            .into_iter()
            .flat_map(ConfigsByResource::iter);
        named_configs.map(|(name, map)| (&**name, map))
    }

    /// Sets the config `key` of a resource, or deletes it if `value` is `None`. The tuple holds the
    /// resource's name and current configs. Returns the resource's new configs, or `None` if it has
    /// none left.
    pub(super) fn set(
        &mut self,
        kind: i8,
        (name, old_configs): (Arc<str>, Option<ConfigMap>),
        key: &str,
        value: Option<&str>,
    ) -> Option<ConfigMap> {
        let new_configs = match value {
            Some(value) => {
                // The pool of interned config names never shrinks, so only names from the fixed
                // list of known configs are interned.
                let key = if kind != BROKER && keys::find_in(kind, key).is_some() {
                    let id = self.interned_names.intern(key);
                    Arc::clone(self.interned_names.value(id))
                } else {
                    Arc::from(key)
                };
                old_configs.unwrap_or_default().with(key, value)
            }
            None => {
                old_configs.map_or_else(ConfigMap::default, |old_configs| old_configs.without(key))
            }
        };
        if new_configs.is_empty() {
            self.remove(kind, &name);
            return None;
        }

        let new_configs = match kind {
            BROKER => new_configs,
            _ => self.recent_maps.deduplicate(new_configs),
        };
        let resources = Arc::make_mut(&mut self.resources).entry(kind);
        resources.or_default().insert(name, new_configs.clone());
        Some(new_configs)
    }

    /// The configs that differ from `other`, sorted by resource type, resource name and config
    /// name.
    pub(super) fn diff<'a>(&'a self, other: &'a Self) -> Vec<Change<ConfigKey<'a>, &'a str>> {
        static NO_RESOURCES: LazyLock<ConfigsByResource> =
            LazyLock::new(ConfigsByResource::default);
        let resource_types =
            BTreeSet::from_iter(self.resources.keys().chain(other.resources.keys()));
        let changed_resources = resource_types.into_iter().flat_map(|kind| {
            let [ours, theirs] =
                [self, other].map(|configs| configs.resources.get(kind).unwrap_or(&NO_RESOURCES));
            let changes = diff_unshared_chunks(ours, theirs, |a, b| a == b);
            changes.map(move |change| (*kind, change))
        });

        let pairs = |map: Option<&'a ConfigMap>| map.into_iter().flat_map(ConfigMap::iter);
        let changed_configs = changed_resources.flat_map(|(kind, change)| {
            let name: &str = change.key;
            let changed_configs =
                diff_sorted_entries(pairs(change.before), pairs(change.after), |a, b| a == b);
            changed_configs.map(move |change| change.map_key(|key| ConfigKey { kind, name, key }))
        });
        changed_configs.collect()
    }

    /// Removes all configs of a topic.
    pub(super) fn remove_topic(&mut self, name: &str) {
        self.remove(TOPIC, name);
    }

    fn remove(&mut self, kind: i8, name: &str) {
        if self.get(kind, name).is_none() {
            return;
        }

        let resources_by_type = Arc::make_mut(&mut self.resources);
        let resources = resources_by_type.entry(kind).or_default();
        resources.remove(name);
        if resources.is_empty() {
            resources_by_type.remove(&kind);
        }
    }
}

/// Identifies one config of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigKey<'a> {
    /// The resource type; see [`super::ConfigResource::kind`].
    pub kind: i8,
    /// The resource's name; empty for the default of all brokers.
    pub name: &'a str,
    /// The name of the config.
    pub key: &'a str,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(configs: &mut Configs, kind: i8, name: &str, key: &str, value: Option<&str>) {
        let known = configs.get(kind, name).cloned();
        configs.set(kind, (Arc::from(name), known), key, value);
    }

    #[test]
    fn resources_with_equal_configurations_share_a_map() {
        let mut configs = Configs::default();
        for name in ["a", "b"] {
            set(&mut configs, TOPIC, name, "retention.ms", Some("1"));
            set(&mut configs, TOPIC, name, "segment.ms", Some("2"));
        }
        let map = |configs: &Configs, name| configs.get(TOPIC, name).cloned().expect("set");
        assert!(Arc::ptr_eq(&map(&configs, "a").0, &map(&configs, "b").0));
        set(&mut configs, TOPIC, "b", "segment.ms", Some("3"));
        assert_eq!(map(&configs, "a").get("segment.ms"), Some("2"));
        assert_eq!(map(&configs, "b").get("segment.ms"), Some("3"));
        for number in 0..1_000 {
            let value = number.to_string();
            set(&mut configs, TOPIC, "a", "retention.ms", Some(&value));
        }
        assert_eq!(map(&configs, "a").get("retention.ms"), Some("999"));
        assert_eq!(map(&configs, "b").get("retention.ms"), Some("1"));
    }

    #[test]
    fn resource_is_removed_with_its_last_key() {
        let mut configs = Configs::default();
        set(&mut configs, TOPIC, "a", "segment.ms", Some("1"));
        set(&mut configs, TOPIC, "a", "retention.ms", Some("2"));
        set(&mut configs, BROKER, "a", "retention.ms", Some("3"));
        let before = configs.clone();
        set(&mut configs, TOPIC, "a", "retention.ms", Some("4"));
        set(&mut configs, TOPIC, "a", "segment.ms", None);
        let map = configs.get(TOPIC, "a").expect("one key is left");
        assert_eq!(map.iter().collect::<Vec<_>>(), [("retention.ms", "4")]);
        set(&mut configs, TOPIC, "a", "retention.ms", None);
        assert_eq!(configs.get(TOPIC, "a"), None);
        assert_eq!(configs.iter().count(), 1);
        assert_eq!(before.get(TOPIC, "a").map(ConfigMap::len), Some(2));
    }
}
