//! `kraftd elect` against a controller that compares nothing, and the advice that leads to it.

mod status;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::partitions::election::Election;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::log_end::{Details, LogEnd, LogSize, NoLogEnd};
use kraftd_core::types::{BrokerNote, Note, NoteKind, PartitionId};

use super::recommend::batch_at;
use super::*;
use crate::elect::*;
use crate::remedies::candidates::hypothetical_change;
use crate::remedies::{Action, MayLose};

const ALL_FLAGS: Options = Options {
    allows_unanswered: true,
    allows_empty: true,
    drops_unregistered: true,
    accepts_recommended: true,
    broker: None,
};
/// The calls of one batch with a new order.
const CALLS: [&str; 8] = [
    "read", "save", "reassign", "read", "elect", "read", "reassign", "save",
];

type Event = fn(&mut Cluster);

#[derive(Default)]
struct Scenario {
    cluster: Cluster,
    /// Of the brokers 1 to 4. A negative one is no answer.
    ends: [i64; 4],
    starts: [i64; 4],
    options: Options,
    saved: Vec<Reorder>,
    calls: Vec<&'static str>,
    /// These have the number of a call.
    killed_at: Option<usize>,
    refused_at: Option<usize>,
    event: Option<(usize, Event)>,
}

impl Cluster {
    fn found(&self, index: i32) -> FoundPartition<'_> {
        let id = self.image.topic_by_name("t").unwrap().id();
        self.image.partition(id, PartitionId(index)).unwrap()
    }

    fn state(&self) -> (i32, Vec<i32>) {
        (
            self.found(0).state.leader(),
            self.found(0).state.replicas().to_vec(),
        )
    }

    /// Without counts, which take too long for each of many records.
    fn replay(&mut self, record: Option<VersionedRecord>) {
        record.inspect(|it| self.image.replay(&it.record, self.end).unwrap());
    }

    fn retarget(&mut self, index: i32, target: &[i32]) {
        let found = self.found(index);
        let missing = |all: &[i32], there: &[i32], old: &[i32]| {
            let new = Vec::from_iter(all.iter().copied().filter(|it| !there.contains(it)));
            if new.is_empty() { old.to_vec() } else { new }
        };
        let old = found.state.replicas();
        let change = hypothetical_change(self.facts.quorum.election_rules(&self.image), found)
            .replicas([target, &missing(old, target, &[])].concat())
            .removing(missing(old, target, found.state.removing()))
            .adding(missing(target, old, found.state.adding()));
        self.replay(change.record_without_comparison());
    }

    pub(super) fn demote_in_file(&mut self, id: i32) {
        self.facts.quorum.broker_notes.push(BrokerNote::setting(
            "kraftd.demoted.brokers",
            &id.to_string(),
        ));
    }

    fn note(&mut self, id: i32, kind: NoteKind, sentence: &str) {
        self.facts
            .quorum
            .broker_notes
            .push(BrokerNote::plain(NodeId(id), kind, sentence));
    }

    fn note_comparison(&mut self, is_on_hold: bool) {
        let note = Note::Comparison {
            is_on_hold,
            topic: "t".into(),
            index: PartitionId(0),
            numbers: "broker 2 has not answered".into(),
        };
        self.facts.quorum.broker_notes.push(BrokerNote {
            broker: NodeId(1),
            note,
        });
    }

    fn last_remedy(&self) -> remedies::Remedy {
        self.verdict(Scope::Topic("t")).explanations[0]
            .remedies
            .pop()
            .unwrap()
    }

    fn return_on_new_disk(&mut self) {
        self.add(RegisterBrokerRecord {
            broker_id: 1,
            log_dirs: vec![Uuid::from_u128(777)],
            ..Default::default()
        });
        self.change_broker(1, -1, 0);
    }
}

impl Scenario {
    /// Broker 2 has left the ISR before broker 3, and broker 1 is dead.
    fn new() -> Self {
        let mut cluster = Cluster::new("----");
        cluster.topic("t", &[&[1, 2, 3]]);
        cluster.isr("t", &[1, 3]);
        cluster.isr("t", &[1]);
        cluster.take_offline("t", &[1], 1);
        cluster.change_broker(1, 1, 0);
        Self {
            cluster,
            ends: [0, 100, 1_000, 0],
            ..Self::default()
        }
    }

