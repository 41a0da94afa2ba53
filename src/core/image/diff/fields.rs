//! The fields in which two states of a partition or broker differ.

use super::super::{Broker, PartitionValue};

/// A field of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionField {
    /// The assigned replicas ([`PartitionValue::replicas`]).
    Replicas,
    /// The in-sync replicas ([`PartitionValue::isr`]).
    Isr,
    /// The replicas that a reassignment adds ([`PartitionValue::adding`]).
    Adding,
    /// The replicas that a reassignment removes ([`PartitionValue::removing`]).
    Removing,
    /// The eligible leader replicas ([`PartitionValue::elr`]).
    Elr,
    /// The last known eligible leader replicas ([`PartitionValue::last_known_elr`]).
    LastKnownElr,
    /// The log directories of the replicas ([`PartitionValue::directories`]).
    Directories,
    /// The partition's leader ([`PartitionValue::leader`]).
    Leader,
    /// The leader epoch ([`PartitionValue::leader_epoch`]).
    LeaderEpoch,
    /// The partition epoch ([`PartitionValue::partition_epoch`]).
    PartitionEpoch,
    /// The leader recovery state ([`PartitionValue::recovering`]).
    Recovering,
}

impl PartitionField {
    /// The fields that differ, in the order of the variants.
    #[must_use]
    pub fn between(before: &PartitionValue, after: &PartitionValue) -> Vec<Self> {
        differing_fields([
            (Self::Replicas, before.replicas != after.replicas),
            (Self::Isr, before.isr != after.isr),
            (Self::Adding, before.adding != after.adding),
            (Self::Removing, before.removing != after.removing),
            (Self::Elr, before.elr != after.elr),
            (
                Self::LastKnownElr,
                before.last_known_elr != after.last_known_elr,
            ),
            (Self::Directories, before.directories != after.directories),
            (Self::Leader, before.leader != after.leader),
            (Self::LeaderEpoch, before.leader_epoch != after.leader_epoch),
            (
                Self::PartitionEpoch,
                before.partition_epoch != after.partition_epoch,
            ),
            (Self::Recovering, before.recovering != after.recovering),
        ])
    }
}

/// A field of a broker registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerField {
    /// The broker epoch ([`Broker::epoch`]).
    Epoch,
    /// The id of the broker's process ([`Broker::incarnation`]).
    Incarnation,
    /// The broker's listeners ([`Broker::endpoints`]).
    Endpoints,
    /// The supported feature levels ([`Broker::features`]).
    Features,
    /// The broker's rack ([`Broker::rack`]).
    Rack,
    /// Whether the broker is fenced ([`Broker::fenced`]).
    Fenced,
    /// Whether the broker is in controlled shutdown ([`Broker::in_controlled_shutdown`]).
    InControlledShutdown,
    /// Whether the broker is migrating from ZooKeeper ([`Broker::is_migrating`]).
    IsMigrating,
    /// The online log directories ([`Broker::directories`]).
    Directories,
    /// The cordoned log directories ([`Broker::cordoned_directories`]).
    Cordoned,
}

impl BrokerField {
    /// The fields that differ, in the order of the variants.
    #[must_use]
    pub fn between(before: &Broker, after: &Broker) -> Vec<Self> {
        differing_fields([
            (Self::Epoch, before.epoch != after.epoch),
            (Self::Incarnation, before.incarnation != after.incarnation),
            (Self::Endpoints, before.endpoints != after.endpoints),
            (Self::Features, before.features != after.features),
            (Self::Rack, before.rack != after.rack),
            (Self::Fenced, before.fenced != after.fenced),
            (
                Self::InControlledShutdown,
                before.in_controlled_shutdown != after.in_controlled_shutdown,
            ),
            (Self::IsMigrating, before.is_migrating != after.is_migrating),
            (Self::Directories, before.directories != after.directories),
            (
                Self::Cordoned,
                before.cordoned_directories != after.cordoned_directories,
            ),
        ])
    }
}

fn differing_fields<T, const N: usize>(comparisons: [(T, bool); N]) -> Vec<T> {
    let mismatches = comparisons.into_iter().filter(|(_, differs)| *differs);
    mismatches.map(|(field, _)| field).collect()
}
