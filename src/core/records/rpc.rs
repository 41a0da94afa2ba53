//! The bodies of requests and responses that `kafka_protocol` does not support: BrokerHeartbeat 2
//! (KIP-1066), AddRaftVoter 1 (KIP-1186), UnregisterController (KIP-1312), and ApiVersions 5 (with
//! the expected cluster id and node id).

use bytes::Bytes;
use uuid::Uuid;

use super::fault::RecordFault;
use super::schema::message;
use super::wire::{Format, Reader, Wire};

/// The body of a request or response.
pub trait Message: Wire {
    /// The API's number.
    const API_KEY: i16;
    /// The name, for faults.
    const NAME: &'static str;
    /// The highest version; the lowest is 0.
    const VERSION_MAX: i16;
    /// The first flexible version (KIP-482).
    const FLEXIBLE_SINCE: i16;

    /// Reads a whole body.
    ///
    /// # Errors
    /// If the version does not exist or `body` is not exactly one message.
    fn decode(body: &[u8], version: i16) -> Result<Self, RecordFault> {
        let mut input = Reader::new(body);
        let message = Self::take(&mut input, format::<Self>(version)?)?;
        input.finish()?;
        Ok(message)
    }

    /// Appends the body to `out`.
    ///
    /// # Errors
    /// If the version does not exist or does not support the value of a field.
    fn encode(&self, out: &mut Vec<u8>, version: i16) -> Result<(), RecordFault> {
        self.put(out, format::<Self>(version)?)
    }
}

fn format<M: Message>(version: i16) -> Result<Format, RecordFault> {
    if !(0..=M::VERSION_MAX).contains(&version) {
        return Err(RecordFault::UnknownVersion {
            structure: M::NAME,
            version: version as u32,
        });
    }
    Ok(Format {
        version,
        flexible: version >= M::FLEXIBLE_SINCE,
    })
}

macro_rules! bodies {
    ($( $name:ident = $key:literal, versions 0-$max:literal, flexible $flexible:literal+; )*) => {$(
        impl Message for $name {
            const API_KEY: i16 = $key;
            const NAME: &'static str = stringify!($name);
            const VERSION_MAX: i16 = $max;
            const FLEXIBLE_SINCE: i16 = $flexible;
        }
    )*};
}

bodies! {
    ApiVersionsRequest = 18, versions 0-5, flexible 3+;
    ApiVersionsResponse = 18, versions 0-5, flexible 3+;
    BrokerHeartbeatRequest = 63, versions 0-2, flexible 0+;
    BrokerHeartbeatResponse = 63, versions 0-2, flexible 0+;
    AddRaftVoterRequest = 80, versions 0-1, flexible 0+;
    UnregisterControllerRequest = 94, versions 0-0, flexible 0+;
    UnregisterControllerResponse = 94, versions 0-0, flexible 0+;
}

