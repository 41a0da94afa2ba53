//! A replica of a partition, and what its leader knows: Kafka's replication with KIP-101, KIP-497,
//! KIP-704, KIP-903 and KIP-966.

use std::collections::BTreeMap;

use kraftd_core::image::{ConfigResource, Image, Partition, configs};
use kraftd_core::types::{PartitionId, SplitMix, Uuid};
use kraftd_harness::true_log::{Entry, TrueLog};

use super::wear::Wear;

/// Topic id and index of a partition.
pub(crate) type Key = (Uuid, i32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    pub leader_epoch: i32,
    /// Each message has a producer of its own.
    pub producer_id: i64,
}

/// When a leader drops a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lag {
    /// `replica.lag.time.max.ms`
    pub ms: u64,
    /// As in Kafka, a follower at the end of the log stays. Without this, ISRs change more often.
    pub needs_gap: bool,
}

/// The incarnation of a broker contains the number of its process.
pub(crate) fn incarnation(id: i32, life: u64) -> Uuid {
    Uuid::from_u64_pair(id as u64, life)
}

pub(crate) fn life_of(incarnation: Uuid) -> u64 {
    incarnation.as_u64_pair().1
}

/// As a broker computes it. The topics of brokers have both keys.
pub(crate) fn min_isr(image: &Image, topic: &str, partition: Partition<'_>) -> usize {
    let config = image.topic_config(topic);
    let value = config.and_then(|it| it.get("min.insync.replicas")?.parse().ok());
    value.unwrap_or(1).min(partition.replicas().len())
}

pub(crate) fn is_unclean_allowed(image: &Image, topic: &str) -> bool {
    let config = image.topic_config(topic);
    config.and_then(|it| it.get("unclean.leader.election.enable")) == Some("true")
}

pub(crate) const THROTTLED_RATE: &str = "follower.replication.throttled.rate";
pub(crate) const THROTTLED_REPLICAS: &str = "follower.replication.throttled.replicas";

/// A rate of 1 keeps a replica out of sync. The tool that starts a reassignment replaces it.
pub(crate) fn is_throttled(image: &Image, broker: i32, (topic, index): Key) -> bool {
    let Some(topic) = image.topic_by_id(topic) else {
        return false;
    };
    let is_listed = topic
        .config()
        .is_some_and(|it| it.get(THROTTLED_REPLICAS) == Some("*"));
    let is_out = |it: Partition<'_>| !it.isr().contains(&broker) && !it.reassigning();
    let rate = || image.config(&of_broker(broker))?.get(THROTTLED_RATE);
    is_listed && topic.partition(PartitionId(index)).is_some_and(is_out) && rate() == Some("1")
}

pub(crate) fn of_broker(id: i32) -> ConfigResource {
    ConfigResource {
        kind: configs::BROKER,
        name: id.to_string(),
    }
}

/// What a leader responds to a follower's fetch.
pub(crate) enum Response {
    Error,
    DivergesAt(usize),
    Messages,
}

#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// From offset 0 on, with the messages that are deleted.
    pub log: Vec<Message>,
    pub wear: Wear,
    /// A crash of the machine loses any of the later messages.
    pub flushed: usize,
    pub high_watermark: usize,
    pub directory: Uuid,
    pub role: Role,
}

#[derive(Debug, Default)]
pub(crate) enum Role {
    #[default]
    Offline,
    Follower {
        leader: i32,
        epoch: i32,
    },
    Leader(Leader),
}

