//! kraftd's own dynamic keys. Brokers and Java's controller store them, and ignore them.

use super::places::default;
pub use super::places::{APART, PREFIX, is_apart, place, store};
use super::topic::Layers;
use crate::controller::{Settings, View};
use crate::image::Image;
use crate::keys::{
    BROKER_PARTITIONS_MAX, COMPARE_MS, DEMOTED, LEADERSHIP, PARTITIONS_MAX, PROTECTED_TOPICS,
    SICK_ACTION, SICK_BROKERS,
};

/// The keys whose purpose fails while a Java controller leads.
pub const RULES: [&str; 5] = [
    DEMOTED,
    PROTECTED_TOPICS,
    PARTITIONS_MAX,
    BROKER_PARTITIONS_MAX,
    SICK_ACTION,
];

/// A valid dynamic value, or else that of this node's file.
pub fn value<'a>(view: &View<'a>, key: &str) -> Option<&'a str> {
    let mut values = Layers::usable(view.image, view.settings).lookup(key);
    values.next().map(|(_, text)| text.trim())
}

/// The longest wait of a doubtful election; 0 turns the comparison off.
pub fn compare_ms(view: &View<'_>) -> u64 {
    let value = value(view, COMPARE_MS).and_then(|it| it.parse().ok());
    value.unwrap_or(view.settings.compare_ms)
}

/// `kraftd.leadership` of the node with these settings, and a different value in its file.
pub fn leadership<'a>(image: &'a Image, settings: &'a Settings) -> (&'a str, Option<&'a str>) {
    let mut values = Layers::usable(image, settings).lookup(LEADERSHIP);
    let value = values.next().map_or("normal", |(_, it)| it.trim());
    let in_file = settings.static_configs.get(LEADERSHIP).map(|it| it.trim());
    (value, in_file.filter(|it| *it != value))
}

/// The default of all brokers, unchecked.
pub fn stored<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    default(image, key).map(str::trim)
}

/// The brokers whose leaders the controller has moved away.
pub fn sick_brokers(image: &Image) -> BrokerList<'_> {
    BrokerList(stored(image, SICK_BROKERS))
}

/// The value of a key with broker ids.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerList<'a>(pub Option<&'a str>);

impl BrokerList<'_> {
    pub fn ids(self) -> impl Iterator<Item = i32> {
        self.0
            .into_iter()
            .flat_map(|it| it.split(','))
            .filter_map(|it| it.trim().parse().ok())
    }

    pub fn contains(self, id: i32) -> bool {
        let matches = |entry: &str| entry == "*" || entry.parse() == Ok(id);
        self.0
            .is_some_and(|it| it.split(',').map(str::trim).any(matches))
    }
}
