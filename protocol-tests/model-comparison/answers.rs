//! The answers of the model brokers to the controller's queries.

use kraftd_core::types::NodeId;
use kraftd_core::types::log_end::{LogEnds, LogQuery, NoLogEnd, QueryFailure, Responder};

use crate::broker::{Broker, Quirk};
use crate::logs::History;

/// `None` if the broker accepts the query and never answers.
pub(crate) fn answer(
    brokers: &[Broker; 3],
    histories: &[History; 3],
    query: &LogQuery,
) -> Option<LogEnds> {
    let at = query.broker.0 as usize - 1;
    let broker = &brokers[(at + usize::from(brokers[at].quirk == Quirk::OtherAddress)) % 3];
    if !broker.has_open_port() {
        return Some(Err(QueryFailure::Failed(String::new())));
    }
    let detailed = query
        .partitions
        .iter()
        .filter(|one| one.questions.is_some());
    let is_throttled = broker.quirk == Quirk::Throttling && detailed.count() > 1;
    let ends = query.partitions.iter().map(|partition| {
        let at = partition.index.0 as usize;
        match partition.questions.as_deref() {
            Some(_) if is_throttled => Err(NoLogEnd::Throttled),
            questions => broker.replicas[at].truth(&histories[at]).answer(questions),
        }
    });
    let identity = Responder::Broker(NodeId(broker.id)).check(query.broker);
    let answers = broker.serves() && broker.quirk != Quirk::Mute && broker.cold == 0;
    answers.then(|| identity.map(|()| ends.collect()))
}
