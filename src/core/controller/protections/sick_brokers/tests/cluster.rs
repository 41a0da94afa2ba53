//! Three brokers with Kafka's default timeouts, and a producer with one request for each leader.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};
use kafka_protocol::messages::{AlterPartitionRequest, BrokerHeartbeatRequest, BrokerId};

use crate::controller::configs::own;
use crate::controller::tests::{World, dir, partition};
use crate::controller::{Request, periodic};
use crate::image::Partition;
use crate::keys::{BROKER, SICK_ACTION, SICK_BROKERS, TOPIC};
use crate::types::log_end::{LogAnswer, LogEnd, LogQuery, Wanted};
use crate::types::{NodeId, PartitionId, SickReason, Uuid};

const ID: Uuid = Uuid::from_u128(0x70);
const LISTS: [[i32; 3]; 6] = [
    [1, 2, 3],
    [1, 3, 2],
    [2, 1, 3],
    [2, 3, 1],
    [3, 1, 2],
    [3, 2, 1],
];
const STEP_MS: u64 = 250;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    /// The broker answers no query either.
    Disk,
    DataFiles,
    Metadata,
    Unreachable,
    /// The broker cannot fetch from broker 1.
    Link,
    Pause,
}

#[derive(Clone, Copy, Default)]
struct Logs {
    /// Leader epoch and partition epoch.
    epochs: (i32, i32),
    /// By broker id, like the other arrays.
    ends: [i64; 4],
    caught_up_at: [u64; 4],
    has_fetched: [bool; 4],
}

pub(super) struct Cluster {
    pub world: World,
    pub faults: [Fault; 4],
    pub verdicts: BTreeSet<(i32, SickReason)>,
    /// If set, only the partitions that this broker leads get writes.
    pub only_busy_leader: Option<usize>,
    logs: [Logs; 6],
    applied: [i64; 4],
    is_blocked: [bool; 4],
}

impl Cluster {
    /// With and without a login, and with and without ELR.
    pub(super) fn all(action: &str) -> [(bool, Self); 4] {
        [(true, 33), (true, 21), (false, 33), (false, 21)].map(|(has_login, level)| {
            let mut world = World::at_level(level);
            (1..=3).for_each(|id| world.broker(id, &[dir(id)]));
            world.settings.log_comparison_ms = if has_login { 5_000 } else { 0 };
            world.settings.changes_per_step = 3;
            world.topic("t", ID, LISTS.map(|it| partition(&it, &it, it[0])).into());
            world.config(TOPIC, "t", "min.insync.replicas", "2");
            world.config(BROKER, "", SICK_ACTION, action);
            world.reset_soft();
            let mut cluster = Self {
                world,
                faults: [Fault::None; 4],
                verdicts: BTreeSet::new(),
                only_busy_leader: None,
                logs: Default::default(),
                applied: [0; 4],
                is_blocked: [false; 4],
            };
            cluster.within(16, |_| false);
            (has_login, cluster)
        })
    }

    pub(super) fn is_fenced(&self, id: i32) -> bool {
        self.world.image.broker(NodeId(id)).unwrap().fenced
    }

    pub(super) fn has_list(&self) -> bool {
        own::stored_default(&self.world.image, SICK_BROKERS).is_some()
    }

    pub(super) fn within(&mut self, seconds: u64, mut holds: impl FnMut(&Self) -> bool) -> bool {
        (0..seconds * 1_000 / STEP_MS).any(|_| {
            self.step();
            holds(self)
        })
    }

