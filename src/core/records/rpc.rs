//! The messages that kraftd adds to Kafka's responses, each in one tagged field.

use bytes::Bytes;
use uuid::Uuid;

use super::schema::message;

message! {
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
        /// has its own tag; 13 and 28 are taken.
        readings: Bytes, 0+, tag 29;
        /// The credentials of the node itself and of the nodes that are connected to it.
        credentials: Vec<ViewedCredential>, 0+, tag 30;
        /// The truststores of the node's listeners.
        truststores: Vec<ViewedTruststore>, 0+, tag 31;
    }

    /// Equivalent credentials in [`LocalStatus`].
    pub struct ViewedCredential {
        /// The ids of the nodes that use them.
        nodes: Vec<i32>, 0+;
        /// The name of the listener.
        listener: String, 0+;
        /// The issuer of the certificate, or the SCRAM user.
        name: String, 0+;
        /// Whether they pass; see [`crate::types::credentials::CredentialState`].
        state: i8, 0+;
        /// The hashes of the CAs that vouch for the certificate.
        authorities: Vec<i64>, 0+;
    }

    /// A truststore in [`LocalStatus`].
    pub struct ViewedTruststore {
        /// The name of the listener.
        listener: String, 0+;
        /// Whether the listener asks its clients for certificates.
        checks_clients: bool, 0+;
        /// The hashes of the trusted certificates.
        authorities: Vec<i64>, 0+;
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
        state: i8, 0+;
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
        /// The node ids of those whose proofs are dormant.
        dormant_nodes: Vec<i32>, 0+, tag 1;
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
}
