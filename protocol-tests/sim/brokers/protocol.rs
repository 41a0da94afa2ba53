//! The requests of a broker to the controller, and what it does with the replies.

use kafka_protocol::messages::{
    self as km, BrokerHeartbeatRequest, alter_partition_request as altered,
    assign_replicas_to_dirs_request as assigned, broker_registration_request as registered,
};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::controller::{Reply, Request, Settings};
use kraftd_core::types::{ApiError, ErrorCode};

use super::broker::{Broker, Channel, Stage};
use super::replica::{Role, incarnation};

/// A broker uses only so many ids of a block, so that it needs new blocks often. That ends when
/// an operator takes over.
const PRODUCER_IDS: i64 = 20;

/// What a reply means beyond the broker's own state.
#[derive(PartialEq, Eq)]
pub(crate) enum Outcome {
    Nothing,
    CaughtUp,
    MayStop,
    Event(&'static str),
}

impl Broker {
    /// The request that is due on this channel, with its version.
    pub(crate) fn request(&mut self, on: Channel, settings: &Settings) -> Option<(i16, Request)> {
        let (session, troubles) = (self.session.as_ref()?, &self.troubles);
        match on {
            Channel::Lifecycle if session.epoch < 0 || session.registers_again => {
                Some((4, self.registration(settings)))
            }
            Channel::Lifecycle if troubles.recovers_silently && troubles.recovers_until > 0 => None,
            Channel::Lifecycle => Some((2, self.heartbeat()?)),
            _ if session.stage == Stage::Starting => None,
            Channel::Partitions => Some((3, self.alter_partition()?)),
            Channel::Directories => Some((0, self.assign_directory()?)),
            Channel::ProducerIds if session.producer_ids.is_empty() => {
                let request = km::AllocateProducerIdsRequest::default()
                    .with_broker_id(km::BrokerId(self.id))
                    .with_broker_epoch(session.epoch);
                Some((0, Request::AllocateProducerIds(request)))
            }
            Channel::ProducerIds | Channel::Metadata => None,
        }
    }

    pub(crate) fn registration(&self, settings: &Settings) -> Request {
        let features = settings.supported_features.iter().map(|(name, range)| {
            registered::Feature::default()
                .with_name(StrBytes::from_string(name.clone()))
                .with_min_supported_version(range.0)
                .with_max_supported_version(range.1)
        });
        let listener = registered::Listener::default()
            .with_name(StrBytes::from_static_str("PLAINTEXT"))
            .with_host(StrBytes::from_string(format!("broker{}", self.id)))
            .with_port(9_092);
        let request = km::BrokerRegistrationRequest::default()
            .with_broker_id(km::BrokerId(self.id))
            .with_cluster_id(StrBytes::from_string(settings.cluster_id.clone()))
            .with_incarnation_id(incarnation(self.id, self.life))
            .with_listeners(vec![listener])
            .with_features(features.collect())
            .with_log_dirs(self.directories.clone())
            .with_previous_broker_epoch(self.clean_epoch);
        Request::BrokerRegistration(request)
    }

    fn heartbeat(&self) -> Option<Request> {
        let session = self.session.as_ref()?;
        Some(Request::BrokerHeartbeat(
            BrokerHeartbeatRequest::default()
                .with_broker_id(self.id.into())
                .with_broker_epoch(session.epoch)
                .with_current_metadata_offset(self.metadata.applied.prev().0)
                .with_want_fence(session.stage == Stage::Starting)
                .with_want_shut_down(session.stage == Stage::ShuttingDown)
                .with_offline_log_dirs(self.failed.into_iter().collect()),
        ))
    }

    fn alter_partition(&mut self) -> Option<Request> {
        let session = self.session.as_mut()?;
        session.proposed.clear();
        let mut topics = Vec::new();
        for (key, replica) in &self.replicas {
            let Role::Leader(leader) = &replica.role else {
                continue;
            };
            let Some(proposal) = leader.proposal.as_ref().filter(|it| !it.is_rejected) else {
                continue;
            };
            let members = proposal.isr.iter().map(|(id, epoch)| {
                altered::BrokerState::default()
                    .with_broker_id(km::BrokerId(*id))
                    .with_broker_epoch(if *id == self.id {
                        session.epoch
                    } else {
                        *epoch
                    })
            });
            let partition = altered::PartitionData::default()
                .with_partition_index(key.1)
                .with_leader_epoch(leader.epoch)
                .with_partition_epoch(leader.partition_epoch)
                .with_new_isr_with_epochs(members.collect());
            let topic = altered::TopicData::default().with_topic_id(key.0);
            topics.push(topic.with_partitions(vec![partition]));
            let epochs = (leader.epoch, leader.partition_epoch);
            session.proposed.insert(*key, epochs);
        }
        let request = km::AlterPartitionRequest::default()
            .with_broker_id(km::BrokerId(self.id))
            .with_broker_epoch(session.epoch)
            .with_topics(topics);
        (!request.topics.is_empty()).then_some(Request::AlterPartition(request))
    }

