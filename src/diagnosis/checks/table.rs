//! The table of all checks. Output, metrics, alerts and the manual follow from its rows.
//!
//! A row is `Variant "name" [the facts that it needs] +Trait => ItsOwnAlert;`. Traits and alert are
//! optional. If one of the facts is missing, the verdict lists the check as unchecked.

use std::fmt;

use crate::facts::needs::Need;

/// Fires for the problems without an alert of their own. `KraftOutage` replaces it for a Critical
/// one.
pub const GENERAL_ALERT: &str = "KraftProblem";

/// How other code treats the findings of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trait {
    /// kraftd has observed a cause, which precedes the other findings about its brokers.
    Cause,
    /// Such a cause also replaces the advice of the guesses about its brokers.
    Explains,
    /// The cause is inferred from the ISRs, so the finding comes last.
    Guess,
    /// Messages may be lost. Such advice stands above all other advice, in the order of the table.
    Loss,
    /// The advice can be to stop or to restart the brokers of the finding.
    Restarts,
    /// The finding lists topics with one weakness, and the user can accept each of them.
    OfTopics,
}

struct Row {
    name: &'static str,
    is_advice: bool,
    needs: &'static [Need],
    traits: &'static [Trait],
    /// Empty if the check has no alert of its own.
    alert: &'static str,
}

macro_rules! checks {
    ($(is_advice = $is_advice:literal {
        $($variant:ident $name:literal [$($need:ident)*] $(+$kind:ident)* $(=> $alert:ident)?;)*
    })*) => {
        /// The rule behind a finding.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Check { $($($variant,)*)* }

        impl Check {
            pub const ALL: &[Self] = &[$($(Self::$variant,)*)*];
        }

        const ROWS: &[Row] = &[$($(Row {
            name: $name,
            is_advice: $is_advice,
            needs: &[$(Need::$need),*],
            traits: &[$(Trait::$kind),*],
            alert: stringify!($($alert)?),
        },)*)*];
    };
}

