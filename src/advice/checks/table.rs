//! The checks that findings come from. The manual explains each under its name.

use std::fmt;

macro_rules! checks {
    (
        problems { $($problem:ident $problem_name:literal)* }
        advice { $($advice:ident $advice_name:literal)* }
    ) => {
        /// The rule behind a finding.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Check {
            $($problem,)*
            $($advice,)*
        }

        impl Check {
            pub const ALL: &[Self] = &[$(Self::$problem,)* $(Self::$advice,)*];

            /// The stable name in text, JSON, labels and `--ignore`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$problem => $problem_name,)*
                    $(Self::$advice => $advice_name,)*
                }
            }

            /// Whether its findings leave the verdict as it is.
            pub const fn is_advice(self) -> bool {
                matches!(self, $(Self::$advice)|*)
            }
        }
    };
}

checks! {
    problems {
        BrokerDown "broker-down"
        BrokerUnregistered "broker-unregistered"
        BrokerSick "broker-sick"
        BrokerSlow "broker-slow"
        BrokerCutOff "broker-cut-off"
        DiskFilling "disk-filling"
        ProducerFlood "producer-flood"
        AuthorizerMissing "authorizer-missing"
        SharedId "shared-id"
        ReplicaStuck "replica-stuck"
        BrokerSilent "broker-silent"
        BrokerUnconfirmed "broker-unconfirmed"
        ShutdownHeld "shutdown-held"
        RegistrationRefused "registration-refused"
        SecondProcess "second-process"
        FetchRefused "fetch-refused"
        DiskReplaced "disk-replaced"
        DirectoryOffline "directory-offline"
        ReplicaLagging "replica-lagging"
        FollowersLagging "followers-lagging"
        NoCandidate "no-candidate"
        ComparingReplicas "comparing-replicas"
        ReassignmentBlocksWrites "reassignment-blocks-writes"
        Stale "stale"
        Incomplete "incomplete"
        PartialView "partial-view"
        NotReady "not-ready"
        MetadataLost "metadata-lost"
        Certificate "certificate"
        NoLeader "no-leader"
        TwoHistories "two-histories"
        CommitsStalled "commits-stalled"
        SlowDisk "slow-disk"
        Recovering "recovering"
        Lag "lag"
        Unreachable "unreachable"
        UnreachableEndpoint "unreachable-endpoint"
        OutOfReach "out-of-reach"
        Denied "denied"
        BrokenLink "broken-link"
        OtherCluster "other-cluster"
        OtherDirectory "other-directory"
        OtherLeader "other-leader"
        StaleVoterSet "stale-voter-set"
    }
    advice {
        ProtectionOff "protection-off"
        ClientRefused "client-refused"
        SuperUserMissing "super-user-missing"
        StrayPartitions "stray-partitions"
        RackDistant "rack-distant"
        DiskHigh "disk-high"
        SettingDiffers "setting-differs"
        PartitionEmptied "partition-emptied"
        SingleReplica "single-replica"
        NoRestart "no-restart"
        MinIsrAboveReplicas "min-isr-above-replicas"
        WeakMinIsr "weak-min-isr"
        MinIsrAssumed "min-isr-assumed"
        UncleanElection "unclean-election"
        UnevenReplicas "uneven-replicas"
        RackSpread "rack-spread"
        RackLoss "rack-loss"
        RackMissing "rack-missing"
        ListenerMissing "listener-missing"
        ListenerShared "listener-shared"
        NotCompacted "not-compacted"
        ReplicaSkew "replica-skew"
        LeaderSkew "leader-skew"
        LeadersNotPreferred "leaders-not-preferred"
        BrokerThrottle "broker-throttle"
        TopicThrottle "topic-throttle"
        Reassigning "reassigning"
        ReassignmentStuck "reassignment-stuck"
        Flapping "flapping"
        BrokerRestarting "broker-restarting"
        GhostBroker "ghost-broker"
        GhostRegistration "ghost-registration"
        FewVoters "few-voters"
        GuardOff "guard-off"
        BrokerDemoted "broker-demoted"
        DisksTrusted "disks-trusted"
        PartitionLimit "partition-limit"
        ProtectionUnused "protection-unused"
        IgnoredByJava "ignored-by-java"
        CrashDetectionBlind "crash-detection-blind"
        ComparisonBlind "comparison-blind"
        DiskHoldBlind "disk-hold-blind"
        SettingInvalid "setting-invalid"
        SettingNotDynamic "setting-not-dynamic"
        SettingOverridden "setting-overridden"
        SettingMisplaced "setting-misplaced"
        ConfigsToolBlocked "configs-tool-blocked"
        BrokerCordoned "broker-cordoned"
        MigrationUnfinished "migration-unfinished"
        RecentUncleanElection "recent-unclean-election"
        RecentRescue "recent-rescue"
        RecentComparison "recent-comparison"
        PossibleLoss "possible-loss"
        TransactionsAtRisk "transactions-at-risk"
        InternalTopicDeleted "internal-topic-deleted"
        UpgradeAvailable "upgrade-available"
        UpgradeBlocked "upgrade-blocked"
        UpgradeUnknown "upgrade-unknown"
        FeaturesBehind "features-behind"
    }
}

impl Check {
    /// The advice about messages that may be lost. It stands above all other advice, in this order.
    pub const LOSSES: [Self; 4] = [
        Self::PartitionEmptied,
        Self::PossibleLoss,
        Self::RecentUncleanElection,
        Self::TransactionsAtRisk,
    ];

    pub fn is_loss(self) -> bool {
        Self::LOSSES.contains(&self)
    }

    /// Whether it reports a newer metadata.version.
    pub const fn is_upgrade(self) -> bool {
        matches!(
            self,
            Self::UpgradeAvailable | Self::UpgradeBlocked | Self::UpgradeUnknown
        )
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
