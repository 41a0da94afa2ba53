//! kraftd's own dynamic keys. Brokers and Java's controller store them, and ignore them.

use super::places::default;
pub use super::places::{APART, PREFIX, is_apart, place, store};
use super::topic::Layers;
use crate::controller::Settings;
use crate::image::Image;
use crate::keys::{
    BROKER_PARTITIONS_MAX, DEMOTED, LEADERSHIP, PARTITIONS_MAX, PROTECTED_TOPICS, SICK_ACTION,
};

/// The keys whose purpose fails while a Java controller leads.
pub const RULES: [&str; 5] = [
    DEMOTED,
    PROTECTED_TOPICS,
    PARTITIONS_MAX,
    BROKER_PARTITIONS_MAX,
    SICK_ACTION,
];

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
