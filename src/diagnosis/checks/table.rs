//! The table of all checks. The command output, the metrics, the alerts and the manual are all
//! derived from this table.
//!
//! An entry has the form `Variant "name" Rule [needed facts] +Trait => DedicatedAlert;`. Traits and
//! alert are optional. If a needed fact could not be collected, the result lists the check as
//! skipped. The doc comment of an entry is the check's description in the manual.

use std::fmt;

use crate::facts::needs::Need;

/// The Prometheus alert for problems whose check has no dedicated alert. For a Critical problem,
/// `KraftOutage` fires instead.
pub const GENERAL_ALERT: &str = "KraftProblem";

/// How other code treats the findings of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckTrait {
    /// The finding reports an observed root cause, and is listed before the other findings about
    /// the same brokers.
    Cause,
    /// The finding reports a root cause, and replaces the advice of each finding about the same
    /// brokers that has the trait `Guess`.
    Explains,
    /// The finding's cause is only inferred from the ISRs, so the finding is listed last.
    Guess,
    /// The finding can have many causes. If the same node also has a more specific finding, the
    /// text output and the status page omit this finding's advice.
    Symptom,
    /// The load of a reassignment can cause the finding.
    Overload,
    /// The finding says that messages may be lost. It is listed before all other advice; several
    /// such findings follow the order of the table of checks.
    Loss,
    /// The finding's advice may be to stop or to restart the brokers that it names.
    Restarts,
    /// The finding lists the topics that share a weakness, such as a single replica. The user can
    /// accept (silence) the finding for each topic separately.
    OfTopics,
}

/// Identifies a function that adds findings. `run.rs` maps each variant to its function, and
/// defines the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    Quorum,
    Source,
    Agreement,
    Unhealthy,
    Frozen,
    Topics,
    Moves,
    Cluster,
    Settings,
    Protections,
    Upgrades,
    Outages,
    Responses,
    Conflicts,
    VoterLists,
    Limits,
    Effective,
    Listeners,
    Causes,
    SecondProcess,
}

/// Everything that the table of checks declares about one check.
struct CheckDefinition {
    name: &'static str,
    /// The description of the check in the manual.
    description: &'static str,
    is_advice: bool,
    rules: &'static [Rule],
    needs: &'static [Need],
    traits: &'static [CheckTrait],
    /// The name of the check's Prometheus alert. Empty if the check has no alert of its own.
    alert: &'static str,
}