checks! {
    is_advice = false {
        BrokerDown "broker-down" [Metadata] +Restarts => KraftBrokersFenced;
        BrokerUnregistered "broker-unregistered" [Log];
        BrokerSick "broker-sick" [Leader Samples] +Restarts => KraftBrokerSick;
        BrokerSlow "broker-slow" [Delays] +Restarts => KraftBrokerSlow;
        BrokerCutOff "broker-cut-off" [Settings] +Restarts => KraftBrokersFenced;
        ListenerUnreachable "listener-unreachable" [Entrance] +Cause +Explains +Restarts;
        SettingConflict "setting-conflict" [Settings VoterSettings] +Cause +Explains +Restarts;
        ReplicationBroken "replication-broken" [LogEnds Samples] +Cause +Explains;
        BrokerCertificate "broker-certificate" [Certificates] +Restarts;
        CoordinatorFailed "coordinator-failed" [Coordinators];
        TransactionHanging "transaction-hanging" [Transactions];
        DiskFilling "disk-filling" [Disks] => KraftDiskFilling;
        ProducerFlood "producer-flood" [History] => KraftProducerFlood;
        AuthorizerMissing "authorizer-missing" [Settings VoterSettings] +Restarts
            => KraftNodesDisagree;
        SharedId "shared-id" [Leader] => KraftNodesDisagree;
        ReplicaStuck "replica-stuck" [LogEnds] +Guess => KraftReplicaStuck;
        BrokerSilent "broker-silent" [Metadata Leader];
        BrokerUnconfirmed "broker-unconfirmed" [Leader History];
        ShutdownHeld "shutdown-held" [Leader] +Restarts;
        RegistrationRefused "registration-refused" [OwnViews] +Cause;
        SecondProcess "second-process" [Metadata OwnViews] +Cause;
        FetchRefused "fetch-refused" [OwnViews] +Cause;
        DiskReplaced "disk-replaced" [Metadata Leader] +Restarts;
        DirectoryOffline "directory-offline" [Metadata] +Restarts;
        ReplicaLagging "replica-lagging" [Metadata] +Guess => KraftPartitionsUnderReplicated;
        FollowersLagging "followers-lagging" [Metadata] +Guess => KraftPartitionsUnderReplicated;
        NoCandidate "no-candidate" [Metadata] => KraftPartitionsOffline;
        ComparingReplicas "comparing-replicas" [Metadata Leader] => KraftPartitionsOffline;
        ReassignmentBlocksWrites "reassignment-blocks-writes" [Moves TopicSettings]
            => KraftPartitionsBelowMinIsr;
        NoBroker "no-broker" [];
        Stale "stale" [] => KraftNodeNotReady;
        Incomplete "incomplete" [] => KraftViewIncomplete;
        PartialView "partial-view" [] => KraftViewIncomplete;
        NotReady "not-ready" [OwnViews] => KraftNodeNotReady;
        MetadataLost "metadata-lost" [OwnViews];
        Certificate "certificate" [OwnViews] => KraftCertificateExpires;
        NoLeader "no-leader" [Leader] => KraftNoLeader;
        TwoHistories "two-histories" [OwnViews];
        CommitsStalled "commits-stalled" [OwnViews] => KraftCommitsStalled;
        ControllerDisk "controller-disk" [Storage];
        OtherMetadata "other-metadata" [Storage];
        SlowDisk "slow-disk" [OwnViews];
        Recovering "recovering" [OwnViews];
        Lag "lag" [Leader] => KraftVoterOutOfSync;
        Unreachable "unreachable" [Voters] => KraftVoterOutOfSync;
        UnreachableEndpoint "unreachable-endpoint" [Voters];
        OutOfReach "out-of-reach" [];
        Denied "denied" [];
        BrokenLink "broken-link" [OwnViews];
        OtherCluster "other-cluster" [Voters];
        OtherDirectory "other-directory" [Voters];
        OtherLeader "other-leader" [Voters];
        StaleVoterSet "stale-voter-set" [Voters];
    }
    is_advice = true {
        PartitionEmptied "partition-emptied" [History] +Loss => KraftPartitionEmptied;
        PossibleLoss "possible-loss" [History] +Loss => KraftPossibleLoss;
        RecentUncleanElection "recent-unclean-election" [History] +Loss => KraftUncleanElection;
        TransactionsAtRisk "transactions-at-risk" [History] +Loss;
        ProtectionOff "protection-off" [Log Voters] => KraftProtectionOff;
        ClientRefused "client-refused" [OwnViews];
        SuperUserMissing "super-user-missing" [Log OwnViews] +Restarts;
        StrayPartitions "stray-partitions" [];
        RackDistant "rack-distant" [Delays];
        DiskGrowing "disk-growing" [Disks];
        DiskHigh "disk-high" [Disks] => KraftDiskFilling;
        SettingDiffers "setting-differs" [Settings VoterSettings] +Restarts;
        GroupsImpossible "groups-impossible" [Log Settings];
        SingleReplica "single-replica" [Metadata] +OfTopics;
        NoRestart "no-restart" [Moves TopicSettings] +OfTopics;
        MinIsrAboveReplicas "min-isr-above-replicas" [Moves TopicSettings] +OfTopics;
        WeakMinIsr "weak-min-isr" [Moves TopicSettings] +OfTopics;
        MinIsrAssumed "min-isr-assumed" [Log];
        UncleanElection "unclean-election" [TopicSettings] +OfTopics;
        UnevenReplicas "uneven-replicas" [Moves] +OfTopics;
        RackSpread "rack-spread" [Moves] +OfTopics;
        RackLoss "rack-loss" [Moves TopicSettings] +OfTopics;
        RackMissing "rack-missing" [Log] +Restarts;
        ListenerMissing "listener-missing" [Log];
        ListenerShared "listener-shared" [Log] +Restarts;
        NotCompacted "not-compacted" [TopicSettings] +OfTopics;
        ReplicaSkew "replica-skew" [Log];
        LeaderSkew "leader-skew" [Log];
        LeadersNotPreferred "leaders-not-preferred" [Log Leader];
        BrokerThrottle "broker-throttle" [Log];
        TopicThrottle "topic-throttle" [Moves TopicSettings] +OfTopics;
        Reassigning "reassigning" [Moves] => KraftReassignmentSlow;
        ReassignmentStuck "reassignment-stuck" [Moves LogEnds] => KraftReassignmentStuck;
        Flapping "flapping" [History];
        BrokerRestarting "broker-restarting" [History];
        GhostBroker "ghost-broker" [Log History] => KraftBrokersFenced;
        GhostRegistration "ghost-registration" [Voters];
        FewVoters "few-voters" [Metadata Leader];
        GuardOff "guard-off" [Log];
        BrokerDemoted "broker-demoted" [Log Leader];
        DisksTrusted "disks-trusted" [Log Leader];
        PartitionLimit "partition-limit" [Log Leader];
        ProtectionUnused "protection-unused" [Log Leader];
        IgnoredByJava "ignored-by-java" [Log Voters];
        CrashDetectionBlind "crash-detection-blind" [Log Leader];
        ComparisonBlind "comparison-blind" [Log Leader];
        DiskHoldBlind "disk-hold-blind" [Log Leader] +Restarts;
        SettingInvalid "setting-invalid" [Log];
        SettingNotDynamic "setting-not-dynamic" [Log];
        SettingOverridden "setting-overridden" [Settings];
        SettingMisplaced "setting-misplaced" [Settings VoterSettings];
        ConfigsToolBlocked "configs-tool-blocked" [Log];
        BrokerCordoned "broker-cordoned" [Log];
        MigrationUnfinished "migration-unfinished" [Log];
        RecentRescue "recent-rescue" [History] => KraftPartitionRescued;
        RecentComparison "recent-comparison" [History];
        InternalTopicDeleted "internal-topic-deleted" [History];
        NewerKafka "newer-kafka" [] => KraftViewIncomplete;
        UpgradeAvailable "upgrade-available" [Log Leader];
        UpgradeBlocked "upgrade-blocked" [Log Leader];
        UpgradeUnknown "upgrade-unknown" [Log Leader];
        FeaturesBehind "features-behind" [Log];
    }
}

impl Check {
    /// The stable name in text, JSON, labels and `--ignore`.
    pub const fn name(self) -> &'static str {
        ROWS[self as usize].name
    }

    /// For a name that a user or another node has written.
    pub fn named(name: &str) -> Option<Self> {
        Some(Self::ALL[ROWS.iter().position(|row| row.name == name)?])
    }

    /// Whether its findings leave the verdict as it is.
    pub const fn is_advice(self) -> bool {
        ROWS[self as usize].is_advice
    }

    pub const fn needs(self) -> &'static [Need] {
        ROWS[self as usize].needs
    }

    pub fn has(self, wanted: Trait) -> bool {
        ROWS[self as usize].traits.contains(&wanted)
    }

    /// The rule in `docs/monitoring/alerts.yml` that fires for its findings.
    pub fn alert(self) -> Option<&'static str> {
        Some(ROWS[self as usize].alert)
            .filter(|name| !name.is_empty())
            .or_else(|| (!self.is_advice()).then_some(GENERAL_ALERT))
    }

    pub fn is_loss(self) -> bool {
        self.has(Trait::Loss)
    }

    /// Whether it reports a newer metadata.version.
    pub const fn is_upgrade(self) -> bool {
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
