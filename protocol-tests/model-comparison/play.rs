//! Plays one scenario under one controller: replication, writes, and what the users got.

use kraftd_core::controller::Settings;
use kraftd_core::image::{FoundPartition, Image, Partition, configs};
use kraftd_core::records::{
    ConfigRecord, FeatureLevelRecord, PartitionRecord, Record, TopicRecord,
};
use kraftd_core::types::features::{ELR_VERSION, METADATA_VERSION};
use kraftd_core::types::{NodeId, PartitionId, Uuid};

use crate::answers;
use crate::broker::{Broker, Process};
use crate::controller::Controller;
use crate::fencings::{Fencings, MINUTE_TICKS};
use crate::logs::{History, Messages, Replica, TOPIC, older};
use crate::overtakings::overtakes_dead_host;
use crate::scenario::{Action, Step, Variant};

/// So many heartbeat intervals are longer than a session.
const SESSION_TICKS: usize = 6;
/// For half a session, a dead leader cannot be distinguished from one that fills a new disk.
const UNNOTICED_TICKS: usize = 2;
/// A comparison of 5 s spans at most so many heartbeat intervals.
pub(crate) const COMPARE_TICKS: usize = 3;
/// The first message is flushed everywhere, the second nowhere.
const FIRST_MESSAGES: (Messages, Messages) = (0b01, 0b11);

/// What has become of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Fate {
    pub acknowledged: Messages,
    /// Those that only a leader has acknowledged, as with `acks=1`.
    pub appended: Messages,
    /// Retention may delete these, and DeleteRecords has deleted those.
    pub expired: Messages,
    pub purged: Messages,
    /// Those of the leader; without a leader, those on any disk.
    pub kept: Messages,
    /// Messages that some leader has lacked after their write.
    pub dropped: Messages,
    pub has_leader: bool,
    /// The heartbeat intervals without a leader that runs.
    pub outage: usize,
    /// The messages of the replicas that were held, if there were such replicas.
    pub on_hold: Option<Messages>,
    /// The messages whose last copy a step has destroyed while a hold kept it from being copied.
    pub destroyed_during_hold: Messages,
    /// A replica was held, although no other one had kept its disk or the topic allows unclean
    /// elections. A new controller may wait for the next report.
    pub is_held_in_vain: bool,
    /// The heartbeat intervals in which a comparison may have waited.
    pub compared: usize,
    /// Those of them in which only a host that is down can have been awaited.
    pub awaited_host: usize,
    /// A node has failed while an election waited, or before the replicas had made up for that.
    pub is_interrupted: bool,
    /// The leader of the last rescue, and whether such a leader has failed afterwards.
    pub rescuer: Option<i32>,
    pub has_rescuer_failed: bool,
    /// The same for the rescues of all partitions.
    pub has_any_rescuer_failed: bool,
    /// The holes of the leader of a rescue. One that a check could find makes the rescue unproven.
    pub in_holes: Messages,
    /// What the retention of the last leader had deleted when that broker led again.
    pub trimmed_by_last_leader: Messages,
    /// Elections of another replica than Kafka's choice without a proof.
    pub unproven: usize,
    /// The messages that an election has erased, and that Kafka's would have kept in its place.
    pub erased_by_election: Messages,
    /// Each term of a leader that has run, the last one in the lowest digit.
    pub leaders: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Outcome {
    pub partitions: [Fate; 3],
    pub running_brokers: usize,
    pub logged_lines: usize,
    /// An early fencing has overtaken the fencing of a host that had died before.
    pub has_overtaken_host: bool,
}

/// The cluster before the first step.
pub(crate) struct Stage {
    pub variant: Variant,
    image: Image,
    end: i64,
    brokers: [Broker; 3],
}

