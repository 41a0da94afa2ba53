//! Requests of brokers: registrations and heartbeats, with fencing, shutdowns, and failed and
//! cordoned directories.

use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest,
    UnregisterBrokerRequest,
};
use kraftd_core::image::Broker;
use kraftd_core::types::NodeId;
use uuid::Uuid;

use super::{Generator, Request, text};
use crate::harness::CLUSTER_ID;

/// The initial brokers.
const FIRST: i32 = 2;
const LAST: i32 = 8;
/// An offset that no log of a run reaches.
const FAR: i64 = 1 << 40;

/// The one to three directories of a broker. A broker that returns after it was unregistered has
/// other ones.
fn directories(broker: i32, life: u64) -> Vec<Uuid> {
    let count = broker.rem_euclid(3) + 1;
    let ids = (0..count).map(|at| directory(broker, life, at));
    ids.collect()
}

pub(super) fn directory(broker: i32, life: u64, at: i32) -> Uuid {
    let (broker, at) = (broker.unsigned_abs(), at.unsigned_abs());
    let low = u64::from(broker) << 8 | u64::from(at);
    Uuid::from_u64_pair(0xD1 << 32 | life, low)
}

impl Generator {
    /// All brokers register, and all but the last are unfenced.
    pub(super) fn introduce_brokers(&mut self) {
        for broker in FIRST..=LAST {
            let registration = self.valid_registration(broker);
            self.force(registration);
        }
        for broker in FIRST..LAST {
            // The epoch is added later, see `with_epoch`.
            self.force(
                BrokerHeartbeatRequest::default()
                    .with_broker_id(broker.into())
                    .with_broker_epoch(-1)
                    .with_current_metadata_offset(FAR),
            );
        }
    }

    /// The missing broker for this slot, if any: with a new id if the last one may not return.
    fn missing(&self, slot: i32) -> Option<i32> {
        let ids = (0..100).map(|step| slot + 10 * step);
        let last = ids.clone().find(|id| {
            !self.former_eligible.contains(id) || self.image.broker(NodeId(*id)).is_some()
        });
        last.filter(|id| self.image.broker(NodeId(*id)).is_none())
    }

    /// `broker`, unless it may not return: then another missing or registered one.
    fn allowed_broker(&self, broker: i32, missing: Option<i32>) -> i32 {
        let here = |id: i32| self.image.broker(NodeId(id)).is_some();
        if here(broker) || !self.former_eligible.contains(&broker) {
            return broker;
        }
        let first = (0..100).map(|step| FIRST + 10 * step).find(|id| here(*id));
        missing
            .or(first)
            .expect("the first slot is in use if no broker is missing")
    }

