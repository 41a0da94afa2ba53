//! Registrations of brokers.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use uuid::Uuid;

use crate::records::Endpoint;
use crate::records::schema::UnknownTags;
use crate::types::{BrokerEpoch, NodeId, SecurityProtocol, ids};

/// Sorts directory ids as Kafka does: by their high and then their low 64 bits, as signed numbers.
/// Snapshots list the directories in this order.
pub(super) fn sort_directories(directories: &mut [Uuid]) {
    directories.sort_by_key(|id| {
        let (high, low) = id.as_u64_pair();
        (high.cast_signed(), low.cast_signed())
    });
}

/// Returns one endpoint for each listener name, without unknown tagged fields. If several endpoints
/// have the same name, the last one wins, as in Kafka.
///
/// # Errors
/// The first endpoint without a name or with an unknown security protocol: Java brokers cannot
/// replay a record with such an endpoint.
pub fn unique_endpoints(endpoints: &[Endpoint]) -> Result<Vec<Endpoint>, &Endpoint> {
    let mut endpoints_by_name = IndexMap::new();
    for endpoint in endpoints {
        if endpoint.name.is_empty() || !SecurityProtocol::has_id(endpoint.security_protocol) {
            return Err(endpoint);
        }
        let untagged_endpoint = Endpoint {
            unknown_tags: UnknownTags::default(),
            ..endpoint.clone()
        };
        endpoints_by_name.insert(&endpoint.name, untagged_endpoint);
    }
    Ok(endpoints_by_name.into_values().collect())
}

/// The supported levels of a feature (min, max), both inclusive.
pub type FeatureRange = (i16, i16);

/// A registered broker (KIP-631, KIP-858).
#[derive(Clone, Debug, PartialEq)]
pub struct Broker {
    /// The broker's node id.
    pub id: NodeId,
    /// The epoch of this registration.
    pub epoch: BrokerEpoch,
    /// The id of the broker's process, new at every start.
    pub incarnation: Uuid,
    /// The broker's listeners, in the order of its registration record.
    pub endpoints: Vec<Endpoint>,
    /// The levels that the broker supports, by feature name.
    pub features: BTreeMap<String, FeatureRange>,
    /// The broker's `broker.rack`, if it has one.
    pub rack: Option<String>,
    /// Whether the broker is fenced, and so can neither lead nor join an ISR.
    pub fenced: bool,
    /// True from the start of a controlled shutdown until the next registration.
    pub in_controlled_shutdown: bool,
    /// True for a ZooKeeper broker in migration (3.4 to 3.9).
    pub is_migrating: bool,
    /// The ids of the online log directories, sorted as in Kafka. Empty for brokers of old Kafka
    /// releases, which register no directories.
    pub directories: Vec<Uuid>,
    /// The cordoned log directories (KIP-1066); `None` if the broker never reported any.
    pub cordoned_directories: Option<Vec<Uuid>>,
}

/// The state of a broker in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerPhase {
    Unregistered,
    /// The broker is starting, or has stopped responding.
    Fenced,
    /// The broker was fenced at the end of a controlled shutdown.
    ShutDown,
    ShuttingDown,
    Active,
}

impl BrokerPhase {
    #[must_use]
    pub const fn of(broker: Option<&Broker>) -> Self {
        let Some(broker) = broker else {
            return Self::Unregistered;
        };
        match (broker.fenced, broker.in_controlled_shutdown) {
            (true, false) => Self::Fenced,
            (true, true) => Self::ShutDown,
            (false, true) => Self::ShuttingDown,
            (false, false) => Self::Active,
        }
    }
}

impl Broker {
    /// Whether the broker may be in an ISR and lead: it is neither fenced nor shutting down.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether a replica in `directory` can be online. This includes replicas without a known
    /// directory (unassigned, migrating) and all replicas of a broker that has registered no
    /// directories.
    #[must_use]
    pub fn has_online_dir(&self, directory: Uuid) -> bool {
        if directory == ids::DIR_UNASSIGNED || directory == ids::DIR_MIGRATING {
            return true;
        }
        if directory == ids::DIR_LOST {
            return false;
        }
        self.directories.is_empty() || self.directories.contains(&directory)
    }

    /// Whether the broker can get new replicas: not all of its directories are cordoned (KIP-1066).
    #[must_use]
    pub fn has_uncordoned_dir(&self) -> bool {
        let Some(cordoned) = &self.cordoned_directories else {
            return true;
        };
        let mut directories = self.directories.iter();
        self.directories.is_empty() || directories.any(|id| !cordoned.contains(id))
    }
}