impl Stage {
    pub(crate) fn new(variant: Variant, settings: &Settings) -> Self {
        let mut controller = Controller::new(settings, Image::empty(), 0);
        for (name, feature_level) in [
            (METADATA_VERSION, 33),
            (ELR_VERSION, variant.has_elr.into()),
        ] {
            let name = name.into();
            controller.append(&Record::FeatureLevel(FeatureLevelRecord {
                name,
                feature_level,
                ..Default::default()
            }));
        }
        let mut brokers = [1, 2, 3].map(Broker::new);
        brokers.iter_mut().for_each(|it| it.tick(&mut controller));
        controller.append(&Record::Topic(TopicRecord {
            name: "t".into(),
            topic_id: TOPIC,
            ..Default::default()
        }));
        for (key, value) in [
            ("min.insync.replicas", variant.min_isr.to_string()),
            (
                "unclean.leader.election.enable",
                variant.allows_unclean.to_string(),
            ),
        ] {
            controller.append(&Record::Config(ConfigRecord {
                resource_type: configs::TOPIC,
                resource_name: "t".into(),
                name: key.into(),
                value: Some(value),
                ..Default::default()
            }));
        }
        for index in 0..variant.replicas {
            let replicas =
                Vec::from_iter((0..variant.replicas).map(|at| (index + at) % variant.replicas + 1));
            let known = replicas.iter().filter(|_| variant.has_directory_ids);
            controller.append(&Record::Partition(PartitionRecord {
                topic_id: TOPIC,
                partition_id: index,
                directories: known
                    .map(|id| brokers[*id as usize - 1].directory())
                    .collect(),
                leader: replicas[0],
                isr: replicas.clone(),
                replicas,
                leader_epoch: 0,
                partition_epoch: 0,
                ..Default::default()
            }));
            let (flushed, log) = FIRST_MESSAGES;
            brokers[index as usize].replicas = [Replica {
                log,
                flushed,
                committed: flushed,
                ..Replica::default()
            }; 3];
        }
        Self {
            variant,
            image: controller.image,
            end: controller.end,
            brokers,
        }
    }

    pub(crate) fn cluster<'a>(&self, settings: &'a Settings) -> (Controller<'a>, [Broker; 3]) {
        (
            Controller::new(settings, self.image.clone(), self.end),
            self.brokers.clone(),
        )
    }

    /// A producer writes one message to each partition after each step. In the end, each broker
    /// that is down starts.
    pub(crate) fn play(&self, settings: &Settings, steps: &[Step]) -> Outcome {
        self.play_sooner(settings, steps, 0)
    }

    /// The same, but the sessions of dead brokers end at the steps that have a bit in `noticed`.
    pub(crate) fn play_sooner(&self, settings: &Settings, steps: &[Step], noticed: u32) -> Outcome {
        let (controller, brokers) = self.cluster(settings);
        let mut play = Play {
            variant: self.variant,
            controller,
            brokers,
            fates: Default::default(),
            disks: Default::default(),
            unled: [0; 3],
            is_held: [false; 3],
            last_leaders: [None; 3],
            histories: Default::default(),
            delayed: [false; 3],
            queried: [None; 3],
            fencings: Fencings::default(),
            has_overtaken_host: false,
            ticks: 0,
        };
        play.tick();
        play.write(FIRST_MESSAGES.1, 0);
        for (at, step) in steps.iter().enumerate() {
            if step.action.ends_broker() || step.action == Action::Failover {
                play.note_failure(step.broker);
            }
            match step.action {
                Action::Failover => play.fail_over(),
                Action::Purge | Action::Compact => play.clean(step.action),
                Action::ChangeMinIsr => play.change_min_isr(),
                Action::DisableElr => play.controller.disable_elr(),
                action => play.brokers[step.broker as usize - 1]
                    .planned
                    .push_back(action),
            }
            if noticed >> at & 1 == 1 {
                play.brokers
                    .iter_mut()
                    .for_each(|it| it.follow_plan(&mut play.controller));
                let dead = play.brokers.iter().filter(|it| !it.serves());
                play.controller.end_sessions(dead.map(|it| it.id));
            }
            let is_long = steps.get(at + 1).is_none_or(|it| it.is_late);
            (0..if is_long { SESSION_TICKS } else { 1 }).for_each(|_| play.tick());
            play.write(0b100 << (3 * at), 0b11000 << (3 * at));
        }
        for broker in &mut play.brokers {
            broker.planned.push_back(Action::Start);
        }
        for _ in 0..3 * SESSION_TICKS + MINUTE_TICKS {
            if play.tick_changes_nothing() {
                break;
            }
        }
        Outcome {
            partitions: play.fates,
            running_brokers: play.brokers.iter().filter(|it| it.serves()).count(),
            logged_lines: play.brokers.iter().map(|it| it.logged_lines).sum(),
            has_overtaken_host: play.has_overtaken_host,
        }
    }
}

