//! What a change of a partition reads of the cluster.

use crate::controller::levels;
use crate::controller::safeguards::{BrokerList, SafeguardPolicy};
use crate::image::Image;
use crate::types::features::MetadataVersion;

/// The state of the cluster on which changes are computed.
#[derive(Clone, Copy)]
pub struct Rules<'a> {
    /// The finalized metadata.version.
    pub metadata_version: MetadataVersion,
    /// `eligible.leader.replicas.version` is at least 1.
    pub elr_enabled: bool,
    /// The image with the brokers and their directories.
    pub image: &'a Image,
    /// They come last in every election.
    pub demoted: BrokerList<'a>,
    /// They come even after the demoted ones.
    pub sick: BrokerList<'a>,
}

impl<'a> Rules<'a> {
    #[must_use]
    pub fn new(policy: SafeguardPolicy<'a>) -> Self {
        let image = policy.image;
        Self {
            metadata_version: levels::metadata_version(image),
            elr_enabled: levels::elr_enabled(image),
            image,
            demoted: policy.demoted(),
            sick: SafeguardPolicy::sick_brokers(image),
        }
    }

    /// Java's controller knows neither demoted nor sick brokers.
    #[must_use]
    pub const fn as_java(self) -> Self {
        Self {
            demoted: BrokerList(None),
            sick: BrokerList(None),
            ..self
        }
    }

    /// The first of `replicas` that `fits`; a demoted or sick one only if no other does.
    pub fn first_of(self, replicas: &[i32], fits: impl Fn(i32) -> bool) -> Option<i32> {
        let mut fitting = replicas.iter().copied().filter(|id| fits(*id));
        match self.demoted.0.or(self.sick.0) {
            None => fitting.next(),
            Some(_) => fitting.min_by_key(|id| self.rank(*id)),
        }
    }

    /// Elections prefer the lowest rank.
    #[must_use]
    pub fn rank(self, broker: i32) -> (bool, bool) {
        (self.sick.contains(broker), self.demoted.contains(broker))
    }
}
