//! The queries with which `kraftd elect` asks the replicas of a partition about their logs.

use std::collections::BTreeMap;

use kraftd_core::controller::safeguards::queried_partition;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::damage::damage;
use kraftd_core::types::holes::has_hole;
use kraftd_core::types::log_end::{LogEnd, QueriedPartition, Question};

/// The first query to each replica, which asks for the details of its log.
pub fn first_query(partition: FoundPartition<'_>) -> QueriedPartition {
    queried_partition(partition, [Question::Details])
}

/// The follow-up query for each broker whose answers do not yet suffice to compare its log with all
/// others. A broker for which `log_of` returns `None` gets no query.
pub fn next_queries<'a>(
    partition: FoundPartition<'_>,
    log_of: impl Fn(i32) -> Option<&'a LogEnd>,
) -> Vec<(i32, QueriedPartition)> {
    let replicas = partition.state.replicas().iter();
    let logs = BTreeMap::from_iter(replicas.filter_map(|id| Some((*id, log_of(*id)?))));

    // Compare each log with each other one, and collect the questions that remain open.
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

    // A query also repeats the questions that the broker has already answered.
    let queries = questions.into_iter().map(|(id, new_questions)| {
        let all_questions = logs[&id].answered().chain(new_questions);
        (id, queried_partition(partition, all_questions))
    });
    queries.collect()
}
