//! Responses of other controllers.

use crate::wire::check::Kind::{
    Array, Bool, Bytes, Int8, Int16, Int32, Int64, Str, Struct, Uint16, Uuid,
};
use crate::wire::check::{Field, Shape, field};

/// The endpoint of a node, except in Fetch.
static NODE: [Field; 3] = [
    field("NodeId", Int32),
    field("Host", Str),
    field("Port", Uint16),
];

pub(crate) static API_VERSIONS_RESPONSE: Shape = Shape {
    flexible_from: 3,
    fields: &[
        field("ErrorCode", Int16),
        field(
            "ApiKeys",
            Array(&Struct(&[
                field("ApiKey", Int16),
                field("MinVersion", Int16),
                field("MaxVersion", Int16),
            ])),
        ),
        field("ThrottleTimeMs", Int32).since(1),
        field(
            "SupportedFeatures",
            Array(&Struct(&[
                field("Name", Str),
                field("MinVersion", Int16),
                field("MaxVersion", Int16),
            ])),
        )
        .since(3)
        .tagged(0),
        field("FinalizedFeaturesEpoch", Int64).since(3).tagged(1),
        field(
            "FinalizedFeatures",
            Array(&Struct(&[
                field("Name", Str),
                field("MaxVersionLevel", Int16),
                field("MinVersionLevel", Int16),
            ])),
        )
        .since(3)
        .tagged(2),
        field("ZkMigrationReady", Bool).since(3).tagged(3),
    ],
};

pub(crate) static FETCH_RESPONSE: Shape = Shape {
    flexible_from: 12,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16).since(7),
        field("SessionId", Int32).since(7),
        field(
            "Responses",
            Array(&Struct(&[
                field("Topic", Str).until(12),
                field("TopicId", Uuid).since(13),
                field(
                    "Partitions",
                    Array(&Struct(&[
                        field("PartitionIndex", Int32),
                        field("ErrorCode", Int16),
                        field("HighWatermark", Int64),
                        field("LastStableOffset", Int64),
                        field("LogStartOffset", Int64).since(5),
                        field(
                            "AbortedTransactions",
                            Array(&Struct(&[
                                field("ProducerId", Int64),
                                field("FirstOffset", Int64),
                            ])),
                        )
                        .nullable(),
                        field("PreferredReadReplica", Int32).since(11),
                        field("Records", Bytes).nullable(),
                        field(
                            "DivergingEpoch",
                            Struct(&[field("Epoch", Int32), field("EndOffset", Int64)]),
                        )
                        .since(12)
                        .tagged(0),
                        field(
                            "CurrentLeader",
                            Struct(&[field("LeaderId", Int32), field("LeaderEpoch", Int32)]),
                        )
                        .since(12)
                        .tagged(1),
                        field(
                            "SnapshotId",
                            Struct(&[field("EndOffset", Int64), field("Epoch", Int32)]),
                        )
                        .since(12)
                        .tagged(2),
                    ])),
                ),
            ])),
        ),
        field(
            "NodeEndpoints",
            Array(&Struct(&[
                field("NodeId", Int32),
                field("Host", Str),
                field("Port", Int32),
                field("Rack", Str).nullable(),
            ])),
        )
        .since(16)
        .tagged(0),
    ],
};

pub(crate) static FETCH_SNAPSHOT_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field(
            "Topics",
            Array(&Struct(&[
                field("Name", Str),
                field(
                    "Partitions",
                    Array(&Struct(&[
                        field("Index", Int32),
                        field("ErrorCode", Int16),
                        field(
                            "SnapshotId",
                            Struct(&[field("EndOffset", Int64), field("Epoch", Int32)]),
                        ),
                        field("Size", Int64),
                        field("Position", Int64),
                        field("UnalignedRecords", Bytes),
                        field(
                            "CurrentLeader",
                            Struct(&[field("LeaderId", Int32), field("LeaderEpoch", Int32)]),
                        )
                        .tagged(0),
                    ])),
                ),
            ])),
        ),
        field("NodeEndpoints", Array(&Struct(&NODE)))
            .since(1)
            .tagged(0),
    ],
};

pub(crate) static VOTE_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ErrorCode", Int16),
        field(
            "Topics",
            Array(&Struct(&[
                field("TopicName", Str),
                field(
                    "Partitions",
                    Array(&Struct(&[
                        field("PartitionIndex", Int32),
                        field("ErrorCode", Int16),
                        field("LeaderId", Int32),
                        field("LeaderEpoch", Int32),
                        field("VoteGranted", Bool),
                    ])),
                ),
            ])),
        ),
        field("NodeEndpoints", Array(&Struct(&NODE)))
            .since(1)
            .tagged(0),
    ],
};

/// The response to BeginQuorumEpoch and to EndQuorumEpoch.
pub(crate) static QUORUM_EPOCH_RESPONSE: Shape = Shape {
    flexible_from: 1,
    fields: &[
        field("ErrorCode", Int16),
        field(
            "Topics",
            Array(&Struct(&[
                field("TopicName", Str),
                field(
                    "Partitions",
                    Array(&Struct(&[
                        field("PartitionIndex", Int32),
                        field("ErrorCode", Int16),
                        field("LeaderId", Int32),
                        field("LeaderEpoch", Int32),
                    ])),
                ),
            ])),
        ),
        field("NodeEndpoints", Array(&Struct(&NODE)))
            .since(1)
            .tagged(0),
    ],
};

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
        field(
            "CurrentLeader",
            Struct(&[
                field("LeaderId", Int32),
                field("LeaderEpoch", Int32),
                field("Host", Str),
                field("Port", Int32),
            ]),
        )
        .tagged(0),
    ],
};

