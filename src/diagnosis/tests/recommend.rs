//! What `kraftd elect` says and recommends where no log has a proof.

use kraftd_core::types::log_end::{BatchSpan, Details, EpochEnd, FoundBatch, LogEnd, LogSize};

use super::*;
use crate::elect::{Obstacle, Options, Outcome, PartitionElection, Report, RestoreResult};

/// A batch of one message, with the offset for which it is the answer.
pub(super) const fn batch_at(offset: i64, epoch: i32) -> (i64, FoundBatch) {
    let batch = BatchSpan {
        base_offset: offset,
        last_offset: offset,
        epoch,
    };
    (offset, FoundBatch::Stored(batch))
}

/// A log whose records have these epochs, with the answers to all questions.
fn log(epochs: &[i32]) -> LogEnd {
    let last_epoch = epochs.last().copied();
    let epoch_ends = (0..last_epoch.unwrap_or(0)).map(|requested| {
        let end = epochs.partition_point(|epoch| *epoch <= requested);
        let epoch = epochs[..end].last().copied().unwrap_or(requested);
        EpochEnd {
            requested,
            epoch,
            end: end as i64,
        }
    });
    LogEnd {
        start: 0,
        end: epochs.len() as i64,
        details: Some(Box::new(Details {
            first_epoch: epochs.first().copied(),
            last_epoch,
            may_be_compacted: true,
            epoch_ends: epoch_ends.collect(),
            first_retained: Some(0),
            size: Some(LogSize::Incomparable),
            batches: Vec::from_iter((0..).zip(epochs).map(|(at, epoch)| batch_at(at, *epoch))),
            ..Details::default()
        })),
    }
}

/// The partition has had these ISRs, and its last leader is dead.
fn outage(isrs: &[impl AsRef<[i32]>], dead: i32) -> Cluster {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    isrs.iter().for_each(|isr| cluster.isr("t", isr.as_ref()));
    cluster.isr("t", &[dead]);
    cluster.take_offline("t", &[dead], dead);
    cluster.change_broker(dead, 1, 0);
    cluster
}

/// `logs` are those of the brokers from 1 on.
fn case(cluster: &Cluster, logs: &[LogEnd], accepts_recommended: bool) -> PartitionElection {
    let found = cluster.image.partitions_without_leader().next().unwrap();
    let options = Options {
        accepts_recommended,
        ..Options::default()
    };
    PartitionElection::new(&cluster.subject(Scope::Cluster), found, options, |id| {
        cluster
            .image
            .is_active(id)
            .then(|| Ok(Ok(logs[id as usize - 1].clone())))
    })
}

fn report(cluster: &Cluster, logs: &[LogEnd]) -> Report {
    Report {
        elections: vec![case(cluster, logs, false)],
        restore_result: RestoreResult::default(),
        is_executed: false,
        topic: None,
        partition: None,
        restore_file: String::new(),
    }
}

/// Only the flag elects, and only the recommended broker.
#[track_caller]
fn expect(cluster: &Cluster, logs: &[LogEnd], recommended: Option<i32>, words: &str) {
    let (report, accepted) = (report(cluster, logs), case(cluster, logs, true));
    let text = report.lines(true).join("\n");
    assert!(text.contains(words), "{text}");
    assert!(
        matches!(report.elections[0].outcome, Outcome::Skipped(_)),
        "{text}"
    );
    assert_eq!(
        text.contains("--accept-recommended"),
        recommended.is_some(),
        "{text}"
    );
    assert_eq!(
        accepted
            .chosen_broker
            .filter(|_| accepted.outcome == Outcome::Planned),
        recommended
    );
}

/// Broker 1 has crashed with one message in flight, and broker 2 has led after it.
fn in_flight() -> [LogEnd; 2] {
    [log(&[0, 0, 0]), log(&[0, 0, 1, 1])]
}

