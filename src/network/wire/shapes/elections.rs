//! Responses to the requests of `kraftd elect`.

use crate::wire::check::Kind::{Array, Int16, Int32, Str, Struct};
use crate::wire::check::{Field, Shape, field};

const TOPIC: &[Field] = &[
    field("Name", Str),
    field("Partitions", Array(&Struct(PARTITION_RESULT))),
];

const PARTITION_RESULT: &[Field] = &[
    field("PartitionIndex", Int32),
    field("ErrorCode", Int16),
    field("ErrorMessage", Str).nullable(),
];

/// The response to ElectLeaders, in version 2.
pub(crate) static ELECT_LEADERS_RESPONSE: Shape = Shape {
    flexible_from: 2,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("ReplicaElectionResults", Array(&Struct(TOPIC))),
    ],
};

/// The response to AlterPartitionReassignments, in version 0.
pub(crate) static REASSIGN_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("ErrorMessage", Str).nullable(),
        field("Responses", Array(&Struct(TOPIC))),
    ],
};
