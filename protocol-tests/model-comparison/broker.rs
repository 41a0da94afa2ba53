//! A model broker with one disk. It knows the newest metadata, and acts once in each heartbeat
//! interval. The simulation's brokers have delays; this one is cheap enough for millions of
//! scenarios.

use std::collections::VecDeque;

use kafka_protocol::messages::{
    self as km, BrokerHeartbeatRequest, alter_partition_request as altered,
    assign_replicas_to_dirs_request as assigned, broker_registration_request as registered,
};
use kraftd_core::controller::protections::CrashSignal;
use kraftd_core::controller::{Reply, Request};
use kraftd_core::image::{Image, Partition};
use kraftd_core::types::{Instant, NodeId, PortState, Uuid};

use crate::controller::Controller;
use crate::logs::{Messages, Replica, TOPIC, older};
use crate::scenario::Action;

/// After an error for the whole request, a Java broker repeats its assignments within 10 s.
const BACKOFF_TICKS: u32 = 5;

/// A slow start takes so many heartbeats.
const LOADING_TICKS: u32 = 8;
/// A cold broker answers after so many heartbeats.
const COLD_TICKS: u32 = 5;

/// How a broker treats the controller's queries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Quirk {
    #[default]
    None,
    Mute,
    OtherAddress,
    Throttling,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Process {
    /// It is not registered yet.
    #[default]
    Starting,
    /// It sends heartbeats, and wants to stay fenced.
    Loading,
    Running,
    Stopping,
    Down,
    Silent,
}

/// How a broker's process has ended without a shutdown.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Death {
    /// The broker epoch of that process.
    pub epoch: i64,
    pub time: Instant,
    pub is_of_host: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Broker {
    pub id: i32,
    pub process: Process,
    pub epoch: i64,
    /// For each partition.
    pub replicas: [Replica; 3],
    /// The operator waits for the end of a clean stop before the next action.
    pub planned: VecDeque<Action>,
    /// The controller has refused so many single assignments; a Java broker logs each.
    pub logged_lines: usize,
    /// The partitions whose directory the controller has yet to accept.
    pub unassigned: Vec<i32>,
    /// The controller has failed over since the last report of them.
    pub is_report_forgotten: bool,
    /// It applies no metadata after this offset.
    pub frozen_at: Option<i64>,
    /// What its retention has deleted.
    pub expired: [Messages; 3],
    pub quirk: Quirk,
    /// The last death of a process that was serving.
    pub death: Option<Death>,
    /// Until the next start, its host responds to no connection attempt.
    is_host_dead: bool,
    /// The heartbeats until it has loaded its logs.
    loading: u32,
    /// The heartbeats until it answers a query.
    pub cold: u32,
    backoff: u32,
    has_stopped_cleanly: bool,
    lives: u64,
    disks: u64,
}