static REPLICA_STATE: [Field; 5] = [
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
        field(
            "Topics",
            Array(&Struct(&[
                field("TopicName", Str),
                field(
                    "Partitions",
                    Array(&Struct(&[
                        field("PartitionIndex", Int32),
                        field("ErrorCode", Int16),
                        field("ErrorMessage", Str).since(2).nullable(),
                        field("LeaderId", Int32),
                        field("LeaderEpoch", Int32),
                        field("HighWatermark", Int64),
                        field("CurrentVoters", Array(&Struct(&REPLICA_STATE))),
                        field("Observers", Array(&Struct(&REPLICA_STATE))),
                    ])),
                ),
            ])),
        ),
        field(
            "Nodes",
            Array(&Struct(&[
                field("NodeId", Int32),
                field(
                    "Listeners",
                    Array(&Struct(&[
                        field("Name", Str),
                        field("Host", Str),
                        field("Port", Uint16),
                    ])),
                ),
            ])),
        )
        .since(2),
    ],
};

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
        field(
            "Brokers",
            Array(&Struct(&[
                field("BrokerId", Int32),
                field("Host", Str),
                field("Port", Int32),
                field("Rack", Str).nullable(),
                field("IsFenced", Bool).since(2),
            ])),
        ),
        field("ClusterAuthorizedOperations", Int32),
    ],
};

/// The response to DescribeConfigs, in version 4.
pub(crate) static DESCRIBE_CONFIGS_RESPONSE: Shape = Shape {
    flexible_from: 4,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field(
            "Results",
            Array(&Struct(&[
                field("ErrorCode", Int16),
                field("ErrorMessage", Str).nullable(),
                field("ResourceType", Int8),
                field("ResourceName", Str),
                field(
                    "Configs",
                    Array(&Struct(&[
                        field("Name", Str),
                        field("Value", Str).nullable(),
                        field("ReadOnly", Bool),
                        field("ConfigSource", Int8),
                        field("IsSensitive", Bool),
                        field(
                            "Synonyms",
                            Array(&Struct(&[
                                field("Name", Str),
                                field("Value", Str).nullable(),
                                field("Source", Int8),
                            ])),
                        ),
                        field("ConfigType", Int8),
                        field("Documentation", Str).nullable(),
                    ])),
                ),
            ])),
        ),
    ],
};

/// A broker's response to ListOffsets, in version 7.
pub(crate) static LIST_OFFSETS_RESPONSE: Shape = Shape {
    flexible_from: 6,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field(
            "Topics",
            Array(&Struct(&[
                field("Name", Str),
                field(
                    "Partitions",
                    Array(&Struct(&[
                        field("PartitionIndex", Int32),
                        field("ErrorCode", Int16),
                        field("Timestamp", Int64),
                        field("Offset", Int64),
                        field("LeaderEpoch", Int32),
                    ])),
                ),
            ])),
        ),
    ],
};

static DESCRIBED_TOPIC: [Field; 6] = [
    field("ErrorCode", Int16),
    field("Name", Str).nullable(),
    field("TopicId", Uuid),
    field("IsInternal", Bool),
    field(
        "Partitions",
        Array(&Struct(&[
            field("ErrorCode", Int16),
            field("PartitionIndex", Int32),
            field("LeaderId", Int32),
            field("LeaderEpoch", Int32),
            field("ReplicaNodes", Array(&Int32)),
            field("IsrNodes", Array(&Int32)),
            field("EligibleLeaderReplicas", Array(&Int32)).nullable(),
            field("LastKnownElr", Array(&Int32)).nullable(),
            field("OfflineReplicas", Array(&Int32)),
        ])),
    ),
    field("TopicAuthorizedOperations", Int32),
];

/// A broker's response to DescribeTopicPartitions, with a cursor and without one. It needs two
/// shapes because a shape has no null structure.
pub(crate) static PARTITION_PAGES: [Shape; 2] = [
    Shape {
        flexible_from: 0,
        fields: &[
            field("ThrottleTimeMs", Int32),
            field("Topics", Array(&Struct(&DESCRIBED_TOPIC))),
            field("HasNextCursor", Int8),
            field(
                "NextCursor",
                Struct(&[field("TopicName", Str), field("PartitionIndex", Int32)]),
            ),
        ],
    },
    Shape {
        flexible_from: 0,
        fields: &[
            field("ThrottleTimeMs", Int32),
            field("Topics", Array(&Struct(&DESCRIBED_TOPIC))),
            field("HasNextCursor", Int8),
        ],
    },
];

/// The response to ListPartitionReassignments.
pub(crate) static REASSIGNMENTS_RESPONSE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("ThrottleTimeMs", Int32),
        field("ErrorCode", Int16),
        field("ErrorMessage", Str).nullable(),
        field(
            "Topics",
            Array(&Struct(&[
                field("Name", Str),
                field(
                    "Partitions",
                    Array(&Struct(&[
                        field("PartitionIndex", Int32),
                        field("Replicas", Array(&Int32)),
                        field("AddingReplicas", Array(&Int32)),
                        field("RemovingReplicas", Array(&Int32)),
                    ])),
                ),
            ])),
        ),
    ],
};
