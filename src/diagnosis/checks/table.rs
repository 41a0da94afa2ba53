//! The table of all checks. Output, metrics, alerts and the manual follow from its rows.
//!
//! A row is `Variant "name" Rule [the facts that it needs] +Trait => ItsOwnAlert;`. Traits and
//! alert are optional. If one of the facts is missing, the verdict lists the check as unchecked.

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

/// A function that adds findings. `run.rs` has the functions and their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    Quorum,
    Source,
    Agreement,
    Trouble,
    Topics,
    Moves,
    Cluster,
    Settings,
    Safeguards,
    Upgrades,
    Outages,
    Conflicts,
    Limits,
    InForce,
    Listeners,
    Causes,
    SecondProcess,
}

struct Row {
    name: &'static str,
    is_advice: bool,
    rules: &'static [Rule],
    needs: &'static [Need],
    traits: &'static [Trait],
    /// Empty if the check has no alert of its own.
    alert: &'static str,
}

macro_rules! checks {
    ($(is_advice = $is_advice:literal {
        $($variant:ident $name:literal $($rule:ident)|+ [$($need:ident)*]
            $(+$kind:ident)* $(=> $alert:ident)?;)*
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
            rules: &[$(Rule::$rule),+],
            needs: &[$(Need::$need),*],
            traits: &[$(Trait::$kind),*],
            alert: stringify!($($alert)?),
        },)*)*];
    };
}