#[derive(Debug)]
pub(crate) struct Leader {
    pub epoch: i32,
    pub partition_epoch: i32,
    /// The end of the log when the epoch began.
    pub start: usize,
    pub min_isr: usize,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// It must tell the controller that it has recovered from an unclean election.
    pub is_recovering: bool,
    /// The ISR that the controller may have accepted.
    pub proposal: Option<Proposal>,
    pub followers: BTreeMap<i32, Progress>,
    /// Followers count as caught up at this time.
    pub since: u64,
    /// The controller has refused to shrink the ISR at this time.
    pub refused_at: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Proposal {
    /// The members with their broker epochs; -1 if unknown.
    pub isr: Vec<(i32, i64)>,
    /// The controller has another state: only new metadata ends the proposal.
    pub is_rejected: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub end: usize,
    pub broker_epoch: i64,
    pub fetched_at: u64,
}

/// A fetch of a follower.
pub(crate) struct Fetch {
    pub broker: i32,
    pub broker_epoch: i64,
    pub leader_epoch: i32,
    /// Whether the leader's metadata has this incarnation as active.
    pub is_eligible: bool,
    pub now: u64,
}

impl Replica {
    /// Takes the role that the metadata gives broker `id`.
    pub(crate) fn follow(&mut self, id: i32, state: Partition<'_>, min_isr: usize, now: u64) {
        let epoch = state.leader_epoch();
        if state.leader() != id {
            let leader = state.leader();
            self.role = Role::Follower { leader, epoch };
            return;
        }
        let mut new = Leader {
            epoch,
            partition_epoch: state.partition_epoch(),
            start: self.log.len(),
            min_isr,
            replicas: state.replicas().to_vec(),
            isr: state.isr().to_vec(),
            is_recovering: state.recovering(),
            proposal: None,
            followers: BTreeMap::new(),
            since: now,
            refused_at: None,
        };
        if let Role::Leader(old) = &mut self.role
            && old.epoch == epoch
        {
            old.min_isr = min_isr;
            if old.partition_epoch >= new.partition_epoch {
                return;
            }
            (new.start, new.since, new.refused_at) = (old.start, old.since, old.refused_at);
            new.followers = std::mem::take(&mut old.followers);
        }
        self.role = Role::Leader(new);
    }

    /// With `acks=all`. Returns whether the message is accepted.
    pub(crate) fn produce(&mut self, producer_id: i64) -> bool {
        match &self.role {
            Role::Leader(leader) if leader.isr.len() >= leader.min_isr && !leader.is_recovering => {
                self.log.push(Message {
                    leader_epoch: leader.epoch,
                    producer_id,
                });
                true
            }
            _ => false,
        }
    }

    /// Whether a producer waits for this leader.
    pub(crate) fn has_open_write(&self) -> bool {
        matches!(&self.role, Role::Leader(it) if it.isr.len() >= it.min_isr)
            && self.high_watermark < self.log.len()
    }

    /// Serves a fetch, and lets the follower truncate or append.
    pub(crate) fn serve(&mut self, fetch: &Fetch, follower: &mut Self) {
        match self.respond(fetch, &follower.log) {
            Response::Error => {}
            Response::DivergesAt(end) => follower.truncate(end),
            Response::Messages => follower.copy(self),
        }
    }

    /// The leader's part of a fetch from a follower with this `log`.
    pub(crate) fn respond(&mut self, fetch: &Fetch, log: &[Message]) -> Response {
        let Role::Leader(leader) = &mut self.role else {
            return Response::Error;
        };
        let is_valid = leader.epoch == fetch.leader_epoch && !leader.is_recovering;
        if !is_valid || !leader.replicas.contains(&fetch.broker) {
            return Response::Error;
        }
        let end = log.len();
        if !self.log.starts_with(log) {
            let shared = self.log.iter().zip(log);
            return Response::DivergesAt(shared.take_while(|(one, other)| one == other).count());
        }
        let progress = Progress {
            end,
            broker_epoch: fetch.broker_epoch,
            fetched_at: fetch.now,
        };
        leader.followers.insert(fetch.broker, progress);
        let is_caught_up = end >= self.high_watermark.max(leader.start);
        if is_caught_up && fetch.is_eligible && !leader.isr.contains(&fetch.broker) {
            leader.propose([&leader.isr[..], &[fetch.broker]].concat());
        }
        Response::Messages
    }

    /// Truncates to what it shares with the leader, and appends the rest.
    pub(crate) fn copy(&mut self, leader: &Self) {
        let pairs = self.log.iter().zip(&leader.log);
        let shared = pairs.take_while(|(own, other)| own == other).count();
        self.truncate(shared);
        self.log.extend_from_slice(&leader.log[shared..]);
        self.wear.follow(&leader.wear, shared);
        self.high_watermark = leader.high_watermark;
    }

