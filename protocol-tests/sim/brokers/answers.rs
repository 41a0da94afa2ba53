//! What a broker answers to the controller's query for the ends of its logs.

use kraftd::types::log_end::{LogAnswer, LogEnd, LogQuery, NoLogEnd, QueryFailure, Wanted};

use super::broker::Broker;
use super::replica::{Key, Message, Role};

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
        let results = query.partitions.iter().map(|it| {
            let key = (it.topic_id, it.index.0);
            match self.log_end(key, it.leader_epoch) {
                _ if is_denied => (Err(NoLogEnd::Denied), Vec::new()),
                Ok(_) if query.wanted != Wanted::Extents => {
                    (self.sample(key, query.wanted), Vec::new())
                }
                Ok(end) => (Ok(end), self.replicas[&key].log.clone()),
                error => (error, Vec::new()),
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

    pub(crate) fn log_end(&self, key: Key, leader_epoch: i32) -> Result<LogEnd, NoLogEnd> {
        let replica = self.replicas.get(&key).filter(|it| match &it.role {
            Role::Offline => false,
            Role::Follower { epoch, .. } => *epoch == leader_epoch,
            Role::Leader(leader) => leader.epoch == leader_epoch,
        });
        let log = &replica.ok_or(NoLogEnd::Unavailable)?.log;
        Ok(LogEnd {
            start: 0,
            end: log.len() as i64,
            last_epoch: log.last().map(|it| it.leader_epoch),
        })
    }
}
