//! What a broker answers to the controller's query for the ends of its logs.

use kraftd_core::types::NodeId;
use kraftd_core::types::log_end::{
    FoundBatch, LogAnswer, LogEnd, LogQuery, LogSize, NoLogEnd, QueriedPartition, QueryFailure,
    Responder, Wanted,
};
use kraftd_harness::true_log::TrueLog;

use super::broker::Broker;
use super::replica::{Key, Replica, Role};

#[derive(Clone, Debug)]
pub(crate) struct Answered {
    pub answer: LogAnswer,
    /// For the invariants: the messages of each partition at that moment.
    pub logs: Vec<TrueLog>,
}

/// What keeps the checks for a hole from running, although the broker answers all else.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CheckFault {
    SizesDenied,
    BatchesFail,
    BatchesNeverArrive,
}

impl Answered {
    pub(crate) fn spoil_checks(&mut self, fault: CheckFault) {
        let logs = self.answer.ends.iter_mut().flatten().flatten();
        for details in logs.filter_map(|log| log.details.as_deref_mut()) {
            match fault {
                CheckFault::SizesDenied => details.size = details.size.and(Some(LogSize::Denied)),
                CheckFault::BatchesFail => {
                    for (_, found) in &mut details.batches {
                        *found = FoundBatch::Failed;
                    }
                }
                CheckFault::BatchesNeverArrive => details.batches.clear(),
            }
        }
    }

    pub(crate) fn failure(query: LogQuery, why: QueryFailure) -> Self {
        let answer = LogAnswer {
            query,
            ends: Err(why),
        };
        Self {
            answer,
            logs: Vec::new(),
        }
    }
}

impl Broker {
    /// The request names no broker epoch, so a later process answers too. A quota lets so many
    /// partitions have questions.
    pub(crate) fn answer(&self, query: LogQuery, is_denied: bool, quota: usize) -> Answered {
        if let Err(why) = Responder::Broker(NodeId(self.id)).check(query.broker) {
            return Answered::failure(query, why);
        }
        let detailed = query
            .partitions
            .iter()
            .filter(|one| one.questions.is_some());
        let is_throttled = detailed.count() > quota;
        let results = query.partitions.iter().map(|partition| {
            let key = (partition.topic_id, partition.index.0);
            match self.replica_for(partition) {
                _ if is_denied => (Err(NoLogEnd::Denied), TrueLog::default()),
                Err(why) => (Err(why), TrueLog::default()),
                Ok(_) if query.wanted != Wanted::Extents => {
                    (self.sample(key, query.wanted), TrueLog::default())
                }
                Ok(_) if is_throttled && partition.questions.is_some() => {
                    (Err(NoLogEnd::Throttled), TrueLog::default())
                }
                Ok(replica) => {
                    let truth = replica.truth();
                    (truth.answer(partition.questions.as_deref()), truth)
                }
            }
        });
        let (ends, logs) = results.unzip();
        Answered {
            answer: LogAnswer {
                query,
                ends: Ok(ends),
            },
            logs,
        }
    }

    /// A new leader reports no high watermark below the start of its epoch.
    fn sample(&self, key: Key, wanted: Wanted) -> Result<LogEnd, NoLogEnd> {
        let replica = &self.replicas[&key];
        let end = match (wanted, &replica.role) {
            (Wanted::Ends(_), _) => replica.log.len(),
            (_, Role::Leader(it)) if replica.high_watermark >= it.start => replica.high_watermark,
            _ => return Err(NoLogEnd::Unavailable),
        };
        Ok(LogEnd {
            end: end as i64,
            ..LogEnd::default()
        })
    }

    pub(crate) fn has_open_ports(&self) -> bool {
        self.session.as_ref().is_some_and(|it| it.has_open_ports)
    }

    pub(crate) fn replica_for(&self, partition: &QueriedPartition) -> Result<&Replica, NoLogEnd> {
        let replica = self.replicas.get(&(partition.topic_id, partition.index.0));
        let replica = replica.filter(|replica| match &replica.role {
            Role::Offline => false,
            _ if partition.current_leader_epoch() < 0 => true,
            Role::Follower { epoch, .. } => *epoch == partition.leader_epoch,
            Role::Leader(leader) => leader.epoch == partition.leader_epoch,
        });
        replica.ok_or(NoLogEnd::Unavailable)
    }
}