    pub(crate) fn truncate(&mut self, end: usize) {
        self.log.truncate(end);
        self.wear.truncate(end);
        self.flushed = self.flushed.min(end);
        self.high_watermark = self.high_watermark.min(end);
    }

    /// The work of leader `id`. If the high watermark advances, returns its epoch and min ISR.
    pub(crate) fn lead(&mut self, id: i32, lag: Lag, now: u64) -> Option<(i32, usize)> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let progress = |broker: &i32| leader.followers.get(broker);
        let is_in_sync = |broker: &i32| {
            *broker == id
                || progress(broker).map_or(leader.since, |it| it.fetched_at) + lag.ms > now
                || (lag.needs_gap && progress(broker).is_some_and(|it| it.end == self.log.len()))
        };
        // Members of a proposed ISR count, since the controller may have elected one already.
        let proposed = leader.proposal.iter().flat_map(|it| &it.isr);
        let members = leader.isr.iter().chain(proposed.map(|(broker, _)| broker));
        let ends = members.filter(|broker| **broker != id);
        let ends = ends.map(|broker| progress(broker).map_or(0, |it| it.end));
        let end = ends.min().unwrap_or(self.log.len());
        let checks = leader.refused_at.is_none_or(|it| it + lag.ms / 2 <= now);
        if leader.is_recovering || (checks && !leader.isr.iter().all(is_in_sync)) {
            leader.propose(leader.isr.iter().copied().filter(is_in_sync).collect());
        }
        let advances = end > self.high_watermark && leader.isr.len() >= leader.min_isr;
        advances.then(|| {
            (self.high_watermark, self.wear.checkpoint) = (end, None);
            (leader.epoch, leader.min_isr)
        })
    }
}

impl Leader {
    /// There is one proposal at a time.
    fn propose(&mut self, isr: Vec<i32>) {
        let epoch = |id| self.followers.get(&id).map_or(-1, |it| it.broker_epoch);
        self.proposal.get_or_insert_with(|| Proposal {
            isr: isr.into_iter().map(|id| (id, epoch(id))).collect(),
            is_rejected: false,
        });
    }
}

impl Replica {
    pub(crate) fn truth(&self) -> TrueLog {
        let wear = &self.wear;
        let entries = self.log.iter().enumerate().map(|(offset, message)| Entry {
            epoch: message.leader_epoch,
            id: message.producer_id,
            is_expired: offset < wear.expired,
            is_unseen: wear.unseen.contains(&offset),
            is_missing: wear.missing.contains(&offset),
            // Compaction keeps the newest message of each key.
            is_cleaned: offset < wear.cleaned && message.producer_id % 2 == 0,
            bytes: 70 + message.producer_id.rem_euclid(3),
        });
        let watermark = self.high_watermark.min(self.log.len());
        TrueLog {
            entries: entries.collect(),
            start: wear.start,
            watermark: wear
                .checkpoint
                .map_or(watermark, |stored| stored.min(watermark)),
            is_compacted: wear.is_compacted,
            is_unsearchable: false,
        }
    }

    /// One random event. A leader can delete or compact committed messages, and files change only
    /// while the broker is down.
    pub(crate) fn wear_out(&mut self, rng: &mut SplitMix, leads: bool, is_down: bool) {
        let committed = self.high_watermark.min(self.log.len());
        let (some, wear) = (rng.below(committed as u64 + 1) as usize, &mut self.wear);
        match rng.below(8) {
            0 | 1 => wear.expired = wear.expired.max(some),
            2 => wear.start = wear.start.max(wear.expired.min(committed)),
            3 if leads => wear.start = wear.start.max(some),
            4 if leads => (wear.is_compacted, wear.cleaned) = (true, wear.cleaned.max(some)),
            3 if is_down => wear.start = wear.start.max(some),
            4 if is_down => wear.unseen.extend(0..some),
            _ if is_down => wear.checkpoint = Some(some),
            _ => {}
        }
    }
}