    fn call(&mut self, name: &'static str) -> Result<Option<String>, Failure> {
        let number = self.calls.len();
        self.calls.push(name);
        self.event
            .filter(|it| it.0 == number)
            .inspect(|it| it.1(&mut self.cluster));
        match self.killed_at == Some(number) {
            true => Err(FailureKind::Invalid.with("killed")),
            false => Ok((self.refused_at == Some(number)).then(|| "no".to_owned())),
        }
    }

    fn run(&mut self) -> Result<Report, Failure> {
        let (mut restored, earlier) = (RestoreResult::default(), self.saved.clone());
        if !earlier.is_empty() {
            let now = self.read()?;
            restore(self, &now, earlier, &mut restored)?;
        }
        self.cluster.add(NoOpRecord::default());
        let (then, subject) = (
            self.cluster.image.clone(),
            self.cluster.subject(Scope::Cluster),
        );
        let answer = |id: i32| {
            then.is_active(id)
                .then(|| match self.ends[id as usize - 1] {
                    -1 => Err("timeout".into()),
                    -2 => Ok(Err(NoLogEnd::Unavailable)),
                    -3 => Ok(Err(NoLogEnd::Denied)),
                    end => Ok(Ok(LogEnd {
                        start: self.starts[id as usize - 1],
                        end,
                        details: Some(Box::new(Details {
                            last_epoch: (end > 0).then_some(0),
                            first_retained: Some(0),
                            size: Some(LogSize::Bytes(end)),
                            batches: self.ends.map(|other| batch_at(other - 1, 0)).into(),
                            ..Details::default()
                        })),
                    })),
                })
        };
        let offline = then.partitions_without_leader();
        let mut cases = Vec::from_iter(
            offline.map(|it| PartitionElection::new(&subject, it, self.options, answer)),
        );
        execute(self, &then, &mut cases, &mut restored)?;
        Ok(Report {
            elections: cases,
            restore_result: restored,
            is_executed: true,
            topic: None,
            partition: None,
            restore_file: "F".into(),
        })
    }

    fn outcome(&mut self) -> Outcome {
        self.run().unwrap().elections.remove(0).outcome
    }
}

impl Admin for Scenario {
    fn read(&mut self) -> Result<Image, Failure> {
        self.call("read").map(|_| self.cluster.image.clone())
    }

    fn save(&mut self, lists: &[Reorder]) -> Result<(), Failure> {
        self.call("save").map(|_| self.saved = lists.to_vec())
    }

    fn reassign(&mut self, targets: &[(&PartitionName, Vec<i32>)]) -> Result<Refusals, Failure> {
        let refusal = self.call("reassign")?;
        assert!(targets.len() <= 10_000);
        for (it, ids) in targets.iter().filter(|_| refusal.is_none()) {
            assert!(
                ids.iter()
                    .all(|id| self.cluster.image.broker(NodeId(*id)).is_some())
            );
            self.cluster.retarget(it.index, ids);
        }
        Ok(vec![refusal; targets.len()])
    }

    fn elect_unclean(&mut self, partitions: &[&PartitionName]) -> Result<Refusals, Failure> {
        let refusal = self.call("elect")?;
        assert!(partitions.len() <= 10_000);
        for it in partitions.iter().filter(|_| refusal.is_none()) {
            let change = hypothetical_change(
                self.cluster
                    .facts
                    .quorum
                    .election_rules(&self.cluster.image),
                self.cluster.found(it.index),
            );
            self.cluster.replay(
                change
                    .election(Election::Unclean)
                    .record_without_comparison(),
            );
        }
        Ok(vec![refusal; partitions.len()])
    }
}

