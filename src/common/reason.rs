//! Why a fact about a node is missing.

use core::net::SocketAddr;
use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reason {
    #[default]
    NotAsked,
    /// A query has no answer yet, or the last answer is too old.
    Unanswered,
    TurnedOff,
    /// The node has answered with an authorization error.
    Denied(Permission),
    Failed(FailedCall),
    /// The broker has no listener with this name or protocol.
    NoListener(String),
    /// The node runs Java, or an older kraftd.
    Unsupported,
    /// The fact did not fit into the leader's report.
    Cut,
    /// Any other reason, as a clause.
    Other(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Permission {
    DescribeCluster,
    DescribeConfigs,
    DescribeTopics,
    DescribeGroups,
    DescribeTopicConfigs,
}

/// A failed connection or request. A report to another process has only the step and the error: the
/// rest is about the connections of this process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailedCall {
    pub step: CallStep,
    /// The error message as the system or the peer has worded it, without the address.
    pub error: String,
    /// The peer's address, as `host:port`.
    #[serde(skip)]
    pub address: String,
    /// The IP addresses that were tried, if no connection was made to any of them.
    #[serde(skip)]
    pub tried: Vec<SocketAddr>,
    /// The peer's certificate has expired.
    #[serde(skip)]
    pub is_expired: bool,
    /// The client config does not fit the peer: its protocol, a certificate or the credentials.
    #[serde(skip)]
    pub is_rejection: bool,
    /// What the failure shows of the peer's port; `None` if the peer has responded, or has closed
    /// the connection.
    #[serde(skip)]
    pub symptom: Option<PortSymptom>,
}

/// What a failed call shows of the process behind a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PortSymptom {
    /// The port refuses connections, so no process listens there.
    Refuses,
    /// The port accepts connections, but no response arrives in time.
    Silent,
    /// The connection times out, or the host is unknown or has no route.
    Unreachable,
}

/// The steps of a call, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CallStep {
    Name,
    Connect,
    Tls,
    Login,
    /// Another node than the expected one answers.
    Identity,
    Request,
}

impl Reason {
    pub const fn symptom(&self) -> Option<PortSymptom> {
        match self {
            Self::Failed(call) => call.symptom,
            _ => None,
        }
    }

    /// Whether the node has refused the login or a request. Only a person can change that.
    pub const fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Denied(_)
                | Self::Failed(FailedCall {
                    step: CallStep::Tls | CallStep::Login,
                    ..
                })
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotAsked => "not queried",
            Self::Unanswered => "no response yet",
            Self::TurnedOff => {
                "the queries are disabled by kraftd.sick.broker.action or \
                 kraftd.election.compare.ms"
            }
            Self::Denied(Permission::DescribeCluster) => {
                "the principal lacks DESCRIBE on the cluster"
            }
            Self::Denied(Permission::DescribeConfigs) => {
                "the principal lacks DESCRIBE_CONFIGS on the cluster"
            }
            Self::Denied(Permission::DescribeTopics) => {
                "the principal lacks DESCRIBE on some topics"
            }
            Self::Denied(Permission::DescribeTopicConfigs) => {
                "the principal lacks DESCRIBE_CONFIGS on some topics"
            }
            Self::NoListener(name) => return write!(f, "no matching {name} listener"),
            Self::Denied(Permission::DescribeGroups) => {
                "the principal lacks DESCRIBE on the groups with the prefix kraftd-probe-"
            }
            Self::Failed(call) => &call.error,
            Self::Unsupported => {
                "the Java controller and older kraftd releases do not report this information"
            }
            Self::Cut => "the leader's report was truncated at its size limit",
            Self::Other(clause) => clause,
        })
    }
}