#[test]
fn message_in_flight_does_not_outweigh_later_writes() {
    let cluster = outage(&[[2, 3]], 3);
    for words in [
        "t-0: no election; broker 2 is recommended, but not provably the best.",
        "Electing broker 1 erases the newest messages that broker 2 has, at offsets 2 to 3.\n",
        "Electing broker 2 erases the newest messages that broker 1 has, at offset 2.\n",
        "broker 2 stayed in sync longest.\n",
        "probably never acknowledged with acks=all",
        "The old logs of broker 3 are unknown",
        "Warning for t-0: --accept-recommended elects",
    ] {
        expect(&cluster, &in_flight(), Some(2), words);
    }
}

/// The metadata log does not show who left the ISR first, but broker 2 has committed its messages.
#[test]
fn newer_of_two_diverged_logs_is_only_recommended() {
    let cluster = outage(&[[2, 1, 3]], 3);
    let mut logs = in_flight();
    logs[1].details.as_mut().unwrap().watermark = 4;
    let cost = "Electing broker 2 erases the newest messages that broker 1 has, at offset 2.\n";
    expect(&cluster, &logs, Some(2), cost);

    let mut trimmed = logs.clone();
    trimmed[1].start = 1;
    expect(&cluster, &trimmed, None, "erases the oldest");

    // For the last shared offset, the broker returns the batch after its hole.
    let mut holed = logs;
    holed[1].details.as_mut().unwrap().batches[1].1 = batch_at(2, 1).1;
    expect(&cluster, &holed, None, "has a gap where the other log");
}

#[test]
fn known_loss_differs_from_logs_that_cannot_be_compared() {
    let (cluster, logs) = (outage(&[[2, 3]], 3), [log(&[0]), log(&[0, 1])]);
    expect(
        &cluster,
        &logs,
        Some(2),
        "no known cost for broker 1. The two logs cannot be compared",
    );
    let json = report(&cluster, &logs).json().into_line();
    let json: serde_json::Value = serde_json::from_slice(&json).unwrap();
    let partition = &json["partitions"][0];
    assert_eq!(partition["outcome"], "undecided");
    assert_eq!(partition["longestInSync"], 2);
    assert_eq!(partition["recommended"], 2);
    assert_eq!(partition["costs"][0]["compared"], true);
    assert_eq!(partition["costs"][1]["compared"], false);

    let unrelated = [0, 1].map(|first| log(&Vec::from_iter((first..40).step_by(2))));
    expect(
        &cluster,
        &unrelated,
        None,
        "broker 2 may erase any of the messages",
    );
}

#[test]
fn tail_that_may_be_committed_prevents_a_recommendation() {
    let (mut cluster, mut logs) = (outage(&[[2, 3]], 3), in_flight());
    logs[0].details.as_mut().unwrap().watermark = 3;
    expect(&cluster, &logs, None, "you must choose");
    expect(
        &outage(&[[1, 3]], 3),
        &in_flight(),
        None,
        "broker 1 stayed in sync longest. But",
    );
    cluster.change("t", |change| {
        (change.leader, change.isr, change.leader_recovery_state) = (2, Some(vec![2]), 1);
    });
    cluster.take_offline("t", &[3], 3);
    expect(
        &cluster,
        &in_flight(),
        None,
        "has had an election that may have lost some",
    );
}

#[test]
fn tie_or_missing_history_names_no_replica() {
    let mut forgotten = outage(&[[2, 3]], 3);
    forgotten.timeline = Timeline::default();
    for cluster in [forgotten, outage(&[[2, 1, 3]], 3)] {
        expect(&cluster, &in_flight(), None, "does not show which");
    }
}

#[test]
fn longest_in_sync_is_not_recommended_after_a_loss() {
    let mut cluster = outage(&[[2, 3]], 3);
    expect(
        &cluster,
        &[log(&[0, 0, 1]), log(&[0])],
        Some(1),
        "it may have lost the end of its log",
    );
    let mut trimmed = in_flight();
    trimmed[1].start = 1;
    expect(&cluster, &trimmed, None, "erases the oldest");
    cluster.add(RegisterBrokerRecord {
        broker_id: 2,
        log_dirs: vec![Uuid::from_u128(777)],
        ..Default::default()
    });
    cluster.change_broker(2, -1, 0);
    expect(&cluster, &in_flight(), None, "is in a new directory");
    assert_eq!(
        case(&cluster, &[log(&[0]), log(&[])], true).chosen_broker,
        Some(1)
    );
}

