//! The checks for a hole: their evidence, their queries, and the wait for their batches.

use super::deadlines::after_power_cut;
use super::{Brokers, with_logs_up_to};
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::periodic;
use crate::controller::tests::{World, partition};
use crate::keys::BROKER;
use crate::records::comparison::{Comparison, ReplicaResult};
use crate::types::Uuid;
use crate::types::holes::Veto;
use crate::types::log_end::{Details, FoundBatch, LogAnswer, LogQuery, LogSize, NoLogEnd};

/// Broker 2 has more than broker 3, which is Kafka's choice. Broker 1 has less.
fn intact(query: LogQuery) -> LogAnswer {
    let end = [0, 50, 200, 100][query.broker.0 as usize];
    with_logs_up_to(end, query)
}

/// `change` gets the position of a partition in the query, and the details of its log.
fn changed(query: LogQuery, change: fn(usize, &mut Details)) -> Option<LogAnswer> {
    let mut answer = intact(query);
    let logs = answer.ends.iter_mut().flatten().flatten();
    for (at, details) in logs.filter_map(|log| log.details.as_mut()).enumerate() {
        change(at, details);
    }
    Some(answer)
}

const NO_BATCH_YET: Brokers = |query| changed(query, |_, details| details.batches.clear());
const ONE_BATCH: Brokers =
    |query| changed(query, |at, details| details.batches.retain(|_| at == 0));

/// All brokers have returned, with this many partitions in addition to the five of `t`.
fn restarted(further_partitions: usize) -> World {
    let mut world = after_power_cut();
    if further_partitions > 0 {
        let partitions = vec![partition(&[1, 2, 3], &[3], -1); further_partitions];
        world.topic("u", Uuid::from_u128(0x71), partitions);
    }
    world.ready(&[3, 2, 1]);

    // The unfencings take several steps, which only defer elections.
    while world.soft.handovers.has_tasks() {
        assert!(world.rule(periodic::run).is_empty());
    }
    world
}

impl World {
    /// Lets 100 ms pass. Returns the records of the comparisons that have ended.
    fn endings(&mut self, brokers: Brokers) -> Vec<Comparison> {
        self.now_ms += 100;
        let queries = self.soft.protections.comparisons.take_queries();
        for answer in queries.into_iter().filter_map(brokers) {
            self.rule(|view, soft| soft.protections.comparisons.on_answer(view, &answer));
        }

        let mut endings = Vec::new();
        while periodic::next_due(&self.soft).0 <= self.now_ms {
            for written in self.rule(periodic::run) {
                endings.extend(Comparison::of(&written.record));
                self.replay(&written);
            }
        }
        endings
    }
}

#[test]
fn check_that_does_not_pass_leaves_the_choice_and_its_reason() {
    use ReplicaResult::{Answered, Unfinished, Unproven};
    let sizes_denied: Brokers = |query| {
        changed(query, |_, details| {
            details.size = details.size.and(Some(LogSize::Denied));
        })
    };
    let batches_fail: Brokers = |query| {
        changed(query, |_, details| {
            for (_, found) in &mut details.batches {
                *found = FoundBatch::Failed;
            }
        })
    };
    let batches_denied: Brokers = |query| {
        if query.partitions.iter().any(|one| one.asks_for_batches()) {
            super::each(query, Err(NoLogEnd::Denied))
        } else {
            Some(intact(query))
        }
    };

    for (brokers, leader, result, veto) in [
        ((|query| Some(intact(query))) as Brokers, 2, Answered, None),
        (sizes_denied, 3, Unproven, Some(Veto::Denied)),
        (batches_fail, 3, Unproven, Some(Veto::Failed)),
        (batches_denied, 3, Unfinished, Some(Veto::Denied)),
        (NO_BATCH_YET, 3, Unfinished, None),
    ] {
        let mut world = restarted(0);
        let ending = (0..1_000).find_map(|_| world.endings(brokers).pop());
        let ending = ending.expect("an election");

        let mut replicas = ending.replicas.iter();
        let rival = replicas.find(|replica| replica.broker == 2).unwrap();
        let found = (ending.leader, rival.result, rival.veto);
        assert_eq!(found, (leader, result, veto));
    }
}

/// Each 15 s, broker 2 sends one batch. The minute after its unfencing would suffice for four.
#[test]
fn wait_lasts_while_batches_arrive() {
    for (partitions, last_batch_s, allows_unclean, rescued, end_s) in [
        (10, 999, "false", 10, 150),
        (10, 90, "false", 6, 110),
        (30, 999, "false", 20, 300),
        (10, 999, "true", 0, 10),
    ] {
        let mut world = restarted(partitions - 5);
        world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, allows_unclean);

        let mut leaders = Vec::new();
        let mut next_batch_ms = 14_500;
        while leaders.len() < partitions {
            let is_due = (next_batch_ms..=last_batch_s * 1_000).contains(&world.now_ms);
            let endings = world.endings(if is_due { ONE_BATCH } else { NO_BATCH_YET });
            if !endings.is_empty() {
                next_batch_ms += 15_000;
            }
            leaders.extend(endings.iter().map(|ending| ending.leader));
        }

        leaders.retain(|leader| *leader == 2);
        assert_eq!(
            (leaders.len(), world.now_ms.div_ceil(1_000)),
            (rescued, end_s)
        );
    }
}

#[test]
fn broker_has_one_query_for_batches_at_a_time_and_it_is_bounded() {
    let mut world = restarted(300);
    world.settings.changes_per_step = 1_000;
    let mut batch_counts = Vec::new();

    // The query for batches gets no answer, for longer than any other one would be awaited.
    while world.now_ms < 9_000 {
        for query in world.soft.protections.comparisons.take_queries() {
            let partitions = query.partitions.iter();
            let count = partitions.filter(|one| one.asks_for_batches()).count();
            if count > 0 {
                batch_counts.push(count);
            } else {
                let answer = intact(query);
                world.rule(|view, soft| soft.protections.comparisons.on_answer(view, &answer));
            }
        }
        world.now_ms += 100;
        world.rule(periodic::run);
    }
    assert_eq!(batch_counts, [200]);
}

/// The first 3,000 partitions need a batch that never arrives. All logs of the others are equal.
#[test]
fn backlog_of_batches_delays_no_other_election() {
    let equal_after_3000: Brokers = |query| {
        let mut answer = NO_BATCH_YET(query)?;
        let logs = answer.ends.iter_mut().flatten().flatten();
        for (partition, log) in answer.query.partitions.iter().zip(logs) {
            if partition.index.0 >= 3_000 {
                log.end = 100;
            }
        }
        Some(answer)
    };
    let mut world = restarted(5_000);
    world.settings.changes_per_step = 1_000;

    let elected: usize = (0..20).map(|_| world.endings(equal_after_3000).len()).sum();
    assert_eq!(elected, 2_000);
}
