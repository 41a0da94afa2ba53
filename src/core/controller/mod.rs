//! The active controller: one handler (also called a *rule*) for each request and each periodic
//! task.
//!
//! A handler has the form `decide(view, soft, request) -> Decision`. It reads the working image
//! (which may be ahead of the committed one), the settings and the soft state, and returns records
//! and a reply. It does no IO and cannot change the image. `check.rs` has the invariants of the
//! records.
//!
//! [`SoftState`] is the state that is not replicated: heartbeat times, deadlines, the placement
//! seed. It is created anew whenever this node becomes the active controller.
//!
//! # From the socket to the disk, and back
//!
//! An AlterPartition takes this path, like every request in the first four tables below. The file
//! names in this section are relative to `src/`.
//!
//! 1. `network/server/connection.rs` reads the frame. `network/server/dispatch/mod.rs` decodes and
//!    authorizes it by its row in `network/wire/api_table.rs`. `network/server/dispatch/submit.rs`
//!    passes it to the node, which `runtime/core.rs` runs.
//! 2. `handle_controller_request` in `core/node/leader/mod.rs` checks that this node is the active
//!    controller and not overloaded. It calls [`decide`], which selects the handler.
//! 3. `append` in `core/node/leader/append.rs` replays the decision's records on the working image
//!    and adds them to the open batch. `core/node/leader/replies.rs` holds the reply back.
//! 4. `propose` in `core/node/leader/append.rs` hands the open batch to Raft. This normally happens
//!    later, from `finish_events` in `core/node/core.rs`, so that several requests share a batch.
//!    If the open batch is full, `append` proposes it at once.
//! 5. `append` in `core/raft/leader/mod.rs` asks for the write, and `core/node/disk.rs` turns that
//!    into a command for the disk. `storage/store/mod.rs` executes it: `append` and `sync` in
//!    `storage/log/mod.rs` write and fsync the segment. Meanwhile, the other voters fetch the
//!    batch (`core/raft/leader/serve.rs`).
//! 6. After the fsync, the store reports `Completion::Appended`. `runtime/process.rs` sends it to
//!    the node as an event, and `core/node/completions.rs` tells Raft that the batch is on the
//!    local disk.
//! 7. Once a majority has the batch on disk, `advance_high_watermark` in `core/raft/leader/mod.rs`
//!    commits it. `handle_commit` in `core/node/load/replay.rs` publishes the new committed image
//!    and calls `release_committed_replies` in `core/node/leader/replies.rs`. `submit.rs` returns
//!    the released reply to the connection. A reply without records also waits for the last
//!    uncommitted offset, because it was computed from uncommitted state.
//!
//! A large request, such as an AlterPartition for thousands of partitions, continues in several
//! steps. Its handler decides only the first partitions, and returns the rest as
//! `Decision::unfinished`. [`sliced_requests::step`] decides the rest, with other events in
//! between. The records of each step take the path above from item 3 on, and the reply follows the
//! last step.
//!
//! # Where each request is handled
//!
//! Paths are relative to this folder. The last column names the class that does the same job in
//! Kafka 4.4; "none" marks a job that only kraftd has.
//!
//! **Brokers and controllers**
//!
//! | request | file | function | in Kafka |
//! |---|---|---|---|
//! | BrokerRegistration | `brokers/register_broker.rs` | `decide` | ClusterControlManager |
//! | BrokerHeartbeat | `brokers/heartbeat.rs` | `decide` | ReplicationControlManager |
//! | the broker's next state | `brokers/heartbeat.rs` | `next_state` | BrokerHeartbeatManager |
//! | UnregisterBroker | `brokers/unregister.rs` | `broker` | ReplicationControlManager |
//! | ControllerRegistration | `brokers/register_controller.rs` | `decide` | ClusterControlManager |
//! | UnregisterController | `brokers/unregister.rs` | `controller` | ClusterControlManager |
//! | AllocateProducerIds | `brokers/producer_ids.rs` | `decide` | ProducerIdControlManager |
//! | UpdateFeatures | `features.rs` | `decide` | FeatureControlManager |
//!
//! **Partitions**
//!
//! | request | file | function | in Kafka |
//! |---|---|---|---|
//! | AlterPartition | `partitions/alter_partition.rs` | `decide` | ReplicationControlManager |
//! | ElectLeaders | `partitions/elect_leaders.rs` | `decide` | ReplicationControlManager |
//! | AlterPartitionReassignments | `partitions/reassign.rs` | `decide` | as for ElectLeaders |
//! | ListPartitionReassignments | `partitions/reassign.rs` | `list` | ReplicationControlManager |
//! | AssignReplicasToDirs | `partitions/assign_dirs.rs` | `decide` | ReplicationControlManager |
//! | a change's record | `partitions/partition_change.rs` | `record` | PartitionChangeBuilder |
//! | a partition's leader | `partitions/election.rs` | `kafka_choice` | PartitionChangeBuilder |
//!
//! **Topics**
//!
//! | request | file | function | in Kafka |
//! |---|---|---|---|
//! | CreateTopics | `topics/create_topics.rs` | `decide` | ReplicationControlManager |
//! | CreatePartitions | `topics/create_partitions.rs` | `decide` | ReplicationControlManager |
//! | DeleteTopics | `topics/delete_topics.rs` | `decide` | ReplicationControlManager |
//! | replica placement | `topics/placement.rs` | `place` | StripedReplicaPlacer |
//! | mutation quota | `topics/mutation_quota.rs` | `charge` | ControllerMutationQuotaManager |
//!
//! **Configs and security**
//!
//! | request | file | function | in Kafka |
//! |---|---|---|---|
//! | AlterConfigs | `configs/legacy.rs` | `decide` | ConfigurationControlManager |
//! | IncrementalAlterConfigs | `configs/incremental.rs` | `decide` | ConfigurationControlManager |
//! | AlterClientQuotas | `configs/quotas.rs` | `decide` | ClientQuotaControlManager |
//! | CreateAcls | `security/acls/mod.rs` | `create` | AclControlManager |
//! | DeleteAcls | `security/acls/mod.rs` | `delete` | AclControlManager |
//! | AlterUserScramCredentials | `security/scram.rs` | `decide` | ScramControlManager |
//! | CreateDelegationToken | `security/tokens/mod.rs` | `create` | DelegationTokenControlManager |
//! | RenewDelegationToken | `security/tokens/mod.rs` | `renew` | DelegationTokenControlManager |
//! | ExpireDelegationToken | `security/tokens/mod.rs` | `expire` | DelegationTokenControlManager |
//!
//! **Without the active controller.** Every controller serves these in
//! `network/server/dispatch/mod.rs`, from its committed image or its own log levels. That folder
//! also answers ApiVersions, DescribeCluster and SASL, and unwraps an Envelope. The map of the Raft
//! requests is in `core/raft/mod.rs`.
//!
//! | request | file | function | in Kafka |
//! |---|---|---|---|
//! | DescribeConfigs | `configs/describe.rs` | `describe` | ConfigHelper |
//! | a change of log levels | `configs/loggers.rs` | `take_logger_changes` | RuntimeLoggerManager |
//! | DescribeAcls | `security/acls/mod.rs` | `describe` | AclApis |
//! | DescribeUserScramCredentials | `security/scram.rs` | `describe` | ScramImage |
//! | DescribeDelegationToken | `security/tokens/describe.rs` | `describe` | KafkaApis (brokers) |
//! | the ACL check of a request | `security/authorize/mod.rs` | `decide` | StandardAuthorizer |
//!
//! # Timers and periodic tasks
//!
//! `run_periodic_task` in `core/node/leader/mod.rs` takes turns between the unfinished requests
//! (first row) and [`periodic::run`], which runs the first due task in the order of the other rows.
//! Their records take the path above from item 3 on. Kafka schedules its tasks in
//! `PeriodicTaskControlManager`.
//!
//! | task | file | function | in Kafka |
//! |---|---|---|---|
//! | the next step of a large request | `sliced_requests.rs` | `step` | none |
//! | crash detection | `protections/crash_detection/mod.rs` | `run_timers` | none |
//! | expired sessions | `periodic.rs` | `fence_expired_sessions` | ReplicationControlManager |
//! | expired tokens | `security/tokens/mod.rs` | `remove_expired` | DelegationTokenControlManager |
//! | NoOpRecord | `periodic.rs` | `run_task` | QuorumController |
//! | replicas on replaced disks | `protections/replaced_disks.rs` | `step` | none |
//! | log comparisons | `protections/log_comparison/comparisons.rs` | `step` | none |
//! | sick brokers | `protections/sick_brokers/failover.rs` | `step` | none |
//! | wait-for-sync | `protections/wait_for_sync.rs` | `update_catching_up_brokers` | none |
//! | preferred elections | `partitions/elections.rs` | `step` | ReplicationControlManager |
//! | unclean elections | `partitions/elections.rs` | `step` | ReplicationControlManager |
//! | the next step of a fencing, unfencing or shutdown | `brokers/handover.rs` | `step` | none |
//! | demoted brokers | `protections/demotion.rs` | `step` | none |
//!
//! # Other events
//!
//! | event | file | function | in Kafka |
//! |---|---|---|---|
//! | an activation | `activation.rs` | `activation_records` | ActivationRecordsGenerator |
//! | a heartbeat under overload | `brokers/heartbeat.rs` | `renew_session` | QuorumController |
//! | connections close, or a port probe ends | `brokers/crash_signals.rs` | `observe` | none |
//! | a broker fetches the metadata log | `protections/events.rs` | `on_metadata_fetch` | none |
//! | a broker answers a query about its logs | `protections/events.rs` | `on_answer` | none |
//! | a request's records cannot be written | `brokers/heartbeat.rs` | `restore` | none |
//! | a periodic task's records cannot be written | `periodic.rs` | `on_write_failed` | none |
//! | an admin request gets its audit line | `audit.rs` | `log` | none |
//! | `kraftd rehearse` reads a batch | `rehearsal/mod.rs` | `apply` | none |