message! {
    /// A client requests the supported APIs.
    pub struct ApiVersionsRequest {
        /// The client library.
        client_software_name: String, 3+, ignorable true;
        /// The version of the client library.
        client_software_version: String, 3+, ignorable true;
        /// The expected cluster; null if unknown.
        cluster_id: Option<String>, 5+, ignorable true;
        /// The expected node, -1 if unknown.
        node_id: i32, 5+, default -1, ignorable true;
    }

    /// The supported APIs and features.
    pub struct ApiVersionsResponse {
        /// The error code; 0 for none.
        error_code: i16, 0+;
        /// The supported APIs with their versions.
        api_keys: Vec<ApiVersion>, 0+;
        /// The throttle time, ms.
        throttle_time_ms: i32, 1+, ignorable true;
        /// The supported features. Below version 4 they must not include features with a lowest
        /// level of 0, which old clients reject.
        supported_features: Vec<SupportedFeatureKey>, 3+, tag 0, ignorable true;
        /// The metadata offset of the finalized features, -1 if unknown.
        finalized_features_epoch: i64, 3+, tag 1, default -1, ignorable true;
        /// The finalized features.
        finalized_features: Vec<FinalizedFeatureKey>, 3+, tag 2, ignorable true;
        /// Whether the node is ready to migrate from ZooKeeper.
        zk_migration_ready: bool, 3+, tag 3, ignorable true;
    }

    /// The versions of one API, inclusive.
    pub struct ApiVersion {
        /// The API's number.
        api_key: i16, 0+;
        /// The lowest version.
        min_version: i16, 0+;
        /// The highest version.
        max_version: i16, 0+;
    }

    /// The levels of one feature that the node supports, inclusive.
    pub struct SupportedFeatureKey {
        /// The name of the feature.
        name: String, 3+;
        /// The lowest level.
        min_version: i16, 3+;
        /// The highest level.
        max_version: i16, 3+;
    }

    /// The finalized level of a feature. Both fields have the same value.
    pub struct FinalizedFeatureKey {
        /// The name of the feature.
        name: String, 3+;
        /// The finalized level.
        max_version_level: i16, 3+;
        /// The finalized level again.
        min_version_level: i16, 3+;
    }

    /// kraftd's own tagged field in the response to DescribeQuorum: the view of the responding
    /// node. Further fields must be tagged.
    pub struct LocalStatus {
        /// The id of the node's cluster.
        cluster_id: String, 0+;
        /// The responding node itself.
        node: ViewedNode, 0+;
        /// The node's role in the quorum.
        role: String, 0+;
        /// Whether the node lost data, and its recovery has not ended.
        is_recovering: bool, 0+;
        /// The node's epoch.
        epoch: i32, 0+;
        /// The leader that the node knows.
        leader: ViewedNode, 0+;
        /// The node's high watermark; -1 if unknown.
        high_watermark: i64, 0+;
        /// The end offset of the node's log, exclusive.
        log_end_offset: i64, 0+;
        /// The node's voter set.
        voters: Vec<ViewedNode>, 0+;
        /// The epoch of the last record in the node's log.
        last_epoch: i32, 0+, tag 0;
        /// What the node lost: 0 nothing, 1 its vote, 2 it is a copy, 3 records.
        mark: i8, 0+, tag 1;
        /// Whether committed records may be missing from the logs that the node votes for.
        is_unproven: bool, 0+, tag 2;
        /// A value that is random for each process, and changes with each truncation of the node's
        /// log.
        stamp: i64, 0+, tag 3;
        /// The brokers whose shutdown the node holds back.
        holds: Vec<HeldBroker>, 0+, tag 4;
        /// For how long the node's disk has completed no write, if that is too long; else 0.
        disk_overdue_ms: i64, 0+, tag 5;
        /// The node's wall clock, in milliseconds since 1970.
        wall_ms: i64, 0+, tag 6;
        /// What else only the active controller knows of brokers.
        notes: Vec<NotedBroker>, 0+, tag 7;
        /// The node's mark of conflicting metadata logs, if it has one.
        splits: Vec<ViewedSplit>, 0+, tag 8;
        /// The clients that the node has refused lately.
        refusals: Vec<ViewedRefusal>, 0+, tag 9;
        /// What the node's status page finds wrong with the node itself.
        findings: Vec<ViewedFinding>, 0+, tag 10;
        /// Whether the node reports `members`, as the active controller does in a survey.
        has_members: bool, 0+, tag 11;
        /// The registered brokers that the node knows, with their incarnations.
        members: Vec<ViewedMember>, 0+, tag 12;
        /// The protections that the node would have as the leader.
        protections: Vec<ViewedProtection>, 0+, tag 14;
        /// The first offset of the node's log.
        log_start_offset: i64, 0+, tag 15;
        /// The node's values of the configs that checks compare between nodes.
        settings: Vec<ViewedSetting>, 0+, tag 16;
        /// The size of the volume with the node's metadata log; 0 if unknown.
        volume_bytes: i64, 0+, tag 17;
        /// How many bytes the node can still write to that volume.
        free_bytes: i64, 0+, tag 18;
        /// The digest of the node's committed topic ids.
        topics_sum: i64, 0+, tag 19;
        /// The first log end offset at which `topics_sum` held.
        topics_from: i64, 0+, tag 20;
        /// The last log end offset at which `topics_sum` held; 0 without a digest.
        topics_to: i64, 0+, tag 21;
        /// Whether the node reports `brokers`.
        has_brokers: bool, 0+, tag 22;
        /// The ids of the registered brokers that the node knows.
        brokers: Vec<i32>, 0+, tag 23;
        /// For how long the node's process has run; 0 if unknown.
        uptime_ms: i64, 0+, tag 24;
        /// Whether the node's process is shutting down.
        is_stopping: bool, 0+, tag 25;
        /// The other voters that the node knows to be kraftd.
        kraftd_voters: Vec<i32>, 0+, tag 26;
        /// The voters that the node holds as the leader; see [`HeldReplica`].
        held_voters: Vec<i32>, 0+, tag 27;
        /// The node's report about the brokers, if it measures them. Each encoding of that report
        /// has its own tag; 13 is taken.
        readings: Bytes, 0+, tag 28;
    }

    /// A config in [`LocalStatus`].
    pub struct ViewedSetting {
        /// The name of the config.
        key: String, 0+;
        /// The effective value.
        value: String, 0+;
        /// Always false; it keeps the layout of the message.
        is_in_file: bool, 0+;
    }

    /// A protection in [`LocalStatus`].
    pub struct ViewedProtection {
        /// The name of the protection.
        name: String, 0+;
        /// The state of the protection: 0 off, 1 unknown, 2 on, 3 unused.
        force: i8, 0+;
        /// Why the protection is not on.
        reason: String, 0+;
        /// What turns the protection on.
        remedy: String, 0+;
    }

    /// A registered broker in [`LocalStatus`].
    pub struct ViewedMember {
        /// The id of the broker.
        id: i32, 0+;
        /// The incarnation id of the broker's process.
        incarnation_id: Uuid, 0+;
        /// Whether the active controller has had a heartbeat.
        is_heard: bool, 0+;
    }

    /// A series of refusals in [`LocalStatus`].
    pub struct ViewedRefusal {
        /// How far the client has come; see [`crate::types::report::Stage`].
        stage: i8, 0+;
        /// The name of the listener.
        listener: String, 0+;
        /// The IP address of the client.
        address: String, 0+;
        /// The client's principal; empty before it has authenticated.
        principal: String, 0+;
        /// The id that the client claims, or -1.
        node: i32, 0+;
        /// Why the client was refused, in one line.
        reason: String, 0+;
        /// The number of attempts.
        count: i64, 0+;
        /// The time of the first attempt, in milliseconds since 1970.
        first_ms: i64, 0+;
        /// The time of the last attempt, in milliseconds since 1970.
        last_ms: i64, 0+;
        /// Whether the client still tries.
        goes_on: bool, 0+;
        /// Whether the series is the sum of different attempts.
        is_rest: bool, 0+;
    }

    /// A finding in [`LocalStatus`].
    pub struct ViewedFinding {
        /// The name of the check.
        check: String, 0+;
        /// The name of the severity.
        severity: String, 0+;
        /// The cause.
        text: String, 0+;
        /// What to do.
        advice: String, 0+;
    }

    /// The mark of conflicting metadata logs in [`LocalStatus`].
    pub struct ViewedSplit {
        /// The epoch of the proof.
        epoch: i32, 0+;
        /// The time of the proof, in milliseconds since 1970.
        found_ms: i64, 0+;
        /// A voter with one of the conflicting logs.
        first: i32, 0+;
        /// A voter with the other log.
        second: i32, 0+;
        /// The voter whose log the operator has chosen, or -1.
        kept: i32, 0+;
        /// The number of topics in the log of the responding node, or -1.
        topics: i32, 0+;
        /// Which voters stop: 0 all, 1 only this one, 2 undecided.
        reach: i8, 0+, tag 0;
        /// When the last epoch of the responding node's log began, in milliseconds since 1970, or
        /// 0.
        birth_ms: i64, 0+, tag 1;
    }

    /// kraftd's own tagged field in the response to Fetch. Further fields must be tagged.
    pub struct LeaderNote {
        /// No voter should take over from this leader.
        stays: bool, 0+;
        /// When the epoch of the replica's last record began, in milliseconds since 1970, or -1.
        birth_ms: i64, 0+;
        /// The replicas that have proven a loss of committed records.
        held_replicas: Vec<HeldReplica>, 0+, tag 0;
    }

    /// A replica in [`LeaderNote`]; see [`crate::raft::ProvenLoss`].
    pub struct HeldReplica {
        /// The node id.
        id: i32, 0+;
        /// The id of the replica's metadata log directory; zero if unknown.
        directory_id: Uuid, 0+;
        /// The end offset of the replica's log.
        log_end: i64, 0+;
        /// The epoch of the replica's last record.
        last_epoch: i32, 0+;
        /// The high watermark of the replica.
        committed: i64, 0+;
        /// The leader lacks the replica's records from this offset on.
        shared_end: i64, 0+;
    }

    /// A broker whose shutdown is held back, in [`LocalStatus`].
    pub struct HeldBroker {
        /// The id of the broker.
        id: i32, 0+;
        /// What the broker's shutdown waits for.
        sentence: String, 0+;
    }

    /// A note in [`LocalStatus`].
    pub struct NotedBroker {
        /// The id of the broker.
        id: i32, 0+;
        /// The kind of the note; see [`crate::types::NoteKind`].
        kind: i8, 0+;
        /// The text of the note; may be empty.
        sentence: String, 0+;
    }

    /// A node in [`LocalStatus`].
    pub struct ViewedNode {
        /// The node id; -1 if unknown.
        id: i32, 0+;
        /// The id of the node's metadata log directory; zero if unknown.
        directory_id: Uuid, 0+;
        /// The node's host; empty if unknown.
        host: String, 0+;
        /// The node's port.
        port: u16, 0+;
        /// For how long the node has not responded; -1 if it responds.
        silent_ms: i64, 0+;
    }

    /// A broker reports its state.
    pub struct BrokerHeartbeatRequest {
        /// The id of the broker.
        broker_id: i32, 0+;
        /// The broker epoch.
        broker_epoch: i64, 0+, default -1;
        /// The highest metadata offset that the broker has applied.
        current_metadata_offset: i64, 0+;
        /// Whether the broker wants to be fenced.
        want_fence: bool, 0+;
        /// Whether the broker wants to shut down.
        want_shut_down: bool, 0+;
        /// Failed log directories.
        offline_log_dirs: Vec<Uuid>, 1+, tag 0;
        /// Log directories without new replicas; null if unchanged.
        cordoned_log_dirs: Option<Vec<Uuid>>, 2+, tag 1;
    }

    /// Adds a controller to the voters.
    pub struct AddRaftVoterRequest {
        /// The expected cluster; null if unknown.
        cluster_id: Option<String>, 0+;
        /// The timeout of the sender, ms.
        timeout_ms: i32, 0+;
        /// The id of the controller to add.
        voter_id: i32, 0+;
        /// The id of the controller's metadata log directory.
        voter_directory_id: Uuid, 0+;
        /// The controller's listeners.
        listeners: Vec<RaftVoterListener>, 0+;
        /// Whether the response waits for the commit of the new voters.
        ack_when_committed: bool, 1+, default true;
    }

    /// A listener of a voter.
    pub struct RaftVoterListener {
        /// The listener's name.
        name: String, 0+;
        /// The listener's host.
        host: String, 0+;
        /// The listener's port.
        port: u16, 0+;
    }

    /// The response to a heartbeat.
    pub struct BrokerHeartbeatResponse {
        /// The throttle time, ms.
        throttle_time_ms: i32, 0+;
        /// The error code; 0 for none.
        error_code: i16, 0+;
        /// Whether the broker has applied its registration.
        is_caught_up: bool, 0+;
        /// Whether the broker is fenced.
        is_fenced: bool, 0+, default true;
        /// Whether the broker may stop now.
        should_shut_down: bool, 0+;
    }

    /// Removes the registration of a controller.
    pub struct UnregisterControllerRequest {
        /// The id of the controller.
        controller_id: i32, 0+;
    }

    /// The response to an unregistration.
    pub struct UnregisterControllerResponse {
        /// The throttle time, ms.
        throttle_time_ms: i32, 0+;
        /// The error code; 0 for none.
        error_code: i16, 0+;
        /// The error message.
        error_message: Option<String>, 0+;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::types::SplitMix;

    /// Encodes and decodes random messages.
    fn round_trips<M: Message + PartialEq + std::fmt::Debug>(rng: &mut SplitMix) {
        for version in 0..=M::VERSION_MAX {
            let message = M::arbitrary(rng, format::<M>(version).unwrap());
            let mut out = Vec::new();
            message.encode(&mut out, version).unwrap();
            assert_eq!(M::decode(&out, version).unwrap(), message);
            for end in 0..out.len() {
                assert!(M::decode(&out[..end], version).is_err());
            }
        }
        let unknown = |version: i16| {
            Err(RecordFault::UnknownVersion {
                structure: M::NAME,
                version: version as u32,
            })
        };
        assert_eq!(M::decode(&[], -1), unknown(-1));
        let next = M::VERSION_MAX + 1;
        assert_eq!(M::decode(&[], next), unknown(next));
    }

    proptest! {
        #![proptest_config(crate::tests::seeded_config())]

        #[test]
        fn messages_survive_encoding_at_every_version(seed: u64) {
            let mut rng = SplitMix::new(seed);
            round_trips::<ApiVersionsRequest>(&mut rng);
            round_trips::<ApiVersionsResponse>(&mut rng);
            round_trips::<BrokerHeartbeatRequest>(&mut rng);
            round_trips::<BrokerHeartbeatResponse>(&mut rng);
            round_trips::<AddRaftVoterRequest>(&mut rng);
            round_trips::<UnregisterControllerRequest>(&mut rng);
            round_trips::<UnregisterControllerResponse>(&mut rng);
        }

        #[test]
        fn arbitrary_bodies_do_not_panic(body: Vec<u8>, version in 0_i16..7) {
            let _ = ApiVersionsRequest::decode(&body, version);
            let _ = ApiVersionsResponse::decode(&body, version);
            let _ = BrokerHeartbeatRequest::decode(&body, version);
            let _ = BrokerHeartbeatResponse::decode(&body, version);
            let _ = AddRaftVoterRequest::decode(&body, version);
            let _ = UnregisterControllerRequest::decode(&body, version);
            let _ = UnregisterControllerResponse::decode(&body, version);
        }
    }

    #[test]
    fn old_versions_have_fixed_lengths_and_fewer_fields() {
        let response = ApiVersionsResponse {
            error_code: 35,
            api_keys: vec![ApiVersion {
                api_key: 18,
                max_version: 5,
                ..Default::default()
            }],
            throttle_time_ms: 7,
            finalized_features_epoch: 11,
            ..Default::default()
        };
        let encode = |version| {
            let mut out = Vec::new();
            response.encode(&mut out, version).unwrap();
            out
        };
        let v0 = [0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5];
        assert_eq!(encode(0), v0);
        assert_eq!(encode(2)[12..], [0, 0, 0, 7]);
        let v3 = [
            0, 35, 2, 0, 18, 0, 0, 0, 5, 0, 0, 0, 0, 7, 1, 1, 8, 0, 0, 0, 0, 0, 0, 0, 11,
        ];
        assert_eq!(encode(3), v3);
    }
}