#[test]
fn best_log_leads_and_the_report_names_the_cost() {
    let mut scenario = Scenario::new();
    assert_eq!(
        scenario.run().unwrap().lines(false),
        [
            "1 of 1 offline partition has a leader now.",
            "t-0: broker 3 leads.",
            "  Broker 1 is fenced. It was in sync until the partition went offline.",
            "  Broker 2 has a log that ends at offset 100 in epoch 0.",
            "  Broker 3 has a log that ends at offset 1000 in epoch 0.",
            "The old logs of broker 1 are unknown for 1 partition. After the election, messages \
             that only those logs have are lost, even if their brokers return.",
            "Restored the order of 1 replica list.",
        ]
    );
    assert_eq!(scenario.calls, CALLS);
    let mut tie = Scenario {
        ends: [7; 4],
        ..Scenario::new()
    };
    assert_eq!(tie.outcome(), Outcome::Online(2));
    assert!(!tie.calls.contains(&"reassign"));
}

#[test]
fn operator_chooses_if_each_replica_lacks_messages() {
    let mut scenario = Scenario {
        starts: [0, 0, 40, 0],
        ..Scenario::new()
    };
    let report = scenario.run().unwrap();
    assert_eq!(
        report.elections[0].outcome,
        Outcome::Skipped(Obstacle::Undecided)
    );
    assert_eq!(
        report.lines(false)[5..7],
        [
            "  Electing broker 2 erases the newest messages that broker 3 has, at offsets 100 to \
             999, and brings back the messages that broker 3 has deleted, at offsets 0 to 39.",
            "  Electing broker 3 erases the oldest messages that broker 2 has, at offsets 0 to 39.",
        ]
    );
    assert_eq!(scenario.cluster.state(), (-1, vec![1, 2, 3]));
    scenario.options.broker = Some(3);
    assert_eq!(scenario.outcome(), Outcome::Online(3));
}

#[test]
fn fenced_broker_that_runs_is_awaited() {
    let mut scenario = Scenario::new();
    scenario
        .cluster
        .facts
        .brokers
        .entry(NodeId(1))
        .or_default()
        .controllers_property_if_cut_off = Some(String::new());
    assert_eq!(
        scenario.outcome(),
        Outcome::Skipped(Obstacle::Unanswered(1))
    );
    scenario.options.allows_unanswered = true;
    assert_eq!(scenario.outcome(), Outcome::Online(3));
}

#[test]
fn named_broker_does_not_replace_a_proven_one() {
    let mut scenario = Scenario::new();
    scenario.options.broker = Some(2);
    assert_eq!(scenario.outcome(), Outcome::Online(3));
}

#[test]
fn plan_foresees_the_refusal_of_a_cordoned_broker() {
    let mut scenario = Scenario::new();
    let broker_epoch = scenario.cluster.image.broker(NodeId(1)).unwrap().epoch.0;
    scenario.cluster.add(BrokerRegistrationChangeRecord {
        broker_id: 1,
        broker_epoch,
        cordoned_log_dirs: Some(vec![DIRECTORY, Uuid::from_u128(501)]),
        ..Default::default()
    });
    assert_eq!(scenario.outcome(), Outcome::Skipped(Obstacle::Cordoned(1)));
    scenario.cluster.change_broker(2, 1, 0);
    assert_eq!(scenario.outcome(), Outcome::Online(3));
}

#[test]
fn second_run_finishes_after_a_kill_or_a_refusal_at_any_call() {
    let kills = (0..CALLS.len()).map(|at| (Some(at), None));
    for (killed_at, refused_at) in kills.chain([2, 4, 6].map(|at| (None, Some(at)))) {
        let mut scenario = Scenario {
            killed_at,
            refused_at,
            ..Scenario::new()
        };
        assert!(!scenario.run().is_ok_and(|it| it.is_done()));
        let report = scenario.run().unwrap();
        assert!(
            report.is_done()
                && report.restore_result.changed_by_others.is_empty()
                && scenario.saved.is_empty()
        );
        assert_eq!(scenario.cluster.state(), (3, vec![1, 2, 3]));
    }
}