pub(crate) mod activation;
pub mod audit;
pub mod brokers;
mod check;
pub mod configs;
mod dispatch;
mod errors;
pub mod features;
pub mod levels;
pub mod partitions;
pub mod periodic;
pub mod protections;
pub mod rehearsal;
mod requests;
mod response_size;
pub mod security;
mod settings;
pub mod sliced_requests;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod topics;
mod unfinished;
mod view;

use std::hash::Hash;

use indexmap::IndexMap;
use kafka_protocol::protocol::StrBytes;

pub use self::brokers::heartbeat::BrokerRollback;
pub use self::dispatch::{decide, is_refused_at_once, on_rejected_for_overload};
use self::errors::{invalid_config, invalid_request, policy_violation};
use self::partitions::elections::ElectionRound;
use self::partitions::leaders::ElectionType;
pub use self::requests::{Reply, Request};
pub use self::settings::Settings;
use self::unfinished::RemainingWork;
pub use self::view::{Context, View};
use crate::image::Image;
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, Instant, Now, SplitMix};

/// State of the active controller that is not replicated.
pub struct SoftState {
    /// The random numbers for replica placement and for new ids.
    pub rng: SplitMix,
    /// Broker sessions and the state that brokers reported last.
    pub brokers: brokers::sessions::Sessions,
    /// The cached default configs of new topics, for CreateTopics responses.
    pub topic_configs: topics::topic_config_cache::TopicConfigCache,
    /// The fencings, unfencings and controlled shutdowns that need more than one step.
    pub handovers: brokers::handover::Handovers,
    /// The state of the protections, which kraftd adds to Kafka's rules for leaders and ISRs.
    pub protections: protections::Protections,
    /// The queue of requests that are too large to decide at once, or that wait for a log
    /// comparison.
    pub unfinished_requests: sliced_requests::WorkQueue,
    /// When the next NoOp record is due.
    pub noop_due: Instant,
    /// When the broker sessions are checked next. No session expires before that time.
    pub fencing_due: Instant,
    /// HMACs of delegation tokens, and the time of the next expiry check.
    pub tokens: security::tokens::Tokens,
    /// The token buckets of the `controller_mutation_rate` quota (KIP-599).
    pub mutation_buckets: topics::mutation_quota::MutationBuckets,
    /// The rejected broker registrations that were logged recently, to avoid repeated lines.
    rejected_registrations: brokers::rejection_log::RejectionLog,
    /// The schedule and progress of the periodic preferred leader elections.
    preferred_elections: ElectionRound,
    /// The schedule and progress of the periodic unclean leader elections.
    unclean_elections: ElectionRound,
}

