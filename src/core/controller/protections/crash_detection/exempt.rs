//! Finds the brokers that crash detection does not fence early, because that could cost messages.
//!
//! After an early fencing, the other replicas acknowledge writes that the crashed broker lacks.
//! Under the Java controller, the crashed broker stays in the ISR until its session expires, so no
//! such write is acknowledged. Those writes are at risk in two cases:
//!
//! * The topic allows unclean elections. If the other replicas fail too, an election of the crashed
//!   broker erases the writes.
//! * One replica acknowledges them alone, so a power cut of its host is enough to lose them.
//!
//! Setting `kraftd.broker.crash.detection=true` removes both exemptions.

use crate::controller::Settings;
use crate::controller::configs::min_isr::MinIsrDefaults;
use crate::controller::configs::unclean::UncleanElections;
use crate::controller::protections::ProtectionPolicy;
use crate::image::{FoundPartition, Image};

/// Tells which partitions keep the sessions of their brokers running, even after a crash.
pub struct CrashExemptions<'a> {
    image: &'a Image,
    unclean_elections: UncleanElections,
    min_isr_defaults: MinIsrDefaults,
}

impl<'a> CrashExemptions<'a> {
    /// Returns `None` if crash detection is off, or if the operator has removed the exemptions.
    #[must_use]
    pub fn new(image: &'a Image, settings: &Settings) -> Option<Self> {
        let policy = ProtectionPolicy::resolve(image, settings);
        if !policy.detects_crashes() || policy.detects_all_crashes() {
            return None;
        }

        Some(Self {
            image,
            unclean_elections: policy.unclean_elections(),
            // The controller's own `server.properties` is no evidence of the brokers' value. So a
            // minimum that the metadata does not show counts as 1.
            min_isr_defaults: MinIsrDefaults::new(image, None),
        })
    }

    /// Whether the partition has several replicas, and its topic allows unclean elections. All its
    /// brokers are then exempt.
    pub fn risks_unclean_election(&self, found: FoundPartition<'_>) -> bool {
        found.state.replicas().len() > 1
            && self.unclean_elections.allows_unclean(found.topic.config())
    }

    /// Whether one replica would acknowledge writes with `acks=all` alone, once the brokers for
    /// which `is_crashed` holds have left the ISR.
    pub fn leaves_one_replica(
        &self,
        found: FoundPartition<'_>,
        is_crashed: impl Fn(i32) -> bool,
    ) -> bool {
        let partition = found.state;

        // A member that shuts down or has lost its disk is about to leave the ISR too.
        let members = partition.isr().iter().copied();
        let mut remaining =
            members.filter(|id| !is_crashed(*id) && self.image.may_lead(partition, *id));
        let (Some(leader), None) = (remaining.next(), remaining.next()) else {
            return false;
        };

        let min_isr = self.min_isr_defaults.with_config(found.topic.config());
        min_isr.required_isr_size_with(leader, partition.replicas().len()) <= 1
    }
}
