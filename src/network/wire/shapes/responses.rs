//! Responses of other controllers.

use super::listings::LISTED_BROKER;
use super::raft::{ENDPOINT, SNAPSHOT_ID};
use crate::wire::check::Kind::{
    Array, Bool, Bytes, Int8, Int16, Int32, Int64, Str, Struct, Uint16, Uuid,
};
use crate::wire::check::{Field, Shape, field};

/// The endpoint of a node, except in Fetch.
const NODE: &[Field] = &[
    field("NodeId", Int32),
    field("Host", Str),
    field("Port", Uint16),
];

pub(crate) static API_VERSIONS_RESPONSE: Shape = Shape {
    flexible_from: 3,
    fields: &[
        field("ErrorCode", Int16),
        field("ApiKeys", Array(&Struct(API_RANGE))),
        field("ThrottleTimeMs", Int32).since(1),
        field("SupportedFeatures", Array(&Struct(SUPPORTED_FEATURE)))
            .since(3)
            .tagged(0),
        field("FinalizedFeaturesEpoch", Int64).since(3).tagged(1),
        field("FinalizedFeatures", Array(&Struct(FINALIZED_FEATURE)))
            .since(3)
            .tagged(2),
        field("ZkMigrationReady", Bool).since(3).tagged(3),
    ],
};

const API_RANGE: &[Field] = &[
    field("ApiKey", Int16),
    field("MinVersion", Int16),
    field("MaxVersion", Int16),
];

const SUPPORTED_FEATURE: &[Field] = &[
    field("Name", Str),
    field("MinVersion", Int16),
    field("MaxVersion", Int16),
];

const FINALIZED_FEATURE: &[Field] = &[
    field("Name", Str),
    field("MaxVersionLevel", Int16),
    field("MinVersionLevel", Int16),
];

pub(crate) static FETCH_RESPONSE: Shape = Shape {
    flexible_from: 12,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16).since(7),
        field("SessionId", Int32).since(7),
        field("Responses", Array(&Struct(FETCH_TOPIC))),
        field("NodeEndpoints", Array(&Struct(LISTED_BROKER)))
            .since(16)
            .tagged(0),
    ],
};

const FETCH_TOPIC: &[Field] = &[
    field("Topic", Str).until(12),
    field("TopicId", Uuid).since(13),
    field("Partitions", Array(&Struct(FETCH_PARTITION))),
];

const FETCH_PARTITION: &[Field] = &[
    field("PartitionIndex", Int32),
    field("ErrorCode", Int16),
    field("HighWatermark", Int64),
    field("LastStableOffset", Int64),
    field("LogStartOffset", Int64).since(5),
    field("AbortedTransactions", Array(&Struct(ABORTED_TRANSACTION))).nullable(),
    field("PreferredReadReplica", Int32).since(11),
    field("Records", Bytes).nullable(),
    field("DivergingEpoch", Struct(EPOCH_END))
        .since(12)
        .tagged(0),
    field("CurrentLeader", Struct(LEADER_AND_EPOCH))
        .since(12)
        .tagged(1),
    field("SnapshotId", Struct(SNAPSHOT_ID)).since(12).tagged(2),
];

const ABORTED_TRANSACTION: &[Field] = &[field("ProducerId", Int64), field("FirstOffset", Int64)];

const EPOCH_END: &[Field] = &[field("Epoch", Int32), field("EndOffset", Int64)];

const LEADER_AND_EPOCH: &[Field] = &[field("LeaderId", Int32), field("LeaderEpoch", Int32)];

pub(crate) static FETCH_SNAPSHOT_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("Topics", Array(&Struct(SNAPSHOT_TOPIC))),
        field("NodeEndpoints", Array(&Struct(NODE)))
            .since(1)
            .tagged(0),
    ],
};

const SNAPSHOT_TOPIC: &[Field] = &[
    field("Name", Str),
    field("Partitions", Array(&Struct(SNAPSHOT_PARTITION))),
];

const SNAPSHOT_PARTITION: &[Field] = &[
    field("Index", Int32),
    field("ErrorCode", Int16),
    field("SnapshotId", Struct(SNAPSHOT_ID)),
    field("Size", Int64),
    field("Position", Int64),
    field("UnalignedRecords", Bytes),
    field("CurrentLeader", Struct(LEADER_AND_EPOCH)).tagged(0),
];

