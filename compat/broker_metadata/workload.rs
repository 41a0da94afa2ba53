//! Random requests about a few names. Several in a row have the same subject.

use std::collections::BTreeMap;

use kraftd_core::image::ConfigResource;
use kraftd_core::types::NodeId;

use super::beliefs::BROKER_KEYS;
use super::compared::Peer;
use super::messages::{Messages, SHORT_RETENTION};
use crate::differential::generate::random::Random;

pub(super) const BROKERS: [i32; 3] = [11, 12, 13];
/// These topics move, but are never deleted.
pub(super) const LASTING: [&str; 3] = ["lasting0", "lasting1", "lasting2"];
const NAMES: usize = 16;
const SETTINGS: [(&str, &str); 3] = [
    SHORT_RETENTION,
    ("min.insync.replicas", "1"),
    ("max.message.bytes", "500000"),
];

type Change = fn(&mut Workload, &mut Peer, &str) -> bool;

const CHANGES: [(usize, Change); 6] = [
    (10, Workload::change_topic),
    (2, Workload::move_lasting_topic),
    (1, Workload::change_brokers),
    (1, |own, peer, name| {
        peer.set_acl(name, own.random.once_in(2))
    }),
    (1, |own, peer, name| {
        let key = *own
            .random
            .pick(&["producer_byte_rate", "consumer_byte_rate"]);
        peer.set_quota(name, key, own.value(1_000_000))
    }),
    (1, |own, peer, name| peer.set_user(name, own.value(4_096))),
];

pub(super) struct Workload {
    random: Random,
    /// The topics that exist, and whether each has ever had the short retention.
    topics: BTreeMap<String, bool>,
    pub(super) messages: Messages,
    pub(super) do_all_brokers_run: bool,
    pub(super) sent: u64,
    pub(super) succeeded: u64,
}

impl Workload {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            topics: BTreeMap::new(),
            messages: Messages::default(),
            do_all_brokers_run: true,
            sent: 0,
            succeeded: 0,
        }
    }

    /// The topics that must keep their messages.
    pub(super) fn keeping(&self) -> Vec<String> {
        let others = self.topics.iter().filter(|(_, has_expired)| !**has_expired);
        others
            .map(|(name, _)| name.clone())
            .chain(LASTING.map(String::from))
            .collect()
    }

    /// Sends one to five requests, each after the response to the one before.
    pub(super) fn burst(&mut self, peer: &mut Peer) {
        let (change, name) = (*self.random.weighted(&CHANGES), self.random.below(NAMES));
        for _ in 0..=self.random.below(5) {
            self.sent += 1;
            self.succeeded += u64::from(change(self, peer, &format!("name{name}")));
        }
    }

    /// `None` deletes.
    fn value(&mut self, least: i32) -> Option<i32> {
        (!self.random.once_in(3)).then(|| self.random.between(least, least + 99))
    }

    fn replicas(&mut self) -> Vec<i32> {
        let count = 1 + self.random.below(BROKERS.len());
        self.random.some(&BROKERS, count)
    }

    fn change_topic(&mut self, peer: &mut Peer, name: &str) -> bool {
        if !self.topics.contains_key(name) {
            let count = self.random.below(3);
            let lines = self.random.some(&SETTINGS, count);
            let is_created = peer.create(name, &self.replicas(), &lines);
            self.topics
                .extend(is_created.then(|| (name.to_owned(), lines.contains(&SHORT_RETENTION))));
            return is_created;
        }
        let line @ (key, value) = *self.random.pick(&SETTINGS);
        match self.random.below(10) {
            // That change would keep an offline partition offline; see `cures.rs`.
            4..7 if key == "min.insync.replicas" && !self.do_all_brokers_run => {
                peer.elect_preferred()
            }
            0..4 => {
                self.topics.remove(name);
                self.messages.release(name);
                peer.delete(name)
            }
            4..6 => {
                if line == SHORT_RETENTION {
                    self.topics.insert(name.to_owned(), true);
                    self.messages.release(name);
                }
                peer.set(&ConfigResource::topic(name), key, Some(value))
            }
            6 => peer.set(&ConfigResource::topic(name), key, None),
            7 => peer.grow(name, 2),
            _ => peer.reassign(name, &self.replicas()),
        }
    }

    fn move_lasting_topic(&mut self, peer: &mut Peer, _: &str) -> bool {
        let name = *self.random.pick(&LASTING);
        match self.random.once_in(3) {
            true => peer.elect_preferred(),
            false => peer.reassign(name, &self.replicas()),
        }
    }

    /// Only the first broker forwards requests, and a broker refuses another one's settings.
    fn change_brokers(&mut self, peer: &mut Peer, _: &str) -> bool {
        let resources = [
            ConfigResource::all_brokers(),
            ConfigResource::broker(NodeId(BROKERS[0])),
        ];
        let (resource, (key, _)) = (self.random.pick(&resources), self.random.pick(&BROKER_KEYS));
        let value = self.value(2_000_000).map(|number| number.to_string());
        peer.set(resource, key, value.as_deref())
    }
}