#[test]
fn more_partitions_than_one_request_may_change() {
    let mut scenario = Scenario::new();
    let topic_id = scenario.cluster.found(0).topic.id();
    for partition_id in 1..=10_000 {
        let record = Record::from(PartitionRecord {
            topic_id,
            partition_id,
            replicas: vec![1, 2, 3],
            isr: vec![1],
            leader: -1,
            directories: vec![DIRECTORY; 3],
            ..Default::default()
        });
        scenario.cluster.replay(Some(record.at(2)));
    }
    assert_eq!(
        scenario.run().unwrap().restore_result.restored_count,
        10_001
    );
    assert!(
        scenario
            .cluster
            .image
            .partitions()
            .all(|it| it.state.leader() == 3)
    );
}

#[test]
fn obstacles_stop_every_write_and_flags_lift_only_their_own() {
    use Obstacle::*;
    let last_leader: Event = |it| {
        it.take_offline("t", &[], 1);
        it.change_broker(1, -1, 0);
    };
    let only_new: Event = |it| {
        it.retarget(0, &[4, 1, 2, 3]);
        [2, 3].into_iter().for_each(|id| it.change_broker(id, 1, 0));
    };
    let unregister: Event = |it| {
        it.add(UnregisterBrokerRecord {
            broker_id: 1,
            ..Default::default()
        })
    };
    let demote: Event = |it| it.demote_in_file(3);
    let list: Event = |it| it.set(configs::BROKER, "", kraftd_core::keys::SICK_BROKERS, "3");
    let rows: [(Event, _, _, _); 12] = [
        (|it| it.change_broker(3, 1, 0), [0; 4], Empty(2), Some(2)),
        (|_| (), [0, 5, -1, 0], Unanswered(3), Some(2)),
        (|_| (), [0, 0, -2, 0], Unanswered(3), Some(3)),
        (|_| (), [-3; 4], Unanswered(2), Some(3)),
        (
            |it| it.register(1, '-', 29),
            [0, 5, 9, 0],
            Unanswered(1),
            Some(3),
        ),
        (
            Cluster::return_on_new_disk,
            [-1, 5, 9, 0],
            Unanswered(1),
            Some(3),
        ),
        (
            Cluster::return_on_new_disk,
            [10, 5, 9, 0],
            OnNewDisk(1),
            None,
        ),
        (last_leader, [7, 5, 9, 0], LastLeaderWins(1), None),
        (only_new, [0; 4], Empty(4), Some(4)),
        (unregister, [0, 5, 9, 0], Unregistered(1), Some(3)),
        (demote, [0, 5, 9, 0], Demoted(3), None),
        (list, [0, 5, 9, 0], Demoted(3), None),
    ];
    for (event, ends, obstacle, with_flags) in rows {
        let (mut scenario, skipped) = (
            Scenario {
                ends,
                ..Scenario::new()
            },
            Outcome::Skipped(obstacle),
        );
        event(&mut scenario.cluster);
        assert_eq!(
            (scenario.outcome(), scenario.calls.len()),
            (skipped.clone(), 0)
        );
        scenario.options = ALL_FLAGS;
        assert_eq!(
            scenario.outcome(),
            with_flags.map_or(skipped, Outcome::Online)
        );
    }
    for empty_or_offline in [0, -2] {
        let mut scenario = Scenario {
            ends: [empty_or_offline, 5, 9, 0],
            ..Scenario::new()
        };
        scenario.cluster.return_on_new_disk();
        assert_eq!(scenario.outcome(), Outcome::Online(3));
    }
}