struct Play<'a> {
    variant: Variant,
    controller: Controller<'a>,
    brokers: [Broker; 3],
    fates: [Fate; 3],
    /// For each partition, the registered disks when it last had a leader.
    disks: [[Uuid; 3]; 3],
    /// For each partition, the heartbeat intervals since a leader ran.
    unled: [usize; 3],
    /// For each partition, whether a replica was held in the last heartbeat interval.
    is_held: [bool; 3],
    /// Whom the metadata of an offline partition names. That broker may have crashed before its
    /// election.
    last_leaders: [Option<i32>; 3],
    histories: [History; 3],
    /// A comparison has left the partition without a leader, and its replicas are not in sync yet.
    delayed: [bool; 3],
    /// The interval of the last query about each partition, until a leader has filled the others.
    queried: [Option<usize>; 3],
    fencings: Fencings,
    has_overtaken_host: bool,
    ticks: usize,
}

impl Play<'_> {
    fn broker(&self, id: i32) -> &Broker {
        &self.brokers[id as usize - 1]
    }

    fn leader(&self, partition: Partition<'_>) -> Option<&Broker> {
        self.brokers
            .iter()
            .find(|it| it.id == partition.leader() && it.serves())
    }

    fn fail_over(&mut self) {
        let serving = self.brokers.iter().filter(|broker| broker.serves());
        let seen = Vec::from_iter(serving.map(|broker| NodeId(broker.id)));
        self.controller.fail_over(&seen);
        self.fencings.fail_over(self.ticks);
        for broker in &mut self.brokers {
            broker.is_report_forgotten = true;
        }
    }

    fn change_min_isr(&mut self) {
        self.variant.min_isr = 3 - self.variant.min_isr;
        self.controller.set_min_isr(self.variant.min_isr);
    }

    /// One heartbeat interval: the operator acts at its start, the brokers in its middle.
    fn tick(&mut self) {
        for act in [Broker::follow_plan, Broker::tick] {
            self.brokers
                .iter_mut()
                .for_each(|it| act(it, &mut self.controller));
            for (at, history) in self.histories.iter_mut().enumerate() {
                history.expired = self
                    .brokers
                    .iter()
                    .fold(0, |all, one| all | one.expired[at]);
            }
            let half_ms = self.controller.settings.heartbeat_interval_ms / 2;
            let (brokers, image) = (&self.brokers, self.controller.image.clone());
            let port = |id| brokers[id as usize - 1].port();
            self.controller.wait(half_ms, port, |query| {
                for it in &query.partitions {
                    let old = image.partition(TOPIC, it.index).expect("it exists").state;
                    if old.leader() < 0 || old.leader_epoch() != it.leader_epoch {
                        self.queried[it.index.0 as usize] = Some(self.ticks);
                    }
                }
                answers::answer(brokers, &self.histories, query)
            });
            self.judge_elections();
            for fencing in self.controller.early_fencings.drain(..) {
                self.has_overtaken_host |= overtakes_dead_host(&fencing, &self.brokers);
            }
            self.fencings.follow(&self.controller.image, self.ticks);
        }
        self.ticks += 1;
        let image = self.controller.image.clone();
        for FoundPartition {
            index,
            state: partition,
            ..
        } in image.partitions()
        {
            self.replicate(index.0, partition);
            self.note(index.0, partition);
        }
    }

    fn note_failure(&mut self, broker: i32) {
        let is_rescuer = self.fates.iter().any(|fate| fate.rescuer == Some(broker));
        for (fate, is_delayed) in self.fates.iter_mut().zip(self.delayed) {
            fate.is_interrupted |= is_delayed;
            fate.has_rescuer_failed |= fate.rescuer == Some(broker);
            fate.has_any_rescuer_failed |= is_rescuer;
        }
    }

    fn judge_elections(&mut self) {
        for election in std::mem::take(&mut self.controller.elections.new) {
            let at = election.index;
            let replica = |id: i32| self.brokers[id as usize - 1].replicas[at];
            let log = |id| replica(id).truth(&self.histories[at]);
            let fate = &mut self.fates[at];
            fate.unproven += usize::from(!election.is_lawful(self.variant.allows_unclean, log));
            fate.erased_by_election |= election.erased(self.variant.replicas, log) & !fate.purged;
            if election.rescue.is_some() {
                fate.rescuer = Some(election.leader);
                fate.in_holes |= replica(election.leader).missing;
            }
        }
    }

    /// Each running leader deletes or compacts its committed messages.
    fn clean(&mut self, action: Action) {
        for FoundPartition {
            index,
            state: partition,
            ..
        } in self.controller.image.partitions()
        {
            let Some(leader) = self.leader(partition).map(|leader| leader.id as usize - 1) else {
                continue;
            };
            let at = index.0 as usize;
            let replica = &mut self.brokers[leader].replicas[at];
            let committed = replica.log & replica.committed;
            if action == Action::Purge {
                replica.deleted |= committed;
                self.fates[at].purged |= committed;
            } else {
                self.histories[at].cleaned |= older(committed);
            }
        }
    }

    /// Whether a comparison can still wait.
    fn is_comparing(&self, at: usize) -> bool {
        self.awaits_running_broker(at) || self.awaits_late_host(at)
    }

    fn awaits_late_host(&self, at: usize) -> bool {
        let found = self
            .controller
            .image
            .partition(TOPIC, PartitionId(at as i32));
        self.queried[at].is_some()
            && !self.variant.allows_unclean
            && found.is_some_and(|found| self.fencings.has_late_host(found.state, self.ticks))
    }

    fn awaits_running_broker(&self, at: usize) -> bool {
        let loads = self
            .brokers
            .iter()
            .any(|broker| broker.process == Process::Loading);
        self.queried[at].is_some_and(|tick| loads || self.ticks <= tick + COMPARE_TICKS)
    }

    fn tick_changes_nothing(&mut self) -> bool {
        let end = self.controller.end;
        self.tick();
        let rests = |it: &Broker| matches!(it.process, Process::Running | Process::Silent);
        end == self.controller.end
            && self.brokers.iter().all(rests)
            && !(0..3).any(|at| self.is_comparing(at))
    }

    /// The followers take the leader's log, and the leader adds them to the ISR.
    fn replicate(&mut self, index: i32, partition: Partition<'_>) {
        let Some(leader) = self.leader(partition) else {
            return;
        };
        let (at, source) = (index as usize, leader.replicas[index as usize]);
        let mut isr = partition.isr().to_vec();
        for id in partition.replicas() {
            let follower = &mut self.brokers[*id as usize - 1];
            if follower.process == Process::Running && !partition.recovering() {
                follower.replicas[at].follow(&source, &self.histories[at]);
                isr.extend((!partition.isr().contains(id)).then_some(id));
            }
        }
        if isr == partition.isr() && !partition.recovering() {
            return;
        }
        let leader = &self.brokers[partition.leader() as usize - 1];
        leader.request_isr(&mut self.controller, (index, partition), isr);
    }

    fn note(&mut self, index: i32, partition: Partition<'_>) {
        let (at, image) = (index as usize, &self.controller.image);
        let disks =
            [1, 2, 3].map(|id| image.broker(NodeId(id)).expect("registered").directories[0]);
        let (mut fate, leader) = (self.fates[at], self.leader(partition));
        let replicas = || partition.replicas().iter().map(|id| self.broker(*id));
        fate.has_leader = leader.is_some();
        fate.outage += usize::from(leader.is_none());
        let waits = partition.leader() < 0 && self.is_comparing(at);
        fate.compared += usize::from(waits);
        fate.awaited_host += usize::from(waits && !self.awaits_running_broker(at));
        // A host that hangs or is dead fails in the eyes of the controller only when its session
        // ends.
        let is_unnoticed = |broker: &Broker| {
            let registered = image.broker(NodeId(broker.id));
            let has_lost_power = broker
                .death
                .is_some_and(|death| death.is_of_host && death.epoch == broker.epoch);
            (broker.process == Process::Silent || has_lost_power)
                && registered.is_some_and(|known| !known.fenced)
        };
        fate.is_interrupted |= waits && replicas().any(is_unnoticed);
        fate.expired = self.histories[at].expired;
        if let Some(new) = leader
            .map(|it| it.id as u64)
            .filter(|id| *id != fate.leaders % 10 || self.unled[at] > 0)
        {
            if new == fate.leaders % 10 || self.last_leaders[at] == Some(new as i32) {
                fate.trimmed_by_last_leader |= self.brokers[new as usize - 1].replicas[at].deleted;
            }
            fate.leaders = 10 * fate.leaders + new;
        }
        fate.kept = leader.map_or_else(
            || replicas().fold(0, |all, it| all | it.replicas[at].kept()),
            |it| it.replicas[at].kept(),
        );
        // Without a leader, nobody truncates, so only a step can remove a message from the disks.
        if self.is_held[at] && partition.leader() < 0 {
            fate.destroyed_during_hold |= self.fates[at].kept & !fate.kept;
        }
        fate.dropped |= leader.map_or(0, |it| {
            (fate.acknowledged | fate.appended) & !it.replicas[at].log
        });
        let unled = if fate.has_leader {
            0
        } else {
            self.unled[at] + 1
        };
        let mut is_held = false;
        if partition.leader() >= 0 && unled <= UNNOTICED_TICKS {
            self.disks[at] = disks;
        } else if partition.leader() < 0 {
            let has_kept =
                |it: &Broker| self.disks[at][it.id as usize - 1] == disks[it.id as usize - 1];
            let has_reason = !self.variant.allows_unclean && replicas().any(has_kept);
            let candidates = [partition.isr(), partition.elr(), partition.last_known_elr()];
            for it in replicas().filter(|it| it.serves() && it.unassigned.contains(&index)) {
                let is_candidate = candidates.iter().any(|ids| ids.contains(&it.id));
                if is_candidate && partition.directory_of(it.id) != Some(it.directory()) {
                    is_held = true;
                    fate.is_held_in_vain |= !has_reason && !it.is_report_forgotten;
                    fate.on_hold = Some(fate.on_hold.unwrap_or(0) | it.replicas[at].log);
                }
            }
        }
        (self.fates[at], self.unled[at]) = (fate, unled);
        self.is_held[at] = is_held;
        let named = partition
            .isr()
            .first()
            .or_else(|| partition.last_known_elr().first());
        self.last_leaders[at] = named.copied().filter(|_| partition.leader() < 0);
        self.queried[at].take_if(|_| fate.has_leader);
        self.delayed[at] = waits || (self.delayed[at] && fate.has_leader && partition.recovering());
    }

    /// Writes `messages` with `acks=all`. If that fails, the leader alone gets a longer `tail`.
    fn write(&mut self, messages: Messages, tail: Messages) {
        for FoundPartition {
            index,
            state: partition,
            ..
        } in self.controller.image.partitions()
        {
            let (at, isr) = (index.0 as usize, partition.isr());
            let have_it =
                isr.len() >= self.variant.min_isr && isr.iter().all(|id| self.broker(*id).serves());
            let Some(leader) = self.leader(partition).map(|it| it.id as usize - 1) else {
                continue;
            };
            let epochs = &mut self.histories[at].epochs;
            epochs[messages.trailing_zeros() as usize..].fill(partition.leader_epoch());
            if !have_it {
                self.brokers[leader].replicas[at].log |= tail;
                self.fates[at].appended |= tail;
                continue;
            }
            for id in isr {
                let replica = &mut self.brokers[*id as usize - 1].replicas[at];
                replica.log |= messages;
                // The checkpoint lags by one write.
                (replica.checkpoint, replica.committed) = (replica.committed, replica.log);
            }
            self.fates[at].acknowledged |= messages;
        }
    }
}