impl SoftState {
    /// The state of a controller that becomes active at `now` on `image`; `seed` determines all
    /// random numbers.
    #[must_use]
    pub fn new(settings: &Settings, image: &Image, now: Now, seed: u64) -> Self {
        Self {
            rng: SplitMix::new(seed),
            brokers: brokers::sessions::Sessions::new(
                image,
                now.instant,
                settings.session_timeout_ms,
            ),
            topic_configs: topics::topic_config_cache::TopicConfigCache::default(),
            handovers: brokers::handover::Handovers::new(image),
            protections: protections::Protections::new(settings, image, now.instant),
            unfinished_requests: sliced_requests::WorkQueue::default(),
            noop_due: periodic::noop_due(settings, now.instant),
            fencing_due: now.instant.plus_ms(settings.session_timeout_ms),
            tokens: security::tokens::Tokens::new(settings, now.instant),
            mutation_buckets: topics::mutation_quota::MutationBuckets::default(),
            rejected_registrations: brokers::rejection_log::RejectionLog::default(),
            preferred_elections: ElectionRound::new(ElectionType::Preferred, settings, now.instant),
            unclean_elections: ElectionRound::new(ElectionType::Unclean, settings, now.instant),
        }
    }
}

/// What a request handler has decided: the records to append and the reply to send.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The records to append to the metadata log, in order.
    pub records: Vec<VersionedRecord>,
    /// The reply to send after the commit. Ignored while `unfinished` is set.
    pub reply: Reply,
    /// Whether all records must go into one batch. Otherwise they may be split into several.
    pub atomic: bool,
    /// A new kraft.version, which the quorum stores outside of these records.
    pub kraft_version: Option<KraftUpgrade>,
    /// The remaining work if the request needs more steps. `records` then covers only this step.
    pub unfinished: Option<sliced_requests::UnfinishedRequest>,
}

