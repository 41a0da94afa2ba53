//! Registrations of controllers (KIP-919).

use std::collections::BTreeMap;

use uuid::Uuid;

use super::brokers::FeatureRange;
use crate::records::Endpoint;
use crate::types::NodeId;

/// A registered controller.
#[derive(Clone, Debug, PartialEq)]
pub struct Controller {
    /// The controller's node id.
    pub id: NodeId,
    /// The id of the controller's process, new at every start.
    pub incarnation: Uuid,
    /// Whether the controller is ready for a migration from ZooKeeper (Kafka 3.x).
    pub zk_migration_ready: bool,
    /// The controller's listeners, in the order of its registration record.
    pub endpoints: Vec<Endpoint>,
    /// The levels that the controller supports, by feature name.
    pub features: BTreeMap<String, FeatureRange>,
}