    pub(crate) fn valid_registration(&mut self, broker: i32) -> BrokerRegistrationRequest {
        let port = u16::try_from(9_000 + broker.rem_euclid(1_000)).expect("small");
        let listener = Listener::default()
            .with_name(text("PLAINTEXT"))
            .with_host(text("localhost"))
            .with_port(port)
            .with_security_protocol(0);
        let features = self
            .supported_features()
            .into_iter()
            .map(|(name, low, high)| {
                Feature::default()
                    .with_name(text(name))
                    .with_min_supported_version(low)
                    .with_max_supported_version(high)
            });
        let rack = ["r1", "r2", "r3"].get(usize::try_from(broker % 4).unwrap_or(3));
        let known = self.image.broker(NodeId(broker));
        let epoch = known.map_or(-1, |broker| broker.epoch.0);
        BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(broker))
            .with_cluster_id(text(CLUSTER_ID))
            .with_incarnation_id(self.random.uuid())
            .with_listeners(vec![listener])
            .with_features(features.collect())
            .with_rack(rack.map(|rack| text(rack)))
            .with_log_dirs(self.directories(broker))
            .with_previous_broker_epoch(epoch)
    }

    /// Its registered directories, or new ones.
    fn directories(&self, broker: i32) -> Vec<Uuid> {
        let known = self.image.broker(NodeId(broker));
        let first = known.and_then(|broker| broker.directories.first());
        let life = first.map_or(self.made as u64, |id| id.as_u64_pair().0 & 0xFFFF_FFFF);
        directories(broker, life)
    }

    /// Usually a registered broker.
    pub(super) fn some_broker(&mut self) -> i32 {
        let brokers: Vec<i32> = self.image.brokers().keys().map(|id| id.0).collect();
        match self.random.maybe(&brokers) {
            Some(id) if !self.random.once_in(20) => *id,
            _ => *self.random.pick(&[2, 3, 4, 5, 6, 7, 8, 9, 10, 99, -1]),
        }
    }

    /// Usually the epoch of its registration.
    pub(super) fn epoch_of(&mut self, broker: i32) -> i64 {
        let known = self.image.broker(NodeId(broker));
        let epoch = known.map_or(-1, |broker| broker.epoch.0);
        match self.random.below(40) {
            0 => -1,
            // The log of Kafka 3.9 has one more record, so this could be kraftd's epoch.
            1 if self.kafka_3.is_none() => epoch - 1,
            2 => FAR,
            _ => epoch,
        }
    }

    pub(super) fn registration(&mut self) -> Request {
        let missing = (FIRST..=LAST).find_map(|slot| self.missing(slot));
        let broker = match missing {
            Some(id) if !self.random.once_in(4) => id,
            // Java registers a broker with the id -1, and then stops responding.
            _ => self.some_broker().max(FIRST),
        };
        let broker = self.allowed_broker(broker, missing);
        let mut request = self.valid_registration(broker);
        let known = self.image.broker(NodeId(broker));
        // Kafka 3.9 lets another process register as soon as the broker is fenced.
        let may_differ = self.kafka_3.is_some() && known.is_some_and(|broker| broker.fenced);
        let same = self.former_eligible.contains(&broker) || !self.random.once_in(5) || may_differ;
        if let Some(incarnation) = known.map(|broker| broker.incarnation)
            && same
        {
            request.incarnation_id = incarnation;
        }
        match self.random.below(40) {
            0 => request.cluster_id = text("AAAAAAAAQACAAAAAAAAAAQ"),
            1 => request.log_dirs = Vec::new(),
            2 => request.log_dirs.push(Uuid::from_u128(5)),
            3 => request.log_dirs.extend(request.log_dirs.first().copied()),
            4 => request.log_dirs.push(directory(broker + 1, 0, 0)),
            5 => request.log_dirs.push(directory(broker, 0, 7)),
            6 => request.is_migrating_zk_broker = true,
            // Without its range of metadata.version, a broker does not count as one of 3.9.
            7 | 9 if self.kafka_3.is_some() => {}
            7 => request.features.clear(),
            8 => drop(request.features.pop()),
            9 => request.features[0].max_supported_version = 0,
            10 => {
                let versions = request.features.iter_mut();
                let mut version = versions.filter(|it| it.name.as_str() == "metadata.version");
                version
                    .next()
                    .expect("a supported feature")
                    .max_supported_version = 8;
            }
            11 => request.listeners.clear(),
            12 => request.listeners.extend(request.listeners.first().cloned()),
            13 => request.rack = Some(text("")),
            14 => request.previous_broker_epoch = 3,
            _ => {}
        }
        request.into()
    }

    pub(super) fn heartbeat(&mut self) -> Request {
        let broker = self.some_broker();
        let registered = self.registered_at(broker).0;
        let epoch = self.epoch_of(broker);
        let mut request = BrokerHeartbeatRequest::default()
            .with_broker_id(broker.into())
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(FAR);
        let inactive = self
            .image
            .brokers()
            .values()
            .filter(|it| !it.is_active())
            .count();
        let few = inactive * 2 > self.image.brokers().len();
        // Few changes make a broker inactive while few are active.
        let action = if few {
            self.random.below(4)
        } else {
            self.random.below(11)
        };
        match action {
            0..4 => {}
            4 => request.want_fence = true,
            5 => request.want_shut_down = true,
            6 => (request.want_fence, request.want_shut_down) = (true, true),
            7 => {
                let too_early = if self.kafka_3.is_some() {
                    0
                } else {
                    registered - 1
                };
                let offset = *self.random.pick(&[0, too_early, registered, -1]);
                request.current_metadata_offset = offset;
            }
            8 => {
                let mut failed = self.some_dirs(broker);
                failed.retain(|id| {
                    !self.stale_directories.contains(id) && !self.holds_others(broker, *id)
                });
                // Only Java would unfence the broker in the same step (DIFFERENCES.md).
                let known = self.image.broker(NodeId(broker));
                request.want_fence = known.is_some_and(|it| {
                    it.fenced && failed.iter().any(|id| it.directories.contains(id))
                });
                request.offline_log_dirs = failed;
            }
            _ => request.cordoned_log_dirs = Some(self.some_dirs(broker)),
        }
        Request::BrokerHeartbeat(request)
    }

    /// Some directories of the broker, rarely with an unknown one.
    fn some_dirs(&mut self, broker: i32) -> Vec<Uuid> {
        let known = self.image.broker(NodeId(broker));
        let online = known.map_or(Vec::new(), |broker| broker.directories.clone());
        let count = self.random.below(online.len() + 1).min(2);
        let mut some = self.random.some(&online, count);
        if self.random.once_in(10) {
            some.push(directory(broker, 0, 9));
        }
        some
    }

    /// Whether this directory contains replicas of other brokers, too: Java then writes the change
    /// of a partition once for each failed directory with any of its replicas
    /// (DIFFERENCES.md).
    fn holds_others(&self, broker: i32, directory: Uuid) -> bool {
        let topics = self.image.topics();
        let partitions = &mut topics.flat_map(|topic| topic.partitions());
        partitions.any(|(_, partition)| {
            let replicas = partition.replicas().iter().zip(partition.directories());
            let mut others = replicas.filter(|(replica, _)| **replica != broker);
            others.any(|(_, other)| other == directory)
        })
    }

    pub(super) fn allocate_producer_ids(&mut self) -> Request {
        let broker = self.some_broker();
        AllocateProducerIdsRequest::default()
            .with_broker_id(BrokerId(broker))
            .with_broker_epoch(self.epoch_of(broker))
            .into()
    }

    pub(super) fn unregister_broker(&mut self) -> Request {
        let mut broker = self.some_broker();
        // Without any broker, kraftd cannot know that the cluster runs Kafka 3.9.
        let is_needed = self.kafka_3.is_some() && self.image.brokers().len() <= 3;
        if is_needed || self.former_eligible.contains(&broker) {
            broker = 98;
        }
        UnregisterBrokerRequest::default()
            .with_broker_id(BrokerId(broker))
            .into()
    }

    /// Adds the broker epoch to a planned heartbeat.
    pub(super) fn with_epoch(&self, request: Request) -> Request {
        let Request::BrokerHeartbeat(mut request) = request else {
            return request;
        };
        let known: Option<&Broker> = self.image.broker(NodeId(request.broker_id.0));
        if let Some(broker) = known.filter(|_| request.broker_epoch == -1) {
            request.broker_epoch = broker.epoch.0;
        }
        Request::BrokerHeartbeat(request)
    }
}