/// A requested upgrade of kraft.version. The Raft layer checks the upgrade before any record of the
/// decision is written. If Raft refuses it, the reply is [`features::rejection_reply`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KraftUpgrade {
    /// The requested kraft.version.
    pub level: u16,
    /// Whether the request only asks to check that the upgrade is possible.
    pub validate_only: bool,
}

impl Decision {
    const fn new(records: Vec<VersionedRecord>, reply: Reply, atomic: bool) -> Self {
        Self {
            records,
            reply,
            atomic,
            kraft_version: None,
            unfinished: None,
        }
    }

    /// A decision whose records go into one batch, so that all of them are written or none.
    #[must_use]
    pub const fn atomic(records: Vec<VersionedRecord>, reply: Reply) -> Self {
        Self::new(records, reply, true)
    }

    /// A decision whose records may be split into batches, so a failover can lose the later ones.
    #[must_use]
    pub const fn non_atomic(records: Vec<VersionedRecord>, reply: Reply) -> Self {
        Self::new(records, reply, false)
    }

    /// A decision that only replies, and writes no records.
    #[must_use]
    pub const fn reply_only(reply: Reply) -> Self {
        Self::new(Vec::new(), reply, true)
    }

    /// A decision with the records of one step of a request, and the work that remains after it.
    #[must_use]
    fn unfinished(records: Vec<VersionedRecord>, reply: Reply, remaining: RemainingWork) -> Self {
        Self {
            unfinished: Some(sliced_requests::UnfinishedRequest(remaining)),
            ..Self::non_atomic(records, reply)
        }
    }
}

/// The maximum number of items in one request, and of records in one atomic decision.
pub const RECORDS_PER_OPERATION_MAX: usize = 10_000;

// The records of one step must fit into one batch. A step can write two records for each partition:
// an election, and a rescue record, which says why the elected replica is not the one that Kafka
// would elect.
const _: () = assert!(2 * settings::CHANGES_PER_STEP <= RECORDS_PER_OPERATION_MAX);

/// The maximum number of items (such as topics or partitions) in a request that need not write a
/// record for each item. It bounds the processing time: this many items take some tens of
/// milliseconds.
pub const REQUEST_ITEMS_MAX: usize = 10 * RECORDS_PER_OPERATION_MAX;

/// Rejects a request with more than [`RECORDS_PER_OPERATION_MAX`] items.
fn check_batch_item_limit(count: usize) -> Result<(), ApiError> {
    check_limit(count, RECORDS_PER_OPERATION_MAX)
}

/// Rejects a request with more items than [`REQUEST_ITEMS_MAX`].
fn check_item_limit(count: usize) -> Result<(), ApiError> {
    check_limit(count, REQUEST_ITEMS_MAX)
}

/// Rejects an operation with more records than one atomic batch may have.
fn check_record_limit(records: &[VersionedRecord]) -> Result<(), ApiError> {
    check_limit(records.len(), RECORDS_PER_OPERATION_MAX)
}

fn check_limit(count: usize, max: usize) -> Result<(), ApiError> {
    if count > max {
        return Err(too_large_error());
    }
    Ok(())
}

fn too_large_error() -> ApiError {
    policy_violation("Unable to perform excessively large batch operation.")
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The error code and message of one item in a response.
fn error_fields(error: Option<ApiError>) -> (i16, Option<StrBytes>) {
    let error = error.unwrap_or_else(|| ErrorCode::None.into());
    (error.code.code(), error.message.map(StrBytes::from_string))
}

/// Indexes the items of a request by key, in request order. A key that occurs more than once maps
/// to `None`.
fn unique_items<K: Eq + Hash, T>(items: impl Iterator<Item = (K, T)>) -> IndexMap<K, Option<T>> {
    let mut items_by_key = IndexMap::new();
    for (key, item) in items {
        let entry = items_by_key
            .entry(key)
            .and_modify(|duplicate| *duplicate = None);
        entry.or_insert(Some(item));
    }
    items_by_key
}