#[test]
fn nothing_is_recommended_while_a_replica_starts() {
    let mut cluster = outage(&[[2, 3]], 3);
    cluster.register(3, '-', 29);
    let case = case(&cluster, &in_flight(), true);
    assert_eq!(case.recommended_broker, None);
    assert_eq!(case.outcome, Outcome::Skipped(Obstacle::Unanswered(3)));
}

/// Kafka's replication with clean elections. A record is its epoch.
#[derive(Clone, Default, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Model {
    logs: [Vec<i32>; 3],
    /// What was committed when each replica was last in sync.
    committed: [Vec<i32>; 3],
    /// The first broker of the last one leads.
    isrs: Vec<Vec<i32>>,
    epoch: i32,
}

impl Model {
    fn isr(&self) -> &[i32] {
        self.isrs.last().map_or(&[1, 2, 3], Vec::as_slice)
    }

    /// After a write, and after each fetch and each crash.
    fn successors(&self) -> Vec<Self> {
        let (isr, mut all) = (self.isr(), Vec::new());
        let leader = isr[0] as usize - 1;
        for (at, id) in (1..=3).enumerate() {
            let mut next = self.clone();
            match at == leader {
                true => next.logs[at].push(self.epoch),
                false => next.logs[at].clone_from(&self.logs[leader]),
            }
            next.isrs
                .extend((!isr.contains(&id)).then(|| [isr, &[id]].concat()));
            if next
                .isr()
                .iter()
                .all(|id| next.logs[*id as usize - 1] == next.logs[leader])
            {
                for member in isr.iter().chain([&id]) {
                    next.committed[*member as usize - 1].clone_from(&next.logs[leader]);
                }
            }
            all.push(next);
            if isr.len() > 1 && isr.contains(&id) {
                let mut next = self.clone();
                next.isrs.push(Vec::from_iter(
                    isr.iter().copied().filter(|other| *other != id),
                ));
                next.epoch += i32::from(at == leader);
                all.push(next);
            }
        }
        all
    }
}

/// At the end the leader dies, and each other replica loses any tail. What that leader has
/// committed alone does not count: it can include a message that was in flight at an earlier one.
#[test]
fn recommendation_keeps_the_committed_messages_of_short_histories() {
    let mut models = std::collections::BTreeSet::from([Model::default()]);
    for _ in 0..8 {
        models.extend(Vec::from_iter(models.iter().flat_map(Model::successors)));
    }
    let (mut clusters, mut rescues) = (std::collections::BTreeMap::new(), 0);
    for model in models.iter().filter(|model| model.epoch > 0) {
        let dead = model.isr()[0];
        let cluster = clusters
            .entry(&model.isrs)
            .or_insert_with(|| outage(&model.isrs, dead));
        let [first, second] = [dead as usize % 3, (dead as usize + 1) % 3];
        let committed = (&model.committed[first]).max(&model.committed[second]);
        let ends = |at: usize| 1..=model.logs[at].len();
        for (one, other) in ends(first).flat_map(|one| ends(second).map(move |other| (one, other)))
        {
            let mut logs: [&[i32]; 3] = [&[]; 3];
            (logs[first], logs[second]) = (&model.logs[first][..one], &model.logs[second][..other]);
            let Some(id) = case(cluster, &logs.map(log), true).recommended_broker else {
                continue;
            };
            let kept = logs.map(|log| {
                log.iter()
                    .zip(committed)
                    .take_while(|(own, due)| own == due)
                    .count()
            });
            assert_eq!(
                kept[id as usize - 1],
                kept[first].max(kept[second]),
                "{logs:?} {model:?}"
            );
            rescues += usize::from(kept[first] != kept[second]);
        }
    }
    assert!(rescues > 100, "{rescues}");
}