#[test]
fn report_warns_of_every_guard_with_and_without_its_flag() {
    let unregister: Event = |it| {
        it.add(UnregisterBrokerRecord {
            broker_id: 1,
            ..Default::default()
        })
    };
    let unanswered = |id| format!("without knowing the log of the running broker {id}.");
    let empty = "--allow-empty elects the empty replica on broker 2.".to_owned();
    let dropped = "removes the replica of the unregistered broker 1,".to_owned();
    let undecided = "--broker elects a replica that is not provably the best.".to_owned();
    let starting: Event = |it| it.register(1, '-', 29);
    let only_starting: Event = |it| {
        it.register(1, '-', 29);
        it.change_broker(3, 1, 0);
    };

    // In each row, the outcome names only the first guard.
    let rows: [(Event, _, _, _); 4] = [
        (|_| (), [0; 4], [-3; 4], [unanswered(2), unanswered(3)]),
        (only_starting, [0; 4], [0; 4], [unanswered(1), empty]),
        (unregister, [0; 4], [0, -1, 9, 0], [unanswered(2), dropped]),
        (
            starting,
            [0, 0, 4, 0],
            [0, 5, 9, 0],
            [unanswered(1), undecided],
        ),
    ];
    let with_flags = Options {
        accepts_recommended: false,
        broker: Some(3),
        ..ALL_FLAGS
    };
    for (event, starts, ends, expected) in rows {
        let mut scenario = Scenario {
            starts,
            ends,
            ..Scenario::new()
        };
        event(&mut scenario.cluster);

        for (options, is_done) in [(Options::default(), false), (with_flags, true)] {
            scenario.options = options;
            let report = scenario.run().unwrap();
            let mut warnings = report.lines(false);
            warnings.retain(|line| line.starts_with("Warning for t-0: "));
            let json = String::from_utf8(report.json().into_line()).unwrap();

            assert_eq!(report.is_done(), is_done, "{warnings:?}");
            assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
            for (warning, words) in warnings.iter().zip(&expected) {
                assert!(warning.contains(words) && json.contains(words), "{warning}");
            }
        }
    }
}

#[test]
fn changes_during_a_run_are_respected() {
    use Outcome::*;
    let returns: Event = |it| {
        it.change_broker(1, -1, 0);
        it.change("t", |it| (it.leader, it.isr) = (1, Some(vec![1])));
    };
    let dies: Event = |it| it.change_broker(3, 1, 0);
    let reorder: Event = |it| it.retarget(0, &[2, 3, 1]);
    for (at, event, outcome, leader, list, foreign) in [
        (0, returns, Online(1), 1, [1, 2, 3], 0),
        (3, returns, Online(1), 1, [1, 2, 3], 0),
        (3, dies, Changed, -1, [1, 2, 3], 0),
        (4, dies, WorseElected(2), 2, [1, 2, 3], 0),
        (0, reorder, Changed, -1, [2, 3, 1], 0),
        (3, reorder, Changed, -1, [2, 3, 1], 1),
        (5, reorder, Online(3), 3, [2, 3, 1], 1),
    ] {
        let mut scenario = Scenario {
            event: Some((at, event)),
            ..Scenario::new()
        };
        let report = scenario.run().unwrap();
        assert_eq!(
            (
                &report.elections[0].outcome,
                report.restore_result.changed_by_others.len()
            ),
            (&outcome, foreign)
        );
        assert_eq!(scenario.cluster.state(), (leader, list.to_vec()));
        assert_eq!(scenario.calls.contains(&"reassign"), at > 0);
    }
}

#[test]
fn saved_list_does_not_apply_to_a_new_topic_of_the_same_name() {
    let mut scenario = Scenario {
        killed_at: Some(3),
        ..Scenario::new()
    };
    assert!(scenario.run().is_err());
    let topic_id = scenario.saved[0].topic_id;
    scenario.cluster.add(RemoveTopicRecord {
        topic_id,
        ..Default::default()
    });
    scenario.cluster.topic("t", &[&[3, 1, 2]]);
    assert!(scenario.run().unwrap().is_done());
    assert_eq!(scenario.cluster.state().1, [3, 1, 2]);
}

#[test]
fn running_reassignment_reaches_its_target_whenever_it_ends() {
    let ends: Event = |it| {
        let change = hypothetical_change(it.facts.quorum.election_rules(&it.image), it.found(0));
        it.replay(change.isr(vec![3, 2, 4]).record_without_comparison());
    };
    for target in [[4, 2, 3], [4, 2, 1]] {
        for at in [5, 6, 7] {
            let mut scenario = Scenario {
                event: Some((at, ends)),
                ..Scenario::new()
            };
            scenario.cluster.retarget(0, &target);
            let report = scenario.run().unwrap();
            assert!(
                report.is_done(),
                "{target:?} {at}: {:?}",
                report.lines(true)
            );
            assert_eq!(scenario.cluster.state().1, target);
        }
    }
}