    fn assign_directory(&self) -> Option<Request> {
        let session = self.session.as_ref()?;
        let directories = session.unassigned.iter().map(|key| {
            let partition = assigned::PartitionData::default().with_partition_index(key.1);
            let topic = assigned::TopicData::default().with_topic_id(key.0);
            assigned::DirectoryData::default()
                .with_id(self.replicas[key].directory)
                .with_topics(vec![topic.with_partitions(vec![partition])])
        });
        let request = km::AssignReplicasToDirsRequest::default()
            .with_broker_id(km::BrokerId(self.id))
            .with_broker_epoch(session.epoch)
            .with_directories(directories.collect());
        (!request.directories.is_empty()).then_some(Request::AssignReplicasToDirs(request))
    }

    pub(crate) fn replied(&mut self, reply: Result<Reply, ApiError>, now: u64) -> Outcome {
        let Some(session) = &mut self.session else {
            return Outcome::Nothing;
        };
        match reply {
            Ok(Reply::BrokerRegistration(reply)) => {
                session.epoch = reply.broker_epoch;
                if std::mem::take(&mut session.registers_again) {
                    return Outcome::Event("broker registered again for its directories");
                }
            }
            Ok(Reply::BrokerHeartbeat(reply)) if reply.should_shut_down => return Outcome::MayStop,
            Ok(Reply::BrokerHeartbeat(reply)) => {
                if reply.is_caught_up
                    && session.stage == Stage::Starting
                    && self.troubles.recovers_until == 0
                {
                    session.stage = Stage::Running;
                    return Outcome::CaughtUp;
                }
            }
            Ok(Reply::AllocateProducerIds(reply)) => {
                let start = reply.producer_id_start.0;
                let count = if self.uses_whole_id_blocks {
                    reply.producer_id_len.into()
                } else {
                    PRODUCER_IDS
                };
                session.producer_ids = start..start + count;
            }
            Ok(Reply::AssignReplicasToDirs(_)) => session.unassigned.clear(),
            Ok(Reply::AlterPartition(reply)) => return self.altered(&reply, now),
            Ok(reply) => unreachable!("no broker requests {reply:?}"),
            Err(error) => match error.code {
                ErrorCode::NotController => self.metadata.leader = None,
                ErrorCode::StaleBrokerEpoch => session.is_stale = true,
                _ => {}
            },
        }
        Outcome::Nothing
    }

    fn altered(&mut self, reply: &km::AlterPartitionResponse, now: u64) -> Outcome {
        let mut outcome = Outcome::Nothing;
        for topic in &reply.topics {
            let state = &topic.partitions[0];
            let key = (topic.topic_id, state.partition_index);
            let sent = self.session.as_ref().and_then(|it| it.proposed.get(&key));
            let role = self.replicas.get_mut(&key).map(|it| &mut it.role);
            let Some(Role::Leader(leader)) = role else {
                continue;
            };
            if sent != Some(&(leader.epoch, leader.partition_epoch)) {
                continue;
            }
            match (ErrorCode::of(state.error_code), &mut leader.proposal) {
                (ErrorCode::None, _) if state.leader_epoch == leader.epoch => {
                    leader.isr = state.isr.iter().map(|id| id.0).collect();
                    leader.partition_epoch = state.partition_epoch;
                    (leader.proposal, leader.is_recovering) = (None, false);
                    outcome = Outcome::Event("ISR changed by its leader");
                }
                (ErrorCode::IneligibleReplica, _) => {
                    leader.proposal = None;
                    outcome = Outcome::Event("ineligible replica rejected");
                }
                (ErrorCode::OperationNotAttempted, _) => {
                    (leader.proposal, leader.refused_at) = (None, Some(now));
                }
                (ErrorCode::NotController, _) => self.metadata.leader = None,
                (_, Some(proposal)) => proposal.is_rejected = true,
                (_, None) => {}
            }
        }
        outcome
    }
}
