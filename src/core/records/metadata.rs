//! Every record of the metadata log (Kafka 3.9 to 4.4), ordered by api key.
//!
//! Sources: KIP-631 (the controller's records), KIP-841 and KIP-858 (controlled shutdown, directory
//! ids), KIP-868 (transactions), KIP-919 (controller registration), KIP-966 (eligible leader
//! replicas). All are flexible from version 0. Keys 6, 13 and 16 are not in use.

use bytes::Bytes;
use serde_json::Value;
use uuid::Uuid;

use super::fault::RecordFault;
use super::schema::message;
use super::wire::{Reader, Wire};
use crate::types::{HostPort, SplitMix};

/// A type of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordType {
    /// The number in the header of each record.
    pub api_key: u32,
    /// The name that Kafka's tools print, such as `REGISTER_BROKER_RECORD`.
    pub name: &'static str,
    /// The highest known version; the lowest is 0.
    pub version_max: i16,
}

macro_rules! records {
    ($(
        $key:literal $label:literal versions 0-$max:literal
        $(#[$meta:meta])*
        $variant:ident($name:ident) { $($body:tt)* }
    )*) => {
        $(message! { $(#[$meta])* pub struct $name { $($body)* } })*

        /// One record of the metadata log.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Record {
            $( $(#[$meta])* $variant($name), )*
        }

        impl Record {
            /// Every type, ordered by api key.
            pub const TYPES: &[RecordType] = &[
                $( RecordType { api_key: $key, name: $label, version_max: $max }, )*
            ];

            /// The type of this record.
            #[must_use]
            pub const fn record_type(&self) -> RecordType {
                match self {
                    $( Self::$variant(_) =>
                        RecordType { api_key: $key, name: $label, version_max: $max }, )*
                }
            }

            /// Appends the body.
            ///
            /// # Errors
            /// If `version` does not support the value of a field.
            pub(super) fn put(&self, out: &mut Vec<u8>, version: i16) -> Result<(), RecordFault> {
                match self {
                    $( Self::$variant(record) => record.put(out, version), )*
                }
            }

            /// Reads the body of a record. The type must have this version.
            ///
            /// # Errors
            /// If the type does not exist or the bytes are invalid.
            pub(super) fn take(
                api_key: u32,
                version: i16,
                input: &mut Reader<'_>,
            ) -> Result<Self, RecordFault> {
                match api_key {
                    $( $key => Wire::take(input, version).map(Self::$variant), )*
                    _ => Err(RecordFault::UnknownType(api_key)),
                }
            }

            /// Like [`Self::take`], but overwrites `self`, and reuses its memory if it has that
            /// type.
            pub(super) fn take_into(
                &mut self,
                api_key: u32,
                version: i16,
                input: &mut Reader<'_>,
            ) -> Result<(), RecordFault> {
                match self {
                    $( Self::$variant(old) if api_key == $key => old.take_into(input, version), )*
                    _ => {
                        *self = Self::take(api_key, version, input)?;
                        Ok(())
                    }
                }
            }

            /// The fields at `version`, as Kafka's tools print them.
            #[must_use]
            pub fn json(&self, version: i16) -> Value {
                match self {
                    $( Self::$variant(record) => record.json(version), )*
                }
            }

            /// Whether the record has metadata in tagged fields of a fork or a newer release. The
            /// tagged fields of a NoOpRecord hold kraftd's own records, which are no metadata.
            #[must_use]
            pub fn has_foreign_fields(&self) -> bool {
                self.has_unknown_tags() && !matches!(self, Self::NoOp(_))
            }

            /// Whether the record has unknown tagged fields, at any depth.
            #[must_use]
            pub fn has_unknown_tags(&self) -> bool {
                match self {
                    $( Self::$variant(record) => record.has_unknown_tags(), )*
                }
            }

            /// A random record of the type at `index` of [`Self::TYPES`] (modulo its length).
            #[must_use]
            pub fn arbitrary(rng: &mut SplitMix, index: usize, version: i16) -> Self {
                let generators = [
                    $( |rng: &mut SplitMix, version: i16|
                        Self::$variant($name::arbitrary(rng, version)), )*
                ];
                generators[index % generators.len()](rng, version)
            }
        }

        $(
            impl From<$name> for Record {
                fn from(record: $name) -> Self {
                    Self::$variant(record)
                }
            }
        )*
    };
}

impl Record {
    /// Whether the record begins, ends or aborts a metadata transaction (KIP-868). Snapshots never
    /// contain such records.
    #[must_use]
    pub const fn is_transaction_mark(&self) -> bool {
        matches!(
            self,
            Self::BeginTransaction(_) | Self::EndTransaction(_) | Self::AbortTransaction(_)
        )
    }

    /// The number of the record type.
    #[must_use]
    pub const fn api_key(&self) -> u32 {
        self.record_type().api_key
    }

    /// The name that Kafka's tools print, such as `REGISTER_BROKER_RECORD`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.record_type().name
    }
}

message! {
    /// A listener of a broker or controller.
    pub struct Endpoint {
        /// The listener's name.
        name: String, 0+;
        /// The advertised host.
        host: String, 0+;
        /// The advertised port.
        port: u16, 0+;
        /// The security protocol: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16, 0+;
    }

    /// A feature that a broker or controller supports, as an inclusive range of levels.
    pub struct SupportedFeature {
        /// The feature's name.
        name: String, 0+;
        /// The lowest level.
        min_supported_version: i16, 0+;
        /// The highest level.
        max_supported_version: i16, 0+;
    }

    /// One part of the entity of a quota.
    pub struct EntityData {
        /// The type of the entity: `user`, `client-id` or `ip`.
        entity_type: String, 0+;
        /// The name of the entity; null stands for the default entity of the type.
        entity_name: Option<String>, 0+;
    }
}

/// Kafka's name of [`Endpoint`] in broker registrations.
pub type BrokerEndpoint = Endpoint;
/// Kafka's name of [`Endpoint`] in controller registrations.
pub type ControllerEndpoint = Endpoint;

records! {
    0 "REGISTER_BROKER_RECORD" versions 0-4
    /// A broker was registered. Its epoch is the offset of this record.
    RegisterBroker(RegisterBrokerRecord) {
        /// The id of the broker.
        broker_id: i32, 0+;
        /// True for a ZooKeeper broker during a migration.
        is_migrating_zk_broker: bool, 2+;
        /// The id of the process, new at every start.
        incarnation_id: Uuid, 0+;
        /// The broker epoch.
        broker_epoch: i64, 0+;
        /// The broker's listeners.
        end_points: Vec<Endpoint>, 0+;
        /// The features that the broker supports.
        features: Vec<SupportedFeature>, 0+;
        /// The broker's rack, if it has one.
        rack: Option<String>, 0+;
        /// Whether the broker is fenced, which it is until it has caught up.
        fenced: bool, 0+, default true;
        /// Whether the broker is in a controlled shutdown.
        in_controlled_shutdown: bool, 1+;
        /// The ids of the broker's log directories.
        log_dirs: Vec<Uuid>, 3+, tag 0;
        /// Log directories that take no new partitions; null when the broker does not know them.
        cordoned_log_dirs: Option<Vec<Uuid>>, 4+, tag 1;
    }

    1 "UNREGISTER_BROKER_RECORD" versions 0-0
    /// A broker was unregistered.
    UnregisterBroker(UnregisterBrokerRecord) {
        /// The id of the broker.
        broker_id: i32, 0+;
        /// The epoch of the registration that ends.
        broker_epoch: i64, 0+;
    }

    2 "TOPIC_RECORD" versions 0-0
    /// A topic was created.
    Topic(TopicRecord) {
        /// The name of the topic.
        name: String, 0+;
        /// The id of the topic.
        topic_id: Uuid, 0+;
    }

    3 "PARTITION_RECORD" versions 0-2
    /// The state of a partition.
    Partition(PartitionRecord) {
        /// The partition's index.
        partition_id: i32, 0+, default -1;
        /// The id of the partition's topic.
        topic_id: Uuid, 0+;
        /// The partition's replicas, the preferred leader first.
        replicas: Vec<i32>, 0+;
        /// The replicas in sync.
        isr: Vec<i32>, 0+;
        /// Replicas that a reassignment removes.
        removing_replicas: Vec<i32>, 0+;
        /// Replicas that a reassignment adds.
        adding_replicas: Vec<i32>, 0+;
        /// The leader, -1 for none.
        leader: i32, 0+, default -1;
        /// The leader's state: 0 recovered, 1 recovering after an unclean election.
        leader_recovery_state: i8, 0+, tag 0;
        /// The leader epoch, which each change of the leader increments.
        leader_epoch: i32, 0+, default -1;
        /// The partition epoch, which each change of the partition increments.
        partition_epoch: i32, 0+, default -1;
        /// The log directory of each replica, in the order of `replicas`.
        directories: Vec<Uuid>, 1+;
        /// Eligible leader replicas outside the ISR (KIP-966).
        eligible_leader_replicas: Option<Vec<i32>>, 2+, tag 1;
        /// The last known eligible leader replicas.
        last_known_elr: Option<Vec<i32>>, 2+, tag 2;
    }

    4 "CONFIG_RECORD" versions 0-0
    /// A dynamic configuration was set, or deleted.
    Config(ConfigRecord) {
        /// The type of the resource: 2 topic, 4 broker, 16 client metrics, 32 group.
        resource_type: i8, 0+;
        /// The resource; empty is the cluster-wide default of its type.
        resource_name: String, 0+;
        /// The name of the config.
        name: String, 0+;
        /// The new value; null deletes the config.
        value: Option<String>, 0+;
    }

    5 "PARTITION_CHANGE_RECORD" versions 0-2
    /// Some fields of a partition changed; a field at its default did not.
    PartitionChange(PartitionChangeRecord) {
        /// The partition's index.
        partition_id: i32, 0+, default -1;
        /// The id of the partition's topic.
        topic_id: Uuid, 0+;
        /// The new ISR.
        isr: Option<Vec<i32>>, 0+, tag 0;
        /// The new leader: -1 none, -2 no change.
        leader: i32, 0+, tag 1, default -2;
        /// The new replicas.
        replicas: Option<Vec<i32>>, 0+, tag 2;
        /// The replicas that a reassignment removes.
        removing_replicas: Option<Vec<i32>>, 0+, tag 3;
        /// The replicas that a reassignment adds.
        adding_replicas: Option<Vec<i32>>, 0+, tag 4;
        /// The leader's new state: 0 recovered, 1 recovering, -1 no change.
        leader_recovery_state: i8, 0+, tag 5, default -1;
        /// The new directories, in the order of the replicas.
        directories: Option<Vec<Uuid>>, 1+, tag 8;
        /// The new eligible leader replicas.
        eligible_leader_replicas: Option<Vec<i32>>, 2+, tag 6;
        /// The new last known eligible leader replicas.
        last_known_elr: Option<Vec<i32>>, 2+, tag 7;
    }

    7 "FENCE_BROKER_RECORD" versions 0-0
    /// A broker was fenced (written before 3.3-IV2 only).
    FenceBroker(FenceBrokerRecord) {
        /// The id of the broker.
        id: i32, 0+;
        /// The broker epoch.
        epoch: i64, 0+;
    }

    8 "UNFENCE_BROKER_RECORD" versions 0-0
    /// A broker was unfenced (written before 3.3-IV2 only).
    UnfenceBroker(UnfenceBrokerRecord) {
        /// The id of the broker.
        id: i32, 0+;
        /// The broker epoch.
        epoch: i64, 0+;
    }

    9 "REMOVE_TOPIC_RECORD" versions 0-0
    /// A topic was deleted, with its partitions and configuration.
    RemoveTopic(RemoveTopicRecord) {
        /// The id of the deleted topic.
        topic_id: Uuid, 0+;
    }

    10 "DELEGATION_TOKEN_RECORD" versions 0-0
    /// A delegation token was created or renewed.
    DelegationToken(DelegationTokenRecord) {
        /// The owner, as `Type:name`.
        owner: String, 0+;
        /// The principal that created the token.
        requester: String, 0+;
        /// The principals that may renew the token.
        renewers: Vec<String>, 0+;
        /// The time of the token's creation, ms since 1970.
        issue_timestamp: i64, 0+;
        /// The latest possible expiry time, ms since 1970.
        max_timestamp: i64, 0+;
        /// The expiry time, ms since 1970.
        expiration_timestamp: i64, 0+;
        /// The id of the token.
        token_id: String, 0+;
    }

    11 "USER_SCRAM_CREDENTIAL_RECORD" versions 0-0
    /// A user's SCRAM credential was set.
    UserScramCredential(UserScramCredentialRecord) {
        /// The name of the user.
        name: String, 0+;
        /// The mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8, 0+;
        /// The salt with which the password was hashed.
        salt: Bytes, 0+;
        /// RFC 5802's StoredKey.
        stored_key: Bytes, 0+;
        /// RFC 5802's ServerKey.
        server_key: Bytes, 0+;
        /// The number of iterations with which the password was hashed.
        iterations: i32, 0+;
    }

    12 "FEATURE_LEVEL_RECORD" versions 0-0
    /// A feature's finalized level; 0 removes it.
    FeatureLevel(FeatureLevelRecord) {
        /// The name of the feature.
        name: String, 0+;
        /// The finalized level.
        feature_level: i16, 0+;
    }

    14 "CLIENT_QUOTA_RECORD" versions 0-0
    /// A quota was set or removed.
    ClientQuota(ClientQuotaRecord) {
        /// The parts of the entity to which the quota applies.
        entity: Vec<EntityData>, 0+;
        /// The name of the quota, such as `producer_byte_rate`.
        key: String, 0+;
        /// The value of the quota.
        value: f64, 0+;
        /// Whether the quota is removed.
        remove: bool, 0+;
    }

    15 "PRODUCER_IDS_RECORD" versions 0-0
    /// A block of producer ids was handed out.
    ProducerIds(ProducerIdsRecord) {
        /// The id of the broker that got the block.
        broker_id: i32, 0+;
        /// That broker's epoch.
        broker_epoch: i64, 0+, default -1;
        /// The first id of the next block: one past the block handed out.
        next_producer_id: i64, 0+;
    }

    17 "BROKER_REGISTRATION_CHANGE_RECORD" versions 0-3
    /// Some fields of a broker's registration changed.
    BrokerRegistrationChange(BrokerRegistrationChangeRecord) {
        /// The id of the broker.
        broker_id: i32, 0+;
        /// The broker epoch.
        broker_epoch: i64, 0+;
        /// The change of the fencing: 1 fence, -1 unfence, 0 no change.
        fenced: i8, 0+, tag 0;
        /// 1 if the broker has begun a controlled shutdown, 0 for no change.
        in_controlled_shutdown: i8, 1+, tag 1;
        /// The broker's log directories; empty means no change.
        log_dirs: Vec<Uuid>, 2+, tag 2;
        /// The broker's cordoned log directories; null means no change.
        cordoned_log_dirs: Option<Vec<Uuid>>, 3+, tag 3;
    }

    18 "ACCESS_CONTROL_ENTRY_RECORD" versions 0-0
    /// An ACL was created.
    AccessControlEntry(AccessControlEntryRecord) {
        /// The ACL's id.
        id: Uuid, 0+;
        /// The type of the resource: 2 topic, 3 group, 4 cluster, 5 transactional id, 6 delegation
        /// token, 7 user.
        resource_type: i8, 0+;
        /// The name of the resource, or the prefix of such names.
        resource_name: String, 0+;
        /// How the resource name is matched: 3 literal, 4 prefixed.
        pattern_type: i8, 0+;
        /// The principal, as `Type:name`.
        principal: String, 0+;
        /// The host; `*` for any.
        host: String, 0+;
        /// The protocol's code of the operation.
        operation: i8, 0+;
        /// What the ACL does: 2 deny, 3 allow.
        permission_type: i8, 0+;
    }

    19 "REMOVE_ACCESS_CONTROL_ENTRY_RECORD" versions 0-0
    /// An ACL was deleted.
    RemoveAccessControlEntry(RemoveAccessControlEntryRecord) {
        /// The ACL's id.
        id: Uuid, 0+;
    }

    20 "NO_OP_RECORD" versions 0-0
    /// No change; written so that the commit offset advances (KIP-835).
    NoOp(NoOpRecord) {}

    21 "ZK_MIGRATION_STATE_RECORD" versions 0-0
    /// The state of the migration from ZooKeeper; 3.9 writes 0 (none) at first.
    ZkMigrationState(ZkMigrationStateRecord) {
        /// The code of the migration state.
        zk_migration_state: i8, 0+;
    }

    22 "REMOVE_USER_SCRAM_CREDENTIAL_RECORD" versions 0-0
    /// A user's SCRAM credential was deleted.
    RemoveUserScramCredential(RemoveUserScramCredentialRecord) {
        /// The name of the user.
        name: String, 0+;
        /// The mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8, 0+;
    }

    23 "BEGIN_TRANSACTION_RECORD" versions 0-0
    /// The following records take effect together, at the end record (KIP-868).
    BeginTransaction(BeginTransactionRecord) {
        /// A description of the transaction.
        name: Option<String>, 0+, tag 0;
    }

    24 "END_TRANSACTION_RECORD" versions 0-0
    /// The transaction's records take effect.
    EndTransaction(EndTransactionRecord) {}

    25 "ABORT_TRANSACTION_RECORD" versions 0-0
    /// The transaction's records are dropped.
    AbortTransaction(AbortTransactionRecord) {
        /// Why the transaction was aborted.
        reason: Option<String>, 0+, tag 0;
    }

    26 "REMOVE_DELEGATION_TOKEN_RECORD" versions 0-0
    /// A delegation token was removed.
    RemoveDelegationToken(RemoveDelegationTokenRecord) {
        /// The id of the token.
        token_id: String, 0+;
    }

    27 "REGISTER_CONTROLLER_RECORD" versions 0-0
    /// A controller registered (KIP-919).
    RegisterController(RegisterControllerRecord) {
        /// The id of the controller.
        controller_id: i32, 0+;
        /// The id of the process, new at every start.
        incarnation_id: Uuid, 0+;
        /// Whether the controller is ready to migrate from ZooKeeper.
        zk_migration_ready: bool, 0+;
        /// The controller's listeners.
        end_points: Vec<Endpoint>, 0+;
        /// The features that the controller supports.
        features: Vec<SupportedFeature>, 0+;
    }

    28 "CLEAR_ELR_RECORD" versions 0-0
    /// Eligible leader replicas were cleared.
    ClearElr(ClearElrRecord) {
        /// The topic; empty for all topics.
        topic_name: String, 0+;
    }

    29 "UNREGISTER_CONTROLLER_RECORD" versions 0-0
    /// A controller was unregistered.
    UnregisterController(UnregisterControllerRecord) {
        /// The id of the controller.
        controller_id: i32, 0+;
    }
}

impl Endpoint {
    /// The advertised host and port.
    #[must_use]
    pub fn address(&self) -> HostPort {
        HostPort::new(&self.host, self.port)
    }
}
