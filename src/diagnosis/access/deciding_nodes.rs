//! Which nodes authorize an operation.
//!
//! All nodes have the same ACLs, but each has its own `super.users` and
//! `allow.everyone.if.no.acl.found`. A broker forwards most requests that change metadata to the
//! active controller, without authorizing them.

use std::fmt;

use kraftd_core::controller::security::authorize::{Operation, Resource};

/// The nodes that authorize an operation, and whose authorizer config therefore applies to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecidingNodes {
    Brokers,
    Controllers,
    BrokersAndControllers,
}

impl DecidingNodes {
    /// The nodes that authorize the usual requests for this operation. [`explanation_for`] names
    /// the exceptions.
    pub(super) const fn of(operation: Operation, resource: Resource<'_>) -> Self {
        use Operation::{Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete};

        match (operation, resource) {
            // The group coordinator deletes groups and their offsets.
            (Delete, Resource::Group(_)) => Self::Brokers,
            (Alter | AlterConfigs | Create | CreateTokens | Delete, _) => Self::Controllers,
            (ClusterAction, _) => Self::BrokersAndControllers,
            _ => Self::Brokers,
        }
    }
}

impl fmt::Display for DecidingNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Brokers => "the brokers",
            Self::Controllers => "the controllers",
            Self::BrokersAndControllers => "the brokers and the controllers",
        })
    }
}

/// Returns text for the user that says which nodes authorize the operation. `None` if only the
/// brokers do, which is what a user expects anyway.
pub(super) fn explanation_for(operation: Operation, resource: Resource<'_>) -> Option<String> {
    const CONFIGS: &str = "super.users and allow.everyone.if.no.acl.found";

    let exception_text = match (operation, resource) {
        (Operation::Create, _) => " A broker also checks the automatic creation of a topic.",
        (Operation::Delete, Resource::Topic(_)) => " The brokers decide on DeleteRecords.",
        (Operation::Alter, Resource::Cluster) => {
            " The brokers decide on AlterReplicaLogDirs and WriteTxnMarkers."
        }
        (Operation::AlterConfigs, Resource::Cluster) => " The brokers decide on their log levels.",
        (Operation::Describe, Resource::Cluster) => {
            return Some(format!(
                "The brokers decide, but forward DescribeQuorum and ListPartitionReassignments to \
                 the controllers, which have their own {CONFIGS}."
            ));
        }
        _ => "",
    };

    match DecidingNodes::of(operation, resource) {
        DecidingNodes::Brokers => None,
        DecidingNodes::Controllers => Some(format!(
            "The controllers decide, with their own {CONFIGS}: brokers forward such \
             requests.{exception_text}"
        )),
        DecidingNodes::BrokersAndControllers => Some(format!(
            "Each broker and controller that gets such a request decides, with its own {CONFIGS}."
        )),
    }
}
