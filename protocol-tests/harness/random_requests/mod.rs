//! Random requests of every API, valid and invalid ones.

mod nodes;
mod partitions;
mod security;
mod topics;

use kafka_protocol::messages as km;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::protocol::StrBytes;

use kraftd_core::controller::{Request, Settings};
use kraftd_core::image::Image;
use kraftd_core::types::{NodeId, SplitMix, Uuid};

/// Names of topics, users, keys and hosts.
const TEXTS: [&str; 20] = [
    "",
    " ",
    ".",
    "..",
    "a",
    "a.b",
    "a_b",
    "orders",
    "__cluster_metadata",
    "1",
    "+1",
    "-0",
    "-1",
    "2147483648",
    "\u{0}",
    "\u{661}",
    "User:alice",
    "kafka-cluster",
    "metadata.version",
    "min.insync.replicas",
];

/// The requests are about four brokers from this id on, and about a few unknown nodes.
pub const FIRST_BROKER: i32 = 20;

/// Topics with this prefix are never named.
pub const SPARED: &str = "data-";

/// A source of random requests.
pub struct Requests {
    /// Most requests fit this state.
    pub image: Image,
    settings: Settings,
    rng: SplitMix,
    hmacs: Vec<bytes::Bytes>,
    /// Whether reassignments may name a partition twice. As in Java, both changes are written,
    /// which may break the invariants of the image.
    pub twice: bool,
}

type Maker = fn(&mut Requests) -> (i16, Request);

const MAKERS: &[Maker] = &[
    Requests::allocate_producer_ids,
    Requests::alter_partition,
    Requests::alter_partition,
    Requests::reassign,
    Requests::reassign,
    Requests::assign_dirs,
    Requests::heartbeat,
    Requests::heartbeat,
    Requests::heartbeat,
    Requests::heartbeat,
    Requests::heartbeat,
    Requests::register_broker,
    Requests::register_controller,
    Requests::alter_quotas,
    Requests::alter_scram,
    Requests::alter_configs,
    Requests::create_token,
    Requests::create_acls,
    Requests::create_partitions,
    Requests::create_topics,
    Requests::create_topics,
    Requests::create_topics,
    Requests::delete_acls,
    Requests::delete_topics,
    Requests::elect_leaders,
    Requests::expire_token,
    Requests::incremental_alter_configs,
    Requests::renew_token,
    Requests::unregister_broker,
    Requests::unregister_controller,
    Requests::list_reassignments,
    Requests::update_features,
];

impl Requests {
    pub fn new(settings: Settings, seed: u64) -> Self {
        Self {
            image: Image::empty(),
            settings,
            rng: SplitMix::new(seed),
            hmacs: Vec::new(),
            twice: false,
        }
    }

    /// A request with its version.
    pub fn draw(&mut self) -> (i16, Request) {
        let mut ids = (FIRST_BROKER..).take(4);
        if ids.any(|id| self.image.broker(NodeId(id)).is_none()) && self.once_in(3) {
            return self.register_broker();
        }
        self.pick(MAKERS)(self)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    fn once_in(&mut self, count: u64) -> bool {
        self.rng.below(count) == 0
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// Up to three items, sometimes with a duplicate.
    fn some<T: Clone>(&mut self, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let count = self.below(4);
        let mut items: Vec<T> = (0..count).map(|_| make(self)).collect();
        if self.once_in(8) {
            items.extend(items.first().cloned());
        }
        items
    }

    fn text(&mut self) -> StrBytes {
        StrBytes::from_static_str(self.pick(&TEXTS))
    }

    fn node(&mut self) -> i32 {
        match self.below(12) {
            0 => self.pick(&[i32::MIN, -2, -1, i32::MAX]),
            1 => self.unknown_node(),
            _ => FIRST_BROKER + self.below(4) as i32,
        }
    }

    fn unknown_node(&mut self) -> i32 {
        self.pick(&[FIRST_BROKER + 4, FIRST_BROKER + 5, 99])
    }

    fn number(&mut self) -> i32 {
        self.pick(&[i32::MIN, -2, -1, 0, 1, 2, 3, 7, i32::MAX])
    }

    /// Mostly the epoch of the broker.
    fn epoch(&mut self, id: i32) -> i64 {
        let known = self.image.broker(NodeId(id)).map(|it| it.epoch.0);
        match known {
            Some(epoch) if !self.once_in(12) => epoch,
            _ => self.pick(&[i64::MIN, -1, 0, 5, i64::MAX]),
        }
    }

    fn directory(&mut self) -> Uuid {
        match self.below(10) {
            0 => Uuid::from_u128(self.pick(&[0, 1, 2, 3, 100, u128::MAX])),
            _ => Uuid::from_u128(0xD000 + self.below(64) as u128),
        }
    }

    fn topic_name(&mut self) -> km::TopicName {
        let image = self.image.clone();
        let names = image.topics().map(|topic| topic.name());
        let names: Vec<&str> = names.filter(|it| !it.starts_with(SPARED)).collect();
        if !names.is_empty() && !self.once_in(4) {
            return km::TopicName(StrBytes::from_string(self.pick(&names).to_owned()));
        }
        if self.once_in(3) {
            return km::TopicName(self.text());
        }
        let name = format!("t{}", self.below(20));
        km::TopicName(StrBytes::from_string(name))
    }

    fn topic_id(&mut self) -> Uuid {
        let name = self.topic_name();
        let known = self.image.topic_by_name(&name).map(|it| it.id());
        known.unwrap_or_else(|| Uuid::from_u128(self.pick(&[0, 1, 7])))
    }

    fn replicas(&mut self) -> Vec<km::BrokerId> {
        self.some(|run| km::BrokerId(run.node()))
    }

    fn update_features(&mut self) -> (i16, Request) {
        let level = kraftd_core::controller::levels::metadata_version(&self.image).0;
        let updates = self.some(|run| {
            let name = match run.below(4) {
                0 => run.text(),
                _ => StrBytes::from_static_str(run.pick(&[
                    "group.version",
                    "transaction.version",
                    "eligible.leader.replicas.version",
                    "share.version",
                    "streams.version",
                    "kraft.version",
                ])),
            };
            FeatureUpdateKey::default()
                .with_feature(name)
                .with_max_version_level(run.pick(&[i16::MIN, -1, 0, 1, 2, 3, level, i16::MAX]))
                .with_upgrade_type(run.pick(&[-1, 0, 1, 1, 2, 3, 4]))
        });
        let request = km::UpdateFeaturesRequest::default()
            .with_feature_updates(updates)
            .with_validate_only(self.once_in(8));
        (self.below(3) as i16, Request::UpdateFeatures(request))
    }
}
