//! What `kraftd elect` must still ask the replicas of a partition.

use std::collections::BTreeMap;

use kraftd_core::controller::safeguards::queried_partition;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::damage::damage;
use kraftd_core::types::holes::has_hole;
use kraftd_core::types::log_end::{LogEnd, QueriedPartition, Question};

/// The first query to each replica.
pub fn first_query(found: FoundPartition<'_>) -> QueriedPartition {
    queried_partition(found, [Question::Details])
}

/// The next query to each broker whose answer does not yet relate its log to all others. A broker
/// without a `log` gets none.
pub fn next_queries<'a>(
    found: FoundPartition<'_>,
    log: impl Fn(i32) -> Option<&'a LogEnd>,
) -> Vec<(i32, QueriedPartition)> {
    let partition = found.state;
    let replicas = partition.replicas().iter();
    let logs = BTreeMap::from_iter(replicas.filter_map(|id| Some((*id, log(*id)?))));
    let mut questions = BTreeMap::<i32, Vec<Question>>::new();
    for (&rival, rival_log) in &logs {
        for (&choice, choice_log) in logs.iter().filter(|(id, _)| **id != rival) {
            let open = match damage(rival_log, choice_log) {
                Err(open) => open,
                // The offsets show no damage, but they hide holes.
                Ok(None) => has_hole(rival_log, choice_log).err().unwrap_or_default(),
                Ok(Some(_)) => continue,
            };
            for (id, question) in [(rival, open.rival), (choice, open.choice)] {
                if let Some(question) = question {
                    questions.entry(id).or_default().push(question);
                }
            }
        }
    }
    let queries = questions.into_iter();
    Vec::from_iter(queries.map(|(id, new)| {
        (
            id,
            queried_partition(found, logs[&id].answered().chain(new)),
        )
    }))
}
