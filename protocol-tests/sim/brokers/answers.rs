//! What a broker answers to the controller's query for the ends of its logs.

use kraftd::types::log_end::{
    LogAnswer, LogEnd, LogQuery, NoLogEnd, QueriedPartition, QueryFailure,
};

use super::broker::Broker;
use super::replica::{Message, Role};

#[derive(Clone, Debug)]
pub(crate) struct Answered {
    pub answer: LogAnswer,
    /// For the laws: the messages of each partition at that moment.
    pub logs: Vec<Vec<Message>>,
}

impl Answered {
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
    /// The request names no broker epoch, so a later process answers too.
    pub(crate) fn answer(&self, query: LogQuery, is_denied: bool) -> Answered {
        let logs = Vec::from_iter(query.partitions.iter().map(|it| self.queried_log(it)));
        let ends = logs.iter().map(|log| match log {
            _ if is_denied => Err(NoLogEnd::Denied),
            None => Err(NoLogEnd::Unavailable),
            Some(log) => Ok(LogEnd {
                start: 0,
                end: log.len() as i64,
                last_epoch: log.last().map(|it| it.leader_epoch),
            }),
        });
        let ends = Ok(ends.collect());
        Answered {
            answer: LogAnswer { query, ends },
            logs: logs.into_iter().map(Option::unwrap_or_default).collect(),
        }
    }

    fn queried_log(&self, named: &QueriedPartition) -> Option<Vec<Message>> {
        let replica = self.replicas.get(&(named.topic_id, named.index.0))?;
        let epoch = match &replica.role {
            Role::Offline => return None,
            Role::Follower { epoch, .. } => *epoch,
            Role::Leader(leader) => leader.epoch,
        };
        (epoch == named.leader_epoch).then(|| replica.log.clone())
    }
}