checks! {
    is_advice = false {
        BrokerDown "broker-down" Trouble [Metadata] +Restarts => KraftBrokersFenced;
        BrokerUnregistered "broker-unregistered" Trouble [Log];
        BrokerSick "broker-sick" Trouble [Leader Samples] +Restarts => KraftBrokerSick;
        BrokerSlow "broker-slow" Outages [Delays] +Restarts => KraftBrokerSlow;
        BrokerCutOff "broker-cut-off" Trouble [Settings] +Restarts => KraftBrokersFenced;
        ListenerUnreachable "listener-unreachable" Listeners [Entrance] +Cause +Explains +Restarts;
        SettingConflict "setting-conflict" Outages|Conflicts [Settings VoterSettings Coordinators]
            +Cause +Explains +Restarts;
        ReplicationBroken "replication-broken" Conflicts [LogEnds Samples] +Cause +Explains;
        GroupsImpossible "groups-impossible" Limits [AllTopics Settings];
        SizeLimit "size-limit" Topics|Limits [TopicSettings Settings] +OfTopics;
        SettingDiverged "setting-diverged" InForce [InForce];
        BrokerCertificate "broker-certificate" Outages [Certificates] +Restarts;
        CoordinatorFailed "coordinator-failed" Outages [Coordinators];
        TransactionHanging "transaction-hanging" Outages [Transactions];
        DiskFilling "disk-filling" Outages [Disks] => KraftDiskFilling;
        ProducerFlood "producer-flood" Outages [History] => KraftProducerFlood;
        AuthorizerMissing "authorizer-missing" Agreement [Settings VoterSettings] +Restarts
            => KraftNodesDisagree;
        SharedId "shared-id" Quorum [Leader] => KraftNodesDisagree;
        ReplicaStuck "replica-stuck" Trouble [LogEnds] +Guess => KraftReplicaStuck;
        BrokerSilent "broker-silent" Trouble [Metadata Leader];
        BrokerUnconfirmed "broker-unconfirmed" Trouble [Metadata Leader];
        ShutdownHeld "shutdown-held" Quorum [Leader] +Restarts;
        RegistrationRefused "registration-refused" Quorum [OwnViews] +Cause;
        SecondProcess "second-process" SecondProcess [Metadata OwnViews] +Cause;
        FetchRefused "fetch-refused" Quorum [OwnViews] +Cause;
        DiskReplaced "disk-replaced" Safeguards [Metadata Leader] +Restarts;
        DirectoryOffline "directory-offline" Trouble [Metadata] +Restarts;
        ReplicaLagging "replica-lagging" Trouble [Metadata]
            +Guess => KraftPartitionsUnderReplicated;
        FollowersLagging "followers-lagging" Trouble [Metadata]
            +Guess => KraftPartitionsUnderReplicated;
        NoCandidate "no-candidate" Trouble [Metadata] => KraftPartitionsOffline;
        ComparingReplicas "comparing-replicas" Trouble [Metadata Leader] => KraftPartitionsOffline;
        ReassignmentBlocksWrites "reassignment-blocks-writes" Trouble [Moves TopicSettings]
            => KraftPartitionsBelowMinIsr;
        NoBroker "no-broker" Source [];
        Stale "stale" Quorum|Source [] => KraftNodeNotReady;
        Incomplete "incomplete" Quorum|Source [] => KraftViewIncomplete;
        PartialView "partial-view" Source [Metadata] => KraftViewIncomplete;
        NotReady "not-ready" Quorum [OwnViews] => KraftNodeNotReady;
        MetadataLost "metadata-lost" Quorum|Source [OwnViews];
        Certificate "certificate" Quorum [OwnViews] => KraftCertificateExpires;
        NoLeader "no-leader" Quorum [Leader] => KraftNoLeader;
        TwoHistories "two-histories" Quorum [OwnViews];
        CommitsStalled "commits-stalled" Quorum|Source [OwnViews] => KraftCommitsStalled;
        ControllerDisk "controller-disk" Outages [Storage];
        OtherMetadata "other-metadata" Quorum [Storage];
        SlowDisk "slow-disk" Quorum [OwnViews];
        Recovering "recovering" Quorum [OwnViews];
        Lag "lag" Quorum [Leader] => KraftVoterOutOfSync;
        Unreachable "unreachable" Quorum|Source [Voters] => KraftVoterOutOfSync;
        UnreachableEndpoint "unreachable-endpoint" Quorum [Voters];
        OutOfReach "out-of-reach" Quorum [];
        Denied "denied" Quorum|Source [];
        BrokenLink "broken-link" Quorum [OwnViews];
        OtherCluster "other-cluster" Quorum [Voters];
        OtherDirectory "other-directory" Quorum [Voters];
        OtherLeader "other-leader" Quorum [Voters];
        StaleVoterSet "stale-voter-set" Quorum [Voters];
    }
    is_advice = true {
        PartitionEmptied "partition-emptied" Cluster [History] +Loss => KraftPartitionEmptied;
        PossibleLoss "possible-loss" Cluster [History] +Loss => KraftPossibleLoss;
        RecentUncleanElection "recent-unclean-election" Cluster [History]
            +Loss => KraftUncleanElection;
        TransactionsAtRisk "transactions-at-risk" Cluster [History] +Loss;
        ProtectionOff "protection-off" Safeguards [Log Voters] => KraftProtectionOff;
        ClientRefused "client-refused" Quorum [OwnViews];
        SuperUserMissing "super-user-missing" Safeguards [Log OwnViews] +Restarts;
        StrayPartitions "stray-partitions" Source [];
        RackDistant "rack-distant" Outages [Delays];
        DiskGrowing "disk-growing" Outages [Disks];
        DiskHigh "disk-high" Outages [Disks] => KraftDiskFilling;
        SettingDiffers "setting-differs" Agreement [Settings VoterSettings] +Restarts;
        InternalTopicImpossible "internal-topic-impossible" Limits [AllTopics Settings];
        SingleReplica "single-replica" Topics [Metadata] +OfTopics;
        NoRestart "no-restart" Topics [Moves TopicSettings] +OfTopics;
        MinIsrAboveReplicas "min-isr-above-replicas" Topics [Moves TopicSettings] +OfTopics;
        WeakMinIsr "weak-min-isr" Topics [Moves TopicSettings] +OfTopics;
        MinIsrAssumed "min-isr-assumed" Topics [Metadata];
        UncleanElection "unclean-election" Topics [TopicSettings] +OfTopics;
        UnevenReplicas "uneven-replicas" Topics [Moves] +OfTopics;
        RackSpread "rack-spread" Topics [Moves] +OfTopics;
        RackLoss "rack-loss" Topics [Moves TopicSettings] +OfTopics;
        RackMissing "rack-missing" Cluster [Metadata] +Restarts;
        ListenerMissing "listener-missing" Cluster [Log];
        ListenerShared "listener-shared" Cluster [Log] +Restarts;
        NotCompacted "not-compacted" Topics [TopicSettings] +OfTopics;
        ReplicaSkew "replica-skew" Cluster [Log];
        LeaderSkew "leader-skew" Cluster [Log];
        LeadersNotPreferred "leaders-not-preferred" Cluster [Log Leader];
        BrokerThrottle "broker-throttle" Moves [Log];
        TopicThrottle "topic-throttle" Topics [Moves TopicSettings] +OfTopics;
        Reassigning "reassigning" Moves [Moves] => KraftReassignmentSlow;
        ReassignmentStuck "reassignment-stuck" Moves [Moves LogEnds] => KraftReassignmentStuck;
        Flapping "flapping" Cluster [History];
        BrokerRestarting "broker-restarting" Cluster [History];
        GhostBroker "ghost-broker" Trouble [Log History] => KraftBrokersFenced;
        GhostRegistration "ghost-registration" Quorum [Voters];
        FewVoters "few-voters" Cluster [Metadata Leader];
        GuardOff "guard-off" Cluster [Log];
        BrokerDemoted "broker-demoted" Safeguards [Log Leader];
        DisksTrusted "disks-trusted" Safeguards [Log Leader];
        PartitionLimit "partition-limit" Safeguards [Log Leader];
        ProtectionUnused "protection-unused" Safeguards [Log Leader];
        IgnoredByJava "ignored-by-java" Safeguards [Log Voters];
        CrashDetectionBlind "crash-detection-blind" Safeguards [Log Leader];
        ComparisonBlind "comparison-blind" Safeguards [Log Leader];
        DiskHoldBlind "disk-hold-blind" Safeguards [Log Leader] +Restarts;
        SettingInvalid "setting-invalid" Settings [Log];
        SettingNotDynamic "setting-not-dynamic" Settings [Log];
        SettingOverridden "setting-overridden" Settings [Settings];
        SettingMisplaced "setting-misplaced" Settings [Settings VoterSettings];
        ConfigsToolBlocked "configs-tool-blocked" Settings [Log];
        BrokerCordoned "broker-cordoned" Cluster [Log];
        MigrationUnfinished "migration-unfinished" Cluster [Log];
        RecentRescue "recent-rescue" Cluster [History] => KraftPartitionRescued;
        RecentComparison "recent-comparison" Cluster [History];
        InternalTopicDeleted "internal-topic-deleted" Cluster [History];
        NewerKafka "newer-kafka" Source [] => KraftViewIncomplete;
        UpgradeAvailable "upgrade-available" Upgrades [Log Leader];
        UpgradeBlocked "upgrade-blocked" Upgrades [Log Leader];
        UpgradeUnknown "upgrade-unknown" Upgrades [Log Leader];
        UpgradeRefused "upgrade-refused" Topics|Limits [TopicSettings Settings] +OfTopics;
        MinIsrInFiles "min-isr-in-files" Upgrades [TopicSettings Settings];
        FeaturesBehind "features-behind" Upgrades [Log];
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

    /// Those that can report it.
    pub(crate) const fn rules(self) -> &'static [Rule] {
        ROWS[self as usize].rules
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