    fn partition(&self, index: usize) -> Partition<'_> {
        self.world
            .image
            .partition(ID, PartitionId(index as i32))
            .unwrap()
            .state
    }

    fn watermark(&self, index: usize) -> i64 {
        let members = self.partition(index).isr().iter();
        members
            .map(|id| self.logs[index].ends[*id as usize])
            .min()
            .unwrap()
    }

    fn step(&mut self) {
        self.world.now_ms += STEP_MS;
        (0..LISTS.len()).for_each(|index| self.replicate(index));
        (1..=3).for_each(|id| self.send_heartbeat(id));
        let soft = &mut self.world.soft;
        for query in [
            soft.protections.comparisons.take_queries(),
            soft.protections.sick_brokers.take_queries(),
        ]
        .concat()
        {
            self.answer(query);
        }
        while periodic::next_due(&self.world.soft).0 <= self.world.now_ms {
            self.world
                .rule(periodic::run)
                .iter()
                .for_each(|it| self.world.replay(it));
        }
        let diagnoses = self.world.soft.protections.sick_brokers.diagnoses().iter();
        self.verdicts
            .extend(diagnoses.map(|it| (it.broker.0, it.sick_reason)));
    }

    fn replicate(&mut self, index: usize) {
        let (it, mut logs, now) = (self.partition(index), self.logs[index], self.world.now_ms);
        let (leader, faults) = (it.leader() as usize, self.faults);
        let writes =
            |id: usize| !matches!(faults[id], Fault::Disk | Fault::DataFiles | Fault::Pause);
        let waits = |other| {
            self.partition(other).leader() == it.leader()
                && self.watermark(other) < self.logs[other].ends[leader]
        };
        if logs.epochs.0 != it.leader_epoch() {
            (logs.caught_up_at, logs.has_fetched) = ([now; 4], [false; 4]);
        }
        let is_busy = self.only_busy_leader.is_none_or(|busy| busy == leader);
        logs.ends[leader] +=
            i64::from(is_busy && writes(leader) && it.isr().len() > 1 && !(0..6).any(waits));
        let mut isr = it.isr().to_vec();
        for id in (1..=3).filter(|id| *id != leader) {
            let is_cut_off = matches!(faults[leader], Fault::Unreachable | Fault::Pause)
                || (faults[id] == Fault::Link && leader == 1);
            if writes(id) && !is_cut_off {
                (logs.ends[id], logs.has_fetched[id]) = (logs.ends[leader], true);
                isr.extend(Some(id as i32).filter(|id| !it.isr().contains(id)));
            }
            if logs.has_fetched[id] && logs.ends[id] == logs.ends[leader] {
                logs.caught_up_at[id] = now;
            }
        }
        if now % 15_000 == leader as u64 * STEP_MS {
            isr.retain(|id| *id == it.leader() || now - logs.caught_up_at[*id as usize] <= 30_000);
        }
        let (epochs, is_new) = ((it.leader_epoch(), it.partition_epoch()), isr != it.isr());
        for (is_blocked, fault) in self.is_blocked.iter_mut().zip(faults) {
            *is_blocked = fault == Fault::DataFiles && (*is_blocked || epochs != logs.epochs);
        }
        self.logs[index] = Logs { epochs, ..logs };
        if is_new && writes(leader) {
            self.alter(index, isr);
        }
    }

    fn alter(&mut self, index: usize, isr: Vec<i32>) {
        let it = self.partition(index);
        let wanted = PartitionData::default()
            .with_partition_index(index as i32)
            .with_leader_epoch(it.leader_epoch())
            .with_partition_epoch(it.partition_epoch())
            .with_new_isr(isr.into_iter().map(BrokerId).collect());
        let topic = TopicData::default()
            .with_topic_id(ID)
            .with_partitions(vec![wanted]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(it.leader()))
            .with_broker_epoch(self.world.epoch(it.leader()))
            .with_topics(vec![topic]);
        self.world
            .take(2, Request::AlterPartition(request))
            .unwrap();
        self.is_blocked = self.faults.map(|it| it == Fault::DataFiles);
    }

    fn send_heartbeat(&mut self, id: usize) {
        let fault = self.faults[id];
        if !self.is_blocked[id] && !matches!(fault, Fault::Disk | Fault::Metadata | Fault::Pause) {
            self.applied[id] = self.world.next_offset() - 1;
        }
        if fault != Fault::Pause && self.world.now_ms % 2_000 == (id as u64 - 1) * STEP_MS {
            let request = BrokerHeartbeatRequest::default()
                .with_broker_id((id as i32).into())
                .with_broker_epoch(self.world.epoch(id as i32))
                .with_current_metadata_offset(self.applied[id]);
            self.world
                .take(1, Request::BrokerHeartbeat(request))
                .unwrap();
        }
    }

    fn answer(&mut self, query: LogQuery) {
        let id = query.broker.0 as usize;
        if matches!(self.faults[id], Fault::Disk | Fault::Pause) {
            return;
        }
        let ends = query.partitions.iter().map(|it| match query.wanted {
            Wanted::Watermarks(_) => self.watermark(it.index.0 as usize),
            _ => self.logs[it.index.0 as usize].ends[id],
        });
        let ends = Ok(ends
            .map(|end| {
                Ok(LogEnd {
                    start: 0,
                    end,
                    details: (query.wanted == Wanted::Extents).then(Box::default),
                })
            })
            .collect());
        let answer = LogAnswer { query, ends };
        self.world.rule(|view, soft| {
            soft.protections.comparisons.on_answer(view, &answer);
            soft.protections.sick_brokers.on_answer(view, &answer);
        });
    }
}