macro_rules! checks {
    ($(is_advice = $is_advice:literal {
        $($(#[doc = $description:literal])+
            $variant:ident $name:literal $($rule:ident)|+ [$($need:ident)*]
            $(+$kind:ident)* $(=> $alert:ident)?;)*
    })*) => {
        /// The kind of a finding. Each check has one row in the table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Check { $($($(#[doc = $description])+ $variant,)*)* }

        impl Check {
            pub const ALL: &[Self] = &[$($(Self::$variant,)*)*];
        }

        const CHECK_DEFINITIONS: &[CheckDefinition] = &[$($(CheckDefinition {
            name: $name,
            description: concat!($($description),+),
            is_advice: $is_advice,
            rules: &[$(Rule::$rule),+],
            needs: &[$(Need::$need),*],
            traits: &[$(CheckTrait::$kind),*],
            alert: stringify!($($alert)?),
        },)*)*];
    };
}

checks! {
    is_advice = false {
        /// A broker is fenced, or is shutting down and missing from ISRs. While the quorum has no
        /// leader, also a broker whose port does not respond.
        BrokerDown "broker-down" Unhealthy|Frozen [Metadata] +Restarts => KraftBrokersFenced;
        /// Partitions have replicas on an unregistered broker id.
        BrokerUnregistered "broker-unregistered" Unhealthy [Log];
        /// A broker sends heartbeats, but its disk hangs or its followers cannot reach it.
        BrokerSick "broker-sick" Unhealthy [Leader Samples] +Restarts +Overload => KraftBrokerSick;
        /// Writes with `acks=all` wait for one follower.
        BrokerSlow "broker-slow" Outages [Delays] +Restarts +Overload => KraftBrokerSlow;
        /// A broker took 2 s or more for a simple request, and four times as long as its peers.
        BrokerUnresponsive "broker-unresponsive" Responses [Responses] +Overload;
        /// A fenced broker responds to clients, but cannot reach the active controller, or another
        /// quorum of this cluster serves it.
        BrokerCutOff "broker-cut-off" Unhealthy [Settings] +Restarts => KraftBrokersFenced;
        /// Two attempts to reach a broker on the `--bootstrap-server` listener failed. If no
        /// advertised address works, as behind a tunnel, the verdict is Unknown. Without that flag:
        /// a registered listener accepts connections only on some brokers.
        ListenerUnreachable "listener-unreachable" Listeners [Entrance] +Cause +Explains +Restarts;
        /// A broker's heartbeat interval is at least the session timeout, a broker lacks the
        /// inter-broker listener, or `__consumer_offsets` has partitions that a running broker does
        /// not use.
        SettingConflict "setting-conflict" Outages|Conflicts [Settings VoterSettings Coordinators]
            +Cause +Explains +Restarts;
        /// No address in a broker's list of controllers leads to a voter, so the broker is fenced
        /// when the quorum's leader changes.
        ControllerListOutdated "controller-list-outdated" VoterLists
            [Leader Settings ControllerLists] +Restarts;
        /// Replication stalls at every broker, which points to a common cause.
        ReplicationBroken "replication-broken" Conflicts [LogEnds Samples] +Cause +Explains
            +Overload;
        /// `__consumer_offsets` does not exist, and `offsets.topic.replication.factor` exceeds the
        /// number of brokers.
        GroupsImpossible "groups-impossible" Limits [AllTopics Settings];
        /// A topic, a broker or the cluster limits messages or segments to 512 bytes or less.
        SizeLimit "size-limit" Topics|Limits [TopicSettings Settings] +OfTopics;
        /// A broker's effective configs differ from the metadata log.
        SettingDiverged "setting-diverged" Effective [Effective];
        /// A broker's certificate expires soon, or has expired.
        BrokerCertificate "broker-certificate" Outages [Certificates] +Restarts;
        /// A group coordinator has refused queries for 10 s, or has been loading for 10 minutes.
        CoordinatorFailed "coordinator-failed" Outages [Coordinators];
        /// An open transaction blocks consumers for longer than `transaction.max.timeout.ms`.
        TransactionHanging "transaction-hanging" Outages [Transactions];
        /// A broker's disk is nearly full, or will fill within minutes or hours at a steady rate.
        /// Or the volume of the log directory that `status` reads is full.
        DiskFilling "disk-filling" Outages [Disks] => KraftDiskFilling;
        /// Applications keep creating new producers at a high rate.
        ProducerFlood "producer-flood" Outages [History] => KraftProducerFlood;
        /// Only some nodes have an authorizer.
        AuthorizerMissing "authorizer-missing" Agreement [Settings VoterSettings] +Restarts
            => KraftNodesDisagree;
        /// The principal of an ACL has no type, so brokers fail the requests for its resource.
        AclInvalid "acl-invalid" Cluster [Metadata];
        /// A voter of a dynamic quorum and another running node have the same `node.id`.
        SharedId "shared-id" Quorum [Leader] => KraftNodesDisagree;
        /// A running broker's out-of-sync replicas make no progress.
        ReplicaStuck "replica-stuck" Unhealthy [LogEnds] +Guess +Overload => KraftReplicaStuck;
        /// A broker is not fenced yet, but has fetched no metadata for 5 s.
        BrokerSilent "broker-silent" Unhealthy [Metadata Leader] +Symptom;
        /// A broker has not fetched from the quorum's new leader yet; the verdict is Unknown.
        BrokerUnconfirmed "broker-unconfirmed" Unhealthy [Metadata Leader] +Symptom;
        /// The shutdown guard delays the stop of a broker.
        ShutdownHeld "shutdown-held" Quorum [Leader] +Restarts;
        /// A kraftd controller keeps refusing the registration of a broker.
        RegistrationRefused "registration-refused" Quorum [OwnViews] +Cause;
        /// Another process has the id of a running broker.
        SecondProcess "second-process" SecondProcess [Metadata OwnViews] +Cause;
        /// A kraftd controller keeps refusing a node that has another cluster id.
        FetchRefused "fetch-refused" Quorum [OwnViews] +Cause;
        /// A kraftd controller does not elect a replica on a new disk.
        DiskReplaced "disk-replaced" Protections [Metadata Leader] +Restarts;
        /// A broker has lost a log directory.
        DirectoryOffline "directory-offline" Unhealthy [Metadata] +Restarts;
        /// A running broker has replicas outside the ISR.
        ReplicaLagging "replica-lagging" Unhealthy [Metadata] +Symptom +Overload
            +Guess => KraftPartitionsUnderReplicated;
        /// Several followers are running, but none is in sync.
        FollowersLagging "followers-lagging" Unhealthy [Metadata] +Symptom +Overload
            +Guess => KraftPartitionsUnderReplicated;
        /// All brokers of an offline partition are running, but none is eligible to lead.
        NoCandidate "no-candidate" Unhealthy [Metadata] => KraftPartitionsOffline;
        /// A partition is offline while a kraftd controller compares the replicas' logs.
        ComparingReplicas "comparing-replicas" Unhealthy [Metadata Leader]
            => KraftPartitionsOffline;
        /// A reassignment added replicas, which raised the effective minimum ISR above the ISR
        /// size.
        ReassignmentBlocksWrites "reassignment-blocks-writes" Unhealthy [Moves TopicSettings]
            => KraftPartitionsBelowMinIsr;
        /// The quorum has a leader, but no broker is registered.
        NoBrokerRegistered "no-broker-registered" Source [Log Leader];
        /// `kraftd observe --bootstrap-server` cannot reach any broker.
        NoBroker "no-broker" Source [];
        /// The metadata may be outdated, or is that of a restore drill.
        Stale "stale" Quorum|Source [] => KraftNodeNotReady;
        /// Metadata records are missing or unreadable, or have tagged fields that kraftd does not
        /// know.
        Incomplete "incomplete" Quorum|Source [] => KraftViewIncomplete;
        /// The brokers may hide topics or have stale metadata, or no address of
        /// `--bootstrap-controller` or of `--bootstrap-server` serves.
        PartialView "partial-view" Source [Metadata] => KraftViewIncomplete;
        /// A kraftd node is not ready, or a voter is starting or stopping.
        NotReady "not-ready" Quorum [OwnViews] +Symptom => KraftNodeNotReady;
        /// A node has committed records that the leader lacks. Only advice if that node has stopped
        /// fetching, and is neither a voter nor a registered broker.
        MetadataLost "metadata-lost" Quorum|Source [OwnViews];
        /// The certificate of a kraftd node expires soon, or has expired.
        Certificate "certificate" Quorum [OwnViews] => KraftCertificateExpires;
        /// A broker or a voter is still connected, but its credentials may fail on its next
        /// connection: its certificate has expired or is rejected by the truststore of a kraftd
        /// voter, or its SCRAM credential is gone or has changed. Only a kraftd leader sees the
        /// credentials of brokers and Java voters.
        CredentialsOutdated "credentials-outdated" Quorum [OwnViews] +Cause +Restarts
            => KraftCredentialsOutdated;
        /// No node responded as leader. Degraded during a handover or the first start of a cluster,
        /// and otherwise Critical.
        NoLeader "no-leader" Quorum [Leader] => KraftNoLeader;
        /// The metadata logs of the voters have diverged.
        TwoHistories "two-histories" Quorum [OwnViews];
        /// The leader has committed nothing since its election, or its disk hangs and the other
        /// fetching voters are not a majority.
        CommitsStalled "commits-stalled" Quorum|Source [OwnViews] => KraftCommitsStalled;
        /// The volume of a kraftd controller has reached `kraftd.disk.warn.percent`, and has less
        /// than 2 GiB free.
        ControllerDisk "controller-disk" Outages [Storage];
        /// Two kraftd voters have different topic ids at the same offset, as when one uses a volume
        /// from before a rebuild.
        OtherMetadata "other-metadata" Quorum [Storage];
        /// The disk of a kraftd node has completed no write for a fetch timeout.
        SlowDisk "slow-disk" Quorum [OwnViews];
        /// A kraftd voter is recovering: its directory is new, restored or damaged, or the quorum
        /// has moved.
        Recovering "recovering" Quorum [OwnViews];
        /// A voter has lagged for 5 s, has never caught up with this leader, or runs kraftd and has
        /// not fetched since its start.
        Lag "lag" Quorum [Leader] +Symptom => KraftVoterOutOfSync;
        /// A voter or a listed address does not respond. If its port accepts connections, the
        /// process is at its `max.connections`, is overloaded, or hangs.
        Unreachable "unreachable" Quorum|Source [Voters] +Symptom => KraftVoterOutOfSync;
        /// A node fetches, or responds elsewhere, but not at its recorded or advertised address.
        /// Behind a port-forward, this is reported only if the other controllers cannot reach it
        /// either.
        UnreachableEndpoint "unreachable-endpoint" Quorum [Voters] +Symptom;
        /// No advertised address of a controller works from here, and the bootstrap address is not
        /// the leader's.
        OutOfReach "out-of-reach" Quorum [];
        /// The principal lacks a required permission.
        Denied "denied" Quorum|Source [];
        /// A kraftd voter has had no response from another running voter for 5 s.
        BrokenLink "broken-link" Quorum [OwnViews] +Symptom;
        /// The bootstrap addresses belong to different clusters.
        OtherCluster "other-cluster" Quorum [Voters];
        /// A node has the id of a voter and another directory id, as after a disk replacement.
        OtherDirectory "other-directory" Quorum [Voters];
        /// A node disagrees with the quorum about the leader or epoch.
        OtherLeader "other-leader" Quorum [Voters] +Symptom;
        /// A node's list of voters differs from the quorum's.
        StaleVoterSet "stale-voter-set" Quorum [Voters];
    }
    is_advice = true {
        /// The only replica of a partition started in another log directory in the last 24 hours.
        /// kraftd cannot see files that were deleted within a directory.
        PartitionEmptied "partition-emptied" Cluster [History] +Loss => KraftPartitionEmptied;
        /// In the last 24 hours, an election skipped a replica that did not respond or denied a
        /// query, or whose log was longer but not provably better.
        PossibleLoss "possible-loss" Cluster [History] +Loss => KraftPossibleLoss;
        /// A topic had an unclean election in the last 24 hours, apart from those in
        /// `recent-rescue`.
        RecentUncleanElection "recent-unclean-election" Cluster [History]
            +Loss => KraftUncleanElection;
        /// The cluster has `__transaction_state`, and had a replica comparison or an unclean
        /// election in the last 24 hours.
        TransactionsAtRisk "transactions-at-risk" Cluster [History] +Loss;
        /// A protection is off at a voter.
        ProtectionOff "protection-off" Protections [Log Voters] => KraftProtectionOff;
        /// A kraftd controller has refused a client repeatedly.
        ClientRefused "client-refused" Quorum [OwnViews];
        /// A kraftd controller authorizes a broker only because the cluster has no ACL.
        SuperUserMissing "super-user-missing" Protections [Log OwnViews] +Restarts;
        /// A broker's directory has `*-stray` partition folders.
        StrayPartitions "stray-partitions" Source [];
        /// Writes wait for the brokers of a distant rack.
        RackDistant "rack-distant" Outages [Delays];
        /// At its present rate, a disk is full within 10 minutes, but the growth is not confirmed.
        DiskGrowing "disk-growing" Outages [Disks];
        /// A disk has reached `kraftd.disk.warn.percent`, but will not be full soon.
        DiskHigh "disk-high" Outages [Disks] => KraftDiskFilling;
        /// Nodes differ in a config that must match, such as `min.insync.replicas`, or the cluster
        /// has ACLs and a controller has no authorizer.
        SettingDiffers "setting-differs" Agreement [Settings VoterSettings] +Restarts;
        /// A broker's `controller.quorum.voters` lacks a voter of a static quorum, so the broker is
        /// fenced when that voter leads.
        VoterListIncomplete "voter-list-incomplete" VoterLists [Leader Settings] +Restarts;
        /// The topic for transactions or share groups does not exist, and its replication factor
        /// exceeds the number of brokers.
        InternalTopicImpossible "internal-topic-impossible" Limits [AllTopics Settings];
        /// A topic has one replica, in a cluster of several brokers.
        SingleReplica "single-replica" Topics [Metadata] +OfTopics;
        /// A topic's replica count equals its minimum ISR, so any restart stops writes.
        NoRestart "no-restart" Topics [Moves TopicSettings] +OfTopics;
        /// A topic has fewer replicas than `min.insync.replicas`, so that minimum is not enforced.
        MinIsrAboveReplicas "min-isr-above-replicas" Topics [Moves TopicSettings] +OfTopics;
        /// A topic has three or more replicas, but a minimum ISR of 1.
        WeakMinIsr "weak-min-isr" Topics [Moves TopicSettings] +OfTopics;
        /// Replicas are out of sync, and the metadata has no minimum ISR for their partition.
        MinIsrAssumed "min-isr-assumed" Topics [Metadata];
        /// The topic, the cluster or the active controller enables unclean elections.
        UncleanElection "unclean-election" Topics [TopicSettings Leader VoterSettings] +OfTopics;
        /// The partitions of a topic have different numbers of replicas.
        UnevenReplicas "uneven-replicas" Topics [Moves] +OfTopics;
        /// A partition uses fewer racks than it could.
        RackSpread "rack-spread" Topics [Moves] +OfTopics;
        /// The loss of one rack stops writes.
        RackLoss "rack-loss" Topics [Moves TopicSettings] +OfTopics;
        /// Only some brokers have a rack.
        RackMissing "rack-missing" Cluster [Metadata] +Restarts;
        /// A listener exists on only some active brokers.
        ListenerMissing "listener-missing" Cluster [Log];
        /// Two running brokers advertise the same host and port.
        ListenerShared "listener-shared" Cluster [Log] +Restarts;
        /// `__consumer_offsets`, `__transaction_state` or `_schemas` is not compacted.
        NotCompacted "not-compacted" Topics [TopicSettings] +OfTopics;
        /// A broker's number of replicas differs from the mean of its rack by more than 10 %. Not
        /// reported during a reassignment, or while a broker with replicas is down or cordoned.
        ReplicaSkew "replica-skew" Cluster [Log];
        /// The same as `replica-skew`, for the number of preferred leaders.
        LeaderSkew "leader-skew" Cluster [Log];
        /// A preferred replica does not lead, although all replicas of its broker are in sync.
        LeadersNotPreferred "leaders-not-preferred" Cluster [Log Leader];
        /// A broker has a replication throttle, but no reassignment is running.
        BrokerThrottle "broker-throttle" Moves [Log];
        /// A topic has a replication throttle, but is not being reassigned.
        TopicThrottle "topic-throttle" Topics [Moves TopicSettings] +OfTopics;
        /// Reassignments are running; shows their rate and time left.
        Reassigning "reassigning" Moves [Moves] => KraftReassignmentSlow;
        /// A reassignment has no leader, or a target is down or makes no progress.
        ReassignmentStuck "reassignment-stuck" Moves [Moves LogEnds] => KraftReassignmentStuck;
        /// A broker fell out of sync three times in the last hour without a restart.
        Flapping "flapping" Cluster [History];
        /// A running broker has started four times in 30 minutes without a clean stop.
        BrokerRestarting "broker-restarting" Cluster [History];
        /// A broker without replicas has been fenced for an hour.
        GhostBroker "ghost-broker" Unhealthy [Log History] => KraftBrokersFenced;
        /// A stopped controller is not a voter, but is still registered or among the bootstrap
        /// addresses.
        GhostRegistration "ghost-registration" Quorum [Voters];
        /// A running controller is not a voter.
        ControllerNotVoting "controller-not-voting" Quorum [Voters];
        /// The quorum has one or two voters, in a cluster of several brokers.
        FewVoters "few-voters" Cluster [Metadata Leader];
        /// A dynamic config turns the shutdown guard off.
        GuardOff "guard-off" Cluster [Log];
        /// A broker is in `kraftd.demoted.brokers`.
        BrokerDemoted "broker-demoted" Protections [Log Leader];
        /// A broker is in `kraftd.trusted.disk.brokers`, so it may lead from a new disk.
        DisksTrusted "disks-trusted" Protections [Log Leader];
        /// The cluster or a broker has reached 90 % of its partition limit.
        PartitionLimit "partition-limit" Protections [Log Leader];
        /// A pattern of `kraftd.protected.topics` matches no topic.
        ProtectionUnused "protection-unused" Protections [Log Leader];
        /// A protection or the audit is configured, but a voter is a Java controller.
        IgnoredByJava "ignored-by-java" Protections [Log Voters];
        /// The controller reaches no listener of a broker, so it cannot detect a crash.
        CrashDetectionBlind "crash-detection-blind" Protections [Log Leader];
        /// A partition has several replicas, and the controller cannot query a broker.
        ComparisonBlind "comparison-blind" Protections [Log Leader];
        /// Replicas have no directory id, so the controller cannot recognize a replaced disk.
        DiskHoldBlind "disk-hold-blind" Protections [Log Leader] +Restarts;
        /// Brokers ignore a dynamic config with an invalid value, such as `log.retention.ms=60d`.
        SettingInvalid "setting-invalid" Settings [Log];
        /// Brokers ignore a read-only config that is set dynamically, such as
        /// `log.retention.hours`.
        SettingNotDynamic "setting-not-dynamic" Settings [Log];
        /// A dynamic config overrides a broker's `server.properties`.
        SettingOverridden "setting-overridden" Settings [Settings];
        /// A broker sets a controller config, such as `num.partitions`, and the active controller
        /// has another value.
        SettingMisplaced "setting-misplaced" Settings [Settings VoterSettings];
        /// A dynamic `kraftd.*` config blocks `kafka-configs.sh` of Kafka 3.9.
        ConfigsToolBlocked "configs-tool-blocked" Settings [Log];
        /// All log directories of a broker are cordoned.
        BrokerCordoned "broker-cordoned" Cluster [Log];
        /// A migration from ZooKeeper is pending or not finalized.
        MigrationUnfinished "migration-unfinished" Cluster [Log];
        /// In the last 24 hours, kraftd elected a more complete replica than Kafka would have.
        RecentRescue "recent-rescue" Cluster [History] => KraftPartitionRescued;
        /// In the last 24 hours, a comparison of all replicas confirmed the one that Kafka would
        /// elect.
        RecentComparison "recent-comparison" Cluster [History];
        /// `__consumer_offsets` or `__transaction_state` was deleted in the last 24 hours. A topic
        /// older than the retained metadata log is reported only once it is created again.
        InternalTopicDeleted "internal-topic-deleted" Cluster [History];
        /// The cluster has a feature level that this release does not know, or records that it
        /// cannot read.
        NewerKafka "newer-kafka" Source [] => KraftViewIncomplete;
        /// All nodes support a newer `metadata.version`.
        UpgradeAvailable "upgrade-available" Upgrades [Log Leader];
        /// A broker supports a newer `metadata.version`, but another node does not.
        UpgradeBlocked "upgrade-blocked" Upgrades [Log Leader];
        /// The brokers support a newer `metadata.version`, but not every controller is registered.
        UpgradeUnknown "upgrade-unknown" Upgrades [Log Leader];
        /// A topic or a broker has a segment size below 1 MiB, which Kafka 3.9 accepts and 4.4
        /// refuses.
        UpgradeRefused "upgrade-refused" Topics|Limits [TopicSettings Settings] +OfTopics;
        /// The brokers have a `min.insync.replicas` above 1, the cluster has no default, and
        /// eligible leader replicas are off.
        MinIsrInFiles "min-isr-in-files" Upgrades [TopicSettings Settings];
        /// A feature such as `group.version` is below the default of this `metadata.version`.
        FeaturesBehind "features-behind" Upgrades [Log];
    }
}

impl Check {
    /// The stable name in text, JSON, labels and `--ignore`.
    pub const fn name(self) -> &'static str {
        CHECK_DEFINITIONS[self as usize].name
    }

    /// The description of this check in `docs/checks.md`.
    pub const fn description(self) -> &'static str {
        CHECK_DEFINITIONS[self as usize]
            .description
            .trim_ascii_start()
    }

    /// Looks up a check by its stable name, which a user or another node has written.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(Self::ALL[CHECK_DEFINITIONS.iter().position(|row| row.name == name)?])
    }

    /// Whether the findings of this check are only advice, and so do not affect the cluster's
    /// health verdict.
    pub const fn is_advice(self) -> bool {
        CHECK_DEFINITIONS[self as usize].is_advice
    }

    /// The rules that can report this check.
    pub(crate) const fn rules(self) -> &'static [Rule] {
        CHECK_DEFINITIONS[self as usize].rules
    }

    /// The facts that this check needs. If one of them could not be collected, the check is
    /// reported as skipped.
    pub const fn needs(self) -> &'static [Need] {
        CHECK_DEFINITIONS[self as usize].needs
    }

    pub fn has_trait(self, check_trait: CheckTrait) -> bool {
        CHECK_DEFINITIONS[self as usize]
            .traits
            .contains(&check_trait)
    }

    /// The alert in `docs/monitoring/alerts.yml` that fires for the findings of this check.
    pub fn alert(self) -> Option<&'static str> {
        let dedicated_alert = CHECK_DEFINITIONS[self as usize].alert;
        if dedicated_alert.is_empty() {
            (!self.is_advice()).then_some(GENERAL_ALERT)
        } else {
            Some(dedicated_alert)
        }
    }

    pub fn reports_message_loss(self) -> bool {
        self.has_trait(CheckTrait::Loss)
    }

    /// Whether this check is about upgrading: the nodes support a newer `metadata.version`, or the
    /// cluster uses a feature level or records that this release of kraftd does not know.
    pub const fn is_about_upgrade(self) -> bool {
        matches!(
            self,
            Self::NewerKafka | Self::UpgradeAvailable | Self::UpgradeBlocked | Self::UpgradeUnknown
        )
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