pub(crate) static VOTE_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ErrorCode", Int16),
        field("Topics", Array(&Struct(VOTE_TOPIC))),
        field("NodeEndpoints", Array(&Struct(NODE)))
            .since(1)
            .tagged(0),
    ],
};

const VOTE_TOPIC: &[Field] = &[
    field("TopicName", Str),
    field("Partitions", Array(&Struct(VOTE_PARTITION))),
];

const VOTE_PARTITION: &[Field] = &[
    field("PartitionIndex", Int32),
    field("ErrorCode", Int16),
    field("LeaderId", Int32),
    field("LeaderEpoch", Int32),
    field("VoteGranted", Bool),
];

/// The response to BeginQuorumEpoch and to EndQuorumEpoch.
pub(crate) static QUORUM_EPOCH_RESPONSE: Shape = Shape {
    flexible_from: 1,
    fields: &[
        field("ErrorCode", Int16),
        field("Topics", Array(&Struct(EPOCH_TOPIC))),
        field("NodeEndpoints", Array(&Struct(NODE)))
            .since(1)
            .tagged(0),
    ],
};

const EPOCH_TOPIC: &[Field] = &[
    field("TopicName", Str),
    field("Partitions", Array(&Struct(EPOCH_PARTITION))),
];

const EPOCH_PARTITION: &[Field] = &[
    field("PartitionIndex", Int32),
    field("ErrorCode", Int16),
    field("LeaderId", Int32),
    field("LeaderEpoch", Int32),
];

/// The response to AddRaftVoter, RemoveRaftVoter and ControllerRegistration.
pub(crate) static ERROR_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("ErrorMessage", Str).nullable(),
    ],
};

pub(crate) static UPDATE_VOTER_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("CurrentLeader", Struct(CURRENT_LEADER)).tagged(0),
    ],
};

const CURRENT_LEADER: &[Field] = &[
    field("LeaderId", Int32),
    field("LeaderEpoch", Int32),
    field("Host", Str),
    field("Port", Int32),
];

const REPLICA_STATE: &[Field] = &[
    field("ReplicaId", Int32),
    field("ReplicaDirectoryId", Uuid).since(2),
    field("LogEndOffset", Int64),
    field("LastFetchTimestamp", Int64).since(1),
    field("LastCaughtUpTimestamp", Int64).since(1),
];

pub(crate) static DESCRIBE_QUORUM_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ErrorCode", Int16),
        field("ErrorMessage", Str).since(2).nullable(),
        field("Topics", Array(&Struct(QUORUM_TOPIC))),
        field("Nodes", Array(&Struct(QUORUM_NODE))).since(2),
    ],
};

const QUORUM_TOPIC: &[Field] = &[
    field("TopicName", Str),
    field("Partitions", Array(&Struct(QUORUM_PARTITION))),
];

const QUORUM_PARTITION: &[Field] = &[
    field("PartitionIndex", Int32),
    field("ErrorCode", Int16),
    field("ErrorMessage", Str).since(2).nullable(),
    field("LeaderId", Int32),
    field("LeaderEpoch", Int32),
    field("HighWatermark", Int64),
    field("CurrentVoters", Array(&Struct(REPLICA_STATE))),
    field("Observers", Array(&Struct(REPLICA_STATE))),
];

const QUORUM_NODE: &[Field] = &[
    field("NodeId", Int32),
    field("Listeners", Array(&Struct(ENDPOINT))),
];

/// The response to DescribeCluster, in version 1.
pub(crate) static DESCRIBE_CLUSTER_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("ErrorMessage", Str).nullable(),
        field("EndpointType", Int8),
        field("ClusterId", Str),
        field("ControllerId", Int32),
        field("Brokers", Array(&Struct(CLUSTER_NODE))),
        field("ClusterAuthorizedOperations", Int32),
    ],
};

const CLUSTER_NODE: &[Field] = &[
    field("BrokerId", Int32),
    field("Host", Str),
    field("Port", Int32),
    field("Rack", Str).nullable(),
    field("IsFenced", Bool).since(2),
];

