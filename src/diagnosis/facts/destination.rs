//! The result of testing an address in a broker's list of controllers.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::{HostPort, NodeId};

/// The result of testing each address.
pub type AddressTests = BTreeMap<HostPort, Destination>;

/// Where an address in a broker's list of controllers leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// The address is that of these voters, or resolves to theirs.
    Voters(BTreeSet<NodeId>),
    /// This voter has responded through another address than its own. A load balancer would lead to
    /// another voter once this one stops, and a plain proxy would not.
    ProxyTo(NodeId),
    /// The address accepts connections, but it is unknown what listens there.
    Unidentified,
    /// The address is that of a running controller that is not a voter.
    NonVoter(NodeId),
    /// The address refuses connections, or a broker or another cluster responds there.
    NoController,
    /// The address cannot be tested from here. It may still work for the broker.
    Untestable,
    /// The address has not been tested yet.
    Pending,
}
