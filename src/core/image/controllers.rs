//! Registrations of controllers (KIP-919).

use std::collections::BTreeMap;

use uuid::Uuid;

use super::brokers::FeatureRange;
use crate::records::Endpoint;
use crate::types::NodeId;

/// A registered controller.
#[derive(Clone, Debug, PartialEq)]
pub struct Controller {
    /// The node id.
    pub id: NodeId,
    /// The id of the process.
    pub incarnation: Uuid,
    /// Whether it is ready for a migration from ZooKeeper (3.x).
    pub zk_migration_ready: bool,
    /// In the order of the record.
    pub endpoints: Vec<Endpoint>,
    /// By feature name.
    pub features: BTreeMap<String, FeatureRange>,
}
