//! The cluster-wide state on which the change of a partition depends.

use crate::controller::levels;
use crate::controller::protections::{BrokerList, HeldBrokers, ProtectionPolicy};
use crate::image::Image;
use crate::types::features::MetadataVersion;

/// The cluster-wide inputs of a partition change: feature levels, brokers, and the brokers that
/// elections avoid.
#[derive(Clone, Copy)]
pub struct ElectionRules<'a> {
    /// The finalized metadata.version.
    pub metadata_version: MetadataVersion,
    /// Whether `eligible.leader.replicas.version` is at least 1.
    pub elr_enabled: bool,
    /// Whether kraftd fixes three bugs in Kafka's handling of the ELR; with the protections off, it
    /// has them too. Kafka keeps a removed replica eligible, caps the min ISR of all partitions at
    /// the replicas of partition 0 (KAFKA-21266), and knows no last leader of a partition that went
    /// offline before ELR was enabled (KAFKA-21982).
    pub fixes_elr_bugs: bool,
    /// The image with the brokers and their directories.
    pub image: &'a Image,
    /// The brokers that the operator has demoted. Elections rank them after the other brokers.
    pub demoted_brokers: BrokerList<'a>,
    /// The brokers that are listed as sick. Elections avoid them even more than demoted brokers.
    pub sick_brokers: BrokerList<'a>,
    /// The brokers that get no metadata. They keep their leaderships, but get no new ones.
    pub held_brokers: HeldBrokers<'a>,
}

impl<'a> ElectionRules<'a> {
    #[must_use]
    pub fn new(policy: ProtectionPolicy<'a>) -> Self {
        let image = policy.image;
        Self {
            metadata_version: levels::metadata_version(image),
            elr_enabled: levels::elr_enabled(image),
            fixes_elr_bugs: policy.protections_enabled(),
            image,
            demoted_brokers: policy.demoted(),
            sick_brokers: ProtectionPolicy::sick_brokers(image),
            held_brokers: policy.held_brokers,
        }
    }

    /// The same rules with no broker demoted or sick. The Java controller has neither concept.
    #[must_use]
    pub const fn without_rankings(self) -> Self {
        Self {
            demoted_brokers: BrokerList(None),
            sick_brokers: BrokerList(None),
            ..self
        }
    }

    /// The first of `replicas` that satisfies `is_candidate`. A demoted or sick broker is chosen
    /// only if there is no other candidate.
    pub fn best_ranked_replica(
        self,
        replicas: &[i32],
        is_candidate: impl Fn(i32) -> bool,
    ) -> Option<i32> {
        let mut candidates = replicas.iter().copied().filter(|id| is_candidate(*id));
        match self.demoted_brokers.0.or(self.sick_brokers.0) {
            None => candidates.next(),
            Some(_) => candidates.min_by_key(|id| self.rank(*id)),
        }
    }

    /// The sort key of a broker in elections: whether it is sick, then whether it is demoted. The
    /// broker with the lowest key is preferred.
    #[must_use]
    pub fn rank(self, broker: i32) -> (bool, bool) {
        (
            self.sick_brokers.contains(broker),
            self.demoted_brokers.contains(broker),
        )
    }
}
