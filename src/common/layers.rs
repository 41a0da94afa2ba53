//! The settings of a broker or a topic, as DescribeConfigs shows them.

use std::collections::BTreeMap;

use kraftd_core::types::ErrorCode;
use serde::{Deserialize, Serialize};

use super::reason::Reason;

/// What to read of the settings at one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The topics whose configs to read. Without any, the question is about the broker itself.
    pub topics: Vec<String>,
    /// The configs to read; `None` for all.
    pub keys: Option<&'static [&'static str]>,
    /// Whether to read the synonyms too. Otherwise each config has one layer, with the effective
    /// value.
    pub with_synonyms: bool,
}

impl Question {
    pub const BROKER: Self = Self {
        topics: Vec::new(),
        keys: None,
        with_synonyms: true,
    };
}

/// The answer to a [`Question`].
#[derive(Clone, Debug, Default)]
pub struct Description {
    /// The broker's metadata had reached this offset before the answer.
    pub offset: i64,
    pub broker: Layers,
    pub topics: BTreeMap<String, Result<Layers, ErrorCode>>,
}

pub type Described = Result<Description, Reason>;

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    /// A value of one topic.
    Topic,
    /// A dynamic value of one broker.
    Broker,
    /// A dynamic value of all brokers.
    Cluster,
    File,
    Default,
}
