//! Dynamic configurations of topics, brokers, client metrics and groups. Keys and resource types of
//! other Kafka releases are kept too: brokers of those releases read them from snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, LazyLock};

use super::merge::{Change, merge_sorted, merge_unshared};
use super::store::index::hash_of;
use super::store::intern::Pool;
use super::store::ordered::OrderedMap;
use crate::keys;
pub use crate::keys::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use crate::types::NodeId;

/// A resource with a configuration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// [`TOPIC`], [`BROKER`], [`CLIENT_METRICS`], [`GROUP`], or a type of another release.
    pub kind: i8,
    /// The resource's name; empty for the default of all brokers.
    pub name: String,
}

impl ConfigResource {
    /// A topic.
    #[must_use]
    pub fn topic(name: impl Into<String>) -> Self {
        Self {
            kind: TOPIC,
            name: name.into(),
        }
    }

    /// One node.
    #[must_use]
    pub fn broker(id: NodeId) -> Self {
        Self {
            kind: BROKER,
            name: id.to_string(),
        }
    }

    /// The default for all brokers.
    #[must_use]
    pub const fn all_brokers() -> Self {
        Self {
            kind: BROKER,
            name: String::new(),
        }
    }
}

/// The keys and values of one resource, sorted by key. A clone copies a pointer.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ConfigMap(Arc<[(Arc<str>, Arc<str>)]>);

impl ConfigMap {
    /// The value of `key`, `None` when it is not set.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        let at = self.position(key).ok()?;
        Some(&self.0[at].1)
    }

    /// Keys and values in order of keys.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.0.iter().map(|(key, value)| (&**key, &**value))
    }

    /// How many keys are set.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no key is set; the image holds no such map.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn position(&self, key: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(known, _)| (**known).cmp(key))
    }

    fn with(&self, key: Arc<str>, value: &str) -> Self {
        let mut pairs = self.0.to_vec();
        let value = Arc::from(value);
        match self.position(&key) {
            Ok(at) => pairs[at].1 = value,
            Err(at) => pairs.insert(at, (key, value)),
        }
        Self(pairs.into())
    }

    fn without(&self, key: &str) -> Self {
        match self.position(key) {
            Ok(at) => {
                let mut pairs = self.0.to_vec();
                pairs.remove(at);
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

/// The maps that were written last, so that resources with equal configurations share one: in most
/// clusters many topics have the same. A new map replaces the one with the same hash, so the number
/// of maps is fixed.
#[derive(Clone, Debug)]
struct Recent(Arc<[Option<ConfigMap>; 64]>);

impl Default for Recent {
    fn default() -> Self {
        Self(Arc::new([const { None }; 64]))
    }
}

impl Recent {
    /// Returns an equal map from here, or adds `map`.
    fn shared(&mut self, map: ConfigMap) -> ConfigMap {
        let at = hash_of(&map.0) as usize % self.0.len();
        match &self.0[at] {
            Some(known) if *known == map => known.clone(),
            Some(_) | None => {
                Arc::make_mut(&mut self.0)[at] = Some(map.clone());
                map
            }
        }
    }
}

/// The configurations of one type by resource name.
type Resources = OrderedMap<Arc<str>, ConfigMap>;

/// All configurations.
#[derive(Clone, Debug)]
pub(super) struct Configs {
    /// By type; none is empty.
    resources: Arc<BTreeMap<i8, Resources>>,
    keys: Pool<Arc<str>>,
    recent: Recent,
}

impl Default for Configs {
    fn default() -> Self {
        Self {
            resources: Default::default(),
            keys: Pool::starting_with::<str>(Arc::from("")),
            recent: Recent::default(),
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
        // Each heartbeat reads the defaults of all brokers several times. They come first.
        let (first, map) = resources.iter().next()?;
        first.is_empty().then_some(map)
    }

    /// All resources in order of type and name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i8, &str, &ConfigMap)> {
        let kinds = self.resources.iter();
        kinds.flat_map(|(kind, maps)| maps.iter().map(|(name, map)| (*kind, &**name, map)))
    }

    /// Most clusters configure no single node, and then need no name.
    pub(super) fn of_node(&self, id: NodeId) -> Option<&ConfigMap> {
        let nodes = self.resources.get(&BROKER)?;
        nodes.keys().find(|name| !name.is_empty())?;
        nodes.get(id.to_string().as_str())
    }

    /// The resources of one type in order of their names.
    pub(super) fn of_kind(&self, kind: i8) -> impl Iterator<Item = (&str, &ConfigMap)> {
        let maps = self
            .resources
            .get(&kind)
            .into_iter()
            .flat_map(Resources::iter);
        maps.map(|(name, map)| (&**name, map))
    }

    /// Sets a key, or removes it if `value` is `None`. Takes the keys that the resource has, and
    /// returns the new ones.
    pub(super) fn set(
        &mut self,
        kind: i8,
        (name, known): (Arc<str>, Option<ConfigMap>),
        key: &str,
        value: Option<&str>,
    ) -> Option<ConfigMap> {
        let map = match value {
            Some(value) => {
                // The pool never shrinks, so it has only the keys of a fixed list.
                let key = match kind != BROKER && keys::find_in(kind, key).is_some() {
                    false => Arc::from(key),
                    true => {
                        let id = self.keys.intern(key);
                        Arc::clone(self.keys.value(id))
                    }
                };
                known.unwrap_or_default().with(key, value)
            }
            None => known.map_or_else(ConfigMap::default, |known| known.without(key)),
        };
        if map.is_empty() {
            self.remove(kind, &name);
            return None;
        }
        let map = match kind {
            BROKER => map,
            _ => self.recent.shared(map),
        };
        let resources = Arc::make_mut(&mut self.resources).entry(kind);
        resources.or_default().insert(name, map.clone());
        Some(map)
    }

    /// The keys that differ, in order of type, name and key.
    pub(super) fn diff<'a>(&'a self, other: &'a Self) -> Vec<Change<ConfigKey<'a>, &'a str>> {
        static NONE: LazyLock<Resources> = LazyLock::new(Resources::default);
        let kinds = BTreeSet::from_iter(self.resources.keys().chain(other.resources.keys()));
        let maps = kinds.into_iter().flat_map(|kind| {
            let [ours, theirs] = [self, other].map(|it| it.resources.get(kind).unwrap_or(&NONE));
            let changes = merge_unshared(ours, theirs, |a, b| a == b);
            changes.map(move |change| (*kind, change))
        });
        let pairs = |map: Option<&'a ConfigMap>| map.into_iter().flat_map(ConfigMap::iter);
        let keys = maps.flat_map(|(kind, change)| {
            let name: &str = change.key;
            let keys = merge_sorted(pairs(change.before), pairs(change.after), |a, b| a == b);
            keys.map(move |change| change.map_key(|key| ConfigKey { kind, name, key }))
        });
        keys.collect()
    }

    /// Removes all keys of a topic.
    pub(super) fn remove_topic(&mut self, name: &str) {
        self.remove(TOPIC, name);
    }

    fn remove(&mut self, kind: i8, name: &str) {
        if self.get(kind, name).is_none() {
            return;
        }
        let kinds = Arc::make_mut(&mut self.resources);
        let resources = kinds.entry(kind).or_default();
        resources.remove(name);
        if resources.is_empty() {
            kinds.remove(&kind);
        }
    }
}

/// A key in the configuration of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigKey<'a> {
    /// As in [`super::ConfigResource::kind`].
    pub kind: i8,
    /// The resource's name; empty for the default of all brokers.
    pub name: &'a str,
    /// The key.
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