/// The response to DescribeConfigs, in version 4.
pub(crate) static DESCRIBE_CONFIGS_RESPONSE: Shape = Shape {
    flexible_from: 4,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("Results", Array(&Struct(CONFIG_RESOURCE))),
    ],
};

const CONFIG_RESOURCE: &[Field] = &[
    field("ErrorCode", Int16),
    field("ErrorMessage", Str).nullable(),
    field("ResourceType", Int8),
    field("ResourceName", Str),
    field("Configs", Array(&Struct(CONFIG))),
];

const CONFIG: &[Field] = &[
    field("Name", Str),
    field("Value", Str).nullable(),
    field("ReadOnly", Bool),
    field("ConfigSource", Int8),
    field("IsSensitive", Bool),
    field("Synonyms", Array(&Struct(CONFIG_SYNONYM))),
    field("ConfigType", Int8),
    field("Documentation", Str).nullable(),
];

const CONFIG_SYNONYM: &[Field] = &[
    field("Name", Str),
    field("Value", Str).nullable(),
    field("Source", Int8),
];

/// A broker's response to ListOffsets, in version 7.
pub(crate) static LIST_OFFSETS_RESPONSE: Shape = Shape {
    flexible_from: 6,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("Topics", Array(&Struct(OFFSETS_TOPIC))),
    ],
};

const OFFSETS_TOPIC: &[Field] = &[
    field("Name", Str),
    field("Partitions", Array(&Struct(OFFSETS_PARTITION))),
];

const OFFSETS_PARTITION: &[Field] = &[
    field("PartitionIndex", Int32),
    field("ErrorCode", Int16),
    field("Timestamp", Int64),
    field("Offset", Int64),
    field("LeaderEpoch", Int32),
];

const DESCRIBED_TOPIC: &[Field] = &[
    field("ErrorCode", Int16),
    field("Name", Str).nullable(),
    field("TopicId", Uuid),
    field("IsInternal", Bool),
    field("Partitions", Array(&Struct(DESCRIBED_PARTITION))),
    field("TopicAuthorizedOperations", Int32),
];

const DESCRIBED_PARTITION: &[Field] = &[
    field("ErrorCode", Int16),
    field("PartitionIndex", Int32),
    field("LeaderId", Int32),
    field("LeaderEpoch", Int32),
    field("ReplicaNodes", Array(&Int32)),
    field("IsrNodes", Array(&Int32)),
    field("EligibleLeaderReplicas", Array(&Int32)).nullable(),
    field("LastKnownElr", Array(&Int32)).nullable(),
    field("OfflineReplicas", Array(&Int32)),
];

/// A broker's response to DescribeTopicPartitions, with a cursor and without one. It needs two
/// shapes because a shape has no null structure.
pub(crate) static PARTITION_PAGES: [Shape; 2] = [
    Shape {
        flexible_from: 0,
        fields: &[
            field("ThrottleTimeMs", Int32),
            field("Topics", Array(&Struct(DESCRIBED_TOPIC))),
            field("HasNextCursor", Int8),
            field("NextCursor", Struct(PAGE_CURSOR)),
        ],
    },
    Shape {
        flexible_from: 0,
        fields: &[
            field("ThrottleTimeMs", Int32),
            field("Topics", Array(&Struct(DESCRIBED_TOPIC))),
            field("HasNextCursor", Int8),
        ],
    },
];

const PAGE_CURSOR: &[Field] = &[field("TopicName", Str), field("PartitionIndex", Int32)];

/// The response to ListPartitionReassignments.
pub(crate) static REASSIGNMENTS_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("ErrorMessage", Str).nullable(),
        field("Topics", Array(&Struct(REASSIGNING_TOPIC))),
    ],
};

const REASSIGNING_TOPIC: &[Field] = &[
    field("Name", Str),
    field("Partitions", Array(&Struct(REASSIGNING_PARTITION))),
];

const REASSIGNING_PARTITION: &[Field] = &[
    field("PartitionIndex", Int32),
    field("Replicas", Array(&Int32)),
    field("AddingReplicas", Array(&Int32)),
    field("RemovingReplicas", Array(&Int32)),
];
