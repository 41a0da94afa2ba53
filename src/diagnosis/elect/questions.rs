//! The queries with which `kraftd elect` asks the replicas of a partition about their logs.

use std::collections::BTreeMap;

use kraftd_core::controller::protections::queried_partition;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::damage::damage;
use kraftd_core::types::log_end::{LogEnd, QueriedPartition, Question};

/// The first query to each replica, which asks for the details of its log.
pub fn first_query(partition: FoundPartition<'_>) -> QueriedPartition {
    queried_partition(partition, [Question::Details])
}

/// The follow-up queries, by broker id. A broker gets a query if its answers so far do not suffice
/// to compare its log with every other replica's log. A broker for which `log_of` returns `None`
/// gets no query.
pub fn next_queries<'a>(
    partition: FoundPartition<'_>,
    log_of: impl Fn(i32) -> Option<&'a LogEnd>,
) -> Vec<(i32, QueriedPartition)> {
    let replicas = partition.state.replicas().iter();
    let logs = BTreeMap::from_iter(replicas.filter_map(|id| Some((*id, log_of(*id)?))));

    // Compare each ordered pair of logs, and collect what each broker must still be asked for the
    // comparison.
    let mut questions_by_broker = BTreeMap::<i32, Vec<Question>>::new();
    for (&rival, rival_log) in &logs {
        for (&choice, choice_log) in logs.iter().filter(|(id, _)| **id != rival) {
            let Err(open_questions) = damage(rival_log, choice_log) else {
                continue;
            };
            for (id, question) in [
                (rival, open_questions.rival),
                (choice, open_questions.choice),
            ] {
                if let Some(question) = question {
                    questions_by_broker.entry(id).or_default().push(question);
                }
            }
        }
    }

    // A query also repeats the questions that the broker has already answered.
    let queries = questions_by_broker.into_iter().map(|(id, new_questions)| {
        let all_questions = logs[&id].questions_to_repeat().chain(new_questions);
        (id, queried_partition(partition, all_questions))
    });
    queries.collect()
}
