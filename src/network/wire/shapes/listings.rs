//! Responses in which a broker lists topics, directories, groups and ACLs.

use crate::wire::check::Kind::{Array, Bool, Bytes, Int8, Int16, Int32, Int64, Str, Struct, Uuid};
use crate::wire::check::{Field, Shape, field};

const SIZED_TOPIC: &[Field] = &[
    field("Name", Str),
    field("Partitions", Array(&Struct(SIZED_PARTITION))),
];

const SIZED_PARTITION: &[Field] = &[
    field("PartitionIndex", Int32),
    field("PartitionSize", Int64),
    field("OffsetLag", Int64),
    field("IsFutureKey", Bool),
];

/// The response to DescribeLogDirs, in version 4.
pub(crate) static DIRECTORIES_RESPONSE: Shape = Shape {
    flexible_from: 2,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("Results", Array(&Struct(LOG_DIR))),
    ],
};

const LOG_DIR: &[Field] = &[
    field("ErrorCode", Int16),
    field("LogDir", Str),
    field("Topics", Array(&Struct(SIZED_TOPIC))),
    field("TotalBytes", Int64),
    field("UsableBytes", Int64),
];

const LISTED_PARTITION: &[Field] = &[
    field("ErrorCode", Int16),
    field("PartitionIndex", Int32),
    field("LeaderId", Int32),
    field("LeaderEpoch", Int32),
    field("ReplicaNodes", Array(&Int32)),
    field("IsrNodes", Array(&Int32)),
    field("OfflineReplicas", Array(&Int32)),
];

/// The response to Metadata, in version 12.
pub(crate) static METADATA_RESPONSE: Shape = Shape {
    flexible_from: 9,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("Brokers", Array(&Struct(LISTED_BROKER))),
        field("ClusterId", Str).nullable(),
        field("ControllerId", Int32),
        field("Topics", Array(&Struct(LISTED_TOPIC))),
    ],
};

pub(super) const LISTED_BROKER: &[Field] = &[
    field("NodeId", Int32),
    field("Host", Str),
    field("Port", Int32),
    field("Rack", Str).nullable(),
];

const LISTED_TOPIC: &[Field] = &[
    field("ErrorCode", Int16),
    field("Name", Str).nullable(),
    field("TopicId", Uuid),
    field("IsInternal", Bool),
    field("Partitions", Array(&Struct(LISTED_PARTITION))),
    field("TopicAuthorizedOperations", Int32),
];

const MEMBER: &[Field] = &[
    field("MemberId", Str),
    field("GroupInstanceId", Str).nullable(),
    field("ClientId", Str),
    field("ClientHost", Str),
    field("MemberMetadata", Bytes),
    field("MemberAssignment", Bytes),
];

/// The response to DescribeGroups, in version 6.
pub(crate) static GROUPS_RESPONSE: Shape = Shape {
    flexible_from: 5,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("Groups", Array(&Struct(GROUP))),
    ],
};

const GROUP: &[Field] = &[
    field("ErrorCode", Int16),
    field("ErrorMessage", Str).nullable(),
    field("GroupId", Str),
    field("GroupState", Str),
    field("ProtocolType", Str),
    field("ProtocolData", Str),
    field("Members", Array(&Struct(MEMBER))),
    field("AuthorizedOperations", Int32),
];

const LISTED_ACL: &[Field] = &[
    field("Principal", Str),
    field("Host", Str),
    field("Operation", Int8),
    field("PermissionType", Int8),
];

/// The response to DescribeAcls, in version 3.
pub(crate) static ACLS_RESPONSE: Shape = Shape {
    flexible_from: 2,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("ErrorMessage", Str).nullable(),
        field("Resources", Array(&Struct(ACL_RESOURCE))),
    ],
};

const ACL_RESOURCE: &[Field] = &[
    field("ResourceType", Int8),
    field("ResourceName", Str),
    field("PatternType", Int8),
    field("Acls", Array(&Struct(LISTED_ACL))),
];
