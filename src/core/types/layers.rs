//! The settings of a broker or a topic, as DescribeConfigs shows them.

use std::collections::BTreeMap;

/// The values of each key, the one in effect first.
pub type Layers = BTreeMap<String, Vec<Layer>>;

/// A value of a key, or of a synonym such as `log.retention.hours`. Secrets have none.
#[derive(Clone, Debug)]
pub struct Layer {
    pub key: String,
    pub value: String,
    pub place: Place,
}

/// Where a value is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// A dynamic value of one topic or broker.
    Own,
    /// A dynamic value of all brokers.
    Cluster,
    File,
    Default,
}