impl Broker {
    pub(crate) fn new(id: i32) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }

    pub(crate) const fn directory(&self) -> Uuid {
        Uuid::from_u64_pair(self.id as u64, self.disks)
    }

    pub(crate) const fn serves(&self) -> bool {
        matches!(self.process, Process::Running | Process::Stopping)
    }

    pub(crate) const fn port(&self) -> PortState {
        match self.process {
            _ if self.is_host_dead => PortState::Unknown,
            Process::Starting | Process::Loading | Process::Down => PortState::Refuses,
            _ => PortState::Accepts,
        }
    }

    pub(crate) fn has_open_port(&self) -> bool {
        self.port() == PortState::Accepts
    }

    pub(crate) fn follow_plan(&mut self, controller: &mut Controller<'_>) {
        while self.process != Process::Stopping
            && let Some(action) = self.planned.pop_front()
        {
            if matches!(action, Action::Crash | Action::LosePower) && self.serves() {
                self.die(action, controller);
            }
            self.is_host_dead = action == Action::LosePower;
            self.process = match action {
                Action::Stop if self.serves() => Process::Stopping,
                Action::Stop | Action::Crash | Action::LosePower => Process::Down,
                Action::Silence => Process::Silent,
                _ if self.process == Process::Down => self.start(action, &controller.image),
                _ => self.process,
            };
            if self.process == Process::Stopping {
                self.heartbeat(controller);
            }
        }
    }

    fn die(&mut self, how: Action, controller: &mut Controller<'_>) {
        let is_of_host = how == Action::LosePower;
        self.death = Some(Death {
            epoch: self.epoch,
            time: controller.now.instant,
            is_of_host,
        });

        if is_of_host {
            // After this heartbeat, the controller has missed none by the next step of the
            // scenario.
            self.heartbeat(controller);
        } else {
            controller.observe(CrashSignal::Disconnected(NodeId(self.id)));
        }
    }

    fn start(&mut self, how: Action, image: &Image) -> Process {
        self.lives += 1;
        for replica in &mut self.replicas {
            if !self.has_stopped_cleanly {
                replica.committed &= replica.checkpoint;
            }
            match how {
                Action::StartWithoutTail => replica.log &= replica.flushed,
                Action::StartOnEmptyDisk => *replica = Replica::default(),
                Action::StartAfterRetention => replica.deleted = replica.log,
                Action::StartTrimmed => replica.deleted |= older(replica.log),
                Action::StartWithHole => replica.missing = replica.log & !replica.flushed,
                Action::StartWithoutEpochs => replica.unseen = replica.log,
                _ => {}
            }
            replica.flushed = replica.log;
        }
        (self.loading, self.cold) = (0, 0);
        match how {
            Action::StartOnEmptyDisk => {
                (self.disks, self.has_stopped_cleanly) = (self.disks + 1, false)
            }
            Action::StartOnCopiedDisk => self.disks += 1,
            Action::StartAfterRetention => self.expired = self.replicas.map(|replica| replica.log),
            Action::StartMute => self.quirk = Quirk::Mute,
            Action::StartAtOtherAddress => self.quirk = Quirk::OtherAddress,
            Action::StartThrottling => self.quirk = Quirk::Throttling,
            Action::StartCold => self.cold = COLD_TICKS,
            Action::StartSlowly => self.loading = LOADING_TICKS,
            _ => {}
        }
        let is_other = |directory| directory != self.directory();
        let moved = image
            .partitions()
            .filter(|it| it.state.directory_of(self.id).is_some_and(is_other));
        (self.unassigned, self.backoff) = (moved.map(|it| it.index.0).collect(), 0);
        Process::Starting
    }

    /// As in Java, a process reports its directories before its unfencing, and with the old epoch
    /// while its registration is refused.
    pub(crate) fn tick(&mut self, controller: &mut Controller<'_>) {
        if self.process == Process::Starting {
            self.register(controller);
        }
        if !matches!(self.process, Process::Down | Process::Silent) {
            self.assign(controller);
        }
        if self.process == Process::Loading {
            self.loading = self.loading.saturating_sub(1);
            if self.loading == 0 {
                self.process = Process::Running;
            }
        }
        if self.serves() || self.process == Process::Loading {
            self.cold = self.cold.saturating_sub(1);
            self.heartbeat(controller);
        }
    }

    fn register(&mut self, controller: &mut Controller<'_>) {
        let features = controller.image.features().iter().map(|(name, level)| {
            registered::Feature::default()
                .with_name(name.to_owned().into())
                .with_max_supported_version(level)
        });
        let listener = registered::Listener::default()
            .with_name("PLAINTEXT".into())
            .with_host("broker".into())
            .with_port(9_092);
        let request = km::BrokerRegistrationRequest::default()
            .with_broker_id(self.id.into())
            .with_incarnation_id(Uuid::from_u64_pair(self.id as u64, self.lives))
            .with_listeners(vec![listener])
            .with_features(features.collect())
            .with_log_dirs(vec![self.directory()])
            .with_previous_broker_epoch(if self.has_stopped_cleanly {
                self.epoch
            } else {
                -1
            });
        let Ok(Reply::BrokerRegistration(reply)) =
            controller.call(4, Request::BrokerRegistration(request))
        else {
            return;
        };
        (self.process, self.epoch) = (Process::Loading, reply.broker_epoch);
        self.has_stopped_cleanly = false;
        controller.run_due();
    }

    fn assign(&mut self, controller: &mut Controller<'_>) {
        self.backoff = self.backoff.saturating_sub(1);
        if self.unassigned.is_empty() || self.backoff > 0 {
            return;
        }
        let partition =
            |index: &i32| assigned::PartitionData::default().with_partition_index(*index);
        let topic = assigned::TopicData::default()
            .with_topic_id(TOPIC)
            .with_partitions(self.unassigned.iter().map(partition).collect());
        let directory = assigned::DirectoryData::default().with_id(self.directory());
        let request = km::AssignReplicasToDirsRequest::default()
            .with_broker_id(self.id.into())
            .with_broker_epoch(self.epoch)
            .with_directories(vec![directory.with_topics(vec![topic])]);
        self.is_report_forgotten = false;
        let end = controller.end;
        let Ok(Reply::AssignReplicasToDirs(reply)) =
            controller.call(0, Request::AssignReplicasToDirs(request))
        else {
            self.backoff = BACKOFF_TICKS;
            return;
        };
        let results = reply.directories[0].topics[0].partitions.iter();
        let refused = Vec::from_iter(
            results
                .filter(|it| it.error_code != 0)
                .map(|it| it.partition_index),
        );
        // Without any progress, the broker repeats the same lines ten times a second.
        if refused == self.unassigned && controller.end == end {
            self.logged_lines += refused.len();
        }
        self.unassigned = refused;
    }

    pub(crate) fn request_isr(
        &self,
        controller: &mut Controller<'_>,
        (index, partition): (i32, Partition<'_>),
        isr: Vec<i32>,
    ) {
        let change = altered::PartitionData::default()
            .with_partition_index(index)
            .with_leader_epoch(partition.leader_epoch())
            .with_partition_epoch(partition.partition_epoch())
            .with_new_isr(isr.into_iter().map(Into::into).collect());
        let topic = altered::TopicData::default().with_topic_id(TOPIC);
        let request = km::AlterPartitionRequest::default()
            .with_broker_id(partition.leader().into())
            .with_broker_epoch(self.epoch)
            .with_topics(vec![topic.with_partitions(vec![change])]);
        let reply = controller.call(2, Request::AlterPartition(request));
        reply.expect("a registered broker");
    }

    fn heartbeat(&mut self, controller: &mut Controller<'_>) {
        let request = Request::BrokerHeartbeat(
            BrokerHeartbeatRequest::default()
                .with_broker_id(self.id.into())
                .with_broker_epoch(self.epoch)
                .with_current_metadata_offset(self.frozen_at.unwrap_or(controller.end - 1))
                .with_want_fence(self.process == Process::Loading)
                .with_want_shut_down(self.process == Process::Stopping),
        );
        match controller.call(2, request) {
            Ok(Reply::BrokerHeartbeat(reply)) if reply.should_shut_down => {
                (self.process, self.has_stopped_cleanly) = (Process::Down, true);
                self.replicas
                    .iter_mut()
                    .for_each(|replica| replica.flushed = replica.log);
            }
            reply => drop(reply.expect("a registered broker")),
        }
    }
}
