//! What only the process of a controller knows: whom it has refused, and what is wrong with itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::credentials::CredentialReport;
use super::protection::ProtectionStatus;
use super::time::Timestamp;
use super::{NodeId, Offset};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    pub refusals: Vec<Refusal>,
    pub findings: Vec<OwnFinding>,
    pub protections: Vec<ProtectionStatus>,
    /// The values of the keys that checks compare.
    pub settings: BTreeMap<String, String>,
    pub volume: Option<Volume>,
    pub topics: Option<TopicDigest>,
    /// The registered brokers; `None` until the node has its metadata.
    pub brokers: Option<Vec<NodeId>>,
    /// For how long the process has run; `None` in a view that only Raft has filled in.
    pub uptime_ms: Option<u64>,
    pub is_stopping: bool,
    /// The other voters that were kraftd when they last responded to this node.
    pub kraftd_voters: Vec<NodeId>,
    /// The voters that this leader holds, because they have committed records that it lacks.
    pub held_voters: Vec<NodeId>,
    pub credentials: Arc<CredentialReport>,
}

/// The volume with the metadata log, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    pub total: i64,
    pub free: i64,
}

/// The committed topics had this digest at each end of the log from `from` to `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicDigest {
    pub sum: i64,
    pub from: Offset,
    pub to: Offset,
}

impl TopicDigest {
    /// Whether two nodes had different topics at one offset.
    #[must_use]
    pub fn contradicts(self, other: Self) -> bool {
        self.sum != other.sum && self.from.max(other.from) <= self.to.min(other.to)
    }
}

/// A finding of a node's page about that node. Check and severity have their names of JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnFinding {
    pub check: String,
    pub severity: String,
    pub text: String,
    pub advice: String,
}

/// How far a refused client has come. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The client has failed at the TLS handshake, at the protocol, or at a limit.
    #[default]
    Connection = 0,
    Login = 1,
    Authorization = 2,
    /// A fetch was refused, or a request of an election.
    Fetch = 3,
    /// A registration was refused, or one of the heartbeats that follow it.
    Registration = 4,
    /// An administrative request that a rule keeps refusing.
    Request = 5,
}

impl Stage {
    pub const ALL: [Self; 6] = [
        Self::Connection,
        Self::Login,
        Self::Authorization,
        Self::Fetch,
        Self::Registration,
        Self::Request,
    ];
}

/// Who was refused, where and why. A client chooses parts of the texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    pub stage: Stage,
    pub listener: String,
    /// The client's address, without the port.
    pub address: String,
    /// The client's principal; empty before it has authenticated.
    pub principal: String,
    /// The id that a broker or a controller claims.
    pub node: Option<NodeId>,
    pub reason: String,
}

/// A series of equal attempts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusal {
    pub controller: NodeId,
    pub attempt: Attempt,
    pub count: u64,
    pub first: Timestamp,
    pub last: Timestamp,
    /// The client has tried several times, and has not given up.
    pub goes_on: bool,
    /// The series counts the attempts that have no series of their own; `attempt` is an example.
    pub is_rest: bool,
}

impl Refusal {
    /// The node that has tried to join. Such a client has logged in and has CLUSTER_ACTION, so it
    /// is no stranger.
    #[must_use]
    pub fn excluded_node(&self) -> Option<NodeId> {
        let counts = !self.is_rest && self.attempt.stage >= Stage::Fetch;
        if counts { self.attempt.node } else { None }
    }
}
